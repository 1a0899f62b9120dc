//! The nodes of a local cluster at one moment: which have a fault, and the command that ends it.

use super::loopback_port;
use crate::output::comma_list;
use std::collections::BTreeMap;
use supervisor::{LocalCluster, NodeState};

/// The states of a local cluster's nodes. A fault of such a node lasts until the user ends it.
#[derive(Clone, Debug)]
pub struct LocalNodes {
    /// The state of each node, by id.
    pub states: BTreeMap<i32, NodeState>,
    /// The id of the broker at each client port.
    pub(super) ports: BTreeMap<u16, i32>,
    pub(super) voters: Vec<i32>,
    /// The option that selects the cluster's directory, after a space; empty for the default directory.
    pub(super) dir_option: String,
    /// Whether the nodes are behind a proxy that is not running.
    pub(super) lacks_proxy: bool,
}

impl LocalNodes {
    /// Looks up the current states.
    pub async fn observe(cluster: &LocalCluster) -> Self {
        let folder = cluster.folder();
        let is_default = supervisor::default_directory().canonicalize().is_ok_and(|default| default == folder);
        let current = std::env::current_dir().unwrap_or_default();
        let relative = folder.strip_prefix(current).ok().filter(|path| !path.as_os_str().is_empty());
        Self {
            states: cluster.states().await,
            ports: cluster.brokers().map(|node| (node.kafka_port, node.id)).collect(),
            voters: cluster.controllers().map(|node| node.id).collect(),
            dir_option: match is_default {
                true => String::new(),
                false => format!(" --dir {}", relative.unwrap_or(folder).display()),
            },
            lacks_proxy: cluster.has_proxy() && cluster.control_address().is_none(),
        }
    }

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
    pub(super) fn is_lost(&self, id: i32) -> bool {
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

    /// Returns the active controller, unless it or the majority that elected it has failed since.
    pub async fn active_controller(&self, cluster: &LocalCluster) -> Option<i32> {
        if self.lost_quorum().is_some() {
            return None;
        }
        let isolated = self.voters.iter().filter(|id| self.states.get(*id) == Some(&NodeState::Isolated)).count();
        cluster.active_controller().await.filter(|id| !self.is_lost(*id) || 2 * isolated > self.voters.len())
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
