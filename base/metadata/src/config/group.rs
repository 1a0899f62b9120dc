//! Pure. Validates the dynamic configuration of a group (KIP-848), and resolves a consumer group's assignment interval.

use super::effective::{ConfigLayers, broker_value};
use super::keys::{ConfigScope, GROUP_SESSIONS};
use super::share::{self, BoundedKey, ShareOffsetReset};
use super::values::{ConfigError, lookup_key};
use super::{BrokerKey, GroupKey, Properties, broker_keys, group_keys, streams};
use crate::image::Image;
use collections::SortedMap;
use std::time::Duration;

/// A group key with the broker keys that set its minimum, if any, and its maximum.
type Limit = (GroupKey<i64>, Option<BrokerKey<i64>>, BrokerKey<i64>);

/// The bounds of group configs (`GroupConfig.validateValues`). `config/share.rs` and `config/streams.rs` have more.
const LIMITS: &[Limit] = &[
    (
        group_keys::CONSUMER_HEARTBEAT_INTERVAL_MS.as_number(),
        Some(broker_keys::GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS.as_number()),
        broker_keys::GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS.as_number(),
    ),
    (
        group_keys::CONSUMER_SESSION_TIMEOUT_MS.as_number(),
        Some(broker_keys::GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS.as_number()),
        broker_keys::GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS.as_number(),
    ),
    (
        group_keys::STREAMS_NUM_STANDBY_REPLICAS.as_number(),
        None,
        broker_keys::GROUP_STREAMS_MAX_STANDBY_REPLICAS.as_number(),
    ),
    (
        group_keys::STREAMS_NUM_WARMUP_REPLICAS.as_number(),
        None,
        broker_keys::GROUP_STREAMS_MAX_WARMUP_REPLICAS.as_number(),
    ),
];

/// The assignment interval of a consumer group (KIP-1263).
pub(super) const CONSUMER_ASSIGNMENT_INTERVAL: BoundedKey = BoundedKey {
    key: group_keys::CONSUMER_ASSIGNMENT_INTERVAL_MS.as_number(),
    default: broker_keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS.as_number(),
    min: broker_keys::GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS.as_number(),
    max: broker_keys::GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS.as_number(),
};

/// Returns the assignment interval of the consumer groups that do not override it. A dynamic broker config can change it.
pub fn default_assignment_interval(image: &Image, properties: &Properties) -> Duration {
    let layers = ConfigLayers::for_broker(image, properties, properties.node_id());
    Duration::from_millis(broker_value(&layers, CONSUMER_ASSIGNMENT_INTERVAL.default).unsigned_abs())
}

/// Validates the complete configuration of a group against the limits in a node's static configuration
/// (`GroupConfig.validate`).
///
/// # Errors
/// If a key is unknown, a value is invalid or outside the node's limits, or the session timeout is not greater than the
/// heartbeat interval. The error code is always `INVALID_CONFIG`.
pub fn validate(configs: &SortedMap<String, String>, properties: &Properties) -> Result<(), ConfigError> {
    configs.iter().try_for_each(|(name, value)| lookup_key(ConfigScope::Group, name)?.check(value))?;
    if let Some(value) = configs.get(group_keys::SHARE_AUTO_OFFSET_RESET.name()) {
        check_auto_offset_reset(value)?;
    }
    check_bounds(configs, properties)?;
    check_streams_keys(configs, properties)?;

    let key = group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME;
    if configs.get(key.name()).is_some_and(|topic| topic.trim().starts_with("__")) {
        return Err(ConfigError::Conflict(format!("{key}: DLQ topic name must not start with '__'")));
    }
    check_sessions(configs, properties)
}

fn overridden(configs: &SortedMap<String, String>, key: GroupKey<i64>) -> Option<i64> {
    key.parse(configs.get(key.name())?)
}

/// Checks that each numeric override is within the node's limits.
fn check_bounds(configs: &SortedMap<String, String>, properties: &Properties) -> Result<(), ConfigError> {
    let bounded_keys = share::BOUNDED.into_iter().chain(streams::BOUNDED).chain([CONSUMER_ASSIGNMENT_INTERVAL]);
    let more_limits = bounded_keys.map(|bounded| (bounded.key, Some(bounded.min), bounded.max));
    for (key, min, max) in LIMITS.iter().copied().chain(more_limits) {
        let Some(value) = overridden(configs, key) else { continue };
        let highest = properties.value(max);
        let crossed = match min {
            Some(min) if value < properties.value(min) => min,
            _ if value > highest => max,
            _ => continue,
        };

        let bounds = match min {
            Some(min) => format!("in the range {} to {highest} inclusive", properties.value(min)),
            None => format!("less than or equal to {highest}"),
        };
        return Err(ConfigError::Conflict(format!("{key} must be {bounds}. The nodes' {crossed} sets this limit.")));
    }
    Ok(())
}

fn check_streams_keys(configs: &SortedMap<String, String>, properties: &Properties) -> Result<(), ConfigError> {
    let interval = group_keys::STREAMS_TASK_OFFSET_INTERVAL_MS.as_number();
    let min = properties.value(broker_keys::GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS.as_number());
    if overridden(configs, interval).is_some_and(|value| value < min) {
        return Err(ConfigError::Conflict(format!("{interval} must be greater than or equal to {min}")));
    }

    let key = group_keys::STREAMS_RACK_AWARE_ASSIGNMENT_TAGS;
    let tags = configs.get(key.name()).and_then(|value| key.parse(value)).unwrap_or_default();
    streams::check_tags(key.name(), &tags).map_err(ConfigError::Conflict)
}

/// Checks that the overrides leave each session timeout longer than its heartbeat interval.
fn check_sessions(configs: &SortedMap<String, String>, properties: &Properties) -> Result<(), ConfigError> {
    for &[(session, session_default), (heartbeat, heartbeat_default)] in GROUP_SESSIONS {
        let is_set = configs.contains_key(session.name()) || configs.contains_key(heartbeat.name());
        let session_ms = overridden(configs, session).unwrap_or_else(|| properties.value(session_default));
        let heartbeat_ms = overridden(configs, heartbeat).unwrap_or_else(|| properties.value(heartbeat_default));
        if is_set && session_ms <= heartbeat_ms {
            return Err(ConfigError::Conflict(format!("{session} must be greater than {heartbeat}")));
        }
    }
    Ok(())
}

/// Validates `share.auto.offset.reset` (`ShareGroupAutoOffsetResetStrategy.Validator`).
fn check_auto_offset_reset(value: &str) -> Result<(), ConfigError> {
    if ShareOffsetReset::parse(value).is_some() {
        return Ok(());
    }
    let key = group_keys::SHARE_AUTO_OFFSET_RESET;
    let reason = format!(
        "Invalid value `{value}` for configuration {key}. The value must be either 'earliest', 'latest' or of \
         the format 'by_duration:<PnDTnHnMn.nS>'."
    );
    Err(ConfigError::Invalid { key: key.to_string(), value: value.to_owned(), reason })
}

/// Returns the name by which members select an entry of `group.consumer.assignors`, which may be a class of Kafka's.
pub fn assignor_name(entry: &str) -> String {
    let class = entry.rsplit_once('.').map_or(entry, |(_, class)| class);
    class.trim_end_matches("Assignor").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::keys;

    fn error(properties: &Properties, name: &str, value: &str) -> String {
        let configs = SortedMap::from([(name.to_owned(), value.to_owned())]);
        validate(&configs, properties).err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn validation_accepts_default_of_every_key() {
        for key in keys::all(ConfigScope::Group) {
            assert_eq!(error(&Properties::new(), key.name, key.default.expect("every group key has a default")), "");
        }
    }

    #[test]
    fn validation_rejects_short_task_offset_interval_and_repeated_tag() {
        let defaults = Properties::new();
        assert_eq!(error(&defaults, "streams.task.offset.interval.ms", "15000"), "");
        assert!(error(&defaults, "streams.task.offset.interval.ms", "14999").ends_with("or equal to 15000"));
        assert_eq!(error(&defaults, "streams.rack.aware.assignment.tags", "zone, rack"), "");
        assert!(error(&defaults, "streams.rack.aware.assignment.tags", "zone, zone").contains("duplicate tag keys"));
    }

    #[test]
    fn validation_rejects_timeout_outside_node_limits() {
        let name = "consumer.session.timeout.ms";
        let defaults = Properties::new();
        assert_eq!(
            error(&defaults, name, "44999"),
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive. The nodes' \
             group.consumer.min.session.timeout.ms sets this limit."
        );
        assert_eq!(
            error(&defaults, name, "60001"),
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive. The nodes' \
             group.consumer.max.session.timeout.ms sets this limit."
        );
        let lower = defaults.with("group.consumer.min.session.timeout.ms", "1000").expect("a valid value");
        assert_eq!(error(&lower, name, "5001"), "");
        assert_eq!(
            error(&lower, name, "5000"),
            "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms"
        );
    }

    #[test]
    fn auto_offset_reset_accepts_only_iso_8601_durations() {
        let is_valid = |duration: &str| check_auto_offset_reset(&format!("by_duration:{duration}")).is_ok();
        for valid in ["P1D", "PT1H", "p2dt3h4m5.5s", "PT0S"] {
            assert!(is_valid(valid), "{valid}");
        }
        for invalid in ["", "P", "PT", "P1DT", "1H", "P1H", "PT1M1H", "PT1.5H", "-PT1H", "PTS"] {
            assert!(!is_valid(invalid), "{invalid}");
        }
    }
}
