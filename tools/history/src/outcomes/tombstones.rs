//! Pure. Whether an application needed a tombstone that compaction has removed.

use super::MeasuredRecord;
use crate::event::RecordTag;
use collections::SortedMap;
use protocol::ids::Offset;

/// What one application knows of each key in one partition.
#[derive(Debug, Default)]
pub(super) struct KeyHistories(SortedMap<u32, KeyHistory>);

#[derive(Debug, Default)]
struct KeyHistory {
    highest_promised: Option<Offset>,
    /// The offset of each record that it has processed, in ascending order, and whether that is a tombstone.
    processed: Vec<(Option<Offset>, bool)>,
}

impl KeyHistories {
    /// `records` are all records of the partition, and `processed` has those that the application has processed.
    pub fn of(records: &[&MeasuredRecord], processed: &SortedMap<RecordTag, u64>) -> Self {
        let mut histories = SortedMap::<u32, KeyHistory>::new();
        for record in records {
            let Some(key) = record.key else { continue };
            let history = histories.entry(key.key).or_default();
            if record.promised_at.is_some() {
                history.highest_promised = history.highest_promised.max(record.known_offset());
            }
            if processed.contains_key(&record.tag) {
                history.processed.push((record.known_offset(), key.is_tombstone));
            }
        }

        for history in histories.values_mut() {
            history.processed.sort_by_key(|(offset, _)| *offset);
        }
        Self(histories)
    }

    /// Returns whether the application has processed a value that this tombstone deletes, and no later record of its
    /// key is left to replace that value.
    pub fn needs(&self, tombstone: &MeasuredRecord) -> bool {
        let Some(key) = tombstone.key.filter(|key| key.is_tombstone) else { return false };
        let history = &self.0[&key.key];
        let offset = tombstone.known_offset();
        let earlier = &history.processed[..history.processed.partition_point(|(other, _)| *other <= offset)];
        history.highest_promised <= offset && earlier.last().is_some_and(|(_, is_tombstone)| !is_tombstone)
    }
}
