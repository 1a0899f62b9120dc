//! CreatePartitions (37): forwarded to the active controller. The response waits until this broker's metadata has the
//! partitions.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    forward,
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    messages::{
        CreatePartitionsRequest, CreatePartitionsResponse, create_partitions_response::CreatePartitionsTopicResult,
    },
};
use std::{collections::BTreeSet, sync::Arc};

/// Forwards the request to the active controller, and waits up to the request's timeout until this broker's metadata
/// has the new partitions.
///
/// If the controller does not respond, every topic gets `REQUEST_TIMED_OUT`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: CreatePartitionsRequest,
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
            let succeeded = |result: &&CreatePartitionsTopicResult| result.error_code == ErrorCode::None.code();
            let grown: BTreeSet<&str> =
                response.results.iter().filter(succeeded).map(|result| result.name.as_str()).collect();
            let propagated = services.metadata.wait_until(deadline, |image| {
                let mut grown = request.topics.iter().filter(|topic| grown.contains(topic.name.as_str()));
                grown.all(|requested| {
                    let count = usize::try_from(requested.count).unwrap_or(0);
                    // A topic that was deleted meanwhile will never reach the count.
                    image.topic_by_name(requested.name.as_str()).is_none_or(|topic| topic.partition_count() >= count)
                })
            });
            propagated.await;
        }
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

/// Returns a response with `error` for each distinct topic.
fn error_response(request: &CreatePartitionsRequest, error: ErrorCode) -> CreatePartitionsResponse {
    let mut names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    names.sort();
    names.dedup();
    let result = |name| {
        CreatePartitionsTopicResult::default()
            .with_name(name)
            .with_error_code(error.code())
            .with_error_message(Some(text(error.message())))
    };
    CreatePartitionsResponse::default().with_results(names.into_iter().map(result).collect())
}
