//! Pure. Tracks which partitions have Kafka's durability guarantee.
//!
//! A scripted fault is never withheld, so it may exceed what a partition tolerates (KIP-966), and a configuration may
//! permit an unclean election. The partition is then *exposed* until all its replicas are in sync again: a leader may
//! start without committed records. Exposure alone relaxes no check of safety; `losses.rs` tracks what was lost.

use super::Ledger;
use crate::event::{Budget, ClusterEvent, DiskChange};
use collections::SortedMap;
use metadata::{
    config::{ElectionConfig, RecoveryStrategy},
    image::Image,
    record::{LeaderRecoveryState, Record},
};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use protocol::topic_name::OFFSETS_TOPIC;
use std::time::Duration;

/// How long after it was sent an operator's request may still reach the controller.
const REQUEST_DELAY_MAX: Duration = Duration::from_secs(21);

impl Ledger {
    /// Returns whether an exposed partition has no leader, and so may wait for an operator.
    pub fn may_need_operator(&self) -> bool {
        self.exposed.iter().any(|tp| self.image.partition(*tp).is_some_and(|state| state.leader.is_none()))
    }

    /// Returns whether the partition may lose committed records now.
    pub fn is_exposed(&self, tp: TopicPartition) -> bool {
        self.exposed.contains(&tp)
    }

    /// Returns whether the partition has never been exposed.
    pub fn is_durable(&self, tp: TopicPartition) -> bool {
        !self.unguaranteed.contains(&tp)
    }

    /// Returns whether no partition has ever been exposed.
    pub fn is_all_durable(&self) -> bool {
        self.unguaranteed.is_empty()
    }

    /// Returns whether no partition of `__consumer_offsets` has ever been exposed.
    pub fn are_offsets_durable(&self) -> bool {
        let offsets = self.image.topic_by_name(OFFSETS_TOPIC);
        offsets.is_none_or(|topic| self.unguaranteed.iter().all(|tp| tp.topic_id != topic.id))
    }

    /// Ends the guarantee of the partitions that cannot tolerate a fault. The ledger has not applied the fault yet.
    pub(super) fn check_guarantees(&mut self, event: &ClusterEvent) {
        // Any other budget has withheld such a fault, so a loss is a bug.
        if self.budget != Budget::Beyond {
            return;
        }
        let none = SortedMap::new();
        let hosted = |broker: i32| self.nodes.get(&BrokerId(broker)).into_iter().flat_map(|node| node.replicas.keys());
        let exceeds = |broker: i32, tp: &&TopicPartition| !self.tolerates_lost_replica(BrokerId(broker), **tp, &none);
        let exceeded: Vec<TopicPartition> = match event {
            ClusterEvent::Crashed { broker, power } => {
                let tolerates = |tp| self.tolerates_crash(BrokerId(*broker), tp, *power, &none);
                hosted(*broker).copied().filter(|tp| !tolerates(*tp)).collect()
            }
            ClusterEvent::DiskReplaced { broker }
            | ClusterEvent::DiskChanged { broker, change: DiskChange::PartitionsRestored } => {
                hosted(*broker).filter(|tp| exceeds(*broker, tp)).copied().collect()
            }
            ClusterEvent::DiskChanged { broker, change: DiskChange::DirectoryLost(partitions) } => {
                partitions.iter().filter(|tp| exceeds(*broker, tp)).copied().collect()
            }
            ClusterEvent::Corrupted { broker, partition, .. }
                if !self.tolerates_corruption(BrokerId(*broker), *partition, &none) =>
            {
                vec![*partition]
            }
            _ => return,
        };
        self.end_guarantees(exceeded);
    }

    /// Ends the guarantee of the partitions for which a metadata record gives it up. `before` is the earlier image.
    pub(super) fn check_guarantees_after(&mut self, record: &Record, before: &Image) {
        match record {
            Record::PartitionChange { topic_id, partition, leader: Some(Some(leader)), .. } => {
                let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
                let (Some(old), Some(new)) = (before.partition(tp), self.image.partition(tp)) else { return };
                let is_unclean = new.leader_recovery_state == LeaderRecoveryState::Recovering
                    && !old.isr.contains(leader)
                    && !old.elr.contains(leader);
                if is_unclean && (self.unclean_requests.contains_key(&tp) || self.permits_unclean_election(tp)) {
                    self.unclean_requests.insert(tp, self.now);
                    self.exposed.insert(tp);
                    self.unguaranteed.insert(tp);
                }
            }
            // A request for a partition that has kept its leader since was rejected.
            Record::PartitionChange { topic_id, partition, leader: Some(None), .. } => {
                let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
                let is_old = self.unclean_requests.get(&tp).is_some_and(|at| self.now > *at + REQUEST_DELAY_MAX);
                if is_old && !self.is_exposed(tp) {
                    self.unclean_requests.remove(&tp);
                }
            }
            // The controller no longer waits for this broker, which may have the only copy of a record.
            Record::UnregisterBroker { broker_id, .. } if self.budget == Budget::Beyond => {
                let hosted = before.partitions().filter(|(_, state)| state.replicas.contains(broker_id));
                self.end_guarantees(hosted.map(|(tp, _)| tp).collect());
            }
            _ => {}
        }
    }

    /// Returns whether a controller may elect a replica that lacks committed records without an operator's request.
    pub fn permits_unclean_election(&self, tp: TopicPartition) -> bool {
        // Kafka elects the last known leader when the ISR and the ELR are empty, whatever its log has lost.
        self.enables_unclean_election(tp) || self.election_configs(tp).any(|config| !config.compares_logs)
    }

    /// Returns whether the topic has `unclean.leader.election.enable=true`, or the equivalent recovery strategy.
    pub fn enables_unclean_election(&self, tp: TopicPartition) -> bool {
        self.election_configs(tp).any(|config| config.unclean_recovery_strategy == RecoveryStrategy::Aggressive)
    }

    /// Returns the config of the partition's topic on each controller.
    pub(super) fn election_configs(&self, tp: TopicPartition) -> impl Iterator<Item = ElectionConfig> {
        let topic = self.image.topic(tp.topic_id);
        let resolve = move |properties| Some(ElectionConfig::resolve(&self.image, properties, &topic?.name));
        self.controller_properties.iter().filter_map(resolve)
    }

    /// Returns the names of the partitions that have lost their durability guarantee, and still exist.
    pub fn unguaranteed_partitions(&self) -> Vec<String> {
        let name = |tp: &TopicPartition| Some(format!("{}-{}", self.image.topic(tp.topic_id)?.name, tp.partition));
        self.unguaranteed.iter().filter_map(name).collect()
    }

    /// A partition that has never had a record has nothing to lose, and keeps its guarantee.
    fn end_guarantees(&mut self, mut partitions: Vec<TopicPartition>) {
        partitions.retain(|tp| {
            let mut copies = self.nodes.values().filter_map(|node| node.replicas.get(tp));
            self.true_high_watermark(*tp) > Offset::ZERO || copies.any(|replica| replica.log_end_offset > Offset::ZERO)
        });
        self.exposed.extend(&partitions);
        self.unguaranteed.extend(partitions);
    }

    /// Gives a partition its guarantee back if all its replicas are intact and in the ISR.
    pub(super) fn end_exposure_if_repaired(&mut self, tp: TopicPartition) {
        let Some(state) = self.image.partition(tp).filter(|_| self.is_exposed(tp)) else { return };
        let is_intact = |id: &BrokerId| state.isr.contains(id) && self.is_current(*id) && !self.is_corrupt(*id, tp);
        if self.has_leader_started(tp) && state.replicas.iter().all(is_intact) {
            self.exposed.remove(&tp);
            self.unclean_requests.remove(&tp);
        }
    }

    /// Returns whether the leader in the metadata has started, so that the ledger knows what it lacks.
    pub fn has_leader_started(&self, tp: TopicPartition) -> bool {
        let started = self.committed.get(&tp).and_then(|committed| committed.leader);
        self.image.partition(tp).is_some_and(|state| state.leader.map(|id| (id, state.leader_epoch)) == started)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, in_sync, orders};
    use storage::event::AppendOrigin;

    /// Returns whether a partition with three replicas and `min.insync.replicas=2` keeps its guarantee.
    fn stays_durable(budget: Budget, faults: &[ClusterEvent]) -> bool {
        let fixture = Fixture::default().cluster().lead(1, 1, 0);
        let fixture = fixture.inject(ClusterEvent::Built { controllers: 3, budget, replica_lag_ms: 2_000 });
        let fixture =
            [1, 2, 3].into_iter().fold(fixture, |fixture, id| fixture.append(id, 0, 1, 7, AppendOrigin::Leader));
        let fixture = fixture.high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3]);
        faults.iter().cloned().fold(fixture, Fixture::inject).ledger.is_durable(orders())
    }

    #[test]
    fn partition_is_exposed_until_all_replicas_are_in_sync_again() {
        let exposed = || Fixture::default().cluster().elect_uncleanly(2, 1, 0);
        assert!(exposed().record(in_sync(&[2, 3])).ledger.is_exposed(orders()));
        assert!(!exposed().record(in_sync(&[1, 2, 3])).ledger.is_exposed(orders()));
    }

    #[test]
    fn partition_loses_guarantee_only_when_scripted_faults_exceed_its_tolerance() {
        let [kill, power_loss] = [false, true].map(|power| move |broker| ClusterEvent::Crashed { broker, power });
        assert!(stays_durable(Budget::Beyond, &[kill(1), kill(2), kill(3)]), "the page caches survive");
        assert!(stays_durable(Budget::Beyond, &[power_loss(1)]));
        assert!(!stays_durable(Budget::Beyond, &[power_loss(1), power_loss(2)]));
        assert!(!stays_durable(Budget::Beyond, &[kill(1), ClusterEvent::DiskReplaced { broker: 2 }]));
        assert!(stays_durable(Budget::Within, &[power_loss(1), power_loss(2)]), "the budget answers for its faults");
    }
}
