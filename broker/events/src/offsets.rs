//! What a group coordinator reports to observers about offsets in transactions, in
//! [`crate::ReplicaEvent::GroupOffsets`]. A shard that has seen no transaction reports none of it.

use groups::{
    ids::{GroupId, MemberId},
    record::Record,
};
use protocol::{
    ids::Offset,
    transaction::{ProducerIdAndEpoch, TransactionResult},
};
use runtime::observe::Digest;
use std::sync::Arc;

/// An action of a shard. It is reported under the shard's lock, so it follows every record of the replica's log.
#[derive(Clone, Debug)]
pub enum OffsetsAction {
    /// The group accepted a TxnOffsetCommit, whose records are appended next.
    CommitAccepted {
        /// The group in the request.
        group: GroupId,
        /// The member id in the request, which may be empty.
        member: MemberId,
        /// The generation or member epoch in the request, or -1.
        generation: i32,
        /// The accepted offsets.
        records: Arc<[Record]>,
    },
    /// The shard appended a transactional batch.
    Written {
        /// The first offset of the batch.
        base_offset: Offset,
        /// The offset after the last record of the batch.
        end: Offset,
        /// The producer of the transaction.
        producer: ProducerIdAndEpoch,
        /// The offsets in the batch.
        records: Arc<[Record]>,
    },
    /// The shard appended a marker, and applied it.
    TransactionEnded {
        /// The offset of the marker.
        offset: Offset,
        /// The producer id and epoch of the marker.
        producer: ProducerIdAndEpoch,
        /// The outcome of the transaction.
        result: TransactionResult,
        /// What is now committed for each partition that was pending in the transaction.
        offsets: Arc<[Record]>,
    },
    /// The shard read offsets for an OffsetFetch.
    Fetched {
        /// Whether the request asked for stable offsets.
        require_stable: bool,
        /// The offset of each partition that got no error; a tombstone if it has none.
        offsets: Arc<[Record]>,
    },
}

impl OffsetsAction {
    /// Returns the name of the event.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::CommitAccepted { .. } => "transactional-commit-accepted",
            Self::Written { .. } => "transactional-offsets-written",
            Self::TransactionEnded { .. } => "group-transaction-ended",
            Self::Fetched { .. } => "offsets-fetched",
        }
    }

    pub(crate) fn digest(&self, into: &mut Digest) {
        let (number, records): (i64, &[Record]) = match self {
            Self::CommitAccepted { generation, .. } => (i64::from(*generation), &[]),
            Self::Written { base_offset: offset, records, .. }
            | Self::TransactionEnded { offset, offsets: records, .. } => (offset.0, records),
            Self::Fetched { require_stable, offsets } => (i64::from(*require_stable), offsets),
        };
        into.i64(number);
        for (key, value) in records.iter().map(Record::encode) {
            into.bytes(&key);
            into.bytes(&value.unwrap_or_default());
        }
    }
}
