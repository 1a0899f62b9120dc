//! What is written down from time to time, and at a clean stop: how far each log is committed, durable, and begins.

use super::{Checkpoints, LogDirectory, OpenFailure, ReplicaManager};
use crate::partition::Partition;
use futures_util::future::{join_all, join3};
use protocol::ids::{BrokerEpoch, Offset, PartitionIndex};
use runtime::sync::{Shutdown, mpsc};
use runtime::{buggify, reachable, time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{Checkpoint, LogError, checkpoint, directory};

/// How often logs are looked over for a flush that is due.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// How often log starts that have risen are written down, and it is asked whether a disk is nearly full.
const LOG_START_INTERVAL: Duration = Duration::from_secs(1);

/// When what is old is deleted for the first time after a start, at the latest (`LogManager.InitialTaskDelayMs`): a node that is
/// started again and again must delete too.
const FIRST_RETENTION_MAX: Duration = Duration::from_secs(30);

/// How often recovery points and log starts are written down (`log.flush.offset.checkpoint.interval.ms`).
const RECOVERY_POINT_INTERVAL: Duration = Duration::from_secs(60);

impl ReplicaManager {
    /// Looks after logs and checkpoint files until the shutdown is requested. A device that hangs holds up its own directory alone.
    pub async fn run(self: Arc<Self>, shutdown: Shutdown) {
        let failures = self.failures.lock().take();
        let failures = failures.expect("it runs once");
        let flushes = (0..self.directories.len()).map(|dir_index| self.flush_periodically(dir_index, &shutdown));
        let checkpoints = (0..self.directories.len()).map(|dir_index| self.run_maintenance(dir_index, &shutdown));
        join3(self.fail_directories(failures, &shutdown), join_all(flushes), join_all(checkpoints)).await;
    }

    async fn fail_directories(&self, mut failures: mpsc::UnboundedReceiver<usize>, shutdown: &Shutdown) {
        loop {
            runtime::select! {
                () = shutdown.requested() => return,
                failed = failures.recv() => match failed {
                    Some(failed) => self.fail_directory(failed),
                    None => return,
                }
            }
        }
    }

    async fn flush_periodically(&self, dir_index: usize, shutdown: &Shutdown) {
        loop {
            runtime::select! {
                () = shutdown.requested() => return,
                () = time::sleep(FLUSH_INTERVAL) => {}
            }
            // What has begun comes to its end by itself.
            runtime::select! {
                () = shutdown.requested() => return,
                () = self.flush_due_logs(dir_index) => {}
            }
        }
    }

    /// Writes down what there is to write down of a directory, and deletes what is old.
    async fn run_maintenance(&self, dir_index: usize, shutdown: &Shutdown) {
        let interval = |name| Duration::from_millis(self.properties.unsigned(name));
        let high_watermark_interval = interval("replica.high.watermark.checkpoint.interval.ms");
        let retention_interval = interval("log.retention.check.interval.ms");
        let start = time::now();
        let recovery_interval =
            if buggify!("recovery points are checkpointed often") { FLUSH_INTERVAL } else { RECOVERY_POINT_INTERVAL };
        let (mut start_at, mut high_watermark_at) = (start + LOG_START_INTERVAL, start + high_watermark_interval);
        let mut retention_at = start + retention_interval.min(FIRST_RETENTION_MAX);
        let mut recovery_at = start + recovery_interval;
        loop {
            runtime::select! {
                () = shutdown.requested() => return,
                () = time::sleep_until(start_at) => {
                    // Whoever looks at this clock seldom cannot tell a jump from time that has passed.
                    self.context.expiry.now();
                    let is_due = time::now() >= retention_at;
                    self.checkpoint_log_starts(dir_index).await;
                    self.checkpoint_cleaner_offsets(dir_index).await;
                    self.delete_old_segments(dir_index, is_due).await;
                    self.write_metadata_checkpoint(dir_index).await;
                    start_at = time::now() + LOG_START_INTERVAL;
                    if is_due {
                        self.remove_old_strays(dir_index).await;
                        retention_at = time::now() + retention_interval;
                    }
                }
                () = time::sleep_until(high_watermark_at) => {
                    self.write_high_watermarks(dir_index).await;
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

    async fn flush_due_logs(&self, dir_index: usize) {
        for partition in self.replicas_in(dir_index) {
            if let Some(flush) = partition.flush_if_due() {
                // One after another: a flush that is due is in no hurry.
                if let Err(error) = flush.await {
                    partition.on_failure(&error);
                }
            }
        }
    }

    /// Writes down every high watermark (`ReplicaManager.checkpointHighWatermarks`). A hint only: it may be behind, or ahead
    /// of what a crash leaves.
    pub async fn checkpoint_high_watermarks(&self) {
        join_all((0..self.directories.len()).map(|dir_index| self.write_high_watermarks(dir_index))).await;
    }

    async fn write_high_watermarks(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return;
        }
        let mut current = directory.checkpoints.lock().await;
        let mut next = Checkpoint::default();
        for partition in self.replicas_in(dir_index) {
            next.set(partition.topic(), partition.id().partition, partition.status().high_watermark);
        }
        let Checkpoints { high_watermarks, unopened, .. } = &mut *current;
        let written = replace(directory, (high_watermarks, unopened), next, checkpoint::HIGH_WATERMARK).await;
        self.fail_on_error(dir_index, written);
    }

    /// Writes down up to where every log is durable, and where it begins.
    pub async fn checkpoint_recovery_points(&self) {
        join_all((0..self.directories.len()).map(|dir_index| self.write_recovery_points(dir_index))).await;
    }

    async fn write_recovery_points(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return;
        }
        let mut current = directory.checkpoints.lock().await;
        let Checkpoints { recovery_points, unopened, .. } = &mut *current;
        let mut points = Checkpoint::default();
        let partitions = self.replicas_in(dir_index);
        for partition in &partitions {
            let key = (partition.topic(), partition.id().partition);
            points.set(key.0, key.1, partition.recovery_point());
        }
        let written = replace(directory, (recovery_points, unopened), points, checkpoint::RECOVERY_POINT).await;
        if written.is_ok() {
            for partition in &partitions {
                if let Some(stored) = recovery_points.get(partition.topic(), partition.id().partition) {
                    partition.recovery_point_stored(stored);
                }
            }
        }
        self.fail_on_error(dir_index, written);
        drop(current);
        self.checkpoint_log_starts(dir_index).await;
        self.checkpoint_cleaner_offsets(dir_index).await;
    }

    /// Writes down where the logs of a directory begin that do not begin at zero, and returns what is written down then. When
    /// it cannot be, the directory has failed.
    pub async fn checkpoint_log_starts(&self, dir_index: usize) -> Checkpoint {
        let directory = &self.directories[dir_index];
        let mut current = directory.checkpoints.lock().await;
        if directory.has_failed() {
            return current.log_starts.clone();
        }
        let mut starts = Checkpoint::default();
        for partition in self.replicas_in(dir_index) {
            let start = partition.status().log_start_offset;
            if start > Offset::ZERO {
                starts.set(partition.topic(), partition.id().partition, start);
            }
        }
        let Checkpoints { log_starts, unopened, .. } = &mut *current;
        let written = replace(directory, (log_starts, unopened), starts, checkpoint::LOG_START).await;
        let log_starts = log_starts.clone();
        drop(current);
        self.fail_on_error(dir_index, written);
        log_starts
    }

    /// Writes down up to where each compacted log of a directory is clean. When that cannot be, the directory has failed.
    pub(super) async fn checkpoint_cleaner_offsets(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        if directory.has_failed() {
            return;
        }
        let mut current = directory.checkpoints.lock().await;
        let mut cleaned = Checkpoint::default();
        for partition in self.replicas_in(dir_index) {
            if let Some(first_dirty) = partition.first_dirty_offset() {
                cleaned.set(partition.topic(), partition.id().partition, first_dirty);
            }
        }
        let Checkpoints { first_dirty_offsets: stored, unopened, .. } = &mut *current;
        let written = replace(directory, (stored, unopened), cleaned, checkpoint::CLEANER).await;
        drop(current);
        self.fail_on_error(dir_index, written);
    }

    /// Forgets what was written down of an earlier topic's log of this name, durably: the files know names only, and a crash
    /// would take its high watermark, its start, and how much of it is durable for the new log's.
    ///
    /// # Errors
    /// When the disk refuses.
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
            reachable!("an earlier topic's checkpoint was forgotten");
            let mut next = Checkpoint::default();
            // All entries of the earlier topic go at once: one write for each of its partitions would be quadratic.
            let of_topic = self.replicas_in(dir_index).into_iter().filter(|other| **other.topic() == *topic);
            let kept: BTreeSet<_> =
                of_topic.map(|other| other.id().partition).filter(|index| *index != partition).collect();
            let others = current.iter().filter(|(other_topic, index, _)| *other_topic != topic || kept.contains(index));
            others.for_each(|(other_topic, index, offset)| next.set(other_topic, index, offset));
            replace(directory, (current, unopened), next, name).await?;
        }
        Ok(())
    }

    /// Stops every replica and leaves the log directories so that the next start finds nothing to recover: logs closed, then
    /// checkpoints, then the mark of a clean stop, last. Without a broker epoch, or where anything failed, there is no mark.
    pub async fn shutdown(&self, broker_epoch: Option<BrokerEpoch>) {
        let partitions: Vec<Arc<Partition>> = {
            let mut replicas = self.replicas.lock();
            replicas.stopped = true;
            replicas.online().chain(replicas.unclaimed.values().cloned()).collect()
        };
        partitions.iter().for_each(|partition| partition.stop());
        let closed = join_all(partitions.iter().map(|partition| async {
            let closing = partition.close();
            let closed = match closing {
                Ok(durable) => durable.await,
                Err(error) => Err(error),
            };
            (partition.directory(), closed)
        }));
        let mut clean: Vec<bool> = self.directories.iter().map(|directory| !directory.has_failed()).collect();
        for (dir_index, closed) in closed.await {
            if let Err(error) = closed {
                tracing::warn!(%error, "a log could not be closed");
                clean[dir_index] = false;
            }
        }
        self.directories.iter().for_each(|directory| directory.has_stale_checkpoint.store(false, Ordering::Release));
        join_all((0..self.directories.len()).map(|dir_index| self.write_metadata_checkpoint(dir_index))).await;
        self.checkpoint_high_watermarks().await;
        self.checkpoint_recovery_points().await;
        for (dir_index, directory) in self.live_directories() {
            let is_marked = !directory.checkpoints.lock().await.is_any_unmarked;
            let is_clean = clean[dir_index] && is_marked && !directory.has_stale_checkpoint.load(Ordering::Acquire);
            let Some(broker_epoch) = broker_epoch.filter(|_| is_clean) else { continue };
            if let Err(error) = directory::write_clean_shutdown(&directory.disk, broker_epoch).await {
                tracing::warn!(directory = %directory.disk.root(), %error, "the stop is not clean");
            }
        }
    }

    pub(super) fn live_directories(&self) -> impl Iterator<Item = (usize, &LogDirectory)> {
        self.directories.iter().enumerate().filter(|(_, directory)| !directory.has_failed())
    }

    /// Every replica in a directory, those included that no metadata has spoken of yet.
    fn replicas_in(&self, dir_index: usize) -> Vec<Arc<Partition>> {
        let replicas = self.replicas.lock();
        let all = replicas.online().chain(replicas.unclaimed.values().cloned());
        all.filter(|partition| partition.directory() == dir_index).collect()
    }

    pub(super) fn fail_on_error(&self, dir_index: usize, written: Result<(), LogError>) {
        if let Err(error) = written {
            // What was written down before holds as long as nothing is deleted that it counts on.
            if error.is_disk_full() {
                tracing::warn!(%error, "a checkpoint file is not written: its disk is full");
                self.directories[dir_index].has_stale_checkpoint.store(true, Ordering::Release);
                // There may be room now for what has to be written before anything is deleted.
                let _ = directory::release_reserve(&self.directories[dir_index].disk);
                return;
            }
            tracing::error!(%error, "a checkpoint file cannot be written");
            self.fail_directory(dir_index);
        }
    }
}

/// Replaces a checkpoint file, if its contents changed. What it says of logs that could not be opened stays.
async fn replace(
    directory: &LogDirectory,
    (current, unopened): (&mut Checkpoint, &BTreeMap<(String, PartitionIndex), OpenFailure>),
    mut next: Checkpoint,
    name: &str,
) -> Result<(), LogError> {
    for (topic, partition) in unopened.keys() {
        if let Some(offset) = current.get(topic, *partition) {
            next.set(topic, *partition, offset);
        }
    }
    if *current != next {
        next.write(&directory.disk, name).await?;
        *current = next;
    }
    Ok(())
}
