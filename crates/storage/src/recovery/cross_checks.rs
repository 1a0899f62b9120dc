//! The checks of log recovery that compare a value without a checksum with a second source. The crate's documentation
//! lists all such values.

use super::LogLoader;
use crate::{
    error::LogError,
    gap_index::GAP_INDEX,
    leader_epochs::{EpochEntry, LeaderEpochs},
    segment::Segment,
};
use protocol::{ids::Offset, record_batch::BatchHeader};

impl LogLoader {
    /// Returns whether the batches at either end of a leader epoch, in the segments that are open, contradict the
    /// leader epoch checkpoint, or precede its first entry although they were not deleted. Recovery must then rebuild
    /// it from validated batches.
    ///
    /// No CRC covers a batch's leader epoch either. If the checkpoint does not list it, and another batch confirms the
    /// checkpoint's, the batch is the corrupt one, which a read reports. That does not hold if the next batch has the
    /// same epoch, or if the batch is below the log start offset and its epoch is in order.
    pub(super) fn contradicts(&self, stored: &LeaderEpochs, log_start_offset: Offset) -> Result<bool, LogError> {
        let Some(end) = self.segments.last().map(|last| last.end_offset) else { return Ok(false) };
        let starts = stored.entries().iter().map(|entry| entry.start_offset).filter(|start| *start < end);
        let mut batches = Vec::new();
        for offset in starts.flat_map(|start| [start.plus(-1), start]).chain([end.plus(-1)]) {
            match self.headers_around(offset) {
                Ok(headers) => batches.extend(headers.into_iter().filter(|header| header.leader_epoch.0 >= 0)),
                Err(LogError::Corrupt { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let is_listed = |epoch| stored.entries().iter().any(|entry| entry.leader_epoch == epoch);
        let is_confirmed = |epoch| batches.iter().any(|batch| batch.leader_epoch == epoch);
        let is_repeated = |batch: &BatchHeader| {
            let around = self.headers_around(batch.next_offset()).unwrap_or_default();
            around.iter().any(|next| next.base_offset > batch.base_offset && next.leader_epoch == batch.leader_epoch)
        };
        // The checkpoint does not list the epochs that ended below the log start offset.
        let is_of_deleted_epoch = |batch: &BatchHeader, listed| {
            batch.last_offset() < log_start_offset && batch.leader_epoch < listed && {
                let around = self.headers_around(batch.base_offset.plus(-1)).unwrap_or_default();
                around.iter().all(|previous| previous.leader_epoch <= batch.leader_epoch)
            }
        };
        let contradicting = batches.iter().find(|batch| {
            let expected = [batch.base_offset, batch.last_offset()].into_iter().filter_map(|at| stored.epoch_for(at));
            let mut differing = expected.filter(|expected| *expected != batch.leader_epoch);
            let first_kept = batch.base_offset.max(log_start_offset);
            let is_uncovered = first_kept <= batch.last_offset() && stored.epoch_for(first_kept).is_none();
            let overrules = |it| {
                is_listed(batch.leader_epoch)
                    || !is_confirmed(it)
                    || is_repeated(batch)
                    || is_of_deleted_epoch(batch, it)
            };
            is_uncovered || differing.any(overrules)
        });
        if let Some(batch) = contradicting {
            tracing::warn!(
                directory = self.directory, offset = %batch.base_offset, leader_epoch = %batch.leader_epoch,
                "a batch contradicts the leader epoch checkpoint: validating all segments"
            );
        }
        Ok(contradicting.is_some())
    }

    /// Returns the last batch if it is the only evidence of its leader epoch: see [`crate::Log::unconfirmed_batch`].
    pub(super) fn unconfirmed_batch(&self, stored: &LeaderEpochs) -> Result<Option<BatchHeader>, LogError> {
        let is_new = |entry: &EpochEntry| entry.leader_epoch.0 > 0 && !stored.entries().contains(entry);
        let Some(entry) = self.epochs.latest().filter(|entry| !self.is_clean && is_new(entry)) else { return Ok(None) };
        let last = self.segments.last().map(|last| self.headers_around(last.end_offset.plus(-1))).transpose()?;
        Ok(last.into_iter().flatten().find(|batch| batch.base_offset == entry.start_offset))
    }

    /// Returns the header of the batch that contains `offset`, or those on both sides of the gap that does.
    fn headers_around(&self, offset: Offset) -> Result<Vec<BatchHeader>, LogError> {
        let Some(at) = self.segments.partition_point(|segment| segment.base_offset <= offset).checked_sub(1) else {
            return Ok(Vec::new());
        };
        let segment = &self.segments[at];
        let found = segment.look_up(offset)?;
        let before_gap = found.previous.filter(|_| found.span.is_none_or(|span| span.base_offset > offset));
        before_gap.iter().chain(&found.span).map(|span| segment.header(span)).collect()
    }

    /// Returns whether a flipped bit has raised the base offset of the log's last batch, which follows the batches that
    /// `segment` has so far. No later batch can reveal that by an overlap, and the log would end at a wrong offset.
    ///
    /// The gap before the batch is genuine if a producer snapshot or the recovery point is at the batch's end, or if
    /// records were lost. Otherwise it needs the gap index file that the first gap in a segment creates, and no
    /// snapshot may be where the batch would end without the gap.
    pub(super) fn is_last_batch_moved(&self, segment: &Segment, header: &BatchHeader) -> bool {
        let (expected, end) = (segment.end_offset, header.next_offset());
        let is_genuine = (expected.0 ^ header.base_offset.0).count_ones() != 1
            || self.snapshots.contains(&end)
            || self.recovery_point == end
            || self.missing.iter().any(|gap| gap.to >= segment.base_offset);
        let end_without_gap = expected.plus(end.0 - header.base_offset.0);
        !is_genuine && (self.snapshots.contains(&end_without_gap) || !self.disk.exists(&segment.path(GAP_INDEX)))
    }
}
