//! Broker configuration: the startup parameters, and the typed values that the server and the handlers read.
//!
//! This module reads no file and no environment variable: the caller that starts the broker does that.

use collections::SortedMap;
use metadata::{
    config::{BrokerKey, Properties, broker_keys},
    image::supported_metadata_versions,
    record::FeatureRange,
};
use protocol::ids::BrokerId;
use std::{sync::Arc, time::Duration};

/// The bind address and the advertised address of one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// The listener name, as configured in `listeners`.
    pub name: String,
    /// The bind address, `host:port`. With port 0 the operating system chooses the port.
    pub bind: String,
    /// The host that clients and other nodes connect to.
    pub advertised_host: String,
    /// The port that clients and other nodes connect to; 0 means the bound port.
    pub advertised_port: u16,
}

/// The startup configuration of a broker.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// `node.id`, under which the broker registers with the controller.
    pub node_id: BrokerId,
    /// The id of the cluster that the broker belongs to.
    pub cluster_id: String,
    /// `broker.rack`, which the controller uses for replica placement; `None` if it is not set.
    pub rack: Option<String>,
    /// The listeners, each with a name of its own. All of them serve clients.
    pub listeners: Vec<ListenerConfig>,
    /// The name of the listener that also serves other brokers and the controllers.
    pub inter_broker_listener: String,
    /// The `host:port` of each controller in `controller.quorum.voters`.
    pub controllers: SortedMap<BrokerId, String>,
    /// The `host:port` of some controllers whose ids are unknown: `controller.quorum.bootstrap.servers`.
    pub bootstrap_servers: Vec<String>,
    /// The static broker configuration.
    pub properties: Arc<Properties>,
}

/// The parsed configuration values that the server and the handlers read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerConfig {
    /// `auto.create.topics.enable`
    pub auto_create_topics: bool,
    /// `num.partitions`, if it is set: the partition count of a topic that this broker creates automatically.
    pub num_partitions: Option<i32>,
    /// `default.replication.factor`, if it is set: the replica count of such a topic.
    pub default_replication_factor: Option<i16>,
    /// `fetch.max.bytes`: caps the `max_bytes` of every Fetch request.
    pub fetch_bytes_max: usize,
    /// `max.incremental.fetch.session.cache.slots`
    pub fetch_session_slots: usize,
    /// Whether `replica.selector.class` is Kafka's `RackAwareReplicaSelector`, the only valid class.
    pub has_rack_aware_selector: bool,
    /// `max.request.partition.size.limit`: the maximum number of partitions in one DescribeTopicPartitions response.
    pub described_partitions_max: i32,
    /// `broker.heartbeat.interval.ms`
    pub heartbeat_interval: Duration,
    /// `broker.session.timeout.ms`
    pub session_timeout: Duration,
    /// The levels of `metadata.version` that the broker supports.
    pub metadata_versions: FeatureRange,
    /// `controlled.shutdown.enable`
    pub controlled_shutdown: bool,
    /// `offsets.commit.timeout.ms`
    pub offsets_commit_timeout: Duration,
    /// `offsets.topic.num.partitions`
    pub offsets_topic_partitions: i32,
    /// `offsets.topic.replication.factor`
    pub offsets_topic_replicas: i16,
    /// `offsets.topic.segment.bytes`: the `segment.bytes` with which `__consumer_offsets` is created.
    pub offsets_topic_segment_bytes: i32,
}

impl ServerConfig {
    /// Reads the values from the static broker configuration.
    pub fn new(properties: &Properties) -> Self {
        let if_set = |key: BrokerKey<i32>| properties.get(key.name()).map(|_| properties.value(key));
        Self {
            auto_create_topics: properties.value(broker_keys::AUTO_CREATE_TOPICS_ENABLE),
            num_partitions: if_set(broker_keys::NUM_PARTITIONS),
            default_replication_factor: if_set(broker_keys::DEFAULT_REPLICATION_FACTOR)
                .map(|factor| i16::try_from(factor).unwrap_or(i16::MAX)),
            fetch_bytes_max: properties.value(broker_keys::FETCH_MAX_BYTES),
            fetch_session_slots: properties.value(broker_keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS),
            has_rack_aware_selector: properties
                .text(broker_keys::REPLICA_SELECTOR_CLASS)
                .is_some_and(|class| !class.is_empty()),
            described_partitions_max: properties.value(broker_keys::MAX_REQUEST_PARTITION_SIZE_LIMIT),
            heartbeat_interval: properties.value(broker_keys::BROKER_HEARTBEAT_INTERVAL_MS),
            session_timeout: properties.value(broker_keys::BROKER_SESSION_TIMEOUT_MS),
            metadata_versions: supported_metadata_versions(properties),
            controlled_shutdown: properties.value(broker_keys::CONTROLLED_SHUTDOWN_ENABLE),
            offsets_commit_timeout: properties.value(broker_keys::OFFSETS_COMMIT_TIMEOUT_MS),
            offsets_topic_partitions: properties.value(broker_keys::OFFSETS_TOPIC_NUM_PARTITIONS),
            offsets_topic_replicas: i16::try_from(properties.value(broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR))
                .unwrap_or(i16::MAX),
            offsets_topic_segment_bytes: properties.value(broker_keys::OFFSETS_TOPIC_SEGMENT_BYTES),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_config_uses_defaults_when_keys_are_unset() {
        let config = ServerConfig::new(&Properties::new());
        assert_eq!(config.heartbeat_interval, Duration::from_millis(500));
    }
}
