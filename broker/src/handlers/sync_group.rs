//! SyncGroup (14): a member fetches its assignment; the group leader supplies the assignments of all members.

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{owned, shard_for_nonempty},
};
use bytes::Bytes;
use groups::{
    classic::SyncResponse,
    ids::{Generation, GroupId},
    shard::{self, SyncRequest},
};
use protocol::{
    error_code::ErrorCode,
    messages::{StrBytes, SyncGroupRequest, SyncGroupResponse},
};
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// The first version in which a client sends the expected protocol type and name (KIP-559).
const PROTOCOL_SINCE: i16 = 5;

/// Responds once the group leader's assignment is committed.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: SyncGroupRequest) -> HandlerResult {
    if context.api_version >= PROTOCOL_SINCE && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return HandlerResult::Done(respond(context, SyncResponse::rejected(ErrorCode::InconsistentGroupProtocol)));
    }
    let shard = match shard_for_nonempty(services, context, AclOperation::Read, request.group_id.as_str()) {
        Ok(shard) => shard,
        Err(error) => return HandlerResult::Done(respond(context, SyncResponse::rejected(sync_error(error)))),
    };
    let context = context.clone();
    let commit_timeout = services.server_config.offsets_commit_timeout;
    let group = GroupId::from(request.group_id.as_str());
    let assignments = request.assignments.iter();
    let sync = SyncRequest {
        member: request.member_id.as_str().into(),
        instance: owned(request.group_instance_id.as_ref()),
        generation: Generation(request.generation_id),
        protocol_type: owned(request.protocol_type.as_ref()),
        protocol: owned(request.protocol_name.as_ref()),
        assignments: assignments
            .map(|entry| (entry.member_id.as_str().into(), Bytes::copy_from_slice(&entry.assignment)))
            .collect(),
    };
    HandlerResult::Waiting(Box::pin(async move {
        let topics = shard.topics();
        let synced = shard.execute_and_wait(commit_timeout, |groups, ticket, clock| {
            groups.sync(&group, sync, ticket, &topics, clock)
        });
        let synced = match synced.await {
            Ok(shard::DelayedResponse::Sync(synced)) => synced,
            Ok(shard::DelayedResponse::Join(_)) => SyncResponse::rejected(ErrorCode::UnknownServerError),
            Err(error) => SyncResponse::rejected(sync_error(error)),
        };
        respond(&context, synced)
    }))
}

/// Maps a loading coordinator to `REBALANCE_IN_PROGRESS`: it has no rebalance state, so the member must rejoin
/// (`GroupCoordinatorService.syncGroup`).
fn sync_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorLoadInProgress => ErrorCode::RebalanceInProgress,
        error => error,
    }
}

fn respond(context: &RequestContext, synced: SyncResponse) -> ResponseAction {
    let response = SyncGroupResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_error_code(synced.error.code())
        .with_protocol_type(synced.protocol_type.map(StrBytes::from_string))
        .with_protocol_name(synced.protocol.map(StrBytes::from_string))
        .with_assignment(synced.assignment);
    context.respond(&response)
}
