//! Pure. The broker config keys of share groups in Kafka 4.4.0 (`ShareGroupConfig`, `ShareCoordinatorConfig`,
//! `GroupCoordinatorConfig`).

use super::{ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, keys};
use std::time::Duration;

keys! { KEYS in BrokerScope
    public honoured "errors.deadletterqueue.auto.create.topics.enable"
        as ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE: bool,
        Boolean, Some("false"), Any,
        "Whether a broker creates the dead-letter topic of a share group if it is missing.";
    public honoured "errors.deadletterqueue.topic.name.prefix" as ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX: String,
        Text, Some("dlq."), Any,
        "The prefix that the name of a dead-letter topic must have.";
    public honoured "group.share.assignment.interval.ms" as GROUP_SHARE_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("1000"), AtLeast(0),
        "The minimum time between two assignments of a share group.";
    public mapped "group.share.assignors" as GROUP_SHARE_ASSIGNORS: Vec<String>,
        List, Some("simple"), EachOf(&["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"]),
        "Has no effect: share groups have only the assignor simple.";
    public honoured "group.share.delivery.count.limit" as GROUP_SHARE_DELIVERY_COUNT_LIMIT: u64,
        Int, Some("5"), Between(2, 10),
        "The number of deliveries after which a share group gives up a record.";
    internal ignored "group.share.dlq.manager.class.name", Text, Some("org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager"), Any, "";
    public honoured "group.share.heartbeat.interval.ms" as GROUP_SHARE_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("5000"), AtLeast(1),
        "The heartbeat interval that the coordinator gives to the members of a share group.";
    internal ignored "group.share.initialize.retry.interval.ms", Int, Some("30000"), AtLeast(1), "";
    public honoured "group.share.max.assignment.interval.ms" as GROUP_SHARE_MAX_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("15000"), AtLeast(0),
        "The maximum share.assignment.interval.ms, for both group overrides and the broker default.";
    public honoured "group.share.max.delivery.count.limit" as GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT: u64,
        Int, Some("10"), Between(5, 25),
        "The maximum share.delivery.count.limit, for both group overrides and the broker default.";
    public honoured "group.share.max.heartbeat.interval.ms" as GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("15000"), AtLeast(1),
        "The maximum share.heartbeat.interval.ms, for both group overrides and the broker default.";
    public honoured "group.share.max.partition.max.record.locks" as GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS: u64,
        Int, Some("4000"), Between(2000, 10000),
        "The maximum share.partition.max.record.locks, for both group overrides and the broker default.";
    public honoured "group.share.max.record.lock.duration.ms" as GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS: Duration,
        Int, Some("60000"), Between(30000, 3600000),
        "The maximum share.record.lock.duration.ms, for both group overrides and the broker default.";
    public honoured "group.share.max.session.timeout.ms" as GROUP_SHARE_MAX_SESSION_TIMEOUT_MS: Duration,
        Int, Some("60000"), AtLeast(1),
        "The maximum share.session.timeout.ms, for both group overrides and the broker default.";
    public honoured "group.share.max.share.sessions" as GROUP_SHARE_MAX_SHARE_SESSIONS: usize,
        Int, Some("2000"), AtLeast(1),
        "The maximum number of share sessions on a broker.";
    public honoured "group.share.max.size" as GROUP_SHARE_MAX_SIZE: usize,
        Int, Some("200"), Between(1, 1000),
        "The maximum number of members in a share group.";
    public honoured "group.share.min.assignment.interval.ms" as GROUP_SHARE_MIN_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("0"), AtLeast(0),
        "The minimum share.assignment.interval.ms, for both group overrides and the broker default.";
    public honoured "group.share.min.delivery.count.limit" as GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT: u64,
        Int, Some("2"), Between(2, 5),
        "The minimum share.delivery.count.limit, for both group overrides and the broker default.";
    public honoured "group.share.min.heartbeat.interval.ms" as GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("5000"), AtLeast(1),
        "The minimum share.heartbeat.interval.ms, for both group overrides and the broker default.";
    public honoured "group.share.min.partition.max.record.locks" as GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS: u64,
        Int, Some("100"), Between(100, 2000),
        "The minimum share.partition.max.record.locks, for both group overrides and the broker default.";
    public honoured "group.share.min.record.lock.duration.ms" as GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS: Duration,
        Int, Some("15000"), Between(1000, 30000),
        "The minimum share.record.lock.duration.ms, for both group overrides and the broker default.";
    public honoured "group.share.min.session.timeout.ms" as GROUP_SHARE_MIN_SESSION_TIMEOUT_MS: Duration,
        Int, Some("45000"), AtLeast(1),
        "The minimum share.session.timeout.ms, for both group overrides and the broker default.";
    public honoured "group.share.partition.max.record.locks" as GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS: u64,
        Int, Some("2000"), Between(100, 10000),
        "The maximum number of records of one partition that a share group has in flight.";
    public honoured "group.share.record.lock.duration.ms" as GROUP_SHARE_RECORD_LOCK_DURATION_MS: Duration,
        Int, Some("30000"), Between(1000, 3600000),
        "The time for which a member of a share group holds a record before it is delivered again.";
    public honoured "group.share.session.timeout.ms" as GROUP_SHARE_SESSION_TIMEOUT_MS: Duration,
        Int, Some("45000"), AtLeast(1),
        "The time without a heartbeat after which the coordinator removes a member of a share group.";
    public ignored "share.coordinator.append.linger.ms", Int, Some("-1"), AtLeast(-1), "";
    public ignored "share.coordinator.cached.buffer.max.bytes", Int, Some("1048588"), AtLeast(524288), "";
    internal honoured "share.coordinator.cold.partition.snapshot.interval.ms"
        as SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS: Duration,
        Int, Some("300000"), AtLeast(1),
        "The interval at which idle share partitions get a new snapshot, so that their old one can be deleted.";
    public honoured "share.coordinator.load.buffer.size" as SHARE_COORDINATOR_LOAD_BUFFER_SIZE: usize,
        Int, Some("5242880"), AtLeast(1),
        "The number of bytes read at a time when the coordinator loads share partitions.";
    public honoured "share.coordinator.snapshot.update.records.per.snapshot"
        as SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT: u64,
        Int, Some("500"), Between(0, 500),
        "The number of update records between two snapshots of a share partition.";
    public honoured "share.coordinator.state.topic.min.isr" as SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: i32,
        Short, Some("2"), AtLeast(1),
        "The minimum number of in-sync replicas for the share group state topic.";
    public honoured "share.coordinator.state.topic.num.partitions" as SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS: i32,
        Int, Some("50"), AtLeast(1),
        "The number of partitions of the share group state topic.";
    internal honoured "share.coordinator.state.topic.prune.interval.ms"
        as SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS: Duration,
        Int, Some("300000"), AtLeast(1),
        "The interval at which superseded records of the share group state topic are deleted.";
    public honoured "share.coordinator.state.topic.replication.factor"
        as SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: i32,
        Short, Some("3"), AtLeast(1),
        "The replication factor of the share group state topic.";
    public honoured "share.coordinator.state.topic.segment.bytes" as SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES: i32,
        Int, Some("104857600"), AtLeast(1),
        "The maximum segment size of the share group state topic.";
    public honoured "share.coordinator.write.timeout.ms" as SHARE_COORDINATOR_WRITE_TIMEOUT_MS: Duration,
        Int, Some("5000"), AtLeast(1),
        "The time for which the share coordinator waits for its records to be committed.";
}
