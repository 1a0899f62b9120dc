//! Pure. The specification of a simulated cluster: the `[cluster]` table of a scenario.

use crate::{
    access::{ADMIN, APPLICATION, PASSWORD, SCRAM_TENANT, SUPER_TENANT, TENANTS},
    event::Budget,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The name of a secured cluster's listener for clients.
pub const SECURED_LISTENER: &str = "CLIENTS";

/// The server property that opens the resources without ACLs to all users.
pub const OPEN_PROPERTY: &str = "allow.everyone.if.no.acl.found";

/// The group configs of the nodes in every scenario: short delays and timeouts. Like the small segments of scenarios,
/// they are below Kafka's limits.
pub const GROUP_PROPERTIES: [(&str, &str); 5] = [
    ("gregor.config.limits", "relaxed"),
    ("group.initial.rebalance.delay.ms", "500"),
    ("group.min.session.timeout.ms", "1000"),
    ("group.consumer.session.timeout.ms", "4000"),
    ("group.consumer.heartbeat.interval.ms", "700"),
];

/// The nodes of a scenario and their configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSpec {
    /// The number of brokers. Their ids start at 1.
    pub brokers: i32,
    /// The number of controllers. They run on the first brokers in combined mode, and otherwise on dedicated nodes with
    /// ids from 101.
    pub controllers: i32,
    /// Whether the controllers run on the brokers' nodes.
    pub combined: bool,
    /// The number of log directories per broker, each on a separate disk.
    #[serde(skip_serializing_if = "is_one")]
    pub log_directories: i32,
    /// Whether clients log in with SASL, and the nodes have an authorizer. [`crate::access`] lists the users.
    #[serde(skip_serializing_if = "is_default")]
    pub secured: bool,
    /// The fault budget: whether faults may destroy acknowledged records.
    #[serde(skip_serializing_if = "is_default")]
    pub budget: Budget,
    /// The minimum and maximum one-way delay between nodes, in microseconds.
    pub delay_us: (u64, u64),
    /// Server properties in addition to the simulator's defaults.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    /// Per-node overrides of `properties`, by node id, as during a rolling configuration change.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_properties: BTreeMap<String, BTreeMap<String, String>>,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            brokers: 3,
            controllers: 3,
            combined: true,
            log_directories: 1,
            secured: false,
            budget: Budget::Within,
            delay_us: (100, 1000),
            properties: BTreeMap::new(),
            node_properties: BTreeMap::new(),
        }
    }
}

impl ClusterSpec {
    /// Returns the names of the server properties that are set on any node.
    pub fn property_names(&self) -> BTreeSet<String> {
        let per_node = self.node_properties.values().flat_map(BTreeMap::keys);
        self.properties.keys().chain(per_node).cloned().collect()
    }

    /// Returns the server properties that [`Self::secured`] stands for.
    pub fn security_properties(&self) -> Vec<(&'static str, String)> {
        if !self.secured {
            return Vec::new();
        }
        let users = TENANTS.into_iter().filter(|user| *user != SCRAM_TENANT).chain([ADMIN, APPLICATION]);
        let users: String = users.map(|user| format!(" user_{user}=\"{PASSWORD}\"")).collect();
        let protocols = format!("{SECURED_LISTENER}:SASL_PLAINTEXT,REPLICATION:PLAINTEXT,CONTROLLER:PLAINTEXT");
        vec![
            ("listener.security.protocol.map", protocols),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256".to_owned()),
            ("listener.name.clients.plain.sasl.jaas.config", format!("PlainLoginModule required{users};")),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned()),
            ("super.users", format!("User:ANONYMOUS;User:{ADMIN};User:{SUPER_TENANT}")),
            // A short burst lets quotas throttle within a run.
            ("quota.window.num", "2".to_owned()),
        ]
    }

    /// Returns the value of [`OPEN_PROPERTY`].
    pub fn allows_unprotected(&self) -> bool {
        self.properties.get(OPEN_PROPERTY).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

/// Returns whether a value is the default, and can be omitted from the file.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

pub(crate) fn is_one(number: &i32) -> bool {
    *number == 1
}
