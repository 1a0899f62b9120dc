//! Pure. One replica: its role, and its log through appends, syncs, truncations and recoveries.

use super::{Batch, Batches, CompactionHistory};
use crate::time::SimTime;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset};
use storage::{event::LogEvent, leader_epochs::EpochEntry, remote::RemoteTier};

/// The state of one replica, reconstructed from its events.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    /// The batches in the log.
    pub log: Batches,
    /// The offset at which the local log starts.
    pub log_start_offset: Offset,
    /// The offset below which it knows the records to be deleted, if it goes by `remote.storage.enable=true`.
    pub tiered_start: Option<Offset>,
    /// The remote tier that it serves. `objects_match_log` and `deletion_is_allowed` check it when it changes.
    pub tier: Option<RemoteTier>,
    /// The log end offset. It differs from the end of `log` if the log was reset to an offset and is still empty.
    pub log_end_offset: Offset,
    /// The offset below which the log is durable, according to its latest events.
    pub synced: Offset,
    /// The high watermark in the replica's latest event.
    pub high_watermark: Offset,
    /// The leader epoch, while this replica is the leader.
    pub leading: Option<LeaderEpoch>,
    /// The leader epoch in which it leads or follows, or `None` while it does neither.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The log end offset when it last began to lead in a new epoch.
    pub epoch_start_offset: Offset,
    /// The leader epoch cache in the log's latest event.
    pub epochs: Vec<EpochEntry>,
    /// The records that its cleaner has removed since the log was opened or replaced.
    pub compacted_records: SortedSet<Offset>,
    /// When it last became the leader. A new leader epoch with the same leader does not count.
    pub elected_at: SimTime,
    /// The leader's view of the committed ISR, while this replica is the leader.
    pub isr: SortedSet<BrokerId>,
    /// The maximal ISR in the replica's latest high watermark event.
    pub maximal_isr: SortedSet<BrokerId>,
    /// The broker epoch in each follower's latest fetch, while this replica is the leader.
    pub follower_epochs: SortedMap<BrokerId, BrokerEpoch>,
    /// The log end offset before a truncation, until that is durable.
    pub unsynced_truncation: Option<Offset>,
    /// The batches that this truncation removed. They reappear if the removal of their segments is not durable.
    pub(super) truncated_batches: Vec<Batch>,
    /// The offset below which the log was durable before this truncation.
    previously_synced: Offset,
    /// Whether a full truncation has started and not finished. The old contents need not survive.
    pub emptying: bool,
    /// The offset after the records that a failed write may have left partly written, since the log was opened.
    pub failed_write_end: Offset,
    /// The damage that log recovery has found, as half-open offset ranges, until the log is rebuilt. `log` has its batches.
    pub damaged: Vec<(Offset, Offset)>,
    /// The damage reported for a log that is about to be opened.
    pub found_damaged: Vec<(Offset, Offset)>,
    /// The stored recovery point of a log that is about to be opened after a crash.
    pub(super) recovered_from: Option<Offset>,
    /// Whether a rebuilt copy has replaced the log, and a power loss may still undo that.
    pub(super) is_being_replaced: bool,
    /// Whether the broker has stopped or crashed, and has not opened the log since.
    pub(super) is_closed: bool,
    /// The batches that the log recovery in progress has scanned.
    recovered: Vec<Batch>,
    /// The offset up to which the log is known to match the committed log.
    pub(super) verified_end: Offset,
    /// Whether the broker shut down uncleanly and its new incarnation has not rejoined the ISR.
    pub unclean: bool,
    /// Whether the replica also lost data, such as unsynced bytes in a power loss.
    pub lost_data: bool,
    /// Whether that may include records which the partition needs, because its ISR had not synced them.
    pub(super) lost_needed_data: bool,
    /// The upper bound (exclusive) of the offsets that it lost.
    pub lost_below: Offset,
}

/// Roles and faults.
impl Replica {
    pub(super) fn lead(&mut self, leader_epoch: LeaderEpoch, now: SimTime) {
        if self.leading.is_none() {
            self.elected_at = now;
        }
        if self.leading.replace(leader_epoch) != Some(leader_epoch) {
            self.follower_epochs.clear();
        }
        self.leader_epoch = Some(leader_epoch);
        self.epoch_start_offset = self.log_end_offset;
    }

    pub(super) fn stop_serving(&mut self) {
        self.tiered_start = None;
        self.tier = None;
        self.leading = None;
        self.leader_epoch = None;
    }

    pub(super) fn advance(
        &mut self,
        high_watermark: Offset,
        isr: &SortedSet<BrokerId>,
        maximal_isr: &SortedSet<BrokerId>,
    ) {
        self.high_watermark = high_watermark;
        // The high watermark changes far more often than these sets.
        if self.isr != *isr {
            self.isr.clone_from(isr);
        }
        if self.maximal_isr != *maximal_isr {
            self.maximal_isr.clone_from(maximal_isr);
        }
    }

    /// Returns this replica after the loss of its log. It counts as having lost data until it rejoins the ISR.
    pub(super) fn lost(&self) -> Self {
        let lost_below = self.lost_below.max(self.log_end_offset);
        Self { unclean: true, lost_data: true, lost_needed_data: true, lost_below, ..Self::default() }
    }

    /// Returns this backup as a restored replica. The records that `before` had appended since the backup are lost.
    pub(super) fn restored(&self, before: &Self) -> Self {
        let Self { lost_below, .. } = before.lost();
        Self {
            tier: None,
            leading: None,
            leader_epoch: None,
            unclean: true,
            lost_data: true,
            lost_needed_data: true,
            lost_below,
            ..self.clone()
        }
    }

    pub(super) fn joined_isr(&mut self) {
        self.unclean = false;
        self.lost_data = false;
        self.lost_needed_data = false;
    }

    /// `is_synced` says whether the ISR has synced all committed records.
    pub(super) fn crashed(&mut self, has_lost_power: bool, is_synced: bool) {
        // An interrupted log recovery or repair starts over.
        self.recovered.clear();
        self.is_being_replaced = false;
        self.unclean = true;
        if has_lost_power && self.log_end_offset > self.synced {
            self.lost_data = true;
            self.lost_needed_data |= !is_synced;
            self.lost_below = self.lost_below.max(self.log_end_offset);
        }
    }

    /// Returns whether a batch is missing from the log, and neither retention nor compaction explains that.
    pub(super) fn lacks(&self, batch: &Batch, is_compacted_away: bool) -> bool {
        if batch.base_offset < self.log_start_offset {
            return false;
        }
        match self.log.containing(batch.base_offset) {
            Some(held) => held != batch,
            None => batch.end() > self.log_end_offset || !is_compacted_away,
        }
    }
}

/// The log.
impl Replica {
    /// Returns the log start offset for clients, or -1 if it is in a manifest that the replica has not read.
    pub fn client_start(&self) -> Offset {
        match &self.tier {
            Some(tier) => tier.log_start_offset(),
            None if self.tiered_start.is_some_and(|start| start < self.log_start_offset) => Offset::UNKNOWN,
            None => self.log_start_offset,
        }
    }

    /// Returns whether a read at `offset` needs the object store.
    pub fn is_offloaded(&self, offset: Offset) -> bool {
        self.tiered_start.is_some() && offset < self.log_start_offset
    }

    /// Records that the log is now a synced copy, which has no truncated bytes.
    pub(super) fn replaced_by_copy(&mut self) {
        self.compacted_records.clear();
        self.forget_truncated();
        self.synced_up_to(self.log_end_offset);
    }

    /// Returns the highest offset at which the log can end if its unsynced truncation is undone.
    pub fn end_before_truncation(&self) -> Offset {
        self.unsynced_truncation.map_or(self.log_end_offset, |from| from.max(self.log_end_offset))
    }

    /// Returns the offset below which a power loss takes nothing from the log.
    pub fn durable_to(&self) -> Offset {
        self.synced.max(self.log_start_offset)
    }

    pub(super) fn synced_up_to(&mut self, up_to: Offset) {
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

    fn truncate(&mut self, to: Offset) {
        self.log.truncate(to);
        self.compacted_records.retain(|offset| *offset < to);
        self.epochs.retain(|entry| entry.start_offset < to);
        self.synced = self.synced.min(to);
        self.verified_end = self.verified_end.min(to);
        self.high_watermark = self.high_watermark.min(to);
    }

    fn forget_truncated(&mut self) {
        (self.truncated_batches, self.previously_synced) = (Vec::new(), Offset::ZERO);
        self.unsynced_truncation = None;
    }

    fn opened(&mut self, cleaned: &CompactionHistory, log_start_offset: Offset, log_end_offset: Offset) {
        let synced_before = self.synced;
        let mut recovered = std::mem::take(&mut self.recovered);
        self.damaged = std::mem::take(&mut self.found_damaged);
        if !self.damaged.is_empty() {
            self.fill_in_damage(&mut recovered, cleaned);
        }
        self.replace_tail(&recovered, cleaned, log_end_offset);
        self.truncate(log_end_offset);
        self.forget_truncated();

        self.compacted_records.clear();
        self.recovered_from = None;
        self.is_closed = false;
        self.failed_write_end = Offset::ZERO;
        self.emptying = false;
        self.log_start_offset = log_start_offset;
        self.log_end_offset = log_end_offset;
        // Log recovery does not make durable data less durable.
        self.synced = synced_before.min(log_end_offset);
        self.high_watermark = Offset::ZERO;
    }

    /// Adds the batches that log recovery could not read to those that it has scanned.
    fn fill_in_damage(&self, recovered: &mut Vec<Batch>, cleaned: &CompactionHistory) {
        for batch in self.log.all().iter().chain(&self.truncated_batches) {
            let is_damaged = self.damaged.iter().any(|(from, to)| (*from..*to).contains(&batch.base_offset));
            if is_damaged {
                recovered.push(*batch);
            }
        }
        recovered.sort_by_key(|batch| batch.base_offset);
        recovered.dedup_by_key(|batch| batch.base_offset);

        // Compaction may have removed batches next to the damage.
        let mut compacted = Vec::new();
        for pair in recovered.windows(2) {
            compacted.extend(cleaned.removed_between(pair[0].end(), pair[1].base_offset));
        }
        recovered.extend(compacted);
        recovered.sort_by_key(|batch| batch.base_offset);
    }

    /// Replaces the end of the log by what log recovery has found, which is what the device kept.
    fn replace_tail(&mut self, recovered: &[Batch], cleaned: &CompactionHistory, log_end_offset: Offset) {
        let (Some(first), Some(last)) = (recovered.first(), recovered.last()) else { return };

        // A power loss undoes unsynced truncations.
        let reappeared = self.log.end()..first.base_offset;
        for batch in &self.truncated_batches {
            if reappeared.contains(&batch.base_offset) {
                self.log.push(*batch);
            }
        }

        self.truncate(first.base_offset);
        for batch in recovered {
            self.log.push(*batch);
        }
        for compacted in cleaned.removed_between(last.end(), log_end_offset) {
            self.log.push(compacted);
        }
    }

    fn scanned(&mut self, batch: Batch, cleaned: &CompactionHistory) {
        // After an inconsistency, the log is scanned again from its start.
        while self.recovered.last().is_some_and(|last| batch.base_offset <= last.base_offset) {
            self.recovered.pop();
        }
        if let Some(scanned_end) = self.recovered.last().map(Batch::end) {
            self.recovered.extend(cleaned.removed_between(scanned_end, batch.base_offset));
        }
        self.recovered.push(batch);
    }

    fn appended(&mut self, batch: Batch, cleaned: &CompactionHistory) {
        for compacted in cleaned.removed_between(self.log_end_offset, batch.base_offset) {
            self.log.push(compacted);
        }
        self.log.push(batch);
        self.log_end_offset = batch.end();
    }

    pub(super) fn log_event(&mut self, cleaned: &mut CompactionHistory, event: &LogEvent) {
        match event {
            LogEvent::Opened { log_start_offset, log_end_offset, .. } => {
                self.opened(cleaned, *log_start_offset, *log_end_offset);
            }
            LogEvent::Damaged { from, to, .. } => self.found_damaged.push((*from, *to)),
            LogEvent::Recovered { .. } => self.scanned(cleaned.as_written(batch_of(event)), cleaned),
            LogEvent::Appended { .. } => self.appended(cleaned.as_written(batch_of(event)), cleaned),
            LogEvent::Cleaned { from, to, batches, .. } => {
                cleaned.observe(self, (*from, *to), batches);
                self.compacted_records.extend(batches.iter().flat_map(|batch| &batch.removed));
            }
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
                    tiered_start: self.tiered_start,
                    leader_epoch: self.leader_epoch,
                    unclean: self.unclean,
                    lost_data: self.lost_data,
                    lost_needed_data: self.lost_needed_data,
                    lost_below: self.lost_below,
                    unsynced_truncation: Some(self.end_before_truncation()),
                    truncated_batches: std::mem::take(&mut self.truncated_batches),
                    previously_synced: self.previously_synced,
                    ..Replica::default()
                };
            }
            LogEvent::Synced { up_to, .. } | LogEvent::Journaled { up_to, .. } => self.synced_up_to(*up_to),
            LogEvent::StartAdvanced { to, .. } => self.log_start_offset = *to,
            LogEvent::Epochs { entries, .. } => self.epochs.clone_from(entries),
            LogEvent::Deleted { .. } => {}
            LogEvent::Failed { writing, .. } => self.failed_write_end = self.failed_write_end.max(*writing),
        }
    }
}

/// Returns the batch that an `Appended` or `Recovered` event describes.
fn batch_of(event: &LogEvent) -> Batch {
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
        unreachable!("{event:?} describes no batch");
    };
    Batch {
        base_offset: *base_offset,
        last_offset: *last_offset,
        leader_epoch: *leader_epoch,
        crc: *crc,
        producer_id: *producer_id,
        producer_epoch: *producer_epoch,
        base_sequence: *base_sequence,
        kind: *kind,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, STATE_PARTITION, orders, producer};
    use protocol::ids::{ProducerEpoch, ProducerId, Sequence};
    use storage::event::{AppendOrigin, BatchKind};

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
        let log = &ledger.nodes.replica(BrokerId(1), partition).expect("the log is open").log;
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
        let flipped = batch_of(&recovered);
        assert!(fixture.ledger.transactions.written(STATE_PARTITION, &flipped).is_none());
        assert!(fixture.log(1, recovered).ledger.transactions.written(STATE_PARTITION, &flipped).is_some());
    }
}
