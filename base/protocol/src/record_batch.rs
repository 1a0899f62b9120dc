//! Pure. The record batch format (magic 2) on the wire and in the log: the 61-byte header and the checksum.
//!
//! The data path does not copy records. The leader validates the header, the CRC and the records in place, then
//! overwrites the base offset and leader epoch, which the CRC does not cover. Consumers and the command-line tools
//! decode records with [`records()`].
//!
//! ```text
//!   0  base offset i64          21  attributes i16          43  producer id i64
//!   8  batch length i32         23  last offset delta i32   51  producer epoch i16
//!  12  leader epoch i32         27  base timestamp i64      53  base sequence i32
//!  16  magic i8                 35  max timestamp i64       57  record count i32
//!  17  crc u32, over 21..                                   61  records
//! ```
//!
//! Source: Kafka's `DefaultRecordBatch.java` (KIP-98).

mod builder;
mod compaction;
mod invalid_records;
mod marker;
pub mod mirroring;
mod partitioner;
mod recompression;
mod records;
mod validation;
pub mod varint;

pub use builder::BatchBuilder;
pub use compaction::{DecompressedBatch, empty_batch};
pub use invalid_records::{InvalidRecords, NAMED_RECORDS_MAX, RecordDefect};
pub use marker::EndTransactionMarker;
pub use partitioner::{murmur2, partition_for_key};
pub use recompression::recompress;
pub use records::{Record, RecordHeader, RecordView, RecordViews, records};
pub use validation::{ProduceLimits, TimestampRule, validate_produced, validate_produced_within, validate_replicated};

use crate::compression::Compression;
use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};

/// The size of the batch header, in bytes.
pub const HEADER_BYTES: usize = 61;
/// The bytes of a batch that its length field excludes: the base offset and the length field itself.
pub const LOG_OVERHEAD: usize = 12;
/// The only supported record format version. It introduced record headers, producer ids and transactions.
pub const MAGIC: i8 = 2;
/// The minimum size of a record, in bytes: one each for the length, attributes, two deltas, key length, value length
/// and header count.
pub const RECORD_BYTES_MIN: usize = 7;

/// The position of the magic byte in a batch.
pub const MAGIC_AT: usize = 16;
const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const MAX_TIMESTAMP_AT: usize = 35;

const COMPRESSION_BITS: i16 = 0x07;
const LOG_APPEND_TIME_BIT: i16 = 0x08;
const TRANSACTIONAL_BIT: i16 = 0x10;
const CONTROL_BIT: i16 = 0x20;
const DELETE_HORIZON_BIT: i16 = 0x40;

/// The source of the timestamps in a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimestampType {
    /// The producer sets the timestamp of each record.
    #[default]
    CreateTime,
    /// The leader sets the time of the append. Every record takes the batch's max timestamp.
    LogAppendTime,
}

/// The parsed 61-byte header of a record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// The offset of the first record. It is zero in a batch sent by a producer.
    pub base_offset: Offset,
    /// The number of bytes after the length field. [`BatchHeader::size`] returns the size of the entire batch.
    pub batch_length: i32,
    /// The partition's leader epoch at the time of the append.
    pub leader_epoch: LeaderEpoch,
    /// The record format version, which is always 2 in a parsed header.
    pub magic: i8,
    /// The CRC-32C of all bytes from the attributes to the end of the batch.
    pub crc: u32,
    /// Bit flags for the compression codec, timestamp type, and transactional and control batches. Use the accessor
    /// methods.
    pub attributes: i16,
    /// The last offset minus the base offset. Compaction preserves it even if it removes the last record.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas. It can also hold the [`BatchHeader::delete_horizon`].
    pub base_timestamp: WallMillis,
    /// The largest record timestamp, or the log append time.
    pub max_timestamp: WallMillis,
    /// The id of the producer that wrote the batch, or [`ProducerId::NONE`].
    pub producer_id: ProducerId,
    /// The epoch of that producer, or [`ProducerEpoch::NONE`].
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of the first record, or [`Sequence::NONE`].
    pub base_sequence: Sequence,
    /// The number of records. After compaction it can be less than the number of offsets that the batch spans.
    pub record_count: i32,
}

/// The reason that a record batch is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The buffer ends before the end of the batch.
    #[error("record batch is truncated: expected {need} bytes, found {have}")]
    Truncated {
        /// The number of bytes available.
        have: usize,
        /// The number of bytes required by the header or its length field.
        need: usize,
    },
    /// The length field is too small to cover the header.
    #[error("batch length {batch_length} is too small")]
    BadLength {
        /// The value of the length field.
        batch_length: i32,
    },
    /// The record format version is not 2.
    #[error("record format version {magic} is not supported")]
    BadMagic {
        /// The batch's magic byte.
        magic: i8,
    },
    /// The stored checksum does not match the batch's contents.
    #[error("stored CRC {stored:#010x} is not the computed {computed:#010x}")]
    BadCrc {
        /// The CRC in the header.
        stored: u32,
        /// The CRC computed from the batch's contents.
        computed: u32,
    },
    /// A partition in a Produce request has no complete batch.
    #[error("a partition of a produce request must have one record batch")]
    NoBatch,
    /// A partition in a Produce request has data after its first batch.
    #[error("{trailing} bytes follow the one record batch of a partition")]
    MoreThanOneBatch {
        /// The number of bytes after the first batch.
        trailing: usize,
    },
    /// A Produce request of version 3 or later uses record format version 0 or 1.
    #[error("record format version {magic} is not allowed in a produce request")]
    LegacyMagic {
        /// The batch's magic byte.
        magic: i8,
    },
    /// A produced batch has a non-zero base offset.
    #[error("base offset {0} of a produced batch must be 0")]
    BaseOffsetNotZero(Offset),
    /// The record count is inconsistent with the offset range or the size of the batch.
    #[error("{record_count} records cannot span offsets 0 to {last_offset_delta}")]
    BadCount {
        /// The record count in the header.
        record_count: i32,
        /// The last offset delta in the header.
        last_offset_delta: i32,
    },
    /// A client sent a control batch.
    #[error("clients may not write control records")]
    ControlBatch,
    /// A client sent a batch with a delete horizon.
    #[error("clients may not set a delete horizon")]
    DeleteHorizon,
    /// A batch has a producer id but a negative base sequence.
    #[error("producer {producer_id} sent sequence {base_sequence}")]
    BadSequence {
        /// The producer id in the header.
        producer_id: ProducerId,
        /// The negative base sequence.
        base_sequence: Sequence,
    },
    /// The compression codec is unknown, or it is zstd in a Produce request below version 7.
    #[error("compression type {code} is not supported here")]
    UnsupportedCompression {
        /// The three compression bits of the attributes.
        code: u8,
    },
    /// The batch is larger than `max.message.bytes`.
    #[error("a batch of {size} bytes is larger than the {limit} allowed")]
    TooLarge {
        /// The size of the entire batch, in bytes.
        size: usize,
        /// The topic's limit, in bytes.
        limit: usize,
    },
    /// The batch is well-formed, but the topic does not accept some of its records.
    #[error("{0}")]
    InvalidRecords(Box<InvalidRecords>),
    /// A record is malformed.
    #[error("record {index} is malformed: {what}")]
    BadRecord {
        /// The index of the record in the batch.
        index: i32,
        /// A description of the defect.
        what: &'static str,
    },
    /// A replicated batch starts below the next expected offset, or has a negative last offset delta.
    #[error("expected a batch at offset {expected}, got {got}")]
    OutOfOrderOffset {
        /// The next expected offset.
        expected: Offset,
        /// The batch's base offset.
        got: Offset,
    },
    /// The records cannot be decompressed.
    #[error("the compressed records are corrupt")]
    CorruptCompression,
    /// The decompressed or decoded records exceed the memory budget.
    #[error("the records need more than the {budget} bytes allowed")]
    OverBudget {
        /// The caller's budget, in bytes.
        budget: usize,
    },
}

impl BatchError {
    /// Returns the error code for the client, matching Kafka's `LogValidator` and `ProduceRequest.validateRecords`.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Truncated { .. }
            | Self::BadLength { .. }
            | Self::BadMagic { .. }
            | Self::BadCrc { .. }
            | Self::OutOfOrderOffset { .. }
            | Self::CorruptCompression => ErrorCode::CorruptMessage,
            Self::NoBatch
            | Self::MoreThanOneBatch { .. }
            | Self::LegacyMagic { .. }
            | Self::BaseOffsetNotZero(_)
            | Self::BadCount { .. }
            | Self::ControlBatch
            | Self::DeleteHorizon
            | Self::BadSequence { .. }
            | Self::BadRecord { .. } => ErrorCode::InvalidRecord,
            Self::UnsupportedCompression { .. } => ErrorCode::UnsupportedCompressionType,
            Self::TooLarge { .. } | Self::OverBudget { .. } => ErrorCode::MessageTooLarge,
            Self::InvalidRecords(records) => records.error_code(),
        }
    }
}

/// Reads `N` bytes at position `at`. The caller must have checked the bounds.
fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut value = [0; N];
    value.copy_from_slice(&bytes[at..at + N]);
    value
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`. The rest of the batch need not be present; compare the length with
    /// [`BatchHeader::size`].
    ///
    /// # Errors
    /// `Truncated` for fewer than 61 bytes, `BadMagic` for another format version, `BadLength` if the length field does
    /// not cover the header.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        if bytes.len() < HEADER_BYTES {
            return Err(BatchError::Truncated { have: bytes.len(), need: HEADER_BYTES });
        }
        let magic = bytes[MAGIC_AT] as i8;
        if magic != MAGIC {
            return Err(BatchError::BadMagic { magic });
        }
        let batch_length = i32::from_be_bytes(field(bytes, 8));
        if batch_length < (HEADER_BYTES - LOG_OVERHEAD) as i32 {
            return Err(BatchError::BadLength { batch_length });
        }
        Ok(Self {
            base_offset: Offset(i64::from_be_bytes(field(bytes, 0))),
            batch_length,
            leader_epoch: LeaderEpoch(i32::from_be_bytes(field(bytes, 12))),
            magic,
            crc: u32::from_be_bytes(field(bytes, CRC_AT)),
            attributes: i16::from_be_bytes(field(bytes, ATTRIBUTES_AT)),
            last_offset_delta: i32::from_be_bytes(field(bytes, 23)),
            base_timestamp: WallMillis(i64::from_be_bytes(field(bytes, 27))),
            max_timestamp: WallMillis(i64::from_be_bytes(field(bytes, MAX_TIMESTAMP_AT))),
            producer_id: ProducerId(i64::from_be_bytes(field(bytes, 43))),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(field(bytes, 51))),
            base_sequence: Sequence(i32::from_be_bytes(field(bytes, 53))),
            record_count: i32::from_be_bytes(field(bytes, 57)),
        })
    }

    /// Writes the header to the first 61 bytes of `bytes`. The CRC is written as is, not recomputed.
    ///
    /// # Panics
    /// If `bytes` is shorter than 61 bytes.
    pub fn write(&self, bytes: &mut [u8]) {
        assert!(bytes.len() >= HEADER_BYTES, "{} bytes cannot hold a batch header", bytes.len());
        bytes[0..8].copy_from_slice(&self.base_offset.0.to_be_bytes());
        bytes[8..12].copy_from_slice(&self.batch_length.to_be_bytes());
        bytes[12..16].copy_from_slice(&self.leader_epoch.0.to_be_bytes());
        bytes[MAGIC_AT] = self.magic as u8;
        bytes[CRC_AT..21].copy_from_slice(&self.crc.to_be_bytes());
        bytes[ATTRIBUTES_AT..23].copy_from_slice(&self.attributes.to_be_bytes());
        bytes[23..27].copy_from_slice(&self.last_offset_delta.to_be_bytes());
        bytes[27..35].copy_from_slice(&self.base_timestamp.0.to_be_bytes());
        bytes[MAX_TIMESTAMP_AT..43].copy_from_slice(&self.max_timestamp.0.to_be_bytes());
        bytes[43..51].copy_from_slice(&self.producer_id.0.to_be_bytes());
        bytes[51..53].copy_from_slice(&self.producer_epoch.0.to_be_bytes());
        bytes[53..57].copy_from_slice(&self.base_sequence.0.to_be_bytes());
        bytes[57..61].copy_from_slice(&self.record_count.to_be_bytes());
    }

    /// Returns the offset of the last record, even if compaction has removed that record.
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(i64::from(self.last_offset_delta)))
    }

    /// Returns the first offset after the batch.
    pub fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0.saturating_add(1))
    }

    /// Returns the size of the batch in bytes, including the header.
    pub fn size(&self) -> usize {
        // A parsed length is never negative.
        LOG_OVERHEAD + self.batch_length.max(0) as usize
    }

    /// Returns the sequence number of the last record, or [`Sequence::NONE`]. Sequence numbers wrap to zero after
    /// 2^31-1.
    pub fn last_sequence(&self) -> Sequence {
        if self.base_sequence == Sequence::NONE {
            Sequence::NONE
        } else {
            self.base_sequence.plus(self.last_offset_delta)
        }
    }

    /// Returns the compression codec, or `None` if the attributes specify an unknown codec.
    pub fn compression(&self) -> Option<Compression> {
        Compression::from_code((self.attributes & COMPRESSION_BITS) as u8)
    }

    /// Returns whether the producer or the leader set the timestamps.
    pub fn timestamp_type(&self) -> TimestampType {
        if self.attributes & LOG_APPEND_TIME_BIT == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Returns whether the batch is part of a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Returns whether this is a control batch, which holds a transaction marker instead of client records.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// Returns the time from which compaction may remove the batch's tombstones or transaction marker. The cleaner
    /// stores it in the base timestamp when it first compacts the batch (KIP-534); until then it is `None`.
    pub fn delete_horizon(&self) -> Option<WallMillis> {
        (self.attributes & DELETE_HORIZON_BIT != 0).then_some(self.base_timestamp)
    }

    /// Returns whether an idempotent or transactional producer wrote the batch.
    pub fn has_producer_id(&self) -> bool {
        self.producer_id > ProducerId::NONE
    }
}

/// Computes the CRC-32C (Castagnoli) of `bytes`. A batch's CRC covers all bytes from its attributes on.
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

/// Verifies the CRC of a batch that is read in chunks, starting at the first byte of the batch.
pub struct IncrementalCrc {
    digest: crc_fast::Digest,
    /// The number of leading bytes still to skip, because the CRC does not cover them.
    skipped: usize,
}

impl Default for IncrementalCrc {
    fn default() -> Self {
        Self { digest: crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi), skipped: ATTRIBUTES_AT }
    }
}

impl IncrementalCrc {
    /// Adds the next chunk of the batch to the checksum.
    pub fn update(&mut self, chunk: &[u8]) {
        let skipped = self.skipped.min(chunk.len());
        self.skipped -= skipped;
        self.digest.update(&chunk[skipped..]);
    }

    /// Compares the checksum of all chunks with the CRC in `header`.
    ///
    /// # Errors
    /// `BadCrc` if they differ.
    pub fn check(&self, header: &BatchHeader) -> Result<(), BatchError> {
        let computed = self.digest.finalize() as u32;
        if computed == header.crc { Ok(()) } else { Err(BatchError::BadCrc { stored: header.crc, computed }) }
    }
}

/// Returns whether `bytes` starts with a complete message in a legacy format (magic 0 or 1, before Kafka 0.11) with a
/// valid CRC.
pub fn is_legacy_message(bytes: &[u8]) -> bool {
    let Some(size) = bytes.get(8..12).and_then(|size| size.try_into().ok()).map(i32::from_be_bytes) else {
        return false;
    };
    let Some(message) = usize::try_from(size).ok().and_then(|size| bytes.get(12..12 + size)) else { return false };
    let Some((stored, covered)) = message.split_first_chunk() else { return false };
    matches!(covered.first(), Some(0 | 1))
        && crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, covered) as u32 == u32::from_be_bytes(*stored)
}

/// Verifies the stored CRC of one complete batch.
///
/// # Errors
/// `Truncated` if `batch` is shorter than the size in `header`, `BadCrc` on a checksum mismatch.
pub fn check_crc(header: &BatchHeader, batch: &[u8]) -> Result<(), BatchError> {
    let Some(covered) = batch.get(ATTRIBUTES_AT..header.size()) else {
        return Err(BatchError::Truncated { have: batch.len(), need: header.size() });
    };
    let computed = crc32c(covered);
    if computed == header.crc { Ok(()) } else { Err(BatchError::BadCrc { stored: header.crc, computed }) }
}

/// Sets the base offset and leader epoch of a batch in place. The CRC covers neither field.
///
/// # Panics
/// If `batch` is shorter than a header. Validate the batch first.
pub fn patch(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch) {
    assert!(batch.len() >= HEADER_BYTES, "{} bytes cannot hold a batch header", batch.len());
    batch[0..8].copy_from_slice(&base_offset.0.to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.0.to_be_bytes());
}

/// Sets the log append time of a batch (`message.timestamp.type=LogAppendTime`) and recomputes its CRC.
///
/// This takes one pass over the batch. `batch` must contain exactly one batch.
///
/// # Panics
/// If `batch` is shorter than a header. Validate the batch first.
pub fn patch_log_append_time(batch: &mut [u8], now: WallMillis) {
    assert!(batch.len() >= HEADER_BYTES, "{} bytes cannot hold a batch header", batch.len());
    let attributes = i16::from_be_bytes(field(batch, ATTRIBUTES_AT)) | LOG_APPEND_TIME_BIT;
    batch[ATTRIBUTES_AT..23].copy_from_slice(&attributes.to_be_bytes());
    patch_max_timestamp(batch, now);
}

/// Sets the max timestamp of one complete batch and recomputes its CRC.
///
/// # Panics
/// If `batch` is shorter than a header.
pub fn patch_max_timestamp(batch: &mut [u8], timestamp: WallMillis) {
    batch[MAX_TIMESTAMP_AT..43].copy_from_slice(&timestamp.0.to_be_bytes());
    let crc = crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..21].copy_from_slice(&crc.to_be_bytes());
}

/// Iterates over the consecutive batches in `bytes`, yielding the header and bytes of each. CRCs are not checked.
///
/// A trailing partial batch, which a Fetch response may contain, is ignored. A malformed header yields an error and
/// ends the iteration, because the position of the next batch is unknown.
pub fn batches(bytes: &[u8]) -> Batches<'_> {
    Batches { rest: bytes }
}

/// The iterator that [`batches`] returns.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    rest: &'a [u8],
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<(BatchHeader, &'a [u8]), BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.len() < HEADER_BYTES {
            self.rest = &[];
            return None;
        }
        let header = match BatchHeader::parse(self.rest) {
            Ok(header) => header,
            Err(error) => {
                self.rest = &[];
                return Some(Err(error));
            }
        };
        if self.rest.len() < header.size() {
            self.rest = &[];
            return None;
        }
        let (batch, rest) = self.rest.split_at(header.size());
        self.rest = rest;
        Some(Ok((header, batch)))
    }
}

#[cfg(test)]
mod tests;
