//! Pure. Transaction markers: the control batches that end a transaction in a partition.
//!
//! The key of the batch's one record is a version and a type (`ControlRecordType`). Its value is a version and the
//! coordinator epoch (`EndTransactionMarker`). As in Kafka, a reader accepts later versions and ignores extra bytes.

use super::{BatchBuilder, BatchHeader, records};
use crate::ids::{CoordinatorEpoch, Sequence, WallMillis};
use crate::transaction::{ProducerIdAndEpoch, TransactionResult};
use bytes::Bytes;

/// The limit on the decompressed size of a control batch, in bytes.
const MARKER_BYTES_MAX: usize = 1 << 16;

/// The COMMIT or ABORT marker in a control batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTransactionMarker {
    /// The outcome of the transaction that the marker ends.
    pub result: TransactionResult,
    /// The epoch of the coordinator that wrote the marker.
    pub coordinator_epoch: CoordinatorEpoch,
}

impl EndTransactionMarker {
    /// Decodes the record of a control batch. Returns `None` for another type of control record, or a malformed one.
    pub fn from_record(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Self> {
        let [_, _, 0, kind @ (0 | 1), ..] = *key? else { return None };
        let [_, _, epoch @ ..]: [u8; 6] = *value?.first_chunk()?;
        let coordinator_epoch = CoordinatorEpoch(i32::from_be_bytes(epoch));
        Some(Self { result: TransactionResult::from_committed(kind == 1), coordinator_epoch })
    }

    /// Decodes the control batch at the start of `batch`. Returns `None` as [`Self::from_record`] does, and if
    /// compaction has removed the batch's record.
    pub fn from_batch(batch: &[u8]) -> Option<Self> {
        let size = BatchHeader::parse(batch).ok()?.size();
        let records = records(batch.get(..size)?, MARKER_BYTES_MAX).ok()?;
        let record = records.first()?;
        Self::from_record(record.key.as_deref(), record.value.as_deref())
    }

    /// Encodes the control batch that ends the transaction of `producer`, with base offset 0 and no leader epoch.
    pub fn to_batch(self, producer: ProducerIdAndEpoch, timestamp: WallMillis) -> Bytes {
        let key = [0, 0, 0, u8::from(self.result.is_commit())];
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.0.to_be_bytes());
        let mut builder = BatchBuilder::control();
        builder.push(timestamp, Some(&key), Some(&value), &[]);
        builder.finish(producer.id, producer.epoch, Sequence::NONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ProducerEpoch, ProducerId};

    #[test]
    fn marker_batch_has_kafkas_layout_and_decodes_again() {
        let producer = ProducerIdAndEpoch { id: ProducerId(7), epoch: ProducerEpoch(3) };
        let marker =
            EndTransactionMarker { result: TransactionResult::Commit, coordinator_epoch: CoordinatorEpoch(258) };
        let batch = marker.to_batch(producer, WallMillis(5));
        let header = BatchHeader::parse(&batch).unwrap();
        assert_eq!((batch.len(), header.attributes, header.base_sequence), (78, 0x30, Sequence::NONE));
        assert_eq!(batch[65..], [8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 1, 2, 0]);
        assert_eq!(EndTransactionMarker::from_batch(&batch), Some(marker));
    }

    #[test]
    fn marker_decoding_rejects_other_control_records_and_short_values() {
        assert_eq!(EndTransactionMarker::from_record(Some(&[0, 0, 0, 2]), Some(&[0; 6])), None);
        assert_eq!(EndTransactionMarker::from_record(Some(&[0, 0, 0, 0]), Some(&[0; 5])), None);
    }
}
