use super::*;
use proptest::prelude::*;
use protocol::record_batch::{batches, records};

/// Kafka wrote this log for one Java producer that ran 14 transactions in version 2, and aborted the second.
const KAFKA_LOG: &[u8] =
    include_bytes!("../../../storage/tests/fixtures/__transaction_state-0/00000000000000000000.log");
const KEY: &[u8] = b"\0\0\0\x03tx1";

fn unhex(text: &str) -> Vec<u8> {
    let digits = text.replace(' ', "");
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn decode(value: &str) -> Result<TransactionMetadata, RecordError> {
    decode_value(&unhex(value))
}

#[test]
fn records_that_kafka_wrote_decode_and_encode_to_same_bytes() {
    let mut values = Vec::new();
    for written in batches(KAFKA_LOG).flat_map(|batch| records(batch.unwrap().1, 1 << 20).unwrap()) {
        let key = written.key.unwrap();
        let record = TransactionRecord::decode(&key, written.value.as_deref()).unwrap();
        assert_eq!((&*record.id, record.encode()), ("tx1", (key, written.value)));
        values.push(record.metadata.unwrap());
    }
    assert_eq!((values.len(), values[0].state, values[0].start), (43, TransactionState::Empty, None));
    let aborted = TransactionMetadata {
        producer: producer(1, 2),
        last_producer: None,
        next_producer_id: None,
        timeout_ms: 60_000,
        state: TransactionState::PrepareAbort,
        partitions: [("t1".into(), [PartitionIndex(0)].into())].into(),
        start: Some(WallMillis(0x01a1_fd5b_e0ff)),
        last_update: WallMillis(0x01a1_fd5b_e106),
        version: TransactionVersion::V2,
    };
    assert_eq!(*values[5], aborted);
    assert_eq!(*values[6], aborted.complete(aborted.last_update));
}

#[test]
fn value_in_version_0_decodes_like_version_1() {
    let start = "0000000000000007 0003 0000ea60";
    let end = "0000000000000009 0000000000000008";
    let old = decode(&format!("0000 {start} 01 00000001 0002 7431 00000001 00000005 {end}")).unwrap();
    assert_eq!(Ok(&old), decode(&format!("0001 {start} 01 02 03 7431 02 00000005 00 {end} 00")).as_ref());
    assert_eq!((old.producer, old.partitions["t1"].first()), (producer(7, 3), Some(&PartitionIndex(5))));
    assert!(decode(&format!("0000 {start} 00 ffffffff {end}")).unwrap().partitions.is_empty());
}

#[test]
fn tagged_fields_have_kafkas_tags_and_unknown_ones_are_skipped() {
    let fixed = "0001 0000000000000007 7fff 0000ea60 02 01 0000000000000009 0000000000000008";
    let first = "0008 0000000000000000 0108 0000000000000009 0202 0002";
    let last = "0402 7ffe";
    let metadata = decode(&format!("{fixed} 05 {first} 0302 0000 {last}")).unwrap();
    assert_eq!((metadata.last_producer, metadata.next_producer_id), (Some(producer(0, 32_766)), Some(ProducerId(9))));
    assert_eq!(encode_value(&metadata), unhex(&format!("{fixed} 04 {first} {last}")));
}

#[test]
fn decode_rejects_unknown_versions_states_and_truncated_values() {
    assert_eq!(TransactionRecord::decode(b"\0\x01\0\x01a", None), Err(RecordError::UnknownKey(1)));
    assert_eq!(decode("0002"), Err(RecordError::UnknownValue(2)));
    assert_eq!(decode("0001 0000000000000007 0003 0000ea60 06"), Err(RecordError::Malformed));
    let value = unhex("0001 0000000000000007 0003 0000ea60 04 01 0000000000000009 0000000000000008 01 0202 0002");
    for end in 0..value.len() {
        assert_eq!(TransactionRecord::decode(KEY, Some(&value[..end])), Err(RecordError::TooShort), "{end} bytes");
    }
}

prop_compose! {
    fn metadata()(
        current in (0..3_i64, 0..=i16::MAX),
        last in prop::option::of((0..3_i64, 0..3_i16)),
        next_id in prop::option::of(0..3_i64),
        state in prop::sample::select(&TransactionState::ALL[..]),
        topics in prop::collection::btree_map("[a-z]{1,249}", prop::collection::vec(0..i32::MAX, 1..200), 0..4),
        (timeout_ms, start, last_update) in (any::<i32>(), prop::option::of(0..i64::MAX), any::<i64>()),
        level in 0..=2_i16,
    ) -> TransactionMetadata {
        let topics = topics.into_iter().filter(|_| state != TransactionState::Empty);
        let topic = |(name, indexes): (String, Vec<i32>)| {
            (name.into(), indexes.into_iter().map(PartitionIndex).collect())
        };
        TransactionMetadata {
            producer: producer(current.0, current.1),
            last_producer: last.map(|(id, epoch)| producer(id, epoch)),
            next_producer_id: next_id.map(ProducerId),
            timeout_ms,
            state,
            partitions: topics.map(topic).collect(),
            start: start.map(WallMillis),
            last_update: WallMillis(last_update),
            version: TransactionVersion::from_level(level).unwrap(),
        }
    }
}

proptest! {
    #[test]
    fn record_round_trips_within_its_size_bound(id in ".{1,40}", metadata in prop::option::of(metadata())) {
        let record = TransactionRecord { id: id.into(), metadata: metadata.map(Arc::new) };
        let (key, value) = record.encode();
        let bytes = protocol::record_batch::BatchBuilder::record_bytes_max(Some(&key), value.as_deref(), &[]);
        prop_assert!(bytes <= record.bytes_max());
        prop_assert_eq!(TransactionRecord::decode(&key, value.as_deref()), Ok(record));
    }

    #[test]
    fn decode_never_panics(version in 0..2_u8, rest in prop::collection::vec(0..6_u8, 0..80)) {
        let _ = TransactionRecord::decode(KEY, Some(&[&[0, version], &rest[..]].concat()));
    }
}
