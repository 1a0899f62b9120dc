//! Client history of transactional producers and `read_committed` consumers. Their records also appear in the history
//! as [`ClientEvent`](super::ClientEvent)s: a record belongs to the transaction that its writer began last.

use super::{CommitValue, PartitionName};
use client::{TransactionError, UnansweredRequests};
use collections::SortedMap;
use protocol::{
    ids::Offset,
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
use runtime::observe::{Digest, Event};
use std::{fmt, sync::Arc};

/// Identifies a transaction as the application sees it: everything between one begin and the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionName {
    /// The writer id of the client process.
    pub client: u32,
    /// The number of transactions that the process began before this one.
    pub number: u32,
}

impl TransactionName {
    /// Parses the metadata of a committed offset, which names the transaction that sent it.
    pub fn parse(metadata: &str) -> Option<Self> {
        let (client, number) = metadata.strip_prefix('T')?.split_once('.')?;
        Some(Self { client: client.parse().ok()?, number: number.parse().ok()? })
    }
}

impl fmt::Display for TransactionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "T{}.{}", self.client, self.number)
    }
}

/// An operation of one client process, or its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionEvent {
    /// The writer id of the process. It runs one producer at a time, and a producer one transaction at a time.
    pub client: u32,
    /// The operation or its result.
    pub action: TransactionAction,
}

/// The payload of a [`TransactionEvent`]. Each `unanswered` holds the totals of the current producer so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionAction {
    /// A new producer is about to call `init_transactions`.
    InitInvoked {
        /// The producer's `transactional.id`.
        transactional_id: Arc<str>,
    },
    /// `init_transactions` succeeded.
    Initialized {
        /// The id and epoch that the coordinator assigned.
        producer: ProducerIdAndEpoch,
        /// The requests that a broker may still receive.
        unanswered: UnansweredRequests,
    },
    /// The producer began a transaction.
    Began {
        /// The transaction's [`TransactionName::number`].
        number: u32,
        /// The id and epoch in the transaction's batches.
        producer: ProducerIdAndEpoch,
        /// The protocol of the transaction.
        version: TransactionVersion,
        /// The requests that a broker may still receive.
        unanswered: UnansweredRequests,
    },
    /// The producer is about to add a group's offsets to the transaction.
    OffsetsSent {
        /// The group that the offsets belong to.
        group: Arc<str>,
        /// The offsets, whose metadata is the name of the transaction.
        offsets: SortedMap<PartitionName, Offset>,
    },
    /// An ordinary offset commit succeeded, which the client sent while the transaction's offsets were pending.
    OffsetsOverwritten {
        /// The group that the offsets belong to.
        group: Arc<str>,
        /// The offsets, which are higher than those of the transaction.
        offsets: SortedMap<PartitionName, Offset>,
    },
    /// The producer is about to commit. The outcome is unknown until `Committed` or `CommitRejected` follows.
    CommitInvoked,
    /// The producer's commit returned successfully.
    Committed,
    /// The commit failed with an abortable error, so the transaction never commits.
    CommitRejected {
        /// The producer's error.
        error: String,
    },
    /// The producer is about to abort.
    AbortInvoked,
    /// The producer's abort returned successfully.
    Aborted,
    /// The producer returned an error after which it cannot be used, and the client closed it.
    Failed {
        /// The producer's error.
        error: TransactionError,
        /// The requests that a broker may still receive.
        unanswered: UnansweredRequests,
    },
    /// The process has exited or was killed, so a call in progress gets no result.
    Ended,
    /// A consumer uses `read_committed`. This precedes its first poll.
    ReadsCommitted {
        /// The reader id under which its polls are reported.
        reader: u32,
        /// The consumer's group, or `None` if it reads its partitions from the beginning. The records that a group
        /// member polls during a transaction are the input of that transaction.
        group: Option<Arc<str>>,
    },
    /// The client is about to fetch a group's stable offsets.
    OffsetFetchInvoked {
        /// The group whose offsets are requested.
        group: Arc<str>,
    },
    /// The offset fetch succeeded.
    OffsetsFetched {
        /// The result for each requested partition.
        offsets: SortedMap<PartitionName, Option<CommitValue>>,
    },
    /// The producers of a pipeline's input have stopped.
    InputEnded {
        /// The pipeline's group.
        group: Arc<str>,
        /// The offsets up to which the group must process its input.
        ends: SortedMap<PartitionName, Offset>,
    },
    /// All producers have stopped, and a `read_committed` consumer has since read every partition to its end.
    FinalReadCompleted,
}

impl Event for TransactionEvent {
    fn kind(&self) -> &'static str {
        match self.action {
            TransactionAction::InitInvoked { .. } => "transactions-init-invoked",
            TransactionAction::Initialized { .. } => "transactions-initialized",
            TransactionAction::Began { .. } => "transaction-began",
            TransactionAction::OffsetsSent { .. } => "transaction-offsets-sent",
            TransactionAction::OffsetsOverwritten { .. } => "transaction-offsets-overwritten",
            TransactionAction::CommitInvoked => "transaction-commit-invoked",
            TransactionAction::Committed => "transaction-committed",
            TransactionAction::CommitRejected { .. } => "transaction-commit-rejected",
            TransactionAction::AbortInvoked => "transaction-abort-invoked",
            TransactionAction::Aborted => "transaction-aborted",
            TransactionAction::Failed { .. } => "producer-failed",
            TransactionAction::Ended => "producer-ended",
            TransactionAction::ReadsCommitted { .. } => "reads-committed",
            TransactionAction::OffsetFetchInvoked { .. } => "stable-offset-fetch-invoked",
            TransactionAction::OffsetsFetched { .. } => "stable-offset-fetch-completed",
            TransactionAction::InputEnded { .. } => "pipeline-input-ended",
            TransactionAction::FinalReadCompleted => "final-read-completed",
        }
    }

    fn digest(&self, into: &mut Digest) {
        into.u64(u64::from(self.client));
        match &self.action {
            TransactionAction::Initialized { producer, .. } | TransactionAction::Began { producer, .. } => {
                into.i64(producer.id.0);
                into.i64(i64::from(producer.epoch.0));
            }
            TransactionAction::OffsetsSent { offsets, .. }
            | TransactionAction::OffsetsOverwritten { offsets, .. }
            | TransactionAction::InputEnded { ends: offsets, .. } => {
                for offset in offsets.values() {
                    into.i64(offset.0);
                }
            }
            TransactionAction::OffsetsFetched { offsets } => {
                for (offset, _) in offsets.values().flatten() {
                    into.i64(offset.0);
                }
            }
            TransactionAction::InitInvoked { .. }
            | TransactionAction::CommitInvoked
            | TransactionAction::Committed
            | TransactionAction::CommitRejected { .. }
            | TransactionAction::AbortInvoked
            | TransactionAction::Aborted
            | TransactionAction::Failed { .. }
            | TransactionAction::ReadsCommitted { .. }
            | TransactionAction::OffsetFetchInvoked { .. }
            | TransactionAction::Ended
            | TransactionAction::FinalReadCompleted => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_name_round_trips_through_offset_metadata() {
        let name = TransactionName { client: 3, number: 17 };
        assert_eq!(TransactionName::parse(&name.to_string()), Some(name));
        assert_eq!(["", "3.17", "T3"].map(TransactionName::parse), [None; 3]);
    }
}
