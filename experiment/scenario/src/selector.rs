//! Pure. Selectors, which name the nodes of a timeline step by id, by rack, or by their role when the step runs.

use crate::{
    AdminOperation, ClusterSpec, InternalKind, Scenario,
    client_name::{ANY_ROLE, CLIENT_ROLES},
    error::unknown,
    quantity::Scalar,
};
use client::PartitionName;
use metadata::config::broker_keys;
use protocol::{
    ids::PartitionIndex, topic_name::SHARE_STATE_TOPIC, transaction::TRANSACTION_STATE_TOPIC, wording::comma_list,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{fmt, str::FromStr};

/// The topic that stores the groups and their offsets.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The nodes, or the clients, that a timeline step affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeSelector {
    /// `2` or `[1, 2]`: the nodes with these ids.
    Ids(Vec<i32>),
    /// `all`: all brokers and controllers.
    All,
    /// `all brokers`.
    Brokers,
    /// `all controllers`.
    Controllers,
    /// `rack a`: the brokers and controllers of a rack, but not its clients.
    Rack(String),
    /// `active controller`.
    ActiveController,
    /// `majority of controllers`: the first ones by id.
    MajorityOfControllers,
    /// `leader of orders-0`.
    Leader(PartitionName),
    /// `follower of orders-0`: the first replica in the ISR that is not the leader.
    Follower(PartitionName),
    /// `replica 2 of orders-0`, in assignment order. Replica 1 is the preferred leader.
    Replica(usize, PartitionName),
    /// `group coordinator`: the coordinator of the scenario's first group.
    GroupCoordinator,
    /// `transaction coordinator`: the one that wrote the latest record.
    TransactionCoordinator,
    /// `share coordinator of orders-0`: the one that stores this partition for the first share group that reads it.
    ShareCoordinator(PartitionName),
    /// `client 2`, counted from 1 through all workloads.
    Client(i32),
    /// `consumer 2` or `consumer-2`: a client by its role, and its ordinal among the clients with that role.
    NamedClient(&'static str, i32),
    /// `consumer 4 to 6` or `client 2 to 4`: the clients from one ordinal to another, with their role or `client`.
    ClientRange(&'static str, i32, i32),
    /// `service 2`: an instance of the service, counted from 1.
    Service(i32),
}

/// The current state of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionView {
    /// The leader, unless the partition is offline.
    pub leader: Option<i32>,
    /// The replicas, in assignment order.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
}

/// The current state of a cluster, as far as a selector depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// The state of [`NodeSelector::partition`], if that partition exists.
    pub partition: Option<PartitionView>,
    /// The active controller.
    pub active_controller: Option<i32>,
    /// The coordinator of [`Scenario::first_group`].
    pub group_coordinator: Option<i32>,
    /// The transaction coordinator that wrote the latest record.
    pub transaction_coordinator: Option<i32>,
    /// The share coordinator of [`NodeSelector::partition`].
    pub share_coordinator: Option<i32>,
}

/// The selectors that consist of fixed words.
const ROLES: [(&str, NodeSelector); 7] = [
    ("all", NodeSelector::All),
    ("all brokers", NodeSelector::Brokers),
    ("all controllers", NodeSelector::Controllers),
    ("active controller", NodeSelector::ActiveController),
    ("majority of controllers", NodeSelector::MajorityOfControllers),
    ("group coordinator", NodeSelector::GroupCoordinator),
    ("transaction coordinator", NodeSelector::TransactionCoordinator),
];

/// Parses a name such as `orders-0`.
pub(crate) fn parse_partition(text: &str) -> Option<PartitionName> {
    let (topic, index) = text.rsplit_once('-')?;
    Some(PartitionName::new(topic, PartitionIndex(index.parse().ok()?)))
}

/// Parses a name such as `consumer 2`, in which a hyphen may replace a space.
fn parse_client(text: &str) -> Option<NodeSelector> {
    let text = text.replace('-', " ");
    let (role, number) = text.rsplit_once(' ')?;
    let number = number.parse().ok()?;
    match role {
        ANY_ROLE => Some(NodeSelector::Client(number)),
        "service" => Some(NodeSelector::Service(number)),
        _ => CLIENT_ROLES.into_iter().find(|known| *known == role).map(|role| NodeSelector::NamedClient(role, number)),
    }
}

/// Parses a range such as `consumer 4 to 6` or `consumer 4 to consumer 6`.
fn parse_client_range(text: &str) -> Option<NodeSelector> {
    let (first, last) = text.split_once(" to ")?;
    let (role, first) = match parse_client(first)? {
        NodeSelector::Client(number) => (ANY_ROLE, number),
        NodeSelector::NamedClient(role, ordinal) => (role, ordinal),
        _ => return None,
    };
    let last = last.strip_prefix(role).map_or(last, |rest| rest.trim_start_matches([' ', '-']));
    Some(NodeSelector::ClientRange(role, first, last.parse().ok()?))
}

impl FromStr for NodeSelector {
    type Err = String;

    /// Parses a selector. The error has the nearest valid selector, or else all forms.
    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let ids = || text.split(',').map(|id| id.trim().parse().ok()).collect::<Option<_>>().map(Self::Ids);
        let role = || ROLES.into_iter().find(|(name, _)| *name == words.join(" ")).map(|(_, role)| role);
        let parsed = match words[..] {
            ["rack", name] => Some(Self::Rack(name.into())),
            ["leader", "of", tp] => parse_partition(tp).map(Self::Leader),
            ["follower", "of", tp] => parse_partition(tp).map(Self::Follower),
            ["share", "coordinator", "of", tp] => parse_partition(tp).map(Self::ShareCoordinator),
            ["replica", number, "of", tp] => {
                number.parse().ok().zip(parse_partition(tp)).map(|(number, tp)| Self::Replica(number, tp))
            }
            _ if words.contains(&"to") => parse_client_range(&words.join(" ")),
            _ => role().or_else(ids).or_else(|| parse_client(&words.join(" "))),
        };
        parsed.ok_or_else(|| {
            if words == ["share", "coordinator"] {
                return "each partition has its own share coordinator: write 'share coordinator of orders-0'".into();
            }
            let tp = match words[..] {
                [.., "of", tp] if parse_partition(tp).is_some() => tp.to_owned(),
                [.., "of", topic] => format!("{topic}-0"),
                _ => "orders-0".to_owned(),
            };
            let of_partition =
                ["leader", "follower", "replica 2", "share coordinator"].map(|role| format!("{role} of {tp}"));
            let forms = ["1", "rack a", "producer 1", "consumer 1", "consumer 1 to 3", "client 1", "service 1"]
                .into_iter()
                .chain(of_partition.iter().map(String::as_str));
            unknown("selector", text, forms.chain(ROLES.map(|(name, _)| name)))
        })
    }
}

impl fmt::Display for NodeSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ids(ids) => f.write_str(&comma_list(ids)),
            Self::Rack(name) => write!(f, "rack {name}"),
            Self::Leader(tp) => write!(f, "leader of {tp}"),
            Self::Follower(tp) => write!(f, "follower of {tp}"),
            Self::Replica(number, tp) => write!(f, "replica {number} of {tp}"),
            Self::ShareCoordinator(tp) => write!(f, "share coordinator of {tp}"),
            Self::Client(number) => write!(f, "client {number}"),
            Self::NamedClient(role, ordinal) => write!(f, "{role} {ordinal}"),
            Self::ClientRange(role, first, last) => write!(f, "{role} {first} to {last}"),
            Self::Service(number) => write!(f, "service {number}"),
            Self::All
            | Self::Brokers
            | Self::Controllers
            | Self::ActiveController
            | Self::MajorityOfControllers
            | Self::GroupCoordinator
            | Self::TransactionCoordinator => {
                let (name, _) = ROLES.into_iter().find(|(_, role)| role == self).expect("it consists of fixed words");
                f.write_str(name)
            }
        }
    }
}

impl Serialize for NodeSelector {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for NodeSelector {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // An id, or a list of them, needs no quotes.
        Scalar::deserialize(deserializer)?.0.parse::<Self>().map_err(de::Error::custom)
    }
}

impl NodeSelector {
    /// Returns the selector of the node with this id.
    pub fn id(id: i32) -> Self {
        Self::Ids(vec![id])
    }

    /// Returns whether the selector says what its nodes are, such as a leader, which their ids would not show.
    pub fn names_role(&self) -> bool {
        !matches!(self, Self::Ids(_) | Self::All) && !self.is_client()
    }

    /// Returns whether the selector stands for the one node that has a role, which another may take over.
    pub fn is_elected(&self) -> bool {
        self.partition().is_some()
            || matches!(self, Self::ActiveController | Self::GroupCoordinator | Self::TransactionCoordinator)
    }

    /// Returns whether the selector is that of a client, or of an instance of the service.
    pub fn is_client(&self) -> bool {
        matches!(self, Self::Client(_) | Self::NamedClient(..) | Self::ClientRange(..) | Self::Service(_))
    }

    /// Returns the partition whose state the selector depends on.
    pub fn partition(&self) -> Option<&PartitionName> {
        match self {
            Self::Leader(tp) | Self::Follower(tp) | Self::Replica(_, tp) | Self::ShareCoordinator(tp) => Some(tp),
            _ => None,
        }
    }

    /// Returns the ids of the nodes that the selector matches now. The result is never empty.
    ///
    /// # Errors
    /// Says why no node matches. A client is never a node.
    pub fn resolve(&self, cluster: &ClusterSpec, view: &ClusterView) -> Result<Vec<i32>, String> {
        let one = |id: Option<i32>, reason: String| id.map(|id| vec![id]).ok_or(reason);
        let state = |tp: &PartitionName| view.partition.as_ref().ok_or_else(|| format!("{tp} does not exist"));
        let nodes = cluster.nodes();
        let voters = cluster.initial_voters();
        match self {
            Self::Ids(ids) => match ids.iter().find(|id| !nodes.contains(id)) {
                Some(id) => Err(format!("node {id} does not exist: the nodes are {}", list(&nodes))),
                None => Ok(ids.clone()),
            },
            Self::All => Ok(nodes),
            Self::Brokers => Ok((1..=cluster.brokers).collect()),
            Self::Controllers => Ok(voters),
            Self::MajorityOfControllers => Ok(voters[..=voters.len() / 2].to_vec()),
            Self::Rack(_) if cluster.rack_names().is_empty() => {
                Err("the cluster has no racks: write racks = [\"a\", \"b\", \"c\"] in [cluster]".into())
            }
            Self::Rack(name) => {
                let inside: Vec<i32> = nodes.into_iter().filter(|id| cluster.rack_of(*id) == Some(name)).collect();
                if inside.is_empty() { Err(unknown("rack", name, cluster.rack_names())) } else { Ok(inside) }
            }
            Self::ActiveController => one(view.active_controller, "no controller is active".into()),
            Self::GroupCoordinator => one(view.group_coordinator, "the group has no coordinator".into()),
            Self::TransactionCoordinator => {
                one(view.transaction_coordinator, "no transaction coordinator has written a record".into())
            }
            Self::ShareCoordinator(tp) => one(view.share_coordinator, format!("{tp} has no share coordinator")),
            Self::Leader(tp) => one(state(tp)?.leader, format!("{tp} has no leader")),
            Self::Follower(tp) => {
                let PartitionView { leader, replicas, isr } = state(tp)?;
                let follower = replicas.iter().copied().find(|id| isr.contains(id) && Some(*id) != *leader);
                one(follower, format!("{tp} has no in-sync follower"))
            }
            Self::Replica(number, tp) => {
                let replica = state(tp)?.replicas.get(number.wrapping_sub(1)).copied();
                one(replica, format!("{tp} has no replica {number}"))
            }
            Self::Client(_) | Self::NamedClient(..) | Self::ClientRange(..) | Self::Service(_) => {
                Err(format!("{self} is not a node"))
            }
        }
    }
}

fn list(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl Scenario {
    /// Checks that a selector can match at some time of a run. Returns its nodes if they do not depend on the run.
    pub(crate) fn check_selector(&self, selector: &NodeSelector) -> Result<Option<Vec<i32>>, String> {
        let replicas = |tp: &PartitionName| self.topic(&tp.topic).map(|topic| self.replicas(topic) as usize);
        selector.partition().map_or(Ok(()), |tp| self.check_partition(tp))?;
        let instances = self.service().map_or(0, |service| service.clients);
        match selector {
            NodeSelector::Service(number) if !(1..=instances).contains(number) => Err(format!(
                "service {number} does not exist: the workload of kind \"service\" has {instances} clients"
            )),
            NodeSelector::Client(_) | NodeSelector::NamedClient(..) | NodeSelector::ClientRange(..)
                if instances > 0 =>
            {
                Err("only the service can be the target: write 'service 1'".into())
            }
            NodeSelector::GroupCoordinator | NodeSelector::TransactionCoordinator if instances > 0 => Ok(None),
            NodeSelector::ClientRange(role, first, last) if first > last => {
                Err(format!("the range is empty: write '{role} {last} to {first}'"))
            }
            NodeSelector::Client(_) | NodeSelector::NamedClient(..) | NodeSelector::ClientRange(..)
                if self.client_numbers(selector).is_none() =>
            {
                Err(self.unknown_client(selector))
            }
            NodeSelector::Replica(0, _) => Err("replicas are counted from 1: write 'replica 1'".into()),
            NodeSelector::Replica(number, tp)
                if !self.changes_replicas() && replicas(tp).is_some_and(|count| count < *number) =>
            {
                Err(format!("{tp} has no replica {number}: raise 'replicas' of the topic, or select another"))
            }
            NodeSelector::Follower(tp) if !self.changes_replicas() && replicas(tp) == Some(1) => {
                Err(format!("{tp} has one replica, and so no follower: write 'leader of {tp}'"))
            }
            NodeSelector::GroupCoordinator if self.first_group().is_none() => {
                Err("there is no group coordinator without a workload of kind \"group\"".into())
            }
            NodeSelector::TransactionCoordinator if !self.has_transactions() => {
                Err("there is no transaction coordinator without a workload of kind \"transact\"".into())
            }
            NodeSelector::ShareCoordinator(tp)
                if instances == 0 && !self.share_groups_by_topic().contains_key(&*tp.topic) =>
            {
                Err(format!("{tp} has no share coordinator without a workload of kind \"share\" on its topic"))
            }
            NodeSelector::Ids(_)
            | NodeSelector::All
            | NodeSelector::Brokers
            | NodeSelector::Controllers
            | NodeSelector::MajorityOfControllers
            | NodeSelector::Rack(_) => selector.resolve(&self.cluster, &ClusterView::default()).map(Some),
            _ => Ok(None),
        }
    }

    /// Checks that a topic exists in a run, and returns its initial number of partitions.
    pub(crate) fn check_topic_name(&self, name: &str) -> Result<i32, String> {
        let internal = |key| self.cluster.longest(key);
        match self.topic(name) {
            Some(topic) => Ok(topic.partitions),
            None if name == OFFSETS_TOPIC && (self.first_group().is_some() || self.has_transactions()) => {
                Ok(internal(broker_keys::OFFSETS_TOPIC_NUM_PARTITIONS))
            }
            None if name == TRANSACTION_STATE_TOPIC && self.has_transactions() => {
                Ok(internal(broker_keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS))
            }
            None if name == SHARE_STATE_TOPIC && self.has_share_groups() => {
                Ok(internal(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS))
            }
            None => Err(unknown("topic", name, self.topics.iter().map(|topic| topic.name.as_str()))),
        }
    }

    /// Checks that a partition can exist in a run.
    pub(crate) fn check_partition(&self, tp: &PartitionName) -> Result<(), String> {
        let count = self.check_topic_name(&tp.topic)?;
        let grows = self.has_internal_workload(&[InternalKind::Grow])
            || self.operations().any(|operation| matches!(operation, AdminOperation::Grow(..)));
        if tp.partition.0 < count || grows {
            return Ok(());
        }
        Err(format!("{tp} does not exist: the topic has the partitions 0 to {}", count - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_prints_as_it_is_written() {
        let with_values = [
            "2",
            "1,3",
            "rack a",
            "leader of my-topic-3",
            "follower of orders-0",
            "replica 2 of orders-0",
            "share coordinator of orders-0",
            "client 2",
            "consumer 2",
            "raw client 1",
            "service 1",
        ];
        for text in with_values.into_iter().chain(ROLES.map(|(name, _)| name)) {
            assert_eq!(text.parse::<NodeSelector>().unwrap().to_string(), text);
        }
    }
}
