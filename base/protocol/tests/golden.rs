//! Golden tests for the wire format. Each frame must pass the guard, decode, and re-encode to the same bytes. The
//! frames were captured from unmodified clients and Apache Kafka 4.3.1, or written by Kafka's Java classes
//! (`kafka-java`, one per version). Those in `by-hand` follow Kafka's message definitions, for versions that no
//! captured client sent. For any other version, `golden/generated.rs` writes the frames from those definitions.
//!
//! `golden/frames/SOURCE.hex` has a line for each frame: its name, `KEY-vVERSION-N.req` or `.resp`, a space, and the
//! frame without its length prefix, in hexadecimal.
#![allow(clippy::disallowed_methods, reason = "reads fixture files outside the simulator")]

extern crate gregor_protocol as protocol;

#[path = "golden/dispatch.rs"]
mod dispatch;
#[path = "golden/files.rs"]
mod files;

use bytes::{Bytes, BytesMut};
use dispatch::{reencode_request, reencode_response};
use files::{Direction, GoldenFrame, all};
use protocol::api::{self, API_TABLE, API_VERSIONS, ApiKey, Plane};
use protocol::error_code::ErrorCode;
use protocol::fetch_response::{
    EpochEndOffset, FetchResponseData, FetchResponseEncoder, FetchedPartition, FetchedTopic, NodeEndpoint,
    ResponseChunk,
};
use protocol::frame::{self, encode_unsupported_api_versions, parse_request_head};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::record_batch::{ProduceLimits, TimestampRule, batches, check_crc, records, validate_produced};
use protocol::tree::Format;

fn frames(direction: Direction) -> impl Iterator<Item = GoldenFrame> {
    all().into_iter().filter(move |golden| golden.direction == direction)
}

/// Prepends the length prefix to a frame.
fn framed(frame: &Bytes) -> BytesMut {
    let mut bytes = BytesMut::from(&(frame.len() as i32).to_be_bytes()[..]);
    bytes.extend_from_slice(frame);
    bytes
}

#[test]
fn golden_requests_round_trip_byte_for_byte() {
    let mut seen = 0;
    for golden in frames(Direction::Request) {
        let head = parse_request_head(golden.bytes.clone(), golden.plane()).expect(&golden.path);
        assert_eq!(head.api_key.0, golden.key, "{}", golden.path);
        if head.is_unsupported_api_versions() {
            continue;
        }
        let encoded = reencode_request(&head).unwrap_or_else(|error| panic!("{}: {error}", golden.path));
        assert_eq!(encoded, framed(&golden.bytes), "{}", golden.path);
        seen += 1;
    }
    assert!(seen > 150, "{seen}");
}

#[test]
fn golden_responses_round_trip_byte_for_byte() {
    let mut seen = 0;
    for golden in frames(Direction::Response) {
        let version = if golden.is_unsupported_api_versions() { 0 } else { golden.version };
        let encoded = reencode_response(golden.key, version, golden.bytes.clone())
            .unwrap_or_else(|error| panic!("{}: {error}", golden.path));
        assert_eq!(encoded, framed(&golden.bytes), "{}", golden.path);
        seen += 1;
    }
    assert!(seen > 150, "{seen}");
}

#[test]
fn golden_frames_round_trip_through_tree() {
    for golden in all().into_iter().filter(|golden| !golden.is_unsupported_api_versions()) {
        let encoded = if golden.direction == Direction::Request {
            let head = parse_request_head(golden.bytes.clone(), golden.plane()).expect(&golden.path);
            let format = Format::of_request(&head);
            let header = &golden.bytes[..golden.bytes.len() - head.body.len()];
            let request = format.decode(&head.body, &head.api.limits).expect(&golden.path);
            format.encode(header, &request).slice(frame::LENGTH_BYTES..)
        } else {
            let format = Format::response(api::find(ApiKey(golden.key)).unwrap(), golden.version);
            let response = format.decode_response(&golden.bytes).expect(&golden.path);
            format.encode_response(frame::response_correlation_id(&golden.bytes).unwrap(), &response)
        };
        assert_eq!(encoded, golden.bytes, "{}", golden.path);
    }
}

#[test]
fn api_versions_response_matches_kafka_when_version_is_too_new() {
    let mut seen = 0;
    for golden in all().into_iter().filter(GoldenFrame::is_unsupported_api_versions) {
        match golden.direction {
            Direction::Request => {
                let head = parse_request_head(golden.bytes.clone(), Plane::Client).expect(&golden.path);
                assert!(head.is_unsupported_api_versions(), "{}", golden.path);
            }
            Direction::Response => {
                let correlation_id = frame::response_correlation_id(&golden.bytes).unwrap();
                assert_eq!(encode_unsupported_api_versions(correlation_id), framed(&golden.bytes), "{}", golden.path);
            }
        }
        seen += 1;
    }
    assert!(seen >= 2, "{seen}");
}

#[test]
fn api_versions_that_had_golden_files_still_have_them() {
    // API key, minimum version, maximum version. A generated frame is weaker evidence, and must not replace a file.
    #[rustfmt::skip]
    let with_files = [
        (0, 3, 13), (1, 4, 18), (2, 1, 10), (3, 0, 13), (8, 2, 9), (9, 1, 9), (10, 0, 6), (11, 0, 9), (12, 0, 4),
        (13, 0, 5), (14, 0, 5), (15, 0, 6), (16, 0, 5), (18, 0, 4), (19, 2, 7), (20, 1, 6), (21, 0, 2), (22, 0, 5),
        (23, 2, 4), (29, 1, 3), (30, 1, 3), (31, 1, 3), (32, 1, 4), (33, 0, 2), (34, 1, 2), (35, 1, 4), (37, 0, 3),
        (42, 0, 2), (43, 0, 2), (44, 0, 1), (45, 0, 1), (46, 0, 0), (47, 0, 0), (48, 0, 1), (50, 0, 0), (55, 0, 2),
        (56, 2, 3), (57, 0, 2), (58, 0, 0), (60, 0, 2), (61, 0, 0), (62, 0, 4), (63, 0, 1), (64, 0, 0), (66, 0, 2),
        (67, 0, 0), (68, 0, 1), (69, 0, 1), (73, 0, 0), (74, 0, 1), (75, 0, 0),
    ];
    for direction in [Direction::Request, Direction::Response] {
        let files: Vec<_> = frames(direction).filter(|golden| !golden.path.starts_with("generated/")).collect();
        for (key, min, max) in with_files {
            for version in min..=max {
                let has_file = files.iter().any(|file| (file.key, file.version) == (key, version));
                assert!(has_file, "API {key} v{version} {direction:?}");
            }
        }
    }
}

#[test]
fn requests_are_accepted_only_on_listeners_that_serve_their_api() {
    for golden in frames(Direction::Request) {
        for plane in [Plane::Client, Plane::InterBroker, Plane::Controller] {
            let is_served = API_TABLE.iter().any(|api| api.key.0 == golden.key && api.is_on(plane));
            assert_eq!(
                parse_request_head(golden.bytes.clone(), plane).is_ok(),
                is_served,
                "{} on {plane:?}",
                golden.path
            );
        }
    }
    assert!(API_TABLE.iter().any(|api| api.key == API_VERSIONS && api.planes.len() == 3));
}

fn fetched_partition(data: PartitionData, version: i16) -> FetchedPartition<Bytes> {
    // Split the records into two slices, because the output must not depend on slice boundaries.
    let mut records = data.records.expect("Kafka writes empty records, not null");
    let first = records.split_to(records.len() / 2);
    let epoch = data.diverging_epoch;
    let leader = data.current_leader;
    FetchedPartition {
        partition: PartitionIndex(data.partition_index),
        error_code: ErrorCode::from_code(data.error_code).expect("a known error code"),
        high_watermark: Offset(data.high_watermark),
        last_stable_offset: Offset(data.last_stable_offset),
        log_start_offset: Offset(data.log_start_offset),
        diverging_epoch: (version >= 12 && (epoch.epoch, epoch.end_offset) != (-1, -1))
            .then_some(EpochEndOffset { leader_epoch: LeaderEpoch(epoch.epoch), end_offset: Offset(epoch.end_offset) }),
        current_leader: (version >= 12 && (leader.leader_id.0, leader.leader_epoch) != (-1, -1))
            .then_some((BrokerId(leader.leader_id.0), LeaderEpoch(leader.leader_epoch))),
        aborted_transactions: data
            .aborted_transactions
            .map(|aborted| aborted.into_iter().map(|one| (one.producer_id.into(), Offset(one.first_offset))).collect()),
        compaction: None,
        offloaded_start: None,
        sync_request: None,
        awaits_store: false,
        is_tail_uncommitted: false,
        preferred_read_replica: data.preferred_read_replica.into(),
        records: vec![first, records],
    }
}

fn response_data(response: FetchResponse, version: i16) -> FetchResponseData<Bytes> {
    FetchResponseData {
        throttle_time_ms: response.throttle_time_ms,
        error_code: ErrorCode::from_code(response.error_code).expect("a known error code"),
        session_id: response.session_id,
        topics: response
            .responses
            .into_iter()
            .map(|topic| FetchedTopic {
                name: topic.topic.to_string(),
                topic_id: TopicId(topic.topic_id),
                partitions: topic.partitions.into_iter().map(|data| fetched_partition(data, version)).collect(),
            })
            .collect(),
        node_endpoints: response
            .node_endpoints
            .into_iter()
            .map(|endpoint| NodeEndpoint {
                node_id: endpoint.node_id.into(),
                host: endpoint.host.to_string(),
                port: endpoint.port,
                rack: endpoint.rack.map(|rack| rack.to_string()),
            })
            .collect(),
    }
}

#[test]
fn fetch_response_encoder_matches_kafka_byte_for_byte() {
    let mut seen = 0;
    for golden in frames(Direction::Response).filter(|golden| golden.key == 1) {
        let version = golden.version;
        let decoded = frame::decode_response::<FetchRequest>(version, golden.bytes.clone()).expect(&golden.path);
        let snapshots = |data: &PartitionData| data.snapshot_id.end_offset != -1;
        if decoded.responses.iter().flat_map(|topic| &topic.partitions).any(snapshots) {
            // Kafka returns a snapshot id only to followers of its metadata log.
            continue;
        }
        let correlation_id = frame::response_correlation_id(&golden.bytes).unwrap();
        let chunks = FetchResponseEncoder::encode(correlation_id, version, response_data(decoded, version), Bytes::len);
        let mut written = BytesMut::new();
        for chunk in chunks {
            match chunk {
                ResponseChunk::Bytes(bytes) | ResponseChunk::Slice(bytes) => written.extend_from_slice(&bytes),
            }
        }
        assert_eq!(written, framed(&golden.bytes), "{}", golden.path);
        seen += 1;
    }
    assert!(seen > 20, "{seen}");
}

#[test]
fn captured_produce_batches_validate_and_decode() {
    let mut seen = 0;
    for golden in frames(Direction::Request).filter(|golden| golden.key == 0 && !golden.path.starts_with("kafka-java/"))
    {
        let head = parse_request_head(golden.bytes.clone(), Plane::Client).expect(&golden.path);
        let request: protocol::messages::ProduceRequest = frame::decode_body(&head).expect(&golden.path);
        let limits = ProduceLimits {
            max_message_bytes: 1 << 20,
            max_record_bytes: usize::MAX,
            produce_version: golden.version,
            keys_required: false,
            timestamps: TimestampRule::LogAppendTime,
        };
        for partition in request.topic_data.iter().flat_map(|topic| &topic.partition_data) {
            let batch = partition.records.as_ref().expect(&golden.path);
            let header = validate_produced(batch, &limits).unwrap_or_else(|error| panic!("{}: {error}", golden.path));
            let decoded = records(batch, 64 << 20).unwrap_or_else(|error| panic!("{}: {error}", golden.path));
            assert_eq!(decoded.len(), header.record_count as usize, "{}", golden.path);
            seen += 1;
        }
    }
    assert!(seen >= 10, "{seen}");
}

#[test]
fn captured_fetch_batches_pass_crc_and_decode() {
    let mut seen = 0;
    for golden in
        frames(Direction::Response).filter(|golden| golden.key == 1 && !golden.path.starts_with("kafka-java/"))
    {
        let decoded = frame::decode_response::<FetchRequest>(golden.version, golden.bytes.clone()).expect(&golden.path);
        for partition in decoded.responses.iter().flat_map(|topic| &topic.partitions) {
            for batch in batches(partition.records.as_deref().unwrap_or_default()) {
                let (header, batch) = batch.expect(&golden.path);
                check_crc(&header, batch).expect(&golden.path);
                let decoded = records(batch, 64 << 20).unwrap_or_else(|error| panic!("{}: {error}", golden.path));
                assert_eq!(decoded.len(), header.record_count as usize, "{}", golden.path);
                seen += 1;
            }
        }
    }
    assert!(seen >= 10, "{seen}");
}
