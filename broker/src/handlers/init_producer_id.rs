//! InitProducerId (22): assigns a producer id and an epoch to an idempotent or transactional producer (KIP-98,
//! KIP-360).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{fenced_for_version, producer},
    producer_ids::unused_producer_id,
};
use protocol::{
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId},
    messages::{InitProducerIdRequest, InitProducerIdResponse},
    transaction::ProducerIdAndEpoch,
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;
use transactions::shard::InitProducerId;

/// The first version with `PRODUCER_FENCED`.
const PRODUCER_FENCED_SINCE: i16 = 4;

/// Any broker gives an idempotent producer a new id with epoch 0, regardless of its previous id
/// (`TransactionCoordinator.handleInitProducerId`). A request with a transactional id goes to that id's coordinator.
///
/// An empty transactional id, or a producer id without an epoch or vice versa, gets `INVALID_REQUEST`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: InitProducerIdRequest,
) -> HandlerResult {
    let expected = match authorize(context, &request).and_then(|()| validate(&request)) {
        Ok(expected) => expected,
        Err(error) => return HandlerResult::Done(respond(context, Err(error))),
    };
    let first_epoch = |id| ProducerIdAndEpoch { id, epoch: ProducerEpoch(0) };
    let timeout_ms = request.transaction_timeout_ms;
    let transactional =
        request.transactional_id.map(|id| InitProducerId { id: id.as_str().into(), timeout_ms, expected });
    if transactional.is_none()
        && let Some(id) = services.producer_ids.take()
    {
        return HandlerResult::Done(respond(context, Ok(first_epoch(id))));
    }
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let unused_id = unused_producer_id(&services, context.deadline);
        let producer = match transactional {
            Some(request) => services.transactions.init_producer_id(&request, unused_id, context.deadline).await,
            None => unused_id.await.map(first_epoch),
        };
        respond(&context, producer)
    }))
}

/// An idempotent producer needs `IdempotentWrite` on the cluster, or `Write` on any topic (KIP-679).
fn authorize(context: &RequestContext, request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
    match &request.transactional_id {
        Some(id) => context.authorize(AclOperation::Write, Resource::TransactionalId(id.as_str())),
        // This check takes one lookup, and the next may visit all ACLs of the principal.
        None if context.is_authorized(AclOperation::IdempotentWrite, Resource::Cluster) => Ok(()),
        None if context.is_authorized(AclOperation::Write, Resource::AnyTopic) => Ok(()),
        None => context.authorize(AclOperation::IdempotentWrite, Resource::Cluster),
    }
}

/// Returns the id and epoch that the producer has, if any.
fn validate(request: &InitProducerIdRequest) -> Result<Option<ProducerIdAndEpoch>, ErrorCode> {
    let expected = producer(request.producer_id, request.producer_epoch);
    let has_id = expected.id != ProducerId::NONE;
    let has_epoch = expected.epoch != ProducerEpoch::NONE;
    if has_id != has_epoch || request.transactional_id.as_ref().is_some_and(|id| id.is_empty()) {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(has_id.then_some(expected))
}

fn respond(context: &RequestContext, producer: Result<ProducerIdAndEpoch, ErrorCode>) -> ResponseAction {
    let ProducerIdAndEpoch { id, epoch } = producer.unwrap_or(ProducerIdAndEpoch::NONE);
    let error = fenced_for_version(producer.err().unwrap_or(ErrorCode::None), context, PRODUCER_FENCED_SINCE);
    let response = InitProducerIdResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_error_code(error.code())
        .with_producer_id(id.into())
        .with_producer_epoch(epoch.0);
    context.respond(&response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::{StrBytes, TransactionalId};

    #[test]
    fn validation_rejects_empty_transactional_id_and_epoch_without_producer_id() {
        let transactional = |id: &'static str| {
            InitProducerIdRequest::default().with_transactional_id(Some(TransactionalId(StrBytes::from_static_str(id))))
        };
        assert_eq!(validate(&InitProducerIdRequest::default().with_transactional_id(None)), Ok(None));
        assert_eq!(validate(&transactional("payments")), Ok(None));
        assert_eq!(validate(&transactional("")), Err(ErrorCode::InvalidRequest));
        let epoch_only = InitProducerIdRequest::default().with_transactional_id(None).with_producer_epoch(3);
        assert_eq!(validate(&epoch_only), Err(ErrorCode::InvalidRequest));
    }
}
