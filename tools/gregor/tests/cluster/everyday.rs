//! What people do with kcat and rpk every day, with gregor's own commands.

use super::{
    TestCluster,
    fixture::expect,
    process::{Process, lines_of},
    security::{assert_fails_with, ok, shell, wait_for},
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::{io::Write, process::Stdio};

/// Starts a cluster that the commands of a script find too.
fn start(name: &str, count: u16, options: &[&str]) -> TestCluster {
    let nodes = TestCluster::start_with(name, count, options);
    ok(&nodes, "gregor profile set local --bootstrap $SERVER");
    nodes
}

/// Returns the start and the end of each partition's log.
fn offsets(nodes: &TestCluster, topic: &str) -> Value {
    let rows = nodes.json(&format!("topic describe {topic}"));
    rows.as_array().expect("rows").iter().map(|row| json!([row["log_start_offset"], row["high_watermark"]])).collect()
}

#[test]
fn consume_reads_a_range_of_several_topics_in_a_format() {
    let nodes = start("ranges", 1, &[]);
    for topic in ["orders", "payments"] {
        nodes.ok(&format!("topic create {topic} -p 2"));
        nodes.produce(&format!("{topic} -p 0 -K : -H a=1"), "k:a\nk:b\nk:c\n");
    }
    nodes.produce("orders -p 0", "later\n");
    let consume = |options: &str| ok(&nodes, &format!("gregor consume {options} | sort"));

    let printed = consume(r"orders payments orders --from-offset 1 --to-offset 2 -f '%t-%p@%o %k=%s %h\n'");
    assert_eq!(printed, "orders-0@1 k=b a=1\npayments-0@1 k=b a=1\n");
    assert_eq!(consume("orders --to-offset 2"), "a\nb\n");
    assert_eq!(consume("orders --to-offset 99"), "a\nb\nc\nlater\n");
    assert_eq!(consume("orders --to-offset 0"), "");
    let time = consume("orders -p 0 --from-offset 3 --exit -f %T");
    assert_eq!(consume(&format!("orders payments --to-time {}", time.trim())), "a\na\nb\nb\nc\nc\n");
    assert_eq!(consume(&format!("orders payments --from-time {} --exit", time.trim())), "later\n");
    assert_fails_with(&nodes, "gregor consume orders --from-time 1h --to-time 2h", "--to-time is before --from-time");
    assert_fails_with(&nodes, "gregor consume orders payment --exit", "did you mean payments?");

    assert_eq!(consume(r"orders payments -g billing --from-beginning -n 7 -f '%t\n' | sort -u"), "orders\npayments\n");
    let mut watch = nodes.gregor(&["group", "describe", "billing", "--watch", "100ms"]);
    let mut watcher = Process(watch.stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = lines_of(watcher.0.stdout.take().unwrap());
    let mut await_row =
        |row: &str| while !Vec::from_iter(lines.next().unwrap().split_whitespace()).join(" ").contains(row) {};
    await_row("billing payments 0 3 3 0");
    nodes.produce("payments -p 0", "d\ne\n");
    await_row("billing payments 0 3 5 2");
    assert_eq!(nodes.json("group list")[0]["lag"], 2);
}

#[test]
fn consume_ends_at_the_time_of_a_record_and_not_of_a_transaction_marker() {
    let nodes = start("markers", 1, &[]);
    nodes.ok("topic create orders -p 1 --config retention.ms=-1");
    let line = |number: i64| format!("{}\n", json!({"value": number, "timestamp": 1_700_000_000_000 + number}));
    let input = (0..6).map(line).collect::<Vec<_>>().concat();
    nodes.produce("orders --input-format json --transactional-id copy --transaction-records 2", &input);

    assert_eq!(nodes.ok("consume orders --to-time 1700000000005"), "0\n1\n2\n3\n4\n");
    assert_eq!(nodes.ok("consume orders --from-time 1700000000003 --to-time 1700000000005"), "3\n4\n");
}

#[test]
fn produce_writes_whole_files_large_and_compressed() {
    let nodes = start("files", 1, &[]);
    nodes.ok("topic create images -p 1 --config max.message.bytes=4000000");
    let folder = tempfile::tempdir().unwrap();
    let small = folder.path().join("small").display().to_string();
    let large = folder.path().join("large").display().to_string();
    ok(&nodes, &format!(r"printf 'a\r\nb\r' >{small}; head -c 2000000 /dev/urandom >{large}"));

    assert_fails_with(&nodes, &format!("gregor produce images {small} {large}"), "raise --max-request-size");
    nodes.ok(&format!("produce images -z zstd --max-request-size 3000000 {small} {large}"));
    assert_eq!(ok(&nodes, r"gregor consume images --from-beginning --exit -f '%S\n'"), "5\n2000000\n");
    ok(&nodes, &format!("gregor consume images --from-offset 1 -p 0 --exit -f %s | cmp - {large}"));
}

#[test]
fn produce_says_which_lines_are_delivered_when_it_fails() {
    let nodes = start("partly", 1, &[]);
    nodes.ok("topic create orders -p 1");
    let account = "partly done: all records up to line 2 are delivered, and no later one";
    assert_fails_with(&nodes, r"printf 'a:1\nb:2\nc\nd:4\n' | gregor produce orders -K :", account);
    assert_fails_with(&nodes, r"printf 'a\n%02000000d\n' 0 | gregor produce orders", "line 2: refused");

    let mut command = nodes.gregor(&["produce", "orders", "--verbose"]);
    let mut producer =
        Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
    producer.0.stdin.as_mut().unwrap().write_all(b"a\nb\n").unwrap();
    assert_eq!(lines_of(producer.0.stdout.take().unwrap()).take(2).count(), 2);
    kill_process(Pid::from_child(&producer.0), Signal::INT).unwrap();
    let last = lines_of(producer.0.stderr.take().unwrap()).last().unwrap();
    assert!(last.ends_with("interrupted after delivering 2 records"), "{last}");
    assert_eq!(producer.0.wait().unwrap().code(), Some(130));
}

#[test]
fn records_are_deleted_in_all_partitions_or_in_none() {
    let nodes = start("deletion", 3, &[]);
    nodes.ok("topic create orders -p 3 -r 1");
    for index in 0..3 {
        nodes.produce(&format!("orders -p {index}"), &"a\n".repeat(index + 1));
    }
    let delete = "gregor topic delete-records orders --all-partitions --before-offset";
    assert_fails_with(&nodes, &format!("{delete} 2"), "not done: orders-0 ends at offset 1");

    expect(nodes.cluster(&["kill", "3"]), 0, "was killed");
    wait_for(&nodes, "gregor topic describe orders", "has no leader");
    assert_fails_with(&nodes, &format!("{delete} -1"), "not done: no broker leads orders-");
    expect(nodes.cluster(&["heal"]), 0, "in sync");
    wait_for(&nodes, "gregor consume orders --from-beginning --exit --wait 60s | wc -l", "6");
    assert_eq!(offsets(&nodes, "orders"), json!([[0, 1], [0, 2], [0, 3]]));

    nodes.ok("topic create keys -p 1 -r 1 --config cleanup.policy=compact --config segment.ms=2h");
    let advice = "not done: keys-0: a compacted topic loses records only to tombstones";
    assert_fails_with(&nodes, "gregor topic delete-records keys -p 0 --before-offset -1 --wait 60s", advice);
    wait_for(&nodes, "gregor config describe --topic keys", "7200000");
    assert_fails_with(&nodes, "gregor config set retention.ms=soon --topic keys", "or a duration such as 12h");

    ok(&nodes, &format!("{delete} -1"));
    assert_eq!(offsets(&nodes, "orders"), json!([[1, 1], [2, 2], [3, 3]]));
}

#[test]
fn slow_link_takes_a_follower_out_of_the_isr_and_logs_tell_it() {
    let nodes = start("slow-link", 3, &["--faults", "--override", "replica.lag.time.max.ms=2000"]);
    ok(&nodes, "gregor install-tools bin");
    ok(&nodes, "bin/kafka-topics --bootstrap-server $SERVER --create --topic orders --replica-assignment 1:2:3");
    nodes.produce("orders", "a\n");
    nodes.ok("consume orders -g billing --from-beginning -n 1");
    let cluster = |line: &str, text: &str| expect(nodes.cluster(&Vec::from_iter(line.split(' '))), 0, text);

    cluster("slow-link 1 --other 3 --delay 1h", "from node 1 to node 3 is delayed by 3600000 ms");
    let printed = cluster("slow-link 1 --other 3 --delay 5s", "from node 1 to node 3 is delayed by 5000 ms");
    assert_eq!(printed.lines().count(), 1);
    let slow_links = || {
        serde_json::from_slice::<Value>(&nodes.cluster(&["status", "-o", "json"]).stdout).unwrap()["slow_links"].clone()
    };
    assert_eq!(slow_links(), json!([{"from": 1, "to": 3, "delay_ms": 5000}]));
    wait_for(
        &nodes,
        "echo b | gregor produce orders --acks 1; gregor topic describe orders | tr -s ' '",
        " 1,2,3 1,2 ",
    );
    expect(nodes.cluster(&["slow-link", "1", "--other", "1"]), 1, "a link is between two nodes");
    cluster("heal", "in sync");
    assert_eq!(slow_links(), json!([]));

    // A controlled shutdown changes every partition before the node exits.
    cluster("stop 3", "");
    let folded = cluster("logs --from-time 1h --grep __consumer_offsets", "more partitions)");
    let whole = cluster("logs --from-time 1h --grep __consumer_offsets --verbose", "");
    assert!(folded.lines().count() < whole.lines().count() && whole.lines().all(|line| line.contains("__consumer")));
    cluster("logs --regex -i --grep SHRINKS.*topic=orders", "left_isr=\"3\"");
    assert_eq!(cluster("logs --to-time 1h", ""), "");
}

#[test]
fn import_refuses_expired_records_until_they_get_a_new_time() {
    let nodes = start("expired-import", 1, &[]);
    let import = r#"echo '{"value": "old", "timestamp": 1000}' | gregor produce orders --input-format json"#;
    // The first record would create the topic, with the broker's retention.
    expect(shell(&nodes, import).output().unwrap(), 1, "retention.ms=604800000");
    nodes.ok("topic create orders -p 1 --config retention.ms=1d");
    assert_fails_with(&nodes, import, "retention.ms=86400000, so it would be deleted at once: add --reset-timestamps");

    ok(&nodes, &format!("{import} --reset-timestamps"));
    let record = nodes.json("consume orders --from-beginning -n 1");
    assert!(record["offset"] == 0 && record["timestamp"].as_i64() > Some(1000), "{record}");
}
