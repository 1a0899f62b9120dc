//! FindCoordinator (10): returns the broker that coordinates a group, a transactional id or a share partition
//! (batched lookups: KIP-699).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    view::{ClusterView, text},
};
use crate::{
    group_coordinator::{self, OFFSETS_TOPIC},
    share_coordinator::state_partition,
    transaction_coordinator::coordinator_of,
};
use metadata::record::Endpoint;
use protocol::{
    error_code::ErrorCode,
    ids::BrokerId,
    messages::{FindCoordinatorRequest, FindCoordinatorResponse, StrBytes, find_coordinator_response::Coordinator},
    share::SharePartitionKey,
    topic_name::SHARE_STATE_TOPIC,
    transaction::TRANSACTION_STATE_TOPIC,
};
use socket_server::authorizer::{AclOperation, Resource};
use std::{slice::from_ref, sync::Arc};

/// The first version with batched lookups.
const BATCHING_SINCE: i16 = 4;
/// The first version with share partitions.
const SHARE_SINCE: i16 = 6;
/// The key type of groups.
const GROUP: i8 = 0;
/// The key type of transactional ids.
const TRANSACTION: i8 = 1;
/// The key type of share partitions.
const SHARE: i8 = 2;

/// Responds from the cached metadata. The first authorized lookup of each type creates the coordinator's topic and
/// waits for it (`KafkaApis.getCoordinator`). Returns `COORDINATOR_NOT_AVAILABLE` while the key's partition has no
/// leader that is reachable on this listener.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: FindCoordinatorRequest,
) -> HandlerResult {
    let image = services.metadata.image();
    let topic = match request.key_type {
        GROUP => Some(OFFSETS_TOPIC),
        TRANSACTION => Some(TRANSACTION_STATE_TOPIC),
        SHARE => Some(SHARE_STATE_TOPIC),
        _ => None,
    };
    let may_describe = |key: &StrBytes| authorize(context, request.key_type, key.as_str()).is_ok();
    let keys =
        if context.api_version >= BATCHING_SINCE { &request.coordinator_keys[..] } else { from_ref(&request.key) };
    let Some(missing) = topic.filter(|topic| image.topic_by_name(topic).is_none() && keys.iter().any(may_describe))
    else {
        return HandlerResult::Done(respond(services, context, &request));
    };
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        services.auto_creation.create_internal(missing, context.deadline).await;
        respond(&services, &context, &request)
    }))
}

fn respond(services: &Services, context: &RequestContext, request: &FindCoordinatorRequest) -> ResponseAction {
    let image = services.metadata.image();
    let view = services.view(&image, context);
    let find = |key: &StrBytes| {
        let authorized = authorize(context, request.key_type, key.as_str());
        describe(key, authorized.and_then(|()| find(view, request.key_type, key.as_str())))
    };
    let response = || FindCoordinatorResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    if context.api_version >= BATCHING_SINCE {
        let found = request.coordinator_keys.iter().map(find).collect();
        return context.respond(&response().with_coordinators(found));
    }
    let found = find(&request.key);
    let response = response()
        .with_error_code(found.error_code)
        .with_error_message(found.error_message)
        .with_node_id(found.node_id)
        .with_host(found.host)
        .with_port(found.port);
    context.respond(&response)
}

/// Checks that the sender may look up a key, and that the key is valid.
fn authorize(context: &RequestContext, key_type: i8, key: &str) -> Result<(), ErrorCode> {
    match key_type {
        GROUP => context.authorize(AclOperation::Describe, Resource::Group(key)),
        TRANSACTION => context.authorize(AclOperation::Describe, Resource::TransactionalId(key)),
        SHARE if context.api_version < SHARE_SINCE => Err(ErrorCode::InvalidRequest),
        SHARE => {
            context.authorize(AclOperation::ClusterAction, Resource::Cluster)?;
            SharePartitionKey::parse(key).map(drop).ok_or(ErrorCode::InvalidRequest)
        }
        _ => context.authorize(AclOperation::ClusterAction, Resource::Cluster),
    }
}

fn find<'a>(view: ClusterView<'a>, key_type: i8, key: &str) -> Result<(BrokerId, &'a Endpoint), ErrorCode> {
    let leader = match key_type {
        GROUP => group_coordinator::coordinator_of(view.image, key),
        TRANSACTION => coordinator_of(view.image, key),
        SHARE => share_coordinator(view, key),
        _ => return Err(ErrorCode::InvalidRequest),
    };

    if let Some(leader) = leader
        && view.is_alive(leader)
        && let Some(broker) = view.image.broker(leader)
        && let Some(endpoint) = broker.listener(view.listener)
    {
        Ok((leader, endpoint))
    } else {
        Err(ErrorCode::CoordinatorNotAvailable)
    }
}

fn share_coordinator(view: ClusterView<'_>, key: &str) -> Option<BrokerId> {
    let key = SharePartitionKey::parse(key)?;
    let tp = state_partition(view.image, &key)?;
    view.image.partition(tp)?.leader
}

fn describe(key: &StrBytes, found: Result<(BrokerId, &Endpoint), ErrorCode>) -> Coordinator {
    let coordinator = Coordinator::default().with_key(key.clone());
    match found {
        Ok((id, endpoint)) => coordinator
            .with_node_id(id.into())
            .with_host(text(&endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_error_message(None),
        Err(error) => coordinator
            .with_node_id(BrokerId::NONE.into())
            .with_port(-1)
            .with_error_code(error.code())
            .with_error_message(Some(text(error.message()))),
    }
}
