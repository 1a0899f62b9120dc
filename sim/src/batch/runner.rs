//! Runs scenarios that exist only in memory, in child processes.

use super::BatchError;
use crate::{
    run::RunOutcome,
    search::{
        driver::{self, JobPlan, JobProgress, JobResult},
        token::SimJob,
    },
};
use collections::SortedMap;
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
        let mut all = Vec::new();
        self.run_groups(&[scenarios.to_vec()], on_progress, &mut |outcomes| all = outcomes).await?;
        Ok(all)
    }

    /// Like [`Self::run`], but passes the outcomes of each group to `on_ready`, once it and all earlier ones have run.
    pub async fn run_groups(
        &self,
        groups: &[Vec<Scenario>],
        on_progress: &dyn Fn(&JobProgress),
        on_ready: &mut dyn FnMut(Vec<RunOutcome>),
    ) -> Result<(), BatchError> {
        let folder = TempDir::with_prefix("gregor-scenarios-")?;
        let disk = Disk::real(folder.path())?;
        let mut jobs = Vec::new();
        for (index, scenario) in groups.iter().flatten().enumerate() {
            let name = format!("{index:09}.toml");
            disk.write_atomically(&name, scenario.to_toml().as_bytes()).await?;
            let source = folder.path().join(name).to_string_lossy().into_owned();
            jobs.push(SimJob { source, seed: scenario.seeds_or_default()[0], mutant: self.mutant.clone() });
        }
        let mut waiting = groups.iter().peekable();
        let mut next = &jobs[..];
        let mut done = SortedMap::new();
        let mut deliver = |result: Option<JobResult>| {
            done.extend(result.map(|result| (result.job, result.outcome)));
            while let Some(group) = waiting.next_if(|it| next[..it.len()].iter().all(|job| done.contains_key(job))) {
                on_ready(next[..group.len()].iter().filter_map(|job| done.remove(job)).collect());
                next = &next[group.len()..];
            }
        };
        // A group may be empty.
        deliver(None);
        let on_result = async |progress, result| {
            on_progress(&progress);
            deliver(Some(result));
            Ok(())
        };
        Ok(driver::for_each_result(JobPlan::new(jobs.clone(), self.parallel), on_result).await?)
    }
}

/// Returns a copy of a scenario for each of its seeds.
pub(super) fn for_each_seed(scenario: &Scenario) -> impl Iterator<Item = Scenario> {
    scenario.seeds.iter().map(|seed| Scenario { seeds: vec![*seed], ..scenario.clone() })
}
