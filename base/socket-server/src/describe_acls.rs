//! DescribeAcls (29): lists the ACLs that match a filter, from this node's metadata.

use crate::{
    authorizer::{AclOperation, Authorizer, Resource},
    context::{RequestContext, ResponseAction},
};
use protocol::{
    acl::{AclBinding, AclFilter},
    error_code::ErrorCode,
    messages::{
        DescribeAclsRequest, DescribeAclsResponse, StrBytes,
        describe_acls_response::{AclDescription, DescribeAclsResource},
    },
};

/// Without an authorizer, returns `SECURITY_DISABLED` (`AclApis.handleDescribeAcls`), on which MirrorMaker 2 skips its
/// ACL sync. An unknown code closes the connection, because Kafka fails to parse such a request.
pub fn respond(authorizer: &Authorizer, context: &RequestContext, request: &DescribeAclsRequest) -> ResponseAction {
    let codes = [request.resource_type_filter, request.pattern_type_filter, request.operation, request.permission_type];
    let texts = [&request.resource_name_filter, &request.principal_filter, &request.host_filter].map(Option::as_deref);
    let Some(filter) = AclFilter::from_wire(codes, texts) else {
        return ResponseAction::Close("the ACL request contains UNKNOWN elements");
    };
    let response = DescribeAclsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
    let (error, message) = match context.authorize(AclOperation::Describe, Resource::Cluster) {
        Err(error) => (error, error.message()),
        Ok(()) if !authorizer.is_enabled() => {
            (ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker")
        }
        Ok(()) => {
            let (acls, _) = context.security.acls.select(&filter);
            let patterns = acls.chunk_by(|one, next| {
                (one.resource_type, one.pattern_type, &one.resource_name)
                    == (next.resource_type, next.pattern_type, &next.resource_name)
            });
            return context
                .respond(&response.with_error_message(None).with_resources(patterns.map(resource).collect()));
        }
    };
    context.respond(&response.with_error_code(error.code()).with_error_message(Some(text(message))))
}

fn resource(acls: &[&AclBinding]) -> DescribeAclsResource {
    let description = |acl: &&AclBinding| {
        AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    };
    DescribeAclsResource::default()
        .with_resource_type(acls[0].resource_type.code())
        .with_resource_name(text(&acls[0].resource_name))
        .with_pattern_type(acls[0].pattern_type.code())
        .with_acls(acls.iter().map(description).collect())
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
