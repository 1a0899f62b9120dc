//! Tests of a log directory that hangs, is slow or is full. Durations are in virtual time.

use crate::data::fetch_request;
use crate::support::{
    Cluster, RawConnection, batch, batch_of, create_topic, eventually, leader, list_offset, produce, produce_request,
    run,
};
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    frame::decode_response,
    ids::{ProducerEpoch, ProducerId, Sequence, TopicId},
    internal::DirectoryFault,
    messages::{DeleteTopicsRequest, MetadataRequest, ProduceRequest, topic_name},
    record_batch::BatchHeader,
};
use runtime::{simulation::disk::DiskFaults, task, time};
use std::time::Duration;

/// Starts a node with one partition of `orders` in each of two log directories, and makes the second directory hang.
/// Also returns the hung and the healthy partition.
async fn hung_node() -> (Cluster, Connection, [i32; 2]) {
    hung_node_with(&[]).await
}

async fn hung_node_with(configs: &[(&str, &str)]) -> (Cluster, Connection, [i32; 2]) {
    let cluster = Cluster::start_on(1, 2, &[&[("gregor.log.dir.io.timeout.ms", "10000")], configs].concat());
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
        let mut producer = RawConnection::connect(&Cluster::address(1)).await;
        for id in 0..10 {
            producer.send_request(id, 9, &request).await;
        }
        time::sleep(Duration::from_secs(1)).await;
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
        for _ in 0..10 {
            let response = decode_response::<ProduceRequest>(9, producer.next().await.unwrap()).unwrap();
            assert!(response.responses[0].partition_responses.iter().map(|result| result.error_code).eq(expected));
            assert!(started.elapsed() >= Duration::from_secs(9), "{:?}", started.elapsed());
        }
        time::sleep(Duration::from_secs(4)).await;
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

/// Returns the first sequence number of each batch of a partition, after the one that [`hung_node`] has written.
async fn stored_sequences(connection: &Connection, index: i32) -> Vec<i32> {
    let mut request = fetch_request("orders", TopicId::ZERO, 1, 0, 0).with_max_bytes(i32::MAX);
    request.topics[0].partitions[0].partition = index;
    request.topics[0].partitions[0].partition_max_bytes = i32::MAX;
    let response = connection.call_at(12, &request).await.unwrap();
    let mut records = response.responses[0].partitions[0].records.clone().unwrap_or_default();

    let mut sequences = Vec::new();
    while let Ok(header) = BatchHeader::parse(&records) {
        sequences.push(header.base_sequence.0);
        records = records.slice(header.size()..);
    }
    sequences
}

/// Sends a batch of an idempotent producer, which the leader accepts only in the order of the sequence numbers.
async fn send_numbered(producer: &mut RawConnection, index: i32, sequence: i32, value: &str, acks: i16) {
    let batch = batch_of(&[value], ProducerId(7), ProducerEpoch(0), Sequence(sequence));
    producer.send_request(sequence, 9, &produce_request("orders", index, batch, acks)).await;
}

#[test]
fn pause_delays_batches_in_order_while_their_connection_writes_to_healthy_directory() {
    for acks in [0, 1, -1] {
        run(3, move || async move {
            let (cluster, _, [hung, healthy]) = hung_node_with(&[("connections.max.idle.ms", "2000")]).await;
            // Without responses, only their bytes limit the requests.
            let count = if acks == 0 { 600 } else { 100 };
            let mut producer = RawConnection::connect(&Cluster::address(1)).await;
            for sequence in 0..count {
                send_numbered(&mut producer, hung, sequence, "b", acks).await;
                send_numbered(&mut producer, healthy, sequence, "b", acks).await;
            }
            time::sleep(Duration::from_secs(7)).await;
            let consumer = Cluster::connect(1).await;
            assert_eq!(stored_sequences(&consumer, healthy).await, Vec::from_iter(0..count));

            cluster.set_second_disk_faults(1, DiskFaults::default());
            send_numbered(&mut producer, hung, count, "b", acks).await;
            for _ in (0..=2 * count).filter(|_| acks != 0) {
                let response = decode_response::<ProduceRequest>(9, producer.next().await.unwrap()).unwrap();
                assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
            }
            time::sleep(Duration::from_secs(1)).await;
            assert_eq!(stored_sequences(&consumer, hung).await, Vec::from_iter(0..=count));
        });
    }
}

#[test]
fn batches_without_acks_outlast_their_connections_and_shutdown_during_pause() {
    run(7, || async {
        let (mut cluster, _, [hung, _]) = hung_node().await;
        for first in [0, 10] {
            let mut producer = RawConnection::connect(&Cluster::address(1)).await;
            for sequence in first..first + 10 {
                send_numbered(&mut producer, hung, sequence, "b", 0).await;
            }
            producer.send_request(99, 9, &MetadataRequest::default()).await;
            assert!(producer.next().await.is_some());
        }

        let disk = cluster.second_disk(1);
        task::spawn("end-of-pause", async move {
            time::sleep(Duration::from_secs(6)).await;
            disk.set_faults(DiskFaults::default());
        });
        cluster.stop(1).await;
        cluster.boot(1);
        let consumer = cluster.connect_when_ready().await;
        eventually("the batches are stored", async || stored_sequences(&consumer, hung).await.len() == 20).await;
    });
}

#[test]
fn connection_is_no_longer_read_when_its_delayed_batches_fill_its_part_of_budget() {
    run(8, || async {
        let limits = [("queued.max.request.bytes", "4000000"), ("socket.request.max.bytes", "1000000")];
        let (cluster, connection, [hung, healthy]) = hung_node_with(&limits).await;
        let sending = task::spawn("producer", async move {
            let mut producer = RawConnection::connect(&Cluster::address(1)).await;
            for sequence in 0..30 {
                send_numbered(&mut producer, hung, sequence, &"b".repeat(100_000), 0).await;
                send_numbered(&mut producer, healthy, sequence, "b", 0).await;
            }
            producer
        });
        time::sleep(Duration::from_secs(7)).await;
        // The third batch exceeds a sixteenth of the budget.
        assert_eq!(stored_sequences(&connection, healthy).await, [0, 1]);
        assert_eq!(produce(&connection, "orders", healthy, batch(&["c"]), 1).await.error_code, 0);

        cluster.set_second_disk_faults(1, DiskFaults::default());
        let _producer = sending.await.unwrap();
        time::sleep(Duration::from_secs(2)).await;
        assert_eq!(stored_sequences(&connection, hung).await, Vec::from_iter(0..30));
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
