//! Sends the markers of decided transactions to the partition leaders (Kafka's `TransactionMarkerChannelManager`).
//!
//! A partition is retried until its leader has committed the marker, however long it has no leader or too few in-sync
//! replicas. Only a deleted partition is dropped. A leader responds after at most [`COMMIT_WAIT_MAX`], and retries have
//! connections of their own, so a stalled partition does not hold up the markers that share its request. Repeating a
//! marker is harmless: see [`crate::partition::replica::transactions`].

mod writer;

pub use writer::MarkerWriter;

use crate::inter_broker::channel::{BatchedCall, BrokerChannel, CallResults};
use crate::{
    inter_broker::InterBrokerClient, metadata_cache::MetadataCache, partition::replica::transactions::TransactionMarker,
};
use collections::SortedMap;
use connection::Connection;
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, CoordinatorEpoch, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, TopicPartition},
    internal::{with_decision, with_leader_epochs},
    messages::{
        WriteTxnMarkersRequest, topic_name,
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
        write_txn_markers_response::WritableTxnMarkerResult,
    },
    transaction::TRANSACTION_STATE_TOPIC,
};
use runtime::{buggify, mutant, rand, reachable, sometimes, task, time};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use transactions::metadata::TransactionDecision;

/// How long a leader waits for a coordinator's marker to be committed before it responds with `REQUEST_TIMED_OUT`.
pub const COMMIT_WAIT_MAX: Duration = Duration::from_millis(100);
/// The delay before the first retry. It doubles up to [`BACKOFF_MAX`], and ends early if the metadata changes.
const BACKOFF_MIN: Duration = Duration::from_millis(5);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The maximum duration of one attempt, including its wait for a connection.
const ATTEMPT_MAX: Duration = Duration::from_secs(30);

/// A partition has a marker of a later coordinator epoch (`TRANSACTION_COORDINATOR_FENCED`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a later coordinator has written a marker for the producer")]
pub struct CoordinatorFenced;

/// Delivers the markers of all coordinator shards of a broker. It has no task until it sends to another broker.
pub struct MarkerSender {
    transport: Arc<MarkerTransport>,
    queue_size: AtomicUsize,
}

/// The ways to a partition leader: a direct call, or one of two channels.
struct MarkerTransport {
    local: BrokerId,
    metadata: MetadataCache,
    writer: MarkerWriter,
    first_attempts: BrokerChannel<WritableTxnMarker>,
    retries: BrokerChannel<WritableTxnMarker>,
}

/// A topic name and a partition index, as the coordinator stores them.
type NamedPartition = (Arc<str>, PartitionIndex);

/// A partition, and the leader epoch that its marker is addressed to.
#[derive(Clone)]
struct Addressee {
    name: NamedPartition,
    topic_id: TopicId,
    leader_epoch: LeaderEpoch,
}

/// Partitions that await a marker. They count towards the queue size until this is dropped.
struct QueuedPartitions<'a> {
    queue_size: &'a AtomicUsize,
    partitions: Vec<Addressee>,
}

impl<'a> QueuedPartitions<'a> {
    fn new(queue_size: &'a AtomicUsize, partitions: Vec<Addressee>) -> Self {
        queue_size.fetch_add(partitions.len(), Ordering::Relaxed);
        Self { queue_size, partitions }
    }
}

impl Drop for QueuedPartitions<'_> {
    fn drop(&mut self) {
        self.queue_size.fetch_sub(self.partitions.len(), Ordering::Relaxed);
    }
}

impl MarkerSender {
    /// Creates the sender for one broker.
    pub fn new(brokers: &InterBrokerClient, metadata: MetadataCache, writer: MarkerWriter) -> Self {
        let first_attempts = BrokerChannel::new(brokers, "txn-marker-sender");
        let retries = BrokerChannel::new(brokers, "txn-marker-retries");
        let transport = MarkerTransport { local: brokers.local, metadata, writer, first_attempts, retries };
        Self { transport: Arc::new(transport), queue_size: AtomicUsize::new(0) }
    }

    /// Returns the number of partitions that await a marker, summed over all transactions.
    pub fn queue_size(&self) -> usize {
        self.queue_size.load(Ordering::Relaxed)
    }

    /// Returns when every partition of the transaction has committed its marker. Dropping the future stops the retries.
    ///
    /// The decision must be committed in `state_partition` of `__transaction_state`, at `decided_at`, by a write of
    /// this coordinator epoch.
    ///
    /// # Errors
    /// If a later coordinator has taken over.
    #[mutant("marker-of-wrong-version", decision.version => metadata.image().features.transaction_version())]
    pub async fn send(
        &self,
        state_partition: PartitionIndex,
        decision: &TransactionDecision,
        coordinator_epoch: CoordinatorEpoch,
        decided_at: Offset,
    ) -> Result<(), CoordinatorFenced> {
        let metadata = &self.transport.metadata;
        // An earlier coordinator may have added a topic that an image from before this coordinator's election lacks.
        let is_current = |image: &Image| {
            let state = image.topic_by_name(TRANSACTION_STATE_TOPIC).and_then(|topic| topic.partition(state_partition));
            state.is_some_and(|state| state.leader_epoch.0 >= coordinator_epoch.0)
        };
        while !is_current(&metadata.image()) {
            metadata.wait_until(time::now() + ATTEMPT_MAX, is_current).await;
        }
        let version = decision.version;
        let producer = decision.producer;
        let result = decision.result;
        let decided_at = Some(decided_at);
        let marker = TransactionMarker { producer, result, coordinator_epoch, version, decided_at };
        let topics = decision.partitions.iter();
        let all = topics.flat_map(|(topic, partitions)| partitions.iter().map(|partition| (topic.clone(), *partition)));
        let mut due: Option<(Vec<NamedPartition>, u32)> = Some((all.collect(), 0));
        let mut attempts = FuturesUnordered::new();
        while let Some((partitions, retries)) = due {
            let image = metadata.image();
            for (leader, partitions) in group_by_leader(&image, partitions) {
                let queued = QueuedPartitions::new(&self.queue_size, partitions);
                attempts.push(self.attempt(image.clone(), leader, marker, queued, retries));
            }
            due = attempts.next().await.transpose()?;
        }
        Ok(())
    }

    /// Sends the marker to one leader. After a backoff, returns the partitions to retry and their number of retries.
    async fn attempt(
        &self,
        image: Arc<Image>,
        leader: Option<BrokerId>,
        marker: TransactionMarker,
        mut queued: QueuedPartitions<'_>,
        retries: u32,
    ) -> Result<(Vec<NamedPartition>, u32), CoordinatorFenced> {
        if let Some(leader) = leader {
            if buggify!("late-marker-request") {
                time::sleep(Duration::from_millis(rand::range(1..500))).await;
            }
            if buggify!("repeated-marker-request") {
                task::spawn(
                    "repeated-marker",
                    self.transport.clone().repeat(image.clone(), leader, marker, queued.partitions.clone()),
                );
            }
            let outcomes = self.transport.deliver(&image, leader, marker, &queued.partitions, retries > 0).await;
            let mut failed = Vec::new();
            for (addressee, outcome) in queued.partitions.iter().zip(outcomes) {
                if must_retry(&marker, addressee, outcome)? {
                    failed.push(addressee.clone());
                }
            }
            queued = QueuedPartitions::new(&self.queue_size, failed);
        }
        if !queued.partitions.is_empty() {
            let backoff = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(retries)).min(BACKOFF_MAX);
            self.transport.metadata.wait_until(time::now() + backoff, |latest| latest.offset() > image.offset()).await;
        }
        Ok((queued.partitions.iter().map(|addressee| addressee.name.clone()).collect(), retries.saturating_add(1)))
    }
}

impl MarkerTransport {
    /// Returns the outcome for each partition, in order.
    async fn deliver(
        &self,
        image: &Image,
        leader: BrokerId,
        marker: TransactionMarker,
        partitions: &[Addressee],
        is_retry: bool,
    ) -> Vec<Result<(), ErrorCode>> {
        if leader == self.local {
            let deadline = time::now() + COMMIT_WAIT_MAX;
            let mut commits = Vec::new();
            for Addressee { name: (topic, partition), topic_id, leader_epoch } in partitions {
                commits.push(self.writer.write(topic, *partition, Some((*topic_id, *leader_epoch)), marker, deadline));
            }
            return join_all(commits).await;
        }
        let channel = if is_retry { &self.retries } else { &self.first_attempts };
        // The controller replaces a dead leader long before a request to it times out.
        let has_moved = |latest: &Image| partitions.iter().any(|addressee| !addressee.is_current(latest));
        let result = runtime::select! {
            result = channel.call(image, (leader, None), to_wire(&marker, partitions)) => result,
            _ = self.metadata.wait_until(time::now() + ATTEMPT_MAX, has_moved) => None,
        };
        let mut codes = SortedMap::new();
        for topic in result.iter().flat_map(|result| &result.topics) {
            codes.extend(
                topic.partitions.iter().map(|one| ((topic.name.as_str(), one.partition_index), one.error_code)),
            );
        }
        let outcome = |Addressee { name: (topic, partition), .. }: &Addressee| match codes
            .get(&(&**topic, partition.0))
            .copied()
            .map(ErrorCode::from_wire)
        {
            Some(ErrorCode::None) => Ok(()),
            error => Err(error.unwrap_or(ErrorCode::NetworkException)),
        };
        partitions.iter().map(outcome).collect()
    }

    /// Delivers a copy of a request late, as the network may after the connection was given up.
    async fn repeat(
        self: Arc<Self>,
        image: Arc<Image>,
        leader: BrokerId,
        marker: TransactionMarker,
        to: Vec<Addressee>,
    ) {
        time::sleep(Duration::from_millis(rand::range(1..1_000))).await;
        self.deliver(&image, leader, marker, &to, true).await;
    }
}

impl Addressee {
    fn is_current(&self, image: &Image) -> bool {
        let state = image.partition(TopicPartition { topic_id: self.topic_id, partition: self.name.1 });
        state.is_some_and(|state| state.leader_epoch == self.leader_epoch)
    }
}

/// Groups the partitions by their leader, in their order, and drops those that were deleted.
#[mutant("leaderless-is-deleted", found => found.filter(|(_, state)| state.leader.is_some()))]
fn group_by_leader(image: &Image, partitions: Vec<NamedPartition>) -> SortedMap<Option<BrokerId>, Vec<Addressee>> {
    let mut by_leader: SortedMap<_, Vec<_>> = SortedMap::new();
    for name in partitions {
        let found = image.topic_by_name(&name.0).and_then(|topic| Some((topic.id, topic.partition(name.1)?)));
        let Some((topic_id, state)) = found else {
            tracing::info!(topic = &*name.0, partition = name.1.0, "marker dropped: the partition was deleted");
            continue;
        };
        sometimes!(state.leader.is_none(), "marker waits for a partition without a leader");
        by_leader.entry(state.leader).or_default().push(Addressee { name, topic_id, leader_epoch: state.leader_epoch });
    }
    by_leader
}

/// Returns whether a partition still needs its marker (`TransactionMarkerRequestCompletionHandler`).
fn must_retry(
    marker: &TransactionMarker,
    addressee: &Addressee,
    outcome: Result<(), ErrorCode>,
) -> Result<bool, CoordinatorFenced> {
    let topic = &*addressee.name.0;
    let partition = addressee.name.1.0;
    let producer = marker.producer;
    match outcome {
        Ok(()) => Ok(false),
        Err(ErrorCode::TransactionCoordinatorFenced) => Err(CoordinatorFenced),
        // No retry can succeed. Kafka cancels the markers of the other partitions too, which blocks their readers.
        Err(ErrorCode::InvalidProducerEpoch) => {
            tracing::warn!(topic, partition, %producer, "marker dropped: the partition has a later producer epoch");
            Ok(false)
        }
        Err(error) => {
            reachable!("marker is retried");
            tracing::debug!(topic, partition, %producer, %error, "marker failed: retrying");
            Ok(true)
        }
    }
}

fn to_wire(marker: &TransactionMarker, partitions: &[Addressee]) -> WritableTxnMarker {
    let topics = partitions.chunk_by(|a, b| a.topic_id == b.topic_id).map(topic_to_wire);
    let wire = WritableTxnMarker::default()
        .with_producer_id(marker.producer.id.into())
        .with_producer_epoch(marker.producer.epoch.0)
        .with_transaction_result(marker.result.is_commit())
        .with_coordinator_epoch(marker.coordinator_epoch.0)
        .with_topics(topics.collect());
    let decided_at = marker.decided_at.expect("a coordinator's marker has a decision");
    with_decision(wire, marker.version, decided_at)
}

/// `partitions` belong to one topic, and there is at least one.
fn topic_to_wire(partitions: &[Addressee]) -> WritableTxnMarkerTopic {
    let mut indexes = Vec::with_capacity(partitions.len());
    let mut leader_epochs = Vec::with_capacity(partitions.len());
    for partition in partitions {
        let (_, index) = &partition.name;
        indexes.push(index.0);
        leader_epochs.push(partition.leader_epoch);
    }

    let first = &partitions[0];
    let (name, _) = &first.name;
    let topic = WritableTxnMarkerTopic::default().with_name(topic_name(name)).with_partition_indexes(indexes);
    with_leader_epochs(topic, first.topic_id, &leader_epochs)
}

impl BatchedCall for WritableTxnMarker {
    type Key = ProducerId;
    type Result = WritableTxnMarkerResult;

    fn key(&self) -> ProducerId {
        self.producer_id.into()
    }

    fn partition_count(&self) -> usize {
        self.topics.iter().map(|topic| topic.partition_indexes.len()).sum()
    }

    async fn send(connection: &Connection, markers: Vec<Self>) -> CallResults<Self> {
        let response = connection.call(&WriteTxnMarkersRequest::default().with_markers(markers)).await?;
        Ok(response.markers.into_iter().map(|result| (result.producer_id.into(), result)).collect())
    }
}
