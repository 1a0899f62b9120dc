//! `gregor mirror` between two real clusters. `tests/interop/test_mirror.py` has continuous copies, kills and Kafka.

use super::{
    TestCluster, free_ports, http_get,
    process::{Process, lines_of},
    security::{ok, shell, wait_for},
};
use serde_json::json;
use std::process::Stdio;

const AS_ADMIN: &str = "--command-config security/client.properties";

/// Returns what a script that must fail has written to standard error.
fn errors_of(nodes: &TestCluster, script: &str) -> String {
    let output = shell(nodes, script).output().expect("the shell runs");
    assert!(!output.status.success(), "{script}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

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
    let errors = errors_of(&target, &format!("gregor mirror promote -b $SERVER {selection}"));
    assert!(errors.contains("gregor: the topic orders has no mirror"), "{errors}");
    assert!(errors.ends_with("gregor: nothing was promoted: see the causes above\n"), "{errors}");

    let empty_slice = target.json(&format!("{copy} --from-time 2200-01-01 --prefix later-"));
    assert_eq!(empty_slice, json!([{"topic": "later-orders", "partition": 0, "start": 3, "end": 3}]));
}

#[test]
fn copier_serves_metrics_until_promotion_which_needs_its_groups() {
    let source = TestCluster::start("mirror-running-source", 1);
    let target = TestCluster::start("mirror-running-target", 1);
    source.ok("topic create orders -p 1");
    source.produce("orders", "a\nb\n");

    let port = free_ports(1);
    let selection = format!("-b $SERVER --from {} --topic orders", source.address());
    let run = format!("exec gregor mirror run {selection} --metrics 127.0.0.1:{port}");
    let mut copier = Process(shell(&target, &run).stderr(Stdio::piped()).spawn().unwrap());
    let mut lines = lines_of(copier.0.stderr.take().unwrap());
    assert!(lines.any(|line| line.contains("copying 1 of 1 partition, 0 offsets behind")));
    let metrics = http_get(port, "/metrics");
    for name in ["lag", "waiting", "stopped"] {
        let sample = format!("gregor_mirror_{name}{{topic=\"orders\",partition=\"0\"}} 0\n");
        assert!(metrics.contains(&sample), "{metrics}");
    }

    let promote = format!("gregor mirror promote {selection} --producers-stopped");
    assert!(errors_of(&target, &format!("{promote} --groups biling")).contains("correct --groups"));
    errors_of(&target, "echo early | gregor produce orders -b $SERVER");
    target.ok("topic delete-records orders -p 0 --before-offset 1");
    assert!(errors_of(&target, &promote).contains("from offset 0 in the source, but its mirror starts at 1"));
    assert!(ok(&target, &format!("{promote} --accept-later-start")).contains("promoted 1 topic"));
    let repeated = ok(&target, &promote);
    assert!(repeated.contains("promoted already") && !repeated.contains("START"), "{repeated}");
    let rest = Vec::from_iter(lines);
    assert!(copier.0.wait().unwrap().success(), "{rest:?}");
    assert!(!rest.iter().any(|line| line.contains("waits, because the mirror has been promoted")), "{rest:?}");
}

#[test]
fn group_moves_before_promotion_and_mirror_follows_start_of_source() {
    let source = TestCluster::start("mirror-moving-source", 1);
    let target = TestCluster::start("mirror-moving-target", 1);
    for topic in ["orders", "events", "_schemas"] {
        source.ok(&format!("topic create {topic} -p 1"));
        source.produce(topic, "a\nb\nc\n");
    }
    source.ok("group reset-offsets billing --topic orders --to-offset 1 --execute");

    let selection = format!("-b $SERVER --from {} --topic '.*'", source.address());
    let run = format!("exec gregor mirror run {selection} --topic _schemas");
    let mut copier = Process(shell(&target, &run).stderr(Stdio::piped()).spawn().unwrap());
    let mut lines = lines_of(copier.0.stderr.take().unwrap());
    assert!(lines.any(|line| line.contains("the group billing is ready to move")));
    wait_for(&target, "gregor consume events -b $SERVER --from-beginning --exit", "a\nb\nc\n");
    drop(copier);

    let mut copier = Process(shell(&target, &format!("{run} -r 3")).stderr(Stdio::piped()).spawn().unwrap());
    let mut lines = lines_of(copier.0.stderr.take().unwrap());
    assert!(lines.any(|line| line.contains("the mirror orders keeps its 1 replica,")));
    drop(copier);

    target.ok("group reset-offsets billing --topic orders --to-offset 2 --execute");
    source.produce("events", "d\ne\nf\n");
    source.ok("topic delete-records events -p 0 --before-offset 5");

    let promote = format!("gregor mirror promote {selection} --producers-stopped");
    target.ok("config set retention.ms=-1 --topic events");
    let errors = errors_of(&target, &promote);
    assert!(errors.contains("_schemas is left out") && errors.contains("give --accept-missed-records"), "{errors}");
    assert_eq!(target.ok("consume events --from-beginning --exit"), "a\nb\nc\n");

    let promote = format!("{promote} --topic _schemas --accept-missed-records");
    let errors = errors_of(&target, &format!("{promote} --moved shipping"));
    assert!(errors.contains("offsets 3 to 4 of events-0"), "{errors}");
    assert!(errors.contains("billing is ahead in the target, at offset 2 of orders-0, and at 1 in"), "{errors}");
    errors_of(&target, "echo early | gregor produce orders -b $SERVER");

    let notes = ok(&target, &format!("{promote} --moved billing"));
    assert!(notes.contains("billing is ahead"), "{notes}");
    assert_eq!(target.ok("consume events --from-beginning --exit"), "f\n");
    assert_eq!(target.ok("consume orders --group billing -n 1"), "c\n");
    target.produce("_schemas", "d\n");
}

#[test]
fn promotion_keeps_minimum_of_source_and_waits_for_its_share_groups() {
    let source = TestCluster::start("mirror-minimum-source", 2);
    let target = TestCluster::start("mirror-minimum-target", 1);
    source.ok("topic create orders -p 1 -r 2 --config min.insync.replicas=2");
    source.produce("orders", "a\n");
    source.ok("config set share.auto.offset.reset=earliest --group workers");
    source.ok("consume orders --share-group workers -n 1");

    let selection = format!("-b $SERVER --from {} --topic orders", source.address());
    let errors = errors_of(&target, &format!("gregor mirror run {selection}"));
    assert!(errors.contains("fewer replicas than the source's min.insync.replicas=2"), "{errors}");
    let run = format!("exec gregor mirror run {selection} -r 1");
    let mut copier = Process(shell(&target, &run).stderr(Stdio::piped()).spawn().unwrap());
    assert!(lines_of(copier.0.stderr.take().unwrap()).any(|line| line.contains("created the mirror orders")));
    drop(copier);
    let configs = "gregor config describe --all --topic orders -b $SERVER | tr -s ' '";
    wait_for(&target, configs, "min.insync.replicas 2");

    target.ok("config delete min.insync.replicas --topic orders");
    wait_for(&target, configs, "min.insync.replicas 1");
    let promote = format!("gregor mirror promote {selection} --producers-stopped");
    let errors = errors_of(&target, &promote);
    assert!(errors.contains("the mirror orders has a lower min.insync.replicas"), "{errors}");
    assert!(errors.contains("the share group workers is not copied, and would skip"), "{errors}");

    target.ok("config set min.insync.replicas=1 --topic orders");
    assert!(ok(&target, &format!("{promote} --moved workers")).contains("promoted 1 topic"));
}

#[test]
fn topic_without_mirror_holds_back_its_group_and_hides_no_other_obstacle() {
    let source = TestCluster::start("mirror-waiting-source", 1);
    let target = TestCluster::start("mirror-waiting-target", 1);
    for topic in ["a1", "a2", "b"] {
        source.ok(&format!("topic create {topic} -p 1"));
        source.produce(topic, "a\nb\n");
        source.ok(&format!("group reset-offsets ship --topic {topic} --to-offset 1 --execute"));
    }
    target.ok("topic create a2 -p 1");

    let selection = format!("-b $SERVER --from {} --topic 'a.'", source.address());
    let run = format!("exec gregor mirror run {selection}");
    let mut copier = Process(shell(&target, &run).stderr(Stdio::piped()).spawn().unwrap());
    let mut lines = lines_of(copier.0.stderr.take().unwrap());
    let mut printed = String::new();
    while !printed.contains("copying 1 of 2 partitions, 0 offsets behind; not copying a2")
        || !printed.contains("ship is not ready to move: it has offsets in a2, which is not being copied")
    {
        printed += &lines.next().expect("the copier runs");
        assert!(!printed.contains("is ready to move"), "{printed}");
    }

    target.ok("topic delete-records a1 -p 0 --before-offset 1");
    let errors = errors_of(&target, &format!("gregor mirror promote {selection} --topic typo"));
    for expected in ["a2 has no mirror", "no topic matches 'typo'", "its mirror starts at 1", "nothing was promoted"] {
        assert_eq!(errors.matches(expected).count(), 1, "{expected}: {errors}");
    }

    target.ok("topic delete a2");
    assert!(lines.any(|line| line.contains("ship is ready to move, except for b,")));
}

#[test]
fn copy_between_secured_clusters_needs_alter_and_adds_acls() {
    let source = TestCluster::start_with("mirror-secured-source", 1, &["--tls", "--sasl", "scram"]);
    let target = TestCluster::start_with("mirror-secured-target", 1, &["--tls", "--sasl", "scram"]);
    ok(&source, &format!("gregor topic create orders -p 1 {AS_ADMIN} && echo a | gregor produce orders {AS_ADMIN}"));
    ok(&source, &format!("gregor acl create bob read topic:orders {AS_ADMIN}"));
    for operation in ["create", "read", "delete", "alter-configs", "write"] {
        ok(&target, &format!("gregor acl create alice {operation} topic:orders {AS_ADMIN}"));
    }
    wait_for(&target, &format!("gregor acl list --user alice {AS_ADMIN}"), "WRITE");

    let copy = format!("gregor mirror copy --from localhost:{} --topic orders", source.base_port);
    let errors = errors_of(&target, &format!("{copy} {AS_ADMIN}"));
    assert!(errors.contains("in the file of --from-config"), "{errors}");

    let copy = format!("{copy} --from-config {}/security/client.properties", source.folder.display());
    let as_alice = format!("{copy} --command-config security/alice.properties");
    let errors = errors_of(&target, &as_alice);
    assert!(errors.contains("has stopped: the target refuses") && errors.contains("Write, Alter"), "{errors}");
    let consume = format!("gregor consume orders --from-beginning --exit {AS_ADMIN} 2>/dev/null");
    assert_eq!(ok(&target, &consume), "");

    // Alice may not create the second topic.
    ok(&source, &format!("gregor topic create payments -p 1 {AS_ADMIN}"));
    ok(&target, &format!("gregor acl create alice alter topic:orders {AS_ADMIN}"));
    let errors = errors_of(&target, &format!("{as_alice} --topic payments"));
    assert!(errors.contains("copied all topics but payments"), "{errors}");
    assert_eq!(ok(&target, &consume), "a\n");

    let notes = ok(&target, &format!("{} --acls {AS_ADMIN}", copy.replace("--topic orders", "--topic payments")));
    assert!(notes.contains("added 1 ACL") && notes.contains("keeps 6 ACLs"), "{notes}");
    wait_for(&target, &format!("gregor acl list --user bob {AS_ADMIN}"), "READ");
}

#[test]
fn promotion_refuses_idle_producer_and_retention_that_would_delete_records() {
    let source = TestCluster::start("mirror-idle-source", 1);
    let target = TestCluster::start("mirror-idle-target", 1);
    source.ok("topic create orders -p 1");
    let records = r#"for age in 3600 1800 0; do echo "{\"value\": 1, \"timestamp\": $(($(date +%s) - age))000}"; done"#;
    ok(&source, &format!("{records} | gregor produce orders -b $SERVER --input-format json"));

    let selection = format!("-b $SERVER --from {} --topic orders", source.address());
    let run = format!("exec gregor mirror run {selection} --topic-config retention.ms=45m");
    let _copier = Process(shell(&target, &run).stderr(Stdio::null()).spawn().unwrap());
    wait_for(&target, "gregor consume orders -b $SERVER --from-beginning --exit", "1\n1\n1\n");

    let promote = format!("gregor mirror promote {selection}");
    let errors = errors_of(&target, &promote);
    assert!(errors.contains("an idle producer's next record would stay in the source"), "{errors}");
    let promote = format!("{promote} --producers-stopped");
    let errors = errors_of(&target, &promote);
    assert!(errors.contains("has a shorter retention than its source"), "{errors}");

    target.ok("config set retention.ms=7d --topic orders");
    wait_for(&target, &promote, "promoted 1 topic");
}
