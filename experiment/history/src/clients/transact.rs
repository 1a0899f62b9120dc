//! A client that runs one transaction after another. Each writes to between one and four partitions, or to none. The
//! client reads with `read_committed` between its writes, so that transactions read from each other.
//!
//! Some transactions also send an offset to a group that has no members and no other client. Now and then an ordinary
//! commit follows while that offset is pending, and must stay the newer one.

use super::{CommittedReader, TransactionalProducer, chance, fetch_offsets, partitions_of, pick, stop_within};
use crate::event::TransactionAction;
use client::{Consumer, ConsumerOptions, GroupOptions, OffsetAndMetadata, PartitionName};
use collections::{SortedMap, SortedSet};
use protocol::ids::{Offset, PartitionIndex};
use runtime::{
    rand,
    sync::Shutdown,
    time::{self, Instant},
};
use std::{sync::Arc, time::Duration};

const PARTITIONS_MAX: u64 = 4;
/// The percentage of transactions without records.
const EMPTY_PERCENT: u32 = 8;
/// The percentage of transactions that wait for their acknowledgements before they end. The others may abort with
/// records in flight.
const WAIT_PERCENT: u32 = 50;
/// The percentage of pending offsets that are fetched, and the percentage that an ordinary commit follows.
const FETCH_PENDING_PERCENT: u32 = 15;
const OVERWRITE_PERCENT: u32 = 20;
/// The timeout of an offset commit or fetch. A fetch of a pending offset waits for a tenth of it.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(1);
/// How far a client that was held up may exceed its rate to catch up.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);

/// The behaviour of a client.
#[derive(Clone, Debug)]
pub struct TransactOptions {
    /// The name and initial partition count of each topic that it writes. It reads the first.
    pub topics: Vec<(String, i32)>,
    /// Further topics, which are deleted and recreated. Only transactions of version 2 write them: the others address
    /// topics by name, so the history could not say which topic has a record.
    pub recreated_topics: Vec<(String, i32)>,
    /// The records per second.
    pub rate_per_s: u32,
    /// The number of records after which it begins no further transaction.
    pub records: Option<u64>,
    /// The maximum number of records in a transaction.
    pub records_max: usize,
    /// The percentage of transactions that send an offset.
    pub offsets_percent: u32,
    /// How long it tries to end its last transaction.
    pub stop_timeout: Duration,
}

/// Runs the client until `stopping` is signalled and its transaction has ended. Returns whether the stop timeout
/// expired first.
pub async fn run(producer: TransactionalProducer, options: TransactOptions, stopping: Shutdown) -> bool {
    let (topic, count) = &options.topics[0];
    let reader =
        CommittedReader::new(&producer.cluster, producer.client, &partitions_of(&producer.cluster, topic, *count));
    let mut client = Transactor { producer, reader, group: None, groups: 0, due: time::now(), options };
    let has_expired = stop_within(client.options.stop_timeout, &stopping, async {
        while !stopping.is_requested() && client.options.records.is_none_or(|records| client.producer.sent < records) {
            client.producer.init().await;
            if client.producer.begin().await {
                client.transact().await;
            }
        }
    })
    .await;
    client.producer.exit();
    has_expired
}

struct Transactor {
    producer: TransactionalProducer,
    reader: CommittedReader,
    group: Option<PrivateGroup>,
    /// The number of groups that it has used.
    groups: u32,
    /// When the next record is due.
    due: Instant,
    options: TransactOptions,
}

impl Transactor {
    async fn transact(&mut self) {
        let recreated = self.options.recreated_topics.iter().filter(|_| self.producer.addresses_topics_by_id());
        let topics: Vec<_> = self.options.topics.iter().chain(recreated).collect();
        let destinations: Vec<PartitionName> = (0..rand::range(1..PARTITIONS_MAX + 1))
            .map(|_| {
                let (topic, count) = pick(&topics);
                pick(&partitions_of(&self.producer.cluster, topic, *count)).clone()
            })
            .collect();
        let records = if chance(EMPTY_PERCENT) { 0 } else { rand::range(1..self.options.records_max as u64 + 1) };
        // The liveness check waits for a commit, and a long transaction of a slow client may time out.
        let records = if self.producer.healed.is_requested() { 1 } else { records };
        let reads_after = rand::range(0..records + 1);
        for sent in 0..=records {
            if sent > 0 {
                self.producer.send(&destinations[sent as usize % destinations.len()]).await;
            }
            if sent == reads_after {
                self.reader.poll(Duration::ZERO).await;
            }
            self.pace().await;
        }
        let sends_offset = chance(self.options.offsets_percent);
        if sends_offset {
            self.send_offset().await;
        }
        if chance(WAIT_PERCENT) {
            self.producer.record_deliveries().await;
        }
        self.producer.maybe_pause(2).await;
        self.producer.end().await;
        if let Some(group) = self.group.as_ref().filter(|_| sends_offset) {
            group.fetch(self.producer.client, OFFSETS_TIMEOUT).await;
        }
        self.group.take_if(|group| group.is_retired);
    }

    /// Waits until the next record is due.
    async fn pace(&mut self) {
        self.producer.maybe_pause(self.options.records_max as u64 + 2).await;
        let now = time::now();
        if now > self.due + CATCH_UP_MAX {
            self.due = now;
        }
        self.due += Duration::from_secs(1) / self.options.rate_per_s.max(1);
        time::sleep_until(self.due).await;
    }

    async fn send_offset(&mut self) {
        let Self { producer, group, groups, options, .. } = self;
        let group = group.get_or_insert_with(|| {
            *groups += 1;
            PrivateGroup::new(producer, *groups, &options.topics[0].0)
        });
        let unanswered = producer.unanswered_writes();
        let metadata = group.consumer.group_metadata().expect("the consumer has a group");
        producer.send_offsets(group.next_offsets(), &metadata).await;
        if chance(FETCH_PENDING_PERCENT) {
            group.fetch(producer.client, OFFSETS_TIMEOUT / 10).await;
        }
        // A delayed copy of the transactional commit would rightly replace the ordinary one.
        if unanswered.is_some() && producer.unanswered_writes() == unanswered && chance(OVERWRITE_PERCENT) {
            let offsets = group.next_offsets();
            group.is_retired = true;
            if group.consumer.commit_offsets(offsets.clone(), OFFSETS_TIMEOUT).await.is_ok() {
                let offsets = offsets.into_iter().map(|(tp, committed)| (tp, committed.offset)).collect();
                producer.emit(TransactionAction::OffsetsOverwritten { group: group.id.clone(), offsets });
            }
        }
    }
}

/// A group without members, whose one offset counts the commits of one client.
struct PrivateGroup {
    id: Arc<str>,
    consumer: Consumer,
    partition: PartitionName,
    offset: Offset,
    /// Whether an ordinary commit was sent. A delayed copy of it could replace any later offset.
    is_retired: bool,
}

impl PrivateGroup {
    fn new(producer: &TransactionalProducer, number: u32, topic: &str) -> Self {
        let id = format!("offsets-of-{topic}-{}-{number}", producer.client);
        let group = GroupOptions { auto_commit_interval: None, ..GroupOptions::new(&id) };
        let options = ConsumerOptions { group: Some(group), ..ConsumerOptions::default() };
        Self {
            id: id.into(),
            consumer: Consumer::new(producer.cluster.clone(), options),
            partition: PartitionName::new(topic, PartitionIndex(0)),
            offset: Offset::ZERO,
            is_retired: false,
        }
    }

    fn next_offsets(&mut self) -> SortedMap<PartitionName, OffsetAndMetadata> {
        self.offset = self.offset.plus(1);
        let next = OffsetAndMetadata { offset: self.offset, leader_epoch: None, metadata: String::new() };
        [(self.partition.clone(), next)].into()
    }

    async fn fetch(&self, client: u32, timeout: Duration) {
        fetch_offsets(client, (&self.consumer, &self.id), &SortedSet::from([self.partition.clone()]), timeout).await;
    }
}
