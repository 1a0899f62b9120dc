//! `gregor mirror`: copies topics and groups from another cluster with the same offsets, and promotes the copies.

mod report;

use super::{BootstrapArgs, Intent, bootstrap, profile, topic::pair};
use crate::{
    output::{self, CliError, OutputFormat, counted},
    session::{AddressOrigin, ClusterTarget, Session, WaitNotice},
};
use administration::times;
use clap::Subcommand;
use client::Cluster;
use collections::SortedSet;
use mirror::{
    Mirror, MirrorError, MirrorOptions, MirrorPurpose, NamePatterns, PartitionProgress, promote_without_source,
};
use protocol::ids::WallMillis;
use runtime::{
    net::Listener,
    task::{self, block_on_real},
    time,
};
use serde_json::json;
use std::{path::PathBuf, process::ExitCode, time::Duration};

/// How often a continuous copy looks for new topics, partitions, group offsets and ACLs.
const SYNC_PERIOD: Duration = Duration::from_secs(5);

/// Copy topics and groups from Kafka or gregor with the same offsets, once or continuously
///
/// The cluster of --from is the source, and is only read. The target is the cluster of --bootstrap, and must be gregor.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor mirror copy --from staging --topic 'orders.*' --from-time 2h --groups billing\n  gregor mirror run --from kafka:9092 --topic '.*' --topic _schemas\n  gregor mirror promote --from kafka:9092 --topic '.*' --topic _schemas --moved billing --producers-stopped"
)]
pub struct MirrorArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Copy what the topics have now, into ordinary topics with unlimited retention
    Copy {
        #[command(flatten)]
        selection: SelectionArgs,
        #[command(flatten)]
        creation: CreationArgs,
        /// Output format
        #[arg(long, short, value_enum, default_value = "table")]
        output: OutputFormat,
    },
    /// Keep copying into mirrors, which producers cannot write to, until all are promoted
    Run {
        #[command(flatten)]
        selection: SelectionArgs,
        #[command(flatten)]
        creation: CreationArgs,
        /// Serve the lag for Prometheus at this address
        #[arg(long, value_name = "HOST:PORT")]
        metrics: Option<String>,
    },
    /// Check that the mirrors are complete and the source is idle, and let producers write to them
    Promote {
        #[command(flatten)]
        selection: SelectionArgs,
        /// Regular expression for the groups whose consumers have moved, and which may be ahead in the target; can be repeated
        #[arg(long, value_name = "REGEX")]
        moved: Vec<String>,
        /// Confirm that no producer will write to the source again; without it, the command only lists the obstacles
        #[arg(long)]
        producers_stopped: bool,
        /// Promote the mirrors as they are, without the source; a transaction may be there only in part
        #[arg(long, conflicts_with_all = ["from", "from_config", "groups", "moved", "producers_stopped", "acls"])]
        accept_data_loss: bool,
        /// Output format
        #[arg(long, short, value_enum, default_value = "table")]
        output: OutputFormat,
    },
}

// Not a doc comment, which clap would show as the description of each command that has these options.
#[derive(clap::Args)]
struct SelectionArgs {
    /// Source cluster: the name of a profile, or bootstrap servers (default: those of --from-config)
    #[arg(long, value_name = "PROFILE|HOST:PORT,..")]
    from: Option<String>,
    /// Properties file of a Kafka client for the source, like --command-config
    #[arg(long, value_name = "FILE")]
    from_config: Option<PathBuf>,
    /// Regular expression for whole topic names; can be repeated. A wildcard leaves out topics that start with _
    #[arg(long = "topic", value_name = "REGEX", required = true)]
    topics: Vec<String>,
    /// Regular expression for topics to leave out; can be repeated
    #[arg(long, value_name = "REGEX")]
    exclude: Vec<String>,
    /// Regular expression for the consumer groups; can be repeated (default: none for copy, otherwise all)
    #[arg(long, value_name = "REGEX")]
    groups: Vec<String>,
    /// Add all ACLs of the source to the target
    #[arg(long, conflicts_with = "prefix")]
    acls: bool,
    /// Put this before the name of each topic and group in the target
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Go on after records that the source has deleted, although a mirror with a longer retention then loses all of its own
    #[arg(long)]
    accept_missed_records: bool,
    /// Go on with a compacted topic although its mirror may keep keys that the source has deleted
    #[arg(long)]
    accept_missed_tombstones: bool,
    /// Promote a mirror although it lacks the source's older records, as after --from-time, by a shorter retention or by compaction
    #[arg(long)]
    accept_later_start: bool,
}

// Not a doc comment, for the same reason.
#[derive(clap::Args)]
struct CreationArgs {
    /// Start at this time or age, such as 2026-11-29T08:30 or 2h (default: the first record)
    #[arg(long, value_name = "TIME", value_parser = times::parse)]
    from_time: Option<WallMillis>,
    /// Replication factor of new topics (default: the source's, as far as the target has brokers)
    #[arg(long, short, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Set a config of new topics instead of the source's; can be repeated
    #[arg(long = "topic-config", value_name = "KEY=VALUE", value_parser = pair)]
    topic_configs: Vec<(String, String)>,
}

impl SelectionArgs {
    fn options(&self, purpose: MirrorPurpose, target: &ClusterTarget) -> Result<MirrorOptions, CliError> {
        let takes_all_groups = self.groups.is_empty() && purpose != MirrorPurpose::OneTimeCopy;
        let groups = if takes_all_groups { vec![".*".to_owned()] } else { self.groups.clone() };
        let defaults = MirrorOptions::new(purpose, NamePatterns::new(&self.topics).map_err(CliError::usage)?);
        Ok(MirrorOptions {
            excluded_topics: NamePatterns::new(&self.exclude).map_err(CliError::usage)?,
            groups: NamePatterns::new(&groups).map_err(CliError::usage)?,
            prefix: self.prefix.clone().unwrap_or_default(),
            copies_acls: self.acls,
            accepts_missed_records: self.accept_missed_records,
            accepts_missed_tombstones: self.accept_missed_tombstones,
            accepts_later_start: self.accept_later_start,
            patience: defaults.patience.max(target.wait.unwrap_or_default()),
            ..defaults
        })
    }

    /// The source gets no setting from the environment, whose credentials are the target's.
    fn source(&self, wait: Option<Duration>) -> Result<ClusterTarget, CliError> {
        let in_file = bootstrap::servers_in(self.from_config.as_deref())?;
        let Some(from) = self.from.as_ref().or(in_file.as_ref()) else {
            return Err(CliError::usage("the source is missing: give --from with a profile or HOST:PORT"));
        };
        let (servers, file_of_profile) = match profile::named(from)? {
            Some(profile) => (profile.bootstrap, profile.command_config),
            None if from.contains(':') => (from.clone(), None),
            None => {
                let advice = "write HOST:PORT, or see `gregor profile list`";
                return Err(CliError::usage(format!("there is no profile '{from}': {advice}")));
            }
        };
        let servers = bootstrap::parse_addresses(&servers).map_err(CliError::usage)?;
        let client_file = self.from_config.clone().or(file_of_profile);
        let mut options = bootstrap::client_options(servers, client_file.as_deref())?;
        options.security_config_place = Some("in the file of --from-config");
        Ok(ClusterTarget { options, client_file, origin: AddressOrigin::Setting("--from"), local: None, wait })
    }

    async fn start(&self, target: ClusterTarget, options: MirrorOptions) -> Result<Mirror, CliError> {
        let remark = target.origin.remark();
        let source = connect(self.source(target.wait)?).await?;
        let target = connect(target).await?;
        source.refresh().await?;
        target.refresh().await?;
        // Clusters from container images often share their id, so only the addresses show this.
        if options.prefix.is_empty() && source.view().brokers() == target.view().brokers() {
            return Err(CliError::usage(format!(
                "the target{remark} is also the source: name the target with --bootstrap"
            )));
        }
        Ok(Mirror::new(source, target, options, Box::new(report::note)))
    }
}

impl CreationArgs {
    fn apply(self, options: MirrorOptions) -> MirrorOptions {
        let configs = self.topic_configs.into_iter().collect();
        MirrorOptions { since: self.from_time, replicas: self.replicas, configs, ..options }
    }
}

impl MirrorArgs {
    /// Runs the selected `gregor mirror` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let target = self.bootstrap.target(Intent::Change)?;
        block_on_real(Box::pin(self.command.run(target)))?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Command {
    async fn run(self, target: ClusterTarget) -> Result<(), CliError> {
        match self {
            Self::Copy { selection, creation, output } => {
                let options = creation.apply(selection.options(MirrorPurpose::OneTimeCopy, &target)?);
                copy(selection.start(target, options).await?, output).await
            }
            Self::Run { selection, creation, metrics } => {
                let options = creation.apply(selection.options(MirrorPurpose::ContinuousCopy, &target)?);
                run(selection.start(target, options).await?, metrics).await
            }
            Self::Promote { selection, moved, producers_stopped, accept_data_loss: false, output } => {
                let moved_groups = NamePatterns::new(&moved).map_err(CliError::usage)?;
                let options = MirrorOptions {
                    moved_groups,
                    are_producers_stopped: producers_stopped,
                    ..selection.options(MirrorPurpose::Promotion, &target)?
                };
                promote(selection.start(target, options).await?, output).await
            }
            Self::Promote { selection, accept_data_loss: true, output, .. } => {
                let options = selection.options(MirrorPurpose::Promotion, &target)?;
                promote_with_data_loss(&connect(target).await?, &options, output).await
            }
        }
    }
}

async fn connect(cluster: ClusterTarget) -> Result<Cluster, CliError> {
    let mut options = Box::pin(Session::connect(cluster)).await?.options();
    options.allow_auto_topic_creation = false;
    // A leader that is cut off from its cluster returns no records and no error.
    options.metadata_age_max = 2 * SYNC_PERIOD;
    Ok(Cluster::new(options))
}

async fn copy(mut mirror: Mirror, format: OutputFormat) -> Result<(), CliError> {
    task::spawn("mirror-report", report::print_progress(mirror.progress()));
    let partitions = mirror.promote().await?;
    print_finished("copied", partitions, format)
}

async fn promote(mut mirror: Mirror, format: OutputFormat) -> Result<(), CliError> {
    let reporter = task::spawn("mirror-report", report::print_progress(mirror.progress()));
    let promoted = mirror.promote().await;
    reporter.abort();

    match promoted {
        Ok(partitions) if partitions.is_empty() => print_all_promoted(format),
        Ok(partitions) => print_finished("promoted", partitions, format),
        Err(error @ MirrorError::PartlyPromoted(_)) => Err(error.into()),
        Err(refusal) => {
            Box::pin(mirror.note_other_obstacles(&refusal)).await;
            Err(nothing_promoted(&refusal))
        }
    }
}

async fn promote_with_data_loss(
    target: &Cluster,
    options: &MirrorOptions,
    format: OutputFormat,
) -> Result<(), CliError> {
    match promote_without_source(target, options, Box::new(report::note)).await {
        Ok(topics) if topics.is_empty() => print_all_promoted(format),
        Ok(topics) => {
            let changes = topics.iter().map(|topic| Ok((format!("promoted {topic}"), json!({ "topic": topic }))));
            output::print_changes(format, changes)
        }
        Err(error @ MirrorError::PartlyPromoted(_)) => Err(error.into()),
        Err(refusal) => Err(nothing_promoted(&refusal)),
    }
}

/// Prints the refusal like the other causes, so that the last line stands for all of them.
fn nothing_promoted(refusal: &MirrorError) -> CliError {
    report::note(&refusal.to_string());
    CliError::new("nothing was promoted: see the causes above")
}

fn print_all_promoted(format: OutputFormat) -> Result<(), CliError> {
    match format {
        OutputFormat::Table => println!("nothing to do: all selected topics are promoted already"),
        OutputFormat::Json => output::print_json(&json!([]))?,
    }
    Ok(())
}

/// Prints the offsets of each partition, and below a table what was done, which `verb` says.
fn print_finished(verb: &str, partitions: Vec<PartitionProgress>, format: OutputFormat) -> Result<(), CliError> {
    let topics = SortedSet::from_iter(partitions.iter().map(|partition| partition.target.topic.clone()));
    let mut rows = Vec::new();
    for partition in partitions {
        let start = partition.status.offsets.as_ref().map(|offsets| offsets.start);
        let name = partition.target;
        rows.push(vec![json!(&*name.topic), json!(name.partition), json!(start), json!(partition.status.end())]);
    }
    output::print_rows(format, &["TOPIC", "PARTITION", "START", "END"], &rows)?;

    if format == OutputFormat::Table {
        println!("{verb} {}, to which producers can now write", counted(topics.len(), "topic"));
    }
    Ok(())
}

async fn run(mut mirror: Mirror, metrics: Option<String>) -> Result<(), CliError> {
    if let Some(address) = metrics {
        let listener = Listener::bind(address.as_str()).await;
        let listener = listener
            .map_err(|error| CliError::new(supervisor::cannot_listen(&address, &error, "write another --metrics")))?;
        task::spawn("mirror-metrics", report::serve_metrics(listener, mirror.progress()));
    }
    task::spawn("mirror-report", report::print_progress(mirror.progress()));
    runtime::select! {
        signal = task::termination_requested() => Ok(signal?),
        ended = Box::pin(keep_in_sync(&mut mirror)) => ended,
    }
}

/// Returns when there is nothing left to copy. A failure that concerns only some topics or groups is printed.
async fn keep_in_sync(mirror: &mut Mirror) -> Result<(), CliError> {
    let mut notices: [WaitNotice; 3] = Default::default();
    loop {
        let topics = mirror.sync_topics().await;
        let partitions = mirror.progress().partitions();
        let mut stopped = Vec::new();
        for partition in &partitions {
            if let Some(reason) = partition.status.stop_reason() {
                stopped.push(CliError::from(MirrorError::Stopped(partition.source.clone(), reason.clone())));
            }
        }
        if stopped.len() == partitions.len() && !topics.as_ref().is_err_and(MirrorError::is_retriable) {
            output::report_failures(stopped)?;
            return Ok(topics?);
        }

        let results = [topics, mirror.sync_groups().await, Box::pin(mirror.sync_acls()).await];
        for (notice, result) in notices.iter_mut().zip(results) {
            match result {
                Ok(()) => *notice = WaitNotice::default(),
                Err(error) => notice.show(error.to_string()),
            }
        }
        time::sleep(SYNC_PERIOD).await;
    }
}
