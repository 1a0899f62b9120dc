//! Pure. A classic group's rules for committing, fetching, deleting and expiring offsets.

use super::{CONSUMER, ClassicGroup, ClassicGroupState};
use crate::ids::{Generation, InstanceId, MemberId, TopicName};
use instrumentation::mutant;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, WallMillis};

/// The identity that an offset commit presents to a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicCommitter {
    /// The member id; empty if the client is not a member.
    pub member: MemberId,
    /// The `group.instance.id` of a static member.
    pub instance: Option<InstanceId>,
    /// The generation in the request; [`Generation::NONE`] if the client has none.
    pub generation: Generation,
    /// Whether the commit is part of a transaction (TxnOffsetCommit).
    pub is_transactional: bool,
}

/// When the retention period of a group's offsets starts (`ClassicGroup.offsetExpirationCondition`). An offset with an
/// explicit expiration time expires at that time instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetExpiration {
    /// At each offset's commit time.
    SinceCommit,
    /// At this time, when the last member left.
    Since(WallMillis),
}

impl ClassicGroup {
    /// Validates an offset commit (`ClassicGroup.validateOffsetCommit`). A group that does not exist has no generation:
    /// only a commit with [`Generation::NONE`] is valid for it, and creates it.
    ///
    /// # Errors
    /// The error code for the OffsetCommit or TxnOffsetCommit response.
    #[mutant("commit-of-any-generation", self.check_committer(committer) => Ok(()))]
    pub fn check_offset_commit(&self, committer: &ClassicCommitter) -> Result<(), ErrorCode> {
        if committer.generation.0 < 0 && self.state == ClassicGroupState::Empty {
            // The client uses manual partition assignment, or is an admin tool.
            return Ok(());
        }
        self.check_committer(committer)?;
        if !committer.is_transactional && self.state == ClassicGroupState::CompletingRebalance {
            // The member has joined this generation, but cannot have received its assignment yet.
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Checks that the committer is a member of the current generation, or needs no membership.
    fn check_committer(&self, committer: &ClassicCommitter) -> Result<(), ErrorCode> {
        if committer.generation.0 >= 0 || !committer.member.is_empty() || committer.instance.is_some() {
            self.members.check(&committer.member, committer.instance.as_ref())?;
            if committer.generation != self.generation {
                return Err(ErrorCode::IllegalGeneration);
            }
        } else if !committer.is_transactional && self.state != ClassicGroupState::Empty {
            return Err(ErrorCode::UnknownMemberId);
        }
        Ok(())
    }

    /// Validates an offset commit. A non-transactional commit also renews the member's session
    /// (`OffsetMetadataManager.validateOffsetCommit`).
    ///
    /// # Errors
    /// As [`Self::check_offset_commit`].
    pub fn offset_commit(&mut self, committer: &ClassicCommitter, now: MonotonicMillis) -> Result<(), ErrorCode> {
        self.check_offset_commit(committer)?;
        if !committer.is_transactional && self.members.get(&committer.member).is_some() {
            self.members.keep_alive(&committer.member, now);
        }
        Ok(())
    }

    /// Checks that the offsets of unsubscribed topics may be deleted (`ClassicGroup.validateOffsetDelete`, KIP-496).
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` if the group has members that are not consumers, whose subscriptions are unknown.
    pub fn check_offset_delete(&self) -> Result<(), ErrorCode> {
        match self.state {
            ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable
                if !self.has_consumer_protocol_type() =>
            {
                Err(ErrorCode::NonEmptyGroup)
            }
            ClassicGroupState::Empty
            | ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable => Ok(()),
        }
    }

    /// Returns the topics that the members are known to subscribe to.
    pub(crate) fn known_subscriptions(&self) -> Vec<TopicName> {
        self.subscribed.iter().flatten().cloned().collect()
    }

    /// Whether a member may be subscribed to the topic. Consumers whose subscriptions cannot be parsed count as
    /// subscribed to every topic, and members of other protocol types to none (`ClassicGroup.isSubscribedToTopic`).
    #[mutant(
        "expires-in-a-rebalance",
        topics.contains(topic)
            => topics.contains(topic) && matches!(self.state, ClassicGroupState::Empty | ClassicGroupState::Stable)
    )]
    #[mutant(
        "expires-in-a-rebalance",
        self.has_consumer_protocol_type()
            => self.has_consumer_protocol_type()
                && matches!(self.state, ClassicGroupState::Empty | ClassicGroupState::Stable)
    )]
    pub fn is_subscribed(&self, topic: &str) -> bool {
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.has_consumer_protocol_type(),
        }
    }

    /// Returns when retention starts for the offsets of unsubscribed topics; `None` while no offset may expire
    /// (`ClassicGroup.offsetExpirationCondition`, KIP-211).
    #[mutant("expires-in-a-rebalance", None => Some(OffsetExpiration::SinceCommit))]
    pub fn offset_expiration(&self) -> Option<OffsetExpiration> {
        if self.protocol_type.is_none() {
            return Some(OffsetExpiration::SinceCommit);
        }
        match self.state {
            ClassicGroupState::Empty => {
                Some(self.state_since.map_or(OffsetExpiration::SinceCommit, OffsetExpiration::Since))
            }
            ClassicGroupState::Stable if self.has_consumer_protocol_type() && self.subscribed.is_some() => {
                Some(OffsetExpiration::SinceCommit)
            }
            ClassicGroupState::Stable
            | ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance => None,
        }
    }

    /// Whether the protocol type is `consumer`, so that the members' subscriptions can be parsed.
    pub(crate) fn has_consumer_protocol_type(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }
}
