//! The group coordinator of this broker: for each partition of `__consumer_offsets` that it leads, the groups that live there.
//!
//! It finds the shard of a group, starts one when this broker begins to lead such a partition and ends it when that is over.
//! What a group may do is decided in the crate `groups`; how records and answers go is in `shard`. Driven by the handlers of
//! the group APIs and by the metadata.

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

/// The rank of the list of shards: a shard's own lock is never taken under it.
const RANK: u8 = 3;

/// What a broker's settings say of groups.
#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    /// Of the groups themselves.
    pub groups: GroupCoordinatorConfig,
    /// Whether consumer groups (KIP-848) are served: `group.coordinator.rebalance.protocols`.
    pub consumer_groups: bool,
    /// How much is read at a time when they are loaded, in bytes: `offsets.load.buffer.size`.
    pub load_bytes: usize,
    timeout_limits: TimeoutLimits,
}

impl CoordinatorConfig {
    /// Reads them.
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

/// What members may fill of a segment; the names of the group itself take the rest.
fn record_bytes_max(properties: &Properties) -> usize {
    usize::try_from(properties.int("offsets.topic.segment.bytes")).unwrap_or(0) / 4 * 3
}

/// See the module.
pub struct GroupCoordinator {
    node_id: BrokerId,
    config: CoordinatorConfig,
    partitions: Arc<ReplicaManager>,
    shards: Lock<BTreeMap<PartitionIndex, Arc<Shard>>>,
}

impl GroupCoordinator {
    /// One that coordinates nothing yet.
    pub fn new(node_id: BrokerId, config: CoordinatorConfig, partitions: Arc<ReplicaManager>) -> Self {
        Self { node_id, config, partitions, shards: Lock::new(RANK, BTreeMap::new()) }
    }

    /// What it was started with.
    pub fn config(&self) -> &CoordinatorConfig {
        &self.config
    }

    /// Takes the next image: which partitions of the topic this broker leads, which topics are gone, and which groups have
    /// other settings.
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

    /// Starts and ends shards, so that there is one for each partition that this broker leads, in its leader epoch.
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

    /// Every shard is over: the broker stops.
    pub fn stop(&self) {
        let all = std::mem::take(&mut *self.shards.lock());
        all.values().for_each(|shard| shard.close());
    }

    /// Every shard, in the order of their partitions.
    pub fn all(&self) -> Vec<Arc<Shard>> {
        self.shards.lock().values().cloned().collect()
    }

    /// The shard in which a group lives.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` while the topic does not exist, `NOT_COORDINATOR` where another broker leads.
    pub fn shard_for(&self, image: &Image, group: &str) -> Result<Arc<Shard>, ErrorCode> {
        let topic = image.topic_by_name(OFFSETS_TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let partition = partition_for(image, group, topic.partition_count());
        self.shards.lock().get(&partition).cloned().ok_or(ErrorCode::NotCoordinator)
    }
}

/// The partition of `__consumer_offsets` in which a group lives: Java's hash of its name, without the sign
/// (`GroupCoordinatorService.partitionFor`, `Utils.abs`).
pub fn partition_for(image: &Image, group: &str, partitions: usize) -> PartitionIndex {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let count = i32::try_from(partitions).expect("as many partitions as there are").max(1);
    let unsigned =
        if image.features.has_legacy_group_hash() { hash & i32::MAX } else { hash.checked_abs().unwrap_or(0) };
    PartitionIndex(unsigned % count)
}

/// What a decision comes to: an answer for whoever asked, and what is to be done.
pub type CoordinatorResult<T> = (T, Effects<DelayedResponse>);

/// A decision about the groups of one shard, at one instant.
pub trait WriteOperation<T>: FnOnce(&mut GroupShard, CoordinatorTime) -> CoordinatorResult<T> {}

impl<T, F: FnOnce(&mut GroupShard, CoordinatorTime) -> CoordinatorResult<T>> WriteOperation<T> for F {}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{delta::Delta, image::METADATA_VERSION, record::Record};

    /// A cluster that finalized these levels in turn, as loaded from its snapshot.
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
        // The hash of "my-group" is negative, and that of "polygenelubricants" is Integer.MIN_VALUE.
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
