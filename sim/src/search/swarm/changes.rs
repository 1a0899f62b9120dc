//! Pure. Generates operational changes: disk maintenance, config changes, and nodes whose configurations differ, as in
//! a cluster that has run for years.
//!
//! Each change uses separate draw keys and is added to a scenario that is complete without it, so seeds that draw no
//! change are unaffected.

use super::{KeyedRng, draw_strength, with_strength};
use crate::{
    scenario::{Scenario, TimeSpan, TimelineStep, Workload, WorkloadKind},
    world::faults::{self, disk_hang, rolling_restart},
};

mod outages;
mod quorum;

/// The faults in which an operator changes the disks of a stopped broker.
const MAINTENANCE_FAULTS: [&str; 3] = ["stop-and-replace-disk", "restore-disk", "disks-swapped"];
/// The faults that need brokers with several log directories.
const DIRECTORY_FAULTS: [&str; 2] = ["directory-offline", "stop-and-remove-directory"];
/// The faults that affect a controller's metadata disk.
const METADATA_FAULTS: [&str; 2] = ["replace-metadata-disk", "restore-metadata-disk"];

/// Returns whether this module generates the given kind of fault, in which case the main timeline excludes it.
pub fn draws(kind: &str) -> bool {
    quorum::draws(kind)
        || MAINTENANCE_FAULTS.contains(&kind)
        || DIRECTORY_FAULTS.contains(&kind)
        || [rolling_restart::KIND.name, disk_hang::DIRECTORY.name, disk_hang::DISKS.name].contains(&kind)
}

/// Adds the operational changes that the seed selects.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    directories(draws, scenario);
    hangs(draws, scenario);
    if draws.chance("maintenance", 0, 15) {
        steps(draws, scenario, "maintenance", &MAINTENANCE_FAULTS);
    }
    if draws.chance("stop-all", 0, 8) {
        stop_all(draws, scenario);
    }
    if draws.chance("rolling-restart", 0, 4) {
        let at = draws.between("rolling-restart-at", 0, 4_000, outages::START_MS_MAX);
        let step = TimelineStep { node: None, duration: None, ..fault(rolling_restart::KIND.name, 0, at, 0) };
        scenario.timeline.push(with_strength(step, draw_strength(draws, "rolling-delay", 0, &rolling_restart::KIND)));
    }
    if draws.chance("unclean-elections", 0, 3) {
        scenario.topics[0].properties.set("unclean.leader.election.enable", true);
    }
    if draws.chance("flushes", 0, 8) {
        flushes(draws, scenario);
    }
    if draws.chance("flushes-all", 0, 4) {
        flushes_every_record(scenario);
    }
    if draws.chance("policy", 0, 4) {
        compacted_then_deleted(draws, scenario);
    }
    if draws.chance("lowered-min-isr", 0, 3) {
        lowered_min_isr(draws, scenario);
    }
    outages::add(draws, scenario);
    if draws.chance("grown-consumer-offsets", 0, 3) {
        let count = draws.between("grown-to", 0, 3, 9);
        let at = draws.between("grown-at", 0, 4_000, outages::START_MS_MAX);
        scenario.timeline.push(operation(format!("grow __consumer_offsets to {count}"), at));
    }
    if draws.chance("uneven-min-isr", 0, 5) {
        uneven_min_isr(draws, scenario);
    }
    quorum::add(draws, scenario);
}

/// Returns a step that injects a fault on `node`. `at` and `lasts` are in milliseconds.
fn fault(kind: &str, node: i32, at: u64, lasts: u64) -> TimelineStep {
    TimelineStep {
        at: Some(TimeSpan::millis(at)),
        fault: Some(kind.into()),
        node: Some(node.to_string()),
        duration: Some(TimeSpan::millis(lasts)),
        ..TimelineStep::default()
    }
}

fn operation(what: String, at: u64) -> TimelineStep {
    TimelineStep { at: Some(TimeSpan::millis(at)), operation: Some(what), ..TimelineStep::default() }
}

/// Sets the topic's `flush.messages` to between 1 and 20 for part of the run.
fn flushes(draws: &KeyedRng, scenario: &mut Scenario) {
    let topic = &scenario.topics[0].name;
    let begins = draws.between("flushes-at", 0, 2_000, 20_000);
    let ends = begins + draws.log_between("flushes-last", 0, 1_000, 20_000);
    let every = draws.log_between("flushes-every", 0, 1, 20);
    let steps = [(every, begins), (i64::MAX as u64, ends)]
        .map(|(count, at)| operation(format!("set {topic} flush.messages={count}"), at));
    scenario.timeline.extend(steps);
}

/// Sets the topic's `flush.messages` to 1 for the whole run, and adds a consumer that reads records as soon as they are
/// visible.
fn flushes_every_record(scenario: &mut Scenario) {
    scenario.topics[0].properties.insert("flush.messages".into(), "1".into());
    let consumer = Workload { kind: WorkloadKind::Consume, clients: 1, ..scenario.workloads[0].clone() };
    scenario.workloads.push(consumer);
}

/// Changes a compacted topic to `cleanup.policy=delete`, then replaces a broker's disk so that the broker re-replicates
/// the whole log.
fn compacted_then_deleted(draws: &KeyedRng, scenario: &mut Scenario) {
    let topic = &mut scenario.topics[0];
    let compacts = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01"), ("segment.bytes", "1024")];
    topic.properties.extend(compacts.map(|(key, value)| (key.to_string(), value.to_string())));
    topic.properties.retain(|key, _| !key.starts_with("retention."));
    let name = topic.name.clone();
    scenario.workloads.retain(|workload| workload.kind != WorkloadKind::DeleteRecords);
    scenario.workloads.iter_mut().for_each(|workload| workload.keys = workload.keys.or(Some(12)));
    let begins = draws.between("policy-at", 0, 10_000, outages::START_MS_MAX);
    scenario.timeline.push(operation(format!("set {name} cleanup.policy=delete"), begins));
    let id = draws.between("policy-copy", 0, 1, scenario.cluster.brokers as u64) as i32;
    scenario.timeline.push(fault("stop-and-replace-disk", id, begins + 2_000, 1_000));
    if draws.chance("policy-back", 0, 50) {
        scenario.timeline.push(operation(format!("set {name} cleanup.policy=compact"), begins + 12_000));
    }
}

fn set_property(scenario: &mut Scenario, id: i32, name: &str, value: u64) {
    let properties = scenario.cluster.node_properties.entry(id.to_string()).or_default();
    properties.insert(name.into(), value.to_string());
}

/// Gives brokers two log directories, some of which fail or are removed. Skipped if the scenario reassigns partitions:
/// a replica that is moved away while its directory is offline, and then moved back, would exist in two directories.
fn directories(draws: &KeyedRng, scenario: &mut Scenario) {
    let reassigns = scenario.workloads.iter().any(|workload| workload.kind == WorkloadKind::Reassign);
    if !reassigns && draws.chance("directories", 0, 15) {
        scenario.cluster.log_directories = 2;
        steps(draws, scenario, "directories", &DIRECTORY_FAULTS);
    }
}

/// Makes disks hang. Half of the hangs are long enough to time out.
fn hangs(draws: &KeyedRng, scenario: &mut Scenario) {
    let (kind, percent) =
        if scenario.cluster.log_directories > 1 { (&disk_hang::DIRECTORY, 50) } else { (&disk_hang::DISKS, 4) };
    if draws.chance("hang", 0, percent) {
        let node = draws.between("hang-node", 0, 1, scenario.cluster.brokers as u64) as i32;
        let at = draws.between("hang-at", 0, 2_000, outages::START_MS_MAX);
        let lasts = draws.log_between("hang-lasts", 0, 500, kind.max_duration_ms);
        scenario.timeline.push(fault(kind.name, node, at, lasts));
    }
}

/// Adds one to three faults of the given kinds, each on a random node.
fn steps(draws: &KeyedRng, scenario: &mut Scenario, what: &str, kinds: &[&str]) {
    let key = |part: &str| format!("{what}-{part}");
    let lasts_ms = scenario.duration.0.as_millis() as u64;
    for step in 0..draws.between(&key("count"), 0, 1, 3) {
        let name = kinds[draws.draw(&key("kind"), step) as usize % kinds.len()];
        let kind = faults::find(name).expect("the fault kind exists");
        let on_controller = METADATA_FAULTS.contains(&name) && !scenario.cluster.combined;
        let (first, count) = match on_controller {
            true => (101, scenario.cluster.controllers),
            false => (1, scenario.cluster.brokers),
        };
        let node = |part| (first + (draws.draw(&key(part), step) % count as u64) as i32).to_string();
        scenario.timeline.push(TimelineStep {
            at: Some(TimeSpan::millis(draws.between(&key("at"), step, 2_000, lasts_ms.max(8_000) - 4_000))),
            fault: Some(name.into()),
            node: Some(node("node")),
            other: Some(node("other")),
            duration: Some(TimeSpan::millis(draws.log_between(&key("lasts"), step, 200, kind.max_duration_ms))),
            ..TimelineStep::default()
        });
    }
}

/// Shuts down all nodes gracefully, one after another, and restarts them in a random order.
fn stop_all(draws: &KeyedRng, scenario: &mut Scenario) {
    let cluster = &scenario.cluster;
    let dedicated = if cluster.combined { 0 } else { cluster.controllers };
    let nodes: Vec<i32> = (1..=cluster.brokers).chain(101..101 + dedicated).collect();
    let lasts_ms = scenario.duration.0.as_millis() as u64;
    let begins = draws.between("stop-all-at", 0, 4_000, lasts_ms.max(20_000) - 16_000);
    let pause = draws.log_between("stop-all-pause", 0, 50, 1_500);
    let first = draws.draw("stop-all-first", 0) as usize % nodes.len();
    let all_down = begins + nodes.len() as u64 * pause;
    for (nth, id) in nodes.iter().cycle().skip(first).take(nodes.len()).enumerate() {
        let at = begins + nth as u64 * pause;
        let up_at = all_down + draws.between("stop-all-up", *id as u64, 200, 6_000);
        scenario.timeline.push(fault("restart", *id, at, up_at - at));
    }
}

/// Lowers `min.insync.replicas` while a leader that is ahead of its follower is isolated. That leader then learns of
/// the config change and of the new leader in the same metadata update.
fn lowered_min_isr(draws: &KeyedRng, scenario: &mut Scenario) {
    (scenario.cluster.combined, scenario.cluster.brokers) = (false, scenario.cluster.brokers.max(2));
    scenario.cluster.properties.insert("replica.lag.time.max.ms".into(), "1000".into());
    let topic = &mut scenario.topics[0];
    (topic.replicas, topic.min_insync_replicas) = (Some(2), Some(2));
    let (name, begins) = (topic.name.clone(), draws.between("lowered-at", 0, 4_000, outages::START_MS_MAX));
    let on_replica = |nth: u32, kind: &str, at| TimelineStep {
        node: Some(format!("replica {nth} of {name}-0")),
        ..fault(kind, 0, at, 8_000)
    };
    let lowered_at = begins + draws.between("lowered-after", 0, 5_000, 9_000);
    scenario.timeline.extend([
        on_replica(2, "data-cut", begins),
        on_replica(1, "isolate", begins + 3_000),
        operation(format!("set {name} min.insync.replicas=1"), lowered_at),
    ]);
    let mut writer =
        Workload { kind: WorkloadKind::Produce, topic: name.clone(), clients: 2, ..scenario.workloads[0].clone() };
    writer.properties.set("acks", 1);
    scenario.workloads.push(writer);
}

/// Simulates an incomplete rolling change of `min.insync.replicas`: nodes have different values, and no topic overrides
/// them.
fn uneven_min_isr(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario.topics.iter_mut().for_each(|topic| topic.min_insync_replicas = None);
    let cluster = &scenario.cluster;
    let dedicated = if cluster.combined { 0 } else { cluster.controllers };
    for id in (1..=cluster.brokers).chain(101..101 + dedicated) {
        set_property(scenario, id, "min.insync.replicas", draws.between("uneven-min-isr", id as u64, 1, 2));
    }
}
