//! Pure. Generates random faults for a cluster and workloads that a user's scenario gives.

use super::{KeyedRng, actions::FAILOVERS, draw_strength, with_strength};
use history::outcomes::OutcomeName;
use metadata::config::broker_keys;
use scenario::{
    Budget, Generated, NodeSelector, Scenario, TimeSpan, TimelineStep,
    assertion::Assertion,
    fault::{FaultKind, TargetKind},
};

/// The faults besides failovers that a production cluster meets, and that need no special configuration.
const OTHERS: [FaultKind; 17] = [
    FaultKind::RollingRestart,
    FaultKind::CrashLoop,
    FaultKind::Partition,
    FaultKind::OneWayCut,
    FaultKind::ClientCut,
    FaultKind::SlowLink,
    FaultKind::Loss,
    FaultKind::Clog,
    FaultKind::Reset,
    FaultKind::FlappingLink,
    FaultKind::DiskSlow,
    FaultKind::DiskStall,
    FaultKind::DiskFull,
    FaultKind::DiskError,
    FaultKind::DiskReplaced,
    FaultKind::ClientPause,
    FaultKind::ClientKill,
];
/// The shortest fault, in milliseconds.
const DURATION_MS_MIN: u64 = 500;

/// Returns the scenario with random faults within the budget instead of its timeline. It keeps its expectations,
/// including the default ones, and the assertions that name no time and no step.
pub fn faults_over(given: &Scenario, seed: u64) -> Scenario {
    let draws = KeyedRng { seed };
    let generated = Some(Generated { budget: Budget::Within, pinned: false });
    let mut scenario = Scenario {
        seeds: vec![seed],
        pins: Vec::new(),
        marks: Vec::new(),
        generated,
        compare_outages: false,
        ..given.clone()
    };
    // A default that a topic or a group replaces would mean something else if it were written out.
    for name in OutcomeName::ALL.into_iter().filter(|name| given.scopes_stating(*name).is_empty()) {
        scenario.expect.set(name, Some(given.expectation(name)).filter(|bounds| *bounds != scenario::Bounds::ANY));
    }
    let total_ms = given.duration.0.as_millis() as u64;
    // Some faults must outlast every timeout that could end them.
    let timeouts = [broker_keys::BROKER_SESSION_TIMEOUT_MS, broker_keys::REPLICA_LAG_TIME_MAX_MS]
        .map(|key| given.cluster.longest(key.in_millis()));
    let longest_ms = (3 * timeouts[0].max(timeouts[1]) / 2).min(total_ms / 2).max(DURATION_MS_MIN);
    let has_others = given.cluster.nodes().len() > 1;
    let is_possible =
        |kind: &FaultKind| has_others || (kind.target() != TargetKind::Link && *kind != FaultKind::Isolate);
    let failovers: Vec<FaultKind> = FAILOVERS.into_iter().filter(is_possible).collect();
    let others = OTHERS.into_iter().filter(|kind| is_possible(kind) && draws.chance(kind.name(), 0, 50));
    let enabled: Vec<FaultKind> = failovers.iter().copied().chain(others).collect();
    let gap_ms = draws.log_between("gap", 0, total_ms / 20, total_ms / 4).max(1);
    let mut at = draws.between("first", 0, total_ms / 20, total_ms / 5);
    scenario.assertions.retain(Assertion::fits_any_timeline);
    scenario.timeline.retain(TimelineStep::changes_system);
    for nth in 0.. {
        let kinds = if nth == 0 { &failovers } else { &enabled };
        let kind = kinds[draws.draw("kind", nth) as usize % kinds.len()];
        let duration = draws.log_between("duration", nth, (longest_ms / 20).max(DURATION_MS_MIN), longest_ms);
        scenario.timeline.push(step(&draws, given, (nth, kind), (at, duration)));
        // Half of the time, the next fault may overlap this one.
        at += draws.between("pause", nth, gap_ms.div_ceil(2), gap_ms * 3 / 2);
        at += if draws.chance("overlap", nth, 50) { 0 } else { duration };
        if at >= total_ms * 9 / 10 {
            break;
        }
    }
    scenario
}

/// Returns a fault on a random target. `at` and `duration` are in milliseconds.
fn step(draws: &KeyedRng, given: &Scenario, (nth, kind): (u64, FaultKind), (at, duration): (u64, u64)) -> TimelineStep {
    let pick = |key, count: usize| draws.draw(key, nth) as usize % count;
    let spec = kind.spec();
    let nodes =
        if spec.target == TargetKind::Broker { (1..=given.cluster.brokers).collect() } else { given.cluster.nodes() };
    // A topic that steps create or delete can have no leader at the time.
    let mut topics = Vec::from_iter(given.topics.iter().filter(|topic| !given.changes_topic(&topic.name)));
    if topics.is_empty() {
        topics.extend(&given.topics);
    }
    let topic = topics[pick("topic", topics.len())];
    let tp = topic.partition(pick("partition", topic.partitions as usize) as i32);
    let racks = given.cluster.rack_names();
    let node = match pick("target", 8) {
        _ if spec.target == TargetKind::Client || kind == FaultKind::RollingRestart => None,
        _ if nth == 0 => Some(NodeSelector::Leader(tp)),
        0..=2 => Some(NodeSelector::Leader(tp)),
        3 if given.first_group().is_some() => Some(NodeSelector::GroupCoordinator),
        4 if spec.target != TargetKind::Broker => Some(NodeSelector::ActiveController),
        5 if racks.len() > 1 && FAILOVERS.contains(&kind) => {
            Some(NodeSelector::Rack(racks[pick("rack", racks.len())].to_owned()))
        }
        6 if given.share_groups_by_topic().contains_key(&topic.name) => Some(NodeSelector::ShareCoordinator(tp)),
        _ => Some(NodeSelector::id(nodes[pick("node", nodes.len())])),
    };
    let step = TimelineStep {
        at: Some(TimeSpan::millis(at)),
        fault: Some(kind),
        node,
        other: (spec.target == TargetKind::Link).then(|| NodeSelector::id(nodes[pick("other", nodes.len())])),
        duration: spec.has_duration.then(|| TimeSpan::millis(duration)),
        ..TimelineStep::default()
    };
    with_strength(step, draw_strength(draws, "strength", nth, kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use scenario::Bounds;

    #[test]
    fn generated_faults_keep_cluster_workloads_and_default_expectations() {
        for cluster in ["brokers = 1", "brokers = 6, racks = ['a', 'b', 'c']"] {
            let given = Scenario::parse(&format!(
                "title = 't'\nduration = '60s'\ncluster = {{ {cluster} }}\ntopic = [{{ name = 'a' }}]\n\
                 workload = [{{ kind = 'produce', topic = 'a' }}]\nexpect.duplicated = 'any'"
            ))
            .unwrap();
            for seed in 1..50 {
                let scenario = faults_over(&given, seed);
                assert_eq!((&scenario.cluster, &scenario.workloads), (&given.cluster, &given.workloads));
                assert_eq!(scenario.expectation(OutcomeName::Lost), Bounds::exactly(0));
                assert_eq!(scenario.expectation(OutcomeName::Duplicated), Bounds::ANY);
                assert_eq!(scenario.timeline[0].node, Some(NodeSelector::Leader(given.topics[0].partition(0))));
                assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
            }
        }
    }
}
