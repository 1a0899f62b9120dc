//! The subcommands of `gregor sim`. Each has one variant in [`SimCommand`] and one match arm in its `run`.

use clap::Subcommand;
use cli::output::{self, CliError, OutputFormat};
use runtime::simulation::canaries;
use sim::{
    batch::{BatchError, bench::cpu_seconds, folder},
    built_in, invariants, mutants,
    run::RunOptions,
    scenario::{fault::FaultKind, schema},
    search::{driver, token::SimJob},
};
use std::{path::PathBuf, process::ExitCode};

mod advice;
mod auto_mutants;
pub(crate) mod batch;
pub(crate) mod batch_report;
mod bench;
mod check;
mod coverage;
mod init;
mod junit;
mod output_file;
mod pin;
mod repin;
mod replay;
pub mod results;
mod runner;
mod scale;
mod score;
mod selftest;
mod services;
mod show;
mod shrink;
mod sweep;

const EXIT_NOT_DETERMINISTIC: u8 = 3;
/// The exit code when a run that should fail does not, or fails differently.
const EXIT_NOT_REPRODUCED: u8 = 5;
const EXIT_COVERAGE_MISSED: u8 = 6;
/// The exit code when a run's process died or reached its time limit.
const EXIT_INTERNAL_ERROR: u8 = 8;

/// The headings of `--help`, each with the first variant of [`SimCommand`] that it covers.
pub const HEADINGS: [(&str, &str); 4] = [
    ("Run scenarios", "check"),
    ("Investigate a run", "replay"),
    ("Look up", "list"),
    ("For gregor's maintainers", "selftest"),
];

// Not a doc comment, which clap would show as the description of `gregor sim`.
#[derive(Subcommand)]
pub enum SimCommand {
    /// Show what each failure costs with your configuration, and which changes help; needs no scenario
    Check(Box<check::CheckArgs>),
    /// Write a first scenario and a CI job
    Init(init::InitArgs),
    /// Run scenarios, and compare what their clients experience with the expectations
    Run(sweep::SimRunArgs),
    /// Search for faults that break your own service, or run random faults over a scenario or a random cluster
    Sweep(Box<sweep::SweepArgs>),
    /// Repeat one run, and print its event log and its outcomes
    Replay(replay::ReplayArgs),
    /// Print the event log and the outcomes in a run directory, optionally for one node or partition
    Show(show::ShowArgs),
    /// Minimize a failing scenario: use fewer and shorter faults, and fewer clients
    Shrink(shrink::ShrinkArgs),
    /// Save a run as a scenario file with its seed, so that CI repeats it
    Pin(pin::PinArgs),
    /// List the faults and the workloads of a scenario
    List {
        /// Also list what exists to test gregor itself: more faults and workloads, the built-in scenarios, invariants,
        /// canaries and mutants
        #[arg(long)]
        all: bool,
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
    },
    /// Print the JSON Schema of scenario files, for completion in an editor
    Schema,
    /// Test the simulator itself: check that it catches every mutant (injected bug) and canary (injected
    /// nondeterminism)
    Selftest(selftest::SelftestArgs),
    /// Measure how many mutants the random search catches within a fixed CPU time
    Score(score::ScoreArgs),
    /// Find new seeds for the scenarios that no longer catch their pinned mutants, and update their files
    Repin(repin::RepinArgs),
    /// Measure the simulator's speed in virtual seconds per CPU second, idle and under load
    Bench {
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: OutputFormat,
    },
    /// Measure how the controllers' traffic and the failover time grow with the number of brokers
    Scale(scale::ScaleArgs),
    #[command(hide = true)]
    One(SingleRunArgs),
    /// Internal: kill the processes of a service once standard input ends
    #[command(hide = true)]
    Watchdog { directory: PathBuf },
}

/// Internal: execute one run in this process, and write its outcome to a file.
#[derive(clap::Args)]
pub struct SingleRunArgs {
    source: String,
    #[arg(long, value_parser = hexadecimal)]
    seed: u64,
    #[arg(long, value_parser = mutants::resolve)]
    mutant: Option<String>,
    #[arg(long)]
    canary: Option<String>,
    #[arg(long)]
    keep: bool,
    #[arg(long)]
    record: bool,
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Keep the last lines of a service in this file while it runs
    #[arg(long)]
    output_file: Option<PathBuf>,
    #[arg(long)]
    report: PathBuf,
    #[arg(long)]
    watch_stdin: bool,
}

/// Parses a seed in hexadecimal. It must fit into an integer of TOML, which is signed.
fn hexadecimal(text: &str) -> Result<u64, String> {
    let seed = i64::from_str_radix(text.trim_start_matches("0x"), 16).ok().and_then(|seed| u64::try_from(seed).ok());
    seed.ok_or_else(|| format!("write a hexadecimal number up to {:x}", i64::MAX))
}

/// Parses a seed as a scenario file states it: in decimal, or in hexadecimal after `0x`.
fn seed_number(text: &str) -> Result<u64, String> {
    let decimal = || text.parse::<i64>().ok().and_then(|seed| u64::try_from(seed).ok());
    let seed = if text.starts_with("0x") { hexadecimal(text).ok() } else { decimal() };
    seed.ok_or_else(|| "write a number, such as 7 or 0x5b".into())
}

impl SimCommand {
    /// Runs the selected `gregor sim` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        match self {
            Self::Check(check) => check.run(),
            Self::Init(init) => init.run(),
            Self::Run(run) => run.run(),
            Self::Sweep(sweep) => sweep.run(),
            Self::Replay(replay) => replay.run(),
            Self::Show(show) => show.run(),
            Self::Shrink(shrink) => shrink.run(),
            Self::Pin(pin) => pin.run(),
            Self::Repin(repin) => repin.run(),
            Self::List { all, output } => list(all, output),
            Self::Schema => {
                print!("{}", schema::json());
                Ok(ExitCode::SUCCESS)
            }
            Self::Selftest(selftest) => selftest.run(),
            Self::Score(score) => score.run(),
            Self::Bench { output } => bench::run(output),
            Self::Scale(scale) => scale.run(),
            Self::One(one) => one.run(),
            Self::Watchdog { directory } => services::watch(directory),
        }
    }
}

/// Gives an error of the simulator its exit code.
fn cli_error(error: BatchError) -> CliError {
    match error {
        BatchError::Usage(message) => CliError::usage(message),
        BatchError::Failed(message) => CliError::new(message),
    }
}

fn parallel(jobs: Option<usize>) -> usize {
    jobs.unwrap_or_else(runtime::task::parallelism).max(1)
}

impl SingleRunArgs {
    fn run(self) -> Result<ExitCode, CliError> {
        if self.watch_stdin {
            exit_when_stdin_closes()?;
        }
        let job = SimJob { source: self.source, seed: self.seed, mutant: self.mutant };
        let keep = self.keep.then_some(0..u64::MAX);
        let record = self.record || self.folder.is_some();
        let options = RunOptions { keep, record, canary: self.canary, ..RunOptions::default() };
        let variant = driver::variant(&job).map_err(CliError::usage)?;
        let mut outcome = if variant.scenario.service().is_some() {
            service_testing::jobs::run_here(
                &job,
                variant,
                self.folder.as_deref(),
                self.record,
                self.output_file.as_deref(),
            )
            .map_err(cli_error)?
        } else {
            let outcome = driver::run_in_process(&job, &variant.scenario, options);
            if let Some(path) = &self.folder {
                folder::record(path, &folder::portable_source(&job), (&job, &variant), &outcome).map_err(cli_error)?;
            }
            outcome
        };
        outcome.cpu_seconds = cpu_seconds();
        runtime::task::block_on_real(folder::write(&self.report, &serde_json::to_vec(&outcome)?)).map_err(cli_error)?;
        // Exit directly, so that a stuck thread or leaked tasks of the run end with the process.
        std::process::exit(0)
    }
}

/// Ends this process as soon as the parent, which holds the other end of the standard input, has ended.
fn exit_when_stdin_closes() -> std::io::Result<()> {
    let watch = || {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        std::process::exit(1)
    };
    std::thread::Builder::new().spawn(watch).map(drop)
}

fn list(all: bool, format: OutputFormat) -> Result<ExitCode, CliError> {
    let mut rows = Vec::new();
    let mut add =
        |kind: &str, name: &str, about: &str| rows.push(vec![kind.to_string(), name.to_string(), about.to_string()]);
    for kind in FaultKind::for_users() {
        add("fault", kind.name(), &kind.summary());
    }
    for (name, about) in schema::workload_kinds(false).iter() {
        add("workload", name, about);
    }
    if all {
        for kind in FaultKind::ALL.into_iter().filter(|kind| kind.spec().is_internal) {
            add("fault", kind.name(), &kind.summary());
        }
        for (name, about) in schema::workload_kinds(true).iter() {
            add("workload", name, about);
        }
        for (name, _) in built_in::scenarios() {
            add("scenario", name, &driver::load(name).map_err(CliError::new)?.variants[0].scenario.title);
        }
        for invariant in invariants::all().iter() {
            add("invariant", invariant.name, invariant.description);
        }
        for canary in canaries::ALL.iter() {
            add("canary", canary.name, canary.about);
        }
        for mutant in mutants::all() {
            add("mutant", mutant.name, mutant.about);
        }
    }
    output::print_rows(format, &["KIND", "NAME", "DESCRIPTION"], &rows)?;
    Ok(ExitCode::SUCCESS)
}
