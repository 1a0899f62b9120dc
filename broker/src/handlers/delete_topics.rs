//! DeleteTopics (20): forwarded to the active controller. The response waits until this broker's metadata drops the
//! topics.

use super::{
    forward::{ForwardedRequest, Forwarder},
    view::text,
};
use collections::SortedMap;
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::TopicId,
    messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName, delete_topics_response::DeletableTopicResult},
};

/// The first version that can identify topics by id (KIP-516).
const TOPIC_IDS_SINCE: i16 = 6;

impl ForwardedRequest for DeleteTopicsRequest {
    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    /// Waits until this broker's metadata no longer has the deleted topics.
    async fn process(&self, forwarder: &Forwarder) -> DeleteTopicsResponse {
        // Wait by topic id: a topic with the same name may be created immediately after the deletion.
        let before = topic_ids(&forwarder.services.metadata.image(), self);
        let response = forwarder.send(self).await;
        let deleted: Vec<TopicId> = response
            .responses
            .iter()
            .filter(|topic| topic.error_code == ErrorCode::None.code())
            .filter_map(|topic| {
                if topic.topic_id.is_nil() {
                    before.get(topic.name.as_ref()?).copied()
                } else {
                    Some(TopicId(topic.topic_id))
                }
            })
            .collect();
        let is_deleted = |image: &Image| deleted.iter().all(|topic_id| image.topic(*topic_id).is_none());
        forwarder.wait_until(is_deleted).await;
        response
    }

    /// Returns a response with `error` for every topic.
    fn error_response(&self, version: i16, error: ErrorCode) -> DeleteTopicsResponse {
        let mut failed = DeletableTopicResult::default().with_error_code(error.code());
        if version >= 5 {
            failed.error_message = Some(text(error.message()));
        }

        let mut results = Vec::new();
        if version < TOPIC_IDS_SINCE {
            for name in &self.topic_names {
                results.push(failed.clone().with_name(Some(name.clone())));
            }
        } else {
            for topic in &self.topics {
                results.push(failed.clone().with_name(topic.name.clone()).with_topic_id(topic.topic_id));
            }
        }
        DeleteTopicsResponse::default().with_responses(results)
    }

    fn set_throttle_time(response: &mut DeleteTopicsResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}

/// Returns the ids of the topics that the request identifies by name.
fn topic_ids(image: &Image, request: &DeleteTopicsRequest) -> SortedMap<TopicName, TopicId> {
    let names = request.topic_names.iter().chain(request.topics.iter().filter_map(|topic| topic.name.as_ref()));
    names.filter_map(|name| Some((name.clone(), image.topic_by_name(name.as_str())?.id))).collect()
}
