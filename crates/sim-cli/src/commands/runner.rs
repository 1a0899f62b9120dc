//! Executes runs in child processes and shows their progress, also for scenarios that exist only in memory.

use crate::output::{CliError, Progress};
use runtime::{disk::Disk, task::block_on_real, time};
use sim::{
    run::RunOutcome,
    scenario::Scenario,
    search::{
        driver::{self, JobPlan, JobProgress, JobResult},
        token::SimJob,
    },
};
use std::time::Duration;
use tempfile::TempDir;

/// A progress line that counts runs, and estimates the remaining time.
pub struct RunCounter {
    /// The line on standard error.
    pub line: Progress,
    total: Option<usize>,
    started_at: time::Instant,
    deadline: Option<time::Instant>,
}

impl RunCounter {
    /// Starts the line for a batch that ends after `total` runs or at the deadline, if those are known.
    pub fn start(label: &str, total: Option<usize>, deadline: Option<time::Instant>) -> Self {
        let counter = Self { line: Progress::start(label), total, started_at: time::now(), deadline };
        counter.update(&JobProgress::default());
        counter
    }

    /// Shows the counters.
    pub fn update(&self, &JobProgress { done, failed }: &JobProgress) {
        let mut message = match self.total {
            Some(total) => format!("{done} of {total} runs done"),
            None => format!("{done} runs done"),
        };
        if failed > 0 {
            message += &format!(", {failed} failed");
        }
        let elapsed = self.started_at.elapsed().as_secs_f64();
        let by_count = self.total.filter(|_| done > 0).map(|total| elapsed / done as f64 * total as f64 - elapsed);
        let by_time = self.deadline.map(|deadline| deadline - time::now().min(deadline));
        let left = by_count.into_iter().chain(by_time.as_ref().map(Duration::as_secs_f64)).reduce(f64::min);
        message.extend(left.filter(|left| *left >= 1.0).map(|left| format!(", about {left:.0} s left")));
        self.line.set(message);
    }
}

/// Executes a plan with a progress line, and returns the results in the order in which the runs finished. The line
/// counts no failures, because the caller expects them.
pub fn execute(label: &str, plan: JobPlan) -> Result<Vec<JobResult>, CliError> {
    let counter = RunCounter::start(label, plan.jobs.size_hint().1, plan.deadline);
    Ok(block_on_real(driver::execute(plan, |progress, _| counter.update(&JobProgress { failed: 0, ..*progress })))?)
}

/// Runs scenarios that exist only in memory.
pub struct ScenarioRunner {
    /// The maximum number of concurrent processes.
    pub parallel: usize,
    /// The mutant that each run enables.
    pub mutant: Option<String>,
}

impl ScenarioRunner {
    /// Runs each scenario with its first seed, and calls `on_progress` after each run. Returns the outcomes in order.
    pub async fn run(
        &self,
        scenarios: &[Scenario],
        mut on_progress: impl FnMut(&JobProgress),
    ) -> Result<Vec<RunOutcome>, CliError> {
        let folder = TempDir::with_prefix("gregor-scenarios-")?;
        let disk = Disk::real(folder.path())?;
        let mut jobs = Vec::with_capacity(scenarios.len());
        for (index, scenario) in scenarios.iter().enumerate() {
            let name = format!("{index:09}.toml");
            disk.write_atomically(&name, scenario.to_toml().as_bytes()).await?;
            let source = folder.path().join(name).to_string_lossy().into_owned();
            jobs.push(SimJob { source, seed: scenario.seeds_or_default()[0], mutant: self.mutant.clone() });
        }
        let mut done = driver::execute(JobPlan::new(jobs, self.parallel), |progress, _| on_progress(progress)).await?;
        done.sort_by(|one, other| one.job.cmp(&other.job));
        Ok(done.into_iter().map(|done| done.outcome).collect())
    }
}

/// Runs each scenario with its first seed, and shows the progress after `label`. Returns the outcomes in order.
pub fn run_scenarios(label: &str, scenarios: &[Scenario], parallel: usize) -> Result<Vec<RunOutcome>, CliError> {
    let counter = RunCounter::start(label, Some(scenarios.len()), None);
    let runner = ScenarioRunner { parallel, mutant: None };
    // A missed expectation may be the very result that the caller is after.
    block_on_real(runner.run(scenarios, |progress| counter.update(&JobProgress { failed: 0, ..*progress })))
}
