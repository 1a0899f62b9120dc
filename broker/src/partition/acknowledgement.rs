//! Pure. When the leader acknowledges a batch that it has appended.
//!
//! | `acks` | The response waits | It is an error if |
//! |---|---|---|
//! | 0 | There is no response | |
//! | 1 | For the flush, if `flush.messages` has started one | The log is truncated or goes offline first |
//! | all | Until the high watermark has passed the batch | It times out, the leader steps down or the log fails first |
//!
//! If the ISR falls below `min.insync.replicas` after the append, the high watermark stops. The produce then waits for
//! a larger ISR, or times out. It does not fail with [`AckError::NotEnoughReplicasAfterAppend`].
//!
//! The invariant `acknowledged_is_replicated` checks these decisions.

use super::activity::LogActivity;
use super::state::PartitionState;
use protocol::error_code::ErrorCode;
use protocol::ids::Offset;
use runtime::mutant;

/// The producer's `acks` setting, which determines when the broker responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// The broker sends no response (0).
    None,
    /// The broker responds once the leader has appended the batch (1).
    Leader,
    /// The broker responds once all in-sync replicas have the batch (-1).
    All,
}

impl Acks {
    /// Parses the wire value. Returns `None` for a value that Kafka does not define (`INVALID_REQUIRED_ACKS`).
    pub fn from_wire(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::All),
            _ => None,
        }
    }
}

/// The reason why an appended batch is not acknowledged. The batch may still be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AckError {
    /// The replica has stopped leading since the append (`NOT_LEADER_OR_FOLLOWER`).
    #[error("the leader stepped down before the batch was committed")]
    NotLeader,
    /// The batch is committed, but the ISR is below `min.insync.replicas` (`NOT_ENOUGH_REPLICAS_AFTER_APPEND`).
    #[error("too few replicas are in sync")]
    NotEnoughReplicasAfterAppend,
    /// The batch was not committed before the deadline (`REQUEST_TIMED_OUT`).
    #[error("the batch was not committed in time")]
    TimedOut,
    /// The log is offline (`KAFKA_STORAGE_ERROR`).
    #[error("the log went offline before the batch was committed")]
    Offline,
}

impl AckError {
    /// Returns the error code that Kafka uses (`Partition.checkEnoughReplicasReachOffset`, `DelayedProduce`).
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
            Self::TimedOut => ErrorCode::RequestTimedOut,
            Self::Offline => ErrorCode::KafkaStorageError,
        }
    }
}

/// What the leader does for a producer right after the append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckDecision {
    /// The producer expects no response.
    Never,
    /// The leader's own copy is enough. If the append has started a flush, the response waits for [`FlushWait`].
    AfterFlush,
    /// The batch is committed already: it is a retry, or the leader is alone in the ISR.
    Now,
    /// The produce waits in the purgatory for [`CommitStatus::result_for`].
    AfterCommit,
}

/// What a leader knows about the replication of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitStatus {
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// Whether the maximal ISR meets `min.insync.replicas`.
    pub has_enough_replicas: bool,
}

impl CommitStatus {
    /// Reads the status from the leader's state.
    pub fn of(state: &PartitionState) -> Self {
        Self { high_watermark: state.high_watermark(), has_enough_replicas: state.may_acknowledge() }
    }

    /// Decides on a batch that has just been appended, and whose records are below `end`.
    #[mutant("ack-before-replication", is_safe => self.has_enough_replicas)]
    pub fn decide(self, acks: Acks, end: Offset) -> AckDecision {
        let is_safe = self.result_for(end) == Some(Ok(()));
        match acks {
            Acks::None => AckDecision::Never,
            Acks::Leader => AckDecision::AfterFlush,
            Acks::All if is_safe => AckDecision::Now,
            Acks::All => AckDecision::AfterCommit,
        }
    }

    /// Returns the result of a produce with acks=all whose records are below `end`, or `None` while it must wait
    /// (`Partition.checkEnoughReplicasReachOffset`).
    #[mutant("ack-waits-for-next-record", self.high_watermark < end => self.high_watermark <= end)]
    pub fn result_for(self, end: Offset) -> Option<Result<(), AckError>> {
        if self.high_watermark < end {
            return None;
        }
        if !self.has_enough_replicas {
            return Some(Err(AckError::NotEnoughReplicasAfterAppend));
        }
        Some(Ok(()))
    }
}

/// Appended records that wait for their flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlushWait {
    /// The offset after the last record.
    pub end: Offset,
    /// The number of the log's truncations at the time of the append.
    pub truncations: u64,
}

impl FlushWait {
    /// Returns the result for a log that is online and durable below `recovery_point`, or `None` while the records
    /// must wait.
    pub fn result(self, activity: &LogActivity, recovery_point: Offset) -> Option<Result<(), AckError>> {
        if activity.generation().truncations != self.truncations {
            return Some(Err(AckError::NotLeader));
        }
        // If too few records followed the last flush to trigger another, they complete without one.
        if recovery_point >= self.end || !activity.is_flushing() {
            return Some(Ok(()));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acks_all_needs_high_watermark_and_enough_replicas() {
        let too_few = Some(Err(AckError::NotEnoughReplicasAfterAppend));
        for (high_watermark, has_enough_replicas, decision, result) in [
            (9, true, AckDecision::AfterCommit, None),
            (9, false, AckDecision::AfterCommit, None),
            (10, true, AckDecision::Now, Some(Ok(()))),
            (10, false, AckDecision::AfterCommit, too_few),
        ] {
            let status = CommitStatus { high_watermark: Offset(high_watermark), has_enough_replicas };
            assert_eq!(status.decide(Acks::All, Offset(10)), decision, "{status:?}");
            assert_eq!(status.result_for(Offset(10)), result, "{status:?}");
            assert_eq!(status.decide(Acks::Leader, Offset(10)), AckDecision::AfterFlush);
            assert_eq!(status.decide(Acks::None, Offset(10)), AckDecision::Never);
        }
    }

    #[test]
    fn flush_wait_ends_with_flush_and_fails_after_truncation() {
        let wait = FlushWait { end: Offset(10), truncations: 0 };
        let mut activity = LogActivity::default();
        assert_eq!(wait.result(&activity, Offset(9)), Some(Ok(())));
        assert!(activity.begin_flush());
        assert_eq!(wait.result(&activity, Offset(9)), None);
        assert_eq!(wait.result(&activity, Offset(10)), Some(Ok(())));
        activity.on_truncated();
        assert_eq!(wait.result(&activity, Offset(10)), Some(Err(AckError::NotLeader)));
    }
}
