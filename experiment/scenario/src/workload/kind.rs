//! Pure. The kinds of workload, and what their clients have in common.

use super::InternalKind;

/// A pipeline reads all committed records in batches of its own size, and commits offsets in its transactions.
const IGNORED_BY_PIPELINE: [&str; 13] = [
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "check.crcs",
    "enable.auto.commit",
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "isolation.level",
    "max.block.ms",
    "max.partition.fetch.bytes",
    "max.poll.records",
    "share.acknowledgement.mode",
    "share.acquire.mode",
];
/// A consumer without a group always starts at the beginning.
const IGNORED_WITHOUT_GROUP: [&str; 15] = [
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "enable.auto.commit",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "heartbeat.interval.ms",
    "max.poll.interval.ms",
    "partition.assignment.strategy",
    "partitions.watch",
    "partitions.watch.interval.ms",
    "session.timeout.ms",
    "share.acknowledgement.mode",
    "share.acquire.mode",
];
/// A share consumer has no offsets, and its group sets the rest (`ShareConsumerConfig`).
const IGNORED_BY_SHARE_GROUP: [&str; 11] = [
    "auto.commit.interval.ms",
    "auto.offset.reset",
    "enable.auto.commit",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "heartbeat.interval.ms",
    "isolation.level",
    "max.partition.fetch.bytes",
    "partition.assignment.strategy",
    "session.timeout.ms",
];

/// The behaviours that a workload's clients can have. [`super::Workload`] describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkloadKind {
    /// Producers without transactions.
    Produce,
    /// Consumers without a group.
    Consume,
    /// Members of a consumer group.
    Group,
    /// Members of a share group.
    Share,
    /// Transactional producers.
    Transact,
    /// Members of a consumer group that write their output in transactions.
    Pipeline,
    /// A user's own program.
    Service,
    /// Clients that test gregor itself.
    Internal(InternalKind),
}

impl WorkloadKind {
    /// Returns whether this is an admin workload or a tenant. Both stop when the faults end, and are never killed.
    pub fn is_operator(self) -> bool {
        matches!(self, Self::Internal(kind) if kind.is_operator())
    }

    /// Returns whether the clients have a producer.
    pub fn produces(self) -> bool {
        matches!(self, Self::Produce | Self::Transact | Self::Pipeline | Self::Internal(InternalKind::Recreate))
    }

    /// Returns whether the clients have a consumer.
    pub fn consumes(self) -> bool {
        matches!(
            self,
            Self::Consume | Self::Internal(InternalKind::Reread) | Self::Group | Self::Pipeline | Self::Share
        )
    }

    /// Returns whether the clients are members of a consumer group or of a share group.
    pub fn joins_group(self) -> bool {
        self.joins_consumer_group() || self == Self::Share
    }

    /// Returns whether the clients are members of a consumer group.
    pub fn joins_consumer_group(self) -> bool {
        matches!(self, Self::Group | Self::Pipeline)
    }

    /// Returns whether `client-restart` can stop such a client.
    pub fn stops_gracefully(self) -> bool {
        matches!(self, Self::Produce | Self::Consume | Self::Group | Self::Share)
    }

    /// Returns what a report calls such a client.
    pub fn role(self) -> &'static str {
        match self {
            Self::Produce | Self::Transact => "producer",
            Self::Consume | Self::Internal(InternalKind::Reread) | Self::Group | Self::Share => "consumer",
            Self::Pipeline => "pipeline",
            Self::Service => "service",
            Self::Internal(InternalKind::Raw) => "raw client",
            Self::Internal(InternalKind::Tenant) => "tenant",
            Self::Internal(InternalKind::Mirror) => "copier",
            Self::Internal(_) => "admin",
        }
    }

    pub(crate) fn ignored_settings(self) -> &'static [&'static str] {
        match self {
            Self::Transact => &["max.block.ms"],
            Self::Pipeline => &IGNORED_BY_PIPELINE,
            Self::Consume | Self::Internal(InternalKind::Reread) => &IGNORED_WITHOUT_GROUP,
            Self::Group => &["share.acknowledgement.mode", "share.acquire.mode"],
            Self::Share => &IGNORED_BY_SHARE_GROUP,
            _ => &[],
        }
    }
}
