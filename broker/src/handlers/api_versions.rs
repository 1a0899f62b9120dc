//! ApiVersions (18): the API versions of this listener, and the cluster's features (KIP-35, KIP-511, KIP-584).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use metadata::image::supported_features;
use protocol::{
    api::{FinalizedFeatures, Plane, api_versions_response, validate_client_software},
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
/// The finalized features epoch is the offset of the metadata that they were read from, as in Kafka.
pub(crate) fn api_versions_for(
    services: &Services,
    plane: Plane,
    version: i16,
    request: &ApiVersionsRequest,
) -> ApiVersionsResponse {
    if let Err(error) = validate_client_software(version, request) {
        return ApiVersionsResponse::default().with_error_code(error.code());
    }
    let image = services.metadata.image();
    let finalized = FinalizedFeatures {
        epoch: image.offset().0 - 1,
        levels: image.features.iter().map(|(name, level)| (name.to_owned(), level)).collect(),
    };
    api_versions_response(version, plane, &finalized, &supported_features(services.server_config.metadata_versions))
}
