//! Pure. Access control lists (ACLs): bindings and filters, with their wire codes (KIP-140, KIP-290).
//!
//! The metadata log stores a variant as its position, so a new variant goes at the end of its enum.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The literal resource name that matches every resource, and the host that matches every address.
pub const WILDCARD: &str = "*";
/// The principal that matches every principal.
pub const WILDCARD_PRINCIPAL: &str = "User:*";
/// The wire code with which a filter matches every value of a field.
pub const ANY: i8 = 1;
/// The wire code of the pattern type with which a filter matches every pattern that applies to a resource name.
pub const MATCH: i8 = 2;

/// Declares an enum whose variants have a wire code and Kafka's name.
macro_rules! coded {
    ($(#[$doc:meta])* $kind:ident { $($(#[$variant_doc:meta])* $variant:ident = $code:literal $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum $kind {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $kind {
            /// Every variant, in the order of the wire codes.
            pub const VALUES: &[Self] = &[$(Self::$variant),*];

            /// Returns the code on the wire.
            pub const fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            /// Converts a wire code. Returns `None` for `UNKNOWN`, and for the codes that only filters may use.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::VALUES.iter().copied().find(|value| value.code() == code)
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self {
                    $(Self::$variant => $name,)*
                })
            }
        }
    };
}

coded! {
    /// The type of the resources that an ACL protects (`ResourceType.java`).
    ResourceType {
        /// A topic, by name.
        Topic = 2 "TOPIC",
        /// A group, by id.
        Group = 3 "GROUP",
        /// The cluster as a whole, named [`CLUSTER_NAME`].
        Cluster = 4 "CLUSTER",
        /// The transactions of a transactional id.
        TransactionalId = 5 "TRANSACTIONAL_ID",
        /// A delegation token. Its ACLs are stored, but no API consults them.
        DelegationToken = 6 "DELEGATION_TOKEN",
        /// The owner of delegation tokens. Its ACLs are stored, but no API consults them.
        User = 7 "USER",
    }
}

coded! {
    /// How an ACL's resource name is compared (`PatternType.java`).
    PatternType {
        /// The names are equal, or the ACL's name is [`WILDCARD`].
        Literal = 3 "LITERAL",
        /// The resource's name starts with the ACL's name.
        Prefixed = 4 "PREFIXED",
    }
}

coded! {
    /// What a request does with a resource (`AclOperation.java`).
    AclOperation {
        /// In an ACL, every operation. No request needs this.
        All = 2 "ALL",
        /// Consume from a topic, or take part in a group.
        Read = 3 "READ",
        /// Produce to a topic, or use a transactional id.
        Write = 4 "WRITE",
        /// Create a topic. On the cluster, create any topic.
        Create = 5 "CREATE",
        /// Delete a topic, records, a group or committed offsets.
        Delete = 6 "DELETE",
        /// Add partitions to a topic, or administer the cluster.
        Alter = 7 "ALTER",
        /// Read the metadata or the offsets of a resource.
        Describe = 8 "DESCRIBE",
        /// Act as a broker or a controller.
        ClusterAction = 9 "CLUSTER_ACTION",
        /// Read the configuration of a resource.
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        /// Change the configuration of a resource.
        AlterConfigs = 11 "ALTER_CONFIGS",
        /// Obtain a producer id without a transactional id.
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        /// Create delegation tokens for another user (KIP-373).
        CreateTokens = 13 "CREATE_TOKENS",
        /// Describe the delegation tokens of another user (KIP-373).
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        /// Take part in two-phase commit (KIP-939).
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

coded! {
    /// Whether an ACL grants or forbids its operation (`AclPermissionType.java`).
    AclPermission {
        /// Forbids the operation, regardless of other ACLs.
        Deny = 2 "DENY",
        /// Grants the operation, unless another ACL denies it.
        Allow = 3 "ALLOW",
    }
}

/// One ACL: a permission of a principal on the resources that match a pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclBinding {
    /// An ACL never applies to resources of another type.
    pub resource_type: ResourceType,
    /// How `resource_name` is compared.
    pub pattern_type: PatternType,
    /// A name, a prefix or [`WILDCARD`].
    pub resource_name: String,
    /// `Type:name`, or [`WILDCARD_PRINCIPAL`].
    pub principal: String,
    /// The client's IP address, or [`WILDCARD`].
    pub host: String,
    /// The operation that is granted or forbidden.
    pub operation: AclOperation,
    /// Whether the operation is granted or forbidden.
    pub permission: AclPermission,
}

impl AclBinding {
    /// Creates a binding from the wire's resource type, pattern type, operation and permission type, and its resource
    /// name, principal and host.
    ///
    /// # Errors
    /// The message of `INVALID_REQUEST` (`AclControlManager.validateNewAcl`).
    pub fn from_wire(codes: [i8; 4], [name, principal, host]: [&str; 3]) -> Result<Self, String> {
        let [resource_type, pattern_type, operation, permission] = codes;
        let acl = Self {
            resource_type: ResourceType::from_code(resource_type).ok_or("Invalid resourceType")?,
            pattern_type: PatternType::from_code(pattern_type).ok_or("Invalid patternType")?,
            operation: AclOperation::from_code(operation).ok_or("Invalid operation")?,
            permission: AclPermission::from_code(permission).ok_or("Invalid permissionType")?,
            resource_name: name.to_owned(),
            principal: principal.to_owned(),
            host: host.to_owned(),
        };
        if acl.resource_type == ResourceType::Cluster && name != CLUSTER_NAME {
            return Err(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}"));
        }
        if name.is_empty() {
            return Err("Invalid empty resource name".to_owned());
        }
        if !principal.contains(':') {
            return Err(format!(
                "Could not parse principal from `{principal:.1000}` (no colon is present separating the principal \
                 type from the principal name)"
            ));
        }
        Ok(acl)
    }
}

/// Selects ACLs to describe or to delete. `None` matches every value (`AclBindingFilter`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclFilter {
    /// The type of the resource.
    pub resource_type: Option<ResourceType>,
    /// The type of the pattern.
    pub pattern_type: Option<PatternType>,
    /// Whether `resource_name` also selects the wildcard and the prefixes that apply to it ([`MATCH`]).
    pub matches_patterns: bool,
    /// The name in the pattern.
    pub resource_name: Option<String>,
    /// The principal, compared literally: [`WILDCARD_PRINCIPAL`] selects only the ACLs that name it.
    pub principal: Option<String>,
    /// The host, compared literally.
    pub host: Option<String>,
    /// The operation, compared literally.
    pub operation: Option<AclOperation>,
    /// The permission type.
    pub permission: Option<AclPermission>,
}

impl AclFilter {
    /// Creates a filter from wire fields in the order of [`AclBinding::from_wire`]. Returns `None` for an unknown code.
    pub fn from_wire(codes: [i8; 4], [name, principal, host]: [Option<&str>; 3]) -> Option<Self> {
        fn field<T>(code: i8, parse: fn(i8) -> Option<T>) -> Option<Option<T>> {
            if code == ANY { Some(None) } else { parse(code).map(Some) }
        }
        let [resource_type, pattern_type, operation, permission] = codes;
        let matches_patterns = pattern_type == MATCH;
        Some(Self {
            resource_type: field(resource_type, ResourceType::from_code)?,
            pattern_type: if matches_patterns { None } else { field(pattern_type, PatternType::from_code)? },
            matches_patterns,
            resource_name: name.map(str::to_owned),
            principal: principal.map(str::to_owned),
            host: host.map(str::to_owned),
            operation: field(operation, AclOperation::from_code)?,
            permission: field(permission, AclPermission::from_code)?,
        })
    }

    /// Returns whether the filter selects `acl`.
    pub fn matches(&self, acl: &AclBinding) -> bool {
        fn is<T: PartialEq>(wanted: &Option<T>, value: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == value)
        }
        let matches_name = |name: &String| match (self.matches_patterns, acl.pattern_type) {
            (false, _) => *name == acl.resource_name,
            (true, PatternType::Literal) => *name == acl.resource_name || acl.resource_name == WILDCARD,
            (true, PatternType::Prefixed) => name.starts_with(&acl.resource_name),
        };
        is(&self.resource_type, &acl.resource_type)
            && is(&self.pattern_type, &acl.pattern_type)
            && self.resource_name.as_ref().is_none_or(matches_name)
            && is(&self.principal, &acl.principal)
            && is(&self.host, &acl.host)
            && is(&self.operation, &acl.operation)
            && is(&self.permission, &acl.permission)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_selects_wildcards_and_prefixes_only_with_match() {
        let acls = [(3, "orders"), (3, "*"), (4, "ord"), (4, "orders"), (3, "ord"), (4, "orders-eu")]
            .map(|(pattern, name)| AclBinding::from_wire([2, pattern, 3, 3], [name, "User:a", "*"]).unwrap());
        let selected = |codes, name| {
            let filter = AclFilter::from_wire(codes, [name, None, None]).unwrap();
            (0..acls.len()).filter(|at| filter.matches(&acls[*at])).collect::<Vec<_>>()
        };
        assert_eq!(selected([2, 3, ANY, ANY], Some("orders")), [0]);
        assert_eq!(selected([2, ANY, ANY, ANY], Some("orders")), [0, 3]);
        assert_eq!(selected([2, MATCH, ANY, ANY], Some("orders")), [0, 1, 2, 3]);
        assert_eq!(selected([ANY, 4, ANY, ANY], None), [2, 3, 5]);
        for other in [[3, ANY, ANY, ANY], [ANY, ANY, 2, ANY], [ANY, ANY, ANY, 2]] {
            assert!(selected(other, None).is_empty(), "{other:?}");
        }
        assert_eq!(AclFilter::from_wire([0, ANY, ANY, ANY], [None; 3]), None);
    }

    #[test]
    fn binding_is_rejected_when_kafka_rejects_it() {
        for (codes, texts) in [
            ([ANY, 3, 3, 3], ["a", "User:a", "*"]),
            ([2, MATCH, 3, 3], ["a", "User:a", "*"]),
            ([2, 3, ANY, 3], ["a", "User:a", "*"]),
            ([2, 3, 3, ANY], ["a", "User:a", "*"]),
            ([2, 4, 3, 3], ["", "User:a", "*"]),
            ([4, 3, 7, 3], ["other", "User:a", "*"]),
            ([2, 3, 3, 3], ["a", "alice", "*"]),
        ] {
            assert!(AclBinding::from_wire(codes, texts).is_err(), "{codes:?} {texts:?}");
        }
    }
}
