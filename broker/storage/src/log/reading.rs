//! Log reads: zero-copy slices of segment files, and their verification before they are sent.
//!
//! Verification covers each batch's CRC. The fields outside the CRC, the base offset and the leader epoch, are checked
//! against the neighbouring batches, the gap index and the leader epoch cache. Data that this process wrote recently is
//! not verified. Kafka sends what it reads, and leaves the check to the receiver. `docs/failures.md`
//! describes how the broker handles corruption.
//!
//! Older data is verified at each read, because Linux can evict a page and read it from the device again without notice.
//! The bytes are copied for that, and not mapped: with `mmap`, a read error would kill the process.

use super::Log;
use crate::{
    batch_reader::BatchReader,
    error::{LogError, ReadError},
    gap_index::GapIndex,
    leader_epochs::EpochEntry,
    segment::{BatchBoundary, BatchSpan, HeaderIterator, Segment, corrupt},
};
use protocol::{
    ids::Offset,
    record_batch::{BatchHeader, HEADER_BYTES, batches, check_crc},
};
use runtime::{
    disk::{File, FileSlice},
    mutant,
};
use std::{io, ops::Range, sync::Arc};

/// The read size for verification. A larger one saves no time, but each fetch would have to allocate and clear it.
const CHECK_BYTES: usize = 32 << 10;

/// A zero-copy view of whole batches in one segment.
#[derive(Clone, Debug)]
pub struct LogSlice {
    /// The file range, which is empty if there was nothing to read.
    pub slice: FileSlice,
    /// The base offset of the first batch, which may be below the requested offset. For an empty slice, the requested
    /// offset.
    pub base_offset: Offset,
    /// An offset within the bound of the read, above which no verified batch ends. It may come from the header after
    /// the slice, which is not verified, so a reader that must skip nothing continues where [`Self::read`] says.
    pub next_offset: Offset,
    /// Whether the slice ends with its segment's last batch.
    pub ends_segment: bool,
    /// The path of the segment's files without the suffix.
    stem: Arc<str>,
    /// The data to verify the batches against, or `None` if this process wrote them recently.
    expected: Option<Box<SliceMetadata>>,
}

/// The log metadata against which a slice is verified.
#[derive(Clone, Debug)]
struct SliceMetadata {
    /// The end of the segment, or the start of its next damaged range.
    end: BatchBoundary,
    /// The leader epochs in which the batches were written.
    epochs: Vec<EpochEntry>,
    has_gaps: bool,
    gap_index: GapIndex,
    /// The previous batch, if there appears to be an offset gap between it and the first batch.
    before: Option<PreviousBatch>,
}

/// The batch before an apparent offset gap, which is verified to confirm that the gap is real.
#[derive(Clone, Debug)]
struct PreviousBatch {
    stem: Arc<str>,
    file: File,
    span: BatchSpan,
    gap_index: GapIndex,
}

impl PreviousBatch {
    /// Verifies the batch's offset range. If that is corrupt, the batch may contain the requested offset.
    fn check(&self) -> Result<(), LogError> {
        let Self { stem, file, span, gap_index } = self;
        let mut reader = BatchReader::new(file.clone(), span.end, HEADER_BYTES);
        let (header, bytes) = read_valid(reader.batch(span.position), stem, span.position)?;
        check_crc(&header, bytes).map_err(|error| corrupt(stem, span.position, error))?;
        let gap_entries = gap_index.entries(stem, span.position..span.end)?;
        gap_entries.check(&header, span.position).map_err(|reason| corrupt(stem, span.position, reason))
    }
}

impl LogSlice {
    /// Wraps batches from the remote tier, which were verified when they arrived. A fetch gains nothing by waiting for
    /// more, as at the end of a closed segment.
    pub(crate) fn downloaded(slice: FileSlice, offsets: Range<Offset>) -> Self {
        Self {
            slice,
            base_offset: offsets.start,
            next_offset: offsets.end,
            ends_segment: true,
            stem: "remote".into(),
            expected: None,
        }
    }

    /// Reads the batches and verifies their CRCs, and the header fields that no CRC covers. Data that this process
    /// wrote recently is skipped, because it is still in the page cache.
    ///
    /// Blocks on a page cache miss. The result is meaningless if the log was truncated after the slice was taken.
    ///
    /// # Errors
    /// `Corrupt` if verification fails, or an I/O error.
    pub fn check(&self) -> Result<(), LogError> {
        self.check_prefix().map_err(|invalid| invalid.error)
    }

    /// Like [`Self::check`], but preserves the valid prefix on failure.
    ///
    /// # Errors
    /// The error, with the valid batches before it.
    pub fn check_prefix(&self) -> Result<(), Box<InvalidSlice>> {
        let Some(expected) = &self.expected else { return Ok(()) };
        let mut valid = BatchBoundary { position: self.slice.position, offset: self.base_offset };
        self.check_against(expected, &mut valid).map_err(|error| {
            let slice = FileSlice { length: valid.position - self.slice.position, ..self.slice.clone() };
            let prefix = Self { slice, next_offset: valid.offset, ends_segment: false, expected: None, ..self.clone() };
            let prefix = (error.is_corruption() && !prefix.slice.is_empty()).then_some(prefix);
            Box::new(InvalidSlice { error, prefix })
        })
    }

    /// Returns the batches and the offset after the last one, at which the next read starts. Both can be trusted only
    /// if [`Self::check`] succeeds. Blocks on a page cache miss.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn read(&self) -> io::Result<(Vec<u8>, Offset)> {
        let bytes = self.slice.read()?;
        let end = batches(&bytes).flatten().last().map_or(self.base_offset, |(header, _)| header.next_offset());
        Ok((bytes, end))
    }

    /// Returns the prefix that ends with the first batch to reach the offset `end`, and its batch headers. They can be
    /// trusted only as far as [`Self::check`] then succeeds. Blocks on a page cache miss.
    ///
    /// # Errors
    /// If the first header cannot be read. A later one that cannot ends the prefix.
    pub fn prefix_until(&self, end: Offset) -> Result<(Self, Vec<BatchHeader>), LogError> {
        let FileSlice { file, position, length } = self.slice.clone();
        let mut scan = HeaderIterator::new(file, self.stem.clone(), position, position + length);
        let mut headers = Vec::<BatchHeader>::new();
        while headers.last().is_none_or(|last| last.next_offset() < end) {
            match scan.next() {
                Ok(Some((header, _))) => headers.push(header),
                Err(error) if headers.is_empty() => return Err(error),
                Ok(None) | Err(_) => break,
            }
        }
        let mut prefix = self.clone();
        prefix.slice.length = headers.iter().map(|header| header.size() as u64).sum();
        prefix.next_offset = headers.last().map_or(self.next_offset, |last| last.next_offset().min(self.next_offset));
        prefix.ends_segment &= prefix.slice.length == length;
        Ok((prefix, headers))
    }

    /// Whether [`Self::check`] reads a gap index from its file.
    pub fn has_stored_gap_index(&self) -> bool {
        self.expected.as_ref().is_some_and(|expected| expected.gap_index.is_stored())
    }

    /// Loads the slice's gap index entries into the page cache. Blocks, and leaves errors to [`Self::check`].
    pub fn load_gap_entries(&self) {
        let Some(expected) = &self.expected else { return };
        let _ = expected.gap_index.entries(&self.stem, self.slice.position..self.slice.position + self.slice.length);
    }

    /// Returns the number of bytes that [`Self::check`] reads.
    pub fn bytes_to_check(&self) -> u64 {
        let Some(expected) = &self.expected else { return 0 };
        self.slice.length + expected.before.as_ref().map_or(0, |before| before.span.end - before.span.position)
    }

    /// No CRC covers a base offset, so `valid` advances past a batch only if it is contiguous with the previous one, or
    /// the next header is consistent with it. Next to a gap the gap index must match too.
    #[mutant("unchecked-reads", check_crc(&header, bytes) => Ok(()))]
    fn check_against(&self, expected: &SliceMetadata, valid: &mut BatchBoundary) -> Result<(), LogError> {
        expected.before.as_ref().map_or(Ok(()), PreviousBatch::check)?;
        let corrupt = |position, reason: String| corrupt(&self.stem, position, reason);
        let mut at = self.slice.position;
        let end = self.slice.position + self.slice.length;
        let mut reader = BatchReader::new(self.slice.file.clone(), end, CHECK_BYTES);
        let gap_entries = expected.gap_index.entries(&self.stem, at..end)?;
        let mut offset = self.base_offset;
        // The caller has collected the aborted transactions only up to `next_offset`, which a corrupt header may lower.
        let mut advance = |position, offset| {
            if offset <= self.next_offset {
                *valid = BatchBoundary { position, offset };
            }
        };
        while at < end {
            let header = read_valid(reader.header(at), &self.stem, at)?;
            if header.base_offset < offset {
                return Err(corrupt(at, format!("offset {} where {offset} was expected", header.base_offset)));
            }
            advance(at, offset);
            if header.base_offset > offset && !expected.has_gaps || header.next_offset() > expected.end.offset {
                return Err(corrupt(
                    at,
                    format!("unexpected offsets {} to {}", header.base_offset, header.last_offset()),
                ));
            }
            gap_entries.check(&header, at).map_err(|reason| corrupt(at, reason))?;
            let (_, bytes) = read_valid(reader.batch(at), &self.stem, at)?;
            check_crc(&header, bytes).map_err(|error| corrupt(at, error.to_string()))?;
            if header.last_offset_delta < 0 {
                return Err(corrupt(at, format!("invalid last offset delta {}", header.last_offset_delta)));
            }
            let epoch = expected.epochs.iter().rev().find(|entry| entry.start_offset <= header.last_offset());
            if let Some(epoch) = epoch.filter(|epoch| epoch.leader_epoch != header.leader_epoch) {
                return Err(corrupt(
                    at,
                    format!("leader epoch {} instead of {}", header.leader_epoch, epoch.leader_epoch),
                ));
            }
            let is_contiguous = at > self.slice.position && header.base_offset == offset;
            at += header.size() as u64;
            offset = header.next_offset();
            if is_contiguous {
                advance(at, offset);
            }
        }
        let next = if at < expected.end.position {
            let mut following = BatchReader::new(self.slice.file.clone(), expected.end.position, HEADER_BYTES);
            read_valid(following.header(at), &self.stem, at)?.base_offset
        } else {
            expected.end.offset
        };
        if offset > next {
            return Err(corrupt(at, format!("offset {next} follows {offset}")));
        }
        Ok(())
    }
}

/// A [`LogSlice`] that failed verification.
#[derive(Debug)]
pub struct InvalidSlice {
    /// The reason for the failure.
    pub error: LogError,
    /// The verified batches before the corrupt one, if there are any.
    pub prefix: Option<LogSlice>,
}

/// Maps a read error: an unexpected end of file is corruption, and any other error is an I/O error.
pub(crate) fn read<T>(result: io::Result<T>, stem: &str, at: u64) -> Result<T, LogError> {
    result.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => corrupt(stem, at, "unexpected end of file"),
        _ => LogError::io("read", format!("{stem}.log"), error),
    })
}

/// Like [`read`], for a result of [`BatchReader`]: an invalid batch is corruption too.
pub(crate) fn read_valid<T>(result: io::Result<Result<T, String>>, stem: &str, at: u64) -> Result<T, LogError> {
    read(result, stem, at)?.map_err(|reason| corrupt(stem, at, reason))
}

impl Log {
    /// Reads whole batches from one segment, starting with the batch that contains `from`, up to offset `bound`
    /// (exclusive) and `max_bytes`. With `at_least_one` the first batch is returned regardless of its size, so that a
    /// reader always makes progress.
    ///
    /// # Errors
    /// `OutOfRange` if `from` is below the log start offset or above the log end offset, `Corrupt` if it is
    /// damaged, or an I/O error.
    pub fn read(
        &self,
        from: Offset,
        bound: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<LogSlice, ReadError> {
        let is_verified = |segment: &Segment, slice: &FileSlice| {
            let is_recent = segment.verified.covers(slice.position, runtime::time::now().as_millis());
            if is_recent && !slice.seems_cached() {
                segment.verified.on_evicted();
                return false;
            }
            is_recent
        };
        let read = self.read_slice(from..bound, max_bytes, at_least_one, is_verified);
        // A miss of the page cache is an I/O error too, after which the caller loads the bytes.
        if let Err(ReadError::Log(_)) = read {
            self.segment_for(from).verified.on_evicted();
        }
        read
    }

    pub(super) fn read_slice(
        &self,
        Range { start: from, end: bound }: Range<Offset>,
        max_bytes: usize,
        at_least_one: bool,
        is_verified: impl FnOnce(&Segment, &FileSlice) -> bool,
    ) -> Result<LogSlice, ReadError> {
        let log_end_offset = self.log_end_offset();
        if from < self.log_start_offset || from > log_end_offset {
            return Err(ReadError::OutOfRange {
                offset: from,
                log_start_offset: self.log_start_offset,
                log_end_offset,
            });
        }
        let segment = self.segment_for(from);
        if from >= bound || from == log_end_offset || max_bytes == 0 && !at_least_one {
            return Ok(empty(segment, from));
        }
        let Some((segment, start, before)) = self.first_batch(from..bound)? else { return Ok(empty(segment, from)) };
        let intact = segment.intact_end(start.position);
        let (stop, stop_offset) = if bound >= intact.offset {
            (intact.position, intact.offset)
        } else {
            segment
                .find(bound)?
                .map_or((segment.size, segment.end_offset), |span| (span.position, span.base_offset.min(bound)))
        };
        if stop <= start.position {
            return Ok(empty(segment, from)); // the bound lies within the first batch
        }
        let max_bytes = max_bytes as u64;
        let (end, next_offset) = if stop - start.position <= max_bytes {
            (stop, stop_offset)
        } else if start.end - start.position > max_bytes {
            if !at_least_one {
                return Ok(empty(segment, from));
            }
            (start.end, start.next_offset)
        } else {
            let boundary = segment.boundary_below(&start, start.position + max_bytes)?;
            (boundary.position, boundary.offset.max(start.next_offset))
        };
        let span = BatchSpan { next_offset: next_offset.min(bound), end, ..start };
        let found = slice_of(segment, span);
        let is_recent = before.is_none() && is_verified(segment, &found.slice);
        Ok(LogSlice { expected: (!is_recent).then(|| self.expected(segment, span, before)), ..found })
    }

    /// Reads only the batch that contains `from`, if it ends below `bound`. Unlike [`Self::read`] it scans no later
    /// header, so it works even if one of those is corrupt.
    ///
    /// # Errors
    /// On an I/O error, or if the batch cannot be located.
    pub fn read_one(&self, from: Offset, bound: Offset) -> Result<Option<LogSlice>, LogError> {
        Ok(self.read_first(from..bound)?.filter(|found| found.next_offset <= bound))
    }

    /// Reads the batch that [`Self::first_batch`] finds.
    pub(super) fn read_first(&self, offsets: Range<Offset>) -> Result<Option<LogSlice>, LogError> {
        let found = self.first_batch(offsets)?;
        Ok(found.map(|(segment, span, before)| LogSlice {
            expected: Some(self.expected(segment, span, before)),
            ..slice_of(segment, span)
        }))
    }

    fn expected(&self, segment: &Segment, span: BatchSpan, before: Option<PreviousBatch>) -> Box<SliceMetadata> {
        let entries = self.epochs.entries();
        let first = entries.partition_point(|entry| entry.start_offset <= span.base_offset).saturating_sub(1);
        let after = entries.partition_point(|entry| entry.start_offset < span.next_offset);
        let epochs = entries[first.min(after)..after].to_vec();
        let end = segment.intact_end(span.position);
        Box::new(SliceMetadata {
            end,
            epochs,
            has_gaps: self.gaps,
            gap_index: segment.gap_index.slice(span.position..span.end),
            before,
        })
    }

    /// Returns the segment that contains `offset`, or the first segment if the offset precedes it.
    fn segment_for(&self, offset: Offset) -> &Segment {
        let after = self.segments.partition_point(|segment| segment.base_offset <= offset);
        &self.segments[after.saturating_sub(1)]
    }

    /// Finds the batch that contains `offset`. If the offset is in a compaction gap, returns the next batch and the one
    /// before the gap. Returns `None` if the gap extends to the end of the segments that start below `bound`.
    #[expect(clippy::type_complexity, reason = "both callers destructure the tuple")]
    fn first_batch(
        &self,
        Range { start: offset, end: bound }: Range<Offset>,
    ) -> Result<Option<(&Segment, BatchSpan, Option<PreviousBatch>)>, LogError> {
        let at = self.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        let mut before = None;
        for segment in self.segments[at..].iter().take_while(|it| it.base_offset <= offset || it.base_offset < bound) {
            segment.check_intact(offset.max(segment.base_offset))?;
            let found = segment.look_up(offset.max(segment.base_offset))?;
            let previous_batch = |span: BatchSpan| PreviousBatch {
                stem: segment.stem().clone(),
                file: segment.file.clone(),
                span,
                gap_index: segment.gap_index.slice(span.position..span.end),
            };
            before = found.previous.map(previous_batch).or(before);
            if let Some(span) = found.span {
                if span.base_offset > offset.max(self.segments[0].base_offset) && !self.gaps {
                    break;
                }
                return Ok(Some((segment, span, before.filter(|_| span.base_offset > offset))));
            }
        }
        if self.gaps {
            // No later slice will be verified, so check here that the last batch's offsets are intact.
            before.as_ref().map_or(Ok(()), PreviousBatch::check)?;
            return Ok(None);
        }
        Err(self.segments[at].corrupt(0, format!("offset {offset} not found in the segment")))
    }
}

/// Returns the batches in `span`, as a slice that needs no verification.
fn slice_of(segment: &Segment, BatchSpan { base_offset, next_offset, position, end }: BatchSpan) -> LogSlice {
    let slice = FileSlice { file: segment.file.clone(), position, length: end - position };
    let ends_segment = position < end && end == segment.size;
    LogSlice { slice, base_offset, next_offset, ends_segment, stem: segment.stem().clone(), expected: None }
}

fn empty(segment: &Segment, from: Offset) -> LogSlice {
    slice_of(segment, BatchSpan { base_offset: from, next_offset: from, position: segment.size, end: segment.size })
}
