use super::*;
use bytes::Bytes;
use proptest::prelude::*;

fn limits() -> ProduceLimits {
    ProduceLimits {
        max_message_bytes: 1 << 20,
        max_record_bytes: usize::MAX,
        produce_version: 9,
        keys_required: false,
        timestamps: TimestampRule::LogAppendTime,
    }
}

fn batch_of(values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    for value in values {
        builder.push(WallMillis(1_000), Some(b"key"), Some(value.as_bytes()), &[]);
    }
    builder.finish(ProducerId(7), ProducerEpoch(1), Sequence(10)).to_vec()
}

/// Modifies the header and recomputes the CRC, so that the modification is the only defect.
fn with_header(mut batch: Vec<u8>, change: impl FnOnce(&mut BatchHeader)) -> Vec<u8> {
    let mut header = BatchHeader::parse(&batch).unwrap();
    change(&mut header);
    header.write(&mut batch);
    header.crc = crc32c(&batch[ATTRIBUTES_AT..]);
    header.write(&mut batch);
    batch
}

fn rejection_code(batch: &[u8], limits: &ProduceLimits) -> ErrorCode {
    validate_produced(batch, limits).unwrap_err().error_code()
}

fn named_records(batch: &[u8], limits: &ProduceLimits) -> Vec<(i32, RecordDefect)> {
    match validate_produced(batch, limits) {
        Err(BatchError::InvalidRecords(invalid)) => invalid.named().to_vec(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn crc32c_matches_castagnoli_check_value() {
    assert_eq!(crc32c(b"123456789"), 0xe306_9283);
}

#[test]
fn validation_returns_header_of_valid_batch() {
    let batch = batch_of(&["a", "b", "c"]);
    let header = validate_produced(&batch, &limits()).unwrap();
    assert_eq!(header.size(), batch.len());
    assert_eq!(header.record_count, 3);
    assert_eq!(header.last_offset(), Offset(2));
    assert_eq!(header.last_sequence(), Sequence(12));
    assert_eq!(header.producer_id, ProducerId(7));
    assert!(!header.is_control() && !header.is_transactional());
}

#[test]
fn validation_returns_kafka_error_code_for_each_defect() {
    let valid = || batch_of(&["a", "b"]);
    let limits = limits();
    let case = |batch: Vec<u8>, code: ErrorCode| assert_eq!(rejection_code(&batch, &limits), code);

    case(Vec::new(), ErrorCode::InvalidRecord);
    case(valid()[..60].to_vec(), ErrorCode::InvalidRecord);
    case(valid()[..valid().len() - 1].to_vec(), ErrorCode::InvalidRecord);
    case([valid(), valid()].concat(), ErrorCode::InvalidRecord);
    case(with_header(valid(), |header| header.magic = 1), ErrorCode::InvalidRecord);
    case(with_header(valid(), |header| header.magic = 3), ErrorCode::CorruptMessage);
    case(with_header(valid(), |header| header.batch_length = 48), ErrorCode::CorruptMessage);
    case(with_header(valid(), |header| header.batch_length = -1), ErrorCode::CorruptMessage);
    case(with_header(valid(), |header| header.base_offset = Offset(5)), ErrorCode::InvalidRecord);
    case(with_header(valid(), |header| header.attributes |= CONTROL_BIT), ErrorCode::InvalidRecord);
    case(with_header(valid(), |header| header.attributes |= DELETE_HORIZON_BIT), ErrorCode::InvalidRecord);
    case(with_header(valid(), |header| header.attributes |= LOG_APPEND_TIME_BIT), ErrorCode::InvalidTimestamp);
    case(with_header(valid(), |header| header.attributes |= 5), ErrorCode::UnsupportedCompressionType);
    case(with_header(valid(), |header| header.record_count = 1), ErrorCode::InvalidRecord);
    case(with_header(valid(), |header| header.last_offset_delta = -1), ErrorCode::InvalidRecord);
    case(with_header(valid(), |header| header.base_sequence = Sequence(-1)), ErrorCode::InvalidRecord);
    let billions = |header: &mut BatchHeader| {
        header.record_count = i32::MAX;
        header.last_offset_delta = i32::MAX - 1;
    };
    case(with_header(valid(), billions), ErrorCode::InvalidRecord);

    let mut flipped = valid();
    *flipped.last_mut().unwrap() ^= 1;
    case(flipped, ErrorCode::CorruptMessage);
}

#[test]
fn validation_limits_record_size_only_in_compressed_batch() {
    let gzip = Compression::Gzip;
    let none = Compression::None;
    for (codec, max_record_bytes, is_valid) in [(gzip, 16, true), (gzip, 15, false), (none, 15, true)] {
        let mut builder = BatchBuilder::new(codec);
        // The other fields of a record take six bytes.
        for value in ["a", "ten bytes."] {
            builder.push(WallMillis(1_000), None, Some(value.as_bytes()), &[]);
        }
        let batch = builder.finish(ProducerId(7), ProducerEpoch(1), Sequence(10));
        assert_eq!(validate_produced(&batch, &ProduceLimits { max_record_bytes, ..limits() }).is_ok(), is_valid);
    }
}

#[test]
fn validation_rejects_batch_above_max_message_bytes() {
    let batch = batch_of(&["a"]);
    let small = ProduceLimits { max_message_bytes: batch.len() - 1, ..limits() };
    assert_eq!(rejection_code(&batch, &small), ErrorCode::MessageTooLarge);
    let exact = ProduceLimits { max_message_bytes: batch.len(), ..limits() };
    assert!(validate_produced(&batch, &exact).is_ok());
}

#[test]
fn validation_rejects_zstd_below_produce_version_7() {
    let mut builder = BatchBuilder::new(Compression::Zstd);
    builder.push(WallMillis(0), None, Some(b"v"), &[]);
    let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
    let old = ProduceLimits { produce_version: 6, ..limits() };
    assert_eq!(rejection_code(&batch, &old), ErrorCode::UnsupportedCompressionType);
    let new = ProduceLimits { produce_version: 7, ..limits() };
    assert!(validate_produced(&batch, &new).is_ok());
}

#[test]
fn validation_requires_keys_for_compacted_topic() {
    let compacted = ProduceLimits { keys_required: true, ..limits() };
    for codec in Compression::ALL {
        let mut builder = BatchBuilder::new(codec);
        builder.push(WallMillis(0), Some(b"k"), Some(b"v"), &[]);
        let keyed = builder.clone().finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        assert!(validate_produced(&keyed, &compacted).is_ok(), "{codec:?}");
        builder.push(WallMillis(0), None, Some(b"v"), &[]);
        let keyless = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        assert_eq!(named_records(&keyless, &compacted), [(1, RecordDefect::NoKey)], "{codec:?}");
    }
}

#[test]
fn validation_names_every_invalid_record() {
    use RecordDefect::{NoKey, TooEarly, TooLarge, TooLate};
    let timestamps = TimestampRule::CreateTime { now: WallMillis(1_000), before_ms_max: 10, after_ms_max: 10 };
    let strict = ProduceLimits { keys_required: true, max_record_bytes: 50, timestamps, ..limits() };
    let key: Option<&[u8]> = Some(b"k");
    let value = [0; 51];
    // The timestamp, the key, and the size of the value.
    let pushed = [
        (990, key, 1),
        (1_000, None, 1),
        (989, key, 1),
        (-1, key, 1),
        (1_011, key, 1),
        (1_000, key, 51),
        (1_010, key, 1),
        (1_011, None, 1),
        (1_000, key, 51),
    ];

    for codec in Compression::ALL {
        let mut builder = BatchBuilder::new(codec);
        for (timestamp, key, size) in pushed {
            builder.push(WallMillis(timestamp), key, Some(&value[..size]), &[]);
        }
        let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);

        let mut expected = vec![(1, NoKey), (2, TooEarly), (4, TooLate), (5, TooLarge), (7, NoKey), (8, TooLarge)];
        expected.retain(|(_, defect)| *defect != TooLarge || codec != Compression::None);
        assert_eq!(named_records(&batch, &strict), expected, "{codec:?}");
        assert_eq!(rejection_code(&batch, &strict), ErrorCode::InvalidTimestamp, "{codec:?}");
    }
}

#[test]
fn validation_rejects_timestamps_outside_topic_bounds() {
    let batch = batch_of(&["a"]);
    let at = |now: i64, before_ms_max: i64, after_ms_max: i64| {
        let timestamps = TimestampRule::CreateTime { now: WallMillis(now), before_ms_max, after_ms_max };
        validate_produced(&batch, &ProduceLimits { timestamps, ..limits() }).map_err(|error| error.error_code())
    };
    assert!(at(1_000, 0, 0).is_ok());
    assert!(at(999, 0, 1).is_ok());
    assert_eq!(at(999, 0, 0).unwrap_err(), ErrorCode::InvalidTimestamp);
    assert_eq!(at(1_001, 0, 0).unwrap_err(), ErrorCode::InvalidTimestamp);
    assert!(at(i64::MAX, i64::MAX, 0).is_ok());
    assert!(at(i64::MIN, 0, i64::MAX).is_err());
}

#[test]
fn patching_offset_and_leader_epoch_keeps_crc_valid() {
    let mut batch = batch_of(&["a", "b"]);
    patch(&mut batch, Offset(40), LeaderEpoch(3));
    let header = BatchHeader::parse(&batch).unwrap();
    assert_eq!((header.base_offset, header.last_offset()), (Offset(40), Offset(41)));
    assert_eq!(header.leader_epoch, LeaderEpoch(3));
    assert_eq!(check_crc(&header, &batch), Ok(()));
}

#[test]
fn log_append_time_applies_to_every_record() {
    let mut batch = batch_of(&["a", "b"]);
    patch_log_append_time(&mut batch, WallMillis(77));
    let header = BatchHeader::parse(&batch).unwrap();
    assert_eq!(check_crc(&header, &batch), Ok(()));
    assert_eq!(header.timestamp_type(), TimestampType::LogAppendTime);
    let stamps: Vec<_> = records(&batch, 1 << 20).unwrap().iter().map(|record| record.timestamp).collect();
    assert_eq!(stamps, [WallMillis(77), WallMillis(77)]);
}

#[test]
fn follower_validation_accepts_only_complete_batches_in_order() {
    let mut bytes = Vec::new();
    for base in [10, 12, 14] {
        let mut batch = batch_of(&["a", "b"]);
        patch(&mut batch, Offset(base), LeaderEpoch(1));
        bytes.extend(batch);
    }
    let headers = validate_replicated(&bytes, Offset(10)).unwrap();
    assert_eq!(headers.iter().map(|header| header.size()).sum::<usize>(), bytes.len());

    let truncated = &bytes[..bytes.len() - 1];
    assert_eq!(validate_replicated(truncated, Offset(10)).unwrap().len(), 2);

    let wrong = validate_replicated(&bytes, Offset(11));
    assert_eq!(wrong, Err(BatchError::OutOfOrderOffset { expected: Offset(11), got: Offset(10) }));
    let third = bytes.len() / 3;
    let gap = [&bytes[..third], &bytes[2 * third..]].concat();
    assert_eq!(validate_replicated(&gap, Offset(9)).unwrap().len(), 2, "compaction leaves gaps");
    let swapped = [&bytes[third..], &bytes[..third]].concat();
    assert_eq!(validate_replicated(&swapped, Offset(10)).unwrap_err().error_code(), ErrorCode::CorruptMessage);

    bytes[100] ^= 0x40;
    assert!(validate_replicated(&bytes, Offset(10)).is_err());
}

#[test]
fn batch_iterator_stops_at_partial_or_malformed_batch() {
    let batch = batch_of(&["a"]);
    let two = [batch.clone(), batch.clone()].concat();
    assert_eq!(batches(&two).filter(Result::is_ok).count(), 2);
    assert_eq!(batches(&two[..two.len() - 3]).count(), 1);
    let mut corrupt = two;
    corrupt[batch.len() + MAGIC_AT] = 9;
    let found: Vec<_> = batches(&corrupt).map(|item| item.map(|_| ())).collect();
    assert_eq!(found, [Ok(()), Err(BatchError::BadMagic { magic: 9 })]);
}

#[test]
fn decoding_rejects_incorrect_record_count() {
    let billions = with_header(batch_of(&["a"]), |header| header.record_count = i32::MAX);
    assert!(matches!(records(&billions, usize::MAX), Err(BatchError::BadCount { .. })));
    let negative = with_header(batch_of(&["a"]), |header| header.record_count = -1);
    assert!(matches!(records(&negative, usize::MAX), Err(BatchError::BadCount { .. })));
    let more = with_header(batch_of(&["some longer value"]), |header| header.record_count = 2);
    assert!(matches!(records(&more, usize::MAX), Err(BatchError::BadRecord { index: 1, .. })));
}

#[test]
fn decoding_fails_when_records_exceed_budget() {
    let mut builder = BatchBuilder::new(Compression::Zstd);
    for _ in 0..10_000 {
        builder.push(WallMillis(0), None, None, &[]);
    }
    let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
    assert!(batch.len() < 30_000);
    assert_eq!(records(&batch, 100_000), Err(BatchError::OverBudget { budget: 100_000 }));
    assert_eq!(records(&batch, 10 << 20).unwrap().len(), 10_000);
}

#[test]
fn decoding_returns_no_records_for_empty_compacted_batch() {
    for code in 0..5 {
        let empty = with_header(batch_of(&["a"])[..HEADER_BYTES].to_vec(), |header| {
            header.batch_length = (HEADER_BYTES - LOG_OVERHEAD) as i32;
            header.attributes = code;
            header.record_count = 0;
        });
        assert_eq!(records(&empty, 1_000), Ok(Vec::new()));
    }
}

prop_compose! {
    fn any_header()(key in "[a-z]{0,5}", value in proptest::option::of(any::<Vec<u8>>())) -> RecordHeader {
        RecordHeader { key, value: value.map(Bytes::from) }
    }
}

type Pushed = (i64, Option<Vec<u8>>, Option<Vec<u8>>, Vec<RecordHeader>);

fn any_record() -> impl Strategy<Value = Pushed> {
    let bytes = || proptest::option::of(proptest::collection::vec(any::<u8>(), 0..200));
    (any::<i64>(), bytes(), bytes(), proptest::collection::vec(any_header(), 0..3))
}

proptest! {
    #[test]
    fn records_round_trip_through_builder(pushed in proptest::collection::vec(any_record(), 1..20), code in 0u8..5) {
        let mut builder = BatchBuilder::new(Compression::from_code(code).unwrap());
        for (timestamp, key, value, headers) in &pushed {
            let before = builder.size_estimate();
            builder.push(WallMillis(*timestamp), key.as_deref(), value.as_deref(), headers);
            let bound = BatchBuilder::record_bytes_max(key.as_deref(), value.as_deref(), headers);
            prop_assert!(builder.size_estimate() - before <= bound);
        }
        let batch = builder.finish(ProducerId(5), ProducerEpoch(0), Sequence(i32::MAX));
        let header = validate_produced(&batch, &limits()).unwrap();
        prop_assert_eq!(header.record_count as usize, pushed.len());
        let read = records(&batch, 10 << 20).unwrap();
        for (at, (record, (timestamp, key, value, headers))) in read.iter().zip(&pushed).enumerate() {
            prop_assert_eq!(record.offset, Offset(at as i64));
            prop_assert_eq!(record.timestamp, WallMillis(*timestamp));
            prop_assert_eq!(record.key.as_deref(), key.as_deref());
            prop_assert_eq!(record.value.as_deref(), value.as_deref());
            prop_assert_eq!(&record.headers, headers);
        }
    }

    #[test]
    fn batch_header_round_trips(bytes in proptest::collection::vec(any::<u8>(), HEADER_BYTES)) {
        let mut bytes = bytes;
        bytes[MAGIC_AT] = 2;
        bytes[8..12].copy_from_slice(&100i32.to_be_bytes());
        let header = BatchHeader::parse(&bytes).unwrap();
        let mut written = vec![0; HEADER_BYTES];
        header.write(&mut written);
        prop_assert_eq!(written, bytes);
    }

    #[test]
    fn validation_detects_any_bit_flip_covered_by_crc(at in 21usize..80, bit in 0u8..8) {
        let mut batch = batch_of(&["some value", "another"]);
        batch[at] ^= 1 << bit;
        prop_assert!(validate_produced(&batch, &limits()).is_err());
    }

    #[test]
    fn batch_parsing_never_panics_on_random_input(bytes in proptest::collection::vec(any::<u8>(), 0..200), valid in any::<bool>()) {
        let mut bytes = bytes;
        if valid && bytes.len() > MAGIC_AT {
            bytes[MAGIC_AT] = 2;
        }
        let _ = validate_produced(&bytes, &limits());
        let _ = validate_replicated(&bytes, Offset(0));
        let _ = records(&bytes, 100_000);
        let _ = batches(&bytes).count();
    }
}
