//! `gregor topic`: topic administration, covering the common uses of `kafka-topics`.

use super::{BootstrapArgs, admin_client, leaderless};
use crate::{
    open_transactions,
    output::{self, CliError, OutputFormat, comma_list},
};
use clap::Subcommand;
use client::{
    ErrorCode, PartitionName,
    admin::{Admin, ElectionType, NewTopic},
};
use protocol::ids::{Offset, PartitionIndex};
use runtime::task::block_on_real;
use std::{collections::BTreeMap, process::ExitCode};

/// Create, list, describe, alter and delete topics, and elect their leaders
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor topic create orders -p 3 -r 3 --config min.insync.replicas=2\n  gregor topic describe orders -o json\n  gregor topic alter orders --partitions 6\n  gregor topic elect orders\n  gregor topic delete-records orders --partition 0 --before-offset 1000"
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
        /// Number of partitions; -1 uses the broker's num.partitions
        #[arg(long, short, default_value_t = -1)]
        partitions: i32,
        /// Replication factor; -1 uses the broker's default.replication.factor
        #[arg(long, short, default_value_t = -1)]
        replicas: i16,
        /// Set a topic config; can be repeated
        #[arg(long = "config", value_name = "KEY=VALUE", value_parser = pair)]
        configs: Vec<(String, String)>,
    },
    /// List topics
    List,
    /// Show the leader, replicas and in-sync replicas of each partition, and any transaction that holds it back
    Describe {
        /// Topics to describe (default: all topics)
        names: Vec<String>,
    },
    /// Increase a topic's partition count; existing records stay in their partitions
    Alter {
        /// Topic name
        name: String,
        /// New total number of partitions
        #[arg(long, short)]
        partitions: i32,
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
    /// Delete the records of a partition that precede an offset
    DeleteRecords {
        /// Topic name
        name: String,
        /// Partition to delete from
        #[arg(long, short)]
        partition: i32,
        /// First offset to keep; -1 deletes everything below the high watermark
        #[arg(long, value_name = "OFFSET", allow_negative_numbers = true)]
        before_offset: i64,
    },
    /// Delete topics and all of their records
    Delete {
        /// Topics to delete
        #[arg(required = true)]
        names: Vec<String>,
    },
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("invalid config '{text}': expected KEY=VALUE"))?;
    Ok((key.trim().into(), value.trim().into()))
}

impl TopicArgs {
    /// Runs the selected `gregor topic` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        block_on_real(async move {
            let admin = admin_client(self.bootstrap.options()?);
            match self.command {
                Command::Create { name, partitions, replicas, configs } => {
                    let configs: BTreeMap<String, String> = configs.into_iter().collect();
                    let topic = NewTopic { configs, ..NewTopic::new(&name, partitions, replicas) };
                    for (name, outcome) in admin.create_topics(&[topic], false).await? {
                        outcome.map_err(|error| CliError::new(format!("topic {name}: {error}")))?;
                        println!("created topic {name}");
                    }
                }
                Command::List => {
                    let rows: Vec<Vec<String>> =
                        admin.list_topics().await?.into_iter().map(|topic| vec![topic.name]).collect();
                    output::print_rows(self.output, &["TOPIC"], &rows)?;
                }
                Command::Describe { names } => {
                    let led = describe_partitions(&admin, &names, self.output).await?;
                    open_transactions::print_blocking(&admin, &led).await;
                }
                Command::Alter { name, partitions } => {
                    for (name, outcome) in admin.create_partitions(&BTreeMap::from([(name, partitions)]), false).await?
                    {
                        outcome.map_err(|error| CliError::new(format!("topic {name}: {error}")))?;
                        println!("topic {name} now has {partitions} partitions");
                    }
                }
                Command::Elect { name, partition, unclean } => {
                    let election = if unclean { ElectionType::Unclean } else { ElectionType::Preferred };
                    elect(&admin, &name, partition.map(PartitionIndex), election, self.output).await?;
                }
                Command::DeleteRecords { name, partition, before_offset } => {
                    let before = (before_offset != -1).then_some(Offset(before_offset));
                    let offsets = BTreeMap::from([(PartitionName::new(&name, PartitionIndex(partition)), before)]);
                    for (partition, outcome) in admin.delete_records(&offsets).await? {
                        let log_start =
                            outcome.map_err(|error| CliError::new(format!("partition {partition}: {error}")))?;
                        println!("the log start offset of {partition} is now {log_start}");
                    }
                }
                Command::Delete { names } => {
                    for (name, outcome) in admin.delete_topics(&names).await? {
                        outcome.map_err(|error| CliError::new(format!("topic {name}: {error}")))?;
                        println!("deleted topic {name}");
                    }
                }
            }
            Ok::<_, CliError>(())
        })?;
        Ok(ExitCode::SUCCESS)
    }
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
    if let Some(only) = only {
        partitions.retain(|partition| partition.partition == only);
        if partitions.is_empty() {
            return Err(CliError::new(format!("topic {name} has no partition {only}")));
        }
    }
    let names: Vec<_> = partitions.iter().map(|partition| PartitionName::new(name, partition.partition)).collect();
    let outcomes = admin.elect_leaders(election, &names).await?;
    let (mut rows, mut advice, mut failed) = (Vec::new(), Vec::new(), 0);
    for partition in &partitions {
        let key = format!("{name}-{}", partition.partition);
        let result = match outcomes.get(&key).ok_or_else(|| CliError::new(format!("the response omits {key}")))? {
            Ok(()) => "elected".to_owned(),
            Err(error) if error.code() == Some(ErrorCode::ElectionNotNeeded) => "no election needed".to_owned(),
            Err(error) => {
                failed += 1;
                advice.extend(leaderless::advise(name, partition));
                error.to_string()
            }
        };
        rows.push(vec![name.to_owned(), partition.partition.to_string(), result]);
    }
    output::print_rows(format, &["TOPIC", "PARTITION", "RESULT"], &rows)?;
    advice.iter().for_each(|line| eprintln!("gregor: {line}"));
    match failed {
        0 => Ok(()),
        _ => Err(CliError::new(format!("the election failed for {failed} of {} partitions", rows.len()))),
    }
}

/// Prints the partitions of the named topics, or of all topics if `names` is empty. Returns those with a leader.
pub async fn describe_partitions(
    admin: &Admin,
    names: &[String],
    format: OutputFormat,
) -> Result<Vec<PartitionName>, CliError> {
    let names: Vec<String> = if names.is_empty() {
        admin.list_topics().await?.into_iter().map(|topic| topic.name).collect()
    } else {
        names.to_vec()
    };
    let (mut rows, mut advice, mut led) = (Vec::new(), Vec::new(), Vec::new());
    for (name, outcome) in admin.describe_topics(&names).await? {
        let topic = outcome.map_err(|error| CliError::new(format!("topic {name}: {error}")))?;
        for partition in topic.partitions {
            advice.extend(leaderless::advise(&name, &partition));
            led.extend(partition.leader.map(|_| PartitionName::new(&name, partition.partition)));
            rows.push(vec![
                name.clone(),
                partition.partition.to_string(),
                partition.leader.map_or_else(|| "none".into(), |leader| leader.to_string()),
                partition.leader_epoch.to_string(),
                comma_list(&partition.replicas),
                comma_list(&partition.isr),
            ]);
        }
    }
    output::print_rows(format, &["TOPIC", "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR"], &rows)?;
    advice.iter().for_each(|line| eprintln!("gregor: {line}"));
    Ok(led)
}
