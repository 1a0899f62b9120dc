//! ListTransactions (66): the transactional ids that this broker coordinates (KIP-664; KIP-994 and KIP-1152 for the
//! filters by duration and by pattern).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    view::text,
};
use crate::{group_coordinator::topic_regex, partition::context::wall_now};
use collections::SortedSet;
use protocol::{
    error_code::ErrorCode,
    ids::{ProducerId, WallMillis},
    messages::{
        ListTransactionsRequest, ListTransactionsResponse, TransactionalId, list_transactions_response as wire,
    },
};
use requests::authorizer::{AclOperation, Resource};
use runtime::{sync::Semaphore, task};
use std::sync::Arc;
use transactions::metadata::{TransactionMetadata, TransactionState};

/// States that a filter may name, although no transactional id is ever in them.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

/// The permit to match a pattern. The client chooses what that costs, so one request at a time does it, on a blocking
/// thread.
pub(super) struct PatternSlot(Arc<Semaphore>);

impl Default for PatternSlot {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

/// Lists the ids that match all filters and that the principal may describe, and returns the state filters that are
/// unknown (`TransactionStateManager.listTransactionStates`).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ListTransactionsRequest,
) -> HandlerResult {
    if pattern(&request).is_none() {
        return HandlerResult::Done(respond(services, context, request));
    }
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Running(Box::pin(async move {
        let slot = services.pattern_slot.0.clone().acquire_owned().await.expect("the semaphore is never closed");
        let listing = task::blocking(move || {
            let _slot = slot;
            respond(&services, &context, request)
        });
        HandlerResult::Done(listing.await.unwrap_or(ResponseAction::Close("the transactions could not be listed")))
    }))
}

fn pattern(request: &ListTransactionsRequest) -> Option<&str> {
    request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty())
}

fn respond(services: &Services, context: &RequestContext, request: ListTransactionsRequest) -> ResponseAction {
    let response = ListTransactionsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    let listed = match list(services, context, &request) {
        Ok(listed) => listed,
        Err(error) => return context.respond(&response.with_error_code(error.code())),
    };
    let known = || TransactionState::ALL.map(TransactionState::name).into_iter().chain(TRANSIENT_STATES);
    let mut unknown = super::distinct(request.state_filters, Clone::clone);
    unknown.retain(|name| known().all(|state| state != name.as_str()));
    context.respond(&response.with_transaction_states(listed).with_unknown_state_filters(unknown))
}

fn list(
    services: &Services,
    context: &RequestContext,
    request: &ListTransactionsRequest,
) -> Result<Vec<wire::TransactionState>, ErrorCode> {
    let stored = services.transactions.list(filter(request, wall_now()))?;
    // The matcher of topic names has a bounded cost. In an id that is not ASCII, its `.` matches a single byte.
    let compiled = pattern(request).map(topic_regex::compile).transpose();
    let mut pattern = compiled.map_err(|_| ErrorCode::InvalidRegularExpression)?;
    let mut listed = Vec::new();
    for (id, metadata) in stored {
        let mut is_match = || pattern.as_mut().map_or(Ok(true), |pattern| pattern.is_match(&id));
        if context.is_authorized(AclOperation::Describe, Resource::TransactionalId(&id))
            && is_match().map_err(|_| ErrorCode::InvalidRegularExpression)?
        {
            let state = wire::TransactionState::default()
                .with_transactional_id(TransactionalId(text(&id)))
                .with_producer_id(metadata.producer.id.into())
                .with_transaction_state(text(metadata.state.name()));
            listed.push(state);
        }
    }
    Ok(listed)
}

/// Returns a predicate for the filters by state, producer id and duration. As in Kafka, the duration is the time since
/// the latest transaction started, even if it has ended, and an id without a transaction passes that filter.
fn filter(request: &ListTransactionsRequest, now: WallMillis) -> impl Fn(&TransactionMetadata) -> bool {
    let states: SortedSet<&str> = request.state_filters.iter().map(|name| name.as_str()).collect();
    let producer_ids: SortedSet<ProducerId> = request.producer_id_filters.iter().map(|id| (*id).into()).collect();
    let duration_ms = request.duration_filter;
    move |metadata| {
        (states.is_empty() || states.contains(metadata.state.name()))
            && (producer_ids.is_empty() || producer_ids.contains(&metadata.producer.id))
            && (duration_ms < 0 || metadata.start.is_none_or(|start| now.0.saturating_sub(start.0) > duration_ms))
    }
}
