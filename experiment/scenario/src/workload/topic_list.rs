//! Pure. The topics to which the members of a group subscribe.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::borrow::Cow;

/// One or more different topics. A file has a name, or a list of names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicList(Vec<String>);

impl TopicList {
    /// Returns the list of one topic.
    pub fn one(name: &str) -> Self {
        Self(vec![name.to_owned()])
    }

    /// Returns the first topic, after which a group without a `group.id` is named.
    pub fn first(&self) -> &str {
        &self.0[0]
    }

    /// Returns the topics, in the order of the file.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns whether the list has this topic.
    pub fn contains(&self, name: &str) -> bool {
        self.iter().any(|own| own == name)
    }

    /// Adds a topic, unless the list has it.
    pub fn push(&mut self, name: &str) {
        if !self.contains(name) {
            self.0.push(name.to_owned());
        }
    }

    /// Returns the topics after the first.
    pub(super) fn further(&self) -> &[String] {
        &self.0[1..]
    }

    fn parse(value: &toml::Value) -> Result<Self, String> {
        const FORMS: &str = "invalid 'topic': write \"orders\", or [\"orders\", \"payments\"]";
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        let mut list = Self(Vec::new());
        for item in items {
            let name = item.as_str().ok_or(FORMS)?;
            if list.contains(name) {
                return Err(format!("the list has '{name}' twice: remove one"));
            }
            list.push(name);
        }
        if list.0.is_empty() { Err(FORMS.into()) } else { Ok(list) }
    }
}

impl<'de> Deserialize<'de> for TopicList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&toml::Value::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl Serialize for TopicList {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0[..] {
            [only] => only.serialize(serializer),
            all => all.serialize(serializer),
        }
    }
}

impl JsonSchema for TopicList {
    fn schema_name() -> Cow<'static, str> {
        "TopicList".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["string", "array"], "items": { "type": "string" }, "minItems": 1, "uniqueItems": true })
    }
}
