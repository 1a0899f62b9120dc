//! Broker configuration: the startup parameters, and the typed values that the server and the handlers read.
//!
//! This module reads no file and no environment variable: the caller that starts the broker does that.

use metadata::{config::Properties, image::supported_metadata_versions, record::FeatureRange};
use protocol::ids::BrokerId;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The name under which a broker registers its client listener if the configuration uses one listener for both clients
/// and brokers. The inter-broker listener keeps the configured name, because controllers and other brokers look it up
/// by that name. Clients never see listener names.
pub const CLIENT_LISTENER: &str = "GREGOR_CLIENT";

/// The total bytes of unhandled requests that all connections may buffer, if `queued.max.request.bytes` sets no limit.
const QUEUED_BYTES_MAX: usize = 256 << 20;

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
    /// The listener for clients.
    pub client_listener: ListenerConfig,
    /// The listener for other brokers and the controllers. If it has the same name as the client listener, the broker
    /// opens a separate one instead: see [`BrokerConfig::listeners`].
    pub inter_broker_listener: ListenerConfig,
    /// The address of every controller, `host:port`.
    pub controllers: BTreeMap<BrokerId, String>,
    /// The static broker configuration.
    pub properties: Arc<Properties>,
}

impl BrokerConfig {
    /// Returns the client listener and the inter-broker listener. They are always distinct, so that clients cannot send
    /// inter-broker requests (follower fetches, probes).
    ///
    /// If the configuration uses one listener for both, the inter-broker listener binds to an ephemeral port on the
    /// same host and keeps the name. The client listener is then registered as [`CLIENT_LISTENER`].
    pub fn listeners(&self) -> (ListenerConfig, ListenerConfig) {
        let (client, inter_broker) = (&self.client_listener, &self.inter_broker_listener);
        if client.name != inter_broker.name {
            return (client.clone(), inter_broker.clone());
        }
        let host = client.bind.rsplit_once(':').map_or(client.bind.as_str(), |(host, _)| host);
        let ephemeral = ListenerConfig { bind: format!("{host}:0"), advertised_port: 0, ..client.clone() };
        (ListenerConfig { name: CLIENT_LISTENER.to_owned(), ..client.clone() }, ephemeral)
    }
}

/// The parsed configuration values that the server and the handlers read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerConfig {
    /// `max.connections`, applied to the client listener.
    pub connections_max: usize,
    /// `connections.max.idle.ms`; `None` if it is negative: idle connections are never closed.
    pub connections_idle_max: Option<Duration>,
    /// `socket.request.max.bytes`
    pub request_bytes_max: usize,
    /// `queued.max.requests`: in gregor, the maximum number of in-flight requests per connection.
    pub queued_requests_max: usize,
    /// `queued.max.request.bytes`
    pub queued_bytes_max: usize,
    /// `auto.create.topics.enable`
    pub auto_create_topics: bool,
    /// `num.partitions`: the partition count of a topic that is created without one.
    pub num_partitions: i32,
    /// `default.replication.factor`: the replica count of a topic that is created without one.
    pub default_replication_factor: i16,
    /// `fetch.max.bytes`: caps the `max_bytes` of every Fetch request.
    pub fetch_bytes_max: usize,
    /// `max.incremental.fetch.session.cache.slots`
    pub fetch_session_slots: usize,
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
        let size = |name| usize::try_from(properties.long(name)).unwrap_or(usize::MAX);
        let idle_ms = u64::try_from(properties.long("connections.max.idle.ms"));
        Self {
            connections_max: size("max.connections"),
            connections_idle_max: idle_ms.ok().map(Duration::from_millis),
            request_bytes_max: size("socket.request.max.bytes"),
            queued_requests_max: size("queued.max.requests"),
            queued_bytes_max: usize::try_from(properties.long("queued.max.request.bytes")).unwrap_or(QUEUED_BYTES_MAX),
            auto_create_topics: properties.boolean("auto.create.topics.enable"),
            num_partitions: properties.int("num.partitions"),
            default_replication_factor: i16::try_from(properties.int("default.replication.factor")).unwrap_or(i16::MAX),
            fetch_bytes_max: size("fetch.max.bytes"),
            fetch_session_slots: size("max.incremental.fetch.session.cache.slots"),
            described_partitions_max: properties.int("max.request.partition.size.limit"),
            heartbeat_interval: Duration::from_millis(properties.unsigned("broker.heartbeat.interval.ms")),
            session_timeout: Duration::from_millis(properties.unsigned("broker.session.timeout.ms")),
            metadata_versions: supported_metadata_versions(properties),
            controlled_shutdown: properties.boolean("controlled.shutdown.enable"),
            offsets_commit_timeout: Duration::from_millis(properties.unsigned("offsets.commit.timeout.ms")),
            offsets_topic_partitions: properties.int("offsets.topic.num.partitions"),
            offsets_topic_replicas: i16::try_from(properties.int("offsets.topic.replication.factor"))
                .unwrap_or(i16::MAX),
            offsets_topic_segment_bytes: properties.int("offsets.topic.segment.bytes"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(name: &str, bind: &str) -> ListenerConfig {
        ListenerConfig {
            name: name.to_owned(),
            bind: bind.to_owned(),
            advertised_host: "broker-1.example".to_owned(),
            advertised_port: 9092,
        }
    }

    fn config(inter_broker: ListenerConfig) -> BrokerConfig {
        BrokerConfig {
            node_id: BrokerId(1),
            cluster_id: "AAAAAAAAAAAAAAAAAAAAAA".to_owned(),
            rack: None,
            client_listener: listener("PLAINTEXT", "[::]:9092"),
            inter_broker_listener: inter_broker,
            controllers: BTreeMap::new(),
            properties: Arc::default(),
        }
    }

    #[test]
    fn inter_broker_listener_is_separate_even_when_config_shares_one_listener() {
        let (client, inter_broker) = config(listener("PLAINTEXT", "[::]:9092")).listeners();
        assert_eq!((client.name.as_str(), client.bind.as_str()), (CLIENT_LISTENER, "[::]:9092"));
        assert_eq!(
            (inter_broker.name.as_str(), inter_broker.bind.as_str(), inter_broker.advertised_port),
            ("PLAINTEXT", "[::]:0", 0)
        );
        assert_eq!(inter_broker.advertised_host, "broker-1.example");
        let configured = listener("INTERNAL", "10.0.0.1:9094");
        let (client, inter_broker) = config(configured.clone()).listeners();
        assert_eq!((client.name.as_str(), inter_broker), ("PLAINTEXT", configured));
    }

    #[test]
    fn server_config_uses_defaults_when_keys_are_unset() {
        let config = ServerConfig::new(&Properties::new());
        assert_eq!(config.connections_idle_max, Some(Duration::from_secs(600)));
        assert_eq!(config.request_bytes_max, 104_857_600);
        assert_eq!(config.heartbeat_interval, Duration::from_millis(500));
        assert_eq!(config.queued_bytes_max, QUEUED_BYTES_MAX);
        let properties = Properties::new().with("connections.max.idle.ms", "-1").expect("the value is in bounds");
        assert_eq!(ServerConfig::new(&properties).connections_idle_max, None);
    }
}
