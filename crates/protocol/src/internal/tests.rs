use super::*;
use crate::api::Plane;
use crate::frame::{LENGTH_BYTES, decode_body, decode_response, encode_request, encode_response, parse_request_head};
use proptest::prelude::*;
use std::fmt::Debug;

fn assert_request_round_trips<T: Request + PartialEq + Debug>(plane: Plane, request: &T) {
    let frame = encode_request(3, Some("b1"), 0, request).unwrap().freeze();
    let head = parse_request_head(frame.slice(LENGTH_BYTES..), plane).unwrap();
    assert_eq!(&decode_body::<T>(&head).unwrap(), request);
    let mut body = bytes::BytesMut::new();
    request.encode(&mut body, 0).unwrap();
    assert_eq!(request.compute_size(0).unwrap(), body.len());
}

fn assert_response_round_trips<T: Request>(response: &T::Response)
where
    T::Response: PartialEq + Debug,
{
    let frame = encode_response(3, 0, response).unwrap().freeze();
    assert_eq!(&decode_response::<T>(0, frame.slice(LENGTH_BYTES..)).unwrap(), response);
    let mut body = bytes::BytesMut::new();
    response.encode(&mut body, 0).unwrap();
    assert_eq!(response.compute_size(0).unwrap(), body.len());
}

#[test]
fn raft_message_type_round_trips() {
    for wire in i8::MIN..=i8::MAX {
        if let Some(kind) = RaftMessageType::from_wire(wire) {
            assert_eq!(kind as i8, wire);
        }
    }
    assert_eq!(RaftMessageType::from_wire(1), Some(RaftMessageType::PreVote));
}

#[test]
fn raft_request_is_rejected_when_message_type_is_unknown() {
    let known = RaftRequest {
        principal: "User:c1".to_owned(),
        cluster_id: "c".to_owned(),
        kind: RaftMessageType::Vote,
        target: BrokerId(1),
        body: Bytes::new(),
    };
    let mut frame = encode_request(3, None, 0, &known).unwrap();
    let at = LENGTH_BYTES + 10 + 1 + 8 + 2;
    assert_eq!(frame[at], RaftMessageType::Vote as u8);
    frame[at] = 99;
    let head = parse_request_head(frame.freeze().slice(LENGTH_BYTES..), Plane::Controller).unwrap();
    assert!(decode_body::<RaftRequest>(&head).is_err());
}

fn some_bytes() -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), 0..300).prop_map(Bytes::from)
}

proptest! {
    #[test]
    fn raft_messages_round_trip(
        principal: String, cluster_id: String, wire in 0i8..4, target: i32, body in some_bytes(), error_code: i16,
    ) {
        let kind = RaftMessageType::from_wire(wire).unwrap();
        let request = RaftRequest { principal, cluster_id, kind, target: BrokerId(target), body: body.clone() };
        assert_request_round_trips(Plane::Controller, &request);
        assert_response_round_trips::<RaftRequest>(&RaftResponse { error_code, body });
    }

    #[test]
    fn metadata_fetch_messages_round_trip(
        names: (String, String), ids: (i32, i64), limits: (i32, i32),
        error_code: i16, leader: i32, end: i64,
        snapshot in proptest::option::of((any::<i64>(), some_bytes())),
        first: i64, records in proptest::collection::vec(some_bytes(), 0..200),
    ) {
        assert_request_round_trips(Plane::Controller, &MetadataFetchRequest {
            term_id: Some(TermId(u64::MAX - 7)),
            principal: names.0,
            cluster_id: names.1,
            broker_id: BrokerId(ids.0),
            from: MetadataOffset(ids.1),
            max_wait_ms: limits.0,
            max_bytes: limits.1,
        });
        assert_response_round_trips::<MetadataFetchRequest>(&MetadataFetchResponse {
            error_code,
            leader_id: BrokerId(leader),
            end: MetadataOffset(end),
            snapshot: snapshot.map(|(offset, image)| (MetadataOffset(offset), image)),
            first: MetadataOffset(first),
            records,
        });
    }

    #[test]
    fn broker_probe_messages_round_trip(names: (String, String), id: i32, error_code: i16, epoch: i64, incarnation: u128) {
        assert_request_round_trips(Plane::InterBroker, &BrokerProbeRequest {
            principal: names.0,
            cluster_id: names.1,
            controller_id: BrokerId(id),
        });
        assert_response_round_trips::<BrokerProbeRequest>(&BrokerProbeResponse {
            error_code,
            broker_id: BrokerId(id),
            broker_epoch: BrokerEpoch(epoch),
            incarnation_id: IncarnationId(uuid::Uuid::from_u128(incarnation)),
        });
    }

    #[test]
    fn producer_snapshot_messages_round_trip(principal: String, ids: (u128, i32, i32, i64), error_code: i16, snapshot: Vec<u8>) {
        let topic_id = TopicId(uuid::Uuid::from_u128(ids.0));
        assert_request_round_trips(Plane::InterBroker, &ProducerSnapshotRequest {
            principal,
            partition: TopicPartition { topic_id, partition: PartitionIndex(ids.1) },
            current_leader_epoch: LeaderEpoch(ids.2),
            offset: Offset(ids.3),
        });
        assert_response_round_trips::<ProducerSnapshotRequest>(&ProducerSnapshotResponse { error_code, snapshot: snapshot.into() });
    }

    #[test]
    fn replica_log_info_messages_round_trip(
        names: (String, String), ids: (i32, i64), error_code: i16,
        ends in proptest::collection::vec((any::<u128>(), any::<i32>(), any::<(i32, i32)>(), any::<i64>()), 0..200),
    ) {
        let replica = |(topic, partition, epochs, end): (u128, i32, (i32, i32), i64)| ReplicaLogInfo {
            partition: TopicPartition {
                topic_id: TopicId(uuid::Uuid::from_u128(topic)),
                partition: PartitionIndex(partition),
            },
            current_leader_epoch: LeaderEpoch(epochs.0),
            log: (end >= 0).then(|| LogExtent {
                last_epoch: (epochs.1 >= 0).then_some(LeaderEpoch(epochs.1)),
                end: Offset(end),
                missing: end / 2,
                epochs: (0..epochs.0 % 4).map(|epoch| (LeaderEpoch(epoch), Offset(i64::from(epoch)))).collect(),
            }),
            is_corrupt: end % 2 == 0,
            is_placeholder: end % 3 == 0,
        };
        assert_request_round_trips(Plane::Controller, &ReplicaLogInfoRequest {
            principal: names.0,
            cluster_id: names.1,
            broker_id: BrokerId(ids.0),
            broker_epoch: BrokerEpoch(ids.1),
            replicas: ends.into_iter().map(replica).collect(),
        });
        assert_response_round_trips::<ReplicaLogInfoRequest>(&ReplicaLogInfoResponse { error_code });
    }
}
