//! Idempotent producers that send what a client library sends only by accident: retries of batches from long ago, old
//! producer epochs, gaps, and an administrator's markers. They also ask every broker to describe them.
//!
//! Only the newest producer writes new batches. The others go on retrying, while their batches are compacted, deleted
//! and moved, and while they expire. If the topic sets `max.message.bytes`, the client has it to itself: it changes the
//! limits, and sends batches that are just within or beyond them. `appends_match_model` judges the responses.

use super::{
    ClientSpec,
    inspect::{TIMEOUT, ask, keep_pace},
    neighbours::LastRequests,
    tenant::pick,
};
use bytes::Bytes;
use client::{
    Connection, PartitionName,
    cluster::{Cluster, ClusterOptions, ConnectionPurpose},
};
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis},
    messages::{
        DescribeProducersRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest, ProduceRequest,
        WriteTxnMarkersRequest,
        describe_producers_request::TopicRequest,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        produce_request::{PartitionProduceData, TopicProduceData},
        topic_name,
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
    record_batch::{BatchBuilder, BatchHeader, patch_max_timestamp},
    topic_name::OFFSETS_TOPIC,
};
use runtime::{rand, time};

const PRODUCERS_MAX: usize = 4;
/// The number of its batches that a producer may send again. A leader recognizes five.
const BATCHES_KEPT: usize = 7;
/// The partition that most faults aim at.
const PARTITION: PartitionIndex = PartitionIndex(0);
/// All records have one key, so that compaction removes them.
const KEY: &[u8] = b"resend";
const TOPIC_RESOURCE: i8 = 2;
const HOUR_MS: i64 = 3_600_000;
/// The values of `max.message.bytes`.
const SIZE_LIMITS: [usize; 2] = [400, 600];
/// The size of an uncompressed batch with one record of about that size, without its value.
const OVERHEAD_BYTES: usize = 70 + KEY.len();
/// The bounds on timestamps. The larger one admits a batch whose producer has expired on arrival.
const TIME_LIMITS_MS: [i64; 2] = [HOUR_MS, 48 * HOUR_MS];

pub(super) async fn run(cluster: Cluster, mut options: ClusterOptions, spec: &ClientSpec) {
    options.connection.is_observed = true;
    let owns_topic = spec.topic.properties.contains_key("max.message.bytes");
    cluster.track(&spec.topic.name);
    let mut client = Resender {
        cluster,
        name: PartitionName::new(&spec.topic.name, PARTITION),
        admin: owns_topic.then(|| Cluster::new(options)),
        producers: Vec::new(),
        last: LastRequests::default(),
    };
    while keep_pace(spec).await {
        if client.step().await.is_none() {
            client.cluster.request_refresh();
        }
    }
}

fn one_in(count: u64) -> bool {
    rand::range(0..count) == 0
}

struct Producer {
    id: ProducerId,
    epoch: i16,
    next_sequence: Sequence,
    coordinator_epoch: i32,
    sent: Vec<Bytes>,
}

impl Producer {
    /// Builds the next batch. It may start a new epoch, have an old one, or be out of sequence.
    fn next_batch(&mut self, timestamp: WallMillis) -> Bytes {
        let count = pick(&[1, 1, 2, 3]);
        let builder = records(count, timestamp);
        if one_in(4) {
            let epoch = ProducerEpoch((self.epoch + pick(&[-1, 0, 0, 1])).max(0));
            let sequence = pick(&[Sequence(0), self.next_sequence.plus(pick(&[-2, -1, 0, 1]))]);
            return builder.finish(self.id, epoch, sequence);
        }

        let batch = builder.finish(self.id, ProducerEpoch(self.epoch), self.next_sequence);
        self.next_sequence = self.next_sequence.plus(count);
        self.sent.push(batch.clone());
        if self.sent.len() > BATCHES_KEPT {
            self.sent.remove(0);
        }
        batch
    }
}

fn records(count: i32, timestamp: WallMillis) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..count {
        builder.push(timestamp, Some(KEY), Some(b"v"), &[]);
    }
    builder
}

/// Returns a batch that differs from one that was sent in just one of the values by which a leader recognizes a retry.
fn neighbour_of(sent: &Bytes) -> Bytes {
    let header = BatchHeader::parse(sent).expect("the client has built the batch");
    let mut epoch = header.producer_epoch;
    let mut first_sequence = header.base_sequence;
    let mut count = header.record_count;
    match rand::range(0..3) {
        0 => epoch = ProducerEpoch((epoch.0 + pick(&[-1, 1])).max(0)),
        1 => count += 1,
        _ => {
            // The last sequence number stays.
            first_sequence = first_sequence.plus(-1);
            count += 1;
        }
    }
    records(count, header.max_timestamp).finish(header.producer_id, epoch, first_sequence)
}

struct Resender {
    cluster: Cluster,
    name: PartitionName,
    /// The well-behaved client that changes the limits, if this workload has the topic to itself.
    admin: Option<Cluster>,
    /// The newest is the last.
    producers: Vec<Producer>,
    last: LastRequests,
}

impl Resender {
    /// Sends a random request. Returns `None` if the leader may have changed.
    async fn step(&mut self) -> Option<()> {
        let (leader, topic_id) = self.cluster.leader_and_topic_id(&self.name)?;
        let leader = self.cluster.connection(leader.broker, ConnectionPurpose::General, TIMEOUT).await.ok()?;
        if self.producers.is_empty() || one_in(15 * self.producers.len() as u64) {
            return self.add_producer(&leader).await;
        }

        let owns_topic = self.admin.is_some();
        let any = rand::range(0..self.producers.len() as u64) as usize;
        match rand::range(0..if owns_topic { 32 } else { 16 }) {
            0..5 => {
                let age_ms = if owns_topic && one_in(4) { 25 * HOUR_MS } else { 0 };
                let batch = self.producers.last_mut()?.next_batch(WallMillis(time::wall_now() - age_ms));
                if self.produce(&leader, topic_id, batch).await? != ErrorCode::None {
                    self.catch_up(&leader).await?;
                }
            }
            5..11 if !self.producers[any].sent.is_empty() => {
                let batch = pick(&self.producers[any].sent);
                self.produce(&leader, topic_id, if one_in(4) { neighbour_of(&batch) } else { batch }).await?;
            }
            5..14 => {
                let brokers = Vec::from_iter(self.cluster.view().brokers().keys().copied());
                let broker = *brokers.get(rand::range(0..brokers.len().max(1) as u64) as usize)?;
                let connection = self.cluster.connection(broker, ConnectionPurpose::General, TIMEOUT).await.ok()?;
                ask(&connection, &self.describe_request()).await?;
            }
            14..16 => {
                self.write_marker(&leader, &self.producers[any]).await?;
                self.catch_up(&leader).await?;
            }
            16..18 => self.change_limit().await?,
            _ => {
                self.produce(&leader, topic_id, batch_near_limit()).await?;
            }
        }
        Some(())
    }

    async fn add_producer(&mut self, broker: &Connection) -> Option<()> {
        let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(-1);
        let response = ask(broker, &request).await.filter(|response| response.error_code == 0)?;
        if self.producers.len() == PRODUCERS_MAX {
            self.producers.remove(rand::range(0..PRODUCERS_MAX as u64) as usize);
        }

        // A leader lets an unknown producer start anywhere, so also just before the sequence numbers wrap.
        let next_sequence = Sequence(pick(&[0, 0, i32::MAX - 2, i32::MAX - 1]));
        let id = response.producer_id.into();
        self.producers.push(Producer { id, epoch: 0, next_sequence, coordinator_epoch: 0, sent: Vec::new() });
        Some(())
    }

    async fn produce(&mut self, leader: &Connection, topic_id: TopicId, batch: Bytes) -> Option<ErrorCode> {
        let version = rand::range(3..14) as i16;
        let data = PartitionProduceData::default().with_index(PARTITION.0).with_records(Some(batch));
        let topic = TopicProduceData::default().with_partition_data(vec![data]);
        let topic =
            if version >= 13 { topic.with_topic_id(topic_id.0) } else { topic.with_name(topic_name(&self.name.topic)) };
        let request = ProduceRequest::default().with_acks(pick(&[1, -1])).with_timeout_ms(200);

        let response = self.last.call(leader, version, &request.with_topic_data(vec![topic])).await?;
        let code = ErrorCode::from_wire(response.responses.first()?.partition_responses.first()?.error_code);
        (code != ErrorCode::NotLeaderOrFollower).then_some(code)
    }

    /// Aborts a transaction that does not exist, with epochs near the current ones (KIP-664).
    async fn write_marker(&self, leader: &Connection, producer: &Producer) -> Option<()> {
        let topic = WritableTxnMarkerTopic::default().with_name(topic_name(&self.name.topic));
        let marker = WritableTxnMarker::default()
            .with_producer_id(producer.id.into())
            .with_producer_epoch(producer.epoch + pick(&[-1, 0, 0, 0, 0, 1]))
            .with_coordinator_epoch(producer.coordinator_epoch + pick(&[-1, 0, 1]))
            .with_transaction_version(pick(&[0, 1, 2]))
            .with_topics(vec![topic.with_partition_indexes(vec![PARTITION.0])]);
        ask(leader, &WriteTxnMarkersRequest::default().with_markers(vec![marker])).await.map(drop)
    }

    /// Asks for the first partitions of this client's topic, and then of the one with the groups' offsets.
    fn describe_request(&self) -> DescribeProducersRequest {
        let topic = |name: &str| TopicRequest::default().with_name(topic_name(name)).with_partition_indexes(vec![0, 1]);
        DescribeProducersRequest::default().with_topics(vec![topic(&self.name.topic), topic(OFFSETS_TOPIC)])
    }

    /// Lets each producer go on from where the leader says that it is.
    async fn catch_up(&mut self, leader: &Connection) -> Option<()> {
        let response = ask(leader, &self.describe_request()).await?;
        let states = &response.topics.first()?.partitions.first()?.active_producers;
        for producer in &mut self.producers {
            let state = states.iter().find(|state| state.producer_id.0 == producer.id.0);
            producer.next_sequence = state.map_or(Sequence(0), |state| Sequence(state.last_sequence).plus(1));
            if let Some(state) = state {
                producer.epoch = state.producer_epoch as i16;
                producer.coordinator_epoch = state.coordinator_epoch.max(0);
            }
        }
        Some(())
    }

    async fn change_limit(&self) -> Option<()> {
        let broker = self.admin.as_ref()?.any_connection(TIMEOUT).await.ok()?;
        let (name, value) = match rand::range(0..5) {
            0 => ("max.message.bytes", pick(&SIZE_LIMITS).to_string()),
            1 => ("message.timestamp.before.max.ms", pick(&TIME_LIMITS_MS).to_string()),
            2 => ("message.timestamp.after.max.ms", pick(&TIME_LIMITS_MS).to_string()),
            3 => ("message.timestamp.type", pick(&["CreateTime", "LogAppendTime"]).to_owned()),
            _ => ("compression.type", pick(&["producer", "uncompressed", "lz4"]).to_owned()),
        };
        let config = AlterableConfig::default().with_name(name.into()).with_value(Some(value.into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(self.name.topic.to_string().into())
            .with_configs(vec![config]);
        ask(&broker, &IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await.map(drop)
    }
}

/// Builds a batch without a producer. Its size is near a limit, or some of its records lack a key or have an unusual
/// timestamp.
fn batch_near_limit() -> Bytes {
    let now = time::wall_now();
    let mut builder =
        BatchBuilder::new(pick(&[Compression::None, Compression::None, Compression::Lz4, Compression::Zstd]));
    if one_in(3) {
        let value = vec![b'v'; pick(&SIZE_LIMITS) - OVERHEAD_BYTES + pick(&[0, 1])];
        builder.push(WallMillis(now), Some(KEY), Some(&value), &[]);
    } else {
        for _ in 0..rand::range(1..4) {
            // The leader's clock advances by a few milliseconds until the batch arrives.
            let near_bound = now + pick(&[-1, 1]) * pick(&TIME_LIMITS_MS) + rand::range(0..5) as i64;
            let timestamp = pick(&[now, now, now - 1, near_bound, near_bound]);
            builder.push(WallMillis(timestamp), (!one_in(6)).then_some(KEY), Some(b"v"), &[]);
        }
    }

    let mut batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec();
    if one_in(4) {
        patch_max_timestamp(&mut batch, WallMillis(now));
    }
    batch.into()
}
