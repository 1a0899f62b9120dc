//! Pure. The `[matrix]` table, which turns one file into a scenario for each combination of values.

use crate::{
    ClientSettings, Defaults, PoisonHandling, Scenario, TimeSpan, Workload, WorkloadKind,
    clients::keys::ClientKeys,
    error::unknown,
    ignored::{NOT_FOR_THIS_KIND, NoEffect},
    properties::{KeyUse, flatten},
    quantity::Scalar,
};
use collections::{SortedMap, SortedSet};
use metadata::config::{broker_keys, topic_keys};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, IntoDeserializer, value},
};
use std::{borrow::Cow, str::FromStr};

/// The most combinations that a matrix may have.
const COMBINATIONS_MAX: usize = 256;
/// The key for alternatives that differ in their keys. Each is written as advice is: `KEY=VALUE KEY=VALUE`.
const ONE_OF: &str = "one_of";

/// The values to compare, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Matrix(pub SortedMap<String, Vec<String>>);

impl Matrix {
    /// Returns each combination as pairs of a key and a value. An empty matrix has one empty combination.
    pub(crate) fn combinations(&self) -> Vec<Vec<(&str, &str)>> {
        let mut all = vec![Vec::new()];
        for (key, values) in &self.0 {
            let choices = Vec::from_iter(values.iter().map(|value| settings_of(key, value)));
            all = all.iter().flat_map(|rest| choices.iter().map(move |own| [&rest[..], &own[..]].concat())).collect();
        }
        all
    }

    fn check_alternatives(&self) -> Result<(), String> {
        for alternative in self.0.get(ONE_OF).into_iter().flatten() {
            if !alternative.split(' ').all(|setting| setting.contains('=')) {
                return Err(format!(
                    "invalid {ONE_OF} '{alternative}': write settings such as \"producer.acks=all topic.replicas=3\""
                ));
            }
            if let Some((key, _)) = settings_of(ONE_OF, alternative).iter().find(|(key, _)| self.0.contains_key(*key)) {
                return Err(format!("the matrix has '{key}' also in {ONE_OF}: remove one of them"));
            }
        }
        Ok(())
    }
}

/// Returns the keys and values that one value of a key of the matrix sets.
fn settings_of<'a>(key: &'a str, value: &'a str) -> Vec<(&'a str, &'a str)> {
    if key == ONE_OF {
        value.split(' ').filter_map(|setting| setting.split_once('=')).collect()
    } else {
        vec![(key, value)]
    }
}

impl<'de> Deserialize<'de> for Matrix {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let list = |(key, value): (String, toml::Value)| match value.as_array().filter(|items| !items.is_empty()) {
            Some(items) => Ok((key, items.iter().map(Scalar::text_of).collect::<Result<Vec<_>, _>>()?)),
            None => Err(format!("'{key}' needs a list of values, such as [1, \"all\"]")),
        };
        let flat = flatten(toml::Table::deserialize(deserializer)?).map_err(D::Error::custom)?;
        let matrix = Self(flat.into_iter().map(list).collect::<Result<_, String>>().map_err(D::Error::custom)?);
        if let Some((key, _)) = matrix.0.iter().find(|(_, all)| SortedSet::from_iter(*all).len() < all.len()) {
            return Err(D::Error::custom(format!("'{key}' has the same value twice: remove one")));
        }
        matrix.check_alternatives().map_err(D::Error::custom)?;
        if matrix.0.values().map(Vec::len).fold(1, usize::saturating_mul) > COMBINATIONS_MAX {
            return Err(D::Error::custom(format!("the matrix has over {COMBINATIONS_MAX} combinations: remove some")));
        }
        Ok(matrix)
    }
}

impl JsonSchema for Matrix {
    fn schema_name() -> Cow<'static, str> {
        "Matrix".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "object", "additionalProperties": { "type": ["array", "object"] } })
    }
}

fn number<T: FromStr>(key: &str, value: &str) -> Result<T, String> {
    value.parse().map_err(|_| format!("invalid {key} '{value}': write a whole number"))
}

fn boolean(value: &str) -> Result<bool, String> {
    value.parse().map_err(|_| unknown("value", value, ["true", "false"]))
}

fn waits(workload: &mut Workload) -> Option<&mut bool> {
    let Workload::Produce(producers) = workload else { return None };
    Some(&mut producers.waits)
}

fn processing_time(workload: &mut Workload) -> Option<&mut TimeSpan> {
    match workload {
        Workload::Consume(consumers) => Some(&mut consumers.processing_time),
        Workload::Group(members) => Some(&mut members.processing_time),
        Workload::Share(members) => Some(&mut members.processing_time),
        _ => None,
    }
}

fn renews(workload: &mut Workload) -> Option<&mut bool> {
    let Workload::Share(members) = workload else { return None };
    Some(&mut members.renews)
}

fn on_poison(workload: &mut Workload) -> Option<&mut PoisonHandling> {
    match workload {
        Workload::Group(members) => Some(&mut members.poison.handling),
        Workload::Share(members) => Some(&mut members.poison.handling),
        _ => None,
    }
}

/// Returns the workloads on which a key has an effect. If there are none it returns all, so that the key is set, and is
/// rejected with the reason.
fn preferring(all: Vec<&mut Workload>, has_effect: fn(&Workload) -> bool) -> impl Iterator<Item = &mut Workload> {
    let has_any_effect = all.iter().any(|workload| has_effect(workload));
    all.into_iter().filter(move |workload| !has_any_effect || has_effect(workload))
}

/// Gives a value to the field of each workload that has the matrix's `key`.
fn set_all<T: Copy>(key: &str, fields: Vec<&mut T>, value: T) -> Result<(), String> {
    if fields.is_empty() {
        return Err(NoEffect::new(NOT_FOR_THIS_KIND, "remove it").message(key));
    }
    for field in fields {
        *field = value;
    }
    Ok(())
}

/// Sets a property of producers or of consumers. It skips those whose library lacks the key, if another library has it.
fn set_property(all: Vec<&mut ClientSettings>, produces: bool, name: &str, value: &str) -> Result<(), String> {
    let key_use = |settings: &ClientSettings| {
        ClientKeys { library: settings.library, produces, consumes: !produces, ignored: &[] }.classify(name)
    };
    let key_uses: Vec<KeyUse> = all.iter().map(|settings| key_use(settings)).collect();
    let is_modelled = key_uses.contains(&KeyUse::Used);
    if !is_modelled && key_uses.contains(&KeyUse::OfOtherClient) {
        return Err(format!("'{name}' belongs to the other kind of client: change the prefix"));
    }

    for (settings, key_use) in all.into_iter().zip(key_uses) {
        if !is_modelled || key_use == KeyUse::Used {
            settings.set_property(name, value);
        }
    }
    Ok(())
}

impl Scenario {
    /// Sets one key of a matrix.
    pub fn apply(&mut self, key: &str, value: &str) -> Result<(), String> {
        match key.split_once('.').unwrap_or((key, "")) {
            ("cluster", "brokers") => self.cluster.brokers = number(key, value)?,
            ("cluster", "defaults") => {
                let parsed: Result<_, value::Error> = Defaults::deserialize(value.into_deserializer());
                self.cluster.defaults = parsed.map_err(|_| unknown("value", value, ["kafka", "gregor"]))?;
            }
            ("cluster", "kafka") => self.cluster.kafka = Some(value.parse()?),
            ("cluster", "racks") => self.cluster.racks = value.split_terminator(',').map(str::to_owned).collect(),
            ("cluster", "rack_delay") => self.cluster.rack_delay = TimeSpan::parse(value)?,
            ("cluster", "disk_size") => self.cluster.disk_size = Some(crate::ByteSize::parse(value)?),
            ("cluster", _) => {
                let valid = [
                    "cluster.brokers",
                    "cluster.defaults",
                    "cluster.kafka",
                    "cluster.racks",
                    "cluster.rack_delay",
                    "cluster.disk_size",
                ];
                return Err(unknown("matrix key", key, valid));
            }
            ("server", name) => {
                // Only the internal topics would differ, which is not the comparison that the key suggests.
                if let Some(config) = self.topic_config_overriding(name) {
                    return Err(format!("every topic overrides {name}: write 'topic.{config}'"));
                }
                if name == broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name()
                    && let Some(topic) = &mut self.offsets_topic
                {
                    topic.set_replicas(number(key, value)?, self.cluster.brokers);
                }
                self.cluster.properties.set(name, value);
            }
            ("topic", name) => self.apply_to_topics(name, value)?,
            ("group", name) => {
                if !self.has_share_groups() {
                    return Err("the scenario has no share group: write the prefix 'server.' or 'consumer.'".into());
                }
                for workload in &mut self.workloads {
                    if let Workload::Share(members) = workload {
                        members.group_properties.set(name, value);
                    }
                }
            }
            (role @ ("producer" | "consumer"), name) => self.apply_to_clients(key, role, name, value)?,
            (prefix, _) => {
                return Err(unknown(
                    "matrix prefix",
                    prefix,
                    ["server", "topic", "group", "producer", "consumer", "cluster"],
                ));
            }
        }
        Ok(())
    }

    fn apply_to_clients(&mut self, key: &str, role: &str, name: &str, value: &str) -> Result<(), String> {
        let produces = role == "producer";
        let has_role = |kind: WorkloadKind| if produces { kind.produces() } else { kind.consumes() };
        let clients: Vec<&mut Workload> = self.workloads.iter_mut().filter(|load| has_role(load.kind())).collect();
        if clients.is_empty() {
            return Err(format!("the scenario has no {role}: add a [[workload]]"));
        }

        match (produces, name) {
            (true, "record_bytes") => {
                let sizes = clients.into_iter().filter_map(|load| Some(&mut load.traffic_mut()?.record_bytes));
                set_all(key, sizes.collect(), Some(number(key, value)?))
            }
            (true, "waits") => set_all(key, clients.into_iter().filter_map(waits).collect(), boolean(value)?),
            (false, "processing_time") => {
                set_all(key, clients.into_iter().filter_map(processing_time).collect(), TimeSpan::parse(value)?)
            }
            (false, "renews") => {
                let slow = preferring(clients, |load| load.kind() == WorkloadKind::Share && load.is_slow());
                set_all(key, slow.filter_map(renews).collect(), boolean(value)?)
            }
            (false, "on_poison") => {
                let parsed: Result<_, value::Error> = PoisonHandling::deserialize(value.into_deserializer());
                let handling = parsed.map_err(|_| unknown("value", value, ["release", "reject", "crash"]))?;
                let poisoned = preferring(clients, |load| load.poison().is_some_and(|it| !it.records.is_empty()));
                set_all(key, poisoned.filter_map(on_poison).collect(), handling)
            }
            (_, "library") => {
                let libraries = clients.into_iter().filter_map(|load| Some(&mut load.settings_mut()?.library));
                set_all(key, libraries.collect(), Some(value.parse()?))
            }
            _ => set_property(clients.into_iter().filter_map(Workload::settings_mut).collect(), produces, name, value),
        }
    }

    fn apply_to_topics(&mut self, name: &str, value: &str) -> Result<(), String> {
        for topic in &mut self.topics {
            match name {
                "replicas" => topic.set_replicas(number(name, value)?, self.cluster.brokers),
                "partitions" => topic.partitions = number(name, value)?,
                "min.insync.replicas" | "min_insync_replicas" => {
                    match topic.properties.get_mut(topic_keys::MIN_INSYNC_REPLICAS.name()) {
                        Some(count) => *count = value.into(),
                        None => topic.min_insync_replicas = Some(number(name, value)?),
                    }
                }
                _ => topic.properties.set(name, value),
            }
        }
        Ok(())
    }
}
