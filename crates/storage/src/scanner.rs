//! The verifying scan of a segment file, which divides it into intact batches and damaged ranges.
//!
//! The scan never returns a batch that it found by searching, because a producer can put one into a record. After an
//! invalid batch it continues only where that batch's length, its copy on another replica, or the offset index says that
//! the broker wrote one. A destroyed length is restored only if the batch's own CRC and records confirm the result.

mod validation;

pub(crate) use validation::BatchConstraints;

use crate::{
    batch_reader::BatchReader, cleaner::DECOMPRESSED_BYTES_MAX, gap_index::GapEntries, leader_epochs::LeaderEpochs,
    segment::Damage,
};
use protocol::{
    compression::Compression,
    ids::Offset,
    record_batch::{BatchError, BatchHeader, DecompressedBatch, HEADER_BYTES, MAGIC_AT, check_crc},
};
use runtime::disk::File;
use std::{io, iter::once, mem, ops::Range};
use validation::{flipped_bit, validate_header};

/// The read size of a scan, in bytes.
const SCAN_BYTES: usize = 1 << 20;
/// The position of the length field in a batch. It counts the bytes after it.
const LENGTH_AT: Range<usize> = 8..12;
/// The position of the last offset delta in a batch.
const LAST_OFFSET_DELTA_AT: Range<u64> = 23..27;
/// The smallest unit that a disk writes or loses.
const SECTOR_BYTES: u64 = 512;
/// The largest batch that is tested for a single flipped bit. In a larger one, too many other errors look like that.
const ONE_BIT_BYTES_MAX: u64 = 2 << 20;

/// The next part of a segment file.
pub(crate) enum Found {
    Batch(BatchHeader),
    /// The bytes up to the next intact batch, and why the first of them are invalid.
    Damage(Damage, String),
}

/// What is known about a segment apart from its log file.
pub(crate) struct SegmentFacts {
    /// The constraints on the first batch.
    pub expected: BatchConstraints,
    pub gap_entries: GapEntries,
    /// The positions in the offset index.
    pub indexed: Vec<u64>,
    /// The damage that earlier scans have found, partly by evidence that they have not kept.
    pub known: Vec<Damage>,
    /// The leader epochs, which are complete below `synced_below`.
    pub epochs: LeaderEpochs,
    /// Whether they are those of the running log. A checkpoint may be from another time than the segment.
    pub are_epochs_current: bool,
    /// The offset below which no write is torn.
    pub synced_below: Offset,
    /// The header of the first batch of the next segment.
    pub following: Option<BatchHeader>,
}

/// Reads a segment file from its start.
pub(crate) struct SegmentScanner {
    reader: BatchReader,
    size: u64,
    position: u64,
    facts: SegmentFacts,
}

impl SegmentScanner {
    /// Creates a scanner for the first `size` bytes of `file`.
    pub fn new(file: File, size: u64, facts: SegmentFacts) -> Self {
        Self { reader: BatchReader::new(file, size, SCAN_BYTES), size, position: 0, facts }
    }

    /// Returns the next batch or damaged range. Damage at the end of the file extends to the next segment, and has no
    /// offsets if there is none.
    pub fn next(&mut self) -> io::Result<Option<Found>> {
        let (from, expected) = (self.position, self.facts.expected);
        if from >= self.size {
            return Ok(None);
        }
        Ok(Some(match self.verify(from, &expected)? {
            Ok(header) => {
                self.position += header.size() as u64;
                self.facts.expected.offset = header.next_offset();
                self.facts.expected.last_epoch = Some(header.leader_epoch);
                Found::Batch(header)
            }
            Err(reason) => {
                let end = (self.size, expected.next.unwrap_or(expected.offset));
                let (position, offset) = self.next_intact(from)?.unwrap_or(end);
                (self.position, self.facts.expected.offset) = (position, offset);
                Found::Damage(Damage { offsets: expected.offset..offset, positions: from..position }, reason)
            }
        }))
    }

    /// Returns a range of the file.
    pub fn bytes(&mut self, positions: Range<u64>) -> io::Result<&[u8]> {
        self.reader.bytes(positions)
    }

    /// Returns the header of the only batch of a damaged range. Any of its fields may be the damaged one.
    pub fn only_batch(&mut self, damage: &Damage) -> io::Result<Option<BatchHeader>> {
        let Range { start, end } = damage.positions;
        Ok(self.damaged_header(start)?.map(|(header, _)| header).filter(|header| start + header.size() as u64 == end))
    }

    /// Searches damage that ends the file, and returns the offset after its last intact batch before any torn write.
    /// That may be part of a record, so it only shows which offsets the log must not give up without asking.
    pub fn hidden_end(&mut self, damage: &Damage) -> io::Result<Offset> {
        let (mut from, mut end, first) = (damage.positions.start, damage.offsets.start, self.facts.expected);
        // The position, and its offset if the header before it shows that.
        let (mut at, mut offset) = (from, Some(end));
        // Whether single flipped bits explain all batches so far. No producer has then chosen the position or the offset.
        let mut is_exact = true;
        let is_near = |stored: Offset, written: Offset| (stored.0 ^ written.0).count_ones() <= 1;
        // Restoring one length can read the file twice, and a torn write takes up to three attempts.
        self.reader.budget = (1 << 30) + 16 * (self.size - from);
        while at + HEADER_BYTES as u64 <= self.size && self.reader.budget > 0 {
            let allow_gaps = first.allow_gaps || offset.is_none();
            let expected = BatchConstraints { offset: offset.unwrap_or(end), allow_gaps, ..first };
            let restored = if at == from || is_exact { self.damaged_header(at)? } else { None };
            is_exact &= matches!(restored, Some((it, Some(_))) if is_near(it.base_offset, expected.offset));
            let restored = restored.filter(|_| at == from || is_exact);
            let bytes = self.reader.bytes(at..self.size.min(at + SECTOR_BYTES))?;
            let stored = BatchHeader::parse(bytes).ok().filter(|header| validate_header(header, &expected).is_ok());
            // The records of a batch with a plausible header are not searched. Only the first counts as cut short.
            let stored = stored.filter(|it| at == damage.positions.start || at + it.size() as u64 <= self.size);
            let Some(header) = restored.map(|(header, _)| header).or(stored) else {
                let is_lost = at.is_multiple_of(SECTOR_BYTES) && bytes.iter().all(|byte| *byte == 0);
                (at, offset) = (if is_lost { self.size } else { at + 1 }, None);
                continue;
            };
            let epoch = self.facts.epochs.epoch_for(header.base_offset).max(first.last_epoch);
            let (next, base) = (at + header.size() as u64, offset.unwrap_or(header.base_offset));
            let count = i64::from(header.last_offset_delta) + 1;
            // If the record count disagrees, the next base offset decides between the two, even with a flipped bit.
            let (by_range, by_count) = (base.plus(count), base.plus(header.record_count.into()));
            let is_by_range = |next: BatchHeader| next.base_offset != by_count && is_near(next.base_offset, by_range);
            let is_known = by_range == by_count || self.reader.header(next.min(self.size))?.is_ok_and(is_by_range);
            offset = (count > 0 && (is_exact || is_known)).then_some(by_range);
            if at > damage.positions.start && epoch == Some(header.leader_epoch) && self.verify(at, &expected)?.is_ok()
            {
                if from < at && self.is_torn(&Damage { offsets: end..header.base_offset, positions: from..at })? {
                    break;
                }
                (from, end, offset) = (next, header.next_offset(), Some(header.next_offset()));
            }
            at = next;
        }
        // If the budget is spent, every plausible header counts. That takes linear time, and misses no intact batch.
        let unsearched = if mem::replace(&mut self.reader.budget, u64::MAX) == 0 { from } else { self.size };
        let expected = BatchConstraints { offset: end, allow_gaps: true, ..first };
        for at in unsearched..self.size {
            let Ok(it) = BatchHeader::parse(self.bytes(at..self.size.min(at + SECTOR_BYTES))?) else { continue };
            let has_epoch = self.facts.epochs.epoch_for(it.base_offset).max(first.last_epoch) == Some(it.leader_epoch);
            if has_epoch && at + it.size() as u64 <= self.size && validate_header(&it, &expected).is_ok() {
                end = end.max(it.next_offset());
            }
        }
        Ok(end)
    }

    /// Returns whether a crash explains damage in bytes that were not synced: the file ends early, or a sector
    /// reads as zeros because it never reached the device (as in `isTornEntry` of etcd's write-ahead log).
    pub fn is_torn(&mut self, damage: &Damage) -> io::Result<bool> {
        let Range { start, end } = damage.positions;
        let first = BatchHeader::parse(self.bytes(start..end.min(start + HEADER_BYTES as u64))?).ok();
        let is_incomplete =
            end - start < HEADER_BYTES as u64 || first.is_some_and(|first| start + first.size() as u64 > end);
        if damage.offsets.is_empty() || end == self.size && is_incomplete && self.only_batch(damage)?.is_none() {
            return Ok(true);
        }
        let has_gaps = self.facts.expected.allow_gaps;
        // The first batch after an offset gap may reach the device before the marker file that allows gaps.
        let fits_after_gap =
            |first: BatchHeader| first.base_offset > damage.offsets.start && first.next_offset() <= damage.offsets.end;
        if !has_gaps && first.is_some_and(fits_after_gap) {
            return Ok(true);
        }
        // The CRC tells zeros that a producer wrote from lost ones.
        let (mut written_to, mut flipped_sectors) = (start, Vec::new());
        while written_to < end
            && let Some((header, Some(byte))) = self.damaged_header(written_to)?
        {
            flipped_sectors.push((written_to + byte) / SECTOR_BYTES);
            written_to += header.size() as u64;
        }
        let offset_max = if has_gaps { damage.offsets.end } else { damage.offsets.start };
        let mut at = start;
        while at < end {
            let sector_end = (at + 1).next_multiple_of(SECTOR_BYTES).min(self.size);
            let bytes = self.bytes(at..sector_end)?;
            let is_written = match at == start {
                true => offset_max.0.to_be_bytes().starts_with(bytes),
                false => {
                    sector_end.min(end) <= written_to && flipped_sectors.binary_search(&(at / SECTOR_BYTES)).is_err()
                }
            };
            if !is_written && bytes.iter().all(|byte| *byte == 0) {
                return Ok(true);
            }
            at = sector_end;
        }
        Ok(false)
    }

    /// Returns the batch at `position`, or why it is invalid.
    fn verify(&mut self, position: u64, expected: &BatchConstraints) -> io::Result<Result<BatchHeader, String>> {
        if self.facts.known.iter().any(|known| known.positions.contains(&position)) {
            return Ok(Err("an earlier scan has rejected the batch".to_owned()));
        }
        let checked = self.reader.batch(position)?.and_then(|(header, batch)| {
            validate_header(&header, expected)?;
            check_crc(&header, batch).map_err(|error| error.to_string())?;
            self.facts.gap_entries.check(&header, position).map(|()| header)
        });
        let Ok(header) = checked else { return Ok(checked) };
        // The log, and so its first leader epoch, may start inside the batch.
        let listed = self.facts.epochs.epoch_for(header.last_offset());
        let is_offset_known =
            header.base_offset == expected.offset || self.facts.gap_entries.confirms(&header, position);
        if is_offset_known && listed == Some(header.leader_epoch) {
            return Ok(checked);
        }
        // The next batch is the second source. It counts if it fits the batches before this one.
        let after = position + header.size() as u64;
        let mut next = if after == self.size { self.facts.following } else { self.reader.header(after)?.ok() };
        if next.is_none() && is_offset_known {
            next = self.damaged_header(after)?.map(|(next, _)| next);
        }
        let epoch_min = expected.last_epoch.max(listed.filter(|listed| *listed < header.leader_epoch));
        let fits = |next: &BatchHeader| next.base_offset > expected.offset && Some(next.leader_epoch) >= epoch_min;
        // Otherwise the one after it stands in, because a raised epoch would cut off all unsynced batches behind it.
        let needs_other = header.base_offset >= self.facts.synced_below && next.is_some_and(|next| !fits(&next));
        let unfit = if is_offset_known && needs_other { self.damaged_header(after)? } else { None };
        if let Some((unfit, Some(_))) = unfit {
            next = self.reader.header(after + unfit.size() as u64)?.ok();
        }
        let next = next.filter(fits);
        if !is_offset_known && next.is_some_and(|next| next.base_offset < header.next_offset()) {
            return Ok(Err(format!("the batch at offset {} overlaps the next one", header.base_offset)));
        }
        let next_epoch = next.map(|next| next.leader_epoch);
        let is_epoch_wrong = match listed {
            Some(listed) if listed == header.leader_epoch => false,
            Some(_) if self.facts.are_epochs_current => true,
            Some(_) if header.base_offset < self.facts.synced_below => next_epoch != Some(header.leader_epoch),
            _ => next_epoch.is_some_and(|next| next < header.leader_epoch),
        };
        Ok(if is_epoch_wrong { Err(format!("unexpected leader epoch {}", header.leader_epoch)) } else { checked })
    }

    /// Returns the position and the base offset of the first intact batch after the invalid one at `position`.
    fn next_intact(&mut self, mut position: u64) -> io::Result<Option<(u64, Offset)>> {
        if let Some(known) = self.facts.known.iter().find(|known| known.positions.contains(&position)) {
            return Ok(Some((known.positions.end, known.offsets.end)).filter(|(end, _)| *end < self.size));
        }
        let expected = BatchConstraints { allow_gaps: true, ..self.facts.expected };
        // Where the skipped batches end, by their offset ranges and by their record counts, if all are known.
        let mut ends = Some([expected.offset; 2]);
        // Whether the CRCs confirm that each of them has at most one flipped bit.
        let mut are_confirmed = true;
        loop {
            let skipped = self.damaged_header(position)?;
            let indexed = self.facts.indexed.iter().copied().find(|indexed| *indexed > position);
            let by_length = skipped.map(|(header, _)| position + header.size() as u64);
            let Some(next) = by_length.into_iter().chain(indexed).min().filter(|next| *next < self.size) else {
                return Ok(None);
            };
            position = next;
            let skipped = skipped.filter(|_| by_length == Some(next));
            are_confirmed &= skipped.is_some_and(|(_, flipped)| flipped.is_some());
            ends = ends.zip(skipped).map(|([by_range, by_count], (header, _))| {
                [by_range.plus(i64::from(header.last_offset_delta) + 1), by_count.plus(header.record_count.into())]
            });
            let Ok(header) = self.verify(position, &expected)? else { continue };
            let after = position + header.size() as u64;
            let following = self.reader.header(after)?.ok().map(|following| following.base_offset);
            let may_start_elsewhere = match are_confirmed {
                true => self.facts.expected.allow_gaps,
                // The damage may reach into the base offset of this batch.
                false => {
                    following.or(expected.next.filter(|_| after == self.size)) == Some(header.next_offset())
                        || self.facts.gap_entries.confirms(&header, position)
                }
            };
            if may_start_elsewhere || ends.is_some_and(|ends| ends.contains(&header.base_offset)) {
                return Ok(Some((position, header.base_offset)));
            }
        }
    }

    /// Returns the header of an invalid batch with the length that it was written with, or `None` if that is unknown.
    /// If the CRC confirms that at most one bit has flipped, also returns its byte, or 0 if the CRC does not cover it.
    /// The last offset delta is then the written one too. Finds nothing once the reader's budget is spent.
    fn damaged_header(&mut self, position: u64) -> io::Result<Option<(BatchHeader, Option<u64>)>> {
        let room = if self.reader.budget > 0 { self.size - position } else { 0 };
        let Some(&stored) =
            self.bytes(position..position + room.min(HEADER_BYTES as u64))?.first_chunk::<HEADER_BYTES>()
        else {
            return Ok(None);
        };
        let parse = |bytes: &[u8]| BatchHeader::parse(bytes).ok().filter(|header| header.size() as u64 <= room);
        let mut as_stored = None;
        if let Some(mut header) = parse(&stored) {
            let size = header.size() as u64;
            match self.reader.check_crc(position, &header)? {
                Err(BatchError::BadCrc { stored, computed }) => {
                    let flipped = (size <= ONE_BIT_BYTES_MAX).then(|| flipped_bit(stored, computed, size)).flatten();
                    if let Some((byte, bit)) = flipped.filter(|(byte, _)| LAST_OFFSET_DELTA_AT.contains(byte)) {
                        header.last_offset_delta ^= 1 << (8 * (LAST_OFFSET_DELTA_AT.end - 1 - byte) + bit);
                    }
                    as_stored = Some((header, flipped.map(|(byte, _)| byte)));
                }
                _ => return Ok(Some((header, Some(0)))),
            }
        }
        let stored_length = i32::from_be_bytes(stored[LENGTH_AT].try_into().expect("a length has four bytes"));
        let with_length = |length: i32| {
            let mut bytes = stored;
            bytes[LENGTH_AT].copy_from_slice(&length.to_be_bytes());
            bytes[MAGIC_AT] = 2;
            parse(&bytes)
        };
        let mut lengths: Vec<i32> = once(stored_length).chain((0..32).map(|bit| stored_length ^ (1 << bit))).collect();
        if let Some(header) = with_length((HEADER_BYTES - LENGTH_AT.end) as i32) {
            // The batch may also end where the next base offset stands. Only its own CRC decides that.
            let next = header.next_offset().0.to_be_bytes();
            self.reader.budget = self.reader.budget.saturating_sub(room.min(ONE_BIT_BYTES_MAX));
            let rest = self.bytes(position + LENGTH_AT.end as u64..position + room.min(ONE_BIT_BYTES_MAX))?;
            lengths.extend(rest.windows(8).zip(0..).filter(|(bytes, _)| *bytes == next).map(|(_, at)| at).take(32));
        }
        // A producer can give the start of its batch the CRC of the whole, and put a forged batch behind it. So the end
        // of the records must confirm a length, unless one flipped bit has shortened it.
        for header in lengths.into_iter().filter_map(with_length) {
            let flipped_bits = (header.batch_length ^ stored_length).count_ones();
            let is_explained = flipped_bits <= 1 && header.batch_length >= stored_length;
            if (flipped_bits == 0 || self.reader.is_boundary(position + header.size() as u64, header.next_offset())?)
                && self.reader.check_crc(position, &header)?.is_ok()
                && (is_explained || self.is_whole(position, &header)?)
            {
                return Ok(Some((header, Some(0))));
            }
        }
        // A length that starts in a lost sector may have become shorter, and then leads into the records.
        let in_first_sector = (position.next_multiple_of(SECTOR_BYTES) - position) as usize;
        let is_length_torn = (LENGTH_AT.start + 1..LENGTH_AT.end).contains(&in_first_sector);
        Ok(as_stored.filter(|(_, flipped)| flipped.is_some() || !is_length_torn))
    }

    /// Returns whether a batch ends with its last record. A compressed stream can go on with frames that have no records,
    /// in which a producer can hide a batch. They start like the next base offset only if that sector is lost.
    fn is_whole(&mut self, position: u64, header: &BatchHeader) -> io::Result<bool> {
        let end = position + header.size() as u64;
        let sector = self.bytes(end - end % SECTOR_BYTES..self.size.min((end + 1).next_multiple_of(SECTOR_BYTES)))?;
        let is_lost = sector.iter().all(|byte| *byte == 0);
        let expected = BatchConstraints { offset: header.next_offset(), ..self.facts.expected };
        let is_followed = self.reader.header(end)?.is_ok_and(|next| validate_header(&next, &expected).is_ok());
        let mut batch = self.bytes(position..end)?.to_vec();
        batch[LENGTH_AT].copy_from_slice(&header.batch_length.to_be_bytes());
        batch[MAGIC_AT] = 2;
        let has_ended = end == self.size || is_followed && !is_lost || header.compression() == Some(Compression::None);
        if !has_ended || self.reader.budget == 0 {
            return Ok(false);
        }
        let size = DecompressedBatch::decompress_and_validate(&batch, DECOMPRESSED_BYTES_MAX).ok().map(|it| it.size());
        // An error does not say how much was decompressed before it.
        self.reader.budget = self.reader.budget.saturating_sub(size.unwrap_or(DECOMPRESSED_BYTES_MAX) as u64);
        Ok(size.is_some())
    }
}
