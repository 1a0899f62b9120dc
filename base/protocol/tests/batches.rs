//! Record batch compatibility with the Java client (kafka-clients 4.3.1). A Java-written batch in each codec must
//! decode to the original records, and gregor's builder must produce identical bytes for an uncompressed batch.
#![allow(clippy::disallowed_methods, reason = "reads fixture files outside the simulator")]

extern crate gregor_protocol as protocol;

use protocol::compression::Compression;
use protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMillis};
use protocol::record_batch::{
    BatchBuilder, BatchHeader, ProduceLimits, RecordHeader, TimestampRule, patch, records, validate_produced,
};
use std::fs;
use std::path::Path;

const BUDGET: usize = 16 << 20;

/// One of the 1,000 records in each fixture batch.
struct ExpectedRecord {
    timestamp: WallMillis,
    key: Option<String>,
    value: Option<String>,
    headers: Vec<RecordHeader>,
}

fn expected_record(at: usize) -> ExpectedRecord {
    let header = |key: String, value: Option<String>| RecordHeader { key, value: value.map(Into::into) };
    let headers = if at.is_multiple_of(5) {
        let odd = (!at.is_multiple_of(2)).then(|| format!("x{at}"));
        vec![header(format!("h{at}"), odd), header("trace".to_owned(), Some("t".to_owned()))]
    } else {
        Vec::new()
    };
    ExpectedRecord {
        timestamp: WallMillis(1_700_000_000_000 + 3 * at as i64),
        key: (!at.is_multiple_of(7)).then(|| format!("key-{at}")),
        value: (!at.is_multiple_of(11)).then(|| format!("value-{at}{}", "-".repeat(at % 90))),
        headers,
    }
}

fn written_by_java(codec: Compression) -> Vec<u8> {
    let name = format!("tests/batches/{}.batch.bin", codec.name());
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).expect("a fixture batch exists for each codec")
}

fn written_by_gregor(codec: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    for record in (0..1_000).map(expected_record) {
        let value = record.value.as_deref().map(str::as_bytes);
        builder.push(record.timestamp, record.key.as_deref().map(str::as_bytes), value, &record.headers);
    }
    let mut batch = builder.finish(ProducerId(9_000), ProducerEpoch(3), Sequence(17)).to_vec();
    patch(&mut batch, Offset(0), LeaderEpoch(5));
    batch
}

#[test]
fn java_batches_decode_with_every_codec() {
    for codec in Compression::ALL {
        let batch = written_by_java(codec);
        let limits = ProduceLimits {
            max_message_bytes: batch.len(),
            max_record_bytes: usize::MAX,
            produce_version: 13,
            keys_required: false,
            timestamps: TimestampRule::LogAppendTime,
        };
        let header = validate_produced(&batch, &limits).unwrap_or_else(|error| panic!("{codec:?}: {error}"));
        assert_eq!(header.compression(), Some(codec));
        assert_eq!((header.producer_id, header.last_sequence()), (ProducerId(9_000), Sequence(1_016)));
        let read = records(&batch, BUDGET).unwrap_or_else(|error| panic!("{codec:?}: {error}"));
        assert_eq!(read.len(), 1_000);
        for (at, record) in read.iter().enumerate() {
            let expected = expected_record(at);
            assert_eq!(record.offset, Offset(at as i64));
            assert_eq!(record.timestamp, expected.timestamp);
            assert_eq!(record.key.as_deref(), expected.key.as_deref().map(str::as_bytes));
            assert_eq!(record.value.as_deref(), expected.value.as_deref().map(str::as_bytes));
            assert_eq!(record.headers, expected.headers);
        }
    }
}

#[test]
fn builder_output_matches_java() {
    assert!(
        written_by_gregor(Compression::None) == written_by_java(Compression::None),
        "uncompressed batches must be identical"
    );
    for codec in Compression::ALL {
        let ours = written_by_gregor(codec);
        let java = written_by_java(codec);
        let header = |batch: &[u8]| {
            let parsed = BatchHeader::parse(batch).expect("the header is valid");
            // Compressed bytes differ between implementations, so ignore the CRC and length.
            BatchHeader { crc: 0, batch_length: 0, ..parsed }
        };
        assert_eq!(header(&ours), header(&java), "{codec:?}");
        assert_eq!(records(&ours, BUDGET), records(&java, BUDGET), "{codec:?}");
    }
}
