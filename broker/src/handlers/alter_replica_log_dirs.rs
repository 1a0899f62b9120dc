//! AlterReplicaLogDirs (34): moves replicas between this broker's log directories (KIP-113).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    locate::TopicRef,
};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{PartitionIndex, TopicPartition},
    messages::{
        AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
        alter_replica_log_dirs_response::{AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult},
        topic_name,
    },
};
use requests::authorizer::{AclOperation, Resource};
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
                let started = authorized
                    .and_then(|()| start_move(services, &directory.path, &topic.name, PartitionIndex(*partition)));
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

fn start_move(services: &Services, path: &str, topic: &str, partition: PartitionIndex) -> Result<(), ErrorCode> {
    let image = services.metadata.image();
    let topic = TopicRef::Name(topic).find(&image)?;
    topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    services.partitions.move_replica(TopicPartition { topic_id: topic.id, partition }, path)
}
