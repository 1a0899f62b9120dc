//! Group commit for the directories of many logs, which a broker creates or recovers at the same time.
//!
//! On ext4 and XFS, a new log needs three syncs in turn: its first file, its directory and the root. If many logs are created at once,
//! a group writes its files, calls `syncfs`, renames the files and calls it again, so a power loss still leaves each file complete
//! or missing. Each log makes its own syncs if `syncfs` is unsuitable (`disk/file_system_sync.rs`), or if its group fails
//! or does not start in time.

use super::file_system_sync::FileSystemSync;
use super::real::RealDisk;
use super::{Backend, Disk, DiskWork, health, parent};
use crate::{lock, sync::Semaphore, task::Batcher, time::Instant};
use std::{
    io,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

/// The limit on concurrent `fsync` calls for directories. A journaling file system commits all waiting syncs together.
const THREADS_MAX: usize = 64;
/// The number of new directories that are worth syncing together.
const GROUP_SIZE: usize = 1_024;
/// The time within which more than [`THREADS_MAX`] commits are a burst, which goes on until the commits pause as long.
const BURST_TIME: Duration = Duration::from_millis(250);
/// How long a directory waits for the group before its own, which may hang.
const GROUP_WAIT_MAX: Duration = Duration::from_secs(3);

/// The calls of [`Disk::commit_directory`] on one disk.
pub(super) struct DirectoryCommits {
    /// Each running call holds a clone.
    running: Arc<()>,
    recent: Mutex<RecentCommits>,
    /// The output is whether the group has made the file durable.
    groups: Batcher<Arc<NewFile>, bool>,
    /// Limits the calls that make their own syncs.
    alone: Semaphore,
}

impl Default for DirectoryCommits {
    fn default() -> Self {
        let alone = Semaphore::new(THREADS_MAX);
        Self { running: Arc::new(()), recent: Mutex::default(), groups: Batcher::default(), alone }
    }
}

/// Recognizes a burst of commits. On a fast disk they do not pile up, but their threads and their syncs would crowd out
/// those of the producers.
#[derive(Default)]
struct RecentCommits {
    count: usize,
    counted_until: Option<Instant>,
}

impl RecentCommits {
    /// Counts a commit, and returns whether it is part of a burst.
    fn add(&mut self, now: Instant) -> bool {
        let is_first = self.counted_until.is_none_or(|until| now > until);
        self.count = if is_first { 1 } else { self.count + 1 };
        let is_burst = self.count > THREADS_MAX;
        if is_first || is_burst {
            self.counted_until = Some(now + BURST_TIME);
        }
        is_burst
    }
}

struct NewFile {
    path: String,
    contents: Vec<u8>,
    is_claimed: AtomicBool,
}

impl NewFile {
    fn new(path: &str, contents: &[u8]) -> Arc<Self> {
        Arc::new(Self { path: path.to_owned(), contents: contents.to_vec(), is_claimed: AtomicBool::new(false) })
    }

    /// Returns true only once, so that a group and a caller that has stopped waiting for it never both write the file.
    fn claim(&self) -> bool {
        !self.is_claimed.swap(true, Ordering::SeqCst)
    }
}

impl Disk {
    /// Writes a file atomically into a new directory at the root, and makes both durable. Many concurrent calls share
    /// their syncs. No other call may write that file meanwhile.
    ///
    /// # Errors
    /// Any I/O error. The file is then complete or missing.
    pub async fn commit_directory(&self, directory: &str, file_name: &str, contents: &[u8]) -> io::Result<()> {
        assert_eq!(parent(directory), "", "{directory:?} is not at the root");
        let path = format!("{directory}/{file_name}");
        match &self.0 {
            Backend::Real(real) => {
                let running = real.commits.running.clone();
                let is_burst = lock(&real.commits.recent).add(crate::time::now());
                if is_burst || Arc::strong_count(&running) > THREADS_MAX {
                    let grouped = real.clone().join_group(NewFile::new(&path, contents));
                    if real.unless_timed_out(grouped).await? {
                        return Ok(());
                    }
                }
                let _permit = real.commits.alone.acquire().await.map_err(io::Error::other)?;
                self.commit_alone(&path, contents).await
            }
            #[cfg(feature = "simulation")]
            Backend::Simulated(_) => self.commit_alone(&path, contents).await,
        }
    }

    async fn commit_alone(&self, path: &str, contents: &[u8]) -> io::Result<()> {
        self.write_atomically(path, contents).await?;
        self.sync_directory("").await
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
    /// Returns whether a group has made the file durable. If not, no group writes it any more.
    async fn join_group(self: Arc<Self>, file: Arc<NewFile>) -> io::Result<bool> {
        let disk = self.clone();
        let commit = move |files: Vec<Arc<NewFile>>| health::overdue_after(Duration::MAX, || disk.commit_group(&files));
        let mut committed = Box::pin(self.commits.groups.run(file.clone(), commit));
        if let Ok(result) = tokio::time::timeout(GROUP_WAIT_MAX, &mut committed).await {
            return result;
        }
        if file.claim() {
            return Ok(false);
        }
        committed.await
    }

    /// Returns for each file whether it is durable. After an error each caller writes its file again, so it gets its
    /// own error, and does not rely on pages that the kernel may have dropped.
    fn commit_group(&self, files: &[Arc<NewFile>]) -> Vec<bool> {
        let mut results = vec![false; files.len()];
        let Some(file_system) = FileSystemSync::if_suitable(self) else { return results };

        let mut claimed = Vec::new();
        for (index, file) in files.iter().enumerate() {
            if !self.is_link(super::parent(&file.path)) && file.claim() {
                results[index] = true;
                claimed.push(file.clone());
            }
        }
        if self.commit_together(&claimed, &file_system).is_err() {
            results.fill(false);
        }
        results
    }

    fn commit_together(&self, files: &[Arc<NewFile>], file_system: &FileSystemSync<'_>) -> io::Result<()> {
        for file in files {
            self.write_temporary(&file.path, &file.contents, |_| Ok(()))?;
        }
        file_system.sync()?;

        for file in files {
            self.rename_temporary(&file.path)?;
        }
        file_system.sync()
    }

    fn sync_directories(&self, paths: &[String]) -> io::Result<()> {
        // `syncfs` also reports errors of other files, even from before this process. It does not clear the error of
        // any one file or directory, which its own `fsync` still gets.
        if let Some(file_system) = FileSystemSync::if_suitable(self)
            && file_system.sync().is_ok()
        {
            return paths.iter().filter(|path| self.is_link(path)).try_for_each(|path| self.sync_directory(path));
        }
        in_parallel(paths.len(), &|index| self.sync_directory(&paths[index])).into_iter().collect()
    }

    /// A linked directory may be on another file system, which `syncfs` does not cover.
    fn is_link(&self, directory: &str) -> bool {
        self.resolve(directory).is_symlink()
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
    use crate::task::{block_on_real, spawn};

    /// Commits `count` directories, and checks that only the `missing` one fails.
    fn check_commit(count: usize, missing: Option<usize>) {
        let root = tempfile::tempdir().unwrap();
        let disk = Disk::real(root.path()).unwrap();
        for index in (0..count).filter(|index| Some(*index) != missing) {
            disk.create_directory(&index.to_string()).unwrap();
        }

        block_on_real(async {
            let mut commits = Vec::new();
            for index in 0..count {
                let disk = disk.clone();
                let name = index.to_string();
                commits.push(spawn("commit", async move { disk.commit_directory(&name, "id", name.as_bytes()).await }));
            }

            for (index, commit) in commits.into_iter().enumerate() {
                let result = commit.await.unwrap();
                if Some(index) == missing {
                    assert_eq!(result.unwrap_err().kind(), io::ErrorKind::NotFound);
                    continue;
                }
                result.unwrap();
                let name = index.to_string();
                assert_eq!(disk.read(&format!("{name}/id")).unwrap(), name.as_bytes());
                assert_eq!(disk.list(&name).unwrap().len(), 1, "no temporary file is left");
            }
        });
    }

    #[test]
    fn burst_needs_many_commits_at_once_and_ends_with_a_pause() {
        let mut recent = RecentCommits::default();
        let mut add_at = |millis: u64| recent.add(Instant::from_nanos(millis * 1_000_000));
        assert!(!(0..200).any(|step| add_at(step * 10)));
        assert_eq!((0..100).filter(|_| add_at(5_000)).count(), 100 - THREADS_MAX);
        assert_eq!([5_200, 5_400, 5_700].map(add_at), [true, true, false]);
    }

    #[test]
    fn commit_writes_each_file_of_small_and_large_groups() {
        check_commit(1, None);
        check_commit(100, None);
    }

    #[test]
    fn commit_fails_only_for_file_that_has_error() {
        check_commit(100, Some(90));
    }
}
