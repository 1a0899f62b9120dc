//! ShareGroupDescribe (77): the state, members and assignments of share groups (KIP-932).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{describe_group, require_share_groups, shard_for_nonempty, share_error},
    view::text,
};
use collections::SortedSet;
use groups::shard::GroupShard;
use groups::share::{ASSIGNOR, ShareGroupError, ShareMemberDescription};
use protocol::error_code::ErrorCode;
use protocol::internal::RebalanceHistory;
use protocol::messages::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions},
    topic_name,
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Describes each group independently. A group that does not exist, or is not a share group, gets `GROUP_ID_NOT_FOUND`,
/// and one with an assigned topic that the principal may not describe `TOPIC_AUTHORIZATION_FAILED`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ShareGroupDescribeRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let with_history = request.unknown_tagged_fields.contains_key(&RebalanceHistory::TAG);
        let mut response = ShareGroupDescribeResponse::default();
        for group in super::distinct(request.group_ids, Clone::clone) {
            let described = describe(&services, &context, group.as_str(), with_history).await;
            let is_requested = request.include_authorized_operations && described.is_ok();
            let operations = context.authorized_operations(is_requested, Resource::Group(group.as_str()));
            let described = described.unwrap_or_else(|error| {
                let (code, message) = share_error(&error);
                // As in Kafka, a broker without share groups sends only the code.
                let message = message.filter(|_| error.code() != ErrorCode::UnsupportedVersion);
                DescribedGroup::default().with_error_code(code).with_error_message(message)
            });
            response.groups.push(described.with_group_id(group).with_authorized_operations(operations));
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

async fn describe(
    services: &Services,
    context: &RequestContext,
    group: &str,
    with_history: bool,
) -> Result<DescribedGroup, ShareGroupError> {
    require_share_groups(services)?;
    let shard = shard_for_nonempty(services, context, AclOperation::Describe, group)?;
    let describe = |groups: &GroupShard| groups.describe_share(&group.into(), &shard.topics());
    let (described, history) = describe_group(services, &shard, group, with_history, describe).await?;
    let described = described?;
    let assigned = described.members.iter().flat_map(|member| &member.assignment);
    for topic in assigned.map(|assigned| &assigned.topic).collect::<SortedSet<_>>() {
        context.authorize(AclOperation::Describe, Resource::Topic(topic))?;
    }
    Ok(DescribedGroup::default()
        .with_unknown_tagged_fields(history.into_iter().collect())
        .with_group_state(text(described.state))
        .with_group_epoch(described.group_epoch.0)
        .with_assignment_epoch(described.target_epoch.0)
        .with_assignor_name(text(ASSIGNOR))
        .with_members(described.members.iter().map(member).collect()))
}

fn member(ShareMemberDescription { member, member_epoch, value, assignment }: &ShareMemberDescription) -> Member {
    let topics = assignment.iter().map(|topic| {
        TopicPartitions::default()
            .with_topic_id(topic.topic_id.0)
            .with_topic_name(topic_name(&topic.topic))
            .with_partitions(topic.partitions.iter().map(|partition| partition.0).collect())
    });
    Member::default()
        .with_member_id(text(member))
        .with_rack_id(value.rack.as_deref().map(text))
        .with_member_epoch(member_epoch.0)
        .with_client_id(text(&value.client_id))
        .with_client_host(text(&value.client_host))
        .with_subscribed_topic_names(value.topics.iter().map(|topic| topic_name(topic)).collect())
        .with_assignment(Assignment::default().with_topic_partitions(topics.collect()))
}
