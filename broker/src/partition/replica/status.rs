//! What a replica reports about itself: to metrics and checkpoints, to the controller, and in its
//! summary to the requests that cannot have its lock.

use super::{Partition, Replica};
use crate::partition::state::ReplicaRole;
use crate::partition::summary::ReplicaSummary;
use protocol::ids::{LeaderEpoch, Offset};
use protocol::internal::{EPOCHS_MAX, LogExtent};

/// A snapshot of a replica's role, offsets and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Whether the replica is the leader.
    pub is_leader: bool,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The offset of the first retained record that the replica knows of.
    pub log_start_offset: Offset,
    /// The offset after the last committed record.
    pub high_watermark: Offset,
    /// The offset after the last record.
    pub log_end_offset: Offset,
    /// The total size of the segments in bytes.
    pub size: u64,
}

impl Replica {
    /// Returns a consistent snapshot of the replica's role, offsets and size.
    pub fn status(&self) -> ReplicaStatus {
        ReplicaStatus {
            is_leader: self.state.is_leader(),
            leader_epoch: self.state.leader_epoch(),
            log_start_offset: self.log_start_offset().unwrap_or(self.state.local_start_offset()),
            high_watermark: self.state.high_watermark(),
            log_end_offset: self.state.log_end_offset(),
            size: self.log.size(),
        }
    }

    /// Returns the extent of the log, which the controller uses to find the most complete replica.
    pub fn extent(&self) -> LogExtent {
        let end = self.log.log_end_offset();
        let epochs = self.log.epochs();
        let newest = &epochs[epochs.len().saturating_sub(EPOCHS_MAX)..];
        LogExtent {
            last_epoch: self.log.epoch_for(end.plus(-1)),
            end,
            epochs: newest.iter().map(|entry| (entry.leader_epoch, entry.start_offset)).collect(),
            high_watermark: self.state.high_watermark(),
        }
    }

    /// Brings the shared summary and the broker's count of producer ids up to date.
    pub(super) fn publish_summary(&mut self) {
        self.producer_share.set(self.log.producers().count());
        let summary = self.summary();
        if summary != self.published {
            if summary.tiered_start != self.published.tiered_start {
                self.emit_tier();
            }
            self.published = summary;
            *self.shared.summary.lock() = summary;
        }
    }

    fn summary(&self) -> ReplicaSummary {
        let state = &self.state;
        ReplicaSummary {
            is_leader: state.is_leader(),
            awaits_first_leadership: matches!(state.role(), ReplicaRole::Follower | ReplicaRole::BecomingLeader(_))
                && state.leader_epoch() <= LeaderEpoch(0),
            throttled: self.throttled,
            leader_epoch: state.leader_epoch(),
            tiered_start: self.tiered_start(),
            log_start_offset: self.earliest_offset(),
            last_stable_offset: self.log.last_stable_offset(state.high_watermark()),
            high_watermark: state.high_watermark(),
            log_generation: self.activity.generation(),
        }
    }
}

impl Partition {
    /// Returns the replica as it was before the hold in progress. A replica whose lock is lost does not lead.
    pub(crate) fn summary(&self) -> ReplicaSummary {
        let mut summary = *self.shared.summary.lock();
        summary.is_leader &= !self.replica.is_lost();
        summary
    }

    /// Returns whether the replica is about to be the first leader: it has seen no later leader epoch, and responds.
    pub fn awaits_first_leadership(&self) -> bool {
        self.summary().awaits_first_leadership && self.is_responsive()
    }
}
