//! Pure. A share group (KIP-932): its members, their assignments, and the partitions for which it has state.
//!
//! Membership follows the consumer protocol, but several members may have the same partition. So nothing is revoked,
//! and a member reaches its target assignment with one heartbeat (`broker/groups/src/share/heartbeat.rs`). There are no
//! static members and no regular expressions. As in Kafka, a share group never expires.
//!
//! The group commits no offsets. Its progress is at the share coordinators, where the group coordinator creates, resets
//! and deletes it (`broker/groups/src/share/partitions.rs`).

mod heartbeat;
mod partitions;
mod state;

pub use heartbeat::{ShareMembershipConfig, validate_heartbeat};
pub use partitions::{ShareStateChange, ShareStateOutcome};
pub(crate) use state::{ShareDraft, ShareGroupState};

use crate::consumer::{DescribedPartitions, MemberTimers, Topics, with_names};
use crate::ids::{GroupEpoch, GroupId, MemberEpoch, MemberId, TopicName};
use crate::record::{MemberValue, ShareRecord};
use collections::SortedSet;
use protocol::{error_code::ErrorCode, ids::MonotonicMillis};
use std::time::Duration;

/// The name of the only assignor of share groups.
pub const ASSIGNOR: &str = "simple";
/// The maximum length of a share group's id, in bytes. The id is in the key of each partition's state, so one heartbeat
/// with a long id could write thousands of times its size. Kafka has no limit.
pub(crate) const GROUP_ID_BYTES_MAX: usize = 512;

/// The reason why a request to a share group is rejected. A rejected request changes no state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareGroupError {
    /// The request fails validation: `INVALID_REQUEST`.
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// The group id is too long: `INVALID_GROUP_ID`.
    #[error("The id of a share group may have at most {GROUP_ID_BYTES_MAX} bytes.")]
    GroupIdTooLong,
    /// No group has the id: `GROUP_ID_NOT_FOUND`.
    #[error("Group {0} not found.")]
    NotFound(GroupId),
    /// A group of another type has the id: `GROUP_ID_NOT_FOUND`.
    #[error("Group {0} is not a share group.")]
    OtherType(GroupId),
    /// The group has `group.share.max.size` members: `GROUP_MAX_SIZE_REACHED`.
    #[error("The share group has reached its maximum capacity of {0} members.")]
    Full(usize),
    /// The member is not in the group: `UNKNOWN_MEMBER_ID`.
    #[error("Member {0} is not a member of group {1}.")]
    UnknownMember(MemberId, GroupId),
    /// The member epoch is neither the current nor the previous one: `FENCED_MEMBER_EPOCH`.
    #[error("The share group member has the member epoch {got}, and the group coordinator knows {expected}.")]
    FencedMemberEpoch {
        /// The epoch in the request.
        got: MemberEpoch,
        /// The member's current epoch.
        expected: MemberEpoch,
    },
    /// An error that needs no more than the message of its code.
    #[error("{}", .0.message())]
    Code(ErrorCode),
}

impl From<ErrorCode> for ShareGroupError {
    fn from(code: ErrorCode) -> Self {
        Self::Code(code)
    }
}

impl ShareGroupError {
    /// Returns the Kafka error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::GroupIdTooLong => ErrorCode::InvalidGroupId,
            Self::NotFound(_) | Self::OtherType(_) => ErrorCode::GroupIdNotFound,
            Self::Full(_) => ErrorCode::GroupMaxSizeReached,
            Self::UnknownMember(..) => ErrorCode::UnknownMemberId,
            Self::FencedMemberEpoch { .. } => ErrorCode::FencedMemberEpoch,
            Self::Code(code) => *code,
        }
    }
}

/// A group's entry in a ShareGroupDescribe response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupDescription {
    /// Kafka's name of the group's state: `Empty` or `Stable`.
    pub state: &'static str,
    /// The current group epoch.
    pub group_epoch: GroupEpoch,
    /// The epoch of the target assignment.
    pub target_epoch: GroupEpoch,
    /// The members, ordered by member id.
    pub members: Vec<ShareMemberDescription>,
}

/// A member's entry in a ShareGroupDescribe response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMemberDescription {
    /// The id that the member sends in its heartbeats.
    pub member: MemberId,
    /// The current member epoch.
    pub member_epoch: MemberEpoch,
    /// The member's metadata and subscription.
    pub value: MemberValue,
    /// The current assignment.
    pub assignment: Vec<DescribedPartitions>,
}

/// One share group: its replicated state, and what a failover loses.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShareGroup {
    pub state: ShareGroupState,
    pub timers: MemberTimers,
    /// The group's `share.session.timeout.ms` when it was loaded, or at its last heartbeat.
    pub session_timeout: Duration,
    /// Whether a heartbeat has seen the current metadata of the subscribed topics, and the initialized partitions.
    pub is_refreshed: bool,
}

impl ShareGroup {
    /// Applies an appended record. Records with different keys may arrive in any order.
    pub fn apply(&mut self, record: &ShareRecord) {
        self.state.apply(record);
        self.is_refreshed &= !matches!(record, ShareRecord::Topics(_));
        if let ShareRecord::Member(member, None) = record {
            self.timers.remove(member);
        }
    }

    /// Restarts the sessions of all members (`onLoaded`).
    pub fn restart_sessions(&mut self, now: MonotonicMillis) {
        for member in self.state.recorded_members() {
            self.timers.start(&member, now, self.session_timeout, None);
        }
    }

    /// Notes that these topics were created, deleted or expanded.
    pub fn on_metadata_change(&mut self, changed: &SortedSet<TopicName>) {
        let mut subscribed = self.state.members.values().flat_map(|member| &member.topics);
        self.is_refreshed = self.is_refreshed && !subscribed.any(|topic| changed.contains(topic));
    }

    /// Returns Kafka's name of the group's state (`ShareGroup.maybeUpdateGroupState`).
    pub fn state_name(&self) -> &'static str {
        if self.state.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// Returns the group's entry for ShareGroupDescribe (`asDescribedGroup`).
    pub fn describe(&self, topics: &dyn Topics) -> ShareGroupDescription {
        let members = self.state.members.iter().map(|(member, value)| {
            let current = self.state.currents.get(member);
            ShareMemberDescription {
                member: member.clone(),
                member_epoch: current.map_or(MemberEpoch::JOIN, |current| current.member_epoch),
                value: value.clone(),
                assignment: with_names(current.map(|current| &current.assigned), topics),
            }
        });
        ShareGroupDescription {
            state: self.state_name(),
            group_epoch: self.state.group_epoch(),
            target_epoch: self.state.target_epoch(),
            members: members.collect(),
        }
    }
}
