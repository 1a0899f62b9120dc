//! `gregor transaction`: transaction administration, the equivalent of `kafka-transactions`.

use super::{BootstrapArgs, Intent};
use crate::{
    output::{self, ChangeReport, CliError, OutputFormat},
    session::{Access, Dependency, Session, did_you_mean},
};
use administration::shell;
use administration::{
    consumer_groups::by_topic,
    open_transactions::{self, Diagnosis},
};
use clap::Subcommand;
use client::{
    ClientError, PartitionName,
    admin::{Admin, TransactionDescription, TransactionFilter},
};
use collections::SortedSet;
use metadata::config::duration;
use protocol::{
    error_code::ErrorCode,
    ids::{Offset, PartitionIndex, ProducerId},
};
use runtime::{task::block_on_real, time};
use serde_json::{Value, json};
use std::{process::ExitCode, time::Duration};
use transactions::metadata::TransactionState;

/// List, describe and abort transactions, and find hanging ones
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor transaction list --state ongoing\n  gregor transaction describe billing-1\n  gregor transaction abort billing-1\n  gregor transaction find-hanging"
)]
pub struct TransactionArgs {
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
    /// List transactional ids with their state, producer id and coordinator
    #[command(
        after_help = "Examples:\n  gregor transaction list\n  gregor transaction list --state ongoing --running-for 30s -o json"
    )]
    List {
        /// List only the ids in these states: Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort
        #[arg(long, value_name = "STATE,..", value_delimiter = ',', value_parser = state)]
        state: Vec<String>,
        /// List only the ids of these producers
        #[arg(long, value_name = "ID,..", value_delimiter = ',')]
        producer_id: Vec<i64>,
        /// List only the ids whose current or last transaction began longer ago than this
        #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
        running_for: Option<Duration>,
        /// List only the ids that match this regular expression in full
        #[arg(long, value_name = "REGEX")]
        pattern: Option<String>,
    },
    /// Show the producer, start time and partitions of transactions
    #[command(after_help = "Examples:\n  gregor transaction describe billing-1 billing-2 -o json")]
    Describe {
        /// Transactional ids to describe
        #[arg(required = true, value_name = "TRANSACTIONAL_ID")]
        ids: Vec<String>,
    },
    Abort(AbortArgs),
    /// Find transactions that are open in a partition, but that no coordinator knows
    ///
    /// A hanging transaction holds back the partition's read_committed consumers and its compaction until it is aborted.
    #[command(
        after_help = "Examples:\n  gregor transaction find-hanging\n  gregor transaction find-hanging --topic orders --partition 0"
    )]
    FindHanging {
        /// Search only this topic (default: all topics)
        #[arg(long)]
        topic: Option<String>,
        /// Search only this partition
        #[arg(long, short, requires = "topic")]
        partition: Option<i32>,
    },
}

/// Abort an open transaction and fence its producer, or abort a hanging transaction in one partition
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor transaction abort billing-1\n  gregor transaction abort --topic orders --partition 0 --start-offset 4711"
)]
struct AbortArgs {
    /// Transactional id whose coordinator aborts the transaction in all of its partitions
    #[arg(required_unless_present = "topic", conflicts_with_all = ["topic", "partition", "start_offset", "force"])]
    transactional_id: Option<String>,
    /// Topic of the hanging transaction
    #[arg(long, requires_all = ["partition", "start_offset"])]
    topic: Option<String>,
    /// Partition of the hanging transaction
    #[arg(long, short)]
    partition: Option<i32>,
    /// First offset of the hanging transaction, as find-hanging prints it
    #[arg(long, value_name = "OFFSET")]
    start_offset: Option<i64>,
    /// Do not ask the coordinators; the transaction may then commit in its other partitions
    #[arg(long)]
    force: bool,
}

fn state(text: &str) -> Result<String, String> {
    let known = TransactionState::ALL.map(TransactionState::name);
    let found = known.iter().find(|name| name.eq_ignore_ascii_case(text.trim())).map(|name| (*name).to_owned());
    found.ok_or_else(|| format!("unknown transaction state {text}: expected one of {}", known.join(", ")))
}

impl TransactionArgs {
    /// Runs the selected `gregor transaction` subcommand.
    pub fn run(self) -> Result<ExitCode, CliError> {
        block_on_real(async move {
            let session = self.bootstrap.connect(self.command.intent()).await?;
            session.watch(self.command.dependency(), self.command.run(&session, self.output)).await
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Command {
    fn intent(&self) -> Intent {
        match self {
            Self::List { .. } | Self::Describe { .. } | Self::FindHanging { .. } => Intent::Read,
            Self::Abort(_) => Intent::Change,
        }
    }

    fn dependency(&self) -> Dependency {
        match self {
            Self::List { .. } => Dependency::Brokers,
            Self::Describe { ids } => Dependency::Transactions(ids.clone(), Access::Read),
            Self::Abort(AbortArgs { topic: Some(topic), partition: Some(index), .. }) => {
                Dependency::ChangeLog(topic.clone(), Some(PartitionIndex(*index)))
            }
            Self::Abort(abort) => {
                Dependency::Transactions(abort.transactional_id.iter().cloned().collect(), Access::Change)
            }
            Self::FindHanging { .. } => Dependency::Transactions(Vec::new(), Access::Read),
        }
    }

    async fn run(self, session: &Session, format: OutputFormat) -> Result<(), CliError> {
        let admin = &session.admin;
        match self {
            Self::List { state, producer_id, running_for, pattern } => {
                let producer_ids = producer_id.into_iter().map(ProducerId).collect();
                let filter = TransactionFilter { states: state, producer_ids, running_for, id_pattern: pattern };
                list(admin, &filter, format).await
            }
            Self::Describe { ids } => describe(admin, ids, format).await,
            Self::Abort(abort) => output::print_changes(format, [Box::pin(abort.run(session)).await]),
            Self::FindHanging { topic, partition } => {
                let partition = partition.map(PartitionIndex);
                if let Some(topic) = &topic {
                    session.require_topic(topic, partition).await?;
                }
                Box::pin(find_hanging(admin, topic.as_deref(), partition, format)).await
            }
        }
    }
}

async fn list(admin: &Admin, filter: &TransactionFilter, format: OutputFormat) -> Result<(), CliError> {
    let listed = admin.list_transactions(filter).await?.into_iter();
    let rows: Vec<Vec<Value>> = listed
        .map(|(id, one)| vec![id.into(), one.state.into(), one.producer_id.0.into(), one.coordinator.0.into()])
        .collect();
    output::print_rows(format, &["TRANSACTIONAL-ID", "STATE", "PRODUCER-ID", "COORDINATOR"], &rows)
}

/// Converts a coordinator's error for one transactional id into a one-line message.
async fn failure(admin: &Admin, id: &str, error: &ClientError) -> CliError {
    CliError::new(match error.code() {
        Some(ErrorCode::TransactionalIdNotFound) => {
            let known = Box::pin(admin.list_transactions(&TransactionFilter::default())).await.unwrap_or_default();
            format!("transactional id {id} does not exist{}", did_you_mean(id, known.into_keys().filter(|it| it != id)))
        }
        Some(ErrorCode::ConcurrentTransactions) => format!(
            "the transaction of {id} is decided, but a partition has not accepted its marker yet (see `{}`)",
            shell::command("transaction describe", id, &[], &[])
        ),
        _ => format!("transactional id {id}: {error}"),
    })
}

async fn describe(admin: &Admin, ids: Vec<String>, format: OutputFormat) -> Result<(), CliError> {
    let mut rows = Vec::new();
    let mut failures = Vec::new();
    for (id, outcome) in admin.describe_transactions(&ids.into_iter().collect()).await {
        match outcome {
            Ok(described) => rows.push(row(id, described)),
            Err(error) => failures.push(failure(admin, &id, &error).await),
        }
    }
    let headings = [
        "TRANSACTIONAL-ID",
        "STATE",
        "PRODUCER-ID",
        "EPOCH",
        "COORDINATOR",
        "TIMEOUT-MS",
        "STARTED",
        "OPEN-MS",
        "PARTITIONS",
    ];
    if !rows.is_empty() {
        output::print_rows(format, &headings, &rows)?;
    }
    output::report_failures(failures)
}

fn row(id: String, described: TransactionDescription) -> Vec<Value> {
    let open_since = described.start.filter(|_| !described.partitions.is_empty());
    vec![
        id.into(),
        described.state.into(),
        described.producer.id.0.into(),
        described.producer.epoch.0.into(),
        described.coordinator.0.into(),
        described.timeout_ms.into(),
        described.start.map(|start| time::format_wall(start.0)).into(),
        open_since.map(|start| (time::wall_now() - start.0).max(0)).into(),
        json!(by_topic(&described.partitions)),
    ]
}

async fn find_hanging(
    admin: &Admin,
    topic: Option<&str>,
    partition: Option<PartitionIndex>,
    format: OutputFormat,
) -> Result<(), CliError> {
    let partitions = open_transactions::select_partitions(admin, topic, partition, None).await?;
    let open = open_transactions::find(admin, &partitions, None).await?;
    let hanging = open_transactions::diagnose(admin, open).await?.into_iter().filter(|one| one.owner().is_none());
    let row = |Diagnosis { open, transactional_id }| -> Vec<Value> {
        vec![
            (&*open.partition.topic).into(),
            open.partition.partition.0.into(),
            open.start_offset.0.into(),
            open.state.producer.id.0.into(),
            open.state.producer.epoch.0.into(),
            transactional_id.map(|(id, _)| id).into(),
            time::format_wall(open.state.last_timestamp.0).into(),
        ]
    };
    let headings = ["TOPIC", "PARTITION", "START-OFFSET", "PRODUCER-ID", "EPOCH", "TRANSACTIONAL-ID", "LAST-WRITTEN"];
    let rows: Vec<_> = hanging.map(row).collect();
    if rows.is_empty() && format == OutputFormat::Table {
        println!("no hanging transaction in {} partitions", partitions.len());
        return Ok(());
    }
    output::print_rows(format, &headings, &rows)
}

impl AbortArgs {
    async fn run(self, session: &Session) -> Result<ChangeReport, CliError> {
        let admin = &session.admin;
        match (self.transactional_id, self.topic, self.partition, self.start_offset) {
            (Some(id), ..) => abort_at_coordinator(admin, id).await,
            (None, Some(topic), Some(index), Some(offset)) => {
                let partition = PartitionName::new(&topic, PartitionIndex(index));
                session.require_topic(&topic, Some(partition.partition)).await?;
                abort_in_partition(admin, &partition, Offset(offset), self.force).await
            }
            _ => Err(CliError::usage("specify a transactional id, or --topic, --partition and --start-offset")),
        }
    }
}

async fn abort_at_coordinator(admin: &Admin, id: String) -> Result<ChangeReport, CliError> {
    let ids = SortedSet::from([id.clone()]);
    for (id, outcome) in admin.describe_transactions(&ids).await {
        let state = match outcome {
            Ok(described) => described.state,
            Err(error) => return Err(failure(admin, &id, &error).await),
        };
        if state != TransactionState::Ongoing.name() {
            return Err(CliError::new(format!(
                "transactional id {id} has no transaction to abort: its state is {state}"
            )));
        }
    }
    if let Some(Err(error)) = admin.fence_producers(&ids).await.remove(&id) {
        if error.code() == Some(ErrorCode::ConcurrentTransactions) {
            return Err(failure(admin, &id, &error).await);
        }
        return Err(CliError::of_change(format!("transactional id {id}"), error));
    }
    // The producer may have committed since it was described.
    let sentence = format!("fenced the producer of {id}, and aborted what it had not committed");
    Ok((sentence, json!({ "transactional_id": id })))
}

async fn abort_in_partition(
    admin: &Admin,
    partition: &PartitionName,
    start_offset: Offset,
    force: bool,
) -> Result<ChangeReport, CliError> {
    let missing = || CliError::new(format!("no open transaction starts at offset {start_offset} of {partition}"));
    let open = open_transactions::find_at(admin, partition, start_offset).await?.ok_or_else(missing)?;
    if !force {
        let diagnosis = open_transactions::diagnose(admin, vec![open.clone()]).await?.pop().ok_or_else(missing)?;
        if let Some((id, described)) = diagnosis.owner() {
            let advice = if described.state == TransactionState::Ongoing.name() {
                format!("run `{}`", shell::command("transaction abort", id, &[], &[]))
            } else {
                "wait for its markers".to_owned()
            };
            return Err(CliError::new(format!(
                "the transaction is not hanging, but {} at the coordinator of {id}: {advice}, or give up its atomicity \
                 with --force",
                described.state
            )));
        }
    }
    open.abort(admin).await.map_err(|error| CliError::of_change(format!("partition {partition}"), error))?;
    Ok((
        format!("aborted the transaction of {} at offset {start_offset} of {partition}", open.state.producer),
        json!({ "topic": &*partition.topic, "partition": partition.partition.0, "start_offset": start_offset.0 }),
    ))
}
