//! Pure. The timeouts of a consumer group's members: the session timeout, the revocation timeout and, for classic
//! members, the join and sync timeouts.
//!
//! Deadlines are not persisted: loading a group restarts every member's timeouts.

use crate::ids::MemberId;
use collections::{SortedMap, SortedSet};
use instrumentation::mutant;
use protocol::ids::MonotonicMillis;
use std::time::Duration;

/// The timeout whose expiration fences a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberTimeout {
    /// The member sent no heartbeat within its session timeout.
    Session,
    /// The member did not acknowledge a revocation within its rebalance timeout.
    Revocation,
    /// A classic member did not rejoin within its rebalance timeout after `REBALANCE_IN_PROGRESS`.
    Join,
    /// A classic member did not send SyncGroup within its rebalance timeout after joining.
    Sync,
}

#[derive(Clone, Copy, Debug)]
struct Deadlines {
    session: MonotonicMillis,
    revocation: Option<MonotonicMillis>,
    join: Option<MonotonicMillis>,
    sync: Option<MonotonicMillis>,
}

impl Deadlines {
    /// Returns the earliest deadline and the timeout that it belongs to.
    fn first(&self) -> (MonotonicMillis, MemberTimeout) {
        let others = [
            (self.revocation, MemberTimeout::Revocation),
            (self.join, MemberTimeout::Join),
            (self.sync, MemberTimeout::Sync),
        ];
        let mut first = (self.session, MemberTimeout::Session);
        for (deadline, timeout) in others {
            if let Some(deadline) = deadline.filter(|deadline| *deadline < first.0) {
                first = (deadline, timeout);
            }
        }
        first
    }

    fn deadline(&self) -> MonotonicMillis {
        self.first().0
    }
}

fn at(now: MonotonicMillis, timeout: Duration) -> MonotonicMillis {
    now.plus(u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX))
}

/// The deadlines of all members of a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberTimers {
    members: SortedMap<MemberId, Deadlines>,
    /// The members ordered by their earliest deadline, so that finding the next one is cheap.
    queue: SortedSet<(MonotonicMillis, MemberId)>,
}

impl MemberTimers {
    /// Restarts the member's session timeout. With `revocation`, starts the revocation timeout unless it is running;
    /// without, cancels it.
    pub fn start(&mut self, member: &MemberId, now: MonotonicMillis, session: Duration, revocation: Option<Duration>) {
        let running = self.take(member);
        let revoking = running.and_then(|deadlines| deadlines.revocation);
        let revocation = revocation.map(|timeout| revoking.unwrap_or(at(now, timeout)));
        let (join, sync) = running.map_or((None, None), |deadlines| (deadlines.join, deadlines.sync));
        self.put(member, Deadlines { session: at(now, session), revocation, join, sync });
    }

    /// Starts the member's join timeout, unless it is running.
    #[mutant("heartbeat-defers-rejoin", deadlines.join.or(Some(at(now, timeout))) => Some(at(now, timeout)))]
    pub fn start_join(&mut self, member: &MemberId, now: MonotonicMillis, timeout: Duration) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { join: deadlines.join.or(Some(at(now, timeout))), ..deadlines });
        }
    }

    /// Cancels the member's join timeout and starts its sync timeout.
    pub fn start_sync(&mut self, member: &MemberId, now: MonotonicMillis, timeout: Duration) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { join: None, sync: Some(at(now, timeout)), ..deadlines });
        }
    }

    /// Cancels the member's sync timeout.
    pub fn stop_sync(&mut self, member: &MemberId) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { sync: None, ..deadlines });
        }
    }

    /// Cancels the join and sync timeouts of a member that now uses the consumer protocol.
    pub fn stop_join_and_sync(&mut self, member: &MemberId) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { join: None, sync: None, ..deadlines });
        }
    }

    /// Cancels the member's revocation timeout, because the revocation completed or its partitions changed.
    pub fn stop_revocation(&mut self, member: &MemberId) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { revocation: None, ..deadlines });
        }
    }

    /// Cancels all timeouts of the member.
    pub fn remove(&mut self, member: &MemberId) {
        self.take(member);
    }

    fn take(&mut self, member: &MemberId) -> Option<Deadlines> {
        let deadlines = self.members.remove(member)?;
        self.queue.remove(&(deadlines.deadline(), member.clone()));
        Some(deadlines)
    }

    fn put(&mut self, member: &MemberId, deadlines: Deadlines) {
        self.queue.insert((deadlines.deadline(), member.clone()));
        self.members.insert(member.clone(), deadlines);
    }

    /// Returns the earliest deadline of any member.
    #[mutant("consumer-sessions-never-expire", self.queue.first().map(|(at, _)| *at) => None)]
    pub fn next_deadline(&self) -> Option<MonotonicMillis> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Returns the members with an expired timeout. The session timeout takes precedence if several have expired.
    pub fn expired(&self, now: MonotonicMillis) -> SortedMap<MemberId, MemberTimeout> {
        let due = self.queue.iter().take_while(|(deadline, _)| *deadline <= now);
        due.map(|(_, member)| {
            let deadlines = &self.members[member];
            let timeout = if deadlines.session <= now { MemberTimeout::Session } else { deadlines.first().1 };
            (member.clone(), timeout)
        })
        .collect()
    }
}
