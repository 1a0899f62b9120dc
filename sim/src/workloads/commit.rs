//! A client that keeps offsets in a group without joining it, as tools and consumers with manual assignment do. It
//! commits in a random version of OffsetCommit, with a retention time where the version has one, and fetches the offset
//! before it commits again. It keeps the topic's id until a request fails, so it also uses that of a deleted topic.

use super::{
    ClientSpec,
    inspect::{TIMEOUT, call, keep_pace},
};
use client::{
    Connection,
    cluster::{Cluster, ConnectionPurpose},
};
use protocol::{
    api,
    ids::{BrokerId, TopicId},
    messages::{
        FindCoordinatorRequest, GroupId, MetadataRequest, OffsetCommitRequest, OffsetFetchRequest, StrBytes,
        metadata_request::MetadataRequestTopic,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics},
        topic_name,
    },
};
use runtime::rand;
use std::time::Duration;

/// The last versions of FindCoordinator and OffsetFetch that name a single group.
const FIND_COORDINATOR: i16 = 3;
const OFFSET_FETCH: i16 = 7;
/// The first version of Metadata and of OffsetFetch that has topic ids.
const TOPIC_IDS: i16 = 10;
/// The last version of OffsetCommit that has a retention time.
const RETENTION_VERSION_MAX: i16 = 4;
const RETENTION: Duration = Duration::from_secs(86_400);
/// The client commits up to this many times between two fetches.
const COMMITS_MAX: u64 = 8;

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec, number: u32) {
    let topic = &spec.topic.name;
    let group = GroupId(StrBytes::from_string(format!("committers-of-{topic}")));
    let mut coordinator = None;
    let mut commits_left = 0;
    for operation in 0.. {
        if !keep_pace(spec).await {
            return;
        }
        let Some((connection, topic_id)) = &coordinator else {
            coordinator = connect(&cluster, &group, topic).await;
            commits_left = 0;
            continue;
        };
        let has_succeeded = if commits_left == 0 {
            commits_left = 1 + rand::range(0..COMMITS_MAX);
            match rand::range(0..2) {
                0 => fetch(connection, &group, topic).await,
                _ => fetch_by_id(connection, &group, *topic_id).await,
            }
        } else {
            commits_left -= 1;
            commit(connection, &group, (topic, *topic_id), format!("{number}-{operation}")).await
        };
        coordinator = coordinator.filter(|_| has_succeeded);
    }
}

/// Returns a connection to the coordinator, and the topic's id, which is zero if the topic does not exist.
async fn connect(cluster: &Cluster, group: &GroupId, topic: &str) -> Option<(Connection, TopicId)> {
    let coordinator = find_coordinator(cluster, &group.0, false).await?;
    let connection = cluster.connection(coordinator, ConnectionPurpose::Group, TIMEOUT).await.ok()?;
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    let topic_id = call(&connection, TOPIC_IDS, &request).await?.topics.first()?.topic_id;
    Some((connection, TopicId(topic_id)))
}

/// Returns the coordinator of a group or of a transactional id.
pub(super) async fn find_coordinator(cluster: &Cluster, key: &StrBytes, is_transactional: bool) -> Option<BrokerId> {
    let request = FindCoordinatorRequest::default().with_key(key.clone()).with_key_type(is_transactional.into());
    let any = cluster.any_connection(TIMEOUT).await.ok()?;
    let found = call(&any, FIND_COORDINATOR, &request).await.filter(|found| found.error_code == 0)?;
    if !cluster.view().brokers().contains_key(&found.node_id.into()) {
        cluster.refresh().await.ok()?;
    }
    Some(found.node_id.into())
}

/// Commits offset 0 of the topic's first partition. The metadata identifies the commit, which is never retried.
async fn commit(coordinator: &Connection, group: &GroupId, (topic, id): (&str, TopicId), metadata: String) -> bool {
    let versions = api::find(api::OFFSET_COMMIT).expect("the API is in the table");
    let version = rand::range(versions.min as u64..versions.max as u64 + 1) as i16;
    let offset = OffsetCommitRequestPartition::default().with_committed_metadata(Some(StrBytes::from_string(metadata)));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_topic_id(id.0)
        .with_partitions(vec![offset]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group.clone())
        .with_retention_time_ms(if version <= RETENTION_VERSION_MAX { RETENTION.as_millis() as i64 } else { -1 })
        .with_topics(vec![topic]);
    let response = call(coordinator, version, &request).await;
    response.is_some_and(|it| it.topics.iter().flat_map(|topic| &topic.partitions).all(|it| it.error_code == 0))
}

async fn fetch(coordinator: &Connection, group: &GroupId, topic: &str) -> bool {
    let topic = OffsetFetchRequestTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default().with_group_id(group.clone()).with_topics(Some(vec![topic]));
    call(coordinator, OFFSET_FETCH, &request).await.is_some_and(|response| response.error_code == 0)
}

async fn fetch_by_id(coordinator: &Connection, group: &GroupId, id: TopicId) -> bool {
    let topic = OffsetFetchRequestTopics::default().with_topic_id(id.0).with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default().with_group_id(group.clone()).with_topics(Some(vec![topic]));
    let response = call(coordinator, TOPIC_IDS, &OffsetFetchRequest::default().with_groups(vec![group])).await;
    response.is_some_and(|response| response.groups.iter().all(|group| group.error_code == 0))
}
