//! Request forwarding: sends a client's request to the active controller in an Envelope with the client's principal
//! (KIP-590).
//!
//! A request that the controller may have processed is never retried: a repeated CreateTopics, for example, would
//! return `TOPIC_ALREADY_EXISTS`.

use super::context::{Principal, RequestContext};
use crate::controller_link::ControllerLink;
use bytes::Bytes;
use protocol::{
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, decode_response, encode_request},
    messages::{EnvelopeRequest, Request},
};
use runtime::time::Instant;
use std::net::IpAddr;

/// Sends `request` to the controller on behalf of a client, in the given API version.
///
/// # Errors
/// `REQUEST_TIMED_OUT` if there is no response by the deadline; the request may have taken effect, as in Kafka
/// (`ForwardingManagerImpl.onTimeout`). Otherwise the error of the envelope itself.
pub(super) async fn to_controller<R: Request>(
    controllers: &ControllerLink,
    context: &RequestContext,
    version: i16,
    request: &R,
    deadline: Instant,
) -> Result<R::Response, ErrorCode> {
    let client_id = context.client_id.as_deref();
    let inner = encode_request(context.correlation_id, client_id, version, request).map_err(|error| {
        tracing::error!(version, %error, "request forwarding failed: cannot encode the request");
        ErrorCode::UnknownServerError
    })?;
    let envelope = EnvelopeRequest::default()
        .with_request_data(inner.freeze().slice(LENGTH_BYTES..))
        .with_request_principal(Some(serialize(&context.connection.principal)))
        .with_client_host_address(match context.connection.peer.ip() {
            IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
        });
    let forwarded = controllers.call_once(&envelope, deadline).await.map_err(|error| {
        tracing::info!(%error, "request forwarding failed: the controller did not respond");
        ErrorCode::RequestTimedOut
    })?;
    match (ErrorCode::from_wire(forwarded.error_code), forwarded.response_data) {
        (ErrorCode::None, Some(response)) => decode_response::<R>(version, response).map_err(|error| {
            tracing::error!(%error, "request forwarding failed: cannot decode the controller's response");
            ErrorCode::UnknownServerError
        }),
        (ErrorCode::None, None) => Err(ErrorCode::UnknownServerError),
        (error, _) => Err(error),
    }
}

/// Serializes a principal in the format that brokers and controllers exchange: `User:alice`.
fn serialize(principal: &Principal) -> Bytes {
    Bytes::from(principal.to_string())
}
