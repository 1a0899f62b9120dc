//! Pure. The effect of disk loss, backup and restore on the replicas in the ledger.

use super::{DiskChange, Ledger, Replica};
use crate::event::Impairment;
use broker_events::DirectoryAction;
use protocol::ids::{BrokerId, TopicId, TopicPartition};
use scenario::fault::{ClockEffect, DiskEffect, FaultKind, ProcessEffect};
use storage::event::LogEvent;

impl Replica {
    /// Returns this replica after the loss of its log. It counts as having lost data until it rejoins the ISR.
    pub(super) fn lost(&self) -> Self {
        let lost_below = self.lost_below.max(self.log_end_offset);
        Self { unclean: true, lost_data: true, lost_below, ..Self::default() }
    }

    /// Returns this backup as a restored replica. The records that `before` had appended since the backup are lost.
    fn restored(&self, before: &Self) -> Self {
        let Self { lost_below, .. } = before.lost();
        Self { leading: None, unclean: true, lost_data: true, lost_below, ..self.clone() }
    }
}

impl Ledger {
    /// Returns whether any log of the broker has unsynced records.
    pub fn has_unsynced(&self, broker: BrokerId) -> bool {
        let replicas = self.nodes.get(&broker).into_iter().flat_map(|node| node.replicas.values());
        replicas.into_iter().any(|replica| replica.log_end_offset > replica.synced)
    }

    /// Returns whether a fault has made the wall clock of any node jump.
    pub fn has_had_clock_jump(&self) -> bool {
        self.faults.keys().any(|kind| kind.effects().clock == ClockEffect::Jumps)
    }

    pub(super) fn fault_began(&mut self, id: u32, kind: FaultKind, impairs: &Impairment) {
        *self.faults.entry(kind).or_default() += 1;
        if kind.effects().process == ProcessEffect::RemovedFromQuorum {
            self.leaving_voters.extend(impairs.hosts().into_iter().map(BrokerId));
        }
        if let Impairment::Nodes(nodes) = impairs
            && kind.effects().disk == DiskEffect::DirectoryAway
        {
            nodes.iter().for_each(|node| self.nodes.entry(BrokerId(*node)).or_default().directory_fault = Some(id));
        }
    }

    /// A directory that returns has no proof of the last clean shutdown, so its broker counts as crashed.
    pub(super) fn fault_ended(&mut self, id: u32) {
        for node in self.nodes.values_mut().filter(|node| node.directory_fault == Some(id)) {
            node.directory_fault = None;
            node.replicas.values_mut().for_each(|replica| replica.unclean = true);
        }
    }

    pub(super) fn directory_action(&mut self, broker: BrokerId, tp: TopicPartition, action: &DirectoryAction) {
        let node = self.nodes.entry(broker).or_default();
        let Some(replica) = node.replicas.get_mut(&tp) else { return };
        match action {
            // The copy gets the remaining records, and is synced before it takes the name of the log.
            DirectoryAction::Frozen => {
                let mut copy = replica.clone();
                copy.replaced_by_copy();
                node.second_logs.insert(tp, copy);
            }
            DirectoryAction::Moved => replica.replaced_by_copy(),
            DirectoryAction::Rebuilt { log_end_offset } => {
                let to = *log_end_offset;
                let from = replica.log_end_offset;
                (replica.damaged, replica.is_being_replaced) = (Vec::new(), true);
                if to < from {
                    self.log_event(broker, &LogEvent::Truncated { partition: tp, to, from });
                }
                self.remove_corrupt_batches(broker, tp);
            }
            DirectoryAction::Unfrozen if replica.is_being_replaced => {
                replica.is_being_replaced = false;
                replica.replaced_by_copy();
                if self.image.partition(tp).is_some_and(|state| state.isr.contains(&broker)) {
                    self.clear_repaired_corruption(broker, tp);
                }
            }
            _ => {}
        }
    }

    /// Records a crash, after which a log that was being replaced may have its corrupt batches again.
    pub(super) fn interrupt_repairs(&mut self, broker: BrokerId) {
        let replicas = self.nodes.entry(broker).or_default().replicas.iter_mut();
        let interrupted: Vec<_> =
            replicas.filter_map(|(tp, it)| std::mem::take(&mut it.is_being_replaced).then_some(*tp)).collect();
        interrupted.into_iter().for_each(|tp| self.restore_corruption(broker, tp));
    }

    pub(super) fn disk_changed(&mut self, broker: BrokerId, change: &DiskChange) {
        let node = self.nodes.entry(broker).or_default();
        match change {
            DiskChange::DirectoryLost(partitions) => {
                for tp in partitions {
                    node.deleted.remove(tp);
                    let replica = node.replicas.entry(*tp).or_default();
                    *replica = replica.lost();
                }
                for tp in partitions {
                    self.update_corruption(broker, *tp, &LogEvent::Deleted { partition: *tp });
                }
            }
            DiskChange::PartitionsBackedUp => node.backup.clone_from(&node.replicas),
            DiskChange::PartitionsRestored => {
                node.deleted.clear();
                let backup = std::mem::take(&mut node.backup);
                for (tp, replica) in &mut node.replicas {
                    *replica = backup.get(tp).map_or_else(|| replica.lost(), |copy| copy.restored(replica));
                }
                for (tp, copy) in &backup {
                    node.replicas.entry(*tp).or_insert_with(|| copy.restored(copy));
                }
                self.drop_corruption(broker);
            }
            // A node does not start on the disks of another node.
            DiskChange::SwappedWith(_) => {}
            DiskChange::MetadataLost | DiskChange::MetadataRestored | DiskChange::MetadataCorrupted => {
                self.catching_up.insert(broker);
            }
            DiskChange::FileCorrupted(_) => {}
            DiskChange::ProofLost(partitions) => {
                let replicas = node.replicas.iter_mut().filter(|(tp, _)| partitions.contains(tp));
                replicas.for_each(|(_, replica)| replica.unclean = true);
            }
            DiskChange::LogLeftBehind(tp) => {
                node.second_logs.extend(node.replicas.get(tp).map(|log| (*tp, log.clone())))
            }
            DiskChange::SecondLogUsed(tp) => {
                let second = node.second_logs.entry(*tp).or_default();
                let replica = node.replicas.entry(*tp).or_default();
                std::mem::swap(second, replica);
                (replica.leading, replica.unclean) = (None, true);
                (replica.lost_data, replica.lost_below) = (second.lost_data, second.lost_below);
            }
        }
    }

    /// Returns the ids of all topics that have had this name.
    pub fn topic_ids(&self, name: &str) -> &[TopicId] {
        self.names.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns whether any replica of the broker is corrupt. Restoring a backup would bring the corruption back.
    pub fn has_corruption(&self, broker: BrokerId) -> bool {
        self.corruption.keys().any(|(id, _)| *id == broker)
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
        let replica = fixture.ledger.replica(BrokerId(2), orders()).expect("broker 2 has a replica");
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
            let ledger = fixture.inject(ClusterEvent::FaultEnded { id: 1, kind }).ledger;
            ledger.replica(BrokerId(2), orders()).is_some_and(|replica| replica.unclean)
        };
        assert_eq!(
            [FaultKind::DirectoryUnreadable, FaultKind::DirectoryLeftOut, FaultKind::Restart].map(is_unclean),
            [true, true, false]
        );
    }
}
