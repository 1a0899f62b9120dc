//! Pure. The full header and the record timestamps of every batch, from the bytes that a log has written.

use super::Batch;
use collections::SortedMap;
use protocol::{
    ids::{Offset, TopicPartition, WallMillis},
    record_batch::{BatchHeader, DecompressedBatch, RecordView, TimestampType, batches, crc32c},
};
use storage::event::LogWrite;

/// More than the records of any batch that a broker accepts.
const DECOMPRESSED_BYTES_MAX: usize = 1 << 30;

/// The checksums of the parts of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordContents {
    /// `None` for a record without a key.
    pub key: Option<u32>,
    /// `None` for a tombstone.
    pub value: Option<u32>,
    headers: u32,
}

impl RecordContents {
    fn of(record: &RecordView<'_>) -> Self {
        let mut headers = 0u32;
        for (name, value) in record.headers() {
            headers = (headers ^ crc32c(name)).rotate_left(1) ^ value.map_or(0, crc32c);
        }
        Self { key: record.key.map(crc32c), value: record.value.map(crc32c), headers }
    }
}

/// A record as a consumer sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrittenRecord {
    /// Its offset in the partition.
    pub offset: Offset,
    /// The create time, or the log append time.
    pub timestamp: WallMillis,
    /// Its key, value and headers.
    pub contents: RecordContents,
}

/// A batch as its leader wrote it, before any compaction.
#[derive(Clone, Debug)]
pub struct WrittenBatch {
    /// The header, which has the size and the largest timestamp.
    pub header: BatchHeader,
    /// The offset of each record, and the timestamp that a consumer sees.
    pub timestamps: Vec<(Offset, WallMillis)>,
    /// The rest of each record, in the same order.
    contents: Vec<RecordContents>,
}

impl WrittenBatch {
    /// Returns the records in offset order.
    pub fn records(&self) -> impl Iterator<Item = WrittenRecord> {
        let parts = self.timestamps.iter().zip(&self.contents);
        parts.map(|(&(offset, timestamp), &contents)| WrittenRecord { offset, timestamp, contents })
    }

    fn decode(header: BatchHeader, bytes: &[u8]) -> Self {
        let mut timestamps = Vec::new();
        let mut contents = Vec::new();
        if let Ok(batch) = DecompressedBatch::decompress(bytes, DECOMPRESSED_BYTES_MAX) {
            for record in batch.records().map_while(Result::ok) {
                let timestamp = match header.timestamp_type() {
                    TimestampType::LogAppendTime => header.max_timestamp,
                    TimestampType::CreateTime => {
                        WallMillis(header.base_timestamp.0.wrapping_add(record.timestamp_delta))
                    }
                };
                timestamps.push((header.base_offset.plus(record.offset_delta.into()), timestamp));
                contents.push(RecordContents::of(&record));
            }
        }
        Self { header, timestamps, contents }
    }
}

/// Every batch that a leader has tried to write. Replicas share it, because the offset and the CRC identify a batch.
#[derive(Default)]
pub struct WrittenBatches {
    by_partition: SortedMap<TopicPartition, SortedMap<(Offset, u32), WrittenBatch>>,
}

impl WrittenBatches {
    /// Returns the contents of a batch of any replica, or `None` if it did not come from a leader's append.
    pub fn get(&self, tp: TopicPartition, batch: &Batch) -> Option<&WrittenBatch> {
        self.by_partition.get(&tp)?.get(&(batch.base_offset, batch.crc))
    }

    /// Returns the headers of the batches that any leader has tried to write at this offset or above.
    pub(super) fn headers_from(&self, tp: TopicPartition, from: Offset) -> impl Iterator<Item = &BatchHeader> {
        let written = self.by_partition.get(&tp).into_iter().flat_map(move |written| written.range((from, 0)..));
        written.map(|(_, batch)| &batch.header)
    }

    /// Keeps the batches of a write. No invariant checks this event, because it changes no log yet.
    pub fn observe(&mut self, write: &LogWrite) {
        let written = self.by_partition.entry(write.partition).or_default();
        for (header, bytes) in batches(&write.batches).flatten() {
            written.insert((header.base_offset, header.crc), WrittenBatch::decode(header, bytes));
        }
    }
}
