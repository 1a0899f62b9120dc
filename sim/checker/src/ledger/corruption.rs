//! Pure. The batches into which faults have injected corruption, from then until their replicas are repaired.

use super::Nodes;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::event::LogEvent;

/// The bit flips that were injected into one replica's log.
#[derive(Clone, Debug, Default)]
struct ReplicaCorruption {
    /// The base offsets of the corrupt batches.
    offsets: SortedSet<Offset>,
    /// Those that more than one fault has hit.
    repeated: SortedSet<Offset>,
    /// Those that a truncation has removed while earlier ones stayed.
    truncated: SortedSet<Offset>,
    /// Whether the corrupt batches have been removed, and the replica has not rejoined the ISR since.
    removed: bool,
    /// The upper bound (exclusive) of the offsets that were lost with the corrupt batches.
    lost_below: Offset,
}

/// The injected corruption of all replicas.
#[derive(Default)]
pub struct CorruptReplicas {
    /// The replicas with injected corruption, until they are re-replicated.
    replicas: SortedMap<(BrokerId, TopicPartition), ReplicaCorruption>,
    /// The replicas that have ever had injected corruption.
    ever_corrupt: SortedSet<(BrokerId, TopicPartition)>,
    /// The base offsets of the batches that a fault has changed on a replica before it had synced them.
    changed_unsynced: SortedSet<(TopicPartition, Offset)>,
}

impl CorruptReplicas {
    /// Returns whether a replica was corrupted and has not been re-replicated since.
    pub fn is_corrupt(&self, broker: BrokerId, partition: TopicPartition) -> bool {
        self.replicas.contains_key(&(broker, partition))
    }

    /// Returns whether a replica has been corrupted at any time.
    pub fn was_corrupt(&self, broker: BrokerId, partition: TopicPartition) -> bool {
        self.ever_corrupt.contains(&(broker, partition))
    }

    /// Returns whether any replica of the broker is corrupt. Restoring a backup would bring the corruption back.
    pub fn affects_broker(&self, broker: BrokerId) -> bool {
        self.replicas.keys().any(|(id, _)| *id == broker)
    }

    /// Returns whether a corrupt batch with this base offset is still on the replica's disk.
    pub fn is_corrupt_at(&self, broker: BrokerId, partition: TopicPartition, base_offset: Offset) -> bool {
        self.offsets(broker, partition).any(|corrupt| corrupt == base_offset)
    }

    /// Returns the base offsets of the corrupt batches that are still on the replica's disk.
    pub fn offsets(&self, broker: BrokerId, partition: TopicPartition) -> impl Iterator<Item = Offset> {
        let corruption = self.replicas.get(&(broker, partition)).filter(|corruption| !corruption.removed);
        corruption.into_iter().flat_map(|corruption| corruption.offsets.iter().copied())
    }

    /// Returns the base offset of the first corrupt batch that is still on the replica's disk.
    pub fn first_offset(&self, broker: BrokerId, partition: TopicPartition) -> Option<Offset> {
        self.offsets(broker, partition).next()
    }

    /// Returns whether a replica had this offset when it was last in sync, and lost it to corruption.
    pub fn has_destroyed(&self, broker: BrokerId, partition: TopicPartition, offset: Offset) -> bool {
        self.replicas.get(&(broker, partition)).is_some_and(|corruption| offset < corruption.lost_below)
    }

    /// Returns whether a fault has changed the batch at this base offset on a replica that had not synced it. That is
    /// beyond the fault model: neither its CRC nor a checkpoint covers its leader epoch.
    pub fn was_changed_unsynced(&self, partition: TopicPartition, base_offset: Offset) -> bool {
        self.changed_unsynced.contains(&(partition, base_offset))
    }

    pub(super) fn corrupt_batch(&mut self, broker: BrokerId, partition: TopicPartition, offset: Offset, nodes: &Nodes) {
        if nodes.replica(broker, partition).is_some_and(|replica| replica.synced <= offset) {
            self.changed_unsynced.insert((partition, offset));
        }
        self.ever_corrupt.insert((broker, partition));
        let corruption = self.replicas.entry((broker, partition)).or_default();
        if std::mem::take(&mut corruption.removed) {
            corruption.offsets.clear();
            corruption.repeated.clear();
        }
        if !corruption.offsets.insert(offset) {
            corruption.repeated.insert(offset);
        }
    }

    /// Takes back one call of [`Self::corrupt_batch`].
    pub(super) fn undo(&mut self, broker: BrokerId, tp: TopicPartition, offset: Offset) {
        let Some(corruption) = self.replicas.get_mut(&(broker, tp)) else { return };
        if !corruption.repeated.contains(&offset) {
            corruption.offsets.remove(&offset);
        }
        if corruption.offsets.is_empty() {
            self.replicas.remove(&(broker, tp));
        }
    }

    /// Updates a replica's corruption after a log event that may have removed the corrupt batches.
    pub(super) fn log_event(&mut self, broker: BrokerId, partition: TopicPartition, event: &LogEvent, nodes: &Nodes) {
        match event {
            LogEvent::Opened { log_end_offset: to, .. } | LogEvent::Truncated { to, .. } => {
                self.truncate(broker, partition, *to, nodes);
            }
            LogEvent::Restarted { .. } | LogEvent::Deleted { .. } => {
                self.truncate(broker, partition, Offset::ZERO, nodes)
            }
            // Deleted records may share a segment with retained ones, and log recovery scans the whole segment.
            LogEvent::StartAdvanced { .. } => {}
            LogEvent::Recovered { .. }
            | LogEvent::Damaged { .. }
            | LogEvent::TruncationSynced { .. }
            | LogEvent::TailVerified { .. }
            | LogEvent::Emptying { .. }
            | LogEvent::Appended { .. }
            | LogEvent::Synced { .. }
            | LogEvent::Journaled { .. }
            | LogEvent::Failed { .. }
            | LogEvent::Cleaned { .. }
            | LogEvent::Epochs { .. } => {}
        }
    }

    /// Records that the log now ends at `to`, which removes the corrupt batches from that offset on.
    pub(super) fn truncate(&mut self, broker: BrokerId, partition: TopicPartition, to: Offset, nodes: &Nodes) {
        let node = nodes.get(broker);
        let replica = node.and_then(|node| node.replicas.get(&partition).or_else(|| node.deleted.get(&partition)));
        let end = replica.map_or(Offset::ZERO, |replica| replica.log_end_offset);
        if let Some(corruption) = self.replicas.get_mut(&(broker, partition)) {
            if to < end {
                corruption.lost_below = corruption.lost_below.max(end);
            }
            match corruption.offsets.first() {
                Some(first) if *first < to => corruption.truncated = corruption.offsets.split_off(&to),
                Some(_) => corruption.removed = true,
                None => {}
            }
        }
    }

    /// Records the loss of a broker's disks, which removes all their corrupt batches.
    pub(super) fn disks_lost(&mut self, broker: BrokerId) {
        for ((host, _), corruption) in &mut self.replicas {
            if *host == broker {
                corruption.removed = true;
            }
        }
    }

    /// Records that intact copies have replaced the corrupt batches of a log.
    pub(super) fn batches_replaced(&mut self, broker: BrokerId, partition: TopicPartition) {
        if let Some(corruption) = self.replicas.get_mut(&(broker, partition)) {
            corruption.removed = true;
        }
    }

    /// Records that a deletion or truncation is undone, so that the corrupt batches are back.
    pub(super) fn undo_removal(&mut self, broker: BrokerId, partition: TopicPartition) {
        if let Some(corruption) = self.replicas.get_mut(&(broker, partition)) {
            corruption.removed = false;
            corruption.offsets.extend(std::mem::take(&mut corruption.truncated));
        }
    }

    /// Forgets the corruption of a replica whose corrupt batches are all gone. Returns whether it was such a replica.
    pub(super) fn clear_if_removed(&mut self, broker: BrokerId, tp: TopicPartition) -> bool {
        let is_removed = self.replicas.get(&(broker, tp)).is_some_and(|corruption| corruption.removed);
        if is_removed {
            self.replicas.remove(&(broker, tp));
        }
        is_removed
    }
}
