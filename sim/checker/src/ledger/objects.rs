//! Pure. The object store of tiered storage, as the simulated store reports it.

use crate::{event::ClusterEvent, time::SimTime};
use bytes::Bytes;
use collections::{SortedMap, SortedSet};
use metadata::config::tiering::TopicFolder;
use protocol::ids::{Offset, PartitionIndex, TopicPartition};
use protocol::record_batch::{BatchHeader, batches};
use runtime::observe::ObjectEvent;
use scenario::fault::NetworkEffect;
use std::time::Duration;
use storage::remote::{MANIFEST_NAME, Manifest, ObjectId};

/// How long a fault can still show after its end: a request is up to 8 s late, and its failure is held back and kept.
const AFTERMATH: Duration = Duration::from_secs(10);

/// An object with batches.
pub struct StoredObject {
    /// All its bytes.
    pub contents: Bytes,
    /// When it arrived.
    pub written_at: SimTime,
}

#[derive(Default)]
struct PartitionFolder {
    generation: i32,
    manifest: Option<Manifest>,
    objects: SortedMap<ObjectId, StoredObject>,
    highest_start: Offset,
    highest_end: Offset,
    /// The highest end offset of the earlier generations.
    discarded_below: Offset,
}

impl PartitionFolder {
    fn advance_to(&mut self, generation: i32) {
        if generation > self.generation {
            let highest_end = self.highest_end;
            *self = Self { generation, highest_end, discarded_below: highest_end, ..Self::default() };
        }
    }
}

/// The latest folder of each partition.
#[derive(Default)]
pub struct StoredObjects {
    folders: SortedMap<TopicPartition, PartitionFolder>,
    /// The partitions that have been without a leader. Only their leaders may wait for the store before a write.
    once_leaderless: SortedSet<TopicPartition>,
    faults: SortedSet<u32>,
    healed_at: Option<SimTime>,
}

/// Returns the partition and the generation of a key's folder, and the name in it.
fn partition_of_key(key: &str) -> Option<(TopicPartition, i32, &str)> {
    let (rest, name) = key.rsplit_once('/')?;
    let (folder, index) = rest.rsplit_once('/')?;
    let folder = TopicFolder::parse(folder)?;
    let tp = TopicPartition { topic_id: folder.topic_id, partition: PartitionIndex(index.parse().ok()?) };
    Some((tp, folder.generation, name))
}

impl StoredObjects {
    /// Returns the partition and the name of a key in a partition's latest folder.
    pub fn locate<'a>(&self, key: &'a str) -> Option<(TopicPartition, &'a str)> {
        let (tp, generation, name) = partition_of_key(key)?;
        (self.folders.get(&tp)?.generation == generation).then_some((tp, name))
    }

    /// Returns the manifest that the store has.
    pub fn manifest(&self, tp: TopicPartition) -> Option<&Manifest> {
        self.folders.get(&tp)?.manifest.as_ref()
    }

    /// Returns the partitions that have had a folder.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.folders.keys().copied()
    }

    /// Returns an object, listed or not.
    pub fn get(&self, tp: TopicPartition, id: ObjectId) -> Option<&StoredObject> {
        self.folders.get(&tp)?.objects.get(&id)
    }

    /// Returns the batch that contains `offset`, if an object has it that the manifest lists.
    pub fn listed_batch(&self, tp: TopicPartition, offset: Offset) -> Option<BatchHeader> {
        let object = self.manifest(tp)?.objects.iter().find(|object| offset < object.end_offset)?;
        let contents = &self.get(tp, object.id)?.contents[..object.batch_bytes as usize];
        let mut headers = batches(contents).flatten().map(|(header, _)| header);
        headers.find(|header| (header.base_offset..=header.last_offset()).contains(&offset))
    }

    /// Returns all objects of a partition, listed or not.
    pub fn of(&self, tp: TopicPartition) -> impl Iterator<Item = (&ObjectId, &StoredObject)> {
        self.folders.get(&tp).into_iter().flat_map(|folder| folder.objects.iter())
    }

    /// Returns the highest log start offset that a manifest has had.
    pub fn highest_start(&self, tp: TopicPartition) -> Offset {
        self.folders.get(&tp).map_or(Offset::ZERO, |folder| folder.highest_start)
    }

    /// Returns the highest end offset that a manifest has had.
    pub fn highest_end(&self, tp: TopicPartition) -> Offset {
        self.folders.get(&tp).map_or(Offset::ZERO, |folder| folder.highest_end)
    }

    /// Returns the end of the objects that an operator has given up, by disabling tiered storage before enabling it again.
    pub fn discarded_below(&self, tp: TopicPartition) -> Offset {
        self.folders.get(&tp).map_or(Offset::ZERO, |folder| folder.discarded_below)
    }

    /// Returns the time from which no broker notices a fault of the store, or [`SimTime::NEVER`].
    pub fn healthy_since(&self) -> SimTime {
        if self.faults.is_empty() { self.healed_at.map_or(SimTime::START, |at| at + AFTERMATH) } else { SimTime::NEVER }
    }

    /// Returns whether a partition has ever been without a leader, as it is when all its replicas are down.
    pub fn was_leaderless(&self, tp: TopicPartition) -> bool {
        self.once_leaderless.contains(&tp)
    }

    pub(super) fn leader_lost(&mut self, tp: TopicPartition) {
        self.once_leaderless.insert(tp);
    }

    /// Forgets the objects of a partition's earlier generations.
    pub(super) fn advance_to(&mut self, tp: TopicPartition, generation: i32) {
        self.folders.entry(tp).or_default().advance_to(generation);
    }

    pub(super) fn cluster_event(&mut self, event: &ClusterEvent, now: SimTime) {
        match event {
            ClusterEvent::FaultBegan { id, kind, .. } if kind.effects().network == NetworkEffect::StoreFaulty => {
                self.faults.insert(*id);
            }
            ClusterEvent::FaultEnded { id, .. } if self.faults.contains(id) => {
                self.faults.remove(id);
                self.healed_at = Some(now);
            }
            _ => {}
        }
    }

    pub(super) fn observe(&mut self, event: &ObjectEvent, now: SimTime) {
        let Some((tp, generation, name)) = partition_of_key(&event.key) else { return };
        let folder = self.folders.entry(tp).or_default();
        if generation < folder.generation {
            return;
        }
        folder.advance_to(generation);

        if let Some(id) = ObjectId::parse(name) {
            match event.contents.clone() {
                Some(contents) => folder.objects.insert(id, StoredObject { contents, written_at: now }),
                None => folder.objects.remove(&id),
            };
        } else if name == MANIFEST_NAME {
            folder.manifest = event.contents.as_ref().and_then(|contents| Manifest::decode(contents).ok());
            if let Some(manifest) = &folder.manifest {
                folder.highest_start = folder.highest_start.max(manifest.log_start_offset);
                folder.highest_end = folder.highest_end.max(manifest.end_offset());
            }
        }
    }
}
