//! Request forwarding: sends a client's request to the active controller in an Envelope with the client's principal
//! (KIP-590). [`handle`] serves every forwarded API; the API's own file implements [`ForwardedRequest`].
//!
//! The controller authorizes the request. On a `PLAINTEXT` listener it has `User:ANONYMOUS` as a super user for the
//! brokers' sake. A broker for which the client is no super user therefore marks the envelope, and the controller then
//! applies the ACLs to it.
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
    ids::MetadataOffset,
    internal::{deny_super_user, envelope_offset, envelope_throttle_time, require_acls},
    messages::{EnvelopeRequest, Request},
};
use runtime::time::Instant;
use std::{future::Future, net::IpAddr, sync::Arc, time::Duration};

/// The least time that the controller gets to respond, whatever the request's own timeout. When a call times out, the
/// link abandons the controller, which must not happen to all clients because one of them is impatient.
const MIN_CONTROLLER_TIMEOUT_MS: i32 = 2_000;

/// How long a change of ACLs, quotas or users waits for this broker's metadata.
const APPLY_TIMEOUT_MS: i32 = 5_000;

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
    /// The client's request.
    pub context: RequestContext,
    /// When the wait for the controller's response ends.
    response_deadline: Instant,
    /// When the wait for this broker's metadata ends.
    deadline: Instant,
}

impl Forwarder {
    /// Returns the controller's response, or the request's error response with an error of [`to_controller`].
    pub(super) async fn send<R: ForwardedRequest>(&self, request: &R) -> R::Response {
        self.exchange(request).await.0
    }

    /// Like [`Self::send`], and then waits until this broker enforces the change, for a few seconds at most.
    pub(super) async fn send_and_apply<R: ForwardedRequest>(&self, request: &R) -> R::Response {
        let (response, offset) = self.exchange(request).await;
        let deadline = self.context.deadline_within(APPLY_TIMEOUT_MS);
        self.services.metadata.wait_until(deadline, |image| offset.is_none_or(|offset| image.offset() >= offset)).await;
        response
    }

    async fn exchange<R: ForwardedRequest>(&self, request: &R) -> (R::Response, Option<MetadataOffset>) {
        let (link, version) = (&self.services.forwarding, self.context.api_version);
        let forwarded = to_controller(link, Some(&self.context), version, request, self.response_deadline).await;
        forwarded.unwrap_or_else(|error| (request.error_response(version, error), None))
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

/// Sends `request` to the controller in the given API version, on behalf of a client or else of this broker. Returns
/// the response, and the metadata offset that includes its effects.
///
/// # Errors
/// `REQUEST_TIMED_OUT` if there is no response by the deadline; the request may have taken effect, as in Kafka
/// (`ForwardingManagerImpl.onTimeout`). Otherwise the error of the envelope itself.
pub(super) async fn to_controller<R: Request>(
    controllers: &ControllerLink,
    client: Option<&RequestContext>,
    version: i16,
    request: &R,
    deadline: Instant,
) -> Result<(R::Response, Option<MetadataOffset>), ErrorCode> {
    let (correlation_id, client_id) = client.map_or((0, None), |it| (it.correlation_id, it.client_id.as_deref()));
    let inner = encode_request(correlation_id, client_id, version, request).map_err(|error| {
        tracing::error!(version, %error, "request forwarding failed: cannot encode the request");
        ErrorCode::UnknownServerError
    })?;
    let envelope = EnvelopeRequest::default().with_request_data(inner.freeze().slice(LENGTH_BYTES..));
    let mut envelope =
        envelope.with_request_principal(client.map(|client| client.connection.principal.to_string().into()));
    if let Some(RequestContext { connection, .. }) = client {
        envelope.client_host_address = match connection.peer.ip() {
            IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
        };
        if connection.authorizer.needs_acls(&connection.principal) {
            require_acls(&mut envelope);
        } else if connection.authorizer.restricts(&connection.principal) {
            deny_super_user(&mut envelope);
        }
    }
    let forwarded = controllers.call_once(&envelope, deadline).await.map_err(|error| {
        tracing::info!(%error, "request forwarding failed: the controller did not respond");
        ErrorCode::RequestTimedOut
    })?;
    // The automatic creation of a topic must not stall the connection that a producer sends its records on.
    let client = client.filter(|client| client.api.key.0 == R::KEY);
    if let (Some(client), Ok(pause_ms)) = (client, u64::try_from(envelope_throttle_time(&forwarded))) {
        client.mute(Duration::from_millis(pause_ms));
    }
    let offset = envelope_offset(&forwarded);
    match (ErrorCode::from_wire(forwarded.error_code), forwarded.response_data) {
        (ErrorCode::None, Some(response)) => {
            decode_response::<R>(version, response).map(|it| (it, offset)).map_err(|error| {
                tracing::error!(%error, "request forwarding failed: cannot decode the controller's response");
                ErrorCode::UnknownServerError
            })
        }
        (ErrorCode::None, None) => Err(ErrorCode::UnknownServerError),
        (error, _) => Err(error),
    }
}
