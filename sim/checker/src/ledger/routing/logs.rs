//! Pure. Routes the events of logs and log directories: appends, syncs, truncations, recoveries, moves and deletions.

use crate::{event::observed::AnyEvent, ledger::Ledger};
use broker_events::DirectoryAction;
use metadata::image::PartitionImage;
use protocol::ids::{BrokerId, DirectoryId, TopicPartition};
use storage::event::LogEvent;

impl Ledger {
    pub(super) fn log_event(&mut self, broker: BrokerId, event: &LogEvent) {
        let tp = AnyEvent::Log(event).replica_partition().expect("a log belongs to a partition");
        match event {
            LogEvent::Appended { base_offset, leader_epoch, crc, kind, .. } => {
                let cleaned = self.compaction.history_mut(tp);
                cleaned.appended(*base_offset, *leader_epoch, *crc, *kind);
                self.nodes.replica_mut(broker, tp).log_event(cleaned, event);
            }
            // A sync that was in progress when its log was deleted still completes.
            LogEvent::Synced { .. }
            | LogEvent::Journaled { .. }
            | LogEvent::TruncationSynced { .. }
            | LogEvent::TailVerified { .. }
                if self.nodes.replica(broker, tp).is_none() => {}
            LogEvent::Synced { up_to, .. } | LogEvent::Journaled { up_to, .. } => {
                self.nodes.replica_mut(broker, tp).synced_up_to(*up_to)
            }
            LogEvent::Deleted { .. } => {
                self.nodes.node_mut(broker).delete_log(tp);
                self.replica_removed(broker, tp);
                self.corruption.log_event(broker, tp, event, &self.nodes);
            }
            _ => self.log_changed(broker, tp, event),
        }
    }

    fn log_changed(&mut self, broker: BrokerId, tp: TopicPartition, event: &LogEvent) {
        self.track_undone_truncation(broker, tp, event);
        self.track_flipped_epoch(broker, tp, event);
        let has_reappeared = self.nodes.node_mut(broker).settle_deletion(tp, event);
        if has_reappeared {
            self.corruption.undo_removal(broker, tp);
        }
        self.corruption.log_event(broker, tp, event, &self.nodes);

        let replica = self.nodes.replica_mut(broker, tp);
        replica.log_event(self.compaction.history_mut(tp), event);
        match event {
            LogEvent::Opened { .. } => self.losses.log_opened(broker, tp, &replica.log),
            LogEvent::StartAdvanced { to, .. } => self.replica_start_advanced(broker, tp, *to),
            LogEvent::Emptying { at, .. } => self.log_emptying(tp, *at),
            LogEvent::Failed { .. } => {
                runtime::mark!(self.metadata.has_coordinator(tp), "a write to the log of a coordinator fails");
                self.transactions.failed.insert(tp);
                self.track_failed_write(broker, tp);
            }
            _ => {}
        }
    }

    /// Counts the batches of a leader's failed write as written. A full disk can take the first of them whole, and
    /// log recovery then keeps those.
    fn track_failed_write(&mut self, broker: BrokerId, tp: TopicPartition) {
        let Some(replica) = self.nodes.replica(broker, tp) else { return };
        let attempted = self.written.headers_from(tp, replica.log_end_offset);
        for header in attempted.filter(|header| Some(header.leader_epoch) == replica.leading) {
            self.compaction.history_mut(tp).written(header.base_offset, header.leader_epoch, header.crc);
        }
    }

    /// Restores the corruption of a log in which recovery finds records that it had truncated.
    fn track_undone_truncation(&mut self, broker: BrokerId, tp: TopicPartition, event: &LogEvent) {
        let (LogEvent::Recovered { base_offset: at, .. } | LogEvent::Damaged { from: at, .. }) = event else { return };
        if self.nodes.replica(broker, tp).is_some_and(|it| *at >= it.log_end_offset && !it.truncated_batches.is_empty())
        {
            self.corruption.undo_removal(broker, tp);
        }
    }

    /// Keeps a coordinator's records with their batch if log recovery finds it with a corrupt leader epoch. It may yet
    /// be committed in that form.
    fn track_flipped_epoch(&mut self, broker: BrokerId, tp: TopicPartition, event: &LogEvent) {
        let LogEvent::Recovered { base_offset, leader_epoch, crc, .. } = *event else { return };
        let held = self.nodes.replica(broker, tp).and_then(|replica| replica.log.at(base_offset)).copied();
        if let Some(held) = held.filter(|held| held.crc == crc && held.leader_epoch != leader_epoch) {
            self.groups.copy_to_epoch(tp, &held, leader_epoch);
            self.transactions.copy_to_epoch(tp, &held, leader_epoch);
        }
    }

    /// Handles a log deletion on a broker whose replica was unassigned or marked as lost. A leader with stale metadata
    /// must not credit the broker's next log with the progress of the deleted one.
    fn replica_removed(&mut self, broker: BrokerId, tp: TopicPartition) {
        let is_hosted = |state: &PartitionImage| {
            // The next reassignment may have added the replica again, before the broker has acted on its removal.
            let is_assigned = state.replicas.contains(&broker) && !state.adding_replicas.contains(&broker);
            is_assigned && state.directory_of(broker) != DirectoryId::LOST
        };
        if !self.metadata.image.partition(tp).is_some_and(is_hosted) {
            self.nodes.invalidate_fetches(broker, tp);
        }
    }

    pub(super) fn directory_action(&mut self, broker: BrokerId, tp: TopicPartition, action: &DirectoryAction) {
        let node = self.nodes.node_mut(broker);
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
                replica.damaged.clear();
                replica.compacted_records.clear();
                replica.is_being_replaced = true;
                if to < from {
                    self.log_event(broker, &LogEvent::Truncated { partition: tp, to, from });
                }
                self.corruption.batches_replaced(broker, tp);
            }
            DirectoryAction::Unfrozen if replica.is_being_replaced => {
                replica.is_being_replaced = false;
                replica.replaced_by_copy();
                if self.metadata.image.partition(tp).is_some_and(|state| state.isr.contains(&broker)) {
                    self.clear_repaired_corruption(broker, tp);
                }
            }
            _ => {}
        }
    }

    /// Records that a replica is in the ISR. If its corrupt batches were removed, it has been re-replicated.
    pub(super) fn clear_repaired_corruption(&mut self, broker: BrokerId, partition: TopicPartition) {
        let is_final = self.nodes.replica(broker, partition).is_none_or(|it| !it.is_being_replaced);
        if is_final && self.corruption.clear_if_removed(broker, partition) {
            self.health.repaired_at.insert((broker, partition), self.now);
        }
    }
}
