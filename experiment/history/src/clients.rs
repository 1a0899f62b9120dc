//! Clients that record their operations in the client history, and need nothing of the simulator. The workloads of a
//! scenario and `gregor verify --transactions` both run them.

mod committed_reader;
mod pending;
pub mod pipeline;
pub mod transact;
mod transactional_producer;

pub use committed_reader::CommittedReader;
pub use pending::PendingOperations;
pub use transactional_producer::{TransactionOptions, TransactionalProducer};

use crate::event::{
    Application, ClientEvent, NamedPartition, ReaderAction, ReaderEvent, RecordKey, RecordTag, RejectionCause,
    ShareAction, ShareClientEvent, TransactionAction, TransactionEvent,
};
use client::{
    ConsumerRecord, PartitionName,
    cluster::Cluster,
    consumer::{Consumer, ConsumerError, PositionError},
    producer::{ProduceError, ProduceErrorKind, ProducerRecord},
};
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{Offset, PartitionIndex, TopicId},
    record_batch::RecordHeader,
};
use runtime::{observe, rand, sync::Shutdown, time};
use std::{sync::Arc, time::Duration};

/// Records an action of a transactional producer or a `read_committed` consumer.
pub fn emit_transaction(client: u32, action: TransactionAction) {
    observe::emit(|| TransactionEvent { client, action });
}

/// Records the positions of a consumer that stops polling at the end of the run.
pub fn emit_positions(application: Application, consumer: &Consumer) {
    let position = |partition: PartitionName| Some((partition.clone(), consumer.position(&partition)?.offset));
    let positions = || consumer.assignment().into_iter().filter_map(position).collect();
    observe::emit(|| ReaderEvent { application, action: ReaderAction::Reached(positions()) });
}

/// Returns the partitions of a topic that was created with `count` of them, and any that an operator has added since.
pub fn partitions_of(cluster: &Cluster, topic: &str, count: i32) -> Vec<PartitionName> {
    let known = cluster.cached_topic(topic).map_or(0, |topic| topic.partitions.len() as i32);
    (0..count.max(known)).map(|index| PartitionName::new(topic, PartitionIndex(index))).collect()
}

/// Runs a client, but for at most `grace` after it was asked to stop: a cluster that has lost data may never let it end
/// its transaction. Returns whether `grace` expired.
async fn stop_within(grace: Duration, stopping: &Shutdown, client: impl Future<Output = ()>) -> bool {
    let expired = async {
        stopping.requested().await;
        time::sleep(grace).await;
    };
    runtime::select! {
        () = client => false,
        () = expired => true,
    }
}

fn chance(percent: u32) -> bool {
    rand::range(0..100) < u64::from(percent)
}

fn pick<T>(items: &[T]) -> &T {
    &items[rand::range(0..items.len() as u64) as usize]
}

/// Fetches the stable offsets of the consumer's group, and records the result.
async fn fetch_offsets(
    client: u32,
    (consumer, group): (&Consumer, &Arc<str>),
    partitions: &SortedSet<PartitionName>,
    timeout: Duration,
) -> Option<SortedMap<PartitionName, Offset>> {
    emit_transaction(client, TransactionAction::OffsetFetchInvoked { group: group.clone() });
    let fetched = consumer.committed(partitions, timeout).await.ok()?;
    let value = |tp| fetched.get(tp).map(|fetched| (fetched.offset, fetched.metadata.clone()));
    let offsets = partitions.iter().map(|tp| (tp.clone(), value(tp))).collect();
    emit_transaction(client, TransactionAction::OffsetsFetched { offsets });
    Some(fetched.into_iter().map(|(tp, fetched)| (tp, fetched.offset)).collect())
}

/// Adds the topic id from the client's current metadata to a partition name. The id is zero if the topic is unknown.
pub fn with_topic_id(cluster: &Cluster, name: PartitionName) -> NamedPartition {
    let topic_id = cluster.cached_topic(&name.topic).map_or(TopicId::ZERO, |topic| topic.topic_id);
    NamedPartition::new(name, topic_id)
}

/// Handles a failed poll, and backs off before the next one. After a log truncation the consumer seeks to the
/// divergence point, as an application would. A corrupt batch is recorded in the history.
pub async fn on_poll_error(cluster: &Cluster, consumer: &Consumer, error: &ConsumerError) {
    if let ConsumerError::Position { partition, cause: PositionError::Truncated { diverges_at, .. } } = error {
        match diverges_at {
            Some((_, offset)) => consumer.seek(partition, *offset),
            None => consumer.seek_to_beginning(partition),
        };
    }
    if let ConsumerError::CorruptBatch { partition, offset, .. } = error {
        let from = with_topic_id(cluster, partition.clone());
        observe::emit(|| ClientEvent::PolledCorrupt { from, offset: *offset });
    }
    time::sleep(Duration::from_millis(200)).await;
}

/// The record header that carries the tag of a tombstone, which has no value.
const TAG_HEADER: &str = "tag";

fn header<'a>(record: &'a ConsumerRecord, key: &str) -> Option<&'a [u8]> {
    record.headers.iter().find(|header| header.key == key)?.value.as_deref()
}

/// Returns the group, the partition and the offset that a dead letter names (`ShareGroupDLQStateManager`).
pub fn dead_letter_origin(record: &ConsumerRecord) -> Option<(&str, PartitionName, Offset)> {
    let text = |key| str::from_utf8(header(record, key)?).ok();
    let tp =
        PartitionName::new(text("__dlq.errors.topic")?, PartitionIndex(text("__dlq.errors.partition")?.parse().ok()?));
    Some((text("__dlq.errors.group")?, tp, Offset(text("__dlq.errors.offset")?.parse().ok()?)))
}

fn stored_tag(record: &ConsumerRecord) -> Option<RecordTag> {
    record.value.as_deref().or_else(|| header(record, TAG_HEADER)).and_then(RecordTag::from_value)
}

/// Returns the tag of a record that a workload has produced. A dead letter has none, even if it is a copy of one.
pub fn tag_of(record: &ConsumerRecord) -> Option<RecordTag> {
    stored_tag(record).filter(|_| dead_letter_origin(record).is_none())
}

/// Returns the partition from which a record was read.
pub fn source_of(record: &ConsumerRecord) -> NamedPartition {
    NamedPartition { topic: record.topic.clone(), topic_id: record.topic_id, partition: record.partition }
}

/// Records an action of a share group's member, or with an empty `member_id` that of another client.
pub fn emit_share(group: &str, member_id: &str, action: ShareAction) {
    observe::emit(|| ShareClientEvent { group: group.into(), member_id: member_id.into(), action });
}

/// Records that a consumer received a record.
pub fn emit_polled(record: &ConsumerRecord, reader: u32) {
    if let Some((group, tp, offset)) = dead_letter_origin(record).filter(|_| reader == ClientEvent::DRAIN) {
        emit_share(group, "", ShareAction::DeadLetterRead(tp, offset, stored_tag(record)));
    }
    let from = source_of(record);
    let offset = record.offset;
    let tag = tag_of(record);
    observe::emit(|| match tag {
        Some(tag) => ClientEvent::Polled { from, offset, tag, reader },
        None => ClientEvent::PolledForeign { from, offset, reader },
    });
}

/// Builds the record for a tag, with a value of `bytes` bytes or else of the tag alone. A tombstone has no value, so it
/// carries the tag in a header.
pub fn tagged_record(tag: RecordTag, keyed: Option<RecordKey>, bytes: Option<u32>) -> ProducerRecord {
    let with_value = || ProducerRecord::value(tag.padded_value(bytes.unwrap_or(0) as usize));
    match keyed {
        None => with_value(),
        Some(RecordKey { key, is_tombstone: false }) => with_value().with_key(key.to_be_bytes().to_vec()),
        Some(RecordKey { key, is_tombstone: true }) => {
            let tag = RecordHeader { key: TAG_HEADER.into(), value: Some(tag.to_value().to_vec().into()) };
            ProducerRecord { headers: vec![tag], ..ProducerRecord::default() }.with_key(key.to_be_bytes().to_vec())
        }
    }
}

/// Records a failed send, as rejected or as indeterminate.
pub fn emit_failure(to: &NamedPartition, tag: RecordTag, error: &ProduceError) {
    observe::emit(|| match error.kind {
        ProduceErrorKind::Rejected => ClientEvent::SendRejected {
            to: to.clone(),
            tag,
            cause: RejectionCause::of(&error.cause),
            error: error.to_string(),
        },
        ProduceErrorKind::Unknown => ClientEvent::SendUnknown { to: to.clone(), tag },
    });
}
