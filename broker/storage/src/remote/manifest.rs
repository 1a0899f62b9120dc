//! Pure. The manifest of a partition: the list of its objects, and its log start offset.
//!
//! It is only ever replaced on the condition that it is unchanged. A new leader *claims* it by writing its leader epoch.
//! After that no write of an earlier leader can succeed, nor one of its own that is still in flight.

use super::{RemoteFormatError, seal, unseal};
use crate::leader_epochs::LeaderEpochs;
use collections::SortedSet;
use protocol::ids::{LeaderEpoch, Offset, TopicId, WallMillis};
use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

/// The name of the manifest in the partition's folder.
pub const MANIFEST_NAME: &str = "manifest";

/// The state of a partition's remote tier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The topic that owns the folder.
    pub topic: ManifestTopic,
    /// The epoch of the leader that wrote this version.
    pub leader_epoch: LeaderEpoch,
    /// Grows with each write, so that no two versions have the same ETag.
    pub counter: u64,
    /// The offset below which records are deleted from both tiers.
    pub log_start_offset: Offset,
    /// The leader epochs of the records.
    pub epochs: LeaderEpochs,
    /// In the order of their offsets. Each starts where the previous one ends.
    pub objects: Vec<RemoteObject>,
}

/// What it takes to create a topic again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestTopic {
    /// It changes when the topic is restored.
    pub id: TopicId,
    /// The topic's name.
    pub name: String,
    /// The number of its partitions.
    pub partition_count: usize,
    /// Its configs, as names and values.
    pub configs: Vec<(String, String)>,
}

/// The name of an object. Each attempt to upload one has a new name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    /// The first offset. After DeleteRecords, the first batch may begin below it.
    pub start_offset: Offset,
    /// The epoch of the leader that uploaded the object.
    pub leader_epoch: LeaderEpoch,
    /// A random value.
    pub uuid: Uuid,
}

/// An entry of the manifest. The object consists of batches, an index and a producer snapshot, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteObject {
    /// Its name, with its first offset.
    pub id: ObjectId,
    /// The offset after its last record.
    pub end_offset: Offset,
    /// The largest timestamp of its records, or else the modification time of their segment.
    pub largest_timestamp: WallMillis,
    /// The size of the batches.
    pub batch_bytes: u64,
    /// The size of the index.
    pub index_bytes: u64,
    /// The size of the producer snapshot.
    pub snapshot_bytes: u64,
}

impl ObjectId {
    /// Returns `None` for a name that gregor gives to no object.
    pub fn parse(name: &str) -> Option<Self> {
        let (start_offset, rest) = name.split_once('-')?;
        let (leader_epoch, uuid) = rest.split_once('-')?;
        Some(Self {
            start_offset: Offset(start_offset.parse().ok()?),
            leader_epoch: LeaderEpoch(leader_epoch.parse().ok()?),
            uuid: Uuid::try_parse(uuid).ok()?,
        })
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}-{}", self.start_offset.0, self.leader_epoch, self.uuid.simple())
    }
}

impl Manifest {
    /// Returns the bytes to store.
    pub fn encode(&self) -> Vec<u8> {
        seal(self)
    }

    /// Verifies and parses stored bytes.
    ///
    /// # Errors
    /// If they are corrupt, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, RemoteFormatError> {
        unseal(bytes)
    }

    /// Returns the offset below which nothing is left to copy.
    pub fn end_offset(&self) -> Offset {
        self.objects.last().map_or(self.log_start_offset, |last| last.end_offset)
    }

    /// Returns the objects that must stay in the store.
    pub fn referenced(&self) -> SortedSet<ObjectId> {
        self.objects.iter().map(|object| object.id).collect()
    }
}
