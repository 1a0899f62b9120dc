//! Tests that simulated nodes honour their racks.

use gregor_analysis::run;
use sim::{
    recording::{RecordedEvent, cluster_state::StateChange},
    run::{RunOptions, RunOutcome},
    scenario::Scenario,
};

/// Four brokers, and a topic with two replicas.
const SCENARIO: &str = r#"
title = "Replica placement"
duration = "2s"
topic = [{ name = "orders", partitions = 12, replicas = 2 }]
[cluster]
defaults = "gregor"
brokers = 4
"#;

const RACKS: &str = r#"racks = ["east", "west"]"#;

fn record(scenario: &str, seed: u64) -> RunOutcome {
    let scenario = Scenario::parse(scenario).expect("the scenario is valid");
    run(&scenario, seed, RunOptions { record: true, ..RunOptions::default() })
}

/// Returns whether each partition has one replica with an odd id, and one with an even id.
fn spans_both_sides(scenario: &str, seed: u64) -> bool {
    let outcome = record(scenario, seed);
    assert!(outcome.failure.is_none(), "{}", outcome.verdict());

    // Without a fault, a partition has one change: its creation, with all replicas in the ISR.
    let mut placements = Vec::new();
    for entry in outcome.recorded {
        if let RecordedEvent::State { change: StateChange::Partition(label, Some(created)) } = entry.what
            && !label.is_internal()
        {
            placements.push(created.isr);
        }
    }
    assert_eq!(placements.len(), 12, "{placements:?}");
    placements.iter().all(|replicas| replicas[0] % 2 != replicas[1] % 2)
}

#[test]
fn replicas_span_both_sides_only_when_brokers_have_racks() {
    for seed in 1..=10 {
        assert!(spans_both_sides(&format!("{SCENARIO}{RACKS}"), seed), "seed {seed}");
    }
    assert!(!spans_both_sides(SCENARIO, 1));
}

#[test]
fn followers_that_cannot_keep_up_are_a_mistake_of_the_scenario() {
    let scenario = r#"
        title = "Small fetches over a long distance"
        duration = "30s"
        topic = [{ name = "orders" }]
        workload = [{ kind = "produce", topic = "orders", record_bytes = 1000, rate_per_s = 50, properties.acks = 1 }]
        [cluster]
        racks = ["a", "b", "c"]
        rack_delay = "100ms"
        properties = { replica.fetch.max.bytes = 1024, replica.lag.time.max.ms = 5000 }
    "#;
    let failure = record(scenario, 1).failure.expect("the followers stay out of the ISR");
    assert!(failure.what.contains("fetches about 5120: raise 'replica.fetch.max.bytes'"), "{}", failure.what);
}
