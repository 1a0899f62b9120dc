//! The producers' table of a log, from its newest snapshot and the batches after it.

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
use std::{collections::BTreeSet, io};

/// What a control batch may need to be decoded: it has one small record.
const MARKER_BYTES_MAX: usize = 64 << 10;

/// What a control batch says, if it ends a transaction. An empty one (all compacted away) says nothing.
pub(crate) fn end_transaction_marker(batch: &[u8]) -> Option<EndTransactionMarker> {
    let size = BatchHeader::parse(batch).ok()?.size();
    let records = records(batch.get(..size)?, MARKER_BYTES_MAX).ok()?;
    let record = records.first()?;
    // The key is a version and a type (0 abort, 1 commit), the value a version and the coordinator's epoch.
    let [_, _, 0, kind @ (0 | 1), ..] = record.key.as_deref()? else { return None };
    let value: [u8; 6] = record.value.as_deref()?.get(..6)?.try_into().ok()?;
    let [_, _, epoch @ ..] = value;
    Some(EndTransactionMarker { committed: *kind == 1, coordinator_epoch: CoordinatorEpoch(i32::from_be_bytes(epoch)) })
}

/// The newest producer snapshot not above the log's end that can be read.
pub(crate) fn latest_snapshot(log: &Log, now: WallMillis) -> Result<Option<ProducerState>, LogError> {
    for offset in log.snapshots.range(..=log.log_end_offset()).rev() {
        let path = format!("{}.snapshot", stem(&log.directory, *offset));
        let bytes = match log.disk.read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(LogError::io("read", path, error)),
        };
        match ProducerState::decode_snapshot(&bytes, *offset, now, log.config.producer_id_expiration_ms) {
            Ok(state) => return Ok(Some(state)),
            Err(error) => {
                runtime::reachable!("a producer snapshot could not be read");
                tracing::warn!(path, %error, "a producer snapshot is not used");
            }
        }
    }
    Ok(None)
}

/// The producers as of the log's end: the newest snapshot, and what the batches after it say.
pub(crate) fn load_producers(log: &Log, now: WallMillis) -> Result<ProducerState, LogError> {
    let snapshot = latest_snapshot(log, now)?;
    let mut producers = snapshot.clone().unwrap_or_else(|| ProducerState::new(log.log_start_offset));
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
            producers.apply(&header, marker);
        }
    }
    producers.advance_to(log.log_end_offset());
    if runtime::mutant!("Z13") {
        let mut stale = snapshot.unwrap_or_else(|| ProducerState::new(log.log_start_offset));
        stale.advance_to(log.log_end_offset());
        if stale != producers {
            runtime::mutant_diverged!("Z13");
        }
        return Ok(stale);
    }
    Ok(producers)
}

impl Log {
    /// The process that crashed may have rolled after its last flush: the producer snapshots of such rolls are not durable yet.
    pub(super) fn include_last_snapshots_in_next_flush(&self, recovery_point: Offset) -> Result<(), LogError> {
        for offset in self.snapshots.range(recovery_point..) {
            let path = format!("{}.snapshot", stem(&self.directory, *offset));
            let file = self.disk.open(&path, OpenMode::Existing).map_err(|error| LogError::io("open", &path, error))?;
            self.durability.register_aux_file(*offset, file);
        }
        Ok(())
    }

    /// Loads the producers of a log that was just opened, and removes the snapshots that are of no use any more: those above
    /// the end, and those that are neither at a segment's beginning nor the newest. Answers whether files were removed.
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
