//! The lock on the directory of a cluster.

use crate::{SupervisorError, files};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// Keeps other commands from creating, starting, growing or deleting the cluster in a directory, until it is dropped.
#[derive(Debug)]
pub struct DirectoryLock {
    folder: PathBuf,
    _file: fs::File,
}

impl DirectoryLock {
    /// Creates the directory if needed, and waits for the lock.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub async fn acquire(folder: &Path) -> Result<Self, SupervisorError> {
        loop {
            let file = fs::create_dir_all(folder).and_then(|()| fs::File::open(folder)).map_err(files::at(folder))?;
            let file = runtime::task::blocking(move || file.lock().map(|()| file)).await??;
            // The previous holder may have deleted the directory.
            if file.metadata()?.nlink() > 0 {
                return Ok(Self { folder: folder.to_owned(), _file: file });
            }
        }
    }
}

impl Drop for DirectoryLock {
    /// Removes the directory if it is empty, as it is after a failure to create a cluster or after its deletion.
    fn drop(&mut self) {
        fs::remove_dir(&self.folder).ok();
    }
}
