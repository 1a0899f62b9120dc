//! Pure. Secured scenarios: their validation, and the ACLs with which they start. The simulated network has no
//! TLS, and nodes connect to each other as anonymous super users.

use super::{Scenario, WorkloadKind};
use crate::{
    access::{APPLICATION, allow, client_address},
    world::{VERSION_LIMIT, spec::OPEN_PROPERTY},
};
use protocol::acl::{AclBinding, AclOperation, ResourceType, WILDCARD};
use std::net::IpAddr;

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
