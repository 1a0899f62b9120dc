//! Non-blocking reads from the page cache, for code that runs on an async thread or under a lock.
//!
//! Inside [`cached_only`], a read that misses the page cache fails (`RWF_NOWAIT`). The caller releases its locks,
//! awaits [`prefetch`] and retries. On a file system without support for that flag, all reads proceed and may block.

use super::{DiskWork, File, FileSlice, Handle, memory};
use std::{
    cell::{Cell, RefCell},
    io,
};

/// The page size on most platforms.
const PAGE_BYTES: u64 = 4_096;
/// The minimum size of the first load of [`prefetch`]. It doubles with each further load, so that a long scan needs few
/// loads.
const LOAD_BYTES_MIN: u64 = 8 << 10;
/// The maximum readahead of one load.
const LOAD_BYTES_MAX: u64 = 16 << 20;
/// The maximum number of loads per [`prefetch`]: under memory pressure, pages may be evicted as fast as they are
/// loaded.
const LOADS_MAX: u32 = 32;

thread_local! {
    static IS_CACHED_ONLY: Cell<bool> = const { Cell::new(false) };
    static FIRST_MISS: RefCell<Option<CacheMiss>> = const { RefCell::new(None) };
}

/// A range of a file that is not in the page cache.
#[derive(Debug)]
pub struct CacheMiss(FileSlice);

/// Runs `reads` against the page cache only. `reads` must have no side effects, and calls must not be nested.
///
/// # Errors
/// Returns the first range that was not cached; the result of `reads` is then discarded.
pub fn cached_only<T>(reads: impl FnOnce() -> T) -> Result<T, CacheMiss> {
    struct Scope;
    impl Drop for Scope {
        fn drop(&mut self) {
            IS_CACHED_ONLY.set(false);
            FIRST_MISS.set(None);
        }
    }
    let _scope = Scope;
    IS_CACHED_ONLY.set(true);
    let result = reads();
    FIRST_MISS.take().map_or(Ok(result), Err)
}

/// Retries `reads` inside [`cached_only`], loading each missed range in between. Returns the result, or `None` if a
/// load fails or the pages keep being evicted; the caller then falls back to blocking reads, which report any I/O
/// error.
pub async fn prefetch<T>(kind: DiskWork, mut reads: impl FnMut() -> T) -> Option<T> {
    for loads in 0..LOADS_MAX {
        let miss = match cached_only(&mut reads) {
            Ok(result) => return Some(result),
            Err(CacheMiss(miss)) => miss,
        };
        let length = miss.length.max((LOAD_BYTES_MIN << loads).min(LOAD_BYTES_MAX));
        FileSlice { length, ..miss }.load(kind).await.ok()?;
    }
    None
}

/// Implements [`File::read_at`], and records the first cache miss inside [`cached_only`].
pub(super) fn read_at(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    if !IS_CACHED_ONLY.get() {
        return match &file.0 {
            Handle::Memory(bytes) => Ok(memory::read_at(bytes, buffer, position)),
            Handle::Real(real) => real.read_at(buffer, position),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.read_at(buffer, position),
        };
    }
    if FIRST_MISS.with_borrow(Option::is_none) {
        let cached = match &file.0 {
            Handle::Memory(bytes) => Some(Ok(memory::read_at(bytes, buffer, position))),
            Handle::Real(real) => real.read_cached(buffer, position),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.read_cached(buffer, position),
        };
        match cached {
            Some(result) => return result,
            None => {
                FIRST_MISS.set(Some(CacheMiss(FileSlice { file: file.clone(), position, length: buffer.len() as u64 })))
            }
        }
    }
    Err(io::ErrorKind::WouldBlock.into())
}

impl FileSlice {
    /// Returns whether the first and last pages of the range are cached, which usually means that the whole range is.
    pub fn seems_cached(&self) -> bool {
        let probes = [self.position, self.position + self.length.saturating_sub(1)];
        let mut probes = probes.into_iter().take(self.length.div_ceil(PAGE_BYTES) as usize);
        probes.all(|probe| cached_only(|| self.file.read_at(&mut [0], probe)).is_ok())
    }

    /// Reads the range into the page cache on one of the disk's threads.
    ///
    /// # Errors
    /// Any I/O error.
    pub async fn load(self, kind: DiskWork) -> io::Result<()> {
        let range = self.position..self.position + self.length;
        match self.file.0 {
            Handle::Memory(_) => Ok(()),
            Handle::Real(real) => real.disk.clone().run(kind, move || real.load(range)).await?,
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.load().await,
        }
    }
}
