//! Tests of transactions in both protocols against a fake coordinator, in the simulator. They compare
//! the results of the calls with what a `read_committed` consumer returns.

use super::*;
use crate::consumer::{ClassicProtocol, ConsumerProtocol, GroupOptions, GroupProtocol, IsolationLevel};
use crate::fake::{FakeCluster, RequestFault, TOPIC, run_simulated, wait_until};
use crate::{Consumer, ConsumerOptions, PartitionName, ProducerOptions, ProducerRecord};
use protocol::api;
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::transaction::TransactionVersion::{self, V1, V2};

const LONG: Duration = Duration::from_secs(20);
const SHORT: Duration = Duration::from_millis(50);

fn options() -> ProducerOptions {
    ProducerOptions { transactional_id: Some("t".to_owned()), block_max: LONG, ..ProducerOptions::default() }
}

async fn initialized(cluster: &FakeCluster, options: ProducerOptions) -> Producer {
    let producer = Producer::new(cluster.client(), options);
    producer.init_transactions().await.unwrap();
    producer
}

async fn start(version: TransactionVersion) -> (FakeCluster, Producer) {
    let cluster = FakeCluster::start(2, 2).await;
    cluster.transactions(|transactions| transactions.level = version.level());
    let producer = initialized(&cluster, options()).await;
    assert_eq!(producer.transaction_identity().unwrap().version, version);
    (cluster, producer)
}

/// Begins a transaction and enqueues one record per letter, alternating between the partitions.
async fn enqueue(producer: &Producer, letters: &str) {
    producer.begin_transaction().unwrap();
    for (letter, index) in letters.bytes().zip([0, 1].into_iter().cycle()) {
        drop(producer.enqueue(TOPIC, Some(PartitionIndex(index)), ProducerRecord::value(vec![letter])).await.unwrap());
    }
}

async fn write(producer: &Producer, letters: &str) {
    enqueue(producer, letters).await;
    producer.flush().await;
}

async fn commit(producer: &Producer, letters: &str) {
    enqueue(producer, letters).await;
    producer.commit_transaction().await.unwrap();
}

fn consumer(cluster: &FakeCluster, group: Option<GroupOptions>) -> Consumer {
    let isolation_level = IsolationLevel::ReadCommitted;
    Consumer::new(cluster.client(), ConsumerOptions { isolation_level, group, ..ConsumerOptions::default() })
}

/// Polls until the consumer is at the last stable offset of both partitions. Returns the letters, sorted.
async fn read(consumer: &Consumer) -> String {
    let partitions = [0, 1].map(|index| PartitionName::new(TOPIC, PartitionIndex(index)));
    let ends = consumer.end_offsets(&partitions, LONG).await.unwrap();
    let mut letters = Vec::new();
    let deadline = time::now() + LONG;
    while ends.iter().any(|(tp, end)| consumer.position(tp).is_none_or(|position| position.offset < *end)) {
        assert!(time::now() < deadline, "timed out after {letters:?}");
        letters.extend(consumer.poll(SHORT).await.unwrap().into_iter().map(|record| record.value.unwrap()[0]));
    }
    letters.sort_unstable();
    String::from_utf8(letters).unwrap()
}

async fn committed(cluster: &FakeCluster) -> String {
    let consumer = consumer(cluster, None);
    consumer.assign([0, 1].map(|index| PartitionName::new(TOPIC, PartitionIndex(index))));
    read(&consumer).await
}

#[test]
fn consumer_sees_only_committed_transactions() {
    run_simulated(|| async {
        for (version, produce, end, epoch) in [(V1, 11, 4, 0), (V2, 13, 5, 3)] {
            let (cluster, producer) = start(version).await;
            commit(&producer, "abc").await;
            write(&producer, "xy").await;
            producer.abort_transaction().await.unwrap();
            commit(&producer, "").await;
            write(&producer, "de").await;
            assert_eq!(committed(&cluster).await, "abc");
            producer.commit_transaction().await.unwrap();
            assert_eq!(committed(&cluster).await, "abcde");
            assert!(cluster.versions_seen(api::PRODUCE).iter().all(|seen| *seen == produce));
            assert_eq!(cluster.versions_seen(api::END_TXN), [end; 3]);
            assert_eq!(cluster.versions_seen(api::ADD_PARTITIONS_TO_TXN).is_empty(), version == V2);
            assert_eq!(producer.transaction_identity().unwrap().producer.epoch.0, epoch);
        }
    });
}

#[test]
fn commit_sends_lingering_records_and_abort_rejects_them() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        let producer = initialized(&cluster, ProducerOptions { linger: 3 * LONG, ..options() }).await;
        let send = || producer.enqueue(TOPIC, None, ProducerRecord::value("x"));
        assert!(send().await.unwrap_err().is_rejected(), "no transaction is open");
        producer.begin_transaction().unwrap();
        let result = send().await.unwrap();
        producer.abort_transaction().await.unwrap();
        assert!(result.await.unwrap_err().is_rejected());
        commit(&producer, "ab").await;
        assert_eq!(committed(&cluster).await, "ab");
    });
}

#[test]
fn commit_survives_lost_responses_coordinator_change_and_producer_id_rotation() {
    run_simulated(|| async {
        for version in [V1, V2] {
            let (cluster, producer) = start(version).await;
            let first = producer.transaction_identity().unwrap().producer;
            cluster.transactions(|transactions| transactions.epoch_max = 1);
            for (letters, coordinator) in [("ab", 2), ("cd", 1), ("ef", 2)] {
                cluster.group(|group| group.coordinator = BrokerId(coordinator));
                let concurrent = RequestFault::Reject(ErrorCode::ConcurrentTransactions);
                for api in [api::ADD_PARTITIONS_TO_TXN, api::PRODUCE, api::END_TXN] {
                    cluster.inject(api, [concurrent, RequestFault::ApplyAndDisconnect]);
                }
                commit(&producer, letters).await;
            }
            assert_eq!(committed(&cluster).await, "abcdef");
            assert_eq!(producer.transaction_identity().unwrap().producer.id == first.id, version == V1);
        }
    });
}

#[test]
fn commit_fails_when_send_failed_or_has_unknown_outcome() {
    run_simulated(|| async {
        for version in [V1, V2] {
            let (cluster, producer) = start(version).await;
            commit(&producer, "a").await;
            let unknown = ErrorCode::UnknownServerError;
            let gap = ErrorCode::OutOfOrderSequenceNumber;
            for (code, fault) in [(unknown, RequestFault::ApplyAndReject(unknown)), (gap, RequestFault::Reject(gap))] {
                let before = producer.transaction_identity();
                cluster.inject(api::PRODUCE, [fault]);
                enqueue(&producer, "x").await;
                let error = producer.commit_transaction().await.unwrap_err();
                assert!(matches!(error, TransactionError::Abortable(_)) && error.code() == Some(code), "{error}");
                producer.abort_transaction().await.unwrap();
                assert_ne!(producer.transaction_identity(), before);
            }
            write(&producer, "y").await;
            producer.send(TOPIC, None, ProducerRecord::value(vec![0; 2 << 20])).await.unwrap_err();
            assert_eq!(producer.commit_transaction().await.unwrap_err().code(), Some(ErrorCode::MessageTooLarge));
            producer.abort_transaction().await.unwrap();
            commit(&producer, "bc").await;
            assert_eq!(committed(&cluster).await, "abc");
        }
    });
}

#[test]
fn commit_fails_when_record_expired_in_flight_and_was_then_acknowledged() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        let producer = initialized(&cluster, ProducerOptions { delivery_timeout: 10 * SHORT, ..options() }).await;
        cluster.inject(api::PRODUCE, [RequestFault::ApplyAndDelay(15 * SHORT)]);
        write(&producer, "x").await;
        assert!(matches!(producer.commit_transaction().await, Err(TransactionError::Abortable(_))));
    });
}

#[test]
fn commit_resumes_when_called_again_after_timeout_or_cancellation() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        let producer = initialized(&cluster, ProducerOptions { block_max: 20 * SHORT, ..options() }).await;
        write(&producer, "ab").await;
        cluster.inject(api::END_TXN, [RequestFault::Delay(30 * SHORT)]);
        assert!(time::timeout(SHORT, producer.commit_transaction()).await.is_err());
        assert!(matches!(producer.commit_transaction().await, Err(TransactionError::Retriable(_))));
        let pending = TransactionMisuse::Pending(TransactionOperation::Commit);
        assert_eq!(producer.abort_transaction().await, Err(pending.into()));
        producer.commit_transaction().await.unwrap();
        assert_eq!(cluster.versions_seen(api::END_TXN).len(), 1);
    });
}

#[test]
fn close_fails_pending_commit() {
    run_simulated(|| async {
        let (cluster, producer) = start(V2).await;
        write(&producer, "a").await;
        cluster.inject(api::END_TXN, [RequestFault::Delay(LONG)]);
        assert!(time::timeout(SHORT, producer.commit_transaction()).await.is_err());
        producer.close(SHORT).await;
        assert_eq!(producer.commit_transaction().await, Err(TransactionError::Fatal(ClientError::Stopped)));
    });
}

#[test]
fn zombie_is_fenced_without_disturbing_its_successor() {
    run_simulated(|| async {
        for version in [V1, V2] {
            let (cluster, zombie) = start(version).await;
            write(&zombie, "xy").await;
            let successor = initialized(&cluster, options()).await;
            write(&successor, "ab").await;
            assert!(zombie.commit_transaction().await.unwrap_err().is_fenced());
            successor.commit_transaction().await.unwrap();
            assert_eq!(committed(&cluster).await, "ab");
        }
    });
}

#[test]
fn producer_continues_after_transaction_timeout_and_after_expiry_of_its_id() {
    run_simulated(|| async {
        for version in [V1, V2] {
            let (cluster, producer) = start(version).await;
            for sends_again in [false, true] {
                write(&producer, "x").await;
                cluster.time_out_transaction();
                if sends_again {
                    producer.send(TOPIC, Some(PartitionIndex(1)), ProducerRecord::value("y")).await.unwrap_err();
                }
                assert!(matches!(producer.commit_transaction().await, Err(TransactionError::Abortable(_))));
                producer.abort_transaction().await.unwrap();
            }
            commit(&producer, "a").await;
            cluster.transactions(|transactions| transactions.producer = ProducerIdAndEpoch::NONE);
            write(&producer, "z").await;
            assert!(matches!(producer.commit_transaction().await, Err(TransactionError::Abortable(_))));
            producer.abort_transaction().await.unwrap();
            commit(&producer, "bc").await;
            assert_eq!(committed(&cluster).await, "abc");
        }
    });
}

#[test]
fn producer_changes_to_tv2_between_transactions_after_feature_upgrade() {
    run_simulated(|| async {
        let (cluster, producer) = start(V1).await;
        cluster.transactions(|transactions| transactions.level = 2);
        write(&producer, "ab").await;
        time::sleep(10 * SHORT).await;
        producer.commit_transaction().await.unwrap();
        commit(&producer, "cd").await;
        assert_eq!(cluster.versions_seen(api::END_TXN), [4, 5]);
        assert_eq!(producer.transaction_identity().unwrap().producer.epoch.0, 2);
        assert_eq!(committed(&cluster).await, "abcd");
    });
}

#[test]
fn member_rewinds_after_abort_and_cannot_commit_offsets_after_eviction() {
    run_simulated(|| async {
        let consumer_protocol = GroupProtocol::Consumer(ConsumerProtocol::default());
        let classic = ClassicProtocol { heartbeat_interval: 2 * SHORT, ..ClassicProtocol::default() };
        for (version, protocol) in [(V1, GroupProtocol::Classic(classic)), (V2, consumer_protocol)] {
            let (cluster, producer) = start(version).await;
            let group = GroupOptions { protocol, auto_commit_interval: None, ..GroupOptions::new("g") };
            let member = consumer(&cluster, Some(group));
            member.subscribe([TOPIC]).unwrap();
            let send_offsets = async || {
                producer.begin_transaction().unwrap();
                producer.send_offsets_to_transaction(member.consumed(), &member.group_metadata().unwrap()).await
            };
            commit(&producer, "ab").await;
            assert_eq!(read(&member).await, "ab");
            send_offsets().await.unwrap();
            member.rewind_to_committed();
            assert!(
                member.poll(4 * SHORT).await.unwrap().is_empty() && member.consumed().is_empty(),
                "offsets are pending"
            );
            producer.commit_transaction().await.unwrap();
            commit(&producer, "cd").await;
            assert_eq!(read(&member).await, "cd");
            send_offsets().await.unwrap();
            producer.abort_transaction().await.unwrap();
            member.rewind_to_committed();
            assert_eq!(read(&member).await, "cd");

            let before = member.membership().unwrap();
            cluster.group(|group| group.evict(&before.member_id.0));
            wait_until("the member notices", || member.membership().unwrap() != before).await;
            assert!(matches!(send_offsets().await, Err(TransactionError::Abortable(_))));
        }
    });
}
