//! `gregor produce`: a console producer that sends one record per line of standard input, or per file.

mod input;
mod retention;
mod transactional;

use super::{BootstrapArgs, Intent};
use crate::{
    deliveries::DeliveryReporter,
    logging::announce,
    output::{CliError, INTERRUPTED},
    properties,
    registry_options::RegistryOption,
    session::{Access, Activity, Dependency, PendingWork, Session},
};
use administration::{
    changes::ChangeFailure,
    schema_registry::{RecordPart, SchemaChoice, SchemaEncoder},
};
use client::{
    ErrorCode, RecordHeader,
    cluster::{Cluster, ClusterOptions},
    producer::{Acks, Producer, ProducerOptions},
};
use collections::SortedMap;
use input::{InputFormat, InputRecords, LineFormat};
use protocol::{compression::Compression, ids::PartitionIndex, wording::counted};
use retention::RetentionCheck;
use runtime::task::{TerminationSignals, block_on_real};
use std::{
    path::PathBuf,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

/// Produce one record per line of standard input, or per file
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  echo hello | gregor produce orders\n  printf 'k1:a\\nk2:b\\n' | gregor produce orders --key-separator :\n  echo k1: | gregor produce orders --key-separator : --tombstone\n  echo hello | gregor produce orders -H trace-id=42 -H source=shell\n  gregor produce images -z zstd --key logo logo.png\n  gregor produce orders --transactional-id import < orders.txt\n  gregor produce orders --value-schema order.avsc < orders.jsonl\n  gregor consume orders --from-beginning --exit --raw -o json | gregor produce copy --input-format json"
)]
#[command(group = clap::ArgGroup::new("schemas").multiple(true))]
#[command(mut_arg("schema_registry", |option| option.requires("schemas")))]
pub struct ProduceArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Topic to produce to
    topic: String,
    /// Files whose bytes each become the value of one record, in place of the lines of standard input
    #[arg(value_name = "FILE", conflicts_with_all = ["key_separator", "input_format"])]
    files: Vec<PathBuf>,
    /// Partition to produce to (default: chosen by the key, or any partition if there is no key)
    #[arg(long, short)]
    partition: Option<i32>,
    /// Format of each line
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    input_format: InputFormat,
    /// Give the records in JSON the present time, in place of their own timestamps
    #[arg(long)]
    reset_timestamps: bool,
    /// Write records in JSON although the topic's retention would delete them at once
    #[arg(long)]
    accept_data_loss: bool,
    /// Key of all records
    #[arg(long, short, value_name = "TEXT", conflicts_with = "key_separator")]
    key: Option<String>,
    /// Separator between the key and the value in each line; blank lines are then skipped
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Write an empty value as null, which deletes its key in a compacted topic. An empty key becomes null too
    #[arg(long, short = 'Z')]
    tombstone: bool,
    /// Add this header to each record; can be repeated
    #[arg(long = "header", short = 'H', value_name = "KEY=VALUE", value_parser = header)]
    headers: Vec<RecordHeader>,
    /// Acknowledgements required for each record: 0, 1 or all
    #[arg(long, default_value = "all")]
    acks: String,
    /// Compress the batches with gzip, snappy, lz4 or zstd
    #[arg(long, short = 'z', value_name = "CODEC", default_value = "none", value_parser = compression)]
    compression: Compression,
    /// Size of the largest request, and so of the largest record before compression. The topic's max.message.bytes
    /// applies too
    #[arg(long, value_name = "BYTES", default_value = "1048576", value_parser = request_size)]
    max_request_size: usize,
    /// Print the partition and offset of each line once it is acknowledged
    #[arg(long, short)]
    verbose: bool,
    /// Write each JSON value with this schema: a subject such as orders-value, an id, or an .avsc, .proto or .json
    /// file, which is registered as TOPIC-value. Add #MESSAGE for another Protobuf message than the first
    #[arg(long, value_name = "SCHEMA", value_parser = schema, group = "schemas")]
    value_schema: Option<SchemaChoice>,
    /// The same for each key; a file is registered as TOPIC-key
    #[arg(long, value_name = "SCHEMA", value_parser = schema, group = "schemas")]
    key_schema: Option<SchemaChoice>,
    #[command(flatten)]
    registry: RegistryOption,
    #[command(flatten)]
    transactional: transactional::TransactionalArgs,
}

fn schema(name: &str) -> Result<SchemaChoice, String> {
    SchemaChoice::parse(name, |path| properties::read_text(path.as_ref()).map_err(|error| error.message))
}

/// Names the line or the file of the record with this number, which counts from 1.
fn source(files: &[PathBuf], number: u64) -> String {
    let file = number.checked_sub(1).and_then(|index| files.get(index as usize));
    file.map_or_else(|| format!("line {number}"), |file| file.display().to_string())
}

fn request_size(text: &str) -> Result<usize, &'static str> {
    let bytes = administration::text::parse_bytes(text).filter(|bytes| (1..=1 << 30).contains(bytes));
    bytes.map(|bytes| bytes as usize).ok_or("write a size such as 5MB, of at most 1GiB")
}

fn compression(name: &str) -> Result<Compression, &'static str> {
    Compression::from_name(name).ok_or("write none, gzip, snappy, lz4 or zstd")
}

fn header(text: &str) -> Result<RecordHeader, &'static str> {
    let (key, value) = text.split_once('=').filter(|(key, _)| !key.is_empty()).ok_or("write KEY=VALUE")?;
    Ok(RecordHeader { key: key.to_owned(), value: Some(value.to_owned().into()) })
}

/// What the writer of the records shares with the watcher and with the reporter of the deliveries.
#[derive(Default)]
struct DeliveryState {
    activity: Activity,
    /// Whether an error has been reported, after which no other delivery error is.
    has_failed: Arc<AtomicBool>,
    /// The number of records that have been delivered.
    delivered: Arc<AtomicU64>,
    /// The number of records that the producer has taken, without a transaction.
    sent: AtomicU64,
}

impl DeliveryState {
    fn interruption(&self) -> CliError {
        let delivered = self.delivered.load(Ordering::Relaxed);
        let mut message = format!("interrupted after delivering {}", counted(delivered, "record"));
        if let unconfirmed @ 1.. = self.sent.load(Ordering::Relaxed).saturating_sub(delivered) {
            message += &format!("; {unconfirmed} more may still be written");
        }
        CliError { message, code: INTERRUPTED }
    }
}

/// Says what has become of the `sent` records up to `last`, for a command that fails although some are delivered.
fn partial_delivery(sent: u64, delivered: u64, last: &str) -> ChangeFailure {
    ChangeFailure::partly_done(match sent - delivered {
        0 => format!("all records up to {last} are delivered, and no later one: leave them out when you try again"),
        _ => format!(
            "{delivered} of the {sent} records up to {last} are delivered, and no later one: --verbose lists \
             such lines, and --transactional-id writes all or none"
        ),
    })
}

impl ProduceArgs {
    /// Produces the input lines. Stops reading at the first delivery error, and then exits with code 1.
    pub fn run(mut self) -> Result<ExitCode, CliError> {
        let acks = match self.acks.as_str() {
            "0" => Acks::None,
            "1" => Acks::Leader,
            "all" | "-1" => Acks::All,
            other => return Err(CliError::usage(format!("invalid --acks value '{other}': expected 0, 1 or all"))),
        };
        self.check_input_options()?;
        block_on_real(async move {
            let session = self.bootstrap.connect(Intent::Change).await?;
            let partition = self.partition.map(PartitionIndex);
            session.watch(Dependency::Read(self.topic.clone(), partition), self.check_topic(&session)).await?;
            let encoders = self.load_schemas(&session).await?;
            let mut retention = None;
            if self.input_format == InputFormat::Json && !self.accept_data_loss {
                let loading = Box::pin(RetentionCheck::load(&session, &self.topic, partition));
                retention = Some(session.watch(Dependency::Brokers, loading).await?);
            }
            let defaults = ProducerOptions::default();
            let request_bytes = self.max_request_size;
            let options = ProducerOptions {
                acks,
                compression: self.compression,
                request_bytes,
                buffer_bytes: defaults.buffer_bytes.max(request_bytes),
                idempotent: acks == Acks::All,
                transactional_id: self.transactional.transactional_id.clone(),
                transaction_timeout: self.transactional.transaction_timeout,
                delivery_timeout: defaults.delivery_timeout.max(session.timeout),
                block_max: defaults.block_max.max(session.timeout),
                ..defaults
            };
            let cluster = Cluster::new(ClusterOptions { allow_auto_topic_creation: true, ..session.options() });
            let format = self.line_format(encoders);
            let input = match self.files.is_empty() {
                true => InputRecords::read(format, request_bytes, retention)?,
                false => InputRecords::of_files(format, self.files.clone(), request_bytes)?,
            };
            let producer = Producer::new(cluster, options);
            let state = DeliveryState::default();
            let dependency = Dependency::Write(self.topic.clone(), partition);
            let result = if let Some(id) = &self.transactional.transactional_id {
                let coordinator = Dependency::Transactions(vec![id.clone()], Access::Change);
                session.watch(coordinator, transactional::initialize(&producer)).await?;
                session
                    .watch_stream(&dependency, &state.activity, transactional::produce(&self, input, &producer, &state))
                    .await
            } else {
                let signals = TerminationSignals::install()?;
                let producing = self.produce(input, &producer, &state);
                runtime::select! {
                    result = session.watch_stream(&dependency, &state.activity, producing) => result,
                    () = signals.received() => Err(state.interruption()),
                }
            };
            // The records of an abandoned producer fail when it is dropped, which needs no report.
            let has_failed = state.has_failed.swap(true, Ordering::Relaxed);
            result.map(|()| ExitCode::from(u8::from(has_failed)))
        })
    }

    /// Points out a topic that does not exist, and fails unless the brokers create it.
    async fn check_topic(&self, session: &Session) -> Result<(), CliError> {
        let topic = &self.topic;
        if !session.would_create_topic(topic).await? {
            return session.require_topic(topic, self.partition.map(PartitionIndex)).await;
        }
        let suggestion = session.suggest_topic(topic).await;
        announce(
            tracing::Level::WARN,
            &format!("topic {topic} does not exist, so the first record creates it{suggestion}"),
        );
        Ok(())
    }

    async fn produce(
        &self,
        mut input: InputRecords,
        producer: &Producer,
        state: &DeliveryState,
    ) -> Result<(), CliError> {
        let deliveries = self.report_deliveries(state);
        let mut last_line: u64 = 0;
        let sending = async {
            while let Some(entry) = input.next().await.filter(|_| !state.has_failed.load(Ordering::Relaxed)) {
                let (number, record) = entry?;
                let pending = state.activity.begin();
                let enqueued = producer.enqueue(&self.topic, self.partition.map(PartitionIndex), record).await;
                let delivery = enqueued.map_err(|error| CliError::new(format!("{}: {error}", self.source(number))))?;
                state.sent.fetch_add(1, Ordering::Relaxed);
                deliveries.push((number, pending), delivery).await;
                last_line = number;
            }
            Ok::<_, CliError>(())
        };
        // The lines before an invalid one are delivered before the error is returned.
        let result = sending.await;
        deliveries.finish().await?;

        let sent = state.sent.load(Ordering::Relaxed);
        let delivered = state.delivered.load(Ordering::Relaxed);
        if delivered == 0 || (result.is_ok() && delivered == sent) {
            return result;
        }
        let account = partial_delivery(sent, delivered, &self.source(last_line));
        Err(CliError::new(match result {
            Ok(()) => account.to_string(),
            Err(error) => format!("{error}; {account}"),
        }))
    }

    /// Gets the schemas of the keys and of the values from the registry, or registers them.
    async fn load_schemas(&mut self, session: &Session) -> Result<SortedMap<RecordPart, SchemaEncoder>, CliError> {
        let mut encoders = SortedMap::new();
        for (part, choice) in [(RecordPart::Key, self.key_schema.take()), (RecordPart::Value, self.value_schema.take())]
        {
            let Some(choice) = choice else { continue };
            let location = self.registry.locate(session.target())?;
            let subject = part.subject(&self.topic);
            let cluster_id = session.cluster_id();
            let load = move || choice.encoder(&location.client(cluster_id.as_deref())?, &subject);
            encoders.insert(part, runtime::task::blocking(load).await??);
        }
        Ok(encoders)
    }

    fn line_format(&self, encoders: SortedMap<RecordPart, SchemaEncoder>) -> LineFormat {
        LineFormat {
            input_format: self.input_format,
            key: self.key.clone().map(Into::into),
            key_separator: self.key_separator.clone(),
            is_empty_null: self.tombstone,
            resets_timestamps: self.reset_timestamps,
            headers: self.headers.clone(),
            encoders,
        }
    }

    /// Refuses the options that do not fit the format of the input.
    fn check_input_options(&self) -> Result<(), CliError> {
        let has_keys = self.key.is_some() || self.key_separator.is_some();
        match self.input_format {
            InputFormat::Json if has_keys || self.tombstone => Err(CliError::usage(
                "a record in JSON has its own key, and null for a tombstone: remove --key, --key-separator and --tombstone",
            )),
            InputFormat::Text if self.key_schema.is_some() && !has_keys => {
                Err(CliError::usage("--key-schema needs keys: add --key-separator, --key or --input-format json"))
            }
            InputFormat::Text if self.reset_timestamps || self.accept_data_loss => Err(CliError::usage(
                "--reset-timestamps and --accept-data-loss are only for records in JSON: add --input-format json",
            )),
            InputFormat::Json | InputFormat::Text => Ok(()),
        }
    }

    fn source(&self, number: u64) -> String {
        source(&self.files, number)
    }

    /// Prints the first delivery error, and with `--verbose` each offset.
    fn report_deliveries(&self, state: &DeliveryState) -> DeliveryReporter<(u64, PendingWork)> {
        let topic = self.topic.clone();
        let verbose = self.verbose;
        let has_failed = state.has_failed.clone();
        let delivered = state.delivered.clone();
        let files = self.files.clone();
        DeliveryReporter::start(move |(line, _), result| match result {
            Ok(metadata) => {
                delivered.fetch_add(1, Ordering::Relaxed);
                if verbose {
                    let offset = metadata.offset.map_or_else(|| "?".into(), |offset| offset.to_string());
                    println!("{}: {topic}/{}@{offset}", source(&files, line), metadata.partition);
                }
            }
            Err(error) if !has_failed.swap(true, Ordering::Relaxed) => {
                let hint = match error.cause.code() {
                    Some(ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp) => {
                        "; a broker refuses a whole batch, so the invalid record may be in a later line"
                    }
                    Some(ErrorCode::MessageTooLarge) => "; raise the topic's max.message.bytes",
                    _ => "",
                };
                announce(tracing::Level::ERROR, &format!("{}: {}{hint}", source(&files, line), CliError::from(error)));
            }
            Err(_) => {}
        })
    }
}
