//! Pure. No. 85: for the controllers, the log directory of a partition's leader works: another replica leads, or none, once it has
//! failed (KIP-112, KIP-858). Records of one decision are applied together, so it is asked at the next event of another instant.

use super::Invariant;
use crate::{
    ledger::Ledger,
    observed::{EventKinds, ObservedEvent},
};
use metadata::{image::PartitionImage, record::Record};
use protocol::ids::{BrokerId, DirectoryId};

/// See above.
#[derive(Default)]
pub struct LeaderHasDirectory {
    changed_at: Option<u64>,
}

/// The directory that was chosen for the leader's log, if one was.
fn directory_of(state: &PartitionImage, leader: BrokerId) -> Option<DirectoryId> {
    let at = state.replicas.iter().position(|replica| *replica == leader)?;
    state.directories.get(at).copied().filter(|directory| directory.is_assigned())
}

impl Invariant for LeaderHasDirectory {
    fn name(&self) -> &'static str {
        "leader_has_directory"
    }

    fn description(&self) -> &'static str {
        "85: no replica leads whose log directory has failed"
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::REPLICA | EventKinds::CONTROLLER
    }

    fn precheck_kinds(&self) -> EventKinds {
        EventKinds::ALL
    }

    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        if self.changed_at.is_none_or(|at| at == observed.at) {
            return Ok(());
        }
        self.changed_at = None;
        for (tp, state) in ledger.image.partitions() {
            let Some(leader) = state.leader else { continue };
            let (directory, broker) = (directory_of(state, leader), ledger.image.broker(leader));
            if let (Some(directory), Some(broker)) = (directory, broker)
                && !broker.directories.contains(&directory)
            {
                return Err(format!("{tp}: broker {leader} leads, and the log directory with its replica has failed"));
            }
        }
        Ok(())
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let is_relevant = |record: &Record| {
            matches!(
                record,
                Record::RegisterBroker { .. }
                    | Record::ReplicaDirectory { .. }
                    | Record::Partition { .. }
                    | Record::PartitionChange { .. }
            )
        };
        if ledger.new_record.as_ref().is_some_and(|(_, record, _)| is_relevant(record)) {
            self.changed_at = Some(observed.at);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::fixture::{Fixture, orders},
        *,
    };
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
            let fixture = Fixture::new(LeaderHasDirectory::default()).cluster();
            let leader = fixture.ledger.image.partition(orders()).and_then(|state| state.leader).expect("it has one");
            let other = if leader.0 == 1 { 2 } else { 1 };
            fixture.record(placed(if broker_id == 0 { leader.0 } else { other })).record(Record::NoOp).verdict
        };
        assert!(verdict(0).is_err());
        assert!(verdict(1).is_ok(), "a follower's");
    }
}
