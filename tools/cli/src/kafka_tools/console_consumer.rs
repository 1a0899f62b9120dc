//! `kafka-console-consumer` (`org.apache.kafka.tools.consumer.ConsoleConsumer`).
//!
//! With a group id, the consumer joins that group. Without one, it assigns the partitions manually, as Kafka's tool
//! does with `--partition`.

mod formatter;
mod printer;
pub mod share;

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, ZOOKEEPER, client_properties,
    options::{OptionSpec, ToolOptions},
};
use crate::{committer::OffsetCommitter, output::CliError};
use client::{
    PartitionName,
    cluster::Cluster,
    consumer::{
        ClassicProtocol, Consumer, ConsumerOptions, ConsumerProtocol, GroupOptions, GroupProtocol, IsolationLevel,
        OffsetResetStrategy,
    },
};
use printer::ConsolePrinter;
use protocol::ids::{Offset, PartitionIndex};
use runtime::task::{block_on_real, termination_requested};
use std::{process::ExitCode, time::Duration};

pub const TOOL: Tool = Tool {
    name: "kafka-console-consumer",
    about: "This tool helps to read data from Kafka topics and outputs it to standard output.",
    options: OPTIONS,
    unsupported: &[
        ZOOKEEPER,
        ("--include", "use --topic TOPIC: only one topic can be consumed"),
        ("--whitelist", "use --topic TOPIC: only one topic can be consumed"),
        SYSTEST_EVENTS,
        ("--skip-message-on-error", "omit it: a record that cannot be deserialized is printed as raw bytes"),
        FORMATTER,
    ],
    log: Some("error"),
    run,
};

// The options that the share consumer has too.
const COMMAND_PROPERTY: OptionSpec =
    OptionSpec::values(&["--command-property", "--consumer-property"], "KEY=VALUE", "A consumer config property.");
const TOPIC: OptionSpec = OptionSpec::value(&["--topic"], "TOPIC", "The topic to consume from.");
const MAX_MESSAGES: OptionSpec =
    OptionSpec::value(&["--max-messages"], "COUNT", "Exit after consuming this many records.");
const TIMEOUT_MS: OptionSpec =
    OptionSpec::value(&["--timeout-ms"], "MS", "Exit if no record arrives within this time.");
const FORMATTER_PROPERTY: OptionSpec = OptionSpec::values(
    &["--formatter-property", "--property"],
    "KEY=VALUE",
    "A formatter property: print.timestamp, print.partition, print.offset, print.delivery, print.epoch, \
     print.headers, print.key, print.value, key.separator, line.separator, headers.separator, null.literal, \
     key.deserializer, value.deserializer.",
);
const FORMATTER_CONFIG: OptionSpec =
    OptionSpec::value(&["--formatter-config"], "FILE", "A file of formatter properties.");
const KEY_DESERIALIZER: OptionSpec =
    OptionSpec::value(&["--key-deserializer"], "CLASS", "Same as the formatter property key.deserializer.");
const VALUE_DESERIALIZER: OptionSpec =
    OptionSpec::value(&["--value-deserializer"], "CLASS", "Same as the formatter property value.deserializer.");
const SYSTEST_EVENTS: (&str, &str) = ("--enable-systest-events", "omit it: system test events are not supported");
const FORMATTER: (&str, &str) = ("--formatter", "use --formatter-property: only DefaultMessageFormatter is supported");

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    OptionSpec::value(&["--command-config", "--consumer.config"], "FILE", COMMAND_CONFIG.help),
    COMMAND_PROPERTY,
    TOPIC,
    OptionSpec::value(&["--partition"], "ID", "The partition to consume from. Default: all partitions."),
    OptionSpec::value(
        &["--group"],
        "GROUP",
        "Join this consumer group, start at its committed offsets, and commit the printed records.",
    ),
    OptionSpec::value(
        &["--offset"],
        "OFFSET",
        "The offset to start at: a number, earliest or latest. Requires --partition.",
    ),
    OptionSpec::flag(&["--from-beginning"], "Start at the earliest offset instead of the latest."),
    MAX_MESSAGES,
    TIMEOUT_MS,
    OptionSpec::value(&["--isolation-level"], "LEVEL", "The isolation level: read_committed or read_uncommitted."),
    FORMATTER_PROPERTY,
    FORMATTER_CONFIG,
    KEY_DESERIALIZER,
    VALUE_DESERIALIZER,
];

/// The timeout for fetching the topic's metadata, and for fetching its end offsets.
const METADATA_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout for leaving the group.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The consumer's configuration: the partitions to read and the start position.
struct ConsumerConfig {
    client: ToolClientConfig,
    consumer: ConsumerOptions,
    topic: String,
    partition: Option<i32>,
    /// The consumer group to join, or `None` for manual assignment.
    group: Option<String>,
    /// Whether the group uses the consumer protocol (KIP-848) instead of the classic one.
    uses_consumer_protocol: bool,
    /// Whether the offsets of printed records are committed (`enable.auto.commit`).
    auto_commit: bool,
    start: StartPosition,
    /// `auto.offset.reset`, if it is set to `earliest`. It also applies when `--offset` is out of range.
    offset_reset: Option<OffsetResetStrategy>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartPosition {
    Earliest,
    Latest,
    Offset(Offset),
}

impl ConsumerConfig {
    fn new(options: &ToolOptions) -> Result<Self, CliError> {
        let mut config = Self {
            client: ToolClientConfig::connection_only(options)?,
            consumer: ConsumerOptions::default(),
            topic: options.required("--topic")?.to_owned(),
            partition: options.number("--partition")?,
            group: None,
            uses_consumer_protocol: false,
            auto_commit: true,
            start: start_position(options)?,
            offset_reset: None,
        };
        for (key, value) in client_properties(options)? {
            config.set(&key, &value)?;
        }
        if let Some(level) = options.get("--isolation-level") {
            config.set("isolation.level", level)?;
        }
        if let Some(group) = options.get("--group") {
            set_group_id(&mut config.group, group)?;
        }
        if config.group.is_some() && config.partition.is_some() {
            return Err(CliError::new("Options group and partition cannot be specified together."));
        }
        let to = if config.start == StartPosition::Earliest {
            OffsetResetStrategy::Earliest
        } else {
            OffsetResetStrategy::Latest
        };
        config.consumer.auto_offset_reset = Some(config.offset_reset.unwrap_or(to));
        Ok(config)
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), CliError> {
        match (key, value.trim()) {
            ("isolation.level", "read_committed") => self.consumer.isolation_level = IsolationLevel::ReadCommitted,
            ("isolation.level", "read_uncommitted") => self.consumer.isolation_level = IsolationLevel::ReadUncommitted,
            ("isolation.level", other) => {
                return Err(CliError::new(format!(
                    "invalid isolation level '{other}': use read_committed or read_uncommitted"
                )));
            }
            ("auto.offset.reset", "earliest") => {
                self.offset_reset = Some(OffsetResetStrategy::Earliest);
                // With `--partition`, Kafka seeks to `--offset`, which defaults to `latest`.
                if self.partition.is_none() {
                    self.start = StartPosition::Earliest;
                }
            }
            ("auto.offset.reset", _) => {}
            ("group.id", group) => set_group_id(&mut self.group, group)?,
            ("group.protocol", protocol) if protocol.eq_ignore_ascii_case("classic") => {
                self.uses_consumer_protocol = false
            }
            ("group.protocol", protocol) if protocol.eq_ignore_ascii_case("consumer") => {
                self.uses_consumer_protocol = true
            }
            ("group.protocol", other) => {
                return Err(CliError::new(format!("invalid group protocol '{other}': use classic or consumer")));
            }
            ("enable.auto.commit", "true") => self.auto_commit = true,
            ("enable.auto.commit", "false") => self.auto_commit = false,
            ("enable.auto.commit", other) => {
                return Err(CliError::new(format!(
                    "invalid value '{other}' for enable.auto.commit: use true or false"
                )));
            }
            (other, value) => self.client.set(other, value)?,
        }
        Ok(())
    }
}

/// Sets the group id. It may be given in several places, but all must agree (`ConsoleConsumerOptions`).
fn set_group_id(group_id: &mut Option<String>, group: &str) -> Result<(), CliError> {
    match group_id.replace(group.to_owned()) {
        Some(other) if other != group => Err(CliError::new(format!(
            "The group ids provided in different places (directly using '--group', via '--command-property', or via \
             '--command-config') do not match. Detected group ids: '{other}', '{group}'"
        ))),
        _ => Ok(()),
    }
}

fn start_position(options: &ToolOptions) -> Result<StartPosition, CliError> {
    let from_beginning = options.has("--from-beginning");
    match options.get("--offset") {
        Some(_) if !options.has("--partition") => Err(CliError::new("The partition is required when offset is specified.")),
        Some(_) if from_beginning => Err(CliError::new("Options from-beginning and offset cannot be specified together.")),
        Some("earliest") => Ok(StartPosition::Earliest),
        Some("latest") => Ok(StartPosition::Latest),
        Some(number) => number.parse().ok().filter(|offset| *offset >= 0).map(|offset| StartPosition::Offset(Offset(offset))).ok_or_else(|| {
            CliError::new(format!(
                "The provided offset value '{number}' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long."
            ))
        }),
        None if from_beginning => Ok(StartPosition::Earliest),
        None => Ok(StartPosition::Latest),
    }
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let config = ConsumerConfig::new(options)?;
    let mut printer = ConsolePrinter::new(options)?;
    block_on_real(async {
        let cluster = Cluster::new(config.client.cluster.clone());
        let result = match &config.group {
            Some(group) => read_in_group(&config, group, cluster, &mut printer).await,
            None => read_partitions(&config, cluster, &mut printer).await,
        };
        printer.finish(result)
    })
}

async fn read_in_group(
    config: &ConsumerConfig,
    group: &str,
    cluster: Cluster,
    printer: &mut ConsolePrinter,
) -> Result<(), CliError> {
    cluster.topic(&config.topic, METADATA_TIMEOUT).await?;
    let protocol = match config.uses_consumer_protocol {
        true => GroupProtocol::Consumer(ConsumerProtocol::default()),
        false => GroupProtocol::Classic(ClassicProtocol::default()),
    };
    let group = GroupOptions { protocol, auto_commit_interval: None, ..GroupOptions::new(group) };
    let consumer = Consumer::new(cluster, ConsumerOptions { group: Some(group), ..config.consumer.clone() });
    consumer.subscribe([&*config.topic])?;
    let result = print_all(config, &consumer, printer).await;
    consumer.close(CLOSE_TIMEOUT).await;
    result
}

async fn read_partitions(
    config: &ConsumerConfig,
    cluster: Cluster,
    printer: &mut ConsolePrinter,
) -> Result<(), CliError> {
    let topic = cluster.topic(&config.topic, METADATA_TIMEOUT).await?;
    let indexes = match config.partition {
        Some(partition) => partition..partition + 1,
        None => 0..topic.partitions.len() as i32,
    };
    let partitions: Vec<PartitionName> =
        indexes.map(|index| PartitionName::new(&config.topic, PartitionIndex(index))).collect();
    let consumer = Consumer::new(cluster, config.consumer.clone());
    consumer.assign(partitions.iter().cloned());
    // Resolve the latest offsets now, so that records produced before the first fetch are not skipped.
    let ends = consumer.end_offsets(&partitions, METADATA_TIMEOUT).await?;
    for partition in &partitions {
        match (config.start, ends.get(partition)) {
            (StartPosition::Offset(offset), _) => consumer.seek(partition, offset),
            (StartPosition::Latest, Some(end)) => consumer.seek(partition, *end),
            (StartPosition::Latest, None) => consumer.seek_to_end(partition),
            (StartPosition::Earliest, _) => consumer.seek_to_beginning(partition),
        };
    }
    print_all(config, &consumer, printer).await
}

/// Prints records until a termination signal arrives, `--max-messages` is reached, or `--timeout-ms` passes without a
/// record.
async fn print_all(config: &ConsumerConfig, consumer: &Consumer, printer: &mut ConsolePrinter) -> Result<(), CliError> {
    let mut interrupted = std::pin::pin!(termination_requested());
    let mut committer = OffsetCommitter::default();
    while let Some(wanted) = printer.wanted() {
        let records = runtime::select! {
            _ = &mut interrupted => return Ok(()),
            records = consumer.poll(POLL_TIMEOUT) => records?,
        };
        let (printed, unprinted) = records.split_at(wanted.min(records.len() as u64) as usize);
        printer.print(printed.iter().map(|record| (record, None)))?;
        if config.group.is_some() && config.auto_commit {
            committer.commit(consumer, printed, unprinted).await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> ToolOptions {
        let line = format!("--bootstrap-server a:1 --topic t {line}");
        ToolOptions::parse(OPTIONS, line.split_whitespace().map(String::from)).expect("valid")
    }

    fn parse_config(line: &str) -> Result<ConsumerConfig, String> {
        ConsumerConfig::new(&parse(line)).map_err(|failure| failure.message)
    }

    #[test]
    fn console_consumer_parses_start_position() {
        let start = |line: &str| parse_config(line).expect(line).start;
        assert_eq!(start(""), StartPosition::Latest);
        assert_eq!(start("--from-beginning"), StartPosition::Earliest);
        assert_eq!(start("--consumer-property auto.offset.reset=earliest"), StartPosition::Earliest);
        assert_eq!(
            start("--partition 0 --offset latest --consumer-property auto.offset.reset=earliest"),
            StartPosition::Latest
        );
        assert_eq!(start("--partition 0 --offset 7"), StartPosition::Offset(Offset(7)));
        let config = parse_config("--partition 0 --offset 7 --consumer-property auto.offset.reset=earliest").unwrap();
        assert_eq!(config.consumer.auto_offset_reset, Some(OffsetResetStrategy::Earliest));
        for invalid in ["--offset 7", "--partition 0 --offset first", "--partition 0 --offset 1 --from-beginning"] {
            assert!(parse_config(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn console_consumer_parses_group_id_protocol_and_auto_commit() {
        let group_config = |line: &str| {
            let config = parse_config(line).expect(line);
            (config.group, config.uses_consumer_protocol, config.auto_commit)
        };
        assert_eq!(group_config(""), (None, false, true));
        assert_eq!(group_config("--group g --consumer-property group.id=g"), (Some("g".into()), false, true));
        let consumer_protocol = "--consumer-property group.id=g --consumer-property group.protocol=CONSUMER";
        assert_eq!(group_config(consumer_protocol), (Some("g".into()), true, true));
        assert_eq!(
            group_config("--group g --consumer-property enable.auto.commit=false"),
            (Some("g".into()), false, false)
        );
    }

    #[test]
    fn console_consumer_rejects_invalid_or_conflicting_options() {
        assert!(parse_config("--group g --partition 0").is_err());
        assert!(
            parse_config("--group g --consumer-property group.id=h")
                .err()
                .is_some_and(|message| message.contains("'g'"))
        );
        assert!(parse_config("--group g --consumer-property group.protocol=raft").is_err());
        assert!(parse_config("--group g --consumer-property enable.auto.commit=perhaps").is_err());
        assert!(parse_config("--isolation-level some").is_err());
        assert!(ConsolePrinter::new(&parse("--property print.everything=true")).is_err());
        let unlimited = ConsolePrinter::new(&parse("--timeout-ms -1 --max-messages -1"));
        assert!(unlimited.is_ok_and(|printer| !printer.is_limited()));
    }
}
