//! `gregor mirror` between two real clusters. `tests/interop/test_mirror.py` has continuous copies, kills and Kafka.

use super::TestCluster;
use serde_json::json;

#[test]
fn copy_keeps_offsets_of_records_and_groups() {
    let source = TestCluster::start("mirror-source", 1);
    let target = TestCluster::start("mirror-target", 1);
    source.ok("topic create orders -p 1");
    source.ok("topic create orders-old -p 1");
    source.produce("orders", "a\nb\nc\n");
    source.ok("group reset-offsets billing --topic orders --to-offset 2 --execute");

    let copy = format!("mirror copy --from {} --topic ord.* --exclude .*-old --groups billing", source.address());
    assert_eq!(target.json(&copy), json!([{"topic": "orders", "partition": 0, "start": 0, "end": 3}]));
    assert!(target.error_line(&copy).contains("already has a topic orders"));
    target.produce("orders", "d\n");
    assert_eq!(target.ok("consume orders --group billing -n 2"), "c\nd\n");

    // The copy must not pass for a topic that has moved.
    let selection = format!("--from {} --topic orders", source.address());
    assert!(target.error_line(&format!("mirror run {selection}")).contains("already has a topic orders"));
    assert!(target.error_line(&format!("mirror promote {selection}")).contains("has no mirror"));

    let empty_slice = target.json(&format!("{copy} --since 2200-01-01 --prefix later-"));
    assert_eq!(empty_slice, json!([{"topic": "later-orders", "partition": 0, "start": 3, "end": 3}]));
}
