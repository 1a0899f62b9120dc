//! ListTransactions (66): the transactional ids that this broker coordinates (KIP-664; KIP-994 and KIP-1152 for the
//! filters by duration and by pattern).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    view::text,
};
use crate::clock::wall_now;
use collections::SortedSet;
use groups::consumer::InvalidRegex;
use protocol::{
    error_code::ErrorCode,
    ids::{ProducerId, WallMillis},
    messages::{
        ListTransactionsRequest, ListTransactionsResponse, TransactionalId, list_transactions_response as wire,
    },
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;
use transactions::metadata::{TransactionMetadata, TransactionState};

/// States that a filter may name, although no transactional id is ever in them.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// Lists the ids that match all filters and that the principal may describe, and returns the state filters that are
/// unknown (`TransactionStateManager.listTransactionStates`).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ListTransactionsRequest,
) -> HandlerResult {
    let invalid = {
        let context = context.clone();
        move |_| error_response(&context, ErrorCode::InvalidRegularExpression)
    };
    let Some(pattern) = request.transactional_id_pattern.clone().filter(|pattern| !pattern.is_empty()) else {
        return HandlerResult::Done(respond(services, context, &request, |_| Ok(true)).unwrap_or_else(invalid));
    };
    let services = services.clone();
    let listed_by = services.clone();
    let context = context.clone();
    HandlerResult::Running(Box::pin(async move {
        // In an id that is not ASCII, `.` matches a single byte.
        let listing = services
            .regex_matcher
            .run(&pattern, move |mut regex| respond(&listed_by, &context, &request, |id| regex.is_match(id)));
        HandlerResult::Done(listing.await.unwrap_or_else(invalid))
    }))
}

fn respond(
    services: &Services,
    context: &RequestContext,
    request: &ListTransactionsRequest,
    mut is_match: impl FnMut(&str) -> Result<bool, InvalidRegex>,
) -> Result<ResponseAction, InvalidRegex> {
    let stored = match services.transactions.list(filter(request, wall_now())) {
        Ok(stored) => stored,
        Err(error) => return Ok(error_response(context, error)),
    };
    let mut response = ListTransactionsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    for (id, metadata) in stored {
        if context.is_authorized(AclOperation::Describe, Resource::TransactionalId(&id)) && is_match(&id)? {
            let state = wire::TransactionState::default()
                .with_transactional_id(TransactionalId(text(&id)))
                .with_producer_id(metadata.producer.id.into())
                .with_transaction_state(text(metadata.state.name()));
            response.transaction_states.push(state);
        }
    }
    let known = || TransactionState::ALL.map(TransactionState::name).into_iter().chain(TRANSIENT_STATES);
    let mut unknown = super::distinct(request.state_filters.clone(), Clone::clone);
    unknown.retain(|name| known().all(|state| state != name.as_str()));
    Ok(context.respond(&response.with_unknown_state_filters(unknown)))
}

fn error_response(context: &RequestContext, error: ErrorCode) -> ResponseAction {
    let response = ListTransactionsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    context.respond(&response.with_error_code(error.code()))
}

/// Returns a predicate for the filters by state, producer id and duration. As in Kafka, the duration is the time since
/// the latest transaction started, even if it has ended, and an id without a transaction passes that filter.
fn filter(request: &ListTransactionsRequest, now: WallMillis) -> impl Fn(&TransactionMetadata) -> bool {
    let states: SortedSet<&str> = request.state_filters.iter().map(|name| name.as_str()).collect();
    let producer_ids: SortedSet<ProducerId> = request.producer_id_filters.iter().map(|id| (*id).into()).collect();
    let duration_ms = request.duration_filter;

    move |metadata| {
        let state_matches = states.is_empty() || states.contains(metadata.state.name());
        let producer_matches = producer_ids.is_empty() || producer_ids.contains(&metadata.producer.id);
        let duration_matches = match metadata.start {
            Some(start) if duration_ms >= 0 => now.0.saturating_sub(start.0) > duration_ms,
            _ => true,
        };
        state_matches && producer_matches && duration_matches
    }
}
