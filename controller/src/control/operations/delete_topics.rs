//! Pure. DeleteTopics (20): a client deletes topics.

use super::{IntoOperation, Operation, OperationInputs, ThrottleSetter};
use crate::control::{ControllerState, MetadataDraft, topics};
use protocol::{
    error_code::ErrorCode,
    ids::MonotonicMillis,
    messages::{DeleteTopicsRequest, DeleteTopicsResponse, delete_topics_response::DeletableTopicResult},
};

/// A DeleteTopics request and the other inputs of its decision.
#[derive(Clone, Debug)]
pub struct DeleteTopics {
    /// The client's request.
    pub request: DeleteTopicsRequest,
    /// The request version, on which the response depends.
    pub version: i16,
}

impl IntoOperation for DeleteTopicsRequest {
    type Operation = DeleteTopics;

    fn into_operation(self, inputs: OperationInputs) -> DeleteTopics {
        DeleteTopics { request: self, version: inputs.version }
    }
}

impl Operation for DeleteTopics {
    type Response = DeleteTopicsResponse;
    const AUTHORIZATION_ERROR: ErrorCode = ErrorCode::TopicAuthorizationFailed;
    const WITH_THROTTLE_TIME: ThrottleSetter<Self::Response> = DeleteTopicsResponse::with_throttle_time_ms;

    fn decide(&self, _: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) -> Self::Response {
        topics::delete(draft, &self.request, self.version)
    }

    fn error_response(&self, code: ErrorCode) -> Self::Response {
        let failed = |name| DeletableTopicResult::default().with_name(name).with_error_code(code.code());
        let by_name = self.request.topic_names.iter().map(|name| failed(Some(name.clone())));
        let by_either =
            self.request.topics.iter().map(|topic| failed(topic.name.clone()).with_topic_id(topic.topic_id));
        DeleteTopicsResponse::default().with_responses(by_name.chain(by_either).collect())
    }

    fn timeout_ms(&self) -> i32 {
        self.request.timeout_ms
    }
}
