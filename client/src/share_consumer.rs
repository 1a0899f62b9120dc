//! The share consumer (KIP-932): reads topics as a queue. A leader lends each record to one member of the group, which
//! acknowledges it before its lock expires.
//!
//! ```no_run
//! use gregor_client::{Cluster, ClusterOptions, ShareConsumer, ShareConsumerOptions};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let cluster = Cluster::new(ClusterOptions::new(["localhost:9092"]));
//!     let consumer = ShareConsumer::new(cluster, ShareConsumerOptions::new("workers"));
//!     consumer.subscribe(["jobs"]);
//!     // By default, each poll accepts the records of the one before.
//!     loop {
//!         for job in consumer.poll(Duration::from_secs(1)).await? {
//!             println!("delivery {} of {:?}", job.delivery_count, job.record.value);
//!         }
//!     }
//! }
//! ```
//!
//! It follows Java's `KafkaShareConsumer`. A lock runs from the fetch, and several leaders may respond at once, so a
//! poll can return a buffered record whose lock has ended. Unlike Java's, it releases the records of a corrupt batch
//! instead of rejecting them, because another fetch may return them intact.
//!
//! The state machines `membership`, `deliveries` and `session` decide, and `tasks` sends their requests.

mod acknowledgements;
mod deliveries;
mod membership;
mod messages;
mod options;
mod session;
mod tasks;

pub use acknowledgements::{AcknowledgementOutcome, AcknowledgementResult};
pub use options::{AcknowledgementMode, AcquireMode, ShareConsumerOptions};

use crate::wire::millis;
use crate::{ClientError, Cluster, ConsumerRecord, PartitionName, now};
use deliveries::Deliveries;
use membership::ShareMembership;
use protocol::ids::{BrokerId, Offset, TopicId, TopicPartition};
use protocol::record_batch::BatchError;
use protocol::share::AcknowledgeType;
use runtime::sync::{AsyncMutex, Lock, LockRank, Notify, watch};
use runtime::{rand, time};
use std::{pin::pin, sync::Arc, time::Duration};

/// How long an asynchronous commit is retried (`default.api.timeout.ms`).
const ASYNC_COMMIT_TIMEOUT_MS: u64 = 60_000;

/// A record that a share consumer has acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareRecord {
    /// The contents and the position of the record.
    pub record: ConsumerRecord,
    /// How often the group has acquired the record, from 1. A new leader may repeat a count.
    pub delivery_count: i16,
    /// The leader that holds the record's lock. No other broker takes its acknowledgement.
    pub broker: BrokerId,
    /// Whether the poll returns the record again because its lock was renewed. That is not a new delivery.
    pub is_renewed: bool,
}

impl ShareRecord {
    fn partition_name(&self) -> PartitionName {
        PartitionName { topic: self.record.topic.clone(), partition: self.record.partition }
    }

    fn position(&self) -> (TopicPartition, Offset) {
        (TopicPartition { topic_id: self.record.topic_id, partition: self.record.partition }, self.record.offset)
    }
}

/// An error from a poll or an acknowledgement. The consumer remains usable, unless it is closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareConsumerError {
    /// The coordinator refuses the member: the group is full, has another type or is not authorized.
    #[error("cannot join the share group: {0}")]
    Group(ClientError),
    /// The leader refuses to deliver the records of a partition.
    #[error("{partition}: {cause}")]
    Partition {
        /// The affected partition.
        partition: PartitionName,
        /// The leader's error.
        cause: ClientError,
    },
    /// A batch is corrupt. The consumer releases its records, and those after it in the response.
    #[error("{partition}: the batch at offset {offset} is corrupt: {cause}")]
    CorruptBatch {
        /// The affected partition.
        partition: PartitionName,
        /// An offset inside or before the batch.
        offset: Offset,
        /// The validation or decoding error.
        cause: BatchError,
    },
    /// In explicit mode, a record of the last poll has no acknowledgement.
    #[error("acknowledge every record before the next poll")]
    Unacknowledged,
    /// The record's acknowledgement is already committed, or the renewal of its lock has failed.
    #[error("{partition}: the consumer no longer holds offset {offset}")]
    NotHeld {
        /// The partition of the record.
        partition: PartitionName,
        /// The offset of the record.
        offset: Offset,
    },
    /// A record was acknowledged in implicit mode.
    #[error("acknowledging a record requires share.acknowledgement.mode=explicit")]
    ImplicitMode,
    /// A poll came before the subscription.
    #[error("subscribe to a topic before the first poll")]
    NotSubscribed,
    /// The client is closed or cannot authenticate, or a broker refuses whole requests.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// A member of a share group. Give each its own [`Cluster`], because a share session belongs to a connection.
///
/// Dropping it without [`ShareConsumer::close`] is like a crash: its records are delivered again once the connections
/// close or the locks expire.
pub struct ShareConsumer {
    shared: Arc<Shared>,
    /// Ends the background tasks when it is changed or dropped.
    stop: watch::Sender<u64>,
    /// Held during a commit, because the state collects the results of one at a time.
    commit_lock: AsyncMutex<()>,
}

type AcknowledgementCallback = Arc<dyn Fn(&AcknowledgementResult) + Send + Sync>;

struct Shared {
    cluster: Cluster,
    options: ShareConsumerOptions,
    member_id: Arc<str>,
    state: Lock<State>,
    /// Wakes the calls of the application.
    progress: Notify,
    sessions_wakeup: Notify,
    heartbeat_wakeup: Notify,
}

struct State {
    membership: ShareMembership,
    deliveries: Deliveries,
    callback: Option<AcknowledgementCallback>,
}

impl ShareConsumer {
    /// Creates a consumer. It joins its group at the first poll.
    pub fn new(cluster: Cluster, options: ShareConsumerOptions) -> Self {
        // Kafka 4.1 parses a member id as a UUID in base64, which is how a topic id is written.
        let member_id: Arc<str> = TopicId(rand::uuid()).to_string().into();
        let state = State {
            membership: ShareMembership::new(&options, &member_id, cluster.options().rack.as_deref()),
            deliveries: Deliveries::new(options.clone()),
            callback: None,
        };
        let shared = Arc::new(Shared {
            cluster,
            options,
            member_id,
            state: Lock::new(LockRank::Consumer, state),
            progress: Notify::new(),
            sessions_wakeup: Notify::new(),
            heartbeat_wakeup: Notify::new(),
        });
        let (stop, stopped) = watch::channel(0);
        tasks::start(shared.clone(), stopped);
        Self { shared, stop, commit_lock: AsyncMutex::new(()) }
    }

    /// Replaces the subscription. With no topics, the member leaves its group.
    pub fn subscribe<S: AsRef<str>>(&self, topics: impl IntoIterator<Item = S>) {
        let topics = topics.into_iter().map(|topic| Arc::<str>::from(topic.as_ref()));
        let topics = topics.inspect(|topic| self.shared.cluster.track(topic)).collect();
        self.shared.state.lock().membership.subscribe(topics);
        self.shared.heartbeat_wakeup.notify_one();
    }

    /// Returns the id that the consumer has chosen. It keeps it when it rejoins.
    pub fn member_id(&self) -> Arc<str> {
        self.shared.member_id.clone()
    }

    /// Changes `max.poll.records` for later fetches. A record that is acquired in vain loses one of its deliveries.
    pub fn set_max_poll_records(&self, count: usize) {
        self.shared.state.lock().deliveries.set_max_records(count);
    }

    /// Returns the assigned partitions, sorted. Other members may have the same ones.
    pub fn assignment(&self) -> Vec<PartitionName> {
        let assigned = self.shared.state.lock().membership.assignment().clone();
        let names = assigned.iter().filter_map(|tp| self.shared.name_of(*tp));
        names.collect::<collections::SortedSet<_>>().into_iter().collect()
    }

    /// Returns the duration of a record's lock, once a leader has reported it.
    pub fn acquisition_lock_timeout(&self) -> Option<Duration> {
        self.shared.state.lock().deliveries.lock_timeout()
    }

    /// Sets the function that receives the result of every acknowledgement, once. It runs on a background task.
    pub fn on_acknowledgement(&self, callback: impl Fn(&AcknowledgementResult) + Send + Sync + 'static) {
        self.shared.state.lock().callback = Some(Arc::new(callback));
    }

    /// Sends the acknowledgements of the last poll, and waits for records until the timeout. While the consumer has
    /// renewed records, it returns only those. A cancelled poll loses no records.
    ///
    /// # Errors
    /// See [`ShareConsumerError`].
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<ShareRecord>, ShareConsumerError> {
        let shared = &self.shared;
        let deadline = time::now() + timeout;
        loop {
            let mut progress = pin!(shared.progress.notified());
            progress.as_mut().enable();
            let polled = shared.state.lock().poll(millis(deadline - time::now()));
            shared.sessions_wakeup.notify_one();
            shared.heartbeat_wakeup.notify_one();
            let records = polled?;
            if !records.is_empty() {
                return Ok(records);
            }
            if let Some(error) = shared.cluster.authentication_error() {
                return Err(error.into());
            }
            if time::now() >= deadline || time::timeout_at(deadline, progress).await.is_err() {
                return Ok(records);
            }
        }
    }

    /// Sets the acknowledgement of a record. The next poll, commit or close sends it.
    ///
    /// # Errors
    /// [`ShareConsumerError::ImplicitMode`] and [`ShareConsumerError::NotHeld`].
    pub fn acknowledge(&self, record: &ShareRecord, kind: AcknowledgeType) -> Result<(), ShareConsumerError> {
        self.shared.state.lock().deliveries.acknowledge(record, kind)
    }

    /// Sends the acknowledgements, and returns the results of all that had none yet (`commitSync`). In implicit mode,
    /// it accepts the records of the last poll. What remains at the timeout is reported as unknown, and continues.
    pub async fn commit(&self, timeout: Duration) -> Vec<AcknowledgementResult> {
        let _committing = self.commit_lock.lock().await;
        {
            let deliveries = &mut self.shared.state.lock().deliveries;
            deliveries.commit(now().plus(millis(timeout)));
            deliveries.await_results(timeout);
        }
        self.wait_until(time::now() + timeout, |state| !state.deliveries.is_awaiting()).await;
        self.shared.state.lock().deliveries.take_awaited()
    }

    /// Like [`Self::commit`], without waiting. The results go to [`Self::on_acknowledgement`].
    pub fn commit_async(&self) {
        self.shared.state.lock().deliveries.commit(now().plus(ASYNC_COMMIT_TIMEOUT_MS));
        self.shared.sessions_wakeup.notify_one();
    }

    /// Sends the acknowledgements, releases all other records and leaves the group. Returns results as a commit does.
    /// In implicit mode, commit first: closing does not accept the records of the last poll.
    pub async fn close(&self, timeout: Duration) -> Vec<AcknowledgementResult> {
        let _committing = self.commit_lock.lock().await;
        let deadline = time::now() + timeout;
        {
            let deliveries = &mut self.shared.state.lock().deliveries;
            deliveries.close();
            deliveries.await_results(timeout);
        }
        // An unresponsive leader must not take the time for leaving.
        self.wait_until(time::now() + timeout / 2, |state| state.deliveries.is_idle()).await;
        self.subscribe::<&str>([]);
        self.wait_until(deadline, |state| state.deliveries.is_idle() && state.membership.has_left()).await;
        self.stop.send_modify(|stops| *stops += 1);
        self.shared.state.lock().deliveries.abandon();
        self.shared.report();
        self.shared.state.lock().deliveries.take_awaited()
    }

    async fn wait_until(&self, deadline: time::Instant, is_done: fn(&State) -> bool) {
        self.shared.sessions_wakeup.notify_one();
        loop {
            let mut progress = pin!(self.shared.progress.notified());
            progress.as_mut().enable();
            let has_ended = is_done(&self.shared.state.lock());
            if has_ended || time::timeout_at(deadline, progress).await.is_err() {
                return;
            }
        }
    }
}

impl State {
    /// One step of a poll that may wait for another `wait_ms`.
    fn poll(&mut self, wait_ms: u64) -> Result<Vec<ShareRecord>, ShareConsumerError> {
        if self.deliveries.is_closing() {
            return Err(ClientError::Stopped.into());
        }
        self.membership.set_polled_until(now());
        self.membership.check()?;
        let records = self.deliveries.poll()?;
        if records.is_empty() {
            self.membership.set_polled_until(now().plus(wait_ms));
        }
        Ok(records)
    }
}

impl Shared {
    fn name_of(&self, tp: TopicPartition) -> Option<PartitionName> {
        Some(PartitionName { topic: self.cluster.topic_name(tp.topic_id)?, partition: tp.partition })
    }

    /// Passes the new results to the callback, and wakes the calls of the application.
    fn report(&self) {
        let (results, callback) = {
            let mut state = self.state.lock();
            (state.deliveries.take_results(), state.callback.clone())
        };
        if let Some(callback) = callback {
            for result in results.iter() {
                callback(result);
            }
        }
        self.progress.notify_waiters();
    }
}
