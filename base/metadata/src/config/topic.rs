//! Pure. The effective, typed configuration of a topic, resolved from topic overrides, broker synonyms and defaults.

use super::effective::{ConfigLayers, broker_value, topic_value};
use super::keys::ConfigScope;
use super::tiering::TopicTiering;
use super::values::{ConfigError, lookup_key, parse_list};
use super::{ConfigValue, Properties, TopicKey, broker_keys, mirror, topic_keys};
use crate::image::Image;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, PartitionIndex};

/// The parsed `cleanup.policy`. Deletion and compaction can both be enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Whether retention deletes old segments.
    pub delete: bool,
    /// Whether log compaction retains only the latest record for each key.
    pub compact: bool,
}

/// The compression codec for a topic's stored batches (`BrokerCompressionType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CompressionType {
    /// Retain the codec that the producer used.
    Producer,
    /// Store batches uncompressed.
    Uncompressed,
    /// Compress batches with gzip.
    Gzip,
    /// Compress batches with snappy.
    Snappy,
    /// Compress batches with lz4.
    Lz4,
    /// Compress batches with zstd.
    Zstd,
}

/// The source of a topic's record timestamps (`message.timestamp.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimestampType {
    /// The time that the producer set.
    CreateTime,
    /// The broker's time at the append.
    LogAppendTime,
}

/// The replicas of a topic that are subject to the brokers' replication throttles (KIP-73).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// All replicas of the topic (`*`).
    All,
    /// The listed replicas. The set is usually empty.
    Listed(SortedSet<(PartitionIndex, BrokerId)>),
}

/// The effective configuration of one topic. Times are in milliseconds and sizes in bytes; `None` means no limit.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// `cleanup.policy`: whether retention, log compaction or both remove old records.
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type`: the codec of stored batches.
    pub compression_type: CompressionType,
    /// `compression.gzip.level`: applies when the broker recompresses a batch with gzip.
    pub compression_gzip_level: i32,
    /// `compression.zstd.level`: applies when the broker recompresses a batch with zstd.
    pub compression_zstd_level: i32,
    /// `delete.retention.ms`: how long log compaction retains tombstones.
    pub delete_retention_ms: u64,
    /// `file.delete.delay.ms`: how long the files of a deleted segment stay on disk.
    pub file_delete_delay_ms: u64,
    /// `flush.messages`: the number of unflushed records that triggers an fsync.
    pub flush_messages: u64,
    /// `flush.ms`: the time since the last flush after which an fsync is due.
    pub flush_ms: u64,
    /// `follower.replication.throttled.replicas`
    pub follower_throttled_replicas: ThrottledReplicas,
    /// `index.interval.bytes`: the amount of log data between two offset index entries.
    pub index_interval_bytes: u64,
    /// `gregor.mirror`: whether the topic is a mirror that has not been promoted.
    pub is_mirror: bool,
    /// `leader.replication.throttled.replicas`
    pub leader_throttled_replicas: ThrottledReplicas,
    /// `max.compaction.lag.ms`: the longest time that a record stays ineligible for log compaction.
    pub max_compaction_lag_ms: u64,
    /// `max.decompressed.message.bytes`: the size limit of a record in a compressed batch.
    pub max_decompressed_message_bytes: u32,
    /// `max.message.bytes`: the size limit of a record batch.
    pub max_message_bytes: u32,
    /// `message.timestamp.after.max.ms`: how far a create time may be ahead of the broker's clock.
    pub message_timestamp_after_max_ms: u64,
    /// `message.timestamp.before.max.ms`: how far a create time may be behind the broker's clock.
    pub message_timestamp_before_max_ms: u64,
    /// `message.timestamp.type`: whether the producer or the broker sets record timestamps.
    pub message_timestamp_type: TimestampType,
    /// `min.cleanable.dirty.ratio`: the uncompacted fraction of the log above which compaction starts.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: the age below which a record is not compacted.
    pub min_compaction_lag_ms: u64,
    /// `min.insync.replicas` as configured, not capped at the replication factor.
    pub min_insync_replicas: usize,
    /// `preallocate`, which has no effect: segment files are not preallocated.
    pub preallocate: bool,
    /// `producer.id.expiration.ms`, which is a broker config.
    pub producer_id_expiration_ms: u64,
    /// `retention.bytes`: the size of a partition above which its oldest segments are deleted.
    pub retention_bytes: Option<u64>,
    /// `retention.ms`: the age after which a segment is deleted.
    pub retention_ms: Option<u64>,
    /// `internal.segment.bytes` if it is set, otherwise `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.index.bytes`: the index size at which the active segment rolls.
    pub segment_index_bytes: u64,
    /// `segment.ms`: the age at which the active segment rolls even if it is not full.
    pub segment_ms: u64,
    /// `None` unless `remote.storage.enable` is true.
    pub tiering: Option<TopicTiering>,
    /// See [`super::tiering::generation`].
    pub tiering_generation: i32,
    /// The same as [`ElectionConfig::unclean_recovery_strategy`].
    pub unclean_recovery_strategy: RecoveryStrategy,
}

/// How the controller elects a leader when no replica is known to have all committed records (KIP-966, "Unclean
/// recovery").
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryStrategy {
    /// Wait for an operator to elect a leader.
    None,
    /// Wait for the ELR and the LastKnownELR, then elect the most complete replica.
    Balanced,
    /// Elect the most complete replica among those that report in time, even if a replica with all committed records is
    /// offline.
    Aggressive,
}

impl RecoveryStrategy {
    fn from_layers(layers: &ConfigLayers<'_>) -> Self {
        match &*topic_value(layers, topic_keys::UNCLEAN_RECOVERY_STRATEGY).to_ascii_lowercase() {
            _ if topic_value(layers, topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE) => Self::Aggressive,
            "none" => Self::None,
            "aggressive" => Self::Aggressive,
            _ => Self::Balanced,
        }
    }
}

/// The configs that affect leader election in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionConfig {
    /// `min.insync.replicas` as configured, not capped at the replication factor.
    pub min_insync_replicas: usize,
    /// `unclean.recovery.strategy`, or `Aggressive` if `unclean.leader.election.enable` is true.
    pub unclean_recovery_strategy: RecoveryStrategy,
    /// `gregor.unclean.recovery.enable`: whether an unclean election compares the replicas' logs.
    pub compares_logs: bool,
}

impl ElectionConfig {
    /// Like [`TopicConfig::resolve`], but resolves only the election configs.
    pub fn resolve(image: &Image, properties: &Properties, topic: &str) -> Self {
        let layers = &ConfigLayers::for_topic(image, properties, topic);
        Self {
            min_insync_replicas: topic_value(layers, topic_keys::MIN_INSYNC_REPLICAS),
            unclean_recovery_strategy: RecoveryStrategy::from_layers(layers),
            compares_logs: properties.has_unclean_recovery(),
        }
    }

    /// Returns the effective minimum ISR size for a partition with this many replicas: `min(min.insync.replicas,
    /// replicas)` (`ReplicationControlManager.getTopicEffectiveMinIsr`).
    pub fn effective_min_isr(self, replicas: usize) -> usize {
        self.min_insync_replicas.min(replicas)
    }
}

impl TopicConfig {
    /// Resolves the configuration of a topic on the node with the static configuration `properties`. A topic that does
    /// not exist gets the broker's defaults.
    pub fn resolve(image: &Image, properties: &Properties, topic: &str) -> Self {
        Self::from_layers(&ConfigLayers::for_topic(image, properties, topic))
    }

    fn from_layers(layers: &ConfigLayers<'_>) -> Self {
        let policies = topic_value(layers, topic_keys::CLEANUP_POLICY);
        let has = |policy: &str| policies.iter().any(|item| item == policy);
        Self {
            cleanup_policy: CleanupPolicy { delete: has("delete"), compact: has("compact") },
            compression_type: compression_type(&topic_value(layers, topic_keys::COMPRESSION_TYPE)),
            compression_gzip_level: topic_value(layers, topic_keys::COMPRESSION_GZIP_LEVEL),
            compression_zstd_level: topic_value(layers, topic_keys::COMPRESSION_ZSTD_LEVEL),
            delete_retention_ms: topic_value(layers, topic_keys::DELETE_RETENTION_MS.in_millis()),
            file_delete_delay_ms: topic_value(layers, topic_keys::FILE_DELETE_DELAY_MS.in_millis()),
            flush_messages: topic_value(layers, topic_keys::FLUSH_MESSAGES),
            flush_ms: topic_value(layers, topic_keys::FLUSH_MS.in_millis()),
            follower_throttled_replicas: throttled_replicas(&topic_value(
                layers,
                topic_keys::FOLLOWER_REPLICATION_THROTTLED_REPLICAS,
            )),
            index_interval_bytes: topic_value(layers, topic_keys::INDEX_INTERVAL_BYTES),
            is_mirror: topic_value(layers, topic_keys::GREGOR_MIRROR).is_some_and(|value| value != mirror::PROMOTED),
            leader_throttled_replicas: throttled_replicas(&topic_value(
                layers,
                topic_keys::LEADER_REPLICATION_THROTTLED_REPLICAS,
            )),
            max_compaction_lag_ms: topic_value(layers, topic_keys::MAX_COMPACTION_LAG_MS.in_millis()),
            max_decompressed_message_bytes: topic_value(layers, topic_keys::MAX_DECOMPRESSED_MESSAGE_BYTES)
                .unsigned_abs(),
            max_message_bytes: topic_value(layers, topic_keys::MAX_MESSAGE_BYTES).unsigned_abs(),
            message_timestamp_after_max_ms: topic_value(layers, topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS.in_millis()),
            message_timestamp_before_max_ms: topic_value(
                layers,
                topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS.in_millis(),
            ),
            message_timestamp_type: timestamp_type(&topic_value(layers, topic_keys::MESSAGE_TIMESTAMP_TYPE)),
            min_cleanable_dirty_ratio: topic_value(layers, topic_keys::MIN_CLEANABLE_DIRTY_RATIO),
            min_compaction_lag_ms: topic_value(layers, topic_keys::MIN_COMPACTION_LAG_MS.in_millis()),
            min_insync_replicas: topic_value(layers, topic_keys::MIN_INSYNC_REPLICAS),
            preallocate: topic_value(layers, topic_keys::PREALLOCATE),
            producer_id_expiration_ms: broker_value(layers, broker_keys::PRODUCER_ID_EXPIRATION_MS.in_millis()),
            retention_bytes: u64::try_from(topic_value(layers, topic_keys::RETENTION_BYTES)).ok(),
            retention_ms: u64::try_from(topic_value(layers, topic_keys::RETENTION_MS)).ok(),
            segment_bytes: topic_value(layers, topic_keys::INTERNAL_SEGMENT_BYTES)
                .unwrap_or_else(|| topic_value(layers, topic_keys::SEGMENT_BYTES)),
            segment_index_bytes: topic_value(layers, topic_keys::SEGMENT_INDEX_BYTES),
            segment_ms: topic_value(layers, topic_keys::SEGMENT_MS.in_millis()),
            tiering: TopicTiering::from_layers(layers),
            tiering_generation: topic_value(layers, topic_keys::GREGOR_REMOTE_STORAGE_GENERATION),
            unclean_recovery_strategy: RecoveryStrategy::from_layers(layers),
        }
    }
}

/// The panic message for a resolved value that fails to parse.
const VALIDATED: &str = "values are validated before they are set, and invalid stored values are skipped";

fn compression_type(text: &str) -> CompressionType {
    match text {
        "producer" => CompressionType::Producer,
        "uncompressed" => CompressionType::Uncompressed,
        "gzip" => CompressionType::Gzip,
        "snappy" => CompressionType::Snappy,
        "lz4" => CompressionType::Lz4,
        "zstd" => CompressionType::Zstd,
        _ => unreachable!("{VALIDATED}: {text}"),
    }
}

impl ThrottledReplicas {
    /// Returns whether the replica of `partition` on `broker_id` is throttled (`ReplicationQuotaManager.isThrottled`).
    pub fn contains(&self, partition: PartitionIndex, broker_id: BrokerId) -> bool {
        match self {
            Self::All => true,
            Self::Listed(replicas) => replicas.contains(&(partition, broker_id)),
        }
    }
}

fn throttled_replicas(text: &str) -> ThrottledReplicas {
    if text.trim() == "*" {
        return ThrottledReplicas::All;
    }
    let pair = |item: &str| {
        let (partition, broker_id) = item.split_once(':').expect(VALIDATED);
        // A number that overflows an i32 cannot match any replica.
        Some((PartitionIndex(partition.parse().ok()?), BrokerId(broker_id.parse().ok()?)))
    };
    ThrottledReplicas::Listed(parse_list(text).filter_map(pair).collect())
}

fn timestamp_type(text: &str) -> TimestampType {
    match text {
        "CreateTime" => TimestampType::CreateTime,
        "LogAppendTime" => TimestampType::LogAppendTime,
        _ => unreachable!("{VALIDATED}: {text}"),
    }
}

/// Validates a topic's config overrides (`LogConfig.validate`).
///
/// # Errors
/// If a key is unknown, a value is invalid, or two values conflict.
pub fn validate(configs: &SortedMap<String, String>) -> Result<(), ConfigError> {
    for (name, value) in configs {
        lookup_key(ConfigScope::Topic, name)?.check(value)?;
    }

    mirror::validate(configs)?;
    let min_lag = own_or_default(configs, topic_keys::MIN_COMPACTION_LAG_MS.in_millis());
    let max_lag = own_or_default(configs, topic_keys::MAX_COMPACTION_LAG_MS.in_millis());
    if min_lag > max_lag {
        return Err(ConfigError::Conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({min_lag}) > max.compaction.lag.ms ({max_lag})"
        )));
    }
    Ok(())
}

/// Reads a key from overrides that have been validated.
pub(super) fn own_or_default<T: ConfigValue>(configs: &SortedMap<String, String>, key: TopicKey<T>) -> T {
    match configs.get(key.name()) {
        Some(value) => key.read(Some(value)),
        None => key.default_value(),
    }
}

#[cfg(test)]
mod tests;
