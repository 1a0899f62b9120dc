//! `kafka-transactions` (`org.apache.kafka.tools.TransactionsCommand`).

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, ZOOKEEPER, broker_message, check_invalid_args,
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::output::{CliError, comma_list};
use administration::open_transactions::{self, OpenTransaction};
use client::{
    ClientError, PartitionName,
    admin::{Admin, ProducerDescription, TransactionFilter},
};
use collections::SortedSet;
use protocol::{
    ids::{BrokerId, CoordinatorEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId},
    transaction::ProducerIdAndEpoch,
};
use runtime::{task::block_on_real, time};
use std::{process::ExitCode, str::FromStr, time::Duration};

pub const TOOL: Tool = Tool {
    name: "kafka-transactions",
    about: "This tool is used to analyze the transactional state of producers in the cluster. It can be used to detect \
            and recover from hanging transactions.\n\n\
            Commands: list, describe, describe-producers, abort, find-hanging, forceTerminateTransaction",
    options: OPTIONS,
    unsupported: &[ZOOKEEPER],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    COMMAND_CONFIG,
    OptionSpec::value(&["--duration-filter"], "MS", "list: only transactions that run longer than this."),
    OptionSpec::value(&["--transactional-id-pattern"], "REGEX", "list: only the transactional ids that match."),
    OptionSpec::value(&["--transactional-id"], "ID", "describe: the transactional id."),
    OptionSpec::value(&["--transactionalId"], "ID", "forceTerminateTransaction: the transactional id."),
    OptionSpec::value(&["--topic"], "TOPIC", "describe-producers, abort, find-hanging: the topic."),
    OptionSpec::value(&["--partition"], "PARTITION", "describe-producers, abort, find-hanging: the partition."),
    OptionSpec::value(&["--broker-id"], "ID", "describe-producers, find-hanging: ask this replica, not the leader."),
    OptionSpec::value(&["--start-offset"], "OFFSET", "abort: the start offset of the transaction."),
    OptionSpec::value(&["--producer-id"], "ID", "abort: the producer id, instead of --start-offset."),
    OptionSpec::value(&["--producer-epoch"], "EPOCH", "abort: the producer epoch, with --producer-id."),
    OptionSpec::value(&["--coordinator-epoch"], "EPOCH", "abort: the coordinator epoch, with --producer-id."),
    OptionSpec::value(
        &["--max-transaction-timeout"],
        "MINUTES",
        "find-hanging: only transactions that were last written longer ago than this (15 by default).",
    ),
];

/// The commands that accept each option.
const COMMANDS_OF_OPTIONS: &[(&str, &[&str])] = &[
    ("--duration-filter", &["list"]),
    ("--transactional-id-pattern", &["list"]),
    ("--transactional-id", &["describe"]),
    ("--transactionalId", &["forceTerminateTransaction"]),
    ("--topic", &["describe-producers", "abort", "find-hanging"]),
    ("--partition", &["describe-producers", "abort", "find-hanging"]),
    ("--broker-id", &["describe-producers", "find-hanging"]),
    ("--start-offset", &["abort"]),
    ("--producer-id", &["abort"]),
    ("--producer-epoch", &["abort"]),
    ("--coordinator-epoch", &["abort"]),
    ("--max-transaction-timeout", &["find-hanging"]),
];

const MINUTE_MS: i64 = 60_000;

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let [command] = &options.positional[..] else {
        return Err(CliError::new("Exactly one command must be specified: see kafka-transactions --help"));
    };
    check_invalid_args(options, command, COMMANDS_OF_OPTIONS)?;
    let config = ToolClientConfig::new(options)?;
    block_on_real(async {
        let admin = config.admin();
        match command.as_str() {
            "list" => list(&admin, options).await,
            "describe" => describe(&admin, options).await,
            "describe-producers" => describe_producers(&admin, options).await,
            "abort" => Box::pin(abort(&admin, options)).await,
            "find-hanging" => Box::pin(find_hanging(&admin, options)).await,
            "forceTerminateTransaction" => force_terminate(&admin, options).await,
            other => Err(CliError::new(format!("Unexpected command {other}: see kafka-transactions --help"))),
        }
    })?;
    Ok(ExitCode::SUCCESS)
}

fn failed_to(action: &str, error: &ClientError) -> CliError {
    CliError::new(format!("Failed to {action}: {}", broker_message(error)))
}

fn required_number<T: FromStr>(options: &ToolOptions, name: &'static str) -> Result<T, OptionError> {
    options.number(name)?.ok_or(OptionError::Missing(name.trim_start_matches('-')))
}

fn required_partition(options: &ToolOptions) -> Result<PartitionName, OptionError> {
    Ok(PartitionName::new(options.required("--topic")?, PartitionIndex(required_number(options, "--partition")?)))
}

fn or_none(value: Option<i64>) -> String {
    value.map_or_else(|| "None".to_owned(), |value| value.to_string())
}

/// Prints padded cells, each followed by a tab (`ToolsUtils.prettyPrintTable`).
fn print_table<const N: usize>(headings: [&str; N], rows: impl Iterator<Item = [String; N]>) {
    let rows: Vec<[String; N]> = std::iter::once(headings.map(String::from)).chain(rows).collect();
    let widths: [usize; N] =
        std::array::from_fn(|column| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default());
    for row in rows {
        let cells: Vec<String> = row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        println!("{}\t", cells.join("\t"));
    }
}

async fn list(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    let duration_ms = options.number::<i64>("--duration-filter")?.and_then(|ms| u64::try_from(ms).ok());
    let filter = TransactionFilter {
        running_for: duration_ms.map(Duration::from_millis),
        id_pattern: options.get("--transactional-id-pattern").map(String::from),
        ..TransactionFilter::default()
    };
    let listed = admin.list_transactions(&filter).await.map_err(|error| failed_to("list transactions", &error))?;
    let rows =
        listed.into_iter().map(|(id, one)| [id, one.coordinator.to_string(), one.producer_id.to_string(), one.state]);
    print_table(["TransactionalId", "Coordinator", "ProducerId", "TransactionState"], rows);
    Ok(())
}

async fn describe(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    let ids = SortedSet::from([options.required("--transactional-id")?.to_owned()]);
    for (id, outcome) in admin.describe_transactions(&ids).await {
        let one = outcome
            .map_err(|error| failed_to(&format!("describe transaction state of transactional-id `{id}`"), &error))?;
        let headings = [
            "CoordinatorId",
            "TransactionalId",
            "ProducerId",
            "ProducerEpoch",
            "TransactionState",
            "TransactionTimeoutMs",
            "CurrentTransactionStartTimeMs",
            "TransactionDurationMs",
            "TopicPartitions",
        ];
        let row = [
            one.coordinator.to_string(),
            id,
            one.producer.id.to_string(),
            one.producer.epoch.to_string(),
            one.state,
            one.timeout_ms.to_string(),
            or_none(one.start.map(|start| start.0)),
            or_none(one.start.map(|start| time::wall_now() - start.0)),
            comma_list(&Vec::from_iter(one.partitions)),
        ];
        print_table(headings, std::iter::once(row));
    }
    Ok(())
}

async fn describe_producers(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    let partition = required_partition(options)?;
    let replica = options.number("--broker-id")?.map(BrokerId);
    let source = replica.map_or_else(|| "leader".to_owned(), |replica| format!("broker {replica}"));
    let failed = |error| failed_to(&format!("describe producers for partition {partition} on {source}"), &error);
    let described = admin.describe_producers(&SortedSet::from([partition.clone()]), replica).await.map_err(failed)?;
    let headings = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    let row = |state: ProducerDescription| {
        [
            state.producer.id.to_string(),
            state.producer.epoch.to_string(),
            state.coordinator_epoch.to_string(),
            state.last_sequence.to_string(),
            state.last_timestamp.to_string(),
            or_none(state.transaction_start.map(|start| start.0)),
        ]
    };
    for outcome in described.into_values() {
        print_table(headings, outcome.map_err(failed)?.into_iter().map(row));
    }
    Ok(())
}

/// Like Kafka's tool, this does not check that the transaction is hanging.
async fn abort(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    let partition = required_partition(options)?;
    let aborted = if let Some(offset) = options.number("--start-offset")?.map(Offset) {
        let missing =
            format!("Could not find any open transactions starting at offset {offset} on partition {partition}");
        let open = open_transactions::find_at(admin, &partition, offset).await?;
        open.ok_or_else(|| CliError::new(missing))?.abort(admin).await
    } else if let Some(id) = options.number("--producer-id")?.map(ProducerId) {
        let producer = ProducerIdAndEpoch { id, epoch: ProducerEpoch(required_number(options, "--producer-epoch")?) };
        let coordinator_epoch = CoordinatorEpoch(required_number(options, "--coordinator-epoch")?);
        admin.abort_transaction(&partition, producer, coordinator_epoch).await
    } else {
        return Err(CliError::new(
            "The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) or \
             with --producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)",
        ));
    };
    aborted.map_err(|error| failed_to(&format!("abort transaction on partition {partition}"), &error))
}

async fn find_hanging(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    let topic = options.get("--topic");
    let replica = options.number("--broker-id")?.map(BrokerId);
    let partition = options.number("--partition")?.map(PartitionIndex);
    if topic.is_none() && replica.is_none() {
        return Err(CliError::new(
            "The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search",
        ));
    }
    if topic.is_none() && partition.is_some() {
        return Err(CliError::new("The --partition argument requires --topic to be provided"));
    }
    let idle_min_ms = i64::from(options.number::<i32>("--max-transaction-timeout")?.unwrap_or(15)) * MINUTE_MS;
    let partitions = open_transactions::select_partitions(admin, topic, partition, replica).await?;
    let mut open = open_transactions::find(admin, &partitions, replica).await?;
    open.retain(|open| open.idle_ms() > idle_min_ms);
    let hanging = open_transactions::diagnose(admin, open).await?.into_iter().filter(|one| one.owner().is_none());
    let headings = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    let row = |open: OpenTransaction| {
        [
            open.partition.topic.to_string(),
            open.partition.partition.to_string(),
            open.state.producer.id.to_string(),
            open.state.producer.epoch.to_string(),
            open.state.coordinator_epoch.to_string(),
            open.start_offset.to_string(),
            open.state.last_timestamp.to_string(),
            (open.idle_ms() / MINUTE_MS).to_string(),
        ]
    };
    print_table(headings, hanging.map(|one| row(one.open)));
    Ok(())
}

async fn force_terminate(admin: &Admin, options: &ToolOptions) -> Result<(), CliError> {
    let ids = SortedSet::from([options.required("--transactionalId")?.to_owned()]);
    for (id, outcome) in admin.fence_producers(&ids).await {
        outcome.map_err(|error| failed_to(&format!("force terminate transactionalId `{id}`"), &error))?;
    }
    Ok(())
}
