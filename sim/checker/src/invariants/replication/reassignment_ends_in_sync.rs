//! Pure. When a reassignment ends, either all remaining replicas are in the ISR (KAFKA-15665), or the partition has its
//! original replicas again, as after a cancellation. The end does not leave the partition without a leader by removing
//! all in-sync replicas.
//!
//! The size of the ISR is not compared with `min.insync.replicas`. Nor are the remaining replicas compared with the
//! target, because a new reassignment may replace this one and complete at once.

use crate::invariants::{EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use collections::SortedSet;
use metadata::{image::PartitionImage, record::Record};
use protocol::ids::{BrokerId, TopicPartition};

/// Checks the replicas and the ISR in each metadata record that ends a reassignment.
pub const INVARIANT: Invariant = Invariant {
    name: "reassignment_ends_in_sync",
    description: "a reassignment completes only when all target replicas are in the ISR",
    exempts: ExemptionScope::Nothing,
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Controller], check)
};

fn check_end(tp: TopicPartition, before: &PartitionImage, after: &PartitionImage) -> Result<(), String> {
    let set = |brokers: &[BrokerId]| -> SortedSet<BrokerId> { brokers.iter().copied().collect() };
    let replicas = set(&after.replicas);
    let isr = set(&after.isr);
    let target: SortedSet<BrokerId> =
        set(&before.replicas).difference(&set(&before.removing_replicas)).copied().collect();
    let original: SortedSet<BrokerId> =
        set(&before.replicas).difference(&set(&before.adding_replicas)).copied().collect();
    if before.leader.is_some() && after.leader.is_none() && replicas.is_disjoint(&set(&before.isr)) {
        return Err(format!("{tp}: the end of a reassignment removed the leader and all of ISR {:?}", before.isr));
    }
    // A cancellation restores the original replicas. A new reassignment that completes at once may replace this
    // one.
    if isr.is_subset(&replicas) && (replicas == original || isr == replicas) {
        return Ok(());
    }
    Err(format!("{tp}: reassignment to {target:?} from {original:?} ended with replicas {replicas:?} and ISR {isr:?}"))
}

fn check(ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
    let Some((_, Record::PartitionChange { topic_id, partition, .. }, before)) = &ledger.metadata.new_record else {
        return Ok(());
    };
    let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
    match (before.partition(tp), ledger.metadata.image.partition(tp)) {
        (Some(before), Some(after)) if !after.is_reassigning() => {
            // A reassignment that only removes replicas may start and complete in one record.
            let has_removed = before.replicas.iter().any(|id| !after.replicas.contains(id));
            if before.is_reassigning() || has_removed { check_end(tp, before, after) } else { Ok(()) }
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};

    fn change(replicas: &[i32], adding: &[i32], removing: &[i32], isr: &[i32]) -> Record {
        let ids = |ids: &[i32]| Some(ids.iter().copied().map(BrokerId).collect::<Vec<_>>());
        Record::PartitionChange {
            topic_id: orders().topic_id,
            partition: orders().partition,
            isr: ids(isr),
            elr: None,
            last_known_elr: None,
            leader: None,
            leader_recovery_state: None,
            replicas: ids(replicas),
            adding_replicas: ids(adding),
            removing_replicas: ids(removing),
        }
    }

    fn run(end: Record) -> Result<(), String> {
        let run = Fixture::new(INVARIANT).cluster();
        run.record(change(&[4, 2, 1, 3], &[4], &[1, 3], &[1, 2, 3])).record(end).verdict
    }

    #[test]
    fn check_fails_when_reassignment_completes_before_targets_are_in_isr() {
        assert_eq!(run(change(&[4, 2], &[], &[], &[4, 2])), Ok(()));
        assert_violation(run(change(&[4, 2], &[], &[], &[4])), "and ISR {BrokerId(4)}");
    }

    #[test]
    fn check_allows_replicas_out_of_sync_only_when_reassignment_is_cancelled() {
        assert_eq!(run(change(&[2, 1, 3], &[], &[], &[1, 2, 3])), Ok(()));
        // Broker 4 is no longer a replica.
        assert_violation(
            run(change(&[2, 1, 3], &[], &[], &[1, 2, 4])),
            "and ISR {BrokerId(1), BrokerId(2), BrokerId(4)}",
        );
        // A new reassignment that completes at once may replace this one.
        assert_eq!(run(change(&[4, 1], &[], &[], &[4, 1])), Ok(()));
        assert_violation(run(change(&[4, 1], &[], &[], &[1])), "and ISR {BrokerId(1)}");
    }

    #[test]
    fn check_fails_when_cancellation_removes_leader_and_whole_isr() {
        let mut cancellation = change(&[2, 3], &[], &[], &[]);
        if let Record::PartitionChange { leader, .. } = &mut cancellation {
            *leader = Some(None);
        }
        let fixture = Fixture::new(INVARIANT).cluster();
        let stalled = fixture.record(change(&[1, 4, 2, 3], &[1, 4], &[2, 3], &[1]));
        assert_violation(stalled.record(cancellation).verdict, "removed the leader");
    }

    #[test]
    fn check_fails_when_immediate_reassignment_leaves_replica_out_of_sync() {
        let ends = |isr: &[i32]| {
            let fixture = Fixture::new(INVARIANT).cluster().record(change(&[1, 2, 3], &[], &[], &[1]));
            fixture.record(change(&[1, 2], &[], &[], isr)).verdict
        };
        assert_eq!(ends(&[1, 2]), Ok(()));
        assert_violation(ends(&[1]), "and ISR {BrokerId(1)}");
    }
}
