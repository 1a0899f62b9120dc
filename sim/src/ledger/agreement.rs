//! Pure. Whether a replica holds what was committed.

use super::{Batch, Ledger};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use std::fmt;

/// A difference between a replica and what was committed.
#[derive(Clone, Debug)]
pub struct LogDivergence {
    /// Where.
    pub at: Offset,
    /// What was committed there.
    pub committed: Batch,
    /// What the replica holds, if anything.
    pub held: Option<Batch>,
}

impl fmt::Display for LogDivergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Batch { crc, leader_epoch, .. } = self.committed;
        match self.held {
            Some(held) => write!(
                f,
                "batch {:08x} of leader epoch {} at offset {} instead of {crc:08x} of leader epoch {leader_epoch}",
                held.crc, held.leader_epoch, self.at
            ),
            None => {
                write!(f, "nothing at offset {} instead of batch {crc:08x} of leader epoch {leader_epoch}", self.at)
            }
        }
    }
}

impl Ledger {
    /// Compares a replica with what was committed, up to `to`. What agreed once is not compared again.
    ///
    /// From where a replica has shown that it rotted on, nothing is claimed of it: the leader epoch of a batch is not under its CRC, and may be
    /// found wrong only by comparing with the leader's.
    ///
    /// # Errors
    /// The first batch that is missing or another.
    pub fn matches_committed(
        &mut self,
        broker: BrokerId,
        partition: TopicPartition,
        to: Offset,
    ) -> Result<(), LogDivergence> {
        let to = self.first_exposed_corruption(broker, partition).map_or(to, |corrupt| corrupt.min(to));
        let Some(committed) = self.committed.get(&partition) else { return Ok(()) };
        let is_compacted_away = |at| self.cleaned.get(&partition).is_some_and(|cleaned| cleaned.is_batch_removed(at));
        let node = self.nodes.entry(broker).or_default();
        let replica = node.replicas.entry(partition).or_default();
        // What was deleted need not agree: whoever is far behind skips it.
        let deleted = self.deleted.get(&partition).copied().unwrap_or(Offset::ZERO);
        let from = replica.verified_end.max(replica.log_start_offset).max(deleted);
        for batch in committed.log.between(from, to) {
            let held = replica.log.at(batch.base_offset);
            // Who lacks a batch of which a cleaner has left nothing lacks nothing.
            let differs = |held: &Batch| held.crc != batch.crc || held.leader_epoch != batch.leader_epoch;
            if held.map_or_else(|| !is_compacted_away(batch.base_offset), differs) {
                return Err(LogDivergence { at: batch.base_offset, committed: *batch, held: held.copied() });
            }
            replica.verified_end = batch.end();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, NoInvariant, orders},
    };
    use protocol::ids::{BrokerId, Offset};
    use storage::event::AppendOrigin;

    #[test]
    fn divergence_is_reported_unless_corruption_was_read_back() {
        let matches_committed = |first_crc| {
            let fixture = (0..3).fold(Fixture::new(NoInvariant).cluster(), |fixture, at| {
                fixture.append(1, at, 1, 7, AppendOrigin::Leader)
            });
            let fixture = fixture.high_watermark(1, 1, 3, &[1, 2, 3], &[1, 2, 3]);
            let fixture =
                fixture.append(2, 0, 1, first_crc, AppendOrigin::Follower).append(2, 1, 1, 8, AppendOrigin::Follower);
            let corrupted = ClusterEvent::Corrupted { broker: 2, partition: orders(), offset: Offset(0) };
            fixture.inject(corrupted).ledger.matches_committed(BrokerId(2), orders(), Offset(2)).is_ok()
        };
        assert!(!matches_committed(7));
        assert!(matches_committed(6), "what rotted was read back");
    }
}
