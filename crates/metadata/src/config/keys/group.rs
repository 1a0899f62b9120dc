//! Pure. The group config keys of Kafka 4.3.1 (`GroupConfig`; KIP-848 and later).

use super::{ConfigKey, ConfigType::*, ConfigValidator::*, KeyTreatment, keys};

keys! { KEYS
    public ignored "consumer.assignment.interval.ms", Int, Some("1000"), AtLeast(0), "";
    public honoured "consumer.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1),
        "The heartbeat interval that the coordinator gives to the members of this consumer group.";
    public honoured "consumer.session.timeout.ms", Int, Some("45000"), AtLeast(1),
        "The time without a heartbeat after which the coordinator removes a member of this consumer group.";
    public ignored "share.assignment.interval.ms", Int, Some("1000"), AtLeast(0), "";
    public ignored "share.auto.offset.reset", Text, Some("latest"), Any, "";
    public ignored "share.delivery.count.limit", Int, Some("5"), AtLeast(2), "";
    public ignored "share.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), "";
    public ignored "share.isolation.level", Text, Some("read_uncommitted"), OneOf(&["read_committed", "read_uncommitted"]), "";
    public ignored "share.partition.max.record.locks", Int, Some("2000"), AtLeast(100), "";
    public ignored "share.record.lock.duration.ms", Int, Some("30000"), AtLeast(1000), "";
    public ignored "share.renew.acknowledge.enable", Boolean, Some("true"), Any, "";
    public ignored "share.session.timeout.ms", Int, Some("45000"), AtLeast(1), "";
    public ignored "streams.assignment.interval.ms", Int, Some("1000"), AtLeast(0), "";
    public ignored "streams.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), "";
    public ignored "streams.initial.rebalance.delay.ms", Int, Some("3000"), AtLeast(0), "";
    public ignored "streams.num.standby.replicas", Int, Some("0"), AtLeast(0), "";
    public ignored "streams.session.timeout.ms", Int, Some("45000"), AtLeast(1), "";
}

/// The bounds of group configs: each group key with the broker keys that set its minimum, if any, and its maximum
/// (`GroupConfig.validateValues`).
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
        "share.heartbeat.interval.ms",
        Some("group.share.min.heartbeat.interval.ms"),
        "group.share.max.heartbeat.interval.ms",
    ),
    ("share.session.timeout.ms", Some("group.share.min.session.timeout.ms"), "group.share.max.session.timeout.ms"),
    (
        "share.record.lock.duration.ms",
        Some("group.share.min.record.lock.duration.ms"),
        "group.share.max.record.lock.duration.ms",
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
