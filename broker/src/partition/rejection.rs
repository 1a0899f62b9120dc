//! Pure. The reasons why a replica rejects a request, and their Kafka error codes.
//!
//! [`super::state`] makes the decisions, and the handlers respond with these codes.

use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset};

/// The code with which a leader says to a follower that it was too busy to look at its fetch. A follower gets it for no
/// other reason.
pub const NOT_READ: ErrorCode = ErrorCode::OffsetNotAvailable;

/// The reason why a produce is rejected before anything is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendRejection {
    /// This replica is not the leader (`NOT_LEADER_OR_FOLLOWER`).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The request has acks=all and the ISR is too small (`NOT_ENOUGH_REPLICAS`).
    #[error("{in_sync} replicas are in sync, of {effective_min_isr} that are needed")]
    NotEnoughReplicas {
        /// The size of the ISR.
        in_sync: usize,
        /// The required size of the ISR.
        effective_min_isr: usize,
    },
    /// The log is offline (`KAFKA_STORAGE_ERROR`).
    #[error("the log is offline")]
    Offline,
    /// The last records are being copied to another log directory (`KAFKA_STORAGE_ERROR`).
    #[error("the log is moving to another log directory")]
    Frozen,
    /// A call on the log's disk has been blocked for a second (`KAFKA_STORAGE_ERROR`). A producer's batch waits instead.
    #[error("the log directory does not respond")]
    Stalled,
    /// The batch is a producer's first, and the broker has no room for its state (`POLICY_VIOLATION`). A retry would
    /// not help, because producers expire only after hours.
    #[error(
        "the partition has {producers} producer ids and the broker has reached gregor.producer.ids.max: reuse \
         producers, raise that limit, or lower producer.id.expiration.ms"
    )]
    TooManyProducers {
        /// The number of producer ids in the partition.
        producers: usize,
    },
    /// A batch would open a transaction without a valid verification guard (`INVALID_TXN_STATE`).
    #[error("the partition is not verified to be in the transaction")]
    Unverified,
    /// A producer has written to a mirror (`POLICY_VIOLATION`).
    #[error("the topic is a mirror: write to its source, or run `gregor mirror promote`")]
    Mirror,
    /// A copier has written to another topic (`POLICY_VIOLATION`).
    #[error("the topic is not a mirror, or has been promoted")]
    NotMirror,
    /// A copier's batches would not keep their offsets (`OFFSET_OUT_OF_RANGE`).
    #[error("the batches do not start at the log end offset {log_end_offset}")]
    NotAtLogEnd {
        /// The offset at which they must start.
        log_end_offset: Offset,
    },
    /// A copier has asked for the end of the log, which a failover could still change (`OFFSET_NOT_AVAILABLE`).
    #[error("the last batch is not committed yet")]
    EndNotCommitted,
    /// The leader of a tiered mirror cannot tell a copier its log start offset (`OFFSET_NOT_AVAILABLE`).
    #[error("the leader has not read the manifest in tiered storage yet")]
    StartUnknown,
    /// The object store has records at the next offsets, or may have because all replicas were down
    /// (`KAFKA_STORAGE_ERROR`).
    #[error("the object store may have records that the log lacks: run `gregor doctor`")]
    BehindStore,
    /// The leader is about to find that out, so a produce waits (`KAFKA_STORAGE_ERROR`).
    #[error("the leader is comparing its log with the object store")]
    ReadingStore,
}

impl AppendRejection {
    /// Returns the error code that Kafka uses (`Partition.appendRecordsToLeader`).
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
            Self::Offline | Self::Frozen | Self::Stalled | Self::BehindStore | Self::ReadingStore => {
                ErrorCode::KafkaStorageError
            }
            Self::TooManyProducers { .. } => ErrorCode::PolicyViolation,
            Self::Unverified => ErrorCode::InvalidTxnState,
            Self::Mirror | Self::NotMirror => ErrorCode::PolicyViolation,
            Self::NotAtLogEnd { .. } => ErrorCode::OffsetOutOfRange,
            Self::EndNotCommitted | Self::StartUnknown => ErrorCode::OffsetNotAvailable,
        }
    }
}

/// The reason why a DeleteRecords request fails for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteRecordsError {
    /// This replica is not, or is no longer, the leader (`NOT_LEADER_OR_FOLLOWER`).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// `cleanup.policy` does not contain `delete` (`POLICY_VIOLATION`).
    #[error("the topic's cleanup.policy does not include delete")]
    Compacted,
    /// The offset is negative or above the high watermark (`OFFSET_OUT_OF_RANGE`).
    #[error("offset {offset} is not between 0 and the high watermark {high_watermark}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The leader's high watermark.
        high_watermark: Offset,
    },
    /// The low watermark did not reach the offset before the deadline (`REQUEST_TIMED_OUT`).
    #[error("not every replica deleted the records in time")]
    TimedOut,
    /// The log is offline, or its start offset could not be checkpointed (`KAFKA_STORAGE_ERROR`).
    #[error("the log is offline, or its disk is full")]
    Offline,
}

impl DeleteRecordsError {
    /// Returns the error code that Kafka uses (`Partition.deleteRecordsOnLeader`, `DelayedDeleteRecords`).
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotLeaderOrFollower,
            Self::Compacted => ErrorCode::PolicyViolation,
            Self::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::TimedOut => ErrorCode::RequestTimedOut,
            Self::Offline => ErrorCode::KafkaStorageError,
        }
    }
}

/// The reason why a fetch or an offset lookup is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchRejection {
    /// The sender's leader epoch is older than this replica's (`FENCED_LEADER_EPOCH`).
    #[error("leader epoch {requested} is fenced by {current}")]
    FencedLeaderEpoch {
        /// The leader epoch in the request.
        requested: LeaderEpoch,
        /// This replica's leader epoch.
        current: LeaderEpoch,
    },
    /// The sender's leader epoch is newer than this replica's (`UNKNOWN_LEADER_EPOCH`).
    #[error("leader epoch {requested} is newer than the current leader epoch {current}")]
    UnknownLeaderEpoch {
        /// The leader epoch in the request.
        requested: LeaderEpoch,
        /// This replica's leader epoch.
        current: LeaderEpoch,
    },
    /// The request requires the leader, and this replica is not the leader (`NOT_LEADER_OR_FOLLOWER`).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// This follower has no lease, or is about to truncate its log, so it serves no consumers
    /// (`NOT_LEADER_OR_FOLLOWER`).
    #[error("this follower is not in sync with the leader")]
    NotInSync,
    /// The fetching broker is not in the partition's assignment, according to this leader's metadata.
    #[error("broker {follower} is not known as a replica")]
    UnknownReplica {
        /// The id of the fetching broker.
        follower: BrokerId,
        /// Whether the request included the current leader epoch.
        has_leader_epoch: bool,
    },
    /// The fetch comes from an earlier incarnation of the follower (`NOT_LEADER_OR_FOLLOWER`, KIP-903).
    #[error("broker {follower} fetched with a stale broker epoch")]
    StaleBrokerEpoch {
        /// The id of the fetching broker.
        follower: BrokerId,
    },
    /// The offset is outside the log, or the last fetched epoch has no end offset (`OFFSET_OUT_OF_RANGE`).
    #[error("offset {offset} is outside {log_start_offset} to {log_end_offset}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: Offset,
        /// The offset of the first retained record.
        log_start_offset: Offset,
        /// The offset after the last record.
        log_end_offset: Offset,
    },
    /// The offset may exist, but this replica's high watermark has not reached it (`OFFSET_NOT_AVAILABLE`, KIP-207,
    /// KIP-392).
    #[error("offset {offset} is not available yet: the high watermark is {high_watermark}")]
    OffsetNotAvailable {
        /// The requested offset.
        offset: Offset,
        /// This replica's high watermark.
        high_watermark: Offset,
    },
    /// The answer needs the object store, which has failed or not responded yet (`KAFKA_STORAGE_ERROR`).
    #[error("tiered storage is unavailable")]
    RemoteUnavailable,
    /// The log is offline (`KAFKA_STORAGE_ERROR`).
    #[error("the log is offline")]
    Offline,
}

impl FetchRejection {
    /// Returns the error code that Kafka uses (`Partition.fetchRecords`).
    pub fn error_code(self) -> ErrorCode {
        match self {
            Self::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::UnknownLeaderEpoch { .. } | Self::UnknownReplica { has_leader_epoch: true, .. } => {
                ErrorCode::UnknownLeaderEpoch
            }
            Self::NotLeader
            | Self::NotInSync
            | Self::UnknownReplica { has_leader_epoch: false, .. }
            | Self::StaleBrokerEpoch { .. } => ErrorCode::NotLeaderOrFollower,
            Self::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            Self::OffsetNotAvailable { .. } => ErrorCode::OffsetNotAvailable,
            Self::Offline | Self::RemoteUnavailable => ErrorCode::KafkaStorageError,
        }
    }
}
