//! Pure. Fetching from followers (KIP-392): which replica may serve a fetch, and to which one a leader sends a consumer.
//!
//! A follower serves the records below its own high watermark. Unlike in Kafka, it does so only while its metadata has
//! it in the ISR. An unclean election removes it from the ISR in the record that starts the new leader epoch, so it
//! never serves discarded records in that epoch, however long its truncation takes. The rule also covers a log that is
//! being copied or repaired, and returns the consumers of a lagging follower to the leader.

use super::{FetchOrigin, FetchPosition, FetchRejection, PartitionState};
use protocol::ids::BrokerId;

#[instrumentation::mutate]
impl PartitionState {
    /// Checks that a fetch has the current leader epoch and that this replica may serve it.
    ///
    /// # Errors
    /// As for [`Self::check_epoch`], or `NotInSync`.
    pub fn check_position(&self, position: &FetchPosition, reader: &FetchOrigin) -> Result<(), FetchRejection> {
        let leader_only = !matches!(reader, FetchOrigin::Consumer { leader_only: false, .. });
        let requested = runtime::mutated!(
            "unfenced-fetch",
            position.current_leader_epoch,
            position
                .current_leader_epoch
                .filter(|epoch| *epoch == self.leader_epoch || !matches!(reader, FetchOrigin::Follower(_)))
        );
        self.check_epoch(requested, leader_only)?;
        if self.is_in_sync || self.is_leader() { Ok(()) } else { Err(FetchRejection::NotInSync) }
    }

    /// Returns the follower among `candidates` from which a consumer should fetch instead, if this replica is the
    /// leader in the consumer's leader epoch (`ReplicaManager.findPreferredReadReplica`).
    pub fn preferred_read_replica(&self, position: &FetchPosition, candidates: &[BrokerId]) -> Option<BrokerId> {
        self.check_epoch(position.current_leader_epoch, true).ok()?;
        let in_sync = self.follower_progress()?.most_caught_up(candidates, position.fetch_offset);
        runtime::mutated!(
            "redirect-outside-isr",
            in_sync,
            in_sync.or(candidates.iter().copied().find(|id| self.replicas.contains(id) && !self.isr().contains(id)))
        )
    }
}
