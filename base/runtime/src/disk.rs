//! File system access for one disk, real or simulated.
//!
//! Operations that touch only the page cache (`append`, `read_at`, `truncate`, `rename`, `list`) are synchronous,
//! because a hand-off to a thread pool would cost more than the work. Operations that wait for the device (`sync`,
//! `sync_directory`, `write_atomically`) are async and must not run under a partition's lock. Reads that may miss the
//! page cache go through [`cached_only`]. Each disk has its own threads ([`DiskWork`]), so that a slow disk does not
//! delay another.
//!
//! A [`Disk`] is passed to the code that uses it. It belongs to one node and survives that node's crashes. Paths are
//! relative to its root and separated by `/`; the empty path is the root. An error of a real disk names the whole path.
//!
//! A synchronous operation that does wait for the device blocks only its own task, and `disk/health.rs` detects it.

mod file_system_sync;
mod health;
mod holds;
mod lock;
mod memory;
mod page_cache;
mod pinning;
mod private;
mod real;
mod shared_syncs;

pub(crate) use health::DiskHealth;
#[cfg(feature = "simulation")]
pub(crate) use health::timeout_error;
pub(crate) use holds::LockHolds;
pub use lock::{DiskLock, Patience, Stalled};
pub use page_cache::{CacheMiss, cached_only, prefetch};
pub use pinning::PinMode;

use crate::descriptors::{self, retry_while_busy};
use bytes::Bytes;
use real::{RealDisk, RealFile};
use std::{
    fmt, fs,
    future::Future,
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

#[cfg(feature = "simulation")]
use crate::simulation::disk as simulated;

/// A directory of the host's file system, or a simulated disk. Cheap to clone; clones refer to the same disk.
#[derive(Clone)]
pub struct Disk(Backend);

#[derive(Clone)]
enum Backend {
    Real(Arc<RealDisk>),
    #[cfg(feature = "simulation")]
    Simulated(simulated::SimDisk),
}

/// Whether [`Disk::open`] creates the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist; otherwise the call fails with `NotFound`.
    Existing,
    /// The file is created if it is missing. Its directory entry is durable after the directory's next sync.
    Create,
    /// The file must not exist; otherwise the call fails with `AlreadyExists`.
    CreateNew,
}

/// A file or subdirectory returned by [`Disk::list`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The last component of the entry's path.
    pub name: String,
    /// Whether the entry is a directory; any other entry is treated as a file.
    pub is_directory: bool,
}

/// An open file. Cheap to clone; clones refer to the same file, which stays open until the last clone is dropped, even
/// after a rename or removal.
#[derive(Clone)]
pub struct File(Handle, pinning::Truncations);

#[derive(Clone)]
enum Handle {
    Real(Arc<RealFile>),
    Memory(Arc<Bytes>),
    #[cfg(feature = "simulation")]
    Simulated(simulated::SimFile),
}

/// A kind of blocking work. A disk limits the threads of each kind separately, so that one kind cannot starve another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskWork {
    /// Syncs, and changes of files that are synced next.
    Sync,
    /// The creation of directories and empty files.
    Create,
    /// Path lookups and free space checks.
    Lookup,
    /// Reads of bounded size that a client waits for.
    Read,
    /// Reads for replication and coordinators, which must not queue behind consumer fetches.
    InternalRead,
    /// Searches whose cost a client controls. They use at most half of the processors.
    Scan,
    /// Log compaction, file copies and deletions.
    Maintenance,
}

/// A byte range of a file, for zero-copy transfer to a socket.
#[derive(Clone, Debug)]
pub struct FileSlice {
    /// The file that contains the range.
    pub file: File,
    /// The start of the range, in bytes from the start of the file.
    pub position: u64,
    /// The length of the range in bytes.
    pub length: u64,
}

/// An exclusive lock on a path, released when this value is dropped or its process dies.
#[derive(Debug)]
pub struct DirectoryLock {
    _handle: LockHandle,
}

#[derive(Debug)]
#[expect(dead_code, reason = "held only to release the lock on drop")]
enum LockHandle {
    Real(fs::File),
    #[cfg(feature = "simulation")]
    Simulated(simulated::SimLock),
}

/// The capacity and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// The capacity in bytes.
    pub total_bytes: u64,
    /// The free bytes available to this process.
    pub usable_bytes: u64,
}

/// Returns the directory that contains `path`, which is the root for a path without `/`.
fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

/// Returns whether an error says that the disk is full, or that a quota is exceeded.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

impl Disk {
    /// Returns a disk rooted at a host directory, which is created with its parents if it is missing.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn real(root: impl Into<PathBuf>) -> io::Result<Self> {
        let root = root.into();
        fs::create_dir_all(&root).map_err(|error| real::name_path(error, &root))?;
        Ok(Self::real_unchecked(root))
    }

    /// Returns a disk without accessing its root. If the root is missing or its mount has failed, later operations
    /// fail.
    pub fn real_unchecked(root: impl Into<PathBuf>) -> Self {
        Self(Backend::Real(Arc::new(RealDisk::new(root.into()))))
    }

    /// Like [`crate::task::blocking`], but runs on one of this disk's threads for that kind of work.
    ///
    /// # Errors
    /// Fails if the work panics, the disk times out or the runtime is shutting down.
    pub async fn blocking<T: Send + 'static>(
        &self,
        kind: DiskWork,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        match &self.0 {
            Backend::Real(real) => real.run(kind, work).await,
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => {
                disk.wait_while_hung().await?;
                match kind {
                    // A simulated disk runs this work inline, without a thread pool delay.
                    DiskWork::Sync | DiskWork::Create | DiskWork::Lookup => Ok(work()),
                    _ => crate::task::blocking(|| simulated::as_if_cached(work)).await,
                }
            }
        }
    }

    /// Wraps a simulated disk. The scenario keeps a clone of it to inject faults.
    #[cfg(feature = "simulation")]
    pub fn simulated(disk: simulated::SimDisk) -> Self {
        Self(Backend::Simulated(disk))
    }

    /// Returns the simulated disk that this one wraps, if any.
    #[cfg(feature = "simulation")]
    pub fn as_simulated(&self) -> Option<&simulated::SimDisk> {
        match &self.0 {
            Backend::Real(_) => None,
            Backend::Simulated(disk) => Some(disk),
        }
    }

    /// Returns the root path, for messages and metrics.
    pub fn root(&self) -> String {
        match &self.0 {
            Backend::Real(real) => real.root.display().to_string(),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.root(),
        }
    }

    /// Returns the durations of this disk's syncs, or `None` for a simulated disk.
    pub fn sync_latency(&self) -> Option<&crate::histogram::LatencyHistogram> {
        either!(&self.0, Backend, real => Some(&real.sync_latency), _ => None)
    }

    /// Creates the root directory, with its parents, if it is missing. A simulated disk always has one.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn create_root(&self) -> io::Result<()> {
        either!(&self.0, Backend, real => real.health.call(|| fs::create_dir_all(&real.root)), _ => Ok(()))
    }

    /// Opens a file for reading and writing.
    ///
    /// # Errors
    /// `NotFound` or `AlreadyExists` as described by [`OpenMode`], or any other I/O error.
    pub fn open(&self, path: &str, mode: OpenMode) -> io::Result<File> {
        match &self.0 {
            Backend::Real(real) => real.open(path, mode).map(|file| File::new(Handle::Real(file))),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.open(path, mode).map(|file| File::new(Handle::Simulated(file))),
        }
    }

    /// Creates a directory and any missing parents; succeeds if it already exists. Each new directory is durable after
    /// its parent is synced.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn create_directory(&self, path: &str) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => real.call_at(path, |path| retry_while_busy(|| fs::create_dir_all(path))),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.create_directory(path),
        }
    }

    /// Returns the entries of a directory, sorted by name.
    ///
    /// # Errors
    /// `NotFound` if the directory does not exist.
    pub fn list(&self, path: &str) -> io::Result<Vec<DirEntry>> {
        match &self.0 {
            Backend::Real(real) => real.call_at(path, |_| real.list(path)),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.list(path),
        }
    }

    /// Atomically renames a file or a directory within its directory, replacing any file named `to`. The rename is
    /// durable after the directory's next sync.
    ///
    /// # Errors
    /// `NotFound` if `from` does not exist.
    pub fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        assert_eq!(parent(from), parent(to), "cannot rename across directories: {from:?} to {to:?}");
        match &self.0 {
            Backend::Real(real) => real.call_at(from, |from| descriptors::rename(from, &real.resolve(to))),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.rename(from, to),
        }
    }

    /// Renames a directory that is no longer needed under its name. Unlike [`Self::rename`] it works in a lower layer of
    /// overlayfs, where a crash can then leave some files under each name.
    ///
    /// # Errors
    /// `NotFound` if `from` does not exist.
    pub fn rename_away(&self, from: &str, to: &str) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => real.call_at(from, |from| descriptors::rename_away(from, &real.resolve(to))),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.rename(from, to),
        }
    }

    /// Unlinks a file. Open handles stay readable.
    ///
    /// # Errors
    /// `NotFound` if the file does not exist.
    pub fn remove_file(&self, path: &str) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => real.remove(path, |path| fs::remove_file(path)),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.remove_file(path),
        }
    }

    /// Returns the absolute path to which a symbolic link leads, or `None` for any other entry and for a broken link.
    pub fn link_target(&self, path: &str) -> Option<std::path::PathBuf> {
        match &self.0 {
            Backend::Real(real) => {
                real.call_at(path, |path| fs::read_link(path).and_then(|_| fs::canonicalize(path))).ok()
            }
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => None,
        }
    }

    /// Returns the names of the files that [`Self::remove_directory`] would leave behind a symbolic link: all if the
    /// directory is a link, and otherwise those that are. A simulated disk and a missing directory have none.
    ///
    /// # Errors
    /// Any other I/O error.
    pub fn files_behind_links(&self, path: &str) -> io::Result<Vec<String>> {
        match either!(&self.0, Backend, real => real.call_at(path, real::files_behind_links), _ => Ok(Vec::new())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// Returns whether an entry was created after its modification time, as by a copy that keeps the times. It does not
    /// follow a final link.
    pub fn is_copy(&self, path: &str) -> bool {
        let compare = |path: &std::path::Path| {
            let entry = fs::symlink_metadata(path)?;
            Ok(entry.created()? > entry.modified()?)
        };
        either!(&self.0, Backend, real => real.call_at(path, compare).unwrap_or(false), _ => false)
    }

    /// Returns when an entry was last written, created or renamed, in seconds and nanoseconds since 1970. It does not
    /// follow a final link. Returns `None` if the entry is missing, and on a simulated disk.
    pub fn changed_at(&self, path: &str) -> Option<(i64, i64)> {
        use std::os::unix::fs::MetadataExt;
        match &self.0 {
            Backend::Real(real) => {
                let metadata = real.call_at(path, |path| fs::symlink_metadata(path)).ok()?;
                Some((metadata.ctime(), metadata.ctime_nsec()))
            }
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => None,
        }
    }

    /// Removes a directory recursively. Of a symbolic link, it removes only the link.
    ///
    /// # Errors
    /// `NotFound` if the directory does not exist.
    pub fn remove_directory(&self, path: &str) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => real.remove(path, |path| real.remove_tree(path)),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.remove_directory(path),
        }
    }

    /// Returns whether a file or a directory exists at this path.
    pub fn exists(&self, path: &str) -> bool {
        match &self.0 {
            Backend::Real(real) => real.health.call(|| fs::metadata(real.resolve(path))).is_ok(),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.exists(path),
        }
    }

    /// Returns whether an entry is neither a symbolic link nor the mount point of another file system, and so is present
    /// whenever the root is.
    pub fn is_on_root_file_system(&self, path: &str) -> bool {
        match &self.0 {
            Backend::Real(real) => {
                use std::os::unix::fs::MetadataExt;
                let compare = |path: &std::path::Path| {
                    let entry = fs::symlink_metadata(path)?;
                    Ok(!entry.is_symlink() && entry.dev() == fs::metadata(&real.root)?.dev())
                };
                real.call_at(path, compare).unwrap_or(false)
            }
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => true,
        }
    }

    /// Reads an entire file into memory.
    ///
    /// # Errors
    /// `NotFound` if the file does not exist.
    pub fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        match &self.0 {
            // The file is closed at once, so it needs no entry in the descriptor cache.
            Backend::Real(real) => real.call_at(path, |path| retry_while_busy(|| fs::read(path))),
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => {
                let file = self.open(path, OpenMode::Existing)?;
                let length = file.len()?;
                FileSlice { file, position: 0, length }.read()
            }
        }
    }

    /// Returns the capacity and free space of the disk's file system. A simulated disk reports a fixed capacity.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn space(&self) -> io::Result<DiskSpace> {
        match &self.0 {
            Backend::Real(real) => {
                let found = real.call_at("", |_| Ok(rustix::fs::statvfs(&real.root)?))?;
                let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
                Ok(DiskSpace { total_bytes: bytes(found.f_blocks), usable_bytes: bytes(found.f_bavail) })
            }
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => disk.space(),
        }
    }

    /// Creates a file and preallocates `bytes` of disk space for it. Does nothing on a simulated disk.
    ///
    /// # Errors
    /// `Unsupported` if the file system cannot preallocate, or any other I/O error. No new file is left behind.
    pub fn reserve(&self, path: &str, bytes: u64) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => real.call_at(path, |_| real.reserve(path, bytes)),
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => Ok(()),
        }
    }

    /// Returns whether `bytes` can be allocated, which also finds a quota that [`Self::space`] does not show. The bytes are
    /// taken for a moment. Returns `true` on a simulated disk, and if the file system cannot preallocate.
    pub fn can_allocate(&self, bytes: u64) -> bool {
        match &self.0 {
            Backend::Real(real) => real.can_allocate(bytes),
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => true,
        }
    }

    /// Fsyncs a directory, which makes the creations, renames and removals before this call durable.
    ///
    /// # Errors
    /// Fails if the device fails; the pending changes may then never become durable.
    pub fn sync_directory(&self, path: &str) -> impl Future<Output = io::Result<()>> + Send + 'static + use<> {
        let disk = self.clone();
        let path = path.to_owned();
        async move {
            match disk.0 {
                Backend::Real(real) => real.clone().run(DiskWork::Sync, move || real.sync_directory(&path)).await?,
                #[cfg(feature = "simulation")]
                Backend::Simulated(disk) => disk.sync_directory(&path).await,
            }
        }
    }

    /// Sets a barrier in a directory: a later creation, rename or removal survives a power loss only together with all
    /// earlier ones. The journals of ext4 and XFS keep that order anyway. On another file system this call blocks for an
    /// fsync. A missing directory is not an error.
    ///
    /// # Errors
    /// As [`Self::sync_directory`].
    pub fn order_changes(&self, path: &str) -> io::Result<()> {
        match either!(&self.0, Backend, real => real.order_changes(path), disk => disk.order_changes(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            ordered => ordered,
        }
    }

    /// Replaces a small file atomically and durably, so that a crash leaves either the old or the new contents: writes
    /// `<path>.tmp`, syncs it, renames it and syncs the directory. The new contents survive a power loss only together with
    /// the earlier changes of that directory.
    ///
    /// # Errors
    /// Any I/O error. The old contents remain, unless only the directory sync failed.
    pub fn write_atomically(
        &self,
        path: &str,
        contents: &[u8],
    ) -> impl Future<Output = io::Result<()>> + Send + 'static + use<> {
        let disk = self.clone();
        let path = path.to_owned();
        let contents = contents.to_vec();
        async move {
            match &disk.0 {
                Backend::Real(real) => real.clone().write_atomically(path, contents).await,
                #[cfg(feature = "simulation")]
                Backend::Simulated(_) => {
                    let temporary = format!("{path}.tmp");
                    let file = disk.open(&temporary, OpenMode::Create)?;
                    file.truncate(0)?;
                    file.append(&contents)?;
                    file.sync().await?;
                    disk.order_changes(parent(&path))?;
                    disk.rename(&temporary, &path)?;
                    disk.sync_directory(parent(&path)).await
                }
            }
        }
    }

    /// Takes an exclusive `flock` on a file, creating the file if it is missing.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds the lock.
    pub fn lock(&self, path: &str) -> io::Result<DirectoryLock> {
        let handle = match &self.0 {
            Backend::Real(real) => LockHandle::Real(real.call_at(path, |_| real.lock(path))?),
            #[cfg(feature = "simulation")]
            Backend::Simulated(disk) => LockHandle::Simulated(disk.lock(path)?),
        };
        Ok(DirectoryLock { _handle: handle })
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Disk").field(&self.root()).finish()
    }
}

impl File {
    /// Appends data and returns the position of its first byte.
    ///
    /// # Errors
    /// Any I/O error. Part of the data may then have been written beyond the length that [`Self::len`] returns.
    pub fn append(&self, data: &[u8]) -> io::Result<u64> {
        match &self.0 {
            Handle::Memory(_) => Err(unsupported_in_memory()),
            Handle::Real(real) => real.write(data, None),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.append(data),
        }
    }

    /// Reads at a position and returns the byte count, which is less than the buffer's size only at the end of the
    /// file.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let count = page_cache::read_at(self, buffer, position)?;
        self.check_pin(position + count as u64).map(|()| count)
    }

    /// Fills the buffer with the bytes at a position.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file ends before the buffer is full, or any other I/O error.
    pub fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        let count = self.read_at(buffer, position)?;
        if count < buffer.len() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "unexpected end of file"));
        }
        Ok(())
    }

    /// Overwrites the bytes at a position, extending the file if the data reaches past its end.
    ///
    /// # Errors
    /// Any I/O error. Part of the data may then have been written.
    pub fn write_at(&self, data: &[u8], position: u64) -> io::Result<()> {
        match &self.0 {
            Handle::Memory(_) => Err(unsupported_in_memory()),
            Handle::Real(real) => real.write(data, Some(position)).map(drop),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.write_at(data, position),
        }
    }

    /// Truncates the file to `length` bytes, or extends it with zeroes.
    ///
    /// # Errors
    /// Any I/O error. The length is then unchanged.
    pub fn truncate(&self, length: u64) -> io::Result<()> {
        self.1.record(length);
        match &self.0 {
            Handle::Memory(_) => Err(unsupported_in_memory()),
            Handle::Real(real) => real.truncate(length),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.truncate(length),
        }
    }

    /// Returns the length in bytes.
    ///
    /// # Errors
    /// Fails only if the caller's simulated node has crashed.
    pub fn len(&self) -> io::Result<u64> {
        match &self.0 {
            Handle::Memory(bytes) => Ok(bytes.len() as u64),
            Handle::Real(real) => Ok(real.len()),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.len(),
        }
    }

    /// Returns the last-modified time, in milliseconds since the Unix epoch on the node's wall clock.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn modified(&self) -> io::Result<i64> {
        match &self.0 {
            Handle::Memory(_) => Err(unsupported_in_memory()),
            Handle::Real(real) => {
                let since = real.call(fs::File::metadata)?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
                Ok(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.modified(),
        }
    }

    /// Sets the last-modified time, so that a copy can keep the time of its source.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn set_modified(&self, millis: i64) -> io::Result<()> {
        match &self.0 {
            Handle::Memory(_) => Err(unsupported_in_memory()),
            Handle::Real(real) => {
                let since = Duration::from_millis(u64::try_from(millis).unwrap_or(0));
                real.call(|file| file.set_modified(UNIX_EPOCH + since))
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.set_modified(millis),
        }
    }

    /// Returns whether this process has removed or replaced the file, so that only its handles keep it on the disk.
    pub fn is_removed(&self) -> bool {
        match &self.0 {
            Handle::Memory(_) => false,
            Handle::Real(real) => real.descriptor.is_removed(),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.is_removed(),
        }
    }

    /// Returns whether the length is zero.
    ///
    /// # Errors
    /// See [`Self::len`].
    pub fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|length| length == 0)
    }

    /// Fsyncs all data written before this call. The future borrows nothing, so it can be created under a lock and
    /// awaited after the lock is released.
    ///
    /// # Errors
    /// Fails if the device fails. Unsynced data may then be lost even if a later sync succeeds, so the file must no
    /// longer be trusted.
    pub fn sync(&self) -> impl Future<Output = io::Result<()>> + Send + 'static + use<> {
        #[cfg(feature = "simulation")]
        let token = match &self.0 {
            Handle::Real(_) | Handle::Memory(_) => None,
            Handle::Simulated(file) => Some(file.begin_sync()),
        };
        let handle = self.0.clone();
        async move {
            match handle {
                Handle::Memory(_) => Err(unsupported_in_memory()),
                Handle::Real(real) => real.disk.clone().run(DiskWork::Sync, move || real.sync()).await?,
                #[cfg(feature = "simulation")]
                Handle::Simulated(file) => file.sync(token.expect("a simulated file has a sync token")).await,
            }
        }
    }

    /// Like [`Self::write_at`] and [`Self::sync`], but both run on one of the disk's threads.
    ///
    /// # Errors
    /// Those of the two calls.
    pub async fn write_and_sync(&self, data: Vec<u8>, position: u64) -> io::Result<()> {
        match &self.0 {
            Handle::Memory(_) => Err(unsupported_in_memory()),
            Handle::Real(real) => {
                let file = real.clone();
                real.disk
                    .run(DiskWork::Sync, move || file.write(&data, Some(position)).and_then(|_| file.sync()))
                    .await?
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.write_and_sync(&data, position).await,
        }
    }

    /// Makes a system call with the OS file, or returns `None` if there is none.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    pub(crate) fn call<T>(&self, call: impl FnOnce(&fs::File) -> io::Result<T>) -> Option<io::Result<T>> {
        let Handle::Real(real) = &self.0 else { return None };
        Some(real.call_unnamed(call))
    }

    /// Returns whether the file is on a real disk.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    pub(crate) fn is_real(&self) -> bool {
        matches!(self.0, Handle::Real(_))
    }
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("File").field("length", &self.len().ok()).finish()
    }
}

impl FileSlice {
    /// Returns the bytes for an observer of a simulation: no fault applies, and the run does not change. Returns `None`
    /// for a real file, and for one that no longer has the range.
    pub fn peek(&self) -> Option<Vec<u8>> {
        match &self.file.0 {
            Handle::Memory(_) => self.read().ok(),
            Handle::Real(_) => None,
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.peek(self.position, self.length),
        }
    }

    /// Returns the length in bytes.
    pub fn len(&self) -> u64 {
        self.length
    }

    /// Returns whether the length is zero.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Copies the range into memory.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file has since been truncated, or any other I/O error.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.length).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, self.position)?;
        Ok(bytes)
    }
}

fn unsupported_in_memory() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "a file in memory does not support this")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::block_on_real;

    fn temporary_disk() -> (tempfile::TempDir, Disk) {
        let directory = tempfile::tempdir().expect("the directory is created");
        let disk = Disk::real(directory.path()).expect("the directory exists");
        (directory, disk)
    }

    #[test]
    fn real_file_appends_reads_and_truncates() {
        let (_temporary, disk) = temporary_disk();
        assert_eq!(disk.open("f", OpenMode::Existing).expect_err("no such file").kind(), io::ErrorKind::NotFound);
        let file = disk.open("f", OpenMode::CreateNew).expect("created");
        assert_eq!(
            disk.open("f", OpenMode::CreateNew).expect_err("the file exists").kind(),
            io::ErrorKind::AlreadyExists
        );
        assert_eq!(file.append(b"hello").expect("appended"), 0);
        assert_eq!(file.append(b" world").expect("appended"), 5);
        file.write_at(b"J", 0).expect("written");
        let mut bytes = [0; 64];
        let count = file.read_at(&mut bytes, 0).expect("read");
        assert_eq!(&bytes[..count], b"Jello world");
        file.truncate(5).expect("truncated");
        assert_eq!((file.len().expect("length"), disk.read("f").expect("read")), (5, b"Jello".to_vec()));
        assert_eq!(file.read_exact_at(&mut bytes, 0).expect_err("end of file").kind(), io::ErrorKind::UnexpectedEof);
        let slice = FileSlice { file, position: 1, length: 3 };
        assert_eq!(slice.read().expect("read"), b"ell");
        block_on_real(slice.file.sync()).expect("synced");
    }

    #[test]
    fn real_directory_lists_renames_and_removes() {
        let (_temporary, disk) = temporary_disk();
        disk.create_directory("a/b").expect("created");
        disk.create_directory("a/b").expect("an existing directory is not an error");
        block_on_real(disk.write_atomically("a/f", b"x")).expect("written");
        let entry = |name: &str, is_directory| DirEntry { name: name.to_owned(), is_directory };
        assert_eq!(disk.list("a").expect("listed"), [entry("b", true), entry("f", false)]);
        disk.rename("a/f", "a/g").expect("renamed");
        disk.remove_directory("a/b").expect("removed");
        assert_eq!(disk.list("a").expect("listed"), [entry("g", false)]);
        block_on_real(disk.sync_directory("a")).expect("synced");
        disk.remove_file("a/g").expect("removed");
        assert!(disk.exists("a") && !disk.exists("a/g"));
    }

    #[test]
    fn disk_syncs_while_other_disk_and_own_reads_hang() {
        let (_one, hung) = temporary_disk();
        let (_other, healthy) = temporary_disk();
        let device = Arc::new(crate::sync::AsyncRwLock::new(()));
        block_on_real(async {
            let _hangs = device.write().await;
            let mut waiting = Vec::new();
            for (disk, kind) in
                [(&hung, DiskWork::Sync), (&healthy, DiskWork::Read)].repeat(crate::task::BLOCKING_THREADS_MAX)
            {
                let device = device.clone();
                let mut work =
                    Box::pin(tokio::task::unconstrained(disk.blocking(kind, move || drop(device.blocking_read()))));
                assert!(work.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending());
                waiting.push(work);
            }
            let written = crate::time::timeout(Duration::from_secs(60), healthy.write_atomically("f", b"x")).await;
            written.expect("the write gets a thread").expect("written");
        });
    }

    #[test]
    fn real_lock_is_held_until_dropped() {
        let (_temporary, disk) = temporary_disk();
        let space = disk.space().expect("disk space is reported");
        assert!(space.total_bytes > 0 && space.usable_bytes <= space.total_bytes);
        let lock = disk.lock(".lock").expect("the lock is free");
        assert_eq!(disk.lock(".lock").expect_err("the lock is held").kind(), io::ErrorKind::WouldBlock);
        drop(lock);
        disk.lock(".lock").expect("lock is released");
    }
}
