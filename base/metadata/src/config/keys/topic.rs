//! Pure. The topic config keys of Kafka 4.4.0. Names, types and defaults follow Kafka's `LogConfig`.

use super::{COMPRESSION, ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, TIMESTAMP, keys};
use std::time::Duration;

keys! { KEYS in TopicScope
    public honoured "cleanup.policy" as CLEANUP_POLICY: Vec<String>,
        List, Some("delete"), EachOf(&["compact", "delete"]),
        "The cleanup policy: delete removes old segments, and compact retains the latest record for each key.";
    public honoured "compression.gzip.level" as COMPRESSION_GZIP_LEVEL: i32,
        Int, Some("-1"), Level(1, 9),
        "The compression level to use if compression.type is gzip; -1 selects the default level.";
    public mapped "compression.lz4.level", Int, Some("9"), Between(1, 17),
        "Has no effect: only one lz4 compression level is supported.";
    public honoured "compression.type" as COMPRESSION_TYPE: String,
        Text, Some("producer"), OneOf(COMPRESSION),
        "The compression codec for stored batches; producer retains the codec that the producer used.";
    public honoured "compression.zstd.level" as COMPRESSION_ZSTD_LEVEL: i32,
        Int, Some("3"), Between(-131072, 22),
        "The compression level to use if compression.type is zstd.";
    public honoured "delete.retention.ms" as DELETE_RETENTION_MS: Duration,
        Long, Some("86400000"), AtLeast(0),
        "The time for which a tombstone is retained after it is first compacted.";
    public honoured "errors.deadletterqueue.group.enable" as ERRORS_DEADLETTERQUEUE_GROUP_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether brokers may write the dead letters of share groups to this topic (KIP-1191).";
    public honoured "file.delete.delay.ms" as FILE_DELETE_DELAY_MS: Duration,
        Long, Some("60000"), AtLeast(0),
        "The time to wait before a deleted file is removed from disk.";
    public honoured "flush.messages" as FLUSH_MESSAGES: u64,
        Long, Some("9223372036854775807"), AtLeast(1),
        "The number of records appended to the log before it is flushed to disk.";
    public honoured "flush.ms" as FLUSH_MS: Duration,
        Long, Some("9223372036854775807"), AtLeast(0),
        "The maximum time before an appended record is flushed to disk.";
    public honoured "follower.replication.throttled.replicas" as FOLLOWER_REPLICATION_THROTTLED_REPLICAS: String,
        List, Some(""), Throttled,
        "The replicas whose replication is throttled on the follower side, as a list of partition:broker, or * \
         for all.";
    internal honoured "gregor.mirror" as GREGOR_MIRROR: Option<String>,
        Text, None, Any,
        "The source of a topic that `gregor mirror` has created. Producers cannot write to it until it is promoted.";
    internal honoured "gregor.remote.storage.generation" as GREGOR_REMOTE_STORAGE_GENERATION: i32,
        Int, Some("0"), AtLeast(0),
        "How often tiered storage was enabled after the creation of the topic. Only the controller sets it.";
    internal honoured "gregor.remote.storage.source" as GREGOR_REMOTE_STORAGE_SOURCE: String,
        Text, None, Any,
        "The folder in the object store from which gregor topic restore has created the topic.";
    public honoured "index.interval.bytes" as INDEX_INTERVAL_BYTES: u64,
        Int, Some("4096"), AtLeast(0),
        "The number of log bytes between two entries of the offset index.";
    internal honoured "internal.segment.bytes" as INTERNAL_SEGMENT_BYTES: Option<u64>,
        Int, None, AtLeast(1),
        "Overrides segment.bytes and is exempt from its minimum. Intended for tests.";
    public honoured "leader.replication.throttled.replicas" as LEADER_REPLICATION_THROTTLED_REPLICAS: String,
        List, Some(""), Throttled,
        "The replicas whose replication is throttled on the leader side, as a list of partition:broker, or * for all.";
    public honoured "local.retention.bytes" as LOCAL_RETENTION_BYTES: i64,
        Long, Some("-2"), AtLeast(-2),
        "With tiered storage, the size of the local log above which its copied segments are deleted; -2 means the \
         total retention, and -1 no limit.";
    public honoured "local.retention.ms" as LOCAL_RETENTION_MS: i64,
        Long, Some("-2"), AtLeast(-2),
        "With tiered storage, the age at which a copied segment is deleted locally; -2 means the total retention, and \
         -1 no limit.";
    public honoured "max.compaction.lag.ms" as MAX_COMPACTION_LAG_MS: Duration,
        Long, Some("9223372036854775807"), AtLeast(1),
        "The maximum time before a record becomes eligible for compaction, regardless of the dirty ratio.";
    public honoured "max.decompressed.message.bytes" as MAX_DECOMPRESSED_MESSAGE_BYTES: i32,
        Int, Some("2147483639"), Between(1, 2147483639),
        "The maximum size of one record in a compressed batch that is produced.";
    public honoured "max.message.bytes" as MAX_MESSAGE_BYTES: i32,
        Int, Some("1048588"), AtLeast(0), "The maximum size of a record batch that the broker accepts.";
    public honoured "message.timestamp.after.max.ms" as MESSAGE_TIMESTAMP_AFTER_MAX_MS: Duration,
        Long, Some("3600000"), AtLeast(0),
        "The maximum time by which a record's timestamp may be ahead of the broker's clock.";
    public honoured "message.timestamp.before.max.ms" as MESSAGE_TIMESTAMP_BEFORE_MAX_MS: Duration,
        Long, Some("9223372036854775807"), AtLeast(0),
        "The maximum time by which a record's timestamp may be behind the broker's clock.";
    public honoured "message.timestamp.type" as MESSAGE_TIMESTAMP_TYPE: String,
        Text, Some("CreateTime"), OneOf(TIMESTAMP),
        "Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime).";
    public honoured "min.cleanable.dirty.ratio" as MIN_CLEANABLE_DIRTY_RATIO: f64,
        Double, Some("0.5"), Ratio,
        "The minimum ratio of uncompacted bytes to total bytes at which the log becomes eligible for compaction.";
    public honoured "min.compaction.lag.ms" as MIN_COMPACTION_LAG_MS: Duration,
        Long, Some("0"), AtLeast(0),
        "The minimum time for which a record remains uncompacted.";
    public honoured "min.insync.replicas" as MIN_INSYNC_REPLICAS: usize,
        Int, Some("1"), AtLeast(1),
        "The minimum number of in-sync replicas required to accept a write with acks=all.";
    public mapped "preallocate" as PREALLOCATE: bool,
        Boolean, Some("false"), Any,
        "Has no effect: segment files are not preallocated.";
    public honoured "remote.copy.lag.bytes" as REMOTE_COPY_LAG_BYTES: i64,
        Long, Some("-1"), AtLeast(-1),
        "A closed segment is copied to tiered storage at the latest when this many bytes follow it; -1 means the \
         local retention.";
    public honoured "remote.copy.lag.ms" as REMOTE_COPY_LAG_MS: i64,
        Long, Some("0"), AtLeast(-1),
        "A closed segment is copied to tiered storage at the latest at this age; -1 means the local retention.";
    public honoured "remote.log.copy.disable" as REMOTE_LOG_COPY_DISABLE: bool,
        Boolean, Some("false"), Any,
        "Whether no more segments are copied to tiered storage. The copied ones stay readable.";
    public honoured "remote.log.delete.on.disable" as REMOTE_LOG_DELETE_ON_DISABLE: bool,
        Boolean, Some("false"), Any,
        "Whether tiered storage may be disabled for the topic, which deletes its remote segments.";
    public honoured "remote.storage.enable" as REMOTE_STORAGE_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether closed segments are copied to the object store, so that replicas keep only recent ones.";
    public honoured "retention.bytes" as RETENTION_BYTES: i64,
        Long, Some("-1"), Any,
        "The maximum size of a partition's log before its oldest segments are deleted; -1 means no limit.";
    public honoured "retention.ms" as RETENTION_MS: i64,
        Long, Some("604800000"), AtLeast(-1), "The time for which records are retained; -1 means no limit.";
    public honoured "segment.bytes" as SEGMENT_BYTES: u64,
        Int, Some("1073741824"), AtLeast(14),
        "The maximum size of a log segment file; at least 1 MiB.";
    public honoured "segment.index.bytes" as SEGMENT_INDEX_BYTES: u64,
        Int, Some("10485760"), AtLeast(4), "The maximum size of a segment's index file.";
    public mapped "segment.jitter.ms", Long, Some("0"), AtLeast(0),
        "Has no effect: segments roll without jitter.";
    public honoured "segment.ms" as SEGMENT_MS: Duration,
        Long, Some("604800000"), AtLeast(1),
        "The maximum age of the active segment before a new one is rolled.";
    public honoured "unclean.leader.election.enable" as UNCLEAN_LEADER_ELECTION_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether a replica that may be missing committed records can be elected leader as a last resort.";
    public honoured "unclean.recovery.strategy" as UNCLEAN_RECOVERY_STRATEGY: String,
        Text, Some("Balanced"), OneOfAnyCase(&["None", "Balanced", "Aggressive"]),
        "How a leader is elected when no replica is known to have all committed records. Balanced elects the \
         most complete replica once the LastKnownELR is back, Aggressive (implied by \
         unclean.leader.election.enable=true) elects the most complete available replica, and None waits for an \
         operator.";
}
