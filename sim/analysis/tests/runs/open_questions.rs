//! Tests that a run observes what its open questions depend on.

use gregor_analysis::run;
use sim::{
    run::{RunOptions, RunOutcome},
    scenario::Scenario,
};

/// Returns the id and the value of each open question of a run with these steps.
fn open_questions(acks: &str, steps: &[&str]) -> Vec<String> {
    let steps: Vec<String> = steps.iter().map(|keys| format!("{{ at = '1250ms', duration = '1s', {keys} }}")).collect();
    let file = format!(
        "title = 't'\nduration = '3s'\ncluster = {{ defaults = 'kafka', combined = false, controllers = 1 }}\n\
         topic = [{{ name = 'a', replicas = 2, assignment = [[1, 2]] }}]\n\
         workload = [{{ kind = 'produce', topic = 'a', rate_per_s = 2, properties.acks = '{acks}' }}]\n\
         timeline = [{}]",
        steps.join(", ")
    );
    let outcome = run(&Scenario::parse(&file).expect("the scenario is valid"), 1, RunOptions::default());
    assert!(outcome.failure.is_none(), "{}", outcome.verdict());
    outcome.questions.open.iter().map(|question| format!("{}={}", question.id, question.value)).collect()
}

#[test]
fn only_faults_that_meet_nothing_are_idle() {
    let steps = [
        "fault = 'pause', node = 3",
        "fault = 'client-cut', node = 101",
        "fault = 'hold-requests', node = 2, api = 'EndTxn'",
        "fault = 'slow-link', node = 1, other = 2",
        "fault = 'disk-slow', node = 1",
    ];
    let idle = ["idle-fault=pause of 3", "idle-fault=client-cut of 101", "idle-fault=hold-requests of 2"];
    assert_eq!(open_questions("all", &steps), idle);
}

#[test]
fn crash_without_acks_all_raises_question_only_on_leader() {
    assert_eq!(open_questions("1", &["fault = 'kill', node = 1"]), ["unreplicated-records="]);
    assert!(open_questions("1", &["fault = 'kill', node = 2"]).is_empty());
}

#[test]
fn each_kind_of_crash_loses_records_with_lagging_followers() {
    let trigger = "node = 'leader of a-0', at = '1s'";
    for fault in
        ["'kill'", "'power-loss'", "'node-loss'", "'disk-replaced'", "'kill', when = 'high_watermark(a-0) >= 30'"]
    {
        let file = format!(
            "title = 't'\nduration = '14s'\ncluster = {{ defaults = 'kafka', combined = false, controllers = 1 }}\n\
             topic = [{{ name = 'a' }}]\ntimeline = [{{ {trigger}, fault = {fault} }}]\n\
             workload = [{{ kind = 'produce', topic = 'a', rate_per_s = 20, properties.acks = 1 }}]"
        );
        let scenario = Scenario::parse(&file).expect("the scenario is valid");
        let crash = run(&scenario, 1, RunOptions::default()).leader_crash.expect("a leader has crashed");

        let lagging = crash.with_lagging_followers(&scenario).expect("there is time before the crash");
        let outcome = run(&lagging, 1, RunOptions::default());
        assert!(outcome.outcomes.lost > Some(0), "{fault}: {}", outcome.verdict());
    }
}

/// Runs these lines on one broker, with a topic `a` of two partitions.
fn run_on_one_broker(lines: &str) -> RunOutcome {
    let file = format!(
        "title = 't'\nduration = '4s'\ncluster.defaults = 'kafka'\ncluster.brokers = 1\n\
         cluster.properties = {{ offsets.topic.replication.factor = 1, offsets.topic.num.partitions = 1 }}\n\
         topic = [{{ name = 'a', partitions = 2 }}]\n{lines}"
    );
    run(&Scenario::parse(&file).expect("the scenario is valid"), 1, RunOptions::default())
}

fn open_ids(outcome: &RunOutcome) -> Vec<&str> {
    outcome.questions.open.iter().map(|question| question.id.as_str()).collect()
}

#[test]
fn hot_key_and_filling_disk_are_trends() {
    let lines = r#"
cluster.disk_size = "1MB"
workload = [
  { kind = "produce", topic = "a", keys = 1 },
  { kind = "group", topic = "a", clients = 2, processing_time = "90ms" },
]
expect.lag.max = 1000"#;
    assert_eq!(open_ids(&run_on_one_broker(lines)), ["growing-lag", "filling-disk"]);
}

#[test]
fn crashes_that_repeat_no_record_are_luck() {
    let lines = r#"
workload = [
  { kind = "produce", topic = "a", records = 2, library = "librdkafka" },
  { kind = "group", topic = "a", library = "spring", properties.session.timeout.ms = 6000 },
]
timeline = [
  { at = "1s", fault = "client-kill", node = "client 2", duration = "500ms" },
  { at = "2s", fault = "restart", node = 1, duration = "500ms" },
]
expect = { duplicated = 0, reprocessed = 0 }"#;
    assert_eq!(open_ids(&run_on_one_broker(lines)), ["retry-duplicates", "uncommitted-records"]);
}

#[test]
fn missed_throughput_has_causes() {
    let lines = r#"
workload = [
  { kind = "produce", topic = "a", waits = true, properties.linger.ms = 20 },
  { kind = "consume", topic = "a", processing_time = "500ms" },
]
expect = { acknowledged.min = 1000, lag.max = 5 }"#;
    let causes: String = run_on_one_broker(lines).findings.into_iter().map(|finding| finding.cause).collect();
    assert!(causes.contains("with linger.ms=20") && causes.contains("The backlog grows"), "{causes}");
}

fn run_on_kafka(cluster: &str, acks: &str, rest: &str) -> RunOutcome {
    let file = format!(
        "title = 't'\nduration = '20s'\ncluster = {{ defaults = 'kafka', combined = false, controllers = 1, {cluster} }}\n\
         topic = [{{ name = 'a', replicas = 3, assignment = [[1, 2, 3]], min_insync_replicas = 2 }}]\n\
         workload = [{{ kind = 'produce', topic = 'a', rate_per_s = 2, properties.acks = '{acks}' }}, \
                     {{ kind = 'consume', topic = 'a' }}]\n{rest}"
    );
    run(&Scenario::parse(&file).expect("the scenario is valid"), 1, RunOptions::default())
}

fn ids(outcome: &RunOutcome) -> Vec<&str> {
    outcome.questions.open.iter().map(|question| question.id.as_str()).collect()
}

#[test]
fn silent_bootstrap_address_is_open_if_ten_seconds_more_miss_a_limit() {
    let is_open = |fault: &str, limit: &str| {
        let rest = format!(
            "timeline = [{{ at = '1s', fault = '{fault}', node = 4, duration = '15s' }}, \
                         {{ at = '2s', fault = 'client-kill', node = 'producer 1', duration = '1s' }}]\n\
             expect.write_outage = '{limit}'"
        );
        let outcome = run_on_kafka("brokers = 4", "all", &rest);
        assert!(outcome.failure.is_none(), "{}", outcome.verdict());
        ids(&outcome).contains(&"silent-bootstrap-address")
    };
    assert!(is_open("power-loss", "5s"));
    assert!(!is_open("power-loss", "15s"));
    assert!(!is_open("kill", "5s"));
}

#[test]
fn read_outage_below_min_isr_is_inconclusive_only_before_kafka_3_7() {
    let outcome = |version: &str, limits: &str| {
        let rest = format!(
            "timeline = [{{ at = '1s', fault = 'restart', node = 2, duration = '15s' }}, \
                         {{ at = '2s', fault = 'restart', node = 3, duration = '14s' }}]\n\
             expect = {{ read_outage = '5s'{limits} }}"
        );
        run_on_kafka(&format!("kafka = '{version}'"), "1", &rest)
    };
    let old = outcome("3.6", "");
    assert!(old.is_inconclusive() && ids(&old).contains(&"reads-below-min-isr"), "{}", old.verdict());
    assert!(outcome("3.7", "").failure.is_some());
    assert!(outcome("3.6", ", acknowledged = { min = 1000 }").failure.is_some());
}

#[test]
fn short_time_below_min_isr_does_not_excuse_a_consumer_that_is_down() {
    let rest = "timeline = [{ at = '1s', fault = 'restart', node = 2, duration = '2s' }, \
                            { at = '1500ms', fault = 'restart', node = 3, duration = '2s' }, \
                            { at = '5s', fault = 'client-kill', node = 'consumer 1', duration = '14s' }]\n\
                expect.read_outage = '5s'";
    assert!(run_on_kafka("kafka = '3.6'", "1", rest).failure.is_some());
}
