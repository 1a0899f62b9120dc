//! Pure. All records of a group are in one partition of `__consumer_offsets` for the lifetime of the cluster. A group
//! that mapped to another partition would get a coordinator without its members and offsets
//! (`GroupCoordinatorService.partitionFor`: the hash of the group id modulo the number of partitions).
//!
//! There are no exemptions: the controller rejects adding partitions to `__consumer_offsets`. A quorum that is restored
//! from a backup without that topic creates another one, in which the rule holds again.

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use broker_events::{OffsetsAction, ReplicaEvent};
use collections::{SortedMap, SortedSet};
use groups::ids::GroupId;
use protocol::ids::TopicPartition;

/// Detects groups whose records are written to more than one partition.
pub const INVARIANT: Invariant = Invariant {
    name: "groups_keep_their_partition",
    description: "a group stays in one partition of __consumer_offsets, with its members and offsets",
    ..Invariant::stateful::<GroupsKeepTheirPartition>(&[EventKind::Replica])
};

#[derive(Default)]
struct GroupsKeepTheirPartition {
    /// The partitions that have received each group's records.
    partitions: SortedMap<GroupId, SortedSet<TopicPartition>>,
}

impl Check for GroupsKeepTheirPartition {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Replica(
            ReplicaEvent::GroupsWritten { partition, records, .. }
            | ReplicaEvent::GroupOffsets { partition, action: OffsetsAction::Written { records, .. }, .. },
        ) = observed.event
        else {
            return Ok(());
        };
        for record in records.iter().filter(|record| !record.is_no_op()) {
            let known = self.partitions.entry(record.group().clone()).or_default();
            known.insert(*partition);
            let is_replaced = |it: &TopicPartition| {
                it.topic_id != partition.topic_id && ledger.metadata.is_topic_rolled_back(it.topic_id)
            };
            if let Some(first) = known.iter().find(|it| *it != partition && !is_replaced(it)) {
                return fail!(
                    group(record.group()),
                    "{} was stored in {first}, but broker {} writes its records to {partition}",
                    record.group(),
                    observed.broker
                );
            }
            runtime::mark!(known.len() > 1, "a group moves to the offsets topic of a restored quorum");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::ClusterEvent;
    use crate::invariants::fixture::{Fixture, assert_violation, commit, orders};
    use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId};

    #[test]
    fn check_fails_when_group_is_written_to_two_partitions() {
        let written = |partition| {
            let fixture = Fixture::new(INVARIANT).cluster().groups(0, 1, vec![commit(5, "")]);
            let partition = TopicPartition { partition: PartitionIndex(partition), ..orders() };
            let leader_epoch = LeaderEpoch(1);
            let base_offset = Offset(7);
            let end = Offset(8);
            let records = vec![commit(6, "")].into();
            let event = ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, end, records };
            fixture.replica(2, event).verdict
        };
        assert_eq!(written(0), Ok(()));
        assert_violation(written(1), "but broker 2 writes its records to");
    }

    #[test]
    fn check_allows_other_topic_only_if_restore_has_undone_first_one() {
        let write_to_new_topic = |fixture: Fixture, id| {
            let topic_id = TopicId(uuid::Uuid::from_u128(id));
            let partition = TopicPartition { topic_id, ..orders() };
            let records = [commit(6, "")].into();
            let leader_epoch = LeaderEpoch(0);
            let base_offset = Offset(0);
            let end = Offset(1);
            let fixture = fixture.record(metadata::record::Record::Topic { name: "offsets".into(), topic_id });
            fixture.replica(1, ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, end, records })
        };
        let backup = || Fixture::new(INVARIANT).cluster();
        let restore = ClusterEvent::QuorumRestored { offset: backup().ledger.metadata.image.offset() };
        let Fixture { verdict, ledger, .. } = write_to_new_topic(write_to_new_topic(backup(), 71).inject(restore), 72);
        assert_eq!(verdict, Ok(()));
        assert!(
            ledger.exemption_rules().has_group_lost_state("readers")
                && !ledger.exemption_rules().has_group_lost_state("others")
        );
        let removal = metadata::record::Record::RemoveTopic { topic_id: TopicId(uuid::Uuid::from_u128(71)) };
        assert_violation(
            write_to_new_topic(write_to_new_topic(backup(), 71).record(removal), 72).verdict,
            "but broker 1 writes its records to",
        );
    }
}
