//! OffsetForLeaderEpoch (23): returns the end offset of a leader epoch in the leader's log (KIP-101, KIP-320).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    locate::{self, TopicRef},
};
use crate::partition::{position::EpochEnd, storage_error};
use metadata::image::TopicImage;
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, PartitionIndex},
    messages::{
        OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
        offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult},
    },
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Responds immediately. An epoch that is unknown to the log gets end offset -1 and no error.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let is_broker = context.is_authorized(AclOperation::ClusterAction, Resource::Cluster);
    let topic = |topic: &OffsetForLeaderTopic| {
        let name = TopicRef::Name(topic.topic.as_str());
        let found =
            if is_broker { name.find(&image) } else { name.find_authorized(context, AclOperation::Describe, &image) };
        let partition =
            |requested: &OffsetForLeaderPartition| partition_result(requested, lookup(services, found, requested));
        OffsetForLeaderTopicResult::default()
            .with_topic(topic.topic.clone())
            .with_partitions(topic.partitions.iter().map(partition).collect())
    };
    let response = OffsetForLeaderEpochResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_topics(request.topics.iter().map(topic).collect());
    context.done(&response)
}

fn lookup(
    services: &Services,
    topic: Result<&TopicImage, ErrorCode>,
    requested: &OffsetForLeaderPartition,
) -> Result<Option<EpochEnd>, ErrorCode> {
    let partition = locate::replica(services, topic?, PartitionIndex(requested.partition))?;
    let current_leader_epoch =
        (requested.current_leader_epoch >= 0).then_some(LeaderEpoch(requested.current_leader_epoch));
    let replica = partition.lock().map_err(storage_error)?;
    let end = replica.end_offset_for_epoch(current_leader_epoch, LeaderEpoch(requested.leader_epoch));
    end.map_err(|error| error.error_code())
}

fn partition_result(requested: &OffsetForLeaderPartition, end: Result<Option<EpochEnd>, ErrorCode>) -> EpochEndOffset {
    let unknown = EpochEndOffset::default()
        .with_partition(requested.partition)
        .with_leader_epoch(LeaderEpoch::UNKNOWN.0)
        .with_end_offset(Offset::UNKNOWN.0);
    match end {
        Ok(Some(end)) => unknown.with_leader_epoch(end.leader_epoch.0).with_end_offset(end.end_offset.0),
        Ok(None) => unknown,
        Err(error) => unknown.with_error_code(error.code()),
    }
}
