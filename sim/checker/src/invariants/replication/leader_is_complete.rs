//! Pure. A new leader has every committed record that was not deleted or compacted away (KIP-101, KIP-966). It may lack
//! some after a declared unclean election, if more replicas have failed than the partition can spare.
//!
//! A broker is not checked if it learns of its election only after that leader epoch has ended, or the topic was
//! deleted.

use crate::invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict};
use broker_events::ReplicaEvent;

/// Compares each new leader's log with the committed log.
pub const INVARIANT: Invariant = Invariant {
    name: "leader_is_complete",
    description: "a new leader has all committed records",
    tier: Tier::Guarantee,
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch, .. }) = observed.event else {
        return Ok(());
    };
    // A paused broker may learn of its election after its epoch has ended. No replica follows it.
    let is_deposed =
        ledger.metadata.image.partition(*partition).is_some_and(|state| state.leader_epoch > *leader_epoch);
    if is_deposed || ledger.metadata.is_topic_deleted(*partition) {
        return Ok(());
    }
    let Some(committed) = ledger.committed.get(*partition) else { return Ok(()) };
    let to = committed.true_high_watermark;
    ledger.matches_committed(observed.broker, *partition, to).map_err(|difference| {
        let broker = observed.broker;
        failure!(
            Replica(broker, *partition),
            "{partition}: broker {broker} leads epoch {leader_epoch}, but below committed offset {to} has \
             {difference}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, partition_record};
    use metadata::record::Record;
    use protocol::ids::LeaderEpoch;
    use storage::event::AppendOrigin;

    #[test]
    fn check_fails_when_new_leader_is_missing_committed_record() {
        let fixture = || {
            Fixture::new(INVARIANT)
                .append(1, 0, 0, 9, AppendOrigin::Leader)
                .append(2, 0, 0, 9, AppendOrigin::Follower)
                .high_watermark(1, 0, 1, &[1, 2], &[1, 2])
        };
        assert_eq!(fixture().lead(2, 1, 1).verdict, Ok(()));
        assert_violation(fixture().truncate(2, 1, 0).lead(2, 1, 0).verdict, "has no batch at offset 0");
    }

    #[test]
    fn check_ignores_leader_of_stale_epoch_or_deleted_topic() {
        let fixture = |current_epoch: i32| {
            let mut record = partition_record(&[1, 2, 3]);
            let Record::Partition { leader_epoch, .. } = &mut record else {
                unreachable!("in_sync returns a PartitionChange")
            };
            *leader_epoch = LeaderEpoch(current_epoch);
            let fixture = Fixture::new(INVARIANT).append(1, 0, 0, 9, AppendOrigin::Leader);
            let fixture = fixture.high_watermark(1, 0, 1, &[1, 2], &[1, 2]);
            let topic = Record::Topic { name: "orders".into(), topic_id: orders().topic_id };
            fixture.record(topic).record(record)
        };
        assert_violation(fixture(1).lead(2, 1, 0).verdict, "has no batch at offset 0");
        assert_eq!(fixture(2).lead(2, 1, 0).verdict, Ok(()));
        let deleted = fixture(1).record(Record::RemoveTopic { topic_id: orders().topic_id });
        assert_eq!(deleted.lead(2, 1, 0).verdict, Ok(()));
    }
}
