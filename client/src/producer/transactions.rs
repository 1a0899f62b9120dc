//! Transactions: the records and consumer offsets between a begin and a commit become visible together, or not at all.
//!
//! ```no_run
//! use gregor_client::{Cluster, ClusterOptions, Producer, ProducerOptions, ProducerRecord};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let cluster = Cluster::new(ClusterOptions::new(["localhost:9092"]));
//!     let transactional_id = Some("transfers-1".to_owned());
//!     let producer = Producer::new(cluster, ProducerOptions { transactional_id, ..ProducerOptions::default() });
//!     // Fences earlier producers with this id, and aborts the transaction that they left open.
//!     producer.init_transactions().await?;
//!
//!     producer.begin_transaction()?;
//!     for (account, amount) in [("alice", "-10"), ("bob", "+10")] {
//!         let record = ProducerRecord::value(amount).with_key(account);
//!         if let Err(error) = producer.send("transfers", None, record).await {
//!             producer.abort_transaction().await?;
//!             return Err(error.into());
//!         }
//!     }
//!     producer.commit_transaction().await?;
//!     Ok(())
//! }
//! ```
//!
//! The methods start operations in the state machine of `manager`, and wait for their results. One task sends the
//! requests that it plans. Every method is therefore cancel-safe: its operation continues, and another call of the same
//! method returns the result. Closing or dropping the producer leaves an open transaction to its timeout, or to the
//! next producer with the same transactional id.

mod error;
mod exchange;
mod manager;
mod requests;

pub use error::{TransactionError, TransactionMisuse, TransactionOperation};
pub use exchange::{TransactionIdentity, UnansweredRequests};
pub(super) use manager::TransactionManager;

use super::accumulator::CompletedBatch;
use super::{Producer, Shared, State, Waiter};
use crate::ClientError;
use crate::consumer::ConsumerGroupMetadata;
use crate::consumer::group::offset_commit::OffsetMap;
use crate::now;
use crate::retry::Backoff;
use exchange::{TransactionRequest, TransactionResponse};
use manager::BatchProgress;
use protocol::error_code::ErrorCode;
use protocol::transaction::ProducerIdAndEpoch;
use requests::CoordinatorClient;
use runtime::{rand, task, time};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// The backoff after `CONCURRENT_TRANSACTIONS`. It starts low, because a producer that begins right after a commit
/// routinely waits for the markers of that commit (KAFKA-5477).
const CONCURRENT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));

impl Producer {
    /// Acquires the producer id and epoch of the transactional id. This fences all earlier producers with that id, and
    /// waits until their last transaction has ended. Call it once, before the first transaction.
    ///
    /// # Errors
    /// [`TransactionError`], never `Abortable`.
    pub async fn init_transactions(&self) -> Result<(), TransactionError> {
        self.handle.shared.perform(TransactionOperation::Init).await
    }

    /// Opens a transaction. Its timeout starts with its first record or offset.
    ///
    /// # Errors
    /// [`TransactionError`], never `Retriable`.
    pub fn begin_transaction(&self) -> Result<(), TransactionError> {
        let shared = &self.handle.shared;
        let are_features_due = shared.state.lock().manager()?.begin(now())?;
        if are_features_due {
            task::spawn("feature-refresh", refresh_features(shared.clone()));
        }
        Ok(())
    }

    /// Adds offset commits of a consumer group to the open transaction. `group` is the consumer's
    /// [`group_metadata`](crate::Consumer::group_metadata), by which the group coordinator rejects the offsets of a
    /// member that no longer owns the partitions (KIP-447).
    ///
    /// # Errors
    /// [`TransactionError`]. After `Retriable` the offsets stay in the transaction: a commit waits for them, and an
    /// abort discards them.
    pub async fn send_offsets_to_transaction(
        &self,
        offsets: OffsetMap,
        group: &ConsumerGroupMetadata,
    ) -> Result<(), TransactionError> {
        let shared = &self.handle.shared;
        let number = shared.state.lock().manager()?.add_offsets(group, offsets, now())?;
        shared.progress.notify_waiters();
        shared.wait_for("send_offsets_to_transaction", |manager| manager.offsets_result(number)).await
    }

    /// Sends the buffered records and offsets, and commits the transaction. Consumers see it shortly afterwards, when
    /// the coordinator has written the markers.
    ///
    /// # Errors
    /// [`TransactionError`]. It is `Abortable` if any send of the transaction failed or has an unknown outcome, and if
    /// the transaction timed out.
    pub async fn commit_transaction(&self) -> Result<(), TransactionError> {
        self.handle.shared.perform(TransactionOperation::Commit).await
    }

    /// Fails the unsent records, waits for those in flight, and aborts the transaction. Bumps the producer epoch if the
    /// sequence numbers are uncertain (KIP-360).
    ///
    /// # Errors
    /// [`TransactionError`], never `Abortable`.
    pub async fn abort_transaction(&self) -> Result<(), TransactionError> {
        self.handle.shared.perform(TransactionOperation::Abort).await
    }

    /// Returns the producer id, epoch and protocol of the open or next transaction, or `None` before
    /// [`Producer::init_transactions`]. They change only during a commit or an abort.
    pub fn transaction_identity(&self) -> Option<TransactionIdentity> {
        let identity = self.handle.shared.state.lock().transactions.as_ref()?.identity();
        (identity.producer != ProducerIdAndEpoch::NONE).then_some(identity)
    }

    /// Returns the totals since the producer was created, for checkers of client histories. They are zero without a
    /// transactional id.
    pub fn unanswered_requests(&self) -> UnansweredRequests {
        self.handle.shared.state.lock().manager().map(|manager| manager.unanswered()).unwrap_or_default()
    }
}

impl State {
    fn manager(&mut self) -> Result<&mut TransactionManager, TransactionMisuse> {
        self.transactions.as_deref_mut().ok_or(TransactionMisuse::NotTransactional)
    }

    /// Fails the transaction if one of the `finished` batches failed, and then fails its waiting batches too. Call it
    /// under the same lock that completed the batches, or a commit could miss their failure.
    pub(super) fn propagate_failures(&mut self, finished: &mut Vec<CompletedBatch<Waiter>>) {
        let Some(manager) = &mut self.transactions else { return };
        for error in finished.iter().filter_map(|batch| batch.result.as_ref().err()) {
            manager.on_send_failed(&error.cause);
        }
        if let Some(cause) = manager.failure() {
            finished.extend(self.batches.fail_waiting(cause));
        }
    }

    fn batch_progress(&self) -> BatchProgress {
        if !self.batches.is_empty() {
            BatchProgress::Incomplete
        } else if self.batches.needs_sequence_reset() {
            BatchProgress::NeedsEpochBump
        } else {
            BatchProgress::Complete
        }
    }
}

impl Shared {
    /// Changes the transaction state, applies the consequences to the batches, and wakes all tasks that depend on it.
    /// Does nothing if the producer is not transactional.
    pub(super) fn update_transaction<T>(&self, change: impl FnOnce(&mut TransactionManager) -> T) -> Option<T> {
        let mut finished = Vec::new();
        let result = {
            let mut state = self.state.lock();
            let manager = state.transactions.as_deref_mut()?;
            let before = manager.identity().producer;
            let result = change(manager);
            let after = manager.identity();
            if after.producer != before {
                state.batches.restart_sequences(after.producer, after.version);
            }
            state.propagate_failures(&mut finished);
            result
        };
        self.complete_batches(finished);
        self.progress.notify_waiters();
        self.wake.notify_one();
        Some(result)
    }

    async fn perform(&self, operation: TransactionOperation) -> Result<(), TransactionError> {
        self.update_transaction(|manager| manager.start(operation)).ok_or(TransactionMisuse::NotTransactional)??;
        // The transaction accepts no more records, so its batches have no reason to linger.
        self.state.lock().batches.seal();
        self.wake.notify_one();
        self.wait_for(operation.method(), |manager| manager.take_result(operation)).await
    }

    /// Waits until `result` returns a value, for at most `max.block.ms`.
    async fn wait_for(
        &self,
        method: &'static str,
        result: impl Fn(&mut TransactionManager) -> Option<Result<(), TransactionError>>,
    ) -> Result<(), TransactionError> {
        let after = self.options.block_max;
        let deadline = time::now() + after;
        loop {
            let mut progress = pin!(self.progress.notified());
            progress.as_mut().enable();
            if let Some(result) = result(self.state.lock().manager()?) {
                return result;
            }
            if time::timeout_at(deadline, progress).await.is_err() {
                let timeout =
                    || ClientError::Timeout { address: "the cluster".to_owned(), api: method, after, sent: true };
                let cause = self.state.lock().manager()?.last_error().cloned().unwrap_or_else(timeout);
                return Err(TransactionError::Retriable(cause));
            }
        }
    }

    /// Waits until the state machine has a request to send.
    async fn next_request(&self) -> (TransactionRequest, TransactionIdentity) {
        loop {
            let mut progress = pin!(self.progress.notified());
            progress.as_mut().enable();
            let has_completed = {
                let mut state = self.state.lock();
                let batches = state.batch_progress();
                let manager = state.manager().expect("the producer is transactional");
                let was_waiting = manager.is_operation_running();
                if let Some(request) = manager.next_request(batches) {
                    return (request, manager.identity());
                }
                was_waiting && !manager.is_operation_running()
            };
            if has_completed {
                self.progress.notify_waiters();
            }
            progress.await;
        }
    }
}

/// Sends the requests of the state machine until the producer is closed.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut closing = pin!(shared.closing.notified());
    closing.as_mut().enable();
    if shared.buffer.is_closed() {
        return;
    }
    runtime::select! {
        () = closing => {}
        () = send_requests(&shared) => {}
    }
}

async fn send_requests(shared: &Shared) {
    let mut coordinators = CoordinatorClient::new(&shared.cluster, &shared.options);
    let mut failures = 0u32;
    loop {
        let (request, identity) = shared.next_request().await;
        let result = coordinators.send(&request, identity).await;
        let backoff = match &result {
            Err(error) if error.code() == Some(ErrorCode::ConcurrentTransactions) => Some(CONCURRENT_BACKOFF),
            Err(error) if error.is_retriable() => Some(shared.options.retry_backoff),
            Ok(_) | Err(_) => None,
        };
        shared.update_transaction(|manager| apply(manager, request, result));
        failures = if backoff.is_some() { failures.saturating_add(1) } else { 0 };
        if let Some(backoff) = backoff {
            time::sleep(backoff.after(failures, rand::next())).await;
        }
    }
}

fn apply(
    manager: &mut TransactionManager,
    request: TransactionRequest,
    result: Result<TransactionResponse, ClientError>,
) {
    match result {
        Ok(response) => manager.on_response(request, response),
        Err(error) => {
            tracing::debug!(?request, %error, "transaction request failed");
            manager.on_error(&request, error, now());
        }
    }
}

/// Reads `transaction.version` beside the transaction, so that an unresponsive broker does not delay it.
async fn refresh_features(shared: Arc<Shared>) {
    match requests::read_features(&shared.cluster).await {
        Ok(features) => drop(shared.update_transaction(|manager| manager.on_features(features))),
        Err(error) => tracing::debug!(%error, "reading the finalized features failed"),
    }
}

#[cfg(test)]
mod tests;
