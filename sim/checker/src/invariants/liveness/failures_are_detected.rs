//! Pure. The two timers of failure detection, neither early nor late.
//!
//! | Timer | Of | Counts from | File |
//! |---|---|---|---|
//! | `broker.session.timeout.ms` | The active controller | The last heartbeat that has reached it | [`sessions`] |
//! | `replica.lag.time.max.ms` | A partition's leader | The last time that a follower had its whole log | [`followers`] |
//!
//! The check works out these times from the requests that the node has taken, so it does not matter which fault has kept
//! the others away. No fault excuses a timer that ends early by the node's own clock. The result of a timer is a metadata
//! record, so its deadline has some slack, and starts again after a fault of the controllers or of that leader.
//!
//! `changes_have_causes` requires a fault behind the missing heartbeats or fetches.

mod followers;
mod sessions;

use super::Schedule;
use crate::invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict};

/// Detects a cluster that keeps waiting for a failed broker or follower, or that gives up on one too soon.
pub const INVARIANT: Invariant = Invariant {
    name: "failures_are_detected",
    description: "a broker is fenced when its session has expired, and a follower leaves the ISR when it has lagged for \
                  too long: neither sooner nor much later",
    tier: Tier::Promptness,
    ..Invariant::stateful::<FailuresAreDetected>(&[
        EventKind::Fetch,
        EventKind::Exchange,
        EventKind::Handler,
        EventKind::Controller,
        EventKind::Replica,
        EventKind::Log,
    ])
};

#[derive(Default)]
struct FailuresAreDetected {
    schedule: Schedule,
    sessions: sessions::BrokerSessions,
    followers: followers::FollowerLags,
}

impl Check for FailuresAreDetected {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.sessions.observe(ledger, observed)?;
        self.followers.observe(ledger, observed)?;
        if self.schedule.is_due(ledger) {
            self.sessions.check_deadlines(ledger)?;
            self.followers.check_deadlines(ledger)?;
        }
        Ok(())
    }
}
