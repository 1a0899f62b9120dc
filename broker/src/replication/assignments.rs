//! Reports the log directory of each local replica to the controller, in batched AssignReplicasToDirs requests
//! (`AssignmentsManager`, KIP-858).
//!
//! This module does not choose the directory. A newer assignment of a partition replaces a pending one. An assignment
//! that the controller rejects is not retried here.

use crate::controller_link::ControllerLink;
use crate::partition::context::DirAssignment;
use crate::partition::context::ReplicaContext;
use collections::SortedMap;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, TopicPartition};
use protocol::messages::{
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
    assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData},
};
use runtime::sync::{Shutdown, mpsc};
use runtime::{buggify, time};
use std::sync::Arc;
use std::time::Duration;

/// The request timeout, after which the assignments are sent again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The backoff before a failed request is retried.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// The maximum number of partitions in one request (`AssignmentsManager.MAX_ASSIGNMENTS_PER_REQUEST`).
const PARTITIONS_MAX: usize = 2_250;

/// The assignments that the controller has not responded to yet.
type PendingAssignments = SortedMap<TopicPartition, DirectoryId>;

/// Sends assignments to the controller until shutdown is requested.
pub async fn run(
    context: Arc<ReplicaContext>,
    controller: Arc<ControllerLink>,
    mut assignments: mpsc::UnboundedReceiver<DirAssignment>,
    shutdown: Shutdown,
) {
    let mut pending = PendingAssignments::new();
    loop {
        if pending.is_empty() {
            runtime::select! {
                () = shutdown.requested() => return,
                assignment = assignments.recv() => match assignment {
                    Some(assignment) => pending.insert(assignment.partition, assignment.directory),
                    None => return,
                }
            };
        }
        while let Ok(assignment) = assignments.try_recv() {
            pending.insert(assignment.partition, assignment.directory);
        }
        runtime::select! {
            () = shutdown.requested() => return,
            succeeded = send_batch(&context, &controller, &mut pending) => if !succeeded {
                time::sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

/// Sends as many pending assignments as fit in one request. Returns whether the request succeeded; if so, they are no
/// longer pending.
async fn send_batch(
    context: &ReplicaContext,
    controller: &Arc<ControllerLink>,
    pending: &mut PendingAssignments,
) -> bool {
    let limit = if buggify!("single-partition-directory-assignment") { 1 } else { PARTITIONS_MAX };
    let sent: PendingAssignments = pending.iter().take(limit).map(|(tp, directory)| (*tp, *directory)).collect();
    let broker_epoch = context.image.broker_epoch(context.local).unwrap_or(BrokerEpoch::UNKNOWN);
    match controller.call(&request(context.local, broker_epoch, &sent), time::now() + REQUEST_TIMEOUT).await {
        Ok(response) if response.error_code == ErrorCode::None.code() => {
            for (topic_id, partition, code) in partition_errors(&response) {
                tracing::warn!(%topic_id, partition, code, "controller rejected a replica's log directory assignment");
            }
            pending.retain(|tp, directory| sent.get(tp) != Some(directory));
            true
        }
        Ok(response) => {
            tracing::debug!(code = response.error_code, "controller rejected AssignReplicasToDirs request");
            false
        }
        Err(error) => {
            tracing::debug!(%error, "AssignReplicasToDirs request failed");
            false
        }
    }
}

fn partition_errors(response: &AssignReplicasToDirsResponse) -> impl Iterator<Item = (uuid::Uuid, i32, i16)> {
    let topics = response.directories.iter().flat_map(|directory| &directory.topics);
    let each = topics.flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, partition)));
    let rejected = each.filter(|(_, partition)| partition.error_code != ErrorCode::None.code());
    rejected.map(|(topic_id, partition)| (topic_id, partition.partition_index, partition.error_code))
}

fn request(local: BrokerId, broker_epoch: BrokerEpoch, pending: &PendingAssignments) -> AssignReplicasToDirsRequest {
    let mut directories: SortedMap<DirectoryId, Vec<TopicData>> = SortedMap::new();
    for (tp, directory) in pending {
        let topics = directories.entry(*directory).or_default();
        let partition = PartitionData::default().with_partition_index(tp.partition.0);
        match topics.last_mut().filter(|topic| topic.topic_id == tp.topic_id.0) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(TopicData::default().with_topic_id(tp.topic_id.0).with_partitions(vec![partition])),
        }
    }
    let directory =
        |(id, topics): (DirectoryId, Vec<TopicData>)| DirectoryData::default().with_id(id.0).with_topics(topics);
    AssignReplicasToDirsRequest::default()
        .with_broker_id(local.into())
        .with_broker_epoch(broker_epoch.0)
        .with_directories(directories.into_iter().map(directory).collect())
}
