//! Pure. Where a removed record was in its log, if no client has seen its offset, as with `acks=0`.

use super::{Fate, MeasuredRecord};
use crate::event::RecordTag;
use collections::SortedMap;
use protocol::ids::Offset;

/// The likely offsets in one log. They assume that it stored the records in the order of their sends, which several
/// producers need not do. So they never decide how many records were lost or skipped.
#[derive(Debug, Default)]
pub(super) struct LikelyOffsets(SortedMap<RecordTag, Place>);

#[derive(Debug)]
struct Place {
    offset: Offset,
    /// Whether the gap in the log is large enough for the record. Otherwise it shares the offset with another.
    has_room: bool,
}

impl LikelyOffsets {
    /// Places those of the `records` of a log that retention or compaction has removed.
    pub fn of_removed(records: &[&MeasuredRecord], in_log: &SortedMap<RecordTag, Fate>, end: Option<Offset>) -> Self {
        Self::of(records, end, |record| match (record.known_offset(), in_log[&record.tag]) {
            (Some(_), fate) => fate != Fate::Lost,
            (None, fate) => record.promised_at.is_some() && matches!(fate, Fate::Deleted | Fate::Compacted),
        })
    }

    /// Places the `records` that `were_stored` in a log. `end` is its end, if the final read has reached that.
    pub fn of(records: &[&MeasuredRecord], end: Option<Offset>, were_stored: impl Fn(&MeasuredRecord) -> bool) -> Self {
        if records.iter().all(|record| record.known_offset().is_some()) {
            return Self::default();
        }
        let mut by_send = Vec::from_iter(records.iter().copied().filter(|record| were_stored(record)));
        by_send.sort_by_key(|record| record.sent_at);

        // The records without an offset fill the gap between the known offsets around them, from its end.
        let mut places = SortedMap::new();
        let mut lowest_later = end;
        for run in by_send.chunk_by(|_, later| later.known_offset().is_none()).rev() {
            let previous = run[0].known_offset();
            if let Some(next) = lowest_later {
                let first = previous.map_or(Offset::ZERO, |previous| previous.plus(1));
                let unknown = run.iter().rev().filter(|record| record.known_offset().is_none());
                for (record, distance) in unknown.zip(1..) {
                    let wanted = next.plus(-distance);
                    let offset = wanted.max(first).min(next.plus(-1));
                    places.insert(record.tag, Place { offset, has_room: wanted >= first });
                }
            }
            lowest_later = lowest_later.into_iter().chain(previous).min();
        }
        Self(places)
    }

    /// Returns the known offset of a record, or else its likely one.
    pub fn get(&self, record: &MeasuredRecord) -> Option<Offset> {
        record.known_offset().or_else(|| Some(self.0.get(&record.tag)?.offset))
    }

    /// Returns whether the log has a gap for a record whose offset is unknown.
    pub fn has_room_for(&self, record: &MeasuredRecord) -> bool {
        self.0.get(&record.tag).is_some_and(|place| place.has_room)
    }
}
