//! Pure. The keys that describe a service's input: its values, record keys, headers and serialization.

use crate::{InvalidValue, is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const RECORDS_DEFAULT: u64 = 24;
const RECORDS_MAX: u64 = 10_000;
/// A record must fit into the default `max.request.size`.
const VALUE_BYTES_MAX: usize = 1_000_000;

/// The values of a service's input. The `produce` workload that writes them has these keys, or a service that reads no
/// topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InputValues {
    /// For a service's input: the value of each record. `{id}` becomes an id such as `gr-000007`, `{number}` a
    /// numeric one, and `{uuid}` a UUID. The default is the id. Each record also has its id in the header `gregor-id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// For a service's input: several values, which the records take in turn.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<String>,
    /// For a service's input: the path of a file whose lines are the `values`, relative to the scenario file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub samples: Option<String>,
    /// For a service's input: the field of each JSON value that gets the record's id, such as `order.id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_field: Option<String>,
    /// For a service's input: the headers of each record or request, as `"NAME: VALUE"`. A value is written like
    /// `value`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<String>,
    /// For a service's input: how each value is serialized.
    #[serde(default, skip_serializing_if = "is_default")]
    pub value_format: RecordFormat,
}

impl InputValues {
    /// Returns the name and the template of each header.
    pub fn header_templates(&self) -> impl Iterator<Item = (&str, &str)> {
        self.headers.iter().filter_map(|header| parse_header(header))
    }

    /// Returns the number of records, given the workload's key `records`.
    pub(super) fn count(&self, records: Option<u64>) -> u64 {
        records.unwrap_or(if self.values.is_empty() { RECORDS_DEFAULT } else { self.values.len() as u64 })
    }

    fn templates(&self) -> impl Iterator<Item = &String> {
        self.value.iter().chain(&self.values)
    }

    /// Checks an input with this many records.
    pub(super) fn check(&self, records: u64) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        if !(1..=RECORDS_MAX).contains(&records) {
            return fail("records", &format!("a service's input has 1 to {RECORDS_MAX} records: write records = 24"));
        }
        if self.value.is_some() && !self.values.is_empty() {
            return fail("value", "the samples already give the values: remove 'value'");
        }
        if self.templates().any(|value| value.len() > VALUE_BYTES_MAX) {
            return fail("value", "a value is larger than 1 MB: shorten it");
        }
        if let Some(field) = &self.id_field {
            self.check_field("id_field", field)?;
        }
        if let Some(header) = self.headers.iter().find(|header| parse_header(header).is_none()) {
            return fail("headers", &format!("'{header}' is no header: write NAME: VALUE"));
        }
        Ok(())
    }

    /// Checks that each value is JSON with the field that the workload's `key` names.
    pub(super) fn check_field(&self, key: &str, field: &str) -> Result<(), InvalidValue> {
        let fail = |message: String| Err(InvalidValue::at(&[key], message));
        if self.templates().next().is_none() {
            return fail(format!("'{key}' needs JSON values: write samples = \"FILE\""));
        }
        for (number, value) in (1..).zip(self.templates()) {
            let parsed = serde_json::from_str(&value.replace("{number}", "0"));
            let advice = match parsed.unwrap_or(serde_json::Value::Null) {
                json if json.pointer(&json_pointer(field)).is_some() => continue,
                serde_json::Value::Object(fields) => {
                    format!("it has {}", Vec::from_iter(fields.keys().cloned()).join(", "))
                }
                _ => "write one JSON object in each line".into(),
            };
            return fail(format!("sample {number} is not JSON with the field '{field}': {advice}"));
        }
        Ok(())
    }
}

/// What a service's input has besides its values if it is in a topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TopicInput {
    /// For a service's input: the field of each JSON value that is the record's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_field: Option<String>,
    /// For a service's input: the key of each record, written like `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// For a service's input: how each key is serialized.
    #[serde(default, skip_serializing_if = "is_default")]
    pub key_format: RecordFormat,
    /// For a service's input: the schema in which the JSON values are written. It is the path of an `.avsc`, `.proto`
    /// or `.json` file, relative to the scenario file, or a table with such a `name` and the file's `text`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_schema: Option<SchemaFile>,
    /// For a service's input: the schema in which the keys are written, in the form of `value_schema`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_schema: Option<SchemaFile>,
    /// For a service's input: whether a few records are sent whenever the service has fetched the previous ones. This
    /// replaces `rate_per_s`, and makes failures repeat more often.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lockstep: bool,
}

impl TopicInput {
    pub(super) fn schemas(&self) -> [&Option<SchemaFile>; 2] {
        [&self.key_schema, &self.value_schema]
    }
}

/// The schema of a service's input. `#MESSAGE` may follow the name of a `.proto` file, for another message than its
/// first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields, expecting = "write the path of an .avsc, .proto or .json file")]
pub enum SchemaFile {
    /// The path of the file.
    Path(String),
    /// The file itself, as a run directory has it.
    Inline {
        /// The file's name, whose extension gives the format.
        name: String,
        /// The file's contents.
        text: String,
    },
}

impl SchemaFile {
    /// Returns the file itself, which `read` gets by its path.
    ///
    /// # Errors
    /// That of `read`.
    pub fn inline(self, read: impl FnOnce(&str) -> Result<String, String>) -> Result<Self, String> {
        let Self::Path(name) = self else { return Ok(self) };
        Ok(Self::Inline { text: read(name.rsplit_once('#').map_or(&name, |(path, _)| path))?, name })
    }
}

/// How the text of a key or a value becomes bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RecordFormat {
    /// UTF-8. This is the default.
    #[default]
    Text,
    /// A number in four bytes, as Kafka's `IntegerSerializer` writes it.
    Int,
    /// A number in eight bytes, as Kafka's `LongSerializer` writes it.
    Long,
    /// A floating-point number in eight bytes, as Kafka's `DoubleSerializer` writes it.
    Double,
    /// Any bytes, as two hexadecimal digits each. `{id}` and the like stand for the bytes of their text.
    Hex,
}

impl RecordFormat {
    /// Returns whether the text must be a number.
    pub fn is_numeric(self) -> bool {
        matches!(self, Self::Int | Self::Long | Self::Double)
    }
}

fn parse_header(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once(':')?;
    (!name.trim().is_empty()).then_some((name.trim(), value.trim()))
}

/// Converts the name of a nested field, such as `order.id`, to a JSON Pointer (RFC 6901).
pub fn json_pointer(field: &str) -> String {
    field.split('.').map(|name| format!("/{}", name.replace('~', "~0").replace('/', "~1"))).collect()
}
