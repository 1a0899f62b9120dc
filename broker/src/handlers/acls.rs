//! Pure. Helpers for DescribeAcls, CreateAcls and DeleteAcls. Brokers have no authorizer, so all three return
//! `SECURITY_DISABLED` (`AclApis`).

/// The error message of CreateAcls and DeleteAcls.
pub(super) const NO_AUTHORIZER: &str = "No Authorizer is configured.";

/// The reason for closing the connection after a request for which [`has_unknown_element`] returns true.
pub(super) const UNKNOWN_ELEMENT: &str = "the ACL request contains UNKNOWN elements";

/// Returns whether the resource type, pattern type, operation or permission type is `UNKNOWN`. Kafka fails to parse
/// such a request (`DescribeAclsRequest.normalizeAndValidate`).
pub(super) fn has_unknown_element(codes: [i8; 4]) -> bool {
    codes.contains(&0)
}
