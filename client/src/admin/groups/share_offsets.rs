//! Lists, alters and deletes the start offsets of share groups (KIP-932).

use super::{AdminApiHandler, AdminResults, PartitionResults, offsets::partition_results, only_id, only_result};
use crate::wire::{by_topic, text};
use crate::{Admin, ClientError, PartitionName};
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};
use protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, GroupId,
    topic_name,
};
use runtime::time;

/// A share group's progress in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharePartitionOffset {
    /// The offset below which every record is finished. `None` before the first fetch, and with an `error`.
    pub start_offset: Option<Offset>,
    /// The leader epoch that the share coordinator has stored.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The number of unfinished offsets up to the high watermark (KIP-1226), if it is known.
    pub lag: Option<i64>,
    /// Why the progress is unknown, for example because the partition has no leader.
    pub error: Option<ClientError>,
}

type ShareOffsets = SortedMap<PartitionName, SharePartitionOffset>;

impl Admin {
    /// Returns the start offset and the lag of each share group in all its partitions (DescribeShareGroupOffsets).
    ///
    /// # Errors
    /// Errors are returned per group, and per partition in [`SharePartitionOffset::error`].
    pub async fn list_share_group_offsets(&self, groups: &SortedSet<String>) -> AdminResults<ShareOffsets> {
        self.call_coordinators(&ListHandler, groups, time::now() + self.timeout).await
    }

    /// Sets start offsets, and discards the delivery state of those partitions (AlterShareGroupOffsets). Creates the
    /// share group if it does not exist.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` if the group has members. The error of a single partition is in its result.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: &SortedMap<PartitionName, Offset>,
    ) -> Result<PartitionResults, ClientError> {
        self.call_for_group(&AlterHandler { offsets }, group).await
    }

    /// Deletes a share group's state for whole topics (DeleteShareGroupOffsets).
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, or `NON_EMPTY_GROUP`. The error of a single topic is in its result.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: &SortedSet<String>,
    ) -> Result<AdminResults<()>, ClientError> {
        self.call_for_group(&DeleteHandler { topics }, group).await
    }
}

struct ListHandler;

impl AdminApiHandler for ListHandler {
    type Request = DescribeShareGroupOffsetsRequest;
    type Output = ShareOffsets;

    fn build_request(&self, groups: &[&str], _version: i16) -> Self::Request {
        let all = |group: &&str| {
            DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text(group))).with_topics(None)
        };
        DescribeShareGroupOffsetsRequest::default().with_groups(groups.iter().map(all).collect())
    }

    fn handle_response(
        &self,
        _broker: BrokerId,
        _groups: &[&str],
        response: DescribeShareGroupOffsetsResponse,
    ) -> AdminResults<ShareOffsets> {
        response.groups.iter().map(|group| (group.group_id.to_string(), offsets(group))).collect()
    }
}

fn offsets(group: &DescribeShareGroupOffsetsResponseGroup) -> Result<ShareOffsets, ClientError> {
    ClientError::check(group.error_code, group.error_message.as_deref())?;
    let mut offsets = ShareOffsets::new();
    for topic in &group.topics {
        for one in &topic.partitions {
            let offset = match ClientError::check(one.error_code, one.error_message.as_deref()) {
                Ok(()) if one.start_offset >= 0 => SharePartitionOffset {
                    start_offset: Some(Offset(one.start_offset)),
                    leader_epoch: (one.leader_epoch >= 0).then_some(LeaderEpoch(one.leader_epoch)),
                    lag: (one.lag >= 0).then_some(one.lag),
                    error: None,
                },
                result => SharePartitionOffset { error: result.err(), ..SharePartitionOffset::default() },
            };
            offsets.insert(PartitionName::new(topic.topic_name.as_str(), PartitionIndex(one.partition_index)), offset);
        }
    }
    Ok(offsets)
}

struct AlterHandler<'a> {
    offsets: &'a SortedMap<PartitionName, Offset>,
}

impl AdminApiHandler for AlterHandler<'_> {
    type Request = AlterShareGroupOffsetsRequest;
    type Output = PartitionResults;
    const BATCHED_MIN_VERSION: i16 = i16::MAX;

    fn build_request(&self, groups: &[&str], _version: i16) -> Self::Request {
        let partitions = self.offsets.iter().map(|(tp, offset)| {
            let partition = AlterShareGroupOffsetsRequestPartition::default().with_partition_index(tp.partition.0);
            (tp, partition.with_start_offset(offset.0))
        });
        let topics = by_topic(partitions, |name, entries| {
            AlterShareGroupOffsetsRequestTopic::default().with_topic_name(name).with_partitions(entries)
        });
        AlterShareGroupOffsetsRequest::default().with_group_id(only_id(groups)).with_topics(topics)
    }

    fn handle_response(
        &self,
        _broker: BrokerId,
        groups: &[&str],
        response: AlterShareGroupOffsetsResponse,
    ) -> AdminResults<PartitionResults> {
        let codes = response.responses.iter().flat_map(|topic| {
            let name = |index| PartitionName::new(topic.topic_name.as_str(), PartitionIndex(index));
            topic.partitions.iter().map(move |one| (name(one.partition_index), one.error_code))
        });
        let checked = ClientError::check(response.error_code, response.error_message.as_deref());
        let result = checked.and_then(|()| partition_results(codes));
        only_result(groups, result)
    }
}

struct DeleteHandler<'a> {
    topics: &'a SortedSet<String>,
}

impl AdminApiHandler for DeleteHandler<'_> {
    type Request = DeleteShareGroupOffsetsRequest;
    type Output = AdminResults<()>;
    const BATCHED_MIN_VERSION: i16 = i16::MAX;

    fn build_request(&self, groups: &[&str], _version: i16) -> Self::Request {
        let topic = |name: &String| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name));
        DeleteShareGroupOffsetsRequest::default()
            .with_group_id(only_id(groups))
            .with_topics(self.topics.iter().map(topic).collect())
    }

    fn handle_response(
        &self,
        _broker: BrokerId,
        groups: &[&str],
        response: DeleteShareGroupOffsetsResponse,
    ) -> AdminResults<Self::Output> {
        let topics = response.responses.iter().map(|topic| {
            (topic.topic_name.to_string(), ClientError::check(topic.error_code, topic.error_message.as_deref()))
        });
        let checked = ClientError::check(response.error_code, response.error_message.as_deref());
        let result = checked.map(|()| topics.collect::<AdminResults<()>>());
        only_result(groups, result)
    }
}
