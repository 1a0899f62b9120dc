//! Pure. The cluster metadata: its latest and its recent images, how far each node has applied it, and what a restore
//! of the quorum has rolled back.

use crate::{
    event::{
        ClusterEvent, NamedPartition, PartitionName,
        observed::{AnyEvent, ObservedEvent},
    },
    time::SimTime,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::record::CommittedOffset;
use metadata::{
    config::topic_keys,
    delta,
    event::ControllerEvent,
    image::Image,
    record::{ConfigResource, Record},
};
use protocol::{
    coordinator::partition_for,
    ids::{BrokerId, MetadataOffset, PartitionIndex, TopicId, TopicPartition},
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
    transaction::TRANSACTION_STATE_TOPIC,
    tree::Struct,
};
use transactions::metadata::TransactionMetadata;

/// The number of images kept for comparison with late snapshots.
const IMAGES_KEPT: usize = 4096;

/// The metadata log of a run, as the images that it has led to.
#[derive(Default)]
pub struct MetadataHistory {
    /// The cluster metadata, up to the latest record that any node has applied.
    pub image: Image,
    /// The metadata record that the latest event was the first to apply, with the image before it.
    pub new_record: Option<(MetadataOffset, Record, Image)>,
    /// For each topic, the number of times that the leadership of a partition moved to a different broker.
    pub leader_changes: SortedMap<TopicId, u64>,
    last_leader: SortedMap<TopicPartition, BrokerId>,
    /// Recent metadata images by next offset, for comparison with snapshots.
    images: SortedMap<MetadataOffset, Image>,
    /// The image before each change of a config, by the name of its key.
    before_config_changes: SortedMap<String, Vec<Image>>,
    /// Includes the brokers that were unregistered since.
    pub(super) brokers_ever_registered: SortedSet<BrokerId>,
    /// The ids of all topics that have had each name.
    names: SortedMap<String, Vec<TopicId>>,
    /// The next metadata offset of each node, as a controller (`true`) and as a broker (`false`).
    next_offsets: SortedMap<(BrokerId, bool), MetadataOffset>,
    /// The next offset of the last image that each broker has applied or published. A restart does not reset it.
    broker_images: SortedMap<BrokerId, MetadataOffset>,
    /// The image that the handlers of each broker read.
    published: SortedMap<BrokerId, Image>,
    /// What the restores of the quorum have rolled back, or `None` if there was none.
    rollback: Option<Rollback>,
}

/// What the restores of the quorum have undone.
#[derive(Clone, Debug, Default)]
struct Rollback {
    /// The images that were newer than a backup.
    images: Vec<Image>,
    /// The names of the topics that were created, deleted or expanded after a backup.
    topics: SortedSet<String>,
    /// The next offset of the last backup.
    offset: Option<MetadataOffset>,
    /// Since when each broker has published only images that came after the last restore.
    known_since: SortedMap<BrokerId, SimTime>,
}

/// Returns the partition that a record creates or changes.
pub(super) fn changed_partition(record: &Record) -> Option<TopicPartition> {
    match *record {
        Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } => {
            Some(TopicPartition { topic_id, partition })
        }
        _ => None,
    }
}

/// Returns the `min.insync.replicas` of a topic, or else that of the cluster. No single broker can have one (KIP-966).
pub(super) fn configured_min_isr(image: &Image, topic: &str) -> Option<usize> {
    let key = topic_keys::MIN_INSYNC_REPLICAS;
    let of_cluster = || key.parse(image.configs.get(&ConfigResource::Broker(None), key.name())?);
    image.configs.of_topic(topic, key).or_else(of_cluster)
}

/// Topics and their configs.
impl MetadataHistory {
    /// Resolves a topic name and partition index, if the topic exists.
    pub fn resolve_name(&self, name: &PartitionName) -> Option<TopicPartition> {
        let topic = self.image.topic_by_name(&name.topic)?;
        Some(TopicPartition { topic_id: topic.id, partition: name.partition })
    }

    /// Returns the partition that currently has this topic name and index, with its topic id.
    pub fn current_partition(&self, topic: &str, partition: PartitionIndex) -> Option<NamedPartition> {
        let topic_id = self.image.topic_by_name(topic)?.id;
        Some(NamedPartition::new(PartitionName::new(topic, partition), topic_id))
    }

    /// Fills in the current topic id if the client does not know it yet.
    pub fn resolve_topic_id(&self, by_name: &NamedPartition) -> NamedPartition {
        let current_partition = || self.current_partition(&by_name.topic, by_name.partition);
        (by_name.topic_id == TopicId::ZERO).then(current_partition).flatten().unwrap_or_else(|| by_name.clone())
    }

    /// Returns the ids of all topics that have had this name.
    pub fn topic_ids(&self, name: &str) -> &[TopicId] {
        self.names.get(name).map_or(&[], Vec::as_slice)
    }

    /// Returns the name that a topic id has had, and how many topics had that name before it.
    pub fn incarnation_of(&self, id: TopicId) -> Option<(&str, usize)> {
        self.names.iter().find_map(|(name, ids)| Some((name.as_str(), ids.iter().position(|it| *it == id)?)))
    }

    /// Returns whether the controller has deleted this partition. A broker with stale metadata may still serve it.
    pub fn is_topic_deleted(&self, tp: TopicPartition) -> bool {
        self.image.offset().0 > 0 && self.image.partition(tp).is_none()
    }

    /// Returns whether an offset was committed for a topic that is deleted. A coordinator forgets such an offset before
    /// it can write the tombstone.
    pub fn is_of_deleted_topic(&self, offset: &CommittedOffset) -> bool {
        offset.topic_id.is_some_and(|id| self.image.topic(id).is_none())
    }

    /// Returns the partitions of a transaction that exist.
    pub fn partitions_of(&self, stored: &TransactionMetadata) -> impl Iterator<Item = TopicPartition> {
        let mut existing = Vec::new();
        for (name, indexes) in stored.partitions.iter() {
            let Some(topic) = self.image.topic_by_name(name) else { continue };
            for &partition in indexes.iter() {
                let tp = TopicPartition { topic_id: topic.id, partition };
                if self.image.partition(tp).is_some() {
                    existing.push(tp);
                }
            }
        }
        existing.into_iter()
    }

    /// Returns the image before each change of a config key, of any resource.
    pub(super) fn images_before_changes(&self, key: &str) -> &[Image] {
        self.before_config_changes.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns whether any broker has a replication throttle.
    pub fn is_throttled(&self) -> bool {
        let mut configs = self.image.configs.iter().flat_map(|(_, configs)| configs.keys());
        configs.any(|name| name.ends_with("replication.throttled.rate"))
    }

    pub(super) fn configured_min_isr(&self, tp: TopicPartition) -> Option<usize> {
        configured_min_isr(&self.image, &self.image.topic(tp.topic_id)?.name)
    }

    /// Returns whether `min.insync.replicas` requires every replica of some partition that this broker hosts.
    pub fn is_required_by_min_isr(&self, broker: BrokerId) -> bool {
        self.image
            .partitions()
            .filter(|(_, state)| state.replicas.contains(&broker))
            .any(|(tp, state)| self.configured_min_isr(tp).is_some_and(|min_isr| min_isr >= state.replicas.len()))
    }
}

/// The partitions of coordinators.
impl MetadataHistory {
    /// Returns whether a partition stores the state of a coordinator.
    pub fn has_coordinator(&self, tp: TopicPartition) -> bool {
        self.image
            .topic(tp.topic_id)
            .is_some_and(|it| [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC].contains(&&*it.name))
    }

    /// Returns the partition whose leader coordinates a key of a FindCoordinator request, if its topic exists.
    pub fn coordinated_by(&self, request: &Struct, key: &str) -> Option<TopicPartition> {
        match request.number("key_type") {
            1 => self.transaction_partition(key),
            2 => self.share_state_partition(key),
            _ => self.offsets_partition(key),
        }
    }

    /// Returns the partition of `__consumer_offsets` that stores a group, if that topic exists.
    pub fn offsets_partition(&self, group: &str) -> Option<TopicPartition> {
        let topic = self.image.topic_by_name(OFFSETS_TOPIC).filter(|topic| topic.partition_count() > 0)?;
        Some(TopicPartition { topic_id: topic.id, partition: partition_for(group, topic.partition_count()) })
    }

    /// Returns the partition of `__transaction_state` that stores a transactional id, if that topic exists.
    pub fn transaction_partition(&self, id: &str) -> Option<TopicPartition> {
        let topic = self.image.topic_by_name(TRANSACTION_STATE_TOPIC).filter(|topic| topic.partition_count() > 0)?;
        Some(TopicPartition { topic_id: topic.id, partition: partition_for(id, topic.partition_count()) })
    }

    /// Returns the partition of `__share_group_state` for the text of a `SharePartitionKey`, if that topic exists.
    pub fn share_state_partition(&self, key: &str) -> Option<TopicPartition> {
        let topic = self.image.topic_by_name(SHARE_STATE_TOPIC).filter(|topic| topic.partition_count() > 0)?;
        Some(TopicPartition { topic_id: topic.id, partition: partition_for(key, topic.partition_count()) })
    }
}

/// Earlier images, and the progress of the nodes.
impl MetadataHistory {
    /// Returns the metadata image that a broker has applied.
    pub fn image_of(&self, broker: BrokerId) -> &Image {
        let applied = self.broker_images.get(&broker).and_then(|next| self.images.get(next));
        applied.unwrap_or(&self.image)
    }

    /// Returns the image that a broker's handlers read. Unlike [`Self::image_of`], it is empty after a start, and may be
    /// one that a restore of the quorum has rolled back.
    pub fn published_by(&self, broker: BrokerId) -> &Image {
        self.published.get(&broker).unwrap_or(&self.image)
    }

    /// Returns the image with this next offset, if it is still kept.
    pub fn image_at(&self, next: MetadataOffset) -> Option<&Image> {
        self.images.get(&next)
    }

    /// Returns the kept images from the latest back to the one with this next offset.
    pub fn images_back_to(&self, next: MetadataOffset) -> impl Iterator<Item = &Image> {
        self.images.range(next..).rev().map(|(_, image)| image)
    }

    /// Returns whether a node has applied all committed metadata in each of its roles, and is not ahead of a restored
    /// quorum.
    pub fn has_all_metadata(&self, node: BrokerId) -> bool {
        let roles = self.next_offsets.range((node, false)..=(node, true));
        roles.clone().next().is_some() && roles.into_iter().all(|(_, next)| *next == self.image.offset())
    }

    /// Returns the next metadata offset of a node, as a controller or as a broker.
    pub fn applied_by(&self, node: BrokerId, is_controller: bool) -> MetadataOffset {
        self.next_offsets.get(&(node, is_controller)).copied().unwrap_or_default()
    }

    /// Applies the next record of the metadata log.
    pub(super) fn apply(&mut self, offset: MetadataOffset, record: &Record) {
        if let Record::Config { name, .. } = record {
            self.before_config_changes.entry(name.clone()).or_default().push(self.image.clone());
        }
        delta::apply(&mut self.image, offset, record);
        self.images.insert(self.image.offset(), self.image.clone());
        if self.images.len() > IMAGES_KEPT {
            self.images.pop_first();
        }

        if let Record::RegisterBroker { broker_id, .. } = record {
            self.brokers_ever_registered.insert(*broker_id);
        }
        if let Record::Topic { name, topic_id } = record {
            let ids = self.names.entry(name.to_string()).or_default();
            ids.push(*topic_id);
            runtime::mark!(ids.len() > 1, "a deleted topic is created again");
        }
        if let Some(tp) = changed_partition(record)
            && let Some(leader) = self.image.partition(tp).and_then(|state| state.leader)
        {
            let previous = self.last_leader.insert(tp, leader);
            let has_moved = previous.is_some_and(|previous| previous != leader);
            *self.leader_changes.entry(tp.topic_id).or_default() += u64::from(has_moved);
        }
    }

    pub(super) fn track_offsets(&mut self, observed: &ObservedEvent<'_>) {
        let node = observed.broker;
        match observed.event {
            AnyEvent::Controller(ControllerEvent::Applied { offset, .. }) => {
                self.next_offsets.insert((node, true), offset.next());
            }
            AnyEvent::Controller(ControllerEvent::SnapshotInstalled { next, .. }) => {
                self.next_offsets.insert((node, true), *next);
            }
            AnyEvent::Replica(ReplicaEvent::MetadataApplied { offset, .. }) => self.broker_reached(node, offset.next()),
            AnyEvent::Replica(ReplicaEvent::MetadataSnapshot { next, digest }) => {
                self.broker_reached(node, *next);
                self.publish(node, *next, *digest);
            }
            AnyEvent::Replica(ReplicaEvent::MetadataImage { next, digest }) => {
                self.broker_images.insert(node, *next);
                self.publish(node, *next, *digest);
                self.image_published(node, *next, *digest, observed.at);
            }
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.published.insert(BrokerId(*broker), Image::default());
                self.next_offsets.retain(|(id, _), _| id.0 != *broker)
            }
            _ => {}
        }
    }

    fn publish(&mut self, broker: BrokerId, next: MetadataOffset, digest: u64) {
        let image = self.lost_image(next, digest).or(self.images.get(&next)).unwrap_or(&self.image);
        self.published.insert(broker, image.clone());
    }

    pub(super) fn broker_reached(&mut self, broker: BrokerId, next: MetadataOffset) {
        self.next_offsets.insert((broker, false), next);
        self.broker_images.insert(broker, next);
    }
}

/// Restores of the quorum.
impl MetadataHistory {
    /// Returns whether all controllers were restored from a backup in this run.
    pub fn is_quorum_restored(&self) -> bool {
        self.rollback.is_some()
    }

    /// Returns whether a restore undid the creation, the deletion or an expansion of a topic of this one's name.
    pub fn is_topic_rolled_back(&self, id: TopicId) -> bool {
        self.rollback.as_ref().zip(self.incarnation_of(id)).is_some_and(|(it, (name, _))| it.topics.contains(name))
    }

    /// Returns whether a restore of the quorum has rolled back `__share_group_state`.
    pub fn is_share_state_rolled_back(&self) -> bool {
        self.topic_ids(SHARE_STATE_TOPIC).iter().any(|id| self.is_topic_rolled_back(*id))
    }

    /// Returns whether this image existed before a restore rolled it back.
    pub fn is_lost_image(&self, next: MetadataOffset, digest: u64) -> bool {
        self.lost_image(next, digest).is_some()
    }

    fn lost_image(&self, next: MetadataOffset, digest: u64) -> Option<&Image> {
        self.rollback.as_ref()?.images.iter().find(|image| image.offset() == next && image.digest() == digest)
    }

    /// Returns the time since which a broker has published none of the metadata that a restore rolled back.
    pub(super) fn knows_restore_since(&self, broker: BrokerId) -> SimTime {
        let Some(rollback) = &self.rollback else { return SimTime::START };
        rollback.known_since.get(&broker).copied().unwrap_or(SimTime::NEVER)
    }

    pub(super) fn roll_back(&mut self, offset: MetadataOffset) {
        let backup = self.images.get(&offset).expect("a backup is newer than the oldest retained image").clone();
        let latest = std::mem::replace(&mut self.image, backup);
        for images in self.before_config_changes.values_mut() {
            images.push(latest.clone());
        }

        let shape = |image: &Image, name: &str| image.topic_by_name(name).map(|it| (it.id, it.partition_count()));
        let changed = self.names.keys().filter(|name| shape(&latest, name) != shape(&self.image, name));
        let rollback = self.rollback.get_or_insert_default();
        rollback.topics.extend(changed.cloned());
        rollback.images.extend(self.images.split_off(&offset.next()).into_values());
        rollback.offset = Some(offset);
        rollback.known_since.clear();
    }

    fn image_published(&mut self, broker: BrokerId, next: MetadataOffset, digest: u64, now: SimTime) {
        let is_lost = self.is_lost_image(next, digest);
        let Some(rollback) = &mut self.rollback else { return };
        if is_lost || Some(next) <= rollback.offset {
            rollback.known_since.remove(&broker);
        } else {
            rollback.known_since.entry(broker).or_insert(now);
        }
    }
}
