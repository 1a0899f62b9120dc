//! Request forwarding: sends a client's request to the active controller in an Envelope with the client's principal
//! (KIP-590). [`handle`] serves every forwarded API; the API's own file implements [`ForwardedRequest`].
//!
//! The controller authorizes the request. On a `PLAINTEXT` listener it has `User:ANONYMOUS` as a super user for the
//! brokers' sake. A broker for which the client is no super user therefore marks the envelope, and the controller then
//! applies the ACLs to it.
//!
//! A request that the controller may have processed is never retried: a repeated CreateTopics, for example, would
//! return `TOPIC_ALREADY_EXISTS`. One that still waits for a controller at its timeout, or when its client disconnects,
//! is never sent.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use crate::forwarding::to_controller;
use metadata::image::Image;
use protocol::{error_code::ErrorCode, ids::MetadataOffset, messages::Request};
use runtime::time::Instant;
use std::{future::Future, sync::Arc};

/// The least time that the controller gets to respond. A request with a timeout of zero must still reach it.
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
        let link = &self.services.forwarding;
        let version = self.context.api_version;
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
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = request.timeout_ms().map_or(context.deadline, |timeout_ms| context.deadline_within(timeout_ms));
        let response_deadline = deadline.max(context.deadline_within(MIN_CONTROLLER_TIMEOUT_MS));
        let forwarder = Forwarder { services, context, response_deadline, deadline };
        let mut response = request.process(&forwarder).await;
        R::set_throttle_time(&mut response, forwarder.context.throttle_time_ms());
        forwarder.context.respond(&response)
    }))
}
