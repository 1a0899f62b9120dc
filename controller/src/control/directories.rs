//! Pure. JBOD: the assignment of replicas to log directories, and offline replicas after a directory failure (KIP-858).
//!
//! In Kafka a broker with several directories chooses one and reports it to the controller afterwards
//! (AssignReplicasToDirs). Here the controller chooses the directory together with the replica assignment, so it always
//! has a record of the replicas in a failed directory. A broker reports only replicas that are in a different
//! directory: those that moved, and those that existed before the assignment. At the end of a move it unassigns the
//! replica, whose log may then be in either directory.
//!
//! A replaced disk has a new directory id, so a replica on the old disk is offline and cannot lead. Once the broker has
//! recreated the replica in another directory, it is not in the ELR either. In Kafka it remains eligible if the broker
//! returns before its session expires.

use super::draft::MetadataDraft;
use super::partitions;
use metadata::config::cordon;
use metadata::image::{BrokerImage, Image};
use metadata::record::Record;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, PartitionIndex, TopicId, TopicPartition};
use protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData},
};
use runtime::mutant;
use uuid::Uuid;

/// Assigns each replica in a new partition's record to the least loaded uncordoned directory of its broker. `image`
/// must have the partitions that were placed before.
pub(super) fn place(image: &Image, mut record: Record) -> Record {
    if let Record::Partition { replicas, directories, .. } = &mut record {
        *directories = replicas.iter().map(|replica| choose(image, *replica)).collect();
    }
    record
}

fn choose(image: &Image, broker_id: BrokerId) -> DirectoryId {
    let Some(broker) = image.broker(broker_id) else { return DirectoryId::ZERO };
    let usable = broker.directories.iter().copied().filter(|directory| !broker.cordoned.contains(directory));
    let least_loaded = usable.min_by_key(|directory| image.replica_count(*directory));
    let Some(least_loaded) = least_loaded else { return DirectoryId::ZERO };
    runtime::mark!(!broker.cordoned.is_empty(), "controller: placement leaves out a cordoned log directory");
    least_loaded
}

/// Stores the cordoned directories of a heartbeat (`ReplicationControlManager.handleDirectoriesCordoned`).
pub(super) fn set_cordoned(draft: &mut MetadataDraft<'_>, broker_id: BrokerId, reported: &[Uuid]) {
    let image = draft.image();
    let broker = image.broker(broker_id).expect("the heartbeat's broker epoch was validated");
    let directories: Vec<_> = broker.directories.iter().copied().filter(|id| reported.contains(&id.0)).collect();
    if directories != broker.cordoned && image.features.metadata_version() >= cordon::METADATA_VERSION_MIN {
        let broker_epoch = broker.epoch;
        draft.push(Record::BrokerCordonedDirectories { broker_id, broker_epoch, directories });
    }
}

/// If one of a broker's previous directories is missing, assigns the broker's unassigned replicas to that directory,
/// because they may have been in it. They stay offline until the broker reports their directory.
#[mutant("missing-log-is-clean", before.iter().copied().find(|directory| !has(directory)) => None)]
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

/// Handles AssignReplicasToDirs (`ReplicationControlManager.handleAssignReplicasToDirs`). An unregistered or failed
/// directory is rejected with `LOG_DIR_NOT_FOUND`; the broker reports directory failures in its heartbeat. An
/// assignment to [`DirectoryId::LOST`] reports a corrupt replica: see [`partitions::mark_replica_lost`].
pub(super) fn assign(
    draft: &mut MetadataDraft<'_>,
    request: &AssignReplicasToDirsRequest,
) -> AssignReplicasToDirsResponse {
    let broker_id = BrokerId::from(request.broker_id);
    let registered = draft.image().broker(broker_id).map(|broker| broker.epoch);
    if registered != Some(BrokerEpoch(request.broker_epoch)) {
        return AssignReplicasToDirsResponse::default().with_error_code(ErrorCode::StaleBrokerEpoch.code());
    }
    let mut results = Vec::with_capacity(request.directories.len());
    for requested in &request.directories {
        let directory = DirectoryId(requested.id);
        let topics = requested.topics.iter().map(|topic| {
            let each = topic.partitions.iter().map(|partition| {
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

#[mutant("replaced-disk-is-trusted", before.is_assigned() && !image.is_online(state, broker_id) => false)]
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
    let is_online = match directory {
        DirectoryId::ZERO => image.is_online(state, broker_id),
        _ => image.broker(broker_id).is_some_and(|broker| broker.directories.contains(&directory)),
    };
    if !is_online {
        return Err(ErrorCode::LogDirNotFound);
    }
    let before = state.directory_of(broker_id);
    if before == directory {
        return Ok(());
    }
    let is_new = before.is_assigned() && !image.is_online(state, broker_id);
    draft.push(Record::ReplicaDirectory { topic_id, partition, broker_id, directory });
    if is_new {
        runtime::reachable!("controller: a replica is recreated in another log directory");
        partitions::reset_replica(draft, tp, broker_id);
    }
    Ok(())
}

/// Returns the broker's directories that are not in `failed`.
pub(super) fn remaining(broker: &BrokerImage, failed: &[Uuid]) -> Vec<DirectoryId> {
    broker.directories.iter().copied().filter(|directory| !failed.contains(&directory.0)).collect()
}
