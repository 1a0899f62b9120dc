//! Pure. Whether an application needed a tombstone that compaction has removed.

use super::{Fate, MeasuredRecord, offsets::LikelyOffsets};
use crate::event::RecordTag;
use collections::SortedMap;
use protocol::ids::Offset;

/// What one application knows of each key in one partition.
#[derive(Debug)]
pub(super) struct KeyHistories<'a> {
    histories: SortedMap<u32, KeyHistory>,
    offsets: &'a LikelyOffsets,
}

#[derive(Debug, Default)]
struct KeyHistory {
    highest_promised: Option<Offset>,
    /// Whether the final log has a record with the key.
    is_present: bool,
    /// The offset of each record that it has processed, in ascending order, and whether that is a tombstone.
    processed: Vec<(Option<Offset>, bool)>,
}

impl<'a> KeyHistories<'a> {
    /// `records` are all records of the partition, and `processed` has those that the application has processed.
    pub fn of(
        records: &[&MeasuredRecord],
        (offsets, in_log): (&'a LikelyOffsets, &SortedMap<RecordTag, Fate>),
        processed: &SortedMap<RecordTag, u64>,
    ) -> Self {
        let mut histories = SortedMap::<u32, KeyHistory>::new();
        for record in records {
            let Some(key) = record.key else { continue };
            let history = histories.entry(key.key).or_default();
            history.is_present |= in_log[&record.tag] == Fate::Present;
            if record.promised_at.is_some() {
                history.highest_promised = history.highest_promised.max(offsets.get(record));
            }
            if processed.contains_key(&record.tag) {
                history.processed.push((record.known_offset(), key.is_tombstone));
            }
        }

        for history in histories.values_mut() {
            history.processed.sort_by_key(|(offset, _)| *offset);
        }
        Self { histories, offsets }
    }

    /// Returns whether the application has processed a value that this tombstone deletes, and no later record of its
    /// key is left to replace that value.
    pub fn needs(&self, tombstone: &MeasuredRecord) -> bool {
        let Some(key) = tombstone.key.filter(|key| key.is_tombstone) else { return false };
        let history = &self.histories[&key.key];
        // A likely offset can be wrong. A tombstone that is the last record of its key leaves none of them behind.
        if tombstone.known_offset().is_none() && history.is_present {
            return false;
        }
        let offset = self.offsets.get(tombstone);
        let earlier = &history.processed[..history.processed.partition_point(|(other, _)| *other <= offset)];
        history.highest_promised <= offset && earlier.last().is_some_and(|(_, is_tombstone)| !is_tombstone)
    }
}
