//! Forwarded AlterConfigs (33) and IncrementalAlterConfigs (44) requests. Neither has a timeout field, so the
//! envelope's timeout applies.

use super::{ControllerApis, RequestContext, RequestHead, decide, invalid, wrap};
use crate::{
    control::{ControlRequest, ControlResponse},
    server::handlers::error_of,
};
use bytes::Bytes;
use protocol::{
    error_code::ErrorCode,
    frame::decode_body,
    messages::{
        AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
        StrBytes, alter_configs_response, incremental_alter_configs_response,
    },
};

/// `ConfigResource.Type.TOPIC`
const TOPIC: i8 = 2;

/// Returns the error code and message for one resource when the whole request failed.
fn resource_error(code: ErrorCode, resource_type: i8) -> (i16, Option<StrBytes>) {
    let code = match code {
        ErrorCode::TopicAuthorizationFailed if resource_type != TOPIC => ErrorCode::ClusterAuthorizationFailed,
        code => code,
    };
    (code.code(), Some(StrBytes::from_static_str(code.message())))
}

pub(super) async fn alter(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: AlterConfigsRequest = decode_body(head).map_err(invalid)?;
    let resources: Vec<_> =
        request.resources.iter().map(|resource| (resource.resource_type, resource.resource_name.clone())).collect();
    let control = ControlRequest::AlterConfigs(request);
    let response = match decide(handlers, context, authorized, i32::MAX, control).await? {
        Ok(ControlResponse::AlterConfigs(response)) => response,
        other => {
            let code = error_of(other);
            let failed = resources.into_iter().map(|(resource_type, name)| {
                let (code, message) = resource_error(code, resource_type);
                alter_configs_response::AlterConfigsResourceResponse::default()
                    .with_resource_type(resource_type)
                    .with_resource_name(name)
                    .with_error_code(code)
                    .with_error_message(message)
            });
            AlterConfigsResponse::default().with_responses(failed.collect())
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}

pub(super) async fn alter_incrementally(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: IncrementalAlterConfigsRequest = decode_body(head).map_err(invalid)?;
    let resources: Vec<_> =
        request.resources.iter().map(|resource| (resource.resource_type, resource.resource_name.clone())).collect();
    let control = ControlRequest::IncrementalAlterConfigs(request);
    let response = match decide(handlers, context, authorized, i32::MAX, control).await? {
        Ok(ControlResponse::IncrementalAlterConfigs(response)) => response,
        other => {
            let code = error_of(other);
            let failed = resources.into_iter().map(|(resource_type, name)| {
                let (code, message) = resource_error(code, resource_type);
                incremental_alter_configs_response::AlterConfigsResourceResponse::default()
                    .with_resource_type(resource_type)
                    .with_resource_name(name)
                    .with_error_code(code)
                    .with_error_message(message)
            });
            IncrementalAlterConfigsResponse::default().with_responses(failed.collect())
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}
