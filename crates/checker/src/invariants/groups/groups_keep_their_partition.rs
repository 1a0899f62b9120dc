//! Pure. All records of a group are in one partition of `__consumer_offsets` for the lifetime of the cluster. A group
//! that mapped to another partition would get a coordinator without its members and offsets
//! (`GroupCoordinatorService.partitionFor`: the hash of the group id modulo the number of partitions).
//!
//! There are no exemptions: the controller rejects adding partitions to `__consumer_offsets`.

use crate::invariants::{AnyEvent, Check, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_event::{OffsetsAction, ReplicaEvent};
use collections::SortedMap;
use groups::ids::GroupId;
use protocol::ids::TopicPartition;

/// Detects groups whose records are written to more than one partition.
pub const INVARIANT: Invariant = Invariant {
    name: "groups_keep_their_partition",
    description: "60: a group stays in one partition of __consumer_offsets, with its members and offsets",
    exempts: ExemptionScope::Nothing,
    ..Invariant::stateful::<GroupsKeepTheirPartition>(&[EventKind::Replica])
};

#[derive(Default)]
struct GroupsKeepTheirPartition {
    /// The partition that received each group's first record.
    partitions: SortedMap<GroupId, TopicPartition>,
}

impl Check for GroupsKeepTheirPartition {
    fn check(&mut self, _ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let AnyEvent::Replica(
            ReplicaEvent::GroupsWritten { partition, records, .. }
            | ReplicaEvent::GroupOffsets { partition, action: OffsetsAction::Written { records, .. }, .. },
        ) = observed.event
        else {
            return Ok(());
        };
        for record in records.iter() {
            let first = *self.partitions.entry(record.group().clone()).or_insert(*partition);
            if first != *partition {
                return Err(format!(
                    "{} was stored in {first}, but broker {} writes its records to {partition}",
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
    use super::*;
    use crate::invariants::fixture::{Fixture, commit, orders};
    use protocol::ids::{LeaderEpoch, Offset, PartitionIndex};

    #[test]
    fn check_fails_when_group_is_written_to_two_partitions() {
        let written = |partition| {
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![commit(5, "")]);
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
