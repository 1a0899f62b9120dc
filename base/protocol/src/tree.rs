//! Pure. A message of any API as a tree of named values. The proxy, the simulator's checks and the tests so read and
//! write every API with the same code, and without the codecs of brokers and clients.
//!
//! A [`Format`] converts between a tree and bytes. Encoding a decoded message gives the same bytes.

mod format;

pub use format::{Format, response_errors};

use crate::guard::schema::Field;
use crate::ids::TopicId;
use bytes::Bytes;
use uuid::Uuid;

/// The value of a field, or an element of an array.
#[derive(Clone, Debug)]
pub enum Value {
    /// A null string, array or struct.
    Null,
    /// An integer or a boolean.
    Number(i64),
    /// A string, a byte array, a UUID or a floating-point number.
    Bytes(Bytes),
    /// An array.
    List(Vec<Value>),
    /// A nested struct.
    Struct(Struct),
}

/// A message, or a struct in one.
///
/// A method that takes one name panics if no version of the struct has that field. The field is *absent* if it is null,
/// or not in this message.
#[derive(Clone, Debug)]
pub struct Struct {
    /// The fields of this message, in wire order. Tagged fields are last.
    pub fields: Vec<(&'static Field, Value)>,
    /// The fields of all versions.
    schema: &'static [Field],
    /// The tagged fields that the schema does not have in this version, with their tags.
    unknown_tags: Vec<(u32, Bytes)>,
}

impl Value {
    /// Returns the value of a string.
    pub fn text(&self) -> Option<&str> {
        if let Self::Bytes(bytes) = self { std::str::from_utf8(bytes).ok() } else { None }
    }

    /// Returns the value of an integer or a boolean.
    pub fn number(&self) -> Option<i64> {
        if let Self::Number(number) = self { Some(*number) } else { None }
    }

    /// Returns the elements of an array, and none for any other value.
    pub fn elements(&self) -> &[Self] {
        if let Self::List(elements) = self { elements } else { &[] }
    }

    /// Returns the elements of an array, or else this value.
    pub fn one_or_many(&self) -> &[Self] {
        if let Self::List(elements) = self { elements } else { std::slice::from_ref(self) }
    }

    fn structs(&self) -> impl Iterator<Item = &Struct> {
        self.one_or_many().iter().filter_map(|value| if let Self::Struct(inner) = value { Some(inner) } else { None })
    }
}

impl Struct {
    /// Returns the first field that has one of these names.
    pub fn get(&self, names: &[&str]) -> Option<&Value> {
        self.fields.iter().find(|(field, _)| names.contains(&field.name)).map(|(_, value)| value)
    }

    /// Like [`Self::get`], to change the value.
    pub fn get_mut(&mut self, names: &[&str]) -> Option<&mut Value> {
        self.fields.iter_mut().find(|(field, _)| names.contains(&field.name)).map(|(_, value)| value)
    }

    /// Sets the first field that has one of these names, if there is one.
    pub fn set(&mut self, names: &[&str], value: Value) {
        if let Some(slot) = self.get_mut(names) {
            *slot = value;
        }
    }

    /// Returns whether any version of the struct has this field.
    pub fn has(&self, name: &str) -> bool {
        self.schema.iter().any(|field| field.name == name)
    }

    fn value(&self, name: &str) -> &Value {
        self.get(&[name]).unwrap_or_else(|| {
            assert!(self.has(name), "the struct has no field {name}");
            &Value::Null
        })
    }

    /// Returns the values of the fields with one of these names.
    fn any_of(&self, names: &[&str]) -> impl Iterator<Item = &Value> {
        self.fields.iter().filter(|(field, _)| names.contains(&field.name)).map(|(_, value)| value)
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
        self.value(name).one_or_many().iter().filter_map(Value::number)
    }

    /// Returns the elements of an array of structs, or a single struct.
    pub fn structs(&self, name: &str) -> impl Iterator<Item = &Self> + use<'_> {
        self.value(name).structs()
    }

    /// Returns whether an array is absent or has no elements.
    pub fn is_empty(&self, name: &str) -> bool {
        matches!(self.value(name).one_or_many(), [] | [Value::Null])
    }

    /// Returns the structs in all fields.
    pub fn children(&self) -> impl Iterator<Item = &Self> {
        self.fields.iter().flat_map(|(_, value)| value.structs())
    }

    /// Returns the first number that is present under one of these names.
    pub fn find_number(&self, names: &[&str]) -> Option<i64> {
        self.any_of(names).find_map(Value::number)
    }

    /// Returns the first string that is not empty under one of these names.
    pub fn find_text(&self, names: &[&str]) -> Option<&str> {
        self.any_of(names).filter_map(Value::text).find(|text| !text.is_empty())
    }

    /// Returns the topic id, if the struct has one that is not zero.
    pub fn topic_id(&self) -> Option<TopicId> {
        let Value::Bytes(bytes) = self.get(&["topic_id"])? else { return None };
        Uuid::from_slice(bytes).ok().map(TopicId).filter(|id| *id != TopicId::ZERO)
    }
}
