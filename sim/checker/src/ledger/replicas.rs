//! Pure. Applies the events of brokers to the replicas in the ledger: roles, ISRs and high watermarks.

use super::{Ledger, Replica};
use crate::time::SimTime;
use broker_events::ReplicaEvent;
use collections::SortedSet;
use metadata::image::PartitionImage;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, Offset, TopicPartition};

/// A broker epoch that matches no registration.
const NO_BROKER_EPOCH: BrokerEpoch = BrokerEpoch(-1);

impl Ledger {
    /// Handles a log deletion on a broker whose replica was unassigned or marked as lost. A leader with stale metadata
    /// must not credit the broker's next log with the progress of the deleted one.
    pub(super) fn replica_removed(&mut self, broker: BrokerId, tp: TopicPartition) {
        let is_hosted = |state: &PartitionImage| {
            state.replicas.contains(&broker) && state.directory_of(broker) != DirectoryId::LOST
        };
        if self.image.partition(tp).is_some_and(is_hosted) {
            return;
        }
        let copies = self.nodes.values_mut().filter_map(|node| node.replicas.get_mut(&tp));
        for leader in copies.filter(|replica| replica.leading.is_some()) {
            leader.follower_epochs.insert(broker, NO_BROKER_EPOCH);
        }
    }

    /// Returns the log that a broker has deleted because a reassignment removed its replica.
    pub fn unassigned_replica(&self, broker: BrokerId, tp: TopicPartition) -> Option<&super::Replica> {
        let is_unassigned = self.image.partition(tp).is_some_and(|state| !state.replicas.contains(&broker));
        self.nodes.get(&broker)?.deleted.get(&tp).filter(|_| is_unassigned)
    }

    fn became_leader(&mut self, leader: (BrokerId, LeaderEpoch), tp: TopicPartition, high_watermark: Offset) {
        let committed = self.true_high_watermark(tp);
        self.leader_started(leader, tp, high_watermark);
        self.adopt_group_batches(leader, tp, committed.min(self.true_high_watermark(tp)));
    }

    fn follower_fetched(
        &mut self,
        leader: BrokerId,
        tp: TopicPartition,
        (follower, broker_epoch): (BrokerId, BrokerEpoch),
        fetch_offset: Offset,
    ) {
        let leader_end = self.replica_mut(leader, tp).log_end_offset;
        self.health.follower_fetched((follower, tp), fetch_offset, leader_end, self.now);
        let end = self.replica(follower, tp).map(|replica| replica.log_end_offset);
        let known = self.replica_mut(leader, tp).follower_epochs.entry(follower).or_insert(broker_epoch);
        // A fetch that was in flight when `replica_removed` ran still describes the deleted log.
        if *known != NO_BROKER_EPOCH || end.is_some_and(|end| fetch_offset <= end) {
            *known = broker_epoch;
        }
    }

    pub(super) fn replica_event(&mut self, broker: BrokerId, event: &ReplicaEvent) {
        match event {
            ReplicaEvent::Registered { broker_epoch } => {
                let node = self.nodes.entry(broker).or_default();
                (node.broker_epoch, node.has_stopped_unregistered) = (Some(*broker_epoch), false);
            }
            ReplicaEvent::GroupsWritten { .. }
            | ReplicaEvent::GroupOffsets { .. }
            | ReplicaEvent::CoordinatorLoaded { .. } => self.groups.observe(event),
            ReplicaEvent::MetadataApplied { offset, record } => self.broker_applied(broker, *offset, record),
            ReplicaEvent::MetadataSnapshot { next, .. } | ReplicaEvent::MetadataImage { next, .. } => {
                self.nodes.entry(broker).or_default().applied = *next;
            }
            ReplicaEvent::BecameLeader { partition, leader_epoch, isr, high_watermark, .. } => {
                let now = self.now;
                self.replica_mut(broker, *partition).lead(*leader_epoch, now);
                self.replica_mut(broker, *partition).advance(*high_watermark, isr, isr);
                self.became_leader((broker, *leader_epoch), *partition, *high_watermark);
            }
            ReplicaEvent::BecameFollower { partition, high_watermark, .. } => {
                let replica = self.replica_mut(broker, *partition);
                replica.leading = None;
                replica.high_watermark = *high_watermark;
            }
            ReplicaEvent::HighWatermark { partition, leading: false, high_watermark, .. } => {
                self.replica_mut(broker, *partition).high_watermark = *high_watermark;
            }
            ReplicaEvent::HighWatermark {
                partition,
                leader_epoch,
                high_watermark,
                isr,
                maximal_isr,
                effective_min_isr,
                ..
            } => {
                self.record_leader_min_isr(*partition, *effective_min_isr);
                self.replica_mut(broker, *partition).advance(*high_watermark, isr, maximal_isr);
                self.commit((broker, *leader_epoch), *partition, *high_watermark);
            }
            ReplicaEvent::FollowerFetched { partition, follower, broker_epoch, fetch_offset, .. } => {
                self.follower_fetched(broker, *partition, (*follower, *broker_epoch), *fetch_offset);
            }
            ReplicaEvent::IsrProposed { partition, isr, proposed, .. } => {
                let replica = self.replica_mut(broker, *partition);
                replica.isr.clone_from(isr);
                replica.maximal_isr = isr.union(proposed).copied().collect();
            }
            ReplicaEvent::IsrCommitted { partition, isr, .. } => {
                let replica = self.replica_mut(broker, *partition);
                replica.isr.clone_from(isr);
                replica.maximal_isr.clone_from(isr);
            }
            ReplicaEvent::Directory { partition, action } => self.directory_action(broker, *partition, action),
            ReplicaEvent::Stopped { partition } => self.replica_mut(broker, *partition).leading = None,
            ReplicaEvent::ErrorInjected => self.injected_at = Some(self.now),
            ReplicaEvent::OutOfRange { .. }
            | ReplicaEvent::FollowerServed { .. }
            | ReplicaEvent::ReadCommitted { .. }
            | ReplicaEvent::ProduceDelayed { .. }
            | ReplicaEvent::ProduceDelayEnded { .. }
            | ReplicaEvent::Acknowledged { .. }
            | ReplicaEvent::Quarantined { .. }
            | ReplicaEvent::CorruptionFound { .. }
            | ReplicaEvent::Compacted { .. }
            | ReplicaEvent::CorruptBatch { .. }
            | ReplicaEvent::Diverged { .. } => {}
        }
    }

    fn record_leader_min_isr(&mut self, tp: TopicPartition, min_isr: usize) {
        // The leader may not have seen a lower replication factor yet.
        let replicas = self.image.partition(tp).map_or(min_isr, |state| state.replicas.len());
        let min_isr = min_isr.min(replicas);
        if self.min_isr.insert(tp, min_isr) != Some(min_isr) {
            let lowest = self.lowest_min_isr.entry(tp).or_insert(min_isr);
            *lowest = (*lowest).min(min_isr);
        }
    }
}

impl Replica {
    fn lead(&mut self, leader_epoch: LeaderEpoch, now: SimTime) {
        if self.leading.is_none() {
            self.elected_at = now;
        }
        if self.leading.replace(leader_epoch) != Some(leader_epoch) {
            self.follower_epochs.clear();
        }
    }

    fn advance(&mut self, high_watermark: Offset, isr: &SortedSet<BrokerId>, maximal_isr: &SortedSet<BrokerId>) {
        self.high_watermark = high_watermark;
        // The high watermark changes far more often than these sets.
        if self.isr != *isr {
            self.isr.clone_from(isr);
        }
        if self.maximal_isr != *maximal_isr {
            self.maximal_isr.clone_from(maximal_isr);
        }
    }
}
