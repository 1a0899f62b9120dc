//! Flips one bit in each field of each kind of file on one of three replicas. Each field has its own partition.
//! A flip on the only replica needs an operator.

use super::{TestCluster, flood::send_request, http_get, process::connect, run_tool};
use protocol::{
    messages::{
        DeleteRecordsRequest,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        topic_name,
    },
    record_batch::batches,
};
use serde_json::json;
use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

/// The position of the last byte of each field in a batch's header, and of the first byte of its records.
const BATCH_FIELDS: [usize; 14] = [7, 11, 15, 16, 20, 22, 26, 34, 42, 50, 52, 56, 60, 61];
/// The other files of a log, each with the position of a byte in each of its fields. A negative one counts from the end.
const OTHER_FIELDS: [(&str, &[isize]); 7] = [
    (".index", &[-5, -1]),
    (".timeindex", &[-8, -5, -1]),
    (".txnindex", &[1, 9, 17, 25, 33]),
    (".txnchecksum", &[-5, -1]),
    (".snapshot", &[1, 5, 9, 17, 19, 23, 31, 35, 43, 47, 55]),
    ("leader-epoch-checkpoint", &[0, 2, -4, -2]),
    ("partition.metadata", &[9, 25, -2]),
];
const CHECKPOINTS: [&str; 3] =
    ["log-start-offset-checkpoint", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"];
/// Enough records for every partition to get some in each round.
const RECORDS_PER_ROUND: usize = 1_500;

/// A byte in the directory of a log.
#[derive(Clone, Copy, Debug)]
enum Field {
    /// In the second batch of the first segment, which is closed.
    ClosedSegment(usize),
    LastBatch(usize),
    /// In the first file with this suffix that is not empty, or in the last snapshot.
    Other(&'static str, isize),
}

fn fields() -> Vec<Field> {
    let others = OTHER_FIELDS.iter().flat_map(|(suffix, all)| all.iter().map(|at| Field::Other(suffix, *at)));
    let of_batches = BATCH_FIELDS.into_iter().flat_map(|at| [Field::ClosedSegment(at), Field::LastBatch(at)]);
    of_batches.chain(others).collect()
}

fn files_with(folder: &Path, suffix: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(folder).expect("the log exists").map(|entry| entry.expect("the entry is readable").path());
    let is_selected =
        |path: &PathBuf| path.to_string_lossy().ends_with(suffix) && path.metadata().is_ok_and(|file| file.len() > 0);
    let mut found: Vec<PathBuf> = all.filter(is_selected).collect();
    found.sort();
    assert!(!found.is_empty(), "{} has no {suffix}", folder.display());
    found
}

fn flip(path: &Path, position: impl FnOnce(&[u8]) -> usize) {
    let mut bytes = fs::read(path).expect("the file is readable");
    let at = position(&bytes);
    bytes[at] ^= 1;
    fs::write(path, bytes).expect("the file is written");
}

fn flip_field(folder: &Path, field: Field) {
    let sizes = |bytes: &[u8]| batches(bytes).map(|batch| batch.expect("it is intact").0.size()).collect::<Vec<_>>();
    match field {
        Field::ClosedSegment(at) => flip(&files_with(folder, ".log")[0], |bytes| sizes(bytes)[0] + at),
        Field::LastBatch(at) => {
            let segment = files_with(folder, ".log").pop().expect("there is a segment");
            flip(&segment, |bytes| bytes.len() - sizes(bytes).pop().expect("it has a batch") + at);
        }
        Field::Other(suffix, at) => {
            let all = files_with(folder, suffix);
            let path = if suffix == ".snapshot" { &all[all.len() - 1] } else { &all[0] };
            flip(path, |bytes| at.rem_euclid(bytes.len() as isize) as usize);
        }
    }
}

/// Writes rounds of plain, aborted and committed records. Returns the values that a consumer must read, in order.
fn write_records(nodes: &TestCluster) -> Vec<String> {
    let abort = &["--transactional-id", "a", "--abort"][..];
    let commit = &["--transactional-id", "a"][..];
    let mut expected = Vec::new();
    for (round, options) in [&[][..], abort, commit, &[], abort, &[], commit, &[]].into_iter().enumerate() {
        let values: Vec<String> = (0..RECORDS_PER_ROUND).map(|key| format!("{round}-{key}")).collect();
        let input: String = values.iter().enumerate().map(|(key, value)| format!("{key}:{value}\n")).collect();
        let mut command = nodes.gregor(&["produce", "orders", "--key-separator", ":"]);
        let mut producer = command.args(options).stdin(Stdio::piped()).spawn().expect("the binary runs");
        producer.stdin.take().expect("stdin is piped").write_all(input.as_bytes()).expect("the input is written");
        assert!(producer.wait().expect("the producer exits").success());
        expected.extend(values.into_iter().filter(|_| options != abort));
    }
    expected.sort();
    expected
}

/// Creates the topic `trimmed` with the offsets 20 to 24. Its entry is the last one in each checkpoint file.
fn create_trimmed_topic(nodes: &TestCluster) {
    let arguments = ["--create", "--topic", "trimmed", "--replica-assignment", "1:2:3"];
    assert!(run_tool(nodes, "kafka-topics.sh", &arguments, "").1);
    assert!(run_tool(nodes, "kafka-console-producer.sh", &["--topic", "trimmed"], &"x\n".repeat(25)).1);
    let partition = DeleteRecordsPartition::default().with_offset(20);
    let topic = DeleteRecordsTopic::default().with_name(topic_name("trimmed")).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let response = send_request(&mut connect(nodes.base_port), "test", 1, &request).expect("the node responds");
    assert_eq!(response.topics[0].partitions[0].low_watermark, 20);
}

/// Returns the lines of the partitions that lack a leader or a replica in their ISR.
fn under_replicated(nodes: &TestCluster) -> String {
    let (lines, is_success) = run_tool(nodes, "kafka-topics.sh", &["--describe", "--topic", "orders|trimmed"], "");
    let is_short = |line: &&str| {
        let isr = line.split('\t').find_map(|field| field.strip_prefix("Isr: "));
        !is_success || isr.is_some_and(|isr| isr.split(',').count() < 3)
    };
    lines.lines().filter(is_short).collect::<Vec<_>>().join("\n")
}

/// Starts the nodes, and checks that they serve the records, repair the replica and keep running.
fn assert_recovers(nodes: &TestCluster, expected: &[String], needs_operator: &[usize]) {
    nodes.cluster(&["start"]);
    let await_repairs = || {
        let is_repaired = |_| {
            for partition in needs_operator.iter().map(ToString::to_string) {
                // The election fails until the replicas have reported their logs.
                let mut election = nodes.gregor(&["topic", "elect", "orders", "--unclean", "--partition", &partition]);
                election.output().expect("the binary runs");
            }
            std::thread::sleep(Duration::from_millis(200));
            under_replicated(nodes).is_empty()
        };
        assert!((0..300).any(is_repaired), "{}", under_replicated(nodes));
    };
    await_repairs();
    let read = nodes.ok("consume orders --from-beginning --exit --isolation read_committed");
    let mut read: Vec<&str> = read.lines().collect();
    read.sort_unstable();
    assert!(read == expected, "read {} of {} records", read.len(), expected.len());
    assert!(nodes.ok("consume trimmed --from-beginning --exit").lines().count() >= 5);
    await_repairs();
    for node in 1..=3 {
        let log = fs::read_to_string(nodes.folder.join(format!("node-{node}/server.log"))).expect("the log exists");
        assert!(!log.contains("panicked"), "{log}");
    }
}

fn flip_every_field(name: &str, stop: fn(&TestCluster), is_crash: bool) {
    let nodes = TestCluster::start(name, 3);
    let fields = fields();
    nodes.ok(&format!("install-tools {}", nodes.folder.join("bin").display()));
    let assignment = vec!["1:2:3"; fields.len()].join(",");
    let configs = ["min.insync.replicas=2", "internal.segment.bytes=1500", "index.interval.bytes=1"];
    let mut arguments = vec!["--create", "--topic", "orders", "--replica-assignment", &assignment];
    arguments.extend(configs.into_iter().flat_map(|config| ["--config", config]));
    let (output, is_success) = run_tool(&nodes, "kafka-topics.sh", &arguments, "");
    assert!(is_success, "{output}");
    create_trimmed_topic(&nodes);
    let expected = write_records(&nodes);
    let data = nodes.folder.join("node-1/data");
    // The flush after a log's first roll creates this file.
    let has_epochs = |partition| data.join(format!("orders-{partition}/leader-epoch-checkpoint")).exists();
    let are_flushed = |_| {
        std::thread::sleep(Duration::from_millis(200));
        (0..fields.len()).all(has_epochs)
    };
    assert!((0..300).any(are_flushed));

    stop(&nodes);
    for (partition, field) in fields.iter().enumerate() {
        flip_field(&data.join(format!("orders-{partition}")), *field);
    }
    // After a crash of all replicas, a log that cannot be opened may be the most complete one.
    let is_unopened = |at: &usize| is_crash && matches!(fields[*at], Field::Other("partition.metadata", _));
    assert_recovers(&nodes, &expected, &(0..fields.len()).filter(is_unopened).collect::<Vec<_>>());

    // A clean stop writes the checkpoints, which a start then replaces only after a while.
    assert!(nodes.cluster(&["stop"]).status.success());
    if is_crash {
        assert_recovers(&nodes, &expected, &[]);
        stop(&nodes);
    }
    for name in CHECKPOINTS {
        // The tens of the last offset: 20 becomes 30, which is after the end of the log.
        flip(&data.join(name), |bytes| bytes.iter().rposition(|byte| *byte == b'#').expect("it has a checksum") - 3);
    }
    assert_recovers(&nodes, &expected, &[]);
}

#[test]
fn flipped_bits_on_one_replica_lose_no_record_after_clean_stop() {
    flip_every_field("flips-clean", |nodes| assert!(nodes.cluster(&["stop"]).status.success()), false);
}

fn kill_all(nodes: &TestCluster) {
    let pid = |node| fs::read_to_string(nodes.folder.join(format!("node-{node}/pid"))).expect("the node has run");
    let pids = [1, 2, 3].map(|node| {
        rustix::process::Pid::from_raw(pid(node).trim().parse().expect("it is a number")).expect("it is not 0")
    });
    // No node may see another one die, or the last would be the only in-sync replica.
    pids.iter()
        .for_each(|pid| rustix::process::kill_process(*pid, rustix::process::Signal::STOP).expect("the node runs"));
    ["1", "2", "3"].iter().for_each(|node| assert!(nodes.cluster(&["kill", node]).status.success()));
}

#[test]
fn flipped_bits_on_one_replica_lose_no_record_after_crash_of_all() {
    flip_every_field("flips-crash", kill_all, true);
}

#[test]
fn read_only_leader_hands_over_to_damaged_but_writable_replica() {
    let nodes = TestCluster::start("handover", 3);
    nodes.ok("topic create orders -p 1 --config min.insync.replicas=3 --config internal.segment.bytes=150");
    ["a\n", "b\n", "c\n"].iter().for_each(|line| nodes.produce("orders", line));
    assert!(nodes.cluster(&["stop"]).status.success());
    let folder = |node: i32| nodes.folder.join(format!("node-{node}/data/orders-0"));
    for node in 1..=3 {
        flip_field(&folder(node), Field::ClosedSegment(61));
        // Without the index, log recovery finds the damage.
        fs::remove_file(files_with(&folder(node), ".log")[0].with_extension("index")).expect("the index exists");
    }
    for node in [1, 2] {
        fs::write(folder(node).join("unrecovered"), "").expect("the file is written");
    }
    let await_leader = |is_writable: bool| {
        let leads = |_| {
            std::thread::sleep(Duration::from_millis(200));
            let output = nodes.gregor(&["topic", "repair", "orders", "-o", "json"]).output().expect("the binary runs");
            let rows: Vec<serde_json::Value> = serde_json::from_slice(&output.stdout).unwrap_or_default();
            rows.iter().any(|row| row["role"] == "leader" && row["writable"] == is_writable)
        };
        assert!((0..300).any(leads), "{}", nodes.ok("topic repair orders"));
    };
    nodes.cluster(&["start"]);
    nodes.cluster(&["stop", "3"]);
    await_leader(false);
    nodes.cluster(&["start"]);
    await_leader(true);
}

#[test]
fn only_replica_keeps_damaged_batch_until_operator_accepts_its_loss() {
    let nodes = TestCluster::start("repair", 1);
    let data = nodes.folder.join("node-1/data");
    let accept = "topic repair orders --partition 0 --accept-data-loss";
    nodes.ok("topic create orders -p 1");
    ["a\n", "b\n", "c\n"].iter().for_each(|line| nodes.produce("orders", line));
    assert!(nodes.ok(accept).starts_with("no broker reports damage in orders-0"));
    // The clean shutdown puts the records below the recovery point.
    assert!(nodes.cluster(&["stop"]).status.success() && nodes.cluster(&["start"]).status.success());
    assert!(nodes.cluster(&["kill", "1"]).status.success());
    flip_field(&data.join("orders-0"), Field::ClosedSegment(61));
    let read_segment = |folder: &Path| fs::read(&files_with(folder, ".log")[0]).expect("the file is readable");
    let damaged = read_segment(&data.join("orders-0"));
    nodes.cluster(&["start"]);

    let doctor = || nodes.gregor(&["doctor"]).output().expect("the binary runs");
    let verdict = || String::from_utf8_lossy(&doctor().stdout).into_owned();
    let is_advised = |_| {
        std::thread::sleep(Duration::from_millis(200));
        verdict().contains(accept)
    };
    assert!((0..300).any(is_advised), "{}", verdict());
    assert!(verdict().starts_with("unavailable: orders-0 on broker 1 is damaged at offset 1,"), "{}", verdict());
    assert_eq!(doctor().status.code(), Some(1));
    let offsets = json!([{ "first": 1, "last": 1 }]);
    assert_eq!(nodes.json("topic repair orders")[0]["offsets"], offsets);
    let series = r#"gregor_log_damaged_offsets{topic="orders",partition="0",status="NoIntactCopy"} 1"#;
    assert!(http_get(nodes.base_port + 552, "/metrics").contains(series));

    assert_eq!(nodes.json(accept)[0]["accepted_offsets"], offsets);
    nodes.produce("orders", "d\n");
    let consume = "consume orders --from-beginning --exit --isolation read_committed";
    assert_eq!(nodes.ok(consume), "a\nc\nd\n");
    assert_eq!(read_segment(&files_with(&data, "-stray")[0]), damaged);
    assert!(nodes.cluster(&["kill", "1"]).status.success() && nodes.cluster(&["start"]).status.success());
    assert_eq!(nodes.ok(consume), "a\nc\nd\n");
    nodes.ok("doctor --wait 60s");
    assert!(verdict().contains("has quarantined records"), "{}", verdict());
}
