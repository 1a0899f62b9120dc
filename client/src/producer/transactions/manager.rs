//! Pure. The state machine of a transactional producer: which calls are allowed, which request to send next, and what
//! each error means for the transaction.
//!
//! The caller sends one request at a time, and sends the next only after it has passed back the response. Source:
//! Kafka's `TransactionManager` (KIP-98, KIP-360, KIP-447, KIP-890), which gives up in three cases that this one
//! recovers from:
//!
//! - `PRODUCER_FENCED` may mean that the coordinator aborted the transaction after its timeout. InitProducerId with
//!   the old epoch then returns a usable one (KIP-588). But Kafka's coordinator aborts an ongoing transaction for that
//!   request before it checks the epoch, so a zombie would fence its successor. The producer therefore sends it only
//!   if DescribeTransactions shows no sign of a successor.
//! - After its transactional id has expired, the producer acquires a new producer id, as Kafka's did before 4.0.
//! - When the coordinator rejects a commit, the producer aborts. If that succeeds, no attempt has committed, unless a
//!   late TV1 request has opened another transaction. If one may have, the error is fatal and the outcome unknown.

use super::error::{TransactionError, TransactionMisuse, TransactionOperation};
use super::error::{fenced, invalid_state, is_fatal, is_unanswered, may_take_effect, suggests_stale_epoch};
use super::exchange::{TransactionIdentity, TransactionRequest, TransactionResponse, UnansweredRequests};
use crate::ClientError;
use crate::PartitionName;
use crate::consumer::ConsumerGroupMetadata;
use crate::consumer::group::offset_commit::OffsetMap;
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::MonotonicMillis;
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion};
use runtime::sometimes;
use std::collections::VecDeque;
use std::sync::Arc;

/// The age in milliseconds at which a new transaction triggers another lookup of `transaction.version`.
const FEATURES_AGE_MAX_MS: u64 = 5000;

/// The state of the producer's batches, on which the end of a transaction depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BatchProgress {
    /// A batch is queued or in flight.
    Incomplete,
    /// All batches are complete.
    Complete,
    /// All batches are complete, but a partition cannot continue its sequence numbers in this producer epoch.
    NeedsEpochBump,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    Uninitialized,
    /// Reads `transaction.version` before the first InitProducerId.
    ReadingFeatures,
    /// Acquires the first producer epoch, or bumps it after a transaction.
    AcquiringEpoch,
    Ready,
    Open,
    /// Waits for the batches, and before a commit for the offsets too.
    Flushing(TransactionResult),
    Ending(TransactionResult),
    /// Finds out whether a timeout or another producer has bumped the epoch.
    Describing,
    Fatal(ClientError),
}

/// The state of the current transaction. It has the default value between transactions.
#[derive(Debug, Default)]
struct Transaction {
    /// The partitions whose batches wait for AddPartitionsToTxn.
    new_partitions: SortedSet<PartitionName>,
    partitions: SortedSet<PartitionName>,
    groups: SortedSet<Arc<str>>,
    offsets: VecDeque<PendingOffsets>,
    /// The offsets of unanswered TxnOffsetCommit requests by group. A late copy would replace later ones.
    late_offsets: SortedMap<Arc<str>, OffsetMap>,
    /// The sends that wait for metadata or memory, or were cancelled while they did.
    sends_waiting: u64,
    /// Whether the coordinator may know of the transaction. If not, EndTxn is skipped (KAFKA-18401).
    is_started: bool,
    /// The reason why the transaction cannot commit.
    failure: Option<ClientError>,
    /// Whether a request that adds to the transaction may still arrive, although the producer stopped waiting for it.
    has_lost_request: bool,
    needs_epoch_bump: bool,
    commit: CommitProgress,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum CommitProgress {
    #[default]
    NotCommitted,
    /// An attempt may have committed the transaction.
    InDoubt,
    Committed,
}

#[derive(Debug)]
struct PendingOffsets {
    group: ConsumerGroupMetadata,
    offsets: OffsetMap,
    /// When retries end. The coordinator aborts the transaction by then.
    expires_at: MonotonicMillis,
}

/// The transaction state of one producer.
#[derive(Debug)]
pub(in crate::producer) struct TransactionManager {
    timeout_ms: u64,
    version_max: TransactionVersion,
    phase: Phase,
    identity: TransactionIdentity,
    transaction: Transaction,
    /// The number of transactions begun.
    number: u64,
    /// The operation that has not returned yet, and its result once it is known.
    operation: Option<(TransactionOperation, Option<Result<(), TransactionError>>)>,
    /// The error of the last request, if it failed.
    last_error: Option<ClientError>,
    unanswered: UnansweredRequests,
    /// Whether an unanswered request of this producer epoch may still open a transaction at the coordinator.
    has_late_addition: bool,
    /// The highest finalized features epoch seen, and its level of `transaction.version`.
    features: (i64, i16),
    features_due_at: MonotonicMillis,
}

impl TransactionManager {
    pub(in crate::producer) fn new(timeout_ms: u64, version_max: TransactionVersion) -> Self {
        Self {
            timeout_ms,
            version_max,
            phase: Phase::Uninitialized,
            identity: TransactionIdentity { producer: ProducerIdAndEpoch::NONE, version: TransactionVersion::V1 },
            transaction: Transaction::default(),
            number: 0,
            operation: None,
            last_error: None,
            unanswered: UnansweredRequests::default(),
            has_late_addition: false,
            features: (-1, 0),
            features_due_at: MonotonicMillis(0),
        }
    }

    /// Returns the identity for requests. Its producer is [`ProducerIdAndEpoch::NONE`] before the initialization.
    pub(in crate::producer) fn identity(&self) -> TransactionIdentity {
        self.identity
    }

    pub(super) fn last_error(&self) -> Option<&ClientError> {
        self.last_error.as_ref()
    }

    pub(super) fn unanswered(&self) -> UnansweredRequests {
        self.unanswered
    }

    /// Handles the failure of a whole Produce request. Its batches are retried or fail separately.
    pub(in crate::producer) fn on_produce_error(&mut self, error: &ClientError) {
        self.unanswered.writes = self.unanswered.writes.saturating_add(is_unanswered(error).into());
    }

    pub(super) fn is_operation_running(&self) -> bool {
        matches!(self.operation, Some((_, None)))
    }

    /// Starts an operation, unless it is already pending. [`Self::take_result`] returns its result.
    pub(super) fn start(&mut self, operation: TransactionOperation) -> Result<(), TransactionError> {
        if self.operation.as_ref().is_some_and(|(pending, _)| *pending == operation) {
            return Ok(());
        }
        self.check_idle()?;
        self.phase = match operation {
            TransactionOperation::Init if self.phase != Phase::Uninitialized => {
                return Err(TransactionMisuse::AlreadyInitialized.into());
            }
            TransactionOperation::Init if self.version_max.bumps_epoch() => Phase::ReadingFeatures,
            TransactionOperation::Init => Phase::AcquiringEpoch,
            TransactionOperation::Commit => {
                if self.transaction.sends_waiting > 0 && self.phase == Phase::Open {
                    self.transaction.failure.get_or_insert_with(|| invalid_state("a send has not enqueued its record"));
                }
                self.check_writable()?;
                Phase::Flushing(TransactionResult::Commit)
            }
            TransactionOperation::Abort => {
                self.check_open()?;
                self.transaction.failure = Some(invalid_state("the transaction was aborted"));
                Phase::Flushing(TransactionResult::Abort)
            }
        };
        self.operation = Some((operation, None));
        Ok(())
    }

    /// Returns the result of `operation` once, or `None` while it is in progress.
    pub(super) fn take_result(&mut self, operation: TransactionOperation) -> Option<Result<(), TransactionError>> {
        match &self.operation {
            Some((pending, None)) if *pending == operation => None,
            Some((pending, Some(_))) if *pending == operation => self.operation.take()?.1,
            // A concurrent call of the same method has taken the result.
            Some(_) | None if operation == TransactionOperation::Init => {
                Some(self.check_idle().and(Err(TransactionMisuse::AlreadyInitialized.into())))
            }
            Some(_) | None => Some(self.check_idle().and(Err(TransactionMisuse::NoTransaction.into()))),
        }
    }

    /// Opens a transaction. Returns true if the caller must read the finalized features again.
    pub(super) fn begin(&mut self, now: MonotonicMillis) -> Result<bool, TransactionError> {
        match self.check_open() {
            Err(TransactionError::Misuse(TransactionMisuse::NoTransaction)) => {}
            Err(error) => return Err(error),
            Ok(()) => return self.check_writable().and(Err(TransactionMisuse::AlreadyOpen.into())),
        }
        self.phase = Phase::Open;
        self.number += 1;
        let is_due = self.version_max.bumps_epoch() && now >= self.features_due_at;
        if is_due {
            self.features_due_at = now.plus(FEATURES_AGE_MAX_MS);
        }
        Ok(is_due)
    }

    fn check_idle(&self) -> Result<(), TransactionError> {
        match (&self.phase, &self.operation) {
            (Phase::Fatal(cause), _) => Err(TransactionError::Fatal(cause.clone())),
            (_, Some((pending, _))) => Err(TransactionMisuse::Pending(*pending).into()),
            (_, None) => Ok(()),
        }
    }

    fn check_open(&self) -> Result<(), TransactionError> {
        self.check_idle()?;
        match self.phase {
            Phase::Open => Ok(()),
            Phase::Uninitialized => Err(TransactionMisuse::NotInitialized.into()),
            _ => Err(TransactionMisuse::NoTransaction.into()),
        }
    }

    fn check_writable(&self) -> Result<(), TransactionError> {
        self.check_open()?;
        self.transaction.failure.clone().map_or(Ok(()), |cause| Err(TransactionError::Abortable(cause)))
    }

    /// Returns the number of the transaction to which a send that starts now belongs.
    pub(in crate::producer) fn start_send(&mut self) -> Result<u64, ClientError> {
        self.writable_number().inspect(|_| self.transaction.sends_waiting += 1)
    }

    fn writable_number(&self) -> Result<u64, ClientError> {
        self.check_writable().map(|()| self.number).map_err(|error| match error {
            TransactionError::Misuse(misuse) => invalid_state(&misuse.to_string()),
            TransactionError::Retriable(cause)
            | TransactionError::Abortable(cause)
            | TransactionError::Fatal(cause) => cause,
        })
    }

    /// Admits a record to transaction `number`, which may have ended while the send waited for metadata or memory.
    /// Returns true if the record makes a request necessary.
    pub(in crate::producer) fn add_record(&mut self, number: u64, tp: &PartitionName) -> Result<bool, ClientError> {
        if self.writable_number()? != number {
            return Err(invalid_state("the transaction ended before the record was enqueued"));
        }
        self.transaction.sends_waiting -= 1;
        self.transaction.is_started |= self.identity.version.bumps_epoch();
        Ok(!self.may_send_to(tp) && self.transaction.new_partitions.insert(tp.clone()))
    }

    /// Returns whether the partition's batches may be sent. With TV2, the leader adds the partition itself.
    pub(in crate::producer) fn may_send_to(&self, tp: &PartitionName) -> bool {
        self.identity.version.bumps_epoch() || self.transaction.partitions.contains(tp)
    }

    /// Returns the error with which all batches that are not in flight must fail, if the transaction cannot commit.
    pub(super) fn failure(&self) -> Option<&ClientError> {
        match &self.phase {
            Phase::Fatal(cause) => Some(cause),
            _ => self.transaction.failure.as_ref(),
        }
    }

    /// Handles a record of transaction `number` that could not be enqueued.
    pub(in crate::producer) fn on_enqueue_failed(&mut self, number: u64, cause: &ClientError) {
        if number == self.number {
            self.on_send_failed(cause);
        }
    }

    /// Handles records or offsets that were rejected, or whose outcome is unknown.
    pub(in crate::producer) fn on_send_failed(&mut self, cause: &ClientError) {
        if is_fatal(cause) {
            return self.fail(cause.clone());
        }
        self.transaction.needs_epoch_bump |= suggests_stale_epoch(cause);
        if matches!(self.phase, Phase::Open | Phase::Flushing(TransactionResult::Commit)) {
            let cause = self.transaction.failure.get_or_insert_with(|| cause.clone()).clone();
            self.phase = Phase::Open;
            self.report(Err(TransactionError::Abortable(cause)));
        }
    }

    /// Queues offsets to commit in the open transaction, and returns its number.
    pub(super) fn add_offsets(
        &mut self,
        group: &ConsumerGroupMetadata,
        offsets: OffsetMap,
        now: MonotonicMillis,
    ) -> Result<u64, TransactionError> {
        self.check_writable()?;
        let queue = &mut self.transaction.offsets;
        let is_retry = queue.back().is_some_and(|last| last.group == *group && last.offsets == offsets);
        if !is_retry && !offsets.is_empty() {
            queue.push_back(PendingOffsets { group: group.clone(), offsets, expires_at: now.plus(self.timeout_ms) });
        }
        Ok(self.number)
    }

    /// Returns the result of sending the offsets of transaction `number`, or `None` while some are queued.
    pub(super) fn offsets_result(&self, number: u64) -> Option<Result<(), TransactionError>> {
        match (&self.phase, &self.transaction.failure) {
            (Phase::Fatal(cause), _) => Some(Err(TransactionError::Fatal(cause.clone()))),
            (phase, _) if number != self.number || *phase == Phase::Ready => {
                Some(Err(TransactionMisuse::NoTransaction.into()))
            }
            (_, Some(cause)) => Some(Err(TransactionError::Abortable(cause.clone()))),
            (_, None) => self.transaction.offsets.is_empty().then_some(Ok(())),
        }
    }

    /// Stops the producer for good. A commit that the coordinator has acknowledged still succeeds.
    pub(in crate::producer) fn fail(&mut self, cause: ClientError) {
        if matches!(self.phase, Phase::Fatal(_)) {
            return;
        }
        // Coordinators before KIP-588 return INVALID_PRODUCER_EPOCH to a fenced producer.
        let cause = match cause.code() {
            Some(ErrorCode::InvalidProducerEpoch) => fenced(),
            _ => cause,
        };
        let is_committed = self.transaction.commit == CommitProgress::Committed;
        self.report(if is_committed { Ok(()) } else { Err(TransactionError::Fatal(cause.clone())) });
        self.phase = Phase::Fatal(cause);
    }

    fn report(&mut self, result: Result<(), TransactionError>) {
        if let Some((_, unknown @ None)) = &mut self.operation {
            *unknown = Some(result);
        }
    }

    /// Returns the request to send now. An operation that needs no more requests completes in this call.
    pub(super) fn next_request(&mut self, batches: BatchProgress) -> Option<TransactionRequest> {
        if let Phase::Flushing(result) = self.phase
            && batches != BatchProgress::Incomplete
            && (result == TransactionResult::Abort || self.transaction.offsets.is_empty())
        {
            // With TV1, only a new epoch keeps late offsets, or a late request of an aborted transaction, out of the
            // next one.
            let has_late_request = !self.transaction.late_offsets.is_empty()
                || result == TransactionResult::Abort && self.transaction.has_lost_request;
            self.transaction.needs_epoch_bump |= has_late_request || batches == BatchProgress::NeedsEpochBump;
            if !self.transaction.is_started {
                self.complete();
            } else if !result.is_commit() && runtime::buggify!("abort-by-epoch-bump") {
                // InitProducerId aborts the open transaction too (KIP-360).
                self.phase = Phase::AcquiringEpoch;
            } else {
                self.phase = Phase::Ending(result);
            }
        }
        match self.phase {
            Phase::ReadingFeatures => Some(TransactionRequest::ApiVersions),
            Phase::AcquiringEpoch => Some(TransactionRequest::InitProducerId),
            Phase::Open | Phase::Flushing(_) if self.transaction.failure.is_none() => self.next_addition(),
            Phase::Ending(result) => Some(TransactionRequest::EndTxn(result)),
            Phase::Describing => Some(TransactionRequest::DescribeTransactions),
            Phase::Uninitialized | Phase::Ready | Phase::Open | Phase::Flushing(_) | Phase::Fatal(_) => None,
        }
    }

    fn next_addition(&mut self) -> Option<TransactionRequest> {
        let transaction = &mut self.transaction;
        let request = if transaction.new_partitions.is_empty() {
            let PendingOffsets { group, offsets, .. } = transaction.offsets.front()?;
            if self.identity.version.bumps_epoch() || transaction.groups.contains(&group.group_id) {
                TransactionRequest::TxnOffsetCommit(group.clone(), offsets.clone())
            } else {
                TransactionRequest::AddOffsetsToTxn(group.group_id.clone())
            }
        } else {
            TransactionRequest::AddPartitionsToTxn(transaction.new_partitions.clone())
        };
        transaction.is_started = true;
        Some(request)
    }

    /// Applies a successful response.
    pub(super) fn on_response(&mut self, request: TransactionRequest, response: TransactionResponse) {
        self.last_error = None;
        if matches!(self.phase, Phase::Fatal(_)) {
            return;
        }
        let transaction = &mut self.transaction;
        match request {
            TransactionRequest::ApiVersions => {
                self.on_features(response);
                self.phase = Phase::AcquiringEpoch;
            }
            TransactionRequest::InitProducerId => {
                let version = self.finalized_version();
                let is_bump = self.identity.producer != ProducerIdAndEpoch::NONE;
                sometimes!(is_bump && version != self.identity.version, "producer changes its transaction protocol");
                sometimes!(self.transaction.failure.is_some(), "producer bumps its epoch after an abort");
                self.identity.version = version;
                self.set_producer(response);
                self.complete();
            }
            TransactionRequest::AddPartitionsToTxn(mut added) => {
                transaction.new_partitions.retain(|tp| !added.contains(tp));
                transaction.partitions.append(&mut added);
            }
            TransactionRequest::AddOffsetsToTxn(group_id) => drop(transaction.groups.insert(group_id)),
            TransactionRequest::TxnOffsetCommit(group, offsets) => {
                transaction.offsets.pop_front();
                let mut late = transaction.late_offsets.get(&group.group_id).into_iter().flatten();
                if late.any(|(tp, earlier)| offsets.get(tp).is_some_and(|offset| offset != earlier)) {
                    self.on_send_failed(&invalid_state("a delayed TxnOffsetCommit request may replace later offsets"));
                }
            }
            TransactionRequest::EndTxn(result) => {
                transaction.commit =
                    if result.is_commit() { CommitProgress::Committed } else { CommitProgress::NotCommitted };
                self.set_producer(response);
                self.on_ended();
            }
            TransactionRequest::DescribeTransactions if self.has_successor(response) => self.fail(fenced()),
            TransactionRequest::DescribeTransactions => self.phase = Phase::AcquiringEpoch,
        }
    }

    /// Records the finalized features of a response, unless a broker has returned later ones.
    pub(super) fn on_features(&mut self, response: TransactionResponse) {
        if let TransactionResponse::Features { epoch, level } = response
            && epoch > self.features.0
        {
            self.features = (epoch, level);
        }
    }

    fn finalized_version(&self) -> TransactionVersion {
        let is_v2 = self.features.1.min(self.version_max.level()) >= TransactionVersion::V2.level();
        if is_v2 { TransactionVersion::V2 } else { TransactionVersion::V1 }
    }

    fn set_producer(&mut self, response: TransactionResponse) {
        if let TransactionResponse::Producer(producer) = response {
            self.identity.producer = producer;
            self.transaction.needs_epoch_bump = false;
            self.has_late_addition = false;
        }
    }

    /// Returns whether the producer id has an epoch that a timeout cannot explain. The coordinator itself rejects
    /// another producer id before it changes any state.
    fn has_successor(&self, response: TransactionResponse) -> bool {
        let TransactionResponse::Description { producer, is_aborted } = response else { return false };
        let own = self.identity.producer;
        let bumps = i32::from(producer.epoch.0) - i32::from(own.epoch.0);
        producer.id == own.id && bumps > i32::from(is_aborted)
    }

    /// Continues after the coordinator has ended the transaction. The protocol changes only together with the epoch, so
    /// that no request of the old protocol is valid under the new one (KAFKA-18227).
    fn on_ended(&mut self) {
        if self.transaction.needs_epoch_bump || self.finalized_version() != self.identity.version {
            self.phase = Phase::AcquiringEpoch;
        } else {
            self.complete();
        }
    }

    /// Completes the pending operation. A rejected commit leaves an empty transaction for the application to abort.
    fn complete(&mut self) {
        let failure = std::mem::take(&mut self.transaction).failure;
        let failure = failure.filter(|_| matches!(self.operation, Some((TransactionOperation::Commit, _))));
        self.phase = if failure.is_some() { Phase::Open } else { Phase::Ready };
        self.report(failure.clone().map_or(Ok(()), |cause| Err(TransactionError::Abortable(cause))));
        self.transaction.failure = failure;
    }

    /// Applies a failed request. After a retriable error, [`Self::next_request`] repeats it if it is still needed.
    pub(super) fn on_error(&mut self, request: &TransactionRequest, error: ClientError, now: MonotonicMillis) {
        self.last_error = Some(error.clone());
        if is_unanswered(&error) {
            self.unanswered.count(request);
            self.has_late_addition |=
                matches!(request, TransactionRequest::AddPartitionsToTxn(_) | TransactionRequest::AddOffsetsToTxn(_));
            if let TransactionRequest::TxnOffsetCommit(group, offsets) = request {
                let late = self.transaction.late_offsets.entry(group.group_id.clone()).or_default();
                for (tp, offset) in offsets.iter() {
                    late.entry(tp.clone()).or_insert_with(|| offset.clone());
                }
            }
        }
        if is_fatal(&error) || matches!(self.phase, Phase::Fatal(_)) {
            return self.fail(error);
        }
        let transaction = &mut self.transaction;
        match request {
            TransactionRequest::AddPartitionsToTxn(_)
            | TransactionRequest::AddOffsetsToTxn(_)
            | TransactionRequest::TxnOffsetCommit(..) => {
                transaction.has_lost_request |= may_take_effect(&error);
                let is_expired = transaction.offsets.front().is_some_and(|offsets| now >= offsets.expires_at);
                if !error.is_retriable() || is_expired {
                    self.on_send_failed(&error);
                }
            }
            TransactionRequest::EndTxn(TransactionResult::Commit) => {
                if may_take_effect(&error) {
                    transaction.commit = CommitProgress::InDoubt;
                }
                if !error.is_retriable() {
                    self.on_commit_rejected(error);
                }
            }
            _ if error.is_retriable() => {}
            TransactionRequest::EndTxn(TransactionResult::Abort) => self.on_abort_rejected(error),
            TransactionRequest::DescribeTransactions if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {
                self.phase = Phase::AcquiringEpoch;
            }
            TransactionRequest::DescribeTransactions => self.fail(fenced()),
            TransactionRequest::ApiVersions | TransactionRequest::InitProducerId => self.fail(error),
        }
    }

    fn on_commit_rejected(&mut self, error: ClientError) {
        let transaction = &mut self.transaction;
        // An abort would prove nothing: it may end a transaction that a late request opened after the commit.
        if transaction.commit == CommitProgress::InDoubt && self.has_late_addition {
            return self.fail(error);
        }
        transaction.needs_epoch_bump |= transaction.has_lost_request || suggests_stale_epoch(&error);
        transaction.failure = Some(error);
        self.phase = Phase::Ending(TransactionResult::Abort);
    }

    fn on_abort_rejected(&mut self, error: ClientError) {
        let transaction = &self.transaction;
        let is_empty = transaction.partitions.is_empty() && transaction.groups.is_empty();
        match error.code() {
            // The coordinator no longer knows how the transaction ended, so the commit cannot be reported as failed.
            _ if transaction.commit == CommitProgress::InDoubt => self.fail(error),
            Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch) => self.phase = Phase::Describing,
            Some(ErrorCode::InvalidProducerIdMapping | ErrorCode::UnknownProducerId) => {
                self.phase = Phase::AcquiringEpoch;
            }
            // No request has opened the transaction, and TV1 cannot abort an empty one.
            Some(ErrorCode::InvalidTxnState) if is_empty && !self.identity.version.bumps_epoch() => self.on_ended(),
            _ => self.fail(error),
        }
    }
}

#[cfg(test)]
mod tests;
