//! `gregor sim run` and `gregor sim sweep`: select the runs of a batch.

use super::{
    batch::{BatchArgs, BatchSpec},
    cli_error, hexadecimal, parallel, results, runner, seed_number,
    services::{self, arguments::ServiceArgs},
};
use cli::output::CliError;
use collections::SortedSet;
use runtime::time;
use service_testing::sweep::SearchLimits;
use sim::{
    batch::{
        pins::{self, PinSeeds},
        selection::{ScenarioSelection, SelectedScenario},
    },
    run::RunOutcome,
    scenario::{Scenario, TimeSpan},
    search::{
        repin,
        token::{SWARM, SimJob},
    },
};
use std::process::ExitCode;

/// The number of seeds in a sweep of generated scenarios if neither `--seeds` nor `--for` is given.
const DEFAULT_SEEDS: u64 = 100;
/// The same for each variant of a given scenario, whose runs are longer.
const DEFAULT_SEEDS_PER_VARIANT: u64 = 20;
/// The highest value of `--seeds`.
const SEEDS_MAX: u64 = 10_000_000;

/// The arguments of `gregor sim run`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor sim run orders.toml\n  gregor sim run scenarios --junit junit.xml \
                        --summary \"$GITHUB_STEP_SUMMARY\"\n  gregor sim run isr --seeds 20 --twice\n\nA row ends \
                        with:\n  ok     every outcome is as expected\n  FAIL   an expectation was missed, or a step \
                        did not happen\n  BUG    gregor violated an invariant\n  ERROR  the run's process died or \
                        reached its time limit")]
pub struct SimRunArgs {
    /// Scenario files, directories of them, built-in scenarios, or groups of those such as isr (default: all built-in
    /// scenarios). In a directory, hidden files, run directories, target and node_modules are left out
    #[arg(value_name = "SCENARIO")]
    names: Vec<String>,
    /// Run each scenario with seeds 1 to SEEDS instead of its own seeds
    #[arg(long, value_parser = seed_count)]
    seeds: Option<u64>,
    /// Run each scenario with a service this many times, and print how often it fails
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    repeat: Option<u16>,
    /// Do not run a failed scenario again to find the changes of configuration that help
    #[arg(long)]
    no_advice: bool,
    /// Only check that each scenario still catches its pinned mutants
    #[arg(long, conflicts_with_all = ["junit", "summary", "output", "twice", "hashes"])]
    pins_only: bool,
    #[command(flatten)]
    batch: BatchArgs,
}

/// The arguments of `gregor sim sweep`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  gregor sim sweep --input-topic orders --output-topic invoices -- python \
                        billing.py\n  gregor sim sweep --input-topic orders --output-topic invoices --delivers \
                        exactly-once --instances 2 -- java -jar billing.jar\n  gregor sim sweep orders.toml\n  gregor \
                        sim sweep orders.toml --for 10m --junit junit.xml\n  gregor sim sweep --seeds 500 --twice\n  gregor sim sweep --seeds 8000 \
                        --shard 3/8")]
pub struct SweepArgs {
    /// Scenarios whose cluster, workloads and expectations to keep, with random faults instead of their timelines
    /// (default: each seed also generates the cluster and the workloads)
    #[arg(value_name = "SCENARIO")]
    names: Vec<String>,
    /// Number of seeds to run (default: 20 with a scenario, 100 without, or unlimited with --for)
    #[arg(long, value_parser = seed_count)]
    seeds: Option<u64>,
    /// Time limit (default: none). Exit with code 7 if it expires before all --seeds have run, or before a service has
    /// had each kind of fault
    #[arg(long = "for", value_name = "TIME", value_parser = TimeSpan::parse)]
    time_limit: Option<TimeSpan>,
    /// First seed. Without a scenario it is hexadecimal, as in a replay token
    #[arg(long, default_value = "1")]
    from: String,
    /// Run only shard K of N of the seeds, such as 3/8
    #[arg(long, value_name = "K/N", value_parser = Shard::parse)]
    shard: Option<Shard>,
    /// Enable this mutant (an injected bug), or several with commas between them
    #[arg(long, value_parser = sim::mutants::resolve)]
    mutant: Option<String>,
    /// Like --twice, for only one run in N
    #[arg(long, value_name = "N", conflicts_with_all = ["twice", "command"], value_parser = seed_count)]
    twice_every: Option<u64>,
    #[command(flatten)]
    batch: BatchArgs,
    #[command(flatten)]
    service: ServiceArgs,
}

fn seed_count(text: &str) -> Result<u64, String> {
    let count = text.parse().ok().filter(|count| (1..=SEEDS_MAX).contains(count));
    count.ok_or_else(|| format!("write a number from 1 to {SEEDS_MAX}"))
}

/// One of several disjoint subsets of a sweep's seeds, counted from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shard {
    number: u64,
    total: u64,
}

impl Shard {
    fn parse(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/').and_then(|(number, total)| Some((number.parse().ok()?, total.parse().ok()?)));
        match parts {
            Some((number, total)) if (1..=total).contains(&number) => Ok(Self { number, total }),
            _ => Err(format!("invalid shard '{text}': expected K/N with K from 1 to N, such as 3/8")),
        }
    }

    fn contains(self, index: u64) -> bool {
        index % self.total == self.number - 1
    }
}

impl SimRunArgs {
    /// Checks that the selected scenarios catch their pinned mutants, and runs them.
    pub fn run(self) -> Result<ExitCode, CliError> {
        self.batch.map_for_bisect(self.run_scenarios())
    }

    fn seeds_of(&self, selected: &SelectedScenario) -> SortedSet<u64> {
        let own = || selected.scenario.seeds_or_default().into_iter().collect();
        self.seeds.map_or_else(own, |count| (1..=count).collect())
    }

    fn run_scenarios(&self) -> Result<u8, CliError> {
        let selection = ScenarioSelection::load(&self.names, false).map_err(cli_error)?;
        let scenarios = &selection.scenarios[..];
        if self.pins_only && scenarios.iter().all(|selected| selected.scenario.pins.is_empty()) {
            return Err(CliError::usage("none of these scenarios pins a mutant: remove --pins-only"));
        }
        eprint!("{}", results::notes(&selection.notes(self.batch.verbose)));
        let mut jobs = Vec::new();
        let mut with_services = Vec::new();
        for selected in scenarios {
            let job = |seed| SimJob { source: selected.source.clone(), seed, mutant: None };
            let own = self.seeds_of(selected).into_iter().map(job);
            match selected.scenario.service() {
                Some(_) => with_services.extend(own.flat_map(|job| vec![job; self.repeat.unwrap_or(1).into()])),
                None => jobs.extend(own),
            }
        }
        if self.repeat.is_some() && with_services.is_empty() {
            return Err(CliError::usage("without a service, a seed always gives the same run: write --seeds"));
        }
        let total = Some(jobs.len() + with_services.len());
        let problems = self.check_pins(scenarios)?;
        if self.pins_only {
            for problem in &problems {
                self.batch.print_status(problem);
            }
            return Ok(u8::from(!problems.is_empty()));
        }
        let spec = BatchSpec {
            command: "run",
            scenarios,
            total,
            deadline: None,
            twice_every: self.batch.twice.then_some(1),
            checks_coverage: false,
            gives_advice: !self.no_advice,
            problems,
        };
        self.batch.run_jobs(&spec, jobs.into_iter(), with_services)
    }

    /// Prints the failure that catches each pinned mutant, and describes each pin that is stale.
    fn check_pins(&self, scenarios: &[SelectedScenario]) -> Result<Vec<String>, CliError> {
        let mut all = PinSeeds::new();
        for selected in scenarios {
            for pin in &selected.scenario.pins {
                all.insert((selected.source.clone(), pin.clone()), self.seeds_of(selected));
            }
        }
        let print = |pin: &str, SimJob { source, seed, .. }: &SimJob, outcome: &RunOutcome| {
            let result = match (repin::catching_failure(outcome), &outcome.failure) {
                (Some(failure), _) => format!("caught by {} with seed {seed}", failure.name),
                (None, Some(failure)) => format!("seed {seed} does not count: {}", failure.what),
                (None, None) => return,
            };
            self.batch.print_status(&format!("mutant {pin} pinned by {source}: {result}"));
        };
        let uncaught =
            pins::find_stale(all, parallel(self.batch.jobs), &|plan| runner::execute("checking pins", plan), &print)?;
        let stale = |(source, pin)| format!("STALE {source}: none of its seeds catches {pin}; run `gregor sim repin`");
        Ok(uncaught.into_iter().map(stale).collect())
    }
}

impl SweepArgs {
    /// Runs the sweep, and returns its exit code.
    pub fn run(self) -> Result<ExitCode, CliError> {
        self.batch.map_for_bisect(self.search())
    }

    fn search(&self) -> Result<u8, CliError> {
        if !self.service.command.is_empty() {
            return self.search_service(&self.service.name(), self.service.scenario()?);
        }
        if self.service.has_topic() {
            return Err(CliError::usage(format!(
                "the service's command needs '--': write -- {}",
                self.names.join(" ")
            )));
        }
        let is_generated = self.names.is_empty();
        let selection = if is_generated { ScenarioSelection::default() } else { self.load_scenarios()? };
        if let Some(selected) = selection.scenarios.iter().find(|selected| selected.scenario.service().is_some()) {
            if selection.scenarios.len() > 1
                || self.mutant.is_some()
                || self.shard.is_some()
                || self.twice_every.is_some()
            {
                return Err(CliError::usage(
                    "a service is searched alone: name one file, without [matrix], --mutant, --shard or --twice-every",
                ));
            }
            return self.search_service(&selected.name, selected.scenario.clone());
        }
        if self.service.has_search_option() {
            return Err(CliError::usage(
                "--aborted-input, --outage, --keep-going and --keep-runs need a service: write -- COMMAND",
            ));
        }
        let scenarios = &selection.scenarios[..];
        let sources: Vec<String> = if is_generated {
            vec![SWARM.into()]
        } else {
            scenarios.iter().map(|selected| selected.source.clone()).collect()
        };
        let default = if is_generated { DEFAULT_SEEDS } else { DEFAULT_SEEDS_PER_VARIANT };
        let count = self.seeds.or(self.time_limit.is_none().then_some(default));
        let from = if is_generated { hexadecimal(&self.from) } else { seed_number(&self.from) };
        let from = from.map_err(|message| CliError::usage(format!("invalid --from '{}': {message}", self.from)))?;
        let mutant = self.mutant.clone();
        let shard = self.shard;
        let end = count.unwrap_or(u64::MAX - from);
        let indexes = (0..end).filter(move |index| shard.is_none_or(|shard| shard.contains(*index)));
        let total = count.map(|_| indexes.clone().count() * sources.len());
        if total == Some(0) {
            return Err(CliError::usage(format!("this shard has none of the {end} seeds: raise --seeds")));
        }
        let deadline = self.time_limit.map(|limit| time::now() + limit.0);
        let checks_coverage = is_generated && mutant.is_none();
        let spec = BatchSpec {
            command: "sweep",
            scenarios,
            total,
            deadline,
            twice_every: self.twice_every.map(|every| every as usize).or(self.batch.twice.then_some(1)),
            checks_coverage,
            gives_advice: false,
            problems: Vec::new(),
        };
        let jobs = indexes.flat_map(move |index| {
            let job = |source: &String| SimJob { source: source.clone(), seed: from + index, mutant: mutant.clone() };
            sources.iter().map(job).collect::<Vec<_>>()
        });
        self.batch.run_jobs(&spec, jobs, Vec::new())
    }

    fn search_service(&self, name: &str, scenario: Scenario) -> Result<u8, CliError> {
        let from = seed_number(&self.from).map_err(|message| CliError::usage(format!("invalid --from: {message}")))?;
        let limits = SearchLimits { from, seeds: self.seeds, time: self.time_limit.map(|limit| limit.0) };
        services::sweep::run((name, scenario), (&self.service, &self.batch), &limits)
    }

    fn load_scenarios(&self) -> Result<ScenarioSelection, CliError> {
        let selection = ScenarioSelection::load(&self.names, true).map_err(cli_error)?;
        let note = "a sweep does not use the scenario's own timeline or seeds: each seed gives other random faults";
        let is_searched = |one: &SelectedScenario| one.scenario.service().is_some() && one.scenario.timeline.is_empty();
        let mut notes = selection.notes(self.batch.verbose);
        if !selection.scenarios.iter().all(is_searched) {
            notes.push(note.into());
        }
        eprint!("{}", results::notes(&notes));
        Ok(selection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_cover_every_seed_exactly_once() {
        let shards: Vec<Shard> = (1..=8).map(|number| Shard { number, total: 8 }).collect();
        assert!((0..1000).all(|index| shards.iter().filter(|shard| shard.contains(index)).count() == 1));
        assert_eq!(Shard::parse("3/8"), Ok(Shard { number: 3, total: 8 }));
        for invalid in ["0/8", "9/8", "3", "a/b", "1/0"] {
            assert!(Shard::parse(invalid).is_err(), "{invalid}");
        }
    }
}
