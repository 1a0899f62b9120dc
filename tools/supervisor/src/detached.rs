//! The supervisor of `gregor cluster start`, which is a process of its own and outlives that command.
//!
//! Every supervisor holds a lock on `supervisor.json` in the cluster's directory, which has its address. So there is at
//! most one, and the file of a dead one misleads nobody.

use crate::{
    ControlClient, LocalCluster, Supervisor, SupervisorError,
    cluster::{kill_all_in, kill_in},
    daemon, files,
    identity::{self, ClusterRole},
    wait_until,
};
use runtime::{task, time};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use std::{
    fs::File,
    io::Write,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

pub(crate) const ADDRESS_FILE: &str = "supervisor.json";
pub(crate) const CONSOLE_FILE: &str = "console.url";
pub(crate) const LOG_FILE: &str = "supervisor.log";
/// How often a detached supervisor checks that its cluster still exists.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The contents of [`ADDRESS_FILE`].
#[derive(Serialize, Deserialize)]
pub(crate) struct SupervisorAddress {
    /// The URL of the control API. With SASL, it has a password.
    pub(crate) address: String,
    /// Only of a detached supervisor. The others belong to a test.
    pid: Option<u32>,
}

/// The process of a detached supervisor.
pub(crate) struct DetachedProcess {
    /// The URL of the console that the process also serves.
    console: Option<String>,
}

/// The right to supervise a cluster.
pub(crate) struct SupervisorLock(File, PathBuf);

impl SupervisorLock {
    pub(crate) async fn acquire(folder: &Path) -> Result<Self, SupervisorError> {
        let path = folder.join(ADDRESS_FILE);
        let file = files::append(&path)?;
        files::make_private(&path)?;
        // A reader holds the lock for a moment.
        let try_lock = || async { Ok(file.try_lock().map_err(|_| "the cluster has another supervisor".to_owned())) };
        wait_until(Duration::from_secs(1), try_lock).await?;
        file.set_len(0)?;
        Ok(Self(file, folder.to_owned()))
    }

    pub(crate) fn announce(&self, address: &str, detached: Option<DetachedProcess>) -> Result<(), SupervisorError> {
        let contents =
            SupervisorAddress { address: address.to_owned(), pid: detached.is_some().then(std::process::id) };
        if let Some(DetachedProcess { console }) = detached {
            // The URL's token stands for the cluster's credentials.
            files::write_secret(&self.1, CONSOLE_FILE, &console.unwrap_or_default())?;
        }
        Ok((&self.0).write_all(&serde_json::to_vec(&contents).map_err(SupervisorError::failed)?)?)
    }
}

pub(crate) fn running_supervisor(folder: &Path) -> Option<SupervisorAddress> {
    let file = File::open(folder.join(ADDRESS_FILE)).ok()?;
    file.try_lock_shared().err()?;
    serde_json::from_reader(file).ok()
}

/// Returns the process id of the cluster's detached supervisor, if it has one.
///
/// # Errors
/// The supervisor holds its lock, but is not among this system's processes. Neither are the nodes then, which would
/// look as if they were down.
fn supervisor_pid(folder: &Path) -> Result<Option<Pid>, SupervisorError> {
    identity::retry_after_exit(|| {
        let Some(pid) = running_supervisor(folder).and_then(|running| running.pid) else { return Ok(None) };
        let process = identity::find(folder, ClusterRole::Supervisor, pid);
        process.map(|process| Some(process.pid)).ok_or_else(|| identity::runs_elsewhere("the supervisor", folder))
    })
}

/// Returns a client of the cluster's supervisor. If there is none, starts this program as `cluster supervise`, which
/// must call [`run`].
///
/// # Errors
/// The supervisor fails to start, or it or a node runs in another PID namespace.
pub async fn ensure_running(cluster: &LocalCluster) -> Result<ControlClient, SupervisorError> {
    supervisor_pid(cluster.folder())?;
    if let Some(address) = cluster.control_address() {
        return Ok(ControlClient::new(address));
    }
    cluster.check_nodes_are_local()?;
    let path = cluster.folder().join(LOG_FILE);
    let log = files::append(&path)?;
    let mut command = daemon::command(crate::program()?);
    command.args(["cluster", "supervise", "--dir"]).arg(cluster.folder()).current_dir(cluster.working_directory());
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    let mut child = command.spawn().map_err(files::at(Path::new(command.get_program())))?;
    let check = || {
        let has_exited = !matches!(child.try_wait(), Ok(None));
        std::future::ready(match cluster.control_address() {
            None if has_exited => {
                Err(SupervisorError::failed(format!("the supervisor exited: {}", files::last_line(&path))))
            }
            address => Ok(address.ok_or_else(|| format!("the supervisor is not ready: see {}", path.display()))),
        })
    };
    wait_until(START_TIMEOUT, check).await.map(ControlClient::new)
}

/// Supervises the cluster in `folder` until the process is terminated. If someone deletes or replaces the directory, it
/// kills the nodes, which no command could find any more and which would write into the new one, and returns.
/// `console` is the URL that [`LocalCluster::console_address`] returns meanwhile.
///
/// # Errors
/// The cluster has another supervisor, or a port of the proxy is in use.
pub async fn run(folder: &Path, console: Option<String>) -> Result<(), SupervisorError> {
    let process = DetachedProcess { console };
    let supervisor = Supervisor::start(LocalCluster::open(folder)?, Some(process)).await?;
    let cluster = supervisor.cluster();
    // While this is open, no other directory gets its inode.
    let directory = File::open(cluster.folder())?;
    let identity = |found: std::fs::Metadata| (found.dev(), found.ino());
    let own = identity(directory.metadata()?);
    let replaced = async {
        let mut pids = Vec::new();
        loop {
            let current = supervisor.cluster();
            let running: Vec<Pid> = current.ids().into_iter().filter_map(|id| current.pid(id)).collect();
            // An error may be a lack of descriptors, or an edit of the file.
            let is_other = |now: LocalCluster| now.cluster_id != cluster.cluster_id;
            match cluster.folder().metadata().map(identity) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => break kill_all_in(cluster.folder()),
                // The new cluster's nodes have the same command lines.
                Ok(now) if now != own || LocalCluster::open(cluster.folder()).is_ok_and(is_other) => {
                    break kill_in(cluster.folder(), |pid| pids.contains(&pid));
                }
                _ if running.is_empty() => {}
                _ => pids = running,
            }
            time::sleep(CHECK_INTERVAL).await;
        }
    };
    runtime::select! {
        signal = task::termination_requested() => Ok(signal?),
        _ = replaced => Ok(()),
    }
}

/// Kills the cluster's supervisor if it is a detached one, and waits until it has exited. It has no state to save.
///
/// # Errors
/// The process cannot be signalled, or it or a node runs in another PID namespace.
pub fn stop(cluster: &LocalCluster) -> Result<(), SupervisorError> {
    cluster.check_nodes_are_local()?;
    let Some(pid) = supervisor_pid(cluster.folder())? else { return Ok(()) };
    kill_process(pid, Signal::KILL).map_err(|error| SupervisorError::failed(format!("the supervisor: {error}")))?;
    Ok(File::open(cluster.folder().join(ADDRESS_FILE))?.lock_shared()?)
}
