//! Logs with batches that this broker did not write: Kafka's transactions, and undecodable records.

use super::{
    TestCluster,
    flood::send_request,
    process::{Process, connect, lines_of, restart_after},
    write_lines,
};
use protocol::{
    compression::Compression,
    ids::{ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::{
        ListOffsetsRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        topic_name,
    },
    record_batch::{BatchBuilder, BatchHeader, batches, crc32c},
};
use rustix::process::{Pid, Signal, kill_process};
use std::process::Stdio;

/// The attribute bit of a control batch.
const CONTROL: i16 = 0x20;
/// The types of transaction markers (`ControlRecordType`).
const ABORT: u8 = 0;
const COMMIT: u8 = 1;
/// The position of the first byte that a batch's CRC covers.
const CRC_START: usize = 21;

fn transactional(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None).transactional();
    builder.push(WallMillis(0), Some(key), Some(value), &[]);
    builder.finish(ProducerId(7), ProducerEpoch(0), Sequence(0)).to_vec()
}

fn marker(kind: u8) -> Vec<u8> {
    let mut batch = transactional(&[0, 0, 0, kind], &[0; 6]);
    let header = BatchHeader::parse(&batch).expect("the header is valid");
    BatchHeader { attributes: header.attributes | CONTROL, base_sequence: Sequence::NONE, ..header }.write(&mut batch);
    batch
}

/// Returns a batch whose record declares 63 headers and contains none.
fn undecodable() -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(WallMillis(0), None, Some(b"value"), &[]);
    let mut batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec();
    *batch.last_mut().expect("the last byte is the header count") = 126;
    batch
}

/// Returns a transactional offset commit of group `a` for `orders-0`: `OffsetCommitKey` v1 and `OffsetCommitValue` v3.
fn offset_commit(offset: i64) -> Vec<u8> {
    let value = [&[0, 3][..], &offset.to_be_bytes()[..], &[255; 4][..], &[0; 10][..]].concat();
    transactional(b"\0\x01\0\x01a\0\x06orders\0\0\0\0", &value)
}

/// Starts a node and produces the record `a` to its topic `orders`.
fn node_with_record(name: &str) -> TestCluster {
    let nodes = TestCluster::start(name, 1);
    nodes.ok("topic create orders");
    assert_eq!(write_lines(&nodes, "a\n"), "");
    nodes
}

/// Stops the node, appends batches with valid offsets and CRCs to a log, and restarts the node with log recovery. Also
/// returns the timestamp of these batches, which is later than that of the preceding batch.
fn recover_with(nodes: &TestCluster, partition: &str, appended: Vec<Vec<u8>>) -> (Process, WallMillis) {
    assert!(nodes.cluster(&["stop"]).status.success());
    let path = nodes.folder.join("node-1/data").join(partition).join("00000000000000000000.log");
    let mut segment = std::fs::read(&path).expect("the segment is readable");
    let last = batches(&segment).last().expect("the segment is not empty").expect("the last batch is complete").0;
    let timestamp = WallMillis(last.max_timestamp.0 + 1);
    for (mut batch, index) in appended.into_iter().zip(0..) {
        let mut header = BatchHeader::parse(&batch).expect("the header is valid");
        (header.base_offset, header.leader_epoch) = (last.next_offset().plus(index), last.leader_epoch);
        (header.base_timestamp, header.max_timestamp) = (timestamp, timestamp);
        header.write(&mut batch);
        header.crc = crc32c(&batch[CRC_START..]);
        header.write(&mut batch);
        segment.extend(batch);
    }
    std::fs::write(&path, segment).expect("the segment is written");
    (restart_after(nodes, "rm -f data/.kafka_cleanshutdown"), timestamp)
}

#[test]
fn consume_exits_when_log_ends_in_transaction_marker() {
    let nodes = node_with_record("marker");
    let _node = recover_with(&nodes, "orders-0", vec![transactional(b"key", b"b"), marker(COMMIT)]);
    let mut command = nodes.gregor(&["consume", "orders", "--from-beginning", "--exit"]);
    let mut consumer = Process(command.stdout(Stdio::piped()).spawn().expect("the consumer starts"));
    let values: Vec<String> = lines_of(consumer.0.stdout.take().expect("stdout is piped")).collect();
    assert_eq!(values, ["a", "b"]);
    assert!(consumer.0.wait().expect("the consumer exits").success());
}

#[test]
fn timestamp_lookup_skips_undecodable_batch_kept_by_recovery() {
    let nodes = node_with_record("undecodable");
    let (mut node, timestamp) = recover_with(&nodes, "orders-0", vec![undecodable()]);
    assert_eq!(write_lines(&nodes, "c\n"), "");
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp.0).with_current_leader_epoch(-1);
    let topic = ListOffsetsTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    for _ in 0..3 {
        let response = send_request(&mut connect(nodes.base_port), "test", 7, &request).expect("the node responds");
        let found = &response.topics[0].partitions[0];
        assert_eq!((found.error_code, found.offset), (0, 2));
    }
    // A graceful shutdown writes all queued log lines.
    kill_process(Pid::from_child(&node.0), Signal::TERM).expect("the node is running");
    let log: Vec<String> = lines_of(node.0.stderr.take().expect("stderr is piped")).collect();
    let warnings = log.iter().filter(|line| line.contains("offset lookup skips an undecodable batch")).count();
    assert_eq!(warnings, 1, "the batch is logged once: {log:?}");
}

#[test]
fn coordinator_skips_aborted_commits_and_undecodable_batches_on_load() {
    let nodes = node_with_record("aborted-commit");
    nodes.ok("consume orders --group a --from-beginning -n 1");
    let appended = vec![undecodable(), offset_commit(100), marker(COMMIT), offset_commit(900), marker(ABORT)];
    // The hash of "a" is 97, and the topic has 50 partitions.
    let _node = recover_with(&nodes, "__consumer_offsets-47", appended);
    assert_eq!(nodes.committed("a"), [100]);
}
