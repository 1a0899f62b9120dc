//! Executes the failures of a plan, and then the changes of configuration that may help, each run in its own process.

mod checked;
mod prices;

pub(crate) use checked::CheckedFailure;
pub(crate) use prices::PricedChanges;

use crate::{
    observer::CheckObserver,
    plan::CheckPlan,
    standard::{FaultLengths, StandardFailure, catalog},
};
use batch::{
    BatchError,
    advice::{self, AdviceCase},
    runner::{self, CachingRunner},
};
use knowledge::advice::Trial;
use protocol::wording;
use runtime::task::block_on_real;
use scenario::Scenario;
use sim::run::RunOutcome;
use std::ops::RangeInclusive;

/// Which runs a check executes.
pub struct RunSettings {
    /// The number of seeds with which each failure runs, at least 1.
    pub seeds: u64,
    /// The names of the failures and incidents to run. If it is empty, all run.
    pub only: Vec<String>,
    /// Whether the incidents that Kafka's defaults have run too, and changes are tried for every cost.
    pub is_thorough: bool,
    /// Whether any changes are tried.
    pub tries_changes: bool,
    /// The most runs at a time.
    pub parallel: usize,
}

impl RunSettings {
    /// Returns the standard failures, whose faults last `at_least` so long, and then the incidents that apply.
    ///
    /// # Errors
    /// [`Self::only`] has an unknown name.
    pub(crate) fn failures(
        &self,
        plan: &CheckPlan,
        at_least: FaultLengths,
    ) -> Result<Vec<StandardFailure>, BatchError> {
        let names = catalog::names();
        if let Some(name) = self.only.iter().find(|name| !names.contains(&name.as_str())) {
            return Err(BatchError::Usage(wording::unknown("failure", name, names, "see --help")));
        }

        let bases: Vec<_> = plan.subjects.iter().map(|subject| (&subject.base, &subject.scope)).collect();
        let mut failures = plan.failures(at_least);
        failures.extend(catalog::incidents(&bases));
        if !self.only.is_empty() {
            failures.retain(|failure| self.only.iter().any(|name| name == failure.name));
        }
        Ok(failures)
    }
}

/// Executes the runs of one check, none of them twice, and shows their progress.
pub(crate) struct Executor<'a> {
    runner: CachingRunner,
    observer: &'a dyn CheckObserver,
}

impl<'a> Executor<'a> {
    pub fn new(settings: &RunSettings, observer: &'a dyn CheckObserver) -> Self {
        Self { runner: CachingRunner::new(settings.parallel), observer }
    }

    /// Runs each failure that applies with each seed, and passes those of one name to `on_ready`, in order, as soon as
    /// they have run. The progress has this `label`. The scenario of a run without a result is saved, so that the user
    /// can repeat it.
    ///
    /// # Errors
    /// A process cannot be started, or a file cannot be written.
    pub fn run(
        &mut self,
        label: &str,
        mut failures: Vec<StandardFailure>,
        seeds: RangeInclusive<u64>,
        on_ready: &dyn Fn(&[CheckedFailure]),
    ) -> Result<Vec<CheckedFailure>, BatchError> {
        let seeds = Vec::from_iter(seeds);
        for scenario in failures.iter_mut().flat_map(|failure| &mut failure.scenario) {
            scenario.seeds.clone_from(&seeds);
        }
        let runs_of = |failure: &StandardFailure| failure.scenario.iter().flat_map(runner::for_each_seed).collect();
        let groups: Vec<Vec<Scenario>> = failures.iter().map(runs_of).collect();

        let progress = self.observer.start_runs(label, groups.iter().map(Vec::len).sum());
        let show = |done: usize| progress.update(done);
        let mut rows: Vec<CheckedFailure> = Vec::new();
        let mut passed_on = 0;
        let mut add = |outcomes: Vec<RunOutcome>| {
            let runs = seeds.iter().copied().zip(outcomes).collect();
            let row = CheckedFailure::new(failures[rows.len()].clone(), runs);
            let name = row.failure.name;
            rows.push(row);
            if failures.get(rows.len()).is_none_or(|next| next.name != name) {
                progress.suspend(&|| on_ready(&rows[passed_on..]));
                passed_on = rows.len();
            }
        };
        block_on_real(self.runner.run_groups(&groups, &show, &mut add))?;

        for row in &rows {
            row.keep_failed_scenario()?;
        }
        Ok(rows)
    }

    /// Returns the trials of each case.
    ///
    /// # Errors
    /// A process cannot be started, or a temporary file cannot be written.
    pub fn try_changes(&mut self, cases: &[AdviceCase]) -> Result<Vec<Vec<Trial>>, BatchError> {
        let show = self.observer.start_trials();
        block_on_real(advice::try_changes(cases, &mut self.runner, &*show))
    }
}
