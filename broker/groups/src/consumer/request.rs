//! Pure. The ConsumerGroupHeartbeat request, its validation and its errors.

use super::ConsumerGroupConfig;
use crate::assignors::Assignor;
use crate::ids::{GroupId, InstanceId, MemberEpoch, MemberId, TopicName};
use crate::record::TopicPartitions;
use protocol::error_code::ErrorCode;

/// The first version in which clients generate their own member ids (`CONSUMER_GENERATED_MEMBER_ID_REQUIRED_VERSION`,
/// KIP-1082).
const CLIENT_MEMBER_ID_VERSION: i16 = 1;

/// A decoded ConsumerGroupHeartbeat request. A field that is `None` is unchanged since the member last sent it.
/// A ShareGroupHeartbeat has a subset of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatRequest {
    /// The version from the request header. From version 1, the client generates its own member id.
    pub api_version: i16,
    /// The member id; may be empty when joining with version 0.
    pub member: MemberId,
    /// The member epoch: 0 to join, -1 to leave, and -2 for a static member's temporary leave.
    pub member_epoch: MemberEpoch,
    /// The `group.instance.id` of a static member.
    pub instance: Option<InstanceId>,
    /// The member's `client.rack`.
    pub rack: Option<String>,
    /// How long the member may take to revoke partitions, in milliseconds; -1 on the wire becomes `None`.
    pub rebalance_timeout_ms: Option<i32>,
    /// The names of the subscribed topics.
    pub topics: Option<Vec<TopicName>>,
    /// The subscribed regular expression; an empty string removes it.
    pub regex: Option<String>,
    /// The name of the preferred server-side assignor.
    pub assignor: Option<String>,
    /// The partitions that the member currently owns.
    pub owned: Option<TopicPartitions>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The host that the request came from.
    pub client_host: String,
}

/// The reason why a heartbeat is rejected. A rejected heartbeat changes no state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeartbeatError {
    /// The request fails validation: `INVALID_REQUEST`.
    #[error("{reason}")]
    InvalidRequest {
        /// The error message for the client.
        reason: &'static str,
    },
    /// The assignor is not configured on this broker: `UNSUPPORTED_ASSIGNOR`.
    #[error("ServerAssignor {assignor} is not supported. Supported assignors: {}.", supported.join(", "))]
    UnsupportedAssignor {
        /// The requested assignor.
        assignor: String,
        /// Those of `group.consumer.assignors`.
        supported: Vec<&'static str>,
    },
    /// The regular expression does not compile: `INVALID_REGULAR_EXPRESSION`.
    #[error("SubscribedTopicRegex `{regex}` is not a valid regular expression: {reason}")]
    InvalidRegex {
        /// The expression in the request.
        regex: String,
        /// The parser's error message.
        reason: String,
    },
    /// The caller must resolve these expressions and repeat the heartbeat: `COORDINATOR_LOAD_IN_PROGRESS` if it cannot.
    #[error("The group's regular expressions are being resolved")]
    UnresolvedRegexes {
        /// The expressions that are new, or due for a refresh.
        regexes: Vec<String>,
    },
    /// The consumer group does not exist, and the request is not a join: `GROUP_ID_NOT_FOUND`.
    #[error("Group {group} not found")]
    GroupNotFound {
        /// The group that the heartbeat named.
        group: GroupId,
    },
    /// A share group or a streams group has the id: `GROUP_ID_NOT_FOUND`.
    #[error("Group {group} is not a consumer group.")]
    OtherType {
        /// The group that the heartbeat named.
        group: GroupId,
    },
    /// The group is a non-empty classic group that cannot be upgraded: `GROUP_ID_NOT_FOUND`.
    #[error("Cannot upgrade classic group {group} to consumer group because {reason}.")]
    NotUpgraded {
        /// The classic group that the member tried to join.
        group: GroupId,
        /// The reason why the upgrade is not possible.
        reason: &'static str,
    },
    /// The group is full: `GROUP_MAX_SIZE_REACHED`.
    #[error("The consumer group has reached its maximum capacity of {size_max} members")]
    GroupMaxSizeReached {
        /// The maximum number of members.
        size_max: usize,
    },
    /// The member is not in the group: `UNKNOWN_MEMBER_ID`.
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember {
        /// The member id in the request.
        member: MemberId,
        /// The group that does not contain the sender.
        group: GroupId,
    },
    /// No member has the instance id: `UNKNOWN_MEMBER_ID`.
    #[error("Instance id {instance} is unknown")]
    UnknownInstance {
        /// The instance id in the request.
        instance: InstanceId,
    },
    /// The member epoch is stale or ahead of the coordinator's: `FENCED_MEMBER_EPOCH`.
    #[error("Member {member} has the member epoch {got}, and the group coordinator knows {expected}")]
    FencedMemberEpoch {
        /// The member id in the request.
        member: MemberId,
        /// The epoch in the request.
        got: MemberEpoch,
        /// The member's current epoch.
        expected: MemberEpoch,
    },
    /// The member is in a state written by a newer version: `FENCED_MEMBER_EPOCH`.
    #[error("Member {member} is in an unknown state; it must abandon all its partitions and rejoin")]
    UnknownState {
        /// The member id in the request.
        member: MemberId,
    },
    /// The instance id belongs to another member that has not left: `UNRELEASED_INSTANCE_ID`.
    #[error("Member {member} cannot join because its instance id {instance} is owned by member {owner}")]
    UnreleasedInstanceId {
        /// The member that tries to join.
        member: MemberId,
        /// The instance id in the request.
        instance: InstanceId,
        /// The member that owns the instance id.
        owner: MemberId,
    },
    /// Another member has taken over the instance id: `FENCED_INSTANCE_ID`.
    #[error("Member {member} with instance id {instance} was fenced by member {owner}")]
    FencedInstanceId {
        /// The sender, which no longer owns the instance id.
        member: MemberId,
        /// The instance id in the request.
        instance: InstanceId,
        /// The member that now owns the instance id.
        owner: MemberId,
    },
}

impl HeartbeatError {
    /// Returns the Kafka error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest { .. } => ErrorCode::InvalidRequest,
            Self::UnsupportedAssignor { .. } => ErrorCode::UnsupportedAssignor,
            Self::UnresolvedRegexes { .. } => ErrorCode::CoordinatorLoadInProgress,
            Self::InvalidRegex { .. } => ErrorCode::InvalidRegularExpression,
            Self::GroupNotFound { .. } | Self::OtherType { .. } | Self::NotUpgraded { .. } => {
                ErrorCode::GroupIdNotFound
            }
            Self::GroupMaxSizeReached { .. } => ErrorCode::GroupMaxSizeReached,
            Self::UnknownMember { .. } | Self::UnknownInstance { .. } => ErrorCode::UnknownMemberId,
            Self::FencedMemberEpoch { .. } | Self::UnknownState { .. } => ErrorCode::FencedMemberEpoch,
            Self::UnreleasedInstanceId { .. } => ErrorCode::UnreleasedInstanceId,
            Self::FencedInstanceId { .. } => ErrorCode::FencedInstanceId,
        }
    }
}

fn require(holds: bool, reason: &'static str) -> Result<(), HeartbeatError> {
    if holds { Ok(()) } else { Err(HeartbeatError::InvalidRequest { reason }) }
}

pub(crate) fn is_blank(text: &str) -> bool {
    text.trim().is_empty()
}

impl HeartbeatRequest {
    /// Validates the request without regard to the group's state (`throwIfConsumerGroupHeartbeatRequestIsInvalid`).
    ///
    /// # Errors
    /// If an id is empty, the epoch is invalid, the metadata is too large, a join omits a required field, or the
    /// assignor is not configured.
    pub fn validate(&self, group: &GroupId, config: &ConsumerGroupConfig) -> Result<(), HeartbeatError> {
        require(!is_blank(group), "GroupId can't be empty.")?;
        require(!self.instance.as_deref().is_some_and(is_blank), "InstanceId can't be empty.")?;
        require(!self.rack.as_deref().is_some_and(is_blank), "RackId can't be empty.")?;
        require(self.member_epoch >= MemberEpoch::LEAVE_STATIC, "MemberEpoch is invalid.")?;
        require(
            self.record_bytes() <= config.record_bytes_max,
            "The member metadata exceeds the maximum record size.",
        )?;
        let joins = self.member_epoch == MemberEpoch::JOIN;
        let may_omit_id = joins && self.api_version < CLIENT_MEMBER_ID_VERSION;
        require(may_omit_id || !is_blank(&self.member), "MemberId can't be empty.")?;
        if joins {
            self.validate_join()?;
        }
        if self.member_epoch == MemberEpoch::LEAVE_STATIC {
            require(self.instance.is_some(), "InstanceId can't be null.")?;
        }
        match &self.assignor {
            Some(name) if !Assignor::from_name(name).is_some_and(|assignor| config.assignors.contains(&assignor)) => {
                let supported = config.assignors.iter().map(|assignor| assignor.name()).collect();
                Err(HeartbeatError::UnsupportedAssignor { assignor: name.clone(), supported })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Returns an upper bound on the size of the member's record, in bytes.
    pub(crate) fn record_bytes(&self) -> usize {
        const OVERHEAD: usize = 100;
        const TOPIC_OVERHEAD: usize = 3;
        let texts = [self.rack.as_deref(), self.regex.as_deref(), self.assignor.as_deref(), self.instance.as_deref()];
        let texts = texts.into_iter().flatten().map(str::len).sum::<usize>();
        let topics = self.topics.iter().flatten().map(|topic| topic.len() + TOPIC_OVERHEAD).sum::<usize>();
        OVERHEAD + self.member.len() + self.client_id.len() + self.client_host.len() + texts + topics
    }

    fn validate_join(&self) -> Result<(), HeartbeatError> {
        require(self.rebalance_timeout_ms.is_some(), "RebalanceTimeoutMs must be provided in first request.")?;
        let owns_nothing = self.owned.as_ref().is_some_and(|owned| owned.values().all(|set| set.is_empty()));
        require(owns_nothing, "TopicPartitions must be empty when (re-)joining.")?;
        // An empty list is valid: the member joins the group and is assigned no partitions.
        let subscribes = self.topics.is_some() || self.regex.is_some();
        require(subscribes, "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
    }

    /// Whether this is a full request, which a member sends when it joins or is unsure of the coordinator's state. The
    /// response then always includes the assignment.
    pub(super) fn is_full(&self) -> bool {
        self.member_epoch == MemberEpoch::JOIN
            || self.rebalance_timeout_ms.is_some()
                && (self.topics.is_some() || self.regex.is_some())
                && self.owned.is_some()
    }
}
