//! Pure. Metadata snapshots: the serialized form of an image, and its digest.
//!
//! The layout is `version: u16` in network byte order, followed by postcard. Maps are written in key order, so equal
//! images have equal bytes on every node, regardless of the records that produced them. Later versions append to the
//! body:
//!
//! - Version 1: ongoing reassignments.
//! - Version 2: the last unclean election of each partition.
//! - Version 3: the controller terms.
//! - Version 4: a flag that must be false; see [`SnapshotError::UnsupportedOrigin`].
//! - Version 5: the same layout, but it may contain configs of groups and client metrics subscriptions.
//! - Version 6: ACLs, SCRAM users, client quotas and the cluster secret (from `metadata.version` 31).
//!
//! The lowest sufficient version is written, so that older nodes can read the snapshot.

use super::{
    BrokerImage, Image, PartitionImage, ProducerIdsImage, SecurityImage, TopicImage, history::ControllerTerms,
};
use crate::record::ConfigResource;
use bytes::Bytes;
use protocol::ids::{BrokerId, LeaderEpoch, MetadataOffset, PartitionIndex, TopicId, TopicPartition};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, hash::Hasher, sync::Arc};

/// The latest snapshot version.
const VERSION: u16 = 6;

/// The reason why a snapshot cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The input is shorter than the two-byte version.
    #[error("metadata snapshot of {length} bytes is too short to contain a version")]
    TooShort {
        /// The input length in bytes.
        length: usize,
    },
    /// The snapshot was written by a newer gregor, or the input is not a snapshot.
    #[error("metadata snapshot of unknown version {version}, the newest known is {VERSION}")]
    UnknownVersion {
        /// The version in the header.
        version: u16,
    },
    /// The cluster's committed offsets are not in the partitions where this build would look for them.
    #[error(
        "the cluster was created at a metadata.version that this node does not support: run the build that wrote it, \
         or create a new cluster"
    )]
    UnsupportedOrigin,
    /// The body cannot be deserialized.
    #[error("metadata snapshot version {version} cannot be read: {cause}")]
    Malformed {
        /// The version in the header.
        version: u16,
        /// The deserialization error.
        cause: postcard::Error,
    },
    /// The input has trailing bytes after the image.
    #[error("metadata snapshot version {version} has {extra} trailing bytes")]
    TrailingBytes {
        /// The version in the header.
        version: u16,
        /// The number of trailing bytes.
        extra: usize,
    },
}

/// A topic's id, name and partitions.
type Topic<Name, Partition> = (TopicId, Name, Vec<(PartitionIndex, Partition)>);

/// An ongoing reassignment: the partition, its adding replicas and its removing replicas.
type Reassignment<Brokers> = (TopicId, PartitionIndex, Brokers, Brokers);

/// The version 0 body, for decoding.
#[derive(Deserialize)]
struct Body {
    offset: MetadataOffset,
    brokers: Vec<(BrokerId, BrokerImage)>,
    topics: Vec<Topic<String, PartitionImage>>,
    configs: Vec<(ConfigResource, BTreeMap<String, String>)>,
    features: Vec<(String, i16)>,
    producer_ids: ProducerIdsImage,
}

/// The version 0 body, for encoding: the same fields, borrowed.
#[derive(Serialize)]
struct BodyRef<'a> {
    offset: MetadataOffset,
    brokers: Vec<(BrokerId, &'a BrokerImage)>,
    topics: Vec<Topic<&'a str, &'a PartitionImage>>,
    configs: Vec<(&'a ConfigResource, &'a BTreeMap<String, String>)>,
    features: Vec<(&'a str, i16)>,
    producer_ids: &'a ProducerIdsImage,
}

impl Image {
    /// Encodes the image as a snapshot. Equal images produce equal bytes.
    pub fn encode(&self) -> Bytes {
        let body = BodyRef {
            offset: self.offset,
            brokers: self.brokers().collect(),
            topics: self.topics().map(|topic| (topic.id, &*topic.name, topic.partitions().collect())).collect(),
            configs: self.configs.iter().collect(),
            features: self.features.iter().collect(),
            producer_ids: &self.producer_ids,
        };
        let reassigning = self.partitions().filter(|(_, state)| state.is_reassigning());
        let reassignments: Vec<Reassignment<&[BrokerId]>> = reassigning
            .map(|(tp, state)| (tp.topic_id, tp.partition, &*state.adding_replicas, &*state.removing_replicas))
            .collect();
        let unclean: Vec<(TopicPartition, LeaderEpoch)> =
            self.partitions().filter_map(|(tp, state)| Some((tp, state.unclean_epoch?))).collect();
        let needs_version_5 = self
            .configs
            .iter()
            .any(|(resource, _)| matches!(resource, ConfigResource::Group(_) | ConfigResource::ClientMetrics(_)));
        let version: u16 = match (reassignments.is_empty(), unclean.is_empty()) {
            _ if *self.security != SecurityImage::default() => 6,
            _ if needs_version_5 => 5,
            _ if !self.terms.is_empty() => 3,
            (true, true) => 0,
            (false, true) => 1,
            (_, false) => 2,
        };
        let mut bytes = postcard::to_extend(&body, version.to_be_bytes().to_vec());
        if version > 0 {
            bytes = bytes.and_then(|bytes| postcard::to_extend(&reassignments, bytes));
        }
        if version > 1 {
            bytes = bytes.and_then(|bytes| postcard::to_extend(&unclean, bytes));
        }
        if version > 2 {
            bytes = bytes.and_then(|bytes| postcard::to_extend(&*self.terms, bytes));
        }
        if version > 3 {
            bytes = bytes.and_then(|bytes| postcard::to_extend(&false, bytes));
        }
        if version > 5 {
            bytes = bytes.and_then(|bytes| postcard::to_extend(&self.security.to_section(), bytes));
        }
        Bytes::from(bytes.expect("serializing sized fields into a Vec cannot fail"))
    }

    /// Decodes a snapshot that [`Image::encode`] wrote.
    ///
    /// # Errors
    /// If the input is too short, has an unsupported version or origin, is malformed, or has trailing bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let Some((version, body)) = bytes.split_first_chunk::<2>() else {
            return Err(SnapshotError::TooShort { length: bytes.len() });
        };
        let version = u16::from_be_bytes(*version);
        if version > VERSION {
            return Err(SnapshotError::UnknownVersion { version });
        }
        let malformed = |cause| SnapshotError::Malformed { version, cause };
        let (body, mut rest) = postcard::take_from_bytes::<Body>(body).map_err(malformed)?;
        let reassignments: Vec<Reassignment<Vec<BrokerId>>> = take_section(&mut rest, version, 1)?;
        let unclean: Vec<(TopicPartition, LeaderEpoch)> = take_section(&mut rest, version, 2)?;
        let terms: ControllerTerms = take_section(&mut rest, version, 3)?;
        if take_section::<bool>(&mut rest, version, 4)? {
            return Err(SnapshotError::UnsupportedOrigin);
        }
        let security = Arc::new(SecurityImage::from_section(take_section(&mut rest, version, 6)?));
        if !rest.is_empty() {
            return Err(SnapshotError::TrailingBytes { version, extra: rest.len() });
        }
        let mut image = Image { terms: Arc::new(terms), security, ..body.into_image() };
        for (topic_id, partition, adding_replicas, removing_replicas) in reassignments {
            let state = image.partition_mut(TopicPartition { topic_id, partition }).map_err(malformed)?;
            state.adding_replicas = adding_replicas;
            state.removing_replicas = removing_replicas;
        }
        for (tp, leader_epoch) in unclean {
            image.partition_mut(tp).map_err(malformed)?.unclean_epoch = Some(leader_epoch);
        }
        Ok(image)
    }

    /// Returns the partition that a later section of the snapshot refers to.
    fn partition_mut(&mut self, tp: TopicPartition) -> Result<&mut PartitionImage, postcard::Error> {
        let topic = self.topics.get_mut(tp.topic_id);
        let state = topic.and_then(|topic| topic.partitions.get_mut(&tp.partition));
        state.map(Arc::make_mut).ok_or(postcard::Error::SerdeDeCustom)
    }

    /// Returns a digest of the whole image. Equal images have equal digests, and different images almost certainly do
    /// not.
    pub fn digest(&self) -> u64 {
        // FNV-1a is unseeded, and therefore the same on every host.
        let mut hasher = fnv::FnvHasher::default();
        hasher.write(&self.encode());
        hasher.finish()
    }
}

impl Body {
    fn into_image(self) -> Image {
        let mut image = Image { offset: self.offset, producer_ids: self.producer_ids, ..Image::default() };
        for (broker_id, broker) in self.brokers {
            image.brokers.insert(broker_id, Arc::new(broker));
        }
        for (topic_id, name, partitions) in self.topics {
            let mut topic = TopicImage::new(topic_id, &name);
            topic.partitions = partitions.into_iter().map(|(index, state)| (index, Arc::new(state))).collect();
            image.topics.insert(topic);
        }
        for (resource, configs) in self.configs {
            image.configs.insert(resource, configs);
        }
        for (name, level) in self.features {
            image.features.set(&name, level);
        }
        image
    }
}

/// Decodes the section that version `since` added, and advances `rest` past it. An older snapshot has the default.
fn take_section<T: DeserializeOwned + Default>(rest: &mut &[u8], version: u16, since: u16) -> Result<T, SnapshotError> {
    if version < since {
        return Ok(T::default());
    }
    let (section, after) =
        postcard::take_from_bytes(rest).map_err(|cause| SnapshotError::Malformed { version, cause })?;
    *rest = after;
    Ok(section)
}
