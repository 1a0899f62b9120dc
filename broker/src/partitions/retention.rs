//! Deleting what topics do not retain, every `log.retention.check.interval.ms`, and at once where a disk is nearly full.
//!
//! It never decides what is old: [`crate::partition`] asks its log. A log's new start is on the device before any file of
//! it goes.

use super::ReplicaManager;
use crate::partition::Partition;
use protocol::ids::WallMillis;
use runtime::disk::DiskWork;
use runtime::{task, time};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{DeletedFiles, directory};

impl ReplicaManager {
    /// Deletes the segments of a directory's logs that retention lets go, or that lie below the log start for another reason: where
    /// that is due, and where the disk is nearly full.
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
        if directory.has_failed() || !(is_due || is_nearly_full) {
            return;
        }
        let replicas = self.all().into_iter().filter(|partition| partition.directory() == dir_index);
        let retired: Vec<Arc<Partition>> = replicas.filter(|partition| partition.apply_retention()).collect();
        if retired.is_empty() {
            return;
        }
        let stored = self.checkpoint_log_starts(dir_index).await;
        // One that moved meanwhile has its start written down elsewhere.
        for partition in retired.into_iter().filter(|partition| partition.directory() == dir_index) {
            let Some(stored) = stored.get(partition.topic(), partition.id().partition) else { continue };
            let deleted = partition.delete_segments_below(stored);
            self.remove_segments_later(&partition, deleted);
        }
    }

    /// Removes the logs and records of a directory that were set aside longer ago than `log.stray.retention.ms`.
    pub async fn remove_old_strays(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return;
        }
        let retention_ms = self.properties.long("log.stray.retention.ms");
        let now = self.context.expiry.now();
        let before = if retention_ms < 0 { WallMillis(0) } else { WallMillis(now.0.saturating_sub(retention_ms)) };
        let disk = directory.disk.clone();
        match disk.clone().blocking(DiskWork::Maintenance, move || directory::remove_old_strays(&disk, before)).await {
            Ok(Ok(left)) => directory.strays.store(left, Ordering::Relaxed),
            error => tracing::warn!(?error, "stray logs are not removed"),
        }
    }

    /// Removes files after `file.delete.delay.ms`, so that fetches that are being answered find them.
    pub(super) fn remove_segments_later(&self, partition: &Partition, deleted: DeletedFiles) {
        if deleted.is_empty() {
            return;
        }
        let disk = self.directories[partition.directory()].disk.clone();
        // Fetches that are being answered hold the files open: the delay is for people who look for them.
        let is_nearly_full = directory::is_nearly_full(&disk);
        let delay = if is_nearly_full { Duration::ZERO } else { partition.file_delete_delay() };
        tracing::info!(partition = %partition.id(), topic = %partition.topic(), "old segments are deleted");
        task::spawn(async move {
            time::sleep(delay).await;
            let removed = disk.clone().blocking(DiskWork::Maintenance, move || deleted.remove(&disk)).await;
            if !matches!(removed, Ok(Ok(()))) {
                tracing::warn!(?removed, "deleted segments are not removed");
            }
        });
    }
}
