//! Pure. The keys of each kind of workload. They are read from the schema, so the structs are their only list.

use super::{SCHEMA, description, is_internal, keys_of, requires, resolve, values_of};
use crate::{ClientSettings, InputValues, TopicInput};
use schemars::{JsonSchema, generate::SchemaSettings};
use serde_json::Value;
use std::sync::LazyLock;

/// The schemas of the structs that several kinds flatten into their own.
pub(super) static CLIENT_SETTINGS: LazyLock<Value> = LazyLock::new(schema_of::<ClientSettings>);
static INPUT_VALUES: LazyLock<Value> = LazyLock::new(schema_of::<InputValues>);
static TOPIC_INPUT: LazyLock<Value> = LazyLock::new(schema_of::<TopicInput>);

pub(super) fn schema_of<T: JsonSchema>() -> Value {
    SchemaSettings::draft07().into_generator().into_root_schema_for::<T>().to_value()
}

/// A kind of workload, as a file has it.
pub(crate) struct KindSchema {
    /// The value of `kind`.
    pub name: &'static str,
    /// What the clients do.
    pub about: String,
    /// Whether it exists to test gregor itself.
    pub is_internal: bool,
    pub(super) table: &'static Value,
}

impl KindSchema {
    /// Returns all keys, in the order of their fields.
    pub fn keys(&self) -> impl Iterator<Item = &'static str> {
        keys_of(self.table).map(|(name, _)| name)
    }

    /// Returns the keys that a message may suggest.
    pub fn keys_for_users(&self) -> impl Iterator<Item = &'static str> {
        keys_of(self.table).filter(|(_, key)| !is_internal(key)).map(|(name, _)| name)
    }

    pub fn has_key(&self, name: &str) -> bool {
        self.keys().any(|key| key == name)
    }

    pub fn requires(&self, name: &str) -> bool {
        requires(self.table, name)
    }
}

/// Returns all kinds, those for users first.
pub(crate) fn kinds() -> &'static [KindSchema] {
    static KINDS: LazyLock<Vec<KindSchema>> = LazyLock::new(|| {
        let variants = SCHEMA["definitions"]["Workload"]["anyOf"].as_array().expect("the enum has an untagged variant");
        variants.iter().map(resolve).flat_map(kinds_with_table).collect()
    });
    &KINDS
}

/// Returns the kinds of one variant of [`crate::Workload`].
fn kinds_with_table(table: &'static Value) -> Vec<KindSchema> {
    let kind = &table["properties"]["kind"];
    let is_internal = is_internal(table);
    if let Some(name) = kind["const"].as_str() {
        return vec![KindSchema { name, about: description(table), is_internal, table }];
    }
    values_of(kind).map(|(name, value)| KindSchema { name, about: description(value), is_internal, table }).collect()
}

/// Returns whether a key belongs to [`ClientSettings`].
pub(crate) fn is_client_setting(key: &str) -> bool {
    CLIENT_SETTINGS["properties"].get(key).is_some()
}

/// Returns whether a key belongs to [`InputValues`].
pub(crate) fn is_input_value(key: &str) -> bool {
    INPUT_VALUES["properties"].get(key).is_some()
}

/// Returns whether a key belongs to [`TopicInput`].
pub(crate) fn is_topic_input(key: &str) -> bool {
    TOPIC_INPUT["properties"].get(key).is_some()
}

/// Returns the name and the description of each kind of workload: the internal ones, or the others.
pub fn workload_kinds(internal: bool) -> Vec<(String, String)> {
    let selected = kinds().iter().filter(|kind| kind.is_internal == internal);
    selected.map(|kind| (kind.name.to_owned(), kind.about.clone())).collect()
}

/// Returns whether the kind of workload with this name has a key.
pub fn workload_has_key(kind: &str, key: &str) -> bool {
    kinds().iter().any(|known| known.name == kind && known.has_key(key))
}
