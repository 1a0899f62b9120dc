//! Which batches of a segment's file are sound, although others are not.

use super::{
    Loading, SCAN_BYTES,
    soundness::{Expected, fits, sound},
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
pub(super) struct Run {
    pub base_offset: Offset,
    pub next_offset: Offset,
    /// Where they begin and end in the file.
    pub position: u64,
    pub end: u64,
}

impl Run {
    /// None yet, of a segment that begins at this offset.
    pub fn none(base: Offset) -> Self {
        Self { base_offset: base, next_offset: base, position: 0, end: 0 }
    }
}

/// What is sound in a segment's file.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    /// From the file's beginning on; it may be empty.
    pub first: Run,
    /// Behind what is not sound.
    pub rest: Vec<Run>,
    /// How long the file is.
    size: u64,
}

impl Survey {
    /// Whether every batch is sound.
    pub fn is_whole(&self) -> bool {
        self.first.end == self.size
    }

    /// From which offset on nothing is missing; nothing where that is not known to be so. What follows the last sound batch of a log is
    /// cut off.
    pub fn sound_again_at(&self, next_segment: Option<Offset>) -> Option<Offset> {
        let last = self.rest.last().filter(|last| last.end == self.size || next_segment.is_none());
        last.map(|last| last.base_offset).or(next_segment)
    }
}

/// What is known of a segment before it is surveyed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Known {
    /// The sound batches with which it begins, without the last one.
    pub run: Run,
    /// What the next one must be.
    pub expected: Expected,
    /// In which leader epoch the next segment begins that has a sound batch.
    pub next_epoch: Option<LeaderEpoch>,
    /// A crash may have torn the last batch, if it is no larger than this.
    pub torn_bytes_max: u64,
    /// The largest batch that may be there.
    pub batch_bytes_max: u64,
    /// Whether offsets are missing between any batches, for the topic is compacted.
    pub compacted: bool,
}

impl Loading {
    /// The entries of a segment's gap index as its file has them: recovery checks the batches against those before it writes new ones.
    pub(super) fn stored_gap_entries(&self, segment: &Segment, size: u64) -> Result<GapEntries, LogError> {
        if !self.gaps {
            return Ok(GapEntries::default());
        }
        GapIndex::open(&self.disk, segment.stem())?.entries(segment.stem(), 0..size)
    }

    /// Finds all that is sound in a segment's file of this size.
    pub(super) fn survey(&self, segment: &Segment, size: u64, known: &Known) -> Result<Survey, LogError> {
        let gap_entries = self.stored_gap_entries(segment, size)?;
        let reader = BatchReader::new(segment.file.clone(), size, SCAN_BYTES);
        let (file, window) = (segment.file.clone(), (0, Vec::new()));
        let mut surveyor = Surveyor { reader, file, size, known, gap_entries, window };
        surveyor.survey().map_err(|error| LogError::io("read", segment.path("log"), error))
    }
}

struct Surveyor<'a> {
    reader: BatchReader,
    file: File,
    size: u64,
    known: &'a Known,
    gap_entries: GapEntries,
    /// A piece of the file, and where it begins.
    window: (u64, Vec<u8>),
}

impl Surveyor<'_> {
    fn survey(&mut self) -> io::Result<Survey> {
        let mut expected = self.known.expected;
        let first = self.run(self.known.run, &mut expected)?;
        let (mut rest, mut at, mut is_unsound) = (Vec::new(), first.end, false);
        let mut found = VecDeque::new();
        while at < self.size {
            expected.gaps = true;
            // What is here may only follow a gap.
            let here = if is_unsound { None } else { self.sound_at(at, &expected)? };
            found.retain(|position| *position > at);
            if here.is_none() {
                match found.front() {
                    None => found = self.resume(at, &expected)?.into(),
                    // A batch whose length is right, among those that were found.
                    Some(next) => {
                        let next = *next;
                        if let Skipped::To(position) = self.skip(at, &expected)?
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
            let run = self.run(begun(position, &expected), &mut expected)?;
            is_unsound = run.end == position;
            let is_right = !is_unsound && (self.known.compacted || self.is_placed(at, &before, &run)?);
            match is_right && !self.is_copy(&run, &before)? {
                true => rest.push(run),
                false => expected = before,
            }
            at = run.end;
        }
        Ok(Survey { first, rest, size: self.size })
    }

    /// Whether a run is a part of the file that was written to another place of it: more that is sound follows, from an earlier offset on.
    fn is_copy(&mut self, run: &Run, before: &Expected) -> io::Result<bool> {
        let mut expected = *before;
        let other = self.run(begun(run.end, before), &mut expected)?;
        let goes_back = other.end > other.position && other.base_offset < run.next_offset;
        Ok(goes_back && other.end - other.position > run.end - run.position)
    }

    /// Whether something beside a batch's own header says at which offset a run begins: another batch of it, or a neighbour.
    fn is_placed(&mut self, unsound: u64, expected: &Expected, run: &Run) -> io::Result<bool> {
        let first = self.header(run.position)?;
        if first.is_some_and(|first| run.position + (first.size() as u64) < run.end) {
            return Ok(true);
        }
        let follows = match run.end == self.size {
            true => self.known.expected.next == Some(run.next_offset),
            false => self.header(run.end)?.is_some_and(|next| next.base_offset == run.next_offset),
        };
        let continues = |before: BatchHeader| {
            let counts = [before.last_offset_delta.saturating_add(1), before.record_count];
            let ends = counts.map(|count| expected.offset.plus(i64::from(count)));
            ends.contains(&run.base_offset) || before.next_offset() == run.base_offset
        };
        Ok(follows || self.header(unsound)?.is_some_and(continues))
    }

    /// The sound batches that continue a run.
    fn run(&mut self, mut run: Run, expected: &mut Expected) -> io::Result<Run> {
        let begun = run.end;
        let (mut before, mut is_exact) = ((run, *expected), false);
        while let Some(header) = self.sound_at(run.end, expected)? {
            (before, is_exact) = ((run, *expected), header.base_offset == expected.offset);
            if run.end == run.position {
                run.base_offset = header.base_offset;
            }
            (run.next_offset, run.end) = (header.next_offset(), run.end + header.size() as u64);
            (expected.offset, expected.last_epoch) = (header.next_offset(), Some(header.leader_epoch));
            expected.gaps &= self.known.compacted || self.known.expected.gaps && run.position == 0;
        }
        if run.end > begun && self.follows_better(run.end, expected, (&before.1, is_exact))? {
            (run, *expected) = before;
        }
        Ok(run)
    }

    /// Whether what lies at a position follows what was there before the last batch, and not that batch: its offset and its leader
    /// epoch are not under its CRC, and one of them rotted. Not its offset, if that is exactly where the batch before it ends.
    fn follows_better(
        &mut self,
        position: u64,
        last: &Expected,
        (before, is_exact): (&Expected, bool),
    ) -> io::Result<bool> {
        if position == self.size {
            let next = self.known.next_epoch;
            return Ok(next.is_some() && last.last_epoch > next && before.last_epoch <= next);
        }
        let found = self.sound_at(position, &Expected { gaps: true, ..*before })?;
        let goes_back = |header: BatchHeader| {
            !is_exact && header.base_offset < last.offset || Some(header.leader_epoch) < last.last_epoch
        };
        Ok(found.is_some_and(goes_back))
    }

    fn sound_at(&mut self, position: u64, expected: &Expected) -> io::Result<Option<BatchHeader>> {
        if position >= self.size {
            return Ok(None);
        }
        let header = self.reader.header(position)?;
        let is_promising = header
            .is_ok_and(|header| fits(&header, expected).is_ok() && self.gap_entries.check(&header, position).is_ok());
        if !is_promising {
            return Ok(None);
        }
        Ok(self.reader.batch(position)?.and_then(|(header, batch)| sound(&header, batch, expected)).ok())
    }

    /// Where sound batches begin again behind one that is not: by its length, where that is right, or else by looking for them, up to
    /// those from which lengths lead to the end of the file.
    fn resume(&mut self, unsound: u64, expected: &Expected) -> io::Result<Vec<u64>> {
        match self.skip(unsound, expected)? {
            Skipped::To(position) => return Ok(vec![position]),
            Skipped::ToEnd => return Ok(Vec::new()),
            Skipped::Torn(next_offset) => {
                let expected = Expected { offset: next_offset, ..*expected };
                return Ok(self.resume_exactly(unsound, &expected)?.into_iter().collect());
            }
            Skipped::Nowhere => {}
        }
        let (mut from, mut islands) = (unsound + 1, Vec::new());
        while let Some(position) = self.search(from, expected)? {
            if !self.may_be_batch(position)? {
                from = position + 1;
                continue;
            }
            let (run, reaches_end) = self.follow(position, expected)?;
            if reaches_end {
                let mut found = consistent(islands, run.base_offset);
                found.push(position);
                return Ok(found);
            }
            from = run.end.max(position + 1);
            if run.end > position {
                islands.push(run);
            }
        }
        // Nothing else contradicts what lies within a record here, but its length.
        islands.retain(|run| run.end - run.position > self.known.batch_bytes_max);
        Ok(consistent(islands, Offset(i64::MAX)))
    }

    /// Whether what seems to be a batch is worth reading: records may hold any number of headers, each of which says that it is large.
    fn may_be_batch(&mut self, position: u64) -> io::Result<bool> {
        let Some(header) = self.header(position)? else { return Ok(false) };
        let end = position + header.size() as u64;
        Ok(header.size() as u64 <= LARGE_BYTES || end == self.size || end < self.size && self.header(end)?.is_some())
    }

    /// Where a batch seems to be cut off by the end of the file: if its length rotted, the batch after it is there, and the whole file
    /// is sound from there on.
    fn resume_exactly(&mut self, unsound: u64, expected: &Expected) -> io::Result<Option<u64>> {
        let (mut from, expected) = (unsound + 1, Expected { gaps: false, ..*expected });
        while let Some(position) = self.search(from, &expected)? {
            let run = self.run(begun(position, &expected), &mut expected.clone())?;
            if run.end == self.size {
                return Ok(Some(position));
            }
            from = run.end.max(position + 1);
        }
        Ok(None)
    }

    /// Goes by the lengths of unsound batches to the next that is sound.
    fn skip(&mut self, unsound: u64, expected: &Expected) -> io::Result<Skipped> {
        let mut at = unsound;
        while let Some(header) = self.header(at)? {
            at += header.size() as u64;
            if at == self.size {
                return Ok(Skipped::ToEnd);
            }
            if at > self.size && self.size - unsound <= self.known.torn_bytes_max {
                return Ok(Skipped::Torn(header.next_offset()));
            }
            if self.sound_at(at, expected)?.is_some() {
                return Ok(Skipped::To(at));
            }
        }
        Ok(Skipped::Nowhere)
    }

    /// Follows sound batches, and unsound ones by their lengths. Answers how far that went, and whether to the end of the file: what
    /// only looks like a batch lies within a record, and leads nowhere.
    fn follow(&mut self, position: u64, expected: &Expected) -> io::Result<(Run, bool)> {
        let (mut at, mut expected) = (position, *expected);
        let mut followed = begun(position, &expected);
        loop {
            let run = self.run(begun(at, &expected), &mut expected)?;
            if followed.end == position {
                followed.base_offset = run.base_offset;
            }
            (followed.end, followed.next_offset) = (run.end, run.next_offset);
            if run.end == self.size {
                return Ok((followed, true));
            }
            match self.skip(run.end, &expected)? {
                Skipped::To(position) => at = position,
                Skipped::ToEnd | Skipped::Torn(_) => return Ok((Run { end: self.size, ..followed }, true)),
                Skipped::Nowhere => return Ok((followed, false)),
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
    fn search(&mut self, from: u64, expected: &Expected) -> io::Result<Option<u64>> {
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
fn consistent(mut runs: Vec<Run>, before: Offset) -> Vec<u64> {
    runs.retain(|run| run.next_offset <= before);
    runs.sort_by_key(|run| (Reverse(run.end - run.position), run.position));
    let mut believed: Vec<Run> = Vec::new();
    for run in runs.into_iter().take(RUNS_MAX) {
        let precedes = |one: &Run, other: &Run| one.end <= other.position && one.next_offset <= other.base_offset;
        if believed.iter().all(|other| precedes(&run, other) || precedes(other, &run)) {
            believed.push(run);
        }
    }
    let mut positions: Vec<u64> = believed.iter().map(|run| run.position).collect();
    positions.sort_unstable();
    positions
}

/// A run that begins at a position.
fn begun(position: u64, expected: &Expected) -> Run {
    Run { base_offset: expected.offset, next_offset: expected.offset, position, end: position }
}

/// Where the lengths of unsound batches lead.
enum Skipped {
    /// To a sound one here.
    To(u64),
    /// To the end of the file.
    ToEnd,
    /// Past the end of the file, with a batch after which this offset follows: a crash may have torn it.
    Torn(Offset),
    Nowhere,
}
