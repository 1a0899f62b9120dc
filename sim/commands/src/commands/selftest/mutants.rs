//! `gregor sim selftest mutants`: tests the simulator with its mutants and canaries. Missing one fails the command.

use crate::{
    commands::{EXIT_COVERAGE_MISSED, cli_error, parallel, runner},
    progress::Progress,
};
use batch::selftest::{self, MutantTest, MutantVerdict};
use cli::output::{self, CliError, OutputFormat};
use runtime::{
    simulation::canaries::{self, Canary},
    task::block_on_real,
};
use sim::{
    mutants::{self, Mutant},
    search::token::{ReplayToken, SWARM, SimJob},
};
use std::process::ExitCode;

/// The argument that selects all canaries.
const CANARIES: &str = "canaries";

/// The arguments of `gregor sim selftest mutants`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  make mutants\n  gregor sim selftest mutants canaries\n  gregor sim selftest \
                        mutants ack-after-stepdown --seeds 200")]
pub struct MutantsArgs {
    /// Names of mutants or canaries, or `canaries` for all canaries (default: all mutants and canaries)
    names: Vec<String>,
    /// Run exactly this many seeds for each mutant, and report how many of them catch it
    #[arg(long, value_name = "COUNT")]
    seeds: Option<u64>,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl MutantsArgs {
    /// Tests the selected mutants and canaries. Exits with code 6 if any result is not the expected one.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let parallel = parallel(self.jobs);
        let Selection { mutants, canaries } = selection(&self.names)?;
        let mut missed = 0;
        let mut rows = Vec::new();
        for mutant in &mutants {
            let execute = |plan| runner::execute(mutant.name, plan);
            let test = selftest::test_mutant(mutant, self.seeds, parallel, &execute).map_err(cli_error)?;
            let row = self.mutant_row(mutant, &test);
            eprintln!("{}", row[..5].join("  "));
            missed += usize::from(!matches!(test.verdict, MutantVerdict::Caught(..)));
            rows.push(row);
        }
        if !mutants.is_empty() {
            let headings = ["MUTANT", "RESULT", "CAUGHT BY", "SEEDS", "RATE", "DIVERGED", "REPLAY"];
            output::print_rows(self.output, &headings, &rows)?;
        }
        rows.clear();
        for canary in &canaries {
            let progress = Progress::start(canary.name);
            let leak = block_on_real(selftest::test_canary(canary)).map_err(cli_error)?;
            drop(progress);
            missed += usize::from(leak.is_some() == canary.contained);
            let expected = if canary.contained { "contained" } else { "found" };
            let result = leak.map_or("equal".into(), |leak| format!("found: {leak}"));
            let row = vec![canary.name.into(), expected.into(), result, canary.about.into()];
            eprintln!("{}", row.join("  "));
            rows.push(row);
        }
        if !canaries.is_empty() {
            output::print_rows(self.output, &["CANARY", "EXPECTED", "RESULT", "DESCRIPTION"], &rows)?;
        }
        Ok(ExitCode::from(if missed > 0 { EXIT_COVERAGE_MISSED } else { 0 }))
    }

    fn mutant_row(&self, mutant: &Mutant, test: &MutantTest) -> Vec<String> {
        let (result, failure, job) = match &test.verdict {
            MutantVerdict::Caught(job, failure) if mutant.expected.contains(&failure.as_str()) => {
                ("caught", failure.as_str(), Some(job))
            }
            MutantVerdict::Caught(job, failure) => ("caught by another invariant", failure.as_str(), Some(job)),
            MutantVerdict::FailsWithoutMutant(job, failure) => {
                ("fails without the mutant", failure.as_str(), Some(job))
            }
            MutantVerdict::ProcessDied(job) => ("process died", "", Some(job)),
            MutantVerdict::Survived if test.diverged > 0 => ("reached, not caught", "", None),
            MutantVerdict::Survived => ("never reached", "", None),
        };
        let origin = |job: &SimJob| if job.source == SWARM { job.seed.to_string() } else { job.source.clone() };
        let seeds = job.map_or_else(|| format!("> {}", test.seeds), origin);
        let rate = self.seeds.map_or(String::new(), |total| format!("{} of {total}", test.catching_seeds));
        let replay = job.map_or(String::new(), |job| ReplayToken::of(job).to_string());
        vec![mutant.name.into(), result.into(), failure.into(), seeds, rate, test.diverged.to_string(), replay]
    }
}

/// The mutants and canaries that the arguments select.
#[derive(Default)]
struct Selection {
    mutants: Vec<&'static Mutant>,
    canaries: Vec<&'static Canary>,
}

fn selection(names: &[String]) -> Result<Selection, CliError> {
    if names.is_empty() {
        let mutants = mutants::all().collect();
        let canaries = canaries::ALL.iter().collect();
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
            let message = format!("unknown mutant or canary '{name}': see `gregor sim selftest list`");
            return Err(CliError::usage(message));
        }
    }
    Ok(selection)
}
