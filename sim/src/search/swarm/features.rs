//! Pure. The features that a generated scenario may have: further clients, and settings that enable a part of the
//! brokers. Each is off in most seeds, and takes values that are extreme enough to matter within seconds.

use super::{
    DURATION_MS,
    Focus::{self, *},
    KeyedRng, ORDERS, RECORD_BYTES,
    configs::ratios,
    millis, shares, transactions,
};
use metadata::image::METADATA_VERSION_RANGE;
use scenario::{
    ClientSettings, ConsumeWorkload, DeliverySemantics, GroupWorkload,
    InternalKind::{self, *},
    InternalWorkload, OPEN_PROPERTY, ProduceWorkload, PropertyMap, Scenario, TimeSpan, TopicSpec, VERSION_LIMIT,
    Workload,
    WorkloadKind::{Consume, Group, Internal, Pipeline, Produce, Share, Transact},
};

/// Changes a scenario, with draws of its own.
type Feature = fn(&KeyedRng, &mut Scenario);

/// The name of each feature, the percentage of seeds that have it, and the focus with which another percentage has it.
/// A feature sees those above it.
const FEATURES: &[(&str, u64, (Focus, u64), Feature)] = &[
    ("fast", 3, (Storage, 10), |draws, it| {
        first_producers_mut(it).traffic.rate_per_s = draws.between("rate", 0, 20, 60) as u32
    }),
    ("long", 2, (Groups, 3), long),
    ("batches", 10, (Storage, 25), |draws, it| {
        first_producers_mut(it).settings.properties.set("linger.ms", draws.between("linger", 0, 100, 500))
    }),
    ("unequal-links", 65, (Quorum, 80), unequal_links),
    ("silence", 15, (Replication, 25), |draws, it| {
        first_producers_mut(it).silence = TimeSpan::millis(draws.log_between("ms", 0, 3_000, 12_000))
    }),
    ("weak-producer", 15, (Replication, 55), weak_producer),
    ("consume", 15, (Replication, 40), |_, it| add_consumers(it, 1)),
    ("reread", 3, (Storage, 30), |_, it| _ = add_internal(it, Reread, ORDERS)),
    ("raw", 2, (Replication, 6), raw),
    ("group", 5, (Groups, 100), |draws, it| group(draws, it, ORDERS)),
    ("recreate", 5, (Groups, 20), recreate),
    ("transactions", 4, (Transactions, 100), transactions::add),
    ("shares", 6, (Shares, 100), shares::add),
    ("impostors", 3, (Groups, 50), impostors),
    ("transactional-impostors", 0, (Transactions, 25), impostors),
    ("streams", 2, (Groups, 30), streams),
    ("transactional-streams", 0, (Transactions, 10), streams),
    ("resend", 10, (Storage, 35), resend),
    ("batch-limits", 4, (Storage, 8), batch_limits),
    ("commit", 5, (Groups, 12), commit),
    ("inspect", 12, (Groups, 25), |_, it| add_internal(it, Inspect, ORDERS).rate_per_s = 4),
    ("minimal", 12, (Groups, 25), |_, it| add_internal(it, Minimal, ORDERS).clients = 2),
    ("describe", 10, (Quorum, 25), |_, it| add_internal(it, Describe, ORDERS).rate_per_s = 3),
    ("small-segments", 20, (Storage, 90), |draws, it| {
        it.topics[0].properties.set("segment.bytes", draws.log_between("bytes", 0, 512, 1_280))
    }),
    ("keys", 10, (Storage, 30), add_keys),
    ("compaction", 15, (Storage, 55), compaction),
    ("retention", 6, (Storage, 35), retention),
    ("flush", 6, (Storage, 18), flush),
    ("log-directories", 6, (Storage, 55), log_directories),
    ("follower-fetching", 6, (Replication, 25), follower_fetching),
    ("secured", 6, (Quorum, 10), secured),
    ("unclean-elections", 2, (Replication, 12), |_, it| {
        it.topics[0].properties.set("unclean.leader.election.enable", true)
    }),
    ("inherited-min-isr", 1, (Replication, 10), inherited_min_isr),
    ("dynamic-quorum", 20, (Quorum, 40), |_, it| it.cluster.dynamic_quorum = true),
    ("invalid-admin", 4, (Quorum, 30), |_, it| add_internal(it, InvalidAdmin, ORDERS).rate_per_s = 4),
    ("old-metadata-version", 1, (Quorum, 15), |_, it| {
        it.cluster.properties.set(VERSION_LIMIT, METADATA_VERSION_RANGE.min)
    }),
    ("metadata-snapshots", 5, (Quorum, 40), metadata_snapshots),
    ("prompt-deletion", 50, (Storage, 85), prompt_deletion),
    ("idle-end", 8, (Shares, 20), idle_end),
    ("lasting-faults", 10, (Quorum, 60), lasting_faults),
    ("lookups", 20, (Storage, 50), lookups),
    ("mirror", 4, (Storage, 8), mirroring),
    ("small-fetches", 40, (Replication, 60), small_fetches),
    ("tune", 2, (Quorum, 20), tune),
    ("kafka-ratios", 15, (Replication, 40), ratios::scale_kafka_timeouts),
    ("kafka-group-ratios", 5, (Groups, 25), ratios::scale_kafka_group_timeouts),
];

/// Adds the features that the seed draws, and names them in the title.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    for (name, percent, (focus, in_focus), feature) in FEATURES {
        let percent = match Focus::of(scenario) {
            own if own == *focus => *in_focus,
            // A share partition follows all that happens to its log.
            Shares if matches!(focus, Storage | Transactions) => (3 * percent + in_focus) / 4,
            _ => *percent,
        };
        if draws.chance(name, 0, percent) {
            feature(&draws.fork(name, 1), scenario);
            scenario.title += &format!(", {name}");
        }
    }
}

/// Returns the producers with which every generated scenario starts.
pub fn first_producers(scenario: &Scenario) -> &ProduceWorkload {
    let Workload::Produce(producers) = &scenario.workloads[0] else { unreachable!("the first workload produces") };
    producers
}

fn first_producers_mut(scenario: &mut Scenario) -> &mut ProduceWorkload {
    let Workload::Produce(producers) = &mut scenario.workloads[0] else { unreachable!("the first workload produces") };
    producers
}

/// Returns the records per second of each of the first producers.
pub fn base_rate(scenario: &Scenario) -> u32 {
    first_producers(scenario).traffic.rate_per_s
}

/// Adds one client with the rate of the producers.
pub fn add_internal<'a>(scenario: &'a mut Scenario, kind: InternalKind, topic: &str) -> &'a mut InternalWorkload {
    let client = InternalWorkload { rate_per_s: base_rate(scenario), ..InternalWorkload::new(kind, topic) };
    scenario.workloads.push(Workload::Internal(client));
    let Some(Workload::Internal(added)) = scenario.workloads.last_mut() else { unreachable!("it was just added") };
    added
}

/// Returns one producer with the rate of the first ones.
fn new_producer(scenario: &Scenario, topic: &str) -> ProduceWorkload {
    let mut producer = ProduceWorkload::new(topic);
    producer.traffic.rate_per_s = base_rate(scenario);
    producer
}

fn add_consumers(scenario: &mut Scenario, clients: i32) {
    scenario.workloads.push(Workload::Consume(ConsumeWorkload { clients, ..ConsumeWorkload::new(ORDERS) }));
}

/// Adds a topic that is replicated like the first one.
pub fn add_topic(scenario: &mut Scenario, name: &str, partitions: i32) {
    let properties = PropertyMap::new();
    scenario.topics.push(TopicSpec { name: name.into(), partitions, properties, ..scenario.topics[0].clone() });
}

/// Chooses the classic protocol with any assignor, the consumer protocol (KIP-848), or a mix of the two. Returns whether
/// it is the mix.
pub fn draw_rebalance_protocol(draws: &KeyedRng, settings: &mut ClientSettings) -> bool {
    let (has_classic, has_consumer) =
        draws.weighted("rebalance-protocol", &[(1, (true, false)), (1, (false, true)), (1, (true, true))]);
    if has_classic {
        let assignor = draws.weighted("assignor", &[(1, "range"), (1, "roundrobin"), (3, "cooperative-sticky")]);
        settings.properties.set("partition.assignment.strategy", assignor);
    } else {
        settings.properties.set("group.protocol", "consumer");
    }
    has_classic && has_consumer
}

/// Returns the most records that all clients together write in a second.
pub fn records_per_s(scenario: &Scenario) -> u64 {
    let writers = scenario.clients().filter(|load| matches!(load.kind(), Produce | Transact | Internal(Resend)));
    let copies = if scenario.has_workload(&[Pipeline]) { 2 } else { 1 };
    copies * writers.filter_map(Workload::rate_per_s).map(u64::from).sum::<u64>()
}

/// Stretches the run over minutes with few records, so that things expire and the rare periodic jobs run.
fn long(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario.duration = TimeSpan::millis(millis(scenario.duration) * draws.log_between("factor", 0, 5, 30));
    first_producers_mut(scenario).traffic.rate_per_s = 1;
}

/// Slows the internal clients of a long run, which then send as much as in two ordinary ones. A run costs by its
/// requests more than by its length, and several checks read a group's whole history for each.
pub fn spread_internal_requests(scenario: &mut Scenario) {
    let stretch = millis(scenario.duration).div_ceil(2 * DURATION_MS.1) as u32;
    for workload in &mut scenario.workloads {
        // The rate of `quotas` is that of the other clients.
        if let Workload::Internal(internal) = workload
            && internal.kind != Quotas
        {
            internal.rate_per_s = internal.rate_per_s.div_ceil(stretch);
        }
    }
}

/// Makes the controllers take a snapshot after every few records.
fn metadata_snapshots(draws: &KeyedRng, scenario: &mut Scenario) {
    let bytes = draws.log_between("bytes", 0, 100, 1_000);
    scenario.cluster.properties.set("metadata.log.max.record.bytes.between.snapshots", bytes);
}

/// Lets the files of deleted segments and logs go within the run. By default they stay for a minute.
fn prompt_deletion(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario.cluster.properties.set("log.segment.delete.delay.ms", draws.log_between("delay", 0, 50, 2_000));
}

/// Leaves the cluster without clients at the end, until their state has expired. That of a group takes over a minute.
fn idle_end(_: &KeyedRng, scenario: &mut Scenario) {
    let has_offsets = scenario.has_workload(&[Group, Pipeline]);
    if has_offsets {
        scenario.cluster.properties.set("offsets.retention.minutes", 1);
    }
    scenario.final_idle_time = TimeSpan::millis(if has_offsets { 100_000 } else { 15_000 });
}

/// Leaves faults in place after the timeline, in a cluster that can spare a controller.
fn lasting_faults(_: &KeyedRng, scenario: &mut Scenario) {
    scenario.lasting_faults = true;
    scenario.cluster.controllers = scenario.cluster.controllers.max(3);
    scenario.cluster.combined &= scenario.cluster.brokers >= 3;
    // With the default, the run would spend 30 seconds on a fetch from a silent broker.
    let consumers = scenario.workloads.iter_mut().filter(|load| matches!(load.kind(), Consume | Group | Share));
    for settings in consumers.filter_map(Workload::settings_mut) {
        settings.properties.set("request.timeout.ms", 4_000);
    }
}

/// Makes most of the network's delay a constant of each link, so that the same node always responds first.
fn unequal_links(_: &KeyedRng, scenario: &mut Scenario) {
    let (least, most) = scenario.cluster.delay_us;
    scenario.cluster.link_delay_max = TimeSpan::millis(most.div_ceil(1_000));
    scenario.cluster.delay_us = (least / 2, least);
}

/// Adds a producer without idempotence. With a short delivery timeout, it also sees rejected records.
fn weak_producer(draws: &KeyedRng, scenario: &mut Scenario) {
    let mut producer = new_producer(scenario, ORDERS);
    // A partition is idle only if all its producers are.
    producer.silence = first_producers(scenario).silence;
    producer.waits = draws.chance("waits", 0, 20);

    let properties = &mut producer.settings.properties;
    properties.set("enable.idempotence", false);
    properties.set("acks", draws.weighted("acks", &[(1, "0"), (3, "1"), (3, "all")]));
    if draws.chance("impatient", 0, 60) {
        properties.set("delivery.timeout.ms", draws.log_between("gives-up", 0, 500, 5_000));
    }
    scenario.workloads.push(Workload::Produce(producer));
}

/// Adds a client that looks up offsets in one of the topics. Usually the producers' timestamps are then out of order.
fn lookups(draws: &KeyedRng, scenario: &mut Scenario) {
    let written = scenario.workloads.iter().filter(|load| matches!(load.kind(), Produce | Transact));
    let topics: Vec<&str> = written.map(Workload::topic).collect();
    let topic = draws.pick::<&str>("topic", 0, &topics).to_string();
    let rate_per_s = 2 * base_rate(scenario);
    add_internal(scenario, Lookup, &topic).rate_per_s = rate_per_s.min(12);

    if draws.chance("out-of-order", 0, 75) {
        let spread = TimeSpan::millis(draws.log_between("spread", 0, 500, 60_000));
        for workload in &mut scenario.workloads {
            if let Workload::Produce(producers) = workload {
                producers.timestamp_spread = spread;
            }
        }
    }
}

/// Adds one or two copiers of any topic.
fn mirroring(draws: &KeyedRng, scenario: &mut Scenario) {
    let index = draws.draw("topic", 0) as usize % scenario.topics.len();
    let clients = draws.between("clients", 0, 1, 2) as i32;
    let copiers = InternalWorkload { clients, ..InternalWorkload::new(Mirror, &scenario.topics[index].name) };
    scenario.workloads.push(Workload::Internal(copiers));
}

fn raw(draws: &KeyedRng, scenario: &mut Scenario) {
    add_internal(scenario, Raw, ORDERS);
    scenario.cluster.properties.set("queued.max.request.bytes", draws.log_between("queued", 0, 65_536, 1 << 20));
}

/// Adds late retries, which may outlast their producers.
fn resend(draws: &KeyedRng, scenario: &mut Scenario) {
    add_internal(scenario, Resend, ORDERS).rate_per_s = base_rate(scenario).min(8);
    if !scenario.has_transactions() && draws.chance("expiry", 0, 15) {
        transactions::expire_producers_early(draws, scenario);
    }
}

/// Adds a topic with limits that other clients could not live with, and a client that tries them.
fn batch_limits(draws: &KeyedRng, scenario: &mut Scenario) {
    const LIMITED: &str = "limited";
    add_topic(scenario, LIMITED, 1);
    let properties = &mut scenario.topics.last_mut().expect("a topic was added").properties;
    properties.set("max.message.bytes", 400);
    if draws.chance("compacted", 0, 40) {
        properties.set("cleanup.policy", "compact");
    }
    if draws.chance("small-segments", 0, 40) {
        properties.set("segment.bytes", 512);
    }
    add_internal(scenario, Resend, LIMITED).rate_per_s = 8;
}

/// Adds a topic without other clients, whose configs an operator keeps changing.
fn tune(_: &KeyedRng, scenario: &mut Scenario) {
    const TUNED: &str = "tuned";
    add_topic(scenario, TUNED, 1);
    scenario.topics.last_mut().expect("a topic was added").min_insync_replicas = None;
    add_internal(scenario, Tune, TUNED).rate_per_s = 6;
}

fn group(draws: &KeyedRng, scenario: &mut Scenario, topic: &str) {
    let subscribed = scenario.topics.iter_mut().find(|it| it.name == topic).expect("the topic was added");
    subscribed.partitions = draws.between("partitions", 0, 1, 6) as i32;
    let mut members = GroupWorkload::new(topic);
    members.clients = draws.between("members", 0, 1, 4) as i32;
    members.pattern = draws.chance("pattern", 0, 25).then(|| format!("{}.*", &topic[..topic.len() / 2]));
    if draws.chance("at-most-once", 0, 20) {
        members.delivers = DeliverySemantics::AtMostOnce;
    }
    members.mixed_protocols = draw_rebalance_protocol(draws, &mut members.settings);
    // Only new members change a group's protocol. Only with churn does a static member enforce the rebalance that it
    // may have missed (KIP-814).
    let has_statics = draws.chance("static", 0, 30);
    members.churn = members.mixed_protocols || has_statics || draws.chance("churn", 0, 70);
    scenario.workloads.push(Workload::Group(members.clone()));

    if draws.chance("second-topic", 0, 25) {
        add_second_subscription(&draws.fork("second-topic", 1), scenario, &members);
    }
    if has_statics {
        let mut statics = GroupWorkload { clients: 2, ..members };
        statics.settings.properties.set("group.instance.id", "instance");
        scenario.workloads.push(Workload::Group(statics));
    }
}

/// Gives a group another topic to assign, which has no records. The members' pattern matches it, or else further members
/// subscribe to it alone.
fn add_second_subscription(draws: &KeyedRng, scenario: &mut Scenario, members: &GroupWorkload) {
    let topic = format!("{}-idle", members.topics.first());
    add_topic(scenario, &topic, draws.between("partitions", 0, 1, 3) as i32);
    if members.pattern.is_none() {
        let topics = scenario::TopicList::one(&topic);
        let mut others = GroupWorkload { topics, clients: draws.between("members", 0, 1, 2) as i32, ..members.clone() };
        others.settings.properties.set("group.id", members.group());
        scenario.workloads.push(Workload::Group(others));
    }
}

/// Adds a topic that is deleted and created again, and clients that outlive it.
fn recreate(draws: &KeyedRng, scenario: &mut Scenario) {
    const FLEETING: &str = "fleeting";
    add_topic(scenario, FLEETING, 1);
    add_internal(scenario, Recreate, FLEETING);
    if draws.chance("outlives", 0, 50) {
        scenario.workloads.push(Workload::Produce(new_producer(scenario, FLEETING)));
    }
    if draws.chance("outlives", 1, 50) {
        add_internal(scenario, Commit, FLEETING);
    }
    if draws.chance("group", 0, 30) {
        group(draws, scenario, FLEETING);
    }
}

/// Adds impostors to any topic, which may be one that is recreated. A single one often leaves its group empty.
fn impostors(draws: &KeyedRng, scenario: &mut Scenario) {
    let index = draws.draw("topic", 0) as usize % scenario.topics.len();
    let topic = scenario.topics[index].name.clone();
    let impostors = add_internal(scenario, Impostor, &topic);
    impostors.clients = draws.weighted("clients", &[(1, 1), (2, 2), (2, 3)]);
    impostors.rate_per_s = 15;

    // A limit applies to all groups, and a real member ends if it is rejected.
    if !scenario.has_workload(&[Group, Pipeline]) && draws.chance("full", 0, 50) {
        for key in ["group.max.size", "group.consumer.max.size"] {
            scenario.cluster.properties.set(key, draws.between(key, 0, 1, 3));
        }
    }
    if !scenario.has_workload(&[Group, Pipeline]) && draws.chance("policy", 0, 25) {
        let policy = *draws.pick("policy-is", 0, &["upgrade", "downgrade", "disabled"]);
        scenario.cluster.properties.set("group.consumer.migration.policy", policy);
    }
}

/// Adds a Kafka Streams application to any topic, which may be one that is recreated or grows.
fn streams(draws: &KeyedRng, scenario: &mut Scenario) {
    let index = draws.draw("topic", 0) as usize % scenario.topics.len();
    let topic = scenario.topics[index].name.clone();
    let processes = add_internal(scenario, Streams, &topic);
    processes.clients = draws.between("processes", 0, 1, 3) as i32;
    processes.rate_per_s = 15;

    let properties = &mut scenario.cluster.properties;
    properties.set("group.streams.num.standby.replicas", draws.between("standbys", 0, 0, 2));
    properties.set("group.streams.assignment.interval.ms", draws.log_between("interval", 0, 1, 1_000));
}

fn commit(draws: &KeyedRng, scenario: &mut Scenario) {
    let clients = add_internal(scenario, Commit, ORDERS);
    clients.clients = draws.log_between("clients", 0, 1, 12) as i32;
    clients.rate_per_s = 2;
}

/// Gives all records keys, so that an operator can also start to compact a log that has never been compacted.
fn add_keys(draws: &KeyedRng, scenario: &mut Scenario) {
    let keys = draws.log_between("keys", 0, 2, 6 * records_per_s(scenario)) as u32;
    for workload in &mut scenario.workloads {
        workload.set_keys(Some(keys));
    }
}

/// Returns the configs of the first topic, or of the one that only transactions write. The batches of the others may
/// exceed a small segment.
fn draw_topic_with_small_batches<'a>(draws: &KeyedRng, scenario: &'a mut Scenario) -> &'a mut PropertyMap {
    let of_transactions = scenario.topics.iter().position(|topic| topic.name == transactions::PAYMENTS);
    let index = of_transactions.filter(|_| draws.chance("other", 0, 50)).unwrap_or(0);
    &mut scenario.topics[index].properties
}

/// Compacts a topic. Its tombstones and markers may expire within a second, unless a producer without idempotence hides
/// which record of a key is the last.
fn compaction(draws: &KeyedRng, scenario: &mut Scenario) {
    add_keys(draws, scenario);
    let is_weak = scenario.workloads.iter().any(|load| load.settings().properties.contains_key("enable.idempotence"));
    let (least, most) = if is_weak { (15_000, 60_000) } else { (50, 10_000) };
    let properties = draw_topic_with_small_batches(draws, scenario);
    properties.set("cleanup.policy", "compact");
    properties.set("min.cleanable.dirty.ratio", draws.fraction("dirty-ratio", 1, 20));
    properties.set("segment.bytes", draws.log_between("segment", 0, 512, 1_536));
    properties.set("delete.retention.ms", draws.log_between("delete-retention", 0, least, most));
    properties.set("file.delete.delay.ms", draws.log_between("delete-delay", 0, 50, 2_000));
}

/// Limits a topic's age, its size or both. A topic that is only compacted must ignore the limits.
fn retention(draws: &KeyedRng, scenario: &mut Scenario) {
    let properties = draw_topic_with_small_batches(draws, scenario);
    if properties.contains_key("cleanup.policy") && draws.chance("deletes", 0, 50) {
        properties.set("cleanup.policy", "compact,delete");
    }

    let (by_age, by_size) = draws.either_or_both("limits");
    if by_age {
        properties.set("retention.ms", draws.log_between("age", 0, 1_000, 8_000));
    }
    if by_size {
        properties.set("retention.bytes", draws.log_between("size", 0, 1_000, 8_000));
    }
    properties.set("segment.bytes", draws.log_between("segment", 0, 512, 2_048));
    properties.set("file.delete.delay.ms", draws.log_between("delete-delay", 0, 50, 2_000));
}

/// Flushes each record before it is visible, or flushes often, or both.
fn flush(draws: &KeyedRng, scenario: &mut Scenario) {
    let properties = &mut scenario.topics[0].properties;
    let (by_count, by_time) = draws.either_or_both("limits");
    if by_count {
        properties.set("flush.messages", 1);
    }
    if by_time {
        properties.set("flush.ms", draws.log_between("interval", 0, 100, 1_000));
    }
    add_consumers(scenario, 1);
}

/// Gives each broker several disks. A move between them may be hardly faster than the producers.
fn log_directories(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario.cluster.log_directories = draws.weighted("count", &[(3, 2), (1, 3)]);
    if draws.chance("throttled", 0, 50) {
        let share = records_per_s(scenario) * RECORD_BYTES / scenario.topics[0].partitions as u64;
        let properties = &mut scenario.cluster.properties;
        properties.set("replica.alter.log.dirs.io.max.bytes.per.second", draws.between("rate", 0, share, 2 * share));
        properties.set("alter.log.dirs.replication.quota.window.num", 2);
    }
}

/// Lets consumers fetch from followers (KIP-392). Clients take the racks in turn, so one of two is near a follower.
fn follower_fetching(draws: &KeyedRng, scenario: &mut Scenario) {
    add_consumers(scenario, 2);
    let brokers = scenario.cluster.brokers as u64;
    let cluster = &mut scenario.cluster;
    cluster.racks = (1..=draws.between("racks", 0, brokers.min(2), brokers)).map(|it| format!("rack-{it}")).collect();
    cluster.properties.set("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
}

/// Makes all clients log in. Tenants send requests while their ACLs change, and quotas throttle the other clients.
fn secured(draws: &KeyedRng, scenario: &mut Scenario) {
    const SHARED: &str = "shared";
    scenario.cluster.secured = true;
    if draws.chance("open", 0, 30) {
        scenario.cluster.properties.set(OPEN_PROPERTY, true);
    }
    if draws.chance("reauthenticates", 0, 30) {
        scenario.cluster.properties.set("connections.max.reauth.ms", draws.log_between("session", 0, 5_000, 15_000));
    }
    add_topic(scenario, SHARED, 1);
    // The rate is low, so that the fetches of tenants wait.
    let mut producer = ProduceWorkload { topic: SHARED.into(), clients: 1, ..first_producers(scenario).clone() };
    producer.traffic.rate_per_s = 3;
    scenario.workloads.push(Workload::Produce(producer));
    let tenants = add_internal(scenario, Tenant, SHARED);
    tenants.clients = 3;
    tenants.rate_per_s *= 2;
    add_internal(scenario, Acls, SHARED).rate_per_s = 1;
    if draws.chance("quotas", 0, 40) {
        add_internal(scenario, Quotas, SHARED).rate_per_s = records_per_s(scenario) as u32;
    }
}

/// Lets the topics inherit `min.insync.replicas` from nodes that disagree, as during a rolling change.
fn inherited_min_isr(draws: &KeyedRng, scenario: &mut Scenario) {
    for topic in &mut scenario.topics {
        topic.min_insync_replicas = None;
    }
    for id in scenario.cluster.nodes() {
        let properties = scenario.cluster.node_properties.entry(id.to_string()).or_default();
        properties.set("min.insync.replicas", draws.between("value", id as u64, 1, 2));
    }
}

/// Makes followers catch up in many fetches. Each has at least four times what is produced during its round trip.
fn small_fetches(draws: &KeyedRng, scenario: &mut Scenario) {
    let round_trip_us = 2 * (scenario.cluster.delay_us.1 + 1_000 * millis(scenario.cluster.link_delay_max)) + 5_000;
    let least = (4 * records_per_s(scenario) * RECORD_BYTES * round_trip_us / 1_000_000).max(512);
    scenario.cluster.properties.set("replica.fetch.max.bytes", draws.log_between("bytes", 0, least, 4 * least));
}
