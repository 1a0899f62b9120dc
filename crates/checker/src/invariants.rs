//! Pure. The invariants that are checked in every run. Each has one file and one entry in the list of its group.
//!
//! An invariant reads events and the [`Ledger`], never a broker's internal state.

use crate::{
    event::observed::{EventKinds, ObservedEvent},
    ledger::Ledger,
};
use history::outcomes::RecordRemoval;
use std::fmt;

mod clients;
#[cfg(test)]
pub(crate) mod fixture;
mod groups;
mod liveness;
mod reliance;
mod replication;
mod security;
mod storage;
mod transactions;

pub use reliance::Reliance;

/// A property of the cluster that holds in every run, except for the data that its faults have destroyed.
pub trait Invariant {
    /// Returns the invariant's file name, which identifies it in reports and mutants.
    fn name(&self) -> &'static str;

    /// Returns a one-line statement of the invariant, prefixed with its number in `docs/invariants.md`.
    fn description(&self) -> &'static str;

    /// Returns the data whose loss excuses a failed check.
    fn reliance(&self) -> Reliance {
        Reliance::Exact
    }

    /// Returns whether the invariant holds after a restore of the controllers. A restore reuses metadata offsets and
    /// broker epochs, and its ISRs are stale until a broker reports it.
    fn holds_after_quorum_restore(&self) -> bool {
        true
    }

    /// Returns whether the client history alone decides the invariant, on any cluster that removes records in this way.
    fn holds_in_history(&self, _removal: RecordRemoval) -> bool {
        false
    }

    /// Returns the kinds of events for which [`Invariant::check`] is called.
    fn check_kinds(&self) -> EventKinds {
        EventKinds::NONE
    }

    /// Returns the kinds of events for which [`Invariant::precheck`] is called. Most invariants need none.
    fn precheck_kinds(&self) -> EventKinds {
        EventKinds::NONE
    }

    /// Checks an event before the ledger applies it, for events that overwrite the state that the check needs.
    ///
    /// # Errors
    /// Same as [`Invariant::check`].
    fn precheck(&mut self, _ledger: &Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Checks an event after the ledger has applied it.
    ///
    /// # Errors
    /// Returns a violation message that names the two conflicting facts.
    fn check(&mut self, _ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        Ok(())
    }

    /// Checks the whole run, after all faults are healed and the final drain has finished.
    ///
    /// # Errors
    /// Same as [`Invariant::check`].
    fn at_end(&mut self, _ledger: &mut Ledger, _end: &RunEnd) -> Result<(), String> {
        Ok(())
    }
}

/// The final state of a run, as passed to [`Invariant::at_end`].
#[derive(Clone, Debug, Default)]
pub struct RunEnd {
    /// The reason that the cluster did not recover before the deadline, or `None` if it did.
    pub unsettled: Option<String>,
    /// Whether the final drain read every partition to its end.
    pub drained: bool,
}

/// An invariant violation.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The name of the violated invariant.
    pub invariant: &'static str,
    /// The one-line statement of the invariant.
    pub description: &'static str,
    /// The violation message, which names the conflicting facts.
    pub message: String,
    /// Virtual nanoseconds since the start of the run.
    pub at: u64,
    /// The ordinal of the event that caused the violation.
    pub ordinal: u64,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.at as f64 / 1e9;
        write!(f, "{} at {seconds:.3} s: {} ({})", self.invariant, self.message, self.description)
    }
}

/// Returns a new instance of every invariant. If one event violates several, the first in this order is reported.
pub fn all() -> Vec<Box<dyn Invariant>> {
    // A broken transaction also shows as a skipped record, so `transactions` precedes the less specific `clients`.
    [
        replication::all(),
        transactions::all(),
        clients::all(),
        groups::all(),
        storage::all(),
        security::all(),
        liveness::all(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// For each kind of event, the indexes of the invariants that check it. Most events concern only a few invariants.
type DispatchTable = [Vec<usize>; EventKinds::COUNT];

/// Applies each event to the ledger and checks the invariants against it.
pub struct InvariantChecker {
    /// The ledger, which reports and the fault budget also read.
    pub ledger: Ledger,
    invariants: Vec<Box<dyn Invariant>>,
    checks: DispatchTable,
    prechecks: DispatchTable,
    /// The first violation, if any.
    pub violation: Option<Violation>,
}

impl Default for InvariantChecker {
    fn default() -> Self {
        Self::of(all())
    }
}

impl InvariantChecker {
    /// Creates a checker that uses only the client history, without the invariants that `removal` would violate.
    pub fn for_history(removal: RecordRemoval) -> Self {
        Self::of(all().into_iter().filter(|invariant| invariant.holds_in_history(removal)))
    }

    fn of(invariants: impl IntoIterator<Item = Box<dyn Invariant>>) -> Self {
        let invariants: Vec<_> = invariants.into_iter().collect();
        let table = |kinds_of: fn(&dyn Invariant) -> EventKinds| {
            let indexes =
                |kind| (0..invariants.len()).filter(|at| kinds_of(&*invariants[*at]).contains(kind)).collect();
            EventKinds::EACH.map(indexes)
        };
        let (checks, prechecks) =
            (table(|invariant| invariant.check_kinds()), table(|invariant| invariant.precheck_kinds()));
        Self { ledger: Ledger::default(), invariants, checks, prechecks, violation: None }
    }

    /// Disables the invariants for which the predicate returns false.
    fn retain(&mut self, is_kept: impl Fn(&dyn Invariant) -> bool) {
        let invariants = std::mem::take(&mut self.invariants).into_iter().filter(|invariant| is_kept(&**invariant));
        *self =
            Self { ledger: std::mem::take(&mut self.ledger), violation: self.violation.take(), ..Self::of(invariants) };
    }

    /// Disables the invariants that rely on the durability of committed records.
    pub fn permit_loss(&mut self) {
        self.retain(|invariant| invariant.reliance() == Reliance::Nothing);
    }

    /// Disables all invariants. Events still update the ledger.
    pub fn disable_checks(&mut self) {
        self.retain(|_| false);
    }

    /// Applies an event to the ledger and runs the invariants that check its kind. Does nothing after the first
    /// violation.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) {
        if self.violation.is_some() {
            return;
        }
        let kind = observed.event.kind().index();
        let unexcused = |invariant: &dyn Invariant, ledger: &Ledger, result: Result<(), String>| {
            result.err().filter(|_| !reliance::is_excused(invariant, ledger, Some(observed)))
        };
        let mut violated = self.prechecks[kind].iter().find_map(|at| {
            let result = self.invariants[*at].precheck(&self.ledger, observed);
            Some((*at, unexcused(&*self.invariants[*at], &self.ledger, result)?))
        });
        if violated.is_none() {
            self.ledger.apply(observed);
            violated = self.checks[kind].iter().find_map(|at| {
                let result = self.invariants[*at].check(&mut self.ledger, observed);
                Some((*at, unexcused(&*self.invariants[*at], &self.ledger, result)?))
            });
        }
        self.violation = violated.map(|(at, message)| {
            violation(&*self.invariants[at], &message, &self.ledger, (observed.at, observed.ordinal))
        });
    }

    /// Runs the end-of-run check of every invariant.
    pub fn end(&mut self, end: &RunEnd) {
        for invariant in &mut self.invariants {
            if self.violation.is_none()
                && let Err(message) = invariant.at_end(&mut self.ledger, end)
                && !reliance::is_excused(&**invariant, &self.ledger, None)
            {
                let when = (self.ledger.now, 0);
                self.violation = Some(violation(&**invariant, &message, &self.ledger, when));
            }
        }
    }
}

fn violation(invariant: &dyn Invariant, message: &str, ledger: &Ledger, (at, ordinal): (u64, u64)) -> Violation {
    // Replace topic ids with topic names, which are easier to read.
    let topics = ledger.image.topics();
    let message = topics.fold(message.to_owned(), |message, topic| message.replace(&topic.id.to_string(), &topic.name));
    Violation { invariant: invariant.name(), description: invariant.description(), message, at, ordinal }
}

#[cfg(test)]
mod tests {
    use super::{fixture::named_partition, *};
    use crate::event::{Budget, ClientEvent, ClusterEvent, RecordTag, observed::AnyEvent};
    use protocol::ids::{BrokerId, Offset};

    #[test]
    fn checker_detects_uncommitted_read_beyond_fault_budget() {
        let mut checker = InvariantChecker::default();
        let built = ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 2_000 };
        let tag = RecordTag { writer: 1, operation: 1 };
        let sent = ClientEvent::SendInvoked { to: named_partition(), tag, safe: true, keyed: None };
        let polled = ClientEvent::Polled { from: named_partition(), offset: Offset(0), tag, reader: 0 };
        for (ordinal, event) in
            (0..).zip([AnyEvent::Simulator(&built), AnyEvent::Client(&sent), AnyEvent::Client(&polled)])
        {
            assert!(checker.violation.is_none());
            checker.observe(&ObservedEvent { at: ordinal, ordinal, broker: BrokerId(-1), event });
        }
        assert_eq!(checker.violation.map(|violation| violation.invariant), Some("reads_are_committed"));
    }
}
