//! Pure. OffsetCommit, TxnOffsetCommit, OffsetDelete and the validation of OffsetFetch.
//!
//! An offset commit takes these steps:
//!
//! 1. `broker/src/handlers/offset_commit.rs` receives the request, and `broker/src/group_coordinator.rs` finds the
//!    group's shard.
//! 2. The group validates the member and its generation (`broker/groups/src/classic/offsets.rs`) or member epoch
//!    (`broker/groups/src/consumer/offsets.rs`), which fences stale members.
//! 3. This module returns one record per partition (`broker/groups/src/record.rs`).
//! 4. `broker/src/coordinator/shard.rs` appends the records to `__consumer_offsets`, and responds once the high
//!    watermark has passed them.
//!
//! `broker/groups/src/offsets.rs` holds the committed offsets and expires them. The records of a TxnOffsetCommit are pending
//! until the transaction ends (`broker/groups/src/shard/transactions.rs`).

use super::{CoordinatorTime, DelayedResponse, Group, GroupShard};
use crate::{
    classic::ClassicCommitter,
    consumer::{OffsetValidationError, Topics},
    effects::Effects,
    ids::{Generation, GroupId, InstanceId, MemberEpoch, MemberId, TopicName},
    offsets::tombstone,
    record::{CommittedOffset, Record},
};
use instrumentation::mutant;
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, PartitionIndex, TopicId, WallMillis},
};

/// One partition of an OffsetCommit or TxnOffsetCommit request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionCommit {
    /// The topic for which the offset is committed.
    pub topic: TopicName,
    /// The id of that topic when the request arrived.
    pub topic_id: TopicId,
    /// The zero-based index within `topic`.
    pub partition: PartitionIndex,
    /// The offset of the next record to consume.
    pub offset: Offset,
    /// The leader epoch of the last consumed record, if the client sent it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// An opaque string from the client, returned by OffsetFetch.
    pub metadata: String,
}

/// The identity of the client that sends an OffsetCommit or a TxnOffsetCommit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committer {
    /// The member id; empty if the client is not a member.
    pub member: MemberId,
    /// The `group.instance.id` of a static member.
    pub instance: Option<InstanceId>,
    /// The generation, or the member epoch in a consumer group; -1 if the client has none.
    pub generation_or_member_epoch: i32,
    /// The API version of the request, which limits the error codes of the response.
    pub api_version: i16,
    /// Whether the request is a TxnOffsetCommit.
    pub is_transactional: bool,
}

impl Committer {
    fn is_anonymous(&self) -> bool {
        self.generation_or_member_epoch == Generation::NONE.0 && self.member.is_empty() && self.instance.is_none()
    }

    /// Whether the response may have `GROUP_ID_NOT_FOUND` and `STALE_MEMBER_EPOCH`: from version 9 of OffsetCommit
    /// (KIP-848) and version 6 of TxnOffsetCommit (KIP-1319).
    fn knows_consumer_group_errors(&self) -> bool {
        self.api_version >= if self.is_transactional { 6 } else { 9 }
    }

    fn error_code(&self, error: &OffsetValidationError) -> ErrorCode {
        match error.code() {
            // An older producer aborts its transaction after `ILLEGAL_GENERATION`.
            ErrorCode::StaleMemberEpoch if self.is_transactional && !self.knows_consumer_group_errors() => {
                ErrorCode::IllegalGeneration
            }
            code => code,
        }
    }
}

impl GroupShard {
    /// Handles an OffsetCommit or a TxnOffsetCommit, and returns the error code of each partition, to be sent once the
    /// records are committed. `retention_ms` is the retention time that OffsetCommit versions 2 to 4 can request.
    ///
    /// If the group does not exist, a commit without a generation comes from a consumer with manual partition
    /// assignment, and creates a simple group that only stores offsets.
    ///
    /// # Errors
    /// If the client may not commit for this group (`OffsetMetadataManager.validateOffsetCommit`,
    /// `validateTransactionalOffsetCommit`).
    #[mutant("commit-drops-leader-epoch", commit.leader_epoch => None)]
    #[mutant("retention-time-drops-topic-id", Some(commit.topic_id) => expires_at.is_none().then_some(commit.topic_id))]
    pub fn commit(
        &mut self,
        group: &GroupId,
        committer: &Committer,
        commits: Vec<PartitionCommit>,
        retention_ms: Option<i64>,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> (Result<Vec<ErrorCode>, ErrorCode>, Effects<DelayedResponse>) {
        let mut effects = Effects::default();
        if let Err(error) = self.check_commit(group, committer, &commits, clock) {
            return (Err(error), effects);
        }
        let too_large = |commit: &PartitionCommit| commit.metadata.len() > self.config.offset_metadata_bytes_max;
        let expires_at = retention_ms.map(|retention_ms| WallMillis(clock.wall.0.saturating_add(retention_ms)));
        let mut codes = Vec::with_capacity(commits.len());
        for commit in commits {
            if topics.topic(&commit.topic).is_none_or(|topic| topic.id != commit.topic_id)
                || committer.is_transactional && self.has_offset_of_earlier_topic(group, &commit)
            {
                codes.push(ErrorCode::UnknownTopicOrPartition);
                continue;
            }
            if too_large(&commit) {
                codes.push(ErrorCode::OffsetMetadataTooLarge);
                continue;
            }
            codes.push(ErrorCode::None);
            let value = CommittedOffset {
                offset: commit.offset,
                leader_epoch: commit.leader_epoch,
                metadata: commit.metadata,
                committed_at: clock.wall,
                expires_at,
                topic_id: Some(commit.topic_id),
            };
            let topic = commit.topic;
            let partition = commit.partition;
            effects.records.push(Record::Offset { group: group.clone(), topic, partition, value: Some(value) });
        }
        self.schedule(group);
        (Ok(codes), effects)
    }

    /// Whether the topic was recreated, and [`Self::remove_deleted_topics`] has yet to run. A pending offset does not
    /// replace the earlier topic's offset, whose tombstone would then delete both. The client retries.
    fn has_offset_of_earlier_topic(&self, group: &str, commit: &PartitionCommit) -> bool {
        let oldest = self.offsets.oldest(group, &commit.topic, commit.partition);
        oldest.and_then(|oldest| oldest.topic_id).is_some_and(|id| id != commit.topic_id)
    }

    #[mutant("commit-ignores-instance-id", committer.instance.clone() => None)]
    #[mutant("transactional-commit-needs-member", committer.is_anonymous() => false)]
    fn check_commit(
        &mut self,
        group: &GroupId,
        committer: &Committer,
        commits: &[PartitionCommit],
        clock: CoordinatorTime,
    ) -> Result<(), ErrorCode> {
        match self.groups.get_mut(group) {
            Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            Some(Group::Classic(found)) => {
                let classic = ClassicCommitter {
                    member: committer.member.clone(),
                    instance: committer.instance.clone(),
                    generation: Generation(committer.generation_or_member_epoch),
                    is_transactional: committer.is_transactional,
                };
                found.offset_commit(&classic, clock.now)
            }
            // A producer need not name the consumer whose offsets it commits, and cannot before KIP-447 (KAFKA-18060).
            Some(Group::Consumer(_) | Group::Streams(_)) if committer.is_transactional && committer.is_anonymous() => {
                Ok(())
            }
            Some(Group::Consumer(found)) => {
                let epoch = MemberEpoch(committer.generation_or_member_epoch);
                let Committer { member, api_version, is_transactional, .. } = committer;
                let partitions = commits.iter().map(|commit| (commit.topic_id, commit.partition));
                let validated = found.validate_commit(member, epoch, partitions, *api_version, *is_transactional);
                validated.map_err(|error| committer.error_code(&error))
            }
            Some(Group::Streams(found)) => {
                let epoch = MemberEpoch(committer.generation_or_member_epoch);
                let Committer { member, api_version, is_transactional, .. } = committer;
                let partitions = commits.iter().map(|commit| (&commit.topic, commit.partition));
                let validated = found.state.validate_commit(member, epoch, partitions, *api_version, *is_transactional);
                validated.map_err(|error| committer.error_code(&error))
            }
            None if committer.generation_or_member_epoch < 0 => Ok(()),
            None if committer.knows_consumer_group_errors() => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
        }
    }

    /// Validates an OffsetFetch. A consumer group member must send its current epoch; a request without member id and
    /// epoch is always valid (`OffsetMetadataManager.validateOffsetFetch`).
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID` or `STALE_MEMBER_EPOCH`. A group that does not exist is no error: it has no offsets
    /// (`OffsetMetadataManager.fetchOffsets`).
    pub fn check_fetch(&self, group: &str, member: Option<&MemberId>, epoch: MemberEpoch) -> Result<(), ErrorCode> {
        match self.groups.get(group) {
            Some(Group::Consumer(found)) => found.validate_fetch(member, epoch).map_err(|error| error.code()),
            Some(Group::Streams(found)) => found.state.validate_fetch(member, epoch).map_err(|error| error.code()),
            Some(Group::Classic(_) | Group::Share(_)) | None => Ok(()),
        }
    }

    /// Handles an OffsetDelete, and returns the error code of each partition (KIP-496).
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, or `NON_EMPTY_GROUP` if the group has members that are not consumers.
    pub fn delete_offsets(
        &self,
        group: &GroupId,
        partitions: &[(TopicName, PartitionIndex)],
    ) -> (Result<Vec<ErrorCode>, ErrorCode>, Effects<DelayedResponse>) {
        let mut effects = Effects::default();
        let Some(found) = self.groups.get(group) else { return (Err(ErrorCode::GroupIdNotFound), effects) };
        if let Err(error) = found.check_offset_delete() {
            return (Err(error), effects);
        }
        let mut codes = Vec::with_capacity(partitions.len());
        for (topic, partition) in partitions {
            if found.is_subscribed(topic) {
                codes.push(ErrorCode::GroupSubscribedToTopic);
                continue;
            }
            codes.push(ErrorCode::None);
            if self.offsets.oldest(group, topic, *partition).is_some() {
                effects.records.push(tombstone(group, topic, *partition));
            }
        }
        (Ok(codes), effects)
    }
}
