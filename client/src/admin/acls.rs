//! Creates, describes and deletes ACLs (KIP-140). A cluster without an authorizer returns `SECURITY_DISABLED`.

use super::Admin;
use crate::ClientError;
use crate::wire::text;
use collections::SortedSet;
use protocol::acl::{ANY, AclBinding, AclFilter, AclOperation, AclPermission, MATCH, PatternType, ResourceType};
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerId;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_acls_request::DeleteAclsFilter;
use protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use runtime::time;

impl Admin {
    /// Creates ACLs (CreateAcls). Creating one that exists has no effect. A broker may apply them after the response.
    ///
    /// # Errors
    /// When no broker responds, or the first error for an ACL. The others may have been created.
    pub async fn create_acls(&self, acls: &[AclBinding]) -> Result<(), ClientError> {
        let creation = |acl: &AclBinding| {
            AclCreation::default()
                .with_resource_type(acl.resource_type.code())
                .with_resource_name(text(&acl.resource_name))
                .with_resource_pattern_type(acl.pattern_type.code())
                .with_principal(text(&acl.principal))
                .with_host(text(&acl.host))
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        };
        let request = CreateAclsRequest::default().with_creations(acls.iter().map(creation).collect());
        let response = self.call(&request, time::now() + self.timeout).await?;
        response.results.iter().try_for_each(|it| ClientError::check(it.error_code, it.error_message.as_deref()))
    }

    /// Returns the ACLs that `filter` selects (DescribeAcls), as `broker` has them, or else any broker.
    ///
    /// # Errors
    /// When no broker responds, or the broker returns an error.
    pub async fn describe_acls(
        &self,
        filter: &AclFilter,
        broker: Option<BrokerId>,
    ) -> Result<SortedSet<AclBinding>, ClientError> {
        let filter = filter_to_wire(filter);
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(filter.resource_type_filter)
            .with_resource_name_filter(filter.resource_name_filter)
            .with_pattern_type_filter(filter.pattern_type_filter)
            .with_principal_filter(filter.principal_filter)
            .with_host_filter(filter.host_filter)
            .with_operation(filter.operation)
            .with_permission_type(filter.permission_type);
        let deadline = time::now() + self.timeout;
        let response = match broker {
            Some(broker) => self.call_broker(broker, &request, deadline).await?,
            None => self.call(&request, deadline).await?,
        };
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        let mut acls = SortedSet::new();
        for resource in &response.resources {
            for acl in &resource.acls {
                let codes = [resource.resource_type, resource.pattern_type, acl.operation, acl.permission_type];
                acls.insert(binding(codes, [&resource.resource_name, &acl.principal, &acl.host])?);
            }
        }
        Ok(acls)
    }

    /// Deletes the ACLs that any of `filters` selects, and returns them (DeleteAcls).
    ///
    /// If a response is lost, the ACLs are deleted and the retry returns none.
    ///
    /// # Errors
    /// When no broker responds, or the first error for a filter. The others may have been applied.
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<SortedSet<AclBinding>, ClientError> {
        let request = DeleteAclsRequest::default().with_filters(filters.iter().map(filter_to_wire).collect());
        let response = self.call(&request, time::now() + self.timeout).await?;
        let mut deleted = SortedSet::new();
        for result in &response.filter_results {
            ClientError::check(result.error_code, result.error_message.as_deref())?;
            for acl in &result.matching_acls {
                ClientError::check(acl.error_code, acl.error_message.as_deref())?;
                let codes = [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type];
                deleted.insert(binding(codes, [&acl.resource_name, &acl.principal, &acl.host])?);
            }
        }
        Ok(deleted)
    }
}

fn filter_to_wire(filter: &AclFilter) -> DeleteAclsFilter {
    let any_pattern = if filter.matches_patterns { MATCH } else { ANY };
    DeleteAclsFilter::default()
        .with_resource_type_filter(filter.resource_type.map_or(ANY, ResourceType::code))
        .with_resource_name_filter(filter.resource_name.as_deref().map(text))
        .with_pattern_type_filter(filter.pattern_type.map_or(any_pattern, PatternType::code))
        .with_principal_filter(filter.principal.as_deref().map(text))
        .with_host_filter(filter.host.as_deref().map(text))
        .with_operation(filter.operation.map_or(ANY, AclOperation::code))
        .with_permission_type(filter.permission.map_or(ANY, AclPermission::code))
}

/// An ACL with an unknown code fails the call, because a list without it would misstate the permissions.
fn binding(codes: [i8; 4], texts: [&str; 3]) -> Result<AclBinding, ClientError> {
    AclBinding::from_wire(codes, texts).map_err(|reason| ClientError::Broker {
        code: ErrorCode::UnknownServerError,
        message: Some(format!("the broker returned an ACL that this client cannot read: {reason}")),
    })
}
