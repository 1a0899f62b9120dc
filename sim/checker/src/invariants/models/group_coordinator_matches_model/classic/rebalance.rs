//! Pure. When the rebalance of a classic group starts, when its join phase ends, and what its timers do.

use super::{
    super::{answers::GroupAnswer, changes::Change, operation::GroupOperation, timers::Timer},
    ClassicGroup, ClassicMember, InitialDelay, Phase,
};
use bytes::Bytes;
use groups::{ids::MemberId, record::ClassicGroupValue};
use protocol::error_code::ErrorCode;
use std::sync::Arc;

/// The least time by which a join phase that cannot end is extended.
const EXTENSION_MIN_MS: u64 = 1_000;

/// Members.
impl GroupOperation<'_> {
    pub(super) fn member_mut(&mut self, id: &MemberId) -> &mut ClassicMember {
        self.classic_mut().members.get_mut(id).expect("the caller has found the member")
    }

    pub(in super::super) fn classic_member_ids(&self) -> Vec<MemberId> {
        self.classic().members.keys().cloned().collect()
    }

    /// Source: `rescheduleClassicGroupMemberHeartbeat`.
    pub(in super::super) fn renew_classic_session(&mut self, id: &MemberId) {
        self.live.timers.cancel(&Timer::FirstJoin(id.clone()));
        self.start_timer(Timer::Session(id.clone()), self.classic().members[id].session_timeout_ms);
    }

    /// Fails the requests of a member that wait.
    pub(super) fn reject_waiting(&mut self, id: &MemberId, error: ErrorCode) {
        let member = self.member_mut(id);
        for request in [member.join.take(), member.sync.take()].into_iter().flatten() {
            self.reject(request, error);
        }
    }

    /// Sends all members that wait to join again, as an upgrade does (`convertToConsumerGroup`).
    pub(in super::super) fn reject_all_waiting(&mut self) {
        for id in self.classic_member_ids() {
            if self.classic().members[&id].is_waiting() {
                self.reject_waiting(&id, ErrorCode::RebalanceInProgress);
                self.member_mut(&id).is_new = false;
                self.renew_classic_session(&id);
            }
        }
    }

    pub(super) fn remove_classic_member(&mut self, id: &MemberId, reason: &'static str) {
        self.expect(Change::Remove { member: id.clone(), reason });
        self.reject_waiting(id, ErrorCode::UnknownMemberId);
        self.live.timers.cancel_all_of(id);

        let group = self.classic_mut();
        group.members.remove(id);
        if group.is_leader(id) {
            group.leader = group.members.keys().next().cloned();
        }
    }

    /// Returns whether the id was that of a pending member, which it no longer is.
    pub(super) fn remove_pending(&mut self, id: &str) -> bool {
        let Some(request) = self.classic().pending_request(id) else { return false };
        self.classic_mut().pending.remove(&request);
        self.live.timers.cancel(&Timer::Pending(request));
        true
    }
}

/// The phases.
impl GroupOperation<'_> {
    /// Starts the sessions of a loaded group, and the rebalance that it needs (`GroupMetadataManager.onLoaded`).
    pub(in super::super) fn load_classic_group(&mut self, record: &ClassicGroupValue) {
        self.live.classic = Arc::new(ClassicGroup::loaded(record));
        for id in self.classic_member_ids() {
            self.renew_classic_session(&id);
        }

        if record.leader.is_none() && !record.members.is_empty() {
            self.start_rebalance(&["coordinator-loaded"]);
        } else if record.members.len() > self.settings.classic_size_max {
            self.start_rebalance(&["group-too-large"]);
        }
    }

    /// Source: `maybePrepareRebalanceOrCompleteJoin`.
    pub(super) fn rebalance_or_complete_join(&mut self, reasons: &[&'static str]) {
        if self.classic().phase == Phase::PreparingRebalance {
            self.complete_join_unless_delayed();
        } else {
            self.start_rebalance(reasons);
        }
    }

    /// Source: `prepareRebalance`.
    pub(in super::super) fn start_rebalance(&mut self, reasons: &[&'static str]) {
        self.expect_rebalance(self.classic().generation + 1, reasons);
        let phase = self.classic().phase;
        if phase == Phase::CompletingRebalance {
            self.abandon_assignment(ErrorCode::RebalanceInProgress);
        }
        self.live.timers.cancel(&Timer::SyncPhase);

        let delay_ms = self.settings.initial_delay_ms;
        let group = self.classic_mut();
        let timeout_ms = group.rebalance_timeout_ms();
        group.phase = Phase::PreparingRebalance;
        group.unsynced.clear();
        if phase == Phase::Empty {
            let remaining_ms = timeout_ms.saturating_sub(delay_ms);
            group.initial_delay = Some(InitialDelay { period_ms: delay_ms, remaining_ms, has_new_member: false });
            self.start_timer(Timer::JoinPhase, delay_ms);
        } else {
            self.start_timer(Timer::JoinPhase, timeout_ms);
            self.complete_join_if_all_joined();
        }
    }

    /// Source: `resetAndPropagateAssignmentWithError`.
    pub(super) fn abandon_assignment(&mut self, error: ErrorCode) {
        for id in self.classic_member_ids() {
            self.member_mut(&id).assignment = Bytes::new();
            self.end_sync(&id, GroupAnswer::Code(error));
        }
    }

    /// Answers a member's SyncGroup if that waits. The member could send no heartbeats meanwhile (`propagateAssignment`).
    pub(super) fn end_sync(&mut self, id: &MemberId, answer: GroupAnswer) {
        if let Some(request) = self.member_mut(id).sync.take() {
            self.answer(request, answer);
            self.renew_classic_session(id);
        }
    }

    /// Source: `maybeCompleteJoinPhase`.
    pub(super) fn complete_join_unless_delayed(&mut self) {
        if self.classic().initial_delay.is_none() {
            self.complete_join_if_all_joined();
        }
    }

    fn complete_join_if_all_joined(&mut self) {
        let group = self.classic();
        if group.phase == Phase::PreparingRebalance && group.has_all_joined() {
            self.complete_join();
        }
    }

    /// Ends the join phase without the dynamic members that are absent. Static members stay, but a generation needs a
    /// leader that has joined (`completeClassicGroupJoin`).
    fn complete_join(&mut self) {
        self.live.timers.cancel(&Timer::JoinPhase);
        self.classic_mut().initial_delay = None;
        for id in self.classic_member_ids() {
            let member = &self.classic().members[&id];
            if member.join.is_none() && member.instance.is_none() {
                self.remove_classic_member(&id, "rejoin-timeout");
            }
        }

        let group = self.classic();
        let mut joined = group.members.keys().filter(|id| group.members[*id].join.is_some());
        let leader = joined.clone().find(|id| group.is_leader(id)).or(joined.next()).cloned();
        match leader {
            Some(leader) => self.start_generation(leader),
            None if group.members.is_empty() && self.is_appended => self.start_empty_generation(),
            None => self.start_timer(Timer::JoinPhase, group.rebalance_timeout_ms().max(EXTENSION_MIN_MS)),
        }
    }

    fn start_empty_generation(&mut self) {
        let group = self.classic_mut();
        group.phase = Phase::Empty;
        group.generation += 1;
        group.adopt_protocol();
        self.record = Some(self.classic().stored());
    }

    fn start_generation(&mut self, leader: MemberId) {
        let group = self.classic_mut();
        group.phase = Phase::CompletingRebalance;
        group.generation += 1;
        group.leader = Some(leader.clone());
        group.unsynced = group.members.keys().cloned().collect();
        group.adopt_protocol();
        let ended = Change::EndJoinPhase { generation: group.generation, leader, members: group.members.len() };
        self.expect(ended);

        for id in self.classic_member_ids() {
            let member = self.member_mut(&id);
            member.is_new = false;
            if let Some(request) = member.join.take() {
                self.answer(request, GroupAnswer::Joined(self.classic().generation_for(&id)));
            }
            self.renew_classic_session(&id);
        }
        self.start_timer(Timer::SyncPhase, self.classic().rebalance_timeout_ms());
    }
}

/// Timers.
impl GroupOperation<'_> {
    pub(in super::super) fn expire_classic_timers(&mut self) {
        while let Some(timer) = self.live.timers.take_expired(self.clock.now) {
            match (&timer, timer.removal()) {
                (_, Some((member, reason))) => self.expire_session(member, reason),
                (Timer::Pending(request), _) => {
                    self.classic_mut().pending.remove(request);
                    self.complete_join_if_all_joined();
                }
                (Timer::SyncPhase, _) => self.expire_sync_phase(),
                _ => self.expire_join_phase(),
            }
        }
    }

    /// A member can send no heartbeats while its request waits (`expireClassicGroupMemberHeartbeat`,
    /// `ClassicGroupMember.hasSatisfiedHeartbeat`).
    fn expire_session(&mut self, id: &MemberId, reason: &'static str) {
        // After an excused violation, the model can have the timer of a member that it does not know.
        let Some(member) = self.classic().members.get(id) else { return };
        if member.is_waiting() && !member.is_new {
            return;
        }

        self.remove_classic_member(id, reason);
        if self.classic().phase == Phase::PreparingRebalance {
            self.complete_join_if_all_joined();
        } else {
            self.start_rebalance(&[reason]);
        }
    }

    /// Source: `expirePendingSync`, KAFKA-12890.
    fn expire_sync_phase(&mut self) {
        for id in std::mem::take(&mut self.classic_mut().unsynced) {
            self.remove_classic_member(&id, "sync-timeout");
        }
        self.start_rebalance(&["sync-timeout"]);
    }

    /// Each period of the initial delay in which a member has joined is followed by another
    /// (`tryCompleteInitialRebalanceElseSchedule`).
    fn expire_join_phase(&mut self) {
        let delay = self.classic().initial_delay.filter(|delay| delay.has_new_member && delay.remaining_ms > 0);
        let Some(delay) = delay else { return self.complete_join() };

        let period_ms = self.settings.initial_delay_ms.min(delay.remaining_ms);
        let remaining_ms = delay.remaining_ms.saturating_sub(delay.period_ms);
        self.classic_mut().initial_delay = Some(InitialDelay { period_ms, remaining_ms, has_new_member: false });
        self.start_timer(Timer::JoinPhase, period_ms);
    }
}
