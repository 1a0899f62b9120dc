//! Sample traffic: orders that are produced with `acks=all`, read back and verified, so that a failover has something
//! to show.
//!
//! Each partition has one record in flight, so its numbers are acknowledged in order. One consumer verifies them. A
//! second one is a member of a group, which gives the other pages a lag and rebalances.

use crate::monitor::Monitor;
use client::{
    Admin, Cluster, Consumer, ConsumerError, ConsumerOptions, ConsumerRecord, ErrorCode, GroupOptions, NewTopic,
    PartitionIndex, PartitionName, Producer, ProducerOptions, ProducerRecord, RecordHeader, consumer::PositionError,
};
use collections::SortedSet;
use futures_util::future::join_all;
use runtime::{
    rand,
    sync::{AsyncMutex, Lock, LockRank, Shutdown, ShutdownTrigger, shutdown},
    task::{self, JoinHandle},
    time::{self, Instant},
};
use serde_json::json;
use std::{sync::Arc, time::Duration};

pub(crate) const TOPIC: &str = "gregor-sample";
pub(crate) const GROUP: &str = "gregor-sample-reader";
pub(crate) const PARTITIONS: i32 = 6;
/// The records per second, over all partitions.
pub(crate) const RATE: u32 = 120;
/// The header with the run and the number of a record. Other records in the topic are ignored.
const HEADER: &str = "sample";
const TIMEOUT: Duration = Duration::from_secs(10);
/// A paused leader holds a request until this timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// The switch of the sample traffic, and what its last run has measured.
pub(crate) struct SampleTraffic {
    run: AsyncMutex<Option<(ShutdownTrigger, JoinHandle<()>)>>,
    ledger: Arc<Lock<TrafficLedger>>,
}

/// What the clients of the sample traffic have experienced.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrafficReport {
    pub(crate) is_running: bool,
    pub(crate) acknowledged: u64,
    /// Acknowledged records that were read back.
    pub(crate) verified: u64,
    /// Acknowledged records that the consumer has passed without getting them, or that were truncated afterwards.
    pub(crate) lost: u64,
    /// Records that came again, or after a later one.
    pub(crate) duplicated: u64,
    /// Sends that ended in an error, and the last such error.
    pub(crate) failed: u64,
    pub(crate) error: Option<String>,
    /// The longest time that a send took, or has taken so far.
    pub(crate) longest_wait: Duration,
}

#[derive(Debug, Default)]
struct TrafficLedger {
    report: TrafficReport,
    partitions: [PartitionLedger; PARTITIONS as usize],
}

#[derive(Debug, Default)]
struct PartitionLedger {
    /// The numbers that are acknowledged, and not yet read.
    unread: SortedSet<u64>,
    /// The highest number that was read. Numbers start at 1.
    last_read: u64,
    /// When the send in progress began.
    waiting_since: Option<Instant>,
}

impl TrafficLedger {
    fn acknowledge(&mut self, partition: usize, number: u64) {
        self.report.acknowledged += 1;
        // The consumer may be faster than the acknowledgement, but cannot have seen a later number.
        match self.partitions[partition].last_read == number {
            true => self.report.verified += 1,
            false => drop(self.partitions[partition].unread.insert(number)),
        }
    }

    fn read(&mut self, partition: usize, number: u64) {
        let Some(ledger) = self.partitions.get_mut(partition) else { return };
        if number <= ledger.last_read {
            self.report.duplicated += 1;
            return;
        }
        ledger.last_read = number;
        let later = ledger.unread.split_off(&number);
        self.report.lost += std::mem::replace(&mut ledger.unread, later).len() as u64;
        self.report.verified += u64::from(ledger.unread.remove(&number));
    }
}

impl SampleTraffic {
    pub(crate) fn new() -> Self {
        Self { run: AsyncMutex::new(None), ledger: Arc::new(Lock::new(LockRank::Console, TrafficLedger::default())) }
    }

    pub(crate) fn report(&self) -> TrafficReport {
        let ledger = self.ledger.lock();
        let waiting = ledger.partitions.iter().filter_map(|it| it.waiting_since).filter(|_| ledger.report.is_running);
        let longest_wait = waiting.map(Instant::elapsed).fold(ledger.report.longest_wait, Duration::max);
        TrafficReport { longest_wait, ..ledger.report.clone() }
    }

    /// Creates the topic if it is missing, and starts the clients. They end by themselves when the console is idle.
    pub(crate) async fn start(&self, monitor: &Arc<Monitor>) -> Result<(), String> {
        let mut run = self.run.lock().await;
        if self.report().is_running {
            return Ok(());
        }
        let mut options = monitor.client_options();
        // The supervisor's client id is exempt from faults.
        options.connection.client_id = "gregor-sample".to_owned();
        options.connection.request_timeout = REQUEST_TIMEOUT;
        let cluster = Cluster::new(options.clone());
        let brokers = monitor.cluster().nodes.values().filter(|node| node.is_broker && !node.is_fenced).count();
        let verifier = Box::pin(prepare(&cluster, brokers.clamp(1, 3) as i16)).await.map_err(|it| it.to_string())?;
        *self.ledger.lock() = TrafficLedger::default();
        self.ledger.lock().report.is_running = true;
        let clients = Clients {
            run: format!("{:08x}", rand::next() >> 32),
            ledger: self.ledger.clone(),
            monitor: monitor.clone(),
        };
        let (trigger, stop) = shutdown();
        let running = clients.run(cluster, verifier, Cluster::new(options), stop);
        *run = Some((trigger, task::spawn("sample-traffic", running)));
        Ok(())
    }

    /// Stops the clients, and waits until the member has left its group.
    pub(crate) async fn stop(&self) {
        let mut run = self.run.lock().await;
        if let Some((trigger, clients)) = run.take() {
            trigger.request();
            clients.await.ok();
        }
    }
}

/// Creates the topic, and returns a consumer at its end.
async fn prepare(cluster: &Cluster, replicas: i16) -> Result<Consumer, client::ClientError> {
    let topic = NewTopic::new(TOPIC, PARTITIONS, replicas).with_config("retention.ms", "3600000");
    let topics = [topic.with_config("segment.ms", "600000")];
    if cluster.topic(TOPIC, Duration::from_millis(300)).await.is_err() {
        for (_, created) in Box::pin(Admin::new(cluster.clone(), TIMEOUT).create_topics(&topics, false)).await? {
            created.err().filter(|error| error.code() != Some(ErrorCode::TopicAlreadyExists)).map_or(Ok(()), Err)?;
        }
    }
    let verifier = Consumer::new(cluster.clone(), ConsumerOptions { auto_offset_reset: None, ..consumer_options() });
    let partitions: Vec<PartitionName> =
        (0..PARTITIONS).map(|it| PartitionName::new(TOPIC, PartitionIndex(it))).collect();
    let ends = Box::pin(verifier.end_offsets(&partitions, TIMEOUT)).await?;
    verifier.assign(partitions);
    for (tp, end) in ends {
        verifier.seek(&tp, end);
    }
    Ok(verifier)
}

fn consumer_options() -> ConsumerOptions {
    ConsumerOptions { request_timeout: REQUEST_TIMEOUT, ..ConsumerOptions::default() }
}

struct Clients {
    run: String,
    ledger: Arc<Lock<TrafficLedger>>,
    monitor: Arc<Monitor>,
}

impl Clients {
    async fn run(self, cluster: Cluster, verifier: Consumer, group_cluster: Cluster, stop: Shutdown) {
        let options = ProducerOptions { request_timeout: REQUEST_TIMEOUT, ..ProducerOptions::default() };
        let producer = Producer::new(cluster, options);
        let mut writers = Vec::new();
        for partition in 0..PARTITIONS {
            writers.push(Box::pin(self.produce(&producer, partition)));
        }
        let group = GroupOptions { auto_commit_interval: Some(Duration::from_secs(1)), ..GroupOptions::new(GROUP) };
        let member = Consumer::new(group_cluster, ConsumerOptions { group: Some(group), ..consumer_options() });
        runtime::select! {
            () = stop.requested() => {}
            _ = join_all(writers) => {}
            () = Box::pin(self.verify(&verifier)) => {}
            () = Box::pin(self.consume_until_idle(&member)) => {}
        }
        Box::pin(producer.close(POLL_TIMEOUT)).await;
        Box::pin(member.close(Duration::from_secs(2))).await;
        self.ledger.lock().report.is_running = false;
    }

    async fn produce(&self, producer: &Producer, partition: i32) {
        let interval = Duration::from_secs(PARTITIONS.unsigned_abs().into()) / RATE;
        for number in 1..u64::MAX {
            let started_at = time::now();
            let record = self.order(partition, number);
            self.ledger.lock().partitions[partition as usize].waiting_since = Some(started_at);
            let result = producer.send(TOPIC, Some(PartitionIndex(partition)), record).await;
            {
                let mut ledger = self.ledger.lock();
                ledger.partitions[partition as usize].waiting_since = None;
                ledger.report.longest_wait = ledger.report.longest_wait.max(started_at.elapsed());
                match result {
                    Ok(_) => ledger.acknowledge(partition as usize, number),
                    Err(error) => {
                        ledger.report.failed += 1;
                        ledger.report.error = Some(error.to_string());
                    }
                }
            }
            time::sleep_until(started_at + interval).await;
        }
    }

    fn order(&self, partition: i32, number: u64) -> ProducerRecord {
        const ITEMS: [&str; 5] = ["kettle", "lamp", "notebook", "teapot", "umbrella"];
        let id = format!("A-{}", 1_000 + number * PARTITIONS as u64 + partition as u64);
        let item = ITEMS[rand::range(0..ITEMS.len() as u64) as usize];
        let order = json!({"order": id, "item": item, "quantity": rand::range(1..5), "cents": rand::range(199..9_999)});
        let header = RecordHeader { key: HEADER.to_owned(), value: Some(format!("{}/{number}", self.run).into()) };
        ProducerRecord { headers: vec![header], ..ProducerRecord::value(order.to_string()).with_key(id) }
    }

    fn number_of(&self, record: &ConsumerRecord) -> Option<u64> {
        let header = record.headers.iter().find(|header| header.key == HEADER)?;
        str::from_utf8(header.value.as_ref()?).ok()?.strip_prefix(&self.run)?.strip_prefix('/')?.parse().ok()
    }

    async fn verify(&self, consumer: &Consumer) {
        loop {
            match consumer.poll(POLL_TIMEOUT).await {
                Ok(records) => {
                    for (record, number) in records.iter().filter_map(|it| Some((it, self.number_of(it)?))) {
                        self.ledger.lock().read(record.partition.0 as usize, number);
                    }
                }
                Err(ConsumerError::Position { partition, cause }) => {
                    if let PositionError::Truncated { position, diverges_at: Some((_, offset)) } = cause {
                        self.ledger.lock().report.lost += (position.offset.0 - offset.0).max(0).unsigned_abs();
                        consumer.seek(&partition, offset);
                    } else {
                        consumer.seek_to_end(&partition);
                        time::sleep(POLL_TIMEOUT).await;
                    }
                }
                Err(_) => time::sleep(POLL_TIMEOUT).await,
            }
        }
    }

    async fn consume_until_idle(&self, member: &Consumer) {
        member.subscribe([TOPIC]).expect("the consumer has a group");
        while !self.monitor.is_idle() {
            if member.poll(POLL_TIMEOUT).await.is_err() {
                time::sleep(POLL_TIMEOUT).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ledger_counts_skipped_record_as_lost_and_repeated_one_as_duplicated() {
        let mut ledger = TrafficLedger::default();
        ledger.read(0, 1);
        (1..=4).for_each(|number| ledger.acknowledge(0, number));
        [3, 3].into_iter().for_each(|number| ledger.read(0, number));
        let TrafficReport { acknowledged, verified, lost, duplicated, .. } = ledger.report;
        assert_eq!((acknowledged, verified, lost, duplicated), (4, 2, 1, 1));
    }
}
