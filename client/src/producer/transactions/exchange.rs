//! Pure. What the transaction state machine exchanges with the coordinators, independent of API versions.

use crate::PartitionName;
use crate::consumer::ConsumerGroupMetadata;
use crate::consumer::group::offset_commit::OffsetMap;
use collections::SortedSet;
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion};
use std::sync::Arc;

/// The producer id, epoch and protocol with which a transaction is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionIdentity {
    /// The producer id and epoch in the transaction's batches.
    pub producer: ProducerIdAndEpoch,
    /// `V2`, or `V1` for the original protocol, which levels 0 and 1 share.
    pub version: TransactionVersion,
}

/// A request that the producer must send, with its current [`TransactionIdentity`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TransactionRequest {
    ApiVersions,
    InitProducerId,
    AddPartitionsToTxn(SortedSet<PartitionName>),
    AddOffsetsToTxn(Arc<str>),
    TxnOffsetCommit(ConsumerGroupMetadata, OffsetMap),
    EndTxn(TransactionResult),
    DescribeTransactions,
}

/// The content of a response without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TransactionResponse {
    /// The response has no content that the producer needs.
    Empty,
    /// The finalized features epoch, and the level of `transaction.version` in it.
    Features { epoch: i64, level: i16 },
    /// The producer id and epoch to use from now on.
    Producer(ProducerIdAndEpoch),
    /// The coordinator's producer id and epoch, and whether its latest transaction is aborted or being aborted.
    Description { producer: ProducerIdAndEpoch, is_aborted: bool },
}

/// The numbers of requests that may have been sent and got no response. A broker may still receive them, and with TV1
/// apply them to a later transaction (KAFKA-17754).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnansweredRequests {
    /// InitProducerId.
    pub inits: u32,
    /// Produce, AddPartitionsToTxn, AddOffsetsToTxn and TxnOffsetCommit.
    pub writes: u32,
    /// EndTxn for a commit.
    pub commits: u32,
    /// EndTxn for an abort.
    pub aborts: u32,
}

impl UnansweredRequests {
    pub(super) fn count(&mut self, request: &TransactionRequest) {
        let total = match request {
            TransactionRequest::InitProducerId => &mut self.inits,
            TransactionRequest::AddPartitionsToTxn(_)
            | TransactionRequest::AddOffsetsToTxn(_)
            | TransactionRequest::TxnOffsetCommit(..) => &mut self.writes,
            TransactionRequest::EndTxn(TransactionResult::Commit) => &mut self.commits,
            TransactionRequest::EndTxn(TransactionResult::Abort) => &mut self.aborts,
            TransactionRequest::ApiVersions | TransactionRequest::DescribeTransactions => return,
        };
        *total = total.saturating_add(1);
    }
}
