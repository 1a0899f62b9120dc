//! Fault injection for `gregor verify`. Injects one fault at a time into a local cluster, and waits until all replicas
//! are in sync again before the next.

use super::Ledger;
use crate::output::CliError;
use client::admin::Admin;
use runtime::{
    sync::Lock,
    task,
    time::{self, Instant},
};
use std::{sync::Arc, time::Duration};
use supervisor::LocalCluster;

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

impl NodeFault {
    /// Returns the plural name of the fault, for the summary line.
    pub fn plural_name(self) -> &'static str {
        match self {
            Self::Kill => "kills",
            Self::Pause => "pauses",
            Self::Blackout => "blackouts",
            Self::RollingRestart => "rolling restarts",
        }
    }
}

/// A handle to the background task that injects the faults. Dropping it cancels the task, even during a fault.
pub struct FaultInjector {
    stop: runtime::sync::ShutdownTrigger,
    task: task::JoinHandle<Result<u64, CliError>>,
}

impl FaultInjector {
    /// Starts injecting the fault into `nodes`, at about the interval `interval`.
    pub fn start(
        fault: NodeFault,
        interval: Duration,
        cluster: LocalCluster,
        nodes: Vec<i32>,
        admin: Admin,
        topic: String,
        ledger: Arc<Lock<Ledger>>,
    ) -> Self {
        let (stop, stopping) = runtime::sync::shutdown();
        let target = FaultTarget { cluster, nodes, admin, topic };
        let task = task::spawn("fault-injector", async move {
            let mut count = 0;
            loop {
                runtime::select! {
                    () = stopping.requested() => return Ok(count),
                    () = time::sleep(interval / 2) => {}
                }
                ledger.lock().gap_since_fault = Duration::ZERO;
                let description = match fault {
                    NodeFault::Kill => target.kill(count, interval / 4).await?,
                    NodeFault::Pause => target.pause().await?,
                    NodeFault::Blackout => target.blackout(interval / 4).await?,
                    NodeFault::RollingRestart => target.rolling_restart().await?,
                };
                target.wait_healthy().await?;
                count += 1;
                let gap = ledger.lock().current_gap().as_millis();
                eprintln!("{description}: {gap} ms without an acknowledgement");
            }
        });
        Self { stop, task }
    }

    /// Stops injecting faults, and waits until the cluster has recovered. Returns the number of faults injected.
    ///
    /// # Errors
    /// Fails if a node does not restart, or if its replicas do not rejoin the ISR in time.
    pub async fn finish(mut self) -> Result<u64, CliError> {
        self.stop.request();
        (&mut self.task).await?
    }
}

impl Drop for FaultInjector {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct FaultTarget {
    cluster: LocalCluster,
    nodes: Vec<i32>,
    admin: Admin,
    topic: String,
}

impl FaultTarget {
    async fn kill(&self, count: u64, downtime: Duration) -> Result<String, CliError> {
        let controller = self.cluster.active_controller().await;
        let victim = match controller.filter(|_| count % 4 == 3) {
            Some(id) => id,
            None => self.leader(count).await,
        };
        self.cluster.kill(victim);
        time::sleep(downtime).await;
        self.cluster.start(victim).await?;
        self.cluster.wait_ready(victim).await?;
        let role_note = if controller == Some(victim) { " (the active controller)" } else { "" };
        Ok(format!("killed node {victim}{role_note}"))
    }

    async fn pause(&self) -> Result<String, CliError> {
        let controller = self.cluster.active_controller().await;
        let victim = self.leader(0).await;
        self.cluster.pause(victim);
        time::sleep(PAUSE).await;
        self.cluster.resume(victim);
        let role_note = if controller == Some(victim) { " (the active controller)" } else { "" };
        Ok(format!("paused node {victim}{role_note} for {} s", PAUSE.as_secs()))
    }

    async fn blackout(&self, downtime: Duration) -> Result<String, CliError> {
        for id in &self.nodes {
            self.cluster.kill(*id);
        }
        time::sleep(downtime).await;
        for id in &self.nodes {
            self.cluster.start(*id).await?;
        }
        for id in &self.nodes {
            self.cluster.wait_ready(*id).await?;
        }
        Ok("killed all nodes".into())
    }

    async fn rolling_restart(&self) -> Result<String, CliError> {
        for id in &self.nodes {
            self.cluster.stop(*id).await?;
            self.cluster.start(*id).await?;
            self.cluster.wait_ready(*id).await?;
            self.wait_healthy().await?;
        }
        Ok("restarted all nodes one at a time".into())
    }

    /// Returns the leader of the first partition, or any broker if it has none.
    async fn leader(&self, count: u64) -> i32 {
        let described = self.admin.describe_topics(std::slice::from_ref(&self.topic)).await;
        let topic = described.ok().and_then(|mut topics| topics.remove(&self.topic)?.ok());
        let leader = topic.and_then(|topic| topic.partitions.first()?.leader);
        let brokers: Vec<i32> =
            self.cluster.brokers().map(|node| node.id).filter(|id| self.nodes.contains(id)).collect();
        leader.map_or(brokers[count as usize % brokers.len()], |leader| leader.0)
    }

    async fn is_healthy(&self) -> bool {
        let Ok(mut topics) = self.admin.describe_topics(std::slice::from_ref(&self.topic)).await else { return false };
        let Some(Ok(topic)) = topics.remove(&self.topic) else { return false };
        let mut partitions = topic.partitions.iter();
        partitions.all(|partition| partition.leader.is_some() && partition.isr.len() == partition.replicas.len())
    }

    async fn wait_healthy(&self) -> Result<(), CliError> {
        let deadline: Instant = time::now() + RECOVERY_TIMEOUT;
        while !self.is_healthy().await {
            if time::now() > deadline {
                let seconds = RECOVERY_TIMEOUT.as_secs();
                return Err(CliError::new(format!(
                    "partitions are still offline or under-replicated after {seconds} s"
                )));
            }
            time::sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }
}
