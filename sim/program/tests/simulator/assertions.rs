//! Assertions as a user meets them: in `run`, `sweep`, `shrink`, `pin`, `show` and `replay`, and with a command.

use super::commands::Project;
use serde_json::Value;

const CRASH: &str = r#"
title = "A follower crashes"
duration = "8s"
cluster.defaults = "short"
topic = [{ name = "orders", min_insync_replicas = 2 }]
workload = [
  { kind = "produce", topic = "orders", rate_per_s = 5 },
  { kind = "group", topic = "orders", properties = { group.id = "billing" } },
]
timeline = [{ name = "crash", at = "1s", fault = "kill", node = "follower of orders-0", duration = "4s" }]
"#;

fn project(assertions: &str) -> Project {
    let project = Project::new();
    project.write("tests/crash.toml", &format!("{CRASH}assert = [{assertions}]\n"));
    project
}

#[test]
fn failed_assertion_is_explained_in_every_format_and_survives_shrink_and_pin() {
    // `shrink` drops the assertion that holds, so the one that fails changes its position.
    let project = project("{ eventually = 'isr(orders) contains node of crash' }, { always = 'isr(orders) >= 3' }");
    let (output, _) = project.sim("run tests --no-advice --junit junit.xml --summary summary.md", 1);
    for part in [
        "FAIL  crash, seed 1\n      ok    lost 0\n",
        "\n      ok    eventually isr(orders) contains node of crash, by the end: held after ",
        "\n      FAIL  always isr(orders) >= 3: at ",
        "The last faults and decisions before that:",
        "The state at that moment:",
        "\n1 run, 0 passed, 1 failed",
    ] {
        assert!(output.contains(part), "{part} in {output}");
    }
    assert!(project.read("junit.xml").contains("type=\"assert always isr(orders) &gt;= 3\""));
    assert!(project.read("summary.md").contains("  - **FAIL** always isr(orders) >= 3"));

    project.sim("shrink gregor-runs/crash-1 --for 3s --out-file small.toml", 0);
    project.sim("pin small.toml --name small", 0);
    let (output, _) = project.sim("run scenarios --no-advice", 1);
    assert!(output.contains("FAIL  always isr(orders) >= 3") && !output.contains("eventually"), "{output}");
}

#[test]
fn command_reads_the_history_that_show_prints_and_a_run_directory_executes_nothing() {
    let project = project("{ command = ['sh', 'check.sh'] }");
    project.write("tests/check.sh", "cat >>history.jsonl; echo 'billed twice'; exit 1");
    let (output, _) = project.sim("run tests --no-advice", 1);
    assert!(output.contains("FAIL  command sh check.sh: billed twice"), "{output}");

    // The second run has written the directory.
    let (history, _) = project.sim("show gregor-runs/crash-1 -o json", 0);
    assert_eq!(project.read("tests/history.jsonl"), history.repeat(2));
    assert_eq!(project.sim("replay gregor-runs/crash-1 -o json", 1).0, history);
    assert_eq!(project.read("tests/history.jsonl"), history.repeat(2));

    let lines = Vec::from_iter(history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    let records = |kind: &str| {
        let of_kind = lines.iter().filter(|line| line["type"] == kind);
        Vec::from_iter(of_kind.map(|line| (line["id"].as_str().unwrap(), line["offset"].as_i64().unwrap())))
    };
    assert!(
        records("send").len() >= 40 && records("send") == records("stored") && records("send") == records("process")
    );
    let isr_sizes =
        lines.iter().filter(|line| line["name"] == "isr").map(|line| line["value"].as_array().unwrap().len());
    assert_eq!(Vec::from_iter(isr_sizes.take(3)), [3, 2, 3]);

    let (state, _) = project.sim("show gregor-runs/crash-1 --at 4.9s -o json", 0);
    let state: Value = serde_json::from_str(&state).unwrap();
    assert_eq!(state["partitions"]["orders-0"]["committed"]["isr"].as_array().unwrap().len(), 2);
}

#[test]
fn command_that_cannot_check_the_run_is_an_error() {
    let project = project("{ command = ['no-such-interpreter'] }");
    let (output, _) = project.sim("run tests", 8);
    assert!(output.contains("ERROR") && output.contains("it cannot be run in tests"), "{output}");
}

#[test]
fn sweep_passes_only_if_it_has_evaluated_what_it_keeps() {
    let (_, errors) = project("{ that = 'isr(orders) >= 2', at = '2s' }").sim("sweep tests", 2);
    assert!(errors.contains("a sweep would check nothing of yours"), "{errors}");

    let never_opens = "{ never = 'isr(orders) < 2', from = 'high_watermark(orders-0) > 9000' }";
    let (output, _) = project(never_opens).sim("sweep tests --seeds 1", 7);
    assert!(output.contains("no run of crash has evaluated"), "{output}");
}
