//! The commands for transactions: producing, consuming, inspecting and aborting.

use super::{
    TestCluster,
    flood::send_request,
    http_get,
    process::{Process, connect, lines_of},
    run_tool, write_lines,
};
use protocol::{
    compression::Compression,
    ids::{ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::{
        ProduceRequest, TransactionalId,
        produce_request::{PartitionProduceData, TopicProduceData},
        topic_name,
    },
    record_batch::BatchBuilder,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    io::{Read, Write},
    process::Stdio,
    time::Duration,
};

/// Starts a producer with the transactional id `billing`, and waits until its input is written.
fn start_producer(nodes: &TestCluster, options: &str, input: &str) -> Process {
    let mut command = nodes.gregor(&["produce", "orders", "--verbose", "--transactional-id", "billing"]);
    command.args(options.split_whitespace()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut producer = Process(command.spawn().expect("the binary runs"));
    producer.0.stdin.as_mut().expect("stdin is piped").write_all(input.as_bytes()).expect("the input is written");
    let offsets = lines_of(producer.0.stdout.take().expect("stdout is piped"));
    assert_eq!(offsets.take(input.lines().count()).count(), input.lines().count());
    producer
}

/// Waits until a producer closes its standard error, and returns the text.
fn errors_of(mut producer: Process) -> String {
    let mut errors = String::new();
    producer.0.stderr.take().expect("stderr is piped").read_to_string(&mut errors).expect("stderr is read");
    let errors = super::without_waiting(errors.as_bytes());
    assert_eq!(producer.0.wait().expect("the process exits").success(), errors.is_empty(), "{errors}");
    errors
}

fn end_input(mut producer: Process) -> String {
    drop(producer.0.stdin.take());
    errors_of(producer)
}

fn stderr_of(nodes: &TestCluster, line: &str) -> String {
    let out = nodes.gregor(&line.split(' ').collect::<Vec<_>>()).output().expect("the binary runs");
    super::without_waiting(&out.stderr)
}

/// Runs `kafka-transactions.sh`, and returns its output with single spaces between the words.
fn script(nodes: &TestCluster, line: &str) -> String {
    let (output, ok) = run_tool(nodes, "kafka-transactions.sh", &line.split(' ').collect::<Vec<_>>(), "");
    assert!(ok, "{line}: {output}");
    output.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Polls for up to ten seconds.
fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let attempt = |_| {
        let is_done = holds();
        if !is_done {
            std::thread::sleep(Duration::from_millis(100));
        }
        is_done
    };
    assert!((0..100).any(attempt), "{what}");
}

fn assert_committed(nodes: &TestCluster, expected: &str) {
    eventually(expected, || nodes.ok("consume orders --from-beginning --exit") == expected);
}

#[test]
fn commands_commit_inspect_and_abort_transactions() {
    let nodes = TestCluster::start("transactions", 1);
    nodes.ok(&format!("install-tools {}", nodes.folder.join("bin").display()));
    nodes.ok("topic create orders -p 1");
    assert_eq!(end_input(start_producer(&nodes, "--transaction-records 2", "a\nb\nc\n")), "");
    assert_eq!(end_input(start_producer(&nodes, "--abort", "aborted\n")), "");
    assert_committed(&nodes, "a\nb\nc\n");
    assert_eq!(nodes.ok("consume orders --from-beginning --exit --isolation read_uncommitted"), "a\nb\nc\naborted\n");
    let refused = stderr_of(&nodes, "consume orders --share-group workers");
    assert!(refused.contains("`gregor config set share.isolation.level=read_committed --group workers`"), "{refused}");
    assert_open_transaction_is_reported_and_aborted(&nodes);

    let interrupted = start_producer(&nodes, "--transaction-records 2", "e\nf\ninterrupted\n");
    kill_process(Pid::from_child(&interrupted.0), Signal::INT).expect("the signal is sent");
    let errors = errors_of(interrupted);
    assert!(errors.contains("interrupted: the transaction is aborted; lines 1 to 2 are committed"), "{errors}");
    let errors = errors_of(start_producer(&nodes, "--transaction-timeout 1s", "slow\n"));
    assert!(errors.contains("raise --transaction-timeout"), "{errors}");
    assert_committed(&nodes, "a\nb\nc\nd\ne\nf\n");
    assert_hanging_transaction_is_found_and_aborted(&nodes);

    let mut dump = nodes.gregor(&["log", "dump", "--transaction-log-decoder"]);
    for entry in std::fs::read_dir(nodes.folder.join("node-1/data")).expect("the log directory is readable").flatten() {
        if entry.file_name().to_string_lossy().starts_with("__transaction_state-") {
            dump.arg(entry.path().join("00000000000000000000.log"));
        }
    }
    let dumped = String::from_utf8_lossy(&dump.output().expect("the binary runs").stdout).into_owned();
    let key = r#"key: {"type":"0","data":{"transactionalId":"billing"}} payload: {"version":"1","data":{"producerId":"#;
    let ongoing = r#""transactionStatus":1,"transactionPartitions":[{"topic":"orders","partitionIds":[0]}]"#;
    assert!(dumped.contains(key) && dumped.contains(ongoing), "{dumped}");
}

#[test]
fn hostile_id_stays_text_in_sentences_commands_and_logs() {
    let nodes = TestCluster::start("hostile", 1);
    nodes.ok("topic create orders -p 1");
    let id = "-a $(echo b) `c` 'd'\u{1b}[31m\nforged";
    let mut command = nodes.gregor(&["produce", "orders", "--verbose", &format!("--transactional-id={id}")]);
    let mut producer = Process(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the binary runs"));
    producer.0.stdin.as_mut().expect("stdin is piped").write_all(b"open\n").expect("the input is written");
    assert!(lines_of(producer.0.stdout.take().expect("stdout is piped")).next().is_some());
    let escaped = r"'d'\u{1b}[31m\nforged";
    eventually(escaped, || stderr_of(&nodes, "topic describe orders").contains(escaped));

    let refusal = stderr_of(&nodes, "transaction abort --topic orders --partition 0 --start-offset 0");
    assert!(refusal.lines().count() == 1 && !refusal.contains('\u{1b}'), "{refusal}");
    let (_, advice) = refusal.split_once("run `gregor ").expect("the refusal has a command");
    let (arguments, _) = advice.split_once('`').expect("the command ends");
    let mut shell = std::process::Command::new("bash");
    shell.args(["-c", &format!("\"$0\" {arguments}"), env!("CARGO_BIN_EXE_gregor")]);
    let aborted = shell.env("GREGOR_BOOTSTRAP", nodes.address().to_string()).output().expect("the shell runs");
    assert!(aborted.status.success() && String::from_utf8_lossy(&aborted.stdout).contains(escaped), "{aborted:?}");

    let (log, _) = nodes.log_and_peak_rss();
    assert!(!log.contains('\u{1b}') && !log.contains("\nforged"), "{log}");
}

/// The log holds four records and three markers, so the transaction starts at offset 7.
fn assert_open_transaction_is_reported_and_aborted(nodes: &TestCluster) {
    let producer = start_producer(nodes, "", "open\n");
    assert_eq!(write_lines(nodes, "d\n"), "");
    assert_committed(nodes, "a\nb\nc\n");
    let start_at = |offset: i64| stderr_of(nodes, &format!("consume orders --from-offset {offset} --exit"));
    let held_back = "gregor: an open transaction holds back the records of orders-0 from offset 7 on: ";
    assert!(start_at(8).starts_with(held_back));
    for options in [&[][..], &["--group", "audit"]] {
        let mut follower = nodes.gregor(&["consume", "orders"]);
        let mut follower = Process(follower.args(options).stderr(Stdio::piped()).spawn().expect("the binary runs"));
        assert!(lines_of(follower.0.stderr.take().expect("stderr is piped")).any(|line| line.starts_with(held_back)));
    }
    assert_console_shows_only_committed_records(nodes);
    assert!(start_at(99).ends_with("starting at offset 9\n"));
    assert!(nodes.ok("transaction list --state ongoing --pattern bill.*").contains("billing"));
    assert_eq!(nodes.ok("transaction list --state empty -o json"), "[]\n");
    assert!(nodes.ok("transaction describe billing").ends_with("  orders:0\n"));
    assert!(script(nodes, "describe --transactional-id billing").contains(" Ongoing 60000 "));
    assert!(script(nodes, "describe-producers --topic orders --partition 0").contains(" 7 "));
    assert!(script(nodes, "list").ends_with(" Ongoing"));
    assert_eq!(nodes.ok("transaction find-hanging -o json"), "[]\n");
    let hint = "orders-0: read_committed consumers wait at offset 7 for transactional id billing";
    eventually(hint, || stderr_of(nodes, "topic describe orders").contains(hint));
    let metrics = http_get(nodes.base_port + 552, "/metrics");
    assert!(metrics.contains("laststableoffsetlag{topic=\"orders\",partition=\"0\"} 2\n"), "{metrics}");
    assert!(metrics.contains("gregor_transactions{state=\"Ongoing\"} 1\n"), "{metrics}");
    let refused = stderr_of(nodes, "transaction abort --topic orders --partition 0 --start-offset 7");
    assert!(refused.contains("run `gregor transaction abort billing`"), "{refused}");
    nodes.ok("transaction abort billing");
    assert_ne!(end_input(producer), "");
    assert_committed(nodes, "a\nb\nc\nd\n");
    assert_eq!(stderr_of(nodes, "topic describe orders"), "");
    assert!(stderr_of(nodes, "transaction abort billing").contains("has no transaction to abort"));
    assert!(stderr_of(nodes, "transaction describe other").contains("transactional id other does not exist"));
    assert_eq!(script(nodes, "forceTerminateTransaction --transactionalId billing"), "");
}

fn assert_console_shows_only_committed_records(nodes: &TestCluster) {
    let mut console = nodes.gregor(&["console", "--port", "0"]);
    let mut console = Process(console.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the binary runs"));
    let url = lines_of(console.0.stdout.take().expect("stdout is piped")).next().expect("the console prints its URL");
    let port = url.trim_end_matches('/').rsplit(':').next().and_then(|port| port.parse().ok()).expect("it has a port");
    let export = |options: &str| http_get(port, &format!("/messages/export?topic=orders{options}"));
    let values = |export: &str| -> Vec<String> {
        let records = export.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        records.filter_map(|record| record["value"].as_str().map(str::to_owned)).collect()
    };

    eventually("the console exports the committed records", || values(&export("")) == ["a", "b", "c"]);
    assert!(export("").contains("records-before-open-transaction.jsonl"));
    assert_eq!(values(&export("&uncommitted=on")), ["a", "b", "c", "aborted", "open", "d"]);
    let search = http_get(port, "/messages/stream?topic=orders&text=aborted");
    assert!(search.contains("Found 0 in 3 records"), "{search}");
    assert!(search.contains("An open transaction holds back the records of orders-0 from offset 7 on."), "{search}");
}

fn assert_hanging_transaction_is_found_and_aborted(nodes: &TestCluster) {
    nodes.ok("config set transaction.partition.verification.enable=false --brokers-default");
    let mut batch = BatchBuilder::new(Compression::None).transactional();
    batch.push(WallMillis(1), None, Some(b"hanging"), &[]);
    let batch = batch.finish(ProducerId(999_999), ProducerEpoch(0), Sequence(0));
    let partition = PartitionProduceData::default().with_records(Some(batch));
    let request = ProduceRequest::default()
        .with_transactional_id(Some(TransactionalId("unknown".into())))
        .with_acks(-1)
        .with_timeout_ms(10_000)
        .with_topic_data(vec![
            TopicProduceData::default().with_name(topic_name("orders")).with_partition_data(vec![partition]),
        ]);
    let mut offset = -1;
    eventually("the leader accepts an unverified batch", || {
        let response = send_request(&mut connect(nodes.base_port), "test", 9, &request).expect("the node responds");
        offset = response.responses[0].partition_responses[0].base_offset;
        offset >= 0
    });
    assert_eq!(write_lines(nodes, "g\n"), "");
    assert_committed(nodes, "a\nb\nc\nd\ne\nf\n");
    assert!(script(nodes, "find-hanging --broker-id 1").contains(&format!("orders 0 999999 0 -1 {offset} 1 ")));
    assert!(nodes.ok("transaction find-hanging").contains("999999"));
    let abort = format!("transaction abort --topic orders --partition 0 --start-offset {offset}");
    assert!(stderr_of(nodes, "topic describe orders").contains(&abort));
    nodes.ok(&abort);
    assert_committed(nodes, "a\nb\nc\nd\ne\nf\ng\n");
}
