//! Pure. Log directory failure: in the controller's metadata, a partition's leader is never in a failed log directory.
//! After a failure, another replica leads or the partition has no leader (KIP-112, KIP-858). The records of one
//! controller operation are applied together, so the check runs at the first event with a later timestamp.

use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    time::SimTime,
};
use metadata::{image::PartitionImage, record::Record};
use protocol::ids::{BrokerId, DirectoryId};

/// Detects leaders whose log directory is not in their broker's registration.
pub const INVARIANT: Invariant = Invariant {
    name: "leader_has_directory",
    description: "a replica in a failed log directory is never the leader",
    precheck_kinds: &EventKind::CHANGES,
    ..Invariant::stateful::<LeaderHasDirectory>(&[EventKind::Replica, EventKind::Controller])
};

#[derive(Default)]
struct LeaderHasDirectory {
    changed_at: Option<SimTime>,
}

/// Returns the log directory that is assigned to the leader's replica, if any.
fn directory_of(state: &PartitionImage, leader: BrokerId) -> Option<DirectoryId> {
    let at = state.replicas.iter().position(|replica| *replica == leader)?;
    state.directories.get(at).copied().filter(|directory| directory.is_assigned())
}

impl Check for LeaderHasDirectory {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if self.changed_at.is_none_or(|at| at == observed.at) {
            return Ok(());
        }
        self.changed_at = None;
        for (tp, state) in ledger.metadata.image.partitions() {
            let Some(leader) = state.leader else { continue };
            let directory = directory_of(state, leader);
            let broker = ledger.metadata.image.broker(leader);
            if let (Some(directory), Some(broker)) = (directory, broker)
                && !broker.directories.contains(&directory)
            {
                return fail!(
                    Replica(leader, tp),
                    "{tp}: broker {leader} is the leader, but its log directory has failed"
                );
            }
        }
        Ok(())
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let is_relevant = |record: &Record| {
            matches!(
                record,
                Record::RegisterBroker { .. }
                    | Record::ReplicaDirectory { .. }
                    | Record::Partition { .. }
                    | Record::PartitionChange { .. }
            )
        };
        if ledger.metadata.new_record.as_ref().is_some_and(|(_, record, _)| is_relevant(record)) {
            self.changed_at = Some(observed.at);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use metadata::record::Record;

    fn placed(broker_id: i32) -> Record {
        Record::ReplicaDirectory {
            topic_id: orders().topic_id,
            partition: orders().partition,
            broker_id: BrokerId(broker_id),
            directory: DirectoryId(uuid::Uuid::from_u128(1 << 64)),
        }
    }

    #[test]
    fn check_fails_when_leader_directory_is_not_registered() {
        let verdict = |broker_id| {
            let fixture = Fixture::new(INVARIANT).cluster();
            let leader = fixture
                .ledger
                .metadata
                .image
                .partition(orders())
                .and_then(|state| state.leader)
                .expect("leader is set");
            let other = if leader.0 == 1 { 2 } else { 1 };
            fixture.record(placed(if broker_id == 0 { leader.0 } else { other })).record(Record::NoOp).verdict
        };
        assert_violation(verdict(0), "is the leader, but its log directory has failed");
        assert_eq!(verdict(1), Ok(()), "only a follower's directory failed");
    }
}
