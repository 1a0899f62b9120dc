//! Pure. Validation of offset commits and offset fetches for a consumer group.

use super::ConsumerGroup;
use crate::ids::{MemberEpoch, MemberId};
use instrumentation::mutant;
use protocol::{
    error_code::ErrorCode,
    ids::{PartitionIndex, TopicId},
};

/// The first version of OffsetCommit that supports `STALE_MEMBER_EPOCH` (KIP-848).
pub(crate) const MEMBER_EPOCH_VERSION: i16 = 9;

/// The reason why an offset commit or fetch is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OffsetValidationError {
    /// The member is not in the group: `UNKNOWN_MEMBER_ID`.
    #[error("Member {member} is not in the group")]
    UnknownMember {
        /// The member id in the request.
        member: MemberId,
    },
    /// The request has the wrong member epoch, so the member may no longer own the partitions: `STALE_MEMBER_EPOCH`.
    #[error("The received member epoch {got} does not match the expected member epoch {expected}")]
    StaleMemberEpoch {
        /// The epoch in the request.
        got: MemberEpoch,
        /// The member's current epoch.
        expected: MemberEpoch,
    },
    /// A classic member's request has the wrong generation: `ILLEGAL_GENERATION`.
    #[error("The received generation {got} does not match the expected generation {expected}")]
    IllegalGeneration {
        /// The generation in the request.
        got: MemberEpoch,
        /// The member's current epoch, which is its generation.
        expected: MemberEpoch,
    },
    /// The request version is too old for a member of a consumer group: `UNSUPPORTED_VERSION`.
    #[error(
        "OffsetCommit version {MEMBER_EPOCH_VERSION} or above must be used by members of consumer groups, not {got}"
    )]
    UnsupportedVersion {
        /// The version of the request.
        got: i16,
    },
}

impl OffsetValidationError {
    /// Returns the Kafka error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownMember { .. } => ErrorCode::UnknownMemberId,
            Self::StaleMemberEpoch { .. } => ErrorCode::StaleMemberEpoch,
            Self::IllegalGeneration { .. } => ErrorCode::IllegalGeneration,
            Self::UnsupportedVersion { .. } => ErrorCode::UnsupportedVersion,
        }
    }
}

impl ConsumerGroup {
    /// Validates an offset commit (`ConsumerGroup.validateOffsetCommit`). A member must send its current epoch, or an
    /// older one since which it has owned all of `partitions` (KIP-1251): a heartbeat can raise the epoch while a
    /// commit is in flight. While the group is empty, a commit without an epoch is also valid: it comes from an admin
    /// client or a consumer with manual partition assignment.
    ///
    /// # Errors
    /// If the member is unknown, has another epoch, or uses the consumer protocol with a version below 9 outside a
    /// transaction.
    #[mutant("older-epoch-is-always-stale", self.has_kept(member, member_epoch, partitions) => false)]
    pub fn validate_commit(
        &self,
        member: &MemberId,
        member_epoch: MemberEpoch,
        partitions: impl ExactSizeIterator<Item = (TopicId, PartitionIndex)>,
        api_version: i16,
        transactional: bool,
    ) -> Result<(), OffsetValidationError> {
        if member_epoch < MemberEpoch::JOIN && self.state().members().is_empty() {
            return Ok(());
        }
        let is_classic = self.state().members().get(member).is_some_and(|member| member.classic.is_some());
        let is_known = self.state().members().contains_key(member);
        if is_known && !transactional && !is_classic && api_version < MEMBER_EPOCH_VERSION {
            return Err(OffsetValidationError::UnsupportedVersion { got: api_version });
        }
        if is_known && self.has_kept(member, member_epoch, partitions) {
            return Ok(());
        }
        self.validate_epoch(member, member_epoch)
    }

    /// Whether `since` is an older epoch of the member, in which it already had these partitions, and at least one.
    fn has_kept(
        &self,
        member: &MemberId,
        since: MemberEpoch,
        mut partitions: impl ExactSizeIterator<Item = (TopicId, PartitionIndex)>,
    ) -> bool {
        let Some(current) = self.state().currents().get(member) else { return false };
        since < current.member_epoch
            && partitions.len() > 0
            && partitions.all(|partition| current.assignment_epochs.get(&partition).is_some_and(|at| *at <= since))
    }

    /// Validates an offset fetch (`ConsumerGroup.validateOffsetFetch`). A member must send its current epoch; a request
    /// without member id and epoch is always valid.
    ///
    /// # Errors
    /// If the member is unknown, or has another epoch.
    pub fn validate_fetch(
        &self,
        member: Option<&MemberId>,
        member_epoch: MemberEpoch,
    ) -> Result<(), OffsetValidationError> {
        match member {
            None if member_epoch < MemberEpoch::JOIN => Ok(()),
            None => Err(OffsetValidationError::UnknownMember { member: MemberId::default() }),
            Some(member) => self.validate_epoch(member, member_epoch),
        }
    }

    fn validate_epoch(&self, member: &MemberId, got: MemberEpoch) -> Result<(), OffsetValidationError> {
        let Some(value) = self.state().members().get(member) else {
            return Err(OffsetValidationError::UnknownMember { member: member.clone() });
        };
        let expected = self.state().member_epoch(member);
        match &value.classic {
            _ if got == expected => Ok(()),
            Some(_) => Err(OffsetValidationError::IllegalGeneration { got, expected }),
            None => Err(OffsetValidationError::StaleMemberEpoch { got, expected }),
        }
    }
}
