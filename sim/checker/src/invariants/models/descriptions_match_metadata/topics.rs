//! Pure. The topics in Metadata and DescribeTopicPartitions responses (`KRaftMetadataCache.getPartitionMetadata` and
//! `getTopicMetadataForDescribeTopicResponse`).
//!
//! A replica is offline if its broker is fenced or its log directory has failed (KIP-858). Version 0 of Metadata leaves
//! out the replicas on fenced brokers instead, and then has the error `REPLICA_NOT_AVAILABLE`.

use super::{compare, is_alive, is_denial};
use crate::ledger::{Ledger, ServedRequest};
use collections::SortedSet;
use metadata::{
    config::broker_keys,
    image::{Image, PartitionImage, TopicImage},
};
use protocol::{
    acl::ResourceType,
    error_code::ErrorCode,
    ids::{BrokerId, DirectoryId, TopicId},
    messages::{
        DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, MetadataRequest, MetadataResponse,
        WireBrokerId,
        describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition as PagePartition,
        metadata_response::{MetadataResponsePartition, MetadataResponseTopic},
    },
    topic_name::{self, is_internal},
};

/// The first versions of Metadata with these fields.
const OFFLINE_REPLICAS_SINCE: i16 = 5;
const LEADER_EPOCH_SINCE: i16 = 7;
const TOPIC_ID_SINCE: i16 = 10;

fn wire_ids(ids: &[BrokerId]) -> Vec<WireBrokerId> {
    ids.iter().copied().map(Into::into).collect()
}

fn leader(image: &Image, state: &PartitionImage) -> BrokerId {
    state.leader.filter(|id| is_alive(image, *id)).unwrap_or(BrokerId::NONE)
}

fn offline_replicas(image: &Image, state: &PartitionImage) -> Vec<WireBrokerId> {
    let mut offline = Vec::new();
    for (&id, directory) in state.replicas.iter().zip(&state.directories) {
        let broker = image.broker(id).filter(|broker| !broker.fenced);
        if !broker.is_some_and(|broker| *directory == DirectoryId::ZERO || broker.directories.contains(directory)) {
            offline.push(id.into());
        }
    }
    offline
}

fn find_by_name<'a>(image: &'a Image, name: &str) -> Result<&'a TopicImage, ErrorCode> {
    topic_name::validate(name).map_err(|_| ErrorCode::InvalidTopicException)?;
    image.topic_by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// Returns the names in a list of all topics.
fn visible_topics<'a>(ledger: &Ledger, served: &ServedRequest, image: &'a Image) -> SortedSet<&'a str> {
    let names = image.topics().map(|topic| &*topic.name);
    names.filter(|name| ledger.access.may_describe(served, ResourceType::Topic, name)).collect()
}

pub(super) fn check_metadata(
    ledger: &Ledger,
    served: &ServedRequest,
    request: &MetadataRequest,
    response: &MetadataResponse,
) -> Result<(), String> {
    let image = ledger.metadata.published_by(served.node);
    let version = served.version();
    let names: SortedSet<&str> =
        response.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.as_str())).collect();
    let ids: SortedSet<_> = response.topics.iter().map(|topic| topic.topic_id).collect();

    // Version 0 has no null, and asks for all topics with an empty list.
    match request.topics.as_ref().filter(|topics| version > 0 || !topics.is_empty()) {
        Some(requested) if response.topics.len() > requested.len() => {
            return Err(format!("returned {} topics for {} requested ones", response.topics.len(), requested.len()));
        }
        Some(requested) => {
            for topic in requested {
                let is_answered = match &topic.name {
                    Some(name) if topic.topic_id.is_nil() => names.contains(name.as_str()),
                    _ => ids.contains(&topic.topic_id),
                };
                if !is_answered {
                    return Err(format!("returned nothing for {topic:?}"));
                }
            }
        }
        None => compare("the topics", &names, &visible_topics(ledger, served, image))?,
    }

    for topic in response.topics.iter().filter(|topic| !is_denial(topic.error_code)) {
        check_topic(image, version, topic).map_err(|what| format!("{what}, for {:?}", topic.name))?;
    }
    Ok(())
}

fn check_topic(image: &Image, version: i16, returned: &MetadataResponseTopic) -> Result<(), String> {
    let found = match &returned.name {
        Some(name) if returned.topic_id.is_nil() => find_by_name(image, name),
        _ => image.topic(TopicId(returned.topic_id)).ok_or(ErrorCode::UnknownTopicId),
    };
    compare("the error", &ErrorCode::from_wire(returned.error_code), &found.err().unwrap_or(ErrorCode::None))?;
    let Ok(topic) = found else { return Ok(()) };

    compare("the name", &returned.name.as_ref().map(|name| name.as_str()), &Some(&*topic.name))?;
    compare("is_internal", &returned.is_internal, &(version > 0 && is_internal(&topic.name)))?;
    if version >= TOPIC_ID_SINCE {
        compare("the topic id", &returned.topic_id, &topic.id.0)?;
    }

    let mut partitions = Vec::from_iter(&returned.partitions);
    partitions.sort_by_key(|partition| partition.partition_index);
    compare("a number of partitions", &partitions.len(), &topic.partition_count())?;
    for (partition, (index, state)) in partitions.into_iter().zip(topic.partitions()) {
        compare("the partition", partition, &metadata_partition(image, version, state).with_partition_index(index.0))?;
    }
    Ok(())
}

fn metadata_partition(image: &Image, version: i16, state: &PartitionImage) -> MetadataResponsePartition {
    let leader = leader(image, state);
    let mut expected = MetadataResponsePartition::default()
        .with_leader_id(leader.into())
        .with_replica_nodes(wire_ids(&state.replicas))
        .with_isr_nodes(wire_ids(&state.isr));
    if version == 0 {
        expected.replica_nodes.retain(|id| is_alive(image, (*id).into()));
        expected.isr_nodes.retain(|id| is_alive(image, (*id).into()));
    }
    if version >= OFFLINE_REPLICAS_SINCE {
        expected.offline_replicas = offline_replicas(image, state);
    }
    if version >= LEADER_EPOCH_SINCE {
        expected.leader_epoch = state.leader_epoch.0;
    }

    if leader == BrokerId::NONE {
        expected.error_code = ErrorCode::LeaderNotAvailable.code();
    } else if expected.replica_nodes.len() < state.replicas.len() {
        expected.error_code = ErrorCode::ReplicaNotAvailable.code();
    }
    expected
}

/// A topic in a DescribeTopicPartitions response.
#[derive(Debug, PartialEq)]
struct PageTopic<'a> {
    name: &'a str,
    id: Result<TopicId, ErrorCode>,
    partitions: Vec<PagePartition>,
}

/// A page has the partitions from the cursor on, in the order of topic names, up to the lower of two limits (KIP-966).
pub(super) fn check_page(
    ledger: &Ledger,
    served: &ServedRequest,
    request: &DescribeTopicPartitionsRequest,
    response: &DescribeTopicPartitionsResponse,
) -> Result<(), String> {
    let image = ledger.metadata.published_by(served.node);
    let mut names: SortedSet<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    if response.topics.iter().any(|topic| is_denial(topic.error_code)) {
        return Ok(());
    }
    if names.is_empty() {
        names = visible_topics(ledger, served, image);
    }
    let start = request.cursor.as_ref().map_or(("", 0), |cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    let own_limit = ledger.configs().broker_value(served.node, broker_keys::MAX_REQUEST_PARTITION_SIZE_LIMIT);
    let (expected, next) = page(image, &names, start, request.response_partition_limit.min(own_limit).max(1));

    let mut returned = Vec::new();
    for topic in &response.topics {
        let error = ErrorCode::from_wire(topic.error_code);
        returned.push(PageTopic {
            name: topic.name.as_ref().map_or("", |name| name.as_str()),
            id: if error.is_none() { Ok(TopicId(topic.topic_id)) } else { Err(error) },
            partitions: topic.partitions.clone(),
        });
    }
    compare("the page", &returned, &expected)?;
    let cursor = response.next_cursor.as_ref().map(|cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    compare("the cursor", &cursor, &next)
}

/// The topic and the partition with which a page starts.
type Cursor<'a> = (&'a str, i32);

fn page<'a>(
    image: &Image,
    names: &SortedSet<&'a str>,
    start: Cursor<'a>,
    mut room: i32,
) -> (Vec<PageTopic<'a>>, Option<Cursor<'a>>) {
    let mut topics = Vec::new();
    for &name in names.iter().filter(|name| **name >= start.0) {
        if room == 0 {
            return (topics, Some((name, 0)));
        }
        let found = find_by_name(image, name);
        let mut rest = found.into_iter().flat_map(TopicImage::partitions).filter(|(index, _)| (name, index.0) >= start);

        let mut partitions = Vec::new();
        for (index, state) in rest.by_ref().take(room as usize) {
            partitions.push(page_partition(image, state).with_partition_index(index.0));
            room -= 1;
        }
        topics.push(PageTopic { name, id: found.map(|topic| topic.id), partitions });
        if let Some((index, _)) = rest.next() {
            return (topics, Some((name, index.0)));
        }
    }
    (topics, None)
}

fn page_partition(image: &Image, state: &PartitionImage) -> PagePartition {
    PagePartition::default()
        .with_leader_id(leader(image, state).into())
        .with_leader_epoch(state.leader_epoch.0)
        .with_replica_nodes(wire_ids(&state.replicas))
        .with_isr_nodes(wire_ids(&state.isr))
        .with_eligible_leader_replicas(Some(wire_ids(&state.elr)))
        .with_last_known_elr(Some(wire_ids(&state.last_known_elr)))
        .with_offline_replicas(offline_replicas(image, state))
}
