//! Deterministic fuzz tests: truncated and mutated golden frames and batches are fed to every parser of untrusted
//! input. No parser may panic, or allocate according to a declared size instead of the bytes received.
//!
//! The seed and the number of cases are fixed, so a failure prints its case and reproduces on every run. The open-ended
//! fuzz targets are in `tests/fuzz/` at the repository root.
#![allow(clippy::disallowed_methods, reason = "reads fixture files outside the simulator")]

extern crate gregor_protocol as protocol;

#[path = "fuzz/allocation.rs"]
mod allocation;
#[path = "golden/dispatch.rs"]
mod dispatch;
#[path = "golden/files.rs"]
mod files;
#[path = "fuzz/mutation.rs"]
mod mutation;

use allocation::allocated_by;
use bytes::BytesMut;
use dispatch::{reencode_request, reencode_response};
use files::{Direction, GoldenFrame, all};
use mutation::Mutator;
use protocol::api::{Plane, REPLICA_LOG_INFO};
use protocol::compression::{Compression, decompress};
use protocol::frame::{FrameReader, LENGTH_BYTES, decode_body, encode_request, parse_request_head};
use protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition, WallMillis};
use protocol::internal::{LogExtent, ReplicaLogInfo, ReplicaLogInfoRequest};
use protocol::record_batch::{
    BatchBuilder, ProduceLimits, RecordHeader, TimestampRule, batches, records, validate_produced, validate_replicated,
};

const SEED: u64 = 0x6772_6567_6f72;
const MUTATIONS_OF_EACH_FRAME: usize = 60;
const MUTATIONS_OF_EACH_BATCH: usize = 3_000;

/// The bytes that decoding may allocate per input byte. Structs are larger in memory than on the wire.
const GROWTH_MAX: usize = 128;
/// The additional bytes that decoding may allocate for errors, tables and codec windows.
const OVERHEAD: usize = 64 << 10;

fn decode(golden: &GoldenFrame, bytes: &[u8]) {
    let frame = bytes::Bytes::copy_from_slice(bytes);
    match golden.direction {
        Direction::Request => {
            for plane in [golden.plane(), Plane::Controller] {
                if let Ok(head) = parse_request_head(frame.clone(), plane) {
                    let _ = reencode_request(&head);
                }
            }
        }
        Direction::Response => {
            let version = if golden.is_unsupported_api_versions() { 0 } else { golden.version };
            let _ = reencode_response(golden.key, version, frame);
        }
    }
}

fn decode_within_bounds(golden: &GoldenFrame, bytes: &[u8], what: &str) {
    let allocated = allocated_by(|| decode(golden, bytes));
    let bound = GROWTH_MAX * bytes.len() + OVERHEAD;
    assert!(allocated <= bound, "{} {what}: allocated {allocated} bytes for {} input bytes", golden.path, bytes.len());
}

/// Returns the golden frames under 10,000 bytes. Larger frames consist mostly of records, which frame decoding does not
/// parse.
fn small_frames() -> Vec<GoldenFrame> {
    all().into_iter().filter(|golden| golden.bytes.len() < 10_000).collect()
}

#[test]
fn decoding_has_bounded_allocation_when_frame_is_truncated() {
    for golden in small_frames() {
        let step = golden.bytes.len() / 300 + 1;
        for length in (0..golden.bytes.len()).step_by(step) {
            decode_within_bounds(&golden, &golden.bytes[..length], "cut");
        }
    }
}

#[test]
fn decoding_has_bounded_allocation_when_frame_is_mutated() {
    let mut mutator = Mutator::new(SEED);
    for golden in small_frames() {
        for case in 0..MUTATIONS_OF_EACH_FRAME {
            let bytes = mutator.mutated(&golden.bytes);
            decode_within_bounds(&golden, &bytes, &format!("case {case}"));
        }
    }
}

#[test]
fn decoding_has_bounded_allocation_when_body_is_random() {
    let mut mutator = Mutator::new(SEED + 1);
    for golden in small_frames().iter().filter(|golden| golden.direction == Direction::Request) {
        for _ in 0..20 {
            let mut bytes = golden.bytes[..8].to_vec();
            bytes.extend_from_slice(&[255, 255, 0]);
            bytes.extend(mutator.random_bytes(200));
            decode_within_bounds(golden, &bytes, "junk");
        }
    }
}

#[test]
fn decoding_stays_within_cost_when_internal_request_is_mutated() {
    let replica = ReplicaLogInfo {
        partition: TopicPartition { topic_id: Default::default(), partition: Default::default() },
        current_leader_epoch: Default::default(),
        log: Some(LogExtent { epochs: vec![Default::default(); 3], ..LogExtent::default() }),
        is_corrupt: false,
        is_placeholder: false,
    };
    let (cluster_id, broker_id, broker_epoch) = Default::default();
    let request = ReplicaLogInfoRequest { cluster_id, broker_id, broker_epoch, replicas: vec![replica; 20] };
    let frame = encode_request(1, None, 0, &request).unwrap();
    let mut mutator = Mutator::new(SEED + 6);
    let mut decoded = 0;
    for case in 0..MUTATIONS_OF_EACH_BATCH {
        let head = parse_request_head(mutator.mutated(&frame[LENGTH_BYTES..]).into(), Plane::Controller);
        let Some(mut head) = head.ok().filter(|head| head.api_key == REPLICA_LOG_INFO) else { continue };
        let Ok(cost) = head.cost() else { continue };
        let allocated = allocated_by(|| drop(decode_body::<ReplicaLogInfoRequest>(&head)));
        assert!(allocated <= cost.working_bytes, "case {case}: allocated {allocated} bytes for {cost:?}");
        decoded += 1;
    }
    assert!(decoded > 100, "{decoded}");
}

#[test]
fn frame_reader_has_bounded_allocation_on_random_stream() {
    let mut mutator = Mutator::new(SEED + 2);
    let reader = FrameReader::new(1 << 20);
    for _ in 0..2_000 {
        let mut buffer = BytesMut::new();
        for _ in 0..4 {
            buffer.extend_from_slice(&mutator.random_bytes(40));
            let before = buffer.len();
            let allocated = allocated_by(|| while let Ok(Some(_)) = reader.next(&mut buffer) {});
            assert!(allocated <= before + 1_024, "allocated {allocated} bytes for {before} buffered bytes");
        }
    }
}

fn valid_batches() -> Vec<Vec<u8>> {
    let header = RecordHeader { key: "trace".to_owned(), value: Some(b"id".as_slice().into()) };
    Compression::ALL
        .into_iter()
        .map(|codec| {
            let mut builder = BatchBuilder::new(codec);
            for at in 0..20i64 {
                let key = (at % 3 != 0).then_some(b"key".as_slice());
                builder.push(WallMillis(at), key, Some(&[b'v'; 30]), std::slice::from_ref(&header));
            }
            builder.finish(ProducerId(1), ProducerEpoch(0), Sequence(0)).to_vec()
        })
        .collect()
}

#[test]
fn batch_parsing_has_bounded_allocation_when_batch_is_mutated() {
    const BUDGET: usize = 1 << 20;
    let limits = ProduceLimits {
        max_message_bytes: 10_000,
        max_record_bytes: usize::MAX,
        produce_version: 9,
        keys_required: true,
        timestamps: TimestampRule::CreateTime { now: WallMillis(0), before_ms_max: i64::MAX, after_ms_max: 1_000 },
    };
    let mut mutator = Mutator::new(SEED + 3);
    for batch in valid_batches() {
        for case in 0..MUTATIONS_OF_EACH_BATCH {
            let mutated = mutator.mutated(&batch);
            let allocated = allocated_by(|| {
                let _ = validate_produced(&mutated, &limits);
                let _ = validate_replicated(&mutated, Offset(0));
                let _ = records(&mutated, BUDGET);
                let _ = batches(&mutated).count();
            });
            // The bound allows for buffers that double in size, three parsers, and a codec window.
            assert!(allocated <= 16 * BUDGET, "case {case}: {allocated}");
        }
    }
}

#[test]
fn mutated_records_with_valid_crc_are_rejected_or_decode_in_order() {
    let mut mutator = Mutator::new(SEED + 4);
    for batch in valid_batches() {
        for _ in 0..MUTATIONS_OF_EACH_BATCH {
            let mut mutated = batch[..61].to_vec();
            mutated.extend(mutator.mutated(&batch[61..]));
            let batch_length = mutated.len() as i32 - 12;
            mutated[8..12].copy_from_slice(&batch_length.to_be_bytes());
            let crc = protocol::record_batch::crc32c(&mutated[21..]);
            mutated[17..21].copy_from_slice(&crc.to_be_bytes());
            if let Ok(decoded) = records(&mutated, 1 << 20) {
                assert_eq!(decoded.len(), 20);
                assert!(decoded.is_sorted_by(|one, other| one.offset < other.offset));
            }
        }
    }
}

#[test]
fn decompression_stays_within_budget_when_stream_is_mutated() {
    const BUDGET: usize = 100_000;
    let mut mutator = Mutator::new(SEED + 5);
    let text = b"what is compressed ".repeat(200);
    for codec in Compression::ALL {
        let compressed = protocol::compression::compress(codec, &text);
        for _ in 0..MUTATIONS_OF_EACH_BATCH {
            if let Ok(out) = decompress(codec, &mutator.mutated(&compressed), BUDGET) {
                assert!(out.len() <= BUDGET);
            }
        }
    }
}
