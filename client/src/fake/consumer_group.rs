//! The fake coordinator's consumer protocol (KIP-848) group: ownership, target assignment and pending revocations for
//! the single test topic.

use super::{FakeCluster, TOPIC};
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::TopicId;
use protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

const HEARTBEAT_INTERVAL_MS: i32 = 100;

#[derive(Clone, Debug, Default)]
struct Member {
    instance_id: Option<String>,
    member_epoch: i32,
    /// The previous member epoch. It is still accepted, because the response with the current one may have been lost.
    previous_member_epoch: i32,
    /// Whether the static member has left temporarily.
    has_left: bool,
    is_subscribed: bool,
    /// The partitions that the member reports as owned.
    owned: SortedSet<i32>,
    /// The partitions that the coordinator has assigned to the member.
    assigned: SortedSet<i32>,
}

/// The consumer protocol members of the fake group.
#[derive(Debug, Default)]
pub(super) struct FakeConsumerGroup {
    group_epoch: i32,
    members: SortedMap<String, Member>,
    /// The server-side assignor that a member requested last.
    assignor: Option<String>,
}

impl FakeConsumerGroup {
    pub(super) fn ids(&self) -> impl Iterator<Item = String> + '_ {
        self.members.iter().filter(|(_, member)| !member.has_left).map(|(id, _)| id.clone())
    }

    pub(super) fn remove(&mut self, id: &str) {
        if self.members.remove(id).is_some() {
            self.group_epoch += 1;
        }
    }

    /// Validates the member epoch of a commit. Returns `None` for an unknown member.
    pub(super) fn check(&self, id: &str, member_epoch: i32) -> Option<ErrorCode> {
        let member = self.members.get(id)?;
        Some(if member.member_epoch == member_epoch { ErrorCode::None } else { ErrorCode::StaleMemberEpoch })
    }

    fn admit(&mut self, id: &str, request: &ConsumerGroupHeartbeatRequest) -> Result<(), ErrorCode> {
        let instance_id = request.instance_id.as_ref().map(ToString::to_string);
        if request.member_epoch != 0 {
            let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
            let missed_response =
                member.previous_member_epoch == request.member_epoch && request.topic_partitions.is_some();
            let is_valid_epoch = member.member_epoch == request.member_epoch || missed_response;
            return if is_valid_epoch { Ok(()) } else { Err(ErrorCode::FencedMemberEpoch) };
        }
        let same = self.members.iter().find(|(_, member)| instance_id.is_some() && member.instance_id == instance_id);
        let before = match same.map(|(before, member)| (before.clone(), member.clone())) {
            Some((before, member)) if !member.has_left && before != id => return Err(ErrorCode::UnreleasedInstanceId),
            Some((before, member)) => {
                self.members.remove(&before);
                member
            }
            None => {
                self.group_epoch += 1;
                Member::default()
            }
        };
        let owned = SortedSet::new();
        self.members.insert(id.to_owned(), Member { instance_id, has_left: false, owned, ..before });
        Ok(())
    }

    /// Computes a member's target assignment, round-robin over the subscribed members.
    fn target(&self, id: &str, partitions: i32) -> SortedSet<i32> {
        let subscribed = self.members.iter().filter(|(_, member)| member.is_subscribed);
        // Sort by instance id first, so that a static member's replacement inherits its partitions.
        let subscribed: SortedSet<_> = subscribed.map(|(id, member)| (&member.instance_id, id.as_str())).collect();
        let next = subscribed.iter().cycle().take(partitions as usize);
        (0..partitions).zip(next).filter(|(_, (_, next))| *next == id).map(|(index, _)| index).collect()
    }

    /// Reconciles a member: revokes the partitions outside its target, and assigns new ones once it has released those.
    fn reconcile(&mut self, id: &str, partitions: i32) {
        let target = self.target(id, partitions);
        let others = self.members.iter().filter(|(other, _)| *other != id);
        let held: SortedSet<i32> = others.flat_map(|(_, other)| other.owned.union(&other.assigned)).copied().collect();
        let member = self.members.get_mut(id).expect("the member was just admitted");
        member.assigned.retain(|partition| target.contains(partition));
        if member.owned.is_subset(&member.assigned) {
            member.assigned.extend(target.difference(&held));
            if member.member_epoch != self.group_epoch {
                member.previous_member_epoch = std::mem::replace(&mut member.member_epoch, self.group_epoch);
            }
        }
    }
}

impl super::group::FakeGroup {
    /// Returns the server-side assignor that a KIP-848 member requested.
    pub(crate) fn assignor(&self) -> Option<&str> {
        self.consumer_members.assignor.as_deref()
    }

    /// Returns the member epoch of a KIP-848 member.
    pub(crate) fn member_epoch(&self, id: &str) -> i32 {
        self.consumer_members.members[id].member_epoch
    }

    /// Bumps the group epoch (KIP-848), as a group metadata change would.
    pub(crate) fn bump_group_epoch(&mut self) {
        self.consumer_members.group_epoch += 1;
    }
}

pub(super) fn heartbeat(
    cluster: &FakeCluster,
    request: &ConsumerGroupHeartbeatRequest,
    injected_error: Option<ErrorCode>,
) -> ConsumerGroupHeartbeatResponse {
    let error_response = |code: ErrorCode| ConsumerGroupHeartbeatResponse::default().with_error_code(code.code());
    if let Some(code) = injected_error {
        return error_response(code);
    }
    let (topic_id, partitions) = {
        let state = cluster.shared.state.lock();
        (state.topic_id, state.partitions.len() as i32)
    };
    let id = request.member_id.to_string();
    cluster.group(|group| match handle_heartbeat(&mut group.consumer_members, &id, request, topic_id, partitions) {
        Ok(response) => response.with_member_id(Some(request.member_id.clone())),
        Err(code) => error_response(code),
    })
}

fn handle_heartbeat(
    members: &mut FakeConsumerGroup,
    id: &str,
    request: &ConsumerGroupHeartbeatRequest,
    topic_id: TopicId,
    partitions: i32,
) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
    let response = ConsumerGroupHeartbeatResponse::default();
    if request.member_epoch < 0 {
        let member = members.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)?;
        member.has_left = request.member_epoch == -2;
        if !member.has_left {
            members.remove(id);
        }
        return Ok(response.with_member_epoch(request.member_epoch));
    }
    members.admit(id, request)?;
    if let Some(assignor) = &request.server_assignor {
        members.assignor = Some(assignor.to_string());
    }
    let member = members.members.get_mut(id).expect("the member was just admitted");
    let assigned_before = member.assigned.clone();
    let was_subscribed = member.is_subscribed;
    if let Some(topics) = &request.subscribed_topic_names {
        member.is_subscribed = topics.iter().any(|topic| topic.as_str() == TOPIC);
    }
    if let Some(pattern) = request.subscribed_topic_regex.as_ref().filter(|pattern| !pattern.is_empty()) {
        let pattern = regex::Regex::new(pattern).map_err(|_| ErrorCode::InvalidRegularExpression)?;
        member.is_subscribed = pattern.is_match(TOPIC);
    }
    if member.is_subscribed != was_subscribed {
        members.group_epoch += 1;
    }
    let member = members.members.get_mut(id).expect("the member was just admitted");
    if let Some(topics) = &request.topic_partitions {
        let own = topics.iter().filter(|topic| topic.topic_id == topic_id.0);
        member.owned = own.flat_map(|topic| topic.partitions.iter().copied()).collect();
    }
    members.reconcile(id, partitions);
    let member = &members.members[id];
    let is_full = request.member_epoch == 0 || request.rebalance_timeout_ms != -1;
    let assignment = (is_full || member.assigned != assigned_before).then(|| {
        let topic = TopicPartitions::default()
            .with_topic_id(topic_id.0)
            .with_partitions(member.assigned.iter().copied().collect());
        Assignment::default().with_topic_partitions(vec![topic])
    });
    Ok(response
        .with_member_epoch(member.member_epoch)
        .with_heartbeat_interval_ms(HEARTBEAT_INTERVAL_MS)
        .with_assignment(assignment))
}
