//! Pure. The decisions that the model and the coordinator must agree on, in a form that both can have.

use groups::{decision::Decision, ids::MemberId};
use std::fmt;

/// A change of a group's members, or a step of its rebalance. A reason is a name as in the broker's metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Admit(MemberId),
    Replace { old: MemberId, new: MemberId },
    Remove { member: MemberId, reason: &'static str },
    StartRebalance { epoch: i32, reason: &'static str },
    EndJoinPhase { generation: i32, leader: MemberId, members: usize },
    Migrate,
    RefuseUpgrade,
}

impl Change {
    /// Returns what a decision of the coordinator changes. The others show in the group's records.
    pub fn of(decision: &Decision) -> Option<Self> {
        Some(match decision {
            Decision::MemberJoined { member, .. } => Self::Admit(member.id.clone()),
            Decision::StaticMemberReplaced { old, new, .. } => {
                Self::Replace { old: old.id.clone(), new: new.id.clone() }
            }
            Decision::MemberRemoved { member, reason } => {
                Self::Remove { member: member.id.clone(), reason: reason.name() }
            }
            Decision::RebalanceStarted { epoch, reason } => {
                Self::StartRebalance { epoch: *epoch, reason: reason.name() }
            }
            Decision::JoinPhaseEnded { epoch, members, leader, .. } => {
                Self::EndJoinPhase { generation: *epoch, leader: leader.id.clone(), members: *members }
            }
            Decision::Migrated { .. } => Self::Migrate,
            Decision::UpgradeRefused { .. } => Self::RefuseUpgrade,
            Decision::MemberRejoined { .. } | Decision::StaticMemberLeft { .. } | Decision::RebalanceEnded { .. } => {
                return None;
            }
        })
    }

    pub fn removed_member(&self) -> Option<&MemberId> {
        if let Self::Remove { member, .. } = self { Some(member) } else { None }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Admit(member) => write!(f, "admit {member}"),
            Self::Replace { old, new } => write!(f, "replace {old} by {new}"),
            Self::Remove { member, reason } => write!(f, "remove {member} ({reason})"),
            Self::StartRebalance { epoch, reason } => write!(f, "start the rebalance to epoch {epoch} ({reason})"),
            Self::EndJoinPhase { generation, leader, members } => {
                write!(f, "end the join phase of generation {generation} with {members} members, led by {leader}")
            }
            Self::Migrate => write!(f, "change the group's protocol"),
            Self::RefuseUpgrade => write!(f, "refuse the upgrade"),
        }
    }
}
