//! Pure. What the ledger must know of a scenario in advance, and which of its server properties an operator has overridden.

use crate::event::{Budget, FIRST_CLIENT};
use collections::{SortedMap, SortedSet};
use metadata::config::{BrokerKey, ConfigValue, Properties};
use metadata::record::{ConfigResource, Record};
use protocol::ids::BrokerId;
use scenario::Scenario;
use std::time::Duration;

/// The configuration of a run.
#[derive(Default)]
pub struct RunSetup {
    /// The id with which the nodes are formatted.
    pub cluster_id: String,
    /// The number of controllers.
    pub controllers: usize,
    /// The fault budget of this run.
    pub budget: Budget,
    /// The broker keys that the scenario sets on any node, or that an operator has set so far.
    pub server_properties: SortedSet<String>,
    /// The server properties of each controller, which decide whether it elects leaders uncleanly.
    pub controller_properties: Vec<Properties>,
    /// The server properties of each node.
    pub node_properties: SortedMap<BrokerId, Properties>,
    /// The properties that nodes had before a restart gave them others. What they did then can still show.
    pub former_properties: Vec<(BrokerId, Properties)>,
    /// Whether the clients write so much that requests may queue behind their records.
    pub has_heavy_load: bool,
    /// The number of log directories of each broker.
    pub log_directories: usize,
    /// Whether a disk can fill without a fault.
    pub has_limited_disks: bool,
    /// How much longer than with short timeouts a client may have to wait for a failover.
    pub failover_allowance: Duration,
    /// The hosts of the consumers that take time for each record.
    pub slow_clients: SortedSet<BrokerId>,
    /// The longest time that a member of each such group takes for one record.
    pub slow_groups: SortedMap<String, Duration>,
    /// The groups whose members crash at a poison record, and so may never get past it.
    pub crashing_groups: SortedSet<String>,
    /// Whether the nodes report no requests, so that the ledger does not know which one has caused an event.
    pub hides_requests: bool,
    /// Each group and topic for which the steps may leave no member.
    pub abandoned_topics: SortedSet<(String, String)>,
    /// How far the timestamp of a record may be ahead of the time at which it was sent.
    pub timestamp_spread: Duration,
    /// What an exact wall clock reads at the virtual time 0, in milliseconds since the Unix epoch.
    pub start_date_ms: i64,
    /// The topics that also receive untagged records, or `None` if a user's service may write to any topic.
    pub untagged_topics: Option<SortedSet<String>>,
}

impl RunSetup {
    pub(super) fn configure(&mut self, scenario: &Scenario) {
        let cluster = &scenario.cluster;
        self.untagged_topics = Some(scenario.untagged_topics());
        self.has_heavy_load = scenario.has_heavy_load();
        self.log_directories = cluster.log_directories as usize;
        self.has_limited_disks = cluster.disk_size.is_some();
        self.timestamp_spread =
            scenario.produce_workloads().map(|load| load.timestamp_spread.0).max().unwrap_or_default();
        self.server_properties = scenario.server_property_names();
        self.failover_allowance = scenario.failover_allowance();

        for members in scenario.group_workloads() {
            let group = members.group();
            for topic in members.topics.iter().filter(|topic| scenario.may_abandon(&group, topic)) {
                self.abandoned_topics.insert((group.clone(), topic.to_owned()));
            }
        }
        for (host, workload) in (FIRST_CLIENT + 1..).zip(scenario.clients()) {
            if workload.poison().is_some_and(|poison| poison.crashes_members()) {
                self.crashing_groups.insert(workload.group());
            }
            if !workload.is_slow() {
                continue;
            }
            self.slow_clients.insert(BrokerId(host));
            if workload.kind().joins_group() {
                let longest = self.slow_groups.entry(workload.group()).or_default();
                *longest = workload.processing_time().0.max(*longest);
            }
        }
    }

    /// Records the properties with which a node starts again.
    pub fn replace_properties(&mut self, node: BrokerId, properties: &Properties) {
        self.former_properties.extend(self.node_properties.insert(node, properties.clone()).map(|old| (node, old)));
        for own in self.controller_properties.iter_mut().filter(|own| own.node_id() == Some(node)) {
            own.clone_from(properties);
        }
    }

    /// Follows a metadata record, which may override a server property.
    pub(super) fn apply(&mut self, record: &Record) {
        if let Record::Config { resource: ConfigResource::Broker(_), name, .. } = record {
            self.server_properties.insert(name.clone());
        }
    }

    /// Returns the node ids of the controllers, in ascending order. They are the first voters.
    pub fn controller_ids(&self) -> impl Iterator<Item = BrokerId> {
        self.controller_properties.iter().filter_map(Properties::node_id)
    }

    /// Returns whether a broker key has been set for any node, in its properties or dynamically.
    pub fn has_property<T>(&self, key: BrokerKey<T>) -> bool {
        self.server_properties.contains(key.name())
    }

    /// Returns the lowest and the highest value of a numeric server property that is not dynamic, on any node so far.
    pub fn property_range<T: ConfigValue + Ord>(&self, key: BrokerKey<T>) -> (T, T) {
        let former = self.former_properties.iter().map(|(_, properties)| properties);
        let values = || self.node_properties.values().chain(former.clone()).map(|properties| properties.value(key));
        let default = || key.default_value();
        (values().min().unwrap_or_else(default), values().max().unwrap_or_else(default))
    }

    /// Returns whether a user's service takes part. The ledger knows neither its requests nor its timestamps.
    pub fn has_service(&self) -> bool {
        self.untagged_topics.is_none()
    }
}
