//! Pure. Rebalances of classic groups: starting a rebalance, completing its join phase, and the session, join and sync
//! timeouts.
//!
//! A rebalance starts when a member joins, leaves or changes its subscription, or when its session expires:
//!
//! 1. The members learn of it from their next Heartbeat response (`broker/groups/src/classic/heartbeat.rs`).
//! 2. Each member sends JoinGroup (`broker/groups/src/classic/join.rs`). The join phase ends when all have joined or the
//!    rebalance timeout expires. The generation then increases, and the group leader receives all subscriptions.
//! 3. The group leader computes the assignment and sends it in SyncGroup. Each member receives its part once the
//!    assignment is committed (`broker/groups/src/classic/sync.rs`).
//!
//! `broker/groups/src/classic.rs` shows the states. For the rebalance protocol of KIP-848, see
//! `broker/groups/src/consumer/rebalance.rs`.

use super::members::{ExpiredSession, Member};
use super::messages::{DelayedResponse, SyncResponse};
use super::{ClassicGroup, ClassicGroupState, Timestamps, millis};
use crate::decision::{
    Decision, RebalanceProgress, RebalanceReason, Removal, RemovalReason, SESSION_TIMEOUT, Timeout, WaitEnd,
};
use crate::effects::Effects;
use crate::ids::{Generation, MemberId};
use crate::record::{ClassicGroupValue, Record};
use bytes::Bytes;
use instrumentation::mutant;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, WallMillis};
use std::time::Duration;

/// The minimum time, in milliseconds, by which the join phase is extended for absent static members. Without it, a
/// rebalance timeout of zero would make the coordinator spin.
const JOIN_EXTENSION_MIN_MS: u64 = 1_000;

/// The condition that ends the join phase of a rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JoinPhase {
    /// The initial rebalance delay of a previously empty group, which waits for more members even if all have joined
    /// (KIP-134).
    Initial {
        /// When the current delay ends. The join phase then completes or is extended.
        deadline: MonotonicMillis,
        /// The length of the current delay, in milliseconds.
        delay: u64,
        /// The time left for extensions, in milliseconds.
        remaining: u64,
        /// Whether a member joined during the current delay, which causes an extension.
        member_added: bool,
    },
    /// The join phase ends when all members have joined, or at this deadline.
    Until(MonotonicMillis),
}

impl JoinPhase {
    fn deadline(&self) -> MonotonicMillis {
        match self {
            Self::Initial { deadline, .. } | Self::Until(deadline) => *deadline,
        }
    }

    /// Notes that a member joined, which extends an initial delay.
    pub(super) fn member_added(&mut self) {
        match self {
            Self::Initial { member_added, .. } => *member_added = true,
            Self::Until(_) => {}
        }
    }
}

impl ClassicGroup {
    /// Returns the next time at which [`Self::expire`] must run. Any other call may change it.
    pub fn next_deadline(&self) -> Option<MonotonicMillis> {
        let join = self.join_phase.as_ref().map(JoinPhase::deadline);
        [self.members.next_deadline(), join, self.sync_deadline].into_iter().flatten().min()
    }

    /// Processes all expired timeouts in deadline order: removes members whose session expired, completes the join
    /// phase, and removes members that did not send SyncGroup in time.
    pub fn expire(&mut self, now: MonotonicMillis, wall: WallMillis) -> Effects<DelayedResponse> {
        let at = Timestamps { now, wall };
        let mut out = Effects::default();
        while let Some(due) = self.next_deadline().filter(|due| *due <= now) {
            if self.members.next_deadline() == Some(due) {
                self.expire_session(at, &mut out);
            } else if self.sync_deadline == Some(due) {
                self.expire_sync(at, &mut out);
            } else {
                self.expire_join(at, &mut out);
            }
        }
        self.assert_invariants();
        out
    }

    /// Handles the earliest session expiration (`GroupMetadataManager.expireClassicGroupMemberHeartbeat`).
    fn expire_session(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        match self.members.expire_next() {
            None => {}
            Some(ExpiredSession::Pending(id)) => {
                self.complete_join_if_all_joined(WaitEnd::PendingMemberAbsent(id), at, out)
            }
            Some(ExpiredSession::Member(id)) => {
                let removal = self.evict(&id, self.expiration_reason(&id), at.now, out);
                match self.state {
                    ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                        self.prepare_rebalance(removal.into(), at, out)
                    }
                    ClassicGroupState::PreparingRebalance => self.complete_join_if_all_joined(removal.into(), at, out),
                    ClassicGroupState::Empty => {
                        unreachable!("a group in state {} cannot have member {id}", self.state)
                    }
                }
            }
        }
    }

    /// Returns which timeout the session deadline of this member stands for.
    fn expiration_reason(&self, id: &MemberId) -> RemovalReason {
        let member = self.members.get(id).expect("the session belongs to a member");
        let value = Duration::from_millis(millis(member.running_timeout_ms));
        // A heartbeat or a commit starts the session of a new member, although its first JoinGroup still waits.
        if member.is_new && member.running_timeout_ms == self.config.new_member_join_timeout_ms {
            RemovalReason::FirstJoinTimedOut(value)
        } else {
            RemovalReason::SessionExpired(Timeout { key: SESSION_TIMEOUT, value })
        }
    }

    /// Removes a member and fails its pending requests with `UNKNOWN_MEMBER_ID`. The client may rejoin as a new member
    /// (`GroupMetadataManager.removeMemberAndUpdateClassicGroup`).
    pub(super) fn evict(
        &mut self,
        id: &MemberId,
        reason: RemovalReason,
        now: MonotonicMillis,
        out: &mut Effects<DelayedResponse>,
    ) -> Removal {
        self.fail_pending(id, &MemberId::default(), ErrorCode::UnknownMemberId, out);
        self.remove_member(id, reason, now)
    }

    /// Removes the members that did not send SyncGroup in time, and rebalances
    /// (`GroupMetadataManager.expirePendingSync`, KAFKA-12890).
    fn expire_sync(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        let mut first = None;
        for id in std::mem::take(&mut self.pending_sync) {
            let removal = self.remove_member(&id, RemovalReason::SyncTimedOut(self.phase_timeout), at.now);
            first.get_or_insert(removal);
        }
        self.clear_pending_sync();
        self.prepare_rebalance(first.expect("a sync deadline has a member").into(), at, out);
    }

    /// Handles the join phase's deadline: extends the initial delay, or completes the join phase
    /// (`GroupMetadataManager.tryCompleteInitialRebalanceElseSchedule`).
    fn expire_join(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        match self.join_phase {
            Some(JoinPhase::Initial { delay, remaining, member_added: true, .. }) if remaining > 0 => {
                let next = millis(self.config.initial_rebalance_delay_ms).min(remaining);
                self.join_phase = Some(JoinPhase::Initial {
                    deadline: at.now.plus(next),
                    delay: next,
                    remaining: remaining.saturating_sub(delay),
                    member_added: false,
                });
            }
            Some(JoinPhase::Initial { .. }) => self.complete_join(WaitEnd::InitialDelay(self.phase_timeout), at, out),
            Some(JoinPhase::Until(_)) => self.complete_join(self.absence_at_deadline(), at, out),
            None => unreachable!("the join deadline expired without a join phase"),
        }
    }

    /// Returns whom the join phase still waits for at its deadline.
    fn absence_at_deadline(&self) -> WaitEnd {
        let Some((id, absent)) = self.members.iter().find(|(_, member)| !member.is_joining()) else {
            return self.members.first_pending().cloned().map_or(WaitEnd::Nothing, WaitEnd::PendingMemberAbsent);
        };
        let member = self.identify(id);
        if absent.instance.is_some() {
            WaitEnd::StaticMemberAbsent { member, timeout: self.phase_timeout }
        } else {
            WaitEnd::Removed { member, reason: RemovalReason::RejoinTimedOut(self.phase_timeout) }
        }
    }

    /// Starts a rebalance for the JoinGroup of `joined` or, if one is in its join phase, completes that phase once all
    /// members have joined (`GroupMetadataManager.maybePrepareRebalanceOrCompleteJoin`).
    pub(super) fn prepare_or_complete(
        &mut self,
        joined: &MemberId,
        reason: RebalanceReason,
        at: Timestamps,
        out: &mut Effects<DelayedResponse>,
    ) {
        if ClassicGroupState::PreparingRebalance.may_follow(self.state) {
            self.prepare_rebalance(reason, at, out);
        } else {
            let ended_by = match reason {
                RebalanceReason::LeaderRejoined { member, .. } | RebalanceReason::MetadataChanged { member, .. } => {
                    WaitEnd::Rejoined(member)
                }
                _ => WaitEnd::Joined(self.identify(joined)),
            };
            self.maybe_complete_join(ended_by, at, out);
        }
    }

    /// Starts a rebalance. In `CompletingRebalance` this clears the assignments and fails pending SyncGroup requests,
    /// so that their members rejoin (`GroupMetadataManager.prepareRebalance`).
    pub(super) fn prepare_rebalance(
        &mut self,
        reason: RebalanceReason,
        at: Timestamps,
        out: &mut Effects<DelayedResponse>,
    ) {
        self.decide(Decision::RebalanceStarted { epoch: self.generation.next().0, reason });
        self.progress.get_or_insert_with(|| Box::new(RebalanceProgress::new(at.now)));

        if self.state == ClassicGroupState::CompletingRebalance {
            self.reset_assignment(ErrorCode::RebalanceInProgress, at.now, out);
        }
        self.clear_pending_sync();
        let timeout = self.members.rebalance_timeout();
        if self.state == ClassicGroupState::Empty {
            // Members tend to start together, so the first one waits for the others (KIP-134).
            let delay = millis(self.config.initial_rebalance_delay_ms);
            let remaining = timeout.saturating_sub(delay);
            let deadline = at.now.plus(delay);
            self.join_phase = Some(JoinPhase::Initial { deadline, delay, remaining, member_added: false });
            self.phase_timeout = self.config.initial_delay();
            self.transition(ClassicGroupState::PreparingRebalance, at.wall);
        } else {
            // Every member must join again. Its next heartbeat learns of that from the new state.
            self.join_phase = Some(JoinPhase::Until(at.now.plus(timeout)));
            self.phase_timeout = self.rebalance_timeout(timeout);
            self.transition(ClassicGroupState::PreparingRebalance, at.wall);
            self.complete_join_if_all_joined(WaitEnd::Nothing, at, out);
        }
    }

    /// Clears all assignments, and fails pending SyncGroup requests with `error` (`resetAndPropagateAssignmentError`).
    pub(super) fn reset_assignment(
        &mut self,
        error: ErrorCode,
        now: MonotonicMillis,
        out: &mut Effects<DelayedResponse>,
    ) {
        for id in self.members.ids() {
            self.members.assign(&id, Bytes::new());
            if let Some(ticket) = self.members.end_sync(&id) {
                out.responses.push((ticket, DelayedResponse::Sync(SyncResponse::rejected(error))));
                self.members.keep_alive(&id, now);
            }
        }
    }

    /// Completes the join phase if all members have joined, except during the initial delay
    /// (`GroupMetadataManager.maybeCompleteJoinPhase`).
    pub(super) fn maybe_complete_join(
        &mut self,
        ended_by: WaitEnd,
        at: Timestamps,
        out: &mut Effects<DelayedResponse>,
    ) {
        match self.join_phase {
            Some(JoinPhase::Until(_)) => self.complete_join_if_all_joined(ended_by, at, out),
            Some(JoinPhase::Initial { .. }) | None => {}
        }
    }

    /// Completes the join phase if all members have joined, even during the initial delay: a session expiration also
    /// ends that delay.
    fn complete_join_if_all_joined(&mut self, ended_by: WaitEnd, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        if self.state == ClassicGroupState::PreparingRebalance && self.members.all_joined() {
            self.complete_join(ended_by, at, out);
        }
    }

    /// Removes the dynamic members that have not rejoined, and starts the next generation. Absent static members stay,
    /// because they may return (`GroupMetadataManager.completeClassicGroupJoin`).
    ///
    /// If only absent static members remain, the join phase is extended until one joins or their sessions expire.
    #[mutant("rebalance-evicts-static-member", member.instance.is_none() => true)]
    fn complete_join(&mut self, ended_by: WaitEnd, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        let absent = |(id, member): (&MemberId, &Member)| {
            let is_dynamic = member.instance.is_none();
            (is_dynamic && !member.is_joining()).then(|| id.clone())
        };
        for id in self.members.iter().filter_map(absent).collect::<Vec<_>>() {
            self.remove_member(&id, RemovalReason::RejoinTimedOut(self.phase_timeout), at.now);
        }
        if self.members.is_empty() {
            self.end_wait(ended_by, at.now);
            self.record_empty_generation(at, out);
        } else if self.members.joining() == 0 {
            let timeout = self.members.rebalance_timeout().max(JOIN_EXTENSION_MIN_MS);
            self.join_phase = Some(JoinPhase::Until(at.now.plus(timeout)));
        } else {
            self.elect_joined_leader();
            self.start_generation(ended_by, at, out);
        }
    }

    /// Keeps the leader if it has rejoined, and otherwise elects the first member that has
    /// (`ClassicGroup.maybeElectNewJoinedLeader`).
    fn elect_joined_leader(&mut self) {
        let led = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        if !led.is_some_and(Member::is_joining) {
            self.leader = self.members.iter().find(|(_, member)| member.is_joining()).map(|(id, _)| id.clone());
        }
    }

    /// Returns the record of the next generation, which has no members. The join phase lasts until that record is
    /// applied, so its deadline repeats the record after a failed append.
    fn record_empty_generation(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        self.join_phase = Some(JoinPhase::Until(at.now.plus(JOIN_EXTENSION_MIN_MS)));
        // The sessions of pending members may expire in the same call, and complete the join phase again.
        if out.records.is_empty() {
            let generation = self.generation.next();
            let state_since = Some(at.wall);
            let value = ClassicGroupValue { generation, protocol: None, state_since, ..self.to_value() };
            out.records.push(Record::ClassicGroup { group: self.group.clone(), value: Some(value) });
        }
    }

    /// Applies the record of [`Self::record_empty_generation`].
    pub(super) fn start_empty_generation(&mut self, generation: Generation, wall: WallMillis) {
        self.generation = generation;
        self.protocol = None;
        self.subscribed = self.subscribed_topics();
        self.join_phase = None;
        self.transition(ClassicGroupState::Empty, wall);
        self.end_rebalance();
    }

    /// Starts the next generation: responds to all pending JoinGroup requests, and waits for every member's SyncGroup.
    fn start_generation(&mut self, ended_by: WaitEnd, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        self.generation = self.generation.next();
        self.protocol = self.members.select_protocol().map(ToOwned::to_owned);
        self.subscribed = self.subscribed_topics();
        self.join_phase = None;
        self.transition(ClassicGroupState::CompletingRebalance, at.wall);
        for id in self.members.ids() {
            if let Some(ticket) = self.members.end_join(&id) {
                out.responses.push((ticket, DelayedResponse::Join(self.join_response(&id))));
            }
            self.members.keep_alive(&id, at.now);
            self.members.clear_new(&id);
            self.pending_sync.insert(id);
        }
        let timeout = self.members.rebalance_timeout();
        self.sync_deadline = Some(at.now.plus(timeout));
        self.phase_timeout = self.rebalance_timeout(timeout);

        let wait = self.end_wait(ended_by, at.now);
        let leader = self.identify(self.leader.as_ref().expect("a member has joined"));
        self.decide(Decision::JoinPhaseEnded { epoch: self.generation.0, members: self.members.len(), leader, wait });
    }
}
