//! Pure. A consumer group (KIP-848): its members, their target assignments and their current assignments.
//!
//! The coordinator never takes a partition from a live member. It computes a target assignment, and a member receives a
//! partition only after the previous owner has acknowledged its revocation.
//!
//! The replicated state changes only through [`ConsumerGroup::apply`]: request handlers borrow the group and return the
//! records to append. Member timers are not persisted, and restart when the group is loaded. After each request the
//! broker's coordinator applies the appended records, and then updates the timers.
//!
//! `broker/groups/src/consumer/rebalance.rs` has the steps of a rebalance.

mod classic;
mod describe;
mod downgrade;
mod draft;
mod heartbeat;
mod layered;
mod leave;
mod offsets;
mod owners;
mod rebalance;
mod reconcile;
mod regexes;
mod request;
mod state;
mod target;
mod timers;
mod topics;
mod upgrade;

#[cfg(test)]
mod tests;

pub(crate) use classic::ClassicJoinResult;
pub use describe::{
    ConsumerGroupDescription, ConsumerGroupListing, ConsumerGroupState, ConsumerMemberDescription, DeleteGroupError,
    DescribedPartitions, MemberType,
};
pub use heartbeat::{HeartbeatResponse, HeartbeatResult, SessionRefresh};
pub use layered::LayeredMap;
pub use leave::ExpiredMembers;
pub use offsets::OffsetValidationError;
pub use owners::PartitionOwner;
pub use request::{HeartbeatError, HeartbeatRequest};
pub use state::ReplicatedGroupState;
pub use timers::MemberTimeout;
pub use topics::{InvalidRegex, TopicSpec, Topics};
pub(crate) use upgrade::upgrade_records;

// The parts that share groups and streams groups have in common with consumer groups.
pub(crate) use {
    describe::with_names,
    heartbeat::updated,
    offsets::MEMBER_EPOCH_VERSION,
    request::is_blank,
    state::set,
    target::has_interval_passed,
    timers::MemberTimers,
    topics::{existing, metadata_hash},
};

use crate::assignors::Assignor;
use crate::ids::{GroupId, MemberId, TopicName};
use crate::record::Record;
use collections::SortedSet;
use instrumentation::mutant;
use protocol::ids::{MonotonicMillis, WallMillis};
use std::time::Duration;
use uuid::Uuid;

/// The configuration of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupConfig {
    /// How long a member may go without a heartbeat: `group.consumer.session.timeout.ms`.
    pub session_timeout: Duration,
    /// How often members must send a heartbeat: `group.consumer.heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// The minimum time between two runs of the assignor: `group.consumer.assignment.interval.ms` (KIP-1263).
    pub assignment_interval: Duration,
    /// The maximum number of members: `group.consumer.max.size`.
    pub size_max: usize,
    /// The assignors that members may choose; the first is the default: `group.consumer.assignors`.
    pub assignors: Vec<Assignor>,
    /// How often regular expressions are resolved again when no topic was created, because a client's permissions can
    /// change: `group.consumer.regex.refresh.interval.ms`.
    pub regex_refresh_interval: Duration,
    /// The maximum size of a member's record in bytes. The record must fit into one segment of `__consumer_offsets`
    /// (`offsets.topic.segment.bytes`).
    pub record_bytes_max: usize,
}

impl Default for ConsumerGroupConfig {
    /// Returns Kafka's defaults, except that the assignor runs at each change.
    fn default() -> Self {
        Self {
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(5),
            assignment_interval: Duration::ZERO,
            size_max: usize::MAX,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            regex_refresh_interval: Duration::from_secs(600),
            record_bytes_max: 104_857_600,
        }
    }
}

/// Per-group overrides of the timeouts; `None` keeps the broker's value (`GroupConfig`, KIP-848).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupTimeouts {
    /// `consumer.session.timeout.ms`
    pub session_timeout: Option<Duration>,
    /// `consumer.heartbeat.interval.ms`
    pub heartbeat_interval: Option<Duration>,
    /// `consumer.assignment.interval.ms`
    pub assignment_interval: Option<Duration>,
}

/// The inputs of a heartbeat other than the group and the request.
#[derive(Clone, Copy)]
pub struct HeartbeatContext<'a> {
    /// The topic metadata. It is the same for all clients, except that a regular expression matches only topics that
    /// this client may describe.
    pub topics: &'a dyn Topics,
    /// The group's configuration.
    pub config: &'a ConsumerGroupConfig,
    /// The wall clock time to write into records.
    pub wall: WallMillis,
    /// A random UUID, used as the member id if the request has none.
    pub random: Uuid,
}

/// Converts a timeout from a request; a negative value becomes zero.
pub(crate) fn millis(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0))
}

/// The state machine of one group that uses the consumer protocol.
#[derive(Clone, Debug)]
pub struct ConsumerGroup {
    state: ReplicatedGroupState,
    timers: MemberTimers,
    /// Whether the subscribed topics may have changed since the metadata hash was last computed. Not persisted: it is
    /// always set after loading.
    needs_refresh: bool,
}

impl ConsumerGroup {
    /// Creates a group that has no records yet.
    pub fn new(id: GroupId) -> Self {
        Self { state: ReplicatedGroupState::new(id), timers: MemberTimers::default(), needs_refresh: true }
    }

    /// Returns the replicated state.
    pub fn state(&self) -> &ReplicatedGroupState {
        &self.state
    }

    /// Applies an appended record, and cancels the timers of a removed member.
    ///
    /// Records with the same key must arrive in log order. Records with different keys may arrive in any order, because
    /// a log that is compacted while it is loaded has gaps (KAFKA-17306, KAFKA-19862).
    ///
    /// # Panics
    /// If the record belongs to another group.
    pub fn apply(&mut self, record: &Record) {
        self.state.apply(record);
        match record {
            Record::Member { member, value: None, .. } => self.timers.remove(member),
            Record::CurrentAssignment { member, .. } => self.timers.stop_revocation(member),
            Record::Member { .. }
            | Record::ConsumerGroup { .. }
            | Record::TargetEpoch { .. }
            | Record::TargetAssignment { .. }
            | Record::RegularExpression { .. }
            | Record::PartitionMetadata { .. }
            | Record::ClassicGroup { .. }
            | Record::Share { .. }
            | Record::Streams { .. }
            | Record::Offset { .. } => {}
        }
    }

    /// Whether the group has no live records, and can be dropped.
    pub fn is_absent(&self) -> bool {
        self.state.is_absent()
    }

    /// Starts the timers of all members after loading, because the times of their last heartbeats are not persisted
    /// (`onLoaded`).
    ///
    /// A log that has lost a batch can have an assignment without its member's record. Such a member gets a session as
    /// well, whose expiry releases its partitions. Kafka creates the member when it replays the assignment.
    pub fn on_loaded(&mut self, now: MonotonicMillis, config: &ConsumerGroupConfig) {
        (self.needs_refresh, self.timers) = (true, MemberTimers::default());
        let members: Vec<_> = self.state.members().keys().cloned().collect();
        for member in members {
            self.start_timers(&member, now, config);
        }
        let assigned = self.state.currents().keys().chain(self.state.targets().keys());
        for member in assigned.filter(|member| !self.state.members().contains_key(*member)) {
            self.timers.start(member, now, config.session_timeout, None);
        }
    }

    /// Restarts a member's session timeout after the records of its heartbeat are applied. Also restarts its revocation
    /// timeout if the partitions to revoke have changed. A member never expires unless this method or
    /// [`Self::on_loaded`] has started its timers (`scheduleConsumerGroupSessionTimeout`,
    /// `scheduleConsumerGroupRebalanceTimeout`).
    pub fn refresh_session(&mut self, session: &SessionRefresh, now: MonotonicMillis, config: &ConsumerGroupConfig) {
        self.needs_refresh &= !session.refreshed;
        self.start_timers(&session.member, now, config);
        let Some(value) = self.state.members().get(&session.member) else { return };
        if value.classic.is_none() {
            self.timers.stop_join_and_sync(&session.member);
        } else if session.joined {
            self.timers.start_sync(&session.member, now, millis(value.rebalance_timeout_ms));
        }
    }

    fn start_timers(&mut self, member: &MemberId, now: MonotonicMillis, config: &ConsumerGroupConfig) {
        let Some(value) = self.state.members().get(member) else { return };
        let session =
            value.classic.as_ref().map_or(config.session_timeout, |classic| millis(classic.session_timeout_ms));
        // Classic members revoke partitions by rejoining, which the join and sync timeouts cover.
        let revokes = value.classic.is_none() && self.state.is_revoking(member);
        let revocation = revokes.then(|| millis(value.rebalance_timeout_ms));
        self.timers.start(member, now, session, revocation);
    }

    /// Returns the next time at which [`Self::expire`] must run. Any other call may change it.
    pub fn next_deadline(&self) -> Option<MonotonicMillis> {
        self.timers.next_deadline()
    }

    /// Notes that these topics were created, deleted or expanded, and returns whether the group subscribes to any of
    /// them. If so, the next heartbeat checks whether the assignment must change (`onNewMetadataImage`,
    /// `requestMetadataRefresh`).
    #[mutant("group-ignores-changed-topic", self.state.is_subscribed_to_any(changed) => false)]
    pub fn on_metadata_change(&mut self, changed: &SortedSet<TopicName>) -> bool {
        let affected = self.state.is_subscribed_to_any(changed);
        self.needs_refresh |= affected;
        affected
    }
}
