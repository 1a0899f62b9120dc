//! The read path of a replica: consumer and follower fetches, and offset lookups.
//!
//! A fetch returns file slices and copies no records. A fetch that finds too little data registers here as a delayed
//! fetch. Driven by the Fetch, ListOffsets and OffsetForLeaderEpoch handlers.
//!
//! A follower reads up to the log end offset, and a consumer up to the high watermark. A `read_committed` consumer
//! reads up to the last stable offset, which advances only with the high watermark, and also gets the aborted
//! transactions among its records. On an async thread a fetch reads only the page cache; after a miss,
//! `broker/src/partition/prefetching.rs` loads the data on the disk's threads.
//!
//! A follower serves consumers by the same rules, unless `broker/src/partition/read_replica.rs` sends them away.
//! [`Partition::pin`] keeps a truncation from changing the records of a response.

use super::context::monotonic_now;
use super::isr::FollowerFetch;
use super::prefetching::FollowerPrefetch;
use super::purgatory::DelayedFetch;
use super::rejection::FetchRejection;
use super::state::{EpochEnd, FetchOrigin, FetchPlan, FetchPosition, IsolationLevel, ReplicaRole};
use super::{Partition, Replica};
use crate::event::ReplicaEvent;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, WallMillis};
use protocol::internal::CompactionState;
use protocol::record_batch::BatchHeader;
use runtime::disk::{self, CacheMiss, DiskWork, PinMode};
use runtime::sync::LockGuard;
use runtime::{buggify, mutated, observe, sometimes};
use std::{
    ops::{ControlFlow, Range},
    sync::Arc,
};
use storage::log::{InvalidSlice, TimestampAndOffset};
use storage::producer_state::ProducerEntry;
use storage::{LogError, LogSlice, ReadError};

/// The maximum number of cached bytes that a fetch verifies on an async thread before other tasks run.
pub const INLINE_CHECK_BYTES_MAX: u64 = 2 << 20;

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

/// The result of a fetch from one partition.
#[derive(Clone, Debug)]
pub struct LogReadResult {
    /// Complete batches, if any.
    pub records: Option<LogSlice>,
    /// For a `read_committed` consumer, the producer id and first offset of each aborted transaction in `records`.
    pub aborted_transactions: Vec<(ProducerId, Offset)>,
    /// The diverging epoch, if the sender's log diverges from this one. No records are returned in that case (KIP-595).
    pub diverging: Option<EpochEnd>,
    /// The follower from which the consumer should fetch instead. No records are returned in that case (KIP-392).
    pub preferred_read_replica: Option<BrokerId>,
    /// For a follower, what compaction has removed from the log, unless all of that is below the fetch offset.
    pub compaction: Option<CompactionState>,
    /// The high watermark after this fetch updated the follower's progress.
    pub high_watermark: Offset,
    /// The exclusive upper bound for `read_committed` consumers.
    pub last_stable_offset: Offset,
    /// The first offset that can still be fetched.
    pub log_start_offset: Offset,
    /// The exclusive upper bound of the read. A delayed fetch waits for it to change.
    pub max_offset: Offset,
    /// Set if locating the records missed the page cache. The caller should [`Partition::prefetch`] this many bytes and
    /// retry.
    pub uncached_bytes: Option<usize>,
    /// The log generation at which the records were located.
    pub(super) generation: u64,
    /// The file of the records, pinned when they were located.
    pub(super) pinned: Option<disk::File>,
}

/// The records that a read found, with their aborted transactions if the reader needs them.
#[derive(Default)]
struct LocatedRecords {
    records: Option<LogSlice>,
    aborted_transactions: Vec<(ProducerId, Offset)>,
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

/// The offset that a ListOffsets request looks up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset (-2, and also -4 because there is no tiered storage).
    Earliest,
    /// The offset after the last record that is visible to the requester (-1).
    Latest,
    /// The offset of the record with the largest timestamp (-3, KIP-734).
    MaxTimestamp,
    /// The offset of the first record whose timestamp is at least the given one.
    AtTimestamp(WallMillis),
}

/// The sender of a ListOffsets request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupOrigin {
    /// Another replica, which can see up to the log end offset.
    Replica,
    /// A client, with its isolation level.
    Client(IsolationLevel),
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset that was found.
    pub offset: Offset,
    /// The record's timestamp, for lookups by timestamp.
    pub timestamp: Option<WallMillis>,
    /// The record's leader epoch, or the current leader epoch for the latest offset.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Returns whether verifying the records would wait for the disk.
fn is_cold(records: &LogSlice) -> bool {
    records.bytes_to_check() > 0 && (!records.slice.seems_cached() || buggify!("evicted-records"))
}

impl Partition {
    /// Verifies the CRCs of the fetched records without the lock, and drops the first corrupt batch and all later ones.
    /// Kafka leaves this check to the receiver. The call waits only if the records are large or not in the page cache.
    ///
    /// # Errors
    /// `Read` if the first batch is corrupt or the disk fails.
    pub async fn verify(&self, kind: DiskWork, fetched: &mut LogReadResult) -> Result<(), FetchError> {
        let Some(records) = &fetched.records else { return Ok(()) };
        let is_small = records.bytes_to_check() <= INLINE_CHECK_BYTES_MAX;
        let checked = match is_small.then(|| disk::cached_only(|| records.check_prefix())) {
            Some(Ok(checked)) => checked,
            Some(Err(_)) | None => {
                let records = records.clone();
                self.on_disk_thread(kind, move || records.check_prefix()).await?
            }
        };
        let Err(corrupt) = checked else { return Ok(()) };
        let InvalidSlice { error, prefix } = *corrupt;
        let is_current = self.on_read_error(&error, fetched.generation);
        fetched.records = Some(prefix.filter(|_| is_current).ok_or(ReadError::Log(error))?);
        Ok(())
    }

    /// Like [`Self::verify`], but first drops the batches after the one that reaches `end`. Returns the others' headers.
    ///
    /// # Errors
    /// See [`Self::verify`].
    pub async fn verify_until(&self, end: Offset, fetched: &mut LogReadResult) -> Result<Vec<BatchHeader>, FetchError> {
        let Some(records) = fetched.records.take() else { return Ok(Vec::new()) };
        let scanned = match disk::cached_only(|| records.prefix_until(end)) {
            Ok(scanned) => scanned,
            Err(_) => self.on_disk_thread(DiskWork::Read, move || records.prefix_until(end)).await?,
        };
        let (prefix, mut headers) = scanned.map_err(|error| {
            self.on_read_error(&error, fetched.generation);
            ReadError::Log(error)
        })?;
        fetched.records = Some(prefix);
        self.verify(DiskWork::Read, fetched).await?;
        let verified_bytes = fetched.records.as_ref().map_or(0, |records| records.slice.length);
        let mut bytes = 0;
        headers.retain(|header| {
            bytes += header.size() as u64;
            bytes <= verified_bytes
        });
        Ok(headers)
    }

    /// Makes the sending of these records fail if a truncation removes them, which closes the connection. Returns false
    /// if the log was truncated or moved already, or if it is stalled, because sending might then block.
    ///
    /// A follower also copies the records, because it may truncate at any time. A leader keeps `sendfile`, with the
    /// remaining risk that [`PinMode::ZeroCopy`] describes.
    #[must_use]
    pub fn pin(&self, fetched: &mut LogReadResult) -> bool {
        let Some(LogSlice { slice, .. }) = &mut fetched.records else { return true };
        // The pin was taken under the lock, so it also notices a truncation that the summary does not show yet.
        if let Some(pinned) =
            fetched.pinned.take().filter(|_| mutated!("truncated-while-sent", !slice.is_empty(), false))
        {
            slice.file = pinned;
        }
        self.summary().log_generation == fetched.generation && self.is_responsive()
    }

    async fn on_disk_thread<T: Send + 'static>(
        &self,
        kind: DiskWork,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ReadError> {
        let done = self.disk().blocking(kind, work).await;
        done.map_err(|error| LogError::io("read", self.directory_name(), error).into())
    }

    /// Locates the records for a consumer or a follower, and updates a follower's progress (`Partition.fetchRecords`).
    /// The caller must [`Self::verify`] the records before sending them.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn fetch(
        self: &Arc<Self>,
        position: &FetchPosition,
        reader: &FetchOrigin,
        limits: FetchLimits,
        attempt: FetchAttempt,
    ) -> Result<LogReadResult, FetchError> {
        let mut replica = self.replica.lock();
        if replica.turns_away(position, reader) {
            // After an error, kafka-python and older versions of librdkafka would stay with this follower.
            let leader = replica.state.leader().filter(|leader| *leader != self.context.local);
            return Ok(replica.redirection(position, leader.ok_or(FetchRejection::NotInSync)?));
        }
        let follower = if let FetchOrigin::Follower(fetch) = reader { Some(fetch.follower) } else { None };
        let load = follower.and_then(|follower| replica.take_prefetch(follower));
        let last_stable_offset = replica.fetchable_stable_offset();
        let epoch_end = |requested| {
            let end = epoch_end(&replica.log, requested);
            mutated!("no-epoch-in-divergence", end, end.map(|end| EpochEnd { leader_epoch: requested, ..end }))
        };
        let plan = replica.state.plan_fetch(position, reader, last_stable_offset, epoch_end, &self.brokers());
        let plan = plan.inspect_err(|rejection| self.emit_out_of_range(&replica, rejection, reader))?;
        let (max_offset, diverging) = match plan {
            FetchPlan::Read { max_offset } => {
                self.check_not_removed(&mut replica, position.fetch_offset, reader)?;
                (max_offset, None)
            }
            FetchPlan::Diverges(end) => (position.fetch_offset, Some(end)),
        };
        sometimes!(diverging.is_some() && follower.is_some(), "a follower's fetch diverges");
        let mut found = LocatedRecords::default();
        let mut uncached_bytes = None;
        if position.fetch_offset < max_offset
            && load != Some(FollowerPrefetch::Running)
            && !self.is_throttled(&replica, reader)
        {
            match self.locate(&mut replica, position.fetch_offset..max_offset, reader, limits, attempt) {
                Ok(located) => found = located?,
                Err(CacheMiss { .. }) => uncached_bytes = Some(limits.bytes_max),
            }
            if let (Some(follower), None, FetchAttempt::First | FetchAttempt::Delayed) = (follower, load, attempt)
                && (uncached_bytes.is_some() || found.records.as_ref().is_some_and(is_cold))
            {
                self.prefetch_for(&mut replica, follower, position.fetch_offset..max_offset, limits.bytes_max);
                (found.records, uncached_bytes) = (None, None);
            }
        }
        if let (FetchOrigin::Follower(fetch), FetchAttempt::First, None) = (reader, attempt, diverging) {
            self.on_follower_fetch(&mut replica, fetch);
        }
        if let (FetchOrigin::Consumer { isolation, .. }, None) = (reader, diverging) {
            self.emit_served(&replica, *isolation, position.fetch_offset, &found, last_stable_offset);
        }
        let mode = if replica.state.is_elected() { PinMode::ZeroCopy } else { PinMode::Copy };
        Ok(LogReadResult {
            pinned: found.records.as_ref().map(|records| records.slice.file.pinned(mode)),
            records: found.records,
            aborted_transactions: found.aborted_transactions,
            diverging,
            preferred_read_replica: None,
            compaction: follower.and_then(|_| replica.compaction_from(position.fetch_offset)),
            high_watermark: replica.state.high_watermark(),
            last_stable_offset,
            log_start_offset: replica.state.log_start_offset(),
            max_offset,
            uncached_bytes,
            generation: replica.log_generation(),
        })
    }

    fn emit_served(
        &self,
        replica: &Replica,
        isolation: IsolationLevel,
        from: Offset,
        found: &LocatedRecords,
        last_stable_offset: Offset,
    ) {
        let partition = self.id;
        let state = &replica.state;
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

    fn on_follower_fetch(&self, replica: &mut LockGuard<'_, Replica>, fetch: &FollowerFetch) {
        observe::emit(|| ReplicaEvent::FollowerFetched {
            partition: self.id,
            leader_epoch: replica.state.leader_epoch(),
            follower: fetch.follower,
            broker_epoch: fetch.broker_epoch,
            fetch_offset: fetch.fetch_offset,
        });
        let start = replica.state.follower_progress().and_then(|progress| progress.log_start_offset_of(fetch.follower));
        let effects = replica.state.on_follower_fetch(fetch, monotonic_now(), &self.brokers());
        if start != Some(fetch.log_start_offset) {
            replica.low_watermark_moved.notify_waiters();
        }
        self.apply_effects(replica, effects);
    }

    fn emit_out_of_range(&self, replica: &Replica, rejection: &FetchRejection, reader: &FetchOrigin) {
        if let (FetchRejection::OffsetOutOfRange { offset, .. }, FetchOrigin::Consumer { .. }) = (rejection, reader) {
            let partition = self.id;
            let offset = *offset;
            let leading = replica.state.is_leader();
            observe::emit(|| ReplicaEvent::OutOfRange { partition, offset, leading });
        }
    }

    /// Locates records and their aborted transactions under one hold of the lock, so that no compaction comes between.
    /// The list is bounded by the markers in the records and the transactions that were open at their end.
    fn locate(
        &self,
        replica: &mut LockGuard<'_, Replica>,
        offsets: Range<Offset>,
        reader: &FetchOrigin,
        limits: FetchLimits,
        attempt: FetchAttempt,
    ) -> Result<Result<LocatedRecords, ReadError>, CacheMiss> {
        let is_read_committed =
            matches!(reader, FetchOrigin::Consumer { isolation: IsolationLevel::ReadCommitted, .. });
        let records = match self.read(replica, offsets.start, offsets.end, limits, attempt)? {
            Ok(Some(records)) if is_read_committed => records,
            other => return Ok(other.map(|records| LocatedRecords { records, ..LocatedRecords::default() })),
        };
        let collect = || replica.log.aborted_transactions(offsets.start..records.next_offset);
        Ok(match if attempt == FetchAttempt::Blocking { collect() } else { disk::cached_only(collect)? } {
            Ok(aborted) => {
                sometimes!(!aborted.is_empty(), "a read_committed fetch returned an aborted transaction");
                let aborted_transactions =
                    aborted.iter().map(|entry| (entry.producer_id, entry.first_offset)).collect();
                Ok(LocatedRecords { records: Some(records), aborted_transactions })
            }
            Err(cause) => {
                self.fail(replica, &cause);
                Err(cause.into())
            }
        })
    }

    fn read(
        &self,
        replica: &mut LockGuard<'_, Replica>,
        from: Offset,
        max_offset: Offset,
        limits: FetchLimits,
        attempt: FetchAttempt,
    ) -> Result<Result<Option<LogSlice>, ReadError>, CacheMiss> {
        let bytes_max = if buggify!("single-batch-fetch") { limits.bytes_max.min(1) } else { limits.bytes_max };
        let read = || replica.log.read(from, max_offset, bytes_max, limits.at_least_one);
        Ok(match if attempt == FetchAttempt::Blocking { read() } else { disk::cached_only(read)? } {
            Ok(found) => Ok((!found.slice.is_empty()).then_some(found)),
            Err(ReadError::Log(cause)) => {
                self.fail(replica, &cause);
                // The corrupt header may belong to a later batch.
                match cause.is_corruption().then(|| replica.log.read_one(from, max_offset)) {
                    Some(Ok(Some(first))) => {
                        Ok((limits.at_least_one || first.slice.length <= bytes_max as u64).then_some(first))
                    }
                    _ => Err(cause.into()),
                }
            }
            Err(error) => Err(error),
        })
    }

    /// Registers a delayed fetch that waits until the reader's maximum offset is no longer `max_offset`. The fetch is
    /// notified immediately if that offset has already changed, or if the fetch would now be rejected.
    pub fn delay_fetch(
        &self,
        wait: &Arc<DelayedFetch>,
        position: &FetchPosition,
        reader: &FetchOrigin,
        max_offset: Offset,
    ) {
        let mut replica = self.replica.lock();
        let high_watermark = replica.state.high_watermark();
        let last_stable_offset = replica.fetchable_stable_offset();
        let is_valid = replica.state.check_position(position, reader).is_ok() && !replica.turns_away(position, reader);
        if !is_valid || replica.state.upper_bound(reader, last_stable_offset) != max_offset {
            wait.notify();
            return;
        }
        match reader {
            FetchOrigin::Consumer { .. } => replica.purgatory.add_consumer(wait),
            FetchOrigin::Follower(fetch)
                if replica.loads.get(&fetch.follower) == Some(&FollowerPrefetch::Completed) =>
            {
                wait.notify()
            }
            FetchOrigin::Follower(fetch) => {
                replica.purgatory.add_follower(wait, fetch.high_watermark);
                replica.purgatory.notify_followers_behind(high_watermark);
            }
        }
    }

    /// Looks up an offset (`Partition.fetchOffsetForTimestamp`). Returns `None` if no record matches the timestamp.
    ///
    /// A new leader whose high watermark may be behind the previous leader's does not return the latest offset to
    /// clients, so that the offset never appears to decrease (KIP-207).
    ///
    /// # Errors
    /// A [`FetchRejection`], or an I/O error.
    pub async fn list_offset(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        spec: OffsetSpec,
        origin: LookupOrigin,
    ) -> Result<Option<ListedOffset>, FetchError> {
        let found = match spec {
            OffsetSpec::Earliest | OffsetSpec::Latest => None,
            OffsetSpec::MaxTimestamp => self.find_timestamp(current_leader_epoch, None).await?,
            OffsetSpec::AtTimestamp(timestamp) => self.find_timestamp(current_leader_epoch, Some(timestamp)).await?,
        };
        let replica = self.replica.lock();
        replica.state.check_epoch(current_leader_epoch, true)?;
        let high_watermark = replica.state.high_watermark();
        let log_end_offset = replica.state.log_end_offset();
        let last_fetchable = match origin {
            LookupOrigin::Replica => log_end_offset,
            LookupOrigin::Client(IsolationLevel::ReadUncommitted) => high_watermark,
            LookupOrigin::Client(IsolationLevel::ReadCommitted) => {
                replica.log.check_not_read_only().map_err(ReadError::Log)?;
                replica.log.last_stable_offset(high_watermark)
            }
        };
        let stale = matches!(origin, LookupOrigin::Client(_)) && replica.state.has_stale_high_watermark();
        sometimes!(stale, "client listed offsets on a leader with a stale high watermark");
        match spec {
            OffsetSpec::Earliest => {
                let offset = match origin {
                    LookupOrigin::Replica => replica.log.log_start_offset(),
                    LookupOrigin::Client(_) => replica.earliest_offset(),
                };
                let leader_epoch = replica.log.epoch_for(offset);
                return Ok(Some(ListedOffset { offset, timestamp: None, leader_epoch }));
            }
            OffsetSpec::Latest if stale => {
                return Err(FetchRejection::OffsetNotAvailable { offset: log_end_offset, high_watermark }.into());
            }
            OffsetSpec::Latest => {
                let leader_epoch = Some(replica.state.leader_epoch());
                return Ok(Some(ListedOffset { offset: last_fetchable, timestamp: None, leader_epoch }));
            }
            OffsetSpec::MaxTimestamp | OffsetSpec::AtTimestamp(_) => {}
        }
        let Some(TimestampAndOffset { offset, timestamp, leader_epoch }) = found else { return Ok(None) };
        if offset < last_fetchable {
            return Ok(Some(ListedOffset { offset, timestamp: Some(timestamp), leader_epoch: Some(leader_epoch) }));
        }
        if stale { Err(FetchRejection::OffsetNotAvailable { offset, high_watermark }.into()) } else { Ok(None) }
    }

    /// Finds the first record at or after `timestamp`, or the one with the largest timestamp for `None`. Runs on a disk
    /// thread.
    async fn find_timestamp(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        timestamp: Option<WallMillis>,
    ) -> Result<Option<TimestampAndOffset>, FetchError> {
        let prepare = || {
            let replica @ Replica { state, log, .. } = &*self.replica.lock();
            state.check_epoch(current_leader_epoch, true)?;
            let lookup = match timestamp {
                Some(timestamp) => Ok(log.timestamp_lookup(timestamp, state.log_end_offset())),
                None => log.max_timestamp_lookup(state.log_end_offset()),
            };
            Ok::<_, FetchRejection>((lookup, replica.log_generation()))
        };
        let (lookup, generation) = disk::prefetch(DiskWork::Read, prepare).await.unwrap_or_else(prepare)?;
        let mut step = lookup.map(ControlFlow::Continue);
        // Each step is queued separately, so a long search delays other work by only one step and is cancelled with its
        // request.
        let found = loop {
            match step {
                Ok(ControlFlow::Continue(lookup)) => {
                    step = self.on_disk_thread(DiskWork::Scan, move || lookup.step()).await?
                }
                Ok(ControlFlow::Break(found)) => break Ok(found),
                Err(error) => break Err(error),
            }
        };
        match found {
            Ok(found) if self.replica.lock().log_generation() == generation => Ok(found),
            Err(error) if self.on_read_error(&error, generation) => Err(ReadError::Log(error).into()),
            // The log was truncated or moved; clients retry after this error.
            _ => Err(FetchRejection::NotLeader.into()),
        }
    }

    /// Returns the producer state at the log end offset (`UnifiedLog.activeProducers`). Followers also serve this.
    ///
    /// # Errors
    /// If the log is offline.
    pub fn producers(&self) -> Result<Vec<(ProducerId, ProducerEntry)>, FetchRejection> {
        let replica = self.replica.lock();
        replica.state.check_epoch(None, false)?;
        Ok(replica.log.producers().iter().map(|(producer_id, entry)| (producer_id, *entry)).collect())
    }

    /// Returns the leader's end offset for `leader_epoch`, or for the largest epoch below it
    /// (`Partition.lastOffsetForLeaderEpoch`). Returns `None` if the end offset is undefined.
    ///
    /// # Errors
    /// See [`FetchRejection`].
    pub fn end_offset_for_epoch(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        leader_epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, FetchRejection> {
        let replica = self.replica.lock();
        replica.state.check_epoch(current_leader_epoch, true)?;
        Ok(epoch_end(&replica.log, leader_epoch))
    }
}

impl Replica {
    /// Returns the last stable offset for a fetch.
    pub(super) fn fetchable_stable_offset(&self) -> Offset {
        let high_watermark = self.state.high_watermark();
        let stable = self.log.last_stable_offset(high_watermark);
        mutated!(
            "lso-off-by-one",
            stable,
            match (stable < high_watermark).then(|| self.log.read_one(stable, high_watermark)) {
                Some(Ok(Some(batch))) => batch.next_offset,
                _ => stable,
            }
        )
    }
}

/// Returns the end offset of `leader_epoch` in `log`, or of the largest epoch below it.
pub(super) fn epoch_end(log: &storage::Log, leader_epoch: LeaderEpoch) -> Option<EpochEnd> {
    log.end_offset_for(leader_epoch).map(|end| EpochEnd { leader_epoch: end.leader_epoch, end_offset: end.end_offset })
}
