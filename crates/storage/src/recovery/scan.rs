//! The log recovery scan: validates batches up to the first torn write, and distinguishes torn writes from corruption.
//!
//! gregor's cleaner leaves no offset gap between two segments. After a crash, such a gap means that the records never
//! reached the device.
//!
//! **Limitation.** Kafka's cleaner does leave such gaps. In a log that Kafka compacted, they count as compaction only
//! below the recovery point, so shut Kafka down cleanly before gregor takes over its files.

use super::{
    LogLoader, SCAN_BYTES,
    corruption::{LoadError, LogDefect},
    epochs::{assign_epoch, assign_epochs_in_gap},
    remove_if_present,
    survey::{SegmentSurvey, SurveyContext, ValidRun},
    validation::{BatchConstraints, validate_batch},
};
use crate::{
    batch_reader::BatchReader,
    error::LogError,
    event::LogEvent,
    gap_index::GAP_INDEX,
    leader_epochs::LeaderEpochs,
    segment::{BatchBoundary, Segment, stem, suffixes},
    transaction_index::TXN_CHECKSUM,
};
use protocol::{
    ids::{LeaderEpoch, Offset},
    record_batch::{BatchHeader, HEADER_BYTES, is_legacy_message},
};
use runtime::disk::OpenMode;

/// The assumed maximum size of a message in a legacy format (v0 or v1).
const LEGACY_BYTES_MAX: u64 = 16 << 20;
/// The assumed maximum size of a torn batch, unless `max.message.bytes` is larger.
const TORN_BYTES_MIN: u64 = 1 << 20;

impl LogLoader {
    /// Validates the given segments batch by batch, and truncates a torn write at the end of the log.
    ///
    /// # Errors
    /// `Corrupt` if valid data follows an invalid batch, or if the invalid batch had been durable.
    pub(super) fn scan(&mut self, bases: &[Offset], stored: Option<&LeaderEpochs>) -> Result<(), LoadError> {
        let Some(first) = bases.first() else { return Ok(()) };
        // The leader epochs of the scanned range are rebuilt from its batches, and from the checkpoint for offset gaps.
        if self.segments.is_empty() {
            self.epochs.clear();
        } else {
            self.epochs.truncate_from_end(*first);
        }
        let (mut end, mut previous_end) = (*first, *first);
        for (at, base) in bases.iter().enumerate() {
            if !self.is_contiguous(end, *base) {
                if self.has_valid_batch(&bases[at..])? {
                    return Err(LogDefect::Missing { from: end, to: Some(*base) }.into());
                }
                return self.drop_segments(&bases[at..]);
            }
            if let Some(mut closed) = self.segments.pop_if(|closed| closed.base_offset >= *first) {
                self.close_segment(&mut closed, *base)?;
                self.segments.push(closed);
            }
            let mut segment = Segment::open(&self.disk, &self.directory, *base, OpenMode::Existing, self.now)?;
            let size = segment.size;
            let after = &bases[at + 1..];
            let context = self.scan_segment(&mut segment, after, stored, &mut previous_end)?;
            self.discard_transaction_index(&mut segment);
            let truncated_bytes = size - segment.size;
            if truncated_bytes > 0 || context.next_epoch.is_some() && context.next_epoch < self.latest_epoch() {
                self.classify(&segment, size, &context, after)?;
            }
            end = segment.end_offset;
            if let Some(next) = next_after_empty(&segment, after) {
                self.check_empty_segment(*base, next)?;
            }
            self.truncated_bytes += truncated_bytes;
            self.segments.push(segment);
            if truncated_bytes > 0 {
                return self.drop_segments(after);
            }
        }
        Ok(())
    }

    /// Returns whether a segment may start at `base` if the previous one ends at `end`. Kafka's cleaner leaves gaps
    /// between segments. Such a gap is rejected above the recovery point, where the data may never have been durable,
    /// and if it contains an orphaned index file, which indicates a lost segment.
    pub(super) fn is_contiguous(&self, end: Offset, base: Offset) -> bool {
        if base == end || self.missing.iter().any(|gap| gap.from == end && gap.to == base) {
            return true;
        }
        // Kafka does not delete gregor's own files when it deletes a segment.
        let is_lost = |(index_base, path): &(Offset, String)| {
            (end..base).contains(index_base) && !path.ends_with(GAP_INDEX) && !path.ends_with(TXN_CHECKSUM)
        };
        if base < end || !(self.config.compacts || self.compacted_by_kafka) || self.orphans.iter().any(is_lost) {
            return false;
        }
        runtime::mutated!("lost-data-as-compaction-gap", self.is_clean || base <= self.recovery_point, true)
    }

    /// Classifies a segment that has an invalid batch, or whose last batch does not fit before the next segment.
    /// Returns `Ok` for a torn write at the end of the log, and otherwise the defect to repair.
    fn classify(
        &self,
        segment: &Segment,
        size: u64,
        context: &SurveyContext,
        after: &[Offset],
    ) -> Result<(), LoadError> {
        let (base, next) = (segment.base_offset, after.first().copied());
        let survey = self.survey(segment, size, context)?;
        if self.is_compacted(segment, size, context, &survey)? {
            return Err(LogDefect::Compacted.into());
        }
        if survey.is_intact() {
            return Ok(());
        }
        self.check_format(segment, &survey)?;
        if let Some(next) = next
            && let Some(defect) = self.resolve_overlap(segment, size, &survey.first, (next, &after[1..]))?
        {
            return Err(defect.into());
        }
        // After a truncation the recovery point may be too high for the last segment.
        let was_durable = self.is_clean || next.is_some() && segment.end_offset < self.recovery_point;
        if was_durable || !survey.rest.is_empty() || self.has_valid_batch(after)? {
            return Err(LogDefect::Corrupt { base, survey, next, was_durable }.into());
        }
        Ok(())
    }

    /// Reports an empty closed segment as missing records, unless that gap is already recorded. The cleaner never
    /// produces an empty segment.
    pub(super) fn check_empty_segment(&self, base: Offset, next: Offset) -> Result<(), LoadError> {
        match self.missing.iter().any(|gap| gap.from == base && gap.to == next) {
            true => Ok(()),
            false => Err(LogDefect::Missing { from: base, to: Some(next) }.into()),
        }
    }

    /// Rejects a segment in a message format from before Kafka 0.11. It is not corrupt, so it must not be repaired.
    pub(super) fn check_format(&self, segment: &Segment, survey: &SegmentSurvey) -> Result<(), LogError> {
        let mut first = Vec::new();
        if survey.first.end == 0 {
            first.resize(segment.file.len().unwrap_or(0).min(LEGACY_BYTES_MAX) as usize, 0);
            segment
                .file
                .read_exact_at(&mut first, 0)
                .map_err(|error| LogError::io("read", segment.path("log"), error))?;
        }
        match is_legacy_message(&first) {
            true => Err(crate::segment::corrupt(
                segment.stem(),
                0,
                "the message format is from before Kafka 0.11 and is not supported",
            )),
            false => Ok(()),
        }
    }

    /// Returns whether a segment, whose survey without offset gaps is `strict`, is valid except for such gaps. Kafka
    /// does not mark a log as compacted, so this must be inferred. The base offset after the first gap may be corrupt,
    /// so a later batch, the next segment or a producer snapshot must show that it fits.
    pub(super) fn is_compacted(
        &self,
        segment: &Segment,
        size: u64,
        context: &SurveyContext,
        strict: &SegmentSurvey,
    ) -> Result<bool, LogError> {
        if self.gaps || strict.is_intact() {
            return Ok(false);
        }
        let expected = BatchConstraints { allow_gaps: true, ..context.expected };
        let survey = self.survey(segment, size, &SurveyContext { expected, compacted: true, ..*context })?;
        let after_gap = segment.headers(strict.first.end, size).next().ok().flatten();
        let fits = after_gap.is_some_and(|(header, position)| position + (header.size() as u64) < size)
            || expected.next.is_some()
            || self.snapshots.contains(&survey.first.next_offset);
        Ok(survey.is_intact() && fits)
    }

    /// Resolves an overlap, in which a segment has valid batches past the base offset of the next segment. If the next
    /// segment is newer or covers the same offsets, a crash undid a truncation and the next segment wins. Otherwise the
    /// next segment is misplaced.
    pub(super) fn resolve_overlap(
        &self,
        segment: &Segment,
        size: u64,
        bounded: &ValidRun,
        (next, after): (Offset, &[Offset]),
    ) -> Result<Option<LogDefect>, LogError> {
        let initial = self.initial_context(segment.base_offset, None);
        let expected = BatchConstraints { offset: bounded.next_offset, allow_gaps: false, ..initial.expected };
        let unbounded = self.survey(segment, size, &SurveyContext { run: *bounded, expected, ..initial })?.first;
        // No overlap: the batches in between are corrupt, for example in their leader epoch, which the CRC does not
        // cover.
        if unbounded.end <= bounded.end || unbounded.next_offset <= next {
            return Ok(None);
        }
        let other = Segment::open(&self.disk, &self.directory, next, OpenMode::Existing, self.now)?;
        let next_run = self.survey(&other, other.size, &self.initial_context(next, after.first().copied()))?.first;
        let mut reader = BatchReader::new(segment.file.clone(), size, HEADER_BYTES);
        let superseded =
            reader.header(bounded.end).map_err(|error| LogError::io("read", segment.path("log"), error))?;
        let is_newer = superseded
            .is_ok_and(|header| self.first_epoch(next).is_ok_and(|next_run| next_run > Some(header.leader_epoch)));
        let continues = bounded.next_offset == next && next_run.end > 0 && next_run.base_offset == next;
        Ok(Some(match continues && (is_newer || next_run.next_offset >= unbounded.next_offset) {
            true => LogDefect::Superseded { base: segment.base_offset, position: bounded.end },
            false => LogDefect::Misplaced(next),
        }))
    }

    fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest().map(|entry| entry.leader_epoch)
    }

    /// Returns the survey context for a segment of which only the base offset is known.
    pub(super) fn initial_context(&self, base: Offset, next: Option<Offset>) -> SurveyContext {
        let expected = BatchConstraints { offset: base, first: base, next, last_epoch: None, allow_gaps: self.gaps };
        let batch_bytes_max = TORN_BYTES_MIN.max(self.config.max_message_bytes as u64);
        SurveyContext {
            run: ValidRun::empty(base),
            expected,
            next_epoch: None,
            torn_bytes_max: 0,
            batch_bytes_max,
            compacted: self.gaps,
            moved_at: None,
        }
    }

    /// Returns the leader epoch of a segment's first batch, if that batch is valid.
    fn first_epoch(&self, base: Offset) -> Result<Option<LeaderEpoch>, LogError> {
        let segment = Segment::open(&self.disk, &self.directory, base, OpenMode::Existing, self.now)?;
        let mut reader = BatchReader::new(segment.file.clone(), segment.size, HEADER_BYTES);
        let expected = BatchConstraints { allow_gaps: true, ..self.initial_context(base, None).expected };
        let read = reader.batch(0).map_err(|error| LogError::io("read", segment.path("log"), error))?;
        Ok(read
            .ok()
            .and_then(|(header, batch)| validate_batch(&header, batch, &expected).ok())
            .map(|header| header.leader_epoch))
    }

    /// Returns whether any of the given segments contains a valid batch.
    fn has_valid_batch(&self, bases: &[Offset]) -> Result<bool, LogError> {
        for (at, base) in bases.iter().enumerate() {
            let segment = Segment::open(&self.disk, &self.directory, *base, OpenMode::Existing, self.now)?;
            let context = self.initial_context(*base, bases.get(at + 1).copied());
            let expected = BatchConstraints { allow_gaps: true, ..context.expected };
            let survey = self.survey(&segment, segment.size, &SurveyContext { expected, ..context })?;
            if survey.first.end > 0 || !survey.rest.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes segments that contain no valid batch.
    fn drop_segments(&mut self, bases: &[Offset]) -> Result<(), LoadError> {
        for base in bases {
            let path = format!("{}.log", stem(&self.directory, *base));
            let file = self.disk.open(&path, OpenMode::Existing).map_err(|error| LogError::io("open", &path, error))?;
            let size = file.len().map_err(|error| LogError::io("measure", &path, error))?;
            tracing::warn!(path, size, "deleting segment beyond the recovered log end offset");
            self.truncated_bytes += size;
            self.remove_files(*base)?;
        }
        Ok(())
    }

    /// Deletes a segment's log file, indexes and producer snapshot.
    pub(super) fn remove_files(&mut self, base: Offset) -> Result<(), LogError> {
        let stem = stem(&self.directory, base);
        for suffix in suffixes().chain(["snapshot"]) {
            remove_if_present(&self.disk, &format!("{stem}.{suffix}"))?;
        }
        self.snapshots.remove(&base);
        self.dir_changed = true;
        Ok(())
    }

    /// Returns the survey context for the next segment of a scan, which the segments `after` follow.
    fn scan_context(&self, base: Offset, after: &[Offset]) -> Result<SurveyContext, LogError> {
        let mut context = self.initial_context(base, after.first().copied());
        for next in after {
            context.next_epoch = self.first_epoch(*next)?;
            if context.next_epoch.is_some() {
                break;
            }
        }
        if after.is_empty() && !self.is_clean {
            context.torn_bytes_max = context.batch_bytes_max;
        }
        context.expected.last_epoch = self.latest_epoch();
        Ok(context)
    }

    /// Validates and indexes a segment's batches, and discards everything from the first invalid one. `previous_end`
    /// tracks the end offset of the previous batch. Returns the context for a survey that resumes at the last valid
    /// batch.
    ///
    /// Batches that may not be durable are rewritten: after a failed fsync, the kernel still serves the pages from its
    /// cache but has marked them clean (Rebello et al., 2020).
    fn scan_segment(
        &mut self,
        segment: &mut Segment,
        after: &[Offset],
        stored: Option<&LeaderEpochs>,
        previous_end: &mut Offset,
    ) -> Result<SurveyContext, LogError> {
        let size = segment.size;
        let gap_entries = self.stored_gap_entries(segment, size)?;
        segment.reset();
        let mut reader = BatchReader::new(segment.file.clone(), size, SCAN_BYTES);
        let mut context = self.scan_context(segment.base_offset, after)?;
        let mut expected = context.expected;
        let written_at = segment.file.modified();
        let mut is_rewritten = false;
        while segment.size < size {
            let read = reader.batch(segment.size).map_err(|error| LogError::io("read", segment.path("log"), error))?;
            let checked = read.and_then(|(header, batch)| {
                gap_entries.check(&header, segment.size)?;
                validate_batch(&header, batch, &expected)?;
                let is_last = after.is_empty() && segment.size + batch.len() as u64 == size;
                if is_last
                    && runtime::mutated!("last-batch-is-trusted", self.is_last_batch_moved(segment, &header), false)
                {
                    context.moved_at = Some(segment.size);
                    return Err(format!("base offset is {}, expected {}", header.base_offset, expected.offset));
                }
                Ok((header, batch))
            });
            let header = match checked {
                Ok((header, batch)) => {
                    let may_be_lost =
                        header.next_offset() > self.recovery_point || self.is_truncated && after.is_empty();
                    if !self.is_clean && may_be_lost {
                        let written = segment.file.write_at(batch, segment.size);
                        written.map_err(|error| LogError::io("write", segment.path("log"), error))?;
                        is_rewritten = true;
                    }
                    header
                }
                Err(reason) => {
                    let position = segment.size;
                    tracing::warn!(path = segment.path("log"), position, reason, "log recovery found an invalid batch");
                    segment.discard_from(BatchBoundary { position, offset: segment.end_offset })?;
                    self.truncation = Some((segment.file.clone(), position));
                    return Ok(context);
                }
            };
            let (base_offset, next_offset, end) = (segment.base_offset, segment.end_offset, segment.size);
            context =
                SurveyContext { run: ValidRun { base_offset, next_offset, position: 0, end }, expected, ..context };
            let is_lost = self.missing.iter().any(|gap| gap.from <= *previous_end && header.base_offset <= gap.to);
            assign_epochs_in_gap(&mut self.epochs, stored, *previous_end, &header, is_lost);
            *previous_end = header.next_offset();
            assign_epoch(&mut self.epochs, &header);
            segment.index_batch(&header, self.config.index_interval_bytes);
            (expected.offset, expected.last_epoch) = (header.next_offset(), Some(header.leader_epoch));
            emit_recovered(self, &header);
        }
        if let Ok(written_at) = written_at
            && is_rewritten
        {
            // Preserve the modification time: retention uses it for records without a timestamp.
            let _ = segment.file.set_modified(written_at);
        }
        Ok(context)
    }
}

/// Returns the base offset of the next segment if this one is empty.
fn next_after_empty(segment: &Segment, after: &[Offset]) -> Option<Offset> {
    after.first().copied().filter(|_| segment.size == 0)
}

fn emit_recovered(loader: &LogLoader, header: &BatchHeader) {
    crate::event::emit(&loader.disk, &loader.directory, || LogEvent::Recovered {
        partition: loader.partition,
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        leader_epoch: header.leader_epoch,
        crc: header.crc,
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        kind: crate::event::BatchKind::of(header, None),
    });
}
