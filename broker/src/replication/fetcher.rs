//! The replica fetcher: replicates all partitions that this broker follows from one leader, one fetch at a time.
//!
//! [`super::truncation`] chooses truncation offsets. Before an append, the partition checks under its lock that the
//! leader epoch and the fetch offset are unchanged. Driven by [`super::fetchers`].
//!
//! ```text
//!  positions -> Fetch (long poll) -> append or truncate -> next Fetch immediately
//!                       |
//!                       a partition is added while the leader has no data: cancel the poll and send a new one
//! ```

mod batching;
mod leases;
mod partitions;
mod producers;
mod request;
mod slow;

pub use partitions::FetcherPartitions;

use super::session::{FetchRequestData, FetchSessionHandler};
use super::truncation;
use crate::clock::monotonic_now;
use crate::event::TruncationReason;
use crate::partition::{
    Partition, Replica,
    context::ReplicaContext,
    position::{EpochEnd, FollowerPosition, Truncation},
    rejection::NOT_READ,
    replica::{
        flushing::PendingFlush,
        replicating::{FollowerAppendError, LeaderData, ReplicationResult},
    },
    storage_error,
};
use connection::{ClientError, Connection, ConnectionOptions, PeerOutage, PendingResponse};
use futures_util::future::join_all;
use metadata::config::broker_keys;
use partitions::{FetcherId, Visit};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use protocol::internal::{CompactionState, LogStart, is_tail_uncommitted, leader_awaits_store, sync_request};
use protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, StrBytes,
    fetch_request::ReplicaState,
    fetch_response::PartitionData,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    topic_name,
};
use protocol::record_batch::BatchHeader;
use request::{forgotten, topics};
use runtime::mutant;
use runtime::time::{self, Instant};
use runtime::{buggify, rand, reachable, sometimes};
use std::sync::Arc;
use std::time::Duration;
use storage::StrayKind;

/// The initial backoff after an error. It doubles with each further error, up to `replica.fetch.backoff.ms`.
const BACKOFF_MIN: Duration = Duration::from_millis(20);

/// For how long fetches fail before a fetcher warns once. A leader that has crashed is replaced sooner.
const OUTAGE_PATIENCE: Duration = Duration::from_secs(4);

/// How long an in-flight fetch may still take before it is cancelled to include a new partition.
const POLL_GRACE: Duration = Duration::from_millis(5);

/// The minimum interval between two fetch cancellations.
const POLL_CANCEL_INTERVAL: Duration = Duration::from_millis(50);

/// How long all partitions wait for the flushes of some. A partition is not fetched while its flush runs.
const SYNC_WAIT_MAX: Duration = Duration::from_secs(1);

/// The configuration of a broker's replica fetchers.
#[derive(Clone, Debug)]
pub struct FetcherConfig {
    /// Finds the leaders, and authenticates to them.
    pub brokers: crate::inter_broker::InterBrokerClient,
    /// `broker.rack`, or empty if it is not set.
    pub rack: String,
    /// `replica.fetch.wait.max.ms`
    pub wait_max: Duration,
    /// `replica.fetch.min.bytes`
    pub bytes_min: i32,
    /// `replica.fetch.max.bytes`, the limit for each partition.
    pub partition_bytes_max: i32,
    /// `replica.fetch.response.max.bytes`
    pub response_bytes_max: i32,
    /// `replica.fetch.backoff.ms`, the maximum backoff after an error.
    pub backoff_max: Duration,
    /// `replica.socket.timeout.ms`
    pub socket_timeout: Duration,
}

/// The task that replicates partitions from one leader (`ReplicaFetcherThread`).
pub struct Fetcher {
    leader: BrokerId,
    context: Arc<ReplicaContext>,
    config: Arc<FetcherConfig>,
    followed: Arc<FetcherPartitions>,
    id: FetcherId,
    connection: Option<Connection>,
    session: FetchSessionHandler,
    /// The broker epoch of the last request.
    broker_epoch: BrokerEpoch,
    /// The number of consecutive connection errors.
    failures: u32,
    outage: PeerOutage,
    cancelled_at: Option<Instant>,
}

enum FetchOutcome {
    Response(FetchResponse),
    /// The fetch was cancelled because it is missing a partition that is due.
    Cancelled,
    /// No fetch was sent: empty logs had to get the leader's producer state first.
    Postponed,
}

#[derive(Debug, thiserror::Error)]
enum FetchFailure {
    #[error("broker {0} does not advertise the listener that this broker has as inter.broker.listener.name")]
    NoAddress(BrokerId),
    #[error(transparent)]
    Call(#[from] ClientError),
}

/// The result of processing one partition of a fetch response.
enum FetchStep {
    Done {
        flush: Option<PendingFlush>,
        /// Whether the log has reached the leader's high watermark.
        has_caught_up: bool,
    },
    /// The fetch offset is outside the leader's log: the follower must look up the leader's offsets.
    OutOfRange,
    /// The log is empty and starts inside the batch with this base offset.
    InsideBatch(Offset),
    /// The partition is fetched again after a backoff.
    Retry(ErrorCode),
}

impl Fetcher {
    /// Creates a fetcher for `leader`, which replaces any other of these partitions. It connects at the first fetch.
    pub fn new(
        leader: BrokerId,
        context: Arc<ReplicaContext>,
        config: Arc<FetcherConfig>,
        followed: Arc<FetcherPartitions>,
    ) -> Self {
        let session = FetchSessionHandler::default();
        let broker_epoch = BrokerEpoch::UNKNOWN;
        Self {
            leader,
            context,
            config,
            id: followed.take_over(),
            followed,
            connection: None,
            session,
            broker_epoch,
            failures: 0,
            outage: PeerOutage::default(),
            cancelled_at: None,
        }
    }

    /// Runs the fetch loop until the task is aborted, or another fetcher has replaced this one.
    pub async fn run(mut self) {
        while let Some(Visit { positions, next_due: next }) =
            self.followed.visit(self.id, &mut self.session, &self.context.throttles.followers)
        {
            if self.session.is_empty() {
                self.wait_until(next).await;
                continue;
            }
            if buggify!("late-follower-fetch") {
                time::sleep(Duration::from_millis(rand::range(1..200))).await;
            }
            let wait = next.map_or(self.config.wait_max, |next| (next - time::now()).min(self.config.wait_max));
            let unseeded = self.unseeded_replicas(&positions);
            let due = monotonic_now().plus(wait.as_millis() as u64);
            let polled_at = time::now();
            let polled = if unseeded.is_empty() {
                self.poll(wait).await
            } else {
                self.seed_producers(unseeded).await.map(|()| FetchOutcome::Postponed)
            };
            match polled {
                Ok(FetchOutcome::Response(response)) => {
                    self.on_response();
                    self.renew_leases(&positions, &response, due);
                    self.process_response(response).await;
                }
                Ok(FetchOutcome::Postponed) => self.on_response(),
                Ok(FetchOutcome::Cancelled) => reachable!("a long poll was cancelled for a new partition"),
                Err(error) => {
                    tracing::debug!(leader = self.leader.0, %error, "replica fetch failed");
                    if self.outage.on_failure(polled_at, time::now(), OUTAGE_PATIENCE) {
                        let leader = self.leader.0;
                        let listener = &self.config.brokers.listener;
                        tracing::warn!(leader, listener, %error, "follower cannot fetch from its leader");
                    }
                    self.connection = None;
                    self.session.reset();
                    let backoff = backoff(self.failures, self.config.backoff_max);
                    self.failures = self.failures.saturating_add(1);
                    self.wait_until(Some(time::now() + backoff)).await;
                }
            }
        }
    }

    fn on_response(&mut self) {
        self.failures = 0;
        if let Some(after) = self.outage.on_success(time::now()) {
            tracing::info!(leader = self.leader.0, ?after, "follower fetches from its leader again");
        }
    }

    /// Waits until a partition is added or `instant` is reached.
    async fn wait_until(&self, instant: Option<Instant>) {
        match instant {
            None => self.followed.added.notified().await,
            Some(instant) => {
                let _ = time::timeout_at(instant, self.followed.added.notified()).await;
            }
        }
    }

    async fn poll(&mut self, wait: Duration) -> Result<FetchOutcome, FetchFailure> {
        let connection = self.connection().await?;
        let broker_epoch = self.context.image.broker_epoch(self.context.local).unwrap_or(BrokerEpoch::UNKNOWN);
        // The leader needs the epoch for each partition's ISR changes, and does not read the idle ones.
        if std::mem::replace(&mut self.broker_epoch, broker_epoch) != broker_epoch {
            self.session.reset();
        }
        let session = self.session.request();
        let request = self.request(&session, wait);
        let version = connection.version_of::<FetchRequest>()?;
        let response = connection.submit(version, &request, wait + self.config.socket_timeout)?;
        self.await_or_cancel(response).await
    }

    async fn await_or_cancel(&mut self, response: PendingResponse<FetchRequest>) -> Result<FetchOutcome, FetchFailure> {
        let polled = runtime::select! {
            response = response.wait() => FetchOutcome::Response(response?),
            () = self.wait_for_addition() => FetchOutcome::Cancelled,
        };
        if matches!(polled, FetchOutcome::Cancelled) {
            // Responses are ordered, so the next request on this connection would wait behind the long poll.
            self.connection = None;
            self.session.on_cancelled();
            self.cancelled_at = Some(time::now());
        }
        Ok(polled)
    }

    /// Waits until the in-flight fetch should be cancelled for a partition that it is missing.
    async fn wait_for_addition(&self) {
        loop {
            match self.followed.next_addition_due(&self.session) {
                Some(due) if due <= time::now() => break,
                due => self.wait_until(due).await,
            }
        }
        let again = self.cancelled_at.map_or(Instant::from_nanos(0), |at| at + POLL_CANCEL_INTERVAL);
        time::sleep_until(again.max(time::now() + POLL_GRACE)).await;
    }

    async fn connection(&mut self) -> Result<Connection, FetchFailure> {
        if let Some(connection) = self.connection.as_ref().filter(|connection| !connection.is_closed()) {
            return Ok(connection.clone());
        }
        if self.connection.take().is_some() {
            self.session.reset();
        }
        let image = self.context.image.get();
        let route = self.config.brokers.route(&image, self.leader, &format!("fetcher-{}", self.leader));
        let (address, options) = route.ok_or(FetchFailure::NoAddress(self.leader))?;
        let options = ConnectionOptions {
            connect_timeout: self.config.backoff_max.max(Duration::from_secs(1)),
            request_timeout: self.config.socket_timeout,
            frame_bytes_max: usize::try_from(i32::MAX).expect("a usize holds 31 bits"),
            ..options
        };
        let connection = Connection::connect(&address, options).await?;
        Ok(self.connection.insert(connection).clone())
    }

    fn request(&self, session: &FetchRequestData, wait: Duration) -> FetchRequest {
        let replica =
            ReplicaState::default().with_replica_id(self.context.local.into()).with_replica_epoch(self.broker_epoch.0);
        FetchRequest::default()
            .with_replica_state(replica)
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(self.config.bytes_min)
            .with_max_bytes(self.config.response_bytes_max)
            .with_session_id(session.metadata.session_id)
            .with_session_epoch(session.metadata.session_epoch)
            .with_topics(topics(&session.to_send, self.config.partition_bytes_max))
            .with_forgotten_topics_data(forgotten(&session.forgotten))
            .with_rack_id(StrBytes::from_string(self.config.rack.clone()))
    }

    /// Processes each partition of a response, and waits for the flushes that must precede the next fetch. Truncations
    /// are synced concurrently, and each keeps only its own partition out of the fetches.
    async fn process_response(&mut self, response: FetchResponse) {
        let error = ErrorCode::from_wire(response.error_code);
        if !self.session.on_response(error, response.session_id) {
            tracing::debug!(leader = self.leader.0, %error, "leader rejected replica fetch");
            sometimes!(error == ErrorCode::FetchSessionIdNotFound, "a leader has lost a follower's fetch session");
            let _ = time::timeout(BACKOFF_MIN, self.followed.added.notified()).await;
            return;
        }
        let mut flushes = Vec::new();
        let mut out_of_range = Vec::new();
        let mut inside = Vec::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let tp = TopicPartition {
                    topic_id: TopicId(topic.topic_id),
                    partition: PartitionIndex(data.partition_index),
                };
                let Some(sent) = self.session.position(&tp).copied() else { continue };
                let Some(partition) = self.followed.current(&tp, sent.leader_epoch) else { continue };
                if data.error_code == NOT_READ.code() {
                    continue;
                }
                if data.records.as_ref().is_some_and(|records| !records.is_empty()) {
                    partition.simulated_write_time().await;
                }
                let Some(step) = self.process_unless_slow(&partition, &sent, data) else { continue };
                match step {
                    FetchStep::Done { flush, has_caught_up } => {
                        self.followed.on_success(&tp, sent.leader_epoch, has_caught_up);
                        self.charge_throttle(&partition, data);
                        flushes.extend(flush);
                    }
                    FetchStep::OutOfRange => out_of_range.push((tp, sent, partition)),
                    FetchStep::InsideBatch(base_offset) => inside.push((tp, sent, partition, base_offset, data)),
                    FetchStep::Retry(error) => self.backoff(&tp, sent.leader_epoch, error),
                }
            }
        }
        for (tp, sent, partition, base_offset, data) in inside {
            match restart_at_batch(&partition, &sent, base_offset, data).await {
                Ok(copied) => flushes.extend(copied.flush),
                Err(error) => self.backoff(&tp, sent.leader_epoch, error),
            }
        }
        for (tp, sent, partition) in out_of_range {
            if let Err(error) = self.reset(&sent, &partition).await {
                self.backoff(&tp, sent.leader_epoch, error);
            }
        }
        if !flushes.is_empty() {
            // A failed flush takes its replica offline.
            let flushed = join_all(flushes.into_iter().map(PendingFlush::finish));
            let _ = time::timeout(SYNC_WAIT_MAX, flushed).await;
        }
    }

    /// Charges the bytes fetched for a throttled replica to the follower throttle.
    fn charge_throttle(&self, partition: &Partition, data: &PartitionData) {
        let bytes = data.records.as_ref().map_or(0, |records| records.len() as u64);
        if bytes > 0 && partition.summary().throttled.follower {
            self.context.throttles.followers.record(bytes, monotonic_now());
        }
    }

    /// Handles `OFFSET_OUT_OF_RANGE`: looks up the leader's log start and end offsets, and truncates accordingly.
    #[mutant("corrupt-epoch-is-trusted", has_corrupt_epoch => false)]
    async fn reset(&mut self, sent: &FollowerPosition, partition: &Partition) -> Result<(), ErrorCode> {
        let mut start = self.list_offset(partition, sent.leader_epoch, -2).await?;
        let is_empty = sent.log_start_offset == sent.fetch_offset;
        let skips_copied = self.context.remote.properties.value(broker_keys::FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE);
        if skips_copied && is_empty && sent.fetch_offset < start {
            // The result is -1 unless the leader has a remote tier (KIP-1023).
            start = start.max(self.list_offset(partition, sent.leader_epoch, -6).await?);
        }
        let end = self.list_offset(partition, sent.leader_epoch, -1).await?;
        tracing::debug!(
            partition = %partition.id(), offset = sent.fetch_offset.0, leader_start = start.0, leader_end = end.0,
            "fetch offset out of range"
        );

        let mut replica = partition.lock().map_err(storage_error)?;
        let has_corrupt_epoch = sent.last_fetched_epoch > Some(sent.leader_epoch);
        let reason = TruncationReason::OutOfRange { leader_start: start, leader_end: end };
        let truncated = match truncation::on_out_of_range(sent.fetch_offset, start, end) {
            Truncation::None if has_corrupt_epoch => replica.discard_last_epoch(sent),
            Truncation::None => return Err(ErrorCode::OffsetOutOfRange),
            truncation => replica.truncate(sent, StrayKind::OnlyCopy, |_| (truncation, reason)),
        };
        truncated.map(drop).map_err(|error| error.error_code())
    }

    /// Requests the leader's earliest local (-2), latest (-1) or earliest uncopied (-6) offset with ListOffsets.
    async fn list_offset(
        &mut self,
        partition: &Partition,
        leader_epoch: LeaderEpoch,
        timestamp: i64,
    ) -> Result<Offset, ErrorCode> {
        let wanted = ListOffsetsPartition::default()
            .with_partition_index(partition.id().partition.0)
            .with_current_leader_epoch(leader_epoch.0)
            .with_timestamp(timestamp);
        let topic = ListOffsetsTopic::default().with_name(topic_name(partition.topic())).with_partitions(vec![wanted]);
        let request = ListOffsetsRequest::default().with_replica_id(self.context.local.into()).with_topics(vec![topic]);
        let connection = self.connection().await.map_err(|_| ErrorCode::NetworkException)?;
        let response = connection.call(&request).await.map_err(|_| ErrorCode::NetworkException)?;
        let found = response.topics.first().and_then(|topic| topic.partitions.first());
        let found = found.ok_or(ErrorCode::UnknownServerError)?;
        match ErrorCode::from_wire(found.error_code) {
            ErrorCode::None => Ok(Offset(found.offset)),
            error => Err(error),
        }
    }

    /// Excludes a partition from the next fetches, with exponential backoff.
    fn backoff(&self, tp: &TopicPartition, leader_epoch: LeaderEpoch, error: ErrorCode) {
        tracing::debug!(partition = %tp, leader = self.leader.0, %error, "partition fetch failed: backing off");
        sometimes!(error == ErrorCode::FencedLeaderEpoch, "a follower was fenced by its leader");
        sometimes!(error == ErrorCode::UnknownLeaderEpoch, "a follower had a newer leader epoch than its leader");
        self.followed.on_failure(tp, leader_epoch, self.config.backoff_max);
    }
}

/// Returns the first batch's base offset if the log is empty and starts inside that batch, as after DeleteRecords.
fn enclosing_batch(replica: &Replica, sent: &FollowerPosition, records: &[u8]) -> Option<Offset> {
    let first = BatchHeader::parse(records).ok()?;
    let last_offset = first.base_offset.plus(i64::from(first.last_offset_delta));
    let is_inside = first.base_offset < sent.fetch_offset && sent.fetch_offset <= last_offset;
    let state = replica.state();
    let is_empty = state.local_start_offset() == sent.fetch_offset && state.log_end_offset() == sent.fetch_offset;
    (is_inside && is_empty).then_some(first.base_offset)
}

/// Restarts an empty log at the batch that contains its start offset, and appends that batch immediately because the
/// leader would not return it again (`Partition.appendRecordsToFollowerOrFutureReplica`, KAFKA-5634).
async fn restart_at_batch(
    partition: &Arc<Partition>,
    sent: &FollowerPosition,
    base_offset: Offset,
    data: &PartitionData,
) -> Result<ReplicationResult, ErrorCode> {
    reachable!("an empty log restarts at the batch that contains the leader's log start offset");
    let restart = (Truncation::RestartAt(base_offset), TruncationReason::StartInsideBatch);
    let restarted = partition.lock().map_err(storage_error)?.truncate(sent, StrayKind::OnlyCopy, |_| restart);
    let restarted = restarted.map_err(|error| error.error_code())?;
    if let Some(settled) = restarted.pending_sync {
        // A failed sync takes the replica offline, and the append below then fails.
        let _ = settled.await;
    }
    let sent = FollowerPosition { fetch_offset: base_offset, ..*sent };
    let append = || {
        let mut replica = partition.lock().map_err(storage_error)?;
        replica.append_as_follower(&sent, &leader_data(data)).map_err(|error| error.error_code())
    };
    match append()? {
        ReplicationResult { pending_sync: Some(settled), .. } => {
            let _ = settled.await;
            append()
        }
        appended => Ok(appended),
    }
}

fn leader_data(data: &PartitionData) -> LeaderData<'_> {
    LeaderData {
        records: data.records.as_deref().unwrap_or_default(),
        high_watermark: Offset(data.high_watermark),
        log_start_offset: Offset(data.log_start_offset),
        offloaded_start: LogStart::of_leader(data),
        compaction: CompactionState::of_leader(data),
        sync_request: sync_request(data),
        awaits_store: leader_awaits_store(data),
    }
}

/// Applies one partition of a fetch response: appends its records, or truncates on a diverging epoch.
fn process_partition(partition: &Arc<Partition>, sent: &FollowerPosition, data: &PartitionData) -> FetchStep {
    match ErrorCode::from_wire(data.error_code) {
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange => return FetchStep::OutOfRange,
        error => return FetchStep::Retry(error),
    }
    let mut replica = match partition.lock() {
        Ok(replica) => replica,
        Err(stalled) => return FetchStep::Retry(storage_error(stalled)),
    };
    let done = if data.diverging_epoch.end_offset >= 0 {
        let leader = EpochEnd {
            leader_epoch: LeaderEpoch(data.diverging_epoch.epoch),
            end_offset: Offset(data.diverging_epoch.end_offset),
        };
        let kind = if is_tail_uncommitted(data) { StrayKind::Leftover } else { StrayKind::OnlyCopy };
        let copied = replica.truncate(sent, kind, |view| {
            truncation::on_diverging_epoch(
                sent,
                leader,
                view.epoch_end(leader.leader_epoch),
                Offset(data.log_start_offset),
            )
        });
        copied.map_err(|error| error.error_code())
    } else {
        let leader_data = leader_data(data);
        if let Some(base_offset) = enclosing_batch(&replica, sent, leader_data.records) {
            return FetchStep::InsideBatch(base_offset);
        }
        replica.append_as_follower(sent, &leader_data).map_err(|error| {
            // A log that is being rebuilt, or is frozen for a move, takes the records with a later fetch.
            if !matches!(
                error,
                FollowerAppendError::Rebuilding | FollowerAppendError::Log(storage::LogError::SyncPending { .. })
            ) {
                tracing::warn!(partition = %partition.id(), %error, "follower failed to append fetched records");
            }
            error.error_code()
        })
    };
    let has_caught_up = replica.state().log_end_offset() >= Offset(data.high_watermark);
    match done {
        Ok(result) => FetchStep::Done { flush: result.flush, has_caught_up },
        Err(error) => FetchStep::Retry(error),
    }
}

fn backoff(failures: u32, max: Duration) -> Duration {
    (BACKOFF_MIN * 2u32.saturating_pow(failures.min(16))).min(max)
}
