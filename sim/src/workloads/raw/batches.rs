//! Pure. Builds invalid record batches, each of which violates one rule of the format.

use crate::event::BadBatch;
use bytes::{BufMut, Bytes, BytesMut};
use protocol::{
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchHeader, crc32c, varint::put_i32},
};

/// The size of a batch header, in bytes. The CRC covers the bytes from [`CRC_FROM`] onwards.
const HEADER_BYTES: usize = 61;
const CRC_FROM: usize = 21;
/// The size of the base offset and length fields, which the batch length does not include.
const LOG_OVERHEAD: usize = 12;
const MAGIC: i8 = 2;
const CONTROL_BIT: i16 = 1 << 5;
const ZSTD: i16 = 4;
const NO_CODEC: i16 = 7;

/// Builds a batch with the given defect. `noise` is used in place of compressed records.
pub fn invalid_batch(defect: BadBatch, now: WallMillis, noise: &[u8]) -> Bytes {
    let valid = record(0, Some(b"k"), 1, 0);
    let (payload, records, attributes) = match defect {
        BadBatch::Crc | BadBatch::RecordCount | BadBatch::Trailing => (valid, 1, 0),
        BadBatch::Control => (valid, 1, CONTROL_BIT),
        BadBatch::Codec => (valid, 1, NO_CODEC),
        BadBatch::KeyLength => (record(0, None, 1, 0), 1, 0),
        BadBatch::NegativeLength => (record(0, Some(b"k"), -5, 0), 1, 0),
        BadBatch::RepeatedOffset => ([valid.clone(), valid].concat(), 2, 0),
        BadBatch::SkippedOffset => ([valid, record(5, Some(b"k"), 1, 0)].concat(), 2, 0),
        BadBatch::HeaderCount => (record(0, Some(b"k"), 1, i32::MAX), 1, 0),
        BadBatch::Compressed => (noise.to_vec(), 1, ZSTD),
    };
    let mut bytes = BytesMut::zeroed(HEADER_BYTES);
    bytes.put_slice(&payload);
    let mut header = BatchHeader {
        base_offset: Offset::ZERO,
        batch_length: (bytes.len() - LOG_OVERHEAD) as i32,
        leader_epoch: LeaderEpoch::UNKNOWN,
        magic: MAGIC,
        crc: 0,
        attributes,
        last_offset_delta: records - 1,
        base_timestamp: now,
        max_timestamp: now,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence::NONE,
        record_count: records + i32::from(defect == BadBatch::RecordCount),
    };
    header.write(&mut bytes);
    header.crc = crc32c(&bytes[CRC_FROM..]) ^ u32::from(defect == BadBatch::Crc);
    header.write(&mut bytes);
    if defect == BadBatch::Trailing {
        bytes.put_slice(b"and more");
    }
    bytes.freeze()
}

/// Encodes a record. Without a key, it declares a key length of one billion bytes. The value is always one byte,
/// regardless of `value_length`.
fn record(offset_delta: i32, key: Option<&[u8]>, value_length: i32, headers: i32) -> Vec<u8> {
    let mut body = vec![0, 0];
    put_i32(&mut body, offset_delta);
    put_i32(&mut body, key.map_or(1_000_000_000, |key| key.len() as i32));
    body.put_slice(key.unwrap_or_default());
    put_i32(&mut body, value_length);
    body.put_u8(b'v');
    put_i32(&mut body, headers);
    let mut record = Vec::new();
    put_i32(&mut record, body.len() as i32);
    record.extend(body);
    record
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::record_batch::{ProduceLimits, TimestampRule, check_crc, records, validate_produced};

    const NOW: WallMillis = WallMillis(1_000);

    #[test]
    fn crc_check_fails_only_for_crc_defect() {
        for defect in BadBatch::HEADER_DEFECTS.into_iter().chain(BadBatch::RECORD_DEFECTS) {
            let batch = invalid_batch(defect, NOW, &[7; 40]);
            let header = BatchHeader::parse(&batch).expect("the header parses");
            assert_eq!(check_crc(&header, &batch).is_ok(), defect != BadBatch::Crc, "{defect:?}");
        }
    }

    #[test]
    fn validation_rejects_every_invalid_batch() {
        let timestamps = TimestampRule::CreateTime { now: NOW, before_ms_max: 1_000, after_ms_max: 1_000 };
        let limits = ProduceLimits {
            max_message_bytes: 1 << 20,
            max_record_bytes: usize::MAX,
            produce_version: 9,
            keys_required: false,
            timestamps,
        };
        for defect in BadBatch::HEADER_DEFECTS.into_iter().chain(BadBatch::RECORD_DEFECTS) {
            assert!(validate_produced(&invalid_batch(defect, NOW, &[7; 40]), &limits).is_err(), "{defect:?}");
        }
        for defect in [BadBatch::KeyLength, BadBatch::NegativeLength, BadBatch::HeaderCount, BadBatch::Compressed] {
            assert!(records(&invalid_batch(defect, NOW, &[7; 40]), 1 << 20).is_err(), "{defect:?}");
        }
    }
}
