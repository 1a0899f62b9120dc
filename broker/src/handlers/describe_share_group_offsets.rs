//! DescribeShareGroupOffsets (90): the start offsets of share groups (KIP-932), and their lag (KIP-1226).
//!
//! Unlike in Kafka, only the group's coordinator answers, and a partition whose share coordinator does not respond gets
//! an error instead of the offset -1, which would say that the group has not read it.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{committed, require_share_groups, shard_for, share_error},
    locate::TopicRef,
};
use crate::group_coordinator::share_state::CONCURRENT_CALLS_MAX;
use collections::SortedMap;
use futures_util::{StreamExt, stream};
use groups::record::TopicPartitions;
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, TopicId, TopicPartition},
    messages::{
        DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as RequestedTopic,
        describe_share_group_offsets_response::{
            DescribeShareGroupOffsetsResponseGroup as GroupResult,
            DescribeShareGroupOffsetsResponsePartition as PartitionResult,
            DescribeShareGroupOffsetsResponseTopic as TopicResult,
        },
        topic_name,
    },
    share::{SharePartitionKey, StateEpoch},
};
use runtime::time::{self, Instant};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The first version that returns the lag.
const LAG_SINCE: i16 = 1;

/// Describes each group independently. A partition without state has the start offset -1, also if the group or the
/// topic does not exist (`GroupCoordinatorService.describeShareGroupOffsets`).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut response = DescribeShareGroupOffsetsResponse::default();
        for group in super::distinct(request.groups, |group| group.group_id.clone()) {
            let mut result = GroupResult::default();
            match describe(&services, &context, group.group_id.as_str(), group.topics).await {
                Ok(topics) => result.topics = topics,
                Err(error) => (result.error_code, result.error_message) = share_error(&error.into()),
            }
            response.groups.push(result.with_group_id(group.group_id));
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

async fn describe(
    services: &Services,
    context: &RequestContext,
    group: &str,
    requested: Option<Vec<RequestedTopic>>,
) -> Result<Vec<TopicResult>, ErrorCode> {
    require_share_groups(services)?;
    let shard = shard_for(services, context, AclOperation::Describe, group)?;
    let pending = shard.execute(|groups, _| (groups.share_partitions(group), Default::default()));
    let mut unread = committed(services, pending).await?;
    let image = services.metadata.image();
    let mut results = Vec::new();
    let mut to_read = Vec::new();
    for topic in requested.unwrap_or_else(|| describable(context, &image, &unread)) {
        let found = TopicRef::Name(topic.topic_name.as_str()).find_authorized(context, AclOperation::Describe, &image);
        let topic_id = TopicId(found.map(|found| found.id.0).unwrap_or_default());
        if let Some(unread) = unread.get_mut(&topic_id) {
            let partitions = topic.partitions.iter().copied().map(PartitionIndex).filter(|index| unread.remove(index));
            to_read.extend(partitions.map(|partition| TopicPartition { topic_id, partition }));
        }
        let denial = found.err().filter(|error| *error == ErrorCode::TopicAuthorizationFailed);
        let partitions = topic.partitions.iter().map(|index| without_offset(denial).with_partition_index(*index));
        let result = TopicResult::default().with_topic_id(topic_id.0).with_partitions(partitions.collect());
        results.push(result.with_topic_name(topic.topic_name));
    }
    let deadline = time::now() + services.server_config.offsets_commit_timeout;
    let reads = stream::iter(to_read).map(|tp| async move {
        let key = SharePartitionKey { group_id: group.to_owned(), tp };
        let result = read(services, &key, context.api_version, deadline).await;
        (tp, result.unwrap_or_else(|error| without_offset(Some(error))).with_partition_index(tp.partition.0))
    });
    let stored: SortedMap<_, _> = reads.buffer_unordered(CONCURRENT_CALLS_MAX).collect().await;
    for TopicResult { topic_id, partitions, .. } in &mut results {
        for result in partitions {
            let tp = TopicPartition { topic_id: TopicId(*topic_id), partition: PartitionIndex(result.partition_index) };
            if let Some(stored) = stored.get(&tp) {
                result.clone_from(stored);
            }
        }
    }
    Ok(results)
}

/// Returns the group's topics that the principal may describe.
fn describable(context: &RequestContext, image: &Image, initialized: &TopicPartitions) -> Vec<RequestedTopic> {
    let topics = initialized.iter().filter_map(|(id, partitions)| {
        let name = &image.topic(*id)?.name;
        let topic = RequestedTopic::default().with_partitions(partitions.iter().map(|partition| partition.0).collect());
        context
            .is_authorized(AclOperation::Describe, Resource::Topic(name))
            .then(|| topic.with_topic_name(topic_name(name)))
    });
    topics.collect()
}

fn without_offset(error: Option<ErrorCode>) -> PartitionResult {
    let (code, message) = error.map(|error| share_error(&error.into())).unwrap_or_default();
    PartitionResult::default().with_start_offset(Offset::UNKNOWN.0).with_error_code(code).with_error_message(message)
}

/// Reads one share partition. Its lag counts the offsets from the start offset on that are not finished.
async fn read(
    services: &Services,
    key: &SharePartitionKey,
    version: i16,
    deadline: Instant,
) -> Result<PartitionResult, ErrorCode> {
    let state = services.share_persister.read_summary(key, deadline).await?;
    // The group has initialized the partition, with an epoch above 0. Its leader cannot know that.
    if state.state_epoch == StateEpoch(0) {
        tracing::warn!(%key, "share partition has no stored state and delivers nothing; reset the group's offsets");
    }
    let mut result = without_offset(None).with_leader_epoch(state.leader_epoch.0);
    let Some(start) = state.start_offset else { return Ok(result) };
    if version >= LAG_SINCE {
        let end = services.share_persister.end_offset(key.tp, deadline).await?;
        result.lag = state.lag(end).unwrap_or(-1);
    }
    Ok(result.with_start_offset(start.0))
}
