//! Events that the simulator itself emits: client operations and faults. They use the same mechanism as broker events,
//! so the trace contains all events in the order in which they occurred.

mod disk;
mod exchange;
mod inspection;
mod mirror;
pub mod observed;
mod operator;
mod promise;
mod tenant;

pub use disk::DiskChange;
pub use exchange::{Entry, Exchange};
pub use history::event::{AcknowledgeReply, ShareAction, ShareClientEvent, ShareDelivery};
pub use history::event::{
    BadBatch, ClientEvent, CommitValue, GroupMember, MemberAction, MemberEvent, NamedPartition, PartitionName,
    RawReply, RawRequest, RecordKey, RecordTag, RejectionCause, TransactionAction, TransactionEvent, TransactionName,
};
pub use inspection::{InspectedDirectory, Inspection, MemoryCounts, segment_base};
pub use mirror::{MIRROR_PREFIX, MOVED_GROUP, MOVED_METADATA, MirrorClaim, MirrorEvent};
pub use operator::OperatorAction;
pub use promise::{DurableRaftState, LogAction, Promise, RaftAction};
pub use runtime::simulation::disk::{DirectoryImage, FileImage};
pub use scenario::Budget;
pub use socket_server::event::{HandlerEvent, IncomingRequest, RequestId};
pub use tenant::{TenantEvent, TenantReply, TenantRequest};

use protocol::{
    api::ApiKey,
    ids::{Offset, TopicPartition},
};
use runtime::observe::{Digest, Event};
use scenario::fault::FaultKind;

/// The lowest node id of a client.
pub const FIRST_CLIENT: i32 = 1001;

/// The id of the first host of a final read, which is above the ids of all other clients.
pub const FIRST_READER: i32 = FIRST_CLIENT + 40_000;

/// The nodes or the link that a fault impairs. Liveness checks take them as unavailable while the fault lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Impairment {
    /// The listed nodes are impaired.
    Nodes(Vec<i32>),
    /// The link between two nodes is impaired. Excluding either node is enough to work around it.
    Link(i32, i32),
    /// The link between two nodes is slower by so many milliseconds.
    Delay(i32, i32, u64),
    /// No message passes these links, which impairs the listed nodes.
    Cut(Vec<i32>, Vec<(i32, i32)>),
    /// New connections between a node and these hosts may be late or fail. Open connections stay.
    Connecting(i32, Vec<i32>),
    /// A node's requests or responses of one API are late.
    Messages(i32, ApiKey),
}

impl Impairment {
    /// Returns the impaired nodes and clients, or the two ends of the link.
    pub fn hosts(&self) -> Vec<i32> {
        match self {
            Self::Nodes(nodes) | Self::Cut(nodes, _) => nodes.clone(),
            Self::Link(one, other) | Self::Delay(one, other, _) => vec![*one, *other],
            Self::Connecting(node, _) | Self::Messages(node, _) => vec![*node],
        }
    }

    /// Returns whether only one link is impaired, and not the hosts at its ends.
    pub fn is_link(&self) -> bool {
        matches!(self, Self::Link(..) | Self::Delay(..))
    }
}

/// An event of the simulated cluster: a fault, an operator action, or a node lifecycle change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterEvent {
    /// The simulated nodes have been created, but none has started yet.
    Built {
        /// The number of controllers.
        controllers: i32,
        /// The fault budget of the run.
        budget: Budget,
        /// `replica.lag.time.max.ms`: how long a lagging follower stays in the ISR.
        replica_lag_ms: u64,
    },
    /// A fault began. The matching `FaultEnded` has the same `id`.
    FaultBegan {
        /// The fault's id, counted from one.
        id: u32,
        /// The fault's kind, which has its effects.
        kind: FaultKind,
        /// A human-readable description of the fault and its target.
        what: String,
        /// The nodes or the link that the fault impairs while it lasts.
        impairs: Impairment,
    },
    /// A fault that an earlier `FaultBegan` reported is no longer active.
    FaultEnded {
        /// The id from the matching `FaultBegan`.
        id: u32,
        /// The same kind as in the matching `FaultBegan`.
        kind: FaultKind,
        /// What happens, for people, unless other events say it.
        what: Option<String>,
    },
    /// An operator action started.
    Operation(OperatorAction),
    /// A node's clocks were set.
    ClockSet {
        /// The node's id in the cluster.
        broker: i32,
        /// How far its wall clock is ahead, in milliseconds.
        offset_ms: i64,
        /// How much too fast its clocks run, in parts per million.
        rate_ppm: i64,
    },
    /// Data on a node's disk was silently corrupted.
    Corrupted {
        /// The node's id in the cluster.
        broker: i32,
        /// The partition whose log is corrupt.
        partition: TopicPartition,
        /// The base offset of the corrupt batch.
        offset: Offset,
    },
    /// A node's process crashed. If `power` is set, its disks may have lost unsynced data.
    Crashed {
        /// The node's id in the cluster.
        broker: i32,
        /// Whether the host lost power, as opposed to a process crash.
        power: bool,
    },
    /// A data disk of a stopped node was replaced with an empty one.
    DiskReplaced {
        /// The node's id in the cluster.
        broker: i32,
    },
    /// A node's disks changed in another way, such as a backup, a restore or a swap.
    DiskChanged {
        /// The node's id in the cluster.
        broker: i32,
        /// The change that was made.
        change: DiskChange,
    },
    /// The future replica of a move between log directories changed. The ledger does not model it.
    FutureLog {
        /// The node's id in the cluster.
        broker: i32,
        /// The change to the future replica.
        event: storage::event::LogEvent,
    },
    /// The controller of a second quorum, which the ledger does not model, applied the registration of a broker.
    JoinedSecondQuorum {
        /// That broker's id.
        broker: i32,
    },
    /// The disks of all controllers were restored from a backup while they were down.
    QuorumRestored {
        /// Metadata records at and after this offset may be lost.
        offset: protocol::ids::MetadataOffset,
    },
    /// A node that is down is permanently lost.
    NodeLost {
        /// The node's id in the cluster.
        broker: i32,
    },
    /// The disks of a broker answer again, after its process has given up on one. The fault lasts until it has exited.
    DisksResumed {
        /// The node's id in the cluster.
        broker: i32,
    },
    /// A node's process exited without being stopped. The next event reports whether that counts as a crash or a clean
    /// shutdown.
    Exited {
        /// The node's id in the cluster.
        broker: i32,
        /// Whether a disk fault or a quorum restore justifies the exit.
        justified: bool,
    },
    /// A node's process shut down cleanly.
    Stopped {
        /// The node's id in the cluster.
        broker: i32,
    },
    /// A node's process started.
    Started {
        /// The node's id in the cluster.
        broker: i32,
    },
    /// A healthy core has not served its clients in time, while the faults outside it stayed in place.
    Stalled {
        /// What has made no progress, and under which faults.
        what: String,
    },
    /// All faults are healed. From here on only liveness is checked.
    Healed,
    /// The cluster has fully recovered.
    Settled,
}

impl Event for ClusterEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::Built { .. } => "built",
            Self::FaultBegan { .. } => "fault-began",
            Self::FaultEnded { .. } => "fault-ended",
            Self::Operation(_) => "operated",
            Self::JoinedSecondQuorum { .. } => "joined-second-quorum",
            Self::QuorumRestored { .. } => "quorum-restored",
            Self::ClockSet { .. } => "clock-set",
            Self::Corrupted { .. } => "corrupted",
            Self::Crashed { .. } => "crashed",
            Self::DiskReplaced { .. } => "disk-replaced",
            Self::DiskChanged { .. } => "disk-changed",
            Self::FutureLog { event, .. } => event.kind(),
            Self::NodeLost { .. } => "node-lost",
            Self::DisksResumed { .. } => "disks-resumed",
            Self::Exited { .. } => "node-exited",
            Self::Stopped { .. } => "stopped",
            Self::Started { .. } => "started",
            Self::Stalled { .. } => "stalled",
            Self::Healed => "healed",
            Self::Settled => "settled",
        }
    }

    fn digest(&self, into: &mut Digest) {
        match self {
            Self::Built { controllers, budget, replica_lag_ms } => {
                into.i64(i64::from(*controllers));
                into.u64(*budget as u64);
                into.u64(*replica_lag_ms);
            }
            Self::FaultBegan { id, kind, impairs, what: _ } => {
                into.u64(u64::from(*id));
                into.str(kind.name());
                let hosts = impairs.hosts();
                if !impairs.is_link() {
                    into.u64(hosts.len() as u64);
                }
                for id in &hosts {
                    into.i64(i64::from(*id));
                }
            }
            Self::FaultEnded { id, kind, what: _ } => {
                into.u64(u64::from(*id));
                into.str(kind.name());
            }
            Self::QuorumRestored { offset } => into.i64(offset.0),
            // The hash covers the operation's requests as network events.
            Self::Operation(_) => {}
            Self::ClockSet { broker, offset_ms, rate_ppm } => {
                for value in [i64::from(*broker), *offset_ms, *rate_ppm] {
                    into.i64(value);
                }
            }
            Self::Corrupted { broker, partition, offset } => {
                into.i64(i64::from(*broker));
                into.bytes(partition.topic_id.0.as_bytes());
                into.i64(i64::from(partition.partition.0));
                into.i64(offset.0);
            }
            Self::Crashed { broker, power } => {
                into.i64(i64::from(*broker));
                into.u64(u64::from(*power));
            }
            Self::DiskChanged { broker, change } => {
                into.i64(i64::from(*broker));
                change.digest(into);
            }
            Self::FutureLog { event, .. } => event.digest(into),
            Self::DiskReplaced { broker }
            | Self::JoinedSecondQuorum { broker }
            | Self::NodeLost { broker }
            | Self::DisksResumed { broker }
            | Self::Exited { broker, .. }
            | Self::Stopped { broker }
            | Self::Started { broker } => into.i64(i64::from(*broker)),
            Self::Stalled { what: _ } | Self::Healed | Self::Settled => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_digest_covers_kind_and_target_but_not_description() {
        let digest = |kind, node, what: &str| {
            let mut digest = Digest::new();
            let impairs = Impairment::Nodes(vec![node]);
            ClusterEvent::FaultBegan { id: 1, kind, what: what.into(), impairs }.digest(&mut digest);
            digest
        };
        assert_eq!(digest(FaultKind::Kill, 1, "kill 1"), digest(FaultKind::Kill, 1, "node 1 is killed"));
        assert_ne!(digest(FaultKind::Kill, 1, ""), digest(FaultKind::Kill, 2, ""));
        assert_ne!(digest(FaultKind::Kill, 1, ""), digest(FaultKind::Pause, 1, ""));
    }
}
