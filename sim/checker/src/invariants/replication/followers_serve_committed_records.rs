//! Pure. A follower serves a consumer only batches of the committed log (KIP-392).
//!
//! `reads_are_committed` sees only the offsets that an application gets, and only after the response has travelled,
//! by when most records are committed. This check runs when the follower reads its log, and also compares the batches.
//!
//! After a loss, a follower may serve the lost records until it learns of the loss, like a deposed leader. The leader
//! epoch of an unclean election is such a notice.

use crate::{
    invariants::{AnyEvent, EventKind, Failure, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Guarantee},
};
use broker_events::ReplicaEvent;
use protocol::wording::offset_range;

/// Detects followers that serve uncommitted or divergent records.
pub const INVARIANT: Invariant = Invariant {
    name: "followers_serve_committed_records",
    description: "no follower serves an uncommitted record",
    tier: Tier::Guarantee,
    needs: &[Guarantee::ReplicaHistory],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(&ReplicaEvent::FollowerServed { partition, leader_epoch, from, to }) = observed.event else {
        return Ok(());
    };
    if from == to {
        return Ok(());
    }
    let broker = observed.broker;
    let committed = ledger.committed.true_high_watermark(partition);
    let reason = match ledger.matches_committed(broker, partition, to) {
        _ if to > committed => format!("only offsets below {committed} are committed"),
        // A missing batch is not served.
        Err(difference) if difference.held.is_some() => format!("holds {difference}"),
        Ok(()) | Err(_) => return Ok(()),
    };
    let state = ledger.metadata.image.partition(partition).filter(|state| state.leader_epoch == leader_epoch);
    let knows_of_loss = state.is_some_and(|state| state.unclean_epoch == Some(leader_epoch));
    let last = to.plus(-1);
    // Once the follower knows of the loss, its own history is no excuse for serving these offsets.
    let entity =
        if knows_of_loss { Entity::Offsets(partition, from..=last) } else { Entity::Replica(broker, partition) };
    Err(Failure {
        entity,
        message: format!("{partition}: follower {broker} serves {}, but {reason}", offset_range(from, last)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use protocol::ids::{LeaderEpoch, Offset};
    use storage::event::AppendOrigin;

    /// Offset 0 is committed, and offset 1 is not. Follower 3 has both, and `crc` is that of its first batch.
    fn fixture(crc: u32) -> Fixture {
        Fixture::new(INVARIANT)
            .cluster()
            .append(1, 0, 0, 9, AppendOrigin::Leader)
            .append(3, 0, 0, crc, AppendOrigin::Follower)
            .high_watermark(1, 0, 1, &[1, 3], &[1, 3])
            .append(1, 1, 0, 9, AppendOrigin::Leader)
            .append(3, 1, 0, 9, AppendOrigin::Follower)
    }

    fn served(leader_epoch: i32, to: i64) -> ReplicaEvent {
        let leader_epoch = LeaderEpoch(leader_epoch);
        ReplicaEvent::FollowerServed { partition: orders(), leader_epoch, from: Offset(0), to: Offset(to) }
    }

    #[test]
    fn check_fails_when_follower_serves_uncommitted_or_divergent_batch() {
        assert_eq!(fixture(9).replica(3, served(0, 1)).verdict, Ok(()));
        assert_violation(fixture(9).replica(3, served(0, 2)).verdict, "only offsets below 1 are committed");
        assert_violation(fixture(8).replica(3, served(0, 1)).verdict, "holds another batch");
    }

    #[test]
    fn check_allows_lost_batch_only_until_follower_learns_of_unclean_election() {
        let verdict = |epoch| fixture(9).elect_uncleanly(2, 1, 0).replica(3, served(epoch, 1)).verdict;
        assert_eq!(verdict(0), Ok(()));
        assert_violation(verdict(1), "only offsets below 0 are committed");
    }
}
