//! Pure. A map by group, topic and partition: the key of an offset record.

use crate::ids::{GroupId, TopicName};
use collections::{SortedMap, SortedSet};
use protocol::ids::PartitionIndex;

/// The values of one group.
pub(super) type TopicMap<V> = SortedMap<TopicName, SortedMap<PartitionIndex, V>>;

/// A value for each partition of each group. No group or topic in it is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OffsetMap<V> {
    by_group: SortedMap<GroupId, TopicMap<V>>,
    /// Each topic, with each group that has a value for it.
    by_topic: SortedSet<(TopicName, GroupId)>,
}

impl<V> Default for OffsetMap<V> {
    fn default() -> Self {
        Self { by_group: SortedMap::new(), by_topic: SortedSet::new() }
    }
}

impl<V> OffsetMap<V> {
    pub(super) fn groups(&self) -> &SortedMap<GroupId, TopicMap<V>> {
        &self.by_group
    }

    /// Returns the groups that have a value for a topic.
    pub(super) fn groups_of<'a>(&'a self, topic: &'a TopicName) -> impl Iterator<Item = &'a GroupId> {
        let from_topic = self.by_topic.range((topic.clone(), GroupId::default())..);
        from_topic.take_while(move |(other, _)| other == topic).map(|(_, group)| group)
    }

    pub(super) fn get(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<&V> {
        self.by_group.get(group)?.get(topic)?.get(&partition)
    }

    /// Returns the values of a group, ordered by topic and partition.
    pub(super) fn entries(&self, group: &str) -> impl Iterator<Item = (&TopicName, PartitionIndex, &V)> + use<'_, V> {
        let topics = self.by_group.get(group).into_iter().flatten();
        topics.flat_map(|(topic, values)| values.iter().map(move |(partition, value)| (topic, *partition, value)))
    }

    pub(super) fn insert(&mut self, group: &GroupId, topic: &TopicName, partition: PartitionIndex, value: V) {
        let partitions = self.by_group.entry(group.clone()).or_default().entry(topic.clone()).or_default();
        if partitions.is_empty() {
            self.by_topic.insert((topic.clone(), group.clone()));
        }
        partitions.insert(partition, value);
    }

    pub(super) fn remove(&mut self, group: &GroupId, topic: &TopicName, partition: PartitionIndex) -> Option<V> {
        let topics = self.by_group.get_mut(group)?;
        let partitions = topics.get_mut(topic)?;
        let removed = partitions.remove(&partition);
        if partitions.is_empty() {
            topics.remove(topic);
            self.by_topic.remove(&(topic.clone(), group.clone()));
        }
        if topics.is_empty() {
            self.by_group.remove(group);
        }
        removed
    }
}
