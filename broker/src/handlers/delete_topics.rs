//! DeleteTopics (20): forwarded to the active controller. The response waits until this broker's metadata drops the
//! topics.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    forward,
    view::text,
};
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::TopicId,
    messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName, delete_topics_response::DeletableTopicResult},
};
use std::{collections::BTreeMap, sync::Arc};

/// The first version that can identify topics by id (KIP-516).
const TOPIC_IDS_SINCE: i16 = 6;

/// Forwards the request to the active controller, and waits up to the request's timeout until this broker's metadata no
/// longer has the deleted topics.
///
/// If the controller does not respond, every topic gets `REQUEST_TIMED_OUT`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DeleteTopicsRequest,
) -> HandlerResult {
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = context.deadline_within(request.timeout_ms);
        let version = context.api_version;
        // Wait by topic id: a topic with the same name may be created immediately after the deletion.
        let before = topic_ids(&services.metadata.image(), &request);
        let response = match forward::to_controller(&services.forwarding, &context, version, &request, deadline).await {
            Ok(response) => response,
            Err(error) => error_response(&request, version, error),
        };
        let deleted: Vec<TopicId> = response
            .responses
            .iter()
            .filter(|topic| topic.error_code == ErrorCode::None.code())
            .filter_map(|topic| match topic.topic_id.is_nil() {
                true => before.get(topic.name.as_ref()?).copied(),
                false => Some(TopicId(topic.topic_id)),
            })
            .collect();
        let is_deleted = |image: &Image| deleted.iter().all(|topic_id| image.topic(*topic_id).is_none());
        services.metadata.wait_until(deadline, is_deleted).await;
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

/// Returns the ids of the topics that the request identifies by name.
fn topic_ids(image: &Image, request: &DeleteTopicsRequest) -> BTreeMap<TopicName, TopicId> {
    let names = request.topic_names.iter().chain(request.topics.iter().filter_map(|topic| topic.name.as_ref()));
    names.filter_map(|name| Some((name.clone(), image.topic_by_name(name.as_str())?.id))).collect()
}

/// Returns a response with `error` for every topic.
fn error_response(request: &DeleteTopicsRequest, version: i16, error: ErrorCode) -> DeleteTopicsResponse {
    let result = || DeletableTopicResult::default().with_error_code(error.code());
    let by_name = request.topic_names.iter().map(|name| result().with_name(Some(name.clone())));
    let by_state =
        request.topics.iter().map(|topic| result().with_name(topic.name.clone()).with_topic_id(topic.topic_id));
    let results: Vec<_> = if version < TOPIC_IDS_SINCE { by_name.collect() } else { by_state.collect() };
    let message = |result: DeletableTopicResult| match version {
        5.. => result.with_error_message(Some(text(error.message()))),
        _ => result,
    };
    DeleteTopicsResponse::default().with_responses(results.into_iter().map(message).collect())
}
