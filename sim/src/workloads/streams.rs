//! One process of a careless Kafka Streams application (KIP-1071), with up to three threads. It has no state and reads
//! no records, because the coordinator sees neither.
//!
//! Its threads revoke late or never, ignore responses, commit with old epochs, vanish, leave and return. Now and then
//! the process stops, and then deletes its group or tries the classic protocol. If the source topic has grown, it
//! deletes the internal topics, as an operator must. The invariants judge the responses.

mod topology;

use super::{
    ClientSpec,
    commit::find_coordinator,
    inspect::{TIMEOUT, ask, call, keep_pace},
    offset_transactions::OffsetTransactions,
    tenant::pick,
};
use client::{
    Connection,
    admin::Admin,
    cluster::{Cluster, ClusterOptions, ConnectionPurpose},
};
use groups::streams::WRONG_PARTITION_COUNT;
use protocol::{
    error_code::ErrorCode,
    messages::{
        DeleteGroupsRequest, GroupId, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest, StrBytes,
        StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicName,
        join_group_request::JoinGroupRequestProtocol,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch_request::OffsetFetchRequestGroup,
        streams_group_heartbeat_request::{Endpoint, KeyValue, TaskIds, TaskOffset},
        streams_group_heartbeat_response,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
};
use runtime::rand;
use scenario::InternalWorkload;
use topology::{SHAPES, StreamsApplication};

/// The timeout of a revocation, and the session timeout of a classic member.
const TIMEOUT_MS: i32 = 1_500;
/// The last version of OffsetCommit and OffsetFetch that names topics.
const OFFSETS_VERSION: i16 = 9;
/// The last version of JoinGroup that admits a member at its first request.
const JOIN_VERSION: i16 = 3;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;

#[derive(Clone, Default, PartialEq)]
struct Assignment {
    active: Vec<TaskIds>,
    standby: Vec<TaskIds>,
}

/// A member of the group. With epoch 0 it has yet to join.
#[derive(Default)]
struct Thread {
    id: StrBytes,
    instance: Option<StrBytes>,
    epoch: i32,
    earlier_epoch: i32,
    endpoint_epoch: i32,
    /// What it has last been sent.
    assigned: Assignment,
    owned: Assignment,
    /// What the coordinator is known to have heard of `owned`.
    reported: Option<Assignment>,
    never_revokes: bool,
}

struct Process<'a> {
    application: StreamsApplication<'a>,
    admin: Admin,
    number: u32,
    /// Counts the losses of its state directory, which has the process id.
    directories: u32,
    members: u32,
    topology_epoch: i32,
    threads: Vec<Thread>,
    /// Its producer, if the scenario has transactions.
    transactions: Option<OffsetTransactions>,
}

pub(super) async fn run(
    cluster: Cluster,
    mut options: ClusterOptions,
    spec: &ClientSpec,
    workload: &InternalWorkload,
    number: u32,
) {
    // The checker must see the deletion of a topic being requested.
    options.connection.is_observed = true;
    let mut process = Process {
        application: StreamsApplication { id: workload.streams_group(), source: &spec.topic },
        admin: Admin::new(Cluster::new(options), TIMEOUT),
        number,
        directories: 0,
        members: 0,
        topology_epoch: rand::range(0..SHAPES) as i32,
        threads: Vec::new(),
        transactions: None,
    };
    for index in 0..rand::range(1..4) as usize {
        let instance = one_in(3).then(|| StrBytes::from(format!("instance-{number}-{index}")));
        process.threads.push(Thread { instance, ..Thread::default() });
        process.restart_thread(index);
    }

    let group = process.group();
    if spec.has_transactions {
        let name = StrBytes::from(format!("streams-{number}"));
        process.transactions = Some(OffsetTransactions::new(cluster.clone(), name, group.clone()));
    }

    let mut coordinator: Option<Connection> = None;
    while keep_pace(spec).await {
        if let Some(connection) = &coordinator {
            let code = Box::pin(process.step(connection)).await;
            coordinator.take_if(|_| code.is_none_or(|code| code == ErrorCode::NotCoordinator.code()));
        } else if let Some(broker) = find_coordinator(&cluster, &group.0, false).await {
            coordinator = cluster.connection(broker, ConnectionPurpose::Group, TIMEOUT).await.ok();
        }
    }
}

fn one_in(count: u64) -> bool {
    rand::range(0..count) == 0
}

impl Thread {
    /// Drops its tasks, and joins again with the same member id.
    fn abandon(&mut self) {
        self.epoch = 0;
        self.assigned = Assignment::default();
        self.owned = Assignment::default();
        self.reported = None;
        self.never_revokes = one_in(8);
    }

    fn draw_epoch(&self) -> i32 {
        pick(&[self.epoch, self.epoch, self.earlier_epoch, self.epoch - 1, self.epoch + 1])
    }

    fn on_accepted(&mut self, response: &StreamsGroupHeartbeatResponse) {
        self.reported = Some(self.owned.clone());
        self.endpoint_epoch = response.endpoint_information_epoch;
        if response.member_epoch != self.epoch {
            self.earlier_epoch = std::mem::replace(&mut self.epoch, response.member_epoch);
        }
        if let (Some(active), Some(standby)) = (&response.active_tasks, &response.standby_tasks) {
            self.assigned = Assignment { active: to_request(active), standby: to_request(standby) };
        }
    }
}

fn to_request(tasks: &[streams_group_heartbeat_response::TaskIds]) -> Vec<TaskIds> {
    let listed = tasks.iter().cloned();
    listed
        .map(|ids| TaskIds::default().with_subtopology_id(ids.subtopology_id).with_partitions(ids.partitions))
        .collect()
}

/// Returns the offset of a task that may not exist.
fn draw_offset(subtopology: &'static str) -> TaskOffset {
    TaskOffset::default()
        .with_subtopology_id(subtopology.into())
        .with_partition(rand::range(0..4) as i32)
        .with_offset(rand::range(0..100) as i64)
}

/// Returns the internal topic that a status reports as having the wrong partition count.
fn outgrown_topic(response: &StreamsGroupHeartbeatResponse) -> Option<String> {
    let mut details = response.status.iter().flatten().map(|status| status.status_detail.as_str());
    let (topic, _) = details.find_map(|detail| detail.strip_prefix(WRONG_PARTITION_COUNT))?.split_once(' ')?;
    Some(topic.to_owned())
}

impl Process<'_> {
    fn group(&self) -> GroupId {
        GroupId(self.application.id.clone().into())
    }

    fn restart_thread(&mut self, index: usize) {
        self.members += 1;
        self.threads[index].id = format!("thread-{}-{}", self.number, self.members).into();
        self.threads[index].endpoint_epoch = 0;
        self.threads[index].abandon();
    }

    /// Takes one step, and returns an error code from the coordinator, or `None` if a request got no response.
    async fn step(&mut self, coordinator: &Connection) -> Option<i16> {
        let index = rand::range(0..self.threads.len() as u64) as usize;
        match rand::range(0..200) {
            0 => self.restart_thread(index),
            1..=3 => self.threads[index].abandon(),
            4 => return self.stop(coordinator).await,
            5..=7 => return self.leave(coordinator, index).await,
            8..=15 => return self.describe(coordinator).await,
            16..=19 => return self.fetch(coordinator, index).await,
            20..=34 if self.transactions.is_some() => return self.transact(coordinator, index).await,
            20..=49 => return self.commit(coordinator, index).await,
            _ => {}
        }
        self.heartbeat(coordinator, index).await
    }

    fn bare_heartbeat(&self, thread: &Thread) -> StreamsGroupHeartbeatRequest {
        StreamsGroupHeartbeatRequest::default()
            .with_group_id(self.group())
            .with_member_id(thread.id.clone())
            .with_instance_id(thread.instance.clone())
            .with_member_epoch(thread.epoch)
            .with_endpoint_information_epoch(thread.endpoint_epoch)
            .with_shutdown_application(one_in(400))
    }

    /// Like Java's client, it sends its metadata only when it joins, and its tasks only when they may be news.
    fn full_heartbeat(&self, thread: &Thread) -> StreamsGroupHeartbeatRequest {
        let mut request = self.bare_heartbeat(thread);
        if thread.epoch == 0 {
            let endpoint = Endpoint::default().with_host(format!("host-{}", self.number).into()).with_port(40_000);
            let zone = KeyValue::default().with_key("zone".into()).with_value("north".into());
            request.topology = Some(self.application.topology(self.topology_epoch));
            request.rebalance_timeout_ms = TIMEOUT_MS;
            request.process_id = Some(format!("process-{}-{}", self.number, self.directories).into());
            request.user_endpoint = (!one_in(4)).then_some(endpoint);
            request.client_tags = one_in(2).then(|| vec![zone]);
            request.rack_id = one_in(4).then(|| "rack".into());
        } else if one_in(50) {
            request.member_epoch = thread.draw_epoch().max(1);
        }
        if thread.reported.as_ref() != Some(&thread.owned) {
            request.active_tasks = Some(thread.owned.active.clone());
            request.standby_tasks = Some(thread.owned.standby.clone());
            request.warmup_tasks = Some(Vec::new());
        }
        request.task_offsets = one_in(4).then(|| vec![draw_offset("0"), draw_offset(pick(&["1", "9"]))]);
        request.task_end_offsets = one_in(8).then(|| vec![draw_offset("1")]);
        request
    }

    async fn heartbeat(&mut self, coordinator: &Connection, index: usize) -> Option<i16> {
        let thread = &mut self.threads[index];
        let is_stuck = thread.never_revokes && !thread.owned.active.is_empty();
        if !is_stuck && !one_in(3) {
            thread.owned = thread.assigned.clone();
        }
        let request = self.full_heartbeat(&self.threads[index]);
        self.threads[index].reported = None;

        let response = call(coordinator, pick(&[0, 1, 1]), &request).await?;
        match ErrorCode::from_wire(response.error_code) {
            // The response is lost.
            _ if one_in(12) => {}
            ErrorCode::None => self.threads[index].on_accepted(&response),
            ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::FencedInstanceId
            | ErrorCode::GroupIdNotFound => self.threads[index].abandon(),
            // The group has another topology.
            ErrorCode::InvalidRequest => {
                self.threads[index].abandon();
                return self.describe(coordinator).await;
            }
            _ => {}
        }

        if let Some(topic) = outgrown_topic(&response).filter(|_| one_in(8)) {
            // After a failure, a later status names the topic again.
            Box::pin(self.admin.delete_topics(&[topic])).await.ok();
        }
        Some(response.error_code)
    }

    async fn leave(&mut self, coordinator: &Connection, index: usize) -> Option<i16> {
        let thread = &self.threads[index];
        let epoch = if thread.instance.is_some() && !one_in(3) { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
        let request = self.bare_heartbeat(thread).with_member_epoch(epoch);
        self.restart_thread(index);
        Some(ask(coordinator, &request).await?.error_code)
    }

    /// Stops all threads. What follows succeeds only if that has left the group empty.
    async fn stop(&mut self, coordinator: &Connection) -> Option<i16> {
        for index in 0..self.threads.len() {
            self.leave(coordinator, index).await?;
        }
        self.directories += u32::from(one_in(2));
        self.topology_epoch = rand::range(0..SHAPES) as i32;

        if one_in(2) {
            let request = DeleteGroupsRequest::default().with_groups_names(vec![self.group()]);
            return Some(ask(coordinator, &request).await?.results.first()?.error_code);
        }
        let request = JoinGroupRequest::default()
            .with_group_id(self.group())
            .with_session_timeout_ms(TIMEOUT_MS)
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_protocol_type("application".into())
            .with_protocols(vec![JoinGroupRequestProtocol::default().with_name("stream".into())]);
        Some(call(coordinator, JOIN_VERSION, &request).await?.error_code)
    }

    /// Describes the group, and adopts its topology.
    async fn describe(&mut self, coordinator: &Connection) -> Option<i16> {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![self.group()]);
        let described = call(coordinator, pick(&[0, 1]), &request).await?.groups.pop()?;
        if let Some(topology) = &described.topology {
            self.topology_epoch = topology.epoch;
        }
        Some(described.error_code)
    }

    /// Draws an input partition of one of the thread's active tasks, or of one that it may not have.
    fn draw_input(&self, thread: &Thread) -> (TopicName, i32) {
        let mut candidates = thread.owned.active.clone();
        candidates.push(TaskIds::default().with_subtopology_id("0".into()).with_partitions(vec![0]));
        let tasks = pick(&candidates);
        let inputs = self.application.inputs_of(self.topology_epoch, &tasks.subtopology_id);
        (pick(&inputs), pick(&tasks.partitions))
    }

    /// Commits an offset as with `exactly_once_v2`, or ends the transaction.
    async fn transact(&mut self, coordinator: &Connection, index: usize) -> Option<i16> {
        let transactions = self.transactions.as_mut()?;
        let Some(request) = transactions.advance().await else { return Some(0) };
        // These versions have a member, and name their topics.
        let version = if transactions.bumps_epochs { 5 } else { pick(&[3, 4]) };

        let thread = &self.threads[index];
        let (name, partition) = self.draw_input(thread);
        let partition = TxnOffsetCommitRequestPartition::default().with_partition_index(partition);
        let topic = TxnOffsetCommitRequestTopic::default().with_name(name).with_partitions(vec![partition]);
        let request = request
            .with_member_id(thread.id.clone())
            .with_group_instance_id(thread.instance.clone())
            .with_generation_id_or_member_epoch(thread.draw_epoch())
            .with_topics(vec![topic]);
        Some(call(coordinator, version, &request).await?.topics.first()?.partitions.first()?.error_code)
    }

    async fn commit(&self, coordinator: &Connection, index: usize) -> Option<i16> {
        let thread = &self.threads[index];
        let (name, partition) = self.draw_input(thread);
        let partition = OffsetCommitRequestPartition::default().with_partition_index(partition);
        let topic = OffsetCommitRequestTopic::default().with_name(name);
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group())
            .with_member_id(thread.id.clone())
            .with_generation_id_or_member_epoch(thread.draw_epoch())
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let version = if one_in(20) { OFFSETS_VERSION - 1 } else { OFFSETS_VERSION };
        Some(call(coordinator, version, &request).await?.topics.first()?.partitions.first()?.error_code)
    }

    async fn fetch(&self, coordinator: &Connection, index: usize) -> Option<i16> {
        let thread = &self.threads[index];
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(self.group())
            .with_member_id(Some(thread.id.clone()))
            .with_member_epoch(thread.draw_epoch())
            .with_topics(None);
        let request = OffsetFetchRequest::default().with_groups(vec![group]);
        Some(call(coordinator, OFFSETS_VERSION, &request).await?.groups.first()?.error_code)
    }
}
