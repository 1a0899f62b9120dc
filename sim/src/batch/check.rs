//! Runs the standard failures with a user's configuration, to find what each costs.

use super::{BatchError, folder, runner::ScenarioRunner};
use crate::{
    run::{FailureKind, Finding, RunOutcome},
    search::driver::JobProgress,
};
use history::outcomes::{OutcomeName, Outcomes};
use runtime::task::block_on_real;
use scenario::{
    Scenario,
    standard::{self, StandardFailure},
};
use std::path::{Path, PathBuf};

/// A standard failure and its runs.
pub struct CheckedFailure {
    /// The failure.
    pub failure: StandardFailure,
    /// The runs, each with its seed. There are none if the failure does not apply.
    pub runs: Vec<(u64, RunOutcome)>,
}

/// Runs each failure that applies with each seed, and calls `on_progress` after each run.
///
/// # Errors
/// A process cannot be started, or a temporary file cannot be written.
pub async fn run(
    failures: Vec<StandardFailure>,
    seeds: &[u64],
    parallel: usize,
    on_progress: &dyn Fn(&JobProgress),
) -> Result<Vec<CheckedFailure>, BatchError> {
    let mut seeded = Vec::new();
    for scenario in failures.iter().filter_map(|failure| failure.scenario.as_ref().ok()) {
        seeded.extend(seeds.iter().map(|seed| Scenario { seeds: vec![*seed], ..scenario.clone() }));
    }
    let mut outcomes = ScenarioRunner { parallel, mutant: None }.run(&seeded, on_progress).await?.into_iter();
    let checked = |failure: StandardFailure| {
        let seeds = if failure.scenario.is_ok() { seeds } else { &[] };
        CheckedFailure { failure, runs: seeds.iter().copied().zip(&mut outcomes).collect() }
    };
    Ok(failures.into_iter().map(checked).collect())
}

impl CheckedFailure {
    /// Returns the worst value of each outcome.
    pub fn worst(&self) -> Outcomes {
        super::worst(self.runs.iter().map(|(_, outcome)| outcome.outcomes))
    }

    /// Returns the first run whose outcomes mean nothing, because gregor has a bug or a step did not happen.
    pub fn failed_run(&self) -> Option<&(u64, RunOutcome)> {
        let has_failed = |run: &RunOutcome| run.failure.as_ref().is_some_and(|it| it.kind != FailureKind::Expectation);
        self.runs.iter().find(|(_, outcome)| has_failed(outcome))
    }

    /// Returns the file for the scenario of the [`Self::failed_run`].
    pub fn failed_path(&self) -> PathBuf {
        Path::new(folder::RUNS).join(format!("check-{}.toml", self.failure.name))
    }

    /// Writes that file, if a run has failed.
    pub fn keep_failed_scenario(&self) -> Result<(), BatchError> {
        let (Ok(scenario), Some((seed, _))) = (&self.failure.scenario, self.failed_run()) else { return Ok(()) };
        let text = Scenario { seeds: vec![*seed], ..scenario.clone() }.to_toml();
        block_on_real(folder::write(&self.failed_path(), text.as_bytes()))
    }

    /// Returns the findings on an outcome, from the run in which it is worst.
    pub fn findings(&self, name: OutcomeName) -> impl Iterator<Item = &Finding> {
        let worst = self.runs.iter().rev().max_by_key(|(_, outcome)| outcome.outcomes.get(name));
        worst.into_iter().flat_map(|(_, outcome)| &outcome.findings).filter(move |finding| finding.outcome == name)
    }

    /// Returns whether an outage ends only with the fault.
    pub fn lasts_until_fault_ends(&self, outage: OutcomeName) -> bool {
        let Ok(scenario) = &self.failure.scenario else { return false };
        self.findings(outage)
            .any(|found| standard::lasts_until_fault_ends(scenario, found.from_seconds, found.at_seconds))
    }

    /// Returns the time from the start of the first fault to the end of the last, if the steps state it.
    pub fn fault_seconds(&self) -> Option<u64> {
        let steps = &self.failure.scenario.as_ref().ok()?.timeline;
        let end = steps.iter().filter_map(|step| Some(step.at?.0 + step.duration?.0)).max()?;
        Some((end - steps.first()?.at?.0).as_secs())
    }
}
