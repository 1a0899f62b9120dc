//! Pure. Broker-side recompression, for topics whose `compression.type` differs from the producer's codec (KIP-390).
//!
//! The records are not re-encoded. Their offsets and timestamps are relative to the header, in which only the length,
//! codec and CRC change. Source: `LogValidator.validateMessagesAndAssignOffsetsCompressed`.

use super::records::{RecordViews, payload};
use super::validation::decompression_budget;
use super::{ATTRIBUTES_AT, BatchError, BatchHeader, COMPRESSION_BITS, HEADER_BYTES, LOG_OVERHEAD, crc32c};
use crate::compression::{Compression, compress_at};
use bytes::{BufMut, BytesMut};

/// Recompresses the valid batch in `batch` with `codec`, at `level` or the codec's default level. Every record is
/// parsed, so that the broker never writes a malformed record under a new CRC.
///
/// # Errors
/// `TooLarge` if the result exceeds `max_message_bytes`; another [`BatchError`] if the records cannot be decompressed
/// or parsed.
pub fn recompress(
    batch: &[u8],
    codec: Compression,
    level: Option<i32>,
    max_message_bytes: usize,
) -> Result<BytesMut, BatchError> {
    let mut header = BatchHeader::parse(batch)?;
    let records = payload(&header, batch, decompression_budget(max_message_bytes))?;
    for record in RecordViews::new(&header, &records) {
        record?;
    }
    let compressed = compress_at(codec, level, &records);
    let size = HEADER_BYTES + compressed.len();
    if size > max_message_bytes {
        return Err(BatchError::TooLarge { size, limit: max_message_bytes });
    }
    let mut bytes = BytesMut::with_capacity(size);
    bytes.put_bytes(0, HEADER_BYTES);
    bytes.put_slice(&compressed);
    header.batch_length = (size - LOG_OVERHEAD) as i32;
    header.attributes = (header.attributes & !COMPRESSION_BITS) | i16::from(codec.code());
    header.write(&mut bytes);
    header.crc = crc32c(&bytes[ATTRIBUTES_AT..]);
    header.write(&mut bytes);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::super::{BatchBuilder, ProduceLimits, TimestampRule, check_crc, records, validate_produced};
    use super::*;
    use crate::ids::{ProducerEpoch, ProducerId, Sequence, WallMillis};

    const LARGE: usize = 1 << 20;

    fn batch(codec: Compression) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec);
        for at in 0..50 {
            builder.push(WallMillis(1_000 + at), Some(b"key"), Some("value ".repeat(20).as_bytes()), &[]);
        }
        builder.finish(ProducerId(7), ProducerEpoch(1), Sequence(3)).to_vec()
    }

    #[test]
    fn recompress_preserves_records_for_every_codec_and_level() {
        for from in Compression::ALL {
            let original = batch(from);
            for (to, level) in Compression::ALL.into_iter().flat_map(|to| [(to, None), (to, Some(1))]) {
                let recompressed = recompress(&original, to, level, LARGE).expect("the batch is valid");
                let header = BatchHeader::parse(&recompressed).expect("the header is valid");
                assert_eq!((header.compression(), header.size()), (Some(to), recompressed.len()));
                check_crc(&header, &recompressed).expect("the CRC is valid");
                assert_eq!(records(&recompressed, LARGE), records(&original, LARGE));
                let before = BatchHeader::parse(&original).expect("the header is valid");
                let same = BatchHeader { crc: 0, batch_length: 0, attributes: 0, ..header };
                assert_eq!(same, BatchHeader { crc: 0, batch_length: 0, attributes: 0, ..before });
                let timestamps = TimestampRule::LogAppendTime;
                let limits = ProduceLimits {
                    max_message_bytes: LARGE,
                    max_record_bytes: usize::MAX,
                    produce_version: 9,
                    keys_required: true,
                    timestamps,
                };
                assert_eq!(validate_produced(&recompressed, &limits), Ok(header));
            }
        }
    }

    #[test]
    fn recompress_fails_when_size_limit_is_exceeded() {
        let compressed = batch(Compression::Zstd);
        let rejected = recompress(&compressed, Compression::None, None, compressed.len() + 100);
        assert!(matches!(rejected, Err(BatchError::TooLarge { .. })), "{rejected:?}");
        let rejected = recompress(&compressed, Compression::Gzip, None, 1);
        assert_eq!(rejected, Err(BatchError::OverBudget { budget: 64 }));
    }

    #[test]
    fn recompress_rejects_malformed_records() {
        let mut corrupt = batch(Compression::None);
        corrupt[HEADER_BYTES] ^= 0x55;
        assert!(recompress(&corrupt, Compression::Lz4, None, LARGE).is_err());
        let mut short = BatchHeader::parse(&batch(Compression::None)).expect("the header is valid");
        short.record_count -= 1;
        let mut bytes = batch(Compression::None);
        short.write(&mut bytes);
        assert!(recompress(&bytes, Compression::Lz4, None, LARGE).is_err());
    }
}
