//! Pure. The value of a configuration key, written as the console shows it: `7 days`, `1.5 GiB` or `no limit`.
//!
//! The name of a key says its unit, for Apache Kafka's keys too. A value that a broker accepts is never changed.

use crate::text::parse_bytes;
use metadata::config::{
    duration,
    keys::{self, ConfigScope, ConfigType},
    values::parse_double,
};

#[derive(Clone, Copy)]
enum Unit {
    /// A unit of time, by its name and its milliseconds.
    Time(&'static str, u128),
    Bytes,
    None,
}

impl Unit {
    fn of(key: &str) -> Self {
        match key.rsplit('.').next() {
            Some("ms") => Self::Time("milliseconds", 1),
            Some("seconds") => Self::Time("seconds", 1_000),
            Some("minutes") => Self::Time("minutes", 60_000),
            Some("hours") => Self::Time("hours", 3_600_000),
            Some("bytes") => Self::Bytes,
            _ if key.ends_with(".bytes.per.second") || key.ends_with(".throttled.rate") => Self::Bytes,
            _ => Self::None,
        }
    }

    fn parse(self, text: &str) -> Option<i128> {
        match self {
            Self::Time(_, length) => {
                let millis = duration::parse(text).ok()?.as_millis();
                millis.is_multiple_of(length).then_some((millis / length).try_into().ok()?)
            }
            Self::Bytes => parse_bytes(text.strip_suffix("/s").unwrap_or(text)).map(i128::from),
            Self::None => None,
        }
    }

    fn advice(self) -> String {
        match self {
            Self::Time(name, _) => format!("write a whole number of {name}, or a duration such as 12h or 7 days"),
            Self::Bytes => "write a number of bytes, or a size such as 500MB or 1.5 GiB".to_owned(),
            Self::None => "write a whole number".to_owned(),
        }
    }
}

/// Returns the text to send to a broker as the value of `key`.
///
/// # Errors
/// The key takes a number, and the text is none that it can hold. The message says what to write.
pub fn parse(key: &str, text: &str) -> Result<String, String> {
    let invalid = |advice: &str| format!("invalid value '{text}' for {key}: {advice}");
    let scopes = [ConfigScope::Topic, ConfigScope::Broker, ConfigScope::Group];
    let kind = scopes.into_iter().find_map(|scope| keys::find(scope, key)).map(|known| known.kind);
    let most = match kind {
        Some(ConfigType::Short) => i64::from(i16::MAX),
        Some(ConfigType::Int) => i64::from(i32::MAX),
        // Another broker may have keys of its own.
        Some(ConfigType::Long) | None => i64::MAX,
        Some(ConfigType::Double) if parse_double(text).is_none() => return Err(invalid("write a number such as 0.5")),
        Some(_) => return Ok(text.to_owned()),
    };

    let unit = Unit::of(key);
    let whole = text.parse::<i128>().ok();
    let number = whole.or_else(|| match text.replace('\u{a0}', " ").as_str() {
        "no limit" if key.contains("retention.") && !key.contains("delete.retention.") => Some(-1),
        "no limit" if kind.is_some() => Some(most.into()),
        "as retention.ms" | "as retention.bytes" if key.contains("local.retention.") => Some(-2),
        words => unit.parse(words),
    });
    match number {
        None if kind.is_none() => Ok(text.to_owned()),
        None => Err(invalid(&unit.advice())),
        Some(number) if kind.is_some() && number.abs() > i128::from(most) + i128::from(number < 0) => {
            Err(invalid(&format!("write at most {most}")))
        }
        Some(_) if whole.is_some() => Ok(text.to_owned()),
        Some(number) => Ok(number.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_converted_to_unit_of_its_key() {
        for (key, text, expected) in [
            ("retention.ms", "7 days", "604800000"),
            ("segment.ms", "1 day 12 hours", "129600000"),
            ("log.retention.hours", "1w", "168"),
            ("segment.bytes", "1.0\u{a0}GiB", "1073741824"),
            ("retention.bytes", "500MB", "500000000"),
            ("retention.ms", "no limit", "-1"),
            ("flush.messages", "no limit", "9223372036854775807"),
            ("local.retention.ms", "as retention.ms", "-2"),
            ("vendor.upload.ms", "2s", "2000"),
        ] {
            assert_eq!(parse(key, text).as_deref(), Ok(expected), "{key}");
        }
    }

    #[test]
    fn value_that_a_broker_may_accept_stays() {
        for (key, text) in [
            ("retention.ms", "-1"),
            ("leader.replication.throttled.rate", "0100"),
            ("cleanup.policy", "compact,delete"),
            ("min.cleanable.dirty.ratio", "0.5"),
            ("vendor.upload.ms", "auto"),
            ("vendor.mode", "no limit"),
        ] {
            assert_eq!(parse(key, text).as_deref(), Ok(text), "{key}");
        }
    }

    #[test]
    fn error_says_what_to_write() {
        for (key, text, advice) in [
            ("retention.ms", "soon", "write a whole number of milliseconds, or a duration such as"),
            ("log.retention.hours", "90m", "write a whole number of hours"),
            ("retention.bytes", "1,5 GB", "write a number of bytes"),
            ("max.message.bytes", "4GiB", "write at most 2147483647"),
            ("min.insync.replicas", "two", "write a whole number"),
            ("min.cleanable.dirty.ratio", "half", "write a number"),
        ] {
            let message = parse(key, text).unwrap_err();
            assert!(message.starts_with(&format!("invalid value '{text}' for {key}: {advice}")), "{message}");
        }
    }
}
