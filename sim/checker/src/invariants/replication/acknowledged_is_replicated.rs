//! Pure. Acknowledgement durability: when a leader acknowledges an acks=all produce request, the batch is in its log,
//! below its high watermark in the epoch that it leads, and on at least `min.insync.replicas` replicas (Redpanda
//! #3003).
//!
//! A replica still counts if it has since lost the batch to a fault, or was just removed by a reassignment. Copies are
//! not counted if the batch or its topic has been deleted. With another `acks`, the batch need only be in the leader's
//! log.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Guarantee, Replica},
};
use broker_events::ReplicaEvent;
use collections::SortedSet;
use protocol::{ids::BrokerId, wording::offset_range};

/// Detects produce acknowledgements that are sent before the batch is replicated.
pub const INVARIANT: Invariant = Invariant {
    name: "acknowledged_is_replicated",
    description: "a batch acknowledged with acks=all is below the high watermark and on min.insync.replicas \
                  replicas",
    tier: Tier::Guarantee,
    needs: &[Guarantee::ReplicaHistory],
    ..Invariant::stateless(&[EventKind::Replica], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Replica(ReplicaEvent::Acknowledged {
        partition,
        leader_epoch,
        base_offset,
        last_offset,
        acks,
        high_watermark,
        duplicate,
    }) = observed.event
    else {
        return Ok(());
    };
    let leader = observed.broker;
    let violation = |reason: String| {
        let offsets = offset_range(*base_offset, *last_offset);
        fail!(Replica(leader, *partition), "{partition}: leader {leader} acknowledged {offsets}, {reason}")
    };
    let Some(replica) = ledger.nodes.replica(leader, *partition) else { return violation("but has no log".into()) };
    // A group coordinator waits for its last record, which may be anywhere in a batch.
    let batch = replica.log.containing(*base_offset);
    // Producer state outlives retention: a leader detects the retry of a batch that was deleted before it
    // replicated the log.
    let is_deleted = ledger.committed.deleted.get(partition).is_some_and(|deleted| deleted > last_offset);
    if batch.is_none() && !(*duplicate && is_deleted && replica.log_start_offset > *last_offset) {
        return violation("but its log has no such batch".into());
    }
    if *acks != -1 {
        return Ok(());
    }
    if high_watermark <= last_offset {
        return violation(format!("but its high watermark is {high_watermark}, and only lower offsets are committed"));
    }
    if replica.leading != Some(*leader_epoch) {
        return violation(format!("appended in leader epoch {leader_epoch}, but now leads in {:?}", replica.leading));
    }
    // Brokers that have applied the topic's deletion no longer have a copy.
    if ledger.metadata.is_topic_deleted(*partition) {
        return Ok(());
    }
    // A retry may be acknowledged much later. Replicas added since then do not have a batch that was deleted in the
    // meantime.
    let Some(batch) = batch.filter(|_| !is_deleted) else { return Ok(()) };
    // A replica still counts if it lost the batch after the leader counted it, which is within the fault budget: in
    // a power loss, or because recovery truncated its log at a corrupt batch.
    let holds = |(id, other): &(&BrokerId, &Replica)| {
        (other.lost_data && *last_offset < other.lost_below)
            || ledger.corruption.has_destroyed(**id, *partition, *last_offset)
            || other.log.containing(*base_offset).is_some_and(|held| held.crc == batch.crc)
    };
    let replicas = ledger.nodes.iter().filter_map(|(id, node)| Some((id, node.replicas.get(partition)?)));
    // A leader that has not seen a reassignment yet still counts the in-sync replicas that it has removed.
    let removed =
        replica.isr.iter().filter_map(|id| Some((id, ledger.replication().unassigned_replica(*id, *partition)?)));
    let holders = replicas.chain(removed).filter(holds).map(|(id, _)| id).collect::<SortedSet<_>>().len();
    let needed = ledger.min_isr.reported(*partition).unwrap_or(1).max(ledger.min_isr.lower_bound(*partition));
    if holders < needed {
        return violation(format!("which is on {holders} replicas, but {needed} are required"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, assert_violation, in_sync, orders},
    };
    use metadata::record::Record;
    use protocol::ids::{LeaderEpoch, Offset};
    use storage::event::{AppendOrigin, LogEvent};

    fn acknowledge(leader_epoch: i32, high_watermark: i64) -> ReplicaEvent {
        ReplicaEvent::Acknowledged {
            partition: orders(),
            leader_epoch: LeaderEpoch(leader_epoch),
            base_offset: Offset(0),
            last_offset: Offset(0),
            acks: -1,
            high_watermark: Offset(high_watermark),
            duplicate: false,
        }
    }

    fn fixture() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster().lead(1, 0, 0).append(1, 0, 0, 9, AppendOrigin::Leader);
        fixture.append(2, 0, 0, 9, AppendOrigin::Follower).high_watermark(1, 0, 1, &[1, 2], &[1, 2])
    }

    #[test]
    fn check_fails_when_ack_precedes_high_watermark() {
        assert_eq!(fixture().replica(1, acknowledge(0, 1)).verdict, Ok(()));
        assert_violation(fixture().replica(1, acknowledge(0, 0)).verdict, "its high watermark is 0");
    }

    #[test]
    fn check_fails_when_ack_is_from_earlier_leader_epoch() {
        assert_violation(fixture().lead(1, 2, 1).replica(1, acknowledge(0, 1)).verdict, "appended in leader epoch 0");
    }

    #[test]
    fn check_requires_fewer_copies_after_reassignment_to_fewer_replicas() {
        let reassigned = fixture().truncate(2, 1, 0).record(Record::PartitionChange {
            topic_id: orders().topic_id,
            partition: orders().partition,
            isr: Some(vec![BrokerId(1)]),
            elr: None,
            last_known_elr: None,
            leader: None,
            leader_recovery_state: None,
            replicas: Some(vec![BrokerId(1)]),
            adding_replicas: None,
            removing_replicas: None,
        });
        // The leader has not seen the reassignment yet.
        let reassigned = reassigned.high_watermark(1, 0, 1, &[1, 2], &[1, 2]);
        assert_eq!(reassigned.replica(1, acknowledge(0, 1)).verdict, Ok(()));
    }

    #[test]
    fn check_counts_deleted_copy_only_if_reassignment_has_removed_it() {
        let verdict = |replicas: [i32; 2]| {
            let mut reassigned = in_sync(&[1]);
            if let Record::PartitionChange { replicas: assigned, .. } = &mut reassigned {
                *assigned = Some(replicas.map(BrokerId).into());
            }
            let fixture = fixture().record(reassigned).log(2, LogEvent::Deleted { partition: orders() });
            fixture.replica(1, acknowledge(0, 1)).verdict
        };
        assert_eq!(verdict([1, 3]), Ok(()));
        assert_violation(verdict([1, 2]), "is on 1 replicas, but 2 are required");
    }

    #[test]
    fn check_allows_batch_missing_on_leader_only_for_deleted_duplicate() {
        let verdict = |deleted_by: i32, duplicate: bool| {
            let deletion = LogEvent::StartAdvanced { partition: orders(), to: Offset(1), kept_bytes: 0 };
            let acknowledged = ReplicaEvent::Acknowledged {
                partition: orders(),
                leader_epoch: LeaderEpoch(0),
                base_offset: Offset(0),
                last_offset: Offset(0),
                acks: -1,
                high_watermark: Offset(1),
                duplicate,
            };
            fixture().truncate(1, 1, 0).log(deleted_by, deletion).replica(1, acknowledged).verdict
        };
        assert_eq!(verdict(1, true), Ok(()));
        assert_violation(verdict(1, false), "its log has no such batch");
        assert_violation(verdict(2, true), "its log has no such batch");
    }

    #[test]
    fn check_fails_when_acked_batch_has_too_few_copies() {
        assert_violation(
            fixture().truncate(2, 1, 0).replica(1, acknowledge(0, 1)).verdict,
            "is on 1 replicas, but 2 are required",
        );
    }

    #[test]
    fn check_counts_replica_after_power_loss_only_for_offsets_it_had() {
        let acknowledged = |had: i64| {
            let fixture = fixture().append(1, 1, 0, 9, AppendOrigin::Leader);
            let fixture = (0..had).fold(fixture, |fixture, at| fixture.append(3, at, 0, 9, AppendOrigin::Follower));
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 3, power: true });
            let fixture = fixture.high_watermark(1, 0, 2, &[1, 2], &[1, 2]);
            let acknowledged = ReplicaEvent::Acknowledged {
                partition: orders(),
                leader_epoch: LeaderEpoch(0),
                base_offset: Offset(1),
                last_offset: Offset(1),
                acks: -1,
                high_watermark: Offset(2),
                duplicate: false,
            };
            fixture.replica(1, acknowledged).verdict
        };
        assert_eq!(acknowledged(2), Ok(()));
        assert_violation(acknowledged(1), "is on 1 replicas, but 2 are required");
    }

    #[test]
    fn check_counts_replica_truncated_at_corrupt_batch() {
        let corrupted = ClusterEvent::Corrupted { broker: 2, partition: orders(), offset: Offset(0) };
        assert_eq!(fixture().inject(corrupted).truncate(2, 1, 0).replica(1, acknowledge(0, 1)).verdict, Ok(()));
    }

    #[test]
    fn check_ignores_corrupt_replica_for_offsets_it_never_had() {
        let corrupted = ClusterEvent::Corrupted { broker: 2, partition: orders(), offset: Offset(0) };
        let fixture = fixture().inject(corrupted).append(1, 1, 0, 9, AppendOrigin::Leader);
        let acknowledged = ReplicaEvent::Acknowledged {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            base_offset: Offset(1),
            last_offset: Offset(1),
            acks: -1,
            high_watermark: Offset(2),
            duplicate: false,
        };
        let fixture = fixture.high_watermark(1, 0, 2, &[1, 2], &[1, 2]);
        assert_violation(fixture.replica(1, acknowledged).verdict, "is on 1 replicas, but 2 are required");
    }

    #[test]
    fn check_fails_when_broker_without_log_acknowledges() {
        assert_violation(fixture().replica(4, acknowledge(0, 1)).verdict, "has no log");
    }
}
