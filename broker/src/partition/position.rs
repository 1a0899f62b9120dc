//! Pure. The types that describe a fetch: its origin, its position and its result.
//!
//! The logic that uses them is in [`super::state`].

use super::isr::FollowerFetch;
use protocol::ids::{LeaderEpoch, Offset};

/// The consumer's `isolation.level`, which determines the visible records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    /// All records below the high watermark.
    #[default]
    ReadUncommitted,
    /// All records below the last stable offset, which excludes open transactions (KIP-98).
    ReadCommitted,
}

/// The sender of a fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchOrigin {
    /// A follower replica of the partition.
    Follower(FollowerFetch),
    /// A consumer client.
    Consumer {
        /// The consumer's isolation level.
        isolation: IsolationLevel,
        /// Whether only the leader may serve the fetch. True before version 11, which added follower fetching
        /// (KIP-392).
        leader_only: bool,
    },
}

/// The offset and the epochs in a fetch request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// The sender's current leader epoch, or `None` in old request versions (KIP-320).
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// The first offset to return.
    pub fetch_offset: Offset,
    /// The leader epoch of the preceding record, or `None` if there is no such record or the request version is old
    /// (KIP-595).
    pub last_fetched_epoch: Option<LeaderEpoch>,
}

/// The replica state that a follower sends in its next fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerPosition {
    /// The follower's current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The follower's log end offset.
    pub fetch_offset: Offset,
    /// The latest leader epoch in the log, if any.
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// The first offset that the local log still retains.
    pub log_start_offset: Offset,
    /// The part of that which a crash cannot undo. DeleteRecords waits for it, so the leader is told no more.
    pub stored_start_offset: Offset,
    /// The offset below which this replica knows all records to be committed.
    pub high_watermark: Offset,
    /// The offset below which the log is durable, unless `gregor.single.machine.sync.enable` is false.
    pub synced_offset: Option<Offset>,
}

/// The truncation that a follower applies to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truncation {
    /// Truncate the log so that it ends at this offset.
    To(Offset),
    /// Truncate the log fully and restart it at this offset.
    RestartAt(Offset),
    /// Leave the log unchanged.
    None,
}

/// A leader epoch and the offset after its last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The requested epoch, or the largest epoch below it in the log.
    pub leader_epoch: LeaderEpoch,
    /// The exclusive end offset of the epoch.
    pub end_offset: Offset,
}

/// The decision on how to serve a valid fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchPlan {
    /// Return no records: the sender's log diverges from this one at or before the given offset (KIP-595).
    Diverges(EpochEnd),
    /// Return records starting at the fetch offset.
    Read {
        /// The exclusive upper bound of the read.
        max_offset: Offset,
    },
}
