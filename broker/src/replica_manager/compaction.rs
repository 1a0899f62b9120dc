//! Log compaction: every `log.cleaner.backoff.ms`, the cleaner compacts the logs that are due, one at a time and
//! dirtiest first (`LogCleaner`). Kafka ranks all logs and writes its checkpoint again for each one that it compacts.
//! Here, small logs that are due together share both.
//!
//! The log decides which records to remove. Its first dirty offset advances only after the cleaned segments are durable,
//! and `broker/src/replica_manager/checkpoints.rs` then writes it to `cleaner-offset-checkpoint`.
//!
//! A log that changes during compaction is retried in the next round. A damaged log waits for its repair. After any
//! other error it is marked uncleanable, as in Kafka, until the broker restarts.
//! A log that is blocked by a transaction without a marker is skipped for the rest of the round, and one that is
//! moving to another log directory until it has moved.

use super::ReplicaManager;
use crate::clock::monotonic_now;
use crate::partition::{Partition, Replica, changes::Job};
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use metadata::config::effective::{ConfigLayers, broker_value};
use protocol::ids::{MonotonicMillis, TopicPartition};
use runtime::disk::{DiskWork, Stalled};
use runtime::sync::{LockGuard, Shutdown};
use runtime::time;
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::{CleanError, CleanerConfig, LogCompaction, LogError};

/// How long the cleaner follows one ranking of the logs. A dirtier log that becomes due meanwhile waits for the next.
const RANKING_AGE_MAX: Duration = Duration::from_secs(1);

/// The status of the log cleaner, for metrics (`LogCleaner`, `LogCleanerManager`).
#[derive(Clone, Debug, Default)]
pub struct CleanerStatus {
    /// The logs that the cleaner skips because their records cannot be read.
    uncleanable: SortedMap<TopicPartition, Weak<Partition>>,
    /// The highest dirty ratio among the logs that were due at the last check, from 0 to 1.
    pub max_dirty_ratio: f64,
    /// The time of the last check.
    pub checked_at: Option<MonotonicMillis>,
    /// The statistics of the last completed compaction.
    pub last: Option<CleanerStats>,
}

/// The statistics of one completed compaction.
#[derive(Clone, Copy, Debug)]
pub struct CleanerStats {
    /// The size in bytes of the replaced segments.
    pub bytes_read: u64,
    /// The size in bytes of the cleaned segments.
    pub bytes_written: u64,
    /// The duration of the compaction.
    pub duration: Duration,
}

impl CleanerStatus {
    /// Returns whether this log instance is marked uncleanable.
    pub fn is_uncleanable(&self, partition: &Arc<Partition>) -> bool {
        let known = self.uncleanable.get(&partition.id());
        known.is_some_and(|known| std::ptr::eq(known.as_ptr(), Arc::as_ptr(partition)))
    }
}

impl ReplicaManager {
    /// Returns a snapshot of the cleaner status.
    pub fn cleaner(&self) -> CleanerStatus {
        self.cleaner.lock().clone()
    }

    /// Runs the log cleaner until shutdown is requested. Returns immediately if `log.cleaner.enable` is false.
    pub async fn run_cleaner(self: Arc<Self>, shutdown: Shutdown) {
        if !self.properties.value(broker_keys::LOG_CLEANER_ENABLE) {
            return;
        }
        // Without a pause, the loop would never yield while no log is due.
        let backoff = || time::sleep(self.cleaner_backoff());
        while shutdown.unless_requested(backoff()).await.is_some() {
            shutdown.unless_requested(Box::pin(self.compact_due_logs())).await;
        }
    }

    /// Compacts the logs that are due, dirtiest first, until none is left or a compaction fails.
    pub async fn compact_due_logs(self: &Arc<Self>) {
        let mut skipped = SortedSet::new();
        loop {
            let ranking = self.rank_due_logs(&skipped);
            let ranked_at = time::now();
            if ranking.is_empty() {
                return;
            }
            for tp in ranking {
                if self.compact_if_due(tp, &mut skipped).await.is_break() {
                    return;
                }
                if ranked_at.elapsed() >= RANKING_AGE_MAX {
                    break;
                }
            }
        }
    }

    /// Compacts a log that was due when it was ranked. Adds it to `skipped` if it must wait for the next round, and
    /// breaks if all logs must.
    async fn compact_if_due(
        self: &Arc<Self>,
        tp: TopicPartition,
        skipped: &mut SortedSet<TopicPartition>,
    ) -> ControlFlow<()> {
        let is_due = |partition: &Arc<Partition>| {
            partition.lock_unless_stalled().is_ok_and(|replica| replica.due_compaction().is_some())
        };
        let Some(partition) = self.get(tp).filter(is_due) else { return ControlFlow::Continue(()) };
        if self.topics_to_spare().contains(&tp.topic_id) {
            skipped.insert(tp);
            return ControlFlow::Continue(());
        }

        let directory = partition.directory();
        let this = self.clone();
        let compacted = partition.clone();
        let compaction = Box::pin(async move { this.compact(&compacted).await });
        let Some(result) = partition.disk().isolate(Duration::MAX, compaction).await else {
            return ControlFlow::Break(());
        };
        match result {
            Ok(()) => ControlFlow::Continue(()),
            Err(error @ CleanError::Blocked(_)) => {
                tracing::warn!(partition = %tp, topic = %partition.topic(), %error, "log compaction skipped");
                skipped.insert(tp);
                ControlFlow::Continue(())
            }
            Err(CleanError::Changed) => {
                tracing::debug!(partition = %tp, topic = %partition.topic(), "log compaction aborted: log changed");
                ControlFlow::Break(())
            }
            Err(error) if !self.get(tp).is_some_and(|hosted| Arc::ptr_eq(&hosted, &partition)) => {
                tracing::debug!(partition = %tp, topic = %partition.topic(), %error, "log compaction aborted: log removed");
                ControlFlow::Break(())
            }
            // The log has moved, or the disk has no room for the cleaned segment. The next round retries.
            Err(CleanError::Log(error)) if partition.directory() != directory || error.is_disk_full() => {
                tracing::warn!(partition = %tp, topic = %partition.topic(), %error, "log compaction postponed");
                ControlFlow::Break(())
            }
            // The replica rebuilds its log or the index, and a later round retries.
            Err(CleanError::Log(error))
                if error.is_corruption() || matches!(error, LogError::CorruptTransactionIndex { .. }) =>
            {
                partition.on_compaction_failure(&error);
                skipped.insert(tp);
                ControlFlow::Continue(())
            }
            Err(error) => {
                tracing::warn!(partition = %tp, topic = %partition.topic(), %error, "log compaction failed; marking partition uncleanable");
                if let CleanError::Log(error) = &error {
                    partition.on_compaction_failure(error);
                }
                self.cleaner.lock().uncleanable.insert(tp, Arc::downgrade(&partition));
                ControlFlow::Break(())
            }
        }
    }

    /// Returns the logs that are due and not skipped, dirtiest first, and drops the uncleanable marks of logs that are
    /// gone. It visits every compacted log.
    fn rank_due_logs(&self, skipped: &SortedSet<TopicPartition>) -> Vec<TopicPartition> {
        let mut status = self.cleaner();
        status.uncleanable.retain(|_, known| known.strong_count() > 0);
        let mut due = Vec::new();
        for partition in self.take_scheduled(Job::Compaction) {
            let is_candidate = self.get(partition.id()).is_some() && !status.is_uncleanable(&partition);
            let cleanable = match partition.lock_unless_stalled() {
                Ok(replica) if !replica.log().config().compacts => continue,
                Ok(replica) if is_candidate => replica.due_compaction(),
                Ok(_) | Err(Stalled::Temporary) => None,
                Err(Stalled::Permanent) => continue,
            };
            // Time alone can make a compacted log due.
            partition.changes().schedule(Job::Compaction);
            if let Some(cleanable) = cleanable {
                due.push((cleanable.dirty_ratio(), partition.id()));
            }
        }

        status.max_dirty_ratio = due.iter().map(|(ratio, _)| *ratio).fold(0.0, f64::max);
        status.checked_at = Some(monotonic_now());
        *self.cleaner.lock() = status;

        due.retain(|(_, tp)| !skipped.contains(tp));
        due.sort_by(|(one, _), (other, _)| one.total_cmp(other));
        due.into_iter().rev().map(|(_, tp)| tp).collect()
    }

    async fn compact(&self, partition: &Arc<Partition>) -> Result<(), CleanError> {
        let config = self.cleaner_config();
        let compaction = lock(partition)?.begin_compaction(config).ok_or(CleanError::Changed)?;
        let (mut compaction, prepared) = on_disk_thread(partition, compaction, LogCompaction::prepare).await?;
        prepared?;
        if compaction.end() <= compaction.cleanable().first_dirty {
            return Err(CleanError::Blocked(compaction.end()));
        }
        let started = time::now();
        let mut bytes_read = 0;
        let mut bytes_written = 0;
        loop {
            let (returned, segment) = on_disk_thread(partition, compaction, LogCompaction::clean_next).await?;
            compaction = returned;
            let Some(segment) = segment? else { break };
            bytes_read += segment.replaced_bytes();
            bytes_written += segment.size();
            segment.sync().await?;
            let deleted = lock(partition)?.swap_in(segment)?;
            self.remove_segments_later(partition, deleted);
        }
        let durable = lock(partition)?.end_compaction(&compaction)?;
        durable.await?;
        lock(partition)?.mark_compacted(&compaction)?;
        let from = compaction.cleanable().first_dirty;
        let to = compaction.end();
        let topic = partition.topic();
        tracing::debug!(partition = %partition.id(), %topic, %from, %to, bytes_read, bytes_written, "log compaction completed");
        self.cleaner.lock().last = Some(CleanerStats { bytes_read, bytes_written, duration: started.elapsed() });
        Ok(())
    }

    fn cleaner_config(&self) -> CleanerConfig {
        let image = self.context.image.get();
        let layers = ConfigLayers::for_broker(&image, &self.properties, Some(self.context.local));
        let dedupe_buffer_bytes = broker_value(&layers, broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE);
        CleanerConfig {
            dedupe_buffer_bytes: u64::try_from(dedupe_buffer_bytes).unwrap_or_default(),
            load_factor: broker_value(&layers, broker_keys::LOG_CLEANER_IO_BUFFER_LOAD_FACTOR),
            io_buffer_bytes: broker_value(&layers, broker_keys::LOG_CLEANER_IO_BUFFER_SIZE),
        }
    }

    fn cleaner_backoff(&self) -> Duration {
        let image = self.context.image.get();
        let layers = ConfigLayers::for_broker(&image, &self.properties, Some(self.context.local));
        broker_value(&layers, broker_keys::LOG_CLEANER_BACKOFF_MS).max(Duration::from_millis(1))
    }
}

/// Locks the replica for a step of its compaction, which ends without an error of its own if the lock is lost.
fn lock(partition: &Partition) -> Result<LockGuard<'_, Replica>, CleanError> {
    partition.lock().map_err(|_| CleanError::Changed)
}

/// Runs one I/O-heavy compaction step on a disk thread, away from the threads that serve requests.
async fn on_disk_thread<T: Send + 'static>(
    partition: &Partition,
    mut compaction: LogCompaction,
    step: impl FnOnce(&mut LogCompaction) -> T + Send + 'static,
) -> Result<(LogCompaction, T), CleanError> {
    let disk = partition.disk();
    let done = disk.blocking(DiskWork::Maintenance, move || {
        let done = step(&mut compaction);
        (compaction, done)
    });
    done.await.map_err(|error| {
        tracing::error!(partition = %partition.id(), %error, "log compaction task did not complete");
        CleanError::Log(LogError::Offline { directory: partition.directory_name() })
    })
}
