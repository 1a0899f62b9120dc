//! `gregor consume`: a console consumer that prints the records of a topic, alone or as a member of a group.

use super::BootstrapArgs;
use crate::{
    committer::OffsetCommitter,
    output::{BROKEN_PIPE, CliError, OutputFormat, stdout_error},
};
use client::{
    PartitionName,
    cluster::Cluster,
    consumer::{
        ClassicProtocol, Consumer, ConsumerOptions, ConsumerProtocol, ConsumerRecord, GroupOptions, GroupProtocol,
        IsolationLevel, OffsetResetStrategy,
    },
};
use protocol::ids::PartitionIndex;
use runtime::task::{self, block_on_real};
use serde_json::json;
use std::{
    io::{BufWriter, Write},
    process::ExitCode,
    time::Duration,
};

/// The timeout for metadata and offset lookups.
const METADATA_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for leaving the group.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Consume a topic and print its records
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor consume orders --from-beginning -n 10\n  gregor consume orders -p 0 -o json\n  gregor consume orders --isolation read_committed\n  gregor consume orders --group billing\n  gregor consume orders --group billing --protocol consumer"
)]
pub struct ConsumeArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Topic to consume
    topic: String,
    /// Consume only this partition
    #[arg(long, short)]
    partition: Option<i32>,
    /// Join this consumer group: resume from its committed offsets, and commit the records that are printed
    #[arg(long, short, value_name = "NAME", conflicts_with_all = ["partition", "exit"])]
    group: Option<String>,
    /// Group protocol (group.protocol); use the same one for all members of a group
    #[arg(long, value_enum, default_value = "classic", requires = "group")]
    protocol: GroupProtocolArg,
    /// Start at the earliest offset instead of the latest; in a group, only for partitions without a committed offset
    #[arg(long)]
    from_beginning: bool,
    /// Which records of transactions to print (isolation.level)
    #[arg(long, value_enum, default_value = "read_uncommitted")]
    isolation: IsolationArg,
    /// Exit after this many records
    #[arg(long, short = 'n', value_name = "COUNT")]
    max_records: Option<u64>,
    /// Exit on reaching the current end of the topic; with read_committed, that is the first open transaction
    #[arg(long, short)]
    exit: bool,
    /// Also print each key, followed by this separator
    #[arg(long, short = 'K', value_name = "TEXT")]
    key_separator: Option<String>,
    /// Output format: `table` prints the values, `json` prints one object per record
    #[arg(long, short, value_enum, default_value = "table")]
    output: OutputFormat,
}

/// The consumer group protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum GroupProtocolArg {
    /// The classic protocol, in which the members assign the partitions
    Classic,
    /// The consumer protocol (KIP-848), in which the coordinator assigns the partitions
    Consumer,
}

/// The isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationArg {
    /// All records, including those of open and aborted transactions
    ReadUncommitted,
    /// Skip aborted transactions, and wait for open ones to end
    ReadCommitted,
}

impl ConsumeArgs {
    /// Runs the consumer. A closed output pipe ends it successfully.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let result = block_on_real(async {
            match &self.group {
                Some(group) => self.consume_in_group(group).await,
                None => self.consume().await,
            }
        });
        match result {
            Err(failure) if failure.code != BROKEN_PIPE => Err(failure),
            _ => Ok(ExitCode::SUCCESS),
        }
    }

    fn options(&self) -> ConsumerOptions {
        let isolation_level = match self.isolation {
            IsolationArg::ReadUncommitted => IsolationLevel::ReadUncommitted,
            IsolationArg::ReadCommitted => IsolationLevel::ReadCommitted,
        };
        ConsumerOptions { isolation_level, ..ConsumerOptions::default() }
    }

    /// Consumes as a group member until the record limit or a termination signal. Commits offsets only after the
    /// records are flushed to the output.
    async fn consume_in_group(&self, group: &str) -> Result<(), CliError> {
        let cluster = Cluster::new(self.bootstrap.options()?);
        cluster.topic(&self.topic, METADATA_TIMEOUT).await?;
        let reset = if self.from_beginning { OffsetResetStrategy::Earliest } else { OffsetResetStrategy::Latest };
        let protocol = match self.protocol {
            GroupProtocolArg::Classic => GroupProtocol::Classic(ClassicProtocol::default()),
            GroupProtocolArg::Consumer => GroupProtocol::Consumer(ConsumerProtocol::default()),
        };
        let membership = GroupOptions { protocol, auto_commit_interval: None, ..GroupOptions::new(group) };
        let options = ConsumerOptions { auto_offset_reset: Some(reset), group: Some(membership), ..self.options() };
        let consumer = Consumer::new(cluster, options);
        consumer.subscribe([&*self.topic])?;
        let result = runtime::select! {
            result = self.print_and_commit(&consumer) => result,
            result = task::termination_requested() => result.map_err(CliError::from),
        };
        consumer.close(CLOSE_TIMEOUT).await;
        result
    }

    async fn print_and_commit(&self, consumer: &Consumer) -> Result<(), CliError> {
        let (mut remaining, mut out) = (self.max_records.unwrap_or(u64::MAX), BufWriter::new(std::io::stdout().lock()));
        let mut committer = OffsetCommitter::default();
        while remaining > 0 {
            let records = consumer.poll(Duration::from_millis(500)).await?;
            let (printed, unprinted) = records.split_at(remaining.min(records.len() as u64) as usize);
            for record in printed {
                self.print(record, &mut out).map_err(stdout_error)?;
                remaining -= 1;
            }
            out.flush().map_err(stdout_error)?;
            committer.commit(consumer, printed, unprinted).await;
        }
        Ok(())
    }

    async fn consume(self) -> Result<(), CliError> {
        let cluster = Cluster::new(self.bootstrap.options()?);
        let topic = cluster.topic(&self.topic, METADATA_TIMEOUT).await?;
        let partitions: Vec<PartitionName> = match self.partition {
            Some(partition) => vec![PartitionName::new(&self.topic, PartitionIndex(partition))],
            None => (0..topic.partitions.len() as i32)
                .map(|index| PartitionName::new(&self.topic, PartitionIndex(index)))
                .collect(),
        };
        let consumer = Consumer::new(cluster, self.options());
        let (starts, mut ends) = (
            consumer.beginning_offsets(&partitions, METADATA_TIMEOUT).await?,
            consumer.end_offsets(&partitions, METADATA_TIMEOUT).await?,
        );
        let from = if self.from_beginning { starts } else { ends.clone() };
        consumer.assign(partitions.iter().cloned());
        for (partition, offset) in &from {
            consumer.seek(partition, *offset);
        }
        ends.retain(|partition, end| from.get(partition).is_some_and(|from| from < end));
        let (mut remaining, mut out) = (self.max_records.unwrap_or(u64::MAX), BufWriter::new(std::io::stdout().lock()));
        while remaining > 0 && !(self.exit && ends.is_empty()) {
            for record in consumer.poll(Duration::from_millis(500)).await? {
                self.print(&record, &mut out).map_err(stdout_error)?;
                remaining -= 1;
                if remaining == 0 {
                    break;
                }
            }
            out.flush().map_err(stdout_error)?;
            // The position also moves past transaction markers, aborted records and emptied batches.
            ends.retain(|partition, end| consumer.position(partition).is_none_or(|position| position.offset < *end));
        }
        Ok(())
    }

    fn print(&self, record: &ConsumerRecord, out: &mut impl Write) -> std::io::Result<()> {
        let text = |bytes: &bytes::Bytes| String::from_utf8_lossy(bytes).into_owned();
        if self.output == OutputFormat::Json {
            let headers: serde_json::Map<String, serde_json::Value> = record
                .headers
                .iter()
                .map(|header| (header.key.to_string(), header.value.as_ref().map(text).into()))
                .collect();
            let object = json!({
                "topic": &*record.topic,
                "partition": record.partition.0,
                "offset": record.offset.0,
                "timestamp": record.timestamp.0,
                "key": record.key.as_ref().map(text),
                "value": record.value.as_ref().map(text),
                "headers": headers,
            });
            return writeln!(out, "{object}");
        }
        if let Some(separator) = &self.key_separator {
            out.write_all(record.key.as_deref().unwrap_or_default())?;
            out.write_all(separator.as_bytes())?;
        }
        out.write_all(record.value.as_deref().unwrap_or_default())?;
        out.write_all(b"\n")
    }
}
