//! The requests with which the `impostor` workload joins, stays in, leaves and describes its group.

use super::{GroupProtocol, Identity, Impostor, draw_instance, one_in, pick, profile::Profile, send};
use client::{
    Connection, PartitionName,
    consumer::consumer_protocol::{decode_subscription, encode_assignment},
};
use protocol::{
    error_code::ErrorCode,
    ids::PartitionIndex,
    messages::{
        ConsumerGroupDescribeRequest, DescribeGroupsRequest, HeartbeatRequest, LeaveGroupRequest, ListGroupsRequest,
        ShareGroupHeartbeatRequest, StrBytes, SyncGroupRequest, consumer_group_heartbeat_request::TopicPartitions,
        leave_group_request::MemberIdentity, sync_group_request::SyncGroupRequestAssignment, topic_name,
    },
};
use runtime::{rand, time};

/// In every third period of this length, all clients join as classic members. A single other one upgrades the group.
const PERIOD_MS: i64 = 4_000;
/// A topic that does not exist. A member that subscribes to it gets no partitions.
pub(super) const MISSING_TOPIC: &str = "missing";

/// Returns the oldest version that can carry the identity, given the first one with instance ids.
fn oldest_version(identity: &Identity, instances_since: i16) -> i16 {
    if identity.instance.is_some() { instances_since } else { 0 }
}

impl Impostor<'_> {
    pub(super) async fn join(&mut self, coordinator: &Connection) -> Option<i16> {
        use GroupProtocol::{Classic, Consumer, Share};
        let is_classic_period = time::wall_now() / PERIOD_MS % 3 == 0;
        let protocol = if is_classic_period { Classic } else { pick(&[Classic, Classic, Consumer, Consumer, Share]) };
        let member =
            if protocol == Classic { String::new() } else { format!("{}-{:x}", self.name, rand::next() as u32) };
        self.vary_at_times();
        let identity = Identity { protocol, member: member.into(), instance: self.profile.instance.clone(), epoch: 0 };
        self.join_as(coordinator, identity).await
    }

    fn vary_at_times(&mut self) {
        if one_in(2) {
            self.profile.vary();
        }
    }

    async fn rejoin(&mut self, coordinator: &Connection, identity: Identity) -> Option<i16> {
        self.vary_at_times();
        self.join_as(coordinator, identity).await
    }

    async fn join_as(&mut self, coordinator: &Connection, mut identity: Identity) -> Option<i16> {
        identity.epoch = 0;
        self.set_identity(Some(identity.clone()));
        self.owned.clear();
        let code = match identity.protocol {
            GroupProtocol::Classic => self.join_classic(coordinator, identity).await?,
            GroupProtocol::Consumer => self.consumer_heartbeat(coordinator, identity).await?,
            GroupProtocol::Share => self.share_heartbeat(coordinator, identity).await?,
        };
        if code != 0 && code != ErrorCode::MemberIdRequired.code() {
            self.own = None;
        }
        if [ErrorCode::InconsistentGroupProtocol, ErrorCode::InvalidSessionTimeout]
            .contains(&ErrorCode::from_wire(code))
        {
            self.profile = Profile::new(&self.spec.topic.name);
        }
        self.stall_one_time_in(10);
        Some(code)
    }

    /// Sends what keeps a member in its group. With its own identity, the client also acts on the response.
    pub(super) async fn stay(&mut self, coordinator: &Connection, sender: Identity) -> Option<i16> {
        let is_own = self.own.as_ref() == Some(&sender);
        if is_own && (sender.epoch == 0 || one_in(16)) {
            return self.rejoin(coordinator, sender).await;
        }

        // In the newer protocols, an epoch below 1 would join or leave.
        let protocol = if sender.epoch < 1 || !is_own && one_in(6) { GroupProtocol::Classic } else { sender.protocol };
        let code = match protocol {
            GroupProtocol::Classic => self.sync_or_heartbeat(coordinator, sender.clone(), is_own).await?,
            GroupProtocol::Consumer => self.consumer_heartbeat(coordinator, sender.clone()).await?,
            GroupProtocol::Share => self.share_heartbeat(coordinator, sender.clone()).await?,
        };
        match ErrorCode::from_wire(code) {
            _ if !is_own => {}
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::FencedMemberEpoch => {
                return self.rejoin(coordinator, sender).await;
            }
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId | ErrorCode::GroupIdNotFound => {
                self.set_identity(None)
            }
            _ => {}
        }
        Some(code)
    }

    /// Sends a heartbeat as the background thread of a consumer does whose application is stuck.
    pub(super) async fn heartbeat_without_acting(&mut self, coordinator: &Connection, sender: Identity) -> Option<i16> {
        match sender.protocol {
            GroupProtocol::Classic => self.classic_heartbeat(coordinator, sender).await,
            GroupProtocol::Share => self.share_heartbeat(coordinator, sender).await,
            GroupProtocol::Consumer => {
                let owned = self.owned.clone();
                let code = self.consumer_heartbeat(coordinator, sender).await;
                self.owned = owned;
                code
            }
        }
    }

    pub(super) async fn leave(&mut self, coordinator: &Connection) -> Option<i16> {
        let mut sender = self.draw_identity();
        sender.epoch = -1;
        match sender.protocol {
            GroupProtocol::Share => return self.share_heartbeat(coordinator, sender).await,
            GroupProtocol::Consumer if !one_in(4) => {
                if sender.instance.is_some() && one_in(2) {
                    sender.epoch = -2;
                }
                return self.consumer_heartbeat(coordinator, sender).await;
            }
            GroupProtocol::Classic | GroupProtocol::Consumer => {}
        }

        let request = LeaveGroupRequest::default().with_group_id(self.group.clone());
        if one_in(6) {
            return Some(super::call(coordinator, 2, &request.with_member_id(sender.member)).await?.error_code);
        }
        let mut members =
            vec![MemberIdentity::default().with_member_id(sender.member).with_group_instance_id(sender.instance)];
        if one_in(4) {
            members.push(MemberIdentity::default().with_group_instance_id(draw_instance()));
        }
        Some(send(coordinator, 3, &request.with_members(members)).await?.error_code)
    }

    async fn join_classic(&mut self, coordinator: &Connection, sender: Identity) -> Option<i16> {
        let request = self
            .profile
            .join_request()
            .with_group_id(self.group.clone())
            .with_member_id(sender.member.clone())
            .with_group_instance_id(sender.instance.clone());
        let response = send(coordinator, oldest_version(&sender, 5).max(1), &request).await?;
        self.own = Some(Identity { member: response.member_id, epoch: response.generation_id.max(0), ..sender });
        self.protocol = response.protocol_name;

        let topic = &self.spec.topic;
        let mut subscribers = response.members;
        subscribers.retain(|member| {
            decode_subscription(&member.metadata).is_ok_and(|subscription| subscription.topics.contains(&*topic.name))
        });
        let mut assignments = Vec::new();
        for (first, member) in (0..).zip(&subscribers) {
            let indexes = (first..topic.partitions).step_by(subscribers.len());
            let partitions = indexes.map(|index| PartitionName::new(&topic.name, PartitionIndex(index))).collect();
            let assignment = SyncGroupRequestAssignment::default().with_member_id(member.member_id.clone());
            assignments.push(assignment.with_assignment(encode_assignment(&partitions)));
        }
        self.assignments = Some(assignments);
        Some(response.error_code)
    }

    async fn sync_or_heartbeat(&mut self, coordinator: &Connection, sender: Identity, is_own: bool) -> Option<i16> {
        let oldest = oldest_version(&sender, 3);
        let protocol = self.protocol.clone().filter(|_| !one_in(16)).unwrap_or("uniform".into());
        let assignments = self.assignments.take_if(|_| is_own);
        if assignments.is_some() || one_in(4) {
            let request = SyncGroupRequest::default()
                .with_group_id(self.group.clone())
                .with_member_id(sender.member)
                .with_group_instance_id(sender.instance)
                .with_generation_id(sender.epoch)
                .with_protocol_type(Some(self.profile.protocol_type.into()))
                .with_protocol_name(Some(protocol))
                .with_assignments(assignments.unwrap_or_default());
            return Some(send(coordinator, oldest, &request).await?.error_code);
        }
        self.classic_heartbeat(coordinator, sender).await
    }

    async fn classic_heartbeat(&mut self, coordinator: &Connection, sender: Identity) -> Option<i16> {
        let oldest = oldest_version(&sender, 3);
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(sender.member)
            .with_group_instance_id(sender.instance)
            .with_generation_id(sender.epoch);
        Some(send(coordinator, oldest, &request).await?.error_code)
    }

    async fn consumer_heartbeat(&mut self, coordinator: &Connection, sender: Identity) -> Option<i16> {
        let is_full = sender.epoch == 0 || one_in(3);
        let changed = (sender.epoch > 0 && one_in(4)).then(|| self.profile.vary());
        let request = self
            .profile
            .heartbeat_request(|field| is_full || changed == Some(field))
            .with_group_id(self.group.clone())
            .with_member_id(sender.member.clone())
            .with_instance_id(sender.instance.clone())
            .with_member_epoch(sender.epoch)
            .with_topic_partitions((is_full || !one_in(3)).then(|| self.owned.clone()));

        // Version 0 has no regular expression.
        let response = send(coordinator, i16::from(request.subscribed_topic_regex.is_some()), &request).await?;
        if response.error_code == 0
            && self.adopt_epoch(sender, response.member_epoch)
            && let Some(assignment) = response.assignment
        {
            self.owned.clear();
            for topic in assignment.topic_partitions {
                self.owned
                    .push(TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions));
            }
        }
        Some(response.error_code)
    }

    async fn share_heartbeat(&mut self, coordinator: &Connection, sender: Identity) -> Option<i16> {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(sender.member.clone())
            .with_member_epoch(sender.epoch)
            .with_subscribed_topic_names((sender.epoch == 0).then(|| vec![topic_name(MISSING_TOPIC)]));
        let response = send(coordinator, 0, &request).await?;
        if response.error_code == 0 {
            self.adopt_epoch(sender, response.member_epoch);
        }
        Some(response.error_code)
    }

    /// Takes the member epoch of a response if the request had the client's own member id, and returns whether it had.
    fn adopt_epoch(&mut self, sender: Identity, epoch: i32) -> bool {
        let Some(own) = self.own.clone().filter(|own| own.member == sender.member) else {
            self.remember(Identity { epoch, ..sender });
            return false;
        };
        self.set_identity((epoch >= 0).then_some(Identity { epoch, ..own }));
        true
    }

    /// Lists or describes groups, which is also how the client learns the identities of other members.
    pub(super) async fn describe(&mut self, coordinator: &Connection) -> Option<i16> {
        if one_in(4) {
            let filter = |names: &[&'static str]| Vec::from_iter(one_in(2).then(|| StrBytes::from(pick(names))));
            let request = ListGroupsRequest::default()
                .with_states_filter(filter(&["Empty", "stable", "RECONCILING", "PreparingRebalance"]))
                .with_types_filter(filter(&["classic", "Consumer", "share"]));
            return Some(send(coordinator, 5, &request).await?.error_code);
        }

        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![self.group.clone()]);
        for member in send(coordinator, 1, &request).await?.groups.pop()?.members {
            let protocol = if member.member_type == 0 { GroupProtocol::Classic } else { GroupProtocol::Consumer };
            self.remember(Identity {
                protocol,
                member: member.member_id,
                instance: member.instance_id,
                epoch: member.member_epoch,
            });
        }

        let request = DescribeGroupsRequest::default().with_groups(vec![self.group.clone()]);
        let described = send(coordinator, 0, &request).await?.groups.pop()?;
        let epoch = self.own.as_ref().map_or(1, |own| own.epoch);
        for member in described.members {
            let protocol = GroupProtocol::Classic;
            self.remember(Identity { protocol, member: member.member_id, instance: member.group_instance_id, epoch });
        }
        Some(described.error_code)
    }
}
