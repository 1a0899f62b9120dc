//! Pure. The fate of each record in the log, from the final read.

mod evidence;
#[cfg(test)]
mod tests;

use super::{Fate, MeasuredRecord, meter::Records};
use crate::event::{NamedPartition, RecordTag};
use collections::SortedMap;
use evidence::PartitionEvidence;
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
    /// Returns when the log start offset passed an offset, in nanoseconds, if that is known.
    pub deleted_at: &'a dyn Fn(&NamedPartition, Offset) -> Option<u64>,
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
    pub end: Option<Offset>,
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
        let evidence = PartitionEvidence::new(self, records, log);
        let mut free = evidence.free_offsets();
        for record in evidence.in_order_of_claims(records) {
            fates.insert(record.tag, evidence.fate(record, &mut free));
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
}
