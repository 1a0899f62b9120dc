//! The broker's client of the share coordinators (Kafka's `Persister`).
//!
//! Each call creates `__share_group_state` if it is missing, finds the coordinator in the metadata, and retries until
//! its deadline. This broker's own coordinator is called directly. After `COORDINATOR_NOT_AVAILABLE` an operation may
//! still take effect, even after later ones; [`shares::shard`] and [`shares::state`] say why that is harmless.

pub use shares::state::ShareState;

use super::calls::{OffsetCall, ResetCall, StateCall, while_leader};
use super::{ShareCoordinator, state_partition};
use crate::auto_creation::AutoTopicCreation;
use crate::inter_broker::{InterBrokerClient, channel::BrokerChannel};
use crate::metadata_cache::MetadataCache;
use crate::partition::{position::IsolationLevel, replica::offset_lookup::LookupOrigin, storage_error};
use futures_util::future::join_all;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, LeaderEpoch, Offset, TopicPartition},
    messages::topic_name,
    share::{SharePartitionKey, StateBatch, StateEpoch},
    topic_name::SHARE_STATE_TOPIC,
};
use runtime::time::{self, Instant};
use shares::shard::StateOperation;
use std::{sync::Arc, time::Duration};

/// The first backoff between two attempts, which doubles up to [`BACKOFF_MAX`].
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(10);
pub(super) const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// The backoff after a topic could not be created, which is logged each time.
pub(super) const CREATION_BACKOFF: Duration = Duration::from_secs(2);
/// How long a reset waits for a broker that does not respond to its announcement.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(1);

/// An end of the records that consumers can read in a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogBound {
    Start,
    HighWatermark,
}

/// Reads and writes the durable state of share partitions, on any broker.
///
/// Every call can fail with `UNKNOWN_TOPIC_OR_PARTITION` if this broker's metadata lacks the partition, and with
/// `COORDINATOR_NOT_AVAILABLE` at its deadline.
pub struct SharePersister {
    node_id: BrokerId,
    metadata: MetadataCache,
    coordinator: Arc<ShareCoordinator>,
    creation: Arc<AutoTopicCreation>,
    coordinators: BrokerChannel<StateCall>,
    leaders: BrokerChannel<OffsetCall>,
    resets: BrokerChannel<ResetCall>,
}

impl SharePersister {
    /// Creates a client without connections.
    pub(crate) fn new(
        brokers: &InterBrokerClient,
        metadata: &MetadataCache,
        coordinator: &Arc<ShareCoordinator>,
        creation: &Arc<AutoTopicCreation>,
    ) -> Self {
        Self {
            node_id: brokers.local,
            metadata: metadata.clone(),
            coordinator: coordinator.clone(),
            creation: creation.clone(),
            coordinators: BrokerChannel::new(brokers, "share-state"),
            leaders: BrokerChannel::new(brokers, "share-lag"),
            resets: BrokerChannel::new(brokers, "share-state"),
        }
    }

    /// Starts a new state epoch at `start_offset`. Changes nothing if the state has that epoch already.
    ///
    /// # Errors
    /// `FENCED_STATE_EPOCH` if it has a later one.
    pub async fn initialize(
        &self,
        key: &SharePartitionKey,
        state_epoch: StateEpoch,
        start_offset: Option<Offset>,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        self.execute(key, StateOperation::Initialize(state_epoch, start_offset), deadline).await.map(drop)
    }

    /// Returns the state, and durably fences the leaders of earlier epochs.
    ///
    /// # Errors
    /// `FENCED_LEADER_EPOCH`, or `INVALID_REQUEST` if the share partition is not initialized.
    pub async fn read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: LeaderEpoch,
        deadline: Instant,
    ) -> Result<ShareState, ErrorCode> {
        // No group has this id. Another broker would return no result for it, and the load would never end.
        if key.group_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let state = self.execute(key, StateOperation::Read(leader_epoch), deadline).await?;
        Ok(ShareState { leader_epoch, ..state })
    }

    /// Merges a start offset and batches into the state.
    ///
    /// # Errors
    /// Those of [`Self::read`], and `FENCED_STATE_EPOCH`. An earlier attempt of this call may have taken effect.
    pub async fn write(
        &self,
        key: &SharePartitionKey,
        state_epoch: StateEpoch,
        leader_epoch: LeaderEpoch,
        start_offset: Offset,
        batches: Vec<StateBatch>,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        let operation = StateOperation::Write(state_epoch, leader_epoch, Some(start_offset), batches);
        self.execute(key, operation, deadline).await.map(drop)
    }

    /// Deletes the state, unless there is none or it has a later state epoch.
    ///
    /// # Errors
    /// Only those of every call.
    pub async fn delete(
        &self,
        key: &SharePartitionKey,
        state_epoch: StateEpoch,
        deadline: Instant,
    ) -> Result<(), ErrorCode> {
        self.execute(key, StateOperation::Delete(state_epoch), deadline).await.map(drop)
    }

    /// Returns the state without its batches, or the default if the share partition is not initialized.
    ///
    /// # Errors
    /// Only those of every call.
    pub async fn read_summary(&self, key: &SharePartitionKey, deadline: Instant) -> Result<ShareState, ErrorCode> {
        self.execute(key, StateOperation::ReadSummary, deadline).await
    }

    /// Returns the high watermark of a partition, from which the lag of a share partition is counted (KIP-1226).
    ///
    /// # Errors
    /// `LEADER_NOT_AVAILABLE` at once for a partition without a leader, so that it does not delay the lag of the others
    /// (`NetworkPartitionMetadataClient`).
    pub async fn end_offset(&self, tp: TopicPartition, deadline: Instant) -> Result<Offset, ErrorCode> {
        if self.metadata.image().partition(tp).is_some_and(|state| state.leader.is_none()) {
            return Err(ErrorCode::LeaderNotAvailable);
        }
        Box::pin(self.retry(tp, deadline, || self.ask_leader(tp, LogBound::HighWatermark))).await
    }

    /// Makes one attempt to tell the other active brokers that the state of a group was reset or deleted.
    pub async fn announce_reset(&self, group_id: &str) {
        let image = self.metadata.image();
        let mut calls = Vec::new();
        for (id, broker) in image.brokers() {
            if id != self.node_id && broker.is_active() {
                calls.push(self.resets.call(&image, (id, None), ResetCall { group_id: group_id.to_owned() }));
            }
        }
        let _ = time::timeout(ANNOUNCEMENT_TIMEOUT, join_all(calls)).await;
    }

    async fn execute(
        &self,
        key: &SharePartitionKey,
        operation: StateOperation,
        deadline: Instant,
    ) -> Result<ShareState, ErrorCode> {
        Box::pin(self.retry(key.tp, deadline, || self.ask_coordinator(key, &operation, deadline))).await
    }

    async fn retry<T, F: Future<Output = Result<T, ErrorCode>>>(
        &self,
        tp: TopicPartition,
        deadline: Instant,
        attempt: impl Fn() -> F,
    ) -> Result<T, ErrorCode> {
        let attempts = async {
            let mut backoff = BACKOFF_MIN;
            // Another broker that does not know the partition may only have older metadata.
            while self.metadata.image().partition(tp).is_some() {
                match attempt().await {
                    Err(error) if error.is_retriable() && error != ErrorCode::FencedLeaderEpoch => {}
                    result => return result,
                }
                time::sleep(backoff).await;
                backoff = BACKOFF_MAX.min(backoff * 2);
            }
            Err(ErrorCode::UnknownTopicOrPartition)
        };
        time::timeout_at(deadline, attempts).await.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }

    async fn ask_coordinator(
        &self,
        key: &SharePartitionKey,
        operation: &StateOperation,
        deadline: Instant,
    ) -> Result<ShareState, ErrorCode> {
        self.creation.create_internal(SHARE_STATE_TOPIC, deadline).await;
        let image = self.metadata.image();
        let Some(tp) = state_partition(&image, key) else {
            time::sleep(CREATION_BACKOFF).await;
            return Err(ErrorCode::CoordinatorNotAvailable);
        };
        let leader = image.partition(tp).and_then(|state| state.leader).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let result = if leader == self.node_id {
            self.coordinator.execute(key, operation).await
        } else {
            let call = StateCall { key: key.clone(), operation: operation.clone() };
            let call = self.coordinators.call(&image, (leader, Some(tp.partition)), call);
            while_leader(&self.metadata, tp, leader, call).await?
        };
        result.map_err(|error| error.code)
    }

    /// Asks the leader of a partition once for a bound of its log.
    pub(crate) async fn ask_leader(&self, tp: TopicPartition, bound: LogBound) -> Result<Offset, ErrorCode> {
        let image = self.metadata.image();
        let topic = image.topic(tp.topic_id).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let leader = image.partition(tp).and_then(|state| state.leader).ok_or(ErrorCode::LeaderNotAvailable)?;
        if leader != self.node_id {
            let call = OffsetCall { topic: topic_name(&topic.name), partition: tp.partition, bound };
            return while_leader(&self.metadata, tp, leader, self.leaders.call(&image, (leader, None), call)).await?;
        }
        let partition = self.coordinator.partitions.get(tp).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let origin = LookupOrigin::Client(IsolationLevel::ReadUncommitted);
        let replica = partition.lock_unless_stalled().map_err(storage_error)?;
        let listed = match bound {
            LogBound::Start => replica.list_earliest(None, origin),
            LogBound::HighWatermark => replica.list_latest(None, origin),
        };
        listed.map(|listed| listed.offset).map_err(|error| error.error_code())
    }
}
