//! `gregor sim selftest scenarios`: runs the built-in scenarios, with the checks that concern gregor itself.

use super::load_scenarios;
use crate::commands::{
    batch_command::{BatchArgs, BatchSpec},
    batch_report::BatchCommand,
    results,
    run::ScenarioJobs,
    seed_count,
};
use cli::output::CliError;
use sim::{mutants, search::token::SimJob};
use std::process::ExitCode;

/// The exit code with which `git bisect run` skips a commit.
const EXIT_BISECT_SKIP: u8 = 125;

/// The arguments of `gregor sim selftest scenarios`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  make scenarios\n  gregor sim selftest scenarios isr --seeds 20 --twice\n  gregor \
                        sim selftest scenarios found.toml --bisect"
)]
pub struct ScenariosArgs {
    /// Built-in scenarios, groups of them such as isr, files or directories (default: all built-in scenarios)
    #[arg(value_name = "SCENARIO")]
    names: Vec<String>,
    /// Run each scenario with seeds 1 to COUNT instead of its own seeds
    #[arg(long, value_name = "COUNT", value_parser = seed_count)]
    seeds: Option<u64>,
    /// Enable this mutant (an injected bug), or several with commas between them
    #[arg(long, value_parser = mutants::resolve)]
    mutant: Option<String>,
    /// Check determinism: execute each run twice in different process environments, and compare the trace hashes. With a
    /// service, the second execution is a replay
    #[arg(long)]
    twice: bool,
    /// Print the trace hash of every run
    #[arg(long)]
    hashes: bool,
    /// Exit with code 125 for any result other than pass (0) or fail (1), for use with `git bisect run`
    #[arg(long)]
    bisect: bool,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
    /// List the keys of properties files that have no effect on a run, and why
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    batch: BatchArgs,
}

impl ScenariosArgs {
    /// Runs the selected scenarios, and returns the exit code.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let result = self.run_scenarios();
        let code = if self.bisect { bisect_code(result) } else { result? };
        Ok(ExitCode::from(code))
    }

    fn run_scenarios(&self) -> Result<u8, CliError> {
        let selection = load_scenarios(&self.names)?;
        eprint!("{}", results::notes(&selection.notes(self.verbose)));

        let jobs = ScenarioJobs::new(&selection.scenarios, self.seeds, 1);
        if self.mutant.is_some() && !jobs.with_services.is_empty() {
            return Err(CliError::usage("a scenario with a service runs without mutants: remove --mutant"));
        }

        let spec = BatchSpec {
            total: Some(jobs.count()),
            twice_every: self.twice.then_some(1),
            prints_hashes: self.hashes,
            ..BatchSpec::new(BatchCommand::SelftestScenarios, &selection.scenarios, self.jobs)
        };
        let mutant = self.mutant.clone();
        let simulated =
            jobs.simulated.into_iter().map(move |job| SimJob::of_self_test(job.source, job.seed, mutant.clone()));
        self.batch.run_jobs(&spec, simulated, jobs.with_services)
    }
}

/// Maps every result other than pass or fail to the exit code that skips the commit.
fn bisect_code(result: Result<u8, CliError>) -> u8 {
    match result {
        Ok(code @ (0 | 1)) => code,
        Ok(_) => EXIT_BISECT_SKIP,
        Err(failure) => {
            eprint!("{failure}\n");
            EXIT_BISECT_SKIP
        }
    }
}
