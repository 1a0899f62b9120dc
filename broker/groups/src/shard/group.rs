//! Pure. The operations common to all types of groups.

use crate::{
    classic::{ClassicGroup, ClassicGroupState, OffsetExpiration},
    consumer::{ConsumerGroup, ConsumerGroupState},
    ids::{GroupId, TopicName},
    offsets::ExpirationCondition,
    record::{ConsumerGroupValue, Record, StreamsGroupValue, StreamsRecord},
    share::ShareGroup,
    streams::StreamsGroup,
};
use protocol::{
    error_code::ErrorCode,
    ids::{MonotonicMillis, WallMillis},
};

/// A group of any type.
#[derive(Clone, Debug)]
pub(super) enum Group {
    /// A classic group, whose leader assigns the partitions.
    Classic(ClassicGroup),
    /// A consumer group, whose partitions the coordinator assigns (KIP-848).
    Consumer(ConsumerGroup),
    /// A share group, whose members may have the same partition (KIP-932).
    Share(ShareGroup),
    /// A Kafka Streams application, whose tasks the coordinator assigns (KIP-1071).
    Streams(Box<StreamsGroup>),
}

/// The type of a group, as reported by ListGroups (`GroupType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// The group uses the classic protocol.
    Classic,
    /// The group uses the consumer protocol (KIP-848).
    Consumer,
    /// The group is a share group (KIP-932).
    Share,
    /// The group is a streams group (KIP-1071).
    Streams,
}

impl GroupType {
    /// Returns the name of the type in a ListGroups response (`Group.GroupType`).
    pub fn name(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
        }
    }
}

/// A group's entry in a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupListing {
    /// The `group.id` that the group's clients use.
    pub group: GroupId,
    /// The protocol type of the current or last members; empty if the group never had members.
    pub protocol_type: String,
    /// Kafka's name of the group's state.
    pub state: &'static str,
    /// The protocol by which the group is coordinated.
    pub group_type: GroupType,
}

impl Group {
    pub(super) fn classic(&self) -> Option<&ClassicGroup> {
        if let Self::Classic(group) = self { Some(group) } else { None }
    }

    pub(super) fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        if let Self::Classic(group) = self { Some(group) } else { None }
    }

    pub(super) fn consumer(&self) -> Option<&ConsumerGroup> {
        if let Self::Consumer(group) = self { Some(group) } else { None }
    }

    pub(super) fn share(&self) -> Option<&ShareGroup> {
        if let Self::Share(group) = self { Some(group) } else { None }
    }

    pub(super) fn group_type(&self) -> GroupType {
        match self {
            Self::Classic(_) => GroupType::Classic,
            Self::Consumer(_) => GroupType::Consumer,
            Self::Share(_) => GroupType::Share,
            Self::Streams(_) => GroupType::Streams,
        }
    }

    pub(super) fn member_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.size(),
            Self::Consumer(group) => group.state().members().len(),
            Self::Share(group) => group.state.members.len(),
            Self::Streams(group) => group.state.members.len(),
        }
    }

    pub(super) fn list(&self, id: &GroupId) -> GroupListing {
        let group_type = self.group_type();
        let (protocol_type, state) = match self {
            Self::Classic(group) => {
                let listing = group.listing();
                (listing.protocol_type, listing.state.name())
            }
            Self::Consumer(group) => {
                let listing = group.listing();
                (listing.protocol_type.to_owned(), listing.state.name())
            }
            Self::Share(group) => (group_type.name().to_owned(), group.state_name()),
            Self::Streams(group) => (group_type.name().to_owned(), group.state.name()),
        };
        GroupListing { group: id.clone(), protocol_type, state, group_type }
    }

    /// Checks that an OffsetDelete may delete offsets of the group.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` if it has members that are not consumers, or `GROUP_ID_NOT_FOUND` if it is a share group.
    pub(super) fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_offset_delete(),
            Self::Consumer(_) | Self::Streams(_) => Ok(()),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// Checks that the group can be deleted.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP`, or `GROUP_ID_NOT_FOUND` if a consumer group is dead.
    pub(super) fn check_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.check_delete(),
            Self::Consumer(group) => group.validate_delete().map_err(|error| error.code()),
            Self::Streams(_) if self.is_unused() => Ok(()),
            Self::Streams(_) => Err(ErrorCode::NonEmptyGroup),
            Self::Share(_) => unreachable!("the deletion of a share group starts at the share coordinators"),
        }
    }

    /// Returns the group's tombstones. The caller must have checked that the group can be deleted.
    pub(super) fn delete(&self, id: &GroupId) -> Vec<Record> {
        match self {
            Self::Classic(group) => vec![group.tombstone()],
            Self::Consumer(group) => group.delete(),
            Self::Streams(group) => group.delete(id),
            Self::Share(_) => unreachable!("the deletion of a share group starts at the share coordinators"),
        }
    }

    /// Whether the group has neither members nor pending members, and so may expire. A share group never does.
    pub(super) fn is_unused(&self) -> bool {
        match self {
            Self::Classic(group) => group.state() == ClassicGroupState::Empty && group.pending() == 0,
            Self::Consumer(group) => group.group_state() == ConsumerGroupState::Empty,
            Self::Streams(group) => group.state.members.is_empty(),
            Self::Share(_) => false,
        }
    }

    /// Whether a member that commits offsets subscribes, or may subscribe, to the topic.
    pub(super) fn is_subscribed(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed(topic),
            Self::Consumer(group) => group.state().is_subscribed_to(&TopicName::from(topic)),
            Self::Streams(group) => group.state.is_subscribed(topic),
            Self::Share(_) => false,
        }
    }

    /// Returns when the retention period of the group's offsets starts (`Group.offsetExpirationCondition`).
    pub(super) fn expiration_condition(&self) -> ExpirationCondition {
        match self {
            Self::Classic(group) => match group.offset_expiration() {
                None => ExpirationCondition::Never,
                Some(OffsetExpiration::SinceCommit) => ExpirationCondition::SinceCommit,
                Some(OffsetExpiration::Since(since)) => ExpirationCondition::Since(since),
            },
            // Kafka counts from the commit time, so an application loses the offsets of idle partitions when it
            // restarts.
            Self::Consumer(_) | Self::Streams(_) if self.is_unused() => {
                self.empty_since().map_or(ExpirationCondition::Never, ExpirationCondition::Since)
            }
            Self::Consumer(_) | Self::Streams(_) => ExpirationCondition::SinceCommit,
            Self::Share(_) => ExpirationCondition::Never,
        }
    }

    /// Returns the time that [`Self::start_retention`] has recorded.
    pub(super) fn empty_since(&self) -> Option<WallMillis> {
        match self {
            Self::Classic(_) | Self::Share(_) => None,
            Self::Consumer(group) => group.state().value()?.empty_since,
            Self::Streams(group) => group.state.group.as_ref()?.empty_since,
        }
    }

    /// Returns the record that starts the offset retention of an empty consumer group or streams group, unless it has
    /// already started.
    pub(super) fn start_retention(&self, id: &GroupId, now: WallMillis) -> Option<Record> {
        if !self.is_unused() || self.empty_since().is_some() {
            return None;
        }
        match self {
            Self::Classic(_) | Self::Share(_) => None,
            Self::Consumer(group) => {
                let value = ConsumerGroupValue { empty_since: Some(now), ..*group.state().value()? };
                Some(Record::ConsumerGroup { group: id.clone(), value: Some(value) })
            }
            Self::Streams(group) => {
                let value = StreamsGroupValue { empty_since: Some(now), ..group.state.group.clone()? };
                Some(Record::Streams { group: id.clone(), record: StreamsRecord::Group(Some(value)) })
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<MonotonicMillis> {
        match self {
            Self::Classic(group) => group.next_deadline(),
            Self::Consumer(group) => group.next_deadline(),
            Self::Share(group) => group.timers.next_deadline(),
            Self::Streams(group) => group.timers.next_deadline(),
        }
    }
}
