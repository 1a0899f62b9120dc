//! Leader appends.
//!
//! An append checks the role, writes to the log and wakes the delayed fetches. [`crate::partition::acknowledgement`]
//! then decides what its response waits for, outside the lock. Driven by the Produce handler and by coordinators.
//! Transactional batches and markers enter through [`super::transactions`].

use super::delayed_produce::DelayedProduce;
use super::flushing::PendingFlush;
use super::stalls::STALL_WAIT_MAX;
use super::{Partition, Replica};
use crate::clock::{monotonic_now, wall_now};
use crate::event::{DirectoryAction, ReplicaEvent};
use crate::partition::acknowledgement::{AckDecision, Acks, CommitStatus};
use crate::partition::rejection::AppendRejection;
use protocol::error_code::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset, WallMillis};
use protocol::record_batch::BatchHeader;
use protocol::transaction::TransactionVersion;
use runtime::disk::Stalled;
use runtime::{mutant, observe, reachable, sometimes, time};
use storage::producer_state::AppendSource;

/// The source of batches outside transactions, whose rules do not depend on the transaction version.
pub(super) const NOT_TRANSACTIONAL: AppendSource = AppendSource::Client(TransactionVersion::V0);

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
    /// The epoch takes too long to become durable, or the replica is stalled. It may lead soon.
    TimedOut,
}

impl Partition {
    /// Waits while a leader makes its next leader epoch durable. In Kafka an append waits for the lock of
    /// `Partition.makeLeader`.
    pub async fn wait_for_next_epoch(&self) -> EpochWait {
        loop {
            let flush_ended = self.shared.flush_ended.notified();
            let wait = match self.lock_unless_stalled() {
                Ok(replica) if replica.state.is_leader() => return EpochWait::Leads,
                Ok(replica) if replica.state.is_elected() => replica.activity.epoch_wait(monotonic_now()),
                Ok(_) | Err(Stalled::Permanent) => return EpochWait::NotElected,
                Err(Stalled::Temporary) => None,
            };
            let Some(wait) = wait else { return EpochWait::TimedOut };
            if time::timeout(wait, flush_ended).await.is_err() {
                return EpochWait::TimedOut;
            }
        }
    }

    /// Calls `append` with the locked replica, after the earlier appends and the readers' turn. If it finds the log
    /// frozen, it is called again after the swap (`Partition.maybeReplaceCurrentWithFutureReplica`).
    ///
    /// # Errors
    /// `Stalled` if a stall has lasted for [`STALL_WAIT_MAX`]. Otherwise those of `append`, which include `Frozen` only
    /// if the swap has stalled.
    pub async fn append_when_ready(
        &self,
        mut append: impl FnMut(&mut Replica) -> Result<LogAppendResult, AppendError>,
    ) -> Result<LogAppendResult, AppendError> {
        match self.replica.write(STALL_WAIT_MAX, &mut append).await {
            Ok(Err(AppendError::Rejected(AppendRejection::Frozen))) => {}
            Ok(appended) => return appended,
            Err(stalled) => {
                reachable!("produce is rejected because the disk is stalled");
                return Err(stalled.into());
            }
        }
        // Boxed, so that other appends do not allocate room for this future.
        Box::pin(self.wait_until_unfrozen()).await?;
        let appended = append(&mut *self.lock_unless_stalled()?);
        if matches!(appended, Err(AppendError::Rejected(AppendRejection::Frozen))) {
            DirectoryAction::ProduceRejected.emit(self.id);
        }
        appended
    }
}

impl Replica {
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
        self.state.on_synced(self.log.recovery_point());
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
