//! Drains and rebalances brokers, reassigns partitions and changes replication factors. It sends only ordinary admin
//! requests.
//!
//! A [`PlacementSurvey`] of the cluster yields a plan, which the [`ReplicaMover`] carries out under a
//! [`ReplicationThrottle`].

mod goal;
mod min_isr;
mod mover;
mod plan;
mod retry;
mod survey;
mod throttle;

pub use goal::PlacementGoal;
pub use min_isr::MinIsr;
pub use mover::ReplicaMover;
pub use plan::{PartitionMove, PlanScope, ReplicaAssignment, TooFewBrokers, plan};
pub use survey::{DescribedPartitions, PlacementSurvey, Reassignments};
pub use throttle::{RATE_KEYS, REPLICA_KEYS, ReplicationThrottle, ThrottleRate, parse_rate, replica_lists};

use crate::shell;
use client::{BrokerId, ClientError, PartitionName, admin::Admin, cluster::Cluster};
use protocol::wording::{comma_list, counted};
use tracing::Level;

/// The clients of a cluster whose replicas move, and the operator who watches.
pub struct PlacementSession {
    /// The metadata and the connections.
    pub cluster: Cluster,
    /// An admin client of that cluster.
    pub admin: Admin,
    /// Shows the operator a line of progress or a warning.
    pub announce: fn(Level, &str),
}

impl PlacementSession {
    /// Announces what the work waits for, unless that is the same as `last`.
    fn announce_wait(&self, last: &mut Option<String>, cause: String) {
        if last.as_ref() != Some(&cause) {
            (self.announce)(Level::WARN, &format!("waiting: {cause}"));
            *last = Some(cause);
        }
    }
}

/// Why replicas cannot be placed as requested.
#[derive(Debug, thiserror::Error)]
pub enum PlacementError {
    /// The cluster refuses a request.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Too few brokers would remain.
    #[error(transparent)]
    TooFewBrokers(#[from] TooFewBrokers),
    /// An id is not that of a broker.
    #[error("there is no broker {id}: the brokers are {}", comma_list(.known))]
    NoSuchBroker {
        /// The id.
        id: BrokerId,
        /// The registered brokers.
        known: Vec<BrokerId>,
    },
    /// A broker that is to keep its replicas is down, so a reassignment would wait for it.
    #[error(
        "broker {id} is down and has {}: start it, or replace them with `gregor broker drain {}`",
        counted(*.replicas, "replica"),
        .drain.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    )]
    BrokerDown {
        /// The broker.
        id: BrokerId,
        /// The number of its replicas.
        replicas: usize,
        /// The brokers of the goal, and this one.
        drain: Vec<BrokerId>,
    },
    /// A broker that is to keep its replicas is cordoned.
    #[error(
        "broker {0} is cordoned and has replicas: name it in `gregor broker drain`, or clear its cordoned.log.dirs"
    )]
    Cordoned(BrokerId),
    /// A partition is to move to a broker that is down.
    #[error("broker {0} is down, so the reassignment would not complete: start it, or choose another broker")]
    TargetDown(BrokerId),
    /// The topic or the partition of the goal is not in the metadata.
    #[error("{0} does not exist, or you may not describe it")]
    Missing(String),
    /// The live brokers cannot hold that many replicas.
    #[error("invalid replication factor {factor}: write a number from 1 to {brokers}, the number of live brokers")]
    InvalidFactor {
        /// The requested factor.
        factor: usize,
        /// The number of live brokers.
        brokers: usize,
    },
    /// The new replicas of a partition repeat a broker, or are not as many as the old ones.
    #[error(
        "{tp} has {}: name as many different brokers, or first run `{}`",
        counted(*.factor, "replica"),
        shell::command("topic alter", &.tp.topic, &["--replicas", "COUNT"], &[])
    )]
    WrongReplicaCount {
        /// The partition.
        tp: PartitionName,
        /// Its replication factor.
        factor: usize,
    },
    /// A partition would have to keep a replica that is not in sync.
    #[error(
        "{tp} has {} in sync, and this change needs {needed}: start or drain the other brokers, or let them catch up",
        counted(*.in_sync, "replica")
    )]
    OutOfSync {
        /// The partition.
        tp: PartitionName,
        /// The number of its live replicas in the ISR.
        in_sync: usize,
        /// The number of replicas that it would keep.
        needed: usize,
    },
    /// A partition is on its way to other replicas than those of the goal.
    #[error("{0} is being reassigned: wait for that, or run `{cancel}`", cancel = shell::command("reassignment cancel", &.0.topic, &[], &[]))]
    AlreadyMoving(PartitionName),
    /// Another client has ended a reassignment of this run.
    #[error("the reassignment of {0} was cancelled")]
    Cancelled(PartitionName),
    /// A broker may have a replica of a topic that ACLs hide.
    #[error("broker {id} may have a replica of {tp}, which the metadata omits: check that you may describe all topics")]
    HiddenReplica {
        /// The broker.
        id: BrokerId,
        /// The partition.
        tp: PartitionName,
    },
    /// Partitions were still to move after the last plan.
    #[error("{} did not move: {cause}", counted(*.partitions, "partition"))]
    Unfinished {
        /// Their number.
        partitions: usize,
        /// Why one of them did not.
        cause: String,
    },
}
