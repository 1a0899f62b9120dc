//! Pure. AlterConfigs (33): a client replaces the dynamic configs of resources.

use crate::control::alter_configs::{ConfigChangeContext, legacy_alter};
use protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, alter_configs_response::AlterConfigsResourceResponse,
};

/// An AlterConfigs or IncrementalAlterConfigs request and the other inputs of its decision.
#[derive(Clone, Debug)]
pub struct AlterConfigs<R> {
    /// The client's request.
    pub request: R,
    /// How it has arrived, and which controllers it may name.
    pub context: ConfigChangeContext,
}

/// Implements `Operation` for AlterConfigs or IncrementalAlterConfigs, whose messages have the same fields but no
/// types in common. `$result` is the type of one resource's result, and `$decide` the function that decides.
macro_rules! config_operation {
    ($request:ty, $response:ty, $result:ty, $decide:path) => {
        // The block is a scope for the imports.
        const _: () = {
            use crate::control::{
                ControllerState, MetadataDraft,
                alter_configs::ConfigChangeContext,
                operations::{IntoOperation, Operation, OperationInputs, ThrottleSetter, remove_denied},
                slices::{resource_key, size, slice},
            };
            use metadata::{config::Properties, image::Image};
            use protocol::{error_code::ErrorCode, ids::MonotonicMillis, messages::StrBytes};
            use socket_server::{
                authorizer::{AclOperation, Resource},
                context::RequestContext,
            };

            fn failed(resource_type: i8, name: &StrBytes, code: ErrorCode) -> $result {
                <$result>::default()
                    .with_resource_type(resource_type)
                    .with_resource_name(name.clone())
                    .with_error_code(code.code())
                    .with_error_message(Some(StrBytes::from_static_str(code.message())))
            }

            type Change = crate::control::operations::alter_configs::AlterConfigs<$request>;

            impl IntoOperation for $request {
                type Operation = Change;

                fn into_operation(self, inputs: OperationInputs) -> Change {
                    let OperationInputs { is_forwarded, controller_ids, .. } = inputs;
                    Change { request: self, context: ConfigChangeContext { is_forwarded, controller_ids } }
                }
            }

            impl Operation for Change {
                type Response = $response;
                /// `min.insync.replicas` affects the ELR of every partition. Config records have a limit in bytes.
                const RECORDS_MAX: usize = usize::MAX;
                const WITH_THROTTLE_TIME: ThrottleSetter<$response> = <$response>::with_throttle_time_ms;

                fn decide(&self, _: &ControllerState, draft: &mut MetadataDraft<'_>, _: MonotonicMillis) -> $response {
                    $decide(draft, &self.request, &self.context)
                }

                fn error_response(&self, code: ErrorCode) -> $response {
                    let resources = self.request.resources.iter();
                    let results = resources.map(|one| failed(one.resource_type, &one.resource_name, code));
                    <$response>::default().with_responses(results.collect())
                }

                fn authorize(&mut self, context: &RequestContext, _: &Image) -> Result<Option<$response>, ErrorCode> {
                    let denied = remove_denied(&mut self.request.resources, |one| {
                        let resource = Resource::for_config(one.resource_type, one.resource_name.as_str());
                        let code = context.authorize(AclOperation::AlterConfigs, resource).err()?;
                        Some(failed(one.resource_type, &one.resource_name, code))
                    });
                    Ok(Some(<$response>::default().with_responses(denied)))
                }

                fn into_slices(mut self, _: &Properties) -> Vec<Self> {
                    let resources = self.request.resources.drain(..);
                    let slices = slice(resources, |one| (resource_key(&one.resource_name), size(one, 1)));
                    let requests = slices.into_iter().map(|slice| self.request.clone().with_resources(slice));
                    requests.map(|request| Self { request, context: self.context.clone() }).collect()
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
