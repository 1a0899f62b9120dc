//! Pure. When a leader may commit the records that it has inherited from earlier leader epochs.
//!
//! Unclean recovery elects the log that ends in the latest leader epoch. Suppose that a leader of epoch 2 commits a
//! record of epoch 0, while a replica outside the ISR has one of epoch 1 at that offset. If all replicas then crash, that
//! one would be elected (Raft, figure 8).
//!
//! So if another leader may have written since an uncommitted record, the high watermark waits for one of two things:
//!
//! - The ISR has a record of the current epoch, as in Raft.
//! - The ISR has all inherited records, and the controller has stored that the epochs since the last of them are
//!   **abandoned**. This takes the place of Raft's empty entry, which would use up an offset.
//!
//! Kafka has no such rule, because it does not compare logs. A single failover skips no epoch, and waits for neither.

use super::{PartitionState, ReplicaRole};
use crate::partition::isr::{BrokerLookup, IsrProposal};
use protocol::ids::{LeaderEpoch, MonotonicMillis, Offset};

#[instrumentation::mutate]
impl PartitionState {
    /// Tells a replica that was just elected the leader epochs of its records, by their offsets.
    pub fn inherit(&mut self, epoch_for: impl Fn(Offset) -> Option<LeaderEpoch>) {
        // Epochs that were rebuilt from a compacted log may start above the high watermark.
        let has_skipped_epoch = self.high_watermark < self.log_end_offset
            && epoch_for(self.high_watermark).is_none_or(|written_in| written_in.next() < self.leader_epoch);
        let last_epoch = has_skipped_epoch.then(|| epoch_for(self.log_end_offset.plus(-1))).flatten();
        self.inherited_epoch = last_epoch.filter(|last_epoch| *last_epoch < self.leader_epoch);
    }

    /// Returns whether unclean recovery would keep the records below `end`, which the ISR has.
    pub(super) fn may_commit(&self, end: Offset) -> bool {
        let has_own_record = || self.follower_progress().is_some_and(|progress| end > progress.epoch_start());
        self.inherited_epoch.is_none() || self.replicas.len() == 1 || has_own_record()
    }

    /// Proposes to abandon the epochs after the last inherited record, once no clean election can lose that record.
    pub(super) fn propose_abandonment(
        &mut self,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> Option<IsrProposal> {
        let (inherited_epoch, replicated_to) = (self.inherited_epoch?, self.replicated_to(now, brokers)?);
        let ReplicaRole::Leader(progress) = &mut self.role else { return None };
        (replicated_to >= progress.epoch_start() && progress.may_propose(now)).then(|| {
            progress.propose(self.leader_epoch, self.partition_epoch, progress.isr().clone(), Some(inherited_epoch))
        })
    }
}
