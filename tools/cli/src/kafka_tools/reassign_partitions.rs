//! `kafka-reassign-partitions` (`ReassignPartitionsCommand`): moves replicas between brokers and log directories.
//!
//! Kafka's `--generate` places all replicas again, at random. This one moves only those that have to.

mod files;
mod log_dirs;
mod throttles;

pub use files::parse_reassignment;

use super::{
    BOOTSTRAP, BOOTSTRAP_CONTROLLER, COMMAND_CONFIG, Tool, ToolClientConfig, ZOOKEEPER, action, broker_message,
    check_invalid_args,
    lists::parse_brokers,
    options::{OptionSpec, ToolOptions},
};
use crate::{
    output::{CliError, comma_list},
    properties,
};
use administration::placement::{self, PlanScope, ReplicaAssignment};
use client::{
    Admin, BrokerId, ErrorCode, PartitionName,
    admin::{AdminResults, Reassignment},
};
use collections::{SortedMap, SortedSet};
use files::{ReassignmentFile, ReplicaDirectories};
use log_dirs::ReplicaLocations;
use protocol::wording::plural;
use runtime::task::block_on_real;
use std::{path::Path, process::ExitCode, time::Duration};

pub const TOOL: Tool = Tool {
    name: "kafka-reassign-partitions",
    about: "This tool helps to move topic partitions between replicas.",
    options: OPTIONS,
    unsupported: &[ZOOKEEPER],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    // Here `--broker-list` is not its alias.
    OptionSpec { names: &["--bootstrap-server"], ..BOOTSTRAP },
    BOOTSTRAP_CONTROLLER,
    COMMAND_CONFIG,
    OptionSpec::flag(&["--generate"], "Propose a reassignment, without executing it."),
    OptionSpec::flag(&["--execute"], "Start the reassignment in the file."),
    OptionSpec::flag(&["--verify"], "Show its status, and remove the throttles if all reassignments have ended."),
    OptionSpec::flag(&["--cancel"], "Cancel it, and remove the throttles."),
    OptionSpec::flag(&["--list"], "List all active reassignments."),
    OptionSpec::value(&["--reassignment-json-file"], "FILE", files::REASSIGNMENT_EXAMPLE),
    OptionSpec::value(&["--topics-to-move-json-file"], "FILE", files::TOPICS_EXAMPLE),
    OptionSpec::value(&["--broker-list"], "ID,..", "The brokers on which --generate places the replicas."),
    OptionSpec::flag(&["--disable-rack-aware"], "Ignore their racks."),
    OptionSpec::flag(&["--additional"], "Execute although a reassignment is active, also to change its throttle."),
    OptionSpec::flag(&["--disallow-replication-factor-change"], "Reject a change of the number of replicas."),
    OptionSpec::value(&["--throttle"], "BYTES", "The limit per second for moves between brokers."),
    OptionSpec::value(&["--replica-alter-log-dirs-throttle"], "BYTES", "The same for moves between log directories."),
    OptionSpec::flag(&["--preserve-throttles"], "Do not remove the throttles."),
    OptionSpec::value(&["--timeout"], "MS", "How long a move between log directories may take to start (10000)."),
];

const ACTIONS: &[&str] = &["--generate", "--execute", "--verify", "--cancel", "--list"];

const RULES: &[(&str, &[&str])] = &[
    ("--bootstrap-controller", &["--cancel", "--list"]),
    ("--reassignment-json-file", &["--execute", "--verify", "--cancel"]),
    ("--topics-to-move-json-file", &["--generate"]),
    ("--broker-list", &["--generate"]),
    ("--disable-rack-aware", &["--generate"]),
    ("--additional", &["--execute"]),
    ("--disallow-replication-factor-change", &["--execute"]),
    ("--throttle", &["--execute"]),
    ("--replica-alter-log-dirs-throttle", &["--execute"]),
    ("--preserve-throttles", &["--verify", "--cancel"]),
    ("--timeout", &["--execute", "--cancel"]),
];

/// One run of the tool.
struct Invocation<'a> {
    options: &'a ToolOptions,
    config: ToolClientConfig,
    admin: Admin,
    /// The value of `--timeout`.
    move_timeout: Duration,
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let command = action(options, ACTIONS, &ACTIONS.join(", "))?;
    check_invalid_args(options, command, RULES)?;
    let config = ToolClientConfig::new(options)?;
    let move_timeout = Duration::from_millis(options.number("--timeout")?.unwrap_or(10_000));
    let read = |option| properties::read_text(Path::new(options.required(option)?));
    let file = || ReassignmentFile::parse(&read("--reassignment-json-file")?);
    block_on_real(Box::pin(async {
        let tool = Invocation { options, admin: config.admin(), config, move_timeout };
        match command {
            "--generate" => tool.generate(files::parse_topics(&read("--topics-to-move-json-file")?)?).await,
            "--execute" => tool.execute(&file()?).await,
            "--verify" => tool.verify(&file()?).await,
            "--cancel" => tool.cancel(&file()?).await,
            _ => tool.list().await,
        }
    }))?;
    Ok(ExitCode::SUCCESS)
}

impl Invocation<'_> {
    /// Returns the replicas of all partitions of these topics, without a topic that does not exist.
    async fn assignment(&self, topics: &[String]) -> Result<ReplicaAssignment, CliError> {
        let mut assignment = ReplicaAssignment::new();
        for (name, outcome) in self.admin.describe_topics(topics).await? {
            let partitions = match outcome {
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
                outcome => outcome?.partitions.into_iter(),
            };
            assignment.extend(partitions.map(|it| (PartitionName::new(&name, it.partition), it.replicas)));
        }
        Ok(assignment)
    }

    /// Returns the rack of each of these brokers, which must be live.
    async fn racks(&self, ids: SortedSet<BrokerId>) -> Result<SortedMap<BrokerId, Option<String>>, CliError> {
        let live = self.admin.describe_cluster().await?.brokers;
        let rack = |id: BrokerId| {
            let broker = live.iter().find(|broker| broker.broker_id == id);
            Ok((id, broker.ok_or_else(|| CliError::new(format!("Unknown broker id {id}")))?.rack.clone()))
        };
        ids.into_iter().map(rack).collect()
    }

    async fn generate(&self, topics: Vec<String>) -> Result<(), CliError> {
        let mut racks = self.racks(parse_brokers(self.options.required("--broker-list")?)?).await?;
        if self.options.has("--disable-rack-aware") {
            for rack in racks.values_mut() {
                *rack = None;
            }
        } else if racks.values().any(Option::is_some) && racks.values().any(Option::is_none) {
            return Err(CliError::new(
                "Not all brokers have rack information. Add --disable-rack-aware in command line to make replica \
                 assignment without rack information.",
            ));
        }
        let current = self.assignment(&topics).await?;
        if let Some(topic) = topics.iter().find(|topic| !current.contains_key(&PartitionName::new(topic, 0.into()))) {
            return Err(CliError::new(format!("Topic {topic} not found.")));
        }
        // A partition that is being reassigned has more replicas than its replication factor.
        let running = self.admin.list_partition_reassignments().await?.into_iter();
        let mut proposed = current.clone();
        proposed.extend(running.filter(|(tp, _)| current.contains_key(tp)).map(|(tp, it)| (tp, it.target)));
        let moves = placement::plan(&racks, &proposed, PlanScope::All)?;
        proposed.extend(moves.into_iter().map(|change| (change.tp, change.to)));
        println!("Current partition replica assignment\n{}\n", self.format_current(&current).await?);
        println!("Proposed partition reassignment configuration");
        println!("{}", files::format(&proposed, &ReplicaDirectories::new()));
        Ok(())
    }

    async fn format_current(&self, current: &ReplicaAssignment) -> Result<String, CliError> {
        Ok(files::format(current, &self.locate(current.values().flatten().copied().collect()).await?.current))
    }

    async fn execute(&self, file: &ReassignmentFile) -> Result<(), CliError> {
        let rates = [self.rate("--throttle")?, self.rate("--replica-alter-log-dirs-throttle")?];
        let mut running = self.admin.list_partition_reassignments().await?;
        if !running.is_empty() && !self.options.has("--additional") {
            return Err(CliError::new(
                "Cannot execute because there is an existing partition assignment.  Use --additional to override this \
                 and create a new partition assignment in addition to the existing one. The --additional flag can also \
                 be used to change the throttle by resubmitting the current reassignment.",
            ));
        }
        self.racks(file.brokers()).await?;
        let mut current = self.assignment(&file.topics()).await?;
        current.retain(|tp, _| file.targets.contains_key(tp));
        for (tp, target) in &file.targets {
            let replicas = current.get(tp).ok_or_else(|| CliError::new(format!("Unable to find partition: {tp}")))?;
            let sources = running.get(tp).map_or(replicas, |active| &active.sources).clone();
            running.insert(tp.clone(), Reassignment { sources, target: target.clone() });
        }
        println!("Current partition replica assignment\n\n{}\n", self.format_current(&current).await?);
        println!("Save this to use as the --reassignment-json-file option during rollback");
        self.set_throttles(rates, &running, file).await?;
        let targets = file.targets.iter().map(|(tp, replicas)| (tp.clone(), Some(replicas.clone()))).collect();
        let outcomes = match self.options.has("--disallow-replication-factor-change") {
            true => self.admin.move_replicas(&targets).await?,
            false => self.admin.alter_partition_reassignments(&targets).await?,
        };
        check("Error reassigning partition(s):", outcomes)?;
        let s = plural(targets.len(), "", "s");
        let names = comma_list(&Vec::from_iter(targets.keys()));
        println!("Successfully started partition reassignment{s} for {names}");
        self.move_logs(&file.directories).await
    }

    async fn verify(&self, file: &ReassignmentFile) -> Result<(), CliError> {
        let running = self.admin.list_partition_reassignments().await?;
        let current = self.assignment(&file.topics()).await?;
        println!("Status of partition reassignment:");
        for (tp, target) in &file.targets {
            match current.get(tp).map_or(&[][..], Vec::as_slice) {
                _ if running.contains_key(tp) => println!("Reassignment of partition {tp} is still in progress."),
                replicas if replicas == target => println!("Reassignment of partition {tp} is completed."),
                replicas => println!(
                    "There is no active reassignment of partition {tp}, but replica set is {} rather than {}.",
                    comma_list(replicas),
                    comma_list(target)
                ),
            }
        }
        let locations = self.locate(file.brokers_with_directories()).await?;
        let (lines, ended): (Vec<String>, Vec<bool>) =
            file.directories.iter().map(|(replica, target)| locations.status(replica, target)).unzip();
        print!("{}\n", lines.join("\n"));
        if running.is_empty() && !ended.contains(&false) {
            self.clear_throttles(file).await?;
        }
        Ok(())
    }

    async fn cancel(&self, file: &ReassignmentFile) -> Result<(), CliError> {
        let needs_brokers = !self.options.has("--preserve-throttles") || !file.directories.is_empty();
        if self.config.cluster.are_controllers && needs_brokers {
            return Err(CliError::new(
                "throttles and log directories need --bootstrap-server: use it, or --preserve-throttles and no log_dirs",
            ));
        }
        let running = self.admin.list_partition_reassignments().await?.into_keys();
        let targets: SortedMap<_, _> =
            running.filter(|tp| file.targets.contains_key(tp)).map(|tp| (tp, None)).collect();
        if targets.is_empty() {
            println!("None of the specified partition reassignments are active.");
        } else {
            let s = plural(targets.len(), "", "s");
            let names = comma_list(&Vec::from_iter(targets.keys()));
            let outcomes = self.admin.alter_partition_reassignments(&targets).await?;
            check(&format!("Error cancelling partition reassignment{s} for:"), outcomes)?;
            println!("Successfully cancelled partition reassignment{s} for: {names}");
        }
        // A move to the directory that has the log cancels the move away from it.
        let ReplicaLocations { mut current, future } = self.locate(file.brokers_with_directories()).await?;
        current.retain(|replica, _| future.contains_key(replica) && file.directories.contains_key(replica));
        if current.is_empty() {
            println!("None of the specified partition moves are active.");
        }
        self.move_logs(&current).await?;
        self.clear_throttles(file).await
    }

    async fn list(&self) -> Result<(), CliError> {
        let running = self.admin.list_partition_reassignments().await?;
        match running.is_empty() {
            true => println!("No partition reassignments found."),
            false => println!("Current partition reassignments:"),
        }
        for (tp, active) in running {
            let removing = Vec::from_iter(active.sources.iter().copied().filter(|id| !active.target.contains(id)));
            let adding = Vec::from_iter(SortedSet::from_iter(active.adding()));
            let lists =
                [("replicas", [active.target, removing.clone()].concat()), ("adding", adding), ("removing", removing)];
            let parts = lists.iter().filter(|(_, ids)| !ids.is_empty());
            let parts: Vec<String> = parts.map(|(name, ids)| format!("{name}: {}.", comma_list(ids))).collect();
            println!("{tp}: {}", parts.join(" "));
        }
        Ok(())
    }
}

/// Fails with a line for each partition that the controller has rejected.
fn check(heading: &str, outcomes: AdminResults<()>) -> Result<(), CliError> {
    let line =
        |(tp, outcome): (String, Result<(), _>)| Some(format_lines!("\n{tp}: {}", broker_message(&outcome.err()?)));
    let lines: String = outcomes.into_iter().filter_map(line).collect();
    if lines.is_empty() { Ok(()) } else { Err(CliError::new(format!("{heading}{lines}"))) }
}
