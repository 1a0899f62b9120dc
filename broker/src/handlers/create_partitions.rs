//! CreatePartitions (37): forwarded to the active controller. The response waits until this broker's metadata has the
//! partitions.

use super::{
    forward::{ForwardedRequest, Forwarder},
    view::text,
};
use collections::SortedSet;
use protocol::{
    error_code::ErrorCode,
    messages::{
        CreatePartitionsRequest, CreatePartitionsResponse, create_partitions_response::CreatePartitionsTopicResult,
    },
};

impl ForwardedRequest for CreatePartitionsRequest {
    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    /// Waits until this broker's metadata has the new partitions.
    async fn process(&self, forwarder: &Forwarder) -> CreatePartitionsResponse {
        let response = forwarder.send(self).await;
        if !self.validate_only {
            let succeeded = |result: &&CreatePartitionsTopicResult| result.error_code == ErrorCode::None.code();
            let grown: SortedSet<&str> =
                response.results.iter().filter(succeeded).map(|result| result.name.as_str()).collect();
            let propagated = forwarder.wait_until(|image| {
                let mut grown = self.topics.iter().filter(|topic| grown.contains(topic.name.as_str()));
                grown.all(|requested| {
                    let count = usize::try_from(requested.count).unwrap_or(0);
                    // A topic that was deleted meanwhile will never reach the count.
                    image.topic_by_name(requested.name.as_str()).is_none_or(|topic| topic.partition_count() >= count)
                })
            });
            propagated.await;
        }
        response
    }

    /// Returns a response with `error` for each distinct topic.
    fn error_response(&self, _version: i16, error: ErrorCode) -> CreatePartitionsResponse {
        let names: SortedSet<_> = self.topics.iter().map(|topic| topic.name.clone()).collect();
        let result = |name| {
            CreatePartitionsTopicResult::default()
                .with_name(name)
                .with_error_code(error.code())
                .with_error_message(Some(text(error.message())))
        };
        CreatePartitionsResponse::default().with_results(names.into_iter().map(result).collect())
    }

    fn set_throttle_time(response: &mut CreatePartitionsResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}
