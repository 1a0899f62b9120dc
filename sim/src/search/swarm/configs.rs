//! Pure. Draws the configs of servers, topics, groups and clients from tables.
//!
//! Each key has its own draws, so the order of any two timeouts varies, unless a cluster needs it to work ([`ORDER`]).
//! A value that would break that order is not set. Some seeds give single nodes other values, and a step may change a
//! dynamic key. A key that another part of the generator has set keeps its value.
//!
//! The deadlines of the liveness checks grow with the timeouts: see [`Scenario::failover_allowance`].

pub mod changes;
pub mod ratios;
mod table;
#[cfg(test)]
mod tests;

use super::KeyedRng;
use metadata::config::{BrokerKey, keys, topic_keys};
use scenario::{ClusterSpec, Defaults, InternalKind, PropertyMap, Scenario, TopicSpec, Workload, WorkloadKind};
use std::time::Duration;
pub use table::may_be_compacted;
use table::{CLIENT, GROUP_LIMITS, ORDER, SERVER, SHARE_GROUP, TOPIC};

/// The percentage of all keys that a seed sets. With few, it stays close to the configuration that is known to work.
const DENSITIES: [u64; 5] = [0, 5, 10, 20, 50];
/// The percentage of seeds whose nodes differ, and of the keys in which one of them does.
const UNEVEN_PERCENT: u64 = 20;
const UNEVEN_KEYS_PERCENT: u64 = 15;
/// About the most that a workload's record adds to a batch, in bytes.
const BATCHED_RECORD_BYTES: u64 = 32;

/// The values that the search gives a key.
#[derive(Clone, Copy)]
enum Values {
    /// Log-uniform, including both ends.
    Between(u64, u64),
    OneOf(&'static [&'static str]),
    /// A value with a structure, from a generator of its own.
    Drawn(fn(&KeyedRng) -> String),
}

/// A config key that the search draws.
#[derive(Clone, Copy)]
struct Row {
    name: &'static str,
    values: Values,
    /// Whether every random scenario sets the key.
    is_always_set: bool,
    /// Whether the key has the same value in the properties of all nodes.
    is_fixed: bool,
    /// How often a timeline changes this key, relative to the other dynamic ones.
    weight: u64,
    /// Returns whether the key may be set in a scenario.
    suits: fn(&Scenario) -> bool,
}

impl Row {
    /// Draws a value. `place` distinguishes the nodes, topics or workloads that each get their own.
    fn value(&self, draws: &KeyedRng, place: &str) -> String {
        let key = format!("{} of {place}", self.name);
        match self.values {
            Values::Between(least, most) => draws.log_between(&key, 0, least, most).to_string(),
            Values::OneOf(all) => (*draws.pick(&key, 0, all)).to_owned(),
            Values::Drawn(draw) => draw(&draws.fork(&key, 0)),
        }
    }

    fn is_set(&self, draws: &KeyedRng, place: &str, percent: u64) -> bool {
        draws.chance(&format!("{} of {place}", self.name), 1, percent)
    }

    /// Returns the row of the broker key that is the default of this topic key.
    fn broker_default(&self) -> Self {
        Self { name: keys::synonyms(self.name).first().expect("the topic key has a synonym").name, ..*self }
    }
}

/// Returns the server properties that every random scenario sets.
pub fn always_set(draws: &KeyedRng) -> PropertyMap {
    SERVER.iter().filter(|row| row.is_always_set).map(|row| (row.name, row.value(draws, "cluster"))).collect()
}

fn server_rows() -> impl Iterator<Item = Row> {
    SERVER.iter().copied().chain(TOPIC.iter().map(Row::broker_default))
}

/// Adds the configs that the seed draws to a scenario that has all its workloads.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    if scenario.cluster.defaults != Defaults::Short {
        return;
    }
    let percent = *draws.pick("config-density", 0, &DENSITIES);
    let of_servers: Vec<Row> = server_rows().filter(|row| (row.suits)(scenario)).collect();
    for row in of_servers.iter().filter(|row| row.is_set(draws, "cluster", percent)) {
        if !scenario.cluster.property_names().contains(row.name) {
            set_if_ordered(&mut scenario.cluster, None, row.name, row.value(draws, "cluster"));
        }
    }
    if scenario.cluster.racks.is_empty() && draws.chance("racks", 0, percent) {
        let count = draws.between("racks-are", 0, 1, scenario.cluster.brokers as u64);
        scenario.cluster.racks = (1..=count).map(|number| format!("rack-{number}")).collect();
    }
    let variable: Vec<Row> = of_servers.into_iter().filter(|row| !row.is_fixed).collect();
    if draws.chance("uneven", 0, UNEVEN_PERCENT) {
        for node in scenario.cluster.nodes().iter().map(i32::to_string) {
            for row in variable.iter().filter(|row| row.is_set(draws, &node, UNEVEN_KEYS_PERCENT)) {
                if scenario.cluster.node_properties.get(&node).is_none_or(|own| own.get(row.name).is_none()) {
                    set_if_ordered(&mut scenario.cluster, Some(&node), row.name, row.value(draws, &node));
                }
            }
        }
    }
    for topic in &mut scenario.topics {
        for row in TOPIC.iter().filter(|row| row.is_set(draws, &topic.name, percent / 2)) {
            topic.properties.entry(row.name.into()).or_insert_with(|| row.value(draws, &topic.name));
        }
    }
    for (nth, workload) in scenario.workloads.iter_mut().enumerate() {
        set_client_properties(draws, workload, &format!("workload {nth}"), percent);
        if let Some(topic) = scenario.topics.iter().find(|topic| topic.name == workload.topic()) {
            fit_batches_into_segments(workload, topic);
        }
        workload.retain_used_properties();
        if let Workload::Share(members) = workload {
            let group = members.group();
            for row in SHARE_GROUP.iter().filter(|row| row.is_set(draws, &group, 40)) {
                members.group_properties.entry(row.name.into()).or_insert_with(|| row.value(draws, &group));
            }
        }
    }
    if scenario.first_group().is_some() {
        for (name, value) in GROUP_LIMITS {
            scenario.cluster.properties.set(name, value);
        }
    }
}

/// Lowers `batch.size` if `linger.ms` alone could make every batch too large for a segment. The other producers keep
/// theirs, so that the brokers still reject the backlog of an outage.
fn fit_batches_into_segments(workload: &mut Workload, topic: &TopicSpec) {
    let number = |properties: &PropertyMap, name: &str| properties.get(name)?.parse::<u64>().ok();
    let Some(segment_bytes) = number(&topic.properties, topic_keys::SEGMENT_BYTES.name()) else { return };
    let Some(rate_per_s) = workload.rate_per_s() else { return };
    let Some(settings) = workload.settings_mut() else { return };
    let Some(linger_ms) = number(&settings.properties, "linger.ms") else { return };
    let records = 1 + u64::from(rate_per_s) * linger_ms / 1_000 / topic.partitions as u64;
    // The rest is for the batch's header and a codec's framing.
    let room = segment_bytes * 3 / 4;
    if records * BATCHED_RECORD_BYTES > room {
        settings.properties.set("batch.size", room);
    }
}

/// Sets a property of one node or of all, unless that would break the order of two timeouts on any two nodes.
fn set_if_ordered(cluster: &mut ClusterSpec, node: Option<&str>, name: &str, value: String) {
    let is_ordered = ORDER.iter().all(|&(lower, factor, upper)| {
        let timeout = || Duration::from_millis(value.parse().expect("a timeout is a number"));
        (lower.name() != name || timeout() * factor <= shortest(cluster, upper))
            && (upper.name() != name || cluster.longest(lower) * factor <= timeout())
    });
    match node {
        _ if !is_ordered => {}
        Some(node) => cluster.node_properties.entry(node.into()).or_default().set(name, value),
        None => cluster.properties.set(name, value),
    }
}

/// Returns the lowest value that a timeout has on any node.
fn shortest(cluster: &ClusterSpec, key: BrokerKey<Duration>) -> Duration {
    let values = cluster.nodes().into_iter().map(|id| cluster.value_on(id, key));
    values.min().unwrap_or_else(|| key.default_value())
}

/// Sets properties of producers and consumers, unless a client would not start with them, or would miss its session
/// after two lost heartbeats.
fn set_client_properties(draws: &KeyedRng, workload: &mut Workload, place: &str, percent: u64) {
    use InternalKind::{Describe, Lookup, Raw};
    let kind = workload.kind();
    if kind.is_operator() || matches!(kind, WorkloadKind::Internal(Raw | Lookup | Describe)) {
        return;
    }
    let is_transactional = workload.is_transactional();
    let Some(settings) = workload.settings_mut() else { return };
    for row in CLIENT.iter().filter(|row| row.is_set(draws, place, percent)) {
        if settings.properties.contains_key(row.name) {
            continue;
        }
        settings.properties.set(row.name, row.value(draws, place));
        let options = settings.options(kind, Defaults::Short);
        let classic = options.classic_protocol();
        if !options.is_valid(is_transactional) || 3 * classic.heartbeat_interval > classic.session_timeout {
            settings.properties.remove(row.name);
        }
    }
}
