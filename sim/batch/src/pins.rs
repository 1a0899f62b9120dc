//! Checks that scenarios still catch the mutants that they pin, and saves the seeds that [`repin`] finds.

use super::{BatchError, PlanExecutor, folder};
use crate::{
    driver::{self, JobPlan, JobResult},
    repin,
};
use collections::{SortedMap, SortedSet};
use sim::{run::RunOutcome, search::token::SimJob};
use std::{io, path::Path};

/// The seeds to try for each scenario's source and each mutant that it pins.
pub type PinSeeds = SortedMap<(String, String), SortedSet<u64>>;

/// Runs each scenario with each of its pinned mutants until a seed catches it, and calls `on_run` with the mutant after
/// each run. Returns the source and the mutant of each pin that no seed catches.
///
/// # Errors
/// A process cannot be started.
pub fn find_stale(
    mut uncaught: PinSeeds,
    parallel: usize,
    execute: PlanExecutor<'_>,
    on_run: &dyn Fn(&str, &SimJob, &RunOutcome),
) -> io::Result<Vec<(String, String)>> {
    loop {
        // A round runs the next seed of every uncaught pin, which keeps all cores busy.
        let mut round = Vec::new();
        for ((source, pin), seeds) in &mut uncaught {
            let job = |seed| SimJob::of_self_test(source.clone(), seed, Some(pin.clone()));
            round.extend(seeds.pop_first().map(job));
        }
        if round.is_empty() {
            return Ok(uncaught.into_keys().collect());
        }
        let mut all = execute(JobPlan::new(round, parallel))?;
        driver::sort_by_job(&mut all);
        for JobResult { job, outcome, .. } in all {
            let pin = job.mutant.clone().expect("the job has a pinned mutant");
            on_run(&pin, &job, &outcome);
            if repin::catching_failure(&outcome).is_some() {
                uncaught.remove(&(job.source, pin));
            }
        }
    }
}

/// Adds a job's seed to its scenario file, in place of the seed `replaced` if there is one. The write is atomic, because
/// other runs may be reading the file.
///
/// # Errors
/// The file cannot be read or written, or has changed.
pub async fn save_seed(job: &SimJob, replaced: Option<u64>) -> Result<(), BatchError> {
    let path = Path::new(&job.source);
    let text = runtime::text::read(path).map_err(BatchError::Failed)?;
    let changed = match replaced {
        Some(old) => repin::with_seed_replaced(&text, old, job.seed),
        None => repin::with_seed(&text, job.seed),
    };
    folder::write_exactly(path, changed.map_err(BatchError::Failed)?.as_bytes()).await
}
