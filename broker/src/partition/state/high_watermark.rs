//! Pure. The high watermark: the offset below which records are committed.
//!
//! Consumers read only below it, and an acks=all produce completes when it passes the batch. The leader tries to
//! advance it at the start of its epoch, after an append, a follower's fetch or a flush, after a change of the ISR, the
//! brokers or the topic's configuration, and at the periodic check of the ISR. A follower learns it from fetch
//! responses ([`PartitionState::on_follower_append`]).
//!
//! - `broker/src/partition/isr.rs` knows how much of the log each follower has.
//! - `broker/src/partition/state/flushed.rs` holds it back until a forced flush completes.
//! - `broker/src/partition/state/one_machine.rs` counts only synced records while the ISR lies on one machine.
//! - `broker/src/partition/purgatory.rs` holds the requests that wait for it.
//! - `broker/src/partition/replica/high_watermark.rs` completes them when it has advanced.
//! - `broker/src/replica_manager/checkpoints.rs` writes it to disk, as a hint for the next start.

use super::PartitionState;
use crate::partition::isr::BrokerLookup;
use protocol::ids::{MonotonicMillis, Offset};
use runtime::mutant;

impl PartitionState {
    /// Commits the records that enough replicas have, and returns the high watermark if it advanced
    /// (`Partition.maybeIncrementLeaderHW`).
    #[mutant(
        "hw-waits-for-first-append",
        self.high_watermark >= self.log_end_offset
            => self.high_watermark.max(progress.epoch_start()) >= self.log_end_offset
    )]
    #[mutant("hw-below-minisr", progress.isr().len() < self.effective_min_isr() => false)]
    pub(super) fn advance_high_watermark(
        &mut self,
        now: MonotonicMillis,
        brokers: &impl BrokerLookup,
    ) -> Option<Offset> {
        // Only the leader commits records, and only it knows the followers' progress.
        let progress = self.follower_progress()?;

        let is_all_committed = self.high_watermark >= self.log_end_offset;
        if is_all_committed {
            return None;
        }

        // Below `min.insync.replicas`, nothing is committed: a record would have too few copies. The replicas that
        // have just left the ISR thus keep all committed records, and can still be elected (KIP-966, KAFKA-15583).
        if progress.isr().len() < self.effective_min_isr() {
            return None;
        }

        // Any member of the ISR may be the next leader, so the slowest one sets the limit.
        let mut committed_to = progress.replicated_to(self.log_end_offset, now, brokers).min(self.counted_offset());

        // With `flush.messages`, a record must also be on the leader's disk.
        if let Some(unflushed_from) = self.unflushed_from {
            committed_to = committed_to.min(unflushed_from);
        }

        assert!(committed_to <= self.log_end_offset, "{committed_to} <= {}", self.log_end_offset);
        self.raise_high_watermark(committed_to)
    }

    /// Sets the high watermark and returns it, unless `to` is no higher: a committed record stays committed.
    pub(super) fn raise_high_watermark(&mut self, to: Offset) -> Option<Offset> {
        if to <= self.high_watermark {
            return None;
        }
        self.high_watermark = to;
        self.assert_invariants();
        Some(to)
    }
}
