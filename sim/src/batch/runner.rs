//! Runs scenarios that exist only in memory, in child processes.

use super::BatchError;
use crate::{
    run::RunOutcome,
    search::{
        driver::{self, JobPlan, JobProgress},
        token::SimJob,
    },
};
use runtime::disk::Disk;
use scenario::Scenario;
use tempfile::TempDir;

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
        on_progress: &dyn Fn(&JobProgress),
    ) -> Result<Vec<RunOutcome>, BatchError> {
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
        driver::sort_by_job(&mut done);
        Ok(done.into_iter().map(|done| done.outcome).collect())
    }
}
