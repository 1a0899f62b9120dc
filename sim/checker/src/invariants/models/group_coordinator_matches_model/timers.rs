//! Pure. The timers of one group, by the coordinator's monotonic clock (`CoordinatorTimer`).

use crate::event::RequestId;
use collections::{SortedMap, SortedSet};
use groups::ids::MemberId;
use protocol::ids::MonotonicMillis;
use std::fmt;

/// What a timer waits for. Of those that expire in the same millisecond, the first in this order runs first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A sign of life from a member.
    Session(MemberId),
    /// The end of the join phase in which a member of a classic group is new. It takes the place of the session.
    FirstJoin(MemberId),
    /// A JoinGroup with the member id that this request has got (KIP-394).
    Pending(RequestId),
    /// The SyncGroup of each member of a classic group.
    SyncPhase,
    /// The JoinGroup of each member of a classic group, or the end of the initial delay.
    JoinPhase,
    /// The revocation by a member of a consumer group or a streams group.
    Revocation(MemberId),
    /// The JoinGroup of a classic member of a consumer group.
    Rejoin(MemberId),
    /// The SyncGroup of such a member.
    Sync(MemberId),
}

impl Timer {
    /// Returns the member that this timer removes, and the name of the reason.
    pub fn removal(&self) -> Option<(&MemberId, &'static str)> {
        match self {
            Self::Session(member) => Some((member, "session-expired")),
            Self::FirstJoin(member) => Some((member, "first-join-timeout")),
            Self::Revocation(member) => Some((member, "revocation-timeout")),
            Self::Rejoin(member) => Some((member, "rejoin-timeout")),
            Self::Sync(member) => Some((member, "sync-timeout")),
            Self::Pending(_) | Self::SyncPhase | Self::JoinPhase => None,
        }
    }
}

impl fmt::Display for Timer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Session(member) => write!(f, "the session of {member}"),
            Self::FirstJoin(member) => write!(f, "the first JoinGroup of {member}"),
            Self::Pending(_) => write!(f, "the wait for a pending member"),
            Self::SyncPhase => write!(f, "the wait for each member's SyncGroup"),
            Self::JoinPhase => write!(f, "the join phase"),
            Self::Revocation(member) => write!(f, "the wait for the revocation by {member}"),
            Self::Rejoin(member) => write!(f, "the wait for the JoinGroup of {member}"),
            Self::Sync(member) => write!(f, "the wait for the SyncGroup of {member}"),
        }
    }
}

#[derive(Default)]
pub(super) struct Timers {
    deadlines: SortedMap<Timer, MonotonicMillis>,
    by_deadline: SortedSet<(MonotonicMillis, Timer)>,
}

impl Timers {
    /// Starts a timer, or starts it again.
    pub fn set(&mut self, timer: Timer, deadline: MonotonicMillis) {
        self.cancel(&timer);
        self.deadlines.insert(timer.clone(), deadline);
        self.by_deadline.insert((deadline, timer));
    }

    pub fn set_if_absent(&mut self, timer: Timer, deadline: MonotonicMillis) {
        if !self.deadlines.contains_key(&timer) {
            self.set(timer, deadline);
        }
    }

    pub fn cancel(&mut self, timer: &Timer) {
        if let Some(deadline) = self.deadlines.remove(timer) {
            self.by_deadline.remove(&(deadline, timer.clone()));
        }
    }

    pub fn cancel_all_of(&mut self, member: &MemberId) {
        for timer_of in [Timer::Session, Timer::FirstJoin, Timer::Revocation, Timer::Rejoin, Timer::Sync] {
            self.cancel(&timer_of(member.clone()));
        }
    }

    pub fn deadline(&self, timer: &Timer) -> Option<MonotonicMillis> {
        self.deadlines.get(timer).copied()
    }

    pub fn earliest(&self) -> Option<&(MonotonicMillis, Timer)> {
        self.by_deadline.first()
    }

    /// Returns the timers that have expired, the earliest first.
    pub fn expired(&self, now: MonotonicMillis) -> impl Iterator<Item = &Timer> {
        self.by_deadline.iter().take_while(move |(deadline, _)| *deadline <= now).map(|(_, timer)| timer)
    }

    /// Removes and returns the earliest timer, if it has expired.
    pub fn take_expired(&mut self, now: MonotonicMillis) -> Option<Timer> {
        let timer = self.expired(now).next()?.clone();
        self.cancel(&timer);
        Some(timer)
    }

    /// Describes the deadlines that concern a member, or the whole group, for a violation.
    pub fn describe(&self, member: Option<&MemberId>, now: MonotonicMillis) -> Vec<String> {
        let mut texts = Vec::new();
        for (deadline, timer) in &self.by_deadline {
            let owner = timer.removal().map(|(owner, _)| owner);
            if owner.is_none() || owner == member {
                texts.push(format!("{timer} has {} ms left", deadline.0.saturating_sub(now.0)));
            }
        }
        texts
    }
}
