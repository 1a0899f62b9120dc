//! Checkpoints of high watermarks, recovery points, log start offsets and cleaner offsets, written periodically and at
//! clean shutdown.
//!
//! The entries of a log that could not be opened are retained for as long as that log exists.
//!
//! A full disk does not fail the log directory when a checkpoint is written, a log is compacted or a log is created. It
//! does when an append fails.

use super::retention::sync_before_deletion;
use super::{Checkpoints, LogDirectory, ReplicaManager};
use crate::partition::{Partition, Replica, STALL_WAIT_MAX, changes::Job, context::FailedLog};
use collections::SortedSet;
use futures_util::future::{join, join_all, join3};
use metadata::config::broker_keys;
use protocol::ids::{BrokerEpoch, Offset, PartitionIndex};
use runtime::disk::Stalled;
use runtime::sync::{Shutdown, mpsc};
use runtime::{buggify, mutant, reachable, time};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{Checkpoint, Log, LogError, checkpoint, directory};

/// The interval between checks for logs that are due for a flush.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between log start offset checkpoints and disk space checks.
const LOG_START_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum delay of the first retention check (`LogManager.InitialTaskDelayMs`), so that a node that restarts often
/// still deletes segments.
const FIRST_RETENTION_MAX: Duration = Duration::from_secs(30);

/// The interval between checkpoints of recovery points and log start offsets
/// (`log.flush.offset.checkpoint.interval.ms`).
const RECOVERY_POINT_INTERVAL: Duration = Duration::from_secs(60);
/// A second copy of the recovery points, because without them log recovery cannot tell damage from a torn write.
pub(super) const RECOVERY_POINT_COPY: &str = "recovery-point-offset-checkpoint.copy";

impl ReplicaManager {
    /// Runs periodic flushes, checkpoints and retention until shutdown is requested. A hung disk blocks only its own
    /// log directory.
    pub async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let failures = self.failures.lock().take();
        let failures = failures.expect("run is called only once");
        let flushes = self.directories.iter().enumerate().map(|(dir_index, directory)| {
            let this = self.clone();
            let shutdown = shutdown.clone();
            directory.disk.isolate(Duration::MAX, async move {
                join(this.flush_periodically(dir_index, &shutdown), this.flush_in_background(dir_index, &shutdown))
                    .await;
            })
        });
        let checkpoints = self.directories.iter().enumerate().map(|(dir_index, directory)| {
            let this = self.clone();
            let shutdown = shutdown.clone();
            directory.disk.isolate(Duration::MAX, async move {
                join(this.run_maintenance(dir_index, &shutdown), this.checkpoint_on_request(dir_index, &shutdown))
                    .await;
            })
        });
        join3(self.fail_directories(failures, &shutdown), join_all(flushes), join_all(checkpoints)).await;
    }

    async fn fail_directories(&self, mut failures: mpsc::UnboundedReceiver<FailedLog>, shutdown: &Shutdown) {
        while let Some(Some(failed)) = shutdown.unless_requested(failures.recv()).await {
            if failed.is_disk_full {
                self.directories[failed.directory].has_run_out_of_space.store(true, Ordering::Relaxed);
            }
            self.fail_directory(failed.directory);
            // A node that stops releases the reserves itself, in order to restart.
            if failed.is_disk_full && !self.online_directories().is_empty() {
                let _ = directory::release_reserve(&self.directories[failed.directory].disk);
            }
        }
    }

    async fn flush_periodically(&self, dir_index: usize, shutdown: &Shutdown) {
        let next_flush = || async {
            time::sleep(FLUSH_INTERVAL).await;
            self.flush_due_logs(dir_index).await
        };
        // A flush that has started completes even if its future is dropped.
        while let Some(has_flushed) = shutdown.unless_requested(next_flush()).await {
            // Log recovery cuts nothing below the checkpointed recovery point.
            if has_flushed {
                self.write_recovery_points(dir_index).await;
            }
        }
    }

    /// Runs the periodic checkpoints and retention checks of one log directory.
    async fn run_maintenance(&self, dir_index: usize, shutdown: &Shutdown) {
        let high_watermark_interval = self.properties.value(broker_keys::REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS);
        let retention_interval = self.properties.value(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS);
        let start = time::now();
        let recovery_interval =
            if buggify!("frequent-recovery-checkpoints") { FLUSH_INTERVAL } else { RECOVERY_POINT_INTERVAL };
        let mut start_at = start + LOG_START_INTERVAL;
        let mut high_watermark_at = start + high_watermark_interval;
        let mut retention_at = start + retention_interval.min(FIRST_RETENTION_MAX);
        let mut recovery_at = start + recovery_interval;
        loop {
            runtime::select! {
                () = shutdown.requested() => return,
                () = time::sleep_until(start_at) => {
                    // The expiry clock must be read often to distinguish a clock jump from elapsed time.
                    self.context.expiry.now();
                    let is_due = time::now() >= retention_at;
                    self.refresh_log_starts(dir_index).await;
                    self.refresh_cleaner_offsets(dir_index).await;
                    self.delete_old_segments(dir_index, is_due).await;
                    self.write_metadata_checkpoint(dir_index).await;
                    self.context.syncs[dir_index].journal.drop_discarded().await;
                    start_at = time::now() + LOG_START_INTERVAL;
                    if is_due {
                        self.remove_old_strays(dir_index).await;
                        retention_at = time::now() + retention_interval;
                    }
                }
                () = time::sleep_until(high_watermark_at) => {
                    self.refresh_high_watermarks(dir_index).await;
                    high_watermark_at = time::now() + high_watermark_interval;
                }
                () = time::sleep_until(recovery_at) => {
                    self.quarantine_unassigned(dir_index).await;
                    self.write_recovery_points(dir_index).await;
                    recovery_at = time::now() + recovery_interval;
                }
            }
        }
    }

    /// Checkpoints the high watermarks whenever replicas ask for it. One write serves all that are waiting.
    async fn checkpoint_on_request(&self, dir_index: usize, shutdown: &Shutdown) {
        let mut queue = self.checkpoint_requests[dir_index].lock().await;
        let mut requests = Vec::new();
        while let Some(1..) = shutdown.unless_requested(queue.recv_many(&mut requests, usize::MAX)).await {
            self.write_high_watermarks(dir_index).await;
            // A write that finds the disk full releases the reserve, so another may succeed.
            if self.directories[dir_index].has_stale_checkpoint.load(Ordering::Acquire) {
                self.write_high_watermarks(dir_index).await;
            }
            requests.clear();
            // The periodic checkpoint will find the high watermarks current, and skip this too.
            self.write_recovery_points(dir_index).await;
        }
    }

    async fn refresh_high_watermarks(&self, dir_index: usize) {
        if self.is_outdated(dir_index, Job::HighWatermarks, |all| &all.high_watermarks, high_watermark_entry).await {
            self.write_high_watermarks(dir_index).await;
            // A new log gets its topic id there. The other checkpoints are not worth a visit of every replica this often.
            self.refresh_log_starts(dir_index).await;
            // Appends flush too, with `flush.messages`.
            self.checkpoint_recovery_points(dir_index).await;
        }
    }

    pub(super) async fn refresh_log_starts(&self, dir_index: usize) {
        if self.is_outdated(dir_index, Job::LogStarts, |all| &all.log_starts, log_start_entry).await {
            self.checkpoint_log_starts(dir_index).await;
            self.checkpoint_topic_ids(dir_index).await;
        }
    }

    pub(super) async fn refresh_cleaner_offsets(&self, dir_index: usize) {
        let entry = Replica::first_dirty_offset;
        if self.is_outdated(dir_index, Job::CleanerOffsets, |all| &all.first_dirty_offsets, entry).await {
            self.checkpoint_cleaner_offsets(dir_index).await;
        }
    }

    /// Returns whether a checkpoint file may have to be rewritten, judging by the replicas that have changed. Those
    /// whose entry is outdated stay scheduled, because the write may fail.
    async fn is_outdated(
        &self,
        dir_index: usize,
        job: Job,
        file: fn(&Checkpoints) -> &Checkpoint,
        entry: fn(&Replica) -> Option<Offset>,
    ) -> bool {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return false;
        }
        let current = directory.checkpoints.lock().await;
        let changes = self.take_changes(job, dir_index);
        let mut is_outdated = changes.has_removals;
        for partition in changes.replicas {
            // The most frequent job also checkpoints the topic ids of new logs.
            is_outdated |= matches!(job, Job::LogStarts) && !current.has_topic_id(&partition);
            let Ok(replica) = partition.lock() else { return false };
            let topic = partition.topic();
            let index = partition.id().partition;
            let has_other_start = matches!(job, Job::LogStarts)
                && current.log_starts.offloaded_start(topic, index) != replica.state().offloaded_start();
            if has_other_start || file(&current).get(topic, index) != entry(&replica) {
                partition.changes().schedule(job);
                is_outdated = true;
            }
        }
        is_outdated
    }

    /// Flushes the logs that are due, and returns whether there were any.
    async fn flush_due_logs(&self, dir_index: usize) -> bool {
        let mut has_flushed = false;
        for partition in self.take_changes(Job::Flush, dir_index).replicas {
            let due = partition.lock().map(|replica| replica.flush_if_due());
            if let Ok(Some(flush)) = due {
                // Periodic flushes are not urgent, so they run sequentially.
                if let Err(error) = flush.await {
                    partition.on_failure(&error);
                }
                has_flushed = true;
            }
        }
        has_flushed
    }

    /// Checkpoints the high watermarks of a log directory (`ReplicaManager.checkpointHighWatermarks`). The values are
    /// only hints: they may be behind or ahead of the log after a crash.
    pub(super) async fn write_high_watermarks(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return;
        }
        let mut current = directory.checkpoints.lock().await;
        let Ok(next) = checkpoint_of(&self.replicas_in(dir_index), high_watermark_entry) else { return };
        let Checkpoints { high_watermarks, unopened, .. } = &mut *current;
        let written = replace(directory, (high_watermarks, unopened), next, checkpoint::HIGH_WATERMARK).await;
        self.fail_on_error(dir_index, written);
    }

    /// Checkpoints the topic id, recovery point, log start offset and cleaner offset of every log in a log directory.
    pub(super) async fn write_recovery_points(&self, dir_index: usize) {
        self.checkpoint_topic_ids(dir_index).await;
        self.checkpoint_cleaner_offsets(dir_index).await;
        self.checkpoint_recovery_points(dir_index).await;
        self.checkpoint_log_starts(dir_index).await;
    }

    /// Checkpoints the recovery point of every log in a log directory. A write error other than a full disk fails the
    /// directory.
    async fn checkpoint_recovery_points(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return;
        }
        let mut current = directory.checkpoints.lock().await;
        let Checkpoints { recovery_points, first_dirty_offsets, unopened, .. } = &mut *current;
        let partitions = self.replicas_in(dir_index);
        let Ok(points) = checkpoint_of(&partitions, recovery_point_entry) else { return };
        let written = replace(directory, (recovery_points, unopened), points, checkpoint::RECOVERY_POINT).await;
        if written.is_ok() {
            for partition in &partitions {
                if let Some(stored) = recovery_points.get(partition.topic(), partition.id().partition)
                    && let Ok(mut replica) = partition.lock()
                {
                    let first_dirty = first_dirty_offsets.get(partition.topic(), partition.id().partition);
                    replica.recovery_point_stored(stored, first_dirty.unwrap_or(Offset::ZERO));
                }
            }
        }
        self.fail_on_error(dir_index, written);
    }

    /// Checkpoints the non-zero log start offsets of a log directory, and returns the file's resulting contents. An
    /// entry rises only once the producer state at that offset is durable, because log recovery discards the log below it.
    /// A write error other than a full disk fails the directory.
    pub async fn checkpoint_log_starts(&self, dir_index: usize) -> Checkpoint {
        let directory = &self.directories[dir_index];
        let mut current = directory.checkpoints.lock().await;
        if directory.has_failed() {
            return current.log_starts.clone();
        }
        let replicas = self.replicas_in(dir_index);
        let Ok(mut starts) = log_starts_of(&replicas) else { return current.log_starts.clone() };
        let entry = |file: &Checkpoint, partition: &Partition| file.get(partition.topic(), partition.id().partition);
        let mut advanced = replicas.clone();
        advanced.retain(|partition| entry(&starts, partition) > entry(&current.log_starts, partition));
        for (partition, synced) in advanced.iter().zip(sync_before_deletion(&advanced).await) {
            if synced.is_none() {
                starts.set(partition.topic(), partition.id().partition, Offset::ZERO);
                starts.copy_from(&current.log_starts, partition.topic(), partition.id().partition);
            }
        }
        let Checkpoints { log_starts, unopened, .. } = &mut *current;
        let written = replace(directory, (log_starts, unopened), starts, checkpoint::LOG_START).await;
        for partition in &replicas {
            // A replica that has moved meanwhile has its entry in another file.
            if let Ok(mut replica) = partition.lock()
                && partition.directory() == dir_index
            {
                replica.log_start_stored(entry(log_starts, partition).unwrap_or(Offset::ZERO));
            }
        }
        let log_starts = log_starts.clone();
        drop(current);
        self.fail_on_error(dir_index, written);
        log_starts
    }

    /// Checkpoints the first dirty offset of each compacted log in a log directory. A write error other than a full
    /// disk fails the directory.
    pub(super) async fn checkpoint_cleaner_offsets(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return;
        }
        let mut current = directory.checkpoints.lock().await;
        let Ok(cleaned) = checkpoint_of(&self.replicas_in(dir_index), Replica::first_dirty_offset) else { return };
        let Checkpoints { first_dirty_offsets: stored, unopened, .. } = &mut *current;
        let written = replace(directory, (stored, unopened), cleaned, checkpoint::CLEANER).await;
        drop(current);
        self.fail_on_error(dir_index, written);
    }

    /// Durably removes the checkpoint entries of an earlier topic with the same name. Entries are keyed by name, so
    /// after a crash the new log would inherit the old high watermark, log start offset and recovery point.
    ///
    /// # Errors
    /// If an I/O error occurs.
    pub(super) async fn remove_checkpoints(
        &self,
        dir_index: usize,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(), LogError> {
        let directory = &self.directories[dir_index];
        let mut current = directory.checkpoints.lock().await;
        let Checkpoints { high_watermarks, recovery_points, log_starts, first_dirty_offsets, unopened, .. } =
            &mut *current;
        unopened.remove(&(topic.to_owned(), partition));
        let files = [
            (high_watermarks, checkpoint::HIGH_WATERMARK),
            (recovery_points, checkpoint::RECOVERY_POINT),
            (log_starts, checkpoint::LOG_START),
            (first_dirty_offsets, checkpoint::CLEANER),
        ];
        for (current, name) in files {
            if current.get(topic, partition).is_none() {
                continue;
            }
            reachable!("checkpoint entry of an earlier topic was removed");
            // Remove all entries of the earlier topic at once: one write per partition would be quadratic.
            let of_topic = self.replicas_in(dir_index).into_iter().filter(|other| **other.topic() == *topic);
            let kept: SortedSet<_> =
                of_topic.map(|other| other.id().partition).filter(|index| *index != partition).collect();
            let mut next = current.clone();
            next.retain(|other_topic, index| other_topic != topic || kept.contains(&index));
            replace(directory, (current, unopened), next, name).await?;
        }
        if current.topic_ids.contains_key(&Log::directory_name(topic, partition)) {
            self.write_topic_ids(dir_index, &mut current).await?;
        }
        Ok(())
    }

    /// Stops every replica and shuts down cleanly, so that the next start needs no log recovery: closes the logs,
    /// writes the checkpoints, and finally writes the clean shutdown file. That file is omitted without a broker epoch,
    /// after any failure, and beside the old log of an unfinished move. A log directory that hangs is left as after a
    /// crash.
    pub async fn shutdown(self: &Arc<Self>, broker_epoch: Option<BrokerEpoch>) {
        self.replicas.lock().stopped = true;
        join_all(self.directories.iter().enumerate().map(|(dir_index, directory)| {
            let this = self.clone();
            directory.disk.isolate(STALL_WAIT_MAX, async move { this.close_directory(dir_index, broker_epoch).await })
        }))
        .await;
    }

    #[mutant("replaced-log-is-clean", directory.replaced_logs.load(Ordering::Acquire) => 0)]
    pub(super) async fn close_directory(&self, dir_index: usize, broker_epoch: Option<BrokerEpoch>) {
        let directory = &self.directories[dir_index];
        let partitions = self.replicas_in(dir_index);
        for partition in &partitions {
            if let Ok(mut replica) = partition.lock() {
                replica.stop();
            }
        }
        let mut is_clean = true;
        for closed in join_all(partitions.iter().map(|partition| close_log(partition))).await {
            if let Err(error) = closed {
                tracing::warn!(%error, "failed to close log");
                is_clean = false;
            }
        }
        // The journal has reported its failure.
        is_clean &= !directory.has_failed() && self.context.syncs[dir_index].journal.close().await.is_ok();
        directory.has_stale_checkpoint.store(false, Ordering::Release);
        self.write_metadata_checkpoint(dir_index).await;
        self.write_high_watermarks(dir_index).await;
        self.write_recovery_points(dir_index).await;
        self.await_replaced_logs(dir_index).await;
        let stored = directory.checkpoints.lock().await;
        is_clean &= !directory.has_failed() && !stored.is_any_unmarked;
        is_clean &= !directory.has_stale_checkpoint.load(Ordering::Acquire);
        is_clean &= directory.replaced_logs.load(Ordering::Acquire) == 0;
        if let Some(broker_epoch) = broker_epoch.filter(|_| is_clean)
            && let Err(error) =
                directory::write_clean_shutdown(&directory.disk, broker_epoch, &stored.recovery_points).await
        {
            tracing::warn!(directory = %directory.disk.root(), %error, "failed to write the clean shutdown file");
        }
    }

    pub(super) fn live_directories(&self) -> impl Iterator<Item = (usize, &LogDirectory)> {
        self.directories.iter().enumerate().filter(|(_, directory)| !directory.has_failed())
    }

    /// Returns every replica in a log directory, including those not yet matched to the metadata.
    pub(super) fn replicas_in(&self, dir_index: usize) -> Vec<Arc<Partition>> {
        self.replicas.lock().with_open_log().filter(|partition| partition.directory() == dir_index).collect()
    }

    pub(super) fn fail_on_error(&self, dir_index: usize, written: Result<(), LogError>) {
        if let Err(error) = written {
            // The previous checkpoint remains valid as long as no data that it refers to is deleted.
            if error.is_disk_full() {
                tracing::warn!(%error, "failed to write checkpoint file: disk is full");
                self.directories[dir_index].has_stale_checkpoint.store(true, Ordering::Release);
                // Releasing the reserve may make room for the checkpoint that must precede segment deletion.
                let _ = directory::release_reserve(&self.directories[dir_index].disk);
                return;
            }
            tracing::error!(%error, "failed to write checkpoint file");
            self.fail_directory(dir_index);
        }
    }
}

async fn close_log(partition: &Partition) -> Result<(), LogError> {
    let durable = match partition.lock() {
        Ok(mut replica) => replica.close()?,
        Err(_) => return Err(LogError::Offline { directory: partition.directory_name() }),
    };
    durable.await
}

#[mutant("recovery-point-counts-journal", replica.log().recovery_point() => replica.log().durable_offset())]
fn recovery_point_entry(replica: &Replica) -> Option<Offset> {
    Some(replica.log().recovery_point())
}

fn high_watermark_entry(replica: &Replica) -> Option<Offset> {
    Some(replica.state().high_watermark())
}

fn log_start_entry(replica: &Replica) -> Option<Offset> {
    let start = replica.state().local_start_offset();
    (start > Offset::ZERO).then_some(start)
}

/// Like [`checkpoint_of`], with both starts of each replica from one hold of its lock.
fn log_starts_of(partitions: &[Arc<Partition>]) -> Result<Checkpoint, Stalled> {
    let mut checkpoint = Checkpoint::default();
    for partition in partitions {
        let replica = partition.lock()?;
        if let Some(offset) = log_start_entry(&replica) {
            checkpoint.set(partition.topic(), partition.id().partition, offset);
        }
        if let Some(start) = replica.state().offloaded_start() {
            checkpoint.set_offloaded_start(partition.topic(), partition.id().partition, start);
        }
    }
    Ok(checkpoint)
}

/// Builds a checkpoint with an entry for each replica for which `entry` returns one.
///
/// # Errors
/// If the lock of a replica is lost. The old file must then stay, because the new one would lack that entry.
fn checkpoint_of(partitions: &[Arc<Partition>], entry: fn(&Replica) -> Option<Offset>) -> Result<Checkpoint, Stalled> {
    runtime::task::before_long_step();
    let mut checkpoint = Checkpoint::default();
    for partition in partitions {
        let offset = entry(&*partition.lock()?);
        if let Some(offset) = offset {
            checkpoint.set(partition.topic(), partition.id().partition, offset);
        }
    }
    Ok(checkpoint)
}

/// Rewrites a checkpoint file if its contents changed, retaining the entries of logs that could not be opened.
pub(super) async fn replace(
    directory: &LogDirectory,
    (current, unopened): (&mut Checkpoint, &SortedSet<(String, PartitionIndex)>),
    mut next: Checkpoint,
    name: &str,
) -> Result<(), LogError> {
    for (topic, partition) in unopened {
        next.copy_from(current, topic, *partition);
    }
    if *current != next {
        // The copy must never be the older one, which could have a recovery point from before a truncation.
        if name == checkpoint::RECOVERY_POINT {
            next.write(&directory.disk, RECOVERY_POINT_COPY).await?;
        }
        next.write(&directory.disk, name).await?;
        *current = next;
    }
    Ok(())
}
