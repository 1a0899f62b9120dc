//! Kafka's scripts for leader elections, log directories, log levels and the deletion of records.

use super::{TestCluster, run_tool};
use std::process::Command;

/// Starts two brokers. `orders-0` is on both, is led by broker 1, and has three records.
fn start(name: &str) -> TestCluster {
    let nodes = TestCluster::start(name, 2);
    let bin = nodes.folder.join("bin");
    assert!(nodes.gregor(&["install-tools", &bin.to_string_lossy()]).status().expect("the binary runs").success());
    run(&nodes, "kafka-topics --create --topic orders --replica-assignment 1:2").expect("the topic is new");
    assert!(run_tool(&nodes, "kafka-console-producer", &["--topic", "orders"], "a\nb\nc\n").1);
    nodes
}

/// Returns the output of a command line, as an error if it fails.
fn run(nodes: &TestCluster, line: &str) -> Result<String, String> {
    let words: Vec<&str> = line.split(' ').collect();
    let (output, has_succeeded) = run_tool(nodes, words[0], &words[1..], "");
    if has_succeeded { Ok(output) } else { Err(output) }
}

/// Runs a command line that ends in a JSON file with these partitions.
fn run_with_file(nodes: &TestCluster, line: &str, partitions: &str) -> Result<String, String> {
    let path = nodes.folder.join("partitions.json");
    std::fs::write(&path, format!(r#"{{"partitions":[{partitions}]}}"#)).expect("the file is written");
    run(nodes, &format!("{line} {}", path.display()))
}

#[test]
fn leader_election_reports_elected_unchanged_and_failed_partitions() {
    let nodes = start("elections");
    let elect = "kafka-leader-election --election-type preferred";
    assert_eq!(run(&nodes, &format!("{elect} --all-topic-partitions")).unwrap(), "");

    let reversed = r#"{"topic":"orders","partition":0,"replicas":[2,1]}"#;
    run_with_file(&nodes, "kafka-reassign-partitions --execute --reassignment-json-file", reversed).unwrap();
    let elected = run(&nodes, &format!("{elect} --all-topic-partitions")).unwrap();
    assert_eq!(elected, "Successfully completed leader election (PREFERRED) for partitions orders-0\n");
    let again = run_with_file(&nodes, &format!("{elect} --path-to-json-file"), reversed).unwrap();
    assert_eq!(again, "Valid replica already elected for partitions orders-0\n");

    let unknown =
        run(&nodes, "kafka-leader-election --election-type UNCLEAN --topic orders --partition 7").unwrap_err();
    assert!(unknown.starts_with("Error completing leader election (UNCLEAN) for partition: orders-7: "), "{unknown}");
    let incomplete = run(&nodes, &format!("{elect} --topic orders")).unwrap_err();
    assert_eq!(incomplete, "Missing required argument \"[partition]\"\n");
}

#[test]
fn log_dirs_lists_selected_brokers_and_topics() {
    let nodes = start("log-dirs");
    let all = run(&nodes, "kafka-log-dirs --describe").unwrap();
    assert_eq!(all.matches(r#"{"partition":"orders-0","size":"#).count(), 2, "{all}");
    let selected = run(&nodes, "kafka-log-dirs --describe --broker-list 2 --topic-list other").unwrap();
    let expected = r#"{"brokers":[{"broker":2,"logDirs":[{"partitions":[],"error":null,"logDir":"/"#;
    assert!(selected.contains(&format!("from brokers 2\n{expected}")), "{selected}");
    let unknown = run(&nodes, "kafka-log-dirs --describe --broker-list 2,9").unwrap_err();
    assert!(unknown.ends_with("--broker-list: 9. Current existent brokers: 1,2\n"), "{unknown}");
}

#[test]
fn delete_records_advances_log_start_unless_offset_is_invalid_or_repeated() {
    let nodes = start("delete-records");
    let entry = |offset: i64| format!(r#"{{"topic":"orders","partition":0,"offset":{offset}}}"#);
    let delete = |entries: &str| run_with_file(&nodes, "kafka-delete-records --offset-json-file", entries);
    assert!(delete(&format!("{},{}", entry(2), entry(3))).unwrap_err().contains("duplicate"));
    assert!(delete(&entry(4)).unwrap_err().contains("partition: orders-0\terror: "));
    assert!(delete(&entry(1)).unwrap().ends_with("partition: orders-0\tlow_watermark: 1\n"));
    assert!(delete(&entry(-1)).unwrap().ends_with("partition: orders-0\tlow_watermark: 3\n"));
}

#[test]
fn configs_uncordons_stopped_broker_through_controller() {
    let nodes = start("uncordon");
    assert!(nodes.cluster(&["add"]).status.success());
    run(&nodes, "kafka-configs --alter --broker 3 --add-config cordoned.log.dirs=*").unwrap();
    assert!(nodes.cluster(&["stop", "3"]).status.success());

    let mut command = Command::new(nodes.folder.join("bin/kafka-configs"));
    command.arg(format!("--bootstrap-controller=localhost:{}", nodes.base_port + 1));
    command.args(["--alter", "--broker", "3", "--delete-config", "cordoned.log.dirs"]);
    let output = command.output().expect("the tool runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    assert!(nodes.cluster(&["start"]).status.success());
    assert_eq!(run(&nodes, "kafka-configs --describe --broker 3").unwrap(), "Dynamic configs for broker 3 are:\n");
}

#[test]
fn configs_changes_log_level_of_running_broker() {
    let nodes = start("log-levels");
    let logs_debug_lines = || String::from_utf8_lossy(&nodes.cluster(&["logs", "1"]).stdout).contains(" DEBUG ");
    let levels = || run(&nodes, "kafka-configs --describe --broker-logger 1").unwrap();
    assert!(!logs_debug_lines());

    run(&nodes, "kafka-configs --alter --broker-logger 1 --add-config root=WARN,gregor=DEBUG").unwrap();
    assert!(levels().contains(" gregor_storage=DEBUG "), "{}", levels());
    run(&nodes, "kafka-topics --create --topic payments --replica-assignment 1:2").unwrap();
    assert!(logs_debug_lines());

    run(&nodes, "kafka-configs --alter --broker-logger 1 --delete-config gregor").unwrap();
    assert!(levels().contains(" gregor_storage=WARN "), "{}", levels());
    let unknown = run(&nodes, "kafka-configs --alter --broker-logger 1 --add-config kafka.log=DEBUG").unwrap_err();
    assert!(unknown.contains("Logger kafka.log does not exist"), "{unknown}");
}
