//! `gregor topic`: topic administration, covering the common uses of `kafka-topics`.

mod partitions;
mod repair;
mod restore;

use super::{
    BootstrapArgs, Intent,
    moves::MoveArgs,
    partition_table::{InternalTopics, is_internal},
};
use crate::{
    output::{self, ChangeReport, CliError, OutputFormat},
    session::{Dependency, Session},
    transaction_hints,
};
use administration::{
    changes::ChangeFailure,
    config_values,
    health::{is_under_replicated, leaderless},
    placement::PlacementGoal,
    record_deletion::RecordDeletion,
};
use clap::Subcommand;
use client::{
    BrokerId, ClientError, ErrorCode, PartitionName,
    admin::{Admin, AdminResults, ElectionType, NewTopic, TopicDescription},
};
use collections::SortedMap;
use protocol::ids::{Offset, PartitionIndex};
use runtime::task::block_on_real;
use serde_json::{Value, json};
use std::process::ExitCode;

/// Create, list, describe, alter and delete topics, move their partitions and elect their leaders
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor topic create orders -p 3 -r 3 --config min.insync.replicas=2\n  gregor topic describe orders -o json\n  gregor topic alter orders --partitions 6\n  gregor topic alter orders --replicas 3 --throttle 50MB --execute\n  gregor topic reassign orders --partition 0 --to 3,1,2 --execute\n  gregor topic elect orders\n  gregor topic repair orders\n  gregor topic delete-records orders --partition 0 --before-offset 1000"
)]
pub struct TopicArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Output format
    #[arg(long, short, value_enum, default_value = "table", global = true)]
    output: OutputFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a topic
    Create {
        /// Topic name
        name: String,
        /// Number of partitions; -1 uses the controller's num.partitions
        #[arg(long, short, value_name = "COUNT", default_value_t = -1, allow_negative_numbers = true)]
        partitions: i32,
        /// Replication factor; -1 uses the controller's default.replication.factor
        #[arg(long, short, alias = "replication-factor", value_name = "COUNT")]
        #[arg(default_value_t = -1, allow_negative_numbers = true)]
        replicas: i16,
        /// Set a topic config, such as retention.ms=7d or segment.bytes=1GiB; can be repeated
        #[arg(long = "config", value_name = "KEY=VALUE", value_parser = pair)]
        configs: Vec<(String, String)>,
    },
    /// List the topics with their partition count, replication factor and health
    List {
        /// Also list the internal topics, such as __consumer_offsets and _schemas
        #[arg(long)]
        internal: bool,
    },
    /// Show the leader, replicas, in-sync replicas and offsets of each partition, and any transaction that holds it back
    ///
    /// SYNCS says whether a record is committed only once it is synced, because all in-sync replicas are on one machine.
    /// MACHINE is the leader's.
    Describe {
        /// Topics to describe (default: all topics, with one line for the internal ones)
        names: Vec<String>,
    },
    /// Add partitions to a topic, or change its replication factor
    #[command(group = clap::ArgGroup::new("change").required(true))]
    Alter {
        /// Topic name
        name: String,
        /// New total number of partitions; existing records stay in their partitions
        #[arg(long, short, value_name = "COUNT", group = "change")]
        #[arg(conflicts_with_all = ["execute", "throttle", "concurrency", "interrupt_writes"])]
        partitions: Option<i32>,
        /// New replication factor; prints a plan that spreads the replicas over the racks, and applies it only with
        /// --execute
        #[arg(long, short, alias = "replication-factor", value_name = "COUNT", group = "change")]
        replicas: Option<usize>,
        #[command(flatten)]
        options: MoveArgs,
    },
    /// Move a partition to other brokers, or change its preferred leader; prints the plan, and applies it only with
    /// --execute
    Reassign {
        /// Topic name
        name: String,
        /// Partition to move
        #[arg(long, short)]
        partition: i32,
        /// All its new replicas, preferred leader first
        #[arg(long, required = true, value_name = "ID,..", value_delimiter = ',')]
        to: Vec<i32>,
        #[command(flatten)]
        options: MoveArgs,
    },
    /// Make the preferred replicas the leaders, or with --unclean give a leader to partitions that have none
    Elect {
        /// Topic name
        name: String,
        /// Partition to elect a leader for (default: all partitions)
        #[arg(long, short)]
        partition: Option<i32>,
        /// Elect the most complete available replica; acknowledged records that it does not have are lost
        #[arg(long)]
        unclean: bool,
    },
    /// Delete the records that precede an offset, in one partition or in all
    ///
    /// It deletes nothing unless each of the partitions has a leader that responds, and reaches the offset.
    DeleteRecords {
        /// Topic name
        name: String,
        /// Partition to delete from
        #[arg(long, short, required_unless_present = "all_partitions")]
        partition: Option<i32>,
        /// Delete from every partition
        #[arg(long, conflicts_with = "partition")]
        all_partitions: bool,
        /// First offset to keep; -1 deletes everything below the high watermark
        #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
        before_offset: i64,
    },
    Repair(repair::RepairArgs),
    Restore(restore::RestoreArgs),
    /// Delete topics and all of their records
    ///
    /// The files stay for `file.delete.delay.ms`, one minute by default, or until a broker that stops before then starts again.
    Delete {
        /// Topics to delete
        #[arg(required = true)]
        names: Vec<String>,
        /// Allow internal topics, with which committed offsets, transactions or schemas are lost
        #[arg(long)]
        internal: bool,
    },
}

pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("invalid config '{text}': expected KEY=VALUE"))?;
    Ok((key.trim().into(), config_values::parse(key.trim(), value.trim())?))
}

impl TopicArgs {
    /// Runs the selected `gregor topic` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        block_on_real(async move {
            let session = self.bootstrap.connect(self.command.intent()).await?;
            let dependency = self.command.dependency();
            let work = Box::pin(self.command.run(&session, self.output));
            match dependency {
                Some(dependency) => session.watch(dependency, work).await,
                None => work.await,
            }
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Command {
    fn intent(&self) -> Intent {
        match self {
            Self::List { .. } | Self::Describe { .. } => Intent::Read,
            Self::Alter { partitions: None, options, .. } | Self::Reassign { options, .. } => {
                Intent::change_if(options.execute)
            }
            Self::Repair(repair) => Intent::change_if(repair.accept_data_loss),
            Self::Restore(restore) => Intent::change_if(restore.name.is_some()),
            Self::Create { .. }
            | Self::Alter { .. }
            | Self::Elect { .. }
            | Self::DeleteRecords { .. }
            | Self::Delete { .. } => Intent::Change,
        }
    }

    /// Returns `None` for a command that says itself what it waits for.
    fn dependency(&self) -> Option<Dependency> {
        Some(match self {
            Self::Repair(_) | Self::Restore(_) | Self::Reassign { .. } | Self::Alter { partitions: None, .. } => {
                return None;
            }
            Self::List { .. } | Self::Describe { .. } => Dependency::Brokers,
            Self::Create { .. } | Self::Alter { .. } | Self::Elect { .. } | Self::Delete { .. } => {
                Dependency::Controller
            }
            Self::DeleteRecords { name, partition, .. } => {
                Dependency::ChangeLog(name.clone(), partition.map(PartitionIndex))
            }
        })
    }

    async fn run(self, session: &Session, format: OutputFormat) -> Result<(), CliError> {
        let admin = &session.admin;
        match self {
            Self::Create { name, partitions, replicas, configs } => {
                let configs: SortedMap<String, String> = configs.into_iter().collect();
                let topic = NewTopic { configs, ..NewTopic::new(&name, partitions, replicas) };
                let outcomes = admin.create_topics(&[topic], false).await;
                report(session, format, &[name], outcomes, |name, created| {
                    let partitions = created.partitions;
                    let replicas = created.replication_factor;
                    let object = json!({ "topic": name, "partitions": partitions, "replication_factor": replicas });
                    (format!("created topic {name}"), object)
                })
                .await
            }
            Self::List { internal } => list(admin, internal, format).await,
            Self::Describe { names } => describe(session, &names, format).await,
            Self::Alter { name, partitions: None, replicas, options } => {
                session.watch(Dependency::Brokers, session.require_topic(&name, None)).await?;
                let goal = PlacementGoal::Factor(name, replicas.expect("the group requires one of the two options"));
                Box::pin(options.pursue(&goal, session, format)).await
            }
            Self::Reassign { name, partition, to, options } => {
                let tp = PartitionName::new(&name, PartitionIndex(partition));
                session.watch(Dependency::Brokers, session.require_topic(&name, Some(tp.partition))).await?;
                let goal = PlacementGoal::Replicas(tp, to.into_iter().map(BrokerId).collect());
                Box::pin(options.pursue(&goal, session, format)).await
            }
            Self::Alter { name, partitions: Some(partitions), .. } => {
                session.require_topic(&name, None).await?;
                let outcomes = admin.create_partitions(&SortedMap::from([(name.clone(), partitions)]), false).await;
                report(session, format, &[name], outcomes, |name, ()| {
                    let object = json!({ "topic": name, "partitions": partitions });
                    (format!("topic {name} now has {partitions} partitions"), object)
                })
                .await
            }
            Self::Elect { name, partition, unclean } => {
                let election = if unclean { ElectionType::Unclean } else { ElectionType::Preferred };
                session.require_topic(&name, partition.map(PartitionIndex)).await?;
                elect(admin, &name, partition.map(PartitionIndex), election, format).await
            }
            Self::DeleteRecords { name, partition, before_offset, .. } => {
                let partition = partition.map(PartitionIndex);
                session.require_topic(&name, partition).await?;
                let before = (before_offset != -1).then_some(Offset(before_offset));
                let patience = session.target().wait.unwrap_or_default();
                let deletion = RecordDeletion { topic: name.clone(), partition, before, patience };
                let starts = Box::pin(deletion.run(&session.cluster, session.timeout)).await;
                let starts = starts.map_err(|failure| CliError::of_change(format!("topic {name}"), failure))?;
                let outcomes = starts.into_iter().map(|(tp, start)| {
                    let object = json!({ "topic": name, "partition": tp.partition.0, "log_start_offset": start.0 });
                    Ok((format!("the log start offset of {tp} is now {start}"), object))
                });
                output::print_changes(format, outcomes)
            }
            Self::Repair(args) => Box::pin(args.run(session, format)).await,
            Self::Restore(args) => Box::pin(args.run(session, format)).await,
            Self::Delete { names, internal } => {
                if !internal && let Some(name) = names.iter().find(|name| is_internal(name)) {
                    return Err(CliError::usage(format!(
                        "{name} is an internal topic, on which clients depend: add --internal to delete it anyway"
                    )));
                }
                let describe = |name: &str, ()| (format!("deleted topic {name}"), json!({ "topic": name }));
                report(session, format, &names, admin.delete_topics(&names).await, describe).await
            }
        }
    }
}

/// Describes the topics that the user may see, except one that is deleted meanwhile.
pub(super) async fn describe_all(admin: &Admin) -> Result<SortedMap<String, TopicDescription>, CliError> {
    let names: Vec<String> = admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
    let mut topics = SortedMap::new();
    for (name, outcome) in admin.describe_topics(&names).await? {
        match outcome {
            Ok(topic) => drop(topics.insert(name, topic)),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => return Err(CliError::new(format!("topic {name}: {error}"))),
        }
    }
    Ok(topics)
}

async fn list(admin: &Admin, with_internal: bool, format: OutputFormat) -> Result<(), CliError> {
    let row = |(name, TopicDescription { partitions, .. }): (String, TopicDescription)| {
        vec![
            json!(name),
            json!(partitions.len()),
            // A partition that is being reassigned has its old and its new replicas.
            json!(partitions.iter().map(|partition| partition.replicas.len()).min()),
            json!(partitions.iter().filter(|partition| is_under_replicated(partition)).count()),
            json!(partitions.iter().filter(|partition| partition.leader.is_none()).count()),
        ]
    };
    let shown = describe_all(admin).await?.into_iter().filter(|(name, _)| with_internal || !is_internal(name));
    let rows: Vec<_> = shown.map(row).collect();
    output::print_rows(format, &["TOPIC", "PARTITIONS", "REPLICATION-FACTOR", "UNDER-REPLICATED", "OFFLINE"], &rows)
}

/// Prints the result of a change for each topic, and fails if any has failed.
async fn report<T>(
    session: &Session,
    format: OutputFormat,
    names: &[String],
    outcomes: Result<AdminResults<T>, ClientError>,
    describe: impl Fn(&str, T) -> ChangeReport,
) -> Result<(), CliError> {
    let mut changes = Vec::new();
    for (name, outcome) in
        outcomes.map_err(|error| CliError::of_change(format!("topic {}", names.join(", ")), error))?
    {
        changes.push(match outcome {
            Ok(result) => Ok(describe(&name, result)),
            Err(error) => Err(session.topic_error(&name, &error).await),
        });
    }
    output::print_changes(format, changes)
}

/// Runs an election for one partition of a topic, or for all, and prints the results. A partition that needs no
/// election is not an error.
async fn elect(
    admin: &Admin,
    name: &str,
    only: Option<PartitionIndex>,
    election: ElectionType,
    format: OutputFormat,
) -> Result<(), CliError> {
    let mut partitions = Vec::new();
    for outcome in admin.describe_topics(&[name.to_owned()]).await?.into_values() {
        partitions.extend(outcome.map_err(|error| CliError::new(format!("topic {name}: {error}")))?.partitions);
    }
    partitions.retain(|partition| only.is_none_or(|only| partition.partition == only));
    let names: Vec<_> = partitions.iter().map(|partition| PartitionName::new(name, partition.partition)).collect();
    let outcomes = admin.elect_leaders(election, &names).await;
    let outcomes = outcomes.map_err(|error| CliError::of_change(format!("topic {name}"), error))?;
    let mut rows = Vec::new();
    let mut advice = Vec::new();
    let mut failed = 0;
    for partition in &partitions {
        let key = format!("{name}-{}", partition.partition);
        let result = match outcomes.get(&key).ok_or_else(|| CliError::new(format!("the response omits {key}")))? {
            Ok(()) => "elected".to_owned(),
            Err(error) if error.code() == Some(ErrorCode::ElectionNotNeeded) => "no election needed".to_owned(),
            Err(error) => {
                failed += 1;
                advice.extend(leaderless::advise(name, partition));
                ChangeFailure::from(error.clone()).to_string()
            }
        };
        rows.push(vec![Value::from(name), partition.partition.0.into(), result.into()]);
    }
    output::print_rows(format, &["TOPIC", "PARTITION", "RESULT"], &rows)?;
    for line in &advice {
        eprintln!("gregor: {line}");
    }
    match failed {
        0 => Ok(()),
        _ => Err(CliError::new(format!("the election failed for {failed} of {} partitions", rows.len()))),
    }
}

/// Prints the partitions of the named topics, or of all topics if `names` is empty.
async fn describe(session: &Session, names: &[String], format: OutputFormat) -> Result<(), CliError> {
    for name in names {
        session.require_topic(name, None).await?;
    }
    let summarizes = names.is_empty() && format == OutputFormat::Table;
    let names: Vec<String> = match names {
        [] => session.admin.list_topics().await?.into_iter().map(|topic| topic.name).collect(),
        names => names.to_vec(),
    };
    let mut topics = SortedMap::new();
    for (name, outcome) in session.admin.describe_topics(&names).await? {
        let topic = outcome.map_err(|error| CliError::new(format!("topic {name}: {error}")))?;
        topics.insert(name, topic);
    }
    let shown = || topics.iter().filter(|(name, _)| !(summarizes && is_internal(name)));
    let reports = Box::pin(session.survey_tiers(&topics)).await;
    let (ranges, machines) = Box::pin(partitions::survey(session, shown().collect())).await;
    partitions::print(shown().collect(), &ranges, &reports, &machines, format)?;
    if summarizes {
        InternalTopics::of(&topics).print();
    }
    for (name, topic) in shown() {
        let advice = topic.partitions.iter().filter_map(|partition| leaderless::advise(name, partition));
        for line in advice {
            eprintln!("gregor: {line}");
        }
    }
    let mut led = Vec::new();
    for (name, topic) in &topics {
        let partitions = topic.partitions.iter().filter(|it| it.leader.is_some_and(|id| !session.has_fault(id)));
        led.extend(partitions.map(|partition| PartitionName::new(name, partition.partition)));
    }
    transaction_hints::print_blocking(&session.admin, &led).await;
    Ok(())
}
