//! The real disk: a directory of the host's file system, its open files, and the threads for its blocking I/O.

use super::file_system_sync::is_ext4_or_xfs;
use super::health::{self, DiskHealth};
use super::shared_syncs::DirectoryCommits;
use super::{DirEntry, DiskWork, OpenMode, parent};
use crate::descriptors::{self, CachedDescriptor, retry_while_busy};
use crate::histogram::LatencyHistogram;
use crate::lock;
use crate::sync::{AsyncMutex, Semaphore, oneshot};
use crate::task::{Batcher, BlockingJob};
use collections::SortedMap;
use std::{
    fs, io,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The duration from which a read on one of the disk's threads is overdue.
const READ_OVERDUE_AFTER: Duration = Duration::from_secs(1);
/// How long a lookup or a creation waits for its batch, in which another call may be slow or may hang.
const BATCH_WAIT_MAX: Duration = Duration::from_millis(250);
/// The file with which the monitor tests a disk. It exists only for a moment.
const PROBE_FILE: &str = ".probe";
/// The file that tests for free space. Its name is removed before it takes any.
const SPACE_PROBE_FILE: &str = ".space-probe";
/// The size of the buffer used to read a range into the page cache.
const LOAD_BUFFER_BYTES: u64 = 256 << 10;

pub(super) struct RealDisk {
    pub root: PathBuf,
    /// Every system call that may wait for the device goes through it.
    pub health: Arc<DiskHealth>,
    sync_threads: Arc<Semaphore>,
    creations: Batcher<BlockingJob, ()>,
    creation_threads: Arc<Semaphore>,
    pub commits: DirectoryCommits,
    lookup_threads: Arc<Semaphore>,
    lookups: Batcher<BlockingJob, ()>,
    read_threads: Arc<Semaphore>,
    internal_read_threads: Arc<Semaphore>,
    scan_threads: Arc<Semaphore>,
    maintenance_threads: Arc<Semaphore>,
    /// A lock for each file that is being replaced atomically. A replacement continues if its caller is cancelled, and
    /// the next one must wait for it.
    replacing: Mutex<SortedMap<String, Weak<AsyncMutex<()>>>>,
    /// The root directory, opened before the first write: `syncfs` reports writeback errors that occurred since the
    /// open (Linux 5.8).
    root_descriptor: OnceLock<fs::File>,
    /// The history of `syncfs` calls, which cover the whole file system.
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux has syncfs"))]
    syncs: Mutex<SyncHistory>,
    pub sync_latency: LatencyHistogram,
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

/// Adds the path to an error of the operating system, and keeps its kind.
pub(super) fn name_path(error: io::Error, path: &Path) -> io::Error {
    if error.raw_os_error().is_none() {
        return error;
    }
    io::Error::new(error.kind(), format!("{error} at {}", path.display()))
}

pub(super) fn files_behind_links(directory: &Path) -> io::Result<Vec<String>> {
    let is_link = directory.is_symlink();
    let mut names = Vec::new();
    for entry in retry_while_busy(|| fs::read_dir(directory))? {
        let entry = entry?;
        if (is_link || entry.file_type()?.is_symlink()) && !entry.path().is_dir() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(names)
}

impl RealDisk {
    pub fn new(root: PathBuf) -> Self {
        let threads = |count| Arc::new(Semaphore::new(count));
        Self {
            root,
            health: DiskHealth::new(),
            // A journaling file system commits all waiting syncs together.
            sync_threads: threads(192),
            creations: Batcher::default(),
            creation_threads: threads(16),
            commits: DirectoryCommits::default(),
            lookup_threads: threads(2),
            lookups: Batcher::default(),
            read_threads: threads(16),
            internal_read_threads: threads(8),
            scan_threads: threads(crate::task::parallelism().div_ceil(2)),
            maintenance_threads: threads(32),
            replacing: Mutex::default(),
            root_descriptor: OnceLock::new(),
            syncs: Mutex::default(),
            sync_latency: LatencyHistogram::default(),
        }
    }

    /// Makes one of the system calls that sync, and records its duration.
    pub fn timed_sync(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let started = crate::time::now();
        let synced = sync();
        self.sync_latency.record(started.elapsed());
        synced
    }

    /// Writes a byte through to the device, which records that the disk answers.
    pub fn probe(&self) -> io::Result<()> {
        self.call_at(PROBE_FILE, |path| self.write_probe(path))
    }

    fn write_probe(&self, path: &Path) -> io::Result<()> {
        let file = fs::File::create(path)?;
        fs::remove_file(path)?;
        file.write_all_at(&[0], 0)?;
        file.sync_data().map(|()| self.health.record_sync())
    }

    /// Implements [`super::Disk::answers_again`]. A probe that hangs counts as a call, so no second one joins it.
    pub async fn answers_again(self: Arc<Self>) -> io::Result<bool> {
        let mut answers = false;
        if !self.health.has_calls() {
            let disk = self.clone();
            let probe = move || disk.health.call_unchecked(|| disk.write_probe(&disk.resolve(PROBE_FILE)));
            let probed = crate::time::timeout(health::ANSWER_WITHIN, crate::task::blocking(probe)).await;
            answers = matches!(probed, Ok(Ok(Ok(()))));
        }
        self.health.late_error().map_or(Ok(answers), Err)
    }

    /// Resolves a path against the disk's root.
    pub fn resolve(&self, path: &str) -> PathBuf {
        if crate::COSTLY_CHECKS {
            assert!(
                !path.starts_with('/') && path.split('/').all(|name| name != ".." && name != "."),
                "{path:?} is outside the disk's root"
            );
        }
        self.root.join(path)
    }

    /// Makes a call with a resolved path, which its error then names.
    pub fn call_at<T>(&self, path: &str, call: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let path = self.resolve(path);
        self.health.call(|| call(&path)).map_err(|error| name_path(error, &path))
    }

    pub async fn run<T: Send + 'static>(
        &self,
        kind: DiskWork,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let (threads, patience) = match kind {
            DiskWork::Sync => (&self.sync_threads, Duration::MAX),
            // Boxed, because these futures would otherwise enlarge that of every read.
            DiskWork::Create => {
                let batched = self.run_in_batch(&self.creations, &self.creation_threads, Duration::MAX, Box::new(work));
                return Box::pin(batched).await;
            }
            DiskWork::Lookup => {
                let batched =
                    self.run_in_batch(&self.lookups, &self.lookup_threads, READ_OVERDUE_AFTER, Box::new(work));
                return Box::pin(batched).await;
            }
            DiskWork::Read => (&self.read_threads, READ_OVERDUE_AFTER),
            DiskWork::InternalRead => (&self.internal_read_threads, READ_OVERDUE_AFTER),
            DiskWork::Scan => (&self.scan_threads, READ_OVERDUE_AFTER),
            DiskWork::Maintenance => (&self.maintenance_threads, Duration::MAX),
        };
        let run = async {
            let permit = threads.clone().acquire_owned().await.map_err(io::Error::other)?;
            crate::task::blocking(move || {
                let _permit = permit;
                health::overdue_after(patience, work)
            })
            .await
        };
        self.unless_timed_out(run).await
    }

    /// Runs work in a batch, or on one of `threads` if the batch has not started it in time.
    async fn run_in_batch<T: Send + 'static>(
        &self,
        batcher: &Batcher<BlockingJob, ()>,
        threads: &Arc<Semaphore>,
        patience: Duration,
        work: Box<dyn FnOnce() -> T + Send>,
    ) -> io::Result<T> {
        let (sender, output) = oneshot::channel();
        let job: BlockingJob = Box::new(move || {
            // The caller may have stopped waiting.
            let _ = sender.send(health::overdue_after(patience, work));
        });
        let job = Arc::new(SharedJob(Mutex::new(Some(job))));

        let batched_job = job.clone();
        let batched: BlockingJob = Box::new(move || batched_job.run_once());
        // Whatever becomes of the batch, the job is either started or still available.
        let _ = tokio::time::timeout(BATCH_WAIT_MAX, batcher.run(batched, run_jobs)).await;

        let threads = threads.clone();
        let finish = async move {
            if !job.has_started() {
                let permit = threads.acquire_owned().await.map_err(io::Error::other)?;
                let alone = move || {
                    let _permit = permit;
                    job.run_once();
                };
                crate::task::blocking(alone).await?;
            }
            output.await.map_err(io::Error::other)
        };
        self.unless_timed_out(finish).await
    }

    pub async fn unless_timed_out<T>(&self, run: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        crate::select! {
            () = self.health.timed_out() => Err(health::timeout_error()),
            output = run => output,
        }
    }

    pub fn open(self: &Arc<Self>, path: &str, mode: OpenMode) -> io::Result<Arc<RealFile>> {
        let mut options = fs::File::options();
        options.create(mode == OpenMode::Create).create_new(mode == OpenMode::CreateNew);
        let (descriptor, length) = self.call_at(path, |path| {
            if self.root_descriptor.get().is_none() {
                let _ = self.root_descriptor.set(retry_while_busy(|| fs::File::open(self.root.join(".")))?);
            }
            CachedDescriptor::open(&self.health, path.to_owned(), &mut options)
        })?;
        Ok(Arc::new(RealFile::new(self.clone(), descriptor, length)))
    }

    pub fn list(&self, path: &str) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in retry_while_busy(|| fs::read_dir(self.resolve(path)))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let file_type = entry.file_type()?;
            // Operators move a partition to another disk and leave a link, which Kafka follows.
            let is_directory = file_type.is_dir() || file_type.is_symlink() && entry.path().is_dir();
            entries.push(DirEntry { name, is_directory });
        }
        entries.sort();
        Ok(entries)
    }

    pub fn remove(&self, path: &str, removal: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
        self.call_at(path, |path| descriptors::remove(path, removal))
    }

    /// Removes a directory. For a large log that can take longer than the disk's timeout, so each file counts.
    pub fn remove_tree(&self, path: &Path) -> io::Result<()> {
        if !path.is_symlink() {
            for entry in fs::read_dir(path)?.flatten() {
                // The final removal gets the same error, unless the entry is a directory.
                let _ = fs::remove_file(entry.path());
                self.health.record_progress();
            }
        }
        fs::remove_dir_all(path)
    }

    pub fn reserve(&self, path: &str, bytes: u64) -> io::Result<()> {
        let path = self.resolve(path);
        let file = fs::File::create_new(&path)?;
        let reserved = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes);
        if reserved.is_err() {
            fs::remove_file(&path)?;
        }
        Ok(reserved?)
    }

    pub fn can_allocate(&self, bytes: u64) -> bool {
        let allocate = || -> io::Result<()> {
            let path = self.resolve(SPACE_PROBE_FILE);
            let file = fs::File::create(&path)?;
            fs::remove_file(&path)?;
            Ok(rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes)?)
        };
        !allocate().is_err_and(|error| super::is_out_of_space(&error))
    }

    pub fn lock(&self, path: &str) -> io::Result<fs::File> {
        let file =
            retry_while_busy(|| fs::File::options().create(true).truncate(false).write(true).open(self.resolve(path)))?;
        rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)?;
        Ok(file)
    }

    pub fn sync_directory(&self, path: &str) -> io::Result<()> {
        self.call_at(path, |path| {
            let directory = retry_while_busy(|| fs::File::open(path))?;
            self.timed_sync(|| directory.sync_all())
        })
    }

    pub fn order_changes(&self, path: &str) -> io::Result<()> {
        let keeps_order = self.call_at(path, is_ext4_or_xfs)?;
        if keeps_order { Ok(()) } else { self.sync_directory(path) }
    }

    pub async fn write_atomically(self: Arc<Self>, path: String, contents: Vec<u8>) -> io::Result<()> {
        let guard = self.replacement_lock(&path).lock_owned().await;
        let disk = self.clone();
        let replace = move || {
            let _guard = guard;
            disk.replace(&path, &contents)
        };
        self.run(DiskWork::Sync, replace).await?
    }

    /// Replaces a file atomically and durably.
    fn replace(&self, path: &str, contents: &[u8]) -> io::Result<()> {
        self.write_temporary(path, contents, |file| self.timed_sync(|| file.sync_data()))?;
        self.health.record_sync();
        self.order_changes(parent(path))?;
        self.rename_temporary(path)?;
        self.sync_directory(parent(path))
    }

    /// Writes the file that will replace `path`, and passes it to `sync`.
    pub fn write_temporary(
        &self,
        path: &str,
        contents: &[u8],
        sync: impl FnOnce(&fs::File) -> io::Result<()>,
    ) -> io::Result<()> {
        self.call_at(&format!("{path}.tmp"), |temporary| {
            let file = retry_while_busy(|| fs::File::create(temporary))?;
            retry_while_busy(|| file.write_all_at(contents, 0))?;
            sync(&file)
        })
    }

    /// Replaces `path` with the file of [`Self::write_temporary`].
    pub fn rename_temporary(&self, path: &str) -> io::Result<()> {
        let temporary = self.resolve(&format!("{path}.tmp"));
        self.call_at(path, |path| descriptors::rename(&temporary, path))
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

/// A job that is run by the first thread to reach it.
struct SharedJob(Mutex<Option<BlockingJob>>);

impl SharedJob {
    fn has_started(&self) -> bool {
        lock(&self.0).is_none()
    }

    fn run_once(&self) {
        let job = lock(&self.0).take();
        if let Some(job) = job {
            job();
        }
    }
}

fn run_jobs(jobs: Vec<BlockingJob>) -> Vec<()> {
    let outputs = vec![(); jobs.len()];
    for job in jobs {
        job();
    }
    outputs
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
    fn new(disk: Arc<RealDisk>, descriptor: Arc<CachedDescriptor>, length: u64) -> Self {
        Self { disk, descriptor, length: length.into(), writing: Mutex::default(), syncs: Mutex::default() }
    }

    /// Makes a call with the descriptor, which is reopened if necessary. An error names the file.
    pub fn call<T>(&self, call: impl FnOnce(&fs::File) -> io::Result<T>) -> io::Result<T> {
        self.call_unnamed(call).map_err(|error| match self.descriptor.path() {
            Some(path) => name_path(error, &path),
            None => error,
        })
    }

    /// Like [`Self::call`], for a call whose error may be that of a socket.
    pub fn call_unnamed<T>(&self, call: impl FnOnce(&fs::File) -> io::Result<T>) -> io::Result<T> {
        self.disk.health.call(|| call(&*self.descriptor.get()?))
    }

    pub fn len(&self) -> u64 {
        self.length.load(Ordering::Acquire)
    }

    /// Writes at `position`, or appends if it is `None`. Returns the position written.
    pub fn write(&self, data: &[u8], position: Option<u64>) -> io::Result<u64> {
        self.call(|file| {
            let _writing = lock(&self.writing);
            let position = position.unwrap_or_else(|| self.len());
            retry_while_busy(|| file.write_all_at(data, position))?;
            self.descriptor.set_dirty(true);
            self.length.fetch_max(position + data.len() as u64, Ordering::AcqRel);
            Ok(position)
        })
    }

    pub fn truncate(&self, length: u64) -> io::Result<()> {
        self.call(|file| {
            let _writing = lock(&self.writing);
            retry_while_busy(|| file.set_len(length))?;
            self.descriptor.set_dirty(true);
            self.length.store(length, Ordering::Release);
            Ok(())
        })
    }

    pub fn sync(&self) -> io::Result<()> {
        match self.call(|file| self.sync_open(file)) {
            Err(error) if descriptors::is_removed_file(&error) => Ok(()),
            synced => synced,
        }
    }

    fn sync_open(&self, file: &fs::File) -> io::Result<()> {
        SyncHistory::sync(&self.syncs, descriptors::tick(), || {
            let was_dirty = self.descriptor.set_dirty(false);
            self.disk.timed_sync(|| file.sync_data())?;
            if was_dirty {
                self.disk.health.record_sync();
            }
            // The kernel may have discarded a writeback error while the file was closed.
            #[cfg(target_os = "linux")]
            if let (closed_at @ 1.., Some(root)) = (self.descriptor.closed_dirty_at(), self.disk.root_descriptor.get())
            {
                SyncHistory::sync(&self.disk.syncs, closed_at, || {
                    self.disk.timed_sync(|| Ok(rustix::fs::syncfs(root)?))
                })?;
            }
            Ok(())
        })
    }

    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.call(|file| fill(buffer, position, |buffer, position| retry_while_busy(|| file.read_at(buffer, position))))
    }

    /// Like [`Self::read_at`], but returns `None` on a page cache miss, or if the file must be reopened.
    #[cfg(target_os = "linux")]
    pub fn read_cached(&self, buffer: &mut [u8], position: u64) -> Option<io::Result<usize>> {
        use rustix::io::{ReadWriteFlags, preadv2};
        let file = self.descriptor.get_if_open()?;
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
        self.call(|_reopened| Ok(()))?;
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
        let history = Mutex::default();
        let requested = descriptors::tick();
        let fails = || Err(io::ErrorKind::StorageFull.into());
        assert!(SyncHistory::sync(&history, requested, || Ok(())).is_ok());
        assert!(SyncHistory::sync(&history, requested, fails).is_ok());
        assert!(SyncHistory::sync(&history, descriptors::tick(), fails).is_err());
        let repeated = SyncHistory::sync(&history, descriptors::tick(), || Ok(()));
        assert_eq!(repeated.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn lookup_completes_while_earlier_one_hangs() {
        let disk = RealDisk::new(PathBuf::new());
        crate::task::block_on_real(async {
            let (_release, released) = std::sync::mpsc::channel::<()>();
            crate::select! {
                _ = disk.run(DiskWork::Lookup, move || released.recv_timeout(Duration::from_secs(60))) => {
                    panic!("the second lookup waited for the first");
                }
                output = disk.run(DiskWork::Lookup, || 7) => assert_eq!(output.unwrap(), 7),
            }
        });
    }

    #[test]
    fn list_follows_link_to_directory() {
        let root = tempfile::tempdir().unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(elsewhere.path(), root.path().join("orders-0")).unwrap();
        std::os::unix::fs::symlink(elsewhere.path().join("missing"), root.path().join("orders-1")).unwrap();
        let entries = RealDisk::new(root.path().to_owned()).list("").unwrap();
        assert_eq!(entries.iter().map(|entry| entry.is_directory).collect::<Vec<_>>(), [true, false]);
    }

    #[test]
    fn test_for_space_leaves_no_file() {
        let root = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(root.path().to_owned());
        assert!(disk.can_allocate(4_096));
        assert_eq!(disk.list("").unwrap(), []);
    }

    #[test]
    fn error_names_path_and_keeps_kind() {
        let root = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::new(root.path().to_owned()));
        let names =
            |error: &io::Error, name| error.to_string().ends_with(&format!(" at {}", root.path().join(name).display()));
        let missing = disk.open("missing", OpenMode::Existing).err().unwrap();
        assert!(missing.kind() == io::ErrorKind::NotFound && names(&missing, "missing"), "{missing}");
        let file = disk.open("f", OpenMode::Create).unwrap();
        let out_of_range = file.write(b"x", Some(u64::MAX)).unwrap_err();
        assert!(names(&out_of_range, "f"), "{out_of_range}");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn file_sync_reports_file_system_error_only_after_dirty_close() {
        let root = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::new(root.path().to_owned()));
        let file = disk.open("f", OpenMode::Create).unwrap();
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
