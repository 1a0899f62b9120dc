//! Pure. Secured scenarios: their server properties, and the ACLs with which they start. The simulated network has no
//! TLS, and nodes connect to each other as anonymous super users.

use super::{ClusterSpec, Scenario, WorkloadKind};
use crate::{
    access::{ADMIN, APPLICATION, PASSWORD, SCRAM_TENANT, SUPER_TENANT, TENANTS, allow, client_address},
    world::VERSION_LIMIT,
};
use protocol::acl::{AclBinding, AclOperation, ResourceType, WILDCARD};
use std::net::IpAddr;

/// The name of a secured cluster's listener for clients.
pub const SECURED_LISTENER: &str = "CLIENTS";
/// The server property that opens the resources without ACLs to all users.
pub const OPEN_PROPERTY: &str = "allow.everyone.if.no.acl.found";

impl ClusterSpec {
    /// Returns the server properties that [`Self::secured`] stands for.
    pub fn security_properties(&self) -> Vec<(&'static str, String)> {
        if !self.secured {
            return Vec::new();
        }
        let users = TENANTS.into_iter().filter(|user| *user != SCRAM_TENANT).chain([ADMIN, APPLICATION]);
        let users: String = users.map(|user| format!(" user_{user}=\"{PASSWORD}\"")).collect();
        let protocols = format!("{SECURED_LISTENER}:SASL_PLAINTEXT,REPLICATION:PLAINTEXT,CONTROLLER:PLAINTEXT");
        vec![
            ("listener.security.protocol.map", protocols),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256".to_owned()),
            ("listener.name.clients.plain.sasl.jaas.config", format!("PlainLoginModule required{users};")),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned()),
            ("super.users", format!("User:ANONYMOUS;User:{ADMIN};User:{SUPER_TENANT}")),
            // A short burst lets quotas throttle within a run.
            ("quota.window.num", "2".to_owned()),
        ]
    }

    /// Returns the value of [`OPEN_PROPERTY`].
    pub fn allows_unprotected(&self) -> bool {
        self.properties.get(OPEN_PROPERTY).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

impl Scenario {
    /// Returns the ACLs that allow producers and consumers everything on the scenario's topics.
    pub fn application_acls(&self) -> Vec<AclBinding> {
        let topics = self.topics.iter().map(|topic| (ResourceType::Topic, topic.name.as_str()));
        let resources = topics.chain([(ResourceType::Group, WILDCARD), (ResourceType::TransactionalId, WILDCARD)]);
        resources.map(|(kind, name)| allow(APPLICATION, AclOperation::All, kind, name)).collect()
    }

    /// Returns the addresses of the tenants' hosts. Client 0 creates the topics.
    pub fn tenant_addresses(&self) -> Vec<IpAddr> {
        let kinds = self.workloads.iter().flat_map(|workload| (0..workload.clients).map(|_| workload.kind));
        (1..).zip(kinds).filter(|(_, kind)| *kind == WorkloadKind::Tenant).map(|(nth, _)| client_address(nth)).collect()
    }

    /// Returns whether the metadata log can hold ACLs from the start, and never loses them.
    pub fn can_keep_acls(&self) -> bool {
        !self.cluster.property_names().contains(VERSION_LIMIT)
            && self.timeline.iter().all(|step| step.fault.as_deref() != Some("restore-quorum"))
    }

    pub(super) fn check_security(&self) -> Result<(), String> {
        use WorkloadKind::{Acls, Quotas, Tenant};
        if !self.cluster.secured {
            return match self.workloads.iter().any(|workload| matches!(workload.kind, Tenant | Acls | Quotas)) {
                true => {
                    Err("'tenant', 'acls' and 'quotas' workloads need users: write secured = true in [cluster]".into())
                }
                false => Ok(()),
            };
        }
        if !self.can_keep_acls() {
            return Err(format!("a secured cluster needs its ACLs: remove 'restore-quorum' and {VERSION_LIMIT}"));
        }
        if self.cluster.node_properties.values().any(|own| own.contains_key(OPEN_PROPERTY)) {
            return Err(format!("all nodes must agree on {OPEN_PROPERTY}: move it to [cluster.properties]"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_rejects_tenant_without_secured_cluster() {
        let text =
            "title = 't'\nlasts = '1s'\ntopic = [{ name = 'a' }]\nworkload = [{ kind = 'tenant', topic = 'a' }]\n";
        assert!(Scenario::parse(text).unwrap_err().contains("secured = true"));
        let secured = Scenario::parse(&format!("{text}cluster.secured = true")).unwrap();
        assert_eq!(secured.tenant_addresses(), [client_address(1)]);
    }
}
