//! Drains and rebalances brokers. It sends only ordinary admin requests.
//!
//! A [`PlacementSurvey`] of the cluster yields a plan, which the [`ReplicaMover`] carries out under a
//! [`ReplicationThrottle`].

mod mover;
mod plan;
mod retry;
mod survey;
mod throttle;

pub use mover::ReplicaMover;
pub use plan::{PartitionMove, PlanScope, ReplicaAssignment, TooFewBrokers};
pub use survey::{DescribedPartitions, PlacementGoal, PlacementSurvey, Reassignments};
pub use throttle::{ReplicationThrottle, ThrottleRate, parse_rate};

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
