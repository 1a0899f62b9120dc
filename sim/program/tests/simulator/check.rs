//! End-to-end tests of `gregor sim check` and `gregor sim init`, in an empty directory.

use super::program;
use serde_json::{Value, json};
use std::{fs, path::Path, process::Command};

/// Runs `gregor sim` in `folder`, asserts its exit code, and returns its standard output and error.
fn sim(folder: &Path, arguments: &str, code: i32) -> (String, String) {
    let mut command = Command::new(program());
    command.current_dir(folder).env_remove("GREGOR_BOOTSTRAP").arg("sim").args(arguments.split(' '));
    let output = command.output().expect("the binary runs");
    let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert_eq!(output.status.code(), Some(code), "{arguments}:\n{out}\n{error}");
    (out, error)
}

#[test]
fn check_shows_loss_of_single_node_and_saves_scenarios_that_pass() {
    let folder = tempfile::tempdir().unwrap();
    let server = "process.roles=broker,controller\ncontroller.quorum.voters=1@localhost:9093\n\
                  offsets.topic.num.partitions=1\n";
    fs::write(folder.path().join("server.properties"), server).unwrap();
    fs::write(folder.path().join("consumer.properties"), "auto.offset.reset=earliest").unwrap();
    let arguments = "check --config server.properties --consumer-config consumer.properties --save saved -o json";
    let (out, _) = sim(folder.path(), arguments, 0);
    let report: Value = serde_json::from_str(&out).unwrap();
    let find = |list: &str, name: &str| {
        report[list].as_array().unwrap().iter().find(|entry| entry["scenario"] == name).unwrap().clone()
    };
    assert_eq!(find("results", "broker-crash")["outcomes"]["lost"], 0);
    assert_eq!(find("results", "broker-crash")["write_outage_until_fault_ends"], true);
    assert!(find("results", "lost-disk")["outcomes"]["lost"].as_u64() > Some(0));
    let flush = json!({ "server.log.flush.interval.messages": "1" });
    assert_eq!(find("results", "power-loss")["advice"]["helped"][0]["change"], flush);
    let helped = find("results", "lost-disk")["advice"]["helped"].to_string();
    assert!(!helped.contains("flush"), "a flush saves no disk: {helped}");
    assert_eq!(report["best_changes"][0]["change"], flush);
    assert_eq!(find("not_run", "isolated-leader")["reason"], "one node");
    sim(folder.path(), "run saved", 0);
    assert!(sim(folder.path(), "check --config server.properties --save saved", 2).1.contains("--force"));
    fs::write(folder.path().join("server.properties"), format!("{server}min.insync.replica=2")).unwrap();
    assert!(sim(folder.path(), "run saved", 2).1.contains("server.properties:4"), "the scenarios read the file");
}

#[test]
fn check_names_line_of_misspelled_property() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("server.properties"), "node.id=1\nmin.insync.replica=2\n").unwrap();
    let (_, error) = sim(folder.path(), "check --config server.properties", 2);
    assert!(error.contains("server.properties:2") && error.contains("'min.insync.replicas'"), "{error}");
}

#[test]
fn init_writes_scenario_that_passes_and_overwrites_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let workflow = folder.path().join(".github/workflows/gregor.yml");
    fs::create_dir_all(workflow.parent().unwrap()).unwrap();
    fs::write(&workflow, "mine").unwrap();
    sim(folder.path(), "init", 0);
    assert_eq!(fs::read_to_string(&workflow).unwrap(), "mine");
    sim(folder.path(), "run scenarios", 0);
    sim(folder.path(), "init", 2);
}
