//! Log compaction: the steps that need the replica's lock.
//!
//! [`storage::cleaner`] decides which records to remove and works outside the lock. Driven by `replica_manager`.
//!
//! # Copies of a compacted log
//!
//! A partial copy cannot always continue from a log in which a later tombstone or marker has expired
//! ([`CompactionState`]), and then starts again. Two rules let a copy finish:
//!
//! - A log is not compacted while it moves or is repaired (`LogManager.abortAndPauseCleaning`).
//! - Tombstones and markers do not expire while a replica is outside the ISR, or rebuilds its log from this one.
//!   Kafka has no such rule.

use super::{Partition, Replica};
use crate::clock::{monotonic_now, wall_now};
use crate::event::ReplicaEvent;
use protocol::ids::Offset;
use protocol::internal::CompactionState;
use runtime::{buggify, mark, observe};
use std::sync::Arc;
use storage::{
    CleanError, CleanableRange, CleanedSegment, CleanerConfig, DeletedFiles, LogCompaction, LogError, SyncTask,
};

/// A guard that keeps the cleaner away from a log until it is dropped.
pub struct CompactionPause(Arc<Partition>);

impl Drop for CompactionPause {
    fn drop(&mut self) {
        if let Ok(mut replica) = self.0.lock() {
            replica.activity.resume_compaction();
        }
    }
}

impl Replica {
    /// Returns what a follower must know about compaction, unless all that it has removed is below `offset`.
    pub(super) fn compaction_from(&self, offset: Offset) -> Option<CompactionState> {
        let mut state = self.log.compaction_state();
        if state.compacted_below <= offset {
            return None;
        }
        state.leader_epoch = self.log.epoch_for(state.compacted_below.plus(-1));
        state.clean_below = self.log.first_dirty_offset().min(state.compacted_below);
        Some(state)
    }

    fn may_compact(&self) -> bool {
        self.activity.may_compact() && !self.is_offline()
    }

    /// Aborts a running compaction, and prevents the next one until the guard is dropped.
    pub fn pause_compaction(&mut self) -> CompactionPause {
        self.activity.pause_compaction();
        self.log.cancel_compaction();
        CompactionPause(self.partition())
    }

    /// Records that another replica rebuilds its log from this one.
    pub fn on_copied(&mut self) {
        self.activity.on_copied(monotonic_now());
    }

    /// Makes the whole log dirty again.
    pub fn forget_compaction(&mut self) {
        self.log.set_first_dirty_offset(Offset::ZERO);
    }

    /// Returns the cleanable range of the log if compaction is due (`LogCleanerManager.grabFilthiestCompactedLog`).
    pub fn due_compaction(&self) -> Option<CleanableRange> {
        if !self.may_compact() {
            mark!(
                self.log
                    .cleanable(self.state.high_watermark(), wall_now())
                    .is_some_and(|it| it.is_due(self.log.config())),
                "the cleaner skips a due log while it is copied"
            );
            return None;
        }
        let cleanable = self.log.cleanable(self.state.high_watermark(), self.context.expiry.now())?;
        cleanable.is_due(self.log.config()).then_some(cleanable)
    }

    /// Returns the size in bytes of the segments that are cleanable now.
    pub fn cleanable_bytes(&self) -> u64 {
        let cleanable = self.log.cleanable(self.state.high_watermark(), self.context.expiry.now());
        cleanable.map_or(0, |cleanable| cleanable.cleanable_bytes)
    }

    /// Returns the first dirty offset for the cleaner checkpoint, or `None` unless it is above the log start offset.
    pub fn first_dirty_offset(&self) -> Option<Offset> {
        let first_dirty = self.log.first_dirty_offset();
        (first_dirty > self.log.log_start_offset()).then_some(first_dirty)
    }

    /// Starts to compact the log, at most up to the high watermark. Returns `None` if the topic is no longer
    /// compacted, compaction is paused or the replica is offline.
    pub fn begin_compaction(&self, cleaner: CleanerConfig) -> Option<LogCompaction> {
        if !self.may_compact() {
            return None;
        }
        let high_watermark = self.state.high_watermark();
        let now = self.context.expiry.now();
        let mut compaction = self.log.begin_compaction(cleaner, high_watermark, now)?;
        // The members of the ISR have all records below the high watermark.
        let image = self.context.image.get();
        let is_any_behind = image.partition(self.id).is_none_or(|state| state.isr.len() < state.replicas.len());
        let is_copied = !self.activity.may_expire_tombstones(monotonic_now());
        if is_copied || is_any_behind && !buggify!("expiry-without-absent-replica") {
            compaction.suspend_expiry();
        }
        Some(compaction)
    }

    /// Replaces the source segments with the cleaned segment. Returns their files, which the caller removes after
    /// [`Self::file_delete_delay`].
    ///
    /// # Errors
    /// `Changed` if the replica is offline or its log was truncated or moved in the meantime; `Log` on an I/O error.
    pub fn swap_in(&mut self, segment: CleanedSegment) -> Result<DeletedFiles, CleanError> {
        let swapped = self.log.swap_in(segment);
        if let Err(CleanError::Log(error)) = &swapped {
            self.fail(error);
        }
        swapped
    }

    /// Returns the task that makes the compaction durable. Call it after all cleaned segments are swapped in.
    ///
    /// # Errors
    /// `Changed`, as for [`Self::swap_in`].
    pub fn end_compaction(&mut self, compaction: &LogCompaction) -> Result<SyncTask, CleanError> {
        self.log.end_compaction(compaction)
    }

    /// Marks the compacted range as clean. Call it once the compaction is durable.
    ///
    /// # Errors
    /// `Changed`, as for [`Self::swap_in`].
    pub fn mark_compacted(&mut self, compaction: &LogCompaction) -> Result<(), CleanError> {
        self.log.mark_compacted(compaction)?;
        observe::emit(|| ReplicaEvent::Compacted { partition: self.id, end: compaction.end() });
        Ok(())
    }
}

impl Partition {
    /// Handles a failed compaction. Corruption and disk failures are treated as on a read; other errors of a single
    /// file do not affect the log.
    pub fn on_compaction_failure(&self, error: &LogError) {
        if error.is_corruption() || error.is_disk_failure() || matches!(error, LogError::CorruptTransactionIndex { .. })
        {
            self.on_failure(error);
        }
    }
}
