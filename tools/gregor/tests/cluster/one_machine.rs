//! The syncs of real nodes that share a machine.

use super::{TestCluster, http_get};

const WRITES: u64 = 20;

/// Returns the number of fsync calls of each node.
fn syncs(nodes: &TestCluster) -> [u64; 3] {
    [0, 1, 2].map(|index| {
        let metrics = http_get(nodes.base_port + 552 + 1000 * index, "/metrics");
        let counts = metrics.lines().filter(|line| line.starts_with("gregor_disk_fsync_duration_seconds_count"));
        counts.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
    })
}

#[test]
fn nodes_recognize_their_machine_and_sync_each_write_on_every_replica() {
    let nodes = TestCluster::start_with("one-machine", 3, &["--override", "gregor.single.machine.sync.enable=true"]);
    nodes.ok("topic create orders -p 1 -r 3");
    nodes.produce("orders", "first\n");

    let before = syncs(&nodes);
    for _ in 0..WRITES {
        nodes.produce("orders", "next\n");
    }
    let after = syncs(&nodes);
    assert!((0..3).all(|index| after[index] >= before[index] + WRITES), "from {before:?} to {after:?}");
}
