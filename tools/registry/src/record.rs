//! Pure. The records of `_schemas`, in the JSON of Confluent's `SchemaRegistryKey` and `SchemaRegistryValue`.
//!
//! Each record that gregor writes holds the whole state of its key, so compaction changes nothing. Those that Confluent
//! does not have are of the type `NOOP`, which it skips.

use crate::{
    TOPIC,
    error::{ApiError, Code},
    metadata::SchemaMetadata,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use client::Uuid;
use schemas::Format;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// The most bytes of a key and its value, so that their batch is within Kafka's default `max.message.bytes`.
pub(crate) const RECORD_BYTES_MAX: usize = 1_000_000;

/// The fields of a request or a record with which Confluent's registry would change data, schemas or verdicts.
const UNSUPPORTED_FIELDS: &[&str] = &[
    "alias",
    "compatibilityGroup",
    "compatibilityPolicy",
    "defaultRuleSet",
    "overrideRuleSet",
    "propagateSchemaTags",
    "ruleSet",
    "ruleset",
    "schemaTagsToAdd",
    "schemaTagsToRemove",
    "validateFields",
];
/// Confluent's registry takes these numbers and flags in quotes too.
const QUOTABLE_FIELDS: &[&str] = &["id", "normalize", "validateFields", "validateNewSchemas", "version"];

/// The subject to which a setting applies, or `None` for the default of all subjects.
pub(crate) type Scope = Option<String>;

/// Which versions must be able to read each other's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum CompatibilityLevel {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

/// Which changes are allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Mode {
    #[default]
    Readwrite,
    Readonly,
    /// As the default, it also applies to the subjects that have a mode.
    ReadonlyOverride,
    /// The client chooses ids and versions, and compatibility is not checked.
    Import,
}

/// The configuration of a [`Scope`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Config {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) normalize: Option<bool>,
    #[serde(rename = "validateNewSchemas", skip_serializing_if = "Option::is_none")]
    pub(crate) validate_new_schemas: Option<bool>,
    #[serde(rename = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    pub(crate) level: Option<CompatibilityLevel>,
    #[serde(rename = "defaultMetadata", skip_serializing_if = "Option::is_none")]
    pub(crate) default_metadata: Option<Box<SchemaMetadata>>,
    #[serde(rename = "overrideMetadata", skip_serializing_if = "Option::is_none")]
    pub(crate) override_metadata: Option<Box<SchemaMetadata>>,
}

impl Config {
    pub(crate) fn or(self, fallback: Self) -> Self {
        Self {
            normalize: self.normalize.or(fallback.normalize),
            validate_new_schemas: self.validate_new_schemas.or(fallback.validate_new_schemas),
            level: self.level.or(fallback.level),
            default_metadata: self.default_metadata.or(fallback.default_metadata),
            override_metadata: self.override_metadata.or(fallback.override_metadata),
        }
    }

    /// Returns the metadata that a new version gets if it has `own`.
    pub(crate) fn complete_metadata(&self, own: Option<&SchemaMetadata>) -> Option<SchemaMetadata> {
        let layers = [self.default_metadata.as_deref(), own, self.override_metadata.as_deref()];
        layers.into_iter().flatten().cloned().reduce(SchemaMetadata::overridden_by)
    }
}

/// The version that a schema means by `name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct VersionReference {
    pub(crate) name: String,
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// What an id stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Definition {
    #[serde(rename = "schemaType", default)]
    pub(crate) format: Format,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) references: Vec<VersionReference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<SchemaMetadata>,
    #[serde(rename = "schema")]
    pub(crate) text: String,
}

impl Definition {
    /// Returns the hash of Confluent's `Schema.updateHash`, which leaves out the format.
    pub(crate) fn hash(&self) -> Uuid {
        let mut bytes = self.text.clone().into_bytes();
        for VersionReference { name, subject, version } in &self.references {
            bytes.extend([name.as_bytes(), subject.as_bytes(), &version.to_be_bytes()].concat());
        }
        if let Some(metadata) = &self.metadata {
            bytes.extend(metadata.hashed_bytes());
        }
        Uuid::from_bytes(md5::compute(bytes).0)
    }
}

/// One version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) subject: String,
    pub(crate) number: i32,
    pub(crate) id: i32,
    pub(crate) guid: Uuid,
    pub(crate) definition: Arc<Definition>,
    /// Whether the text is known to be in gregor's canonical form, which differs from Confluent's.
    pub(crate) is_canonical: bool,
    /// Whether it is soft deleted.
    pub(crate) is_deleted: bool,
}

/// What remains of an id after a hard deletion, so that no other schema ever gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UsedId {
    pub(crate) guid: Uuid,
    #[serde(rename = "schemaType")]
    pub(crate) format: Format,
    pub(crate) hash: Uuid,
}

/// One change. A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    Version(Version),
    VersionTombstone(String, i32),
    Config(Scope, Option<Config>),
    Mode(Scope, Option<Mode>),
    UsedId(i32, UsedId),
}

/// What a reader finds at an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LogEntry {
    Change(Record),
    /// Confluent's soft deletion of the versions up to this one.
    DeleteSubject(String, i32),
    /// Confluent's hard deletion of the soft deleted versions.
    ClearSubject(Scope),
    Nothing,
}

impl Record {
    /// Returns the number of bytes in its key and its value.
    pub(crate) fn size(&self) -> usize {
        let (key, value) = self.encode();
        key.len() + value.map_or(0, |value| value.len())
    }

    /// Returns the key and the value. Compaction compares the bytes of keys, so their fields have Confluent's order.
    pub(crate) fn encode(&self) -> (String, Option<String>) {
        let of_version =
            |subject, number| json!({"keytype": "SCHEMA", "subject": subject, "version": number, "magic": 1});
        let of_scope = |kind, scope| json!({"keytype": kind, "subject": scope, "magic": 0});
        let (key, value) = match self {
            Self::Version(Version { subject, number, id, guid, definition, is_canonical, is_deleted }) => {
                let mut head = json!({"subject": subject, "version": number, "id": id, "deleted": is_deleted});
                if *is_canonical || definition.metadata.is_some() {
                    head["md5"] = STANDARD.encode(guid).into();
                }
                (of_version(subject, number), Some(merged(head, json!(**definition))))
            }
            Self::VersionTombstone(subject, number) => (of_version(subject, number), None),
            Self::Config(scope, config) => (
                of_scope("CONFIG", scope),
                config.as_ref().map(|config| merged(json!({"subject": scope}), json!(config))),
            ),
            Self::Mode(scope, mode) => (of_scope("MODE", scope), mode.map(|it| json!({"subject": scope, "mode": it}))),
            Self::UsedId(id, used) => (json!({"keytype": "NOOP", "magic": 0, "usedId": id}), Some(json!(used))),
        };
        (key.to_string(), value.map(|value| value.to_string()))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredKey {
    keytype: String,
    subject: Scope,
    version: Option<i32>,
    used_id: Option<i32>,
}

#[derive(Deserialize)]
struct StoredVersion {
    id: i32,
    md5: Option<String>,
    #[serde(default)]
    deleted: bool,
}

#[derive(Deserialize)]
struct StoredMode {
    mode: Mode,
}

#[derive(Deserialize)]
struct StoredDeletion {
    version: i32,
}

impl LogEntry {
    /// A record without a registry's key is nothing, as for Confluent. A feature that gregor lacks is an error.
    pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, ApiError> {
        let Ok(StoredKey { keytype, subject, version, used_id }) = serde_json::from_slice(key) else {
            return Ok(Self::Nothing);
        };
        if value.is_some() && subject.as_ref().is_some_and(|subject| subject.starts_with(":.")) {
            return Err(ApiError::unsupported("contexts"));
        }
        Ok(Self::Change(match (keytype.as_str(), subject, version.or(used_id), value) {
            ("SCHEMA", Some(subject), Some(number), None) => Record::VersionTombstone(subject, number),
            ("SCHEMA", Some(subject), Some(number), Some(value)) => decode_version(subject, number, value)?,
            ("CONFIG", scope, _, value) => Record::Config(scope, value.map(parse_object::<Config>).transpose()?),
            ("MODE", scope, _, value) => {
                Record::Mode(scope, value.map(parse_object::<StoredMode>).transpose()?.map(|stored| stored.mode))
            }
            ("NOOP", _, Some(id), Some(value)) => Record::UsedId(id, parse_object(value)?),
            ("NOOP", ..) | (.., None) => return Ok(Self::Nothing),
            ("DELETE_SUBJECT", Some(subject), _, Some(value)) => {
                return Ok(Self::DeleteSubject(subject, parse_object::<StoredDeletion>(value)?.version));
            }
            ("CLEAR_SUBJECT", scope, ..) => return Ok(Self::ClearSubject(scope)),
            // Such a record, for example of a context or an encryption key, serves only calls that gregor refuses.
            (_, None, ..) => return Ok(Self::Nothing),
            _ => return Err(ApiError::unsupported(format!("this key of the type {keytype}"))),
        }))
    }
}

/// What is known of a record that [`LogEntry::decode`] rejects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UnusableRecord {
    /// The response to a request that depends on it.
    pub(crate) error: ApiError,
    pub(crate) scope: Scope,
    /// The id, if it is a version in the default context. Every other context has ids of its own.
    pub(crate) id: Option<i32>,
    pub(crate) is_deleted: bool,
}

impl UnusableRecord {
    pub(crate) fn new(key: &[u8], value: &[u8], reason: &str) -> Self {
        let subject = serde_json::from_slice::<StoredKey>(key).ok().and_then(|key| key.subject);
        // The settings of these contexts apply to all subjects.
        let scope = subject.filter(|subject| !matches!(subject.as_str(), ":.:" | ":.__GLOBAL:"));
        let is_in_default_context = scope.as_ref().is_some_and(|subject| !subject.starts_with(":."));
        let version = serde_json::from_slice::<StoredVersion>(value).ok().filter(|_| is_in_default_context);

        let key = String::from_utf8_lossy(key);
        let message =
            format!("Cannot apply the record {key} of {TOPIC}: {reason}. Produce a corrected one with its key");
        Self {
            error: Code::Store.with(message),
            scope,
            id: version.as_ref().map(|version| version.id),
            is_deleted: version.is_some_and(|version| version.deleted),
        }
    }
}

fn decode_version(subject: String, number: i32, value: &[u8]) -> Result<Record, ApiError> {
    let StoredVersion { id, md5, deleted } = parse_object(value)?;
    let definition: Arc<Definition> = Arc::new(parse_object(value)?);
    // Confluent stores the hash only along with metadata.
    let guid = md5.and_then(|md5| Uuid::from_slice(&STANDARD.decode(md5).ok()?).ok());
    let is_canonical = guid.is_some() && definition.metadata.is_none();
    let guid = guid.unwrap_or_else(|| definition.hash());
    Ok(Record::Version(Version { subject, number, id, guid, definition, is_canonical, is_deleted: deleted }))
}

/// Parses a JSON object. It ignores unknown fields, as Confluent's registry does, but none that needs a missing feature.
pub(crate) fn parse_object<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    let malformed = |error: serde_json::Error| Code::BadRequest.with(format!("Malformed JSON object: {error}"));
    let mut given: Map<String, Value> = serde_json::from_slice(bytes).map_err(malformed)?;
    given.retain(|_, value| !value.is_null());

    for (name, value) in &mut given {
        let name = name.as_str();
        if QUOTABLE_FIELDS.contains(&name)
            && let Some(Ok(unquoted)) = value.as_str().map(str::parse::<Value>)
        {
            *value = unquoted;
        }
        let is_default = asks_for_nothing(value) || (name == "compatibilityPolicy" && *value == "STRICT");
        if UNSUPPORTED_FIELDS.contains(&name) && !is_default {
            return Err(ApiError::unsupported(format!("the field '{name}'")));
        }
    }
    serde_json::from_value(Value::Object(given)).map_err(malformed)
}

fn asks_for_nothing(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) | Value::Number(_) => false,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(asks_for_nothing),
    }
}

/// Returns an object with the fields of both.
pub(crate) fn merged(mut first: Value, second: Value) -> Value {
    if let (Value::Object(first), Value::Object(second)) = (&mut first, second) {
        first.extend(second);
    }
    first
}
