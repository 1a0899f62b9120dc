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
use std::{collections::VecDeque, io};

impl Segment {
    /// Closes the segment to appends and writes its indexes. Returns the index files for the caller to fsync.
    pub fn close(&mut self, disk: &Disk) -> Result<Vec<File>, LogError> {
        self.close_with_suffix(disk, "")
    }

    /// Like [`Self::close`], but the index file names carry `suffix` until [`Self::update_index_paths`] is called.
    pub fn close_with_suffix(&mut self, disk: &Disk, suffix: &str) -> Result<Vec<File>, LogError> {
        let identity = self.identity();
        let stored_transactions = self.transaction_index.store(disk, (&self.stem, suffix), identity)?;
        self.time_index.append(self.largest);
        let (index, time_index) = (self.path("index") + suffix, self.path("timeindex") + suffix);
        let stored =
            self.offset_index.store(disk, index.clone()).map_err(|error| LogError::io("write", index, error))?;
        let path = time_index.clone();
        let stored_times =
            self.time_index.store(disk, time_index).map_err(|error| LogError::io("write", path, error))?;
        let path = self.path(GAP_INDEX) + suffix;
        let stored_gaps = self.gap_index.store(disk, &path)?;
        self.recent = VecDeque::new();
        self.verified.on_evicted();
        Ok([stored, stored_times].into_iter().chain(stored_gaps).chain(stored_transactions).collect())
    }

    /// Points the indexes at their final paths after the files were renamed.
    pub fn update_index_paths(&mut self) {
        self.offset_index.set_path(self.path("index"));
        self.time_index.moved_to(self.path("timeindex"));
    }

    /// Writes the indexes to their files for a clean shutdown, and keeps them in memory.
    pub fn write_indexes(&mut self, disk: &Disk) -> Result<Vec<File>, LogError> {
        self.time_index.append(self.largest);
        let (index, time_index) = (self.path("index"), self.path("timeindex"));
        let written = self.offset_index.write(disk, &index).map_err(|error| LogError::io("write", index, error))?;
        let written_times =
            self.time_index.write(disk, &time_index).map_err(|error| LogError::io("write", time_index, error))?;
        let written_gaps = self.gap_index.write(disk, &self.path(GAP_INDEX))?;
        let written_transactions = self.transaction_index.write(disk, (&self.stem, ""), self.identity())?;
        Ok([written, written_times].into_iter().chain(written_gaps).chain(written_transactions).collect())
    }

    /// Loads the indexes that a clean shutdown or a roll wrote into memory, and scans the batches after the last entry.
    /// Returns `false` if the index files are missing or do not match the log file.
    pub fn load_indexes(&mut self, disk: &Disk, gaps: bool) -> Result<bool, LogError> {
        let end = self.size;
        self.gap_index = if gaps { GapIndex::load(disk, &self.stem, end)? } else { GapIndex::default() };
        let offsets = if_present(OffsetIndex::load(disk, &self.path("index"), self.base_offset, end));
        let times = if_present(TimeIndex::load(disk, &self.path("timeindex"), self.base_offset));
        let offsets = offsets.map_err(|error| LogError::io("read", self.path("index"), error))?;
        let times = times.map_err(|error| LogError::io("read", self.path("timeindex"), error))?;
        let (Some(offset_index), Some(time_index)) = (offsets, times) else { return Ok(false) };
        (self.offset_index, self.time_index) = (offset_index, time_index);
        match self.scan_tail(end, gaps) {
            Ok(()) => Ok(true),
            Err(LogError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Loads the transaction index of a segment that becomes the active one into memory, up to the end offset.
    pub fn load_transaction_index(&mut self) -> Result<(), LogError> {
        self.transaction_index.truncate(&self.stem, self.end_offset)
    }

    /// Like [`Self::load_indexes`], but for a closed segment, whose indexes are searched on disk. Also returns `false`
    /// if the last batch ends after `end_offset`, the base offset of the next segment.
    pub fn open_indexes(&mut self, disk: &Disk, end_offset: Offset, gaps: bool) -> Result<bool, LogError> {
        let end = self.size;
        if gaps {
            self.gap_index = GapIndex::open(disk, &self.stem)?;
        }
        let (index, time_index) = (self.path("index"), self.path("timeindex"));
        let offsets = if_present(OffsetIndex::open(disk, index.clone(), self.base_offset, end));
        let times = if_present(TimeIndex::open(disk, time_index.clone(), self.base_offset, end_offset));
        let offsets = offsets.map_err(|error| LogError::io("read", index, error))?;
        let times = times.map_err(|error| LogError::io("read", time_index, error))?;
        let (Some(offset_index), Some(time_index)) = (offsets, times) else { return Ok(false) };
        (self.offset_index, self.time_index) = (offset_index, time_index);
        let scanned = self.scan_tail(end, gaps);
        self.recent = VecDeque::new();
        match scanned {
            Ok(()) => Ok(self.end_offset <= end_offset),
            Err(LogError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Maps `NotFound` to `None`.
fn if_present<T>(result: io::Result<Option<T>>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result,
    }
}
