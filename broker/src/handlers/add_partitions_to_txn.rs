//! AddPartitionsToTxn (24): adds partitions to a transaction, or verifies that they are in it (KIP-98, KIP-890).
//!
//! Producers send versions 0 to 3. Partition leaders send the later versions, for several transactions at once.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{fenced_for_version, producer},
    view::text,
};
use collections::SortedMap;
use futures_util::future::join_all;
use protocol::{
    error_code::ErrorCode,
    ids::PartitionIndex,
    internal::verified_topic_id,
    messages::{
        AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName,
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
        add_partitions_to_txn_response::{
            AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
        },
    },
    topic_name::is_internal,
};
use socket_server::authorizer::{AclOperation, Resource};
use std::{sync::Arc, time::Duration};
use transactions::{
    record::TransactionPartitions,
    shard::{AddMode, AddPartitions},
};

/// The first version with `PRODUCER_FENCED`.
const PRODUCER_FENCED_SINCE: i16 = 2;
/// The first version that brokers send.
const BROKERS_SINCE: i16 = 4;
/// The first version with `TRANSACTION_ABORTABLE`.
const ABORTABLE_SINCE: i16 = 5;
/// How long a broker's request waits for the markers of a transaction. The other transactions of the request wait too.
const BATCH_MARKERS_WAIT: Duration = Duration::from_millis(20);

/// A producer needs `Write` on the transactional id and on each topic; a broker needs `ClusterAction`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> HandlerResult {
    let response = AddPartitionsToTxnResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        if context.api_version < BROKERS_SINCE {
            let transaction = AddPartitionsToTxnTransaction::default()
                .with_transactional_id(request.v3_and_below_transactional_id)
                .with_producer_id(request.v3_and_below_producer_id)
                .with_producer_epoch(request.v3_and_below_producer_epoch)
                .with_topics(request.v3_and_below_topics);
            let added = add(&services, &context, &transaction, AddMode::Explicit).await;
            return context.respond(&response.with_results_by_topic_v3_and_below(added.topic_results));
        }
        if let Err(error) = context.authorize(AclOperation::ClusterAction, Resource::Cluster) {
            return context.respond(&response.with_error_code(error.code()));
        }
        let results = request.transactions.iter().map(|transaction| {
            let mode = if transaction.verify_only { AddMode::Verify } else { AddMode::Implicit };
            add(&services, &context, transaction, mode)
        });
        context.respond(&response.with_results_by_transaction(join_all(results).await))
    }))
}

/// Adds all partitions of one transaction or none: if one is denied or unknown, the others get
/// `OPERATION_NOT_ATTEMPTED`.
async fn add(
    services: &Services,
    context: &RequestContext,
    transaction: &AddPartitionsToTxnTransaction,
    mode: AddMode,
) -> AddPartitionsToTxnResult {
    let id = transaction.transactional_id.as_str();
    let producer = producer(transaction.producer_id, transaction.producer_epoch);
    let mut partitions = TransactionPartitions::new();
    let mut rejected = SortedMap::new();
    for topic in &transaction.topics {
        let indexes = partitions.entry(topic.name.as_str().into()).or_default();
        let count = partition_count(services, context, topic, mode);
        for index in topic.partitions.iter().copied().map(PartitionIndex) {
            indexes.insert(index);
            let exists = count.map(|count| usize::try_from(index.0).is_ok_and(|index| index < count));
            if exists != Ok(true) {
                rejected
                    .insert((topic.name.as_str(), index), exists.err().unwrap_or(ErrorCode::UnknownTopicOrPartition));
            }
        }
    }
    let request = AddPartitions { id: id.into(), producer, partitions, mode };
    let unverified = if mode == AddMode::Explicit
        && let Err(error) = context.authorize(AclOperation::Write, Resource::TransactionalId(id))
    {
        rejected.clear();
        Err(error)
    } else if !rejected.is_empty() {
        Err(ErrorCode::OperationNotAttempted)
    } else if mode == AddMode::Explicit {
        services.transactions.add_partitions(&request, context.deadline).await
    } else {
        services.transactions.add_partitions_waiting(&request, BATCH_MARKERS_WAIT, context.deadline).await
    };
    let error = |topic: &str, index: PartitionIndex| match &unverified {
        Ok(unverified) if unverified.get(topic).is_some_and(|indexes| indexes.contains(&index)) => {
            ErrorCode::TransactionAbortable
        }
        Ok(_) => ErrorCode::None,
        Err(error) => *rejected.get(&(topic, index)).unwrap_or(error),
    };
    let topics = request.partitions.iter().map(|(topic, indexes)| {
        let results = indexes.iter().map(|index| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index.0)
                .with_partition_error_code(for_version(error(topic, *index), context).code())
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(TopicName(text(topic)))
            .with_results_by_partition(results.collect())
    });
    AddPartitionsToTxnResult::default()
        .with_transactional_id(transaction.transactional_id.clone())
        .with_topic_results(topics.collect())
}

/// Authorizes a topic and returns its partition count. A producer cannot add an internal topic.
///
/// The coordinator must know each partition that it adds: it takes an unknown one for deleted, and sends it no marker.
fn partition_count(
    services: &Services,
    context: &RequestContext,
    topic: &AddPartitionsToTxnTopic,
    mode: AddMode,
) -> Result<usize, ErrorCode> {
    let name = topic.name.as_str();
    if mode == AddMode::Explicit {
        context.authorize(AclOperation::Write, Resource::Topic(name))?;
        if is_internal(name) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
    }
    let image = services.metadata.image();
    let known = image.topic_by_name(name).filter(|known| verified_topic_id(topic).is_none_or(|id| id == known.id));
    known.map(|known| known.partition_count()).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn for_version(error: ErrorCode, context: &RequestContext) -> ErrorCode {
    if error == ErrorCode::TransactionAbortable && context.api_version < ABORTABLE_SINCE {
        return ErrorCode::InvalidTxnState;
    }
    fenced_for_version(error, context, PRODUCER_FENCED_SINCE)
}
