//! Log truncation: from the end for a diverged follower, from the start by advancing the log start offset, or in full.
//!
//! A truncation is durable before the log appends or rolls again. Unclean recovery elects the longest log, so a power loss
//! must not bring back records that a follower has reported as gone. That takes one fsync of the segment, after one of the
//! directory if files were deleted or synced records are removed.
//!
//! The checkpoint of the recovery points covers a whole log directory, and a truncation does not wait for it. Until it is
//! written again, the `truncated` marker file tells log recovery that the removed records are not lost, and that those which
//! replace them may not be synced.

use super::Log;
use crate::{
    durability::{EPOCHS_FILE, SyncPlan, SyncTask},
    error::LogError,
    event::LogEvent,
    inspection::Rewrite,
    producer_state::ProducerState,
    recovery,
    segment::{BatchBoundary, BatchLookup, Segment, corrupt, file_order, stem},
};
use protocol::ids::{Offset, WallMillis};
use runtime::{disk::OpenMode, mutant};

impl Log {
    /// Removes every batch that contains `offset` or a later one, and the leader epochs that start in that range. An
    /// epoch that starts at the log end offset is removed even if no batch is, because a leader may have assigned it
    /// without appending. The producer state is rebuilt as of the new log end offset.
    ///
    /// If damage is in the way, the log verifies the segment to find the place to cut, and becomes read-only.
    ///
    /// The task makes the truncation durable. Appends are rejected until then.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    #[mutant("epochs-kept-on-truncation", to => Offset(i64::MAX), in self.epochs.truncate_from_end(to))]
    pub fn truncate_to(&mut self, offset: Offset) -> Result<SyncTask, LogError> {
        self.check_online()?;
        let now = WallMillis(runtime::time::wall_now());
        let from = self.log_end_offset();
        if offset >= from {
            if self.epochs.truncate_from_end(from) {
                self.store_epochs();
                self.emit_epochs();
            }
            return Ok(SyncTask::done());
        }
        if offset < self.segments[0].base_offset {
            return self.truncate_fully_and_start_at(offset);
        }
        self.abort_compaction(offset);
        self.durability.make_tag_stale();
        let mut truncated = self.segments.iter().filter(|segment| segment.end_offset > offset);
        let removes_markers = truncated.any(|segment| segment.transaction_index.has_markers());
        // Without the marker, recovery would take what the recovery point and the snapshots still cover for damage.
        let marked = self.mark_truncated(offset);
        let removed = marked.and_then(|()| self.truncate_segments(offset));
        let removed = self.offline_on_error(removed)?;
        let to = self.log_end_offset();
        // A cut in a gap ends the log before that gap, which the leader's records may then fill.
        self.first_dirty_offset = self.first_dirty_offset.min(to);
        let marked = self.mark_truncated(to);
        self.offline_on_error(marked)?;
        if self.epochs.truncate_from_end(to) {
            self.store_epochs();
        }
        self.log_start_offset = self.log_start_offset.min(to);
        self.durability.truncated(to);
        let rebuilt = self.rebuild_producers(now, removes_markers);
        let removed = self.offline_on_error(rebuilt)? || removed || to < self.durability.recovery_point_max();
        if removed {
            self.durability.block_until_dir_synced();
        }
        self.durability.block_until_truncated(self.active().file.clone(), self.active().size);
        let partition = self.partition;
        self.emit(|| LogEvent::Truncated { partition, to, from });
        self.emit_epochs();
        runtime::sometimes!(removed, "log truncation deleted a file");
        self.assert_invariants();
        self.show_derived_state(Rewrite::Truncation);
        Ok(self.durability.task(SyncPlan::default()))
    }

    /// Deletes the segments after the one that contains `offset`, and truncates that segment in memory. Returns whether
    /// the directory has changed.
    fn truncate_segments(&mut self, offset: Offset) -> Result<bool, LogError> {
        let kept = self.segments.partition_point(|segment| segment.base_offset <= offset).max(1);
        let removed = self.segments.split_off(kept);
        self.remove_segments(removed.iter().map(|segment| segment.base_offset).collect())?;
        let was_closed = !removed.is_empty();
        let (end, truncated) = match self.verified_cut(offset) {
            Ok(end) => (end, self.truncate_active(end, was_closed)),
            Err(error) if error.is_corruption() => (self.cut_near_damage(offset)?, Err(error)),
            Err(error) => return Err(error),
        };
        match truncated {
            Ok(()) => {
                // Log recovery would follow the stored index into newer records.
                let index = self.active().path("index");
                let had_index = self.disk.exists(&index);
                recovery::remove_if_present(&self.disk, &index)?;
                Ok(was_closed || had_index)
            }
            Err(error) if error.is_corruption() => {
                tracing::error!(directory = self.directory, %error, "log truncation found damage");
                self.active_mut().discard_damaged_from(end);
                self.make_read_only()?;
                Ok(true)
            }
            Err(error) => Err(error),
        }
    }

    /// Locates the damage of the last segment, and returns where that ends without the intact batches from `offset` on.
    fn cut_near_damage(&mut self, offset: Offset) -> Result<BatchBoundary, LogError> {
        if let Some(scrub) = self.scrub(offset) {
            self.record_damage(scrub.run()?);
        }
        let active = self.active();
        if let Some(damage) = active.damage.iter().find(|damage| damage.offsets.contains(&offset)) {
            return Ok(BatchBoundary { position: damage.positions.end, offset });
        }
        Ok(match active.find(offset)? {
            Some(first) => BatchBoundary { position: first.position, offset: first.base_offset.min(offset) },
            None => BatchBoundary { position: active.size, offset },
        })
    }

    /// Returns where the last segment ends without the batches from `offset` on. A damaged header could make an earlier
    /// batch pass for the first of them.
    fn verified_cut(&self, offset: Offset) -> Result<BatchBoundary, LogError> {
        let active = self.active();
        let cut = match self.look_up_verified(offset)?.span {
            Some(first_removed) => {
                BatchBoundary { position: first_removed.position, offset: first_removed.base_offset.min(offset) }
            }
            None => BatchBoundary { position: active.size, offset },
        };
        if !self.gaps || cut.offset == active.base_offset {
            return Ok(cut);
        }

        // A gap may precede the cut, so the last batch that remains determines the end offset.
        let BatchLookup { span, previous } = self.look_up_verified(cut.offset.plus(-1))?;
        let last_kept = match span {
            Some(span) if span.position < cut.position => Some(span),
            _ => previous,
        };
        let end_offset = last_kept.map_or(active.base_offset, |batch| batch.next_offset);
        Ok(BatchBoundary { position: cut.position, offset: end_offset })
    }

    /// Looks up `offset` in the last segment, after verifying the first batch from there on.
    fn look_up_verified(&self, offset: Offset) -> Result<BatchLookup, LogError> {
        let active = self.active();
        if let Some(batch) = self.read_first(offset..active.end_offset)? {
            batch.check()?;
        }
        active.look_up(offset)
    }

    /// Truncates the last segment in memory.
    fn truncate_active(&mut self, end: BatchBoundary, was_closed: bool) -> Result<(), LogError> {
        self.check_not_read_only()?;
        if let Some(damage) = self.active().damage.first() {
            return Err(corrupt(self.active().stem(), damage.positions.start, "the segment is damaged"));
        }
        let disk = self.disk.clone();
        let interval_bytes = self.config.index_interval_bytes;
        let gaps = self.gaps;
        let active = self.active_mut();
        if was_closed && !active.open_indexes(&disk, None, gaps)? {
            active.size = active.file.len().map_err(|error| LogError::io("measure", active.path("log"), error))?;
            active.rebuild_indexes(interval_bytes)?;
        }
        active.discard_from(end)?;
        active.load_transaction_index()
    }

    /// Returns the base offset of the active segment.
    pub fn active_base_offset(&self) -> Offset {
        self.active().base_offset
    }

    /// Returns the total size in bytes of the segments that end after `offset`.
    pub fn size_from(&self, offset: Offset) -> u64 {
        self.segments.iter().filter(|segment| segment.end_offset > offset).map(|segment| segment.size).sum()
    }

    /// Deletes all records and restarts the log at `offset`, for example on a follower whose log ends below the
    /// leader's log start offset.
    ///
    /// Await the task before the next append: appends are rejected until the deletion is durable.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset) -> Result<SyncTask, LogError> {
        self.truncate_fully_with_producers(ProducerState::new(offset))
    }

    /// Like [`Self::truncate_fully_and_start_at`], at the end offset of `producers`, which becomes the empty log's
    /// producer state.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn truncate_fully_with_producers(&mut self, producers: ProducerState) -> Result<SyncTask, LogError> {
        let offset = producers.end_offset();
        let has_producers = !producers.is_empty();
        self.check_online()?;
        let partition = self.partition;
        self.emit(|| LogEvent::Emptying { partition, at: offset });
        let restarted = self.restart_at(offset, WallMillis(runtime::time::wall_now()));
        self.offline_on_error(restarted)?;
        self.emit(|| LogEvent::Restarted { partition, at: offset });
        self.emit_epochs();
        if has_producers {
            self.replace_producers(producers)?;
        }
        self.assert_invariants();
        self.show_derived_state(Rewrite::Truncation);
        Ok(self.durability.task(SyncPlan {
            dir: true,
            epochs: true,
            aux_files: has_producers,
            target: Some(offset),
            ..SyncPlan::default()
        }))
    }

    fn restart_at(&mut self, offset: Offset, now: WallMillis) -> Result<(), LogError> {
        self.abort_compaction(offset);
        self.mark_truncated(Offset::ZERO)?;
        self.durability.remove_tags_now()?;
        file_order::order_changes(&self.disk, &self.directory)?;
        // Delete the epoch checkpoint before any segment: otherwise it would make recovery treat the deleted segments
        // as lost.
        recovery::remove_if_present(&self.disk, &format!("{}/{EPOCHS_FILE}", self.directory))?;
        // A snapshot above the end of the log would show that records are lost.
        self.remove_snapshots(|_| true)?;
        // On an I/O error keep the old segment list: the log goes offline, but callers still read its end offset.
        self.remove_segments(self.segments.iter().map(|segment| segment.base_offset).collect())?;
        // Neither a file of the old log nor a new snapshot may be found without the steps in between.
        file_order::order_changes(&self.disk, &self.directory)?;
        self.segments = vec![Segment::open(&self.disk, &self.directory, offset, OpenMode::CreateNew, now)?];
        file_order::order_changes(&self.disk, &self.directory)?;
        self.log_start_offset = offset;
        self.is_read_only = false;
        self.epochs.truncate_from_end(Offset::ZERO);
        self.producers = ProducerState::new(offset);
        self.store_epochs();
        self.durability.truncated_fully(offset);
        self.durability.block_until_dir_synced();
        self.durability.block_until_truncated(self.active().file.clone(), 0);
        Ok(())
    }

    /// Whether the log is empty, starts above zero, and has no producer state for the earlier records.
    pub fn needs_producer_state(&self) -> bool {
        self.log_end_offset() > Offset::ZERO && self.producers.is_empty() && self.size() == 0
    }

    /// Installs the producer state for the records before the start of an empty log, so that the log detects their
    /// duplicates. The task makes the snapshot durable. Does nothing unless [`Self::needs_producer_state`] is true and
    /// `producers` ends at the log end offset.
    ///
    /// # Errors
    /// On an I/O error, which takes the log offline.
    pub fn seed_producers(&mut self, producers: ProducerState) -> Result<SyncTask, LogError> {
        self.check_online()?;
        if producers.is_empty() || !self.needs_producer_state() || producers.end_offset() != self.log_end_offset() {
            return Ok(SyncTask::done());
        }
        self.replace_producers(producers)?;
        self.assert_invariants();
        self.show_derived_state(Rewrite::Seeding);
        Ok(self.durability.task(SyncPlan { aux_files: true, dir: true, ..SyncPlan::default() }))
    }

    fn replace_producers(&mut self, producers: ProducerState) -> Result<(), LogError> {
        self.snapshots.remove(&producers.end_offset());
        self.producers = producers;
        let written = self.write_snapshot();
        self.offline_on_error(written)
    }

    /// Advances the log start offset; a lower offset is ignored. The caller must not exceed the high watermark.
    /// [`Log::delete_segments_below`] deletes the segments below it.
    ///
    /// # Errors
    /// If the log is offline.
    ///
    /// # Panics
    /// If `offset` is above the log end offset.
    pub fn set_log_start_offset(&mut self, offset: Offset) -> Result<(), LogError> {
        self.check_online()?;
        assert!(offset <= self.log_end_offset(), "{offset} <= {}", self.log_end_offset());
        if offset <= self.log_start_offset {
            return Ok(());
        }
        self.log_start_offset = offset;
        if self.epochs.truncate_from_start(offset) {
            self.store_epochs();
        }
        self.producers.remove_transactions_below(offset);
        let partition = self.partition;
        self.emit(|| LogEvent::StartAdvanced { partition, to: offset, kept_bytes: self.size_from(offset) });
        self.emit_epochs();
        self.assert_invariants();
        Ok(())
    }

    /// Deletes the files of the segments at `bases`, and the producer snapshots at those offsets.
    fn remove_segments(&mut self, bases: Vec<Offset>) -> Result<(), LogError> {
        if !bases.is_empty() {
            // Without the marker of the truncation, recovery would take the segments for lost.
            file_order::order_changes(&self.disk, &self.directory)?;
        }
        // Delete in reverse order, so that a crash at any point leaves no gap.
        for base in bases.into_iter().rev() {
            file_order::remove_segment(&self.disk, &self.directory, base)?;
            self.snapshots.remove(&base);
            self.durability.dir_changed();
        }
        Ok(())
    }

    /// Deletes the producer snapshots whose offsets satisfy `should_delete`, and returns whether there were any.
    pub(crate) fn remove_snapshots(&mut self, should_delete: impl Fn(Offset) -> bool) -> Result<bool, LogError> {
        let deleted: Vec<Offset> = self.snapshots.iter().copied().filter(|offset| should_delete(*offset)).collect();
        for offset in &deleted {
            recovery::remove_if_present(&self.disk, &format!("{}.snapshot", stem(&self.directory, *offset)))?;
            self.snapshots.remove(offset);
        }
        Ok(!deleted.is_empty())
    }

    /// Rebuilds the transaction index and the producer state as of the log end offset, from the latest snapshot at or below
    /// it and the batches that follow. Returns whether the directory has changed.
    fn rebuild_producers(&mut self, now: WallMillis, removed_markers: bool) -> Result<bool, LogError> {
        let end = self.log_end_offset();
        let removed = self.remove_snapshots(|offset| offset > end)?;
        self.durability.drop_aux_files_above(end);
        // If the log had no producers before the truncation, it has none afterwards, unless removing a marker has
        // reopened the transaction of one that had expired.
        let has_none = self.producers.is_empty() && !removed_markers;
        let indexed = self.check_not_read_only().and_then(|()| self.rebuild_transaction_indexes(now));
        let load =
            |()| if has_none { Ok(ProducerState::new(end)) } else { recovery::load_producers(self, now, |_| Ok(())) };
        match indexed.and_then(load) {
            Err(error) if error.is_corruption() => {
                self.producers = self.producers.below(end);
                self.make_read_only().map(|()| true)
            }
            producers => {
                self.producers = producers?;
                Ok(removed)
            }
        }
    }
}
