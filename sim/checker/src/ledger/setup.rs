//! Pure. What the ledger must know of a scenario in advance, because no event shows it.

use crate::event::{Budget, FIRST_CLIENT};
use collections::{SortedMap, SortedSet};
use metadata::config::{BrokerKey, ConfigValue, Properties, broker_keys};
use protocol::ids::BrokerId;
use scenario::{ClusterSpec, Scenario};
use std::time::Duration;

/// The configuration of a run.
#[derive(Default)]
pub struct RunSetup {
    /// The number of controllers.
    pub controllers: usize,
    /// The fault budget of this run.
    pub budget: Budget,
    /// The server properties that the scenario sets on any node.
    pub server_properties: SortedSet<String>,
    /// The server properties of each controller, which decide whether it elects leaders uncleanly.
    pub controller_properties: Vec<Properties>,
    /// The server properties of each node.
    pub node_properties: SortedMap<BrokerId, Properties>,
    /// Whether the clients write so much that requests may queue behind their records.
    pub has_heavy_load: bool,
    /// How much longer than with short timeouts a client may have to wait for a failover.
    pub failover_allowance: Duration,
    /// The hosts of the consumers that take time for each record.
    pub slow_clients: SortedSet<BrokerId>,
    /// The longest time that a member of each such group takes for one record.
    pub slow_groups: SortedMap<String, Duration>,
    /// The lowest retention limits that any broker has for topics without their own: milliseconds and bytes.
    pub default_retention: (Option<u64>, Option<u64>),
    /// The lowest `delete.retention.ms` that any broker sets for topics without their own.
    pub default_delete_retention_ms: Option<u64>,
    /// The lowest `producer.id.expiration.ms` that any broker sets.
    pub producer_expiration: Option<Duration>,
    /// What an exact wall clock reads at the virtual time 0, in milliseconds since the Unix epoch.
    pub start_date_ms: i64,
    /// The topics that also receive untagged records, or `None` if a program under test may write to any topic.
    pub untagged_topics: Option<SortedSet<String>>,
}

impl RunSetup {
    pub(super) fn configure(&mut self, scenario: &Scenario) {
        let cluster = &scenario.cluster;
        self.untagged_topics = Some(scenario.untagged_topics());
        self.has_heavy_load = scenario.workloads.iter().any(|load| load.is_heavy());
        self.server_properties = cluster.property_names();
        self.failover_allowance = scenario.failover_allowance();

        let retention_bytes = lowest_setting(cluster, broker_keys::LOG_RETENTION_BYTES.name());
        self.default_retention = (lowest_retention_ms(cluster), retention_bytes);
        self.default_delete_retention_ms = lowest_setting(cluster, broker_keys::LOG_CLEANER_DELETE_RETENTION_MS.name());
        let expiration_ms = lowest_setting(cluster, broker_keys::PRODUCER_ID_EXPIRATION_MS.name());
        self.producer_expiration = expiration_ms.map(Duration::from_millis);

        for (host, workload) in (FIRST_CLIENT + 1..).zip(scenario.clients()) {
            if !workload.is_slow() {
                continue;
            }
            self.slow_clients.insert(BrokerId(host));
            if workload.kind.joins_group() {
                let longest = self.slow_groups.entry(workload.group()).or_default();
                *longest = workload.processing_time.0.max(*longest);
            }
        }
    }

    /// Returns whether the scenario sets a server property on any node.
    pub fn has_property<T>(&self, key: BrokerKey<T>) -> bool {
        self.server_properties.contains(key.name())
    }

    /// Returns the lowest and the highest value of a numeric server property among the nodes.
    pub fn property_range<T: ConfigValue + Ord>(&self, key: BrokerKey<T>) -> (T, T) {
        let values = || self.node_properties.values().map(|properties| properties.value(key));
        let default = || key.default_value();
        (values().min().unwrap_or_else(default), values().max().unwrap_or_else(default))
    }

    /// Returns whether a program under test takes part. The ledger knows neither its requests nor its timestamps.
    pub fn has_service(&self) -> bool {
        self.untagged_topics.is_none()
    }
}

/// Returns the lowest value to which any node sets a property. Defaults and negative values do not count.
fn lowest_setting(cluster: &ClusterSpec, name: &str) -> Option<u64> {
    let setting_of = |node| cluster.properties_of(node).get(name)?.parse::<u64>().ok();
    cluster.nodes().into_iter().filter_map(setting_of).min()
}

fn lowest_retention_ms(cluster: &ClusterSpec) -> Option<u64> {
    let units = [
        (broker_keys::LOG_RETENTION_MS.name(), 1),
        (broker_keys::LOG_RETENTION_MINUTES.name(), 60_000),
        (broker_keys::LOG_RETENTION_HOURS.name(), 3_600_000),
    ];
    let mut limits_ms = Vec::new();
    for (name, unit_ms) in units {
        if let Some(limit) = lowest_setting(cluster, name) {
            limits_ms.push(limit.saturating_mul(unit_ms));
        }
    }
    limits_ms.into_iter().min()
}
