//! `gregor sim check`: its arguments and its output. The crate `deployment-check` does the work.

mod change;
mod page_files;

use super::{
    EXIT_INTERNAL_ERROR, advice, batch_command::EXIT_INCONCLUSIVE, cli_error, parallel, results, runner::RunCounter,
};
use batch::{driver::JobProgress, folder};
use change::{BaselineArgs, RehearsalArgs};
use cli::{
    BootstrapArgs, Dependency, Intent,
    output::{self, CliError, OutputFormat},
};
use deployment_check::{
    ChangeRequest, Check, CheckInput, CheckObserver, CheckOptions, CheckRequest, CheckStatus, FileRole, RACKS_MAX,
    ReadOptions, RunProgress, RunSettings, RunningCluster, StatedShape,
};
use page_files::PageArgs;
use runtime::task::block_on_real;
use sim::scenario::{Defaults, KafkaVersion, Library, TimeSpan, open_question::Waiver};
use std::{path::PathBuf, process::ExitCode};

/// The options that `-h` shows, by the names of their fields. `--help` shows all.
const MAIN_OPTIONS: [&str; 14] = [
    "inputs",
    "library",
    "var",
    "kafka",
    "brokers",
    "rack_count",
    "max_outage",
    "no_advice",
    "verbose",
    "output",
    "baseline",
    "baseline_ref",
    "html",
    "bootstrap",
];

const EXAMPLES: &str = "\
Examples:
  gregor sim check server.properties --brokers 6 --rack-count 3
  gregor sim check k8s/kafka src/main/resources/application.yml
  gregor sim check compose.yaml producer.properties --library librdkafka
  gregor sim check k8s/kafka --baseline-ref main --html report.html";

const SHORT_HELP: &str = "\
The exit code is 0 for ok, 1 for FAIL and 7 for INCONCLUSIVE. --help lists the failures and all options, also those \
that rehearse a drain, a reassignment or a deployment.";

const LONG_HELP: &str = "\
Failures (each lasts longer than the timeouts that could end its outage):
  broker-crash          A leader's process is killed
  power-loss            A leader loses power, and the data that it has not synced
  lost-disk             A leader fails, and returns with an empty disk
  isolated-leader       A leader is cut off from the other nodes, but not from the clients
  long-pause            A leader is paused, as by a long garbage collection
  slow-disk             Each write to a leader's disk takes half a second
  zone-outage           The zone that matters most loses power
  rolling-restart       Each node in turn is shut down cleanly and restarted
  crash-during-restart  A leader is killed while one of its followers restarts
  lag-then-crash        Followers lag until the ISR is at its minimum; then its replicas are killed
  lag-then-lost-disk    All followers lag; then the leader loses its disk
  quorum-loss           A majority of the controllers is killed
  blackout              All nodes lose power

A known incident also runs if your files have its setting, and gets a row if it does harm. Those that cannot change \
the result, because Kafka's defaults have them too, run only with --thorough.

The failure that shows a weakness most clearly then runs again for each change of configuration that may help. Without \
a weakness, the one with the longest outage does. Only the changes that did help, also with a second seed, are \
printed. The best also run with the other failures, to find their price.

The result is ok (exit code 0) if the clients ride out the failure of any one node or zone, and no run but a blackout \
loses an acknowledged record. It is FAIL (1) with a weakness, and INCONCLUSIVE (7) if Kafka might do worse than the \
runs, or if a part of the input could not be read. Capacity, faulty hardware, credentials and ACLs are not checked.

With a baseline or a rehearsal, only what gets worse is a FAIL. With a baseline, a changed value that no rule or run \
judges is INCONCLUSIVE, unless it is of a harmless kind.";

const CLUSTER_EXAMPLES: &str = "  gregor sim check -b kafka-1:9092 --command-config admin.properties
  gregor sim check -b kafka-1:9092 --drain 4,5 --throttle 50MB";

fn hide_in_summary_unless_main(option: clap::Arg) -> clap::Arg {
    let is_main = MAIN_OPTIONS.contains(&option.get_id().as_str());
    option.hide_short_help(!is_main)
}

/// The arguments of `gregor sim check`.
#[derive(clap::Args)]
#[command(
    after_help = format!("{SHORT_HELP}\n\n{EXAMPLES}"),
    after_long_help = format!("{LONG_HELP}\n\n{EXAMPLES}\n{CLUSTER_EXAMPLES}"),
    mut_args(hide_in_summary_unless_main),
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
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=99))]
    brokers: Option<i32>,
    /// Number of controllers (default: the file's voters, otherwise 3)
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=9))]
    controllers: Option<i32>,
    /// Number of racks or zones (default: 3 if the file sets broker.rack, otherwise none)
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(0..=i64::from(RACKS_MAX)))]
    rack_count: Option<i32>,
    /// Racks of the dedicated controllers, in the order of their ids (default: the input's, otherwise spread evenly)
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    controller_racks: Vec<String>,
    /// Replication factor of the topics that state none (default: the cluster's default.replication.factor)
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=99))]
    replicas: Option<i32>,
    /// Number of partitions of the topics that state none (default: the cluster's num.partitions)
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=1000))]
    partitions: Option<i32>,
    /// Whose timeouts and elections apply where the input sets nothing (default: kafka, unless -b finds gregor)
    #[arg(long, value_enum)]
    defaults: Option<Product>,
    /// The longest outage that the failure of one node or zone may cause (default: 45s)
    #[arg(long, value_name = "DURATION", value_parser = TimeSpan::parse)]
    max_outage: Option<TimeSpan>,
    /// Accept an open question, or what a change makes worse, until its value changes; the report names it (repeatable)
    #[arg(long, num_args = 2, value_names = ["ID[=VALUE]", "REASON"])]
    accept: Vec<String>,
    /// Run each failure with this many seeds, and show the worst outcomes
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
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
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
    /// Print the whole report: all settings, the cause of each cost, what is not modelled, and the keys without effect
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
    #[command(flatten)]
    connection: BootstrapArgs,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Product {
    Gregor,
    Kafka,
}

/// The options that complete the files of a deployment.
#[derive(clap::Args)]
struct InputOptions {
    /// The cluster to check, by its name or its file, if the files have several
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// The active profiles of Spring and Compose (default: each of Spring's profiles in turn)
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    active_profiles: Vec<String>,
    /// The client library that reads the clients' properties files, such as java or librdkafka
    #[arg(long, value_name = "NAME")]
    library: Option<String>,
    /// The value of a variable that the files use (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    var: Vec<(String, String)>,
}

fn assignment(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.into(), value.into()))
}

impl CheckArgs {
    /// Checks the deployment or a change to it, and writes the report.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let terminal = Terminal { format: self.output };
        let input = self.read(&terminal)?;
        if let Some(path) = &self.export {
            block_on_real(folder::write(path, &input.to_json())).map_err(cli_error)?;
            terminal.print(&format!("wrote {}\n", path.display()));
            return Ok(ExitCode::SUCCESS);
        }

        let request = CheckRequest {
            input,
            options: self.options()?,
            change: self.change()?,
            runs: self.run_settings(),
            is_verbose: self.verbose,
        };
        let check = Check::prepare(request, &terminal).map_err(cli_error)?;
        let files = self.page.open()?;
        let result = check.run(&terminal).map_err(cli_error)?;

        if self.output == OutputFormat::Json {
            output::print_json(&result.document)?;
        }
        files.write(result.page)?;
        Ok(ExitCode::from(exit_code(result.status)))
    }

    /// Reads the files and the running cluster.
    fn read(&self, terminal: &Terminal) -> Result<CheckInput, CliError> {
        let InputOptions { cluster, active_profiles, library, var } = &self.input_options;
        let options = ReadOptions {
            cluster: cluster.clone(),
            profiles: active_profiles.clone(),
            library: library.clone(),
            variables: var.iter().cloned().collect(),
        };
        let mut input = CheckInput::read(self.paths(), options).map_err(cli_error)?;
        terminal.note(input.skipped());

        if self.connection.names_cluster() {
            if input.describes_cluster() {
                return Err(CliError::usage("the files describe a cluster too: with -b, give only clients and topics"));
            }
            input.add_cluster(read_cluster(&self.connection)?);
        }
        Ok(input)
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

    fn options(&self) -> Result<CheckOptions, CliError> {
        let Self { brokers, controllers, rack_count, replicas, partitions, .. } = *self;
        let library = self.input_options.library.as_deref().map(str::parse::<Library>);
        Ok(CheckOptions {
            shape: StatedShape { brokers, controllers, racks: rack_count, replicas, partitions },
            controller_zones: self.controller_racks.clone(),
            defaults: self.defaults.map(|product| match product {
                Product::Gregor => Defaults::Gregor,
                Product::Kafka => Defaults::Kafka,
            }),
            kafka: self.kafka,
            library: library.transpose().map_err(CliError::usage)?,
            accept: self.accept.as_chunks::<2>().0.iter().map(|pair| waiver(&pair[0], &pair[1])).collect(),
            outage_max: self.max_outage.map(|time| time.0),
            simulates_everything: self.no_reduction,
        })
    }

    fn change(&self) -> Result<Option<ChangeRequest>, CliError> {
        match self.baseline.source() {
            Some(source) => Ok(Some(ChangeRequest::FromBaseline(source))),
            None => Ok(self.rehearsal.operation()?.map(ChangeRequest::Operation)),
        }
    }

    fn run_settings(&self) -> RunSettings {
        RunSettings {
            seeds: self.seeds,
            only: self.only.clone(),
            is_thorough: self.thorough,
            tries_changes: !self.no_advice,
            parallel: parallel(self.jobs),
        }
    }
}

pub(super) fn waiver(question: &str, reason: &str) -> Waiver {
    let (id, value) = question.split_once('=').unwrap_or((question, ""));
    Waiver { id: id.into(), value: value.into(), reason: reason.into() }
}

/// Asks a running cluster to describe itself.
pub(super) fn read_cluster(connection: &BootstrapArgs) -> Result<RunningCluster, CliError> {
    block_on_real(async {
        let session = connection.connect(Intent::Read).await?;
        let reading = Box::pin(RunningCluster::read(&session.admin));
        session.watch(Dependency::Brokers, async { reading.await.map_err(CliError::from) }).await
    })
}

/// Returns the exit code that `gregor sim run` has for the same result.
fn exit_code(status: CheckStatus) -> u8 {
    match status {
        CheckStatus::Ok => 0,
        CheckStatus::Fail | CheckStatus::Bug => 1,
        CheckStatus::Inconclusive => EXIT_INCONCLUSIVE,
        CheckStatus::Error => EXIT_INTERNAL_ERROR,
    }
}

/// Prints the report to standard output, unless that is for JSON, and all else to standard error.
struct Terminal {
    format: OutputFormat,
}

impl CheckObserver for Terminal {
    fn print(&self, text: &str) {
        if self.format == OutputFormat::Table {
            print!("{text}");
        }
    }

    fn note(&self, notes: &[String]) {
        eprint!("{}", results::notes(notes));
    }

    fn start_runs(&self, label: &str, total: usize) -> Box<dyn RunProgress> {
        Box::new(CheckProgress(RunCounter::start(label, Some(total), None)))
    }

    fn start_trials(&self) -> Box<dyn Fn(usize, usize)> {
        Box::new(advice::progress_line())
    }
}

/// A progress line that counts no failures: a missed expectation is the very result that the user is after.
struct CheckProgress(RunCounter);

impl RunProgress for CheckProgress {
    fn update(&self, done: usize) {
        self.0.update(&JobProgress { done, failed: 0 }, None);
    }

    fn suspend(&self, print: &dyn Fn()) {
        self.0.line.suspend(print);
    }
}
