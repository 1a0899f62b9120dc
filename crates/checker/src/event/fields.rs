//! Pure. A message of any API as a tree of named fields, decoded from its schema alone.
//!
//! One check can so cover every API, and it does not depend on the codecs that brokers and clients use.

use bytes::{Buf, Bytes};
use protocol::{
    guard::schema::{Field, FieldType, Schema},
    ids::TopicId,
    record_batch::varint,
};
use uuid::Uuid;

/// The value of one field.
#[derive(Clone, Debug)]
enum Value {
    /// The field is null, or does not exist in this version.
    Absent,
    Number(i64),
    Id(TopicId),
    /// A string, or opaque bytes.
    Bytes(Bytes),
    List(Vec<Value>),
    Struct(Fields),
}

/// A message, or a struct in it. A method that takes one name panics if no version of the struct has that field.
#[derive(Clone, Debug)]
pub struct Fields {
    schema: &'static [Field],
    /// One value for each field of `schema`.
    values: Vec<Value>,
}

impl Fields {
    /// Decodes a message that follows the fixed part of its header. Returns `None` if it is malformed.
    pub(super) fn decode(schema: &Schema, version: i16, bytes: Bytes) -> Option<Self> {
        let mut decoder = Decoder { rest: bytes, version, is_flexible: version >= schema.flexible_since };
        // A flexible header ends in tagged fields, like a struct without other fields.
        decoder.fields(&[])?;
        decoder.fields(schema.fields)
    }

    fn value(&self, name: &str) -> &Value {
        let index = self.schema.iter().position(|field| field.name == name);
        &self.values[index.unwrap_or_else(|| panic!("the struct has no field {name}"))]
    }

    /// Returns the values of the fields with one of these names.
    fn any_of(&self, names: &[&str]) -> impl Iterator<Item = &Value> {
        self.schema.iter().zip(&self.values).filter(|(field, _)| names.contains(&field.name)).map(|(_, value)| value)
    }

    /// Returns a number, or -1 if it is absent.
    pub fn number(&self, name: &str) -> i64 {
        self.value(name).number().unwrap_or(-1)
    }

    /// Returns a string, which is empty if it is absent.
    pub fn text(&self, name: &str) -> &str {
        self.value(name).text().unwrap_or_default()
    }

    /// Returns opaque bytes, which are empty if they are absent.
    pub fn bytes(&self, name: &str) -> &[u8] {
        if let Value::Bytes(bytes) = self.value(name) { bytes } else { &[] }
    }

    /// Returns the elements of an array of numbers.
    pub fn numbers(&self, name: &str) -> impl Iterator<Item = i64> + use<'_> {
        self.value(name).elements().iter().filter_map(Value::number)
    }

    /// Returns the elements of an array of structs, or a single struct.
    pub fn structs(&self, name: &str) -> impl Iterator<Item = &Fields> + use<'_> {
        self.value(name).structs()
    }

    /// Returns whether an array is absent or has no elements.
    pub fn is_empty(&self, name: &str) -> bool {
        matches!(self.value(name).elements(), [] | [Value::Absent])
    }

    /// Returns the structs in all fields.
    pub fn children(&self) -> impl Iterator<Item = &Fields> {
        self.values.iter().flat_map(Value::structs)
    }

    /// Returns whether any version of the struct has this field.
    pub fn has(&self, name: &str) -> bool {
        self.schema.iter().any(|field| field.name == name)
    }

    /// Returns the first number that is present under one of these names.
    pub fn find_number(&self, names: &[&str]) -> Option<i64> {
        self.any_of(names).find_map(Value::number)
    }

    /// Returns the first string that is not empty under one of these names.
    pub fn find_text(&self, names: &[&str]) -> Option<&str> {
        self.any_of(names).filter_map(Value::text).find(|text| !text.is_empty())
    }

    /// Returns the topic id, if the struct has one.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.values.iter().find_map(|value| match value {
            Value::Id(id) if *id != TopicId::ZERO && self.has("topic_id") => Some(*id),
            _ => None,
        })
    }
}

impl Value {
    fn number(&self) -> Option<i64> {
        if let Self::Number(number) = self { Some(*number) } else { None }
    }

    fn text(&self) -> Option<&str> {
        if let Self::Bytes(bytes) = self { std::str::from_utf8(bytes).ok() } else { None }
    }

    fn elements(&self) -> &[Value] {
        if let Self::List(elements) = self { elements } else { std::slice::from_ref(self) }
    }

    fn structs(&self) -> impl Iterator<Item = &Fields> {
        self.elements().iter().filter_map(|value| if let Self::Struct(fields) = value { Some(fields) } else { None })
    }
}

struct Decoder {
    rest: Bytes,
    version: i16,
    is_flexible: bool,
}

impl Decoder {
    fn fields(&mut self, schema: &'static [Field]) -> Option<Fields> {
        let mut values = Vec::with_capacity(schema.len());
        for field in schema {
            let is_next = field.tag.is_none() && field.is_in(self.version);
            values.push(if is_next { self.field(field)? } else { Value::Absent });
        }
        for _ in 0..if self.is_flexible { self.unsigned()? } else { 0 } {
            let (tag, length) = (self.unsigned()?, self.unsigned()?);
            let mut tagged = Self { rest: self.take(length as usize)?, ..*self };
            if let Some(index) = schema.iter().position(|field| field.tag == Some(tag) && field.is_in(self.version)) {
                values[index] = tagged.field(&schema[index])?;
            }
        }
        Some(Fields { schema, values })
    }

    fn field(&mut self, field: &Field) -> Option<Value> {
        let has_null_flag = matches!(field.kind, FieldType::Struct(_)) && self.version >= field.nullable_since;
        if has_null_flag && self.number(1)? < 0 { Some(Value::Absent) } else { self.value(field.kind) }
    }

    fn value(&mut self, kind: FieldType) -> Option<Value> {
        match kind {
            FieldType::Bool | FieldType::Int8 => self.number(1).map(Value::Number),
            FieldType::Int16 => self.number(2).map(Value::Number),
            FieldType::Uint16 => self.number(2).map(|number| Value::Number(number & 0xffff)),
            FieldType::Int32 => self.number(4).map(Value::Number),
            FieldType::Int64 => self.number(8).map(Value::Number),
            FieldType::Float64 => self.take(8).map(Value::Bytes),
            FieldType::Uuid => Some(Value::Id(TopicId(Uuid::from_u128(self.rest.try_get_u128().ok()?)))),
            FieldType::String => self.sized(2, |this, length| this.take(length).map(Value::Bytes)),
            FieldType::Bytes => self.sized(4, |this, length| this.take(length).map(Value::Bytes)),
            FieldType::Array(element) => self.list(*element),
            FieldType::Structs(schema) => self.list(FieldType::Struct(schema)),
            FieldType::Struct(schema) => self.fields(schema).map(Value::Struct),
        }
    }

    fn list(&mut self, element: FieldType) -> Option<Value> {
        self.sized(4, |this, count| (0..count).map(|_| this.value(element)).collect::<Option<_>>().map(Value::List))
    }

    /// Reads a length, which has `width` bytes unless the version is flexible, and then a value that is not null.
    fn sized(&mut self, width: usize, read: impl FnOnce(&mut Self, usize) -> Option<Value>) -> Option<Value> {
        let length = if self.is_flexible { i64::from(self.unsigned()?) - 1 } else { self.number(width)? };
        usize::try_from(length).map_or(Some(Value::Absent), |length| read(self, length))
    }

    fn number(&mut self, width: usize) -> Option<i64> {
        self.rest.try_get_int(width).ok().map(|number| number << (64 - 8 * width) >> (64 - 8 * width))
    }

    fn unsigned(&mut self) -> Option<u32> {
        let mut rest = &self.rest[..];
        let number = varint::take_unsigned(&mut rest)?;
        self.rest.advance(self.rest.len() - rest.len());
        Some(number)
    }

    fn take(&mut self, count: usize) -> Option<Bytes> {
        (count <= self.rest.len()).then(|| self.rest.split_to(count))
    }
}
