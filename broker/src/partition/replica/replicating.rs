//! Follower replication: the fetch position, appends of the leader's batches, and truncation.
//!
//! Each operation rechecks the role and the position under the lock, because either may change while a fetch is in
//! flight. `replication::truncation` decides where to truncate a diverging log. Driven by `replication::fetcher`.

use super::Replica;
use super::fetching::epoch_end;
use super::flushing::PendingFlush;
use crate::event::{ReplicaEvent, TruncationCause, TruncationReason};
use crate::partition::position::{EpochEnd, FollowerPosition, Truncation};
use crate::partition::state::ReplicaRole;
use protocol::error_code::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use protocol::internal::{CompactionState, LogStart};
use protocol::record_batch::{BatchError, batches};
use runtime::{mutant, observe, reachable, sometimes, task};
use storage::{AppendError, LogError, StrayKind};

/// One partition's data in the leader's fetch response.
#[derive(Clone, Copy, Debug)]
pub struct LeaderData<'a> {
    /// Complete batches starting at the fetch offset, possibly followed by a partial batch.
    pub records: &'a [u8],
    /// The offset below which the leader reports all records as committed.
    pub high_watermark: Offset,
    /// The first offset in the leader's local log.
    pub log_start_offset: Offset,
    /// The start of its log, if the records up to that offset are offloaded.
    pub offloaded_start: Option<LogStart>,
    /// What compaction has removed from the leader's log.
    pub compaction: CompactionState,
    /// The leader's log end offset, if it asks this follower to sync.
    pub sync_request: Option<Offset>,
    /// Whether the leader has yet to compare its log with the object store.
    pub awaits_store: bool,
}

/// The result of applying a fetch response on a follower.
#[derive(Debug, Default)]
pub struct ReplicationResult {
    /// Whether the response was used. False if the replica's role, epoch or position changed after the request.
    pub is_current: bool,
    /// The flush to await before the next fetch reports the records as replicated.
    pub flush: Option<PendingFlush>,
    /// The sync of a truncation, until which the replica neither fetches nor appends.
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
    /// The log is read-only or outdated, and accepts no batches until it is rebuilt.
    #[error("the log is being rebuilt")]
    Rebuilding,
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
            Self::Rebuilding => ErrorCode::KafkaStorageError,
            Self::Append(error) => error.error_code(),
            Self::Log(error) => error.error_code(),
        }
    }
}

/// The view of the follower's log from which a truncation is computed.
pub struct TruncationView<'a> {
    log: &'a storage::Log,
}

impl TruncationView<'_> {
    /// Returns the local end offset of `leader_epoch`, or of the largest epoch below it.
    pub fn epoch_end(&self, leader_epoch: LeaderEpoch) -> Option<EpochEnd> {
        epoch_end(self.log, leader_epoch)
    }
}

impl Replica {
    /// Returns the position of the next fetch, or `None` unless this replica is a follower in `leader_epoch`.
    #[mutant("only-leader-syncs", self.context.syncs_on_one_machine => false)]
    pub fn follower_position(&self, leader_epoch: LeaderEpoch) -> Option<FollowerPosition> {
        self.is_follower_in(leader_epoch).then(|| FollowerPosition {
            leader_epoch,
            fetch_offset: self.state.log_end_offset(),
            last_fetched_epoch: self.log.latest_epoch(),
            log_start_offset: self.first_local_offset(),
            stored_start_offset: self.stored_start_offset(),
            high_watermark: self.state.high_watermark(),
            synced_offset: self.context.syncs_on_one_machine.then_some(self.log.durable_offset()),
        })
    }

    fn is_follower_in(&self, leader_epoch: LeaderEpoch) -> bool {
        matches!(self.state.role(), ReplicaRole::Follower) && self.state.leader_epoch() == leader_epoch
    }

    /// Returns whether the replica is still a follower at the leader epoch and fetch offset of the request.
    pub(super) fn is_at(&self, position: &FollowerPosition) -> bool {
        self.is_follower_in(position.leader_epoch) && self.state.log_end_offset() == position.fetch_offset
    }

    /// Truncates the last leader epoch of the log, which no leader can have written: it is later than the current one,
    /// or than that of the leader's next batch. The CRC does not cover it (`DefaultRecordBatch`). Kafka trusts it, and
    /// `Partition.readRecords` then fails every fetch with `OFFSET_OUT_OF_RANGE`.
    ///
    /// # Errors
    /// If the disk fails, which takes the replica offline.
    pub fn discard_last_epoch(&mut self, position: &FollowerPosition) -> Result<ReplicationResult, LogError> {
        let mut truncation = Truncation::None;
        if self.is_at(position)
            && let Some(last) = self.log.epochs().last()
        {
            let start = last.start_offset;
            let kind = self.kind_of_corrupt_records();
            if !self.start_quarantine(start, kind) {
                truncation = Truncation::To(start);
            }
        }
        self.truncate(position, StrayKind::OnlyCopy, |_| (truncation, TruncationReason::CorruptEpoch))
    }

    /// Appends the leader's response to a fetch from `position` (`ReplicaFetcherThread.processPartitionData`), up to
    /// the first batch of a later leader epoch.
    ///
    /// # Errors
    /// If the batches are invalid or do not continue the log, in which case fetching again may succeed; or if the disk
    /// fails, which takes the replica offline.
    pub fn append_as_follower(
        &mut self,
        position: &FollowerPosition,
        data: &LeaderData<'_>,
    ) -> Result<ReplicationResult, FollowerAppendError> {
        if !self.is_at(position) {
            sometimes!(true, "follower discarded a stale fetch response");
            return Ok(ReplicationResult::default());
        }
        self.inherit_trust(data.awaits_store);
        let records = appendable(data, position)?;
        self.check_not_frozen()?;
        let continued = self.continue_from(data.compaction);
        let Some(compaction) = continued.filter(|_| !self.log.is_read_only()) else {
            // No replica can supply the records that the leader has deleted.
            self.follow_log_start(data)?;
            return Err(FollowerAppendError::Rebuilding);
        };
        self.agreed_epoch = Some(position.leader_epoch);
        if compaction != self.log.compaction_state() {
            let durable = self.log.set_compaction_state(compaction).inspect_err(|error| self.fail(error))?;
            let pending_sync = Some(self.spawn_sync(durable));
            return Ok(ReplicationResult { is_current: true, flush: None, pending_sync });
        }
        let before = self.log.log_end_offset();
        if !records.is_empty()
            && let Err(error) = self.log.append_as_follower(records)
        {
            match &error {
                AppendError::Log(cause) => self.on_append_error(cause),
                AppendError::Invalid(BatchError::BadCrc { .. }) => {
                    observe::emit(|| ReplicaEvent::CorruptBatch { partition: self.id });
                }
                // A leader's epochs never decrease, so the last local batch must be corrupt.
                AppendError::LeaderEpochDecreased { .. } => {
                    return Ok(self.discard_last_epoch(position)?);
                }
                AppendError::Producer(_) | AppendError::TooLarge { .. } | AppendError::Invalid(_) => {}
            }
            return Err(error.into());
        }
        self.traffic.replication_bytes_in.add(records.len() as u64);
        let log_end_offset = self.log.log_end_offset();
        if self.state.on_follower_append(log_end_offset, data.high_watermark).is_some() {
            self.on_high_watermark_raised();
        }
        self.follow_log_start(data)?;
        let flush = self.flush_as_follower(before, data.sync_request);
        Ok(ReplicationResult { is_current: true, flush, pending_sync: None })
    }

    #[mutant("follower-takes-offloaded-for-deleted", data.offloaded_start => None)]
    fn follow_log_start(&mut self, data: &LeaderData<'_>) -> Result<(), LogError> {
        let end = self.state.log_end_offset();
        let leader_start = data.offloaded_start.unwrap_or(LogStart::at(data.log_start_offset));
        if self.follows_lower_start(leader_start, data.log_start_offset) {
            self.set_log_start(leader_start);
        }
        self.set_log_start(self.state.log_start().following(leader_start, end));

        // The leader's log start offset is below its high watermark, but this log may end before both.
        let start = data.log_start_offset.min(end);
        if start > self.state.local_start_offset() {
            self.log.set_log_start_offset(start).inspect_err(|error| self.fail(error))?;
            self.state.on_log_start(start);
            // A DeleteRecords request may be waiting. Replication goes on meanwhile.
            drop(self.request_checkpoint());
        }
        Ok(())
    }

    /// Truncates the log at the divergence that the leader reported for a fetch from `position`
    /// (`AbstractFetcherThread.truncateOnFetchResponse`). The leader's high watermark and log start offset arrive with
    /// the next fetch. Records that may have been acknowledged are quarantined first, and a later call truncates them.
    /// `kind` is what the leader knows of those above the high watermark.
    ///
    /// # Errors
    /// If the disk fails, which takes the replica offline.
    pub fn truncate(
        &mut self,
        position: &FollowerPosition,
        kind: StrayKind,
        decide: impl FnOnce(&TruncationView<'_>) -> (Truncation, TruncationReason),
    ) -> Result<ReplicationResult, LogError> {
        if !self.is_at(position) {
            return Ok(ReplicationResult::default());
        }
        let (truncation, reason) = decide(&TruncationView { log: &self.log });
        // An empty log's high watermark is its start offset, and the log restarts below it if the leader's log starts
        // inside a batch. Records that the leader has deleted are not quarantined.
        if let Truncation::To(from) | Truncation::RestartAt(from) = truncation
            && self.log.size() > 0
            && (from < self.state.high_watermark() || self.may_be_last_copy())
            && self.start_quarantine(from, if from < self.state.high_watermark() { StrayKind::OnlyCopy } else { kind })
        {
            return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() });
        }
        self.apply_truncation(position, truncation, reason)
    }

    /// Truncates the log of a follower that is at `position`, and quarantines nothing.
    #[mutant("truncate-to-hw", offset => offset.min(high_watermark), in self.log.truncate_to(offset))]
    fn apply_truncation(
        &mut self,
        position: &FollowerPosition,
        truncation: Truncation,
        reason: TruncationReason,
    ) -> Result<ReplicationResult, LogError> {
        let has_records = self.log.size() > 0;
        let high_watermark = self.state.high_watermark();
        let may_be_last_copy = self.may_be_last_copy();
        if !matches!(truncation, Truncation::None) {
            self.check_not_frozen()?;
            self.activity.on_truncated();
        }
        let done = match truncation {
            Truncation::None => return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() }),
            Truncation::To(offset) => self.log.truncate_to(offset),
            // The replica may be elected before the leader sends its producer state, so keep the state of committed
            // batches. After an unclean election that is unsafe: the leader may have had other batches at these
            // offsets.
            Truncation::RestartAt(offset) if offset <= high_watermark && !may_be_last_copy => {
                let producers = self.log.producers_below(offset);
                self.log.truncate_fully_with_producers(producers)
            }
            Truncation::RestartAt(offset) => self.log.truncate_fully_and_start_at(offset),
        };
        let durable = done.inspect_err(|error| self.fail(error))?;
        let start = self.log.log_start_offset();
        let truncated_to = self.log.log_end_offset();
        match truncation {
            Truncation::RestartAt(_) => {
                reachable!("follower restarted its log at the leader's log start offset");
                self.state.on_restarted_at(truncated_to);
            }
            Truncation::To(_) | Truncation::None => {
                self.state.on_truncated(start, truncated_to);
                if truncated_to >= high_watermark && !may_be_last_copy {
                    self.activity.on_tail_cut(truncated_to);
                }
            }
        }
        self.checkpoint_if_lowered(high_watermark);
        self.log.release_transactions(high_watermark.min(truncated_to));
        let cause = TruncationCause {
            leader: self.state.leader(),
            log_end_offset: position.fetch_offset,
            high_watermark: has_records.then_some(high_watermark),
            is_restart: matches!(truncation, Truncation::RestartAt(_)),
            reason,
        };
        self.report_truncation(position.leader_epoch, cause);
        self.update_repair();
        self.wake_all_fetches();
        let pending_sync = (!durable.is_done()).then(|| self.spawn_sync(durable));
        Ok(ReplicationResult { is_current: true, flush: None, pending_sync })
    }

    /// Emits a truncation, and logs it if it has moved the end of the log.
    fn report_truncation(&self, leader_epoch: LeaderEpoch, cause: TruncationCause) {
        let topic = &*self.topic;
        let partition = self.id.partition.0;
        let truncated_to = self.log.log_end_offset();
        if cause.cuts_committed(truncated_to) {
            tracing::warn!(topic, partition, leader_epoch = leader_epoch.0, "follower {}", cause.text(truncated_to));
        } else if truncated_to != cause.log_end_offset {
            tracing::info!(topic, partition, leader_epoch = leader_epoch.0, "follower {}", cause.text(truncated_to));
        }
        observe::emit(|| ReplicaEvent::Diverged { partition: self.id, leader_epoch, truncated_to, cause });
    }
}

/// Returns the batches before the first one of a later leader epoch. Rejects a base offset that is far too high.
fn appendable<'a>(data: &LeaderData<'a>, position: &FollowerPosition) -> Result<&'a [u8], FollowerAppendError> {
    let records = data.records;
    let requested = position.leader_epoch;
    let mut size = 0;
    let mut expected = position.fetch_offset;
    for batch in batches(records) {
        // Leave a malformed batch to the log, which reports the precise error.
        let Ok((header, _)) = batch else { break };
        if header.leader_epoch > requested {
            reachable!("deposed leader sent a batch of a later leader epoch");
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
        size += header.size();
        expected = expected.max(header.next_offset());
    }
    Ok(records)
}
