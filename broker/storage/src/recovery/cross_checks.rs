//! The checks of log recovery that compare a value without a checksum with a second source. The crate's documentation
//! lists all such values.

use super::{LogLoader, read_if_present};
use crate::{
    durability::EPOCHS_FILE,
    error::LogError,
    gap_index::GAP_INDEX,
    leader_epochs::LeaderEpochs,
    segment::{Segment, corrupt},
};
use protocol::{ids::Offset, record_batch::BatchHeader};
use runtime::mutant;

impl LogLoader {
    /// Reads `leader-epoch-checkpoint`, unless it is missing or its checksum is wrong.
    #[mutant("epoch-checkpoint-is-trusted", is_trusted => true)]
    pub(super) fn read_epochs(&self) -> Result<Option<LeaderEpochs>, LogError> {
        let path = format!("{}/{EPOCHS_FILE}", self.directory);
        let Some(bytes) = read_if_present(&self.disk, &path)? else { return Ok(None) };
        let text = String::from_utf8_lossy(&bytes);
        // Kafka writes no checksum, and its cleaner removes the batches that show where an epoch starts.
        // It may also have served a log that gregor created.
        let is_trusted = text.split_whitespace().nth(2).map_or(self.is_from_kafka, |epoch| epoch.len() < 10);
        let epochs = LeaderEpochs::parse(&text).ok().filter(|it| is_trusted || it.encode().as_bytes() == bytes);
        if epochs.is_none() {
            tracing::warn!(path, "leader epoch checkpoint has no valid checksum: rebuilding it from the log");
        }
        Ok(epochs)
    }

    /// Checks that the leader epoch checkpoint covers the first batch. It does not if deleted records return with
    /// the loss of the log start offset. A leader would take them for records of any older epoch that a follower has.
    pub(super) fn check_first_epoch(&self, stored: Option<&LeaderEpochs>) -> Result<(), LogError> {
        let Some(first) = stored.and_then(|stored| stored.entries().first()) else { return Ok(()) };
        for segment in self.segments.iter().filter(|segment| segment.size > 0) {
            let start = segment.base_offset.max(self.log_start_offset);
            if start < first.start_offset
                && let Some(span) = segment.look_up(start)?.span
                && span.base_offset < first.start_offset
                && segment.header(&span)?.leader_epoch.0 >= 0
            {
                return Err(corrupt(segment.stem(), 0, "the leader epoch checkpoint lacks the first batch"));
            }
        }
        Ok(())
    }

    /// Checks that the leader epoch checkpoint belongs to the segments that are open, whose batches are not scanned.
    pub(super) fn check_last_epoch(&self, stored: Option<&LeaderEpochs>) -> Result<(), LogError> {
        let Some(segment) = self.segments.iter().rfind(|segment| segment.size > 0) else { return Ok(()) };
        let last_batch = self.headers_around(segment.end_offset.plus(-1))?.pop();
        if let Some(last_batch) = last_batch
            && let Some(stored) = stored
            && self.epoch_agrees(&last_batch, stored)
        {
            return Ok(());
        }
        Err(corrupt(segment.stem(), segment.size, "the leader epoch checkpoint lacks the last batch"))
    }

    /// Returns whether `stored` lists the batch's leader epoch for its offset, or has no reason to list one.
    fn epoch_agrees(&self, batch: &BatchHeader, stored: &LeaderEpochs) -> bool {
        match stored.epoch_for(batch.last_offset()) {
            Some(listed) => listed == batch.leader_epoch,
            None => batch.leader_epoch.0 < 0 || batch.last_offset() < self.log_start_offset,
        }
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
    /// The gap before the batch is genuine if a producer snapshot or the recovery point is at the batch's end.
    /// It is not if the batch would otherwise end the synced records. Any other gap needs the gap index file that the first
    /// gap in a segment creates, and no snapshot may be where the batch would end without the gap.
    pub(super) fn is_last_batch_moved(&self, segment: &Segment, header: &BatchHeader) -> bool {
        let expected = segment.end_offset;
        let end = header.next_offset();
        if self.snapshots.contains(&end) || self.recovery_point == end {
            return false;
        }
        let count = end.0 - header.base_offset.0;
        let may_be_moved_from = |base: Offset| {
            (expected..header.base_offset).contains(&base) && (base.0 ^ header.base_offset.0).count_ones() == 1
        };
        let is_gap_refuted =
            || self.snapshots.contains(&expected.plus(count)) || !self.disk.exists(&segment.path(GAP_INDEX));
        may_be_moved_from(self.synced_end().plus(-count)) || may_be_moved_from(expected) && is_gap_refuted()
    }
}
