//! Times the rebalances of a scenario's groups on real processes, from the states that their coordinators list.
//!
//! Apache Kafka has no request for the start of a rebalance, so this polls. A time is exact to the interval of the
//! polls, and a shorter rebalance may be missed. No fault of the proxy affects these connections.

use client::{ClientError, Connection, ConnectionOptions};
use collections::SortedSet;
use history::outcomes::RebalanceSpan;
use protocol::messages::ListGroupsRequest;
use runtime::{
    sync::{Lock, LockRank},
    task::{self, JoinHandle},
    time,
};
use sim::scenario::Scenario;
use std::{sync::Arc, time::Duration};
use supervisor::{ClusterMonitor, PlayerSetup};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The states of a group in a rebalance, with the classic and with the consumer protocol.
const REBALANCING: [&str; 4] = ["PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling"];

/// Pure. The rebalances so far, each with its coordinator.
#[derive(Default)]
struct SeenRebalances(Vec<(i32, RebalanceSpan)>);

impl SeenRebalances {
    fn note(&mut self, at: u64, group: &str, coordinator: i32, is_rebalancing: bool) {
        if let Some((known, open)) = self.0.iter_mut().rfind(|(_, span)| span.group == group && span.to.is_none()) {
            if *known == coordinator && is_rebalancing {
                return;
            }
            open.to = Some(at);
            open.is_interrupted = *known != coordinator;
        }
        if is_rebalancing {
            self.0
                .push((coordinator, RebalanceSpan { group: group.into(), from: at, to: None, is_interrupted: false }));
        }
    }
}

struct Polls {
    groups: SortedSet<String>,
    monitor: ClusterMonitor,
    seen: Lock<SeenRebalances>,
}

impl Polls {
    /// Polls a broker over one connection, until that fails.
    async fn run(&self, id: i32, address: &str, options: ConnectionOptions) -> Result<(), ClientError> {
        let connection = Connection::connect(address, options).await?;
        loop {
            let response = connection.call(&ListGroupsRequest::default()).await?;
            for listed in &response.groups {
                let group = listed.group_id.as_str();
                // An isolated broker goes on listing the groups that another one has taken over.
                if self.groups.contains(group) && self.monitor.observed().group_coordinator(group) == Some(id) {
                    let is_rebalancing = REBALANCING.contains(&listed.group_state.as_str());
                    self.seen.lock().note(time::now().as_nanos(), group, id, is_rebalancing);
                }
            }
            time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Polls every broker until it is dropped.
pub(super) struct RebalanceMonitor {
    polls: Arc<Polls>,
    tasks: Vec<JoinHandle<()>>,
}

impl RebalanceMonitor {
    /// Starts to poll, if the scenario has a `group` workload. Fails if the cluster's credentials cannot be read.
    pub fn start(scenario: &Scenario, nodes: &PlayerSetup) -> Result<Self, String> {
        let groups = scenario.group_workloads().map(|members| members.group()).collect();
        let seen = Lock::new(LockRank::Innermost, SeenRebalances::default());
        let polls = Arc::new(Polls { groups, monitor: nodes.monitor.clone(), seen });
        let mut tasks = Vec::new();
        for node in nodes.cluster.brokers().filter(|_| !polls.groups.is_empty()) {
            let options = nodes.cluster.client_options().map_err(|error| error.message)?.connection;
            let polls = polls.clone();
            let id = node.id;
            let address = format!("127.0.0.1:{}", node.kafka_port);
            tasks.push(task::spawn("rebalance-monitor", async move {
                loop {
                    // The broker is down, paused or not ready.
                    polls.run(id, &address, options.clone()).await.ok();
                    time::sleep(POLL_INTERVAL).await;
                }
            }));
        }
        Ok(Self { polls, tasks })
    }

    /// Returns the rebalances so far, in order of time.
    pub fn spans(&self) -> Vec<RebalanceSpan> {
        self.polls.seen.lock().0.iter().map(|(_, span)| span.clone()).collect()
    }
}

impl Drop for RebalanceMonitor {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rebalance_ends_when_its_group_is_stable_and_is_interrupted_by_another_coordinator() {
        let mut seen = SeenRebalances::default();
        let states = [(1, false), (1, true), (1, true), (1, false), (1, true), (2, true), (2, true)];
        for (at, (coordinator, is_rebalancing)) in (0..).zip(states) {
            seen.note(at, "g", coordinator, is_rebalancing);
        }
        let spans = Vec::from_iter(seen.0.iter().map(|(_, span)| (span.from, span.to, span.is_interrupted)));
        assert_eq!(spans, [(1, Some(3), false), (4, Some(5), true), (5, None, false)]);
    }
}
