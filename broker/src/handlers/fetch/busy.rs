//! The partitions of a fetch whose replicas are busy with a slow write, or stalled.
//!
//! Such a partition neither delays the others nor ends the wait. The fetch skips it, and reads it in the readers' turn
//! if it is still waiting then. Otherwise the response has:
//!
//! - `KAFKA_STORAGE_ERROR` if the replica is stalled.
//! - No records for a consumer, which may insist on an entry for each partition (`FetchSessionHandler`).
//! - No entry for a follower, which must not learn a high watermark before its log is checked for divergence.

use super::{Fetch, PartitionFetch, ReadResults};
use crate::partition::{
    Partition,
    fetching::{FetchAttempt, FetchLimits, LogReadResult},
    purgatory::DelayedFetch,
    state::FetchOrigin,
};
use futures_util::future::select_all;
use protocol::{error_code::ErrorCode, ids::BrokerId};
use runtime::mutated;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Whether a fetch has read a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadStatus {
    Read,
    /// The replica was busy or stalled, and the result is a substitute.
    Skipped,
    /// The same, and the response has no entry for the partition.
    Omitted,
}

impl PartitionFetch {
    pub(super) fn read(
        &self,
        limits: FetchLimits,
        attempt: FetchAttempt,
        closer_brokers: &[BrokerId],
    ) -> (Result<LogReadResult, ErrorCode>, ReadStatus) {
        let replica = match &self.replica {
            Ok(replica) => replica,
            Err(error) => return (Err(*error), ReadStatus::Read),
        };
        // Only the first read tells the leader of a follower's progress.
        let is_late = attempt == FetchAttempt::Delayed && self.has_missed_first_read.swap(false, Relaxed);
        let attempt = if is_late { FetchAttempt::First } else { attempt };
        let read = || {
            let fetched = match replica.redirect(&self.position, closer_brokers) {
                Some(redirect) => Ok(redirect),
                None => replica.fetch(&self.position, &self.reader, limits, attempt),
            };
            (fetched.map_err(|error| error.error_code()), ReadStatus::Read)
        };
        replica.unless_busy(read).unwrap_or_else(|| {
            self.has_missed_first_read.fetch_or(attempt == FetchAttempt::First, Relaxed);
            let stalled = Err(ErrorCode::KafkaStorageError);
            if !mutated!("slow-write-fails-fetch", replica.is_responsive(), false) {
                return (stalled, ReadStatus::Skipped);
            }
            let FetchOrigin::Consumer { leader_only, .. } = self.reader else { return (stalled, ReadStatus::Omitted) };
            match replica.empty_fetch(&self.position, leader_only) {
                Some(empty) => (Ok(empty), ReadStatus::Skipped),
                None => replica.unless_stalled(read).unwrap_or((stalled, ReadStatus::Skipped)),
            }
        })
    }
}

impl Fetch {
    /// Makes the partitions notify `wait` when they change, and returns the replicas that are too busy for that. Drops
    /// the records, because they would keep deleted segments on the disk for as long as the client chooses to wait.
    pub(super) fn delay(&self, wait: &Arc<DelayedFetch>, results: ReadResults) -> Vec<Arc<Partition>> {
        let mut busy = Vec::new();
        for ((requested, fetched), status) in self.requested().zip(results.partitions).zip(results.statuses) {
            let Ok(replica) = &requested.replica else { continue };
            let is_busy = |fetched: LogReadResult| {
                let delay = || replica.delay_fetch(wait, &requested.position, &requested.reader, fetched.max_offset);
                replica.unless_busy(delay).is_none()
            };
            if status != ReadStatus::Read || fetched.is_ok_and(is_busy) {
                busy.push(replica.clone());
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
