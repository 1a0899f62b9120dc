//! Resolves a topic and partition of a request to the local replica, or to the error code for a missing one.

use super::{Services, context::RequestContext, view::ClusterView};
use crate::partition::Partition;
use collections::SortedSet;
use metadata::image::{Image, TopicImage};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId, TopicPartition},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// A topic name or topic id from a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum TopicRef<'a> {
    /// The topic name, in older versions.
    Name(&'a str),
    /// The topic id (KIP-516).
    Id(TopicId),
}

impl<'a> TopicRef<'a> {
    /// Returns the one of a request's two fields that its version has.
    pub(super) fn new(has_ids: bool, name: &'a str, id: uuid::Uuid) -> Self {
        if has_ids { Self::Id(TopicId(id)) } else { Self::Name(name) }
    }

    /// Looks up the topic in the metadata.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` for an unknown name, and `UNKNOWN_TOPIC_ID` for an unknown id.
    pub(super) fn find(self, image: &Image) -> Result<&TopicImage, ErrorCode> {
        match self {
            Self::Name(name) => image.topic_by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition),
            Self::Id(id) => image.topic(id).ok_or(ErrorCode::UnknownTopicId),
        }
    }

    /// Like [`Self::find`], for a principal that needs `operation` on the topic. A name is authorized before the
    /// lookup. An id is resolved first, as in Kafka, because permissions refer to names.
    ///
    /// # Errors
    /// `TOPIC_AUTHORIZATION_FAILED`, and those of [`Self::find`].
    pub(super) fn find_authorized<'i>(
        self,
        context: &RequestContext,
        operation: AclOperation,
        image: &'i Image,
    ) -> Result<&'i TopicImage, ErrorCode> {
        let authorize = |name: &str| context.authorize(operation, Resource::Topic(name));
        match self {
            Self::Name(name) => authorize(name).and_then(|()| self.find(image)),
            Self::Id(_) => self.find(image).and_then(|topic| authorize(&topic.name).map(|()| topic)),
        }
    }
}

/// Returns the id of a topic that has this partition.
///
/// # Errors
/// `UNKNOWN_TOPIC_OR_PARTITION` if it does not.
pub(super) fn topic_id(topic: &TopicImage, partition: PartitionIndex) -> Result<TopicId, ErrorCode> {
    topic.partition(partition).map(|_| topic.id).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Returns this broker's replica of a partition.
///
/// # Errors
/// `NOT_LEADER_OR_FOLLOWER` if the partition exists but has no local replica (yet), so that the client refreshes its
/// metadata; `UNKNOWN_TOPIC_OR_PARTITION` if it does not exist (`ReplicaManager.getPartitionOrError`);
/// `KAFKA_STORAGE_ERROR` while its disk is stalled.
pub(super) fn replica(
    services: &Services,
    topic: &TopicImage,
    partition: PartitionIndex,
) -> Result<Arc<Partition>, ErrorCode> {
    let replica = replica_even_if_stalled(services, topic, partition)?;
    if replica.is_stalled() { Err(ErrorCode::KafkaStorageError) } else { Ok(replica) }
}

/// Like [`replica`], for a request that waits for a stalled disk without blocking.
pub(super) fn replica_even_if_stalled(
    services: &Services,
    topic: &TopicImage,
    partition: PartitionIndex,
) -> Result<Arc<Partition>, ErrorCode> {
    let tp = TopicPartition { topic_id: topic.id, partition };
    match services.partitions.get(tp) {
        Some(replica) => Ok(replica),
        None if topic.partition(partition).is_some() => Err(ErrorCode::NotLeaderOrFollower),
        None => Err(ErrorCode::UnknownTopicOrPartition),
    }
}

/// Returns the error of a request that waited on a replica. A replica that was deleted or moved away meanwhile reports
/// that it is offline, although no disk has failed (`DelayedFetch.tryComplete`, `DelayedDeleteRecords.tryComplete`).
pub(super) fn error_after_wait(services: &Services, tp: TopicPartition, error: ErrorCode) -> ErrorCode {
    if error != ErrorCode::KafkaStorageError {
        return error;
    }
    match services.metadata.image().partition(tp) {
        None => ErrorCode::UnknownTopicOrPartition,
        Some(state) if !state.replicas.contains(&services.config.node_id) => ErrorCode::NotLeaderOrFollower,
        Some(_) => error,
    }
}

/// Collects the current leaders and their endpoints for a response to a client with stale metadata (KIP-951).
pub(super) struct CurrentLeaders<'a> {
    view: ClusterView<'a>,
    hinted: SortedSet<BrokerId>,
}

impl<'a> CurrentLeaders<'a> {
    /// Creates an empty collection for one response.
    pub(super) fn new(view: ClusterView<'a>) -> Self {
        Self { view, hinted: SortedSet::new() }
    }

    /// Returns the leader hint for a leadership error, if clients can reach the leader. This broker names itself only
    /// to a client with an old leader epoch, which then needs no Metadata request.
    pub(super) fn hint_for(&mut self, error: ErrorCode, tp: TopicPartition) -> Option<(BrokerId, LeaderEpoch)> {
        if !matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
            return None;
        }
        let state = self.view.image.partition(tp)?;
        let is_useful = |leader: &BrokerId| *leader != self.view.node_id || error == ErrorCode::FencedLeaderEpoch;
        let leader = self.view.leader(state).filter(is_useful)?;
        self.hinted.insert(leader);
        Some((leader, state.leader_epoch))
    }

    /// Returns the id, host, port and rack of each leader that a hint referred to.
    pub(super) fn endpoints(&self) -> impl Iterator<Item = (BrokerId, &'a str, u16, Option<&'a str>)> {
        let view = self.view;
        view.alive()
            .filter(|(id, ..)| self.hinted.contains(id))
            .map(|(id, broker, endpoint)| (id, endpoint.host.as_str(), endpoint.port, broker.rack.as_deref()))
    }
}
