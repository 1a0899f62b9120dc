//! Producer state recovery: loads the latest producer snapshot and replays the batches after it.

use super::read_if_present;
use crate::{
    config::LogConfig,
    error::LogError,
    log::Log,
    producer_state::{AbortedTransaction, ProducerState},
    segment::{BatchSpan, Segment, corrupt, stem},
};
use collections::SortedSet;
use protocol::{
    ids::{Offset, WallMillis},
    record_batch::{EndTransactionMarker, check_crc},
};
use runtime::{disk::Disk, mutant};
use std::ops::RangeInclusive;

/// Returns the producer snapshot at `offset`, or `None` if it is missing or unreadable.
pub(crate) fn read_snapshot(
    (disk, directory): (&Disk, &str),
    offset: Offset,
    config: &LogConfig,
    now: WallMillis,
) -> Result<Option<ProducerState>, LogError> {
    let path = format!("{}.snapshot", stem(directory, offset));
    let Some(bytes) = read_if_present(disk, &path)? else { return Ok(None) };
    let decoded = ProducerState::decode_snapshot(&bytes, offset, now, config.producer_id_expiration_ms);
    if let Err(error) = &decoded {
        runtime::reachable!("a producer snapshot was unreadable");
        tracing::warn!(path, %error, "ignoring unreadable producer snapshot");
    }
    Ok(decoded.ok())
}

/// Returns the latest readable producer snapshot within `offsets`, unless it is below the first segment and has an open
/// transaction. The marker may have been deleted, and that transaction would then stay open for ever.
pub(super) fn latest_snapshot(
    log: &Log,
    offsets: RangeInclusive<Offset>,
    now: WallMillis,
) -> Result<Option<ProducerState>, LogError> {
    let candidates = log.snapshots.range(..=offsets.end()).rev().take_while(|offset| offsets.contains(offset));
    let read = |offset: &Offset| read_snapshot((&log.disk, &log.directory), *offset, &log.config, now);
    let snapshot = candidates.map(read).find_map(Result::transpose).transpose()?;
    let first = log.present_segments()[0].base_offset;
    Ok(snapshot.filter(|state| state.end_offset() >= first || state.open_transactions().next().is_none()))
}

/// Rebuilds the producer state at the log end offset from the latest snapshot and the batches after it. Reports the state
/// at each roll after that snapshot.
pub(crate) fn load_producers(
    log: &Log,
    now: WallMillis,
    on_roll: impl FnMut(&ProducerState) -> Result<(), LogError>,
) -> Result<ProducerState, LogError> {
    replay_after(log, latest_snapshot(log, Offset::ZERO..=log.log_end_offset(), now)?, on_roll)
}

fn replay_after(
    log: &Log,
    snapshot: Option<ProducerState>,
    mut on_roll: impl FnMut(&ProducerState) -> Result<(), LogError>,
) -> Result<ProducerState, LogError> {
    // An open transaction may have begun below the log start offset.
    let segments = log.present_segments();
    let mut producers = snapshot.unwrap_or_else(|| ProducerState::new(segments[0].base_offset));
    let from = producers.end_offset().max(segments[0].base_offset);
    for segment in segments {
        if segment.base_offset > from {
            producers.advance_to(segment.base_offset);
            on_roll(&producers)?;
        }
        replay(segment, &mut producers, |_| {})?;
    }
    producers.advance_to(log.log_end_offset());
    Ok(producers)
}

/// Applies the batches of `segment` that `producers` does not reflect yet, and reports each aborted transaction.
/// Fails if one of them is damaged.
pub(super) fn replay(
    segment: &Segment,
    producers: &mut ProducerState,
    on_aborted: impl FnMut(AbortedTransaction),
) -> Result<(), LogError> {
    for damage in &segment.damage {
        segment.check_intact(damage.offsets.start.max(producers.end_offset()))?;
    }
    replay_intact(segment, producers, on_aborted)
}

#[mutant("producer-state-not-rebuilt", header.base_offset < from => true)]
fn replay_intact(
    segment: &Segment,
    producers: &mut ProducerState,
    mut on_aborted: impl FnMut(AbortedTransaction),
) -> Result<(), LogError> {
    let from = producers.end_offset().max(segment.base_offset);
    let Some(start) = segment.find(from)? else { return Ok(()) };
    let mut headers = segment.headers(start.position, segment.size);
    let mut next = headers.next()?;
    while let Some((header, position)) = next {
        next = headers.next()?;
        let end = next.map_or(segment.end_offset, |(next, _)| next.base_offset);
        if header.next_offset() > end {
            return Err(corrupt(segment.stem(), position, "the batch overlaps the next one"));
        }
        if header.base_offset < from {
            continue;
        }
        let mut marker = None;
        // Only a header that its neighbours confirm needs no CRC. Reading all records would hold the log's lock too long.
        if header.is_control() || header.next_offset() < end || !producers.is_continued_by(&header) {
            let batch = segment.read(&BatchSpan::new(&header, position))?;
            check_crc(&header, &batch).map_err(|error| corrupt(segment.stem(), position, error))?;
            marker = header.is_control().then(|| EndTransactionMarker::from_batch(&batch)).flatten();
        }
        if let Some(aborted) = producers.apply(&header, marker) {
            on_aborted(aborted);
        }
    }
    Ok(())
}

impl Log {
    /// Adds the producer snapshots from `flushed_below` on to the next flush. The crashed process may have rolled
    /// segments after its last flush, so those snapshots may not be durable.
    pub(super) fn include_last_snapshots_in_next_flush(&self, flushed_below: Offset) -> Result<(), LogError> {
        for offset in self.snapshots.range(flushed_below..) {
            let path = format!("{}.snapshot", stem(&self.directory, *offset));
            self.durability.register_aux_file(*offset, super::write_again(&self.disk, &path)?);
        }
        Ok(())
    }

    /// Loads as much of the producer state of a read-only log as its rebuilt copy needs: that of the deleted batches.
    pub(super) fn restore_deleted_producers(&mut self, now: WallMillis) -> Result<(), LogError> {
        let end = self.log_end_offset();
        self.remove_snapshots(|offset| offset > end)?;
        self.producers =
            latest_snapshot(self, Offset::ZERO..=end, now)?.unwrap_or_else(|| ProducerState::new(Offset::ZERO));
        for segment in &self.segments {
            replay_intact(segment, &mut self.producers, |_| {})?;
        }
        self.producers.advance_to(end);
        Ok(())
    }

    /// Loads the producer state of a newly opened log and deletes obsolete snapshots: those above the log end offset,
    /// unreadable ones, and those that are neither at a segment's base offset nor the latest. Returns whether any file was deleted.
    ///
    /// Writes the lost snapshots of the last rolls again, because the segments before them will be deleted. A node must
    /// start on a full disk, so that is no error.
    pub(super) fn restore_producers(&mut self, now: WallMillis) -> Result<bool, LogError> {
        let end = self.log_end_offset();
        let snapshot = latest_snapshot(self, Offset::ZERO..=end, now)?;
        // A roll writes no snapshot where there is one, so a torn one must not stay.
        let usable_until =
            snapshot.as_ref().map_or(Offset::ZERO, ProducerState::end_offset).max(self.segments[0].base_offset);
        let mut removed = self.remove_snapshots(|offset| offset > usable_until)?;

        let mut rewritten = Vec::new();
        self.producers = replay_after(self, snapshot, |producers| {
            match self.write_snapshot_of(producers) {
                Err(error) if error.is_disk_full() => {
                    tracing::warn!(%error, "failed to write a lost producer snapshot")
                }
                written => written.map(|()| rewritten.push(producers.end_offset()))?,
            }
            Ok(())
        })?;
        self.snapshots.extend(rewritten);
        let latest = self.snapshots.last().copied();
        let bases: SortedSet<Offset> = self.segments.iter().map(|segment| segment.base_offset).collect();
        removed |= self.remove_snapshots(|offset| !bases.contains(&offset) && Some(offset) != latest)?;
        Ok(removed)
    }
}
