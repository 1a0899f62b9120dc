//! Pure. The definitions of all Kafka 4.1 config keys: type, default, valid values, and level of support in gregor.
//!
//! The tables contain only data. [`ConfigKey::check`] validates a value, and [`find`] and [`did_you_mean`] look up
//! names.

mod broker;
pub(super) mod client_metrics;
mod group;
mod ignored;
mod quota;
mod security;
mod share;
mod streams;
mod synonyms;
mod topic;
mod typed;

pub(super) use group::SESSIONS as GROUP_SESSIONS;
pub use synonyms::{ConfigSynonym, UnitConversion, broker_key_synonyms, synonyms, topic_keys_for};
pub use typed::{
    BrokerKey, BrokerScope, ClientMetricsScope, ConfigValue, GroupKey, GroupScope, IntegerValue, TopicKey, TopicScope,
    TypedKey, ValueDomain,
};

use protocol::wording::{edits_max, nearest};
use std::fmt;

/// The broker keys that code reads. Each has Kafka's name in upper case.
pub mod broker_keys {
    pub use super::{broker::*, ignored::*, quota::*, security::*, share::*, streams::*};
}

/// The topic keys that code reads.
pub mod topic_keys {
    pub use super::topic::*;
}

/// The group keys that code reads.
pub mod group_keys {
    pub use super::group::*;
}

/// The type of resource that a config key applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigScope {
    /// A node, configured through `server.properties` and dynamic broker configs.
    Broker,
    /// A single topic. Its value overrides the broker's default.
    Topic,
    /// A consumer group (KIP-848).
    Group,
    /// A client metrics subscription (KIP-714).
    ClientMetrics,
}

impl fmt::Display for ConfigScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Broker => "broker",
            Self::Topic => "topic",
            Self::Group => "group",
            Self::ClientMetrics => "client metrics",
        })
    }
}

/// The type of a config value (`ConfigDef.Type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigType {
    /// `true` or `false`, case-insensitive.
    Boolean,
    /// A string.
    Text,
    /// A 32-bit integer.
    Int,
    /// A 16-bit integer.
    Short,
    /// A 64-bit integer.
    Long,
    /// A floating-point number.
    Double,
    /// A comma-separated list of strings.
    List,
    /// The name of a Java class.
    Class,
    /// A sensitive string that is never displayed.
    Password,
}

impl ConfigType {
    /// Returns the id of the type in a DescribeConfigs response (`DescribeConfigsResponse.ConfigType`).
    pub fn code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::Text => 2,
            Self::Int => 3,
            Self::Short => 4,
            Self::Long => 5,
            Self::Double => 6,
            Self::List => 7,
            Self::Class => 8,
            Self::Password => 9,
        }
    }

    /// Returns Kafka's name for the type, as used in error messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::Text => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

/// A constraint on a config value in addition to its type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ConfigValidator {
    /// Any value of the type.
    Any,
    /// A number greater than or equal to this minimum.
    AtLeast(i64),
    /// A number in this inclusive range.
    Between(i64, i64),
    /// A compression level in this inclusive range, or -1 for the codec's default.
    Level(i64, i64),
    /// A number from 0 to 1.
    Ratio,
    /// One of these strings.
    OneOf(&'static [&'static str]),
    /// One of these strings, case-insensitive (`ConfigDef.CaseInsensitiveValidString`).
    OneOfAnyCase(&'static [&'static str]),
    /// A list in which every element is one of these strings.
    EachOf(&'static [&'static str]),
    /// The name of a Java plug-in: empty, or one of these, whose behaviour gregor has built in. Without any other, a
    /// node would admit clients or requests by other rules than its operator intends.
    BuiltIn(&'static [&'static str]),
    /// `*`, or a list of `partition:broker` (`ThrottledReplicaListValidator`).
    Throttled,
}

/// The level of support for a config key in gregor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyTreatment {
    /// The key behaves as documented for Kafka.
    Honoured,
    /// The key is accepted, but has no effect or a different meaning in gregor. Its description is logged once.
    Mapped,
    /// The key is accepted for compatibility with Kafka and has no effect. A warning is logged once.
    Ignored,
}

/// The definition of one config key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ConfigKey {
    /// The key's name, for example `log.retention.ms`.
    pub name: &'static str,
    /// The type of the value.
    pub kind: ConfigType,
    /// The default value, if there is one.
    pub default: Option<&'static str>,
    /// The constraint that a value must satisfy.
    pub check: ConfigValidator,
    /// The level of support in gregor.
    pub treatment: KeyTreatment,
    /// Whether the key is internal, and therefore omitted from Kafka's documentation.
    pub internal: bool,
    /// A short description. It may be empty for a key that has no effect.
    pub documentation: &'static str,
}

impl ConfigKey {
    /// Returns whether the key's values must be hidden (`ConfigEntry.isSensitive`).
    pub fn is_sensitive(&self) -> bool {
        self.kind == ConfigType::Password
    }

    /// Returns Kafka's default if it differs from gregor's, otherwise `None`.
    pub fn kafka_default(&self) -> Option<&'static str> {
        KAFKA_DEFAULTS.iter().find(|(name, _)| *name == self.name).map(|(_, default)| *default)
    }
}

/// The broker keys for which gregor has another default, each with Kafka's: gregor detects failed nodes sooner, loses
/// fewer records in a power loss or an unclean election, and gives unauthenticated clients less memory. For a key that is
/// specific to gregor, it is the value that selects Kafka's behaviour.
const KAFKA_DEFAULTS: &[(&str, &str)] = &[
    ("broker.heartbeat.interval.ms", "2000"),
    ("broker.session.timeout.ms", "9000"),
    ("controller.quorum.election.timeout.ms", "1000"),
    ("gregor.fast.failover.enable", "false"),
    ("gregor.log.background.flush.interval.ms", "0"),
    ("gregor.single.machine.sync.enable", "false"),
    ("gregor.unclean.recovery.enable", "false"),
    ("sasl.server.max.receive.size", "524288"),
];

/// The valid values of `compression.type` (`BrokerCompressionType`).
const COMPRESSION: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
/// The valid entries of `group.consumer.assignors`: each assignor by its name, and by its class in Kafka.
const CONSUMER_ASSIGNORS: &[&str] = &[
    "uniform",
    "range",
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
];
/// The valid values of `message.timestamp.type`.
const TIMESTAMP: &[&str] = &["CreateTime", "LogAppendTime"];

/// Declares a table of keys, which must be sorted by name. Each row is `public|internal honoured|mapped|ignored "name",
/// kind, default, check, "doc"`. If code reads the key, `as CONSTANT: Type` after the name declares its [`TypedKey`].
macro_rules! keys {
    ($table:ident in $scope:ident $(
        $visibility:ident $treatment:ident $name:literal $(as $constant:ident: $value:ty)?,
        $kind:expr, $default:expr, $check:expr, $doc:literal;
    )*) => {
        /// The key definitions, sorted by name.
        pub(super) const $table: &[ConfigKey] =
            &[$(keys!(@row $visibility $treatment $name, $kind, $default, $check, $doc)),*];

        $($(
            #[doc = concat!("`", $name, "`. ", $doc)]
            pub const $constant: super::TypedKey<super::$scope, $value> =
                super::TypedKey::new(&keys!(@row $visibility $treatment $name, $kind, $default, $check, $doc));
        )?)*
    };
    (@row $visibility:ident $treatment:ident $name:literal, $kind:expr, $default:expr, $check:expr, $doc:literal) => {
        ConfigKey {
            name: $name,
            kind: $kind,
            default: $default,
            check: $check,
            treatment: keys!(@$treatment),
            internal: keys!(@$visibility),
            documentation: $doc,
        }
    };
    (@honoured) => { KeyTreatment::Honoured };
    (@mapped) => { KeyTreatment::Mapped };
    (@ignored) => { KeyTreatment::Ignored };
    (@public) => { false };
    (@internal) => { true };
}
use keys;

/// Returns the key tables of a scope, each sorted by name.
fn tables(scope: ConfigScope) -> &'static [&'static [ConfigKey]] {
    match scope {
        ConfigScope::Broker => &[broker::KEYS, ignored::KEYS, quota::KEYS, security::KEYS, share::KEYS, streams::KEYS],
        ConfigScope::Topic => &[topic::KEYS],
        ConfigScope::Group => &[group::KEYS],
        ConfigScope::ClientMetrics => &[client_metrics::KEYS],
    }
}

/// Returns an iterator over all keys of a scope.
pub fn all(scope: ConfigScope) -> impl Iterator<Item = &'static ConfigKey> {
    tables(scope).iter().copied().flatten()
}

/// Returns whether a property of a server or a client concerns key stores, logins or authorization.
pub fn is_security_key(name: &str) -> bool {
    let prefixes = ["authorizer.", "java.security.", "principal.builder.", "sasl.", "security.", "ssl.", "super.users"];
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Looks up a key by name within a scope.
pub fn find(scope: ConfigScope, name: &str) -> Option<&'static ConfigKey> {
    let find_in =
        |table: &'static [ConfigKey]| table.binary_search_by_key(&name, |key| key.name).ok().map(|at| &table[at]);
    tables(scope).iter().copied().find_map(find_in)
}

/// Looks up the broker key that a name of the form `listener.name.<listener>.[<mechanism>.]<key>` overrides.
pub fn find_for_listener(name: &str) -> Option<&'static ConfigKey> {
    let (_, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    find(ConfigScope::Broker, rest).or_else(|| find(ConfigScope::Broker, rest.split_once('.')?.1))
}

/// Suggests the key that is [`nearest`] to a misspelled name.
pub fn did_you_mean(scope: ConfigScope, name: &str) -> Option<&'static str> {
    // A client has the key of a group without the group's type, as in `num.standby.replicas`.
    if scope == ConfigScope::Group {
        let mut prefixed = all(scope).filter(|key| key.name.split_once('.').is_some_and(|(_, rest)| rest == name));
        if let (Some(only), None) = (prefixed.next(), prefixed.next()) {
            return Some(only.name);
        }
    }
    nearest(name, candidates(scope, &name.to_lowercase(), edits_max(name)))
}

/// Returns the keys that users set. An internal key of a node is one if it has an effect, as `gregor.http.listener` and
/// `super.users` do. Those of a topic are written by gregor itself.
fn suggestible(scope: ConfigScope) -> impl Iterator<Item = &'static str> {
    let is_of_node = scope == ConfigScope::Broker;
    all(scope)
        .filter(move |key| !key.internal || (is_of_node && key.treatment == KeyTreatment::Honoured))
        .map(|key| key.name)
}

/// Returns the [`suggestible`] keys that may be within `allowed` edits of `name`, judging only by length and character counts.
///
/// The edit distance takes quadratic time, and the active controller computes it for names that a client chooses. A
/// request can hold very long names, or tens of thousands of short ones.
fn candidates(scope: ConfigScope, name: &str, allowed: usize) -> impl Iterator<Item = &'static str> {
    // Keys are ASCII and shorter than 255 bytes, so it is exact to count bytes and to saturate.
    let length = name.chars().count();
    let mut counts = [0u8; 256];
    for byte in name.bytes().map(usize::from) {
        counts[byte] = counts[byte].saturating_add(1);
    }
    suggestible(scope).filter(move |key| key.len().abs_diff(length) <= allowed).filter(move |key| {
        let mut unmatched = counts;
        let mut common = 0;
        for byte in key.bytes().map(usize::from) {
            common += usize::from(unmatched[byte] > 0);
            unmatched[byte] = unmatched[byte].saturating_sub(1);
        }
        // Each character that one side has and the other lacks takes an edit.
        length.max(key.len()) - common <= allowed
    })
}

#[cfg(test)]
mod tests;
