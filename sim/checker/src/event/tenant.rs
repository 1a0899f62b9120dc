//! The requests of tenants, which are clients whose permissions change, and how brokers respond to them.

use crate::access::{
    Permission, on_cluster,
    requests::{AclNeed, AclSubject, TenantApi},
};
use protocol::{
    acl::{CLUSTER_NAME, ResourceType},
    ids::{BrokerId, Offset, TopicPartition},
};
use runtime::observe::{Digest, Event};
use std::fmt;

/// One request of a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantRequest {
    /// A number that is unique in the run. It appears in the metadata records and offsets that the request writes.
    pub id: u64,
    /// The user that the connection has logged in as.
    pub user: &'static str,
    /// The broker that receives the request.
    pub broker: BrokerId,
    /// What the tenant asks for.
    pub api: &'static TenantApi,
    /// The version of the API.
    pub version: i16,
    /// The topic, if the request names one.
    pub topic: String,
    /// The group, if the request names one.
    pub group: String,
    /// The transactional id, if the request names one.
    pub transactional_id: String,
}

impl TenantRequest {
    /// Returns the name of one of the request's resources.
    pub fn name_of(&self, subject: AclSubject) -> &str {
        match subject {
            AclSubject::Topic | AclSubject::AnyTopic | AclSubject::Replication => &self.topic,
            AclSubject::Group => &self.group,
            AclSubject::TransactionalId => &self.transactional_id,
            AclSubject::Cluster => CLUSTER_NAME,
        }
    }

    /// Returns the permissions of which each one satisfies a need for the resource `name`.
    pub fn satisfying<'a>(&self, (operation, subject): AclNeed, name: &'a str) -> Vec<Permission<'a>> {
        let own = match subject {
            AclSubject::Topic => (operation, ResourceType::Topic, Some(name)),
            AclSubject::Group => (operation, ResourceType::Group, Some(name)),
            AclSubject::TransactionalId => (operation, ResourceType::TransactionalId, Some(name)),
            AclSubject::Cluster => on_cluster(operation),
            AclSubject::AnyTopic => (operation, ResourceType::Topic, None),
            AclSubject::Replication => return Vec::new(),
        };
        self.api.cluster_alternative.map(on_cluster).into_iter().chain([own]).collect()
    }
}

impl fmt::Display for TenantRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} v{}", self.api.api().name, self.version)?;
        if !self.api.variant.is_empty() {
            write!(f, " {}", self.api.variant)?;
        }
        for (_, subject) in self.api.needs {
            write!(f, " '{}'", self.name_of(*subject))?;
        }
        write!(f, " from {} at broker {}", self.user, self.broker)
    }
}

/// What a response reveals about the authorization of its request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TenantReply {
    /// The request succeeded, or failed with an error that only an authorized client may see.
    Allowed,
    /// The request passed the check of its first permission, and failed with an error that may precede the others.
    Admitted,
    /// A fetch returned records up to and including this offset.
    Records(TopicPartition, Offset),
    /// The response lists the resources with these names.
    Listed(Vec<String>),
    /// The response has an authorization error.
    Denied,
    /// There is no response, or its error precedes authorization.
    Unknown,
}

/// The start or the end of a tenant's request. A tenant has one request in flight at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantEvent {
    /// The request that starts or ends.
    pub request: TenantRequest,
    /// `None` if the tenant is about to send the request, on a connection that is already open.
    pub reply: Option<TenantReply>,
}

impl fmt::Display for TenantEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let request = &self.request;
        match &self.reply {
            None => write!(f, "sends {request}"),
            Some(TenantReply::Allowed) => write!(f, "is allowed {request}"),
            Some(TenantReply::Admitted) => write!(f, "is admitted with {request}"),
            Some(TenantReply::Listed(names)) => write!(f, "is shown {names:?} in {request}"),
            Some(TenantReply::Records(_, last)) => write!(f, "receives records up to {last} in {request}"),
            Some(TenantReply::Denied) => write!(f, "is denied {request}"),
            Some(TenantReply::Unknown) => write!(f, "has no result for {request}"),
        }
    }
}

impl Event for TenantEvent {
    fn kind(&self) -> &'static str {
        if self.reply.is_none() { "tenant-sent" } else { "tenant-replied" }
    }

    fn digest(&self, into: &mut Digest) {
        let TenantRequest { id, user, broker, api, version, .. } = &self.request;
        into.u64(*id);
        into.str(user);
        into.i64(i64::from(broker.0));
        into.i64(i64::from(api.key.0));
        into.i64(i64::from(*version));
        for (_, subject) in api.needs {
            into.str(self.request.name_of(*subject));
        }
        match &self.reply {
            None => {}
            Some(TenantReply::Allowed) => into.u64(0),
            Some(TenantReply::Records(tp, last)) => {
                into.u64(1);
                into.i64(i64::from(tp.partition.0));
                into.i64(last.0);
            }
            Some(TenantReply::Denied) => into.u64(2),
            Some(TenantReply::Unknown) => into.u64(3),
            Some(TenantReply::Admitted) => into.u64(4),
            Some(TenantReply::Listed(names)) => {
                into.u64(5);
                for name in names {
                    into.str(name);
                }
            }
        }
    }
}
