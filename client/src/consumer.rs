//! The consumer: reads each assigned partition in offset order, starting at its fetch position.
//!
//! ```no_run
//! use gregor_client::{Cluster, ClusterOptions, Consumer, ConsumerOptions, GroupOptions};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let cluster = Cluster::new(ClusterOptions::new(["localhost:9092"]));
//!     let group = Some(GroupOptions::new("billing"));
//!     let consumer = Consumer::new(cluster, ConsumerOptions { group, ..ConsumerOptions::default() });
//!     consumer.subscribe(["orders"])?;
//!     // By default, the consumer commits its offsets every five seconds.
//!     loop {
//!         for record in consumer.poll(Duration::from_secs(1)).await? {
//!             println!("partition {}, offset {}: {:?}", record.partition, record.offset, record.value);
//!         }
//!     }
//! }
//! ```
//!
//! A poll sends the requests that the state machine in [`positions`] plans, and returns records from the fetch buffer.
//! Each request runs in its own task. Fetches are sent only during a poll. This module is the I/O layer: [`positions`]
//! interprets the leaders' responses, and [`membership`] the coordinator's.

pub mod assignors;
pub mod completed_fetch;
pub mod consumer_protocol;
mod fetcher;
pub mod group;
pub mod membership;
mod offsets;
mod options;
pub mod positions;

pub use assignors::Assignor;
pub use group::{CommitError, OffsetAndMetadata, RebalanceListener};
pub use membership::options::{
    ClassicProtocol, ConsumerProtocol, GroupOptions, GroupProtocol, InstanceId, InstanceIdError,
};
pub use membership::{ConsumerGroupMetadata, Generation, GroupError, MemberId};
pub use options::{ConsumerOptions, IsolationLevel};
pub use positions::{FetchPosition, FetchStall, OffsetResetStrategy, PositionError, PositionRules};

use crate::ClientError;
use crate::cluster::{Cluster, Leader};
use crate::wire::millis;
use crate::{PartitionName, now};
use bytes::Bytes;
use collections::SortedMap;
use completed_fetch::{CompletedFetch, FetchConfig};
use group::GroupContext;
use offsets::{EARLIEST, LATEST, ListedOffset};
use positions::{FetchToken, SubscriptionState};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, WallMillis};
use protocol::record_batch::{BatchError, RecordHeader, TimestampType};
use runtime::sync::{AsyncMutex, Lock, LockRank, Notify};
use runtime::{rand, time};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// A record returned by a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRecord {
    /// The topic from which the record was fetched.
    pub topic: Arc<str>,
    /// The topic id, which changes when the topic is recreated. Zero if the cluster has no topic ids.
    pub topic_id: TopicId,
    /// The partition that the record was read from.
    pub partition: PartitionIndex,
    /// The offset of the record in its partition.
    pub offset: Offset,
    /// The leader epoch of the record's batch.
    pub leader_epoch: LeaderEpoch,
    /// The create time or the log append time, depending on the topic configuration.
    pub timestamp: WallMillis,
    /// Whether the timestamp is the create time or the log append time.
    pub timestamp_type: TimestampType,
    /// The key, or `None` for a null key.
    pub key: Option<Bytes>,
    /// The value, or `None` for a null value.
    pub value: Option<Bytes>,
    /// The key-value pairs that the producer attached, in their original order.
    pub headers: Vec<RecordHeader>,
}

impl ConsumerRecord {
    /// Returns the partition and the offset to commit once this record is processed: its offset plus one.
    pub fn offset_to_commit(&self) -> (PartitionName, OffsetAndMetadata) {
        let committed = OffsetAndMetadata {
            offset: self.offset.plus(1),
            leader_epoch: Some(self.leader_epoch),
            metadata: String::new(),
        };
        (PartitionName { topic: self.topic.clone(), partition: self.partition }, committed)
    }
}

/// An error from a poll or a subscription.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumerError {
    /// The partition cannot be fetched from its position. Reported once; fetching resumes after a seek.
    #[error("{partition}: {cause}")]
    Position {
        /// The affected partition.
        partition: PartitionName,
        /// The reason why the position is unusable.
        cause: PositionError,
    },
    /// A batch is corrupt. The position stays before it, so the next poll fetches it again.
    #[error("{partition}: the batch at offset {offset} is corrupt: {cause}")]
    CorruptBatch {
        /// The affected partition.
        partition: PartitionName,
        /// The fetch position, which is inside or before the batch.
        offset: Offset,
        /// The validation or decoding error.
        cause: BatchError,
    },
    /// The consumer could not join its group, or was removed from it.
    #[error("group: {0}")]
    Group(#[from] GroupError),
    /// The operation requires a group ([`ConsumerOptions::group`]).
    #[error("the consumer has no group")]
    NoGroup,
    /// The pattern is not a valid regular expression.
    #[error("invalid subscription pattern: {0}")]
    InvalidPattern(String),
    /// Server-side pattern subscription requires `group.protocol=consumer` (KIP-848).
    #[error("server-side pattern subscription requires group.protocol=consumer")]
    RemotePatternUnsupported,
    /// The client has been closed, or cannot authenticate.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// The result of a lookup by timestamp: the first record at or after that timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetAndTimestamp {
    /// The offset of the record.
    pub offset: Offset,
    /// The timestamp of the record.
    pub timestamp: WallMillis,
    /// The leader epoch of the record, if the leader returned one.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// A Kafka consumer. Its partitions are assigned manually, or by its consumer group ([`group`]).
///
/// Dropping it without [`Consumer::close`] is like a crash: the group keeps the member until its session expires.
pub struct Consumer {
    shared: Arc<Shared>,
}

struct Shared {
    cluster: Cluster,
    options: ConsumerOptions,
    state: Lock<State>,
    /// Wakes a poll when a response has arrived or a rebalance callback is pending.
    poll_wakeup: Notify,
    /// Wakes the membership task.
    group_wakeup: Notify,
    /// Cancels the membership task's in-flight request or wait.
    group_interrupted: Notify,
    /// Held while a commit is in flight, so that a later commit cannot overtake it.
    commit_lock: AsyncMutex<()>,
}

struct State {
    positions: SubscriptionState,
    group: Option<GroupContext>,
    is_closed: bool,
    /// Completed fetches that are not fully consumed, oldest first.
    fetch_buffer: VecDeque<BufferedFetch>,
    /// The number of consecutive request failures per broker.
    failures: SortedMap<BrokerId, u32>,
}

/// The buffered fetch result of one partition.
struct BufferedFetch {
    partition: PartitionName,
    topic_id: TopicId,
    token: FetchToken,
    fetched: CompletedFetch,
}

impl Consumer {
    /// Creates a consumer with an empty assignment.
    pub fn new(cluster: Cluster, mut options: ConsumerOptions) -> Self {
        if let Some(group) = options.group.as_mut().filter(|group| group.rack.is_none()) {
            group.rack.clone_from(&cluster.options().rack);
        }
        let state = State {
            positions: SubscriptionState::new(options.auto_offset_reset).with_rules(options.position_rules),
            group: options.group.as_ref().map(|group| GroupContext::new(group, options.retry_backoff)),
            is_closed: false,
            fetch_buffer: VecDeque::new(),
            failures: SortedMap::new(),
        };
        let shared = Shared {
            cluster,
            options,
            state: Lock::new(LockRank::Consumer, state),
            poll_wakeup: Notify::new(),
            group_wakeup: Notify::new(),
            group_interrupted: Notify::new(),
            commit_lock: AsyncMutex::new(()),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Replaces the manual assignment. Retained partitions keep their position. New ones start at the group's committed
    /// offset, if there is one, and otherwise follow the offset reset strategy.
    ///
    /// # Panics
    /// If the consumer is subscribed.
    pub fn assign(&self, partitions: impl IntoIterator<Item = PartitionName>) {
        let partitions: Vec<PartitionName> = partitions.into_iter().collect();
        for partition in &partitions {
            self.shared.cluster.track(&partition.topic);
        }
        let mut state = self.shared.state.lock();
        match &state.group {
            None => state.positions.assign(partitions),
            Some(group) => {
                assert!(!group.is_subscribed(), "cannot assign partitions manually while subscribed");
                state.positions.assign_committed(partitions);
            }
        }
    }

    /// Returns the assigned partitions, sorted.
    pub fn assignment(&self) -> Vec<PartitionName> {
        self.shared.state.lock().positions.assignment().cloned().collect()
    }

    /// Sets the offset of the next fetch. Returns false if the partition is not assigned.
    pub fn seek(&self, partition: &PartitionName, offset: Offset) -> bool {
        self.seek_to_position(partition, FetchPosition { offset, leader_epoch: None })
    }

    /// Seeks to a saved position. A position with a leader epoch is validated first, so that log truncation is detected
    /// (KIP-320). Returns false if the partition is not assigned.
    pub fn seek_to_position(&self, partition: &PartitionName, position: FetchPosition) -> bool {
        self.shared.reset_recreated();
        self.shared.state.lock().positions.seek(partition, position)
    }

    /// Seeks to the log start offset. Returns false if the partition is not assigned.
    pub fn seek_to_beginning(&self, partition: &PartitionName) -> bool {
        self.shared.state.lock().positions.seek_to(partition, OffsetResetStrategy::Earliest)
    }

    /// Seeks to the end of the partition. Returns false if the partition is not assigned.
    pub fn seek_to_end(&self, partition: &PartitionName) -> bool {
        self.shared.state.lock().positions.seek_to(partition, OffsetResetStrategy::Latest)
    }

    /// Suspends fetching from a partition, which stays assigned. Returns false if it is not assigned.
    pub fn pause(&self, partition: &PartitionName) -> bool {
        self.shared.state.lock().positions.pause(partition)
    }

    /// Resumes fetching from a paused partition. Returns false if it is not assigned.
    pub fn resume(&self, partition: &PartitionName) -> bool {
        self.shared.state.lock().positions.resume(partition)
    }

    /// Returns the paused partitions, sorted.
    pub fn paused(&self) -> Vec<PartitionName> {
        self.shared.state.lock().positions.paused().cloned().collect()
    }

    /// Returns the position of the next record, or `None` before it is resolved or after a position error.
    pub fn position(&self, partition: &PartitionName) -> Option<FetchPosition> {
        self.shared.state.lock().positions.position(partition)
    }

    /// Returns the partitions whose fetches get errors, or none of the records that the broker has, sorted. The consumer
    /// retries them, and a poll does not report them.
    pub fn stalls(&self) -> Vec<(PartitionName, FetchStall)> {
        self.shared.state.lock().positions.stalls().map(|(tp, stall)| (tp.clone(), stall)).collect()
    }

    /// Returns up to `max_poll_records` records. If none are buffered, waits for the first ones until the timeout.
    ///
    /// The records of a partition are in offset order. A cancelled poll loses no records, but the rebalance listener
    /// may be called again. A group member rebalances only during polls, and must poll within `max.poll.interval.ms`.
    /// Auto-commit treats the records of a poll as processed once the next poll starts.
    ///
    /// # Errors
    /// [`ConsumerError`] for one partition (the next poll continues with the others), a [`GroupError`], or
    /// [`ClientError::Authentication`].
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<ConsumerRecord>, ConsumerError> {
        let shared = &self.shared;
        let deadline = time::now() + timeout;
        let mut changes = shared.cluster.changes();
        let _polling = group::PollGuard::new(shared);
        loop {
            let mut wakeup = pin!(shared.poll_wakeup.notified());
            wakeup.as_mut().enable();
            changes.borrow_and_update();
            let commit_at = match &shared.options.group {
                Some(_) => Box::pin(self.poll_group()).await?,
                None => None,
            };
            let wake_at = fetcher::send_requests(shared).into_iter().chain(commit_at).min();
            let records = self.drain()?;
            if !records.is_empty() {
                self.mark_unprocessed(&records);
                if shared.options.prefetches {
                    fetcher::send_requests(shared);
                }
                return Ok(records);
            }
            if let Some(error) = shared.cluster.authentication_error() {
                return Err(error.into());
            }
            if time::now() >= deadline {
                return Ok(records);
            }
            let wake_at = wake_at.map(|at| time::now() + Duration::from_millis(at.since(now())));
            let until = wake_at.map_or(deadline, |at| at.min(deadline));
            runtime::select! {
                () = wakeup => {}
                changed = changes.changed() => changed.map_err(|_| ClientError::Stopped)?,
                () = time::sleep_until(until) => {}
            }
        }
    }

    /// Drains records from the fetch buffer. An error that follows some records is deferred to the next call.
    fn drain(&self) -> Result<Vec<ConsumerRecord>, ConsumerError> {
        let mut guard = self.shared.state.lock();
        let state = &mut *guard;
        let mut records = Vec::new();
        while let Some(buffered) = state.fetch_buffer.front_mut() {
            if !state.positions.is_current(&buffered.partition, buffered.token) {
                state.fetch_buffer.pop_front();
                continue;
            }
            let limit = self.shared.options.max_poll_records - records.len();
            let result = buffered.drain(limit, &mut records);
            let position = buffered.fetched.position();
            let is_drained = !matches!(result, Ok(false));
            state.positions.advance(&buffered.partition, buffered.token, position, is_drained);
            let partition = buffered.partition.clone();
            match result {
                Ok(false) => break,
                Ok(true) => {
                    state.fetch_buffer.pop_front();
                    if records.is_empty() {
                        // The poll is about to wait, and has not sent the next fetch of this partition yet.
                        self.shared.poll_wakeup.notify_one();
                    }
                }
                Err(cause) if records.is_empty() => {
                    state.fetch_buffer.pop_front();
                    return Err(ConsumerError::CorruptBatch { partition, offset: position.offset, cause });
                }
                // The next poll fetches the batch again and reports the corruption.
                Err(_) => drop(state.fetch_buffer.pop_front()),
            }
        }
        if records.is_empty()
            && let Some((partition, cause)) = state.positions.next_failure()
        {
            return Err(ConsumerError::Position { partition, cause });
        }
        Ok(records)
    }

    /// Returns the log start offset of each partition.
    ///
    /// # Errors
    /// The last error of any partition, if not all of them are resolved before the timeout.
    pub async fn beginning_offsets(
        &self,
        partitions: &[PartitionName],
        timeout: Duration,
    ) -> Result<SortedMap<PartitionName, Offset>, ClientError> {
        self.offsets_at(partitions, EARLIEST, timeout).await
    }

    /// Returns each partition's end offset: the high watermark, or the last stable offset with `read_committed`.
    ///
    /// # Errors
    /// See [`Consumer::beginning_offsets`].
    pub async fn end_offsets(
        &self,
        partitions: &[PartitionName],
        timeout: Duration,
    ) -> Result<SortedMap<PartitionName, Offset>, ClientError> {
        self.offsets_at(partitions, LATEST, timeout).await
    }

    async fn offsets_at(
        &self,
        partitions: &[PartitionName],
        timestamp: WallMillis,
        timeout: Duration,
    ) -> Result<SortedMap<PartitionName, Offset>, ClientError> {
        let pending = partitions.iter().map(|partition| (partition.clone(), timestamp)).collect();
        let listed = self.list_offsets(pending, timeout).await?;
        Ok(listed.into_iter().filter_map(|(partition, listed)| Some((partition, listed.offset?))).collect())
    }

    /// Returns each partition's first record at or after the given timestamp, or `None` if there is none.
    ///
    /// # Errors
    /// See [`Consumer::beginning_offsets`].
    pub async fn offsets_for_times(
        &self,
        timestamps: SortedMap<PartitionName, WallMillis>,
        timeout: Duration,
    ) -> Result<SortedMap<PartitionName, Option<OffsetAndTimestamp>>, ClientError> {
        let listed = self.list_offsets(timestamps, timeout).await?;
        let found = listed.into_iter().map(|(partition, listed)| {
            let ListedOffset { timestamp, leader_epoch, .. } = listed;
            (partition, listed.offset.map(|offset| OffsetAndTimestamp { offset, timestamp, leader_epoch }))
        });
        Ok(found.collect())
    }

    /// Sends ListOffsets requests, with retries, until every partition is resolved.
    async fn list_offsets(
        &self,
        mut pending: SortedMap<PartitionName, WallMillis>,
        timeout: Duration,
    ) -> Result<SortedMap<PartitionName, ListedOffset>, ClientError> {
        let shared = &self.shared;
        let deadline = time::now() + timeout;
        for partition in pending.keys() {
            shared.cluster.track(&partition.topic);
        }
        let mut listed = SortedMap::new();
        let mut failures = 0u32;
        loop {
            let round = time::timeout_at(deadline, shared.list_offsets_once(&mut pending, &mut listed)).await;
            let error = match round {
                Ok(None) => return Ok(listed),
                Ok(Some(error)) if !error.is_retriable() || time::now() >= deadline => return Err(error),
                Ok(Some(error)) => error,
                Err(_) => return Err(timeout_error(&pending, timeout)),
            };
            tracing::debug!(%error, "ListOffsets request failed, retrying");
            failures = failures.saturating_add(1);
            shared.cluster.request_refresh();
            time::sleep_until(deadline.min(time::now() + shared.options.retry_backoff.after(failures, rand::next())))
                .await;
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.shared.stop();
    }
}

impl Shared {
    /// Marks the consumer as closed and stops the membership task.
    fn stop(&self) {
        self.state.lock().is_closed = true;
        self.group_interrupted.notify_waiters();
        self.group_wakeup.notify_one();
    }

    /// Sends one ListOffsets request per leader. Returns an error if any partition remains unresolved.
    async fn list_offsets_once(
        &self,
        pending: &mut SortedMap<PartitionName, WallMillis>,
        listed: &mut SortedMap<PartitionName, ListedOffset>,
    ) -> Option<ClientError> {
        let mut last = None;
        let mut by_leader: SortedMap<BrokerId, Vec<(PartitionName, Leader, WallMillis)>> = SortedMap::new();
        for (partition, timestamp) in pending.iter() {
            match self.cluster.leader(partition) {
                Some(leader) => {
                    by_leader.entry(leader.broker).or_default().push((partition.clone(), leader, *timestamp));
                }
                None => {
                    let topic = partition.topic.to_string();
                    last = Some(ClientError::NoLeader { topic, partition: partition.partition.0 });
                }
            }
        }
        let read_committed = self.options.isolation_level == IsolationLevel::ReadCommitted;
        for partitions in by_leader.into_values() {
            let request =
                offsets::list_offsets(&self.cluster, &partitions, read_committed, self.options.request_timeout);
            match request.await {
                Ok(results) => {
                    for (partition, result) in results {
                        match result {
                            Ok(found) if pending.remove(&partition).is_some() => {
                                listed.insert(partition, found);
                            }
                            Ok(_) => {}
                            Err(code) => {
                                last = Some(ClientError::Broker { code, message: Some(partition.to_string()) })
                            }
                        }
                    }
                }
                Err(error) => last = Some(error),
            }
        }
        let left = pending.keys().next();
        left.map(|partition| {
            let topic = partition.topic.to_string();
            last.unwrap_or(ClientError::NoLeader { topic, partition: partition.partition.0 })
        })
    }

    fn fetch_config(&self) -> FetchConfig {
        FetchConfig {
            read_committed: self.options.isolation_level == IsolationLevel::ReadCommitted,
            check_crc: self.options.check_crc,
            batch_budget: self.options.batch_budget,
        }
    }

    /// Updates a broker's count of consecutive failures, and returns its retry backoff in milliseconds.
    fn backoff_ms(&self, state: &mut State, broker: BrokerId, has_failed: bool) -> u64 {
        let failures = if has_failed { state.failures.get(&broker).copied().unwrap_or(0).saturating_add(1) } else { 0 };
        state.failures.insert(broker, failures);
        millis(self.options.retry_backoff.after(failures, rand::next()))
    }
}

impl BufferedFetch {
    /// Appends up to `limit` records to `records`. Returns true if the fetch is exhausted.
    fn drain(&mut self, limit: usize, records: &mut Vec<ConsumerRecord>) -> Result<bool, BatchError> {
        for _ in 0..limit {
            let Some(record) = self.fetched.next_consumer_record(&self.partition, self.topic_id)? else {
                return Ok(true);
            };
            records.push(record);
        }
        Ok(false)
    }
}

fn timeout_error(pending: &SortedMap<PartitionName, WallMillis>, after: Duration) -> ClientError {
    let address = pending.keys().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    ClientError::Timeout { address, api: "ListOffsets", after, sent: true }
}

#[cfg(test)]
mod tests;
