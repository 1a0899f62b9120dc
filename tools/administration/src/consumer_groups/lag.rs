//! Consumer lag: how far each group is behind in each partition, in offsets and in time.
//!
//! The lag covers every partition of a topic in which the group has an assignment or a commit. Without a commit, the
//! whole log counts. That is an upper bound, because a broker does not know the members' `auto.offset.reset`.
//!
//! The lag of a share group comes from its coordinator, which knows the finished records above the start offset.

use super::{ConsumerGroupService, GroupKind, GroupOffsets};
use client::{
    ClientError, OffsetAndMetadata, PartitionName,
    admin::{GroupDescription, MemberDescription, SharePartitionOffset},
};
use collections::{SortedMap, SortedSet};
use protocol::ids::{Offset, PartitionIndex, WallMillis};
use runtime::time;
use std::{sync::Arc, time::Duration};

/// A group's progress in one partition, and the member that it is assigned to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    /// The topic and partition.
    pub partition: PartitionName,
    /// The group's committed offset, if it has one.
    pub committed: Option<OffsetAndMetadata>,
    /// The progress of a share group, whose partitions have neither a committed offset nor a single member.
    pub share: Option<SharePartitionOffset>,
    /// The log start offset, if it is known. It matters only without a committed offset.
    pub log_start: Option<Offset>,
    /// The log end offset, or `None` if the partition does not exist or has no leader.
    pub log_end: Option<Offset>,
    /// The member that the partition is assigned to, if any.
    pub member: Option<Arc<MemberDescription>>,
}

impl PartitionLag {
    /// Returns a group's partitions, without the offsets of their logs. Assigned partitions come first, starting with
    /// the member that has the most, followed by unassigned partitions with a committed offset
    /// (`ConsumerGroupService.collectGroupsOffsets`), and by the other partitions of those topics.
    pub fn of_group(
        group: &GroupDescription,
        offsets: GroupOffsets,
        partition_count: impl Fn(&str) -> usize,
    ) -> Vec<Self> {
        let blank =
            |partition| Self { partition, committed: None, share: None, log_start: None, log_end: None, member: None };
        let mut committed = match offsets {
            GroupOffsets::Committed(committed) => committed,
            GroupOffsets::Share(offsets) => {
                return offsets.into_iter().map(|(tp, share)| Self { share: Some(share), ..blank(tp) }).collect();
            }
        };
        let mut members: Vec<&MemberDescription> = group.members.iter().collect();
        members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
        let mut rows = Vec::new();
        for member in members {
            let shared = Arc::new(member.clone());
            rows.extend(member.assignment.iter().map(|partition| Self {
                committed: committed.get(partition).cloned(),
                member: Some(shared.clone()),
                ..blank(partition.clone())
            }));
        }
        for row in &rows {
            committed.remove(&row.partition);
        }
        rows.extend(committed.into_iter().map(|(tp, committed)| Self { committed: Some(committed), ..blank(tp) }));
        let listed: SortedSet<PartitionName> = rows.iter().map(|row| row.partition.clone()).collect();
        for topic in listed.iter().map(|tp| &tp.topic).collect::<SortedSet<_>>() {
            let all = (0..).map(|index| PartitionName { topic: topic.clone(), partition: PartitionIndex(index) });
            rows.extend(all.take(partition_count(topic)).filter(|tp| !listed.contains(tp)).map(blank));
        }
        rows
    }

    /// Returns the committed offset, or the start offset of a share group.
    pub fn offset(&self) -> Option<Offset> {
        self.committed.as_ref().map(|committed| committed.offset).or_else(|| self.share.as_ref()?.start_offset)
    }

    /// Returns the offset from which the lag counts: [`Self::offset`], or else the log start offset. Only a
    /// consumer group has that fallback.
    pub fn first_unread(&self) -> Option<Offset> {
        match self.offset() {
            // The two offsets are not looked up at the same moment.
            None if self.share.is_none() => Some(self.log_start?.min(self.log_end?)),
            offset => offset,
        }
    }

    /// Returns the offset of the first unread record that the log can still have.
    pub fn first_readable(&self) -> Option<Offset> {
        self.first_unread().map(|first| self.log_start.map_or(first, |start| first.max(start)))
    }

    /// Returns the lag of a group, unless that of one of its partitions is unknown, or none has one. A partition in
    /// which the group is ahead adds nothing.
    pub fn total(rows: &[Self]) -> Option<i64> {
        if rows.iter().any(|row| row.log_end.is_none() || row.failure().is_some()) {
            return None;
        }
        rows.iter().filter_map(|row| Some(row.lag()?.max(0))).reduce(i64::saturating_add)
    }

    /// Returns the log end offset minus [`Self::first_unread`]. The lag is negative if the log lost records or its
    /// topic was recreated. For a share group, finished records do not count.
    pub fn lag(&self) -> Option<i64> {
        let distance = self.log_end.zip(self.first_unread()).map(|(end, first)| end.0 - first.0);
        match &self.share {
            // A coordinator reports no negative lag.
            Some(share) => distance.filter(|distance| *distance < 0).or(share.lag),
            None => distance,
        }
    }

    /// Says why the coordinator of a share group could not report this partition, if it could not.
    pub fn failure(&self) -> Option<String> {
        Some(format!("the lag in {} is unknown: {}", self.partition, self.share.as_ref()?.error.as_ref()?))
    }
}

impl ConsumerGroupService {
    /// Returns the lag of each group, in the order of [`PartitionLag::of_group`].
    ///
    /// # Errors
    /// Fails if a request to a coordinator or broker fails.
    pub async fn lags(
        &self,
        groups: &SortedMap<String, GroupDescription>,
    ) -> Result<SortedMap<String, Vec<PartitionLag>>, ClientError> {
        let kinds = Vec::from_iter(groups.iter().map(|(name, group)| (name.clone(), GroupKind::of(group))));
        let listed = self.offsets(&kinds).await.into_iter();
        let committed: Vec<_> =
            listed.map(|(group, offsets)| offsets.map(|it| (group, it))).collect::<Result<_, _>>()?;
        let assigned = groups.values().flat_map(|group| &group.members).flat_map(|member| &member.assignment);
        let stored = Vec::from_iter(committed.iter().flat_map(|(_, offsets)| offsets.partitions()));
        let used = stored.iter().chain(assigned);
        let has_leader = self.partitions_of(used.map(|tp| &*tp.topic).collect()).await?;
        let mut counts: SortedMap<&str, usize> = SortedMap::new();
        for tp in has_leader.keys() {
            *counts.entry(&tp.topic).or_default() += 1;
        }
        let online: Vec<PartitionName> = has_leader.keys().filter(|tp| has_leader[*tp]).cloned().collect();
        let starts = self.consumer.beginning_offsets(&online, self.timeout).await?;
        let ends = self.consumer.end_offsets(&online, self.timeout).await?;
        let mut lags = SortedMap::new();
        for (group, offsets) in committed {
            let mut rows =
                PartitionLag::of_group(&groups[&group], offsets, |topic| counts.get(topic).copied().unwrap_or(0));
            for row in &mut rows {
                row.log_start = starts.get(&row.partition).copied();
                row.log_end = ends.get(&row.partition).copied();
            }
            lags.insert(group, rows);
        }
        Ok(lags)
    }

    /// Returns the age of the first unread record in each partition, or zero if the group has caught up. Partitions
    /// whose age cannot be determined are omitted.
    pub async fn unread_ages(&self, rows: &[PartitionLag]) -> SortedMap<PartitionName, Duration> {
        let mut unread_ages = SortedMap::new();
        let mut unread = SortedMap::new();
        for row in rows {
            let (Some(first), Some(end)) = (row.first_readable(), row.log_end) else { continue };
            if row.lag() == Some(0) {
                unread_ages.insert(row.partition.clone(), Duration::ZERO);
            } else if first < end {
                unread.insert(row.partition.clone(), first..end);
            }
        }
        if unread.is_empty() {
            return unread_ages;
        }
        let found = self.age_admin.first_unread_timestamps(&unread).await;
        let now = time::wall_now();
        // A producer's clock may be ahead of the local clock.
        let age = |timestamp: WallMillis| Duration::from_millis(u64::try_from(now - timestamp.0).unwrap_or(0));
        unread_ages.extend(found.into_iter().map(|(partition, timestamp)| (partition, age(timestamp))));
        unread_ages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_group_has_lag_of_coordinator_unless_ahead_of_log() {
        let lag = |start: Option<i64>, lag: Option<i64>| {
            let share = Some(SharePartitionOffset { start_offset: start.map(Offset), lag, ..Default::default() });
            let partition = PartitionName::new("jobs", PartitionIndex(0));
            let log_start = Some(Offset(0));
            let log_end = Some(Offset(10));
            PartitionLag { partition, committed: None, share, log_start, log_end, member: None }.lag()
        };
        assert_eq!([lag(Some(2), Some(3)), lag(Some(14), Some(0)), lag(None, None)], [Some(3), Some(-4), None]);
    }
}
