//! Pure. Which log directory keeps a replica, and which replicas are out of reach when one fails (KIP-858).
//!
//! In Kafka a broker with several directories chooses, and tells the controller afterwards (AssignReplicasToDirs). Here the
//! controller chooses with the assignment, and the broker obeys: there is no time in which nobody knows what a failed
//! directory held. A broker tells only of what is elsewhere: what moved, and what was there before it was asked.
//!
//! A disk that was replaced is another directory, and a replica that was on the old one is out of reach: it leads nothing. Once its
//! broker has begun it anew elsewhere, it is not eligible either. In Kafka it is, if the broker returns before its session has
//! ended.

use super::draft::MetadataDraft;
use super::partitions;
use metadata::image::{BrokerImage, Image, PartitionImage};
use metadata::record::Record;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, PartitionIndex, TopicId, TopicPartition};
use protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData},
};
use std::collections::BTreeMap;
use uuid::Uuid;

/// How many replicas each directory keeps.
pub(super) struct DirectoryLoads(BTreeMap<DirectoryId, usize>);

impl DirectoryLoads {
    /// Counts them.
    pub fn from_image(image: &Image) -> Self {
        let mut loads = BTreeMap::new();
        let each = image.partitions().flat_map(|(_, state)| &state.directories);
        for directory in each.filter(|directory| directory.is_assigned()) {
            *loads.entry(*directory).or_default() += 1;
        }
        Self(loads)
    }

    /// The record of a new partition, with the emptiest directory for each of its replicas.
    pub fn place(&mut self, image: &Image, mut record: Record) -> Record {
        if let Record::Partition { replicas, directories, .. } = &mut record {
            *directories = replicas.iter().map(|replica| choose(&mut self.0, image, *replica)).collect();
        }
        record
    }
}

fn choose(loads: &mut BTreeMap<DirectoryId, usize>, image: &Image, broker_id: BrokerId) -> DirectoryId {
    let directories = image.broker(broker_id).map_or(&[][..], |broker| &broker.directories);
    let load = |directory: &&DirectoryId| loads.get(*directory).copied().unwrap_or(0);
    let Some(least_loaded) = directories.iter().min_by_key(load).copied() else { return DirectoryId::ZERO };
    *loads.entry(least_loaded).or_default() += 1;
    least_loaded
}

/// A broker has started without some of the directories that it had. Where it never said in which of them a replica is, it may have
/// been in one of those: what the broker keeps of it counts only once it has said so.
pub(super) fn mark_unassigned_offline(draft: &mut MetadataDraft<'_>, broker_id: BrokerId, before: &[DirectoryId]) {
    let image = draft.image().clone();
    let has = |directory: &DirectoryId| image.broker(broker_id).is_some_and(|now| now.directories.contains(directory));
    let Some(missing) = before.iter().copied().find(|directory| !has(directory)) else { return };
    for (tp, state) in image.partitions() {
        if state.replicas.contains(&broker_id) && state.directory_of(broker_id) == DirectoryId::ZERO {
            let TopicPartition { topic_id, partition } = tp;
            draft.push(Record::ReplicaDirectory { topic_id, partition, broker_id, directory: missing });
        }
    }
}

/// A broker says where replicas of it are (`ReplicationControlManager.handleAssignReplicasToDirs`). A directory that the
/// broker has not registered, or that has failed, is refused with `LOG_DIR_NOT_FOUND`: the broker tells of its failure by
/// itself. With [`DirectoryId::LOST`] a broker says that what it has of a partition is damaged:
/// see [`partitions::lose_replica`].
pub(super) fn assign(
    draft: &mut MetadataDraft<'_>,
    request: AssignReplicasToDirsRequest,
) -> AssignReplicasToDirsResponse {
    let broker_id = BrokerId::from(request.broker_id);
    let registered = draft.image().broker(broker_id).map(|broker| broker.epoch);
    if registered != Some(BrokerEpoch(request.broker_epoch)) {
        return AssignReplicasToDirsResponse::default().with_error_code(ErrorCode::StaleBrokerEpoch.code());
    }
    let mut results = Vec::with_capacity(request.directories.len());
    for requested in request.directories {
        let directory = DirectoryId(requested.id);
        let topics = requested.topics.into_iter().map(|topic| {
            let each = topic.partitions.into_iter().map(|partition| {
                let partition = PartitionIndex(partition.partition_index);
                let tp = TopicPartition { topic_id: TopicId(topic.topic_id), partition };
                let code = assign_one(draft, broker_id, tp, directory).err().unwrap_or(ErrorCode::None);
                PartitionData::default().with_partition_index(partition.0).with_error_code(code.code())
            });
            let partitions = each.collect();
            TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions)
        });
        let topics = topics.collect();
        results.push(DirectoryData::default().with_id(requested.id).with_topics(topics));
    }
    AssignReplicasToDirsResponse::default().with_directories(results)
}

fn assign_one(
    draft: &mut MetadataDraft<'_>,
    broker_id: BrokerId,
    tp: TopicPartition,
    directory: DirectoryId,
) -> Result<(), ErrorCode> {
    let TopicPartition { topic_id, partition } = tp;
    let image = draft.image();
    let topic = image.topic(topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let state = topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !state.replicas.contains(&broker_id) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    if directory == DirectoryId::LOST {
        return match state.directory_of(broker_id) {
            DirectoryId::LOST => Ok(()),
            _ => partitions::mark_replica_lost(draft, tp, broker_id),
        };
    }
    if !image.broker(broker_id).is_some_and(|broker| broker.directories.contains(&directory)) {
        return Err(ErrorCode::LogDirNotFound);
    }
    let before = state.directory_of(broker_id);
    if before == directory {
        return Ok(());
    }
    let is_new = before.is_assigned() && !image.is_online(state, broker_id) && !runtime::mutant!("S37");
    draft.push(Record::ReplicaDirectory { topic_id, partition, broker_id, directory });
    if is_new {
        runtime::reachable!("controller: a replica begins anew in another log directory");
        partitions::reset_replica(draft, tp, broker_id);
    }
    Ok(())
}

/// The directories of a broker that are left when these have failed.
pub(super) fn remaining(broker: &BrokerImage, failed: &[Uuid]) -> Vec<DirectoryId> {
    broker.directories.iter().copied().filter(|directory| !failed.contains(&directory.0)).collect()
}

/// Whether a broker keeps a replica for which no directory was chosen: it may lie in any.
pub(super) fn has_unassigned_replicas(image: &Image, broker_id: BrokerId) -> bool {
    let unassigned = |state: &PartitionImage| state.directory_of(broker_id) == DirectoryId::ZERO;
    image.partitions().any(|(_, state)| state.replicas.contains(&broker_id) && unassigned(state))
}
