//! EndTxn (26): commits or aborts a transaction (KIP-98, KIP-890).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    coordination::{fenced_for_version, producer},
    producer_ids::unused_producer_id,
};
use protocol::{
    error_code::ErrorCode,
    messages::{EndTxnRequest, EndTxnResponse},
    transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;
use transactions::shard::EndTransaction;

/// The first version with `PRODUCER_FENCED`.
const PRODUCER_FENCED_SINCE: i16 = 2;
/// The first version of transaction version 2, whose response has the producer's next id and epoch.
const EPOCH_BUMP_SINCE: i16 = 5;

/// Responds when the decision is committed; the markers follow. Needs `Write` on the transactional id.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: EndTxnRequest) -> HandlerResult {
    let id = request.transactional_id.as_str();
    if let Err(error) = context.authorize(AclOperation::Write, Resource::TransactionalId(id)) {
        return HandlerResult::Done(respond(context, Err(error)));
    }
    let request = EndTransaction {
        id: id.into(),
        producer: producer(request.producer_id, request.producer_epoch),
        result: TransactionResult::from_committed(request.committed),
        version: if context.api_version >= EPOCH_BUMP_SINCE { TransactionVersion::V2 } else { TransactionVersion::V0 },
    };
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let unused_id = unused_producer_id(&services, context.deadline);
        respond(&context, services.transactions.end_transaction(&request, unused_id, context.deadline).await)
    }))
}

fn respond(context: &RequestContext, next: Result<ProducerIdAndEpoch, ErrorCode>) -> ResponseAction {
    let response = EndTxnResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    context.respond(&match next {
        Ok(next) if context.api_version >= EPOCH_BUMP_SINCE => {
            response.with_producer_id(next.id.into()).with_producer_epoch(next.epoch.0)
        }
        Ok(_) => response,
        Err(error) => response.with_error_code(fenced_for_version(error, context, PRODUCER_FENCED_SINCE).code()),
    })
}
