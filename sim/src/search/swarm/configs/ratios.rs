//! Pure. Gives a scenario Kafka's default timeouts, all divided by one number.
//!
//! Timeouts that are drawn one by one have about the same length, so a node that waits for the wrong one looks right. In
//! Kafka, `replica.lag.time.max.ms` is more than three broker sessions.

use super::KeyedRng;
use metadata::config::{BrokerKey, broker_keys};
use scenario::{ClusterSpec, Defaults, Scenario, WorkloadKind};
use std::time::Duration;

/// The range of the divisor, with which a timeline still outlasts each timeout of the nodes.
const DIVISORS: (u64, u64) = (5, 7);

/// The timeouts of the quorum are left out, because the network's delays do not shrink with them. So is
/// `replica.fetch.wait.max.ms`, which would multiply the fetches of idle followers.
const OF_NODES: [BrokerKey<Duration>; 6] = [
    broker_keys::BROKER_HEARTBEAT_INTERVAL_MS,
    broker_keys::BROKER_SESSION_TIMEOUT_MS,
    broker_keys::OFFSETS_COMMIT_TIMEOUT_MS,
    broker_keys::REPLICA_FETCH_BACKOFF_MS,
    broker_keys::REPLICA_LAG_TIME_MAX_MS,
    broker_keys::REPLICA_SOCKET_TIMEOUT_MS,
];
const OF_SHARE_GROUPS: [BrokerKey<Duration>; 4] = [
    broker_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS,
    broker_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS,
    broker_keys::GROUP_SHARE_SESSION_TIMEOUT_MS,
    broker_keys::SHARE_COORDINATOR_WRITE_TIMEOUT_MS,
];
/// The range of the divisor for groups, with which a timeline outlasts several sessions.
const GROUP_DIVISORS: (u64, u64) = (11, 15);
const OF_GROUPS: [BrokerKey<Duration>; 3] = [
    broker_keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS,
    broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS,
    broker_keys::GROUP_INITIAL_REBALANCE_DELAY_MS,
];
/// The default `max.poll.interval.ms` of Java's consumer.
const MAX_POLL_INTERVAL_MS: u64 = 300_000;
/// Its defaults that it refuses with the consumer protocol, in milliseconds.
const OF_CLASSIC_CONSUMERS: [(&str, u64); 2] = [("heartbeat.interval.ms", 3_000), ("session.timeout.ms", 45_000)];
/// The defaults of Java's producer, in milliseconds. A transactional one draws a timeout that a run can reach.
const OF_PRODUCERS: [(&str, u64); 2] = [("request.timeout.ms", 30_000), ("delivery.timeout.ms", 120_000)];

/// Sets the timeouts of the nodes, and of each producer that has none of its own.
pub fn scale_kafka_timeouts(draws: &KeyedRng, scenario: &mut Scenario) {
    let divisor = draws.between("divisor", 0, DIVISORS.0, DIVISORS.1);
    let kafka = ClusterSpec { defaults: Defaults::Kafka, ..ClusterSpec::default() };
    let of_share_groups = if scenario.has_share_groups() { &OF_SHARE_GROUPS[..] } else { &[] };
    for key in OF_NODES.iter().chain(of_share_groups) {
        scenario.cluster.properties.set(key.name(), kafka.longest(key.in_millis()) / divisor);
    }

    let is_producer = |kind| matches!(kind, WorkloadKind::Produce | WorkloadKind::Transact);
    for workload in scenario.workloads.iter_mut().filter(|workload| is_producer(workload.kind())) {
        let properties = &mut workload.settings_mut().expect("a producer has settings").properties;
        if OF_PRODUCERS.iter().all(|(name, _)| !properties.contains_key(*name)) {
            for (name, default_ms) in OF_PRODUCERS {
                properties.set(name, default_ms / divisor);
            }
        }
    }
}

/// Sets the timeouts of consumers and their groups. With Kafka's, a rebalance may take almost seven sessions.
pub fn scale_kafka_group_timeouts(draws: &KeyedRng, scenario: &mut Scenario) {
    let divisor = draws.between("divisor", 0, GROUP_DIVISORS.0, GROUP_DIVISORS.1);
    let kafka = ClusterSpec { defaults: Defaults::Kafka, ..ClusterSpec::default() };
    for key in OF_GROUPS {
        scenario.cluster.properties.set(key.name(), kafka.longest(key.in_millis()) / divisor);
    }

    for workload in scenario.workloads.iter_mut().filter(|workload| workload.kind().joins_consumer_group()) {
        let properties = &mut workload.settings_mut().expect("a member has settings").properties;
        properties.set("max.poll.interval.ms", MAX_POLL_INTERVAL_MS / divisor);
        if properties.get("group.protocol").is_some_and(|name| name == "consumer") {
            continue;
        }
        for (name, default_ms) in OF_CLASSIC_CONSUMERS {
            properties.set(name, default_ms / divisor);
        }
    }
}
