//! A replica on a slow or hung disk, where a blocked call may hold the replica's lock.
//!
//! Acquiring the lock then fails, and the caller decides what that means for its work:
//!
//! | Error | A Produce request | Another request | Background work |
//! |---|---|---|---|
//! | [`Stalled::Temporary`] | waits | skips the replica, or gets a retriable error | tries again later |
//! | [`Stalled::Permanent`] | fails as on an offline replica | the same | ends, because the log directory has failed |
//!
//! `base/runtime/src/disk/lock.rs` says when a lock is stalled, and `broker/src/replica_manager/monitoring.rs` describes
//! the whole mechanism.

use super::{Partition, Replica};
use crate::clock::monotonic_now;
use crate::partition::acknowledgement::AckError;
use crate::partition::append_queue::AppendQueue;
use crate::partition::rejection::{AppendRejection, DeleteRecordsError};
use protocol::error_code::ErrorCode;
use protocol::record_batch::BatchHeader;
use protocol::transaction::ProducerIdAndEpoch;
use runtime::disk::{Disk, Stalled};
use runtime::{mutant, time};
use std::sync::Arc;
use std::time::Duration;

/// For how long work that also serves other log directories waits for one that does not answer.
pub const STALL_WAIT_MAX: Duration = Duration::from_secs(2);

/// The interval at which work that skipped a stalled replica tries again.
pub const STALL_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The age of a stall from which requests that cannot wait without blocking get an error.
const STALL_ERROR_AFTER: Duration = Duration::from_millis(500);

/// How long a fetch waits for a read on a disk with an overdue call, which may be that read.
const READ_WAIT_MAX: Duration = Duration::from_secs(2);

/// The maximum number of producers whose failed batches a stalled replica remembers.
const PRODUCERS_MAX: usize = 256;

impl From<Stalled> for AppendRejection {
    fn from(stalled: Stalled) -> Self {
        match stalled {
            Stalled::Temporary => Self::Stalled,
            Stalled::Permanent => Self::Offline,
        }
    }
}

impl From<Stalled> for AckError {
    fn from(_: Stalled) -> Self {
        Self::Offline
    }
}

impl From<Stalled> for DeleteRecordsError {
    fn from(_: Stalled) -> Self {
        Self::Offline
    }
}

impl Partition {
    /// Returns the disk that currently holds the log.
    pub fn disk(&self) -> Disk {
        self.replica.disk()
    }

    /// Waits until it is worth calling [`Self::lock_unless_busy`] again.
    pub async fn released(&self) {
        self.replica.released().await;
    }

    /// Returns whether the replica is not stalled, and its disk has not timed out.
    pub fn is_responsive(&self) -> bool {
        self.replica.stalled_for().is_none() && !self.replica.has_timed_out() && !self.replica.is_lost()
    }

    /// Returns the places of the batches that wait for a slow disk.
    pub fn append_queue(&self) -> &Arc<AppendQueue> {
        &self.append_queue
    }

    /// Returns whether a call on the disk holds up the replica, so that a write would wait for an unknown time.
    pub fn delays_writes(&self) -> bool {
        self.replica.stalled_for().is_some()
    }

    /// Waits until the replica's disk has timed out.
    #[mutant("slow-disk-rejects-produce", false => self.is_stalled())]
    pub async fn disk_timed_out(&self) {
        self.disk().timed_out_or(|| false).await;
    }

    /// Returns whether the replica has been stalled for so long that a request should fail rather than block.
    pub fn is_stalled(&self) -> bool {
        self.replica.stalled_for() >= Some(STALL_ERROR_AFTER)
    }

    /// Like [`Replica::expect_retry`], for any batch that fails while the replica's lock may be held.
    /// `broker/src/handlers/produce/failure.rs` decides which batches need either.
    pub fn expect_retry_after_stall(&self, header: &BatchHeader) {
        if header.producer_id.0 < 0 {
            return;
        }
        let mut batches = self.shared.stalled_batches.lock();
        let lowest = batches.entry(ProducerIdAndEpoch::of_batch(header)).or_insert(header.base_sequence);
        *lowest = header.base_sequence.min(*lowest);
        if batches.len() > PRODUCERS_MAX {
            // The lowest producer id is the oldest.
            batches.pop_first();
        }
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

impl Replica {
    /// Takes over the batches of [`Partition::expect_retry_after_stall`], before the leader checks the next one.
    pub(super) fn record_stalled_batches(&mut self) {
        assert!(self.state.is_leader(), "a producer's batch is checked in role {:?}", self.state.role());
        let batches = std::mem::take(&mut *self.shared.stalled_batches.lock());
        for (producer, sequence) in batches {
            if self.log.producers().get(producer.id).is_none() {
                self.transactions.expect_retry(producer, sequence, monotonic_now());
            }
        }
    }
}

/// Returns the error code for a request that did not get a replica's lock. Clients refresh their metadata and retry.
pub fn storage_error(_: Stalled) -> ErrorCode {
    ErrorCode::KafkaStorageError
}
