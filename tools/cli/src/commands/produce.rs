//! `gregor produce`: a console producer that sends one record per line of standard input.

mod transactional;

use super::{BootstrapArgs, Intent};
use crate::{
    deliveries::DeliveryReporter,
    logging::announce,
    output::CliError,
    properties,
    registry_options::RegistryOption,
    session::{Access, Activity, Dependency, PendingWork, Session},
};
use administration::schema_registry::{RecordPart, SchemaChoice, SchemaEncoder};
use client::{
    RecordHeader,
    cluster::{Cluster, ClusterOptions},
    producer::{Acks, Producer, ProducerOptions, ProducerRecord},
};
use collections::SortedMap;
use protocol::ids::PartitionIndex;
use runtime::{sync::mpsc, task::block_on_real};
use std::{
    io,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// The number of lines that are read ahead of the producer.
const LINES_AHEAD: usize = 256;

/// Produce one record per line of standard input
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  echo hello | gregor produce orders\n  printf 'k1:a\\nk2:b\\n' | gregor produce orders --key-separator :\n  echo hello | gregor produce orders -H trace-id=42 -H source=shell\n  gregor produce orders --transactional-id import < orders.txt\n  gregor produce orders --value-schema order.avsc < orders.jsonl"
)]
#[command(group = clap::ArgGroup::new("schemas").multiple(true))]
#[command(mut_arg("schema_registry", |option| option.requires("schemas")))]
pub struct ProduceArgs {
    #[command(flatten)]
    bootstrap: BootstrapArgs,
    /// Topic to produce to
    topic: String,
    /// Partition to produce to (default: chosen by the key, or any partition if there is no key)
    #[arg(long, short)]
    partition: Option<i32>,
    /// Separator between the key and the value in each line
    #[arg(long, short = 'K', value_name = "TEXT")]
    key_separator: Option<String>,
    /// Add this header to each record; can be repeated
    #[arg(long = "header", short = 'H', value_name = "KEY=VALUE", value_parser = header)]
    headers: Vec<RecordHeader>,
    /// Acknowledgements required for each record: 0, 1 or all
    #[arg(long, default_value = "all")]
    acks: String,
    /// Print the partition and offset of each line once it is acknowledged
    #[arg(long, short)]
    verbose: bool,
    /// Write each JSON value with this schema: a subject such as orders-value, an id, or an .avsc, .proto or .json
    /// file, which is registered as TOPIC-value. Add #MESSAGE for another Protobuf message than the first
    #[arg(long, value_name = "SCHEMA", value_parser = schema, group = "schemas")]
    value_schema: Option<SchemaChoice>,
    /// The same for each key; a file is registered as TOPIC-key
    #[arg(long, value_name = "SCHEMA", value_parser = schema, group = "schemas", requires = "key_separator")]
    key_schema: Option<SchemaChoice>,
    #[command(flatten)]
    registry: RegistryOption,
    #[arg(skip)]
    encoders: SortedMap<RecordPart, SchemaEncoder>,
    #[command(flatten)]
    transactional: transactional::TransactionalArgs,
}

fn schema(name: &str) -> Result<SchemaChoice, String> {
    SchemaChoice::parse(name, |path| properties::read_text(path.as_ref()).map_err(|error| error.message))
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
        block_on_real(async move {
            let session = self.bootstrap.connect(Intent::Change).await?;
            let partition = self.partition.map(PartitionIndex);
            session.watch(Dependency::Read(self.topic.clone(), partition), self.check_topic(&session)).await?;
            self.load_schemas(&session).await?;
            let defaults = ProducerOptions::default();
            let options = ProducerOptions {
                acks,
                idempotent: acks == Acks::All,
                transactional_id: self.transactional.transactional_id.clone(),
                transaction_timeout: self.transactional.transaction_timeout,
                delivery_timeout: defaults.delivery_timeout.max(session.timeout),
                block_max: defaults.block_max.max(session.timeout),
                ..defaults
            };
            let cluster = Cluster::new(ClusterOptions { allow_auto_topic_creation: true, ..session.options() });
            let producer = Producer::new(cluster, options);
            let state = DeliveryState::default();
            let dependency = Dependency::Write(self.topic.clone(), partition);
            let result = if let Some(id) = &self.transactional.transactional_id {
                let coordinator = Dependency::Transactions(vec![id.clone()], Access::Change);
                session.watch(coordinator, transactional::initialize(&producer)).await?;
                session
                    .watch_stream(&dependency, &state.activity, transactional::produce(&self, &producer, &state))
                    .await
            } else {
                session.watch_stream(&dependency, &state.activity, self.produce(&producer, &state)).await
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

    async fn produce(&self, producer: &Producer, state: &DeliveryState) -> Result<(), CliError> {
        let mut lines = read_lines()?;
        let deliveries = self.report_deliveries(state);
        let sent = async {
            for number in 1.. {
                let Some(line) = lines.recv().await.filter(|_| !state.has_failed.load(Ordering::Relaxed)) else {
                    break;
                };
                let record = self.record(number, &line?)?;
                let pending = state.activity.begin();
                let delivery = producer.enqueue(&self.topic, self.partition.map(PartitionIndex), record).await?;
                deliveries.push((number, pending), delivery).await;
            }
            Ok::<_, CliError>(())
        };
        // The lines before an invalid one are delivered before the error is returned.
        let sent = sent.await;
        deliveries.finish().await?;
        sent
    }

    /// Gets the schemas of the keys and of the values from the registry, or registers them.
    async fn load_schemas(&mut self, session: &Session) -> Result<(), CliError> {
        for (part, choice) in [(RecordPart::Key, self.key_schema.take()), (RecordPart::Value, self.value_schema.take())]
        {
            let Some(choice) = choice else { continue };
            let location = self.registry.locate(session.target())?;
            let subject = part.subject(&self.topic);
            let cluster_id = session.cluster_id();
            let load = move || choice.encoder(&location.client(cluster_id.as_deref())?, &subject);
            self.encoders.insert(part, runtime::task::blocking(load).await??);
        }
        Ok(())
    }

    fn record(&self, number: u64, line: &[u8]) -> Result<ProducerRecord, CliError> {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let encode = |part: RecordPart, text: &[u8]| {
            let encoded = self.encoders.get(&part).map_or_else(|| Ok(text.to_vec()), |encoder| encoder.encode(text));
            encoded.map_err(|why| CliError::new(format!("line {number}: the {} {why}", part.name())))
        };
        let record = |value: Vec<u8>| ProducerRecord { headers: self.headers.clone(), ..ProducerRecord::value(value) };
        let Some(separator) = self.key_separator.as_deref().map(str::as_bytes) else {
            return encode(RecordPart::Value, line).map(record);
        };
        let at = line.windows(separator.len().max(1)).position(|window| window == separator);
        let at =
            at.ok_or_else(|| CliError::new(format!("no key separator in line '{}'", String::from_utf8_lossy(line))))?;
        let key = encode(RecordPart::Key, &line[..at])?;
        Ok(record(encode(RecordPart::Value, &line[at + separator.len()..])?).with_key(key))
    }

    /// Prints the first delivery error, and with `--verbose` each offset.
    fn report_deliveries(&self, state: &DeliveryState) -> DeliveryReporter<(u64, PendingWork)> {
        let topic = self.topic.clone();
        let verbose = self.verbose;
        let has_failed = state.has_failed.clone();
        DeliveryReporter::start(move |(line, _), result| match result {
            Ok(metadata) if verbose => {
                let offset = metadata.offset.map_or_else(|| "?".into(), |offset| offset.to_string());
                println!("line {line}: {topic}/{}@{offset}", metadata.partition);
            }
            Err(error) if !has_failed.swap(true, Ordering::Relaxed) => {
                announce(tracing::Level::ERROR, &format!("line {line}: {}", CliError::from(error)));
            }
            Ok(_) | Err(_) => {}
        })
    }
}

/// Reads standard input on a thread that does not delay the exit of the process.
fn read_lines() -> io::Result<mpsc::Receiver<io::Result<Vec<u8>>>> {
    let (sender, lines) = mpsc::channel(LINES_AHEAD);
    let request_bytes = ProducerOptions::default().request_bytes;
    let read = move || {
        let mut lines = crate::input_lines::lines(io::stdin().lock(), request_bytes);
        drop(lines.try_for_each(|line| sender.blocking_send(line)));
    };
    runtime::task::spawn_detached_thread("stdin", read)?;
    Ok(lines)
}
