//! `gregor sim selftest repin`: finds new seeds for the scenarios that no longer catch their pinned mutants.

use crate::{
    commands::{parallel, seed_number},
    progress::Progress,
};
use cli::output::CliError;
use collections::SortedSet;
use runtime::{task::block_on_real, time};
use sim::{
    batch::{folder, pins},
    scenario::TimeSpan,
    search::{
        driver::{self, JobPlan},
        repin::{PinFinding, PinSearch, RepinScheduler, SeedVerdict},
        token::{ReplayToken, SimJob},
    },
};
use std::{cell::RefCell, path::Path, process::ExitCode, rc::Rc};

/// The directory of the built-in scenarios in the source tree.
const SCENARIOS: &str = "scenarios";

/// The arguments of `gregor sim selftest repin`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim selftest repin\n  gregor sim selftest repin regressions --for 5m\n  gregor \
                  sim selftest repin my.toml --first-seed 1001 --seeds 10000"
)]
pub struct RepinArgs {
    /// Scenarios or scenario groups in the directory `scenarios`, or scenario files (default: the whole directory)
    names: Vec<String>,
    /// Maximum number of new seeds to try for each stale pin
    #[arg(long, value_name = "COUNT", default_value_t = 1_000)]
    seeds: u64,
    /// First new seed
    #[arg(long, value_name = "SEED", default_value = "1", value_parser = seed_number)]
    first_seed: u64,
    /// Time limit, after which no new seed is tried
    #[arg(long = "for", value_name = "DURATION", value_parser = TimeSpan::parse)]
    time_limit: Option<TimeSpan>,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
}

impl RepinArgs {
    /// Checks the pins, and writes each new seed to its file as soon as it is found. Fails if a pin remains stale.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let mut scheduler = RepinScheduler::default();
        for path in select_files(&self.names)? {
            let file = driver::load(&path).map_err(CliError::usage)?;
            if !file.variants[0].scenario.pins.is_empty() {
                let scenario = file.into_single().map_err(|error| CliError::usage(format!("{path}: {error}")))?;
                let source = folder::relative(Path::new(&path)).to_string_lossy().into_owned();
                scheduler.add(&source, &scenario, self.first_seed..self.first_seed.saturating_add(self.seeds));
            }
        }
        let scheduler = Rc::new(RefCell::new(scheduler));
        block_on_real(self.search(&scheduler))?;
        Ok(print_summary(scheduler.borrow().pins()))
    }

    async fn search(&self, scheduler: &Rc<RefCell<RepinScheduler>>) -> std::io::Result<()> {
        let deadline = self.time_limit.map(|limit| time::now() + limit.0);
        let jobs = std::iter::from_fn({
            let scheduler = Rc::clone(scheduler);
            move || scheduler.borrow_mut().next_job(deadline.is_none_or(|deadline| time::now() < deadline))
        });
        let line = Progress::start("repin");
        driver::for_each_result(JobPlan::new(jobs, parallel(self.jobs)), async |progress, done| {
            let finding = scheduler.borrow_mut().record(&done.job, &done.outcome);
            if let Some(PinFinding { job, verdict: SeedVerdict::Repairs, .. }) = &finding {
                pins::save_seed(job).await.map_err(|error| std::io::Error::other(error.to_string()))?;
            }
            let scheduler = scheduler.borrow();
            let decided = scheduler.pins().iter().filter(|pin| pin.verdict.is_some());
            let all = scheduler.pins().len();
            let decided = decided.count();
            line.set(format!("{decided} of {all} pins decided in {} runs", progress.done));
            if let Some(finding) = finding {
                line.suspend(|| println!("[{decided}/{all}] {}", describe(finding)));
            }
            Ok(())
        })
        .await
    }
}

/// Returns the paths of the named scenarios. The copies that are built into this binary may be out of date.
fn select_files(names: &[String]) -> Result<SortedSet<String>, CliError> {
    let found = glob::glob(&format!("{SCENARIOS}/**/[!.]*.toml")).expect("the pattern is valid");
    let all: SortedSet<String> = found
        .map(|path| Ok(path?.display().to_string()))
        .collect::<Result<_, glob::GlobError>>()
        .map_err(std::io::Error::from)?;
    if all.is_empty() && names.is_empty() {
        return Err(CliError::usage("no scenarios found: run this command at the root of gregor's source tree"));
    }
    if names.is_empty() {
        return Ok(all);
    }
    let mut selected = SortedSet::new();
    for name in names {
        let is_named = |path: &&String| {
            path.starts_with(&format!("{SCENARIOS}/{name}/")) || path.ends_with(&format!("/{name}.toml"))
        };
        let paths = if name.ends_with(".toml") { vec![name] } else { all.iter().filter(is_named).collect() };
        if paths.is_empty() {
            return Err(CliError::usage(format!(
                "there is no scenario '{name}' in ./{SCENARIOS}: write a scenario, a group or the path of a .toml file"
            )));
        }
        selected.extend(paths.into_iter().cloned());
    }
    Ok(selected)
}

fn describe(PinFinding { mut job, verdict, failure }: PinFinding) -> String {
    let mutant = job.mutant.take().expect("a pin has a mutant");
    let SimJob { source, seed, .. } = &job;
    match verdict {
        SeedVerdict::Holds => format!("ok       {source}: {mutant} is caught by {failure} with seed {seed}"),
        SeedVerdict::Repairs => format!("repinned {source}: {mutant} is caught by {failure} with seed {seed}"),
        SeedVerdict::FailsWithoutMutant => {
            format!("FAIL     {failure} without a mutant: gregor sim replay {}", ReplayToken::of(&job))
        }
    }
}

/// Prints the totals and what remains to be done, and returns the exit code.
fn print_summary(pins: &[PinSearch]) -> ExitCode {
    let with = |verdict: Option<SeedVerdict>| pins.iter().filter(move |pin| pin.verdict == verdict);
    let holding = with(Some(SeedVerdict::Holds)).count();
    let repaired = with(Some(SeedVerdict::Repairs)).count();
    let left = pins.len() - holding - repaired;
    println!("\npins: {holding} ok, {repaired} repinned, {left} not repaired");
    if repaired > 0 {
        println!("run `make bless` to rebuild, and to renew the hashes and snapshots that depend on a seed");
    }
    for PinSearch { source, .. } in with(Some(SeedVerdict::FailsWithoutMutant)) {
        println!("\nFAIL {source} fails without a mutant: fix that failure first");
    }
    for PinSearch { source, mutant, runs, diverged_runs, untried, .. } in with(None) {
        println!("\nSTALE {source}: none of {runs} seeds catches {mutant}, which changed a value in {diverged_runs}");
        println!("     search on:   gregor sim selftest repin {source} --first-seed {}", untried.start);
        println!("     or replace:  gregor sim selftest sweep --mutant {mutant} --for 5m, then shrink and pin it");
    }
    if left == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
