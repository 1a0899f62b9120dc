//! Pure. The values that the members, the partition leaders and the coordinators of share groups exchange (KIP-932).

use crate::ids::{Offset, PartitionIndex, TopicId, TopicPartition};
use std::fmt;

/// A share partition: one share group's view of one topic-partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionKey {
    /// The id of the share group.
    pub group_id: String,
    /// The partition that the group reads.
    pub tp: TopicPartition,
}

impl SharePartitionKey {
    /// Parses the key of a FindCoordinator request, `group:topicId:partition`. The group id may contain colons.
    pub fn parse(key: &str) -> Option<Self> {
        let mut parts = key.rsplitn(3, ':');
        let partition = PartitionIndex(parts.next()?.parse().ok()?);
        let topic_id = TopicId::parse(parts.next()?)?;
        let group_id = parts.next().filter(|id| !id.trim().is_empty())?.to_owned();
        Some(Self { group_id, tp: TopicPartition { topic_id, partition } })
    }
}

/// Writes the key whose hash selects the share coordinator (`SharePartitionKey.asCoordinatorKey`).
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group_id, self.tp.topic_id, self.tp.partition)
    }
}

/// Rises whenever the group coordinator initializes or resets a share partition, and fences leaders with earlier state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StateEpoch(pub i32);

/// What a member reports of a record that it holds. The discriminant is the value on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum AcknowledgeType {
    /// The offset has no data record: it was compacted, or holds a transaction marker.
    Gap = 0,
    /// The record was processed.
    Accept = 1,
    /// The record should be delivered again.
    Release = 2,
    /// The record cannot be processed, and should not be delivered again.
    Reject = 3,
    /// The member is still processing the record, and extends its lock (KIP-1222).
    Renew = 4,
}

impl AcknowledgeType {
    /// Returns the type with this value on the wire.
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew].into_iter().find(|kind| *kind as i8 == code)
    }
}

/// The state of a record in a share partition (`RecordState`). The discriminant is the stored value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i8)]
pub enum DeliveryState {
    /// A member may acquire the record.
    Available = 0,
    /// A member holds the record's lock. This state is never stored.
    Acquired = 1,
    /// A member has accepted the record.
    Acknowledged = 2,
    /// The record is given up, and has yet to be written to the dead-letter topic (KIP-1191).
    Archiving = 3,
    /// The record is given up, or the offset has no record to deliver.
    Archived = 4,
}

impl DeliveryState {
    /// Returns the state with this stored value.
    pub fn from_code(code: i8) -> Option<Self> {
        let all = [Self::Available, Self::Acquired, Self::Acknowledged, Self::Archiving, Self::Archived];
        all.into_iter().find(|state| *state as i8 == code)
    }

    /// Returns whether the start offset may pass a record in this state.
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// Consecutive offsets with the same state and delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StateBatch {
    /// The lowest offset.
    pub first_offset: Offset,
    /// The highest offset, inclusive.
    pub last_offset: Offset,
    /// The state of each record.
    pub state: DeliveryState,
    /// How often each record has been acquired.
    pub delivery_count: i16,
}
