use super::*;
use proptest::prelude::*;
use protocol::{
    ids::LeaderEpoch,
    record_batch::{BatchBuilder, BatchHeader, patch},
    transaction::TransactionResult,
};

const DAY_MS: i64 = 86_400_000;

/// Returns the header of a batch of `count` records at `offset`.
fn batch(producer: (i64, i16), sequence: i32, count: i32, offset: i64) -> BatchHeader {
    let mut builder = BatchBuilder::new(protocol::compression::Compression::None);
    for _ in 0..count {
        builder.push(WallMillis(1000), None, Some(b"v"), &[]);
    }
    let mut bytes = builder.finish(ProducerId(producer.0), ProducerEpoch(producer.1), Sequence(sequence)).to_vec();
    patch(&mut bytes, Offset(offset), LeaderEpoch(0));
    BatchHeader::parse(&bytes).expect("the batch is valid")
}

fn transactional(mut header: BatchHeader) -> BatchHeader {
    header.attributes |= 0x10;
    header
}

fn marker(producer: (i64, i16), offset: i64) -> BatchHeader {
    let mut header = transactional(batch(producer, -1, 1, offset));
    header.attributes |= 0x20;
    header
}

const COMMITTED: Option<EndTransactionMarker> =
    Some(EndTransactionMarker { result: TransactionResult::Commit, coordinator_epoch: CoordinatorEpoch(3) });

impl ProducerState {
    fn check_produce(&self, headers: &[BatchHeader]) -> Result<AppendDecision, ProducerError> {
        self.check(AppendSource::Client(TransactionVersion::V0), headers.iter().map(|header| (header, None)))
    }
}

/// Returns the state after `batches` batches of two records each from producer 1, epoch 0.
fn state_after(batches: i32) -> ProducerState {
    let mut state = ProducerState::new(Offset(0));
    for at in 0..batches {
        let header = batch((1, 0), at * 2, 2, i64::from(at) * 2);
        assert_eq!(state.check_produce(&[header]), Ok(AppendDecision::Append));
        state.apply(&header, None);
    }
    state
}

#[test]
fn duplicate_of_last_five_batches_returns_original_offsets() {
    let state = state_after(7);
    for at in 2..7 {
        let Ok(AppendDecision::Duplicate(known)) = state.check_produce(&[batch((1, 0), at * 2, 2, 0)]) else {
            panic!("batch {at}")
        };
        assert_eq!(
            (known.first_offset(), known.last_offset),
            (Offset(i64::from(at) * 2), Offset(i64::from(at) * 2 + 1))
        );
    }
    let evicted = state.check_produce(&[batch((1, 0), 2, 2, 0)]);
    assert_eq!(
        evicted,
        Err(ProducerError::OutOfOrderSequence { producer_id: ProducerId(1), last: Sequence(13), got: Sequence(2) })
    );
}

#[test]
fn batch_with_different_sequence_range_is_not_duplicate() {
    let state = state_after(3);
    assert!(state.check_produce(&[batch((1, 0), 4, 1, 0)]).is_err());
    assert!(state.check_produce(&[batch((1, 0), 4, 3, 0)]).is_err());
}

#[test]
fn check_rejects_sequence_gap_and_accepts_next_sequence() {
    let state = state_after(3);
    assert!(state.check_produce(&[batch((1, 0), 7, 1, 0)]).is_err());
    assert_eq!(state.check_produce(&[batch((1, 0), 6, 1, 0)]), Ok(AppendDecision::Append));
}

#[test]
fn new_epoch_starts_at_sequence_zero_and_fences_old_epoch() {
    let mut state = state_after(3);
    assert!(matches!(state.check_produce(&[batch((1, 1), 6, 1, 0)]), Err(ProducerError::OutOfOrderSequence { .. })));
    let first = batch((1, 1), 0, 1, 6);
    assert_eq!(state.check_produce(&[first]), Ok(AppendDecision::Append));
    state.apply(&first, None);
    assert_eq!(
        state.check_produce(&[batch((1, 0), 6, 1, 0)]),
        Err(ProducerError::InvalidProducerEpoch {
            producer_id: ProducerId(1),
            producer_epoch: ProducerEpoch(0),
            current: ProducerEpoch(1)
        })
    );
    // A retry from the old epoch is not detected as a duplicate either: only batches of the new epoch are retained.
    assert!(matches!(state.check_produce(&[batch((1, 0), 4, 2, 0)]), Err(ProducerError::InvalidProducerEpoch { .. })));
}

#[test]
fn sequence_wraps_around_after_i32_max() {
    let mut state = ProducerState::new(Offset(0));
    let last = batch((1, 0), i32::MAX - 1, 2, 0);
    assert_eq!(last.last_sequence(), Sequence(i32::MAX));
    state.apply(&last, None);
    assert_eq!(state.check_produce(&[batch((1, 0), 0, 1, 0)]), Ok(AppendDecision::Append));
    let across = batch((2, 0), i32::MAX, 3, 2);
    state.apply(&across, None);
    assert_eq!(across.last_sequence(), Sequence(1));
    assert!(
        matches!(state.check_produce(&[across]), Ok(AppendDecision::Duplicate(_))),
        "a duplicate across the wraparound is detected"
    );
    assert_eq!(state.check_produce(&[batch((2, 0), 2, 1, 0)]), Ok(AppendDecision::Append));
}

#[test]
fn check_validates_batches_of_one_append_in_order() {
    let state = ProducerState::new(Offset(0));
    let known = state_after(1);
    assert_eq!(known.check_produce(&[batch((1, 0), 2, 2, 0), batch((1, 0), 4, 1, 0)]), Ok(AppendDecision::Append));
    assert!(known.check_produce(&[batch((1, 0), 2, 2, 0), batch((1, 0), 5, 1, 0)]).is_err());
    assert_eq!(
        state.check_produce(&[batch((-1, -1), -1, 1, 0), batch((-1, -1), -1, 1, 0)]),
        Ok(AppendDecision::Append)
    );
}

#[test]
fn transaction_holds_last_stable_offset_until_marker_is_replicated() {
    let mut state = ProducerState::new(Offset(0));
    state.apply(&batch((-1, -1), -1, 5, 0), None);
    state.apply(&transactional(batch((1, 0), 0, 2, 5)), None);
    state.apply(&batch((-1, -1), -1, 3, 7), None);
    assert_eq!(state.last_stable_offset(Offset(10)), Offset(5));
    assert_eq!(state.last_stable_offset(Offset(3)), Offset(3));
    assert_eq!(
        state.check_produce(&[batch((1, 0), 2, 1, 0)]),
        Err(ProducerError::InvalidTransactionState { producer_id: ProducerId(1) })
    );
    state.apply(&marker((1, 0), 10), COMMITTED);
    assert_eq!(state.last_stable_offset(Offset(10)), Offset(5), "the marker at 10 is not below the high watermark");
    assert_eq!(state.last_stable_offset(Offset(11)), Offset(11));
    state.remove_transactions_below(Offset(11));
    assert_eq!(state.last_stable_offset(Offset(11)), Offset(11));
    assert_eq!(state.get(ProducerId(1)).map(|entry| entry.coordinator_epoch), Some(CoordinatorEpoch(3)));
}

#[test]
fn idle_producer_expires_unless_transaction_is_open() {
    let mut state = state_after(1);
    state.apply(&transactional(batch((2, 0), 0, 1, 2)), None);
    state.expire(WallMillis(1000 + DAY_MS - 1), DAY_MS);
    assert_eq!(state.iter().count(), 2);
    state.expire(WallMillis(1000 + DAY_MS), DAY_MS);
    assert_eq!(state.iter().map(|(id, _)| id.0).collect::<Vec<_>>(), [2]);
}

/// `t1-0/00000000000000000028.snapshot` and `t1-1/00000000000000000002.snapshot` of a Kafka 4.1.0 data directory.
const KAFKA_SNAPSHOTS: [&str; 2] = [
    "000102a5d966000000010000000000000001000effffffffffffffffffffffff00000000000001a1fd5be2a700000000ffffffffffffffff",
    "0001eac07bbc0000000100000000000000000000000000010000000000000001000000010000 01a1fd5afc80ffffffffffffffffffffffff",
];

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(|byte| *byte != b' ').collect();
    let digit = |byte: u8| char::from(byte).to_digit(16).expect("a hex digit") as u8;
    digits.chunks(2).map(|pair| digit(pair[0]) << 4 | digit(pair[1])).collect()
}

#[test]
fn decode_reads_snapshots_written_by_kafka() {
    let state = ProducerState::decode_snapshot(&unhex(KAFKA_SNAPSHOTS[0]), Offset(28), WallMillis(0), DAY_MS)
        .expect("Kafka's snapshot decodes");
    let entry = state.get(ProducerId(1)).expect("producer 1");
    assert_eq!((entry.producer_epoch, entry.coordinator_epoch), (ProducerEpoch(14), CoordinatorEpoch(0)));
    assert_eq!((entry.last_batch(), entry.transaction_first_offset), (None, None));
    let state = ProducerState::decode_snapshot(&unhex(KAFKA_SNAPSHOTS[1]), Offset(2), WallMillis(0), DAY_MS)
        .expect("Kafka's snapshot decodes");
    let entry = state.get(ProducerId(0)).expect("producer 0");
    let last = entry.last_batch().expect("one batch");
    assert_eq!((last.first_sequence(), last.last_sequence), (Sequence(0), Sequence(1)));
    assert_eq!((last.first_offset(), last.last_offset), (Offset(0), Offset(1)));
}

#[test]
fn empty_snapshot_has_ten_bytes_as_in_kafka() {
    assert_eq!(ProducerState::new(Offset(5)).encode_snapshot().len(), 10);
}

#[test]
fn decode_rejects_truncated_or_corrupt_snapshot() {
    let whole = state_after(3).encode_snapshot();
    for length in 0..whole.len() {
        assert!(
            ProducerState::decode_snapshot(&whole[..length], Offset(6), WallMillis(0), DAY_MS).is_err(),
            "{length}"
        );
    }
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 4;
        assert!(ProducerState::decode_snapshot(&flipped, Offset(6), WallMillis(0), DAY_MS).is_err(), "{at}");
    }
}

proptest! {
    #[test]
    fn snapshot_round_trips_and_supports_replay(steps in proptest::collection::vec((0..4i64, 0..3u8, 1..4i32), 0..60), split_at in 0..60usize) {
        let mut state = ProducerState::new(Offset(0));
        let mut sequences: SortedMap<i64, (i16, i32)> = SortedMap::new();
        let mut headers = Vec::new();
        let mut offset = 0;
        for (producer, kind, count) in steps {
            let (epoch, sequence) = sequences.entry(producer).or_default();
            if kind == 2 {
                (*epoch, *sequence) = (*epoch + 1, 0);
            }
            let mut header = batch((producer, *epoch), *sequence, count, offset);
            // Producer 3 stays in its transaction, because only a marker ends one.
            if producer == 3 {
                header = transactional(header);
            }
            *sequence += count;
            offset += i64::from(count);
            prop_assert_eq!(state.check_produce(&[header]), Ok(AppendDecision::Append));
            state.apply(&header, None);
            headers.push(header);
        }
        let decoded = ProducerState::decode_snapshot(&state.encode_snapshot(), Offset(offset), WallMillis(0), DAY_MS);
        prop_assert_eq!(decoded, Ok(state.clone()));

        // Loading an intermediate snapshot and replaying the remaining batches yields the same state.
        let mut replayed = ProducerState::new(Offset(0));
        let split_at = split_at.min(headers.len());
        headers[..split_at].iter().for_each(|header| _ = replayed.apply(header, None));
        let end = replayed.end_offset();
        let mut replayed =
            ProducerState::decode_snapshot(&replayed.encode_snapshot(), end, WallMillis(0), DAY_MS).expect("the snapshot is valid");
        headers[split_at..].iter().for_each(|header| _ = replayed.apply(header, None));
        prop_assert_eq!(replayed, state);
    }
}

#[test]
fn unknown_producer_must_start_at_sequence_zero_when_partition_never_held_records() {
    let rejected =
        ProducerError::OutOfOrderSequence { producer_id: ProducerId(2), last: Sequence::NONE, got: Sequence(17) };
    for epoch in [0, 3] {
        assert_eq!(state_after(0).check_produce(&[batch((2, epoch), 17, 1, 0)]), Err(rejected));
        assert_eq!(state_after(0).check_produce(&[batch((2, epoch), 0, 1, 0)]), Ok(AppendDecision::Append));
    }
    assert_eq!(state_after(1).check_produce(&[batch((2, 0), 17, 1, 0)]), Ok(AppendDecision::Append));
    assert_eq!(ProducerState::new(Offset(9)).check_produce(&[batch((2, 0), 17, 1, 0)]), Ok(AppendDecision::Append));
}

#[test]
fn state_below_offset_equals_state_at_that_offset() {
    assert_eq!(state_after(5).below(Offset(6)), state_after(3));
    assert!(state_after(3).below(Offset(1)).is_empty(), "the offset is inside the first batch");
}

/// Returns the state in which producer 1 has a transaction open in `epoch`, after a marker of coordinator epoch 3.
fn open_in(epoch: i16) -> ProducerState {
    let mut state = ProducerState::new(Offset(0));
    state.apply(&marker((1, epoch), 0), COMMITTED);
    state.apply(&transactional(batch((1, epoch), 0, 2, 1)), None);
    state
}

fn check_marker(state: &ProducerState, version: TransactionVersion, epochs: (i16, i32)) -> ErrorCode {
    let ended =
        COMMITTED.map(|marker| EndTransactionMarker { coordinator_epoch: CoordinatorEpoch(epochs.1), ..marker });
    let checked = state.check(AppendSource::Coordinator(version), [(&marker((1, epochs.0), 9), ended)].into_iter());
    checked.map_or_else(|error| error.error_code(), |_| ErrorCode::None)
}

#[test]
fn marker_is_rejected_when_producer_or_coordinator_epoch_is_stale() {
    use TransactionVersion::{V1, V2};
    let mut state = open_in(5);
    assert_eq!(check_marker(&state, V1, (4, 3)), ErrorCode::InvalidProducerEpoch);
    assert_eq!(check_marker(&state, V1, (5, 3)), ErrorCode::None);
    assert_eq!(check_marker(&state, V1, (5, 2)), ErrorCode::TransactionCoordinatorFenced);
    assert_eq!(check_marker(&state, V2, (5, 3)), ErrorCode::InvalidProducerEpoch, "a late copy of the last marker");
    assert_eq!(check_marker(&state, V2, (6, 4)), ErrorCode::None);
    state.apply(&marker((1, 6), 3), COMMITTED);
    assert_eq!(check_marker(&state, V2, (6, 3)), ErrorCode::None, "a retry");
    assert_eq!(check_marker(&state, V2, (5, 3)), ErrorCode::InvalidProducerEpoch);
    assert_eq!(check_marker(&open_in(i16::MAX), V2, (i16::MAX, 3)), ErrorCode::None, "the epoch cannot be bumped");
}

#[test]
fn coordinator_batch_is_checked_for_epoch_but_not_for_sequence() {
    let check = |epoch, sequence| {
        let header = transactional(batch((1, epoch), sequence, 2, 0));
        open_in(5).check(AppendSource::Coordinator(TransactionVersion::V2), [(&header, None)].into_iter())
    };
    assert_eq!(check(5, 0), Ok(AppendDecision::Append), "the same sequence is no duplicate");
    assert_eq!(check(6, 7), Ok(AppendDecision::Append));
    assert_eq!(check(4, 0).map_err(|error| error.error_code()), Err(ErrorCode::InvalidProducerEpoch));
}

#[test]
fn unknown_producer_must_start_at_sequence_zero_under_tv2() {
    let is_accepted = |version, sequence| {
        let header = transactional(batch((2, 4), sequence, 1, 0));
        state_after(1).check(AppendSource::Client(version), [(&header, None)].into_iter()).is_ok()
    };
    assert!(is_accepted(TransactionVersion::V1, 3) && is_accepted(TransactionVersion::V2, 0));
    assert!(!is_accepted(TransactionVersion::V2, 3));
}

#[test]
fn open_transaction_is_reported_for_its_epoch_and_kept_below_offset() {
    let mut state = open_in(5);
    let producer = ProducerIdAndEpoch { id: ProducerId(1), epoch: ProducerEpoch(5) };
    assert!(!state.has_open_transaction(ProducerIdAndEpoch { epoch: ProducerEpoch(6), ..producer }));
    for at in 1..7 {
        state.apply(&transactional(batch((1, 5), at * 2, 2, i64::from(at) * 2 + 1)), None);
    }
    let open = OpenTransaction { producer, first_offset: Offset(1), last_timestamp: WallMillis(1000) };
    for state in [state.below(Offset(3)), state] {
        assert!(state.has_open_transaction(producer));
        assert_eq!(state.open_transactions().collect::<Vec<_>>(), [open]);
    }
}

#[test]
fn forgotten_transaction_opens_again_with_its_next_batch() {
    let mut state = open_in(5);
    state.forget_open_transactions();
    assert_eq!(state.last_stable_offset(Offset(3)), Offset(3));
    state.apply(&transactional(batch((1, 5), 2, 2, 3)), None);
    assert_eq!(state.last_stable_offset(Offset(5)), Offset(3));
}

#[test]
fn snapshot_keeps_transaction_whose_marker_is_not_replicated() {
    let mut state = open_in(5);
    state.apply(&marker((1, 5), 3), COMMITTED);
    state.expire(WallMillis(2 * DAY_MS), DAY_MS);
    let decoded = ProducerState::decode_snapshot(&state.encode_snapshot(), Offset(4), WallMillis(0), DAY_MS).unwrap();
    assert_eq!((decoded.last_stable_offset(Offset(3)), decoded.last_stable_offset(Offset(4))), (Offset(1), Offset(4)));
}

#[test]
#[should_panic(expected = "producer 1 owns the earliest open transaction")]
fn apply_panics_when_no_marker_can_end_open_transaction() {
    let mut state = state_after(1);
    state.ongoing.insert(Offset(0), ProducerId(1));
    state.apply(&marker((1, 0), 2), COMMITTED);
}

#[test]
#[should_panic(expected = "1 open transactions for 0 producers")]
fn expire_panics_when_open_transaction_outlives_producer() {
    let mut state = state_after(1);
    state.ongoing.insert(Offset(0), ProducerId(1));
    state.expire(WallMillis(2 * DAY_MS), DAY_MS);
}

#[test]
fn snapshot_keeps_last_entry_when_producer_id_is_repeated() {
    let mut state = ProducerState::new(Offset(0));
    state.apply(&transactional(batch((1, 0), 0, 1, 0)), None);
    state.apply(&batch((2, 0), 0, 1, 1), None);
    let mut file = state.encode_snapshot();
    // The first entry, which has the open transaction, gets the producer id of the second.
    file[10..18].copy_from_slice(&2_i64.to_be_bytes());
    let crc = protocol::record_batch::crc32c(&file[6..]);
    file[2..6].copy_from_slice(&crc.to_be_bytes());
    let decoded = ProducerState::decode_snapshot(&file, Offset(2), WallMillis(1000), DAY_MS).unwrap();
    assert_eq!(decoded.last_stable_offset(Offset(2)), Offset(2));
}
