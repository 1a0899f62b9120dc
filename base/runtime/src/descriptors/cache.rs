//! File descriptor cache: idle files are closed and reopened on demand, like PostgreSQL's virtual file descriptors
//! (`fd.c`).
//!
//! A closed file is reopened by its path, so every rename and removal goes through this module. Files with unsynced
//! writes are closed last: Linux reports a writeback error to a later `fsync` only while the inode stays cached, so the
//! next sync of such a file must sync the whole file system. The files of a disk that does not respond stay open,
//! because a close can wait for the device too.

use super::{RemovedFile, is_reserved, limit, reserve, retry_while_busy};
use crate::{
    disk::DiskHealth,
    lock,
    task::{self, BlockingJob},
};
use collections::SortedMap;
use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
};

/// A logical clock that advances when a file is opened. It provides file ids and the LRU order.
static CLOCK: AtomicU64 = AtomicU64::new(0);
/// All files that still have a path, by path and id. No system call runs under this lock or that of `OPEN`.
static NAMED: Mutex<SortedMap<(PathBuf, u64), Weak<CachedDescriptor>>> = Mutex::new(SortedMap::new());
/// All files that currently have a descriptor, by id.
static OPEN: Mutex<SortedMap<u64, Weak<CachedDescriptor>>> = Mutex::new(SortedMap::new());

/// A file handle that stays usable while its descriptor is closed and reopened.
pub(crate) struct CachedDescriptor {
    id: u64,
    health: Arc<DiskHealth>,
    /// Detects on reopening that another program replaced the file.
    identity: FileIdentity,
    /// `None` once the file is removed. Locked during a reopen, a rename and a removal.
    path: Mutex<Option<PathBuf>>,
    descriptor: Mutex<Option<Arc<fs::File>>>,
    last_used: AtomicU64,
    is_dirty: AtomicBool,
    closed_dirty_at: AtomicU64,
}

/// Device, inode and creation time.
type FileIdentity = (u64, u64, Option<std::time::SystemTime>);

fn identity(metadata: &fs::Metadata) -> FileIdentity {
    (metadata.dev(), metadata.ino(), metadata.created().ok())
}

/// Advances the logical clock and returns a value greater than all earlier ones.
pub(crate) fn tick() -> u64 {
    CLOCK.fetch_add(1, SeqCst) + 1
}

impl CachedDescriptor {
    /// Opens a file and returns it with its length in bytes.
    pub fn open(
        health: &Arc<DiskHealth>,
        path: PathBuf,
        options: &mut fs::OpenOptions,
    ) -> io::Result<(Arc<Self>, u64)> {
        let file = retry_while_busy(|| options.read(true).write(true).open(&path))?;
        let metadata = retry_while_busy(|| file.metadata())?;
        let cached = Arc::new(Self {
            id: tick(),
            health: health.clone(),
            identity: identity(&metadata),
            path: Mutex::new(Some(path.clone())),
            descriptor: Mutex::default(),
            last_used: AtomicU64::default(),
            is_dirty: AtomicBool::default(),
            closed_dirty_at: AtomicU64::default(),
        });
        lock(&NAMED).insert((path, cached.id), Arc::downgrade(&cached));
        cached.register(file);
        Ok((cached, metadata.len()))
    }

    /// Returns the descriptor if the file is open. It is not closed while the caller holds it.
    pub fn get_if_open(&self) -> Option<Arc<fs::File>> {
        self.last_used.store(CLOCK.load(SeqCst), SeqCst);
        lock(&self.descriptor).clone()
    }

    /// Returns the descriptor, reopening the file if necessary. Fails with `NotFound` if the file was removed or
    /// replaced while it was closed.
    pub fn get(self: &Arc<Self>) -> io::Result<Arc<fs::File>> {
        self.get_if_open().map_or_else(|| self.reopen(lock(&self.path).as_deref()), Ok)
    }

    /// Returns the file's path, unless the file is removed or is being renamed. Never waits.
    pub fn path(&self) -> Option<PathBuf> {
        self.path.try_lock().ok()?.clone()
    }

    /// Returns whether the file's removal is complete. Never waits.
    pub fn is_removed(&self) -> bool {
        self.path.try_lock().is_ok_and(|path| path.is_none())
    }

    /// Records whether the file has unsynced writes, and returns whether it had any.
    pub fn set_dirty(&self, is_dirty: bool) -> bool {
        self.is_dirty.swap(is_dirty, SeqCst)
    }

    /// Returns the [`tick`] at which the file was last closed with unsynced writes, or zero if it never was.
    #[cfg(target_os = "linux")]
    pub fn closed_dirty_at(&self) -> u64 {
        self.closed_dirty_at.load(SeqCst)
    }

    /// The caller must hold the lock of `path`.
    fn reopen(self: &Arc<Self>, path: Option<&Path>) -> io::Result<Arc<fs::File>> {
        if let Some(file) = self.get_if_open() {
            return Ok(file);
        }
        let path = path.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, RemovedFile))?;
        let file = retry_while_busy(|| fs::File::options().read(true).write(true).open(path))?;
        let metadata = retry_while_busy(|| file.metadata())?;
        if identity(&metadata) != self.identity {
            return Err(io::Error::new(io::ErrorKind::NotFound, "another program replaced the file"));
        }
        Ok(self.register(file))
    }

    fn register(self: &Arc<Self>, file: fs::File) -> Arc<fs::File> {
        let file = Arc::new(file);
        self.last_used.store(tick(), SeqCst);
        *lock(&self.descriptor) = Some(file.clone());
        let count = {
            let mut open = lock(&OPEN);
            open.insert(self.id, Arc::downgrade(self));
            open.len() as u64
        };
        // Files may keep a quarter of the reserve regardless of the number of clients. Only removed files can
        // accumulate beyond half of the limit.
        let limit = limit();
        if count > limit / 2 || count > reserve(limit) / 4 && is_reserved(&*file) {
            close_oldest(count > limit / 2 + reserve(limit));
        }
        file
    }

    /// Takes the descriptor unless it is in use, and returns the job that closes it.
    fn release(&self, even_if_removed: bool) -> Option<BlockingJob> {
        // A removal takes this lock before it reopens the file.
        if !even_if_removed {
            let path = self.path.try_lock().ok()?;
            return path.as_ref().and_then(|_| self.release(true));
        }
        let mut descriptor = lock(&self.descriptor);
        let file = descriptor.take_if(|file| Arc::strong_count(file) == 1)?;
        if self.is_dirty.load(SeqCst) {
            self.closed_dirty_at.store(tick(), SeqCst);
        }
        lock(&OPEN).remove(&self.id);
        let health = self.health.clone();
        Some(Box::new(move || health.close(file)))
    }
}

impl Drop for CachedDescriptor {
    fn drop(&mut self) {
        lock(&OPEN).remove(&self.id);
        let path = lock(&self.path).take();
        let is_removed = path.is_none();
        if let Some(path) = path {
            lock(&NAMED).remove(&(path, self.id));
        }
        let Some(file) = lock(&self.descriptor).take() else { return };
        match tokio::runtime::Handle::try_current() {
            // The last close of a removed file frees its blocks, which waits for the journal.
            Ok(runtime) if is_removed && self.health.is_responsive() => {
                drop(runtime.spawn_blocking(move || drop(file)))
            }
            _ => self.health.close(file),
        }
    }
}

/// Returns the number of files that this process has removed, and that still take disk space because they are open.
pub fn removed_open_files() -> usize {
    let open: Vec<_> = lock(&OPEN).values().filter_map(Weak::upgrade).collect();
    open.iter().filter(|file| file.is_removed()).count()
}

/// Closes idle files and returns whether any descriptor was freed. Removed files are closed only as a last resort,
/// because their readers then get an error.
pub(crate) fn close_idle() -> bool {
    close_oldest(false) || close_oldest(true)
}

/// Closes up to an eighth of the open files at once, to amortize the sort.
fn close_oldest(even_if_removed: bool) -> bool {
    let mut open: Vec<_> = lock(&OPEN).values().filter_map(Weak::upgrade).collect();
    open.sort_by_cached_key(|file| (file.is_dirty.load(SeqCst), file.last_used.load(SeqCst)));
    let released =
        open.iter().filter(|file| file.health.is_responsive()).filter_map(|file| file.release(even_if_removed));
    let closes: Vec<_> = released.take(open.len().div_ceil(8)).collect();
    let has_closed = !closes.is_empty();
    // The files may be on another disk than the caller's.
    task::run_in_order(closes);
    has_closed
}

/// Returns the files at or below these paths, in lock order.
fn files_under(roots: &[&Path]) -> Vec<Arc<CachedDescriptor>> {
    let mut files = Vec::new();
    for root in roots {
        let named = lock(&NAMED);
        let under = named.range((root.to_path_buf(), 0)..).take_while(|((path, _), _)| path.starts_with(root));
        files.extend(under.filter_map(|(_, file)| file.upgrade()));
    }
    files.sort_by_key(|file| file.id);
    files.dedup_by_key(|file| file.id);
    files
}

/// Renames a file or a directory. Handles of a replaced file stay readable.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    rename_by(from, to, || fs::rename(from, to))
}

/// Like [`rename`], for a directory that need not move at once.
pub(crate) fn rename_away(from: &Path, to: &Path) -> io::Result<()> {
    rename_by(from, to, || match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => move_entries(from, to),
        renamed => renamed,
    })
}

fn rename_by(from: &Path, to: &Path, change: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let new_path = |path: &Path| match path.strip_prefix(from) {
        Ok(rest) => Some(to.components().chain(rest.components()).collect()),
        Err(_) => (!path.starts_with(to)).then(|| path.to_owned()),
    };
    change_names(&[from, to], new_path, change)
}

/// Renames a directory entry by entry, because overlayfs refuses to rename one of a lower layer, as in a container image.
/// The order is that of the names, so a log that a crash leaves half moved still has its `partition.metadata`.
fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    let mut names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort();
    fs::create_dir_all(to)?;
    for name in names {
        fs::rename(from.join(&name), to.join(&name))?;
    }
    fs::File::open(to)?.sync_all()?;
    fs::remove_dir(from)
}

/// Removes a file or a directory by calling `removal`. Handles of the removed files stay readable.
pub(crate) fn remove(root: &Path, removal: impl Fn(&Path) -> io::Result<()>) -> io::Result<()> {
    change_names(&[root], |path| (!path.starts_with(root)).then(|| path.to_owned()), || removal(root))
}

fn change_names(
    roots: &[&Path],
    new_path: impl Fn(&Path) -> Option<PathBuf>,
    change: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    let files = files_under(roots);
    let mut paths: Vec<_> = files.iter().map(|file| lock(&file.path)).collect();
    for (file, path) in files.iter().zip(&paths) {
        if path.as_deref().is_some_and(|path| new_path(path).is_none()) {
            // If this fails, the file's readers get the error.
            let _ = file.reopen(path.as_deref());
        }
    }
    retry_while_busy(change)?;
    let mut named = lock(&NAMED);
    for (file, path) in files.iter().zip(&mut paths) {
        let Some(old) = path.take() else { continue };
        **path = new_path(&old);
        named.remove(&(old, file.id));
        named.extend(path.iter().map(|new| ((new.clone(), file.id), Arc::downgrade(file))));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::FileExt;

    impl CachedDescriptor {
        /// Closes only this descriptor, because the cache also holds the files of other tests.
        pub(crate) fn evict(&self) -> bool {
            self.release(false).map(|close| close()).is_some()
        }
    }

    #[test]
    fn directory_moves_entry_by_entry() {
        let root = tempfile::tempdir().unwrap();
        let from = root.path().join("t-0");
        let to = root.path().join("t-0-delete");
        fs::create_dir(&from).unwrap();
        fs::write(from.join("a"), "text").unwrap();
        move_entries(&from, &to).unwrap();
        assert_eq!(fs::read_to_string(to.join("a")).unwrap(), "text");
        assert!(!from.exists());
    }

    #[test]
    fn closed_file_stays_readable_after_rename_and_removal() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().join("data");
        let files = ["t-1/a", "t-1/b", "t-10/c", "t-10/d"].map(|name| {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, &name[name.len() - 1..]).unwrap();
            CachedDescriptor::open(&DiskHealth::new(), path, &mut fs::File::options()).unwrap().0
        });
        let read_and_close = || {
            files.each_ref().map(|file| {
                let mut byte = *b"-";
                let _ = file.get().and_then(|file| file.read_at(&mut byte, 0));
                file.evict();
                byte[0]
            })
        };
        assert_eq!(&read_and_close(), b"abcd");
        assert!(files.iter().all(|file| file.get_if_open().is_none()));
        rename(&root.join("t-1"), &root.join("stray")).unwrap();
        assert_eq!(&read_and_close(), b"abcd");
        rename(&root.join("stray/a"), &root.join("stray/b")).unwrap();
        assert_eq!(&read_and_close(), b"abcd");
        fs::write(root.join("foreign"), "x").unwrap();
        fs::rename(root.join("foreign"), root.join("t-10/d")).unwrap();
        assert_eq!(&read_and_close(), b"abc-");
        remove(&root, |path| fs::remove_dir_all(path)).unwrap();
        assert_eq!([read_and_close(), read_and_close()], [*b"abc-"; 2]);
    }
}
