//! `gregor verify --fault`. Injects one fault at a time into a local cluster, through its control API, and waits until
//! all replicas are in sync again before the next.

use super::{Ledger, Target, VerifyArgs};
use crate::output::{CliError, comma_list, counted};
use client::{PartitionIndex, PartitionName};
use futures_util::future::try_join;
use metadata::config::duration;
use runtime::{
    sync::{self, Lock, Shutdown},
    time,
};
use scenario::{
    NodeSelector,
    fault::real::{NodeAction, NodeFault},
};
use std::time::Duration;
use supervisor::{ClusterMonitor, ControlClient, LocalCluster, NodeState, SelectorContext, detached};

/// The length of a pause or of a fault of the network. It exceeds the broker session timeout, so a leader that is
/// paused or isolated is fenced, and discovers that at the end.
const SILENCE: Duration = Duration::from_secs(5);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

// Not a doc comment, which clap would show as the description of the command.
#[derive(clap::Args)]
pub(super) struct FaultArgs {
    #[arg(long, value_parser = RepeatedFault::parse, help = fault_help())]
    fault: Option<RepeatedFault>,
    /// Approximate time between two faults
    #[arg(long, default_value = "5s", requires = "fault", value_parser = duration::parse, value_name = "DURATION")]
    every: Duration,
}

fn fault_help() -> String {
    let names = NodeFault::ALL.map(NodeFault::name).join(", ");
    format!("Fault to inject repeatedly into the local cluster: {names}. A selector may follow, as in 'kill all'")
}

/// The value of `--fault`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RepeatedFault {
    fault: NodeFault,
    /// The nodes that it strikes, if the user has named them.
    selector: Option<String>,
}

impl RepeatedFault {
    fn parse(text: &str) -> Result<Self, String> {
        let (name, selector) = match text.trim().split_once(' ') {
            Some((name, selector)) => (name, Some(selector)),
            None => (text.trim(), None),
        };
        let fault = NodeFault::parse(name)?;
        if let Some(selector) = selector {
            selector.parse::<NodeSelector>()?;
        }
        Ok(Self { fault, selector: selector.map(str::to_owned) })
    }
}

impl FaultArgs {
    /// Returns the fault, if one is to be injected.
    pub(super) fn selected(&self) -> Option<NodeFault> {
        self.fault.as_ref().map(|repeated| repeated.fault)
    }

    /// Returns the end of the report's summary line, such as `, 3 faults (kill)`.
    pub(super) fn summary(&self, injected: u64) -> String {
        match self.selected() {
            Some(fault) => format!(", {} ({})", counted(injected, "fault"), fault.name()),
            None => String::new(),
        }
    }

    /// Checks that the first fault is due while the command produces, which it does for `length`.
    ///
    /// # Errors
    /// It is not, so the result would say nothing about the fault.
    pub(super) fn check_length(&self, length: Duration) -> Result<(), CliError> {
        if self.fault.is_some() && length <= self.quiet_time() {
            return Err(CliError::usage(format!(
                "the first fault is due after {} ms, when --for is over: write a longer --for, or a shorter --every",
                self.quiet_time().as_millis()
            )));
        }
        Ok(())
    }

    /// Returns the time for which the cluster is left alone before each fault.
    fn quiet_time(&self) -> Duration {
        self.every / 2
    }

    /// Checks that the fault can be injected into this cluster.
    ///
    /// # Errors
    /// The cluster lacks the proxy, or the fault cannot leave alone a node that has another one.
    pub(super) async fn check(&self, cluster: &LocalCluster) -> Result<(), CliError> {
        let Some(fault) = self.selected() else { return Ok(()) };
        if fault.needs_proxy() {
            cluster.require_proxy(fault.name())?;
        }
        // Only `heal` ends a fault of the network, and it would end the user's own faults too.
        let needs_all_nodes = fault.needs_proxy() || fault.action == NodeAction::RollingRestart;
        match cluster.states().await.into_iter().find(|(_, state)| *state != NodeState::Running) {
            Some((id, state)) if needs_all_nodes => Err(CliError::new(format!(
                "node {id} is {}, and --fault {} needs all nodes: run `gregor cluster heal` first",
                state.name(),
                fault.name()
            ))),
            _ => Ok(()),
        }
    }
}

impl VerifyArgs {
    /// Injects faults while `work` runs, and waits until the cluster has recovered from the last. Returns the output of
    /// the work and the number of faults.
    ///
    /// # Errors
    /// A fault cannot be injected, a node exits or does not restart, or its replicas do not rejoin the ISR in time.
    pub(super) async fn with_faults<T>(
        &self,
        target: &Target,
        ledger: &Lock<Ledger>,
        work: impl Future<Output = T>,
    ) -> Result<(T, u64), CliError> {
        let (stop, stopping) = sync::shutdown();
        let work = async {
            let output = work.await;
            stop.request();
            Ok::<T, CliError>(output)
        };
        try_join(Box::pin(work), Box::pin(self.inject(target, ledger, stopping))).await
    }

    async fn inject(&self, target: &Target, ledger: &Lock<Ledger>, stopping: Shutdown) -> Result<u64, CliError> {
        let (Some(cluster), Some(repeated)) = (&target.local, &self.faults.fault) else { return Ok(0) };
        let supervisor = detached::ensure_running(cluster).await?;
        let injector = Injector { target, cluster, supervisor, monitor: ClusterMonitor::start(cluster)? };

        let mut count = 0;
        // A slow start must not leave a verification without any fault.
        while time::timeout(self.faults.quiet_time(), stopping.requested()).await.is_err() || count == 0 {
            ledger.lock().gap_since_fault = Duration::ZERO;
            let controller = cluster.active_controller().await;
            let ids = injector.select(repeated, controller, count).await?;
            Box::pin(injector.strike(repeated.fault, &ids, self.faults.every / 4)).await?;
            injector.wait_for_recovery().await?;
            count += 1;

            let role = if controller.is_some_and(|id| ids == [id]) { " (the active controller)" } else { "" };
            let gap_ms = ledger.lock().current_gap().as_millis();
            eprintln!("{} {}{role}: {gap_ms} ms without an acknowledgement", repeated.fault.name(), comma_list(&ids));
        }
        Ok(count)
    }
}

/// Injects the faults of one verification.
struct Injector<'a> {
    target: &'a Target,
    cluster: &'a LocalCluster,
    supervisor: ControlClient,
    monitor: ClusterMonitor,
}

impl Injector<'_> {
    /// Returns the nodes for the fault with this number, from 0. Never empty.
    async fn select(
        &self,
        repeated: &RepeatedFault,
        controller: Option<i32>,
        count: u64,
    ) -> Result<Vec<i32>, CliError> {
        let RepeatedFault { fault, selector } = repeated;
        let mut ids = match selector {
            Some(selector) => {
                // The coordinators are those of the pipeline and of the first producer.
                let group = &self.target.group;
                let context =
                    SelectorContext { group: Some(group.clone()), transactional_id: Some(format!("{group}-1")) };
                self.supervisor.select(selector, &context).await?
            }
            None if fault.action == NodeAction::RollingRestart => self.target.nodes.clone(),
            None => {
                let is_controllers_turn = count % 4 == 3 && fault.moves_leaders();
                let victim = controller.filter(|_| is_controllers_turn).or_else(|| self.leader());
                Vec::from_iter(victim)
            }
        };
        ids.retain(|id| self.target.nodes.contains(id));
        if ids.is_empty() {
            return Err(CliError::new(
                "--fault selects no node that was running at the start: run `gregor cluster heal`",
            ));
        }
        Ok(ids)
    }

    /// Returns the leader of the first partition. Without one, any broker takes its place.
    fn leader(&self) -> Option<i32> {
        let first = PartitionName::new(&self.target.topics[0], PartitionIndex(0));
        let leader = self.monitor.observed().partition(&first).and_then(|view| view.leader);
        let brokers = self.cluster.brokers().map(|node| node.id);
        leader.into_iter().chain(brokers).find(|id| self.target.nodes.contains(id))
    }

    /// Injects a fault and ends it. A killed node stays down for `downtime`.
    async fn strike(&self, fault: NodeFault, ids: &[i32], downtime: Duration) -> Result<(), CliError> {
        match fault.action {
            NodeAction::Kill => {
                self.supervisor.inject(fault, ids).await?;
                time::sleep(downtime).await;
                for id in ids {
                    self.cluster.start(*id).await?;
                }
            }
            NodeAction::Pause => {
                self.supervisor.inject(fault, ids).await?;
                time::sleep(SILENCE).await;
                for id in ids {
                    self.cluster.resume(*id);
                }
            }
            NodeAction::Restart => {
                // The restart would hide that a node has exited by itself.
                self.require_processes()?;
                self.supervisor.inject(fault, ids).await?;
            }
            NodeAction::RollingRestart => {
                // A call for each node, because the supervisor completes a call even after Ctrl-C.
                for id in self.cluster.rolling_order(ids, &self.cluster.states().await)? {
                    self.supervisor.inject(fault, &[id]).await?;
                }
            }
            NodeAction::Network(_) => {
                self.supervisor.inject(fault, ids).await?;
                time::sleep(SILENCE).await;
                // `heal` would hide that a node has exited by itself.
                self.require_processes()?;
                self.supervisor.heal().await?;
            }
        }
        Ok(())
    }

    fn require_processes(&self) -> Result<(), CliError> {
        match self.target.nodes.iter().find(|id| self.cluster.pid(**id).is_none()) {
            Some(id) => Err(CliError::new(format!("node {id} exited: see {}", self.cluster.log_file(*id).display()))),
            None => Ok(()),
        }
    }

    async fn wait_for_recovery(&self) -> Result<(), CliError> {
        let target = self.target;
        for id in &target.nodes {
            self.cluster.wait_ready(*id).await?;
        }
        let topic = &target.topics[0];
        let is_own = |tp: &PartitionName, _: &_| *tp.topic == *topic;
        let recovery = self.monitor.wait_until_healthy((self.cluster, &target.nodes), RECOVERY_TIMEOUT, &is_own);
        recovery.await.map_err(CliError::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_option_takes_name_and_optional_selector() {
        let parse = |text| RepeatedFault::parse(text).map(|repeated| (repeated.fault.name(), repeated.selector));
        assert_eq!(parse("rolling-restart"), Ok(("rolling-restart", None)));
        assert_eq!(parse("kill all brokers"), Ok(("kill", Some("all brokers".to_owned()))));
        assert!(parse("kil").unwrap_err().contains("did you mean 'kill'"));
        assert!(parse("pause activ controller").unwrap_err().contains("did you mean 'active controller'"));
    }
}
