//! DeleteGroups (42): deletes empty groups and their committed offsets (KIP-229) or share state (KIP-932).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{committed, shard_for, share_change_confirmed},
};
use protocol::{
    error_code::ErrorCode,
    messages::{DeleteGroupsRequest, DeleteGroupsResponse, GroupId, delete_groups_response::DeletableGroupResult},
};
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// Deletes each group independently. A group with members gets `NON_EMPTY_GROUP`, and an unknown group
/// `GROUP_ID_NOT_FOUND`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DeleteGroupsRequest,
) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut results = Vec::with_capacity(request.groups_names.len());
        for group in super::distinct(request.groups_names, Clone::clone) {
            let code = delete(&services, &context, &group).await.err().unwrap_or(ErrorCode::None);
            results.push(DeletableGroupResult::default().with_group_id(group).with_error_code(code.code()));
        }
        let response = DeleteGroupsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
        context.respond(&response.with_results(results))
    }))
}

async fn delete(services: &Services, context: &RequestContext, group: &GroupId) -> Result<(), ErrorCode> {
    let shard = shard_for(services, context, AclOperation::Delete, group.as_str())?;
    shard.wait_until_unfrozen().await;
    let pending = shard.execute_write(|groups, _| {
        let (result, effects) = groups.delete(group.as_str());
        (result.map(|()| groups.is_share_group(group.as_str())), effects)
    });
    let is_share_group = committed(services, pending).await??;
    if is_share_group { share_change_confirmed(services, &shard, group.as_str()).await } else { Ok(()) }
}
