//! Consumer group administration on a real cluster, with `gregor group` and `kafka-consumer-groups`.

use super::{TestCluster, http_get, run_tool, without_waiting};
use serde_json::{Value, json};
use std::{
    io::Write,
    process::{Child, Output, Stdio},
};

/// The maximum number of polls for a group's state or offsets. Each poll runs a process.
const POLLS_MAX: usize = 1_000;

impl TestCluster {
    /// Runs a command, asserts that it succeeds, and returns its stdout.
    pub fn ok(&self, line: &str) -> String {
        let out = self.gregor(&words(line)).output().expect("the binary runs");
        assert!(out.status.success(), "{line}: {}", combined_output(&out));
        String::from_utf8_lossy(&out.stdout).into_owned()
    }

    /// Runs a command with `-o json` and parses its output.
    pub fn json(&self, line: &str) -> Value {
        let output = self.ok(&format!("{line} -o json"));
        serde_json::from_str(&output).unwrap_or_else(|error| panic!("{error}: {output}"))
    }

    /// Runs a command, asserts that it fails with one line on stderr, and returns that line.
    pub fn error_line(&self, line: &str) -> String {
        let out = self.gregor(&words(line)).output().expect("the binary runs");
        let output = without_waiting(&out.stderr);
        assert!(!out.status.success() && output.trim_end().lines().count() == 1, "{line}: {}", combined_output(&out));
        output
    }

    /// Runs `gregor produce` with `lines` as its input.
    pub fn produce(&self, line: &str, lines: &str) {
        let mut command = self.gregor(&words(&format!("produce {line}")));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("the binary runs");
        child.stdin.take().expect("stdin is piped").write_all(lines.as_bytes()).expect("the input is written");
        assert!(child.wait().expect("the producer exits").success());
    }

    /// Returns the group's committed offsets, in partition order.
    pub fn committed(&self, group: &str) -> Vec<Value> {
        let rows = self.json(&format!("group describe {group}"));
        rows.as_array().expect("the output is a list").iter().map(|row| row["current_offset"].clone()).collect()
    }

    /// Resets the group's offsets, asserts that the reported offsets are committed, and returns them.
    fn reset(&self, group: &str, target: &str) -> Value {
        let rows = self.json(&format!("group reset-offsets {group} {target} --execute"));
        let new: Vec<Value> =
            rows.as_array().expect("the output is a list").iter().map(|row| row["new_offset"].clone()).collect();
        assert_eq!(self.committed(group), new, "{target}");
        json!(new)
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn combined_output(out: &Output) -> String {
    String::from_utf8_lossy(&[&out.stdout[..], &out.stderr[..]].concat()).into_owned()
}

/// A `gregor consume` process in a group, killed on drop.
pub struct Member(Child);

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Member {
    fn join(nodes: &TestCluster, topic: &str, group: &str) -> Self {
        Self::join_with(nodes, topic, "--group", group)
    }

    /// Joins an existing group, which `option` selects, and waits until it is stable.
    pub fn join_with(nodes: &TestCluster, topic: &str, option: &str, group: &str) -> Self {
        let mut command = nodes.gregor(&["consume", topic, option, group]);
        let member = Self(command.stdout(Stdio::null()).spawn().expect("the binary runs"));
        let state = || nodes.json(&format!("group describe {group} --overview"))[0]["state"].clone();
        assert!((0..POLLS_MAX).any(|_| state() == "Stable"), "no member joined {group}");
        member
    }

    /// Sends SIGTERM so that the member leaves its group, and waits until it exits.
    pub fn leave(mut self) {
        self.signal("-TERM");
        self.0.wait().expect("the consumer exits");
    }

    fn signal(&self, signal: &str) {
        let pid = self.0.id().to_string();
        assert!(std::process::Command::new("kill").args([signal, &pid]).status().expect("kill runs").success());
    }
}

#[test]
fn group_commands_list_describe_reset_and_delete_group() {
    let nodes = TestCluster::start("groups", 3);
    nodes.ok("topic create orders -p 1 -r 3");
    nodes.produce("orders", "a\nb\nc\nd\ne\n");
    assert_eq!(nodes.json("group list"), json!([]));
    assert!(nodes.error_line("group describe billing").contains("group billing does not exist"));

    // The member consumes two of the five records and leaves.
    nodes.ok("consume orders --group billing --from-beginning -n 2");
    let rows = nodes.json("group describe billing");
    let row = &rows[0];
    let age = row["lag_seconds"].as_f64().expect("the age of the third record");
    assert!((0.0..600.0).contains(&age), "{rows}");
    let mut expected = json!([{
        "group": "billing", "topic": "orders", "partition": 0, "current_offset": 2, "log_end_offset": 5, "lag": 3,
        "lag_seconds": null, "consumer_id": null, "host": null, "client_id": null,
    }]);
    expected[0]["lag_seconds"] = row["lag_seconds"].clone();
    assert_eq!(rows, expected);
    let listed =
        json!([{"group": "billing", "type": "Classic", "protocol_type": "consumer", "state": "Empty", "lag": 3}]);
    assert_eq!(nodes.json("group list"), listed);
    assert_eq!(nodes.json("group list --state empty --type classic"), listed);
    assert_eq!(nodes.json("group list --state stable"), json!([]));
    assert_eq!(nodes.json("group list --type consumer"), json!([]));

    // A group that has caught up has no time lag, regardless of the age of the records.
    nodes.reset("billing", "--topic orders --to-latest");
    let caught_up = nodes.json("group describe billing");
    assert_eq!((&caught_up[0]["lag"], &caught_up[0]["lag_seconds"]), (&json!(0), &json!(0)));

    let member = Member::join(&nodes, "orders", "billing");
    let described = nodes.json("group describe billing --members");
    let assignment = json!({"orders": [0]});
    assert_eq!((&described[0]["assignment"], &described[0]["partitions"]), (&assignment, &json!(1)));
    assert_eq!(nodes.json("group describe billing")[0]["host"], "127.0.0.1");
    for rejected in ["reset-offsets billing --topic orders --to-earliest --execute", "delete billing"] {
        let output = nodes.error_line(&format!("group {rejected}"));
        assert!(output.contains("group billing") && output.contains("members"), "{output}");
    }
    let output = nodes.error_line("group delete-offsets billing --topic orders");
    assert!(output.contains("group billing is subscribed to the topic"), "{output}");
    assert_eq!(nodes.committed("billing"), [json!(5)]);
    member.leave();

    let output = nodes.ok("group delete-offsets billing --topic orders");
    assert_eq!(output, "deleted the offset of group billing for orders-0\n");
    nodes.reset("billing", "--topic orders --to-earliest");
    assert_eq!(nodes.ok("group delete billing"), "deleted group billing\n");
    assert!(nodes.error_line("group delete billing").contains("group billing does not exist"));
    assert_eq!(nodes.json("group list"), json!([]));
}

#[test]
fn consume_commits_start_position_when_partition_has_no_new_records() {
    let nodes = TestCluster::start("idle-commit", 1);
    nodes.ok("topic create orders -p 1");
    nodes.produce("orders", "before\n");
    // Create the group with a committed offset for another topic only.
    nodes.ok("topic create other -p 1");
    nodes.reset("billing", "--topic other --to-latest");
    let member = Member::join(&nodes, "orders", "billing");
    assert!((0..POLLS_MAX).any(|_| nodes.committed("billing").contains(&json!(1))), "the member did not commit");
    member.leave();
    nodes.produce("orders", "between\n");
    assert_eq!(nodes.ok("consume orders --group billing -n 1"), "between\n");
}

#[test]
fn topic_elect_reports_partitions_that_need_no_election() {
    let nodes = TestCluster::start("elect", 1);
    nodes.ok("topic create orders -p 2");
    nodes.produce("orders", "first\n");
    let row = |partition: i32| json!({"topic": "orders", "partition": partition, "result": "no election needed"});
    assert_eq!(nodes.json("topic elect orders"), json!([row(0), row(1)]));
    assert_eq!(nodes.json("topic elect orders --partition 1 --unclean"), json!([row(1)]));
    assert!(nodes.error_line("topic elect orders --partition 2").contains("topic orders has no partition 2"));
}

#[test]
fn reset_offsets_supports_every_target_and_clamps_to_log_range() {
    let nodes = TestCluster::start("resets", 1);
    nodes.ok("topic create orders -p 2");
    // The keys are spread over both partitions.
    let lines: String = (0..40).map(|number| format!("k{number}:v\n")).collect();
    nodes.produce("orders --key-separator :", &lines);
    nodes.ok("topic delete-records orders -p 0 --before-offset 3");

    let planned = nodes.json("group reset-offsets g --topic orders --to-latest");
    let ends: Vec<i64> = (0..2).map(|at| planned[at]["new_offset"].as_i64().expect("the offset is a number")).collect();
    assert!(ends[0] > 5 && ends[1] > 5 && ends[0] + ends[1] == 40, "{planned}");
    assert!(nodes.error_line("group describe g").contains("group g does not exist"), "a dry run changes nothing");

    // A partition without a commit lags by what its log still has.
    nodes.ok("group reset-offsets g --topic orders:1 --to-latest --execute");
    let lags = nodes.json("group describe g");
    assert_eq!(json!([lags[0]["current_offset"], lags[0]["lag"], lags[1]["lag"]]), json!([null, ends[0] - 3, 0]));

    assert_eq!(nodes.reset("g", "--topic orders --to-latest"), json!(ends));
    assert_eq!(nodes.reset("g", "--all-topics --to-time 5h"), json!([3, 0]));
    assert_eq!(nodes.reset("g", "--all-topics --to-earliest"), json!([3, 0]));
    assert_eq!(nodes.reset("g", "--all-topics --shift-by 2"), json!([5, 2]));
    assert_eq!(nodes.reset("g", "--all-topics --to-offset 4"), json!([4, 4]));
    assert_eq!(nodes.reset("g", "--all-topics --to-current"), json!([4, 4]));
    assert_eq!(nodes.reset("g", "--all-topics --by-duration P1D"), json!([3, 0]));
    assert_eq!(nodes.reset("g", "--all-topics --to-datetime 2000-01-01T00:00:00.000"), json!([3, 0]));
    // An offset out of range is clamped, and the remark reports it.
    let far = nodes.json("group reset-offsets g --all-topics --to-offset 1000 --execute");
    assert_eq!((&far[0]["new_offset"], &far[1]["new_offset"]), (&json!(ends[0]), &json!(ends[1])));
    assert_eq!(far[0]["remark"], "1000 is above the log end offset");
    let low = nodes.json("group reset-offsets g --topic orders:0 --to-offset 1");
    assert_eq!((&low[0]["new_offset"], &low[0]["remark"]), (&json!(3), &json!("1 is below the log start offset")));
    let late = nodes.json("group reset-offsets g --topic orders:1 --to-time 2100-01-01T00:00:00.000");
    assert_eq!(late[0]["new_offset"], json!(ends[1]));
    let remark = late[0]["remark"].as_str().expect("the remark is a string");
    assert!(remark.contains("no record at or after that time"), "{late}");
    let file = nodes.folder.join("offsets.csv");
    std::fs::write(&file, "orders,0,6\n\"orders\",1,1\n").expect("the file is written");
    assert_eq!(nodes.reset("g", &format!("--from-file {}", file.display())), json!([6, 1]));
    assert_eq!(nodes.reset("g", "--all-topics --shift-by -2"), json!([4, 0]));

    for (arguments, expected) in [
        ("g --to-earliest", "specify --topic TOPIC[:PARTITION,..] or --all-topics"),
        ("g --topic none --to-earliest", "topic none does not exist"),
        ("g --topic orders:0,9 --to-earliest", "unknown partitions: orders-9"),
        ("h --all-topics --to-earliest", "group h has no committed offsets: select topics with --topic"),
        ("h --topic orders --shift-by 1", "specify an offset with --to-offset"),
    ] {
        let error_line = nodes.error_line(&format!("group reset-offsets {arguments}"));
        assert!(error_line.contains(expected), "{arguments}: {error_line}");
    }
    let table = nodes.ok("group describe g");
    let heading: Vec<&str> = table.lines().next().expect("the table has a heading").split_whitespace().collect();
    assert_eq!(heading[3..7], ["CURRENT-OFFSET", "LOG-END-OFFSET", "LAG", "LAG-SECONDS"]);
}

/// Waits until the rebalances of the group `billing` meet a condition, and returns them.
fn await_rebalances(nodes: &TestCluster, condition: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    let mut rebalances = Vec::new();
    for _ in 0..POLLS_MAX {
        let groups = nodes.json("group describe billing --rebalances");
        rebalances = groups[0]["rebalances"].as_array().expect("the rebalances are a list").clone();
        if condition(&rebalances) {
            return rebalances;
        }
    }
    panic!("the rebalances remain {rebalances:?}");
}

#[test]
fn group_describe_says_why_group_rebalanced_and_whom_it_waits_for() {
    let nodes = TestCluster::start("rebalances", 1);
    nodes.ok("topic create orders -p 4");
    for protocol in ["classic", "consumer"] {
        let consume = format!("consume orders --group billing --protocol {protocol}");
        let join = || Member(nodes.gregor(&words(&consume)).stdout(Stdio::null()).spawn().expect("the binary runs"));
        let has_ended = |count| move |all: &[Value]| all.len() == count && all[0]["in_progress"] == false;
        nodes.ok("group reset-offsets billing --topic orders --to-earliest --execute");
        assert!(nodes.ok("group describe billing").contains("Group billing has not rebalanced since"));

        let first = join();
        let alone = await_rebalances(&nodes, has_ended(1)).remove(0);
        assert_eq!((&alone["reason"], &alone["moved"]), (&json!("member-joined"), &json!(4)), "{alone}");
        let first_id = &alone["caused_by"];
        assert_eq!(&nodes.json("group describe billing --members")[0]["consumer_id"], first_id);

        // The paused member holds up the rebalance that the second one starts.
        first.signal("-STOP");
        let second = join();
        // Within the assignment interval, a consumer group also waits for the next heartbeat of the second member.
        let waits_for_first = |all: &[Value]| all.len() == 2 && all[0]["waited_for"] == json!([first_id]);
        let current = await_rebalances(&nodes, waits_for_first).remove(0);
        assert_eq!(current["in_progress"], true, "{current}");
        let table = nodes.ok("group describe billing");
        assert!(
            table.contains("CURRENT-OFFSET") && table.contains("so far") && table.contains("the group waits for"),
            "{table}"
        );

        first.signal("-CONT");
        await_rebalances(&nodes, |all| all[0]["in_progress"] == false && all[0]["moved"] == 2);
        first.leave();
        let has_left = |all: &[Value]| all[0]["reason"] == "member-left" && all[0]["in_progress"] == false;
        let left = await_rebalances(&nodes, has_left).remove(0);
        assert_eq!((&left["caused_by"], &left["moved"]), (first_id, &json!(2)), "{left}");
        second.leave();
        nodes.ok("group delete billing");
    }

    let metrics = http_get(nodes.base_port + 552, "/metrics");
    for (reason, count) in [("member-joined", 4), ("member-left", 4), ("session-expired", 0)] {
        assert!(
            metrics.contains(&format!("gregor_group_rebalances_total{{reason=\"{reason}\"}} {count}\n")),
            "{metrics}"
        );
    }
}

#[test]
fn kafka_consumer_groups_manages_groups_with_kafka_output() {
    let nodes = TestCluster::start("group-script", 1);
    let bin = nodes.folder.join("bin");
    nodes.ok(&format!("install-tools {}", bin.display()));
    let run = |line: &str| run_tool(&nodes, "kafka-consumer-groups.sh", &words(line), "");
    nodes.ok("topic create orders -p 1");
    nodes.produce("orders", "a\nb\nc\n");
    nodes.ok("consume orders --group billing --from-beginning -n 2");
    assert_eq!(run("--list"), ("billing\n".to_owned(), true));
    let (listed, _) = run("--list --state --type classic");
    let rows: Vec<Vec<&str>> = listed.lines().map(words).collect();
    assert_eq!(rows, [["GROUP", "TYPE", "STATE"], ["billing", "Classic", "Empty"]]);
    assert!(!run("--list --state happy").1);
    let (described, ok) = run("--describe --group billing");
    let rows: Vec<Vec<&str>> = described.lines().map(words).filter(|row| row.len() > 7).collect();
    assert!(ok && described.contains("Consumer group 'billing' has no active members."), "{described}");
    assert_eq!(
        rows,
        [
            words("GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG CONSUMER-ID HOST CLIENT-ID"),
            words("billing orders 0 2 3 1 - - -")
        ]
    );
    let (states, _) = run("--describe --all-groups --state");
    assert!(states.contains(&format!("localhost:{}  (1)", nodes.base_port)), "{states}");
    let (unknown, ok) = run("--describe --group none");
    assert!(!ok && unknown.contains("Group none not found."), "{unknown}");

    let (dry, ok) = run("--reset-offsets --group billing --topic orders --to-offset 9");
    assert!(ok && dry.contains("WARN: No action will be performed as the --execute option is missing."), "{dry}");
    assert!(dry.contains("New offset (9) is higher than latest offset for topic partition orders-0."), "{dry}");
    assert_eq!(nodes.committed("billing"), [json!(2)]);
    let export = "--reset-offsets --group billing --all-topics --to-earliest --dry-run --export";
    assert_eq!(run(export), ("orders,0,0\n\n".to_owned(), true));
    let (done, ok) = run("--reset-offsets --group billing --all-topics --to-earliest --execute");
    let rows: Vec<Vec<&str>> = done.lines().map(words).filter(|row| !row.is_empty()).collect();
    assert!(ok, "{done}");
    assert_eq!(rows, [["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], ["billing", "orders", "0", "0"]]);
    assert_eq!(nodes.committed("billing"), [json!(0)]);

    let member = Member::join(&nodes, "orders", "billing");
    let (members, _) = run("--describe --group billing --members --verbose");
    assert!(members.contains(" orders:0 "), "{members}");
    let (rejected, ok) = run("--reset-offsets --group billing --all-topics --to-latest --execute");
    assert!(!ok && rejected.contains("inactive, but the current state is Stable."), "{rejected}");
    let (rejected, ok) = run("--delete --group billing");
    assert!(
        !ok && rejected.contains("* Group 'billing' could not be deleted due to: The group is not empty."),
        "{rejected}"
    );
    member.leave();
    let (deleted_offsets, ok) = run("--delete-offsets --group billing --topic orders");
    assert!(
        ok && deleted_offsets.contains("Request succeeded for deleting offsets from group billing."),
        "{deleted_offsets}"
    );
    nodes.reset("billing", "--topic orders --to-latest");

    // A plan applies only to the groups that it lists. A group without a plan does not prevent the reset of the others.
    nodes.reset("audit", "--topic orders --to-latest");
    let file = nodes.folder.join("plan.csv");
    for (plan, billing) in [("orders,0,1\n", 3), ("billing,orders,0,1\n", 1)] {
        std::fs::write(&file, plan).expect("the file is written");
        let (output, ok) = run(&format!("--reset-offsets --all-groups --from-file {} --execute", file.display()));
        assert!(!ok, "{output}");
        assert_eq!([nodes.committed("audit"), nodes.committed("billing")], [[json!(3)], [json!(billing)]], "{output}");
    }
    let deleted = "Deletion of requested consumer groups ('billing') was successful.\n";
    assert_eq!(run("--delete --group billing"), (deleted.to_owned(), true));
}
