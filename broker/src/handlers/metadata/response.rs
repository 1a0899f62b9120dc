//! Pure. Builds the Metadata response for each API version.
//!
//! The rules follow `KafkaApis.handleTopicMetadataRequest` and `KRaftMetadataCache.getTopicMetadata`. Called by the
//! `metadata` handler, which auto-creates the missing topics if that is allowed.

use crate::handlers::view::{
    CLUSTER_OPERATIONS, ClusterView, OPERATIONS_UNKNOWN, TOPIC_OPERATIONS, is_internal, text, wire_ids,
};
use metadata::image::{PartitionImage, TopicImage};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex, TopicId},
    messages::{
        MetadataRequest, MetadataResponse, WireBrokerId,
        metadata_request::MetadataRequestTopic,
        metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
        topic_name,
    },
    topic_name,
};

/// The first version that can request topics by id (KIP-516; versions 10 and 11 have the field but do not support it).
const TOPIC_IDS_SINCE: i16 = 12;

/// A Metadata response, with the topics that are candidates for auto-creation.
pub(super) struct MetadataResult {
    /// The response, built from the current metadata.
    pub response: MetadataResponse,
    /// The requested topics that have valid names but do not exist.
    pub missing: Vec<String>,
}

/// Builds the response to `request` in `version`.
pub(super) fn build(
    view: ClusterView<'_>,
    cluster_id: &str,
    request: &MetadataRequest,
    version: i16,
) -> MetadataResult {
    let mut missing = Vec::new();
    let mut response = MetadataResponse::default()
        .with_cluster_id(Some(text(cluster_id)))
        .with_controller_id(view.controller_id().into())
        .with_brokers(
            view.alive()
                .map(|(id, broker, endpoint)| {
                    MetadataResponseBroker::default()
                        .with_node_id(id.into())
                        .with_host(text(&endpoint.host))
                        .with_port(i32::from(endpoint.port))
                        .with_rack(broker.rack.as_deref().map(text))
                })
                .collect(),
        );
    if (8..=10).contains(&version) && request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = CLUSTER_OPERATIONS;
    }
    let operations = if request.include_topic_authorized_operations { TOPIC_OPERATIONS } else { OPERATIONS_UNKNOWN };
    let describe = |topic: &TopicImage| topic_metadata(view, topic, operations, version);
    response.topics = match &request.topics {
        None => view.image.topics_by_name().map(describe).collect(),
        // Version 0 has no null list, so an empty list means all topics.
        Some(topics) if topics.is_empty() && version == 0 => view.image.topics_by_name().map(describe).collect(),
        Some(topics) => topics
            .iter()
            .map(|requested| match find(view, requested, version) {
                TopicLookup::Topic(topic) => describe(topic),
                TopicLookup::Missing(name) => {
                    missing.push(name.to_owned());
                    topic_error(Some(name), TopicId::ZERO, ErrorCode::UnknownTopicOrPartition)
                }
                TopicLookup::Error(error) => {
                    topic_error(requested.name.as_ref().map(|name| name.as_str()), TopicId(requested.topic_id), error)
                }
            })
            .collect(),
    };
    MetadataResult { response, missing }
}

enum TopicLookup<'a> {
    Topic(&'a TopicImage),
    Missing(&'a str),
    Error(ErrorCode),
}

fn find<'a>(view: ClusterView<'a>, requested: &'a MetadataRequestTopic, version: i16) -> TopicLookup<'a> {
    let by_id = !requested.topic_id.is_nil();
    match &requested.name {
        _ if by_id && version < TOPIC_IDS_SINCE => TopicLookup::Error(ErrorCode::InvalidRequest),
        _ if by_id => match view.image.topic(TopicId(requested.topic_id)) {
            Some(topic) => TopicLookup::Topic(topic),
            None => TopicLookup::Error(ErrorCode::UnknownTopicId),
        },
        None => TopicLookup::Error(ErrorCode::InvalidRequest),
        Some(name) => match view.image.topic_by_name(name.as_str()) {
            Some(topic) => TopicLookup::Topic(topic),
            None if topic_name::validate(name.as_str()).is_err() => {
                TopicLookup::Error(ErrorCode::InvalidTopicException)
            }
            None => TopicLookup::Missing(name.as_str()),
        },
    }
}

fn topic_error(name: Option<&str>, topic_id: TopicId, error: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(error.code())
        .with_name(name.map(topic_name))
        .with_topic_id(topic_id.0)
        .with_is_internal(name.is_some_and(is_internal))
}

fn topic_metadata(view: ClusterView<'_>, topic: &TopicImage, operations: i32, version: i16) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_topic_id(topic.id.0)
        .with_is_internal(is_internal(&topic.name))
        .with_topic_authorized_operations(if version >= 8 { operations } else { OPERATIONS_UNKNOWN })
        .with_partitions(topic.partitions().map(|(index, state)| partition(view, index, state, version)).collect())
}

fn partition(
    view: ClusterView<'_>,
    index: PartitionIndex,
    state: &PartitionImage,
    version: i16,
) -> MetadataResponsePartition {
    // Version 0 omits unreachable replicas, and reports that with `REPLICA_NOT_AVAILABLE`.
    let reachable = |ids: &[BrokerId]| -> Vec<WireBrokerId> {
        match version {
            0 => ids.iter().filter(|id| view.is_alive(**id)).map(|id| (*id).into()).collect(),
            _ => wire_ids(ids),
        }
    };
    let (replicas, isr) = (reachable(&state.replicas), reachable(&state.isr));
    let leader = view.leader(state);
    let error = match leader {
        // Older clients do not support LISTENER_NOT_FOUND.
        None if version >= 6 && is_leader_listener_missing(view, state) => ErrorCode::ListenerNotFound,
        None => ErrorCode::LeaderNotAvailable,
        Some(_) if replicas.len() < state.replicas.len() || isr.len() < state.isr.len() => {
            ErrorCode::ReplicaNotAvailable
        }
        Some(_) => ErrorCode::None,
    };
    MetadataResponsePartition::default()
        .with_error_code(error.code())
        .with_partition_index(index.0)
        .with_leader_id(leader.unwrap_or(BrokerId::NONE).into())
        .with_leader_epoch(state.leader_epoch.0)
        .with_replica_nodes(replicas)
        .with_isr_nodes(isr)
        .with_offline_replicas(view.offline(state))
}

/// Returns whether the leader is registered but has no endpoint for this listener.
fn is_leader_listener_missing(view: ClusterView<'_>, state: &PartitionImage) -> bool {
    let leader = state.leader.and_then(|leader| view.image.broker(leader));
    leader.is_some_and(|leader| leader.listener(view.listener).is_none())
}

#[cfg(test)]
mod tests;
