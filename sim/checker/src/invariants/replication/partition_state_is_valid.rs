//! Pure. The lists in a partition's metadata fit together (KIP-455, KIP-966, `PartitionChangeBuilder`):
//!
//! - No broker has two replicas.
//! - The leader, if there is one, is in the ISR.
//! - The ISR and the eligible leader replicas (ELR) contain only replicas, and none appears twice in them.
//! - The same holds for the replicas that a reassignment adds and removes.
//! - No member of the ISR is in the last known ELR.

use crate::invariants::{EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict};
use metadata::{image::PartitionImage, record::Record};
use protocol::ids::{BrokerId, TopicPartition};

/// Checks a partition after each metadata record that changes it.
pub const INVARIANT: Invariant = Invariant {
    name: "partition_state_is_valid",
    description: "the leader is in the ISR, and no broker has two roles in a partition, or one without a replica",
    tier: Tier::Guarantee,
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Controller], check)
};

fn check(ledger: &mut Ledger, _: &ObservedEvent<'_>) -> Verdict {
    let Some((
        _,
        Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. },
        _,
    )) = &ledger.metadata.new_record
    else {
        return Ok(());
    };
    let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
    let Some(state) = ledger.metadata.image.partition(tp) else { return Ok(()) };
    defect(state).map_or(Ok(()), |what| fail!(Partition(tp), "{tp}: {what}: {state:?}"))
}

fn defect(state: &PartitionImage) -> Option<&'static str> {
    let are_distinct_replicas = |one: &[BrokerId], other: &[BrokerId]| {
        let all = [one, other].concat();
        all.iter().enumerate().all(|(at, id)| state.replicas.contains(id) && !all[..at].contains(id))
    };
    let rules = [
        (are_distinct_replicas(&state.replicas, &[]), "a broker has two replicas"),
        (are_distinct_replicas(&state.isr, &state.elr), "the ISR and the ELR are not distinct replicas"),
        (
            are_distinct_replicas(&state.adding_replicas, &state.removing_replicas),
            "the adding and the removing replicas are not distinct replicas",
        ),
        (state.leader.is_none_or(|leader| state.isr.contains(&leader)), "the leader is not in the ISR"),
        (state.isr.iter().all(|id| !state.last_known_elr.contains(id)), "the ISR and the LastKnownELR overlap"),
    ];
    rules.into_iter().find_map(|(holds, what)| (!holds).then_some(what))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, in_sync};

    #[test]
    fn check_fails_when_isr_lacks_the_leader_or_has_a_stranger() {
        let verdict = |isr: &[i32]| Fixture::new(INVARIANT).cluster().record(in_sync(isr)).verdict;
        assert_eq!(verdict(&[1, 2]), Ok(()));
        assert_violation(verdict(&[2, 3]), "the leader is not in the ISR");
        assert_violation(verdict(&[1, 4]), "the ISR and the ELR are not distinct replicas");
        assert_violation(verdict(&[1, 2, 2]), "the ISR and the ELR are not distinct replicas");
    }

    #[test]
    fn check_fails_when_broker_has_two_replicas() {
        let mut change = in_sync(&[1, 2]);
        if let Record::PartitionChange { replicas, .. } = &mut change {
            *replicas = Some([1, 2, 2].map(BrokerId).into());
        }
        assert_violation(Fixture::new(INVARIANT).cluster().record(change).verdict, "a broker has two replicas");
    }

    #[test]
    fn check_fails_when_added_replica_is_no_replica() {
        let mut change = in_sync(&[1, 2]);
        if let Record::PartitionChange { adding_replicas, .. } = &mut change {
            *adding_replicas = Some(vec![BrokerId(4)]);
        }
        assert_violation(
            Fixture::new(INVARIANT).cluster().record(change).verdict,
            "the adding and the removing replicas are not distinct replicas",
        );
    }

    #[test]
    fn check_fails_when_isr_member_is_in_last_known_elr() {
        let mut change = in_sync(&[1, 2]);
        if let Record::PartitionChange { last_known_elr, .. } = &mut change {
            *last_known_elr = Some(vec![BrokerId(2)]);
        }
        assert_violation(
            Fixture::new(INVARIANT).cluster().record(change).verdict,
            "the ISR and the LastKnownELR overlap",
        );
    }
}
