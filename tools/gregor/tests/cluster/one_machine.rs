//! The syncs of real nodes that share a machine.

use super::{TestCluster, http_get};
use serde_json::json;
use std::fs;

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

#[test]
fn commands_and_log_show_the_machines_and_which_partitions_sync() {
    let options = ["--override", "gregor.single.machine.sync.enable=true", "--override", "gregor.machine.id=here"];
    let nodes = TestCluster::start_with("machine-ids", 2, &[&options[..], &["--controllers", "1"]].concat());
    let properties = nodes.folder.join("node-2/server.properties");
    fs::write(&properties, fs::read_to_string(&properties).unwrap().replace("id=here", "id=there")).unwrap();
    assert!(nodes.cluster(&["restart", "2"]).status.success());
    nodes.ok("topic create alone -p 1 -r 1");
    nodes.ok("topic create spread -p 1 -r 2");
    nodes.produce("alone", "a\n");
    nodes.produce("spread", "a\n");

    let partitions = nodes.json("topic describe alone spread");
    assert_eq!([&partitions[0]["syncs"], &partitions[1]["syncs"]], [true, false]);
    assert_eq!(partitions[0]["machine"], if partitions[0]["leader"] == 1 { "here" } else { "there" });

    let health = nodes.json("doctor --wait 1m");
    assert_eq!([&health["addresses"][0]["machine"], &health["addresses"][1]["machine"]], ["here", "there"]);
    assert_eq!(health["syncing_partitions"], json!(["alone-0"]));
    assert!(nodes.log_and_peak_rss().0.contains("machine=here"));
}
