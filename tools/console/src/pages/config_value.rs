//! Pure. The value of a configuration key, and beside it what a number of milliseconds or bytes amounts to.

use super::format::{self, counted};
use maud::{Html, html};

/// The name of each unit of time, and its milliseconds.
const TIME_UNITS: [(&str, i64); 4] = [("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1_000)];

pub(super) fn config_value(key: &str, value: &str) -> Html {
    html! { code { (value) } @if let Some(text) = meaning(key, value) { " " span.muted.meaning { (text) } } }
}

/// The name of a key says its unit, for Apache Kafka's keys too.
fn meaning(key: &str, value: &str) -> Option<String> {
    let number: i64 = value.parse().ok()?;
    let unit = key.rsplit('.').next()?;
    match (number, unit) {
        (i64::MAX, _) => Some("no limit".to_owned()),
        (-1, "ms" | "minutes" | "hours" | "bytes") if key.contains("retention.") => Some("no limit".to_owned()),
        (-2, _) if key.contains("local.retention.") => Some(format!("as retention.{unit}")),
        (1_000.., "ms") => duration(number),
        (60.., "seconds") => duration(number.checked_mul(1_000)?),
        (60.., "minutes") => duration(number.checked_mul(60_000)?),
        (24.., "hours") => duration(number.checked_mul(3_600_000)?),
        (1_024.., "bytes") => Some(format::bytes(number.unsigned_abs())),
        (1_024.., _) if key.ends_with(".bytes.per.second") => Some(format::bytes(number.unsigned_abs()) + "/s"),
        _ => None,
    }
}

/// Returns a time in its two largest units, and says if that drops a remainder.
fn duration(ms: i64) -> Option<String> {
    let mut parts = Vec::new();
    let mut rest = ms;
    for (unit, length) in TIME_UNITS {
        if rest >= length && parts.len() < 2 {
            parts.push(counted(usize::try_from(rest / length).ok()?, unit));
            rest %= length;
        }
    }
    let qualifier = if rest > 0 { "over " } else { "" };
    Some(format!("{qualifier}{}", parts.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_is_explained_by_unit_of_its_key() {
        for (key, value, expected) in [
            ("retention.ms", "604800000", Some("7 days")),
            ("segment.ms", "129600000", Some("1 day 12 hours")),
            ("flush.ms", "1500", Some("over 1 second")),
            ("log.retention.hours", "168", Some("7 days")),
            ("segment.bytes", "1073741824", Some("1.0\u{a0}GiB")),
            ("retention.bytes", "-1", Some("no limit")),
            ("flush.messages", "9223372036854775807", Some("no limit")),
            ("local.retention.ms", "-2", Some("as retention.ms")),
            ("socket.send.buffer.bytes", "-1", None),
            ("segment.jitter.ms", "0", None),
            ("log.roll.hours", "9223372036854775806", None),
            ("cleanup.policy", "delete", None),
        ] {
            assert_eq!(meaning(key, value).as_deref(), expected, "{key}");
        }
    }
}
