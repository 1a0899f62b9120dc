//! Appends the validated batches of a Produce request.
//!
//! A batch outside transactions, or one that continues an open transaction, is appended at once. The others are
//! deferred until the end of the request, and are verified with the coordinator together.
//!
//! Each step on the way to the replica adds one thing, and calls the next:
//!
//! | Step | Adds |
//! |---|---|
//! | [`BatchAppender::check_and_append`] | The check of a transaction's producer |
//! | Or, for deferred batches, [`BatchAppender::verify_and_append`] | A guard from the coordinator's verification |
//! | [`BatchAppender::append_isolated`] | Protection from a write that hangs |
//! | [`ValidBatch::append_with_epoch_retry`] | A second attempt if the leader is between two of its epochs |
//! | [`ValidBatch::append_under_lock`] | The replica's lock |

use super::{
    Rejection,
    failure::BatchFailure,
    response::{ResponseBuilder, ResponsePosition},
};
use crate::{
    partition::{
        Partition, Replica, STALL_POLL_INTERVAL, STALL_WAIT_MAX,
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
use runtime::{buggify, mutant, rand, task, time};
use std::{sync::Arc, time::Duration};

/// A validated batch with its leader replica.
pub(super) struct ValidBatch {
    pub partition: Arc<Partition>,
    pub bytes: BytesMut,
    pub header: BatchHeader,
    pub acks: Acks,
}

/// A transactional batch that waits for the coordinator's verification, while the request's other batches go ahead.
pub(super) struct DeferredBatch {
    pub batch: ValidBatch,
    pub position: ResponsePosition,
}

/// How an attempt to append a batch has ended.
pub(super) enum AppendOutcome {
    /// The batch is in the log. It may not be acknowledged yet.
    Appended(LogAppendResult),
    Rejected(Rejection),
    /// The batch would open a transaction, and has no valid guard. If it `had_guard`, a marker has invalidated that.
    Unverified {
        batch: ValidBatch,
        had_guard: bool,
    },
}

/// Appends the batches of one request.
pub(super) struct BatchAppender {
    transactional_id: Option<String>,
    operation: SupportedOperation,
    /// The producer of the first transactional batch. A request has one transactional id, and so one producer.
    producer: Option<ProducerIdAndEpoch>,
    has_several_directories: bool,
}

impl BatchAppender {
    pub fn new(transactional_id: Option<String>, api_version: i16, has_several_directories: bool) -> Self {
        let operation = SupportedOperation::of_produce(api_version);
        Self { transactional_id, operation, producer: None, has_several_directories }
    }

    /// Checks the producer of a transactional batch, and tries to append the batch without a verification.
    pub async fn check_and_append(&mut self, batch: ValidBatch) -> AppendOutcome {
        if batch.header.is_transactional()
            && let Err(error) = self.check_producer(&batch.header)
        {
            return AppendOutcome::Rejected(Rejection::Code(error));
        }
        self.append_isolated(batch, None).await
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

    /// Verifies the deferred batches with the coordinator, appends them, and fills in their results.
    pub async fn verify_and_append(
        &self,
        mut deferred: Vec<DeferredBatch>,
        verifier: &TransactionVerifier,
        response: &mut ResponseBuilder,
    ) {
        let id = self.transactional_id.as_deref().expect("a deferred batch has passed `check_producer`");
        let producer = self.producer.expect("a deferred batch has passed `check_producer`");
        let transaction = ClientTransaction { id, producer, operation: self.operation };
        // A broker that does not know yet that it is the leader remembers nothing of the batches that it rejects, so
        // the producer's pipelined batches overtake their retries.
        if buggify!("not-leader-at-transaction-start") {
            runtime::observe::emit(|| crate::event::ReplicaEvent::ErrorInjected);
            time::sleep(Duration::from_millis(rand::range(1..300))).await;
            for DeferredBatch { position, .. } in deferred {
                response.set_rejected(position, Rejection::Code(ErrorCode::NotLeaderOrFollower));
            }
            return;
        }

        let mut overtaken = Vec::new();
        while !deferred.is_empty() {
            let batches = std::mem::take(&mut deferred);
            let replicas: Vec<_> = batches.iter().map(|waiting| waiting.batch.partition.clone()).collect();
            let guards = verifier.verify(transaction, &replicas).await;
            for (DeferredBatch { batch, position }, guard) in batches.into_iter().zip(guards) {
                let outcome = match guard {
                    Ok(guard) => self.append_isolated(batch, Some(guard)).await,
                    // The append waits if the same leader is starting its next epoch.
                    Err(VerificationError::Replica(AppendRejection::NotLeader)) => {
                        self.append_isolated(batch, None).await
                    }
                    Err(error) => AppendOutcome::Rejected(self.reject_unverified(&batch, error)),
                };
                match outcome {
                    AppendOutcome::Appended(appended) => response.set_appended(position, appended),
                    AppendOutcome::Rejected(rejection) => response.set_rejected(position, rejection),
                    AppendOutcome::Unverified { batch, had_guard } => {
                        let queue = if had_guard { &mut overtaken } else { &mut deferred };
                        queue.push(DeferredBatch { batch, position });
                    }
                }
            }
        }

        // A marker has overtaken these guards. It ended the batch's own transaction, unless the producer relies on the
        // leader to add partitions: it may then have changed protocols without waiting for its last markers.
        let error = VerificationError::Coordinator(match self.operation {
            SupportedOperation::AddPartition => ErrorCode::ConcurrentTransactions,
            SupportedOperation::Verify | SupportedOperation::VerifyAbortable => ErrorCode::TransactionAbortable,
        });
        for DeferredBatch { batch, position } in &overtaken {
            response.set_rejected(*position, self.reject_unverified(batch, error));
        }
    }

    /// Appends a batch, and gives up if its write hangs on one of several log directories.
    async fn append_isolated(&self, mut batch: ValidBatch, mut guard: Option<VerificationGuard>) -> AppendOutcome {
        let version = self.operation.version();
        let header = batch.header;
        let partition = batch.partition.clone();
        let isolated_from = self.has_several_directories.then_some(&*partition);
        let append = async move {
            let appended = batch.append_with_epoch_retry(version, &mut guard).await;
            (batch, appended, guard.is_some())
        };

        let failure = match isolate(isolated_from, append).await {
            Ok((_, Ok(appended), _)) => return AppendOutcome::Appended(appended),
            Ok((batch, Err(BatchFailure::Append(AppendError::Rejected(AppendRejection::Unverified))), had_guard)) => {
                return AppendOutcome::Unverified { batch, had_guard };
            }
            Ok((_, Err(failure), _)) | Err(failure) => failure,
        };
        AppendOutcome::Rejected(failure.reject(&partition, Some(&header)))
    }

    fn reject_unverified(&self, batch: &ValidBatch, error: VerificationError) -> Rejection {
        let code = error.produce_error(self.operation);
        BatchFailure::Unverified(code, error).reject(&batch.partition, Some(&batch.header))
    }
}

impl ValidBatch {
    /// Appends the batch. If the same leader is starting its next leader epoch, waits for that and tries again.
    ///
    /// Only a transactional batch needs `version` and `guard`.
    #[mutant("new-epoch-rejects-produce", wait => if wait == EpochWait::Leads { EpochWait::NotElected } else { wait })]
    async fn append_with_epoch_retry(
        &mut self,
        version: TransactionVersion,
        guard: &mut Option<VerificationGuard>,
    ) -> Result<LogAppendResult, BatchFailure> {
        let appended = self.append_under_lock(version, guard.as_ref()).await;
        if !matches!(appended, Err(AppendError::Rejected(AppendRejection::NotLeader))) {
            return appended.map_err(BatchFailure::Append);
        }

        // Boxed, so that other appends do not allocate room for this future.
        let wait = Box::pin(self.partition.wait_for_next_epoch()).await;
        match wait {
            EpochWait::Leads => {
                // A guard holds for one leader epoch, so the batch may need another verification.
                *guard = None;
                self.append_under_lock(version, None).await.map_err(BatchFailure::Append)
            }
            EpochWait::NotElected => appended.map_err(BatchFailure::Append),
            EpochWait::TimedOut => Err(BatchFailure::NextEpochTimedOut),
        }
    }

    /// Waits for the replica's lock, and appends the batch by the rules for its kind.
    async fn append_under_lock(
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

/// Runs an append. Given its replica, isolates it, so that the connection can go on to other log directories if the
/// write hangs.
pub(super) async fn isolate<T: Send + 'static>(
    replica: Option<&Partition>,
    append: impl Future<Output = T> + Send + 'static,
) -> Result<T, BatchFailure> {
    let Some(replica) = replica else { return Ok(append.await) };
    Box::pin(async move {
        let hangs = replica.unresponsive(STALL_WAIT_MAX + 2 * STALL_POLL_INTERVAL);
        if replica.rejects_appends() {
            Err(BatchFailure::Stalled)
        } else if let Some(appended) = task::isolate(append, hangs).await {
            Ok(appended)
        } else if replica.disk().has_timed_out() {
            Err(BatchFailure::DiskTimedOut)
        } else {
            Err(BatchFailure::AppendHangs)
        }
    })
    .await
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
        let batch = ValidBatch { partition: partition.clone(), bytes, header, acks: Acks::Leader };

        let outcome = BatchAppender::new(None, 9, false).check_and_append(batch).await;
        match outcome {
            AppendOutcome::Appended(_) => None,
            AppendOutcome::Rejected(Rejection::Append(error)) => Some(error.error_code()),
            AppendOutcome::Rejected(_) | AppendOutcome::Unverified { .. } => {
                panic!("the batch has not reached the replica")
            }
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
