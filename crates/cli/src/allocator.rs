//! The memory allocator of the process, and its settings.

/// Only `make simulator` enables this. Tests keep the allocator of the release build, because they measure a node's
/// memory.
#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Limits glibc to two arenas for each processor, unless `MALLOC_ARENA_MAX` is set. Call it before threads start.
///
/// By default it has eight. A node's tasks move between threads, so in time every arena grows to the node's peak usage,
/// and resident memory rises for an hour under a steady load.
pub fn limit_arenas() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        let arenas = i32::try_from(2 * runtime::task::parallelism()).unwrap_or(i32::MAX);
        #[expect(unsafe_code, reason = "mallopt takes no pointer, and no safe wrapper exists")]
        unsafe {
            libc::mallopt(libc::M_ARENA_MAX, arenas);
        }
    }
}
