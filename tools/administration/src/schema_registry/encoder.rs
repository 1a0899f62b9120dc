//! Writes JSON as keys and values with a schema.

use super::{RegistryClient, RegistryError, json_text};
use schemas::{Format, Schema};
use serde_json::Value;

const EXTENSIONS: [(&str, Format); 3] =
    [(".avsc", Format::Avro), (".proto", Format::Protobuf), (".json", Format::Json)];
const EXTENSION_ADVICE: &str = "the extension gives the format: .avsc for Avro, .proto, or .json for JSON Schema";

/// The schema that a user has asked for.
#[derive(Clone, Debug)]
pub enum SchemaChoice {
    /// One from a file, which has to be registered.
    File(Schema),
    /// An id, or a subject for its latest version. `#MESSAGE` may follow, for another Protobuf message than the first.
    Registered(String),
}

fn split_message(name: &str) -> (&str, Option<&str>) {
    name.rsplit_once('#').map_or((name, None), |(name, message)| (name, Some(message)))
}

fn select(schema: Schema, message: Option<&str>) -> Result<Schema, schemas::Error> {
    message.map(|name| schema.with_message(name)).unwrap_or(Ok(schema))
}

/// Returns the format of a schema file.
///
/// # Errors
/// Its extension is unknown.
pub fn format_of(path: &str) -> Result<Format, String> {
    let format = EXTENSIONS.into_iter().find_map(|(extension, format)| path.ends_with(extension).then_some(format));
    format.ok_or_else(|| format!("rename {path}, because {EXTENSION_ADVICE}"))
}

impl SchemaChoice {
    /// Parses an argument: a file, which its extension shows and which `read` returns, or else a subject or an id.
    ///
    /// # Errors
    /// The file cannot be read, or is no valid schema.
    pub fn parse(name: &str, read: impl FnOnce(&str) -> Result<String, String>) -> Result<Self, String> {
        let (path, _) = split_message(name);
        match format_of(path) {
            Ok(_) => Self::parse_file(name, &read(path)?).map(Self::File),
            Err(_) => Ok(Self::Registered(name.to_owned())),
        }
    }

    /// Parses the text of a file, whose `name` is `PATH` or `PATH#MESSAGE`.
    ///
    /// # Errors
    /// The extension is unknown, or the text is no valid schema of that format.
    pub fn parse_file(name: &str, text: &str) -> Result<Schema, String> {
        let (path, message) = split_message(name);
        let format = format_of(path)?;
        Schema::parse(format, text, &[]).and_then(|schema| select(schema, message)).map_err(|error| match format {
            Format::Json => format!("{path}: {error} ({EXTENSION_ADVICE})"),
            Format::Avro | Format::Protobuf => format!("{path}: {error}"),
        })
    }

    /// Gets the schema and its id from the registry. A file is registered under `subject`.
    ///
    /// # Errors
    /// The registry is unavailable, lacks the schema, or refuses the file.
    pub fn encoder(&self, registry: &RegistryClient, subject: &str) -> Result<SchemaEncoder, RegistryError> {
        match self {
            Self::File(schema) if schema.format() == Format::Protobuf => {
                // Readers look up a message's position in the registry's text, which may be normalized.
                let id = registry.register(subject, schema)?;
                let (stored, _) = registry.resolve(&registry.by_id(id)?)?;
                Ok(SchemaEncoder { id, schema: select(stored, schema.name())? })
            }
            Self::File(schema) => Ok(SchemaEncoder { id: registry.register(subject, schema)?, schema: schema.clone() }),
            Self::Registered(name) => {
                let (name, message) = split_message(name);
                let found = name.parse().map_or_else(|_| registry.version(name, None), |id| registry.by_id(id))?;
                // `NotFound` would say that the subject itself is missing.
                let (schema, _) = registry.resolve(&found).map_err(|error| RegistryError::Invalid(error.into()))?;
                Ok(SchemaEncoder { id: found.id, schema: select(schema, message)? })
            }
        }
    }
}

/// A schema with its id in a registry.
#[derive(Clone, Debug)]
pub struct SchemaEncoder {
    /// The id that each record gets.
    pub id: i32,
    /// What each record must match.
    pub schema: Schema,
}

impl SchemaEncoder {
    /// Converts JSON to the wire format. A string, such as a key, needs no quotes.
    ///
    /// # Errors
    /// A clause such as `is not JSON`, whose subject is the key or the value.
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, String> {
        let encode = |value: Value| {
            self.schema.encode(self.id, &value).map_err(|error| format!("does not match its schema: {error}"))
        };
        let not_json = |error: serde_json::Error| format!("is not JSON: {error}");
        match serde_json::from_slice(text).map_err(not_json).and_then(encode) {
            Ok(mut record) if matches!(self.schema.format(), Format::Json) => {
                record.truncate(json_text::PREFIX_BYTES);
                record.extend(json_text::of_text(text).map_err(not_json)?);
                Ok(record)
            }
            Ok(record) => Ok(record),
            Err(error) => {
                let bare = str::from_utf8(text).ok().filter(|text| !text.trim_start().starts_with(['{', '[', '"']));
                bare.and_then(|text| encode(text.into()).ok()).ok_or(error)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema_registry::{Decoding, RecordPart};

    fn round_trip(file: &str, schema: &str, json: &str) -> Result<String, String> {
        let encoder = SchemaEncoder { id: 7, schema: SchemaChoice::parse_file(file, schema)? };
        let record = encoder.encode(json.as_bytes())?;
        match Decoding::of((RecordPart::Value, Some(record.as_slice())), &[], |_| Ok(encoder.schema.clone())) {
            Decoding::Json { text, .. } => Ok(String::from_utf8_lossy(&text).into_owned()),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn numbers_keep_their_digits_or_are_refused() {
        let shown = round_trip("a.json", "{}", r#"{ "\u0041 \"": [19.90, 123456789012345678901234] }"#);
        assert_eq!(shown.unwrap(), r#"{"A \"":[19.90,123456789012345678901234]}"#);
        assert_eq!(round_trip("a.avsc", r#""double""#, "29.141354248932714").unwrap(), "29.141354248932714");
        let decimals = r#"{"type": "array",
            "items": {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 2}}"#;
        assert_eq!(round_trip("a.avsc", decimals, "[19.9]").unwrap(), r#"["19.90"]"#);
        assert!(round_trip("a.avsc", decimals, "[10000000000000000.01]").unwrap_err().contains("in quotes"));
    }

    #[test]
    fn encoder_takes_bare_text_for_string_but_not_broken_json() {
        let encoder = SchemaEncoder { id: 7, schema: SchemaChoice::parse_file("key.avsc", r#""string""#).unwrap() };
        for text in ["42", r#""42""#] {
            assert_eq!(encoder.encode(text.as_bytes()).unwrap(), b"\0\0\0\0\x07\x0442");
        }
        assert!(encoder.encode(br#"{"a":"#).unwrap_err().starts_with("is not JSON"));
        assert!(encoder.encode(br#"{"a":1}"#).unwrap_err().starts_with("does not match"));
    }
}
