//! Pure. Generates a short, narrow scenario from a seed.
//!
//! This is swarm testing (Groce and others, 2012): a seed turns most things off, so that the few others meet often. It
//! starts from one topic with a producer, adds a few `features`, draws the `configs`, and chooses a few `actions`: kinds
//! of faults and of admin operations. The `timeline` repeats these at random times and on random nodes. No part
//! describes a sequence of events. Longer sequences come from the `variation` of built-in scenarios.
//!
//! One draw may make another value likelier. It rules a value out only if the protocol or a check requires that, and a
//! comment then says why: a bug may need just that combination.

use crate::world::faults;
pub use draws::KeyedRng;
use scenario::{
    Budget, ClusterSpec, Defaults, Generated, ProduceWorkload, Scenario, TimeSpan, TimelineStep, TopicSpec, Workload,
    fault::{FaultKind, Parameter},
};

mod actions;
mod configs;
mod deployments;
mod draws;
mod features;
mod given;
mod libraries;
mod machines;
mod senders;
mod shares;
mod tiering;
mod timeline;
mod transactions;
mod variation;

pub use given::faults_over;

/// The length of a timeline, in milliseconds. It allows for two or three failure detections in a row.
const DURATION_MS: (u64, u64) = (10_000, 16_000);
/// The time at the end of a timeline in which no step starts, in milliseconds.
const QUIET_MS: u64 = 1_000;
/// The percentage of seeds that vary a built-in scenario.
const VARIED_PERCENT: u64 = 6;
/// The size of a workload's record on disk when it is the only record in its batch, in bytes.
const RECORD_BYTES: u64 = 90;
/// The topic that every generated scenario has.
const ORDERS: &str = "orders";

/// The part of the cluster that a seed is mostly about. Its features and its faults are likely together, where the
/// probabilities of independent draws would multiply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Focus {
    Replication,
    Storage,
    Quorum,
    Groups,
    Transactions,
    Shares,
}

impl Focus {
    fn of(scenario: &Scenario) -> Self {
        use Focus::*;
        let draws = KeyedRng { seed: scenario.seeds_or_default()[0] };
        if draws.chance("focus-on-shares", 0, 16) {
            return Shares;
        }
        draws.weighted("focus", &[(6, Replication), (6, Storage), (3, Quorum), (6, Groups), (4, Transactions)])
    }
}

/// Returns the scenario for a seed.
pub fn scenario(seed: u64) -> Scenario {
    let draws = &KeyedRng { seed };
    if draws.chance("varied", 0, VARIED_PERCENT) {
        return variation::scenario(draws);
    }
    let mut scenario = base(draws);
    features::add(draws, &mut scenario);
    features::spread_internal_requests(&mut scenario);
    configs::add(draws, &mut scenario);
    let count = draws.between("steps", 0, 4, 14);
    let end_ms = millis(scenario.duration) - QUIET_MS;
    timeline::extend(draws, &actions::choose(draws, &scenario), count, end_ms, &mut scenario);
    tiering::add(draws, end_ms, &mut scenario);
    machines::add(draws, end_ms, &mut scenario);
    deployments::add(draws, end_ms, &mut scenario);
    transactions::draw_isolation_levels(draws, &mut scenario);
    libraries::add(draws, &mut scenario);
    scenario
}

/// Returns a cluster with one topic and its producers.
fn base(draws: &KeyedRng) -> Scenario {
    let seed = draws.seed;
    let brokers: i32 = draws.weighted("brokers", &[(1, 1), (2, 2), (22, 3), (3, 4), (2, 5)]);
    let (controllers, combined) = draw_quorum(draws, brokers);
    let replicas = brokers.min(draws.weighted("replicas", &[(1, 1), (5, 2), (12, 3), (2, 4), (1, 5)]));
    let delay_us = draws.log_between("delay", 0, 200, 20_000);
    let mut cluster = ClusterSpec {
        brokers,
        controllers,
        combined,
        defaults: Defaults::Short,
        delay_us: (delay_us / 10, delay_us),
        properties: configs::always_set(draws),
        ..ClusterSpec::default()
    };
    // With the default of 1, the fault budget would withhold every loss of data from the internal topics.
    if brokers >= 3 && draws.chance("internal-min-isr", 0, 85) {
        cluster.properties.set("min.insync.replicas", 2);
    }
    let topic = TopicSpec {
        replicas: Some(replicas as i16),
        min_insync_replicas: Some(draw_min_isr(draws, replicas)),
        ..TopicSpec::new(ORDERS, draws.between("partitions", 0, 1, 3) as i32)
    };
    let mut producers = ProduceWorkload::new(ORDERS);
    producers.clients = draws.between("clients", 0, 1, 2) as i32;
    producers.traffic.rate_per_s = draws.log_between("rate", 0, 4, 20) as u32;
    producers.waits = draws.chance("waits", 0, 40);
    let budget = draws.weighted("budget", &[(13, Budget::Within), (2, Budget::Edge), (5, Budget::Beyond)]);
    Scenario {
        title: format!("swarm scenario for seed {seed}"),
        seeds: vec![seed],
        duration: TimeSpan::millis(draws.between("duration", 0, DURATION_MS.0, DURATION_MS.1)),
        stress: true,
        generated: Some(Generated { budget, pinned: false }),
        cluster,
        topics: vec![topic],
        workloads: vec![Workload::Produce(producers)],
        ..Scenario::default()
    }
}

/// Returns the number of controllers, and whether they run on brokers. Four show how a majority is rounded. Two would
/// be no quorum once either has lost its disk.
fn draw_quorum(draws: &KeyedRng, brokers: i32) -> (i32, bool) {
    let controllers = draws.weighted("controllers", &[(24, 1), (23, 3), (2, 4), (1, 5)]);
    let is_combined = draws.chance("combined", 0, if controllers == 1 { 17 } else { 65 });
    if is_combined && brokers < 3 {
        return (1, true);
    }
    (controllers, is_combined && controllers <= brokers)
}

/// Usually a partition can spare one replica. Otherwise the leader alone may suffice, or every replica be required.
fn draw_min_isr(draws: &KeyedRng, replicas: i32) -> i32 {
    if draws.chance("usual-min-isr", 0, 65) {
        return (replicas - 1).max(1);
    }
    draws.between("min-isr", 0, 1, replicas as u64) as i32
}

fn millis(span: TimeSpan) -> u64 {
    span.0.as_millis() as u64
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
fn draw_strength(draws: &KeyedRng, key: &str, nth: u64, kind: FaultKind) -> Option<u64> {
    faults::strength(kind).map(|(least, most)| draws.log_between(key, nth, least, most))
}

#[cfg(test)]
mod tests {
    use super::*;
    use collections::SortedSet;
    use scenario::fault::DiskEffect;

    #[test]
    fn generated_scenario_round_trips_through_toml() {
        for drawn in (0..150).map(scenario) {
            assert_eq!(Scenario::parse(&drawn.to_toml()), Ok(drawn));
        }
    }

    #[test]
    fn swarm_generates_every_fault_kind() {
        let drawn: SortedSet<FaultKind> =
            (0..1_000).flat_map(|seed| scenario(seed).timeline).filter_map(|step| step.fault).collect();
        // Generated scenarios lose nodes through the budget `edge`, after their timeline.
        let kinds = faults::INJECTABLE.iter().copied().filter(|kind| *kind != FaultKind::NodeLoss);
        let of_members = [FaultKind::ClientStart, FaultKind::Deploy];
        // Only the variation of a handwritten scenario has these.
        let is_handwritten = |kind: &FaultKind| matches!(kind, FaultKind::ClientStop | FaultKind::ClientRestart);
        let drawn: SortedSet<FaultKind> = drawn.into_iter().filter(|kind| !is_handwritten(kind)).collect();
        assert_eq!(drawn, kinds.chain(tiering::FAULTS).chain(of_members).collect());
    }

    #[test]
    fn swarm_often_combines_transactions_with_disk_errors() {
        let with_transactions = Vec::from_iter((0..1_000).map(scenario).filter(Scenario::has_transactions));
        let fails_writes =
            |step: &TimelineStep| step.fault.is_some_and(|kind| kind.effects().disk == DiskEffect::Errors);
        let combined = with_transactions.iter().filter(|drawn| drawn.timeline.iter().any(fails_writes)).count();
        assert!(combined * 7 > with_transactions.len(), "{combined} of {}", with_transactions.len());
    }

    #[test]
    fn swarm_reassigns_partitions_of_coordinators() {
        let mut steps = (0..5_000).flat_map(|seed| scenario(seed).timeline);
        assert!(steps.any(|step| step.to_string().starts_with("reassign __consumer_offsets-")));
    }

    #[test]
    fn different_seeds_generate_different_scenarios() {
        let files: SortedSet<String> =
            (0..100).map(|seed| scenario(seed).to_toml().replace(&seed.to_string(), "")).collect();
        assert_eq!(files.len(), 100);
    }
}
