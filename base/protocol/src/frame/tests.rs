use super::*;
use crate::messages::{MetadataRequest, MetadataResponse, ProduceRequest};
use proptest::prelude::*;

fn buffer_of(bytes: &[u8]) -> BytesMut {
    BytesMut::from(bytes)
}

#[test]
fn reader_returns_frame_only_when_complete() {
    let reader = FrameReader::new(100);
    let mut buffer = BytesMut::new();
    assert_eq!(reader.bytes_needed(&buffer).unwrap(), 4);
    for byte in [0, 0, 0, 3, b'a', b'b'] {
        buffer.extend_from_slice(&[byte]);
        assert!(reader.next(&mut buffer).unwrap().is_none());
    }
    assert_eq!(reader.bytes_needed(&buffer).unwrap(), 1);
    buffer.extend_from_slice(b"c\x00\x00");
    assert_eq!(reader.next(&mut buffer).unwrap().unwrap(), &b"abc"[..]);
    assert!(reader.next(&mut buffer).unwrap().is_none());
    assert_eq!(&buffer[..], [0, 0]);
}

#[test]
fn reader_rejects_invalid_length_before_body_arrives() {
    let reader = FrameReader::new(100);
    for declared in [-1, i32::MIN, 101, i32::MAX] {
        let rejected = reader.next(&mut buffer_of(&declared.to_be_bytes()));
        assert!(matches!(rejected, Err(FrameError::BadLength { limit: 100, .. })), "{declared}");
    }
    assert!(reader.next(&mut buffer_of(&100i32.to_be_bytes())).unwrap().is_none());
}

/// Builds a version 1 request header followed by `rest`.
fn request(key: i16, version: i16, rest: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i16(key);
    frame.put_i16(version);
    frame.put_i32(9);
    frame.put_i16(2);
    frame.put_slice(b"me");
    frame.put_slice(rest);
    frame.freeze()
}

#[test]
fn header_parsing_rejects_unsupported_key_or_version() {
    let rejected = |key, version, plane| parse_request_head(request(key, version, &[0]), plane).unwrap_err();
    assert!(matches!(rejected(4, 0, Plane::Client), FrameError::UnknownApi(ApiKey(4))));
    assert!(matches!(rejected(56, 3, Plane::Client), FrameError::UnknownApi(ApiKey(56))));
    assert!(matches!(rejected(20_000, 0, Plane::InterBroker), FrameError::UnknownApi(_)));
    assert!(matches!(rejected(0, 9, Plane::Controller), FrameError::UnknownApi(_)));
    for version in [-1, 0, 2, 14] {
        assert!(matches!(rejected(0, version, Plane::Client), FrameError::UnsupportedVersion { .. }), "{version}");
    }
}

#[test]
fn header_parsing_accepts_api_versions_of_any_version() {
    for version in [-5, 6, i16::MAX] {
        let head = parse_request_head(request(18, version, b"whatever"), Plane::Client).unwrap();
        assert!(head.is_unsupported_api_versions());
        assert_eq!(head.correlation_id, 9);
        assert!(matches!(decode_body::<ApiVersionsRequest>(&head), Err(FrameError::UnsupportedVersion { .. })));
    }
    let head = parse_request_head(request(18, 0, &[]), Plane::Controller).unwrap();
    assert!(!head.is_unsupported_api_versions());
    assert_eq!(head.client_id.as_deref(), Some("me"));
}

#[test]
fn header_parsing_rejects_truncation_and_replaces_invalid_utf8() {
    let valid = request(3, 9, &[0]);
    for length in 0..valid.len() {
        assert!(parse_request_head(valid.slice(..length), Plane::Client).is_err(), "{length}");
    }
    let mut invalid_utf8 = BytesMut::from(&valid[..]);
    invalid_utf8[10] = 0xff;
    let client_id = parse_request_head(invalid_utf8.freeze(), Plane::Client).unwrap().client_id.unwrap();
    assert!(client_id.starts_with(char::REPLACEMENT_CHARACTER));
}

#[test]
fn header_parsing_skips_tagged_fields() {
    // One tagged field (tag 5, two bytes), then a version 9 MetadataRequest for all topics without auto-creation.
    let frame = request(3, 9, &[1, 5, 2, 0xaa, 0xbb, 0, 0, 0, 0, 0]);
    let head = parse_request_head(frame, Plane::Client).unwrap();
    let request: MetadataRequest = decode_body(&head).unwrap();
    assert_eq!(request.topics, None);
}

#[test]
fn request_decoding_ignores_trailing_bytes() {
    // The request that librdkafka 2.16.0 sends to list all topics: null topics, no auto-creation, and three leftover
    // bytes of an array count.
    let head = parse_request_head(request(3, 13, &[0, 0, 0, 0, 0, 1, 0, 0]), Plane::Client).unwrap();
    let request: MetadataRequest = decode_body(&head).unwrap();
    assert_eq!((request.topics, request.allow_auto_topic_creation), (None, false));
}

#[test]
fn response_decoding_rejects_trailing_bytes() {
    let mut frame = encode_response(1, 7, &MetadataResponse::default()).unwrap();
    frame.put_u8(0);
    let rejected = decode_response::<MetadataRequest>(7, frame.freeze().slice(LENGTH_BYTES..)).unwrap_err();
    assert!(
        matches!(rejected, FrameError::Rejected { cause: GuardError::TrailingBytes { count: 1 }, .. }),
        "{rejected}"
    );
}

#[test]
fn produce_decoding_does_not_copy_records() {
    let records = Bytes::from(vec![7; 10_000]);
    let mut request = ProduceRequest::default();
    let mut topic = crate::messages::produce_request::TopicProduceData::default();
    topic
        .partition_data
        .push(crate::messages::produce_request::PartitionProduceData::default().with_records(Some(records)));
    request.topic_data.push(topic);
    let frame = encode_request(1, None, 9, &request).unwrap().freeze();
    let range = frame.as_ptr_range();
    let head = parse_request_head(frame.slice(LENGTH_BYTES..), Plane::Client).unwrap();
    let decoded: ProduceRequest = decode_body(&head).unwrap();
    let slice = decoded.topic_data[0].partition_data[0].records.as_ref().unwrap();
    assert!(range.contains(&slice.as_ptr()), "the records are a slice of the frame");
}

#[test]
fn response_encoding_returns_error_when_string_is_too_long() {
    let response = MetadataResponse::default().with_error_code(41);
    assert!(encode_response(1, 13, &response).is_ok());
    let too_long = StrBytes::from_string("x".repeat(40_000));
    let response = MetadataResponse::default().with_cluster_id(Some(too_long));
    assert!(matches!(encode_response(1, 2, &response), Err(FrameError::Unencodable { version: 2, .. })));
}

#[test]
fn unsupported_api_versions_response_decodes_as_version_0() {
    let frame = encode_unsupported_api_versions(5).freeze();
    let response = decode_response::<ApiVersionsRequest>(4, frame.slice(LENGTH_BYTES..)).unwrap();
    assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
    assert_eq!(response.api_keys.len(), 1);
    let range = &response.api_keys[0];
    assert_eq!((range.api_key, range.min_version, range.max_version), (api::API_VERSIONS.0, 0, 5));
}

#[test]
fn response_decoding_rejects_array_count_beyond_frame_size() {
    // Correlation id, throttle time, and a broker count of 2^31 - 1.
    let mut frame = BytesMut::new();
    frame.put_i32(1);
    frame.put_i32(0);
    frame.put_i32(i32::MAX);
    let rejected = decode_response::<MetadataRequest>(4, frame.freeze()).unwrap_err();
    assert!(
        matches!(rejected, FrameError::Rejected { cause: GuardError::Truncated { field: "brokers" }, .. }),
        "{rejected}"
    );
}

proptest! {
    #[test]
    fn reader_reassembles_frames_from_any_read_size(
        bodies in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..50), 0..10),
        step in 1usize..40,
    ) {
        let mut sent = Vec::new();
        for body in &bodies {
            sent.extend_from_slice(&(body.len() as i32).to_be_bytes());
            sent.extend_from_slice(body);
        }
        let reader = FrameReader::new(50);
        let mut buffer = BytesMut::new();
        let mut got = Vec::new();
        for piece in sent.chunks(step) {
            buffer.extend_from_slice(piece);
            while let Some(frame) = reader.next(&mut buffer).unwrap() {
                got.push(frame.to_vec());
            }
        }
        prop_assert_eq!(got, bodies);
        prop_assert!(buffer.is_empty());
    }
}

#[test]
fn response_is_not_encoded_when_it_exceeds_limit() {
    let response = api::unsupported_api_versions_response();
    let size = response.compute_size(0).unwrap();
    assert!(encode_response_within(1, 0, &response, size).is_ok());
    assert!(matches!(encode_response_within(1, 0, &response, size - 1), Err(FrameError::Unencodable { .. })));
}
