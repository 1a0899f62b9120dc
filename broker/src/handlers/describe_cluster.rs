//! DescribeCluster (60): the brokers, the cluster id, and the node for controller requests (KIP-700, KIP-919).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    messages::{DescribeClusterRequest, DescribeClusterResponse, describe_cluster_response::DescribeClusterBroker},
};
use socket_server::authorizer::{OPERATIONS_UNKNOWN, Resource};
use std::sync::Arc;

/// The endpoint type of brokers; a broker does not describe controllers.
const BROKERS: i8 = 1;
/// The endpoint type of controllers.
const CONTROLLERS: i8 = 2;

/// Responds from the cached metadata. Since version 2, fenced brokers are listed on request. The controller endpoint
/// type gets `MISMATCHED_ENDPOINT_TYPE`, and an unknown type `UNSUPPORTED_ENDPOINT_TYPE`
/// (`AuthHelper.computeDescribeClusterResponse`).
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeClusterRequest,
) -> HandlerResult {
    let mut response = DescribeClusterResponse::default().with_cluster_authorized_operations(OPERATIONS_UNKNOWN);
    if request.endpoint_type != BROKERS {
        let (error, message) = match request.endpoint_type {
            CONTROLLERS => (
                ErrorCode::MismatchedEndpointType,
                "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER",
            ),
            _ => (ErrorCode::UnsupportedEndpointType, "Unsupported endpoint type"),
        };
        let response = response.with_error_code(error.code()).with_error_message(Some(text(message)));
        return context.done(&response.with_throttle_time_ms(context.throttle_time_ms()));
    }
    let image = services.metadata.image();
    let view = services.view(&image, context);
    response.cluster_authorized_operations =
        context.authorized_operations(request.include_cluster_authorized_operations, Resource::Cluster);
    let listed = view.brokers().filter(|(_, broker, _)| !broker.fenced || request.include_fenced_brokers);
    response.brokers = listed
        .map(|(id, broker, endpoint)| {
            DescribeClusterBroker::default()
                .with_broker_id(id.into())
                .with_host(text(&endpoint.host))
                .with_port(i32::from(endpoint.port))
                .with_rack(broker.rack.as_deref().map(text))
                .with_is_fenced(broker.fenced)
        })
        .collect();
    response.cluster_id = text(&services.config.cluster_id);
    response.controller_id = view.controller_id().into();
    context.done(&response.with_throttle_time_ms(context.throttle_time_ms()))
}
