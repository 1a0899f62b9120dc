//! Tests that every kind of fault has an effect: a run with the fault must differ from the same run without it in the
//! events of brokers, controllers or clients, not only in the event that announces the fault.

use gregor_analysis::run;
use sim::{
    run::{RunOptions, RunOutcome},
    scenario::{
        Scenario, TimeSpan, TimelineStep,
        fault::{FaultKind, NetworkEffect, TargetKind},
    },
    world::faults,
};

/// A producer and a consumer on a topic with small segments and time-based retention, so that clocks and closed
/// segments matter.
const SCENARIO: &str = r#"
title = "One fault"
duration = "12s"
stress = true
[cluster]
defaults = "short"
combined = false
log_directories = 2
[cluster.properties]
"log.retention.check.interval.ms" = "500"
[[topic]]
name = "orders"
min_insync_replicas = 2
[topic.properties]
"segment.bytes" = "1024"
"retention.ms" = "60000"
[[workload]]
kind = "produce"
topic = "orders"
rate_per_s = 40
[[workload]]
kind = "consume"
topic = "orders"
"#;

/// Runs a scenario and returns its outcome and all events except the simulator's own.
fn node_events(scenario: &Scenario) -> (RunOutcome, Vec<String>) {
    let outcome = run(
        &Scenario { all_checks: true, ..scenario.clone() },
        1,
        RunOptions { keep: Some(0..u64::MAX), ..RunOptions::default() },
    );
    assert!(outcome.failure.is_none(), "{:?}\n{}", outcome.failure, outcome.event_log);
    let is_simulator_event = |line: &&String| line.contains(" n0 ");
    let others = outcome.kept.iter().filter(|line| !is_simulator_event(line));
    // Strip the event number, which also counts the simulator's events.
    let node_events = others.filter_map(|line| line.split_once(' ')).map(|(_, rest)| rest.to_owned()).collect();
    (outcome, node_events)
}

mod slow {
    use super::*;

    #[test]
    fn every_fault_kind_changes_node_or_client_events() {
        let fault_free = Scenario::parse(SCENARIO).expect("the scenario is valid");
        let (_, without) = node_events(&fault_free);
        // Only new connections use DNS.
        let restart = "[[timeline]]\nat = '5s'\nfault = 'kill'\nnode = 'leader of orders-0'\nduration = '500ms'";
        let restarting = Scenario::parse(&format!("{SCENARIO}{restart}")).expect("the scenario is valid");
        let (_, with_restart) = node_events(&restarting);
        let has_no_effect = |&kind: &FaultKind| {
            let is_for_controllers = kind.target() == TargetKind::Controller;
            let node = if is_for_controllers { "active controller" } else { "leader of orders-0" };
            let mut step = TimelineStep {
                at: Some(TimeSpan::millis(4_000)),
                fault: Some(kind),
                node: Some(node.parse().expect("the selector is valid")),
                duration: Some(TimeSpan::millis(3_000)),
                api: (kind.target() == TargetKind::Messages).then(|| "Fetch".parse().expect("the API exists")),
                ..TimelineStep::default()
            };
            // At full strength, packet loss makes a connection back off, as TCP does, for longer than the cluster may take
            // to recover.
            step.set_amount(faults::strength(kind).map(|(least, most)| (most / 2).max(least) as i64));
            if kind.target() == TargetKind::Client {
                step.node = None;
            }
            let (mut scenario, without) = match kind.effects().network == NetworkEffect::DnsFaulty {
                true => (restarting.clone(), &with_restart),
                false => (fault_free.clone(), &without),
            };
            scenario.timeline.push(step);
            let (outcome, with) = node_events(&scenario);
            assert_eq!(outcome.faults.get(kind.name()), Some(&1), "{kind} did not start");
            with == *without
        };
        let check = |kinds: &[FaultKind]| kinds.iter().copied().filter(has_no_effect).collect::<Vec<_>>();
        let (first, second) = faults::INJECTABLE.split_at(faults::INJECTABLE.len() / 2);
        let ineffective = std::thread::scope(|scope| {
            let on_second_core = scope.spawn(|| check(second));
            [check(first), on_second_core.join().expect("the runs pass")].concat()
        });
        assert_eq!(ineffective, Vec::<FaultKind>::new());
    }
}

/// Runs a scenario that has these lines and a producer of `orders`, and asserts that it passes.
fn run_lines(lines: &str, seed: u64) -> RunOutcome {
    let producer = "kind = 'produce'\ntopic = 'orders'\nrate_per_s = 30\nrecords = 80";
    let text = format!(
        "title = 't'\ncluster.defaults = 'short'\n{lines}\n[[topic]]\nname = 'orders'\n[[workload]]\n{producer}\n\
         properties = {{ 'request.timeout.ms' = 1000 }}"
    );
    let outcome = run(
        &Scenario { all_checks: true, ..Scenario::parse(&text).expect("the scenario is valid") },
        seed,
        RunOptions::default(),
    );
    assert!(outcome.failure.is_none(), "{:?}\n{}", outcome.failure, outcome.event_log);
    outcome
}

#[test]
fn producer_expires_by_timestamp_when_outage_has_delayed_its_batch() {
    let lines = r#"
duration = "10s"
cluster.delay_us = [1000, 10000]
cluster.properties = { "producer.id.expiration.ms" = 2000, "log.retention.check.interval.ms" = 300 }
expect.duplicated = { min = 0 }
timeline = [
  { at = "2s", fault = "client-cut", node = "all", duration = "4s" },
  { at = "5900ms", fault = "hold-answers", api = "Produce", node = "client 1", duration = "3s" },
]"#;
    let expiries = (1..=5).filter(|seed| run_lines(lines, *seed).exemptions.contains_key("expired_producer"));
    assert_ne!(expiries.count(), 0);
}

/// Asserts that the run has omitted these steps, by number and reason, and no others.
fn assert_omitted(outcome: &RunOutcome, expected: &[(u32, &str)]) {
    let omitted_steps = outcome.omission_sentences();
    assert_eq!(omitted_steps.len(), expected.len(), "{omitted_steps:?}");
    for (text, (step, reason)) in omitted_steps.iter().zip(expected) {
        assert!(text.starts_with(&format!("step {step} ")) && text.contains(reason), "{omitted_steps:?}");
    }
}

#[test]
fn abandoned_voter_removal_is_reported_and_withholds_faults_only_while_it_may_take_effect() {
    let lines = r#"
duration = "40s"
stress = true
cluster.dynamic_quorum = true
timeline = [
  { at = "1s", fault = "pause", node = "all", duration = "6s" },
  { at = "1500ms", fault = "remove-voter", node = 1, duration = "1s", optional = true },
  { at = "9s", fault = "replace-metadata-disk", node = 2, duration = "1s", optional = true },
  { at = "35s", fault = "replace-metadata-disk", node = 2, duration = "1s" },
]"#;
    assert_omitted(&run_lines(lines, 1), &[(2, "had not removed the voter"), (3, "must keep all metadata")]);
}

#[test]
fn client_loss_spares_only_last_reader_of_each_topic_in_group() {
    let lines = r#"
duration = "2s"
timeline = [
  { at = "1s", fault = "client-loss", node = "client 1" },
  { at = "1s", fault = "client-loss", node = "client 2", optional = true },
]
[[topic]]
name = "invoices"
[[workload]]
kind = "group"
topic = "orders"
clients = 2
properties = { "group.id" = "readers" }
[[workload]]
kind = "group"
topic = "invoices"
properties = { "group.id" = "readers" }"#;
    assert_omitted(&run_lines(lines, 1), &[(2, "the last member of its group for its topic")]);
}

#[test]
fn file_faults_are_reported_when_they_change_no_file() {
    for fault in ["corrupt-files", "lost-files"] {
        let on_broker = |node: i32| {
            let lines = format!(
                "duration = '2s'\nstress = true\ncluster.brokers = 4\ncluster.combined = false\ntimeline = [\
                 {{ at = '1s', fault = '{fault}', node = {node}, pick = 9, duration = '300ms', optional = true }}]"
            );
            run_lines(&lines, 1)
        };
        // One of the four brokers has no replica, and so hardly a file.
        let reported: Vec<_> = (1..=4).map(on_broker).filter(|outcome| !outcome.omitted_steps.is_empty()).collect();
        assert!((1..4).contains(&reported.len()), "{fault} is reported on {} brokers", reported.len());
        reported.iter().for_each(|outcome| assert_omitted(outcome, &[(1, "selected no file")]));
    }
}
