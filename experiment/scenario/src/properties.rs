//! Pure. Tables of Kafka properties, and which of their keys a run uses, replaces or does not model.

use crate::{
    clients::keys::ClientKeys,
    cluster::RACK_PROPERTY,
    quantity::Scalar,
    version::{ZOOKEEPER_SESSION, check_zookeeper_session},
};
use collections::SortedMap;
use metadata::config::{
    keys::{self, ConfigScope, KeyTreatment, is_security_key},
    values::lookup_key,
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de::Error};
use std::{
    borrow::Cow,
    ops::{Deref, DerefMut},
};

/// Kafka properties. In a file, numbers, booleans, lists and keys with dots need no quotes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct PropertyMap(SortedMap<String, String>);

impl PropertyMap {
    /// Returns an empty table.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a property.
    pub fn set(&mut self, name: &str, value: impl ToString) {
        self.0.insert(name.into(), value.to_string());
    }
}

impl Deref for PropertyMap {
    type Target = SortedMap<String, String>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for PropertyMap {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<K: Into<String>, V: ToString> FromIterator<(K, V)> for PropertyMap {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        Self(pairs.into_iter().map(|(name, value)| (name.into(), value.to_string())).collect())
    }
}

/// Returns the values of a table by their full keys. TOML reads an unquoted key with dots as nested tables.
pub(crate) fn flatten(table: toml::Table) -> Result<SortedMap<String, toml::Value>, String> {
    let mut flat = SortedMap::new();
    for (key, value) in table {
        let entries = match value {
            toml::Value::Table(inner) => {
                flatten(inner)?.into_iter().map(|(rest, value)| (format!("{key}.{rest}"), value)).collect()
            }
            value => vec![(key, value)],
        };
        for (key, value) in entries {
            if flat.insert(key.clone(), value).is_some() {
                return Err(format!("'{key}' is set twice: remove one"));
            }
        }
    }
    Ok(flat)
}

impl<'de> Deserialize<'de> for PropertyMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let flat = flatten(toml::Table::deserialize(deserializer)?).map_err(D::Error::custom)?;
        let pairs = flat.into_iter().map(|(key, value)| Ok((key, Scalar::text_of(&value)?)));
        pairs.collect::<Result<_, String>>().map_err(D::Error::custom)
    }
}

impl JsonSchema for PropertyMap {
    fn schema_name() -> Cow<'static, str> {
        "PropertyMap".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "object" })
    }
}

/// The server properties that follow from the hosts and disks of a run.
const HOST_KEYS: [&str; 21] = [
    "advertised.listeners",
    "broker.id",
    "broker.rack",
    "controller.listener.names",
    "controller.quorum.auto.join.enable",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "cordoned.log.dirs",
    "early.start.listeners",
    "gregor.http.listener",
    "gregor.log.format",
    "inter.broker.listener.name",
    "inter.broker.protocol.version",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "log.message.format.version",
    "metadata.log.dir",
    "node.id",
    "process.roles",
];

/// What a table of properties configures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PropertyOwner {
    /// All nodes.
    Server,
    /// One node, which can also have its own rack.
    Node,
    Topic,
    Group,
    Client(ClientKeys),
}

/// What a run does with a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyUse {
    Used,
    /// The run has its own addresses, paths and credentials.
    Replaced,
    NotModelled,
    /// Kafka has the key, but for the other kind of client.
    OfOtherClient,
    /// The client has the key, but this kind of workload sets it itself or has no use for it.
    NotForThisKind,
    /// Kafka does not have the key. It may have a similar one.
    Unknown(Option<&'static str>),
}

impl PropertyOwner {
    pub fn classify(self, name: &str) -> KeyUse {
        let is_of_hosts =
            HOST_KEYS.contains(&name) || name.starts_with("listener.name.") || name.starts_with("zookeeper.");
        let in_scope = |scope| match keys::find(scope, name) {
            Some(key) if key.treatment == KeyTreatment::Honoured && !key.is_sensitive() => KeyUse::Used,
            Some(_) => KeyUse::NotModelled,
            // A key of an older Kafka can resemble its successor, but is no misspelling of it.
            None if crate::open_question::server_keys::is_classified(name) => KeyUse::Unknown(None),
            None => KeyUse::Unknown(keys::did_you_mean(scope, name)),
        };
        match self {
            Self::Topic => in_scope(ConfigScope::Topic),
            Self::Group => match name.strip_prefix("group.").and_then(|own| keys::find(ConfigScope::Group, own)) {
                Some(own) => KeyUse::Unknown(Some(own.name)),
                None => in_scope(ConfigScope::Group),
            },
            Self::Node if name == RACK_PROPERTY => KeyUse::Used,
            Self::Server | Self::Node if name == ZOOKEEPER_SESSION => KeyUse::Used,
            _ if is_security_key(name) => KeyUse::Replaced,
            Self::Server | Self::Node if is_of_hosts => KeyUse::Replaced,
            Self::Server | Self::Node => in_scope(ConfigScope::Broker),
            Self::Client(keys) => keys.classify(name),
        }
    }

    /// Returns whether only this kind of client has the property, and the other kind does not.
    pub fn is_specific(self, name: &str) -> bool {
        matches!(self, Self::Client(keys) if keys.is_specific(name))
    }

    /// Rejects a misspelled name, and an invalid value of a property that the run uses.
    pub fn check(self, name: &str, value: &str) -> Result<(), String> {
        let check_in =
            |scope| lookup_key(scope, name).and_then(|key| key.check(value.trim())).map_err(|it| it.to_string());
        let key_use = self.classify(name);
        if let (KeyUse::Unknown(_), Self::Client(keys)) = (key_use, self) {
            keys.check_library(name)?;
        }
        match (key_use, self) {
            (KeyUse::Unknown(Some(nearest)), _) => Err(format!("unknown property '{name}': did you mean '{nearest}'?")),
            (KeyUse::Used, Self::Server | Self::Node) if name == ZOOKEEPER_SESSION => check_zookeeper_session(value),
            (KeyUse::Used, Self::Server | Self::Node) => check_in(ConfigScope::Broker),
            (KeyUse::Used, Self::Topic) => check_in(ConfigScope::Topic),
            (KeyUse::Used, Self::Group) => check_in(ConfigScope::Group),
            (KeyUse::Used, Self::Client(keys)) => keys.check_value(name, value),
            _ => Ok(()),
        }
    }

    /// Like [`Self::check`], but also rejects a property that no run uses.
    pub fn check_used(self, name: &str, value: &str) -> Result<(), String> {
        self.check(name, value)?;
        crate::ignored::never_used(self, name).map_or(Ok(()), |unused| Err(unused.message(name)))
    }
}
