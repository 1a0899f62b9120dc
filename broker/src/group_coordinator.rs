//! The group coordinator: manages the groups of each `__consumer_offsets` partition that this broker leads.
//!
//! It maps a group to its shard, and passes metadata changes to the groups. The `groups` crate holds the group logic;
//! [`crate::coordinator`] loads the shards, appends the records and releases the responses. Called by the group API
//! handlers, for transaction markers, and on metadata updates.

mod decisions;
pub(crate) mod regex_matcher;
mod shard;
pub(crate) mod share_state;
mod timeouts;
mod topic_regex;
mod topics;
mod transactions;

pub use protocol::{coordinator::partition_for, topic_name::OFFSETS_TOPIC};

use crate::coordinator::{CoordinatorRuntime, Shard};
use crate::replica_manager::ReplicaManager;
use crate::share_coordinator::persister::SharePersister;
use collections::SortedSet;
use decisions::RebalanceCounters;
use groups::{
    assignors::Assignor,
    classic,
    consumer::ConsumerGroupConfig,
    ids::TopicName,
    migration::MigrationPolicy,
    shard::{GroupCoordinatorConfig, GroupShard},
    share::ShareMembershipConfig,
    streams::StreamsMembershipConfig,
};
use metadata::config::group::assignor_name;
use metadata::{
    config::{Properties, broker_keys, share::ShareGroupConfig, streams::StreamsGroupConfig},
    delta::MetadataChanges,
    image::{Image, TopicImage},
    record::ConfigResource,
};
use protocol::{error_code::ErrorCode, ids::BrokerId};
use std::sync::{Arc, Weak};
use timeouts::TimeoutLimits;

/// The group coordinator's part of the broker configuration.
#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    /// The configuration of the group state machines.
    pub groups: GroupCoordinatorConfig,
    /// Whether the consumer group protocol (KIP-848) is enabled: `group.coordinator.rebalance.protocols`.
    pub consumer_groups: bool,
    /// Whether the same key enables streams groups (KIP-1071).
    pub streams_groups: bool,
    /// The size of each read while a shard loads, in bytes: `offsets.load.buffer.size`.
    pub load_bytes: usize,
    timeout_limits: TimeoutLimits,
    properties: Properties,
    /// The counters of all shards, which outlast them.
    rebalances: Arc<RebalanceCounters>,
    /// Lets the tasks that a shard starts find it again.
    coordinator: Weak<GroupCoordinator>,
}

impl CoordinatorConfig {
    /// Reads the values from the static broker configuration.
    fn new(properties: &Properties, coordinator: Weak<GroupCoordinator>) -> Self {
        let minutes = properties.value(broker_keys::OFFSETS_RETENTION_MINUTES.as_number());
        let groups = GroupCoordinatorConfig {
            classic: classic::ClassicGroupConfig {
                initial_rebalance_delay_ms: properties.wire_millis(broker_keys::GROUP_INITIAL_REBALANCE_DELAY_MS),
                // No timer can run for a negative time.
                min_session_timeout_ms: properties.value(broker_keys::GROUP_MIN_SESSION_TIMEOUT_MS).max(0),
                max_session_timeout_ms: properties.value(broker_keys::GROUP_MAX_SESSION_TIMEOUT_MS),
                max_size: properties.value(broker_keys::GROUP_MAX_SIZE),
                record_bytes_max: record_bytes_max(properties),
                ..classic::ClassicGroupConfig::default()
            },
            consumer: consumer_groups(properties),
            share_session_timeout: properties.value(broker_keys::GROUP_SHARE_SESSION_TIMEOUT_MS),
            streams_session_timeout: properties.value(broker_keys::GROUP_STREAMS_SESSION_TIMEOUT_MS),
            migration: properties
                .text(broker_keys::GROUP_CONSUMER_MIGRATION_POLICY)
                .and_then(MigrationPolicy::from_name)
                .unwrap_or_default(),
            offsets_retention_ms: minutes * 60_000,
            offsets_retention_check_interval_ms: properties
                .value(broker_keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS.in_millis()),
            offset_metadata_bytes_max: properties.value(broker_keys::OFFSET_METADATA_MAX_BYTES),
        };
        let protocols = properties.list(broker_keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS);
        let consumer_groups = protocols.contains(&"consumer");
        Self {
            groups,
            consumer_groups,
            streams_groups: protocols.contains(&"streams"),
            load_bytes: properties.value(broker_keys::OFFSETS_LOAD_BUFFER_SIZE),
            timeout_limits: TimeoutLimits::new(properties),
            properties: properties.clone(),
            rebalances: Arc::new(RebalanceCounters::new()),
            coordinator,
        }
    }

    /// Returns the configuration of a share group's membership, with the group's overrides.
    pub fn share_membership(&self, image: &Image, group: &str) -> ShareMembershipConfig {
        let ShareGroupConfig { session_timeout, heartbeat_interval, assignment_interval, .. } =
            ShareGroupConfig::of(image, &self.properties, group);
        let size_max = self.properties.value(broker_keys::GROUP_SHARE_MAX_SIZE);
        ShareMembershipConfig { session_timeout, heartbeat_interval, assignment_interval, size_max }
    }

    /// Returns the configuration of a streams group, with the group's overrides.
    pub fn streams_membership(&self, image: &Image, group: &str) -> StreamsMembershipConfig {
        let config = StreamsGroupConfig::of(image, &self.properties, group);
        StreamsMembershipConfig {
            session_timeout: config.session_timeout,
            heartbeat_interval: config.heartbeat_interval,
            initial_rebalance_delay: config.initial_rebalance_delay,
            assignment_interval: config.assignment_interval,
            task_offset_interval: config.task_offset_interval,
            acceptable_recovery_lag: config.acceptable_recovery_lag,
            standby_replicas: config.standby_replicas,
            rack_aware_tags: config.rack_aware_tags,
            size_max: self.properties.value(broker_keys::GROUP_STREAMS_MAX_SIZE),
        }
    }
}

fn consumer_groups(properties: &Properties) -> ConsumerGroupConfig {
    let assignors = properties.list(broker_keys::GROUP_CONSUMER_ASSIGNORS);
    ConsumerGroupConfig {
        session_timeout: properties.value(broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS),
        heartbeat_interval: properties.value(broker_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS),
        assignment_interval: properties.value(broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
        size_max: properties.value(broker_keys::GROUP_CONSUMER_MAX_SIZE),
        assignors: assignors.iter().filter_map(|entry| Assignor::from_name(&assignor_name(entry))).collect(),
        regex_refresh_interval: properties.value(broker_keys::GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS),
        record_bytes_max: record_bytes_max(properties),
    }
}

/// Returns the share of a segment that member data may fill, in bytes. The rest is reserved for the group's own name
/// fields.
fn record_bytes_max(properties: &Properties) -> usize {
    usize::try_from(properties.value(broker_keys::OFFSETS_TOPIC_SEGMENT_BYTES)).unwrap_or(0) / 4 * 3
}

/// Returns the leader of the group's partition of `__consumer_offsets`, if that exists and has one.
pub fn coordinator_of(image: &Image, group: &str) -> Option<BrokerId> {
    let topic = image.topic_by_name(OFFSETS_TOPIC)?;
    let index = partition_for(group, topic.partition_count());
    topic.partition(index)?.leader
}

/// Returns the topics that were created, expanded or deleted. No assignment depends on leaders, replicas or the ISR.
fn changed_topics(image: &Image, changes: &MetadataChanges) -> SortedSet<TopicName> {
    let grown = changes.topics_created.iter().chain(&changes.topics_expanded).filter_map(|id| image.topic(*id));
    grown.chain(changes.topics_removed.values()).map(name_of).collect()
}

fn name_of(topic: &TopicImage) -> TopicName {
    TopicName::from(&*topic.name)
}

/// The group coordinator: one shard for each `__consumer_offsets` partition that this broker leads.
pub struct GroupCoordinator {
    shards: CoordinatorRuntime<GroupShard>,
    share_persister: Arc<SharePersister>,
}

impl GroupCoordinator {
    /// Creates a coordinator without shards.
    pub fn new(
        node_id: BrokerId,
        properties: &Properties,
        partitions: Arc<ReplicaManager>,
        share_persister: Arc<SharePersister>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|coordinator| {
            let config = CoordinatorConfig::new(properties, coordinator.clone());
            let load_bytes = config.load_bytes;
            Self { shards: CoordinatorRuntime::new(node_id, config, load_bytes, partitions), share_persister }
        })
    }

    /// Returns the configuration that the coordinator was started with.
    pub fn config(&self) -> &CoordinatorConfig {
        self.shards.config()
    }

    /// Returns each reason for a rebalance, and how often it has made this broker start one.
    pub fn rebalance_counts(&self) -> Vec<(&'static str, u64)> {
        self.config().rebalances.counts()
    }

    /// Applies a metadata update: leader changes of `__consumer_offsets`, group configuration changes, and created,
    /// expanded or deleted topics.
    pub fn apply(&self, image: &Image, changes: &MetadataChanges) {
        self.shards.apply(image, changes);
        // A shard that is still loading reads the configurations and compares the topic ids when it has loaded.
        if changes.configs.iter().any(|resource| matches!(resource, ConfigResource::Broker(_))) {
            for shard in self.all() {
                shard.update(|groups| {
                    shard::configure_consumer_groups(groups, shard.context(), image);
                    Vec::new()
                });
            }
        }
        for resource in &changes.configs {
            if let ConfigResource::Group(group) = resource
                && let Ok(shard) = self.shard_for(image, group)
            {
                shard.update(|groups| {
                    groups.configure_group(group.as_str().into(), self.config().timeout_limits.timeouts(image, group));
                    Vec::new()
                });
            }
        }
        let deleted: SortedSet<TopicName> = changes.topics_removed.values().map(name_of).collect();
        let changed = changed_topics(image, changes);
        if changed.is_empty() {
            return;
        }
        for shard in self.all() {
            shard.update(|groups| {
                groups.on_topics_changed(&changed);
                if deleted.is_empty() { Vec::new() } else { groups.remove_deleted_topics(&deleted, &shard.topics()) }
            });
        }
    }

    /// Closes all shards during broker shutdown.
    pub fn stop(&self) {
        self.shards.stop();
    }

    /// Returns all shards in partition order.
    pub fn all(&self) -> Vec<Arc<Shard<GroupShard>>> {
        self.shards.all()
    }

    /// Returns the shard that coordinates `group`.
    ///
    /// # Errors
    /// `NOT_COORDINATOR` if this broker does not lead the group's partition, also because it does not know
    /// `__consumer_offsets` yet (`CoordinatorRuntime.contextOrThrow`). sarama retries that error of a JoinGroup, but not
    /// `COORDINATOR_NOT_AVAILABLE`.
    pub fn shard_for(&self, image: &Image, group: &str) -> Result<Arc<Shard<GroupShard>>, ErrorCode> {
        let topic = image.topic_by_name(OFFSETS_TOPIC).ok_or(ErrorCode::NotCoordinator)?;
        let partition = partition_for(group, topic.partition_count());
        self.shards.shard(partition).ok_or(ErrorCode::NotCoordinator)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica_manager::tests::{Fixture, leader_change, run};

    #[test]
    fn groups_are_given_no_topic_when_only_leaders_change() {
        run(|| async {
            let mut broker = Fixture::new();
            broker.start().await;
            let changed_since =
                |before: &Image, image: &Image| changed_topics(image, &MetadataChanges::between(before, image));

            let before = broker.image.clone();
            broker.create_named(1, "orders", 1);
            assert_eq!(changed_since(&before, &broker.image), SortedSet::from([TopicName::from("orders")]));

            let before = broker.image.clone();
            broker.publish(&[leader_change(1, Some(2), &[1, 2])]);
            assert_eq!(changed_since(&before, &broker.image).len(), 0);
        });
    }
}
