//! Pure. The invariants of simulated runs. Each has one file, one entry in the list of its group, and a [`Tier`].
//!
//! An invariant reads events and the [`Ledger`], never a broker's internal state. What no event shows, such as the
//! files on a disk, reaches it as an [inspection](crate::event::Inspection).

use crate::{
    event::observed::{AnyEvent, EventKind, ObservedEvent},
    ledger::{Exemption, Guarantee, Ledger},
};
use collections::SortedMap;
use history::{
    outcomes::{OutcomeName, RecordRemoval},
    transactions::AnomalyKind,
};
use protocol::api::{API_TABLE, ApiKey};

/// Builds a [`Failure`] from a variant or a constructor of [`Entity`](crate::ledger::Entity), and the arguments of `format!`.
macro_rules! failure {
    ($entity:ident $(($($part:expr),*))?, $($message:tt)+) => {
        $crate::invariants::Failure {
            message: format!($($message)+),
            entity: $crate::ledger::Entity::$entity $(($($part),*))?,
        }
    };
}

/// Like `failure!`, as a [`Verdict`].
macro_rules! fail {
    ($($arguments:tt)+) => { Err(failure!($($arguments)+)) };
}

#[cfg(test)]
mod audit;
mod checks;
mod cleanup;
mod clients;
mod excuses;
#[cfg(test)]
pub(crate) mod fixture;
mod groups;
mod liveness;
mod mirrors;
mod models;
mod operations;
mod replication;
mod security;
mod shares;
mod storage;
mod tiering;
mod transactions;
mod violation;

pub use liveness::settles::INVARIANT as SETTLES;
pub use transactions::no_hanging_transactions::INVARIANT as NO_HANGING_TRANSACTIONS;
pub use violation::{Subject, Violation};

use checks::{Check, CheckSource};
use violation::{Failure, Verdict};

/// What an invariant demands, which decides the runs that check it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// One of Kafka's guarantees, or that the cluster recovers after the faults. Every run checks it.
    Guarantee,
    /// That a part of gregor works as designed, or cleans up after itself. Only the self-test checks it.
    Model,
    /// That work is done in time, or that an error has a cause. Only the self-test checks it.
    Promptness,
}

impl Tier {
    /// Returns the word by which lists name the tier.
    pub fn name(self) -> &'static str {
        match self {
            Self::Guarantee => "guarantee",
            Self::Model => "model",
            Self::Promptness => "promptness",
        }
    }
}

/// A property of the cluster that holds in every run, except where a fault has taken a guarantee that it needs.
#[derive(Clone, Copy)]
pub struct Invariant {
    /// The invariant's file name, which identifies it in reports and mutants.
    pub name: &'static str,
    /// A one-line statement of the invariant, which a report shows beside a violation.
    pub description: &'static str,
    /// Which runs check it.
    pub tier: Tier,
    /// The APIs whose responses it judges, if it is a reference model.
    pub modelled_apis: &'static [ApiKey],
    /// The guarantees that it relies on. A failure is excused if its entity has lost one of them.
    needs: &'static [Guarantee],
    /// The other exemptions that it may grant, each under a condition that only one of its rules can judge.
    exceptions: &'static [Exemption],
    /// The outcomes of which one must show the harm to clients, if a failure is excused.
    harm: &'static [OutcomeName],
    in_history: InHistory,
    /// The kinds of events for which [`Check::precheck`] is called. Most invariants need none.
    precheck_kinds: &'static [EventKind],
    /// The kinds of events for which [`Check::check`] is called.
    check_kinds: &'static [EventKind],
    source: CheckSource,
}

/// The clusters on which the client history alone decides an invariant.
#[derive(Clone, Copy)]
enum InHistory {
    Never,
    /// Those that remove no records.
    WithoutRemoval,
    /// Those that remove records only by log compaction.
    WithoutDeletion,
    Always,
}

/// The bases from which an invariant's file declares it. The file adds the name, the description and what else differs.
impl Invariant {
    /// Checks each event of these kinds with a function, as [`Check::check`] does.
    const fn stateless(kinds: &'static [EventKind], check: checks::EventCheck) -> Self {
        Self::base(kinds, CheckSource::Event(check))
    }

    /// Checks each event of these kinds, and the end of the run, with one `T` for each run.
    const fn stateful<T: Check + Default + 'static>(kinds: &'static [EventKind]) -> Self {
        Self::base(kinds, CheckSource::State(|| Box::new(T::default())))
    }

    /// Judges responses with one `M` for each run, which follows the events of these kinds. They include
    /// [`EventKind::Handler`].
    const fn model<M: models::ReferenceModel + 'static>(kinds: &'static [EventKind]) -> Self {
        Self { modelled_apis: M::APIS, ..Self::stateful::<models::ModelCheck<M>>(kinds) }
    }

    /// Checks only the end of the run, as [`Check::at_end`] does.
    const fn at_end(check: checks::EndCheck) -> Self {
        Self::base(&[], CheckSource::End(check))
    }

    /// Holds while the [transaction history](history::transactions) has no anomaly of these kinds.
    const fn forbidding(anomalies: &'static [AnomalyKind]) -> Self {
        Self {
            tier: Tier::Guarantee,
            needs: checks::ANOMALY_NEEDS,
            exceptions: &[Exemption::LateTransactionRequest],
            ..Self::base(&[EventKind::Client, EventKind::Transaction], CheckSource::Anomalies(anomalies))
        }
    }

    const fn base(check_kinds: &'static [EventKind], source: CheckSource) -> Self {
        Self {
            name: "",
            description: "",
            tier: Tier::Model,
            modelled_apis: &[],
            needs: &[],
            exceptions: &[],
            harm: &[],
            in_history: InHistory::Never,
            precheck_kinds: &[],
            check_kinds,
            source,
        }
    }
}

/// The final state of a run, which the last checks receive.
#[derive(Clone, Debug, Default)]
pub struct RunEnd {
    /// The reason that the cluster did not recover before the deadline, or `None` if it did.
    pub unsettled: Option<String>,
    /// Whether the final drain read every partition to its end.
    pub drained: bool,
}

/// Returns every invariant. If one event violates several, the first in this order is reported.
pub fn all() -> Vec<Invariant> {
    // A broken transaction also shows as a skipped record, so `transactions` precedes the less specific `clients`.
    [
        replication::ALL,
        transactions::ALL,
        clients::ALL,
        groups::ALL,
        shares::ALL,
        storage::ALL,
        mirrors::ALL,
        tiering::ALL,
        security::ALL,
        liveness::ALL,
        operations::ALL,
        cleanup::ALL,
        models::ALL,
    ]
    .concat()
}

/// For each kind of event, the indexes of the invariants that check it. Most events concern only a few invariants.
type DispatchTable = [Vec<usize>; EventKind::COUNT];

/// Applies each event to the ledger and checks the invariants against it.
pub struct InvariantChecker {
    /// The ledger, which reports and the fault budget also read.
    pub ledger: Ledger,
    invariants: Vec<(Invariant, Box<dyn Check>)>,
    checks: DispatchTable,
    prechecks: DispatchTable,
    /// For each API, the indexes of the invariants that follow the polls of its handler.
    poll_checks: SortedMap<ApiKey, Vec<usize>>,
    /// The first violation, if any.
    pub violation: Option<Violation>,
}

impl Default for InvariantChecker {
    fn default() -> Self {
        let invariants = all().into_iter().map(|invariant| (invariant, invariant.source.start())).collect();
        let mut checker = Self {
            ledger: Ledger::default(),
            invariants,
            checks: DispatchTable::default(),
            prechecks: DispatchTable::default(),
            poll_checks: SortedMap::new(),
            violation: None,
        };
        checker.index_invariants();
        checker
    }
}

impl InvariantChecker {
    /// Creates a checker that uses only the client history, without the invariants that `removal` would violate.
    pub fn for_history(removal: RecordRemoval) -> Self {
        let mut checker = Self::default();
        checker.retain(&|invariant| match invariant.in_history {
            InHistory::Never => false,
            InHistory::WithoutRemoval => removal == RecordRemoval::None,
            InHistory::WithoutDeletion => removal != RecordRemoval::Deletion,
            InHistory::Always => true,
        });
        checker
    }

    /// Rebuilds the dispatch tables.
    fn index_invariants(&mut self) {
        (self.checks, self.prechecks) = Default::default();
        for (at, (invariant, _)) in self.invariants.iter().enumerate() {
            for kind in invariant.check_kinds {
                self.checks[*kind as usize].push(at);
            }
            for kind in invariant.precheck_kinds {
                self.prechecks[*kind as usize].push(at);
            }
        }

        // Polls are the most frequent events, and each concerns only one or two of the models.
        for api in API_TABLE {
            let mut concerned = self.checks[EventKind::Handler as usize].clone();
            concerned.retain(|at| {
                let apis = self.invariants[*at].0.modelled_apis;
                apis.is_empty() || apis.contains(&api.key)
            });
            self.poll_checks.insert(api.key, concerned);
        }
    }

    /// Returns the number of invariants that are not disabled.
    pub fn enabled_count(&self) -> usize {
        self.invariants.len()
    }

    /// Disables the invariants for which the predicate returns false.
    pub fn retain(&mut self, is_kept: &dyn Fn(&Invariant) -> bool) {
        self.invariants.retain(|(invariant, _)| is_kept(invariant));
        self.index_invariants();
    }

    /// Disables the invariants of the self-test, for a run that does not inspect its nodes.
    pub fn keep_only_guarantees(&mut self) {
        self.ledger.setup.hides_requests = true;
        self.retain(&|invariant| invariant.tier == Tier::Guarantee);
    }

    /// Disables the invariants that need any guarantee, for a run whose losses the ledger cannot know.
    pub fn permit_loss(&mut self) {
        self.retain(&|invariant| invariant.needs.is_empty());
    }

    /// Disables all invariants. Events still update the ledger.
    pub fn disable_checks(&mut self) {
        self.retain(&|_| false);
    }

    /// Applies an event to the ledger and runs the invariants that check its kind. Does nothing after the first
    /// violation.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) {
        if self.violation.is_some() {
            return;
        }
        let time_of_trace = self.ledger.now;
        let kind = observed.event.kind() as usize;
        let mut violated = self.prechecks[kind].iter().find_map(|at| {
            let (invariant, check) = &mut self.invariants[*at];
            let result = check.precheck(&self.ledger, observed);
            Some((*at, invariant.judge(&self.ledger, result).err()?))
        });
        if violated.is_none() {
            self.ledger.apply(observed);
            let checks = match (observed.event, self.ledger.requests.running()) {
                (AnyEvent::Handler(_), Some(request)) => &self.poll_checks[&request.head.api_key],
                _ => &self.checks[kind],
            };
            violated = checks.iter().find_map(|at| {
                let (invariant, check) = &mut self.invariants[*at];
                let result = check.check(&mut self.ledger, observed);
                Some((*at, invariant.judge(&self.ledger, result).err()?))
            });
        }
        self.violation = violated.map(|(at, failure)| {
            Violation::new(&self.invariants[at].0, failure, &self.ledger, observed.at, observed.ordinal)
        });

        // The choice of faults depends on the ledger and its time, and must be the same with and without inspections.
        if observed.event.kind().is_inspection() && self.violation.is_none() {
            self.ledger.now = time_of_trace;
        }
    }

    /// Runs the end-of-run check of every invariant.
    pub fn end(&mut self, end: &RunEnd) {
        for (invariant, check) in &mut self.invariants {
            if self.violation.is_none()
                && let Err(failure) = check.at_end(&mut self.ledger, end)
                && !invariant.is_excused(&self.ledger, &failure.entity)
            {
                self.violation = Some(Violation::new(invariant, failure, &self.ledger, self.ledger.now, 0));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{fixture::named_partition, *};
    use crate::event::{Budget, ClientEvent, ClusterEvent, RecordTag, observed::AnyEvent};
    use crate::time::SimTime;
    use protocol::ids::{BrokerId, Offset};

    #[test]
    fn invariants_have_distinct_names_and_a_description() {
        let names = all().into_iter().filter(|it| !it.name.is_empty() && !it.description.is_empty()).map(|it| it.name);
        assert_eq!(names.collect::<collections::SortedSet<_>>().len(), all().len());
    }

    #[test]
    fn guarantees_need_no_inspection_and_include_all_that_real_runs_check() {
        for invariant in all() {
            let mut kinds = invariant.check_kinds.iter().chain(invariant.precheck_kinds);
            let is_guarantee = invariant.tier == Tier::Guarantee;
            assert!(!is_guarantee || !kinds.any(|kind| kind.is_inspection()), "{}", invariant.name);
            assert!(is_guarantee || matches!(invariant.in_history, InHistory::Never), "{}", invariant.name);
        }
    }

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
            checker.observe(&ObservedEvent { at: SimTime::from_nanos(ordinal), ordinal, broker: BrokerId(-1), event });
        }
        let violation = checker.violation.unwrap();
        assert_eq!(violation.invariant, "reads_are_committed");
        assert_eq!(violation.subject.partition(), Some(named_partition().by_id()));
    }
}
