//! Pure. What a condition can test: a value of a partition, a group or the cluster, or a count of messages.

use super::value::ValueKind;
use crate::{CountedCalls, NodeSelector, api_name, error::unknown, selector::parse_partition};
use client::PartitionName;
use protocol::{
    api::{self, API_TABLE, ApiKey, Plane},
    ids::PartitionIndex,
};
use std::{fmt, sync::Arc};
use transactions::metadata::TransactionState;

/// The argument of `transaction_records` for [`Measure::NextProducerIds`].
const NEXT_PRODUCER_ID: &str = "NextProducerId";
/// The argument of `reached` for [`AwaitedPoint::New`].
const NEW_POINT: &str = "a new point";
/// The end of a topic's name that stands for all its partitions, even if the name itself looks like one's.
const EVERY_PARTITION: &str = "-*";
/// The names of the measures that the tables of `named_values!` lack.
const OTHER_NAMES: [&str; 7] =
    ["owner", "partitions", "transaction_records", "requests", "responses", "exposed", "reached"];

/// Declares an enum of values, each with its name in a condition and its [`ValueKind`].
macro_rules! named_values {
    ($(#[$doc:meta])* $type:ident { $($(#[$about:meta])* $variant:ident = $name:literal: $kind:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $type {
            $($(#[$about])* $variant,)*
        }

        impl $type {
            /// All values.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns its name in a condition.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            fn kind(self) -> ValueKind {
                match self {
                    $(Self::$variant => ValueKind::$kind,)*
                }
            }

            fn named(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|value| value.name() == name)
            }
        }
    };
}

named_values! {
    /// A value of a partition. All but the offsets are what the controller has committed.
    PartitionValue {
        /// The leader.
        Leader = "leader": Node,
        /// The in-sync replicas.
        Isr = "isr": Nodes,
        /// All replicas, with those that a reassignment adds and removes.
        Replicas = "replicas": Nodes,
        /// Whether a reassignment is in progress.
        Reassigning = "reassigning": Flag,
        /// The leader epoch.
        LeaderEpoch = "leader_epoch": Number,
        /// The partition epoch, which grows with every change of the leader, the ISR or the replicas.
        PartitionEpoch = "partition_epoch": Number,
        /// The highest high watermark that a leader has set. It falls only if committed records are lost.
        HighWatermark = "high_watermark": Number,
        /// The first offset of an open transaction, or else the high watermark.
        LastStableOffset = "last_stable_offset": Number,
        /// The highest log start offset of any replica.
        LogStartOffset = "log_start_offset": Number,
    }
}

named_values! {
    /// A value of a group.
    GroupValue {
        /// Whether its coordinator has it as empty, rebalancing or stable. Without a coordinator, it is unavailable.
        State = "state": Phase,
        /// The members that its coordinator has.
        Members = "members": Clients,
        /// The broker that serves it.
        Coordinator = "coordinator": Node,
        /// The offsets below the high watermarks that it has neither processed nor committed.
        Lag = "lag": Number,
        /// The offsets below the high watermarks that it has not committed.
        CommittedLag = "committed_lag": Number,
    }
}

named_values! {
    /// A value of the whole cluster. The counts include the partitions of internal topics.
    ClusterValue {
        /// The controller that is active in the highest term.
        ActiveController = "active_controller": Node,
        /// The brokers that are registered and not fenced.
        Brokers = "brokers": Nodes,
        /// The number of partitions without a leader.
        OfflinePartitions = "offline_partitions": Number,
        /// The number of partitions that are offline, or whose ISR is smaller than their replication factor.
        UnderReplicatedPartitions = "under_replicated_partitions": Number,
        /// The number of partitions that are offline, or whose ISR is smaller than `min.insync.replicas`.
        UnderMinIsrPartitions = "under_min_isr_partitions": Number,
    }
}

impl PartitionValue {
    /// Returns the measure of this value of one partition.
    pub fn of(self, tp: PartitionName) -> Measure {
        Measure::Partition(self, Partitions::One(tp))
    }

    /// Returns whether the value changes with the records, and not with the metadata.
    pub fn is_offset(self) -> bool {
        matches!(self, Self::HighWatermark | Self::LastStableOffset | Self::LogStartOffset)
    }
}

/// The partitions that a measure is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Partitions {
    /// `orders-0`.
    One(PartitionName),
    /// `orders`: each partition of this topic.
    Topic(Arc<str>),
}

impl Partitions {
    fn parse(text: &str) -> Self {
        match text.strip_suffix(EVERY_PARTITION) {
            Some(topic) => Self::Topic(topic.into()),
            None => parse_partition(text).map_or_else(|| Self::Topic(text.into()), Self::One),
        }
    }

    /// Returns the name of the topic.
    pub fn topic(&self) -> &Arc<str> {
        match self {
            Self::One(tp) => &tp.topic,
            Self::Topic(topic) => topic,
        }
    }
}

impl fmt::Display for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(tp) => write!(f, "{tp}"),
            Self::Topic(topic) if parse_partition(topic).is_some() => write!(f, "{topic}{EVERY_PARTITION}"),
            Self::Topic(topic) => f.write_str(topic),
        }
    }
}

/// The value that a condition tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Measure {
    /// A value of a partition.
    Partition(PartitionValue, Partitions),
    /// The member of a group that last got a partition and still takes itself for its owner. Without an id, the group
    /// is the only one that reads the topic.
    Owner(Option<String>, Partitions),
    /// The number of partitions of a topic.
    PartitionCount(Arc<str>),
    /// A value of the group with this id.
    Group(GroupValue, String),
    /// A value of the cluster.
    Cluster(ClusterValue),
    /// The nodes or the clients that a selector matches.
    Selected(NodeSelector),
    /// The nodes or the clients that the step with this name struck last.
    Struck(String),
    /// The number of records with this state that have been appended to any partition of `__transaction_state`.
    TransactionRecords(TransactionState),
    /// The number of such records, in any state, that replace an exhausted producer id.
    NextProducerIds,
    /// The number of requests of this API that clients have sent.
    Requests(ApiKey),
    /// The number of responses of this API that clients have received.
    Responses(ApiKey),
    /// The number of a service's Produce requests or Fetch responses that carry one of its input records.
    Carrying {
        /// Produce, Fetch or ShareFetch.
        api: ApiKey,
        /// The number in the record's id.
        record: u32,
    },
    /// The number of a service's requests outside Kafka, or of their responses.
    Calls(CountedCalls),
    /// The number of inputs that a service has finished in this way, although a fault keeps their output from being stored.
    Exposed(Exposure),
    /// The number of times that brokers and controllers have reached a coverage point.
    Reached(AwaitedPoint),
}

/// How a service has finished an input, so that it may not get that input again after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exposure {
    /// It has committed the input, or has answered it with a 2xx status.
    Inputs,
    /// It has read the input from its database, has tried to send it, and has then changed or deleted a row.
    Rows,
}

/// The coverage point that a condition waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AwaitedPoint {
    /// The `sometimes!` or `reachable!` with this name.
    Named(String),
    /// Any that no node has reached earlier in the run.
    New,
}

impl Measure {
    /// Returns the coverage point whose hits the value counts.
    pub fn point(&self) -> Option<&AwaitedPoint> {
        if let Self::Reached(point) = self { Some(point) } else { None }
    }

    /// Returns the partitions that the value belongs to.
    pub fn partitions(&self) -> Option<&Partitions> {
        if let Self::Partition(_, partitions) | Self::Owner(_, partitions) = self { Some(partitions) } else { None }
    }

    /// Returns the topic if the measure stands for one value of each of its partitions.
    pub(super) fn whole_topic(&self) -> Option<&Arc<str>> {
        if let Some(Partitions::Topic(topic)) = self.partitions() { Some(topic) } else { None }
    }

    /// Returns the measure of the partition with this index in the place of one of a whole topic.
    pub(super) fn of_partition(&self, index: Option<i32>) -> Self {
        let mut measure = self.clone();
        if let Self::Partition(_, partitions) | Self::Owner(_, partitions) = &mut measure
            && let (Partitions::Topic(topic), Some(index)) = (&*partitions, index)
        {
            *partitions = Partitions::One(PartitionName { topic: topic.clone(), partition: PartitionIndex(index) });
        }
        measure
    }

    /// Returns the API whose messages the value counts.
    pub fn api(&self) -> Option<ApiKey> {
        if let Self::Requests(api) | Self::Responses(api) | Self::Carrying { api, .. } = self {
            Some(*api)
        } else {
            None
        }
    }

    /// Returns the calls that the value counts.
    pub fn calls(&self) -> Option<&CountedCalls> {
        if let Self::Calls(counted) = self { Some(counted) } else { None }
    }

    /// Returns whether the value follows from the requests and responses of clients, in Kafka or outside it.
    pub fn counts_messages(&self) -> bool {
        self.api().is_some() || matches!(self, Self::Calls(_) | Self::Exposed(_))
    }

    /// Returns whether the value counts events of the run, and is no part of the cluster's state.
    pub fn is_counter(&self) -> bool {
        self.counts_messages() || matches!(self, Self::Reached(_) | Self::TransactionRecords(_) | Self::NextProducerIds)
    }

    /// Returns whether the value can change with each record.
    pub fn follows_records(&self) -> bool {
        match self {
            Self::Partition(value, _) => value.is_offset(),
            Self::Group(value, _) => matches!(value, GroupValue::Lag | GroupValue::CommittedLag),
            _ => false,
        }
    }

    /// Returns the number of the input record that the counted messages must carry.
    pub(super) fn record(&self) -> Option<u32> {
        if let Self::Carrying { record, .. } = self { Some(*record) } else { self.calls()?.record }
    }

    /// Returns the kind of the value, unless that depends on a step.
    pub(super) fn kind(&self) -> Option<ValueKind> {
        Some(match self {
            Self::Partition(value, _) => value.kind(),
            Self::Group(value, _) => value.kind(),
            Self::Cluster(value) => value.kind(),
            Self::Owner(..) => ValueKind::Client,
            Self::Selected(selector) if selector.is_client() => ValueKind::Clients,
            Self::Selected(selector) if selector.is_elected() => ValueKind::Node,
            Self::Selected(_) => ValueKind::Nodes,
            Self::Struck(_) => return None,
            _ => ValueKind::Number,
        })
    }

    pub(super) fn parse_calls(name: &str, argument: &str, record: Option<u32>) -> Option<Self> {
        let counts_responses = match name {
            "requests" => false,
            "responses" => true,
            _ => return None,
        };
        Some(Self::Calls(CountedCalls { api: argument.parse().ok()?, counts_responses, record }))
    }

    /// Parses a measure such as `isr(orders-0)`, `offline_partitions`, `node of crash` or a selector.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if let Some((name, argument)) = split_call(text) {
            return Self::parse_call(name, argument);
        }
        if let Some(step) = text.strip_prefix("node of ") {
            return Ok(Self::Struck(step.trim().into()));
        }
        match (ClusterValue::named(text), text.parse()) {
            (Some(value), _) => Ok(Self::Cluster(value)),
            (None, Ok(selector)) => Ok(Self::Selected(selector)),
            (None, Err(error)) if text.contains(' ') => Err(error),
            (None, Err(_)) if names().any(|name| name == text) => {
                let argument = if GroupValue::named(text).is_some() { "GROUP" } else { "orders-0" };
                Err(format!("'{text}' needs an argument: write {text}({argument})"))
            }
            (None, Err(_)) => Err(unknown("value", text, names())),
        }
    }

    fn parse_call(name: &str, argument: &str) -> Result<Self, String> {
        if let Some(calls) = Self::parse_calls(name, argument, None) {
            return Ok(calls);
        }
        if let Some(value) = PartitionValue::named(name) {
            return Ok(Self::Partition(value, Partitions::parse(argument)));
        }
        if let Some(value) = GroupValue::named(name) {
            return Ok(Self::Group(value, argument.into()));
        }

        let apis = || API_TABLE.iter().filter(|api| api.is_on(Plane::Client));
        let api = || {
            let found = apis().find(|api| api.name == argument);
            found.map(|api| api.key).ok_or_else(|| unknown("API", argument, apis().map(|api| api.name)))
        };
        match name {
            "owner" => Ok(match argument.rsplit_once(',') {
                Some((group, partitions)) => {
                    Self::Owner(Some(group.trim().into()), Partitions::parse(partitions.trim()))
                }
                None => Self::Owner(None, Partitions::parse(argument)),
            }),
            "partitions" => Ok(Self::PartitionCount(argument.into())),
            "requests" => api().map(Self::Requests),
            "responses" => api().map(Self::Responses),
            "exposed" if argument == "inputs" => Ok(Self::Exposed(Exposure::Inputs)),
            "exposed" if argument == "rows" => Ok(Self::Exposed(Exposure::Rows)),
            "exposed" => Err(format!("'{argument}' cannot be exposed: write exposed(inputs) or exposed(rows)")),
            "reached" if argument == NEW_POINT => Ok(Self::Reached(AwaitedPoint::New)),
            "reached" => Ok(Self::Reached(AwaitedPoint::Named(argument.into()))),
            "transaction_records" if argument == NEXT_PRODUCER_ID => Ok(Self::NextProducerIds),
            "transaction_records" => {
                let state = TransactionState::ALL.into_iter().find(|state| state.name() == argument);
                let names = TransactionState::ALL.into_iter().map(|state| state.name()).chain([NEXT_PRODUCER_ID]);
                state.map(Self::TransactionRecords).ok_or_else(|| unknown("transaction state", argument, names))
            }
            _ if ClusterValue::named(name).is_some() => {
                Err(format!("'{name}' is about the whole cluster: write it without ( )"))
            }
            _ => Err(unknown("value", name, names())),
        }
    }
}

/// Splits `name(argument)`.
pub(super) fn split_call(text: &str) -> Option<(&str, &str)> {
    let (name, argument) = text.strip_suffix(')')?.split_once('(')?;
    Some((name.trim(), argument.trim()))
}

/// Returns the names of all measures.
fn names() -> impl Iterator<Item = &'static str> {
    let of_partitions = PartitionValue::ALL.iter().map(|value| value.name());
    let of_groups = GroupValue::ALL.iter().map(|value| value.name());
    of_partitions.chain(of_groups).chain(ClusterValue::ALL.iter().map(|value| value.name())).chain(OTHER_NAMES)
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partition(value, partitions) => write!(f, "{}({partitions})", value.name()),
            Self::Owner(Some(group), partitions) => write!(f, "owner({group}, {partitions})"),
            Self::Owner(None, partitions) => write!(f, "owner({partitions})"),
            Self::PartitionCount(topic) => write!(f, "partitions({topic})"),
            Self::Group(value, group) => write!(f, "{}({group})", value.name()),
            Self::Cluster(value) => f.write_str(value.name()),
            Self::Selected(selector) => write!(f, "{selector}"),
            Self::Struck(step) => write!(f, "node of {step}"),
            Self::TransactionRecords(state) => write!(f, "transaction_records({})", state.name()),
            Self::NextProducerIds => write!(f, "transaction_records({NEXT_PRODUCER_ID})"),
            Self::Requests(key) => write!(f, "requests({})", api_name(*key)),
            Self::Carrying { api: key, .. } if *key == api::PRODUCE => write!(f, "requests({})", api_name(*key)),
            Self::Responses(key) | Self::Carrying { api: key, .. } => write!(f, "responses({})", api_name(*key)),
            Self::Calls(counted) if counted.counts_responses => write!(f, "responses({})", counted.api),
            Self::Calls(counted) => write!(f, "requests({})", counted.api),
            Self::Exposed(Exposure::Inputs) => f.write_str("exposed(inputs)"),
            Self::Exposed(Exposure::Rows) => f.write_str("exposed(rows)"),
            Self::Reached(AwaitedPoint::Named(name)) => write!(f, "reached({name})"),
            Self::Reached(AwaitedPoint::New) => write!(f, "reached({NEW_POINT})"),
        }
    }
}
