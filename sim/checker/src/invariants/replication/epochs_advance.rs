//! Pure. Epoch monotonicity: a partition's epochs never decrease, in the metadata or on a replica until its broker
//! restarts. The partition epoch increases by one with each change, the leader epoch increases with each new leader,
//! and a leader epoch has one leader (Kafka's `PartitionChangeBuilder`).

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use metadata::record::Record;
use protocol::ids::{BrokerId, LeaderEpoch, TopicPartition};

/// Checks leader epochs and partition epochs in metadata records and in replica state changes.
pub const INVARIANT: Invariant = Invariant {
    name: "epochs_advance",
    description: "the partition epoch increases by one with each change, and the leader epoch with each new leader",
    tier: Tier::Guarantee,
    ..Invariant::stateful::<EpochsAdvance>(&[EventKind::Replica, EventKind::Controller, EventKind::Simulator])
};

#[derive(Default)]
struct EpochsAdvance {
    on_replica: SortedMap<(BrokerId, TopicPartition), LeaderEpoch>,
    leaders: SortedMap<(TopicPartition, LeaderEpoch), BrokerId>,
}

impl EpochsAdvance {
    fn check_replica(&mut self, broker: BrokerId, partition: TopicPartition, leader_epoch: LeaderEpoch) -> Verdict {
        match self.on_replica.insert((broker, partition), leader_epoch) {
            Some(before) if before > leader_epoch => {
                fail!(
                    Replica(broker, partition),
                    "{partition}: leader epoch decreased from {before} to {leader_epoch} on broker {broker}"
                )
            }
            _ => Ok(()),
        }
    }

    fn check_record(ledger: &Ledger) -> Verdict {
        let Some((offset, Record::PartitionChange { topic_id, partition, .. }, before)) = &ledger.metadata.new_record
        else {
            return Ok(());
        };
        let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
        let (Some(before), Some(after)) = (before.partition(tp), ledger.metadata.image.partition(tp)) else {
            return fail!(Partition(tp), "metadata offset {offset} changes {tp}, which does not exist");
        };
        if after.partition_epoch != before.partition_epoch.next() {
            return fail!(
                Partition(tp),
                "{tp}: partition epoch went from {} to {} at metadata offset {offset}",
                before.partition_epoch,
                after.partition_epoch
            );
        }
        let bumped = after.leader_epoch == before.leader_epoch.next();
        let kept = after.leader_epoch == before.leader_epoch;
        if !bumped && (!kept || before.leader != after.leader) {
            return fail!(
                Partition(tp),
                "{tp}: leader {:?} epoch {} became leader {:?} epoch {} at metadata offset {offset}",
                before.leader,
                before.leader_epoch,
                after.leader,
                after.leader_epoch
            );
        }
        Ok(())
    }
}

impl Check for EpochsAdvance {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.on_replica.retain(|(id, _), _| *id != BrokerId(*broker));
                Ok(())
            }
            AnyEvent::Replica(ReplicaEvent::BecameFollower { partition, leader_epoch, .. }) => {
                self.check_replica(observed.broker, *partition, *leader_epoch)
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch, .. }) => {
                let first = *self.leaders.entry((*partition, *leader_epoch)).or_insert(observed.broker);
                if first != observed.broker {
                    let second = observed.broker;
                    return fail!(
                        Partition(*partition),
                        "{partition}: brokers {first} and {second} both lead in leader epoch {leader_epoch}"
                    );
                }
                self.check_replica(observed.broker, *partition, *leader_epoch)
            }
            _ => Self::check_record(ledger),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_leader_epoch_decreases() {
        let fixture = || Fixture::new(INVARIANT).cluster().lead(1, 3, 0);
        assert_eq!(fixture().lead(1, 4, 0).verdict, Ok(()));
        assert_violation(fixture().lead(1, 2, 0).verdict, "leader epoch decreased from 3 to 2");
    }

    #[test]
    fn check_fails_when_leader_epoch_has_two_leaders() {
        assert_violation(Fixture::new(INVARIANT).lead(1, 3, 0).lead(2, 3, 0).verdict, "both lead in leader epoch 3");
    }
}
