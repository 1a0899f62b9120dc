//! CreateAcls (30): always fails, because the broker has no authorizer.

use super::{
    Services, acls,
    context::{HandlerResult, RequestContext, ResponseAction},
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    messages::{CreateAclsRequest, CreateAclsResponse, create_acls_response::AclCreationResult},
};
use std::sync::Arc;

/// Returns `SECURITY_DISABLED` for each creation (`AclApis.handleCreateAcls`).
pub(super) fn handle(_services: &Arc<Services>, context: &RequestContext, request: CreateAclsRequest) -> HandlerResult {
    let mut codes = request
        .creations
        .iter()
        .map(|acl| [acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type]);
    if codes.any(acls::has_unknown_element) {
        return HandlerResult::Done(ResponseAction::Close(acls::UNKNOWN_ELEMENT));
    }
    let result = AclCreationResult::default()
        .with_error_code(ErrorCode::SecurityDisabled.code())
        .with_error_message(Some(text(acls::NO_AUTHORIZER)));
    let response = CreateAclsResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_results(vec![result; request.creations.len()]);
    context.done(&response)
}
