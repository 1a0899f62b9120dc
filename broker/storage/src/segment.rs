//! A log segment: the file `<base offset>.log`, which holds consecutive record batches, and its indexes.
//!
//! A lookup uses an index and then scans batch headers. The offset and time indexes are only hints: if one disagrees
//! with the log file, the segment is scanned from its start.

mod damage;
pub(crate) mod file_order;
mod headers;
mod index_files;

pub(crate) use damage::Damage;
pub(crate) use headers::HeaderIterator;

use crate::{
    config::LogConfig,
    error::LogError,
    gap_index::{GAP_INDEX, GapIndex},
    offset_index::OffsetIndex,
    time_index::{TimeIndex, TimestampOffset},
    transaction_index::{TXN_CHECKSUM, TXN_INDEX, TransactionIndex},
};
use protocol::{
    ids::{Offset, WallMillis},
    record_batch::{BatchHeader, check_crc},
};
use runtime::{
    disk::{Disk, File, OpenMode},
    mutant,
};
use std::{collections::VecDeque, sync::Arc};

/// The suffixes of a segment's index files, in the order in which they are renamed and deleted. The offset index comes
/// first: if it is missing, recovery scans the segment, and notices that the gap index or transaction index is missing.
pub(crate) const INDEX_SUFFIXES: [&str; 5] = ["index", "timeindex", GAP_INDEX, TXN_INDEX, TXN_CHECKSUM];
/// The number of most recent batches whose positions are cached, so that tail reads need no index lookup or scan.
const RECENT_MAX: usize = 128;
/// A segment that cannot roll until it is flushed may always grow to this size.
const HARD_LIMIT_BYTES_MIN: u64 = 32 << 20;
/// The number of bytes at the end of a segment whose batches are compared with the time index when it is opened.
const TAIL_BYTES: u64 = 32 << 10;

/// The offset range and the file range of a batch, or of consecutive ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchSpan {
    pub base_offset: Offset,
    pub next_offset: Offset,
    pub position: u64,
    pub end: u64,
}

/// The result of scanning batch headers for an offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLookup {
    /// The batch that was found, if any.
    pub span: Option<BatchSpan>,
    /// The last batch that the scan skipped.
    pub previous: Option<BatchSpan>,
}

/// A boundary between two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchBoundary {
    pub position: u64,
    /// The base offset of the batch at this position, or the next offset if there is no batch.
    pub offset: Offset,
}

#[derive(Debug)]
pub(crate) struct Segment {
    pub base_offset: Offset,
    /// The offset after the last record.
    pub end_offset: Offset,
    pub file: File,
    pub size: u64,
    pub offset_index: OffsetIndex,
    pub time_index: TimeIndex,
    pub gap_index: GapIndex,
    pub transaction_index: TransactionIndex,
    /// The largest timestamp in the segment, and its offset.
    pub largest: TimestampOffset,
    /// The first batch's largest timestamp, from which `segment.ms` is measured.
    pub first_timestamp: Option<WallMillis>,
    pub created: WallMillis,
    bytes_since_index: u64,
    /// The ranges that cannot be read, in ascending order.
    pub damage: Vec<Damage>,
    pub verified: damage::VerifiedTail,
    recent: VecDeque<BatchSpan>,
    /// The path of the segment's files without the suffix.
    stem: Arc<str>,
}

pub(crate) fn corrupt(stem: &str, position: u64, reason: impl ToString) -> LogError {
    LogError::Corrupt { path: format!("{stem}.log"), position, reason: reason.to_string() }
}

/// Returns the path of a segment's files without the suffix.
pub(crate) fn stem(directory: &str, base_offset: Offset) -> String {
    format!("{directory}/{:020}", base_offset.0)
}

/// Returns the suffixes of all files of a segment.
pub(crate) fn suffixes() -> impl Iterator<Item = &'static str> {
    ["log"].into_iter().chain(INDEX_SUFFIXES)
}

impl Segment {
    /// Opens the log file with empty in-memory indexes, which the caller populates.
    pub fn open(
        disk: &Disk,
        directory: &str,
        base_offset: Offset,
        mode: OpenMode,
        now: WallMillis,
    ) -> Result<Self, LogError> {
        Self::open_as(disk, (directory, base_offset, ""), mode, now)
    }

    /// Creates an empty segment whose file name has an extra suffix, such as `.cleaned`. Truncates an existing file of
    /// that name.
    pub fn create_with_suffix(disk: &Disk, place: (&str, Offset, &str), created: WallMillis) -> Result<Self, LogError> {
        let mut segment = Self::open_as(disk, place, OpenMode::Create, created)?;
        segment.file.truncate(0).map_err(|error| LogError::io("truncate", segment.path("log"), error))?;
        segment.size = 0;
        Ok(segment)
    }

    fn open_as(
        disk: &Disk,
        (directory, base_offset, suffix): (&str, Offset, &str),
        mode: OpenMode,
        now: WallMillis,
    ) -> Result<Self, LogError> {
        let stem = stem(directory, base_offset);
        let path = format!("{stem}.log{suffix}");
        let file = disk.open(&path, mode).map_err(|error| LogError::io("open", &path, error))?;
        let size = file.len().map_err(|error| LogError::io("measure", &path, error))?;
        Ok(Self::with_file(stem, base_offset, (file, size), now))
    }

    /// Returns a segment with empty in-memory indexes for an open file of this size.
    fn with_file(stem: String, base_offset: Offset, (file, size): (File, u64), now: WallMillis) -> Self {
        Self {
            base_offset,
            end_offset: base_offset,
            file,
            size,
            offset_index: OffsetIndex::new(base_offset),
            time_index: TimeIndex::new(base_offset),
            gap_index: GapIndex::default(),
            transaction_index: TransactionIndex::default(),
            largest: TimestampOffset::NONE,
            first_timestamp: None,
            created: now,
            bytes_since_index: 0,
            damage: Vec::new(),
            verified: damage::VerifiedTail::default(),
            recent: VecDeque::new(),
            stem: stem.into(),
        }
    }

    /// Returns the largest record timestamp, or the file's modification time if the records have none
    /// (`LogSegment.largestTimestamp`).
    #[mutant("segment-ages-from-first-batch", timestamp => self.first_timestamp.unwrap_or(timestamp))]
    pub fn largest_timestamp(&self) -> WallMillis {
        match self.largest.timestamp {
            // Log recovery could not read all timestamps, and retention must not delete those records early.
            _ if !self.damage.is_empty() => self.largest.timestamp.max(self.created),
            timestamp @ WallMillis(0..) => timestamp,
            _ => self.file.modified().map_or(self.created, WallMillis),
        }
    }

    /// Returns the path of the segment's file with this suffix.
    pub fn path(&self, suffix: &str) -> String {
        format!("{}.{suffix}", self.stem)
    }

    /// Returns the path of the segment's files without the suffix.
    pub fn stem(&self) -> &Arc<str> {
        &self.stem
    }

    /// Whether this closed segment has a file with this suffix.
    pub fn has_file(&self, suffix: &str) -> bool {
        match suffix {
            GAP_INDEX => self.gap_index.is_stored(),
            TXN_INDEX => self.transaction_index.is_stored(),
            TXN_CHECKSUM => self.transaction_index.has_markers(),
            _ => true,
        }
    }

    /// Returns a checksum that identifies the last batch, and so all batches: logs that have the same offset in the
    /// same leader epoch are equal below it. The end offset stands in for it if that batch is damaged.
    pub fn identity(&self) -> [u32; 2] {
        [self.gap_index.last_batch_checksum().unwrap_or(0), self.end_offset.0 as u32]
    }

    pub fn corrupt(&self, position: u64, reason: impl ToString) -> LogError {
        corrupt(&self.stem, position, reason)
    }

    /// Fails if the batch at `position` starts below `expected`.
    fn check_order(&self, header: &BatchHeader, position: u64, expected: Offset) -> Result<(), LogError> {
        let reason = || format!("base offset is {}, expected at least {expected}", header.base_offset);
        if header.base_offset < expected { Err(self.corrupt(position, reason())) } else { Ok(()) }
    }

    /// Indexes a batch that was written at the end of the file, and advances the size and the end offset past it.
    pub fn index_batch(&mut self, header: &BatchHeader, interval_bytes: u64) {
        let position = self.size;
        let size = header.size() as u64;
        let last_offset = header.last_offset();
        if self.first_timestamp.is_none() {
            self.first_timestamp = Some(header.max_timestamp);
        }
        if header.max_timestamp > self.largest.timestamp {
            self.largest = TimestampOffset { timestamp: header.max_timestamp, offset: last_offset };
        }
        if self.bytes_since_index > interval_bytes {
            self.offset_index.append(last_offset, position);
            self.time_index.append(self.largest);
            self.bytes_since_index = 0;
        }
        self.bytes_since_index += size;
        self.gap_index.on_append(header, position, header.base_offset > self.end_offset);
        if header.is_control() {
            self.transaction_index.on_marker();
        }
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(BatchSpan::new(header, position));
        self.end_offset = header.next_offset();
        self.size = position + size;
    }

    /// Returns whether the log should roll before it appends `size` bytes that end at `last_offset`
    /// (`LogSegment.shouldRoll`).
    pub fn should_roll(
        &self,
        config: &LogConfig,
        size: u64,
        last_offset: Offset,
        timestamp: WallMillis,
        now: WallMillis,
    ) -> bool {
        let age = match self.first_timestamp {
            Some(first) if first.0 >= 0 => timestamp.0.saturating_sub(first.0),
            Some(_) | None => now.0.saturating_sub(self.created.0),
        };
        self.size + size > config.segment_bytes
            || age > config.max_segment_ms()
            || (self.offset_index.len() as u64 + 1) * 8 > config.segment_index_bytes
            || (self.time_index.len() as u64 + 2) * 12 > config.segment_index_bytes
            || self.gap_index.bytes_in_memory() > config.segment_index_bytes
            || self.transaction_index.bytes_in_memory() > config.segment_index_bytes
            || !self.can_index(last_offset)
    }

    /// Returns whether `offset` fits the relative offsets of the indexes (`LogSegment.canConvertToRelativeOffset`).
    pub fn can_index(&self, offset: Offset) -> bool {
        offset.0 - self.base_offset.0 <= i64::from(i32::MAX)
    }

    /// Returns whether such an append would exceed the hard limit, which applies even while the segment cannot roll:
    /// the indexes store positions and relative offsets in 32 bits.
    pub fn exceeds_hard_limit(&self, config: &LogConfig, size: u64, last_offset: Offset) -> bool {
        let bytes_max = config.segment_bytes.saturating_mul(2).clamp(HARD_LIMIT_BYTES_MIN, i32::MAX as u64);
        self.size > 0 && (self.size + size > bytes_max || !self.can_index(last_offset))
    }

    /// Returns the batch that contains `offset`, or the next one if compaction removed it. Returns `None` at or past
    /// the end offset.
    pub fn find(&self, offset: Offset) -> Result<Option<BatchSpan>, LogError> {
        Ok(self.look_up(offset)?.span)
    }

    /// Like [`Self::find`], but also returns the previous batch, whose CRC shows whether an offset gap after it is
    /// genuine.
    pub fn look_up(&self, offset: Offset) -> Result<BatchLookup, LogError> {
        if offset >= self.end_offset {
            return Ok(BatchLookup { span: None, previous: None });
        }
        if let Some(span) = self.find_recent(offset) {
            return Ok(BatchLookup { span: Some(span), previous: None });
        }
        let hint = self.offset_index.lookup(offset).unwrap_or(0);
        let found = self.find_from(hint, offset);
        let is_consistent = match &found {
            Ok(BatchLookup { span: Some(span), previous }) => previous.is_some() || span.base_offset <= offset,
            Ok(BatchLookup { span: None, .. }) | Err(LogError::Corrupt { .. }) => false,
            Err(_) => true,
        };
        if is_consistent || hint == 0 {
            let found = found?;
            let gap = found.span.is_some_and(|span| span.base_offset > offset);
            return if gap && hint > 0 { self.look_up_after_gap(hint, offset) } else { Ok(found) };
        }
        tracing::warn!(
            path = self.path("index"),
            hint,
            offset = offset.0,
            "offset index does not match the segment: scanning from the start"
        );
        self.find_from(0, offset)
    }

    /// Repeats a lookup from an earlier index entry. Only the previous batch distinguishes a compaction gap from a
    /// corrupt base offset.
    fn look_up_after_gap(&self, hint: u64, offset: Offset) -> Result<BatchLookup, LogError> {
        let earlier = self.offset_index.floor_position(hint - 1).unwrap_or(0);
        self.find_from(earlier, offset)
    }

    /// Returns the most recent batches, which lookups find without an index.
    pub fn cached_batches(&self) -> impl Iterator<Item = &BatchSpan> {
        self.recent.iter()
    }

    /// Searches the cached batches. Returns `None` for an offset in a gap, because only a scan also returns the
    /// previous batch.
    fn find_recent(&self, offset: Offset) -> Option<BatchSpan> {
        let at = self.recent.partition_point(|batch| batch.base_offset <= offset).checked_sub(1)?;
        Some(self.recent[at]).filter(|batch| batch.next_offset > offset)
    }

    /// Scans from `position` for the first batch whose last offset is at least `offset`.
    fn find_from(&self, position: u64, offset: Offset) -> Result<BatchLookup, LogError> {
        let mut headers = self.headers(position, self.size);
        let mut previous: Option<BatchSpan> = None;
        while let Some((header, position)) = headers.next()? {
            self.check_order(&header, position, previous.map_or(self.base_offset, |previous| previous.next_offset))?;
            let span = BatchSpan::new(&header, position);
            if header.last_offset() >= offset {
                return Ok(BatchLookup { span: Some(span), previous });
            }
            previous = Some(span);
        }
        Ok(BatchLookup { span: None, previous })
    }

    /// Returns the last batch boundary at or below the position `limit`, but no earlier than the end of `start`.
    pub fn boundary_below(&self, start: &BatchSpan, limit: u64) -> Result<BatchBoundary, LogError> {
        let recent = self.recent.partition_point(|batch| batch.position <= limit).checked_sub(1);
        if let Some(found) = recent.map(|at| self.recent[at]).filter(|found| found.position > start.position) {
            return Ok(BatchBoundary { position: found.position, offset: found.base_offset });
        }
        let after_start = BatchBoundary { position: start.end, offset: start.next_offset };
        let hint = self.offset_index.floor_position(limit).unwrap_or(0);
        if hint > start.end {
            match self.scan_to(BatchBoundary { position: hint, offset: start.next_offset }, limit) {
                Ok(found) if found.offset > start.next_offset => return Ok(found),
                Ok(_) | Err(LogError::Corrupt { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        self.scan_to(after_start, limit)
    }

    fn scan_to(&self, from: BatchBoundary, limit: u64) -> Result<BatchBoundary, LogError> {
        let mut found = from;
        let mut headers = self.headers(from.position, self.size);
        while let Some((header, position)) = headers.next()? {
            let end = position + header.size() as u64;
            if end > limit {
                return Ok(BatchBoundary { position, offset: header.base_offset });
            }
            found = BatchBoundary { position: end, offset: header.next_offset() };
        }
        Ok(found)
    }

    /// Returns an iterator over the batch headers between two positions. `position` must be a batch boundary.
    pub fn headers(&self, position: u64, end: u64) -> HeaderIterator {
        HeaderIterator::new(self.file.clone(), self.stem.clone(), position, end).skipping(&self.damage)
    }

    /// Returns the file position from which to scan for `timestamp`.
    pub fn position_for_timestamp(&self, timestamp: WallMillis, from: Offset) -> u64 {
        self.position_before(self.offset_before_timestamp(timestamp).unwrap_or(self.base_offset).max(from))
    }

    /// Returns an offset below which all batches have lower timestamps, if the time index knows one.
    ///
    /// A corrupt entry may name a later batch with the same timestamp, which that batch does not reveal. So the result is
    /// the lower offset of two entries.
    fn offset_before_timestamp(&self, timestamp: WallMillis) -> Option<Offset> {
        let entry = self.time_index.lookup(timestamp).ok()??;
        if self.contradicts(entry).ok()? {
            return None;
        }
        let previous = self.time_index.lookup(WallMillis(entry.timestamp.0.saturating_sub(1))).ok()??;
        Some(previous.offset.min(entry.offset))
    }

    /// Returns a position from which a scan misses no batch at or above `offset`, even if the offset index is corrupt.
    fn position_before(&self, offset: Offset) -> u64 {
        let hint = self.offset_index.lookup(offset).unwrap_or(0);
        if hint == 0 {
            return 0;
        }
        match self.find(offset) {
            Ok(Some(span)) => hint.min(span.position),
            Ok(None) | Err(_) => 0,
        }
    }

    /// Returns whether the log shows that an entry of the time index is corrupt: the batch that it names is missing, or is
    /// intact and has another timestamp.
    fn contradicts(&self, entry: TimestampOffset) -> Result<bool, LogError> {
        let Some(span) = self.find(entry.offset)? else { return Ok(true) };
        let header = self.header(&span)?;
        Ok(header.max_timestamp != entry.timestamp && check_crc(&header, &self.read(&span)?).is_ok())
    }

    /// Reads the header of one batch.
    pub fn header(&self, span: &BatchSpan) -> Result<BatchHeader, LogError> {
        let found = self.headers(span.position, span.end).next()?;
        found.map(|(header, _)| header).ok_or_else(|| self.corrupt(span.position, "the batch is empty"))
    }

    /// Reads one batch.
    pub fn read(&self, span: &BatchSpan) -> Result<Vec<u8>, LogError> {
        let mut bytes = vec![0; (span.end - span.position) as usize];
        let read = self.file.read_exact_at(&mut bytes, span.position);
        crate::log::read(read, &self.stem, span.position)?;
        Ok(bytes)
    }

    /// Discards the in-memory state from a boundary on; the caller truncates the file. The indexes must be in memory.
    #[mutant("truncation-keeps-time-index", to.offset => Offset(i64::MAX), in self.time_index.truncate(to.offset))]
    pub fn discard_from(&mut self, to: BatchBoundary) -> Result<(), LogError> {
        self.size = to.position;
        self.end_offset = to.offset;
        self.offset_index.truncate(to.position);
        self.time_index.truncate(to.offset);
        self.gap_index.truncate(to.position);
        while self.recent.back().is_some_and(|batch| batch.position >= to.position) {
            self.recent.pop_back();
        }
        self.bytes_since_index = 0;
        if to.position == 0 {
            self.first_timestamp = None;
        }
        self.recompute_largest()
    }

    /// Recomputes the largest timestamp and the gap index's last batch. Retention deletes by that timestamp, so unless
    /// the log confirms the last time index entry, all batches from that entry on are scanned. A corrupt entry
    /// counts as none.
    #[mutant(
        "truncation-keeps-max-timestamp",
        largest => if self.largest.timestamp > largest.timestamp { self.largest } else { largest }
    )]
    fn recompute_largest(&mut self) -> Result<(), LogError> {
        let indexed = self.time_index.last().map_err(|error| LogError::io("read", self.path("timeindex"), error))?;
        let indexed = indexed.filter(|last| !self.contradicts(*last).unwrap_or(false));
        let from = indexed.map_or(0, |last| self.position_before(last.offset));
        let indexed = indexed.unwrap_or(TimestampOffset::NONE);
        let tail = self.offset_index.floor_position(self.size.saturating_sub(TAIL_BYTES)).unwrap_or(0);
        let is_confirmed = tail > from
            && match self.confirm_largest(indexed, tail) {
                Err(LogError::Corrupt { .. }) => false,
                confirmed => confirmed?,
            };
        let largest = if is_confirmed { indexed } else { self.scan_for_largest(indexed, from)? };
        self.largest = largest;
        Ok(())
    }

    /// Returns whether the batch that `indexed` names has its timestamp, and none from the position `tail` on has a
    /// larger one.
    fn confirm_largest(&mut self, indexed: TimestampOffset, tail: u64) -> Result<bool, LogError> {
        if indexed != TimestampOffset::NONE {
            let Some(span) = self.find(indexed.offset)? else { return Ok(false) };
            if self.header(&span)?.max_timestamp != indexed.timestamp {
                return Ok(false);
            }
        }
        Ok(self.scan_for_largest(indexed, tail)? == indexed)
    }

    /// Returns the larger of `largest` and the timestamps from `position` on, and shows those batches to the gap index.
    fn scan_for_largest(&mut self, mut largest: TimestampOffset, position: u64) -> Result<TimestampOffset, LogError> {
        let mut headers = self.headers(position, self.size);
        while let Some((header, position)) = headers.next()? {
            self.gap_index.on_append(&header, position, false);
            if header.max_timestamp > largest.timestamp {
                largest = TimestampOffset { timestamp: header.max_timestamp, offset: header.last_offset() };
            }
        }
        Ok(largest)
    }

    /// Clears the derived state, except for the transaction index, before the segment is scanned again.
    pub fn reset(&mut self) {
        self.offset_index = OffsetIndex::new(self.base_offset);
        self.time_index = TimeIndex::new(self.base_offset);
        self.gap_index = GapIndex::default();
        self.largest = TimestampOffset::NONE;
        self.first_timestamp = None;
        self.bytes_since_index = 0;
        self.end_offset = self.base_offset;
        self.size = 0;
        self.recent.clear();
    }

    /// Rebuilds the indexes from the batch headers. Fails if the batches do not fill the file or contradict the gap
    /// index.
    pub fn rebuild_indexes(&mut self, interval_bytes: u64) -> Result<(), LogError> {
        let mut headers = self.headers(0, self.size);
        let gap_entries = self.gap_index.entries(&self.stem, 0..self.size)?;
        self.reset();
        while let Some((header, position)) = headers.next()? {
            gap_entries.check(&header, position).map_err(|reason| self.corrupt(position, reason))?;
            self.check_order(&header, position, self.end_offset)?;
            if !self.can_index(header.last_offset()) {
                return Err(self.corrupt(
                    position,
                    format!("last offset {} overflows the segment's 32-bit relative offset", header.last_offset()),
                ));
            }
            self.index_batch(&header, interval_bytes);
        }
        Ok(())
    }

    /// Determines the end offset and the largest timestamp by scanning from the last index entries.
    pub fn scan_tail(&mut self, gaps: bool) -> Result<(), LogError> {
        let indexed =
            self.offset_index.last_entry().map_err(|error| LogError::io("read", self.path("index"), error))?;
        let from = indexed.map_or(0, |last| u64::from(last.position));
        let indexed = indexed.map(|last| self.base_offset.plus(last.relative_offset.into()));
        let mut end_offset = self.base_offset;
        let mut headers = self.headers(from, self.size);
        let mut tail = VecDeque::new();
        while let Some((header, position)) = headers.next()? {
            let indexed = indexed.is_none_or(|last| position != from || header.last_offset() == last);
            let is_gap = header.base_offset > end_offset && (position == 0 || !tail.is_empty());
            if header.base_offset < end_offset || is_gap && !gaps || !indexed || !self.can_index(header.last_offset()) {
                return Err(self.corrupt(
                    position,
                    format!("unexpected base offset {} after end offset {end_offset}", header.base_offset),
                ));
            }
            if tail.len() == RECENT_MAX {
                tail.pop_front();
            }
            tail.push_back(BatchSpan::new(&header, position));
            end_offset = header.next_offset();
        }
        let first = self.headers(0, self.size).next()?;
        self.first_timestamp = first.map(|(header, _)| header.max_timestamp);
        self.end_offset = end_offset;
        self.recent = tail;
        self.bytes_since_index = self.size - from;
        self.recompute_largest()
    }
}

impl BatchSpan {
    pub fn new(header: &BatchHeader, position: u64) -> Self {
        let end = position + header.size() as u64;
        Self { base_offset: header.base_offset, next_offset: header.next_offset(), position, end }
    }
}
