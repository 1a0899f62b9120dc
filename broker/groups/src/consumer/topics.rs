//! Pure. The group coordinator's view of topic metadata.

use crate::ids::TopicName;
use collections::{SortedMap, SortedSet};
use protocol::ids::{MetadataOffset, PartitionIndex, TopicId};
use std::hash::Hasher;

/// The metadata of a topic that an assignment depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSpec {
    /// The id by which assignments refer to the topic. It changes when the topic is recreated.
    pub id: TopicId,
    /// The partition count.
    pub partitions: usize,
}

/// The error for a regular expression that does not compile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidRegex {
    /// The parser's error message.
    pub reason: String,
}

/// A snapshot of the cluster's topic metadata.
pub trait Topics {
    /// Returns the topic with this name, whether or not the client may describe it. A result that depended on the
    /// client would change the group with each heartbeat.
    fn topic(&self, name: &TopicName) -> Option<TopicSpec>;

    /// Returns the name of the topic with this id.
    fn name(&self, id: TopicId) -> Option<TopicName>;

    /// Returns whether the records of a partition that its topic lacks are gone. A restore of the metadata can take
    /// partitions away, and only those of a tiered topic get their records back when they are added again.
    fn has_lost(&self, name: &TopicName, partition: PartitionIndex) -> bool {
        self.topic(name).is_some_and(|topic| partition.0 as usize >= topic.partitions) && !self.is_tiered(name)
    }

    /// Returns whether a topic has records in the object store.
    fn is_tiered(&self, _name: &TopicName) -> bool {
        false
    }

    /// Returns whether [`Self::matching`] has the answer for this expression. A broker computes it outside the
    /// coordinator's lock, because the client chooses what that costs.
    fn has_resolved(&self, _regex: &str) -> bool {
        true
    }

    /// Returns the topics whose entire name matches, and that the client may describe (`TopicRegexResolver`).
    fn matching(&self, regex: &str) -> Result<SortedSet<TopicName>, InvalidRegex>;

    /// Returns the metadata offset at which the answers of [`Self::matching`] hold.
    fn version(&self) -> MetadataOffset;

    /// Returns the metadata offset at which the answers of [`Self::matching`] may last have changed, or a later one
    /// (`lastMetadataImageWithNewTopics`).
    fn matches_changed_at(&self) -> MetadataOffset;
}

/// Returns the metadata of these topics, omitting those that do not exist.
pub(crate) fn existing<'a>(
    topics: &dyn Topics,
    names: impl IntoIterator<Item = &'a TopicName>,
) -> SortedMap<TopicName, TopicSpec> {
    names.into_iter().filter_map(|name| Some((name.clone(), topics.topic(name)?))).collect()
}

/// A value that [`metadata_hash`] never returns, so the next heartbeat of a group that has it computes an assignment.
pub(super) const METADATA_HASH_UNKNOWN: i64 = -1;

/// Hashes the topic metadata that an assignment depends on; returns zero if there are no topics.
///
/// Like the result of `Utils.computeGroupHash`, the hash is only compared with earlier results, so it need not match
/// Kafka's. It is FNV-1a over names, ids and partition counts, and is stable across platforms and releases. Unlike
/// Kafka it omits racks, which no assignor uses. A group whose records Kafka wrote is merely reassigned once.
pub(crate) fn metadata_hash(topics: &SortedMap<TopicName, TopicSpec>) -> i64 {
    if topics.is_empty() {
        return 0;
    }
    let mut hasher = fnv::FnvHasher::default();
    for (name, topic) in topics {
        hasher.write(&(name.len() as u64).to_be_bytes());
        hasher.write(name.as_bytes());
        hasher.write(topic.id.0.as_bytes());
        hasher.write(&(topic.partitions as u64).to_be_bytes());
    }
    match i64::from_be_bytes(hasher.finish().to_be_bytes()) {
        // Zero is reserved for the empty set of topics.
        0 | METADATA_HASH_UNKNOWN => 1,
        hash => hash,
    }
}
