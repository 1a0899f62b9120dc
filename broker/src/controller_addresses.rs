//! The addresses of the controllers and the last known leader, which all of a broker's links share.
//!
//! A broker with `controller.quorum.voters` uses exactly those while the quorum is static. Otherwise it learns the voters
//! from the controllers (KIP-853).
//!
//! A broker belongs to one quorum: that of its metadata checkpoint, or else the first one that it finds with a leader. It
//! uses a connection to a controller only after that controller has shown the id of this quorum.

use crate::failure::METADATA_CHECKPOINT;
use collections::SortedMap;
use protocol::address::{host_and_port, is_loopback};
use protocol::{
    ids::{BrokerId, TermId},
    internal::quorum_id,
    messages::{DescribeClusterRequest, DescribeClusterResponse},
};
use runtime::{mutant, sync::watch, time};
use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

/// The interval between the errors about a controller of another quorum.
const REPORT_INTERVAL_MS: u64 = 10_000;

/// The `host:port` of each controller, by node id.
pub type Voters = SortedMap<BrokerId, String>;

/// A controller that has claimed to lead the quorum, and its Raft term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumLeader {
    /// Its node id.
    pub id: BrokerId,
    /// The term in which it leads.
    pub term: u64,
}

/// Where a broker finds the controllers.
pub struct ControllerAddresses {
    cluster_id: String,
    quorum_id: OnceLock<TermId>,
    /// The monotonic time from which the next controller of another quorum is reported.
    report_at_ms: AtomicU64,
    /// The addresses in the configuration.
    configured: Vec<String>,
    known: watch::Sender<Voters>,
    /// Whether the controllers' word counts more than the configuration.
    learns: AtomicBool,
    leader: watch::Sender<Option<QuorumLeader>>,
}

impl ControllerAddresses {
    /// Starts with the configuration, and with the voters that an earlier run has stored.
    pub fn new(cluster_id: &str, voters: &Voters, bootstrap_servers: &[String], stored: Voters) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            quorum_id: OnceLock::new(),
            report_at_ms: AtomicU64::new(0),
            configured: voters.values().chain(bootstrap_servers).cloned().collect(),
            learns: AtomicBool::new(voters.is_empty() || !stored.is_empty()),
            known: watch::channel(voters.clone().into_iter().chain(stored).collect()).0,
            leader: watch::channel(None).0,
        }
    }

    /// Sets the quorum that an earlier run has followed.
    pub fn of_quorum(self, quorum_id: Option<TermId>) -> Self {
        Self { quorum_id: quorum_id.map(OnceLock::from).unwrap_or_default(), ..self }
    }

    /// Returns whether the broker may use the controller at `address`, given its response to [`describe_controllers`].
    /// A configured controller of another cluster is left to reject the broker, which then says so.
    #[mutant("broker-follows-other-quorum", own == theirs => true)]
    pub fn admits(&self, address: &str, response: &DescribeClusterResponse) -> bool {
        if response.cluster_id.as_str() != self.cluster_id {
            return self.configured.iter().any(|it| it == address);
        }
        let has_leader = BrokerId::from_wire(response.controller_id.0).is_some();
        let Some(theirs) = quorum_id(response) else { return false };
        let own = if has_leader { Some(self.quorum_id.get_or_init(|| theirs)) } else { self.quorum_id.get() };
        let Some(own) = own.copied() else { return false };
        if own != theirs && self.report_at_ms.load(Ordering::Relaxed) <= time::now().as_millis() {
            runtime::reachable!("broker ignores a controller of another quorum");
            self.report_at_ms.store(time::now().as_millis() + REPORT_INTERVAL_MS, Ordering::Relaxed);
            tracing::error!(
                controller = address,
                quorum_id = %own,
                other_quorum_id = %theirs,
                "another quorum has this cluster's id, and the broker ignores it: stop that controller, or restore its \
                 metadata. To join it, and quarantine every log that is unknown to it, stop the broker and delete the \
                 file {METADATA_CHECKPOINT} in each log directory"
            );
        }
        own == theirs
    }

    /// Returns the controllers whose ids are known.
    pub fn known(&self) -> Voters {
        self.known.borrow().clone()
    }

    /// Like [`Self::known`], but waits until there is one.
    pub async fn at_least_one(&self) -> Voters {
        let mut known = self.known.subscribe();
        let known = known.wait_for(|known| !known.is_empty()).await;
        known.expect("this value holds the sender").clone()
    }

    /// Returns every address to ask for the active controller, with the id of the controller there if it is known.
    pub fn candidates(&self) -> Vec<(Option<BrokerId>, String)> {
        let known = self.known();
        let is_new =
            |address: &&String| self.learns.load(Ordering::Acquire) && !known.values().any(|it| it == *address);
        let others: Vec<_> = self.configured.iter().filter(is_new).map(|address| (None, address.clone())).collect();
        known.into_iter().map(|(id, address)| (Some(id), address)).chain(others).collect()
    }

    /// Takes note of the response of controller `sender` at `address`. Only the leader's list replaces the known one,
    /// because any other may be old. Returns whether the broker [admits](Self::admits) the sender.
    pub fn learn(&self, sender: Option<BrokerId>, address: &str, response: &DescribeClusterResponse) -> bool {
        let is_admitted = self.admits(address, response);
        // Any controller of the cluster may show a new broker the way to a leader.
        let is_searching = self.quorum_id.get().is_none() && response.cluster_id.as_str() == self.cluster_id;
        if !is_admitted && !is_searching {
            return false;
        }
        if self.learns.load(Ordering::Acquire) && !response.brokers.is_empty() {
            let is_leader = sender == Some(response.controller_id.into());
            let known = self.known();
            let mut next = if is_leader { Voters::new() } else { known.clone() };
            next.extend(response.brokers.iter().map(|voter| {
                let id = voter.broker_id.into();
                let listed = host_and_port(&voter.host, voter.port);
                // A controller on another host may list itself as `localhost`.
                let usable =
                    if response.brokers.len() == 1 { Some(address) } else { known.get(&id).map(String::as_str) };
                (id, usable.filter(|it| is_loopback(&listed) && !is_loopback(it)).map_or(listed, str::to_owned))
            }));
            self.known.send_if_modified(|known| std::mem::replace(known, next) != *known);
        }
        is_admitted
    }

    /// Returns the leader that a link has discovered last.
    pub fn leader(&self) -> Option<QuorumLeader> {
        *self.leader.borrow()
    }

    /// Records the leader that a link has discovered.
    pub fn set_leader(&self, leader: QuorumLeader) {
        self.leader.send_replace(Some(leader));
    }

    /// Records that the quorum is dynamic, so that the configured voters no longer count.
    pub fn start_learning(&self) {
        self.learns.store(true, Ordering::Release);
    }
}

/// Returns the request for a controller's quorum, voters and leader. Endpoint type 2 selects the controllers (KIP-919).
pub fn describe_controllers() -> DescribeClusterRequest {
    DescribeClusterRequest::default().with_endpoint_type(2)
}

/// Returns one line `ID@HOST:PORT` for each voter.
pub fn encode(voters: &Voters) -> String {
    voters.iter().map(|(id, address)| format!("{id}@{address}\n")).collect()
}

/// Reads what [`encode`] wrote, and skips the lines that are damaged.
pub fn parse(text: &str) -> Voters {
    let voter = |line: &str| {
        let (id, address) = line.split_once('@')?;
        Some((BrokerId::from_wire(id.parse().ok()?)?, address.to_owned()))
    };
    text.lines().filter_map(voter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::describe_cluster_response::DescribeClusterBroker;

    fn response(cluster_id: &'static str, leader: i32, voters: &[i32]) -> DescribeClusterResponse {
        protocol::internal::with_quorum_id(without_quorum(cluster_id, leader, voters), Some(TermId(7)))
    }

    fn without_quorum(cluster_id: &'static str, leader: i32, voters: &[i32]) -> DescribeClusterResponse {
        let voter = |id: &i32| {
            DescribeClusterBroker::default().with_broker_id((*id).into()).with_host("c".into()).with_port(*id)
        };
        let response = DescribeClusterResponse::default().with_cluster_id(cluster_id.into());
        response.with_controller_id(leader.into()).with_brokers(voters.iter().map(voter).collect())
    }

    fn ids(addresses: &ControllerAddresses) -> Vec<i32> {
        addresses.known().keys().map(|id| id.0).collect()
    }

    #[test]
    fn only_leader_makes_broker_forget_controller() {
        let addresses = ControllerAddresses::new("ours", &Voters::new(), &["c:1".to_owned()], Voters::new());
        assert_eq!(addresses.candidates(), [(None, "c:1".to_owned())]);
        addresses.learn(None, "c:1", &response("ours", 2, &[1, 2]));
        addresses.learn(Some(BrokerId(1)), "c:1", &response("ours", 2, &[2, 3]));
        assert_eq!((ids(&addresses), addresses.candidates().len()), (vec![1, 2, 3], 3));
        addresses.learn(Some(BrokerId(2)), "c:2", &response("ours", 2, &[2, 3]));
        assert_eq!((ids(&addresses), addresses.candidates().pop()), (vec![2, 3], Some((None, "c:1".to_owned()))));
        assert!(!addresses.learn(Some(BrokerId(3)), "c:3", &response("theirs", 3, &[3, 4])));
        assert_eq!(ids(&addresses), [2, 3]);
    }

    #[test]
    fn broker_keeps_to_first_quorum_that_it_finds_with_leader() {
        let addresses = ControllerAddresses::new("ours", &Voters::new(), &["c:1".to_owned()], Voters::new());
        let learn = |quorum: Option<u64>, leader, voters: &[i32]| {
            let response =
                protocol::internal::with_quorum_id(without_quorum("ours", leader, voters), quorum.map(TermId));
            addresses.learn(Some(BrokerId(1)), "c:1", &response)
        };
        assert!(!learn(Some(8), -1, &[1]) && !learn(None, -1, &[1]));
        assert!(learn(Some(7), 2, &[1, 2]) && learn(Some(7), -1, &[1, 2]));
        assert!(!learn(Some(8), 1, &[1]) && !learn(None, -1, &[1]));
        assert!(!learn(None, 1, &[1]), "a leader must name its quorum");
        assert_eq!(ids(&addresses), [1, 2]);
    }

    #[test]
    fn controller_on_other_host_is_not_looked_for_on_localhost() {
        let addresses = ControllerAddresses::new("ours", &Voters::new(), &["c:1".to_owned()], Voters::new());
        for voters in [&[1][..], &[1, 2]] {
            let mut response = response("ours", 1, voters);
            response.brokers[0].host = "localhost".into();
            addresses.learn(None, "c:1", &response);
            assert_eq!(addresses.known()[&BrokerId(1)], "c:1");
        }
    }

    #[test]
    fn configured_voters_stay_until_quorum_has_been_dynamic() {
        let voters = parse("1@alias:1\n?@c:2\n");
        for (stored, expected) in [("", "1@alias:1"), ("3@c:3", "1@c:1\n2@c:2")] {
            let addresses = ControllerAddresses::new("ours", &voters, &[], parse(stored));
            addresses.learn(Some(BrokerId(1)), "alias:1", &response("ours", 1, &[1, 2]));
            assert_eq!(addresses.known(), parse(expected));
        }
    }
}
