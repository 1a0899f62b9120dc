//! Tests of consumer groups with gregor's own client: partition assignment across member crashes, coordinator failover
//! and online protocol migration.

use crate::support::{Cluster, RELAXED_LIMITS, create_topic, eventually, run};
use client::{
    ClusterOptions, Consumer, ConsumerError, ConsumerOptions, ConsumerProtocol, GroupError, GroupOptions,
    GroupProtocol, Producer, ProducerOptions, ProducerRecord,
};
use collections::{SortedMap, SortedSet};
use protocol::{error_code::ErrorCode, ids::PartitionIndex};
use runtime::{
    sync::{Lock, LockRank},
    task::{self, JoinHandle},
    time,
};
use std::{sync::Arc, time::Duration};

const PARTITIONS: i32 = 6;
const SHORT: Duration = Duration::from_millis(100);
const LONG: Duration = Duration::from_secs(20);

/// The partitions and offsets that each member has consumed, by member name.
type Reads = Arc<Lock<SortedMap<&'static str, SortedSet<(i32, i64)>>>>;

fn client() -> client::Cluster {
    client::Cluster::new(ClusterOptions::new((1..=3).map(Cluster::address)))
}

fn options(protocol: GroupProtocol) -> GroupOptions {
    GroupOptions { protocol, auto_commit_interval: Some(Duration::from_millis(500)), ..GroupOptions::new("g") }
}

fn consumer_protocol() -> GroupOptions {
    options(GroupProtocol::Consumer(ConsumerProtocol::default()))
}

fn classic() -> GroupOptions {
    options(GroupOptions::new("g").protocol)
}

fn consumer(group: GroupOptions) -> Consumer {
    let consumer = Consumer::new(client(), ConsumerOptions { group: Some(group), ..ConsumerOptions::default() });
    consumer.subscribe(["orders"]).unwrap();
    consumer
}

/// Starts a member that records what it consumes. Aborting its task simulates a crash: it does not leave the group.
fn reading(name: &'static str, reads: &Reads, group: GroupOptions) -> (JoinHandle<()>, Arc<Consumer>) {
    let consumer = Arc::new(consumer(group));
    let reads = reads.clone();
    let member = consumer.clone();
    let reading = task::spawn("reader", async move {
        loop {
            let records = member.poll(SHORT).await.unwrap();
            let mut reads = reads.lock();
            reads.entry(name).or_default().extend(records.iter().map(|read| (read.partition.0, read.offset.0)));
        }
    });
    (reading, consumer)
}

/// Produces one record to each partition.
async fn produce_round(producer: &Producer) {
    for partition in 0..PARTITIONS {
        producer.send("orders", Some(PartitionIndex(partition)), ProducerRecord::value("o")).await.unwrap();
    }
}

/// Waits until every record of the first `rounds` rounds has been consumed by some member.
async fn await_consumed(reads: &Reads, rounds: i64) {
    let expected: SortedSet<(i32, i64)> =
        (0..PARTITIONS).flat_map(|partition| (0..rounds).map(move |offset| (partition, offset))).collect();
    eventually("every record", async || {
        let read: SortedSet<(i32, i64)> = reads.lock().values().flatten().copied().collect();
        read == expected
    })
    .await;
}

/// Waits until all partitions are assigned evenly to the members.
async fn await_balanced(members: &[&Consumer]) {
    eventually("a balanced assignment", async || {
        let shares: Vec<usize> = members.iter().map(|member| member.assignment().len()).collect();
        let all: SortedSet<_> = members.iter().flat_map(|member| member.assignment()).collect();
        all.len() as i32 == PARTITIONS && shares.iter().all(|share| *share == PARTITIONS as usize / members.len())
    })
    .await;
}

/// Starts a three-node cluster with the topic `orders`.
async fn cluster() -> (Cluster, Producer) {
    cluster_with("bidirectional").await
}

/// Like [`cluster`], with the given `group.consumer.migration.policy`.
async fn cluster_with(migration_policy: &str) -> (Cluster, Producer) {
    let configs = [
        ("group.consumer.migration.policy", migration_policy),
        ("offsets.topic.num.partitions", "1"),
        RELAXED_LIMITS,
        ("group.consumer.session.timeout.ms", "6000"),
        ("group.consumer.heartbeat.interval.ms", "1000"),
        ("group.initial.rebalance.delay.ms", "100"),
    ];
    let cluster = Cluster::start_with(3, &configs);
    cluster.await_brokers().await;
    create_topic(&Cluster::connect(1).await, "orders", PARTITIONS, 3, &[]).await;
    (cluster, Producer::new(client(), ProducerOptions::default()))
}

#[test]
fn group_skips_no_record_after_member_crash_and_coordinator_failover() {
    for seed in 51..54 {
        run(seed, || async {
            let (mut cluster, producer) = cluster().await;
            let reads: Reads = Arc::new(Lock::new(LockRank::Outermost, SortedMap::new()));
            let (_one, first) = reading("one", &reads, consumer_protocol());
            produce_round(&producer).await;
            let (_two, second) = reading("two", &reads, consumer_protocol());
            let (three, third) = reading("three", &reads, consumer_protocol());
            await_balanced(&[&first, &second, &third]).await;
            produce_round(&producer).await;
            await_consumed(&reads, 2).await;

            three.abort();
            drop(third);
            for _ in 0..20 {
                produce_round(&producer).await;
                time::sleep(SHORT).await;
            }
            await_balanced(&[&first, &second]).await;
            await_consumed(&reads, 22).await;

            let coordinator = crate::groups::coordinator_id(1, "g").await.unwrap();
            cluster.power_off(coordinator);
            for _ in 0..20 {
                produce_round(&producer).await;
                time::sleep(SHORT).await;
            }
            first.close(LONG).await;
            await_balanced(&[&second]).await;
            await_consumed(&reads, 42).await;
        });
    }
}

/// Stops a member's poll loop and leaves the group.
async fn stop(reading: JoinHandle<()>, member: &Consumer) {
    reading.abort();
    member.close(LONG).await;
}

#[test]
fn group_changes_protocol_only_when_empty_if_migration_is_disabled() {
    run(55, || async {
        let (_cluster, producer) = cluster_with("Disabled").await;
        produce_round(&producer).await;
        let reads: Reads = Arc::new(Lock::new(LockRank::Outermost, SortedMap::new()));
        let (reading, member) = reading("before", &reads, classic());
        await_balanced(&[&member]).await;
        await_consumed(&reads, 1).await;
        let next = consumer(consumer_protocol());
        let error = next.poll(LONG).await.unwrap_err();
        let is_rejected = matches!(
            &error,
            ConsumerError::Group(GroupError::Rejected { code, .. }) if *code == ErrorCode::GroupIdNotFound
        );
        assert!(is_rejected, "{error}");
        stop(reading, &member).await;
        eventually("all partitions", async || {
            // The join is rejected until the coordinator sees that the group is empty.
            let _ = next.poll(SHORT).await;
            next.assignment().len() as i32 == PARTITIONS
        })
        .await;
        assert_eq!(
            next.poll(Duration::from_secs(2)).await,
            Ok(Vec::new()),
            "the new member resumes at the committed offsets"
        );
        next.close(LONG).await;
    });
}

#[test]
fn group_upgrades_and_downgrades_online_while_consuming() {
    for seed in 56..58 {
        run(seed, || async {
            let (_cluster, producer) = cluster().await;
            let reads: Reads = Arc::new(Lock::new(LockRank::Outermost, SortedMap::new()));
            let (one, first) = reading("one", &reads, classic());
            let (two, second) = reading("two", &reads, classic());
            await_balanced(&[&first, &second]).await;
            produce_round(&producer).await;

            let (three, third) = reading("three", &reads, consumer_protocol());
            await_balanced(&[&first, &second, &third]).await;
            produce_round(&producer).await;
            await_consumed(&reads, 2).await;

            stop(one, &first).await;
            await_balanced(&[&second, &third]).await;
            stop(two, &second).await;
            await_balanced(&[&third]).await;
            produce_round(&producer).await;
            await_consumed(&reads, 3).await;

            let (_four, fourth) = reading("four", &reads, classic());
            let (_five, fifth) = reading("five", &reads, classic());
            await_balanced(&[&third, &fourth, &fifth]).await;
            produce_round(&producer).await;
            await_consumed(&reads, 4).await;
            stop(three, &third).await;
            await_balanced(&[&fourth, &fifth]).await;
            produce_round(&producer).await;
            await_consumed(&reads, 5).await;

            // The group is classic again, and can be upgraded a second time.
            let (_six, sixth) = reading("six", &reads, consumer_protocol());
            await_balanced(&[&fourth, &fifth, &sixth]).await;
            produce_round(&producer).await;
            await_consumed(&reads, 6).await;
        });
    }
}
