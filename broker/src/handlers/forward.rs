//! Request forwarding: sends a client's request to the active controller in an Envelope with the client's principal
//! (KIP-590). [`handle`] serves every forwarded API; the API's own file implements [`ForwardedRequest`].
//!
//! The controller authorizes the request. It must allow `User:ANONYMOUS` for the brokers' own requests, so a broker
//! that denies the client marks the envelope, and the controller then denies each resource.
//!
//! A request that the controller may have processed is never retried: a repeated CreateTopics, for example, would
//! return `TOPIC_ALREADY_EXISTS`.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use crate::controller_link::ControllerLink;
use bytes::Bytes;
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, decode_response, encode_request},
    internal::deny_envelope,
    messages::{EnvelopeRequest, Request},
};
use runtime::time::Instant;
use std::{future::Future, net::IpAddr, sync::Arc};

/// The least time that the controller gets to respond, whatever the request's own timeout. When a call times out, the
/// link abandons the controller, which must not happen to all clients because one of them is impatient.
const MIN_CONTROLLER_TIMEOUT_MS: i32 = 2_000;

/// The parts of forwarding that differ between APIs.
pub(super) trait ForwardedRequest: Request<Response: Send> + Send + Sync + 'static {
    /// Returns the request's own timeout, if its API has one. The deadline of the request context applies in any case.
    fn timeout_ms(&self) -> Option<i32> {
        None
    }

    /// Sends the request to the controller, and returns the response for the client. An API overrides this to validate
    /// the request first, or to wait for this broker's metadata afterwards.
    fn process(&self, forwarder: &Forwarder) -> impl Future<Output = Self::Response> + Send {
        forwarder.send(self)
    }

    /// Returns the response, in API version `version`, for a request whose forwarding failed with `error`.
    fn error_response(&self, version: i16, error: ErrorCode) -> Self::Response;

    /// Replaces the controller's throttle time with this broker's.
    fn set_throttle_time(response: &mut Self::Response, throttle_time_ms: i32);
}

/// Sends one client request to the controller and waits for its effects.
pub(super) struct Forwarder {
    /// The components of this broker.
    pub services: Arc<Services>,
    context: RequestContext,
    /// When the wait for the controller's response ends.
    response_deadline: Instant,
    /// When the wait for this broker's metadata ends.
    deadline: Instant,
}

impl Forwarder {
    /// Returns the controller's response, or the request's error response with an error of [`to_controller`].
    pub(super) async fn send<R: ForwardedRequest>(&self, request: &R) -> R::Response {
        let version = self.context.api_version;
        let forwarded =
            to_controller(&self.services.forwarding, &self.context, version, request, self.response_deadline).await;
        forwarded.unwrap_or_else(|error| request.error_response(version, error))
    }

    /// Waits until this broker's metadata satisfies `condition`, or the deadline passes. The latter is not an error,
    /// because the controller has already committed the change.
    pub(super) async fn wait_until(&self, condition: impl FnMut(&Image) -> bool) {
        self.services.metadata.wait_until(self.deadline, condition).await;
    }
}

/// Forwards the request to the active controller. Later requests on the connection wait for the response, which has
/// `REQUEST_TIMED_OUT` if the controller does not respond.
pub(super) fn handle<R: ForwardedRequest>(
    services: &Arc<Services>,
    context: &RequestContext,
    request: R,
) -> HandlerResult {
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = request.timeout_ms().map_or(context.deadline, |timeout_ms| context.deadline_within(timeout_ms));
        let response_deadline = deadline.max(context.deadline_within(MIN_CONTROLLER_TIMEOUT_MS));
        let forwarder = Forwarder { services, context, response_deadline, deadline };
        let mut response = request.process(&forwarder).await;
        R::set_throttle_time(&mut response, forwarder.context.throttle_time_ms());
        forwarder.context.respond(&response)
    }))
}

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
    let mut envelope = EnvelopeRequest::default()
        .with_request_data(inner.freeze().slice(LENGTH_BYTES..))
        .with_request_principal(Some(context.connection.principal.to_string().into()))
        .with_client_host_address(match context.connection.peer.ip() {
            IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
        });
    if context.connection.authorizer.denies_all(&context.connection.principal) {
        deny_envelope(&mut envelope);
    }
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
