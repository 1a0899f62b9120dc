//! A cluster of real processes on this host, and the faults that tests inject into it.
//!
//! - A [`LocalCluster`] is a directory with the nodes' properties, logs, data and process ids. Any process can open it,
//!   and start, kill or pause a node. [`ClusterDirectory`] finds the one that a command means.
//! - A [`Supervisor`] runs the [`proxy`] in front of the nodes' listeners, and the control API that `openapi.yaml`
//!   describes. The nodes have no fault hooks, and can be Apache Kafka's.
//! - A [`Player`] plays the timeline of a scenario on a cluster.
//! - `gregor cluster start` leaves a [`detached`] supervisor running. `gregor test` and `gregor cluster run` are the
//!   supervisor of a [`TemporaryCluster`], whose nodes never outlive them, thanks to a [`watchdog`].

#![allow(clippy::disallowed_methods, reason = "processes and their files are never simulated")]

mod cluster;
mod control;
mod credentials;
pub mod daemon;
pub mod detached;
mod error;
mod external;
mod files;
mod identity;
mod kafka;
mod monitor;
mod object_store;
mod player;
mod port_holder;
mod ports;
pub mod proxy;
pub mod schema_registry;
mod supervision;
mod temporary;
pub mod watchdog;

pub use cluster::{
    CLIENT_ID, ClusterDirectory, ClusterPlan, DATA_DIRECTORY, DEFAULT_DIRECTORY, DIRECTORY_VARIABLE, DirectoryLock,
    DirectoryOrigin, LocalCluster, LocalNode, NodeState, ProcessRoles, check_property, is_managed_key,
};
pub use control::{ControlClient, without_password};
pub use credentials::{FILE_VARIABLE, LocalSecurity, Mechanism, SecurityFlags};
pub use error::{FailureKind, SupervisorError};
pub use external::{ExternalListener, LISTEN_VARIABLE};
pub use files::{create_private_directory, hide_from_git, private_temporary_directory};
pub use identity::{processes_with, shares_pid_namespace};
pub use kafka::KafkaInstallation;
pub use monitor::{ClusterMonitor, ObservedCluster};
pub use object_store::create_object_store;
pub use player::{
    ClientProcesses, ClientSignal, EventPrinter, PLAYER_TICK, PlayedTimeline, Player, PlayerSetup, SentOperation,
};
pub use port_holder::{PortHolder, cannot_listen, check_development_ports};
pub use ports::{DEFAULT_BASE_PORT, DEVELOPMENT_PORTS, PortChoice};
pub use supervision::{Readiness, SelectorContext, Supervisor, leave_share_group, leave_streams_group};
pub use temporary::TemporaryCluster;

use runtime::time;
use std::{path::PathBuf, time::Duration};

/// Returns the path of this program, also after a new build has replaced the file, which Linux notes in the name.
///
/// # Errors
/// The operating system does not know the path.
pub fn program() -> std::io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    let path = path.to_str().and_then(|path| path.strip_suffix(" (deleted)")).map_or(path.clone(), PathBuf::from);
    // macOS reports the link through which the program was started, whose name may select one of Kafka's tools.
    Ok(path.canonicalize().unwrap_or(path))
}

/// Repeats `check` until it returns a value. Until then it returns the reason to wait, which a timeout reports.
async fn wait_until<T, F>(timeout: Duration, mut check: impl FnMut() -> F) -> Result<T, SupervisorError>
where
    F: Future<Output = Result<Result<T, String>, SupervisorError>>,
{
    /// A check that is in progress at the timeout gets this long, so that there is a reason to report.
    const GRACE: Duration = Duration::from_secs(2);
    const PAUSE_MIN: Duration = Duration::from_millis(2);
    const PAUSE_MAX: Duration = Duration::from_millis(100);
    let started = time::now();
    let mut reason = "the cluster does not respond".to_owned();
    while let Ok(checked) = time::timeout_at(started + timeout + GRACE, Box::pin(check())).await {
        match checked? {
            Ok(value) => return Ok(value),
            Err(latest) => reason = latest,
        }
        if started.elapsed() >= timeout {
            break;
        }
        time::sleep((started.elapsed() / 16).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
    Err(SupervisorError::new(FailureKind::TimedOut, format!("after {timeout:?}, {reason}")))
}
