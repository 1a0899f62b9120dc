//! The options of `gregor sim service` that describe a service, and the scenario that they stand for.
//!
//! Each option that serde does not skip sets the key with its name, of the service or of the producers of its input.

use crate::commands::results;
use cli::output::CliError;
use serde::{Serialize, Serializer, de::DeserializeOwned};
use serde_json::{Map, Value};
use sim::scenario::{
    self, DeliverySemantics, Expect, InputValues, ProduceWorkload, RecordFormat, Scenario, SchemaFile, ServiceWorkload,
    TimeSpan, TopicSpec, Workload,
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
#[derive(clap::Args, Serialize)]
pub struct ServiceArgs {
    /// Topic that the service reads; gregor writes its records (repeatable)
    ///
    /// Without any other source, the input is in the file $GREGOR_INPUT and on standard input, and exit code 0 means
    /// that the service has finished
    #[arg(long, value_name = "TOPIC")]
    #[serde(skip)]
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
    #[serde(skip)]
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
    #[serde(serialize_with = "in_shell")]
    effects: Option<String>,
    /// Shell command that must exit with 0 once the service has finished
    ///
    /// It reads the input as JSON lines with id, topic, partition, offset, key and value (a string)
    #[arg(long, value_name = "COMMAND")]
    #[serde(serialize_with = "in_shell")]
    check: Option<String>,
    /// The service's database, which then gets faults too (repeatable)
    ///
    /// It is a PostgreSQL, MySQL, Redis or other TCP server, as HOST:PORT or a URL. gregor injects faults through a
    /// proxy, whose address is {database} in an argument. PORT=ADDRESS puts the proxy on a fixed port
    #[arg(long, value_name = "ADDRESS")]
    #[serde(rename = "databases")]
    database: Vec<String>,
    /// Give each run its own copy of the PostgreSQL database
    ///
    /// The database in --database is then only the template, and runs overlap without --setup. {database} leads to the
    /// copy, and {database_name} is its name. psql must be installed, and the user must be allowed to create databases
    #[arg(long, requires = "database")]
    copy_database: bool,
    /// Shell command that resets the service's state before each run
    ///
    /// Runs then overlap only if it or --database has {run}, a number that no other run has at the same time, or with
    /// --copy-database
    #[arg(long, value_name = "COMMAND")]
    #[serde(serialize_with = "in_shell")]
    setup: Option<String>,
    /// Its promise: at-least-once (default), at-most-once or exactly-once
    #[arg(long, value_name = "PROMISE", value_parser = promise)]
    delivers: Option<DeliverySemantics>,
    /// Number of instances; from 2, the search includes rebalances
    ///
    /// It then includes zombies too. Each instance gets $GREGOR_INSTANCE
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=8))]
    #[serde(skip)]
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
    #[serde(serialize_with = "in_shell")]
    input_command: Option<String>,
    /// Number of records of each input (default: 12 for each partition, or one for each sample if that is more)
    #[arg(long, help_heading = INPUT, value_name = "COUNT")]
    #[serde(skip)]
    records: Option<u64>,
    /// File with your own input, one value in each line
    #[arg(long, help_heading = INPUT, value_name = "FILE", conflicts_with = "value")]
    #[serde(skip)]
    samples: Option<PathBuf>,
    /// Field of each JSON value that gets the record's id, such as order.id
    #[arg(long, help_heading = INPUT, value_name = "FIELD")]
    id_field: Option<String>,
    /// Field of each JSON value that is the record's key (default: one key for each partition)
    #[arg(long, help_heading = INPUT, value_name = "FIELD", requires = "input_topic")]
    key_field: Option<String>,
    /// Key of each input record, written like --value
    #[arg(long, help_heading = INPUT, value_name = "TEMPLATE", requires = "input_topic", conflicts_with = "key_field")]
    key: Option<String>,
    /// Header of each input record or request; its value is written like --value (repeatable)
    #[arg(long = "input-header", help_heading = INPUT, value_name = "NAME: VALUE")]
    #[serde(rename = "headers")]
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
    #[serde(rename = "dead_letter")]
    dead_letter_topic: Vec<String>,
    /// Shell command that prints a line for each input that still waits in an outbox, with its id. Such an input is
    /// pending, and any other missing output is lost
    #[arg(long, help_heading = OUTPUT, value_name = "COMMAND")]
    #[serde(serialize_with = "in_shell")]
    pending: Option<String>,
    /// Also serve the webhook on this port of localhost; runs then do not overlap. Implies --webhook
    #[arg(long, help_heading = OUTPUT, value_name = "PORT")]
    webhook_port: Option<u16>,
    /// Body of the webhook's successful responses (default: {}). Implies --webhook
    #[arg(long, help_heading = OUTPUT, value_name = "BODY")]
    webhook_response: Option<String>,
    /// The service drops some inputs on purpose. Those that have no output in a run without faults then need none
    #[arg(long, help_heading = OUTPUT)]
    filters: bool,
    /// The service promises that the outputs of one key are in the order of its inputs
    #[arg(long, help_heading = OUTPUT)]
    ordered: bool,
    /// The service promises no duplicate of an input that it has received only once
    #[arg(long, help_heading = OUTPUT)]
    no_retry_duplicates: bool,
    /// How long an output may follow the commit of its input (default: 12s, or twice the longest such time without
    /// faults). A run ends after this time without progress, or after 35s if that is longer
    #[arg(long, help_heading = OUTPUT, value_name = "DURATION", value_parser = TimeSpan::parse)]
    #[serde(skip)]
    settles_within: Option<TimeSpan>,

    /// Further topic to create, which the service both writes and reads, such as one for retries (repeatable)
    #[arg(long, help_heading = KAFKA, value_name = "TOPIC")]
    #[serde(skip)]
    topic: Vec<String>,
    /// Number of partitions of each topic (default: 2, or one for each instance)
    #[arg(long, help_heading = KAFKA, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..=100))]
    #[serde(skip)]
    partitions: Option<i32>,
    /// The service logs in with SASL; PLAIN and OAUTHBEARER accept any credentials
    #[arg(long = "allow-sasl", help_heading = KAFKA)]
    sasl: bool,
    /// The service logs in as this SCRAM user (repeatable); implies --allow-sasl
    #[arg(long = "scram-user", help_heading = KAFKA, value_name = "NAME:PASSWORD")]
    #[serde(rename = "users")]
    user: Vec<String>,
    /// How long the service may take to start and to fetch its input (default: 30s)
    #[arg(long, help_heading = KAFKA, value_name = "DURATION", value_parser = TimeSpan::parse)]
    start_timeout: Option<TimeSpan>,
    /// The service's groups already have offsets, at the start of the input, as after an earlier deployment
    #[arg(long, help_heading = KAFKA)]
    committed_offsets: bool,
    /// A configuration of the service's share groups, such as share.delivery.count.limit=10 (repeatable)
    #[arg(long, help_heading = KAFKA, value_name = "KEY=VALUE", value_parser = property)]
    #[serde(rename = "group_properties", serialize_with = "as_table")]
    group_config: Vec<(String, String)>,

    /// The service and its arguments. It must connect to $KAFKA_BOOTSTRAP_SERVERS
    ///
    /// In an argument, {bootstrap} is the same list, and {broker} a single address. {port}, or $PORT, is a free port on
    /// which the service can listen. $GREGOR_RUN_DIR is a new directory in each run, for its state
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

fn inlined(schema: Option<SchemaFile>) -> Result<Option<SchemaFile>, CliError> {
    let read = |file: SchemaFile| file.inline(|path| runtime::text::read_data(Path::new(path)));
    schema.map(read).transpose().map_err(CliError::usage)
}

/// Returns the command and its promise. The title is in every log and report, so it has no passwords.
fn title_of(scenario: &Scenario) -> String {
    let hidden = analysis::references::without_secrets(scenario);
    let service = hidden.service().expect("the scenario has a service");
    let command: Vec<String> = service.command.iter().map(|word| results::quoted(word)).collect();
    format!("{} delivers {}", command.join(" "), service.delivers.name().replace('-', " "))
}

fn in_shell<S: Serializer>(command: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
    command.as_deref().map(|command| ["sh", "-c", command]).serialize(serializer)
}

fn as_table<S: Serializer>(pairs: &[(String, String)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(pairs.iter().map(|(name, value)| (name, value)))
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
        let mut service = self.service()?;
        let partitions = self.partitions.unwrap_or(service.clients.max(PARTITIONS_MIN));
        let producer = self.producer(partitions)?;
        if self.input_topic.is_empty() {
            service.records = producer.traffic.records;
            service.input = producer.input.clone();
        }

        let names = self.input_topic.iter().chain(&service.output).chain(&self.topic);
        let topics: Vec<TopicSpec> = names.map(|name| TopicSpec::new(name, partitions)).collect();
        if topics.is_empty() {
            return Err(CliError::usage("the service needs a topic: write --input-topic or --output-topic"));
        }

        let producer = Workload::Produce(producer);
        let producers = self.input_topic.iter().map(|topic| producer.on_topic(topic));
        let mut scenario = Scenario {
            duration: TimeSpan::millis(DURATION_MS),
            topics,
            workloads: producers.chain([Workload::Service(service)]).collect(),
            expect: Expect { settles_within: self.settles_within, ..Expect::default() },
            ..Scenario::default()
        };
        scenario.title = title_of(&scenario);
        Scenario::parse(&scenario.to_toml()).map_err(|invalid| CliError::usage(invalid.message))
    }

    /// Returns the options that are keys of a workload. One that is not given is null.
    fn keys(&self) -> Map<String, Value> {
        let Ok(Value::Object(keys)) = serde_json::to_value(self) else { unreachable!("a struct becomes an object") };
        keys
    }

    /// Returns the workload of one kind on a topic. It takes the options that are its keys.
    fn workload<T: DeserializeOwned>(&self, topic: &str) -> T {
        let mut keys = self.keys();
        keys.retain(|_, value| !value.is_null());
        keys.insert("topic".into(), topic.into());
        serde_json::from_value(keys.into()).expect("each option has the type of its key")
    }

    /// Returns the service, without the description of its input.
    fn service(&self) -> Result<ServiceWorkload, CliError> {
        let mut service: ServiceWorkload = self.workload(self.input_topic.first().map_or("", String::as_str));
        service.input = InputValues::default();
        service.clients = self.instances.unwrap_or(1);
        service.webhook |= service.webhook_port.is_some() || service.webhook_response.is_some();
        if self.output_topic.is_empty() && !service.webhook && self.effects.is_none() && self.check.is_none() {
            return Err(CliError::usage(
                "nothing shows what the service does: write --output-topic, --webhook, --effects or --check",
            ));
        }

        let destinations: Vec<Vec<String>> =
            self.output_topic.iter().map(|names| names.split(',').map(str::to_owned).collect()).collect();
        service.output = destinations.concat();
        service.any_of = destinations.into_iter().filter(|topics| topics.len() > 1).collect();
        for name in &self.dead_letter_topic {
            if !service.output.contains(name) {
                service.output.push(name.clone());
            }
        }
        if let Some(name) = service.output.iter().find(|name| self.input_topic.contains(name)) {
            return Err(CliError::usage(format!(
                "'{name}' is both an input and an output: name another --output-topic"
            )));
        }
        Ok(service)
    }

    /// Returns the workload that writes an input, without its topic.
    fn producer(&self, partitions: i32) -> Result<ProduceWorkload, CliError> {
        let lines = |path: &PathBuf| scenario::sample_lines(&path.to_string_lossy(), runtime::text::read_data(path));
        let values = self.samples.as_ref().map(lines).transpose().map_err(CliError::usage)?.unwrap_or_default();
        let records = self.records.unwrap_or((RECORDS_PER_PARTITION * partitions as u64).max(values.len() as u64));

        let mut producer: ProduceWorkload = self.workload("");
        producer.input.values = values.into_iter().take(records as usize).collect();
        producer.traffic.records = Some(records);
        producer.traffic.keys = (self.key.is_none() && self.key_field.is_none()).then_some(partitions as u32);

        let topic_input = &mut producer.topic_input;
        topic_input.lockstep = true;
        topic_input.value_schema = inlined(topic_input.value_schema.take())?;
        topic_input.key_schema = inlined(topic_input.key_schema.take())?;
        Ok(producer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use sim::scenario::schema::workload_has_key;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        service: ServiceArgs,
    }

    fn parse(options: &str) -> ServiceArgs {
        CommandLine::parse_from(format!("service {options} -- billing").split_whitespace()).service
    }

    #[test]
    fn each_option_that_serde_does_not_skip_is_a_key_of_the_service_or_of_its_producers() {
        for name in parse("").keys().keys() {
            let is_key = workload_has_key("service", name) || workload_has_key("produce", name);
            assert!(is_key, "add the field {name} to ServiceWorkload, or write #[serde(skip)] at the option");
        }
    }

    #[test]
    fn options_of_the_input_go_to_its_producer_and_the_others_to_the_service() {
        let options = "--input-topic in --output-topic out --value {id} --key k --instances 2 --tls --check true \
                       --start-timeout 2m --delivers exactly-once --group-config share.delivery.count.limit=3";
        let scenario = parse(options).scenario().map_err(|error| error.to_string()).unwrap();

        let producer = scenario.produce_workloads().next().unwrap();
        assert_eq!((producer.topic.as_str(), producer.clients), ("in", 1));
        assert_eq!((producer.input.value.as_deref(), producer.topic_input.key.as_deref()), (Some("{id}"), Some("k")));

        let service = scenario.service().unwrap();
        assert_eq!((service.clients, service.tls, service.delivers), (2, true, DeliverySemantics::ExactlyOnce));
        assert_eq!(service.check, ["sh", "-c", "true"]);
        assert_eq!(service.start_timeout, Some(TimeSpan::millis(120_000)));
        assert_eq!(service.group_properties["share.delivery.count.limit"], "3");
        assert_eq!(service.input, InputValues::default());
    }

    #[test]
    fn title_has_references_in_place_of_passwords() {
        let mut arguments = parse("--output-topic out");
        arguments.command = ["env", "SHOP_PASSWORD=sesame", "billing"].map(String::from).into();
        let title = arguments.scenario().map_err(|error| error.to_string()).unwrap().title;
        assert_eq!(title, "env 'SHOP_PASSWORD={env:SHOP_PASSWORD}' billing delivers at least once");
    }

    #[test]
    fn options_of_the_input_go_to_the_service_when_it_reads_no_topic() {
        let scenario = parse("--output-topic out --value {id} --records 5").scenario();
        let scenario = scenario.map_err(|error| error.to_string()).unwrap();
        let service = scenario.service().unwrap();
        assert_eq!((service.input.value.as_deref(), service.records), (Some("{id}"), Some(5)));
    }
}
