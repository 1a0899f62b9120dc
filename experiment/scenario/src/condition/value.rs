//! Pure. The values that conditions compare, and how they compare.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A node by its id, or a client by its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(untagged)]
pub enum Host {
    /// A broker or a controller.
    Node(i32),
    /// A client, such as `consumer 2`.
    Client(String),
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(f, "{id}"),
            Self::Client(name) => f.write_str(name),
        }
    }
}

/// The state of a group, whichever protocol it uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupPhase {
    /// It has no members.
    #[default]
    Empty,
    /// Some member does not have its assignment yet.
    Rebalancing,
    /// Every member has its assignment.
    Stable,
    /// No broker serves it.
    Unavailable,
}

impl GroupPhase {
    pub(super) const ALL: [Self; 4] = [Self::Empty, Self::Rebalancing, Self::Stable, Self::Unavailable];

    /// Returns the word for it in a condition.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Rebalancing => "rebalancing",
            Self::Stable => "stable",
            Self::Unavailable => "unavailable",
        }
    }
}

/// The value of a measure at one moment, or a constant in a condition.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Value {
    /// No host has the role, as the leader of an offline partition.
    None,
    /// An offset, an epoch or a count.
    Number(i64),
    /// The host that has a role.
    Host(Host),
    /// Several hosts. Their order matters only to selectors, which count the replicas in it.
    Hosts(Vec<Host>),
    /// Whether something is so.
    Flag(bool),
    /// The state of a group.
    Phase(GroupPhase),
}

impl Value {
    /// Returns the value for a role that a node may have.
    pub fn of_node(id: Option<i32>) -> Self {
        id.map_or(Self::None, |id| Self::Host(Host::Node(id)))
    }

    /// Returns the value for a list of nodes.
    pub fn of_nodes(ids: impl IntoIterator<Item = i32>) -> Self {
        Self::Hosts(ids.into_iter().map(Host::Node).collect())
    }

    /// Returns the value for a number of things.
    pub fn of_count(count: usize) -> Self {
        Self::Number(count as i64)
    }

    /// Returns the hosts that the value names.
    pub(crate) fn hosts(&self) -> &[Host] {
        match self {
            Self::Host(host) => std::slice::from_ref(host),
            Self::Hosts(hosts) => hosts,
            Self::None | Self::Number(_) | Self::Flag(_) | Self::Phase(_) => &[],
        }
    }

    /// Returns the ids of the nodes that the value names.
    pub(crate) fn nodes(&self) -> Vec<i32> {
        self.hosts().iter().filter_map(|host| if let Host::Node(id) = host { Some(*id) } else { None }).collect()
    }

    /// Returns the number, or the size of a set.
    pub(super) fn size(&self) -> Option<i64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Hosts(hosts) => Some(hosts.len() as i64),
            Self::None | Self::Host(_) | Self::Flag(_) | Self::Phase(_) => None,
        }
    }

    fn has_all(&self, other: &Self) -> bool {
        other.hosts().iter().all(|host| self.hosts().contains(host))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::None, Self::None) => true,
            (Self::Number(one), Self::Number(other)) => one == other,
            (Self::Host(one), Self::Host(other)) => one == other,
            (Self::Hosts(_), Self::Hosts(_)) => self.has_all(other) && other.has_all(self),
            (Self::Flag(one), Self::Flag(other)) => one == other,
            (Self::Phase(one), Self::Phase(other)) => one == other,
            _ => false,
        }
    }
}

impl Eq for Value {}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("none"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Host(host) => write!(f, "{host}"),
            Self::Hosts(hosts) => {
                let mut sorted = Vec::from_iter(hosts);
                sorted.sort();
                write!(f, "[{}]", Vec::from_iter(sorted.iter().map(ToString::to_string)).join(", "))
            }
            Self::Flag(flag) => write!(f, "{flag}"),
            Self::Phase(phase) => f.write_str(phase.name()),
        }
    }
}

/// The type of a value, by which a file's comparisons are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueKind {
    Number,
    Node,
    Nodes,
    Client,
    Clients,
    Flag,
    Phase,
}

impl ValueKind {
    pub fn is_set(self) -> bool {
        matches!(self, Self::Nodes | Self::Clients)
    }

    /// Returns the kind of one element, if the value names hosts.
    pub fn element(self) -> Option<Self> {
        match self {
            Self::Node | Self::Nodes => Some(Self::Node),
            Self::Client | Self::Clients => Some(Self::Client),
            Self::Number | Self::Flag | Self::Phase => None,
        }
    }

    /// Says what a value of this kind is, and how to test it.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Number => "a number: compare it with a number",
            Self::Node => "a node: write == or != and an id, a selector, 'node of STEP' or none",
            Self::Nodes => "a set of nodes: write == [1, 2], contains 1, or <= 2 for its size",
            Self::Client => "a client: write == or != and a name such as 'consumer 1', 'node of STEP' or none",
            Self::Clients => "a set of clients: write 'contains consumer 1', or == 2 for its size",
            Self::Flag => "true or false: write == true or == false",
            Self::Phase => "the state of a group: write == or != and stable, rebalancing, empty or unavailable",
        }
    }
}

/// How a condition compares two values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    AtLeast,
    AtMost,
    Equal,
    Unequal,
    Above,
    Below,
    Lacks,
    Contains,
}

impl Operator {
    /// Each comes before those whose symbol its own starts with.
    pub const ALL: [Self; 8] = [
        Self::AtLeast,
        Self::AtMost,
        Self::Equal,
        Self::Unequal,
        Self::Above,
        Self::Below,
        Self::Lacks,
        Self::Contains,
    ];

    pub fn symbol(self) -> &'static str {
        match self {
            Self::AtLeast => ">=",
            Self::AtMost => "<=",
            Self::Equal => "==",
            Self::Unequal => "!=",
            Self::Above => ">",
            Self::Below => "<",
            Self::Lacks => "does not contain",
            Self::Contains => "contains",
        }
    }

    /// Returns whether values of these kinds can be compared in this way.
    pub fn accepts(self, left: ValueKind, right: ValueKind) -> bool {
        let has_size = |kind: ValueKind| kind == ValueKind::Number || kind.is_set();
        let are_sizes = has_size(left) && has_size(right);
        let are_like_hosts = left.element().is_some() && left.element() == right.element();
        match self {
            Self::AtLeast | Self::AtMost | Self::Above | Self::Below => are_sizes,
            Self::Equal | Self::Unequal => {
                left == right || are_like_hosts || (are_sizes && [left, right].contains(&ValueKind::Number))
            }
            Self::Contains | Self::Lacks => left.is_set() && are_like_hosts,
        }
    }

    /// Compares two values. A comparison with a role that no host has is false.
    pub fn holds(self, left: &Value, right: &Value) -> bool {
        if [left, right].contains(&&Value::None) {
            return false;
        }
        let sizes = left.size().zip(right.size());
        let is_equal = || match (left, right) {
            (Value::Number(_), _) | (_, Value::Number(_)) => sizes.is_some_and(|(left, right)| left == right),
            // A step or a selector may stand for several hosts, and a role is compared with each.
            (Value::Host(host), Value::Hosts(hosts)) => hosts.contains(host),
            (Value::Hosts(hosts), Value::Host(host)) => hosts.contains(host) && hosts.len() == 1,
            _ => left == right,
        };
        match self {
            Self::AtLeast => sizes.is_some_and(|(left, right)| left >= right),
            Self::AtMost => sizes.is_some_and(|(left, right)| left <= right),
            Self::Above => sizes.is_some_and(|(left, right)| left > right),
            Self::Below => sizes.is_some_and(|(left, right)| left < right),
            Self::Equal => is_equal(),
            Self::Unequal => !is_equal(),
            Self::Contains => left.has_all(right),
            Self::Lacks => right.hosts().iter().all(|host| !left.hosts().contains(host)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_compares_by_its_members_with_a_set_and_by_its_size_with_a_number() {
        let isr = Value::of_nodes([2, 1]);
        assert!(Operator::Equal.holds(&isr, &Value::of_nodes([1, 2])));
        assert!(Operator::Unequal.holds(&isr, &Value::of_nodes([1, 3])));
        assert!(Operator::Equal.holds(&isr, &Value::Number(2)) && Operator::Below.holds(&isr, &Value::Number(3)));
    }

    #[test]
    fn set_that_has_only_one_of_two_nodes_neither_contains_nor_lacks_them() {
        let compared = [Operator::Contains, Operator::Lacks]
            .map(|operator| operator.holds(&Value::of_nodes([1, 2]), &Value::of_nodes([2, 3])));
        assert_eq!(compared, [false, false]);
    }

    #[test]
    fn role_differs_from_several_nodes_only_if_it_is_none_of_them() {
        let differs = |id| Operator::Unequal.holds(&Value::of_node(id), &Value::of_nodes([1, 2]));
        assert_eq!([Some(2), Some(3), None].map(differs), [false, true, false]);
    }
}
