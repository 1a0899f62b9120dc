//! The producer: sends records to partitions in order, and reports each record's offset or whether it may have been
//! appended.
//!
//! ```no_run
//! use gregor_client::{Cluster, ClusterOptions, Compression, Producer, ProducerOptions, ProducerRecord};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let cluster = Cluster::new(ClusterOptions::new(["localhost:9092"]));
//!     let options = ProducerOptions { compression: Compression::Zstd, ..ProducerOptions::default() };
//!     let producer = Producer::new(cluster, options);
//!
//!     // Unlike `send`, `enqueue` does not wait for the acknowledgement, so the records can share a batch.
//!     let mut acknowledgements = Vec::new();
//!     for state in ["placed", "paid", "shipped"] {
//!         let record = ProducerRecord::value(state).with_key("order-17");
//!         acknowledgements.push(producer.enqueue("orders", None, record).await?);
//!     }
//!     for acknowledgement in acknowledgements {
//!         println!("written at {:?}", acknowledgement.await?.offset);
//!     }
//!     producer.close(Duration::from_secs(30)).await;
//!     Ok(())
//! }
//! ```
//!
//! One task sends the requests that the state machine in [`accumulator`] plans, and one task per request waits for its
//! response. The state machines make all decisions on retries and sequence numbers. A producer with a transactional id
//! sends records only within [`transactions`].

pub mod accumulator;
pub mod batch;
pub mod outcome;
pub mod partitioner;
mod send_rules;
mod sender;
pub mod sequence;
pub mod transactions;

pub use outcome::{ProduceError, ProduceErrorKind, RecordMetadata};
pub use send_rules::{SendOrder, SendRules, UnreachableLeader};
pub use transactions::{
    TransactionError, TransactionIdentity, TransactionMisuse, TransactionOperation, UnansweredRequests,
};

use crate::ClientError;
use crate::cluster::Cluster;
use crate::decision::ClientDecision;
use crate::retry::Backoff;
use crate::wire::millis;
use crate::{PartitionName, now};
use accumulator::{AccumulatorConfig, CompletedBatch, RecordAccumulator};
use batch::RecordParts;
use bytes::Bytes;
use collections::SortedMap;
use partitioner::StickyPartitioner;
use protocol::compression::Compression;
use protocol::ids::{PartitionIndex, WallMillis};
use protocol::record_batch::{BatchBuilder, RecordHeader};
use protocol::transaction::TransactionVersion;
use runtime::sync::{Lock, LockRank, Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use runtime::{rand, task, time};
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use transactions::TransactionManager;

/// The replicas that must have a record before it is acknowledged (`acks`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Acks {
    /// `acks=0`: the record is written to the socket. The broker sends no response. A record is delivered at most
    /// once: it is not retried after its write has begun. After a reconnection, records may overtake those that the
    /// broker is still reading from the old connection.
    None,
    /// `acks=1`: the leader has appended the record.
    Leader,
    /// `acks=all`: all in-sync replicas have the record.
    #[default]
    All,
}

impl Acks {
    /// Returns the value of `acks` in a Produce request.
    pub const fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// The producer configuration. The defaults follow Kafka's Java client.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// The acknowledgement level (`acks`).
    pub acks: Acks,
    /// Whether each record is appended exactly once and in order despite retries (KIP-98). Requires [`Acks::All`]; with
    /// any other level, idempotence is disabled.
    pub idempotent: bool,
    /// The compression codec for batches (`compression.type`).
    pub compression: Compression,
    /// The uncompressed size in bytes at which a batch is sent without lingering (`batch.size`).
    pub batch_bytes: usize,
    /// The maximum size of a request, and of a record, in bytes (`max.request.size`).
    pub request_bytes: usize,
    /// How long a batch waits for more records (`linger.ms`).
    pub linger: Duration,
    /// The maximum time from enqueuing a record to reporting its result (`delivery.timeout.ms`).
    pub delivery_timeout: Duration,
    /// The timeout of one request (`request.timeout.ms`).
    pub request_timeout: Duration,
    /// How long the leader may wait for its followers. The default is 10% less than `request_timeout`, so that its
    /// response arrives in time. Kafka's Java producer sends `request_timeout` itself (`Sender.sendProduceRequests`).
    pub replication_timeout: Option<Duration>,
    /// The maximum number of retries of a batch within the delivery timeout (`retries`).
    pub retries_max: u32,
    /// The backoff before a retry, which is skipped if a newer leader is known (`retry.backoff.ms`,
    /// `retry.backoff.max.ms`).
    pub retry_backoff: Backoff,
    /// The maximum number of in-flight requests per broker. Capped at 5 with idempotence, because a broker retains 5
    /// batches per producer.
    pub in_flight_max: usize,
    /// The maximum total bytes of incomplete records; further sends wait (`buffer.memory`).
    pub buffer_bytes: usize,
    /// The maximum number of incomplete records. Each then takes at least its share of `buffer_bytes`.
    pub buffer_records_max: Option<usize>,
    /// The rules in which other libraries differ from the Java producer.
    pub rules: SendRules,
    /// The maximum time that a send waits for metadata and for buffer memory, and that a transaction method waits for
    /// its result (`max.block.ms`).
    pub block_max: Duration,
    /// The id that makes the producer transactional, and by which it fences its predecessors (`transactional.id`). It
    /// implies [`Acks::All`] and idempotence.
    pub transactional_id: Option<String>,
    /// The age at which the coordinator aborts an open transaction (`transaction.timeout.ms`).
    pub transaction_timeout: Duration,
    /// The newest transaction protocol to use if the cluster's `transaction.version` allows it. Below `V2`, the
    /// producer uses TV1, as librdkafka does.
    pub transaction_version_max: TransactionVersion,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            idempotent: true,
            compression: Compression::None,
            batch_bytes: 16 << 10,
            request_bytes: 1 << 20,
            linger: Duration::from_millis(5),
            delivery_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            replication_timeout: None,
            retries_max: u32::MAX,
            retry_backoff: Backoff::new(Duration::from_millis(50), Duration::from_secs(1)),
            in_flight_max: 5,
            buffer_bytes: 32 << 20,
            buffer_records_max: None,
            rules: SendRules::default(),
            block_max: Duration::from_secs(60),
            transactional_id: None,
            transaction_timeout: Duration::from_secs(60),
            transaction_version_max: TransactionVersion::LATEST,
        }
    }
}

/// The number of batches that a broker retains per producer and partition (`ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
const NUM_BATCHES_TO_RETAIN: usize = 5;

impl ProducerOptions {
    fn accumulator_config(&self) -> AccumulatorConfig {
        let idempotent = self.idempotent && self.acks == Acks::All;
        let in_flight_max = if idempotent { self.in_flight_max.min(NUM_BATCHES_TO_RETAIN) } else { self.in_flight_max };
        let mut rules = self.rules;
        rules.order = match rules.order {
            SendOrder::Independent if idempotent => SendOrder::OneAtATime,
            SendOrder::LastFailedFirst if idempotent => SendOrder::Pipelined,
            order => order,
        };
        AccumulatorConfig {
            batch_bytes: self.batch_bytes,
            request_bytes: self.request_bytes,
            linger_ms: millis(self.linger),
            delivery_timeout_ms: millis(self.delivery_timeout),
            retries_max: self.retries_max,
            retry_backoff: self.retry_backoff,
            rules,
            in_flight_max,
            idempotent,
            transactional: self.transactional_id.is_some(),
            compression: self.compression,
        }
    }
}

/// A record to produce.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    /// The key, which determines the partition unless the caller specifies one.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone, which deletes the key in a compacted topic.
    pub value: Option<Bytes>,
    /// Application-defined key-value pairs. Their order is preserved, and keys may repeat.
    pub headers: Vec<RecordHeader>,
    /// The create time; `None` uses the current time.
    pub timestamp: Option<WallMillis>,
}

impl ProducerRecord {
    /// Creates a record with only a value.
    pub fn value(value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// Sets the record's key.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }
}

/// A Kafka producer. Cheap to clone. Dropping the last handle fails all unsent records, so call [`Producer::close`]
/// first.
#[derive(Clone)]
pub struct Producer {
    handle: Arc<Handle>,
}

struct Handle {
    shared: Arc<Shared>,
}

struct Shared {
    cluster: Cluster,
    options: ProducerOptions,
    state: Lock<State>,
    /// The available buffer memory, with one permit per byte.
    buffer: Arc<Semaphore>,
    /// Wakes the sender task when a batch may be ready to send.
    wake: Notify,
    /// Notified when a batch completes or the transaction state changes.
    progress: Notify,
    /// Notified once, when the producer stops.
    closing: Notify,
}

struct State {
    batches: RecordAccumulator<Waiter>,
    sticky: SortedMap<Arc<str>, StickyPartitioner>,
    /// Whether a task is requesting a producer id.
    acquiring: bool,
    /// The reason why the producer accepts no more records.
    stopped: Option<ClientError>,
    /// `None` without a transactional id.
    transactions: Option<Box<TransactionManager>>,
}

/// The result channel of one record, and the buffer memory that the record holds until it completes.
#[derive(Debug)]
struct Waiter {
    sender: oneshot::Sender<Result<RecordMetadata, ProduceError>>,
    _permit: OwnedSemaphorePermit,
}

/// The future result of sending one record. Records that are enqueued to one partition are appended in that order.
#[derive(Debug)]
pub struct FutureRecordMetadata {
    receiver: oneshot::Receiver<Result<RecordMetadata, ProduceError>>,
}

impl Future for FutureRecordMetadata {
    type Output = Result<RecordMetadata, ProduceError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.receiver).poll(context).map(|result| {
            let unknown = ProduceError { kind: ProduceErrorKind::Unknown, cause: ClientError::Stopped };
            result.unwrap_or(Err(unknown))
        })
    }
}

impl Producer {
    /// Creates a producer and starts its sender task.
    pub fn new(cluster: Cluster, mut options: ProducerOptions) -> Self {
        let transactions = options.transactional_id.is_some().then(|| {
            options.acks = Acks::All;
            options.idempotent = true;
            Box::new(TransactionManager::new(millis(options.transaction_timeout), options.transaction_version_max))
        });
        let capacity = options.buffer_bytes.min(Semaphore::MAX_PERMITS);
        let batches = RecordAccumulator::new(options.accumulator_config());
        let state = State { batches, sticky: SortedMap::new(), acquiring: false, stopped: None, transactions };
        let shared = Arc::new(Shared {
            cluster,
            options,
            state: Lock::new(LockRank::Producer, state),
            buffer: Arc::new(Semaphore::new(capacity)),
            wake: Notify::new(),
            progress: Notify::new(),
            closing: Notify::new(),
        });
        task::spawn("producer-sender", sender::run(shared.clone()));
        if shared.options.transactional_id.is_some() {
            task::spawn("transaction-manager", transactions::run(shared.clone()));
        }
        Self { handle: Arc::new(Handle { shared }) }
    }

    /// Sends a record and waits for the result. Without `partition`, the key's hash or the sticky partitioner selects
    /// the partition.
    ///
    /// # Errors
    /// [`ProduceError`], whose kind indicates whether the record may have been appended anyway.
    pub async fn send(
        &self,
        topic: &str,
        partition: Option<PartitionIndex>,
        record: ProducerRecord,
    ) -> Result<RecordMetadata, ProduceError> {
        self.enqueue(topic, partition, record).await?.await
    }

    /// Adds a record to the accumulator, and returns a future of its result. Waits for metadata and for buffer memory.
    ///
    /// # Errors
    /// Always of kind [`ProduceErrorKind::Rejected`]: the topic or partition is unknown, the record is too large, the
    /// buffer stayed full, or the producer is closed. A transactional producer also needs an open transaction in which
    /// no send has failed, and each of these errors prevents its commit.
    pub async fn enqueue(
        &self,
        topic: &str,
        partition: Option<PartitionIndex>,
        record: ProducerRecord,
    ) -> Result<FutureRecordMetadata, ProduceError> {
        let shared = &self.handle.shared;
        let transaction = shared.start_send().map_err(ProduceError::rejected)?;
        let reject = |cause| {
            if let Some(number) = transaction {
                shared.update_transaction(|manager| manager.on_enqueue_failed(number, &cause));
            }
            ProduceError::rejected(cause)
        };
        let partition = shared.partition_of(topic, partition, &record).await.map_err(reject)?;
        let buffer_permit = shared.buffer_permit(record.bytes_max()).await.map_err(reject)?;
        let (sender, receiver) = oneshot::channel();
        let waiter = Waiter { sender, _permit: buffer_permit };
        let mut state = shared.state.lock();
        if let Some(error) = &state.stopped {
            return Err(ProduceError::rejected(error.clone()));
        }
        let is_new_partition = match state.transactions.as_mut().zip(transaction) {
            Some((manager, number)) => manager.add_record(number, &partition).map_err(ProduceError::rejected)?,
            None => false,
        };
        let should_wake = state.batches.append(&partition, record.parts(), waiter, now());
        drop(state);
        if is_new_partition {
            shared.progress.notify_waiters();
        }
        if should_wake {
            shared.wake.notify_one();
        }
        Ok(FutureRecordMetadata { receiver })
    }

    /// Sends all buffered records without lingering, and waits until each has succeeded or failed.
    pub async fn flush(&self) {
        let shared = &self.handle.shared;
        let newest = shared.state.lock().batches.begin_flush();
        let _guard = FlushGuard(shared);
        shared.wake.notify_one();
        loop {
            let mut progress = pin!(shared.progress.notified());
            progress.as_mut().enable();
            if newest.is_none_or(|newest| shared.state.lock().batches.is_finished(newest)) {
                return;
            }
            progress.await;
        }
    }

    /// Stops accepting records and flushes until the timeout. The remaining records then fail as rejected or with an
    /// unknown outcome.
    pub async fn close(&self, timeout: Duration) {
        self.handle.shared.state.lock().stopped.get_or_insert(ClientError::Stopped);
        let _ = time::timeout(timeout, self.flush()).await;
        self.handle.shared.stop();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.stop();
    }
}

/// Ends a flush when dropped, so that a cancelled flush ends too.
struct FlushGuard<'a>(&'a Shared);

impl Drop for FlushGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().batches.end_flush();
    }
}

impl ProducerRecord {
    /// Returns the most bytes that the record takes up in a request, which [`ProducerOptions::request_bytes`] limits.
    pub fn bytes_max(&self) -> usize {
        BatchBuilder::record_bytes_max(self.key.as_deref(), self.value.as_deref(), &self.headers)
    }

    fn parts(&self) -> RecordParts<'_> {
        RecordParts {
            timestamp: self.timestamp.unwrap_or_else(|| WallMillis(time::wall_now())),
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &self.headers,
        }
    }
}

impl Shared {
    /// Checks that the producer accepts records. Returns the number of the open transaction, if it is transactional.
    fn start_send(&self) -> Result<Option<u64>, ClientError> {
        let mut state = self.state.lock();
        // The manager counts the send first, so that a record that `close` rejects prevents the commit too.
        let number = state.transactions.as_mut().map(|manager| manager.start_send()).transpose();
        state.stopped.clone().map_or(number, Err)
    }

    /// Waits for the topic's metadata, and selects the partition for a record.
    async fn partition_of(
        &self,
        topic: &str,
        partition: Option<PartitionIndex>,
        record: &ProducerRecord,
    ) -> Result<PartitionName, ClientError> {
        let mut known = self.cluster.topic(topic, self.options.block_max).await?;
        if let Some(partition) = partition {
            if !known.partitions.contains_key(&partition) {
                // Partitions may have been added since the last refresh.
                self.cluster.refresh().await?;
                known = self.cluster.topic(topic, self.options.block_max).await?;
            }
            if !known.partitions.contains_key(&partition) {
                return Err(ClientError::NoLeader { topic: topic.to_owned(), partition: partition.0 });
            }
            return Ok(PartitionName::new(topic, partition));
        }
        let partitions = i32::try_from(known.partitions.len()).expect("a partition count fits in an i32");
        if partitions == 0 {
            return Err(ClientError::UnknownTopic { topic: topic.to_owned() });
        }
        if let Some(key) = &record.key {
            return Ok(PartitionName::new(topic, partitioner::for_key(key, partitions)));
        }
        let available = || {
            let available = known.partitions.iter().filter(|(_, partition)| partition.leader.is_some());
            available.map(|(index, _)| *index).collect()
        };
        let bytes = record.bytes_max();
        let mut state = self.state.lock();
        let name = state.sticky.get_key_value(topic).map_or_else(|| Arc::from(topic), |(name, _)| name.clone());
        let sticky = state.sticky.entry(Arc::clone(&name)).or_default();
        let partition = sticky.choose(partitions, available, bytes, self.options.batch_bytes, rand::next());
        Ok(PartitionName { topic: name, partition })
    }

    /// Reserves `bytes` of buffer memory, waiting for at most `max.block.ms`.
    async fn buffer_permit(&self, bytes: usize) -> Result<OwnedSemaphorePermit, ClientError> {
        let limit = self.options.request_bytes.min(self.options.buffer_bytes);
        if bytes > limit {
            return Err(ClientError::RecordTooLarge { bytes, limit });
        }
        let share = self.options.buffer_records_max.and_then(|records| self.options.buffer_bytes.checked_div(records));
        let permits = u32::try_from(bytes.max(share.unwrap_or(0))).map_err(|_| ClientError::Stopped)?;
        let mut buffer_permit = pin!(self.buffer.clone().acquire_many_owned(permits));
        // Most records find room, and a timer would cost more than the rest of their way into a batch.
        if let Poll::Ready(acquired) = poll_fn(|context| Poll::Ready(buffer_permit.as_mut().poll(context))).await {
            return acquired.map_err(|_| ClientError::Stopped);
        }
        let block_max = if self.options.rules.fails_when_full { Duration::ZERO } else { self.options.block_max };
        match time::timeout(block_max, buffer_permit).await {
            Ok(Ok(buffer_permit)) => Ok(buffer_permit),
            Ok(Err(_)) => Err(ClientError::Stopped),
            Err(_) => Err(ClientError::BufferFull { after: block_max }),
        }
    }

    /// Reports the result of each record in the completed batches.
    fn complete_batches(&self, finished: Vec<CompletedBatch<Waiter>>) {
        if finished.is_empty() {
            return;
        }
        for batch in finished {
            // A batch without records has failed earlier, when its delivery timeout expired in flight.
            if let Some(reason) = batch.failure.filter(|_| !batch.records.is_empty()) {
                let may_be_appended = batch.result.as_ref().is_err_and(|error| !error.is_rejected());
                let partition = batch.partition.clone();
                ClientDecision::BatchFailed { partition, records: batch.records.len(), reason, may_be_appended }
                    .report();
            }
            for (waiter, delta) in batch.records.into_iter().zip(0i64..) {
                let result = batch.result.clone().map(|(base_offset, log_append_time)| RecordMetadata {
                    topic_id: batch.topic_id,
                    partition: batch.partition.partition,
                    offset: base_offset.map(|base| base.plus(delta)),
                    log_append_time,
                });
                // The caller may have dropped the future.
                let _ = waiter.sender.send(result);
            }
        }
        self.progress.notify_waiters();
    }

    /// Stops the producer. Unsent batches fail; in-flight batches complete when their responses arrive.
    fn stop(&self) {
        let finished = {
            let mut state = self.state.lock();
            state.stopped.get_or_insert(ClientError::Stopped);
            if let Some(manager) = &mut state.transactions {
                manager.fail(ClientError::Stopped);
            }
            state.batches.fail_waiting(&ClientError::Stopped)
        };
        self.complete_batches(finished);
        if self.options.transactional_id.is_some() {
            self.progress.notify_waiters();
        }
        // A task that starts too late for the notification finds the buffer closed.
        self.buffer.close();
        self.closing.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
