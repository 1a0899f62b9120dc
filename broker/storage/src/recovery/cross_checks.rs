//! The checks of log recovery that compare a value without a checksum with a second source. The crate's documentation
//! lists all such values.

use super::{LogLoader, epochs::assign_if_newer, read_if_present, trust::Trust};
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

    /// Adds the leader epochs of the batches before the first entry of the checkpoint. Deleted records return if a crash
    /// has kept the new epochs but not the new log start offset. A leader would take them for records of any older epoch that
    /// a follower has.
    pub(super) fn restore_first_epochs(&mut self) -> Result<(), LogError> {
        let Some(&first) = self.epochs.entries().first() else { return Ok(()) };
        let mut restored = LeaderEpochs::default();
        for segment in self.segments.iter().filter(|segment| segment.size > 0) {
            let start = segment.base_offset.max(self.log_start_offset);
            if start >= first.start_offset {
                break;
            }
            let Some(span) = segment.look_up(start)?.span else { continue };
            let mut headers = segment.headers(span.position, segment.size);
            let mut expected = span.base_offset;
            while expected < first.start_offset
                && let Some((header, position)) = headers.next()?
            {
                let follows = header.base_offset == expected || self.gaps && header.base_offset > expected;
                if follows && header.base_offset >= first.start_offset {
                    break;
                }
                let previous = restored.latest().map_or(header.leader_epoch, |entry| entry.leader_epoch);
                if !follows || !(previous..=first.leader_epoch).contains(&header.leader_epoch) {
                    return Err(corrupt(
                        segment.stem(),
                        position,
                        "a batch before the first leader epoch is out of order",
                    ));
                }
                expected = header.next_offset();
                assign_if_newer(&mut restored, header.leader_epoch, header.base_offset);
            }
        }

        if restored.latest().is_some() {
            for entry in self.epochs.entries() {
                assign_if_newer(&mut restored, entry.leader_epoch, entry.start_offset);
            }
            self.epochs = restored;
            if self.headers_around(first.start_offset)?.pop().is_some_and(|batch| !self.epoch_agrees(&batch)) {
                return Err(corrupt(&self.directory, 0, "the leader epoch checkpoint is of another log"));
            }
        }
        Ok(())
    }

    /// Checks that the leader epochs belong to the segments that are open, whose batches are not scanned.
    pub(super) fn check_last_epoch(&self, has_checkpoint: bool) -> Result<(), LogError> {
        let Some(segment) = self.segments.iter().rfind(|segment| segment.size > 0) else { return Ok(()) };
        let last_batch = self.headers_around(segment.end_offset.plus(-1))?.pop();
        if has_checkpoint && last_batch.is_some_and(|batch| self.epoch_agrees(&batch)) {
            return Ok(());
        }
        Err(corrupt(segment.stem(), segment.size, "the leader epoch checkpoint lacks the last batch"))
    }

    /// Returns whether the batch's leader epoch is listed for its offset, or none needs to be.
    fn epoch_agrees(&self, batch: &BatchHeader) -> bool {
        match self.epochs.epoch_for(batch.last_offset()) {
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
    pub(super) fn is_last_batch_moved(&self, segment: &Segment, header: &BatchHeader, trust: Trust) -> bool {
        let expected = segment.end_offset;
        let end = header.next_offset();
        if self.snapshots.contains(&end) || trust.is_recovery_point(end) {
            return false;
        }
        let count = end.0 - header.base_offset.0;
        let may_be_moved_from = |base: Offset| {
            (expected..header.base_offset).contains(&base) && (base.0 ^ header.base_offset.0).count_ones() == 1
        };
        let is_gap_refuted =
            || self.snapshots.contains(&expected.plus(count)) || !self.disk.exists(&segment.path(GAP_INDEX));
        may_be_moved_from(trust.required_end().plus(-count)) || may_be_moved_from(expected) && is_gap_refuted()
    }
}
