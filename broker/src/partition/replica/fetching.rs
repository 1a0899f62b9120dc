//! The read path of a replica: consumer and follower fetches.
//!
//! A fetch returns file slices and copies no records. A fetch that finds too little data registers here as a delayed
//! fetch. Driven by the Fetch and ShareFetch handlers.
//!
//! A follower reads up to the log end offset, and a consumer up to the high watermark. A `read_committed` consumer
//! reads up to the last stable offset, which advances only with the high watermark, and also gets the aborted
//! transactions among its records. On an async thread a fetch reads only the page cache; after a miss,
//! `broker/src/partition/replica/prefetching.rs` loads the data on the disk's threads.
//!
//! A follower serves consumers by the same rules, unless `broker/src/partition/replica/read_replica.rs` sends them away.
//! [`Partition::pin`] keeps a truncation from changing the records of a response.

use super::{FollowerPrefetch, Partition, Replica};
use crate::clock::monotonic_now;
use crate::delayed_fetch::DelayedFetch;
use crate::event::ReplicaEvent;
use crate::partition::activity::LogGeneration;
use crate::partition::isr::FollowerFetch;
use crate::partition::position::{EpochEnd, FetchOrigin, FetchPlan, FetchPosition, IsolationLevel};
use crate::partition::rejection::FetchRejection;
use crate::partition::state::ReplicaRole;
use crate::partition::summary::ReplicaSummary;
use crate::remote_storage::RemoteWait;
use crate::remote_storage::downloads::{RemoteMiss, RemoteRecords};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId};
use protocol::internal::{CompactionState, LogStart};
use runtime::disk::{CacheMiss, PinMode, Stalled};
use runtime::{buggify, disk, mutant, observe, sometimes};
use std::ops::Range;
use std::sync::Arc;
use storage::{LogSlice, ReadError};

/// The size limits of a fetch from one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchLimits {
    /// The maximum number of bytes to return, in complete batches only.
    pub bytes_max: usize,
    /// Whether to return the first batch even if it exceeds `bytes_max` (KIP-74).
    pub at_least_one: bool,
}

/// Distinguishes the first read of a fetch from its retries. Only the first read updates a follower's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchAttempt {
    /// The request has just arrived.
    First,
    /// A retry after the fetch was delayed.
    Delayed,
    /// A retry after the data was loaded into the page cache.
    Prefetched,
    /// A retry after prefetching did not help. It may block on the disk.
    Blocking,
}

impl FetchAttempt {
    /// Runs a read of the log. Only the last attempt may wait for the disk.
    fn read<T>(self, read: impl FnOnce() -> T) -> Result<T, CacheMiss> {
        if self == Self::Blocking { Ok(read()) } else { disk::cached_only(read) }
    }
}

/// The result of a fetch from one partition.
#[derive(Clone, Debug)]
pub struct LogReadResult {
    /// Complete batches, if any.
    pub records: Option<LogSlice>,
    /// For a `read_committed` consumer, the producer id and first offset of each aborted transaction in `records`.
    pub aborted_transactions: Vec<(ProducerId, Offset)>,
    /// The diverging epoch, if the sender's log diverges from this one. No records are returned in that case (KIP-595).
    pub diverging: Option<EpochEnd>,
    /// Whether a follower's records after that divergence were never committed, although an election was unclean.
    pub is_tail_uncommitted: bool,
    /// The follower from which the consumer should fetch instead. No records are returned in that case (KIP-392).
    pub preferred_read_replica: Option<BrokerId>,
    /// For a follower, what compaction has removed from the log, unless all of that is below the fetch offset.
    pub compaction: Option<CompactionState>,
    /// The high watermark after this fetch updated the follower's progress.
    pub high_watermark: Offset,
    /// The exclusive upper bound for `read_committed` consumers.
    pub last_stable_offset: Offset,
    /// The first offset that this reader can still fetch, or -1 if that is unknown. A follower gets the local one.
    pub log_start_offset: Offset,
    /// For a follower, the start of the log if that is below the local one.
    pub offloaded_start: Option<LogStart>,
    /// The log end offset, if the follower is to sync its log.
    pub sync_request: Option<Offset>,
    /// For a follower, whether the leader has yet to compare its log with the object store.
    pub awaits_store: bool,
    /// The exclusive upper bound of the read. A delayed fetch waits for it to change.
    pub max_offset: Offset,
    /// Set if locating the records missed the page cache. The caller should [`Partition::prefetch`] this many bytes and
    /// retry.
    pub uncached_bytes: Option<usize>,
    /// Set if the records are on their way from the object store. A delayed fetch must subscribe to it.
    pub remote_wait: Option<RemoteWait>,
    /// The log generation at which the records were located.
    pub(super) generation: LogGeneration,
    /// The file of the records, pinned when they were located.
    pub(super) pinned: Option<disk::File>,
}

/// The records that a read found, with their aborted transactions if the reader needs them.
#[derive(Default)]
struct LocatedRecords {
    records: Option<LogSlice>,
    aborted_transactions: Vec<(ProducerId, Offset)>,
    /// See [`LogReadResult::uncached_bytes`].
    uncached_bytes: Option<usize>,
    remote_wait: Option<RemoteWait>,
}

impl LocatedRecords {
    /// Returns whether locating or verifying the records would wait for the disk.
    fn is_cold(&self) -> bool {
        let Some(records) = &self.records else { return self.uncached_bytes.is_some() };
        records.bytes_to_check() > 0 && (!records.slice.seems_cached() || buggify!("evicted-records"))
    }
}

/// The reason why a fetch failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FetchError {
    /// The replica rejected the request.
    #[error(transparent)]
    Rejected(#[from] FetchRejection),
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl FetchError {
    /// Returns the error code that Kafka uses for this error.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Rejected(rejection) => rejection.error_code(),
            Self::Read(error) => error.error_code(),
        }
    }
}

impl From<Stalled> for FetchError {
    fn from(_: Stalled) -> Self {
        Self::Rejected(FetchRejection::Offline)
    }
}

impl Replica {
    /// Locates the records for a consumer or a follower, and updates a follower's progress (`Partition.fetchRecords`).
    /// The caller must [`Partition::verify`] the records before sending them.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn fetch(
        &mut self,
        position: &FetchPosition,
        reader: &FetchOrigin,
        limits: FetchLimits,
        attempt: FetchAttempt,
    ) -> Result<LogReadResult, FetchError> {
        if self.turns_away(position, reader) {
            // After an error, kafka-python and older versions of librdkafka would stay with this follower.
            let leader = self.state.leader().filter(|leader| *leader != self.context.local);
            return Ok(self.redirection(position, leader.ok_or(FetchRejection::NotInSync)?));
        }
        let follower = match reader {
            FetchOrigin::Follower(fetch) => Some(fetch.follower),
            FetchOrigin::Consumer { .. } => None,
        };
        let prefetch = follower.and_then(|follower| self.take_prefetch(follower));
        let last_stable_offset = self.fetchable_stable_offset();
        let (max_offset, diverging) = match self.plan_fetch(position, reader, last_stable_offset)? {
            FetchPlan::Read { max_offset } => (max_offset, None),
            FetchPlan::Diverges(end) => (position.fetch_offset, Some(end)),
        };
        sometimes!(diverging.is_some() && follower.is_some(), "a follower's fetch diverges");

        let offsets = position.fetch_offset..max_offset;
        let mut found = LocatedRecords::default();
        if !offsets.is_empty() && prefetch != Some(FollowerPrefetch::Running) && !self.is_throttled(reader) {
            found = if offsets.start < self.state.local_start_offset() {
                self.locate_remote(offsets.clone(), reader, limits, attempt)?
            } else {
                self.locate(offsets.clone(), reader, limits, attempt)?
            };
        }
        let may_prefetch = prefetch.is_none() && matches!(attempt, FetchAttempt::First | FetchAttempt::Delayed);
        if let Some(follower) = follower
            && may_prefetch
            && found.is_cold()
        {
            self.prefetch_for(follower, offsets, limits.bytes_max);
            found = LocatedRecords::default();
        }

        if diverging.is_none() {
            match reader {
                FetchOrigin::Follower(fetch) if attempt == FetchAttempt::First => self.on_follower_fetch(fetch),
                FetchOrigin::Follower(_) => {}
                FetchOrigin::Consumer { isolation, .. } => {
                    self.emit_served(*isolation, position.fetch_offset, &found, last_stable_offset);
                }
            }
        }
        let mode = if self.state.is_elected() { PinMode::ZeroCopy } else { PinMode::Copy };
        let asks_for_sync = diverging.is_none() && self.asks_for_sync(reader, found.records.is_some());
        Ok(LogReadResult {
            pinned: found.records.as_ref().map(|records| records.slice.file.pinned(mode)),
            records: found.records,
            aborted_transactions: found.aborted_transactions,
            diverging,
            is_tail_uncommitted: follower.and(diverging).is_some_and(|end| self.was_passed_over_cleanly(end)),
            preferred_read_replica: None,
            compaction: follower.and_then(|_| self.compaction_from(position.fetch_offset)),
            high_watermark: self.state.high_watermark(),
            last_stable_offset,
            log_start_offset: self.log_start_for(reader),
            offloaded_start: follower.and_then(|_| self.state.offloaded_start()),
            sync_request: asks_for_sync.then_some(self.state.log_end_offset()),
            awaits_store: follower.is_some() && self.awaits_store(),
            max_offset,
            uncached_bytes: found.uncached_bytes,
            remote_wait: found.remote_wait,
            generation: self.activity.generation(),
        })
    }

    fn asks_for_sync(&self, reader: &FetchOrigin, has_records: bool) -> bool {
        matches!(reader, FetchOrigin::Follower(fetch) if self.state.asks_for_sync(fetch, has_records))
    }

    #[mutant("follower-keeps-offloaded-records", self.state.local_start_offset() => self.reported_log_start())]
    fn log_start_for(&self, reader: &FetchOrigin) -> Offset {
        match reader {
            FetchOrigin::Follower(_) => self.state.local_start_offset(),
            FetchOrigin::Consumer { .. } => self.reported_log_start(),
        }
    }

    /// Has the state validate a fetch against the log's leader epochs, and checks that the segments are still there.
    #[mutant(
        "no-epoch-in-divergence",
        remote_end.or_else(|| epoch_end(&self.log, requested))
            => remote_end.or(epoch_end(&self.log, requested)).map(|end| EpochEnd { leader_epoch: requested, ..end })
    )]
    fn plan_fetch(
        &mut self,
        position: &FetchPosition,
        reader: &FetchOrigin,
        last_stable_offset: Offset,
    ) -> Result<FetchPlan, FetchError> {
        let epoch_end = |requested| {
            let is_consumer = matches!(reader, FetchOrigin::Consumer { .. });
            let remote_end = self.remote_epoch_end(requested).filter(|_| is_consumer);
            remote_end.or_else(|| epoch_end(&self.log, requested))
        };
        let brokers = self.context.brokers_of(self.id);
        let start = self.log_start_for(reader).max(Offset::ZERO);
        let plan = self.state.plan_fetch(start, position, reader, last_stable_offset, epoch_end, &brokers);
        if matches!((&plan, reader), (Err(FetchRejection::OffsetOutOfRange { .. }), FetchOrigin::Consumer { .. }))
            && self.forgotten_offsets().is_some_and(|offsets| offsets.contains(&position.fetch_offset))
        {
            return Err(FetchRejection::RemoteUnavailable.into());
        }
        if let Ok(FetchPlan::Read { .. }) = plan {
            self.check_not_removed(position.fetch_offset, reader)?;
        }
        Ok(plan?)
    }

    fn emit_served(&self, isolation: IsolationLevel, from: Offset, found: &LocatedRecords, last_stable_offset: Offset) {
        let partition = self.id;
        let state = &self.state;
        let to = found.records.as_ref().map_or(from, |records| records.next_offset);
        if matches!(state.role(), ReplicaRole::Follower) {
            sometimes!(from < to, "follower served a consumer");
            observe::emit(|| ReplicaEvent::FollowerServed { partition, leader_epoch: state.leader_epoch(), from, to });
        }
        if isolation == IsolationLevel::ReadCommitted {
            observe::emit(|| ReplicaEvent::ReadCommitted {
                partition,
                offsets: from..to,
                high_watermark: state.high_watermark(),
                last_stable_offset,
                aborted: found.aborted_transactions.clone(),
            });
        }
    }

    fn on_follower_fetch(&mut self, fetch: &FollowerFetch) {
        observe::emit(|| ReplicaEvent::FollowerFetched {
            partition: self.id,
            leader_epoch: self.state.leader_epoch(),
            follower: fetch.follower,
            broker_epoch: fetch.broker_epoch,
            fetch_offset: fetch.fetch_offset,
            synced_offset: fetch.synced_offset,
        });
        let start = self.state.follower_progress().and_then(|progress| progress.log_start_offset_of(fetch.follower));
        self.state.on_synced(self.log.durable_offset());
        let effects = self.state.on_follower_fetch(fetch, monotonic_now(), &self.context.brokers_of(self.id));
        if start != Some(fetch.log_start_offset) {
            self.shared.low_watermark_moved.notify_waiters();
        }
        self.apply_effects(effects);
    }

    /// Locates records and their aborted transactions under one hold of the lock, so that no compaction comes between.
    /// The list is bounded by the markers in the records and the transactions that were open at their end.
    fn locate(
        &mut self,
        offsets: Range<Offset>,
        reader: &FetchOrigin,
        limits: FetchLimits,
        attempt: FetchAttempt,
    ) -> Result<LocatedRecords, ReadError> {
        let uncached = LocatedRecords { uncached_bytes: Some(limits.bytes_max), ..LocatedRecords::default() };
        let bytes_max = if buggify!("single-batch-fetch") { limits.bytes_max.min(1) } else { limits.bytes_max };
        let read = attempt.read(|| self.log.read(offsets.start, offsets.end, bytes_max, limits.at_least_one));
        let Ok(read) = read else { return Ok(uncached) };
        let records = match read {
            Ok(records) if records.slice.is_empty() => return Ok(LocatedRecords::default()),
            Ok(records) => records,
            Err(error) => {
                let first = self.read_first_batch_after(error, &offsets)?;
                if !limits.at_least_one && first.slice.length > bytes_max as u64 {
                    return Ok(LocatedRecords::default());
                }
                first
            }
        };

        let mut aborted_transactions = Vec::new();
        if let FetchOrigin::Consumer { isolation: IsolationLevel::ReadCommitted, .. } = reader {
            let aborted = attempt.read(|| self.log.aborted_transactions(offsets.start..records.next_offset));
            let Ok(aborted) = aborted else { return Ok(uncached) };
            let aborted = aborted.inspect_err(|error| self.fail(error))?;
            sometimes!(!aborted.is_empty(), "a read_committed fetch returned an aborted transaction");
            aborted_transactions = aborted.iter().map(|entry| (entry.producer_id, entry.first_offset)).collect();
        }
        Ok(LocatedRecords { records: Some(records), aborted_transactions, ..LocatedRecords::default() })
    }

    /// Like [`Self::locate`], for a consumer below the local start offset.
    fn locate_remote(
        &mut self,
        offsets: Range<Offset>,
        reader: &FetchOrigin,
        limits: FetchLimits,
        attempt: FetchAttempt,
    ) -> Result<LocatedRecords, FetchError> {
        match self.read_remote(offsets.clone(), limits.bytes_max, limits.at_least_one) {
            Ok(Some(RemoteRecords { records, mut aborted_transactions })) => {
                if !matches!(reader, FetchOrigin::Consumer { isolation: IsolationLevel::ReadCommitted, .. }) {
                    aborted_transactions.clear();
                }
                Ok(LocatedRecords { records, aborted_transactions, ..LocatedRecords::default() })
            }
            Ok(None) => {
                let from = self.state.local_start_offset();
                self.check_not_removed(from, reader)?;
                Ok(self.locate(from..offsets.end, reader, limits, attempt)?)
            }
            Err(RemoteMiss::Pending(wait)) => {
                Ok(LocatedRecords { remote_wait: Some(wait), ..LocatedRecords::default() })
            }
            Err(RemoteMiss::Failed(_)) => Err(FetchRejection::RemoteUnavailable.into()),
        }
    }

    /// Handles a failed read of `offsets`. A corrupt header may belong to a later batch, so the first is tried alone.
    fn read_first_batch_after(&mut self, error: ReadError, offsets: &Range<Offset>) -> Result<LogSlice, ReadError> {
        let ReadError::Log(cause) = &error else { return Err(error) };
        self.fail(cause);
        if cause.is_corruption()
            && let Ok(Some(first)) = self.log.read_one(offsets.start, offsets.end)
        {
            return Ok(first);
        }
        Err(error)
    }

    /// Registers a delayed fetch that waits until the reader's maximum offset is no longer `max_offset`. The fetch is
    /// notified immediately if that offset has already changed, or if the fetch would now be rejected.
    pub fn delay_fetch(
        &mut self,
        wait: &Arc<DelayedFetch>,
        position: &FetchPosition,
        reader: &FetchOrigin,
        max_offset: Offset,
    ) {
        let high_watermark = self.state.high_watermark();
        let last_stable_offset = self.fetchable_stable_offset();
        let is_valid = self.state.check_position(position, reader).is_ok() && !self.turns_away(position, reader);
        let has_changed = self.state.upper_bound(reader, last_stable_offset) != max_offset;
        if !is_valid || has_changed || self.asks_for_sync(reader, false) {
            wait.notify();
            return;
        }
        match reader {
            FetchOrigin::Consumer { .. } => self.purgatory.add_consumer(wait),
            FetchOrigin::Follower(fetch)
                if self.prefetches.get(&fetch.follower) == Some(&FollowerPrefetch::Completed) =>
            {
                wait.notify()
            }
            FetchOrigin::Follower(fetch) => {
                self.purgatory.add_follower(wait, fetch.high_watermark);
                self.purgatory.notify_followers_behind(high_watermark);
            }
        }
    }

    /// Returns the last stable offset for a fetch.
    #[mutant(
        "lso-off-by-one",
        self.log.last_stable_offset(high_watermark) => {
            let stable = self.log.last_stable_offset(high_watermark);
            match (stable < high_watermark).then(|| self.log.read_one(stable, high_watermark)) {
                Some(Ok(Some(batch))) => batch.next_offset,
                _ => stable,
            }
        }
    )]
    pub(super) fn fetchable_stable_offset(&self) -> Offset {
        let high_watermark = self.state.high_watermark();
        self.log.last_stable_offset(high_watermark)
    }
}

impl Partition {
    /// Returns a result without records for a consumer of a busy replica, or `None` if the fetch may deserve an error.
    pub fn empty_fetch(&self, position: &FetchPosition, leader_only: bool) -> Option<LogReadResult> {
        let summary @ ReplicaSummary { log_start_offset, last_stable_offset, high_watermark, .. } = self.summary();
        let is_valid = (summary.is_leader || !leader_only)
            && position.current_leader_epoch.is_none_or(|epoch| epoch == summary.leader_epoch)
            // Only the log shows where an earlier epoch ends.
            && position.last_fetched_epoch.is_none_or(|epoch| epoch == summary.leader_epoch)
            && (log_start_offset..=high_watermark).contains(&position.fetch_offset);
        is_valid.then(|| LogReadResult {
            records: None,
            aborted_transactions: Vec::new(),
            diverging: None,
            is_tail_uncommitted: false,
            preferred_read_replica: None,
            compaction: None,
            offloaded_start: None,
            sync_request: None,
            awaits_store: false,
            high_watermark,
            last_stable_offset,
            log_start_offset,
            max_offset: position.fetch_offset,
            uncached_bytes: None,
            remote_wait: None,
            generation: summary.log_generation,
            pinned: None,
        })
    }
}

/// Returns the end offset of `leader_epoch` in `log`, or of the largest epoch below it.
pub(super) fn epoch_end(log: &storage::Log, leader_epoch: LeaderEpoch) -> Option<EpochEnd> {
    log.end_offset_for(leader_epoch).map(|end| EpochEnd { leader_epoch: end.leader_epoch, end_offset: end.end_offset })
}
