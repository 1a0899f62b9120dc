use super::*;
use crate::api::{self, ApiKey};
use crate::frame::{
    FrameError, LENGTH_BYTES, RequestHead, decode_body, decode_response, encode_request, encode_response,
    parse_request_head,
};
use crate::guard::GuardError;
use crate::ids::{PartitionIndex, TopicId};
use crate::messages::{Decodable, Encodable, Message, Request};
use crate::tree::response_errors;
use proptest::prelude::*;
use std::fmt::Debug;

fn head<T: Request>(request: &T) -> RequestHead {
    let frame = encode_request(3, Some("b1"), 0, request).unwrap().freeze();
    parse_request_head(frame.slice(LENGTH_BYTES..), api::find(ApiKey(T::KEY)).unwrap().planes[0]).unwrap()
}

fn assert_round_trips<T: Request<Response: PartialEq + Debug> + PartialEq + Debug>(request: T, response: T::Response) {
    assert_eq!(decode_body::<T>(&head(&request)).unwrap(), request);
    assert_eq!(request.compute_size(0).unwrap(), head(&request).body.len());
    let frame = encode_response(3, 0, &response).unwrap().freeze().slice(LENGTH_BYTES..);
    // The header has the correlation id and no tagged fields.
    assert_eq!(response.compute_size(0).unwrap(), frame.len() - 5);
    assert_eq!(decode_response::<T>(0, frame).unwrap(), response);
}

fn raft(body: Bytes) -> RaftRequest {
    RaftRequest { cluster_id: "c".to_owned(), kind: RaftMessageType::Join, target: BrokerId(1), body }
}

/// Returns a report in which each replica has the largest encoding.
fn report(replicas: usize) -> ReplicaLogInfoRequest {
    let epoch = LeaderEpoch(i32::MAX);
    let end = Offset(i64::MAX);
    let replica = ReplicaLogInfo {
        partition: TopicPartition { topic_id: TopicId::ZERO, partition: PartitionIndex(i32::MAX) },
        current_leader_epoch: epoch,
        log: Some(LogExtent {
            last_epoch: Some(epoch),
            end,
            epochs: vec![(epoch, end); EPOCHS_MAX],
            high_watermark: end,
        }),
        is_corrupt: true,
        is_placeholder: false,
    };
    let cluster_id = "c".to_owned();
    let replicas = vec![replica; replicas];
    ReplicaLogInfoRequest { cluster_id, broker_id: BrokerId(1), broker_epoch: BrokerEpoch(2), replicas }
}

#[test]
fn raft_request_keeps_its_encoding_and_is_rejected_when_message_type_is_unknown() {
    let mut head = head(&raft("b".into()));
    assert_eq!(head.body[..], [7, 1, b'c', 7, 2, 1, b'b', 0]);
    head.body = vec![7, 1, b'c', 99, 2, 1, b'b', 0].into();
    assert!(matches!(decode_body::<RaftRequest>(&head), Err(FrameError::Undecodable { .. })));
}

#[test]
fn message_is_neither_written_nor_read_at_other_version() {
    let request = raft("b".into());
    let other = RaftRequest::VERSIONS.max + 1;
    assert!(encode_request(3, None, other, &request).is_err());
    assert!(RaftRequest::decode(&mut head(&request).body, other).is_err());
}

#[test]
fn schema_finds_error_code_of_response() {
    let code = crate::error_code::ErrorCode::NotController;
    let frame = encode_response(3, 0, &RaftResponse { error_code: code.code(), body: Bytes::new() }).unwrap().freeze();
    assert_eq!(response_errors(&head(&raft(Bytes::new())), &frame.slice(LENGTH_BYTES..)), [code]);
}

#[test]
fn largest_report_is_admitted_and_much_larger_one_is_not_decoded() {
    assert_round_trips(report(REPORTED_REPLICAS_MAX), ReplicaLogInfoResponse { error_code: 3 });
    let error = decode_body::<ReplicaLogInfoRequest>(&head(&report(4 * REPORTED_REPLICAS_MAX))).unwrap_err();
    assert!(matches!(error, FrameError::Rejected { cause: GuardError::TooCostly { .. }, .. }), "{error}");
}

fn some_bytes() -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), 0..300).prop_map(Bytes::from)
}

proptest! {
    #[test]
    fn raft_messages_round_trip(body in some_bytes(), error_code: i16) {
        assert_round_trips(raft(body.clone()), RaftResponse { error_code, body });
    }

    #[test]
    fn metadata_fetch_messages_round_trip(
        cluster_id: String, offset: i64, error_code: i16,
        image in proptest::option::of(some_bytes()), records in proptest::collection::vec(some_bytes(), 0..20),
    ) {
        let broker_id = BrokerId(1);
        let from = MetadataOffset(offset);
        let term_id = Some(TermId(u64::MAX - 7));
        let snapshot = image.map(|image| (from, image));
        assert_round_trips(
            MetadataFetchRequest { cluster_id, broker_id, from, term_id, max_wait_ms: 2, max_bytes: 3 },
            MetadataFetchResponse { error_code, leader_id: BrokerId::NONE, end: from, snapshot, first: from, records },
        );
    }
}
