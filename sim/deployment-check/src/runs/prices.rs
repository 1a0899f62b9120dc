//! Chooses the changes that have helped most, and runs them with the other failures to find their whole price.

use super::{CheckedFailure, Executor};
use crate::standard::{FailureScope, Promise};
use batch::{BatchError, advice::AdviceCase};
use knowledge::advice::{ConfigChange, Trial, confirmed, rank};

/// How many of the changes that help are run with every standard failure.
const BEST_CHANGES_MAX: usize = 3;

/// The changes that help most.
pub(crate) struct PricedChanges {
    /// The changes, the best first.
    pub changes: Vec<ConfigChange>,
    /// For each row, the trials of those that had not been tried with it.
    pub further_trials: Vec<Vec<Trial>>,
}

impl PricedChanges {
    /// Chooses among the `trials` of each row, and runs what is missing for their price.
    ///
    /// # Errors
    /// A process cannot be started, or a temporary file cannot be written.
    pub fn find(
        executor: &mut Executor<'_>,
        rows: &[CheckedFailure],
        trials: &[Vec<Trial>],
    ) -> Result<Self, BatchError> {
        let mut changes = most_helpful(trials);
        changes.truncate(BEST_CHANGES_MAX);
        let further_trials = executor.try_changes(&cross_checks(rows, trials, &changes))?;
        Ok(Self { changes, further_trials })
    }
}

/// Returns the changes that help most, the best first, given the trials of each row. No two set the same key.
fn most_helpful(trials: &[Vec<Trial>]) -> Vec<ConfigChange> {
    let mut advised: Vec<&ConfigChange> = trials.iter().flat_map(|all| confirmed(all)).map(|it| &it.change).collect();
    advised.sort_by_cached_key(|change| {
        rank(change, &Vec::from_iter(trials.iter().flatten().filter(|trial| trial.change == **change)))
    });

    let mut chosen: Vec<ConfigChange> = Vec::new();
    for change in advised {
        if chosen.iter().flat_map(|other| &other.0).all(|(key, _)| change.0.iter().all(|(own, _)| own != key)) {
            chosen.push(change.clone());
        }
    }
    chosen
}

/// Returns the cases in which each standard failure runs with those of `changes` that are not among its `trials`. A
/// change that helps in one failure may have its price in another.
fn cross_checks(rows: &[CheckedFailure], trials: &[Vec<Trial>], changes: &[ConfigChange]) -> Vec<AdviceCase> {
    let mut cases = Vec::new();
    for (row, tried) in rows.iter().zip(trials) {
        // Without goals there are no gains, which would each need a second seed.
        let mut case = row.advice_case_for(Vec::new());
        // What a blackout costs depends on which writes happen to reach the disks.
        let can_show_price = row.failure.incident.is_none() && row.failure.promise != Promise::Nothing;
        if can_show_price && row.is_complete() {
            for change in changes {
                let is_new = tried.iter().all(|trial| trial.change != *change);
                if is_new && reaches(change, row, rows, trials) && change.applied_to(&case.scenario).is_some() {
                    case.changes.push(change.clone());
                }
            }
        }
        cases.push(case);
    }
    cases
}

/// Returns whether a change concerns a row. That of a topic or an application stays with those that it was tried for.
fn reaches(change: &ConfigChange, row: &CheckedFailure, rows: &[CheckedFailure], trials: &[Vec<Trial>]) -> bool {
    let mut advised = FailureScope::default();
    for (other, tried) in rows.iter().zip(trials) {
        if tried.iter().any(|trial| trial.change == *change) {
            advised.include(&other.failure.scope);
        }
    }

    let scope = &row.failure.scope;
    change.0.iter().any(|(key, _)| match key.split('.').next() {
        Some("topic") => !advised.topics.is_disjoint(&scope.topics),
        Some("producer" | "consumer") => !advised.clients.is_disjoint(&scope.clients),
        _ => true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::outcomes::OutcomeName::{self, Lost, WriteOutage};
    use knowledge::advice::OutcomeShift;

    /// Returns the trial of a change that sets these keys to 1, and takes an outcome to 0.
    fn cure(keys: &[&str], outcome: OutcomeName) -> Trial {
        Trial {
            change: ConfigChange(keys.iter().map(|key| ((*key).to_owned(), "1".to_owned())).collect()),
            gains: vec![OutcomeShift { outcome, before: 30_000, after: 0 }],
            prices: Vec::new(),
            further_prices: Vec::new(),
            missed: Vec::new(),
            outcomes: None,
            seeds: vec![1],
            is_repeated: true,
            passed: true,
            why_not_passed: None,
            error: None,
        }
    }

    #[test]
    fn change_that_cures_most_harms_comes_first_and_displaces_its_part() {
        let trials = [
            vec![cure(&["c"], WriteOutage)],
            vec![cure(&["a", "b"], Lost), cure(&["a"], Lost)],
            vec![cure(&["a", "b"], Lost)],
        ];
        assert_eq!(Vec::from_iter(most_helpful(&trials).iter().map(ToString::to_string)), ["a=1 b=1", "c=1"]);
    }
}
