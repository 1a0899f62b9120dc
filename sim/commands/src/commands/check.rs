//! `gregor sim check`: reads a deployment, runs the standard failures and the known incidents with it, and shows what
//! each costs, which weaknesses it has, and which changes help.

mod baseline;
mod comparison;
mod gate;
mod gate_report;
mod page;
mod page_files;
mod rehearsal;
mod report;
mod revision;
pub(super) mod running;
mod sections;
mod shortfalls;
mod verdict;

use super::{advice, cli_error, inputs::InputOptions, results, runner::RunCounter};
use baseline::BaselineArgs;
use cli::{
    BootstrapArgs, Dependency,
    output::{self, CliError, OutputFormat},
};
use deployment::{
    Deployment, FileRole, Reading,
    check::{CheckOptions, CheckPlan, RACKS_MAX, SettingChange, StatedShape, unseen_edits},
};
use gate::ProposedChange;
use page::Page;
use page_files::PageArgs;
use protocol::wording;
use rehearsal::{Rehearsal, RehearsalArgs};
use report::{BestChange, CheckReport, FailureSection, LiveTable};
use runtime::task::block_on_real;
use sim::{
    batch::{
        check::{self, CheckedFailure},
        folder,
        runner::CachingRunner,
    },
    loading,
    scenario::{
        Defaults, KafkaVersion, Library, TimeSpan,
        advice::{Trial, most_helpful},
        doubt::Waiver,
        standard::{FaultLengths, StandardFailure},
    },
    search::driver::JobProgress,
};
use std::{path::PathBuf, process::ExitCode};
use verdict::{CheckStatus, CheckVerdict};

/// How many of the changes that help are then run with every standard failure, to find their whole price.
const BEST_CHANGES_MAX: usize = 3;

const HELP: &str = "\
Failures (each lasts longer than the timeouts that could end its outage):
  broker-crash          A leader's process is killed
  power-loss            A leader loses power, and the data that it has not synced
  lost-disk             A leader fails, and returns with an empty disk
  isolated-leader       A leader is cut off from the other nodes, but not from the clients
  long-pause            A leader is paused, as by a long garbage collection
  zone-outage           The zone that matters most loses power
  rolling-restart       Each node in turn is shut down cleanly and restarted
  crash-during-restart  A leader is killed while one of its followers restarts
  lag-then-crash        Followers lag until the ISR is as small as writes allow; then its replicas are killed
  lag-then-lost-disk    All followers lag; then the leader loses its disk
  quorum-loss           A majority of the controllers is killed
  blackout              All nodes lose power

A known incident also runs if your files have its setting, and gets a row if it does harm. Those that cannot change the
result, because Kafka's defaults have them too, run only with --thorough.

The failure that shows a weakness most clearly then runs again for each change of configuration that may help. Without a
weakness, the one with the longest outage does. Only the changes that did help, also with a second seed, are printed.
The best also run with the other failures, to find their price.

The result is ok (exit code 0) if the clients ride out the failure of any one node or zone, and no failure but a
blackout loses an acknowledged record. It is FAIL (1) with a weakness, and INCONCLUSIVE (7) if Kafka might do worse than
the runs.

With a baseline or a rehearsal, only what gets worse is a FAIL.

Examples:
  gregor sim check server.properties --brokers 6 --racks 3
  gregor sim check k8s/kafka src/main/resources/application.yml
  gregor sim check compose.yaml producer.properties --library librdkafka
  gregor sim check -b kafka-1:9092 --command-config admin.properties
  gregor sim check k8s/kafka --baseline-ref main --html report.html
  gregor sim check -b kafka-1:9092 --drain 4,5 --throttle 50MB";

/// The arguments of `gregor sim check`.
#[derive(clap::Args)]
#[command(
    after_help = HELP,
    // A variable of the environment must not decide which deployment a check is about.
    mut_arg("bootstrap", |option| option.env(None::<&'static str>).help(
        "Read the nodes, configs, topics and replicas of this running Kafka or gregor; nothing in it is changed"
    ))
)]
pub struct CheckArgs {
    /// Files or directories with properties, Strimzi's resources, Compose services, Spring's configuration or
    /// Terraform's JSON; - is standard input
    #[arg(value_name = "INPUT")]
    inputs: Vec<String>,
    #[command(flatten)]
    connection: BootstrapArgs,
    #[command(flatten)]
    input_options: InputOptions,
    /// Version of Apache Kafka, such as 3.9 (default: that of the input, otherwise 4.4)
    #[arg(long, value_name = "VERSION", conflicts_with = "defaults")]
    kafka: Option<KafkaVersion>,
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
    /// Zones of the dedicated controllers, in the order of their ids (default: the input's, otherwise spread evenly)
    #[arg(long, value_name = "ZONE,..", value_delimiter = ',')]
    controller_zones: Vec<String>,
    /// Replication factor of the topics that state none (default: the cluster's default.replication.factor)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=99))]
    replicas: Option<i32>,
    /// Number of partitions of the topics that state none (default: the cluster's num.partitions)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=1000))]
    partitions: Option<i32>,
    /// Whose timeouts and elections apply where the input sets nothing (default: kafka, unless -b finds gregor)
    #[arg(long, value_enum)]
    defaults: Option<Product>,
    /// The longest outage that the failure of one node or zone may cause (default: 45s)
    #[arg(long, value_name = "TIME", value_parser = TimeSpan::parse)]
    max_outage: Option<TimeSpan>,
    /// Waive a doubt that you have looked into, until its value changes (repeatable)
    #[arg(long, num_args = 2, value_names = ["ID[=VALUE]", "REASON"])]
    accept: Vec<String>,
    /// Run each failure with this many seeds, and show the worst outcomes
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    seeds: u64,
    /// Also run the incidents that Kafka's defaults have, and try changes for every cost; this is several times slower
    #[arg(long)]
    thorough: bool,
    /// Run only these failures and incidents
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    only: Vec<String>,
    /// Simulate every partition, and not only one of each kind; this is slow
    #[arg(long)]
    no_reduction: bool,
    /// Only show what the failures cost, and do not try changes
    #[arg(long)]
    no_advice: bool,
    /// Write the deployment to this file as JSON, without secrets, instead of checking it; the file is an INPUT
    #[arg(long, value_name = "FILE", conflicts_with = "change")]
    export: Option<PathBuf>,
    /// Number of runs at a time (default: the number of CPU cores)
    #[arg(long, short, value_name = "N")]
    jobs: Option<usize>,
    /// List the keys that have no effect on a run and why, the static results of every node, and what is not modelled
    #[arg(long, short)]
    verbose: bool,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table")]
    output: OutputFormat,
    #[command(flatten)]
    baseline: BaselineArgs,
    #[command(flatten)]
    rehearsal: RehearsalArgs,
    #[command(flatten)]
    page: PageArgs,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Product {
    Gregor,
    Kafka,
}

impl CheckArgs {
    /// Checks the deployment or a change to it, and writes the report.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let reading = self.read()?;
        let deployment = &reading.deployment;
        if let Some(path) = &self.export {
            block_on_real(folder::write(path, deployment.to_json().as_bytes())).map_err(cli_error)?;
            self.print(&format!("wrote {}\n", path.display()));
            return Ok(ExitCode::SUCCESS);
        }

        let options = self.options()?;
        let plan = plan_of(deployment, &options)?;
        eprint!("{}", results::notes(&plan.ignored.notes(self.verbose)));
        let mut notes = Vec::new();
        let baseline = self.read_baseline(&reading, &mut notes)?;
        let rehearsal = self.rehearsal.plan(&plan)?;
        let files = self.page.open()?;
        eprint!("{}", results::notes(&notes));

        let (status, page) = if let Some(old) = baseline {
            let settings = SettingChange::between(&old.deployment, deployment);
            let unseen = unseen_edits(&old.files, &reading.files, &settings);
            // A running cluster has no lines to compare.
            let unseen = unseen.filter(|_| !self.connection.names_cluster());
            self.gate(&ProposedChange {
                old: &old.plan,
                new: &plan,
                settings,
                unseen,
                rehearsal: Rehearsal::default(),
            })?
        } else if let Some(rehearsal) = rehearsal {
            // The deployment afterwards states all its nodes and zones.
            let options = CheckOptions { shape: StatedShape::default(), controller_zones: Vec::new(), ..options };
            let mut after = rehearsal.after.as_ref().map(|after| plan_of(after, &options)).transpose()?;
            if let Some(after) = &mut after {
                after.assumptions.clone_from(&plan.assumptions);
            }
            let new = after.as_ref().unwrap_or(&plan);
            self.gate(&ProposedChange { old: &plan, new, settings: Vec::new(), unseen: None, rehearsal })?
        } else {
            self.check(&plan)?
        };
        files.write(page, [notes, reading.skipped].concat())?;
        Ok(ExitCode::from(status.exit_code()))
    }

    /// Runs the failures that apply to the cluster and then the changes that may help, and prints each result when it
    /// is ready.
    fn check(&self, plan: &CheckPlan) -> Result<(CheckStatus, Page), CliError> {
        let summary = self.summary(plan);
        self.print(&report::summary_text(&summary));
        self.print(&report::survey_text(plan, self.verbose));

        let mut failures = self.failures(plan, FaultLengths::default())?;
        if !self.thorough && self.only.is_empty() {
            check::skip_typical_incidents(&mut failures);
        }
        for name in self.only.iter().filter(|name| failures.iter().all(|failure| failure.name != name.as_str())) {
            eprint!("{}", results::notes(&[format!("{name} does not apply to these settings, and does not run")]));
        }
        let mut runner = CachingRunner::new(super::parallel(self.jobs));
        let rows = self.execute(plan, failures, &mut runner)?;
        for line in report::footnotes(&rows) {
            self.print(&results::wrap(&line, ""));
        }
        for row in &rows {
            row.keep_failed_scenario().map_err(cli_error)?;
        }

        let trials = self.try_changes(plan, &rows, &mut runner)?;
        let changes = Vec::from_iter(most_helpful(&trials).into_iter().take(BEST_CHANGES_MAX));
        let cross_checks = check::cross_checks(&rows, &trials, &changes);
        let further = advice::try_changes(&cross_checks, &mut runner)?;
        let best = Vec::from_iter(changes.iter().map(|change| BestChange::of(change, &rows, [&trials, &further])));
        self.print(&report::best_text(&best));
        self.print(&report::caveats_text(&rows, self.verbose));

        let verdict = CheckVerdict::of(plan, &rows, &trials);
        self.print(&verdict.text());
        let report = CheckReport { plan, summary: &summary, rows: &rows, trials: &trials, best };
        if self.output == OutputFormat::Json {
            output::print_json(&report.document(&verdict))?;
        }
        Ok((verdict.status, sections::page(self.subject(plan), &verdict, sections::of_check(&report, &verdict))))
    }

    /// Returns the lines that say what is checked, each with its label.
    fn summary(&self, plan: &CheckPlan) -> Vec<(&'static str, String)> {
        let mut summary = plan.summary();
        if self.seeds > 1 {
            summary.push(("seeds", format!("each value is the worst of {} runs", self.seeds)));
        }
        summary
    }

    /// Names the cluster and its files, for the title of a report.
    fn subject(&self, plan: &CheckPlan) -> String {
        let mut names = Vec::from_iter(plan.layout.deployment.name.clone());
        names.extend(self.paths().into_iter().map(|(path, _)| path));
        if names.is_empty() { "a cluster".into() } else { names.join(", ") }
    }

    /// Returns the files that the arguments name.
    fn paths(&self) -> Vec<(String, FileRole)> {
        let mut paths: Vec<_> = self.inputs.iter().map(|path| (path.clone(), FileRole::Named)).collect();
        for (path, role) in [
            (&self.config, FileRole::Server),
            (&self.producer_config, FileRole::Producer),
            (&self.consumer_config, FileRole::Consumer),
        ] {
            if let Some(path) = path {
                paths.push((path.clone(), role));
            }
        }
        paths
    }

    /// Reads the files and the running cluster.
    fn read(&self) -> Result<Reading, CliError> {
        let mut reading = self.input_options.read(&self.paths())?;
        eprint!("{}", results::notes(&reading.skipped));
        if !self.connection.names_cluster() {
            return Ok(reading);
        }
        if !reading.deployment.nodes.is_empty() || !reading.deployment.config.is_empty() {
            return Err(CliError::usage("the files describe a cluster too: with -b, give only clients and topics"));
        }

        let cluster = block_on_real(async {
            let session = self.connection.connect().await?;
            session.watch(Dependency::Brokers, Box::pin(running::read(&session))).await
        })?;
        reading.deployment = running::with_files(cluster, reading.deployment);
        Ok(reading)
    }

    fn options(&self) -> Result<CheckOptions, CliError> {
        let Self { brokers, controllers, racks, replicas, partitions, .. } = *self;
        let library = self.input_options.library.as_deref().map(str::parse::<Library>);
        Ok(CheckOptions {
            shape: StatedShape { brokers, controllers, racks, replicas, partitions },
            controller_zones: self.controller_zones.clone(),
            defaults: self.defaults.map(|product| match product {
                Product::Gregor => Defaults::Gregor,
                Product::Kafka => Defaults::Kafka,
            }),
            kafka: self.kafka,
            library: library.transpose().map_err(CliError::usage)?,
            accept: self.accept.chunks_exact(2).map(|pair| waiver(&pair[0], &pair[1])).collect(),
            outage_max: self.max_outage.map(|time| time.0),
            simulates_everything: self.no_reduction,
        })
    }

    /// Returns the standard failures, whose faults last `at_least` so long, and then the incidents that apply.
    fn failures(&self, plan: &CheckPlan, at_least: FaultLengths) -> Result<Vec<StandardFailure>, CliError> {
        let names = check::names();
        if let Some(name) = self.only.iter().find(|name| !names.contains(&name.as_str())) {
            return Err(CliError::usage(wording::unknown("failure", name, names, "see --help")));
        }

        let bases: Vec<_> = plan.subjects.iter().map(|subject| (&subject.base, &subject.scope)).collect();
        let mut failures = plan.failures(at_least);
        failures.extend(check::incidents(&bases));
        if !self.only.is_empty() {
            failures.retain(|failure| self.only.iter().any(|name| name == failure.name));
        }
        Ok(failures)
    }

    /// Prints text, unless the output is JSON.
    fn print(&self, text: &str) {
        if self.output == OutputFormat::Table {
            print!("{text}");
        }
    }

    fn execute(
        &self,
        plan: &CheckPlan,
        failures: Vec<StandardFailure>,
        runner: &mut CachingRunner,
    ) -> Result<Vec<CheckedFailure>, CliError> {
        if failures.is_empty() {
            return Ok(Vec::new());
        }
        let seeds: Vec<u64> = (1..=self.seeds).collect();
        let total = failures.iter().filter(|failure| failure.scenario.is_ok()).count() * seeds.len();
        let table = LiveTable::new(plan, &failures);
        let counter = RunCounter::start("check", Some(total), None);
        self.print(&format!("\n{}", table.heading()));
        // A missed expectation is the very result that the user is after.
        let show = |done: usize| counter.update(&JobProgress { done, failed: 0 }, None);
        let print = |row: &CheckedFailure| counter.line.suspend(|| self.print(&table.row(row).unwrap_or_default()));
        block_on_real(check::run(failures, &seeds, runner, &show, &print)).map_err(cli_error)
    }

    /// Tries the changes that may help, and prints the explanation of each failure with those that did.
    fn try_changes(
        &self,
        plan: &CheckPlan,
        rows: &[CheckedFailure],
        runner: &mut CachingRunner,
    ) -> Result<Vec<Vec<Trial>>, CliError> {
        let cases: Vec<_> = if self.no_advice {
            rows.iter().map(|row| row.advice_case_for(Vec::new())).collect()
        } else if self.thorough {
            rows.iter().map(CheckedFailure::advice_case).collect()
        } else {
            shortfalls::advice_cases(plan, rows)
        };
        let trials = advice::try_changes(&cases, runner)?;
        let sections =
            trials.iter().enumerate().filter_map(|(index, trials)| FailureSection::of(plan, rows, index, trials));
        for section in sections {
            self.print(&section.text());
        }
        Ok(trials)
    }
}

fn plan_of(deployment: &Deployment, options: &CheckOptions) -> Result<CheckPlan, CliError> {
    let plan = CheckPlan::new(deployment, options).map_err(|error| CliError::usage(error.to_string()))?;
    for subject in &plan.subjects {
        loading::check(&subject.base).map_err(|invalid| CliError::usage(invalid.message))?;
    }
    Ok(plan)
}

fn waiver(doubt: &str, reason: &str) -> Waiver {
    let (id, value) = doubt.split_once('=').unwrap_or((doubt, ""));
    Waiver { id: id.into(), value: value.into(), reason: reason.into() }
}
