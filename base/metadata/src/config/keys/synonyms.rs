//! Pure. The synonyms of topic keys: the broker keys that apply when a topic has no override. They and their order
//! follow Kafka's `ServerTopicConfigSynonyms`.

/// The unit conversion from a broker synonym's value to the value of the topic key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitConversion {
    /// No conversion.
    Same,
    /// From minutes to milliseconds. Negative values are unchanged.
    Minutes,
    /// From hours to milliseconds. Negative values are unchanged.
    Hours,
}

/// A broker key that supplies the default for a topic key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// The name of the broker key.
    pub name: &'static str,
    /// The conversion to the unit of the topic key.
    pub conversion: UnitConversion,
}

const fn same(name: &'static str) -> ConfigSynonym {
    ConfigSynonym { name, conversion: UnitConversion::Same }
}

const fn minutes(name: &'static str) -> ConfigSynonym {
    ConfigSynonym { name, conversion: UnitConversion::Minutes }
}

const fn hours(name: &'static str) -> ConfigSynonym {
    ConfigSynonym { name, conversion: UnitConversion::Hours }
}

/// The broker synonyms of each topic key, in order of precedence.
const SYNONYMS: &[(&str, &[ConfigSynonym])] = &[
    ("cleanup.policy", &[same("log.cleanup.policy")]),
    ("compression.gzip.level", &[same("compression.gzip.level")]),
    ("compression.lz4.level", &[same("compression.lz4.level")]),
    ("compression.type", &[same("compression.type")]),
    ("compression.zstd.level", &[same("compression.zstd.level")]),
    ("delete.retention.ms", &[same("log.cleaner.delete.retention.ms")]),
    ("file.delete.delay.ms", &[same("log.segment.delete.delay.ms")]),
    ("flush.messages", &[same("log.flush.interval.messages")]),
    ("flush.ms", &[same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")]),
    ("index.interval.bytes", &[same("log.index.interval.bytes")]),
    ("local.retention.bytes", &[same("log.local.retention.bytes")]),
    ("local.retention.ms", &[same("log.local.retention.ms")]),
    ("max.compaction.lag.ms", &[same("log.cleaner.max.compaction.lag.ms")]),
    ("max.decompressed.message.bytes", &[same("max.decompressed.message.bytes")]),
    ("max.message.bytes", &[same("message.max.bytes")]),
    ("message.timestamp.after.max.ms", &[same("log.message.timestamp.after.max.ms")]),
    ("message.timestamp.before.max.ms", &[same("log.message.timestamp.before.max.ms")]),
    ("message.timestamp.type", &[same("log.message.timestamp.type")]),
    ("min.cleanable.dirty.ratio", &[same("log.cleaner.min.cleanable.ratio")]),
    ("min.compaction.lag.ms", &[same("log.cleaner.min.compaction.lag.ms")]),
    ("min.insync.replicas", &[same("min.insync.replicas")]),
    ("preallocate", &[same("log.preallocate")]),
    ("remote.copy.lag.bytes", &[same("log.remote.copy.lag.bytes")]),
    ("remote.copy.lag.ms", &[same("log.remote.copy.lag.ms")]),
    ("retention.bytes", &[same("log.retention.bytes")]),
    ("retention.ms", &[same("log.retention.ms"), minutes("log.retention.minutes"), hours("log.retention.hours")]),
    ("segment.bytes", &[same("log.segment.bytes")]),
    ("segment.index.bytes", &[same("log.index.size.max.bytes")]),
    ("segment.jitter.ms", &[same("log.roll.jitter.ms"), hours("log.roll.jitter.hours")]),
    ("segment.ms", &[same("log.roll.ms"), hours("log.roll.hours")]),
    ("unclean.leader.election.enable", &[same("unclean.leader.election.enable")]),
    ("unclean.recovery.strategy", &[same("unclean.recovery.strategy")]),
];

/// Returns the broker synonyms of a topic key in order of precedence. The list is empty for a topic-only key.
pub fn synonyms(topic_key: &str) -> &'static [ConfigSynonym] {
    SYNONYMS.iter().find(|(name, _)| *name == topic_key).map_or(&[], |(_, synonyms)| synonyms)
}

/// Returns the broker keys that express the same config in different units, including `broker_key`, in order of
/// precedence (`DynamicBrokerConfig.brokerConfigSynonyms`).
pub fn broker_key_synonyms(broker_key: &'static str) -> Vec<&'static str> {
    let contains_key =
        |synonyms: &[ConfigSynonym]| synonyms.len() > 1 && synonyms.iter().any(|synonym| synonym.name == broker_key);
    match SYNONYMS.iter().find(|(_, synonyms)| contains_key(synonyms)) {
        // The scheduler interval is only a fallback for `log.flush.interval.ms` and has no synonyms itself.
        Some((_, synonyms)) if broker_key != "log.flush.scheduler.interval.ms" => {
            synonyms.iter().map(|synonym| synonym.name).collect()
        }
        Some(_) | None => vec![broker_key],
    }
}

/// Returns the topic keys of which `broker_key` is a synonym.
pub fn topic_keys_for(broker_key: &str) -> impl Iterator<Item = &'static str> {
    let contains_key = move |synonyms: &[ConfigSynonym]| synonyms.iter().any(|synonym| synonym.name == broker_key);
    SYNONYMS.iter().filter(move |(_, synonyms)| contains_key(synonyms)).map(|(name, _)| *name)
}
