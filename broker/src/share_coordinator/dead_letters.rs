//! Dead-letter topics: a partition's leader writes a record for each offset that a share group gives up (KIP-1191,
//! Kafka's `ShareGroupDLQStateManager`).
//!
//! A dead letter is written at least once, with acks=all. Kafka drops it after five failed attempts; this writer retries
//! for as long as the broker leads the source partition, and the next leader starts again at the group's first fetch. As
//! in Kafka, it is dropped if the configuration does not allow the topic, or if the topic refuses it even without the
//! copy of its record.
//!
//! The broker writes in its own name, and only to a topic that has the configured prefix and accepts dead letters.

use super::calls::{PRODUCE_TIMEOUT, ProduceCall, while_leader};
use super::persister::{BACKOFF_MAX, BACKOFF_MIN, CREATION_BACKOFF};
use crate::clock::wall_now;
use crate::inter_broker::{InterBrokerClient, channel::BrokerChannel};
use crate::partition::{acknowledgement::Acks, storage_error};
use crate::{auto_creation::AutoTopicCreation, batch_validation::validate_own_batch};
use crate::{metadata_cache::MetadataCache, metrics::DeadLetterMetrics};
use crate::{replica_manager::ReplicaManager, topic_configs::TopicConfigCache};
use bytes::{Bytes, BytesMut};
use collections::SortedMap;
use metadata::config::{
    Properties,
    share::{ShareGroupConfig, check_dead_letter_topic},
};
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{BrokerId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition},
    record_batch::{BatchBuilder, DecompressedBatch, RecordHeader, batches},
    share::{SharePartitionKey, StateBatch},
};
use runtime::{disk::DiskWork, mutant, sync::Semaphore, task, time};
use std::{ops::Range, sync::Arc};

/// The size at which a batch of dead letters is full, in bytes: half the default `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;
/// The maximum decompressed size of a batch whose records are copied, in bytes.
const SOURCE_BYTES_MAX: usize = 128 << 20;
/// The most batches that a broker decompresses at once for their copies.
const DECOMPRESSIONS_MAX: usize = 2;

/// The keys and values of original records.
type Originals = SortedMap<Offset, [Option<Bytes>; 2]>;

/// Why a share group gave up a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterCause {
    /// A member rejected it.
    Rejected,
    /// It reached `share.delivery.count.limit`.
    DeliveryLimit,
}

/// Writes the dead letters of the share partitions that this broker leads.
pub struct DeadLetterWriter {
    node_id: BrokerId,
    properties: Arc<Properties>,
    metadata: MetadataCache,
    partitions: Arc<ReplicaManager>,
    creation: Arc<AutoTopicCreation>,
    topic_configs: TopicConfigCache,
    leaders: BrokerChannel<ProduceCall>,
    decompressions: Arc<Semaphore>,
    metrics: DeadLetterMetrics,
}

/// The dead letters of one range that have yet to be written.
struct PendingLetters<'a> {
    key: &'a SharePartitionKey,
    range: StateBatch,
    cause: DeadLetterCause,
    /// The original records below `read_end`.
    originals: Originals,
    read_end: Offset,
    /// The most letters in one batch. It is halved when the topic refuses a batch.
    count_max: i64,
}

impl PendingLetters<'_> {
    /// Builds a batch of the first letters, and returns it with their number. An offset whose record is deleted has a
    /// letter with only the headers. A compacted topic refuses a letter without a key, so there it gets a unique one.
    /// It also gets an empty value for none, because the cleaner would remove a tombstone.
    fn batch(&self, source_topic: &str, is_compacted: bool) -> (Bytes, i64) {
        let message = match self.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let mut batch = BatchBuilder::new(Compression::None);
        let mut count = 0;
        let first = self.range.first_offset;
        while count < self.count_max && first.plus(count) < self.read_end && batch.size_estimate() < BATCH_BYTES {
            let offset = first.plus(count);
            let headers = [
                ("__dlq.errors.topic", source_topic.to_owned()),
                ("__dlq.errors.partition", self.key.tp.partition.to_string()),
                ("__dlq.errors.offset", offset.to_string()),
                ("__dlq.errors.group", self.key.group_id.clone()),
                ("__dlq.errors.delivery.count", self.range.delivery_count.to_string()),
                ("__dlq.errors.message", message.to_owned()),
            ];
            let headers = headers.map(|(key, value)| RecordHeader { key: key.to_owned(), value: Some(value.into()) });
            let [key, value] = self.originals.get(&offset).cloned().unwrap_or_default();
            let key = key.or_else(|| is_compacted.then(|| Bytes::from(format!("{}:{offset}", self.key))));
            let value = value.or_else(|| is_compacted.then(Bytes::new));
            batch.push(wall_now(), key.as_deref(), value.as_deref(), &headers);
            count += 1;
        }
        (batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE), count)
    }

    fn remaining(&self) -> i64 {
        self.range.last_offset.0 - self.range.first_offset.0 + 1
    }
}

impl DeadLetterWriter {
    /// Creates a writer without connections.
    pub(crate) fn new(
        brokers: &InterBrokerClient,
        properties: &Arc<Properties>,
        metadata: &MetadataCache,
        partitions: &Arc<ReplicaManager>,
        creation: &Arc<AutoTopicCreation>,
    ) -> Self {
        Self {
            node_id: brokers.local,
            properties: properties.clone(),
            metadata: metadata.clone(),
            partitions: partitions.clone(),
            creation: creation.clone(),
            topic_configs: TopicConfigCache::new(properties.clone()),
            leaders: BrokerChannel::new(brokers, "dead-letters"),
            decompressions: Arc::new(Semaphore::new(DECOMPRESSIONS_MAX)),
            metrics: DeadLetterMetrics::default(),
        }
    }

    /// Returns the counters of all share groups.
    pub fn metrics(&self) -> &DeadLetterMetrics {
        &self.metrics
    }

    /// Returns when each offset of `range` has a committed dead letter or can never have one, so that it may be archived.
    /// It never gives up: the share partition drops this future when it ends.
    pub async fn write(&self, key: &SharePartitionKey, range: StateBatch, cause: DeadLetterCause) {
        let originals = SortedMap::new();
        let read_end = range.first_offset;
        let mut letters = PendingLetters { key, range, cause, originals, read_end, count_max: i64::MAX };
        let mut backoff = BACKOFF_MIN;
        while letters.remaining() > 0 {
            match Box::pin(self.attempt(&mut letters)).await {
                Ok(count) => letters.range.first_offset = letters.range.first_offset.plus(count),
                Err(error) => {
                    self.metrics.failed_attempts.add(1);
                    if backoff < BACKOFF_MAX && backoff * 2 >= BACKOFF_MAX {
                        tracing::warn!(share_partition = %key, %error, "dead letters cannot be written: retrying");
                    }
                    time::sleep(backoff).await;
                    backoff = BACKOFF_MAX.min(backoff * 2);
                }
            }
        }
    }

    /// Tries one batch under the current configuration, and returns how many letters are now written or dropped.
    #[mutant("dead-letter-is-not-retried", Err(error) => Ok(count))]
    async fn attempt(&self, letters: &mut PendingLetters<'_>) -> Result<i64, ErrorCode> {
        let image = self.metadata.image();
        let key = letters.key;
        let first = letters.range.first_offset;
        let dropped = |count: i64, reason: &str| {
            tracing::error!(share_partition = %key, offset = %first, count, reason, "dead letters dropped");
            self.metrics.dropped.add(count.unsigned_abs());
            Ok(count)
        };
        let config = ShareGroupConfig::of(&image, &self.properties, &key.group_id);
        let Some(name) = config.dead_letter_topic else {
            return dropped(letters.remaining(), "the group no longer has a dead-letter topic");
        };
        if let Err(reason) = check_dead_letter_topic(&image, &self.properties, &name) {
            return dropped(letters.remaining(), &reason);
        }
        let Some(topic) = image.topic_by_name(&name) else {
            self.creation.create_internal(&name, time::now() + PRODUCE_TIMEOUT).await;
            let exists =
                self.metadata.wait_until(time::now() + CREATION_BACKOFF, |image| image.topic_by_name(&name).is_some());
            return if exists.await { Ok(0) } else { Err(ErrorCode::UnknownTopicOrPartition) };
        };
        let topic_config = self.topic_configs.get(&image, &topic.name);
        if !config.copies_dead_letters {
            letters.originals = SortedMap::new();
            letters.read_end = letters.range.last_offset.plus(1);
        } else if letters.read_end <= first {
            self.read_originals(letters, topic_config.max_message_bytes as usize).await?;
        }
        let source = image.topic(key.tp.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let (batch, count) = letters.batch(&source.name, topic_config.cleanup_policy.compact);
        let partition = PartitionIndex(key.tp.partition.0 % (topic.partition_count() as i32).max(1));
        match self.produce(TopicPartition { topic_id: topic.id, partition }, batch).await {
            Ok(()) => {
                self.metrics.written.add(count.unsigned_abs());
                Ok(count)
            }
            Err(error @ (ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidRecord)) => {
                if count > 1 {
                    letters.count_max = count / 2;
                } else if letters.originals.remove(&first).is_some() {
                    tracing::warn!(share_partition = %key, offset = %first, %error, "dead letter omits its record");
                } else {
                    return dropped(1, &format!("topic {name} returns {error}: check its max.message.bytes"));
                }
                Ok(0)
            }
            Err(error) => Err(error),
        }
    }

    /// Reads the source batch with the first pending offset.
    async fn read_originals(&self, letters: &mut PendingLetters<'_>, record_bytes_max: usize) -> Result<(), ErrorCode> {
        let wanted = letters.range.first_offset..letters.range.last_offset.plus(1);
        let replica = self.partitions.get(letters.key.tp).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let summary = replica.summary();
        let read = match replica.read_offloaded_batch(wanted.start).await.map_err(|error| error.error_code())? {
            Some(batch) => Ok(Some((batch, summary.log_generation))),
            None => replica.lock_unless_stalled().map_err(storage_error)?.read_in_epoch(
                summary.leader_epoch,
                wanted.start,
                1,
            ),
        };
        let Some((slice, generation)) = read.map_err(|error| error.error_code())? else {
            letters.read_end = wanted.end;
            return Ok(());
        };
        let read_end = slice.next_offset.clamp(wanted.start.plus(1), wanted.end);
        let read = replica.disk().blocking(DiskWork::InternalRead, move || (slice.check(), slice.slice.read())).await;
        if let Ok((Err(error), _)) = &read {
            replica.on_read_error(error, generation);
        }
        let Ok((Ok(()), Ok(bytes))) = read else { return Err(ErrorCode::KafkaStorageError) };
        let permit = self.decompressions.clone().acquire_owned().await.expect("the semaphore is never closed");
        let key = letters.key.clone();
        let copied = task::blocking(move || {
            let _permit = permit;
            copy_originals(&key, &bytes, wanted.start..read_end, record_bytes_max)
        });
        (letters.originals, letters.read_end) = copied.await.map_err(|_| ErrorCode::UnknownServerError)?;
        Ok(())
    }

    /// Validates a batch as its leader would, and writes it with acks=all.
    async fn produce(&self, tp: TopicPartition, batch: Bytes) -> Result<(), ErrorCode> {
        let image = self.metadata.image();
        let leader = image.partition(tp).and_then(|state| state.leader).ok_or(ErrorCode::LeaderNotAvailable)?;
        let config = self.topic_configs.get(&image, &image.topic(tp.topic_id).ok_or(ErrorCode::UnknownTopicId)?.name);
        let (batch, header) = validate_own_batch(batch, config).await?;
        if leader != self.node_id {
            let call = self.leaders.call(&image, (leader, Some(tp.partition)), ProduceCall { tp, batch });
            return while_leader(&self.metadata, tp, leader, call).await?;
        }
        let replica = self.partitions.get(tp).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut batch = BytesMut::from(batch);
        let appended =
            replica.append_when_ready(|leader| leader.append_as_leader(&mut batch, &[header], Acks::All)).await;
        let Some(commit) = appended.map_err(|error| error.error_code())?.delayed else { return Ok(()) };
        commit.wait_until(time::now() + PRODUCE_TIMEOUT).await.map_err(|error| error.error_code())
    }
}

/// Copies the first `wanted` records, enough for one batch of letters, and returns them with the offset of the rest. No
/// more than that stays in memory while the dead-letter topic is unavailable.
fn copy_originals(
    key: &SharePartitionKey,
    bytes: &[u8],
    wanted: Range<Offset>,
    record_bytes_max: usize,
) -> (Originals, Offset) {
    let mut originals = Originals::new();
    let mut copied_bytes = 0;
    for (header, batch) in batches(bytes).map_while(Result::ok).filter(|(header, _)| !header.is_control()) {
        // A batch that is intact and cannot be decoded may be the very reason for the dead letter.
        let Ok(batch) = DecompressedBatch::decompress(batch, SOURCE_BYTES_MAX) else { continue };
        let records = batch.records().map_while(Result::ok);
        let records = records.map(|it| (header.base_offset.plus(i64::from(it.offset_delta)), [it.key, it.value]));
        for (offset, parts) in records.filter(|(offset, _)| wanted.contains(offset)) {
            if copied_bytes >= BATCH_BYTES {
                return (originals, offset);
            }
            let size: usize = parts.iter().flatten().map(|part| part.len()).sum();
            if size > record_bytes_max {
                tracing::warn!(share_partition = %key, %offset, size, "dead letter omits its record");
            } else {
                copied_bytes += size;
                originals.insert(offset, parts.map(|part| part.map(Bytes::copy_from_slice)));
            }
        }
    }
    (originals, wanted.end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{TopicId, WallMillis};

    #[test]
    fn copies_fill_one_batch_and_omit_oversized_records() {
        let mut batch = BatchBuilder::new(Compression::None);
        for size in [1, 1, BATCH_BYTES + 1, BATCH_BYTES, 1] {
            batch.push(WallMillis(0), None, Some(vec![0; size].as_slice()), &[]);
        }
        let batch = batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        let tp = TopicPartition { topic_id: TopicId::ZERO, partition: PartitionIndex(0) };
        let key = SharePartitionKey { group_id: "workers".into(), tp };
        let (originals, end) = copy_originals(&key, &batch, Offset(1)..Offset(5), BATCH_BYTES);
        assert_eq!((originals.keys().map(|offset| offset.0).collect::<Vec<_>>(), end), (vec![1, 3], Offset(4)));
    }
}
