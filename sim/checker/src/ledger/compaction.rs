//! Pure. Log compaction in the ledger. The ledger keeps every log as it was written: when an event describes a
//! compacted log, the batches that the cleaner removed are filled back in. `compaction_keeps_latest_value` checks
//! whether the cleaner was allowed to remove them.
//!
//! A batch that the cleaner rewrote is identified by its original CRC. All other invariants therefore see the logs as
//! if nothing had been compacted.

use super::{Batch, Replica};
use crate::event::NamedPartition;
use collections::{SortedMap, SortedSet};
use protocol::ids::{LeaderEpoch, Offset, TopicPartition};
use storage::event::{BatchKind, CleanedBatch};

/// The changes that log compaction made to the replicas of one partition.
#[derive(Clone, Debug, Default)]
pub struct CompactionHistory {
    /// The batches that were removed from at least one replica, as they were written.
    removed_batches: SortedMap<Offset, Batch>,
    /// The base offsets and leader epochs of all batches ever removed from a replica, including those of superseded
    /// logs: another replica may still have such a log.
    ever_removed: SortedMap<Offset, SortedSet<LeaderEpoch>>,
    /// The original CRC of each rewritten batch, by its base offset and its new CRC.
    original_crcs: SortedMap<(Offset, u32), u32>,
    /// The offsets of the records that were removed from at least one replica.
    removed: SortedSet<Offset>,
    /// Every marker that was appended, by base offset and CRC. Compaction may empty its batch, and log recovery reports
    /// only the header.
    markers: SortedMap<(Offset, u32), BatchKind>,
    /// The original CRC of the first batch that any replica appended or failed to append, by leader epoch and base offset.
    first_crcs: SortedMap<(LeaderEpoch, Offset), u32>,
    /// The highest offset up to which any replica was compacted.
    cleaned_end: Offset,
    /// The committed batches that were lost after the cleaner had read them.
    lost_after_cleaning: Vec<Batch>,
}

impl CompactionHistory {
    /// Records the compaction of a replica between two offsets. Drops the removed batches in that range that belong to
    /// a log superseded by an unclean election, because this log never contained them.
    pub(super) fn observe(&mut self, replica: &Replica, (from, to): (Offset, Offset), batches: &[CleanedBatch]) {
        self.cleaned_end = self.cleaned_end.max(to);

        let log = &replica.log;
        let is_older = |batch: &Batch| log.containing(batch.base_offset).is_some_and(|held| held != batch);
        let older: Vec<Offset> =
            self.removed_between(from, to).filter(is_older).map(|batch| batch.base_offset).collect();
        for base_offset in older {
            self.removed_batches.remove(&base_offset);
        }
        for cleaned in batches {
            self.removed.extend(&cleaned.removed);
            let Some(batch) = log.at(cleaned.base_offset) else {
                continue;
            };
            match cleaned.crc {
                Some(crc) => drop(self.original_crcs.insert((batch.base_offset, crc), batch.crc)),
                None => {
                    self.ever_removed.entry(batch.base_offset).or_default().insert(batch.leader_epoch);
                    self.removed_batches.insert(batch.base_offset, *batch);
                }
            }
        }
    }

    /// Records that the partition has lost these committed batches.
    pub(super) fn batches_lost(&mut self, lost: &[Batch]) {
        let cleaned_end = self.cleaned_end;
        self.lost_after_cleaning.extend(lost.iter().filter(|batch| batch.base_offset < cleaned_end));
    }

    /// Returns the lost batches in favour of which the cleaner may have removed earlier records.
    pub(super) fn lost_after_cleaning(&self) -> &[Batch] {
        &self.lost_after_cleaning
    }

    /// Returns whether any record was removed from any replica.
    pub(crate) fn has_removals(&self) -> bool {
        !self.removed.is_empty()
    }

    /// Returns the batch with its original CRC and marker.
    pub(super) fn as_written(&self, batch: Batch) -> Batch {
        let crc = self.written_crc(batch.base_offset, batch.crc);
        Batch { crc, kind: self.markers.get(&(batch.base_offset, crc)).copied().unwrap_or(batch.kind), ..batch }
    }

    /// Returns the original CRC of the batch at `base_offset` whose CRC is now `crc`.
    pub(super) fn written_crc(&self, base_offset: Offset, crc: u32) -> u32 {
        self.original_crcs.get(&(base_offset, crc)).copied().unwrap_or(crc)
    }

    /// Returns the removed batches whose base offset is in `[from, to)`.
    pub(super) fn removed_between(&self, from: Offset, to: Offset) -> impl Iterator<Item = Batch> {
        let range = if from < to { from..to } else { from..from };
        self.removed_batches.range(range).map(|(_, batch)| *batch)
    }

    /// Returns the start of the run of removed records that ends just before `before`, or `before` if there is no such
    /// run.
    pub fn removed_run_start(&self, before: Offset) -> Offset {
        let mut start = before;
        for offset in self.removed.range(..before).rev() {
            if offset.plus(1) != start {
                break;
            }
            start = *offset;
        }
        start
    }

    /// Returns whether the batch with this base offset was removed from any replica.
    pub fn is_batch_removed(&self, base_offset: Offset) -> bool {
        self.ever_removed.contains_key(&base_offset)
    }

    /// Like [`Self::is_batch_removed`], but false if the removed batch was another leader's at the same offset.
    pub fn is_same_batch_removed(&self, batch: &Batch) -> bool {
        self.ever_removed.get(&batch.base_offset).is_some_and(|epochs| epochs.contains(&batch.leader_epoch))
    }

    /// Keeps what compaction may later change in an appended batch.
    pub(super) fn appended(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch, crc: u32, kind: BatchKind) {
        let crc = self.written_crc(base_offset, crc);
        self.written(base_offset, leader_epoch, crc);
        if let BatchKind::Control(Some(_)) = kind {
            self.markers.insert((base_offset, crc), kind);
        }
    }

    /// Keeps the original CRC of a batch that may have reached a disk.
    pub(super) fn written(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch, crc: u32) {
        self.first_crcs.entry((leader_epoch, base_offset)).or_insert(crc);
    }

    /// Returns whether the record at this offset was removed from any replica.
    pub fn is_record_removed(&self, offset: Offset) -> bool {
        self.removed.contains(&offset)
    }
}

/// The compaction histories of all partitions.
#[derive(Default)]
pub struct Compactions {
    histories: SortedMap<TopicPartition, CompactionHistory>,
}

impl Compactions {
    /// Returns the compaction history of a partition.
    pub fn history(&self, partition: TopicPartition) -> Option<&CompactionHistory> {
        self.histories.get(&partition)
    }

    /// Returns whether log compaction removed the batch from any replica.
    pub fn is_compacted_away(&self, tp: TopicPartition, batch: &Batch) -> bool {
        self.history(tp).is_some_and(|cleaned| cleaned.is_batch_removed(batch.base_offset))
    }

    /// Returns whether log compaction removed all records of the batch from any replica.
    pub fn is_emptied(&self, tp: TopicPartition, batch: &Batch) -> bool {
        self.history(tp).is_some_and(|cleaned| {
            cleaned.is_batch_removed(batch.base_offset)
                || (batch.base_offset.0..=batch.last_offset.0).all(|offset| cleaned.removed.contains(&Offset(offset)))
        })
    }

    /// Returns whether compaction removed this record from any replica of this partition.
    pub fn is_removed(&self, tp: &NamedPartition, offset: Offset) -> bool {
        let cleaned = self.histories.get(&tp.by_id());
        cleaned.is_some_and(|cleaned| cleaned.removed.contains(&offset))
    }

    /// Returns whether compaction removed any record from any replica of this partition.
    pub fn is_any_removed(&self, tp: &NamedPartition) -> bool {
        self.histories.get(&tp.by_id()).is_some_and(|cleaned| !cleaned.removed.is_empty())
    }

    /// Returns the original CRC of the batch at `base_offset` whose CRC is now `crc`.
    pub fn written_crc(&self, partition: TopicPartition, base_offset: Offset, crc: u32) -> u32 {
        self.histories.get(&partition).map_or(crc, |cleaned| cleaned.written_crc(base_offset, crc))
    }

    /// Returns the CRC of the first batch that any replica appended at this offset in this leader epoch.
    pub fn first_written_crc(&self, tp: TopicPartition, leader_epoch: LeaderEpoch, base_offset: Offset) -> Option<u32> {
        self.history(tp)?.first_crcs.get(&(leader_epoch, base_offset)).copied()
    }

    pub(super) fn history_mut(&mut self, tp: TopicPartition) -> &mut CompactionHistory {
        self.histories.entry(tp).or_default()
    }
}

#[cfg(test)]
mod tests {
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
    use storage::event::{AppendOrigin, BatchKind, CleanedBatch, LogEvent};

    /// Returns a leader with four batches, of which the cleaner removed the second and rewrote the third.
    fn compacted_leader() -> Fixture {
        let fixture = Fixture::default().cluster().lead(1, 1, 0);
        let fixture = (0..4).fold(fixture, |fixture, at| fixture.append(1, at, 1, at as u32, AppendOrigin::Leader));
        let fixture = fixture.high_watermark(1, 1, 4, &[1, 2, 3], &[1, 2, 3]);
        let batch = |at, crc| CleanedBatch { base_offset: Offset(at), last_offset: Offset(at), crc, removed: vec![] };
        let batches = vec![batch(1, None), batch(2, Some(77))];
        fixture.log(1, LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(3), batches })
    }

    fn matches_committed(mut fixture: Fixture, broker: i32) -> Result<(), String> {
        fixture
            .ledger
            .matches_committed(BrokerId(broker), orders(), Offset(4))
            .map_err(|divergence| divergence.to_string())
    }

    #[test]
    fn replica_of_compacted_log_matches_committed_log() {
        let copy = |batches: &[(i64, u32)]| {
            let append =
                |fixture: Fixture, (at, crc): &(i64, u32)| fixture.append(2, *at, 1, *crc, AppendOrigin::Follower);
            matches_committed(batches.iter().fold(compacted_leader(), append), 2)
        };
        assert_eq!(matches_committed(compacted_leader(), 1), Ok(()));
        assert_eq!(copy(&[(0, 0), (1, 1), (2, 2), (3, 3)]), Ok(()));
        assert_eq!(copy(&[(0, 0), (2, 77), (3, 3)]), Ok(()));
        assert_violation(copy(&[(0, 0), (2, 78), (3, 3)]), "another batch at offset 2");
        assert_violation(copy(&[(0, 0), (3, 3)]), "no batch at offset 2");
    }

    #[test]
    fn ledger_keeps_original_crc_when_batch_in_missing_range_is_compacted() {
        let partition = orders();
        let from = Offset(3);
        let to = Offset(4);
        let opened =
            LogEvent::Opened { partition, log_start_offset: Offset(0), log_end_offset: to, truncated_bytes: 0 };
        let batches = vec![CleanedBatch { base_offset: from, last_offset: from, crc: Some(88), removed: vec![] }];
        let missing = compacted_leader().log(1, LogEvent::Damaged { partition, from, to }).log(1, opened);
        let ledger = missing.log(1, LogEvent::Cleaned { partition, from, to, batches }).ledger;
        assert_eq!([88, 89].map(|crc| ledger.compaction.written_crc(partition, from, crc)), [3, 89]);
    }

    #[test]
    fn has_records_ignores_compacted_and_deleted_records() {
        let removed = vec![Offset(1), Offset(3)];
        let batch = CleanedBatch { base_offset: Offset(1), last_offset: Offset(1), crc: None, removed };
        let event = LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(4), batches: vec![batch] };
        let fixture = compacted_leader().log(1, event);
        let has =
            |fixture: &Fixture, from, to| fixture.ledger.contents().has_records(orders(), Offset(from), Offset(to));
        assert!(has(&fixture, 0, 4) && has(&fixture, 1, 3) && has(&fixture, 2, 4));
        assert!(!has(&fixture, 1, 2) && !has(&fixture, 3, 4) && !has(&fixture, 4, 4));
        let fixture = fixture.log(1, LogEvent::StartAdvanced { partition: orders(), to: Offset(3), kept_bytes: 0 });
        assert!(!has(&fixture, 0, 4));
    }

    #[test]
    fn compaction_history_drops_removed_batches_of_superseded_log() {
        let two_records = LogEvent::Appended {
            partition: orders(),
            base_offset: Offset(1),
            last_offset: Offset(2),
            leader_epoch: LeaderEpoch(2),
            crc: 8,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            kind: BatchKind::Plain,
            origin: AppendOrigin::Leader,
        };
        let remove_batch = |at, last| {
            let base_offset = Offset(at);
            let last_offset = Offset(last);
            let batches = vec![CleanedBatch { base_offset, last_offset, crc: None, removed: vec![] }];
            LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(3), batches }
        };
        let fixture =
            (0..4).fold(Fixture::default().cluster(), |fixture, at| fixture.append(1, at, 1, 0, AppendOrigin::Leader));
        let fixture = fixture.log(1, remove_batch(2, 2)).truncate(1, 4, 1).log(1, two_records).append(
            1,
            3,
            2,
            9,
            AppendOrigin::Leader,
        );
        let fixture = fixture.log(1, remove_batch(1, 2));
        let removed_batches = fixture
            .ledger
            .compaction
            .history(orders())
            .map(|cleaned| cleaned.removed_between(Offset(0), Offset(3)).collect());
        let removed_batches: Vec<_> = removed_batches.expect("the partition has a compaction history");
        assert_eq!(
            removed_batches.iter().map(|batch| (batch.base_offset, batch.leader_epoch.0)).collect::<Vec<_>>(),
            [(Offset(1), 2)]
        );
    }
}
