//! Restores of the metadata log from a backup, on real processes.

use super::{
    TestCluster,
    fixture::expect,
    security::{assert_fails_with, ok, shell, wait_for},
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

const METADATA_LOG: &str = "node-101/data/__cluster_metadata-0";

fn back_up(nodes: &TestCluster) {
    stdout(Command::new("cp").args(["-r", METADATA_LOG, "backup"]).current_dir(&nodes.folder));
}

/// Puts the backup back on the only controller, and waits until the broker has restarted.
fn restore(nodes: &TestCluster) {
    let log = nodes.folder.join(METADATA_LOG);
    let backup = nodes.folder.join("backup");
    cluster(nodes, &["stop", "101"]);
    fs::remove_dir_all(&log).expect("the log is removed");
    fs::rename(&backup, &log).expect("the backup is put back");
    cluster(nodes, &["restart", "101"]);
    let has_restarted = (0..600).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        nodes.log_and_peak_rss().0.matches("is ready").count() == 2
    });
    assert!(has_restarted, "{}", nodes.log_and_peak_rss().0);
}

/// Starts one broker that checks the retention and the object store all the time, and a controller.
fn start_eager(name: &str) -> TestCluster {
    let overrides = [
        "log.retention.check.interval.ms=200",
        "log.initial.task.delay.ms=0",
        "remote.log.manager.task.interval.ms=200",
    ];
    let overrides = overrides.iter().flat_map(|setting| ["--override", setting]);
    let nodes = TestCluster::start_with(name, 1, &Vec::from_iter(["--controllers", "1"].into_iter().chain(overrides)));
    ok(&nodes, "gregor profile set local --bootstrap $SERVER");
    nodes
}

/// Repeats a script until it fails and prints `expected`.
fn wait_for_failure(nodes: &TestCluster, script: &str, expected: &str) {
    wait_for(nodes, &format!("! {script}"), expected);
}

#[test]
fn broker_restarts_and_keeps_records_when_controller_is_restored() {
    let nodes = TestCluster::start_with("restore", 1, &["--controllers", "1"]);
    let produce = |line: &str| {
        let input = nodes.folder.join("input");
        fs::write(&input, line).unwrap();
        stdout(nodes.gregor(&["produce", "orders"]).stdin(fs::File::open(input).unwrap()));
    };
    stdout(&mut nodes.gregor(&["topic", "create", "orders"]));
    back_up(&nodes);
    stdout(&mut nodes.gregor(&["topic", "create", "lost"]));
    produce("before\n");
    restore(&nodes);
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

#[test]
fn restore_shortens_no_retention_and_starts_no_compaction() {
    let nodes = start_eager("restored-retention");
    nodes.ok("topic create orders -p 1 --config retention.ms=1");
    nodes.ok("topic create prices -p 1 --config cleanup.policy=compact");
    back_up(&nodes);
    nodes.ok("config set --topic orders retention.ms=1d");
    nodes.ok("config set --topic prices cleanup.policy=delete");
    wait_for(&nodes, "gregor config describe --topic prices", "delete");
    nodes.produce("orders", "kept\n");
    restore(&nodes);

    wait_for(&nodes, "gregor config describe --topic orders", "86400000");
    wait_for(&nodes, "gregor config describe --topic prices", "delete");
    assert_eq!(read_orders(&nodes), "kept\n");

    nodes.ok("config set --topic orders retention.ms=1");
    wait_for(&nodes, "gregor topic describe orders -o json", r#""log_start_offset": 1"#);
}

#[test]
fn store_is_taken_over_only_when_the_metadata_keeps_all_its_records() {
    let nodes = start_eager("restored-store");
    let tiered = "remote.storage.enable=true local.retention.ms=1";
    nodes.ok("topic create orders -p 1 --config remote.storage.enable=true --config local.retention.ms=1");
    nodes.ok("topic create later -p 1");
    back_up(&nodes);
    nodes.ok("topic alter orders --partitions 2");
    nodes.ok(&format!("config set --topic later {tiered}"));
    ok(
        &nodes,
        "echo a | gregor produce orders -p 0; echo b | gregor produce orders -p 1; echo c | gregor produce later",
    );
    wait_for(&nodes, "gregor topic describe orders later | grep -c '0-0 *none'", "3");
    restore(&nodes);

    // A consumer must wait for the records in the store, and not take the empty log for all that there is.
    wait_for(&nodes, "gregor topic describe later", "the offsets of later-0 are unknown");
    let take_store = "gregor cluster take-store --execute -b $SERVER";
    nodes.ok("config set --topic orders retention.ms=1");
    wait_for_failure(&nodes, take_store, "later was tiered after the backup");
    let refusal = expect(shell(&nodes, take_store).output().unwrap(), 1, "--partitions 2");
    assert!(refusal.contains("`gregor config set retention.ms=604800000 --topic orders`"), "{refusal}");

    nodes.ok("config set --topic orders retention.ms=604800000");
    nodes.ok("topic alter orders --partitions 2");
    nodes.ok(&format!("config set --topic later {tiered}"));
    wait_for(&nodes, take_store, "the cluster owns the object store");
    wait_for(&nodes, "gregor consume orders --from-beginning --exit | sort", "a\nb\n");
    wait_for(&nodes, "gregor consume later --from-beginning --exit", "c\n");
}
