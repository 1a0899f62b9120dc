//! AlterReplicaLogDirs (34): moves replicas between this broker's log directories (KIP-113). With gregor's tagged
//! field, it gives up their damaged records instead.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    locate::TopicRef,
};
use crate::partition::{Partition, storage_error};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{PartitionIndex, TopicPartition},
    internal::accepts_data_loss,
    messages::{
        AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
        alter_replica_log_dirs_response::{AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult},
        topic_name,
    },
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Starts the moves and responds immediately. DescribeLogDirs reports their progress.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> HandlerResult {
    let authorized = context.authorize(AclOperation::Alter, Resource::Cluster);
    let mut results: SortedMap<String, Vec<AlterReplicaLogDirPartitionResult>> = SortedMap::new();
    for directory in &request.dirs {
        for topic in &directory.topics {
            let topic_results = results.entry(topic.name.to_string()).or_default();
            for partition in &topic.partitions {
                let index = PartitionIndex(*partition);
                let started = authorized.and_then(|()| {
                    if accepts_data_loss(&request) {
                        accept_data_loss(services, &topic.name, index)
                    } else {
                        start_move(services, &topic.name, index, &directory.path)
                    }
                });
                let code = started.err().unwrap_or(ErrorCode::None);
                let result = AlterReplicaLogDirPartitionResult::default().with_partition_index(*partition);
                topic_results.push(result.with_error_code(code.code()));
            }
        }
    }
    let result = |(name, partitions): (String, Vec<AlterReplicaLogDirPartitionResult>)| {
        AlterReplicaLogDirTopicResult::default().with_topic_name(topic_name(&name)).with_partitions(partitions)
    };
    let response = AlterReplicaLogDirsResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_results(results.into_iter().map(result).collect());
    context.done(&response)
}

/// Returns this broker's replica of a partition.
fn find_replica(services: &Services, topic: &str, partition: PartitionIndex) -> Result<Arc<Partition>, ErrorCode> {
    let image = services.metadata.image();
    let topic = TopicRef::Name(topic).find(&image)?;
    topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    services.partitions.get(TopicPartition { topic_id: topic.id, partition }).ok_or(ErrorCode::ReplicaNotAvailable)
}

/// Without a replica the request fails, but the broker creates one that it gets later in that directory (KIP-113).
fn start_move(services: &Services, topic: &str, partition: PartitionIndex, path: &str) -> Result<(), ErrorCode> {
    let to = services.partitions.move_target(path)?;
    let found = find_replica(services, topic, partition);
    if found.is_err() && protocol::topic_name::validate(topic).is_ok() {
        services.partitions.prefer_directory(topic, partition, to);
    }
    services.partitions.move_replica(found?, to)
}

fn accept_data_loss(services: &Services, topic: &str, partition: PartitionIndex) -> Result<(), ErrorCode> {
    let replica = find_replica(services, topic, partition)?;
    replica.lock_unless_stalled().map_err(storage_error)?.accept_data_loss()
}
