//! UnregisterBroker (64): forwarded to the active controller.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    forward,
    view::text,
};
use protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use std::sync::Arc;

/// Forwards the request to the active controller. A broker that is still running registers again only after a restart.
///
/// Returns `REQUEST_TIMED_OUT` if the controller does not respond.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: UnregisterBrokerRequest,
) -> HandlerResult {
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = context.deadline;
        let version = context.api_version;
        let response = match forward::to_controller(&services.forwarding, &context, version, &request, deadline).await {
            Ok(response) => response,
            Err(error) => UnregisterBrokerResponse::default()
                .with_error_code(error.code())
                .with_error_message(Some(text(error.message()))),
        };
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}
