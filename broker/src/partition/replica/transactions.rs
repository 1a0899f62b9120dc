//! Transactional appends on the leader: verified data batches (KIP-890), and the markers that end transactions.
//!
//! A batch that arrives after its transaction's marker would open a transaction that no coordinator ends. The leader
//! therefore appends the first batch of a transaction only with a [`VerificationGuard`], which the caller obtains
//! before it asks the coordinator. A marker that may end that transaction invalidates the guard, and so does a new
//! leader epoch.
//!
//! A delayed copy of a marker would end the producer's next transaction, unless transactions bump the producer epoch
//! (KAFKA-19446). Unlike in Kafka, each marker therefore names its decision and one leader epoch, and the leader
//! appends no marker of a decision at or before the last one of that epoch. Driven by the Produce handler, the group
//! coordinator and `transaction_coordinator::markers`.

use super::appending::{AppendError, LogAppendResult};
use super::delayed_produce::DelayedProduce;
use super::{Partition, Replica};
use crate::clock::{monotonic_now, wall_now};
use crate::partition::acknowledgement::Acks;
use crate::partition::rejection::AppendRejection;
use crate::partition::transactions::GuardKey;
use protocol::ids::{CoordinatorEpoch, LeaderEpoch, Offset};
use protocol::record_batch::{BatchHeader, EndTransactionMarker};
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion};
use runtime::{mutant, reachable, sometimes};
use std::sync::Arc;
use storage::producer_state::{AppendDecision, AppendSource, ProducerError};

/// A request to end a producer's transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionMarker {
    /// The producer id and epoch of the control batch.
    pub producer: ProducerIdAndEpoch,
    /// The outcome of the transaction.
    pub result: TransactionResult,
    /// The epoch of the coordinator that sent the marker. A marker of a later epoch fences it.
    pub coordinator_epoch: CoordinatorEpoch,
    /// The protocol of the transaction, which selects the rule for the producer epoch.
    pub version: TransactionVersion,
    /// The offset of the decision in `__transaction_state`, or `None` for the marker of an administrator.
    pub decided_at: Option<Offset>,
}

/// Proof that a partition has had no marker for a producer's transaction and no new leader epoch since the guard was
/// issued (Kafka's `VerificationGuard`). Dropping it takes the replica's lock.
#[derive(Debug)]
pub struct VerificationGuard {
    partition: Arc<Partition>,
    key: GuardKey,
    leader_epoch: LeaderEpoch,
    is_open: bool,
    coordinator_epoch: Option<CoordinatorEpoch>,
}

impl VerificationGuard {
    /// Returns whether the transaction was already open in the partition, so that it needs no verification.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Returns the coordinator epoch of the producer's last marker. An earlier coordinator does not know that the
    /// marker's transaction has ended, and must not verify.
    pub fn coordinator_epoch(&self) -> Option<CoordinatorEpoch> {
        self.coordinator_epoch
    }
}

impl Drop for VerificationGuard {
    fn drop(&mut self) {
        // A guard that a stalled disk leaves behind is released with the leadership.
        if let Ok(mut replica) = self.partition.lock_unless_stalled() {
            replica.transactions.release_guard(self.key);
        }
    }
}

impl Replica {
    /// Issues a guard for an append of `producer`. The caller asks the coordinator only afterwards.
    ///
    /// # Errors
    /// If this replica is not the leader.
    pub fn start_verification(&mut self, producer: ProducerIdAndEpoch) -> Result<VerificationGuard, AppendRejection> {
        let leader_epoch = self.state.check_append(false)?;
        let producers = self.log.producers();
        let is_open = producers.has_open_transaction(producer);
        let coordinator_epoch = producers.get(producer.id).map(|entry| entry.coordinator_epoch);
        let key = self.transactions.issue_guard(producer);
        Ok(VerificationGuard { partition: self.partition(), key, leader_epoch, is_open, coordinator_epoch })
    }

    /// Appends a producer's transactional batch. It needs no guard if its transaction is open in this partition, or if
    /// it is a duplicate.
    ///
    /// # Errors
    /// [`AppendRejection::Unverified`] if it needs a guard and has no valid one; otherwise see [`AppendError`].
    pub fn append_transactional(
        &mut self,
        batch: &mut [u8],
        header: BatchHeader,
        acks: Acks,
        version: TransactionVersion,
        guard: Option<&VerificationGuard>,
    ) -> Result<LogAppendResult, AppendError> {
        self.state.check_append(acks == Acks::All)?;
        let source = AppendSource::Client(version);
        self.admit_producer(&header)?;
        self.check_verified(source, &header, guard)?;
        self.record_stalled_batches();
        self.check_tentative_sequence(&header).map_err(storage::AppendError::from)?;
        self.append_to_log(source, batch, &[header], acks)
    }

    /// Records that a transactional batch was rejected with a retriable error. If the producer has no state, the log
    /// accepts any sequence number, and a pipelined batch could otherwise overtake the retry (Kafka's tentative
    /// sequence).
    pub fn expect_retry(&mut self, header: &BatchHeader) {
        if self.log.producers().get(header.producer_id).is_none() {
            self.transactions.expect_retry(ProducerIdAndEpoch::of_batch(header), header.base_sequence, monotonic_now());
        }
    }

    /// Like [`Self::append_in_epoch`], for a batch that a coordinator writes in the transaction of a producer.
    ///
    /// # Errors
    /// [`AppendRejection::Unverified`] if a marker has invalidated the guard; otherwise see [`AppendError`].
    pub fn append_verified_in_epoch(
        &mut self,
        leader_epoch: LeaderEpoch,
        batch: &mut [u8],
        header: BatchHeader,
        guard: &VerificationGuard,
    ) -> Result<LogAppendResult, AppendError> {
        self.check_append_in_epoch(leader_epoch)?;
        self.check_guard(&header, Some(guard))?;
        let source = AppendSource::Coordinator(TransactionVersion::V0);
        self.append_to_log(source, batch, &[header], Acks::All)
    }

    /// Like [`Self::append_marker`], but returns only what to wait for. A mirror takes no marker: it has rejected the
    /// transaction's records, and a marker would shift its offsets.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn end_transaction(
        &mut self,
        leader_epoch: LeaderEpoch,
        marker: &TransactionMarker,
    ) -> Result<Option<DelayedProduce>, AppendError> {
        match self.append_marker(leader_epoch, marker) {
            Err(AppendError::Rejected(AppendRejection::Mirror)) => {
                // A batch that is being verified must not open the transaction after a promotion.
                self.transactions.invalidate_guards(marker.producer, marker.version);
                Ok(None)
            }
            appended => appended.map(|appended| appended.delayed),
        }
    }

    /// Appends a marker with acks=all as the leader of `leader_epoch`. A repeated or outdated marker is not appended:
    /// the result is a `duplicate`, and waits for the producer's last marker.
    ///
    /// # Errors
    /// See [`AppendError`].
    #[mutant("late-marker-of-same-epoch", decided_at => decided_at.filter(|_| !version.bumps_epoch()))]
    pub fn append_marker(
        &mut self,
        leader_epoch: LeaderEpoch,
        marker: &TransactionMarker,
    ) -> Result<LogAppendResult, AppendError> {
        let TransactionMarker { producer, result, coordinator_epoch, version, decided_at } = *marker;
        let mut batch = EndTransactionMarker { result, coordinator_epoch }.to_batch(producer, wall_now()).to_vec();
        let header = BatchHeader::parse(&batch).expect("an encoded marker has a header");
        let order = decided_at.map(|offset| (coordinator_epoch, offset));
        self.check_append_in_epoch(leader_epoch)?;
        if let Some(offset) = order.and_then(|order| self.transactions.appended_marker(producer.id, order)) {
            let is_open = self.log.producers().has_open_transaction(producer);
            sometimes!(is_open, "repeated marker arrived during the producer's next transaction");
            return Ok(LogAppendResult {
                base_offset: offset,
                last_offset: offset,
                leader_epoch,
                log_append_time: None,
                log_start_offset: self.reported_log_start(),
                duplicate: true,
                flush: None,
                delayed: Some(self.delay_produce(offset, offset, true)),
            });
        }
        runtime::mark!(!self.activity.may_modify(), "a marker finds its log frozen by a move");
        let source = AppendSource::Coordinator(version);
        let appended = self.append_to_log(source, &mut batch, &[header], Acks::All)?;
        self.transactions.invalidate_guards(producer, version);
        if let Some(order) = order {
            self.transactions.on_decision(producer.id, order, appended.last_offset, monotonic_now());
        }
        Ok(appended)
    }

    /// Like [`Self::check_guard`], but passes a batch that the log will not append because it is a duplicate, or
    /// because its producer is fenced.
    fn check_verified(
        &self,
        source: AppendSource,
        header: &BatchHeader,
        guard: Option<&VerificationGuard>,
    ) -> Result<(), AppendRejection> {
        self.check_guard(header, guard).or_else(|rejection| {
            match self.log.producers().check(source, [(header, None)].into_iter()) {
                Ok(AppendDecision::Duplicate(_)) | Err(ProducerError::InvalidProducerEpoch { .. }) => Ok(()),
                Ok(AppendDecision::Append) | Err(_) => Err(rejection),
            }
        })
    }

    /// Checks that the batch continues an open transaction, or has a valid guard.
    #[mutant("hanging-txn", is_open => true)]
    fn check_guard(&self, header: &BatchHeader, guard: Option<&VerificationGuard>) -> Result<(), AppendRejection> {
        let producer = ProducerIdAndEpoch::of_batch(header);
        let is_open = self.log.producers().has_open_transaction(producer);
        match guard {
            _ if is_open => Ok(()),
            Some(guard) if guard.leader_epoch != self.state.leader_epoch() => Err(AppendRejection::NotLeader),
            Some(guard) if guard.key.0 == producer && self.transactions.is_valid(guard.key) => Ok(()),
            Some(_) => {
                reachable!("marker arrived between a transaction's verification and its append");
                Err(AppendRejection::Unverified)
            }
            None => Err(AppendRejection::Unverified),
        }
    }

    #[mutant("batch-overtakes-retry", self.log.producers().get(producer_id).is_none() => false)]
    pub(super) fn check_tentative_sequence(&self, header: &BatchHeader) -> Result<(), ProducerError> {
        let producer_id = header.producer_id;
        let got = header.base_sequence;
        match self.transactions.overtaken(ProducerIdAndEpoch::of_batch(header), got) {
            Some(first) if self.log.producers().get(producer_id).is_none() => {
                Err(ProducerError::OutOfOrderSequence { producer_id, last: first.plus(-1), got })
            }
            _ => Ok(()),
        }
    }

    /// Expires what the replica remembers about idle transactional producers.
    pub(super) fn expire_transactions(&mut self) {
        let producers = self.log.producers();
        self.transactions.expire(monotonic_now(), |id| producers.get(id).is_some());
    }
}
