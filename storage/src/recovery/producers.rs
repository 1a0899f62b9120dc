//! Producer state recovery: loads the latest producer snapshot and replays the batches after it.

use super::read_if_present;
use crate::{
    error::LogError,
    log::Log,
    producer_state::{CoordinatorEpoch, EndTransactionMarker, ProducerState},
    segment::stem,
};
use protocol::{
    ids::{Offset, WallMillis},
    record_batch::{BatchHeader, records},
};
use runtime::disk::OpenMode;
use std::collections::BTreeSet;

/// The size limit for decoding a control batch, which holds one small record.
const MARKER_BYTES_MAX: usize = 64 << 10;

/// Decodes the transaction marker of a control batch. Returns `None` for other control records, and for a batch that
/// compaction emptied.
pub(crate) fn end_transaction_marker(batch: &[u8]) -> Option<EndTransactionMarker> {
    let size = BatchHeader::parse(batch).ok()?.size();
    let records = records(batch.get(..size)?, MARKER_BYTES_MAX).ok()?;
    let record = records.first()?;
    // The key is a version and a type (0 abort, 1 commit); the value is a version and the coordinator epoch.
    let [_, _, 0, kind @ (0 | 1), ..] = record.key.as_deref()? else { return None };
    let value: [u8; 6] = record.value.as_deref()?.get(..6)?.try_into().ok()?;
    let [_, _, epoch @ ..] = value;
    Some(EndTransactionMarker { committed: *kind == 1, coordinator_epoch: CoordinatorEpoch(i32::from_be_bytes(epoch)) })
}

/// Returns the latest readable producer snapshot at or below the log end offset.
pub(crate) fn latest_snapshot(log: &Log, now: WallMillis) -> Result<Option<ProducerState>, LogError> {
    for offset in log.snapshots.range(..=log.log_end_offset()).rev() {
        let path = format!("{}.snapshot", stem(&log.directory, *offset));
        let Some(bytes) = read_if_present(&log.disk, &path)? else { continue };
        match ProducerState::decode_snapshot(&bytes, *offset, now, log.config.producer_id_expiration_ms) {
            Ok(state) => return Ok(Some(state)),
            Err(error) => {
                runtime::reachable!("a producer snapshot was unreadable");
                tracing::warn!(path, %error, "ignoring unreadable producer snapshot");
            }
        }
    }
    Ok(None)
}

/// Rebuilds the producer state at the log end offset from the latest snapshot and the batches after it.
pub(crate) fn load_producers(log: &Log, now: WallMillis) -> Result<ProducerState, LogError> {
    let mut producers = latest_snapshot(log, now)?.unwrap_or_else(|| ProducerState::new(log.log_start_offset));
    for segment in &log.segments {
        let from = producers.end_offset().max(segment.base_offset);
        let Some(start) = segment.find(from)? else { continue };
        let mut headers = segment.headers(start.position, segment.size);
        while let Some((header, position)) = headers.next()? {
            if header.base_offset < from {
                continue;
            }
            let marker = if header.is_control() {
                end_transaction_marker(&segment.read(&crate::segment::BatchSpan::new(&header, position))?)
            } else {
                None
            };
            // Mutant Z13: the batches after the snapshot are not replayed.
            if runtime::mutated!("Z13", true, false) {
                producers.apply(&header, marker);
            }
        }
    }
    producers.advance_to(log.log_end_offset());
    Ok(producers)
}

impl Log {
    /// Adds the producer snapshots from the recovery point on to the next flush. The crashed process may have rolled
    /// segments after its last flush, so those snapshots may not be durable.
    pub(super) fn include_last_snapshots_in_next_flush(&self, recovery_point: Offset) -> Result<(), LogError> {
        for offset in self.snapshots.range(recovery_point..) {
            let path = format!("{}.snapshot", stem(&self.directory, *offset));
            let file = self.disk.open(&path, OpenMode::Existing).map_err(|error| LogError::io("open", &path, error))?;
            self.durability.register_aux_file(*offset, file);
        }
        Ok(())
    }

    /// Loads the producer state of a newly opened log and deletes obsolete snapshots: those above the log end offset,
    /// and those that are neither at a segment's base offset nor the latest. Returns whether any file was deleted.
    pub(super) fn restore_producers(&mut self, now: WallMillis) -> Result<bool, LogError> {
        let end = self.log_end_offset();
        let mut removed = self.remove_snapshots(|offset| offset > end)?;
        self.producers = load_producers(self, now)?;
        let latest = self.snapshots.last().copied();
        let bases: BTreeSet<Offset> = self.segments.iter().map(|segment| segment.base_offset).collect();
        removed |= self.remove_snapshots(|offset| !bases.contains(&offset) && Some(offset) != latest)?;
        Ok(removed)
    }
}
