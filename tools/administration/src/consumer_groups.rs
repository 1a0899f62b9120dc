//! The administration of consumer groups and share groups: lag computation and offset resets.
//!
//! Its errors use gregor's wording rather than Kafka's.

mod lag;
mod offset_reset;
mod offsets;
mod scope;

pub use lag::PartitionLag;
pub use offset_reset::{
    OffsetAdjustment, PartitionReset, ResetError, ResetTarget, group_cell, other_groups_in_plan, parse_plan,
};
pub use offsets::{GroupKind, GroupOffsets};
pub use scope::{ResetScope, TopicScope, by_topic};

use client::{
    ClientError, PartitionName,
    admin::{Admin, GroupType},
    cluster::{Cluster, ClusterOptions},
    consumer::{Consumer, ConsumerOptions},
};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use std::time::Duration;

/// The timeout for fetching the first unread records to determine their age.
const AGE_TIMEOUT: Duration = Duration::from_secs(5);

/// A client for administering the consumer groups and share groups of one cluster.
pub struct ConsumerGroupService {
    /// The admin client for requests to coordinators and brokers.
    pub admin: Admin,
    /// The admin client for looking up record ages, which has a shorter timeout.
    age_admin: Admin,
    /// The consumer that looks up log start and end offsets.
    consumer: Consumer,
    timeout: Duration,
}

impl ConsumerGroupService {
    /// Creates the client. Each request is limited to `timeout`.
    pub fn new(options: ClusterOptions, timeout: Duration) -> Self {
        let cluster = Cluster::new(options);
        Self {
            admin: Admin::new(cluster.clone(), timeout),
            age_admin: Admin::new(cluster.clone(), timeout.min(AGE_TIMEOUT)),
            consumer: Consumer::new(cluster, ConsumerOptions::default()),
            timeout,
        }
    }

    /// Returns the ids of all groups of this kind, or of both kinds.
    pub async fn group_ids(&self, kind: Option<GroupKind>) -> Result<SortedSet<String>, ClientError> {
        let listed = self.admin.list_groups(&SortedSet::new(), &SortedSet::new()).await?;
        let is_wanted = |found: GroupKind| kind.is_none_or(|kind| kind == found);
        Ok(listed
            .into_iter()
            .filter(|group| GroupKind::of_listed(group).is_some_and(is_wanted))
            // Kafka's tools for one kind of group leave streams groups alone.
            .filter(|group| kind.is_none() || group.group_type != Some(GroupType::Streams))
            .map(|group| group.group_id)
            .collect())
    }

    /// Returns every partition of these topics, and whether it has a leader. Unknown topics are skipped.
    async fn partitions_of(&self, topics: SortedSet<&str>) -> Result<SortedMap<PartitionName, bool>, ClientError> {
        let topics: Vec<String> = topics.into_iter().map(String::from).collect();
        let mut found = SortedMap::new();
        for (name, described) in self.admin.describe_topics(&topics).await? {
            match described {
                Ok(topic) => found.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|partition| (PartitionName::new(&name, partition.partition), partition.leader.is_some())),
                ),
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(found)
    }
}
