//! DescribeTopicPartitions (75): paginated partition metadata, ordered by topic name (KIP-966).
//!
//! The page size is the smaller of the client's limit and this broker's. If a page ends within or between topics, a
//! cursor marks the start of the next page. The rules follow `DescribeTopicPartitionsRequestHandler.java` and
//! `KRaftMetadataCache.describeTopicResponse`.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    locate::TopicRef,
    view::{ClusterView, wire_ids},
};
use collections::SortedSet;
use metadata::image::{PartitionImage, TopicImage};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex},
    messages::{
        DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
        describe_topic_partitions_response::{
            Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
        },
        topic_name,
    },
    topic_name,
    topic_name::is_internal,
};
use runtime::mutant;
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Responds from the cached metadata. If the cursor has a negative partition or a topic that is not requested, each
/// requested topic gets `INVALID_REQUEST`: Kafka throws `InvalidRequestException`, and the response has no top-level
/// error field.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let view = services.view(&image, context);
    let page_max = services.server_config.described_partitions_max;
    let response = describe(context, view, &request, page_max).with_throttle_time_ms(context.throttle_time_ms());
    context.done(&response)
}

/// Builds one page. Its partition limit is at most `page_max` and at least one.
#[mutant("cursor-applies-to-every-topic", name == from_topic => true)]
fn describe(
    context: &RequestContext,
    view: ClusterView<'_>,
    request: &DescribeTopicPartitionsRequest,
    page_max: i32,
) -> DescribeTopicPartitionsResponse {
    let (from_topic, from_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.as_str(), PartitionIndex(cursor.partition_index)),
        None => ("", PartitionIndex(0)),
    };
    let is_visible = |name: &&str| context.is_authorized(AclOperation::Describe, Resource::Topic(name));
    let names: SortedSet<&str> = if request.topics.is_empty() {
        view.image.topic_names_from(from_topic).filter(is_visible).collect()
    } else {
        request.topics.iter().map(|topic| topic.name.as_str()).filter(|name| *name >= from_topic).collect()
    };
    let mut response = DescribeTopicPartitionsResponse::default();
    let is_requested = request.topics.is_empty() || names.contains(from_topic);
    if request.cursor.is_some() && (from_partition.0 < 0 || !is_requested) {
        let rejected = request.topics.iter().map(|topic| topic_error(topic.name.as_str(), ErrorCode::InvalidRequest));
        return response.with_topics(rejected.collect());
    }
    let mut remaining = usize::try_from(request.response_partition_limit.min(page_max)).unwrap_or(0).max(1);
    for name in names {
        let first = if name == from_topic { from_partition } else { PartitionIndex(0) };
        if remaining == 0 {
            response.next_cursor = Some(cursor(name, PartitionIndex(0)));
            break;
        }
        let topic = match TopicRef::Name(name).find_authorized(context, AclOperation::Describe, view.image) {
            Ok(topic) => topic,
            Err(error) => {
                let is_invalid = error == ErrorCode::UnknownTopicOrPartition && topic_name::validate(name).is_err();
                let is_visible = error != ErrorCode::TopicAuthorizationFailed;
                let operations = context.authorized_operations(is_visible, Resource::Topic(name));
                let failed = topic_error(name, if is_invalid { ErrorCode::InvalidTopicException } else { error });
                response.topics.push(failed.with_topic_authorized_operations(operations));
                continue;
            }
        };
        let mut rest = topic.partitions().skip_while(|(index, _)| *index < first);
        let partitions: Vec<_> =
            rest.by_ref().take(remaining).map(|(index, state)| partition(view, index, state)).collect();
        remaining -= partitions.len();
        response.topics.push(topic_result(context, topic, partitions));
        if let Some((next, _)) = rest.next() {
            response.next_cursor = Some(cursor(name, next));
            break;
        }
    }
    response
}

fn cursor(topic: &str, partition: PartitionIndex) -> Cursor {
    Cursor::default().with_topic_name(topic_name(topic)).with_partition_index(partition.0)
}

fn topic_error(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(topic_name(name)))
        .with_is_internal(is_internal(name))
}

fn topic_result(
    context: &RequestContext,
    topic: &TopicImage,
    partitions: Vec<DescribeTopicPartitionsResponsePartition>,
) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_topic_id(topic.id.0)
        .with_is_internal(is_internal(&topic.name))
        .with_topic_authorized_operations(context.authorized_operations(true, Resource::Topic(&topic.name)))
        .with_partitions(partitions)
}

fn partition(
    view: ClusterView<'_>,
    index: PartitionIndex,
    state: &PartitionImage,
) -> DescribeTopicPartitionsResponsePartition {
    DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(index.0)
        .with_leader_id(view.leader(state).unwrap_or(BrokerId::NONE).into())
        .with_leader_epoch(state.leader_epoch.0)
        .with_replica_nodes(wire_ids(&state.replicas))
        .with_isr_nodes(wire_ids(&state.isr))
        .with_eligible_leader_replicas(Some(wire_ids(&state.elr)))
        .with_last_known_elr(Some(wire_ids(&state.last_known_elr)))
        .with_offline_replicas(view.offline(state))
}

#[cfg(test)]
mod tests;
