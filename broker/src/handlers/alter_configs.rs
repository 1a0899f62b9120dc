//! AlterConfigs (33): forwarded to the active controller. A resource that identifies another broker is rejected
//! locally.

use super::{
    config_validation,
    forward::{ForwardedRequest, Forwarder},
    listener_configs,
};
use protocol::{
    error_code::ErrorCode,
    error_message,
    messages::{
        AlterConfigsRequest, AlterConfigsResponse, alter_configs_request::AlterConfigsResource,
        alter_configs_response::AlterConfigsResourceResponse,
    },
};

impl ForwardedRequest for AlterConfigsRequest {
    /// Forwards only the resources that pass local validation (`KafkaApis.handleAlterConfigsRequest`).
    async fn process(&self, forwarder: &Forwarder) -> AlterConfigsResponse {
        let node_id = forwarder.services.config.node_id;
        let mut own_changes = Vec::new();
        for resource in &self.resources {
            if config_validation::is_own(node_id, resource_key(resource)) {
                for config in &resource.configs {
                    own_changes.push((config.name.as_str(), config.value.as_deref()));
                }
            }
        }
        let own_rejection = listener_configs::rejection(forwarder, own_changes, false).await;

        let (valid, mut results) =
            config_validation::split(node_id, own_rejection, &self.resources, resource_key, error_result);
        if !valid.is_empty() {
            let request = Self::default().with_resources(valid).with_validate_only(self.validate_only);
            let responses = forwarder.send(&request).await.responses;
            config_validation::merge(&mut results, self.resources.iter().map(resource_key), responses, result_key);
        }
        AlterConfigsResponse::default().with_responses(results.into_iter().flatten().collect())
    }

    /// Returns a response with `error` for every resource.
    fn error_response(&self, _version: i16, error: ErrorCode) -> AlterConfigsResponse {
        let results = self.resources.iter().map(|resource| error_result(resource, error, error.message()));
        AlterConfigsResponse::default().with_responses(results.collect())
    }

    fn set_throttle_time(response: &mut AlterConfigsResponse, throttle_time_ms: i32) {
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
