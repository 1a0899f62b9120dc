//! DescribeAcls (29): always fails, because the cluster holds no ACLs.

use super::{
    Services, acls,
    context::{HandlerResult, RequestContext, ResponseAction},
};
use protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};
use requests::authorizer::AclOperation;
use std::sync::Arc;

/// Returns `SECURITY_DISABLED` (`AclApis.handleDescribeAcls`), on which MirrorMaker 2 skips its ACL sync.
pub(super) fn handle(
    _services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeAclsRequest,
) -> HandlerResult {
    let codes = [request.resource_type_filter, request.pattern_type_filter, request.operation, request.permission_type];
    if acls::has_unknown_element(codes) {
        return HandlerResult::Done(ResponseAction::Close(acls::UNKNOWN_ELEMENT));
    }
    let (code, message) = acls::error(context, AclOperation::Describe, "No Authorizer is configured on the broker");
    let response = DescribeAclsResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_error_code(code)
        .with_error_message(message);
    context.done(&response)
}
