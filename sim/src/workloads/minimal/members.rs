//! The group members of the `minimal` workload. They consume nothing, and take their steps in a random order.

use super::{ClientSpec, Coordinator, Identities, TIMEOUT, TIMEOUT_MS, ask, keep_pace, one_in, pick};
use client::{
    Connection,
    cluster::{Cluster, ConnectionPurpose},
};
use protocol::{
    error_code::ErrorCode,
    messages::{
        ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
        OffsetCommitRequest, StrBytes, SyncGroupRequest, TopicName,
        consumer_group_heartbeat_request::TopicPartitions,
        join_group_request::JoinGroupRequestProtocol,
        leave_group_request::MemberIdentity,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        sync_group_request::SyncGroupRequestAssignment,
        topic_name,
    },
};

/// The last version of OffsetCommit that names its topics.
const OFFSET_COMMIT: i16 = 9;
/// The protocol type and the protocol of the classic group.
const PROTOCOL: &str = "minimal";
/// One in this many steps of a member leaves its group.
const LEAVES_EVERY: u64 = 30;

/// A member id, and a generation or a member epoch.
type Identity = (StrBytes, i32);

async fn commit(coordinator: &Connection, group: GroupId, topic: TopicName, (id, epoch): Identity) -> Option<i16> {
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic)
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let request = OffsetCommitRequest::default().with_group_id(group).with_topics(vec![topic]);
    let request = request.with_member_id(id).with_generation_id_or_member_epoch(epoch);
    Some(super::call(coordinator, OFFSET_COMMIT, &request).await?.topics.first()?.partitions.first()?.error_code)
}

/// A member of a consumer group (KIP-848).
pub(super) struct ConsumerMember {
    process: u32,
    joins: u32,
    topic: TopicName,
    identities: Identities<Identity>,
    owned: Vec<TopicPartitions>,
    revokes: bool,
    is_subscribed: bool,
}

impl ConsumerMember {
    pub(super) fn new(spec: &ClientSpec, process: u32) -> Self {
        let topic = topic_name(&spec.topic.name);
        let identities = Identities::default();
        Self { process, joins: 0, topic, identities, owned: Vec::new(), revokes: true, is_subscribed: true }
    }

    /// Sends one request, and returns its error code.
    pub(super) async fn step(&mut self, coordinator: &Connection, group: &StrBytes) -> Option<i16> {
        let group = GroupId(group.clone());
        let sent = self.identities.draw();
        let is_current = sent == self.identities.current;
        let (id, epoch) = match sent {
            Some(sent) if one_in(5) => return commit(coordinator, group, self.topic.clone(), sent).await,
            Some((id, _)) if is_current && one_in(LEAVES_EVERY) => (id, -1),
            Some(sent) => sent,
            None => {
                self.joins += 1;
                self.owned = Vec::new();
                self.revokes = !one_in(3);
                (format!("minimal-{}-{}", self.process, self.joins).into(), 0)
            }
        };
        self.is_subscribed = epoch == 0 || self.is_subscribed != one_in(12);
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group)
            .with_member_id(id.clone())
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_subscribed_topic_names(Some(Vec::from_iter(self.is_subscribed.then(|| self.topic.clone()))))
            .with_topic_partitions(Some(self.owned.clone()));
        let response = ask(coordinator, &request).await?;
        match ErrorCode::from_wire(response.error_code) {
            _ if !is_current => {}
            ErrorCode::None if epoch >= 0 => {
                self.identities.set(Some((id, response.member_epoch)));
                if let Some(assignment) = response.assignment.filter(|_| self.revokes || self.owned.is_empty()) {
                    let topics = assignment.topic_partitions.into_iter();
                    self.owned = topics
                        .map(|it| TopicPartitions::default().with_topic_id(it.topic_id).with_partitions(it.partitions))
                        .collect();
                }
            }
            ErrorCode::None
            | ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::GroupIdNotFound => {
                self.identities.set(None);
            }
            _ => {}
        }
        Some(response.error_code)
    }
}

/// A member of a classic group.
#[derive(Default)]
struct ClassicMember {
    /// The member id for the next JoinGroup.
    id: StrBytes,
    identities: Identities<Identity>,
    /// The assignments for its next SyncGroup, if it has yet to send one in its generation.
    assignments: Option<Vec<SyncGroupRequestAssignment>>,
}

/// Runs a member of a classic group until the client stops.
pub(super) async fn run_classic(cluster: &Cluster, spec: &ClientSpec) {
    let mut coordinator = Coordinator::new(spec, "members", false);
    let mut member = ClassicMember::default();
    while keep_pace(spec).await {
        if let Some(connection) = coordinator.connect(cluster, ConnectionPurpose::Group).await {
            let code = member.step(&connection, GroupId(coordinator.key.clone()), spec).await;
            if code.is_none() {
                connection.close();
            }
            coordinator.on_result(code);
        }
    }
}

impl ClassicMember {
    async fn step(&mut self, coordinator: &Connection, group: GroupId, spec: &ClientSpec) -> Option<i16> {
        let sent = self.identities.draw().filter(|_| !one_in(LEAVES_EVERY));
        let is_current = sent == self.identities.current;
        let Some((id, generation)) = sent else { return self.join(coordinator, group, spec).await };
        let syncs = if is_current { self.assignments.is_some() && !one_in(4) } else { one_in(3) };
        let code = if is_current && one_in(LEAVES_EVERY) {
            let members = vec![MemberIdentity::default().with_member_id(id)];
            ask(coordinator, &LeaveGroupRequest::default().with_group_id(group).with_members(members)).await?.error_code
        } else if syncs {
            let request =
                SyncGroupRequest::default().with_group_id(group).with_member_id(id).with_generation_id(generation);
            let request = request.with_protocol_type(Some(PROTOCOL.into())).with_protocol_name(Some(PROTOCOL.into()));
            let request = request.with_assignments(self.assignments.take_if(|_| is_current).unwrap_or_default());
            coordinator.call_with_timeout(&request, 3 * TIMEOUT).await.ok()?.error_code
        } else if one_in(4) {
            commit(coordinator, group, topic_name(&spec.topic.name), (id, generation)).await?
        } else {
            let request = HeartbeatRequest::default().with_group_id(group).with_member_id(id);
            ask(coordinator, &request.with_generation_id(generation)).await?.error_code
        };
        if is_current && code != 0 {
            self.identities.set(None);
        }
        Some(code)
    }

    async fn join(&mut self, coordinator: &Connection, group: GroupId, spec: &ClientSpec) -> Option<i16> {
        let protocol =
            JoinGroupRequestProtocol::default().with_name(PROTOCOL.into()).with_metadata(pick(&["a", "b"]).into());
        let request = JoinGroupRequest::default()
            .with_group_id(group)
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(spec.options.classic_protocol().session_timeout.as_millis() as i32)
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_protocol_type(PROTOCOL.into())
            .with_protocols(vec![protocol]);
        let response = coordinator.call_with_timeout(&request, 3 * TIMEOUT).await.ok()?;
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => {
                let assign = |id: StrBytes| {
                    SyncGroupRequestAssignment::default().with_assignment(id.to_string().into()).with_member_id(id)
                };
                self.assignments = Some(response.members.into_iter().map(|member| assign(member.member_id)).collect());
                self.identities.set(Some((response.member_id, response.generation_id)));
            }
            ErrorCode::MemberIdRequired => self.id = response.member_id,
            ErrorCode::UnknownMemberId => self.id = StrBytes::default(),
            _ => {}
        }
        Some(response.error_code)
    }
}
