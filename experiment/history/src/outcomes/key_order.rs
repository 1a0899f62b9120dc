//! Pure. The records of one key that a reader has processed out of order.
//!
//! A record is *later* than another if the same process has sent it after that one, or if any process has sent it after
//! the other's acknowledgement. Two records that different producers have in flight together have no order.

use super::MeasuredRecord;
use crate::event::PartitionName;
use collections::{SortedMap, SortedSet};

/// The records of one key that a reader has processed so far.
#[derive(Default)]
struct Latest<'a> {
    by_writer: SortedMap<u32, &'a MeasuredRecord>,
    last_sent: Option<&'a MeasuredRecord>,
}

impl<'a> Latest<'a> {
    fn later_than(&self, record: &MeasuredRecord) -> Option<&'a MeasuredRecord> {
        let own = self.by_writer.get(&record.tag.writer).copied().filter(|own| own.tag > record.tag);
        // With `acks=0`, a send succeeds before any broker has the record.
        let stored_at = record.offset.and(record.acknowledged_at);
        own.or(self.last_sent.filter(|other| stored_at.is_some_and(|at| at < other.sent_at)))
    }

    fn add(&mut self, record: &'a MeasuredRecord) {
        if self.by_writer.get(&record.tag.writer).is_none_or(|own| own.tag < record.tag) {
            self.by_writer.insert(record.tag.writer, record);
        }
        if self.last_sent.is_none_or(|last| last.sent_at < record.sent_at) {
            self.last_sent = Some(record);
        }
    }
}

/// Returns each record that was processed after a later one with its key, and that later one. `processed` is in the
/// order in which a reader first processed them.
pub(super) fn overtaken<'a>(processed: &[&'a MeasuredRecord]) -> Vec<(&'a MeasuredRecord, &'a MeasuredRecord)> {
    let mut keys = SortedMap::<_, Latest<'a>>::new();
    let mut found = Vec::new();
    for &record in processed {
        let latest = keys.entry((&record.partition.topic, record.key.map(|key| key.key))).or_default();
        found.extend(latest.later_than(record).map(|later| (record, later)));
        latest.add(record);
    }
    found
}

/// Returns whether the producers of a topic have sent records after it was to grow, and yet each key has stayed in its
/// partition. A producer sees new partitions only when it refreshes its metadata.
pub(super) fn is_growth_unnoticed(records: &[&MeasuredRecord], grows_at: u64) -> bool {
    let key = |record: &MeasuredRecord| record.key.map(|key| key.key);
    let places: SortedSet<(_, PartitionName)> = records.iter().map(|it| (key(it), it.partition.name())).collect();
    let keys: SortedSet<_> = places.iter().map(|(key, _)| key).collect();
    let is_sent_after = |record: &&MeasuredRecord| record.sent_at >= grows_at;
    keys.len() == places.len() && records.iter().any(is_sent_after) && !records.iter().all(is_sent_after)
}
