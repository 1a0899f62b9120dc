//! Pure. The users of a secured scenario, and the reference model of authorization.
//!
//! The model scans a list of ACLs, as the documentation of Kafka's `StandardAuthorizer` describes the rules. It shares
//! no logic with the broker's authorizer or its index.

pub mod requests;

use collections::SortedSet;
use protocol::acl::{AclBinding, AclOperation, AclPermission, CLUSTER_NAME, PatternType, ResourceType};
use std::net::IpAddr;

/// The super user that creates the topics, runs the admin workloads, and reads all records at the end.
pub const ADMIN: &str = "admin";
/// The user of producers, consumers, the `inspect` workload and programs under test. Its permissions never change.
pub const APPLICATION: &str = "app";
/// The tenant that logs in with SCRAM, and that an `acls` workload creates and deletes. Other users log in with PLAIN.
pub const SCRAM_TENANT: &str = "carol";
/// The tenant that is a super user.
pub const SUPER_TENANT: &str = "root";
/// The user of connections without authentication. Only nodes have them, so it is a super user.
const ANONYMOUS: &str = "ANONYMOUS";
/// The users of `tenant` workloads.
pub const TENANTS: [&str; 4] = ["alice", "bob", SCRAM_TENANT, SUPER_TENANT];
/// The password of every user.
pub const PASSWORD: &str = "secret";

/// Returns the address of the client host with this number, counted from 0.
pub fn client_address(number: i32) -> IpAddr {
    IpAddr::from([10, 1, (number / 200) as u8, (number % 200 + 1) as u8])
}

/// An operation on a resource. A topic without a name stands for at least one topic, of any name (KIP-679).
pub type Permission<'a> = (AclOperation, ResourceType, Option<&'a str>);

/// Returns the permission for an operation on the cluster.
pub fn on_cluster(operation: AclOperation) -> Permission<'static> {
    (operation, ResourceType::Cluster, Some(CLUSTER_NAME))
}

/// The ACLs and SCRAM users at one offset of the metadata log.
#[derive(Clone, Debug, Default)]
pub struct AccessRules {
    /// Every ACL that has been created and not deleted.
    pub acls: SortedSet<AclBinding>,
    /// The names of the users with a SCRAM credential.
    pub scram_users: SortedSet<String>,
    /// `allow.everyone.if.no.acl.found`
    pub allows_unprotected: bool,
}

impl AccessRules {
    /// Returns whether the user may have a session.
    pub fn has_user(&self, user: &str) -> bool {
        user != SCRAM_TENANT || self.scram_users.contains(user)
    }

    /// Returns whether `user`, connected from `host`, has a permission.
    pub fn allows(&self, user: &str, host: IpAddr, (operation, kind, name): Permission<'_>) -> bool {
        if [ADMIN, SUPER_TENANT, ANONYMOUS].contains(&user) {
            return true;
        }
        let Some(name) = name else {
            let names = self.representative_names();
            return names.iter().any(|name| self.allows(user, host, (operation, kind, Some(name))));
        };

        let principal = format!("User:{user}");
        let host = host.to_string();
        let mut is_protected = false;
        let mut is_allowed = false;
        for acl in &self.acls {
            if acl.resource_type != kind || !has_resource(acl, name) {
                continue;
            }
            is_protected = true;

            let names_user = acl.principal == principal || acl.principal == "User:*";
            let names_host = acl.host == host || acl.host == "*";
            if !names_user || !names_host {
                continue;
            }
            let names_operation = acl.operation == operation || acl.operation == AclOperation::All;
            if acl.permission == AclPermission::Deny && names_operation {
                return false;
            }
            if acl.permission == AclPermission::Allow {
                is_allowed |= names_operation || implying(operation).contains(&acl.operation);
            }
        }
        is_allowed || self.allows_unprotected && !is_protected
    }

    /// Every topic is treated like one of these: a name in an ACL, a continuation of one, or an unrelated name.
    fn representative_names(&self) -> Vec<String> {
        let mut names = vec!["?".to_owned()];
        for acl in &self.acls {
            names.push(acl.resource_name.clone());
            names.push(format!("{}?", acl.resource_name));
        }
        names
    }
}

fn has_resource(acl: &AclBinding, name: &str) -> bool {
    match acl.pattern_type {
        PatternType::Literal => acl.resource_name == name || acl.resource_name == "*",
        PatternType::Prefixed => name.starts_with(&acl.resource_name),
    }
}

/// Returns the operations whose ALLOW also allows `operation`.
fn implying(operation: AclOperation) -> &'static [AclOperation] {
    use AclOperation::*;
    match operation {
        Describe => &[Read, Write, Delete, Alter],
        DescribeConfigs => &[AlterConfigs],
        _ => &[],
    }
}

/// Returns the ACL that allows `user` an operation on one resource, from every host.
pub fn allow(user: &str, operation: AclOperation, resource_type: ResourceType, name: &str) -> AclBinding {
    AclBinding {
        resource_type,
        pattern_type: PatternType::Literal,
        resource_name: name.to_owned(),
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation,
        permission: AclPermission::Allow,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use AclOperation::*;

    fn allows(acls: &[AclBinding], operation: AclOperation, topic: Option<&str>) -> bool {
        let rules = AccessRules { acls: acls.iter().cloned().collect(), ..AccessRules::default() };
        rules.allows("alice", client_address(0), (operation, ResourceType::Topic, topic))
    }

    #[test]
    fn model_implies_describe_only_from_allow_and_prefers_deny() {
        let write = allow("alice", Write, ResourceType::Topic, "orders");
        let deny = AclBinding { permission: AclPermission::Deny, ..write.clone() };
        let prefix = AclBinding { pattern_type: PatternType::Prefixed, ..write.clone() };
        let elsewhere = AclBinding { host: "10.9.9.9".into(), ..write.clone() };
        assert!(allows(&[write.clone(), deny.clone()], Describe, Some("orders")));
        assert!(!allows(&[write.clone(), deny.clone()], Write, Some("orders")));
        assert!(!allows(&[write, deny.clone()], Write, None));
        assert!(allows(&[prefix, deny], Write, None));
        assert!(!allows(&[elsewhere], Write, Some("orders")));
    }
}
