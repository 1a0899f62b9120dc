//! Pure. The schemas of a run: encodes the input, and finds the ids in records with a schema.
//!
//! The registry is part of the host, which reports each schema before the service learns its id. A recording therefore
//! has every schema ahead of the first record that uses it.

use crate::input::{self, InputRecord};
use administration::schema_registry::{Decoding, RecordPart, SchemaChoice, SchemaEncoder, SchemaId};
use collections::{SortedMap, SortedSet};
use protocol::record_batch::RecordHeader;
use scenario::{InputValues, ProduceWorkload, Scenario, SchemaFile, TopicInput};
use schemas::{Format, Reference, Schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What the host's registry has stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SchemaEvent {
    /// With all that it refers to, directly or not.
    Added { id: i32, format: Format, text: String, references: Vec<Reference> },
    /// The ids of the [`input_schemas`], in their order.
    OfInput(Vec<i32>),
}

fn parse(file: &SchemaFile) -> Result<Schema, String> {
    match file {
        SchemaFile::Inline { name, text } => SchemaChoice::parse_file(name, text),
        SchemaFile::Path(path) => Err(format!("{path} has not been read: write it in the workload itself")),
    }
}

/// Returns the schemas of the input by subject, once it is certain that every input record matches them.
pub fn input_schemas(scenario: &Scenario) -> Result<SortedMap<String, Schema>, String> {
    let mut all = SortedMap::new();
    for load in scenario.produce_workloads() {
        let TopicInput { key_schema, value_schema, .. } = &load.topic_input;
        for (part, file) in [(RecordPart::Key, key_schema), (RecordPart::Value, value_schema)] {
            if let Some(file) = file {
                all.insert(part.subject(&load.topic), parse(file)?);
            }
        }
        default_value(load)?;
    }
    let mut trial = RunSchemas::default();
    trial.set_input(all.clone(), 1..);
    input::generate(scenario).concat().iter().try_for_each(|record| trial.encode(record).map(drop))?;
    Ok(all)
}

/// Returns the template for an input that has a schema but no values: an example with the id in each free string.
pub fn default_value(load: &ProduceWorkload) -> Result<Option<String>, String> {
    const ADVICE: &str = "write --value with {id} or {number} in a field, or --samples";
    let InputValues { value, values, .. } = &load.input;
    let Some(file) = load.topic_input.value_schema.as_ref().filter(|_| value.is_none() && values.is_empty()) else {
        return Ok(None);
    };
    let mut example =
        parse(file)?.example().map_err(|error| format!("its schema gives no input ({error}): {ADVICE}"))?;
    let mut pending = vec![&mut example];
    let mut has_id = false;
    while let Some(value) = pending.pop() {
        match value {
            Value::String(text) if text == schemas::EXAMPLE_TEXT => {
                *text = "{id}".into();
                has_id = true;
            }
            Value::Array(items) => pending.extend(items),
            Value::Object(fields) => pending.extend(fields.values_mut()),
            _ => {}
        }
    }
    if has_id { Ok(Some(example.to_string())) } else { Err(format!("its schema has no string for the id: {ADVICE}")) }
}

/// What can be read in a record.
#[derive(Debug, Default)]
pub struct RecordContents {
    /// Everything that has the form of an id.
    pub ids: SortedSet<String>,
    /// The value as JSON, if it has a schema.
    pub value: Option<String>,
    /// Why a part that starts like the wire format cannot be decoded.
    pub failure: Option<String>,
    /// Whether that part is certain to have a schema, so that no verdict may count the record.
    /// Other binary data may start with a zero byte too.
    pub is_damaged: bool,
}

#[derive(Clone, Debug, Default)]
pub struct RunSchemas {
    by_id: SortedMap<i32, Result<Schema, String>>,
    /// By subject.
    of_input: SortedMap<String, SchemaEncoder>,
}

impl RunSchemas {
    pub fn apply(&mut self, event: SchemaEvent, scenario: &Scenario) {
        match event {
            SchemaEvent::Added { id, format, text, references } => {
                self.by_id.insert(id, Schema::parse(format, &text, &references).map_err(|error| error.to_string()));
            }
            // The host has checked them. A replay of an edited scenario differs from its recording anyway.
            SchemaEvent::OfInput(ids) => self.set_input(input_schemas(scenario).unwrap_or_default(), ids),
        }
    }

    fn set_input(&mut self, schemas: SortedMap<String, Schema>, ids: impl IntoIterator<Item = i32>) {
        let pairs = schemas.into_iter().zip(ids);
        self.of_input = pairs.map(|((subject, schema), id)| (subject, SchemaEncoder { id, schema })).collect();
    }

    /// Returns the key and the value of an input as they are written.
    pub fn encode(&self, record: &InputRecord) -> Result<(Option<Vec<u8>>, Vec<u8>), String> {
        let encode = |part: RecordPart, text: &str, format| {
            let encoded = match self.of_input.get(&part.subject(&record.topic)) {
                Some(encoder) => encoder.encode(text.as_bytes()),
                None => input::serialize(text, format).map_err(str::to_owned),
            };
            let options = if part == RecordPart::Key { "--key or --key-field" } else { "--value or --samples" };
            encoded.map_err(|why| format!("the {} of its input {} {why}; check {options}", part.name(), record.id))
        };
        let key = record.key.as_ref().map(|key| encode(RecordPart::Key, key, record.key_format)).transpose()?;
        Ok((key, encode(RecordPart::Value, &record.value, record.value_format)?))
    }

    fn schema(&self, id: SchemaId) -> Result<Schema, String> {
        let SchemaId::Number(id) = id else {
            return Err("a header names its schema by GUID, and a run knows schemas only by id".to_owned());
        };
        self.by_id.get(&id).cloned().unwrap_or_else(|| Err(format!("the run's registry has no schema with id {id}")))
    }

    pub fn read(&self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) -> RecordContents {
        let mut contents = RecordContents { ids: input::scan_record(key, value, headers), ..RecordContents::default() };
        for (part, bytes) in [(RecordPart::Key, key), (RecordPart::Value, value)] {
            let known = bytes.and_then(Decoding::schema_id).and_then(|id| self.by_id.get(&id));
            match Decoding::of((part, bytes), headers, |id| self.schema(id)) {
                Decoding::Plain => {}
                Decoding::Json { text, .. } => {
                    let text = String::from_utf8_lossy(&text).into_owned();
                    input::scan(text.as_bytes(), &mut contents.ids);
                    contents.value = (part == RecordPart::Value).then_some(text);
                }
                // A number from Kafka's `LongSerializer`. The three bytes after a schema's id could hold no input's id.
                Decoding::Failed(_) if known.is_none() && matches!(bytes, Some([0, _, _, _, _, _, _, _])) => {}
                Decoding::Failed(why) => {
                    contents.failure = Some(format!("a {} that cannot be decoded ({why})", part.name()));
                    contents.is_damaged |= match part {
                        // Binary keys are common beside values with a schema, and a number may start like a known id.
                        RecordPart::Key => known.is_some() && bytes.is_some_and(|key| key.len() != size_of::<i64>()),
                        RecordPart::Value => !self.by_id.is_empty(),
                    };
                }
            }
        }
        contents
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scenario::{TopicSpec, Workload};

    fn scenario(schema: &str, value: Option<&str>) -> Scenario {
        let mut load = ProduceWorkload::new("in");
        load.topic_input.value_schema = Some(SchemaFile::Inline { name: "in.avsc".into(), text: schema.into() });
        load.input.value = value.map(Into::into);
        Scenario {
            topics: vec![TopicSpec::new("in", 1)],
            workloads: vec![Workload::Produce(load)],
            ..Scenario::default()
        }
    }

    /// Returns the schemas of a run whose input is numbers, as a replay learns them.
    fn of_numbers() -> (RunSchemas, Scenario) {
        let mut schemas = RunSchemas::default();
        let scenario = scenario(r#""long""#, Some("{number}"));
        let added =
            SchemaEvent::Added { id: 3, format: Format::Avro, text: r#""long""#.into(), references: Vec::new() };
        for event in [added, SchemaEvent::OfInput(vec![3])] {
            schemas.apply(postcard::from_bytes(&postcard::to_vec(&event).unwrap()).unwrap(), &scenario);
        }
        (schemas, scenario)
    }

    #[test]
    fn numeric_id_is_found_only_in_decoded_record() {
        let (schemas, scenario) = of_numbers();
        let (_, value) = schemas.encode(&input::generate(&scenario)[0][6]).unwrap();
        assert_eq!(Vec::from_iter(schemas.read(None, Some(&value), &[]).ids), [input::id(7)]);
        assert!(RunSchemas::default().read(None, Some(&value), &[]).failure.is_some());
    }

    #[test]
    fn undecodable_output_is_judged_only_if_it_may_be_other_binary_data() {
        let used = of_numbers().0;
        let unused = RunSchemas::default();
        let is_judged = |run: &RunSchemas, key: &[u8], value: &[u8]| !run.read(Some(key), Some(value), &[]).is_damaged;
        let id = b"gr-000001";
        let unknown = b"\0\0\0\0\x09binary";
        let cut = b"\0\0\0\0\x03\x80";
        assert!(!is_judged(&used, id, cut) && !is_judged(&used, cut, id) && !is_judged(&used, id, unknown));
        assert!(is_judged(&used, unknown, id) && is_judged(&unused, id, unknown) && is_judged(&unused, b"k", unknown));
        assert!(is_judged(&used, &60_000_000_i64.to_be_bytes(), id));
        assert!(is_judged(&used, b"k", &1_700_000_000_000_i64.to_be_bytes()));
    }

    #[test]
    fn input_is_made_from_schema_or_refused_with_advice() {
        assert_eq!(input::generate(&scenario(r#""string""#, None))[0][0].value, r#""gr-000001""#);
        for (value, advice) in [(None, "has no string for the id"), (Some(r#""{id}""#), "gr-000001 does not match")] {
            let error = input_schemas(&scenario(r#""long""#, value)).unwrap_err();
            assert!(error.contains(advice), "{error}");
        }
    }
}
