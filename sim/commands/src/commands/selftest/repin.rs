//! `gregor sim selftest repin`: finds new seeds for the scenarios that no longer reach their marks, or no longer catch
//! their pinned mutants.

use crate::{
    commands::{parallel, results::counted, seed_number},
    progress::Progress,
};
use batch::{
    driver::{self, JobPlan},
    folder, pins,
    repin::{
        PinFinding, PinSearch, RepinScheduler, SeedVerdict,
        marks::{MarkFinding, MarkScheduler, MarkSearch},
    },
};
use cli::output::CliError;
use collections::SortedSet;
use runtime::{task::block_on_real, time};
use sim::{
    scenario::{Scenario, TimeSpan},
    search::token::{ReplayToken, SimJob},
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
    /// Maximum number of new seeds to try for each stale pin or scenario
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
    /// Checks the marks and the pins, and writes each new seed to its file as soon as it is found. Fails if a scenario
    /// remains stale.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let new_seeds = self.first_seed..self.first_seed.saturating_add(self.seeds);
        let started_at = time::now();
        let deadline = |share: u32| self.time_limit.map(|limit| started_at + limit.0 / share);

        // The marks come first, because a seed repairs a pin only if its run reaches them. They get half of the time.
        let marks = Rc::new(RefCell::new(MarkScheduler::default()));
        for (source, scenario) in self.load()? {
            marks.borrow_mut().add(&source, &scenario, new_seeds.clone());
        }
        block_on_real(self.search_marks(&marks, deadline(2)))?;

        let pins = Rc::new(RefCell::new(RepinScheduler::default()));
        for (source, scenario) in self.load()? {
            pins.borrow_mut().add(&source, &scenario, new_seeds.clone());
        }
        block_on_real(self.search_pins(&pins, deadline(1)))?;

        let marks_hold = print_marks(marks.borrow().searches());
        let pins_hold = print_pins(pins.borrow().pins());
        Ok(if marks_hold && pins_hold { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    /// Returns the selected scenarios that have marks or pins, as their files now are, each with its path.
    fn load(&self) -> Result<Vec<(String, Scenario)>, CliError> {
        let mut scenarios = Vec::new();
        for path in select_files(&self.names)? {
            let file = driver::load(&path).map_err(CliError::usage)?;
            let first = &file.variants[0].scenario;
            if first.marks.is_empty() && first.pins.is_empty() {
                continue;
            }

            let scenario = file.into_single().map_err(|error| CliError::usage(format!("{path}: {error}")))?;
            let source = folder::relative(Path::new(&path)).to_string_lossy().into_owned();
            scenarios.push((source, scenario));
        }
        Ok(scenarios)
    }

    async fn search_marks(
        &self,
        scheduler: &Rc<RefCell<MarkScheduler>>,
        deadline: Option<time::Instant>,
    ) -> std::io::Result<()> {
        let jobs = std::iter::from_fn({
            let scheduler = Rc::clone(scheduler);
            move || scheduler.borrow_mut().next_job(deadline.is_none_or(|deadline| time::now() < deadline))
        });
        let line = Progress::start("repin");
        driver::for_each_result(JobPlan::new(jobs, parallel(self.jobs)), async |progress, done| {
            let finding = scheduler.borrow_mut().record(&done.job, &done.outcome);
            let stale: usize = scheduler.borrow().searches().iter().map(|search| search.stale.len()).sum();
            line.set(format!("{} for marks after {} runs", counted(stale, "stale seed"), progress.done));

            let SimJob { source, seed, .. } = &done.job;
            match finding {
                Some(MarkFinding::Replaces(old)) => {
                    save_seed(&done.job, Some(old)).await?;
                    line.suspend(|| println!("repinned {source}: seed {seed} reaches the marks, in place of {old}"));
                }
                Some(MarkFinding::Fails(failure)) => {
                    line.suspend(|| println!("FAIL     {failure}: gregor sim replay {}", ReplayToken::of(&done.job)));
                }
                None => {}
            }
            Ok(())
        })
        .await
    }

    async fn search_pins(
        &self,
        scheduler: &Rc<RefCell<RepinScheduler>>,
        deadline: Option<time::Instant>,
    ) -> std::io::Result<()> {
        let jobs = std::iter::from_fn({
            let scheduler = Rc::clone(scheduler);
            move || scheduler.borrow_mut().next_job(deadline.is_none_or(|deadline| time::now() < deadline))
        });
        let line = Progress::start("repin");
        driver::for_each_result(JobPlan::new(jobs, parallel(self.jobs)), async |progress, done| {
            let finding = scheduler.borrow_mut().record(&done.job, &done.outcome);
            if let Some(PinFinding { job, verdict: SeedVerdict::Repairs, .. }) = &finding {
                save_seed(job, None).await?;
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

async fn save_seed(job: &SimJob, replaced: Option<u64>) -> std::io::Result<()> {
    pins::save_seed(job, replaced).await.map_err(|error| std::io::Error::other(error.to_string()))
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

/// Prints the totals of the marks and what remains to be done. Returns whether that is nothing.
fn print_marks(searches: &[MarkSearch]) -> bool {
    let (left, sound): (Vec<_>, Vec<_>) = searches.iter().partition(|one| one.has_failed || !one.stale.is_empty());
    let repaired = sound.iter().filter(|search| search.replaced > 0).count();
    let holding = sound.len() - repaired;
    println!("\nscenarios with marks: {holding} ok, {repaired} repinned, {} not repaired", left.len());

    for MarkSearch { source, stale, untried, has_failed, .. } in &left {
        if *has_failed {
            println!("\nFAIL {source} fails with one of its seeds: fix that failure first");
            continue;
        }
        println!("\nSTALE {source}: {} with no replacement", counted(stale.len(), "seed"));
        println!("     search on:   gregor sim selftest repin {source} --first-seed {}", untried.start);
        println!("     or let its faults wait for the state that the mark needs, with `when`");
    }
    left.is_empty()
}

/// Prints the totals of the pins and what remains to be done. Returns whether that is nothing.
fn print_pins(pins: &[PinSearch]) -> bool {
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
    left == 0
}
