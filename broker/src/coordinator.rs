//! The group coordinator: manages the groups of each `__consumer_offsets` partition that this broker leads.
//!
//! It maps a group to its shard, loads a shard when this broker becomes the partition's leader, and unloads it when the
//! leader epoch ends. The `groups` crate holds the group logic; `shard` appends the records and releases the responses.
//! Called by the group API handlers and on metadata updates.

mod loading;
mod shard;
mod timeouts;
mod topic_regex;
mod topics;
mod transactions;

pub use protocol::topic_name::OFFSETS_TOPIC;
pub use shard::{Shard, UncommittedResult};

use crate::partitions::ReplicaManager;
use groups::{
    assignors::Assignor,
    classic,
    consumer::ConsumerGroupConfig,
    effects::Effects,
    ids::TopicName,
    migration::MigrationPolicy,
    shard::{CoordinatorTime, DelayedResponse, GroupCoordinatorConfig, GroupShard},
};
use metadata::{
    config::Properties,
    delta::MetadataChanges,
    image::{Image, TopicImage},
    record::ConfigResource,
};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex, TopicPartition},
};
use runtime::{sync::Lock, task};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use timeouts::TimeoutLimits;

/// The rank of the shard map's lock. A shard's lock is never taken while it is held.
const RANK: u8 = 3;

/// The group coordinator's part of the broker configuration.
#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    /// The configuration of the group state machines.
    pub groups: GroupCoordinatorConfig,
    /// Whether the consumer group protocol (KIP-848) is enabled: `group.coordinator.rebalance.protocols`.
    pub consumer_groups: bool,
    /// The size of each read while a shard loads, in bytes: `offsets.load.buffer.size`.
    pub load_bytes: usize,
    timeout_limits: TimeoutLimits,
}

impl CoordinatorConfig {
    /// Reads the values from the static broker configuration.
    pub fn new(properties: &Properties) -> Self {
        let minutes = properties.int("offsets.retention.minutes");
        let groups = GroupCoordinatorConfig {
            classic: classic::ClassicGroupConfig {
                initial_rebalance_delay_ms: properties.int("group.initial.rebalance.delay.ms"),
                min_session_timeout_ms: properties.int("group.min.session.timeout.ms"),
                max_session_timeout_ms: properties.int("group.max.session.timeout.ms"),
                max_size: usize::try_from(properties.int("group.max.size")).unwrap_or(usize::MAX),
                record_bytes_max: record_bytes_max(properties),
                ..classic::ClassicGroupConfig::default()
            },
            consumer: consumer_groups(properties),
            migration: properties
                .text("group.consumer.migration.policy")
                .and_then(MigrationPolicy::from_name)
                .unwrap_or_default(),
            offsets_retention_ms: i64::from(minutes) * 60_000,
            offsets_retention_check_interval_ms: properties.unsigned("offsets.retention.check.interval.ms"),
            offset_metadata_bytes_max: usize::try_from(properties.int("offset.metadata.max.bytes")).unwrap_or(0),
        };
        let protocols = properties.list("group.coordinator.rebalance.protocols");
        let consumer_groups = protocols.contains(&"consumer");
        Self {
            groups,
            consumer_groups,
            load_bytes: usize::try_from(properties.int("offsets.load.buffer.size")).unwrap_or(1),
            timeout_limits: TimeoutLimits::new(properties),
        }
    }
}

fn consumer_groups(properties: &Properties) -> ConsumerGroupConfig {
    let millis = |key| Duration::from_millis(properties.unsigned(key));
    let assignors = properties.list("group.consumer.assignors");
    ConsumerGroupConfig {
        session_timeout: millis("group.consumer.session.timeout.ms"),
        heartbeat_interval: millis("group.consumer.heartbeat.interval.ms"),
        size_max: usize::try_from(properties.int("group.consumer.max.size")).unwrap_or(usize::MAX),
        assignors: assignors.iter().filter_map(|name| Assignor::from_name(name)).collect(),
        regex_refresh_interval: millis("group.consumer.regex.refresh.interval.ms"),
        record_bytes_max: record_bytes_max(properties),
    }
}

/// Returns the share of a segment that member data may fill, in bytes. The rest is reserved for the group's own name
/// fields.
fn record_bytes_max(properties: &Properties) -> usize {
    usize::try_from(properties.int("offsets.topic.segment.bytes")).unwrap_or(0) / 4 * 3
}

/// The group coordinator: one shard for each `__consumer_offsets` partition that this broker leads.
pub struct GroupCoordinator {
    node_id: BrokerId,
    config: CoordinatorConfig,
    partitions: Arc<ReplicaManager>,
    shards: Lock<BTreeMap<PartitionIndex, Arc<Shard>>>,
}

impl GroupCoordinator {
    /// Creates a coordinator without shards.
    pub fn new(node_id: BrokerId, config: CoordinatorConfig, partitions: Arc<ReplicaManager>) -> Self {
        Self { node_id, config, partitions, shards: Lock::new(RANK, BTreeMap::new()) }
    }

    /// Returns the configuration that the coordinator was started with.
    pub fn config(&self) -> &CoordinatorConfig {
        &self.config
    }

    /// Applies a metadata update: leader changes of `__consumer_offsets`, group configuration changes, and created,
    /// changed or deleted topics.
    pub fn apply(&self, image: &Image, changes: &MetadataChanges) {
        let topic = image.topic_by_name(OFFSETS_TOPIC);
        let is_offsets_partition = |tp: &TopicPartition| topic.is_some_and(|topic| topic.id == tp.topic_id);
        let is_offsets_topic = |topic: &TopicImage| &*topic.name == OFFSETS_TOPIC;
        if changes.partitions.iter().any(is_offsets_partition) || changes.topics_removed.values().any(is_offsets_topic)
        {
            self.reconcile_shards(topic);
        }
        for resource in &changes.configs {
            if let ConfigResource::Group(group) = resource
                && let Ok(shard) = self.shard_for(image, group)
            {
                shard.on_group_configured(image, group);
            }
        }
        let name = |topic: &TopicImage| TopicName::from(&*topic.name);
        let deleted: BTreeSet<TopicName> = changes.topics_removed.values().map(name).collect();
        let new = changes.topics_created.iter().copied().chain(changes.partitions.iter().map(|tp| tp.topic_id));
        let mut changed: BTreeSet<TopicName> = new.filter_map(|id| image.topic(id)).map(name).collect();
        changed.extend(changes.topics_removed.values().map(name));
        if !changed.is_empty() {
            self.all().iter().for_each(|shard| shard.on_topics_changed(&changed, &deleted));
        }
    }

    /// Starts and closes shards so that each partition that this broker leads has one, for its current leader epoch.
    fn reconcile_shards(&self, topic: Option<&TopicImage>) {
        let mut closed = Vec::new();
        {
            let mut shards = self.shards.lock();
            let led: BTreeMap<PartitionIndex, _> = topic
                .into_iter()
                .flat_map(|topic| topic.partitions().map(move |(partition, state)| (topic.id, partition, state)))
                .filter(|(_, _, state)| state.leader == Some(self.node_id))
                .map(|(topic_id, partition, state)| {
                    (partition, (TopicPartition { topic_id, partition }, state.leader_epoch))
                })
                .collect();
            shards.retain(|partition, shard| {
                let is_current = led.get(partition) == Some(&(shard.partition(), shard.leader_epoch()));
                if !is_current {
                    closed.push(shard.clone());
                }
                is_current
            });
            for (partition, (tp, leader_epoch)) in led {
                shards.entry(partition).or_insert_with(|| {
                    let shard = Arc::new(Shard::new(tp, leader_epoch, self.config.clone(), self.partitions.clone()));
                    task::spawn_critical(shard.clone().run());
                    shard
                });
            }
        }
        closed.iter().for_each(|shard| shard.close());
    }

    /// Closes all shards during broker shutdown.
    pub fn stop(&self) {
        let all = std::mem::take(&mut *self.shards.lock());
        all.values().for_each(|shard| shard.close());
    }

    /// Returns all shards in partition order.
    pub fn all(&self) -> Vec<Arc<Shard>> {
        self.shards.lock().values().cloned().collect()
    }

    /// Returns the shard that coordinates `group`.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if `__consumer_offsets` does not exist; `NOT_COORDINATOR` if this broker does not
    /// lead the group's partition.
    pub fn shard_for(&self, image: &Image, group: &str) -> Result<Arc<Shard>, ErrorCode> {
        let topic = image.topic_by_name(OFFSETS_TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let partition = partition_for(image, group, topic.partition_count());
        self.shards.lock().get(&partition).cloned().ok_or(ErrorCode::NotCoordinator)
    }
}

/// Returns the `__consumer_offsets` partition of a group: the non-negative Java hash of the group id, modulo the
/// partition count (`GroupCoordinatorService.partitionFor`, `Utils.abs`).
pub fn partition_for(image: &Image, group: &str, partitions: usize) -> PartitionIndex {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let count = i32::try_from(partitions).expect("the partition count fits an i32").max(1);
    let unsigned =
        if image.features.has_legacy_group_hash() { hash & i32::MAX } else { hash.checked_abs().unwrap_or(0) };
    PartitionIndex(unsigned % count)
}

/// The result of an operation: the response for the caller, and the effects (records to append, responses to waiting
/// requests).
pub type CoordinatorResult<T> = (T, Effects<DelayedResponse>);

/// An operation on the groups of one shard, run at a single clock reading.
pub trait WriteOperation<T>: FnOnce(&mut GroupShard, CoordinatorTime) -> CoordinatorResult<T> {}

impl<T, F: FnOnce(&mut GroupShard, CoordinatorTime) -> CoordinatorResult<T>> WriteOperation<T> for F {}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{delta::Delta, image::METADATA_VERSION, record::Record};

    /// Returns the image of a cluster that finalized these `metadata.version` levels in order, reloaded from its
    /// snapshot.
    fn finalized(levels: &[i16]) -> Image {
        let empty = Image::default();
        let mut delta = Delta::new(&empty);
        levels
            .iter()
            .for_each(|level| delta.apply(&Record::FeatureLevel { name: METADATA_VERSION.into(), level: *level }));
        Image::decode(&delta.finish().0.encode()).unwrap()
    }

    #[test]
    fn partition_for_matches_kafka_group_hash() {
        // The hash of "my-group" is negative, and the hash of "polygenelubricants" is Integer.MIN_VALUE.
        for (group, partition) in [
            ("", 0),
            ("a", 47),
            ("my-group", 12),
            ("polygenelubricants", 0),
            ("gr\u{fc}\u{df}e", 23),
            ("\u{1f600}", 49),
        ] {
            assert_eq!(partition_for(&finalized(&[29]), group, 50), PartitionIndex(partition), "{group}");
        }
    }

    #[test]
    fn partition_for_keeps_legacy_hash_when_older_cluster_is_upgraded() {
        for levels in [&[27][..], &[28], &[27, 29], &[28, 29, 29]] {
            assert_eq!(partition_for(&finalized(levels), "my-group", 50), PartitionIndex(36), "{levels:?}");
        }
    }
}
