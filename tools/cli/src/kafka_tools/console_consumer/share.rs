//! `kafka-console-share-consumer` (`org.apache.kafka.tools.consumer.ConsoleShareConsumer`).

use super::{
    CLOSE_TIMEOUT, COMMAND_PROPERTY, FORMATTER, FORMATTER_CONFIG, FORMATTER_PROPERTY, KEY_DESERIALIZER, MAX_MESSAGES,
    METADATA_TIMEOUT, SYSTEST_EVENTS, TIMEOUT_MS, TOPIC, VALUE_DESERIALIZER, printer::ConsolePrinter, set_group_id,
};
use crate::{
    client_config::milliseconds,
    kafka_tools::{
        BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, client_properties,
        options::{OptionSpec, ToolOptions},
    },
    output::CliError,
    share_reader::ShareReader,
};
use client::{AcknowledgeType, AcquireMode, Cluster, ShareConsumerOptions};
use runtime::task::{block_on_real, termination_requested};
use std::process::ExitCode;

pub const TOOL: Tool = Tool {
    name: "kafka-console-share-consumer",
    about: "This tool helps to read data from Kafka topics using share groups and outputs it to standard output.",
    options: &[
        BOOTSTRAP,
        OptionSpec::value(&["--command-config", "--consumer-config"], "FILE", COMMAND_CONFIG.help),
        COMMAND_PROPERTY,
        TOPIC,
        OptionSpec::value(&["--group"], "GROUP", "The share group to join. Default: console-share-consumer."),
        OptionSpec::flag(&["--release"], "Release the printed records instead of accepting them."),
        OptionSpec::flag(&["--reject"], "Reject the printed records instead of accepting them."),
        MAX_MESSAGES,
        TIMEOUT_MS,
        FORMATTER_PROPERTY,
        FORMATTER_CONFIG,
        KEY_DESERIALIZER,
        VALUE_DESERIALIZER,
    ],
    unsupported: &[
        SYSTEST_EVENTS,
        FORMATTER,
        ("--reject-message-on-error", "omit it: a record that cannot be deserialized is printed as raw bytes"),
        ("--from-beginning", "use kafka-configs --alter --group GROUP --add-config share.auto.offset.reset=earliest"),
    ],
    log: Some("error"),
    run,
};

fn configure(options: &ToolOptions, is_limited: bool) -> Result<(ToolClientConfig, ShareConsumerOptions), CliError> {
    let mut client = ToolClientConfig::connection_only(options)?;
    let mut share = ShareReader::options("console-share-consumer", is_limited);
    let mut group = options.get("--group").map(String::from);
    for (key, value) in client_properties(options)? {
        let invalid = |valid: &str| CliError::new(format!("invalid value '{value}' for {key}: use {valid}"));
        match (key.as_str(), value.trim().to_ascii_lowercase().as_str()) {
            ("group.id", _) => set_group_id(&mut group, value.trim())?,
            ("share.acquire.mode", "batch_optimized") => share.acquire_mode = AcquireMode::BatchOptimized,
            ("share.acquire.mode", "record_limit") => share.acquire_mode = AcquireMode::RecordLimit,
            ("share.acquire.mode", _) => return Err(invalid("batch_optimized or record_limit")),
            ("max.poll.records", count) => {
                let count = count.parse::<usize>().ok().filter(|count| *count > 0);
                share.consumer.max_poll_records = count.ok_or_else(|| invalid("a positive number"))?;
            }
            ("fetch.max.wait.ms", wait) => share.consumer.fetch_max_wait = milliseconds(&key, wait)?,
            ("auto.offset.reset" | "isolation.level", _) => {
                return Err(CliError::new(format!(
                    "{key} cannot be set when using a share group: set share.{key} with kafka-configs --group"
                )));
            }
            _ => client.set(&key, &value)?,
        }
    }
    if let Some(group) = group {
        share.group_id = group.into();
    }
    Ok((client, share))
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    let topic = options.required("--topic")?;
    let mut printer = ConsolePrinter::new(options)?;
    let kind = match (options.has("--reject"), options.has("--release")) {
        (true, true) => return Err(CliError::new("At most one of --reject and --release may be specified.")),
        (true, false) => AcknowledgeType::Reject,
        (false, true) => AcknowledgeType::Release,
        (false, false) => AcknowledgeType::Accept,
    };
    let (client, share) = configure(options, printer.is_limited())?;
    block_on_real(async {
        let cluster = Cluster::new(client.cluster);
        let reader = ShareReader::new(cluster.clone(), share, &[topic.to_owned()], kind);
        let work = async {
            cluster.topic(topic, METADATA_TIMEOUT).await?;
            while let Some(wanted) = printer.wanted() {
                let records = reader.poll(wanted).await?;
                printer.print(records.iter().map(|delivery| (&delivery.record, Some(delivery.delivery_count))))?;
                reader.acknowledge(&records).await?;
            }
            Ok::<(), CliError>(())
        };
        let result = runtime::select! {
            _ = termination_requested() => Ok(()),
            result = work => result,
        };
        reader.close(CLOSE_TIMEOUT).await;
        printer.finish(result)
    })
}
