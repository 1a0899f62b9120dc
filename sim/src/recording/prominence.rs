//! Pure. Decides which events the event log shows. Every run records those, so none of them may be frequent.

use crate::event::{AcknowledgeReply, ClientEvent, MemberAction, ShareAction, TransactionAction, observed::AnyEvent};
use broker::event::{
    DeliveryAction, IsrProposalReason, ReplicaEvent, ShareEvent, TransactionEvent as CoordinatorEvent,
};
use client::{
    ClientError,
    decision::{ClientDecision, LeaveReason},
};
use groups::decision::Decision;
use metadata::event::{ClusterChange, ControllerEvent};
use serde::{Deserialize, Serialize};
use storage::event::LogEvent;

/// When the event log shows an event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Prominence {
    /// Never: it is a part of the normal work, such as an append. Only the detail of a recording has it.
    #[default]
    Routine,
    /// If the reader asks for its node, partition or group: it follows from a notable event, as each replica's change of
    /// role follows from an election.
    Detail,
    /// Always: it is a decision, or a failure.
    Notable,
}

impl Prominence {
    /// Returns the prominence of an event.
    pub fn of(event: AnyEvent<'_>) -> Self {
        match event {
            AnyEvent::Log(event) => log(event),
            AnyEvent::Replica(event) => replica(event),
            AnyEvent::Controller(event) => controller(event),
            AnyEvent::Coordinator(CoordinatorEvent::Decided { .. } | CoordinatorEvent::Loaded { .. }) => Self::Notable,
            AnyEvent::Coordinator(CoordinatorEvent::Written { .. }) => Self::Routine,
            AnyEvent::Share(ShareEvent::Loaded { .. } | ShareEvent::Leader(.., DeliveryAction::Loaded(..))) => {
                Self::Detail
            }
            AnyEvent::Client(event) => client(event),
            AnyEvent::ClientDecision(decision) => client_decision(decision),
            AnyEvent::Member(event) => member(&event.action),
            AnyEvent::ShareClient(event) => share_client(&event.action),
            AnyEvent::Transaction(event) => transactional_client(&event.action),
            AnyEvent::Mirror(_) | AnyEvent::Simulator(_) => Self::Notable,
            AnyEvent::Share(_)
            | AnyEvent::Tier(_)
            | AnyEvent::Object(_)
            | AnyEvent::Tenant(_)
            | AnyEvent::Exchange(_)
            | AnyEvent::Handler(_)
            | AnyEvent::GroupOperation(_)
            | AnyEvent::Inspection(_) => Self::Routine,
        }
    }

    /// Returns whether the event log never shows the event.
    pub fn is_routine(&self) -> bool {
        *self == Self::Routine
    }
}

fn log(event: &LogEvent) -> Prominence {
    match event {
        LogEvent::Opened { truncated_bytes: 1.., .. } | LogEvent::Damaged { .. } | LogEvent::Failed { .. } => {
            Prominence::Notable
        }
        // The replica reports a truncation with its reason.
        LogEvent::Opened { .. }
        | LogEvent::Truncated { .. }
        | LogEvent::Emptying { .. }
        | LogEvent::Restarted { .. }
        | LogEvent::Cleaned { .. }
        | LogEvent::Deleted { .. } => Prominence::Detail,
        _ => Prominence::Routine,
    }
}

fn replica(event: &ReplicaEvent) -> Prominence {
    match event {
        ReplicaEvent::GroupDecided { decision, .. } => group(&decision.what),
        ReplicaEvent::IsrProposed { reason: IsrProposalReason::Lagging { .. }, .. }
        | ReplicaEvent::IsrProposalFailed { .. }
        | ReplicaEvent::RegistrationRejected(_)
        | ReplicaEvent::CoordinatorLoaded { .. }
        | ReplicaEvent::ErrorInjected
        | ReplicaEvent::OutOfService { .. }
        | ReplicaEvent::Diverged { .. }
        | ReplicaEvent::Quarantined { .. }
        | ReplicaEvent::CorruptionFound { .. }
        | ReplicaEvent::CorruptBatch { .. } => Prominence::Notable,
        ReplicaEvent::Registered { .. }
        | ReplicaEvent::BecameLeader { .. }
        | ReplicaEvent::BecameFollower { .. }
        | ReplicaEvent::IsrProposed { .. }
        | ReplicaEvent::IsrCommitted { .. }
        | ReplicaEvent::Directory { .. }
        | ReplicaEvent::Stopped { .. } => Prominence::Detail,
        _ => Prominence::Routine,
    }
}

fn group(decision: &Decision) -> Prominence {
    match decision {
        // The start of a rebalance names the member that has joined, and its end says what it waited for.
        Decision::MemberJoined { .. } | Decision::MemberRejoined { .. } | Decision::JoinPhaseEnded { .. } => {
            Prominence::Detail
        }
        _ => Prominence::Notable,
    }
}

fn controller(event: &ControllerEvent) -> Prominence {
    match event {
        ControllerEvent::ClusterChanged(ClusterChange::Registered(..)) => Prominence::Detail,
        ControllerEvent::Activated { .. }
        | ControllerEvent::Resigned { .. }
        | ControllerEvent::MajorityLost { .. }
        | ControllerEvent::MajorityRegained { .. }
        | ControllerEvent::ClusterChanged(_)
        | ControllerEvent::PartitionChanged(_)
        | ControllerEvent::IsrRejected(_) => Prominence::Notable,
        ControllerEvent::SnapshotInstalled { .. }
        | ControllerEvent::LeaderLost { .. }
        | ControllerEvent::JoinRequested { .. }
        | ControllerEvent::EntryApplied { members: Some(_), .. }
        | ControllerEvent::BrokerDead { .. } => Prominence::Detail,
        _ => Prominence::Routine,
    }
}

fn client(event: &ClientEvent) -> Prominence {
    match event {
        ClientEvent::PolledCorrupt { .. } => Prominence::Notable,
        ClientEvent::DeletionInvoked { .. }
        | ClientEvent::DeletionAcknowledged { .. }
        | ClientEvent::RawSent { .. }
        | ClientEvent::RawReplied { .. } => Prominence::Detail,
        _ => Prominence::Routine,
    }
}

fn client_decision(decision: &ClientDecision) -> Prominence {
    match decision {
        // The timeout of the request is notable, and an idempotent retry does no harm.
        ClientDecision::BatchRetried { cause: ClientError::Timeout { .. }, is_idempotent: true, .. } => {
            Prominence::Detail
        }
        // The coordinator quotes this reason.
        ClientDecision::Leaves { reason: LeaveReason::Closed, is_static: false, .. } => Prominence::Detail,
        // A retry names the lost connection, and the coordinator says why a group rebalances.
        ClientDecision::ConnectionLost { .. } | ClientDecision::Rejoins { .. } => Prominence::Detail,
        _ => Prominence::Notable,
    }
}

fn member(action: &MemberAction) -> Prominence {
    match action {
        MemberAction::Revoked { partitions, .. } if partitions.is_empty() => Prominence::Routine,
        MemberAction::Assigned { .. } | MemberAction::Revoked { .. } | MemberAction::Rejected { .. } => {
            Prominence::Notable
        }
        MemberAction::StoppedPolling | MemberAction::Ended => Prominence::Detail,
        _ => Prominence::Routine,
    }
}

fn share_client(action: &ShareAction) -> Prominence {
    match action {
        ShareAction::AcknowledgeCompleted { reply: AcknowledgeReply::Confirmed, .. } => Prominence::Routine,
        ShareAction::AcknowledgeCompleted { .. } | ShareAction::Failed(_) | ShareAction::Crashed => Prominence::Notable,
        ShareAction::Closing | ShareAction::Finished { .. } => Prominence::Detail,
        _ => Prominence::Routine,
    }
}

fn transactional_client(action: &TransactionAction) -> Prominence {
    match action {
        TransactionAction::CommitRejected { .. } | TransactionAction::Failed { .. } => Prominence::Notable,
        TransactionAction::Initialized { .. }
        | TransactionAction::InputEnded { .. }
        | TransactionAction::FinalReadCompleted => Prominence::Detail,
        _ => Prominence::Routine,
    }
}
