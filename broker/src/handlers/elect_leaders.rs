//! ElectLeaders (43): forwarded to the active controller.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    forward,
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    messages::{
        ElectLeadersRequest, ElectLeadersResponse,
        elect_leaders_response::{PartitionResult, ReplicaElectionResult},
    },
};
use std::sync::Arc;

/// The first version whose response has a top-level error code (KIP-460).
const TOP_LEVEL_ERROR_SINCE: i16 = 1;

/// Forwards the request to the active controller. The response does not wait for the new leaders to take over.
///
/// If the controller does not respond, every requested partition gets `REQUEST_TIMED_OUT`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: ElectLeadersRequest,
) -> HandlerResult {
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let deadline = context.deadline_within(request.timeout_ms);
        let version = context.api_version;
        let response = match forward::to_controller(&services.forwarding, &context, version, &request, deadline).await {
            Ok(response) => response,
            Err(error) => error_response(&request, version, error),
        };
        context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
    }))
}

/// Returns a response with `error` at the top level and for every partition (`ElectLeadersRequest.getErrorResponse`).
fn error_response(request: &ElectLeadersRequest, version: i16, error: ErrorCode) -> ElectLeadersResponse {
    let result = |partition: &i32| {
        PartitionResult::default()
            .with_partition_id(*partition)
            .with_error_code(error.code())
            .with_error_message(Some(text(error.message())))
    };
    let results = request.topic_partitions.iter().flatten().map(|topic| {
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(topic.partitions.iter().map(result).collect())
    });
    ElectLeadersResponse::default()
        .with_error_code(if version >= TOP_LEVEL_ERROR_SINCE { error.code() } else { 0 })
        .with_replica_election_results(results.collect())
}
