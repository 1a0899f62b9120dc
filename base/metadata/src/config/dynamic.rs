//! Pure. Dynamic broker configuration: the keys that can be updated without a restart, and validation of updates.
//!
//! Keys that are dynamic in Kafka but that gregor reads only at startup (such as `listeners`) are read-only here,
//! because an accepted update would not take effect.

use super::keys::{self, ConfigKey, ConfigScope};
use super::values::{ConfigError, lookup_key};
use collections::SortedMap;
use protocol::security::RELOADABLE_KEYS;

/// The dynamic broker keys other than topic defaults. Kafka can update them at runtime
/// (`DynamicBrokerConfig.AllDynamicConfigs`), and in gregor they take effect immediately or have no effect at all.
const OTHER_DYNAMIC_KEYS: &[&str] = &[
    "background.threads",
    "cordoned.log.dirs",
    "errors.deadletterqueue.auto.create.topics.enable",
    "errors.deadletterqueue.topic.name.prefix",
    "follower.replication.throttled.rate",
    "gregor.producer.ids.max",
    "group.share.assignment.interval.ms",
    "group.streams.assignment.interval.ms",
    "leader.replication.throttled.rate",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.io.buffer.load.factor",
    "log.cleaner.io.buffer.size",
    "log.cleaner.io.max.bytes.per.second",
    "log.cleaner.threads",
    "max.connection.creation.rate",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "metric.reporters",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "producer.id.expiration.ms",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.fetch.max.bytes.per.second",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "transaction.partition.verification.enable",
];

/// Returns whether this broker key can be updated without a restart. As in Kafka, only the first synonym of a topic key
/// is dynamic: `log.retention.ms`, but not `log.retention.hours`.
pub fn is_dynamic(key: &ConfigKey) -> bool {
    let first = |topic_key| keys::synonyms(topic_key).first().is_some_and(|synonym| synonym.name == key.name);
    keys::topic_keys_for(key.name).any(first) || OTHER_DYNAMIC_KEYS.contains(&key.name)
}

/// Returns whether `name` sets the key store or the trust store of one listener, which is dynamic for a single broker.
pub fn is_listener_store(name: &str) -> bool {
    let key = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    key.is_some_and(|(listener, key)| RELOADABLE_KEYS.contains(&key) && listener == listener.to_lowercase())
}

/// Validates a dynamic per-broker or cluster-wide configuration (`DynamicBrokerConfig.validateConfigs`).
///
/// # Errors
/// If a key is read-only or unknown, or a value is invalid. Kafka accepts unknown keys, but in gregor they can only be
/// mistakes.
pub fn validate(configs: &SortedMap<String, String>) -> Result<(), ConfigError> {
    let is_read_only = |name: &&String| match keys::find_for_listener(name) {
        Some(_) => !is_listener_store(name),
        None => keys::find(ConfigScope::Broker, name).is_some_and(|key| !is_dynamic(key)),
    };
    let read_only: Vec<String> = configs.keys().filter(is_read_only).cloned().collect();
    if !read_only.is_empty() {
        return Err(ConfigError::ReadOnly { keys: read_only });
    }
    let key = |name: &str| keys::find_for_listener(name).map_or_else(|| lookup_key(ConfigScope::Broker, name), Ok);
    configs.iter().try_for_each(|(name, value)| key(name)?.check(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validation_result(name: &str, value: &str) -> String {
        let configs = SortedMap::from([(name.to_owned(), value.to_owned())]);
        validate(&configs).err().map_or_else(|| "taken".to_owned(), |error| error.to_string())
    }

    #[test]
    fn validation_accepts_only_valid_dynamic_configs() {
        let results = [
            validation_result("log.retention.ms", "1000"),
            validation_result("log.retention.hours", "1"),
            validation_result("message.max.bytes", "many"),
            validation_result("node.id", "7"),
            validation_result("log.retenton.ms", "7"),
            validation_result("num.io.threads", "16"),
            validation_result("leader.replication.throttled.rate", "-1"),
        ];
        insta::assert_snapshot!(results.join("\n"), @"
        taken
        Cannot update these configs dynamically: Set(log.retention.hours)
        Invalid value many for configuration message.max.bytes: Not a number of type INT
        Cannot update these configs dynamically: Set(node.id)
        Unknown broker config name: log.retenton.ms (did you mean log.retention.ms?)
        taken
        Invalid value -1 for configuration leader.replication.throttled.rate: Value must be at least 0
        ");
    }

    #[test]
    fn dynamic_keys_are_all_broker_keys() {
        for name in OTHER_DYNAMIC_KEYS {
            assert!(keys::find(ConfigScope::Broker, name).is_some(), "{name}");
        }
    }
}
