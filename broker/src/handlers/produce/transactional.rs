//! The transactional batches of a Produce request. A batch that continues an open transaction is appended at once.
//! The others wait until the end of the request, and are verified with the coordinator together.

use super::{Rejection, Services, isolate};
use crate::{
    partition::{
        Partition, Replica,
        acknowledgement::Acks,
        rejection::AppendRejection,
        replica::{
            appending::{AppendError, LogAppendResult},
            transactions::VerificationGuard,
        },
    },
    transaction_coordinator::verification::{
        ClientTransaction, SupportedOperation, TransactionVerifier, VerificationError,
    },
};
use bytes::BytesMut;
use protocol::{error_code::ErrorCode, record_batch::BatchHeader, transaction::ProducerIdAndEpoch};
use runtime::{buggify, mutated, rand, time};
use std::{sync::Arc, time::Duration};

/// A validated batch with its leader replica.
pub(super) struct ValidBatch {
    pub partition: Arc<Partition>,
    pub bytes: BytesMut,
    pub header: BatchHeader,
    pub acks: Acks,
    /// The topic index and the partition index in the response.
    pub position: (usize, usize),
}

/// The outcome of a batch, or `None` if it awaits verification.
pub(super) type Outcome = Option<Result<LogAppendResult, Rejection>>;

/// Appends the transactional batches of one request.
pub(super) struct TransactionalAppends {
    transactional_id: Option<String>,
    operation: SupportedOperation,
    /// The producer of the first batch. A request has one transactional id, and so one producer.
    producer: Option<ProducerIdAndEpoch>,
    unverified: Vec<ValidBatch>,
    /// The batches whose guards a marker has invalidated.
    overtaken: Vec<ValidBatch>,
    has_several_directories: bool,
}

impl TransactionalAppends {
    pub fn new(services: &Services, transactional_id: Option<String>, api_version: i16) -> Self {
        let operation = SupportedOperation::of_produce(api_version);
        let has_several_directories = services.partitions.has_several_directories();
        Self {
            transactional_id,
            operation,
            producer: None,
            unverified: Vec::new(),
            overtaken: Vec::new(),
            has_several_directories,
        }
    }

    pub fn awaits_verification(&self) -> bool {
        !self.unverified.is_empty()
    }

    /// Appends a batch, or keeps it for [`Self::verify`].
    pub async fn append(&mut self, batch: ValidBatch) -> Outcome {
        let producer = ProducerIdAndEpoch::of_batch(&batch.header);
        let error = if self.transactional_id.is_none() {
            ErrorCode::TransactionalIdAuthorizationFailed
        } else if producer.id.0 < 0 || producer.epoch.0 < 0 {
            ErrorCode::InvalidRecord
        } else if *self.producer.get_or_insert(producer) != producer {
            ErrorCode::InvalidProducerIdMapping
        } else {
            return self.try_append(batch, None).await;
        };
        Some(Err(Rejection::Code(error)))
    }

    /// Verifies and appends the batches that were kept, and returns their outcomes by position.
    pub async fn verify(
        mut self,
        verifier: &TransactionVerifier,
    ) -> Vec<((usize, usize), Result<LogAppendResult, Rejection>)> {
        let (Some(id), Some(producer)) = (self.transactional_id.take(), self.producer) else { return Vec::new() };
        let transaction = ClientTransaction { id: &id, producer, operation: self.operation };
        let mut batches = std::mem::take(&mut self.unverified);
        // A broker that does not know yet that it is the leader remembers nothing of the batches that it rejects, so
        // the producer's pipelined batches overtake their retries.
        if buggify!("not-leader-at-transaction-start") {
            runtime::observe::emit(|| crate::event::ReplicaEvent::ErrorInjected);
            time::sleep(Duration::from_millis(rand::range(1..300))).await;
            let not_leader = || Err(Rejection::Code(ErrorCode::NotLeaderOrFollower));
            return batches.iter().map(|batch| (batch.position, not_leader())).collect();
        }
        let mut outcomes = Vec::new();
        while !batches.is_empty() {
            let replicas: Vec<_> = batches.iter().map(|batch| batch.partition.clone()).collect();
            for (batch, guard) in batches.into_iter().zip(verifier.verify(transaction, &replicas).await) {
                let position = batch.position;
                let outcome = match guard {
                    // The append waits if the same leader is starting its next epoch.
                    Err(VerificationError::Replica(AppendRejection::NotLeader)) => self.try_append(batch, None).await,
                    Ok(guard) => self.try_append(batch, Some(guard)).await,
                    Err(error) => Some(Err(self.reject(&batch, error))),
                };
                outcomes.extend(outcome.map(|outcome| (position, outcome)));
            }
            batches = std::mem::take(&mut self.unverified);
        }
        // A marker has overtaken these guards. It ended the batch's own transaction, unless the producer relies on the
        // leader to add partitions: it may then have changed protocols without waiting for its last markers.
        let overtaken = VerificationError::Coordinator(match self.operation {
            SupportedOperation::AddPartition => ErrorCode::ConcurrentTransactions,
            SupportedOperation::Verify | SupportedOperation::VerifyAbortable => ErrorCode::TransactionAbortable,
        });
        outcomes.extend(self.overtaken.iter().map(|batch| (batch.position, Err(self.reject(batch, overtaken)))));
        outcomes
    }

    async fn try_append(&mut self, mut batch: ValidBatch, mut guard: Option<VerificationGuard>) -> Outcome {
        let version = self.operation.version();
        let header = batch.header;
        let isolated_from = self.has_several_directories.then(|| batch.partition.clone());
        let append = async move {
            let ValidBatch { partition, bytes, header, acks, .. } = &mut batch;
            let append =
                |leader: &mut Replica| leader.append_transactional(bytes, *header, *acks, version, guard.as_ref());
            let mut appended = partition.append_when_ready(append).await;
            let is_not_leader = matches!(appended, Err(AppendError::Rejected(AppendRejection::NotLeader)));
            let leads_now = is_not_leader && Box::pin(partition.wait_for_next_epoch(header)).await;
            if mutated!("new-epoch-rejects-produce", leads_now, false) {
                // A guard holds for one leader epoch, so the batch may need another verification.
                guard = None;
                let append = |leader: &mut Replica| leader.append_transactional(bytes, *header, *acks, version, None);
                appended = partition.append_when_ready(append).await;
            }
            (batch, appended, guard.is_some())
        };
        let (batch, appended, has_guard) = match isolate(isolated_from, header, append).await {
            Ok(finished) => finished,
            Err(rejection) => return Some(Err(rejection)),
        };
        match appended {
            Ok(appended) => Some(Ok(appended)),
            Err(AppendError::Rejected(AppendRejection::Unverified)) => {
                let kept = if has_guard { &mut self.overtaken } else { &mut self.unverified };
                kept.push(batch);
                None
            }
            Err(error) => {
                batch.on_rejected(error.error_code());
                Some(Err(Rejection::Append(error)))
            }
        }
    }

    fn reject(&self, batch: &ValidBatch, error: VerificationError) -> Rejection {
        let code = error.produce_error(self.operation);
        batch.on_rejected(code);
        Rejection::Unverified(code, error)
    }
}

impl ValidBatch {
    fn on_rejected(&self, error: ErrorCode) {
        self.partition.traffic().failed_produces.add(1);
        if !error.is_retriable() {
            return;
        }
        match self.partition.lock_unless_stalled() {
            Ok(mut replica) => replica.expect_retry(&self.header),
            Err(_) => self.partition.expect_retry_after_stall(&self.header),
        }
    }
}
