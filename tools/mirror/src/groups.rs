//! Copies the committed offsets of consumer groups.
//!
//! An offset in the target is never lowered, because its consumers may have moved there and gone on. So a group that an
//! operator rewinds in the source stays ahead in the target too. The copier cannot distinguish the two, so a promotion
//! refuses such a group until the operator says that it has moved.
//!
//! Kafka has no conditional commit. If a consumer commits and leaves in the moment between the copier's read and its commit,
//! the group still goes back to its offset in the source.

mod activity;
mod status;

pub(crate) use activity::GroupActivity;

use crate::{
    ClusterRole::{Source, Target},
    Mirror, MirrorError, MirrorPurpose, PartitionProgress, admin,
    requests::ENTRIES_MAX,
    round,
};
use client::{
    ErrorCode, OffsetAndMetadata, PartitionName,
    admin::{GroupListing, GroupState, GroupType},
    consumer::group::offset_commit::OffsetMap,
};
use collections::{SortedMap, SortedSet};
use protocol::ids::Offset;
use runtime::mutant;
use status::GroupStatus;
use std::{fmt, ops::Range};

/// The partitions, by their names in the source.
type Partitions = SortedMap<PartitionName, PartitionProgress>;

/// A group of the source that reads a selected topic.
#[derive(Default)]
struct SourceGroup {
    /// Its name in the source.
    name: String,
    has_members: bool,
    /// Whether consumers that are no members may still commit offsets.
    may_be_committing: bool,
    /// Its offsets in the mirrored topics.
    offsets: OffsetMap,
    /// The first of those partitions whose copy has stopped.
    stopped: Option<PartitionName>,
    /// The selected topics in which it has offsets, and which are not being copied.
    waiting_topics: Vec<String>,
    /// The topics in which it has offsets, and which are not selected or are promoted.
    other_topics: Vec<String>,
    /// The patterns that match no topic. The source hides the offsets in a topic that the copier may not describe.
    unmatched_patterns: Vec<String>,
}

/// A partition in which a group has different offsets in the two clusters.
struct OffsetDifference {
    name: PartitionName,
    in_target: Offset,
    /// `None` if the group has never committed there.
    in_source: Option<Offset>,
}

impl fmt::Display for OffsetDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at offset {} of {}, and ", self.in_target, self.name)?;
        match self.in_source {
            Some(offset) => write!(f, "at {offset} in the source"),
            None => f.write_str("without an offset in the source"),
        }
    }
}

/// What to do about one group's offsets. Of each kind of difference, it has the first.
#[derive(Default)]
struct GroupPlan {
    commits: OffsetMap,
    /// Whether a partition is put off, because the copier has not compared it with the source yet or has an obstacle.
    is_incomplete: bool,
    /// The group's offset in the source is beyond the end of this mirror.
    past_end: Option<PartitionName>,
    /// The group keeps a higher offset.
    ahead: Option<OffsetDifference>,
    /// The group has a lower offset until the commit.
    behind: Option<OffsetDifference>,
    /// The group gets the start of this mirror, which is after its offset in the source.
    skipping: Option<PartitionName>,
}

impl Mirror {
    /// Commits the offsets that the selected groups have in the source, as far as the records are copied. A group that has
    /// members in the target keeps its offsets, and any other keeps those that are higher.
    ///
    /// # Errors
    /// The last failure; earlier ones become notes. For a promotion, a group with members in the source is one, and so is
    /// a group that would skip records in the target.
    pub async fn sync_groups(&mut self) -> Result<(), MirrorError> {
        if self.progress.partitions().is_empty() || self.options.groups.is_empty() {
            return Ok(());
        }

        let groups = Box::pin(self.selected_groups()).await?;
        let mut failures = Vec::new();
        for groups in groups.chunks(ENTRIES_MAX) {
            let groups = Box::pin(self.read_groups(groups, &mut failures)).await;
            let partitions = partitions_to_commit(self.progress.partitions(), self.options.purpose)?;
            let plans = Box::pin(self.plan_groups(groups, &partitions, &mut failures)).await;
            Box::pin(self.copy_groups(plans, &mut failures)).await;
        }
        self.last_of(failures)
    }

    /// Checks that no group of the selected topics has members in the source, or would skip records. Commits nothing.
    pub(crate) async fn check_groups(&mut self) -> Result<(), MirrorError> {
        let groups = Box::pin(self.selected_groups()).await?;
        let mut failures = Vec::new();
        for groups in groups.chunks(ENTRIES_MAX) {
            let groups = Box::pin(self.read_groups(groups, &mut failures)).await;
            // Like a continuous copy, this leaves out the partitions that have an obstacle.
            let partitions = partitions_to_commit(self.progress.partitions(), MirrorPurpose::ContinuousCopy)?;
            Box::pin(self.plan_groups(groups, &partitions, &mut failures)).await;
        }
        self.last_of(failures)
    }

    pub(crate) async fn selected_groups(&mut self) -> Result<Vec<GroupListing>, MirrorError> {
        let listed = admin(&self.source).list_groups(&SortedSet::new(), &SortedSet::new()).await;
        let listed = listed.map_err(|error| Source.failed("list the groups", error))?;
        let names = Vec::from_iter(listed.iter().map(|group| group.group_id.as_str()));
        if self.options.purpose != MirrorPurpose::ContinuousCopy {
            let misspelt = self.options.groups.particular().unmatched(&names);
            self.last_of(misspelt.into_iter().map(MirrorError::NoGroup).collect())?;
        }
        for pattern in self.options.groups.unmatched(&names) {
            self.note(format!("no group of the source matches '{pattern}'"));
        }

        Ok(listed.into_iter().filter(|group| self.options.groups.matches(&group.group_id)).collect())
    }

    /// Names the share groups, which are not copied. For a promotion, one that reads a mirrored topic is a failure.
    async fn check_share_groups(&mut self, groups: &[&GroupListing], failures: &mut Vec<MirrorError>) {
        let mut not_moved = SortedSet::new();
        for GroupListing { group_id, .. } in groups {
            if self.options.purpose != MirrorPurpose::Promotion {
                self.note(format!("the share group {group_id} is not copied: set its offsets in the target"));
            } else if !self.options.moved_groups.matches(group_id) {
                not_moved.insert(group_id.clone());
            }
        }
        if not_moved.is_empty() {
            return;
        }

        for (name, offsets) in admin(&self.source).list_share_group_offsets(&not_moved).await {
            match offsets {
                Ok(offsets) if offsets.keys().any(|tp| self.topics.borrow().contains_key(&*tp.topic)) => {
                    failures.push(MirrorError::ShareGroup(name));
                }
                Ok(_) => {}
                Err(error) => failures.push(Source.failed(&format!("read the offsets of {name}"), error)),
            }
        }
    }

    /// Returns the groups that read a selected topic, by their names in the target.
    async fn read_groups(
        &mut self,
        groups: &[GroupListing],
        failures: &mut Vec<MirrorError>,
    ) -> SortedMap<String, SourceGroup> {
        let (share_groups, groups): (Vec<_>, Vec<_>) =
            groups.iter().partition(|group| group.group_type == Some(GroupType::Share));
        Box::pin(self.check_share_groups(&share_groups, failures)).await;

        let names = SortedSet::from_iter(groups.iter().map(|group| group.group_id.clone()));
        let mut results = admin(&self.source).list_group_offsets(&names).await;
        let mirrored = SortedSet::from_iter(self.topics.borrow().keys().cloned());
        let selected = SortedSet::from_iter(self.selection.borrow().topics.keys().cloned());
        let mut all_stopped = self.progress.partitions();
        all_stopped.retain(|partition| partition.status.stop_reason().is_some());

        let mut read = SortedMap::new();
        for GroupListing { group_id, state, .. } in groups {
            let mut offsets = match results.remove(group_id).expect("every requested group has a result") {
                Ok(offsets) => offsets,
                Err(error) => {
                    failures.push(Source.failed(&format!("read the offsets of {group_id}"), error));
                    continue;
                }
            };
            let topics = SortedSet::from_iter(offsets.keys().map(|name| name.topic.to_string()));
            offsets.retain(|name, _| mirrored.contains(&*name.topic));
            let (waiting_topics, other_topics): (Vec<_>, Vec<_>) =
                topics.difference(&mirrored).cloned().partition(|topic| selected.contains(topic));
            if offsets.is_empty() && waiting_topics.is_empty() {
                continue;
            }

            let others = other_topics.join(", ");
            if !others.is_empty() {
                self.note(format!(
                    "the group {group_id} also has offsets in {others}, which this command does not copy"
                ));
            }
            let has_members = !matches!(state, Some(GroupState::Empty | GroupState::Dead));
            if has_members && self.options.purpose == MirrorPurpose::Promotion {
                failures.push(MirrorError::ActiveGroup(group_id.clone()));
                continue;
            }

            let now = round::now();
            let activity = GroupActivity::after(self.group_activity.get(group_id), &offsets, has_members, now);
            let may_be_committing = activity.may_be_committing(now);
            self.group_activity.insert(group_id.clone(), activity);

            let stopped = all_stopped.iter().find(|partition| offsets.contains_key(&partition.source));
            let group = SourceGroup {
                name: group_id.clone(),
                has_members,
                may_be_committing,
                stopped: stopped.map(|partition| partition.source.clone()),
                offsets,
                waiting_topics,
                other_topics,
                unmatched_patterns: self.progress.unmatched_patterns(),
            };
            read.insert(self.options.name_in_target(group_id), group);
        }
        read
    }

    /// Compares the groups with those of the target. Leaves out a group that stands in the way of a promotion.
    async fn plan_groups(
        &self,
        groups: SortedMap<String, SourceGroup>,
        partitions: &Partitions,
        failures: &mut Vec<MirrorError>,
    ) -> Vec<(String, SourceGroup, GroupPlan)> {
        let mut plans = Vec::new();
        if groups.is_empty() {
            return plans;
        }
        let names = SortedSet::from_iter(groups.keys().cloned());
        let mut results = admin(&self.target).list_group_offsets(&names).await;

        for (name, group) in groups {
            let present = match results.remove(&name).expect("every requested group has a result") {
                Ok(present) => present,
                Err(error) => {
                    failures.push(Target.failed(&format!("read the offsets of {name}"), error));
                    continue;
                }
            };
            let mut plan = GroupPlan::new(group.offsets.clone(), &present, partitions);
            if let Some(ahead) = &plan.ahead
                && self.options.purpose == MirrorPurpose::Promotion
                && !self.options.moved_groups.matches(&group.name)
            {
                failures.push(MirrorError::GroupAhead(group.name, ahead.to_string()));
                continue;
            }
            // The last commit also renews the offsets, which expire in a group without members.
            if self.options.purpose == MirrorPurpose::ContinuousCopy {
                plan.commits.retain(|tp, offset| present.get(tp) != Some(&*offset));
            }
            plans.push((name, group, plan));
        }
        plans
    }

    async fn copy_groups(&mut self, plans: Vec<(String, SourceGroup, GroupPlan)>, failures: &mut Vec<MirrorError>) {
        let target = admin(&self.target);
        for (name, group, plan) in plans {
            let mut committed = Ok(());
            if !plan.commits.is_empty() {
                let results = target.alter_group_offsets(&name, &plan.commits).await;
                committed = results.and_then(|results| results.into_values().collect::<Result<(), _>>());
            }
            match committed {
                Ok(()) => {
                    if let Some(tp) = &plan.skipping {
                        self.note(format!(
                            "the group {name} is behind the start of the mirror {}, and goes on from there: the move \
                             loses nothing, unless the source still has older records, as after --from-time",
                            tp.topic
                        ));
                    }
                    if let Some(status) = GroupStatus::after_commit(&group, &plan, self.options.purpose) {
                        self.report(&name, status);
                    }
                }
                Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => {
                    self.report(&name, GroupStatus::in_use(&group, &plan));
                }
                Err(error) => {
                    let is_unreachable = error.code().is_none();
                    failures.push(Target.failed(&format!("commit the offsets of {name}"), error));
                    if is_unreachable {
                        return;
                    }
                }
            }
        }
    }

    /// Notes a group's status, unless only its offsets have changed.
    fn report(&mut self, group: &str, status: GroupStatus) {
        if self.group_summaries.get(group) != Some(&status.summary) {
            (self.listener)(&status.describe(group));
            self.group_summaries.insert(group.to_owned(), status.summary);
        }
    }
}

impl GroupPlan {
    /// Takes the group's offsets in the source and in the target.
    fn new(committed: OffsetMap, present: &OffsetMap, partitions: &Partitions) -> Self {
        let mut plan = Self::default();
        for (name, partition) in partitions.iter().filter(|_| !present.is_empty()) {
            if let (Some(kept), Some(copied)) = (present.get(&partition.target), &partition.status.offsets)
                && !committed.contains_key(name)
                && kept.offset > copied.start
            {
                let name = partition.target.clone();
                plan.ahead.get_or_insert(OffsetDifference { name, in_target: kept.offset, in_source: None });
            }
        }

        for (name, commit) in committed {
            if let Some(partition) = partitions.get(&name)
                && let Some(copied) = &partition.status.offsets
            {
                let kept = present.get(&partition.target).map(|kept| kept.offset);
                plan.add(&partition.target, copied, commit, kept);
            } else {
                plan.is_incomplete = true;
            }
        }
        plan
    }

    /// An offset outside the mirror would make a consumer reset its position, by default to the end. With the source's
    /// leader epoch, it would wait for metadata that never comes (KIP-320).
    #[mutant("mirror-commits-past-its-end", in_source.max(copied.start).min(copied.end) => in_source.max(copied.start))]
    #[mutant("mirror-rewinds-moved-group", *kept > offset => false)]
    fn add(&mut self, name: &PartitionName, copied: &Range<Offset>, commit: OffsetAndMetadata, kept: Option<Offset>) {
        let in_source = commit.offset;
        let difference = |in_target| OffsetDifference { name: name.clone(), in_target, in_source: Some(in_source) };
        let offset = in_source.max(copied.start).min(copied.end);

        if let Some(kept) = kept.filter(|kept| *kept > offset) {
            // Otherwise only this copier's view of the mirror's end is behind.
            if kept > in_source {
                self.ahead.get_or_insert(difference(kept));
            }
            if kept < in_source {
                self.past_end.get_or_insert(name.clone());
            }
            return;
        }

        if let Some(kept) = kept.filter(|kept| *kept < in_source) {
            self.behind.get_or_insert(difference(kept));
        }
        if offset > in_source {
            self.skipping.get_or_insert(name.clone());
        }
        if offset < in_source {
            self.past_end.get_or_insert(name.clone());
        }
        self.commits.insert(name.clone(), OffsetAndMetadata { offset, leader_epoch: None, ..commit });
    }
}

/// Returns the partitions whose offsets are copied now. A continuous copy puts off any with an obstacle: its source may be a
/// recreated topic, or it may be promoted and have newer offsets. The last copy of the offsets must leave out none.
fn partitions_to_commit(all: Vec<PartitionProgress>, purpose: MirrorPurpose) -> Result<Partitions, MirrorError> {
    let mut partitions = Partitions::new();
    for partition in all {
        let is_verified = partition.status.verified_at.is_some() && partition.status.obstacle.is_none();
        if purpose == MirrorPurpose::ContinuousCopy && !is_verified {
            continue;
        }
        if let Some(reason) = partition.status.stop_reason() {
            return Err(MirrorError::Stopped(partition.source.clone(), reason.clone()));
        }
        partitions.insert(partition.source.clone(), partition);
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CopyStatus, Obstacle, StopReason};
    use protocol::ids::{LeaderEpoch, MonotonicMillis, PartitionIndex};

    fn name(topic: &str) -> PartitionName {
        PartitionName::new(topic, PartitionIndex(0))
    }

    fn commit(offset: i64, leader_epoch: Option<LeaderEpoch>) -> OffsetAndMetadata {
        OffsetAndMetadata { offset: Offset(offset), leader_epoch, metadata: "note".to_owned() }
    }

    /// The mirror has the offsets 10 to 19.
    fn plan(in_source: i64, in_target: Option<i64>) -> GroupPlan {
        let status = CopyStatus { offsets: Some(Offset(10)..Offset(20)), ..CopyStatus::default() };
        let progress = PartitionProgress { source: name("a"), target: name("copy-a"), status };
        let committed = OffsetMap::from([(name("a"), commit(in_source, Some(LeaderEpoch(7))))]);
        let present = OffsetMap::from_iter(in_target.map(|offset| (name("copy-a"), commit(offset, None))));
        GroupPlan::new(committed, &present, &Partitions::from([(name("a"), progress)]))
    }

    #[test]
    fn offset_is_clamped_and_keeps_its_metadata_but_not_its_epoch() {
        for (offset, expected) in [(3, 10), (15, 15), (99, 20)] {
            let plan = plan(offset, None);
            assert_eq!(plan.commits, OffsetMap::from([(name("copy-a"), commit(expected, None))]));
            assert_eq!(plan.skipping.is_some(), offset < expected);
            assert_eq!(plan.past_end.is_some(), offset > expected);
        }
    }

    #[test]
    fn offset_in_target_rises_but_never_falls() {
        for (in_source, in_target, committed, is_ahead) in [
            (15, 12, Some(15), false),
            (15, 15, Some(15), false),
            (15, 16, None, true),
            (3, 10, Some(10), false),
            (3, 16, None, true),
            (99, 25, None, false),
        ] {
            let plan = plan(in_source, Some(in_target));
            let offset = plan.commits.get(&name("copy-a")).map(|commit| commit.offset.0);
            assert_eq!((offset, plan.ahead.is_some()), (committed, is_ahead), "from {in_source} to {in_target}");
        }
    }

    #[test]
    fn moved_group_skips_nothing_when_its_offset_in_source_has_expired() {
        let plan = plan(3, Some(16));
        assert_eq!(plan.skipping, None);
        assert_eq!(plan.ahead.unwrap().to_string(), "at offset 16 of copy-a-0, and at 3 in the source");
    }

    #[test]
    fn group_is_ahead_where_it_has_read_only_in_target() {
        let status = CopyStatus { offsets: Some(Offset(10)..Offset(20)), ..CopyStatus::default() };
        let partitions =
            Partitions::from([(name("a"), PartitionProgress { source: name("a"), target: name("a"), status })]);
        let ahead = |offset| {
            let present = OffsetMap::from([(name("a"), commit(offset, None))]);
            GroupPlan::new(OffsetMap::new(), &present, &partitions).ahead.map(|ahead| ahead.to_string())
        };
        assert_eq!(ahead(10), None);
        assert_eq!(ahead(11).unwrap(), "at offset 11 of a-0, and without an offset in the source");
    }

    #[test]
    fn group_is_incomplete_while_partition_is_put_off() {
        let committed = OffsetMap::from([(name("a"), commit(15, None))]);
        assert!(GroupPlan::new(committed, &OffsetMap::new(), &Partitions::new()).is_incomplete);
    }

    fn count_to_commit(obstacle: Option<Obstacle>, purpose: MirrorPurpose) -> Option<usize> {
        let status = CopyStatus { obstacle, verified_at: Some(MonotonicMillis(1)), ..CopyStatus::default() };
        let progress = PartitionProgress { source: name("a"), target: name("a"), status };
        partitions_to_commit(vec![progress], purpose).ok().map(|partitions| partitions.len())
    }

    #[test]
    fn only_continuous_copy_puts_off_partition_with_obstacle() {
        let waiting = Some(Obstacle::Waiting("the mirror has changed".to_owned()));
        let stopped = Some(Obstacle::Stopped(StopReason::Recreated));
        assert_eq!(count_to_commit(None, MirrorPurpose::ContinuousCopy), Some(1));
        assert_eq!(count_to_commit(waiting.clone(), MirrorPurpose::ContinuousCopy), Some(0));
        assert_eq!(count_to_commit(waiting, MirrorPurpose::Promotion), Some(1));
        assert_eq!(count_to_commit(stopped, MirrorPurpose::OneTimeCopy), None);
    }
}
