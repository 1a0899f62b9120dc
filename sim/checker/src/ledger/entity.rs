//! Pure. The parts of a cluster that a check can be about, by the names that they have at one moment.

use super::Ledger;
use crate::{
    event::{Entry, Exchange, RecordTag},
    time::SimTime,
};
use protocol::{
    ids::{BrokerId, Offset, ProducerId, TopicPartition},
    share::SharePartitionKey,
};
use std::ops::RangeInclusive;

/// What a check is about. A [`Subject`](crate::invariants::Subject) adds the incarnation that has the name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entity {
    /// All nodes and partitions, or none in particular.
    Cluster,
    /// The controllers, and their metadata log.
    Quorum,
    /// A broker or a controller.
    Node(BrokerId),
    /// A partition, with all its replicas.
    Partition(TopicPartition),
    /// One broker's log of a partition, and the state that the broker derives from it.
    Replica(BrokerId, TopicPartition),
    /// Whichever records have these offsets.
    Offsets(TopicPartition, RangeInclusive<Offset>),
    /// A record that a producer has sent, with the offsets at which clients have seen it, if any.
    Record(RecordTag, TopicPartition, Vec<Offset>),
    /// A group of any type, with its members and offsets.
    Group(String),
    /// A group's read of one record.
    Read(String, TopicPartition, Offset),
    /// The progress of a share group in one partition.
    SharePartition(SharePartitionKey),
    /// A transactional id, with its current transaction.
    Transaction(String),
    /// A producer id, with its current transaction.
    Producer(ProducerId),
    /// A broker's response to a request that was sent at this time, and the entity that it speaks of.
    Response(BrokerId, SimTime, Box<Entity>),
}

impl Entity {
    /// Names a group.
    pub fn group(id: &str) -> Self {
        Self::Group(id.to_owned())
    }

    /// Names a transactional id.
    pub fn transaction(id: &str) -> Self {
        Self::Transaction(id.to_owned())
    }

    /// Names one offset.
    pub fn offset(tp: TopicPartition, offset: Offset) -> Self {
        Self::Offsets(tp, offset..=offset)
    }

    /// Names a partition if it is known, and otherwise the node that was asked about it.
    pub fn replica_or_node(broker: BrokerId, tp: Option<TopicPartition>) -> Self {
        tp.map_or(Self::Node(broker), |tp| Self::Replica(broker, tp))
    }

    /// Names one entry of a response.
    pub fn answer(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Self {
        let about = match (entry.group, entry.partition_in(&ledger.metadata.image), entry.transactional_id) {
            (Some(group), ..) => Self::group(group),
            (None, Some(tp), _) => Self::Partition(tp),
            (None, None, Some(id)) => Self::transaction(id),
            (None, None, None) => Self::Cluster,
        };
        Self::Response(exchange.broker, exchange.sent_at, Box::new(about))
    }

    /// Returns the partition that the entity is, or belongs to.
    pub fn partition(&self) -> Option<TopicPartition> {
        match self {
            Self::Partition(tp)
            | Self::Replica(_, tp)
            | Self::Offsets(tp, _)
            | Self::Record(_, tp, _)
            | Self::Read(_, tp, _)
            | Self::SharePartition(SharePartitionKey { tp, .. }) => Some(*tp),
            Self::Response(.., about) => about.partition(),
            _ => None,
        }
    }
}
