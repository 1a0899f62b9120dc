//! Pure. Authorization: whether a principal may perform an operation on a resource.
//!
//! Handlers call it through [`crate::context::RequestContext::authorize`].

use metadata::config::Properties;
use protocol::error_code::ErrorCode;
use std::{collections::BTreeSet, fmt};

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

/// What a request does with a resource. The values are the codes of `AclOperation.java`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclOperation {
    /// Consume from a topic, or take part in a group.
    Read = 3,
    /// Produce to a topic, or use a transactional id.
    Write = 4,
    /// Create a topic. On the cluster, create any topic.
    Create = 5,
    /// Delete a topic, records, a group or committed offsets.
    Delete = 6,
    /// Add partitions to a topic, or administer the cluster.
    Alter = 7,
    /// Read the metadata or the offsets of a resource.
    Describe = 8,
    /// Act as a broker or a controller.
    ClusterAction = 9,
    /// Read the configuration of a resource.
    DescribeConfigs = 10,
    /// Change the configuration of a resource.
    AlterConfigs = 11,
    /// Obtain a producer id without a transactional id.
    IdempotentWrite = 12,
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

/// The authorization rule of one node. Without `authorizer.class.name`, all requests are allowed, as in Kafka. With it,
/// only `super.users` are allowed, unless `allow.everyone.if.no.acl.found` is set (`StandardAuthorizerData`).
///
/// The default authorizer allows no request.
#[derive(Debug, Default)]
pub struct Authorizer {
    allow_all: bool,
    super_users: BTreeSet<Principal>,
}

impl Authorizer {
    /// Creates the authorizer from the node's configuration.
    pub fn new(properties: &Properties) -> Self {
        let set = |name: &str| properties.get(name).map_or("", |property| property.value.as_str());
        let allow_all = set("authorizer.class.name").is_empty()
            || set("allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true");
        let users = set("super.users").split(';').map(str::trim).filter(|user| !user.is_empty());
        Self { allow_all, super_users: users.map(Principal::parse).collect() }
    }

    /// Returns whether `principal` has no permission on any resource.
    #[inline]
    pub fn denies_all(&self, principal: &Principal) -> bool {
        !self.allow_all && !self.super_users.contains(principal)
    }

    /// The cluster holds no ACLs, so the result depends only on the principal.
    #[inline]
    pub(crate) fn allows(&self, principal: &Principal, _operation: AclOperation, _resource: Resource<'_>) -> bool {
        !self.denies_all(principal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(configs: &[(&str, &str)], principal: &str) -> bool {
        let properties = configs.iter().fold(Properties::new(), |all, (name, value)| all.with(name, value).unwrap());
        Authorizer::new(&properties).allows(&Principal::parse(principal), AclOperation::Alter, Resource::Cluster)
    }

    #[test]
    fn authorizer_allows_all_without_authorizer_class() {
        assert!(allows(&[], ""));
    }

    #[test]
    fn authorizer_allows_only_super_users_unless_allow_all_is_set() {
        let class = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        let some = [class, ("super.users", "User:a; User:b")];
        assert!(allows(&some, "User:b"));
        assert!(!allows(&some, "User:c"));
        assert!(allows(&[class, ("allow.everyone.if.no.acl.found", "true")], "User:c"));
    }
}
