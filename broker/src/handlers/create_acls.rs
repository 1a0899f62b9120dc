//! CreateAcls (30): always fails, because the cluster holds no ACLs.

use super::{
    Services, acls,
    context::{HandlerResult, RequestContext, ResponseAction},
};
use protocol::messages::{CreateAclsRequest, CreateAclsResponse, create_acls_response::AclCreationResult};
use requests::authorizer::AclOperation;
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
    let (code, message) = acls::error(context, AclOperation::Alter, acls::NO_AUTHORIZER);
    let result = AclCreationResult::default().with_error_code(code).with_error_message(message);
    let response = CreateAclsResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_results(vec![result; request.creations.len()]);
    context.done(&response)
}
