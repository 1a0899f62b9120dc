//! Pure. The response that a coordinator owes to a request about membership, and its comparison with the real one.
//!
//! The model decides an answer in the operation that the request has caused, or in a later one if the request waits for
//! a rebalance. The response follows once the log is committed. A coordinator that cannot commit may fail any request.

use super::{
    consumer::{PartitionSet, sent_partitions},
    is_unavailable, require_committed, require_equal,
    settings::Settings,
};
use crate::ledger::{Exemption, Ledger, ServedRequest};
use bytes::Bytes;
use client::{PartitionName, consumer::consumer_protocol::decode_assignment};
use collections::SortedSet;
use groups::ids::{InstanceId, MemberId};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{Offset, TopicPartition},
    messages::{
        ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
    },
};

/// The APIs that have an [`GroupAnswer`].
pub(super) const APIS: [ApiKey; 5] =
    [api::JOIN_GROUP, api::SYNC_GROUP, api::HEARTBEAT, api::LEAVE_GROUP, api::CONSUMER_GROUP_HEARTBEAT];

/// The first version of LeaveGroup with a list of members (KIP-345).
pub(super) const LEAVE_LIST_SINCE: i16 = 3;
/// The first version of JoinGroup with instance ids (KIP-345).
const JOIN_INSTANCES_SINCE: i16 = 5;
/// The first version of JoinGroup that returns the protocol type (KIP-559).
const JOIN_PROTOCOL_TYPE_SINCE: i16 = 7;
/// The first version of SyncGroup that must name the protocol (KIP-559).
const SYNC_PROTOCOL_SINCE: i16 = 5;

#[derive(Debug)]
pub(super) enum GroupAnswer {
    /// The request waits for other members.
    Held,
    /// A response that has nothing but this code.
    Code(ErrorCode),
    Joined(Generation),
    /// The bytes that the leader of a classic group has sent for the member.
    Synced(Bytes),
    /// The assignment of a classic member of a consumer group.
    SyncedPartitions(SortedSet<PartitionName>),
    /// The code for each member that a LeaveGroup names.
    Left(Vec<ErrorCode>),
    /// A successful ConsumerGroupHeartbeat.
    Reconciled(Reconciliation),
}

/// A generation, as a JoinGroup response shows it to one member.
#[derive(Debug)]
pub(super) struct Generation {
    pub number: i32,
    pub member: MemberId,
    pub leader: MemberId,
    pub protocol_type: String,
    pub protocol: String,
    /// The members with their metadata, if the leader gets the response.
    pub members: Vec<(MemberId, Option<InstanceId>, Bytes)>,
    pub skips_assignment: bool,
}

#[derive(Debug)]
pub(super) struct Reconciliation {
    pub member: MemberId,
    pub epoch: i32,
    pub interval_ms: u64,
    pub assignment: PartitionSet,
    /// Whether the member already knows the assignment, so that the response may omit it.
    pub is_known: bool,
}

/// An answer, with the circumstances of the operation that has decided it.
pub(super) struct OwedAnswer {
    pub answer: GroupAnswer,
    pub has_failed_append: bool,
    /// The end of the group's records at that time.
    pub changed_until: Option<(TopicPartition, Offset)>,
    pub exemption: Option<Exemption>,
}

/// Returns the group that a well-formed request of one of the [`APIS`] names.
pub(super) fn group_of(served: &ServedRequest) -> Option<&GroupId> {
    Some(match served.head.api_key {
        api::JOIN_GROUP => &served.request::<JoinGroupRequest>()?.group_id,
        api::SYNC_GROUP => &served.request::<SyncGroupRequest>()?.group_id,
        api::HEARTBEAT => &served.request::<HeartbeatRequest>()?.group_id,
        api::LEAVE_GROUP => &served.request::<LeaveGroupRequest>()?.group_id,
        _ => &served.request::<ConsumerGroupHeartbeatRequest>()?.group_id,
    })
}

/// Returns the code of the whole response, if the request has one.
pub(super) fn error_of(served: &ServedRequest) -> Option<ErrorCode> {
    Some(ErrorCode::from_wire(match served.head.api_key {
        api::JOIN_GROUP => served.response::<JoinGroupRequest>()?.error_code,
        api::SYNC_GROUP => served.response::<SyncGroupRequest>()?.error_code,
        api::HEARTBEAT => served.response::<HeartbeatRequest>()?.error_code,
        api::LEAVE_GROUP => served.response::<LeaveGroupRequest>()?.error_code,
        _ => served.response::<ConsumerGroupHeartbeatRequest>()?.error_code,
    }))
}

/// Checks the error of a request that has not reached its group (`GroupCoordinatorService`).
pub(super) fn check_unserved(served: &ServedRequest, error: ErrorCode, settings: &Settings) -> Result<(), String> {
    use ErrorCode::*;
    let is_right = match error {
        GroupAuthorizationFailed => true,
        InvalidGroupId => group_of(served).is_some_and(|group| group.is_empty()),
        InvalidSessionTimeout => served
            .request::<JoinGroupRequest>()
            .is_some_and(|request| !settings.classic_sessions_ms.contains(&request.session_timeout_ms.into())),
        InconsistentGroupProtocol => served.request::<SyncGroupRequest>().is_some_and(|request| {
            let lacks_protocol = request.protocol_type.is_none() || request.protocol_name.is_none();
            served.version() >= SYNC_PROTOCOL_SINCE && lacks_protocol
        }),
        // This is how SyncGroup reports a coordinator that is loading.
        RebalanceInProgress => served.is(&[api::SYNC_GROUP]),
        TopicAuthorizationFailed
        | InvalidRequest
        | UnsupportedVersion
        | UnsupportedAssignor
        | InvalidRegularExpression => served.is(&[api::CONSUMER_GROUP_HEARTBEAT]),
        _ => is_unavailable(error),
    };
    if is_right { Ok(()) } else { Err(format!("returned {error} without having asked the group")) }
}

impl OwedAnswer {
    /// Compares the response, whose code is `error`, with the answer.
    pub fn check(&self, ledger: &Ledger, served: &ServedRequest, error: ErrorCode) -> Result<(), String> {
        if is_unavailable(error) || self.has_failed_append && !error.is_none() {
            return Ok(());
        }
        let expected = match &self.answer {
            GroupAnswer::Held => return Err(format!("returned {error}, but must wait for the rebalance")),
            GroupAnswer::Code(code) => *code,
            GroupAnswer::Left(codes) if served.version() < LEAVE_LIST_SINCE => codes[0],
            _ => ErrorCode::None,
        };
        if error != expected {
            return Err(format!("returned {error} instead of {expected}"));
        }
        require_committed(ledger, served, self.changed_until)?;
        self.answer.check_contents(served)
    }
}

impl GroupAnswer {
    fn check_contents(&self, served: &ServedRequest) -> Result<(), String> {
        match self {
            Self::Held | Self::Code(_) => Ok(()),
            Self::Joined(generation) => generation.check(served),
            Self::Synced(assignment) => {
                require_equal("returned the assignment", synced_assignment(served)?, assignment)
            }
            Self::SyncedPartitions(partitions) => require_equal(
                "returned the assignment",
                decode_assignment(synced_assignment(served)?).as_ref(),
                Ok(partitions),
            ),
            Self::Left(_) if served.version() < LEAVE_LIST_SINCE => Ok(()),
            Self::Left(codes) => check_departures(served, codes),
            Self::Reconciled(reconciliation) => reconciliation.check(served),
        }
    }
}

/// Returns the assignment of a successful SyncGroup. Its response must repeat the protocol of its request, which the group
/// has accepted (KIP-559).
fn synced_assignment(served: &ServedRequest) -> Result<&Bytes, String> {
    let request = served.request::<SyncGroupRequest>().expect("the answer is that of a SyncGroup");
    let response = served.response::<SyncGroupRequest>().expect("the request has succeeded");
    let sent = (&request.protocol_type, &request.protocol_name);
    require_equal("returned the protocol", (&response.protocol_type, &response.protocol_name), sent)?;
    Ok(&response.assignment)
}

/// Checks that a LeaveGroup response repeats the ids of its request, each with its code.
fn check_departures(served: &ServedRequest, codes: &[ErrorCode]) -> Result<(), String> {
    let request = served.request::<LeaveGroupRequest>().expect("the answer is that of a LeaveGroup");
    let response = served.response::<LeaveGroupRequest>().expect("the request has succeeded");
    let named = request.members.iter().zip(codes);
    let expected = named.map(|(member, code)| (&member.member_id, &member.group_instance_id, *code));
    let results = response.members.iter();
    let returned =
        results.map(|member| (&member.member_id, &member.group_instance_id, ErrorCode::from_wire(member.error_code)));
    require_equal::<Vec<_>>("returned for its members", returned.collect(), expected.collect())
}

impl Generation {
    fn check(&self, served: &ServedRequest) -> Result<(), String> {
        let response = served.response::<JoinGroupRequest>().expect("the answer is that of a JoinGroup");
        require_equal("returned the generation", response.generation_id, self.number)?;
        require_equal("returned the member id", response.member_id.as_str(), &self.member)?;
        require_equal("returned the leader", response.leader.as_str(), &self.leader)?;
        require_equal("returned the protocol", response.protocol_name.as_deref(), Some(&self.protocol))?;
        if served.version() >= JOIN_PROTOCOL_TYPE_SINCE {
            require_equal("returned the protocol type", response.protocol_type.as_deref(), Some(&self.protocol_type))?;
        }
        require_equal("returned skip_assignment", response.skip_assignment, self.skips_assignment)?;

        let has_instances = served.version() >= JOIN_INSTANCES_SINCE;
        let mut expected = SortedSet::new();
        for (id, instance, metadata) in &self.members {
            expected.insert((&**id, instance.as_deref().filter(|_| has_instances), metadata));
        }
        let members = response.members.iter();
        let returned =
            members.map(|member| (member.member_id.as_str(), member.group_instance_id.as_deref(), &member.metadata));
        require_equal("returned the members", returned.collect(), expected)
    }
}

impl Reconciliation {
    fn check(&self, served: &ServedRequest) -> Result<(), String> {
        let response = served.response::<ConsumerGroupHeartbeatRequest>().expect("the answer is that of a heartbeat");
        require_equal("returned the epoch", response.member_epoch, self.epoch)?;
        require_equal("returned the member id", response.member_id.as_deref(), Some(&self.member))?;
        require_equal("returned the interval", i64::from(response.heartbeat_interval_ms), self.interval_ms as i64)?;

        let topics = response.assignment.as_ref().map(|assignment| assignment.topic_partitions.iter());
        let returned = topics.map(|topics| sent_partitions(topics.map(|topic| (topic.topic_id, &topic.partitions))));
        if returned.is_none() && self.is_known {
            return Ok(());
        }
        require_equal("returned the assignment", returned.as_ref(), Some(&self.assignment))
    }
}
