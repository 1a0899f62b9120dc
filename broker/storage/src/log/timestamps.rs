//! Offset lookup by timestamp, for ListOffsets.
//!
//! If timestamps are out of order, a lookup may scan whole segments and decompress many batches. The log therefore only
//! chooses the starting point, and the [`TimestampLookup`] runs without the log or the partition's lock.
//!
//! The broker runs it in bounded steps on the disk's threads, so a long search delays other work by only one step.

use super::{Log, read};
use crate::{
    cleaner::DECOMPRESSED_BYTES_MAX,
    error::LogError,
    gap_index::GapIndex,
    segment::{Damage, HeaderIterator, Segment, corrupt},
    time_index::TimestampOffset,
};
use protocol::{
    ids::{LeaderEpoch, Offset, WallMillis},
    record_batch::{BatchHeader, DecompressedBatch, TimestampType, check_crc},
};
use runtime::{
    disk::{File, FileSlice},
    mutant,
};
use std::ops::{ControlFlow, Range};
use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

/// The maximum number of batch headers that one step reads.
const STEP_BATCHES: usize = 1_024;

/// The record that a timestamp lookup found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// The record's offset.
    pub offset: Offset,
    /// The record's timestamp.
    pub timestamp: WallMillis,
    /// The leader epoch of the record's batch.
    pub leader_epoch: LeaderEpoch,
}

/// A search over a snapshot of the log's segments. Its result, or its error, is meaningless if the log has been
/// truncated since.
#[derive(Debug)]
pub struct TimestampLookup {
    target: Target,
    next: BatchPosition,
    /// Whether the scan started at a position from an index, which may be corrupt.
    is_hint: bool,
    /// Whether the log has later segments that reach the timestamp.
    is_partial: bool,
    segments: Vec<SegmentView>,
    log_start_offset: Offset,
    bound: Offset,
    /// The damaged offsets of the log.
    damage: Vec<Range<Offset>>,
    undecodable_logged: Arc<AtomicI64>,
}

/// An index into the lookup's segments, and a byte position in that segment.
type BatchPosition = (usize, u64);

#[derive(Clone, Copy, Debug)]
enum Target {
    /// The first record with this timestamp or a later one.
    AtLeast(WallMillis),
    /// The first batch with the timestamp of a segment's largest one. It is at that offset, unless the time index was
    /// corrupt and has named a later batch.
    FirstBatchWith(TimestampOffset),
    /// The first record with the largest timestamp of the next batch.
    LargestOfBatch,
    /// The first batch with records that has the largest timestamp.
    Largest { best: Option<(WallMillis, BatchPosition)> },
}

#[derive(Debug)]
struct SegmentView {
    file: File,
    stem: Arc<str>,
    size: u64,
    offsets: Range<Offset>,
    largest: WallMillis,
    gap_index: GapIndex,
    damage: Vec<Damage>,
}

impl SegmentView {
    fn headers(&self, position: u64) -> HeaderIterator {
        HeaderIterator::new(self.file.clone(), self.stem.clone(), position, self.size).skipping(&self.damage)
    }
}

impl Log {
    /// Prepares a search for the first record below `bound` whose timestamp is at least `timestamp`
    /// (`UnifiedLog.fetchOffsetByTimestamp`). Reads only indexes, and the batches that confirm their entries.
    pub fn timestamp_lookup(&self, timestamp: WallMillis, bound: Offset) -> TimestampLookup {
        let segments: Vec<_> = self.segments_reaching(timestamp).collect();
        self.lookup_at_least(timestamp, &segments, bound, self.damage())
    }

    /// Like [`Self::timestamp_lookup`], but searches only the first segment that reaches the timestamp, so its cost does
    /// not depend on the later ones. That segment has the record, unless it was deleted, compacted away or damaged.
    pub fn first_segment_lookup(&self, timestamp: WallMillis, bound: Offset) -> TimestampLookup {
        let segments: Vec<_> = self.segments_reaching(timestamp).take(2).collect();
        let [first, _] = segments[..] else { return self.lookup_at_least(timestamp, &segments, bound, self.damage()) };
        let damage = self.damage_up_to(first.end_offset);
        TimestampLookup { is_partial: true, ..self.lookup_at_least(timestamp, &[first], bound, damage) }
    }

    fn lookup_at_least(
        &self,
        timestamp: WallMillis,
        segments: &[&Segment],
        bound: Offset,
        damage: Vec<Range<Offset>>,
    ) -> TimestampLookup {
        let position =
            segments.first().map_or(0, |first| first.position_for_timestamp(timestamp, self.log_start_offset));
        let lookup = self.lookup(Target::AtLeast(timestamp), (0, position), segments, bound, damage);
        TimestampLookup { is_hint: position > 0, ..lookup }
    }

    /// Prepares a search for the first record with the log's largest timestamp, if it is below `bound` (KIP-734).
    ///
    /// # Errors
    /// On an I/O error, or if a header is corrupt.
    pub fn max_timestamp_lookup(&self, bound: Offset) -> Result<TimestampLookup, LogError> {
        let segments: Vec<_> = self.segments_reaching(WallMillis(0)).collect();
        // Among segments with the same largest timestamp, choose the earliest.
        let latest = segments.iter().enumerate().rev().max_by_key(|(_, segment)| segment.largest.timestamp);
        if let Some((index, segment)) = latest
            && segment.find(segment.largest.offset)?.is_some()
        {
            let position = segment.position_for_timestamp(segment.largest.timestamp, segment.base_offset);
            let target = Target::FirstBatchWith(segment.largest);
            let lookup = self.lookup(target, (index, position), &segments, bound, self.damage());
            return Ok(TimestampLookup { is_hint: position > 0, ..lookup });
        }
        Ok(self.lookup(Target::LargestOfBatch, (segments.len(), 0), &segments, bound, self.damage()))
    }

    fn segments_reaching(&self, timestamp: WallMillis) -> impl Iterator<Item = &Segment> {
        let live =
            self.segments.iter().filter(|segment| segment.end_offset > self.log_start_offset && segment.size > 0);
        live.filter(move |segment| segment.largest.timestamp >= timestamp)
    }

    fn lookup(
        &self,
        target: Target,
        next: BatchPosition,
        segments: &[&Segment],
        bound: Offset,
        damage: Vec<Range<Offset>>,
    ) -> TimestampLookup {
        let view = |segment: &&Segment| SegmentView {
            file: segment.file.clone(),
            stem: segment.stem().clone(),
            size: segment.size,
            offsets: segment.base_offset..segment.end_offset,
            largest: segment.largest.timestamp,
            gap_index: segment.gap_index.clone(),
            damage: segment.damage.clone(),
        };
        TimestampLookup {
            target,
            next,
            is_hint: false,
            is_partial: false,
            segments: segments.iter().map(view).collect(),
            log_start_offset: self.log_start_offset,
            bound,
            damage: damage.into_iter().filter(|damage| Some(damage.end) > self.removed_below()).collect(),
            undecodable_logged: self.undecodable_logged.clone(),
        }
    }
}

impl TimestampLookup {
    /// Returns whether the search leaves out later segments. If it finds nothing, [`Log::timestamp_lookup`] still may.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Returns the number of segments that the search holds.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Scans a bounded number of headers and decodes at most one batch. Returns the result or the remaining search.
    ///
    /// # Errors
    /// On an I/O error, or if a scanned batch is corrupt.
    pub fn step(mut self) -> Result<ControlFlow<Option<TimestampAndOffset>, Self>, LogError> {
        let found = match (self.scan(), self.is_hint) {
            (Err(LogError::Corrupt { .. }), true) => {
                self.next = (0, 0);
                self.is_hint = false;
                ControlFlow::Continue(())
            }
            (found, _) => found?,
        };
        if let ControlFlow::Break(found) = found
            && (found.is_some() || !self.is_partial)
            && let Some(damage) =
                self.damage.iter().find(|damage| damage.end == found.map_or(self.bound, |it| it.offset))
        {
            let reason =
                format!("the record with this timestamp may be among the damaged ones from offset {}", damage.start);
            return Err(LogError::Malformed { path: "the log".to_owned(), reason });
        }
        Ok(found.map_break(|found| found.filter(|found| found.offset < self.bound)).map_continue(|()| self))
    }

    #[mutant(
        "max-timestamp-at-batch-end",
        record.timestamp >= header.max_timestamp => record.offset == header.last_offset()
    )]
    fn scan(&mut self) -> Result<ControlFlow<Option<TimestampAndOffset>>, LogError> {
        let (index, position) = self.next;
        let Some(segment) = self.segments.get(index) else {
            let Target::Largest { best: Some((_, best)) } = self.target else { return Ok(ControlFlow::Break(None)) };
            self.target = Target::LargestOfBatch;
            self.next = best;
            return Ok(ControlFlow::Continue(()));
        };
        let mut headers = segment.headers(position);
        let mut previous_end = segment.offsets.start;
        for _ in 0..STEP_BATCHES {
            let can_skip =
                matches!(self.target, Target::Largest { best: Some((largest, _)) } if largest >= segment.largest);
            let Some((header, position)) = headers.next()?.filter(|_| !can_skip) else {
                self.next = (index + 1, 0);
                break;
            };
            // The CRC does not cover the base offset.
            if header.base_offset < previous_end || header.next_offset() > segment.offsets.end {
                return Err(corrupt(&segment.stem, position, format!("offset {} is out of order", header.base_offset)));
            }
            self.next = (index, position + header.size() as u64);
            previous_end = header.next_offset();
            let is_live = header.record_count > 0 && header.last_offset() >= self.log_start_offset;
            match self.target {
                Target::AtLeast(_) if header.base_offset >= self.bound => return Ok(ControlFlow::Break(None)),
                Target::AtLeast(timestamp) if is_live && header.max_timestamp >= timestamp => {
                    let matches = |record: &TimestampAndOffset| {
                        record.timestamp >= timestamp && record.offset >= self.log_start_offset
                    };
                    match self.find_record(segment, &header, position, matches)? {
                        None => break,
                        found => return Ok(ControlFlow::Break(found)),
                    }
                }
                Target::FirstBatchWith(largest)
                    if header.max_timestamp >= largest.timestamp || header.last_offset() >= largest.offset =>
                {
                    self.target = Target::LargestOfBatch;
                    self.next = (index, position);
                    self.is_hint = false;
                    break;
                }
                // A batch that compaction emptied keeps its timestamp, so a segment's largest one is only an upper
                // bound.
                Target::LargestOfBatch if header.record_count == 0 => {
                    self.target = Target::Largest { best: None };
                    self.next = (0, 0);
                    break;
                }
                Target::LargestOfBatch => {
                    let matches = |record: &TimestampAndOffset| record.timestamp >= header.max_timestamp;
                    return self.find_record(segment, &header, position, matches).map(ControlFlow::Break);
                }
                Target::Largest { best }
                    if is_live && header.max_timestamp > best.map_or(WallMillis(-1), |best| best.0) =>
                {
                    self.target = Target::Largest { best: Some((header.max_timestamp, (index, position))) };
                }
                Target::AtLeast(_) | Target::FirstBatchWith(_) | Target::Largest { .. } => {}
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Returns the first matching record of a batch. A batch that has a valid CRC but cannot be decoded is skipped: the
    /// producer wrote it that way, so it is not disk corruption.
    fn find_record(
        &self,
        segment: &SegmentView,
        header: &BatchHeader,
        position: u64,
        matches: impl Fn(&TimestampAndOffset) -> bool,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        let batch = FileSlice { file: segment.file.clone(), position, length: header.size() as u64 };
        let bytes = read(batch.read(), &segment.stem, position)?;
        check_crc(header, &bytes).map_err(|error| corrupt(&segment.stem, position, error))?;
        let gap_entries = segment.gap_index.entries(&segment.stem, position..position + 1)?;
        gap_entries.check(header, position).map_err(|reason| corrupt(&segment.stem, position, reason))?;
        // The gap index does not report a base offset that has flipped past the next batch's.
        if let Some((next, _)) = segment.headers(position + header.size() as u64).next()?
            && next.base_offset < header.next_offset()
        {
            let reason = format!("offset {} before a batch at offset {}", header.last_offset(), next.base_offset);
            return Err(corrupt(&segment.stem, position, reason));
        }
        let unpacked = DecompressedBatch::decompress_and_validate(&bytes, DECOMPRESSED_BYTES_MAX).inspect_err(|error| {
            let offset = header.base_offset.0;
            if self.undecodable_logged.fetch_max(offset, Ordering::Relaxed) < offset {
                tracing::warn!(segment = &*segment.stem, offset, %error, "offset lookup skips an undecodable batch");
            }
        });
        let mut records = unpacked.iter().flat_map(|batch| timestamps_of(*header, batch));
        Ok(records.find(matches))
    }
}

/// Returns the timestamp of each record of a batch, as a consumer sees it.
pub(crate) fn timestamps_of(
    header: BatchHeader,
    batch: &DecompressedBatch<'_>,
) -> impl Iterator<Item = TimestampAndOffset> {
    batch.records().flatten().map(move |record| TimestampAndOffset {
        offset: header.base_offset.plus(i64::from(record.offset_delta)),
        timestamp: match header.timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp,
            TimestampType::CreateTime => WallMillis(header.base_timestamp.0.wrapping_add(record.timestamp_delta)),
        },
        leader_epoch: header.leader_epoch,
    })
}
