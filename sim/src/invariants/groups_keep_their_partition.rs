//! Pure. No. 60: all that is written of a group is in one partition of `__consumer_offsets`, for as long as the cluster lives. A
//! group whose partition changes has another coordinator, and that one knows nothing of its members and of its offsets
//! (`GroupCoordinatorService.partitionFor`: the hash of its name modulo the number of partitions).
//!
//! It excuses nothing: the controller refuses to add partitions to `__consumer_offsets`.

use super::Invariant;
use crate::{
    ledger::Ledger,
    observed::{AnyEvent, EventKinds, ObservedEvent},
};
use broker::event::ReplicaEvent;
use groups::ids::GroupId;
use protocol::ids::TopicPartition;
use std::collections::BTreeMap;

/// See the module.
#[derive(Default)]
pub struct GroupsKeepTheirPartition {
    /// Where something was first written of each group.
    partitions: BTreeMap<GroupId, TopicPartition>,
}

impl Invariant for GroupsKeepTheirPartition {
    fn name(&self) -> &'static str {
        "groups_keep_their_partition"
    }

    fn description(&self) -> &'static str {
        "60: a group stays in one partition of __consumer_offsets, with its members and offsets"
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::REPLICA
    }

    fn check(&mut self, _ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, records, .. }) = observed.event else {
            return Ok(());
        };
        for record in records.iter() {
            let first = *self.partitions.entry(record.group().clone()).or_insert(*partition);
            if first != *partition {
                return Err(format!(
                    "{} was in {first}, and broker {} writes of it in {partition}",
                    record.group(),
                    observed.broker
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::fixture::{Fixture, commit, orders},
        *,
    };
    use protocol::ids::{LeaderEpoch, Offset, PartitionIndex};

    #[test]
    fn check_fails_when_group_is_written_to_two_partitions() {
        let written = |partition| {
            let fixture = Fixture::new(GroupsKeepTheirPartition::default()).cluster().groups(0, 1, vec![commit(5, "")]);
            let partition = TopicPartition { partition: PartitionIndex(partition), ..orders() };
            let (leader_epoch, base_offset, end) = (LeaderEpoch(1), Offset(7), Offset(8));
            let records = vec![commit(6, "")].into();
            let event = ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, end, records };
            fixture.replica(2, event).verdict
        };
        assert!(written(0).is_ok());
        assert!(written(1).is_err());
    }
}
