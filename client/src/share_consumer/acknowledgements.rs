//! Pure. The acknowledgements that one request carries for one partition, and what an error says about their effect.

use crate::{ClientError, PartitionName};
use collections::SortedMap;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, Offset, TopicId, TopicPartition};
use protocol::share::AcknowledgeType;

/// Whether acknowledgements took effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AcknowledgementOutcome {
    /// The leader has applied them. It does not deliver an accepted or rejected record again.
    Confirmed,
    /// They had no effect, for example because a lock had expired or the share session was lost.
    Refused(ClientError),
    /// They may have taken effect, or may still do so.
    Unknown(ClientError),
}

impl AcknowledgementOutcome {
    /// Returns the error, unless the acknowledgements are confirmed.
    pub fn error(&self) -> Option<&ClientError> {
        match self {
            Self::Confirmed => None,
            Self::Refused(error) | Self::Unknown(error) => Some(error),
        }
    }

    /// Classifies the result of one attempt. Only the checks that precede the leader's write prove a refusal: even
    /// `NOT_LEADER_OR_FOLLOWER` may follow a write that was stored (`SharePartition.fetchPersisterError`).
    pub(super) fn of(result: Result<(), ClientError>) -> Self {
        const BEFORE_WRITE: [ErrorCode; 8] = [
            ErrorCode::InvalidRecordState,
            ErrorCode::InvalidRequest,
            ErrorCode::ShareSessionNotFound,
            ErrorCode::InvalidShareSessionEpoch,
            ErrorCode::ShareSessionLimitReached,
            ErrorCode::GroupAuthorizationFailed,
            ErrorCode::TopicAuthorizationFailed,
            ErrorCode::UnsupportedVersion,
        ];
        let Err(error) = result else { return Self::Confirmed };
        match error.is_unsent() || error.code().is_some_and(|code| BEFORE_WRITE.contains(&code)) {
            true => Self::Refused(error),
            false => Self::Unknown(error),
        }
    }
}

/// The result of acknowledgements in one partition. A leader applies all of them or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcknowledgementResult {
    /// The partition of the records.
    pub partition: PartitionName,
    /// The id that the topic had when the records were fetched.
    pub topic_id: TopicId,
    /// The acknowledgement of each record that a poll returned.
    pub offsets: SortedMap<Offset, AcknowledgeType>,
    /// Whether they took effect.
    pub outcome: AcknowledgementOutcome,
}

/// Consecutive offsets with one acknowledgement. `last` is inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AcknowledgedRange {
    pub first: Offset,
    pub last: Offset,
    pub kind: AcknowledgeType,
}

/// Acknowledgements of distinct offsets of one partition, which succeed or fail together.
#[derive(Clone, Debug)]
pub(super) struct Acknowledgements {
    pub tp: TopicPartition,
    pub name: PartitionName,
    /// Those of the application.
    pub offsets: SortedMap<Offset, AcknowledgeType>,
    /// Those of acquired offsets that no poll returns, in order. A gap can be too long to list its offsets.
    pub skipped: Vec<AcknowledgedRange>,
    /// Set by a commit. Other acknowledgements get one attempt.
    pub retry_until: Option<MonotonicMillis>,
    /// The error of an earlier attempt, which may have taken effect.
    pub earlier_error: Option<ClientError>,
    /// The place of the result among those that a commit waits for.
    pub result_index: Option<usize>,
}

impl Acknowledgements {
    pub fn new(tp: TopicPartition, name: PartitionName, skipped: Vec<AcknowledgedRange>) -> Self {
        Self {
            tp,
            name,
            offsets: SortedMap::new(),
            skipped,
            retry_until: None,
            earlier_error: None,
            result_index: None,
        }
    }

    /// Returns whether an acknowledgement of `offset` can join these.
    pub fn can_add(&self, offset: Offset) -> bool {
        self.skipped.is_empty() && self.earlier_error.is_none() && !self.offsets.contains_key(&offset)
    }

    pub fn has_renewal(&self) -> bool {
        self.offsets.values().any(|kind| *kind == AcknowledgeType::Renew)
    }

    /// Returns the batches of the request, in offset order.
    pub fn ranges(&self) -> Vec<AcknowledgedRange> {
        let mut ranges = self.skipped.clone();
        for (&offset, &kind) in &self.offsets {
            match ranges.last_mut() {
                Some(range) if range.kind == kind && range.last.plus(1) == offset => range.last = offset,
                _ => ranges.push(AcknowledgedRange { first: offset, last: offset, kind }),
            }
        }
        ranges
    }

    /// Returns the result, given the `outcome` of the last attempt.
    pub fn result(&self, outcome: AcknowledgementOutcome) -> AcknowledgementResult {
        let outcome = match (outcome, &self.earlier_error) {
            (AcknowledgementOutcome::Refused(_), Some(earlier)) => AcknowledgementOutcome::Unknown(earlier.clone()),
            (outcome, _) => outcome,
        };
        let partition = self.name.clone();
        let offsets = self.offsets.clone();
        AcknowledgementResult { partition, topic_id: self.tp.topic_id, offsets, outcome }
    }
}
