//! Tests of the producer against failing brokers, in the simulator. They compare the log with the
//! reported results.

use super::*;
use crate::fake::{FakeCluster, RequestFault, TOPIC, run_simulated, wait_until};
use protocol::api;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, Offset};

const P0: PartitionIndex = PartitionIndex(0);
const LONG: Duration = Duration::from_secs(20);

fn options() -> ProducerOptions {
    ProducerOptions { linger: Duration::ZERO, request_timeout: Duration::from_secs(2), ..ProducerOptions::default() }
}

fn numbered(number: u32) -> ProducerRecord {
    ProducerRecord::value(number.to_be_bytes().to_vec())
}

/// Returns the record numbers in a partition's log.
fn numbers(cluster: &FakeCluster, partition: i32) -> Vec<u32> {
    let values = cluster.with_partition(PartitionIndex(partition), |partition| partition.values());
    values
        .iter()
        .map(|value| u32::from_be_bytes(*value.first_chunk().expect("the value starts with a number")))
        .collect()
}

/// Enqueues the numbers below `count` to partition 0 without pausing, then waits for all results.
async fn produce(producer: &Producer, count: u32) -> Vec<Result<RecordMetadata, ProduceError>> {
    let mut deliveries = Vec::new();
    for number in 0..count {
        deliveries.push(producer.enqueue(TOPIC, Some(P0), numbered(number)).await.expect("the record is enqueued"));
    }
    let mut results = Vec::new();
    for delivery in deliveries {
        results.push(delivery.await);
    }
    results
}

/// Asserts that each number is in the log exactly once, in order, at the acknowledged offset.
fn assert_all_acknowledged(cluster: &FakeCluster, results: &[Result<RecordMetadata, ProduceError>]) {
    let offsets: Vec<Offset> = results
        .iter()
        .map(|result| result.as_ref().expect("acknowledged").offset.expect("the result has an offset"))
        .collect();
    assert_eq!(offsets, (0..results.len() as i64).map(Offset).collect::<Vec<_>>());
    assert_eq!(numbers(cluster, 0), (0..results.len() as u32).collect::<Vec<_>>());
}

#[tokio::test(flavor = "current_thread")]
async fn producer_appends_records_on_single_threaded_runtime_of_application() {
    let cluster = FakeCluster::start(3, 1).await;
    let producer = Producer::new(cluster.client(), options());
    assert_all_acknowledged(&cluster, &produce(&producer, 50).await);
}

#[test]
fn producer_appends_records_in_order() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(3, 1).await;
        let small = ProducerOptions { batch_bytes: 200, ..options() };
        let producer = Producer::new(cluster.client(), small);
        let results = produce(&producer, 500).await;
        assert_all_acknowledged(&cluster, &results);
    });
}

#[test]
fn records_round_trip_with_every_compression_codec() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let mut expected = Vec::new();
        for compression in Compression::ALL {
            let producer = Producer::new(cluster.client(), ProducerOptions { compression, ..options() });
            for number in 0..3 {
                producer.send(TOPIC, Some(P0), numbered(number)).await.expect("acknowledged");
                expected.push(number);
            }
        }
        assert_eq!(numbers(&cluster, 0), expected);
    });
}

#[test]
fn producer_delivers_exactly_once_in_order_when_brokers_fail() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(3, 1).await;
        let small = ProducerOptions { batch_bytes: 100, ..options() };
        let producer = Producer::new(cluster.client(), small);
        let faults = [
            RequestFault::ApplyAndDisconnect,
            RequestFault::Reject(ErrorCode::NotEnoughReplicas),
            RequestFault::Disconnect,
            RequestFault::ApplyAndReject(ErrorCode::NotEnoughReplicasAfterAppend),
            RequestFault::ApplyAndReject(ErrorCode::RequestTimedOut),
            RequestFault::Reject(ErrorCode::CorruptMessage),
            RequestFault::ApplyAndDisconnect,
        ];
        // The first requests succeed, so that later batches are pipelined five at a time.
        for fault in faults {
            cluster.inject(api::PRODUCE, [RequestFault::Delay(Duration::from_millis(1)); 4]);
            cluster.inject(api::PRODUCE, [fault]);
        }
        let results = produce(&producer, 300).await;
        assert_all_acknowledged(&cluster, &results);
    });
}

#[test]
fn producer_delivers_all_records_across_leader_failovers() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(3, 1).await;
        let producer = Producer::new(cluster.client(), options());
        let producing = task::spawn("producer", {
            let producer = producer.clone();
            async move { produce(&producer, 3000).await }
        });
        wait_until("the first records are appended", || {
            cluster.with_partition(P0, |partition| partition.end()) > Offset(0)
        })
        .await;
        cluster.elect(P0, BrokerId(2));
        time::sleep(Duration::from_millis(100)).await;
        cluster.stop_broker(BrokerId(2));
        time::sleep(Duration::from_millis(300)).await;
        cluster.elect(P0, BrokerId(3));
        let elected = time::now();
        let results = producing.await.expect("the task completes");
        assert_all_acknowledged(&cluster, &results);
        assert!(elected.elapsed() < Duration::from_secs(2), "{:?} after the election", elected.elapsed());
    });
}

#[test]
fn producer_retries_on_new_connection_after_request_timeout() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let short_timeout = ProducerOptions { request_timeout: Duration::from_millis(200), ..options() };
        let producer = Producer::new(cluster.client(), short_timeout);
        cluster.inject(api::PRODUCE, [RequestFault::Delay(Duration::from_secs(600))]);
        let metadata = producer.send(TOPIC, Some(P0), numbered(7)).await.expect("acknowledged");
        assert_eq!(metadata.offset, Some(Offset(0)));
    });
}

#[test]
fn producer_distinguishes_unknown_outcome_from_rejection() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let no_retries = ProducerOptions { retries_max: 0, ..options() };
        let producer = Producer::new(cluster.client(), no_retries);
        let fault = |fault| cluster.inject(api::PRODUCE, [fault]);
        fault(RequestFault::ApplyAndDisconnect);
        let lost = producer.send(TOPIC, Some(P0), numbered(1)).await.expect_err("the response is lost");
        assert_eq!(lost.kind, ProduceErrorKind::Unknown, "{lost}");
        fault(RequestFault::Reject(ErrorCode::MessageTooLarge));
        loop {
            let rejected = producer.send(TOPIC, Some(P0), numbered(2)).await.expect_err("the record is rejected");
            assert!(rejected.is_rejected(), "{rejected}");
            // The client may not have detected the dropped connection yet; the request then never reaches the broker.
            if rejected.cause.code() == Some(ErrorCode::MessageTooLarge) {
                break;
            }
        }
        producer.send(TOPIC, Some(P0), numbered(3)).await.expect("the leader accepts the bumped epoch");
        assert_eq!(numbers(&cluster, 0), [1, 3]);
    });
}

#[test]
fn send_fails_when_delivery_timeout_expires() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let delivery_timeout = Duration::from_millis(300);
        let producer = Producer::new(cluster.client(), ProducerOptions { delivery_timeout, ..options() });
        producer.send(TOPIC, Some(P0), numbered(0)).await.expect("acknowledged");
        cluster.inject(api::PRODUCE, [RequestFault::Delay(LONG)]);
        let started = time::now();
        let in_flight = producer.enqueue(TOPIC, Some(P0), numbered(1)).await.expect("the record is enqueued");
        let unknown = in_flight.await.expect_err("the broker does not respond");
        assert_eq!(unknown.kind, ProduceErrorKind::Unknown);
        assert!(started.elapsed() < Duration::from_secs(1), "{:?}", started.elapsed());
        cluster.stop_broker(BrokerId(1));
        time::sleep(Duration::from_millis(50)).await;
        let rejected = producer.send(TOPIC, Some(P0), numbered(2)).await.expect_err("the broker is stopped");
        assert!(rejected.is_rejected(), "{rejected}");
    });
}

#[test]
fn producer_hashes_keys_and_uses_sticky_partition_without_key() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 4).await;
        let producer = Producer::new(cluster.client(), options());
        for key in ["21", "foobar", "a-little-bit-long-string"] {
            let record = numbered(1).with_key(key);
            let metadata = producer.send(TOPIC, None, record).await.expect("acknowledged");
            assert_eq!(metadata.partition, partitioner::for_key(key.as_bytes(), 4));
        }
        let mut partitions = collections::SortedSet::new();
        for number in 0..20 {
            partitions.insert(producer.send(TOPIC, None, numbered(number)).await.expect("acknowledged").partition);
        }
        assert_eq!(partitions.len(), 1, "less than a batch of records stays on one partition");
    });
}

#[test]
fn send_rejects_unknown_topic_unknown_partition_and_oversized_record() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let block_max = Duration::from_millis(200);
        let producer = Producer::new(cluster.client(), ProducerOptions { block_max, buffer_bytes: 5000, ..options() });
        let nowhere = producer.send("nowhere", None, numbered(1)).await.expect_err("no such topic");
        let partition =
            producer.send(TOPIC, Some(PartitionIndex(9)), numbered(1)).await.expect_err("no such partition");
        let large = producer.send(TOPIC, Some(P0), ProducerRecord::value(vec![0; 6000])).await.expect_err("too large");
        assert!(nowhere.is_rejected() && partition.is_rejected() && large.is_rejected());
        assert_eq!(large.cause.code(), Some(ErrorCode::MessageTooLarge));
        assert!(matches!(large.cause, ClientError::RecordTooLarge { limit: 5000, .. }), "{large:?}");
    });
}

#[test]
fn enqueue_blocks_when_buffer_is_full() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let small = ProducerOptions { buffer_bytes: 300, block_max: LONG, ..options() };
        let producer = Producer::new(cluster.client(), small);
        let results = produce(&producer, 50).await;
        assert_all_acknowledged(&cluster, &results);
        cluster.inject(api::PRODUCE, [RequestFault::Delay(Duration::from_secs(1))]);
        let first = producer
            .enqueue(TOPIC, Some(P0), ProducerRecord::value(vec![0; 200]))
            .await
            .expect("the record is enqueued");
        let second = producer.enqueue(TOPIC, Some(P0), ProducerRecord::value(vec![0; 200]));
        assert!(time::timeout(Duration::from_millis(100), second).await.is_err(), "the buffer is full");
        first.await.expect("acknowledged");
        producer.send(TOPIC, Some(P0), numbered(50)).await.expect("the buffer has free memory again");
    });
}

#[test]
fn producer_returns_no_offset_and_disables_idempotence_with_acks_zero() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let producer = Producer::new(cluster.client(), ProducerOptions { acks: Acks::None, ..options() });
        for number in 0..20 {
            let metadata = producer.send(TOPIC, Some(P0), numbered(number)).await.expect("sent");
            assert_eq!(metadata.offset, None);
        }
        wait_until("all records are appended", || {
            cluster.with_partition(P0, |partition| partition.end()) == Offset(20)
        })
        .await;
        assert!(cluster.versions_seen(api::INIT_PRODUCER_ID).is_empty(), "acks=0 disables idempotence");
    });
}

#[test]
fn close_writes_all_records_with_acks_zero() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let client = cluster.client();
        let options = ProducerOptions { acks: Acks::None, request_timeout: LONG, ..options() };
        let producer = Producer::new(client.clone(), options);
        cluster.inject(api::PRODUCE, [RequestFault::Delay(Duration::from_millis(50))]);
        // Each record exceeds the window of a simulated socket.
        for _ in 0..8 {
            let record = ProducerRecord::value(vec![0; 300 << 10]);
            drop(producer.enqueue(TOPIC, Some(P0), record).await.expect("the record is enqueued"));
        }
        producer.close(LONG).await;
        client.close();
        wait_until("all records are appended", || cluster.with_partition(P0, |partition| partition.end()) == Offset(8))
            .await;
    });
}

#[test]
fn record_fails_without_retry_with_acks_zero_when_broker_does_not_read() {
    const TIMEOUT: Duration = Duration::from_millis(50);
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let options =
            ProducerOptions { acks: Acks::None, request_bytes: 32 << 20, request_timeout: TIMEOUT, ..options() };
        let producer = Producer::new(cluster.client(), options);
        cluster.inject(api::PRODUCE, [RequestFault::Delay(Duration::from_secs(600))]);
        producer.send(TOPIC, Some(P0), numbered(0)).await.expect("the socket accepts a small request");
        wait_until("the broker stops reading", || cluster.versions_seen(api::PRODUCE).len() == 1).await;
        // The record exceeds the capacity of any socket buffer.
        let large = ProducerRecord::value(vec![0; 24 << 20]);
        let error = producer.send(TOPIC, Some(P0), large).await.expect_err("the request is not written");
        assert!(matches!(error.cause, ClientError::Timeout { sent: true, after, .. } if after == TIMEOUT), "{error:?}");
        assert_eq!(error.kind, ProduceErrorKind::Unknown);
    });
}

#[test]
fn flush_and_close_deliver_lingering_records() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let lingering = ProducerOptions { linger: Duration::from_secs(600), ..options() };
        let producer = Producer::new(cluster.client(), lingering);
        let first = producer.enqueue(TOPIC, Some(P0), numbered(0)).await.expect("the record is enqueued");
        producer.flush().await;
        assert_eq!(numbers(&cluster, 0), [0]);
        first.await.expect("acknowledged");
        let second = producer.enqueue(TOPIC, Some(P0), numbered(1)).await.expect("the record is enqueued");
        producer.close(LONG).await;
        second.await.expect("acknowledged");
        let late = producer.send(TOPIC, Some(P0), numbered(2)).await.expect_err("the producer is closed");
        assert!(late.is_rejected());
        assert_eq!(numbers(&cluster, 0), [0, 1]);
    });
}

#[test]
fn unsent_records_are_rejected_when_producer_is_dropped() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let lingering = ProducerOptions { linger: Duration::from_secs(600), ..options() };
        let producer = Producer::new(cluster.client(), lingering);
        let unsent = producer.enqueue(TOPIC, Some(P0), numbered(0)).await.expect("the record is enqueued");
        drop(producer);
        assert!(unsent.await.expect_err("the record was never sent").is_rejected());
    });
}

#[test]
fn producer_retries_init_producer_id_unless_error_is_fatal() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let loading = RequestFault::Reject(ErrorCode::CoordinatorLoadInProgress);
        cluster.inject(api::INIT_PRODUCER_ID, [loading, RequestFault::Disconnect, loading]);
        let producer = Producer::new(cluster.client(), options());
        producer.send(TOPIC, Some(P0), numbered(0)).await.expect("acknowledged");
        cluster.inject(api::INIT_PRODUCER_ID, [RequestFault::Reject(ErrorCode::ClusterAuthorizationFailed)]);
        let producer = Producer::new(cluster.client(), options());
        let rejected = producer.send(TOPIC, Some(P0), numbered(1)).await.expect_err("the authorization error is fatal");
        assert_eq!(rejected.cause.code(), Some(ErrorCode::ClusterAuthorizationFailed));
    });
}

#[test]
fn producer_delivers_every_record_when_topic_is_recreated() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let producer = Producer::new(cluster.client(), ProducerOptions { batch_bytes: 100, ..options() });
        for _ in 0..2 {
            let results = produce(&producer, 20).await;
            assert_all_acknowledged(&cluster, &results);
            cluster.recreate_topic();
        }
    });
}

#[test]
fn producer_bumps_epoch_when_leader_lost_its_log() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let producer = Producer::new(cluster.client(), ProducerOptions { batch_bytes: 100, ..options() });
        for _ in 0..2 {
            let results = produce(&producer, 20).await;
            assert_all_acknowledged(&cluster, &results);
            cluster.with_partition(P0, |partition| *partition = crate::fake::FakePartition::new(BrokerId(1)));
        }
    });
}

#[test]
fn producer_accepts_acknowledgement_when_topic_id_changed_in_flight() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let client = cluster.client();
        let producer = Producer::new(client.clone(), options());
        cluster.inject(api::PRODUCE, [RequestFault::ApplyAndDelay(Duration::from_millis(300))]);
        let delivery = producer.enqueue(TOPIC, Some(P0), numbered(0)).await.expect("the record is enqueued");
        wait_until("the record is appended", || cluster.with_partition(P0, |partition| partition.end()) == Offset(1))
            .await;
        let topic_id = || client.cached_topic(TOPIC).map(|topic| topic.topic_id);
        let before = topic_id();
        cluster.recreate_topic();
        client.request_refresh();
        wait_until("the client has the new topic id", || topic_id() != before).await;
        delivery.await.expect("acknowledged");
        assert!(numbers(&cluster, 0).is_empty(), "the record is not resent to the new topic");
    });
}
