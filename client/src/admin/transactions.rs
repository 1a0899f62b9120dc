//! Transaction administration (KIP-664): the state at the coordinators and in the partitions, and two ways to abort.
//!
//! ListTransactions goes to every broker. A request for a transactional id goes to its coordinator, and a request for a
//! partition to its leader.

use super::call::Destination;
use super::coordinators::{AdminApiHandler, only_result};
use super::{Admin, AdminResults, LeaderResults, TopicDescription, back_off, metadata_request};
use crate::ClientError;
use crate::PartitionName;
use crate::cluster::coordinator::CoordinatorType;
use crate::wire::{indexes_by_topic, millis, text};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::{
    BrokerId, CoordinatorEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, WallMillis,
};
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest, DescribeTransactionsResponse,
    InitProducerIdRequest, InitProducerIdResponse, ListTransactionsRequest, TransactionalId, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse, describe_producers_response, describe_transactions_response,
};
use protocol::transaction::{ProducerIdAndEpoch, TRANSACTION_STATE_TOPIC};
use runtime::time::{self, Instant};
use std::time::Duration;

/// Selects the transactional ids that match all fields. The default selects every id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransactionFilter {
    /// Kafka's names of the states, such as `Ongoing`. Empty for any state.
    pub states: Vec<String>,
    /// The current producer ids. Empty for any producer.
    pub producer_ids: SortedSet<ProducerId>,
    /// The minimum time since the transaction began (KIP-994).
    pub running_for: Option<Duration>,
    /// A regular expression that must match the whole transactional id (KIP-1152).
    pub id_pattern: Option<String>,
}

/// One transactional id in the result of [`Admin::list_transactions`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    /// The broker that coordinates the id.
    pub coordinator: BrokerId,
    /// The current producer id.
    pub producer_id: ProducerId,
    /// Kafka's name of the state.
    pub state: String,
}

/// The state of a transactional id at its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The broker that coordinates the id.
    pub coordinator: BrokerId,
    /// The current producer. While markers are written, the epoch is theirs.
    pub producer: ProducerIdAndEpoch,
    /// Kafka's name of the state.
    pub state: String,
    /// The producer's `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// When the current or last transaction began, if there was one.
    pub start: Option<WallMillis>,
    /// The partitions of the transaction. Kafka omits those that already have their marker.
    pub partitions: SortedSet<PartitionName>,
}

/// The state of one producer in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerDescription {
    /// The producer of the last batch or marker.
    pub producer: ProducerIdAndEpoch,
    /// The sequence number of the last record.
    pub last_sequence: Sequence,
    /// The timestamp of the last batch or marker.
    pub last_timestamp: WallMillis,
    /// The coordinator epoch of the last marker, or `UNKNOWN` before the first.
    pub coordinator_epoch: CoordinatorEpoch,
    /// The first offset of the open transaction, if there is one.
    pub transaction_start: Option<Offset>,
}

impl Admin {
    /// Lists the transactional ids of the cluster (ListTransactions). Retries until the timeout while a coordinator is
    /// loading. The ids of a `__transaction_state` partition without a leader are missing.
    ///
    /// # Errors
    /// When any broker does not respond, or rejects the filter.
    pub async fn list_transactions(
        &self,
        filter: &TransactionFilter,
    ) -> Result<SortedMap<String, TransactionListing>, ClientError> {
        let deadline = time::now() + self.timeout;
        let request = ListTransactionsRequest::default()
            .with_state_filters(filter.states.iter().map(|state| text(state)).collect())
            .with_producer_id_filters(filter.producer_ids.iter().map(|id| (*id).into()).collect())
            .with_duration_filter(filter.running_for.map_or(-1, |time| i64::try_from(millis(time)).unwrap_or(i64::MAX)))
            .with_transactional_id_pattern(filter.id_pattern.as_deref().map(text));
        let mut failures = 0u32;
        loop {
            let listed = self.list_transactions_once(&request, deadline).await;
            if !listed.as_ref().is_err_and(ClientError::is_retriable) || !back_off(deadline, &mut failures).await {
                return listed;
            }
        }
    }

    async fn list_transactions_once(
        &self,
        request: &ListTransactionsRequest,
        deadline: Instant,
    ) -> Result<SortedMap<String, TransactionListing>, ClientError> {
        let mut listed = SortedMap::new();
        for broker in self.describe_cluster().await?.brokers {
            let coordinator = broker.broker_id;
            let destination = Destination::Coordinator(coordinator);
            let response = self.call_once(destination, &|_| request.clone(), deadline).await?;
            ClientError::check(response.error_code, None)?;
            for one in response.transaction_states {
                let producer_id = one.producer_id.into();
                let state = one.transaction_state.to_string();
                listed.insert(one.transactional_id.to_string(), TransactionListing { coordinator, producer_id, state });
            }
        }
        Ok(listed)
    }

    /// Returns the coordinator epoch of each partition of `__transaction_state`, or `None` if one has no leader or the
    /// brokers disagree. A broker that has not learnt of its election lists none of that partition's ids.
    ///
    /// # Errors
    /// When any broker does not respond, or does not describe the topic.
    pub async fn coordinator_epochs(&self) -> Result<Option<SortedMap<PartitionIndex, CoordinatorEpoch>>, ClientError> {
        let request = metadata_request([TRANSACTION_STATE_TOPIC].into_iter());
        let deadline = time::now() + self.timeout;
        let mut views = SortedSet::new();
        for broker in self.describe_cluster().await?.brokers {
            let destination = Destination::Coordinator(broker.broker_id);
            let response = self.call_once(destination, &|_| request.clone(), deadline).await?;
            let partitions = match response.topics.first().and_then(TopicDescription::from_metadata) {
                Some((_, Ok(topic))) => topic.partitions,
                Some((_, Err(error))) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => return Err(error),
                _ => Vec::new(),
            };
            let epochs =
                partitions.iter().map(|one| one.leader.map(|_| (one.partition, CoordinatorEpoch(one.leader_epoch.0))));
            views.insert(epochs.collect::<Option<SortedMap<_, _>>>());
        }
        Ok(views.pop_first().filter(|_| views.is_empty()).flatten())
    }

    /// Describes transactional ids (DescribeTransactions).
    ///
    /// # Errors
    /// Errors are returned per id: `TRANSACTIONAL_ID_NOT_FOUND` if it does not exist.
    pub async fn describe_transactions(&self, ids: &SortedSet<String>) -> AdminResults<TransactionDescription> {
        self.call_coordinators(&DescribeTransactionsHandler, ids, time::now() + self.timeout).await
    }

    /// Fences the producers of transactional ids, as a new instance does (InitProducerId), and returns once their open
    /// transactions are aborted. An id that does not exist is created.
    ///
    /// # Errors
    /// Errors are returned per id: `CONCURRENT_TRANSACTIONS` if some markers are still missing at the timeout.
    pub async fn fence_producers(&self, ids: &SortedSet<String>) -> AdminResults<ProducerIdAndEpoch> {
        let handler = FenceProducersHandler { timeout_ms: self.attempt_timeout_ms() };
        self.call_coordinators(&handler, ids, time::now() + self.timeout).await
    }

    /// Describes the producers of partitions (DescribeProducers), as the leaders know them, or else as `replica` does.
    ///
    /// # Errors
    /// When no broker responds. An error for a single partition is returned in that partition's result.
    pub async fn describe_producers(
        &self,
        partitions: &SortedSet<PartitionName>,
        replica: Option<BrokerId>,
    ) -> Result<LeaderResults<Vec<ProducerDescription>>, ClientError> {
        let request = |partitions: &[PartitionName]| {
            let topic = |name, indexes| TopicRequest::default().with_name(name).with_partition_indexes(indexes);
            DescribeProducersRequest::default().with_topics(indexes_by_topic(partitions, topic))
        };
        let Some(replica) = replica else {
            return self.call_leaders(partitions.clone(), request, described_producers).await;
        };
        let partitions: Vec<PartitionName> = partitions.iter().cloned().collect();
        Ok(described_producers(&self.call_broker(replica, &request(&partitions), time::now() + self.timeout).await?))
    }

    /// Writes an abort marker for `producer` to one partition (WriteTxnMarkers), without involving the coordinator. If
    /// the coordinator commits the transaction in its other partitions, atomicity is lost. Both epochs come from
    /// [`Self::describe_producers`].
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH` or `TRANSACTION_COORDINATOR_FENCED` if the partition has seen a later epoch.
    pub async fn abort_transaction(
        &self,
        partition: &PartitionName,
        producer: ProducerIdAndEpoch,
        coordinator_epoch: CoordinatorEpoch,
    ) -> Result<(), ClientError> {
        let request = |partitions: &[PartitionName]| {
            let topic =
                |name, indexes| WritableTxnMarkerTopic::default().with_name(name).with_partition_indexes(indexes);
            // A producer without a marker has no coordinator epoch, and 0 fences no coordinator.
            let marker = WritableTxnMarker::default()
                .with_producer_id(producer.id.into())
                .with_producer_epoch(producer.epoch.0)
                .with_coordinator_epoch(coordinator_epoch.0.max(0))
                .with_transaction_result(false)
                .with_topics(indexes_by_topic(partitions, topic));
            WriteTxnMarkersRequest::default().with_markers(vec![marker])
        };
        let results = self.call_leaders(SortedSet::from([partition.clone()]), request, written_markers).await?;
        results.into_values().collect()
    }
}

fn described_producers(response: &DescribeProducersResponse) -> LeaderResults<Vec<ProducerDescription>> {
    let describe = |state: &describe_producers_response::ProducerState| ProducerDescription {
        producer: ProducerIdAndEpoch {
            id: state.producer_id.into(),
            epoch: i16::try_from(state.producer_epoch).map_or(ProducerEpoch::NONE, ProducerEpoch),
        },
        last_sequence: Sequence(state.last_sequence),
        last_timestamp: WallMillis(state.last_timestamp),
        coordinator_epoch: CoordinatorEpoch(state.coordinator_epoch),
        transaction_start: (state.current_txn_start_offset >= 0).then_some(Offset(state.current_txn_start_offset)),
    };
    let mut results = LeaderResults::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let producers = ClientError::check(partition.error_code, partition.error_message.as_deref())
                .map(|()| partition.active_producers.iter().map(describe).collect());
            results.insert(PartitionName::new(&topic.name, PartitionIndex(partition.partition_index)), producers);
        }
    }
    results
}

fn written_markers(response: &WriteTxnMarkersResponse) -> LeaderResults<()> {
    let mut results = LeaderResults::new();
    for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
        for partition in &topic.partitions {
            let name = PartitionName::new(&topic.name, PartitionIndex(partition.partition_index));
            results.insert(name, ClientError::check(partition.error_code, None));
        }
    }
    results
}

struct DescribeTransactionsHandler;

impl AdminApiHandler for DescribeTransactionsHandler {
    type Request = DescribeTransactionsRequest;
    type Output = TransactionDescription;
    const COORDINATOR_TYPE: CoordinatorType = CoordinatorType::Transaction;

    fn build_request(&self, ids: &[&str], _version: i16) -> DescribeTransactionsRequest {
        let ids = ids.iter().map(|id| TransactionalId(text(id)));
        DescribeTransactionsRequest::default().with_transactional_ids(ids.collect())
    }

    fn handle_response(
        &self,
        coordinator: BrokerId,
        _ids: &[&str],
        response: DescribeTransactionsResponse,
    ) -> AdminResults<TransactionDescription> {
        let describe = |one: &describe_transactions_response::TransactionState| {
            ClientError::check(one.error_code, None)?;
            let partitions = one.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|index| PartitionName::new(&topic.topic, PartitionIndex(*index)))
            });
            Ok(TransactionDescription {
                coordinator,
                producer: ProducerIdAndEpoch { id: one.producer_id.into(), epoch: ProducerEpoch(one.producer_epoch) },
                state: one.transaction_state.to_string(),
                timeout_ms: one.transaction_timeout_ms,
                start: (one.transaction_start_time_ms >= 0).then_some(WallMillis(one.transaction_start_time_ms)),
                partitions: partitions.collect(),
            })
        };
        response.transaction_states.iter().map(|one| (one.transactional_id.to_string(), describe(one))).collect()
    }
}

struct FenceProducersHandler {
    timeout_ms: i32,
}

impl AdminApiHandler for FenceProducersHandler {
    type Request = InitProducerIdRequest;
    type Output = ProducerIdAndEpoch;
    const COORDINATOR_TYPE: CoordinatorType = CoordinatorType::Transaction;
    const BATCHED_MIN_VERSION: i16 = i16::MAX;

    fn build_request(&self, ids: &[&str], _version: i16) -> InitProducerIdRequest {
        InitProducerIdRequest::default()
            .with_transactional_id(ids.first().map(|id| TransactionalId(text(id))))
            .with_transaction_timeout_ms(self.timeout_ms)
    }

    fn handle_response(
        &self,
        _coordinator: BrokerId,
        ids: &[&str],
        response: InitProducerIdResponse,
    ) -> AdminResults<ProducerIdAndEpoch> {
        let producer =
            ProducerIdAndEpoch { id: response.producer_id.into(), epoch: ProducerEpoch(response.producer_epoch) };
        let result = ClientError::check(response.error_code, None).map(|()| producer);
        only_result(ids, result)
    }
}
