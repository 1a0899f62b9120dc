//! Pure. Fails a run that has not reached the marks of its scenario. Such a run passes without testing its subject.
//!
//! Only the scenario's own seeds were chosen to reach them. Another seed is tried to find bugs, and need not.

use super::{FailureKind, RunFailure, RunOutcome};
use scenario::Scenario;

/// The name of the failure of a run that has missed a mark.
pub const MISSED_MARK: &str = "mark";

/// Returns the failure for the first mark that a run has not reached.
pub(super) fn check(scenario: &Scenario, seed: u64, outcome: &RunOutcome) -> Option<RunFailure> {
    if !scenario.seeds_or_default().contains(&seed) {
        return None;
    }

    let missed = outcome.first_missed(&scenario.marks)?;
    let advice = "find another seed with `gregor sim selftest repin`, or remove it from 'marks'";
    Some(RunFailure {
        kind: FailureKind::Scenario,
        name: MISSED_MARK.into(),
        what: format!("it did not reach the mark '{missed}'; {advice}"),
        at_seconds: outcome.virtual_seconds - outcome.setup_seconds,
        after_faults: outcome.faults_injected(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_fails_unless_it_reaches_every_mark() {
        let scenario = Scenario { marks: vec!["a".into(), "b".into()], ..Scenario::default() };
        let reaching = |names: &[&str]| {
            let reached = names.iter().map(|name| (name.to_string(), 1)).collect();
            check(&scenario, 1, &RunOutcome { reached, ..RunOutcome::default() })
        };
        assert!(reaching(&["a", "b", "c"]).is_none());
        assert!(reaching(&["a", "c"]).unwrap().what.starts_with("it did not reach the mark 'b'"));
    }

    #[test]
    fn seed_that_the_scenario_does_not_list_need_not_reach_its_marks() {
        let scenario = Scenario { seeds: vec![7], marks: vec!["a".into()], ..Scenario::default() };
        assert_eq!([7, 8].map(|seed| check(&scenario, seed, &RunOutcome::default()).is_some()), [true, false]);
    }
}
