//! Pure. Avro, Protobuf and JSON Schema as Confluent's schema registry and serializers use them: parsing, identity,
//! compatibility, and records in the wire format to and from JSON. `docs/schema-reference.md` has the rules.
//!
//! Schemas and records come from clients, so every operation runs on a budget of steps and of depth. A reference is
//! resolved only among the texts that the caller passes.

mod avro;
mod budget;
mod comparison;
mod error;
mod imports;
mod json;
mod protobuf;
#[cfg(test)]
mod tests;
mod wire;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use collections::SortedMap;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::avro::TimeForm;
use crate::budget::Budget;
pub use crate::comparison::Incompatibility;
pub use crate::error::Error;
use crate::error::{Failure, Result, fail};
pub use crate::imports::{avro_name, imports};
pub use crate::wire::schema_id;

/// The longest text of one schema, in bytes.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// The most schemas that one schema may refer to, directly or not.
pub const REFERENCES_MAX: usize = 256;
/// The most bytes that the references of one schema may have together.
pub const REFERENCES_BYTES_MAX: usize = 4 << 20;
/// The longest full name of a type or a field, or URL of a schema.
const NAME_BYTES_MAX: usize = 1024;
/// The value of a string in an example, unless the schema restricts it.
pub const EXAMPLE_TEXT: &str = "example";
const EXAMPLE_UUID: &str = "123e4567-e89b-42d3-a456-426614174000";

/// The language of a schema. Its text is Confluent's `schemaType`: `AVRO`, `PROTOBUF` or `JSON`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    /// Apache Avro, which a registry assumes if a request names no format.
    #[default]
    Avro,
    /// Protocol Buffers, proto2 or proto3.
    Protobuf,
    /// JSON Schema, from draft 4 to 2020-12.
    Json,
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        })
    }
}

impl FromStr for Format {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        [Format::Avro, Format::Protobuf, Format::Json]
            .into_iter()
            .find(|format| format.to_string().eq_ignore_ascii_case(text))
            .ok_or_else(|| Failure::new(format!("unknown schema type `{text}`: write AVRO, PROTOBUF or JSON")))
            .map_err(Failure::of_schema)
    }
}

/// A schema that another one refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    /// The Avro full name, the Protobuf import path, or the URL in a `$ref`.
    pub name: String,
    /// The schema, in the format of the one that refers to it.
    pub text: String,
}

/// The texts of references by name.
type References<'a> = SortedMap<&'a str, &'a str>;

/// A parsed schema with its references. A clone is cheap.
#[derive(Clone)]
pub struct Schema {
    texts: Arc<Texts>,
    parsed: Arc<Parsed>,
}

struct Texts {
    canonical: String,
    normalized: String,
    serialized: Option<String>,
}

enum Parsed {
    Avro(avro::AvroSchema),
    Protobuf(protobuf::ProtobufSchema),
    Json(json::JsonSchema),
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schema").field(&self.format()).field(&self.canonical()).finish()
    }
}

impl Schema {
    /// Parses `text`. A Protobuf text is a `.proto` file or a `FileDescriptorProto` in base64.
    ///
    /// `references` are the direct and the indirect ones, in any order. Of several with one name the first counts, as in
    /// Confluent's `AbstractSchemaProvider`.
    pub fn parse(format: Format, text: &str, references: &[Reference]) -> Result<Schema, Error> {
        parse(format, text, &by_name(references)).map_err(Failure::of_schema)
    }

    /// Parses an Avro schema into one without references, which defines each of their types at its first use. A class
    /// that Avro's compiler generates has that schema.
    pub fn parse_inlined_avro(text: &str, references: &[Reference]) -> Result<Schema, Error> {
        let inlined = avro::inline(text, &by_name(references)).map_err(Failure::of_schema)?;
        Schema::parse(Format::Avro, &inlined, &[])
    }

    /// Fails if an Avro name or default is invalid. Confluent's registry refuses that only in a new schema, so existing
    /// records may have one.
    pub fn validate(&self) -> Result<(), Error> {
        match &*self.parsed {
            Parsed::Avro(schema) => schema.validate().map_err(Failure::of_schema),
            Parsed::Protobuf(_) | Parsed::Json(_) => Ok(()),
        }
    }

    /// The language that the schema is written in.
    pub fn format(&self) -> Format {
        match *self.parsed {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text that a registry stores and returns, which is its own canonical text. Two schemas are the same if their
    /// formats, these texts and their references are equal.
    pub fn canonical(&self) -> &str {
        &self.texts.canonical
    }

    /// The text for `normalize=true`, which is its own canonical text.
    pub fn normalized(&self) -> &str {
        &self.texts.normalized
    }

    /// The text of a Protobuf schema for `format=serialized`: its `FileDescriptorProto` in base64.
    pub fn serialized(&self) -> Option<&str> {
        self.texts.serialized.as_deref()
    }

    /// The full name of the Avro type or of the selected Protobuf message, or the title of the JSON Schema.
    pub fn name(&self) -> Option<&str> {
        match &*self.parsed {
            Parsed::Avro(schema) => schema.name(),
            Parsed::Protobuf(schema) => schema.name(),
            Parsed::Json(schema) => schema.name(),
        }
    }

    /// Selects the Protobuf message that [`encode`](Self::encode) and [`example`](Self::example) use in place of the
    /// first. `name` may omit the package.
    pub fn with_message(&self, name: &str) -> Result<Schema, Error> {
        let Parsed::Protobuf(schema) = &*self.parsed else {
            return Err(Error::Schema(format!("only PROTOBUF schemas have messages, and this is {}", self.format())));
        };
        let schema = schema.with_message(name).map_err(Failure::of_schema)?;
        Ok(Schema { texts: self.texts.clone(), parsed: Arc::new(Parsed::Protobuf(schema)) })
    }

    /// The first reasons why a reader with this schema cannot read the records of `writer`: none if it can.
    /// `BACKWARD` is `new.incompatibilities(&old)`, and `FORWARD` is `old.incompatibilities(&new)`.
    pub fn incompatibilities(&self, writer: &Schema) -> Result<Vec<Incompatibility>, Error> {
        let reasons = match (&*self.parsed, &*writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.incompatibilities(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.incompatibilities(writer),
            _ => Ok(comparison::Reasons::differ("SCHEMA_TYPE_CHANGED", self.format(), writer.format())),
        };
        reasons.and_then(comparison::Reasons::verdict).map_err(Failure::of_comparison)
    }

    /// Validates `value`, and returns it as a key or value in Confluent's wire format with the schema id `id`.
    ///
    /// The value of an Avro union is plain (`"x"`) or names its branch (`{"string": "x"}`), and a missing field takes its
    /// default. An unknown field is an error, unless a JSON Schema allows it.
    pub fn encode(&self, id: i32, value: &Value) -> Result<Vec<u8>, Error> {
        let mut record = wire::header(id);
        let encoded = Budget::new().spend_on_value(value).and_then(|()| match &*self.parsed {
            Parsed::Avro(schema) => schema.encode(value, &mut record),
            Parsed::Protobuf(schema) => schema.encode(value, &mut record),
            Parsed::Json(schema) => schema.encode(value, &mut record),
        });
        encoded.map(|()| record).map_err(Failure::of_record)
    }

    /// Reads a key or value in the wire format, with its header, that was written with this schema. The result has the
    /// form that [`encode`](Self::encode) takes. Bytes after the end of the value are an error.
    pub fn decode(&self, record: &[u8]) -> Result<Value, Error> {
        self.decode_as(record, TimeForm::Number)
    }

    /// Like [`decode`](Self::decode), but for people: Avro's dates, times and timestamps are text, which
    /// [`encode`](Self::encode) does not take. A timestamp is in UTC, unless its type is a local one.
    pub fn decode_with_times(&self, record: &[u8]) -> Result<Value, Error> {
        self.decode_as(record, TimeForm::Text)
    }

    fn decode_as(&self, record: &[u8], times: TimeForm) -> Result<Value, Error> {
        let decoded = wire::payload(record).and_then(|payload| match &*self.parsed {
            Parsed::Avro(schema) => schema.decode(payload, times),
            Parsed::Protobuf(schema) => schema.decode(payload),
            Parsed::Json(schema) => schema.decode(payload),
        });
        decoded.map_err(Failure::of_record)
    }

    /// A value that [`encode`](Self::encode) accepts, always the same. Optional fields have values too, as deep as the
    /// result stays small. A string without restrictions is `"example"`.
    pub fn example(&self) -> Result<Value, Error> {
        let attempt = |levels| {
            let budget = Budget::for_example();
            let example = match &*self.parsed {
                Parsed::Avro(schema) => schema.example(levels, &budget),
                Parsed::Protobuf(schema) => schema.example(levels, &budget),
                Parsed::Json(schema) => schema.example(levels, &budget),
            };
            let example = budget.check().and(example).map_err(Failure::of_record)?;
            self.encode(0, &example).map(|_| example)
        };
        let example = attempt(8).or_else(|_| attempt(2)).or_else(|_| attempt(0));
        example.map_err(|error| Error::Schema(format!("found no example of the schema: {error}")))
    }
}

fn by_name(references: &[Reference]) -> References<'_> {
    references.iter().rev().map(|reference| (reference.name.as_str(), reference.text.as_str())).collect()
}

fn parse(format: Format, text: &str, references: &References) -> Result<Schema> {
    let check_length = |what: &str, text: &str| match text.len() {
        0..=SCHEMA_BYTES_MAX => Ok(()),
        length => fail!("{what} has {length} bytes, and the limit is {SCHEMA_BYTES_MAX}: split it with references"),
    };
    check_length("the schema", text)?;
    references.values().try_for_each(|text| check_length("a reference", text))?;
    let bytes: usize = references.iter().map(|(name, text)| name.len() + text.len()).sum();
    if references.len() > REFERENCES_MAX || bytes > REFERENCES_BYTES_MAX {
        fail!("a schema can have at most {REFERENCES_MAX} references, with {REFERENCES_BYTES_MAX} bytes together");
    }
    let (parsed, texts) = match format {
        Format::Avro => avro::parse(text, references).map(|(it, texts)| (Parsed::Avro(it), texts)),
        Format::Protobuf => protobuf::parse(text, references).map(|(it, texts)| (Parsed::Protobuf(it), texts)),
        Format::Json => json::parse(text, references).map(|(it, texts)| (Parsed::Json(it), texts)),
    }?;
    // A registry parses the stored text again.
    check_length("the schema's canonical text", &texts.canonical)?;
    check_length("the schema's normalized text", &texts.normalized)?;
    Ok(Schema { texts: Arc::new(texts), parsed: Arc::new(parsed) })
}

/// Checks a name without dots. Avro and Protobuf have the same rule.
fn check_identifier(name: &str) -> Result<()> {
    let starts_well = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    if !starts_well || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        fail!("`{name}` is not a valid name: use letters, digits and `_`, and do not start with a digit");
    }
    check_name_length(name)
}

fn check_name_length(name: &str) -> Result<()> {
    if name.len() > NAME_BYTES_MAX {
        fail!("a name has more than {NAME_BYTES_MAX} bytes: {name}");
    }
    Ok(())
}

/// The full name of `name` in an Avro namespace or a Protobuf scope.
fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// `serde_json` limits the depth to 128.
fn parse_json(text: &[u8]) -> Result<Value> {
    serde_json::from_slice(text).map_err(|error| Failure::new(format!("invalid JSON: {error}")))
}

/// The double with the text of `number`, so that 0.1 does not become 0.10000000149011612.
fn widened(number: f32) -> f64 {
    number.to_string().parse().expect("the text of a float is a float")
}
