//! `gregor sim check`: runs the standard failures and the known incidents with a user's properties files, and shows
//! what each costs, and which changes help.

mod report;

use super::{advice, cli_error, output_file::OutputFile, results, runner::RunCounter};
use cli::output::{self, CliError, OutputFormat};
use report::{BestChange, CheckReport, FailureSection, LiveTable};
use runtime::task::block_on_real;
use sim::{
    batch::{
        check::{self, CheckedFailure},
        folder, saving,
    },
    loading,
    scenario::{
        Defaults, IgnoredProperties, Scenario, ScenarioError,
        advice::{Trial, most_helpful},
        standard::{self, ClusterShape, ConfigPaths, RACKS_MAX, StandardFailure, StatedShape},
    },
    search::driver::{self, JobProgress},
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

/// How many of the changes that help are then run with every standard failure, to find their whole price.
const BEST_CHANGES_MAX: usize = 3;

const HELP: &str = "\
Failures (each lasts longer than the timeouts that could end its outage):
  broker-crash          A leader's process is killed
  power-loss            A leader loses power, and the data that it has not synced
  lost-disk             A leader fails, and returns with an empty disk
  isolated-leader       A leader is cut off from the other nodes, but not from the clients
  long-pause            A leader is paused, as by a long garbage collection
  zone-outage           The zone with the most brokers and controllers loses power
  rolling-restart       Each node in turn is shut down cleanly and restarted
  crash-during-restart  A leader is killed while one of its followers restarts
  lag-then-crash        Followers lag until the ISR is as small as writes allow; then its replicas are killed
  lag-then-lost-disk    All followers lag; then the leader loses its disk
  quorum-loss           A majority of the controllers is killed
  blackout              All nodes lose power

A known incident also runs if your files have its setting, and gets a row if it does harm.

Each failure that has a cost then runs again, with the same seed, for each change of configuration that may help. Only
the changes that did help, also with a second seed, are printed, each with the outcomes that got worse.

The exit code is 0 whatever the failures cost. To fail a CI job on a cost, use --save and `gregor sim run`.

Examples:
  gregor sim check --config server.properties
  gregor sim check --config server.properties --producer-config producer.properties --brokers 6 --racks 3
  gregor sim check --config server.properties --save scenarios && gregor sim run scenarios";

/// The arguments of `gregor sim check`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct CheckArgs {
    /// A broker's server.properties, which all nodes then use
    #[arg(long, short, value_name = "FILE")]
    config: Option<String>,
    /// Properties of the producer (default: those of Kafka's Java producer)
    #[arg(long, value_name = "FILE")]
    producer_config: Option<String>,
    /// Properties of the group's consumer (default: those of Kafka's Java consumer)
    #[arg(long, value_name = "FILE")]
    consumer_config: Option<String>,
    /// Number of brokers (default: the file's voters if they are also brokers, otherwise 3)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=99))]
    brokers: Option<i32>,
    /// Number of controllers (default: the file's voters, otherwise 3)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=9))]
    controllers: Option<i32>,
    /// Number of racks or zones (default: 3 if the file sets broker.rack, otherwise none)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..=i64::from(RACKS_MAX)))]
    racks: Option<i32>,
    /// Replication factor of the topic (default: the file's default.replication.factor, otherwise up to 3)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=99))]
    replicas: Option<i32>,
    /// Number of partitions of the topic (default: one for each broker, from 3 to 12)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=1000))]
    partitions: Option<i32>,
    /// Whose timeouts and elections apply where the file sets nothing
    #[arg(long, value_enum, default_value = "kafka")]
    defaults: Product,
    /// Run each failure with this many seeds, and show the worst outcomes
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    seeds: u64,
    /// Only show what the failures cost, and do not try changes
    #[arg(long)]
    no_advice: bool,
    /// Write each standard failure to this directory, as a scenario that expects outcomes no worse than today's
    #[arg(long, value_name = "DIR")]
    save: Option<PathBuf>,
    /// With --save, replace the scenarios that exist
    #[arg(long, requires = "save")]
    force: bool,
    /// Append the results as Markdown to this file, such as $GITHUB_STEP_SUMMARY
    #[arg(long, value_name = "FILE")]
    summary: Option<PathBuf>,
    /// Number of runs at a time (default: the number of CPU cores)
    #[arg(long, short, value_name = "N")]
    jobs: Option<usize>,
    /// List the keys of properties files that have no effect on a run, and why
    #[arg(long, short)]
    verbose: bool,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table")]
    output: OutputFormat,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Product {
    Gregor,
    Kafka,
}

impl CheckArgs {
    /// Runs the failures that apply to the cluster and then the changes that may help, and prints each result when it
    /// is ready.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let (base, ignored) = self.load()?;
        let summary = self.summary.as_deref().map(OutputFile::append).transpose()?;
        let failures = check::failures(&base);
        self.check_can_save(&failures)?;
        eprint!("{}", results::notes(&ignored.notes(self.verbose)));
        let mut assumptions = standard::assumptions(&base).to_vec();
        if self.seeds > 1 {
            assumptions.push(("seeds", format!("each value is the worst of {} runs", self.seeds)));
        }
        for (label, text) in &assumptions {
            self.print(&format!("{label:<8} {text}\n"));
        }
        let seeds: Vec<u64> = (1..=self.seeds).collect();
        let rows = self.execute(failures, &seeds)?;
        for line in report::footnotes(&rows).iter() {
            self.print(&results::wrap(line, ""));
        }
        for row in &rows {
            row.keep_failed_scenario().map_err(cli_error)?;
        }
        let saved = self.save.as_deref().map(|folder| self.save(folder, &rows, &seeds)).transpose()?;
        let trials = self.try_changes(&rows)?;
        let changes = Vec::from_iter(most_helpful(&trials).into_iter().take(BEST_CHANGES_MAX));
        let cross_checks = check::cross_checks(&rows, &trials, &changes);
        let further = advice::try_changes(&cross_checks, super::parallel(self.jobs))?;
        let best = Vec::from_iter(changes.iter().map(|it| BestChange::of(it, &rows, [&trials, &further])));
        self.print(&report::best_text(&best));
        if let Some(sentence) = &saved {
            self.print(&format!("\n{sentence}\n"));
        }
        let report = CheckReport { assumptions: &assumptions, rows: &rows, trials: &trials, best };
        if self.output == OutputFormat::Json {
            output::print_json(&report.document(&ignored.notes(true)))?;
        }
        if let Some(summary) = summary {
            summary.write(&report.markdown())?;
        }
        let mut runs = rows.iter().flat_map(|row| &row.runs);
        Ok(ExitCode::from(match runs.any(|(_, outcome)| driver::process_failure(outcome).is_some()) {
            true => super::EXIT_INTERNAL_ERROR,
            false => u8::from(rows.iter().any(|row| row.failed_run().is_some())),
        }))
    }

    /// Prints text, unless the output is JSON.
    fn print(&self, text: &str) {
        if self.output == OutputFormat::Table {
            print!("{text}");
        }
    }

    fn execute(&self, failures: Vec<StandardFailure>, seeds: &[u64]) -> Result<Vec<CheckedFailure>, CliError> {
        let total = failures.iter().filter(|failure| failure.scenario.is_ok()).count() * seeds.len();
        let table = LiveTable::new(&failures);
        let counter = RunCounter::start("check", Some(total), None);
        self.print(&format!("\n{}", table.heading()));
        // A missed expectation is the very result that the user is after.
        let show = |progress: &JobProgress| counter.update(&JobProgress { failed: 0, ..*progress }, None);
        let print = |row: &CheckedFailure| counter.line.suspend(|| self.print(&table.row(row).unwrap_or_default()));
        block_on_real(check::run(failures, seeds, super::parallel(self.jobs), &show, &print)).map_err(cli_error)
    }

    /// Tries the changes that may help in each failure, and prints its explanation with those that did.
    fn try_changes(&self, rows: &[CheckedFailure]) -> Result<Vec<Vec<Trial>>, CliError> {
        let mut cases = Vec::from_iter(rows.iter().map(CheckedFailure::advice_case));
        if self.no_advice {
            for case in &mut cases {
                case.changes.clear();
            }
        }
        let trials = advice::try_changes(&cases, super::parallel(self.jobs))?;
        let sections = trials.iter().enumerate().filter_map(|(index, trials)| FailureSection::of(rows, index, trials));
        for section in sections {
            self.print(&section.text());
        }
        Ok(trials)
    }

    fn check_can_save(&self, failures: &[StandardFailure]) -> Result<(), CliError> {
        let Some(folder) = &self.save else { return Ok(()) };
        if folder.is_file() {
            return Err(CliError::usage(format!("{} is a file: give --save a directory", folder.display())));
        }
        let mut paths = failures
            .iter()
            .filter(|one| one.scenario.is_ok() && one.incident.is_none())
            .map(|one| saved_path(folder, one));
        match paths.find(|path| path.exists() && !self.force) {
            Some(path) => Err(CliError::usage(format!(
                "{} exists: give --save another directory, or add --force to replace it",
                path.display()
            ))),
            None => Ok(()),
        }
    }

    /// Writes the scenario of each standard failure that has outcomes. Returns a sentence that says so.
    fn save(&self, folder: &Path, rows: &[CheckedFailure], seeds: &[u64]) -> Result<String, CliError> {
        let mut count = 0;
        for row in rows.iter().filter(|row| row.is_complete() && row.failure.incident.is_none()) {
            let Ok(scenario) = &row.failure.scenario else { continue };
            let path = saved_path(folder, &row.failure);
            let (named, _) = saving::naming_files(scenario.clone(), Path::new(""), &path);
            let text = standard::saved_text(named, seeds, &row.worst());
            block_on_real(folder::write(&path, text.as_bytes())).map_err(cli_error)?;
            count += 1;
        }
        let scenarios = results::counted(count, "scenario");
        Ok(format!("Saved {scenarios} that expect these outcomes. To run them: gregor sim run {}", folder.display()))
    }

    /// Returns the scenario without faults, and the properties that it does not use.
    fn load(&self) -> Result<(Scenario, IgnoredProperties), CliError> {
        let server = self.config.as_deref().map(|path| loading::read_text(Path::new(path)));
        let server = server.transpose().map_err(CliError::usage)?.unwrap_or_default();
        let Self { brokers, controllers, racks, replicas, partitions, .. } = *self;
        // Loading reports a file that cannot be parsed.
        let pairs = metadata::config::file::parse(&server).unwrap_or_default();
        let shape = ClusterShape::infer(&pairs, StatedShape { brokers, controllers, racks, replicas, partitions });
        let paths = ConfigPaths {
            server: self.config.as_deref(),
            producer: self.producer_config.as_deref(),
            consumer: self.consumer_config.as_deref(),
        };
        let defaults = match self.defaults {
            Product::Gregor => Defaults::Gregor,
            Product::Kafka => Defaults::Kafka,
        };
        // The user has not seen the generated text, so its lines mean nothing to them.
        let located = |error: ScenarioError| {
            CliError::usage(if error.file.is_empty() { error.message } else { error.to_string() })
        };
        let text = shape.map_err(CliError::usage)?.base_text(defaults, paths);
        let mut file = loading::load_text("", &text).map_err(located)?;
        let ignored = std::mem::take(&mut file.ignored);
        Ok((file.into_single().map_err(located)?, ignored))
    }
}

fn saved_path(folder: &Path, failure: &StandardFailure) -> PathBuf {
    folder.join(format!("{}.toml", failure.name))
}
