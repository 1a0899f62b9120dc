//! Pure. Validation and parsing of configuration values.
//!
//! The error for an invalid value has Kafka's wording (`ConfigException`, `ConfigDef.parseType`): the value, the key
//! and the reason. It never includes a password.

use super::keys::{self, ConfigKey, ConfigScope, ConfigType, ConfigValidator};

/// The reason why a configuration is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The value does not have the key's type, or is out of range.
    #[error("Invalid value {value} for configuration {key}: {reason}")]
    Invalid {
        /// The configuration key.
        key: String,
        /// The rejected value, or `[hidden]` if the key is sensitive.
        value: String,
        /// The constraint that the value violates.
        reason: String,
    },
    /// The key is not a known configuration key.
    #[error("Unknown {scope} config name: {key}{}", suggest(.suggestion))]
    Unknown {
        /// The scope in which the key was looked up.
        scope: ConfigScope,
        /// The key as the user spelled it.
        key: String,
        /// The most similar known key, if any.
        suggestion: Option<&'static str>,
    },
    /// The keys are read-only: changing them requires a restart.
    #[error("Cannot update these configs dynamically: [{}]", keys.join(", "))]
    ReadOnly {
        /// The keys that cannot be updated dynamically.
        keys: Vec<String>,
    },
    /// Two configuration values conflict with each other.
    #[error("{0}")]
    Conflict(String),
}

fn suggest(suggestion: &Option<&'static str>) -> String {
    suggestion.map_or_else(String::new, |name| format!(" (did you mean {name}?)"))
}

/// Looks up a configuration key by name.
///
/// # Errors
/// [`ConfigError::Unknown`], with the most similar name.
pub fn lookup_key(scope: ConfigScope, name: &str) -> Result<&'static ConfigKey, ConfigError> {
    keys::find(scope, name).ok_or_else(|| ConfigError::Unknown {
        scope,
        key: name.to_owned(),
        suggestion: keys::did_you_mean(scope, name),
    })
}

impl ConfigKey {
    /// Validates a value against the key's type and constraints.
    ///
    /// # Errors
    /// [`ConfigError::Invalid`], which names the key.
    pub fn check(&self, value: &str) -> Result<(), ConfigError> {
        self.validate(value).map_err(|reason| ConfigError::Invalid {
            key: self.name.to_owned(),
            value: if self.is_sensitive() { "[hidden]".to_owned() } else { value.to_owned() },
            reason,
        })
    }

    fn validate(&self, value: &str) -> Result<(), String> {
        let not_a_number = || format!("Not a number of type {}", self.kind.name());
        let number = match self.kind {
            ConfigType::Boolean => {
                parse_boolean(value).ok_or("Expected value to be either true or false")?;
                None
            }
            ConfigType::Int => Some(i64::from(value.trim().parse::<i32>().map_err(|_| not_a_number())?)),
            ConfigType::Short => Some(i64::from(value.trim().parse::<i16>().map_err(|_| not_a_number())?)),
            ConfigType::Long => Some(parse_long(value).ok_or_else(not_a_number)?),
            ConfigType::Double => {
                parse_double(value).ok_or_else(not_a_number)?;
                None
            }
            ConfigType::Text | ConfigType::List | ConfigType::Class | ConfigType::Password => None,
        };
        match (self.check, number) {
            (ConfigValidator::Any, _) => Ok(()),
            (ConfigValidator::AtLeast(min), Some(number)) => at_least(number, min),
            (ConfigValidator::Between(min, max), Some(number)) => between(number, min, max),
            (ConfigValidator::Level(min, max), Some(number)) if number != -1 => between(number, min, max),
            (ConfigValidator::Level(..), _) => Ok(()),
            (ConfigValidator::Ratio, _) => ratio(value),
            (ConfigValidator::OneOf(allowed), _) => one_of(value, allowed),
            (ConfigValidator::OneOfAnyCase(allowed), _) => one_of_any_case(value, allowed),
            (ConfigValidator::EachOf(allowed), _) => parse_list(value).try_for_each(|item| one_of(item, allowed)),
            (ConfigValidator::BuiltIn(names), _) => built_in(value, names),
            (ConfigValidator::Throttled, _) => throttled(value),
            (ConfigValidator::AtLeast(_) | ConfigValidator::Between(..), None) => {
                unreachable!("{} has a numeric range but is not an integer key", self.name)
            }
        }
    }
}

fn at_least(number: i64, min: i64) -> Result<(), String> {
    if number >= min { Ok(()) } else { Err(format!("Value must be at least {min}")) }
}

fn between(number: i64, min: i64, max: i64) -> Result<(), String> {
    at_least(number, min)?;
    if number <= max { Ok(()) } else { Err(format!("Value must be no more than {max}")) }
}

fn ratio(value: &str) -> Result<(), String> {
    match parse_double(value) {
        Some(ratio) if ratio < 0.0 => Err("Value must be at least 0".to_owned()),
        Some(ratio) if ratio <= 1.0 => Ok(()),
        Some(_) | None => Err("Value must be no more than 1".to_owned()),
    }
}

fn one_of(value: &str, allowed: &[&str]) -> Result<(), String> {
    if allowed.contains(&value) { Ok(()) } else { Err(format!("String must be one of: {}", allowed.join(", "))) }
}

fn one_of_any_case(value: &str, allowed: &[&str]) -> Result<(), String> {
    if allowed.iter().any(|allowed| value.eq_ignore_ascii_case(allowed)) {
        return Ok(());
    }
    Err(format!("String must be one of (case insensitive): {}", allowed.join(", ").to_uppercase()))
}

fn built_in(value: &str, names: &[&str]) -> Result<(), String> {
    if value.is_empty() || names.iter().any(|name| name.eq_ignore_ascii_case(value)) {
        return Ok(());
    }
    let alternatives = if names.is_empty() { String::new() } else { format!(", or write {}", names.join(" or ")) };
    Err(format!("gregor cannot load Java plug-ins: remove the key{alternatives}"))
}

fn throttled(value: &str) -> Result<(), String> {
    let number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let pair = |item: &str| item.split_once(':').is_some_and(|(partition, broker)| number(partition) && number(broker));
    if value.trim() == "*" || parse_list(value).all(pair) {
        Ok(())
    } else {
        Err("must be the literal '*' or a list of replicas in the following format: \
             [partitionId]:[brokerId],[partitionId]:[brokerId],..."
            .to_owned())
    }
}

/// Parses `true` or `false`, ignoring case and surrounding whitespace.
pub fn parse_boolean(value: &str) -> Option<bool> {
    let value = value.trim();
    if value.eq_ignore_ascii_case("true") {
        Some(true)
    } else if value.eq_ignore_ascii_case("false") {
        Some(false)
    } else {
        None
    }
}

/// Parses a 64-bit integer, ignoring surrounding whitespace.
pub fn parse_long(value: &str) -> Option<i64> {
    value.trim().parse().ok()
}

/// Parses a finite floating-point number, ignoring surrounding whitespace.
pub fn parse_double(value: &str) -> Option<f64> {
    value.trim().parse().ok().filter(|number: &f64| number.is_finite())
}

/// Parses a comma-separated list. Items are trimmed, and empty items are skipped.
pub fn parse_list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests;
