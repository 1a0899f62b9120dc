//! `gregor sim run`: plays scenarios as they are written.

use super::{
    batch_command::{BatchArgs, BatchSpec},
    batch_report::BatchCommand,
    cli_error, results, seed_count,
    trust::TrustArgs,
};
use batch::selection::{ScenarioSelection, SelectedScenario};
use cli::output::CliError;
use collections::SortedSet;
use sim::search::token::SimJob;
use std::process::ExitCode;

/// The arguments of `gregor sim run`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor sim run orders.toml\n  gregor sim run scenarios --junit junit.xml \
                        --summary \"$GITHUB_STEP_SUMMARY\"\n  gregor sim run incidents/isolated-leader\n\nThe results \
                        are:\n  ok            every assertion held, and every outcome is as expected\n  FAIL          \
                        an assertion or an expectation failed, or a step did not happen\n  INCONCLUSIVE  nothing \
                        failed, but Kafka could have done worse\n  BUG           gregor violated an invariant\n  \
                        ERROR         the run's process, or the command of an assertion, died or reached its time limit")]
pub struct SimRunArgs {
    /// Scenario files, directories of them, names from `gregor sim list --scenarios`, or groups of those such as
    /// incidents. In a directory, hidden files, run directories, target and node_modules are left out
    #[arg(value_name = "SCENARIO", required = true)]
    names: Vec<String>,
    /// Run each scenario with seeds 1 to COUNT instead of its own seeds
    #[arg(long, value_name = "COUNT", value_parser = seed_count)]
    seeds: Option<u64>,
    /// Run each scenario with a service this many times, and print how often it fails
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    repeat: Option<u16>,
    /// Do not run a scenario again: to find the changes of configuration that help after a failure, or to show what a
    /// leader's crash without acks=all can lose
    #[arg(long)]
    no_advice: bool,
    /// Number of parallel processes (default: the number of CPU cores). Runs with a service always take turns
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
    /// Print all outcomes, and list the keys of properties files that have no effect on a run
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    batch: BatchArgs,
    #[command(flatten)]
    trust: TrustArgs,
}

impl SimRunArgs {
    /// Runs the selected scenarios, and returns the exit code.
    pub fn run(self) -> Result<ExitCode, CliError> {
        self.trust.apply();
        let selection = ScenarioSelection::load(&self.names, false).map_err(cli_error)?;
        eprint!("{}", results::notes(&selection.notes(self.verbose)));

        let jobs = ScenarioJobs::new(&selection.scenarios, self.seeds, self.repeat.unwrap_or(1));
        if self.repeat.is_some() && jobs.with_services.is_empty() {
            return Err(CliError::usage("without a service, a seed always gives the same run: write --seeds"));
        }

        let spec = BatchSpec {
            total: Some(jobs.count()),
            is_verbose: self.verbose,
            gives_advice: !self.no_advice,
            ..BatchSpec::new(BatchCommand::Run, &selection.scenarios, self.jobs)
        };
        self.batch.run_jobs(&spec, jobs.simulated.into_iter(), jobs.with_services).map(ExitCode::from)
    }
}

/// The runs of scenarios with their own timelines.
#[derive(Default)]
pub struct ScenarioJobs {
    /// Those without a service.
    pub simulated: Vec<SimJob>,
    /// Those with one, which must not overlap.
    pub with_services: Vec<SimJob>,
}

impl ScenarioJobs {
    /// Returns a job for each scenario and each of its own seeds, or of the seeds from 1 to `seed_count`. Each job with
    /// a service is there `repetitions` times.
    pub fn new(scenarios: &[SelectedScenario], seed_count: Option<u64>, repetitions: u16) -> Self {
        let mut jobs = Self::default();
        for selected in scenarios {
            let seeds: SortedSet<u64> = match seed_count {
                Some(count) => (1..=count).collect(),
                None => selected.scenario.seeds_or_default().into_iter().collect(),
            };
            for seed in seeds {
                let job = SimJob::new(selected.source.clone(), seed);
                match selected.scenario.service() {
                    Some(_) => jobs.with_services.extend(vec![job; usize::from(repetitions)]),
                    None => jobs.simulated.push(job),
                }
            }
        }
        jobs
    }

    /// Returns the number of runs.
    pub fn count(&self) -> usize {
        self.simulated.len() + self.with_services.len()
    }
}
