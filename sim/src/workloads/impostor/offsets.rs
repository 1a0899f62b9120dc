//! The requests with which the `impostor` workload commits, fetches and deletes offsets.

use super::{Identity, Impostor, call, draw_version, members::MISSING_TOPIC, one_in, pick, send};
use crate::workloads::with_topic_id;
use client::{Connection, PartitionName};
use protocol::{
    ids::{PartitionIndex, TopicId},
    messages::{
        DeleteGroupsRequest, GroupId, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, StrBytes,
        TopicName,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics},
        topic_name,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
};
use runtime::rand;

/// The default of `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4_096;
/// A group that never exists.
const MISSING_GROUP: &str = "impostors-of-nothing";

/// Some partitions of a topic, which need not exist.
struct DrawnTopic {
    name: TopicName,
    id: TopicId,
    partitions: Vec<i32>,
}

fn draw_position(partition: i32) -> OffsetCommitRequestPartition {
    let metadata = match rand::range(0..40) {
        0 => Some("x".repeat(METADATA_BYTES_MAX + 1)),
        1..=8 => None,
        _ => Some(format!("{:x}", rand::next() as u16)),
    };
    OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(rand::range(0..20) as i64)
        .with_committed_leader_epoch(rand::range(0..4) as i32 - 1)
        .with_committed_metadata(metadata.map(StrBytes::from_string))
}

impl Impostor<'_> {
    fn draw_topics(&self) -> Vec<DrawnTopic> {
        let topic = &self.spec.topic;
        let mut partitions: Vec<i32> = (0..topic.partitions).filter(|_| one_in(3)).collect();
        if partitions.is_empty() {
            partitions.push(0);
        }
        if one_in(10) {
            partitions.insert(0, pick(&[-1, topic.partitions]));
        }

        let id = with_topic_id(&self.cluster, PartitionName::new(&topic.name, PartitionIndex(0))).topic_id;
        let mut topics = vec![DrawnTopic { name: topic_name(&topic.name), id, partitions }];
        if one_in(10) {
            let missing =
                DrawnTopic { name: topic_name(MISSING_TOPIC), id: TopicId(rand::uuid()), partitions: vec![0] };
            topics.insert(pick(&[0, 1]), missing);
        }
        topics
    }

    pub(super) async fn commit(&self, coordinator: &Connection) -> Option<i16> {
        let version = draw_version::<OffsetCommitRequest>(0);
        let sender = self.draw_identity();
        let mut request = OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(sender.member)
            .with_group_instance_id(sender.instance.filter(|_| version >= 7))
            .with_generation_id_or_member_epoch(sender.epoch)
            .with_retention_time_ms(if version <= 4 { pick(&[-1, 86_400_000]) } else { -1 });
        for DrawnTopic { name, id, partitions } in self.draw_topics() {
            let topic = OffsetCommitRequestTopic::default().with_name(name).with_topic_id(id.0);
            request.topics.push(topic.with_partitions(partitions.into_iter().map(draw_position).collect()));
        }
        Some(call(coordinator, version, &request).await?.topics.last()?.partitions.last()?.error_code)
    }

    /// Commits offsets in a transaction, or ends it.
    pub(super) async fn transact(&mut self, coordinator: &Connection) -> Option<i16> {
        let Some(request) = self.transactions.advance().await else { return Some(0) };

        let version = if self.transactions.bumps_epochs { pick(&[5, 6]) } else { pick(&[0, 2, 3, 3, 4, 4]) };
        let sender = if version >= 3 { self.draw_identity() } else { Identity::anonymous() };
        let mut request = request
            .with_member_id(sender.member)
            .with_group_instance_id(sender.instance)
            .with_generation_id_or_member_epoch(sender.epoch);
        for DrawnTopic { name, id, partitions } in self.draw_topics() {
            let mut topic = TxnOffsetCommitRequestTopic::default().with_name(name).with_topic_id(id.0);
            for position in partitions.into_iter().map(draw_position) {
                let partition = TxnOffsetCommitRequestPartition::default()
                    .with_partition_index(position.partition_index)
                    .with_committed_offset(position.committed_offset)
                    .with_committed_leader_epoch(position.committed_leader_epoch)
                    .with_committed_metadata(position.committed_metadata);
                topic.partitions.push(partition);
            }
            request.topics.push(topic);
        }
        Some(call(coordinator, version, &request).await?.topics.last()?.partitions.last()?.error_code)
    }

    pub(super) async fn fetch(&self, coordinator: &Connection) -> Option<i16> {
        let version = draw_version::<OffsetFetchRequest>(0);
        let drawn = (version < 2 || !one_in(3)).then(|| self.draw_topics().into_iter());
        let request = OffsetFetchRequest::default().with_require_stable(version >= 7 && one_in(2));
        if version < 8 {
            let named = |topic: DrawnTopic| {
                OffsetFetchRequestTopic::default().with_name(topic.name).with_partition_indexes(topic.partitions)
            };
            let request =
                request.with_group_id(self.group.clone()).with_topics(drawn.map(|all| all.map(named).collect()));
            return Some(call(coordinator, version, &request).await?.error_code);
        }

        let identified = |DrawnTopic { name, id, partitions }| {
            OffsetFetchRequestTopics::default().with_name(name).with_topic_id(id.0).with_partition_indexes(partitions)
        };
        let sender = if version >= 9 { self.draw_identity() } else { Identity::anonymous() };
        let group = OffsetFetchRequestGroup::default()
            .with_member_id(Some(sender.member).filter(|member| !member.is_empty()))
            .with_member_epoch(sender.epoch)
            .with_topics(drawn.map(|all| all.map(identified).collect()));
        let groups = self.draw_groups().into_iter().map(|id| group.clone().with_group_id(id)).collect();
        Some(call(coordinator, version, &request.with_groups(groups)).await?.groups.last()?.error_code)
    }

    /// Returns the groups for a request that can have several. The client's own comes last.
    fn draw_groups(&self) -> Vec<GroupId> {
        let missing = one_in(5).then(|| GroupId(MISSING_GROUP.into()));
        missing.into_iter().chain([self.group.clone()]).collect()
    }

    pub(super) async fn delete_offsets(&self, coordinator: &Connection) -> Option<i16> {
        let mut request = OffsetDeleteRequest::default().with_group_id(self.group.clone());
        for DrawnTopic { name, partitions, .. } in self.draw_topics() {
            let partitions =
                partitions.into_iter().map(|index| OffsetDeleteRequestPartition::default().with_partition_index(index));
            request
                .topics
                .push(OffsetDeleteRequestTopic::default().with_name(name).with_partitions(partitions.collect()));
        }
        Some(send(coordinator, 0, &request).await?.error_code)
    }

    pub(super) async fn delete_group(&self, coordinator: &Connection) -> Option<i16> {
        let request = DeleteGroupsRequest::default().with_groups_names(self.draw_groups());
        Some(send(coordinator, 0, &request).await?.results.last()?.error_code)
    }
}
