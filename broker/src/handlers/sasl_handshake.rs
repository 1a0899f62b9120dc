//! SaslHandshake (17) on a listener without SASL. With SASL, the connection's `SaslSession` serves it instead.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use protocol::messages::SaslHandshakeRequest;
use std::sync::Arc;

/// Returns `ILLEGAL_SASL_STATE` (`KafkaApis.handleSaslHandshakeRequest`).
pub(super) fn handle(_: &Arc<Services>, context: &RequestContext, _: SaslHandshakeRequest) -> HandlerResult {
    context.done(&socket_server::sasl_session::unexpected_handshake())
}
