//! Pure. The typed constants through which code reads configuration.
//!
//! A row of a key table declares one with `as`. The macro in `base/metadata/src/config/keys.rs` explains the other columns.
//!
//! ```text
//! public honoured "replica.lag.time.max.ms" as REPLICA_LAG_TIME_MAX_MS: Duration,
//!     Long, Some("30000"), AtLeast(1), "...";
//! ```
//!
//! `properties.value(broker_keys::REPLICA_LAG_TIME_MAX_MS)` is then a `Duration`. Reading cannot fail, because the row
//! compiles only if the type can hold every value that the row accepts. With `AtLeast(-1)`, this key would have to be
//! an `i64`, and without a default an `Option`.

use super::{ConfigKey, ConfigType, ConfigValidator};
use crate::config::values::{parse_boolean, parse_double, parse_list, parse_long};
use std::{fmt, marker::PhantomData, time::Duration};

/// A key of a node's static or dynamic configuration, whose value is a `T`.
pub type BrokerKey<T> = TypedKey<BrokerScope, T>;
/// A key of a topic's configuration, whose value is a `T`.
pub type TopicKey<T> = TypedKey<TopicScope, T>;
/// A key of a group's configuration, whose value is a `T`.
pub type GroupKey<T> = TypedKey<GroupScope, T>;

/// The scope of a [`BrokerKey`].
pub enum BrokerScope {}
/// The scope of a [`TopicKey`].
pub enum TopicScope {}
/// The scope of a [`GroupKey`].
pub enum GroupScope {}
/// The scope of the keys of a client metrics subscription.
pub enum ClientMetricsScope {}

/// A config key with its scope and the type of its value. It is displayed as its name.
pub struct TypedKey<Scope, T> {
    definition: &'static ConfigKey,
    types: PhantomData<(Scope, T)>,
}

impl<Scope, T> TypedKey<Scope, T> {
    /// Returns Kafka's name for the key, as it appears in files, requests and metadata records.
    pub const fn name(self) -> &'static str {
        self.definition.name
    }

    /// Returns the key's row in its table.
    pub const fn definition(self) -> &'static ConfigKey {
        self.definition
    }
}

impl<Scope, T: ConfigValue> TypedKey<Scope, T> {
    /// Only the constants of the tables call this, so its assertions fail at compile time.
    pub(super) const fn new(definition: &'static ConfigKey) -> Self {
        assert!(T::DOMAIN.includes(definition), "the type cannot hold every valid value of the key");
        assert!(T::MAY_BE_UNSET || definition.default.is_some(), "a key without a default must be an Option");
        Self { definition, types: PhantomData }
    }

    /// Returns the value that the key has where nothing sets it.
    pub fn default_value(self) -> T {
        self.read(self.definition.default)
    }

    /// Parses text that may not have been validated. Returns `None` if it is not a `T`.
    pub fn parse(self, text: &str) -> Option<T> {
        T::parse(text)
    }

    /// Parses the key's effective value, which has passed [`ConfigKey::check`].
    pub(in crate::config) fn read(self, validated: Option<&str>) -> T {
        T::parse(validated.unwrap_or_default()).expect("the type of a key holds every valid value")
    }
}

impl<Scope> TypedKey<Scope, Duration> {
    /// Returns the same key, read as a number of milliseconds.
    pub const fn in_millis(self) -> TypedKey<Scope, u64> {
        TypedKey { definition: self.definition, types: PhantomData }
    }
}

impl<Scope, T: IntegerValue> TypedKey<Scope, T> {
    /// Returns the same key, read as the number that the user wrote. This lets one table hold times and counts.
    pub const fn as_number(self) -> TypedKey<Scope, i64> {
        TypedKey { definition: self.definition, types: PhantomData }
    }
}

// Derived implementations would require the same traits of `Scope` and `T`.
impl<Scope, T> Copy for TypedKey<Scope, T> {}

impl<Scope, T> Clone for TypedKey<Scope, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Scope, T> PartialEq for TypedKey<Scope, T> {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl<Scope, T> Eq for TypedKey<Scope, T> {}

impl<Scope, T> fmt::Debug for TypedKey<Scope, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl<Scope, T> fmt::Display for TypedKey<Scope, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The config values that a Rust type can hold.
#[derive(Clone, Copy, Debug)]
pub enum ValueDomain {
    /// `true` and `false`.
    Boolean,
    /// Integers of up to 32 bits.
    Int,
    /// Integers of up to 64 bits.
    Long,
    /// Integers that are not negative.
    Unsigned,
    /// The values of a key that ends in `.ms` and is not negative.
    Millis,
    /// Floating-point numbers.
    Double,
    /// Strings and lists. Kafka defines some lists, such as `listeners`, as strings.
    Text,
}

impl ValueDomain {
    /// Returns whether every valid value of `key` is in the domain.
    const fn includes(self, key: &ConfigKey) -> bool {
        match self {
            Self::Boolean => matches!(key.kind, ConfigType::Boolean),
            Self::Int => matches!(key.kind, ConfigType::Short | ConfigType::Int),
            Self::Long => matches!(key.kind, ConfigType::Short | ConfigType::Int | ConfigType::Long),
            Self::Unsigned => {
                let has_minimum = matches!(key.check, ConfigValidator::AtLeast(0..) | ConfigValidator::Between(0.., _));
                Self::Long.includes(key) && has_minimum
            }
            Self::Millis => Self::Unsigned.includes(key) && matches!(key.name.as_bytes(), [.., b'.', b'm', b's']),
            Self::Double => matches!(key.kind, ConfigType::Double),
            Self::Text => {
                matches!(key.kind, ConfigType::Text | ConfigType::List | ConfigType::Class | ConfigType::Password)
            }
        }
    }
}

/// A type as which a config key can be read.
pub trait ConfigValue: Sized {
    /// The values that the type can hold.
    const DOMAIN: ValueDomain;
    /// Whether the type suits a key without a default. Such a key is parsed as the empty string while it is unset.
    const MAY_BE_UNSET: bool = false;

    /// Parses a value. Returns `None` if it is outside [`Self::DOMAIN`].
    fn parse(text: &str) -> Option<Self>;
}

/// A [`ConfigValue`] that the user writes as an integer.
pub trait IntegerValue: ConfigValue {}

impl IntegerValue for i32 {}
impl IntegerValue for u64 {}
impl IntegerValue for usize {}
impl IntegerValue for Duration {}

impl ConfigValue for bool {
    const DOMAIN: ValueDomain = ValueDomain::Boolean;

    fn parse(text: &str) -> Option<Self> {
        parse_boolean(text)
    }
}

impl ConfigValue for i32 {
    const DOMAIN: ValueDomain = ValueDomain::Int;

    fn parse(text: &str) -> Option<Self> {
        parse_long(text)?.try_into().ok()
    }
}

impl ConfigValue for i64 {
    const DOMAIN: ValueDomain = ValueDomain::Long;

    fn parse(text: &str) -> Option<Self> {
        parse_long(text)
    }
}

impl ConfigValue for u64 {
    const DOMAIN: ValueDomain = ValueDomain::Unsigned;

    fn parse(text: &str) -> Option<Self> {
        parse_long(text)?.try_into().ok()
    }
}

impl ConfigValue for usize {
    const DOMAIN: ValueDomain = ValueDomain::Unsigned;

    fn parse(text: &str) -> Option<Self> {
        Some(u64::parse(text)?.try_into().unwrap_or(Self::MAX))
    }
}

impl ConfigValue for Duration {
    const DOMAIN: ValueDomain = ValueDomain::Millis;

    fn parse(text: &str) -> Option<Self> {
        u64::parse(text).map(Self::from_millis)
    }
}

impl ConfigValue for f64 {
    const DOMAIN: ValueDomain = ValueDomain::Double;

    fn parse(text: &str) -> Option<Self> {
        parse_double(text)
    }
}

impl ConfigValue for String {
    const DOMAIN: ValueDomain = ValueDomain::Text;
    const MAY_BE_UNSET: bool = true;

    fn parse(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }
}

impl ConfigValue for Vec<String> {
    const DOMAIN: ValueDomain = ValueDomain::Text;
    const MAY_BE_UNSET: bool = true;

    fn parse(text: &str) -> Option<Self> {
        Some(parse_list(text).map(str::to_owned).collect())
    }
}

impl<T: ConfigValue> ConfigValue for Option<T> {
    const DOMAIN: ValueDomain = T::DOMAIN;
    const MAY_BE_UNSET: bool = true;

    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() { Some(None) } else { T::parse(text).map(Some) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{broker_keys, topic_keys};

    #[test]
    fn domain_excludes_key_with_other_sign_unit_or_width() {
        let may_be_negative = topic_keys::RETENTION_MS.definition();
        assert!(ValueDomain::Long.includes(may_be_negative));
        assert!(!ValueDomain::Unsigned.includes(may_be_negative));
        assert!(!ValueDomain::Millis.includes(may_be_negative));

        let long_of_seconds = broker_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS.definition();
        assert!(ValueDomain::Unsigned.includes(long_of_seconds));
        assert!(!ValueDomain::Millis.includes(long_of_seconds));
        assert!(!ValueDomain::Int.includes(long_of_seconds));
    }

    #[test]
    fn key_in_milliseconds_is_read_as_duration_or_as_number() {
        let key = broker_keys::REPLICA_LAG_TIME_MAX_MS;
        assert_eq!(key.default_value(), Duration::from_secs(30));
        assert_eq!(key.in_millis().default_value(), 30_000);
        assert_eq!(key.parse(" 250 "), Some(Duration::from_millis(250)));
        assert_eq!(key.parse("-1"), None);
    }
}
