//! Test fixture: the topic `orders`, and its mirror `copy-orders`.

use crate::invariants::{
    Invariant,
    fixture::{Fixture, messages, orders, partition_of, set},
};
use broker_events::ReplicaEvent;
use metadata::{
    config::mirror,
    record::{ConfigResource, Record},
};
use protocol::{
    api::Plane,
    compression::Compression,
    ids::*,
    messages::{ProduceRequest, ProduceResponse},
    record_batch::{
        BatchBuilder, BatchHeader, EndTransactionMarker,
        mirroring::{as_mirror_append, gap_marker},
        patch,
    },
};
use storage::event::{AppendOrigin, BatchKind, LogEvent, LogWrite};
use uuid::Uuid;

const NAME: &str = "copy-orders";
pub const COPY: TopicPartition =
    TopicPartition { topic_id: TopicId(Uuid::from_u128(77)), partition: PartitionIndex(0) };

pub fn with_mirror(invariant: Invariant) -> Fixture {
    with_configured_mirror(invariant, &[])
}

pub fn with_configured_mirror(invariant: Invariant, configs: &[(&str, &str)]) -> Fixture {
    let origin = format!("continuous:0:{}:cluster", orders().topic_id);
    let mut fixture = Fixture::new(invariant)
        .cluster()
        .record(Record::Topic { name: NAME.into(), topic_id: COPY.topic_id })
        .configure(ConfigResource::Topic(NAME.into()), mirror::KEY, Some(&origin));
    for &(key, value) in configs {
        fixture = fixture.configure(ConfigResource::Topic(NAME.into()), key, Some(value));
    }
    fixture.record(partition_of(COPY, &[1, 2, 3]))
}

pub fn record(offset: i64, value: Option<&str>) -> Vec<u8> {
    record_of_epoch(offset, value, 0)
}

pub fn record_of_epoch(offset: i64, value: Option<&str>, source_epoch: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(WallMillis(0), Some(b"key"), value.map(str::as_bytes), &[]);
    let mut batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence(source_epoch)).to_vec();
    patch(&mut batch, Offset(offset), LeaderEpoch(0));
    batch
}

pub fn gap(from: i64, to: i64, source_epoch: i32) -> Vec<u8> {
    gap_marker(Offset(from)..Offset(to), LeaderEpoch(source_epoch), WallMillis(0)).to_vec()
}

impl Fixture {
    /// Broker 1 appends a batch in leader epoch 0, and commits it.
    pub fn write_batch(mut self, partition: TopicPartition, batch: &[u8]) -> Self {
        let header = BatchHeader::parse(batch).unwrap();
        let marker = BatchKind::Control(EndTransactionMarker::from_batch(batch));
        self.ledger.written.observe(&LogWrite { partition, batches: batch.to_vec() });
        let appended = LogEvent::Appended {
            partition,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            leader_epoch: LeaderEpoch(0),
            crc: header.crc,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            kind: if header.is_control() { marker } else { BatchKind::Plain },
            origin: AppendOrigin::Leader,
        };
        let committed = ReplicaEvent::HighWatermark {
            partition,
            leader_epoch: LeaderEpoch(0),
            leading: true,
            high_watermark: header.next_offset(),
            log_end_offset: header.next_offset(),
            isr: set(&[1, 2, 3]),
            maximal_isr: set(&[1, 2, 3]),
            effective_min_isr: 2,
        };
        self.log(1, appended).replica(1, committed)
    }

    /// A copier writes a batch to the mirror.
    pub fn copy_batch(self, batch: &[u8]) -> Self {
        let exchange = messages(13, &as_mirror_append(ProduceRequest::default()), Some(ProduceResponse::default()));
        self.receive(1, 0, Plane::Client, &exchange).write_batch(COPY, batch).complete(1, &exchange)
    }

    /// Broker 1 raises its log start offset of the mirror.
    pub fn start_mirror_at(self, offset: i64) -> Self {
        self.log(1, LogEvent::StartAdvanced { partition: COPY, to: Offset(offset), kept_bytes: 0 })
    }

    pub fn promote_mirror(self) -> Self {
        self.configure(ConfigResource::Topic(NAME.into()), mirror::KEY, Some(mirror::PROMOTED))
    }
}
