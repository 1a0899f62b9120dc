//! The share coordinator: stores the delivery state of the share partitions of each `__share_group_state` partition that
//! this broker leads (KIP-932).
//!
//! The `shares` crate holds the rules; [`crate::coordinator`] loads the shards, appends the records and prunes the log.
//! Group coordinators and partition leaders reach a share coordinator through the [`persister`]. The records that a
//! group gives up go to [`dead_letters`].

mod calls;
pub mod dead_letters;
pub mod persister;
mod shard;

use crate::coordinator::{CoordinatorRuntime, UncommittedResult};
use crate::{metrics::Counter, replica_manager::ReplicaManager};
use metadata::{
    config::{Properties, broker_keys},
    delta::MetadataChanges,
    image::Image,
};
use protocol::{
    coordinator::{Effects, partition_for},
    error_code::ErrorCode,
    ids::{BrokerId, TopicPartition},
    share::SharePartitionKey,
    topic_name::SHARE_STATE_TOPIC,
};
use runtime::time;
use shard::{HostedShares, ShareShardConfig};
use shares::shard::{StateOperation, StateResult};
use std::{sync::Arc, time::Duration};

/// The share coordinator: one shard for each `__share_group_state` partition that this broker leads.
pub struct ShareCoordinator {
    shards: CoordinatorRuntime<HostedShares>,
    partitions: Arc<ReplicaManager>,
    commit_timeout: Duration,
}

impl ShareCoordinator {
    /// Creates a coordinator without shards.
    pub fn new(node_id: BrokerId, properties: &Properties, partitions: Arc<ReplicaManager>) -> Self {
        let config = ShareShardConfig {
            updates_per_snapshot: properties.value(broker_keys::SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT),
            cold_interval_ms: properties
                .value(broker_keys::SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS.in_millis()),
            prune_interval_ms: properties
                .value(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS.in_millis()),
            written: Counter::default(),
        };
        let load_bytes = properties.value(broker_keys::SHARE_COORDINATOR_LOAD_BUFFER_SIZE);
        Self {
            shards: CoordinatorRuntime::new(node_id, config, load_bytes, partitions.clone()),
            partitions,
            commit_timeout: properties.value(broker_keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS),
        }
    }

    /// Applies a metadata update: leader changes of `__share_group_state`, and deleted topics.
    pub fn apply(&self, image: &Image, changes: &MetadataChanges) {
        self.shards.apply(image, changes);
        if !changes.topics_removed.is_empty() {
            for shard in self.shards.all() {
                shard.update(|hosted| hosted.shares.remove_topics(&|id| image.topic(id).is_none()));
            }
        }
    }

    /// Closes all shards during broker shutdown.
    pub fn stop(&self) {
        self.shards.stop();
    }

    /// Runs an operation at once. The future returns its result when all that it wrote or observed is committed, or
    /// an error of the coordinator runtime.
    pub fn execute(
        &self,
        key: &SharePartitionKey,
        operation: &StateOperation,
    ) -> impl Future<Output = StateResult> + use<> {
        let uncommitted = self.append(key, operation);
        let deadline = time::now() + self.commit_timeout;
        async move {
            let (result, barrier) = uncommitted?;
            // Boxed, because a request holds one of these futures for each partition.
            Box::pin(barrier.committed(deadline)).await?;
            result
        }
    }

    fn append(&self, key: &SharePartitionKey, operation: &StateOperation) -> UncommittedResult<StateResult> {
        let current_image = || self.partitions.context().image.get();
        let tp = state_partition(&current_image(), key).ok_or(ErrorCode::NotCoordinator)?;
        let shard = self.shards.shard(tp.partition).ok_or(ErrorCode::NotCoordinator)?;
        runtime::mark!(shard.is_frozen(), "a share coordinator finds its log frozen by a move");
        shard.execute(|hosted, clock| {
            // Under the lock, so that a topic's deletion either shows here or removes this record's state later.
            let image = current_image();
            let mut effects = Effects::default();
            // The next coordinator takes a topic that is newer than its own epoch for a deleted one.
            if image.partition(tp).is_none_or(|state| state.leader_epoch != shard.context().leader_epoch) {
                return (Err(ErrorCode::NotCoordinator.into()), effects);
            }
            let decided = hosted.shares.execute(key, operation, image.partition(key.tp).is_some(), clock.wall);
            let result = decided.map(|(state, record)| {
                effects.records.extend(record);
                state
            });
            (result, effects)
        })
    }

    /// Returns the number of share partitions in the loaded shards.
    pub fn partition_count(&self) -> usize {
        let shards = self.shards.all().into_iter();
        shards.filter_map(|shard| shard.read_without_waiting(|hosted, _| hosted.shares.partition_count()).ok()).sum()
    }

    /// Returns the number of records that this coordinator has appended.
    pub fn records_written(&self) -> u64 {
        self.shards.config().written.get()
    }
}

/// Returns the partition of `__share_group_state` that stores a share partition, if that topic exists.
pub fn state_partition(image: &Image, key: &SharePartitionKey) -> Option<TopicPartition> {
    let topic = image.topic_by_name(SHARE_STATE_TOPIC)?;
    Some(TopicPartition { topic_id: topic.id, partition: partition_for(&key.to_string(), topic.partition_count()) })
}
