//! Pure. The topic configuration that applies to a log.

use protocol::record_batch::TimestampType;

/// The per-topic log configuration. The broker resolves it from the metadata image; the defaults are Kafka's.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is rolled before it exceeds this size.
    pub segment_bytes: u64,
    /// `segment.ms`: a segment whose first record is older than this, in record time, is rolled at the next append.
    pub segment_ms: i64,
    /// `segment.index.bytes`: a segment is rolled before an index exceeds this size.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: the number of log bytes between two index entries.
    pub index_interval_bytes: u64,
    /// `max.message.bytes`: the largest batch that a producer may send. The broker enforces it when it validates the
    /// batch.
    pub max_message_bytes: usize,
    /// `message.timestamp.type`: whether the producer or the broker sets record timestamps.
    pub message_timestamp_type: TimestampType,
    /// `flush.messages`: the number of unflushed records at which [`crate::log::Log::is_flush_due`] returns `true`.
    pub flush_messages: u64,
    /// `flush.ms`: the time since the last flush after which the next one is due.
    pub flush_ms: u64,
    /// `producer.id.expiration.ms`: how long the state of an idle producer is retained.
    pub producer_id_expiration_ms: i64,
    /// `retention.ms`; -1 means no time limit.
    pub retention_ms: i64,
    /// `retention.bytes`; -1 means no size limit.
    pub retention_bytes: i64,
    /// `None` unless `remote.storage.enable` is true. The two limits above then apply to both tiers together.
    pub tiering: Option<TieringConfig>,
    /// Rises whenever tiered storage is enabled, which starts with an empty remote tier.
    pub tiering_generation: i32,
    /// Whether `cleanup.policy` contains `delete`.
    pub deletes: bool,
    /// Whether `cleanup.policy` contains `compact`, in which case there may be offset gaps between batches.
    pub compacts: bool,
    /// `gregor.mirror`: whether a leader takes only the batches of a copier. The broker enforces it.
    pub is_mirror: bool,
    /// `min.cleanable.dirty.ratio`: a log is compacted once its dirty ratio, from 0 to 1, exceeds this.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: the minimum time for which a record remains uncompacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: the age of a dirty record at which a log is compacted regardless of its dirty ratio.
    pub max_compaction_lag_ms: i64,
    /// `delete.retention.ms`: how long a tombstone is retained after its first compaction.
    pub delete_retention_ms: i64,
    /// `file.delete.delay.ms`: how long a deleted partition's renamed directory is kept before it is removed.
    pub file_delete_delay_ms: u64,
}

/// The configuration of a log whose closed segments are copied to an object store. For each limit, -1 means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringConfig {
    /// Whether segments are copied.
    pub copies: bool,
    /// `local.retention.ms`
    pub local_retention_ms: i64,
    /// `local.retention.bytes`
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`: the age at which a closed segment is due to be copied.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`: the size of the later segments at which it is due.
    pub copy_lag_bytes: i64,
}

impl LogConfig {
    /// Returns the maximum age of the active segment. The active segment is never compacted, so in a compacted log it
    /// must roll within `max.compaction.lag.ms` (`LogConfig.maxSegmentMs`).
    pub fn max_segment_ms(&self) -> i64 {
        if self.compacts { self.segment_ms.min(self.max_compaction_lag_ms) } else { self.segment_ms }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            max_message_bytes: 1_048_588,
            message_timestamp_type: TimestampType::CreateTime,
            flush_messages: i64::MAX as u64,
            flush_ms: i64::MAX as u64,
            producer_id_expiration_ms: 86_400_000,
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: -1,
            tiering: None,
            tiering_generation: 0,
            deletes: true,
            compacts: false,
            is_mirror: false,
            min_cleanable_dirty_ratio: 0.5,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 86_400_000,
            file_delete_delay_ms: 60_000,
        }
    }
}
