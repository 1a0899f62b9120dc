//! `gregor sim sweep`: runs random faults over the cluster and the clients of a scenario.

use super::{
    batch_command::{BatchArgs, BatchSpec},
    batch_report::BatchCommand,
    cli_error, results, seed_count, seed_number,
    trust::TrustArgs,
};
use batch::selection::{ScenarioSelection, SelectedScenario};
use cli::output::CliError;
use collections::SortedSet;
use runtime::time;
use sim::{
    scenario::{Expect, TimeSpan},
    search::token::{ScenarioSource, SimJob},
};
use std::process::ExitCode;

/// The number of seeds for each variant if neither `--seeds` nor `--for` is given.
const DEFAULT_SEEDS: u64 = 20;

/// The arguments of `gregor sim sweep`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor sim sweep orders.toml\n  gregor sim sweep orders.toml --for 10m --junit \
                        junit.xml")]
pub struct SweepArgs {
    /// Scenarios whose cluster, workloads and expectations to keep, with random faults instead of their timelines
    #[arg(value_name = "SCENARIO", required = true)]
    names: Vec<String>,
    /// Number of seeds to run (default: 20, or unlimited with --for)
    #[arg(long, value_name = "COUNT", value_parser = seed_count)]
    seeds: Option<u64>,
    /// Time limit (default: none). Exit with code 7 if it expires before all --seeds have run
    #[arg(long = "for", value_name = "DURATION", value_parser = TimeSpan::parse)]
    time_limit: Option<TimeSpan>,
    /// First seed
    #[arg(long, value_name = "SEED", default_value = "1", value_parser = seed_number)]
    first_seed: u64,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
    /// List the keys of properties files that have no effect on a run, and why
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    batch: BatchArgs,
    #[command(flatten)]
    trust: TrustArgs,
}

impl SweepArgs {
    /// Runs the sweep, and returns its exit code.
    pub fn run(self) -> Result<ExitCode, CliError> {
        self.trust.apply();
        let selection = self.load_scenarios()?;
        let sources: Vec<String> = selection.scenarios.iter().map(|selected| selected.source.clone()).collect();
        let count = self.seeds.or(self.time_limit.is_none().then_some(DEFAULT_SEEDS));
        let spec = BatchSpec {
            total: count.map(|count| count as usize * sources.len()),
            deadline: self.time_limit.map(|limit| time::now() + limit.0),
            ..BatchSpec::new(BatchCommand::Sweep, &selection.scenarios, self.jobs)
        };

        let end = count.map_or(u64::MAX, |count| self.first_seed + count);
        let jobs = (self.first_seed..end)
            .flat_map(move |seed| sources.clone().into_iter().map(move |source| SimJob::new(source, seed)));
        self.batch.run_jobs(&spec, jobs, Vec::new()).map(ExitCode::from)
    }

    fn load_scenarios(&self) -> Result<ScenarioSelection, CliError> {
        let selection = ScenarioSelection::load(&self.names, true).map_err(cli_error)?;
        if let Some(selected) = selection.scenarios.iter().find(|selected| selected.scenario.service().is_some()) {
            let file = results::quoted(ScenarioSource::parse(&selected.source).name);
            return Err(CliError::usage(format!("{file} has a service: write `gregor sim service {file}`")));
        }

        let mut notes = selection.notes(self.verbose);
        notes.push(
            "a sweep does not use the scenario's own timeline or seeds: each seed gives other random faults".into(),
        );
        if selection.scenarios.iter().flat_map(|selected| &selected.scenario.timeline).any(|it| it.changes_system()) {
            notes.push("it keeps only the steps that change the clients, the topics or the nodes' properties".into());
        }
        for SelectedScenario { name, scenario, .. } in &selection.scenarios {
            let dropped = Vec::from_iter(scenario.assertions.iter().filter(|it| !it.fits_any_timeline()));
            if !dropped.is_empty() && dropped.len() == scenario.assertions.len() && scenario.expect == Expect::default()
            {
                return Err(CliError::usage(format!(
                    "{name}: a sweep would check nothing of yours, because each assertion depends on the timeline: add \
                     one with only 'always', 'never' or 'command', or write [expect]"
                )));
            }
            notes.extend(
                dropped.iter().map(|it| format!("{name}: not checked, because it depends on the timeline: {it}")),
            );
        }
        let mut seen = SortedSet::new();
        notes.retain(|note| seen.insert(note.clone()));
        eprint!("{}", results::notes(&notes));
        Ok(selection)
    }
}
