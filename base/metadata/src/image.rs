//! Pure. The metadata image: the cluster metadata at one offset, the result of replaying all records before it.
//!
//! An image is cheap to clone and never changes under a reader: its maps are persistent, so successive images share
//! unchanged data. Only [`crate::delta`] modifies it. Each controller, each broker and the simulator's ledger holds an
//! image, and images at the same offset are equal.

mod acls;
mod brokers;
mod configs;
mod features;
mod history;
mod machines;
mod producer_ids;
mod security;
mod snapshot;
mod topics;

pub use acls::{AclImage, PatternAcls};
pub use brokers::BrokerImage;
pub use configs::ConfigsImage;
pub use features::{
    FIXED_FEATURES, FeaturesImage, JOURNAL_VERSION, JOURNAL_VERSION_MAX, KRAFT_VERSION, METADATA_VERSION,
    METADATA_VERSION_RANGE, SHARE_VERSION, SHARE_VERSION_MAX, UnsupportedMetadataVersion, reported_features,
    supported_features, supported_metadata_versions,
};
pub use history::MetadataHistory;
pub use machines::Machine;
pub use producer_ids::ProducerIdsImage;
pub use security::{SecurityImage, StoredCredential};
pub use snapshot::SnapshotError;
pub use topics::{PartitionImage, TopicImage, TopicsImage};

use imbl::{OrdMap, ordmap::DiffItem};
use protocol::ids::{BrokerId, DirectoryId, MetadataOffset, TopicId, TopicPartition};
use std::{ops::Bound, sync::Arc};

/// The cluster metadata after all records before `offset`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Image {
    pub(crate) offset: MetadataOffset,
    pub(crate) terms: Arc<history::ControllerTerms>,
    pub(crate) brokers: OrdMap<BrokerId, Arc<BrokerImage>>,
    pub(crate) topics: TopicsImage,
    /// The dynamic configs.
    pub configs: ConfigsImage,
    /// The finalized feature levels.
    pub features: FeaturesImage,
    /// The state of producer id allocation.
    pub producer_ids: ProducerIdsImage,
    /// ACLs, SCRAM users, client quotas and the cluster secret. Images share it until one of them changes.
    pub security: Arc<SecurityImage>,
}

impl Image {
    /// Returns the offset of the next record, which equals the number of records applied.
    pub fn offset(&self) -> MetadataOffset {
        self.offset
    }

    /// Returns all registered brokers, including fenced ones, ordered by id.
    pub fn brokers(&self) -> impl Iterator<Item = (BrokerId, &BrokerImage)> {
        self.brokers.iter().map(|(id, broker)| (*id, &**broker))
    }

    /// Returns a broker's registration.
    pub fn broker(&self, broker_id: BrokerId) -> Option<&BrokerImage> {
        self.brokers.get(&broker_id).map(Arc::as_ref)
    }

    /// Returns whether a broker may be a leader or join an ISR: it is registered, unfenced and not in controlled
    /// shutdown (`ClusterControlManager.isActive`).
    pub fn is_active(&self, broker_id: BrokerId) -> bool {
        self.broker(broker_id).is_some_and(BrokerImage::is_active)
    }

    /// Returns whether a replica's log directory is online: its broker registered with that directory, or the directory
    /// is still unassigned (KIP-858). A replaced or removed disk is absent from the registration.
    pub fn is_online(&self, state: &PartitionImage, replica: BrokerId) -> bool {
        let directory = state.directory_of(replica);
        let has_directory =
            |broker: &BrokerImage| directory == DirectoryId::ZERO || broker.directories.contains(&directory);
        self.broker(replica).is_some_and(has_directory)
    }

    /// Returns all topics, ordered by id.
    pub fn topics(&self) -> impl Iterator<Item = &TopicImage> {
        self.topics.by_id.values()
    }

    /// Returns all topics, ordered by name.
    pub fn topics_by_name(&self) -> impl Iterator<Item = &TopicImage> {
        self.topics.by_name.values().filter_map(|id| self.topic(*id))
    }

    /// Looks up a topic by id.
    pub fn topic(&self, topic_id: TopicId) -> Option<&TopicImage> {
        self.topics.by_id.get(&topic_id)
    }

    /// Looks up a topic by name.
    pub fn topic_by_name(&self, name: &str) -> Option<&TopicImage> {
        self.topic(*self.topics.by_name.get(name)?)
    }

    /// Returns the topic names from `start` on, in lexicographic order.
    pub fn topic_names_from(&self, start: &str) -> impl Iterator<Item = &str> {
        self.topics.by_name.range::<_, str>((Bound::Included(start), Bound::Unbounded)).map(|(name, _)| &**name)
    }

    /// Returns a topic whose name has a dot or an underscore, and equals `name` if the two count as the same character,
    /// as in metric names (`Topic.hasCollision`).
    pub fn colliding_topic(&self, name: &str) -> Option<&str> {
        self.topics.colliding(name)
    }

    /// Returns the number of replicas that are assigned to a log directory.
    pub fn replica_count(&self, directory: DirectoryId) -> usize {
        self.topics.replica_counts.get(directory)
    }

    /// Looks up a partition by topic id and index.
    pub fn partition(&self, tp: TopicPartition) -> Option<&PartitionImage> {
        self.topic(tp.topic_id)?.partition(tp.partition)
    }

    /// Returns all partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = (TopicPartition, &PartitionImage)> {
        self.topics().flat_map(|topic| {
            let topic_id = topic.id;
            topic.partitions().map(move |(partition, state)| (TopicPartition { topic_id, partition }, state))
        })
    }
}

/// Returns the keys whose entries differ between two maps, in order. The cost depends on the size of the difference,
/// not of the maps.
pub(crate) fn changed_keys<K: Ord + Clone, V: PartialEq>(old: &OrdMap<K, V>, new: &OrdMap<K, V>) -> Vec<K> {
    old.diff(new)
        .map(|item| match item {
            DiffItem::Add(key, _) | DiffItem::Remove(key, _) => key.clone(),
            DiffItem::Update { new: (key, _), .. } => key.clone(),
        })
        .collect()
}

#[cfg(test)]
pub(crate) mod tests;
