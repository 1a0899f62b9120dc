//! Pure. Protobuf records to and from the JSON mapping of proto3. The payload starts with Confluent's `MessageIndexes`:
//! the number of positions, and the position of the message at each level of nesting. A lone zero is the first message.

use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::{WireType, bytes, decode_key};
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage, SerializeOptions, Value};
use serde_json::Value as Json;

use super::{ProtobufSchema, occurrences, value_kind};
use crate::budget::Budget;
use crate::error::{Failure, Result, fail};
use crate::widened;
use crate::wire::{put_count, put_long, take, take_count, take_varint};

/// A `DynamicMessage` with one field allocates a whole node of a B-tree.
const STEPS_PER_MESSAGE: usize = 4;

impl ProtobufSchema {
    pub fn encode(&self, value: &Json, output: &mut Vec<u8>) -> Result<()> {
        let descriptor = self.message()?;
        let mut track = serde_path_to_error::Track::new();
        let tracked = serde_path_to_error::Deserializer::new(value, &mut track);
        let message = DynamicMessage::deserialize(descriptor.clone(), tracked)
            .map_err(|error| Failure::new(error).in_field(track.path().to_string().trim_start_matches('.')))?;
        inspect(&message, &Budget::new())?;
        match descriptor.path() {
            [_, 0] => put_count(0, output),
            path => {
                put_count(path.len() / 2, output);
                for step in path.chunks(2) {
                    put_long(step[1].into(), output);
                }
            }
        }
        output.extend(write(&message));
        Ok(())
    }

    pub fn decode(&self, mut payload: &[u8]) -> Result<Json> {
        let budget = &Budget::new();
        let descriptor = self.indexed_message(&mut payload)?;
        let message = read(&descriptor, payload, budget)?;
        inspect(&message, budget)?;
        let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(false);
        let mut json = message.serialize_with_options(serde_json::value::Serializer, &options).map_err(Failure::new)?;
        tidy(&mut json, &Kind::Message(descriptor));
        Ok(json)
    }

    fn indexed_message(&self, input: &mut &[u8]) -> Result<MessageDescriptor> {
        let unknown = |index| Failure::new(format!("the schema has no message with the record's index {index}"));
        let count = take_count(input)?;
        let first = if count == 0 { 0 } else { take_count(input)? };
        let mut message = self.file.messages().nth(first).ok_or_else(|| unknown(first))?;
        for _ in 1..count {
            let index = take_count(input)?;
            let nested = message.child_messages().nth(index).filter(|nested| !nested.is_map_entry());
            message = nested.ok_or_else(|| unknown(index))?;
        }
        Ok(message)
    }
}

pub(super) fn read(descriptor: &MessageDescriptor, input: &[u8], budget: &Budget) -> Result<DynamicMessage> {
    measure(descriptor, input, budget)?;
    DynamicMessage::decode(descriptor.clone(), input).map_err(Failure::new)
}

/// Pays for a message before the library allocates it. It also finds malformed fields, which the library does not name.
fn measure(descriptor: &MessageDescriptor, mut input: &[u8], budget: &Budget) -> Result<()> {
    let _level = budget.descend()?;
    budget.spend(STEPS_PER_MESSAGE)?;
    while !input.is_empty() {
        let (number, wire_type) = decode_key(&mut input).map_err(Failure::new)?;
        let field = descriptor.get_field(number);
        let kind = field.as_ref().map(|it| it.kind()).or_else(|| Some(descriptor.get_extension(number)?.kind()));
        measure_field(kind, wire_type, &mut input, budget)
            .map_err(|failure| failure.in_field(field.as_ref().map_or(&number.to_string(), |field| field.name())))?;
    }
    Ok(())
}

fn measure_field(kind: Option<Kind>, wire_type: WireType, input: &mut &[u8], budget: &Budget) -> Result<()> {
    budget.spend(1)?;
    if let Some(kind) = kind.as_ref().filter(|kind| ![kind.wire_type(), WireType::LengthDelimited].contains(&wire_type))
    {
        fail!("the record does not have the type {kind:?} here");
    }
    let length = match wire_type {
        WireType::Varint => return take_varint(input).map(drop),
        WireType::ThirtyTwoBit => return take(input, 4).map(drop),
        WireType::SixtyFourBit => return take(input, 8).map(drop),
        WireType::StartGroup | WireType::EndGroup => fail!("groups are not supported"),
        WireType::LengthDelimited => take_varint(input)? as usize,
    };
    let content = take(input, length)?;
    match kind {
        Some(Kind::Message(nested)) => measure(&nested, content, budget),
        Some(Kind::String) if str::from_utf8(content).is_err() => fail!("the string is not UTF-8"),
        Some(Kind::String | Kind::Bytes) | None => budget.spend_on_bytes(length),
        Some(packed) if packed.wire_type() == WireType::Varint => budget.spend(length),
        Some(_) => budget.spend(length / 4),
    }
}

/// Checks required fields, and pays for what the JSON adds: names, default values, and the content of an `Any`.
fn inspect(message: &DynamicMessage, budget: &Budget) -> Result<()> {
    let _level = budget.descend()?;
    let descriptor = message.descriptor();
    if descriptor.full_name() == "google.protobuf.Any" {
        let any: Any = message.transcode_to().map_err(Failure::new)?;
        let name = any.type_url.rsplit('/').next().unwrap_or_default();
        let Some(content) = descriptor.parent_pool().get_message_by_name(name) else {
            fail!("the Any holds the message `{name}`, which the schema does not import");
        };
        return inspect(&read(&content, &any.value, budget)?, budget);
    }
    for field in descriptor.fields() {
        budget.spend(1)?;
        budget.spend_on_bytes(field.name().len())?;
        if message.has_field(&field) || !field.supports_presence() {
            inspect_field(&message.get_field(&field), field.kind(), budget).map_err(|it| it.in_field(field.name()))?;
        } else if field.is_required() {
            return Err(Failure::new("missing, and the schema requires it").in_field(field.name()));
        }
    }
    for (extension, value) in message.extensions() {
        budget.spend_on_bytes(extension.json_name().len())?;
        inspect_field(value, extension.kind(), budget).map_err(|failure| failure.in_field(extension.json_name()))?;
    }
    Ok(())
}

fn inspect_field(value: &Value, kind: Kind, budget: &Budget) -> Result<()> {
    let kind = value_kind(kind);
    for (index, (key, item)) in occurrences(value).into_iter().enumerate() {
        match (item, &kind) {
            (Value::Message(nested), _) => inspect(nested, budget).map_err(|failure| match (key, value) {
                (Some(MapKey::String(key)), _) => failure.in_field(key),
                (Some(key), _) => failure.in_field(&Value::from(key.clone()).to_string()),
                (None, Value::List(_)) => failure.in_item(index),
                (None, _) => failure,
            })?,
            (Value::EnumNumber(number), Kind::Enum(enumeration)) => {
                budget.spend_on_bytes(enumeration.get_value(*number).map_or(0, |value| value.name().len()))?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Encodes with the entries of maps in order, so that equal keys of records are equal bytes and share a partition.
fn write(message: &DynamicMessage) -> Vec<u8> {
    let mut output = Vec::new();
    for (field, value) in message.fields() {
        write_field(&message.descriptor(), field.number(), value, &mut output);
    }
    let mut extensions = DynamicMessage::new(message.descriptor());
    for (extension, value) in message.extensions() {
        extensions.set_extension(&extension, value.clone());
    }
    output.extend(extensions.encode_to_vec());
    output
}

fn write_field(parent: &MessageDescriptor, number: u32, value: &Value, output: &mut Vec<u8>) {
    let Some(Kind::Message(nested)) = parent.get_field(number).map(|field| field.kind()) else {
        let mut alone = DynamicMessage::new(parent.clone());
        alone.set_field_by_number(number, value.clone());
        return output.extend(alone.encode_to_vec());
    };
    for (key, item) in occurrences(value) {
        let mut content = Vec::new();
        if let Some(key) = key {
            write_field(&nested, 1, &key.clone().into(), &mut content);
            write_field(&nested, 2, item, &mut content);
        } else if let Value::Message(message) = item {
            content = write(message);
        }
        bytes::encode(number, &content, output);
    }
}

/// Replaces the hash order of maps, keeping the order of fields, and gives each float its short text.
fn tidy(json: &mut Json, kind: &Kind) {
    let name = kind.as_message().map_or("", MessageDescriptor::full_name);
    match (&mut *json, kind) {
        (Json::Array(items), _) => {
            for item in items.iter_mut() {
                tidy(item, kind);
            }
        }
        (Json::Number(number), _) if *kind == Kind::Float || name == "google.protobuf.FloatValue" => {
            *json = number.as_f64().map(|number| widened(number as f32)).into();
        }
        (Json::Object(entries), Kind::Message(descriptor)) if !name.starts_with("google.protobuf.") => {
            let is_map = descriptor.is_map_entry();
            if is_map {
                entries.sort_keys();
            }
            for (key, value) in entries {
                match descriptor.get_field_by_name(if is_map { "value" } else { key }) {
                    Some(field) => tidy(value, &field.kind()),
                    None => value.sort_all_objects(),
                }
            }
        }
        _ => json.sort_all_objects(),
    }
}
