//! Pure. The manifest of a partition: the list of its objects, and its log start offset.
//!
//! It is only ever replaced on the condition that it is unchanged. A new leader *claims* it by writing its leader epoch.
//! After that no write of an earlier leader can succeed, nor one of its own that is still in flight.

use super::{RemoteFormatError, seal, unseal};
use crate::leader_epochs::LeaderEpochs;
use collections::SortedSet;
use protocol::ids::{LeaderEpoch, Offset, TopicId, WallMillis};
use runtime::mutated;
use serde::{Deserialize, Serialize};
use std::{fmt, ops::Range};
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
    /// The leader epochs up to [`Self::end_offset`]. They include that of the last deleted record, which tells a leader
    /// whether the log start offset belongs to its own history.
    pub epochs: LeaderEpochs,
    /// In the order of their offsets, which never overlap. A gap between two is a hole.
    pub objects: Vec<RemoteObject>,
    /// The objects that an unclean election has cut off, each with the time of the cut.
    pub quarantined: Vec<(RemoteObject, WallMillis)>,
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
    /// The offset after the last one that may be read from it.
    pub end_offset: Offset,
    /// Whether it has batches from `end_offset` on, which an unclean election has cut off.
    pub is_cut: bool,
    /// The largest timestamp of its records, or else the modification time of their segment.
    pub largest_timestamp: WallMillis,
    /// The size of the batches.
    pub batch_bytes: u64,
    /// The size of the index.
    pub index_bytes: u64,
    /// The size of the producer snapshot.
    pub snapshot_bytes: u64,
}

/// The offsets and the leader epochs of a leader's local log. The last epoch is its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalHistory {
    /// From the local start offset to the log end offset.
    pub offsets: Range<Offset>,
    /// The log's leader epoch cache.
    pub epochs: LeaderEpochs,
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
        let quarantined = self.quarantined.iter().map(|(object, _)| object);
        self.objects.iter().chain(quarantined).map(|object| object.id).collect()
    }

    /// Returns whether a leader of this topic may claim the manifest. A restored topic, whose leader epochs begin at
    /// `first_epoch`, takes it over from a topic with earlier ones. That topic can never take it back.
    pub fn admits(&self, topic_id: TopicId, leader_epoch: LeaderEpoch, first_epoch: LeaderEpoch) -> bool {
        if self.topic.id == topic_id {
            mutated!("stale-leader-claims-manifest", self.leader_epoch <= leader_epoch, true)
        } else {
            self.leader_epoch < first_epoch
        }
    }

    /// Removes what is not in the history of a leader, which takes an unclean election (KAFKA-15241). Returns the offset
    /// from which records were cut off, if any were.
    pub fn cut_to(&mut self, local: &LocalHistory, now: WallMillis) -> Option<Offset> {
        let end = self.end_offset();
        let shared_end = mutated!("manifest-is-not-cut", self.shared_end(local), end.min(local.offsets.end));
        if shared_end >= end {
            return None;
        }

        let had_records = !self.objects.is_empty();
        let kept =
            self.objects.partition_point(|object| object.id.start_offset.max(self.log_start_offset) < shared_end);
        self.quarantined.extend(self.objects.drain(kept..).map(|object| (object, now)));
        if let Some(last) = self.objects.last_mut().filter(|last| last.end_offset > shared_end) {
            self.quarantined.push((*last, now));
            last.end_offset = shared_end;
            last.is_cut = true;
        }
        self.epochs.truncate_from_end(shared_end);
        // The leader has other records at deleted offsets, or is going to write them.
        self.log_start_offset = self.log_start_offset.min(shared_end);
        // Without an epoch, the next leader could not tell that the deleted records were of its own history.
        let last_shared = shared_end.plus(-1);
        if self.epochs.entries().is_empty()
            && let Some(epoch) = local.epochs.epoch_for(last_shared)
        {
            self.epochs.assign(epoch, last_shared);
        }
        had_records.then_some(shared_end)
    }

    /// Two logs with the same leader epoch are equal up to the earlier of its ends (KIP-101). Without such an epoch, only
    /// what precedes the local log in both offset and epoch can be its past.
    fn shared_end(&self, local: &LocalHistory) -> Offset {
        for entry in self.epochs.entries().iter().rev() {
            let epoch = entry.leader_epoch;
            if local.epochs.entries().binary_search_by_key(&epoch, |own| own.leader_epoch).is_ok()
                && let Some(in_manifest) = self.epochs.end_offset_for(epoch, self.end_offset())
                && let Some(in_log) = local.epochs.end_offset_for(epoch, local.offsets.end)
            {
                return in_manifest.end_offset.min(in_log.end_offset);
            }
        }

        let first_local = local.epochs.entries().first().map_or(LeaderEpoch(i32::MAX), |entry| entry.leader_epoch);
        let later = self.epochs.entries().iter().find(|entry| entry.leader_epoch > first_local);
        later.map_or(local.offsets.start, |entry| entry.start_offset.min(local.offsets.start))
    }
}
