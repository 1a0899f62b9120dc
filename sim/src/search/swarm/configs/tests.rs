//! Tests that the search sets every config key that has an effect and changes every dynamic one, or says why it does not.

use super::*;
use crate::{search::swarm, world::nodes};
use client::admin::ConfigResource;
use collections::{SortedMap, SortedSet};
use metadata::config::{
    broker_keys,
    keys::{ConfigScope, KeyTreatment},
};
use scenario::{AdminOperation, ClientOptions};
use std::sync::LazyLock;

/// Reasons, each with its keys. A name that ends in a dot stands for all keys that start with it.
type Reasons = &'static [(&'static str, &'static [&'static str])];

const THROTTLE: &str = "the operation `throttle` sets it";
const TIERING: &str = "swarm/tiering.rs only enables tiered storage; the broker's cluster tests change the rest";
const HANGS: &str = "without it a late write opens a transaction that never ends, as in Kafka";
const REJECTS: &str = "it only rejects requests, and the checks require that the workloads make progress";

/// The broker keys with which no generated scenario starts.
const BROKER_KEYS: Reasons = &[
    ("every URL stands for the simulated store", &["remote.log.storage.url"]),
    ("with it, an operator gives up records in the store", &["gregor.remote.log.write.without.store.enable"]),
    (TIERING, &["gregor.remote.log.copy.", "gregor.remote.storage."]),
    ("a tiered topic has its own value", &["log.local.retention.", "log.remote.copy.lag."]),
    (
        "it follows from the simulated hosts and disks",
        &[
            "advertised.listeners",
            "controller.listener.names",
            "controller.quorum.auto.join.enable",
            "controller.quorum.bootstrap.servers",
            "controller.quorum.voters",
            "inter.broker.listener.name",
            "listeners",
            "log.dirs",
            "metadata.log.dir",
            "process.roles",
        ],
    ),
    (
        "it is another name or unit for a key that the simulator sets",
        &[
            "broker.id",
            "log.dir",
            "log.flush.scheduler.interval.ms",
            "log.roll.hours",
            "security.inter.broker.protocol",
        ],
    ),
    (
        "a scenario starts with its topic key, and a timeline changes both",
        &[
            "log.cleaner.delete.retention.ms",
            "log.cleanup.policy",
            "log.retention.bytes",
            "log.retention.hours",
            "log.retention.minutes",
            "log.retention.ms",
            "unclean.leader.election.enable",
        ],
    ),
    (
        "a timeline sets its group key",
        &[
            "group.streams.acceptable.recovery.lag",
            "group.streams.rack.aware.assignment.tags",
            "group.streams.task.offset.interval.ms",
        ],
    ),
    ("only the command `gregor server` reads it", &["gregor.http.listener", "gregor.log.format"]),
    (
        "the simulated network has no TLS and no OAuth provider, and nodes do not log in",
        &["ssl.", "sasl.oauthbearer.", "sasl.mechanism.", "java.security.auth.login.config"],
    ),
    ("its values all select the built-in code", &["principal.builder.class", "sasl.server.callback.handler.class"]),
    ("every topic is created with its own value", &["default.replication.factor", "num.partitions"]),
    ("a scenario creates its dead-letter topics, with the default prefix", &["errors.deadletterqueue."]),
    ("a secured cluster sets it with the prefix of its listener", &["sasl.jaas.config"]),
    (HANGS, &["transaction.partition.verification.enable"]),
    (THROTTLE, &["follower.replication.throttled.rate", "leader.replication.throttled.rate"]),
    (
        REJECTS,
        &[
            "cordoned.log.dirs",
            "delete.topic.enable",
            "gregor.producer.ids.max",
            "group.consumer.max.assignment.interval.ms",
            "group.consumer.max.heartbeat.interval.ms",
            "group.consumer.max.session.timeout.ms",
            "group.consumer.min.assignment.interval.ms",
            "group.coordinator.rebalance.protocols",
            "group.max.session.timeout.ms",
            "group.share.max.",
            "group.share.min.assignment.interval.ms",
            "group.share.min.delivery.count.limit",
            "group.share.min.partition.max.record.locks",
            "group.streams.max.",
            "group.streams.min.assignment.interval.ms",
            "group.streams.min.task.offset.interval.ms",
            "log.message.timestamp.after.max.ms",
            "log.message.timestamp.before.max.ms",
            "max.connections",
            "max.connections.",
            "max.decompressed.message.bytes",
            "message.max.bytes",
            "offset.metadata.max.bytes",
            "sasl.server.max.receive.size",
            "socket.request.max.bytes",
            "transaction.max.timeout.ms",
        ],
    ),
];

/// The topic keys with which no generated scenario starts.
const TOPIC_KEYS: Reasons = &[
    (TIERING, &["gregor.remote.storage.", "remote.log."]),
    ("it is another name for segment.bytes", &["internal.segment.bytes"]),
    ("the workload `mirror` sets it", &["gregor.mirror"]),
    ("the search sets its broker key", &["unclean.recovery.strategy"]),
    (THROTTLE, &["follower.replication.throttled.replicas", "leader.replication.throttled.replicas"]),
    (REJECTS, &["max.decompressed.message.bytes", "message.timestamp.after.max.ms", "message.timestamp.before.max.ms"]),
];

/// The group keys with which no generated scenario starts.
const GROUP_KEYS: Reasons =
    &[("only a share group can start with configs, so a timeline sets it", &["consumer.", "streams."])];

/// The dynamic broker keys that no timeline changes.
const UNCHANGED_BROKER_KEYS: Reasons = &[
    (TIERING, &["gregor.remote.", "log.local.retention.", "log.remote.copy.lag.", "remote.log.manager."]),
    (HANGS, &["transaction.partition.verification.enable"]),
    (
        REJECTS,
        &[
            "cordoned.log.dirs",
            "gregor.producer.ids.max",
            "log.message.timestamp.after.max.ms",
            "log.message.timestamp.before.max.ms",
            "max.connections",
            "max.connections.",
            "max.decompressed.message.bytes",
        ],
    ),
];

/// The topic keys that no timeline changes.
const UNCHANGED_TOPIC_KEYS: Reasons = &[
    (TIERING, &["gregor.remote.storage.", "local.retention.", "remote."]),
    ("it is another name for segment.bytes", &["internal.segment.bytes"]),
    ("the workload `mirror` sets it", &["gregor.mirror"]),
    (REJECTS, &["max.decompressed.message.bytes", "message.timestamp.after.max.ms", "message.timestamp.before.max.ms"]),
];

/// The keys of clients that no generated scenario has.
const CLIENT_KEYS: Reasons = &[
    ("a group member draws it when it starts", &["enable.auto.commit"]),
    ("the checks require that a consumer skips no record", &["auto.offset.reset"]),
    ("the checks rely on the consumers to notice a corrupt batch", &["check.crcs"]),
    ("it only makes a producer give up", &["buffer.memory", "max.block.ms", "max.request.size", "retries"]),
];

/// Random scenarios, without the variations of built-in ones.
static SCENARIOS: LazyLock<Vec<Scenario>> =
    LazyLock::new(|| (0..400).map(swarm::scenario).filter(|scenario| !scenario.title.contains("variation")).collect());

/// Returns the names of the keys of a scope with which a scenario starts.
fn keys_of(scenario: &Scenario, scope: ConfigScope) -> Vec<String> {
    let mut names = Vec::new();
    if scope == ConfigScope::Broker {
        let properties = nodes::server_properties(&scenario.cluster, 1).unwrap();
        names.extend(properties.iter().map(|(name, _)| name.to_owned()).chain(scenario.cluster.property_names()));
    } else if scope == ConfigScope::Topic {
        names.extend(scenario.topics.iter().flat_map(|topic| topic.configs().into_keys()));
    } else {
        names.extend(scenario.share_workloads().flat_map(|workload| workload.group_properties.keys().cloned()));
    }
    names
}

/// Returns what is wrong with the list of the keys that are not used.
fn mistakes(all: &[&str], used: &SortedSet<String>, unused: Reasons) -> Vec<String> {
    let listed = || unused.iter().flat_map(|(_, names)| *names);
    let covers = |entry: &str, name: &str| entry == name || entry.ends_with('.') && name.starts_with(entry);
    let of_keys =
        all.iter().filter_map(|name| match (used.contains(*name), listed().any(|entry| covers(entry, name))) {
            (true, true) => Some(format!("{name} is listed, but the search sets it")),
            (false, false) => Some(format!("{name} needs a row in table.rs, or a reason here")),
            _ => None,
        });
    let unknown = listed().filter(|entry| !all.iter().any(|name| covers(entry, name)));
    of_keys.chain(unknown.map(|entry| format!("{entry} is no key that has an effect"))).collect()
}

#[test]
fn swarm_sets_every_config_key_unless_it_is_listed() {
    let mut all_mistakes = Vec::new();
    for (scope, unused) in
        [(ConfigScope::Broker, BROKER_KEYS), (ConfigScope::Topic, TOPIC_KEYS), (ConfigScope::Group, GROUP_KEYS)]
    {
        let honoured = keys::all(scope).filter(|key| key.treatment == KeyTreatment::Honoured);
        let used = SCENARIOS.iter().flat_map(|scenario| keys_of(scenario, scope)).collect();
        all_mistakes.extend(mistakes(&honoured.map(|key| key.name).collect::<Vec<_>>(), &used, unused));
    }
    let workloads = SCENARIOS.iter().flat_map(|scenario| &scenario.workloads);
    let used = workloads.flat_map(|workload| workload.settings().properties.keys().cloned()).collect();
    all_mistakes.extend(mistakes(&ClientOptions::property_names().collect::<Vec<_>>(), &used, CLIENT_KEYS));
    assert!(all_mistakes.is_empty(), "{all_mistakes:#?}");
}

/// Draws a change of each key that a scenario can change, and checks that a person could have written it.
fn draw_each_change(scenario: &Scenario) -> Vec<AdminOperation> {
    let of_seed = KeyedRng { seed: scenario.seeds[0] };
    let mut operations = Vec::new();
    for key in changes::changeable(scenario, &changes::ALL_SCOPES) {
        // Few scenarios suit some of the keys.
        for nth in 0..8 {
            operations.push(key.draw_change(&of_seed.fork("change", nth), scenario, 0));
        }
        let last = operations.last().unwrap();
        assert_eq!(last.to_string().parse::<AdminOperation>().as_ref(), Ok(last));
        assert_eq!(scenario.check_operation(last), Ok(()), "{last}");
    }
    operations
}

#[test]
fn swarm_sets_and_deletes_every_dynamic_key_at_every_scope_unless_it_is_listed() {
    let mut changed: SortedMap<(&str, &str), SortedSet<String>> = SortedMap::new();
    for change in SCENARIOS.iter().flat_map(draw_each_change).flat_map(|operation| operation.config_changes()) {
        let verb = if change.value.is_some() { "set" } else { "unset" };
        let resource = match change.resource {
            ConfigResource::Topic(_) => "topic",
            ConfigResource::Broker(Some(_)) => "broker",
            ConfigResource::Broker(None) => "all brokers",
            _ => "group",
        };
        changed.entry((verb, resource)).or_default().insert(change.key);
    }

    for (resource, scope, unchanged) in [
        ("topic", ConfigScope::Topic, UNCHANGED_TOPIC_KEYS),
        ("broker", ConfigScope::Broker, UNCHANGED_BROKER_KEYS),
        ("all brokers", ConfigScope::Broker, UNCHANGED_BROKER_KEYS),
        ("group", ConfigScope::Group, &[]),
    ] {
        let dynamic = Vec::from_iter(changes::dynamic_keys(scope).map(|key| key.name));
        for verb in ["set", "unset"] {
            assert_eq!(mistakes(&dynamic, &changed[&(verb, resource)], unchanged), [""; 0], "{verb} {resource}");
        }
    }
}

#[test]
fn list_check_rejects_missing_used_and_unknown_keys() {
    let used = ["a.used".to_owned(), "b".to_owned()].into();
    assert_eq!(mistakes(&["a.unused", "b"], &used, &[("why", &["a."])]), [""; 0]);
    assert_eq!(mistakes(&["a.used", "c"], &used, &[("why", &["a.", "d"])]).len(), 3);
}

#[test]
fn drawn_timeouts_have_every_order_that_a_cluster_allows() {
    let timeouts = [
        broker_keys::BROKER_HEARTBEAT_INTERVAL_MS,
        broker_keys::BROKER_SESSION_TIMEOUT_MS,
        broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS,
        broker_keys::OFFSETS_COMMIT_TIMEOUT_MS,
        broker_keys::REPLICA_LAG_TIME_MAX_MS,
        broker_keys::REPLICA_SOCKET_TIMEOUT_MS,
    ];
    for (&one, &other) in timeouts.iter().flat_map(|one| timeouts[1..].iter().map(move |other| (one, other))) {
        let is_shorter = |scenario: &Scenario| scenario.cluster.longest(one) < scenario.cluster.longest(other);
        assert!(one == other || SCENARIOS.iter().any(is_shorter), "{one} is never shorter than {other}");
    }
    for Scenario { cluster, title, .. } in &SCENARIOS[..100] {
        assert_eq!(nodes::check(cluster), Ok(()), "{title}");
        for (lower, factor, upper) in ORDER {
            assert!(cluster.longest(lower) * factor <= shortest(cluster, upper), "{lower} in {title}");
        }
    }
}

#[test]
fn swarm_gives_short_delivery_timeouts_with_and_without_idempotence() {
    let mut drawn = SortedSet::new();
    for workload in SCENARIOS.iter().flat_map(|scenario| &scenario.workloads) {
        let producer = workload.options(Defaults::Short).producer();
        if workload.kind().produces() && producer.delivery_timeout < Duration::from_secs(10) {
            drawn.insert((producer.idempotent, workload.is_transactional()));
        }
    }
    assert_eq!(Vec::from_iter(drawn), [(false, false), (true, false), (true, true)]);
}

#[test]
fn batch_size_is_lowered_only_when_linger_would_overfill_segment() {
    let mut topic = TopicSpec::new("orders", 1);
    topic.properties.set("segment.bytes", 520);
    let batch_size = |linger_ms: u64| {
        let mut producer = scenario::ProduceWorkload::new("orders");
        producer.traffic.rate_per_s = 52;
        producer.settings.properties.set("linger.ms", linger_ms);
        let mut workload = Workload::Produce(producer);
        fit_batches_into_segments(&mut workload, &topic);
        workload.settings().properties.get("batch.size").cloned()
    };
    assert_eq!([100, 375].map(batch_size), [None, Some("390".to_owned())]);
}

#[test]
fn size_limit_of_pipeline_output_is_never_at_boundary() {
    let mut checked = 0;
    for scenario in SCENARIOS.iter() {
        let pipelines = scenario.workloads.iter().filter(|load| load.kind() == WorkloadKind::Pipeline);
        let outputs: Vec<&str> = pipelines.flat_map(|load| load.topics().skip(1)).collect();
        if outputs.is_empty() {
            continue;
        }
        for key in changes::changeable(scenario, &[ConfigScope::Topic]) {
            for seed in 0..20 {
                let AdminOperation::Set(topic, configs) = key.draw_change(&KeyedRng { seed }, scenario, 0) else {
                    continue;
                };
                let (name, value) = &configs[0];
                if name == topic_keys::MAX_MESSAGE_BYTES.name() && outputs.contains(&topic.as_str()) {
                    assert!(scenario::Boundary::parse(value).is_none(), "{topic} gets {name}={value}");
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > 0, "no change limits the output of a pipeline");
}
