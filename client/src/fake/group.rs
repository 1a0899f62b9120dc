//! A fake group coordinator for one group. It implements the rules that members rely on, and no timeout except a short
//! rebalance timeout.

use super::consumer_group::{self, FakeConsumerGroup};
use super::{FakeCluster, RequestFault};
use bytes::{Bytes, BytesMut};
use collections::{SortedMap, SortedSet};
use protocol::api;
use protocol::error_code::ErrorCode;
use protocol::frame::RequestHead;
use protocol::ids::BrokerId;
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::join_group_response::JoinGroupResponseMember;
use protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, GroupId, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchResponse, StrBytes, SyncGroupRequest, SyncGroupResponse, topic_name,
};
use runtime::time;
use std::time::Duration;

/// The rebalance timeout in milliseconds, after which members that have not rejoined are removed.
const REBALANCE_MS: u64 = 3000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Joining,
    Syncing,
    Stable,
}

#[derive(Clone, Debug, Default)]
struct FakeMember {
    instance_id: Option<StrBytes>,
    metadata: Bytes,
    has_joined: bool,
    assignment: Bytes,
}

/// The state of the single fake group. The group id in requests is ignored.
#[derive(Debug)]
pub(crate) struct FakeGroup {
    /// The broker that is the group coordinator.
    pub(crate) coordinator: BrokerId,
    phase: Phase,
    generation: i32,
    protocol: StrBytes,
    /// The member ids that the coordinator has issued (KIP-394).
    issued_ids: SortedSet<String>,
    members: SortedMap<String, FakeMember>,
    /// The members that use the consumer protocol (KIP-848).
    pub(super) consumer_members: FakeConsumerGroup,
    joining_since: u64,
    /// The committed offset, leader epoch and metadata of each partition.
    pub(crate) committed: SortedMap<(String, i32), (i64, i32, String)>,
}

impl FakeGroup {
    pub(crate) fn new() -> Self {
        Self {
            coordinator: BrokerId(1),
            phase: Phase::Joining,
            generation: 0,
            protocol: StrBytes::default(),
            issued_ids: SortedSet::new(),
            members: SortedMap::new(),
            consumer_members: FakeConsumerGroup::default(),
            joining_since: 0,
            committed: SortedMap::new(),
        }
    }

    /// Returns the ids of the members of both protocols.
    pub(crate) fn members(&self) -> Vec<String> {
        self.members.keys().cloned().chain(self.consumer_members.ids()).collect()
    }

    /// Returns the encoded assignment of each classic member, by member id.
    pub(crate) fn assignments(&self) -> SortedMap<String, Bytes> {
        self.members.iter().map(|(id, member)| (id.clone(), member.assignment.clone())).collect()
    }

    /// Returns the generation if the group is stable.
    pub(crate) fn stable_generation(&self) -> Option<i32> {
        (self.phase == Phase::Stable).then_some(self.generation)
    }

    /// Removes a member, as if its session had expired.
    pub(crate) fn evict(&mut self, member_id: &str) {
        self.issued_ids.remove(member_id);
        self.consumer_members.remove(member_id);
        if self.members.remove(member_id).is_some() {
            self.rebalance();
        }
    }

    fn rebalance(&mut self) {
        if self.phase != Phase::Joining {
            self.phase = Phase::Joining;
            self.joining_since = time::now().as_millis();
            for member in self.members.values_mut() {
                member.has_joined = false;
            }
        }
    }

    pub(super) fn check(&self, member_id: &str, generation: i32) -> ErrorCode {
        if let Some(code) = self.consumer_members.check(member_id, generation) {
            code
        } else if !self.members.contains_key(member_id) {
            ErrorCode::UnknownMemberId
        } else if generation != self.generation {
            ErrorCode::IllegalGeneration
        } else {
            ErrorCode::None
        }
    }

    /// Starts the next generation once all members have joined or the rebalance timeout has passed.
    fn try_complete_join(&mut self) {
        let is_timed_out = time::now().as_millis() >= self.joining_since + REBALANCE_MS;
        if self.phase != Phase::Joining || !(is_timed_out || self.members.values().all(|member| member.has_joined)) {
            return;
        }
        self.members.retain(|_, member| member.has_joined);
        self.generation += 1;
        self.phase = Phase::Syncing;
    }
}

impl FakeCluster {
    /// Runs a closure that reads or modifies the group.
    pub(crate) fn group<T>(&self, access: impl FnOnce(&mut FakeGroup) -> T) -> T {
        access(&mut self.shared.state.lock().group)
    }
}

/// Handles a group membership or offset request. Returns `None` for any other API.
pub(super) async fn handle(
    cluster: &FakeCluster,
    broker: BrokerId,
    head: &RequestHead,
    fault: Option<RequestFault>,
) -> Option<BytesMut> {
    let rejection = match fault {
        Some(RequestFault::Reject(code) | RequestFault::ApplyAndReject(code)) => Some(code),
        _ if head.api_key != api::FIND_COORDINATOR && cluster.group(|group| group.coordinator) != broker => {
            Some(ErrorCode::NotCoordinator)
        }
        _ => None,
    };
    let code = |done: ErrorCode| rejection.unwrap_or(done).code();
    use super::handlers::{body, encode};
    Some(match head.api_key {
        api::FIND_COORDINATOR => encode(head, &find(cluster, &body(head), rejection)),
        api::JOIN_GROUP => match rejection {
            Some(rejected) => encode(head, &JoinGroupResponse::default().with_error_code(rejected.code())),
            None => encode(head, &join(cluster, &body(head)).await),
        },
        api::SYNC_GROUP => match rejection {
            Some(rejected) => encode(head, &SyncGroupResponse::default().with_error_code(rejected.code())),
            None => encode(head, &sync(cluster, &body(head)).await),
        },
        api::HEARTBEAT => {
            let request: HeartbeatRequest = body(head);
            let status = cluster.group(|group| match group.check(&request.member_id, request.generation_id) {
                ErrorCode::None if group.phase == Phase::Joining => ErrorCode::RebalanceInProgress,
                other => other,
            });
            encode(head, &HeartbeatResponse::default().with_error_code(code(status)))
        }
        api::LEAVE_GROUP => {
            let request: LeaveGroupRequest = body(head);
            cluster.group(|group| {
                for member in &request.members {
                    group.evict(&member.member_id);
                }
            });
            encode(head, &LeaveGroupResponse::default().with_error_code(code(ErrorCode::None)))
        }
        api::CONSUMER_GROUP_HEARTBEAT => encode(head, &consumer_group::heartbeat(cluster, &body(head), rejection)),
        api::OFFSET_COMMIT => encode(head, &commit(cluster, &body(head), rejection)),
        api::OFFSET_FETCH => encode(head, &committed(cluster, &body(head), rejection)),
        _ => return None,
    })
}

fn find(
    cluster: &FakeCluster,
    request: &FindCoordinatorRequest,
    rejection: Option<ErrorCode>,
) -> FindCoordinatorResponse {
    let broker = cluster.group(|group| group.coordinator);
    let coordinator = |key: &StrBytes| {
        Coordinator::default()
            .with_key(key.clone())
            .with_node_id(broker.into())
            .with_error_code(rejection.map_or(0, ErrorCode::code))
    };
    FindCoordinatorResponse::default().with_coordinators(request.coordinator_keys.iter().map(coordinator).collect())
}

async fn join(cluster: &FakeCluster, request: &JoinGroupRequest) -> JoinGroupResponse {
    let rejected = |code: ErrorCode, id: &str| {
        JoinGroupResponse::default().with_error_code(code.code()).with_member_id(StrBytes::from_string(id.to_owned()))
    };
    let id = request.member_id.to_string();
    let mut joined_in = 0;
    let early = cluster.group(|group| {
        if id.is_empty() {
            let issued = format!("member-{}", group.issued_ids.len() + 1);
            group.issued_ids.insert(issued.clone());
            return Some(rejected(ErrorCode::MemberIdRequired, &issued));
        }
        if !group.issued_ids.contains(&id) {
            return Some(rejected(ErrorCode::UnknownMemberId, &id));
        }
        group.rebalance();
        group.protocol = request.protocols[0].name.clone();
        let member = FakeMember {
            instance_id: request.group_instance_id.clone(),
            metadata: request.protocols[0].metadata.clone(),
            has_joined: true,
            assignment: Bytes::new(),
        };
        group.members.insert(id.clone(), member);
        joined_in = group.generation;
        None
    });
    if let Some(early) = early {
        return early;
    }
    loop {
        let response = cluster.group(|group| {
            group.try_complete_join();
            match group.members.get(&id) {
                None => Some(rejected(ErrorCode::UnknownMemberId, &id)),
                // A member gets the response for the generation that it joined, even if the next rebalance has already
                // started.
                Some(_) => (group.generation > joined_in).then(|| generation(group, &id)),
            }
        });
        if let Some(response) = response {
            return response;
        }
        time::sleep(Duration::from_millis(5)).await;
    }
}

fn generation(group: &FakeGroup, id: &str) -> JoinGroupResponse {
    let leader = group.members.keys().next().expect("the requester is a member").clone();
    let listed = group.members.iter().filter(|_| leader == id).map(|(id, member)| {
        JoinGroupResponseMember::default()
            .with_member_id(StrBytes::from_string(id.clone()))
            .with_group_instance_id(member.instance_id.clone())
            .with_metadata(member.metadata.clone())
    });
    JoinGroupResponse::default()
        .with_generation_id(group.generation)
        .with_protocol_type(Some(StrBytes::from_static_str("consumer")))
        .with_protocol_name(Some(group.protocol.clone()))
        .with_member_id(StrBytes::from_string(id.to_owned()))
        .with_members(listed.collect())
        .with_leader(StrBytes::from_string(leader))
}

async fn sync(cluster: &FakeCluster, request: &SyncGroupRequest) -> SyncGroupResponse {
    let rejected = |code: ErrorCode| SyncGroupResponse::default().with_error_code(code.code());
    let id = request.member_id.to_string();
    loop {
        let response = cluster.group(|group| {
            let code = group.check(&id, request.generation_id);
            if !code.is_none() {
                return Some(rejected(code));
            }
            if group.phase == Phase::Syncing && !request.assignments.is_empty() {
                for assigned in &request.assignments {
                    if let Some(member) = group.members.get_mut(assigned.member_id.as_str()) {
                        member.assignment = assigned.assignment.clone();
                    }
                }
                group.phase = Phase::Stable;
            }
            match group.phase {
                Phase::Joining => Some(rejected(ErrorCode::RebalanceInProgress)),
                Phase::Syncing => None,
                Phase::Stable => {
                    Some(SyncGroupResponse::default().with_assignment(group.members[&id].assignment.clone()))
                }
            }
        });
        if let Some(response) = response {
            return response;
        }
        time::sleep(Duration::from_millis(5)).await;
    }
}

fn commit(cluster: &FakeCluster, request: &OffsetCommitRequest, rejection: Option<ErrorCode>) -> OffsetCommitResponse {
    cluster.group(|group| {
        let is_member = !request.member_id.is_empty();
        let outcome = match is_member {
            true => group.check(&request.member_id, request.generation_id_or_member_epoch),
            // A commit without a member id is allowed only while the group is empty.
            false if !group.members.is_empty() => ErrorCode::UnknownMemberId,
            false => ErrorCode::None,
        };
        let code = rejection.unwrap_or(outcome);
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                if code.is_none() {
                    let metadata = partition.committed_metadata.as_ref().map(ToString::to_string).unwrap_or_default();
                    let outcome = (partition.committed_offset, partition.committed_leader_epoch, metadata);
                    group.committed.insert((topic.name.to_string(), partition.partition_index), outcome);
                }
                OffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(code.code())
            });
            OffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
        });
        OffsetCommitResponse::default().with_topics(topics.collect())
    })
}

fn committed(cluster: &FakeCluster, request: &OffsetFetchRequest, rejection: Option<ErrorCode>) -> OffsetFetchResponse {
    let groups = request.groups.iter().map(|requested| {
        let checked =
            requested.member_id.as_ref().map(|id| cluster.group(|group| group.check(id, requested.member_epoch)));
        let code = rejection.or(checked).unwrap_or(ErrorCode::None);
        let topics = match &requested.topics {
            Some(topics) => {
                topics.iter().map(|topic| (topic.name.to_string(), topic.partition_indexes.clone())).collect()
            }
            None => cluster.group(|group| {
                let mut all: SortedMap<String, Vec<i32>> = SortedMap::new();
                for (topic, index) in group.committed.keys() {
                    all.entry(topic.clone()).or_default().push(*index);
                }
                all
            }),
        };
        let topics = topics.into_iter().map(|(topic, indexes)| {
            let partitions = indexes.iter().map(|index| committed_offset(cluster, &topic, *index)).collect();
            OffsetFetchResponseTopics::default().with_name(topic_name(&topic)).with_partitions(partitions)
        });
        OffsetFetchResponseGroup::default()
            .with_group_id(GroupId(requested.group_id.0.clone()))
            .with_topics(topics.collect())
            .with_error_code(code.code())
    });
    OffsetFetchResponse::default().with_groups(groups.collect())
}

fn committed_offset(cluster: &FakeCluster, topic: &str, index: i32) -> OffsetFetchResponsePartitions {
    // One lock for both, or a commit in between would hide the offset.
    let state = cluster.shared.state.lock();
    let key = (topic.to_owned(), index);
    let known = state.group.committed.get(&key).cloned();
    let is_pending = state.transactions.pending_offsets.contains_key(&key);
    let (offset, leader_epoch, metadata) = known.unwrap_or((-1, -1, String::new()));
    OffsetFetchResponsePartitions::default()
        .with_partition_index(index)
        .with_error_code(if is_pending { ErrorCode::UnstableOffsetCommit.code() } else { 0 })
        .with_committed_offset(offset)
        .with_committed_leader_epoch(leader_epoch)
        .with_metadata(Some(StrBytes::from_string(metadata)))
}
