//! Pure. Builds DescribeConfigs entries: the effective value of each config, its source and its synonyms.

use super::Properties;
use super::dynamic::{is_dynamic, is_read_only};
use super::effective::{
    ConfigCandidate, ConfigLayers, ConfigSource, broker_candidates, broker_synonyms, topic_candidates,
};
use super::keys::{self, ConfigKey, ConfigScope, ConfigType};
use super::values::{parse_boolean, parse_double, parse_list, parse_long};
use crate::{image::Image, record::ConfigResource};
use collections::SortedMap;
use protocol::ids::BrokerId;
use std::borrow::Cow;

/// One config entry of a DescribeConfigs response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConfig {
    /// The config key.
    pub name: Cow<'static, str>,
    /// The effective value, or `None` if the config is unset or sensitive.
    pub value: Option<String>,
    /// The source of the effective value.
    pub source: ConfigSource,
    /// Whether a change requires a restart.
    pub read_only: bool,
    /// Whether the value is hidden, as for a password.
    pub sensitive: bool,
    /// The type of the value, or `None` if the key is unknown.
    pub kind: Option<ConfigType>,
    /// A short description of the config.
    pub documentation: Option<&'static str>,
    /// All values that apply to the config, in order of precedence.
    pub synonyms: Vec<DescribedSynonym>,
}

impl DescribedConfig {
    /// Spells the value as Kafka prints it after parsing it: `TRUE` becomes `true`, and the ratio `1` becomes `1.0`.
    /// DescribeConfigs does that for topics and groups (`ConfigDef.convertToString`).
    ///
    /// Unlike in Kafka, the synonym of `min.insync.replicas` keeps a leading zero, with which gregor's commands mark the
    /// value that they set for the time of a reassignment.
    #[must_use]
    pub fn with_canonical_value(mut self) -> Self {
        let Some(kind) = self.kind else { return self };
        self.value = self.value.map(|value| canonical(kind, &value).unwrap_or(value));
        if matches!(self.source, ConfigSource::DynamicTopic | ConfigSource::DynamicGroup)
            && let Some(overridden) = self.synonyms.first_mut()
            && !(self.name == super::topic_keys::MIN_INSYNC_REPLICAS.name()
                && overridden.value.as_ref().is_some_and(|text| text.starts_with('0')))
        {
            overridden.value.clone_from(&self.value);
        }
        self
    }
}

fn canonical(kind: ConfigType, value: &str) -> Option<String> {
    Some(match kind {
        ConfigType::Boolean => parse_boolean(value)?.to_string(),
        ConfigType::Int | ConfigType::Short | ConfigType::Long => parse_long(value)?.to_string(),
        ConfigType::Double => java_double(parse_double(value)?),
        ConfigType::List => parse_list(value).collect::<Vec<_>>().join(","),
        ConfigType::Text | ConfigType::Class | ConfigType::Password => value.trim().to_owned(),
    })
}

/// Formats a number as `Double.toString` does.
fn java_double(number: f64) -> String {
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

/// The value of a config in one source, as listed among its synonyms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedSynonym {
    /// The key under which the value is set.
    pub name: Cow<'static, str>,
    /// The value without unit conversion, or `None` if it is sensitive.
    pub value: Option<String>,
    /// The source that sets the value.
    pub source: ConfigSource,
}

/// Describes the configs of a topic on the node with the static configuration `properties`. Internal keys are included
/// only if they are set (`ConfigHelper.describeConfigs`).
pub fn topic(image: &Image, properties: &Properties, name: &str) -> Vec<DescribedConfig> {
    let layers = ConfigLayers::for_topic(image, properties, name);
    let describe_key = |key| {
        let candidates = topic_candidates(&layers, key);
        // Kafka lists neither the topic key's own default, nor the fallback of `log.flush.interval.ms`.
        let is_synonym = |candidate: &&ConfigCandidate| {
            candidate.source != ConfigSource::Default
                || candidate.name != "log.flush.scheduler.interval.ms"
                    && keys::synonyms(key.name).iter().any(|synonym| synonym.name == candidate.name)
        };
        let synonyms = candidates.iter().filter(is_synonym).cloned().collect();
        (!key.internal || !candidates.is_empty()).then(|| describe(key, candidates.first().cloned(), synonyms, false))
    };
    keys::all(ConfigScope::Topic)
        .filter(|key| !super::tiering::is_location_key(key.name))
        .filter_map(describe_key)
        .collect()
}

/// Describes the configs of a broker, whose static configuration must be `properties`. If `broker` is `None`, describes
/// only the cluster-wide dynamic defaults that are set.
pub fn broker(image: &Image, properties: &Properties, broker: Option<BrokerId>) -> Vec<DescribedConfig> {
    let layers = ConfigLayers::for_broker(image, properties, broker);
    let mut described: Vec<DescribedConfig> = Vec::new();
    for key in keys::all(ConfigScope::Broker) {
        let mut candidates = broker_candidates(&layers, key);
        let mut synonyms = broker_synonyms(&layers, key);
        if broker.is_none() {
            let is_cluster_default =
                |candidate: &ConfigCandidate| candidate.source == ConfigSource::DynamicDefaultBroker;
            candidates.retain(is_cluster_default);
            synonyms.retain(is_cluster_default);
        }
        let is_set = candidates.iter().any(|candidate| candidate.source != ConfigSource::Default);
        if is_set || (broker.is_some() && !key.internal) {
            described.push(describe(key, candidates.into_iter().next(), synonyms, !is_dynamic(key)));
        }
    }
    described.extend(other_configs(image, properties, broker));
    for config in &mut described {
        hide_provided(properties, &config.name, config.source, &mut config.value);
        for synonym in &mut config.synonyms {
            hide_provided(properties, &synonym.name, synonym.source, &mut synonym.value);
        }
    }
    described.sort_by(|one, other| one.name.cmp(&other.name));
    described
}

/// Replaces a static value that config providers have completed with its placeholders. Kafka returns such a value
/// unless the key is a password.
fn hide_provided(properties: &Properties, name: &str, source: ConfigSource, value: &mut Option<String>) {
    let provided = properties.get(name).and_then(|property| property.provided.as_ref());
    if let (ConfigSource::StaticBroker, Some(provided), Some(value)) = (source, provided, value) {
        value.clone_from(&provided.written);
    }
}

/// Describes the names that are set but are no broker keys: those with a listener's prefix, and unknown dynamic ones.
fn other_configs(image: &Image, properties: &Properties, broker: Option<BrokerId>) -> Vec<DescribedConfig> {
    let own = broker.map(|broker| ConfigResource::Broker(Some(broker)));
    let of_cluster = ConfigResource::Broker(None);
    let mut set: Vec<(&str, &str, ConfigSource)> = Vec::new();
    if let Some(own) = &own {
        set.extend(image.configs.for_resource(own).map(|(name, value)| (name, value, ConfigSource::DynamicBroker)));
    }
    for (name, value) in image.configs.for_resource(&of_cluster) {
        set.push((name, value, ConfigSource::DynamicDefaultBroker));
    }
    for (name, property) in properties.iter() {
        if broker.is_some() && keys::find_for_listener(name).is_some() {
            set.push((name, property.value.as_str(), ConfigSource::StaticBroker));
        }
    }

    let mut by_name: SortedMap<&str, Vec<(&str, ConfigSource)>> = SortedMap::new();
    for (name, value, source) in set {
        if keys::find(ConfigScope::Broker, name).is_none() {
            by_name.entry(name).or_default().push((value, source));
        }
    }
    let describe_name = |(name, values): (&str, Vec<(&str, ConfigSource)>)| match keys::find_for_listener(name) {
        Some(key) => describe_for_listener(name, key, &values),
        None => describe_unknown(name, &values),
    };
    by_name.into_iter().map(describe_name).collect()
}

/// Describes a key with a listener's prefix. `values` are in order of precedence.
fn describe_for_listener(name: &str, key: &'static ConfigKey, values: &[(&str, ConfigSource)]) -> DescribedConfig {
    let candidates: Vec<_> = values.iter().map(|&(value, source)| ConfigCandidate::new(key, value, source)).collect();
    let mut described = describe(key, candidates.first().cloned(), candidates, is_read_only(name));
    described.name = name.to_owned().into();
    for synonym in &mut described.synonyms {
        synonym.name.clone_from(&described.name);
    }
    described
}

/// Describes an unknown key without its value, which may be a password (`ConfigHelper.createBrokerConfigEntry`).
fn describe_unknown(name: &str, values: &[(&str, ConfigSource)]) -> DescribedConfig {
    let name: Cow<'static, str> = name.to_owned().into();
    let synonyms = values.iter().map(|&(_, source)| DescribedSynonym { name: name.clone(), value: None, source });
    let synonyms: Vec<DescribedSynonym> = synonyms.collect();
    DescribedConfig {
        name,
        value: None,
        source: synonyms[0].source,
        read_only: true,
        sensitive: true,
        kind: None,
        documentation: Some(NO_EFFECT_DOC),
        synonyms,
    }
}

/// Describes the configs of a group, which need not exist. A group override takes precedence over the broker key with
/// the prefix `group.`, or over the default if there is no such key (`ConfigHelper.createGroupConfigEntry`).
pub fn group(image: &Image, properties: &Properties, name: &str) -> Vec<DescribedConfig> {
    let layers = ConfigLayers::for_broker(image, properties, properties.node_id());
    let resource = ConfigResource::Group(name.to_owned());
    let describe_key = |key: &'static ConfigKey| {
        let overridden = candidate(key, image.configs.get(&resource, key.name), ConfigSource::DynamicGroup);
        let mut candidates: Vec<ConfigCandidate> = overridden.into_iter().collect();
        let synonym = if key.name == "streams.assignor.name" { "streams.assignors" } else { key.name };
        match keys::find(ConfigScope::Broker, &format!("group.{synonym}")) {
            Some(broker_key) => candidates.extend(broker_candidates(&layers, broker_key)),
            None => candidates.extend(candidate(key, key.default, ConfigSource::Default)),
        }
        let is_set = candidates.iter().any(|candidate| candidate.source != ConfigSource::Default);
        (is_set || !key.internal).then(|| describe(key, candidates.first().cloned(), candidates, false))
    };
    keys::all(ConfigScope::Group).filter_map(describe_key).collect()
}

/// Describes the configs of a client metrics subscription, which need not exist. Defaults are not listed as synonyms
/// (`ConfigHelper.createClientMetricsConfigEntry`).
pub fn client_metrics(image: &Image, name: &str) -> Vec<DescribedConfig> {
    let resource = ConfigResource::ClientMetrics(name.to_owned());
    let describe_key = |key: &'static ConfigKey| {
        let overridden = candidate(key, image.configs.get(&resource, key.name), ConfigSource::DynamicClientMetrics);
        let effective = overridden.clone().or_else(|| candidate(key, key.default, ConfigSource::Default));
        describe(key, effective, overridden.into_iter().collect(), false)
    };
    keys::all(ConfigScope::ClientMetrics).map(describe_key).collect()
}

fn candidate(key: &'static ConfigKey, value: Option<&str>, source: ConfigSource) -> Option<ConfigCandidate> {
    value.map(|value| ConfigCandidate::new(key, value, source))
}

/// The description of an unknown key, and of an ignored one that has no specific documentation.
const NO_EFFECT_DOC: &str = "Accepted for compatibility with Kafka; has no effect.";

fn describe(
    key: &'static ConfigKey,
    effective: Option<ConfigCandidate>,
    synonyms: Vec<ConfigCandidate>,
    read_only: bool,
) -> DescribedConfig {
    let show = |value: String| (!key.is_sensitive()).then_some(value);
    let synonym = |candidate: ConfigCandidate| DescribedSynonym {
        name: candidate.name.into(),
        value: show(candidate.raw),
        source: candidate.source,
    };
    DescribedConfig {
        name: key.name.into(),
        source: effective.as_ref().map_or(ConfigSource::Default, |candidate| candidate.source),
        value: effective.and_then(|candidate| show(candidate.value)),
        read_only,
        sensitive: key.is_sensitive(),
        kind: Some(key.kind),
        documentation: Some(if key.documentation.is_empty() { NO_EFFECT_DOC } else { key.documentation }),
        synonyms: synonyms.into_iter().map(synonym).collect(),
    }
}

#[cfg(test)]
mod tests;
