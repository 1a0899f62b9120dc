//! Consumer lag: how far each group is behind in each partition, in offsets and in time.

use super::ConsumerGroupService;
use client::{
    ClientError, OffsetAndMetadata, PartitionName,
    admin::{GroupDescription, MemberDescription},
};
use collections::{SortedMap, SortedSet};
use protocol::ids::{Offset, WallMillis};
use runtime::time;
use std::{sync::Arc, time::Duration};

/// A group's progress in one partition, and the member that it is assigned to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLag {
    /// The topic and partition.
    pub partition: PartitionName,
    /// The group's committed offset, if it has one.
    pub committed: Option<OffsetAndMetadata>,
    /// The log end offset, or `None` if the partition does not exist or has no leader.
    pub log_end: Option<Offset>,
    /// The member that the partition is assigned to, if any.
    pub member: Option<Arc<MemberDescription>>,
}

impl PartitionLag {
    /// Returns a group's partitions, without their log end offsets. Assigned partitions come first, starting with the
    /// member that has the most, followed by unassigned partitions with a committed offset
    /// (`ConsumerGroupService.collectGroupsOffsets`).
    pub fn of_group(group: &GroupDescription, mut committed: SortedMap<PartitionName, OffsetAndMetadata>) -> Vec<Self> {
        let mut members: Vec<&MemberDescription> = group.members.iter().collect();
        members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
        let mut rows = Vec::new();
        for member in members {
            let shared = Arc::new(member.clone());
            rows.extend(member.assignment.iter().map(|partition| Self {
                partition: partition.clone(),
                committed: committed.get(partition).cloned(),
                log_end: None,
                member: Some(shared.clone()),
            }));
        }
        rows.iter().for_each(|row| drop(committed.remove(&row.partition)));
        let unassigned =
            |(partition, committed)| Self { partition, committed: Some(committed), log_end: None, member: None };
        rows.extend(committed.into_iter().map(unassigned));
        rows
    }

    /// Returns the log end offset minus the committed offset. The lag is negative if the log lost records or its topic
    /// was recreated.
    pub fn lag(&self) -> Option<i64> {
        Some(self.log_end?.0 - self.committed.as_ref()?.offset.0)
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
        let names: SortedSet<String> = groups.keys().cloned().collect();
        let mut lags = SortedMap::new();
        for (group, committed) in self.admin.list_group_offsets(&names).await {
            let rows = PartitionLag::of_group(&groups[&group], committed?);
            lags.insert(group, rows);
        }
        let partitions: SortedSet<PartitionName> = lags.values().flatten().map(|row| row.partition.clone()).collect();
        let end_offsets = self.end_offsets(partitions).await?;
        lags.values_mut().flatten().for_each(|row| row.log_end = end_offsets.get(&row.partition).copied());
        Ok(lags)
    }

    /// Returns the log end offsets of those requested partitions that have a leader.
    async fn end_offsets(
        &self,
        partitions: SortedSet<PartitionName>,
    ) -> Result<SortedMap<PartitionName, Offset>, ClientError> {
        let topics = partitions.iter().map(|partition| &*partition.topic).collect();
        let online = self.partitions_of(topics).await?;
        let online = online.into_iter().filter(|(partition, has_leader)| *has_leader && partitions.contains(partition));
        let online: Vec<PartitionName> = online.map(|(partition, _)| partition).collect();
        self.consumer.end_offsets(&online, self.timeout).await
    }

    /// Returns the age of the first unread record in each partition, or zero if the group has caught up. Partitions
    /// whose age cannot be determined are omitted.
    pub async fn unread_ages(&self, rows: &[PartitionLag]) -> SortedMap<PartitionName, Duration> {
        let (mut unread_ages, mut unread) = (SortedMap::new(), SortedMap::new());
        for row in rows {
            let (Some(committed), Some(end)) = (&row.committed, row.log_end) else { continue };
            if committed.offset == end {
                unread_ages.insert(row.partition.clone(), Duration::ZERO);
            } else if committed.offset < end {
                unread.insert(row.partition.clone(), committed.offset..end);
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
