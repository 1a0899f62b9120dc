//! IncrementalAlterConfigs (44): forwarded to the active controller. A resource that identifies another broker is
//! rejected locally, and the broker changes its log levels itself.

use super::{
    config_validation,
    forward::{ForwardedRequest, Forwarder},
    listener_configs,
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
use socket_server::log_levels;

/// `AlterConfigOp.OpType.DELETE` and `SUBTRACT`, which bring no new value.
const REMOVALS: [i8; 2] = [1, 3];

impl ForwardedRequest for IncrementalAlterConfigsRequest {
    /// Forwards only the resources that pass local validation (`KafkaApis.handleIncrementalAlterConfigsRequest`,
    /// KIP-339).
    async fn process(&self, forwarder: &Forwarder) -> IncrementalAlterConfigsResponse {
        let node_id = forwarder.services.config.node_id;
        let mut own_changes = Vec::new();
        for resource in &self.resources {
            if config_validation::is_own(node_id, resource_key(resource)) {
                for config in &resource.configs {
                    let is_removal = REMOVALS.contains(&config.config_operation);
                    let value = if is_removal { None } else { config.value.as_deref() };
                    own_changes.push((config.name.as_str(), value));
                }
            }
        }
        let own_rejection = listener_configs::rejection(forwarder, own_changes, true).await;

        let (valid, mut results) =
            config_validation::split(node_id, own_rejection, &self.resources, resource_key, error_result);
        let (of_loggers, valid): (Vec<_>, Vec<_>) = valid.into_iter().partition(log_levels::is_about_loggers);

        let alter = |resource| log_levels::alter(node_id, &forwarder.context, resource, self.validate_only);
        let mut responses: Vec<_> = of_loggers.iter().map(alter).collect();
        if !valid.is_empty() {
            let request = Self::default().with_resources(valid).with_validate_only(self.validate_only);
            responses.extend(forwarder.send(&request).await.responses);
        }

        config_validation::merge(&mut results, self.resources.iter().map(resource_key), responses, result_key);
        IncrementalAlterConfigsResponse::default().with_responses(results.into_iter().flatten().collect())
    }

    /// Returns a response with `error` for every resource.
    fn error_response(&self, _version: i16, error: ErrorCode) -> IncrementalAlterConfigsResponse {
        let results = self.resources.iter().map(|resource| error_result(resource, error, error.message()));
        IncrementalAlterConfigsResponse::default().with_responses(results.collect())
    }

    fn set_throttle_time(response: &mut IncrementalAlterConfigsResponse, throttle_time_ms: i32) {
        response.throttle_time_ms = throttle_time_ms;
    }
}

fn resource_key(resource: &AlterConfigsResource) -> (i8, &str) {
    (resource.resource_type, resource.resource_name.as_str())
}

fn result_key(result: &AlterConfigsResourceResponse) -> (i8, &str) {
    (result.resource_type, result.resource_name.as_str())
}

fn error_result(resource: &AlterConfigsResource, error: ErrorCode, message: &str) -> AlterConfigsResourceResponse {
    AlterConfigsResourceResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(error_message::truncated(message)))
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone())
}
