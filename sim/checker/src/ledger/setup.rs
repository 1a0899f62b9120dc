//! Pure. What the ledger must know of a scenario in advance, because no event shows it.

use super::Ledger;
use crate::event::FIRST_CLIENT;
use client::OffsetResetStrategy;
use metadata::config::{BrokerKey, ConfigValue, broker_keys};
use protocol::{
    coordinator::partition_for,
    ids::{BrokerId, TopicPartition},
    topic_name::OFFSETS_TOPIC,
};
use scenario::{Scenario, WorkloadKind};
use std::time::Duration;

impl Ledger {
    /// Takes the properties and timeouts of a run from its scenario.
    pub fn configure(&mut self, scenario: &Scenario) {
        self.health.configure(scenario);
        self.untagged_topics = Some(scenario.untagged_topics());
        self.has_heavy_load = scenario.workloads.iter().any(|load| load.is_heavy());
        self.server_properties = scenario.cluster.property_names();
        self.access.allows_unprotected = scenario.cluster.allows_unprotected();
        self.failover_allowance = scenario.failover_allowance();
        let lowest = |name: &str, unit: u64| {
            let of_node = |id| scenario.cluster.properties_of(id).get(name)?.parse::<u64>().ok();
            scenario.cluster.nodes().into_iter().filter_map(of_node).min().map(|value| value.saturating_mul(unit))
        };
        let ages = [
            (broker_keys::LOG_RETENTION_MS.name(), 1),
            (broker_keys::LOG_RETENTION_MINUTES.name(), 60_000),
            (broker_keys::LOG_RETENTION_HOURS.name(), 3_600_000),
        ];
        let age_ms = ages.into_iter().filter_map(|(name, unit)| lowest(name, unit)).min();
        self.default_retention = (age_ms, lowest(broker_keys::LOG_RETENTION_BYTES.name(), 1));
        for (host, workload) in (FIRST_CLIENT + 1..).zip(scenario.clients()).filter(|(_, it)| it.is_slow()) {
            self.slow_clients.insert(BrokerId(host));
            if workload.kind.joins_group() {
                let longest = self.slow_groups.entry(workload.group()).or_default();
                *longest = workload.processing_time.0.max(*longest);
            }
        }
        self.default_delete_retention_ms = lowest(broker_keys::LOG_CLEANER_DELETE_RETENTION_MS.name(), 1);
        self.producer_expiration = lowest(broker_keys::PRODUCER_ID_EXPIRATION_MS.name(), 1).map(Duration::from_millis);
        // A group also has no valid position before its first commit.
        let may_reset = scenario.may_invalidate_positions();
        for workload in scenario.workloads.iter().filter(|workload| workload.kind == WorkloadKind::Group) {
            let reset = workload.options(scenario.cluster.defaults).consumer().auto_offset_reset;
            if reset == Some(OffsetResetStrategy::Earliest) {
                continue;
            }
            self.reads.resetting_to_end.insert(workload.group());
            if may_reset || workload.churn || workload.pattern.is_some() {
                self.allow_skipping(workload.group());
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

    /// Returns the partition of `__consumer_offsets` that stores a group, if that topic exists.
    pub fn offsets_partition(&self, group: &str) -> Option<TopicPartition> {
        let topic = self.image.topic_by_name(OFFSETS_TOPIC).filter(|topic| topic.partition_count() > 0)?;
        Some(TopicPartition { topic_id: topic.id, partition: partition_for(group, topic.partition_count()) })
    }
}
