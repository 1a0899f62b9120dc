//! Pure. An event with its time and node, in the form that invariants and the timeline receive.

use crate::event::{ClientEvent, ClusterEvent, Exchange, MemberEvent, TenantEvent, TransactionEvent};
use broker_event::{ReplicaEvent, TransactionEvent as CoordinatorEvent};
use metadata::event::ControllerEvent;
use protocol::ids::{BrokerId, TopicPartition};
use storage::event::LogEvent;

/// A reference to an event of any type that invariants check.
#[derive(Clone, Copy, Debug)]
pub enum AnyEvent<'a> {
    /// An event from a log.
    Log(&'a LogEvent),
    /// An event from a broker.
    Replica(&'a ReplicaEvent),
    /// An event from a transaction coordinator. It counts as a broker's event.
    Coordinator(&'a CoordinatorEvent),
    /// An event from a controller.
    Controller(&'a ControllerEvent),
    /// A client's request or its result.
    Client(&'a ClientEvent),
    /// An action of a group member, or a response that it received.
    Member(&'a MemberEvent),
    /// An operation of a transactional client, or its result.
    Transaction(&'a TransactionEvent),
    /// A request of a tenant, or its result.
    Tenant(&'a TenantEvent),
    /// A request of a well-behaved client, or its response.
    Exchange(&'a Exchange),
    /// An action of the simulator, such as a fault.
    Simulator(&'a ClusterEvent),
}

/// An event together with when and where it happened.
#[derive(Clone, Copy, Debug)]
pub struct ObservedEvent<'a> {
    /// The virtual time since the start of the run, in nanoseconds.
    pub at: u64,
    /// The event's sequence number in the run.
    pub ordinal: u64,
    /// The node or client host that emitted the event. It has no meaning for simulator events.
    pub broker: BrokerId,
    /// The event itself.
    pub event: AnyEvent<'a>,
}

/// A bit set of event kinds. Most invariants check only a few kinds, and a few kinds account for most events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventKinds(u16);

impl EventKinds {
    /// The empty set.
    pub const NONE: Self = Self(0);
    /// Events of the storage layer, such as appends, flushes and truncations.
    pub const LOG: Self = Self(1);
    /// Broker events other than [`Self::FETCHES`].
    pub const REPLICA: Self = Self(1 << 1);
    /// Follower fetches, which outnumber all other broker events.
    pub const FETCHES: Self = Self(1 << 2);
    /// Events that controllers emit, such as applied metadata records.
    pub const CONTROLLER: Self = Self(1 << 3);
    /// Client requests and their results.
    pub const CLIENT: Self = Self(1 << 4);
    /// Group member events.
    pub const MEMBER: Self = Self(1 << 5);
    /// Faults, operator actions and node lifecycle changes.
    pub const SIMULATOR: Self = Self(1 << 6);
    /// Operations of transactional clients.
    pub const TRANSACTION: Self = Self(1 << 7);
    /// Requests of tenants and their results.
    pub const TENANT: Self = Self(1 << 8);
    /// Requests of well-behaved clients, and their responses.
    pub const EXCHANGE: Self = Self(1 << 9);
    /// The number of kinds.
    pub const COUNT: usize = 10;
    /// Each single kind, in bit order.
    pub const EACH: [Self; Self::COUNT] = [
        Self::LOG,
        Self::REPLICA,
        Self::FETCHES,
        Self::CONTROLLER,
        Self::CLIENT,
        Self::MEMBER,
        Self::SIMULATOR,
        Self::TRANSACTION,
        Self::TENANT,
        Self::EXCHANGE,
    ];
    /// The set of all kinds.
    pub const ALL: Self = Self(u16::MAX);

    /// Returns whether the set contains `kind`.
    pub fn contains(self, kind: Self) -> bool {
        self.0 & kind.0 != 0
    }

    /// Returns the index of a single kind in [`Self::EACH`].
    pub fn index(self) -> usize {
        self.0.trailing_zeros() as usize
    }
}

impl std::ops::BitOr for EventKinds {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl AnyEvent<'_> {
    /// Returns the partition that an event of a log, a replica or a coordinator concerns.
    pub fn replica_partition(&self) -> Option<TopicPartition> {
        match self {
            Self::Log(
                LogEvent::Opened { partition, .. }
                | LogEvent::Missing { partition, .. }
                | LogEvent::Recovered { partition, .. }
                | LogEvent::Appended { partition, .. }
                | LogEvent::Truncated { partition, .. }
                | LogEvent::Emptying { partition, .. }
                | LogEvent::Restarted { partition, .. }
                | LogEvent::Synced { partition, .. }
                | LogEvent::Failed { partition, .. }
                | LogEvent::StartAdvanced { partition, .. }
                | LogEvent::Cleaned { partition, .. }
                | LogEvent::Deleted { partition, .. }
                | LogEvent::Epochs { partition, .. },
            )
            | Self::Replica(
                ReplicaEvent::BecameLeader { partition, .. }
                | ReplicaEvent::BecameFollower { partition, .. }
                | ReplicaEvent::HighWatermark { partition, .. }
                | ReplicaEvent::FollowerFetched { partition, .. }
                | ReplicaEvent::IsrProposed { partition, .. }
                | ReplicaEvent::IsrCommitted { partition, .. }
                | ReplicaEvent::ProduceDelayed { partition, .. }
                | ReplicaEvent::ProduceDelayEnded { partition, .. }
                | ReplicaEvent::Acknowledged { partition, .. }
                | ReplicaEvent::OutOfRange { partition, .. }
                | ReplicaEvent::FollowerServed { partition, .. }
                | ReplicaEvent::ReadCommitted { partition, .. }
                | ReplicaEvent::Diverged { partition, .. }
                | ReplicaEvent::Quarantined { partition, .. }
                | ReplicaEvent::Directory { partition, .. }
                | ReplicaEvent::CorruptionFound { partition, .. }
                | ReplicaEvent::CorruptBatch { partition, .. }
                | ReplicaEvent::CoordinatorLoaded { partition, .. }
                | ReplicaEvent::GroupsWritten { partition, .. }
                | ReplicaEvent::GroupOffsets { partition, .. }
                | ReplicaEvent::Stopped { partition, .. },
            )
            | Self::Coordinator(
                CoordinatorEvent::Loaded { partition, .. } | CoordinatorEvent::Written { partition, .. },
            ) => Some(*partition),
            _ => None,
        }
    }

    /// Returns the kind of this event.
    pub fn kind(&self) -> EventKinds {
        match self {
            Self::Log(_) => EventKinds::LOG,
            Self::Replica(ReplicaEvent::FollowerFetched { .. }) => EventKinds::FETCHES,
            Self::Replica(_) | Self::Coordinator(_) => EventKinds::REPLICA,
            Self::Controller(_) => EventKinds::CONTROLLER,
            Self::Client(_) => EventKinds::CLIENT,
            Self::Member(_) => EventKinds::MEMBER,
            Self::Transaction(_) => EventKinds::TRANSACTION,
            Self::Tenant(_) => EventKinds::TENANT,
            Self::Exchange(_) => EventKinds::EXCHANGE,
            Self::Simulator(_) => EventKinds::SIMULATOR,
        }
    }
}
