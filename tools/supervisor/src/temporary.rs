//! A cluster that lasts for one test run, and leaves no process and no file behind however the run ends.

use crate::{ClusterPlan, LocalCluster, Supervisor, SupervisorError, watchdog::Watchdog};
use runtime::{disk::Disk, task};
use std::{path::PathBuf, sync::Arc};

/// The memory-backed file system on Linux, and the space that it must have. A container's has 64 MB by default.
const MEMORY_DIRECTORY: &str = "/dev/shm";
const MEMORY_BYTES_MIN: u64 = 1 << 30;

/// A cluster in a temporary directory, whose supervisor runs in this process. Dropping it leaves the cleanup to the
/// watchdog.
pub struct TemporaryCluster {
    /// The proxy and the control API.
    pub supervisor: Arc<Supervisor>,
    watchdog: Watchdog,
}

impl TemporaryCluster {
    /// Creates the cluster and starts its supervisor, but no node. Starts this program as `cluster watchdog`, which
    /// must call [`crate::watchdog::run_watchdog`]. With `prefers_memory`, the data is in memory if there is room.
    ///
    /// # Errors
    /// A port is in use, or the directory cannot be written.
    pub async fn create(plan: &ClusterPlan, prefers_memory: bool) -> Result<Self, SupervisorError> {
        let space = Disk::real_unchecked(MEMORY_DIRECTORY).space();
        let in_memory = prefers_memory && space.is_ok_and(|space| space.usable_bytes >= MEMORY_BYTES_MIN);
        let watchdog = Watchdog::start(&["cluster", "watchdog", "--dir"], in_memory.then_some(MEMORY_DIRECTORY))?;
        let cluster = LocalCluster::create_as(&watchdog.directory, plan, true).await?;
        Ok(Self { supervisor: Supervisor::start(cluster, None).await?, watchdog })
    }

    /// Kills the nodes for good, and deletes their files.
    ///
    /// # Errors
    /// A node does not exit, or the directory cannot be deleted.
    pub async fn destroy(mut self) -> Result<(), SupervisorError> {
        self.supervisor.shut_down().await?;
        Ok(task::blocking(move || self.watchdog.finish()).await??)
    }

    /// Kills the nodes for good, and returns their directory.
    ///
    /// # Errors
    /// A node does not exit.
    pub async fn keep(mut self) -> Result<PathBuf, SupervisorError> {
        self.supervisor.shut_down().await?;
        self.watchdog.dismiss()?;
        Ok(self.supervisor.cluster().folder().to_owned())
    }
}
