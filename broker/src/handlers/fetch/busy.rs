//! The partitions of a fetch whose replicas are busy with a slow write, or stalled.
//!
//! Such a partition neither delays the others nor ends the wait. The fetch skips it, and reads it in the readers' turn
//! if it is still waiting then. Otherwise the response has:
//!
//! - `KAFKA_STORAGE_ERROR` if the replica is stalled.
//! - No records for a consumer, which may insist on an entry for each partition (`FetchSessionHandler`).
//! - [`NOT_READ`] for a follower. It must not learn a high watermark before its log is checked for divergence, and would
//!   take a missing entry to mean that it has caught up.

use super::{Fetch, PartitionFetch, ReadResults};
use crate::delayed_fetch::DelayedFetch;
use crate::partition::{
    Partition, Replica,
    position::FetchOrigin,
    rejection::NOT_READ,
    replica::fetching::{FetchAttempt, FetchLimits, LogReadResult},
    storage_error,
};
use futures_util::future::select_all;
use protocol::{error_code::ErrorCode, ids::BrokerId};
use runtime::disk::Stalled;
use runtime::mutant;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Whether a fetch has read a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadStatus {
    Read,
    /// The replica was busy or stalled, and the result is a substitute.
    Skipped,
}

impl PartitionFetch {
    #[mutant("slow-write-fails-fetch", partition.is_responsive() => false)]
    pub(super) fn read(
        &self,
        limits: FetchLimits,
        attempt: FetchAttempt,
        closer_brokers: &[BrokerId],
    ) -> (Result<LogReadResult, ErrorCode>, ReadStatus) {
        let partition = match &self.replica {
            Ok(partition) => partition,
            Err(error) => return (Err(*error), ReadStatus::Read),
        };
        // Only the first read tells the leader of a follower's progress.
        let is_late = attempt == FetchAttempt::Delayed && self.has_missed_first_read.swap(false, Relaxed);
        let attempt = if is_late { FetchAttempt::First } else { attempt };
        let read = |replica: &mut Replica| {
            let fetched = match replica.redirect(&self.position, closer_brokers) {
                Some(redirect) => Ok(redirect),
                None => replica.fetch(&self.position, &self.reader, limits, attempt),
            };
            (fetched.map_err(|error| error.error_code()), ReadStatus::Read)
        };
        match partition.lock_unless_busy() {
            Ok(mut replica) => return read(&mut replica),
            Err(lost @ Stalled::Permanent) => return (Err(storage_error(lost)), ReadStatus::Read),
            Err(Stalled::Temporary) => {}
        }

        self.has_missed_first_read.fetch_or(attempt == FetchAttempt::First, Relaxed);
        let stalled = Err(ErrorCode::KafkaStorageError);
        if !partition.is_responsive() {
            return (stalled, ReadStatus::Skipped);
        }
        let FetchOrigin::Consumer { leader_only, .. } = self.reader else {
            return (Err(NOT_READ), ReadStatus::Skipped);
        };
        if let Some(empty) = partition.empty_fetch(&self.position, leader_only) {
            return (Ok(empty), ReadStatus::Skipped);
        }
        match partition.lock_unless_stalled() {
            Ok(mut replica) => read(&mut replica),
            Err(_) => (stalled, ReadStatus::Skipped),
        }
    }
}

impl Fetch {
    /// Makes the partitions notify `wait` when they change, and returns the replicas that are too busy for that. Drops
    /// the records, because they would keep deleted segments on the disk for as long as the client chooses to wait.
    pub(super) fn delay(&self, wait: &Arc<DelayedFetch>, results: ReadResults) -> Vec<Arc<Partition>> {
        let mut busy = Vec::new();
        for ((requested, fetched), status) in self.requested().zip(results.partitions).zip(results.statuses) {
            let Ok(partition) = &requested.replica else { continue };
            if status != ReadStatus::Read {
                busy.push(partition.clone());
                continue;
            }
            let Ok(fetched) = fetched else { continue };
            if let Some(remote_wait) = &fetched.remote_wait {
                remote_wait.subscribe(wait);
            }
            match partition.lock_unless_busy() {
                Ok(mut replica) => {
                    replica.delay_fetch(wait, &requested.position, &requested.reader, fetched.max_offset)
                }
                Err(Stalled::Temporary) => busy.push(partition.clone()),
                // The next read returns the error.
                Err(Stalled::Permanent) => wait.notify(),
            }
        }
        busy
    }

    /// Like [`Self::woken`], but also returns when one of the `busy` replicas is worth another read.
    pub(super) async fn woken_or_released(&self, wait: &DelayedFetch, busy: &[Arc<Partition>]) {
        let released = async { drop(select_all(busy.iter().map(|replica| Box::pin(replica.released()))).await) };
        runtime::select! {
            () = self.woken(wait) => {}
            () = released, if !busy.is_empty() => {}
        }
    }
}
