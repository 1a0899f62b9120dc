//! Pure. A follower's high watermark never exceeds the committed offset, and below it the follower's log matches the
//! committed log. Only a leader commits records; a follower just learns the high watermark.
//!
//! One unclean election can lose committed batches, and the next bring them back. A follower that slept through both
//! rightly still has them below its high watermark, even before the new leader has committed them again.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;
use protocol::ids::{Offset, TopicPartition};

/// Detects follower high watermarks that cover uncommitted or divergent records.
pub const INVARIANT: Invariant = Invariant {
    name: "follower_high_watermark_is_committed",
    description: "a follower has only committed records below its high watermark",
    needs: &[Guarantee::ReplicaHistory],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let (AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, high_watermark, leading: false, .. })
    | AnyEvent::Replica(ReplicaEvent::BecameFollower { partition, high_watermark, .. })) = observed.event
    else {
        return Ok(());
    };
    let broker = observed.broker;
    let committed = ledger.committed.true_high_watermark(*partition);
    // A log that was reset starts at its leader's log start offset, which is committed even if no high watermark
    // event showed it.
    let start = ledger.nodes.replica(broker, *partition).map_or(Offset::ZERO, |replica| replica.log_start_offset);
    if *high_watermark > committed.max(start) && *high_watermark > end_of_regained_batches(ledger, *partition) {
        return fail!(
            Replica(broker, *partition),
            "{partition}: follower {broker} has high watermark {high_watermark}, but only offsets below {committed} \
             are committed"
        );
    }
    let Err(difference) = ledger.matches_committed(broker, *partition, *high_watermark) else { return Ok(()) };
    fail!(
        Replica(broker, *partition),
        "{partition}: follower {broker} with high watermark {high_watermark} holds {difference}"
    )
}

/// Returns the end of the batches after the committed offset that were committed once, and that the leader has again.
fn end_of_regained_batches(ledger: &Ledger, tp: TopicPartition) -> Offset {
    let committed = ledger.committed.true_high_watermark(tp);
    let leader = ledger.committed.get(tp).and_then(|log| log.leader);
    let Some(leader) = leader.and_then(|(id, _)| ledger.nodes.replica(id, tp)) else { return committed };

    let uncommitted = leader.log.between(committed, leader.log_end_offset);
    let regained = uncommitted.iter().take_while(|batch| ledger.losses.includes(tp, batch));
    regained.last().map_or(committed, |batch| batch.end())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{Budget, ClusterEvent},
        invariants::fixture::{Fixture, assert_violation},
    };
    use storage::event::AppendOrigin;

    fn fixture(crc: u32) -> Fixture {
        Fixture::new(INVARIANT)
            .append(1, 0, 0, 9, AppendOrigin::Leader)
            .append(2, 0, 0, crc, AppendOrigin::Follower)
            .high_watermark(1, 0, 1, &[1, 2], &[1, 2])
    }

    #[test]
    fn check_fails_when_follower_high_watermark_exceeds_committed_offset() {
        assert_eq!(fixture(9).follower_high_watermark(2, 0, 1).verdict, Ok(()));
        assert_violation(
            fixture(9).append(2, 1, 0, 9, AppendOrigin::Follower).follower_high_watermark(2, 0, 2).verdict,
            "high watermark 2, but only offsets below 1 are committed",
        );
    }

    /// Brokers 1 and 2 commit two records, and have a third. Broker 3 has only the first, and is elected uncleanly.
    fn second_record_lost() -> Fixture {
        let built = ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 1 };
        let replicate = |fixture: Fixture, offset: i64| {
            fixture.append(1, offset, 0, 9, AppendOrigin::Leader).append(2, offset, 0, 9, AppendOrigin::Follower)
        };
        // The rule must also hold for a follower that is no longer superseded, so nothing excuses it here.
        let fixture =
            (0..2).fold(Fixture::new(Invariant { needs: &[], ..INVARIANT }).cluster().inject(built), replicate);
        let fixture = fixture.append(3, 0, 0, 9, AppendOrigin::Follower).high_watermark(1, 0, 2, &[1, 2], &[1, 2]);
        replicate(fixture, 2).elect_uncleanly(3, 1, 1)
    }

    #[test]
    fn check_accepts_high_watermark_above_lost_batches_only_when_leader_has_them_again() {
        assert_violation(
            second_record_lost().follower_high_watermark(2, 1, 2).verdict,
            "high watermark 2, but only offsets below 1 are committed",
        );
        let regained = || second_record_lost().elect_uncleanly(1, 2, 3);
        assert_eq!(regained().follower_high_watermark(2, 2, 2).verdict, Ok(()));
        // The third record was never committed.
        assert_violation(
            regained().follower_high_watermark(2, 2, 3).verdict,
            "high watermark 3, but only offsets below 1 are committed",
        );
    }

    #[test]
    fn check_fails_when_follower_diverges_below_high_watermark() {
        assert_violation(fixture(8).follower_high_watermark(2, 0, 1).verdict, "CRC 00000008) than the committed one");
    }
}
