//! DeleteAcls (31): always fails, because the cluster holds no ACLs.

use super::{
    Services, acls,
    context::{HandlerResult, RequestContext, ResponseAction},
};
use protocol::messages::{DeleteAclsRequest, DeleteAclsResponse, delete_acls_response::DeleteAclsFilterResult};
use requests::authorizer::AclOperation;
use std::sync::Arc;

/// Returns `SECURITY_DISABLED` for each filter (`AclApis.handleDeleteAcls`).
pub(super) fn handle(_services: &Arc<Services>, context: &RequestContext, request: DeleteAclsRequest) -> HandlerResult {
    let mut codes = request
        .filters
        .iter()
        .map(|acl| [acl.resource_type_filter, acl.pattern_type_filter, acl.operation, acl.permission_type]);
    if codes.any(acls::has_unknown_element) {
        return HandlerResult::Done(ResponseAction::Close(acls::UNKNOWN_ELEMENT));
    }
    let (code, message) = acls::error(context, AclOperation::Alter, acls::NO_AUTHORIZER);
    let result = DeleteAclsFilterResult::default().with_error_code(code).with_error_message(message);
    let response = DeleteAclsResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_filter_results(vec![result; request.filters.len()]);
    context.done(&response)
}
