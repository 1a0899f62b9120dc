//! The requests of tenants, which are clients whose permissions change, and how brokers respond to them.

use crate::access::{Permission, on_cluster};
use protocol::{
    acl::{AclOperation, ResourceType},
    ids::{BrokerId, Offset, TopicPartition},
};
use runtime::observe::{Digest, Event};
use std::fmt;

/// The kinds of requests that tenants send. Together they need every operation that clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantApi {
    /// Writes one tagged record.
    Produce,
    /// Reads records, or waits for them.
    Fetch,
    /// An incremental fetch that names no topic, in the session of the preceding fetch.
    SessionFetch,
    /// A fetch with the replica id of a broker.
    FollowerFetch,
    /// Requests the high watermark.
    ListOffsets,
    /// Requests the metadata of one topic.
    Metadata,
    /// Requests the configs of a topic.
    DescribeConfigs,
    /// Sets a topic config to the request's id.
    AlterConfigs,
    /// Deletes the records below offset 0.
    DeleteRecords,
    /// Validates the creation of a topic.
    CreateTopics,
    /// Validates new partitions.
    CreatePartitions,
    /// Requests a producer id without a transactional id.
    InitProducerId,
    /// A heartbeat of a group member that does not exist.
    Heartbeat,
    /// Describes a group that does not exist.
    DescribeGroups,
    /// Deletes a group that does not exist.
    DeleteGroups,
    /// Describes a transactional id that does not exist.
    DescribeTransactions,
    /// Lists the ACLs.
    DescribeAcls,
    /// Creates an ACL whose resource name is the request's id.
    CreateAcls,
    /// Sets a quota for the user whose name is the request's id.
    AlterClientQuotas,
}

impl TenantApi {
    /// Returns whether the active controller authorizes the request, instead of the broker.
    pub fn is_forwarded(self) -> bool {
        use TenantApi::*;
        matches!(self, AlterConfigs | CreateTopics | CreatePartitions | CreateAcls | AlterClientQuotas)
    }
}

/// One request of a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantRequest {
    /// A number that is unique in the run. It appears in every metadata record that the request causes.
    pub id: u64,
    /// The user that the connection has logged in as.
    pub user: &'static str,
    /// The broker that receives the request.
    pub broker: BrokerId,
    /// What the tenant asks for.
    pub api: TenantApi,
    /// The name of the topic, group or transactional id.
    pub resource: String,
}

impl TenantRequest {
    /// Returns the permissions of which the request needs one ("Operations and Resources on Protocols" in Kafka's
    /// documentation).
    pub fn needs(&self) -> Vec<Permission<'_>> {
        use {AclOperation::*, ResourceType::*};
        let on = |operation, kind| (operation, kind, Some(self.resource.as_str()));
        match self.api {
            TenantApi::Produce => vec![on(Write, Topic)],
            TenantApi::Fetch | TenantApi::SessionFetch => vec![on(Read, Topic)],
            // Only the cluster secret makes a connection a broker's.
            TenantApi::FollowerFetch => Vec::new(),
            TenantApi::ListOffsets | TenantApi::Metadata => vec![on(Describe, Topic)],
            TenantApi::DescribeConfigs => vec![on(DescribeConfigs, Topic)],
            TenantApi::AlterConfigs => vec![on(AlterConfigs, Topic)],
            TenantApi::DeleteRecords => vec![on(Delete, Topic)],
            TenantApi::CreateTopics => vec![on(Create, Topic), on_cluster(Create)],
            TenantApi::CreatePartitions => vec![on(Alter, Topic)],
            TenantApi::InitProducerId => vec![(Write, Topic, None), on_cluster(IdempotentWrite)],
            TenantApi::Heartbeat => vec![on(Read, Group)],
            TenantApi::DescribeGroups => vec![on(Describe, Group)],
            TenantApi::DeleteGroups => vec![on(Delete, Group)],
            TenantApi::DescribeTransactions => vec![on(Describe, TransactionalId)],
            TenantApi::DescribeAcls => vec![on_cluster(Describe)],
            TenantApi::CreateAcls => vec![on_cluster(Alter)],
            TenantApi::AlterClientQuotas => vec![on_cluster(AlterConfigs)],
        }
    }
}

impl fmt::Display for TenantRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {} for '{}' at broker {}", self.api, self.user, self.resource, self.broker)
    }
}

/// What a response reveals about the authorization of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantReply {
    /// The request succeeded, or failed with an error that only an authorized client may see.
    Allowed,
    /// A fetch returned records up to and including this offset.
    Records(TopicPartition, Offset),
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
        match self.reply {
            None => write!(f, "sends {request}"),
            Some(TenantReply::Allowed) => write!(f, "is allowed {request}"),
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
        let TenantRequest { id, user, broker, api, resource } = &self.request;
        into.u64(*id);
        into.str(user);
        into.i64(i64::from(broker.0));
        into.u64(*api as u64);
        into.str(resource);
        match self.reply {
            None => {}
            Some(TenantReply::Allowed) => into.u64(0),
            Some(TenantReply::Records(tp, last)) => {
                into.u64(1);
                into.i64(i64::from(tp.partition.0));
                into.i64(last.0);
            }
            Some(TenantReply::Denied) => into.u64(2),
            Some(TenantReply::Unknown) => into.u64(3),
        }
    }
}
