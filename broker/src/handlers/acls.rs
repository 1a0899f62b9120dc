//! Pure. Helpers for DescribeAcls, CreateAcls and DeleteAcls. The cluster holds no ACLs, so all three return
//! `SECURITY_DISABLED` to an authorized principal, as Kafka does without an authorizer (`AclApis`).

use super::{context::RequestContext, view::text};
use protocol::{error_code::ErrorCode, messages::StrBytes};
use requests::authorizer::{AclOperation, Resource};

/// The error message of CreateAcls and DeleteAcls.
pub(super) const NO_AUTHORIZER: &str = "No Authorizer is configured.";

/// The reason for closing the connection after a request for which [`has_unknown_element`] returns true.
pub(super) const UNKNOWN_ELEMENT: &str = "the ACL request contains UNKNOWN elements";

/// Returns whether the resource type, pattern type, operation or permission type is `UNKNOWN`. Kafka fails to parse
/// such a request (`DescribeAclsRequest.normalizeAndValidate`).
pub(super) fn has_unknown_element(codes: [i8; 4]) -> bool {
    codes.contains(&0)
}

/// Returns the error code and message for a request that needs `operation` on the cluster. `disabled` is the message of
/// `SECURITY_DISABLED`.
pub(super) fn error(context: &RequestContext, operation: AclOperation, disabled: &str) -> (i16, Option<StrBytes>) {
    match context.authorize(operation, Resource::Cluster) {
        Ok(()) => (ErrorCode::SecurityDisabled.code(), Some(text(disabled))),
        Err(error) => (error.code(), Some(text(error.message()))),
    }
}
