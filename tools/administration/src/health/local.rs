//! The nodes of a local cluster at one moment: which have a fault, and the command that ends it.

use super::{QuorumState, loopback_port};
use collections::SortedMap;
use protocol::wording::comma_list;
use serde::{Deserialize, Serialize};

/// What faults have done to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    /// Nothing.
    Running,
    /// Its process is stopped by SIGSTOP.
    Paused,
    /// The proxy cuts it off from a majority of the controllers.
    Isolated,
    /// The proxy cuts the clients off from it.
    CutFromClients,
    /// It has no process.
    Down,
}

impl NodeState {
    /// Returns whether a node in this state takes part in the cluster.
    pub fn is_connected(self) -> bool {
        matches!(self, Self::Running | Self::CutFromClients)
    }

    /// Returns the name in the control API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Isolated => "isolated",
            Self::CutFromClients => "cut-from-clients",
            Self::Down => "down",
        }
    }
}

/// The states of a local cluster's nodes. A fault of such a node lasts until the user ends it.
#[derive(Clone, Debug)]
pub struct LocalNodes {
    /// The state of each node, by id.
    pub states: SortedMap<i32, NodeState>,
    /// The id of the broker at each client port.
    pub ports: SortedMap<u16, i32>,
    /// The ids of the controllers.
    pub voters: Vec<i32>,
    /// The option that selects the cluster's directory, after a space; empty for the default directory.
    pub dir_option: String,
    /// Whether the nodes are behind a proxy that is not running.
    pub lacks_proxy: bool,
}

impl LocalNodes {
    /// Returns whether any node has a process.
    pub fn is_running(&self) -> bool {
        self.states.values().any(|state| *state != NodeState::Down)
    }

    /// Returns the id of the broker that listens at an address.
    pub(super) fn broker_at(&self, address: &str) -> Option<i32> {
        self.ports.get(&loopback_port(address)?).copied()
    }

    /// Returns the state of the broker that listens at an address.
    pub fn state_at(&self, address: &str) -> Option<NodeState> {
        self.states.get(&self.broker_at(address)?).copied()
    }

    /// Returns whether the node has any fault.
    pub fn has_fault(&self, id: i32) -> bool {
        self.states.get(&id).is_some_and(|state| *state != NodeState::Running)
    }

    /// Returns whether the node can neither vote nor replicate.
    pub fn is_lost(&self, id: i32) -> bool {
        matches!(self.states.get(&id), Some(NodeState::Down | NodeState::Paused | NodeState::Isolated))
    }

    /// Describes why the controllers have no majority, unless they have one.
    pub fn lost_quorum(&self) -> Option<String> {
        let lost: Vec<i32> = self.voters.iter().copied().filter(|id| self.is_lost(*id)).collect();
        // Nodes that are isolated together still reach each other, and may be the majority.
        let isolated = lost.iter().filter(|id| self.states.get(*id) == Some(&NodeState::Isolated)).count();
        let largest = isolated.max(self.voters.len() - lost.len());
        (2 * largest <= self.voters.len())
            .then(|| format!("the controller quorum has no majority, because {}", self.explain(&lost)))
    }

    /// Returns the quorum, given the controller that the voters `name` as active. It is not if it or the majority that
    /// elected it has failed since.
    pub async fn quorum(&self, name: impl Future<Output = Option<i32>>) -> QuorumState {
        if self.lost_quorum().is_some() {
            return QuorumState::NoLeader;
        }
        let isolated = self.voters.iter().filter(|id| self.states.get(*id) == Some(&NodeState::Isolated)).count();
        let active = name.await.filter(|id| !self.is_lost(*id) || 2 * isolated > self.voters.len());
        active.map_or(QuorumState::NoLeader, |id| QuorumState::Active { id, silent: Vec::new() })
    }

    /// Describes the faults of these nodes, as in `nodes 1,2 are down and node 3 is paused`.
    pub(super) fn describe(&self, ids: &[i32]) -> String {
        let kinds = [
            (NodeState::Down, "down"),
            (NodeState::Paused, "paused"),
            (NodeState::Isolated, "isolated"),
            (NodeState::CutFromClients, "cut off from clients"),
        ];
        let clause = |(state, word): (NodeState, &str)| {
            let found: Vec<i32> = ids.iter().copied().filter(|id| self.states.get(id) == Some(&state)).collect();
            match found[..] {
                [] => None,
                [id] => Some(format!("node {id} is {word}")),
                _ => Some(format!("nodes {} are {word}", comma_list(&found))),
            }
        };
        kinds.into_iter().filter_map(clause).collect::<Vec<_>>().join(" and ")
    }

    /// Describes the faults of these nodes, and the command that ends them.
    pub(super) fn explain(&self, ids: &[i32]) -> String {
        let command = match ids {
            _ if ids.iter().any(|id| self.states.get(id) != Some(&NodeState::Down)) => "heal".to_owned(),
            [id] => format!("restart {id}"),
            _ => "start".to_owned(),
        };
        format!("{}: {}", self.describe(ids), self.advise(&command))
    }

    /// Returns the advice to run a subcommand of `gregor cluster` on this cluster.
    pub(super) fn advise(&self, command: &str) -> String {
        format!("run `gregor cluster {command}{}`", self.dir_option)
    }
}
