//! Pure. The static configuration of one node, from its properties file, environment and command line.
//!
//! Values are validated when they are set, so the typed getters never fail on a stored value. The code that starts a
//! node populates the configuration in ascending order of precedence.

use super::keys::{self, ConfigKey, ConfigScope, ConfigType, ConfigValidator, KeyTreatment};
use super::memory::MemoryLimit;
use super::values::{ConfigError, parse_list};
use super::{BrokerKey, ConfigValue, broker_keys};
use collections::SortedMap;
use protocol::ids::BrokerId;
use std::{fmt, time::Duration};

/// The source of a static config value, in ascending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PropertyOrigin {
    /// A default of development mode.
    DevelopmentMode,
    /// `server.properties`.
    File,
    /// `KAFKA_*` variables.
    Environment,
    /// An argument of the process, which overrides all other static sources.
    CommandLine,
}

impl fmt::Display for PropertyOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DevelopmentMode => "development mode",
            Self::File => "file",
            Self::Environment => "environment",
            Self::CommandLine => "command line",
        })
    }
}

/// A static config value and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The unparsed value.
    pub value: String,
    /// The source that set the value.
    pub origin: PropertyOrigin,
    /// The environment variable that set the value, as the user spelled it.
    pub variable: Option<String>,
    /// Set if config providers supplied a part of the value, which may be a secret.
    pub provided: Option<ProvidedValue>,
}

impl Property {
    /// Returns the value as the user wrote it, without what config providers supplied.
    pub fn as_written(&self) -> &str {
        self.provided.as_ref().map_or(&self.value, |provided| &provided.written)
    }
}

/// How config providers have completed a value (KIP-421).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProvidedValue {
    /// The value with its placeholders, such as `${env:PASSWORD}`.
    pub written: String,
    /// Each placeholder, with the text that replaced it.
    pub replacements: Vec<(String, String)>,
}

/// An unknown configuration key. It is accepted because it may belong to a plugin, but should be reported in a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    /// The key as the user wrote it, or `line N` if that may be a secret ([`Properties::set_from_line`]).
    pub name: String,
    /// The closest known key, if the name looks like a typo.
    pub suggestion: Option<&'static str>,
    /// What to do about a key that Kafka 4 has removed.
    pub advice: Option<&'static str>,
}

/// Prefixes of keys that were removed in Kafka 4, each with migration advice.
const REMOVED: &[(&str, &str)] = &[
    ("zookeeper.", "there is no ZooKeeper; delete it, and name the controllers in controller.quorum.voters"),
    ("inter.broker.protocol.version", "delete it; the cluster's metadata.version determines the inter-broker protocol"),
    ("log.message.format.version", "delete it; every log is written in record format 2"),
];

/// The validated static configuration of one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Properties {
    values: SortedMap<String, Property>,
    /// The numbers of the lines that [`Self::set_from_line`] has dropped.
    stray_lines: Vec<usize>,
    /// The limit that the defaults of the memory budgets follow.
    pub memory_limit: MemoryLimit,
}

impl Properties {
    /// Creates an empty configuration, in which every key has its default.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a key, unless an origin with higher precedence has already set it. Unknown keys are accepted; see
    /// [`Properties::unknown`].
    ///
    /// # Errors
    /// If the value is invalid for the key.
    pub fn set(&mut self, name: &str, value: &str, origin: PropertyOrigin) -> Result<(), ConfigError> {
        self.insert(name, Property { value: value.trim().to_owned(), origin, variable: None, provided: None })
    }

    /// Like [`Properties::set`] with the environment as the origin. Also records the variable's name for error
    /// messages.
    ///
    /// # Errors
    /// The same as [`Properties::set`].
    pub fn set_from_variable(&mut self, name: &str, value: &str, variable: &str) -> Result<(), ConfigError> {
        let origin = PropertyOrigin::Environment;
        let variable = Some(variable.to_owned());
        self.insert(name, Property { value: value.trim().to_owned(), origin, variable, provided: None })
    }

    /// Like [`Properties::set`] with a line of a file as the origin. After a missing backslash, the "key" is a line of
    /// a private key or a part of a password. Of a line that does not look like a setting, only the number is kept.
    ///
    /// # Errors
    /// The same as [`Properties::set`].
    pub fn set_from_line(&mut self, name: &str, value: &str, line: usize) -> Result<(), ConfigError> {
        let is_name = name.chars().all(|symbol| symbol.is_ascii_alphanumeric() || "._-".contains(symbol));
        let is_setting = is_name && name.contains('.') && !name.starts_with("user_") && !value.is_empty();
        let is_setting = is_setting || (is_name && name.starts_with("KAFKA_"));
        if is_setting || is_known(name) || keys::did_you_mean(ConfigScope::Broker, name).is_some() {
            return self.set(name, value, PropertyOrigin::File);
        }
        self.stray_lines.push(line);
        Ok(())
    }

    fn insert(&mut self, name: &str, property: Property) -> Result<(), ConfigError> {
        if let Some(key) = keys::find(ConfigScope::Broker, name).or_else(|| keys::find_for_listener(name)) {
            key.check(&property.value)?;
        }
        if self.values.get(name).is_none_or(|before| before.origin <= property.origin) {
            self.values.insert(name.to_owned(), property);
        }
        Ok(())
    }

    /// Records that config providers have completed the value of a key. That hides any free text. It does not hide a
    /// number, a boolean or one of a key's fixed choices, which clients must be able to parse. Nor does it hide
    /// `super.users`, without which a client cannot explain the authorizer's decisions.
    pub fn mark_provided(&mut self, name: &str, provided: ProvidedValue) {
        let key = keys::find(ConfigScope::Broker, name).or_else(|| keys::find_for_listener(name));
        let is_free_text = key.is_none_or(|key| {
            matches!(key.kind, ConfigType::Text | ConfigType::List | ConfigType::Class | ConfigType::Password)
                && key.check == ConfigValidator::Any
        });
        if let Some(property) =
            self.values.get_mut(name).filter(|_| is_free_text && name != broker_keys::SUPER_USERS.name())
        {
            property.provided = Some(provided);
        }
    }

    /// Puts the placeholders back into an error message, for the keys that it mentions. No message has the value of a
    /// password, and a placeholder for a word that merely equals one would give it away.
    pub fn redact(&self, message: &str) -> String {
        let mut redacted = message.to_owned();
        for (name, property) in self.values.iter().filter(|(name, _)| message.contains(name.as_str())) {
            let key = keys::find(ConfigScope::Broker, name).or_else(|| keys::find_for_listener(name));
            let provided = property.provided.as_ref().filter(|_| key.is_some_and(|key| !key.is_sensitive()));
            for (placeholder, text) in provided.into_iter().flat_map(|provided| &provided.replacements) {
                // A message may quote one item of a list.
                for item in parse_list(text) {
                    redacted = redacted.replace(item, placeholder);
                }
            }
        }
        redacted
    }

    /// A builder form of [`Properties::set`] with command-line precedence, for nodes that are configured
    /// programmatically.
    ///
    /// # Errors
    /// The same as [`Properties::set`].
    pub fn with(mut self, name: &str, value: &str) -> Result<Self, ConfigError> {
        self.set(name, value, PropertyOrigin::CommandLine)?;
        Ok(self)
    }

    /// Returns the explicitly set value of a key, ignoring its default.
    pub fn explicit<T>(&self, key: BrokerKey<T>) -> Option<&Property> {
        self.get(key.name())
    }

    /// Like [`Properties::explicit`], for a name that comes from a user or is not in the key tables.
    pub fn get(&self, name: &str) -> Option<&Property> {
        self.values.get(name)
    }

    /// Returns the environment variable that supplied the key's value, if any.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.values.get(name)?.variable.as_deref()
    }

    /// Prefixes an error message with the environment variables that set the keys that it mentions.
    pub fn name_variables(&self, message: &str) -> String {
        let words = message.split(|symbol: char| !symbol.is_alphanumeric() && symbol != '.');
        let known = words.filter_map(|word| keys::find(ConfigScope::Broker, word.trim_end_matches('.')));
        let mut variables: Vec<&str> = Vec::new();
        for variable in known.filter_map(|key| self.variable(key.name)) {
            if !variables.contains(&variable) {
                variables.push(variable);
            }
        }
        if variables.is_empty() {
            return message.to_owned();
        }
        format!("{} in the environment: {message}", variables.join(", "))
    }

    /// Returns whether this node applies [`super::limits`] to new values (`gregor.config.limits`).
    pub fn has_kafka_limits(&self) -> bool {
        self.text(broker_keys::GREGOR_CONFIG_LIMITS) == Some("kafka")
    }

    /// Returns whether a failure is detected before Kafka's timeouts would expire (`gregor.fast.failover.enable`).
    pub fn has_fast_failover(&self) -> bool {
        self.value(broker_keys::GREGOR_FAST_FAILOVER_ENABLE)
    }

    /// Returns whether an unclean election compares the replicas' logs (`gregor.unclean.recovery.enable`).
    pub fn has_unclean_recovery(&self) -> bool {
        self.value(broker_keys::GREGOR_UNCLEAN_RECOVERY_ENABLE)
    }

    /// Returns an iterator over the explicitly set keys, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Property)> {
        self.values.iter().map(|(name, property)| (name.as_str(), property))
    }

    /// Returns the keys that are set but unknown.
    pub fn unknown(&self) -> Vec<UnknownKey> {
        let describe = |name: &String| UnknownKey {
            name: name.clone(),
            suggestion: keys::did_you_mean(ConfigScope::Broker, name),
            advice: REMOVED.iter().find(|(removed, _)| name.starts_with(removed)).map(|(_, advice)| *advice),
        };
        let stray = |line: &usize| UnknownKey { name: format!("line {line}"), suggestion: None, advice: None };
        let lines = self.stray_lines.iter().map(stray);
        self.values.keys().filter(|name| !is_known(name)).map(describe).chain(lines).collect()
    }

    /// Returns the Kafka keys that are set but that gregor ignores or interprets differently.
    pub fn without_effect(&self) -> Vec<&'static ConfigKey> {
        let found = self
            .values
            .keys()
            .filter_map(|name| keys::find(ConfigScope::Broker, name).or(keys::find_for_listener(name)));
        found.filter(|key| key.treatment != KeyTreatment::Honoured).collect()
    }

    /// Returns `node.id`, or `broker.id` if `node.id` is not set.
    pub fn node_id(&self) -> Option<BrokerId> {
        let id = self.value(broker_keys::NODE_ID).unwrap_or_else(|| self.value(broker_keys::BROKER_ID));
        BrokerId::from_wire(id)
    }

    /// Returns the value of a key, or its default.
    pub fn value<T: ConfigValue>(&self, key: BrokerKey<T>) -> T {
        key.read(self.text(key))
    }

    /// Returns the unparsed value of a key or its default, or `None` if it has neither.
    pub fn text<T>(&self, key: BrokerKey<T>) -> Option<&str> {
        match self.explicit(key) {
            Some(property) => Some(&property.value),
            None => key.definition().default,
        }
    }

    /// Like [`Properties::value`], but borrows the items of the list.
    pub fn list(&self, key: BrokerKey<Vec<String>>) -> Vec<&str> {
        parse_list(self.text(key).unwrap_or_default()).collect()
    }

    /// Returns a time in the form that requests have it: as milliseconds, up to `i32::MAX`.
    pub fn wire_millis(&self, key: BrokerKey<Duration>) -> i32 {
        i32::try_from(self.value(key).as_millis()).unwrap_or(i32::MAX)
    }
}

/// Returns whether `name` is a broker key, or declares a config provider. As in Kafka, a listener's prefix counts only
/// in lower case.
fn is_known(name: &str) -> bool {
    let for_listener = keys::find_for_listener(name).filter(|_| name == name.to_lowercase());
    let is_for_provider = name == "config.providers" || name.starts_with("config.providers.");
    is_for_provider || keys::find(ConfigScope::Broker, name).or(for_listener).is_some()
}

#[cfg(test)]
mod tests;
