//! Offset lookups, for ListOffsets and OffsetForLeaderEpoch.
//!
//! A new leader's high watermark may be behind the previous leader's. Until it has caught up, clients get
//! `OFFSET_NOT_AVAILABLE` for what may be above it, so that an offset never appears to decrease (KIP-207).

use super::fetching::{FetchError, epoch_end};
use super::{Partition, Replica};
use crate::partition::activity::LogGeneration;
use crate::partition::position::{EpochEnd, IsolationLevel};
use crate::partition::rejection::FetchRejection;
use protocol::ids::{LeaderEpoch, Offset, WallMillis};
use runtime::disk::DiskWork;
use runtime::time::{self, Instant};
use runtime::{disk, mutant, sometimes};
use std::ops::ControlFlow;
use std::time::Duration;
use storage::log::{TimestampAndOffset, TimestampLookup};
use storage::{Log, LogError, ReadError};

/// How long a request waits for the object store, and holds up the later responses on its connection. Its downloads go on,
/// so a retry gets further.
pub const REMOTE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The offset that a ListOffsets request looks up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset (-2). Only a client sees the remote tier.
    Earliest,
    /// The local start offset (-4, KIP-405).
    EarliestLocal,
    /// The last offset in the remote tier (-5, KIP-1005).
    LatestTiered,
    /// The first offset that is yet to be copied to it (-6, KIP-1023).
    EarliestPendingUpload,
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
    /// A debugging tool, which sees as much as a replica, and which followers answer too.
    Debugger,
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

impl Partition {
    /// Looks up an offset (`Partition.fetchOffsetForTimestamp`). Returns `None` if no record matches the timestamp.
    ///
    /// # Errors
    /// A [`FetchRejection`], or an I/O error.
    pub async fn list_offset(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        spec: OffsetSpec,
        origin: LookupOrigin,
    ) -> Result<Option<ListedOffset>, FetchError> {
        self.list_offset_until(current_leader_epoch, spec, origin, time::now() + REMOTE_WAIT_MAX).await
    }

    /// Like [`Self::list_offset`], but waits for the object store only until `deadline`.
    ///
    /// # Errors
    /// A [`FetchRejection`], or an I/O error.
    pub async fn list_offset_until(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        spec: OffsetSpec,
        origin: LookupOrigin,
        deadline: Instant,
    ) -> Result<Option<ListedOffset>, FetchError> {
        let sees_remote_tier = || matches!(origin, LookupOrigin::Client(_)) && self.summary().is_tiered();
        let needs_manifest = match spec {
            OffsetSpec::Latest | OffsetSpec::EarliestLocal => false,
            OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload => true,
            OffsetSpec::Earliest | OffsetSpec::MaxTimestamp | OffsetSpec::AtTimestamp(_) => {
                self.summary().log_start_offset == Offset::UNKNOWN
            }
        };
        if needs_manifest && sees_remote_tier() {
            self.wait_for_manifest(deadline).await;
        } else if needs_manifest && matches!(origin, LookupOrigin::Client(_)) {
            self.lock()?.check_nothing_forgotten(current_leader_epoch, origin)?;
        }

        let timestamp = match spec {
            OffsetSpec::EarliestLocal => {
                return self.lock()?.list_earliest_local(current_leader_epoch, origin).map(Some);
            }
            OffsetSpec::LatestTiered | OffsetSpec::EarliestPendingUpload => {
                return self.lock()?.list_remote_end(current_leader_epoch, spec, origin);
            }
            OffsetSpec::Earliest => return self.lock()?.list_earliest(current_leader_epoch, origin).map(Some),
            OffsetSpec::Latest => return self.lock()?.list_latest(current_leader_epoch, origin).map(Some),
            OffsetSpec::MaxTimestamp => None,
            OffsetSpec::AtTimestamp(timestamp) => Some(timestamp),
        };
        let mut found = self.find_timestamp(current_leader_epoch, timestamp, origin).await?;
        if sees_remote_tier() {
            found = Box::pin(self.search_remote(timestamp, found, deadline)).await?;
        }

        let replica = self.lock()?;
        let visible_end = replica.check_lookup(current_leader_epoch, origin)?;
        let visible = found.filter(|found| found.offset < visible_end);
        let Some(TimestampAndOffset { offset, timestamp, leader_epoch }) = visible else {
            replica.check_high_watermark_is_current(visible_end, origin)?;
            return Ok(None);
        };
        Ok(Some(ListedOffset { offset, timestamp: Some(timestamp), leader_epoch: Some(leader_epoch) }))
    }

    /// Finds the first record at or after `timestamp`, or the one with the largest timestamp for `None`.
    async fn find_timestamp(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        timestamp: Option<WallMillis>,
        origin: LookupOrigin,
    ) -> Result<Option<TimestampAndOffset>, FetchError> {
        let mut all_segments = false;
        loop {
            let prepare = || {
                let Replica { state, log, activity, .. } = &*self.lock()?;
                state.check_epoch(current_leader_epoch, origin != LookupOrigin::Debugger)?;
                let lookup = prepare_lookup(log, timestamp, state.log_end_offset(), all_segments);
                Ok::<_, FetchError>((lookup, activity.generation()))
            };
            let (lookup, generation) = disk::prefetch(DiskWork::Read, prepare).await.unwrap_or_else(prepare)?;
            let is_partial = lookup.as_ref().is_ok_and(TimestampLookup::is_partial);

            let found = self.run_lookup(lookup, generation).await?;
            if found.is_some() || !is_partial {
                return Ok(found);
            }
            all_segments = true;
        }
    }

    /// Runs a lookup on a disk thread. `generation` is that of the log when the lookup was prepared.
    async fn run_lookup(
        &self,
        lookup: Result<TimestampLookup, LogError>,
        generation: LogGeneration,
    ) -> Result<Option<TimestampAndOffset>, FetchError> {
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
            Ok(found) if self.lock()?.activity.generation() == generation => Ok(found),
            Err(error) if self.on_read_error(&error, generation) => Err(ReadError::Log(error).into()),
            // The log was truncated or moved; clients retry after this error.
            _ => Err(FetchRejection::NotLeader.into()),
        }
    }
}

/// Prepares a lookup by timestamp, or of the largest timestamp for `None`. The first segment that reaches a timestamp
/// nearly always has the record, so `all_segments` is for a second attempt.
fn prepare_lookup(
    log: &Log,
    timestamp: Option<WallMillis>,
    bound: Offset,
    all_segments: bool,
) -> Result<TimestampLookup, LogError> {
    match timestamp {
        Some(timestamp) if all_segments => Ok(log.timestamp_lookup(timestamp, bound)),
        Some(timestamp) => Ok(log.first_segment_lookup(timestamp, bound)),
        None => log.max_timestamp_lookup(bound),
    }
}

impl Replica {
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
        self.state.check_epoch(current_leader_epoch, true)?;
        self.check_epoch_is_known(leader_epoch)?;
        Ok(self.remote_epoch_end(leader_epoch).or_else(|| epoch_end(&self.log, leader_epoch)))
    }

    /// Looks up [`OffsetSpec::Earliest`].
    ///
    /// # Errors
    /// If this replica is not the leader in that epoch, or has yet to read the manifest of a tiered partition.
    pub fn list_earliest(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        origin: LookupOrigin,
    ) -> Result<ListedOffset, FetchError> {
        let local = self.list_earliest_local(current_leader_epoch, origin)?;
        if !self.is_tiered() || !matches!(origin, LookupOrigin::Client(_)) {
            return Ok(local);
        }
        Ok(self.listed(self.log_start_offset().ok_or(FetchRejection::RemoteUnavailable)?))
    }

    /// Fails if the answer may be among the [forgotten records](Self::forgotten_offsets), which a client would then skip.
    fn check_nothing_forgotten(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        origin: LookupOrigin,
    ) -> Result<(), FetchError> {
        if self.forgotten_offsets().is_none() {
            return Ok(());
        }
        self.check_lookup(current_leader_epoch, origin)?;
        Err(FetchRejection::RemoteUnavailable.into())
    }

    /// Looks up [`OffsetSpec::LatestTiered`] or [`OffsetSpec::EarliestPendingUpload`] (`UnifiedLog.fetchOffsetByTimestamp`).
    fn list_remote_end(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        spec: OffsetSpec,
        origin: LookupOrigin,
    ) -> Result<Option<ListedOffset>, FetchError> {
        // Only a replica that could return the latest offset may say that there is no tiered one.
        self.list_latest(current_leader_epoch, origin)?;
        let offset = match self.tier() {
            Some(tier) if spec == OffsetSpec::EarliestPendingUpload => Some(tier.end_offset()),
            Some(tier) => tier.objects_from(Offset::ZERO).last().map(|last| last.end_offset.plus(-1)),
            None => None,
        };
        Ok(offset.map(|offset| self.listed(offset)))
    }

    fn listed(&self, offset: Offset) -> ListedOffset {
        let leader_epoch = self.log.epoch_for(offset).or_else(|| self.tier()?.epochs().epoch_for(offset));
        ListedOffset { offset, timestamp: None, leader_epoch }
    }

    fn list_earliest_local(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        origin: LookupOrigin,
    ) -> Result<ListedOffset, FetchError> {
        self.check_lookup(current_leader_epoch, origin)?;
        let offset = match origin {
            LookupOrigin::Replica | LookupOrigin::Debugger => self.log.log_start_offset(),
            LookupOrigin::Client(_) => self.earliest_local_offset(),
        };
        Ok(self.listed(offset))
    }

    /// Looks up [`OffsetSpec::Latest`].
    ///
    /// # Errors
    /// If this replica is not the leader in that epoch, or a client asks while its high watermark may be behind.
    pub fn list_latest(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        origin: LookupOrigin,
    ) -> Result<ListedOffset, FetchError> {
        let offset = self.check_lookup(current_leader_epoch, origin)?;
        self.check_high_watermark_is_current(self.state.log_end_offset(), origin)?;
        Ok(ListedOffset { offset, timestamp: None, leader_epoch: Some(self.state.leader_epoch()) })
    }

    /// Checks that this replica may answer, and returns the offset after the last record that `origin` may see.
    #[mutant("follower-refuses-debugger", origin != LookupOrigin::Debugger => true)]
    fn check_lookup(
        &self,
        current_leader_epoch: Option<LeaderEpoch>,
        origin: LookupOrigin,
    ) -> Result<Offset, FetchError> {
        let leader_only = origin != LookupOrigin::Debugger;
        self.state.check_epoch(current_leader_epoch, leader_only)?;
        let high_watermark = self.state.high_watermark();
        let LookupOrigin::Client(isolation) = origin else { return Ok(self.state.log_end_offset()) };
        sometimes!(
            self.state.has_stale_high_watermark(),
            "client listed offsets on a leader with a stale high watermark"
        );
        match isolation {
            IsolationLevel::ReadUncommitted => Ok(high_watermark),
            IsolationLevel::ReadCommitted => {
                self.log.check_not_read_only().map_err(ReadError::Log)?;
                Ok(self.log.last_stable_offset(high_watermark))
            }
        }
    }

    #[mutant("new-leader-lists-stale-offset", self.state.has_stale_high_watermark() => false)]
    fn check_high_watermark_is_current(&self, offset: Offset, origin: LookupOrigin) -> Result<(), FetchRejection> {
        if matches!(origin, LookupOrigin::Client(_)) && self.state.has_stale_high_watermark() {
            return Err(FetchRejection::OffsetNotAvailable { offset, high_watermark: self.state.high_watermark() });
        }
        Ok(())
    }
}
