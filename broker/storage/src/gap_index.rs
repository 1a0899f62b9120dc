//! `<base offset>.gapindex`: the base offsets of the batches that are adjacent to an offset gap in a segment.
//!
//! No CRC covers a base offset. Between two contiguous neighbours a flipped bit shows as an overlap, but next to a gap
//! the batch can move and still be in order. Kafka's offset index cannot detect that: it has no checksum, so a mismatch
//! may be its own corruption.
//!
//! An entry of 24 bytes has a batch's position (`u32`), its base offset (`i64`), a CRC-32C of those two and of the
//! batch's leader epoch and CRC, and the next batch's base offset (`i64`). An entry that is corrupt, or stale because
//! the segment was rewritten, is ignored: it matches no batch, or an identical later one, whose offset is at least the
//! next batch's. A lost file loses only this check. The file is specific to gregor, Kafka ignores it, and a segment
//! without gaps has none.
//!
//! Reads, the cleaner and recovery check batches against the file. The active segment's file is empty from its first
//! gap until the segment or the log is closed.
//!
//! **Limitation.** A flipped base offset next to a gap goes undetected if the file is missing: Kafka wrote the segment,
//! or the power failed before the file was synced.

use crate::{error::LogError, index::partition_point, recovery::remove_if_present};
use protocol::{
    ids::{LeaderEpoch, Offset},
    record_batch::{BatchHeader, crc32c},
};
use runtime::disk::{Disk, File, OpenMode};
use std::{io, ops::Range, sync::Arc};

/// The file name suffix of a gap index.
pub(crate) const GAP_INDEX: &str = "gapindex";
const ENTRY_BYTES: usize = 24;
/// The number of entries per read.
const BLOCK_ENTRIES: usize = 512;
/// The `successor` of an entry whose next batch is unknown.
const NO_SUCCESSOR: Offset = Offset(i64::MAX);

#[derive(Clone, Copy, Debug)]
struct GapEntry {
    position: u32,
    base_offset: Offset,
    checksum: u32,
    /// The base offset of the next batch in the segment.
    successor: Offset,
}

impl GapEntry {
    fn decode(bytes: &[u8]) -> Self {
        Self {
            position: u32::from_be_bytes(bytes[..4].try_into().expect("four bytes")),
            base_offset: Offset(i64::from_be_bytes(bytes[4..12].try_into().expect("eight bytes"))),
            checksum: u32::from_be_bytes(bytes[12..16].try_into().expect("four bytes")),
            successor: Offset(i64::from_be_bytes(bytes[16..].try_into().expect("eight bytes"))),
        }
    }

    fn encode(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.position.to_be_bytes());
        into.extend_from_slice(&self.base_offset.0.to_be_bytes());
        into.extend_from_slice(&self.checksum.to_be_bytes());
        into.extend_from_slice(&self.successor.0.to_be_bytes());
    }
}

/// The fields that an entry's checksum covers.
#[derive(Clone, Copy, Debug)]
struct PlacedBatch {
    position: u64,
    base_offset: Offset,
    leader_epoch: LeaderEpoch,
    crc: u32,
}

impl PlacedBatch {
    fn of(header: &BatchHeader, position: u64) -> Self {
        Self { position, base_offset: header.base_offset, leader_epoch: header.leader_epoch, crc: header.crc }
    }

    fn checksum(&self) -> u32 {
        let mut bytes = [0; 24];
        bytes[..8].copy_from_slice(&self.position.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.base_offset.0.to_be_bytes());
        bytes[16..20].copy_from_slice(&self.leader_epoch.0.to_be_bytes());
        bytes[20..].copy_from_slice(&self.crc.to_be_bytes());
        crc32c(&bytes)
    }
}

/// The entries for a byte range of a segment, in memory.
#[derive(Debug, Default)]
pub(crate) struct GapEntries(Vec<GapEntry>);

impl GapEntries {
    /// Returns whether an entry shows that this batch was written at this position with this base offset.
    pub fn confirms(&self, header: &BatchHeader, position: u64) -> bool {
        let found = self.0.binary_search_by_key(&position, |entry| u64::from(entry.position));
        found.is_ok_and(|at| self.0[at].checksum == PlacedBatch::of(header, position).checksum())
    }

    /// Fails if this batch was written at this position with a base offset that differs in exactly one bit. Any other
    /// difference more likely means that another program compacted the segment and an identical batch took this
    /// position. The same holds for an offset at or above the next batch's: if a bit flip caused that, the batches
    /// overlap, which the caller detects.
    pub fn check(&self, header: &BatchHeader, position: u64) -> Result<(), String> {
        let Ok(at) = self.0.binary_search_by_key(&position, |entry| u64::from(entry.position)) else { return Ok(()) };
        let GapEntry { base_offset, checksum, successor, .. } = self.0[at];
        if header.base_offset >= successor {
            return Ok(());
        }
        let written = PlacedBatch { base_offset, ..PlacedBatch::of(header, position) };
        if (base_offset.0 ^ header.base_offset.0).count_ones() == 1 && written.checksum() == checksum {
            return Err(format!("offset {} in a batch that was written at offset {base_offset}", header.base_offset));
        }
        Ok(())
    }
}

/// The gap index of one segment. A clone is cheap, and can be read without the log's lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct GapIndex {
    /// The in-memory entries of a segment that is being written.
    entries: Arc<Vec<GapEntry>>,
    /// The index file of a closed segment, and its entry count.
    stored: Option<(File, usize)>,
    /// The segment's last batch, which gets an entry if a gap follows.
    last: Option<PlacedBatch>,
}

impl GapIndex {
    /// Opens the index file of the segment with this path stem. Returns an empty index if there is no file.
    pub fn open(disk: &Disk, stem: &str) -> Result<Self, LogError> {
        let path = format!("{stem}.{GAP_INDEX}");
        let file = match disk.open(&path, OpenMode::Existing) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(LogError::io("open", path, error)),
        };
        let length = file.len().map_err(|error| LogError::io("measure", path, error))?;
        Ok(Self { stored: Some((file, length as usize / ENTRY_BYTES)), ..Self::default() })
    }

    /// Like [`Self::open`], but loads the entries into memory, for a segment of `segment_size` bytes that becomes
    /// writable again.
    pub fn load(disk: &Disk, stem: &str, segment_size: u64) -> Result<Self, LogError> {
        let GapEntries(mut entries) = Self::open(disk, stem)?.entries(stem, 0..segment_size)?;
        // The file may be corrupt.
        entries.retain(|entry| u64::from(entry.position) < segment_size);
        entries.sort_by_key(|entry| entry.position);
        Ok(Self { entries: Arc::new(entries), ..Self::default() })
    }

    /// Whether lookups read the index file.
    pub fn is_stored(&self) -> bool {
        self.stored.is_some()
    }

    /// Returns the checksum of the position, base offset, leader epoch and CRC of the segment's last batch.
    pub fn last_batch_checksum(&self) -> Option<u32> {
        self.last.as_ref().map(PlacedBatch::checksum)
    }

    /// Returns whether the stored index is that of a segment that a gap follows, and whose last batch has this checksum.
    pub fn ends_with(&self, stem: &str, last_batch: Option<u32>) -> Result<bool, LogError> {
        let Some(checksum) = last_batch else { return Ok(!self.is_stored()) };
        let GapEntries(entries) = self.entries(stem, 0..u64::MAX)?;
        Ok(entries.last().is_some_and(|last| last.checksum == checksum && last.successor == NO_SUCCESSOR))
    }

    /// Returns the size of the in-memory entries, in bytes.
    pub fn bytes_in_memory(&self) -> u64 {
        (self.entries.len() * ENTRY_BYTES) as u64
    }

    /// Returns a copy for reading the given byte range. It shares no entries with the original, so an append need not
    /// clone them all.
    pub fn slice(&self, positions: Range<u64>) -> Self {
        Self { entries: Arc::new(self.in_memory(positions)), stored: self.stored.clone(), last: None }
    }

    fn in_memory(&self, positions: Range<u64>) -> Vec<GapEntry> {
        let below = |position: u64| self.entries.partition_point(|entry| u64::from(entry.position) < position);
        self.entries.get(below(positions.start)..below(positions.end)).unwrap_or_default().to_vec()
    }

    /// Returns the entries of the batches that start within `positions`.
    pub fn entries(&self, stem: &str, positions: Range<u64>) -> Result<GapEntries, LogError> {
        let Some((file, count)) = &self.stored else { return Ok(GapEntries(self.in_memory(positions))) };
        match read_entries(file, *count, positions) {
            Ok(entries) => Ok(GapEntries(entries)),
            Err(error) if is_lost(&error) => Ok(GapEntries::default()),
            Err(error) => Err(LogError::io("read", format!("{stem}.{GAP_INDEX}"), error)),
        }
    }

    /// Records an appended batch. If it follows a gap, both it and the previous batch get entries.
    pub fn on_append(&mut self, header: &BatchHeader, position: u64, follows_gap: bool) {
        if follows_gap {
            self.index_last();
        }
        let previous = self.last.map(|last| last.position).filter(|previous| *previous < position);
        if self.entries.last().is_some_and(|entry| Some(u64::from(entry.position)) == previous) {
            self.set_successor(header.base_offset);
        }
        self.last = Some(PlacedBatch::of(header, position));
        if follows_gap {
            self.index_last();
        }
    }

    fn set_successor(&mut self, successor: Offset) {
        if let Some(entry) = Arc::make_mut(&mut self.entries).last_mut() {
            entry.successor = successor;
        }
    }

    /// Adds an entry for the last batch, unless it has one.
    pub fn index_last(&mut self) {
        let Some(last) = self.last else { return };
        let Ok(position) = u32::try_from(last.position) else { return };
        if self.entries.last().is_none_or(|entry| entry.position < position) {
            let entry = GapEntry {
                position,
                base_offset: last.base_offset,
                checksum: last.checksum(),
                successor: NO_SUCCESSOR,
            };
            Arc::make_mut(&mut self.entries).push(entry);
        }
    }

    /// Removes the entries of batches that start at or after `position`. The index must be in memory.
    pub fn truncate(&mut self, position: u64) {
        Arc::make_mut(&mut self.entries).retain(|entry| u64::from(entry.position) < position);
        self.set_successor(NO_SUCCESSOR);
        self.last = None;
    }

    /// Writes the file and returns it for syncing, or deletes it if there are no entries. The index stays in memory.
    pub fn write(&self, disk: &Disk, path: &str) -> Result<Option<File>, LogError> {
        if self.entries.is_empty() {
            if !self.is_stored() && disk.exists(path) {
                remove_if_present(disk, path)?;
            }
            return Ok(None);
        }
        let mut bytes = Vec::with_capacity(self.entries.len() * ENTRY_BYTES);
        for entry in self.entries.iter() {
            entry.encode(&mut bytes);
        }
        let failed = |error: io::Error| LogError::io("write", path, error);
        let file = disk.open(path, OpenMode::Create).map_err(failed)?;
        // Overwrite in place, so that a power loss preserves the entries that were already durable.
        file.write_at(&bytes, 0).map_err(failed)?;
        if file.len().map_err(failed)? > bytes.len() as u64 {
            file.truncate(bytes.len() as u64).map_err(failed)?;
        }
        Ok(Some(file))
    }

    /// Like [`Self::write`], but later lookups read the file.
    pub fn store(&mut self, disk: &Disk, path: &str) -> Result<Option<File>, LogError> {
        let file = self.write(disk, path)?;
        let count = self.entries.len();
        *self = Self { stored: file.clone().map(|file| (file, count)), last: self.last, ..Self::default() };
        Ok(file)
    }
}

/// Whether the error means that the file was truncated or deleted. A deletion is detected when the descriptor is
/// reopened.
pub(crate) fn is_lost(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound)
        || runtime::descriptors::is_removed_file(error)
}

fn read_entries(file: &File, count: usize, positions: Range<u64>) -> io::Result<Vec<GapEntry>> {
    let from = partition_point(count, |at| {
        let mut bytes = [0; ENTRY_BYTES];
        file.read_exact_at(&mut bytes, (at * ENTRY_BYTES) as u64)?;
        Ok(u64::from(GapEntry::decode(&bytes).position) < positions.start)
    })?;
    let mut entries = Vec::new();
    for at in (from..count).step_by(BLOCK_ENTRIES) {
        let mut bytes = vec![0; (count - at).min(BLOCK_ENTRIES) * ENTRY_BYTES];
        file.read_exact_at(&mut bytes, (at * ENTRY_BYTES) as u64)?;
        let block = bytes.as_chunks::<ENTRY_BYTES>().0.iter().map(|entry| GapEntry::decode(entry));
        let before = entries.len();
        entries.extend(block.filter(|entry| positions.contains(&u64::from(entry.position))));
        // One corrupt position does not end the search.
        if entries.len() - before + 1 < BLOCK_ENTRIES {
            break;
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gap_index_counts_as_lost_when_file_is_deleted_or_short() {
        assert!(is_lost(&io::ErrorKind::NotFound.into()) && is_lost(&io::ErrorKind::UnexpectedEof.into()));
        assert!(!is_lost(&io::Error::other("the device failed")));
    }
}
