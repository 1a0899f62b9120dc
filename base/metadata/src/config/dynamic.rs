//! Pure. Dynamic broker configuration: the keys that can be updated without a restart, and validation of updates.
//!
//! Keys that are dynamic in Kafka but that gregor reads only at startup (such as `listeners`) are read-only here,
//! because an accepted update would not take effect. A key that has no effect at startup either can be updated wherever
//! Kafka allows that, and so can an unknown one, which in Kafka may belong to a plug-in.

use super::keys::{self, ConfigKey, ConfigScope, KeyTreatment};
use super::values::ConfigError;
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
    "gregor.remote.log.copy.disable",
    "gregor.remote.log.write.without.store.enable",
    "gregor.remote.storage.id",
    "group.consumer.assignment.interval.ms",
    "group.consumer.assignor.offload.enable",
    "group.coordinator.cached.buffer.max.bytes",
    "group.share.assignment.interval.ms",
    "group.share.assignor.offload.enable",
    "group.streams.assignment.interval.ms",
    "group.streams.assignor.offload.enable",
    "leader.replication.throttled.rate",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.io.buffer.load.factor",
    "log.cleaner.io.buffer.size",
    "log.cleaner.io.max.bytes.per.second",
    "log.cleaner.threads",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "metric.reporters",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
    "producer.id.expiration.ms",
    "remote.fetch.max.wait.ms",
    "remote.list.offsets.request.timeout.ms",
    "remote.log.index.file.cache.total.size.bytes",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.fetch.max.bytes.per.second",
    "remote.log.manager.follower.thread.pool.size",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "share.coordinator.cached.buffer.max.bytes",
    "transaction.partition.verification.enable",
];

/// The keys without an effect that Kafka can update only for a single broker (`DynamicBrokerConfig.PerBrokerConfigs`).
const PER_BROKER_KEYS: &[&str] = &[
    "sasl.kerberos.kinit.cmd",
    "sasl.kerberos.min.time.before.relogin",
    "sasl.kerberos.principal.to.local.rules",
    "sasl.kerberos.service.name",
    "sasl.kerberos.ticket.renew.jitter",
    "sasl.kerberos.ticket.renew.window.factor",
    "sasl.login.refresh.buffer.seconds",
    "sasl.login.refresh.min.period.seconds",
    "sasl.login.refresh.window.factor",
    "sasl.login.refresh.window.jitter",
    "ssl.engine.factory.class",
    "ssl.keymanager.algorithm",
    "ssl.protocol",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
];

/// The keys that can be updated for one listener of all brokers (`DynamicBrokerConfig.ClusterLevelListenerConfigs`).
const CLUSTER_WIDE_LISTENER_KEYS: &[&str] = &["max.connection.creation.rate", "max.connections", "num.network.threads"];

/// Returns whether this broker key can be updated without a restart. As in Kafka, only the first synonym of a topic key
/// is dynamic: `log.retention.ms`, but not `log.retention.hours`.
pub fn is_dynamic(key: &ConfigKey) -> bool {
    let first = |topic_key| keys::synonyms(topic_key).first().is_some_and(|synonym| synonym.name == key.name);
    keys::topic_keys_for(key.name).any(first)
        || OTHER_DYNAMIC_KEYS.contains(&key.name)
        || PER_BROKER_KEYS.contains(&key.name)
}

/// Returns whether a change of the broker config `name`, which may have a listener's prefix, requires a restart.
pub(super) fn is_read_only(name: &str) -> bool {
    let Some(key) = keys::find_for_listener(name) else {
        return keys::find(ConfigScope::Broker, name).is_some_and(|key| !is_dynamic(key));
    };
    // A listener reads its keys only with a prefix in lower case.
    let is_limit = CLUSTER_WIDE_LISTENER_KEYS.contains(&key.name) && name == name.to_lowercase();
    key.treatment == KeyTreatment::Honoured && !is_limit && !is_listener_store(name)
}

/// Returns whether `name` can be set for a single broker, but not as the default of all brokers.
pub fn is_per_broker(name: &str) -> bool {
    match keys::find_for_listener(name) {
        Some(key) => !CLUSTER_WIDE_LISTENER_KEYS.contains(&key.name),
        None => PER_BROKER_KEYS.contains(&name),
    }
}

/// Returns whether `name` sets the key store or the trust store of one listener, which is dynamic for a single broker.
pub fn is_listener_store(name: &str) -> bool {
    let key = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    key.is_some_and(|(listener, key)| RELOADABLE_KEYS.contains(&key) && listener == listener.to_lowercase())
}

/// Validates a dynamic per-broker or cluster-wide configuration (`DynamicBrokerConfig.validateConfigs`).
///
/// # Errors
/// If a key is read-only, or the value of a known key is invalid.
pub fn validate(configs: &SortedMap<String, String>) -> Result<(), ConfigError> {
    let read_only: Vec<String> = configs.keys().filter(|name| is_read_only(name)).cloned().collect();
    if !read_only.is_empty() {
        return Err(ConfigError::ReadOnly { keys: read_only });
    }
    for (name, value) in configs {
        if let Some(key) = keys::find(ConfigScope::Broker, name).or_else(|| keys::find_for_listener(name)) {
            key.check(value)?;
        }
    }
    Ok(())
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
            validation_result("key.of.a.plugin", "7"),
            validation_result("num.io.threads", "16"),
            validation_result("leader.replication.throttled.rate", "-1"),
        ];
        insta::assert_snapshot!(results.join("\n"), @"
        taken
        Cannot update these configs dynamically: [log.retention.hours]
        Invalid value many for configuration message.max.bytes: Not a number of type INT
        Cannot update these configs dynamically: [node.id]
        taken
        taken
        Invalid value -1 for configuration leader.replication.throttled.rate: Value must be at least 0
        ");
    }

    #[test]
    fn dynamic_keys_are_all_broker_keys() {
        for name in OTHER_DYNAMIC_KEYS.iter().chain(CLUSTER_WIDE_LISTENER_KEYS) {
            assert!(keys::find(ConfigScope::Broker, name).is_some(), "{name}");
        }
        for name in PER_BROKER_KEYS {
            let treatment = keys::find(ConfigScope::Broker, name).map(|key| key.treatment);
            assert_eq!(treatment, Some(KeyTreatment::Ignored), "{name}");
        }
    }

    #[test]
    fn update_is_accepted_only_if_it_takes_effect_or_key_has_none() {
        // The name and a value, whether the update is accepted, and whether it needs a broker id.
        for (name, value, is_accepted, needs_broker) in [
            ("max.connections", "5", true, false),
            ("listener.name.a.max.connections", "5", true, false),
            ("listener.name.a.max.connection.creation.rate", "5", true, false),
            ("listener.name.A.max.connections", "5", false, false),
            ("listener.name.a.max.connections", "-1", false, false),
            ("sasl.kerberos.min.time.before.relogin", "58000", true, true),
            ("listener.name.a.ssl.protocol", "TLSv1.2", true, true),
            ("listener.name.a.ssl.client.auth", "none", false, true),
            ("ssl.engine.factory.class", "com.example.Factory", false, true),
            ("remote.fetch.max.wait.ms", "5", true, false),
            ("request.timeout.ms", "5", false, false),
        ] {
            assert_eq!(validation_result(name, value) == "taken", is_accepted, "{name}={value}");
            assert_eq!(is_per_broker(name), needs_broker, "{name}");
        }
    }
}
