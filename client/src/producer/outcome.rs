//! Pure. The outcome of a record or of one send attempt: appended, definitely not appended, or unknown.
//!
//! A history checker, like a careful application, must distinguish the three: a *rejected* record will never be
//! consumed, but a record with an *unknown* outcome may be.

use crate::ClientError;
use protocol::error_code::ErrorCode;
use protocol::ids::{Offset, PartitionIndex, TopicId, WallMillis};

/// The position of an acknowledged record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The topic id, which distinguishes the topic from an earlier or later one with the same name; zero if the cluster
    /// has no topic ids. Before Produce v13, which transactions of version 1 never use, it is the id in the client's
    /// metadata and may be stale.
    pub topic_id: TopicId,
    /// The partition to which the record was sent.
    pub partition: PartitionIndex,
    /// The record's offset. `None` with `acks=0`, and after `DUPLICATE_SEQUENCE_NUMBER` (error 46), which carries no
    /// offset.
    pub offset: Option<Offset>,
    /// The leader's append time, for topics with `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<WallMillis>,
}

/// Whether a record that was not acknowledged may be in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProduceErrorKind {
    /// The record is not in the log and never will be: it was not sent, or the leader rejected it before the append.
    Rejected,
    /// The record may be in the log, now or later: it was sent, and no response confirmed or ruled out the append.
    Unknown,
}

/// The error for a record that was not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {cause}", match kind { ProduceErrorKind::Rejected => "refused", ProduceErrorKind::Unknown => "outcome unknown" })]
pub struct ProduceError {
    /// Whether the record may have been appended.
    pub kind: ProduceErrorKind,
    /// The error of the last attempt, or the error that prevented the first attempt.
    pub cause: ClientError,
}

impl ProduceError {
    /// Creates the error for a record that was never sent.
    pub fn rejected(cause: ClientError) -> Self {
        Self { kind: ProduceErrorKind::Rejected, cause }
    }

    /// Returns whether the record was definitely not appended.
    pub fn is_rejected(&self) -> bool {
        self.kind == ProduceErrorKind::Rejected
    }
}

/// The result of one attempt to send a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptResult {
    /// The leader appended the batch.
    Appended {
        /// The offset of the first record, if the leader returned it.
        base_offset: Option<Offset>,
        /// The leader's append time, if the topic uses `LogAppendTime`.
        log_append_time: Option<WallMillis>,
    },
    /// The append was not confirmed.
    Failed(AttemptFailure),
}

/// The cause of a failed attempt, and the action that it requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptFailure {
    /// Whether this attempt may have appended the batch despite the error.
    pub may_be_appended: bool,
    /// The action to take for the batch.
    pub action: RetryAction,
    /// The underlying error.
    pub cause: ClientError,
}

/// The action for a batch after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryAction {
    /// Resend the same bytes, until the delivery timeout.
    Retry,
    /// Report the error to the caller.
    Fail,
    /// The leader is missing earlier sequence numbers, so it cannot accept the batch in this producer epoch.
    SequenceGap,
    /// The leader has a later producer epoch, so this producer id can no longer be used.
    Fenced,
}

/// Classifies an error that the connection returned.
pub fn classify_error(cause: ClientError) -> AttemptResult {
    if let Some(code) = cause.code() {
        return classify_code(code, cause);
    }
    let action = if cause.is_retriable() { RetryAction::Retry } else { RetryAction::Fail };
    AttemptResult::Failed(AttemptFailure { may_be_appended: !cause.is_unsent(), action, cause })
}

/// Classifies the error code that the leader returned for one partition.
///
/// Only errors that Kafka's broker raises before it writes to the log rule out an append
/// (`ReplicaManager.appendRecords`, `Partition.appendRecordsToLeader`, `ProducerAppendInfo`). `NOT_LEADER_OR_FOLLOWER`
/// does not: a leader also returns it if it steps down while an appended batch waits for replication.
pub fn classify_code(code: ErrorCode, cause: ClientError) -> AttemptResult {
    let rejected =
        |action| AttemptResult::Failed(AttemptFailure { may_be_appended: false, action, cause: cause.clone() });
    match code {
        ErrorCode::DuplicateSequenceNumber => AttemptResult::Appended { base_offset: None, log_append_time: None },
        ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId => rejected(RetryAction::SequenceGap),
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping => {
            rejected(RetryAction::Fenced)
        }
        ErrorCode::NotEnoughReplicas
        | ErrorCode::ConcurrentTransactions
        | ErrorCode::CorruptMessage
        | ErrorCode::LeaderNotAvailable => rejected(RetryAction::Retry),
        ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidRecord
        | ErrorCode::InvalidTimestamp
        | ErrorCode::InvalidRequiredAcks
        | ErrorCode::InvalidRequest
        | ErrorCode::InvalidTopicException
        | ErrorCode::InvalidTxnState
        | ErrorCode::TransactionAbortable
        | ErrorCode::PolicyViolation
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed
        | ErrorCode::UnsupportedForMessageFormat
        | ErrorCode::UnsupportedCompressionType
        | ErrorCode::UnsupportedVersion => rejected(RetryAction::Fail),
        // Any other error code from the wire may have been raised after the append.
        _ => {
            let action = if code.is_retriable() { RetryAction::Retry } else { RetryAction::Fail };
            AttemptResult::Failed(AttemptFailure { may_be_appended: true, action, cause })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classified(code: ErrorCode) -> (bool, RetryAction) {
        match classify_code(code, ClientError::Broker { code, message: None }) {
            AttemptResult::Failed(failure) => (failure.may_be_appended, failure.action),
            AttemptResult::Appended { .. } => panic!("{code} is classified as appended"),
        }
    }

    #[test]
    fn error_code_rules_out_append_only_when_raised_before_it() {
        assert_eq!(classified(ErrorCode::NotEnoughReplicas), (false, RetryAction::Retry));
        assert_eq!(classified(ErrorCode::NotEnoughReplicasAfterAppend), (true, RetryAction::Retry));
        assert_eq!(classified(ErrorCode::NotLeaderOrFollower), (true, RetryAction::Retry));
        assert_eq!(classified(ErrorCode::RequestTimedOut), (true, RetryAction::Retry));
        assert_eq!(classified(ErrorCode::MessageTooLarge), (false, RetryAction::Fail));
        assert_eq!(classified(ErrorCode::UnknownServerError), (true, RetryAction::Fail));
        assert_eq!(classified(ErrorCode::OutOfOrderSequenceNumber), (false, RetryAction::SequenceGap));
        assert_eq!(classified(ErrorCode::InvalidProducerEpoch), (false, RetryAction::Fenced));
    }

    #[test]
    fn duplicate_sequence_number_counts_as_appended() {
        let cause = ClientError::Broker { code: ErrorCode::DuplicateSequenceNumber, message: None };
        assert!(matches!(
            classify_code(ErrorCode::DuplicateSequenceNumber, cause),
            AttemptResult::Appended { base_offset: None, .. }
        ));
    }

    #[test]
    fn closed_connection_rules_out_append_only_when_request_was_unsent() {
        let closed = |sent| {
            let cause = crate::CloseCause::Peer;
            classify_error(ClientError::Closed { address: "b1:9092".to_owned(), cause, sent })
        };
        assert!(matches!(
            closed(false),
            AttemptResult::Failed(AttemptFailure { may_be_appended: false, action: RetryAction::Retry, .. })
        ));
        assert!(matches!(
            closed(true),
            AttemptResult::Failed(AttemptFailure { may_be_appended: true, action: RetryAction::Retry, .. })
        ));
    }
}
