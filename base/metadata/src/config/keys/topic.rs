//! Pure. The topic config keys of Kafka 4.4.0, and their synonyms: the broker keys that apply when a topic has no
//! override.
//!
//! Names, types and defaults follow Kafka's `LogConfig`. The synonyms and their order follow
//! `ServerTopicConfigSynonyms`.

use super::{COMPRESSION, ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, TIMESTAMP, keys};

keys! { KEYS
    public honoured "cleanup.policy", List, Some("delete"), EachOf(&["compact", "delete"]),
        "The cleanup policy: delete removes old segments, and compact retains the latest record for each key.";
    public honoured "compression.gzip.level", Int, Some("-1"), Level(1, 9),
        "The compression level to use if compression.type is gzip; -1 selects the default level.";
    public mapped "compression.lz4.level", Int, Some("9"), Between(1, 17),
        "Has no effect: only one lz4 compression level is supported.";
    public honoured "compression.type", Text, Some("producer"), OneOf(COMPRESSION),
        "The compression codec for stored batches; producer retains the codec that the producer used.";
    public honoured "compression.zstd.level", Int, Some("3"), Between(-131072, 22),
        "The compression level to use if compression.type is zstd.";
    public honoured "delete.retention.ms", Long, Some("86400000"), AtLeast(0),
        "The time for which a tombstone is retained after it is first compacted.";
    public honoured "errors.deadletterqueue.group.enable", Boolean, Some("false"), Any,
        "Whether brokers may write the dead letters of share groups to this topic (KIP-1191).";
    public honoured "file.delete.delay.ms", Long, Some("60000"), AtLeast(0),
        "The time to wait before a deleted file is removed from disk.";
    public honoured "flush.messages", Long, Some("9223372036854775807"), AtLeast(1),
        "The number of records appended to the log before it is flushed to disk.";
    public honoured "flush.ms", Long, Some("9223372036854775807"), AtLeast(0),
        "The maximum time before an appended record is flushed to disk.";
    public honoured "follower.replication.throttled.replicas", List, Some(""), Throttled,
        "The replicas whose replication is throttled on the follower side, as a list of partition:broker, or * \
         for all.";
    public honoured "index.interval.bytes", Int, Some("4096"), AtLeast(0),
        "The number of log bytes between two entries of the offset index.";
    internal honoured "internal.segment.bytes", Int, None, AtLeast(1),
        "Overrides segment.bytes and is exempt from its minimum. Intended for tests.";
    public honoured "leader.replication.throttled.replicas", List, Some(""), Throttled,
        "The replicas whose replication is throttled on the leader side, as a list of partition:broker, or * for all.";
    public mapped "local.retention.bytes", Long, Some("-2"), AtLeast(-2),
        "The size of the log that is retained locally with tiered storage; -2 means retention.bytes.";
    public mapped "local.retention.ms", Long, Some("-2"), AtLeast(-2),
        "The time for which records are retained locally with tiered storage; -2 means retention.ms.";
    public honoured "max.compaction.lag.ms", Long, Some("9223372036854775807"), AtLeast(1),
        "The maximum time before a record becomes eligible for compaction, regardless of the dirty ratio.";
    public honoured "max.decompressed.message.bytes", Int, Some("2147483639"), Between(1, 2147483639),
        "The maximum size of one record in a compressed batch that is produced.";
    public honoured "max.message.bytes", Int, Some("1048588"), AtLeast(0), "The maximum size of a record batch that the broker accepts.";
    public honoured "message.timestamp.after.max.ms", Long, Some("3600000"), AtLeast(0),
        "The maximum time by which a record's timestamp may be ahead of the broker's clock.";
    public honoured "message.timestamp.before.max.ms", Long, Some("9223372036854775807"), AtLeast(0),
        "The maximum time by which a record's timestamp may be behind the broker's clock.";
    public honoured "message.timestamp.type", Text, Some("CreateTime"), OneOf(TIMESTAMP),
        "Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime).";
    public honoured "min.cleanable.dirty.ratio", Double, Some("0.5"), Ratio,
        "The minimum ratio of uncompacted bytes to total bytes at which the log becomes eligible for compaction.";
    public honoured "min.compaction.lag.ms", Long, Some("0"), AtLeast(0),
        "The minimum time for which a record remains uncompacted.";
    public honoured "min.insync.replicas", Int, Some("1"), AtLeast(1),
        "The minimum number of in-sync replicas required to accept a write with acks=all.";
    public mapped "preallocate", Boolean, Some("false"), Any,
        "Has no effect: segment files are not preallocated.";
    public mapped "remote.copy.lag.bytes", Long, Some("-1"), AtLeast(-1), "Has no effect: tiered storage is not supported.";
    public mapped "remote.copy.lag.ms", Long, Some("0"), AtLeast(-1), "Has no effect: tiered storage is not supported.";
    public mapped "remote.log.copy.disable", Boolean, Some("false"), Any,
        "Whether uploads of segments to tiered storage are disabled.";
    public mapped "remote.log.delete.on.disable", Boolean, Some("false"), Any,
        "Whether remote segments are deleted when tiered storage is disabled.";
    public mapped "remote.storage.enable", Boolean, Some("false"), Any, "Whether tiered storage is enabled for the topic. Only false is accepted.";
    public honoured "retention.bytes", Long, Some("-1"), Any,
        "The maximum size of a partition's log before its oldest segments are deleted; -1 means no limit.";
    public honoured "retention.ms", Long, Some("604800000"), AtLeast(-1), "The time for which records are retained; -1 means no limit.";
    public honoured "segment.bytes", Int, Some("1073741824"), AtLeast(14),
        "The maximum size of a log segment file; at least 1 MiB.";
    public honoured "segment.index.bytes", Int, Some("10485760"), AtLeast(4), "The maximum size of a segment's index file.";
    public mapped "segment.jitter.ms", Long, Some("0"), AtLeast(0),
        "Has no effect: segments roll without jitter.";
    public honoured "segment.ms", Long, Some("604800000"), AtLeast(1),
        "The maximum age of the active segment before a new one is rolled.";
    public honoured "unclean.leader.election.enable", Boolean, Some("false"), Any,
        "Whether a replica that may be missing committed records can be elected leader as a last resort.";
    public honoured "unclean.recovery.strategy", Text, Some("Balanced"), OneOfAnyCase(&["None", "Balanced", "Aggressive"]),
        "How a leader is elected when no replica is known to have all committed records. Balanced elects the \
         most complete replica once the LastKnownELR is back, Aggressive (implied by \
         unclean.leader.election.enable=true) elects the most complete available replica, and None waits for an \
         operator.";
}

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
