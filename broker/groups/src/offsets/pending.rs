//! Pure. Pending offsets: the offsets that open transactions have committed, and that can still take effect.
//!
//! Of the records with one key, compaction keeps the last that was not aborted. The coordinator must choose the same
//! one, so the position of the record decides, and not that of the commit marker
//! (`OffsetMetadataManager.replayEndTransactionMarker`). Kafka compares log offsets when the marker arrives. Here a
//! pending offset is dropped as soon as a later record takes effect, so it no longer makes its partition unstable.
//!
//! No operation scans the open transactions.

use super::{OffsetKey, map::OffsetMap};
use crate::{
    ids::{GroupId, TopicName},
    record::CommittedOffset,
};
use collections::SortedMap;
use protocol::{
    ids::{PartitionIndex, ProducerId},
    transaction::TransactionResult,
};

/// The order of a transactional record among all others of the log.
type Position = u64;

/// The pending offsets with one key, in log order: at most one for each producer.
type Candidates = SortedMap<Position, (ProducerId, CommittedOffset)>;

/// The pending offsets of all groups of one `__consumer_offsets` partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingOffsets {
    by_key: OffsetMap<Candidates>,
    /// The same offsets by transaction.
    by_producer: SortedMap<ProducerId, SortedMap<OffsetKey, Position>>,
    last_position: Position,
}

impl PendingOffsets {
    /// Returns whether an open transaction may still change the group's offset for a partition.
    pub fn contains(&self, group: &str, topic: &str, partition: PartitionIndex) -> bool {
        self.by_key.get(group, topic, partition).is_some()
    }

    /// Returns the partitions for which a group has pending offsets, in order.
    pub fn partitions(&self, group: &str) -> impl Iterator<Item = (&TopicName, PartitionIndex)> + use<'_> {
        self.by_key.entries(group).map(|(topic, partition, _)| (topic, partition))
    }

    /// Returns the pending offsets for a partition with their producers, in log order.
    pub fn get(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> impl Iterator<Item = &(ProducerId, CommittedOffset)> + use<'_> {
        self.by_key.get(group, topic, partition).into_iter().flat_map(Candidates::values)
    }

    /// Returns whether no offset is pending.
    pub fn is_empty(&self) -> bool {
        self.by_producer.is_empty()
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &GroupId> {
        self.by_key.groups().keys()
    }

    pub(super) fn groups_of<'a>(&'a self, topic: &'a TopicName) -> impl Iterator<Item = &'a GroupId> {
        self.by_key.groups_of(topic)
    }

    pub(super) fn has_group(&self, group: &str) -> bool {
        self.by_key.groups().contains_key(group)
    }

    /// Adds an offset to a producer's transaction, in place of its earlier offset with that key.
    pub(super) fn add(&mut self, producer: ProducerId, key: OffsetKey, value: CommittedOffset) {
        let (group, topic, partition) = &key;
        let mut candidates = self.by_key.remove(group, topic, *partition).unwrap_or_default();
        self.last_position += 1;
        candidates.insert(self.last_position, (producer, value));
        if let Some(earlier) = self.by_producer.entry(producer).or_default().insert(key.clone(), self.last_position) {
            candidates.remove(&earlier);
        }
        self.by_key.insert(group, topic, *partition, candidates);
    }

    /// Drops the pending offsets with a key, because a record outside a transaction follows them.
    pub(super) fn replace(&mut self, group: &GroupId, topic: &TopicName, partition: PartitionIndex) {
        if let Some(candidates) = self.by_key.remove(group, topic, partition) {
            instrumentation::reachable!("offset record replaces a pending offset");
            self.forget(&(group.clone(), topic.clone(), partition), candidates);
        }
    }

    /// Ends a producer's transaction. Returns the keys of its pending offsets, each with the offset if it takes effect.
    pub(super) fn end(
        &mut self,
        producer: ProducerId,
        result: TransactionResult,
    ) -> Vec<(OffsetKey, Option<CommittedOffset>)> {
        let mut ended = Vec::new();
        for (key, position) in self.by_producer.remove(&producer).unwrap_or_default() {
            let (group, topic, partition) = &key;
            let mut candidates = self.by_key.remove(group, topic, *partition).expect("both maps hold every offset");
            let (_, value) = candidates.remove(&position).expect("both maps hold every offset");
            if result.is_commit() {
                let later = candidates.split_off(&position);
                self.forget(&key, std::mem::replace(&mut candidates, later));
            }
            if !candidates.is_empty() {
                self.by_key.insert(group, topic, *partition, candidates);
            }
            ended.push((key, result.is_commit().then_some(value)));
        }
        ended
    }

    /// Removes offsets that were taken out of `by_key` from their transactions.
    fn forget(&mut self, key: &OffsetKey, replaced: Candidates) {
        for (producer, _) in replaced.into_values() {
            let keys = self.by_producer.get_mut(&producer).expect("both maps hold every offset");
            keys.remove(key);
            if keys.is_empty() {
                self.by_producer.remove(&producer);
            }
        }
    }
}
