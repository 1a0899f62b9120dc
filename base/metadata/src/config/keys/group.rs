//! Pure. The group config keys of Kafka 4.4.0 (`GroupConfig`; KIP-848 and later).

use super::{ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, keys};

keys! { KEYS
    public ignored "consumer.assignment.interval.ms", Int, Some("1000"), AtLeast(0), "";
    internal ignored "consumer.assignor.offload.enable", Boolean, Some("true"), Any, "";
    public honoured "consumer.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1),
        "The heartbeat interval that the coordinator gives to the members of this consumer group.";
    public honoured "consumer.session.timeout.ms", Int, Some("45000"), AtLeast(1),
        "The time without a heartbeat after which the coordinator removes a member of this consumer group.";
    public honoured "errors.deadletterqueue.copy.record.enable", Boolean, Some("false"), Any,
        "Whether a dead letter has the key and the value of the original record.";
    public honoured "errors.deadletterqueue.topic.name", Text, Some(""), Any,
        "The topic that gets the records which this share group gives up (KIP-1191), or empty for none.";
    public honoured "share.assignment.interval.ms", Int, Some("1000"), AtLeast(0),
        "The minimum time between two assignments of this share group.";
    internal ignored "share.assignor.offload.enable", Boolean, Some("true"), Any, "";
    public honoured "share.auto.offset.reset", Text, Some("latest"), Any,
        "Where this share group starts to read a topic: earliest, latest or by_duration:PnDTnHnMn.nS.";
    public honoured "share.delivery.count.limit", Int, Some("5"), AtLeast(2),
        "The number of deliveries after which this share group gives up a record.";
    public honoured "share.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1),
        "The heartbeat interval that the coordinator gives to the members of this share group.";
    public honoured "share.isolation.level", Text, Some("read_uncommitted"), OneOf(&["read_committed", "read_uncommitted"]),
        "Whether this share group gets the records of open and aborted transactions.";
    public honoured "share.partition.max.record.locks", Int, Some("2000"), AtLeast(100),
        "The maximum number of records of one partition that this share group has in flight.";
    public honoured "share.record.lock.duration.ms", Int, Some("30000"), AtLeast(1000),
        "The time for which a member of this share group holds a record before it is delivered again.";
    public honoured "share.renew.acknowledge.enable", Boolean, Some("true"), Any,
        "Whether the members of this share group may renew their locks (KIP-1222).";
    public honoured "share.session.timeout.ms", Int, Some("45000"), AtLeast(1),
        "The time without a heartbeat after which the coordinator removes a member of this share group.";
    internal ignored "streams.acceptable.recovery.lag", Long, Some("10000"), AtLeast(0), "";
    public ignored "streams.assignment.interval.ms", Int, Some("1000"), AtLeast(0), "";
    public ignored "streams.assignor.name", Text, Some("sticky"), Any, "";
    internal ignored "streams.assignor.offload.enable", Boolean, Some("true"), Any, "";
    public ignored "streams.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), "";
    public ignored "streams.initial.rebalance.delay.ms", Int, Some("3000"), AtLeast(0), "";
    public ignored "streams.num.standby.replicas", Int, Some("0"), AtLeast(0), "";
    internal ignored "streams.num.warmup.replicas", Int, Some("2"), AtLeast(0), "";
    public ignored "streams.rack.aware.assignment.tags", List, Some(""), Any, "";
    public ignored "streams.session.timeout.ms", Int, Some("45000"), AtLeast(1), "";
    internal ignored "streams.task.offset.interval.ms", Int, Some("60000"), AtLeast(1), "";
}

/// The bounds of group configs: each group key with the broker keys that set its minimum, if any, and its maximum
/// (`GroupConfig.validateValues`). Those of share groups are in `config/share.rs`.
pub(in crate::config) const LIMITS: &[(&str, Option<&str>, &str)] = &[
    (
        "consumer.heartbeat.interval.ms",
        Some("group.consumer.min.heartbeat.interval.ms"),
        "group.consumer.max.heartbeat.interval.ms",
    ),
    (
        "consumer.session.timeout.ms",
        Some("group.consumer.min.session.timeout.ms"),
        "group.consumer.max.session.timeout.ms",
    ),
    (
        "streams.heartbeat.interval.ms",
        Some("group.streams.min.heartbeat.interval.ms"),
        "group.streams.max.heartbeat.interval.ms",
    ),
    (
        "streams.session.timeout.ms",
        Some("group.streams.min.session.timeout.ms"),
        "group.streams.max.session.timeout.ms",
    ),
    ("streams.num.standby.replicas", None, "group.streams.max.standby.replicas"),
];
