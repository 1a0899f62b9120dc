//! The requests that a broker sends to others for share groups: operations on their state, announcements of resets, end
//! offsets and dead letters.

use super::persister::LogBound;
use crate::inter_broker::channel::{BatchedCall, CallResults};
use crate::metadata_cache::MetadataCache;
use bytes::Bytes;
use collections::SortedMap;
use connection::Connection;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, Offset, PartitionIndex, TopicId, TopicPartition},
    messages::*,
    share::SharePartitionKey,
};
use shares::{
    shard::{StateOperation, StateResult},
    state_requests::StateRequest,
};
use std::{mem::discriminant, time::Duration};

/// How long dead letters wait for their commit in one attempt.
pub(super) const PRODUCE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timestamps with which ListOffsets asks for the start and the end of a partition.
const EARLIEST_TIMESTAMP: i64 = -2;
const LATEST_TIMESTAMP: i64 = -1;

/// Awaits a call to the leader of `tp`, unless that broker loses the leadership first: a failed one may never respond.
///
/// # Errors
/// `NOT_LEADER_OR_FOLLOWER` or `NETWORK_EXCEPTION` if no result arrives. The call may still take effect.
pub(super) async fn while_leader<T>(
    metadata: &MetadataCache,
    tp: TopicPartition,
    leader: BrokerId,
    call: impl Future<Output = Option<T>>,
) -> Result<T, ErrorCode> {
    let deposed = metadata.wait_for(|image| image.partition(tp).is_none_or(|state| state.leader != Some(leader)));
    runtime::select! {
        result = call => result.ok_or(ErrorCode::NetworkException),
        () = deposed => Err(ErrorCode::NotLeaderOrFollower),
    }
}

fn result_of(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_wire(code) {
        ErrorCode::None => Ok(()),
        error => Err(error),
    }
}

/// An operation for a share coordinator.
pub(super) struct StateCall {
    pub key: SharePartitionKey,
    pub operation: StateOperation,
}

impl BatchedCall for StateCall {
    type Key = TopicPartition;
    type Result = StateResult;

    fn key(&self) -> TopicPartition {
        self.key.tp
    }

    fn shares_request(&self, other: &Self) -> bool {
        self.key.group_id == other.key.group_id && discriminant(&self.operation) == discriminant(&other.operation)
    }

    async fn send(connection: &Connection, calls: Vec<Self>) -> CallResults<Self> {
        match calls[0].operation {
            StateOperation::Initialize(..) => send_as::<InitializeShareGroupStateRequest>(connection, calls).await,
            StateOperation::Read(_) => send_as::<ReadShareGroupStateRequest>(connection, calls).await,
            StateOperation::Write(..) => send_as::<WriteShareGroupStateRequest>(connection, calls).await,
            StateOperation::Delete(_) => send_as::<DeleteShareGroupStateRequest>(connection, calls).await,
            StateOperation::ReadSummary => send_as::<ReadShareGroupStateSummaryRequest>(connection, calls).await,
        }
    }
}

async fn send_as<R: StateRequest>(connection: &Connection, calls: Vec<StateCall>) -> CallResults<StateCall> {
    let group_id = calls[0].key.group_id.clone();
    let operations: Vec<_> = calls.into_iter().map(|call| (call.key.tp, call.operation)).collect();
    Ok(R::results(&connection.call(&R::of(&group_id, &operations)).await?))
}

/// Tells a broker that the state of a share group was reset or deleted (`broker/src/handlers/share_state.rs`).
pub(super) struct ResetCall {
    pub group_id: String,
}

impl BatchedCall for ResetCall {
    type Key = ();
    type Result = ();

    fn key(&self) {}

    async fn send(connection: &Connection, calls: Vec<Self>) -> CallResults<Self> {
        connection.call(&InitializeShareGroupStateRequest::of(&calls[0].group_id, &[])).await?;
        Ok(vec![((), ())])
    }
}

/// A question to a leader for the start or the end of a partition.
pub(super) struct OffsetCall {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub bound: LogBound,
}

impl BatchedCall for OffsetCall {
    type Key = (TopicName, PartitionIndex);
    type Result = Result<Offset, ErrorCode>;

    fn key(&self) -> Self::Key {
        (self.topic.clone(), self.partition)
    }

    fn shares_request(&self, other: &Self) -> bool {
        self.bound == other.bound
    }

    async fn send(connection: &Connection, calls: Vec<Self>) -> CallResults<Self> {
        use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
        let mut by_topic: SortedMap<_, Vec<_>> = SortedMap::new();
        for call in calls {
            let timestamp = match call.bound {
                LogBound::Start => EARLIEST_TIMESTAMP,
                LogBound::HighWatermark => LATEST_TIMESTAMP,
            };
            let wanted = ListOffsetsPartition::default().with_timestamp(timestamp);
            by_topic.entry(call.topic).or_default().push(wanted.with_partition_index(call.partition.0));
        }
        let mut request = ListOffsetsRequest::default().with_replica_id(BrokerId::NONE.into());
        for (name, partitions) in by_topic {
            request.topics.push(ListOffsetsTopic::default().with_name(name).with_partitions(partitions));
        }
        let mut results = Vec::new();
        for topic in connection.call(&request).await?.topics {
            for listed in topic.partitions {
                let key = (topic.name.clone(), PartitionIndex(listed.partition_index));
                results.push((key, result_of(listed.error_code).map(|()| Offset(listed.offset))));
            }
        }
        Ok(results)
    }
}

/// A batch of dead letters for the leader of its partition.
pub(super) struct ProduceCall {
    pub tp: TopicPartition,
    pub batch: Bytes,
}

impl BatchedCall for ProduceCall {
    type Key = TopicPartition;
    type Result = Result<(), ErrorCode>;

    fn key(&self) -> TopicPartition {
        self.tp
    }

    /// A response would wait for the slowest partition.
    fn shares_request(&self, _other: &Self) -> bool {
        false
    }

    async fn send(connection: &Connection, calls: Vec<Self>) -> CallResults<Self> {
        let call = &calls[0];
        let TopicId(topic_id) = call.tp.topic_id;
        let data = produce_request::PartitionProduceData::default()
            .with_index(call.tp.partition.0)
            .with_records(Some(call.batch.clone()));
        let topic =
            produce_request::TopicProduceData::default().with_topic_id(topic_id).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(PRODUCE_TIMEOUT.as_millis() as i32)
            .with_topic_data(vec![topic]);

        let response = connection.call(&request).await?;
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partition_responses);
        let results = partitions.map(|partition| (call.tp, result_of(partition.error_code)));
        Ok(results.collect())
    }
}
