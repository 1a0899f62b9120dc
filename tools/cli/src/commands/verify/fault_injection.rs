//! Fault injection for `gregor verify`. Injects one fault at a time into a local cluster, and waits until all replicas
//! are in sync again before the next.

use super::{Ledger, Target, VerifyArgs};
use crate::output::{CliError, comma_list};
use client::{PartitionIndex, PartitionName};
use futures_util::future::join;
use runtime::{
    sync::{self, Lock, Shutdown},
    time,
};
use scenario::{TimeSpan, TimelineStep, external::ServiceProgress, fault::FaultKind};
use std::{sync::Arc, time::Duration};
use supervisor::{Player, PlayerSetup};

/// The length of a pause. It exceeds the broker session timeout, so the paused leader is fenced and discovers that when
/// it resumes.
const PAUSE: Duration = Duration::from_secs(5);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// The kind of fault to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFault {
    /// Kills the leader of the first partition, or every fourth time the active controller.
    Kill,
    /// Pauses the process of the first partition's leader.
    Pause,
    /// Kills all nodes at once.
    Blackout,
    /// Restarts the nodes gracefully, one at a time.
    RollingRestart,
}

impl VerifyArgs {
    /// Injects faults while `work` runs, and waits until the cluster has recovered from the last. Returns the output of
    /// the work and the number of faults.
    ///
    /// # Errors
    /// A node does not restart, or its replicas do not rejoin the ISR in time.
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
            output
        };
        let (output, faults) = join(Box::pin(work), Box::pin(self.inject(target, ledger, stopping))).await;
        Ok((output, faults?))
    }

    async fn inject(&self, target: &Target, ledger: &Lock<Ledger>, stopping: Shutdown) -> Result<u64, CliError> {
        let Some((cluster, (fault, _, interval))) = target.local.as_ref().zip(self.faults.selected()) else {
            return Ok(0);
        };
        let setup = PlayerSetup::watch(Arc::new(cluster.clone()))?;
        let mut count = 0;
        while time::timeout(interval / 2, stopping.requested()).await.is_err() {
            ledger.lock().gap_since_fault = Duration::ZERO;
            let (step, description) = target.plan(&setup, fault, count, interval / 4).await;
            let limit = step.duration.unwrap_or_default().0 + 2 * RECOVERY_TIMEOUT * target.nodes.len() as u32;
            let mut player = Player::new(setup.clone(), vec![step.parse()], TimeSpan(limit));
            player.play(|| Some(ServiceProgress::Busy), None).await;
            if let Some(omitted) = player.into_result().await.omitted.pop() {
                return Err(CliError::new(omitted.description));
            }
            for id in &target.nodes {
                cluster.wait_ready(*id).await?;
            }
            let is_own = |tp: &PartitionName, _: &_| *tp.topic == target.topics[0];
            let recovery = setup.monitor.wait_until_healthy((cluster, &target.nodes), RECOVERY_TIMEOUT, &is_own);
            recovery.await.map_err(CliError::new)?;
            count += 1;
            eprintln!("{description}: {} ms without an acknowledgement", ledger.lock().current_gap().as_millis());
        }
        Ok(count)
    }
}

impl Target {
    /// Returns the step for the fault with this number, and its description. Without a leader, any broker takes its place.
    async fn plan(
        &self,
        PlayerSetup { cluster, monitor, .. }: &PlayerSetup,
        fault: NodeFault,
        count: u64,
        downtime: Duration,
    ) -> (TimelineStep, String) {
        let controller = cluster.active_controller().await;
        let first = PartitionName::new(&self.topics[0], PartitionIndex(0));
        let leader = monitor.observed().partition(&first).and_then(|view| view.leader);
        let brokers: Vec<i32> = cluster.brokers().map(|node| node.id).filter(|id| self.nodes.contains(id)).collect();
        let chosen = controller.filter(|_| fault == NodeFault::Kill && count % 4 == 3).or(leader);
        let victim = chosen.unwrap_or_else(|| brokers[count as usize % brokers.len()]);
        let role = if controller == Some(victim) { " (the active controller)" } else { "" };
        let one = victim.to_string();
        let all = comma_list(&self.nodes);
        let (kind, node, duration, description) = match fault {
            NodeFault::Kill => (FaultKind::Kill, one, Some(downtime), format!("killed node {victim}{role}")),
            NodeFault::Pause => {
                (FaultKind::Pause, one, Some(PAUSE), format!("paused node {victim}{role} for {} s", PAUSE.as_secs()))
            }
            NodeFault::Blackout => (FaultKind::Kill, all, Some(downtime), "killed all nodes".into()),
            NodeFault::RollingRestart => {
                (FaultKind::RollingRestart, all, None, "restarted all nodes one at a time".into())
            }
        };
        let fault = Some(kind);
        let node = Some(node);
        let duration = duration.map(TimeSpan);
        let mut step = TimelineStep { fault, node, duration, ..TimelineStep::default() };
        // In a rolling restart, each node starts again at once.
        step.set_amount(Some(1));
        (step, description)
    }
}
