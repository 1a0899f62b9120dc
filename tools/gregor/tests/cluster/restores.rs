//! Restores of the metadata log from a backup, on real processes.

use super::{
    TestCluster,
    security::{assert_fails_with, ok, wait_for},
};
use std::{fs, process::Command, time::Duration};

fn stdout(command: &mut Command) -> String {
    let out = command.output().expect("the program runs");
    assert!(out.status.success(), "{command:?}: {}", String::from_utf8_lossy(&out.stderr));
    String::from_utf8_lossy(&out.stdout).into_owned()
}

fn cluster(nodes: &TestCluster, arguments: &[&str]) -> String {
    stdout(nodes.gregor(&["cluster", "--dir"]).arg(&nodes.folder).args(arguments))
}

fn read_orders(nodes: &TestCluster) -> String {
    stdout(&mut nodes.gregor(&["consume", "orders", "--from-beginning", "--exit"]))
}

#[test]
fn broker_restarts_and_keeps_records_when_controller_is_restored() {
    let nodes = TestCluster::start_with("restore", 1, &["--controllers", "1"]);
    let log = nodes.folder.join("node-101/data/__cluster_metadata-0");
    let backup = nodes.folder.join("backup");
    let produce = |line: &str| {
        let input = nodes.folder.join("input");
        fs::write(&input, line).unwrap();
        stdout(nodes.gregor(&["produce", "orders"]).stdin(fs::File::open(input).unwrap()));
    };
    stdout(&mut nodes.gregor(&["topic", "create", "orders"]));
    stdout(Command::new("cp").arg("-r").args([&log, &backup]));
    stdout(&mut nodes.gregor(&["topic", "create", "lost"]));
    produce("before\n");
    cluster(&nodes, &["stop", "101"]);
    fs::remove_dir_all(&log).unwrap();
    fs::rename(&backup, &log).unwrap();
    cluster(&nodes, &["restart", "101"]);
    let has_restarted = (0..600).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        nodes.log_and_peak_rss().0.matches("is ready").count() == 2
    });
    assert!(has_restarted, "{}", nodes.log_and_peak_rss().0);
    // If this producer reused the earlier producer id and sequence, the record would be dropped as a duplicate.
    produce("after\n");
    assert_eq!(read_orders(&nodes), "before\nafter\n");
    assert!(!stdout(&mut nodes.gregor(&["topic", "list"])).contains("lost"));
}

#[test]
fn store_is_not_taken_over_while_follower_is_silent_and_not_yet_fenced() {
    let options = ["--controllers", "1", "--override", "broker.session.timeout.ms=600000"];
    let nodes = TestCluster::start_with("silent-follower", 2, &options);
    ok(&nodes, "gregor install-tools bin");
    let create = "--create --topic orders --replica-assignment 1:2 --config remote.storage.enable=true";
    ok(&nodes, &format!("bin/kafka-topics --bootstrap-server $SERVER {create}"));
    ok(&nodes, "echo a | gregor produce orders -b $SERVER");

    let take_store = "gregor cluster take-store -b $SERVER";
    cluster(&nodes, &["pause", "2"]);
    wait_for(&nodes, take_store, "broker 2 has offline or silent replicas");
    assert_fails_with(&nodes, &format!("{take_store} --execute"), "silent replicas on broker 2");
    cluster(&nodes, &["heal"]);
    wait_for(&nodes, &format!("{take_store} --execute"), "the cluster owns the object store");
}
