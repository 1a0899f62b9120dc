//! OffsetDelete (47): deletes a group's committed offsets for topics that it does not subscribe to (KIP-496).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{committed, shard_for_nonempty},
    locate::{self, TopicRef},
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
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// Returns an error code for each partition: `GROUP_SUBSCRIBED_TO_TOPIC` if a member subscribes to its topic, and
/// `UNKNOWN_TOPIC_OR_PARTITION` if it does not exist.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: OffsetDeleteRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut response = OffsetDeleteResponse::default();
        match delete(&services, &context, &request).await {
            Ok(topics) => response.topics = topics,
            Err(error) => response.error_code = error.code(),
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

async fn delete(
    services: &Services,
    context: &RequestContext,
    request: &OffsetDeleteRequest,
) -> Result<Vec<OffsetDeleteResponseTopic>, ErrorCode> {
    let shard = shard_for_nonempty(services, context, AclOperation::Delete, request.group_id.as_str())?;
    shard.wait_until_unfrozen().await;
    let image = services.metadata.image();
    let group = GroupId::from(request.group_id.as_str());
    let mut to_delete: Vec<(TopicName, PartitionIndex)> = Vec::new();
    let mut rejections = Vec::new();
    for topic in &request.topics {
        let found = TopicRef::Name(topic.name.as_str()).find_authorized(context, AclOperation::Read, &image);
        for partition in topic.partitions.iter().map(|entry| PartitionIndex(entry.partition_index)) {
            let rejection = found.and_then(|found| locate::topic_id(found, partition)).err();
            if rejection.is_none() {
                to_delete.push((topic.name.as_str().into(), partition));
            }
            rejections.push(rejection);
        }
    }
    let pending = shard.execute_write(|groups, _| groups.delete_offsets(&group, &to_delete));
    let mut deleted = committed(services, pending).await??.into_iter();
    let mut codes = rejections.into_iter().map(|rejection| rejection.or_else(|| deleted.next()));
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|entry| {
            let code = codes.next().flatten().expect("there is one code for each partition");
            OffsetDeleteResponsePartition::default()
                .with_partition_index(entry.partition_index)
                .with_error_code(code.code())
        });
        OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    Ok(topics.collect())
}
