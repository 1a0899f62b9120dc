//! Pure. What became of a record or of one attempt to send it: appended, certainly not, or nobody knows.
//!
//! The three are kept apart because a checker, and a careful application, must: a record that was *refused* will never be
//! read by anybody, one whose fate is *unknown* may be. Driven by `producer` and its machines.

use crate::error::ClientError;
use protocol::error_code::ErrorCode;
use protocol::ids::{Offset, PartitionIndex, TopicId, WallMillis};

/// Where an acknowledged record lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The id of the topic that has it, which tells it from another topic that had or gets its name; zero where the cluster has
    /// no ids.
    pub topic_id: TopicId,
    /// The partition that it was sent to.
    pub partition: PartitionIndex,
    /// Its offset. Nothing with `acks=0`, and when the broker only remembers that it has appended it (error 46).
    pub offset: Option<Offset>,
    /// The leader's time of the append, for topics with `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<WallMillis>,
}

/// What is known of a record that was not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProduceErrorKind {
    /// It is in no log and will never be: it was not sent, or the leader refused it before appending.
    Rejected,
    /// It may be in the log, now or later: an attempt was sent, and no answer told of its fate.
    Unknown,
}

/// Why a record was not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {cause}", match kind { ProduceErrorKind::Rejected => "refused", ProduceErrorKind::Unknown => "fate unknown" })]
pub struct ProduceError {
    /// What is known of the record.
    pub kind: ProduceErrorKind,
    /// The error that ended the last attempt, or that came before the first.
    pub cause: ClientError,
}

impl ProduceError {
    /// A record that was never sent.
    pub fn rejected(cause: ClientError) -> Self {
        Self { kind: ProduceErrorKind::Rejected, cause }
    }

    /// Whether the record is certainly in no log.
    pub fn is_rejected(&self) -> bool {
        self.kind == ProduceErrorKind::Rejected
    }
}

/// How one attempt to send a batch ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptResult {
    /// The leader has it.
    Appended {
        /// The offset of its first record, if the leader said.
        base_offset: Option<Offset>,
        /// The leader's time of the append, if that is the topic's timestamp.
        log_append_time: Option<WallMillis>,
    },
    /// It is not known to be appended.
    Failed(AttemptFailure),
}

/// Why an attempt failed, and what follows from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptFailure {
    /// Whether this attempt may have appended the batch all the same.
    pub may_be_appended: bool,
    /// What to do with the batch.
    pub action: RetryAction,
    /// The error itself.
    pub cause: ClientError,
}

/// What to do with a batch after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryAction {
    /// Send the same bytes again, until the delivery timeout.
    Retry,
    /// Tell the caller.
    Fail,
    /// The leader misses batches that come before this one: it cannot accept it under this producer epoch.
    SequenceGap,
    /// The leader holds a later producer epoch: nothing more can be sent under this producer id.
    Fenced,
}

/// Judges an error that the connection gave.
pub fn classify_error(cause: ClientError) -> AttemptResult {
    if let Some(code) = cause.code() {
        return classify_code(code, cause);
    }
    let action = if cause.is_retriable() { RetryAction::Retry } else { RetryAction::Fail };
    AttemptResult::Failed(AttemptFailure { may_be_appended: !cause.is_unsent(), action, cause })
}

/// Judges an error that the leader answered with for one partition.
///
/// Certain not to be appended is what Kafka's broker says before it touches the log (`ReplicaManager.appendRecords`,
/// `Partition.appendRecordsToLeader`, `ProducerAppendInfo`). `NOT_LEADER_OR_FOLLOWER` is not among it: a leader that steps down
/// while a batch waits for its replicas answers the same.
pub fn classify_code(code: ErrorCode, cause: ClientError) -> AttemptResult {
    let rejected =
        |action| AttemptResult::Failed(AttemptFailure { may_be_appended: false, action, cause: cause.clone() });
    match code {
        ErrorCode::DuplicateSequenceNumber => AttemptResult::Appended { base_offset: None, log_append_time: None },
        ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId => rejected(RetryAction::SequenceGap),
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced | ErrorCode::InvalidProducerIdMapping => {
            rejected(RetryAction::Fenced)
        }
        ErrorCode::NotEnoughReplicas | ErrorCode::CorruptMessage | ErrorCode::LeaderNotAvailable => {
            rejected(RetryAction::Retry)
        }
        ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::InvalidRecord
        | ErrorCode::InvalidTimestamp
        | ErrorCode::InvalidRequiredAcks
        | ErrorCode::InvalidRequest
        | ErrorCode::InvalidTopicException
        | ErrorCode::InvalidTxnState
        | ErrorCode::PolicyViolation
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed
        | ErrorCode::UnsupportedForMessageFormat
        | ErrorCode::UnsupportedCompressionType
        | ErrorCode::UnsupportedVersion => rejected(RetryAction::Fail),
        // From the wire: whatever else there is may have come after the append.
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
            AttemptResult::Appended { .. } => panic!("{code} counts as appended"),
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
