//! Pure. An example value of a Protobuf message.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use collections::SortedSet;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use super::{ProtobufSchema, value_kind};
use crate::EXAMPLE_TEXT;
use crate::budget::Budget;
use crate::error::{Failure, Result};

impl ProtobufSchema {
    /// Optional fields have values in the first `levels` nested messages.
    pub fn example(&self, levels: usize, budget: &Budget) -> Result<Value> {
        let example = Generator { levels, budget, enclosing: Vec::new() }.message(self.message()?);
        example.ok_or_else(|| Failure::new("a message requires itself or an Any"))
    }
}

struct Generator<'a> {
    levels: usize,
    budget: &'a Budget,
    /// No message is put inside itself.
    enclosing: Vec<MessageDescriptor>,
}

impl Generator<'_> {
    fn message(&mut self, message: &MessageDescriptor) -> Option<Value> {
        let _level = self.budget.descend().ok()?;
        match message.full_name().strip_prefix("google.protobuf.") {
            Some("Any") => None,
            Some("Timestamp") => Some("2024-01-01T00:00:00Z".into()),
            Some("Duration") => Some("1s".into()),
            Some("FieldMask" | "Value") => Some(EXAMPLE_TEXT.into()),
            Some("Struct") => Some(json!({})),
            Some("ListValue") => Some(json!([])),
            Some(name) if name.ends_with("Value") && message.fields().len() == 1 => self.field(&message.get_field(1)?),
            _ if self.enclosing.contains(message) => None,
            _ => {
                self.enclosing.push(message.clone());
                let value = self.fields(message);
                self.enclosing.pop();
                value
            }
        }
    }

    fn fields(&mut self, message: &MessageDescriptor) -> Option<Value> {
        self.budget.spend(message.fields().len()).ok()?;
        let mut entries = Map::new();
        let mut set_oneofs = SortedSet::new();
        for field in message.fields() {
            let oneof = field.field_descriptor_proto().oneof_index;
            if field.is_required() {
                entries.insert(field.name().to_owned(), self.field(&field)?);
            } else if self.enclosing.len() <= self.levels
                && oneof.is_none_or(|oneof| !set_oneofs.contains(&oneof))
                && let Some(value) = self.field(&field)
            {
                entries.insert(field.name().to_owned(), value);
                set_oneofs.extend(oneof);
            }
        }
        Some(entries.into())
    }

    fn field(&mut self, field: &FieldDescriptor) -> Option<Value> {
        let value = match value_kind(field.kind()) {
            Kind::Message(message) => self.message(&message)?,
            // By convention, zero means "unspecified".
            Kind::Enum(values) => values.values().take(2).last()?.name().into(),
            Kind::String => EXAMPLE_TEXT.into(),
            Kind::Bytes => BASE64_STANDARD.encode(EXAMPLE_TEXT).into(),
            Kind::Bool => true.into(),
            Kind::Float | Kind::Double => 1.5.into(),
            _ => 1.into(),
        };
        Some(match field.kind() {
            Kind::Message(entry) if field.is_map() => match entry.map_entry_key_field().kind() {
                Kind::String => json!({ "key": value }),
                Kind::Bool => json!({ "true": value }),
                _ => json!({ "1": value }),
            },
            _ if field.is_list() => json!([value]),
            _ => value,
        })
    }
}
