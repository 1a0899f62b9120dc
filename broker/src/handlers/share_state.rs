//! InitializeShareGroupState (83), ReadShareGroupState (84), WriteShareGroupState (85), DeleteShareGroupState (86) and
//! ReadShareGroupStateSummary (87): another broker uses this one's share coordinator (KIP-932).
//!
//! An InitializeShareGroupState without partitions, which does nothing in Kafka, is for the partition leaders instead: it
//! announces that the group's state was reset or deleted.

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
};
use protocol::{api::INITIALIZE_SHARE_GROUP_STATE, ids::TopicPartition, share::SharePartitionKey};
use shares::{
    shard::{StateError, StateResult},
    state_requests::{RequestedOperations, StateRequest},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Runs the operations of all partitions at once, and responds when each is committed or has failed.
pub(super) fn handle<R: StateRequest>(services: &Arc<Services>, context: &RequestContext, request: R) -> HandlerResult {
    execute(services, context, request.group_id(), request.operations(), |context, results| {
        context.respond(&R::response(results))
    })
}

fn execute(
    services: &Services,
    context: &RequestContext,
    group_id: &str,
    operations: RequestedOperations,
    respond: fn(&RequestContext, &[(TopicPartition, StateResult)]) -> ResponseAction,
) -> HandlerResult {
    let authorized = context.authorize(AclOperation::ClusterAction, Resource::Cluster).map_err(StateError::from);
    // The response has no error of its own, so Kafka leaves it empty (`ShareCoordinatorService`).
    if authorized.is_ok() && group_id.is_empty() {
        return HandlerResult::Done(respond(context, &[]));
    }
    if authorized.is_ok() && context.api.key == INITIALIZE_SHARE_GROUP_STATE && operations.is_empty() {
        services.shares.on_reset(group_id);
    }
    let mut pending = Vec::with_capacity(operations.len());
    for (tp, operation) in super::distinct(operations, |(tp, _)| *tp) {
        let key = || SharePartitionKey { group_id: group_id.to_owned(), tp };
        pending.push((tp, authorized.and(operation).map(|it| services.share_coordinator.execute(&key(), &it))));
    }
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut results = Vec::with_capacity(pending.len());
        for (tp, commit) in pending {
            results.push((tp, async { commit?.await }.await));
        }
        respond(&context, &results)
    }))
}
