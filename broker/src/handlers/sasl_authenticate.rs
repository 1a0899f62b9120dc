//! SaslAuthenticate (36) on a listener without SASL. With SASL, the connection's `SaslSession` serves it instead.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use protocol::messages::SaslAuthenticateRequest;
use std::sync::Arc;

/// Returns `ILLEGAL_SASL_STATE` (`KafkaApis.handleSaslAuthenticateRequest`).
pub(super) fn handle(_: &Arc<Services>, context: &RequestContext, _: SaslAuthenticateRequest) -> HandlerResult {
    context.done(&socket_server::sasl_session::unexpected_authenticate())
}
