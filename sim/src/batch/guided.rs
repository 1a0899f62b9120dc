//! `gregor sim sweep --guided`: coverage-guided search. Every second run mutates the fault schedule of an earlier run
//! that reached rare coverage points.

use super::{BatchError, folder};
use crate::search::{
    driver::{self, JobPlan, JobResult},
    guide::SearchGuide,
    token::{SWARM, SimJob},
};
use runtime::time;
use scenario::Scenario;
use std::path::PathBuf;

/// The parameters of a guided search.
pub struct GuidedSearch {
    /// The first seed.
    pub from: u64,
    /// The maximum number of runs.
    pub count: u64,
    /// The number of runs per round. Each round's coverage guides the next. It does not follow the core count, so that
    /// a sweep is reproducible.
    pub round: u64,
    /// The directory for the scenario files of mutated schedules.
    pub folder: PathBuf,
    /// The number of concurrent processes.
    pub parallel: usize,
    /// Whether each job runs twice to check determinism.
    pub twice: bool,
    /// The deadline after which no further round starts.
    pub deadline: Option<time::Instant>,
}

impl GuidedSearch {
    /// Runs the search and calls `on_result` for each result. The scenario files of runs that pass are deleted.
    pub async fn run(self, on_result: &mut dyn FnMut(&JobResult)) -> Result<Vec<JobResult>, BatchError> {
        let (mut guide, mut results) = (SearchGuide::default(), Vec::new());
        let mut number = 0;
        while number < self.count && self.deadline.is_none_or(|deadline| time::now() < deadline) {
            let end = number.saturating_add(self.round).min(self.count);
            let mut jobs = Vec::new();
            for index in number..end {
                jobs.push(self.job(&guide, index).await?);
            }
            number = end;
            let plan = JobPlan { twice: self.twice, ..JobPlan::new(jobs, self.parallel) };
            let mut done = driver::execute(plan, |_, done| on_result(done)).await?;
            driver::sort_by_job(&mut done);
            for done in &done {
                let scenario = driver::variant(&done.job).map_err(BatchError::Failed)?.scenario;
                guide.record_run(&scenario, done.job.seed, done.outcome.reached.keys().map(String::as_str));
                if done.job.source != SWARM && !done.has_failed() {
                    folder::remove(&done.job.source)?;
                }
            }
            results.extend(done);
        }
        Ok(results)
    }

    async fn job(&self, guide: &SearchGuide, index: u64) -> Result<SimJob, BatchError> {
        let seed = self.from + index;
        let is_valid = |(child, _): &(Scenario, u64)| child.check().is_ok();
        match guide.child(seed).filter(|_| index % 2 == 1).filter(is_valid) {
            Some((scenario, seed)) => {
                let path = self.folder.join(format!("guided-{index:06}.toml"));
                folder::write(&path, scenario.to_toml().as_bytes()).await?;
                Ok(SimJob { source: path.to_string_lossy().into_owned(), seed, mutant: None })
            }
            None => Ok(SimJob { source: SWARM.into(), seed, mutant: None }),
        }
    }
}
