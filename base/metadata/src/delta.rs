//! Pure. Metadata deltas: replays records on an image to produce the next image and the set of changes.
//!
//! Only this module modifies an image. Its records are committed, so one that is inconsistent with the image (an
//! unknown topic, a stale broker epoch) indicates a bug in the controller or in the metadata log. Continuing would make
//! this node diverge from the others, so such a record panics, in release builds too.

use crate::image::{BrokerImage, Image, PartitionImage, SecurityImage, TopicImage, changed_keys};
use crate::record::{ConfigResource, Record};
use collections::{SortedMap, SortedSet};
use instrumentation::mutant;
use protocol::ids::{
    BrokerEpoch, BrokerId, DirectoryId, MetadataOffset, PartitionIndex, ProducerId, TopicId, TopicPartition,
};
use std::sync::Arc;

/// The differences between two images, which a broker must act on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataChanges {
    /// Brokers that were registered, changed or removed.
    pub brokers: SortedSet<BrokerId>,
    /// Topics that were created.
    pub topics_created: SortedSet<TopicId>,
    /// Topics that existed before, and have more partitions now.
    pub topics_expanded: SortedSet<TopicId>,
    /// Topics that were deleted, with their last state.
    pub topics_removed: SortedMap<TopicId, TopicImage>,
    /// Partitions that were created or changed, excluding those of deleted topics.
    pub partitions: SortedSet<TopicPartition>,
    /// Resources whose dynamic configs changed.
    pub configs: SortedSet<ConfigResource>,
    /// Whether an ACL was created or deleted.
    pub acls: bool,
    /// Whether a finalized feature level changed.
    pub features: bool,
    /// Whether a block of producer ids was allocated.
    pub producer_ids: bool,
}

impl MetadataChanges {
    /// Compares two images without the records between them, so `new` may come from a snapshot.
    pub fn between(old: &Image, new: &Image) -> Self {
        let mut changes = Self {
            brokers: changed_keys(&old.brokers, &new.brokers).into_iter().collect(),
            configs: new.configs.changed_since(&old.configs).into_iter().collect(),
            acls: !Arc::ptr_eq(&old.security, &new.security) && new.security.acls != old.security.acls,
            features: new.features != old.features,
            producer_ids: new.producer_ids != old.producer_ids,
            ..Self::default()
        };
        for topic_id in new.topics.changed_since(&old.topics) {
            match (old.topic(topic_id), new.topic(topic_id)) {
                (Some(before), None) => {
                    changes.topics_removed.insert(topic_id, before.clone());
                }
                (before, Some(after)) => {
                    let partitions = match before {
                        Some(before) => after.changed_since(before),
                        None => after.partitions().map(|(partition, _)| partition).collect(),
                    };
                    if before.is_none() {
                        changes.topics_created.insert(topic_id);
                    }
                    if before.is_some_and(|before| before.partition_count() != after.partition_count()) {
                        changes.topics_expanded.insert(topic_id);
                    }
                    let to_tp = |partition| TopicPartition { topic_id, partition };
                    changes.partitions.extend(partitions.into_iter().map(to_tp));
                }
                (None, None) => unreachable!("topic {topic_id} changed, so one of the images must contain it"),
            }
        }
        changes
    }

    /// Returns whether nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Applies records to a base image and reports the resulting changes.
#[derive(Clone, Debug)]
pub struct Delta {
    base: Image,
    image: Image,
}

impl Delta {
    /// Creates an empty delta on top of `base`.
    pub fn new(base: &Image) -> Self {
        Self { base: base.clone(), image: base.clone() }
    }

    /// Applies the next record.
    ///
    /// # Panics
    /// If the record is inconsistent with the image.
    pub fn apply(&mut self, record: &Record) {
        let offset = self.image.offset;
        apply(&mut self.image, offset, record);
    }

    /// Returns the image with the records applied so far.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the new image and its differences from the base image.
    pub fn finish(self) -> (Image, MetadataChanges) {
        let changes = MetadataChanges::between(&self.base, &self.image);
        (self.image, changes)
    }
}

/// Applies the record at `offset` to the image, which must contain exactly the records before that offset.
///
/// # Panics
/// If the record is out of order or inconsistent with the image.
pub fn apply(image: &mut Image, offset: MetadataOffset, record: &Record) {
    assert_eq!(offset, image.offset, "record {} is applied out of order", record.name());
    match record {
        Record::RegisterBroker { .. } => register_broker(image, offset, record),
        Record::FenceBroker { broker_id, broker_epoch } => {
            registration(image, *broker_id, *broker_epoch, record).fenced = true;
        }
        Record::UnfenceBroker { broker_id, broker_epoch } => {
            registration(image, *broker_id, *broker_epoch, record).fenced = false;
        }
        Record::BrokerControlledShutdown { broker_id, broker_epoch } => {
            let broker = registration(image, *broker_id, *broker_epoch, record);
            broker.controlled_shutdown = true;
            broker.controlled_shutdown_offset = Some(offset);
        }
        Record::BrokerCordonedDirectories { broker_id, broker_epoch, directories } => {
            registration(image, *broker_id, *broker_epoch, record).cordoned.clone_from(directories);
        }
        Record::UnregisterBroker { broker_id, broker_epoch } => {
            registration(image, *broker_id, *broker_epoch, record);
            image.brokers.remove(broker_id);
        }
        Record::Topic { name, topic_id } => {
            assert!(image.topic(*topic_id).is_none(), "topic {topic_id} already exists");
            assert!(image.topic_by_name(name).is_none(), "topic {name} already exists");
            image.topics.insert(TopicImage::new(*topic_id, name));
        }
        Record::RemoveTopic { topic_id } => {
            let topic = image.topics.remove(*topic_id);
            let topic = topic.unwrap_or_else(|| panic!("RemoveTopic refers to unknown topic {topic_id}"));
            image.configs.clear(&ConfigResource::Topic(topic.name.to_string()));
        }
        Record::Partition { .. } => create_partition(image, record),
        Record::PartitionChange { .. } => change_partition(image, record),
        Record::ReplicaDirectory { topic_id, partition, broker_id, directory } => {
            let state = bump_partition_epoch(image, *topic_id, *partition, record);
            let at = state.replicas.iter().position(|replica| replica == broker_id);
            let at = at.unwrap_or_else(|| panic!("broker {broker_id} is not a replica of {topic_id}-{partition}"));
            state.directories.resize(state.replicas.len(), DirectoryId::ZERO);
            let previous = std::mem::replace(&mut state.directories[at], *directory);
            image.topics.replica_counts.subtract(&[previous]);
            image.topics.replica_counts.add(&[*directory]);
        }
        Record::Config { resource, name, value: Some(value) } => image.configs.set(resource, name, value),
        Record::Config { resource, name, value: None } => image.configs.unset(resource, name),
        Record::ProducerIds { next_producer_id, .. } => allocate_producer_ids(image, *next_producer_id),
        Record::FeatureLevel { name, level } => image.features.set(name, *level),
        Record::LeaderChange { term_id } => Arc::make_mut(&mut image.terms).push(offset, *term_id),
        Record::LeaderEpochBump { topic_id, partition, leader_epoch } => {
            let state = bump_partition_epoch(image, *topic_id, *partition, record);
            let before = std::mem::replace(&mut state.leader_epoch, *leader_epoch);
            assert!(*leader_epoch > before, "leader epoch must increase from {before}, got {leader_epoch}");
        }
        Record::ClusterSecret { secret } => security(image).cluster_secret = Some(*secret),
        Record::AccessControlEntry { acl } => security(image).acls.insert(acl.clone()),
        Record::RemoveAccessControlEntry { acl } => security(image).acls.remove(acl),
        Record::UserScramCredential { user, mechanism, credential } => {
            security(image).set_credential((user, *mechanism), credential.clone(), offset);
        }
        Record::ClientQuota { entity, kind, value } => security(image).set_quota(entity, *kind, *value),
        Record::NoOp => {}
    }
    image.offset = offset.next();
}

fn allocate_producer_ids(image: &mut Image, next_producer_id: ProducerId) {
    let allocated = image.producer_ids.next_producer_id;
    assert!(
        next_producer_id > allocated,
        "producer ids below {allocated} are already allocated, but the new block ends at {next_producer_id}"
    );
    image.producer_ids.next_producer_id = next_producer_id;
}

fn security(image: &mut Image) -> &mut SecurityImage {
    Arc::make_mut(&mut image.security)
}

/// Returns the broker registration that a record refers to, and asserts that the broker epoch matches.
fn registration<'a>(
    image: &'a mut Image,
    broker_id: BrokerId,
    broker_epoch: BrokerEpoch,
    record: &Record,
) -> &'a mut BrokerImage {
    let name = record.name();
    let broker = image.brokers.get_mut(&broker_id).map(Arc::make_mut);
    let broker = broker.unwrap_or_else(|| panic!("{name} refers to unregistered broker {broker_id}"));
    assert_eq!(broker.epoch, broker_epoch, "{name} has the wrong broker epoch for broker {broker_id}");
    broker
}

/// Registers a broker. The broker epoch is the record's offset, unless the same incarnation is already registered and
/// keeps its epoch (`ClusterControlManager.registerBroker`).
fn register_broker(image: &mut Image, offset: MetadataOffset, record: &Record) {
    let Record::RegisterBroker {
        broker_id,
        incarnation_id,
        listeners,
        rack,
        directories,
        fenced,
        controlled_shutdown,
        features,
    } = record
    else {
        unreachable!("expected a RegisterBroker record")
    };
    let before = image.broker(*broker_id).filter(|before| before.incarnation_id == *incarnation_id);
    let epoch = before.map_or(BrokerEpoch(offset.0), |before| before.epoch);
    let shutdown_offset = before.and_then(|before| before.controlled_shutdown_offset).unwrap_or(offset);
    let broker = BrokerImage {
        epoch,
        incarnation_id: *incarnation_id,
        listeners: listeners.clone(),
        rack: rack.clone(),
        directories: directories.clone(),
        // A restarting broker can receive replicas before it knows its configuration.
        cordoned: image.broker(*broker_id).map(|earlier| earlier.cordoned.clone()).unwrap_or_default(),
        fenced: *fenced,
        controlled_shutdown: *controlled_shutdown,
        controlled_shutdown_offset: controlled_shutdown.then_some(shutdown_offset),
        features: features.clone(),
    };
    image.brokers.insert(*broker_id, Arc::new(broker));
}

fn create_partition(image: &mut Image, record: &Record) {
    let Record::Partition {
        topic_id,
        partition,
        replicas,
        directories,
        isr,
        elr,
        last_known_elr,
        leader,
        leader_epoch,
        partition_epoch,
        leader_recovery_state,
    } = record
    else {
        unreachable!("expected a Partition record")
    };
    let state = PartitionImage {
        replicas: replicas.clone(),
        directories: directories.clone(),
        isr: isr.clone(),
        elr: elr.clone(),
        last_known_elr: last_known_elr.clone(),
        leader: *leader,
        leader_epoch: *leader_epoch,
        partition_epoch: *partition_epoch,
        leader_recovery_state: *leader_recovery_state,
        adding_replicas: Vec::new(),
        removing_replicas: Vec::new(),
        unclean_epoch: None,
    };
    let topic = image.topics.get_mut(*topic_id);
    let topic = topic.unwrap_or_else(|| panic!("Partition refers to unknown topic {topic_id}"));
    let before = topic.partitions.insert(*partition, Arc::new(state));
    assert!(before.is_none(), "partition {topic_id}-{partition} already exists");
    image.topics.replica_counts.add(directories);
}

/// Increments the partition epoch of the partition that a record changes, and returns the partition.
fn bump_partition_epoch<'a>(
    image: &'a mut Image,
    topic_id: TopicId,
    partition: PartitionIndex,
    record: &Record,
) -> &'a mut PartitionImage {
    let state = image.topics.get_mut(topic_id).and_then(|topic| topic.partitions.get_mut(&partition));
    let name = record.name();
    let state = state.unwrap_or_else(|| panic!("{name} refers to unknown partition {topic_id}-{partition}"));
    let state = Arc::make_mut(state);
    state.partition_epoch = state.partition_epoch.next();
    state
}

/// Applies a partition change. Every change increments the partition epoch; one that sets the leader also increments
/// the leader epoch (`PartitionRegistration.merge`).
#[mutant(
    "reassignment-counts-as-unclean",
    state.unclean_leader(record).is_some()
        => leader.flatten().is_some_and(|leader| !state.isr.contains(&leader) && !state.elr.contains(&leader))
)]
fn change_partition(image: &mut Image, record: &Record) {
    let Record::PartitionChange {
        topic_id,
        partition,
        isr,
        elr,
        last_known_elr,
        leader,
        leader_recovery_state,
        replicas,
        adding_replicas,
        removing_replicas,
    } = record
    else {
        unreachable!("expected a PartitionChange record")
    };
    let state = bump_partition_epoch(image, *topic_id, *partition, record);
    let is_unclean = state.unclean_leader(record).is_some();
    if let Some(isr) = isr {
        state.isr.clone_from(isr);
    }
    if let Some(elr) = elr {
        state.elr.clone_from(elr);
    }
    if let Some(last_known_elr) = last_known_elr {
        state.last_known_elr.clone_from(last_known_elr);
    }
    if let Some(leader) = leader {
        state.leader = *leader;
        state.leader_epoch = state.leader_epoch.next();
        if is_unclean {
            state.unclean_epoch = Some(state.leader_epoch);
        }
    }
    if let Some(leader_recovery_state) = leader_recovery_state {
        state.leader_recovery_state = *leader_recovery_state;
    }
    if let Some(adding_replicas) = adding_replicas {
        state.adding_replicas.clone_from(adding_replicas);
    }
    if let Some(removing_replicas) = removing_replicas {
        state.removing_replicas.clone_from(removing_replicas);
    }
    if let Some(replicas) = replicas {
        let directories: Vec<_> = replicas.iter().map(|replica| state.directory_of(*replica)).collect();
        let previous = std::mem::replace(&mut state.directories, directories.clone());
        state.replicas.clone_from(replicas);
        image.topics.replica_counts.subtract(&previous);
        image.topics.replica_counts.add(&directories);
    }
}

#[cfg(test)]
mod tests;
