//! Pure. The evidence that a share group has given up a record.
//!
//! No request shows the state of a single record. A client sees its deliveries, the dead-letter topic, and at the end
//! that the group has finished everything below some offset. A finished record that no member ever received is skipped,
//! even if it has used up its deliveries in responses that were lost.

use super::{Fate, MeasuredRecord};
use crate::event::RecordTag;
use collections::SortedSet;
use protocol::ids::Offset;

/// What a share group has received from one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct ShareDeliveries {
    /// Each copy of a record that a member has received.
    pub delivered: SortedSet<(RecordTag, Offset)>,
    /// The records that a member has failed to process.
    pub failed: SortedSet<RecordTag>,
    /// The offsets that the dead-letter topic names, each with the tag of its copy, if it has one.
    pub dead_letters: SortedSet<(Offset, Option<RecordTag>)>,
}

impl ShareDeliveries {
    fn offsets_of(&self, tag: RecordTag) -> impl Iterator<Item = Offset> {
        self.delivered.range((tag, Offset::ZERO)..=(tag, Offset(i64::MAX))).map(|(_, offset)| *offset)
    }

    /// Returns whether the dead-letter topic has a copy of the record, or names an offset at which it still is.
    pub fn is_dead_lettered(&self, record: &MeasuredRecord, in_log: Fate) -> bool {
        self.offsets_of(record.tag).chain(record.known_offset()).any(|offset| {
            self.dead_letters.contains(&(offset, Some(record.tag)))
                || in_log != Fate::Lost && self.dead_letters.contains(&(offset, None))
        })
    }

    /// Returns whether the group has given up a record that is finished but not processed. One that has left the log
    /// may instead have vanished before its next delivery, unless no delivery could have helped.
    pub fn is_given_up(&self, record: &MeasuredRecord, in_log: Fate) -> bool {
        let has_vanished = matches!(in_log, Fate::Deleted | Fate::Compacted);
        self.failed.contains(&record.tag) || !has_vanished && self.offsets_of(record.tag).next().is_some()
    }
}
