//! Which batches of a segment's file are sound, although others are not.

use super::{
    LogLoader, SCAN_BYTES,
    validation::{BatchConstraints, validate_batch, validate_header},
};
use crate::{
    batch_reader::BatchReader,
    error::LogError,
    gap_index::{GapEntries, GapIndex},
    segment::Segment,
};
use protocol::{
    ids::{LeaderEpoch, Offset},
    record_batch::{BatchHeader, HEADER_BYTES, MAGIC_AT},
};
use runtime::disk::File;
use std::{cmp::Reverse, collections::VecDeque, io};

/// How much is searched at once for the next batch.
const SEARCH_BYTES: usize = 1 << 20;
/// What seems to be a larger batch must be followed by another one, or the end of the file, before it is read.
const LARGE_BYTES: u64 = 1 << 20;
/// How many runs of sound batches between unreadable ones are compared, the longest first.
const RUNS_MAX: usize = 1_000;

/// Sound batches in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ValidRun {
    pub base_offset: Offset,
    pub next_offset: Offset,
    /// Where they begin and end in the file.
    pub position: u64,
    pub end: u64,
}

impl ValidRun {
    /// None yet, of a segment that begins at this offset.
    pub fn empty(base: Offset) -> Self {
        Self { base_offset: base, next_offset: base, position: 0, end: 0 }
    }
}

/// What is sound in a segment's file.
#[derive(Clone, Debug)]
pub(super) struct SegmentSurvey {
    /// From the file's beginning on; it may be empty.
    pub first: ValidRun,
    /// Behind what is not sound.
    pub rest: Vec<ValidRun>,
    /// How long the file is.
    size: u64,
}

impl SegmentSurvey {
    /// Whether every batch is sound.
    pub fn is_intact(&self) -> bool {
        self.first.end == self.size
    }

    /// From which offset on nothing is missing; nothing where that is not known to be so. What follows the last sound batch of a log is
    /// cut off.
    pub fn gap_end_offset(&self, next_segment: Option<Offset>) -> Option<Offset> {
        let last = self.rest.last().filter(|last| last.end == self.size || next_segment.is_none());
        last.map(|last| last.base_offset).or(next_segment)
    }
}

/// What is known of a segment before it is surveyed.
#[derive(Clone, Copy, Debug)]
pub(super) struct SurveyContext {
    /// The sound batches with which it begins, without the last one.
    pub run: ValidRun,
    /// What the next one must be.
    pub expected: BatchConstraints,
    /// In which leader epoch the next segment begins that has a sound batch.
    pub next_epoch: Option<LeaderEpoch>,
    /// A crash may have torn the last batch, if it is no larger than this.
    pub torn_bytes_max: u64,
    /// The largest batch that may be there.
    pub batch_bytes_max: u64,
    /// Whether offsets are missing between any batches, for the topic is compacted.
    pub compacted: bool,
}

impl LogLoader {
    /// The entries of a segment's gap index as its file has them: recovery checks the batches against those before it writes new ones.
    pub(super) fn stored_gap_entries(&self, segment: &Segment, size: u64) -> Result<GapEntries, LogError> {
        if !self.gaps {
            return Ok(GapEntries::default());
        }
        GapIndex::open(&self.disk, segment.stem())?.entries(segment.stem(), 0..size)
    }

    /// Finds all that is sound in a segment's file of this size.
    pub(super) fn survey(
        &self,
        segment: &Segment,
        size: u64,
        context: &SurveyContext,
    ) -> Result<SegmentSurvey, LogError> {
        let gap_entries = self.stored_gap_entries(segment, size)?;
        let reader = BatchReader::new(segment.file.clone(), size, SCAN_BYTES);
        let (file, window) = (segment.file.clone(), (0, Vec::new()));
        let mut surveyor = Surveyor { reader, file, size, context, gap_entries, window };
        surveyor.survey().map_err(|error| LogError::io("read", segment.path("log"), error))
    }
}

struct Surveyor<'a> {
    reader: BatchReader,
    file: File,
    size: u64,
    context: &'a SurveyContext,
    gap_entries: GapEntries,
    /// A piece of the file, and where it begins.
    window: (u64, Vec<u8>),
}

impl Surveyor<'_> {
    fn survey(&mut self) -> io::Result<SegmentSurvey> {
        let mut expected = self.context.expected;
        let first = self.run(self.context.run, &mut expected)?;
        let (mut rest, mut at, mut is_invalid) = (Vec::new(), first.end, false);
        let mut found = VecDeque::new();
        while at < self.size {
            expected.allow_gaps = true;
            // What is here may only follow a gap.
            let here = if is_invalid { None } else { self.valid_batch_at(at, &expected)? };
            found.retain(|position| *position > at);
            if here.is_none() {
                match found.front() {
                    None => found = self.resume(at, &expected)?.into(),
                    // A batch whose length is right, among those that were found.
                    Some(next) => {
                        let next = *next;
                        if let SkipResult::To(position) = self.skip(at, &expected)?
                            && position < next
                        {
                            found.push_front(position);
                        }
                    }
                }
            }
            let position = if here.is_some() { Some(at) } else { found.pop_front() };
            let Some(position) = position else { break };
            let before = expected;
            let run = self.run(empty_run_at(position, &expected), &mut expected)?;
            is_invalid = run.end == position;
            let is_confirmed =
                !is_invalid && (self.context.compacted || self.is_offset_confirmed(at, &before, &run)?);
            match is_confirmed && !self.is_misdirected_write(&run, &before)? {
                true => rest.push(run),
                false => expected = before,
            }
            at = run.end;
        }
        Ok(SegmentSurvey { first, rest, size: self.size })
    }

    /// Whether a run is a part of the file that was written to another place of it: more that is sound follows, from an earlier offset on.
    fn is_misdirected_write(&mut self, run: &ValidRun, before: &BatchConstraints) -> io::Result<bool> {
        let mut expected = *before;
        let other = self.run(empty_run_at(run.end, before), &mut expected)?;
        let regresses = other.end > other.position && other.base_offset < run.next_offset;
        Ok(regresses && other.end - other.position > run.end - run.position)
    }

    /// Whether something beside a batch's own header says at which offset a run begins: another batch of it, or a neighbour.
    fn is_offset_confirmed(
        &mut self,
        invalid_at: u64,
        expected: &BatchConstraints,
        run: &ValidRun,
    ) -> io::Result<bool> {
        let first = self.header(run.position)?;
        if first.is_some_and(|first| run.position + (first.size() as u64) < run.end) {
            return Ok(true);
        }
        let follows = match run.end == self.size {
            true => self.context.expected.next == Some(run.next_offset),
            false => self.header(run.end)?.is_some_and(|next| next.base_offset == run.next_offset),
        };
        let continues = |before: BatchHeader| {
            let counts = [before.last_offset_delta.saturating_add(1), before.record_count];
            let ends = counts.map(|count| expected.offset.plus(i64::from(count)));
            ends.contains(&run.base_offset) || before.next_offset() == run.base_offset
        };
        Ok(follows || self.header(invalid_at)?.is_some_and(continues))
    }

    /// The sound batches that continue a run.
    fn run(&mut self, mut run: ValidRun, expected: &mut BatchConstraints) -> io::Result<ValidRun> {
        let initial_end = run.end;
        let (mut before, mut is_exact) = ((run, *expected), false);
        while let Some(header) = self.valid_batch_at(run.end, expected)? {
            (before, is_exact) = ((run, *expected), header.base_offset == expected.offset);
            if run.end == run.position {
                run.base_offset = header.base_offset;
            }
            (run.next_offset, run.end) = (header.next_offset(), run.end + header.size() as u64);
            (expected.offset, expected.last_epoch) = (header.next_offset(), Some(header.leader_epoch));
            expected.allow_gaps &= self.context.compacted || self.context.expected.allow_gaps && run.position == 0;
        }
        if run.end > initial_end && self.is_last_batch_corrupt(run.end, expected, (&before.1, is_exact))? {
            (run, *expected) = before;
        }
        Ok(run)
    }

    /// Whether what lies at a position follows what was there before the last batch, and not that batch: its offset and its leader
    /// epoch are not under its CRC, and one of them rotted. Not its offset, if that is exactly where the batch before it ends.
    fn is_last_batch_corrupt(
        &mut self,
        position: u64,
        last: &BatchConstraints,
        (before, is_exact): (&BatchConstraints, bool),
    ) -> io::Result<bool> {
        if position == self.size {
            let next = self.context.next_epoch;
            return Ok(next.is_some() && last.last_epoch > next && before.last_epoch <= next);
        }
        let found = self.valid_batch_at(position, &BatchConstraints { allow_gaps: true, ..*before })?;
        let regresses = |header: BatchHeader| {
            !is_exact && header.base_offset < last.offset || Some(header.leader_epoch) < last.last_epoch
        };
        Ok(found.is_some_and(regresses))
    }

    fn valid_batch_at(&mut self, position: u64, expected: &BatchConstraints) -> io::Result<Option<BatchHeader>> {
        if position >= self.size {
            return Ok(None);
        }
        let header = self.reader.header(position)?;
        let is_plausible = header.is_ok_and(|header| {
            validate_header(&header, expected).is_ok() && self.gap_entries.check(&header, position).is_ok()
        });
        if !is_plausible {
            return Ok(None);
        }
        Ok(self.reader.batch(position)?.and_then(|(header, batch)| validate_batch(&header, batch, expected)).ok())
    }

    /// Where sound batches begin again behind one that is not: by its length, where that is right, or else by looking for them, up to
    /// those from which lengths lead to the end of the file.
    fn resume(&mut self, invalid_at: u64, expected: &BatchConstraints) -> io::Result<Vec<u64>> {
        match self.skip(invalid_at, expected)? {
            SkipResult::To(position) => return Ok(vec![position]),
            SkipResult::ToEnd => return Ok(Vec::new()),
            SkipResult::Torn(next_offset) => {
                let expected = BatchConstraints { offset: next_offset, ..*expected };
                return Ok(self.resume_exactly(invalid_at, &expected)?.into_iter().collect());
            }
            SkipResult::NotFound => {}
        }
        let (mut from, mut islands) = (invalid_at + 1, Vec::new());
        while let Some(position) = self.search(from, expected)? {
            if !self.may_be_batch(position)? {
                from = position + 1;
                continue;
            }
            let (run, reaches_end) = self.follow(position, expected)?;
            if reaches_end {
                let mut found = consistent_runs(islands, run.base_offset);
                found.push(position);
                return Ok(found);
            }
            from = run.end.max(position + 1);
            if run.end > position {
                islands.push(run);
            }
        }
        // Nothing else contradicts what lies within a record here, but its length.
        islands.retain(|run| run.end - run.position > self.context.batch_bytes_max);
        Ok(consistent_runs(islands, Offset(i64::MAX)))
    }

    /// Whether what seems to be a batch is worth reading: records may hold any number of headers, each of which says that it is large.
    fn may_be_batch(&mut self, position: u64) -> io::Result<bool> {
        let Some(header) = self.header(position)? else { return Ok(false) };
        let end = position + header.size() as u64;
        Ok(header.size() as u64 <= LARGE_BYTES || end == self.size || end < self.size && self.header(end)?.is_some())
    }

    /// Where a batch seems to be cut off by the end of the file: if its length rotted, the batch after it is there, and the whole file
    /// is sound from there on.
    fn resume_exactly(&mut self, invalid_at: u64, expected: &BatchConstraints) -> io::Result<Option<u64>> {
        let (mut from, expected) = (invalid_at + 1, BatchConstraints { allow_gaps: false, ..*expected });
        while let Some(position) = self.search(from, &expected)? {
            let run = self.run(empty_run_at(position, &expected), &mut expected.clone())?;
            if run.end == self.size {
                return Ok(Some(position));
            }
            from = run.end.max(position + 1);
        }
        Ok(None)
    }

    /// Goes by the lengths of unsound batches to the next that is sound.
    fn skip(&mut self, invalid_at: u64, expected: &BatchConstraints) -> io::Result<SkipResult> {
        let mut at = invalid_at;
        while let Some(header) = self.header(at)? {
            at += header.size() as u64;
            if at == self.size {
                return Ok(SkipResult::ToEnd);
            }
            if at > self.size && self.size - invalid_at <= self.context.torn_bytes_max {
                return Ok(SkipResult::Torn(header.next_offset()));
            }
            if self.valid_batch_at(at, expected)?.is_some() {
                return Ok(SkipResult::To(at));
            }
        }
        Ok(SkipResult::NotFound)
    }

    /// Follows sound batches, and unsound ones by their lengths. Answers how far that went, and whether to the end of the file: what
    /// only looks like a batch lies within a record, and leads nowhere.
    fn follow(&mut self, position: u64, expected: &BatchConstraints) -> io::Result<(ValidRun, bool)> {
        let (mut at, mut expected) = (position, *expected);
        let mut followed = empty_run_at(position, &expected);
        loop {
            let run = self.run(empty_run_at(at, &expected), &mut expected)?;
            if followed.end == position {
                followed.base_offset = run.base_offset;
            }
            (followed.end, followed.next_offset) = (run.end, run.next_offset);
            if run.end == self.size {
                return Ok((followed, true));
            }
            match self.skip(run.end, &expected)? {
                SkipResult::To(position) => at = position,
                SkipResult::ToEnd | SkipResult::Torn(_) => return Ok((ValidRun { end: self.size, ..followed }, true)),
                SkipResult::NotFound => return Ok((followed, false)),
            }
        }
    }

    fn header(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        if position + HEADER_BYTES as u64 > self.size {
            return Ok(None);
        }
        let mut bytes = [0; HEADER_BYTES];
        self.file.read_exact_at(&mut bytes, position)?;
        Ok(BatchHeader::parse(&bytes).ok())
    }

    /// The next position at which a batch might begin: with the right magic and an offset that may follow.
    fn search(&mut self, from: u64, expected: &BatchConstraints) -> io::Result<Option<u64>> {
        let highest = expected.next.unwrap_or(expected.first.plus(i64::from(i32::MAX)));
        let mut from = from;
        while from + HEADER_BYTES as u64 <= self.size {
            let (begin, bytes) = &mut self.window;
            if from < *begin || from + HEADER_BYTES as u64 > *begin + bytes.len() as u64 {
                bytes.resize((self.size - from).min(SEARCH_BYTES as u64) as usize, 0);
                self.file.read_exact_at(bytes, from)?;
                *begin = from;
            }
            let found = bytes[(from - *begin) as usize..].windows(HEADER_BYTES).position(|window| {
                let offset = window.first_chunk().map_or(-1, |offset| i64::from_be_bytes(*offset));
                window[MAGIC_AT] == 2 && (expected.offset.0..highest.0).contains(&offset)
            });
            if let Some(found) = found {
                return Ok(Some(from + found as u64));
            }
            from = *begin + (bytes.len() - HEADER_BYTES + 1) as u64;
        }
        Ok(None)
    }
}

/// Where the runs begin that can all be true, before an offset: what only looks like batches has offsets that others have, and the longer
/// ones are believed.
fn consistent_runs(mut runs: Vec<ValidRun>, before: Offset) -> Vec<u64> {
    runs.retain(|run| run.next_offset <= before);
    runs.sort_by_key(|run| (Reverse(run.end - run.position), run.position));
    let mut accepted: Vec<ValidRun> = Vec::new();
    for run in runs.into_iter().take(RUNS_MAX) {
        let precedes =
            |one: &ValidRun, other: &ValidRun| one.end <= other.position && one.next_offset <= other.base_offset;
        if accepted.iter().all(|other| precedes(&run, other) || precedes(other, &run)) {
            accepted.push(run);
        }
    }
    let mut positions: Vec<u64> = accepted.iter().map(|run| run.position).collect();
    positions.sort_unstable();
    positions
}

/// A run that begins at a position.
fn empty_run_at(position: u64, expected: &BatchConstraints) -> ValidRun {
    ValidRun { base_offset: expected.offset, next_offset: expected.offset, position, end: position }
}

/// Where the lengths of unsound batches lead.
enum SkipResult {
    /// To a sound one here.
    To(u64),
    /// To the end of the file.
    ToEnd,
    /// Past the end of the file, with a batch after which this offset follows: a crash may have torn it.
    Torn(Offset),
    NotFound,
}
