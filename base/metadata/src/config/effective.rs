//! Pure. Config precedence: topic override, dynamic per-broker config, dynamic cluster-wide default, static config,
//! built-in default.

use super::keys::{self, ConfigKey, ConfigScope, UnitConversion};
use super::memory::BUDGET_KEYS;
use super::values::parse_long;
use super::{BrokerKey, ConfigValue, Properties, TopicKey};
use crate::{image::Image, record::ConfigResource};
use protocol::ids::BrokerId;

/// The source of a config value, in descending order of precedence (`DescribeConfigsResponse.ConfigSource`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigSource {
    /// A dynamic override for one topic.
    DynamicTopic,
    /// A dynamic override for one group.
    DynamicGroup,
    /// A dynamic config of a client metrics subscription.
    DynamicClientMetrics,
    /// The level of one of a node's loggers.
    DynamicBrokerLogger,
    /// A dynamic config for one broker.
    DynamicBroker,
    /// A dynamic cluster-wide default for all brokers.
    DynamicDefaultBroker,
    /// The node's properties file, environment or command line.
    StaticBroker,
    /// The built-in default.
    Default,
}

impl ConfigSource {
    /// Returns the id of the source in a DescribeConfigs response.
    pub fn code(self) -> i8 {
        match self {
            Self::DynamicTopic => 1,
            Self::DynamicBroker => 2,
            Self::DynamicDefaultBroker => 3,
            Self::StaticBroker => 4,
            Self::Default => 5,
            Self::DynamicBrokerLogger => 6,
            Self::DynamicClientMetrics => 7,
            Self::DynamicGroup => 8,
        }
    }
}

/// The value of a key in one config source. It takes effect unless a source with higher precedence also sets the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigCandidate {
    /// The key under which the value is set: the requested key or one of its synonyms.
    pub name: &'static str,
    /// The value, converted to the unit of the requested key.
    pub value: String,
    /// The value as it was set, without conversion.
    pub raw: String,
    /// The source that sets the value.
    pub source: ConfigSource,
}

impl ConfigCandidate {
    /// Returns the candidate for a value that is set under `key` itself, and so needs no conversion.
    pub(super) fn new(key: &ConfigKey, value: &str, source: ConfigSource) -> Self {
        Self { name: key.name, value: value.to_owned(), raw: value.to_owned(), source }
    }
}

/// The static and dynamic config sources against which the keys of one broker or topic are resolved.
#[derive(Clone, Debug)]
pub struct ConfigLayers<'a> {
    image: &'a Image,
    properties: &'a Properties,
    broker: Option<BrokerId>,
    topic: Option<ConfigResource>,
}

impl<'a> ConfigLayers<'a> {
    /// Returns the config sources of a broker, which need not be the node that `properties` belongs to.
    pub fn for_broker(image: &'a Image, properties: &'a Properties, broker: Option<BrokerId>) -> Self {
        Self { image, properties, broker, topic: None }
    }

    /// Returns the config sources of a topic on the node that `properties` belongs to.
    pub fn for_topic(image: &'a Image, properties: &'a Properties, topic: &str) -> Self {
        let topic = Some(ConfigResource::Topic(topic.to_owned()));
        Self { image, properties, broker: properties.node_id(), topic }
    }

    fn dynamic(&self, resource: &ConfigResource, name: &str) -> Option<&'a str> {
        self.image.configs.get(resource, name)
    }

    /// Returns the value of a broker key in one source.
    fn broker_config(&self, source: ConfigSource, key: &ConfigKey) -> Option<&'a str> {
        match source {
            ConfigSource::DynamicTopic
            | ConfigSource::DynamicGroup
            | ConfigSource::DynamicClientMetrics
            | ConfigSource::DynamicBrokerLogger => None,
            ConfigSource::DynamicBroker => self.dynamic(&ConfigResource::Broker(Some(self.broker?)), key.name),
            ConfigSource::DynamicDefaultBroker => self.dynamic(&ConfigResource::Broker(None), key.name),
            ConfigSource::StaticBroker => self.properties.get(key.name).map(|property| property.value.as_str()),
            ConfigSource::Default => key.default,
        }
    }
}

/// The sources of a broker config, in order of precedence.
const BROKER_SOURCES: [ConfigSource; 4] = [
    ConfigSource::DynamicBroker,
    ConfigSource::DynamicDefaultBroker,
    ConfigSource::StaticBroker,
    ConfigSource::Default,
];

/// Returns the valid values of a broker key in all sources, in order of precedence.
pub fn broker_candidates(layers: &ConfigLayers<'_>, key: &'static ConfigKey) -> Vec<ConfigCandidate> {
    BROKER_SOURCES.into_iter().filter_map(|source| broker_candidate(layers, key, source)).collect()
}

/// Returns the values of a broker key and of its synonyms in other units, ordered by source. The list starts at the
/// highest-precedence value of the key itself (`ConfigHelper.configSynonyms`).
pub fn broker_synonyms(layers: &ConfigLayers<'_>, key: &'static ConfigKey) -> Vec<ConfigCandidate> {
    let names = keys::broker_key_synonyms(key.name);
    let mut found = Vec::new();
    for source in BROKER_SOURCES {
        for name in &names {
            let key = keys::find(ConfigScope::Broker, name).expect("every synonym is a broker key");
            found.extend(broker_candidate(layers, key, source));
        }
    }
    found.into_iter().skip_while(|candidate| candidate.name != key.name).collect()
}

fn broker_candidate(
    layers: &ConfigLayers<'_>,
    key: &'static ConfigKey,
    source: ConfigSource,
) -> Option<ConfigCandidate> {
    let raw = layers.broker_config(source, key)?;
    if source == ConfigSource::Default && BUDGET_KEYS.contains(&key.name) {
        let full = raw.parse().expect("the default of a budget is a number");
        let scaled = layers.properties.memory_limit.scale(full);
        return Some(ConfigCandidate::new(key, &scaled.to_string(), source));
    }
    key.check(raw).is_ok().then(|| ConfigCandidate::new(key, raw, source))
}

/// Returns the valid values of a topic key in order of precedence: the topic override, then the values of its broker
/// synonyms, ordered by source (`ConfigHelper.createTopicConfigEntry`). The topic key's default comes last if no
/// synonym has a default.
pub fn topic_candidates(layers: &ConfigLayers<'_>, key: &'static ConfigKey) -> Vec<ConfigCandidate> {
    let mut found = Vec::new();
    let overridden = layers.topic.as_ref().and_then(|topic| layers.dynamic(topic, key.name));
    let is_valid = |value: &str| key.check(value).is_ok();
    if let Some(value) = overridden.filter(|value| is_valid(value)) {
        found.push(ConfigCandidate::new(key, value, ConfigSource::DynamicTopic));
    }
    let broker_key = |name| keys::find(ConfigScope::Broker, name).expect("every synonym is a broker key");
    let synonyms: Vec<_> = keys::synonyms(key.name).iter().map(|synonym| (synonym, broker_key(synonym.name))).collect();
    for source in BROKER_SOURCES {
        for &(synonym, broker_key) in &synonyms {
            let raw = layers.broker_config(source, broker_key);
            let converted = raw.and_then(|raw| Some((raw, convert(without_limit(key, raw), synonym.conversion)?)));
            if let Some((raw, value)) = converted.filter(|(_, value)| is_valid(value)) {
                found.push(ConfigCandidate { name: broker_key.name, value, raw: raw.to_owned(), source });
            }
        }
    }
    if let (Some(default), false) = (key.default, found.iter().any(|value| value.source == ConfigSource::Default)) {
        found.push(ConfigCandidate::new(key, default, ConfigSource::Default));
    }
    found
}

/// Returns the effective value of a topic key.
pub fn topic_value<T: ConfigValue>(layers: &ConfigLayers<'_>, key: TopicKey<T>) -> T {
    let candidates = topic_candidates(layers, key.definition());
    key.read(candidates.first().map(|candidate| candidate.value.as_str()))
}

/// Returns the effective value of a broker key.
pub fn broker_value<T: ConfigValue>(layers: &ConfigLayers<'_>, key: BrokerKey<T>) -> T {
    let candidates = broker_candidates(layers, key.definition());
    key.read(candidates.first().map(|candidate| candidate.value.as_str()))
}

/// Returns a listener's own value of a broker key, if it has one: that of `listener.name.<listener>.<key>`.
pub fn listener_value<T: ConfigValue>(layers: &ConfigLayers<'_>, listener: &str, key: BrokerKey<T>) -> Option<T> {
    let name = format!("listener.name.{}.{key}", listener.to_lowercase());
    let of_broker = layers.dynamic(&ConfigResource::Broker(layers.broker), &name);
    let of_cluster = layers.dynamic(&ConfigResource::Broker(None), &name);
    let fixed = layers.properties.get(&name).map(|property| property.value.as_str());
    key.parse(of_broker.or(of_cluster).or(fixed)?)
}

/// A broker takes any negative retention time for no limit (`KafkaConfig.logRetentionTimeMillis`), and a topic only -1.
fn without_limit<'a>(topic_key: &ConfigKey, raw: &'a str) -> &'a str {
    let is_negative = parse_long(raw).is_some_and(|number| number < 0);
    if topic_key.name == "retention.ms" && is_negative { "-1" } else { raw }
}

/// Converts a synonym's value to the unit of the topic key. Returns `None` if it is not a number or overflows.
fn convert(raw: &str, conversion: UnitConversion) -> Option<String> {
    let millis_each = match conversion {
        UnitConversion::Same => return Some(raw.to_owned()),
        UnitConversion::Minutes => 60_000,
        UnitConversion::Hours => 3_600_000,
    };
    let number = parse_long(raw)?;
    let millis = if number < 0 { number } else { number.checked_mul(millis_each)? };
    Some(millis.to_string())
}

#[cfg(test)]
mod tests;
