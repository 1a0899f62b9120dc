//! Pure. When a record counts only once it is synced, because replication cannot protect it from a power loss.
//!
//! Kafka never syncs before it commits (`UnifiedLog.append`), and relies on copies on other machines (KIP-966). While
//! the committed ISR lies on one machine, there are none. The leader then counts of each log only the synced part, both
//! for the high watermark and for a follower that is to join the ISR. Its own sync would not be enough: if it is fenced
//! first and returns late, another member is elected.
//!
//! Only the leader decides. A follower reports its synced offset in each fetch, and syncs when a response asks it to. So
//! a follower with older metadata can neither weaken the rule nor hold up the commits.
//!
//! A reassignment must not take away the last copy on another machine:
//!
//! - Its adding replicas do not count as such copies, because a cancellation removes them at once.
//! - If its target lies on one machine, the controller completes it only when the leader proposes the unchanged ISR
//!   (`controller/src/control/partitions.rs`). The leader does that once the target has synced all committed records.
//!
//! `base/metadata/src/image/machines.rs` says which brokers share a machine, and
//! `broker/src/partition/replica/flushing.rs` runs the syncs. The invariant `commits_survive_power_loss` checks the rule.

use super::{PartitionState, ReplicaRole};
use crate::event::IsrProposalReason;
use crate::partition::isr::{BrokerLookup, FollowerFetch, FollowerProgress, IsrProposal};
use protocol::ids::{BrokerId, Offset};
use runtime::mutant;

impl PartitionState {
    /// Records the offset below which the local log is durable, before a step that may commit records.
    pub fn on_synced(&mut self, synced_offset: Offset) {
        self.synced_offset = synced_offset;
    }

    /// Returns whether this replica leads, and counts a copy of a record only once it is synced.
    pub fn requires_sync(&self) -> bool {
        self.follower_progress().is_some_and(FollowerProgress::requires_sync)
    }

    /// Returns whether this leader must sync its own log. That includes records that were committed while the ISR
    /// still had a member on another machine.
    #[mutant("shrunk-isr-is-not-synced", self.synced_offset => self.synced_offset.max(self.high_watermark))]
    pub fn lacks_sync(&self) -> bool {
        self.requires_sync() && self.synced_offset < self.log_end_offset
    }

    /// Returns whether the response to a fetch must ask the follower to sync. `has_records` says whether it brings any.
    pub fn asks_for_sync(&self, fetch: &FollowerFetch, has_records: bool) -> bool {
        self.requires_sync() && fetch.synced_offset.is_some_and(|synced| has_records || synced < fetch.fetch_offset)
    }

    /// Returns the offset below which this leader's own copy counts.
    pub(super) fn counted_offset(&self) -> Offset {
        if self.requires_sync() { self.synced_offset.min(self.log_end_offset) } else { self.log_end_offset }
    }

    /// Decides whether records must be synced, after a change of the ISR, the assignment or the brokers.
    pub(super) fn decide_on_sync(&mut self, brokers: &impl BrokerLookup) {
        let is_completion_pending = self.is_completion_pending();
        let ReplicaRole::Leader(progress) = &mut self.role else { return };
        let lasting = progress.isr().iter().copied().filter(|member| !self.adding_replicas.contains(member));
        let requires_sync = is_completion_pending || brokers.must_sync(lasting);
        progress.set_requires_sync(requires_sync);
    }

    /// Returns whether the controller waits for this leader to complete a reassignment. Any other reassignment ends
    /// with the change that brings its last target replica into the ISR.
    fn is_completion_pending(&self) -> bool {
        let Some(progress) = self.follower_progress() else { return false };
        !self.removing_replicas.is_empty() && self.target_replicas().all(|replica| progress.isr().contains(&replica))
    }

    fn target_replicas(&self) -> impl Iterator<Item = BrokerId> {
        self.replicas.iter().copied().filter(|replica| !self.removing_replicas.contains(replica))
    }

    /// Proposes the unchanged ISR once the target of a waiting reassignment has synced all committed records.
    #[mutant("move-ends-before-sync", has_synced => true, in !has_synced)]
    pub(super) fn propose_completion(&mut self) -> Option<IsrProposal> {
        let progress = self.follower_progress()?;
        // A partition epoch that is ahead of the metadata may belong to another target.
        let knows_target = self.min_isr_ahead.is_none();
        if !self.is_completion_pending() || !knows_target || progress.is_in_flight() {
            return None;
        }

        // A new leader's high watermark may be behind the committed records, but the start of its epoch is not.
        let committed_to = self.high_watermark.max(progress.epoch_start());
        let synced_offset_of =
            |replica| if replica == self.local { self.counted_offset() } else { progress.counted_offset_of(replica) };
        let has_synced = self.target_replicas().all(|replica| synced_offset_of(replica) >= committed_to);
        if !has_synced {
            return None;
        }

        let ReplicaRole::Leader(progress) = &mut self.role else { return None };
        let isr = progress.isr().clone();
        Some(progress.propose(self.leader_epoch, self.partition_epoch, isr, IsrProposalReason::TargetSynced))
    }
}
