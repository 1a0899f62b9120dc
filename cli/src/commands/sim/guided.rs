//! `gregor sim sweep --guided`: every other run is a changed schedule of an earlier one that reached what few had.

use super::{folder, sweep};
use crate::output::CliError;
use runtime::time;
use sim::{
    driver::{self, JobPlan, JobProgress, JobResult},
    guide::SearchGuide,
    token::{SWARM, SimJob},
};
use std::path::PathBuf;

/// What is learned in one round guides the next; the number of cores does not count, so that the sweep can be repeated.
const ROUND_RUNS: u64 = 32;

/// What a guided search is told.
pub(super) struct GuidedSearch {
    /// The first seed.
    pub from: u64,
    /// How many runs.
    pub count: u64,
    /// Where the files of changed schedules go.
    pub folder: PathBuf,
    /// How many processes at a time.
    pub parallel: usize,
    /// Each twice.
    pub twice: bool,
    /// No round is begun after.
    pub deadline: Option<time::Instant>,
}

impl GuidedSearch {
    /// Runs it. Schedules that held are not kept as files.
    pub async fn run(self, mut on_result: impl FnMut(&JobProgress, &JobResult)) -> Result<Vec<JobResult>, CliError> {
        let (mut guide, mut results, mut total) = (SearchGuide::default(), Vec::new(), JobProgress::default());
        let mut number = 0;
        while number < self.count && self.deadline.is_none_or(|deadline| time::now() < deadline) {
            let end = (number + ROUND_RUNS).min(self.count);
            let mut jobs = Vec::new();
            for index in number..end {
                jobs.push(self.job(&guide, index).await?);
            }
            number = end;
            let plan = JobPlan { twice: self.twice, ..JobPlan::new(jobs, self.parallel) };
            let before = total;
            let mut done = driver::execute(plan, |progress, done| {
                total = before.merge(progress);
                on_result(&JobProgress { total: Some(self.count as usize), ..total }, done);
            })
            .await?;
            done.sort_by(|one, other| one.job.cmp(&other.job));
            for done in &done {
                let scenario = driver::scenario(&done.job).map_err(CliError::new)?;
                guide.record_run(&scenario, done.job.seed, done.outcome.reached.keys().map(String::as_str));
                if done.job.source != SWARM && !sweep::has_failed(done) {
                    folder::remove(&done.job.source)?;
                }
            }
            results.extend(done);
        }
        Ok(results)
    }

    async fn job(&self, guide: &SearchGuide, index: u64) -> Result<SimJob, CliError> {
        let seed = self.from + index;
        match guide.child(seed).filter(|_| index % 2 == 1) {
            Some((scenario, seed)) => {
                let path = std::path::absolute(self.folder.join(format!("guided-{index:06}.toml")))?;
                folder::write(&path, scenario.to_toml().as_bytes()).await?;
                Ok(SimJob { source: path.to_string_lossy().into_owned(), seed, mutant: None })
            }
            None => Ok(SimJob { source: SWARM.into(), seed, mutant: None }),
        }
    }
}
