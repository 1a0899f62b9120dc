//! Restores of the metadata log from a backup, on real processes.

use super::TestCluster;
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
