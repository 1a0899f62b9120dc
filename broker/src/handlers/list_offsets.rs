//! ListOffsets (2): returns the earliest offset, the latest offset, the offset with the largest timestamp, or the first
//! offset at or after a timestamp.

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    locate::{self, TopicRef},
    new_partitions::{self, LeaderRequest},
};
use crate::partition::{
    position::IsolationLevel,
    replica::offset_lookup::{ListedOffset, LookupOrigin, OffsetSpec, REMOTE_WAIT_MAX},
};
use collections::SortedMap;
use futures_util::future::join_all;
use metadata::config::tiering::TopicFolder;
use metadata::image::TopicImage;
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, PartitionIndex, WallMillis},
    messages::{
        ListOffsetsRequest, ListOffsetsResponse,
        list_offsets_request::ListOffsetsPartition,
        list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
    },
};
use runtime::time::{self, Instant};
use socket_server::authorizer::AclOperation;
use std::sync::Arc;

/// The first version that returns the leader epoch of the offset.
const LEADER_EPOCH_SINCE: i16 = 4;
/// The `replica_id` of a tool that compares replicas (`ListOffsetsRequest.DEBUGGING_REPLICA_ID`).
const DEBUGGING_REPLICA_ID: i32 = -2;
/// The wire value for an unknown timestamp.
const NO_TIMESTAMP: i64 = -1;
/// The number of partitions that a request for tiered topics searches at a time. Each mostly waits for the object store.
const TIERED_LOOKUPS_MAX: usize = 64;

/// Waits only for a lookup by timestamp, for the leader of a new partition, or for the object store.
///
/// A duplicate partition gets one `INVALID_REQUEST`. Only a follower on the inter-broker listener and a debugging
/// tool see offsets above the high watermark.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: ListOffsetsRequest) -> HandlerResult {
    new_partitions::when_ready(services, context, request, |services, context, request| {
        HandlerResult::done_or_running(respond(services.clone(), context.clone(), request))
    })
}

impl LeaderRequest for ListOffsetsRequest {
    const WAITS_FOR_METADATA: bool = true;
    const OPERATION: AclOperation = AclOperation::Describe;

    fn partitions(&self, _version: i16) -> impl Iterator<Item = (TopicRef<'_>, PartitionIndex)> {
        self.topics.iter().flat_map(|topic| {
            let topic_ref = TopicRef::Name(topic.name.as_str());
            topic.partitions.iter().map(move |requested| (topic_ref, PartitionIndex(requested.partition_index)))
        })
    }

    fn timeout_ms(&self) -> i32 {
        // A follower's other partitions must not wait.
        if self.replica_id.0 >= 0 { 0 } else { i32::MAX }
    }
}

async fn respond(services: Arc<Services>, context: RequestContext, request: ListOffsetsRequest) -> ResponseAction {
    let image = services.metadata.image();
    let follower = context.is_from_broker() && request.replica_id.0 >= 0;
    let requester = match request.isolation_level {
        _ if follower => LookupOrigin::Replica,
        _ if request.replica_id.0 == DEBUGGING_REPLICA_ID => LookupOrigin::Debugger,
        1 => LookupOrigin::Client(IsolationLevel::ReadCommitted),
        _ => LookupOrigin::Client(IsolationLevel::ReadUncommitted),
    };
    let counts = count_occurrences(&request);
    let mut response = ListOffsetsResponse::default();
    let mut wanted = Vec::new();
    let mut concurrency = 1;
    for (position, topic) in request.topics.iter().enumerate() {
        let name = TopicRef::Name(topic.name.as_str());
        let authorized = if context.is_from_broker() {
            name.find(&image)
        } else {
            name.find_authorized(&context, AclOperation::Describe, &image)
        };
        if authorized.is_ok_and(|topic| TopicFolder::of(&image, topic).is_some()) {
            concurrency = TIERED_LOOKUPS_MAX;
        }
        for partition in super::distinct(topic.partitions.iter().collect(), |partition| partition.partition_index) {
            let is_duplicate = counts[&(topic.name.as_str(), partition.partition_index)] > 1;
            wanted.push((position, partition, if is_duplicate { None } else { Some(authorized) }));
        }
        response.topics.push(ListOffsetsTopicResponse::default().with_name(topic.name.clone()));
    }

    let mut deadline = time::now() + REMOTE_WAIT_MAX;
    for chunk in wanted.chunks(concurrency) {
        let mut lookups = Vec::new();
        for &(_, partition, topic) in chunk {
            lookups.push(lookup(&services, topic, partition, requester, context.api_version, deadline));
        }
        let results = join_all(lookups).await;
        // Only a store that has responded gets more time.
        if time::now() < deadline && !results.contains(&Err(ErrorCode::KafkaStorageError)) {
            deadline = time::now() + REMOTE_WAIT_MAX;
        }
        for (&(position, partition, _), found) in chunk.iter().zip(results) {
            response.topics[position].partitions.push(partition_result(partition, found, context.api_version));
        }
    }
    context.respond(&response.with_throttle_time_ms(context.throttle_time_ms()))
}

fn count_occurrences(request: &ListOffsetsRequest) -> SortedMap<(&str, i32), usize> {
    let mut counts = SortedMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            *counts.entry((topic.name.as_str(), partition.partition_index)).or_default() += 1;
        }
    }
    counts
}

/// Returns `None` for a special timestamp that this version does not have (`ListOffsetsRequest.java`).
fn parse_query(timestamp: i64, version: i16) -> Option<OffsetSpec> {
    match timestamp {
        0.. => Some(OffsetSpec::AtTimestamp(WallMillis(timestamp))),
        -1 => Some(OffsetSpec::Latest),
        -2 => Some(OffsetSpec::Earliest),
        -3 if version >= 7 => Some(OffsetSpec::MaxTimestamp),
        -4 if version >= 8 => Some(OffsetSpec::EarliestLocal),
        -5 if version >= 9 => Some(OffsetSpec::LatestTiered),
        -6 if version >= 11 => Some(OffsetSpec::EarliestPendingUpload),
        _ => None,
    }
}

/// `topic` is `None` for a partition that the request names twice.
async fn lookup(
    services: &Services,
    topic: Option<Result<&TopicImage, ErrorCode>>,
    requested: &ListOffsetsPartition,
    requester: LookupOrigin,
    version: i16,
    deadline: Instant,
) -> Result<Option<ListedOffset>, ErrorCode> {
    let topic = topic.ok_or(ErrorCode::InvalidRequest)?;
    let query = parse_query(requested.timestamp, version);
    if query.is_none() && topic.err() != Some(ErrorCode::TopicAuthorizationFailed) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let replica = locate::replica(services, topic?, PartitionIndex(requested.partition_index))?;
    let current_leader_epoch =
        (requested.current_leader_epoch >= 0).then_some(LeaderEpoch(requested.current_leader_epoch));
    let spec = query.ok_or(ErrorCode::UnsupportedVersion)?;
    replica.list_offset_until(current_leader_epoch, spec, requester, deadline).await.map_err(|error| error.error_code())
}

fn partition_result(
    requested: &ListOffsetsPartition,
    found: Result<Option<ListedOffset>, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default()
        .with_partition_index(requested.partition_index)
        .with_offset(Offset::UNKNOWN.0)
        .with_timestamp(NO_TIMESTAMP)
        .with_leader_epoch(LeaderEpoch::UNKNOWN.0);
    match found {
        Ok(Some(found)) => {
            let leader_epoch = found.leader_epoch.filter(|_| version >= LEADER_EPOCH_SINCE);
            response
                .with_offset(found.offset.0)
                .with_timestamp(found.timestamp.map_or(NO_TIMESTAMP, |timestamp| timestamp.0))
                .with_leader_epoch(leader_epoch.unwrap_or(LeaderEpoch::UNKNOWN).0)
        }
        Ok(None) => response,
        // Clients before version 5 do not support OFFSET_NOT_AVAILABLE (KIP-207).
        Err(ErrorCode::OffsetNotAvailable) if version < 5 => {
            response.with_error_code(ErrorCode::LeaderNotAvailable.code())
        }
        Err(error) => response.with_error_code(error.code()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_are_supported_from_version_that_introduced_them() {
        assert_eq!(parse_query(-1, 1), Some(OffsetSpec::Latest));
        assert_eq!(parse_query(-2, 1), Some(OffsetSpec::Earliest));
        assert_eq!((parse_query(-3, 6), parse_query(-3, 7)), (None, Some(OffsetSpec::MaxTimestamp)));
        assert_eq!((parse_query(-4, 7), parse_query(-4, 8)), (None, Some(OffsetSpec::EarliestLocal)));
        assert_eq!((parse_query(-5, 8), parse_query(-5, 9)), (None, Some(OffsetSpec::LatestTiered)));
        assert_eq!((parse_query(-6, 10), parse_query(-6, 11)), (None, Some(OffsetSpec::EarliestPendingUpload)));
        assert_eq!(parse_query(0, 1), Some(OffsetSpec::AtTimestamp(WallMillis(0))));
    }

    #[test]
    fn response_omits_leader_epoch_and_maps_error_for_old_versions() {
        let requested = ListOffsetsPartition::default();
        let found = ListedOffset { offset: Offset(7), timestamp: None, leader_epoch: Some(LeaderEpoch(3)) };
        assert_eq!(partition_result(&requested, Ok(Some(found)), 3).leader_epoch, -1);
        assert_eq!(partition_result(&requested, Ok(Some(found)), 4).leader_epoch, 3);
        let not_available =
            |version| partition_result(&requested, Err(ErrorCode::OffsetNotAvailable), version).error_code;
        assert_eq!(not_available(4), ErrorCode::LeaderNotAvailable.code());
        assert_eq!(not_available(5), ErrorCode::OffsetNotAvailable.code());
    }
}
