//! DescribeLogDirs (35): the broker's log directories, and the replicas in each (KIP-113, KIP-827, KIP-1066).

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    view::text,
};
use crate::partition::Partition;
use crate::replica_manager::{DirectoryDescription, moving::FutureReplica};
use collections::{SortedMap, SortedSet};
use protocol::{
    error_code::ErrorCode,
    ids::PartitionIndex,
    internal::{self, DirectoryFault, NodeCondition},
    messages::{
        DescribeLogDirsRequest, DescribeLogDirsResponse,
        describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic},
        topic_name,
    },
};
use runtime::disk::DiskSpace;
use runtime::disk::DiskWork;
use runtime::disk::Stalled;
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The wire value for an unknown volume size (`DescribeLogDirsResponse.UNKNOWN_VOLUME_BYTES`).
const UNKNOWN_BYTES: i64 = -1;

/// The requested partitions; `None` selects all.
type PartitionFilter = Option<SortedSet<(String, PartitionIndex)>>;

/// Responds after querying the size of every file system. A null topic list selects all replicas.
pub(super) fn handle(
    services: &Arc<Services>,
    context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> HandlerResult {
    if let Err(error) = context.authorize(AclOperation::Describe, Resource::Cluster) {
        let response = DescribeLogDirsResponse::default().with_throttle_time_ms(context.throttle_time_ms());
        return context.done(&response.with_error_code(error.code()));
    }
    let wants_conditions = NodeCondition::are_requested(&request);
    let wants_machines = internal::requests_machines(&request);
    let requested: PartitionFilter = request.topics.map(|topics| {
        let partitions = topics.into_iter().flat_map(|topic| {
            let name = topic.topic.to_string();
            topic.partitions.into_iter().map(move |partition| (name.clone(), PartitionIndex(partition)))
        });
        partitions.collect()
    });
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let mut results = Vec::new();
        for (number, directory) in services.partitions.describe_directories().into_iter().enumerate() {
            let replicas = services.partitions.all().into_iter().filter(|replica| replica.directory() == number);
            let future_replicas = services.partitions.future_replicas(number);
            results.push(describe(directory, replicas, future_replicas, &requested, wants_machines).await);
        }
        let mut response =
            DescribeLogDirsResponse::default().with_throttle_time_ms(context.throttle_time_ms()).with_results(results);
        if wants_conditions {
            response = NodeCondition::add_to(response, &Box::pin(services.conditions()).await);
        }
        if wants_machines {
            let image = services.metadata.image();
            let machines = image.brokers().filter_map(|(id, broker)| Some((id, broker.machine()?.to_string())));
            response = internal::with_machines(response, &Vec::from_iter(machines));
        }
        context.respond(&response)
    }))
}

async fn describe(
    directory: DirectoryDescription,
    replicas: impl Iterator<Item = Arc<Partition>>,
    future_replicas: Vec<FutureReplica>,
    requested: &PartitionFilter,
    wants_syncs: bool,
) -> DescribeLogDirsResult {
    let result = DescribeLogDirsResult::default()
        .with_log_dir(text(&directory.disk.root()))
        .with_total_bytes(UNKNOWN_BYTES)
        .with_usable_bytes(UNKNOWN_BYTES);
    let result = if let Some(fault) = directory.fault { fault.add_to(result) } else { result };
    if directory.failed {
        return result.with_error_code(ErrorCode::KafkaStorageError.code());
    }
    let mut topics: SortedMap<Arc<str>, Vec<DescribeLogDirsPartition>> = SortedMap::new();
    let is_requested = |topic: &Arc<str>, partition| {
        requested.as_ref().is_none_or(|requested| requested.contains(&(topic.to_string(), partition)))
    };
    for future in future_replicas.iter().filter(|future| is_requested(&future.topic, future.partition)) {
        topics.entry(future.topic.clone()).or_default().push(describe_future(future));
    }
    for replica in replicas {
        if is_requested(replica.topic(), replica.id().partition) {
            let Ok(described) = describe_replica(&replica, wants_syncs) else {
                return DirectoryFault::Stalled.add_to(result).with_error_code(ErrorCode::KafkaStorageError.code());
            };
            topics.entry(replica.topic().clone()).or_default().push(described);
        }
    }
    let topic = |(name, partitions): (Arc<str>, Vec<DescribeLogDirsPartition>)| {
        DescribeLogDirsTopic::default().with_name(topic_name(&name)).with_partitions(partitions)
    };
    let result = result.with_is_cordoned(directory.cordoned).with_topics(topics.into_iter().map(topic).collect());
    let result = if directory.strays > 0 { internal::with_strays(result) } else { result };
    let disk = directory.disk;
    let queried = disk.clone();
    let space = runtime::select! {
        space = disk.blocking(DiskWork::Read, move || queried.space()) => space,
        () = disk.unresponsive(std::time::Duration::ZERO) => return result,
    };
    match space {
        Ok(Ok(DiskSpace { total_bytes, usable_bytes })) => {
            let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
            result.with_total_bytes(signed(total_bytes)).with_usable_bytes(signed(usable_bytes))
        }
        Ok(Err(_)) | Err(_) => result,
    }
}

/// Describes a future replica: the part copied so far of a replica that is moving to this directory.
fn describe_future(future: &FutureReplica) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition::default()
        .with_partition_index(future.partition.0)
        .with_partition_size(i64::try_from(future.size).unwrap_or(i64::MAX))
        .with_offset_lag(future.lag)
        .with_is_future_key(true)
}

/// Describes a replica: its size, any damage, and the lag of its log end offset behind its high watermark
/// (`ReplicaManager.getLogEndOffsetLag`).
fn describe_replica(partition: &Partition, wants_syncs: bool) -> Result<DescribeLogDirsPartition, Stalled> {
    let replica = partition.lock_unless_stalled()?;
    let status = replica.status();
    let mut described = DescribeLogDirsPartition::default()
        .with_partition_index(partition.id().partition.0)
        .with_partition_size(i64::try_from(status.size).unwrap_or(i64::MAX))
        .with_offset_lag((status.high_watermark.0 - status.log_end_offset.0).max(0))
        .with_is_future_key(false);
    if wants_syncs && status.is_leader {
        described = internal::with_syncs(described, replica.state().requires_sync());
    }
    if let Some(report) = replica.remote_report() {
        described = report.add_to(described);
    }
    match replica.damage_report() {
        Some(report) => Ok(report.add_to(described)),
        None => Ok(described),
    }
}
