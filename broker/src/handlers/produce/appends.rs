//! Appends the validated batches of a Produce request.
//!
//! A batch outside transactions, or one that continues an open transaction, is appended at once. The others wait until
//! the end of the request, and are verified with the coordinator together.

use super::{Rejection, failure::BatchFailure, isolate};
use crate::{
    partition::{
        Partition, Replica,
        acknowledgement::Acks,
        rejection::AppendRejection,
        replica::{
            appending::{AppendError, EpochWait, LogAppendResult},
            transactions::VerificationGuard,
        },
    },
    transaction_coordinator::verification::{
        ClientTransaction, SupportedOperation, TransactionVerifier, VerificationError,
    },
};
use bytes::BytesMut;
use protocol::{
    error_code::ErrorCode,
    record_batch::BatchHeader,
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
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

/// Appends the batches of one request.
pub(super) struct RequestAppends {
    transactional_id: Option<String>,
    operation: SupportedOperation,
    /// The producer of the first transactional batch. A request has one transactional id, and so one producer.
    producer: Option<ProducerIdAndEpoch>,
    unverified: Vec<ValidBatch>,
    /// The batches whose guards a marker has invalidated.
    overtaken: Vec<ValidBatch>,
    has_several_directories: bool,
}

impl RequestAppends {
    pub fn new(transactional_id: Option<String>, api_version: i16, has_several_directories: bool) -> Self {
        let operation = SupportedOperation::of_produce(api_version);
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
        if batch.header.is_transactional()
            && let Err(error) = self.check_producer(&batch.header)
        {
            return Some(Err(Rejection::Code(error)));
        }
        self.try_append(batch, None).await
    }

    fn check_producer(&mut self, header: &BatchHeader) -> Result<(), ErrorCode> {
        let producer = ProducerIdAndEpoch::of_batch(header);
        if self.transactional_id.is_none() {
            Err(ErrorCode::TransactionalIdAuthorizationFailed)
        } else if producer.id.0 < 0 || producer.epoch.0 < 0 {
            Err(ErrorCode::InvalidRecord)
        } else if *self.producer.get_or_insert(producer) != producer {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else {
            Ok(())
        }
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
        let partition = batch.partition.clone();
        let isolated_from = self.has_several_directories.then_some(&*partition);
        let append = async move {
            let appended = batch.append(version, &mut guard).await;
            (batch, appended, guard.is_some())
        };

        let failure = match isolate(isolated_from, append).await {
            Ok((_, Ok(appended), _)) => return Some(Ok(appended)),
            Ok((batch, Err(BatchFailure::Append(AppendError::Rejected(AppendRejection::Unverified))), has_guard)) => {
                let kept = if has_guard { &mut self.overtaken } else { &mut self.unverified };
                kept.push(batch);
                return None;
            }
            Ok((_, Err(failure), _)) | Err(failure) => failure,
        };
        Some(Err(failure.reject(&partition, Some(&header))))
    }

    fn reject(&self, batch: &ValidBatch, error: VerificationError) -> Rejection {
        let code = error.produce_error(self.operation);
        BatchFailure::Unverified(code, error).reject(&batch.partition, Some(&batch.header))
    }
}

impl ValidBatch {
    /// Appends the batch. If the same leader is starting its next leader epoch, waits for that and tries again.
    ///
    /// Only a transactional batch needs `version` and `guard`.
    async fn append(
        &mut self,
        version: TransactionVersion,
        guard: &mut Option<VerificationGuard>,
    ) -> Result<LogAppendResult, BatchFailure> {
        let mut appended = self.append_once(version, guard.as_ref()).await;
        let is_not_leader = matches!(appended, Err(AppendError::Rejected(AppendRejection::NotLeader)));
        // Boxed, so that other appends do not allocate room for this future.
        let wait = if is_not_leader { Some(Box::pin(self.partition.wait_for_next_epoch()).await) } else { None };

        if mutated!("new-epoch-rejects-produce", wait == Some(EpochWait::Leads), false) {
            // A guard holds for one leader epoch, so the batch may need another verification.
            *guard = None;
            appended = self.append_once(version, None).await;
        }
        if wait == Some(EpochWait::TimedOut) {
            return Err(BatchFailure::NextEpochTimedOut);
        }
        appended.map_err(BatchFailure::Append)
    }

    async fn append_once(
        &mut self,
        version: TransactionVersion,
        guard: Option<&VerificationGuard>,
    ) -> Result<LogAppendResult, AppendError> {
        let Self { partition, bytes, header, acks, .. } = self;
        let append = |leader: &mut Replica| {
            if header.is_transactional() {
                leader.append_transactional(bytes, *header, *acks, version, guard)
            } else {
                leader.append_as_leader(bytes, &[*header], *acks)
            }
        };
        partition.append_when_ready(append).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::tests::{between_epochs, run};
    use protocol::compression::Compression;
    use protocol::ids::{ProducerEpoch, ProducerId, Sequence, WallMillis};
    use protocol::record_batch::BatchBuilder;

    /// Appends a batch of an idempotent producer, and returns its error.
    async fn produce(partition: &Arc<Partition>, sequence: i32) -> Option<ErrorCode> {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(WallMillis(0), None, Some(b"value"), &[]);
        let bytes = BytesMut::from(builder.finish(ProducerId(7), ProducerEpoch(0), Sequence(sequence)));
        let header = BatchHeader::parse(&bytes).unwrap();
        let batch = ValidBatch { partition: partition.clone(), bytes, header, acks: Acks::Leader, position: (0, 0) };

        let outcome = RequestAppends::new(None, 9, false).append(batch).await;
        match outcome {
            Some(Ok(_)) => None,
            Some(Err(Rejection::Append(error))) => Some(error.error_code()),
            Some(Err(_)) | None => panic!("the batch has not reached the replica"),
        }
    }

    #[test]
    fn first_batch_is_not_overtaken_after_it_has_waited_in_vain_for_next_epoch() {
        run(|| async {
            let (partition, election) = between_epochs().await;
            time::sleep(Duration::from_secs(1)).await;
            assert_eq!(produce(&partition, 0).await, Some(ErrorCode::NotLeaderOrFollower));
            election.finish().await;

            assert_eq!(produce(&partition, 1).await, Some(ErrorCode::OutOfOrderSequenceNumber));
            assert_eq!(produce(&partition, 0).await, None);
            assert_eq!(produce(&partition, 1).await, None);
            assert_eq!(partition.traffic().failed_produces.get(), 2);
        });
    }
}
