//! ConsumerGroupHeartbeat (68): a member joins, renews its session or leaves, and receives its assignment (KIP-848).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{client_host, client_id, committed, owned},
    view::text,
};
use crate::event::GroupOperationEvent;
use crate::group_coordinator::regex_matcher::ResolvedRegexes;
use groups::{
    consumer::{self, HeartbeatError, HeartbeatRequest},
    ids::{GroupId, MemberEpoch, TopicName},
    record::TopicPartitions,
};
use protocol::{
    error_code::ErrorCode,
    error_message,
    ids::{PartitionIndex, TopicId},
    messages::{
        ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
        consumer_group_heartbeat_response::{self as wire, Assignment},
    },
};
use runtime::rand;
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The wire value for a rebalance timeout that has not changed since the last heartbeat.
const UNCHANGED: i32 = -1;

/// Responds once the operation's records are committed. Returns `UNSUPPORTED_VERSION` if the consumer group protocol is
/// disabled (`GroupCoordinatorService.consumerGroupHeartbeat`).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> HandlerResult {
    if !services.coordinator.config().consumer_groups {
        return HandlerResult::Done(error_response(context, ErrorCode::UnsupportedVersion, None));
    }
    if let Err(error) = context.authorize(AclOperation::Read, Resource::Group(request.group_id.as_str())) {
        return HandlerResult::Done(error_response(context, error, None));
    }
    for topic in request.subscribed_topic_names.iter().flatten() {
        if let Err(error) = context.authorize(AclOperation::Describe, Resource::Topic(topic.as_str())) {
            return HandlerResult::Done(error_response(context, error, None));
        }
    }
    let group = GroupId::from(request.group_id.as_str());
    let heartbeat = to_heartbeat(context, &request);
    if let Err(error) = heartbeat.validate(&group, &services.coordinator.config().groups.consumer) {
        return HandlerResult::Done(error_response(context, error.code(), Some(error.to_string())));
    }
    execute(services, context, group, heartbeat, ResolvedRegexes::new(services.metadata.image()))
}

/// Passes the heartbeat to its group, once its log is not frozen. If the group needs further expressions, resolves them
/// and repeats the heartbeat.
fn execute(
    services: &Arc<Services>,
    context: &RequestContext,
    group: GroupId,
    heartbeat: HeartbeatRequest,
    mut resolved: ResolvedRegexes,
) -> HandlerResult {
    let shard = match services.coordinator.shard_for(&services.metadata.image(), &group) {
        Ok(shard) => shard,
        Err(error) => return HandlerResult::Done(error_response(context, error, None)),
    };
    if shard.is_frozen() {
        let services = services.clone();
        let context = context.clone();
        return HandlerResult::Running(Box::pin(async move {
            shard.wait_until_unfrozen().await;
            execute(&services, &context, group, heartbeat, resolved)
        }));
    }

    let member_uuid = rand::uuid();
    let topics = shard.topics().with_regexes(&resolved);
    let pending = shard.execute_write(|groups, clock| {
        let (result, effects) = groups.consumer_heartbeat(&group, &heartbeat, &topics, member_uuid, clock);
        if let Err(HeartbeatError::UnresolvedRegexes { .. } | HeartbeatError::InvalidRegex { .. }) = result {
            runtime::observe::show(|| GroupOperationEvent::StoppedAtRegex(shard.context().tp));
        }
        (result, effects)
    });
    let services = services.clone();
    let context = context.clone();
    if let Ok((Err(HeartbeatError::UnresolvedRegexes { regexes }), _)) = pending {
        return HandlerResult::Running(Box::pin(async move {
            for regex in regexes {
                resolved.resolve(&services.regex_matcher, &context, regex).await;
            }
            execute(&services, &context, group, heartbeat, resolved)
        }));
    }
    HandlerResult::Waiting(Box::pin(async move {
        match committed(&services, pending).await {
            Ok(Ok(result)) => respond(&context, &result),
            Ok(Err(error)) => error_response(&context, error.code(), Some(error.to_string())),
            Err(error) => error_response(&context, error, None),
        }
    }))
}

/// Converts the request to owned values that do not retain the request buffer.
fn to_heartbeat(context: &RequestContext, request: &ConsumerGroupHeartbeatRequest) -> HeartbeatRequest {
    let topics = request.subscribed_topic_names.as_ref();
    let owned_partitions = request.topic_partitions.as_ref().map(|topics| {
        let topic = |topic: &protocol::messages::consumer_group_heartbeat_request::TopicPartitions| {
            (TopicId(topic.topic_id), topic.partitions.iter().copied().map(PartitionIndex).collect())
        };
        topics.iter().map(topic).collect::<TopicPartitions>()
    });
    let timeout = request.rebalance_timeout_ms;
    HeartbeatRequest {
        api_version: context.api_version,
        member: request.member_id.as_str().into(),
        member_epoch: MemberEpoch(request.member_epoch),
        instance: owned(request.instance_id.as_ref()),
        rack: owned(request.rack_id.as_ref()),
        rebalance_timeout_ms: (timeout != UNCHANGED).then_some(timeout),
        topics: topics.map(|topics| topics.iter().map(|topic| TopicName::from(topic.as_str())).collect()),
        regex: owned(request.subscribed_topic_regex.as_ref()),
        assignor: owned(request.server_assignor.as_ref()),
        owned: owned_partitions,
        client_id: client_id(context),
        client_host: client_host(context),
    }
}

fn respond(context: &RequestContext, result: &consumer::HeartbeatResponse) -> ResponseAction {
    let topic = |(topic, partitions): (&TopicId, &collections::SortedSet<PartitionIndex>)| {
        wire::TopicPartitions::default()
            .with_topic_id(topic.0)
            .with_partitions(partitions.iter().map(|partition| partition.0).collect())
    };
    let assignment = |partitions: &TopicPartitions| {
        Assignment::default().with_topic_partitions(partitions.iter().map(topic).collect())
    };
    let response = ConsumerGroupHeartbeatResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_member_id(Some(text(&result.member)))
        .with_member_epoch(result.member_epoch.0)
        .with_heartbeat_interval_ms(i32::try_from(result.heartbeat_interval.as_millis()).unwrap_or(i32::MAX))
        .with_assignment(result.assignment.as_ref().map(assignment));
    context.respond(&response)
}

fn error_response(context: &RequestContext, error: ErrorCode, message: Option<String>) -> ResponseAction {
    let response = ConsumerGroupHeartbeatResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_error_code(error.code())
        .with_error_message(message.as_deref().map(error_message::truncated));
    context.respond(&response)
}
