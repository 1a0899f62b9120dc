//! The default log, the metrics and `gregor doctor` of a real cluster name a killed node and a paused one.
//! `sim/analysis/tests/runs/logs.rs` has the other ordinary faults.

use super::{TestCluster, http_get};
use std::{fs, thread, time::Duration};

/// Waits until what `read` returns contains `text`.
fn await_text(text: &str, read: impl Fn() -> String) {
    for _ in 0..300 {
        if read().contains(text) {
            return;
        }
        thread::sleep(Duration::from_millis(200));
    }
    panic!("{text} is not in {}", read());
}

#[test]
fn logs_metrics_and_doctor_distinguish_killed_node_from_paused_one() {
    let nodes = TestCluster::start("logs", 3);
    nodes.ok("topic create orders -p 3");
    let cluster = |arguments: &[&str]| assert!(nodes.cluster(arguments).status.success(), "{arguments:?}");
    let log = |id: u16| fs::read_to_string(nodes.folder.join(format!("node-{id}/server.log"))).unwrap_or_default();
    let metrics = |id: u16| http_get(nodes.base_port + (id - 1) * 1_000 + 552, "/metrics");
    // It is given only an address, and so knows nothing of the local cluster's faults.
    let doctor = || {
        let out = nodes.gregor(&["doctor"]).output().expect("the binary runs");
        String::from_utf8_lossy(&out.stdout).into_owned()
    };

    await_text(r#"gregor_broker_fencings_total{broker="3",reason="process_exited"} 0"#, || metrics(1));
    cluster(&["kill", "3"]);
    await_text("as fenced: its process has exited", || log(1) + &log(2));
    await_text("is fenced topic=orders", || log(1) + &log(2));
    await_text(r#"gregor_broker_fencings_total{broker="3",reason="process_exited"} 1"#, || metrics(1) + &metrics(2));
    await_text("degraded: broker 3 is down (", doctor);
    cluster(&["heal"]);
    await_text("log directory was not shut down cleanly", || log(3));

    cluster(&["pause", "2"]);
    await_text(r#"gregor_broker_fencings_total{broker="2",reason="session_expired"} 1"#, || metrics(1) + &metrics(3));
    await_text("no response): its process is paused", doctor);
    cluster(&["heal"]);
    await_text("process was paused", || log(2));
    assert!(!metrics(2).contains("gregor_process_paused_seconds_total 0"));
    await_text("healthy: 3 brokers", doctor);
}
