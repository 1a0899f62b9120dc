//! `gregor cluster run`: scenarios on real processes.

use super::gregor_path;
use serde_json::Value;
use std::process::Command;
use tempfile::TempDir;

const CLIENTS: &str = r#"
[[topic]]
name = "orders"
[[workload]]
kind = "produce"
topic = "orders"
[[workload]]
kind = "consume"
topic = "orders"
"#;

/// Runs a scenario that has these lines, a producer and a consumer. Returns the exit code, stdout and stderr.
fn run(lines: &str, arguments: &[&str]) -> (Option<i32>, String, String) {
    run_in("cluster", lines, arguments)
}

/// Like [`run`], with `gregor sim run` or `gregor cluster run`.
fn run_in(world: &str, lines: &str, arguments: &[&str]) -> (Option<i32>, String, String) {
    let temporary = TempDir::new().expect("the directory is created");
    let file = temporary.path().join("scenario.toml");
    std::fs::write(&file, format!("title = 't'\ncluster.defaults = 'gregor'\n{lines}\n{CLIENTS}"))
        .expect("the file is written");
    let mut command = Command::new(gregor_path());
    command.args([world, "run"]).arg(&file).args(arguments);
    // A failed run keeps the directories of its nodes.
    let out = command.current_dir(temporary.path()).env("TMPDIR", temporary.path()).output().expect("the binary runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (out.status.code(), text(&out.stdout), text(&out.stderr))
}

#[test]
fn cluster_run_reports_loss_of_isolated_leader_only_with_acks_1() {
    let lines = r#"
duration = "12s"
matrix = { "producer.acks" = [1, "all"] }
[[timeline]]
when = "high_watermark(orders-0) >= 5"
fault = "isolate"
node = "leader of orders-0"
# If it ended with the election, the next leader could still fetch the records before it learns of that.
duration = "9s"
"#;
    let (code, stdout, stderr) = run(lines, &["-o", "json"]);
    assert_eq!(code, Some(1), "{stdout}{stderr}");
    let report: Value = serde_json::from_str(&stdout).expect("the report is JSON");
    for (index, (variant, loses)) in [("producer.acks=1", true), ("producer.acks=all", false)].into_iter().enumerate() {
        let result = &report["results"][index];
        let count = |value: &Value| value.as_u64().unwrap_or_else(|| panic!("{stdout}{stderr}"));
        assert_eq!((result["variant"].as_str(), result["passed"].as_bool()), (Some(variant), Some(!loses)), "{stdout}");
        assert_eq!([&result["violations"], &result["faults_injected"]].map(count), [0, 1], "{stdout}");
        assert_eq!(count(&result["outcomes"]["lost"]) > 0, loses, "{stdout}");
        assert!(count(&result["outcomes"]["leader_changes"]) > 0, "{stdout}");
    }
}

#[test]
fn cluster_run_evaluates_assertions_during_the_timeline_as_the_simulator_does() {
    let lines = r#"
duration = "16s"
timeline = [{ name = "stop", at = "2s", fault = "restart", node = "follower of orders-0", duration = "2s" }]
assert = [
  { always = "isr(orders-0) == 3" },
  { never = "high_watermark(orders-0) changes" },
  { eventually = "isr(orders-0) contains node of stop" },
  { never = "leader(orders-0) changes" },
]
"#;
    for world in ["cluster", "sim"] {
        let (code, stdout, stderr) = run_in(world, lines, &["-o", "json"]);
        let report: Value = serde_json::from_str(&stdout).unwrap_or_else(|_| panic!("{stderr}"));
        let verdicts = [0, 1, 2, 3].map(|index| report["results"][0]["assertions"][index]["verdict"].as_str().unwrap());
        assert_eq!((code, verdicts), (Some(1), ["failed", "failed", "passed", "passed"]), "{world}: {stdout}");
    }
}

#[test]
fn cluster_run_passes_when_only_optional_step_does_not_happen() {
    let lines = r#"
duration = "25s"
timeline = [
  { at = "1s", fault = "power-loss", node = "leader of orders-0", duration = "1s" },
  { at = "3s", fault = "rolling-restart", delay = "100ms" },
  { when = "leader_epoch(orders-0) >= 100", fault = "kill", node = 1, optional = true },
]
"#;
    let (code, stdout, stderr) = run(lines, &[]);
    assert_eq!(code, Some(0), "{stdout}{stderr}");
    assert!(stderr.contains("note: power-loss is injected as a kill"), "{stderr}");
    assert_eq!(stdout.matches("STOPPED").count(), 3, "{stdout}");
    for expected in ["FAULT       power-loss", "OMITTED     step 3", "SETTLED", "LOST", "Passed"] {
        assert!(stdout.contains(expected), "{expected}: {stdout}");
    }
}

#[test]
fn members_are_added_removed_and_deployed_in_both_worlds() {
    let lines = r#"
duration = "20s"
timeline = [
  { at = "1s", fault = "client-restart", node = "consumer 1", duration = "1s" },
  { at = "3s", fault = "client-start", node = "consumer 3" },
  { at = "6s", fault = "deploy", node = "consumer 1 to 2", other = "consumer 4 to 5", overlap = "1s", every = "3s" },
  { at = "12s", fault = "client-stop", node = "consumer 3" },
]
[[workload]]
kind = "group"
topic = "orders"
clients = 5
properties = { group.id = "billing", heartbeat.interval.ms = 300 }
[expect.group.billing]
moved = { min = 1 }         # none of the first members is left
rebalances = { min = 2 }
unread = 0
"#;
    for world in ["sim", "cluster"] {
        let (code, stdout, stderr) = run_in(world, lines, &["-o", "json"]);
        assert_eq!(code, Some(0), "{world}: {stdout}{stderr}");
        let report: Value = serde_json::from_str(&stdout).expect("the report is JSON");
        assert_eq!(report["results"][0]["faults_injected"].as_u64(), Some(5), "{world}: {stdout}");
    }
}

/// Asserts that the simulator and real processes both fail a timeline of 3 s with this message.
fn fails_in_both_worlds(steps: &str, message: &str) {
    for world in ["sim", "cluster"] {
        let (code, stdout, stderr) = run_in(world, &format!("duration = '3s'\ntimeline = [{steps}]"), &[]);
        assert_eq!(code, Some(1), "{world}: {stdout}{stderr}");
        assert!(Vec::from_iter(stdout.split_whitespace()).join(" ").contains(message), "{world}: {stdout}");
    }
}

#[test]
fn run_fails_when_condition_of_step_never_holds() {
    fails_in_both_worlds(
        "{ when = 'leader_epoch(orders-0) >= 100', fault = 'kill', node = 1 }",
        "step 1 (kill of 1) did not happen: 'leader_epoch(orders-0) >= 100' never held; change it",
    );
}

#[test]
fn run_fails_when_until_never_holds() {
    fails_in_both_worlds(
        "{ at = '1s', fault = 'pause', node = 2, until = 'high_watermark(orders-0) >= 100000000' }",
        "step 1 (pause of 2) did not finish: 'high_watermark(orders-0) >= 100000000' never held; change it",
    );
}

#[test]
fn run_fails_when_rolling_restart_waits_for_node_that_is_down() {
    fails_in_both_worlds(
        "{ at = '0s', fault = 'power-loss', node = 1 }, { at = '0s', fault = 'rolling-restart', delay = '100ms' }",
        "step 2 (rolling-restart) did not finish: the timeline ended after 0 of 3 restarts, while it waited for node 1 \
         to be running",
    );
}

/// A node can be paused only while it runs, so the first step that fails shows which pauses have ended.
#[test]
fn end_of_pause_resumes_only_process_that_it_paused() {
    let steps = [
        "{ at = '0s', fault = 'pause', node = 2, duration = '2s' }",
        "{ at = '0s', fault = 'kill', node = 2, duration = '1ms' }",
        "{ at = '0s', fault = 'pause', node = 3, duration = '1ms' }",
        "{ at = '1s', fault = 'pause', node = 3, duration = '1ms' }",
        "{ at = '1s', fault = 'pause', node = 2 }",
        "{ at = '2500ms', fault = 'pause', node = 2 }",
    ];
    fails_in_both_worlds(&steps.join(", "), "as written: step 6 (pause of 2) did not happen");
}

#[test]
fn cluster_run_is_usage_error_when_fault_needs_simulator() {
    let (code, _, stderr) = run("duration = '1s'\ntimeline = [{ at = '0s', fault = 'clock-jump', node = 1 }]", &[]);
    assert_eq!(code, Some(2), "{stderr}");
    assert!(stderr.contains("the fault 'clock-jump' is not supported on real processes"), "{stderr}");
}
