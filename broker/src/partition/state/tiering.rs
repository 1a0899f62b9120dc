//! Pure. The election of an empty replica of a tiered partition.
//!
//! If all replicas were lost, or the topic was restored, the records are only in the object store. A leader that wrote
//! from offset 0 again would cut them off, so it first reads the manifest, and continues at its end.

use super::{PartitionState, ReplicaRole};
use protocol::ids::{LeaderEpoch, Offset};

impl PartitionState {
    /// Returns whether this replica is about to lead with no records, although an earlier leader may have had some.
    pub fn is_elected_without_history(&self) -> bool {
        matches!(self.role, ReplicaRole::BecomingLeader(_))
            && self.log_end_offset == Offset::ZERO
            && self.leader_epoch > LeaderEpoch(0)
    }

    /// Records that the log of such a replica now starts at `offset`. All earlier records were committed.
    pub fn on_history_adopted(&mut self, offset: Offset) {
        assert!(self.is_elected_without_history(), "{:?} ends at {}", self.role, self.log_end_offset);
        if let ReplicaRole::BecomingLeader(progress) = &mut self.role {
            progress.restart_at(offset);
        }
        self.local_start_offset = offset;
        self.log_end_offset = offset;
        self.high_watermark = runtime::mutated!("hw-below-local-start", offset, self.high_watermark);
        self.assert_invariants();
    }
}
