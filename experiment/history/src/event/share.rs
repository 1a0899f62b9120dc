//! Client history of share groups (KIP-932): deliveries, acknowledgements, resets and dead letters.

use super::{NamedPartition, PartitionName, RecordTag};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, Offset},
    share::AcknowledgeType,
};
use runtime::observe::{Digest, Event};
use std::sync::Arc;

/// What a member of a share group, an operator or the final read has done or seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareClientEvent {
    /// The `group.id`.
    pub group: Arc<str>,
    /// The member id on the wire. It is empty for an operator and for the final read.
    pub member_id: Arc<str>,
    /// The operation or its result.
    pub action: ShareAction,
}

/// One delivery of a record to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareDelivery {
    /// The source partition.
    pub from: NamedPartition,
    /// The record's offset.
    pub offset: Offset,
    /// The record's tag, unless no workload produced it.
    pub tag: Option<RecordTag>,
    /// The delivery count in the response.
    pub delivery_count: i16,
    /// The leader that responded.
    pub broker: BrokerId,
    /// Whether the group has `share.isolation.level=read_committed` during the whole run.
    pub is_read_committed: bool,
}

/// What a member knows about an acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AcknowledgeReply {
    /// The leader has confirmed it.
    Confirmed,
    /// It has not taken effect.
    Refused {
        /// The error of Kafka's protocol, if that is the reason.
        code: Option<ErrorCode>,
        /// The reason, for people to read.
        error: String,
    },
    /// It may have taken effect, or may still do so.
    Unknown,
}

/// The payload of a [`ShareClientEvent`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareAction {
    /// A poll has returned a record. The leader may have sent it long before.
    Delivered(ShareDelivery),
    /// The application has processed a record, whether or not it still holds the lock.
    Processed(ShareDelivery),
    /// The application has failed to process a poison record.
    Failed(ShareDelivery),
    /// The application has acknowledged a record. A later poll or commit sends that.
    AcknowledgeInvoked(ShareDelivery, AcknowledgeType),
    /// The acknowledgements of one partition have a result.
    AcknowledgeCompleted {
        /// The source partition.
        from: NamedPartition,
        /// The acknowledged records, without gaps.
        offsets: SortedMap<Offset, AcknowledgeType>,
        /// The result of all of them.
        reply: AcknowledgeReply,
    },
    /// The member is about to close its consumer, which releases its records.
    Closing,
    /// The member's process has exited without closing its consumer. A fault of its host is not reported.
    Crashed,
    /// The member stops at the end of the run, because its group has caught up or the time for that is over.
    Finished {
        /// The topic that it has read.
        topic: String,
        /// The group's lag in all partitions of that topic, unless the cluster does not report it.
        lag: Option<i64>,
    },
    /// An operator is about to set the start offset of a partition.
    ResetInvoked(PartitionName, Offset),
    /// An operator is about to delete the group's offsets of this topic, or else the group.
    DeleteInvoked(Option<String>),
    /// The final read has found the record at this offset in a dead-letter topic (KIP-1191). A copy has its tag.
    DeadLetterRead(PartitionName, Offset, Option<RecordTag>),
}

impl ShareAction {
    /// Returns the delivery that the action concerns, if that is one.
    pub fn delivery(&self) -> Option<&ShareDelivery> {
        match self {
            Self::Delivered(it) | Self::Processed(it) | Self::Failed(it) | Self::AcknowledgeInvoked(it, _) => Some(it),
            _ => None,
        }
    }

    /// Returns the partition that the action concerns, if that is one.
    pub fn partition(&self) -> Option<PartitionName> {
        match self {
            Self::AcknowledgeCompleted { from, .. } => Some(from.name()),
            Self::ResetInvoked(tp, _) | Self::DeadLetterRead(tp, ..) => Some(tp.clone()),
            _ => self.delivery().map(|delivery| delivery.from.name()),
        }
    }
}

impl Event for ShareClientEvent {
    fn kind(&self) -> &'static str {
        match self.action {
            ShareAction::Delivered(_) => "share-delivered",
            ShareAction::Processed(_) => "share-processed",
            ShareAction::Failed(_) => "share-failed",
            ShareAction::AcknowledgeInvoked(..) => "share-acknowledge-invoked",
            ShareAction::AcknowledgeCompleted { .. } => "share-acknowledge-completed",
            ShareAction::Closing => "share-member-closing",
            ShareAction::Crashed => "share-member-crashed",
            ShareAction::Finished { .. } => "share-member-finished",
            ShareAction::ResetInvoked(..) => "share-reset-invoked",
            ShareAction::DeleteInvoked(_) => "share-delete-invoked",
            ShareAction::DeadLetterRead(..) => "dead-letter-read",
        }
    }

    // The hash covers the rest as network events.
    fn digest(&self, into: &mut Digest) {
        into.str(&self.group);
        into.str(&self.member_id);
        if let Some(ShareDelivery { from, offset, delivery_count, .. }) = self.action.delivery() {
            into.i64(from.partition.0.into());
            into.i64(offset.0);
            into.i64((*delivery_count).into());
        }
    }
}
