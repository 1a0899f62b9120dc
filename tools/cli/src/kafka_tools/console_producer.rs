//! `kafka-console-producer` (`org.apache.kafka.tools.ConsoleProducer`).

mod line_reader;

use super::{
    BOOTSTRAP, COMMAND_CONFIG, Tool, ToolClientConfig, ZOOKEEPER, all_properties, client_properties, milliseconds,
    options::{OptionError, OptionSpec, ToolOptions},
};
use crate::{deliveries::DeliveryReporter, output::CliError};
use client::{
    cluster::Cluster,
    producer::{Acks, ProduceError, Producer, ProducerOptions, RecordMetadata},
};
use line_reader::LineReader;
use protocol::compression::Compression;
use runtime::task::block_on_real;
use std::{
    io::{IsTerminal, Write},
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

pub const TOOL: Tool = Tool {
    name: "kafka-console-producer",
    about: "This tool helps to read data from standard input and publish it to Kafka.",
    options: OPTIONS,
    unsupported: &[
        ZOOKEEPER,
        ("--line-reader", "use --reader-property: only the default line reader is supported"),
        ("--socket-buffer-size", "omit it: the operating system sizes the socket buffer"),
        ("--retry-backoff-ms", "omit it: the retry backoff grows from 50 ms to 1 s"),
    ],
    log: Some("error"),
    run,
};

const OPTIONS: &[OptionSpec] = &[
    BOOTSTRAP,
    OptionSpec::value(&["--command-config", "--producer.config"], "FILE", COMMAND_CONFIG.help),
    OptionSpec::values(&["--command-property", "--producer-property"], "KEY=VALUE", "A producer config property."),
    OptionSpec::value(&["--topic"], "TOPIC", "The topic to produce to."),
    OptionSpec::values(
        &["--reader-property", "--property"],
        "KEY=VALUE",
        "A line reader property: parse.key, parse.headers, key.separator, headers.delimiter, headers.separator, \
         headers.key.separator, null.marker, ignore.error.",
    ),
    OptionSpec::value(&["--reader-config"], "FILE", "A file of line reader properties."),
    OptionSpec::optional(
        &["--compression-codec"],
        "CODEC",
        "gzip",
        "The compression codec: none, gzip, snappy, lz4 or zstd; gzip if given without a value.",
    ),
    OptionSpec::value(&["--batch-size", "--max-partition-memory-bytes"], "BYTES", "Sets batch.size."),
    OptionSpec::value(&["--request-required-acks"], "ACKS", "Sets acks: 0, 1, -1 or all."),
    OptionSpec::value(&["--request-timeout-ms"], "MS", "Sets request.timeout.ms."),
    OptionSpec::value(&["--message-send-max-retries"], "COUNT", "Sets retries."),
    OptionSpec::value(&["--timeout"], "MS", "Sets linger.ms."),
    OptionSpec::value(&["--max-block-ms"], "MS", "Sets max.block.ms."),
    OptionSpec::value(&["--max-memory-bytes"], "BYTES", "Sets buffer.memory."),
    OptionSpec::value(&["--metadata-expiry-ms"], "MS", "Sets metadata.max.age.ms."),
    OptionSpec::flag(&["--sync"], "Send records synchronously, one at a time."),
];

/// Command-line options and the producer properties that they set.
const PROPERTIES: &[(&str, &str)] = &[
    ("--compression-codec", "compression.type"),
    ("--batch-size", "batch.size"),
    ("--request-required-acks", "acks"),
    ("--request-timeout-ms", "request.timeout.ms"),
    ("--message-send-max-retries", "retries"),
    ("--timeout", "linger.ms"),
    ("--max-block-ms", "max.block.ms"),
    ("--max-memory-bytes", "buffer.memory"),
    ("--metadata-expiry-ms", "metadata.max.age.ms"),
];

/// The client and producer configuration from the command line.
struct ProducerConfig {
    client: ToolClientConfig,
    producer: ProducerOptions,
}

impl ProducerConfig {
    /// Applies `--command-config`, then `--command-property`, then the other options. A later value overrides an
    /// earlier one.
    fn new(options: &ToolOptions) -> Result<Self, CliError> {
        let mut client = ToolClientConfig::connection_only(options)?;
        client.cluster.allow_auto_topic_creation = true;
        let mut config = Self { client, producer: ProducerOptions::default() };
        for (key, value) in client_properties(options)? {
            config.set(&key, &value)?;
        }
        for (option, key) in PROPERTIES {
            if let Some(value) = options.get(option) {
                config.set(key, value)?;
            }
        }
        config.producer.idempotent &= config.producer.acks == Acks::All;
        Ok(config)
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), CliError> {
        let value = value.trim();
        let producer = &mut self.producer;
        match key {
            "acks" => {
                producer.acks = match value {
                    "0" => Acks::None,
                    "1" => Acks::Leader,
                    "all" | "-1" => Acks::All,
                    other => {
                        return Err(CliError::new(format!("invalid value '{other}' for acks: use 0, 1, -1 or all")));
                    }
                }
            }
            "compression.type" => producer.compression = compression(value)?,
            "enable.idempotence" => producer.idempotent = value == "true",
            // Kafka's tool fails too: it never begins a transaction.
            "transactional.id" => {
                return Err(CliError::new("transactional.id needs `gregor produce --transactional-id`"));
            }
            "batch.size" => producer.batch_bytes = number(key, value)?,
            "buffer.memory" => producer.buffer_bytes = number(key, value)?,
            "max.request.size" => producer.request_bytes = number(key, value)?,
            "max.in.flight.requests.per.connection" => producer.in_flight_max = number(key, value)?,
            "retries" => producer.retries_max = number(key, value)?,
            "linger.ms" => producer.linger = milliseconds(key, value)?,
            "max.block.ms" => producer.block_max = milliseconds(key, value)?,
            "delivery.timeout.ms" => producer.delivery_timeout = milliseconds(key, value)?,
            "metadata.max.age.ms" => self.client.cluster.metadata_age_max = milliseconds(key, value)?,
            "request.timeout.ms" => {
                producer.request_timeout = milliseconds(key, value)?;
                self.client.set(key, value)?;
            }
            other => self.client.set(other, value)?,
        }
        Ok(())
    }
}

fn number<T: std::str::FromStr>(key: &str, value: &str) -> Result<T, CliError> {
    value.parse().map_err(|_| CliError::new(format!("{key}: '{value}' is not a number in the valid range")))
}

fn compression(value: &str) -> Result<Compression, CliError> {
    let invalid = || CliError::new(format!("invalid compression type '{value}': use none, gzip, snappy, lz4 or zstd"));
    Compression::from_name(value).ok_or_else(invalid)
}

fn run(options: &ToolOptions) -> Result<ExitCode, CliError> {
    if !options.positional.is_empty() {
        return Err(OptionError::Unknown(options.positional.join(" ")).into());
    }
    let topic = options.required("--topic")?.to_owned();
    let config = ProducerConfig::new(options)?;
    let reader = line_reader(options)?;
    let is_terminal = std::io::stdin().is_terminal();
    let is_sync = options.has("--sync") || is_terminal;
    let errors = Arc::new(ErrorLog { topic, has_failed: AtomicBool::new(false) });
    block_on_real(async {
        let producer = Producer::new(Cluster::new(config.client.cluster.clone()), config.producer.clone());
        let shared = errors.clone();
        let deliveries = DeliveryReporter::start(move |sizes, result| shared.report(sizes, result));
        let sent = async {
            prompt(is_terminal)?;
            for (line, number) in
                crate::input_lines::lines(std::io::stdin().lock(), config.producer.request_bytes).zip(1..)
            {
                let line = line?;
                let record = reader.record(line.strip_suffix(b"\r").unwrap_or(&line), number)?;
                let sizes = (record.key.as_ref().map(|key| key.len()), record.value.as_ref().map(|value| value.len()));
                match producer.enqueue(&errors.topic, None, record).await {
                    Ok(delivery) if is_sync => errors.report(sizes, delivery.await),
                    Ok(delivery) => deliveries.push(sizes, delivery).await,
                    Err(ProduceError { cause: cause @ client::ClientError::Authentication { .. }, .. }) => {
                        return Err(cause.into());
                    }
                    Err(error) => errors.report(sizes, Err(error)),
                }
                prompt(is_terminal)?;
            }
            Ok(())
        };
        // Deliver the lines before an invalid one, then report the error.
        sent.await.and(deliveries.finish().await)
    })?;
    // Unlike Kafka's tool, exit with 1 after a failed send, so that scripts can detect it.
    Ok(ExitCode::from(u8::from(errors.has_failed.load(Ordering::Relaxed))))
}

fn prompt(is_terminal: bool) -> std::io::Result<()> {
    if is_terminal {
        print!(">");
        std::io::stdout().flush()?;
    }
    Ok(())
}

fn line_reader(options: &ToolOptions) -> Result<LineReader, CliError> {
    let mut line_reader = LineReader::default();
    for (key, value) in all_properties(options, "--reader-config", "--reader-property")? {
        line_reader.set(&key, &value)?;
    }
    Ok(line_reader)
}

/// The sizes of a record's key and value in bytes, or `None` for null.
type Sizes = (Option<usize>, Option<usize>);

struct ErrorLog {
    topic: String,
    has_failed: AtomicBool,
}

impl ErrorLog {
    /// Prints a failed send in the format of Kafka's `ErrorLoggingCallback`.
    fn report(&self, (key, value): Sizes, result: Result<RecordMetadata, ProduceError>) {
        let Err(error) = result else { return };
        self.has_failed.store(true, Ordering::Relaxed);
        let size = |size: Option<usize>| size.map_or("null".to_owned(), |size| format!("{size} bytes"));
        eprintln!(
            "Error when sending message to topic {} with key: {}, value: {} with error: {error}",
            self.topic,
            size(key),
            size(value)
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn console_producer_options_override_properties() {
        let line = "--bootstrap-server a:1 --topic t --command-property acks=1 --producer-property linger.ms=7 \
                    --request-required-acks 0 --compression-codec --sync";
        let options = ToolOptions::parse(OPTIONS, line.split_whitespace().map(String::from)).expect("valid");
        let config = ProducerConfig::new(&options).map_err(|failure| failure.message).expect("valid");
        assert_eq!((config.producer.acks, config.producer.compression), (Acks::None, Compression::Gzip));
        assert_eq!(config.producer.linger, Duration::from_millis(7));
        assert!(!config.producer.idempotent);
        assert!(config.client.cluster.allow_auto_topic_creation);
    }
}
