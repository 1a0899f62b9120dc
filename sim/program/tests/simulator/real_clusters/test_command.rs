//! `gregor test --scenario`: a user's command on real processes, under the faults of a scenario.

use super::fixture::{expect, test_script};
use tempfile::TempDir;

#[test]
fn test_command_fails_and_keeps_logs_when_step_of_scenario_does_not_happen() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("s.toml");
    let step = |at| format!("{{ at = '{at}', fault = 'kill', node = 1 }}");
    let timeline = format!("timeline = [{}, {}]", step("0s"), step("500s"));
    let cluster = "cluster = { brokers = 1, defaults = 'gregor' }";
    let text = format!("title = 't'\nduration = '600s'\n{timeline}\n{cluster}\n[[topic]]\nname = 'orders'\n");
    std::fs::write(&file, text).unwrap();
    let script = "while gregor topic list >/dev/null; do :; done";
    let (out, kept) = test_script(&["--scenario", file.to_str().unwrap()], script);
    let all = expect(out, 1, "did not happen: the command ended first");
    assert!(all.contains("error: step 2 (") && !all.contains("step 1 ("), "{all}");
    let logs = kept.path().read_dir().unwrap().next().unwrap().unwrap().path();
    assert!(all.contains(logs.to_str().unwrap()) && logs.join("node-1.log").is_file(), "{all}");
}

#[test]
#[cfg(target_os = "linux")]
fn test_command_reports_step_that_is_in_progress_when_it_ends() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("s.toml");
    let lines = "timeline = [{ at = '300ms', restart = 1 }]\ncluster = { brokers = 1, defaults = 'gregor' }";
    std::fs::write(&file, format!("title = 't'\nduration = '600s'\n{lines}\n[[topic]]\nname = 'orders'\n")).unwrap();
    // A start waits for the lock of the node's log, which outlives the command. The node is not down, so the step
    // must fail whichever comes first.
    let script = "exec 9<\"$GREGOR_CLUSTER_DIR/node-1/server.log\"; flock 9; sleep 2 & sleep 1";
    let (out, _kept) = test_script(&["--scenario", file.to_str().unwrap()], script);
    expect(out, 1, "step 1 (restart of 1) did not happen");
}
