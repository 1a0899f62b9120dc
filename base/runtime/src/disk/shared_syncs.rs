//! Group commit for the directories of many logs, which a broker creates or recovers at the same time.
//!
//! A new log needs three syncs in turn: its first file, its directory and the root. Concurrent callers go through these
//! steps together, so a power loss can leave only what it could leave without the sharing. A step is one `syncfs` if
//! that is safe and cheaper (`disk/file_system_sync.rs`), and otherwise an `fsync` for each path, on many threads.

use super::file_system_sync::FileSystemSync;
use super::real::RealDisk;
use super::{Backend, Disk, DiskWork, health, parent};
use std::{
    io,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

/// The limit on concurrent `fsync` calls for one group. A journaling file system commits all waiting syncs together.
const THREADS_MAX: usize = 64;
/// The number of new directories that are worth syncing together.
const GROUP_SIZE: usize = 1_024;

/// A file for [`Disk::commit_directory`].
pub(super) struct NewFile {
    path: String,
    contents: Vec<u8>,
}

impl Disk {
    /// Writes a file atomically into a new directory at the root, and makes both durable. Concurrent calls share their
    /// syncs. No other call may write that file meanwhile.
    ///
    /// # Errors
    /// Any I/O error. The file is then complete or missing.
    pub async fn commit_directory(&self, directory: &str, file_name: &str, contents: &[u8]) -> io::Result<()> {
        assert_eq!(parent(directory), "", "{directory:?} is not at the root");
        let path = format!("{directory}/{file_name}");
        match &self.0 {
            Backend::Real(real) => {
                let file = NewFile { path, contents: contents.to_vec() };
                let disk = real.clone();
                let commit = move |files: Vec<NewFile>| health::overdue_after(Duration::MAX, || disk.commit(&files));
                real.unless_timed_out(real.new_files.run(file, commit)).await?
            }
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => {
                self.write_atomically(&path, contents).await?;
                self.sync_directory("").await
            }
        }
    }

    /// Returns how many calls of [`Self::commit_directory`] should run at a time. A simulated disk has no `syncfs`.
    pub fn commit_concurrency(&self) -> usize {
        either!(&self.0, Backend, _ => GROUP_SIZE, _ => THREADS_MAX)
    }

    /// Like [`Self::sync_directory`] for each path, in any order.
    ///
    /// # Errors
    /// The first error of any of them.
    pub async fn sync_directories(&self, paths: Vec<String>) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => {
                let disk = real.clone();
                real.run(DiskWork::Sync, move || disk.sync_directories(&paths)).await?
            }
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => {
                for path in &paths {
                    self.sync_directory(path).await?;
                }
                Ok(())
            }
        }
    }
}

impl RealDisk {
    fn commit(&self, files: &[NewFile]) -> Vec<io::Result<()>> {
        // An error may concern one of these files, or none. The second attempt writes each again, so it does not rely
        // on pages that the kernel may have dropped.
        if let Some(file_system) = FileSystemSync::instead_of(self, 2 * files.len())
            && self.commit_together(files, &file_system).is_ok()
        {
            return files.iter().map(|_| Ok(())).collect();
        }
        self.commit_each(files)
    }

    fn commit_together(&self, files: &[NewFile], file_system: &FileSystemSync<'_>) -> io::Result<()> {
        for file in files {
            self.write_temporary(&file.path, &file.contents, |_| Ok(()))?;
        }
        file_system.sync()?;
        self.health.record_sync();

        for file in files {
            self.rename_temporary(&file.path)?;
        }
        file_system.sync()
    }

    fn commit_each(&self, files: &[NewFile]) -> Vec<io::Result<()>> {
        let mut results = in_parallel(files.len(), &|index| self.replace(&files[index].path, &files[index].contents));
        if let Err(error) = self.sync_directory("") {
            results.fill_with(|| Err(io::Error::new(error.kind(), error.to_string())));
        }
        results
    }

    fn sync_directories(&self, paths: &[String]) -> io::Result<()> {
        // `syncfs` also reports errors of other files, even from before this process. It does not clear the error of
        // any one file or directory, which its own `fsync` still gets.
        if let Some(file_system) = FileSystemSync::instead_of(self, paths.len())
            && file_system.sync().is_ok()
        {
            return Ok(());
        }
        in_parallel(paths.len(), &|index| self.sync_directory(&paths[index])).into_iter().collect()
    }
}

/// Calls `sync` for each index below `count`, and returns the results in that order.
fn in_parallel(count: usize, sync: &(dyn Fn(usize) -> io::Result<()> + Sync)) -> Vec<io::Result<()>> {
    let results: Vec<OnceLock<io::Result<()>>> = (0..count).map(|_| OnceLock::new()).collect();
    let next_index = AtomicUsize::new(0);
    let work = || {
        loop {
            let index = next_index.fetch_add(1, Ordering::Relaxed);
            let Some(result) = results.get(index) else { return };
            result.get_or_init(|| health::overdue_after(Duration::MAX, || sync(index)));
        }
    };

    thread::scope(|scope| {
        for _ in 1..count.min(THREADS_MAX) {
            // If a thread cannot start, the others do its share.
            let _ = thread::Builder::new().name("disk-sync".to_owned()).spawn_scoped(scope, work);
        }
        work();
    });
    results.into_iter().map(|result| result.into_inner().expect("a thread has taken each index")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// Commits `count` directories, and checks that only the `missing` one fails.
    fn check_commit(count: usize, missing: Option<usize>) {
        let root = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(root.path().to_owned());
        let mut files = Vec::new();
        for index in 0..count {
            if Some(index) != missing {
                fs::create_dir(root.path().join(index.to_string())).unwrap();
            }
            files.push(NewFile { path: format!("{index}/id"), contents: index.to_string().into_bytes() });
        }

        let results = disk.commit(&files);

        for (index, file) in files.iter().enumerate() {
            if Some(index) == missing {
                assert_eq!(results[index].as_ref().unwrap_err().kind(), io::ErrorKind::NotFound);
                continue;
            }
            assert!(results[index].is_ok(), "{:?}", results[index]);
            assert_eq!(fs::read(root.path().join(&file.path)).unwrap(), file.contents);
            assert_eq!(disk.list(parent(&file.path)).unwrap().len(), 1, "no temporary file is left");
        }
    }

    #[test]
    fn commit_writes_each_file_of_small_and_large_groups() {
        check_commit(1, None);
        check_commit(100, None);
    }

    #[test]
    fn commit_fails_only_for_file_that_has_error() {
        check_commit(100, Some(70));
    }
}
