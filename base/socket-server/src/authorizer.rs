//! Pure. Authorization: whether a principal may perform an operation on a resource, by the rules of Kafka's
//! `StandardAuthorizerData`.
//!
//! Handlers call it through [`crate::context::RequestContext::authorize`].

use collections::SortedSet;
use metadata::{
    config::{Properties, broker_keys},
    image::AclImage,
};
use protocol::{
    acl::{AclBinding, AclPermission, CLUSTER_NAME, PatternType, ResourceType, WILDCARD},
    error_code::ErrorCode,
};
use std::{fmt, net::IpAddr};

pub use protocol::acl::AclOperation;

/// The wire value for authorized operations that were not requested.
pub const OPERATIONS_UNKNOWN: i32 = i32::MIN;

/// The identity of a requester, in Kafka's `User:alice` format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal(String);

impl Principal {
    /// Returns the principal of unauthenticated connections (`KafkaPrincipal.ANONYMOUS`).
    pub fn anonymous() -> Self {
        Self("User:ANONYMOUS".to_owned())
    }

    /// Returns the principal of an authenticated user.
    pub fn user(name: &str) -> Self {
        Self(format!("User:{name}"))
    }

    /// Returns the name without its type, as quotas use it.
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or(&self.0, |(_, name)| name)
    }

    /// Parses a principal. An empty string is the anonymous principal.
    pub fn parse(text: &str) -> Self {
        if text.is_empty() { Self::anonymous() } else { Self(text.to_owned()) }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// The object of an [`AclOperation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The topic with this name, whether it exists or not.
    Topic(&'a str),
    /// At least one topic, of any name (`Authorizer.authorizeByResourceType`, KIP-679).
    AnyTopic,
    /// The group with this id.
    Group(&'a str),
    /// The cluster as a whole.
    Cluster,
    /// The transactions of the producers with this transactional id.
    TransactionalId(&'a str),
}

impl<'a> Resource<'a> {
    /// Returns the resource that protects the configs of a `ConfigResource.Type` and name: a topic (2), a group (32),
    /// or the cluster for all other types (`ControllerApis.authorizeAlterResource`).
    pub fn for_config(resource_type: i8, name: &'a str) -> Self {
        match resource_type {
            2 => Self::Topic(name),
            32 => Self::Group(name),
            _ => Self::Cluster,
        }
    }

    /// Returns the type and the name that ACLs match. [`Self::AnyTopic`] has a name that only the wildcard matches.
    pub fn pattern(self) -> (ResourceType, &'a str) {
        match self {
            Self::Topic(name) => (ResourceType::Topic, name),
            Self::AnyTopic => (ResourceType::Topic, ""),
            Self::Group(name) => (ResourceType::Group, name),
            Self::Cluster => (ResourceType::Cluster, CLUSTER_NAME),
            Self::TransactionalId(name) => (ResourceType::TransactionalId, name),
        }
    }

    /// Returns the error code for a denied operation on this resource.
    pub(crate) fn authorization_error(self) -> ErrorCode {
        match self {
            Self::Topic(_) | Self::AnyTopic => ErrorCode::TopicAuthorizationFailed,
            Self::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
        }
    }

    /// Returns the operations that apply to this type of resource (`AclEntry.supportedOperations`).
    pub(crate) fn operations(self) -> &'static [AclOperation] {
        use AclOperation::*;
        match self {
            Self::Topic(_) | Self::AnyTopic => {
                &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
            }
            Self::Group(_) => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite],
            Self::TransactionalId(_) => &[Write, Describe],
        }
    }
}

/// A client, as ACLs see it.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// The authenticated identity.
    pub principal: &'a Principal,
    /// The client's address. Without one, only the ACLs for every host apply.
    pub host: Option<IpAddr>,
}

/// The rule that decides an authorization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// Allowed: `authorizer.class.name` is not set.
    NoAuthorizer,
    /// Allowed: the principal is in `super.users`.
    SuperUser,
    /// Allowed by this ACL, and no ACL denies it.
    Allowed(&'a AclBinding),
    /// Allowed: the resource has no ACL at all, and `allow.everyone.if.no.acl.found` is set.
    Unprotected,
    /// Denied by this ACL.
    Denied(&'a AclBinding),
    /// Denied: no ACL allows it.
    NotAllowed,
}

impl Verdict<'_> {
    /// Returns whether the operation may proceed.
    pub fn is_allowed(self) -> bool {
        !matches!(self, Self::Denied(_) | Self::NotAllowed)
    }
}

/// The authorization settings of one node. The default allows exactly what ACLs allow.
#[derive(Debug, Default)]
pub struct Authorizer {
    is_disabled: bool,
    allows_unprotected: bool,
    super_users: SortedSet<Principal>,
}

impl Authorizer {
    /// Creates the authorizer from the node's configuration.
    pub fn new(properties: &Properties) -> Self {
        let users = properties
            .text(broker_keys::SUPER_USERS)
            .unwrap_or_default()
            .split(';')
            .map(str::trim)
            .filter(|user| !user.is_empty());
        Self {
            is_disabled: properties.text(broker_keys::AUTHORIZER_CLASS_NAME).unwrap_or_default().is_empty(),
            allows_unprotected: properties.value(broker_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND),
            super_users: users.map(Principal::parse).collect(),
        }
    }

    /// Returns whether the node has an authorizer. Without one, it allows every request.
    pub fn is_enabled(&self) -> bool {
        !self.is_disabled
    }

    /// Returns whether ACLs apply to `principal`.
    pub fn restricts(&self, principal: &Principal) -> bool {
        !self.is_disabled && !self.super_users.contains(principal)
    }

    /// Returns an authorizer with the same rule for resources without ACLs, which applies ACLs to every principal.
    pub fn without_super_users(&self) -> Self {
        Self { allows_unprotected: self.allows_unprotected || self.is_disabled, ..Self::default() }
    }

    /// Returns whether `principal` has only the permissions that ACLs give it.
    pub fn needs_acls(&self, principal: &Principal) -> bool {
        self.restricts(principal) && !self.allows_unprotected
    }

    /// Decides whether `requester` may perform `operation` on `resource`.
    #[inline]
    pub fn decide<'a>(
        &self,
        acls: &'a AclImage,
        requester: Requester<'_>,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Verdict<'a> {
        if self.is_disabled {
            Verdict::NoAuthorizer
        } else if self.super_users.contains(requester.principal) {
            Verdict::SuperUser
        } else if resource == Resource::AnyTopic {
            self.decide_for_any_topic(acls, requester, operation)
        } else {
            self.decide_by_acls(acls, requester, operation, resource)
        }
    }

    fn decide_by_acls<'a>(
        &self,
        acls: &'a AclImage,
        requester: Requester<'_>,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Verdict<'a> {
        let (resource_type, name) = resource.pattern();
        let mut allowing = None;
        let mut is_protected = false;
        for pattern in acls.applying_to(resource_type, name) {
            is_protected = true;
            for acl in pattern.for_principal(&requester.principal.0).filter(|acl| covers(acl, requester, operation)) {
                match acl.permission {
                    AclPermission::Deny => return Verdict::Denied(acl),
                    AclPermission::Allow => allowing = allowing.or(Some(acl)),
                }
            }
        }
        match allowing {
            Some(acl) => Verdict::Allowed(acl),
            None if self.allows_unprotected && !is_protected => Verdict::Unprotected,
            None => Verdict::NotAllowed,
        }
    }

    /// Looks for a topic name that is allowed (`Authorizer.authorizeByResourceType`).
    fn decide_for_any_topic<'a>(
        &self,
        acls: &'a AclImage,
        requester: Requester<'_>,
        operation: AclOperation,
    ) -> Verdict<'a> {
        let for_all = self.decide_by_acls(acls, requester, operation, Resource::AnyTopic);
        if for_all != Verdict::NotAllowed {
            return for_all;
        }
        let own = acls.topic_acls_for(&requester.principal.0);
        let allowing = own.filter(|acl| acl.permission == AclPermission::Allow && covers(acl, requester, operation));
        let mut verdicts = allowing.map(|acl| {
            // No ACL names this continuation of a prefix, so only the denial of the whole prefix applies to it.
            let suffix = if acl.pattern_type == PatternType::Prefixed { "\0" } else { "" };
            let name = format!("{}{suffix}", acl.resource_name);
            self.decide_by_acls(acls, requester, operation, Resource::Topic(&name))
        });
        verdicts.find(|verdict| verdict.is_allowed()).unwrap_or(Verdict::NotAllowed)
    }
}

/// Returns whether an ACL applies to the requester's host and to the operation. Only an ALLOW implies operations.
fn covers(acl: &AclBinding, requester: Requester<'_>, operation: AclOperation) -> bool {
    use AclOperation::*;
    let is_implied = matches!(
        (acl.operation, operation),
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
    );
    let is_allow = acl.permission == AclPermission::Allow;
    let is_host =
        |host: IpAddr| acl.host.parse().is_ok_and(|named: IpAddr| named.to_canonical() == host.to_canonical());
    (acl.operation == All || acl.operation == operation || (is_implied && is_allow))
        && (acl.host == WILDCARD || requester.host.is_some_and(is_host))
}

/// Returns the `kafka-acls` options that overturn a denial: they remove the denying ACL, or add an allowing one.
pub fn remedy(verdict: Verdict<'_>, principal: &Principal, operation: AclOperation, resource: Resource<'_>) -> String {
    // A client chooses these names, and an operator pastes them into a shell.
    let quote = |text: &str| format!("'{}'", format!("{text:.300}").replace('\'', r"'\''"));
    let select = |resource_type: ResourceType, name: &str| match resource_type {
        ResourceType::Cluster => "--cluster".to_owned(),
        _ => format!("--{} {}", resource_type.to_string().to_lowercase().replace('_', "-"), quote(name)),
    };
    if let Verdict::Denied(acl) = verdict {
        let principal = quote(&acl.principal);
        let host = quote(&acl.host);
        let pattern = acl.pattern_type.to_string().to_lowercase();
        return format!(
            "kafka-acls --remove --deny-principal {principal} --deny-host {host} --operation {:?} {} \
             --resource-pattern-type {pattern}",
            acl.operation,
            select(acl.resource_type, &acl.resource_name)
        );
    }
    let (resource_type, name) = resource.pattern();
    let principal = quote(&principal.0);
    let resource = select(resource_type, name);
    format!("kafka-acls --add --allow-principal {principal} --operation {operation:?} {resource}")
}

#[cfg(test)]
mod tests;
