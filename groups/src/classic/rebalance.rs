//! Pure. From one generation to the next: what begins a rebalance, what ends the wait for joins, and what time does to it all.

use super::members::{ExpiredSession, Member};
use super::messages::{DelayedResponse, SyncResponse};
use super::{ClassicGroup, ClassicGroupState, Timestamps, millis};
use crate::effects::Effects;
use crate::ids::MemberId;
use bytes::Bytes;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, WallMillis};

/// The least time in milliseconds that absent static members are waited for again, so that members that want no wait at all
/// do not keep the coordinator busy.
const JOIN_EXTENSION_MIN_MS: u64 = 1_000;

/// What ends the wait for joins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JoinPhase {
    /// Time alone: the group was empty, and more members may be about to come (KIP-134).
    Initial {
        /// When the wait is over, or goes on.
        deadline: MonotonicMillis,
        /// How long this part of the wait is, in milliseconds.
        delay: u64,
        /// How much longer the whole may last, in milliseconds.
        remaining: u64,
        /// Whether somebody came in this part, so that another follows.
        member_added: bool,
    },
    /// That all have joined, or else time.
    Until(MonotonicMillis),
}

impl JoinPhase {
    fn deadline(&self) -> MonotonicMillis {
        match self {
            Self::Initial { deadline, .. } | Self::Until(deadline) => *deadline,
        }
    }

    /// A member was added.
    pub(super) fn member_added(&mut self) {
        match self {
            Self::Initial { member_added, .. } => *member_added = true,
            Self::Until(_) => {}
        }
    }
}

impl ClassicGroup {
    /// When [`Self::expire`] has something to do, if nothing happens before.
    pub fn next_deadline(&self) -> Option<MonotonicMillis> {
        let join = self.join_phase.as_ref().map(JoinPhase::deadline);
        [self.members.next_deadline(), join, self.sync_deadline].into_iter().flatten().min()
    }

    /// Does what is due: removes who was silent for too long, begins the generation that was waited for, removes who never
    /// asked for its assignment. In the order in which it fell due.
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

    /// Somebody's time is up (`GroupMetadataManager.expireClassicGroupMemberHeartbeat`).
    fn expire_session(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        match self.members.expire_next() {
            None => {}
            Some(ExpiredSession::Pending) => self.complete_join_if_all_joined(at, out),
            Some(ExpiredSession::Member(id)) => {
                self.evict(&id, out);
                match self.state {
                    ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                        self.prepare_rebalance(at, out)
                    }
                    ClassicGroupState::PreparingRebalance => self.complete_join_if_all_joined(at, out),
                    ClassicGroupState::Empty | ClassicGroupState::Dead => {
                        unreachable!("a group that is {} has no member {id}", self.state)
                    }
                }
            }
        }
    }

    /// Removes a member; its client may come back as another (`GroupMetadataManager.removeMemberAndUpdateClassicGroup`).
    pub(super) fn evict(&mut self, id: &MemberId, out: &mut Effects<DelayedResponse>) {
        self.fail_pending(id, &MemberId::default(), ErrorCode::UnknownMemberId, out);
        self.remove_member(id);
    }

    /// Who never asked for its assignment is removed (`GroupMetadataManager.expirePendingSync`, KAFKA-12890).
    fn expire_sync(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        for id in std::mem::take(&mut self.pending_sync) {
            self.remove_member(&id);
        }
        self.clear_pending_sync();
        self.prepare_rebalance(at, out);
    }

    /// The wait for joins is over, or a part of it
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
            Some(JoinPhase::Initial { .. } | JoinPhase::Until(_)) => self.complete_join(at, out),
            None => unreachable!("no join phase fell due"),
        }
    }

    /// Begins a rebalance; if there is one already, ends it once all have joined
    /// (`GroupMetadataManager.maybePrepareRebalanceOrCompleteJoin`).
    pub(super) fn prepare_or_complete(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        if ClassicGroupState::PreparingRebalance.may_follow(self.state) {
            self.prepare_rebalance(at, out);
        } else {
            self.maybe_complete_join(at, out);
        }
    }

    /// Begins a rebalance: whoever waits for an assignment is sent back to join, and the assignments of this generation are
    /// void if they were not complete (`GroupMetadataManager.prepareRebalance`).
    pub(super) fn prepare_rebalance(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        if self.state == ClassicGroupState::CompletingRebalance {
            self.reset_assignment(ErrorCode::RebalanceInProgress, at.now, out);
        }
        self.clear_pending_sync();
        let timeout = self.members.rebalance_timeout();
        if self.state == ClassicGroupState::Empty {
            let delay = millis(self.config.initial_rebalance_delay_ms);
            let remaining = timeout.saturating_sub(delay);
            let deadline = at.now.plus(delay);
            self.join_phase = Some(JoinPhase::Initial { deadline, delay, remaining, member_added: false });
            self.transition(ClassicGroupState::PreparingRebalance, at.wall);
        } else {
            self.join_phase = Some(JoinPhase::Until(at.now.plus(timeout)));
            self.transition(ClassicGroupState::PreparingRebalance, at.wall);
            self.complete_join_if_all_joined(at, out);
        }
    }

    /// Nobody has an assignment, and whoever waits for one is told why (`resetAndPropagateAssignmentError`).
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

    /// Begins the next generation once all have joined, unless the group was empty and time alone decides
    /// (`GroupMetadataManager.maybeCompleteJoinPhase`).
    pub(super) fn maybe_complete_join(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        match self.join_phase {
            Some(JoinPhase::Until(_)) => self.complete_join_if_all_joined(at, out),
            Some(JoinPhase::Initial { .. }) | None => {}
        }
    }

    /// Begins the next generation once all have joined, even if the group was empty: with whoever falls silent goes the
    /// reason to wait.
    fn complete_join_if_all_joined(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        if self.state == ClassicGroupState::PreparingRebalance && self.members.all_joined() {
            self.complete_join(at, out);
        }
    }

    /// Begins the next generation, with whoever has joined and with the static members, which may come back
    /// (`GroupMetadataManager.completeClassicGroupJoin`).
    ///
    /// If only static members are left and none has joined, they are waited for again, until their sessions end.
    fn complete_join(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        let absent = |(id, member): (&MemberId, &Member)| {
            (member.instance.is_none() && !member.is_joining()).then(|| id.clone())
        };
        for id in self.members.iter().filter_map(absent).collect::<Vec<_>>() {
            self.remove_member(&id);
        }
        if self.members.is_empty() {
            self.start_empty_generation(at, out);
        } else if self.members.joining() == 0 {
            let timeout = self.members.rebalance_timeout().max(JOIN_EXTENSION_MIN_MS);
            self.join_phase = Some(JoinPhase::Until(at.now.plus(timeout)));
        } else {
            self.elect_joined_leader();
            self.start_generation(at, out);
        }
    }

    /// The leader stays if it has joined; else the first that has leads (`ClassicGroup.maybeElectNewJoinedLeader`).
    fn elect_joined_leader(&mut self) {
        let led = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        if !led.is_some_and(Member::is_joining) {
            self.leader = self.members.iter().find(|(_, member)| member.is_joining()).map(|(id, _)| id.clone());
        }
    }

    fn start_empty_generation(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        self.generation = self.generation.next();
        self.protocol = None;
        self.subscribed = self.subscribed_topics();
        self.join_phase = None;
        self.transition(ClassicGroupState::Empty, at.wall);
        out.records.push(self.record());
    }

    /// Tells everybody of the next generation, and waits for all to ask for their assignments.
    fn start_generation(&mut self, at: Timestamps, out: &mut Effects<DelayedResponse>) {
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
        self.sync_deadline = Some(at.now.plus(self.members.rebalance_timeout()));
    }
}
