//! Pure. When a leader may skip a partition in a follower's fetches, and what those fetches still prove.
//!
//! `broker/src/partition/idle.rs` watches the condition.

use super::{FollowerFetch, PartitionState, ReplicaRole};
use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis};

impl PartitionState {
    /// Returns whether a repetition of this fetch would only show that the follower is alive: the leader has recorded
    /// it, the follower is in the ISR, and it has every record and knows that all are committed.
    pub fn is_idle_for(&self, fetch: &FollowerFetch, leader_epoch: LeaderEpoch) -> bool {
        let Some(progress) = self.follower_progress() else { return false };
        self.leader_epoch == leader_epoch
            && fetch.fetch_offset == self.log_end_offset
            && self.high_watermark == self.log_end_offset
            && fetch.high_watermark.is_none_or(|known| known >= self.high_watermark)
            && progress.isr().contains(&fetch.follower)
            && progress.has_recorded(fetch)
            && !self.asks_for_sync(fetch, false)
    }

    /// Records that a follower was caught up at its fetch at `fetched_at`, which the leader skipped because
    /// [`Self::is_idle_for`] held. An ISR expansion needs a fetch that was not skipped.
    pub fn on_idle_fetch(&mut self, follower: BrokerId, leader_epoch: LeaderEpoch, fetched_at: MonotonicMillis) {
        if let ReplicaRole::Leader(progress) = &mut self.role
            && self.leader_epoch == leader_epoch
        {
            progress.on_caught_up(follower, fetched_at);
        }
    }
}
