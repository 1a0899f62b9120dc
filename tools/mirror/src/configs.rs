//! Pure. Which configs of the source a mirror gets.

use crate::{MirrorOptions, MirrorPurpose};
use client::admin::ConfigEntry;
use collections::SortedMap;
use metadata::config::{ConfigSource, keys::ConfigScope, mirror, retention::Retention, topic_keys, values::lookup_key};

/// All configs of a topic, as DescribeConfigs returns them.
pub(crate) type DescribedConfigs = SortedMap<String, ConfigEntry>;

/// These are copied even if the topic inherits them from its brokers. With the target's defaults, the mirror could lose
/// records that the source keeps, or reject the source's producers.
const ALWAYS_COPIED: [&str; 7] = [
    topic_keys::CLEANUP_POLICY.name(),
    topic_keys::DELETE_RETENTION_MS.name(),
    topic_keys::MAX_MESSAGE_BYTES.name(),
    topic_keys::MESSAGE_TIMESTAMP_TYPE.name(),
    topic_keys::MIN_COMPACTION_LAG_MS.name(),
    topic_keys::RETENTION_BYTES.name(),
    topic_keys::RETENTION_MS.name(),
];

/// The beginnings of the keys that depend on the source's brokers: its throttles and tiered storage.
const OF_CLUSTER: [&str; 4] = ["leader.replication.", "follower.replication.", "remote.", "local."];

const MIN_ISR: &str = topic_keys::MIN_INSYNC_REPLICAS.name();

/// The configs for the mirror of a topic.
#[derive(Debug, Default)]
pub(crate) struct ConfigPlan {
    pub copied: SortedMap<String, String>,
    /// What the source's topic sets and the mirror does not, as `KEY=VALUE`.
    pub left_out: Vec<String>,
    /// What the source's brokers set for all their topics and the mirror does not, as `KEY=VALUE`.
    pub not_inherited: Vec<String>,
}

impl ConfigPlan {
    pub fn new(source: &DescribedConfigs, options: &MirrorOptions) -> Self {
        let mut plan = Self { copied: options.configs.clone(), ..Self::default() };
        if options.purpose == MirrorPurpose::OneTimeCopy {
            for key in [topic_keys::RETENTION_MS, topic_keys::RETENTION_BYTES] {
                plan.copied.entry(key.name().to_owned()).or_insert_with(|| "-1".to_owned());
            }
        }

        for (key, entry) in source {
            let Some(value) = &entry.value else { continue };
            if key == mirror::KEY || plan.copied.get(key) == Some(value) {
                continue;
            }
            // An inherited minimum of 1 guarantees nothing, and must not replace a higher one of the target.
            let is_guarantee = key == MIN_ISR && value != "1";
            let is_own = entry.source == ConfigSource::DynamicTopic.code();
            let is_wanted = is_own || is_guarantee || ALWAYS_COPIED.contains(&key.as_str());
            if !is_wanted {
                if entry.source != ConfigSource::Default.code() {
                    plan.not_inherited.push(format!("{key}={value}"));
                }
                continue;
            }

            let is_valid = lookup_key(ConfigScope::Topic, key).is_ok_and(|known| known.check(value).is_ok());
            let is_overridden = plan.copied.contains_key(key);
            if is_valid && !is_overridden && !OF_CLUSTER.iter().any(|start| key.starts_with(*start)) {
                plan.copied.insert(key.clone(), value.clone());
            } else {
                plan.left_out.push(format!("{key}={value}"));
            }
        }
        plan
    }

    /// Returns the `min.insync.replicas` that the mirror gets, if it gets one.
    pub fn min_isr(&self) -> Option<i16> {
        self.copied.get(MIN_ISR)?.parse().ok()
    }

    /// Returns the planned `min.insync.replicas` if an existing mirror inherits a lower one. A value on the mirror itself
    /// is the user's choice.
    pub fn min_isr_lost_in(&self, target: &DescribedConfigs) -> Option<i16> {
        let entry = target.get(MIN_ISR).filter(|entry| entry.source != ConfigSource::DynamicTopic.code())?;
        let inherited: i16 = entry.value.as_ref()?.parse().ok()?;
        self.min_isr().filter(|planned| inherited < *planned)
    }

    /// Returns the planned configs that an existing mirror does not have, as `KEY=VALUE`.
    pub fn missing_in(&self, target: &DescribedConfigs) -> Vec<String> {
        let missing = self.copied.iter().filter(|(key, wanted)| value(target, key) != Some(wanted.as_str()));
        missing.map(|(key, wanted)| format!("{key}={wanted}")).collect()
    }
}

pub(crate) fn value<'a>(configs: &'a DescribedConfigs, key: &str) -> Option<&'a str> {
    configs.get(key)?.value.as_deref()
}

/// Returns `delete.retention.ms` if the topic is compacted.
pub(crate) fn tombstone_lifetime_ms(configs: &DescribedConfigs) -> Option<i64> {
    if !value(configs, topic_keys::CLEANUP_POLICY.name())?.contains("compact") {
        return None;
    }
    value(configs, topic_keys::DELETE_RETENTION_MS.name())?.parse().ok()
}

/// Returns the config by which a mirror compacts records that its source keeps, if there is one.
pub(crate) fn compacts_more(mirror: &DescribedConfigs, source: &DescribedConfigs) -> Option<&'static str> {
    let policy = topic_keys::CLEANUP_POLICY.name();
    let compacts = |configs| value(configs, policy).is_some_and(|policy| policy.contains("compact"));
    if !compacts(mirror) {
        return None;
    }
    if !compacts(source) {
        return Some(policy);
    }
    let millis = |configs, key| value(configs, key)?.parse::<i64>().ok();
    let delays = [topic_keys::MIN_COMPACTION_LAG_MS.name(), topic_keys::DELETE_RETENTION_MS.name()];
    delays.into_iter().find(|key| millis(mirror, key) < millis(source, key))
}

pub(crate) fn retention(configs: &DescribedConfigs) -> Retention {
    Retention::of(|key| value(configs, key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NamePatterns;

    fn described(entries: &[(&str, &str, ConfigSource)]) -> DescribedConfigs {
        let mut described = DescribedConfigs::new();
        for &(key, value, source) in entries {
            let entry = ConfigEntry {
                value: Some(value.to_owned()),
                source: source.code(),
                is_read_only: false,
                is_sensitive: false,
                synonyms: Vec::new(),
            };
            described.insert(key.to_owned(), entry);
        }
        described
    }

    fn plan(purpose: MirrorPurpose) -> ConfigPlan {
        let described = described(&[
            ("retention.ms", "1000", ConfigSource::StaticBroker),
            ("segment.ms", "2000", ConfigSource::StaticBroker),
            ("flush.ms", "3000", ConfigSource::Default),
            ("compression.type", "lz4", ConfigSource::DynamicTopic),
            ("min.insync.replicas", "2", ConfigSource::DynamicTopic),
            ("confluent.tier.enable", "true", ConfigSource::DynamicTopic),
            (mirror::KEY, mirror::PROMOTED, ConfigSource::DynamicTopic),
        ]);
        ConfigPlan::new(&described, &MirrorOptions::new(purpose, NamePatterns::default()))
    }

    #[test]
    fn mirror_compacts_more_only_by_its_policy_or_a_shorter_delay() {
        let topic = |policy, lag_ms| {
            let own = ConfigSource::DynamicTopic;
            described(&[("cleanup.policy", policy, own), ("min.compaction.lag.ms", lag_ms, own)])
        };
        assert_eq!(compacts_more(&topic("compact", "0"), &topic("delete", "0")), Some("cleanup.policy"));
        assert_eq!(compacts_more(&topic("compact", "9"), &topic("compact", "10")), Some("min.compaction.lag.ms"));
        assert_eq!(compacts_more(&topic("compact", "10"), &topic("compact", "9")), None);
        assert_eq!(compacts_more(&topic("delete", "0"), &topic("compact", "10")), None);
    }

    #[test]
    fn mirror_gets_own_configs_and_inherited_retention() {
        let plan = plan(MirrorPurpose::ContinuousCopy);
        assert_eq!(
            plan.missing_in(&DescribedConfigs::new()),
            ["compression.type=lz4", "min.insync.replicas=2", "retention.ms=1000"]
        );
        assert_eq!(plan.left_out, ["confluent.tier.enable=true"]);
        assert_eq!(plan.not_inherited, ["segment.ms=2000"]);
    }

    #[test]
    fn one_time_copy_has_unlimited_retention_and_names_that_of_source() {
        let plan = plan(MirrorPurpose::OneTimeCopy);
        let copied = plan.missing_in(&DescribedConfigs::new());
        assert_eq!(copied, ["compression.type=lz4", "min.insync.replicas=2", "retention.bytes=-1", "retention.ms=-1"]);
        assert_eq!(plan.left_out, ["confluent.tier.enable=true", "retention.ms=1000"]);
    }

    #[test]
    fn mirror_gets_minimum_that_source_guarantees_and_loses_it_only_by_choice() {
        let options = MirrorOptions::new(MirrorPurpose::Promotion, NamePatterns::default());
        let minimum = |value, source| described(&[(MIN_ISR, value, source)]);
        let plan = |value, source| ConfigPlan::new(&minimum(value, source), &options);
        assert_eq!(plan("1", ConfigSource::DynamicTopic).min_isr(), Some(1));
        assert_eq!(plan("1", ConfigSource::StaticBroker).min_isr(), None);

        let inherited = plan("2", ConfigSource::StaticBroker);
        assert_eq!(inherited.min_isr_lost_in(&minimum("1", ConfigSource::Default)), Some(2));
        assert_eq!(inherited.min_isr_lost_in(&minimum("2", ConfigSource::StaticBroker)), None);
        assert_eq!(inherited.min_isr_lost_in(&minimum("1", ConfigSource::DynamicTopic)), None);
    }
}
