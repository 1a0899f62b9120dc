//! Pure. Applies log events (appends, syncs, truncations, recoveries, deletions) to the replicas in the ledger.

use super::{Batch, CompactionHistory, Ledger, Replica};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::{BatchKind, LogEvent};

impl Ledger {
    /// Returns the CRC of the first batch that any replica appended at this offset in this leader epoch.
    pub fn first_written_crc(&self, tp: TopicPartition, leader_epoch: LeaderEpoch, base_offset: Offset) -> Option<u32> {
        self.written_crcs.get(&tp)?.get(&(leader_epoch, base_offset)).copied()
    }

    /// Applies a log event. Most are appends and syncs, which change only that log.
    pub(super) fn log_event(&mut self, broker: BrokerId, event: &LogEvent) {
        let tp = partition_of(event);
        match event {
            LogEvent::Appended { base_offset, leader_epoch, crc, kind, .. } => {
                let cleaned = self.cleaned.entry(tp).or_default();
                let crc = cleaned.written_crc(*base_offset, *crc);
                if let BatchKind::Control(Some(_)) = kind {
                    cleaned.markers.insert((*base_offset, crc), *kind);
                }
                self.written_crcs.entry(tp).or_default().entry((*leader_epoch, *base_offset)).or_insert(crc);
                let node = self.nodes.entry(broker).or_default();
                let replica = node.replicas.entry(tp).or_default();
                replica.log_event(cleaned, event);
            }
            LogEvent::Synced { up_to, .. } => {
                // A sync that was in progress when its log was deleted still completes.
                let node = self.nodes.get_mut(&broker);
                if let Some(replica) = node.and_then(|node| node.replicas.get_mut(&tp)) {
                    replica.synced_up_to(*up_to);
                }
            }
            LogEvent::TruncationSynced { .. } | LogEvent::TailVerified { .. } if self.replica(broker, tp).is_none() => {
            }
            _ => {
                self.track_undone_truncation(broker, tp, event);
                self.track_flipped_epoch(broker, tp, event);
                self.log_changed(broker, tp, event);
            }
        }
        if let LogEvent::Opened { .. } = event {
            self.log_opened(broker, tp);
        }
    }

    /// Restores the corruption of a log in which recovery finds records that it had truncated.
    fn track_undone_truncation(&mut self, broker: BrokerId, tp: TopicPartition, event: &LogEvent) {
        let (LogEvent::Recovered { base_offset: at, .. } | LogEvent::Damaged { from: at, .. }) = event else { return };
        if self.replica(broker, tp).is_some_and(|it| *at >= it.log_end_offset && !it.truncated_batches.is_empty()) {
            self.restore_corruption(broker, tp);
        }
    }

    /// Keeps a coordinator's records with their batch if log recovery finds it with a corrupt leader epoch. It may yet
    /// be committed in that form.
    fn track_flipped_epoch(&mut self, broker: BrokerId, tp: TopicPartition, event: &LogEvent) {
        let LogEvent::Recovered { base_offset, leader_epoch, crc, .. } = *event else { return };
        let held = self.replica(broker, tp).and_then(|replica| replica.log.at(base_offset)).copied();
        if let Some(held) = held.filter(|held| held.crc == crc && held.leader_epoch != leader_epoch) {
            self.groups.copy_to_epoch(tp, &held, leader_epoch);
            self.transactions.copy_to_epoch(tp, &held, leader_epoch);
        }
    }

    fn log_changed(&mut self, broker: BrokerId, tp: TopicPartition, event: &LogEvent) {
        let node = self.nodes.entry(broker).or_default();
        let reappeared = match event {
            LogEvent::Opened { log_start_offset, log_end_offset, .. } => log_end_offset > log_start_offset,
            _ => matches!(event, LogEvent::Recovered { .. }),
        };
        // Creating a log makes the deletion of its predecessor durable.
        if matches!(event, LogEvent::Opened { .. }) && !reappeared {
            node.deleted.remove(&tp);
        }
        // A power loss undoes a deletion that was not durable.
        if reappeared && let Some(replica) = node.deleted.remove(&tp) {
            node.replicas.entry(tp).or_insert(replica);
            self.restore_corruption(broker, tp);
        }
        let node = self.nodes.entry(broker).or_default();
        if let LogEvent::Deleted { .. } = event {
            node.deleted.extend(node.replicas.remove_entry(&tp));
            self.replica_removed(broker, tp);
        }
        self.update_corruption(broker, tp, event);
        if matches!(event, LogEvent::Deleted { .. }) {
            return;
        }
        if let LogEvent::Failed { .. } = event {
            self.transactions.failed.insert(tp);
        }
        if let LogEvent::StartAdvanced { to, .. } = event {
            let deleted = self.deleted.entry(tp).or_default();
            *deleted = (*deleted).max(*to);
        }
        let node = self.nodes.entry(broker).or_default();
        let cleaned = self.cleaned.entry(tp).or_default();
        node.replicas.entry(tp).or_default().log_event(cleaned, event);
    }
}

impl Replica {
    /// Records that the log is now a synced copy, which has no truncated bytes.
    pub(super) fn replaced_by_copy(&mut self) {
        self.forget_truncated();
        self.synced_up_to(self.log_end_offset);
    }

    /// Returns the highest offset at which the log can end if its unsynced truncation is undone.
    pub fn end_before_truncation(&self) -> Offset {
        self.unsynced_truncation.map_or(self.log_end_offset, |from| from.max(self.log_end_offset))
    }

    fn synced_up_to(&mut self, up_to: Offset) {
        self.synced = self.synced.max(up_to);
    }

    /// Returns the offset below which the log is known to be durable if its unsynced truncation is undone.
    pub fn synced_before_truncation(&self) -> Offset {
        self.synced.max(self.previously_synced)
    }

    /// Saves the batches that a truncation removes, because a power loss may bring them back.
    fn save_truncated(&mut self, from: Offset) {
        self.previously_synced = self.synced_before_truncation();
        let truncated = self.log.between(from, Offset(i64::MAX)).iter().copied();
        self.truncated_batches = truncated.chain(std::mem::take(&mut self.truncated_batches)).collect();
    }

    fn forget_truncated(&mut self) {
        (self.truncated_batches, self.previously_synced) = (Vec::new(), Offset::ZERO);
        self.unsynced_truncation = None;
    }

    fn opened(&mut self, cleaned: &CompactionHistory, log_start_offset: Offset, log_end_offset: Offset) {
        // Log recovery shows what the device kept: a power loss undoes unsynced truncations.
        let mut recovered = std::mem::take(&mut self.recovered);
        let synced = self.synced;
        self.damaged = std::mem::take(&mut self.found_damaged);
        let is_damaged =
            |batch: &&Batch| self.damaged.iter().any(|(from, to)| (*from..*to).contains(&batch.base_offset));
        if !self.damaged.is_empty() {
            recovered.extend(self.log.all().iter().chain(&self.truncated_batches).filter(is_damaged));
            recovered.sort_by_key(|batch| batch.base_offset);
            recovered.dedup_by_key(|batch| batch.base_offset);
            // Compaction may have removed batches next to the damage.
            let between =
                recovered.windows(2).flat_map(|pair| cleaned.removed_between(pair[0].end(), pair[1].base_offset));
            recovered.extend(between.collect::<Vec<_>>());
            recovered.sort_by_key(|batch| batch.base_offset);
        }
        if let Some(first) = recovered.first() {
            let end = self.log.end();
            let reappeared = |batch: &Batch| end <= batch.base_offset && batch.base_offset < first.base_offset;
            std::mem::take(&mut self.truncated_batches)
                .into_iter()
                .filter(reappeared)
                .for_each(|batch| self.log.push(batch));
            self.truncate(first.base_offset);
            let end = recovered.last().map_or(first.base_offset, Batch::end);
            let removed = cleaned.removed_between(end, log_end_offset);
            recovered.iter().copied().chain(removed).for_each(|batch| self.log.push(batch));
        }
        self.truncate(log_end_offset);
        self.forget_truncated();
        self.recovered_from = None;
        self.is_closed = false;
        (self.failed_write_end, self.emptying) = (Offset::ZERO, false);
        self.log_start_offset = log_start_offset;
        self.log_end_offset = log_end_offset;
        // Log recovery does not make durable data less durable.
        self.synced = synced.min(log_end_offset);
        self.high_watermark = Offset::ZERO;
    }

    fn log_event(&mut self, cleaned: &mut CompactionHistory, event: &LogEvent) {
        match event {
            LogEvent::Opened { log_start_offset, log_end_offset, .. } => {
                self.opened(cleaned, *log_start_offset, *log_end_offset);
            }
            LogEvent::Damaged { from, to, .. } => self.found_damaged.push((*from, *to)),
            LogEvent::Recovered { .. } => {
                let batch = batch_of(event).map(|batch| cleaned.as_written(batch));
                // After an inconsistency, the log is scanned again from its start.
                while self
                    .recovered
                    .pop_if(|last| batch.is_some_and(|batch| batch.base_offset <= last.base_offset))
                    .is_some()
                {}
                let before = self.recovered.last().map(Batch::end).zip(batch);
                let removed = before.map(|(end, batch)| cleaned.removed_between(end, batch.base_offset));
                self.recovered.extend(removed.into_iter().flatten().chain(batch));
            }
            LogEvent::Appended { last_offset, .. } => {
                if let Some(batch) = batch_of(event).map(|batch| cleaned.as_written(batch)) {
                    let removed = cleaned.removed_between(self.log_end_offset, batch.base_offset);
                    removed.chain([batch]).for_each(|batch| self.log.push(batch));
                }
                self.log_end_offset = last_offset.plus(1);
            }
            LogEvent::Cleaned { from, to, batches, .. } => cleaned.observe(self, (*from, *to), batches),
            LogEvent::TailVerified { from, .. } => self.recovered_from = Some(*from),
            LogEvent::TruncationSynced { .. } => self.forget_truncated(),
            LogEvent::Truncated { to, from, .. } => {
                self.unsynced_truncation = self.unsynced_truncation.max(Some(*from));
                self.save_truncated(*to);
                self.truncate(*to);
                self.log_start_offset = self.log_start_offset.min(*to);
                self.log_end_offset = *to;
            }
            LogEvent::Emptying { .. } => self.emptying = true,
            LogEvent::Restarted { at, .. } => {
                self.save_truncated(Offset::ZERO);
                *self = Replica {
                    log_start_offset: *at,
                    log_end_offset: *at,
                    unclean: self.unclean,
                    lost_data: self.lost_data,
                    lost_below: self.lost_below,
                    unsynced_truncation: Some(self.end_before_truncation()),
                    truncated_batches: std::mem::take(&mut self.truncated_batches),
                    previously_synced: self.previously_synced,
                    ..Replica::default()
                };
            }
            LogEvent::Synced { up_to, .. } => self.synced_up_to(*up_to),
            LogEvent::StartAdvanced { to, .. } => self.log_start_offset = *to,
            LogEvent::Epochs { .. } | LogEvent::Deleted { .. } => {}
            LogEvent::Failed { writing, .. } => self.failed_write_end = self.failed_write_end.max(*writing),
        }
    }
}

/// Returns the batch that an `Appended` or `Recovered` event describes.
fn batch_of(event: &LogEvent) -> Option<Batch> {
    let (LogEvent::Appended {
        base_offset,
        last_offset,
        leader_epoch,
        crc,
        producer_id,
        producer_epoch,
        base_sequence,
        kind,
        ..
    }
    | LogEvent::Recovered {
        base_offset,
        last_offset,
        leader_epoch,
        crc,
        producer_id,
        producer_epoch,
        base_sequence,
        kind,
        ..
    }) = event
    else {
        return None;
    };
    Some(Batch {
        base_offset: *base_offset,
        last_offset: *last_offset,
        leader_epoch: *leader_epoch,
        crc: *crc,
        producer_id: *producer_id,
        producer_epoch: *producer_epoch,
        base_sequence: *base_sequence,
        kind: *kind,
    })
}

/// Returns the partition of the log that emitted the event.
fn partition_of(event: &LogEvent) -> TopicPartition {
    match event {
        LogEvent::Opened { partition, .. }
        | LogEvent::Recovered { partition, .. }
        | LogEvent::Appended { partition, .. }
        | LogEvent::Damaged { partition, .. }
        | LogEvent::Truncated { partition, .. }
        | LogEvent::TruncationSynced { partition }
        | LogEvent::TailVerified { partition, .. }
        | LogEvent::Emptying { partition, .. }
        | LogEvent::Restarted { partition, .. }
        | LogEvent::Synced { partition, .. }
        | LogEvent::StartAdvanced { partition, .. }
        | LogEvent::Cleaned { partition, .. }
        | LogEvent::Deleted { partition }
        | LogEvent::Failed { partition, .. }
        | LogEvent::Epochs { partition, .. } => *partition,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, STATE_PARTITION, orders, producer};
    use protocol::ids::{ProducerEpoch, ProducerId, Sequence};
    use storage::event::AppendOrigin;

    #[test]
    fn ledger_keeps_damaged_batches() {
        let partition = orders();
        let recovered = |at| LogEvent::Recovered {
            partition,
            base_offset: Offset(at),
            last_offset: Offset(at),
            leader_epoch: LeaderEpoch(0),
            crc: 7,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            kind: BatchKind::Plain,
        };
        let log_start_offset = Offset(0);
        let log_end_offset = Offset(4);
        let open = |fixture: Fixture| {
            let opened = LogEvent::Opened { partition, log_start_offset, log_end_offset, truncated_bytes: 0 };
            fixture.log(1, LogEvent::Damaged { partition, from: Offset(2), to: Offset(3) }).log(1, opened)
        };
        let append = |fixture: Fixture, at| fixture.append(1, at, 0, 7, AppendOrigin::Leader);
        let fixture = (0..4).fold(Fixture::default(), append);
        let ledger = open(fixture.log(1, recovered(1)).log(1, recovered(3))).ledger;
        let log = &ledger.replica(BrokerId(1), partition).expect("the log is open").log;
        assert_eq!(log.all().iter().map(|batch| batch.base_offset.0).collect::<Vec<_>>(), [0, 1, 2, 3]);
    }

    #[test]
    fn batch_keeps_its_records_when_its_leader_epoch_is_corrupt() {
        let state = transactions::metadata::TransactionState::Ongoing;
        let fixture = Fixture::default().cluster().stored(state, producer(1, 0));
        let recovered = LogEvent::Recovered {
            partition: STATE_PARTITION,
            base_offset: Offset(0),
            last_offset: Offset(0),
            leader_epoch: LeaderEpoch(64),
            crc: 0,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            kind: BatchKind::Plain,
        };
        let flipped = batch_of(&recovered).unwrap();
        assert!(fixture.ledger.transactions.written(STATE_PARTITION, &flipped).is_none());
        assert!(fixture.log(1, recovered).ledger.transactions.written(STATE_PARTITION, &flipped).is_some());
    }
}
