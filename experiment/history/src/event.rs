//! The entries of the client history. Clients emit them through [`runtime::observe`].

mod member;
mod process;
mod raw;
mod reader;
mod rejection;
mod share;
mod topic;
mod transaction;

pub use client::PartitionName;
pub use member::{CommitValue, GroupMember, MemberAction, MemberEvent};
pub use process::{ProcessNames, ProcessStarted};
pub use raw::{BadBatch, RawReply, RawRequest};
pub use reader::{Application, ReaderAction, ReaderEvent};
pub use rejection::RejectionCause;
pub use share::{AcknowledgeReply, ShareAction, ShareClientEvent, ShareDelivery};
pub use topic::{TopicAction, TopicEvent};
pub use transaction::{TransactionAction, TransactionEvent, TransactionName};

use protocol::ids::{Offset, PartitionIndex, TopicId, TopicPartition};
use runtime::observe::{Digest, Event};
use std::{fmt, sync::Arc};

/// A partition as a client sees it: the topic name, plus the topic id that distinguishes recreated topics of that name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic id, or zero if the client does not know it yet.
    pub topic_id: TopicId,
    /// The zero-based index within the topic.
    pub partition: PartitionIndex,
}

impl NamedPartition {
    /// Combines a partition name with a topic id.
    pub fn new(name: PartitionName, topic_id: TopicId) -> Self {
        Self { topic: name.topic, topic_id, partition: name.partition }
    }

    /// Returns the partition keyed by topic id, as brokers identify it.
    pub fn by_id(&self) -> TopicPartition {
        TopicPartition { topic_id: self.topic_id, partition: self.partition }
    }

    /// Returns the partition keyed by topic name, as users identify it.
    pub fn name(&self) -> PartitionName {
        PartitionName { topic: self.topic.clone(), partition: self.partition }
    }

    /// Returns whether both have the same topic name and partition index, ignoring topic ids.
    pub fn has_same_name(&self, other: &Self) -> bool {
        (&self.topic, self.partition) == (&other.topic, other.partition)
    }
}

impl fmt::Display for NamedPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// Identifies a record that a workload produced. The tag is unique within a run and is stored in the record's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordTag {
    /// The id of the producer.
    pub writer: u32,
    /// The producer's operation number, counted from zero.
    pub operation: u64,
}

impl RecordTag {
    /// The first writer id that is reserved for the final drain.
    pub const DRAIN_WRITER: u32 = 1 << 24;

    /// The size of an encoded tag, which is the smallest record value.
    pub const BYTES: usize = 12;

    /// Encodes the tag as a record value.
    pub fn to_value(self) -> [u8; Self::BYTES] {
        let mut value = [0; Self::BYTES];
        value[..4].copy_from_slice(&self.writer.to_be_bytes());
        value[4..].copy_from_slice(&self.operation.to_be_bytes());
        value
    }

    /// Encodes the tag as a record value of at least `bytes` bytes. The padding starts with a byte that no UTF-8 text has.
    /// The rest is SplitMix64 of the tag, which no codec can compress.
    pub fn padded_value(self, bytes: usize) -> Vec<u8> {
        let mut value = Vec::with_capacity(bytes.max(Self::BYTES) + 8);
        value.extend(self.to_value());
        value.push(0xff);
        let mut state = self.operation ^ (u64::from(self.writer) << 40);
        while value.len() < bytes {
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            value.extend_from_slice(&(mixed ^ (mixed >> 31)).to_be_bytes());
        }
        value.truncate(bytes.max(Self::BYTES));
        value
    }

    /// Decodes a record value. Returns `None` if no workload produced it.
    pub fn from_value(value: &[u8]) -> Option<Self> {
        let (writer, rest) = value.split_first_chunk()?;
        let (operation, padding) = rest.split_first_chunk()?;
        let tag = Self { writer: u32::from_be_bytes(*writer), operation: u64::from_be_bytes(*operation) };
        (padding.is_empty() || tag.padded_value(value.len()) == value).then_some(tag)
    }
}

impl std::fmt::Display for RecordTag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.writer, self.operation)
    }
}

/// The key of a record in a keyed workload, which draws from a small set of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordKey {
    /// The key number.
    pub key: u32,
    /// Whether the record is a tombstone: a null value that deletes the key.
    pub is_tombstone: bool,
}

impl RecordKey {
    /// Derives one of `keys` keys from a tag. The result is the same in every run, and keys repeat often.
    pub fn from_tag(tag: RecordTag, keys: u32) -> Self {
        const TOMBSTONE_EVERY: u64 = 6;
        let mixed = (tag.operation + (u64::from(tag.writer) << 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24;
        Self {
            key: (mixed % u64::from(keys.max(1))) as u32,
            is_tombstone: (mixed >> 20).is_multiple_of(TOMBSTONE_EVERY),
        }
    }
}

/// An entry of the client history: the invocation or the result of a client's operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientEvent {
    /// A producer is about to send a record.
    SendInvoked {
        /// The destination partition.
        to: NamedPartition,
        /// The record's tag.
        tag: RecordTag,
        /// Whether an idempotent producer sends it with acks=all, which gives the strongest guarantee.
        safe: bool,
        /// The record's key, if it has one.
        keyed: Option<RecordKey>,
    },
    /// The record was acknowledged.
    SendAcknowledged {
        /// The destination partition.
        to: NamedPartition,
        /// The record's tag.
        tag: RecordTag,
        /// The offset that the broker reported; `None` with acks=0.
        offset: Option<Offset>,
        /// Whether it was sent with acks=all, with or without idempotence. Such a record must never be lost.
        safe: bool,
    },
    /// The record was definitively rejected and must never become visible.
    SendRejected {
        /// The destination partition.
        to: NamedPartition,
        /// The record's tag.
        tag: RecordTag,
        /// Why it was rejected.
        cause: RejectionCause,
        /// The error, for people to read.
        error: String,
    },
    /// The send has an indeterminate result: the record may or may not have been written.
    SendUnknown {
        /// The destination partition.
        to: NamedPartition,
        /// The record's tag.
        tag: RecordTag,
    },
    /// An admin client is about to send DeleteRecords.
    DeletionInvoked {
        /// The partition to delete from.
        tp: PartitionName,
        /// Records below this offset are deleted; `None` means all committed records.
        before: Option<Offset>,
    },
    /// DeleteRecords succeeded: every live replica has deleted the records.
    DeletionAcknowledged {
        /// The partition that the records were deleted from.
        tp: PartitionName,
        /// The low watermark: no live replica has records below this offset.
        low_watermark: Offset,
    },
    /// A consumer received a record.
    Polled {
        /// The source partition.
        from: NamedPartition,
        /// The record's offset.
        offset: Offset,
        /// The record's tag.
        tag: RecordTag,
        /// The consumer's reader id; the final drain uses `u32::MAX`.
        reader: u32,
    },
    /// A consumer received an untagged record, produced by an application under test and not by a workload.
    PolledForeign {
        /// The source partition.
        from: NamedPartition,
        /// The record's offset.
        offset: Offset,
        /// The consumer's reader id.
        reader: u32,
    },
    /// A consumer received a corrupt batch.
    PolledCorrupt {
        /// The source partition.
        from: NamedPartition,
        /// The offset of the corrupt batch.
        offset: Offset,
    },
    /// The raw protocol client is about to send a request.
    RawSent {
        /// The partition whose leader receives the request.
        at: NamedPartition,
        /// What the client sends to the broker.
        request: RawRequest,
    },
    /// A raw request completed, with or without a response.
    RawReplied {
        /// The partition whose leader the request was sent to.
        at: NamedPartition,
        /// The request that was sent.
        request: RawRequest,
        /// The response, or the reason that there is none.
        reply: RawReply,
    },
}

impl ClientEvent {
    /// The reader id of the final drain, which reads every partition after all faults are healed.
    pub const DRAIN: u32 = u32::MAX;
    /// The reader id of the final read with `read_committed`, which follows the drain if the run has transactions.
    pub const COMMITTED_DRAIN: u32 = u32::MAX - 1;
    /// The first reader id of consumers that read a topic again and again. Each pass gets a new one.
    pub const FIRST_REREADER: u32 = 1_000;
    /// The first reader id of consumer group members, which start from their group's committed offsets.
    pub const FIRST_MEMBER: u32 = 1 << 24;
    /// The number of reader ids reserved per group member: each incarnation gets a new one.
    pub const IDS_PER_MEMBER: u32 = 1 << 10;

    /// Returns the number of the process that has a writer id or a reader id.
    pub fn process_of(id: u32) -> u32 {
        id.checked_sub(Self::FIRST_MEMBER).map_or(id, |of_member| of_member / Self::IDS_PER_MEMBER)
    }

    /// Returns whether this is the rejection of a record for its size, by the producer or by a broker.
    pub fn is_too_large(&self) -> bool {
        matches!(self, Self::SendRejected { cause, .. } if cause.is_too_large())
    }

    /// Returns the topic name and partition index that the event refers to.
    pub fn topic_partition(&self) -> (&str, PartitionIndex) {
        match self {
            Self::SendInvoked { to: at, .. }
            | Self::SendAcknowledged { to: at, .. }
            | Self::SendRejected { to: at, .. }
            | Self::SendUnknown { to: at, .. }
            | Self::Polled { from: at, .. }
            | Self::PolledForeign { from: at, .. }
            | Self::PolledCorrupt { from: at, .. }
            | Self::RawSent { at, .. }
            | Self::RawReplied { at, .. } => (&at.topic, at.partition),
            Self::DeletionInvoked { tp, .. } | Self::DeletionAcknowledged { tp, .. } => (&tp.topic, tp.partition),
        }
    }
}

impl Event for ClientEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::SendInvoked { .. } => "send-invoked",
            Self::SendAcknowledged { .. } => "send-acknowledged",
            Self::SendRejected { .. } => "send-refused",
            Self::SendUnknown { .. } => "send-unknown",
            Self::DeletionInvoked { .. } => "deletion-invoked",
            Self::DeletionAcknowledged { .. } => "deletion-acknowledged",
            Self::Polled { .. } => "polled",
            Self::PolledForeign { .. } => "polled-foreign",
            Self::PolledCorrupt { .. } => "polled-corrupt",
            Self::RawSent { .. } => "raw-sent",
            Self::RawReplied { .. } => "raw-replied",
        }
    }

    fn digest(&self, into: &mut Digest) {
        const NO_RECORD: RecordTag = RecordTag { writer: u32::MAX, operation: 0 };
        let (tag, extra) = match self {
            Self::SendInvoked { tag, .. } | Self::SendRejected { tag, .. } | Self::SendUnknown { tag, .. } => (tag, -1),
            Self::SendAcknowledged { tag, offset, .. } => (tag, offset.map_or(-1, |offset| offset.0)),
            Self::Polled { offset, tag, .. } => (tag, offset.0),
            Self::PolledForeign { offset, .. } | Self::PolledCorrupt { offset, .. } => (&NO_RECORD, offset.0),
            Self::DeletionInvoked { before, .. } => (&NO_RECORD, before.map_or(-1, |before| before.0)),
            Self::DeletionAcknowledged { low_watermark, .. } => (&NO_RECORD, low_watermark.0),
            Self::RawSent { request, .. } => {
                request.digest(into);
                (&NO_RECORD, -1)
            }
            Self::RawReplied { request, reply, .. } => {
                request.digest(into);
                reply.digest(into);
                (&NO_RECORD, -1)
            }
        };
        let (topic, partition) = self.topic_partition();
        into.str(topic);
        into.i64(i64::from(partition.0));
        into.u64(u64::from(tag.writer));
        into.u64(tag.operation);
        into.i64(extra);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_tag_round_trips_through_record_value() {
        let tag = RecordTag { writer: 7, operation: u64::MAX - 3 };
        assert_eq!(RecordTag::from_value(&tag.to_value()), Some(tag));
        assert_eq!(RecordTag::from_value(b"something else"), None);
        for bytes in [12, 13, 14, 1_000] {
            let mut value = tag.padded_value(bytes);
            assert_eq!((value.len(), RecordTag::from_value(&value)), (bytes, Some(tag)));
            value[bytes - 1] ^= 1;
            assert_ne!(RecordTag::from_value(&value), Some(tag), "{bytes}");
        }
    }
}
