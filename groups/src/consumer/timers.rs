//! Pure. The clocks of a group's members: how long each may be silent, how long it may take to give partitions back, and how
//! long one that speaks the classic protocol may take to join again and to ask for its assignment.
//!
//! Nothing of it is written down: whoever loads a group gives all members their whole time again.

use crate::ids::MemberId;
use protocol::ids::MonotonicMillis;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Why a member is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberTimeout {
    /// It was silent for too long.
    Session,
    /// It did not give partitions back in time.
    Revocation,
    /// It was told to join again, and did not in time.
    Join,
    /// It joined, and did not ask for its assignment in time.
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
    /// What runs out first, and when.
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

/// The clocks of all members.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberTimers {
    members: BTreeMap<MemberId, Deadlines>,
    /// The same by deadline, so that asking for the next one costs nothing.
    queue: BTreeSet<(MonotonicMillis, MemberId)>,
}

impl MemberTimers {
    /// Starts the member's session again. Its time to give partitions back starts if it has none, and else goes on; without
    /// `revocation` it ends.
    pub fn start(&mut self, member: &MemberId, now: MonotonicMillis, session: Duration, revocation: Option<Duration>) {
        let running = self.take(member);
        let revoking = running.and_then(|deadlines| deadlines.revocation);
        let revocation = revocation.map(|timeout| revoking.unwrap_or(at(now, timeout)));
        let (join, sync) = running.map_or((None, None), |deadlines| (deadlines.join, deadlines.sync));
        self.put(member, Deadlines { session: at(now, session), revocation, join, sync });
    }

    /// The member is told to join again: its time for that starts, unless it runs already.
    pub fn start_join(&mut self, member: &MemberId, now: MonotonicMillis, timeout: Duration) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { join: deadlines.join.or(Some(at(now, timeout))), ..deadlines });
        }
    }

    /// The member has joined again: its time to ask for its assignment starts.
    pub fn start_sync(&mut self, member: &MemberId, now: MonotonicMillis, timeout: Duration) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { join: None, sync: Some(at(now, timeout)), ..deadlines });
        }
    }

    /// The member has asked for its assignment.
    pub fn stop_sync(&mut self, member: &MemberId) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { sync: None, ..deadlines });
        }
    }

    /// The member neither joins nor asks for its assignment: it speaks the other protocol.
    pub fn stop_join_and_sync(&mut self, member: &MemberId) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { join: None, sync: None, ..deadlines });
        }
    }

    /// Ends the member's time to give partitions back: it did, or it is asked for others.
    pub fn stop_revocation(&mut self, member: &MemberId) {
        if let Some(deadlines) = self.take(member) {
            self.put(member, Deadlines { revocation: None, ..deadlines });
        }
    }

    /// Drops the member's clocks.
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

    /// When the first clock runs out.
    pub fn next_deadline(&self) -> Option<MonotonicMillis> {
        self.queue.first().map(|(deadline, _)| *deadline)
    }

    /// Whose clocks have run out.
    pub fn expired(&self, now: MonotonicMillis) -> BTreeMap<MemberId, MemberTimeout> {
        let due = self.queue.iter().take_while(|(deadline, _)| *deadline <= now);
        due.map(|(_, member)| {
            let deadlines = &self.members[member];
            let timeout = if deadlines.session <= now { MemberTimeout::Session } else { deadlines.first().1 };
            (member.clone(), timeout)
        })
        .collect()
    }
}
