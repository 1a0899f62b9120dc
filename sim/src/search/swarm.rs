//! Pure. Generates a scenario from a seed: which kinds of faults are enabled, and their frequency, duration, strength
//! and targets.
//!
//! Swarm testing (Groce and others, 2012): each seed disables many kinds, so that the enabled ones interact more often.
//!
//! Each enabled kind draws a score for each step, and the highest score wins, so a new kind of fault changes only the
//! steps that it wins. One seed in eight instead varies a built-in scenario (`sim/src/search/swarm/variation.rs`).

use crate::world::faults::{self, FaultKind, hold};
pub use draws::KeyedRng;
use scenario::{
    Budget, ClientSplit, ClusterSpec, Defaults, DeliverySemantics, Generated, PropertyMap, Scenario, TimeSpan,
    TimelineStep, TopicSpec, Workload, WorkloadKind, fault::Parameter,
};

mod changes;
mod client_failures;
mod clients;
mod conditional;
mod configs;
mod coordinators;
mod draws;
mod follower_fetching;
mod given;
mod messages;
mod reassignments;
mod security;
mod sparse;
mod storage;
mod transactions;
mod variation;

pub use given::faults_over;

/// The duration of the fault injection phase, in milliseconds.
const DURATION_MS: u64 = 45_000;
/// The margin at both ends of the phase in which no fault starts, in milliseconds. The first margin lets clients write
/// some data.
const QUIET_MS: u64 = 2_000;

/// The kinds of faults that cause a leader failover.
const FAILOVER_FAULTS: [&str; 5] = ["kill", "power-loss", "pause", "restart", "isolate"];
/// The kinds of faults that may target all nodes at once. The fault budget limits how many nodes they actually hit.
const ALL_NODE_FAULTS: [&str; 4] = ["kill", "power-loss", "pause", "restart"];
/// Ordinals of the draws keyed by a fault kind's name: whether the kind is enabled, and its score for each step.
const ON: u64 = 0;
const FIRST_SCORE: u64 = 1;
/// The node selector for the coordinator of the scenario's only group.
const COORDINATOR: &str = "group coordinator";
/// The kinds of faults that corrupt data at rest.
const CORRUPTION_FAULTS: [&str; 3] = ["bit-flip", "header-flip", "misdirected-write"];
/// The longest delay between a fault that causes a failover and the kill of the next leader, in milliseconds.
const NEXT_KILL_MS_MAX: u64 = 2_000;

/// The percentage of seeds that have a consumer group.
const GROUP_PERCENT: u64 = 30;
/// One in this many seeds generates a variation of a built-in scenario.
const VARIED_EVERY: u64 = 8;

/// Returns the scenario for a seed. Most are fully random; some are variations of a built-in scenario that is known to
/// be dangerous.
pub fn scenario(seed: u64) -> Scenario {
    let draws = KeyedRng { seed };
    let is_varied = draws.draw("varied", 0).is_multiple_of(VARIED_EVERY);
    let mut scenario = match is_varied {
        true => variation::scenario(&draws),
        false => {
            let mut scenario = drawn(&draws);
            clients::draw(&draws, &mut scenario);
            scenario.timeline.extend(conditional::steps(&draws, scenario.cluster.brokers));
            sparse::stretch(&draws, &mut scenario);
            scenario
        }
    };
    changes::add(&draws, &mut scenario);
    if !is_varied {
        transactions::add(&draws, &mut scenario);
        storage::add(&draws, &mut scenario);
        reassignments::add(&draws, &mut scenario);
        security::add(&draws, &mut scenario);
        client_failures::add(&draws, &mut scenario);
        scenario.workloads.iter_mut().for_each(|workload| workload.churn = workload.kind == WorkloadKind::Group);
        messages::add(&draws, &mut scenario);
        follower_fetching::add(&draws, &mut scenario);
    }
    coordinators::add(&draws, &mut scenario);
    configs::add(&draws, &mut scenario);
    finish(&draws, scenario)
}

/// Removes what the generators copied to places where it has no meaning, and chooses the side of the clients in each
/// isolation. Mostly half of them are cut off too, because only then can the others be required to make progress.
fn finish(draws: &KeyedRng, mut scenario: Scenario) -> Scenario {
    scenario.workloads.iter_mut().for_each(Workload::retain_used_properties);
    let nodes = scenario.cluster.nodes();
    scenario.cluster.node_properties.retain(|id, _| nodes.iter().any(|node| node.to_string() == *id));
    let clients = if draws.chance("clients-reach-isolated", 0, 15) { ClientSplit::All } else { ClientSplit::Half };
    let isolations = scenario.timeline.iter_mut().filter(|step| step.fault.as_deref() == Some("isolate"));
    isolations.for_each(|step| step.clients = clients);
    scenario
}

/// Returns an empty generated scenario with short timeouts.
fn generated(title: String, seed: u64, budget: Budget) -> Scenario {
    Scenario {
        title,
        seeds: vec![seed],
        duration: TimeSpan::millis(DURATION_MS),
        stress: true,
        generated: Some(Generated { budget }),
        cluster: ClusterSpec { defaults: Defaults::Short, ..ClusterSpec::default() },
        ..Scenario::default()
    }
}

/// Returns a step with its fault's parameter set to a drawn magnitude. A clock goes backwards if that is odd.
fn with_strength(mut step: TimelineStep, strength: Option<u64>) -> TimelineStep {
    let is_signed =
        matches!(step.fault_spec().and_then(|spec| spec.parameter), Some((Parameter::By | Parameter::Drift, _)));
    step.set_amount(
        strength.map(|magnitude| if is_signed && magnitude % 2 == 1 { -(magnitude as i64) } else { magnitude as i64 }),
    );
    step
}

/// Draws the magnitude of a fault's parameter, if it has one.
fn draw_strength(draws: &KeyedRng, key: &str, nth: u64, kind: &FaultKind) -> Option<u64> {
    kind.strength.map(|(least, most)| draws.log_between(key, nth, least, most))
}

/// Chooses eager rebalances, cooperative ones (KIP-429), the consumer protocol (KIP-848), or a mix of the last two.
fn draw_rebalance_protocol(draws: &KeyedRng, key: &str, mut workload: Workload) -> Workload {
    match draws.draw(key, 0) % 4 {
        0 => {}
        2 => workload.properties.set("group.protocol", "consumer"),
        cooperative => {
            workload.properties.set("partition.assignment.strategy", "cooperative-sticky");
            workload.mixed_protocols = cooperative == 3;
        }
    }
    workload
}

fn drawn(draws: &KeyedRng) -> Scenario {
    let seed = draws.seed;
    let partitions = partitions(draws);
    // Mostly the usual production setup. The other cases behave differently: the leader may be the only in-sync
    // replica, or every replica is required.
    let (replicas, min_insync_replicas) = match draws.draw("replicas", 0) % 10 {
        0 | 1 => (2, 1),
        2 => (3, 1),
        3 => (3, 3),
        _ => (3, 2),
    };
    let mut workloads = vec![Workload {
        clients: draws.between("clients", 0, 1, 3) as i32,
        rate_per_s: draws.log_between("rate", 0, 5, 60) as u32,
        waits: draws.chance("waits", 0, 50),
        ..Workload::new(WorkloadKind::Produce, "orders")
    }];
    if draws.chance("consume", 0, 50) {
        workloads.push(Workload { kind: WorkloadKind::Consume, clients: 1, ..workloads[0].clone() });
    }
    workloads.extend(group(draws, &workloads[0]));
    if draws.chance("reread", 0, 25) {
        workloads.push(Workload { kind: WorkloadKind::Reread, clients: 1, ..workloads[0].clone() });
    }
    workloads.extend(weak_producer(draws, &workloads[0]));
    workloads.extend(operators(draws, &workloads[0]));
    let nodes = Topology::draw(draws, &workloads);
    let mut topics = vec![TopicSpec {
        replicas: Some(replicas.min(nodes.brokers as i16)),
        min_insync_replicas: Some(min_insync_replicas.min(nodes.brokers)),
        properties: compaction(draws, &mut workloads).unwrap_or_else(|| retention(draws)),
        ..TopicSpec::new("orders", partitions)
    }];
    if draws.chance("recreate", 0, 20) {
        topics.push(TopicSpec { name: "fleeting".into(), partitions: 1, ..topics[0].clone() });
        workloads.push(Workload {
            kind: WorkloadKind::Recreate,
            topic: "fleeting".into(),
            clients: 1,
            ..workloads[0].clone()
        });
    }
    let budget = match (draws.chance("beyond", 0, 25), draws.chance("edge", 0, 15)) {
        (true, _) => Budget::Beyond,
        (false, true) => Budget::Edge,
        (false, false) => Budget::Within,
    };
    Scenario {
        cluster: cluster(draws, nodes, &workloads),
        timeline: timeline(draws, nodes.brokers, has_group(&workloads)),
        topics,
        workloads,
        ..generated(format!("swarm scenario for seed {seed:x}"), seed, budget)
    }
}

/// Returns, for some seeds, a non-idempotent producer with acks=0, acks=1, or acks=all and a short delivery timeout.
fn weak_producer(draws: &KeyedRng, template: &Workload) -> Option<Workload> {
    let mut workload = Workload { clients: 1, ..template.clone() };
    workload.properties.set("enable.idempotence", false);
    match draws.draw("acks", 0) % 4 {
        acks @ (0 | 1) => workload.properties.set("acks", acks),
        // With acks=all and a short delivery timeout, the producer also sees rejected records.
        _ => workload.properties.set("delivery.timeout.ms", draws.log_between("gives-up", 0, 500, 5_000)),
    }
    draws.chance("mixed-acks", 0, 30).then_some(workload)
}

/// Draws the partition count. Groups often get more partitions, which finds more bugs: with only one or two, an
/// assignor rarely reverses a pending revocation.
fn partitions(draws: &KeyedRng) -> i32 {
    let has_many = draws.chance("group", 0, GROUP_PERCENT) && draws.chance("many-partitions", 0, 60);
    let (least, most) = if has_many { (4, 8) } else { (1, 3) };
    draws.between("partitions", 0, least, most) as i32
}

/// Returns the consumer group workload, if the seed has one.
fn group(draws: &KeyedRng, template: &Workload) -> Option<Workload> {
    let clients = draws.between("members", 0, 1, 4) as i32;
    let delivers =
        if draws.chance("delivers", 0, 25) { DeliverySemantics::AtMostOnce } else { DeliverySemantics::AtLeastOnce };
    let members = Workload { kind: WorkloadKind::Group, clients, delivers, ..template.clone() };
    draws.chance("group", 0, GROUP_PERCENT).then(|| draw_rebalance_protocol(draws, "assigning", members))
}

/// Returns the admin workloads for the topic, each of which runs on a separate host.
fn operators(draws: &KeyedRng, template: &Workload) -> Vec<Workload> {
    let operators = [
        (WorkloadKind::Reassign, draws.chance("reassign", 0, 20)),
        (WorkloadKind::Reconfigure, draws.chance("reconfigure", 0, 15)),
        (WorkloadKind::DeleteRecords, draws.chance("delete-records", 0, 15)),
        (WorkloadKind::Grow, draws.chance("grow", 0, 15)),
        (WorkloadKind::Throttle, draws.chance("throttle", 0, 10)),
    ];
    let on = operators.into_iter().filter(|(_, on)| *on);
    on.map(|(kind, _)| Workload { kind, clients: 1, ..template.clone() }).collect()
}

/// Returns the scenario that benchmarks the simulator: five brokers, three dedicated controllers, six producers that
/// write a total of 500 records per second with replication factor 3, and the faults that the seed draws.
pub fn benchmark(seed: u64) -> Scenario {
    const BROKERS: i32 = 5;
    let produce = Workload { clients: 6, rate_per_s: 83, ..Workload::new(WorkloadKind::Produce, "orders") };
    let title = format!("500 records per second under the swarm's faults for seed {seed:x}");
    let mut scenario = Scenario {
        timeline: timeline(&KeyedRng { seed }, BROKERS, false),
        topics: vec![TopicSpec { min_insync_replicas: Some(2), ..TopicSpec::new("orders", 6) }],
        workloads: vec![produce],
        ..generated(title, seed, Budget::Within)
    };
    (scenario.cluster.brokers, scenario.cluster.combined) = (BROKERS, false);
    finish(&KeyedRng { seed }, scenario)
}

/// Returns the topic configs for log compaction if the seed enables it, and limits the workloads to a small set of
/// keys. Compaction is never combined with a DeleteRecords workload, because a compacted topic rejects that request.
fn compaction(draws: &KeyedRng, workloads: &mut [Workload]) -> Option<PropertyMap> {
    let is_on = draws.chance("compaction", 0, 20);
    if !is_on || workloads.iter().any(|workload| workload.kind == WorkloadKind::DeleteRecords) {
        return None;
    }
    let keys = draws.log_between("keys", 0, 2, 60) as u32;
    workloads.iter_mut().for_each(|workload| workload.keys = Some(keys));
    let configs = [
        ("cleanup.policy", "compact".to_string()),
        ("min.cleanable.dirty.ratio", "0.05".to_string()),
        ("segment.bytes", draws.log_between("compacted-segment", 0, 512, 8_192).to_string()),
        ("delete.retention.ms", draws.log_between("delete-retention", 0, 15_000, 60_000).to_string()),
        ("file.delete.delay.ms", "1000".to_string()),
    ];
    Some(configs.into_iter().collect())
}

/// Returns the topic's retention configs, if the seed enables retention: a time limit of a few seconds, or a size limit
/// of a few segments.
fn retention(draws: &KeyedRng) -> PropertyMap {
    let mut configs = PropertyMap::new();
    let mut set = |key: &str, value: u64| configs.insert(key.to_string(), value.to_string());
    match draws.draw("retention", 0) % 8 {
        0 => drop(set("retention.ms", draws.log_between("retention-ms", 0, 1_000, 10_000))),
        1 => drop(set("retention.bytes", draws.log_between("retention-bytes", 0, 2_048, 32_768))),
        _ => return configs,
    }
    set("segment.bytes", draws.log_between("retained-segment", 0, 1_024, 8_192));
    set("file.delete.delay.ms", 1_000);
    configs
}

/// The number of brokers and controllers, and whether they run in combined mode.
#[derive(Clone, Copy)]
struct Topology {
    brokers: i32,
    controllers: i32,
    combined: bool,
}

impl Topology {
    /// Draws the cluster size: usually three brokers and three controllers, sometimes fewer or more. A reassignment
    /// workload gets four or five brokers.
    fn draw(draws: &KeyedRng, workloads: &[Workload]) -> Self {
        let reassigns = workloads.iter().any(|workload| workload.kind == WorkloadKind::Reassign);
        // The controllers must outlast an outage of most brokers.
        let has_outages = reassigns && reassignments::is_drawn(draws);
        let brokers = match draws.draw("brokers", 0) % 20 {
            _ if has_outages => reassignments::BROKERS as u64,
            _ if reassigns => draws.between("brokers", 1, 4, 5),
            0 => 1,
            1 => 2,
            2 | 3 => draws.between("brokers", 2, 4, 7),
            _ => 3,
        } as i32;
        let controllers = match draws.draw("controllers", 0) % 10 {
            0 => 1,
            1 => 5,
            _ => 3,
        };
        // An even number of controllers tolerates no more failures than the next lower odd number.
        let odd = |count: i32| count - (count + 1) % 2;
        match draws.chance("combined", 0, 60) && !has_outages {
            true => Self { brokers, controllers: odd(controllers.min(brokers)), combined: true },
            false => Self { brokers, controllers, combined: false },
        }
    }
}

/// The size of a workload's record on disk when it is the only record in its batch, in bytes.
const RECORD_BYTES: u64 = 90;

fn cluster(draws: &KeyedRng, nodes: Topology, workloads: &[Workload]) -> ClusterSpec {
    let producing = workloads.iter().filter(|workload| workload.kind == WorkloadKind::Produce);
    let longest = draws.log_between("delay", 0, 200, 20_000);
    // A follower never catches up if it may fetch less than is produced during one round trip, so allow at least four
    // times that.
    let records_per_s: u64 = producing.map(|workload| workload.clients as u64 * u64::from(workload.rate_per_s)).sum();
    let round_trip_us = 2 * longest + 5_000;
    let fetch_least = (4 * records_per_s * RECORD_BYTES * round_trip_us / 1_000_000).max(512);
    let mut properties = configs::always_set(draws);
    let mut set = |name: &str, value: u64| properties.insert(name.to_string(), value.to_string());
    set("replica.fetch.max.bytes", draws.log_between("fetch", 0, fetch_least, 65_536));
    if draws.chance("offsets-retention", 0, 50) {
        set("offsets.retention.minutes", 1);
    }
    let Topology { brokers, controllers, combined } = nodes;
    let delay_us = (longest / 10, longest);
    ClusterSpec {
        brokers,
        controllers,
        combined,
        defaults: Defaults::Short,
        delay_us,
        properties,
        ..ClusterSpec::default()
    }
}

fn has_group(workloads: &[Workload]) -> bool {
    workloads.iter().any(|workload| workload.kind == WorkloadKind::Group)
}

fn timeline(draws: &KeyedRng, brokers: i32, has_group: bool) -> Vec<TimelineStep> {
    let any_broker = |what, step| draws.between(what, step, 1, brokers as u64).to_string();
    // Client crashes and late requests are drawn separately, and only the fault budget `edge` loses nodes.
    let others = [faults::client_kill::KIND.name, hold::LATE.name, faults::node_loss::KIND.name];
    let kinds = faults::all().iter().filter(|kind| !others.contains(&kind.name));
    let kinds = kinds
        .filter(|kind| !client_failures::draws(kind.name) && !changes::draws(kind.name) && !storage::draws(kind.name));
    let mut on: Vec<_> = kinds.filter(|kind| draws.chance(kind.name, ON, 50)).collect();
    // A run without a leader failover tests little.
    if !on.iter().any(|kind| FAILOVER_FAULTS.contains(&kind.name)) {
        let any = FAILOVER_FAULTS[draws.draw("deposing", 0) as usize % FAILOVER_FAULTS.len()];
        on.extend(faults::find(any));
    }
    // The mean gap between faults is fixed per seed.
    let pause_ms = draws.log_between("pause", 0, 500, 8_000);
    let mut steps = Vec::new();
    let mut at = QUIET_MS;
    for step in 0.. {
        at += draws.between("begin", step, pause_ms / 2, pause_ms * 3 / 2);
        if at + QUIET_MS > DURATION_MS {
            break;
        }
        // The first step always causes a leader failover.
        let failover = on.iter().find(|kind| step == 0 && FAILOVER_FAULTS.contains(&kind.name));
        // The kind with the highest score gets the step, so adding a kind changes only the steps that it wins.
        let most = on.iter().max_by_key(|kind| draws.draw(kind.name, FIRST_SCORE + step));
        let kind = failover.or(most).expect("a fault that causes a failover is enabled");
        let least = if failover.is_some() { 4_500 } else { 200 };
        let lasts = draws.log_between("lasts", step, least, kind.max_duration_ms);
        // Half of the faults target the partition leader or the group coordinator; the rest target other nodes.
        let node = match draws.draw("whom", step) % 8 {
            _ if failover.is_some() => "leader of orders-0".to_string(),
            0 | 1 if has_group => COORDINATOR.to_string(),
            0..=3 => "leader of orders-0".to_string(),
            4 => "active controller".to_string(),
            5 if ALL_NODE_FAULTS.contains(&kind.name) && draws.chance("all-nodes", step, 50) => "all".to_string(),
            _ => any_broker("node", step),
        };
        let drawn = TimelineStep {
            at: Some(TimeSpan::millis(at)),
            fault: Some(kind.name.into()),
            node: Some(node.clone()),
            other: Some(any_broker("other", step)),
            duration: Some(TimeSpan::millis(lasts)),
            api: kind
                .name
                .starts_with("hold-")
                .then(|| hold::APIS[draws.draw("api", step) as usize % hold::APIS.len()].into()),
            ..TimelineStep::default()
        };
        steps.push(with_strength(drawn, draw_strength(draws, "strength", step, kind)));
        steps.extend(follow_ups(draws, step, (kind.name, &node), (at, lasts), brokers));
        // Half of the time, the next fault may overlap this one.
        at += if draws.chance("overlap", step, 50) { 0 } else { lasts };
    }
    steps
}

/// Returns the steps that sometimes follow a fault: a rolling restart of all brokers after a restart, a restart of a
/// node with corrupt data, or a kill of the next leader before its election is widely known.
fn follow_ups(
    draws: &KeyedRng,
    step: u64,
    (kind, node): (&str, &String),
    (at, lasts): (u64, u64),
    brokers: i32,
) -> Vec<TimelineStep> {
    let fault = |at, kind: &str, node: String, lasts| TimelineStep {
        at: Some(TimeSpan::millis(at)),
        fault: Some(kind.into()),
        node: Some(node),
        duration: Some(TimeSpan::millis(lasts)),
        ..TimelineStep::default()
    };
    let mut steps = Vec::new();
    if kind == "restart" && draws.chance("roll", step, 30) {
        let pause = draws.log_between("roll-pause", step, 300, 5_000);
        steps.extend((1..=brokers).map(|id| fault(at + lasts + id as u64 * pause, kind, id.to_string(), lasts)));
    }
    // Corruption is detected only when the data is read, so restart the node, possibly without its indexes and
    // checkpoints.
    if CORRUPTION_FAULTS.contains(&kind) && draws.chance("corrupt-read", step, 60) {
        for reader in 0..draws.between("corrupt-readers", step, 1, 2) {
            let nth = step * 2 + reader;
            let begins = at + draws.log_between("corrupt-read-at", nth, 100, 4_000);
            let by = draws.draw("corrupt-read-by", nth) as usize % (2 * FAILOVER_FAULTS.len());
            let what = FAILOVER_FAULTS.get(by).unwrap_or(&"lost-files");
            let lasts = draws.log_between("corrupt-read-lasts", nth, 100, 3_000);
            let strength = Some(draws.draw("corrupt-read-strength", nth) >> 24);
            steps.push(with_strength(fault(begins, what, node.clone(), lasts), strength));
        }
    }
    if FAILOVER_FAULTS.contains(&kind) && draws.chance("successor", step, 20) {
        let begins = at + draws.log_between("successor-at", step, 100, NEXT_KILL_MS_MAX);
        let lasts = draws.log_between("successor-lasts", step, 200, 8_000);
        steps.push(fault(begins, "kill", "leader of orders-0".into(), lasts));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use collections::SortedSet;

    #[test]
    fn generated_scenario_round_trips_through_toml() {
        for seed in 0..50 {
            let drawn = scenario(seed);
            assert_eq!(Scenario::parse(&drawn.to_toml()).expect("a generated scenario parses"), drawn);
        }
    }

    #[test]
    fn generated_secured_scenario_keeps_its_acls() {
        for drawn in (0..2_000).map(scenario).filter(|drawn| drawn.cluster.secured) {
            assert!(drawn.can_keep_acls(), "{}", drawn.title);
        }
    }

    #[test]
    fn swarm_generates_every_fault_kind() {
        let drawn: SortedSet<String> =
            (0..200).flat_map(|seed| scenario(seed).timeline).filter_map(|step| step.fault).collect();
        // Generated scenarios lose nodes through the budget `edge`, after their timeline.
        let kinds = faults::all().iter().map(|kind| kind.name).filter(|name| *name != faults::node_loss::KIND.name);
        assert_eq!(drawn, kinds.map(String::from).collect());
    }

    #[test]
    fn different_seeds_generate_different_scenarios() {
        let files: SortedSet<String> =
            (0..100).map(|seed| scenario(seed).to_toml().replace(&format!("{seed:x}"), "")).collect();
        assert_eq!(files.len(), 100);
    }
}
