//! Forwarded cluster administration requests: DescribeQuorum, UnregisterBroker and UpdateFeatures.

use super::{ControllerApis, invalid, partitions::decide_for_cluster, wrap};
use crate::{
    control::{ControlRequest, ControlResponse},
    server::context::RequestContext,
};
use bytes::Bytes;
use protocol::{
    error_code::ErrorCode,
    frame::{RequestHead, decode_body},
    messages::{
        DescribeQuorumRequest, DescribeQuorumResponse, StrBytes, TopicName, UnregisterBrokerRequest,
        UnregisterBrokerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
        describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData},
        topic_name,
    },
};
use runtime::time;
use std::time::Duration;

/// The topic-partition that represents the metadata log (`Topic.CLUSTER_METADATA_TOPIC_PARTITION`).
const METADATA_LOG: (&str, i32) = ("__cluster_metadata", 0);
/// The first DescribeQuorum version that returns the voters' endpoints (KIP-853).
const NODES_SINCE: i16 = 2;

/// Handles UnregisterBroker (64).
pub(super) async fn unregister_broker(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: UnregisterBrokerRequest = decode_body(head).map_err(invalid)?;
    let control = ControlRequest::UnregisterBroker { broker_id: request.broker_id.into() };
    let code = match decide_for_cluster(handlers, context, authorized, i32::MAX, control).await? {
        Ok(ControlResponse::UnregisterBroker(code)) => code,
        other => super::super::error_of(other),
    };
    let message = match code {
        ErrorCode::None => None,
        ErrorCode::InvalidRequest => {
            Some(format!("Broker {} is running: stop the broker first.", request.broker_id.0).into())
        }
        _ => Some(StrBytes::from_static_str(code.message())),
    };
    let response = UnregisterBrokerResponse::default().with_error_code(code.code()).with_error_message(message);
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}

/// Handles UpdateFeatures (57).
pub(super) async fn update_features(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: UpdateFeaturesRequest = decode_body(head).map_err(invalid)?;
    let timeout_ms = request.timeout_ms;
    let controllers = handlers.raft.metadata_versions_of_peers().await;
    let control = ControlRequest::UpdateFeatures { request, version: head.api_version, controllers };
    let response = match decide_for_cluster(handlers, context, authorized, timeout_ms, control).await? {
        Ok(ControlResponse::UpdateFeatures(response)) => response,
        other => {
            let code = super::super::error_of(other);
            UpdateFeaturesResponse::default()
                .with_error_code(code.code())
                .with_error_message(Some(StrBytes::from_static_str(code.message())))
        }
    };
    wrap(head, &response.with_throttle_time_ms(context.throttle_time_ms()))
}

/// Handles DescribeQuorum (55), following `KafkaRaftClient.handleDescribeQuorumRequest`: only the leader responds.
/// Offsets are Raft log indexes; each entry is a batch of records. The response lists no observers, because brokers
/// fetch from any controller and the leader does not track them.
pub(super) fn describe_quorum(
    handlers: &ControllerApis,
    head: &RequestHead,
    authorized: Result<(), ErrorCode>,
) -> Result<Bytes, ErrorCode> {
    let request: DescribeQuorumRequest = decode_body(head).map_err(invalid)?;
    if let Err(code) = authorized {
        return wrap(head, &DescribeQuorumResponse::default().with_error_code(code.code()));
    }
    let requested: Vec<(TopicName, i32)> = request
        .topics
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|partition| (topic.topic_name.clone(), partition.partition_index))
        })
        .collect();
    if !matches!(&requested[..], [(topic, partition)] if (topic.as_str(), *partition) == METADATA_LOG) {
        return wrap(head, &unknown_partitions(&requested));
    }
    let quorum = handlers.raft.describe().ok_or(ErrorCode::NotController)?;
    let now = time::wall_now();
    let last_index = quorum.voters.get(&handlers.quorum.node_id).map_or(0, |own| own.log_end);
    let voters = quorum.voters.iter().map(|(id, member)| {
        let last_fetch = member.since_contact.map_or(-1, |ago| now.saturating_sub(millis(ago)));
        ReplicaState::default()
            .with_replica_id((*id).into())
            .with_log_end_offset(member.log_end)
            .with_last_fetch_timestamp(last_fetch)
            .with_last_caught_up_timestamp(if member.log_end >= last_index { last_fetch } else { -1 })
    });
    let partition = PartitionData::default()
        .with_partition_index(METADATA_LOG.1)
        .with_error_message(None)
        .with_leader_id(handlers.quorum.node_id.into())
        .with_leader_epoch(i32::try_from(quorum.term).unwrap_or(i32::MAX))
        .with_high_watermark(quorum.committed_end)
        .with_current_voters(voters.collect());
    let topic = TopicData::default().with_topic_name(topic_name(METADATA_LOG.0)).with_partitions(vec![partition]);
    let nodes = if head.api_version >= NODES_SINCE { nodes(handlers) } else { Vec::new() };
    let response = DescribeQuorumResponse::default().with_error_message(None).with_topics(vec![topic]);
    wrap(head, &response.with_nodes(nodes))
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// Returns the voters' endpoints.
fn nodes(handlers: &ControllerApis) -> Vec<Node> {
    let node = |(id, address): (&protocol::ids::BrokerId, &String)| {
        let (host, port) = address.rsplit_once(':')?;
        let listener = Listener::default()
            .with_name(StrBytes::from_string(handlers.listener.to_string()))
            .with_host(StrBytes::from_string(host.trim_matches(['[', ']']).to_owned()))
            .with_port(port.parse().ok()?);
        Some(Node::default().with_node_id((*id).into()).with_listeners(vec![listener]))
    };
    handlers.quorum.voters.iter().filter_map(node).collect()
}

/// Returns `UNKNOWN_TOPIC_OR_PARTITION` for all requested partitions. Only the metadata log has a quorum.
fn unknown_partitions(requested: &[(TopicName, i32)]) -> DescribeQuorumResponse {
    let code = ErrorCode::UnknownTopicOrPartition;
    let topics = requested.iter().map(|(topic, partition)| {
        let partition = PartitionData::default()
            .with_partition_index(*partition)
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_static_str(code.message())));
        TopicData::default().with_topic_name(topic.clone()).with_partitions(vec![partition])
    });
    DescribeQuorumResponse::default().with_error_message(None).with_topics(topics.collect())
}
