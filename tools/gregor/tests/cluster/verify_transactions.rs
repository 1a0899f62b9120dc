//! `gregor verify --transactions` against real processes.

use super::{TestCluster, write_lines};

#[test]
fn transactions_of_both_protocols_have_no_anomaly_when_nodes_are_killed() {
    let nodes = TestCluster::start("transaction-kills", 3);
    let dir = nodes.folder.to_string_lossy().into_owned();
    // An application's group has the name of the first run's topic.
    write_lines(&nodes, "a\n");
    nodes.ok("group reset-offsets billing-1 --topic orders --to-earliest --execute");
    for version in ["1", "2"] {
        let mut verify = nodes.gregor(&["verify", "--transactions", "--transaction-version", version, "--dir", &dir]);
        verify.args(["--for", "6s", "--rate", "2000", "--fault", "kill", "--every", "3s", "-o", "json"]);
        verify.args(["--topic", &format!("billing-{version}")]);
        let out = verify.output().expect("the binary runs");
        let output = String::from_utf8_lossy(&out.stdout);
        assert!(out.status.success(), "{output}{}", String::from_utf8_lossy(&out.stderr));
        let report: serde_json::Value = serde_json::from_str(&output).expect("the report is JSON");
        for field in ["faults_injected", "committed", "aborted", "processed"] {
            assert!(report[field].as_u64() > Some(0), "{field}: {output}");
        }
        let anomalies = report["anomalies"].as_object().expect("the report counts each kind of anomaly");
        assert!(anomalies.values().all(|count| count == 0), "{output}");
    }
    let groups = nodes.ok("group list");
    assert!(groups.contains("billing-1 ") && groups.matches("billing").count() == 1, "{groups}");
    assert!(!nodes.ok("transaction list").contains("billing-1-1 "));
}
