//! CreateTopics (19): forwarded to the active controller. The response waits until this broker's metadata has the
//! topics.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    forward,
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    ids::TopicId,
    messages::{CreateTopicsRequest, CreateTopicsResponse, create_topics_response::CreatableTopicResult},
};
use std::sync::Arc;

/// Forwards the request to the active controller, and waits up to the request's timeout until this broker's metadata
/// has the new topics. Kafka does not wait, so its clients may find that a topic they just created does not exist.
///
/// If the controller does not respond, every topic gets `REQUEST_TIMED_OUT`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: CreateTopicsRequest,
) -> HandlerResult {
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = context.deadline_within(request.timeout_ms);
        let version = context.api_version;
        let response = match forward::to_controller(&services.forwarding, &context, version, &request, deadline).await {
            Ok(response) => response,
            Err(error) => error_response(&request, error),
        };
        if !request.validate_only {
            let created: Vec<&CreatableTopicResult> =
                response.topics.iter().filter(|topic| topic.error_code == ErrorCode::None.code()).collect();
            let propagated = services.metadata.wait_until(deadline, |image| {
                created.iter().all(|topic| match topic.topic_id.is_nil() {
                    // Before version 7 the response has no topic ids.
                    true => image.topic_by_name(topic.name.as_str()).is_some(),
                    false => image.topic(TopicId(topic.topic_id)).is_some(),
                })
            });
            propagated.await;
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

/// Returns a response with `error` for each distinct topic.
fn error_response(request: &CreateTopicsRequest, error: ErrorCode) -> CreateTopicsResponse {
    let mut names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    names.sort();
    names.dedup();
    let result = |name| {
        CreatableTopicResult::default()
            .with_name(name)
            .with_error_code(error.code())
            .with_error_message(Some(text(error.message())))
    };
    CreateTopicsResponse::default().with_topics(names.into_iter().map(result).collect())
}
