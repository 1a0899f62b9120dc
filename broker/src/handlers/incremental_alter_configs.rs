//! IncrementalAlterConfigs (44): forwarded to the active controller. A resource that identifies another broker is
//! rejected locally.

use super::{
    Services, config_validation,
    context::{HandlerResult, RequestContext},
    forward,
};
use protocol::{
    error_code::ErrorCode,
    error_message,
    messages::{
        IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
        incremental_alter_configs_request::AlterConfigsResource,
        incremental_alter_configs_response::AlterConfigsResourceResponse,
    },
};
use std::sync::Arc;

/// Forwards the resources that pass local validation to the active controller
/// (`KafkaApis.handleIncrementalAlterConfigsRequest`, KIP-339). If the controller does not respond, each forwarded
/// resource gets `REQUEST_TIMED_OUT`.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: IncrementalAlterConfigsRequest,
) -> HandlerResult {
    let (services, context) = (services.clone(), context.clone());
    HandlerResult::Waiting(Box::pin(async move {
        let keys: Vec<_> = request.resources.iter().map(resource_key).collect();
        let rejections = config_validation::rejections(services.config.node_id, &keys);
        let mut results: Vec<_> = request.resources.iter().zip(rejections).map(result).collect();
        let valid = request.resources.iter().zip(&results).filter(|(_, result)| result.is_none());
        let valid: Vec<AlterConfigsResource> = valid.map(|(resource, _)| resource.clone()).collect();
        if !valid.is_empty() {
            let version = context.api_version;
            let request = IncrementalAlterConfigsRequest::default()
                .with_resources(valid)
                .with_validate_only(request.validate_only);
            let forwarded =
                forward::to_controller(&services.forwarding, &context, version, &request, context.deadline).await;
            let mut responses = match forwarded {
                Ok(response) => response.responses,
                Err(error) => {
                    request.resources.iter().map(|resource| error_result(resource, error, error.message())).collect()
                }
            }
            .into_iter();
            results.iter_mut().filter(|result| result.is_none()).for_each(|result| *result = responses.next());
        }
        let response = IncrementalAlterConfigsResponse::default()
            .with_throttle_time_ms(context.throttle_time_ms())
            .with_responses(results.into_iter().flatten().collect());
        context.respond(&response)
    }))
}

fn resource_key(resource: &AlterConfigsResource) -> (i8, &str) {
    (resource.resource_type, resource.resource_name.as_str())
}

fn result(
    (resource, rejection): (&AlterConfigsResource, Option<(ErrorCode, String)>),
) -> Option<AlterConfigsResourceResponse> {
    rejection.map(|(error, message)| error_result(resource, error, &message))
}

fn error_result(resource: &AlterConfigsResource, error: ErrorCode, message: &str) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(error_message::truncated(message)))
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone())
}
