//! Pure. The shard's handling of share groups (KIP-932).
//!
//! A share group has no committed offsets and never migrates, so it has only its id space in common with the other
//! groups: until a group is deleted, even an empty one keeps its id from the other kind.

use super::{CoordinatorTime, DelayedResponse, Group, GroupShard, PreparedChange};
use crate::{
    consumer::{HeartbeatRequest, HeartbeatResponse, Topics},
    effects::Effects,
    ids::{GroupId, MemberEpoch, MemberId},
    record::{ShareTopicsValue, TopicPartitions},
    share::{
        GROUP_ID_BYTES_MAX, ShareDraft, ShareGroup, ShareGroupDescription, ShareGroupError, ShareMembershipConfig,
        ShareStateChange, ShareStateOutcome,
    },
};
use collections::SortedSet;
use instrumentation::mutant;
use protocol::{
    ids::{MonotonicMillis, Offset, TopicId, TopicPartition},
    share::StateEpoch,
};
use std::{borrow::Cow, time::Duration};

/// The result of a request to a share group, and its records.
pub type ShareResult<T> = (Result<T, ShareGroupError>, Effects<DelayedResponse>);

impl GroupShard {
    /// Handles a ShareGroupHeartbeat that has passed [`crate::share::validate_heartbeat`].
    #[mutant("share-session-ends-early", config.session_timeout => config.session_timeout / 2)]
    pub fn share_heartbeat(
        &self,
        id: &GroupId,
        request: &HeartbeatRequest,
        config: &ShareMembershipConfig,
        topics: &dyn Topics,
        clock: CoordinatorTime,
    ) -> ShareResult<HeartbeatResponse> {
        let is_refreshed = self.find_share_group(id).is_some_and(|group| group.is_refreshed);
        let joins = request.member_epoch == MemberEpoch::JOIN;
        let (result, mut effects) = self
            .change_share_group(id, joins, |draft| draft.heartbeat(request, is_refreshed, config, topics, clock.wall));
        if result.is_err() {
            return (result, effects);
        }
        if request.member_epoch == MemberEpoch::LEAVE {
            let decisions = self.leave_decisions(id, &request.member, request.member_epoch);
            effects.prepared.extend(PreparedChange::decisions(id, decisions));
        } else {
            effects.prepared.push(PreparedChange::ShareSession {
                group: id.clone(),
                member: request.member.clone(),
                session_timeout: config.session_timeout,
            });
        }
        (result, effects)
    }

    /// Describes a group for ShareGroupDescribe.
    ///
    /// # Errors
    /// If no share group has this id.
    pub fn describe_share(&self, id: &GroupId, topics: &dyn Topics) -> Result<ShareGroupDescription, ShareGroupError> {
        Ok(self.share_group(id)?.describe(topics))
    }

    /// Returns the initialized partitions of a share group; none if no share group has this id.
    pub fn share_partitions(&self, id: &str) -> TopicPartitions {
        self.find_share_group(id).map(|group| group.state.initialized()).unwrap_or_default()
    }

    /// Starts an AlterShareGroupOffsets, which needs an empty group or creates one.
    pub fn alter_share_offsets(
        &self,
        id: &GroupId,
        offsets: &[(TopicPartition, Option<Offset>)],
        topics: &dyn Topics,
    ) -> ShareResult<()> {
        self.change_share_group(id, true, |draft| draft.reset(offsets, topics))
    }

    /// Starts a DeleteShareGroupOffsets, which needs an empty group. Returns the topics for which the group had state.
    pub fn delete_share_offsets(&self, id: &GroupId, topics: SortedSet<TopicId>) -> ShareResult<SortedSet<TopicId>> {
        self.change_share_group(id, false, |draft| draft.delete_topics(topics))
    }

    /// Returns the ids of all share groups.
    pub fn share_group_ids(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.iter().filter(|(_, group)| group.share().is_some()).map(|(id, _)| id)
    }

    /// Returns whether a share group has this id.
    pub fn is_share_group(&self, id: &str) -> bool {
        self.find_share_group(id).is_some()
    }

    /// Returns the state epochs in which a group has changes that the share coordinators have yet to confirm.
    pub fn pending_state_epochs(&self, id: &str) -> SortedSet<StateEpoch> {
        self.share_topics(id).into_iter().flat_map(ShareTopicsValue::pending_epochs).collect()
    }

    /// Returns a group's pending changes of one state epoch. They may be sent only after the log is committed.
    pub fn share_state_changes(
        &self,
        id: &str,
        epoch: StateEpoch,
        topics: &dyn Topics,
    ) -> Vec<(TopicPartition, ShareStateChange)> {
        self.share_topics(id).map(|value| value.changes(epoch, topics)).unwrap_or_default()
    }

    /// Returns the records for the outcomes of all of [`Self::share_state_changes`].
    pub fn complete_share_state_changes(
        &self,
        id: &GroupId,
        epoch: StateEpoch,
        outcomes: &[(TopicPartition, ShareStateOutcome)],
    ) -> Effects<DelayedResponse> {
        let mut draft = self.share_draft(id);
        draft.complete(epoch, outcomes);
        Effects { records: draft.records, ..Effects::default() }
    }

    fn find_share_group(&self, id: &str) -> Option<&ShareGroup> {
        self.groups.get(id)?.share()
    }

    fn share_topics(&self, id: &str) -> Option<&ShareTopicsValue> {
        self.find_share_group(id)?.state.topics.as_ref()
    }

    fn share_group(&self, id: &GroupId) -> Result<&ShareGroup, ShareGroupError> {
        let group = self.groups.get(id).ok_or_else(|| ShareGroupError::NotFound(id.clone()))?;
        group.share().ok_or_else(|| ShareGroupError::OtherType(id.clone()))
    }

    pub(super) fn share_draft<'a>(&'a self, id: &'a GroupId) -> ShareDraft<'a> {
        let state = self.find_share_group(id).map(|group| Cow::Borrowed(&group.state)).unwrap_or_default();
        ShareDraft { id, state, last_state_epoch: self.last_state_epoch, records: Vec::new(), decisions: Vec::new() }
    }

    /// Runs a request on a share group (`getOrMaybeCreateShareGroup`).
    pub(super) fn change_share_group<T>(
        &self,
        id: &GroupId,
        may_create: bool,
        change: impl FnOnce(&mut ShareDraft<'_>) -> Result<T, ShareGroupError>,
    ) -> ShareResult<T> {
        let mut draft = self.share_draft(id);
        let result = match self.share_group(id) {
            Err(_) if may_create && id.len() > GROUP_ID_BYTES_MAX => Err(ShareGroupError::GroupIdTooLong),
            Err(ShareGroupError::NotFound(_)) if may_create => change(&mut draft),
            found => found.and_then(|_| change(&mut draft)),
        };
        assert!(result.is_ok() || draft.records.is_empty(), "a rejected request has changed share group {id}");
        let mut effects = Effects { records: draft.records, ..Effects::default() };
        effects.prepared.extend(PreparedChange::decisions(id, draft.decisions));
        (result, effects)
    }

    /// Restarts the session of the member whose heartbeat has just been applied.
    #[mutant(
        "share-member-outlives-session",
        session_timeout => session_timeout * 100,
        in group.timers.start(member, now, session_timeout, None)
    )]
    pub(super) fn refresh_share_session(
        &mut self,
        id: &GroupId,
        member: &MemberId,
        session_timeout: Duration,
        now: MonotonicMillis,
    ) {
        if let Some(Group::Share(group)) = self.groups.get_mut(id) {
            group.session_timeout = session_timeout;
            group.is_refreshed = true;
            group.timers.start(member, now, session_timeout, None);
            self.schedule(id);
        }
    }

    /// Removes the members whose sessions have expired, if a share group has this id.
    pub(super) fn expire_share_members(
        &self,
        id: &GroupId,
        now: MonotonicMillis,
        topics: &dyn Topics,
    ) -> Effects<DelayedResponse> {
        let Some(group) = self.find_share_group(id) else { return Effects::default() };
        let removals = self.expirations(id, &group.timers.expired(now));
        let expired: Vec<MemberId> = removals.iter().map(|removal| removal.member.id.clone()).collect();
        let mut draft = self.share_draft(id);
        if !expired.is_empty() {
            instrumentation::reachable!("share group member is fenced after its session timeout");
            draft.fence(&expired, topics);
        }
        self.removal_effects(id, &removals, draft.records)
    }
}
