//! Tests of a log directory that hangs, is slow or is full. Durations are in virtual time.

use crate::data::fetch_request;
use crate::support::{
    Cluster, batch, batch_of, create_topic, eventually, leader, list_offset, produce, produce_request, run,
};
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId, Sequence, TopicId},
    internal::DirectoryFault,
    messages::{DeleteTopicsRequest, topic_name},
};
use runtime::{simulation::disk::DiskFaults, time};
use std::time::Duration;

/// Starts a node with one partition of `orders` in each of two log directories, and makes the second directory hang.
/// Also returns the hung and the healthy partition.
async fn hung_node() -> (Cluster, Connection, [i32; 2]) {
    let cluster = Cluster::start_on(1, 2, &[("gregor.log.dir.io.timeout.ms", "10000")]);
    let connection = cluster.connect_when_ready().await;
    create_topic(&connection, "orders", 2, 1, &[]).await;
    for index in 0..2 {
        let is_written = async || produce(&connection, "orders", index, batch(&["a"]), 1).await.error_code == 0;
        eventually("the partition accepts records", is_written).await;
    }
    time::sleep(Duration::from_secs(1)).await;
    cluster.set_second_disk_faults(1, DiskFaults { hung: true, ..DiskFaults::default() });
    let partitions = if cluster.has_directory(1, "orders-0") { [1, 0] } else { [0, 1] };
    (cluster, connection, partitions)
}

#[test]
fn requests_for_both_directories_serve_healthy_one_until_hung_one_fails() {
    run(1, || async {
        let (mut cluster, connection, [hung, healthy]) = hung_node().await;
        let started = time::now();
        let expected = [ErrorCode::KafkaStorageError.code(), 0];
        let mut request = produce_request("orders", hung, batch(&["b"]), -1);
        let second = request.topic_data[0].partition_data[0].clone().with_index(healthy);
        request.topic_data[0].partition_data.push(second);
        // Only the first request waits, in case the stall is short.
        for _ in 0..10 {
            let response = connection.call_at(9, &request).await.unwrap();
            assert!(response.responses[0].partition_responses.iter().map(|result| result.error_code).eq(expected));
        }
        let mut request = fetch_request("orders", TopicId::ZERO, 0, 1, 5_000);
        let first = request.topics[0].partitions[0].clone();
        request.topics[0].partitions = [hung, healthy].map(|index| first.clone().with_partition(index)).into();
        let response = connection.call_at(12, &request).await.unwrap();
        assert!(response.responses[0].partitions.iter().map(|result| result.error_code).eq(expected));
        assert_eq!(response.responses[0].partitions[1].high_watermark, 11);
        create_topic(&connection, "audit", 1, 1, &[]).await;
        assert_eq!(produce(&connection, "audit", 0, batch(&["a"]), 1).await.error_code, 0);
        assert!(started.elapsed() < Duration::from_secs(4), "{:?}", started.elapsed());

        assert_eq!(leader(&connection, "orders", hung as usize).await, 1);
        time::sleep(Duration::from_secs(12)).await;
        assert_eq!(leader(&connection, "orders", hung as usize).await, -1);
        assert_eq!(produce(&connection, "orders", healthy, batch(&["c"]), -1).await.error_code, 0);
        cluster.stop(1).await;
    });
}

#[test]
fn broker_does_not_restart_for_resumed_directory_when_another_has_had_io_error() {
    run(5, || async {
        let cluster = Cluster::start_on(1, 3, &[("gregor.log.dir.io.timeout.ms", "2000")]);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 3, 1, &[]).await;
        time::sleep(Duration::from_secs(2)).await;

        cluster.set_third_disk_faults(1, DiskFaults { offline: true, ..DiskFaults::default() });
        for index in 0..3 {
            produce(&connection, "orders", index, batch(&["a"]), 1).await;
        }
        cluster.set_second_disk_faults(1, DiskFaults { hung: true, ..DiskFaults::default() });
        cluster.set_third_disk_faults(1, DiskFaults { hung: true, ..DiskFaults::default() });
        time::sleep(Duration::from_secs(4)).await;
        cluster.set_second_disk_faults(1, DiskFaults::default());
        cluster.set_third_disk_faults(1, DiskFaults::default());
        time::sleep(Duration::from_secs(20)).await;

        let broker = cluster.broker(1);
        let faults: Vec<_> = broker.partitions().describe_directories().iter().map(|it| it.fault).collect();
        assert_eq!(faults, [None, Some(DirectoryFault::TimedOut), Some(DirectoryFault::IoError)]);
        assert_eq!(broker.not_ready_reason(), None);
    });
}

#[test]
fn broker_applies_retention_before_it_serves_when_it_starts_on_full_disk() {
    for (no_space, log_start_offset) in [(false, 0), (true, 1)] {
        run(6, move || async move {
            let mut cluster = Cluster::start_on(1, 2, &[]);
            let connection = cluster.connect_when_ready().await;
            create_topic(&connection, "on-first-disk", 1, 1, &[]).await;
            create_topic(&connection, "orders", 1, 1, &[("retention.ms", "1000")]).await;
            let is_written = async || produce(&connection, "orders", 0, batch(&["a"]), 1).await.error_code == 0;
            eventually("the partition accepts records", is_written).await;
            assert!(!cluster.has_directory(1, "orders-0"));
            time::sleep(Duration::from_secs(2)).await;
            cluster.stop(1).await;

            // A simulated disk is either empty or has no byte left, so it gets some room once the broker has seen it.
            cluster.set_second_disk_faults(1, DiskFaults { no_space, ..DiskFaults::default() });
            cluster.boot(1);
            cluster.await_start(1).await;
            cluster.set_second_disk_faults(1, DiskFaults::default());

            let connection = cluster.connect_when_ready().await;
            let earliest = async || list_offset(&connection, "orders", -2, 7).await;
            eventually("the broker leads", async || earliest().await.0 == 0).await;
            assert_eq!(earliest().await, (0, log_start_offset));
        });
    }
}

#[test]
fn replica_catches_up_with_metadata_when_stall_ends() {
    run(2, || async {
        let (cluster, connection, [hung, _]) = hung_node().await;
        let deletion = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]);
        let deleted = connection.call_at(5, &deletion.with_timeout_ms(5_000)).await.unwrap();
        assert_eq!(deleted.responses[0].error_code, 0);
        create_topic(&connection, "orders", 2, 1, &[]).await;
        time::sleep(Duration::from_secs(3)).await;
        cluster.set_second_disk_faults(1, DiskFaults::default());
        time::sleep(Duration::from_secs(15)).await;
        let written = produce(&connection, "orders", hung, batch(&["new"]), -1).await;
        assert_eq!((written.error_code, written.base_offset), (0, 0));
    });
}

#[test]
fn pipelined_batch_does_not_overtake_one_that_stall_rejected() {
    run(3, || async {
        let (cluster, connection, [hung, _]) = hung_node().await;
        let send = async |sequence| {
            let batch = batch_of(&["b"], ProducerId(7), ProducerEpoch(0), Sequence(sequence));
            ErrorCode::from_wire(produce(&connection, "orders", hung, batch, -1).await.error_code)
        };
        assert_eq!(send(0).await, ErrorCode::KafkaStorageError);
        cluster.set_second_disk_faults(1, DiskFaults::default());
        assert_eq!(send(1).await, ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!([send(0).await, send(1).await], [ErrorCode::None; 2]);
    });
}

#[test]
fn fetch_serves_other_partition_during_slow_append_and_waits_for_its_turn_otherwise() {
    run(4, || async {
        let (cluster, connection, [slow, other]) = hung_node().await;
        cluster.set_second_disk_faults(1, DiskFaults { throttled_write_ms: 900, ..DiskFaults::default() });
        assert_eq!(produce(&connection, "orders", slow, batch(&["b"]), 1).await.error_code, 0);
        let fetch = async |indexes: &[i32]| {
            let mut request = fetch_request("orders", TopicId::ZERO, 0, 1, 5_000);
            let first = request.topics[0].partitions[0].clone();
            request.topics[0].partitions = indexes.iter().map(|index| first.clone().with_partition(*index)).collect();
            let results = connection.call_at(12, &request).await.unwrap().responses.remove(0).partitions.into_iter();
            let results = results.map(|it| (it.error_code, it.high_watermark, it.records.unwrap_or_default().len()));
            Vec::from_iter(results.map(|(error, high_watermark, bytes)| (error, high_watermark, bytes > 0)))
        };
        assert_eq!(fetch(&[slow, other]).await, [(0, 2, false), (0, 1, true)]);
        assert_eq!(fetch(&[slow]).await, [(0, 2, true)]);
    });
}
