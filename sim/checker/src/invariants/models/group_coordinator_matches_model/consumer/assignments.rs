//! Pure. The target assignment of a consumer group, and the steps by which a member reaches it (KIP-848).
//!
//! Suppose that `a` has partitions 0 and 1, and its target is 1 and 2. Its next heartbeat must leave it in its epoch with
//! partition 1. Once it reports that it no longer owns 0, it must get the new epoch, and partition 2 unless another member
//! still has that.

use super::{
    super::{operation::GroupOperation, require_equal},
    ConsumerGroup, PartitionSet, logged_partitions,
};
use collections::{SortedMap, SortedSet};
use groups::{
    ids::MemberId,
    record::{MemberState, Record},
};
use metadata::image::Image;
use protocol::ids::{PartitionIndex, TopicId};

/// How far a member has got towards its target.
#[derive(Debug, Default, PartialEq)]
struct Progress {
    epoch: i32,
    state: MemberState,
    assigned: PartitionSet,
    to_revoke: PartitionSet,
}

/// A request that moves one member.
pub(super) struct MemberStep<'a> {
    pub member: &'a MemberId,
    /// The static member whose place it takes.
    pub replaced: Option<&'a MemberId>,
    /// The partitions that it reports as owned, unless they are unchanged.
    pub owned: Option<&'a PartitionSet>,
}

impl MemberStep<'_> {
    /// Returns the id that the member had before the request.
    pub fn former(&self) -> &MemberId {
        self.replaced.unwrap_or(self.member)
    }

    fn may_own_any(&self, partitions: &PartitionSet) -> bool {
        self.owned.is_none_or(|owned| !owned.is_disjoint(partitions))
    }
}

impl ConsumerGroup {
    fn progress(&self, member: &str) -> Progress {
        let Some(current) = self.assignments.get(member) else { return Progress::default() };
        Progress {
            epoch: current.member_epoch.0,
            state: current.state,
            assigned: logged_partitions(&current.assigned),
            to_revoke: logged_partitions(&current.pending_revocation),
        }
    }

    /// Returns the existing topics that a member names or has matched.
    fn topics_of(&self, member: &str, image: &Image) -> SortedSet<TopicId> {
        let Some(value) = self.members.get(member) else { return SortedSet::new() };
        let matched = value.regex.iter().filter_map(|regex| self.regexes.get(regex)).flat_map(|regex| &regex.topics);
        value.topics.iter().chain(matched).filter_map(|name| Some(image.topic_by_name(name)?.id)).collect()
    }

    /// A member gets a new epoch and further partitions only once it has revoked the others (`computeNextAssignment`).
    fn towards_target(&self, step: &MemberStep<'_>, current: Progress, image: &Image) -> Progress {
        let topics = self.topics_of(step.member, image);
        let mut target = self.target(step.member);
        target.retain(|(topic, _)| topics.contains(topic));

        let kept: PartitionSet = current.assigned.intersection(&target).copied().collect();
        let to_revoke = &current.assigned - &target;
        if !to_revoke.is_empty() && step.may_own_any(&to_revoke) {
            return Progress {
                epoch: current.epoch,
                state: MemberState::UnrevokedPartitions,
                assigned: kept,
                to_revoke,
            };
        }

        let mut assigned = target.clone();
        for (_, other) in self.assignments.iter().filter(|(id, _)| *id != step.member && kept != target) {
            for (topic, indexes) in other.assigned.iter().chain(&other.pending_revocation) {
                assigned.retain(|tp| tp.0 != *topic || !indexes.contains(&tp.1) || kept.contains(tp));
            }
        }
        let state = if assigned == target { MemberState::Stable } else { MemberState::UnreleasedPartitions };
        Progress { epoch: self.target_epoch, state, assigned, to_revoke: PartitionSet::new() }
    }

    /// A member that drops a topic must revoke its partitions without waiting for a target (`updateCurrentAssignment`).
    fn within_subscription(&self, step: &MemberStep<'_>, mut current: Progress, image: &Image) -> Progress {
        let topics = self.topics_of(step.member, image);
        let (assigned, dropped): (PartitionSet, PartitionSet) =
            current.assigned.iter().copied().partition(|(topic, _)| topics.contains(topic));
        let to_revoke: PartitionSet = current.to_revoke.iter().chain(&dropped).copied().collect();
        if !dropped.is_empty() && step.may_own_any(&to_revoke) {
            current.state = MemberState::UnrevokedPartitions;
            current.to_revoke = to_revoke;
        }
        Progress { assigned, ..current }
    }
}

impl GroupOperation<'_> {
    /// Checks the assignments after an accepted request (`CurrentAssignmentBuilder`).
    pub(super) fn check_assignments(&self, before: &ConsumerGroup, step: &MemberStep<'_>) -> Result<(), String> {
        let after = &self.after.consumer;
        if after.target_epoch != before.target_epoch {
            self.check_new_target()?;
        } else if !self.written.is_empty() {
            require_equal("stored the target", after.target(step.member), before.target(step.former()))?;
        }
        self.check_bystanders(before, Some(step.member))?;

        let mut current = before.progress(step.former());
        if step.replaced.is_some() {
            current.epoch = 0;
        }
        let can_move = match current.state {
            MemberState::Stable => current.epoch != after.target_epoch,
            MemberState::UnrevokedPartitions => !step.may_own_any(&current.to_revoke),
            MemberState::UnreleasedPartitions | MemberState::Unknown => true,
        };
        let expected = if can_move {
            after.towards_target(step, current, self.image)
        } else if before.subscription(step.former()) != after.subscription(step.member) {
            after.within_subscription(step, current, self.image)
        } else {
            current
        };
        require_equal("left the member at", after.progress(step.member), expected)
    }

    /// Checks that the members other than the sender keep their assignments, and their targets unless the assignor has run.
    pub(super) fn check_bystanders(&self, before: &ConsumerGroup, sender: Option<&MemberId>) -> Result<(), String> {
        let after = &self.after.consumer;
        let is_bystander = |member: &MemberId| Some(member) != sender && after.members.contains_key(member);
        for record in self.written {
            match record {
                Record::CurrentAssignment { member, .. } if is_bystander(member) => {
                    require_equal(&format!("left {member} at"), after.progress(member), before.progress(member))?;
                }
                Record::TargetAssignment { member, .. }
                    if is_bystander(member) && after.target_epoch == before.target_epoch =>
                {
                    require_equal(
                        &format!("stored for {member} the target"),
                        after.target(member),
                        before.target(member),
                    )?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that the assignor has given each partition to a subscriber. If all members have the same topics, it must also
    /// have spread them evenly: `range` each topic by itself, and `uniform` all together.
    fn check_new_target(&self) -> Result<(), String> {
        let group = &self.after.consumer;
        let mut unassigned = PartitionSet::new();
        for (topic, count) in group.subscribed_topics(self.image) {
            unassigned.extend((0..count as i32).map(|index| (topic, PartitionIndex(index))));
        }

        let is_range = group.preferred_assignor(&self.settings.assignors).is_some_and(|name| name == "range");
        let mut subscriptions = SortedSet::new();
        let mut shares: SortedMap<Option<TopicId>, SortedMap<&MemberId, usize>> = SortedMap::new();
        for member in group.members.keys() {
            let topics = group.topics_of(member, self.image);
            for tp @ (topic, index) in group.target(member) {
                if !topics.contains(&topic) || !unassigned.remove(&tp) {
                    return Err(format!("made {topic}-{index} a target of {member}, which cannot have it"));
                }
                *shares.entry(is_range.then_some(topic)).or_default().entry(member).or_default() += 1;
            }
            subscriptions.insert(topics);
        }
        if let Some((topic, index)) = unassigned.first() {
            return Err(format!("made {topic}-{index} the target of no member"));
        }

        for counts in shares.values().filter(|_| subscriptions.len() == 1) {
            let most = counts.values().copied().max().unwrap_or(0);
            let fewest = counts.values().copied().min().filter(|_| counts.len() == group.members.len()).unwrap_or(0);
            if most > fewest + 1 {
                return Err(format!("gave one member {most} partitions, and another with the same topics {fewest}"));
            }
        }
        Ok(())
    }
}
