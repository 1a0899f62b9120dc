//! The index files of a segment: written when it closes or the broker shuts down, and opened when the log is.

use super::Segment;
use crate::{
    error::LogError,
    gap_index::{GAP_INDEX, GapIndex},
    offset_index::OffsetIndex,
    time_index::TimeIndex,
};
use protocol::ids::Offset;
use runtime::disk::{Disk, File};
use std::collections::VecDeque;

impl Segment {
    /// Closes the segment, which the one at `next` follows, and writes its indexes. Returns the index files for the
    /// caller to fsync. Their names carry `suffix` until the caller renames them.
    pub fn close(&mut self, disk: &Disk, next: Offset, suffix: &str) -> Result<Vec<File>, LogError> {
        if self.end_offset < next {
            self.gap_index.index_last();
        }
        let identity = self.identity();
        let stored_transactions = self.transaction_index.store(disk, (&self.stem, suffix), identity)?;
        self.time_index.append(self.largest);
        let stored = self.offset_index.store(disk, self.path("index"), suffix)?;
        let stored_times = self.time_index.store(disk, self.path("timeindex"), suffix)?;
        let path = self.path(GAP_INDEX) + suffix;
        let stored_gaps = self.gap_index.store(disk, &path)?;
        self.recent = VecDeque::new();
        self.verified.on_evicted();
        self.end_offset = next;
        Ok([stored, stored_times].into_iter().chain(stored_gaps).chain(stored_transactions).collect())
    }

    /// Writes the indexes to their files for a clean shutdown, and keeps them in memory.
    pub fn write_indexes(&mut self, disk: &Disk) -> Result<Vec<File>, LogError> {
        self.time_index.append(self.largest);
        let written = self.offset_index.write(disk, &self.path("index"))?;
        let written_times = self.time_index.write(disk, &self.path("timeindex"))?;
        let written_gaps = self.gap_index.write(disk, &self.path(GAP_INDEX))?;
        let written_transactions = self.transaction_index.write(disk, (&self.stem, ""), self.identity())?;
        Ok([written, written_times].into_iter().chain(written_gaps).chain(written_transactions).collect())
    }

    /// Loads the transaction index of a segment that becomes the active one into memory, up to the end offset.
    pub fn load_transaction_index(&mut self) -> Result<(), LogError> {
        self.transaction_index.truncate(&self.stem, self.end_offset)
    }

    /// Opens the indexes that a clean shutdown or a roll wrote, and scans the batches after the last entry. They are
    /// searched on disk if a segment follows at `next`, and else loaded into memory. Returns `false` if the index files
    /// are missing or do not match the log file, or if the last batch ends after `next`.
    pub fn open_indexes(&mut self, disk: &Disk, next: Option<Offset>, gaps: bool) -> Result<bool, LogError> {
        let base = self.base_offset;
        let end = self.size;
        let is_closed = next.is_some();
        self.gap_index = if !gaps {
            GapIndex::default()
        } else if is_closed {
            GapIndex::open(disk, &self.stem)?
        } else {
            GapIndex::load(disk, &self.stem, end)?
        };
        let offsets = OffsetIndex::open(disk, &self.path("index"), base, is_closed, |last| {
            (1..end).contains(&u64::from(last.position))
        })?;
        let times = TimeIndex::open(disk, &self.path("timeindex"), base, is_closed, |last| {
            last.timestamp >= 0 && next.is_none_or(|next| base.plus(last.relative_offset.into()) < next)
        })?;
        let (Some(offset_index), Some(time_index)) = (offsets, times) else { return Ok(false) };
        self.offset_index = offset_index;
        self.time_index = time_index;
        let scanned = self.scan_tail(gaps);
        if is_closed {
            self.recent = VecDeque::new();
        }
        match scanned {
            Ok(()) => Ok(next.is_none_or(|next| self.end_offset <= next)),
            Err(LogError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
