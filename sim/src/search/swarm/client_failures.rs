//! Pure. Generates clients that stop at a step of their protocol, and the tools that run beside an application.
//!
//! A stop waits for a request or a response of an API, and hits the client that has sent or received it. To the
//! cluster, stopping before a request is the same as stopping after the message that precedes it.

use super::{COORDINATOR, KeyedRng, QUIET_MS, messages::is_sent_by_clients, with_strength};
use crate::world::faults::{client_kill, client_loss, hold};
use protocol::api::API_TABLE;
use scenario::{Scenario, TimeSpan, TimelineStep, Workload, WorkloadKind};

/// The ways in which a client stops.
const STOPS: [&str; 4] = [client_loss::LOSS.name, client_loss::EXIT.name, client_kill::KIND.name, "client-pause"];
/// With one partition, the tools and the other clients have the same coordinator, which a fault can name.
const OFFSETS_PARTITIONS: &str = "offsets.topic.num.partitions";
/// The longest time for which a client stops if it returns, in milliseconds. It exceeds the timeouts of its group.
const STOP_MS_MAX: u64 = 12_000;
/// How often a run aims a fault at the same step of a protocol.
const AIMED_STEPS: u64 = 5;

/// Returns whether only this module generates the given kind of fault.
pub fn draws(kind: &str) -> bool {
    [client_loss::LOSS.name, client_loss::EXIT.name].contains(&kind)
}

/// Adds the tools and the stops that the seed selects.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    add_tools(draws, scenario);
    if draws.chance("quick-restarts", 0, 40) {
        add_quick_restarts(draws, scenario);
    }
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

/// Slows down one phase of a group's rebalances, and restarts members so quickly that they return within that phase.
/// These are added static members, whose new process takes the place of the old one. The others cause the rebalances.
fn add_quick_restarts(draws: &KeyedRng, scenario: &mut Scenario) {
    let key = "quick-restart";
    let Some(group) = scenario.workloads.iter().find(|load| load.kind == WorkloadKind::Group) else { return };
    let mut group = Workload { clients: 2, ..group.clone() };
    group.properties.set("group.instance.id", "instance");
    let first_static = scenario.clients().count() as u64 + 1;
    scenario.workloads.push(group.clone());
    let slow = match group.properties.get("group.protocol").is_some_and(|name| name == "consumer") {
        true => "ConsumerGroupHeartbeat",
        false if draws.chance(key, 1, 75) => "SyncGroup",
        false => "JoinGroup",
    };
    let (name, end_ms) = (group.group(), scenario.duration.0.as_millis() as u64 - QUIET_MS);
    let members = (1..).zip(scenario.clients()).filter(|(_, load)| load.kind.joins_group() && load.group() == name);
    let holds = members.map(|(number, _): (u32, _)| TimelineStep {
        at: Some(TimeSpan::millis(QUIET_MS)),
        fault: Some(hold::REQUESTS.name.into()),
        node: Some(format!("client {number}")),
        api: Some(slow.into()),
        duration: Some(TimeSpan::millis(end_ms - QUIET_MS)),
        ..TimelineStep::default()
    });
    let holds: Vec<_> = holds.map(|step| with_strength(step, Some(draws.between(key, 2, 500, 1_500)))).collect();
    scenario.timeline.extend(holds);
    scenario.timeline.extend((0..AIMED_STEPS).map(|nth| TimelineStep {
        at: Some(TimeSpan::millis(aimed_at(draws, "quick-restart-at", nth, end_ms))),
        when: Some(format!("requests({slow}) changes")),
        fault: Some(client_kill::KIND.name.into()),
        node: Some(format!("client {}", first_static + nth % 2)),
        duration: Some(TimeSpan::millis(draws.log_between("quick-restart-lasts", nth, 10, 300))),
        ..TimelineStep::default()
    }));
}

/// Draws when one of the [`AIMED_STEPS`] starts to wait. They are spread over the run, so that few hit one message.
fn aimed_at(draws: &KeyedRng, key: &str, nth: u64, end_ms: u64) -> u64 {
    QUIET_MS + nth * (end_ms - QUIET_MS) / AIMED_STEPS + draws.between(key, nth, 0, QUIET_MS)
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
        let end_ms = scenario.duration.0.as_millis() as u64 - QUIET_MS;
        scenario.timeline.extend((0..AIMED_STEPS).map(|nth| absent_coordinator(draws, nth, end_ms)));
    }
    let commits_in_transactions =
        |load: &Workload| load.kind == WorkloadKind::Pipeline || load.transactions.offsets_percent > 0;
    if scenario.workloads.iter().any(commits_in_transactions) && draws.chance("busy-coordinator", 0, 35) {
        scenario.workloads.push(tool(WorkloadKind::Commit, &first.topic, 12, 1));
        scenario.cluster.properties.insert(OFFSETS_PARTITIONS.into(), "1".into());
        // A deadline counts only while its parties are undisturbed, so starvation shows only among few other faults.
        if draws.chance("slow-follower-alone", 0, 50) {
            scenario.timeline.retain(|step| step.fault.as_deref().is_none_or(|kind| kind == "upgrade"));
        }
        scenario.timeline.push(slow_follower(draws));
    }
}

/// Returns a step that stops the coordinator just before a topic is deleted, so that no coordinator sees the deletion.
fn absent_coordinator(draws: &KeyedRng, nth: u64, end_ms: u64) -> TimelineStep {
    TimelineStep {
        at: Some(TimeSpan::millis(aimed_at(draws, "absent-coordinator-at", nth, end_ms))),
        when: Some("requests(DeleteTopics) changes".into()),
        fault: Some((*draws.pick("absent-coordinator-kind", nth, &["kill", "kill", "pause"])).into()),
        node: Some(COORDINATOR.into()),
        duration: Some(TimeSpan::millis(draws.between("absent-coordinator-lasts", nth, 1_000, 4_500))),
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
