//! InitProducerId (22): assigns a producer id to an idempotent producer (KIP-98, KIP-360).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
};
use protocol::{
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId},
    messages::{InitProducerIdRequest, InitProducerIdResponse},
};
use requests::authorizer::{AclOperation, Resource};
use runtime::time;
use std::{sync::Arc, time::Duration};

/// How long a request waits for a new block of producer ids.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Assigns a new producer id with epoch 0, regardless of the producer's previous id
/// (`TransactionCoordinator.handleInitProducerId` with a null transactional id). While no id is available, returns
/// `COORDINATOR_LOAD_IN_PROGRESS` as Kafka does, and clients retry.
///
/// A transactional id gets `UNSUPPORTED_VERSION`: this broker has no transaction coordinator, and Kafka returns that
/// code for disabled group protocols (`KafkaApis`). The error is not retriable, so the user sees the cause immediately;
/// on `NOT_COORDINATOR` or `COORDINATOR_NOT_AVAILABLE` clients would retry indefinitely. An empty transactional id, or
/// a producer id without an epoch or vice versa, gets `INVALID_REQUEST`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: InitProducerIdRequest,
) -> HandlerResult {
    if let Some(error) = authorize(context, &request).err().or_else(|| validation_error(&request)) {
        return HandlerResult::Done(respond(context, Err(error)));
    }
    if let Some(id) = services.producer_ids.take() {
        return HandlerResult::Done(respond(context, Ok(id)));
    }
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = (time::now() + ALLOCATION_TIMEOUT).min(context.deadline);
        let Some(broker_epoch) = services.lifecycle.broker_epoch() else {
            return respond(&context, Err(ErrorCode::CoordinatorLoadInProgress));
        };
        let allocated_below = services.metadata.image().producer_ids.next_producer_id;
        let id = services.producer_ids.next(&services.controllers, broker_epoch, allocated_below, deadline).await;
        let id = id.inspect_err(|error| tracing::warn!(%error, "producer id allocation failed"));
        respond(&context, id.map_err(|_| ErrorCode::CoordinatorLoadInProgress))
    }))
}

/// An idempotent producer needs `IdempotentWrite` on the cluster, or `Write` on any topic (KIP-679).
fn authorize(context: &RequestContext, request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    match &request.transactional_id {
        Some(id) => context.authorize(AclOperation::Write, Resource::TransactionalId(id.as_str())),
        None if context.is_authorized(AclOperation::Write, Resource::AnyTopic) => Ok(()),
        None => context.authorize(AclOperation::IdempotentWrite, Resource::Cluster),
    }
}

fn validation_error(request: &InitProducerIdRequest) -> Option<ErrorCode> {
    match &request.transactional_id {
        Some(id) if id.is_empty() => return Some(ErrorCode::InvalidRequest),
        Some(_) => return Some(ErrorCode::UnsupportedVersion),
        None => {}
    }
    let no_id = request.producer_id.0 == ProducerId::NONE.0;
    let no_epoch = request.producer_epoch == ProducerEpoch::NONE.0;
    (no_id != no_epoch).then_some(ErrorCode::InvalidRequest)
}

fn respond(context: &RequestContext, id: Result<ProducerId, ErrorCode>) -> ResponseAction {
    let response = InitProducerIdResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    context.respond(&match id {
        Ok(id) => response.with_producer_id(id.into()).with_producer_epoch(0),
        Err(error) => response
            .with_error_code(error.code())
            .with_producer_id(ProducerId::NONE.into())
            .with_producer_epoch(ProducerEpoch::NONE.0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::{StrBytes, TransactionalId};

    #[test]
    fn validation_rejects_transactional_id_and_epoch_without_producer_id() {
        let transactional = |id: &'static str| {
            InitProducerIdRequest::default().with_transactional_id(Some(TransactionalId(StrBytes::from_static_str(id))))
        };
        assert_eq!(validation_error(&InitProducerIdRequest::default().with_transactional_id(None)), None);
        assert_eq!(validation_error(&transactional("payments")), Some(ErrorCode::UnsupportedVersion));
        assert_eq!(validation_error(&transactional("")), Some(ErrorCode::InvalidRequest));
        let epoch_only = InitProducerIdRequest::default().with_transactional_id(None).with_producer_epoch(3);
        assert_eq!(validation_error(&epoch_only), Some(ErrorCode::InvalidRequest));
    }
}
