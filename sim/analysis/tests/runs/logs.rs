//! Tests that the nodes' logs name the cause of each ordinary fault, and are quiet without one (`docs/monitoring.md`).
//!
//! `tools/gregor/tests/cluster/logs.rs` has what needs a real process: a pause, the metrics and `gregor doctor`.

use gregor_analysis::run;
use sim::{
    recording::{RecordedEvent, RunPhase},
    run::RunOptions,
    scenario::Scenario,
};
use tracing::{Dispatch, subscriber::NoSubscriber};

/// Broker 1 leads the only partition. With `acks=1`, it has records to truncate after it was cut off.
const SCENARIO: &str = r#"
title = "One fault"
duration = "12s"
expect = { lost = { min = 0 }, duplicated = { min = 0 } }
topic = [{ name = "orders", assignment = [[1, 2, 3]], min_insync_replicas = 2 }]
workload = [{ kind = "produce", topic = "orders", rate_per_s = 10, properties = { acks = 1 } }]
cluster.defaults = "short"
cluster.log_directories = 2
cluster.properties."gregor.log.dir.io.timeout.ms" = 3000
cluster.properties."replica.lag.time.max.ms" = 4000
"#;
const DEDICATED_CONTROLLERS: &str = "cluster.combined = false";

/// Returns what all nodes have logged by default during a timeline with these steps. `extra` is added to the scenario.
fn log_of(steps: &str, extra: &str) -> Vec<String> {
    // With a single subscriber, `tracing` lets another test's thread disable a log statement for all threads.
    let _second = Dispatch::new(NoSubscriber::new());
    let text = format!("{SCENARIO}{extra}\ntimeline = [{steps}]");
    let scenario = Scenario::parse(&text).expect("the scenario is valid");
    let outcome = run(&scenario, 1, RunOptions { record: true, ..RunOptions::default() });
    assert!(outcome.failure.is_none(), "{steps}: {:?}", outcome.failure);

    let mut lines = Vec::new();
    let mut is_in_timeline = false;
    for entry in outcome.recorded {
        if let RecordedEvent::Phase { phase } = entry.what {
            is_in_timeline = phase == RunPhase::Timeline;
        } else if let RecordedEvent::Log { level, target, message } = entry.what
            && is_in_timeline
            && level != "debug"
            && target.starts_with("gregor_")
        {
            lines.push(message);
        }
    }
    lines
}

#[track_caller]
fn assert_once(log: &[String], start: &str) {
    assert_eq!(log.iter().filter(|line| line.starts_with(start)).count(), 1, "{start}: {log:#?}");
}

/// Asserts that each text is part of a line, and that no election is called unclean.
#[track_caller]
fn assert_names(log: &[String], texts: &[&str]) {
    for text in texts {
        assert!(log.iter().any(|line| line.contains(*text)), "{text}: {log:#?}");
    }
    assert!(!log.iter().any(|line| line.contains("uncleanly")), "{log:#?}");
}

#[test]
fn healthy_cluster_logs_nothing_under_load() {
    assert_eq!(log_of("", ""), Vec::<String>::new());
}

#[test]
fn log_has_each_step_of_failover_once_when_leader_is_killed() {
    let log = log_of("{ at = '1s', fault = 'kill', node = 1, duration = '3s' }", DEDICATED_CONTROLLERS);
    assert_once(&log, "controller marks broker 1 as fenced: its process has exited (connection refused) broker_id=1");
    assert_once(&log, "controller elects broker 2 as leader in epoch 1, the first replica in the ISR 2,3");
    assert_once(&log, "controller registers broker 1: it has restarted after an unclean shutdown broker_id=1");
    assert_once(&log, "controller marks broker 1 as unfenced");
    assert_once(&log, "controller expands the ISR to 1,2,3");
    assert_names(&log, &["broker 1 is fenced topic=orders partition=0", "was not shut down cleanly"]);
}

#[test]
fn log_names_cause_when_processes_stop() {
    let log = log_of("{ at = '1s', fault = 'kill', node = 'active controller', duration = '5s' }", "");
    assert_names(&log, &["becomes the active controller", "has stopped responding", "cannot reach another controller"]);

    let log = log_of("{ at = '1s', fault = 'power-loss', node = 1, duration = '5s' }", "");
    assert_names(&log, &["as fenced: its session expired", "was not shut down cleanly"]);

    let log = log_of("{ at = '1s', fault = 'kill', node = 'all', duration = '1s' }", "");
    assert_names(&log, &["controller finds no leader", "for the most complete log"]);
}

#[test]
fn survivor_logs_lost_majority_once_whether_or_not_it_was_active() {
    for killed in ["[1, 2]", "[1, 3]", "[2, 3]"] {
        let log = log_of(&format!("{{ at = '1s', fault = 'kill', node = {killed}, duration = '7s' }}"), "");
        assert_once(&log, "controller reaches no majority of the quorum 1,2,3");
        assert_once(&log, "controller reaches a majority of the quorum again");
    }
}

#[test]
fn log_names_cause_when_network_fails() {
    let log = log_of("{ at = '1s', fault = 'isolate', node = 1, duration = '7s' }", "");
    assert_once(&log, "broker cannot reach an active controller");
    assert_once(&log, "broker reaches an active controller again");
    assert_names(&log, &["as fenced: its session expired", "follower truncates its log"]);

    let held = "{ at = '1s', fault = 'hold-requests', api = 'Fetch', node = 3, delay = '9s', duration = '9s' }";
    assert_names(
        &log_of(held, DEDICATED_CONTROLLERS),
        &["to 1,2: broker 3 has not caught up for", "shrinks the ISR to 1,2: a follower has fallen behind"],
    );

    let slow = "{ at = '1s', fault = 'slow-link', node = 1, other = 'all controllers', delay = '600ms' }";
    assert_once(&log_of(slow, DEDICATED_CONTROLLERS), "heartbeats are slow");

    let dns = "{ at = '1s', fault = 'dns-failure', node = 1, duration = '6s' }";
    let restart = "{ at = '2s', fault = 'kill', node = 1, duration = '1s' }";
    assert_names(&log_of(&format!("{dns}, {restart}"), ""), &["DNS lookup failed"]);
}

#[test]
fn log_names_cause_when_disks_fail() {
    let log = log_of("{ at = '1s', fault = 'disk-full', node = 1, duration = '4s' }", DEDICATED_CONTROLLERS);
    assert_names(&log, &["log directory failed: its disk is full", ": a log directory of broker 1 has failed"]);

    let log = log_of("{ at = '1s', fault = 'directory-hang', node = 1, duration = '8s' }", DEDICATED_CONTROLLERS);
    assert_names(&log, &["log directory is slow", "log directory failed: its disk has stopped responding"]);

    let log = log_of("{ at = '1s', fault = 'disk-replaced', node = 1, duration = '3s' }", DEDICATED_CONTROLLERS);
    assert_names(&log, &["or with a replaced disk broker_id=1"]);
}

#[test]
fn log_names_maintenance_and_no_fault() {
    let log = log_of("{ at = '1s', fault = 'rolling-restart', node = 'all', delay = '500ms' }", "");
    assert_names(&log, &[": broker 1 is shutting down", "the previous one has handed over", "a clean shutdown"]);
    let mut fencings = log.iter().filter(|line| line.contains("as fenced"));
    assert!(fencings.all(|line| line.contains("it has completed a controlled shutdown")), "{log:#?}");

    let old_level = "cluster.properties.'gregor.transaction.version.initial' = 1";
    let log = log_of("{ at = '1s', operation = 'finalize transaction.version=2' }", old_level);
    assert_once(&log, "controller finalizes transaction.version at level 2, from level 1");
}
