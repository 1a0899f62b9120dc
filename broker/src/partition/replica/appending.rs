//! Leader appends.
//!
//! An append checks the role, writes to the log and wakes the delayed fetches. [`crate::partition::acknowledgement`]
//! then decides what its response waits for, outside the lock. Driven by the Produce handler and by coordinators.
//! Transactional batches and markers enter through [`super::transactions`].

use super::delayed_produce::DelayedProduce;
use super::flushing::PendingFlush;
use super::stalls::STALL_POLL_INTERVAL;
use super::{Partition, Replica};
use crate::clock::{monotonic_now, wall_now};
use crate::event::ReplicaEvent;
use crate::partition::acknowledgement::{AckDecision, Acks, CommitStatus};
use crate::partition::rejection::AppendRejection;
use protocol::error_code::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, WallMillis};
use protocol::record_batch::BatchHeader;
use protocol::transaction::TransactionVersion;
use runtime::disk::Stalled;
use runtime::{mutant, observe, sometimes, time};
use std::time::Duration;
use storage::{LogError, producer_state::AppendSource};

/// The source of batches outside transactions, whose rules do not depend on the transaction version.
pub(super) const NOT_TRANSACTIONAL: AppendSource = AppendSource::Client(TransactionVersion::V0);

/// For how long an append waits for an election that the broker knows of, but has not applied to a replica that answers.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(1);

/// The reason why a leader append failed. For every variant but `Log`, the records are not in the log and never will
/// be.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// The replica's state does not allow the append.
    #[error(transparent)]
    Rejected(#[from] AppendRejection),
    /// The log rejected the batch, or failed.
    #[error(transparent)]
    Log(#[from] storage::AppendError),
}

impl AppendError {
    /// Returns the error code that Kafka uses for this error.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Rejected(rejection) => rejection.error_code(),
            Self::Log(error) => error.error_code(),
        }
    }

    /// Returns whether the log only waits: for the swap at the end of a move or a repair, a sync, or the object store.
    #[mutant("move-rejects-produce", is_frozen => false)]
    pub fn is_delay(&self) -> bool {
        let is_frozen = matches!(self, Self::Rejected(AppendRejection::Frozen));
        let awaits_sync = matches!(self, Self::Log(storage::AppendError::Log(LogError::SyncPending { .. })));
        is_frozen || awaits_sync || matches!(self, Self::Rejected(AppendRejection::ReadingStore))
    }
}

impl From<Stalled> for AppendError {
    fn from(stalled: Stalled) -> Self {
        Self::Rejected(stalled.into())
    }
}

/// The result of a leader append.
#[derive(Debug)]
pub struct LogAppendResult {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The epoch in which this broker led the partition when it accepted the batch.
    pub leader_epoch: LeaderEpoch,
    /// The timestamp that the broker assigned to the batch, if the topic uses `LogAppendTime`.
    pub log_append_time: Option<WallMillis>,
    /// The log start offset at the time of the append.
    pub log_start_offset: Offset,
    /// Whether the batch is a duplicate of an earlier one and was therefore not appended again.
    pub duplicate: bool,
    /// For acks=1: the flush to await before responding, if `flush.messages` requires one.
    pub flush: Option<PendingFlush>,
    /// For acks=all: the delayed produce to await, or `None` if the batch is already acknowledged.
    pub delayed: Option<DelayedProduce>,
}

/// How the wait for a leader's next leader epoch has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochWait {
    /// The replica leads.
    Leads,
    /// The replica is not elected, or is offline.
    NotElected,
    /// The election waits for something other than the disk. The replica may lead soon.
    TimedOut,
}

impl Partition {
    /// Waits while an elected replica makes its leader epoch durable, for as long as the disk takes. In Kafka an append
    /// waits for the lock of `Partition.makeLeader`.
    pub async fn wait_for_next_epoch(&self) -> EpochWait {
        let mut answers_since = time::now();
        loop {
            let flush_ended = self.shared.flush_ended.notified();
            let outcome = match self.lock_unless_stalled() {
                Ok(replica) => replica.end_of_epoch_wait(answers_since.elapsed()),
                Err(Stalled::Permanent) => Some(EpochWait::NotElected),
                Err(Stalled::Temporary) => {
                    answers_since = time::now();
                    None
                }
            };
            if let Some(outcome) = outcome {
                return outcome;
            }
            let _ = time::timeout(STALL_POLL_INTERVAL, flush_ended).await;
        }
    }

    /// Calls `append` with the locked replica, after the earlier appends and the readers' turn. While its error
    /// [is a delay](AppendError::is_delay), calls it again (`Partition.maybeReplaceCurrentWithFutureReplica`). Only the
    /// failure of the log directory limits the wait.
    ///
    /// # Errors
    /// `Offline` if the lock is lost, and the other errors of `append`.
    pub async fn append_when_ready(
        &self,
        mut append: impl FnMut(&mut Replica) -> Result<LogAppendResult, AppendError>,
    ) -> Result<LogAppendResult, AppendError> {
        loop {
            match self.replica.write(&mut append).await? {
                // Boxed, so that other appends do not allocate room for this future.
                Err(error) if error.is_delay() => Box::pin(self.wait_for_log()).await,
                appended => return appended,
            }
        }
    }

    /// Waits until a log that has delayed an append may have changed. The timer covers a change just before the call.
    async fn wait_for_log(&self) {
        runtime::select! {
            () = self.shared.unfrozen.notified() => {}
            () = self.shared.flush_ended.notified() => {}
            () = time::sleep(STALL_POLL_INTERVAL) => {}
        }
    }
}

impl Replica {
    /// Returns how an append's wait for the leader epoch ends, or `None` if it goes on. The replica has not been stalled
    /// for `answers_for`.
    fn end_of_epoch_wait(&self, answers_for: Duration) -> Option<EpochWait> {
        if self.state.is_leader() {
            return Some(EpochWait::Leads);
        }
        if self.state.is_elected() {
            let waits_for_store = self.holds_election() && self.activity.epoch_wait(monotonic_now()).is_none();
            return waits_for_store.then_some(EpochWait::TimedOut);
        }

        // A stalled replica gets its metadata only after the stall, and the appends that have waited may come first.
        let image = self.context.image.get();
        let has_election_ahead = image.partition(self.id).is_some_and(|state| {
            state.leader == Some(self.context.local) && state.leader_epoch > self.state.leader_epoch()
        });
        let waits = has_election_ahead && !self.is_offline() && answers_for < ELECTION_WAIT_MAX;
        (!waits).then_some(EpochWait::NotElected)
    }

    /// Checks that the leader has the state of a client's producer, or room for it.
    #[mutant("unlimited-producer-ids", limit.is_reached(producers) => false)]
    #[mutant("limit-rejects-known-producer", is_known => false)]
    pub(super) fn admit_producer(&self, header: &BatchHeader) -> Result<(), AppendRejection> {
        let limit = &self.context.producers;
        let producers = self.log.producers().count();
        if !limit.is_reached(producers) {
            return Ok(());
        }
        let is_known = self.log.producers().get(header.producer_id).is_some();
        if is_known {
            return Ok(());
        }
        let rejected = limit.count_rejection();
        if rejected.is_power_of_two() {
            tracing::warn!(
                partition = %self.directory_name(), producers, rejected,
                "leader rejects new producers: gregor.producer.ids.max is reached"
            );
        }
        Err(AppendRejection::TooManyProducers { producers })
    }

    /// Appends validated, non-transactional batches to the log and stamps them with the leader epoch
    /// (`Partition.appendRecordsToLeader`).
    ///
    /// A duplicate batch from an idempotent producer is not appended again; it waits for its original offsets (KIP-98).
    ///
    /// # Errors
    /// See [`AppendError`]. An I/O error takes the replica offline.
    pub fn append_as_leader(
        &mut self,
        batches: &mut [u8],
        headers: &[BatchHeader],
        acks: Acks,
    ) -> Result<LogAppendResult, AppendError> {
        if let Some(first) = headers.first()
            && first.producer_id.0 >= 0
            && self.state.is_leader()
        {
            // As in Kafka, a small ISR comes before the producer's errors: the client can simply retry.
            self.check_may_append(acks)?;
            self.admit_producer(first)?;
            self.record_stalled_batches();
            self.check_tentative_sequence(first).map_err(storage::AppendError::from)?;
        }
        self.append_to_log(NOT_TRANSACTIONAL, batches, headers, acks)
    }

    /// Checks that this replica leads with enough in-sync replicas for `acks`, and returns its leader epoch.
    #[mutant("rejected-after-append", acks == Acks::All => false)]
    fn check_may_append(&self, acks: Acks) -> Result<LeaderEpoch, AppendRejection> {
        self.state.check_append(acks == Acks::All)
    }

    /// Checks that this replica may append, writes the batches to the log, and decides what their acknowledgement waits
    /// for. This part of an append is the same for clients, coordinators and markers.
    #[mutant("mirror-accepts-produce", self.is_mirror() && source != AppendSource::Mirror => false)]
    #[mutant(
        "rejected-after-append",
        acks => self.state.check_append(acks == Acks::All).and(Ok(acks))?,
        in CommitStatus::of(&self.state).decide(acks, result.last_offset.plus(1))
    )]
    pub(super) fn append_to_log(
        &mut self,
        source: AppendSource,
        batches: &mut [u8],
        headers: &[BatchHeader],
        acks: Acks,
    ) -> Result<LogAppendResult, AppendError> {
        let leader_epoch = self.check_may_append(acks)?;
        if self.is_mirror() && source != AppendSource::Mirror {
            return Err(AppendRejection::Mirror.into());
        }
        if self.is_reading_store() {
            return Err(AppendRejection::ReadingStore.into());
        }
        if self.is_behind_store() {
            return Err(AppendRejection::BehindStore.into());
        }
        if !self.activity.may_modify() {
            return Err(AppendRejection::Frozen.into());
        }

        let appended = self.log.append_from(source, batches, headers, leader_epoch, wall_now());
        if let Err(storage::AppendError::Log(error)) = &appended {
            self.on_append_error(error);
        }
        let appended = appended?;
        if acks == Acks::All {
            self.await_sync_of(appended.last_offset);
        }
        let flush = self.flush_if_needed(appended.base_offset);
        sometimes!(appended.duplicate, "producer retried a batch that was already appended");
        if !appended.duplicate {
            self.on_leader_append(batches, headers);
        }

        let mut result = LogAppendResult {
            base_offset: appended.base_offset,
            last_offset: appended.last_offset,
            leader_epoch,
            log_append_time: appended.log_append_time,
            log_start_offset: self.reported_log_start(),
            duplicate: appended.duplicate,
            flush: None,
            delayed: None,
        };
        match CommitStatus::of(&self.state).decide(acks, result.last_offset.plus(1)) {
            AckDecision::Never => {}
            AckDecision::Now => self.emit_acknowledged(&result, acks),
            AckDecision::AfterFlush => {
                self.emit_acknowledged(&result, acks);
                result.flush = flush;
            }
            AckDecision::AfterCommit => {
                result.delayed = Some(self.delay_produce(result.base_offset, result.last_offset, result.duplicate));
            }
        }
        Ok(result)
    }

    /// Makes new batches in the log known to the metrics, the state and the followers.
    fn on_leader_append(&mut self, batches: &[u8], headers: &[BatchHeader]) {
        let records: i64 = headers.iter().map(|header| i64::from(header.record_count)).sum();
        self.traffic.messages_in.add(u64::try_from(records).unwrap_or(0));
        self.traffic.bytes_in.add(batches.len() as u64);

        let brokers = self.context.brokers_of(self.id);
        self.state.on_synced(self.log.durable_offset());
        let high_watermark = self.state.on_leader_append(self.log.log_end_offset(), monotonic_now(), &brokers);
        self.flush_if_sync_required();
        self.purgatory.wake_followers();
        if high_watermark.is_some() {
            self.on_high_watermark_raised();
        }
    }

    fn emit_acknowledged(&self, appended: &LogAppendResult, acks: Acks) {
        observe::emit(|| ReplicaEvent::Acknowledged {
            partition: self.id,
            leader_epoch: appended.leader_epoch,
            base_offset: appended.base_offset,
            last_offset: appended.last_offset,
            acks: if acks == Acks::All { -1 } else { 1 },
            high_watermark: self.state.high_watermark(),
            duplicate: appended.duplicate,
        });
    }
}
