//! DescribeQuorum (55), the only forwarded request that reads Raft's state instead of the metadata.

use super::{ControllerApis, invalid, wrap};
use bytes::Bytes;
use protocol::{
    error_code::ErrorCode,
    frame::{RequestHead, decode_body},
    messages::{
        DescribeQuorumRequest, DescribeQuorumResponse, StrBytes, TopicName,
        describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData},
        topic_name,
    },
};
use requests::{
    authorizer::{AclOperation, Resource},
    context::RequestContext,
};
use runtime::time;
use std::time::Duration;

/// The topic-partition that represents the metadata log (`Topic.CLUSTER_METADATA_TOPIC_PARTITION`).
const METADATA_LOG: (&str, i32) = ("__cluster_metadata", 0);
/// The first DescribeQuorum version that returns the voters' endpoints (KIP-853).
const NODES_SINCE: i16 = 2;

/// Handles DescribeQuorum (55), following `KafkaRaftClient.handleDescribeQuorumRequest`: only the leader responds.
/// Offsets are Raft log indexes; each entry is a batch of records. The response lists no observers, because brokers
/// fetch from any controller and the leader does not track them.
pub(super) fn handle(
    handlers: &ControllerApis,
    context: &RequestContext,
    head: &RequestHead,
) -> Result<Bytes, ErrorCode> {
    let request: DescribeQuorumRequest = decode_body(head).map_err(invalid)?;
    if let Err(code) = context.authorize(AclOperation::Describe, Resource::Cluster) {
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
