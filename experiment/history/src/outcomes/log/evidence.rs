//! Pure. Decides whether a record is lost. Each other fate is a question, and a record is lost if every answer is no.

use super::{Fate, FinalLog, FinalPartition, MeasuredRecord, TopicRemoval};
use crate::{event::RecordTag, outcomes::offsets::LikelyOffsets};
use collections::SortedMap;
use protocol::ids::{Offset, TopicId};

/// What the final read and the client history show about the records of one partition.
pub(super) struct PartitionEvidence<'a> {
    read: &'a FinalPartition,
    log: &'a FinalLog<'a>,
    /// The id of the topic that the final read found; zero if that is unknown.
    topic_id: TopicId,
    /// The offset of the first record that the final read found.
    start: Offset,
    /// The first offset of each record in the log.
    found: SortedMap<RecordTag, Offset>,
    /// The oldest record of each producer that is in the log.
    first_kept: SortedMap<u32, RecordTag>,
    /// The record that has each known offset.
    owners: SortedMap<Offset, RecordTag>,
    /// For each key, the offset below which compaction may remove its records.
    newest: SortedMap<u32, Offset>,
}

/// The numbers of offsets without a known record. A promised record whose offset is unknown, as with `acks=0`, can have
/// been removed only from such an offset, and each offset accounts for one record.
pub(super) struct FreeOffsets {
    /// Those below the log start offset.
    before_start: i64,
    /// Those below the end of the log, including the former. There is no limit if the read did not reach the end.
    before_end: i64,
}

impl<'a> PartitionEvidence<'a> {
    /// `records` are all that were sent to the partition.
    pub fn new(read: &'a FinalPartition, records: &[&MeasuredRecord], log: &'a FinalLog<'a>) -> Self {
        let (topic_id, start) = read.start.unwrap_or((TopicId::ZERO, Offset::ZERO));
        // In reverse, so that the first entry of a key replaces the later ones.
        let found: SortedMap<_, _> = read.records.iter().rev().map(|(offset, tag)| (*tag, *offset)).collect();
        let first_kept = found.keys().rev().map(|tag| (tag.writer, *tag)).collect();
        let owners = offset_owners(read, records);
        let newest = newest_offsets(records, &found);
        Self { read, log, topic_id, start, found, first_kept, owners, newest }
    }

    /// Returns the free offsets before any record has taken one.
    pub fn free_offsets(&self) -> FreeOffsets {
        let free_below = |offset: Offset| offset.0 - self.owners.range(..offset).count() as i64;
        FreeOffsets { before_start: free_below(self.start), before_end: self.read.end.map_or(i64::MAX, free_below) }
    }

    /// Returns the records in the order in which they take free offsets. Those that only retention can have removed come
    /// first, because fewer offsets suit them. Those without a gap at the time of their send were probably lost.
    pub fn in_order_of_claims<'r>(&self, records: &[&'r MeasuredRecord]) -> Vec<&'r MeasuredRecord> {
        let may_be_stored = |record: &MeasuredRecord| match record.known_offset() {
            Some(_) => !self.is_truncated(record),
            None => needs_free_offset(record),
        };
        let likely = LikelyOffsets::of(records, self.read.end, may_be_stored);
        let free = self.free_offsets();
        let mut ordered = records.to_vec();
        ordered.sort_by_cached_key(|record| {
            let suits_any = || self.possible_removal(record).compacts && self.may_be_compacted(record, &free);
            needs_free_offset(record).then(|| (suits_any(), !likely.has_room_for(record)))
        });
        ordered
    }

    /// Returns the fate of a record. If it was removed from an unknown offset, it takes one of the `free` offsets.
    pub fn fate(&self, record: &MeasuredRecord, free: &mut FreeOffsets) -> Fate {
        if self.is_present(record) {
            return Fate::Present;
        }
        if self.lacks_committed_read(record) {
            return Fate::Offline;
        }
        if self.is_behind_open_transaction(record) {
            return Fate::Blocked;
        }
        if self.is_topic_recreated(record) {
            return Fate::Deleted;
        }

        let removal = self.possible_removal(record);
        if removal.deletes && self.is_before_log_start(record, free) {
            if needs_free_offset(record) {
                free.before_start -= 1;
                free.before_end -= 1;
            }
            return Fate::Deleted;
        }
        if removal.compacts && self.may_be_compacted(record, free) {
            if needs_free_offset(record) {
                free.before_end -= 1;
            }
            return Fate::Compacted;
        }

        if self.is_stored_offline(record) {
            return Fate::Offline;
        }
        Fate::Lost
    }

    /// Whether the final read returned the record. That of a transaction must also be visible with `read_committed`.
    fn is_present(&self, record: &MeasuredRecord) -> bool {
        let is_visible = record.transaction.is_none() || record.is_in_committed_read;
        self.found.contains_key(&record.tag) && is_visible
    }

    /// Whether the record is in the log, but the final read with `read_committed` has no position in the partition.
    fn lacks_committed_read(&self, record: &MeasuredRecord) -> bool {
        self.found.contains_key(&record.tag) && self.read.committed_end.is_none()
    }

    /// Whether the record is in the log, but the final read with `read_committed` stopped before it.
    fn is_behind_open_transaction(&self, record: &MeasuredRecord) -> bool {
        let Some(offset) = self.found.get(&record.tag) else { return false };
        self.read.committed_end.is_some_and(|committed_end| committed_end <= *offset)
    }

    /// Whether the record was sent to another topic of the same name. That shows only if both topic ids are known.
    fn is_topic_recreated(&self, record: &MeasuredRecord) -> bool {
        let sent_to = record.partition.topic_id;
        sent_to != TopicId::ZERO && self.topic_id != TopicId::ZERO && sent_to != self.topic_id
    }

    /// Returns how the brokers may have removed the record on purpose.
    fn possible_removal(&self, record: &MeasuredRecord) -> TopicRemoval {
        if self.is_truncated(record) { TopicRemoval::default() } else { (self.log.removal)(record) }
    }

    /// Whether another record has the record's offset, or the log ends before it. Retention and compaction never reuse
    /// an offset. Only a truncation does.
    fn is_truncated(&self, record: &MeasuredRecord) -> bool {
        let Some(offset) = record.known_offset() else { return false };
        self.owners[&offset] != record.tag || self.read.end.is_some_and(|end| offset >= end)
    }

    /// Whether the log start offset has passed the record or, if its offset is unknown, can have passed it.
    fn is_before_log_start(&self, record: &MeasuredRecord, free: &FreeOffsets) -> bool {
        if let Some(offset) = record.known_offset() {
            return offset < self.start || (self.log.deleted_at)(&record.partition, offset).is_some();
        }
        let follows_kept_record = self.first_kept.get(&record.tag.writer).is_some_and(|kept| *kept < record.tag);
        let has_room = !needs_free_offset(record) || (free.before_start > 0 && free.before_end > 0);
        self.start > Offset::ZERO && !follows_kept_record && has_room
    }

    /// Whether the record is a tombstone, or can be older than the last record of its key.
    fn may_be_compacted(&self, record: &MeasuredRecord, free: &FreeOffsets) -> bool {
        let Some(key) = record.key else { return false };
        let is_older = |newest: &Offset| record.known_offset().is_none_or(|offset| offset < *newest);
        let is_obsolete = key.is_tombstone || self.newest.get(&key.key).is_some_and(is_older);
        let has_room = !needs_free_offset(record) || free.before_end > 0;
        is_obsolete && has_room
    }

    /// Whether the final read did not reach the end of the partition, and a replica still stores the record.
    fn is_stored_offline(&self, record: &MeasuredRecord) -> bool {
        self.read.end.is_none() && (self.log.is_stored)(record)
    }
}

/// Whether the record must have had an offset, because it was promised, but no client knows which.
fn needs_free_offset(record: &MeasuredRecord) -> bool {
    record.promised_at.is_some() && record.known_offset().is_none()
}

/// Returns the record that has each known offset: the one in the log, or else the one that got it last.
fn offset_owners(read: &FinalPartition, records: &[&MeasuredRecord]) -> SortedMap<Offset, RecordTag> {
    let mut by_time = records.to_vec();
    by_time.sort_by_key(|record| record.acknowledged_at.unwrap_or(record.sent_at));
    let known = by_time.into_iter().filter_map(|record| Some((record.known_offset()?, record.tag)));
    known.chain(read.records.iter().copied()).collect()
}

/// Returns, for each key, the offset below which compaction may remove its records: that of its last record in the
/// log, or of its last tombstone, which may itself be gone.
fn newest_offsets(records: &[&MeasuredRecord], found: &SortedMap<RecordTag, Offset>) -> SortedMap<u32, Offset> {
    let mut newest = SortedMap::new();
    for (record, key) in records.iter().filter_map(|record| Some((record, record.key?))) {
        let of_tombstone = key.is_tombstone.then(|| record.known_offset().unwrap_or(Offset(i64::MAX)));
        if let Some(offset) = found.get(&record.tag).copied().or(of_tombstone) {
            let highest = newest.entry(key.key).or_insert(offset);
            *highest = offset.max(*highest);
        }
    }
    newest
}
