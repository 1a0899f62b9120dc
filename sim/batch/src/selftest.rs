//! Mutation testing of the simulator. Checks that the search catches every mutant, and that the determinism check
//! detects leaks of nondeterminism.
//!
//! The mutants and canaries are compiled into the code for this purpose.

use super::{BatchError, PlanExecutor};
use crate::{
    driver::{self, JobPlan, ProcessOptions},
    repin::catching_failure,
};
use analysis::failure::PROCESS_FAILURE;
use analysis::failure::process_failure;
use runtime::{simulation::canaries::Canary, task::block_on_real};
use sim::{
    built_in,
    mutants::Mutant,
    search::token::{SWARM, ScenarioSource, SimJob},
};

/// The seed of the run into which canaries are injected.
const CANARY_SEED: u64 = 1;

/// What the search has found with one mutant.
pub struct MutantTest {
    /// The number of random seeds that the mutant was given.
    pub seeds: u64,
    /// The number of those that were run and caught it.
    pub catching_seeds: usize,
    /// How often the mutant changed a value.
    pub diverged: u64,
    /// The first run that failed.
    pub verdict: MutantVerdict,
}

/// The meaning of the first run that failed with a mutant.
pub enum MutantVerdict {
    /// The job fails with the failure of this name, and only with the mutant.
    Caught(SimJob, String),
    /// The job, which has no mutant, fails too, so the failure of this name says nothing.
    FailsWithoutMutant(SimJob, String),
    /// The job's process ended without a result.
    ProcessDied(SimJob),
    /// No run failed.
    Survived,
}

/// Runs swarm seeds until one catches the mutant or its seed limit is reached, and then the scenarios that pin it. With
/// `exact_seeds`, it runs all of that many seeds instead.
///
/// # Errors
/// A process cannot be started, or a built-in scenario is invalid.
pub fn test_mutant(
    mutant: &'static Mutant,
    exact_seeds: Option<u64>,
    parallel: usize,
    execute: PlanExecutor<'_>,
) -> Result<MutantTest, BatchError> {
    let job = |seed| SimJob::of_self_test(SWARM, seed, Some(mutant.name.to_string()));
    let seeds = exact_seeds.unwrap_or(mutant.seeds_max);
    // The other seeds count as misses without being run.
    let relevant = (1..=seeds).filter(move |seed| mutant.is_reachable_in(&sim::search::generate(*seed)));
    let mut results =
        execute(JobPlan { stop_when_caught: exact_seeds.is_none(), ..JobPlan::new(relevant.map(job), parallel) })?;
    driver::sort_by_job(&mut results);
    let catching_seeds = results.iter().filter(|done| catching_failure(&done.outcome).is_some()).count();
    if catching_seeds == 0 {
        // A mutant that random seeds rarely reach may be pinned by a built-in scenario.
        results.extend(execute(JobPlan { stop_when_caught: true, ..JobPlan::new(pinning_jobs(mutant.name)?, 1) })?);
    }
    let first = results.iter().find_map(|done| {
        let failure = catching_failure(&done.outcome).or(process_failure(&done.outcome))?;
        Some((done.job.clone(), failure.name.clone()))
    });
    let verdict = match first {
        Some((job, failure)) if failure == PROCESS_FAILURE => MutantVerdict::ProcessDied(job),
        Some((job, failure)) if fails_without_mutant(&job)? => {
            MutantVerdict::FailsWithoutMutant(SimJob { mutant: None, ..job }, failure)
        }
        Some((job, failure)) => MutantVerdict::Caught(job, failure),
        None => MutantVerdict::Survived,
    };
    let diverged = results.iter().flat_map(|done| done.outcome.diverged.values()).sum();
    Ok(MutantTest { seeds, catching_seeds, diverged, verdict })
}

fn fails_without_mutant(job: &SimJob) -> Result<bool, BatchError> {
    let control = SimJob { mutant: None, ..job.clone() };
    Ok(block_on_real(driver::rerun(&control, ProcessOptions::default()))?.failure.is_some())
}

/// Returns the jobs of the built-in scenarios that pin this mutant.
fn pinning_jobs(mutant: &str) -> Result<Vec<SimJob>, BatchError> {
    let mut jobs = Vec::new();
    for (name, _) in built_in::scenarios() {
        for (index, variant) in driver::load(name).map_err(BatchError::Usage)?.variants.iter().enumerate() {
            if variant.scenario.pins.iter().any(|pin| pin == mutant) {
                let number = variant.name.is_some().then_some(index + 1);
                let source = ScenarioSource { name, variant: number, has_random_faults: false };
                let job = |seed| SimJob::of_self_test(source.to_string(), seed, Some(mutant.into()));
                jobs.extend(variant.scenario.seeds_or_default().into_iter().map(job));
            }
        }
    }
    Ok(jobs)
}

/// Injects a canary into two runs of one seed in different process environments, and compares them. Returns how the
/// leak showed, or `None` if the runs are equal.
///
/// # Errors
/// A process cannot be started, or dies.
pub async fn test_canary(canary: &Canary) -> Result<Option<String>, BatchError> {
    let job = SimJob::of_self_test(SWARM, CANARY_SEED, None);
    let leaking = ProcessOptions { canary: Some(canary.name), ..ProcessOptions::default() };
    let one = driver::rerun(&job, leaking).await?;
    let other = driver::rerun(&job, ProcessOptions { second: true, ..leaking }).await?;
    let failure = [&one, &other].into_iter().find_map(|outcome| outcome.failure.as_ref());
    Ok(match failure {
        Some(failure) if failure.name == PROCESS_FAILURE => return Err(BatchError::Failed(failure.what.clone())),
        Some(failure) => Some(format!("{}: {}", failure.name, failure.what.chars().take(80).collect::<String>())),
        None if one.hash == other.hash => None,
        None => Some(first_difference(&job, canary).await?),
    })
}

/// Returns the first event that differs between two runs. It must be the leak itself, because a leak precedes all of
/// its effects.
async fn first_difference(job: &SimJob, canary: &Canary) -> Result<String, BatchError> {
    let difference = driver::find_divergence(job, Some(canary.name)).await?;
    let first = difference.and_then(|difference| difference.after[0].first().cloned());
    Ok(first.unwrap_or_else(|| "the hashes differ, but the traces are identical".into()))
}
