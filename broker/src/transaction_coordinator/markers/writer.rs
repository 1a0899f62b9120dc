//! Appends markers to the partitions that this broker leads, for the WriteTxnMarkers handler and the local coordinator.

use crate::{
    group_coordinator::GroupCoordinator,
    partition::{acknowledgement::AckError, replica::transactions::TransactionMarker, storage_error},
    replica_manager::ReplicaManager,
};
use futures_util::{TryFutureExt, future::Either};
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition},
    topic_name::OFFSETS_TOPIC,
    transaction::TRANSACTION_STATE_TOPIC,
};
use runtime::disk::Patience;
use runtime::time::Instant;
use std::sync::Arc;

/// Writes markers to local replicas. Those for `__consumer_offsets` go through the group coordinator, which applies or
/// drops the transaction's offsets.
#[derive(Clone)]
pub struct MarkerWriter {
    partitions: Arc<ReplicaManager>,
    groups: Arc<GroupCoordinator>,
}

impl MarkerWriter {
    /// Creates the writer for one broker.
    pub fn new(partitions: Arc<ReplicaManager>, groups: Arc<GroupCoordinator>) -> Self {
        Self { partitions, groups }
    }

    /// Appends a marker at once, and returns the wait for its commit. `addressed` is the topic id and leader epoch that
    /// the coordinator sent it to; an administrator's marker goes to the current ones.
    ///
    /// # Errors
    /// The partition's error code in a WriteTxnMarkers response.
    pub fn write(
        &self,
        topic: &str,
        partition: PartitionIndex,
        addressed: Option<(TopicId, LeaderEpoch)>,
        marker: TransactionMarker,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), ErrorCode>> + Send + use<> {
        let writer = self.clone();
        let topic = topic.to_owned();
        let commit =
            self.partitions.unless_blocked(move || writer.append(&topic, partition, addressed, marker, deadline));
        // An `async` block would hold the wait twice, for each partition of a request.
        commit.map_or_else(|| Either::Right(std::future::ready(Err(ErrorCode::KafkaStorageError))), Either::Left)
    }

    fn append(
        &self,
        topic: &str,
        partition: PartitionIndex,
        addressed: Option<(TopicId, LeaderEpoch)>,
        marker: TransactionMarker,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), ErrorCode>> + Send + use<> {
        let appended = match self.locate(topic, partition, addressed) {
            Ok((_, leader_epoch)) if topic == OFFSETS_TOPIC => {
                let completed = self.groups.complete_transaction(partition, leader_epoch, marker, deadline);
                return Either::Left(completed.map_err(as_partition_error));
            }
            // No transaction writes to this topic.
            Ok(_) if topic == TRANSACTION_STATE_TOPIC => Ok(None),
            Ok((tp, leader_epoch)) => {
                self.partitions.get(tp).ok_or(ErrorCode::NotLeaderOrFollower).and_then(|replica| {
                    let mut leader = replica.lock_to_write(Patience::UntilStalled).map_err(storage_error)?;
                    leader.end_transaction(leader_epoch, &marker).map_err(|error| error.error_code())
                })
            }
            Err(error) => Err(error),
        };
        Either::Right(async move {
            let Some(delayed) = appended? else { return Ok(()) };
            delayed.wait_until(deadline).await.map_err(AckError::error_code)
        })
    }

    fn locate(
        &self,
        topic: &str,
        partition: PartitionIndex,
        addressed: Option<(TopicId, LeaderEpoch)>,
    ) -> Result<(TopicPartition, LeaderEpoch), ErrorCode> {
        let image = self.partitions.context().image.get();
        let topic = image.topic_by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let state = topic.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let (topic_id, leader_epoch) = addressed.unwrap_or((topic.id, state.leader_epoch));
        if topic_id != topic.id {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        Ok((TopicPartition { topic_id, partition }, leader_epoch))
    }
}

/// Hides the errors of the group coordinator, which a sender of markers does not expect.
fn as_partition_error(error: ErrorCode) -> ErrorCode {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    let is_unavailable = matches!(error, NotCoordinator | CoordinatorLoadInProgress | CoordinatorNotAvailable);
    if is_unavailable { ErrorCode::NotLeaderOrFollower } else { error }
}
