//! Pure. Adds share groups to a generated scenario, with limits that a few seconds reach.

use super::{
    KeyedRng, ORDERS,
    features::{add_internal, add_topic, base_rate, first_producers, records_per_s},
    millis,
};
use scenario::{
    DEAD_LETTER_TOPIC, InternalKind, PoisonHandling, ProduceWorkload, Scenario, ShareWorkload, TimeSpan, Workload,
};

/// The dead-letter topic of all share groups that have one.
pub const DEAD_LETTERS: &str = "dlq.orders";

/// Adds a share group on the first topic, and at times another on any topic that is written.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    add_group(draws, scenario, ORDERS);
    if draws.chance("second", 0, 25) {
        let writers = scenario.workloads.iter().filter(|load| load.kind().produces());
        let topics = Vec::from_iter(writers.flat_map(Workload::topics).map(str::to_owned));
        add_group(&draws.fork("second", 1), scenario, draws.pick::<String>("topic", 0, &topics));
    }
    let has_burst = draws.chance("burst", 0, 35);
    if has_burst {
        // Kafka's smallest window has 100 records, which the usual rates do not fill.
        let mut producer = ProduceWorkload { clients: 1, waits: false, ..first_producers(scenario).clone() };
        producer.traffic.rate_per_s = draws.between("rate", 0, 60, 200) as u32;
        producer.traffic.records = Some(draws.between("records", 0, 300, 800));
        producer.settings.properties.set("linger.ms", 100);
        scenario.workloads.push(Workload::Produce(producer));
        scenario.topics[0].partitions = 1;
        scenario.cluster.properties.set("group.share.partition.max.record.locks", 100);
    }
    if has_burst || draws.chance("minimal", 0, 30) {
        add_internal(scenario, InternalKind::Minimal, ORDERS).rate_per_s = 20;
    }
    if draws.chance("prunes", 0, 60) {
        for (name, least, most) in [
            ("snapshot.update.records.per.snapshot", 1, 30),
            ("cold.partition.snapshot.interval.ms", 1_000, 10_000),
            ("state.topic.prune.interval.ms", 300, 5_000),
        ] {
            scenario
                .cluster
                .properties
                .set(&format!("share.coordinator.{name}"), draws.log_between(name, 0, least, most));
        }
    }
}

/// Draws a value of `share.auto.offset.reset`.
pub fn draw_offset_reset(draws: &KeyedRng) -> String {
    let by_duration = format!("by_duration:PT{}S", draws.log_between("reset-age", 0, 1, 10));
    draws.pick("reset", 0, &["earliest", "latest", by_duration.as_str()]).to_string()
}

fn add_group(draws: &KeyedRng, scenario: &mut Scenario, topic: &str) {
    let has_dead_letters = draws.chance("dead-letters", 0, 40);
    if has_dead_letters && scenario.topic(DEAD_LETTERS).is_none() {
        add_topic(scenario, DEAD_LETTERS, draws.between("partitions", 0, 1, 2) as i32);
        let added = scenario.topics.last_mut().expect("a topic was added");
        added.properties.set("errors.deadletterqueue.group.enable", true);
    }
    let sent = u64::from(base_rate(scenario)) * millis(scenario.duration) / 1_000;
    let gap_ms = 1_000 / records_per_s(scenario);
    let is_second = scenario.has_share_groups();
    let reads_committed = scenario.has_transactions() && draws.chance("read-committed", 0, 75);
    let mut members = ShareWorkload::new(topic);
    members.clients = draws.between("members", 0, 1, 3) as i32;
    members.churn = draws.chance("churn", 0, 75);
    if is_second {
        members.settings.properties.set("group.id", "others");
    }
    if draws.chance("poison", 0, 65) {
        use PoisonHandling::{Crash, Reject, Release};
        members.poison.handling = draws.weighted("on-poison", &[(3, Release), (2, Reject), (1, Crash)]);
        let count = draws.log_between("poison", 1, 1, if members.poison.handling == Crash { 2 } else { 30 });
        members.poison.records = (0..count).map(|nth| draws.between("record", nth, 0, sent)).collect();
    }
    if draws.chance("slow", 0, 35) {
        members.processing_time = TimeSpan::millis(draws.between("processing-time", 0, 1, gap_ms.max(1)));
        members.renews = draws.chance("renews", 0, 50);
    }
    if draws.chance("small-polls", 0, 40) {
        members.settings.properties.set("max.poll.records", draws.log_between("poll", 0, 2, 10));
    }
    if draws.chance("small-fetches", 0, 30) {
        members.settings.properties.set("fetch.max.bytes", draws.log_between("bytes", 0, 200, 4_096));
    }
    members
        .settings
        .properties
        .set("share.acquire.mode", draws.pick("acquire", 0, &["batch_optimized", "record_limit"]));
    let configs = &mut members.group_properties;
    configs.set("share.auto.offset.reset", draw_offset_reset(draws));
    if reads_committed {
        configs.set("share.isolation.level", "read_committed");
    }
    if has_dead_letters {
        configs.set(DEAD_LETTER_TOPIC, DEAD_LETTERS);
        configs.set("errors.deadletterqueue.copy.record.enable", draws.chance("copies", 0, 50));
    }
    scenario.workloads.push(Workload::Share(members));
}
