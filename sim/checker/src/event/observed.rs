//! Pure. An event with its time and node, in the form that invariants and the timeline receive.

use crate::{
    event::{
        ClientEvent, ClusterEvent, Exchange, HandlerEvent, Inspection, MemberEvent, MirrorEvent, ShareClientEvent,
        TenantEvent, TransactionEvent,
    },
    time::SimTime,
};
use broker_events::{GroupOperationEvent, ReplicaEvent, ShareEvent, TierEvent, TransactionEvent as CoordinatorEvent};
use client::decision::ClientDecision;
use metadata::event::ControllerEvent;
use protocol::ids::{BrokerId, TopicPartition};
use runtime::observe::ObjectEvent;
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
    /// An event from the leader or the coordinator of a share partition.
    Share(&'a ShareEvent),
    /// A change of a replica's view of the remote tier.
    Tier(&'a TierEvent),
    /// A change in the object store. Its node is any that has used the store next.
    Object(&'a ObjectEvent),
    /// An event from a controller.
    Controller(&'a ControllerEvent),
    /// A client's request or its result.
    Client(&'a ClientEvent),
    /// A client's timeout, retry or other decision, with its reason. It explains a run, and no invariant sees it.
    ClientDecision(&'a ClientDecision),
    /// An action of a group member, or a response that it received.
    Member(&'a MemberEvent),
    /// An action of a share group's member or operator, or its result. It counts as a member's event.
    ShareClient(&'a ShareClientEvent),
    /// An operation of a transactional client, or its result.
    Transaction(&'a TransactionEvent),
    /// A request of a tenant, or its result.
    Tenant(&'a TenantEvent),
    /// The result of a mirror's promotion. It counts as a client's event.
    Mirror(&'a MirrorEvent),
    /// A request of a well-behaved client, or its response.
    Exchange(&'a Exchange),
    /// The start or the end of a poll of a request's handler, on the node that serves it.
    Handler(&'a HandlerEvent),
    /// The cause or the end of an operation of a group coordinator.
    GroupOperation(&'a GroupOperationEvent),
    /// What the simulator has found on a node.
    Inspection(&'a Inspection),
    /// An action of the simulator, such as a fault.
    Simulator(&'a ClusterEvent),
}

/// An event together with when and where it happened.
#[derive(Clone, Copy, Debug)]
pub struct ObservedEvent<'a> {
    /// When it happened.
    pub at: SimTime,
    /// The event's sequence number in the run.
    pub ordinal: u64,
    /// The node or client host that emitted the event. It has no meaning for simulator events.
    pub broker: BrokerId,
    /// The event itself.
    pub event: AnyEvent<'a>,
}

/// A kind of event. Most invariants check only a few kinds, and a few kinds account for most events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// Events of the storage layer, such as appends, flushes and truncations.
    Log,
    /// Broker events other than [`Self::Fetch`].
    Replica,
    /// Follower fetches, which outnumber all other broker events.
    Fetch,
    /// Events that controllers emit, such as applied metadata records.
    Controller,
    /// Client requests and their results.
    Client,
    /// Events of the leaders and the coordinators of share partitions.
    Share,
    /// Group member events.
    Member,
    /// Faults, operator actions and node lifecycle changes.
    Simulator,
    /// Operations of transactional clients.
    Transaction,
    /// Requests of tenants and their results.
    Tenant,
    /// Requests of well-behaved clients, and their responses.
    Exchange,
    /// The results of inspections.
    Inspection,
    /// The inspections of files at a promise or after a rewrite. They are frequent, and leave the ledger as it is.
    Files,
    /// Changes of remote tiers and of the object store.
    Tier,
    /// The operations of group coordinators, one for each heartbeat.
    GroupOperation,
    /// The polls of request handlers, which are the most frequent events.
    Handler,
}

impl EventKind {
    /// The number of kinds.
    pub const COUNT: usize = Self::CHANGES.len() + 3;

    /// Every kind but [`Self::Handler`], [`Self::GroupOperation`] and [`Self::Files`], which only show a node's work.
    pub const CHANGES: [Self; 13] = [
        Self::Log,
        Self::Replica,
        Self::Fetch,
        Self::Controller,
        Self::Client,
        Self::Share,
        Self::Member,
        Self::Simulator,
        Self::Transaction,
        Self::Tenant,
        Self::Exchange,
        Self::Inspection,
        Self::Tier,
    ];

    /// Returns whether only a run that inspects its nodes has such events. They are no part of its trace.
    pub fn is_inspection(self) -> bool {
        matches!(self, Self::Inspection | Self::Files | Self::GroupOperation | Self::Handler)
    }
}

impl AnyEvent<'_> {
    /// Returns the partition that an event of a log, a replica or a coordinator concerns.
    pub fn replica_partition(&self) -> Option<TopicPartition> {
        match self {
            Self::Log(
                LogEvent::Opened { partition, .. }
                | LogEvent::Damaged { partition, .. }
                | LogEvent::Recovered { partition, .. }
                | LogEvent::Appended { partition, .. }
                | LogEvent::Truncated { partition, .. }
                | LogEvent::TruncationSynced { partition }
                | LogEvent::TailVerified { partition, .. }
                | LogEvent::Emptying { partition, .. }
                | LogEvent::Restarted { partition, .. }
                | LogEvent::Synced { partition, .. }
                | LogEvent::Journaled { partition, .. }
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
                | ReplicaEvent::IsrProposalFailed { partition, .. }
                | ReplicaEvent::IsrCommitted { partition, .. }
                | ReplicaEvent::OutOfService { partition, .. }
                | ReplicaEvent::ProduceDelayed { partition, .. }
                | ReplicaEvent::ProduceDelayEnded { partition, .. }
                | ReplicaEvent::Acknowledged { partition, .. }
                | ReplicaEvent::FollowerServed { partition, .. }
                | ReplicaEvent::ReadCommitted { partition, .. }
                | ReplicaEvent::Diverged { partition, .. }
                | ReplicaEvent::Quarantined { partition, .. }
                | ReplicaEvent::Directory { partition, .. }
                | ReplicaEvent::CorruptionFound { partition, .. }
                | ReplicaEvent::Compacted { partition, .. }
                | ReplicaEvent::CorruptBatch { partition, .. }
                | ReplicaEvent::CoordinatorLoaded { partition, .. }
                | ReplicaEvent::GroupsWritten { partition, .. }
                | ReplicaEvent::GroupDecided { partition, .. }
                | ReplicaEvent::GroupOffsets { partition, .. }
                | ReplicaEvent::Stopped { partition, .. },
            )
            | Self::Coordinator(
                CoordinatorEvent::Loaded { partition, .. }
                | CoordinatorEvent::Written { partition, .. }
                | CoordinatorEvent::Decided { partition, .. },
            ) => Some(*partition),
            Self::Share(event) => event.leadership().map(|(partition, _)| partition),
            _ => None,
        }
    }

    /// Returns the kind of this event.
    pub fn kind(&self) -> EventKind {
        match self {
            Self::Log(_) => EventKind::Log,
            Self::Replica(ReplicaEvent::FollowerFetched { .. }) => EventKind::Fetch,
            Self::Replica(_) | Self::Coordinator(_) => EventKind::Replica,
            Self::Share(_) => EventKind::Share,
            Self::Tier(_) | Self::Object(_) => EventKind::Tier,
            Self::Controller(_) => EventKind::Controller,
            Self::Client(_) | Self::ClientDecision(_) | Self::Mirror(_) => EventKind::Client,
            Self::Member(_) | Self::ShareClient(_) => EventKind::Member,
            Self::Transaction(_) => EventKind::Transaction,
            Self::Tenant(_) => EventKind::Tenant,
            Self::Exchange(_) => EventKind::Exchange,
            Self::Inspection(Inspection::Promise(_) | Inspection::RewrittenLog { .. }) => EventKind::Files,
            Self::Inspection(_) => EventKind::Inspection,
            Self::Handler(_) => EventKind::Handler,
            Self::GroupOperation(_) => EventKind::GroupOperation,
            Self::Simulator(_) => EventKind::Simulator,
        }
    }
}
