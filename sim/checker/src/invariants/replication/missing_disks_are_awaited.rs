//! Pure. A broker that runs without the disk of a partition's only replica does not lead that partition with an empty log
//! (KIP-858 allows that). The records return with the disk, and their offsets must not be in use then. An operator's election,
//! and a config that permits unclean elections, give them up.
//!
//! The ledger counts a log as lost as soon as its broker creates another, so the other invariants excuse this loss.

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use broker_events::ReplicaEvent;
use protocol::ids::Offset;

/// Detects an empty log that takes the place of one on a missing disk.
pub const INVARIANT: Invariant = Invariant {
    name: "missing_disks_are_awaited",
    description: "a partition whose only replica is on a missing disk does not start again empty",
    precheck_kinds: &[EventKind::Replica],
    ..Invariant::stateful::<MissingDisksAreAwaited>(&[])
};

#[derive(Default)]
struct MissingDisksAreAwaited;

impl Check for MissingDisksAreAwaited {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Replica(ReplicaEvent::BecameLeader {
            partition: tp,
            leader_epoch_start_offset: Offset::ZERO,
            ..
        }) = observed.event
        else {
            return Ok(());
        };
        let broker = observed.broker;
        let Some(left_behind) = ledger.nodes.get(broker).and_then(|node| node.second_logs.get(tp)) else {
            return Ok(());
        };
        let mut committed = ledger.committed.get(*tp).into_iter().flat_map(|committed| committed.log.all());
        let Some(lost) = committed.find(|batch| left_behind.log.at(batch.base_offset) == Some(batch)) else {
            return Ok(());
        };

        let is_only_replica = ledger.metadata.image.partition(*tp).is_some_and(|state| state.replicas == [broker]);
        let is_given_up =
            ledger.guarantees.has_unclean_request(*tp) || ledger.replication().permits_unclean_election(*tp);
        if is_only_replica && !is_given_up {
            return fail!(
                Replica(broker, *tp),
                "{tp}: broker {broker} leads with an empty log, although committed offset {} is on its missing disk",
                lost.base_offset
            );
        }
        Ok(())
    }

    fn check(&mut self, _ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Verdict {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::{ClusterEvent, DiskChange, OperatorAction};
    use crate::invariants::fixture::{Fixture, assert_violation, leaderless, orders};
    use client::PartitionName;
    use metadata::record::Record;
    use protocol::ids::BrokerId;
    use scenario::AdminOperation;
    use storage::event::AppendOrigin;

    /// The only replica has committed a record, and has created another log in place of the one that has it.
    fn without_disk() -> Fixture {
        let mut alone = leaderless();
        if let Record::PartitionChange { replicas, .. } = &mut alone {
            *replicas = Some(vec![BrokerId(1)]);
        }
        let fixture = Fixture::new(INVARIANT).cluster().lead(1, 0, 0).append(1, 0, 0, 7, AppendOrigin::Leader);
        let fixture = fixture.high_watermark(1, 0, 1, &[1], &[1]).record(alone);
        fixture.inject(ClusterEvent::DiskChanged { broker: 1, change: DiskChange::LogLeftBehind(orders()) })
    }

    #[test]
    fn empty_log_may_lead_only_at_request_of_operator() {
        assert_violation(without_disk().lead(1, 2, 0).verdict, "committed offset 0 is on its missing disk");
        assert_eq!(without_disk().lead(1, 2, 1).verdict, Ok(()));

        let election = AdminOperation::ElectUncleanly(PartitionName::new("orders", orders().partition));
        let requested = without_disk().inject(ClusterEvent::Operation(OperatorAction::Admin(election)));
        assert_eq!(requested.lead(1, 2, 0).verdict, Ok(()));
    }
}
