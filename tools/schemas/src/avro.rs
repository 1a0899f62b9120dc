//! Pure. Avro, after its specification 1.12 and the Java library, which Confluent's registry uses.
//!
//! The crate `apache-avro` does not fit a registry: its parser drops the attributes of primitive types, which belong to a
//! schema's identity, and copies a type for each of its aliases, so that a short schema can take gigabytes.

mod comments;
mod compatibility;
mod decimal;
mod decode;
mod encode;
mod example;
mod parser;
mod time;
mod validation;

use collections::{SortedMap, SortedSet};
use serde_json::Value;

pub(crate) use self::comments::parse_document;
use self::decimal::Decimal;
pub(crate) use self::parser::{inline, parse};
pub(crate) use self::time::TimeForm;

/// An index into [`AvroSchema::types`].
type TypeId = usize;

pub(crate) struct AvroSchema {
    types: Vec<Type>,
    root: TypeId,
}

#[derive(Default)]
struct Type {
    /// The full name of a named type, or a word such as `int` or `array`. It identifies a branch of a union.
    name: String,
    /// Full names.
    aliases: SortedSet<String>,
    shape: Shape,
    logical: Option<Logical>,
}

#[derive(Default)]
enum Shape {
    #[default]
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum {
        symbols: Names,
        has_default: bool,
    },
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record {
        names: Names,
        fields: Vec<Field>,
    },
}

/// Distinct names in the order of their declaration.
#[derive(Default)]
struct Names {
    list: Vec<String>,
    positions: SortedMap<String, usize>,
}

struct Field {
    aliases: Vec<String>,
    type_id: TypeId,
    default: Option<Value>,
}

#[derive(Clone, Copy)]
enum Logical {
    Decimal(Decimal),
    Uuid,
    /// A date, time or timestamp, with the name of its logical type.
    Time(&'static str),
}

impl AvroSchema {
    pub fn name(&self) -> Option<&str> {
        let root = &self.types[self.root];
        root.is_named().then_some(root.name.as_str())
    }

    /// Reads `value` as `{"branch": inner}`, Avro's JSON encoding of a union. Returns the position of the branch.
    fn named_branch<'a>(&self, branches: &[TypeId], value: &'a Value) -> Option<(usize, &'a Value)> {
        let (name, inner) = value.as_object().filter(|object| object.len() == 1)?.iter().next()?;
        Some((branches.iter().position(|&branch| self.types[branch].name == *name)?, inner))
    }
}

impl Type {
    fn is_named(&self) -> bool {
        matches!(self.shape, Shape::Record { .. } | Shape::Enum { .. } | Shape::Fixed(_))
    }

    /// Whether this type is written with the JSON type of `value`.
    fn looks_like(&self, value: &Value) -> bool {
        match self.shape {
            Shape::Null => value.is_null(),
            Shape::Boolean => value.is_boolean(),
            Shape::Int | Shape::Long | Shape::Float | Shape::Double => value.is_number(),
            Shape::Bytes | Shape::String | Shape::Fixed(_) | Shape::Enum { .. } => value.is_string(),
            Shape::Array(_) => value.is_array(),
            Shape::Map(_) | Shape::Record { .. } => value.is_object(),
            Shape::Union(_) => false,
        }
    }
}

/// The namespace and the rest of a full name.
fn split_name(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}
