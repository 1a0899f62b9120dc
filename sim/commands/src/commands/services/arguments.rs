//! The options of `gregor sim service` that describe a service, and the scenario that they stand for.

use crate::commands::results;
use cli::output::CliError;
use sim::{
    loading,
    scenario::{
        self, DeliverySemantics, Expect, RecordFormat, Scenario, SchemaFile, TimeSpan, TopicSpec, Workload,
        WorkloadKind,
    },
};
use std::path::{Path, PathBuf};

/// The number of records for each partition of an input, which gives six batches.
const RECORDS_PER_PARTITION: u64 = 12;
const PARTITIONS_MIN: i32 = 2;
const DURATION_MS: u64 = 64_000;

const INPUT: &str = "Input";
const OUTPUT: &str = "Outputs and promises";
const KAFKA: &str = "The service's use of Kafka";

/// A service on the command line. An option without a heading is in `-h`, where its first paragraph must fit a line.
#[derive(clap::Args)]
pub struct ServiceArgs {
    /// Topic that the service reads; gregor writes its records (repeatable)
    ///
    /// Without any other source, the input is in the file $GREGOR_INPUT and on standard input, and exit code 0 means
    /// that the service has finished
    #[arg(long, value_name = "TOPIC")]
    input_topic: Vec<String>,
    /// Send each input to this URL of the service instead
    ///
    /// An example is http://localhost:{port}/orders; a method other than POST may precede it. An input that gets a 2xx
    /// must reach the output. {port} is a free port, which the service gets as $PORT or {port} in an argument; with a
    /// fixed port, runs do not overlap
    #[arg(long, value_name = "URL", conflicts_with = "input_topic")]
    input_url: Option<String>,
    /// Value of each input, in which {id} becomes its id (default: the id)
    ///
    /// {id} is an id such as gr-000007, {number} a numeric one, and {uuid} a UUID
    #[arg(long, value_name = "TEMPLATE")]
    value: Option<String>,
    /// Topic that the service writes, with the inputs' ids (repeatable)
    ///
    /// gregor searches its committed records for the ids. Write A,B if an output may go to either
    #[arg(long, value_name = "TOPIC")]
    output_topic: Vec<String>,
    /// Serve a webhook at $WEBHOOK_URL, whose calls are outputs
    ///
    /// Its address is also {webhook} in an argument. Its calls get faults
    #[arg(long)]
    webhook: bool,
    /// Shell command that prints a line for each side effect, with its id
    ///
    /// The id is that of the input. The lines are judged like outputs
    #[arg(long, value_name = "COMMAND")]
    effects: Option<String>,
    /// Shell command that must exit with 0 once the service has finished
    ///
    /// It reads the input as JSON lines with id, topic, partition, offset, key and value (a string)
    #[arg(long, value_name = "COMMAND")]
    check: Option<String>,
    /// The service's database, which then gets faults too (repeatable)
    ///
    /// It is a PostgreSQL, MySQL, Redis or other TCP server, as HOST:PORT or a URL. gregor injects faults through a
    /// proxy, whose address is {database} in an argument. PORT=ADDRESS puts the proxy on a fixed port
    #[arg(long, value_name = "ADDRESS")]
    database: Vec<String>,
    /// Shell command that resets the service's state before each run
    ///
    /// Runs then overlap only if it or --database has {run}, a number that no other run has at the same time
    #[arg(long, value_name = "COMMAND")]
    setup: Option<String>,
    /// Its promise: at-least-once (default), at-most-once or exactly-once
    #[arg(long, value_name = "PROMISE", value_parser = promise)]
    delivers: Option<DeliverySemantics>,
    /// Number of instances; from 2, the search includes rebalances
    ///
    /// It then includes zombies too. Each instance gets $GREGOR_INSTANCE
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=8))]
    instances: Option<i32>,
    /// Also listen on this port, for a service with a fixed Kafka address
    ///
    /// It is a port of localhost. Runs then do not overlap
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// The service connects with TLS, and trusts $GREGOR_CA_FILE
    ///
    /// That PEM file has the CA's certificate. Its path is also {ca} in an argument
    #[arg(long)]
    tls: bool,

    /// Shell command that gives the service one input, such as a row in its outbox. It runs for each record, with the
    /// id as {id} and the value on standard input
    #[arg(long, help_heading = INPUT, value_name = "COMMAND", conflicts_with = "input_topic")]
    input_command: Option<String>,
    /// Number of records of each input (default: 12 for each partition, or one for each sample if that is more)
    #[arg(long, help_heading = INPUT, value_name = "COUNT")]
    records: Option<u64>,
    /// File with your own input, one value in each line
    #[arg(long, help_heading = INPUT, value_name = "FILE", conflicts_with = "value")]
    samples: Option<PathBuf>,
    /// Field of each JSON value that gets the record's id, such as order.id
    #[arg(long, help_heading = INPUT, value_name = "FIELD")]
    id_field: Option<String>,
    /// Field of each JSON value that is the record's key (default: one key for each partition)
    #[arg(long, help_heading = INPUT, value_name = "FIELD")]
    key_field: Option<String>,
    /// Key of each input record, written like --value
    #[arg(long, help_heading = INPUT, value_name = "TEMPLATE", requires = "input_topic", conflicts_with = "key_field")]
    key: Option<String>,
    /// Header of each input record or request; its value is written like --value (repeatable)
    #[arg(long = "input-header", help_heading = INPUT, value_name = "NAME: VALUE")]
    header: Vec<String>,
    /// How each value is serialized: text (the default), int, long, double, or hex for raw bytes
    #[arg(long, help_heading = INPUT, value_name = "FORMAT", value_parser = record_format)]
    value_format: Option<RecordFormat>,
    /// How each key is serialized
    #[arg(long, help_heading = INPUT, value_name = "FORMAT", requires = "input_topic", value_parser = record_format)]
    key_format: Option<RecordFormat>,
    /// Write the JSON values with this schema: an .avsc, .proto or .json file, or FILE.proto#MESSAGE. Without --value
    /// or --samples, each string gets the record's id. The service's registry is at $SCHEMA_REGISTRY_URL
    #[arg(long, help_heading = INPUT, value_name = "SCHEMA", requires = "input_topic")]
    value_schema: Option<String>,
    /// Write the keys with this schema
    #[arg(long, help_heading = INPUT, value_name = "SCHEMA", requires = "input_topic")]
    key_schema: Option<String>,

    /// Topic for the records that the service cannot process. It may stay empty, and a record that a fault sends
    /// there is not lost (repeatable)
    #[arg(long, help_heading = OUTPUT, value_name = "TOPIC")]
    dead_letter_topic: Vec<String>,
    /// Also serve the webhook on this port of localhost; runs then do not overlap. Implies --webhook
    #[arg(long, help_heading = OUTPUT, value_name = "PORT")]
    webhook_port: Option<u16>,
    /// Body of the webhook's successful responses (default: {}). Implies --webhook
    #[arg(long, help_heading = OUTPUT, value_name = "BODY")]
    webhook_response: Option<String>,
    /// The service promises that the outputs of one key are in the order of its inputs
    #[arg(long, help_heading = OUTPUT)]
    ordered: bool,
    /// The service promises no duplicate of an input that it has received only once
    #[arg(long, help_heading = OUTPUT)]
    no_retry_duplicates: bool,
    /// How long an output may follow the commit of its input (default: 12s, or twice the longest such time without
    /// faults). The service has stalled after this time without progress, or after 35s if that is longer
    #[arg(long, help_heading = OUTPUT, value_name = "DURATION", value_parser = TimeSpan::parse)]
    settles_within: Option<TimeSpan>,

    /// Further topic to create, which the service both writes and reads, such as one for retries (repeatable)
    #[arg(long, help_heading = KAFKA, value_name = "TOPIC")]
    topic: Vec<String>,
    /// Number of partitions of each topic (default: 2, or one for each instance)
    #[arg(long, help_heading = KAFKA, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=100))]
    partitions: Option<i32>,
    /// The service logs in with SASL; PLAIN and OAUTHBEARER accept any credentials
    #[arg(long = "allow-sasl", help_heading = KAFKA)]
    sasl: bool,
    /// The service logs in as this SCRAM user (repeatable); implies --allow-sasl
    #[arg(long = "scram-user", help_heading = KAFKA, value_name = "NAME:PASSWORD")]
    user: Vec<String>,
    /// How long the service may take to start and to fetch its input (default: 30s)
    #[arg(long, help_heading = KAFKA, value_name = "DURATION", value_parser = TimeSpan::parse)]
    start_timeout: Option<TimeSpan>,
    /// The service's groups already have offsets, at the start of the input, as after an earlier deployment
    #[arg(long, help_heading = KAFKA)]
    committed_offsets: bool,
    /// A configuration of the service's share groups, such as share.delivery.count.limit=10 (repeatable)
    #[arg(long, help_heading = KAFKA, value_name = "KEY=VALUE", value_parser = property)]
    group_config: Vec<(String, String)>,

    /// The service and its arguments. It must connect to $KAFKA_BOOTSTRAP_SERVERS
    ///
    /// In an argument, {bootstrap} is the same list, and {broker} a single address. $GREGOR_RUN_DIR is a new directory
    /// in each run, for its state
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

fn promise(text: &str) -> Result<DeliverySemantics, String> {
    let all = [DeliverySemantics::AtLeastOnce, DeliverySemantics::AtMostOnce, DeliverySemantics::ExactlyOnce];
    all.into_iter().find(|one| one.name() == text).ok_or("write at-least-once, at-most-once or exactly-once".into())
}

fn record_format(text: &str) -> Result<RecordFormat, &'static str> {
    serde_json::from_value(text.into()).or(Err("write text, int, long, double or hex"))
}

fn property(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write KEY=VALUE, such as share.delivery.count.limit=10")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn schema_file(name: &Option<String>) -> Result<Option<SchemaFile>, CliError> {
    let read = |name| SchemaFile::Path(name).inline(|path| loading::read_text(Path::new(path)));
    name.clone().map(read).transpose().map_err(CliError::usage)
}

fn in_shell(command: &Option<String>) -> Vec<String> {
    command.iter().flat_map(|command| ["sh".into(), "-c".into(), command.clone()]).collect()
}

impl ServiceArgs {
    /// Returns a name for the service: that of its script or archive, or else of its program.
    pub fn name(&self) -> String {
        let is_file = |word: &&String| Path::new(word).extension().is_some() && Path::new(word).is_file();
        let program = self.command.iter().find(|word| *word != "env" && !word.contains('='));
        let word = self.command.iter().skip(1).find(is_file).or(program).unwrap_or(&self.command[0]);
        let stem = Path::new(word).file_stem().unwrap_or("service".as_ref()).to_string_lossy();
        stem.chars()
            .take(40)
            .map(|symbol| if symbol.is_alphanumeric() || symbol == '_' { symbol } else { '-' })
            .collect()
    }

    /// Returns the valid scenario, without a timeline.
    pub fn scenario(&self) -> Result<Scenario, CliError> {
        let webhook = self.webhook || self.webhook_port.is_some() || self.webhook_response.is_some();
        if self.output_topic.is_empty() && !webhook && self.effects.is_none() && self.check.is_none() {
            return Err(CliError::usage(
                "nothing shows what the service does: write --output-topic, --webhook, --effects or --check",
            ));
        }
        let destinations: Vec<Vec<String>> =
            self.output_topic.iter().map(|names| names.split(',').map(str::to_owned).collect()).collect();
        let mut output = destinations.concat();
        for name in &self.dead_letter_topic {
            if !output.contains(name) {
                output.push(name.clone());
            }
        }
        if let Some(name) = output.iter().find(|name| self.input_topic.contains(name)) {
            return Err(CliError::usage(format!(
                "'{name}' is both an input and an output: name another --output-topic"
            )));
        }
        let instances = self.instances.unwrap_or(1);
        let partitions = self.partitions.unwrap_or(instances.max(PARTITIONS_MIN));
        let input = self.input(partitions)?;
        let keys = (self.key.is_none() && self.key_field.is_none()).then_some(partitions as u32);
        let written = |topic: &String| Workload { topic: topic.clone(), keys, lockstep: true, ..input.clone() };
        let mut workloads: Vec<Workload> = self.input_topic.iter().map(written).collect();
        let service = Workload {
            kind: WorkloadKind::Service,
            clients: instances,
            delivers: self.delivers.unwrap_or_default(),
            command: self.command.clone(),
            input_url: self.input_url.clone(),
            webhook,
            webhook_port: self.webhook_port,
            webhook_response: self.webhook_response.clone(),
            output: output.clone(),
            dead_letter: self.dead_letter_topic.clone(),
            any_of: destinations.into_iter().filter(|topics| topics.len() > 1).collect(),
            ordered: self.ordered,
            no_retry_duplicates: self.no_retry_duplicates,
            port: self.port,
            tls: self.tls,
            sasl: self.sasl,
            users: self.user.clone(),
            start_timeout: self.start_timeout,
            committed_offsets: self.committed_offsets,
            group_properties: self.group_config.iter().cloned().collect(),
            databases: self.database.clone(),
            input_command: in_shell(&self.input_command),
            setup: in_shell(&self.setup),
            effects: in_shell(&self.effects),
            check: in_shell(&self.check),
            ..self.input_topic.first().map_or(input, |topic| Workload::new(WorkloadKind::Service, topic))
        };
        let command: Vec<String> = self.command.iter().map(|word| results::quoted(word)).collect();
        let title = format!("{} delivers {}", command.join(" "), service.delivers.name().replace('-', " "));
        workloads.push(service);
        let scenario = Scenario {
            title,
            duration: TimeSpan::millis(DURATION_MS),
            topics: self
                .input_topic
                .iter()
                .chain(&output)
                .chain(&self.topic)
                .map(|name| TopicSpec::new(name, partitions))
                .collect(),
            workloads,
            expect: Expect { settles_within: self.settles_within, ..Expect::default() },
            ..Scenario::default()
        };
        match Scenario::parse(&scenario.to_toml()) {
            _ if scenario.topics.is_empty() => {
                Err(CliError::usage("the service needs a topic: write --input-topic or --output-topic"))
            }
            checked => checked.map_err(|invalid| CliError::usage(invalid.message)),
        }
    }

    /// Returns the workload that writes an input, without its topic.
    fn input(&self, partitions: i32) -> Result<Workload, CliError> {
        let lines = |path: &PathBuf| scenario::sample_lines(&path.to_string_lossy(), loading::read_text(path));
        let values = self.samples.as_ref().map(lines).transpose().map_err(CliError::usage)?.unwrap_or_default();
        let records = self.records.unwrap_or((RECORDS_PER_PARTITION * partitions as u64).max(values.len() as u64));
        Ok(Workload {
            records: Some(records),
            value: self.value.clone(),
            values: values.into_iter().take(records as usize).collect(),
            id_field: self.id_field.clone(),
            key_field: self.key_field.clone(),
            key: self.key.clone(),
            headers: self.header.clone(),
            value_format: self.value_format.unwrap_or_default(),
            key_format: self.key_format.unwrap_or_default(),
            value_schema: schema_file(&self.value_schema)?,
            key_schema: schema_file(&self.key_schema)?,
            ..Workload::new(WorkloadKind::Produce, "")
        })
    }
}
