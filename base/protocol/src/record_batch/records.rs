//! Pure. Decodes the records in a batch, for consumers, the command-line tools and record-level validation.
//!
//! No memory is reserved based on a declared count, every length is checked against the remaining bytes, and the
//! caller's budget bounds the decoded size. Source: Kafka's `DefaultRecord.java`.

use super::varint::{take_i32, take_i64};
use super::{BatchError, BatchHeader, HEADER_BYTES, RECORD_BYTES_MIN, TimestampType};
use crate::compression::{self, Compression, CompressionError};
use crate::ids::{Offset, WallMillis};
use bytes::Bytes;
use std::borrow::Cow;

/// The memory of a [`Record`], without what it points to.
const DECODED_RECORD_BYTES: usize = 104;
/// The memory of a [`RecordHeader`], without what it points to.
const DECODED_HEADER_BYTES: usize = 56;

/// A record header. Keys need not be unique within a record, and values may be null.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordHeader {
    /// The header key. Invalid UTF-8 is replaced, as in Java.
    pub key: String,
    /// The header value, or `None` for null.
    pub value: Option<Bytes>,
}

/// A decoded record with its absolute offset and timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The record's offset in the partition.
    pub offset: Offset,
    /// The create time or the log append time; see [`BatchHeader::timestamp_type`].
    pub timestamp: WallMillis,
    /// The key, or `None` for null.
    pub key: Option<Bytes>,
    /// The value, or `None` for null, which is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// The headers, in the order that the producer added them.
    pub headers: Vec<RecordHeader>,
}

/// A record that borrows its bytes from the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    /// The offset relative to the batch's base offset.
    pub offset_delta: i32,
    /// The timestamp relative to the batch's base timestamp, in milliseconds.
    pub timestamp_delta: i64,
    /// The key, or `None` for null.
    pub key: Option<&'a [u8]>,
    /// The value, or `None` for null.
    pub value: Option<&'a [u8]>,
    header_count: usize,
    header_bytes: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// Returns an iterator over the key and value of each header.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut rest = self.header_bytes;
        (0..self.header_count).map_while(move |_| take_header(&mut rest).ok())
    }

    /// Returns the number of headers and their encoded bytes.
    pub(super) fn raw_headers(&self) -> (i32, &'a [u8]) {
        (self.header_count as i32, self.header_bytes)
    }
}

/// Returns the size in bytes of each record's body in a decompressed payload, up to the first record that is cut off.
pub(super) fn record_sizes(mut payload: &[u8]) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let length = usize::try_from(take_i32(&mut payload)?).ok()?;
        payload = payload.get(length..)?;
        Some(length)
    })
}

/// An iterator over the records of a batch. It ends after the first error.
#[derive(Clone, Debug)]
pub struct RecordViews<'a> {
    rest: &'a [u8],
    next_index: i32,
    record_count: i32,
    offset_delta_min: i32,
    last_offset_delta: i32,
    done: bool,
}

impl<'a> RecordViews<'a> {
    /// Creates an iterator over the decompressed `payload` of the batch with this header.
    pub fn new(header: &BatchHeader, payload: &'a [u8]) -> Self {
        Self {
            rest: payload,
            next_index: 0,
            record_count: header.record_count,
            offset_delta_min: 0,
            last_offset_delta: header.last_offset_delta,
            done: false,
        }
    }

    /// The validation fast path: skips valid records of the most common form (consecutive offsets, short varints, no
    /// headers) faster than [`Self::next`]. Returns the index of the first record not skipped, which `next` must
    /// validate, and the largest timestamp delta before it.
    #[inline]
    pub(super) fn skip_simple(&mut self, keys_required: bool) -> (i32, i64) {
        let mut rest = self.rest;
        let mut index = self.next_index;
        let mut latest = 0;
        if index == self.offset_delta_min && !self.done {
            let end = self.record_count.min(self.last_offset_delta.saturating_add(1));
            let mut until = end.min(*TWO_BYTE_DELTAS.start() + 1);
            loop {
                let mut before = rest;
                while index < until
                    && let Some((after, timestamp)) = after_simple_record(rest, index as usize, keys_required)
                {
                    before = rest;
                    rest = after;
                    index += 1;
                    latest = latest.max(timestamp);
                }
                if index < until || index >= end {
                    break;
                }
                let record = &before[..before.len() - rest.len()];
                let count = count_repeats(record, rest, index..end.min(*TWO_BYTE_DELTAS.end() + 1)).unwrap_or(0);
                rest = &rest[count * record.len()..];
                index += count as i32;
                // If records repeated, parse one more, whose timestamp may differ, and look for repeats again.
                // Otherwise the sizes vary, so stop looking.
                until = if count > 0 { index.saturating_add(1).min(end) } else { end };
            }
            self.rest = rest;
            self.next_index = index;
            self.offset_delta_min = index;
        }
        (index, (latest / 2) as i64)
    }

    #[inline]
    fn take(&mut self) -> Result<RecordView<'a>, &'static str> {
        let length = take_i32(&mut self.rest).ok_or("its length is cut off")?;
        let length = usize::try_from(length).map_err(|_| "its length is negative")?;
        let Some((mut body, rest)) = self.rest.split_at_checked(length) else { return Err("it is cut off") };
        self.rest = rest;
        let record = take_body(&mut body)?;
        if !body.is_empty() {
            return Err("bytes follow its headers");
        }
        if record.offset_delta < self.offset_delta_min || record.offset_delta > self.last_offset_delta {
            return Err("its offset is out of order");
        }
        self.offset_delta_min = record.offset_delta.saturating_add(1);
        Ok(record)
    }
}

impl<'a> Iterator for RecordViews<'a> {
    type Item = Result<RecordView<'a>, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let index = self.next_index;
        if index >= self.record_count {
            self.done = true;
            let what = "bytes follow the last record";
            return (!self.rest.is_empty()).then_some(Err(BatchError::BadRecord { index, what }));
        }
        self.next_index += 1;
        let record = self.take().map_err(|what| BatchError::BadRecord { index, what });
        self.done = record.is_err();
        Some(record)
    }
}

/// Returns the bytes after the first record and that record's timestamp delta, if [`RecordViews::skip_simple`] may skip
/// it. Numbers stay zigzag-encoded: -1 is 1, and n is 2n.
#[inline]
fn after_simple_record(bytes: &[u8], offset_delta: usize, keys_required: bool) -> Option<(&[u8], usize)> {
    let head: &[u8; 11] = bytes.first_chunk()?;
    let (length, body) = short_varint(head, 0)?;
    let (timestamp, at) = short_varint(head, body + 1)?;
    let (offset, at) = short_varint(head, at)?;
    let (value, at) = match short_varint(head, at)? {
        (1, at) if !keys_required => short_varint(head, at)?,
        (key, at) if key & 1 == 0 => short_varint(bytes, at + key / 2)?,
        _ => return None,
    };
    let (record, rest) = bytes.split_at_checked(body + length / 2)?;
    let fits = (length | value | timestamp) & 1 == 0 && at + value / 2 + 1 == record.len();
    (fits && offset == 2 * offset_delta && record.last() == Some(&0)).then_some((rest, timestamp))
}

/// The range of offset deltas that encode as a two-byte varint.
const TWO_BYTE_DELTAS: std::ops::RangeInclusive<i32> = 64..=8191;

/// Counts the records at the start of `rest` that have these offset deltas and the same lengths and timestamp as
/// `record`, which must be simple and valid. Equal-sized records are validated twice as fast, because no position
/// depends on a previously read length.
#[inline(never)]
fn count_repeats(record: &[u8], rest: &[u8], deltas: std::ops::Range<i32>) -> Option<usize> {
    let (_, attributes_at) = short_varint(record, 0)?;
    let (_, offset_at) = short_varint(record, attributes_at + 1)?;
    let (key, key_at) = short_varint(record, offset_at + 2)?;
    let value_length_at = key_at + key / 2;
    let (_, value_at) = short_varint(record, value_length_at)?;
    let word = |bytes: &[u8]| bytes.first_chunk().map(|bytes| u64::from_le_bytes(*bytes));
    // All fields before the key must fit in the first 8-byte word.
    let mask = u64::MAX >> (8 * size_of::<u64>().checked_sub(key_at)?);
    let shift = 8 * offset_at;
    let expected = word(record)? & mask & !(0xffff << shift);
    let length_bytes = value_length_at..value_at;
    let first = *record.get(length_bytes.start)?;
    let last = *record.get(length_bytes.end - 1)?;
    let is_repeat = |(next, delta): &(&[u8], i32)| {
        let zigzag = 2 * u64::from(delta.unsigned_abs());
        let offset = (zigzag & 0x7f) | 0x80 | (zigzag >> 7 << 8);
        word(next).is_some_and(|word| word & mask == expected | offset << shift)
            && (next[length_bytes.start], next[length_bytes.end - 1], next.last()) == (first, last, Some(&0))
    };
    Some(rest.chunks_exact(record.len()).zip(deltas).take_while(is_repeat).count())
}

/// Reads a varint of one or two bytes. Returns its value and the position after it.
#[inline]
fn short_varint(bytes: &[u8], at: usize) -> Option<(usize, usize)> {
    let low = usize::from(*bytes.get(at)?);
    if low < 0x80 {
        return Some((low, at + 1));
    }
    let high = usize::from(*bytes.get(at + 1)?);
    (high < 0x80).then_some((low - 0x80 + (high << 7), at + 2))
}

#[inline]
fn take_body<'a>(body: &mut &'a [u8]) -> Result<RecordView<'a>, &'static str> {
    // Record-level attributes are unused.
    *body = body.get(1..).ok_or("its attributes are truncated")?;
    let timestamp_delta = take_i64(body).ok_or("its timestamp is cut off")?;
    let offset_delta = take_i32(body).ok_or("its offset is cut off")?;
    let key = take_nullable(body, "its key is cut off")?;
    let value = take_nullable(body, "its value is cut off")?;
    let count = take_i32(body).ok_or("its header count is cut off")?;
    let header_count = usize::try_from(count).map_err(|_| "its header count is negative")?;
    let header_bytes = *body;
    for _ in 0..header_count {
        take_header(body)?;
    }
    Ok(RecordView { offset_delta, timestamp_delta, key, value, header_count, header_bytes })
}

fn take_header<'a>(bytes: &mut &'a [u8]) -> Result<(&'a [u8], Option<&'a [u8]>), &'static str> {
    let key = take_nullable(bytes, "a header is cut off")?.ok_or("a header key is null")?;
    let value = take_nullable(bytes, "a header is cut off")?;
    Ok((key, value))
}

#[inline]
fn take_nullable<'a>(bytes: &mut &'a [u8], truncated: &'static str) -> Result<Option<&'a [u8]>, &'static str> {
    match take_i32(bytes).ok_or(truncated)? {
        -1 => Ok(None),
        length => {
            let length = usize::try_from(length).map_err(|_| "a length is negative")?;
            let (taken, rest) = bytes.split_at_checked(length).ok_or(truncated)?;
            *bytes = rest;
            Ok(Some(taken))
        }
    }
}

/// Returns the decompressed records of one complete batch, which may take at most `budget` bytes.
pub(super) fn payload<'a>(header: &BatchHeader, batch: &'a [u8], budget: usize) -> Result<Cow<'a, [u8]>, BatchError> {
    let Some(stored) = batch.get(HEADER_BYTES..header.size()) else {
        return Err(BatchError::Truncated { have: batch.len(), need: header.size() });
    };
    let Some(codec) = header.compression() else {
        return Err(BatchError::UnsupportedCompression { code: (header.attributes & 7) as u8 });
    };
    // A batch from which compaction removed all records consists of only its header, regardless of its codec.
    if codec == Compression::None || stored.is_empty() {
        return if stored.len() <= budget { Ok(Cow::Borrowed(stored)) } else { Err(BatchError::OverBudget { budget }) };
    }
    compression::decompress(codec, stored, budget).map(Cow::Owned).map_err(|error| batch_error(error, budget))
}

pub(super) fn batch_error(error: CompressionError, budget: usize) -> BatchError {
    match error {
        CompressionError::Corrupt => BatchError::CorruptCompression,
        CompressionError::OverBudget => BatchError::OverBudget { budget },
    }
}

/// Decodes the records of the complete batch in `batch`, decompressing them if necessary. The CRC is not checked; see
/// [`super::check_crc`].
///
/// `budget` bounds the memory used, in bytes: the decompressed data plus the record and header structs.
///
/// # Errors
/// `OverBudget` if decoding needs more than `budget`; another [`BatchError`] if the batch or a record is malformed.
pub fn records(batch: &[u8], budget: usize) -> Result<Vec<Record>, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let bytes = match payload(&header, batch, budget)? {
        Cow::Borrowed(stored) => Bytes::copy_from_slice(stored),
        Cow::Owned(decompressed) => Bytes::from(decompressed),
    };
    let mut used_bytes = bytes.len();
    let records_max = bytes.len() / RECORD_BYTES_MIN;
    if usize::try_from(header.record_count).is_ok_and(|count| count > records_max) || header.record_count < 0 {
        return Err(BatchError::BadCount {
            record_count: header.record_count,
            last_offset_delta: header.last_offset_delta,
        });
    }
    let mut records = Vec::new();
    for view in RecordViews::new(&header, &bytes) {
        let view = view?;
        used_bytes =
            used_bytes.saturating_add(DECODED_RECORD_BYTES + view.header_count.saturating_mul(DECODED_HEADER_BYTES));
        if used_bytes > budget {
            return Err(BatchError::OverBudget { budget });
        }
        records.push(owned(&header, &bytes, &view));
    }
    Ok(records)
}

fn owned(header: &BatchHeader, bytes: &Bytes, view: &RecordView<'_>) -> Record {
    let timestamp = match header.timestamp_type() {
        TimestampType::LogAppendTime => header.max_timestamp,
        TimestampType::CreateTime => WallMillis(header.base_timestamp.0.wrapping_add(view.timestamp_delta)),
    };
    Record {
        offset: Offset(header.base_offset.0.saturating_add(i64::from(view.offset_delta))),
        timestamp,
        key: view.key.map(|key| bytes.slice_ref(key)),
        value: view.value.map(|value| bytes.slice_ref(value)),
        headers: view
            .headers()
            .map(|(key, value)| RecordHeader {
                key: String::from_utf8_lossy(key).into_owned(),
                value: value.map(|value| bytes.slice_ref(value)),
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ProducerEpoch, ProducerId, Sequence};
    use crate::record_batch::BatchBuilder;

    #[test]
    fn fast_path_agrees_with_parser_when_any_byte_changes() {
        let mut builder = BatchBuilder::new(Compression::None);
        for (timestamp, key, size) in
            [(0, Some(&[0u8; 3][..]), 5), (100, None, 70), (1, Some(&[2; 64]), 0), (2, None, 9)]
        {
            builder.push(WallMillis(timestamp), key, Some(&vec![0; size]), &[]);
        }
        let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        let header = BatchHeader::parse(&batch).unwrap();
        let valid = &batch[HEADER_BYTES..];
        assert_eq!([false, true].map(|keys| RecordViews::new(&header, valid).skip_simple(keys)), [(4, 100), (1, 0)]);
        for (at, byte) in (0..valid.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            let mut payload = valid.to_vec();
            payload[at] = byte;
            let mut fast = RecordViews::new(&header, &payload);
            let mut slow = RecordViews::new(&header, &payload);
            assert!((0..fast.skip_simple(false).0).all(|_| slow.next().unwrap().is_ok()), "{byte} at {at}");
            assert!(fast.eq(slow), "{byte} at {at}");
        }
    }

    #[test]
    fn fast_path_agrees_with_parser_when_records_repeat_layout() {
        for (key, size) in [(None, 100), (Some(&[1u8; 3][..]), 5)] {
            let mut builder = BatchBuilder::new(Compression::None);
            (0..68).for_each(|_| builder.push(WallMillis(0), key, Some(&vec![0; size]), &[]));
            let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
            let header = BatchHeader::parse(&batch).unwrap();
            let valid = &batch[HEADER_BYTES..];
            let mut views = RecordViews::new(&header, valid);
            views.nth(63);
            let (record, rest) = views.rest.split_at(views.rest.len() / 4);
            assert_eq!(count_repeats(record, rest, 65..68), Some(3));
            for (back, bit) in (1..=2 * record.len()).flat_map(|back| (0..8).map(move |bit| (back, bit))) {
                let mut payload = valid.to_vec();
                payload[valid.len() - back] ^= 1 << bit;
                let mut fast = RecordViews::new(&header, &payload);
                let mut slow = RecordViews::new(&header, &payload);
                let (skipped, latest) = fast.skip_simple(false);
                assert_eq!((0..skipped).map(|_| slow.next().unwrap().unwrap().timestamp_delta).max(), Some(latest));
                assert!(fast.eq(slow), "bit {bit}, {back} bytes before the end");
            }
        }
    }

    #[test]
    fn charges_cover_record_and_header() {
        let [record, header] = [size_of::<Record>(), size_of::<RecordHeader>()];
        assert!(record <= DECODED_RECORD_BYTES, "raise DECODED_RECORD_BYTES to {record}");
        assert!(header <= DECODED_HEADER_BYTES, "raise DECODED_HEADER_BYTES to {header}");
    }
}
