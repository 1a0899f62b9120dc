//! Dead-letter topics: a partition's leader writes a record for each offset that a share group gives up (KIP-1191,
//! Kafka's `ShareGroupDLQStateManager`).
//!
//! A dead letter is written at least once, with acks=all. Kafka drops it after five failed attempts; this writer retries
//! for as long as the broker leads the source partition, and the next leader starts again at the group's first fetch.
//!
//! A letter also waits while the configuration does not allow the topic, or the topic refuses it with the copy of its
//! record. Kafka drops the letter or the copy then. Only an operator can do that here, by changing the group's configs.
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
    Properties, group_keys,
    share::{ShareGroupConfig, check_dead_letter_topic},
};
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{BrokerId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition},
    record_batch::{BatchBuilder, DecompressedBatch, RecordHeader, batches},
    share::{SharePartitionKey, StateBatch},
};
use runtime::{
    disk::DiskWork,
    mutant,
    sync::{Lock, LockRank, Semaphore},
    task, time,
};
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
    /// Why the letters of each share partition have failed again and again.
    waiting: Lock<SortedMap<SharePartitionKey, String>>,
}

/// The reason why a batch of letters is not written yet.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum LetterError {
    /// The message says what to change.
    #[error("{0}")]
    Misconfigured(String),
    #[error("topic {topic} cannot take the letter for offset {offset}: {cure}")]
    Refused { topic: String, offset: Offset, cure: String },
    #[error("the last attempt has failed with {0}")]
    Unavailable(ErrorCode),
}

impl From<ErrorCode> for LetterError {
    fn from(code: ErrorCode) -> Self {
        Self::Unavailable(code)
    }
}

/// Lists a share partition as waiting, until it is dropped.
struct WaitReport<'a> {
    writer: &'a DeadLetterWriter,
    key: &'a SharePartitionKey,
}

impl WaitReport<'_> {
    fn set(&self, error: &LetterError) {
        let reason = error.to_string();
        let before = self.writer.waiting.lock().insert(self.key.clone(), reason.clone());
        if before.as_ref() != Some(&reason) {
            tracing::warn!(share_partition = %self.key, reason, "dead letters wait");
        }
    }

    fn clear(&self) {
        self.writer.waiting.lock().remove(self.key);
    }
}

impl Drop for WaitReport<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}

/// What one read of the source has found.
#[derive(Debug, Default)]
struct CopiedRecords {
    originals: Originals,
    /// The offset of the first record that is left to read.
    end: Offset,
    /// The size of that record in bytes, if the dead-letter topic is too small for it.
    oversized_bytes: Option<usize>,
}

/// The dead letters of one range that have yet to be written.
struct PendingLetters<'a> {
    key: &'a SharePartitionKey,
    range: StateBatch,
    cause: DeadLetterCause,
    copied: CopiedRecords,
    /// The most letters in one batch. It is halved when the topic refuses a batch.
    count_max: i64,
}

impl PendingLetters<'_> {
    /// Builds a batch of the first letters, and returns it with their number. An offset whose record is deleted has a
    /// letter with only the headers. A compacted topic refuses a letter without a key, so there it gets a unique one.
    /// It also gets an empty value for none, because the cleaner would remove a tombstone.
    fn batch(&self, source_topic: &str, has_copies: bool, is_compacted: bool) -> (Bytes, i64) {
        let message = match self.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let mut batch = BatchBuilder::new(Compression::None);
        let mut count = 0;
        let first = self.range.first_offset;
        let end = if has_copies { self.copied.end } else { self.range.last_offset.plus(1) };
        while count < self.count_max && first.plus(count) < end && batch.size_estimate() < BATCH_BYTES {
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
            let [key, value] = self.copied.originals.get(&offset).filter(|_| has_copies).cloned().unwrap_or_default();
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
            waiting: Lock::new(LockRank::Innermost, SortedMap::new()),
        }
    }

    /// Returns the counters of all share groups.
    pub fn metrics(&self) -> &DeadLetterMetrics {
        &self.metrics
    }

    /// Returns the share partitions whose letters have failed for about a second or longer, with the reasons.
    pub fn waiting(&self) -> SortedMap<SharePartitionKey, String> {
        self.waiting.lock().clone()
    }

    /// Returns when each offset of `range` has a committed dead letter, or the group no longer wants any, so that it may
    /// be archived. It never gives up: the share partition drops this future when it ends.
    pub async fn write(&self, key: &SharePartitionKey, range: StateBatch, cause: DeadLetterCause) {
        let mut letters = PendingLetters { key, range, cause, copied: CopiedRecords::default(), count_max: i64::MAX };
        let report = WaitReport { writer: self, key };
        let mut backoff = BACKOFF_MIN;
        while letters.remaining() > 0 {
            match Box::pin(self.attempt(&mut letters)).await {
                Ok(count) => {
                    letters.range.first_offset = letters.range.first_offset.plus(count);
                    report.clear();
                }
                Err(error) => {
                    self.metrics.failed_attempts.add(1);
                    if backoff == BACKOFF_MAX {
                        report.set(&error);
                    }
                    time::sleep(backoff).await;
                    backoff = BACKOFF_MAX.min(backoff * 2);
                }
            }
        }
    }

    /// Tries one batch under the current configuration, and returns how many letters are now written or dropped.
    #[mutant("dead-letter-is-not-retried", Err(error.into()) => Ok(count))]
    #[mutant("dead-letter-does-not-wait", Err(LetterError::Misconfigured(reason)) => Ok(letters.remaining()))]
    async fn attempt(&self, letters: &mut PendingLetters<'_>) -> Result<i64, LetterError> {
        let image = self.metadata.image();
        let key = letters.key;
        let first = letters.range.first_offset;
        let config = ShareGroupConfig::of(&image, &self.properties, &key.group_id);
        let Some(name) = config.dead_letter_topic else {
            let count = letters.remaining();
            tracing::warn!(
                share_partition = %key, offset = %first, count,
                "dead letters dropped: the group no longer has a dead-letter topic"
            );
            self.metrics.dropped.add(count.unsigned_abs());
            return Ok(count);
        };
        if let Err(reason) = check_dead_letter_topic(&image, &self.properties, &name) {
            return Err(LetterError::Misconfigured(reason));
        }
        let Some(topic) = image.topic_by_name(&name) else {
            self.creation.create_internal(&name, time::now() + PRODUCE_TIMEOUT).await;
            let exists =
                self.metadata.wait_until(time::now() + CREATION_BACKOFF, |image| image.topic_by_name(&name).is_some());
            return if exists.await { Ok(0) } else { Err(ErrorCode::UnknownTopicOrPartition.into()) };
        };

        let topic_config = self.topic_configs.get(&image, &topic.name);
        let has_copies = config.copies_dead_letters;
        let refused = |limit: &str| {
            let copy_key = group_keys::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE;
            let otherwise = if has_copies { format!(", or set the group's {copy_key}=false") } else { String::new() };
            LetterError::Refused { topic: name.clone(), offset: first, cure: format!("raise its {limit}{otherwise}") }
        };
        if has_copies && letters.copied.end <= first {
            let bytes_max = topic_config.max_message_bytes as usize;
            // Reading a large record again would be of no use before the limit is raised.
            if letters.copied.end < first || letters.copied.oversized_bytes <= Some(bytes_max) {
                letters.copied = self.read_originals(letters, bytes_max).await?;
            }
            if let Some(bytes) = letters.copied.oversized_bytes.filter(|_| letters.copied.end == first) {
                return Err(refused(&format!("max.message.bytes above the record's {bytes} bytes")));
            }
        }

        let source = image.topic(key.tp.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        let (batch, count) = letters.batch(&source.name, has_copies, topic_config.cleanup_policy.compact);
        let batch_bytes = batch.len();
        let partition = PartitionIndex(key.tp.partition.0 % (topic.partition_count() as i32).max(1));
        match self.produce(TopicPartition { topic_id: topic.id, partition }, batch).await {
            Ok(()) => {
                self.metrics.written.add(count.unsigned_abs());
                Ok(count)
            }
            Err(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidRecord) if count > 1 => {
                letters.count_max = count / 2;
                Ok(0)
            }
            Err(ErrorCode::MessageTooLarge) => Err(refused(&format!("max.message.bytes to {batch_bytes}"))),
            Err(ErrorCode::RecordListTooLarge) => Err(refused(&format!("segment.bytes to {batch_bytes}"))),
            Err(ErrorCode::InvalidRecord) => Err(refused("max.decompressed.message.bytes")),
            Err(error) => Err(error.into()),
        }
    }

    /// Reads the source batch with the first pending offset.
    async fn read_originals(
        &self,
        letters: &PendingLetters<'_>,
        record_bytes_max: usize,
    ) -> Result<CopiedRecords, ErrorCode> {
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
            return Ok(CopiedRecords { end: wanted.end, ..CopiedRecords::default() });
        };
        let read_end = slice.next_offset.clamp(wanted.start.plus(1), wanted.end);
        let read = replica.disk().blocking(DiskWork::InternalRead, move || (slice.check(), slice.slice.read())).await;
        if let Ok((Err(error), _)) = &read {
            replica.on_read_error(error, generation);
        }
        let Ok((Ok(()), Ok(bytes))) = read else { return Err(ErrorCode::KafkaStorageError) };
        let permit = self.decompressions.clone().acquire_owned().await.expect("the semaphore is never closed");
        let copied = task::blocking(move || {
            let _permit = permit;
            copy_originals(&bytes, wanted.start..read_end, record_bytes_max)
        });
        copied.await.map_err(|_| ErrorCode::UnknownServerError)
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

/// Copies the first `wanted` records, enough for one batch of letters, and stops at one that is too large. No more than
/// that stays in memory while the dead-letter topic is unavailable.
fn copy_originals(bytes: &[u8], wanted: Range<Offset>, record_bytes_max: usize) -> CopiedRecords {
    let mut originals = Originals::new();
    let mut copied_bytes = 0;
    for (header, batch) in batches(bytes).map_while(Result::ok).filter(|(header, _)| !header.is_control()) {
        // A batch that is intact and cannot be decoded may be the very reason for the dead letter.
        let Ok(batch) = DecompressedBatch::decompress(batch, SOURCE_BYTES_MAX) else { continue };
        let records = batch.records().map_while(Result::ok);
        let records = records.map(|it| (header.base_offset.plus(i64::from(it.offset_delta)), [it.key, it.value]));
        for (offset, parts) in records.filter(|(offset, _)| wanted.contains(offset)) {
            if copied_bytes >= BATCH_BYTES {
                return CopiedRecords { originals, end: offset, oversized_bytes: None };
            }
            let size: usize = parts.iter().flatten().map(|part| part.len()).sum();
            if size > record_bytes_max {
                return CopiedRecords { originals, end: offset, oversized_bytes: Some(size) };
            }
            copied_bytes += size;
            originals.insert(offset, parts.map(|part| part.map(Bytes::copy_from_slice)));
        }
    }
    CopiedRecords { originals, end: wanted.end, oversized_bytes: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::WallMillis;

    #[test]
    fn copies_fill_one_batch_and_stop_at_oversized_record() {
        let mut batch = BatchBuilder::new(Compression::None);
        for size in [1, 1, BATCH_BYTES + 1, BATCH_BYTES, 1] {
            batch.push(WallMillis(0), None, Some(vec![0; size].as_slice()), &[]);
        }
        let batch = batch.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        let copy = |first| {
            let copied = copy_originals(&batch, Offset(first)..Offset(5), BATCH_BYTES);
            (Vec::from_iter(copied.originals.keys().map(|offset| offset.0)), copied.end.0, copied.oversized_bytes)
        };
        assert_eq!(copy(1), (vec![1], 2, Some(BATCH_BYTES + 1)));
        assert_eq!(copy(3), (vec![3], 4, None));
    }
}
