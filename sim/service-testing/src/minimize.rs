//! Minimizes a scenario with a service. Its runs differ, so a candidate must fail twice, and the result has a rate.

use crate::{
    jobs::{
        ServiceRunner, distinguish_outputs, expect_outputs_of, failure_name, is_unusable, needs_second_baseline,
        without_faults,
    },
    shrink,
};
use batch::BatchError;
use protocol::wording::counted;
use runtime::time;
use scenario::Scenario;
use sim::{
    external::ServiceProfile,
    run::{FailureKind, RunOutcome},
};
use std::cell::RefCell;

/// How often a candidate must fail to be accepted, or pass to be rejected.
const VOTES: usize = 2;
/// How many runs measure the rate of the result.
const RATE_RUNS: usize = 5;

/// Why a scenario cannot be minimized.
pub enum MinimizationError {
    /// This run has shown that the service does not start or does not work.
    Unusable(Box<RunOutcome>),
    /// This run had no faults, and failed.
    FailsWithoutFaults(Box<RunOutcome>),
    /// A run could not be carried out.
    Batch(BatchError),
}

/// The result of a [`Minimization`].
pub struct MinimizedService {
    /// The smallest scenario that fails in the same way.
    pub scenario: Scenario,
    /// Whether every smaller scenario was tried before the deadline.
    pub is_minimal: bool,
    /// The number of its last `runs` that failed.
    pub failed: usize,
    /// The number of runs that measured its rate.
    pub runs: usize,
    /// The number of runs of the whole search.
    pub total_runs: usize,
}

/// The search for a smaller scenario in which a service fails in the same way.
pub struct Minimization<'a> {
    /// The name of the failure to keep.
    pub failure: String,
    runner: ServiceRunner,
    /// The smallest scenario that has failed so far, with the outputs to expect.
    best: RefCell<Scenario>,
    profile: ServiceProfile,
    deadline: time::Instant,
    on_progress: &'a dyn Fn(String),
}

async fn run(runner: &ServiceRunner, scenario: &Scenario) -> Result<RunOutcome, MinimizationError> {
    let outcome = runner.run(scenario).await.map_err(MinimizationError::Batch)?.outcome;
    match is_unusable(&outcome) {
        true => Err(MinimizationError::Unusable(Box::new(outcome))),
        false => Ok(outcome),
    }
}

impl<'a> Minimization<'a> {
    /// Runs the service without faults, and then with them until it fails, unless the name of its failure is `known`.
    /// Returns `None` if it does not fail. No candidate runs after the deadline.
    pub async fn start(
        mut scenario: Scenario,
        known: Option<String>,
        deadline: time::Instant,
        on_progress: &'a dyn Fn(String),
    ) -> Result<Option<Self>, MinimizationError> {
        let runner = ServiceRunner::new("candidate").map_err(MinimizationError::Batch)?;
        on_progress("running the service without faults".into());
        let mut measured = run(&runner, &without_faults(&scenario)).await?;
        expect_outputs_of(&mut scenario, &mut measured);
        if measured.failure.is_some() {
            return Err(MinimizationError::FailsWithoutFaults(Box::new(measured)));
        }
        if needs_second_baseline(&measured) {
            let second = run(&runner, &without_faults(&scenario)).await?;
            if second.failure.is_some() {
                return Err(MinimizationError::FailsWithoutFaults(Box::new(second)));
            }
            distinguish_outputs(&mut scenario, &Vec::from_iter(measured.service.iter().chain(&second.service)));
        }
        let mut failure = known;
        for attempt in 0..RATE_RUNS {
            if failure.is_none() && (attempt == 0 || time::now() < deadline) {
                on_progress("repeating the run".into());
                let outcome = run(&runner, &scenario).await?;
                failure = outcome.failure.filter(|it| it.kind == FailureKind::Service).map(|it| it.name);
            }
        }
        let profile = measured.service.unwrap_or_default().profile;
        Ok(failure.map(|failure| Self {
            failure,
            runner,
            best: RefCell::new(scenario),
            profile,
            deadline,
            on_progress,
        }))
    }

    /// Runs the candidates, and measures how often the best one fails.
    pub async fn run(&self) -> Result<MinimizedService, MinimizationError> {
        let reduced = shrink::scripted(&self.reduce().await?);
        let is_minimal = time::now() < self.deadline;
        let (scenario, (failed, runs)) = self.steady(reduced, &self.profile).await?;
        Ok(MinimizedService { scenario, is_minimal, failed, runs, total_runs: self.runner.started.get() })
    }

    /// Returns the smallest scenario that has failed, even if [`Self::run`] has not finished.
    pub fn into_best(self) -> Scenario {
        shrink::scripted(&self.best.into_inner())
    }

    async fn fails_once(&self, scenario: &Scenario) -> Result<bool, MinimizationError> {
        Ok(failure_name(&run(&self.runner, scenario).await?) == Some(&self.failure))
    }

    async fn fails(&self, scenario: &Scenario) -> Result<bool, MinimizationError> {
        let mut votes = [0, 0];
        while !votes.contains(&VOTES) && time::now() < self.deadline {
            // Dropping the run ends all its processes.
            let Ok(fails) = time::timeout_at(self.deadline, self.fails_once(scenario)).await else { break };
            votes[usize::from(fails?)] += 1;
        }
        Ok(votes[1] == VOTES)
    }

    async fn reduce(&self) -> Result<Scenario, MinimizationError> {
        let mut best = self.best.borrow().clone();
        let mut rejected = Vec::new();
        while let Some(candidate) = shrink::smaller(&best).into_iter().find(|candidate| !rejected.contains(candidate)) {
            let steps = counted(best.timeline.len(), "step");
            (self.on_progress)(format!("{} runs; the best scenario has {steps}", self.runner.started.get()));
            if self.fails(&candidate).await? {
                self.best.replace(candidate.clone());
                best = candidate;
            } else {
                rejected.push(candidate);
            }
        }
        Ok(best)
    }

    /// Returns how many runs of a scenario fail, and how many there were: [`RATE_RUNS`], unless the time is up.
    async fn rate(&self, scenario: &Scenario) -> Result<(usize, usize), MinimizationError> {
        let mut failed = 0;
        let mut runs = 0;
        while runs == 0 || (runs < RATE_RUNS && time::now() < self.deadline) {
            runs += 1;
            (self.on_progress)(format!("measuring how often it fails: run {runs} of {RATE_RUNS}"));
            failed += usize::from(self.fails_once(scenario).await?);
        }
        Ok((failed, runs))
    }

    /// Returns the scenario that fails most often among this one and those that leave less to chance, with its rate.
    async fn steady(
        &self,
        scenario: Scenario,
        profile: &ServiceProfile,
    ) -> Result<(Scenario, (usize, usize)), MinimizationError> {
        let mut best = (scenario.clone(), self.rate(&scenario).await?);
        for candidate in shrink::steadier(&scenario, profile) {
            if best.1.0 < RATE_RUNS && self.fails(&candidate).await? {
                let rate = self.rate(&candidate).await?;
                best = if rate.0 > best.1.0 { (candidate, rate) } else { best };
            }
        }
        Ok(best)
    }
}
