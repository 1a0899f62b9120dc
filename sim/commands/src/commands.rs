//! The subcommands of `gregor sim`. Each has one variant in [`SimCommand`] and one match arm in its `dispatch`.

use analysis::{check_command, failure};
use batch::{BatchError, driver, folder, interruption};
use clap::Subcommand;
use cli::output::CliError;
use sim::{mutants, run::RunOptions, scenario::schema, search::token::SimJob, time::SimTime};
use std::{ops::Range, path::PathBuf, process::ExitCode};

mod advice;
pub(crate) mod batch_command;
pub(crate) mod batch_report;
mod check;
pub(crate) mod checklist;
mod coverage;
mod filter;
mod init;
mod junit;
mod list;
mod output_file;
mod pin;
mod replay;
pub mod results;
mod run;
mod runner;
mod selftest;
mod services;
mod show;
mod shrink;
mod sweep;
pub mod trust;

const EXIT_NOT_DETERMINISTIC: u8 = 3;
/// The exit code when a run that should fail does not, or fails differently.
const EXIT_NOT_REPRODUCED: u8 = 5;
const EXIT_COVERAGE_MISSED: u8 = 6;
/// The exit code when a run's process died or reached its time limit.
const EXIT_INTERNAL_ERROR: u8 = 8;
/// The highest value of `--seeds`.
const SEEDS_MAX: u64 = 10_000_000;

/// The headings of `--help`, each with the first variant of [`SimCommand`] that it covers.
pub const HEADINGS: [(&str, &str); 5] = [
    ("Run scenarios", "check"),
    ("Test your own program", "service"),
    ("Investigate a run", "replay"),
    ("Look up", "list"),
    ("Test gregor itself", "selftest"),
];

// Not a doc comment, which clap would show as the description of `gregor sim`.
#[derive(Subcommand)]
pub enum SimCommand {
    /// Show what each failure costs with your configuration, and which changes help; needs no scenario
    Check(Box<check::CheckArgs>),
    /// Write a first scenario and a CI job
    Init(init::InitArgs),
    /// Run scenarios, and compare what their clients experience with the expectations
    Run(run::SimRunArgs),
    /// Run random faults over the cluster and the clients of a scenario
    Sweep(sweep::SweepArgs),
    /// Search for the faults after which your service loses, duplicates or reorders records
    Service(Box<services::search::ServiceSearchArgs>),
    /// Repeat one run, and print its event log and its outcomes
    Replay(replay::ReplayArgs),
    /// Print the event log and the outcomes in a run directory, or its state at one time
    Show(show::ShowArgs),
    /// Minimize a failing scenario: use fewer faults, fewer clients and less time
    Shrink(shrink::ShrinkArgs),
    /// Save a run as a scenario file with its seed, so that CI repeats it
    Pin(pin::PinArgs),
    /// List the faults and the workloads that a scenario can have, or the built-in scenarios
    List(list::ListArgs),
    /// Print the JSON Schema of scenario files, for completion in an editor
    Schema,
    /// Search for violations of gregor's invariants, and check that they catch injected bugs
    Selftest(selftest::SelftestArgs),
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
    #[arg(long, value_parser = seed_number)]
    seed: u64,
    #[arg(long, value_parser = mutants_or_report)]
    mutant: Option<String>,
    #[arg(long)]
    all_checks: bool,
    #[arg(long)]
    canary: Option<String>,
    #[arg(long)]
    trace: bool,
    #[arg(long)]
    record: bool,
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// The virtual time in nanoseconds around which the run directory has the detail
    #[arg(long)]
    focus: Option<u64>,
    /// Keep the last lines of a service in this file while it runs
    #[arg(long)]
    output_file: Option<PathBuf>,
    /// Keep the progress of a service in this file while it runs
    #[arg(long)]
    status_file: Option<PathBuf>,
    #[arg(long)]
    report: PathBuf,
    #[arg(long)]
    watch_stdin: bool,
    #[command(flatten)]
    trust: trust::TrustArgs,
}

/// Parses a seed as a scenario file states it: in decimal, or in hexadecimal after `0x`. It must fit into an integer of
/// TOML, which is signed.
fn seed_number(text: &str) -> Result<u64, String> {
    let number = match text.strip_prefix("0x") {
        Some(digits) => i64::from_str_radix(digits, 16),
        None => text.parse(),
    };
    let seed = number.ok().and_then(|number| u64::try_from(number).ok());
    seed.ok_or_else(|| "write a number, such as 7 or 0x5b".into())
}

fn seed_count(text: &str) -> Result<u64, String> {
    let count = text.parse().ok().filter(|count| (1..=SEEDS_MAX).contains(count));
    count.ok_or_else(|| format!("write a number from 1 to {SEEDS_MAX}"))
}

fn mutants_or_report(text: &str) -> Result<String, String> {
    if text == mutants::auto::REPORT { Ok(text.to_owned()) } else { mutants::resolve(text) }
}

impl SimCommand {
    /// Runs the selected `gregor sim` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        if matches!(
            self,
            Self::Check(_) | Self::Run(_) | Self::Sweep(_) | Self::Shrink(_) | Self::Pin(_) | Self::Selftest(_)
        ) {
            interruption::watch()?;
        }
        self.dispatch().map_err(|error| match interruption::check() {
            Ok(()) => error,
            Err(interrupted) => CliError { message: interrupted.to_string(), code: interruption::EXIT_INTERRUPTED },
        })
    }

    fn dispatch(self) -> Result<ExitCode, CliError> {
        match self {
            Self::Check(check) => check.run(),
            Self::Init(init) => init.run(),
            Self::Run(run) => run.run(),
            Self::Sweep(sweep) => sweep.run(),
            Self::Service(service) => service.run(),
            Self::Replay(replay) => replay.run(),
            Self::Show(show) => show.run(),
            Self::Shrink(shrink) => shrink.run(),
            Self::Pin(pin) => pin.run(),
            Self::List(list) => list.run(),
            Self::Schema => {
                cli::terminal::write_exactly(&schema::json());
                Ok(ExitCode::SUCCESS)
            }
            Self::Selftest(selftest) => selftest.run(),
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
        self.trust.apply();
        let job = SimJob { source: self.source, seed: self.seed, mutant: self.mutant, all_checks: self.all_checks };
        let keep = self.trace.then_some(0..u64::MAX);
        let focus = self.focus.map(SimTime::from_nanos);
        let detail = if self.record { SimTime::START..SimTime::NEVER } else { Range::default() };
        let options = focus
            .map_or(RunOptions { record: self.record, detail, ..RunOptions::default() }, driver::recording_options);
        let options =
            RunOptions { keep, canary: self.canary, on_violation: Some(driver::announce_violation), ..options };
        let variant = driver::variant(&job).map_err(CliError::usage)?;
        let mut outcome = if variant.scenario.service().is_some() {
            let files =
                service_testing::LiveFiles { output: self.output_file.as_deref(), status: self.status_file.as_deref() };
            service_testing::jobs::run_here(&job, variant, self.out.as_deref(), self.record, files)
                .map_err(cli_error)?
        } else {
            driver::limit_cpu_time(&variant.scenario);
            let mut outcome = driver::run_in_process(&job, &variant.scenario, options);
            if self.out.is_some() && focus.is_none() {
                outcome = driver::run_in_process(
                    &job,
                    &variant.scenario,
                    driver::recording_options(failure::focus(&outcome)),
                );
            }
            // The second run of a check of determinism gives only its hash.
            if !self.record {
                check_command::execute_all(&variant.scenario, &mut outcome);
            }
            if let Some(path) = &self.out {
                folder::record(path, (&job, &variant), &outcome).map_err(cli_error)?;
            }
            outcome
        };
        outcome.cpu_seconds = driver::cpu_seconds();
        runtime::task::block_on_real(folder::write_exactly(&self.report, &serde_json::to_vec(&outcome)?))
            .map_err(cli_error)?;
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
