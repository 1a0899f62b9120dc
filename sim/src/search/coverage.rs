//! Coverage of a random search. The search must reach every `sometimes!`, `reachable!` and `buggify!` that is linked
//! into this program, inject every kind of fault and send every API. Otherwise it could pass only because it never
//! exercised the code.

use crate::{
    recording::states::StateKind,
    run::{RunOutcome, request_point},
    world::faults,
};
use collections::{SortedMap, SortedSet};
use protocol::api::API_TABLE;
use runtime::observe::{Site, SiteKind, sites};
use scenario::fault::FaultKind;

/// The number of runs from which a sweep fails if it misses a coverage point.
pub const MIN_RUNS: usize = 10_000;

/// A coverage point counts as reached if at least one run in this many reaches it, which is about once in 20 CPU minutes.
/// A single hit in a sweep may be luck.
const ONE_IN: u64 = 2_500;

/// The reason for code that handles a legal interleaving in which two events are microseconds apart.
const RARE_INTERLEAVING: &str = "defensive code for an interleaving that thousands of runs have not produced";

/// The coverage points that a sweep need not reach, each with the reason. The search says nothing about their code.
const EXEMPT: &[(&str, &str)] = &[
    ("controller: a decision's outcome is unknown", RARE_INTERLEAVING),
    ("controller: a stale decision is not applied", RARE_INTERLEAVING),
    ("deposed leader sent a batch of a later leader epoch", RARE_INTERLEAVING),
    (
        "a leader's log diverges from the remote tier",
        "it takes two elections with a copy between them, which only tiering/diverged-log-is-elected has produced",
    ),
    ("fetch request has an invalid session epoch", "gregor's own clients never send such a fetch"),
];

/// The number of runs that reached each required coverage point, including the points that no run reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The number of runs that reached each point, by name.
    pub names: SortedMap<String, u64>,
    /// The total number of runs.
    pub runs: u64,
}

impl Coverage {
    /// Computes the coverage of these runs.
    pub fn of<'a>(outcomes: impl IntoIterator<Item = &'a RunOutcome>) -> Self {
        Self::with_required(required(), outcomes)
    }

    fn with_required<'a>(required: SortedSet<String>, outcomes: impl IntoIterator<Item = &'a RunOutcome>) -> Self {
        let mut names: SortedMap<String, u64> = required.into_iter().map(|name| (name, 0)).collect();
        let mut runs = 0;
        for outcome in outcomes {
            runs += 1;
            let faults = outcome.faults.keys().map(|kind| fault_point(kind));
            for name in outcome.reached.keys().cloned().chain(faults) {
                names.entry(name).and_modify(|runs| *runs += 1);
            }
        }
        Self { names, runs }
    }

    /// Returns the coverage points that no run reached, or that too small a share of the runs reached.
    pub fn missing(&self) -> Vec<&str> {
        self.names
            .iter()
            .filter(|(_, runs)| **runs == 0 || **runs * ONE_IN < self.runs)
            .map(|(name, _)| name.as_str())
            .collect()
    }

    /// Returns up to `count` reached points with their run counts, the rarest first.
    pub fn rarest(&self, count: usize) -> Vec<(&str, u64)> {
        let mut reached: Vec<(&str, u64)> =
            self.names.iter().filter(|(_, runs)| **runs > 0).map(|(name, runs)| (name.as_str(), *runs)).collect();
        reached.sort_by_key(|(name, runs)| (*runs, *name));
        reached.truncate(count);
        reached
    }
}

/// How the number of distinct states has grown during a sweep.
#[derive(Debug, Default)]
pub struct StateGrowth {
    /// For each state, the number of the first run that reached it, counted from 1.
    first_runs: SortedMap<(StateKind, u32), usize>,
    /// The number of runs so far.
    pub runs: usize,
}

impl StateGrowth {
    /// Counts the next run.
    pub fn add(&mut self, outcome: &RunOutcome) {
        self.runs += 1;
        for state in &outcome.states {
            self.first_runs.entry((state.kind, state.id)).or_insert(self.runs);
        }
    }

    /// Returns the number of states of each kind that the first `runs` runs have reached.
    pub fn after(&self, runs: usize) -> SortedMap<StateKind, usize> {
        let mut counts = SortedMap::new();
        for ((kind, _), first) in &self.first_runs {
            *counts.entry(*kind).or_default() += usize::from(*first <= runs);
        }
        counts
    }

    /// Returns the number of all states, and of those that only the second half of the runs has reached.
    pub fn total_and_recent(&self) -> (usize, usize) {
        (self.first_runs.len(), self.first_runs.values().filter(|first| **first > self.runs / 2).count())
    }
}

/// Returns the name of the coverage point for a kind of fault.
fn fault_point(kind: &str) -> String {
    format!("fault: {kind}")
}

/// Returns the names of all coverage points that a search must reach.
fn required() -> SortedSet<String> {
    let is_point = |site: &Site| matches!(site.kind, SiteKind::Sometimes | SiteKind::Reachable | SiteKind::Buggify);
    let is_required = |site: &Site| EXEMPT.iter().all(|(name, _)| *name != site.name);
    let points =
        sites().into_iter().filter(|site| is_point(site) && is_required(site)).map(|site| site.name.to_string());
    // Generated scenarios lose nodes through their fault budget, and not in a step.
    let drawn = faults::INJECTABLE.iter().filter(|kind| **kind != FaultKind::NodeLoss);
    points.chain(drawn.map(|kind| fault_point(kind.name()))).chain(API_TABLE.iter().map(request_point)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(reached: &[&str], faults: &[&str]) -> RunOutcome {
        let counts = |names: &[&str]| names.iter().map(|name| (name.to_string(), 3)).collect();
        RunOutcome { reached: counts(reached), faults: counts(faults), ..RunOutcome::default() }
    }

    #[test]
    fn coverage_lists_missing_points_and_sorts_rarest_first() {
        let required = ["a", "b", "c", "fault: kill"].map(str::to_owned).into();
        let runs = [outcome(&["a", "b", "unknown"], &["kill"]), outcome(&["a"], &[])];
        let reached = Coverage::with_required(required, &runs);
        assert_eq!(reached.missing(), ["c"]);
        let many = Coverage { runs: ONE_IN + 1, ..reached.clone() };
        assert_eq!(many.missing(), ["b", "c", "fault: kill"], "one hit in this many runs is not enough");
        assert_eq!(reached.rarest(2), [("b", 1), ("fault: kill", 1)]);
    }

    #[test]
    fn growth_counts_each_state_for_the_first_run_that_reaches_it() {
        let state = |id| crate::recording::states::ReachedState { kind: StateKind::Quorum, id };
        let mut growth = StateGrowth::default();
        for ids in [[1, 2], [2, 3], [1, 3], [3, 4]] {
            growth.add(&RunOutcome { states: ids.map(state).into(), ..RunOutcome::default() });
        }
        assert_eq!([1, 2, 3, 4].map(|runs| growth.after(runs)[&StateKind::Quorum]), [2, 3, 3, 4]);
        assert_eq!(growth.total_and_recent(), (4, 1));
    }

    #[test]
    fn required_points_include_every_crate_and_exemptions_exist() {
        let required = required();
        for name in ["the ISR shrank", "early-segment-roll", "log recovery truncated a torn tail", "fault: power-loss"]
        {
            assert!(required.contains(name), "{name}");
        }
        for (name, reason) in EXEMPT {
            assert!(
                !reason.is_empty() && sites().iter().any(|site| site.name == *name),
                "{name} is not a coverage point"
            );
        }
    }
}
