//! A real node whose writes to one of two log directories hang.

use super::{
    TestCluster,
    flood::send_request,
    http_get,
    process::{connect, restart_after},
};
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    frame::encode_request,
    ids::{ProducerEpoch, ProducerId, Sequence, WallMillis},
    messages::{
        GroupId, MetadataRequest, ProduceRequest, ShareFetchRequest, StrBytes,
        produce_request::{PartitionProduceData, TopicProduceData},
        share_fetch_request::{FetchPartition, FetchTopic},
        topic_name,
    },
    record_batch::BatchBuilder,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{fs, io::Write, net::TcpStream, thread, time::Duration};

/// A library that blocks the writes to the directory `second` while the file `hang` exists.
const LIBRARY: &str = r#"
#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t pwrite64(int fd, const void *data, size_t length, off64_t position) {
    char link[40], path[4096] = {0};
    sprintf(link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/second/"))
        while (access("hang", F_OK) == 0) usleep(20000);
    return syscall(SYS_pwrite64, fd, data, length, position);
}
"#;

const SETUP: &str = r#"cc -shared -fPIC hang.c -o hang.so && rm -r data && sed -i '/^log.dirs=/d' server.properties &&
printf 'log.dirs=%s/first,%s/second\ngregor.log.dir.io.timeout.ms=5000\n' "$PWD" "$PWD" >> server.properties &&
"$0" storage format -c server.properties --cluster-id MkU3OEVBNTcwNTJENDM2Qg && export LD_PRELOAD="$PWD/hang.so""#;

/// Returns a request with a record for each of these partitions of `orders`.
fn produce_request(partitions: &[i32], value: &str) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(WallMillis(runtime::time::wall_now()), None, Some(value.as_bytes()), &[]);
    let records = batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
    let data = |index: &i32| PartitionProduceData::default().with_index(*index).with_records(Some(records.clone()));
    let topic = TopicProduceData::default().with_name(topic_name("orders"));
    let topics = vec![topic.with_partition_data(partitions.iter().map(data).collect())];
    ProduceRequest::default().with_acks(-1).with_timeout_ms(20_000).with_topic_data(topics)
}

/// Writes a record to each of these partitions of `orders` in one request, and returns their error codes.
fn produce(stream: &mut TcpStream, partitions: &[i32]) -> Vec<ErrorCode> {
    let request = produce_request(partitions, "a");
    let response = send_request(stream, "hung-disk", 9, &request).expect("the node responds");
    response.responses[0].partition_responses.iter().map(|result| ErrorCode::from_wire(result.error_code)).collect()
}

/// Opens a share session on a partition of the only topic, and returns that partition's error code.
fn share_fetch(stream: &mut TcpStream, index: i32) -> ErrorCode {
    let all_topics = MetadataRequest::default().with_topics(None);
    let topic_id = send_request(stream, "hung-disk", 12, &all_topics).expect("the node responds").topics[0].topic_id;
    let partition = FetchPartition::default().with_partition_index(index);
    let request = ShareFetchRequest::default()
        .with_group_id(Some(GroupId(StrBytes::from_static_str("workers"))))
        .with_member_id(Some(StrBytes::from_static_str("worker")))
        .with_topics(vec![FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition])]);
    let response = send_request(stream, "hung-disk", 1, &request).expect("the node responds");
    ErrorCode::from_wire(response.responses[0].partitions[0].error_code)
}

pub(super) fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    for _ in 0..600 {
        if condition() {
            return;
        }
        thread::sleep(Duration::from_millis(50));
    }
    panic!("timed out waiting until {what}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD and procfs")]
fn node_serves_healthy_directory_and_stops_when_writes_to_another_hang() {
    let nodes = TestCluster::start("hung-disk", 1);
    let folder = nodes.folder.join("node-1");
    fs::write(folder.join("hang.c"), LIBRARY).expect("the source is written");
    let mut node = restart_after(&nodes, SETUP);
    nodes.ok("topic create orders -p 2");
    let mut stream = connect(nodes.base_port);
    eventually("both partitions accept records", || produce(&mut stream, &[0, 1]) == [ErrorCode::None; 2]);
    let (hung, healthy) = if folder.join("second/orders-0").exists() { (0, 1) } else { (1, 0) };

    fs::write(folder.join("hang"), "").expect("the file is created");
    // More connections than the node has worker threads.
    thread::scope(|scope| {
        for _ in 0..2 * runtime::task::parallelism() + 1 {
            scope.spawn(|| {
                let errors = produce(&mut connect(nodes.base_port), &[hung, healthy]);
                assert!(errors[0].is_retriable() && errors[1] == ErrorCode::None, "{errors:?}");
            });
        }
    });
    let errors = produce(&mut stream, &[hung, healthy]);
    assert!(errors[0].is_retriable() && errors[1] == ErrorCode::None, "{errors:?}");
    assert!(http_get(nodes.base_port + 552, "/metrics").contains("kafka_log_log_size"));
    eventually("the hung partition has no leader", || {
        let request = MetadataRequest::default().with_topics(None);
        let topics = send_request(&mut stream, "hung-disk", 9, &request).expect("the node responds").topics;
        topics[0].partitions[hung as usize].leader_id.0 == -1
    });
    assert_eq!(produce(&mut stream, &[healthy]), [ErrorCode::None]);
    assert_eq!(share_fetch(&mut stream, hung), ErrorCode::NotLeaderOrFollower);
    assert!(http_get(nodes.base_port + 552, "/metrics").contains(r#"/second",reason="timed_out"} 1"#));
    let verdict = nodes.gregor(&["doctor"]).output().expect("the binary runs").stdout;
    let verdict = String::from_utf8_lossy(&verdict);
    assert!(verdict.contains("/second of broker 1 is offline, because its disk has stopped responding"), "{verdict}");
    nodes.ok("topic delete orders");

    kill_process(Pid::from_child(&node.0), Signal::TERM).expect("the signal is sent");
    eventually("the node exits", || node.0.try_wait().expect("the status is available").is_some());
    let is_clean = |directory: &str| folder.join(directory).join(".kafka_cleanshutdown").exists();
    assert!(is_clean("first") && !is_clean("second"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD and procfs")]
fn node_delays_writes_to_paused_directory_and_goes_on_with_same_connection() {
    let nodes = TestCluster::start("paused-disk", 1);
    let folder = nodes.folder.join("node-1");
    fs::write(folder.join("hang.c"), LIBRARY).expect("the source is written");
    let _node = restart_after(&nodes, &SETUP.replace("timeout.ms=5000", "timeout.ms=600000"));
    nodes.ok("topic create orders -p 2");
    let mut stream = connect(nodes.base_port);
    eventually("both partitions accept records", || produce(&mut stream, &[0, 1]) == [ErrorCode::None; 2]);
    let (paused, healthy) = if folder.join("second/orders-0").exists() { (0, 1) } else { (1, 0) };
    let values = |index| nodes.ok(&format!("consume orders --partition {index} --from-beginning --exit"));
    let has_all = |index| values(index).ends_with(&String::from_iter((0..50).map(|number| format!("{number}\n"))));

    fs::write(folder.join("hang"), "").expect("the file is created");
    for number in 0..50 {
        let request = produce_request(&[paused, healthy], &number.to_string()).with_acks(0);
        let frame = encode_request(number, Some("paused-disk"), 9, &request).expect("the request is valid");
        stream.write_all(&frame).expect("the request is sent");
    }
    drop(stream);
    eventually("the healthy partition has its records", || has_all(healthy));

    fs::remove_file(folder.join("hang")).expect("the file is removed");
    eventually("the paused partition has its records", || has_all(paused));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD and procfs")]
fn node_exits_for_its_supervisor_when_hung_directory_answers_again() {
    let nodes = TestCluster::start("resumed-disk", 1);
    let folder = nodes.folder.join("node-1");
    fs::write(folder.join("hang.c"), LIBRARY).expect("the source is written");
    let mut node = restart_after(&nodes, SETUP);
    nodes.ok("topic create orders -p 2");
    let mut stream = connect(nodes.base_port);
    eventually("both partitions accept records", || produce(&mut stream, &[0, 1]) == [ErrorCode::None; 2]);

    fs::write(folder.join("hang"), "").expect("the file is created");
    assert_ne!(produce(&mut stream, &[0, 1]), [ErrorCode::None; 2]);
    let probe = |path: &str| http_get(nodes.base_port + 552, path);
    eventually("the directory is offline", || probe("/metrics").contains(r#"reason="timed_out"} 1"#));
    assert!(probe("/livez").ends_with("ok\n"));
    eventually("the node is ready", || probe("/readyz").ends_with("ok\n"));

    fs::remove_file(folder.join("hang")).expect("the file is removed");
    eventually("the node exits", || node.0.try_wait().expect("the status is available").is_some());
    assert_eq!(node.0.wait().expect("the status is available").code(), Some(75));
    let is_clean = |directory: &str| folder.join(directory).join(".kafka_cleanshutdown").exists();
    assert!(is_clean("first") && !is_clean("second"));
}
