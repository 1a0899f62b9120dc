//! Retention and DeleteRecords: advancing the log start offset and deleting the segments below it.
//!
//! [`storage`] decides which segments have expired. Driven by the DeleteRecords handler and by `replica_manager`, which
//! checkpoints the log start offset between the two steps. A follower reports its new log start offset only after that
//! checkpoint: it may be the leader after a crash, and would serve the deleted records again.

use super::{Partition, Replica};
use crate::partition::rejection::DeleteRecordsError;
use protocol::ids::Offset;
use protocol::topic_name::SHARE_STATE_TOPIC;
use runtime::time::Instant;
use runtime::{mutant, observe, time};
use std::sync::Arc;
use std::time::Duration;
use storage::inspection::{LogClaim, ShownLog};
use storage::{DeletedFiles, SyncTask};

/// A DeleteRecords operation that the leader has applied and that waits for the followers.
#[derive(Debug)]
pub struct DelayedDeleteRecords {
    partition: Arc<Partition>,
    before: Offset,
    is_tiered: bool,
}

impl DelayedDeleteRecords {
    /// Returns the leader replica.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// Returns the offset below which records are deleted.
    pub fn before(&self) -> Offset {
        self.before
    }

    /// In a tiered partition, deletes the records and waits until the manifest says so. This comes before all else.
    ///
    /// # Errors
    /// `TimedOut` while the object store is unavailable, or if the replica is no longer the leader. The records may be deleted
    /// all the same.
    pub async fn delete_from_tiers(&self, deadline: Instant) -> Result<(), DeleteRecordsError> {
        if !self.is_tiered {
            return Ok(());
        }
        loop {
            let wait = self.partition.lock()?.delete_from_tiers(self.before)?;
            let Some(wait) = wait else { return Ok(()) };
            time::timeout_at(deadline, wait.completed()).await.map_err(|_| DeleteRecordsError::TimedOut)?;
        }
    }

    /// Returns the lowest log start offset of the live replicas.
    ///
    /// # Errors
    /// If the replica is no longer the leader.
    pub fn low_watermark(&self) -> Result<Offset, DeleteRecordsError> {
        self.partition.lock()?.low_watermark()
    }

    /// Waits until the low watermark reaches the requested offset, and returns it (`DelayedDeleteRecords`).
    /// Call it once that offset is checkpointed.
    ///
    /// # Errors
    /// See [`DeleteRecordsError`]. The records remain deleted on this replica.
    pub async fn wait_for_replicas(&self, deadline: Instant) -> Result<Offset, DeleteRecordsError> {
        observe::show(|| ShownLog {
            disk: self.partition.disk(),
            directory: self.partition.directory_name(),
            partition: self.partition.id(),
            claim: LogClaim::RecordsDeleted(self.before),
        });
        loop {
            let moved = self.partition.shared.low_watermark_moved.notified();
            let low_watermark = self.low_watermark()?;
            if low_watermark >= self.before {
                return Ok(low_watermark);
            }
            if time::timeout_at(deadline, moved).await.is_err() {
                return Err(DeleteRecordsError::TimedOut);
            }
        }
    }
}

impl Replica {
    /// Returns the topic's `file.delete.delay.ms`.
    pub fn file_delete_delay(&self) -> Duration {
        Duration::from_millis(self.log.config().file_delete_delay_ms)
    }

    /// Advances the log start offset to `before`, or to the high watermark for `None`
    /// (`Partition.deleteRecordsOnLeader`). The next retention check deletes the segments below it.
    ///
    /// # Errors
    /// See [`DeleteRecordsError`]. No records are deleted in that case.
    #[mutant("compacted-topic-deletes-records", is_only_compacted => false)]
    pub fn delete_records(&mut self, before: Option<Offset>) -> Result<DelayedDeleteRecords, DeleteRecordsError> {
        let is_only_compacted = self.log.config().compacts && !self.log.config().deletes;
        if self.state.is_leader() && is_only_compacted {
            return Err(DeleteRecordsError::Compacted);
        }
        let before = self.state.check_deletion(before)?;
        let deletion = DelayedDeleteRecords { partition: self.partition(), before, is_tiered: self.is_tiered() };
        if deletion.is_tiered {
            return self.delete_from_tiers(before).map(|_| deletion);
        }
        if let Err(error) = self.log.set_log_start_offset(before) {
            self.fail(&error);
            return Err(DeleteRecordsError::Offline);
        }
        self.state.on_log_start(self.log.log_start_offset());
        Ok(deletion)
    }

    /// Advances the log start offset past the segments that exceed retention, and expires idle producers
    /// (`UnifiedLog.deleteOldSegments`). Returns whether there are segments below the log start offset for
    /// [`Self::delete_segments_below`] to delete.
    #[mutant("producers-never-expire", now => protocol::ids::WallMillis(0), in self.log.expire_producers(now))]
    pub fn apply_retention(&mut self) -> bool {
        let now = self.context.expiry.now();
        if self.is_offline() {
            return false;
        }
        // In other topics, the open files may be the last copy of current state.
        if self.log.allows_removal() {
            self.close_missing_segments();
        }
        self.check_late_transactions();
        self.expire_transactions();
        self.log.expire_producers(now);
        if self.is_tiered() {
            return self.apply_tiered_retention().inspect_err(|error| self.fail(error)).unwrap_or(false);
        }
        match self.log.apply_retention(now, self.state.high_watermark()) {
            Ok(retired) => {
                let start = self.log.log_start_offset();
                if start > self.state.local_start_offset() {
                    self.state.on_log_start(start);
                    self.give_up_offloaded_records();
                }
                retired
            }
            Err(error) => {
                self.fail(&error);
                false
            }
        }
    }

    /// Renames the files of the segments below the checkpointed log start offset. Returns them for removal after
    /// [`Self::file_delete_delay`].
    pub fn delete_segments_below(&mut self, stored: Offset) -> DeletedFiles {
        if self.is_offline() {
            return DeletedFiles::default();
        }
        self.log.delete_segments_below(stored).unwrap_or_else(|error| {
            self.fail(&error);
            DeletedFiles::default()
        })
    }

    /// Records the entry that the checkpoint of the log start offsets now has for this replica.
    pub fn log_start_stored(&mut self, stored: Offset) {
        self.checkpointed_start = stored;
    }

    /// Returns the first offset that is neither durably deleted nor removed.
    pub(super) fn stored_start_offset(&self) -> Offset {
        self.log.removed_below().unwrap_or(self.checkpointed_start.min(self.state.local_start_offset()))
    }

    /// Returns the offset below which no live replica has records.
    ///
    /// # Errors
    /// If this replica is not the leader.
    pub fn low_watermark(&self) -> Result<Offset, DeleteRecordsError> {
        Ok(self.state.low_watermark(&self.context.brokers_of(self.id))?.min(self.reported_log_start()))
    }
}

impl Partition {
    /// Makes the producer state at the log start offset durable. Returns the base offset of the last segment whose snapshot
    /// that includes, or `None` if it failed: the log start offset must then not be checkpointed, and no segment deleted.
    pub async fn sync_before_deletion(&self) -> Option<Offset> {
        let (flush, sync, last_roll, directory) = {
            let log = &self.lock().ok()?.log;
            // A power loss must not take the snapshots that replace the pruned ones, or old state would vanish with them.
            let flush = if *self.topic == *SHARE_STATE_TOPIC { log.flush() } else { SyncTask::done() };
            (flush, log.sync_before_deletion(), log.active_base_offset(), self.directory())
        };
        let flushed = flush.await;
        let synced = sync.await;

        let mut replica = self.lock().ok()?;
        if directory != self.directory() {
            return None;
        }
        let is_online = !replica.log.is_offline();
        match flushed.and(synced) {
            Ok(()) => is_online.then_some(last_roll),
            // Only the leader epochs found no space, if the log is still online.
            Err(error) if is_online && error.is_disk_full() => Some(last_roll),
            Err(error) => {
                replica.fail(&error);
                None
            }
        }
    }
}
