//! The verifying scan of a segment file, which divides it into intact batches and damaged ranges.
//!
//! After an invalid batch, the scan continues where that batch's length or the offset index leads. It does not search for
//! batches, because a producer can put one into a record. A damaged length or magic therefore hides the intact batches up to
//! the next index entry, which count as damaged too. The index of the active segment is stored only at a clean shutdown,
//! so after a crash it can hide the rest of that segment.

mod validation;

pub(crate) use validation::BatchConstraints;

use crate::{batch_reader::BatchReader, gap_index::GapEntries, leader_epochs::LeaderEpochs, segment::Damage};
use protocol::{
    ids::Offset,
    record_batch::{BatchHeader, check_crc},
};
use runtime::disk::File;
use std::{io, ops::Range};
use validation::validate_header;

/// The read size of a scan, in bytes.
const SCAN_BYTES: usize = 1 << 20;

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
        let from = self.position;
        let expected = self.facts.expected;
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
                self.position = position;
                self.facts.expected.offset = offset;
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
        let header = self.reader.header(start)?.ok();
        Ok(header.filter(|header| start + header.size() as u64 == end))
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
        let next = if after == self.size { self.facts.following } else { self.reader.header(after)?.ok() };
        let epoch_min = expected.last_epoch.max(listed.filter(|listed| *listed < header.leader_epoch));
        let fits = |next: &BatchHeader| next.base_offset > expected.offset && Some(next.leader_epoch) >= epoch_min;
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
        // Whether all of them have a valid CRC, so that only their offsets or leader epochs are wrong.
        let mut are_whole = true;
        let has_gaps = self.facts.expected.allow_gaps;
        loop {
            let skipped = self.reader.header(position)?.ok();
            are_whole = are_whole && self.has_valid_crc(position)?;
            let indexed = self.facts.indexed.iter().copied().find(|indexed| *indexed > position);
            let by_length = skipped.map(|header| position + header.size() as u64);
            let Some(next) = by_length.into_iter().chain(indexed).min().filter(|next| *next < self.size) else {
                return Ok(None);
            };
            position = next;
            let skipped = skipped.filter(|_| by_length == Some(next));
            are_whole &= skipped.is_some();
            ends = ends.zip(skipped).map(|(ends, header)| {
                let [by_range, by_count] = if has_gaps { [header.base_offset; 2] } else { ends };
                let by_range = by_range.0.saturating_add(i64::from(header.last_offset_delta) + 1);
                let by_count = by_count.0.saturating_add(header.record_count.into());
                [Offset(by_range), Offset(by_count)]
            });
            let Ok(header) = self.verify(position, &expected)? else { continue };
            // The damage may reach into the base offset of this batch, so that needs a second source.
            let continues_skipped = ends.is_some_and(|ends| ends.contains(&header.base_offset));
            // The batches of a misdirected write are whole, and confirm each other.
            let may_start_elsewhere =
                if are_whole { has_gaps } else { self.is_base_offset_confirmed(&header, position)? };
            if continues_skipped || may_start_elsewhere {
                return Ok(Some((position, header.base_offset)));
            }
        }
    }

    fn has_valid_crc(&mut self, position: u64) -> io::Result<bool> {
        let batch = self.reader.batch(position)?;
        Ok(batch.is_ok_and(|(header, bytes)| check_crc(&header, bytes).is_ok()))
    }

    /// Returns whether the gap index or what follows the batch at `position` confirms its base offset.
    fn is_base_offset_confirmed(&mut self, header: &BatchHeader, position: u64) -> io::Result<bool> {
        let after = position + header.size() as u64;
        let next_offset = match self.reader.header(after)? {
            Ok(following) => Some(following.base_offset),
            Err(_) if after == self.size => self.facts.expected.next,
            Err(_) => None,
        };
        Ok(next_offset == Some(header.next_offset()) || self.facts.gap_entries.confirms(header, position))
    }
}
