//! The transaction index, `<base offset>.txnindex`: the aborted transactions whose markers are in a segment, in the
//! order of those markers (Kafka's `TransactionIndex` and `AbortedTxn`).
//!
//! ```text
//! entry: version i16 | producer id i64 | first offset i64 | last offset i64 | last stable offset i64
//! ```
//!
//! Unlike the other indexes it is not a hint: a lost entry makes aborted records visible. Kafka's file has no checksum,
//! and a missing file means that no transaction was aborted. gregor therefore writes `<base offset>.txnchecksum` for
//! each segment with a marker, which Kafka ignores. It holds two CRC-32C values: one that identifies the segment's last
//! batch, and one of the index. If either differs, the index is rebuilt from the log
//! (`broker/storage/src/recovery/transactions.rs`). An index without a checksum file is Kafka's: it is trusted, and gets one,
//! if its entries are plausible. A third value, the low half of the end offset, identifies a segment whose end is damaged.
//!
//! The entries of the active segment are in memory. For a closed segment only a summary of each 128 entries is, so a
//! lookup reads and verifies just the blocks that can match, however long a transaction stayed open.
//!
//! **Limitation.** If the checksum file is deleted, and the index is also deleted or truncated between two entries,
//! the loss goes undetected.

use crate::{
    error::LogError,
    gap_index::is_lost,
    producer_state::AbortedTransaction,
    recovery::{read_if_present, remove_if_present, write_file},
    segment::{Segment, file_order},
};
use bytes::{Buf, BufMut};
use protocol::{
    ids::{Offset, ProducerId},
    record_batch::crc32c,
};
use runtime::disk::{Disk, File, FileSlice, OpenMode};
use std::{
    borrow::Cow,
    ops::{ControlFlow, Range},
};

/// The file name suffix of a transaction index.
pub(crate) const TXN_INDEX: &str = "txnindex";
/// The file name suffix of its checksums.
pub(crate) const TXN_CHECKSUM: &str = "txnchecksum";
const VERSION: i16 = 0;
const ENTRY_BYTES: usize = 34;
const BLOCK_BYTES: usize = 128 * ENTRY_BYTES;

/// The transaction index of one segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransactionIndex {
    entries: Entries,
    /// The summaries of all blocks in a file, or of the full blocks in memory.
    blocks: Vec<BlockSummary>,
    /// Whether the segment has or had a marker. Only then does it have files.
    has_markers: bool,
}

#[derive(Clone, Debug)]
enum Entries {
    /// The encoded entries of the active segment, or of a closed one that has none.
    Memory(Vec<u8>),
    /// The index file of a closed segment, and its length.
    Stored(File, usize),
    /// The entries must be rebuilt. No index stays in this state once the log is open.
    Unknown,
}

impl Default for Entries {
    fn default() -> Self {
        Self::Memory(Vec::new())
    }
}

#[derive(Clone, Copy, Debug)]
struct BlockSummary {
    first_offset_min: Offset,
    /// The last offset of the last entry.
    last_offset: Offset,
    /// The last stable offset of the last entry. No later entry has records below it.
    last_stable_offset: Offset,
    crc: u32,
}

impl BlockSummary {
    fn of(block: &[u8]) -> Self {
        let last = decode(block).next_back().expect("a block has an entry");
        Self {
            first_offset_min: decode(block).map(|entry| entry.first_offset).fold(last.first_offset, Offset::min),
            last_offset: last.last_offset,
            last_stable_offset: last.last_stable_offset,
            crc: crc32c(block),
        }
    }
}

impl TransactionIndex {
    /// Returns an index that must be rebuilt.
    pub fn unknown() -> Self {
        Self { entries: Entries::Unknown, blocks: Vec::new(), has_markers: true }
    }

    /// Returns an in-memory index with these entries, for a segment with markers.
    pub fn from_entries(entries: impl IntoIterator<Item = AbortedTransaction>) -> Self {
        let mut index = Self { has_markers: true, ..Self::default() };
        for entry in entries {
            index.append(entry);
        }
        index
    }

    /// Opens and verifies the files of a segment. The result [is unknown](Self::is_unknown) if they do not match the
    /// segment or each other. Adds a missing checksum file, and returns whether it did.
    pub fn open(disk: &Disk, segment: &Segment) -> Result<(Self, bool), LogError> {
        let [path, checksum] = [TXN_INDEX, TXN_CHECKSUM].map(|name| segment.path(name));
        let bytes = read_if_present(disk, &path)?.unwrap_or_default();
        let stored = read_if_present(disk, &checksum)?;
        let expected = checksums(&bytes, segment.identity());
        // Damage at the end may include lost segments, which this index does not cover.
        let has_end = segment.damage.iter().all(|damage| damage.positions.end < segment.size);
        let known = if has_end { 0..8 } else { 4..12 };
        let matches = |stored: &Vec<u8>| stored.get(known.clone()) == expected.get(known);
        // Kafka creates its file with the first entry, so an empty one has probably lost its contents.
        let is_intact = stored.as_ref().map_or(has_end && !bytes.is_empty(), matches);
        if !is_intact || !is_plausible(&bytes, &(segment.base_offset..segment.end_offset)) {
            tracing::warn!(path, "transaction index is missing, stale or corrupt: rebuilding it");
            return Ok((Self::unknown(), false));
        }
        if stored.is_none() {
            write_file(disk, &checksum, &expected)?;
        }
        if bytes.is_empty() {
            return Ok((Self::from_entries([]), false));
        }
        let file = disk.open(&path, OpenMode::Existing).map_err(|error| LogError::io("open", path, error))?;
        Ok((Self::stored(file, &bytes), stored.is_none()))
    }

    fn stored(file: File, bytes: &[u8]) -> Self {
        let blocks = bytes.chunks(BLOCK_BYTES).map(BlockSummary::of).collect();
        Self { entries: Entries::Stored(file, bytes.len()), blocks, has_markers: true }
    }

    /// Whether the entries must be rebuilt.
    pub fn is_unknown(&self) -> bool {
        matches!(self.entries, Entries::Unknown)
    }

    /// Whether the segment is known to have no aborted transactions.
    pub fn is_empty(&self) -> bool {
        matches!(&self.entries, Entries::Memory(bytes) if bytes.is_empty())
    }

    /// Whether lookups read the index file.
    pub fn is_stored(&self) -> bool {
        matches!(self.entries, Entries::Stored(..))
    }

    /// Whether the segment has a marker, or had one before a truncation. Kafka's files show only ABORT markers.
    pub fn has_markers(&self) -> bool {
        self.has_markers
    }

    /// Returns the size of the in-memory entries, in bytes.
    pub fn bytes_in_memory(&self) -> u64 {
        match &self.entries {
            Entries::Memory(bytes) => bytes.len() as u64,
            Entries::Stored(..) | Entries::Unknown => 0,
        }
    }

    /// Records that a control batch was written to the segment.
    pub fn on_marker(&mut self) {
        self.has_markers = true;
    }

    /// Adds the transaction that the segment's last marker aborted. The index must be in memory.
    pub fn append(&mut self, entry: AbortedTransaction) {
        let Entries::Memory(bytes) = &mut self.entries else { unreachable!("{entry:?} ends in a closed segment") };
        bytes.put_i16(VERSION);
        for field in [entry.producer_id.0, entry.first_offset.0, entry.last_offset.0, entry.last_stable_offset.0] {
            bytes.put_i64(field);
        }
        if bytes.len().is_multiple_of(BLOCK_BYTES) {
            self.blocks.push(BlockSummary::of(&bytes[bytes.len() - BLOCK_BYTES..]));
        }
    }

    /// Keeps the entries whose markers are below `end_offset`, in memory, so that the segment can be appended to. If
    /// the file is corrupt, the index becomes unknown.
    pub fn truncate(&mut self, stem: &str, end_offset: Offset) -> Result<(), LogError> {
        if self.has_markers && !self.is_unknown() {
            *self = match self.entries(stem) {
                Ok(entries) => Self::from_entries(entries.into_iter().filter(|entry| entry.last_offset < end_offset)),
                Err(LogError::CorruptTransactionIndex { .. }) => Self::unknown(),
                Err(error) => return Err(error),
            };
        }
        Ok(())
    }

    /// Returns the encoded entries for an observer of a simulation, or none if they cannot be read.
    pub fn peek(&self) -> Vec<u8> {
        match &self.entries {
            Entries::Memory(bytes) => bytes.clone(),
            Entries::Stored(file, length) => {
                FileSlice { file: file.clone(), position: 0, length: *length as u64 }.peek().unwrap_or_default()
            }
            Entries::Unknown => Vec::new(),
        }
    }

    /// Returns all entries.
    pub fn entries(&self, stem: &str) -> Result<Vec<AbortedTransaction>, LogError> {
        let mut entries = Vec::new();
        self.collect(stem, &(Offset::ZERO..Offset(i64::MAX)), &mut entries).map(|_| entries)
    }

    /// Adds the transactions that overlap `offsets` to `found`. Returns `Break` if no later segment can have one
    /// (`TransactionIndex.collectAbortedTxns`).
    pub fn collect(
        &self,
        stem: &str,
        offsets: &Range<Offset>,
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<ControlFlow<()>, LogError> {
        let overlaps =
            |entry: &AbortedTransaction| entry.last_offset >= offsets.start && entry.first_offset < offsets.end;
        let first = self.blocks.partition_point(|block| block.last_offset < offsets.start);
        for (at, block) in self.blocks.iter().enumerate().skip(first) {
            if block.first_offset_min < offsets.end {
                found.extend(decode(&self.read_block(stem, at)?).filter(overlaps));
            }
            if block.last_stable_offset >= offsets.end {
                return Ok(ControlFlow::Break(()));
            }
        }
        match &self.entries {
            Entries::Memory(bytes) => found.extend(decode(&bytes[self.blocks.len() * BLOCK_BYTES..]).filter(overlaps)),
            Entries::Stored(..) => {}
            Entries::Unknown => return Err(corrupt(stem, "the index could not be rebuilt")),
        }
        Ok(ControlFlow::Continue(()))
    }

    fn read_block(&self, stem: &str, at: usize) -> Result<Cow<'_, [u8]>, LogError> {
        let position = at * BLOCK_BYTES;
        let (file, length) = match &self.entries {
            Entries::Memory(bytes) => return Ok(Cow::Borrowed(&bytes[position..][..BLOCK_BYTES])),
            Entries::Stored(file, length) => (file, length),
            Entries::Unknown => unreachable!("an unknown index has no blocks"),
        };
        let mut block = vec![0; (length - position).min(BLOCK_BYTES)];
        match file.read_exact_at(&mut block, position as u64) {
            Ok(()) if crc32c(&block) == self.blocks[at].crc => Ok(Cow::Owned(block)),
            Ok(()) => Err(corrupt(stem, "checksum mismatch")),
            Err(error) if is_lost(&error) => Err(corrupt(stem, "the file was truncated or deleted")),
            Err(error) => Err(LogError::io("read", format!("{stem}.{TXN_INDEX}"), error)),
        }
    }

    /// Writes the files with `suffix` after their names, and returns them for syncing, the index last. For an unknown
    /// index it leaves the checksum file empty, so that the rebuild is repeated after a crash.
    pub fn write(&self, disk: &Disk, (stem, suffix): (&str, &str), segment: [u32; 2]) -> Result<Vec<File>, LogError> {
        if !self.has_markers {
            return Ok(Vec::new());
        }
        let [index, checksum] = [TXN_INDEX, TXN_CHECKSUM].map(|name| format!("{stem}.{name}{suffix}"));
        let (contents, entries) = match &self.entries {
            Entries::Stored(..) => return Ok(Vec::new()),
            Entries::Unknown => (Vec::new(), None),
            Entries::Memory(bytes) => (checksums(bytes, segment), Some(bytes)),
        };
        // The checksum file is created first: without it, recovery trusts an index, and the lack of one.
        let mut files = vec![write_file(disk, &checksum, &contents)?];
        file_order::order_changes(disk, stem.rsplit_once('/').map_or("", |(directory, _)| directory))?;
        match entries {
            Some(bytes) if bytes.is_empty() => remove_if_present(disk, &index)?,
            Some(bytes) => files.push(write_file(disk, &index, bytes)?),
            None => {}
        }
        Ok(files)
    }

    /// Like [`Self::write`], but later lookups read the file.
    pub fn store(&mut self, disk: &Disk, place: (&str, &str), segment: [u32; 2]) -> Result<Vec<File>, LogError> {
        let files = self.write(disk, place, segment)?;
        if let (Entries::Memory(bytes), [_, index]) = (&self.entries, &files[..]) {
            *self = Self::stored(index.clone(), bytes);
        }
        Ok(files)
    }
}

fn decode(bytes: &[u8]) -> impl DoubleEndedIterator<Item = AbortedTransaction> {
    bytes.as_chunks::<ENTRY_BYTES>().0.iter().map(|entry| {
        let mut fields = &entry[size_of_val(&VERSION)..];
        AbortedTransaction {
            producer_id: ProducerId(fields.get_i64()),
            first_offset: Offset(fields.get_i64()),
            last_offset: Offset(fields.get_i64()),
            last_stable_offset: Offset(fields.get_i64()),
        }
    })
}

/// Whether `bytes` are whole entries, in order, whose markers are within `offsets` (`TransactionIndex.sanityCheck`).
fn is_plausible(bytes: &[u8], offsets: &Range<Offset>) -> bool {
    let fits = |entry: AbortedTransaction| {
        offsets.contains(&entry.last_offset)
            && (Offset::ZERO..entry.last_offset).contains(&entry.first_offset)
            && entry.last_stable_offset <= entry.last_offset.plus(1)
    };
    bytes.chunks(ENTRY_BYTES).all(|entry| entry.len() == ENTRY_BYTES && entry.starts_with(&VERSION.to_be_bytes()))
        && decode(bytes).all(fits)
        && decode(bytes).is_sorted_by(|entry, next| entry.last_offset < next.last_offset)
}

/// Returns the contents of the checksum file.
fn checksums(entries: &[u8], [checksum, end]: [u32; 2]) -> Vec<u8> {
    [checksum, crc32c(entries), end].map(u32::to_be_bytes).concat()
}

fn corrupt(stem: &str, reason: &'static str) -> LogError {
    LogError::CorruptTransactionIndex { path: format!("{stem}.{TXN_INDEX}"), reason }
}
