//! A cluster that lasts for one test run, and leaves no process and no file behind however the run ends.
//!
//! A process that gets SIGKILL cannot clean up, but the kernel closes its pipes. A second process, the watchdog, waits
//! for the end of such a pipe.

use crate::{ClusterPlan, LocalCluster, Supervisor, SupervisorError, cluster::kill_all_in, files, wait_until};
use runtime::{disk::Disk, task};
use std::{
    fs, io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Arc,
    time::Duration,
};

/// The memory-backed file system on Linux, and the space that it must have. A container's has 64 MB by default.
const MEMORY_DIRECTORY: &str = "/dev/shm";
const MEMORY_BYTES_MIN: u64 = 1 << 30;
/// The start of the directory's name. The watchdog deletes no other directory.
const PREFIX: &str = "gregor-cluster-";
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

/// A cluster in a temporary directory, whose supervisor runs in this process. Dropping it leaves the cleanup to the
/// watchdog.
pub struct TemporaryCluster {
    /// The proxy and the control API.
    pub supervisor: Arc<Supervisor>,
    watchdog: Child,
}

impl TemporaryCluster {
    /// Creates the cluster and starts its supervisor, but no node. Starts this program as `cluster watchdog`, which
    /// must call [`run_watchdog`]. With `prefers_memory`, the data is in memory if there is room.
    ///
    /// # Errors
    /// A port is in use, or the directory cannot be written.
    pub async fn create(plan: &ClusterPlan, prefers_memory: bool) -> Result<Self, SupervisorError> {
        let space = Disk::real_unchecked(MEMORY_DIRECTORY).space();
        let in_memory = prefers_memory && space.is_ok_and(|space| space.usable_bytes >= MEMORY_BYTES_MIN);
        let created = in_memory.then(|| tempfile::TempDir::with_prefix_in(PREFIX, MEMORY_DIRECTORY).ok()).flatten();
        let folder = created.map_or_else(|| tempfile::TempDir::with_prefix(PREFIX), Ok)?;
        let mut command = Command::new(crate::program()?);
        command.process_group(0).args(["cluster", "watchdog", "--dir"]).arg(folder.path().canonicalize()?);
        let watchdog = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        let cluster = LocalCluster::create_as(&folder.keep(), plan, true).await?;
        Ok(Self { supervisor: Supervisor::start(cluster, None).await?, watchdog })
    }

    /// Kills the nodes for good, and deletes their files.
    ///
    /// # Errors
    /// A node does not exit, or the directory cannot be deleted.
    pub async fn destroy(self) -> Result<(), SupervisorError> {
        clean_up(&self.keep().await?).await
    }

    /// Kills the nodes for good, and returns their directory.
    ///
    /// # Errors
    /// A node does not exit.
    pub async fn keep(mut self) -> Result<PathBuf, SupervisorError> {
        self.supervisor.shut_down().await?;
        self.watchdog.kill().and_then(|()| self.watchdog.wait())?;
        Ok(self.supervisor.cluster().folder().to_owned())
    }
}

/// Waits until standard input ends, and then kills the nodes of a temporary cluster and deletes its directory.
///
/// # Errors
/// The directory is not that of a temporary cluster, or cannot be deleted.
pub async fn run_watchdog(folder: &Path) -> Result<(), SupervisorError> {
    if !folder.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(PREFIX.as_bytes())) {
        return Err(SupervisorError::invalid("dir", format!("{} is not a temporary cluster", folder.display())));
    }
    task::blocking(|| io::copy(&mut io::stdin(), &mut io::sink())).await??;
    clean_up(folder).await?;
    // A node that was just starting had no command line to be found by.
    runtime::time::sleep(Duration::from_millis(200)).await;
    clean_up(folder).await
}

/// Tries repeatedly, because a killed process may still create one last file.
async fn clean_up(folder: &Path) -> Result<(), SupervisorError> {
    let attempt = || async {
        Ok(match (kill_all_in(folder), fs::remove_dir_all(folder)) {
            (true, _) => Err("a node is still running".to_owned()),
            (_, Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(files::at(folder)(error).message),
            _ => Ok(()),
        })
    };
    wait_until(CLEANUP_TIMEOUT, attempt).await
}
