//! Request forwarding: Envelope (58) wraps a client's request and principal, which a broker forwards to the controller
//! (KIP-590).
//!
//! `request_data` is the client's unmodified request, including its header. `response_data` is the response, including
//! its header, in the client's API version and with the client's correlation id. Neither has a length prefix.

mod cluster;
mod configs;
mod partitions;

use super::ControllerApis;
use crate::{
    control::{ControlRequest, ControlResponse},
    server::context::{Principal, RequestContext},
};
use bytes::Bytes;
use protocol::{
    api::{self, Plane},
    error_code::ErrorCode,
    frame::{LENGTH_BYTES, RequestHead, decode_body, encode_response, parse_request_head},
    ids::TopicId,
    messages::{
        CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, Encodable,
        EnvelopeRequest, EnvelopeResponse, HeaderVersion, create_topics_response::CreatableTopicResult,
        delete_topics_response::DeletableTopicResult,
    },
};
use runtime::{rand, time};
use std::time::Duration;

/// Returns the principal of the client whose request is forwarded.
pub(super) fn principal(request: &EnvelopeRequest) -> Principal {
    let text = request.request_principal.as_deref().and_then(|bytes| std::str::from_utf8(bytes).ok());
    Principal::parse(text.unwrap_or_default())
}

/// Handles the embedded request and wraps its response. `NOT_CONTROLLER` is returned on the envelope, so that the
/// broker finds the active controller and the client never sees the error.
pub(super) async fn handle(
    handlers: &ControllerApis,
    context: &RequestContext,
    request: EnvelopeRequest,
    authorized: Result<(), ErrorCode>,
) -> EnvelopeResponse {
    let result = async {
        let head = parse_request_head(request.request_data, Plane::Client).map_err(invalid)?;
        match head.api_key {
            api::CREATE_TOPICS => create_topics(handlers, context, &head, authorized).await,
            api::DELETE_TOPICS => delete_topics(handlers, context, &head, authorized).await,
            api::CREATE_PARTITIONS => partitions::create(handlers, context, &head, authorized).await,
            api::ELECT_LEADERS => partitions::elect(handlers, context, &head, authorized).await,
            api::DESCRIBE_QUORUM => cluster::describe_quorum(handlers, &head, authorized),
            api::UPDATE_FEATURES => cluster::update_features(handlers, context, &head, authorized).await,
            api::UNREGISTER_BROKER => cluster::unregister_broker(handlers, context, &head, authorized).await,
            api::ALTER_PARTITION_REASSIGNMENTS => partitions::reassign(handlers, context, &head, authorized).await,
            api::LIST_PARTITION_REASSIGNMENTS => {
                partitions::list_reassignments(handlers, context, &head, authorized).await
            }
            api::ALTER_CONFIGS => configs::alter(handlers, context, &head, authorized).await,
            api::INCREMENTAL_ALTER_CONFIGS => configs::alter_incrementally(handlers, context, &head, authorized).await,
            other => {
                tracing::warn!(api = other.0, "forwarded request rejected: not a controller API");
                Err(ErrorCode::InvalidRequest)
            }
        }
    };
    match result.await {
        Ok(response) => EnvelopeResponse::default().with_response_data(Some(response)),
        Err(code) => EnvelopeResponse::default().with_error_code(code.code()),
    }
}

fn invalid(error: protocol::frame::FrameError) -> ErrorCode {
    tracing::warn!(%error, "cannot decode forwarded request");
    ErrorCode::InvalidRequest
}

fn wrap<T: Encodable + HeaderVersion>(head: &RequestHead, response: &T) -> Result<Bytes, ErrorCode> {
    let frame = encode_response(head.correlation_id, head.api_version, response).map_err(|error| {
        tracing::error!(api = head.api.name, version = head.api_version, %error, "failed to encode response");
        ErrorCode::UnknownServerError
    })?;
    Ok(frame.freeze().slice(LENGTH_BYTES..))
}

/// Submits a request to the event loop, and fails it with `REQUEST_TIMED_OUT` after the client's timeout. The outer
/// error is for the envelope and the inner error is for the client.
async fn decide(
    handlers: &ControllerApis,
    context: &RequestContext,
    authorized: Result<(), ErrorCode>,
    timeout_ms: i32,
    request: ControlRequest,
) -> Result<Result<ControlResponse, ErrorCode>, ErrorCode> {
    if authorized.is_err() {
        return Ok(Err(ErrorCode::TopicAuthorizationFailed));
    }
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let deadline = time::now() + timeout;
    let (mut slice_deadline, mut merged) = (context.deadline, None::<ControlResponse>);
    // Submit one slice at a time, so that other requests are processed in between.
    for slice in request.into_slices(&handlers.properties) {
        match (handlers.controller.decide(slice, deadline.min(slice_deadline)).await, &mut merged) {
            (Ok(response), Some(merged)) => merged.append(response),
            (Ok(response), None) => merged = Some(response),
            (Err(ErrorCode::NotController), None) => return Err(ErrorCode::NotController),
            (Err(code), None) => return Ok(Err(code)),
            // Earlier slices are committed, so the broker must not retry the request.
            (Err(_), Some(_)) => return Ok(Err(ErrorCode::RequestTimedOut)),
        }
        slice_deadline = time::now() + handlers.request_timeout;
    }
    Ok(Ok(merged.expect("a request has at least one slice")))
}

async fn create_topics(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: CreateTopicsRequest = decode_body(head).map_err(invalid)?;
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let timeout_ms = request.timeout_ms;
    let topic_ids = names.iter().map(|_| random_topic_id()).collect();
    let request = ControlRequest::CreateTopics { request, topic_ids, placement_seed: rand::next() };
    let response = match decide(handlers, context, authorized, timeout_ms, request).await? {
        Ok(ControlResponse::CreateTopics(response)) => response,
        other => {
            let code = super::error_of(other).code();
            let failed = |name| CreatableTopicResult::default().with_name(name).with_error_code(code);
            CreateTopicsResponse::default().with_topics(names.into_iter().map(failed).collect())
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}

async fn delete_topics(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: DeleteTopicsRequest = decode_body(head).map_err(invalid)?;
    let original = request.clone();
    let control = ControlRequest::DeleteTopics { request, version: head.api_version };
    let response = match decide(handlers, context, authorized, original.timeout_ms, control).await? {
        Ok(ControlResponse::DeleteTopics(response)) => response,
        other => {
            let code = super::error_of(other).code();
            let failed = DeletableTopicResult::default().with_error_code(code);
            let by_name = original.topic_names.into_iter().map(|name| failed.clone().with_name(Some(name)));
            let by_either = original
                .topics
                .into_iter()
                .map(|topic| failed.clone().with_name(topic.name).with_topic_id(topic.topic_id));
            DeleteTopicsResponse::default().with_responses(by_name.chain(by_either).collect())
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}

/// Generates a random topic id. As in Kafka (`Uuid.randomUuid`), its string form never starts with a dash, which
/// command-line tools would parse as an option.
fn random_topic_id() -> TopicId {
    loop {
        let id = TopicId(rand::uuid());
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}
