//! A replica on a slow or hung disk, where a blocked call may hold the replica's lock.
//!
//! A task that works for this replica alone waits for the lock. A task that also works for others uses
//! [`Partition::unless_busy`] if it can come back later, and otherwise [`Partition::unless_stalled`]. Once the disk has
//! timed out, a lock that is still held is replaced by that of an empty offline replica.
//! `broker/src/replica_manager/monitoring.rs` describes the whole mechanism.

use super::appending::{AppendError, LogAppendResult};
use super::changes::TrackedLog;
use super::context::monotonic_now;
use super::rejection::AppendRejection;
use super::state::PartitionState;
use super::{Partition, Replica};
use collections::SortedMap;
use protocol::ids::{BrokerId, Offset, Sequence, TopicPartition};
use protocol::record_batch::BatchHeader;
use protocol::transaction::ProducerIdAndEpoch;
use runtime::disk::Disk;
use runtime::sync::{Lock, LockRank};
use runtime::time;
use std::time::Duration;
use storage::Log;

/// The age of a stall up to which appends wait for its end. Later requests on their connections wait too.
pub const STALL_WAIT_MAX: Duration = Duration::from_secs(2);
/// The interval at which work that skipped a stalled replica tries again.
pub const STALL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The age of a stall from which requests that cannot wait without blocking get an error.
const STALL_ERROR_AFTER: Duration = Duration::from_millis(500);
/// How long a fetch waits for a read on a disk with an overdue call, which may be that read.
const READ_WAIT_MAX: Duration = Duration::from_secs(2);
/// The maximum number of producers in [`StalledBatches`].
const PRODUCERS_MAX: usize = 256;

/// The lowest sequence number of each producer that failed during a stall, until the replica's lock is free again.
pub(super) struct StalledBatches(Lock<SortedMap<ProducerIdAndEpoch, Sequence>>);

impl Default for StalledBatches {
    fn default() -> Self {
        Self(Lock::new(LockRank::StalledBatches, SortedMap::new()))
    }
}

impl Replica {
    /// Returns the stand-in for a replica whose lock a hung disk never releases.
    pub(super) fn unavailable(tp: TopicPartition, topic: &str, local: BrokerId) -> Self {
        let mut state = PartitionState::new(local, Duration::ZERO, (Offset::ZERO, Offset::ZERO), Offset::ZERO);
        state.go_offline();
        let log = Log::unavailable(&Log::directory_name(topic, tp.partition), tp);
        Self::new(tp, state, TrackedLog::new(log, None))
    }
}

impl Partition {
    /// Returns the disk that currently holds the log.
    pub fn disk(&self) -> Disk {
        self.replica.disk()
    }

    /// Runs `work`, which calls this replica. Returns `None` instead of waiting if it is stalled; the calls from
    /// then on have had no effect.
    pub fn unless_stalled<R>(&self, work: impl FnOnce() -> R) -> Option<R> {
        self.replica.unless_stalled(work)
    }

    /// Like [`Self::unless_stalled`], but does not wait for a slow write either.
    pub fn unless_busy<R>(&self, work: impl FnOnce() -> R) -> Option<R> {
        self.replica.unless_busy(work)
    }

    /// Waits until it is worth calling [`Self::unless_busy`] again.
    pub async fn released(&self) {
        self.replica.released().await;
    }

    /// Returns whether the replica is not stalled, and its disk has not timed out.
    pub fn is_responsive(&self) -> bool {
        self.replica.stalled_for().is_none() && !self.replica.has_timed_out()
    }

    /// Waits until the replica has been stalled for `patience`, or its disk has timed out.
    pub async fn unresponsive(&self, patience: Duration) {
        self.replica.unresponsive(patience).await;
    }

    /// Returns whether the replica has been stalled for so long that a request should fail rather than block.
    pub fn is_stalled(&self) -> bool {
        self.replica.stalled_for() >= Some(STALL_ERROR_AFTER)
    }

    /// Like [`Self::expect_retry`], for any batch that fails while the replica's lock may be held.
    pub fn expect_retry_after_stall(&self, header: &BatchHeader) {
        if header.producer_id.0 < 0 {
            return;
        }
        let mut batches = self.stalled_batches.0.lock();
        let lowest = batches.entry(ProducerIdAndEpoch::of_batch(header)).or_insert(header.base_sequence);
        *lowest = header.base_sequence.min(*lowest);
        if batches.len() > PRODUCERS_MAX {
            // The lowest producer id is the oldest.
            batches.pop_first();
        }
    }

    /// Passes the batches of [`Self::expect_retry_after_stall`] to the leader, before it checks the next one.
    pub(super) fn record_stalled_batches(&self, replica: &mut Replica) {
        // This also keeps them from a stand-in.
        if !replica.state.is_leader() {
            return;
        }
        let batches = std::mem::take(&mut *self.stalled_batches.0.lock());
        for (producer, sequence) in batches {
            if replica.log.producers().get(producer.id).is_none() {
                replica.transactions.expect_retry(producer, sequence, monotonic_now());
            }
        }
    }

    /// Returns whether the replica has been stalled for [`STALL_WAIT_MAX`], so that appends no longer wait.
    pub fn rejects_appends(&self) -> bool {
        self.replica.stalled_for() >= Some(STALL_WAIT_MAX)
    }

    /// Calls `append` after the earlier appends and the readers' turn, unless a stall lasts for [`STALL_WAIT_MAX`].
    pub(super) async fn append_in_turn(
        &self,
        append: impl FnMut() -> Result<LogAppendResult, AppendError>,
    ) -> Result<LogAppendResult, AppendError> {
        self.replica.write(STALL_WAIT_MAX, append).await.unwrap_or_else(|| {
            runtime::reachable!("produce is rejected because the disk is stalled");
            Err(AppendRejection::Stalled.into())
        })
    }

    /// Awaits work on the disk's threads, and returns `None` if the disk or that work stalls first.
    pub async fn until_stalled<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let stalled = async {
            let disk = self.disk();
            let started = time::now();
            disk.timed_out_or(|| disk.is_stalled() || started.elapsed() >= READ_WAIT_MAX).await;
        };
        runtime::select! {
            output = work => Some(output),
            () = stalled => None,
        }
    }
}
