//! The memory allocator of the process, and the settings that keep a node's resident memory close to what it uses.
//!
//! glibc returns only the end of a heap to the operating system, and seldom reuses the holes that tokio's aligned tasks
//! leave. Without these settings, a node with 5 MB in use grows to several times that under a steady load. With another
//! C library they have no effect.

use runtime::{task, time};
use std::time::Duration;

/// Only `make simulator` enables this. Tests keep the allocator of the release build, because they measure a node's
/// memory.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The interval at which a node checks whether its resident memory has grown.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Free memory is released after a growth by this fraction.
const GROWTH_DIVISOR: u64 = 32;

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

/// Returns free pages to the operating system whenever resident memory has grown, and once more after the growth ends.
/// That locks one arena at a time, so a node whose memory is level does not do it.
pub async fn release_free_memory() {
    let (mut level, mut was_growing) = (0, false);
    loop {
        time::sleep(CHECK_INTERVAL).await;
        // The read also fails while the process is out of file descriptors.
        let Some(pages) = anonymous_pages() else { continue };
        let is_growing = pages > level + level / GROWTH_DIVISOR;
        if std::mem::replace(&mut was_growing, is_growing) || is_growing {
            // Fails only when the runtime is shutting down.
            let _ = task::blocking(trim).await;
            level = anonymous_pages().unwrap_or(pages);
        }
    }
}

fn trim() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[expect(unsafe_code, reason = "malloc_trim takes no pointer, and the standard library has no wrapper")]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Returns the resident pages that no file backs, or `None` without Linux's `/proc`.
fn anonymous_pages() -> Option<u64> {
    let sizes = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = sizes.split(' ').skip(1).map(str::parse::<u64>);
    pages.next()?.ok()?.checked_sub(pages.next()?.ok()?)
}
