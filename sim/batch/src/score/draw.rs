//! Chooses the automatic mutants of the benchmark.
//!
//! Each must change the trace of a built-in scenario with `stress`, so the choice does not depend on the search. Those
//! scenarios first run without a mutant, and report the mutants that they reach. A candidate then runs only in them.

use crate::{
    BatchError,
    driver::{JobPlan, JobResult},
};
use analysis::failure::process_failure;
use scenario::Scenario;
use sim::{
    built_in,
    mutants::auto::{self, Layer},
    search::token::SimJob,
};
use std::{io, time::Duration};

/// The halves of the benchmark. The parity of the hash of a mutant's id is the index of its half.
const HALVES: [&str; 2] = ["tuning", "held-out"];
/// The number of mutants of one layer in one half.
const MUTANTS_PER_LAYER: usize = 25;
/// In how many of the scenarios that reach it a mutant may show that it changes a run.
const SCENARIOS_PER_MUTANT: usize = 3;
/// A run that needs this many times the CPU time with a mutant counts as endless.
const SLOWDOWN_MAX: u32 = 10;

/// Executes a plan as [`crate::driver::execute`] does, and shows its progress under a label.
pub type LabelledExecutor<'a> = &'a dyn Fn(&str, JobPlan) -> io::Result<Vec<JobResult>>;

/// Draws the mutants in at most `parallel` processes, and returns them as the text of `benchmark.toml`.
///
/// # Errors
/// A scenario fails without a mutant, or a process cannot be started.
pub fn benchmark(parallel: usize, execute: LabelledExecutor<'_>) -> Result<String, BatchError> {
    let draw = Draw { baselines: baselines(parallel, execute)?, parallel, execute };

    let mut text = "# Written by `make score ARGS=--draw`. Do not look up the held-out mutants.\n".to_owned();
    for (parity, half) in (0..).zip(HALVES) {
        text += &format!("{half} = [\n");
        for layer in Layer::ALL {
            text += &format!("  # {}\n", layer.name());
            let label = format!("{half}, {}", layer.name());
            for ids in draw.choose(&label, &candidates(layer, parity))?.chunks(5) {
                text += &format!("  \"{}\",\n", ids.join("\", \""));
            }
        }
        text += "]\n";
    }
    Ok(text)
}

/// Runs the scenarios without a mutant. Those that reach few mutants come first, because they are the quick ones.
fn baselines(parallel: usize, execute: LabelledExecutor<'_>) -> Result<Vec<JobResult>, BatchError> {
    let mut jobs = Vec::new();
    for (name, text) in built_in::scenarios() {
        if let Some(scenario) = Scenario::parse(text).ok().filter(|scenario| scenario.stress) {
            let seed = scenario.seeds_or_default()[0];
            jobs.push(SimJob::of_self_test(*name, seed, Some(auto::REPORT.into())));
        }
    }

    let mut baselines = execute("scenarios", JobPlan::new(jobs, parallel))?;
    for JobResult { job, outcome, .. } in &baselines {
        if let Some(failure) = &outcome.failure {
            return Err(BatchError::Failed(format!("{} fails without a mutant: {}", job.source, failure.what)));
        }
    }

    baselines.sort_by_cached_key(|baseline| (baseline.outcome.diverged.len(), baseline.job.clone()));
    Ok(baselines)
}

/// Returns the ids of a layer that belong to one half. Ids are hashes, so their order is random. One that two mutants
/// share is left out, because it would enable both.
fn candidates(layer: Layer, parity: u64) -> Vec<&'static str> {
    let mut ids = Vec::new();
    for with_same_id in auto::all().chunk_by(|one, next| one.id == next.id) {
        if let [mutant] = with_same_id
            && mutant.layer == layer
            && instrumentation::name_hash(mutant.id) % 2 == parity
        {
            ids.push(mutant.id);
        }
    }
    ids
}

struct Draw<'a> {
    baselines: Vec<JobResult>,
    parallel: usize,
    execute: LabelledExecutor<'a>,
}

impl Draw<'_> {
    /// Returns the first [`MUTANTS_PER_LAYER`] candidates that change a run.
    fn choose(&self, label: &str, mut candidates: &[&'static str]) -> io::Result<Vec<&'static str>> {
        let mut chosen = Vec::new();
        while chosen.len() < MUTANTS_PER_LAYER && !candidates.is_empty() {
            let missing = MUTANTS_PER_LAYER - chosen.len();
            let (next, rest) = candidates.split_at(missing.min(candidates.len()));
            chosen.extend(self.changing_a_run(label, next.to_vec())?);
            candidates = rest;
        }
        chosen.sort_unstable();
        Ok(chosen)
    }

    /// Returns the mutants that change the trace of a scenario. One that makes a run endless does not count, because it
    /// would use up the benchmark's time.
    fn changing_a_run(&self, label: &str, mut undecided: Vec<&'static str>) -> io::Result<Vec<&'static str>> {
        let mut changing = Vec::new();
        for round in 0..SCENARIOS_PER_MUTANT {
            let mut trials = Vec::new();
            for id in std::mem::take(&mut undecided) {
                let mut reaching = self.baselines.iter().filter(|baseline| baseline.outcome.diverged.contains_key(id));
                if let Some(baseline) = reaching.nth(round) {
                    trials.push((id, baseline));
                }
            }

            let results = (self.execute)(label, self.plan(&trials))?;
            for (id, baseline) in trials {
                let result = results.iter().find(|result| result.job.mutant.as_deref() == Some(id));
                let outcome = &result.expect("each mutant has run").outcome;
                if outcome.hash == baseline.outcome.hash {
                    undecided.push(id);
                } else if process_failure(outcome).is_none() {
                    changing.push(id);
                }
            }
        }
        Ok(changing)
    }

    /// Returns the plan that repeats each baseline with a mutant.
    fn plan(&self, trials: &[(&str, &JobResult)]) -> JobPlan {
        let mut jobs = Vec::new();
        let mut longest = Duration::ZERO;
        for (id, baseline) in trials {
            jobs.push(SimJob { mutant: Some((*id).to_owned()), ..baseline.job.clone() });
            longest = longest.max(Duration::from_secs_f64(baseline.outcome.cpu_seconds));
        }
        JobPlan { cpu_time_max: Some(longest * SLOWDOWN_MAX), ..JobPlan::new(jobs, self.parallel) }
    }
}
