//! ApiVersions (18): the API versions of this listener, and the cluster's features (KIP-35, KIP-511, KIP-584).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use metadata::image::reported_features;
use protocol::{
    api::{Plane, api_versions_response, validate_api_versions},
    error_code::ErrorCode,
    messages::{ApiVersionsRequest, ApiVersionsResponse},
};
use std::sync::Arc;

/// Responds immediately.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: ApiVersionsRequest) -> HandlerResult {
    let response = api_versions_for(services, context.connection.plane, context.api_version, &request);
    let throttle_time_ms = if context.api_version >= 1 { context.throttle_time_ms() } else { 0 };
    context.done(&response.with_throttle_time_ms(throttle_time_ms))
}

/// Returns the response, also before authentication. An invalid client software name or version gets `INVALID_REQUEST`.
/// A client that expects another cluster or broker at this address gets `REBOOTSTRAP_REQUIRED` (KIP-1242).
pub(crate) fn api_versions_for(
    services: &Services,
    plane: Plane,
    version: i16,
    request: &ApiVersionsRequest,
) -> ApiVersionsResponse {
    if let Err(error) = validate_api_versions(version, request) {
        return ApiVersionsResponse::default().with_error_code(error.code());
    }
    let own = (services.config.cluster_id.as_str(), services.config.node_id.0);
    if request.cluster_id.as_deref().is_some_and(|cluster_id| (cluster_id, request.node_id) != own) {
        return ApiVersionsResponse::default().with_error_code(ErrorCode::RebootstrapRequired.code());
    }
    let (finalized, supported) =
        reported_features(&services.metadata.image(), services.server_config.metadata_versions);
    api_versions_response(version, plane, &finalized, &supported)
}
