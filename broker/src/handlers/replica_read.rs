//! ReplicaRead (20006): a replica that rebuilds its log reads verified batches from this one.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use protocol::{
    error_code::ErrorCode,
    internal::{ReplicaReadRequest, ReplicaReadResponse},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Responds with at most 1 MiB, or one larger batch, once the disk has delivered it.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: ReplicaReadRequest) -> HandlerResult {
    let failed = |error: ErrorCode| ReplicaReadResponse { error_code: error.code(), ..Default::default() };
    let authorized = context.authorize(AclOperation::ClusterAction, Resource::Cluster);
    let replica = match authorized
        .and_then(|()| services.partitions.get(request.partition).ok_or(ErrorCode::NotLeaderOrFollower))
    {
        Ok(replica) => replica,
        Err(error) => return context.done(&failed(error)),
    };
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        if !request.offsets.is_empty()
            && let Ok(mut source) = replica.lock_unless_stalled()
        {
            source.on_copied();
        }
        context.respond(&replica.read_for_copy(request.offsets).await.unwrap_or_else(failed))
    }))
}
