//! Pure. The fate of each record in the log, from the final read.

use super::{Fate, MeasuredRecord, meter::Records};
use crate::event::{NamedPartition, PartitionName, RecordTag};
use collections::SortedMap;
use protocol::ids::{Offset, TopicId};

/// How the brokers may have removed a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicRemoval {
    /// Retention or DeleteRecords may advance the log start offset.
    pub deletes: bool,
    /// Log compaction may remove a tombstone, and a record that has a later one with its key.
    pub compacts: bool,
}

/// What the history cannot tell about the logs at the end of a run.
pub struct FinalLog<'a> {
    /// Returns how a missing record may have been removed: by what the brokers did, or else by its topic's configs.
    pub removal: &'a dyn Fn(&MeasuredRecord) -> TopicRemoval,
    /// Returns when the log start offset passed a record, in nanoseconds, if that is known.
    pub deleted_at: &'a dyn Fn(&MeasuredRecord) -> Option<u64>,
    /// Returns whether some replica still stores a record that the final read did not reach, because its partition is
    /// offline.
    pub is_stored: &'a dyn Fn(&MeasuredRecord) -> bool,
}

/// What the final read found in one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct FinalPartition {
    /// The topic id and the offset of the first record.
    start: Option<(TopicId, Offset)>,
    /// The tagged records, in offset order.
    pub records: Vec<(Offset, RecordTag)>,
    /// The last record that any other consumer received at each offset.
    pub earlier_polls: SortedMap<Offset, RecordTag>,
    /// The offset of the record that was produced to mark the end, if the read reached it.
    end: Option<Offset>,
    /// How far the final read with `read_committed` got.
    pub committed_end: Option<Offset>,
}

impl FinalPartition {
    pub fn polled(&mut self, from: &NamedPartition, offset: Offset, tag: Option<RecordTag>) {
        self.start.get_or_insert((from.topic_id, offset));
        match tag {
            Some(tag) if tag.writer == RecordTag::DRAIN_WRITER => self.end = Some(offset),
            Some(tag) if self.records.last().is_none_or(|(last, _)| *last < offset) => self.records.push((offset, tag)),
            _ => {}
        }
    }

    /// Adds the fate of each of `records`, which are all that were sent to this partition, in the order of their tags.
    /// A record that was never written or never committed is `Lost`, which counts only if it was promised.
    pub fn judge(&self, records: &[&MeasuredRecord], log: &FinalLog<'_>, fates: &mut SortedMap<RecordTag, Fate>) {
        let (found, first_kept) = self.first_copies();
        let owners = self.offset_owners(records);
        let newest = newest_offsets(records, &found);
        let (topic_id, start) = self.start.unwrap_or((TopicId::ZERO, Offset::ZERO));
        // No more records without a known offset can have been removed than there are offsets without a known record.
        let mut all_free_offsets = self.end.map_or(i64::MAX, |end| end.0 - owners.range(..end).count() as i64);
        let mut free_offsets = start.0 - owners.range(..start).count() as i64;
        for record in records {
            let is_recreated = ![TopicId::ZERO, record.partition.topic_id].contains(&topic_id)
                && record.partition.topic_id != TopicId::ZERO;
            let fate = match found.get(&record.tag) {
                Some(_) if record.transaction.is_none() || record.is_in_committed_read => Fate::Present,
                Some(_) if self.committed_end.is_none() => Fate::Offline,
                Some(offset) if self.committed_end <= Some(*offset) => Fate::Blocked,
                _ if is_recreated => Fate::Deleted,
                _ => {
                    // Retention and compaction never reuse an offset. Only a truncation does.
                    let is_reused = |offset| owners[&offset] != record.tag || self.end.is_some_and(|end| offset >= end);
                    let removal = match record.known_offset().is_some_and(is_reused) {
                        true => TopicRemoval::default(),
                        false => (log.removal)(record),
                    };
                    let is_before_start = removal.deletes
                        && match record.known_offset() {
                            Some(offset) => offset < start || (log.deleted_at)(record).is_some(),
                            None if first_kept.get(&record.tag.writer).is_some_and(|kept| *kept < record.tag) => false,
                            None => {
                                free_offsets -= i64::from(record.promised_at.is_some());
                                start > Offset::ZERO && (free_offsets >= 0 || record.promised_at.is_none())
                            }
                        };
                    let is_overwritten = record.key.is_some_and(|key| {
                        let is_older = |newest: &Offset| record.known_offset().is_none_or(|offset| offset < *newest);
                        key.is_tombstone || newest.get(&key.key).is_some_and(is_older)
                    });
                    let is_removed = is_before_start || removal.compacts && is_overwritten;
                    let needs_offset = is_removed && record.known_offset().is_none() && record.promised_at.is_some();
                    all_free_offsets -= i64::from(needs_offset);
                    if needs_offset && all_free_offsets < 0 {
                        Fate::Lost
                    } else if is_before_start {
                        Fate::Deleted
                    } else if is_removed {
                        Fate::Compacted
                    } else if self.end.is_none() && (log.is_stored)(record) {
                        Fate::Offline
                    } else {
                        Fate::Lost
                    }
                }
            };
            fates.insert(record.tag, fate);
        }
    }

    /// Returns the copies in the log, and the removed ones that a consumer received or whose record has a later copy, in
    /// offset order.
    pub fn copies<'a>(&self, records: &'a Records, log: &FinalLog<'_>) -> Vec<&'a MeasuredRecord> {
        let was_removed = |(offset, tag): &(Offset, RecordTag)| {
            let removal = records.get(tag).map(log.removal).unwrap_or_default();
            removal.compacts || removal.deletes && self.start.is_some_and(|(_, start)| *offset < start)
        };
        let first_copy = |(offset, tag): (Offset, RecordTag)| {
            Some((records.get(&tag)?.offset.filter(|acknowledged| *acknowledged < offset)?, tag))
        };
        let polled = self.earlier_polls.iter().map(|(offset, tag)| (*offset, *tag));
        let first_copies = self.records.iter().copied().chain(polled.clone()).filter_map(first_copy);
        let removed = first_copies.chain(polled).filter(was_removed);
        let all: SortedMap<Offset, RecordTag> = removed.chain(self.records.iter().copied()).collect();
        all.values().filter_map(|tag| records.get(tag)).collect()
    }

    /// Returns the first offset of each record in the log, and the oldest such record of each producer.
    fn first_copies(&self) -> (SortedMap<RecordTag, Offset>, SortedMap<u32, RecordTag>) {
        let found: SortedMap<_, _> = self.records.iter().rev().map(|(offset, tag)| (*tag, *offset)).collect();
        let first_kept = found.keys().rev().map(|tag| (tag.writer, *tag)).collect();
        (found, first_kept)
    }

    /// Returns the record that has each known offset: the one in the log, or else the one that got it last.
    fn offset_owners(&self, records: &[&MeasuredRecord]) -> SortedMap<Offset, RecordTag> {
        let mut by_time = records.to_vec();
        by_time.sort_by_key(|record| record.acknowledged_at.unwrap_or(record.sent_at));
        let known = by_time.into_iter().filter_map(|record| Some((record.known_offset()?, record.tag)));
        known.chain(self.records.iter().copied()).collect()
    }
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

/// Groups records by their partition.
pub(super) fn by_partition(records: &Records) -> SortedMap<PartitionName, Vec<&MeasuredRecord>> {
    let mut partitions: SortedMap<_, Vec<_>> = SortedMap::new();
    for record in records.values() {
        partitions.entry(record.partition.name()).or_default().push(record);
    }
    partitions
}
