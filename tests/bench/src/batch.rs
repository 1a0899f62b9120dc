//! Record batches of format version 2, and the Produce requests that carry them.

use crate::wire::{self, Connection, Decode, Encode};
use anyhow::{Result, bail, ensure};
use bytes::{Buf, BufMut};
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
use std::{
    io::Write,
    iter,
    ops::Range,
    time::{Duration, SystemTime},
};

/// The fields of a batch's header, by position.
pub const BASE_OFFSET: Range<usize> = 0..8;
const LENGTH: Range<usize> = 8..12;
pub const LEADER_EPOCH: Range<usize> = 12..16;
const CRC: Range<usize> = 17..21;
const ATTRIBUTES: Range<usize> = 21..23;
const LAST_OFFSET_DELTA: Range<usize> = 23..27;
const BASE_TIMESTAMP: Range<usize> = 27..35;
const MAX_TIMESTAMP: Range<usize> = 35..43;
const PRODUCER_ID: Range<usize> = 43..51;
const PRODUCER_EPOCH: Range<usize> = 51..53;
const BASE_SEQUENCE: Range<usize> = 53..57;
const RECORD_COUNT: Range<usize> = 57..61;
const HEADER_BYTES: usize = 61;
/// The attributes of a batch that is compressed with lz4.
const LZ4: i16 = 3;
/// The attributes of a batch in a transaction, and of the marker that ends one.
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
/// The default of `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;

/// The `acks` that waits for all replicas in the ISR.
pub const ACKS_ALL: i16 = -1;

/// What InitProducerId gives an idempotent producer.
#[derive(Clone, Copy)]
pub struct ProducerIdentity {
    pub id: i64,
    pub epoch: i16,
}

impl ProducerIdentity {
    /// Sends InitProducerId. With a transactional id, the connection must be to its coordinator.
    pub fn request(connection: &mut Connection, transactional_id: Option<&str>) -> Result<Self> {
        let request = wire::request(wire::INIT_PRODUCER_ID, |body| {
            match transactional_id {
                Some(id) => body.put_string(id),
                None => body.put_i16(wire::NULL_STRING),
            }
            body.put_i32(TRANSACTION_TIMEOUT_MS);
        });
        let mut response = connection.call(&request)?;
        response.get_slice(4)?; // throttle_time_ms
        wire::check_error_code(&mut response)?;
        Ok(Self { id: response.try_get_i64()?, epoch: response.try_get_i16()? })
    }
}

/// The key and the value of a record.
#[derive(Debug, PartialEq)]
pub struct Record<'a> {
    pub key: Option<&'a [u8]>,
    pub value: &'a [u8],
}

/// Encodes a batch of equal records.
pub fn encode(records: usize, value_bytes: usize) -> Vec<u8> {
    let value: Vec<u8> = (b'a'..=b'z').cycle().take(value_bytes).collect();
    encode_values(&vec![value; records])
}

/// Encodes a batch without keys, compression or a producer id.
pub fn encode_values(values: &[Vec<u8>]) -> Vec<u8> {
    encode_records(&values.iter().map(|value| Record { key: None, value }).collect::<Vec<_>>())
}

/// Encodes a batch without compression or a producer id.
pub fn encode_records(records: &[Record<'_>]) -> Vec<u8> {
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    let mut batch = Vec::new();
    batch.put_i64(0); // base_offset
    batch.put_i32(0); // length
    batch.put_i32(-1); // leader_epoch
    batch.put_i8(2); // magic
    batch.put_u32(0); // crc
    batch.put_i16(0); // attributes
    batch.put_i32(records.len() as i32 - 1); // last_offset_delta
    batch.put_i64(now_ms); // base_timestamp
    batch.put_i64(now_ms); // max_timestamp
    batch.put_i64(-1); // producer_id
    batch.put_i16(-1); // producer_epoch
    batch.put_i32(-1); // base_sequence
    batch.put_length(records.len());
    let mut record = Vec::new();
    for (offset_delta, Record { key, value }) in records.iter().enumerate() {
        record.push(0); // attributes
        put_varint(&mut record, 0); // timestamp_delta
        put_varint(&mut record, offset_delta as i64);
        put_varint(&mut record, key.map_or(-1, |key| key.len() as i64));
        record.extend_from_slice(key.unwrap_or_default());
        put_varint(&mut record, value.len() as i64);
        record.extend_from_slice(value);
        put_varint(&mut record, 0); // number of headers
        put_varint(&mut batch, record.len() as i64);
        batch.append(&mut record);
    }
    seal(&mut batch);
    batch
}

/// Decodes a batch without compression.
pub fn decode_records(batch: &[u8]) -> Result<Vec<Record<'_>>> {
    ensure!(is_valid(batch), "the batch at offset {} has a wrong CRC", base_offset(batch));
    let mut rest = &batch[HEADER_BYTES..];
    let mut records = Vec::new();
    for _ in 0..record_count(batch) {
        let mut record = get_field(&mut rest)?.unwrap_or_default();
        record.get_slice(1)?; // attributes
        get_unsigned_varint(&mut record)?; // timestamp_delta
        get_unsigned_varint(&mut record)?; // offset_delta
        let key = get_field(&mut record)?;
        let value = get_field(&mut record)?.unwrap_or_default();
        records.push(Record { key, value });
    }
    Ok(records)
}

/// Returns the batch with its records compressed with lz4, in blocks of the size that Kafka's producer uses.
pub fn compress(batch: &[u8]) -> Result<Vec<u8>> {
    let (header, records) = batch.split_at(HEADER_BYTES);
    let mut encoder = FrameEncoder::with_frame_info(FrameInfo::new().block_size(BlockSize::Max64KB), header.to_vec());
    encoder.write_all(records)?;
    let mut compressed = encoder.finish()?;
    compressed[ATTRIBUTES].copy_from_slice(&LZ4.to_be_bytes());
    seal(&mut compressed);
    Ok(compressed)
}

/// Makes the batch one of an idempotent producer.
pub fn set_producer(batch: &mut [u8], producer: ProducerIdentity, base_sequence: i32) {
    batch[PRODUCER_ID].copy_from_slice(&producer.id.to_be_bytes());
    batch[PRODUCER_EPOCH].copy_from_slice(&producer.epoch.to_be_bytes());
    batch[BASE_SEQUENCE].copy_from_slice(&base_sequence.to_be_bytes());
    seal(batch);
}

/// Makes the batch the first that a transaction writes to its partition.
pub fn set_transaction(batch: &mut [u8], producer: ProducerIdentity) {
    batch[ATTRIBUTES].copy_from_slice(&TRANSACTIONAL.to_be_bytes());
    set_producer(batch, producer, 0);
}

/// Moves the timestamps of a new batch into the past.
pub fn backdate(batch: &mut [u8], age: Duration) {
    let timestamp = (&batch[BASE_TIMESTAMP]).get_i64() - age.as_millis() as i64;
    batch[BASE_TIMESTAMP].copy_from_slice(&timestamp.to_be_bytes());
    batch[MAX_TIMESTAMP].copy_from_slice(&timestamp.to_be_bytes());
    seal(batch);
}

/// Fills in the length and the CRC.
fn seal(batch: &mut [u8]) {
    let length = (batch.len() - LENGTH.end) as i32;
    let crc = checksum(batch);
    batch[LENGTH].copy_from_slice(&length.to_be_bytes());
    batch[CRC].copy_from_slice(&crc);
}

fn put_varint(buffer: &mut Vec<u8>, value: i64) {
    put_unsigned_varint(buffer, ((value << 1) ^ (value >> 63)) as u64);
}

/// Writes seven bits in each byte, the lowest first.
pub fn put_unsigned_varint(buffer: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        buffer.push(value as u8 | 0x80);
        value >>= 7;
    }
    buffer.push(value as u8);
}

/// Reads what [`put_unsigned_varint`] writes.
pub fn get_unsigned_varint(bytes: &mut &[u8]) -> Result<u64> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = bytes.try_get_u8()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    bail!("a varint has too many bytes")
}

/// Reads bytes that follow their length as a signed varint. A negative length, whose lowest bit is set, means null.
fn get_field<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>> {
    let zigzag = get_unsigned_varint(bytes)?;
    (zigzag & 1 == 0).then(|| bytes.get_slice(zigzag as usize / 2)).transpose()
}

fn checksum(batch: &[u8]) -> [u8; 4] {
    (crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &batch[CRC.end..]) as u32).to_be_bytes()
}

/// Returns whether the bytes are one batch with the right CRC.
pub fn is_valid(batch: &[u8]) -> bool {
    batch.len() >= HEADER_BYTES && batch[CRC] == checksum(batch)
}

/// Returns the number of offsets that a batch takes.
pub fn offset_count(batch: &[u8]) -> i64 {
    i64::from((&batch[LAST_OFFSET_DELTA]).get_i32()) + 1
}

/// Returns the number of records in a batch. After compaction, it can be below the number of offsets.
pub fn record_count(batch: &[u8]) -> i32 {
    (&batch[RECORD_COUNT]).get_i32()
}

/// Returns the id of a batch's producer, or -1 if that is not idempotent.
pub fn producer_id(batch: &[u8]) -> i64 {
    (&batch[PRODUCER_ID]).get_i64()
}

/// Returns whether a batch is the marker that ends a transaction.
pub fn is_marker(batch: &[u8]) -> bool {
    (&batch[ATTRIBUTES]).get_i16() & CONTROL != 0
}

/// Returns the offset of a batch's first record.
pub fn base_offset(batch: &[u8]) -> i64 {
    (&batch[BASE_OFFSET]).get_i64()
}

/// Returns the sequence number of a batch's first record, or -1 if its producer is not idempotent.
pub fn base_sequence(batch: &[u8]) -> i32 {
    (&batch[BASE_SEQUENCE]).get_i32()
}

/// Returns the whole batches. A fetch response may end with a part of another.
pub fn split(mut batches: &[u8]) -> impl Iterator<Item = &[u8]> {
    iter::from_fn(move || {
        let size = LENGTH.end + batches.get(LENGTH)?.get_u32() as usize;
        batches.split_off(..size.max(HEADER_BYTES))
    })
}

/// Returns the offset after the last whole batch.
pub fn next_offset(batches: &[u8]) -> Option<i64> {
    split(batches).last().map(|batch| base_offset(batch) + offset_count(batch))
}

/// Returns a Produce request with the same batch for each of the partitions.
pub fn produce_request(topic: &str, partitions: &[i32], acks: i16, batch: &[u8]) -> Vec<u8> {
    wire::request(wire::PRODUCE, |body| {
        body.put_i16(wire::NULL_STRING); // transactional_id
        body.put_i16(acks);
        body.put_i32(wire::REQUEST_TIMEOUT_MS);
        wire::put_only_topic(body, topic, partitions.len());
        for partition in partitions {
            body.put_i32(*partition);
            body.put_length(batch.len());
            body.put_slice(batch);
        }
    })
}

/// Calls `on_result` with the index and the error code of each partition in a Produce response.
pub fn read_produce_response(mut response: &[u8], mut on_result: impl FnMut(i32, i16)) -> Result<()> {
    let (_, partitions) = response.get_only_topic()?;
    for _ in 0..partitions {
        on_result(response.try_get_i32()?, response.try_get_i16()?);
        response.get_slice(24)?; // base_offset, log_append_time_ms, log_start_offset
    }
    Ok(())
}

/// Fails unless each partition of a Produce response reports success.
pub fn check_acknowledged(response: &[u8]) -> Result<()> {
    let mut codes = Vec::new();
    read_produce_response(response, |_, code| codes.push(code))?;
    ensure!(!codes.is_empty(), "a Produce response has no partition");
    ensure!(codes.iter().all(|code| *code == 0), "Produce returned the error codes {codes:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_is_invalid_after_bit_flip() {
        let mut batch = encode(3, 100);
        assert!(is_valid(&batch));
        batch[100] ^= 1;
        assert!(!is_valid(&batch));
    }

    #[test]
    fn decoding_returns_encoded_keys_and_values() {
        let records = [Record { key: None, value: &[7; 200] }, Record { key: Some(b"key"), value: b"" }];
        assert_eq!(decode_records(&encode_records(&records)).unwrap(), records);
    }

    #[test]
    fn next_offset_ignores_partial_batch() {
        let first = encode(3, 100);
        let mut second = encode(2, 100);
        second[BASE_OFFSET].copy_from_slice(&3_i64.to_be_bytes());
        let both = [first, second].concat();
        assert_eq!(next_offset(&both), Some(5));
        assert_eq!(next_offset(&both[..both.len() - 1]), Some(3));
        assert_eq!(next_offset(&both[..70]), None);
    }
}
