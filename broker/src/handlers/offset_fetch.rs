//! OffsetFetch (9): returns the committed offsets of groups (several groups per request: KIP-709).
//!
//! A coordinator that has not learned of its successor has old offsets. A transactional application that resumed from
//! them would process its input twice, and nothing would fence it, because its producer epoch is current. A fetch with
//! `require_stable` therefore goes through the log (Ongaro's dissertation on Raft, section 6.4): it appends a record
//! that changes nothing, which only the true leader can commit. It is thus as available as an offset commit. Kafka
//! responds from memory, as gregor does without `require_stable`.
//!
//! Such a fetch can wait through a fault, so the response of a broker that cannot serve the group must keep each client
//! going. The other APIs keep Kafka's responses, after which the clients try again.
//!
//! - The Java client looks up the coordinator again only after `NOT_COORDINATOR`, but librdkafka's admin client crashes
//!   on that code. So the broker returns it only if another broker may be the coordinator ([`error_for_client`]).
//! - librdkafka's consumer looks up the coordinator after that code too, but never repeats the request, unless a
//!   partition has `UNSTABLE_OFFSET_COMMIT` (`rd_kafka_handle_OffsetFetch`). So each partition of a stable fetch has
//!   that code. The other clients that fetch stable offsets ignore the partitions of a group with an error.
//! - Sarama does not fetch stable offsets. It prefers the code of a partition to that of its group, and gives up after
//!   this one (`fetchInitialOffset`). So any other fetch gets no partitions, as from Kafka.

use super::{
    Services,
    context::{HandlerResult, RequestContext},
    coordination::{committed, shard_for},
    view::text,
};
use crate::group_coordinator::coordinator_of;
use collections::{SortedMap, SortedSet};
use groups::{
    ids::{MemberEpoch, MemberId},
    offsets::{GroupOffsets, PendingOffsets},
    record::{CommittedOffset, Record},
};
use metadata::image::Image;
use protocol::{
    coordinator::Effects,
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition},
    messages::{
        GroupId, OffsetFetchRequest, OffsetFetchResponse, StrBytes, TopicName,
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
        offset_fetch_response::{
            OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
            OffsetFetchResponseTopic, OffsetFetchResponseTopics,
        },
        topic_name,
    },
};
use runtime::{mutant, reachable};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// The first version with several groups per request.
const GROUPS_SINCE: i16 = 8;
/// The first version that identifies topics by id (KIP-848).
const TOPIC_IDS_SINCE: i16 = 10;
/// The first version with a group-level error code.
const GROUP_ERROR_SINCE: i16 = 2;
/// The offset of a partition whose group the broker cannot serve: librdkafka's `RD_KAFKA_OFFSET_STORED`. If its
/// assignment has changed during the request, it starts from the returned offset (`rd_kafka_assignment_apply_offsets`).
/// With this one it asks again, and with -1 it would apply `auto.offset.reset`.
const UNSERVED_OFFSET: i64 = -1_000;

/// The requested partitions by topic; `None` selects all partitions with a committed offset.
type PartitionFilter = Option<Vec<(TopicName, Vec<i32>)>>;

/// The committed offset or the error of each partition of a topic.
type FetchedPartitions = Vec<(i32, Result<Option<CommittedOffset>, ErrorCode>)>;

type FetchedOffsets = Vec<(TopicName, FetchedPartitions)>;

/// The shards to which one request has appended a no-op. Its later reads of them wait for that record too.
type ProbedShards = SortedSet<(TopicPartition, LeaderEpoch)>;

/// Responds once the state that it read is below the high watermark. A partition without a committed offset gets offset
/// -1 and no error. With `require_stable`, one for which an open transaction has a pending offset gets
/// `UNSTABLE_OFFSET_COMMIT`, and the client retries (KIP-447).
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: OffsetFetchRequest) -> HandlerResult {
    let services = services.clone();
    let context = context.clone();
    HandlerResult::Waiting(Box::pin(async move {
        let require_stable = request.require_stable;
        let probed = &mut ProbedShards::new();
        let response = || OffsetFetchResponse::default().with_throttle_time_ms(context.throttle_time_ms());
        if context.api_version >= GROUPS_SINCE {
            let mut groups = Vec::with_capacity(request.groups.len());
            for group in super::distinct(request.groups, |group| group.group_id.clone()) {
                groups.push(fetch_group(&services, &context, group, require_stable, probed).await);
            }
            return context.respond(&response().with_groups(groups));
        }
        let topics = request
            .topics
            .map(|topics| topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect::<Vec<_>>());
        let no_member = (None, MemberEpoch(-1));
        let (fetched, error) =
            match fetch(&services, &context, &request.group_id, &topics, no_member, require_stable, probed).await {
                Ok(fetched) => (fetched, ErrorCode::None),
                // Versions without a group-level error code return the error for each partition.
                Err(error) if context.api_version < GROUP_ERROR_SINCE => (with_error(&topics, error), ErrorCode::None),
                Err(error) if require_stable && is_unserved(error) => {
                    let unserved = topics.into_iter().flatten().map(|(name, indexes)| unserved_topic(name, &indexes));
                    return context.respond(&response().with_error_code(error.code()).with_topics(unserved.collect()));
                }
                Err(error) => (Vec::new(), error),
            };
        let topics = fetched.into_iter().map(|(name, partitions)| {
            let partitions = partitions.into_iter().map(|(index, fetched)| partition_result(index, fetched)).collect();
            OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions)
        });
        context.respond(&response().with_error_code(error.code()).with_topics(topics.collect()))
    }))
}

/// Returns whether an error means that this broker cannot serve the group now.
fn is_unavailable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress
    )
}

/// Returns whether [`error_for_client`] has reported that this broker cannot serve the group.
fn is_unserved(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress)
}

/// Returns the code for an error of the coordinator: the client must ask again here, or else look up the coordinator.
#[mutant("cut-off-coordinator-keeps-clients", may_be_fenced => false)]
#[mutant("unserved-fetch-is-always-redirected", may_be_fenced => true)]
fn error_for_client(services: &Services, group: &GroupId, error: ErrorCode) -> ErrorCode {
    if !is_unavailable(error) {
        return error;
    }
    let local = services.partitions.context().local;
    let coordinator = coordinator_of(&services.metadata.image(), group.as_str());
    let is_elsewhere = coordinator.is_some_and(|coordinator| coordinator != local);
    // A broker that is cut off does not learn of its successor (`GroupCoordinatorService.handleOffsetFetchException`).
    let may_be_fenced = !services.lifecycle.has_controller_within(services.server_config.session_timeout);
    if is_elsewhere || may_be_fenced { ErrorCode::NotCoordinator } else { ErrorCode::CoordinatorLoadInProgress }
}

/// Serves one group of a request that has several. Offsets and permissions refer to topic names, so one image translates
/// ids to names and back (`KafkaApis.fetchOffsetsForGroup`).
async fn fetch_group(
    services: &Services,
    context: &RequestContext,
    group: OffsetFetchRequestGroup,
    require_stable: bool,
    probed: &mut ProbedShards,
) -> OffsetFetchResponseGroup {
    let image = services.metadata.image();
    let has_ids = context.api_version >= TOPIC_IDS_SINCE;
    let mut unknown = Vec::new();
    let requested = group.topics.as_ref().map(|topics| {
        let mut named = Vec::new();
        for topic in topics {
            if !has_ids {
                named.push((topic.name.clone(), topic.partition_indexes.clone()));
            } else if let Some(found) = image.topic(TopicId(topic.topic_id)) {
                named.push((topic_name(&found.name), topic.partition_indexes.clone()));
            } else {
                let errors = topic.partition_indexes.iter().map(|index| (*index, Err(ErrorCode::UnknownTopicId)));
                unknown.push(topic_result(errors.collect()).with_topic_id(topic.topic_id));
            }
        }
        named
    });
    let member = (group.member_id.as_deref().map(MemberId::from), MemberEpoch(group.member_epoch));
    let fetched = fetch(services, context, &group.group_id, &requested, member, require_stable, probed).await;
    let topic = |(name, partitions): (TopicName, _)| {
        if has_ids {
            topic_result_by_id(&image, &name, partitions)
        } else {
            Some(topic_result(partitions).with_name(name))
        }
    };
    let result = OffsetFetchResponseGroup::default().with_group_id(group.group_id);
    match fetched {
        Ok(fetched) => result.with_topics(fetched.into_iter().filter_map(topic).chain(unknown).collect()),
        Err(error) if require_stable && is_unserved(error) => {
            let unserved = group.topics.into_iter().flatten().map(unserved_topic_of_group);
            result.with_error_code(error.code()).with_topics(unserved.collect())
        }
        Err(error) => result.with_error_code(error.code()),
    }
}

#[mutant("offset-fetch-is-not-retriable", error_for_client(services, group, error) => error)]
#[mutant("deposed-coordinator-serves-offsets", require_stable && !probed.contains(&shard_id) => false)]
async fn fetch(
    services: &Services,
    context: &RequestContext,
    group: &GroupId,
    requested: &PartitionFilter,
    (member, epoch): (Option<MemberId>, MemberEpoch),
    require_stable: bool,
    probed: &mut ProbedShards,
) -> Result<FetchedOffsets, ErrorCode> {
    let for_client = |error| error_for_client(services, group, error);
    let shard = shard_for(services, context, AclOperation::Describe, group.as_str()).map_err(for_client)?;
    let shard_id = (shard.context().tp, shard.context().leader_epoch);
    let probes = require_stable && !probed.contains(&shard_id);
    if probes {
        shard.wait_until_unfrozen().await;
    }
    let pending = shard.execute(|groups, _| {
        let checked = groups.check_fetch(group.as_str(), member.as_ref(), epoch);
        let mut fetched = checked.map(|()| collect_offsets(groups.offsets_of(group.as_str()), requested));
        if let Ok(fetched) = &mut fetched
            && require_stable
        {
            reject_unstable(fetched, groups.pending_offsets(), group.as_str(), requested.is_none());
        }
        (fetched, Effects { records: Vec::from_iter(probes.then(Record::no_op)), ..Effects::default() })
    });
    if probes && pending.is_ok() {
        probed.insert(shard_id);
    }
    let mut fetched = committed(services, pending).await.map_err(for_client)??;
    let Some(requested) = requested else {
        fetched.retain(|(name, _)| context.is_authorized(AclOperation::Describe, Resource::Topic(name.as_str())));
        return Ok(fetched);
    };
    for ((name, indexes), (_, partitions)) in requested.iter().zip(&mut fetched) {
        if let Err(error) = context.authorize(AclOperation::Describe, Resource::Topic(name.as_str())) {
            *partitions = indexes.iter().map(|index| (*index, Err(error))).collect();
        }
    }
    Ok(fetched)
}

fn collect_offsets(offsets: Option<&GroupOffsets>, requested: &PartitionFilter) -> FetchedOffsets {
    let empty = SortedMap::new();
    let topic_offsets = |name: &str| offsets.and_then(|topics| topics.get(name)).unwrap_or(&empty);
    match requested {
        Some(topics) => {
            let mut seen = SortedSet::new();
            let topic = |(name, partitions): &(TopicName, Vec<i32>)| {
                let committed = topic_offsets(name.as_str());
                let fetched = |index: &i32| (*index, Ok(committed.get(&PartitionIndex(*index)).cloned()));
                // Skip duplicates: each would copy the offset's metadata string again.
                let is_new = |index: &&i32| committed.is_empty() || seen.insert((name.clone(), **index));
                (name.clone(), partitions.iter().filter(is_new).map(fetched).collect())
            };
            topics.iter().map(topic).collect()
        }
        None => {
            let topics = offsets.into_iter().flatten();
            topics
                .map(|(name, committed)| {
                    let fetched = committed.iter().map(|(index, value)| (index.0, Ok(Some(value.clone()))));
                    (topic_name(name), fetched.collect())
                })
                .collect()
        }
    }
}

/// Replaces the result of each partition that has a pending offset. If the request is for all partitions, also adds
/// those whose first offset is pending. Kafka omits them, so that the group seems to have no offset there.
fn reject_unstable(fetched: &mut FetchedOffsets, pending: &PendingOffsets, group: &str, is_for_all: bool) {
    const UNSTABLE: Result<Option<CommittedOffset>, ErrorCode> = Err(ErrorCode::UnstableOffsetCommit);
    if is_for_all {
        let mut all: SortedMap<_, SortedMap<_, _>> =
            fetched.drain(..).map(|(name, partitions)| (name, partitions.into_iter().collect())).collect();
        for (topic, partition) in pending.partitions(group) {
            all.entry(topic_name(topic)).or_default().insert(partition.0, UNSTABLE);
        }
        fetched.extend(all.into_iter().map(|(name, partitions)| (name, partitions.into_iter().collect())));
        return;
    }
    for (name, partitions) in fetched {
        for (index, result) in partitions {
            if pending.contains(group, name.as_str(), PartitionIndex(*index)) {
                reachable!("offset fetch finds a pending offset");
                *result = UNSTABLE;
            }
        }
    }
}

fn with_error(requested: &PartitionFilter, error: ErrorCode) -> FetchedOffsets {
    let topic = |(name, partitions): &(TopicName, Vec<i32>)| {
        (name.clone(), partitions.iter().map(|index| (*index, Err(error))).collect())
    };
    requested.iter().flatten().map(topic).collect()
}

/// Returns the wire values of the offset, leader epoch, metadata and error code.
fn to_wire(fetched: Result<Option<CommittedOffset>, ErrorCode>) -> (i64, i32, StrBytes, i16) {
    let error = fetched.as_ref().err().map_or(ErrorCode::None, |error| *error);
    match fetched.ok().flatten() {
        Some(committed) => (
            committed.offset.0,
            committed.leader_epoch.unwrap_or(LeaderEpoch::UNKNOWN).0,
            text(&committed.metadata),
            error.code(),
        ),
        None => (Offset::UNKNOWN.0, LeaderEpoch::UNKNOWN.0, StrBytes::default(), error.code()),
    }
}

fn partition_result(index: i32, fetched: Result<Option<CommittedOffset>, ErrorCode>) -> OffsetFetchResponsePartition {
    let (offset, leader_epoch, metadata, error) = to_wire(fetched);
    OffsetFetchResponsePartition::default()
        .with_partition_index(index)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(leader_epoch)
        .with_metadata(Some(metadata))
        .with_error_code(error)
}

/// Returns `None` for a deleted topic, which has no id. An offset of another topic of the same name counts as none
/// (`OffsetMetadataManager.isOffsetInvalid`).
fn topic_result_by_id(
    image: &Image,
    name: &str,
    mut partitions: FetchedPartitions,
) -> Option<OffsetFetchResponseTopics> {
    let id = image.topic_by_name(name)?.id;
    for committed in partitions.iter_mut().filter_map(|(_, result)| result.as_mut().ok()) {
        committed.take_if(|committed| committed.topic_id.is_some_and(|stored| stored != id));
    }
    Some(topic_result(partitions).with_topic_id(id.0))
}

fn topic_result(partitions: FetchedPartitions) -> OffsetFetchResponseTopics {
    let partition = |(index, fetched)| {
        let (offset, leader_epoch, metadata, error) = to_wire(fetched);
        OffsetFetchResponsePartitions::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(leader_epoch)
            .with_metadata(Some(metadata))
            .with_error_code(error)
    };
    OffsetFetchResponseTopics::default().with_partitions(partitions.into_iter().map(partition).collect())
}

/// Returns the result for a topic of a group that the broker cannot serve, in version 7.
fn unserved_topic(name: TopicName, indexes: &[i32]) -> OffsetFetchResponseTopic {
    let partition = |index: &i32| {
        partition_result(*index, Err(ErrorCode::UnstableOffsetCommit)).with_committed_offset(UNSERVED_OFFSET)
    };
    OffsetFetchResponseTopic::default().with_name(name).with_partitions(indexes.iter().map(partition).collect())
}

/// Like [`unserved_topic`], for the versions with several groups. A version has either the name or the id.
#[mutant("unserved-fetch-has-no-offset", UNSERVED_OFFSET => Offset::UNKNOWN.0)]
fn unserved_topic_of_group(topic: OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
    let errors = topic.partition_indexes.iter().map(|index| (*index, Err(ErrorCode::UnstableOffsetCommit)));
    let mut result = topic_result(errors.collect());
    for partition in &mut result.partitions {
        partition.committed_offset = UNSERVED_OFFSET;
    }
    result.with_name(topic.name).with_topic_id(topic.topic_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use groups::offsets::OffsetStore;
    use protocol::ids::{ProducerId, WallMillis};

    fn offset_of(topic_id: Option<TopicId>) -> CommittedOffset {
        CommittedOffset {
            offset: Offset(7),
            leader_epoch: None,
            metadata: String::new(),
            committed_at: WallMillis(0),
            expires_at: None,
            topic_id,
        }
    }

    #[test]
    fn fetch_by_id_hides_offset_of_earlier_topic() {
        let [old, new] = [1, 2].map(|id| TopicId(uuid::Uuid::from_u128(id)));
        let mut image = Image::default();
        let created = metadata::record::Record::Topic { name: "t".into(), topic_id: new };
        metadata::delta::apply(&mut image, protocol::ids::MetadataOffset(0), &created);
        let stored = [Some(old), Some(new), None].map(|id| (0, Ok(Some(offset_of(id)))));
        let result = topic_result_by_id(&image, "t", stored.to_vec()).unwrap();
        assert!(result.partitions.iter().map(|partition| partition.committed_offset).eq([-1, 7, 7]));
        assert_eq!(topic_result_by_id(&image, "deleted", stored.to_vec()), None);
    }

    #[test]
    fn stable_fetch_rejects_only_partitions_with_pending_offset() {
        let value = offset_of(None);
        let mut store = OffsetStore::default();
        for partition in [0, 1] {
            store.apply(&"g".into(), &"t".into(), PartitionIndex(partition), Some(&value));
        }
        for partition in [1, 2] {
            let key = ("g".into(), "t".into(), PartitionIndex(partition));
            store.apply_transactional(ProducerId(1), key, value.clone());
        }
        let fetch = |requested: PartitionFilter| {
            let mut fetched = collect_offsets(store.for_group("g"), &requested);
            reject_unstable(&mut fetched, store.pending(), "g", requested.is_none());
            fetched.remove(0).1
        };
        let unstable = |index| (index, Err(ErrorCode::UnstableOffsetCommit));
        assert_eq!(fetch(None), [(0, Ok(Some(value.clone()))), unstable(1), unstable(2)]);
        assert_eq!(fetch(Some(vec![(topic_name("t"), vec![3, 2])])), [(3, Ok(None)), unstable(2)]);
    }
}
