//! The log recovery scan: verifies segments, and tells a torn write from damage.
//!
//! | The first invalid or missing batch is | It counts as | The log |
//! |---|---|---|
//! | At or above the recovery point | A torn write | Ends there, as in Kafka (`LogSegment.recover`). The rest is quarantined. |
//! | Below the recovery point | Damage | Keeps its bytes and offsets until it is repaired. |
//!
//! If the recovery point is unknown, only the last segment can have a torn write. If the scan finds no intact batch after
//! damage, the log ends at the recovery point, so it still knows which synced records it has lost.
//!
//! **Limitation.** Kafka's cleaner leaves offset gaps between segments. They count as compaction only below the recovery
//! point, so shut Kafka down cleanly before gregor takes over its files.

use super::{
    LogLoader,
    epochs::{assign_epochs_in_gap, assign_if_newer},
    trust::Trust,
};
use crate::{
    error::LogError,
    event::LogEvent,
    gap_index::{GAP_INDEX, GapEntries, GapIndex},
    leader_epochs::LeaderEpochs,
    markers::Marker,
    offset_index::OffsetIndex,
    scanner::{BatchConstraints, Found, SegmentFacts, SegmentScanner},
    segment::{Damage, Segment},
    transaction_index::TXN_CHECKSUM,
};
use protocol::{
    ids::Offset,
    record_batch::{BatchHeader, is_legacy_message},
};
use runtime::{disk::OpenMode, mutant};

/// The assumed maximum size of a message in a legacy format (v0 or v1).
const LEGACY_BYTES_MAX: u64 = 16 << 20;
/// gregor leaves a gap between two segments only where one could not span it, which takes more offsets than this.
const SEGMENT_GAP_MIN: i64 = 1 << 30;

/// The offsets since the last intact batch, whose leader epochs no batch shows.
struct Skipped {
    from: Offset,
    /// Whether a leader epoch may start in damaged batches among them.
    may_start_epoch: bool,
}

impl LogLoader {
    /// Verifies the given segments batch by batch, up to the first torn write.
    pub(super) fn scan(
        &mut self,
        bases: &[Offset],
        stored: Option<&LeaderEpochs>,
        trust: Trust,
    ) -> Result<(), LogError> {
        let Some(&first) = bases.first() else { return Ok(()) };
        // The leader epochs of the scanned range are rebuilt from its batches, and from the checkpoint where it has none.
        self.epochs.truncate_from_end(if self.segments.is_empty() { Offset::ZERO } else { first });
        let mut skipped = Skipped { from: first, may_start_epoch: false };
        for (at, base) in bases.iter().enumerate() {
            let next = bases.get(at + 1).copied();
            let mut segment = Segment::open(&self.disk, &self.directory, *base, OpenMode::Existing, self.now)?;
            let size = segment.size;
            let is_torn = self.scan_segment(&mut segment, next, stored, trust, &mut skipped)?;
            if !is_torn && !segment.damage.is_empty() && self.has_stored_state(&segment, next, trust) {
                self.open_transaction_index(&mut segment)?;
            } else {
                // Nothing that is derived depends on lost segments at the start, as it does not on deleted ones.
                let is_lost_start = self.segments.is_empty() && segment.size == 0 && next.is_some() && !is_torn;
                self.is_read_only |= !segment.damage.is_empty() && !is_lost_start;
                self.discard_transaction_index(&mut segment);
            }
            if is_torn {
                if segment.size < size {
                    self.torn.push((*base, segment.size));
                }
                self.torn.extend(bases[at + 1..].iter().map(|later| (*later, 0)));
                self.segments.push(segment);
                break;
            }
            match next {
                Some(next) if segment.damage.is_empty() => self.close_segment(&mut segment, next)?,
                // The stored indexes of a damaged segment know more than those of the scan.
                Some(next) => segment.end_offset = next,
                None => {}
            }
            self.segments.push(segment);
        }
        for entry in stored.iter().flat_map(|it| it.entries()).filter(|entry| entry.start_offset >= skipped.from) {
            assign_if_newer(&mut self.epochs, entry.leader_epoch, entry.start_offset);
        }
        Ok(())
    }

    /// Returns whether the stored transaction index and producer snapshot can stand in for the damaged batches of a
    /// segment, which the one at `next` follows. They were synced with it, unless the log was read-only. No index is
    /// needed if no intact batch lacks its marker: a scan that includes a synced segment has seen all earlier ones.
    fn has_stored_state(&self, segment: &Segment, next: Option<Offset>, trust: Trust) -> bool {
        next.is_some_and(|next| trust.is_synced_up_to(next))
            && !self.has(Marker::Unrecovered)
            && (self.in_transaction.is_empty() || self.transaction_indexes.contains(&segment.base_offset))
    }

    /// Returns whether a segment may start at `base` after the batches of `previous`. A gap between them is rejected if
    /// it contains an orphaned index file, which indicates a lost segment. Above the recovery point, where data may never
    /// have been durable, the gap index must confirm it.
    #[mutant("lost-data-as-compaction-gap", is_genuine => true)]
    pub(super) fn is_contiguous(&self, previous: &Segment, base: Offset, trust: Trust) -> Result<bool, LogError> {
        let end = previous.end_offset;
        let stem = previous.stem();
        // Kafka does not delete gregor's own files when it deletes a segment.
        let is_lost = |(index_base, path): &(Offset, String)| {
            (end..base).contains(index_base) && !path.ends_with(GAP_INDEX) && !path.ends_with(TXN_CHECKSUM)
        };
        if base <= end || trust.is_in_lost_start(previous.base_offset) || !self.gaps || self.orphans.iter().any(is_lost)
        {
            return Ok(base == end);
        }
        let is_wide = base.0 - end.0 > SEGMENT_GAP_MIN;
        let is_genuine = (self.is_from_kafka || is_wide) && trust.is_synced_up_to(base)
            || is_wide
                && GapIndex::open(&self.disk, stem)?.ends_with(stem, previous.gap_index.last_batch_checksum())?;
        Ok(is_genuine)
    }

    fn scanner(
        &self,
        segment: &Segment,
        next: Option<Offset>,
        stored: Option<&LeaderEpochs>,
        trust: Trust,
    ) -> Result<SegmentScanner, LogError> {
        let gap_entries = if self.gaps {
            GapIndex::open(&self.disk, segment.stem())?.entries(segment.stem(), 0..segment.size)?
        } else {
            GapEntries::default()
        };
        let last_epoch = self.epochs.latest().map(|entry| entry.leader_epoch);
        let facts = SegmentFacts {
            expected: BatchConstraints {
                last_epoch,
                ..BatchConstraints::at_start(segment.base_offset, next, self.gaps)
            },
            gap_entries,
            indexed: OffsetIndex::read_positions(&self.disk, &segment.path("index")),
            epochs: stored.cloned().unwrap_or_default(),
            are_epochs_current: false,
            known: Vec::new(),
            synced_below: trust.synced_below().unwrap_or(Offset(i64::MAX)),
            following: next.map(|next| self.first_header(next)).transpose()?.flatten(),
        };
        Ok(SegmentScanner::new(segment.file.clone(), segment.size, facts))
    }

    fn first_header(&self, base: Offset) -> Result<Option<BatchHeader>, LogError> {
        let segment = Segment::open(&self.disk, &self.directory, base, OpenMode::Existing, self.now)?;
        Ok(segment.headers(0, segment.size).next().ok().flatten().map(|(header, _)| header))
    }

    /// Indexes a segment's intact batches and records its damage. Returns whether a torn write ends the log there.
    #[mutant("last-batch-is-trusted", self.is_last_batch_moved(segment, header, trust) => false)]
    #[mutant("damage-is-cut", trust.may_be_torn(damage.offsets.start) => true)]
    fn scan_segment(
        &mut self,
        segment: &mut Segment,
        next: Option<Offset>,
        stored: Option<&LeaderEpochs>,
        trust: Trust,
        skipped: &mut Skipped,
    ) -> Result<bool, LogError> {
        let mut scanner = self.scanner(segment, next, stored, trust)?;
        let size = segment.size;
        let path = segment.path("log");
        let failed = |error| LogError::io("read", &path, error);
        let written_at = segment.file.modified();
        let mut is_rewritten = false;
        segment.reset();
        let is_torn = loop {
            let rest = Damage {
                offsets: segment.end_offset..next.unwrap_or(segment.end_offset),
                positions: segment.size..size,
            };
            let is_complete = || match next {
                Some(next) => self.is_contiguous(segment, next, trust),
                None => Ok(trust.required_end() <= segment.end_offset),
            };
            let is_moved = |header: &BatchHeader| {
                let is_last = next.is_none() && segment.size + header.size() as u64 == size;
                is_last && self.is_last_batch_moved(segment, header, trust)
            };
            let (mut damage, reason) = match scanner.next().map_err(failed)? {
                None if is_complete()? => break false,
                None => (rest, "the end of the segment, or the next segment, is missing".to_owned()),
                Some(Found::Damage(damage, reason)) => (damage, reason),
                Some(Found::Batch(header)) if is_moved(&header) => {
                    (rest, format!("unexpected base offset {}", header.base_offset))
                }
                Some(Found::Batch(header)) => {
                    // After a failed fsync, the kernel still serves the pages from its cache but has marked them
                    // clean (Rebello et al., 2020).
                    if !trust.is_synced_up_to(header.next_offset()) {
                        let batch = scanner.bytes(segment.size..segment.size + header.size() as u64).map_err(failed)?;
                        segment
                            .file
                            .write_at(batch, segment.size)
                            .map_err(|error| LogError::io("write", &path, error))?;
                        is_rewritten = true;
                    }
                    self.add_batch(segment, &header, stored, trust, skipped);
                    continue;
                }
            };
            if segment.size == 0 && is_legacy_message(scanner.bytes(0..size.min(LEGACY_BYTES_MAX)).map_err(failed)?) {
                return Err(segment.corrupt(0, "the message format is from before Kafka 0.11 and is not supported"));
            }
            let ends_log = next.is_none() && damage.positions.end == size;
            if ends_log {
                damage.offsets.end = trust.required_end();
            }
            let is_unsynced = trust.may_be_torn(damage.offsets.start);
            if is_unsynced || ends_log && damage.offsets.is_empty() {
                tracing::warn!(path, position = segment.size, reason, "log recovery found a torn write");
                break true;
            }
            tracing::error!(path, position = segment.size, reason, "log corruption detected");
            let epoch = scanner.only_batch(&damage).map_err(failed)?.map(|header| header.leader_epoch);
            skipped.may_start_epoch |= epoch.is_none() || epoch != self.epochs.latest().map(|entry| entry.leader_epoch);
            self.hides_tail = ends_log && !trust.is_clean() && epoch.is_none() && !damage.positions.is_empty();
            segment.push_damage(damage);
        };
        if let (Ok(written_at), true) = (written_at, is_rewritten) {
            // Retention uses the modification time for records without a timestamp.
            let _ = segment.file.set_modified(written_at);
        }
        Ok(is_torn)
    }

    fn add_batch(
        &mut self,
        segment: &mut Segment,
        header: &BatchHeader,
        stored: Option<&LeaderEpochs>,
        trust: Trust,
        skipped: &mut Skipped,
    ) {
        if skipped.from < header.base_offset {
            // After a clean shutdown the scan runs only because a file has proved wrong.
            let flushed_below = trust.derived_below().unwrap_or(Offset::ZERO);
            assign_epochs_in_gap(
                &mut self.epochs,
                (stored, flushed_below),
                skipped.from,
                header,
                skipped.may_start_epoch,
            );
        }
        assign_if_newer(&mut self.epochs, header.leader_epoch, header.base_offset);
        *skipped = Skipped { from: header.next_offset(), may_start_epoch: false };
        segment.index_batch(header, self.config.index_interval_bytes);
        if header.is_control() {
            self.in_transaction.remove(&header.producer_id);
        } else if header.is_transactional() {
            self.in_transaction.insert(header.producer_id);
        }
        crate::event::emit(&self.disk, &self.directory, || LogEvent::Recovered {
            partition: self.partition,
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
}
