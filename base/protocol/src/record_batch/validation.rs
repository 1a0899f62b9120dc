//! Pure. Batch validation before an append, for batches from a producer and for batches replicated from the leader.
//!
//! Source: `ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords` and `LogValidator.java`, in that
//! order. The leader parses every record of a produced batch, because a consumer cannot read past a malformed one. A
//! follower checks only headers and CRCs.

use super::records::{RecordViews, batch_error};
use super::{BatchError, BatchHeader, HEADER_BYTES, RECORD_BYTES_MIN, TimestampType, batches, check_crc};
use crate::compression::{Compression, with_decompressed};
use crate::ids::{Offset, WallMillis};

/// The maximum decompressed size of a batch during validation, as a multiple of `max.message.bytes`.
const DECOMPRESSION_FACTOR: usize = 64;
/// The absolute limit on the decompressed size of a batch during validation, in bytes.
const DECOMPRESSED_BYTES_MAX: usize = 100 * 1024 * 1024;

/// The rule by which a topic validates producer timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampRule {
    /// `message.timestamp.type=LogAppendTime`: producer timestamps are not checked.
    LogAppendTime,
    /// `message.timestamp.type=CreateTime`: producer timestamps must be within a range around the broker's clock.
    CreateTime {
        /// The broker's current time.
        now: WallMillis,
        /// `message.timestamp.before.max.ms`: the maximum time by which a timestamp may precede `now`.
        before_ms_max: i64,
        /// `message.timestamp.after.max.ms`: the maximum time by which a timestamp may exceed `now`.
        after_ms_max: i64,
    },
}

/// The constraints that a produced batch must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceLimits {
    /// `max.message.bytes`: the maximum size of a batch, including its header.
    pub max_message_bytes: usize,
    /// `max.decompressed.message.bytes`: the maximum size of a record in a compressed batch.
    pub max_record_bytes: usize,
    /// The version of the Produce request. Zstd requires version 7 or later (KIP-110).
    pub produce_version: i16,
    /// Whether every record must have a key, as in a compacted topic.
    pub keys_required: bool,
    /// The rule for validating timestamps.
    pub timestamps: TimestampRule,
}

/// Validates the records of one partition in a Produce request, which must be exactly one valid batch.
///
/// The returned header holds the largest record timestamp. If the batch declares a different one, the caller must
/// correct it ([`super::patch_max_timestamp`]), as `LogValidator` does, because indexes, timestamp lookups and
/// retention rely on it.
///
/// This is stricter than Kafka in two respects. It rejects any bytes after the batch, whereas Kafka drops a trailing
/// partial batch. It also rejects a delete horizon, which only the cleaner sets: with one, a client's tombstones would
/// bypass `delete.retention.ms`.
///
/// # Errors
/// The first check that fails. [`BatchError::error_code`] gives the error code for the response.
pub fn validate_produced(bytes: &[u8], limits: &ProduceLimits) -> Result<BatchHeader, BatchError> {
    let mut unlimited = usize::MAX;
    validate_produced_within(bytes, limits, &mut unlimited)
}

/// Like [`validate_produced`], but decompresses at most `budget` bytes, for a caller that must bound its processing
/// time. Subtracts the decompressed bytes from `budget`; after a failed decompression, all that it may have produced.
///
/// # Errors
/// The same as [`validate_produced`], except that `OverBudget` does not prove that the batch is invalid.
pub fn validate_produced_within(
    bytes: &[u8],
    limits: &ProduceLimits,
    budget: &mut usize,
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
    if header.delete_horizon().is_some() {
        return Err(BatchError::DeleteHorizon);
    }
    if header.has_producer_id() && header.base_sequence.0 < 0 {
        return Err(BatchError::BadSequence { producer_id: header.producer_id, base_sequence: header.base_sequence });
    }
    if header.timestamp_type() == TimestampType::LogAppendTime {
        return Err(BatchError::BadTimestamp { timestamp: header.max_timestamp });
    }
    let check = |payload: &[u8]| check_records(&header, payload, limits.keys_required);
    let stored = &bytes[HEADER_BYTES..];
    let limit = (*budget).min(decompression_budget(limits.max_message_bytes));
    let (earliest, latest) = match header.compression().unwrap_or_default() {
        Compression::None => check(stored)?,
        codec => {
            let check = |payload: &[u8]| match super::records::first_larger_than(payload, limits.max_record_bytes) {
                Some(index) => Err(BatchError::BadRecord { index, what: "it exceeds max.decompressed.message.bytes" }),
                None => check(payload),
            };
            let checked = with_decompressed(codec, stored, limit, |payload| (payload.len(), check(payload)));
            *budget -= checked.as_ref().map_or(limit, |(size, _)| *size);
            checked.map_err(|error| batch_error(error, limit))?.1?
        }
    };
    check_timestamps(earliest, latest, limits.timestamps)?;
    Ok(BatchHeader { max_timestamp: latest, ..header })
}

/// Returns the maximum decompressed size of a batch, in bytes.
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

/// Checks that a produced batch has one record for every offset that it spans and, if uncompressed, is large enough for
/// that many.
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
    // A timestamp of -1 means "no timestamp" and is always accepted.
    if first.0 != -1 && i128::from(now.0) - i128::from(first.0) > i128::from(before_ms_max) {
        return Err(BatchError::BadTimestamp { timestamp: first });
    }
    if last.0 != -1 && i128::from(last.0) - i128::from(now.0) > i128::from(after_ms_max) {
        return Err(BatchError::BadTimestamp { timestamp: last });
    }
    Ok(())
}

/// Validates every record. Offset deltas must increase and [`check_count`] rules out gaps, so they are 0, 1, 2 and so
/// on. Returns a lower bound on the timestamps (exact if a record has the base timestamp) and the largest timestamp.
fn check_records(
    header: &BatchHeader,
    payload: &[u8],
    keys_required: bool,
) -> Result<(WallMillis, WallMillis), BatchError> {
    let base = header.base_timestamp.0;
    let mut records = RecordViews::new(header, payload);
    // With a base timestamp in this range, a short delta can neither overflow nor yield -1.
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

/// Validates the batches that a follower fetched from its leader: they must be intact and in offset order, starting at
/// or after `expected`. Offset gaps are allowed, because the log may have been compacted regardless of the topic's
/// current `cleanup.policy` (`UnifiedLog.analyzeAndValidateRecords`).
///
/// A trailing partial batch, which a Fetch response may contain, is ignored. The sizes in the returned headers add up
/// to the number of valid bytes.
///
/// # Errors
/// `OutOfOrderOffset` if a batch starts below `expected` or overlaps the previous batch; another [`BatchError`] if a
/// batch is corrupt.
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
