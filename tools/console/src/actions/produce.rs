//! The action that produces a record. A key or a value is written with its topic's schema, if there is one.

use super::{
    Action, ActionForm, ActionKind, ActionOutcome, TIMEOUT,
    topics::{command, pairs},
};
use crate::{
    Console,
    pages::{schemas::format_name, widgets::field},
    parameters::Parameters,
    shell,
    snapshot::{ClusterSnapshot, PartitionState},
};
use administration::{
    changes::{ChangeFailure, explain},
    schema_registry::{RecordPart, RegistryClient, RegistryError, RegistryLocation, SchemaChoice, SchemaEncoder},
};
use client::{Bytes, Cluster, PartitionIndex, Producer, ProducerOptions, ProducerRecord, RecordHeader};
use futures_util::future::BoxFuture;
use maud::{Html, html};
use protocol::record_batch::partition_for_key;
use runtime::task;
use std::{sync::OnceLock, time::Duration};

/// Room for the largest record that fits into a form. The topic's `max.message.bytes` decides.
const RECORD_BYTES_MAX: usize = 8 << 20;
/// What a user writes in the place of a schema, for plain text.
const NO_SCHEMA: &str = "none";
/// The dialog opens without an example if the registry takes longer for a response.
const EXAMPLE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) static KIND: ActionKind = ActionKind { name: "produce", form: produce_form, parse: parse_produce };

struct Produce {
    given: Parameters,
    headers: Vec<(String, String)>,
    /// Set by the preview or the run, because it takes requests to the registry.
    encoded: OnceLock<EncodedRecord>,
}

#[derive(Default)]
struct EncodedRecord {
    partition: Option<PartitionIndex>,
    key: Option<Bytes>,
    /// `None` for a tombstone.
    value: Option<Bytes>,
    /// The parts that have a schema, each with the name by which it was chosen.
    schemas: Vec<(RecordPart, String, SchemaEncoder)>,
}

impl EncodedRecord {
    /// Blocks while it asks the registry.
    fn new(
        cluster: &ClusterSnapshot,
        registry: &Result<RegistryClient, RegistryError>,
        given: &Parameters,
    ) -> Result<Self, String> {
        let mut record = Self::default();
        record.key = given.has("key").then(|| record.encode(RecordPart::Key, registry, given)).transpose()?;
        if !given.has("tombstone") {
            record.value = Some(record.encode(RecordPart::Value, registry, given)?);
        }
        Ok(Self { partition: choose_partition(cluster, given, record.key.as_deref())?, ..record })
    }

    fn encode(
        &mut self,
        part: RecordPart,
        registry: &Result<RegistryClient, RegistryError>,
        given: &Parameters,
    ) -> Result<Bytes, String> {
        let text = given.text(part.name());
        let chosen = given.text(&format!("{}-schema", part.name())).trim();
        if chosen == NO_SCHEMA || (chosen.is_empty() && registry.is_err()) {
            return Ok(text.to_owned().into());
        }
        let subject = part.subject(given.text("topic"));
        let name = if chosen.is_empty() { subject.clone() } else { chosen.to_owned() };
        let encoder = match SchemaChoice::Registered(name.clone()).encoder(&registry.clone()?, &subject) {
            Ok(encoder) => encoder,
            Err(RegistryError::NotFound(_)) if chosen.is_empty() => return Ok(text.to_owned().into()),
            Err(error) => {
                return Err(format!("{error}; for plain text, write `{NO_SCHEMA}` as the {} schema", part.name()));
            }
        };
        let bytes = encoder.encode(text.as_bytes()).map_err(|why| match encoder.schema.example() {
            Ok(example) if text.is_empty() => format!("the schema {name} needs JSON such as `{example}`"),
            _ => format!("the {} {why}", part.name()),
        })?;
        self.schemas.push((part, name, encoder));
        Ok(bytes.into())
    }
}

fn registry_of(location: &RegistryLocation, cluster: &ClusterSnapshot) -> Result<RegistryClient, RegistryError> {
    match location {
        // Plain text must not wait for an empty registry, which cannot respond without the controllers.
        RegistryLocation::Local(_) if !cluster.topics.contains_key(registry::TOPIC) => {
            Err(RegistryError::NotFound("schemas".to_owned()))
        }
        _ => location.client(cluster.cluster_id.as_deref()),
    }
}

/// Returns a value that the topic's schema accepts. If the registry fails, the preview says why.
fn example_value(console: &Console, cluster: &ClusterSnapshot, topic: &str) -> Option<String> {
    let registry = registry_of(&console.options.registry, cluster).ok()?.with_timeout(EXAMPLE_TIMEOUT);
    let latest = registry.version(&RecordPart::Value.subject(topic), None).ok()?;
    let (schema, _) = registry.resolve(&latest).ok()?;
    Some(schema.example().ok()?.to_string())
}

fn produce_form(console: &Console, cluster: &ClusterSnapshot, given: &Parameters) -> Result<ActionForm, String> {
    let last = cluster.topic(given.text("topic"))?.partitions.len().saturating_sub(1);
    let example = example_value(console, cluster, given.text("topic")).unwrap_or_default();
    let body = html! {
        div.pair {
            (field("Key", html! { input name="key" autocomplete="off" spellcheck="false" placeholder="None"; }))
            (field("Partition", html! {
                input name="partition" type="number" min="0" max=(last) placeholder="By key";
            }))
        }
        div data-unless="tombstone" {
            (field("Value", html! { textarea name="value" rows="5" spellcheck="false" autofocus { (example) } }))
        }
        label.check { input type="checkbox" name="tombstone"; "Tombstone: a null value, which is not the empty one" }
        div.pair {
            @for (label, name) in [("Key schema", "key-schema"), ("Value schema", "value-schema")] {
                (field(&format!("{label}: subject, id or {NO_SCHEMA}"), html! {
                    input name=(name) autocomplete="off" spellcheck="false" placeholder="The topic's, if any";
                }))
            }
        }
        (field("Headers, one KEY=VALUE in each line", html! { textarea name="headers" rows="2" spellcheck="false" {} }))
    };
    Ok(ActionForm::new(format!("Produce a record to {}", given.text("topic")), "Produce", body))
}

/// Returns the partition to ask for, or why the record could only time out. Without a key or a partition, it avoids the
/// partitions that accept no writes.
fn choose_partition(
    cluster: &ClusterSnapshot,
    given: &Parameters,
    key: Option<&[u8]>,
) -> Result<Option<PartitionIndex>, String> {
    let name = given.text("topic");
    let topic = cluster.topic(given.text("topic"))?;
    let asked = given.number::<u16>("partition")?.map(usize::from);
    let count = topic.partitions.len();
    let accepts = |index: &usize| topic.partitions[*index].state(topic.min_isr) < PartitionState::BelowMinIsr;
    let index = match asked {
        Some(index) if index >= count => {
            return Err(format!("the topic has no partition {index}: write a number below {count}"));
        }
        Some(index) => index,
        None if topic.state < PartitionState::BelowMinIsr => return Ok(None),
        None if key.is_some() => partition_for_key(key.unwrap_or_default(), count as i32).0 as usize,
        None => (0..count).find(accepts).unwrap_or(0),
    };
    if !accepts(&index) {
        return Err(format!(
            "{name}-{index} accepts no writes with acks=all: {}",
            cluster.reason(name, &topic.partitions[index])
        ));
    }
    Ok(Some(PartitionIndex(index as i32)))
}

fn parse_produce(cluster: &ClusterSnapshot, given: &Parameters) -> Result<Box<dyn Action>, String> {
    // The registry may be waiting for the same brokers, so what fails with any key fails first.
    choose_partition(cluster, given, None)?;
    Ok(Box::new(Produce { given: given.clone(), headers: pairs(given.text("headers"))?, encoded: OnceLock::new() }))
}

impl Produce {
    async fn encode(&self, console: &Console) -> Result<&EncodedRecord, String> {
        let cluster = console.monitor.cluster();
        let location = console.options.registry.clone();
        let given = self.given.clone();
        let encode = move || EncodedRecord::new(&cluster, &registry_of(&location, &cluster), &given);
        let encoded = task::blocking(encode).await.map_err(|error| error.to_string())??;
        Ok(self.encoded.get_or_init(|| encoded))
    }
}

impl Action for Produce {
    fn command(&self, console: &Console) -> String {
        /// A longer value is left to a file.
        const SHOWN_BYTES_MAX: usize = 1_000;
        let encoded = self.encoded.get().expect("the preview or the run has succeeded");
        let mut options = Vec::from_iter(encoded.partition.map(|index| format!("--partition={index}")));
        options.extend(self.headers.iter().map(|(key, value)| format!("--header={key}={value}")));
        options.extend(encoded.schemas.iter().map(|(part, name, _)| format!("--{}-schema={name}", part.name())));
        options.extend(console.options.registry_argument().filter(|_| !encoded.schemas.is_empty()));
        let key = self.given.text("key");
        let mut line = self.given.text("value").to_owned();
        if encoded.value.is_none() {
            options.push("--tombstone".to_owned());
            line.clear();
        }
        if !key.is_empty() {
            let separator = [":", "|", "\t"].into_iter().find(|it| !key.contains(it)).unwrap_or("\u{1f}");
            options.push(format!("--key-separator={separator}"));
            line = format!("{key}{separator}{line}");
        }
        let produce = command(console, "produce", self.given.text("topic"), &options);
        match (line.len() > SHOWN_BYTES_MAX, line.contains('\n')) {
            (true, _) => format!("{produce} < FILE"),
            (false, true) => format!(
                "printf '%s\\n' {} | {produce} # without the line breaks",
                shell::quote(&line.replace('\n', " "))
            ),
            (false, false) => format!("printf '%s\\n' {} | {produce}", shell::quote(&line)),
        }
    }

    fn preview<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<Html, String>> {
        Box::pin(async {
            let encoded = self.encode(console).await?;
            Ok(html! {
                @for (part, _, SchemaEncoder { id, schema }) in &encoded.schemas {
                    p.note { "The " (part.name()) " is written with schema " (id) " (" (format_name(schema.format())) ")." }
                }
            })
        })
    }

    fn run<'a>(&'a self, console: &'a Console) -> BoxFuture<'a, Result<ActionOutcome, ChangeFailure>> {
        let header =
            |(key, value): &(String, String)| RecordHeader { key: key.clone(), value: Some(value.clone().into()) };
        let headers = self.headers.iter().map(header).collect();
        Box::pin(async {
            let topic = self.given.text("topic");
            let encoded = self.encode(console).await?;
            let record = ProducerRecord {
                key: encoded.key.clone(),
                value: encoded.value.clone(),
                headers,
                ..ProducerRecord::value(Bytes::new())
            };
            let request_bytes = RECORD_BYTES_MAX;
            let delivery_timeout = TIMEOUT;
            let block_max = TIMEOUT;
            let options = ProducerOptions {
                request_bytes,
                delivery_timeout,
                block_max,
                request_timeout: TIMEOUT / 2,
                ..Default::default()
            };
            let producer = Producer::new(Cluster::new(console.monitor.client_options()), options);
            let written =
                producer.send(topic, encoded.partition, record).await.map_err(|error| match error.is_rejected() {
                    true => ChangeFailure::not_done(explain(&error.cause)),
                    false => ChangeFailure::unknown(explain(&error.cause)),
                })?;
            let what = if encoded.value.is_some() { "record" } else { "tombstone" };
            let offset = written.offset.map(|offset| format!(" at offset {offset}")).unwrap_or_default();
            Ok(format!("Produced a {what} to {topic}-{}{offset}.", written.partition).into())
        })
    }
}
