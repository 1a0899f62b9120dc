//! The commands for replicas, brokers, users and quotas, on real processes.

use super::{
    TestCluster,
    process::{Process, lines_of},
    security::{assert_fails_with, ok, shell, wait_for},
};
use std::process::Stdio;

/// Waits until every broker's answer to a command has this text, with single spaces between columns.
fn shows(nodes: &TestCluster, command: &str, expected: &str) {
    for port in (0..3).map(|node| nodes.base_port + 1_000 * node) {
        wait_for(nodes, &format!("gregor {command} -b {port} | tr -s ' '"), expected);
    }
}

/// Starts three brokers with the topic `orders` on brokers 1 and 2. It needs several fetches, so a low rate stalls it.
fn cluster_with_orders(name: &str) -> TestCluster {
    let nodes = TestCluster::start_with(name, 3, &["--racks", "a,a,b"]);
    ok(&nodes, "gregor profile set local --bootstrap $SERVER && gregor install-tools bin");
    ok(&nodes, "bin/kafka-topics --bootstrap-server $SERVER --create --topic orders --replica-assignment 1:2");
    std::fs::write(nodes.folder.join("records"), format!("{}\n", "x".repeat(400_000)).repeat(40))
        .expect("it is written");
    ok(&nodes, "gregor produce orders < records");
    shows(&nodes, "topic list", "orders 1 2 0 0");
    nodes
}

#[test]
fn replication_factor_follows_racks_and_respects_min_isr() {
    let nodes = cluster_with_orders("factor");
    let set_min_isr = |count: u8| {
        ok(&nodes, &format!("gregor config set min.insync.replicas={count} --topic orders"));
        shows(&nodes, "config describe --topic orders", &format!("min.insync.replicas {count}"));
    };
    set_min_isr(3);
    assert_fails_with(&nodes, "gregor topic alter orders -r 4 --execute", "write a number from 1 to 3");
    assert!(ok(&nodes, "gregor topic alter orders -r 3").contains("1 replica to copy"));
    shows(&nodes, "topic list", "orders 1 2 0 0");
    assert_fails_with(&nodes, "gregor topic alter orders -r 3 --execute", "writes with acks=all would fail");
    ok(&nodes, "gregor topic alter orders -r 3 --interrupt-writes --execute");
    shows(&nodes, "topic list", "orders 1 3 0 0");
    assert_fails_with(
        &nodes,
        "gregor topic alter orders -r 2 --interrupt-writes --execute",
        "which 2 replicas cannot meet",
    );
    set_min_isr(2);
    assert!(ok(&nodes, "gregor topic alter orders -r 2 --execute").contains("will fail whenever one replica is down"));
    shows(&nodes, "topic describe orders", " 1,3 1,3");
    shows(&nodes, "broker list", " b up ");
    ok(&nodes, "gregor consume orders --from-beginning -n 40 | cmp - records");
}

#[test]
fn topic_with_one_replica_accepts_writes_while_it_grows() {
    let nodes = cluster_with_orders("grow");
    ok(&nodes, "gregor topic create single -p 1 -r 1");
    shows(&nodes, "topic list", "single 1 1 0 0");
    ok(&nodes, "gregor produce single < records");
    for (intervention, row) in [("cancel", "single 1 1 0 0"), ("throttle none", "single 1 3 0 0")] {
        let mut command = shell(&nodes, "exec gregor topic alter single -r 3 --throttle 1 --execute 2>&1");
        let mut growing = Process(command.stdout(Stdio::null()).spawn().unwrap());
        shows(&nodes, "topic list", "single 1 3 1 0");
        ok(&nodes, "echo more | gregor produce single");
        ok(&nodes, &format!("gregor reassignment {intervention}"));
        assert_eq!(growing.0.wait().unwrap().success(), intervention != "cancel");
        shows(&nodes, "topic list", row);
        shows(&nodes, "config describe --topic single", "min.insync.replicas 2");
    }
}

#[test]
fn min_isr_returns_after_command_that_lowered_it_was_killed() {
    let nodes = cluster_with_orders("killed-grow");
    ok(&nodes, "gregor topic create single -p 1 -r 1");
    shows(&nodes, "topic list", "single 1 1 0 0");
    ok(&nodes, "gregor produce single < records");
    let grow = "gregor topic alter single -r 3 --execute";
    let interrupt = || {
        let mut command = shell(&nodes, &format!("exec {grow} --throttle 1 2>&1"));
        let _growing = Process(command.stdout(Stdio::null()).spawn().unwrap());
        shows(&nodes, "topic list", "single 1 3 1 0");
        shows(&nodes, "config describe --topic single", "min.insync.replicas 1");
    };

    interrupt();
    ok(&nodes, "gregor reassignment cancel");
    shows(&nodes, "config describe --topic single", "min.insync.replicas 2");
    shows(&nodes, "topic list", "single 1 1 0 0");

    interrupt();
    ok(&nodes, "gregor reassignment throttle none");
    wait_for(&nodes, "gregor doctor; test $? = 3", "has left topic single with min.insync.replicas=1 instead of 2");
    ok(&nodes, grow);
    shows(&nodes, "config describe --topic single", "min.insync.replicas 2");

    ok(&nodes, "gregor config set min.insync.replicas=1 --topic single");
    shows(&nodes, "config describe --topic single", "min.insync.replicas 1");
    assert!(ok(&nodes, grow).contains("topic single keeps min.insync.replicas=1"));
    shows(&nodes, "config describe --topic single", "min.insync.replicas 1");
}

#[test]
fn reassignment_is_listed_cancelled_and_throttled_while_its_command_waits() {
    let nodes = cluster_with_orders("reassign");
    let reassign = "exec gregor topic reassign orders -p 0 --execute --to";
    for (to, error) in [("3", "has 2 replicas"), ("3,3", "different brokers"), ("3,9", "there is no broker 9")] {
        assert_fails_with(&nodes, &format!("{reassign} {to}"), error);
    }
    for (intervention, last_line, partition) in [
        ("cancel orders:0", "gregor: the reassignment of orders-0 was cancelled", " 1,2 1,2"),
        ("throttle 1GB", "the replicas of orders-0 are 3,1", "orders 0 3 "),
    ] {
        let mut command = shell(&nodes, &format!("{reassign} 3,1 --throttle 1 2>&1"));
        let mut moving = Process(command.stdout(Stdio::piped()).spawn().unwrap());
        shows(&nodes, "reassignment list", "orders 0 1,2 3,1 3 ");
        assert_fails_with(&nodes, "gregor topic alter orders -r 1 --execute", "is being reassigned");
        assert_fails_with(&nodes, "gregor reassignment cancel order", "order is not being reassigned");
        ok(&nodes, &format!("gregor reassignment {intervention}"));
        assert_eq!(lines_of(moving.0.stdout.take().unwrap()).last().unwrap(), last_line);
        shows(&nodes, "topic describe orders", partition);
        wait_until_unthrottled(&nodes);
    }
}

fn wait_until_unthrottled(nodes: &TestCluster) {
    wait_for(
        nodes,
        "! (gregor config describe --topic orders; gregor config describe --broker 3) | grep throttled",
        "",
    );
}

#[test]
fn kafka_reassign_partitions_generates_executes_cancels_and_verifies() {
    let nodes = cluster_with_orders("reassign-tool");
    let tool = "bin/kafka-reassign-partitions.sh --bootstrap-server $SERVER";
    let with_plan = |options: &str| format!("{tool} --reassignment-json-file plan {options}");
    ok(&nodes, r#"echo '{"topics":[{"topic":"orders"}]}' > topics"#);
    ok(&nodes, &format!("{tool} --generate --topics-to-move-json-file topics --broker-list 1,3 | tail -1 > plan"));
    assert!(
        ok(&nodes, &with_plan("--execute --throttle 1")).ends_with("started partition reassignment for orders-0\n")
    );
    assert!(ok(&nodes, &format!("{tool} --list")).ends_with("orders-0: replicas: 1,3,2. adding: 3. removing: 2.\n"));
    assert!(ok(&nodes, &with_plan("--verify")).ends_with("orders-0 is still in progress.\n\n"));
    assert_fails_with(&nodes, &with_plan("--execute"), "Use --additional");
    assert_fails_with(&nodes, "gregor reassignment throttle 1GB", "has a rate from another tool");
    ok(&nodes, &with_plan("--cancel"));
    wait_until_unthrottled(&nodes);
    wait_for(&nodes, &with_plan("--verify"), "replica set is 1,2 rather than 1,3");
    ok(&nodes, &with_plan("--execute --throttle 1000000000"));
    wait_for(&nodes, &with_plan("--verify"), "orders-0 is completed.");
    wait_until_unthrottled(&nodes);
}

#[test]
fn user_logs_in_with_latest_password_and_has_quotas() {
    let nodes = TestCluster::start_with("users", 1, &["--sasl", "scram"]);
    ok(&nodes, "gregor profile set local --bootstrap $SERVER --command-config security/client.properties");
    let login = |password: &str| {
        let edit = format!(r#"s/username=.*/username="bob" password="{password}";/"#);
        format!("sed '{edit}' security/client.properties > bob; gregor topic list --command-config bob || echo refused")
    };
    let created = ok(&nodes, "gregor user create bob");
    let first = created.trim().rsplit(' ').next().unwrap();
    wait_for(&nodes, &login(first), "TOPIC");
    wait_for(&nodes, "gregor user list | grep -c bob", "2");
    assert_fails_with(&nodes, "gregor user create bob", "user bob exists");
    assert_fails_with(&nodes, "gregor user delete alicf", "did you mean alice?");
    for input in ["/dev/null", "/dev/zero"] {
        assert_fails_with(&nodes, &format!("gregor user set-password bob --password-stdin < {input}"), "one line");
    }
    assert!(!ok(&nodes, "echo 'a, [b]' | gregor user set-password bob --password-stdin").contains("[b]"));
    wait_for(&nodes, &login("a, [b]"), "TOPIC");
    wait_for(&nodes, &login(first), "refused");
    ok(&nodes, "gregor user delete User:bob");
    wait_for(&nodes, &login("a, [b]"), "refused");

    ok(&nodes, "gregor quota set producer_byte_rate=1MiB request_percentage=0.5 --user bob --client-defaults");
    ok(&nodes, "gregor quota set connection_creation_rate=5 --ip 10.0.0.7");
    assert_fails_with(&nodes, "gregor quota set producer_byte_rate=1MB --ip-defaults", "with --user or --client");
    let list = "gregor quota list | tr -s ' '";
    wait_for(&nodes, list, "request_percentage 0.5");
    assert_fails_with(
        &nodes,
        "gregor quota delete request_percentage --user bob",
        "user bob has no request_percentage",
    );
    ok(&nodes, "gregor quota delete request_percentage --user bob --client-defaults");
    wait_for(&nodes, list, "bob <default> - producer_byte_rate 1048576\n- - 10.0.0.7 connection_creation_rate 5\n");
}
