//! OffsetDelete (47): deletes a group's committed offsets for topics that it does not subscribe to (KIP-496).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{committed, shard_for_nonempty},
};
use groups::ids::{GroupId, TopicName};
use protocol::{
    error_code::ErrorCode,
    ids::PartitionIndex,
    messages::{
        OffsetDeleteRequest, OffsetDeleteResponse,
        offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic},
    },
};
use std::sync::Arc;

/// Returns an error code for each partition: `GROUP_SUBSCRIBED_TO_TOPIC` if a member subscribes to its topic, and
/// `UNKNOWN_TOPIC_OR_PARTITION` if it does not exist.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: OffsetDeleteRequest,
) -> HandlerResult {
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let mut response = OffsetDeleteResponse::default().with_throttle_time_ms(context.throttle_time_ms());
        match delete(&services, &request).await {
            Ok(topics) => response.topics = topics,
            Err(error) => response.error_code = error.code(),
        }
        context.respond(&response)
    }))
}

async fn delete(
    services: &Services,
    request: &OffsetDeleteRequest,
) -> Result<Vec<OffsetDeleteResponseTopic>, ErrorCode> {
    let shard = shard_for_nonempty(services, request.group_id.as_str())?;
    let image = services.metadata.image();
    let exists = |topic: &str, partition: i32| {
        image.topic_by_name(topic).is_some_and(|topic| topic.partition(PartitionIndex(partition)).is_some())
    };
    let group = GroupId::from(request.group_id.as_str());
    let mut to_delete: Vec<(TopicName, PartitionIndex)> = Vec::new();
    for topic in &request.topics {
        let existing = topic.partitions.iter().filter(|entry| exists(topic.name.as_str(), entry.partition_index));
        to_delete.extend(existing.map(|entry| (topic.name.as_str().into(), PartitionIndex(entry.partition_index))));
    }
    let pending = shard.execute_write(|groups, _| groups.delete_offsets(&group, &to_delete));
    let mut codes = committed(services, pending).await??.into_iter();
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|entry| {
            let code = match exists(topic.name.as_str(), entry.partition_index) {
                true => codes.next().expect("there is one code for each existing partition"),
                false => ErrorCode::UnknownTopicOrPartition,
            };
            OffsetDeleteResponsePartition::default()
                .with_partition_index(entry.partition_index)
                .with_error_code(code.code())
        });
        OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    Ok(topics.collect())
}
