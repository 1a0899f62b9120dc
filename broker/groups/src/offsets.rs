//! Pure. Committed and pending offsets: storage, offset retention and deletion.
//!
//! This module holds the replayed offset records. The group decides whether a member may commit. Source: Kafka's
//! `OffsetMetadataManager`, `OffsetExpirationConditionImpl`.
//!
//! An offset is deleted with its topic. **Limitation:** an offset that Kafka wrote has no topic id until its group
//! commits again. It is deleted only if its shard is loaded when the topic is deleted.

mod map;
mod pending;

pub use pending::PendingOffsets;

use crate::{
    ids::{GroupId, TopicName},
    record::{CommittedOffset, Record},
};
use collections::{SortedMap, SortedSet};
use instrumentation::{mutant, sometimes};
use map::OffsetMap;
use protocol::{
    ids::{PartitionIndex, ProducerId, TopicId, WallMillis},
    transaction::TransactionResult,
};

/// The committed offsets of one group.
pub type GroupOffsets = SortedMap<TopicName, SortedMap<PartitionIndex, CommittedOffset>>;

/// The key of an offset record.
pub type OffsetKey = (GroupId, TopicName, PartitionIndex);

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

/// The committed and the pending offsets of all groups of one `__consumer_offsets` partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetStore {
    committed: OffsetMap<CommittedOffset>,
    pending: PendingOffsets,
}

impl OffsetStore {
    /// Applies an offset record outside a transaction. It also replaces the pending offsets with its key. A tombstone
    /// for an absent offset is ignored.
    #[mutant(
        "older-commit-wins",
        partition => value.map_or(partition, |_| PartitionIndex(-1)),
        in self.pending.replace(group, topic, partition)
    )]
    pub fn apply(
        &mut self,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
        value: Option<&CommittedOffset>,
    ) {
        self.pending.replace(group, topic, partition);
        match value {
            Some(value) => self.committed.insert(group, topic, partition, value.clone()),
            None => drop(self.committed.remove(group, topic, partition)),
        }
    }

    /// Applies an offset record of a transaction. The offset is pending until [`Self::end_transaction`].
    pub fn apply_transactional(&mut self, producer: ProducerId, key: OffsetKey, value: CommittedOffset) {
        self.pending.add(producer, key, value);
    }

    /// Commits or drops the pending offsets of a producer, and returns their keys.
    pub fn end_transaction(&mut self, producer: ProducerId, result: TransactionResult) -> Vec<OffsetKey> {
        let mut keys = Vec::new();
        for ((group, topic, partition), value) in self.pending.end(producer, result) {
            if let Some(value) = value {
                self.committed.insert(&group, &topic, partition, value);
            }
            keys.push((group, topic, partition));
        }
        keys
    }

    /// Returns all committed offsets of a group; `None` if it has none.
    pub fn for_group(&self, group: &str) -> Option<&GroupOffsets> {
        self.committed.groups().get(group)
    }

    /// Returns the group's committed offset for a partition.
    pub fn get(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&CommittedOffset> {
        self.committed.get(group, topic, partition)
    }

    /// Returns the pending offsets.
    pub fn pending(&self) -> &PendingOffsets {
        &self.pending
    }

    /// Returns the group's committed offset for a partition, or else its first pending offset.
    pub fn oldest(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&CommittedOffset> {
        let pending = || self.pending.get(group, topic, partition).next().map(|(_, value)| value);
        self.get(group, topic, partition).or_else(pending)
    }

    /// Returns whether a group has committed or pending offsets.
    pub fn has_group(&self, group: &str) -> bool {
        self.for_group(group).is_some() || self.pending.has_group(group)
    }

    /// Returns each group that has committed or pending offsets, once.
    pub fn groups(&self) -> impl Iterator<Item = &GroupId> {
        let only_pending = self.pending.groups().filter(|group| self.for_group(group).is_none());
        self.committed.groups().keys().chain(only_pending)
    }

    /// Returns each partition for which a group has an offset, with the one that [`Self::oldest`] returns.
    fn entries<'a>(
        &'a self,
        group: &'a str,
    ) -> impl Iterator<Item = (&'a TopicName, PartitionIndex, &'a CommittedOffset)> {
        let only_pending =
            self.pending.partitions(group).filter(move |(topic, at)| self.get(group, topic, *at).is_none());
        let only_pending =
            only_pending.filter_map(move |(topic, at)| Some((topic, at, self.oldest(group, topic, at)?)));
        self.committed.entries(group).chain(only_pending)
    }

    /// Returns tombstones for all committed and pending offsets of a group.
    pub fn group_tombstones(&self, group: &str) -> Vec<Record> {
        let id = GroupId::from(group);
        self.entries(group).map(|(topic, partition, _)| tombstone(&id, topic, partition)).collect()
    }

    /// Returns tombstones for the committed and pending offsets of the topics in `deleted`, and visits only their groups
    /// (`OffsetMetadataManager.onPartitionsDeleted`). `current_id` returns the id of the topic that now has a given
    /// name: an offset with that id stays.
    pub fn topic_tombstones(
        &self,
        deleted: &SortedSet<TopicName>,
        current_id: impl Fn(&TopicName) -> Option<TopicId>,
    ) -> Vec<Record> {
        self.tombstones_where(self.groups_of(deleted).into_iter(), |topic, _, oldest| {
            deleted.contains(topic) && oldest.topic_id.is_none_or(|id| Some(id) != current_id(topic))
        })
    }

    /// Returns tombstones for all offsets whose topic id is not that of the topic with its name, or whose partition is
    /// lost. An offset without a topic id stays.
    pub fn stale_tombstones(&self, topics: &dyn crate::consumer::Topics) -> Vec<Record> {
        self.tombstones_where(self.groups(), |topic, partition, oldest| {
            let current_id = topics.topic(topic).map(|topic| topic.id);
            oldest.topic_id.is_some_and(|id| Some(id) != current_id || topics.has_lost(topic, partition))
        })
    }

    /// Returns the groups that have a committed or pending offset for one of these topics.
    fn groups_of<'a>(&'a self, topics: &'a SortedSet<TopicName>) -> SortedSet<&'a GroupId> {
        topics.iter().flat_map(|topic| self.committed.groups_of(topic).chain(self.pending.groups_of(topic))).collect()
    }

    fn tombstones_where<'a>(
        &self,
        groups: impl Iterator<Item = &'a GroupId>,
        is_deleted: impl Fn(&TopicName, PartitionIndex, &CommittedOffset) -> bool,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        for group in groups {
            for (topic, partition, oldest) in self.entries(group) {
                if is_deleted(topic, partition, oldest) {
                    records.push(tombstone(group, topic, partition));
                }
            }
        }
        records
    }

    /// Returns tombstones for a group's expired offsets, and whether they leave it without any. Offsets of subscribed
    /// topics never expire. Nor does one with a pending offset, which its tombstone would delete too
    /// (`OffsetMetadataManager.cleanupExpiredOffsets`).
    #[mutant("pending-offset-expires", self.pending.has_group(group) => false)]
    pub fn expired_tombstones(
        &self,
        group: &str,
        condition: ExpirationCondition,
        subscribes_to: impl Fn(&str) -> bool,
        (now, retention_ms): (WallMillis, i64),
    ) -> (Vec<Record>, bool) {
        let has_pending = self.pending.has_group(group);
        sometimes!(has_pending, "offset retention checks a group with pending offsets");
        let mut records = Vec::new();
        let mut all = !has_pending;
        let Some((group, topics)) = self.committed.groups().get_key_value(group) else { return (records, all) };
        for (topic, partitions) in topics {
            let is_subscribed = subscribes_to(topic);
            for (partition, committed) in partitions {
                let is_pending = has_pending && self.pending.contains(group, topic, *partition);
                if !is_subscribed && !is_pending && is_expired(committed, condition, now, retention_ms) {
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
pub fn tombstone(group: &GroupId, topic: &TopicName, partition: PartitionIndex) -> Record {
    Record::Offset { group: group.clone(), topic: topic.clone(), partition, value: None }
}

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
        assert_eq!(offsets.topic_tombstones(&SortedSet::from(["b".into()]), |_| None).len(), 2);
        assert_eq!(offsets.group_tombstones("g").len(), 3);
        assert_eq!(offsets.group_tombstones("unknown").len(), 0);
    }

    #[test]
    fn topic_deletion_visits_only_groups_with_offsets_of_that_topic() {
        let mut offsets = offsets();
        let value = committed(1, 0, None);
        for number in 0..100 {
            offsets.apply(&format!("other-{number}").into(), &"c".into(), PartitionIndex(0), Some(&value));
        }
        offsets.apply_transactional(ProducerId(1), ("h".into(), "b".into(), PartitionIndex(0)), value);
        let deleted = SortedSet::from([TopicName::from("b"), TopicName::from("unused")]);
        assert_eq!(offsets.groups_of(&deleted).len(), 2);

        offsets.end_transaction(ProducerId(1), TransactionResult::Abort);
        offsets.apply(&"g".into(), &"b".into(), PartitionIndex(0), None);
        assert_eq!(offsets.groups_of(&deleted).len(), 0);
    }

    #[test]
    fn retention_starts_at_commit_when_group_was_already_empty() {
        let removed = expired(&offsets(), ExpirationCondition::Since(WallMillis(0)), "", 1_199);
        assert_eq!(removed, (vec!["a-0".into()], false));
    }
}
