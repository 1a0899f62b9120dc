//! Pure. AlterConfigs (33): a client replaces the dynamic configs of resources.

use crate::control::alter_configs::legacy_alter;
use protocol::{
    error_code::ErrorCode,
    messages::{AlterConfigsRequest, AlterConfigsResponse, alter_configs_response::AlterConfigsResourceResponse},
};

/// Implements `Operation` for AlterConfigs or IncrementalAlterConfigs, whose messages have the same fields but no
/// types in common. `$result` is the type of one resource's result, and `$decide` the function that decides.
macro_rules! config_operation {
    ($request:ty, $response:ty, $result:ty, $decide:path) => {
        // The block is a scope for the imports.
        const _: () = {
            use crate::control::{
                ControllerState, MetadataDraft,
                operations::{Operation, ThrottleSetter, alter_configs::resource_error},
                slices::{resource_key, size, slice},
            };
            use metadata::config::Properties;
            use protocol::{error_code::ErrorCode, ids::MonotonicMillis, messages::StrBytes};

            impl Operation for $request {
                type Response = $response;
                const AUTHORIZATION_ERROR: ErrorCode = ErrorCode::TopicAuthorizationFailed;
                const WITH_THROTTLE_TIME: ThrottleSetter<$response> = <$response>::with_throttle_time_ms;

                fn decide(&self, _: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) -> $response {
                    $decide(draft, self)
                }

                fn error_response(&self, code: ErrorCode) -> $response {
                    let failed = self.resources.iter().map(|resource| {
                        let code = resource_error(code, resource.resource_type);
                        <$result>::default()
                            .with_resource_type(resource.resource_type)
                            .with_resource_name(resource.resource_name.clone())
                            .with_error_code(code.code())
                            .with_error_message(Some(StrBytes::from_static_str(code.message())))
                    });
                    <$response>::default().with_responses(failed.collect())
                }

                fn into_slices(mut self, _: &Properties) -> Vec<Self> {
                    let resources = self.resources.drain(..);
                    let slices = slice(resources, |one| (resource_key(&one.resource_name), size(one, 1)));
                    slices.into_iter().map(|slice| self.clone().with_resources(slice)).collect()
                }

                fn append(response: &mut $response, next: $response) {
                    response.responses.extend(next.responses);
                }
            }
        };
    };
}
pub(super) use config_operation;

config_operation!(AlterConfigsRequest, AlterConfigsResponse, AlterConfigsResourceResponse, legacy_alter);

/// Returns the error code for one resource when the whole request failed.
pub(super) fn resource_error(code: ErrorCode, resource_type: i8) -> ErrorCode {
    /// `ConfigResource.Type.TOPIC`
    const TOPIC: i8 = 2;
    match code {
        ErrorCode::TopicAuthorizationFailed if resource_type != TOPIC => ErrorCode::ClusterAuthorizationFailed,
        code => code,
    }
}
