//! Pure. Metadata snapshots: the serialized form of an image, and its digest.
//!
//! The layout is `version: u16` in network byte order, followed by postcard. Maps are written in key order, so equal
//! images have equal bytes on every node, regardless of the records that produced them.

use super::{
    BrokerImage, Image, PartitionImage, ProducerIdsImage, SecurityImage, TopicImage, history::ControllerTerms,
    security::SecuritySection,
};
use crate::record::ConfigResource;
use bytes::Bytes;
use collections::SortedMap;
use protocol::ids::{BrokerId, MetadataOffset, PartitionIndex, TopicId};
use serde::{Deserialize, Serialize};
use std::{hash::Hasher, sync::Arc};

/// The version of the layout. A node may write another only once the finalized `metadata.version` has it.
const VERSION: u16 = 7;
/// The layout in which the cordoned directories of each broker follow the body. It is written only if there are any,
/// which implies the `metadata.version` of their record.
const CORDON_VERSION: u16 = 8;

/// The reason why a snapshot cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The input is shorter than the two-byte version.
    #[error("metadata snapshot of {length} bytes is too short to contain a version")]
    TooShort {
        /// The input length in bytes.
        length: usize,
    },
    /// The snapshot was written by another gregor, or the input is not a snapshot.
    #[error("metadata snapshot of unknown version {version}, this build reads versions {VERSION} and {CORDON_VERSION}")]
    UnknownVersion {
        /// The version in the header.
        version: u16,
    },
    /// The body cannot be deserialized.
    #[error("metadata snapshot version {version} cannot be read: {cause}")]
    Malformed {
        /// The version in the header.
        version: u16,
        /// The deserialization error.
        cause: crate::record::DecodeError,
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

/// The body, for decoding.
#[derive(Deserialize)]
struct Body {
    offset: MetadataOffset,
    brokers: Vec<(BrokerId, BrokerImage)>,
    topics: Vec<Topic<String, PartitionImage>>,
    configs: Vec<(ConfigResource, SortedMap<String, String>)>,
    features: Vec<(String, i16)>,
    producer_ids: ProducerIdsImage,
    terms: ControllerTerms,
    security: SecuritySection,
}

/// The body, for encoding: the same fields, borrowed.
#[derive(Serialize)]
struct BodyRef<'a> {
    offset: MetadataOffset,
    brokers: Vec<(BrokerId, &'a BrokerImage)>,
    topics: Vec<Topic<&'a str, &'a PartitionImage>>,
    configs: Vec<(&'a ConfigResource, &'a SortedMap<String, String>)>,
    features: Vec<(&'a str, i16)>,
    producer_ids: &'a ProducerIdsImage,
    terms: &'a ControllerTerms,
    security: SecuritySection,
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
            terms: &self.terms,
            security: self.security.to_section(),
        };
        let has_cordons = self.brokers().any(|(_, broker)| !broker.cordoned.is_empty());
        let version = if has_cordons { CORDON_VERSION } else { VERSION };
        let mut bytes = version.to_be_bytes().to_vec();
        let mut written = postcard::to_extend(&body, &mut bytes);
        for (_, broker) in self.brokers().filter(|_| has_cordons) {
            written = written.and_then(|()| postcard::to_extend(&broker.cordoned, &mut bytes));
        }
        written.expect("serializing sized fields into a Vec cannot fail");
        Bytes::from(bytes)
    }

    /// Decodes a snapshot that [`Image::encode`] wrote.
    ///
    /// # Errors
    /// If the input is too short, has an unsupported version, is malformed, or has trailing bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let Some((version, body)) = bytes.split_first_chunk::<2>() else {
            return Err(SnapshotError::TooShort { length: bytes.len() });
        };
        let version = u16::from_be_bytes(*version);
        if version != VERSION && version != CORDON_VERSION {
            return Err(SnapshotError::UnknownVersion { version });
        }
        let malformed = |cause| SnapshotError::Malformed { version, cause };
        let (mut body, mut rest) = postcard::take_from_bytes::<Body>(body).map_err(malformed)?;
        for (_, broker) in body.brokers.iter_mut().filter(|_| version == CORDON_VERSION) {
            (broker.cordoned, rest) = postcard::take_from_bytes(rest).map_err(malformed)?;
        }
        match rest.len() {
            0 => Ok(body.into_image()),
            extra => Err(SnapshotError::TrailingBytes { version, extra }),
        }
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
        let terms = Arc::new(self.terms);
        let security = Arc::new(SecurityImage::from_section(self.security));
        let mut image =
            Image { offset: self.offset, producer_ids: self.producer_ids, terms, security, ..Image::default() };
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
