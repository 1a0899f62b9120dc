//! The background flush, which keeps the unsynced tail of each log short (`gregor.log.background.flush.interval.ms`).
//!
//! Log recovery writes that tail again, and cuts it at the first invalid batch. Without this flush, the tail is the whole
//! active segment, as in Kafka.
//!
//! Each log directory works in rounds. A round takes the logs that have changed since the last one began, and spreads them
//! evenly over the interval, so a record is flushed within two intervals. It syncs one file at a time, without the
//! replica's lock. A disk that cannot keep up only makes the rounds longer.

use super::ReplicaManager;
use crate::partition::changes::Job;
use metadata::config::broker_keys;
use runtime::sync::Shutdown;
use runtime::{sometimes, time};
use std::time::Duration;

impl ReplicaManager {
    /// Flushes the logs of one log directory until shutdown is requested.
    pub(super) async fn flush_in_background(&self, dir_index: usize, shutdown: &Shutdown) {
        let interval = self.properties.value(broker_keys::GREGOR_LOG_BACKGROUND_FLUSH_INTERVAL_MS);
        if interval.is_zero() {
            return;
        }
        let mut pause = interval;
        while shutdown.unless_requested(time::sleep(pause)).await.is_some() {
            let started = time::now();
            // A flush that has started completes even if its future is dropped.
            let Some(has_flushed) = shutdown.unless_requested(self.flush_round(dir_index, interval)).await else {
                return;
            };
            sometimes!(has_flushed, "a log was flushed in the background");
            if has_flushed {
                self.write_recovery_points(dir_index).await;
            }
            pause = interval.saturating_sub(started.elapsed());
        }
    }

    /// Flushes each changed log at its share of `interval`, and returns whether any had unflushed records.
    async fn flush_round(&self, dir_index: usize, interval: Duration) -> bool {
        let started = time::now();
        // Only the ids are kept, because a replica would keep the files of a deleted log open.
        let changed = self.take_changes(Job::BackgroundFlush, dir_index).replicas;
        let changed: Vec<_> = changed.into_iter().map(|partition| partition.id()).collect();
        let mut has_flushed = false;
        for (index, tp) in changed.iter().enumerate() {
            time::sleep_until(started + interval / changed.len() as u32 * index as u32).await;
            let partition = self.replicas.lock().open_log_of(*tp);
            if let Some(partition) = partition.filter(|partition| partition.directory() == dir_index) {
                has_flushed |= partition.flush_in_background().await;
            }
        }
        has_flushed
    }
}
