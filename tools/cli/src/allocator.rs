//! The memory allocator of the process, and the settings that keep a node's resident memory close to what it uses.
//!
//! glibc returns only the end of a heap to the operating system, and seldom reuses the holes that tokio's aligned tasks
//! leave. Without these settings, a node with 5 MB in use grows to several times that under a steady load. With another
//! C library they have no effect.

use runtime::{task, time};
use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

/// The interval at which a node checks whether its resident memory has grown.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Free memory is released after a growth by this fraction.
const GROWTH_DIVISOR: u64 = 32;
/// Freeing memory does not change the resident size, so only a trim can tell that a long burst has ended.
const CHECKS_PER_TRIM_MAX: u32 = 12;

/// The result of [`measure_heap`], or 0.
static LIVE_HEAP_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Limits glibc to two arenas for each processor instead of eight, unless `MALLOC_ARENA_MAX` is set. Tasks move between
/// threads, so in time every arena grows to the node's peak usage. Call it before threads start.
pub fn limit_arenas() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        let arenas = i32::try_from(2 * task::parallelism()).unwrap_or(i32::MAX);
        #[expect(unsafe_code, reason = "mallopt takes no pointer, and the standard library has no wrapper")]
        unsafe {
            libc::mallopt(libc::M_ARENA_MAX, arenas);
        }
    }
}

/// Returns free pages to the operating system, at the times that [`TrimSchedule`] chooses.
pub async fn release_free_memory() {
    let mut schedule = TrimSchedule::default();
    measure_heap();
    loop {
        time::sleep(CHECK_INTERVAL).await;
        // The read also fails while the process is out of file descriptors.
        let Some(pages) = anonymous_pages() else { continue };
        if schedule.check(pages) {
            // Fails only when the runtime is shutting down.
            let _ = task::blocking(trim).await;
            schedule.on_trimmed(anonymous_pages().unwrap_or(pages));
        }
    }
}

/// Chooses the checks that trim the heap, which locks one arena at a time: each one while resident memory grows, the
/// first after that, and otherwise one a minute. A busy node touches the released pages again, which counts as growth.
#[derive(Default)]
struct TrimSchedule {
    /// The resident pages after the last trim.
    level: u64,
    was_growing: bool,
    checks_since_trim: u32,
}

impl TrimSchedule {
    /// Returns whether to trim at a check that finds `pages` resident.
    fn check(&mut self, pages: u64) -> bool {
        self.checks_since_trim += 1;
        let is_growing = pages > self.level + self.level / GROWTH_DIVISOR;
        let was_growing = std::mem::replace(&mut self.was_growing, is_growing);
        is_growing || was_growing || self.checks_since_trim >= CHECKS_PER_TRIM_MAX
    }

    fn on_trimmed(&mut self, pages: u64) {
        self.level = pages;
        self.checks_since_trim = 0;
    }
}

fn trim() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[expect(unsafe_code, reason = "malloc_trim takes no pointer, and the standard library has no wrapper")]
    unsafe {
        libc::malloc_trim(0);
    }
    measure_heap();
}

/// Returns the bytes that were allocated and not freed at the last trim, which is at most a minute ago. Unlike resident
/// memory, they show a leak. Returns `None` without glibc 2.33 or later.
pub fn live_heap_bytes() -> Option<usize> {
    Some(LIVE_HEAP_BYTES.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
}

/// This locks each arena and visits its free blocks, as a trim does, so no request may cause it.
fn measure_heap() {
    LIVE_HEAP_BYTES.store(allocated_bytes().unwrap_or(0), Ordering::Relaxed);
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the function has this signature, and is looked up so that an older glibc still links")]
fn allocated_bytes() -> Option<usize> {
    type Mallinfo = unsafe extern "C" fn() -> libc::mallinfo2;
    let statistics = unsafe {
        let address = libc::dlsym(libc::RTLD_DEFAULT, c"mallinfo2".as_ptr());
        std::mem::transmute::<*mut libc::c_void, Option<Mallinfo>>(address)?()
    };
    // A large block has a mapping of its own, outside the arenas.
    Some(statistics.uordblks + statistics.hblkhd)
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn allocated_bytes() -> Option<usize> {
    None
}

/// Returns the resident pages that no file backs, or `None` without Linux's `/proc`.
fn anonymous_pages() -> Option<u64> {
    let sizes = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = sizes.split(' ').skip(1).map(str::parse::<u64>);
    pages.next()?.ok()?.checked_sub(pages.next()?.ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the indexes of the checks that trim, if no trim releases anything.
    fn trims(resident_pages: &[u64]) -> Vec<usize> {
        let mut schedule = TrimSchedule { level: resident_pages[0], ..TrimSchedule::default() };
        let mut trims = Vec::new();
        for (index, &pages) in resident_pages.iter().enumerate() {
            if schedule.check(pages) {
                schedule.on_trimmed(pages);
                trims.push(index);
            }
        }
        trims
    }

    #[test]
    fn heap_is_trimmed_during_growth_and_once_after_it() {
        assert_eq!(trims(&[3_200, 3_300, 4_000, 5_000, 5_000, 5_000]), [2, 3, 4]);
    }

    #[test]
    fn heap_of_constant_size_is_trimmed_once_a_minute() {
        assert_eq!(trims(&[20_000; 30]), [11, 23]);
    }
}
