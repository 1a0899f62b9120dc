//! Log compaction: the steps that need the replica's lock.
//!
//! [`storage::cleaner`] decides which records to remove and works outside the lock. Driven by `partitions`.

use super::Partition;
use super::state::ReplicaRole;
use protocol::ids::Offset;
use storage::{
    CleanError, CleanableRange, CleanedSegment, CleanerConfig, DeletedFiles, LogCompaction, LogError, SyncTask,
};

impl Partition {
    /// Returns the cleanable range of the log if compaction is due (`LogCleanerManager.grabFilthiestCompactedLog`).
    pub fn due_compaction(&self) -> Option<CleanableRange> {
        let replica = self.replica.lock();
        if matches!(replica.state.role(), ReplicaRole::Offline) {
            return None;
        }
        let cleanable = replica.log.cleanable(replica.state.high_watermark(), self.context.expiry.now())?;
        cleanable.is_due(replica.log.config()).then_some(cleanable)
    }

    /// Returns the size in bytes of the segments that are cleanable now.
    pub fn cleanable_bytes(&self) -> u64 {
        let replica = self.replica.lock();
        let cleanable = replica.log.cleanable(replica.state.high_watermark(), self.context.expiry.now());
        cleanable.map_or(0, |cleanable| cleanable.cleanable_bytes)
    }

    /// Returns the first dirty offset for the cleaner checkpoint, or `None` unless it is above the log start offset.
    pub fn first_dirty_offset(&self) -> Option<Offset> {
        let replica = self.replica.lock();
        let first_dirty = replica.log.first_dirty_offset();
        (first_dirty > replica.log.log_start_offset()).then_some(first_dirty)
    }

    /// Starts to compact the log, at most up to the high watermark. Returns `None` if the topic is no longer compacted
    /// or the replica is offline.
    pub fn begin_compaction(&self, cleaner: CleanerConfig) -> Option<LogCompaction> {
        let replica = self.replica.lock();
        if matches!(replica.state.role(), ReplicaRole::Offline) {
            return None;
        }
        replica.log.begin_compaction(cleaner, replica.state.high_watermark(), self.context.expiry.now())
    }

    /// Replaces the source segments with the cleaned segment. Returns their files, which the caller removes after
    /// [`Partition::file_delete_delay`].
    ///
    /// # Errors
    /// `Changed` if the replica is offline or its log was truncated or moved in the meantime; `Log` on an I/O error.
    pub fn swap_in(&self, segment: CleanedSegment) -> Result<DeletedFiles, CleanError> {
        let mut replica = self.replica.lock();
        let swapped = replica.log.swap_in(segment);
        if let Err(CleanError::Log(error)) = &swapped {
            self.fail(&mut replica, error);
        }
        swapped
    }

    /// Returns the task that makes the compaction durable. Call it after all cleaned segments are swapped in.
    ///
    /// # Errors
    /// `Changed`, as for [`Self::swap_in`].
    pub fn end_compaction(&self, compaction: &LogCompaction) -> Result<SyncTask, CleanError> {
        self.replica.lock().log.end_compaction(compaction)
    }

    /// Marks the compacted range as clean. Call it once the compaction is durable.
    ///
    /// # Errors
    /// `Changed`, as for [`Self::swap_in`].
    pub fn mark_compacted(&self, compaction: &LogCompaction) -> Result<(), CleanError> {
        self.replica.lock().log.mark_compacted(compaction)
    }

    /// Handles a failed compaction. Corruption and disk failures are treated as on a read; other errors of a single
    /// file do not affect the log.
    pub fn on_compaction_failure(&self, error: &LogError) {
        if error.is_corruption() || error.is_disk_failure() || matches!(error, LogError::CorruptTransactionIndex { .. })
        {
            self.on_failure(error);
        }
    }
}
