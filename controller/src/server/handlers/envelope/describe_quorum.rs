//! DescribeQuorum (55): the voters and observers, and how much of the log each has.

use super::{ControllerApis, QuorumRequest};
use crate::raft::{MemberState, QuorumState};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, MonotonicMillis},
    messages::{
        DescribeQuorumRequest, DescribeQuorumResponse, StrBytes, TopicName,
        describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData},
        topic_name,
    },
};
use runtime::{mutant, time};
use socket_server::{
    authorizer::{AclOperation, Resource},
    context::RequestContext,
};
use std::time::Duration;

/// The topic-partition that represents the metadata log (`Topic.CLUSTER_METADATA_TOPIC_PARTITION`).
const METADATA_LOG: (&str, i32) = ("__cluster_metadata", 0);
/// The first DescribeQuorum version that returns the voters' endpoints (KIP-853).
const NODES_SINCE: i16 = 2;

impl QuorumRequest for DescribeQuorumRequest {
    async fn handle(&self, apis: &ControllerApis, context: &RequestContext) -> Result<Self::Response, ErrorCode> {
        describe(apis, context, self)
    }

    fn error_response(code: ErrorCode) -> DescribeQuorumResponse {
        DescribeQuorumResponse::default().with_error_code(code.code())
    }
}

/// Follows `KafkaRaftClient.handleDescribeQuorumRequest`: only the leader responds. Offsets are Raft log indexes; each
/// entry is a batch of records. The observers are the controllers that do not vote, and the brokers.
fn describe(
    handlers: &ControllerApis,
    context: &RequestContext,
    request: &DescribeQuorumRequest,
) -> Result<DescribeQuorumResponse, ErrorCode> {
    if let Err(code) = context.authorize(AclOperation::Describe, Resource::Cluster) {
        return Ok(DescribeQuorumRequest::error_response(code));
    }
    let requested: Vec<(TopicName, i32)> = request
        .topics
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|partition| (topic.topic_name.clone(), partition.partition_index))
        })
        .collect();
    if !matches!(&requested[..], [(topic, partition)] if (topic.as_str(), *partition) == METADATA_LOG) {
        return Ok(unknown_partitions(&requested));
    }
    let quorum = handlers.raft.describe().ok_or(ErrorCode::NotController)?;
    let now = time::wall_now();
    let last_index = quorum.members.get(&handlers.quorum.node_id).map_or(0, |own| own.log_end);
    let has_nodes = context.api_version >= NODES_SINCE;
    let replica = |(id, state): (&BrokerId, &MemberState)| {
        let last_fetch = state.since_contact.map_or(-1, |ago| now.saturating_sub(millis(ago)));
        ReplicaState::default()
            .with_replica_id((*id).into())
            .with_replica_directory_id(state.member.directory_id.filter(|_| has_nodes).unwrap_or_default().0)
            .with_log_end_offset(state.log_end)
            .with_last_fetch_timestamp(last_fetch)
            .with_last_caught_up_timestamp(if state.log_end >= last_index { last_fetch } else { -1 })
    };
    // Kafka's tools look for the leader among the voters, where it is missing between its removal and its handover.
    let (voters, observers): (Vec<_>, Vec<_>) =
        quorum.members.iter().partition(|(id, state)| state.member.is_voter || **id == handlers.quorum.node_id);
    let observers = observers.into_iter().map(replica).chain(brokers(handlers, &quorum, has_nodes));
    let partition = PartitionData::default()
        .with_partition_index(METADATA_LOG.1)
        .with_error_message(Some(StrBytes::default()))
        .with_leader_id(handlers.quorum.node_id.into())
        .with_leader_epoch(i32::try_from(quorum.term).unwrap_or(i32::MAX))
        .with_high_watermark(quorum.committed_end)
        .with_current_voters(voters.into_iter().map(replica).collect())
        .with_observers(observers.collect());
    let topic = TopicData::default().with_topic_name(topic_name(METADATA_LOG.0)).with_partitions(vec![partition]);
    let nodes = if has_nodes { nodes(&handlers.listener, &quorum.members) } else { Vec::new() };
    let response = DescribeQuorumResponse::default().with_error_message(Some(StrBytes::default()));
    Ok(response.with_topics(vec![topic]).with_nodes(nodes))
}

/// Returns the registered brokers that have recently fetched from this controller. A node that is also a controller is listed
/// only as that. A broker keeps no metadata log, so its first log directory stands for it, as it does by default in Kafka.
#[mutant("quorum-lists-combined-node-twice", quorum.members.contains_key(&id) => false)]
fn brokers(handlers: &ControllerApis, quorum: &QuorumState, has_directories: bool) -> Vec<ReplicaState> {
    let applied = handlers.raft.applied();
    let image = applied.image();
    let now = crate::server::decisions::now();
    let wall_now = time::wall_now();
    let wall_time = |at: MonotonicMillis| wall_now.saturating_sub_unsigned(now.0.saturating_sub(at.0));

    let fetches = handlers.broker_fetches.lock().recent(now);
    let mut observers = Vec::new();
    for (id, fetch) in fetches {
        let Some(broker) = image.broker(id) else { continue };
        if quorum.members.contains_key(&id) {
            continue;
        }
        let directory = broker.directories.first().copied().filter(|_| has_directories);
        let lag = applied.batches_from(fetch.from).and_then(|batches| i64::try_from(batches).ok());
        observers.push(
            ReplicaState::default()
                .with_replica_id(id.into())
                .with_replica_directory_id(directory.unwrap_or_default().0)
                .with_log_end_offset(lag.map_or(0, |lag| (quorum.committed_end - lag).max(0)))
                .with_last_fetch_timestamp(wall_time(fetch.at))
                .with_last_caught_up_timestamp(fetch.caught_up_at.map_or(-1, wall_time)),
        );
    }
    observers
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// Returns the endpoints of the voters and the observers.
fn nodes(listener: &str, members: &SortedMap<BrokerId, MemberState>) -> Vec<Node> {
    let node = |(id, state): (&BrokerId, &MemberState)| {
        let (host, port) = state.member.address.rsplit_once(':')?;
        let listener = Listener::default()
            .with_name(StrBytes::from_string(listener.to_owned()))
            .with_host(StrBytes::from_string(host.trim_matches(['[', ']']).to_owned()))
            .with_port(port.parse().ok()?);
        Some(Node::default().with_node_id((*id).into()).with_listeners(vec![listener]))
    };
    members.iter().filter_map(node).collect()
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
