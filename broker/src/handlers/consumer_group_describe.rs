//! ConsumerGroupDescribe (69): the state, members and assignments of consumer groups (KIP-848).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{HistoryField, describe_group, shard_for_nonempty},
    view::text,
};
use collections::SortedSet;
use groups::consumer::{ConsumerGroupDescription, ConsumerMemberDescription, DescribedPartitions};
use groups::shard::GroupShard;
use protocol::{
    error_code::ErrorCode,
    error_message,
    internal::RebalanceHistory,
    messages::{
        ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId,
        consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions},
        topic_name,
    },
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The description and the history of a group; `None` if no consumer group has its id.
type DescribeResult = Result<Option<(ConsumerGroupDescription, HistoryField)>, ErrorCode>;

/// Describes each group independently. A group that does not exist, or is not a consumer group, gets
/// `GROUP_ID_NOT_FOUND`, and one with an assigned topic that the principal may not describe
/// `TOPIC_AUTHORIZATION_FAILED`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let with_history = request.unknown_tagged_fields.contains_key(&RebalanceHistory::TAG);
        let mut groups = Vec::with_capacity(request.group_ids.len());
        for group in super::distinct(request.group_ids, Clone::clone) {
            let described = describe(&services, &context, &group, with_history).await;
            let is_requested = request.include_authorized_operations && matches!(described, Ok(Some(_)));
            let operations = context.authorized_operations(is_requested, Resource::Group(group.as_str()));
            groups.push(group_result(group, described).with_authorized_operations(operations));
        }
        let response = ConsumerGroupDescribeResponse::default().with_throttle_time_ms(context.throttle_time_ms());
        context.respond(&response.with_groups(groups))
    }))
}

async fn describe(
    services: &Services,
    context: &RequestContext,
    group: &GroupId,
    with_history: bool,
) -> DescribeResult {
    let shard = shard_for_nonempty(services, context, AclOperation::Describe, group.as_str())?;
    let topics = shard.topics();
    let describe = |groups: &GroupShard| groups.describe_consumer(group.as_str(), &topics);
    let (described, history) = describe_group(services, &shard, group.as_str(), with_history, describe).await?;
    let Some(described) = described else { return Ok(None) };

    let mut assigned_topics = SortedSet::new();
    for member in &described.members {
        for assigned in member.assignment.iter().chain(&member.target) {
            assigned_topics.insert(&assigned.topic);
        }
    }
    for topic in assigned_topics {
        context.authorize(AclOperation::Describe, Resource::Topic(topic))?;
    }
    Ok(Some((described, history)))
}

fn group_result(group: GroupId, described: DescribeResult) -> DescribedGroup {
    let group_result = DescribedGroup::default().with_group_id(group.clone());
    match described {
        Ok(Some((described, history))) => group_result
            .with_unknown_tagged_fields(history.into_iter().collect())
            .with_group_state(text(described.state.name()))
            .with_group_epoch(described.group_epoch.0)
            .with_assignment_epoch(described.target_epoch.0)
            .with_assignor_name(text(described.assignor.name()))
            .with_members(described.members.iter().map(member).collect()),
        Ok(None) => {
            let message = format!("Group {} not found.", group.as_str());
            group_result
                .with_error_code(ErrorCode::GroupIdNotFound.code())
                .with_error_message(Some(error_message::truncated(&message)))
        }
        Err(error) => group_result.with_error_code(error.code()).with_error_message(Some(text(error.message()))),
    }
}

fn member(member: &ConsumerMemberDescription) -> Member {
    let value = &member.value;
    Member::default()
        .with_member_id(text(&member.member))
        .with_instance_id(value.instance.as_deref().map(text))
        .with_rack_id(value.rack.as_deref().map(text))
        .with_member_epoch(member.member_epoch.0)
        .with_client_id(text(&value.client_id))
        .with_client_host(text(&value.client_host))
        .with_subscribed_topic_names(value.topics.iter().map(|topic| topic_name(topic)).collect())
        .with_subscribed_topic_regex(Some(text(value.regex.as_deref().unwrap_or_default())))
        .with_assignment(assignment(&member.assignment))
        .with_target_assignment(assignment(&member.target))
        .with_member_type(member.member_type as i8)
}

fn assignment(topics: &[DescribedPartitions]) -> Assignment {
    let topic = |topic: &DescribedPartitions| {
        TopicPartitions::default()
            .with_topic_id(topic.topic_id.0)
            .with_topic_name(topic_name(&topic.topic))
            .with_partitions(topic.partitions.iter().map(|partition| partition.0).collect())
    };
    Assignment::default().with_topic_partitions(topics.iter().map(topic).collect())
}
