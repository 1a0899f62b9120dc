//! Tests of Kafka's limits on new config values.

use super::*;

/// Parses space-separated `key=value` pairs.
fn configs(text: &str) -> SortedMap<String, String> {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').expect("key=value"));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn properties(text: &str) -> Properties {
    configs(text).iter().fold(Properties::new(), |all, (name, value)| all.with(name, value).expect("a usable value"))
}

/// Static configurations that Kafka rejects, each with a substring of the expected error message.
const REJECTED: &[(&str, &str)] = &[
    ("log.segment.bytes=1048575", "log.segment.bytes: Value must be at least 1048576"),
    ("offsets.topic.segment.bytes=4096", "offsets.topic.segment.bytes: Value must be at least 1048576"),
    ("log.cleaner.threads=0", "log.cleaner.threads: Value must be at least 1"),
    ("log.retention.ms=0", "log.retention.ms: Value must be at least 1, or -1"),
    ("log.retention.minutes=0", "log.retention.minutes: Value must be at least 1, or -1"),
    ("log.retention.hours=0", "log.retention.hours: Value must be at least 1, or -1"),
    ("log.dirs=", "log.dirs: The list must not be empty"),
    ("log.dirs=/a,", "log.dirs: An entry is empty"),
    ("log.cleanup.policy=delete,,compact", "log.cleanup.policy: An entry is empty"),
    ("group.consumer.assignors=", "group.consumer.assignors: The list must not be empty"),
    ("group.coordinator.rebalance.protocols=consumer", "add classic"),
    ("replica.socket.timeout.ms=499", "more than replica.socket.timeout.ms (499)"),
    ("replica.lag.time.max.ms=499", "more than replica.lag.time.max.ms (499)"),
    ("log.cleaner.min.compaction.lag.ms=2 log.cleaner.max.compaction.lag.ms=1", "max.compaction.lag.ms (1)"),
    ("group.consumer.heartbeat.interval.ms=4999", "group.consumer.min.heartbeat.interval.ms (5000)"),
    ("group.consumer.heartbeat.interval.ms=15001", "group.consumer.max.heartbeat.interval.ms (15000)"),
    ("group.consumer.session.timeout.ms=44999", "group.consumer.min.session.timeout.ms (45000)"),
    ("group.consumer.session.timeout.ms=60001", "group.consumer.max.session.timeout.ms (60000)"),
    ("group.consumer.min.session.timeout.ms=1 group.consumer.session.timeout.ms=5000", "must be less than"),
    ("log.cleaner.dedupe.buffer.size=1048576", "write at least 1048577"),
    ("log.cleaner.threads=128", "log.cleaner.threads (128)"),
    ("queued.max.request.bytes=1000", "write at least 104857600"),
    ("max.connections.per.ip=0", "max.connections.per.ip (0)"),
    ("connections.max.idle.ms=100", "write more than 100"),
];

#[test]
fn static_check_rejects_configs_that_kafka_rejects() {
    for (config, expected) in REJECTED {
        let error = check_static(&properties(config)).expect_err(config).to_string();
        assert!(error.contains(expected) && !error.contains('\n'), "{config}: {error}");
    }
}

#[test]
fn static_check_accepts_configs_that_kafka_accepts() {
    for config in [
        "",
        "log.segment.bytes=1048576",
        "segment.bytes=1",
        "log.retention.ms=-1 log.retention.hours=0",
        "log.cleanup.policy=",
        "replica.lag.time.max.ms=500",
        "group.consumer.min.session.timeout.ms=6000 group.consumer.session.timeout.ms=6000",
        "log.cleaner.dedupe.buffer.size=1048577",
        "queued.max.request.bytes=1000 socket.request.max.bytes=1000",
        "max.connections.per.ip=1",
        "max.connections.per.ip=0 max.connections.per.ip.overrides=127.0.0.1:5",
        "connections.max.idle.ms=-1",
    ] {
        assert_eq!(check_static(&properties(config)), Ok(()), "{config}");
    }
}

#[test]
fn checks_accept_everything_when_limits_are_relaxed() {
    let relaxed = "gregor.config.limits=relaxed";
    for (config, _) in REJECTED {
        assert_eq!(check_static(&properties(&format!("{relaxed} {config}"))), Ok(()), "{config}");
    }
    let controller = properties(relaxed);
    let none = SortedMap::new();
    assert_eq!(check_topic_change(&controller, &none, &configs("segment.bytes=1024")), Ok(()));
    assert_eq!(check_broker_change(&controller, &none, &configs("log.segment.bytes=1024")), Ok(()));
}

#[test]
fn change_checks_ignore_violation_when_already_stored() {
    let controller = Properties::new();
    let topic = |after: &str| check_topic_change(&controller, &configs("segment.bytes=1024"), &configs(after));
    assert_eq!(topic("segment.bytes=1024 retention.ms=0"), Ok(()));
    assert!(topic("segment.bytes=2048").is_err());
    let broker = |after: &str| check_broker_change(&controller, &configs("log.segment.bytes=1024"), &configs(after));
    assert_eq!(broker("log.segment.bytes=1024 log.retention.ms=1"), Ok(()));
    assert!(broker("log.segment.bytes=1024 log.retention.ms=0").is_err());
    assert!(broker("log.segment.bytes=2048").is_err());
}

#[test]
fn thread_count_can_at_most_halve_or_double_its_static_value() {
    let broker = properties("node.id=1 num.io.threads=32");
    let accepts = |count| check_thread_counts(&Image::default(), &broker, &[("num.io.threads", Some(count))]).is_ok();
    assert_eq!(["15", "16", "64", "65"].map(accepts), [false, true, true, false]);
}

#[test]
fn reporter_plug_in_is_rejected_only_in_dynamic_change() {
    let config = "metric.reporters=no.such.Reporter";
    let none = SortedMap::new();
    assert_eq!(check_static(&properties(config)), Ok(()));
    assert!(check_broker_change(&Properties::new(), &none, &configs(config)).is_err());
}
