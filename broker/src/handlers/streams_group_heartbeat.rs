//! StreamsGroupHeartbeat (88): a thread of a Kafka Streams application joins its group, renews its session or leaves,
//! and receives its tasks (KIP-1071). The heartbeat also creates the application's internal topics.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{client_host, client_id, committed, require_streams_groups},
};
use groups::{
    ids::GroupId,
    streams::{StreamsGroupError, StreamsHeartbeat, topology_topics},
};
use protocol::{
    error_message,
    messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Responds once the heartbeat's records are committed (`KafkaApis.handleStreamsGroupHeartbeat`).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let response = heartbeat(&services, &context, &request).await.unwrap_or_else(|error| {
            // A client has the text of each code.
            let has_details = !matches!(error, StreamsGroupError::Code(_));
            StreamsGroupHeartbeatResponse::default()
                .with_error_code(error.code().code())
                .with_error_message(has_details.then(|| error_message::truncated(&error.to_string())))
        });
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

async fn heartbeat(
    services: &Services,
    context: &RequestContext,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, StreamsGroupError> {
    require_streams_groups(services)?;
    context.authorize(AclOperation::Read, Resource::Group(request.group_id.as_str()))?;
    for topic in topology_topics(request)? {
        context.authorize(AclOperation::Describe, Resource::Topic(topic))?;
    }
    let heartbeat = StreamsHeartbeat::parse(request, context.api_version, client_id(context), client_host(context))?;

    let group = GroupId::from(request.group_id.as_str());
    let shard = services.coordinator.shard_for(&services.metadata.image(), &group)?;
    shard.wait_until_unfrozen().await;
    let config = services.coordinator.config().streams_membership(&services.metadata.image(), &group);
    let pending = shard
        .execute_write(|groups, clock| groups.streams_heartbeat(&group, &heartbeat, &config, &shard.topics(), clock));
    let mut result = committed(services, pending).await??;

    if !result.missing_topics.is_empty() {
        let topics = std::mem::take(&mut result.missing_topics);
        let creation = services.auto_creation.create_for_streams(context, &topics, config.heartbeat_interval);
        if let Err(reason) = Box::pin(creation).await {
            result.explain_missing_topics(&reason);
        }
    }
    Ok(result.response)
}
