//! Pure. The batches of a mirror, a topic whose records have the offsets that they have in another cluster.
//!
//! A mirrored batch has no producer, so the source's producer ids and transactions mean nothing in the target. Its base
//! sequence, which has no use without a producer, holds the batch's leader epoch in the source.
//!
//! The batches leave no offset out. Offsets without records belong to the next batch, as after compaction, or to a
//! [`gap_marker`].

use super::compaction::{put_record, with_records};
use super::{
    BatchError, BatchHeader, DELETE_HORIZON_BIT, DecompressedBatch, EndTransactionMarker, HEADER_BYTES,
    TRANSACTIONAL_BIT, batches, check_crc,
};
use crate::compression::{self, Compression};
use crate::ids::{CoordinatorEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};
use crate::messages::ProduceRequest;
use crate::transaction::{ProducerIdAndEpoch, TransactionResult};
use bytes::{Bytes, BytesMut};
use std::ops::Range;

/// The most offsets that one append spans, so that a segment's index can hold them.
pub const OFFSETS_MAX: i64 = 1 << 30;
/// The largest decompressed size of a batch, in bytes. The cleaner has the same limit.
const DECOMPRESSED_BYTES_MAX: usize = 100 << 20;
/// The tagged field of a Produce request that makes it a mirror append.
const TAG: i32 = 20_000;

/// Makes a Produce request of version 9 or later a *mirror append*, which only a mirror accepts.
///
/// A partition has any number of batches, of which the first must start at the log end offset. The leader may append
/// only the first ones. In the response, `base_offset` is the offset after those, or without batches, the log end offset.
pub fn as_mirror_append(request: ProduceRequest) -> ProduceRequest {
    request.with_unknown_tagged_field(TAG, Bytes::new())
}

/// Returns whether the request comes from [`as_mirror_append`].
pub fn is_mirror_append(request: &ProduceRequest) -> bool {
    request.unknown_tagged_fields.contains_key(&TAG)
}

/// Returns the leader epoch that a mirrored batch has in the source, unless it stands for no batch there.
pub fn source_epoch(header: &BatchHeader) -> Option<LeaderEpoch> {
    (header.base_sequence.0 >= 0).then_some(LeaderEpoch(header.base_sequence.0))
}

/// Returns the mirrored form of one complete data batch, whose CRC the caller has checked.
///
/// It loses its delete horizon, so that the consumers of the target have all of `delete.retention.ms` to read a tombstone.
pub fn mirrored(header: &BatchHeader, batch: &[u8], source_epoch: LeaderEpoch) -> BytesMut {
    let header = BatchHeader {
        attributes: header.attributes & !(TRANSACTIONAL_BIT | DELETE_HORIZON_BIT),
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch::NONE,
        base_sequence: Sequence(source_epoch.0),
        ..*header
    };
    with_records(header, &batch[HEADER_BYTES..])
}

/// Returns a batch with another base offset and without the records below that, or `None` if no record is left. The
/// others keep their offsets and timestamps.
///
/// # Errors
/// The batch is malformed, or would span more offsets than its header can say.
pub fn starting_at(batch: &[u8], base_offset: Offset) -> Result<Option<BytesMut>, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let too_far = || BatchError::OutOfOrderOffset { expected: base_offset, got: header.base_offset };
    let shift = i32::try_from(header.base_offset.0.saturating_sub(base_offset.0)).map_err(|_| too_far())?;
    let last_offset_delta = header.last_offset_delta.checked_add(shift).ok_or_else(too_far)?;

    let decompressed = DecompressedBatch::decompress(batch, DECOMPRESSED_BYTES_MAX)?;
    let mut records = BytesMut::with_capacity(decompressed.size());
    let mut record_count = 0;
    let mut max_timestamp = WallMillis(-1);
    for record in decompressed.records() {
        let mut record = record?;
        record.offset_delta += shift;
        if record.offset_delta >= 0 {
            put_record(&mut records, &record, record.timestamp_delta);
            record_count += 1;
            max_timestamp = max_timestamp.max(decompressed.timestamp_of(&record));
        }
    }
    if record_count == 0 {
        return Ok(None);
    }

    let header = BatchHeader { base_offset, last_offset_delta, record_count, max_timestamp, ..header };
    Ok(Some(match header.compression().unwrap_or_default() {
        Compression::None => with_records(header, &records),
        codec => with_records(header, &compression::compress(codec, &records)),
    }))
}

/// Returns a batch that consumers skip: a COMMIT marker of no producer, at the last of these offsets.
///
/// An empty batch would not do. If a response ends with one, KafkaJS 2.2 never gets past it, and kafka-go reads earlier
/// records again.
///
/// # Panics
/// Unless there are 1 to [`OFFSETS_MAX`] offsets.
pub fn gap_marker(offsets: Range<Offset>, source_epoch: LeaderEpoch, timestamp: WallMillis) -> BytesMut {
    assert!((1..=OFFSETS_MAX).contains(&(offsets.end.0 - offsets.start.0)), "a marker cannot span {offsets:?}");
    let marker = EndTransactionMarker { result: TransactionResult::Commit, coordinator_epoch: CoordinatorEpoch(0) };
    let encoded = marker.to_batch(ProducerIdAndEpoch::NONE, timestamp);
    let header = BatchHeader {
        base_offset: offsets.end.plus(-1),
        base_sequence: Sequence(source_epoch.0),
        ..BatchHeader::parse(&encoded).expect("an encoded marker has a header")
    };
    let at_last_offset = with_records(header, &encoded[HEADER_BYTES..]);
    starting_at(&at_last_offset, offsets.start).ok().flatten().expect("the marker is within the offsets")
}

/// Validates the first batches of one partition in a mirror append, and returns their headers. It ends before they would
/// span more than [`OFFSETS_MAX`] offsets, or after it has decompressed 100 MiB.
///
/// A topic's limits on sizes, timestamps and keys do not apply: the source has accepted the records, perhaps under others.
///
/// # Errors
/// A batch is malformed or is no mirrored one, or does not start where the previous one ends.
pub fn validate_mirrored(bytes: &[u8]) -> Result<Vec<BatchHeader>, BatchError> {
    let mut headers: Vec<BatchHeader> = Vec::new();
    let mut offsets = 0;
    let mut decompressed_bytes = 0;
    for batch in batches(bytes) {
        let (header, batch) = batch?;
        check_crc(&header, batch)?;
        check_form(&header, batch)?;
        let expected = headers.last().map_or(header.base_offset, BatchHeader::next_offset);
        if header.base_offset != expected {
            return Err(BatchError::OutOfOrderOffset { expected, got: header.base_offset });
        }

        offsets += i64::from(header.last_offset_delta) + 1;
        if offsets > OFFSETS_MAX || decompressed_bytes >= DECOMPRESSED_BYTES_MAX {
            break;
        }
        decompressed_bytes += DecompressedBatch::decompress_and_validate(batch, DECOMPRESSED_BYTES_MAX)?.size();
        headers.push(header);
    }
    if headers.is_empty() { Err(BatchError::NoBatch) } else { Ok(headers) }
}

fn check_form(header: &BatchHeader, batch: &[u8]) -> Result<(), BatchError> {
    let BatchHeader { record_count, last_offset_delta, producer_id, base_sequence, .. } = *header;
    if record_count < 1 || !(0..OFFSETS_MAX).contains(&i64::from(last_offset_delta)) {
        return Err(BatchError::BadCount { record_count, last_offset_delta });
    }
    let is_in_transaction = header.is_transactional() && !header.is_control();
    if producer_id != ProducerId::NONE || base_sequence < Sequence::NONE || is_in_transaction {
        return Err(BatchError::BadSequence { producer_id, base_sequence });
    }
    if header.is_control() && (record_count > 1 || EndTransactionMarker::from_batch(batch).is_none()) {
        return Err(BatchError::ControlBatch);
    }
    if header.delete_horizon().is_some() {
        return Err(BatchError::DeleteHorizon);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record_batch::{BatchBuilder, patch, records};

    /// Returns a transactional batch with the offsets 10 to 12.
    fn source(codec: Compression) -> Vec<u8> {
        let mut builder = BatchBuilder::new(codec).transactional();
        for timestamp in [9, 5, 7] {
            builder.push(WallMillis(timestamp), Some(b"key"), Some(b"value"), &[]);
        }
        let mut batch = builder.finish(ProducerId(7), ProducerEpoch(1), Sequence(40)).to_vec();
        patch(&mut batch, Offset(10), LeaderEpoch(3));
        batch
    }

    fn copy(codec: Compression) -> BytesMut {
        let batch = source(codec);
        mirrored(&BatchHeader::parse(&batch).unwrap(), &batch, LeaderEpoch(3))
    }

    fn marker(start: i64, end: i64) -> Vec<u8> {
        gap_marker(Offset(start)..Offset(end), LeaderEpoch::UNKNOWN, WallMillis(-1)).to_vec()
    }

    #[test]
    fn mirrored_batch_keeps_records_when_its_base_offset_moves() {
        for codec in [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            let original = records(&source(codec), 1 << 20).unwrap();
            for (base_offset, dropped, max_timestamp) in [(0, 0, 9), (10, 0, 9), (11, 1, 7)] {
                let moved = starting_at(&copy(codec), Offset(base_offset)).unwrap().unwrap();
                let header = validate_mirrored(&moved).unwrap()[0];
                assert_eq!(header.base_offset..header.next_offset(), Offset(base_offset)..Offset(13));
                assert_eq!(header.max_timestamp, WallMillis(max_timestamp));
                assert_eq!(source_epoch(&header), Some(LeaderEpoch(3)));
                assert_eq!(records(&moved, 1 << 20).unwrap(), original[dropped..]);
            }
            assert_eq!(starting_at(&copy(codec), Offset(13)), Ok(None));
        }
    }

    #[test]
    fn gap_marker_has_its_record_at_last_offset() {
        let batch = marker(5, 5 + OFFSETS_MAX);
        let header = validate_mirrored(&batch).unwrap()[0];
        assert!(header.is_control());
        assert_eq!(source_epoch(&header), None);
        assert_eq!(records(&batch, 1 << 20).unwrap()[0].offset, Offset(4 + OFFSETS_MAX));
    }

    #[test]
    fn validation_ends_before_offsets_outgrow_segment() {
        let bytes = [marker(0, 1), marker(1, OFFSETS_MAX), marker(OFFSETS_MAX, OFFSETS_MAX + 1)].concat();
        assert_eq!(validate_mirrored(&bytes).unwrap().len(), 2);
    }

    #[test]
    fn validation_rejects_producer_gap_and_corruption() {
        assert!(matches!(validate_mirrored(&source(Compression::None)), Err(BatchError::BadSequence { .. })));
        let with_gap = [marker(0, 1), marker(2, 3)].concat();
        assert!(matches!(validate_mirrored(&with_gap), Err(BatchError::OutOfOrderOffset { .. })));
        let mut corrupt = marker(0, 1);
        corrupt[HEADER_BYTES] ^= 1;
        assert!(matches!(validate_mirrored(&corrupt), Err(BatchError::BadCrc { .. })));
        assert_eq!(validate_mirrored(&corrupt[..HEADER_BYTES]), Err(BatchError::NoBatch));
    }
}
