//! Pure. Routes the simulator's own events: faults, operator actions, and the starts and stops of nodes.

use crate::{
    event::{Budget, ClusterEvent, DiskChange, OperatorAction},
    ledger::{Ledger, clocks::ClockSetting},
};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use scenario::AdminOperation;

impl Ledger {
    pub(super) fn cluster_event(&mut self, event: &ClusterEvent) {
        // Any other budget has withheld a fault that exceeds what a partition tolerates, so a loss is a bug.
        if self.setup.budget == Budget::Beyond {
            let exceeded = self.budget().exceeded_by(event);
            self.end_guarantees(exceeded);
        }
        self.faults.observe(event, &self.health, self.now);
        self.requests.cluster_event(event);

        match event {
            ClusterEvent::Built { controllers, budget, .. } => {
                self.setup.controllers = *controllers as usize;
                self.setup.budget = *budget;
            }
            ClusterEvent::QuorumRestored { offset } => {
                self.quorum.restored();
                self.metadata.roll_back(*offset);
            }
            ClusterEvent::FaultBegan { id, kind, impairs, .. } => {
                self.quorum.fault_began(*kind, impairs);
                self.nodes.fault_began(*id, *kind, impairs);
            }
            ClusterEvent::FaultEnded { id, .. } => self.nodes.fault_ended(*id),
            ClusterEvent::Started { broker } => self.nodes.node_mut(BrokerId(*broker)).started(),
            ClusterEvent::Stopped { broker } => self.nodes.node_mut(BrokerId(*broker)).stopped(),
            ClusterEvent::Crashed { broker, power } => self.crashed(BrokerId(*broker), *power),
            ClusterEvent::DiskReplaced { broker } => {
                self.nodes.node_mut(BrokerId(*broker)).disk_replaced();
                self.corruption.disks_lost(BrokerId(*broker));
            }
            ClusterEvent::DiskChanged { broker, change } => self.disk_changed(BrokerId(*broker), change),
            ClusterEvent::Operation(OperatorAction::Admin(AdminOperation::ElectUncleanly(name))) => {
                if let Some(tp) = self.metadata.resolve_name(name) {
                    self.guarantees.request_unclean_election(tp, self.now);
                }
            }
            ClusterEvent::ClockSet { broker, offset_ms, rate_ppm } => {
                let setting = ClockSetting { at: self.now, offset_ms: *offset_ms, rate_ppm: *rate_ppm };
                self.clocks.set(BrokerId(*broker), setting);
            }
            ClusterEvent::Corrupted { broker, partition, offset } => {
                self.corruption.corrupt_batch(BrokerId(*broker), *partition, *offset, &self.nodes);
            }
            ClusterEvent::Operation(_)
            | ClusterEvent::FutureLog { .. }
            | ClusterEvent::JoinedSecondQuorum { .. }
            | ClusterEvent::DisksResumed { .. }
            | ClusterEvent::Exited { .. }
            | ClusterEvent::NodeLost { .. }
            | ClusterEvent::Stalled { .. }
            | ClusterEvent::Healed
            | ClusterEvent::Settled => {}
        }
    }

    /// A partition that has never had a record has nothing to lose, and keeps its guarantee.
    pub(super) fn end_guarantees(&mut self, partitions: Vec<TopicPartition>) {
        for tp in partitions {
            if self.contents().has_had_records(tp) {
                self.guarantees.expose(tp);
            }
        }
    }

    fn crashed(&mut self, broker: BrokerId, has_lost_power: bool) {
        let hosted = self.nodes.hosted_by(broker).filter(|_| has_lost_power);
        let (synced, unsynced): (Vec<_>, Vec<_>) = hosted.partition(|tp| self.machines().is_synced(*tp));
        if self.setup.budget != Budget::Beyond && !self.machines().neighbours_of(broker).is_empty() {
            for tp in unsynced {
                self.guarantees.rely_on_other_machine(tp);
            }
        }

        let node = self.nodes.node_mut(broker);
        for (tp, replica) in &node.replicas {
            // The log may have its corrupt batches again.
            if replica.is_being_replaced {
                self.corruption.undo_removal(broker, *tp);
            }
        }
        node.crashed(has_lost_power, &synced);
    }

    fn disk_changed(&mut self, broker: BrokerId, change: &DiskChange) {
        self.nodes.node_mut(broker).disk_changed(change);
        match change {
            DiskChange::DirectoryLost(partitions) => {
                for tp in partitions {
                    self.corruption.truncate(broker, *tp, Offset::ZERO, &self.nodes);
                }
            }
            DiskChange::TopicIdCorrected(tp, offset) => self.corruption.undo(broker, *tp, *offset),
            DiskChange::PartitionsRestored => self.corruption.disks_lost(broker),
            DiskChange::MetadataLost | DiskChange::MetadataRestored | DiskChange::MetadataCorrupted => {
                self.quorum.catching_up.insert(broker);
            }
            _ => {}
        }
    }
}
