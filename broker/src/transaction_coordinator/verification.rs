//! A partition leader asks the transaction coordinator before it appends the first batch of a transaction (KIP-890,
//! Kafka's `AddPartitionsToTxnManager`).
//!
//! For a client that adds its partitions itself, the coordinator only verifies that it did. For a newer client it adds
//! them. All partitions of a request take one round trip, or a direct call if this broker is the coordinator.

mod errors;

pub use errors::{SupportedOperation, VerificationError};

use super::{TransactionCoordinator, partition_for};
use crate::inter_broker::channel::{BatchedCall, BrokerChannel, CallResults};
use crate::{
    config::BrokerConfig,
    inter_broker::InterBrokerClient,
    metadata_cache::MetadataCache,
    metrics::VerificationMetrics,
    partition::{Partition, replica::transactions::VerificationGuard},
};
use collections::{SortedMap, SortedSet};
use connection::Connection;
use metadata::{
    config::{
        Properties, broker_keys,
        effective::{ConfigLayers, broker_value},
    },
    image::Image,
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, CoordinatorEpoch, PartitionIndex, TopicId},
    internal::with_verified_topic_id,
    messages::{
        AddPartitionsToTxnRequest, StrBytes, TransactionalId,
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
        add_partitions_to_txn_response::AddPartitionsToTxnResult,
        topic_name,
    },
    transaction::{ProducerIdAndEpoch, TRANSACTION_STATE_TOPIC},
};
use runtime::{
    buggify, rand, reachable,
    time::{self, Instant},
};
use std::{sync::Arc, time::Duration};
use transactions::{
    record::TransactionPartitions,
    shard::{AddMode, AddPartitions},
};

/// How long a leader waits for the coordinator. The client's later requests on that connection wait too.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The transaction that a request writes in.
#[derive(Clone, Copy, Debug)]
pub struct ClientTransaction<'a> {
    /// The transactional id in the request.
    pub id: &'a str,
    /// The producer of the request's batches.
    pub producer: ProducerIdAndEpoch,
    /// What the request's version asks of the leader.
    pub operation: SupportedOperation,
}

/// Verifies the partitions of this broker with the coordinators. It has no task until it asks another broker.
pub struct TransactionVerifier {
    local: BrokerId,
    properties: Arc<Properties>,
    metadata: MetadataCache,
    coordinator: Arc<TransactionCoordinator>,
    channel: BrokerChannel<AddPartitionsToTxnTransaction>,
    /// `add.partitions.to.txn.retry.backoff.ms`
    backoff: Duration,
    /// `add.partitions.to.txn.retry.backoff.max.ms`
    retry_max: Duration,
    metrics: VerificationMetrics,
}

impl TransactionVerifier {
    /// Creates the verifier for one broker.
    pub fn new(
        config: &BrokerConfig,
        brokers: &InterBrokerClient,
        metadata: MetadataCache,
        coordinator: Arc<TransactionCoordinator>,
    ) -> Self {
        Self {
            local: config.node_id,
            properties: config.properties.clone(),
            metadata,
            coordinator,
            channel: BrokerChannel::new(brokers, "txn-verifier"),
            backoff: config.properties.value(broker_keys::ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS),
            retry_max: config.properties.value(broker_keys::ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS).min(TIMEOUT),
            metrics: VerificationMetrics::default(),
        }
    }

    /// Returns the counters since the broker started.
    pub fn metrics(&self) -> &VerificationMetrics {
        &self.metrics
    }

    /// Returns a guard or an error for each replica, in order. An addition is retried for a short time while the
    /// producer's previous transaction completes, which costs less than the client's retry of the whole request.
    pub async fn verify(
        &self,
        transaction: ClientTransaction<'_>,
        replicas: &[Arc<Partition>],
    ) -> Vec<Result<VerificationGuard, VerificationError>> {
        let started = time::now();
        let concurrent = VerificationError::Coordinator(ErrorCode::ConcurrentTransactions);
        loop {
            let guards = self.verify_once(transaction, replicas, started + TIMEOUT).await;
            if transaction.operation != SupportedOperation::AddPartition
                || !guards.iter().any(|guard| guard.as_ref().err() == Some(&concurrent))
                || started.elapsed() >= self.retry_max
            {
                if buggify!("late-append-after-verification") {
                    time::sleep(Duration::from_millis(rand::range(1..1_000))).await;
                }
                return guards;
            }
            reachable!("leader retries adding a partition while the previous transaction completes");
            time::sleep(self.backoff).await;
        }
    }

    /// Verifies a partition of `__consumer_offsets` for a TxnOffsetCommit request.
    ///
    /// # Errors
    /// The code for the response in `api_version`.
    pub async fn verify_offset_commit(
        &self,
        replica: &Arc<Partition>,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        api_version: i16,
    ) -> Result<VerificationGuard, ErrorCode> {
        let operation = SupportedOperation::of_offset_commit(api_version);
        let transaction = ClientTransaction { id: transactional_id, producer, operation };
        let guard = self.verify(transaction, std::slice::from_ref(replica)).await.pop();
        guard.expect("each replica has a result").map_err(|error| error.offset_commit_error(operation))
    }

    async fn verify_once(
        &self,
        transaction: ClientTransaction<'_>,
        replicas: &[Arc<Partition>],
        deadline: Instant,
    ) -> Vec<Result<VerificationGuard, VerificationError>> {
        let mut guards = Vec::with_capacity(replicas.len());
        let mut positions = Vec::new();
        let mut asked = Vec::new();
        let mut epoch_min = None;
        for replica in replicas {
            let guard = match replica.lock_unless_stalled() {
                Ok(mut leader) => leader.start_verification(transaction.producer),
                Err(stalled) => Err(stalled.into()),
            };
            if let Some(guard) = guard.as_ref().ok().filter(|guard| !guard.is_open()) {
                positions.push(guards.len());
                asked.push(&**replica);
                epoch_min = epoch_min.max(guard.coordinator_epoch());
            }
            guards.push(guard.map_err(VerificationError::Replica));
        }
        let image = self.metadata.image();
        if asked.is_empty() || (transaction.operation != SupportedOperation::AddPartition && !self.is_enabled(&image)) {
            return guards;
        }
        let started = time::now();
        let codes = match coordinator_and_epoch(&image, transaction.id).filter(|(_, epoch)| Some(*epoch) >= epoch_min) {
            None => Err(ErrorCode::CoordinatorNotAvailable),
            Some((broker_id, _)) if broker_id == self.local => self.ask_local(transaction, &asked, deadline).await,
            Some((broker_id, _)) => self.ask_remote(&image, broker_id, transaction, &asked, deadline).await,
        };
        self.metrics.count.add(1);
        self.metrics.micros.add(u64::try_from(started.elapsed().as_micros()).unwrap_or(0));
        let codes = codes.unwrap_or_else(|error| vec![error; asked.len()]);
        for (position, code) in positions.into_iter().zip(codes).filter(|(_, code)| *code != ErrorCode::None) {
            self.metrics.failures.add(1);
            guards[position] = Err(VerificationError::Coordinator(code));
        }
        guards
    }

    /// Returns the current value of `transaction.partition.verification.enable`, which is a dynamic configuration.
    fn is_enabled(&self, image: &Image) -> bool {
        let layers = ConfigLayers::for_broker(image, &self.properties, Some(self.local));
        broker_value(&layers, broker_keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE)
    }

    /// Returns the coordinator's code for each replica.
    async fn ask_local(
        &self,
        transaction: ClientTransaction<'_>,
        replicas: &[&Partition],
        deadline: Instant,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let ClientTransaction { id, producer, operation } = transaction;
        let mut partitions = TransactionPartitions::new();
        for replica in replicas {
            partitions.entry(replica.topic().clone()).or_default().insert(replica.id().partition);
        }
        let mode = if operation == SupportedOperation::AddPartition { AddMode::Implicit } else { AddMode::Verify };
        let request = AddPartitions { id: id.into(), producer, partitions, mode };
        let missing = self.coordinator.add_partitions(&request, deadline).await?;
        let code = |replica: &&Partition| match missing.get(replica.topic()) {
            Some(partitions) if partitions.contains(&replica.id().partition) => ErrorCode::TransactionAbortable,
            _ => ErrorCode::None,
        };
        Ok(replicas.iter().map(code).collect())
    }

    /// Like [`Self::ask_local`], for the coordinator on another broker. It gives up when the coordinator moves.
    async fn ask_remote(
        &self,
        image: &Image,
        broker_id: BrokerId,
        transaction: ClientTransaction<'_>,
        replicas: &[&Partition],
        deadline: Instant,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let has_moved =
            |latest: &Image| coordinator_and_epoch(latest, transaction.id).is_none_or(|(id, _)| id != broker_id);
        let topic = image.topic_by_name(TRANSACTION_STATE_TOPIC);
        let destination = (broker_id, topic.map(|topic| partition_for(transaction.id, topic.partition_count())));
        let result = runtime::select! {
            result = self.channel.call(image, destination, to_wire(transaction, replicas)) => result,
            _ = self.metadata.wait_until(deadline, has_moved) => None,
        };
        let result = result.ok_or(ErrorCode::NetworkException)?;
        let mut codes = SortedMap::new();
        for topic in &result.topic_results {
            for one in &topic.results_by_partition {
                codes
                    .insert((topic.name.as_str(), one.partition_index), ErrorCode::from_wire(one.partition_error_code));
            }
        }
        let code = |replica: &&Partition| codes.get(&(&**replica.topic(), replica.id().partition.0)).copied();
        replicas.iter().map(code).collect::<Option<_>>().ok_or(ErrorCode::OperationNotAttempted)
    }
}

/// Returns the broker that coordinates a transactional id, and its coordinator epoch.
fn coordinator_and_epoch(image: &Image, transactional_id: &str) -> Option<(BrokerId, CoordinatorEpoch)> {
    let topic = image.topic_by_name(TRANSACTION_STATE_TOPIC)?;
    let state = topic.partition(partition_for(transactional_id, topic.partition_count()))?;
    Some((state.leader?, CoordinatorEpoch(state.leader_epoch.0)))
}

fn to_wire(transaction: ClientTransaction<'_>, replicas: &[&Partition]) -> AddPartitionsToTxnTransaction {
    let mut topics: SortedMap<(&str, TopicId), SortedSet<PartitionIndex>> = SortedMap::new();
    for replica in replicas {
        topics.entry((replica.topic(), replica.id().topic_id)).or_default().insert(replica.id().partition);
    }
    let topics = topics.into_iter().map(|((name, topic_id), partitions)| {
        let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(name));
        with_verified_topic_id(
            topic.with_partitions(partitions.iter().map(|partition| partition.0).collect()),
            topic_id,
        )
    });
    AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(StrBytes::from_string(transaction.id.to_owned())))
        .with_producer_id(transaction.producer.id.into())
        .with_producer_epoch(transaction.producer.epoch.0)
        .with_verify_only(transaction.operation != SupportedOperation::AddPartition)
        .with_topics(topics.collect())
}

impl BatchedCall for AddPartitionsToTxnTransaction {
    type Key = TransactionalId;
    type Result = AddPartitionsToTxnResult;

    fn key(&self) -> TransactionalId {
        self.transactional_id.clone()
    }

    fn partition_count(&self) -> usize {
        self.topics.iter().map(|topic| topic.partitions.len()).sum()
    }

    async fn send(connection: &Connection, transactions: Vec<Self>) -> CallResults<Self> {
        let response = connection.call(&AddPartitionsToTxnRequest::default().with_transactions(transactions)).await?;
        Ok(response
            .results_by_transaction
            .into_iter()
            .map(|result| (result.transactional_id.clone(), result))
            .collect())
    }
}
