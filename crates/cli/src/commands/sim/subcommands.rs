//! The subcommands of `gregor sim`, compiled only in builds that include the simulator.

use crate::output::{self, CliError, OutputFormat};
use clap::Subcommand;
use sim::{
    invariants, mutants,
    run::{RunOptions, RunOutcome},
    search::{
        driver,
        token::{CODE_VERSION, ReplayToken, SCENARIOS, SimJob},
    },
    world::faults,
};
use std::{path::PathBuf, process::ExitCode};

#[path = "auto_mutants.rs"]
mod auto_mutants;
#[path = "bench.rs"]
mod bench;
#[path = "folder.rs"]
mod folder;
#[path = "guided.rs"]
mod guided;
#[path = "junit.rs"]
mod junit;
#[path = "repin.rs"]
mod repin;
#[path = "selftest.rs"]
mod selftest;
#[path = "shrink.rs"]
mod shrink;
#[path = "sweep.rs"]
mod sweep;

const EXIT_NOT_DETERMINISTIC: u8 = 3;
const EXIT_VERSION_MISMATCH: u8 = 4;
const EXIT_COVERAGE_MISSED: u8 = 6;

/// The subcommands of `gregor sim`.
#[derive(Subcommand)]
pub enum SimCommand {
    /// Run built-in scenarios or scenario files
    Run(sweep::SimRunArgs),
    /// Search for bugs by running random scenarios, each generated from a seed
    Sweep(sweep::SweepArgs),
    /// Replay one run and print its event log
    Replay(ReplayArgs),
    /// Print the event log from a run's output directory, optionally for one node or partition
    Show(folder::ShowArgs),
    /// Minimize a failing scenario: use fewer and milder faults, fewer clients and fewer nodes
    Shrink(shrink::ShrinkArgs),
    /// Save a run as a regression scenario, with its seed and the mutant that it catches
    Pin(shrink::PinArgs),
    /// Find new seeds for the scenarios that no longer catch their pinned mutants, and update their files
    Repin(repin::RepinArgs),
    /// List the scenarios, faults, invariants, canaries and mutants
    List {
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
    },
    /// Test the simulator itself: check that it catches every mutant (injected bug) and canary (injected
    /// nondeterminism)
    Selftest(selftest::SelftestArgs),
    /// Measure the simulator's speed in virtual seconds per CPU second, idle and under load
    Bench {
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
    },
    #[command(hide = true)]
    One(SingleRunArgs),
}

/// The arguments of `gregor sim replay`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim replay swarm:5bd1e9@3f2a9c1b\n  gregor sim replay swarm:5bd1e9@3f2a9c1b --out run && xdg-open run/report.html\n  gregor sim replay my.toml --trace --at 12.3s"
)]
pub struct ReplayArgs {
    /// Replay token printed by a failed run, or a scenario file to run with seed 1
    token: String,
    /// Also print the full event trace
    #[arg(long)]
    trace: bool,
    /// With --trace, print only the events within one second of this virtual time
    #[arg(long, value_name = "TIME", requires = "trace", value_parser = seconds)]
    at: Option<f64>,
    /// Also write the run's event log, report and scenario to this directory
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

/// Internal: execute one run in this process, and write its outcome to a file.
#[derive(clap::Args)]
pub struct SingleRunArgs {
    source: String,
    #[arg(long, value_parser = hexadecimal)]
    seed: u64,
    #[arg(long)]
    mutant: Option<String>,
    #[arg(long)]
    canary: Option<String>,
    #[arg(long)]
    keep: bool,
    #[arg(long)]
    record: bool,
    #[arg(long)]
    folder: Option<PathBuf>,
    #[arg(long)]
    report: PathBuf,
}

fn hexadecimal(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text.trim_start_matches("0x"), 16).map_err(|_| format!("'{text}' is not a hexadecimal number"))
}

fn seconds(text: &str) -> Result<f64, String> {
    let number = text.trim_end_matches('s').parse::<f64>().ok().filter(|seconds| *seconds >= 0.0);
    number.ok_or_else(|| format!("invalid time '{text}': expected seconds, such as 12.3s"))
}

impl SimCommand {
    /// Runs the selected `gregor sim` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        match self {
            Self::Run(run) => run.run(),
            Self::Sweep(sweep) => sweep.run(),
            Self::Replay(replay) => replay.run(),
            Self::Show(show) => show.run(),
            Self::Shrink(shrink) => shrink.run(),
            Self::Pin(pin) => pin.run(),
            Self::Repin(repin) => repin.run(),
            Self::List { output } => list(output),
            Self::Selftest(selftest) => selftest.run(),
            Self::Bench { output } => bench::run(output),
            Self::One(one) => one.run(),
        }
    }
}

fn parallel(jobs: Option<usize>) -> usize {
    jobs.unwrap_or_else(runtime::task::parallelism)
}

impl SingleRunArgs {
    fn run(self) -> Result<ExitCode, CliError> {
        let job = SimJob { source: self.source, seed: self.seed, mutant: self.mutant };
        let keep = self.keep.then_some(0..u64::MAX);
        let record = self.record || self.folder.is_some();
        let options = RunOptions { keep, record, canary: self.canary, ..RunOptions::default() };
        let mut outcome = driver::run_in_process(&job, options).map_err(CliError::usage)?;
        outcome.cpu_seconds = cpu_seconds();
        if let Some(path) = &self.folder {
            folder::record(path, &job, &outcome)?;
        }
        runtime::task::block_on_real(folder::write(&self.report, &serde_json::to_vec(&outcome)?))?;
        // Exit directly, so that a stuck thread or leaked tasks of the run end with the process.
        std::process::exit(0)
    }
}

impl ReplayArgs {
    fn run(self) -> Result<ExitCode, CliError> {
        let (job, code_version) = if self.token.ends_with(".toml") {
            (SimJob { source: self.token, seed: 1, mutant: None }, CODE_VERSION.to_string())
        } else {
            let token = ReplayToken::parse(&self.token).map_err(CliError::usage)?;
            (token.job, token.code_version)
        };
        if code_version != CODE_VERSION {
            println!(
                "code version mismatch: this build is {CODE_VERSION}, but the token is from {code_version}; the \
                 replay may differ"
            );
        }
        let keep = self.trace.then_some(0..u64::MAX);
        let options = RunOptions { keep, record: self.out.is_some(), ..RunOptions::default() };
        let outcome = driver::run_in_process(&job, options).map_err(CliError::usage)?;
        outcome.kept.iter().filter(|line| is_near(line, self.at)).for_each(|line| println!("{line}"));
        print_outcome(&job, &outcome);
        if let Some(path) = &self.out {
            folder::record(path, &job, &outcome)?;
            println!("      wrote {}", path.display());
        }
        let code = match (&outcome.failure, code_version == CODE_VERSION) {
            (_, false) => EXIT_VERSION_MISMATCH,
            (Some(_), true) => 1,
            (None, true) => 0,
        };
        // Exit directly, because a failed run does not clean up its tasks.
        std::process::exit(i32::from(code))
    }
}

/// Returns whether a trace line is within one second of `at`. The second word of a line is its time.
fn is_near(line: &str, at: Option<f64>) -> bool {
    let line_time = || line.split(' ').nth(1).and_then(|word| word.parse::<f64>().ok());
    at.is_none_or(|at| line_time().is_some_and(|line_time| (line_time - at).abs() <= 1.0))
}

fn print_outcome(job: &SimJob, outcome: &RunOutcome) {
    println!("{}  seed {:x}", job.source, job.seed);
    outcome.event_log.iter().for_each(|line| println!("{line}"));
    println!("      {}", outcome.history);
    println!("      {} events  hash {}", outcome.events, outcome.hash);
    if let Some(failure) = &outcome.failure {
        println!(
            "FAIL {} at virtual time {:.3} s, after {} faults",
            failure.invariant, failure.at_seconds, failure.after_faults
        );
        println!("     {}", failure.what);
    }
}

fn list(format: OutputFormat) -> Result<ExitCode, CliError> {
    let mut rows = Vec::new();
    let mut add =
        |kind: &str, name: &str, about: &str| rows.push(vec![kind.to_string(), name.to_string(), about.to_string()]);
    for (name, text) in SCENARIOS {
        add("scenario", name, &sim::scenario::Scenario::parse(text).map_err(CliError::new)?.title);
    }
    faults::all().iter().for_each(|kind| add("fault", kind.name, kind.description));
    invariants::all().iter().for_each(|invariant| add("invariant", invariant.name(), invariant.description()));
    let canaries = runtime::simulation::canaries::ALL;
    canaries.iter().for_each(|canary| add("canary", canary.name, canary.about));
    mutants::all().for_each(|mutant| add("mutant", mutant.name, mutant.about));
    output::print_rows(format, &["KIND", "NAME", "DESCRIPTION"], &rows)?;
    Ok(ExitCode::SUCCESS)
}

pub(super) fn cpu_seconds() -> f64 {
    let used = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    used.tv_sec as f64 + used.tv_nsec as f64 / 1e9
}
