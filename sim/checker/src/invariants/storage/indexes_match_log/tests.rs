use super::INVARIANT;
use crate::event::{DirectoryImage, Inspection};
use crate::invariants::fixture::files::{directory, padded, synced};
use crate::invariants::fixture::{Fixture, assert_violation, producer, timed_batch};
use protocol::{
    compression::Compression,
    ids::{CoordinatorEpoch, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchBuilder, EndTransactionMarker, patch},
    transaction::TransactionResult,
};
use storage::inspection::{DerivedState, Rewrite, SegmentIndexes};

fn verdict(log: DirectoryImage, segment: SegmentIndexes) -> Result<(), String> {
    let producers = storage::ProducerState::default();
    let state =
        DerivedState { after: Rewrite::Truncation, log_end_offset: Offset(5), segments: vec![segment], producers };
    Fixture::new(INVARIANT).inspect(1, &Inspection::RewrittenLog { in_use: None, state, log }).verdict
}

/// Returns the state of the first segment while it is active and has no index entries.
fn unindexed(bytes: &[u8], first_timestamp: i64, largest_timestamp: i64) -> SegmentIndexes {
    SegmentIndexes {
        size: bytes.len(),
        offset_index: Some(Vec::new()),
        time_index: Some(Vec::new()),
        first_timestamp: Some(WallMillis(first_timestamp)),
        largest_timestamp: WallMillis(largest_timestamp),
        ..SegmentIndexes::default()
    }
}

/// Returns three batches of the same size, with the timestamps 10, 30 and 20.
fn timed() -> (DirectoryImage, SegmentIndexes) {
    let bytes = [timed_batch(0, 10), timed_batch(1, 30), timed_batch(2, 20)].concat();
    (directory(&[synced("0.log", &*bytes)]), unindexed(&bytes, 10, 30))
}

fn time_entry(timestamp: i64, offset: u32) -> Vec<u8> {
    [&timestamp.to_be_bytes()[..], &offset.to_be_bytes()].concat()
}

#[test]
fn offset_entry_names_batch_at_its_position() {
    let (log, segment) = timed();
    let second = segment.size / 3;
    let indexed = |offset: u32| {
        let entry = [offset.to_be_bytes(), (second as u32).to_be_bytes()].concat();
        verdict(log.clone(), SegmentIndexes { offset_index: Some(entry), ..segment.clone() })
    };
    assert_eq!(indexed(1), Ok(()));
    assert_violation(indexed(2), "offset 2 is indexed at position");

    let cached = SegmentIndexes { cached_batches: vec![(Offset(3), segment.size)], ..segment };
    assert_violation(verdict(log, cached), "offset 3 is indexed at position");
}

#[test]
fn time_entry_names_first_batch_that_reaches_its_timestamp() {
    let (log, segment) = timed();
    let indexed = |entry| verdict(log.clone(), SegmentIndexes { time_index: Some(entry), ..segment.clone() });
    assert_eq!(indexed(time_entry(30, 1)), Ok(()));
    assert_violation(indexed(time_entry(20, 2)), "timestamp 20 is indexed at offset 2");
    assert_violation(indexed(time_entry(40, 3)), "timestamp 40 is indexed at offset 3");
}

#[test]
fn segment_knows_its_first_and_its_largest_timestamp() {
    let (log, segment) = timed();
    let stale = SegmentIndexes { largest_timestamp: WallMillis(40), ..segment.clone() };
    assert_violation(verdict(log.clone(), stale), "the largest timestamp is 30, not 40");
    let without_first = SegmentIndexes { first_timestamp: None, ..segment.clone() };
    assert_violation(verdict(log.clone(), without_first), "the first timestamp");

    let mut closed = directory(&[log.files[0].clone(), synced("0.timeindex", time_entry(10, 0))]);
    let stored = SegmentIndexes { time_index: None, ..segment };
    assert_violation(verdict(closed.clone(), stored.clone()), "the time index ends with timestamp 10");
    closed.corrupted.insert(padded("0.timeindex"));
    assert_eq!(verdict(closed, stored), Ok(()));
}

#[test]
fn no_file_is_left_above_log_end() {
    let (log, segment) = timed();
    let with = |name| verdict(directory(&[log.files[0].clone(), synced(name, "")]), segment.clone());
    assert_eq!(with("5.snapshot"), Ok(()));
    assert_violation(with("6.snapshot"), "is left above the log end offset 5");
}

fn transactional(id: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None).transactional();
    builder.push(WallMillis(0), None, None, &[]);
    builder.finish(ProducerId(id), ProducerEpoch(0), Sequence(0)).to_vec()
}

fn marker(id: i64, result: TransactionResult) -> Vec<u8> {
    let marker = EndTransactionMarker { result, coordinator_epoch: CoordinatorEpoch(0) };
    marker.to_batch(producer(id, 0), WallMillis(0)).to_vec()
}

/// Producer 7 commits offset 0 at offset 1, and aborts offset 2 at offset 4. Producer 8 has offset 3 open.
fn with_aborted(entries: &[[i64; 4]]) -> Result<(), String> {
    let commit = marker(7, TransactionResult::Commit);
    let abort = marker(7, TransactionResult::Abort);
    let mut batches = [transactional(7), commit, transactional(7), transactional(8), abort];
    for (offset, batch) in (0..).zip(&mut batches) {
        patch(batch, Offset(offset), LeaderEpoch(0));
    }
    let bytes = batches.concat();

    let mut segment = unindexed(&bytes, 0, 0);
    for entry in entries {
        segment.transaction_index.extend([0, 0]);
        segment.transaction_index.extend(entry.iter().flat_map(|field| field.to_be_bytes()));
    }
    verdict(directory(&[synced("0.log", bytes)]), segment)
}

#[test]
fn transaction_index_has_exactly_aborted_transactions() {
    assert_eq!(with_aborted(&[[7, 2, 4, 3]]), Ok(()));
    assert_violation(with_aborted(&[]), "the index lacks the transaction of producer 7 that is aborted at offset 4");
    assert_violation(with_aborted(&[[7, 3, 4, 3]]), "wrong first offset 3");
    assert_violation(with_aborted(&[[7, 0, 4, 3]]), "wrong first offset 0");
    assert_violation(with_aborted(&[[7, 2, 4, 5]]), "last stable offset 5");
    assert_violation(with_aborted(&[[7, 2, 4, 3], [8, 3, 5, 6]]), "ABORT marker of producer 8 at offset 5");
}
