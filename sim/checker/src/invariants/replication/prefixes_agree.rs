//! Pure. Whenever a replica's high watermark changes, its log has all committed batches below it (KIP-101, KIP-279).
//!
//! The check compares the checksums that replicas report, and does not read their disks. Batches that were deleted or
//! compacted away may be missing. The comparison ends at the first batch that a fault has corrupted, once the replica
//! has read it back altered or failed to read it.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;

/// Compares a replica's log with the committed log on every high watermark update.
pub const INVARIANT: Invariant = Invariant {
    name: "prefixes_agree",
    description: "below the high watermark all replicas hold the same batches",
    tier: Tier::Guarantee,
    needs: &[Guarantee::ReplicaHistory],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, high_watermark, .. }) = observed.event else {
        return Ok(());
    };
    ledger.matches_committed(observed.broker, *partition, *high_watermark).map_err(|difference| {
        failure!(
            Replica(observed.broker, *partition),
            "{partition}: broker {} with high watermark {high_watermark} holds {difference}",
            observed.broker
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};
    use storage::event::AppendOrigin;

    #[test]
    fn check_fails_when_follower_diverges_below_high_watermark() {
        let fixture = |crc| {
            Fixture::new(INVARIANT)
                .append(1, 0, 0, 9, AppendOrigin::Leader)
                .append(2, 0, 0, crc, AppendOrigin::Follower)
                .high_watermark(1, 0, 1, &[1, 2], &[1, 2])
                .follower_high_watermark(2, 0, 1)
        };
        assert_eq!(fixture(9).verdict, Ok(()));
        assert_violation(fixture(8).verdict, "with high watermark 1 holds another batch at offset 0");
    }
}
