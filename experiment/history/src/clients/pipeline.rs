//! A member of a consume-transform-produce pipeline (KIP-447). For each poll it writes one output record for each input
//! record, and its consumer's positions, in one transaction.
//!
//! The transaction ends before the next poll, and partitions move only during a poll, so no rebalance listener is
//! needed. A member that has lost its partitions meanwhile is fenced when it sends the offsets. After any outcome but a
//! successful commit, the member resumes at the group's stable offsets.

use super::{
    TransactionalProducer, chance, emit_polled, fetch_offsets, on_poll_error, partitions_of, pick, stop_within,
};
use crate::event::{ClientEvent, TransactionAction};
use client::{
    Consumer, ConsumerError, ConsumerOptions, ConsumerRecord, GroupOptions, GroupProtocol, OffsetAndMetadata,
    PartitionName,
    consumer::{IsolationLevel, OffsetResetStrategy},
};
use collections::SortedMap;
use protocol::ids::Offset;
use runtime::{rand, sync::Shutdown, time};
use std::{ops::Range, time::Duration};

/// How long a member stays in the group while there are faults, in milliseconds.
const LIFETIME_MS: Range<u64> = 3_000..30_000;
const POLL_TIMEOUT: Duration = Duration::from_millis(300);
/// The minimum time between two polls, which Kafka Streams calls `commit.interval.ms`.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for looking up offsets and for leaving the group.
const API_TIMEOUT: Duration = Duration::from_secs(1);
/// The percentage of transactions after which the member fetches the offsets of its partitions.
const FETCH_PERCENT: u32 = 20;

/// The behaviour of a pipeline member.
#[derive(Clone, Debug)]
pub struct PipelineOptions {
    /// The group of its consumer.
    pub group: GroupOptions,
    /// The name and initial partition count of the input topic.
    pub input: (String, i32),
    /// The same for each output topic.
    pub outputs: Vec<(String, i32)>,
    /// The maximum number of input records in a transaction.
    pub records_max: usize,
    /// How long it tries to process the rest of the input.
    pub stop_timeout: Duration,
}

/// Runs one member after another. Once `stopping` signals that the input is complete, it stays until the group's
/// offsets have reached the end of the input. Returns whether the stop timeout expired first.
pub async fn run(producer: TransactionalProducer, options: PipelineOptions, stopping: Shutdown) -> bool {
    let reader = ClientEvent::FIRST_MEMBER + producer.client * ClientEvent::IDS_PER_MEMBER;
    producer.emit(TransactionAction::ReadsCommitted { reader, group: Some(options.group.group_id.clone()) });
    let mut member = PipelineMember { producer, reader, ends: None, options };
    let has_expired =
        stop_within(member.options.stop_timeout, &stopping, async { while !member.run(&stopping).await {} }).await;
    member.producer.exit();
    has_expired
}

struct PipelineMember {
    producer: TransactionalProducer,
    reader: u32,
    /// The end offsets of the complete input.
    ends: Option<SortedMap<PartitionName, Offset>>,
    options: PipelineOptions,
}

impl PipelineMember {
    /// Joins the group, processes records, and leaves again. Returns whether the group has processed all input.
    async fn run(&mut self, stopping: &Shutdown) -> bool {
        let mut group = GroupOptions { auto_commit_interval: None, ..self.options.group.clone() };
        // The producer commits the offsets, and shares the consumer's connections only here. Java's is a client of its
        // own, which waits for its request timeout whatever the consumer has noticed.
        if let GroupProtocol::Classic(classic) = &mut group.protocol {
            classic.disconnects_from_coordinator = false;
        }
        let options = ConsumerOptions {
            group: Some(group),
            isolation_level: IsolationLevel::ReadCommitted,
            auto_offset_reset: Some(OffsetResetStrategy::Earliest),
            max_poll_records: self.options.records_max,
            ..ConsumerOptions::default()
        };
        let consumer = Consumer::new(self.producer.cluster.clone(), options);
        consumer.subscribe([self.options.input.0.as_str()]).expect("the consumer has a group");
        let leaves_at = time::now() + Duration::from_millis(rand::range(LIFETIME_MS));
        let mut committed = SortedMap::new();
        let mut is_done = false;
        while !is_done && (time::now() < leaves_at || self.producer.healed.is_requested()) {
            // The consumer cannot start while a predecessor's offsets are pending.
            self.producer.init().await;
            let next_poll = time::now() + COMMIT_INTERVAL;
            match consumer.poll(POLL_TIMEOUT).await {
                Ok(records) => {
                    // Positions also advance past markers and aborted records.
                    let positions = consumer.consumed();
                    if !records.is_empty() || positions.iter().any(|(tp, at)| committed.get(tp) != Some(at)) {
                        let is_committed = self.process(&consumer, &records, positions.clone()).await;
                        committed = if is_committed { positions } else { SortedMap::new() };
                    }
                    if records.len() < self.options.records_max {
                        time::sleep_until(next_poll).await;
                    }
                }
                Err(ConsumerError::Group(_)) => {
                    time::sleep(POLL_TIMEOUT).await;
                    break;
                }
                Err(error) => on_poll_error(&self.producer.cluster, &consumer, &error).await,
            }
            is_done = stopping.is_requested() && self.has_processed_everything(&consumer).await;
        }
        consumer.close(API_TIMEOUT).await;
        is_done
    }

    /// Runs the transaction for one poll. Returns whether it is known to have committed.
    async fn process(
        &mut self,
        consumer: &Consumer,
        records: &[ConsumerRecord],
        positions: SortedMap<PartitionName, OffsetAndMetadata>,
    ) -> bool {
        let group = consumer.group_metadata().expect("the consumer has a group");
        let partitions = positions.keys().cloned().collect();
        let mut is_committed = false;
        if self.producer.begin().await {
            let (topic, count) = pick(&self.options.outputs);
            let outputs = partitions_of(&self.producer.cluster, topic, *count);
            for record in records {
                emit_polled(record, self.reader);
                self.producer.send(&outputs[record.partition.0 as usize % outputs.len()]).await;
            }
            self.producer.maybe_pause(2).await;
            self.producer.send_offsets(positions, &group).await;
            self.producer.maybe_pause(2).await;
            is_committed = self.producer.end().await;
        }
        if !is_committed {
            consumer.rewind_to_committed();
        }
        if chance(FETCH_PERCENT) {
            fetch_offsets(self.producer.client, (consumer, &group.group_id), &partitions, API_TIMEOUT).await;
        }
        is_committed
    }

    async fn has_processed_everything(&mut self, consumer: &Consumer) -> bool {
        let cluster = &self.producer.cluster;
        let group = &self.options.group.group_id;
        if self.ends.is_none() {
            // The high watermarks, because a transaction below them may still commit.
            let uncommitted = Consumer::new(cluster.clone(), ConsumerOptions::default());
            let (topic, count) = &self.options.input;
            self.ends = uncommitted.end_offsets(&partitions_of(cluster, topic, *count), API_TIMEOUT).await.ok();
            if let Some(ends) = self.ends.clone() {
                self.producer.emit(TransactionAction::InputEnded { group: group.clone(), ends });
            }
        }
        let Some(ends) = &self.ends else { return false };
        let partitions = ends.keys().cloned().collect();
        let fetched = fetch_offsets(self.producer.client, (consumer, group), &partitions, API_TIMEOUT).await;
        fetched.is_some_and(|at| ends.iter().all(|(tp, end)| at.get(tp).copied().unwrap_or(Offset::ZERO) >= *end))
    }
}
