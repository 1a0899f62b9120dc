//! Forwarded partition administration requests: partition creation, leader election and reassignment.

use super::{ControllerApis, decide, invalid, wrap};
use crate::{
    control::{ControlRequest, ControlResponse},
    server::context::RequestContext,
};
use bytes::Bytes;
use protocol::{
    error_code::ErrorCode,
    frame::{RequestHead, decode_body},
    messages::{
        AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, CreatePartitionsRequest,
        CreatePartitionsResponse, ElectLeadersRequest, ElectLeadersResponse, ListPartitionReassignmentsRequest,
        ListPartitionReassignmentsResponse, StrBytes,
        create_partitions_response::CreatePartitionsTopicResult,
        elect_leaders_response::{PartitionResult, ReplicaElectionResult},
    },
};
use runtime::rand;

/// Like [`decide`], for operations on the cluster resource: an unauthorized client gets `CLUSTER_AUTHORIZATION_FAILED`.
pub(super) async fn decide_for_cluster(
    handlers: &ControllerApis,
    context: &RequestContext,
    authorized: Result<(), ErrorCode>,
    timeout_ms: i32,
    request: ControlRequest,
) -> Result<Result<ControlResponse, ErrorCode>, ErrorCode> {
    match authorized {
        Ok(()) => decide(handlers, context, authorized, timeout_ms, request).await,
        Err(code) => Ok(Err(code)),
    }
}

/// Handles CreatePartitions (37).
pub(super) async fn create(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: CreatePartitionsRequest = decode_body(head).map_err(invalid)?;
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let timeout_ms = request.timeout_ms;
    let request = ControlRequest::CreatePartitions { request, placement_seed: rand::next() };
    let response = match decide(handlers, context, authorized, timeout_ms, request).await? {
        Ok(ControlResponse::CreatePartitions(response)) => response,
        other => {
            let code = super::super::error_of(other).code();
            let failed = |name| CreatePartitionsTopicResult::default().with_name(name).with_error_code(code);
            CreatePartitionsResponse::default().with_results(names.into_iter().map(failed).collect())
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}

/// Handles ElectLeaders (43).
pub(super) async fn elect(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: ElectLeadersRequest = decode_body(head).map_err(invalid)?;
    let original = request.clone();
    let control = ControlRequest::ElectLeaders { request, version: head.api_version };
    let response = match decide_for_cluster(handlers, context, authorized, original.timeout_ms, control).await? {
        Ok(ControlResponse::ElectLeaders(response)) => response,
        other => {
            let code = super::super::error_of(other).code();
            let failed = |partition: i32| PartitionResult::default().with_partition_id(partition).with_error_code(code);
            let results = original.topic_partitions.into_iter().flatten().map(|topic| {
                let partitions = topic.partitions.into_iter().map(failed).collect();
                ReplicaElectionResult::default().with_topic(topic.topic).with_partition_result(partitions)
            });
            // Version 0 of the response has no top-level error code.
            ElectLeadersResponse::default()
                .with_error_code(if head.api_version >= 1 { code } else { 0 })
                .with_replica_election_results(results.collect())
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}

/// Handles AlterPartitionReassignments (45).
pub(super) async fn reassign(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: AlterPartitionReassignmentsRequest = decode_body(head).map_err(invalid)?;
    let timeout_ms = request.timeout_ms;
    let control = ControlRequest::AlterPartitionReassignments(request);
    let response = match decide_for_cluster(handlers, context, authorized, timeout_ms, control).await? {
        Ok(ControlResponse::AlterPartitionReassignments(response)) => response,
        other => {
            let code = super::super::error_of(other);
            AlterPartitionReassignmentsResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(StrBytes::from_static_str(code.message())))
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}

/// Handles ListPartitionReassignments (46).
pub(super) async fn list_reassignments(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: ListPartitionReassignmentsRequest = decode_body(head).map_err(invalid)?;
    let timeout_ms = request.timeout_ms;
    let control = ControlRequest::ListPartitionReassignments(request);
    let response = match decide_for_cluster(handlers, context, authorized, timeout_ms, control).await? {
        Ok(ControlResponse::ListPartitionReassignments(response)) => response,
        other => {
            let code = super::super::error_of(other);
            ListPartitionReassignmentsResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(StrBytes::from_static_str(code.message())))
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}
