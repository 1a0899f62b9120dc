//! StreamsGroupDescribe (89): the state, topology, members and tasks of streams groups (KIP-1071).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{committed, require_streams_groups, shard_for_nonempty},
};
use groups::streams::StreamsGroupError;
use protocol::{
    error_code::ErrorCode,
    error_message,
    messages::{
        StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, streams_group_describe_response::DescribedGroup,
    },
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The `TopologyDescriptionStatus` of a group without a description of its processors (KIP-1331).
const NOT_STORED: i8 = 1;

/// Describes each group independently. A group that does not exist, or is not a streams group, gets
/// `GROUP_ID_NOT_FOUND`, and one with a topic that the principal may not describe `TOPIC_AUTHORIZATION_FAILED`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: StreamsGroupDescribeRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut response = StreamsGroupDescribeResponse::default();
        for group in super::distinct(request.group_ids, Clone::clone) {
            let described = describe(&services, &context, group.as_str()).await;
            let is_requested = request.include_authorized_operations && described.is_ok();
            let operations = context.authorized_operations(is_requested, Resource::Group(group.as_str()));
            let described = match described {
                Ok(found) if request.include_topology_description => found.with_topology_description_status(NOT_STORED),
                Ok(found) => found,
                Err(error) => DescribedGroup::default()
                    .with_error_code(error.code().code())
                    .with_error_message(Some(error_message::truncated(&error.to_string()))),
            };
            response.groups.push(described.with_group_id(group).with_authorized_operations(operations));
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

async fn describe(
    services: &Services,
    context: &RequestContext,
    group: &str,
) -> Result<DescribedGroup, StreamsGroupError> {
    require_streams_groups(services)?;
    let shard = shard_for_nonempty(services, context, AclOperation::Describe, group)?;
    let pending =
        shard.execute(|groups, _| (groups.describe_streams(&group.into(), &shard.topics()), Default::default()));
    let described = committed(services, pending).await??;
    authorize_topics(context, &described)?;
    Ok(described)
}

fn authorize_topics(context: &RequestContext, described: &DescribedGroup) -> Result<(), ErrorCode> {
    let subtopologies = described.topology.as_ref().and_then(|topology| topology.subtopologies.as_ref());
    for subtopology in subtopologies.into_iter().flatten() {
        let internal = subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        let others = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
        for topic in internal.map(|topic| &topic.name).chain(others) {
            context.authorize(AclOperation::Describe, Resource::Topic(topic.as_str()))?;
        }
    }
    Ok(())
}
