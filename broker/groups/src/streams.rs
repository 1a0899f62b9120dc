//! Pure. A streams group (KIP-1071): the threads of a Kafka Streams application, and the tasks that they run.
//!
//! It rebalances like a consumer group, one heartbeat at a time, but it assigns *tasks*, and its members send a
//! *topology* instead of subscriptions:
//!
//! 1. The first member supplies the topology (`broker/groups/src/streams/request.rs`).
//! 2. The topology and the topic metadata determine the tasks and the internal topics. Until all topics exist with the
//!    right partition counts, the group is `NotReady` and has no tasks (`broker/groups/src/streams/topology.rs`).
//! 3. A change of the members, the topics or the settings bumps the group epoch
//!    (`broker/groups/src/streams/heartbeat.rs`), and the assignor computes a new target assignment
//!    (`broker/groups/src/streams/assignor.rs`).
//! 4. Each member revokes the tasks that it loses, and gets new ones as others release them
//!    (`broker/groups/src/streams/reconcile.rs`).
//!
//! Like Kafka 4.4, it has no warm-up tasks, no rack awareness, no source patterns, no changes of the topology and no
//! online migration.

mod assignor;
mod describe;
mod endpoints;
mod heartbeat;
mod members;
mod reconcile;
mod request;
mod state;
mod topology;

pub use heartbeat::{StreamsHeartbeatResult, StreamsMembershipConfig};
pub use request::{StreamsHeartbeat, topology_topics};
pub use topology::WRONG_PARTITION_COUNT;
pub(crate) use {
    heartbeat::StreamsHeartbeatContext,
    state::{StreamsDraft, StreamsGroupState},
};

use crate::consumer::{HeartbeatError, MemberTimers, millis};
use crate::ids::{GroupId, MemberId};
use crate::record::{Record, StreamsRecord, TaskId};
use collections::SortedMap;
use instrumentation::mutant;
use protocol::{
    error_code::ErrorCode,
    ids::{MonotonicMillis, Offset},
    messages::StrBytes,
};
use std::{sync::Arc, time::Duration};
use topology::ConfiguredTopology;

/// The reason why a request to a streams group is rejected. A rejected request changes no state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamsGroupError {
    /// The request fails validation, or needs something that Kafka 4.4 lacks: `INVALID_REQUEST`.
    #[error("{0}")]
    InvalidRequest(String),
    /// The topology is malformed or too large: `STREAMS_INVALID_TOPOLOGY`.
    #[error("{0}")]
    InvalidTopology(String),
    /// No group has the id: `GROUP_ID_NOT_FOUND`.
    #[error("Group {0} not found.")]
    NotFound(GroupId),
    /// A group of another type has the id: `GROUP_ID_NOT_FOUND`.
    #[error("Group {0} is not a streams group.")]
    OtherType(GroupId),
    /// The group has `group.streams.max.size` members: `GROUP_MAX_SIZE_REACHED`.
    #[error("The streams group has reached its maximum capacity of {0} members.")]
    Full(usize),
    /// The member is unknown or fenced, as it would be in a consumer group.
    #[error(transparent)]
    Membership(#[from] HeartbeatError),
    /// An error that needs no more than the message of its code.
    #[error("{}", .0.message())]
    Code(ErrorCode),
}

impl From<ErrorCode> for StreamsGroupError {
    fn from(code: ErrorCode) -> Self {
        Self::Code(code)
    }
}

impl StreamsGroupError {
    /// Returns the Kafka error code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::InvalidTopology(_) => ErrorCode::StreamsInvalidTopology,
            Self::NotFound(_) | Self::OtherType(_) => ErrorCode::GroupIdNotFound,
            Self::Full(_) => ErrorCode::GroupMaxSizeReached,
            Self::Membership(error) => error.code(),
            Self::Code(code) => *code,
        }
    }
}

/// A condition that a successful heartbeat reports (`StreamsGroupHeartbeatResponse.Status`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Status {
    code: StatusCode,
    detail: String,
}

/// For each task of which a process has state, the sum of its changelog offsets.
type TaskOffsets = SortedMap<TaskId, Offset>;

/// What a member has last reported about the state in its process.
#[derive(Clone, Debug, Default)]
struct ReportedOffsets {
    restored: Arc<TaskOffsets>,
    ends: Arc<TaskOffsets>,
}

/// The part of a group that heartbeats change, and that a failover loses.
#[derive(Clone, Debug, Default)]
struct VolatileState {
    /// The end of the initial rebalance delay.
    delayed_until: Option<MonotonicMillis>,
    /// The first member that has asked the application to shut down, until the group is empty.
    shutdown_requester: Option<MemberId>,
    /// A cache, valid for the metadata offset in it.
    configured: Option<Arc<ConfiguredTopology>>,
    /// A cache, valid until the next record.
    endpoint_epoch: Option<i32>,
}

impl VolatileState {
    /// Follows a record that has been applied to `state`.
    fn on_applied(&mut self, record: &StreamsRecord, state: &StreamsGroupState) {
        self.endpoint_epoch = None;
        if matches!(record, StreamsRecord::Topology(_)) {
            self.configured = None;
        }
        if state.members.is_empty() {
            self.shutdown_requester = None;
        }
    }

    fn shutdown_status(&self) -> Option<Status> {
        let member = self.shutdown_requester.as_ref()?;
        let detail = format!(
            "Streams group member {member} encountered a fatal error and requested a shutdown for the entire \
             application."
        );
        Some(Status { code: StatusCode::ShutdownApplication, detail })
    }
}

/// What a heartbeat changes outside the log. It takes effect after the heartbeat's records, and only with them.
#[derive(Debug)]
pub struct StreamsRefresh {
    volatile: VolatileState,
    session_timeout: Duration,
    /// The sender, unless it has left.
    staying: Option<(MemberId, ReportedOffsets)>,
}

impl StreamsRefresh {
    /// Returns the sender, unless it has left.
    pub(crate) fn staying_member(&self) -> Option<&MemberId> {
        self.staying.as_ref().map(|(member, _)| member)
    }
}

/// One streams group. The default is a group that does not exist.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamsGroup {
    pub state: StreamsGroupState,
    pub timers: MemberTimers,
    /// The group's `streams.session.timeout.ms` when it was loaded, or at its last heartbeat.
    pub session_timeout: Duration,
    volatile: VolatileState,
    offsets: SortedMap<MemberId, ReportedOffsets>,
}

impl StreamsGroup {
    /// Applies an appended record. Records with different keys may arrive in any order.
    pub fn apply(&mut self, record: &StreamsRecord) {
        self.state.apply(record);
        self.volatile.on_applied(record, &self.state);
        if let StreamsRecord::Member(member, None) = record {
            self.timers.remove(member);
            self.offsets.remove(member);
        }
        if let StreamsRecord::CurrentAssignment(member, _) = record {
            self.timers.stop_revocation(member);
        }
    }

    /// Completes a heartbeat whose records have been applied.
    pub fn refresh(&mut self, refresh: StreamsRefresh, now: MonotonicMillis) {
        self.volatile = refresh.volatile;
        self.session_timeout = refresh.session_timeout;
        if let Some((member, offsets)) = refresh.staying {
            self.start_timers(&member, now);
            self.offsets.insert(member, offsets);
        }
    }

    /// Restarts the timers of all members (`onLoaded`).
    pub fn restart_sessions(&mut self, now: MonotonicMillis) {
        self.timers = MemberTimers::default();
        for member in self.state.recorded_members() {
            self.start_timers(&member, now);
        }
    }

    #[mutant("streams-revocation-never-expires", rebalance_timeout.filter(|_| is_revoking) => None)]
    fn start_timers(&mut self, member: &MemberId, now: MonotonicMillis) {
        let is_revoking = self.state.current_of(member).is_some_and(|current| !current.pending_revocation.is_empty());
        let rebalance_timeout = self.state.member(member).map(|value| millis(value.rebalance_timeout_ms));
        self.timers.start(member, now, self.session_timeout, rebalance_timeout.filter(|_| is_revoking));
    }

    /// Returns the records that remove the members with an expired timeout.
    pub fn expire(&self, id: &GroupId, now: MonotonicMillis) -> Vec<Record> {
        let expired: Vec<MemberId> = self.timers.expired(now).into_keys().collect();
        let mut draft = StreamsDraft::new(id, self);
        if !expired.is_empty() {
            instrumentation::reachable!("streams group member is fenced after a timeout");
            draft.fence(&expired);
        }
        draft.into_records()
    }

    /// Returns the tombstones for all records of the group (`createGroupTombstoneRecords`).
    pub fn delete(&self, id: &GroupId) -> Vec<Record> {
        let mut draft = StreamsDraft::new(id, self);
        for member in self.state.recorded_members() {
            draft.remove_member(&member);
        }
        draft.add(StreamsRecord::TargetEpoch(None));
        draft.add(StreamsRecord::Group(None));
        draft.add(StreamsRecord::Topology(None));
        draft.into_records()
    }
}

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}
