//! Decodes and re-encodes a message of any supported API, dispatching on its API key.

use bytes::{Bytes, BytesMut};
use protocol::frame::{
    FrameError, RequestHead, decode_body, decode_response, encode_request, encode_response, response_correlation_id,
};
use protocol::internal::{
    BrokerProbeRequest, MetadataFetchRequest, ProducerSnapshotRequest, RaftRequest, ReplicaLogInfoRequest,
};
use protocol::messages::*;

/// Calls `$call::<Message>($arguments)` with the request type of an API key.
macro_rules! by_key {
    ($key:expr, $call:ident ( $($argument:expr),* )) => {
        match $key {
            0 => $call::<ProduceRequest>($($argument),*),
            1 => $call::<FetchRequest>($($argument),*),
            2 => $call::<ListOffsetsRequest>($($argument),*),
            3 => $call::<MetadataRequest>($($argument),*),
            8 => $call::<OffsetCommitRequest>($($argument),*),
            9 => $call::<OffsetFetchRequest>($($argument),*),
            10 => $call::<FindCoordinatorRequest>($($argument),*),
            11 => $call::<JoinGroupRequest>($($argument),*),
            12 => $call::<HeartbeatRequest>($($argument),*),
            13 => $call::<LeaveGroupRequest>($($argument),*),
            14 => $call::<SyncGroupRequest>($($argument),*),
            15 => $call::<DescribeGroupsRequest>($($argument),*),
            16 => $call::<ListGroupsRequest>($($argument),*),
            42 => $call::<DeleteGroupsRequest>($($argument),*),
            47 => $call::<OffsetDeleteRequest>($($argument),*),
            18 => $call::<ApiVersionsRequest>($($argument),*),
            19 => $call::<CreateTopicsRequest>($($argument),*),
            20 => $call::<DeleteTopicsRequest>($($argument),*),
            21 => $call::<DeleteRecordsRequest>($($argument),*),
            22 => $call::<InitProducerIdRequest>($($argument),*),
            23 => $call::<OffsetForLeaderEpochRequest>($($argument),*),
            32 => $call::<DescribeConfigsRequest>($($argument),*),
            37 => $call::<CreatePartitionsRequest>($($argument),*),
            43 => $call::<ElectLeadersRequest>($($argument),*),
            45 => $call::<AlterPartitionReassignmentsRequest>($($argument),*),
            46 => $call::<ListPartitionReassignmentsRequest>($($argument),*),
            34 => $call::<AlterReplicaLogDirsRequest>($($argument),*),
            35 => $call::<DescribeLogDirsRequest>($($argument),*),
            55 => $call::<DescribeQuorumRequest>($($argument),*),
            33 => $call::<AlterConfigsRequest>($($argument),*),
            44 => $call::<IncrementalAlterConfigsRequest>($($argument),*),
            56 => $call::<AlterPartitionRequest>($($argument),*),
            57 => $call::<UpdateFeaturesRequest>($($argument),*),
            58 => $call::<EnvelopeRequest>($($argument),*),
            60 => $call::<DescribeClusterRequest>($($argument),*),
            61 => $call::<DescribeProducersRequest>($($argument),*),
            62 => $call::<BrokerRegistrationRequest>($($argument),*),
            63 => $call::<BrokerHeartbeatRequest>($($argument),*),
            64 => $call::<UnregisterBrokerRequest>($($argument),*),
            68 => $call::<ConsumerGroupHeartbeatRequest>($($argument),*),
            69 => $call::<ConsumerGroupDescribeRequest>($($argument),*),
            67 => $call::<AllocateProducerIdsRequest>($($argument),*),
            73 => $call::<AssignReplicasToDirsRequest>($($argument),*),
            74 => $call::<ListConfigResourcesRequest>($($argument),*),
            75 => $call::<DescribeTopicPartitionsRequest>($($argument),*),
            29 => $call::<DescribeAclsRequest>($($argument),*),
            30 => $call::<CreateAclsRequest>($($argument),*),
            31 => $call::<DeleteAclsRequest>($($argument),*),
            48 => $call::<DescribeClientQuotasRequest>($($argument),*),
            50 => $call::<DescribeUserScramCredentialsRequest>($($argument),*),
            66 => $call::<ListTransactionsRequest>($($argument),*),
            20000 => $call::<RaftRequest>($($argument),*),
            20001 => $call::<MetadataFetchRequest>($($argument),*),
            20002 => $call::<BrokerProbeRequest>($($argument),*),
            20003 => $call::<ReplicaLogInfoRequest>($($argument),*),
            20004 => $call::<ProducerSnapshotRequest>($($argument),*),
            other => panic!("API key {other} is in API_TABLE but missing from by_key!"),
        }
    };
}

/// Decodes a request and encodes it again.
pub fn reencode_request(head: &RequestHead) -> Result<BytesMut, FrameError> {
    by_key!(head.api_key.0, reencode_request_as(head))
}

fn reencode_request_as<T: Request>(head: &RequestHead) -> Result<BytesMut, FrameError> {
    let request: T = decode_body(head)?;
    encode_request(head.correlation_id, head.client_id.as_deref(), head.api_version, &request)
}

/// Decodes a response of this API key and version and encodes it again.
pub fn reencode_response(key: i16, version: i16, frame: Bytes) -> Result<BytesMut, FrameError> {
    by_key!(key, reencode_response_as(version, frame))
}

fn reencode_response_as<T: Request>(version: i16, frame: Bytes) -> Result<BytesMut, FrameError> {
    let correlation_id = response_correlation_id(&frame)?;
    let response = decode_response::<T>(version, frame)?;
    encode_response(correlation_id, version, &response)
}
