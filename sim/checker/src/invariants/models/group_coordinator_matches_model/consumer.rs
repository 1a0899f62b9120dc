//! Pure. A consumer group (KIP-848). All its state but its timers is in the log, so each request has one right answer.

mod assignments;
mod classic_members;
mod epochs;
mod heartbeat;
mod members;
mod migration;

pub(super) use epochs::KnownTopics;

use super::{
    group::{Identity, member_name},
    require_equal,
};
use client::PartitionName;
use collections::{SortedMap, SortedSet};
use groups::{
    ids::{MemberEpoch, MemberId, TopicName},
    record::{
        AssignmentEpochs, CurrentAssignmentValue, MemberState, MemberValue, Record, RegularExpressionValue,
        TopicPartitions,
    },
};
use metadata::image::Image;
use protocol::{
    error_code::ErrorCode,
    ids::{PartitionIndex, TopicId},
    messages::ConsumerGroupHeartbeatRequest,
};
use std::fmt;
use uuid::Uuid;

pub(super) type PartitionSet = SortedSet<(TopicId, PartitionIndex)>;

/// Flattens the partitions of a record.
pub(super) fn logged_partitions(topics: &TopicPartitions) -> PartitionSet {
    topics.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index))).collect()
}

/// Flattens the partitions of a message.
pub(super) fn sent_partitions<'a>(topics: impl Iterator<Item = (Uuid, &'a Vec<i32>)>) -> PartitionSet {
    topics.flat_map(|(id, indexes)| indexes.iter().map(move |index| (TopicId(id), PartitionIndex(*index)))).collect()
}

/// Resolves the partitions of a classic member, without those of deleted topics.
fn existing_partitions(image: &Image, names: &SortedSet<PartitionName>) -> PartitionSet {
    names.iter().filter_map(|name| Some((image.topic_by_name(&name.topic)?.id, name.partition))).collect()
}

/// Names the partitions for a classic member, without those of deleted topics.
fn named_partitions(image: &Image, partitions: &PartitionSet) -> SortedSet<PartitionName> {
    let named = |(topic, index): &(TopicId, _)| Some(PartitionName::new(&image.topic(*topic)?.name, *index));
    partitions.iter().filter_map(named).collect()
}

#[derive(Clone, Default)]
pub(super) struct ConsumerGroup {
    pub epoch: Option<i32>,
    pub metadata_hash: i64,
    pub target_epoch: i32,
    /// The wall-clock time at which the assignor has computed the target assignment, in milliseconds, or 0.
    pub assigned_at: i64,
    pub members: SortedMap<MemberId, MemberValue>,
    pub targets: SortedMap<MemberId, TopicPartitions>,
    pub assignments: SortedMap<MemberId, CurrentAssignmentValue>,
    pub regexes: SortedMap<String, RegularExpressionValue>,
}

/// What the records say.
impl ConsumerGroup {
    pub fn group_epoch(&self) -> i32 {
        self.epoch.unwrap_or(0)
    }

    pub fn member_epoch(&self, member: &str) -> i32 {
        self.assignments.get(member).map_or(0, |current| current.member_epoch.0)
    }

    pub fn assigned(&self, member: &str) -> PartitionSet {
        self.assignments.get(member).map(|current| logged_partitions(&current.assigned)).unwrap_or_default()
    }

    /// Returns the member's assigned partitions, and those that it has yet to revoke.
    pub fn owned(&self, member: &str) -> PartitionSet {
        let mut owned = self.assigned(member);
        if let Some(current) = self.assignments.get(member) {
            owned.extend(logged_partitions(&current.pending_revocation));
        }
        owned
    }

    pub fn target(&self, member: &str) -> PartitionSet {
        self.targets.get(member).map(logged_partitions).unwrap_or_default()
    }

    pub fn is_classic(&self, member: &str) -> bool {
        self.members.get(member).is_some_and(|value| value.classic.is_some())
    }

    /// Returns whether a static member has left temporarily.
    pub fn has_left(&self, member: &str) -> bool {
        self.member_epoch(member) == MemberEpoch::LEAVE_STATIC.0
    }

    pub fn is_in(&self, member: &str, state: MemberState) -> bool {
        self.assignments.get(member).is_some_and(|current| current.state == state)
    }

    pub fn is_behind(&self, member: &str) -> bool {
        self.member_epoch(member) < self.target_epoch
    }

    /// Returns whether the target assignment is older than the group epoch.
    pub fn is_assigning(&self) -> bool {
        self.epoch > Some(self.target_epoch)
    }

    pub fn instance_owner(&self, instance: Option<&str>) -> Option<&str> {
        let instance = instance?;
        let (owner, _) = self.members.iter().find(|(_, value)| value.instance.as_deref() == Some(instance))?;
        Some(owner)
    }

    /// Returns the topics that each member names or has matched, with repetitions.
    fn subscribed_names(&self) -> impl Iterator<Item = &TopicName> {
        let by_name = self.members.values().flat_map(|member| &member.topics);
        let regexes = self.members.values().filter_map(|member| self.regexes.get(member.regex.as_ref()?));
        by_name.chain(regexes.flat_map(|regex| &regex.topics))
    }

    pub fn is_subscribed(&self, topic: &str) -> bool {
        self.subscribed_names().any(|name| **name == *topic)
    }

    /// Returns whether a member is behind the target epoch, or waits for partitions that no other member has any more.
    pub fn can_advance(&self, member: &str) -> bool {
        if self.is_behind(member) {
            return true;
        }
        if !self.is_in(member, MemberState::UnreleasedPartitions) {
            return false;
        }
        let target = self.target(member);
        self.assignments.keys().all(|other| **other == *member || self.owned(other).is_disjoint(&target))
    }

    /// Returns the name of the state (`ConsumerGroup.maybeUpdateGroupState`).
    pub fn state(&self) -> &'static str {
        let is_reconciled = |member: &MemberId| self.is_in(member, MemberState::Stable) && !self.is_behind(member);
        if self.members.is_empty() {
            "Empty"
        } else if self.is_assigning() {
            "Assigning"
        } else if self.members.keys().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}

/// Fencing.
impl ConsumerGroup {
    pub fn validate(&self, sender: Identity<'_>) -> ErrorCode {
        sender.validate(self.members.contains_key(sender.member), self.instance_owner(sender.instance))
    }

    /// Returns whether the size limit admits the sender. A static member that returns needs no further place
    /// (`throwIfConsumerGroupIsFull`, KAFKA-20601).
    fn has_room_for(&self, sender: Identity<'_>, size_max: usize) -> bool {
        self.members.len() < size_max
            || self.members.contains_key(sender.member)
            || self.instance_owner(sender.instance).is_some()
    }

    /// Checks the sender of a commit or a fetch, whose instance id does not count (`ConsumerGroup.validateMemberEpoch`).
    pub fn validate_epoch(&self, sender: Identity<'_>) -> ErrorCode {
        match self.members.get(sender.member) {
            None => ErrorCode::UnknownMemberId,
            Some(_) if sender.epoch == self.member_epoch(sender.member) => ErrorCode::None,
            Some(member) if member.classic.is_some() => ErrorCode::IllegalGeneration,
            Some(_) => ErrorCode::StaleMemberEpoch,
        }
    }

    /// Checks the sender of a Heartbeat or a SyncGroup (`GroupMetadataManager.classicGroupHeartbeatToConsumerGroup`).
    pub fn validate_classic(&self, sender: Identity<'_>) -> ErrorCode {
        match self.validate(sender) {
            ErrorCode::None if !self.is_classic(sender.member) => ErrorCode::UnknownMemberId,
            ErrorCode::None => self.validate_epoch(sender),
            error => error,
        }
    }

    /// Checks the sender of a ConsumerGroupHeartbeat (`getOrMaybeSubscribeStaticConsumerGroupMember`,
    /// `throwIfConsumerGroupMemberEpochIsInvalid`). Unlike in Kafka, a static member may rejoin with its own member id.
    pub fn validate_heartbeat(&self, sender: Identity<'_>, owned: Option<&PartitionSet>) -> ErrorCode {
        if sender.epoch == 0 {
            let is_taken = self
                .instance_owner(sender.instance)
                .is_some_and(|owner| owner != sender.member && !self.is_classic(owner) && !self.has_left(owner));
            return if is_taken { ErrorCode::UnreleasedInstanceId } else { ErrorCode::None };
        }

        let epoch = self.member_epoch(sender.member);
        let previous = self.assignments.get(sender.member).map(|current| current.previous_member_epoch.0);
        let has_missed_response = sender.epoch < epoch
            && Some(sender.epoch) == previous
            && owned.is_some_and(|owned| owned.is_subset(&self.assigned(sender.member)));
        match self.validate(sender) {
            ErrorCode::None if sender.epoch < 0 || sender.epoch == epoch || has_missed_response => ErrorCode::None,
            ErrorCode::None => ErrorCode::FencedMemberEpoch,
            error => error,
        }
    }

    /// Returns whether the sender has an earlier member epoch, since which it has owned these partitions (KIP-1251).
    pub fn has_kept(&self, sender: Identity<'_>, partitions: &PartitionSet) -> bool {
        let Some(current) = self.assignments.get(sender.member) else { return false };
        let is_kept = |tp| current.assignment_epochs.get(tp).is_some_and(|since| since.0 <= sender.epoch);
        sender.epoch < current.member_epoch.0 && partitions.iter().all(is_kept)
    }

    /// Checks what a new assignment record says about the member's past, on which the rules above rely.
    pub fn check_claims(&self, record: &Record, cause: Option<&ConsumerGroupHeartbeatRequest>) -> Result<(), String> {
        let Record::CurrentAssignment { group, member, value: Some(new) } = record else { return Ok(()) };
        let old = self.assignments.get(member);

        let allowed_previous = match old {
            Some(old) if new.member_epoch > old.member_epoch => [old.member_epoch; 2],
            Some(old) => [old.member_epoch, old.previous_member_epoch],
            // A member of an upgraded classic group starts with its generation in both fields.
            None => [MemberEpoch::JOIN, new.member_epoch],
        };
        if !allowed_previous.contains(&new.previous_member_epoch) {
            let claimed = new.previous_member_epoch;
            return Err(format!(
                "{member} of {group} gets the previous epoch {claimed} instead of {}",
                allowed_previous[0]
            ));
        }

        // A member that joins again has given up its partitions, even if it gets the same ones back.
        let rejoins = cause.is_some_and(|request| request.member_epoch == 0 && request.member_id.as_str() == &**member);
        let expected = old.filter(|_| !rejoins).map(|old| kept_since(old, new)).unwrap_or_default();
        require_equal(&format!("{member} of {group} gets the assignment epochs"), &new.assignment_epochs, &expected)
    }
}

/// Returns the earlier member epoch since which a member has owned each partition that it keeps.
fn kept_since(old: &CurrentAssignmentValue, new: &CurrentAssignmentValue) -> AssignmentEpochs {
    let mut kept = logged_partitions(&new.pending_revocation);
    kept.extend(logged_partitions(&old.assigned).intersection(&logged_partitions(&new.assigned)).copied());

    let mut epochs = AssignmentEpochs::new();
    for tp in kept {
        let since = old.assignment_epochs.get(&tp).copied().unwrap_or(old.member_epoch);
        if (1..new.member_epoch.0).contains(&since.0) {
            epochs.insert(tp, since);
        }
    }
    epochs
}

impl fmt::Display for ConsumerGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a consumer group in epoch {}", self.group_epoch())?;
        for (member, value) in &self.members {
            let protocol = if value.classic.is_some() { "classic " } else { "" };
            let name = member_name(member, value.instance.as_deref());
            write!(f, ", with {protocol}{name} in epoch {}", self.member_epoch(member))?;
        }
        Ok(())
    }
}
