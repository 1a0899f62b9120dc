//! ListTransactions (66): lists nothing, because transactions are not supported (KIP-664).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use protocol::{
    error_code::ErrorCode,
    messages::{ListTransactionsRequest, ListTransactionsResponse},
};
use regex_syntax::ast::parse::Parser;
use std::sync::Arc;

/// The names of `TransactionState`.
const STATES: &[&str] = &[
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

/// Returns an empty list and the unknown state filters, or `INVALID_REGULAR_EXPRESSION` for an invalid pattern
/// (`TransactionStateManager.listTransactionStates`, KIP-1152).
pub(super) fn handle(
    _services: &Arc<Services>,
    context: &RequestContext,
    request: ListTransactionsRequest,
) -> HandlerResult {
    let response = || ListTransactionsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    // Parsing takes linear time. Compiling can take seconds, and there is nothing to match.
    if let Some(pattern) = &request.transactional_id_pattern
        && Parser::new().parse(pattern.as_str()).is_err()
    {
        return context.done(&response().with_error_code(ErrorCode::InvalidRegularExpression.code()));
    }
    let mut unknown = super::distinct(request.state_filters, Clone::clone);
    unknown.retain(|state| !STATES.contains(&state.as_str()));
    context.done(&response().with_unknown_state_filters(unknown))
}
