//! Heartbeat (12): renews a member's session, and reports whether its group is rebalancing.

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{committed, owned, shard_for_nonempty},
};
use groups::ids::{Generation, GroupId, InstanceId, MemberId};
use protocol::{
    error_code::ErrorCode,
    messages::{HeartbeatRequest, HeartbeatResponse},
};
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// Responds as soon as the group state that it read is committed. While the coordinator is loading, no session expires,
/// so the heartbeat succeeds (`GroupCoordinatorService.heartbeat`). On a stalled disk the sessions keep running and
/// none is renewed, so it fails like a write that times out (`CoordinatorOperationExceptionHelper`).
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: HeartbeatRequest) -> HandlerResult {
    let shard = match shard_for_nonempty(services, context, AclOperation::Read, request.group_id.as_str()) {
        Ok(shard) => shard,
        Err(error) => return HandlerResult::Done(respond(context, error)),
    };
    let group = GroupId::from(request.group_id.as_str());
    let member = MemberId::from(request.member_id.as_str());
    let instance: Option<InstanceId> = owned(request.group_instance_id.as_ref());
    let generation = Generation(request.generation_id);
    let pending = shard.execute(|groups, clock| {
        let result = groups.heartbeat(&group, &member, instance.as_ref(), generation, clock);
        (result, Default::default())
    });
    let is_loading = pending.is_err() && shard.is_loading();
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let error = match committed(&services, pending).await {
            Err(ErrorCode::CoordinatorLoadInProgress) if !is_loading => {
                runtime::mark!("a stalled disk keeps a heartbeat from the coordinator");
                ErrorCode::CoordinatorNotAvailable
            }
            Ok(Ok(())) | Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
            Ok(Err(error)) | Err(error) => error,
        };
        respond(&context, error)
    }))
}

fn respond(context: &RequestContext, error: ErrorCode) -> ResponseAction {
    let response = HeartbeatResponse::default();
    context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()).with_error_code(error.code()))
}
