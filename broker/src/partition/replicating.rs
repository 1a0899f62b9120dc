//! Follower replication: the fetch position, appends of the leader's batches, and truncation.
//!
//! Each operation rechecks the role and the position under the lock, because either may change while a fetch is in
//! flight. `replication::truncation` decides where to truncate a diverging log. Driven by `replication::fetcher`.

use super::Partition;
use super::failure::shows_cleaning;
use super::fetching::epoch_end;
use super::flushing::PendingFlush;
use super::quarantine::QuarantineCause;
use super::state::{EpochEnd, FollowerPosition, ReplicaRole, Truncation};
use crate::event::ReplicaEvent;
use protocol::error_code::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use protocol::record_batch::{BatchError, BatchHeader, batches};
use runtime::{mutated, observe, sometimes, task};
use std::sync::Arc;
use storage::{AppendError, LogError};

/// One partition's data in the leader's fetch response.
#[derive(Clone, Copy, Debug)]
pub struct LeaderData<'a> {
    /// Complete batches starting at the fetch offset, possibly followed by a partial batch.
    pub records: &'a [u8],
    /// The offset below which the leader reports all records as committed.
    pub high_watermark: Offset,
    /// The first offset that the leader still retains.
    pub log_start_offset: Offset,
}

/// The result of applying a fetch response on a follower.
#[derive(Debug, Default)]
pub struct ReplicationResult {
    /// Whether the response was used. False if the replica's role, epoch or position changed after the request.
    pub is_current: bool,
    /// The flush to await before the next fetch reports the records as replicated (`flush.messages`).
    pub flush: Option<PendingFlush>,
    /// The sync of a truncation, which must complete before the next append.
    pub pending_sync: Option<task::JoinHandle<()>>,
}

/// The reason why a follower append failed. Fetching again may succeed, unless the disk failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FollowerAppendError {
    /// The first batch has a later leader epoch than the fetch request. The sender lost leadership while it was reading
    /// the segment, and has since truncated and rewritten it (KAFKA-18723).
    #[error("received a batch of leader epoch {received} for a fetch in leader epoch {requested}")]
    LaterEpoch {
        /// The leader epoch of the fetch request.
        requested: LeaderEpoch,
        /// The leader epoch of the batch.
        received: LeaderEpoch,
    },
    /// A batch follows a gap of more offsets than a segment can span, above the leader's high watermark. Compaction
    /// leaves no such gap, so its base offset is corrupt.
    #[error("received a batch at offset {received} instead of {expected}: the leader's log is corrupt")]
    OffsetOverflow {
        /// The offset after the previous batch.
        expected: Offset,
        /// The base offset of the batch.
        received: Offset,
    },
    /// The log rejected the batch, or failed.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The log failed.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl FollowerAppendError {
    /// Returns the corresponding Kafka error code.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::LaterEpoch { .. } | Self::OffsetOverflow { .. } => ErrorCode::CorruptMessage,
            Self::Append(error) => error.error_code(),
            Self::Log(error) => error.error_code(),
        }
    }
}

/// The view of the follower's log from which a truncation is computed.
pub struct TruncationView<'a> {
    /// The follower's fetch offset, which is the log end offset unless it fetches records again.
    pub log_end_offset: Offset,
    log: &'a storage::Log,
}

impl TruncationView<'_> {
    /// Returns the local end offset of `leader_epoch`, or of the largest epoch below it.
    pub fn epoch_end(&self, leader_epoch: LeaderEpoch) -> Option<EpochEnd> {
        epoch_end(self.log, leader_epoch)
    }
}

impl super::Replica {
    /// See [`Partition::follower_position`].
    pub(super) fn follower_position(&self, leader_epoch: LeaderEpoch) -> Option<FollowerPosition> {
        let is_follower =
            matches!(self.state.role(), ReplicaRole::Follower) && self.state.leader_epoch() == leader_epoch;
        let fetch_offset = fetch_offset(self);
        let is_refetch = self.log.first_gap().is_some() || batch_to_confirm(self).is_some();
        is_follower.then(|| FollowerPosition {
            leader_epoch,
            fetch_offset,
            last_fetched_epoch: match is_refetch {
                true => self.log.epoch_for(fetch_offset.plus(-1)),
                false => self.log.latest_epoch(),
            },
            log_start_offset: self.state.log_start_offset(),
            high_watermark: self.state.high_watermark(),
        })
    }
}

impl Partition {
    /// Returns the position of the next fetch, or `None` unless this replica is a follower in `leader_epoch`.
    pub fn follower_position(&self, leader_epoch: LeaderEpoch) -> Option<FollowerPosition> {
        self.replica.lock().follower_position(leader_epoch)
    }

    /// Checks the log after the leader had the fetch offset but did not know the last fetched epoch. If that epoch is
    /// later than the current leader epoch, no leader ever wrote it, so the log is corrupt.
    pub fn check_last_epoch(&self, position: &FollowerPosition) {
        if let Some(last) = position
            .last_fetched_epoch
            .filter(|last| mutated!("corrupt-epoch-is-trusted", *last > position.leader_epoch, false))
        {
            let what =
                format!("log ends in leader epoch {last}, but the current leader epoch is {}", position.leader_epoch);
            self.on_failure(&corrupt_epoch_error(self, what));
        }
    }

    /// Appends the leader's response to a fetch from `position` (`ReplicaFetcherThread.processPartitionData`), up to
    /// the first batch of a later leader epoch.
    ///
    /// # Errors
    /// If the batches are invalid or do not continue the log, in which case fetching again may succeed; or if the disk
    /// fails, which takes the replica offline.
    pub fn append_as_follower(
        self: &Arc<Self>,
        position: &FollowerPosition,
        data: &LeaderData<'_>,
    ) -> Result<ReplicationResult, FollowerAppendError> {
        let mut replica = self.replica.lock();
        if !is_current(&replica, position) {
            sometimes!(true, "follower discarded a stale fetch response");
            return Ok(ReplicationResult::default());
        }
        if self.close_gap(&mut replica, data) {
            return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() });
        }
        let records = appendable(data, position)?;
        if let Some(own) = batch_to_confirm(&replica) {
            match is_same_batch(&own, records, data.high_watermark) {
                Some(true) => replica.log.confirm_last_batch(),
                Some(false) => {
                    drop(replica);
                    return Ok(self.truncate(position, None, |_| Truncation::To(own.base_offset))?);
                }
                None => {}
            }
            return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() });
        }
        replica.check_not_frozen()?;
        replica.agreed_epoch = Some(position.leader_epoch);
        let before = replica.log.log_end_offset();
        if !records.is_empty()
            && let Err(error) = replica.log.append_as_follower(records)
        {
            match &error {
                AppendError::Log(cause) => self.on_append_error(&mut replica, cause),
                AppendError::Invalid(BatchError::BadCrc { .. }) => {
                    observe::emit(|| ReplicaEvent::CorruptBatch { partition: self.id });
                }
                // A leader's epochs never decrease, so the last local batch must be corrupt.
                AppendError::LeaderEpochDecreased { .. } => {
                    self.fail(&mut replica, &corrupt_epoch_error(self, error.to_string()));
                }
                AppendError::Producer(_) | AppendError::TooLarge { .. } | AppendError::Invalid(_) => {}
            }
            return Err(error.into());
        }
        self.traffic.replication_bytes_in.add(records.len() as u64);
        let log_end_offset = replica.log.log_end_offset();
        if replica.state.on_follower_append(log_end_offset, data.high_watermark).is_some() {
            self.on_high_watermark_raised(&mut replica);
        }
        // The leader's log start offset is below its high watermark, but this log may end before both.
        let start = data.log_start_offset.min(replica.state.log_end_offset());
        if start > replica.state.log_start_offset() {
            replica.log.set_log_start_offset(start).inspect_err(|error| self.fail(&mut replica, error))?;
            replica.state.on_log_start(start);
        }
        Ok(ReplicationResult {
            is_current: true,
            flush: self.flush_if_needed(&mut replica, before),
            pending_sync: None,
        })
    }

    /// Advances the log start offset to `leader_start` if that is past the first gap, because the leader has deleted
    /// the missing records. Returns whether the gap was skipped.
    ///
    /// # Errors
    /// If the disk fails, which takes the replica offline.
    pub fn skip_deleted_gap(&self, position: &FollowerPosition, leader_start: Offset) -> Result<bool, LogError> {
        let mut replica = self.replica.lock();
        let is_behind = replica.log.first_gap().is_some_and(|gap| gap.to <= leader_start);
        if !is_current(&replica, position) || !is_behind || leader_start >= replica.state.log_end_offset() {
            return Ok(false);
        }
        replica.log.set_log_start_offset(leader_start).inspect_err(|error| self.fail(&mut replica, error))?;
        replica.state.on_log_start(leader_start);
        Ok(true)
    }

    /// Truncates the log at the divergence that the leader reported for a fetch from `position`
    /// (`AbstractFetcherThread.truncateOnFetchResponse`). The leader's high watermark and log start offset arrive with
    /// the next fetch. Records that may have been acknowledged are quarantined first, and a later call truncates them.
    /// `leader_end` is the leader's log end offset, if the caller has looked it up.
    ///
    /// # Errors
    /// If the disk fails, which takes the replica offline.
    pub fn truncate(
        self: &Arc<Self>,
        position: &FollowerPosition,
        leader_end: Option<Offset>,
        decide: impl FnOnce(&TruncationView<'_>) -> Truncation,
    ) -> Result<ReplicationResult, LogError> {
        let mut replica = self.replica.lock();
        if !is_current(&replica, position) {
            return Ok(ReplicationResult::default());
        }
        let truncation = decide(&TruncationView { log_end_offset: fetch_offset(&replica), log: &replica.log });
        let has_records = replica.log.size() > 0;
        if let Some((from, cause)) = self.records_to_quarantine(&replica, truncation, leader_end)
            && self.start_quarantine(&mut replica, from, cause)
        {
            return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() });
        }
        let high_watermark = replica.state.high_watermark();
        if !matches!(truncation, Truncation::None) {
            replica.check_not_frozen()?;
            replica.truncations += 1;
        }
        // Skipping a deleted gap raises the high watermark over batches that no leader has compared with its own.
        let is_verified = replica.agreed_epoch.is_some() || replica.log.gaps().iter().all(|gap| gap.is_accepted);
        let done = match truncation {
            Truncation::None => return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() }),
            Truncation::To(offset) => {
                replica.log.truncate_to(mutated!("truncate-to-hw", offset, offset.min(high_watermark)))
            }
            // The replica may be elected before the leader sends its producer state, so keep the state of committed
            // batches. After an unclean election that is unsafe: the leader may have had other batches at these
            // offsets.
            Truncation::RestartAt(offset)
                if offset <= high_watermark && is_verified && !self.may_be_last_copy(&replica) =>
            {
                let producers = replica.log.producers().below(offset);
                replica.log.truncate_fully_with_producers(producers)
            }
            Truncation::RestartAt(offset) => replica.log.truncate_fully_and_start_at(offset),
        };
        let durable = done.inspect_err(|error| self.fail(&mut replica, error))?;
        let (start, truncated_to) = (replica.log.log_start_offset(), replica.log.log_end_offset());
        match truncation {
            Truncation::RestartAt(_) => {
                runtime::reachable!("follower restarted its log at the leader's log start offset");
                replica.state.on_restarted_at(truncated_to);
            }
            Truncation::To(_) | Truncation::None => replica.state.on_truncated(start, truncated_to),
        }
        replica.log.release_transactions(high_watermark.min(truncated_to));
        if has_records && truncated_to < high_watermark {
            tracing::warn!(partition = %self.id, %truncated_to, %high_watermark, "follower truncated below the high watermark");
        }
        observe::emit(|| ReplicaEvent::Diverged {
            partition: self.id,
            leader_epoch: position.leader_epoch,
            truncated_to,
        });
        replica.wake_all_fetches();
        let pending_sync = (!durable.is_done()).then(|| self.spawn_sync(&mut replica, durable));
        Ok(ReplicationResult { is_current: true, flush: None, pending_sync })
    }

    /// Returns the offset from which a truncation removes records and why they may have been acknowledged, if they may.
    fn records_to_quarantine(
        &self,
        replica: &super::Replica,
        truncation: Truncation,
        leader_end: Option<Offset>,
    ) -> Option<(Offset, QuarantineCause)> {
        let (from, is_past_gap) = match truncation {
            Truncation::To(offset) => (offset, false),
            // Records that the leader has deleted are not quarantined. Later records exist only if this log has a gap,
            // at which the high watermark stops although they may be committed.
            Truncation::RestartAt(offset) => (offset, replica.log.is_missing_records()),
            Truncation::None => return None,
        };
        let cause = if from < replica.state.high_watermark() || self.may_be_last_copy(replica) {
            QuarantineCause::Divergence
        } else if !is_past_gap {
            return None;
        } else if leader_end.is_some_and(|end| end >= replica.state.log_end_offset()) {
            QuarantineCause::Gap
        } else {
            QuarantineCause::Divergence
        };
        // An empty log's high watermark is its start offset, and the log restarts below it if the leader's log starts
        // inside a batch.
        (replica.log.size() > 0).then_some((from, cause))
    }
}

/// Builds the error for a batch with a corrupt leader epoch. The CRC does not cover the epoch (`DefaultRecordBatch`),
/// so only a comparison with the leader's log detects it. Kafka's `LeaderEpochFileCache` trusts the epoch, and if the
/// leader does not know it, `Partition.readRecords` fails every fetch with `OFFSET_OUT_OF_RANGE`.
fn corrupt_epoch_error(partition: &Partition, reason: String) -> LogError {
    LogError::Malformed { path: partition.directory_name(), reason }
}

/// Returns the batches before the first one of a later leader epoch. Rejects a base offset that is far too high.
fn appendable<'a>(data: &LeaderData<'a>, position: &FollowerPosition) -> Result<&'a [u8], FollowerAppendError> {
    let (records, requested) = (data.records, position.leader_epoch);
    let (mut size, mut expected) = (0, position.fetch_offset);
    for batch in batches(records) {
        // Leave a malformed batch to the log, which reports the precise error.
        let Ok((header, _)) = batch else { break };
        if header.leader_epoch > requested {
            runtime::reachable!("deposed leader sent a batch of a later leader epoch");
            let received = header.leader_epoch;
            return if size > 0 {
                Ok(&records[..size])
            } else {
                Err(FollowerAppendError::LaterEpoch { requested, received })
            };
        }
        if header.base_offset > data.high_watermark.max(expected.plus(i64::from(i32::MAX))) {
            return Err(FollowerAppendError::OffsetOverflow { expected, received: header.base_offset });
        }
        (size, expected) = (size + header.size(), expected.max(header.next_offset()));
    }
    Ok(records)
}

/// Returns whether the replica is still a follower at the leader epoch and fetch offset of the request.
pub(super) fn is_current(replica: &super::Replica, position: &FollowerPosition) -> bool {
    let state = &replica.state;
    matches!(state.role(), ReplicaRole::Follower)
        && state.leader_epoch() == position.leader_epoch
        && fetch_offset(replica) == position.fetch_offset
}

/// Returns the last batch if the follower must fetch it again, to compare it with the leader's. A batch whose leader
/// epoch has risen by a flipped bit could pass for the leader's batch of that epoch, and hide a divergence.
/// [`Partition::check_last_epoch`] handles an epoch that has not begun yet.
fn batch_to_confirm(replica: &super::Replica) -> Option<BatchHeader> {
    let batch = replica.log.unconfirmed_batch()?;
    (batch.leader_epoch <= replica.state.leader_epoch() && !replica.log.is_missing_records()).then_some(batch)
}

/// Returns whether the leader's `records` start with `own`, or `None` if the leader has withheld them, as it does when
/// it is throttled. A batch that the leader has compacted or lost counts as the same.
fn is_same_batch(own: &BatchHeader, records: &[u8], high_watermark: Offset) -> Option<bool> {
    match batches(records).next() {
        Some(Ok((header, batch))) => Some(header == *own || shows_cleaning(batch, own.base_offset)),
        Some(Err(_)) => None,
        None => (high_watermark <= own.base_offset).then_some(false),
    }
}

/// Returns the follower's next fetch offset: the log end offset, or the start of the first gap or of an unconfirmed
/// batch.
fn fetch_offset(replica: &super::Replica) -> Offset {
    let end = batch_to_confirm(replica).map_or(replica.state.log_end_offset(), |batch| batch.base_offset);
    replica.log.first_gap().map_or(end, |gap| gap.from.min(end))
}
