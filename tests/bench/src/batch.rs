//! Record batches of format version 2, without compression, and the Produce requests that carry them.

use crate::wire::{self, Decode, Encode};
use anyhow::Result;
use bytes::{Buf, BufMut};
use std::{ops::Range, time::SystemTime};

/// The fields of a batch's header, by position.
pub const BASE_OFFSET: Range<usize> = 0..8;
const LENGTH: Range<usize> = 8..12;
pub const LEADER_EPOCH: Range<usize> = 12..16;
const CRC: Range<usize> = 17..21;
const LAST_OFFSET_DELTA: Range<usize> = 23..27;
const HEADER_BYTES: usize = 61;

/// The `acks` that waits for all replicas in the ISR.
pub const ACKS_ALL: i16 = -1;

/// Encodes a batch of records without keys.
pub fn encode(records: usize, value_bytes: usize) -> Vec<u8> {
    let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
    let mut batch = Vec::new();
    batch.put_i64(0); // base_offset
    batch.put_i32(0); // length
    batch.put_i32(-1); // leader_epoch
    batch.put_i8(2); // magic
    batch.put_u32(0); // crc
    batch.put_i16(0); // attributes
    batch.put_i32(records as i32 - 1); // last_offset_delta
    batch.put_i64(now_ms); // base_timestamp
    batch.put_i64(now_ms); // max_timestamp
    batch.put_i64(-1); // producer_id
    batch.put_i16(-1); // producer_epoch
    batch.put_i32(-1); // base_sequence
    batch.put_length(records);
    for offset_delta in 0..records {
        let mut record = vec![0]; // attributes
        put_varint(&mut record, 0); // timestamp_delta
        put_varint(&mut record, offset_delta as i64);
        put_varint(&mut record, -1); // key length
        put_varint(&mut record, value_bytes as i64);
        record.extend((b'a'..=b'z').cycle().take(value_bytes));
        put_varint(&mut record, 0); // number of headers
        put_varint(&mut batch, record.len() as i64);
        batch.extend(record);
    }
    let length = (batch.len() - LENGTH.end) as i32;
    let crc = checksum(&batch);
    batch[LENGTH].copy_from_slice(&length.to_be_bytes());
    batch[CRC].copy_from_slice(&crc);
    batch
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

/// Returns the offset after the last whole batch. A fetch response may end with a part of another.
pub fn next_offset(mut batches: &[u8]) -> Option<i64> {
    let mut next = None;
    while batches.len() >= HEADER_BYTES {
        let size = LENGTH.end + (&batches[LENGTH]).get_u32() as usize;
        let Some(batch) = batches.split_off(..size.max(HEADER_BYTES)) else { break };
        next = Some((&batch[BASE_OFFSET]).get_i64() + offset_count(batch));
    }
    next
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
