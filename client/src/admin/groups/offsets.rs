//! Lists, alters and deletes the committed offsets of consumer groups.

use super::{AdminApiHandler, AdminResults, is_coordinator_error, only_id, only_result};
use crate::ClientError;
use crate::PartitionName;
use crate::admin::Admin;
use crate::consumer::OffsetAndMetadata;
use crate::consumer::group::offset_commit::{OffsetMap, commit_topics};
use crate::wire::{by_topic, text};
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, PartitionIndex};
use protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};
use runtime::time;

/// The last version of OffsetCommit and OffsetFetch that identifies topics by name.
const TOPIC_NAMES_UNTIL: i16 = 9;
/// The first version of OffsetFetch that covers several groups in one request (KIP-709).
const BATCHED_MIN_VERSION: i16 = 8;
/// The generation of an offset commit from outside the group. Such a commit also has an empty member id.
const NO_GENERATION: i32 = -1;

/// The result for each partition of an offset commit or deletion.
pub type PartitionResults = SortedMap<PartitionName, Result<(), ClientError>>;

impl Admin {
    /// Returns the committed offsets of each group for all partitions (OffsetFetch, KIP-709). A nonexistent group has
    /// no offsets.
    ///
    /// # Errors
    /// Errors are returned per group.
    pub async fn list_group_offsets(&self, groups: &SortedSet<String>) -> AdminResults<OffsetMap> {
        self.call_coordinators(&ListGroupOffsetsHandler, groups, time::now() + self.timeout).await
    }

    /// Sets the committed offsets of a group with an OffsetCommit without a member id, as
    /// `Admin.alterConsumerGroupOffsets` does. Creates the group if it does not exist. The group must have no members.
    ///
    /// # Errors
    /// When the coordinator rejects the whole request, or no broker responds. An error for a single partition is
    /// returned in that partition's result: `UNKNOWN_MEMBER_ID` for each partition if the group has members.
    pub async fn alter_group_offsets(&self, group: &str, offsets: &OffsetMap) -> Result<PartitionResults, ClientError> {
        self.call_for_group(&AlterGroupOffsetsHandler { offsets }, group).await
    }

    /// Deletes a group's committed offsets for `partitions` (OffsetDelete, KIP-496). If the group has members, none of
    /// them may be subscribed to the topic.
    ///
    /// # Errors
    /// When the coordinator rejects the whole request (`GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`), or no broker responds.
    /// An error for a single partition is returned in that partition's result: `GROUP_SUBSCRIBED_TO_TOPIC`,
    /// `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &SortedSet<PartitionName>,
    ) -> Result<PartitionResults, ClientError> {
        self.call_for_group(&DeleteGroupOffsetsHandler { partitions }, group).await
    }

    pub(super) async fn call_for_group<Q: AdminApiHandler>(
        &self,
        handler: &Q,
        group: &str,
    ) -> Result<Q::Output, ClientError> {
        let deadline = time::now() + self.timeout;
        let mut results = self.call_coordinators(handler, &SortedSet::from([group.to_owned()]), deadline).await;
        results.remove(group).expect("every requested group has a result")
    }
}

struct ListGroupOffsetsHandler;

impl AdminApiHandler for ListGroupOffsetsHandler {
    type Request = OffsetFetchRequest;
    type Output = OffsetMap;
    const VERSION_MAX: i16 = TOPIC_NAMES_UNTIL;
    const BATCHED_MIN_VERSION: i16 = BATCHED_MIN_VERSION;

    fn build_request(&self, groups: &[&str], version: i16) -> OffsetFetchRequest {
        let request = OffsetFetchRequest::default();
        if version < BATCHED_MIN_VERSION {
            let group = groups.first().copied().unwrap_or_default();
            return request.with_group_id(GroupId(text(group))).with_topics(None);
        }
        let all =
            |group: &&str| OffsetFetchRequestGroup::default().with_group_id(GroupId(text(group))).with_topics(None);
        request.with_groups(groups.iter().map(all).collect())
    }

    fn handle_response(
        &self,
        _broker: BrokerId,
        groups: &[&str],
        response: OffsetFetchResponse,
    ) -> AdminResults<OffsetMap> {
        if response.groups.is_empty() {
            let topics = response.topics.iter();
            let fetched = topics.flat_map(|topic| topic.partitions.iter().map(|one| (topic.name.as_str(), one)));
            let fetched = fetched.map(|(topic, one)| {
                let committed =
                    OffsetAndMetadata::from_wire(one.committed_offset, one.committed_leader_epoch, &one.metadata);
                (topic, one.partition_index, one.error_code, committed)
            });
            let result = offsets(response.error_code, fetched);
            return groups.iter().map(|group| ((*group).to_owned(), result.clone())).collect();
        }
        let group = |group: &protocol::messages::offset_fetch_response::OffsetFetchResponseGroup| {
            let topics = group.topics.iter();
            let fetched = topics.flat_map(|topic| topic.partitions.iter().map(|one| (topic.name.as_str(), one)));
            let fetched = fetched.map(|(topic, one)| {
                let committed =
                    OffsetAndMetadata::from_wire(one.committed_offset, one.committed_leader_epoch, &one.metadata);
                (topic, one.partition_index, one.error_code, committed)
            });
            (group.group_id.to_string(), offsets(group.error_code, fetched))
        };
        response.groups.iter().map(group).collect()
    }
}

fn offsets<'a>(
    code: i16,
    fetched: impl Iterator<Item = (&'a str, i32, i16, Option<OffsetAndMetadata>)>,
) -> Result<OffsetMap, ClientError> {
    ClientError::check(code, None)?;
    let mut offsets = OffsetMap::new();
    for (topic, index, code, committed) in fetched {
        ClientError::check(code, Some(&format!("{topic}-{index}")))?;
        if let Some(committed) = committed {
            offsets.insert(PartitionName::new(topic, PartitionIndex(index)), committed);
        }
    }
    Ok(offsets)
}

/// Returns the result of each partition. A coordinator error on any partition becomes the error of the whole group.
pub(super) fn partition_results(
    codes: impl Iterator<Item = (PartitionName, i16)>,
) -> Result<PartitionResults, ClientError> {
    let mut results = PartitionResults::new();
    for (name, code) in codes {
        let failure = ClientError::from_code(code, None);
        if let Some(error) = &failure
            && error.code().is_some_and(is_coordinator_error)
        {
            return Err(error.clone());
        }
        results.insert(name, failure.map_or(Ok(()), Err));
    }
    Ok(results)
}

struct AlterGroupOffsetsHandler<'a> {
    offsets: &'a OffsetMap,
}

impl AdminApiHandler for AlterGroupOffsetsHandler<'_> {
    type Request = OffsetCommitRequest;
    type Output = PartitionResults;
    const VERSION_MAX: i16 = TOPIC_NAMES_UNTIL;
    const BATCHED_MIN_VERSION: i16 = i16::MAX;

    fn build_request(&self, groups: &[&str], _version: i16) -> OffsetCommitRequest {
        OffsetCommitRequest::default()
            .with_group_id(only_id(groups))
            .with_generation_id_or_member_epoch(NO_GENERATION)
            .with_topics(commit_topics(self.offsets))
    }

    fn handle_response(
        &self,
        _broker: BrokerId,
        groups: &[&str],
        response: OffsetCommitResponse,
    ) -> AdminResults<PartitionResults> {
        let codes = response.topics.iter().flat_map(|topic| {
            let name = |index| PartitionName::new(topic.name.as_str(), PartitionIndex(index));
            topic.partitions.iter().map(move |one| (name(one.partition_index), one.error_code))
        });
        let result = partition_results(codes);
        only_result(groups, result)
    }
}

struct DeleteGroupOffsetsHandler<'a> {
    partitions: &'a SortedSet<PartitionName>,
}

impl AdminApiHandler for DeleteGroupOffsetsHandler<'_> {
    type Request = OffsetDeleteRequest;
    type Output = PartitionResults;
    const BATCHED_MIN_VERSION: i16 = i16::MAX;

    fn build_request(&self, groups: &[&str], _version: i16) -> OffsetDeleteRequest {
        let partitions = self
            .partitions
            .iter()
            .map(|name| (name, OffsetDeleteRequestPartition::default().with_partition_index(name.partition.0)));
        let topics = by_topic(partitions, |name, entries| {
            OffsetDeleteRequestTopic::default().with_name(name).with_partitions(entries)
        });
        OffsetDeleteRequest::default().with_group_id(only_id(groups)).with_topics(topics)
    }

    fn handle_response(
        &self,
        _broker: BrokerId,
        groups: &[&str],
        response: OffsetDeleteResponse,
    ) -> AdminResults<PartitionResults> {
        let result = match ClientError::from_code(response.error_code, None) {
            Some(error) => Err(error),
            None => partition_results(response.topics.iter().flat_map(|topic| {
                let name = |index| PartitionName::new(topic.name.as_str(), PartitionIndex(index));
                topic.partitions.iter().map(move |one| (name(one.partition_index), one.error_code))
            })),
        };
        only_result(groups, result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::error_code::ErrorCode;
    use protocol::frame::encode_request;
    use protocol::ids::Offset;
    use protocol::messages::Message;

    fn assert_encodes_in_every_version<Q: AdminApiHandler>(handler: &Q) {
        let min = Q::Request::VERSIONS.min;
        let max = Q::Request::VERSIONS.max.min(Q::VERSION_MAX);
        for version in min..=max {
            let request = handler.build_request(&["g"], version);
            encode_request(0, None, version, &request).unwrap_or_else(|error| panic!("version {version}: {error}"));
        }
    }

    #[test]
    fn offset_requests_encode_in_every_supported_version() {
        let partitions = SortedSet::from([PartitionName::new("t", PartitionIndex(1))]);
        let committed = OffsetAndMetadata { offset: Offset(7), leader_epoch: None, metadata: String::new() };
        let offsets = OffsetMap::from([(PartitionName::new("t", PartitionIndex(1)), committed)]);
        assert_encodes_in_every_version(&AlterGroupOffsetsHandler { offsets: &offsets });
        assert_encodes_in_every_version(&DeleteGroupOffsetsHandler { partitions: &partitions });
        // A null topic list, which requests all partitions, requires version 2 or later.
        let request = ListGroupOffsetsHandler.build_request(&["g"], 2);
        encode_request(0, None, 2, &request).expect("version 2");
        let request = ListGroupOffsetsHandler.build_request(&["g", "h"], TOPIC_NAMES_UNTIL);
        encode_request(0, None, TOPIC_NAMES_UNTIL, &request).expect("version 9");
        assert!(encode_request(0, None, OffsetFetchRequest::VERSIONS.min, &request).is_err());
    }

    #[test]
    fn partition_error_becomes_group_error_when_coordinator_moved() {
        let name = |index| PartitionName::new("t", PartitionIndex(index));
        let moved = [(name(0), 0), (name(1), ErrorCode::NotCoordinator.code())];
        let result = partition_results(moved.into_iter());
        assert_eq!(result.map_err(|error| error.code()), Err(Some(ErrorCode::NotCoordinator)));
        let rejected = [(name(0), 0), (name(1), ErrorCode::UnknownMemberId.code())];
        let results = partition_results(rejected.into_iter()).expect("errors are reported per partition");
        assert_eq!(results[&name(0)], Ok(()));
        assert!(results[&name(1)].is_err());
    }
}
