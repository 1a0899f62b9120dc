//! DescribeQuorum (55): forwarded to the active controller, which is the quorum leader.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    forward,
    view::text,
};
use protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use std::sync::Arc;

/// Forwards the request to the active controller. Only that node tracks the replication progress of the voters.
///
/// Returns `REQUEST_TIMED_OUT` if the controller does not respond.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeQuorumRequest,
) -> HandlerResult {
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = context.deadline;
        let version = context.api_version;
        let response = match forward::to_controller(&services.forwarding, &context, version, &request, deadline).await {
            Ok(response) => response,
            Err(error) => DescribeQuorumResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(text(error.message()))),
        };
        context.respond(&response)
    }))
}
