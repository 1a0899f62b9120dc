//! `gregor sim selftest`: does the search find bugs that are known to be there, and the check for determinism leaks?
//!
//! Injected bugs are in the code for this, and all must be found.

use super::{EXIT_COVERAGE_MISSED, parallel};
use crate::output::{self, CliError, OutputFormat};
use runtime::{
    simulation::canaries::{self, Canary},
    task::block_on_real,
};
use sim::{
    driver::{self, JobPlan, JobResult, ProcessOptions},
    mutants::{self, Mutant},
    token::{ReplayToken, SCENARIOS, SWARM, SimJob},
};
use std::process::ExitCode;

/// What stands for all canaries.
const CANARIES: &str = "canaries";
/// The seed into whose run leaks are let.
const CANARY_SEED: u64 = 1;

/// See [`super::Command`].
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim selftest\n  gregor sim selftest Z04 S01\n  gregor sim selftest canaries\n  gregor sim selftest Z04 --rate 200"
)]
pub struct SelftestArgs {
    /// Ids or names of mutants, names of canaries, or `canaries`; all if none is named
    names: Vec<String>,
    /// Runs so many seeds of each mutant, caught or not, and tells how many catch it
    #[arg(long, value_name = "SEEDS")]
    rate: Option<u64>,
    /// How many processes at a time
    #[arg(long)]
    jobs: Option<usize>,
    /// How to print the result
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl SelftestArgs {
    /// Runs the command.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let Selection { mutants, canaries } = selection(&self.names)?;
        let mut missed = 0;
        let mut rows = Vec::new();
        for mutant in &mutants {
            let (row, caught) = self.test_mutant(mutant)?;
            eprintln!("{}", row[..6].join("  "));
            missed += usize::from(!caught);
            rows.push(row);
        }
        if !mutants.is_empty() {
            let headings = ["ID", "MUTANT", "RESULT", "BY", "SEEDS", "RATE", "DIVERGED", "REPLAY"];
            output::print_rows(self.output, &headings, &rows)?;
        }
        rows.clear();
        for canary in &canaries {
            let (row, as_expected) = block_on_real(test_canary(canary))?;
            eprintln!("{}", row.join("  "));
            missed += usize::from(!as_expected);
            rows.push(row);
        }
        if !canaries.is_empty() {
            output::print_rows(self.output, &["CANARY", "EXPECTED", "RESULT", "ABOUT"], &rows)?;
        }
        Ok(ExitCode::from(if missed > 0 { EXIT_COVERAGE_MISSED } else { 0 }))
    }

    /// Searches for a mutant until it is caught or its seeds are used up, and then by the scenarios that are kept for it.
    fn test_mutant(&self, mutant: &'static Mutant) -> Result<(Vec<String>, bool), CliError> {
        let job = |seed| SimJob { source: SWARM.into(), seed, mutant: Some(mutant.id.to_string()) };
        let seeds = 1..=self.rate.unwrap_or(mutant.seeds_max);
        let plan = JobPlan {
            stop_at_failure: self.rate.is_none(),
            ..JobPlan::new(seeds.clone().map(job), parallel(self.jobs))
        };
        let mut results = block_on_real(driver::execute(plan, |_, _| {}))?;
        results.sort_by_key(|done| done.job.seed);
        let caught = results.iter().filter(|done| done.outcome.failure.is_some()).count();
        let rate = self.rate.map_or(String::new(), |total| format!("{caught} of {total}"));
        if caught == 0 {
            // What no seed reaches soon, a kept scenario may be there for.
            let plan = JobPlan { stop_at_failure: true, ..JobPlan::new(pinning_jobs(mutant.id)?, 1) };
            results.extend(block_on_real(driver::execute(plan, |_, _| {}))?);
        }
        let diverged: u64 = results.iter().map(|done| done.outcome.diverged).sum();
        let row = |result: &str, invariant: &str, seeds: String, replay: String| {
            let (id, name) = (mutant.id.into(), mutant.name.into());
            vec![id, name, result.into(), invariant.into(), seeds, rate.clone(), diverged.to_string(), replay]
        };
        let failing = |done: &JobResult| Some((done.job.clone(), done.outcome.failure.clone()?));
        Ok(match results.iter().find_map(failing) {
            Some((job, failure)) => {
                let expected = mutant.expected.contains(&failure.invariant.as_str());
                let result = if expected { "caught" } else { "caught by another" };
                let seeds = if job.source == SWARM { job.seed.to_string() } else { job.source.clone() };
                (row(result, &failure.invariant, seeds, ReplayToken::of(&job).to_string()), true)
            }
            None => {
                let result = if diverged > 0 { "reached, not caught" } else { "never reached" };
                (row(result, "", format!("> {}", seeds.end()), String::new()), false)
            }
        })
    }
}

/// What names stand for.
#[derive(Default)]
struct Selection {
    mutants: Vec<&'static Mutant>,
    canaries: Vec<&'static Canary>,
}

fn selection(names: &[String]) -> Result<Selection, CliError> {
    if names.is_empty() {
        let (mutants, canaries) = (mutants::all().collect(), canaries::ALL.iter().collect());
        return Ok(Selection { mutants, canaries });
    }
    let mut selection = Selection::default();
    for name in names {
        if name == CANARIES {
            selection.canaries.extend(canaries::ALL);
        } else if let Some(mutant) = mutants::find(name) {
            selection.mutants.push(mutant);
        } else if let Some(canary) = canaries::find(name) {
            selection.canaries.push(canary);
        } else {
            let message = format!("there is no mutant or canary '{name}'; `gregor sim list` shows them");
            return Err(CliError::usage(message));
        }
    }
    Ok(selection)
}

/// The runs of the kept scenarios that must catch this mutant.
fn pinning_jobs(mutant: &str) -> Result<Vec<SimJob>, CliError> {
    let mut jobs = Vec::new();
    for (name, text) in SCENARIOS {
        let scenario = sim::scenario::Scenario::parse(text).map_err(CliError::usage)?;
        if scenario.pins.iter().any(|pin| pin == mutant) {
            let job = |seed| SimJob { source: (*name).into(), seed, mutant: Some(mutant.into()) };
            jobs.extend(scenario.seeds.into_iter().map(job));
        }
    }
    Ok(jobs)
}

/// Lets a leak into two runs of one seed, in different surroundings, and compares.
async fn test_canary(canary: &Canary) -> Result<(Vec<String>, bool), CliError> {
    let job = SimJob { source: SWARM.into(), seed: CANARY_SEED, mutant: None };
    let leaking = ProcessOptions { canary: Some(canary.name), ..ProcessOptions::default() };
    let one = driver::rerun(&job, leaking).await?;
    let other = driver::rerun(&job, ProcessOptions { second: true, ..leaking }).await?;
    let failure = [&one, &other].into_iter().find_map(|outcome| outcome.failure.as_ref());
    let (found, result) = match failure {
        Some(failure) => {
            (true, format!("found: {}: {}", failure.invariant, failure.what.chars().take(80).collect::<String>()))
        }
        None if one.hash == other.hash => (false, "equal".to_owned()),
        None => (true, format!("found: {}", first_difference(&job, canary).await?)),
    };
    let expected = if canary.contained { "contained" } else { "found" };
    let row = vec![canary.name.into(), expected.into(), result, canary.about.into()];
    Ok((row, found != canary.contained))
}

/// The first event that differs: it must be the leak, for nothing else may follow from it sooner.
async fn first_difference(job: &SimJob, canary: &Canary) -> Result<String, CliError> {
    let difference = driver::find_divergence(job, Some(canary.name)).await?;
    let first = difference.and_then(|difference| difference.after[0].first().cloned());
    Ok(first.unwrap_or_else(|| "the hashes differ, the traces do not".into()))
}
