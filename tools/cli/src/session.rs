//! A command's use of a cluster: it connects, and when it is slow it says what it waits for, or fails.
//!
//! The client retries every request until its timeout, as an application needs it to. A person needs the cause. So a
//! command first connects to all bootstrap addresses at once, and then runs under [`Session::watch`], which takes a
//! [survey](crate::health) once the command has stalled. If the survey finds a problem that only the user can end, the
//! command fails with it. Otherwise it prints the problem and keeps waiting. `--wait` postpones every such failure.

mod names;
mod tiers;
mod watch;

pub use administration::health::AddressOrigin;
pub use names::did_you_mean;
pub use watch::{Access, Activity, Dependency, PendingWork};

use crate::{commands::ADMIN_TIMEOUT, health, logging::announce, output::CliError};
use administration::{
    health::{LocalNodes, Probe, ProbePlan, connection_problem},
    shell::quote_path,
};
use client::{
    BrokerId,
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
};
use runtime::time;
use std::{path::PathBuf, time::Duration};
use supervisor::{DEFAULT_BASE_PORT, DIRECTORY_VARIABLE, LocalCluster, NodeState, PortHolder};

/// The time that a server first gets to respond. It doubles with each attempt, for the sake of slow networks.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The cluster that a command is meant for.
#[derive(Clone)]
pub struct ClusterTarget {
    /// The bootstrap addresses and the credentials.
    pub options: ClusterOptions,
    /// A client's properties file with such credentials, if there are any.
    pub client_file: Option<PathBuf>,
    /// Where the addresses come from.
    pub origin: AddressOrigin,
    /// The local cluster at these addresses. If it is stopped, another server may listen there.
    pub local: Option<LocalCluster>,
    /// How long to keep trying before each failure that the cluster's state causes (`--wait`).
    pub wait: Option<Duration>,
}

impl ClusterTarget {
    /// Returns all brokers of a local cluster, with the credentials of its super user.
    ///
    /// # Errors
    /// The credentials cannot be read.
    pub fn local(cluster: &LocalCluster) -> Result<Self, CliError> {
        let options = cluster.client_options()?;
        let local = Some(cluster.clone());
        let client_file = cluster.security().client_file();
        Ok(Self { options, client_file, origin: AddressOrigin::Directory, local, wait: None })
    }

    /// Returns the current states of the nodes, if the cluster is a local one.
    pub async fn local_nodes(&self) -> Option<LocalNodes> {
        Some(Box::pin(health::observe(self.local.as_ref()?)).await)
    }

    /// Returns the bootstrap addresses at which the cluster can be, given the states of its nodes.
    pub fn addresses(&self, local: Option<&LocalNodes>) -> &[String] {
        let is_stopped = self.origin == AddressOrigin::Directory && local.is_some_and(|local| !local.is_running());
        if is_stopped { &[] } else { self.options.bootstrap.as_slice() }
    }

    /// Returns what to append to a failure to connect if nothing names a cluster, and the default address leads to one
    /// in another directory, where its credentials are.
    fn other_cluster_advice(&self) -> Option<String> {
        if self.origin != AddressOrigin::Default {
            return None;
        }
        let PortHolder::Cluster(folder) = PortHolder::find(DEFAULT_BASE_PORT)? else { return None };
        Some(format!("; for the local cluster on that port, run `export {DIRECTORY_VARIABLE}={}`", quote_path(&folder)))
    }
}

/// The clients of a cluster that has responded.
pub struct Session {
    /// The metadata and the connections.
    pub cluster: Cluster,
    /// An admin client with the timeout [`Self::timeout`].
    pub admin: Admin,
    /// The timeout for requests, which is at least `--wait`.
    pub timeout: Duration,
    target: ClusterTarget,
    /// The addresses that the brokers advertised when the command connected, except the bootstrap addresses.
    other_brokers: Vec<String>,
    /// The local nodes when the command connected.
    local: Option<LocalNodes>,
}

impl Session {
    /// Waits until one of the bootstrap addresses leads to a broker.
    ///
    /// # Errors
    /// Every address fails in a way that another attempt would repeat, or none responds within the timeout. With
    /// `--wait`, none responds within that time.
    pub async fn connect(mut target: ClusterTarget) -> Result<Self, CliError> {
        let started_at = time::now();
        let mut notice = WaitNotice::default();
        let mut timeout = PROBE_TIMEOUT;
        let limit = target.wait.unwrap_or(ADMIN_TIMEOUT);
        let (first, mut other_brokers, mut local) = loop {
            let local = target.local_nodes().await;
            let plan = ProbePlan::new(&target.options, timeout);
            let probes = plan.run(target.addresses(local.as_ref()), local.as_ref(), |probe| probe.result.is_ok()).await;
            if let Some(Probe { address, result: Ok(reply) }) = probes.iter().find(|probe| probe.result.is_ok()) {
                break (address.clone(), reply.brokers.values().cloned().collect::<Vec<String>>(), local);
            }
            let problem = connection_problem(&probes, target.origin, local.as_ref());
            let remaining = limit.saturating_sub(started_at.elapsed());
            if remaining.is_zero() || problem.is_permanent && target.wait.is_none() {
                return Err(CliError::new(problem.message + &target.other_cluster_advice().unwrap_or_default()));
            }
            notice.show(problem.message);
            timeout = (timeout * 2).min(target.options.connection.connect_timeout).min(remaining).max(PROBE_TIMEOUT);
            time::sleep(RETRY_PAUSE).await;
        };
        local.take_if(|local| !local.is_running());
        target.local.take_if(|_| local.is_none());
        // The client asks the first address first, and an isolated broker has stale metadata.
        let is_isolated =
            |address: &str| local.as_ref().and_then(|it| it.state_at(address)) == Some(NodeState::Isolated);
        target.options.bootstrap.sort_by_key(|address| (is_isolated(address), *address != first));
        other_brokers.retain(|address| !target.options.bootstrap.contains(address));
        let cluster = Cluster::new(target.options.clone());
        let timeout = limit.max(ADMIN_TIMEOUT);
        Ok(Self { admin: Admin::new(cluster.clone(), timeout), cluster, timeout, target, other_brokers, local })
    }

    /// Returns the options for a client with connections of its own. It outlasts the loss of the bootstrap servers.
    pub fn options(&self) -> ClusterOptions {
        let mut options = self.target.options.clone();
        options.bootstrap.extend_from_slice(&self.other_brokers);
        options
    }

    /// Returns the cluster that the command is meant for.
    pub fn target(&self) -> &ClusterTarget {
        &self.target
    }

    /// Returns the cluster's id, once the session has fetched metadata.
    pub fn cluster_id(&self) -> Option<String> {
        self.cluster.view().cluster_id().map(str::to_owned)
    }

    /// Returns whether the broker is a local node that had a fault when the command connected.
    pub fn has_fault(&self, broker: BrokerId) -> bool {
        self.local.as_ref().is_some_and(|local| local.has_fault(broker.0))
    }

    /// Repeats `find_obstacle` until it finds none, for `--wait` and at least for `grace`.
    async fn retry(
        &self,
        grace: Duration,
        find_obstacle: impl AsyncFn() -> Result<Option<String>, CliError>,
    ) -> Result<(), CliError> {
        let started_at = time::now();
        let mut notice = WaitNotice::default();
        while let Some(obstacle) = Box::pin(find_obstacle()).await? {
            if started_at.elapsed() >= self.target.wait.unwrap_or_default().max(grace) {
                return Err(CliError::new(obstacle));
            }
            if started_at.elapsed() >= grace {
                notice.show(obstacle);
            }
            time::sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }
}

/// Prints what a command waits for on standard error, unless that is the same as before.
#[derive(Default)]
pub struct WaitNotice(Option<String>);

impl WaitNotice {
    /// Prints `waiting: CAUSE`.
    pub fn show(&mut self, cause: String) {
        if self.0.as_ref() != Some(&cause) {
            announce(tracing::Level::WARN, &format!("waiting: {cause}"));
            self.0 = Some(cause);
        }
    }
}
