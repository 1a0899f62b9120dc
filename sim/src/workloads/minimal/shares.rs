//! Members of a share group that never join it. They fetch with any limits, acknowledge in any way, and now and then
//! name records or session epochs that are not theirs. In between, the client describes, resets and deletes offsets.
//!
//! Many of these requests must fail, so the client has connections that `errors_are_justified` does not observe.

use super::{Coordinator, one_in};
use crate::{
    operations,
    workloads::{
        ClientSpec,
        commit::find_coordinator,
        inspect::{TIMEOUT, ask, keep_pace},
        neighbours::LastRequests,
        tenant::pick,
    },
};
use client::{
    Connection, PartitionName,
    admin::{Admin, ConfigResource},
    cluster::{Cluster, ConnectionPurpose},
};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, PartitionIndex, TopicPartition},
    messages::{
        AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId,
        ShareAcknowledgeRequest, ShareFetchRequest, StrBytes,
        alter_share_group_offsets_request::{
            AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
        },
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
        describe_share_group_offsets_request::{
            DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
        },
        share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic},
        share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic},
        topic_name,
    },
    share::AcknowledgeType::{Accept, Reject, Release, Renew},
};
use runtime::rand;

/// The configs of the group that the client keeps changing, with their values.
const CONFIGS: [(&str, &[&str]); 6] = [
    ("share.auto.offset.reset", &["earliest", "latest", "by_duration:PT1S", "by_duration:PT4S"]),
    ("share.isolation.level", &["read_committed", "read_uncommitted"]),
    ("share.partition.max.record.locks", &["100", "100", "130"]),
    ("share.record.lock.duration.ms", &["1000", "2000"]),
    ("share.delivery.count.limit", &["2", "3", "5", "10"]),
    ("share.renew.acknowledge.enable", &["true", "true", "false"]),
];

struct ShareClient<'a> {
    cluster: Cluster,
    spec: &'a ClientSpec,
    number: u32,
    group: GroupId,
    /// The sessions of the client's two members.
    sessions: SortedMap<(BrokerId, u64), Session>,
}

struct Session {
    group: GroupId,
    member_id: StrBytes,
    next_epoch: i32,
    /// Whether the member seldom acknowledges, so that the window of locks fills.
    is_slow: bool,
    /// The first and the last offset of each range that the member has got and not yet acknowledged.
    held: SortedMap<PartitionIndex, Vec<(i64, i64)>>,
    last: LastRequests,
}

pub(super) async fn run(spec: &ClientSpec, number: u32) {
    let group = GroupId(Coordinator::new(spec, "workers", false).key);
    let mut client =
        ShareClient { cluster: spec.progress.new_client(), spec, number, group, sessions: SortedMap::new() };
    let mut has_offsets = false;
    while keep_pace(spec).await {
        if !has_offsets || one_in(150) {
            client.configure().await;
            has_offsets = client.reset().await.is_some();
        }
        match rand::range(0..200) {
            0 => has_offsets &= client.delete().await.is_none(),
            1..3 => client.configure().await,
            3..20 => _ = client.describe().await,
            _ => _ = client.consume().await,
        }
    }
    client.cluster.close();
}

impl ShareClient<'_> {
    async fn coordinator_of(&self, group: &GroupId) -> Option<Connection> {
        let broker = find_coordinator(&self.cluster, &group.0, false).await?;
        self.cluster.connection(broker, ConnectionPurpose::General, TIMEOUT).await.ok()
    }

    async fn configure(&self) {
        let configs = CONFIGS.map(|(key, values)| (key.to_owned(), pick(values).to_owned()));
        let admin = Admin::new(self.cluster.clone(), TIMEOUT);
        operations::set(&admin, ConfigResource::Group(self.group.as_str().to_owned()), &configs).await.ok();
    }

    /// Resets each partition, and one that may not exist. The offset -1 leaves it to `share.auto.offset.reset`.
    async fn reset(&self) -> Option<()> {
        let partitions = (0..=self.spec.topic.partitions).map(|index| {
            let offset = pick(&[-1, 0, rand::range(0..40) as i64]);
            AlterShareGroupOffsetsRequestPartition::default().with_partition_index(index).with_start_offset(offset)
        });
        let topic = AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(&self.spec.topic.name))
            .with_partitions(partitions.collect());
        let request =
            AlterShareGroupOffsetsRequest::default().with_group_id(self.group.clone()).with_topics(vec![topic]);

        let response = ask(&self.coordinator_of(&self.group).await?, &request).await?;
        (response.error_code == 0).then_some(())
    }

    async fn delete(&self) -> Option<()> {
        let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(&self.spec.topic.name));
        let request =
            DeleteShareGroupOffsetsRequest::default().with_group_id(self.group.clone()).with_topics(vec![topic]);
        ask(&self.coordinator_of(&self.group).await?, &request).await;
        Some(())
    }

    /// Describes this group or that of another workload.
    async fn describe(&self) -> Option<()> {
        let group = if one_in(2) { self.group.clone() } else { GroupId(pick(&self.spec.share_groups).into()) };
        let coordinator = self.coordinator_of(&group).await?;

        let topic = DescribeShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic_name(&self.spec.topic.name))
            .with_partitions((0..=self.spec.topic.partitions).collect());
        let topics = one_in(2).then(|| vec![topic]);
        let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group).with_topics(topics);
        ask(&coordinator, &DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])).await.map(drop)
    }

    /// Sends one request of one member to the leader of a random partition.
    async fn consume(&mut self) -> Option<()> {
        let Self { cluster, spec, number, group, sessions } = self;
        cluster.track(&spec.topic.name);
        if one_in(15) {
            cluster.request_refresh();
        }
        let partition = PartitionIndex(rand::range(0..spec.topic.partitions as u64) as i32);
        let (leader, topic_id) = cluster.leader_and_topic_id(&PartitionName::new(&spec.topic.name, partition))?;

        // A session may continue on another connection than its own.
        let purpose = if one_in(10) { ConnectionPurpose::General } else { ConnectionPurpose::Fetch };
        let connection = cluster.connection(leader.broker, purpose, TIMEOUT).await;
        let connection = connection.inspect_err(|_| cluster.request_refresh()).ok()?;

        let member = rand::range(0..2);
        let session = sessions.entry((leader.broker, member)).or_insert_with(|| Session {
            group: group.clone(),
            member_id: format!("minimal-{number}-{member}").into(),
            next_epoch: 0,
            is_slow: member == 0,
            held: SortedMap::new(),
            last: LastRequests::default(),
        });
        session.send(&connection, TopicPartition { topic_id, partition }).await;
        if one_in(60) {
            connection.close();
        }
        Some(())
    }
}

impl Session {
    async fn send(&mut self, connection: &Connection, tp: TopicPartition) {
        let next = self.next_epoch;
        let epoch = if one_in(10) { pick(&[-1, 0, next - 1, next + 1]) } else { next };
        let is_renewal = one_in(8);
        let may_acknowledge = epoch != 0 || one_in(10);
        let batches = if may_acknowledge { self.draw_acknowledgements(tp, is_renewal) } else { Vec::new() };

        let code = if may_acknowledge && one_in(4) {
            self.acknowledge(connection, tp, epoch, batches, is_renewal).await
        } else {
            self.fetch(connection, tp, epoch, batches, is_renewal).await
        };
        self.next_epoch = match code.map(ErrorCode::from_wire) {
            Some(ErrorCode::None) => epoch + 1,
            Some(_) if epoch != next => next,
            _ => 0,
        };
    }

    /// Acknowledges some of the held ranges, or parts of them. The locks of the others may expire.
    fn draw_acknowledgements(&mut self, tp: TopicPartition, is_renewal: bool) -> Vec<AcknowledgementBatch> {
        let held = self.held.entry(tp.partition).or_default();
        held.sort_unstable();

        let mut batches = Vec::new();
        for (first, last) in std::mem::take(held) {
            let keeps = if self.is_slow { !one_in(8) } else { one_in(4) };
            if keeps {
                held.push((first, last));
                continue;
            }
            let until = if one_in(3) { first + rand::range(0..first.abs_diff(last) + 1) as i64 } else { last };
            if is_renewal || one_in(20) {
                held.push((first, last));
            } else if until < last {
                held.push((until + 1, last));
            }
            batches.push(draw_batch(first, until, is_renewal));
        }
        batches
    }

    async fn acknowledge(
        &mut self,
        connection: &Connection,
        tp: TopicPartition,
        epoch: i32,
        batches: Vec<AcknowledgementBatch>,
        is_renewal: bool,
    ) -> Option<i16> {
        let batches = batches.into_iter().map(|batch| {
            share_acknowledge_request::AcknowledgementBatch::default()
                .with_first_offset(batch.first_offset)
                .with_last_offset(batch.last_offset)
                .with_acknowledge_types(batch.acknowledge_types)
        });
        let partition = AcknowledgePartition::default()
            .with_partition_index(tp.partition.0)
            .with_acknowledgement_batches(batches.collect());
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(self.group.clone()))
            .with_member_id(Some(self.member_id.clone()))
            .with_share_session_epoch(epoch)
            .with_is_renew_ack(is_renewal)
            .with_topics(vec![
                AcknowledgeTopic::default().with_topic_id(tp.topic_id.0).with_partitions(vec![partition]),
            ]);
        Some(self.last.ask(connection, &request).await?.error_code)
    }

    async fn fetch(
        &mut self,
        connection: &Connection,
        tp: TopicPartition,
        epoch: i32,
        batches: Vec<AcknowledgementBatch>,
        is_renewal: bool,
    ) -> Option<i16> {
        let partition =
            FetchPartition::default().with_partition_index(tp.partition.0).with_acknowledgement_batches(batches);
        let mut request = ShareFetchRequest::default()
            .with_group_id(Some(self.group.clone()))
            .with_member_id(Some(self.member_id.clone()))
            .with_share_session_epoch(epoch)
            .with_is_renew_ack(is_renewal)
            .with_max_bytes(0)
            .with_topics(vec![FetchTopic::default().with_topic_id(tp.topic_id.0).with_partitions(vec![partition])]);
        if !is_renewal || one_in(10) {
            request.max_wait_ms = pick(&[0, 0, 20, 20, 100, 600]);
            request.min_bytes = pick(&[0, 1, 1, 1_000]);
            request.max_bytes = pick(&[1, 1, 1_000, 1 << 20, 1 << 20]);
            request.max_records = pick(&[1, 3, 20, 500, 500]);
            request.batch_size = pick(&[1, 10, 500]);
            request.share_acquire_mode = pick(&[0, 1]);
        }
        if one_in(20) {
            let forgotten = ForgottenTopic::default().with_topic_id(tp.topic_id.0);
            request.forgotten_topics_data.push(forgotten.with_partitions(vec![tp.partition.0]));
        }

        let response = self.last.ask(connection, &request).await?;
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let held = self.held.entry(PartitionIndex(partition.partition_index)).or_default();
            for range in &partition.acquired_records {
                // The member has lost its earlier lock of a record that it gets again.
                held.retain(|(first, last)| *last < range.first_offset || *first > range.last_offset);
                held.push((range.first_offset, range.last_offset));
            }
        }
        Some(response.error_code)
    }
}

/// Draws the types for a range, and at times a mistake.
fn draw_batch(first: i64, last: i64, is_renewal: bool) -> AcknowledgementBatch {
    let kinds: &[_] =
        if is_renewal { &[Renew, Renew, Renew, Accept] } else { &[Accept, Accept, Release, Release, Reject] };
    let count = if one_in(3) { last - first + 1 } else { 1 };
    let mut batch = AcknowledgementBatch::default()
        .with_first_offset(first)
        .with_last_offset(last)
        .with_acknowledge_types((0..count).map(|_| pick(kinds) as i8).collect());
    match rand::range(0..40) {
        0 => batch.first_offset -= 1,
        1 => batch.last_offset += 1,
        2 => batch.last_offset -= 1,
        3 => batch.acknowledge_types[0] = pick(&[-1, Renew as i8, Renew as i8 + 1]),
        _ => {}
    }
    batch
}
