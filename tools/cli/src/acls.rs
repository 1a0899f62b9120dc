//! Pure. What `gregor acl` and `kafka-acls` share: the names of operations, and the operations of each resource type.

use crate::output::{CliError, comma_list};
use protocol::acl::{AclBinding, AclFilter, AclOperation, ResourceType};

/// Parses an operation in any case, with or without separators: `DescribeConfigs` or `describe-configs`.
///
/// # Errors
/// There is no such operation. The message lists them.
pub fn parse_operation(text: &str) -> Result<AclOperation, CliError> {
    let names: Vec<String> = AclOperation::VALUES.iter().map(|operation| format!("{operation:?}")).collect();
    let plain = text.trim().replace(['-', '_'], "");
    let at = names.iter().position(|name| name.eq_ignore_ascii_case(&plain));
    let unknown = || CliError::usage(format!("unknown operation '{text}': use one of {}", names.join(", ")));
    at.map(|at| AclOperation::VALUES[at]).ok_or_else(unknown)
}

/// Checks that an ACL with this operation can have an effect on the resource type (`AclEntry.supportedOperations`).
///
/// # Errors
/// It cannot. The message lists the operations that can.
pub fn check_operation(resource_type: ResourceType, operation: AclOperation) -> Result<(), CliError> {
    use AclOperation::*;
    let supported: &[AclOperation] = match resource_type {
        ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, All],
        ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs, All],
        ResourceType::Cluster => {
            &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite, All]
        }
        ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit, All],
        ResourceType::DelegationToken => &[Describe, All],
        ResourceType::User => &[CreateTokens, DescribeTokens, All],
    };
    if supported.contains(&operation) {
        return Ok(());
    }
    let names = comma_list(supported).replace(',', ", ");
    Err(CliError::usage(format!("ResourceType {resource_type} only supports operations [{names}]")))
}

/// Returns the filter that selects only `acl`.
pub fn exact_filter(acl: &AclBinding) -> AclFilter {
    AclFilter {
        resource_type: Some(acl.resource_type),
        pattern_type: Some(acl.pattern_type),
        matches_patterns: false,
        resource_name: Some(acl.resource_name.clone()),
        principal: Some(acl.principal.clone()),
        host: Some(acl.host.clone()),
        operation: Some(acl.operation),
        permission: Some(acl.permission),
    }
}
