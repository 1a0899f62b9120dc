//! What a topic's settings, and the broker's throttles, make of a replica.

use super::Replica;
use metadata::config::{TimestampType as TopicTimestampType, TopicConfig};
use protocol::record_batch::TimestampType;
use storage::LogConfig;

/// Whether a replica is copied no faster than the broker's throttles allow, in each of its roles.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThrottledRoles {
    /// While it leads.
    pub leader: bool,
    /// While it follows.
    pub follower: bool,
}

/// A topic's settings, as far as they concern a replica.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// Of its log.
    pub log: LogConfig,
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// Whether it is copied no faster than the throttles allow.
    pub throttled: ThrottledRoles,
}

impl Replica {
    /// Takes them; whoever calls sees to what follows from them.
    pub(super) fn set_config(&mut self, config: ReplicaConfig) {
        self.throttled = config.throttled;
        self.log.set_config(config.log);
        self.state.set_min_insync_replicas(config.min_insync_replicas);
    }
}

/// The settings of a topic, as its logs need them.
pub fn log_config(config: &TopicConfig) -> LogConfig {
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    LogConfig {
        segment_bytes: config.segment_bytes,
        segment_ms: signed(config.segment_ms),
        segment_index_bytes: config.segment_index_bytes,
        index_interval_bytes: config.index_interval_bytes,
        max_message_bytes: usize::try_from(config.max_message_bytes).unwrap_or(usize::MAX),
        message_timestamp_type: match config.message_timestamp_type {
            TopicTimestampType::CreateTime => TimestampType::CreateTime,
            TopicTimestampType::LogAppendTime => TimestampType::LogAppendTime,
        },
        flush_messages: config.flush_messages,
        flush_ms: config.flush_ms,
        producer_id_expiration_ms: signed(config.producer_id_expiration_ms),
        retention_ms: config.retention_ms.map_or(-1, signed),
        retention_bytes: config.retention_bytes.map_or(-1, signed),
        deletes: config.cleanup_policy.delete,
        compacts: config.cleanup_policy.compact,
        min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
        min_compaction_lag_ms: signed(config.min_compaction_lag_ms),
        max_compaction_lag_ms: signed(config.max_compaction_lag_ms),
        delete_retention_ms: signed(config.delete_retention_ms),
        file_delete_delay_ms: config.file_delete_delay_ms,
    }
}
