//! The real disk: a directory of the host's file system, its open files, and the threads for its blocking I/O.

use super::{DiskWork, OpenMode, parent};
use crate::descriptors::{self, CachedDescriptor, retry_while_busy};
use crate::lock;
use crate::sync::{AsyncMutex, Semaphore};
use std::{
    collections::BTreeMap,
    fs, io,
    ops::Range,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

/// The size of the buffer used to read a range into the page cache.
const LOAD_BUFFER_BYTES: u64 = 256 << 10;

pub(super) struct RealDisk {
    pub root: PathBuf,
    sync_threads: Arc<Semaphore>,
    lookup_threads: Arc<Semaphore>,
    read_threads: Arc<Semaphore>,
    internal_read_threads: Arc<Semaphore>,
    scan_threads: Arc<Semaphore>,
    maintenance_threads: Arc<Semaphore>,
    /// A lock for each file that is being replaced atomically. A replacement continues if its caller is cancelled, and
    /// the next one must wait for it.
    replacing: Mutex<BTreeMap<String, Weak<AsyncMutex<()>>>>,
    /// The root directory, opened before the first write: `syncfs` reports writeback errors that occurred since the
    /// open (Linux 5.8).
    root_descriptor: OnceLock<fs::File>,
    /// The history of `syncfs` calls, which cover the whole file system.
    syncs: Mutex<SyncHistory>,
}

/// Serializes syncs and makes a failure permanent, because the kernel reports a writeback error to only one sync.
#[derive(Default)]
struct SyncHistory {
    error: Option<(io::ErrorKind, String)>,
    /// The tick at which the last successful sync started.
    synced_at: u64,
}

impl SyncHistory {
    /// Calls `sync`, unless a sync that started at or after the tick `needed_since` has already succeeded.
    fn sync(history: &Mutex<Self>, needed_since: u64, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut history = lock(history);
        if let Some((kind, error)) = &history.error {
            return Err(io::Error::new(*kind, format!("an earlier sync failed: {error}")));
        }
        if history.synced_at < needed_since {
            let started_at = descriptors::tick();
            sync().inspect_err(|error| history.error = Some((error.kind(), error.to_string())))?;
            history.synced_at = started_at;
        }
        Ok(())
    }
}

impl RealDisk {
    pub fn new(root: PathBuf) -> Self {
        let threads = |count| Arc::new(Semaphore::new(count));
        Self {
            root,
            // A journaling file system commits all waiting syncs together.
            sync_threads: threads(192),
            lookup_threads: threads(2),
            read_threads: threads(16),
            internal_read_threads: threads(8),
            scan_threads: threads(crate::task::parallelism().div_ceil(2)),
            maintenance_threads: threads(32),
            replacing: Mutex::default(),
            root_descriptor: OnceLock::new(),
            syncs: Mutex::default(),
        }
    }

    /// Resolves a path against the disk's root.
    pub fn resolve(&self, path: &str) -> PathBuf {
        debug_assert!(
            !path.starts_with('/') && path.split('/').all(|name| name != ".." && name != "."),
            "{path:?} is outside the disk's root"
        );
        self.root.join(path)
    }

    pub async fn run<T: Send + 'static>(
        &self,
        kind: DiskWork,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let threads = match kind {
            DiskWork::Sync => &self.sync_threads,
            DiskWork::Lookup => &self.lookup_threads,
            DiskWork::Read => &self.read_threads,
            DiskWork::InternalRead => &self.internal_read_threads,
            DiskWork::Scan => &self.scan_threads,
            DiskWork::Maintenance => &self.maintenance_threads,
        };
        let permit = threads.clone().acquire_owned().await.map_err(io::Error::other)?;
        crate::task::blocking(move || {
            let _permit = permit;
            work()
        })
        .await
    }

    pub fn open(self: &Arc<Self>, path: &str, mode: OpenMode, is_writable: bool) -> io::Result<Arc<RealFile>> {
        if is_writable && self.root_descriptor.get().is_none() {
            let _ = self.root_descriptor.set(retry_while_busy(|| fs::File::open(self.root.join(".")))?);
        }
        let mut options = fs::File::options();
        options.create(mode == OpenMode::Create).create_new(mode == OpenMode::CreateNew);
        let (descriptor, length) = CachedDescriptor::open(self.resolve(path), &mut options, is_writable)?;
        Ok(Arc::new(RealFile {
            disk: self.clone(),
            descriptor,
            length: length.into(),
            writing: Mutex::default(),
            syncs: Mutex::default(),
        }))
    }

    pub fn sync_directory(&self, path: &str) -> io::Result<()> {
        retry_while_busy(|| fs::File::open(self.resolve(path)))?.sync_all()
    }

    pub async fn write_atomically(self: Arc<Self>, path: String, contents: Vec<u8>) -> io::Result<()> {
        let guard = self.replacement_lock(&path).lock_owned().await;
        let disk = self.clone();
        let replace = move || {
            let _guard = guard;
            let temporary = disk.resolve(&format!("{path}.tmp"));
            let file = retry_while_busy(|| fs::File::create(&temporary))?;
            retry_while_busy(|| file.write_all_at(&contents, 0))?;
            file.sync_data()?;
            drop(file);
            descriptors::rename(&temporary, &disk.resolve(&path))?;
            disk.sync_directory(parent(&path))
        };
        self.run(DiskWork::Sync, replace).await?
    }

    fn replacement_lock(&self, path: &str) -> Arc<AsyncMutex<()>> {
        let mut replacing = lock(&self.replacing);
        if replacing.len().is_power_of_two() {
            replacing.retain(|_, lock| lock.strong_count() > 0);
        }
        let lock = replacing.get(path).and_then(Weak::upgrade).unwrap_or_default();
        replacing.insert(path.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

pub(super) struct RealFile {
    pub disk: Arc<RealDisk>,
    pub descriptor: Arc<CachedDescriptor>,
    /// The position of the next append. A failed append does not advance it, so a later append would overwrite the
    /// partial write.
    length: AtomicU64,
    /// Held while the length changes.
    writing: Mutex<()>,
    syncs: Mutex<SyncHistory>,
}

impl RealFile {
    pub fn len(&self) -> u64 {
        self.length.load(Ordering::Acquire)
    }

    /// Writes at `position`, or appends if it is `None`. Returns the position written.
    pub fn write(&self, data: &[u8], position: Option<u64>) -> io::Result<u64> {
        let _writing = lock(&self.writing);
        let (file, position) = (self.descriptor.get()?, position.unwrap_or_else(|| self.len()));
        retry_while_busy(|| file.write_all_at(data, position))?;
        self.descriptor.set_dirty(true);
        self.length.fetch_max(position + data.len() as u64, Ordering::AcqRel);
        Ok(position)
    }

    pub fn truncate(&self, length: u64) -> io::Result<()> {
        let _writing = lock(&self.writing);
        let file = self.descriptor.get()?;
        retry_while_busy(|| file.set_len(length))?;
        self.descriptor.set_dirty(true);
        self.length.store(length, Ordering::Release);
        Ok(())
    }

    pub fn sync(&self) -> io::Result<()> {
        let file = match self.descriptor.get() {
            Err(error) if descriptors::is_removed_file(&error) => return Ok(()),
            file => file?,
        };
        SyncHistory::sync(&self.syncs, descriptors::tick(), || {
            self.descriptor.set_dirty(false);
            file.sync_data()?;
            // The kernel may have discarded a writeback error while the file was closed.
            #[cfg(target_os = "linux")]
            if let (closed_at @ 1.., Some(root)) = (self.descriptor.closed_dirty_at(), self.disk.root_descriptor.get())
            {
                SyncHistory::sync(&self.disk.syncs, closed_at, || Ok(rustix::fs::syncfs(root)?))?;
            }
            Ok(())
        })
    }

    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let file = self.descriptor.get()?;
        fill(buffer, position, |buffer, position| retry_while_busy(|| file.read_at(buffer, position)))
    }

    /// Like [`Self::read_at`], but returns `None` on a page cache miss.
    #[cfg(target_os = "linux")]
    pub fn read_cached(&self, buffer: &mut [u8], position: u64) -> Option<io::Result<usize>> {
        use rustix::io::{ReadWriteFlags, preadv2};
        let file = match self.descriptor.get() {
            Ok(file) => file,
            Err(error) => return Some(Err(error)),
        };
        let read = fill(buffer, position, |buffer, position| {
            Ok(preadv2(&*file, &mut [io::IoSliceMut::new(buffer)], position, ReadWriteFlags::NOWAIT)?)
        });
        match read {
            Ok(count) if count == buffer.len() => Some(Ok(count)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            // The file system may not support the flag, and Linux 5.9 and 5.10 report a cache miss as end of file.
            _ => Some(self.read_at(buffer, position)),
        }
    }

    #[cfg(not(target_os = "linux"))]
    pub fn read_cached(&self, buffer: &mut [u8], position: u64) -> Option<io::Result<usize>> {
        Some(self.read_at(buffer, position))
    }

    /// Reads a range into the page cache.
    pub fn load(&self, range: Range<u64>) -> io::Result<()> {
        let mut buffer = vec![0; (range.end - range.start).min(LOAD_BUFFER_BYTES) as usize];
        let mut positions = (range.start..range.end.min(self.len())).step_by(LOAD_BUFFER_BYTES as usize);
        positions.try_for_each(|position| self.read_at(&mut buffer, position).map(drop))
    }
}

/// Reads until the buffer is full or the file ends.
fn fill(buffer: &mut [u8], position: u64, read: impl Fn(&mut [u8], u64) -> io::Result<usize>) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buffer.len() {
        match read(&mut buffer[filled..], position + filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_covers_earlier_requests_and_repeats_its_error() {
        let (history, requested) = (Mutex::default(), descriptors::tick());
        let fails = || Err(io::ErrorKind::StorageFull.into());
        assert!(SyncHistory::sync(&history, requested, || Ok(())).is_ok());
        assert!(SyncHistory::sync(&history, requested, fails).is_ok());
        assert!(SyncHistory::sync(&history, descriptors::tick(), fails).is_err());
        let repeated = SyncHistory::sync(&history, descriptors::tick(), || Ok(()));
        assert_eq!(repeated.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn file_sync_reports_file_system_error_only_after_dirty_close() {
        let root = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::new(root.path().to_owned()));
        let file = disk.open("f", OpenMode::Create, true).unwrap();
        // Simulates a `syncfs` that reported a writeback error.
        let fails = || Err(io::ErrorKind::StorageFull.into());
        assert!(SyncHistory::sync(&disk.syncs, descriptors::tick(), fails).is_err());
        file.write(b"synced", None).unwrap();
        file.sync().unwrap();
        assert!(file.descriptor.evict());
        file.sync().unwrap();
        file.write(b"unsynced", None).unwrap();
        assert!(file.descriptor.evict());
        assert_eq!(file.sync().unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
