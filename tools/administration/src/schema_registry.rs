//! Records with a schema: a client of any registry with Confluent's REST API, and the conversion between JSON and
//! Confluent's wire format for Avro, Protobuf and JSON Schema.
//!
//! Every call that asks the registry blocks its thread. An error is one line for the user, and has no password.

mod decoder;
mod diff;
mod encoder;
mod files;
mod framing;
mod json_text;
mod proposal;
mod rest;

pub use decoder::{DecodedRecord, Decoding, RecordDecoder, UndecodedRecords, may_have_schema};
pub use diff::VersionDiff;
pub use encoder::{SchemaChoice, SchemaEncoder, format_of};
pub use files::SchemaFiles;
pub use framing::SchemaId;
pub(crate) use json_text::json_container;
pub use json_text::{indent_json, unescape_json};
pub use proposal::{SchemaProposal, SchemaRegistration, SchemaVerdict};
pub use rest::{RegistryClient, RegistryError, SchemaReference, SubjectVersion, if_found};

use std::sync::Arc;

/// Where the schema registry of a cluster is.
#[derive(Clone)]
pub enum RegistryLocation {
    /// There is no sign of one.
    Unknown,
    /// The user has named it, or this process runs it.
    Named(RegistryClient),
    /// That of a local cluster, which has a URL only while its supervisor runs.
    Local(Arc<dyn Fn() -> Option<String> + Send + Sync>),
    /// The usual URL. Another cluster's registry may be there, whose ids stand for other schemas.
    Likely(String),
}

impl RegistryLocation {
    /// Returns a client of the registry of the Kafka cluster with this id.
    ///
    /// # Errors
    /// No registry is known.
    pub fn client(&self, cluster_id: Option<&str>) -> Result<RegistryClient, RegistryError> {
        let at = |url: &str| RegistryClient::new(url, &[]).ok();
        let found = match self {
            Self::Unknown => None,
            Self::Named(client) => Some(client.clone()),
            Self::Local(url) => url().and_then(|url| at(&url)),
            Self::Likely(url) => at(url).filter(|client| cluster_id.is_some_and(|id| client.serves_cluster(id))),
        };
        let advice = "no schema registry is known for this cluster: write --schema-registry URL";
        found.ok_or_else(|| RegistryError::Unavailable(advice.to_owned()))
    }
}

/// The parts of a record that can have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordPart {
    /// The record's key.
    Key,
    /// The record's value.
    Value,
}

impl RecordPart {
    /// Returns `key` or `value`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// Returns the subject that serializers use by default (Confluent's `TopicNameStrategy`).
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// Returns the header in which Confluent's `HeaderSchemaIdSerializer` names the schema.
    pub(crate) fn id_header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}
