//! Pure. The nodes and the replicas that they host, through starts, crashes, lost disks, backups and restores.

use super::Replica;
use crate::{
    event::{DiskChange, Impairment},
    time::SimTime,
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use protocol::ids::{BrokerEpoch, BrokerId, Offset, TopicPartition};
use scenario::fault::{DiskEffect, FaultKind};
use storage::event::LogEvent;

/// A broker epoch that matches no registration.
const NO_BROKER_EPOCH: BrokerEpoch = BrokerEpoch(-1);

/// The state of one node, reconstructed from events.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// Whether the node's process is running.
    pub running: bool,
    /// How often it has started.
    incarnation: u32,
    /// The broker epoch of the current registration, if the node has registered.
    pub broker_epoch: Option<BrokerEpoch>,
    /// Whether it has shut down without knowing its broker epoch. The controller may have registered it, and then takes
    /// that shutdown for a crash (KIP-966).
    has_stopped_unregistered: bool,
    /// The replicas that the node hosts.
    pub replicas: SortedMap<TopicPartition, Replica>,
    /// The replicas that the node has deleted.
    pub(super) deleted: SortedMap<TopicPartition, Replica>,
    /// The logs that are not in use, but which a start may find in another log directory.
    pub second_logs: SortedMap<TopicPartition, Replica>,
    /// The replicas in the latest backup of the node's disks.
    backup: SortedMap<TopicPartition, Replica>,
    /// The id of the fault that keeps one of the node's log directories away.
    directory_fault: Option<u32>,
}

impl Node {
    /// Returns the partitions whose logs may exist at startup: a power loss undoes a deletion that was not durable.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.replicas.keys().chain(self.deleted.keys())
    }

    /// Returns whether the controller will take the node's next start for one after a crash, however it stops.
    pub(super) fn has_unclean_start_ahead(&self) -> bool {
        self.directory_fault.is_some() || self.has_stopped_unregistered
    }

    pub(super) fn started(&mut self) {
        self.running = true;
        self.incarnation += 1;
    }

    pub(super) fn stopped(&mut self) {
        self.has_stopped_unregistered = self.broker_epoch.is_none();
        self.process_ended();
    }

    /// `synced` has the partitions whose ISR has synced all committed records.
    pub(super) fn crashed(&mut self, has_lost_power: bool, synced: &[TopicPartition]) {
        self.process_ended();
        for (tp, replica) in &mut self.replicas {
            replica.crashed(has_lost_power, synced.contains(tp));
        }
    }

    fn process_ended(&mut self) {
        self.running = false;
        self.broker_epoch = None;
        for replica in self.replicas.values_mut() {
            replica.stop_serving();
            replica.is_closed = true;
        }
    }

    pub(super) fn delete_log(&mut self, tp: TopicPartition) {
        if let Some(replica) = self.replicas.remove(&tp) {
            self.deleted.insert(tp, replica);
        }
    }

    /// Learns from an event of a log whether its earlier deletion was durable. Returns whether the deleted log is back,
    /// which a power loss can cause.
    pub(super) fn settle_deletion(&mut self, tp: TopicPartition, event: &LogEvent) -> bool {
        let has_records = match event {
            LogEvent::Opened { log_start_offset, log_end_offset, .. } => log_end_offset > log_start_offset,
            LogEvent::Recovered { .. } => true,
            _ => return false,
        };
        // Creating an empty log makes the deletion of its predecessor durable.
        let Some(deleted) = self.deleted.remove(&tp) else { return false };
        if has_records {
            self.replicas.entry(tp).or_insert(deleted);
        }
        has_records
    }

    pub(super) fn disk_replaced(&mut self) {
        self.deleted.clear();
        for replica in self.replicas.values_mut() {
            *replica = replica.lost();
        }
    }

    pub(super) fn disk_changed(&mut self, change: &DiskChange) {
        match change {
            DiskChange::DirectoryLost(partitions) => {
                for tp in partitions {
                    self.deleted.remove(tp);
                    let replica = self.replicas.entry(*tp).or_default();
                    *replica = replica.lost();
                }
            }
            DiskChange::PartitionsBackedUp => self.backup.clone_from(&self.replicas),
            DiskChange::PartitionsRestored => self.restore_backup(),
            DiskChange::ProofLost(partitions) => {
                for (tp, replica) in &mut self.replicas {
                    replica.unclean |= partitions.contains(tp);
                }
            }
            DiskChange::LogLeftBehind(tp) => {
                if let Some(replica) = self.replicas.get(tp) {
                    self.second_logs.insert(*tp, replica.clone());
                }
            }
            DiskChange::SecondLogUsed(tp) => {
                let second = self.second_logs.entry(*tp).or_default();
                let replica = self.replicas.entry(*tp).or_default();
                std::mem::swap(second, replica);
                replica.stop_serving();
                replica.unclean = true;
                replica.lost_data = second.lost_data;
                replica.lost_needed_data = second.lost_needed_data;
                replica.lost_below = second.lost_below;
            }
            // A node does not start on the disks of another node.
            DiskChange::SwappedWith(_) => {}
            DiskChange::MetadataLost
            | DiskChange::MetadataRestored
            | DiskChange::MetadataCorrupted
            | DiskChange::FileCorrupted(_)
            | DiskChange::TopicIdCorrected(..) => {}
        }
    }

    fn restore_backup(&mut self) {
        self.deleted.clear();
        let backup = std::mem::take(&mut self.backup);
        for (tp, replica) in &mut self.replicas {
            *replica = match backup.get(tp) {
                Some(copy) => copy.restored(replica),
                None => replica.lost(),
            };
        }
        for (tp, copy) in &backup {
            self.replicas.entry(*tp).or_insert_with(|| copy.restored(copy));
        }
    }
}

/// Every node that has had an event.
#[derive(Default)]
pub struct Nodes {
    by_id: SortedMap<BrokerId, Node>,
}

impl Nodes {
    /// Returns a node, if it has had an event.
    pub fn get(&self, id: BrokerId) -> Option<&Node> {
        self.by_id.get(&id)
    }

    /// Returns how often a node has started.
    pub fn incarnation(&self, id: BrokerId) -> u32 {
        self.get(id).map_or(0, |node| node.incarnation)
    }

    /// Returns the nodes in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&BrokerId, &Node)> {
        self.by_id.iter()
    }

    /// Returns the ids in ascending order.
    pub fn ids(&self) -> impl Iterator<Item = BrokerId> {
        self.by_id.keys().copied()
    }

    /// Returns the broker's replica of a partition, if it hosts one.
    pub fn replica(&self, broker: BrokerId, partition: TopicPartition) -> Option<&Replica> {
        self.by_id.get(&broker)?.replicas.get(&partition)
    }

    /// Returns the replicas of a partition on all nodes, whether or not the metadata assigns them.
    pub fn replicas_of(&self, tp: TopicPartition) -> impl Iterator<Item = &Replica> {
        self.by_id.values().filter_map(move |node| node.replicas.get(&tp))
    }

    /// Returns the partitions of which a broker has a replica.
    pub(super) fn hosted_by(&self, broker: BrokerId) -> impl Iterator<Item = TopicPartition> {
        self.get(broker).into_iter().flat_map(|node| node.replicas.keys().copied())
    }

    /// Returns whether any log of the broker has unsynced records.
    pub fn has_unsynced(&self, broker: BrokerId) -> bool {
        let replicas = self.by_id.get(&broker).into_iter().flat_map(|node| node.replicas.values());
        replicas.into_iter().any(|replica| replica.log_end_offset > replica.synced)
    }

    /// Returns whether the follower's latest fetch at this leader came from an earlier incarnation. The data that the
    /// leader credits it with may be lost, and the controller does not rely on it.
    pub fn has_stale_follower_epoch(&self, leader: BrokerId, partition: TopicPartition, follower: BrokerId) -> bool {
        let fetched = self.replica(leader, partition).and_then(|replica| replica.follower_epochs.get(&follower));
        let running = self.by_id.get(&follower).and_then(|node| node.broker_epoch);
        fetched.is_some_and(|fetched| Some(*fetched) != running)
    }

    pub(crate) fn node_mut(&mut self, id: BrokerId) -> &mut Node {
        self.by_id.entry(id).or_default()
    }

    pub(super) fn replica_mut(&mut self, broker: BrokerId, partition: TopicPartition) -> &mut Replica {
        self.by_id.entry(broker).or_default().replicas.entry(partition).or_default()
    }

    fn replicas_of_mut(&mut self, tp: TopicPartition) -> impl Iterator<Item = &mut Replica> {
        self.by_id.values_mut().filter_map(move |node| node.replicas.get_mut(&tp))
    }

    /// Records that the committed log has changed from this offset on, so that earlier comparisons with it are void.
    pub(super) fn verify_again_from(&mut self, tp: TopicPartition, offset: Offset) {
        for replica in self.replicas_of_mut(tp) {
            replica.verified_end = replica.verified_end.min(offset);
        }
    }

    /// Records that what the leaders of a partition know of a follower describes a log that is gone.
    pub(super) fn invalidate_fetches(&mut self, follower: BrokerId, tp: TopicPartition) {
        for replica in self.replicas_of_mut(tp) {
            if replica.leading.is_some() {
                replica.follower_epochs.insert(follower, NO_BROKER_EPOCH);
            }
        }
    }

    pub(super) fn replica_event(&mut self, broker: BrokerId, event: &ReplicaEvent, now: SimTime) {
        match event {
            ReplicaEvent::Registered { broker_epoch } => {
                let node = self.by_id.entry(broker).or_default();
                node.broker_epoch = Some(*broker_epoch);
                node.has_stopped_unregistered = false;
            }
            ReplicaEvent::MetadataApplied { .. }
            | ReplicaEvent::MetadataSnapshot { .. }
            | ReplicaEvent::MetadataImage { .. } => {
                self.by_id.entry(broker).or_default();
            }
            ReplicaEvent::BecameLeader { partition, leader_epoch, isr, high_watermark, .. } => {
                let replica = self.replica_mut(broker, *partition);
                replica.lead(*leader_epoch, now);
                replica.advance(*high_watermark, isr, isr);
            }
            ReplicaEvent::BecameFollower { partition, leader_epoch, high_watermark, .. } => {
                let replica = self.replica_mut(broker, *partition);
                replica.leading = None;
                replica.leader_epoch = Some(*leader_epoch);
                replica.high_watermark = *high_watermark;
            }
            ReplicaEvent::HighWatermark { partition, leading: false, high_watermark, .. } => {
                self.replica_mut(broker, *partition).high_watermark = *high_watermark;
            }
            ReplicaEvent::HighWatermark { partition, high_watermark, isr, maximal_isr, .. } => {
                self.replica_mut(broker, *partition).advance(*high_watermark, isr, maximal_isr);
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
            ReplicaEvent::Stopped { partition } => self.replica_mut(broker, *partition).stop_serving(),
            ReplicaEvent::ErrorInjected
            | ReplicaEvent::RegistrationRejected(_)
            | ReplicaEvent::Directory { .. }
            | ReplicaEvent::GroupsWritten { .. }
            | ReplicaEvent::GroupDecided { .. }
            | ReplicaEvent::GroupOffsets { .. }
            | ReplicaEvent::CoordinatorLoaded { .. }
            | ReplicaEvent::FollowerServed { .. }
            | ReplicaEvent::ReadCommitted { .. }
            | ReplicaEvent::ProduceDelayed { .. }
            | ReplicaEvent::ProduceDelayEnded { .. }
            | ReplicaEvent::Acknowledged { .. }
            | ReplicaEvent::Quarantined { .. }
            | ReplicaEvent::CorruptionFound { .. }
            | ReplicaEvent::Compacted { .. }
            | ReplicaEvent::CorruptBatch { .. }
            | ReplicaEvent::IsrProposalFailed { .. }
            | ReplicaEvent::OutOfService { .. }
            | ReplicaEvent::Diverged { .. } => {}
        }
    }

    fn follower_fetched(
        &mut self,
        leader: BrokerId,
        tp: TopicPartition,
        (follower, broker_epoch): (BrokerId, BrokerEpoch),
        fetch_offset: Offset,
    ) {
        let end = self.replica(follower, tp).map(|replica| replica.log_end_offset);
        let known = self.replica_mut(leader, tp).follower_epochs.entry(follower).or_insert(broker_epoch);
        // A fetch that was in flight when `invalidate_fetches` ran still describes the deleted log.
        if *known != NO_BROKER_EPOCH || end.is_some_and(|end| fetch_offset <= end) {
            *known = broker_epoch;
        }
    }

    pub(super) fn fault_began(&mut self, id: u32, kind: FaultKind, impairs: &Impairment) {
        if let Impairment::Nodes(nodes) = impairs
            && kind.effects().disk == DiskEffect::DirectoryAway
        {
            for node in nodes {
                self.node_mut(BrokerId(*node)).directory_fault = Some(id);
            }
        }
    }

    /// A directory that returns has no proof of the last clean shutdown, so its broker counts as crashed.
    pub(super) fn fault_ended(&mut self, id: u32) {
        for node in self.by_id.values_mut().filter(|node| node.directory_fault == Some(id)) {
            node.directory_fault = None;
            node.replicas.values_mut().for_each(|replica| replica.unclean = true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, orders},
    };
    use protocol::ids::Offset;
    use storage::event::AppendOrigin;

    fn changed(fixture: Fixture, change: DiskChange) -> Fixture {
        fixture.inject(ClusterEvent::DiskChanged { broker: 2, change })
    }

    fn end(fixture: &Fixture) -> (Offset, bool) {
        let replica = fixture.ledger.nodes.replica(BrokerId(2), orders()).expect("broker 2 has a replica");
        (replica.log.end(), replica.lost_data)
    }

    #[test]
    fn restored_log_ends_at_end_of_backup() {
        let fixture = Fixture::default().cluster().append(2, 0, 1, 7, AppendOrigin::Follower);
        let fixture = changed(fixture, DiskChange::PartitionsBackedUp).append(2, 1, 1, 8, AppendOrigin::Follower);
        assert_eq!(end(&fixture), (Offset(2), false));
        assert_eq!(end(&changed(fixture, DiskChange::PartitionsRestored)), (Offset(1), true));
    }

    #[test]
    fn directory_loss_affects_only_logs_in_that_directory() {
        let fixture = || Fixture::default().cluster().append(2, 0, 1, 7, AppendOrigin::Follower);
        assert_eq!(end(&changed(fixture(), DiskChange::DirectoryLost(vec![]))), (Offset(1), false));
        assert_eq!(end(&changed(fixture(), DiskChange::DirectoryLost(vec![orders()]))), (Offset::ZERO, true));
    }

    #[test]
    fn broker_counts_as_crashed_when_its_directory_returns() {
        let is_unclean = |kind| {
            let what = String::new();
            let impairs = Impairment::Nodes(vec![2]);
            let fixture = Fixture::default().cluster().append(2, 0, 1, 7, AppendOrigin::Follower);
            let fixture = fixture.inject(ClusterEvent::FaultBegan { id: 1, kind, what, impairs });
            let ledger = fixture.inject(ClusterEvent::FaultEnded { id: 1, kind, what: None }).ledger;
            ledger.nodes.replica(BrokerId(2), orders()).is_some_and(|replica| replica.unclean)
        };
        assert_eq!(
            [FaultKind::DirectoryUnreadable, FaultKind::DirectoryLeftOut, FaultKind::Restart].map(is_unclean),
            [true, true, false]
        );
    }
}
