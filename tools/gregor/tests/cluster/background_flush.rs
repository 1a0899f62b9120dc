//! The effect of the background flush on a start after a crash.

use super::TestCluster;
use std::{fs, time::Duration};

const RECORDS: usize = 80;
const RECORD_BYTES: usize = 100_000;

/// Starts a node with this flush interval, and writes the records.
fn node_with_records(name: &str, interval_ms: u64) -> TestCluster {
    let property = format!("gregor.log.background.flush.interval.ms={interval_ms}");
    let nodes = TestCluster::start_with(name, 1, &["--override", &property]);
    nodes.ok("topic create orders -p 1");
    nodes.produce("orders", &("x".repeat(RECORD_BYTES) + "\n").repeat(RECORDS));
    nodes
}

/// Kills and starts the node, and returns the number of bytes that the new process has written.
fn bytes_written_by_restart(nodes: &TestCluster) -> usize {
    assert!(nodes.cluster(&["kill", "1"]).status.success());
    assert!(nodes.cluster(&["start"]).status.success());
    nodes.produce("orders", "last\n");
    let pid = fs::read_to_string(nodes.folder.join("node-1/pid")).expect("the node runs");
    let counters = fs::read_to_string(format!("/proc/{}/io", pid.trim())).expect("the node runs");
    let written = counters.lines().find_map(|line| line.strip_prefix("wchar: "));
    written.expect("Linux counts written bytes").parse().expect("it is a number")
}

#[test]
fn start_after_kill_rewrites_only_unflushed_records() {
    let unflushed = node_with_records("flush-off", 0);
    assert!(bytes_written_by_restart(&unflushed) > RECORDS * RECORD_BYTES);

    let flushed = node_with_records("flush-on", 100);
    let checkpoint = flushed.folder.join("node-1/data/recovery-point-offset-checkpoint");
    let is_stored = |_| {
        std::thread::sleep(Duration::from_millis(200));
        fs::read_to_string(&checkpoint).is_ok_and(|text| text.contains(&format!("orders 0 {RECORDS}\n")))
    };
    assert!((0..300).any(is_stored));
    let written = bytes_written_by_restart(&flushed);
    assert!(written < RECORDS * RECORD_BYTES / 2, "{written} bytes");
}
