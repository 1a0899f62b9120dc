//! Pure. The configs of topics and brokers in a DescribeConfigs response (`ConfigHelper`, KIP-226).
//!
//! The value of a key comes from the first of these that sets it or one of its synonyms: the topic, the dynamic configs
//! of this broker, those of all brokers, and the broker's properties. A response has each requested key that is set,
//! with that value and source, and no value of a password. It never has the keys that locate a tiered topic's objects.
//!
//! Defaults, the lists of synonyms and the configs of groups are not checked. Nor are a broker's addresses and
//! directories, which the ledger does not know.

use super::{compare, is_denial};
use crate::ledger::Ledger;
use metadata::{
    config::{
        ConfigSource,
        keys::{self, ConfigKey, ConfigScope, ConfigSynonym, UnitConversion},
        tiering,
    },
    record::ConfigResource,
};
use protocol::{
    error_code::ErrorCode,
    ids::BrokerId,
    messages::{
        DescribeConfigsRequest, DescribeConfigsResponse, describe_configs_request::DescribeConfigsResource,
        describe_configs_response::DescribeConfigsResult,
    },
};
use scenario::VERSION_LIMIT;

/// The values of `ConfigResource.Type`.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

pub(super) fn check(
    ledger: &Ledger,
    node: BrokerId,
    request: &DescribeConfigsRequest,
    response: &DescribeConfigsResponse,
) -> Result<(), String> {
    for asked in &request.resources {
        let name = asked.resource_name.as_str();
        let mut results = response.results.iter().filter(|result| result.resource_type == asked.resource_type);
        let Some(result) = results.find(|result| result.resource_name == asked.resource_name) else {
            return Err(format!("returned nothing for '{name}'"));
        };
        if !is_denial(result.error_code) {
            check_resource(ledger, node, asked, result).map_err(|what| format!("{what}, for '{name}'"))?;
        }
    }
    Ok(())
}

fn check_resource(
    ledger: &Ledger,
    node: BrokerId,
    asked: &DescribeConfigsResource,
    result: &DescribeConfigsResult,
) -> Result<(), String> {
    let name = asked.resource_name.as_str();
    let error = ErrorCode::from_wire(result.error_code);
    let (resource, scope) = match asked.resource_type {
        TOPIC if ledger.metadata.published_by(node).topic_by_name(name).is_none() => {
            return compare("the error", &error, &ErrorCode::UnknownTopicOrPartition);
        }
        TOPIC => (ConfigResource::Topic(name.into()), ConfigScope::Topic),
        BROKER if name.is_empty() => (ConfigResource::Broker(None), ConfigScope::Broker),
        BROKER if name.parse() == Ok(node.0) => (ConfigResource::Broker(Some(node)), ConfigScope::Broker),
        BROKER => return compare("the error", &error, &ErrorCode::InvalidRequest),
        _ => return Ok(()),
    };
    compare("the error", &error, &ErrorCode::None)?;

    let filter = asked.configuration_keys.as_deref().unwrap_or_default();
    // An upgrade changes the limit in a node's properties.
    for key in keys::all(scope).filter(|key| key.name != VERSION_LIMIT) {
        let is_asked = filter.is_empty() || filter.iter().any(|name| name.as_str() == key.name);
        let is_hidden = tiering::is_location_key(key.name);
        let expected = if is_asked && !is_hidden { setting(ledger, node, &resource, key) } else { None };

        let entry = result.configs.iter().find(|entry| entry.name.as_str() == key.name);
        let entry = entry.filter(|entry| entry.config_source != ConfigSource::Default.code());
        let is_static = entry.is_some_and(|entry| entry.config_source == ConfigSource::StaticBroker.code());
        if is_static && expected.is_none() && resource == ConfigResource::Broker(Some(node)) {
            continue;
        }
        let returned =
            entry.map(|entry| Setting { source: entry.config_source, value: entry.value.as_deref().map(plain) });
        compare(key.name, &returned, &expected)?;
    }
    Ok(())
}

/// The value of a key that does not have its default.
#[derive(Debug, PartialEq)]
struct Setting {
    /// The code of the [`ConfigSource`].
    source: i8,
    /// `None` for a password.
    value: Option<String>,
}

impl Setting {
    fn new(key: &ConfigKey, source: ConfigSource, value: &str) -> Self {
        Self { source: source.code(), value: (!key.is_sensitive()).then(|| plain(value)) }
    }
}

/// Removes the differences between the spellings of one value, such as `1` and `1.0`.
fn plain(value: &str) -> String {
    value.parse::<f64>().map_or_else(|_| value.to_lowercase().replace(' ', ""), |number| number.to_string())
}

fn setting(ledger: &Ledger, node: BrokerId, resource: &ConfigResource, key: &'static ConfigKey) -> Option<Setting> {
    let configs = &ledger.metadata.published_by(node).configs;
    let own = configs.get(resource, key.name);
    let itself = [ConfigSynonym { name: key.name, conversion: UnitConversion::Same }];
    let synonyms = match (resource, own) {
        (ConfigResource::Topic(_), Some(value)) => return Some(Setting::new(key, ConfigSource::DynamicTopic, value)),
        (ConfigResource::Topic(_), None) => keys::synonyms(key.name),
        (ConfigResource::Broker(None), _) => return Some(Setting::new(key, ConfigSource::DynamicDefaultBroker, own?)),
        _ => &itself[..],
    };

    let properties = ledger.setup.node_properties.get(&node);
    for source in [ConfigSource::DynamicBroker, ConfigSource::DynamicDefaultBroker, ConfigSource::StaticBroker] {
        for synonym in synonyms {
            let value = match source {
                ConfigSource::DynamicBroker => configs.get(&ConfigResource::Broker(Some(node)), synonym.name),
                ConfigSource::DynamicDefaultBroker => configs.get(&ConfigResource::Broker(None), synonym.name),
                _ => properties?.get(synonym.name).map(|property| property.value.as_str()),
            };
            if let Some(value) = value {
                return Some(Setting::new(key, source, &in_unit_of_key(value, synonym.conversion)?));
            }
        }
    }
    None
}

fn in_unit_of_key(value: &str, conversion: UnitConversion) -> Option<String> {
    let unit_ms = match conversion {
        UnitConversion::Same => return Some(value.to_owned()),
        UnitConversion::Minutes => 60_000,
        UnitConversion::Hours => 3_600_000,
    };
    let count: i64 = value.parse().ok()?;
    Some(count.saturating_mul(unit_ms).max(-1).to_string())
}
