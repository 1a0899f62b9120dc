//! Replica configuration: the topic configs and replication throttles that apply to one replica.
//!
//! If one metadata update changes both a partition's state and its topic configs, `Replica::update` applies them
//! under one lock. Applied separately, in either order, they could let a leader commit records that a replica in the
//! ELR does not have.

use metadata::config::{TimestampType as TopicTimestampType, TopicConfig};
use protocol::record_batch::TimestampType;
use storage::{LogConfig, TieringConfig};

/// The roles in which the broker's replication throttles apply to a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ThrottledRoles {
    /// Whether the replica is listed in `leader.replication.throttled.replicas`.
    pub leader: bool,
    /// Whether the replica is listed in `follower.replication.throttled.replicas`.
    pub follower: bool,
}

/// The part of a topic's configuration that applies to a replica.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// The configuration of the log.
    pub log: LogConfig,
    /// The topic's `min.insync.replicas`.
    pub min_insync_replicas: usize,
    /// The roles in which replication is throttled.
    pub throttled: ThrottledRoles,
}

/// Converts a topic configuration to a log configuration.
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
        tiering: config.tiering.map(|tiering| TieringConfig {
            copies: tiering.copies,
            local_retention_ms: tiering.local_retention_ms.map_or(-1, signed),
            local_retention_bytes: tiering.local_retention_bytes.map_or(-1, signed),
            copy_lag_ms: tiering.copy_lag_ms.map_or(-1, signed),
            copy_lag_bytes: tiering.copy_lag_bytes.map_or(-1, signed),
        }),
        tiering_generation: config.tiering_generation,
        deletes: config.cleanup_policy.delete,
        // The broker's default policy may change after a topic was tiered.
        compacts: config.cleanup_policy.compact && config.tiering.is_none(),
        is_mirror: config.is_mirror,
        min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
        min_compaction_lag_ms: signed(config.min_compaction_lag_ms),
        max_compaction_lag_ms: signed(config.max_compaction_lag_ms),
        delete_retention_ms: signed(config.delete_retention_ms),
        file_delete_delay_ms: config.file_delete_delay_ms,
    }
}
