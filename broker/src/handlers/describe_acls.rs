//! DescribeAcls (29), which controllers serve too.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
};
use protocol::messages::DescribeAclsRequest;
use std::sync::Arc;

/// Responds immediately, from this broker's metadata.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeAclsRequest,
) -> HandlerResult {
    HandlerResult::Done(socket_server::describe_acls::respond(&services.authorizer, context, &request))
}
