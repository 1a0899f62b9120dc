//! CreateTopics (19): forwarded to the active controller. The response waits until this broker's metadata has the
//! topics.

use super::{
    forward::{ForwardedRequest, Forwarder},
    view::text,
};
use collections::SortedSet;
use protocol::{
    error_code::ErrorCode,
    ids::TopicId,
    messages::{CreateTopicsRequest, CreateTopicsResponse, create_topics_response::CreatableTopicResult},
};

impl ForwardedRequest for CreateTopicsRequest {
    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    /// Waits until this broker's metadata has the new topics. Kafka does not wait, so its clients may find that a topic
    /// they just created does not exist.
    async fn process(&self, forwarder: &Forwarder) -> CreateTopicsResponse {
        let response = forwarder.send(self).await;
        if !self.validate_only {
            let created: Vec<&CreatableTopicResult> =
                response.topics.iter().filter(|topic| topic.error_code == ErrorCode::None.code()).collect();
            let propagated = forwarder.wait_until(|image| {
                created.iter().all(|topic| {
                    if topic.topic_id.is_nil() {
                        // Before version 7 the response has no topic ids.
                        image.topic_by_name(topic.name.as_str()).is_some()
                    } else {
                        image.topic(TopicId(topic.topic_id)).is_some()
                    }
                })
            });
            propagated.await;
        }
        response
    }

    /// Returns a response with `error` for each distinct topic.
    fn error_response(&self, _version: i16, error: ErrorCode) -> CreateTopicsResponse {
        let names: SortedSet<_> = self.topics.iter().map(|topic| topic.name.clone()).collect();
        let result = |name| {
            CreatableTopicResult::default()
                .with_name(name)
                .with_error_code(error.code())
                .with_error_message(Some(text(error.message())))
        };
        CreateTopicsResponse::default().with_topics(names.into_iter().map(result).collect())
    }

    fn set_throttle_time(response: &mut CreateTopicsResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}
