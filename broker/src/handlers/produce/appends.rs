//! Appends the validated batches of a Produce request.
//!
//! A batch outside transactions, or one that continues an open transaction, is appended at once. The others are
//! deferred until the end of the request, and are verified with the coordinator together.
//!
//! A slow disk delays a batch until its log directory fails. If the replica makes no progress, the connection stops
//! waiting for the batch, which is then *queued*: it keeps its place among the replica's batches, and is finished by
//! [`BatchAppender::finish_queued`].
//!
//! Each step on the way to the replica adds one thing, and calls the next:
//!
//! | Step | Adds |
//! |---|---|
//! | [`BatchAppender::check_and_append`] | The check of a transaction's producer |
//! | Or, for deferred batches, [`BatchAppender::verify_and_append`] | A guard from the coordinator's verification |
//! | [`BatchAppender::append_or_queue`] | A limit on the wait of the connection |
//! | [`BatchAppender::append_in_turn`] | The order among the batches that wait for the replica |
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
        Partition, Replica,
        acknowledgement::Acks,
        append_queue::QueuePlace,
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
use futures_util::future::BoxFuture;
use protocol::{
    error_code::ErrorCode,
    record_batch::BatchHeader,
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
use runtime::{buggify, mutant, rand, reachable, task, time};
use std::{sync::Arc, time::Duration};

/// For how long a connection waits for a replica that makes no progress, before it goes on with its other batches. As
/// long as a disk only falls behind, that wait is what slows its producers down.
const CONNECTION_WAIT_MAX: Duration = Duration::from_millis(500);

/// A validated batch with its leader replica.
pub(super) struct ValidBatch {
    pub partition: Arc<Partition>,
    pub bytes: BytesMut,
    pub header: BatchHeader,
    pub acks: Acks,
    /// The batch's place, once it has had to wait behind others or for a slow disk.
    pub place: Option<QueuePlace>,
}

/// A transactional batch that waits for the coordinator's verification, while the request's other batches go ahead.
pub(super) struct DeferredBatch {
    pub batch: ValidBatch,
    pub position: ResponsePosition,
}

/// A batch that waits for a slow disk, while the connection goes on.
pub(super) struct QueuedBatch {
    pub append: BoxFuture<'static, AppendOutcome>,
    pub position: ResponsePosition,
}

/// How an attempt to append a batch has ended.
pub(super) enum AppendOutcome {
    /// The batch is in the log. It may not be acknowledged yet.
    Appended(LogAppendResult),
    Rejected(Rejection),
    /// The batch would open a transaction, and has no guard.
    Unverified(ValidBatch),
    /// The attempt goes on in this future, and no later batch can overtake it.
    Queued(BoxFuture<'static, AppendOutcome>),
}

/// The batches of a request that have no result yet.
#[derive(Default)]
pub(super) struct UnfinishedBatches {
    pub deferred: Vec<DeferredBatch>,
    pub queued: Vec<QueuedBatch>,
}

impl UnfinishedBatches {
    /// Fills in the result of a batch, or keeps the batch if it has none yet.
    pub fn record(&mut self, position: ResponsePosition, outcome: AppendOutcome, response: &mut ResponseBuilder) {
        match outcome {
            AppendOutcome::Appended(appended) => response.set_appended(position, appended),
            AppendOutcome::Rejected(rejection) => response.set_rejected(position, rejection),
            AppendOutcome::Unverified(batch) => self.deferred.push(DeferredBatch { batch, position }),
            AppendOutcome::Queued(append) => self.queued.push(QueuedBatch { append, position }),
        }
    }
}

/// What the append of a batch needs to know of its request and its broker.
#[derive(Clone, Copy)]
struct AppendSettings {
    operation: SupportedOperation,
    has_several_directories: bool,
}

/// Appends the batches of one request.
pub(super) struct BatchAppender {
    transactional_id: Option<String>,
    /// The producer of the first transactional batch. A request has one transactional id, and so one producer.
    producer: Option<ProducerIdAndEpoch>,
    settings: AppendSettings,
}

impl BatchAppender {
    pub fn new(transactional_id: Option<String>, api_version: i16, has_several_directories: bool) -> Self {
        let operation = SupportedOperation::of_produce(api_version);
        Self { transactional_id, producer: None, settings: AppendSettings { operation, has_several_directories } }
    }

    /// Checks the producer of a transactional batch, and tries to append the batch without a verification.
    pub async fn check_and_append(&mut self, batch: ValidBatch) -> AppendOutcome {
        if batch.header.is_transactional()
            && let Err(error) = self.check_producer(&batch.header)
        {
            return AppendOutcome::Rejected(Rejection::Code(error));
        }
        self.append_or_queue(batch, None).await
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

    /// Verifies the deferred batches with the coordinator, and appends or queues them.
    pub async fn verify_and_append(
        &self,
        unfinished: &mut UnfinishedBatches,
        verifier: &TransactionVerifier,
        response: &mut ResponseBuilder,
    ) {
        // A broker that does not know yet that it is the leader remembers nothing of the batches that it rejects, so
        // the producer's pipelined batches overtake their retries.
        if buggify!("not-leader-at-transaction-start") {
            runtime::observe::emit(|| crate::event::ReplicaEvent::ErrorInjected);
            time::sleep(Duration::from_millis(rand::range(1..300))).await;
            for DeferredBatch { position, .. } in unfinished.deferred.drain(..) {
                response.set_rejected(position, Rejection::Code(ErrorCode::NotLeaderOrFollower));
            }
            return;
        }

        while !unfinished.deferred.is_empty() {
            let batches = std::mem::take(&mut unfinished.deferred);
            let replicas: Vec<_> = batches.iter().map(|waiting| waiting.batch.partition.clone()).collect();
            let guards = verifier.verify(self.transaction(), &replicas).await;
            for (DeferredBatch { batch, position }, guard) in batches.into_iter().zip(guards) {
                let outcome = self.append_verified(batch, guard).await;
                unfinished.record(position, outcome, response);
            }
        }
    }

    /// Takes a queued batch to its result. It is verified on its own, because two requests that each kept one batch
    /// waiting for another could block each other's places.
    pub async fn finish_queued(
        &self,
        append: BoxFuture<'static, AppendOutcome>,
        verifier: &TransactionVerifier,
    ) -> Result<LogAppendResult, Rejection> {
        let mut outcome = append.await;
        loop {
            outcome = match outcome {
                AppendOutcome::Appended(appended) => return Ok(appended),
                AppendOutcome::Rejected(rejection) => return Err(rejection),
                AppendOutcome::Queued(append) => append.await,
                AppendOutcome::Unverified(batch) => {
                    // Boxed, so that other queued batches do not hold room for this future.
                    let verifying = verifier.verify(self.transaction(), std::slice::from_ref(&batch.partition));
                    let guard = Box::pin(verifying).await.pop().expect("each replica has a result");
                    self.append_verified(batch, guard).await
                }
            };
        }
    }

    fn transaction(&self) -> ClientTransaction<'_> {
        let id = self.transactional_id.as_deref().expect("an unverified batch has passed `check_producer`");
        let producer = self.producer.expect("an unverified batch has passed `check_producer`");
        ClientTransaction { id, producer, operation: self.settings.operation }
    }

    async fn append_verified(
        &self,
        batch: ValidBatch,
        guard: Result<VerificationGuard, VerificationError>,
    ) -> AppendOutcome {
        match guard {
            Ok(guard) => self.append_or_queue(batch, Some(guard)).await,
            // The append waits if the leader is starting its epoch, or its disk is slow.
            Err(VerificationError::Replica(AppendRejection::NotLeader | AppendRejection::Stalled)) => {
                self.append_or_queue(batch, None).await
            }
            Err(error) => {
                let failure = BatchFailure::Unverified(error.produce_error(self.settings.operation), error);
                AppendOutcome::Rejected(failure.reject(&batch.partition, Some(&batch.header)))
            }
        }
    }

    /// Appends a batch, or queues it if its replica makes no progress.
    #[mutant("queued-batch-is-overtaken", queue.is_empty() => true)]
    async fn append_or_queue(&self, mut batch: ValidBatch, guard: Option<VerificationGuard>) -> AppendOutcome {
        let partition = batch.partition.clone();
        let queue = partition.append_queue();
        if batch.place.is_none() && !queue.is_empty() {
            batch.place = Some(queue.enter());
        }
        let has_place = batch.place.is_some();

        let mut append = Box::pin(Self::append_in_turn(self.settings, batch, guard));
        let is_stuck = async {
            if !partition.delays_writes() {
                time::sleep_until(queue.advanced_at().unwrap_or_else(time::now) + CONNECTION_WAIT_MAX).await;
            }
        };
        runtime::select! {
            outcome = &mut append => return outcome,
            () = is_stuck => {}
        }

        reachable!("a batch waits for a slow disk while its connection goes on");
        // This batch is at the replica already, so its place only keeps the later ones behind it.
        let late_place = (!has_place).then(|| queue.enter());
        AppendOutcome::Queued(Box::pin(async move {
            let mut outcome = append.await;
            if let AppendOutcome::Unverified(batch) = &mut outcome
                && late_place.is_some()
            {
                batch.place = late_place;
            }
            outcome
        }))
    }

    /// Appends a batch after those that have earlier places. It keeps its own until the replica knows of any failure.
    async fn append_in_turn(
        settings: AppendSettings,
        mut batch: ValidBatch,
        guard: Option<VerificationGuard>,
    ) -> AppendOutcome {
        // A write that hangs for good must not take the place with it.
        let place = batch.place.take();
        if let Some(place) = &place {
            place.turn().await;
        }
        let mut outcome = Self::append_isolated(settings, batch, guard).await;
        if let AppendOutcome::Unverified(batch) = &mut outcome {
            batch.place = place;
        }
        outcome
    }

    /// Appends a batch, and gives up if its write hangs until one of several log directories times out.
    async fn append_isolated(
        settings: AppendSettings,
        mut batch: ValidBatch,
        mut guard: Option<VerificationGuard>,
    ) -> AppendOutcome {
        let AppendSettings { operation, has_several_directories } = settings;
        let header = batch.header;
        let partition = batch.partition.clone();
        let isolated_from = has_several_directories.then_some(&*partition);
        let append = async move {
            let appended = batch.append_with_epoch_retry(operation.version(), &mut guard).await;
            (batch, appended, guard.is_some())
        };

        let failure = match isolate(isolated_from, append).await {
            Ok((_, Ok(appended), _)) => return AppendOutcome::Appended(appended),
            Ok((batch, Err(BatchFailure::Append(AppendError::Rejected(AppendRejection::Unverified))), had_guard)) => {
                if !had_guard {
                    return AppendOutcome::Unverified(batch);
                }
                overtaken_by_marker(operation)
            }
            Ok((_, Err(failure), _)) | Err(failure) => failure,
        };
        AppendOutcome::Rejected(failure.reject(&partition, Some(&header)))
    }
}

/// Returns the failure of a batch whose guard a marker has invalidated. That marker ended the batch's own transaction,
/// unless the producer relies on the leader to add partitions: it may then have changed protocols without waiting for
/// its last markers.
fn overtaken_by_marker(operation: SupportedOperation) -> BatchFailure {
    let error = VerificationError::Coordinator(match operation {
        SupportedOperation::AddPartition => ErrorCode::ConcurrentTransactions,
        SupportedOperation::Verify | SupportedOperation::VerifyAbortable => ErrorCode::TransactionAbortable,
    });
    BatchFailure::Unverified(error.produce_error(operation), error)
}

impl ValidBatch {
    /// Appends the batch. If the replica is starting a leader epoch, waits for that and tries again.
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
    Box::pin(task::isolate(append, replica.disk_timed_out())).await.ok_or(BatchFailure::DiskTimedOut)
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
        let batch = ValidBatch { partition: partition.clone(), bytes, header, acks: Acks::Leader, place: None };

        let mut outcome = BatchAppender::new(None, 9, false).check_and_append(batch).await;
        if let AppendOutcome::Queued(append) = outcome {
            outcome = append.await;
        }
        match outcome {
            AppendOutcome::Appended(_) => None,
            AppendOutcome::Rejected(Rejection::Append(error)) => Some(error.error_code()),
            AppendOutcome::Rejected(_) | AppendOutcome::Unverified(_) | AppendOutcome::Queued(_) => {
                panic!("the batch has not reached the replica")
            }
        }
    }

    #[test]
    fn batches_wait_in_order_when_next_epoch_takes_long_to_become_durable() {
        run(|| async {
            let (partition, election) = between_epochs().await;
            let after = async |seconds| time::sleep(Duration::from_secs(seconds)).await;
            let second = async {
                after(1).await;
                produce(&partition, 1).await
            };
            let durable = async {
                after(8).await;
                election.finish().await;
            };
            let (second, first, ()) = futures_util::future::join3(second, produce(&partition, 0), durable).await;
            assert_eq!((first, second), (None, None));
            assert_eq!(partition.status().log_end_offset.0, 3);
        });
    }
}
