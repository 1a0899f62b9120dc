//! Tests that no exemption, and no invariant of a core rule, is without a bug that it must catch. The table of these
//! guards is `sim/src/mutants/guards.toml`.

use collections::SortedSet;
use gregor_sim::{
    invariants::{self, Invariant},
    ledger::Exemption,
    loading, mutants,
    run::{self, RunOptions, RunOutcome},
    scenario::Scenario,
};
use serde::Deserialize;
use std::fs;

const CORE_RULES: &str = "| Rule | Decided by | Watched by | Scenario |";
/// The seeds that a guard tries after those of its scenario, so that most changes of behaviour need no new seed.
const SPARE_SEEDS: std::ops::Range<u64> = 1..20;

/// A mutant that one invariant must catch in a scenario.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Guard {
    invariant: String,
    mutant: String,
    scenario: String,
    /// The exemption that must not excuse the mutant.
    exemption: Option<String>,
    /// The mark or the fault that is the exemption's cause. Without one, the run must grant the exemption itself.
    after: Option<String>,
}

#[derive(Deserialize)]
struct Table {
    guards: Vec<Guard>,
}

fn read(path: &str) -> String {
    fs::read_to_string(format!("../{path}")).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn guards() -> Vec<Guard> {
    toml::from_str::<Table>(&read("sim/src/mutants/guards.toml")).expect("the table is valid").guards
}

impl Guard {
    fn scenario(&self) -> Scenario {
        let text = read(&format!("scenarios/{}.toml", self.scenario));
        loading::load_text(&self.scenario, &text).expect("the scenario is valid").variants.remove(0).scenario
    }

    /// Returns whether the invariant has caught the mutant in a run that had a reason for the exemption by then.
    fn is_upheld_by(&self, outcome: &RunOutcome) -> bool {
        let has_reason = match (&self.exemption, &self.after) {
            (_, Some(cause)) => outcome.reached.contains_key(cause) || outcome.faults.contains_key(cause),
            (Some(exemption), None) => outcome.exemptions.contains_key(exemption),
            (None, None) => true,
        };
        has_reason && outcome.failure.as_ref().is_some_and(|failure| failure.name == self.invariant)
    }

    fn holds(&self) -> bool {
        let scenario = self.scenario();
        let run = |seed, mutant| {
            let only_invariant = Some(self.invariant.clone());
            run::run(&scenario, seed, RunOptions { mutant, only_invariant, ..RunOptions::default() })
        };
        let own_seeds = scenario.seeds_or_default();
        let mut seeds = own_seeds.iter().copied().chain(SPARE_SEEDS.filter(|seed| !own_seeds.contains(seed)));
        // `scenarios_pass` shows that the first seed passes without the mutant.
        seeds.any(|seed| {
            self.is_upheld_by(&run(seed, Some(self.mutant.clone())))
                && (seed == own_seeds[0] || run(seed, None).violations() == 0)
        })
    }
}

#[test]
fn every_exemption_has_a_guard() {
    let declared = SortedSet::from_iter(invariants::all().iter().flat_map(Invariant::exemptions).map(Exemption::name));
    let guarded = SortedSet::from_iter(guards().into_iter().filter_map(|guard| guard.exemption));
    assert_eq!(guarded, declared);
}

#[test]
fn every_invariant_of_a_core_rule_has_a_guard() {
    let page = read("ARCHITECTURE.md");
    let table = page.split("\n\n").find(|paragraph| paragraph.starts_with(CORE_RULES)).expect("the page has the table");
    let cells = table.lines().filter_map(|row| row.split('|').nth(3));
    let mut unguarded = SortedSet::from_iter(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)));
    assert!(!unguarded.is_empty(), "the table names no invariant");

    let guards = guards();
    unguarded.retain(|name| guards.iter().all(|guard| guard.invariant != *name));
    assert!(unguarded.is_empty(), "no guard has {unguarded:?}");
}

#[test]
fn guard_names_an_invariant_that_its_exemption_can_excuse() {
    let all = invariants::all();
    for guard in guards() {
        guard.scenario();
        assert!(mutants::find(&guard.mutant).is_some(), "{guard:?}");
        let invariant = all.iter().find(|invariant| invariant.name == guard.invariant);
        let declared = Vec::from_iter(invariant.expect(&guard.invariant).exemptions().map(Exemption::name));
        assert!(guard.exemption.as_ref().is_none_or(|exemption| declared.contains(exemption)), "{guard:?}");
    }
}

mod slow {
    #[test]
    fn every_guard_catches_its_mutant() {
        let broken = Vec::from_iter(super::guards().into_iter().filter(|guard| !guard.holds()));
        assert!(broken.is_empty(), "these mutants are excused, or no longer reached: {broken:#?}");
    }
}
