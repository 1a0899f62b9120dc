//! The offset index, `<base offset>.index`: maps an offset to the file position at which to start scanning for it.
//!
//! An 8-byte entry holds a batch's last offset, relative to the segment's base offset, and its position, both as `u32`.
//! There is about one entry per `index.interval.bytes` of log data (`OffsetIndex.java`).

use crate::index::{Entries, Index, IndexEntry};
use bytes::Buf;
use protocol::ids::Offset;
use runtime::disk::Disk;
use std::io;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    pub relative_offset: u32,
    pub position: u32,
}

impl IndexEntry for OffsetEntry {
    const BYTES: usize = 8;

    fn decode(mut bytes: &[u8]) -> Self {
        Self { relative_offset: bytes.get_u32(), position: bytes.get_u32() }
    }

    fn encode(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.relative_offset.to_be_bytes());
        into.extend_from_slice(&self.position.to_be_bytes());
    }

    fn precedes(&self, next: &Self) -> bool {
        self.relative_offset < next.relative_offset && self.position < next.position
    }
}

/// The offset index of one segment.
pub(crate) type OffsetIndex = Index<OffsetEntry>;

impl OffsetIndex {
    /// Returns the positions in the index file at `path`. A file that cannot be read has none.
    pub fn read_positions(disk: &Disk, path: &str) -> Vec<u64> {
        let entries = Self::load(disk, path).ok().flatten();
        entries.iter().flatten().map(|entry| u64::from(entry.position)).collect()
    }

    /// Returns the positions of all entries, or `None` if they are in a file.
    pub fn positions(&self) -> Option<Vec<u64>> {
        let Entries::Memory(entries) = &self.entries else { return None };
        Some(entries.iter().map(|entry| u64::from(entry.position)).collect())
    }

    /// Adds an entry for the batch that starts at `position` and ends with `last_offset`.
    pub fn append(&mut self, last_offset: Offset, position: u64) {
        let relative_offset =
            u32::try_from(last_offset.0 - self.base_offset.0).expect("a segment rolls before an offset overflows");
        let entry = OffsetEntry {
            relative_offset,
            position: u32::try_from(position).expect("a segment rolls before a position overflows"),
        };
        let entries = self.entries_mut();
        // An entry that was loaded from a corrupt file may be too high, and a truncation may have made it the last.
        while entries.pop_if(|last| !last.precedes(&entry)).is_some() {}
        entries.push(entry);
    }

    /// Returns a position at or before the batch that contains `offset`.
    pub fn lookup(&self, offset: Offset) -> io::Result<u64> {
        let relative = offset.0 - self.base_offset.0;
        let found = self.last_where(|entry| i64::from(entry.relative_offset) <= relative)?;
        Ok(found.map_or(0, |entry| u64::from(entry.position)))
    }

    /// Returns the largest indexed batch position that is not above `position`, or 0.
    pub fn floor_position(&self, position: u64) -> io::Result<u64> {
        let found = self.last_where(|entry| u64::from(entry.position) <= position)?;
        Ok(found.map_or(0, |entry| u64::from(entry.position)))
    }

    /// Removes the entries of batches that start at or after `position`. The index must be in memory.
    pub fn truncate(&mut self, position: u64) {
        let entries = self.entries_mut();
        let kept = entries.partition_point(|entry| u64::from(entry.position) < position);
        entries.truncate(kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn index_of(entries: &[(u32, u32)]) -> OffsetIndex {
        let mut index = OffsetIndex::new(Offset(100));
        for (relative, position) in entries {
            index.append(Offset(100 + i64::from(*relative)), u64::from(*position));
        }
        index
    }

    /// Generates strictly increasing pairs of relative offset and position.
    fn entries() -> impl Strategy<Value = Vec<(u32, u32)>> {
        proptest::collection::vec((1..50u32, 1..5000u32), 0..60).prop_map(|steps| {
            let mut at = (0, 0);
            let advance = |(offset, position): (u32, u32)| {
                at = (at.0 + offset, at.1 + position);
                at
            };
            steps.into_iter().map(advance).collect()
        })
    }

    #[test]
    fn entry_format_matches_kafka() {
        // t1-0/00000000000000000024.index of a Kafka 4.1.0 data directory.
        let bytes = [0, 0, 0, 1, 0, 1, 0x86, 0xeb, 0, 0, 0, 3, 0, 3, 0x0e, 0x24];
        let decoded: Vec<OffsetEntry> = bytes.chunks(8).map(OffsetEntry::decode).collect();
        assert_eq!(decoded[1], OffsetEntry { relative_offset: 3, position: 200_228 });
        let mut encoded = Vec::new();
        decoded.iter().for_each(|entry| entry.encode(&mut encoded));
        assert_eq!(encoded, bytes);
    }

    #[test]
    fn append_replaces_entries_that_do_not_precede_it() {
        let index = index_of(&[(5, 100), (70, 200), (15, 300)]);
        assert_eq!((index.len(), index.lookup(Offset(170)).expect("the index is in memory")), (2, 300));
    }

    proptest! {
        #[test]
        fn lookup_returns_last_entry_not_above_target(entries in entries(), target in 0..4000u32, position in 0..300_000u64) {
            let index = index_of(&entries);
            let by_offset = entries.iter().rev().find(|entry| entry.0 <= target).map_or(0, |entry| entry.1);
            prop_assert_eq!(index.lookup(Offset(100 + i64::from(target))).expect("the index is in memory"), u64::from(by_offset));
            let by_position = entries.iter().rev().find(|entry| u64::from(entry.1) <= position).map_or(0, |entry| entry.1);
            prop_assert_eq!(index.floor_position(position).expect("the index is in memory"), u64::from(by_position));
        }

        #[test]
        fn truncate_keeps_entries_below_position(entries in entries(), position in 0..300_000u64) {
            let mut index = index_of(&entries);
            index.truncate(position);
            prop_assert_eq!(index.len(), entries.iter().filter(|entry| u64::from(entry.1) < position).count());
        }
    }
}
