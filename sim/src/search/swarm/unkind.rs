//! Pure. Generates clients that stop at a step of their protocol, and the tools that run beside an application.
//!
//! A stop waits for a request or a response of an API, and hits the client that has sent or received it. To the
//! cluster, stopping before a request is the same as stopping after the message that precedes it.

use super::{COORDINATOR, KeyedRng, QUIET_MS, messages::is_sent_by_clients, with_strength};
use crate::world::faults::{client_kill, client_loss};
use protocol::api::API_TABLE;
use scenario::{Scenario, TimeSpan, TimelineStep, Workload, WorkloadKind};

/// The ways in which a client stops.
const STOPS: [&str; 4] = [client_loss::LOSS.name, client_loss::EXIT.name, client_kill::KIND.name, "client-pause"];
/// With one partition, the tools and the other clients have the same coordinator, which a fault can name.
const OFFSETS_PARTITIONS: &str = "offsets.topic.num.partitions";
/// The longest time for which a client stops if it returns, in milliseconds. It exceeds the timeouts of its group.
const STOP_MS_MAX: u64 = 12_000;

/// Returns whether only this module generates the given kind of fault.
pub fn draws(kind: &str) -> bool {
    [client_loss::LOSS.name, client_loss::EXIT.name].contains(&kind)
}

/// Adds the tools and the stops that the seed selects.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    add_tools(draws, scenario);
    if draws.chance("client-stops", 0, 50) {
        let percent = draws.between("client-stops-percent", 0, 10, 50);
        let apis = API_TABLE.iter().filter(|api| is_sent_by_clients(scenario, api.key)).map(|api| api.name);
        let end_ms = scenario.duration.0.as_millis() as u64 - QUIET_MS;
        let chosen = apis.filter(|api| draws.chance(&format!("stop-at-{api}"), 0, percent));
        let steps: Vec<TimelineStep> = chosen.map(|api| stop(draws, api, end_ms)).collect();
        scenario.timeline.extend(steps);
    }
}

/// Returns a step that stops a client at one of the first messages of an API, or at the first after a random time.
fn stop(draws: &KeyedRng, api: &str, end_ms: u64) -> TimelineStep {
    let key = format!("stop-at-{api}");
    let fault = STOPS[draws.draw(&key, 1) as usize % STOPS.len()];
    let messages = if draws.chance(&key, 2, 50) { "requests" } else { "responses" };
    let (at, comparison) = match draws.chance(&key, 3, 30) {
        true => (None, format!(">= {}", draws.log_between(&key, 4, 1, 30))),
        false => (Some(TimeSpan::millis(draws.between(&key, 4, QUIET_MS, end_ms))), "changes".to_owned()),
    };
    TimelineStep {
        at,
        when: Some(format!("{messages}({api}) {comparison}")),
        fault: Some(fault.into()),
        duration: (!self::draws(fault)).then(|| TimeSpan::millis(draws.log_between(&key, 5, 200, STOP_MS_MAX))),
        ..TimelineStep::default()
    }
}

/// Adds a monitoring tool, and clients that commit offsets without a group, preferably for a topic that is recreated.
fn add_tools(draws: &KeyedRng, scenario: &mut Scenario) {
    let first = scenario.workloads[0].clone();
    // Runs with few records last for minutes, so the tools slow down with them.
    let tool = |kind, topic: &str, clients, rate_max: u32| Workload {
        clients,
        rate_per_s: first.rate_per_s.min(rate_max),
        ..Workload::new(kind, topic)
    };
    if draws.chance("inspects", 0, if scenario.has_transactions() { 50 } else { 20 }) {
        scenario.workloads.push(tool(WorkloadKind::Inspect, &first.topic, 1, 4));
    }
    let recreated = scenario.workloads.iter().find(|load| load.kind == WorkloadKind::Recreate);
    if let Some(topic) = recreated.map(|load| load.topic.clone()).filter(|_| draws.chance("commits-recreated", 0, 70)) {
        scenario.workloads.push(tool(WorkloadKind::Commit, &topic, 1, 4));
        scenario.cluster.properties.insert(OFFSETS_PARTITIONS.into(), "1".into());
        scenario.timeline.push(absent_coordinator(draws));
    }
    let commits_in_transactions =
        |load: &Workload| load.kind == WorkloadKind::Pipeline || load.transactions.offsets_percent > 0;
    if scenario.workloads.iter().any(commits_in_transactions) && draws.chance("busy-coordinator", 0, 35) {
        scenario.workloads.push(tool(WorkloadKind::Commit, &first.topic, 12, 1));
        scenario.cluster.properties.insert(OFFSETS_PARTITIONS.into(), "1".into());
        scenario.timeline.push(slow_follower(draws));
    }
}

/// Returns a repeated step during which no coordinator has loaded the groups, so that none sees a topic being deleted.
fn absent_coordinator(draws: &KeyedRng) -> TimelineStep {
    let key = "absent-coordinator";
    TimelineStep {
        at: Some(TimeSpan::millis(draws.between(key, 0, QUIET_MS, 10_000))),
        every: Some(TimeSpan::millis(draws.between(key, 1, 6_000, 12_000))),
        fault: Some("pause".into()),
        node: Some(COORDINATOR.into()),
        duration: Some(TimeSpan::millis(draws.between(key, 2, 3_000, 4_500))),
        ..TimelineStep::default()
    }
}

/// Returns a step after which the busy coordinator always has uncommitted records, although its ISR stays complete.
fn slow_follower(draws: &KeyedRng) -> TimelineStep {
    let key = "slow-follower";
    let step = TimelineStep {
        at: Some(TimeSpan::millis(draws.between(key, 0, QUIET_MS, 10_000))),
        fault: Some("slow-link".into()),
        node: Some("follower of __consumer_offsets-0".into()),
        other: Some(COORDINATOR.into()),
        duration: Some(TimeSpan::millis(draws.between(key, 1, 10_000, 35_000))),
        ..TimelineStep::default()
    };
    with_strength(step, Some(draws.between(key, 2, 400, 800)))
}
