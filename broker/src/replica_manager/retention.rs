//! Log retention: deletes old segments every `log.retention.check.interval.ms`, and immediately when a disk is nearly
//! full. A broker that starts on such a disk does so before it fetches or accepts records, which would fill it again.
//!
//! Each [`crate::partition`] has its log decide which segments have expired. The producer state is durable before the new
//! log start offset, and both before any file is deleted.
//!
//! - `broker/storage/src/retention.rs` selects the segments by `retention.ms` and `retention.bytes`.
//! - `broker/src/expiry.rs` supplies the time, and ignores a wall clock that has just jumped forward.
//! - `broker/src/partition/replica/deletion.rs` advances the log start offset, also for DeleteRecords.
//! - `broker/src/replica_manager/checkpoints.rs` runs the periodic check and checkpoints that offset.
//! - `broker/storage/src/log/deletion.rs` deletes the segments.
//!
//! For the retention of committed offsets, see `broker/groups/src/offsets.rs`.

use super::{LogDirectory, ReplicaManager};
use crate::partition::{Partition, STALL_WAIT_MAX};
use futures_util::future::join_all;
use metadata::config::broker_keys;
use protocol::ids::{Offset, WallMillis};
use runtime::disk::DiskWork;
use runtime::task::{self, JoinHandle};
use runtime::time;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{DeletedFiles, directory};

impl LogDirectory {
    /// Logs when the disk becomes nearly full, and when it has room again.
    /// Ends the shortage of a quota, which the free space does not show, once retention has made enough room.
    fn count_freed(&self, bytes: u64) {
        if self.freed_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes >= directory::ROOM_AFTER_SHORTAGE_BYTES {
            self.freed_bytes.store(0, Ordering::Relaxed);
            directory::forget_shortage(&self.disk);
        }
    }

    fn log_space(&self, is_nearly_full: bool) {
        // A disk that does not work reports no free space, and so never counts as nearly full.
        if self.has_failed() || self.disk.has_timed_out() {
            return;
        }
        match (self.is_nearly_full.swap(is_nearly_full, Ordering::Relaxed), is_nearly_full) {
            (false, true) => tracing::warn!(directory = %self.disk.root(), "disk is nearly full: free some space"),
            (true, false) => tracing::info!(directory = %self.disk.root(), "disk has free space again"),
            (false, false) | (true, true) => {}
        }
    }
}

impl ReplicaManager {
    /// Returns whether the disk of any log directory was nearly full when the broker started.
    pub fn started_nearly_full(&self) -> bool {
        self.directories.iter().any(|directory| directory.started_nearly_full)
    }

    /// Applies retention in the log directories that were nearly full at the start, without waiting for one that hangs.
    /// Call it once the metadata has this broker's registration: before that, no replica knows its topic's retention.
    pub async fn free_space_after_start(self: &Arc<Self>) {
        for (dir_index, directory) in self.directories.iter().enumerate() {
            if directory.started_nearly_full {
                let this = self.clone();
                let retention = async move { this.delete_old_segments(dir_index, true).await };
                Box::pin(directory.disk.isolate(STALL_WAIT_MAX, retention)).await;
            }
        }
    }

    /// Deletes the segments of a log directory that exceed retention or are otherwise below the log start offset. Does
    /// so only if `is_due` is set or the disk is nearly full. On such a disk, it waits until the files are gone.
    pub async fn delete_old_segments(&self, dir_index: usize, is_due: bool) {
        let directory = &self.directories[dir_index];
        let disk = directory.disk.clone();
        let check_space = move || {
            let is_nearly_full = directory::is_nearly_full(&disk);
            if !is_nearly_full {
                directory::create_reserve(&disk);
            }
            is_nearly_full
        };
        let is_nearly_full = directory.disk.blocking(DiskWork::Lookup, check_space).await.unwrap_or(false);
        directory.log_space(is_nearly_full);
        if directory.has_failed() || !(is_due || is_nearly_full) {
            return;
        }
        let _running = directory.retention.lock().await;
        let replicas = self.all().into_iter().filter(|partition| partition.directory() == dir_index);
        let spared = self.topics_to_spare();
        let mut retired = Vec::new();
        for partition in replicas.filter(|partition| !spared.contains(&partition.id().topic_id)) {
            let has_old_segments = partition.lock().map(|mut replica| replica.apply_retention());
            if has_old_segments == Ok(true) {
                retired.push(partition);
            }
        }
        if retired.is_empty() {
            return;
        }
        let stored = self.checkpoint_log_starts(dir_index).await;
        // A log may have rolled since its start offset was checkpointed.
        let synced = sync_before_deletion(&retired).await;
        let mut removals = Vec::new();
        let mut freed_bytes = 0;
        // A replica that moved in the meantime is checkpointed in another log directory.
        for (partition, synced) in retired.into_iter().zip(synced).filter(|(it, _)| it.directory() == dir_index) {
            let Some(below) = stored.get(partition.topic(), partition.id().partition).min(synced) else { continue };
            let Ok(mut replica) = partition.lock() else { return };
            let size_before = replica.log().size();
            let deleted = replica.delete_segments_below(below);
            freed_bytes += size_before - replica.log().size();
            drop(replica);
            removals.extend(self.remove_segments_later(&partition, deleted));
        }
        if !removals.is_empty() {
            join_all(removals).await;
            directory.count_freed(freed_bytes);
        }
    }

    /// Removes the logs and records in a log directory that have been quarantined for longer than
    /// `log.stray.retention.ms`.
    pub async fn remove_old_strays(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return;
        }
        let retention_ms = self.properties.value(broker_keys::LOG_STRAY_RETENTION_MS);
        let now = self.context.expiry.now();
        let before = if retention_ms < 0 { WallMillis(0) } else { WallMillis(now.0.saturating_sub(retention_ms)) };
        let disk = directory.disk.clone();
        match disk.clone().blocking(DiskWork::Maintenance, move || directory::remove_old_strays(&disk, before)).await {
            Ok(Ok(left)) => directory.strays.store(left, Ordering::Relaxed),
            error => tracing::warn!(?error, "failed to remove stray logs"),
        }
    }

    /// Removes the files of deleted segments after `file.delete.delay.ms`, or immediately if the disk is nearly full.
    /// Returns the task in the second case.
    pub(super) fn remove_segments_later(&self, partition: &Partition, deleted: DeletedFiles) -> Option<JoinHandle<()>> {
        if deleted.is_empty() {
            return None;
        }
        let disk = self.directories[partition.directory()].disk.clone();
        let configured_delay = partition.lock().ok()?.file_delete_delay();
        // In-flight fetches hold the files open, so the delay only benefits operators who look for them.
        let is_nearly_full = directory::is_nearly_full(&disk);
        let delay = if is_nearly_full { Duration::ZERO } else { configured_delay };
        tracing::debug!(partition = %partition.id(), topic = %partition.topic(), "deleting old log segments");
        let removal = task::spawn("segment-deletion", async move {
            time::sleep(delay).await;
            let removed = disk.clone().blocking(DiskWork::Maintenance, move || deleted.remove(&disk)).await;
            if !matches!(removed, Ok(Ok(()))) {
                tracing::warn!(result = ?removed, "failed to remove deleted segment files");
            }
        });
        is_nearly_full.then_some(removal)
    }
}

/// Returns the result of [`Partition::sync_before_deletion`] for each replica.
pub(super) async fn sync_before_deletion(replicas: &[Arc<Partition>]) -> Vec<Option<Offset>> {
    let mut synced = Vec::new();
    for partitions in replicas.chunks(super::DISK_CONCURRENCY) {
        let syncs: Vec<_> = partitions.iter().map(|partition| partition.sync_before_deletion()).collect();
        synced.extend(join_all(syncs).await);
    }
    synced
}
