//! The static configuration of a controller, read at startup.

use crate::raft::{DynamicQuorumConfig, QuorumOptions};
use collections::SortedMap;
use metadata::{
    config::{Properties, broker_keys},
    record::Record,
};
use protocol::ids::BrokerId;
use std::{sync::Arc, time::Duration};

/// The configuration of one controller node. [`ControllerConfig::new`] reads it from the node's properties.
#[derive(Clone, Debug)]
pub struct ControllerConfig {
    /// `node.id`, which identifies this controller in the quorum.
    pub node_id: BrokerId,
    /// The cluster id from `meta.properties`: 22 characters.
    pub cluster_id: String,
    /// The `host:port` to listen on. With port 0 the operating system chooses a port.
    pub bind: String,
    /// The name of the controller listener.
    pub listener: String,
    /// The name and the `host:port` of each further listener in `controller.listener.names`.
    pub other_listeners: Vec<(String, String)>,
    /// The records with which this controller starts a new cluster: the features and users of `storage format`.
    pub bootstrap_records: Vec<Record>,
    /// `controller.quorum.voters`: the `host:port` of every controller, including this node. Empty if the quorum is
    /// dynamic.
    pub voters: SortedMap<BrokerId, String>,
    /// This controller's identity and first contacts in a dynamic quorum.
    pub dynamic: DynamicQuorumConfig,
    /// This node's static configuration.
    pub properties: Arc<Properties>,
    /// `broker.session.timeout.ms`: the time without a heartbeat after which a broker is fenced.
    pub broker_session_timeout: Duration,
    /// The name of the inter-broker listener, on which the controller probes brokers.
    pub inter_broker_listener: String,
    /// The interval between automatic preferred leader elections; `None` disables them.
    pub balance_interval: Option<Duration>,
    /// The timeout for requests that do not specify one.
    pub request_timeout: Duration,
    /// The Raft timeouts and the retention of the metadata log.
    pub quorum: QuorumOptions,
}

impl ControllerConfig {
    /// Creates the configuration and reads these Kafka keys from `properties`: `broker.session.timeout.ms`,
    /// `inter.broker.listener.name`, `controller.listener.names`, `controller.quorum.election.timeout.ms` if it is set,
    /// `controller.quorum.fetch.timeout.ms`, `auto.leader.rebalance.enable`,
    /// `leader.imbalance.check.interval.seconds`.
    ///
    /// Without `gregor.fast.failover.enable`, the fetch timeout determines when a follower starts an election, as in
    /// Kafka's `FollowerState`.
    pub fn new(
        node_id: BrokerId,
        cluster_id: impl Into<String>,
        bind: impl Into<String>,
        voters: SortedMap<BrokerId, String>,
        properties: Arc<Properties>,
    ) -> Self {
        let inter_broker_listener = properties
            .text(broker_keys::INTER_BROKER_LISTENER_NAME)
            .or_else(|| properties.text(broker_keys::SECURITY_INTER_BROKER_PROTOCOL));
        let balance = properties.value(broker_keys::AUTO_LEADER_REBALANCE_ENABLE);
        let balance_interval = balance
            .then(|| Duration::from_secs(properties.value(broker_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS)));
        let snapshot_bytes = properties.value(broker_keys::METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS);
        let defaults = QuorumOptions::default();
        let recent_bytes = defaults.recent_bytes.min(snapshot_bytes);
        let fetch_timeout = properties.value(broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS);
        let mut quorum = QuorumOptions { fetch_timeout, snapshot_bytes, recent_bytes, ..defaults };
        if !properties.has_fast_failover() {
            // A follower waits for the leader's lease and then for its own timeout, each up to one election timeout.
            quorum = quorum.with_election_timeout(fetch_timeout / 2);
        } else if properties.explicit(broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS).is_some() {
            quorum = quorum.with_election_timeout(properties.value(broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS));
        }
        Self {
            node_id,
            cluster_id: cluster_id.into(),
            bind: bind.into(),
            listener: properties
                .list(broker_keys::CONTROLLER_LISTENER_NAMES)
                .first()
                .copied()
                .unwrap_or("CONTROLLER")
                .to_owned(),
            other_listeners: Vec::new(),
            bootstrap_records: Vec::new(),
            voters,
            dynamic: DynamicQuorumConfig::default(),
            broker_session_timeout: properties.value(broker_keys::BROKER_SESSION_TIMEOUT_MS),
            inter_broker_listener: inter_broker_listener.unwrap_or_default().to_owned(),
            balance_interval,
            request_timeout: Duration::from_secs(10),
            quorum,
            properties,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(properties: Properties) -> ControllerConfig {
        let voters = SortedMap::from([(BrokerId(1), "localhost:9093".to_owned())]);
        ControllerConfig::new(BrokerId(1), "c", "0.0.0.0:9093", voters, Arc::new(properties))
    }

    #[test]
    fn config_uses_key_defaults_when_properties_are_empty() {
        let config = config(Properties::new());
        assert_eq!(config.broker_session_timeout, Duration::from_secs(3));
        assert_eq!(config.inter_broker_listener, "PLAINTEXT");
        assert_eq!(config.listener, "CONTROLLER");
        assert_eq!(config.balance_interval, Some(Duration::from_secs(300)));
        assert_eq!(config.quorum.election_timeout_max, Duration::from_millis(500));
    }

    #[test]
    fn config_reads_values_from_properties() {
        let properties = Properties::new()
            .with("inter.broker.listener.name", "INTERNAL")
            .and_then(|all| all.with("controller.quorum.election.timeout.ms", "2000"))
            .and_then(|all| all.with("auto.leader.rebalance.enable", "false"))
            .unwrap();
        let config = config(properties);
        assert_eq!(config.inter_broker_listener, "INTERNAL");
        assert_eq!(config.balance_interval, None);
        assert_eq!(config.quorum.election_timeout_min, Duration::from_secs(1));
        assert_eq!(config.quorum.election_timeout_max, Duration::from_secs(2));
    }

    #[test]
    fn follower_waits_for_fetch_timeout_when_fast_failover_is_disabled() {
        let properties = Properties::new()
            .with("gregor.fast.failover.enable", "false")
            .and_then(|all| all.with("controller.quorum.election.timeout.ms", "1000"))
            .and_then(|all| all.with("controller.quorum.fetch.timeout.ms", "6000"))
            .unwrap();
        assert_eq!(config(properties).quorum.election_timeout_max * 2, Duration::from_secs(6));
    }
}
