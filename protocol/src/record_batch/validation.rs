//! Pure. What a broker checks before a batch enters its log: from a producer, and from a partition's leader.
//!
//! Source: `ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords` and `LogValidator.java`, in that order.
//! Every record of a produced batch is parsed, because a consumer cannot read past a malformed one. A follower checks only
//! headers and CRCs.

use super::records::{RecordViews, batch_error};
use super::{BatchError, BatchHeader, HEADER_BYTES, RECORD_BYTES_MIN, TimestampType, batches, check_crc};
use crate::compression::{Compression, with_decompressed};
use crate::ids::{Offset, WallMillis};

/// How much a batch may grow when it is decompressed for a check, against `max.message.bytes`.
const DECOMPRESSION_FACTOR: usize = 64;
/// The most bytes that a batch may grow to when it is decompressed for a check.
const DECOMPRESSED_BYTES_MAX: usize = 100 * 1024 * 1024;

/// Which timestamps a topic accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampRule {
    /// `message.timestamp.type=LogAppendTime`: the producer's do not matter.
    LogAppendTime,
    /// `message.timestamp.type=CreateTime`: the producer's, not too far from the broker's clock.
    CreateTime {
        /// The broker's clock.
        now: WallMillis,
        /// `message.timestamp.before.max.ms`: how far in the past.
        before_ms_max: i64,
        /// `message.timestamp.after.max.ms`: how far in the future.
        after_ms_max: i64,
    },
}

/// What a topic allows in a produced batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceLimits {
    /// `max.message.bytes`: the largest whole batch.
    pub max_message_bytes: usize,
    /// The version of the produce request; zstd is allowed from 7 on (KIP-110).
    pub produce_version: i16,
    /// Whether each record needs a key: the topic is compacted.
    pub keys_required: bool,
    /// Which timestamps are accepted.
    pub timestamps: TimestampRule,
}

/// Checks the records of one partition of a produce request: exactly one batch, and nothing wrong with it.
///
/// The returned header has the largest timestamp of the records. If the batch claims another, the caller must correct it
/// ([`super::patch_max_timestamp`]), as `LogValidator` does: indexes, lookups and retention rely on it.
///
/// Stricter than Kafka in one thing: bytes after the batch are refused, where Kafka drops a last batch that is cut off.
///
/// # Errors
/// Says the first rule that was broken; [`BatchError::error_code`] is what the client is told.
pub fn validate_produced(bytes: &[u8], limits: &ProduceLimits) -> Result<BatchHeader, BatchError> {
    validate_produced_within(bytes, limits, usize::MAX)
}

/// As [`validate_produced`], for a caller that has time to decompress no more than `budget` bytes.
///
/// # Errors
/// As there, but `OverBudget` does not prove that the batch is invalid.
pub fn validate_produced_within(
    bytes: &[u8],
    limits: &ProduceLimits,
    budget: usize,
) -> Result<BatchHeader, BatchError> {
    let header = parse_single_batch(bytes, limits.produce_version)?;
    if header.base_offset != Offset::ZERO {
        return Err(BatchError::BaseOffsetNotZero(header.base_offset));
    }
    if header.size() > limits.max_message_bytes {
        return Err(BatchError::TooLarge { size: header.size(), limit: limits.max_message_bytes });
    }
    check_crc(&header, bytes)?;
    check_count(&header)?;
    if header.is_control() {
        return Err(BatchError::ControlBatch);
    }
    if header.has_producer_id() && header.base_sequence.0 < 0 {
        return Err(BatchError::BadSequence { producer_id: header.producer_id, base_sequence: header.base_sequence });
    }
    if header.timestamp_type() == TimestampType::LogAppendTime {
        return Err(BatchError::BadTimestamp { timestamp: header.max_timestamp });
    }
    let check = |payload: &[u8]| check_records(&header, payload, limits.keys_required);
    let (stored, budget) = (&bytes[HEADER_BYTES..], budget.min(decompression_budget(limits.max_message_bytes)));
    let (earliest, latest) = match header.compression().unwrap_or_default() {
        Compression::None => check(stored)?,
        codec => with_decompressed(codec, stored, budget, check).map_err(|error| batch_error(error, budget))??,
    };
    check_timestamps(earliest, latest, limits.timestamps)?;
    Ok(BatchHeader { max_timestamp: latest, ..header })
}

/// How much a batch may be once it is decompressed.
pub(super) fn decompression_budget(max_message_bytes: usize) -> usize {
    max_message_bytes.saturating_mul(DECOMPRESSION_FACTOR).min(DECOMPRESSED_BYTES_MAX)
}

fn parse_single_batch(bytes: &[u8], produce_version: i16) -> Result<BatchHeader, BatchError> {
    let header = match BatchHeader::parse(bytes) {
        Ok(header) => header,
        Err(BatchError::Truncated { .. }) => return Err(BatchError::NoBatch),
        Err(BatchError::BadMagic { magic }) if (0..=1).contains(&magic) => {
            return Err(BatchError::LegacyMagic { magic });
        }
        Err(other) => return Err(other),
    };
    if bytes.len() < header.size() {
        return Err(BatchError::NoBatch);
    }
    let codec = header.compression();
    if codec.is_none() || (codec == Some(Compression::Zstd) && produce_version < 7) {
        return Err(BatchError::UnsupportedCompression { code: (header.attributes & 7) as u8 });
    }
    if bytes.len() > header.size() {
        return Err(BatchError::MoreThanOneBatch { trailing: bytes.len() - header.size() });
    }
    Ok(header)
}

/// A produced batch holds every offset that it spans, and as many records as its bytes have room for.
fn check_count(header: &BatchHeader) -> Result<(), BatchError> {
    let spanned = i64::from(header.last_offset_delta) + 1;
    let uncompressed = header.compression() == Some(Compression::None);
    let records_max = (header.size() - HEADER_BYTES) / RECORD_BYTES_MIN;
    let fits = !uncompressed || usize::try_from(header.record_count).is_ok_and(|count| count <= records_max);
    if header.record_count > 0 && spanned == i64::from(header.record_count) && fits {
        Ok(())
    } else {
        Err(BatchError::BadCount { record_count: header.record_count, last_offset_delta: header.last_offset_delta })
    }
}

fn check_timestamps(first: WallMillis, last: WallMillis, rule: TimestampRule) -> Result<(), BatchError> {
    let TimestampRule::CreateTime { now, before_ms_max, after_ms_max } = rule else { return Ok(()) };
    // -1 is "no timestamp", which any topic accepts.
    if first.0 != -1 && i128::from(now.0) - i128::from(first.0) > i128::from(before_ms_max) {
        return Err(BatchError::BadTimestamp { timestamp: first });
    }
    if last.0 != -1 && i128::from(last.0) - i128::from(now.0) > i128::from(after_ms_max) {
        return Err(BatchError::BadTimestamp { timestamp: last });
    }
    Ok(())
}

/// Offset deltas must increase, and [`check_count`] leaves room for no gap, so they are 0, 1, 2 and so on.
/// Returns a lower bound of the timestamps, which is exact if one record has the base timestamp, and the largest.
fn check_records(
    header: &BatchHeader,
    payload: &[u8],
    keys_required: bool,
) -> Result<(WallMillis, WallMillis), BatchError> {
    let (base, mut records) = (header.base_timestamp.0, RecordViews::new(header, payload));
    // With such a base a short delta can neither overflow nor give -1.
    let (skipped, delta) = if (0..1 << 62).contains(&base) { records.skip_simple(keys_required) } else { (0, 0) };
    let (mut earliest, mut latest) = if skipped > 0 { (base, base + delta) } else { (i64::MAX, i64::MIN) };
    for (index, record) in (skipped..).zip(records) {
        let record = record?;
        if record.key.is_none() && keys_required {
            return Err(BatchError::NoKey { index });
        }
        let timestamp = base.wrapping_add(record.timestamp_delta);
        latest = latest.max(timestamp);
        if timestamp != -1 {
            earliest = earliest.min(timestamp);
        }
    }
    Ok((WallMillis(earliest.min(latest)), WallMillis(latest)))
}

/// Checks what a leader sent to its follower: whole batches, sound, in order from `expected` on. Offsets may be missing before a
/// batch: its log was compacted, whatever its topic's `cleanup.policy` is by now (`UnifiedLog.analyzeAndValidateRecords`).
///
/// A last batch that is cut off, as a fetch may be, is left out: the sizes of the returned headers say how many bytes count.
///
/// # Errors
/// `OutOfOrderOffset` where a batch begins before the one before it ended; else what is wrong with a batch.
pub fn validate_replicated(bytes: &[u8], expected: Offset) -> Result<Vec<BatchHeader>, BatchError> {
    let mut headers = Vec::new();
    let mut expected = expected;
    for batch in batches(bytes) {
        let (header, batch) = batch?;
        check_crc(&header, batch)?;
        if header.base_offset < expected || header.last_offset_delta < 0 {
            return Err(BatchError::OutOfOrderOffset { expected, got: header.base_offset });
        }
        if header.compression().is_none() {
            return Err(BatchError::UnsupportedCompression { code: (header.attributes & 7) as u8 });
        }
        expected = header.next_offset();
        headers.push(header);
    }
    Ok(headers)
}
