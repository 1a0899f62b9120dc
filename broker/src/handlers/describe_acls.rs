//! DescribeAcls (29): always fails, because the broker has no authorizer.

use super::{
    Services, acls,
    context::{HandlerResult, RequestContext, ResponseAction},
    view::text,
};
use protocol::{
    error_code::ErrorCode,
    messages::{DescribeAclsRequest, DescribeAclsResponse},
};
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
    let response = DescribeAclsResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_error_code(ErrorCode::SecurityDisabled.code())
        .with_error_message(Some(text("No Authorizer is configured on the broker")));
    context.done(&response)
}
