//! `gregor sim selftest`: mutation testing of the simulator. Checks that the search catches every mutant, and that the
//! determinism check detects leaks of nondeterminism.
//!
//! The mutants and canaries are compiled into the code for this purpose. Missing any of them fails the command.

use super::{EXIT_COVERAGE_MISSED, auto_mutants::AutoArgs, parallel, runner};
use crate::output::{self, CliError, OutputFormat, Progress};
use runtime::{
    simulation::canaries::{self, Canary},
    task::block_on_real,
};
use sim::{
    mutants::{self, Mutant},
    search::{
        driver::{self, JobPlan, JobResult, PROCESS_FAILURE, ProcessOptions},
        repin::catching_failure,
        token::{ReplayToken, SCENARIOS, SWARM, ScenarioSource, SimJob},
    },
};
use std::process::ExitCode;

/// The argument that selects all canaries.
const CANARIES: &str = "canaries";
/// The seed of the run into which canaries are injected.
const CANARY_SEED: u64 = 1;

/// The arguments of `gregor sim selftest`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim selftest\n  gregor sim selftest ack-after-stepdown ack-before-replication\n  gregor sim selftest canaries\n  gregor sim selftest ack-after-stepdown --rate 200\n  gregor sim selftest --auto 300\n  gregor sim selftest --auto 1000 --seeds 0 crates/groups/src/classic"
)]
pub struct SelftestArgs {
    /// Names of mutants or canaries, or `canaries` for all canaries (default: all mutants and canaries)
    names: Vec<String>,
    /// Run exactly this many seeds for each mutant, and report how many of them catch it
    #[arg(long, value_name = "SEEDS")]
    rate: Option<u64>,
    #[command(flatten)]
    automatic: AutoArgs,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long)]
    jobs: Option<usize>,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl SelftestArgs {
    /// Tests the selected mutants and canaries. Exits with code 6 if any result is not the expected one.
    pub fn run(self) -> Result<ExitCode, CliError> {
        if let Some(count) = self.automatic.auto {
            return self.automatic.run(count, &self.names, parallel(self.jobs), self.output);
        }
        let Selection { mutants, canaries } = selection(&self.names)?;
        let mut missed = 0;
        let mut rows = Vec::new();
        for mutant in &mutants {
            let (row, caught) = self.test_mutant(mutant)?;
            eprintln!("{}", row[..5].join("  "));
            missed += usize::from(!caught);
            rows.push(row);
        }
        if !mutants.is_empty() {
            let headings = ["MUTANT", "RESULT", "CAUGHT BY", "SEEDS", "RATE", "DIVERGED", "REPLAY"];
            output::print_rows(self.output, &headings, &rows)?;
        }
        rows.clear();
        for canary in &canaries {
            let progress = Progress::start(canary.name);
            let (row, as_expected) = block_on_real(test_canary(canary))?;
            drop(progress);
            eprintln!("{}", row.join("  "));
            missed += usize::from(!as_expected);
            rows.push(row);
        }
        if !canaries.is_empty() {
            output::print_rows(self.output, &["CANARY", "EXPECTED", "RESULT", "DESCRIPTION"], &rows)?;
        }
        Ok(ExitCode::from(if missed > 0 { EXIT_COVERAGE_MISSED } else { 0 }))
    }

    /// Runs swarm seeds until one catches the mutant or its seed limit is reached, and then the scenarios that pin it.
    /// Returns the table row, and whether the mutant was caught.
    fn test_mutant(&self, mutant: &'static Mutant) -> Result<(Vec<String>, bool), CliError> {
        let job = |seed| SimJob { source: SWARM.into(), seed, mutant: Some(mutant.name.to_string()) };
        let seeds = 1..=self.rate.unwrap_or(mutant.seeds_max);
        // The other seeds count as misses without being run.
        let relevant = seeds.clone().filter(move |seed| mutant.is_reachable_in(&sim::search::swarm::scenario(*seed)));
        let plan =
            JobPlan { stop_when_caught: self.rate.is_none(), ..JobPlan::new(relevant.map(job), parallel(self.jobs)) };
        let mut results = runner::execute(mutant.name, plan)?;
        results.sort_by_key(|done| done.job.seed);
        let caught = results.iter().filter(|done| catching_failure(&done.outcome).is_some()).count();
        let rate = self.rate.map_or(String::new(), |total| format!("{caught} of {total}"));
        if caught == 0 {
            // A mutant that random seeds rarely reach may be pinned by a built-in scenario.
            let plan = JobPlan { stop_when_caught: true, ..JobPlan::new(pinning_jobs(mutant.name)?, 1) };
            results.extend(runner::execute(mutant.name, plan)?);
        }
        let diverged: u64 = results.iter().map(|done| done.outcome.diverged).sum();
        let row = |result: &str, invariant: &str, seeds: String, replay: String| {
            vec![mutant.name.into(), result.into(), invariant.into(), seeds, rate.clone(), diverged.to_string(), replay]
        };
        let failing = |JobResult { job, outcome, .. }: &JobResult| {
            Some((job.clone(), catching_failure(outcome).or(driver::process_failure(outcome))?.clone()))
        };
        Ok(match results.iter().find_map(failing) {
            Some((job, failure)) if failure.name == PROCESS_FAILURE => {
                (row("process died", "", job.seed.to_string(), ReplayToken::of(&job).to_string()), false)
            }
            // Such a run says nothing about the mutant.
            Some((job, failure)) if fails_without_mutant(&job)? => {
                let replay = ReplayToken::of(&SimJob { mutant: None, ..job.clone() }).to_string();
                (row("fails without the mutant", &failure.name, job.seed.to_string(), replay), false)
            }
            Some((job, failure)) => {
                let expected = mutant.expected.contains(&failure.name.as_str());
                let result = if expected { "caught" } else { "caught by another invariant" };
                let seeds = if job.source == SWARM { job.seed.to_string() } else { job.source.clone() };
                (row(result, &failure.name, seeds, ReplayToken::of(&job).to_string()), true)
            }
            None => {
                let result = if diverged > 0 { "reached, not caught" } else { "never reached" };
                (row(result, "", format!("> {}", seeds.end()), String::new()), false)
            }
        })
    }
}

fn fails_without_mutant(job: &SimJob) -> Result<bool, CliError> {
    let control = SimJob { mutant: None, ..job.clone() };
    Ok(block_on_real(driver::rerun(&control, ProcessOptions::default()))?.failure.is_some())
}

/// The mutants and canaries that the arguments select.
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
            let message = format!("unknown mutant or canary '{name}': see `gregor sim list`");
            return Err(CliError::usage(message));
        }
    }
    Ok(selection)
}

/// Returns the jobs of the built-in scenarios that pin this mutant.
fn pinning_jobs(mutant: &str) -> Result<Vec<SimJob>, CliError> {
    let mut jobs = Vec::new();
    for (name, _) in SCENARIOS {
        for (index, variant) in driver::load(name).map_err(CliError::usage)?.variants.iter().enumerate() {
            if variant.scenario.pins.iter().any(|pin| pin == mutant) {
                let number = variant.name.is_some().then_some(index + 1);
                let source = ScenarioSource { name, variant: number, has_random_faults: false };
                let job = |seed| SimJob { source: source.to_string(), seed, mutant: Some(mutant.into()) };
                jobs.extend(variant.scenario.seeds_or_default().into_iter().map(job));
            }
        }
    }
    Ok(jobs)
}

/// Injects a canary into two runs of one seed in different process environments, and compares them. Returns the table
/// row, and whether the result is the expected one.
async fn test_canary(canary: &Canary) -> Result<(Vec<String>, bool), CliError> {
    let job = SimJob { source: SWARM.into(), seed: CANARY_SEED, mutant: None };
    let leaking = ProcessOptions { canary: Some(canary.name), ..ProcessOptions::default() };
    let one = driver::rerun(&job, leaking).await?;
    let other = driver::rerun(&job, ProcessOptions { second: true, ..leaking }).await?;
    let failure = [&one, &other].into_iter().find_map(|outcome| outcome.failure.as_ref());
    let (found, result) = match failure {
        Some(failure) if failure.name == PROCESS_FAILURE => return Err(CliError::new(failure.what.clone())),
        Some(failure) => {
            (true, format!("found: {}: {}", failure.name, failure.what.chars().take(80).collect::<String>()))
        }
        None if one.hash == other.hash => (false, "equal".to_owned()),
        None => (true, format!("found: {}", first_difference(&job, canary).await?)),
    };
    let expected = if canary.contained { "contained" } else { "found" };
    let row = vec![canary.name.into(), expected.into(), result, canary.about.into()];
    Ok((row, found != canary.contained))
}

/// Returns the first event that differs between two runs. It must be the leak itself, because a leak precedes all of
/// its effects.
async fn first_difference(job: &SimJob, canary: &Canary) -> Result<String, CliError> {
    let difference = driver::find_divergence(job, Some(canary.name)).await?;
    let first = difference.and_then(|difference| difference.after[0].first().cloned());
    Ok(first.unwrap_or_else(|| "the hashes differ, but the traces are identical".into()))
}
