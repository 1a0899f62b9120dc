//! Pure. Draws an operator's changes of dynamic configs.
//!
//! The brokers' own tables say which keys are dynamic, and where each can be set. `table.rs` only adds the values.
//!
//! A seed changes just a few keys, so that its changes meet. It may set `log.retention.ms` for all brokers, override that
//! on one broker and with `retention.ms` of a topic, and then delete one of the three, so that another applies again.
//!
//! A seed prefers the keys that its topics already set, because it has the feature that they control. Where a key has
//! boundaries in the state of the run, most changes take their value from one of them.

use super::{
    KeyedRng, Row,
    table::{CHANGED_GROUP, CHANGED_SERVER, CHANGED_TOPIC, SERVER, SHARE_GROUP, TOPIC},
};
use crate::world::has_boundaries;
use client::admin::ConfigResource;
use metadata::config::{
    dynamic,
    keys::{self, ConfigKey, ConfigScope, KeyTreatment},
    topic_keys,
};
use protocol::ids::BrokerId;
use scenario::{AdminOperation, Boundary, InternalKind, Scenario, TimeSpan, WorkloadKind};

/// The scopes of the keys that a scenario can change.
pub const ALL_SCOPES: [ConfigScope; 3] = [ConfigScope::Topic, ConfigScope::Broker, ConfigScope::Group];
/// The most keys that one seed changes.
const KEYS_MAX: u64 = 3;
/// The percentage of changes that delete a config.
const DELETED_PERCENT: u64 = 30;
/// The percentage of changes whose value is next to a boundary, if their key has any.
const BOUNDARY_PERCENT: u64 = 70;
/// How much more a key weighs if a topic of the scenario sets it.
const IN_USE_FACTOR: u64 = 4;

/// A key that the search changes. A topic key also stands for the broker key that is its default.
#[derive(Clone, Copy)]
pub(super) struct ChangedKey {
    scope: ConfigScope,
    row: Row,
}

/// Returns the keys of a scope that have an effect, and that an operator can change while the cluster runs.
pub(super) fn dynamic_keys(scope: ConfigScope) -> impl Iterator<Item = &'static ConfigKey> {
    let honoured = keys::all(scope).filter(|key| key.treatment == KeyTreatment::Honoured);
    honoured.filter(move |key| scope != ConfigScope::Broker || dynamic::is_dynamic(key))
}

/// Returns the keys of these scopes that may change in a scenario.
pub(super) fn changeable(scenario: &Scenario, scopes: &[ConfigScope]) -> Vec<ChangedKey> {
    let mut found = Vec::new();
    for &scope in scopes {
        for row in dynamic_keys(scope).filter_map(|key| find_row(scope, key.name)) {
            let has_resource = scope != ConfigScope::Group || !groups_with(scenario, row.name).is_empty();
            if has_resource && (row.suits)(scenario) {
                found.push(ChangedKey { scope, row });
            }
        }
    }
    found
}

fn find_row(scope: ConfigScope, name: &str) -> Option<Row> {
    let tables = match scope {
        ConfigScope::Topic => [CHANGED_TOPIC, TOPIC],
        ConfigScope::Broker if keys::topic_keys_for(name).next().is_none() => [CHANGED_SERVER, SERVER],
        ConfigScope::Group => [CHANGED_GROUP, SHARE_GROUP],
        ConfigScope::Broker | ConfigScope::ClientMetrics => return None,
    };
    tables.into_iter().flatten().find(|row| row.name == name).copied()
}

/// Returns the groups to whose type a key applies.
fn groups_with(scenario: &Scenario, key: &str) -> Vec<String> {
    if key.starts_with("consumer.") {
        let members = scenario.workloads.iter().filter(|load| load.kind().joins_consumer_group());
        members.map(|load| load.group()).collect()
    } else if key.starts_with("streams.") {
        let applications = scenario.internal_workloads(InternalKind::Streams);
        applications.map(|load| load.streams_group()).collect()
    } else {
        scenario.share_workloads().map(|load| load.group()).collect()
    }
}

/// Draws a change of one of the seed's keys in these scopes, for the time `at_ms`.
pub fn draw(draws: &KeyedRng, scenario: &Scenario, scopes: &[ConfigScope], at_ms: u64) -> AdminOperation {
    let of_seed = KeyedRng { seed: scenario.seeds_or_default()[0] };
    let count = of_seed.between("changed-keys", 0, 1, KEYS_MAX);
    let nth = draws.between("key", 0, 1, count);

    let weights = Vec::from_iter(changeable(scenario, scopes).into_iter().map(|key| (key.weight(scenario), key)));
    of_seed.fork("changed-key", nth).weighted("key", &weights).draw_change(draws, scenario, at_ms)
}

/// Returns a value at or next to one of a key's boundaries, or else the `drawn` one.
pub fn near_boundary(draws: &KeyedRng, key: &str, drawn: String) -> String {
    if !has_boundaries(key) || !draws.chance("near-boundary", 0, BOUNDARY_PERCENT) {
        return drawn;
    }
    let percent = draws.between("boundary", 0, 0, 100) as u8;
    Boundary { percent, offset: *draws.pick("beside-boundary", 0, &[-1, 0, 1]) }.to_string()
}

impl ChangedKey {
    fn weight(&self, scenario: &Scenario) -> u64 {
        let is_in_use = scenario.topics.iter().any(|topic| topic.properties.contains_key(self.row.name));
        self.row.weight * if is_in_use { IN_USE_FACTOR } else { 1 }
    }

    pub(super) fn draw_change(&self, draws: &KeyedRng, scenario: &Scenario, at_ms: u64) -> AdminOperation {
        let mut resource = self.draw_resource(draws, scenario);
        if draws.chance("deletes", 0, DELETED_PERCENT) {
            let overridden = self.resources_set_before(scenario, at_ms);
            if !overridden.is_empty() {
                resource = draws.pick("overridden", 0, &overridden).clone();
            }
            let name = self.name_on(&resource);
            return AdminOperation::Unset(resource, name.into());
        }

        let drawn = self.row.value(draws, "change");
        // The default of a topic key also applies to the internal topics, which have other boundaries.
        let is_default = self.scope == ConfigScope::Topic && matches!(resource, ConfigResource::Broker(_));
        let avoids_boundary = is_default || self.limits_pipeline_batches(scenario, &resource);
        let value = if avoids_boundary { drawn } else { near_boundary(draws, self.row.name, drawn) };
        let configs = vec![(self.name_on(&resource).to_owned(), value)];
        AdminOperation::set(resource, configs)
    }

    /// Returns whether the key limits the size of the batches that a pipeline writes to this resource.
    ///
    /// Other producers drop a batch that is too large. A pipeline aborts and sends as many records again, because the
    /// client does not split batches, so a limit at the size of an earlier batch can stop it for good.
    fn limits_pipeline_batches(&self, scenario: &Scenario, resource: &ConfigResource) -> bool {
        let ConfigResource::Topic(topic) = resource else { return false };
        let mut pipelines = scenario.workloads.iter().filter(|load| load.kind() == WorkloadKind::Pipeline);
        self.row.name == topic_keys::MAX_MESSAGE_BYTES.name()
            && pipelines.any(|load| load.topics().skip(1).any(|output| output == topic.as_str()))
    }

    fn draw_resource(&self, draws: &KeyedRng, scenario: &Scenario) -> ConfigResource {
        if self.scope == ConfigScope::Group {
            return ConfigResource::Group(draws.pick("group", 0, &groups_with(scenario, self.row.name)).clone());
        }

        if self.scope == ConfigScope::Topic && (self.broker_default().is_none() || draws.chance("of-topic", 0, 55)) {
            // Most clients and faults concern the first topic.
            let count = if draws.chance("any-topic", 0, 50) { scenario.topics.len() } else { 1 };
            return ConfigResource::Topic(draws.pick("topic", 0, &scenario.topics[..count]).name.clone());
        }

        let broker = BrokerId(draws.between("broker", 0, 1, scenario.cluster.brokers as u64) as i32);
        ConfigResource::Broker(draws.chance("of-one-broker", 0, 50).then_some(broker))
    }

    /// Returns the resources on which the steps before the time `at_ms` set this key.
    fn resources_set_before(&self, scenario: &Scenario, at_ms: u64) -> Vec<ConfigResource> {
        let earlier = scenario.timeline.iter().filter(|step| step.at < Some(TimeSpan::millis(at_ms)));
        let operations = earlier.filter_map(|step| step.operation.as_ref());

        let mut resources = Vec::new();
        for change in operations.flat_map(AdminOperation::config_changes) {
            if change.value.is_some() && change.key == self.name_on(&change.resource) {
                resources.push(change.resource);
            }
        }
        resources
    }

    fn name_on(&self, resource: &ConfigResource) -> &'static str {
        match (resource, self.broker_default()) {
            (ConfigResource::Broker(_), Some(default)) => default,
            _ => self.row.name,
        }
    }

    fn broker_default(&self) -> Option<&'static str> {
        keys::synonyms(self.row.name).first().map(|synonym| synonym.name)
    }
}
