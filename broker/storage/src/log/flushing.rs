//! Log flushing: when a flush is due, and the recovery point that it advances.

use super::Log;
use crate::durability::{SyncPlan, SyncTask};
use crate::{error::LogError, journal::Journal, markers::Marker};
use protocol::ids::{Offset, WallMillis};
use runtime::mutant;
use std::sync::Arc;

impl Log {
    /// Returns the offset below which the log's own files are synced, for the recovery point checkpoint.
    pub fn recovery_point(&self) -> Offset {
        self.durability.recovery_point()
    }

    /// Returns the offset below which a power loss takes no record, because the segments or the journal have them.
    pub fn durable_offset(&self) -> Offset {
        self.durability.durable_offset()
    }

    /// Records the value that the recovery point checkpoint now contains for this log. `stored_first_dirty` is the value
    /// in the cleaner checkpoint, or zero. The marker of a truncation corrects both after a crash, and so stays until
    /// neither is too high.
    pub fn recovery_point_stored(&mut self, stored: Offset, stored_first_dirty: Offset) {
        self.durability.recovery_point_stored(stored);
        if self.recovery_point() < stored
            && self.truncated_to.is_none()
            && let Err(error) = self.mark_truncated(self.recovery_point())
        {
            tracing::warn!(%error, "failed to create the truncation marker file");
        }
        let is_checkpoint_valid = self.durability.recovery_point() >= self.durability.recovery_point_max();
        if let Some(to) = self.truncated_to
            && is_checkpoint_valid
            && stored_first_dirty <= self.first_dirty_offset
            && !self.durability.has_unsynced_truncation()
        {
            match Marker::Truncated(to).remove(&self.disk, &self.directory) {
                Ok(()) => {
                    self.truncated_to = None;
                    self.durability.dir_changed();
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to delete the truncation marker file: the next start rewrites the last segment")
                }
            }
        }
    }

    /// Creates the truncation marker file if the log ends below its checkpointed recovery point. Records appended there
    /// are not durable, although the checkpoint covers them.
    pub(crate) fn mark_if_below_checkpoint(&mut self) -> Result<(), LogError> {
        if self.log_end_offset() < self.durability.recovery_point_max() {
            match self.mark_truncated(self.log_end_offset()) {
                // A node must start on a full disk.
                Err(error) if error.is_disk_full() => {
                    tracing::warn!(%error, "failed to create the truncation marker file");
                }
                marked => marked?,
            }
        }
        Ok(())
    }

    /// Records that the checkpointed recovery point says nothing about the records from `to` on. No record may be
    /// removed if this fails, even on a full disk: log recovery would take it for lost.
    pub(super) fn mark_truncated(&mut self, to: Offset) -> Result<(), LogError> {
        match self.truncated_to {
            Some(old) if old <= to => return Ok(()),
            Some(old) => Marker::Truncated(to).replace(Marker::Truncated(old), &self.disk, &self.directory)?,
            None => {
                Marker::Truncated(to).create(&self.disk, &self.directory)?;
            }
        }
        self.truncated_to = Some(to);
        Ok(())
    }

    /// Whether a flush is due: a segment was rolled since the last flush, a truncation left the checkpointed recovery
    /// point too high, or `flush.messages` or `flush.ms` is reached.
    pub fn is_flush_due(&self, now: WallMillis) -> bool {
        let unflushed = self.log_end_offset().0 - self.durability.recovery_point().0;
        let at_risk = (self.log_end_offset().0 - self.durable_offset().0).max(0) as u64;
        let flushed_ms_ago = now.0.saturating_sub(self.durability.flushed_at().0).max(0) as u64;
        let early = runtime::buggify!("early-log-flush");
        unflushed > 0
            && (self.active().base_offset > self.recovery_point()
                || self.active().base_offset == self.recovery_point() && self.segments.len() > 1
                || self.is_checkpoint_ahead()
                || early
                || at_risk >= self.config.flush_messages
                || at_risk > 0 && flushed_ms_ago >= self.config.flush_ms)
    }

    /// Returns a task that checkpoints the leader epochs. If the disk is full it fails, but the log stays online.
    pub(crate) fn sync_epochs(&self) -> SyncTask {
        self.durability.task(SyncPlan { epochs: true, tolerates_full_disk: true, ..SyncPlan::default() })
    }

    /// Returns a task that makes all current records durable and then advances [`Self::recovery_point`].
    pub fn flush(&self) -> SyncTask {
        self.durability.task(self.flush_plan())
    }

    /// Returns a task that makes all current records durable and then advances [`Self::durable_offset`]. It uses the
    /// journal where it can, and is otherwise a [flush](Self::flush).
    pub fn sync_records(&self, journal: Option<&Arc<Journal>>) -> SyncTask {
        // A log that is behind its checkpoint cannot roll until it is flushed.
        let Some(journal) = journal.filter(|_| !self.is_checkpoint_ahead() && !self.is_read_only) else {
            return self.flush();
        };
        if self.durable_offset() >= self.log_end_offset() {
            return self.durability.task(SyncPlan::default());
        }
        self.durability.journal(journal, self.active()).unwrap_or_else(|| {
            self.durability.tag_before_flush(journal, self.active());
            self.flush()
        })
    }

    /// Like [`Self::flush`], for a flush that nothing waits for. If the disk has no space for the leader epochs, the task
    /// fails and leaves the recovery point as it is, but the log stays online.
    pub fn flush_unless_full(&self) -> SyncTask {
        self.durability.task(SyncPlan { tolerates_full_disk: true, ..self.flush_plan() })
    }

    #[mutant("flush-skips-closed-segments", from => from.max(self.active().base_offset), in segment.end_offset > from)]
    fn flush_plan(&self) -> SyncPlan {
        let end = self.log_end_offset();
        let from = self.durability.recovery_point();
        let segments = self.segments.iter().filter(|segment| segment.end_offset > from);
        let files = segments.map(|segment| segment.file.clone()).collect();
        SyncPlan { files, aux_files: true, epochs: true, dir: true, target: Some(end), ..SyncPlan::default() }
    }
}
