//! Pure. Turns on the syncs of an ISR on one machine in most scenarios. In some, brokers share a machine that loses power.

use super::{Focus, KeyedRng};
use crate::world::faults;
use metadata::config::broker_keys::{GREGOR_MACHINE_ID, GREGOR_SINGLE_MACHINE_SYNC_ENABLE};
use scenario::{NodeSelector, Scenario, TimeSpan, TimelineStep, fault::FaultKind};

pub(super) fn add(draws: &KeyedRng, end_ms: u64, scenario: &mut Scenario) {
    // The others behave as Kafka does.
    if !draws.chance("single-machine-sync", 0, 80) {
        return;
    }
    scenario.cluster.properties.set(GREGOR_SINGLE_MACHINE_SYNC_ENABLE.name(), true);

    let percent = if Focus::of(scenario) == Focus::Replication { 30 } else { 10 };
    if scenario.cluster.brokers > 1 && draws.chance("shared-machine", 0, percent) {
        share_machine(&draws.fork("shared-machine", 1), end_ms, scenario);
    }
}

/// Puts two or more of the brokers on one machine, often all of them.
fn share_machine(draws: &KeyedRng, end_ms: u64, scenario: &mut Scenario) {
    scenario.title += ", shared-machine";
    let brokers = scenario.cluster.brokers as u64;
    let sharing = if draws.chance("all", 0, 40) { brokers } else { draws.between("count", 0, 2, brokers) };
    for id in 1..=sharing {
        scenario.cluster.node_properties.entry(id.to_string()).or_default().set(GREGOR_MACHINE_ID.name(), "shared");
    }

    let duration_ms_max = faults::injector(FaultKind::PowerLoss).expect("a node can lose power").max_duration_ms;
    for nth in 0..draws.between("power-losses", 0, 1, 3) {
        scenario.timeline.push(TimelineStep {
            at: Some(TimeSpan::millis(draws.between("at", nth, 1_000, end_ms))),
            fault: Some(FaultKind::PowerLoss),
            node: Some(NodeSelector::id(1)),
            duration: Some(TimeSpan::millis(draws.log_between("lasts", nth, 200, duration_ms_max))),
            ..TimelineStep::default()
        });
    }
}
