//! An object store in a directory that several processes share.
//!
//! An object is written to a temporary file, synced and renamed. A file lock makes the check of its condition and the
//! rename one step. The directory must exist, so that a file system which is not mounted does not pass for an empty store.

use super::{ObjectError, ObjectListing, ObjectVersion, PutCondition};
use bytes::Bytes;
use std::{
    fs::{self, File, TryLockError},
    io::{self, Write as _},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::Semaphore;

const LOCK_FILE: &str = ".lock";
const TEMPORARY_FOLDER: &str = ".uploads";
/// The holder of the lock may be a paused process.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(2);
/// The age at which a temporary file is taken for the leftover of a crash.
const TEMPORARY_AGE_MAX: Duration = Duration::from_secs(3_600);
/// The number of threads that a hung file system can block.
const THREADS_MAX: usize = 16;

#[derive(Clone)]
pub(super) struct DirectoryStore {
    root: PathBuf,
    threads: Arc<Semaphore>,
}

impl From<io::Error> for ObjectError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound { Self::NotFound } else { Self::Failed(error.to_string()) }
    }
}

impl DirectoryStore {
    pub(super) fn new(root: &str) -> Self {
        Self { root: root.into(), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }

    /// Calls `work` with the path of `key`, on a thread that may block.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Self, &Path) -> Result<T, ObjectError> + Send + 'static,
    ) -> Result<T, ObjectError> {
        let store = self.clone();
        let path = self.root.join(key);
        let permit = self.threads.clone().acquire_owned().await;
        let done = crate::task::blocking(move || {
            let _permit = permit;
            let result = work(&store, &path);
            if !store.root.is_dir() {
                return Err(ObjectError::Failed(format!(
                    "{} is no directory: create or mount it",
                    store.root.display()
                )));
            }
            result
        });
        done.await?
    }

    pub(super) fn put(
        &self,
        path: &Path,
        contents: &[u8],
        condition: &PutCondition,
    ) -> Result<ObjectVersion, ObjectError> {
        let temporary = self.temporary_path()?;
        let published = write_synced(&temporary, contents).and_then(|()| self.publish(&temporary, path, condition));
        if published.is_err() {
            // If this fails too, a later write removes the file.
            let _ = fs::remove_file(&temporary);
        }
        published?;

        for folder in path.ancestors().skip(1).take_while(|folder| folder.starts_with(&self.root)) {
            File::open(folder)?.sync_all()?;
        }
        Ok(ObjectVersion::of(contents))
    }

    /// Returns an unused path, after removing the files that crashed writers have left.
    fn temporary_path(&self) -> io::Result<PathBuf> {
        let folder = self.root.join(TEMPORARY_FOLDER);
        match fs::create_dir(&folder) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => created?,
        }
        for entry in fs::read_dir(&folder)?.flatten() {
            let modified = entry.metadata().and_then(|metadata| metadata.modified());
            if modified.is_ok_and(|time| time.elapsed().unwrap_or_default() > TEMPORARY_AGE_MAX) {
                // Another process may have been faster.
                let _ = fs::remove_file(entry.path());
            }
        }
        Ok(folder.join(crate::rand::uuid().to_string()))
    }

    fn publish(&self, temporary: &Path, path: &Path, condition: &PutCondition) -> Result<(), ObjectError> {
        let _lock = self.lock()?;
        let current = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(read?),
        };
        condition.check(current.as_deref())?;
        fs::create_dir_all(path.parent().expect("the path is below the root"))?;
        Ok(fs::rename(temporary, path)?)
    }

    pub(super) fn delete(&self, path: &Path) -> Result<(), ObjectError> {
        let _lock = self.lock()?;
        fs::remove_file(path)?;
        for folder in path.ancestors().skip(1).take_while(|folder| *folder != self.root) {
            if fs::remove_dir(folder).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn lock(&self) -> io::Result<File> {
        let file = File::create(self.root.join(LOCK_FILE))?;
        let started = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::Error(error)) => return Err(error),
                Err(TryLockError::WouldBlock) if started.elapsed() > LOCK_WAIT_MAX => {
                    return Err(io::Error::other("another process holds the lock of the directory"));
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(1)),
            }
        }
    }
}

fn write_synced(path: &Path, contents: &[u8]) -> Result<(), ObjectError> {
    let mut file = File::create_new(path)?;
    file.write_all(contents)?;
    Ok(file.sync_all()?)
}

pub(super) fn get(path: &Path) -> Result<(Bytes, ObjectVersion), ObjectError> {
    let contents = fs::read(path)?;
    let version = ObjectVersion::of(&contents);
    Ok((contents.into(), version))
}

pub(super) fn get_range(path: &Path, range: Range<u64>) -> Result<Bytes, ObjectError> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    File::open(path)?.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes.into())
}

pub(super) fn list(path: &Path) -> Result<ObjectListing, ObjectError> {
    let mut listing = ObjectListing::default();
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(listing),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') {
            continue;
        }
        if entry.file_type()?.is_dir() {
            listing.folders.push(name);
        } else {
            listing.objects.push(name);
        }
    }
    Ok(listing)
}
