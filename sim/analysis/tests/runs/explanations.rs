//! Tests that a run names the cause of an outcome, and no other.

use gregor_analysis::run;
use sim::{
    loading,
    run::RunOptions,
    scenario::{NodeSelector, Scenario, fault::FaultKind},
};

/// Returns the first variant of a scenario in `scenarios/outcomes`.
fn load(name: &str) -> Scenario {
    let file = format!("{}/../../scenarios/outcomes/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    loading::load_file(&file).expect("the scenario is valid").variants.remove(0).scenario
}

fn explanations(scenario: &Scenario) -> String {
    let findings = run(scenario, 1, RunOptions::default()).findings;
    findings.iter().map(|finding| format!("{} {}\n", finding.summary, finding.cause)).collect()
}

#[test]
fn read_outage_names_open_transaction_unless_leader_was_paused() {
    let mut scenario = load("open-transaction");
    let text = explanations(&scenario);
    assert!(text.contains("opens a transaction") && text.contains("the coordinator aborts the transaction"), "{text}");
    (scenario.timeline[0].fault, scenario.timeline[0].node) = (Some(FaultKind::Pause), Some(NodeSelector::id(1)));
    let text = explanations(&scenario);
    assert!(!text.is_empty() && !text.contains("opens a transaction"), "{text}");
}

#[test]
fn outage_names_the_fault_whose_end_ended_it() {
    let file = r#"
title = "A clean restart hands a partition to a broker that the clients cannot reach"
duration = "12s"
topic = [{ name = "orders", replicas = 2 }]
workload = [{ kind = "produce", topic = "orders", rate_per_s = 2 }]
timeline = [
  { at = "1s", fault = "client-cut", node = "follower of orders-0", duration = "9s" },
  { at = "5s", fault = "restart", node = "leader of orders-0", duration = "1s" },
]"#;
    let text = explanations(&Scenario::parse(file).expect("the scenario is valid"));
    assert!(text.contains("is cut off from all clients. At 5.0 s"), "{text}");
    assert!(text.contains("At 10.0 s, broker") && text.contains("can be reached by the clients again"), "{text}");
}

#[test]
fn latency_above_its_limit_names_slow_disk() {
    let mut scenario = load("slow-follower");
    scenario.timeline[0].node = Some(NodeSelector::Leader(scenario.topics[0].partition(0)));
    let text = explanations(&scenario);
    assert!(text.starts_with("The slowest record") && text.contains("take 300 ms longer"), "{text}");
}

#[test]
fn failed_sends_and_rebalances_name_the_limit_that_was_exceeded() {
    for (name, expected) in [("large-records", "1048588"), ("rebalances", "50s, but max.poll.interval.ms allows 6s")] {
        let text = explanations(&load(name));
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn run_blames_scenario_when_topic_forbids_every_batch() {
    for (config, expected) in [
        ("'segment.bytes' = 520", "segment.bytes=520"),
        ("'max.message.bytes' = 200", "max.message.bytes=200"),
        ("'cleanup.policy' = 'compact'", "have no keys"),
    ] {
        let text = format!(
            "title = 't'\nduration = '1s'\nstress = true\ngenerated.budget = 'within'\ncluster.defaults = 'short'\n\
             topic = [{{ name = 'a', properties = {{ {config} }} }}]\n\
             workload = [{{ kind = 'produce', topic = 'a', rate_per_s = 40, properties = {{ 'linger.ms' = 900 }} }}]"
        );
        let outcome = run(&Scenario::parse(&text).expect("the scenario is valid"), 1, RunOptions::default());
        let failure = outcome.failure.expect("the run fails");
        assert!(failure.name == "setup" && failure.what.contains(expected), "{failure:?}");
    }
}

#[test]
fn late_batch_is_blamed_on_version_that_does_not_verify_transactions() {
    let file = r#"
title = "A batch arrives after its transaction"
duration = "8s"
topic = [{ name = "orders", partitions = 2 }]
timeline = [{ at = "1s", fault = "late-requests", node = "client 1", api = "Produce", delay = "6s" }]

[cluster]
defaults = "kafka"
kafka = "3.5"
properties = { transaction.state.log.num.partitions = 1 }

[[workload]]
kind = "transact"
topic = "orders"
rate_per_s = 10
properties = { request.timeout.ms = 1000, delivery.timeout.ms = 1500 }"#;
    let scenario = Scenario::parse(file).expect("the scenario is valid");
    let failure = (1..=20).find_map(|seed| run(&scenario, seed, RunOptions::default()).failure);
    let failure = failure.expect("a batch is late enough");
    assert!(failure.what.contains("use Kafka 3.6 or later"), "{}", failure.what);
}

#[test]
fn failed_sends_name_full_buffer_and_own_size_limit() {
    let file = r#"
title = "Two producers refuse records"
duration = "1s"
topic = [{ name = "a" }]
expect = { failed = 0 }
workload = [
  { kind = "produce", topic = "a", library = "librdkafka", properties = { linger.ms = 500, queue.buffering.max.messages = 2 } },
  { kind = "produce", topic = "a", records = 1, record_bytes = 2000, properties.max.request.size = 1000 },
]"#;
    let text = explanations(&Scenario::parse(file).expect("the scenario is valid"));
    assert!(text.contains("limited by queue.buffering.max.messages=2"), "{text}");
    assert!(text.contains("because of max.request.size=1000"), "{text}");
}

#[test]
fn fetch_minimum_delays_first_records_of_group_only_once() {
    let file = r#"
title = "A group waits for fetch.min.bytes"
duration = "5s"
topic = [{ name = "a" }]
expect = { end_to_end_latency = "2500ms" }
workload = [
  { kind = "produce", topic = "a", rate_per_s = 2 },
  { kind = "group", topic = "a", properties = { fetch.min.bytes = 10000, fetch.max.wait.ms = 2000 } },
]"#;
    let outcome = run(&Scenario::parse(file).expect("the scenario is valid"), 1, RunOptions::default());
    assert!(outcome.failure.is_none(), "{}", outcome.verdict());
}
