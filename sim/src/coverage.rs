//! What a search must reach: every `sometimes!`, `reachable!` and `buggify!` that is linked into this program, and every
//! kind of fault. A search that stays green because it never got there is worse than none.

use crate::{faults, run::RunOutcome};
use runtime::observe::{Site, SiteKind, sites};
use std::collections::{BTreeMap, BTreeSet};

/// From so many runs on a sweep that has not reached everything has failed.
pub const MIN_RUNS: usize = 2_000;

/// A search has reached what at least one run in so many has: once in a whole sweep is an accident.
const ONE_IN: u64 = 500;

/// The ledger knows one log of a partition on a broker.
const NO_DIRECTORY_MOVES: &str = "no operator moves replicas between log directories";

/// A guard for an order of events that the rules allow, in which two of them are microseconds apart.
const RARE_INTERLEAVING: &str = "a guard, and no search of thousands of runs has produced its order of events";

/// Names that no run of the swarm can reach, and why.
const EXEMPT: &[(&str, &str)] = &[
    ("a log changed while it was copied to another directory", NO_DIRECTORY_MOVES),
    ("a log was found in two directories", NO_DIRECTORY_MOVES),
    ("a replica moved to another directory", NO_DIRECTORY_MOVES),
    ("controller: a decision's outcome is unknown", RARE_INTERLEAVING),
    ("controller: a stale decision is not applied", RARE_INTERLEAVING),
    ("a leader that had lost its leadership sent what it was writing", RARE_INTERLEAVING),
    ("a fetch names an epoch that its session has not", "gregor's own clients never do"),
];

/// In how many runs each name was reached that must be, with those that were not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The names, with the number of runs.
    pub names: BTreeMap<String, u64>,
    /// Of how many runs.
    pub runs: u64,
}

impl Coverage {
    /// Of these runs.
    pub fn of<'a>(outcomes: impl IntoIterator<Item = &'a RunOutcome>) -> Self {
        Self::with_required(required(), outcomes)
    }

    fn with_required<'a>(required: BTreeSet<String>, outcomes: impl IntoIterator<Item = &'a RunOutcome>) -> Self {
        let mut names: BTreeMap<String, u64> = required.into_iter().map(|name| (name, 0)).collect();
        let mut all = 0;
        for outcome in outcomes {
            all += 1;
            let faults = outcome.faults.keys().map(|kind| fault_point(kind));
            for name in outcome.reached.keys().cloned().chain(faults) {
                if let Some(runs) = names.get_mut(&name) {
                    *runs += 1;
                }
            }
        }
        Self { names, runs: all }
    }

    /// What no run has reached, or too few of many.
    pub fn missing(&self) -> Vec<&str> {
        self.names
            .iter()
            .filter(|(_, runs)| **runs == 0 || **runs * ONE_IN < self.runs)
            .map(|(name, _)| name.as_str())
            .collect()
    }

    /// What the fewest runs have reached, the rarest first, with how many they are.
    pub fn rarest(&self, count: usize) -> Vec<(&str, u64)> {
        let mut reached: Vec<(&str, u64)> =
            self.names.iter().filter(|(_, runs)| **runs > 0).map(|(name, runs)| (name.as_str(), *runs)).collect();
        reached.sort_by_key(|(name, runs)| (*runs, *name));
        reached.truncate(count);
        reached
    }
}

/// How a kind of fault is named among what must be reached.
fn fault_point(kind: &str) -> String {
    format!("fault: {kind}")
}

/// Everything that a search must reach.
fn required() -> BTreeSet<String> {
    let is_point = |site: &Site| matches!(site.kind, SiteKind::Sometimes | SiteKind::Reachable | SiteKind::Buggify);
    let is_required = |site: &Site| EXEMPT.iter().all(|(name, _)| *name != site.name);
    let points =
        sites().into_iter().filter(|site| is_point(site) && is_required(site)).map(|site| site.name.to_string());
    points.chain(faults::all().iter().map(|kind| fault_point(kind.name))).collect()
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
        assert_eq!(many.missing(), ["b", "c", "fault: kill"], "one run of so many is not enough");
        assert_eq!(reached.rarest(2), [("b", 1), ("fault: kill", 1)]);
    }

    #[test]
    fn required_points_include_every_crate_and_exemptions_exist() {
        let required = required();
        for name in ["the ISR shrank", "roll before an append", "recovery cut a torn tail", "fault: power-loss"] {
            assert!(required.contains(name), "{name}");
        }
        for (name, reason) in EXEMPT {
            assert!(!reason.is_empty() && sites().iter().any(|site| site.name == *name), "{name} is no mark");
        }
    }
}
