//! ShareGroupHeartbeat (76): a member of a share group joins, renews its session or leaves, and receives its assignment
//! (KIP-932).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{client_host, client_id, committed, owned, require_share_groups, share_error},
    view::text,
};
use groups::{
    consumer::{HeartbeatRequest, HeartbeatResponse},
    ids::{GroupId, MemberEpoch},
    share::{ShareGroupError, validate_heartbeat},
};
use protocol::messages::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    share_group_heartbeat_response::{Assignment, TopicPartitions},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Responds once the heartbeat's records are committed. It does not wait for the initialization of new partitions
/// (`GroupCoordinatorService.shareGroupHeartbeat`).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut response = ShareGroupHeartbeatResponse::default();
        match heartbeat(&services, &context, request).await {
            Ok(result) => response = to_response(result),
            // A client has the text of each code.
            Err(ShareGroupError::Code(error)) => response.error_code = error.code(),
            Err(error) => (response.error_code, response.error_message) = share_error(&error),
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

async fn heartbeat(
    services: &Services,
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> Result<HeartbeatResponse, ShareGroupError> {
    require_share_groups(services)?;
    context.authorize(AclOperation::Read, Resource::Group(request.group_id.as_str()))?;
    for topic in request.subscribed_topic_names.iter().flatten() {
        context.authorize(AclOperation::Describe, Resource::Topic(topic.as_str()))?;
    }
    let heartbeat = HeartbeatRequest {
        member: request.member_id.as_str().into(),
        member_epoch: MemberEpoch(request.member_epoch),
        rack: owned(request.rack_id.as_ref()),
        topics: request.subscribed_topic_names.map(|topics| topics.iter().map(|topic| topic.as_str().into()).collect()),
        client_id: client_id(context),
        client_host: client_host(context),
        ..HeartbeatRequest::default()
    };
    let group = GroupId::from(request.group_id.as_str());
    let coordinator = &services.coordinator;
    validate_heartbeat(&group, &heartbeat, coordinator.config().groups.consumer.record_bytes_max)?;
    let shard = coordinator.shard_for(&services.metadata.image(), &group)?;
    shard.wait_until_unfrozen().await;
    let config = coordinator.config().share_membership(&services.metadata.image(), &group);
    let pending = shard
        .execute_write(|groups, clock| groups.share_heartbeat(&group, &heartbeat, &config, &shard.topics(), clock));
    committed(services, pending).await?
}

fn to_response(result: HeartbeatResponse) -> ShareGroupHeartbeatResponse {
    let assignment = result.assignment.map(|topics| {
        let topics = topics.iter().map(|(topic, partitions)| {
            let partitions = partitions.iter().map(|partition| partition.0).collect();
            TopicPartitions::default().with_topic_id(topic.0).with_partitions(partitions)
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(text(&result.member)))
        .with_member_epoch(result.member_epoch.0)
        .with_heartbeat_interval_ms(i32::try_from(result.heartbeat_interval.as_millis()).unwrap_or(i32::MAX))
        .with_assignment(assignment)
}
