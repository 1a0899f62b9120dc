//! Pure. The records of `__transaction_state`, in Kafka's schemas `TransactionLogKey` and `TransactionLogValue`.
//!
//! Values are read in versions 0 and 1. They are always written in version 1, which Kafka reads since 3.5 (KIP-915),
//! because the next coordinator needs its tagged fields to recognize a producer's retry.

use crate::{
    metadata::{TransactionMetadata, TransactionState},
    shard::StoredTransactions,
};
use bytes::{BufMut, Bytes};
use collections::{SortedMap, SortedSet};
use instrumentation::mutant;
use protocol::{
    coordinator::wire::{RecordReader, RecordWriter},
    ids::{PartitionIndex, ProducerEpoch, ProducerId, WallMillis},
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
use std::sync::Arc;

pub use protocol::coordinator::wire::RecordError;

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;
const PREVIOUS_PRODUCER_ID_TAG: usize = 0;
const NEXT_PRODUCER_ID_TAG: usize = 1;
const CLIENT_TRANSACTION_VERSION_TAG: usize = 2;
/// Kafka stores this field since KAFKA-20357. Older versions skip it.
const LAST_PRODUCER_EPOCH_TAG: usize = 4;

/// The maximum length of a transactional id in bytes, since the key stores the length as an `i16`.
pub const ID_BYTES_MAX: usize = i16::MAX as usize;
/// An upper bound for the size of a record without its id and its partitions, including the framing in a batch.
const FIXED_BYTES: usize = 100;

/// A producer's `transactional.id`.
pub type TransactionalId = Arc<str>;
/// A set of partitions, grouped by topic name.
pub type TransactionPartitions = SortedMap<Arc<str>, SortedSet<PartitionIndex>>;

/// A record of `__transaction_state`. It replaces the whole state of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionRecord {
    /// The key.
    pub id: TransactionalId,
    /// The new state, or `None` in the tombstone of an expired id.
    pub metadata: Option<Arc<TransactionMetadata>>,
}

impl TransactionRecord {
    pub(crate) fn new(id: &TransactionalId, metadata: TransactionMetadata) -> Self {
        Self { id: id.clone(), metadata: Some(Arc::new(metadata)) }
    }

    /// Returns a record that changes nothing: the tombstone of the empty id, which no producer may use.
    ///
    /// Its commit confirms that the coordinator had not been deposed when it answered from its state. Kafka omits this,
    /// so a deposed coordinator takes a producer's next commit for a retry of the last one.
    pub fn no_op() -> Self {
        Self { id: "".into(), metadata: None }
    }

    /// Returns whether this is [`Self::no_op`].
    pub fn is_no_op(&self) -> bool {
        self.id.is_empty() && self.metadata.is_none()
    }

    /// Returns the key and the value.
    pub fn encode(&self) -> (Bytes, Option<Bytes>) {
        let mut key = RecordWriter::new(KEY_VERSION, false);
        key.string(&self.id);
        (key.finish(), self.metadata.as_deref().map(encode_value))
    }

    /// Decodes a record that gregor or Kafka wrote.
    ///
    /// # Errors
    /// See [`RecordError`].
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, RecordError> {
        let mut key = RecordReader::new(key);
        let version = key.i16()?;
        if version != KEY_VERSION {
            return Err(RecordError::UnknownKey(version));
        }
        Ok(Self { id: key.string()?.into(), metadata: value.map(decode_value).transpose()?.map(Arc::new) })
    }

    /// Applies the record while the log is replayed.
    pub fn replay(self, stored: &mut StoredTransactions) {
        match self.metadata {
            Some(metadata) => stored.insert(self.id, metadata),
            None => stored.remove(&self.id),
        };
    }

    /// Returns an upper bound for the bytes that the record takes in a batch, also in later states of its transaction.
    pub(crate) fn bytes_max(&self) -> usize {
        let topics = self.metadata.iter().flat_map(|metadata| &metadata.partitions);
        FIXED_BYTES + self.id.len() + topics.map(|(name, indexes)| 8 + name.len() + 4 * indexes.len()).sum::<usize>()
    }
}

fn encode_value(metadata: &TransactionMetadata) -> Bytes {
    let producer = metadata.producer;
    let mut writer = RecordWriter::new(VALUE_VERSION, true);
    writer.bytes.put_i64(producer.id.0);
    writer.bytes.put_i16(producer.epoch.0);
    writer.bytes.put_i32(metadata.timeout_ms);
    writer.bytes.put_i8(metadata.state as i8);
    if metadata.state == TransactionState::Empty {
        writer.null_list();
    } else {
        writer.list(metadata.partitions.iter(), |writer, (topic, indexes)| {
            writer.string(topic);
            writer.list(indexes.iter(), |writer, index| writer.bytes.put_i32(index.0));
            writer.no_tagged();
        });
    }
    writer.bytes.put_i64(metadata.last_update.0);
    writer.bytes.put_i64(metadata.start.map_or(-1, |start| start.0));
    write_tagged_fields(&mut writer, metadata);
    writer.finish()
}

/// Writes the tagged fields of a value, without those that have their default.
#[mutant("next-producer-id-not-written", metadata.next_producer_id => None)]
fn write_tagged_fields(writer: &mut RecordWriter, metadata: &TransactionMetadata) {
    let TransactionMetadata { producer, last_producer, version, .. } = *metadata;
    let previous_id = match last_producer {
        Some(last) if last.id != producer.id => Some(last.id.0.to_be_bytes()),
        _ => None,
    };
    let next_id = metadata.next_producer_id.map(|id| id.0.to_be_bytes());
    let version = if version == TransactionVersion::V0 { None } else { Some(version.level().to_be_bytes()) };
    let last_epoch = last_producer.map(|last| last.epoch.0.to_be_bytes());

    writer.tagged_values(&[
        (PREVIOUS_PRODUCER_ID_TAG, previous_id.as_ref().map(|bytes| &bytes[..])),
        (NEXT_PRODUCER_ID_TAG, next_id.as_ref().map(|bytes| &bytes[..])),
        (CLIENT_TRANSACTION_VERSION_TAG, version.as_ref().map(|bytes| &bytes[..])),
        (LAST_PRODUCER_EPOCH_TAG, last_epoch.as_ref().map(|bytes| &bytes[..])),
    ]);
}

fn decode_value(value: &[u8]) -> Result<TransactionMetadata, RecordError> {
    let mut reader = RecordReader::new(value);
    reader.flexible = match reader.i16()? {
        0 => false,
        VALUE_VERSION => true,
        unknown => return Err(RecordError::UnknownValue(unknown)),
    };
    let producer = ProducerIdAndEpoch { id: ProducerId(reader.i64()?), epoch: ProducerEpoch(reader.i16()?) };
    let timeout_ms = reader.i32()?;
    let code = reader.i8()?;
    let state = TransactionState::ALL.into_iter().find(|state| *state as i8 == code).ok_or(RecordError::Malformed)?;
    let topics = reader.nullable_list(|reader| {
        let topic = (reader.string()?.into(), reader.list(|reader| reader.i32().map(PartitionIndex))?);
        reader.skip_tagged()?;
        Ok(topic)
    })?;
    let last_update = WallMillis(reader.i64()?);
    let start = reader.i64()?;
    let mut previous_id = -1;
    let mut next_id = -1;
    let mut level = 0;
    let mut last_epoch = -1;
    reader.tagged(|tag, field| {
        match tag {
            PREVIOUS_PRODUCER_ID_TAG => previous_id = field.i64()?,
            NEXT_PRODUCER_ID_TAG => next_id = field.i64()?,
            CLIENT_TRANSACTION_VERSION_TAG => level = field.i16()?,
            LAST_PRODUCER_EPOCH_TAG => last_epoch = field.i16()?,
            _ => {}
        }
        Ok(())
    })?;
    let present = |id| (id >= 0).then_some(ProducerId(id));
    let last = ProducerIdAndEpoch { id: present(previous_id).unwrap_or(producer.id), epoch: ProducerEpoch(last_epoch) };
    Ok(TransactionMetadata {
        producer,
        last_producer: (last_epoch >= 0).then_some(last),
        next_producer_id: present(next_id),
        timeout_ms,
        state,
        partitions: topics.into_iter().flatten().map(|(name, indexes)| (name, SortedSet::from_iter(indexes))).collect(),
        start: (start != -1).then_some(WallMillis(start)),
        last_update,
        version: TransactionVersion::from_level(level).ok_or(RecordError::Malformed)?,
    })
}

#[cfg(test)]
mod tests;
