//! Share groups on a real cluster, with `gregor consume`, `gregor group` and Kafka's scripts.

use super::groups::Member;
use super::{TestCluster, hung_disk::eventually, run_tool};
use serde_json::{Value, json};

/// Starts a cluster whose topic `jobs` has the records `a` to `e`.
fn with_jobs(name: &str, nodes: u16) -> TestCluster {
    let nodes = TestCluster::start(name, nodes);
    nodes.ok("topic create jobs -p 1");
    nodes.produce("jobs", "a\nb\nc\nd\ne\n");
    nodes
}

/// Consumes one record, and returns its value and its delivery count.
fn take(nodes: &TestCluster, acknowledgement: &str) -> Value {
    let record = nodes.json(&format!("consume jobs --share-group workers -n 1 --acknowledge {acknowledgement}"));
    json!([record["value"], record["delivery_count"]])
}

fn start_offset_and_lag(nodes: &TestCluster) -> Value {
    let rows = nodes.json("group describe --all");
    json!([rows[0]["current_offset"], rows[0]["lag"]])
}

#[test]
fn commands_consume_describe_reset_and_delete_share_group() {
    let nodes = with_jobs("share-groups", 3);
    let hint = nodes.error_line("consume jobs --share-group workers --from-beginning");
    assert!(hint.contains("gregor config set share.auto.offset.reset=earliest --group workers"), "{hint}");
    nodes.ok("topic create dlq.jobs -p 1");
    nodes.ok("config set errors.deadletterqueue.group.enable=true --topic dlq.jobs");
    nodes.ok("config set errors.deadletterqueue.topic.name=dlq.jobs --group workers");
    nodes.ok("config set errors.deadletterqueue.copy.record.enable=true --group workers");
    nodes.ok("group reset-offsets workers --share --topic jobs --to-earliest --execute");
    let listed = json!([{"group": "workers", "type": "Share", "protocol_type": "share", "state": "Empty", "lag": 5}]);
    assert_eq!(nodes.json("group list --type share"), listed);

    assert_eq!(take(&nodes, "release"), json!(["a", 1]));
    assert_eq!(take(&nodes, "accept"), json!(["a", 2]));
    assert_eq!(start_offset_and_lag(&nodes), json!([1, 4]));
    // The earlier members have not used up deliveries of the rest of the batch.
    assert_eq!(take(&nodes, "reject"), json!(["b", 1]));
    assert_eq!(nodes.ok("consume dlq.jobs --from-beginning -n 1"), "b\n");

    let member = Member::join_with(&nodes, "jobs", "--share-group", "workers");
    assert!(nodes.error_line("group reset-offsets workers --all-topics --to-earliest").contains("is Stable"));
    assert!(nodes.error_line("group delete workers").contains("has active members"));
    assert_eq!(nodes.json("group describe workers --rebalances")[0]["rebalances"][0]["reason"], "member-joined");
    member.leave();

    nodes.ok("group reset-offsets workers --all-topics --to-offset 3 --execute");
    assert_eq!(start_offset_and_lag(&nodes), json!([3, 2]));
    assert_eq!(take(&nodes, "accept"), json!(["d", 1]));
    assert!(nodes.error_line("group delete-offsets workers --topic jobs:0").contains("write --topic jobs"));
    nodes.ok("group delete-offsets workers --topic jobs");
    assert_eq!(nodes.json("group describe workers"), json!([]));
    nodes.ok("group delete workers");
    assert_eq!(nodes.json("group list"), json!([]));

    // A partition without a leader does not hide the lag of the others.
    nodes.ok("topic create fragile -p 3 -r 1");
    nodes.ok("group reset-offsets workers --share --topic fragile --to-earliest --execute");
    assert!(nodes.cluster(&["stop", "3"]).status.success());
    let names_cause = |_| {
        let out = nodes.gregor(&["group", "describe", "workers"]).output().unwrap();
        out.status.success() && String::from_utf8_lossy(&out.stderr).contains("is unknown: LEADER_NOT_AVAILABLE")
    };
    assert!((0..20).any(names_cause));
}

#[test]
fn kafka_scripts_keep_share_groups_and_consumer_groups_apart() {
    let nodes = with_jobs("share-scripts", 1);
    let bin = nodes.folder.join("bin");
    assert!(nodes.gregor(&["install-tools", &bin.to_string_lossy()]).output().unwrap().status.success());
    let run = |line: &str, should_succeed: bool| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (output, has_succeeded) = run_tool(&nodes, words[0], &words[1..], "");
        assert_eq!(has_succeeded, should_succeed, "{line}: {output}");
        output
    };
    run("kafka-consumer-groups --reset-offsets --group billing --topic jobs --to-earliest --execute", true);
    run("kafka-share-groups --reset-offsets --group workers --topic jobs --to-earliest --execute", true);
    let consume = "kafka-console-share-consumer --topic jobs --max-messages 2 --formatter-property print.delivery=true";
    let read = run(&format!("{consume} --group workers"), true);
    assert_eq!(read, "Delivery:1\ta\nDelivery:1\tb\nProcessed a total of 2 messages\n");
    let table = "\nGROUP           TOPIC           PARTITION  START-OFFSET  LAG\n\
                 workers         jobs            0          2             3\n";
    assert_eq!(run("kafka-share-groups --describe --all-groups", true), table);
    let listed = run("kafka-groups --list --share", true);
    assert!(listed.split_whitespace().eq(["GROUP", "TYPE", "PROTOCOL", "workers", "Share", "share"]), "{listed}");

    assert_eq!(run("kafka-share-groups --list", true), "workers\n");
    assert!(!run("kafka-consumer-groups --describe --all-groups", true).contains("workers"));
    assert!(run("kafka-consumer-groups --describe --group workers", false).contains("is not a consumer group"));
    assert!(run("kafka-share-groups --delete --group billing", false).contains("is not a share group"));
    assert!(run(&format!("{consume} --group billing"), false).contains("is not a share group"));
    assert!(run("kafka-share-groups --delete-offsets --group workers --topic jobs", true).contains("Successful"));
    run("kafka-share-groups --delete --all-groups", true);
    assert_eq!(run("kafka-consumer-groups --list", true), "billing\n");
}

#[test]
fn dead_letter_waits_with_its_record_until_topic_can_take_it() {
    let nodes = TestCluster::start("waiting-letters", 1);
    let large = "x".repeat(2_000);
    nodes.ok("topic create jobs -p 1");
    nodes.produce("jobs", &format!("{large}\n"));
    nodes.ok("config set errors.deadletterqueue.topic.name=dlq.jobs --group workers");
    nodes.ok("config set errors.deadletterqueue.copy.record.enable=true --group workers");
    nodes.ok("config set share.auto.offset.reset=earliest --group workers");
    assert_eq!(take(&nodes, "reject"), json!([large, 1]));

    let doctor = || String::from_utf8_lossy(&nodes.gregor(&["doctor"]).output().unwrap().stdout).into_owned();
    let explains = |reason: &str| eventually(&format!("doctor says: {reason}"), || doctor().contains(reason));
    explains("topic dlq.jobs does not exist");
    nodes.ok("topic create dlq.jobs -p 1");
    explains("topic dlq.jobs accepts no dead letters");
    nodes.ok("config set max.message.bytes=1000 errors.deadletterqueue.group.enable=true --topic dlq.jobs");
    explains("raise its max.message.bytes above the record's 2000 bytes");
    nodes.ok("config set max.message.bytes=2001 --topic dlq.jobs");
    explains("raise its max.message.bytes to 2");

    nodes.ok("config set max.message.bytes=3000 --topic dlq.jobs");
    assert_eq!(nodes.ok("consume dlq.jobs --from-beginning -n 1").trim_end(), large);
    eventually("no letter waits", || !doctor().contains("dead letters"));
}
