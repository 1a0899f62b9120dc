//! Tests that the state of a recorded run has what its nodes and clients believe.

use gregor_analysis::{
    run,
    state::{SelectedState, format_failure_state},
};
use sim::{
    recording::filter::RunFilter,
    run::{RunOptions, RunOutcome},
    scenario::Scenario,
};

const SCENARIO: &str = r#"
title = "The state"
duration = "20s"
topic = [{ name = "orders", partitions = 2, assignment = [[1, 2, 3], [2, 3, 1]], min_insync_replicas = 2 }]
workload = [
  { kind = "produce", topic = "orders", rate_per_s = 5 },
  { kind = "group", topic = "orders", clients = 2, properties = { group.id = "billing", session.timeout.ms = 12000 } },
]
"#;

fn run_with(step: &str, options: RunOptions) -> RunOutcome {
    let scenario = Scenario::parse(&format!("{SCENARIO}timeline = [{step}]")).expect("the scenario is valid");
    run(&scenario, 1, options)
}

fn recorded(step: &str) -> RunOutcome {
    run_with(step, RunOptions { record: true, ..RunOptions::default() })
}

/// Asserts that the state at a time has each of these texts, whatever its spaces and line breaks.
fn assert_state(outcome: &RunOutcome, seconds: f64, expected: &[&str]) {
    let state =
        SelectedState::at(&outcome.recorded, seconds, &RunFilter::default()).expect("the time is in the run").text();
    let words = state.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in expected {
        assert!(words.contains(text), "'{text}' is not in:\n{state}");
    }
}

#[test]
fn state_has_two_leaders_when_the_old_one_is_isolated() {
    let outcome = recorded(r#"{ at = "1s", fault = "isolate", node = 1, duration = "18s" }"#);
    let committed = "orders-0: the controller has committed leader 2 in epoch 1, ISR 2,3,";
    assert_state(
        &outcome,
        18.0,
        &[committed, "broker 1 leader 0", "broker 2 leader 1", "isolated since 1.000 s; fenced"],
    );
}

#[test]
fn state_has_no_majority_when_two_of_three_voters_are_down() {
    let outcome = recorded(r#"{ at = "2s", fault = "kill", node = [2, 3], duration = "10s" }"#);
    assert_state(&outcome, 1.0, &["3 of 3 voters can vote, which is a majority", "active in term"]);
    assert_state(&outcome, 5.0, &["1 of 3 voters can vote, which is no majority", "down since 2.000 s, after a crash"]);
}

#[test]
fn state_names_the_dead_member_for_which_a_rebalance_waits() {
    let outcome = recorded(r#"{ at = "2s", fault = "client-kill", node = "consumer 2", duration = "1s" }"#);
    assert_state(&outcome, 1.0, &["group billing: classic protocol, generation 1, stable."]);
    let waiting =
        ["because consumer 2 joined", "It waits for the former consumer 2", "its process is gone since 2.000 s"];
    assert_state(&outcome, 9.0, &waiting);
}

#[test]
fn violation_names_the_clients_of_member_ids() {
    let file = format!("{}/../../scenarios/groups/slow-revocation.toml", env!("CARGO_MANIFEST_DIR"));
    let scenario = sim::loading::load_file(&file).expect("the scenario is valid").variants.remove(0).scenario;
    let options = RunOptions { mutant: Some("pending-revocation-is-free".into()), ..RunOptions::default() };
    let failure = run(&scenario, scenario.seeds[0], options).failure.expect("the mutant is caught");
    assert!(failure.what.contains("consumer ") && failure.what.contains(") and "), "{}", failure.what);
}

#[test]
fn violation_has_the_state_of_its_partition_only_in_a_recorded_run() {
    let step = r#"{ at = "1s", fault = "isolate", node = 1, duration = "18s" }"#;
    let options = RunOptions { mutant: Some("ack-before-replication".into()), ..RunOptions::default() };
    assert_eq!(run_with(step, options.clone()).failure_state, None);

    let outcome = run_with(step, RunOptions { record: true, ..options });
    let state = format_failure_state(outcome.failure_state.as_deref(), outcome.subject.as_ref(), "");
    assert!(state.contains("HIGH WATERMARK") && !state.contains("quorum"), "{state}");
}

#[test]
fn filter_selects_tables_and_an_internal_partition_only_with_its_group() {
    let outcome = recorded("");
    let state = |filter| SelectedState::at(&outcome.recorded, 9.0, &filter).expect("the time is in the run");
    let subjects = |filter| {
        let text = state(filter).text();
        Vec::from_iter(text.split("\n\n").skip(1).filter_map(|table| Some(table.split_once(':')?.0.to_owned())))
    };
    assert_eq!(subjects(RunFilter::default()), ["quorum", "brokers", "orders-0", "orders-1", "group billing"]);
    assert_eq!(subjects(RunFilter { node: Some(1_003), ..RunFilter::default() }), ["group billing"]);
    let of_group = subjects(RunFilter { group: Some("billing".into()), ..RunFilter::default() });
    assert!(of_group.len() == 2 && of_group[1].starts_with("__consumer_offsets-"), "{of_group:?}");

    let json = state(RunFilter { partition: Some("orders-1".into()), ..RunFilter::default() }).json();
    assert_eq!(json["partitions"].as_object().unwrap().len(), 1);
    assert_eq!(json["partitions"]["orders-1"]["committed"]["leader"], 2);
    let error = SelectedState::at(&outcome.recorded, 900.0, &RunFilter::default()).err().unwrap();
    assert!(error.starts_with("900s is outside the run: write a time from -"), "{error}");
}

#[test]
fn state_has_open_transactions_and_share_partitions() {
    let with_workload = |workload: &str| {
        let text = SCENARIO.replace("workload = [", &format!("workload = [{workload},"));
        run(&Scenario::parse(&text).unwrap(), 1, RunOptions { record: true, ..RunOptions::default() })
    };
    let has = |outcome: &RunOutcome, text: &str| {
        let state = |tenths| SelectedState::at(&outcome.recorded, f64::from(tenths) / 10.0, &RunFilter::default());
        (50..90).any(|tenths| state(tenths).unwrap().text().replace('\n', " ").contains(text))
    };
    assert!(has(&with_workload("{ kind = 'transact', topic = 'orders' }"), "Open transactions: "));
    assert!(has(&with_workload("{ kind = 'share', topic = 'orders' }"), " acquired"));
}

#[test]
fn every_entry_of_a_recording_round_trips_as_json() {
    let outcome = recorded(r#"{ at = "2s", fault = "kill", node = 1, duration = "3s" }"#);
    for entry in outcome.recorded {
        let line = serde_json::to_string(&entry).unwrap();
        assert_eq!(serde_json::from_str::<sim::recording::RecordingEntry>(&line).unwrap(), entry);
    }
}
