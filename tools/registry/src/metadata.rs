//! Pure. The tags and properties that a client attaches to a schema. Source: Confluent's `Metadata`.

use collections::{SortedMap, SortedSet};
use serde::{Deserialize, Serialize};

/// Confluent's registry adds this property by itself, so a client does not know it.
const VERSION_PROPERTY: &str = "confluent:version";

/// A part of a schema's identity that has no effect on its records or its compatibility.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "WrittenMetadata")]
pub(crate) struct SchemaMetadata {
    #[serde(skip_serializing_if = "SortedMap::is_empty")]
    tags: SortedMap<String, SortedSet<String>>,
    #[serde(skip_serializing_if = "SortedMap::is_empty")]
    properties: SortedMap<String, String>,
    #[serde(skip_serializing_if = "SortedSet::is_empty")]
    sensitive: SortedSet<String>,
}

/// Clients write an empty part as `null`, or leave it out.
#[derive(Deserialize)]
struct WrittenMetadata {
    tags: Option<SortedMap<String, SortedSet<String>>>,
    properties: Option<SortedMap<String, serde_json::Value>>,
    sensitive: Option<SortedSet<String>>,
}

impl From<WrittenMetadata> for SchemaMetadata {
    fn from(written: WrittenMetadata) -> Self {
        let mut properties = SortedMap::new();
        for (name, value) in written.properties.unwrap_or_default() {
            // Confluent's registry takes a number or a boolean for its text.
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            properties.insert(name, text);
        }
        Self { tags: written.tags.unwrap_or_default(), properties, sensitive: written.sensitive.unwrap_or_default() }
    }
}

impl SchemaMetadata {
    /// Returns whether a request with this metadata means a version with `stored`.
    pub(crate) fn matches(&self, stored: Option<&Self>) -> bool {
        stored == Some(self) || stored.and_then(Self::inheritable).unwrap_or_default() == *self
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    pub(crate) fn overridden_by(mut self, mut other: Self) -> Self {
        self.tags.extend(other.tags);
        self.properties.extend(other.properties);
        self.sensitive.append(&mut other.sensitive);
        self
    }

    /// Returns the part that also applies to the next version, unless that is empty.
    pub(crate) fn inheritable(&self) -> Option<Self> {
        let mut rest = self.clone();
        rest.properties.remove(VERSION_PROPERTY);
        (rest != Self::default()).then_some(rest)
    }

    /// Returns what Confluent's `Schema.updateHash` adds to a schema's hash.
    pub(crate) fn hashed_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![1_u8];
        for (path, tags) in &self.tags {
            bytes.extend(path.bytes());
            bytes.extend(tags.iter().flat_map(|tag| tag.bytes()));
        }
        for (name, value) in &self.properties {
            bytes.extend(name.bytes());
            bytes.extend(value.bytes());
        }
        bytes.extend(self.sensitive.iter().flat_map(|name| name.bytes()));
        bytes
    }
}
