use super::*;
use protocol::{
    compression::Compression,
    ids::{CoordinatorEpoch, ProducerEpoch, Sequence},
    record_batch::{BatchBuilder, empty_batch, mirroring::validate_mirrored, patch, records},
    transaction::{ProducerIdAndEpoch, TransactionResult},
};

const EPOCH: LeaderEpoch = LeaderEpoch(4);

fn placed(batch: &[u8], offset: i64) -> Vec<u8> {
    let mut batch = batch.to_vec();
    patch(&mut batch, Offset(offset), EPOCH);
    batch
}

/// Returns a transactional batch of two records.
fn data(offset: i64, producer: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::Lz4).transactional();
    builder.push(WallMillis(1), None, Some(b"first"), &[]);
    builder.push(WallMillis(2), None, Some(b"second"), &[]);
    placed(&builder.finish(ProducerId(producer), ProducerEpoch(0), Sequence(0)), offset)
}

fn marker(offset: i64, producer: i64, result: TransactionResult) -> Vec<u8> {
    let producer = ProducerIdAndEpoch { id: ProducerId(producer), epoch: ProducerEpoch(0) };
    let marker = EndTransactionMarker { result, coordinator_epoch: CoordinatorEpoch(0) };
    placed(&marker.to_batch(producer, WallMillis(3)), offset)
}

fn emptied(offset: i64) -> Vec<u8> {
    empty_batch(&BatchHeader::parse(&data(offset, 1)).unwrap()).to_vec()
}

/// The source has more than these batches.
fn convert_at(offset: i64, fetched: &[Vec<u8>], aborted: &[AbortedTransaction]) -> MirroredBatches {
    let end = MirrorEnd::without_batch(Offset(offset));
    convert(end, end, Offset(i64::MAX), &fetched.concat(), aborted).unwrap()
}

/// Describes the offsets of each batch and of its records. A broker must accept them, and a restart find the same end.
fn layout(converted: &MirroredBatches) -> Vec<String> {
    let accepted = validate_mirrored(&converted.bytes).unwrap();
    assert_eq!(MirrorEnd::after_mirrored(accepted.last().unwrap()), converted.end);

    let mut lines = Vec::new();
    for (header, batch) in batches(&converted.bytes).flatten() {
        let offsets = Vec::from_iter(records(batch, 1 << 20).unwrap().iter().map(|record| record.offset.0));
        let contents = if header.is_control() { "gap".to_owned() } else { format!("{offsets:?}") };
        lines.push(format!("{}..{} {contents}", header.base_offset, header.next_offset()));
    }
    lines
}

#[test]
fn aborted_records_and_markers_become_gaps() {
    let fetched = [
        data(10, 1),
        data(12, 2),
        data(14, 1),
        marker(16, 1, TransactionResult::Abort),
        data(17, 1),
        marker(19, 2, TransactionResult::Commit),
        marker(20, 1, TransactionResult::Commit),
    ];
    let aborted = AbortedTransaction::default().with_producer_id(ProducerId(1).into()).with_first_offset(3);
    let converted = convert_at(10, &fetched, &[aborted]);
    assert_eq!(layout(&converted), ["10..12 gap", "12..14 [12, 13]", "14..17 gap", "17..19 [17, 18]", "19..21 gap"]);
    assert_eq!(converted.end.source_epoch, Some(EPOCH));
    assert!(!converted.has_removals);
}

#[test]
fn compacted_offsets_go_to_next_batch() {
    let converted = convert_at(0, &[data(5, 1), emptied(9), data(20, 1), emptied(30)], &[]);
    assert_eq!(layout(&converted), ["0..7 [5, 6]", "7..22 [20, 21]"]);
    assert_eq!(converted.position.offset, Offset(32));
    assert!(converted.has_removals);

    let next = convert(converted.end, converted.position, Offset(5_000_002), &data(5_000_000, 1), &[]).unwrap();
    assert_eq!(layout(&next), ["22..5000002 [5000000, 5000001]"]);
}

#[test]
fn emptied_batch_gets_marker_only_at_end_of_source() {
    let passed = convert_at(0, &[emptied(9)], &[]);
    assert!(passed.bytes.is_empty());

    let last = convert(passed.end, passed.position, Offset(32), &emptied(30), &[]).unwrap();
    assert_eq!(layout(&last), ["0..32 gap"]);
}

#[test]
fn copy_starts_inside_batch_and_ignores_incomplete_one() {
    let converted = convert_at(6, &[data(5, 1), data(7, 1)[..70].to_vec()], &[]);
    assert_eq!(layout(&converted), ["6..7 [6]"]);
}

#[test]
fn huge_gap_takes_several_appends() {
    let fetched = [data(2_000_000_000, 1)];
    assert_eq!(layout(&convert_at(0, &fetched, &[])), ["0..1073741824 gap"]);
    assert_eq!(layout(&convert_at(OFFSETS_MAX, &fetched, &[])), ["1073741824..2000000002 [2000000000, 2000000001]"]);
    // No marker is needed where only the sum of two gaps is too long.
    assert_eq!(layout(&convert_at(0, &[data(9, 1), data(OFFSETS_MAX, 1)], &[])), ["0..11 [9, 10]"]);
    assert_eq!(layout(&lead_in(Offset(0), Offset(i64::MAX))), ["0..1073741824 gap"]);
}

#[test]
fn corrupt_batch_gets_no_new_crc_and_old_format_is_refused() {
    let start = MirrorEnd::without_batch(Offset(0));
    let error_of = |fetched: &[u8]| convert(start, start, Offset(2), fetched, &[]).unwrap_err();
    let mut batch = data(0, 1);
    batch[70] ^= 1;
    assert!(matches!(error_of(&batch), BatchError::BadCrc { .. }));
    batch[MAGIC_AT] = 1;
    assert_eq!(error_of(&batch[..40]), BatchError::BadMagic { magic: 1 });
}
