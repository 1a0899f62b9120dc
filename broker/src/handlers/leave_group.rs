//! LeaveGroup (13): removes members by member id, or by group instance id for static members (KIP-345).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{committed, owned, shard_for_nonempty, when_writable},
    view::text,
};
use groups::{
    decision::ClientReason,
    ids::GroupId,
    shard::{LeaveResult, MemberIdentity},
};
use protocol::{
    error_code::ErrorCode,
    messages::{LeaveGroupRequest, LeaveGroupResponse, leave_group_response::MemberResponse},
};
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// The first version with a list of members.
const BATCHING_SINCE: i16 = 3;

/// Removes the members from the group, and returns an error code for each.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: LeaveGroupRequest) -> HandlerResult {
    let shard = match shard_for_nonempty(services, context, AclOperation::Read, request.group_id.as_str()) {
        Ok(shard) => shard,
        Err(error) => return HandlerResult::Done(respond(context, Err(error))),
    };
    let group = GroupId::from(request.group_id.as_str());
    let leaving: Vec<_> = if context.api_version >= BATCHING_SINCE {
        let identity = |member: &protocol::messages::leave_group_request::MemberIdentity| MemberIdentity {
            member: member.member_id.as_str().into(),
            instance: owned(member.group_instance_id.as_ref()),
            reason: ClientReason::new(member.reason.as_deref()),
        };
        request.members.iter().map(identity).collect()
    } else {
        vec![MemberIdentity { member: request.member_id.as_str().into(), instance: None, reason: None }]
    };
    let services = services.clone();
    let context = context.clone();
    when_writable(shard, move |shard| {
        let topics = shard.topics();
        let pending = shard.execute_write(|groups, clock| groups.leave(&group, leaving.clone(), &topics, clock));
        HandlerResult::Waiting(Box::pin(async move {
            let left = match committed(&services, pending).await.flatten() {
                // A missing group is an error of each member (`GroupCoordinatorService.leaveGroup`).
                Err(error @ ErrorCode::UnknownMemberId) => {
                    Ok(leaving.into_iter().map(|identity| LeaveResult { identity, error }).collect())
                }
                left => left,
            };
            respond(&context, left)
        }))
    })
}

fn respond(context: &RequestContext, left: Result<Vec<LeaveResult>, ErrorCode>) -> ResponseAction {
    let response = LeaveGroupResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    let response = match left {
        Err(error) => response.with_error_code(error.code()),
        // Older versions have a single member, whose error becomes the top-level error.
        Ok(left) if context.api_version < BATCHING_SINCE => {
            response.with_error_code(left.first().map_or(ErrorCode::None, |left| left.error).code())
        }
        Ok(left) => response.with_members(left.iter().map(describe).collect()),
    };
    context.respond(&response)
}

fn describe(left: &LeaveResult) -> MemberResponse {
    MemberResponse::default()
        .with_member_id(text(&left.identity.member))
        .with_group_instance_id(left.identity.instance.as_deref().map(text))
        .with_error_code(left.error.code())
}
