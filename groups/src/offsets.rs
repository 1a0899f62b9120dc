//! Pure. Committed offsets: storage, offset retention and deletion.
//!
//! This module holds the replayed offset records. The group decides whether a member may commit. Source: Kafka's
//! `OffsetMetadataManager`, `OffsetExpirationConditionImpl`.
//!
//! An offset is deleted with its topic. **Limitation:** an offset that Kafka wrote, or that was committed with its own
//! retention time, has no topic id. It is deleted only if its shard is loaded when the topic is deleted.

use crate::{
    ids::{GroupId, TopicName},
    record::{CommittedOffset, Record},
};
use protocol::ids::{PartitionIndex, TopicId, WallMillis};
use std::collections::{BTreeMap, BTreeSet};

/// The committed offsets of one group.
pub type GroupOffsets = BTreeMap<TopicName, BTreeMap<PartitionIndex, CommittedOffset>>;

/// When the retention period of a group's offsets starts (KIP-211).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpirationCondition {
    /// The offsets do not expire in the group's current state.
    Never,
    /// At each offset's commit time.
    SinceCommit,
    /// At this time, when the last member left, or at the offset's commit time if that is later.
    Since(WallMillis),
}

/// The committed offsets of all groups of one `__consumer_offsets` partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetStore {
    groups: BTreeMap<GroupId, GroupOffsets>,
}

#[instrumentation::mutate]
impl OffsetStore {
    /// Applies an offset record. A tombstone for an absent offset is ignored.
    pub fn apply(
        &mut self,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
        value: Option<&CommittedOffset>,
    ) {
        let Some(value) = value else { return self.remove(group, topic, partition) };
        if !self.groups.contains_key(group) {
            self.groups.insert(group.clone(), GroupOffsets::new());
        }
        let topics = self.groups.get_mut(group).expect("inserted above");
        if !topics.contains_key(topic) {
            topics.insert(topic.clone(), BTreeMap::new());
        }
        topics.get_mut(topic).expect("inserted above").insert(partition, value.clone());
    }

    fn remove(&mut self, group: &GroupId, topic: &TopicName, partition: PartitionIndex) {
        let Some(topics) = self.groups.get_mut(group) else { return };
        if let Some(partitions) = topics.get_mut(topic) {
            partitions.remove(&partition);
            if partitions.is_empty() {
                topics.remove(topic);
            }
        }
        if topics.is_empty() {
            self.groups.remove(group);
        }
    }

    /// Returns all committed offsets of a group; `None` if it has none.
    pub fn for_group(&self, group: &str) -> Option<&GroupOffsets> {
        self.groups.get(group)
    }

    /// Returns the group's committed offset for a partition.
    pub fn get(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&CommittedOffset> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    /// Returns the groups that have committed offsets.
    pub fn groups(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.keys()
    }

    /// Returns tombstones for all offsets of a group.
    pub fn group_tombstones(&self, group: &str) -> Vec<Record> {
        let Some((group, topics)) = self.groups.get_key_value(group) else { return Vec::new() };
        let keys = topics.iter().flat_map(|(topic, partitions)| partitions.keys().map(move |at| (topic, *at)));
        keys.map(|(topic, partition)| tombstone(group, topic, partition)).collect()
    }

    /// Returns tombstones for the offsets of deleted topics (`OffsetMetadataManager.onPartitionsDeleted`). `current_id`
    /// returns the id of the topic that now has a given name. An offset without a topic id is deleted if its topic is
    /// in `deleted`.
    pub fn topic_tombstones(
        &self,
        deleted: &BTreeSet<TopicName>,
        current_id: impl Fn(&TopicName) -> Option<TopicId>,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        for (group, topics) in &self.groups {
            for (topic, partitions) in topics {
                let current = current_id(topic);
                for (partition, committed) in partitions {
                    if committed.topic_id.map_or_else(|| deleted.contains(topic), |id| Some(id) != current) {
                        records.push(tombstone(group, topic, *partition));
                    }
                }
            }
        }
        records
    }

    /// Returns tombstones for a group's expired offsets, and whether all its offsets expired. Offsets of subscribed
    /// topics never expire (`OffsetMetadataManager.cleanupExpiredOffsets`).
    pub fn expired_tombstones(
        &self,
        group: &str,
        condition: ExpirationCondition,
        subscribes_to: impl Fn(&str) -> bool,
        (now, retention_ms): (WallMillis, i64),
    ) -> (Vec<Record>, bool) {
        let Some((group, topics)) = self.groups.get_key_value(group) else { return (Vec::new(), true) };
        let (mut records, mut all) = (Vec::new(), true);
        for (topic, partitions) in topics {
            let is_subscribed = subscribes_to(topic);
            for (partition, committed) in partitions {
                if !is_subscribed && is_expired(committed, condition, now, retention_ms) {
                    records.push(tombstone(group, topic, *partition));
                } else {
                    all = false;
                }
            }
        }
        (records, all)
    }
}

/// Returns the tombstone for one committed offset.
#[instrumentation::mutate]
pub fn tombstone(group: &GroupId, topic: &TopicName, partition: PartitionIndex) -> Record {
    Record::Offset { group: group.clone(), topic: topic.clone(), partition, value: None }
}

#[instrumentation::mutate]
fn is_expired(committed: &CommittedOffset, condition: ExpirationCondition, now: WallMillis, retention_ms: i64) -> bool {
    let since = match condition {
        ExpirationCondition::Never => return false,
        ExpirationCondition::SinceCommit => committed.committed_at,
        ExpirationCondition::Since(since) => since.max(committed.committed_at),
    };
    match committed.expires_at {
        Some(expires_at) => now >= expires_at,
        None => now.0.saturating_sub(since.0) >= retention_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::Offset;

    fn committed(offset: i64, committed_at: i64, expires_at: Option<i64>) -> CommittedOffset {
        CommittedOffset {
            offset: Offset(offset),
            leader_epoch: None,
            metadata: String::new(),
            committed_at: WallMillis(committed_at),
            expires_at: expires_at.map(WallMillis),
            topic_id: None,
        }
    }

    fn offsets() -> OffsetStore {
        let mut offsets = OffsetStore::default();
        for (topic, partition, at) in [("a", 0, 100), ("a", 1, 200), ("b", 0, 300)] {
            let value = committed(7, at, None);
            offsets.apply(&"g".into(), &topic.into(), PartitionIndex(partition), Some(&value));
        }
        offsets
    }

    fn expired(
        offsets: &OffsetStore,
        condition: ExpirationCondition,
        subscribes_to: &str,
        now: i64,
    ) -> (Vec<String>, bool) {
        let (records, all) =
            offsets.expired_tombstones("g", condition, |topic| topic == subscribes_to, (WallMillis(now), 1_000));
        let key = |record: &Record| match record {
            Record::Offset { topic, partition, value: None, .. } => format!("{topic}-{partition}"),
            other => panic!("{other:?}"),
        };
        (records.iter().map(key).collect(), all)
    }

    #[test]
    fn apply_keeps_latest_value_and_ignores_tombstone_for_absent_key() {
        let mut offsets = offsets();
        offsets.apply(&"g".into(), &"a".into(), PartitionIndex(0), Some(&committed(9, 400, None)));
        assert_eq!(offsets.get("g", "a", PartitionIndex(0)).map(|value| value.offset), Some(Offset(9)));
        offsets.apply(&"other".into(), &"a".into(), PartitionIndex(0), None);
        offsets.apply(&"g".into(), &"c".into(), PartitionIndex(0), None);
        for (topic, partition) in [("a", 0), ("a", 1), ("b", 0)] {
            offsets.apply(&"g".into(), &topic.into(), PartitionIndex(partition), None);
        }
        assert_eq!(offsets, OffsetStore::default());
    }

    #[test]
    fn retention_of_empty_group_starts_when_last_member_left() {
        assert_eq!(expired(&offsets(), ExpirationCondition::Since(WallMillis(500)), "", 1_499), (vec![], false));
        let (removed, all) = expired(&offsets(), ExpirationCondition::Since(WallMillis(500)), "", 1_500);
        assert_eq!((removed.len(), all), (3, true));
    }

    #[test]
    fn offsets_of_subscribed_topic_do_not_expire() {
        let (removed, all) = expired(&offsets(), ExpirationCondition::SinceCommit, "a", 9_999);
        assert_eq!((removed, all), (vec!["b-0".into()], false));
        assert_eq!(
            expired(&offsets(), ExpirationCondition::SinceCommit, "", 1_200),
            (vec!["a-0".into(), "a-1".into()], false)
        );
        assert_eq!(expired(&offsets(), ExpirationCondition::Never, "", i64::MAX), (vec![], false));
    }

    #[test]
    fn explicit_expiration_time_overrides_retention() {
        let mut offsets = OffsetStore::default();
        offsets.apply(&"g".into(), &"a".into(), PartitionIndex(0), Some(&committed(1, 0, Some(50))));
        assert_eq!(expired(&offsets, ExpirationCondition::SinceCommit, "", 49), (vec![], false));
        assert_eq!(expired(&offsets, ExpirationCondition::SinceCommit, "", 50), (vec!["a-0".into()], true));
    }

    #[test]
    fn tombstones_cover_all_offsets_of_deleted_topic_or_group() {
        let mut offsets = offsets();
        offsets.apply(&"h".into(), &"b".into(), PartitionIndex(3), Some(&committed(1, 0, None)));
        assert_eq!(offsets.topic_tombstones(&BTreeSet::from(["b".into()]), |_| None).len(), 2);
        assert_eq!(offsets.group_tombstones("g").len(), 3);
        assert_eq!(offsets.group_tombstones("unknown").len(), 0);
    }

    #[test]
    fn retention_starts_at_commit_when_group_was_already_empty() {
        let removed = expired(&offsets(), ExpirationCondition::Since(WallMillis(0)), "", 1_199);
        assert_eq!(removed, (vec!["a-0".into()], false));
    }
}
