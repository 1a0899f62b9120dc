//! DeleteShareGroupOffsets (92): deletes the start offsets and the delivery state that an empty share group has for
//! some topics (KIP-932).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{committed, require_share_groups, shard_for_nonempty, share_change_confirmed, share_error},
    locate::TopicRef,
    view::text,
};
use groups::{ids::GroupId, share::ShareGroupError};
use protocol::{
    error_code::ErrorCode,
    messages::{
        DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
        delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicResult,
    },
};
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// Responds once the share coordinators have deleted the state. A topic for which the group has none gets
/// `UNKNOWN_TOPIC_OR_PARTITION`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut response = DeleteShareGroupOffsetsResponse::default();
        match delete(&services, &context, request).await {
            Ok(topics) => response.responses = topics,
            Err(error) => (response.error_code, response.error_message) = share_error(&error),
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

async fn delete(
    services: &Services,
    context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, ShareGroupError> {
    require_share_groups(services)?;
    let group = GroupId::from(request.group_id.as_str());
    let shard = shard_for_nonempty(services, context, AclOperation::Delete, &group)?;
    shard.wait_until_unfrozen().await;
    let image = services.metadata.image();
    let find = |name: &str| TopicRef::Name(name).find_authorized(context, AclOperation::Read, &image).map(|it| it.id);
    let found: Vec<_> = request.topics.iter().map(|topic| find(topic.topic_name.as_str())).collect();
    let ids = found.iter().flatten().copied().collect();
    let deleted =
        committed(services, shard.execute_write(|groups, _| groups.delete_share_offsets(&group, ids))).await??;
    // The errors of the topics must not wait for other changes of the group.
    if found.iter().any(Result::is_ok) {
        share_change_confirmed(services, &shard, &group).await?;
    }
    let results = request.topics.into_iter().zip(found).map(|(topic, found)| {
        let result = TopicResult::default().with_topic_name(topic.topic_name);
        let (error, message) = match found {
            Ok(id) if deleted.contains(&id) => return result.with_topic_id(id.0),
            Ok(_) => (ErrorCode::UnknownTopicOrPartition, "There is no offset information to delete."),
            Err(error) => (error, error.message()),
        };
        result.with_error_code(error.code()).with_error_message(Some(text(message)))
    });
    Ok(results.collect())
}
