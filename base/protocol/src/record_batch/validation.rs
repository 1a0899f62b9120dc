//! Pure. Batch validation before an append, for batches from a producer and for batches replicated from the leader.
//!
//! Source: `ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords` and `LogValidator.java`, in that
//! order. The leader parses every record of a produced batch, because a consumer cannot read past a malformed one. A
//! follower checks only headers and CRCs.

use super::invalid_records::{InvalidRecords, RecordDefect};
use super::records::{RecordViews, batch_error, record_sizes};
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

impl TimestampRule {
    /// Returns why a record may not have this timestamp. -1 means "no timestamp", and is always accepted.
    fn defect_of(self, timestamp: WallMillis) -> Option<RecordDefect> {
        let Self::CreateTime { now, before_ms_max, after_ms_max } = self else { return None };
        let ahead_ms = i128::from(timestamp.0) - i128::from(now.0);
        if timestamp.0 == -1 {
            None
        } else if -ahead_ms > i128::from(before_ms_max) {
            Some(RecordDefect::TooEarly)
        } else if ahead_ms > i128::from(after_ms_max) {
            Some(RecordDefect::TooLate)
        } else {
            None
        }
    }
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
/// The first check of the header that fails, else the first malformed record, else all invalid records.
/// [`BatchError::error_code`] gives the error code for the response.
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
    let stored = &bytes[HEADER_BYTES..];
    let limit = (*budget).min(decompression_budget(limits.max_message_bytes));
    let latest = match header.compression().unwrap_or_default() {
        Compression::None => check_records(&header, stored, limits, usize::MAX)?,
        codec => {
            let check = |payload: &[u8]| check_records(&header, payload, limits, limits.max_record_bytes);
            let checked = with_decompressed(codec, stored, limit, |payload| (payload.len(), check(payload)));
            *budget -= checked.as_ref().map_or(limit, |(size, _)| *size);
            checked.map_err(|error| batch_error(error, limit))?.1?
        }
    };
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

/// Validates every record, and returns the largest timestamp. One fast pass clears nearly every valid batch, and only
/// the others are read again, to find all their invalid records.
fn check_records(
    header: &BatchHeader,
    payload: &[u8],
    limits: &ProduceLimits,
    record_bytes_max: usize,
) -> Result<WallMillis, BatchError> {
    let summary = summarize_records(header, payload, limits.keys_required)?;
    let has_large_record =
        payload.len() > record_bytes_max && record_sizes(payload).any(|size| size > record_bytes_max);
    let is_cleared = header.timestamp_type() != TimestampType::LogAppendTime
        && !has_large_record
        && !summary.lacks_required_key
        && limits.timestamps.defect_of(summary.earliest).is_none()
        && limits.timestamps.defect_of(summary.latest).is_none();

    if !is_cleared && let Some(invalid) = find_invalid_records(header, payload, limits, record_bytes_max) {
        return Err(BatchError::InvalidRecords(Box::new(invalid)));
    }
    Ok(summary.latest)
}

/// What one pass over the records of a batch has found.
struct RecordSummary {
    /// A lower bound on the timestamps, which is exact if a record has the base timestamp.
    earliest: WallMillis,
    /// The largest timestamp.
    latest: WallMillis,
    lacks_required_key: bool,
}

/// Parses every record. Offset deltas must increase and [`check_count`] rules out gaps, so they are 0, 1, 2 and so on.
fn summarize_records(header: &BatchHeader, payload: &[u8], keys_required: bool) -> Result<RecordSummary, BatchError> {
    let base = header.base_timestamp.0;
    let mut records = RecordViews::new(header, payload);
    // With a base timestamp in this range, a short delta can neither overflow nor yield -1.
    let (skipped, delta) = if (0..1 << 62).contains(&base) { records.skip_simple(keys_required) } else { (0, 0) };
    let (mut earliest, mut latest) = if skipped > 0 { (base, base + delta) } else { (i64::MAX, i64::MIN) };
    let mut lacks_key = false;
    for record in records {
        let record = record?;
        lacks_key |= record.key.is_none();
        let timestamp = base.wrapping_add(record.timestamp_delta);
        latest = latest.max(timestamp);
        if timestamp != -1 {
            earliest = earliest.min(timestamp);
        }
    }
    Ok(RecordSummary {
        earliest: WallMillis(earliest.min(latest)),
        latest: WallMillis(latest),
        lacks_required_key: lacks_key && keys_required,
    })
}

/// Checks each record of a well-formed batch by itself (`LogValidator.validateRecord`).
#[cold]
fn find_invalid_records(
    header: &BatchHeader,
    payload: &[u8],
    limits: &ProduceLimits,
    record_bytes_max: usize,
) -> Option<InvalidRecords> {
    let records = RecordViews::new(header, payload).map_while(Result::ok);
    let defects = records.zip(record_sizes(payload)).filter_map(|(record, size)| {
        let defect = if header.timestamp_type() == TimestampType::LogAppendTime {
            RecordDefect::LogAppendTime
        } else if size > record_bytes_max {
            RecordDefect::TooLarge
        } else if limits.keys_required && record.key.is_none() {
            RecordDefect::NoKey
        } else {
            let timestamp = header.base_timestamp.0.wrapping_add(record.timestamp_delta);
            limits.timestamps.defect_of(WallMillis(timestamp))?
        };
        Some((record.offset_delta, defect))
    });
    InvalidRecords::collect(defects)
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
