//! Pure. Builds the Metadata response for each API version.
//!
//! The rules follow `KafkaApis.handleTopicMetadataRequest` and `KRaftMetadataCache.getTopicMetadata`. Called by the
//! `metadata` handler, which auto-creates the missing topics.

use crate::handlers::distinct;
use crate::handlers::{
    context::RequestContext,
    locate::TopicRef,
    view::{ClusterView, text, wire_ids},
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
    topic_name::is_internal,
};
use runtime::mutant;
use socket_server::authorizer::{AclOperation, Resource};

/// The first version that can request topics by id (KIP-516; versions 10 and 11 have the field but do not support it).
const TOPIC_IDS_SINCE: i16 = 12;

/// A Metadata response, with the topics to create automatically.
pub(super) struct MetadataResult {
    /// The response, built from the current metadata.
    pub response: MetadataResponse,
    /// The requested topics that do not exist, and that the broker and the principal may create.
    pub missing: Vec<String>,
}

/// Builds the response to `request`. A request for all topics omits those that the principal may not describe.
#[mutant(
    "metadata-lists-hidden-topics",
    context.is_authorized(AclOperation::Describe, Resource::Topic(&topic.name)) => true
)]
pub(super) fn build(
    context: &RequestContext,
    view: ClusterView<'_>,
    cluster_id: &str,
    request: &MetadataRequest,
    auto_create: bool,
) -> MetadataResult {
    let version = context.api_version;
    let mut missing = Vec::new();
    let mut response = MetadataResponse::default()
        .with_cluster_id(Some(text(cluster_id)))
        .with_controller_id(view.controller_id().into())
        .with_brokers(brokers(view));
    let is_requested = (8..=10).contains(&version) && request.include_cluster_authorized_operations;
    response.cluster_authorized_operations = context.authorized_operations(is_requested, Resource::Cluster);
    let operations = |name: &str| {
        context
            .authorized_operations(version >= 8 && request.include_topic_authorized_operations, Resource::Topic(name))
    };
    let describe = |topic: &TopicImage| {
        topic_metadata(view, topic, version).with_topic_authorized_operations(operations(&topic.name))
    };
    let describe_requested = |requested: &MetadataRequestTopic| {
        let name = requested.name.as_ref().map(|name| name.as_str());
        let error = match (find(context, view, requested), name) {
            (Ok(topic), _) => return describe(topic),
            (Err(ErrorCode::UnknownTopicOrPartition), Some(name)) if topic_name::validate(name).is_err() => {
                ErrorCode::InvalidTopicException
            }
            (Err(unknown @ ErrorCode::UnknownTopicOrPartition), Some(name)) if auto_create => {
                context.authorize_creation(name).inspect(|()| missing.push(name.to_owned())).err().unwrap_or(unknown)
            }
            (Err(error), _) => error,
        };
        // The name is nullable only where topics can be requested by id.
        let failed =
            topic_error(name.or((version < TOPIC_IDS_SINCE).then_some("")), TopicId(requested.topic_id), error);
        match (name, error) {
            (Some(name), ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException) => {
                failed.with_topic_authorized_operations(operations(name))
            }
            _ => failed,
        }
    };
    response.topics = match &request.topics {
        // Version 0 has no null list, so an empty list means all topics.
        Some(topics) if !topics.is_empty() || version > 0 => {
            // The name of a topic that is requested by id is ignored, so it must not make a duplicate distinct.
            let topics = distinct(topics.iter().collect(), |topic| {
                (topic.name.clone().filter(|_| topic.topic_id.is_nil() || version < TOPIC_IDS_SINCE), topic.topic_id)
            });
            topics.into_iter().map(describe_requested).collect()
        }
        _ => {
            let is_visible =
                |topic: &&TopicImage| context.is_authorized(AclOperation::Describe, Resource::Topic(&topic.name));
            view.image.topics_by_name().filter(is_visible).map(describe).collect()
        }
    };
    MetadataResult { response, missing }
}

fn brokers(view: ClusterView<'_>) -> Vec<MetadataResponseBroker> {
    let brokers = view.alive().map(|(id, broker, endpoint)| {
        MetadataResponseBroker::default()
            .with_node_id(id.into())
            .with_host(text(&endpoint.host))
            .with_port(i32::from(endpoint.port))
            .with_rack(broker.rack.as_deref().map(text))
    });
    brokers.collect()
}

fn find<'a>(
    context: &RequestContext,
    view: ClusterView<'a>,
    requested: &MetadataRequestTopic,
) -> Result<&'a TopicImage, ErrorCode> {
    let topic = match (requested.topic_id.is_nil(), &requested.name) {
        (true, Some(name)) => TopicRef::Name(name.as_str()),
        (false, _) if context.api_version >= TOPIC_IDS_SINCE => TopicRef::Id(TopicId(requested.topic_id)),
        _ => return Err(ErrorCode::InvalidRequest),
    };
    topic.find_authorized(context, AclOperation::Describe, view.image)
}

fn topic_error(name: Option<&str>, topic_id: TopicId, error: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(error.code())
        .with_name(name.map(topic_name))
        .with_topic_id(topic_id.0)
        .with_is_internal(name.is_some_and(is_internal))
}

fn topic_metadata(view: ClusterView<'_>, topic: &TopicImage, version: i16) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_topic_id(topic.id.0)
        .with_is_internal(is_internal(&topic.name))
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
    let replicas = reachable(&state.replicas);
    let isr = reachable(&state.isr);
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
