//! Reads that never wait for the device, for code that runs on an async thread or under a lock.
//!
//! Inside [`cached_only`] a read that the page cache cannot serve fails (`RWF_NOWAIT`). The caller releases its locks, awaits
//! [`prefetch`], and tries again. On a file system that cannot say what is cached, all reads go ahead.

use super::{DiskWork, File, FileSlice, Handle};
use std::{
    cell::{Cell, RefCell},
    io,
};

/// The unit of the page cache, on most machines.
const PAGE_BYTES: u64 = 4_096;
/// The first load of [`prefetch`] reads at least this much, and each further one twice as much, so that a long walk ends soon.
const LOAD_BYTES_MIN: u64 = 8 << 10;
/// The most that one load reads ahead.
const LOAD_BYTES_MAX: u64 = 16 << 20;
/// [`prefetch`] gives up after so many loads: under memory pressure pages may be evicted as fast as they are loaded.
const LOADS_MAX: u32 = 32;

thread_local! {
    static IS_CACHED_ONLY: Cell<bool> = const { Cell::new(false) };
    static FIRST_MISS: RefCell<Option<CacheMiss>> = const { RefCell::new(None) };
}

/// A range of a file that is not in the page cache.
#[derive(Debug)]
pub struct CacheMiss(FileSlice);

/// Runs `reads`, which must have no effect but their result. It does not nest.
///
/// # Errors
/// The first range that was not cached; the result is then discarded.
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

/// Repeats `reads` inside [`cached_only`] and loads what they miss. Returns their result, or `None` when a load fails or the
/// cache does not keep the pages: ordinary reads then find out why.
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

/// [`File::read_at`].
pub(super) fn read_at(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    if !IS_CACHED_ONLY.get() {
        return either!(&file.0, Handle, real => real.read_at(buffer, position), file => file.read_at(buffer, position));
    }
    if FIRST_MISS.with_borrow(Option::is_none) {
        match either!(&file.0, Handle, real => real.read_cached(buffer, position), file => file.read_cached(buffer, position))
        {
            Some(result) => return result,
            None => {
                FIRST_MISS.set(Some(CacheMiss(FileSlice { file: file.clone(), position, length: buffer.len() as u64 })))
            }
        }
    }
    Err(io::ErrorKind::WouldBlock.into())
}

impl FileSlice {
    /// Whether its first page and its last are in the page cache, which usually means that all are.
    pub fn seems_cached(&self) -> bool {
        let probes = [self.position, self.position + self.length.saturating_sub(1)];
        let mut probes = probes.into_iter().take(self.length.div_ceil(PAGE_BYTES) as usize);
        probes.all(|probe| cached_only(|| self.file.read_at(&mut [0], probe)).is_ok())
    }

    /// Reads it into the page cache, on a thread of its disk.
    ///
    /// # Errors
    /// When the disk fails.
    pub async fn load(self, kind: DiskWork) -> io::Result<()> {
        let range = self.position..self.position + self.length;
        match self.file.0 {
            Handle::Real(real) => real.disk.clone().run(kind, move || real.load(range)).await?,
            #[cfg(madsim)]
            Handle::Simulated(file) => file.load().await,
        }
    }
}
