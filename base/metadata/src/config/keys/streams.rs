//! Pure. The broker config keys of streams groups in Kafka 4.4.0 (`GroupCoordinatorConfig`).

use super::{ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, keys};
use std::time::Duration;

keys! { KEYS in BrokerScope
    internal honoured "group.streams.acceptable.recovery.lag" as GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG: u64,
        Long, Some("10000"), AtLeast(0),
        "The lag, in records, up to which the members of a streams group count a task as restored.";
    public honoured "group.streams.assignment.interval.ms" as GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("1000"), AtLeast(0),
        "The minimum time between two assignments of a streams group.";
    public mapped "group.streams.assignors", List, Some("sticky"), EachOf(&["sticky"]),
        "Has no effect: streams groups have only the assignor sticky.";
    public honoured "group.streams.heartbeat.interval.ms" as GROUP_STREAMS_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("5000"), AtLeast(1),
        "The heartbeat interval that the coordinator gives to the members of a streams group.";
    public honoured "group.streams.initial.rebalance.delay.ms" as GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS: Duration,
        Int, Some("3000"), AtLeast(0),
        "The time for which a streams group waits for further members before its first assignment.";
    public honoured "group.streams.max.assignment.interval.ms" as GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("15000"), AtLeast(0),
        "The maximum streams.assignment.interval.ms, for both group overrides and the broker default.";
    public honoured "group.streams.max.heartbeat.interval.ms" as GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("15000"), AtLeast(1),
        "The maximum streams.heartbeat.interval.ms, for both group overrides and the broker default.";
    public honoured "group.streams.max.session.timeout.ms" as GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS: Duration,
        Int, Some("60000"), AtLeast(1),
        "The maximum streams.session.timeout.ms, for both group overrides and the broker default.";
    public honoured "group.streams.max.size" as GROUP_STREAMS_MAX_SIZE: usize,
        Int, Some("2147483647"), AtLeast(1),
        "The maximum number of members in a streams group.";
    public honoured "group.streams.max.standby.replicas" as GROUP_STREAMS_MAX_STANDBY_REPLICAS: usize,
        Int, Some("2"), AtLeast(0),
        "The maximum streams.num.standby.replicas, for both group overrides and the broker default.";
    internal honoured "group.streams.max.warmup.replicas" as GROUP_STREAMS_MAX_WARMUP_REPLICAS: usize,
        Int, Some("20"), AtLeast(0),
        "The maximum streams.num.warmup.replicas of a group.";
    public honoured "group.streams.min.assignment.interval.ms" as GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS: Duration,
        Int, Some("0"), AtLeast(0),
        "The minimum streams.assignment.interval.ms, for both group overrides and the broker default.";
    public honoured "group.streams.min.heartbeat.interval.ms" as GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS: Duration,
        Int, Some("5000"), AtLeast(1),
        "The minimum streams.heartbeat.interval.ms, for both group overrides and the broker default.";
    public honoured "group.streams.min.session.timeout.ms" as GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS: Duration,
        Int, Some("45000"), AtLeast(1),
        "The minimum streams.session.timeout.ms, for both group overrides and the broker default.";
    internal honoured "group.streams.min.task.offset.interval.ms" as GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS: Duration,
        Int, Some("15000"), AtLeast(1),
        "The minimum streams.task.offset.interval.ms, for both group overrides and the broker default.";
    public honoured "group.streams.num.standby.replicas" as GROUP_STREAMS_NUM_STANDBY_REPLICAS: usize,
        Int, Some("0"), AtLeast(0),
        "The number of standbys of each stateful task of a streams group.";
    public honoured "group.streams.rack.aware.assignment.tags" as GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS: Vec<String>,
        List, Some(""), Any,
        "The client tags that the members of a streams group should have. The assignor does not read them.";
    public honoured "group.streams.session.timeout.ms" as GROUP_STREAMS_SESSION_TIMEOUT_MS: Duration,
        Int, Some("45000"), AtLeast(1),
        "The time without a heartbeat after which the coordinator removes a member of a streams group.";
    internal honoured "group.streams.task.offset.interval.ms" as GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS: Duration,
        Int, Some("60000"), AtLeast(1),
        "How often the members of a streams group report the offsets of their state.";
}
