//! Copies the committed offsets of consumer groups.

use crate::{
    ClusterRole::{Source, Target},
    Mirror, MirrorError, MirrorPurpose, PartitionProgress, admin,
    requests::ENTRIES_MAX,
};
use client::{
    ErrorCode, OffsetAndMetadata, PartitionName,
    admin::{GroupListing, GroupState, GroupType},
    consumer::group::offset_commit::OffsetMap,
};
use collections::{SortedMap, SortedSet};
use runtime::mutated;

/// The partitions, by their names in the source.
type Partitions = SortedMap<PartitionName, PartitionProgress>;

impl Mirror {
    /// Commits the offsets that the selected groups have in the source, as far as the records are copied. A group that has
    /// members in the target keeps its offsets.
    ///
    /// # Errors
    /// The last failure; earlier ones become notes. For a promotion, a group with members in the source is one.
    pub async fn sync_groups(&mut self) -> Result<(), MirrorError> {
        if self.progress.partitions().is_empty() || self.options.groups.is_empty() {
            return Ok(());
        }

        let groups = Box::pin(self.selected_groups()).await?;
        let mut failures = Vec::new();
        for groups in groups.chunks(ENTRIES_MAX) {
            let wanted = Box::pin(self.wanted_offsets(groups, &mut failures)).await?;
            Box::pin(self.commit(wanted, &mut failures)).await;
        }
        self.last_of(failures)
    }

    pub(crate) async fn selected_groups(&mut self) -> Result<Vec<GroupListing>, MirrorError> {
        let listed = admin(&self.source).list_groups(&SortedSet::new(), &SortedSet::new()).await;
        let listed = listed.map_err(|error| Source.failed("list the groups", error))?;
        let names = Vec::from_iter(listed.iter().map(|group| group.group_id.as_str()));
        if self.options.purpose != MirrorPurpose::ContinuousCopy
            && let Some(pattern) = self.options.groups.particular().unmatched(&names)
        {
            return Err(MirrorError::NoGroup(pattern));
        }
        if let Some(pattern) = self.options.groups.unmatched(&names) {
            self.note(format!("no group of the source matches '{pattern}'"));
        }

        let mut selected = Vec::new();
        for group in listed {
            if !self.options.groups.matches(&group.group_id) {
                continue;
            }
            if group.group_type == Some(GroupType::Share) {
                self.note(format!("the share group {} is not copied: set its offsets in the target", group.group_id));
            } else {
                selected.push(group);
            }
        }
        Ok(selected)
    }

    /// Returns the offsets for the groups that read a mirrored partition, by their names in the target.
    async fn wanted_offsets(
        &mut self,
        groups: &[GroupListing],
        failures: &mut Vec<MirrorError>,
    ) -> Result<SortedMap<String, OffsetMap>, MirrorError> {
        let names = SortedSet::from_iter(groups.iter().map(|group| group.group_id.clone()));
        let mut results = admin(&self.source).list_group_offsets(&names).await;
        let partitions = partitions_to_commit(self.progress.partitions(), self.options.purpose)?;

        let mut wanted = SortedMap::new();
        for GroupListing { group_id, state, .. } in groups {
            let result = results.remove(group_id).expect("every requested group has a result");
            let has_members = !matches!(state, Some(GroupState::Empty | GroupState::Dead));
            if let Ok(committed) = &result
                && let Some(name) = first_skipping(committed, &partitions)
            {
                self.note(format!("the group {group_id} skips offsets where a mirror starts after them, as in {name}"));
            }
            match result.map(|committed| in_target(committed, &partitions)) {
                Err(error) => failures.push(Source.failed(&format!("read the offsets of {group_id}"), error)),
                Ok(offsets) if offsets.is_empty() => {}
                Ok(_) if has_members && self.options.purpose == MirrorPurpose::Promotion => {
                    failures.push(MirrorError::ActiveGroup(group_id.clone()));
                }
                Ok(offsets) => drop(wanted.insert(self.options.name_in_target(group_id), offsets)),
            }
        }
        Ok(wanted)
    }

    async fn commit(&mut self, wanted: SortedMap<String, OffsetMap>, failures: &mut Vec<MirrorError>) {
        if wanted.is_empty() {
            return;
        }
        let target = admin(&self.target);
        let names = SortedSet::from_iter(wanted.keys().cloned());
        let present = target.list_group_offsets(&names).await;

        for (group, mut offsets) in wanted {
            // The last commit also renews the offsets, which expire in a group without members.
            if let Some(Ok(present)) = present.get(&group)
                && self.options.purpose == MirrorPurpose::ContinuousCopy
            {
                offsets.retain(|tp, offset| present.get(tp) != Some(&*offset));
            }
            if offsets.is_empty() {
                continue;
            }

            let results = target.alter_group_offsets(&group, &offsets).await;
            match results.and_then(|results| results.into_values().collect::<Result<(), _>>()) {
                Ok(()) => self.note(format!("copied the offsets of the group {group}")),
                Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => {
                    self.note(format!("the group {group} has members in the target, and keeps its offsets there"));
                }
                Err(error) => {
                    let is_unreachable = error.code().is_none();
                    failures.push(Target.failed(&format!("commit the offsets of {group}"), error));
                    if is_unreachable {
                        return;
                    }
                }
            }
        }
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

/// Returns a partition whose mirror starts after the group's offset.
fn first_skipping(committed: &OffsetMap, partitions: &Partitions) -> Option<PartitionName> {
    for (name, commit) in committed {
        let copied = partitions.get(name).and_then(|partition| partition.status.offsets.as_ref());
        if copied.is_some_and(|copied| commit.offset < copied.start) {
            return Some(name.clone());
        }
    }
    None
}

/// Converts a group's offsets. One outside the mirror would make a consumer reset its position, by default to the end. With
/// the source's leader epoch, it would wait for metadata that never comes (KIP-320).
fn in_target(committed: OffsetMap, partitions: &Partitions) -> OffsetMap {
    let mut converted = OffsetMap::new();
    for (name, committed) in committed {
        let Some(partition) = partitions.get(&name) else { continue };
        let Some(copied) = &partition.status.offsets else { continue };
        let offset = committed.offset.max(copied.start);
        let offset = mutated!("mirror-commits-past-its-end", offset.min(copied.end), offset);
        converted.insert(partition.target.clone(), OffsetAndMetadata { offset, leader_epoch: None, ..committed });
    }
    converted
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CopyStatus, Obstacle, StopReason};
    use protocol::ids::{LeaderEpoch, MonotonicMillis, Offset, PartitionIndex};

    #[test]
    fn offset_is_clamped_and_keeps_its_metadata_but_not_its_epoch() {
        let [source, target, other] = ["a", "copy-a", "b"].map(|topic| PartitionName::new(topic, PartitionIndex(0)));
        let status = CopyStatus { offsets: Some(Offset(10)..Offset(20)), ..CopyStatus::default() };
        let progress = PartitionProgress { source: source.clone(), target: target.clone(), status };
        let partitions = Partitions::from([(source.clone(), progress)]);

        for (offset, expected) in [(3, 10), (15, 15), (99, 20)] {
            let leader_epoch = Some(LeaderEpoch(7));
            let commit = OffsetAndMetadata { offset: Offset(offset), leader_epoch, metadata: "note".to_owned() };
            let committed = OffsetMap::from([(source.clone(), commit.clone()), (other.clone(), commit.clone())]);
            assert_eq!(first_skipping(&committed, &partitions).is_some(), offset < expected);
            let expected = OffsetAndMetadata { offset: Offset(expected), leader_epoch: None, ..commit };
            assert_eq!(in_target(committed, &partitions), OffsetMap::from([(target.clone(), expected)]));
        }
    }

    fn count_to_commit(obstacle: Option<Obstacle>, purpose: MirrorPurpose) -> Option<usize> {
        let name = PartitionName::new("a", PartitionIndex(0));
        let status = CopyStatus { obstacle, verified_at: Some(MonotonicMillis(1)), ..CopyStatus::default() };
        let progress = PartitionProgress { source: name.clone(), target: name, status };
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
