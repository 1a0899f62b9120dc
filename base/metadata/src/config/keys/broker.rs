//! Pure. The documented broker config keys, apart from those of `security.rs`.
//!
//! Names, types and defaults are those of the `ConfigDef` of Apache Kafka 4.1.0, except that
//! `broker.heartbeat.interval.ms`, `broker.session.timeout.ms` and `controller.quorum.election.timeout.ms` have lower
//! defaults. Bounds are Kafka's (`ServerConfigs`, `SocketServerConfigs`, `LogConfig`, `ReplicationConfigs`,
//! `GroupCoordinatorConfig`, `TransactionLogConfig`) or, where Kafka has none, exclude only what gregor
//! cannot honour, such as a negative timeout. Kafka's additional limits on
//! new values are in `config::limits`.

use super::{
    COMPRESSION, CONSUMER_ASSIGNORS, ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, TIMESTAMP, keys,
};
use std::time::Duration;

keys! { KEYS in BrokerScope
    public honoured "add.partitions.to.txn.retry.backoff.max.ms"
        as ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS: Duration,
        Int, Some("100"), AtLeast(0),
        "How long a leader retries adding a partition to a transaction while the previous transaction completes.";
    public honoured "add.partitions.to.txn.retry.backoff.ms" as ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS: Duration,
        Int, Some("20"), AtLeast(1),
        "The time between a leader's attempts to add a partition to a transaction.";
    public honoured "advertised.listeners" as ADVERTISED_LISTENERS: Vec<String>,
        Text, None, Any,
        "The listener addresses that the broker advertises to clients, if different from listeners.";
    public honoured "alter.log.dirs.replication.quota.window.num" as ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_NUM: u64,
        Int, Some("11"), AtLeast(1),
        "The number of sample windows used to measure the rate of replica moves between log directories.";
    public honoured "alter.log.dirs.replication.quota.window.size.seconds"
        as ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_SIZE_SECONDS: u64,
        Int, Some("1"), AtLeast(1),
        "The length of each sample window for the rate of replica moves between log directories.";
    public honoured "authorizer.class.name" as AUTHORIZER_CLASS_NAME: String,
        Text, Some(""), OneOf(&["", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"]),
        "The authorizer class. Only Kafka's StandardAuthorizer is supported.";
    public honoured "auto.create.topics.enable" as AUTO_CREATE_TOPICS_ENABLE: bool,
        Boolean, Some("true"), Any,
        "Whether a topic is created automatically when a client requests it.";
    public honoured "auto.leader.rebalance.enable" as AUTO_LEADER_REBALANCE_ENABLE: bool,
        Boolean, Some("true"), Any,
        "Whether the controller periodically moves leadership back to the preferred replicas.";
    public honoured "broker.heartbeat.interval.ms" as BROKER_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("500"), AtLeast(1),
        "The interval between a broker's heartbeats to the controller. Kafka's default is 2000.";
    public honoured "broker.id" as BROKER_ID: i32,
        Int, Some("-1"), AtLeast(-1), "An alias for node.id.";
    public honoured "broker.rack" as BROKER_RACK: String,
        Text, None, Any,
        "The rack of this broker, used for rack-aware replica placement.";
    public honoured "broker.session.timeout.ms" as BROKER_SESSION_TIMEOUT_MS: Duration,
        Int, Some("3000"), AtLeast(1),
        "The time without a heartbeat after which the controller fences a broker. Kafka's default is 9000.";
    public honoured "compression.gzip.level", Int, Some("-1"), Level(1, 9),
        "The compression level to use if compression.type is gzip; -1 selects the default level.";
    public mapped "compression.lz4.level", Int, Some("9"), Between(1, 17),
        "Has no effect: only one lz4 compression level is supported.";
    public honoured "compression.type", Text, Some("producer"), OneOf(COMPRESSION),
        "The compression codec for stored batches; producer retains the codec that the producer used.";
    public honoured "compression.zstd.level", Int, Some("3"), Between(-131072, 22),
        "The compression level to use if compression.type is zstd.";
    public honoured "connections.max.idle.ms" as CONNECTIONS_MAX_IDLE_MS: i64,
        Long, Some("600000"), Any, "The time after which an idle connection is closed.";
    public honoured "controlled.shutdown.enable" as CONTROLLED_SHUTDOWN_ENABLE: bool,
        Boolean, Some("true"), Any,
        "Whether a broker moves its partition leaderships to other brokers before it shuts down.";
    public honoured "controller.listener.names" as CONTROLLER_LISTENER_NAMES: Vec<String>,
        Text, None, Any, "The names of the listeners that controllers use.";
    public honoured "controller.quorum.auto.join.enable" as CONTROLLER_QUORUM_AUTO_JOIN_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether a controller of a dynamic quorum makes itself a voter when it starts, in place of an earlier voter \
         with its node id.";
    public honoured "controller.quorum.bootstrap.servers" as CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: Vec<String>,
        List, Some(""), Any,
        "The host:port of some controllers, through which a node finds the quorum.";
    public honoured "controller.quorum.election.timeout.ms" as CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS: Duration,
        Int, Some("500"), AtLeast(1),
        "The time without contact from the quorum leader after which a controller starts an election. Kafka's \
         default is 1000.";
    public honoured "controller.quorum.fetch.timeout.ms" as CONTROLLER_QUORUM_FETCH_TIMEOUT_MS: Duration,
        Int, Some("2000"), AtLeast(1),
        "The time without contact from a majority of voters after which the quorum leader steps down.";
    public honoured "controller.quorum.voters" as CONTROLLER_QUORUM_VOTERS: Vec<String>,
        List, Some(""), Any,
        "The voters of a static controller quorum, as a comma-separated list of id@host:port.";
    public honoured "cordoned.log.dirs" as CORDONED_LOG_DIRS: String,
        List, Some(""), Any,
        "The entries of log.dirs that receive no new replicas, or * for all of them.";
    public honoured "default.replication.factor" as DEFAULT_REPLICATION_FACTOR: i32,
        Int, Some("1"), AtLeast(1),
        "The replication factor of a topic that is created without one.";
    public honoured "delete.topic.enable" as DELETE_TOPIC_ENABLE: bool,
        Boolean, Some("true"), Any, "Whether topics can be deleted.";
    public mapped "early.start.listeners", Text, None, Any,
        "Has no effect: every listener opens as soon as it can serve requests.";
    public honoured "fetch.max.bytes" as FETCH_MAX_BYTES: usize,
        Int, Some("57671680"), AtLeast(1024), "The maximum number of bytes returned for one fetch request.";
    public honoured "follower.fetch.last.tiered.offset.enable" as FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether an empty follower of a tiered partition copies only what is not in the object store, instead of the \
         leader's whole local log.";
    internal honoured "gregor.config.limits" as GREGOR_CONFIG_LIMITS: String,
        Text, Some("kafka"), OneOf(&["kafka", "relaxed"]),
        "If relaxed, the node accepts smaller segments and shorter timeouts than Kafka does. Intended for \
         tests. Specific to gregor.";
    internal honoured "gregor.fast.failover.enable" as GREGOR_FAST_FAILOVER_ENABLE: bool,
        Boolean, Some("true"), Any,
        "Whether the controller fences a broker as soon as its connection closes and its port refuses new ones. If \
         false, it waits for broker.session.timeout.ms, and the controllers replace a silent quorum leader only after \
         controller.quorum.fetch.timeout.ms. Specific to gregor: Kafka's default is in effect false.";
    internal honoured "gregor.http.listener" as GREGOR_HTTP_LISTENER: String,
        Text, Some("127.0.0.1:9644"), Any,
        "The host:port of the HTTP listener for metrics and health checks; empty disables it. Specific to gregor.";
    internal honoured "gregor.log.background.flush.interval.ms" as GREGOR_LOG_BACKGROUND_FLUSH_INTERVAL_MS: Duration,
        Long, Some("60000"), AtLeast(0),
        "How often the broker flushes each log that has new records, which bounds the work of log recovery. No request \
         waits for it, and 0 disables it. Specific to gregor: Kafka's default is in effect 0.";
    internal honoured "gregor.log.dir.io.timeout.ms" as GREGOR_LOG_DIR_IO_TIMEOUT_MS: Duration,
        Long, Some("30000"), AtLeast(1),
        "The time for which a log directory or the metadata log directory may answer nothing before it fails. One \
         operation may take ten times as long. Specific to gregor: Kafka waits for ever.";
    internal honoured "gregor.log.format" as GREGOR_LOG_FORMAT: String,
        Text, Some("text"), OneOf(&["text", "json"]),
        "The format of the server log: plain text, or one JSON object per line. Specific to gregor.";
    public honoured "gregor.machine.id" as GREGOR_MACHINE_ID: Option<String>,
        Text, None, Any,
        "The name of this broker's machine. Brokers with the same name lose power together. By default it is the boot \
         id of the Linux kernel. A broker that sees none, or its container's own, then counts as being on the machine of \
         every other. Specific to gregor.";
    internal honoured "gregor.metadata.version.max" as GREGOR_METADATA_VERSION_MAX: i32,
        Int, Some("32767"), AtLeast(30),
        "Limits the highest metadata.version that this node supports to less than its build's. A new cluster \
         starts at this level.";
    internal honoured "gregor.producer.ids.max" as GREGOR_PRODUCER_IDS_MAX: u64,
        Long, Some("1000000"), AtLeast(1),
        "The number of producer ids in all replicas of a broker from which the partitions with the most reject new \
         producers. Specific to gregor: Kafka has no limit.";
    public honoured "gregor.remote.log.cache.bytes" as GREGOR_REMOTE_LOG_CACHE_BYTES: usize,
        Long, Some("268435456"), AtLeast(1),
        "The memory for downloads from the object store, including those that responses still hold. It is scaled down \
         in a container with little memory.";
    public honoured "gregor.remote.log.copy.disable" as GREGOR_REMOTE_LOG_COPY_DISABLE: bool,
        Boolean, Some("false"), Any,
        "Whether the segments of all tiered topics stay out of the object store, as they must during a move to another \
         bucket.";
    public honoured "gregor.remote.log.request.timeout.ms" as GREGOR_REMOTE_LOG_REQUEST_TIMEOUT_MS: Duration,
        Int, Some("30000"), AtLeast(1),
        "The time after which a request to the object store fails. A large request gets one more second for each 256 \
         KiB.";
    public honoured "gregor.remote.log.write.without.store.enable" as GREGOR_REMOTE_LOG_WRITE_WITHOUT_STORE_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether a tiered partition whose replicas were all down accepts writes while the object store cannot be read. \
         If its log is older than the store, the new records get offsets that are in use.";
    internal honoured "gregor.remote.storage.id" as GREGOR_REMOTE_STORAGE_ID: Option<String>,
        Text, None, Any,
        "The id of the cluster's object store. A broker sets it, and `gregor cluster take-store` changes it.";
    public honoured "gregor.single.machine.sync.enable" as GREGOR_SINGLE_MACHINE_SYNC_ENABLE: bool,
        Boolean, Some("true"), Any,
        "Whether a record is committed only when every in-sync replica has synced it, while all of them are on one \
         machine. If false, a power loss of that machine loses acknowledged records. Specific to gregor: Kafka's \
         default is in effect false.";
    internal honoured "gregor.transaction.version.initial" as GREGOR_TRANSACTION_VERSION_INITIAL: i32,
        Int, Some("2"), Between(0, 2),
        "The transaction.version at which a new cluster starts. Specific to gregor.";
    internal honoured "gregor.unclean.recovery.enable" as GREGOR_UNCLEAN_RECOVERY_ENABLE: bool,
        Boolean, Some("true"), Any,
        "Whether an unclean election compares the replicas' logs and elects the most complete one. If false, it elects \
         the last known leader or, with unclean.leader.election.enable, the first available replica, and may so \
         lose records that another replica has. Specific to gregor: Kafka's default is in effect false.";
    public honoured "group.consumer.assignment.interval.ms" as GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("1000"), AtLeast(0),
        "The minimum time between two assignments of a consumer group (KIP-1263).";
    public honoured "group.consumer.assignors" as GROUP_CONSUMER_ASSIGNORS: Vec<String>,
        List, Some("uniform,range"), EachOf(CONSUMER_ASSIGNORS),
        "The server-side assignors available to consumer groups (KIP-848). The first is the default.";
    public honoured "group.consumer.heartbeat.interval.ms" as GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("5000"), AtLeast(1),
        "The heartbeat interval that the coordinator gives to members of consumer groups (KIP-848).";
    public honoured "group.consumer.max.assignment.interval.ms" as GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("15000"), AtLeast(0),
        "The maximum consumer.assignment.interval.ms, for both group overrides and the broker default.";
    public honoured "group.consumer.max.heartbeat.interval.ms" as GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("15000"), AtLeast(1),
        "The maximum consumer.heartbeat.interval.ms, for both group overrides and the broker default.";
    public honoured "group.consumer.max.session.timeout.ms" as GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS: Duration,
        Int, Some("60000"), AtLeast(1),
        "The maximum consumer.session.timeout.ms, for both group overrides and the broker default.";
    public honoured "group.consumer.max.size" as GROUP_CONSUMER_MAX_SIZE: usize,
        Int, Some("2147483647"), AtLeast(1),
        "The maximum number of members in a consumer group (KIP-848).";
    public honoured "group.consumer.migration.policy" as GROUP_CONSUMER_MIGRATION_POLICY: String,
        Text, Some("bidirectional"), OneOfAnyCase(&["bidirectional", "upgrade", "downgrade", "disabled"]),
        "The allowed directions of online migration between group protocols (KIP-848): upgrade is from classic \
         to consumer, and downgrade is the reverse.";
    public honoured "group.consumer.min.assignment.interval.ms" as GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("0"), AtLeast(0),
        "The minimum consumer.assignment.interval.ms, for both group overrides and the broker default.";
    public honoured "group.consumer.min.heartbeat.interval.ms" as GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("5000"), AtLeast(1),
        "The minimum consumer.heartbeat.interval.ms, for both group overrides and the broker default.";
    public honoured "group.consumer.min.session.timeout.ms" as GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS: Duration,
        Int, Some("45000"), AtLeast(1),
        "The minimum consumer.session.timeout.ms, for both group overrides and the broker default.";
    internal honoured "group.consumer.regex.refresh.interval.ms" as GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS: Duration,
        Int, Some("600000"), AtLeast(10000),
        "The interval at which the regex subscriptions of consumer groups (KIP-848) are refreshed.";
    public honoured "group.consumer.session.timeout.ms" as GROUP_CONSUMER_SESSION_TIMEOUT_MS: Duration,
        Int, Some("45000"), AtLeast(1),
        "The time without a heartbeat after which the coordinator removes a member of a consumer group (KIP-848).";
    public honoured "group.coordinator.rebalance.protocols" as GROUP_COORDINATOR_REBALANCE_PROTOCOLS: Vec<String>,
        List, Some("classic,consumer,streams"), EachOf(&["classic", "consumer", "share", "streams"]),
        "The enabled rebalance protocols.";
    public honoured "group.initial.rebalance.delay.ms" as GROUP_INITIAL_REBALANCE_DELAY_MS: Duration,
        Int, Some("3000"), AtLeast(0),
        "The time that the coordinator waits for more members to join a new group before the first rebalance.";
    public honoured "group.max.session.timeout.ms" as GROUP_MAX_SESSION_TIMEOUT_MS: i32,
        Int, Some("1800000"), Any,
        "The maximum session timeout that a group member may request.";
    public honoured "group.max.size" as GROUP_MAX_SIZE: usize,
        Int, Some("2147483647"), AtLeast(1), "The maximum number of members in a group.";
    public honoured "group.min.session.timeout.ms" as GROUP_MIN_SESSION_TIMEOUT_MS: i32,
        Int, Some("6000"), Any,
        "The minimum session timeout that a group member may request.";
    public honoured "inter.broker.listener.name" as INTER_BROKER_LISTENER_NAME: String,
        Text, None, Any, "The name of the listener for communication between brokers.";
    public mapped "kafka.metrics.reporters", List, Some(""), Any, "Has no effect: metrics are served over HTTP.";
    public honoured "leader.imbalance.check.interval.seconds" as LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS: u64,
        Long, Some("300"), AtLeast(1),
        "The interval at which the controller checks for partitions that are not led by their preferred replica.";
    public honoured "listener.security.protocol.map" as LISTENER_SECURITY_PROTOCOL_MAP: Vec<String>,
        Text, Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"), Any,
        "The mapping from listener names to security protocols.";
    public honoured "listeners" as LISTENERS: Vec<String>,
        Text, Some("PLAINTEXT://:9092"), Any,
        "The addresses to listen on, as a comma-separated list of NAME://host:port.";
    public honoured "log.cleaner.backoff.ms" as LOG_CLEANER_BACKOFF_MS: Duration,
        Long, Some("15000"), AtLeast(0),
        "The time that the log cleaner sleeps when no log needs compaction.";
    public honoured "log.cleaner.dedupe.buffer.size" as LOG_CLEANER_DEDUPE_BUFFER_SIZE: i64,
        Long, Some("134217728"), Any,
        "The maximum memory for the offset map of one log compaction, at 24 bytes per key. It is allocated on demand.";
    public honoured "log.cleaner.delete.retention.ms" as LOG_CLEANER_DELETE_RETENTION_MS: Duration,
        Long, Some("86400000"), AtLeast(0),
        "The time for which a tombstone is retained after it is first compacted.";
    public honoured "log.cleaner.enable" as LOG_CLEANER_ENABLE: bool,
        Boolean, Some("true"), Any,
        "Whether the log cleaner runs. If false, compacted topics are not compacted.";
    public honoured "log.cleaner.io.buffer.load.factor" as LOG_CLEANER_IO_BUFFER_LOAD_FACTOR: f64,
        Double, Some("0.9"), Any,
        "The maximum load factor of the log cleaner's offset map.";
    public honoured "log.cleaner.io.buffer.size" as LOG_CLEANER_IO_BUFFER_SIZE: usize,
        Int, Some("524288"), AtLeast(0),
        "The number of bytes that the log cleaner reads or writes at a time.";
    public honoured "log.cleaner.max.compaction.lag.ms" as LOG_CLEANER_MAX_COMPACTION_LAG_MS: Duration,
        Long, Some("9223372036854775807"), AtLeast(1),
        "The maximum time before a record becomes eligible for compaction, regardless of the dirty ratio.";
    public honoured "log.cleaner.min.cleanable.ratio", Double, Some("0.5"), Ratio,
        "The minimum ratio of uncompacted bytes to total bytes at which a log becomes eligible for compaction.";
    public honoured "log.cleaner.min.compaction.lag.ms" as LOG_CLEANER_MIN_COMPACTION_LAG_MS: Duration,
        Long, Some("0"), AtLeast(0),
        "The minimum time for which a record remains uncompacted.";
    public mapped "log.cleaner.threads" as LOG_CLEANER_THREADS: u64,
        Int, Some("1"), AtLeast(0),
        "Has no effect: the log cleaner compacts one log at a time.";
    public honoured "log.cleanup.policy" as LOG_CLEANUP_POLICY: Vec<String>,
        List, Some("delete"), EachOf(&["compact", "delete"]),
        "The default cleanup policy: delete removes old segments, and compact retains the latest record for each key.";
    public honoured "log.dir" as LOG_DIR: Vec<String>,
        Text, Some("/tmp/kafka-logs"), Any,
        "The directory that stores partition logs, if log.dirs is not set.";
    public honoured "log.dirs" as LOG_DIRS: Vec<String>,
        Text, None, Any, "A comma-separated list of the directories that store partition logs.";
    public honoured "log.flush.interval.messages", Long, Some("9223372036854775807"), AtLeast(1),
        "The number of records appended to a log before it is flushed to disk.";
    public honoured "log.flush.interval.ms", Long, None, AtLeast(0), "The maximum time before an appended record is flushed to disk.";
    public honoured "log.flush.scheduler.interval.ms", Long, Some("9223372036854775807"), AtLeast(0),
        "The flush interval to use if log.flush.interval.ms is not set.";
    public honoured "log.index.interval.bytes", Int, Some("4096"), AtLeast(0),
        "The number of log bytes between two entries of the offset index.";
    public honoured "log.index.size.max.bytes", Int, Some("10485760"), AtLeast(4), "The maximum size of a segment's index file.";
    public honoured "log.local.retention.bytes" as LOG_LOCAL_RETENTION_BYTES: i64,
        Long, Some("-2"), AtLeast(-2),
        "With tiered storage, the size of the local log above which its copied segments are deleted; -2 means the \
         total retention, and -1 no limit.";
    public honoured "log.local.retention.ms" as LOG_LOCAL_RETENTION_MS: i64,
        Long, Some("-2"), AtLeast(-2),
        "With tiered storage, the age at which a copied segment is deleted locally; -2 means the total retention, and \
         -1 no limit.";
    public honoured "log.message.timestamp.after.max.ms", Long, Some("3600000"), AtLeast(0),
        "The maximum time by which a record's timestamp may be ahead of the broker's clock.";
    public honoured "log.message.timestamp.before.max.ms", Long, Some("9223372036854775807"), AtLeast(0),
        "The maximum time by which a record's timestamp may be behind the broker's clock.";
    public honoured "log.message.timestamp.type" as LOG_MESSAGE_TIMESTAMP_TYPE: String,
        Text, Some("CreateTime"), OneOf(TIMESTAMP),
        "Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime).";
    public mapped "log.preallocate", Boolean, Some("false"), Any,
        "Has no effect: segment files are not preallocated.";
    public honoured "log.remote.copy.lag.bytes" as LOG_REMOTE_COPY_LAG_BYTES: i64,
        Long, Some("-1"), AtLeast(-1),
        "A closed segment is copied to tiered storage at the latest when this many bytes follow it; -1 means the \
         local retention.";
    public honoured "log.remote.copy.lag.ms" as LOG_REMOTE_COPY_LAG_MS: i64,
        Long, Some("0"), AtLeast(-1),
        "A closed segment is copied to tiered storage at the latest at this age; -1 means the local retention.";
    public honoured "log.retention.bytes" as LOG_RETENTION_BYTES: i64,
        Long, Some("-1"), Any,
        "The maximum size of a partition's log before its oldest segments are deleted; -1 means no limit.";
    public honoured "log.retention.check.interval.ms" as LOG_RETENTION_CHECK_INTERVAL_MS: Duration,
        Long, Some("300000"), AtLeast(1),
        "The interval at which logs are checked for segments that are eligible for deletion.";
    public honoured "log.retention.hours" as LOG_RETENTION_HOURS: i64,
        Int, Some("168"), Any,
        "The log retention time in hours, used if neither log.retention.ms nor log.retention.minutes is set.";
    public honoured "log.retention.minutes" as LOG_RETENTION_MINUTES: Option<i64>,
        Int, None, Any, "The log retention time in minutes, used if log.retention.ms is not set.";
    public honoured "log.retention.ms" as LOG_RETENTION_MS: Option<i64>,
        Long, None, Any, "The time for which records are retained; a negative one means no limit.";
    public honoured "log.roll.hours", Int, Some("168"), AtLeast(1), "The maximum age of the active segment in hours, used if log.roll.ms is not set.";
    public mapped "log.roll.jitter.hours", Int, Some("0"), AtLeast(0),
        "Has no effect: segments roll without jitter.";
    public mapped "log.roll.jitter.ms", Long, None, AtLeast(0),
        "Has no effect: segments roll without jitter.";
    public honoured "log.roll.ms", Long, None, AtLeast(1), "The maximum age of the active segment before a new one is rolled.";
    public honoured "log.segment.bytes" as LOG_SEGMENT_BYTES: u64,
        Int, Some("1073741824"), AtLeast(14),
        "The maximum size of a log segment file; at least 1 MiB.";
    public honoured "log.segment.delete.delay.ms", Long, Some("60000"), AtLeast(0),
        "The time to wait before a deleted file is removed from disk.";
    public honoured "log.stray.retention.ms" as LOG_STRAY_RETENTION_MS: i64,
        Long, Some("-1"), AtLeast(-1),
        "The time for which quarantined logs and records (directories ending in -stray) are retained; -1 means \
         no limit.";
    public honoured "max.connections" as MAX_CONNECTIONS: usize,
        Int, Some("2147483647"), AtLeast(0),
        "The maximum number of open client connections to the broker.";
    public honoured "max.connections.per.ip" as MAX_CONNECTIONS_PER_IP: usize,
        Int, Some("2147483647"), AtLeast(0),
        "The maximum number of open connections from one IP address.";
    public honoured "max.decompressed.message.bytes", Int, Some("2147483639"), Between(1, 2147483639),
        "The maximum size of one record in a compressed batch that is produced.";
    public honoured "max.incremental.fetch.session.cache.slots" as MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS: usize,
        Int, Some("1000"), AtLeast(0),
        "The maximum number of cached incremental fetch sessions.";
    public honoured "max.request.partition.size.limit" as MAX_REQUEST_PARTITION_SIZE_LIMIT: i32,
        Int, Some("2000"), AtLeast(1),
        "The maximum number of partitions in one DescribeTopicPartitions response.";
    public honoured "message.max.bytes" as MESSAGE_MAX_BYTES: u64,
        Int, Some("1048588"), AtLeast(0), "The maximum size of a record batch that the broker accepts.";
    public honoured "metadata.log.dir" as METADATA_LOG_DIR: String,
        Text, None, Any,
        "The directory that stores the metadata log. If not set, the first of log.dirs is used.";
    public honoured "metadata.log.max.record.bytes.between.snapshots"
        as METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS: usize,
        Long, Some("20971520"), AtLeast(1),
        "The number of bytes of metadata records after which a controller writes a new snapshot.";
    public mapped "metric.reporters" as METRIC_REPORTERS: Vec<String>,
        List, Some("org.apache.kafka.common.metrics.JmxReporter"), Any,
        "Has no effect: metrics are served over HTTP.";
    public honoured "min.insync.replicas" as MIN_INSYNC_REPLICAS: i32,
        Int, Some("1"), AtLeast(1),
        "The minimum number of in-sync replicas required to accept a write with acks=all.";
    public honoured "node.id" as NODE_ID: Option<i32>,
        Int, None, AtLeast(0), "The id of this node, which must be unique in the cluster.";
    public mapped "num.io.threads" as NUM_IO_THREADS: u64,
        Int, Some("8"), AtLeast(1),
        "Has no effect: the number of threads follows the number of CPU cores.";
    public mapped "num.network.threads" as NUM_NETWORK_THREADS: u64,
        Int, Some("3"), AtLeast(1),
        "Has no effect: the number of threads follows the number of CPU cores.";
    public honoured "num.partitions" as NUM_PARTITIONS: i32,
        Int, Some("1"), AtLeast(1), "The number of partitions of a topic that is created without a partition count.";
    public honoured "num.recovery.threads.per.data.dir" as NUM_RECOVERY_THREADS_PER_DATA_DIR: usize,
        Int, Some("2"), AtLeast(1),
        "The number of logs per log directory that are loaded concurrently.";
    public mapped "num.replica.fetchers" as NUM_REPLICA_FETCHERS: u64,
        Int, Some("1"), AtLeast(1),
        "Has no effect: a follower uses one fetch connection per leader.";
    public honoured "offset.metadata.max.bytes" as OFFSET_METADATA_MAX_BYTES: usize,
        Int, Some("4096"), AtLeast(0),
        "The maximum size of the metadata string in an offset commit.";
    public honoured "offsets.commit.timeout.ms" as OFFSETS_COMMIT_TIMEOUT_MS: Duration,
        Int, Some("5000"), AtLeast(1),
        "The maximum time that an offset commit waits for replication to all in-sync replicas.";
    public honoured "offsets.load.buffer.size" as OFFSETS_LOAD_BUFFER_SIZE: usize,
        Int, Some("5242880"), AtLeast(1),
        "The number of bytes read at a time when the coordinator loads group offsets.";
    public honoured "offsets.retention.check.interval.ms" as OFFSETS_RETENTION_CHECK_INTERVAL_MS: Duration,
        Long, Some("600000"), AtLeast(1),
        "The interval at which the coordinator checks for expired offsets.";
    public honoured "offsets.retention.minutes" as OFFSETS_RETENTION_MINUTES: u64,
        Int, Some("10080"), AtLeast(1),
        "The time for which the committed offsets of an empty group are retained.";
    public honoured "offsets.topic.num.partitions" as OFFSETS_TOPIC_NUM_PARTITIONS: i32,
        Int, Some("50"), AtLeast(1),
        "The number of partitions with which __consumer_offsets is created.";
    public honoured "offsets.topic.replication.factor" as OFFSETS_TOPIC_REPLICATION_FACTOR: i32,
        Short, Some("3"), AtLeast(1),
        "The replication factor with which __consumer_offsets is created.";
    public honoured "offsets.topic.segment.bytes" as OFFSETS_TOPIC_SEGMENT_BYTES: i32,
        Int, Some("104857600"), AtLeast(1),
        "The maximum segment size of __consumer_offsets.";
    public honoured "process.roles" as PROCESS_ROLES: Vec<String>,
        List, None, EachOf(&["broker", "controller"]),
        "The roles of this process: broker, controller, or both.";
    public honoured "producer.id.expiration.ms" as PRODUCER_ID_EXPIRATION_MS: Duration,
        Int, Some("86400000"), AtLeast(1),
        "The time after which the state of an idle idempotent producer expires.";
    public honoured "queued.max.request.bytes" as QUEUED_MAX_REQUEST_BYTES: i64,
        Long, Some("-1"), Any,
        "The memory for the requests and responses of all clients, and again of all nodes; -1 means 256 MiB, or a \
         sixteenth of the container's memory limit if that is less.";
    public mapped "queued.max.requests" as QUEUED_MAX_REQUESTS: usize,
        Int, Some("500"), AtLeast(1),
        "The maximum number of in-flight requests per connection before the broker stops reading from it.";
    public honoured "remote.log.manager.copy.max.bytes.per.second" as REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND: u64,
        Long, Some("9223372036854775807"), AtLeast(1),
        "The maximum rate at which a broker uploads records to the object store.";
    public honoured "remote.log.manager.fetch.max.bytes.per.second" as REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND: u64,
        Long, Some("9223372036854775807"), AtLeast(1),
        "The maximum rate at which a broker downloads records from the object store.";
    public honoured "remote.log.manager.task.interval.ms" as REMOTE_LOG_MANAGER_TASK_INTERVAL_MS: Duration,
        Long, Some("30000"), AtLeast(1),
        "The interval at which a leader looks for segments to copy to the object store.";
    public honoured "remote.log.reader.threads" as REMOTE_LOG_READER_THREADS: usize,
        Int, Some("10"), AtLeast(1),
        "The maximum number of concurrent downloads from the object store.";
    public honoured "remote.log.storage.system.enable" as REMOTE_LOG_STORAGE_SYSTEM_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether topics may use tiered storage. Brokers then need remote.log.storage.url.";
    public honoured "remote.log.storage.url" as REMOTE_LOG_STORAGE_URL: String,
        Text, None, Any,
        "The object store of tiered storage, the same for all brokers: s3://BUCKET/PREFIX with the optional \
         parameters region and endpoint, or file:///PATH for a shared directory.";
    public honoured "replica.fetch.backoff.ms" as REPLICA_FETCH_BACKOFF_MS: Duration,
        Int, Some("1000"), AtLeast(0),
        "The time that a follower backs off after a failed fetch.";
    public honoured "replica.fetch.max.bytes" as REPLICA_FETCH_MAX_BYTES: i32,
        Int, Some("1048576"), AtLeast(0),
        "The maximum number of bytes per partition that a follower requests.";
    public honoured "replica.fetch.min.bytes" as REPLICA_FETCH_MIN_BYTES: i32,
        Int, Some("1"), Any, "The minimum number of bytes that a follower's fetch waits for.";
    public honoured "replica.fetch.response.max.bytes" as REPLICA_FETCH_RESPONSE_MAX_BYTES: i32,
        Int, Some("10485760"), AtLeast(0),
        "The maximum number of bytes that a follower requests for an entire fetch response.";
    public honoured "replica.fetch.wait.max.ms" as REPLICA_FETCH_WAIT_MAX_MS: Duration,
        Int, Some("500"), AtLeast(0),
        "The maximum time that the leader delays a follower's fetch while it waits for data.";
    public honoured "replica.high.watermark.checkpoint.interval.ms"
        as REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS: Duration,
        Long, Some("5000"), AtLeast(1),
        "The interval at which high watermarks are checkpointed to disk.";
    public honoured "replica.lag.time.max.ms" as REPLICA_LAG_TIME_MAX_MS: Duration,
        Long, Some("30000"), AtLeast(1),
        "The maximum time that a follower may lag before the leader removes it from the ISR.";
    public honoured "replica.selector.class" as REPLICA_SELECTOR_CLASS: String,
        Text, None, BuiltIn(&["org.apache.kafka.common.replica.RackAwareReplicaSelector"]),
        "Lets a consumer fetch from an in-sync replica whose broker.rack is its client.rack. By default the leader serves all consumers.";
    public honoured "replica.socket.timeout.ms" as REPLICA_SOCKET_TIMEOUT_MS: Duration,
        Int, Some("30000"), AtLeast(0),
        "The time that a follower waits for a response from its leader.";
    public honoured "replication.quota.window.num" as REPLICATION_QUOTA_WINDOW_NUM: u64,
        Int, Some("11"), AtLeast(1),
        "The number of sample windows used to measure the rate of throttled replication.";
    public honoured "replication.quota.window.size.seconds" as REPLICATION_QUOTA_WINDOW_SIZE_SECONDS: u64,
        Int, Some("1"), AtLeast(1),
        "The length of each sample window for the rate of throttled replication.";
    public honoured "security.inter.broker.protocol" as SECURITY_INTER_BROKER_PROTOCOL: String,
        Text, Some("PLAINTEXT"), OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        "The security protocol for communication between brokers, if inter.broker.listener.name is not set.";
    public mapped "socket.listen.backlog.size", Int, Some("50"), AtLeast(1),
        "Has no effect: the operating system determines the listen backlog.";
    public mapped "socket.receive.buffer.bytes", Int, Some("102400"), Any,
        "Has no effect: the operating system sizes socket buffers.";
    public honoured "socket.request.max.bytes" as SOCKET_REQUEST_MAX_BYTES: usize,
        Int, Some("104857600"), AtLeast(1), "The maximum size of a request.";
    public mapped "socket.send.buffer.bytes", Int, Some("102400"), Any,
        "Has no effect: the operating system sizes socket buffers.";
    public mapped "telemetry.max.bytes", Int, Some("1048576"), AtLeast(1),
        "Has no effect: client metrics are not collected.";
    public mapped "transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, Some("10000"), AtLeast(1),
        "Has no effect: the coordinator aborts each transaction when its timeout expires.";
    public honoured "transaction.max.timeout.ms" as TRANSACTION_MAX_TIMEOUT_MS: Duration,
        Int, Some("900000"), AtLeast(1),
        "The maximum transaction timeout that a producer may request.";
    public honoured "transaction.partition.verification.enable" as TRANSACTION_PARTITION_VERIFICATION_ENABLE: bool,
        Boolean, Some("true"), Any,
        "Whether a leader verifies that a partition is part of a transaction before it appends the first records.";
    public mapped "transaction.remove.expired.transaction.cleanup.interval.ms", Int, Some("3600000"), AtLeast(1),
        "Has no effect: the coordinator removes each transactional id when it expires.";
    public honoured "transaction.state.log.load.buffer.size" as TRANSACTION_STATE_LOG_LOAD_BUFFER_SIZE: usize,
        Int, Some("5242880"), AtLeast(1),
        "The number of bytes read at a time when the coordinator loads transactions.";
    public honoured "transaction.state.log.min.isr" as TRANSACTION_STATE_LOG_MIN_ISR: i32,
        Int, Some("2"), AtLeast(1),
        "The minimum number of in-sync replicas for the transaction state topic.";
    public honoured "transaction.state.log.num.partitions" as TRANSACTION_STATE_LOG_NUM_PARTITIONS: i32,
        Int, Some("50"), AtLeast(1),
        "The number of partitions of the transaction state topic.";
    public honoured "transaction.state.log.replication.factor" as TRANSACTION_STATE_LOG_REPLICATION_FACTOR: i32,
        Short, Some("3"), AtLeast(1),
        "The replication factor of the transaction state topic.";
    public honoured "transaction.state.log.segment.bytes" as TRANSACTION_STATE_LOG_SEGMENT_BYTES: i32,
        Int, Some("104857600"), AtLeast(1),
        "The maximum segment size of the transaction state topic.";
    public honoured "transactional.id.expiration.ms" as TRANSACTIONAL_ID_EXPIRATION_MS: Duration,
        Int, Some("604800000"), AtLeast(1),
        "The time after which an idle transactional id expires.";
    public honoured "unclean.leader.election.enable" as UNCLEAN_LEADER_ELECTION_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether a replica that may be missing committed records can be elected leader as a last resort.";
    public honoured "unclean.recovery.strategy" as UNCLEAN_RECOVERY_STRATEGY: String,
        Text, Some("Balanced"), OneOfAnyCase(&["None", "Balanced", "Aggressive"]),
        "How a leader is elected when no replica is known to have all committed records. Balanced elects the \
         most complete replica once the LastKnownELR is back, Aggressive elects the most complete available replica, \
         and None waits for an operator.";
}
