//! AlterShareGroupOffsets (91): sets the start offsets of an empty or new share group, and discards the delivery state
//! of those partitions (KIP-932).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{committed, require_share_groups, shard_for_nonempty, share_change_confirmed, share_error},
    locate::{self, TopicRef},
};
use groups::{ids::GroupId, share::ShareGroupError};
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, TopicPartition},
    messages::{
        AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
        alter_share_group_offsets_response::{
            AlterShareGroupOffsetsResponsePartition as PartitionResult,
            AlterShareGroupOffsetsResponseTopic as TopicResult,
        },
    },
};
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// Responds once the share coordinators have the new offsets. With the offset -1, the partition starts again where
/// `share.auto.offset.reset` says.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut response = AlterShareGroupOffsetsResponse::default();
        match alter(&services, &context, request).await {
            Ok(topics) => response.responses = topics,
            Err(error) => (response.error_code, response.error_message) = share_error(&error),
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

async fn alter(
    services: &Services,
    context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, ShareGroupError> {
    require_share_groups(services)?;
    let group = GroupId::from(request.group_id.as_str());
    let shard = shard_for_nonempty(services, context, AclOperation::Read, &group)?;
    shard.wait_until_unfrozen().await;
    let image = services.metadata.image();
    let mut results = Vec::new();
    let mut offsets = Vec::new();
    for topic in request.topics {
        let found = TopicRef::Name(topic.topic_name.as_str()).find_authorized(context, AclOperation::Read, &image);
        let partitions = topic.partitions.iter().map(|entry| {
            let partition = PartitionIndex(entry.partition_index);
            let offset = Offset(entry.start_offset);
            let mut result = PartitionResult::default().with_partition_index(partition.0);
            let topic_id = found.and_then(|found| locate::topic_id(found, partition));
            match topic_id.and_then(|id| if offset < Offset::UNKNOWN { Err(ErrorCode::InvalidRequest) } else { Ok(id) })
            {
                Ok(topic_id) => {
                    offsets
                        .push((TopicPartition { topic_id, partition }, (offset != Offset::UNKNOWN).then_some(offset)));
                }
                Err(error) => (result.error_code, result.error_message) = share_error(&error.into()),
            }
            result
        });
        let result = TopicResult::default().with_topic_id(found.map(|found| found.id.0).unwrap_or_default());
        results.push(result.with_partitions(partitions.collect()).with_topic_name(topic.topic_name));
    }
    let pending = shard.execute_write(|groups, _| groups.alter_share_offsets(&group, &offsets, &shard.topics()));
    committed(services, pending).await??;
    // The errors of the partitions must not wait for other changes of the group.
    if !offsets.is_empty() {
        share_change_confirmed(services, &shard, &group).await?;
    }
    Ok(results)
}
