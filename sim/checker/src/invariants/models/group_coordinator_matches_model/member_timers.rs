//! Pure. The timers of the members of share groups and streams groups: a member is removed when its session or its time
//! for a revocation has ended, and no earlier (`scheduleShareGroupSessionTimeout`, `scheduleStreamsGroupSessionTimeout`
//! and `scheduleStreamsGroupRebalanceTimeout` in `GroupMetadataManager`).
//!
//! The model does not know which heartbeats are invalid. After one that may have been, either deadline may end the session.

use super::{
    classic::millis,
    group::{Group, Identity, Protocol},
    operation::{GroupOperation, OperationCause},
    share, streams,
    timers::{Timer, Timers},
};
use crate::ledger::ServedRequest;
use collections::{SortedMap, SortedSet};
use groups::{
    ids::MemberId,
    record::{Record, ShareRecord, StreamsRecord},
};
use protocol::{
    ids::MonotonicMillis,
    messages::{ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest},
};

/// What a coordinator knows of the sessions of a share group or a streams group, beside their timers.
#[derive(Default)]
pub(super) struct MemberSessions {
    /// The timeout as of the load or of the last heartbeat.
    timeout_ms: u64,
    /// When the session of a member ends if its last heartbeats were invalid.
    earliest_ends: SortedMap<MemberId, MonotonicMillis>,
}

fn members(group: &Group) -> SortedSet<MemberId> {
    group.share.members.iter().chain(group.streams.members.keys()).cloned().collect()
}

impl GroupOperation<'_> {
    /// Runs an operation on the timers, and checks that those of the coordinator have removed the right members.
    pub(super) fn follow_member_timers(&mut self, cause: OperationCause<'_>) -> Result<(), String> {
        if !self.is_appended {
            return Ok(());
        }
        if matches!(cause, OperationCause::Timers) {
            self.check_expired_members()?;
        }
        self.cancel_ended_timers();

        if !matches!(self.after.protocol(), Protocol::Share | Protocol::Streams) {
            return Ok(());
        }
        match cause {
            OperationCause::Load => {
                self.configure_sessions();
                self.restart_member_timers();
            }
            OperationCause::Postponement => self.restart_member_timers(),
            OperationCause::Request(served) => self.follow_heartbeat(served),
            OperationCause::Timers | OperationCause::Other => {}
        }
        Ok(())
    }

    fn check_expired_members(&self) -> Result<(), String> {
        let now = self.clock.now;
        let remaining = members(self.after);
        for member in members(self.before) {
            let is_own = |timer: &&Timer| timer.removal().is_some_and(|(owner, _)| *owner == member);
            let expired = self.live.timers.expired(now).find(is_own);
            let may_have_expired = self.live.sessions.earliest_ends.get(&member).is_some_and(|end| *end <= now);
            match (expired, remaining.contains(&member)) {
                (Some(timer), true) => return Err(format!("did not end {timer}")),
                (None, false) if !may_have_expired => {
                    let left = self.live.timers.describe(Some(&member), now).join("; ");
                    return Err(format!("removed {member}, which is not due; {left}"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Each new assignment ends the wait for a revocation.
    fn cancel_ended_timers(&mut self) {
        for record in self.written {
            match record {
                Record::Share { record: ShareRecord::Member(member, None), .. }
                | Record::Streams { record: StreamsRecord::Member(member, None), .. } => {
                    self.live.timers.cancel_all_of(member);
                    self.live.sessions.earliest_ends.remove(member);
                }
                Record::Streams { record: StreamsRecord::CurrentAssignment(member, _), .. } => {
                    self.live.timers.cancel(&Timer::Revocation(member.clone()));
                }
                _ => {}
            }
        }
    }

    fn configure_sessions(&mut self) {
        let settings = self.settings;
        let is_share = self.after.protocol() == Protocol::Share;
        let setting = if is_share { &settings.share_session_timeout } else { &settings.streams_session_timeout };
        self.live.sessions.timeout_ms = setting.of(self.image, self.group_id);
    }

    fn restart_member_timers(&mut self) {
        self.live.timers = Timers::default();
        self.live.sessions.earliest_ends.clear();
        for member in members(self.after) {
            self.renew_member_timers(&member);
        }
    }

    fn follow_heartbeat(&mut self, served: &ServedRequest) {
        let before = self.before;
        let protocol = self.after.protocol();
        let (sender, error, is_routine) = if let Some(request) = served.request::<ShareGroupHeartbeatRequest>()
            && protocol == Protocol::Share
        {
            let sender = Identity::new(&request.member_id, None, request.member_epoch);
            (sender, share::validate_heartbeat(before, sender), request.subscribed_topic_names.is_none())
        } else if let Some(request) = served.request::<StreamsGroupHeartbeatRequest>()
            && protocol == Protocol::Streams
        {
            let sender = Identity::new(&request.member_id, request.instance_id.as_ref(), request.member_epoch);
            let owned = streams::reported_tasks(request);
            let error = streams::validate_heartbeat(&before.streams, sender, owned.as_ref());
            (sender, error, streams::is_routine(&before.streams, request))
        } else {
            return;
        };

        let has_written = !self.written.is_empty();
        if !has_written && !error.is_none() {
            return;
        }
        if protocol == Protocol::Streams || sender.epoch >= 0 {
            self.configure_sessions();
        }
        let member = MemberId::from(sender.member);
        if sender.epoch < 0 || !members(self.after).contains(&member) {
            return;
        }

        let ends = &mut self.live.sessions.earliest_ends;
        if has_written || is_routine {
            ends.remove(&member);
        } else if let Some(end) = self.live.timers.deadline(&Timer::Session(member.clone())) {
            ends.entry(member.clone()).or_insert(end);
        }
        self.renew_member_timers(&member);
    }

    fn renew_member_timers(&mut self, member: &MemberId) {
        self.start_timer(Timer::Session(member.clone()), self.live.sessions.timeout_ms);

        let group = &self.after.streams;
        let is_revoking = group.assignments.get(member).is_some_and(|current| !current.pending_revocation.is_empty());
        if let Some(value) = group.members.get(member).filter(|_| is_revoking) {
            let deadline = self.clock.now.plus(millis(value.rebalance_timeout_ms));
            self.live.timers.set_if_absent(Timer::Revocation(member.clone()), deadline);
        }
    }
}
