//! Pure. The workloads that exist to test gregor itself. `sim/src/workloads` has a file for each.

use super::{
    ClientSettings,
    produce::{default_rate, is_default_rate},
};
use crate::{is_one, one};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Clients that do what no ordinary application does, or that administer the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields, extend("x-internal" = true))]
pub struct InternalWorkload {
    /// The behaviour of the clients.
    pub kind: InternalKind,
    /// The topic that the clients use.
    pub topic: String,
    /// The number of clients. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// The records or requests per second that each client sends, if its kind keeps a pace. The default is 20.
    #[serde(default = "default_rate", skip_serializing_if = "is_default_rate")]
    pub rate_per_s: u32,
    /// The library of the clients, and its configuration.
    #[serde(flatten)]
    pub settings: ClientSettings,
}

impl InternalWorkload {
    /// Returns one client with the default behaviour of its kind.
    pub fn new(kind: InternalKind, topic: &str) -> Self {
        Self { kind, topic: topic.into(), clients: 1, rate_per_s: default_rate(), settings: ClientSettings::default() }
    }

    /// Returns the group of a `streams` workload, with which the names of its internal topics start.
    pub fn streams_group(&self) -> String {
        format!("streams-of-{}", self.topic)
    }
}

/// The behaviours that test gregor itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(extend("x-internal" = true))]
pub enum InternalKind {
    /// Repeatedly consumes the whole topic from the beginning.
    Reread,
    /// Misbehaves on purpose: sends malformed or incomplete requests, and leaves responses unread.
    Raw,
    /// Retries old batches of idempotent producers, sends outdated producer epochs and markers, and describes
    /// producers. If the topic sets `max.message.bytes`, it also changes the topic's limits and exceeds them.
    Resend,
    /// Copies the topic and its groups as `gregor mirror` does, to names that start with `copy-`, and promotes the
    /// copy.
    Mirror,
    /// Repeatedly deletes and recreates the topic, and produces to it while it exists.
    Recreate,
    /// Reassigns the topic's partitions, cancels reassignments, and requests preferred leader elections.
    Reassign,
    /// Changes the topic's `min.insync.replicas`.
    Reconfigure,
    /// Deletes the topic's oldest records.
    DeleteRecords,
    /// Adds partitions to the topic, one at a time.
    Grow,
    /// Throttles the topic's replication from time to time.
    Throttle,
    /// Requests changes of voters, reassignments and elections that the controller has to refuse.
    InvalidAdmin,
    /// Sets, deletes, appends to and replaces some of the topic's configs, also with invalid values or only to validate.
    Tune,
    /// Commits offsets without joining a group, in every version of OffsetCommit, and fetches them.
    Commit,
    /// Joins a group with any protocol, and commits, fetches and deletes its offsets, often with an outdated identity
    /// or that of another member. It changes one field of its subscription or one timeout at a time, and at times stalls.
    Impostor,
    /// Lists and describes groups and transactions, and looks up offsets and leader epochs, as a monitoring tool does.
    Inspect,
    /// Asks all replicas of the topic for offsets of every kind, for the ends of leader epochs, and for records at
    /// arbitrary offsets.
    Lookup,
    /// Asks random brokers to describe the cluster, its topics and their configs.
    Describe,
    /// Reads, joins groups and ends transactions as a careless client library might. It goes to any broker that a
    /// response names, may never give up its partitions, retries without a backoff, and sends outdated epochs.
    Minimal,
    /// Is a process of a careless Kafka Streams application in the group `streams-of-TOPIC` (KIP-1071). It reads no
    /// records.
    Streams,
    /// Sends the requests of transactional producers in any order, with earlier producer epochs too, and repeats old
    /// ones. Its transactions include partitions of the topic, but have no records.
    Zombie,
    /// In a secured cluster, sends requests of many kinds as users whose permissions change.
    Tenant,
    /// In a secured cluster, keeps granting and revoking the permissions of the `tenant` workload, and deletes and
    /// recreates one of its users.
    Acls,
    /// In a secured cluster, sets and removes quotas. `rate_per_s` is the rate that clients must still reach.
    Quotas,
}

impl InternalKind {
    pub(super) fn is_operator(self) -> bool {
        match self {
            Self::Reread | Self::Raw | Self::Lookup | Self::Describe | Self::Mirror => false,
            Self::Tenant | Self::Acls | Self::Quotas | Self::InvalidAdmin | Self::Resend | Self::Streams => true,
            Self::Commit | Self::Impostor | Self::Inspect | Self::Minimal | Self::Zombie => true,
            Self::Recreate | Self::Reassign | Self::Reconfigure | Self::DeleteRecords => true,
            Self::Grow | Self::Throttle | Self::Tune => true,
        }
    }

    /// Returns whether the clients follow [`InternalWorkload::rate_per_s`].
    pub(crate) fn keeps_pace(self) -> bool {
        match self {
            Self::Recreate | Self::Tenant | Self::Quotas | Self::Commit | Self::Inspect | Self::Lookup => true,
            Self::Describe | Self::InvalidAdmin | Self::Resend | Self::Minimal | Self::Impostor => true,
            Self::Streams | Self::Zombie | Self::Tune => true,
            Self::Reread | Self::Raw | Self::Mirror | Self::Acls => false,
            Self::Reassign | Self::Reconfigure | Self::DeleteRecords | Self::Grow | Self::Throttle => false,
        }
    }
}
