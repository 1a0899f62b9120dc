//! Pure. A group of the classic protocol, in which the clients assign the partitions: who is a member, which generation it is,
//! whose request waits for the others.
//!
//! It never reads a clock, draws a number or keeps a timer: [`ClassicGroup::next_deadline`] says when [`ClassicGroup::expire`]
//! has something to do. The broker's coordinator drives it, one request after the other, and loads it from its last record
//! when it takes the group over. The rules are those of Kafka's `ClassicGroup` and of the `classicGroup...` methods of
//! `GroupMetadataManager`.
//!
//! ```text
//!            first join                 all have joined, or time is up            the leader's assignment
//!   Empty -------------> PreparingRebalance ---------------------> CompletingRebalance --------------> Stable
//!     ^                    |    ^     ^                               |                                  |
//!     +--------------------+    |     +-------------------------------+                                  |
//!          nobody is left       +-------------------------------------------------------------------------+
//!                                  somebody joins, leaves or falls silent
//! ```
//!
//! There is no way back from an append that fails: whoever drives it then drops the group, tells whoever waits
//! ([`ClassicGroup::unload`]), and loads it again.

mod describe;
mod heartbeat;
mod join;
mod leave;
mod members;
mod messages;
mod migration;
mod offsets;
mod rebalance;
mod subscription;
mod sync;
#[cfg(test)]
mod tests;

pub use describe::{ClassicGroupDescription, ClassicGroupListing, ClassicMemberDescription};
pub(crate) use join::distinct;
pub use leave::LeaveResult;
pub(crate) use members::record_bytes as member_record_bytes;
pub(crate) use messages::rebalance_timeout_ms;
pub use messages::{DelayedResponse, JoinMember, JoinRequest, JoinResponse, MemberIdentity, SyncRequest, SyncResponse};
pub(crate) use migration::ClassicConversion;
pub use offsets::{ClassicCommitter, OffsetExpiration};

use crate::effects::Effects;
use crate::ids::{Generation, GroupId, MemberId, TopicName};
use crate::record::{ClassicGroupValue, ClassicMemberValue, Record};
use bytes::Bytes;
use members::{Member, Members};
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, WallMillis};
use rebalance::JoinPhase;
use std::collections::BTreeSet;
use std::fmt;

/// The protocol type of consumers, whose metadata the coordinator can read (`ConsumerProtocol.PROTOCOL_TYPE`).
pub const CONSUMER: &str = "consumer";

/// What a broker's settings say of classic groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClassicGroupConfig {
    /// How long an empty group waits for more members after the first: `group.initial.rebalance.delay.ms` (KIP-134).
    pub initial_rebalance_delay_ms: i32,
    /// The least session timeout that a member may ask for: `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// The greatest: `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// How many members a group may have: `group.max.size` (KIP-389).
    pub max_size: usize,
    /// How long the first join of a member may wait: five minutes in Kafka, where it is no setting
    /// (`CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS`).
    pub new_member_join_timeout_ms: i32,
    /// How large the record of a group may be, in bytes: a segment of `__consumer_offsets` must hold it
    /// (`offsets.topic.segment.bytes`). More than that the members cannot say together.
    pub record_bytes_max: usize,
}

impl Default for ClassicGroupConfig {
    fn default() -> Self {
        Self {
            initial_rebalance_delay_ms: 3_000,
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            max_size: usize::MAX,
            new_member_join_timeout_ms: 300_000,
            record_bytes_max: 104_857_600,
        }
    }
}

/// When something happens, on both clocks.
#[derive(Clone, Copy, Debug)]
struct Timestamps {
    now: MonotonicMillis,
    wall: WallMillis,
}

/// What a group is doing (`ClassicGroupState`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClassicGroupState {
    /// Nobody is a member. Offsets may be kept, and members may be on their way.
    Empty,
    /// It waits for its members to join.
    PreparingRebalance,
    /// All have joined, and it waits for the leader's assignment.
    CompletingRebalance,
    /// Each member has its assignment.
    Stable,
    /// It is deleted, or another broker coordinates it.
    Dead,
}

impl ClassicGroupState {
    /// Kafka's name, as it is told to clients.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }

    /// Whether this state may follow on that (`ClassicGroupState.validPreviousStates`).
    fn may_follow(self, previous: Self) -> bool {
        match self {
            Self::Empty | Self::CompletingRebalance => previous == Self::PreparingRebalance,
            Self::PreparingRebalance => {
                matches!(previous, Self::Empty | Self::CompletingRebalance | Self::Stable)
            }
            Self::Stable => previous == Self::CompletingRebalance,
            Self::Dead => true,
        }
    }
}

impl fmt::Display for ClassicGroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A group of the classic protocol.
#[derive(Clone, Debug)]
pub struct ClassicGroup {
    group: GroupId,
    config: ClassicGroupConfig,
    state: ClassicGroupState,
    /// Since when the state is what it is; nothing where an old record did not say.
    state_since: Option<WallMillis>,
    /// Of the members there are, or of those that were there last.
    protocol_type: Option<String>,
    /// What this generation speaks. Until a rebalance is complete, what the one before spoke.
    protocol: Option<String>,
    generation: Generation,
    /// One of the members, as soon as there are any.
    leader: Option<MemberId>,
    members: Members,
    /// Which topics this generation's members subscribed to, if that can be known.
    subscribed: Option<BTreeSet<TopicName>>,
    /// What ends the wait for joins; there while the group prepares a rebalance.
    join_phase: Option<JoinPhase>,
    /// Who has joined this generation and has not asked for its assignment yet.
    pending_sync: BTreeSet<MemberId>,
    /// When whoever still has not is removed; there while there is somebody.
    sync_deadline: Option<MonotonicMillis>,
}

impl ClassicGroup {
    /// A group that nobody has joined. A JoinGroup creates it only if it names no member: for one that does, a group that is
    /// not there is `UNKNOWN_MEMBER_ID` (`GroupMetadataManager.classicGroupJoinToClassicGroup`).
    ///
    /// Nothing is recorded of it until its first rebalance is complete: what is known before is lost with the coordinator in
    /// any case.
    pub fn new(group: GroupId, config: ClassicGroupConfig, wall: WallMillis) -> Self {
        Self {
            group,
            config,
            state: ClassicGroupState::Empty,
            state_since: Some(wall),
            protocol_type: None,
            protocol: None,
            generation: Generation(0),
            leader: None,
            members: Members::default(),
            subscribed: None,
            join_phase: None,
            pending_sync: BTreeSet::new(),
            sync_deadline: None,
        }
    }

    /// A group whose last consumer left at this time, from which the retention of its offsets counts (KIP-211).
    pub(crate) fn new_empty_since(group: GroupId, config: ClassicGroupConfig, empty_since: WallMillis) -> Self {
        Self { protocol_type: Some(CONSUMER.to_owned()), ..Self::new(group, config, empty_since) }
    }

    /// The group as its last record says, coordinated here from now on: every member's session starts anew. If it has more
    /// members than are allowed, it is rebalanced, and whoever joins last is turned away (`GroupMetadataManager.replay`,
    /// `onLoaded`). It is rebalanced too if it had just been a consumer group.
    pub fn from_value(
        group: GroupId,
        value: &ClassicGroupValue,
        config: ClassicGroupConfig,
        now: MonotonicMillis,
        wall: WallMillis,
    ) -> Self {
        let mut loaded = Self::new(group, config, wall);
        loaded.state_since = value.state_since;
        loaded.generation = value.generation;
        if runtime::mutant!("S22") {
            runtime::mutant_diverged!("S22");
            loaded.generation = Generation::default();
        }
        loaded.protocol_type = (!value.protocol_type.is_empty()).then(|| value.protocol_type.clone());
        if !value.members.is_empty() && runtime::mutant!("S35") {
            runtime::mutant_diverged!("S35");
            loaded.protocol_type = None;
        }
        loaded.protocol.clone_from(&value.protocol);
        if !value.members.is_empty() {
            loaded.state = ClassicGroupState::Stable;
            let protocol = loaded.protocol.get_or_insert_default().clone();
            for member in &value.members {
                // What is in a log need not be what a coordinator wrote: the first of two that claim one name has it.
                let taken = member.instance.as_ref().is_some_and(|name| loaded.members.by_instance(name).is_some());
                if taken || loaded.members.get(&member.member).is_some() {
                    continue;
                }
                loaded.members.add(member.member.clone(), loaded_member(member, &protocol));
                loaded.members.keep_alive(&member.member, now);
            }
            let leader = value.leader.as_ref().filter(|leader| loaded.members.get(leader).is_some());
            loaded.leader = leader.or(loaded.members.first()).cloned();
        }
        loaded.subscribed = loaded.subscribed_topics();
        // Members without a leader were those of a consumer group, and were about to share what others had left.
        let was_downgraded = value.leader.is_none() && !loaded.members.is_empty();
        if was_downgraded || loaded.members.len() > config.max_size {
            // Nobody's join or sync waits yet, so that nothing has to be answered.
            loaded.prepare_rebalance(Timestamps { now, wall }, &mut Effects::default());
        }
        loaded.assert_invariants();
        loaded
    }

    /// What is recorded of the group, and loaded again (`GroupCoordinatorRecordHelpers.newGroupMetadataRecord`).
    pub fn to_value(&self) -> ClassicGroupValue {
        let member = |(id, member): (&MemberId, &Member)| ClassicMemberValue {
            member: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            subscription: self.metadata(member),
            assignment: member.assignment.clone(),
        };
        ClassicGroupValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            state_since: self.state_since,
            members: self.members.iter().map(member).collect(),
        }
    }

    /// Which group it is.
    pub fn group(&self) -> &GroupId {
        &self.group
    }

    /// What it is doing.
    pub fn state(&self) -> ClassicGroupState {
        self.state
    }

    /// Its generation.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// The member that assigns, if there are members.
    pub fn leader(&self) -> Option<&MemberId> {
        self.leader.as_ref()
    }

    /// How many members it has.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// How many have been given a member id and have not joined with it yet (KIP-394).
    pub fn pending(&self) -> usize {
        self.members.pending()
    }

    /// Whether it was only ever used to keep offsets (`ClassicGroup.isSimpleGroup`).
    pub fn is_simple(&self) -> bool {
        self.protocol_type.is_none() && self.state == ClassicGroupState::Empty && self.members.pending() == 0
    }

    /// Whether it may be deleted (`ClassicGroup.validateDeleteGroup`).
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` while it has members, `GROUP_ID_NOT_FOUND` once it is dead.
    pub fn check_delete(&self) -> Result<(), ErrorCode> {
        match self.state {
            ClassicGroupState::Empty => Ok(()),
            ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable => Err(ErrorCode::NonEmptyGroup),
            ClassicGroupState::Dead => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// Ends an empty group: the record that deletes it. Asserts that [`Self::check_delete`] has nothing against it.
    pub fn delete(&mut self, wall: WallMillis) -> Record {
        assert_eq!(self.check_delete(), Ok(()), "group {} is {}", self.group, self.state);
        self.transition(ClassicGroupState::Dead, wall);
        self.members = Members::default();
        Record::ClassicGroup { group: self.group.clone(), value: None }
    }

    /// Ends the group here, because another broker coordinates it, or because an append failed: whoever waits is told
    /// `NOT_COORDINATOR` (`GroupMetadataManager.onUnloaded`).
    pub fn unload(&mut self, wall: WallMillis) -> Effects<DelayedResponse> {
        self.close(ErrorCode::NotCoordinator, wall)
    }

    /// Ends the group here: whoever waits is told why.
    fn close(&mut self, error: ErrorCode, wall: WallMillis) -> Effects<DelayedResponse> {
        let mut out = Effects::default();
        for id in self.members.ids() {
            self.fail_pending(&id, &id, error, &mut out);
        }
        self.transition(ClassicGroupState::Dead, wall);
        self.members = Members::default();
        self.leader = None;
        self.join_phase = None;
        self.clear_pending_sync();
        self.assert_invariants();
        out
    }

    /// Goes to another state. Asserts that it may follow on this one.
    fn transition(&mut self, to: ClassicGroupState, wall: WallMillis) {
        assert!(to.may_follow(self.state), "group {}: {} -> {to}", self.group, self.state);
        match to {
            ClassicGroupState::Empty => runtime::reachable!("a classic group is left by its last member"),
            ClassicGroupState::PreparingRebalance => runtime::reachable!("a classic group waits for its members"),
            ClassicGroupState::CompletingRebalance => runtime::reachable!("a classic group waits for its leader"),
            ClassicGroupState::Stable => runtime::reachable!("a classic group is stable"),
            ClassicGroupState::Dead => {}
        }
        self.state = to;
        self.state_since = Some(wall);
    }

    /// The record that says what the group is.
    fn record(&self) -> Record {
        Record::ClassicGroup { group: self.group.clone(), value: Some(self.to_value()) }
    }

    /// What a member said for the chosen protocol.
    fn metadata(&self, member: &Member) -> Bytes {
        self.protocol.as_deref().and_then(|protocol| member.metadata(protocol)).cloned().unwrap_or_default()
    }

    fn is_leader(&self, member: &MemberId) -> bool {
        self.leader.as_ref() == Some(member)
    }

    /// Takes a member out, or one that was to come. If it led, another leads (`ClassicGroup.remove`). Asserts that none of
    /// its requests waits.
    fn remove_member(&mut self, member: &MemberId) {
        self.members.remove(member);
        if self.is_leader(member) {
            self.leader = self.members.first().cloned();
        }
    }

    /// The member need not ask for its assignment any more; once nobody need, nothing is waited for.
    fn remove_pending_sync(&mut self, member: &MemberId) {
        self.pending_sync.remove(member);
        if self.pending_sync.is_empty() {
            self.sync_deadline = None;
        }
    }

    fn clear_pending_sync(&mut self) {
        self.pending_sync.clear();
        self.sync_deadline = None;
    }

    /// Answers what a member waits for with an error. `named` is the member id that an answer to a join gives back.
    fn fail_pending(
        &mut self,
        member: &MemberId,
        response_id: &MemberId,
        error: ErrorCode,
        out: &mut Effects<DelayedResponse>,
    ) {
        if let Some(ticket) = self.members.end_join(member) {
            out.responses.push((ticket, DelayedResponse::Join(JoinResponse::rejected(response_id.clone(), error))));
        }
        if let Some(ticket) = self.members.end_sync(member) {
            out.responses.push((ticket, DelayedResponse::Sync(SyncResponse::rejected(error))));
        }
    }

    /// What holds between any two calls.
    fn assert_invariants(&self) {
        let Self { group, state, leader, members, .. } = self;
        assert_eq!(
            leader.is_some(),
            !members.is_empty(),
            "group {group}: leader {leader:?} of {} members",
            members.len()
        );
        assert!(
            leader.as_ref().is_none_or(|leader| members.get(leader).is_some()),
            "group {group}: leader {leader:?} is no member"
        );
        assert_eq!(
            self.join_phase.is_some(),
            *state == ClassicGroupState::PreparingRebalance,
            "group {group}: {state}, {:?}",
            self.join_phase
        );
        assert_eq!(
            self.sync_deadline.is_some(),
            !self.pending_sync.is_empty(),
            "group {group}: {:?} have not synced",
            self.pending_sync
        );
        let joins = members.joining();
        assert!(
            joins == 0 || *state == ClassicGroupState::PreparingRebalance,
            "group {group}: {joins} joins wait in {state}"
        );
        let members_fit = match state {
            ClassicGroupState::Empty | ClassicGroupState::Dead => members.is_empty(),
            ClassicGroupState::PreparingRebalance => true,
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                !members.is_empty() && self.protocol.is_some()
            }
        };
        assert!(members_fit, "group {group}: {} members in {state}", members.len());
    }
}

/// A member as a record says. A record from before there were rebalance timeouts has none: it is the session timeout then.
fn loaded_member(value: &ClassicMemberValue, protocol: &str) -> Member {
    Member {
        instance: value.instance.clone(),
        client_id: value.client_id.clone(),
        client_host: value.client_host.clone(),
        rebalance_timeout_ms: messages::rebalance_timeout_ms(value.rebalance_timeout_ms, value.session_timeout_ms),
        session_timeout_ms: value.session_timeout_ms,
        protocols: vec![(protocol.to_owned(), value.subscription.clone())],
        assignment: value.assignment.clone(),
        ..Member::default()
    }
}

/// A timeout from the wire or from a setting, where what is negative is none at all.
fn millis(timeout_ms: i32) -> u64 {
    u64::try_from(timeout_ms).unwrap_or(0)
}
