//! Pure. JSON to Avro's binary encoding.

use serde_json::{Map, Value};

use super::{AvroSchema, Field, Logical, Names, Shape, Type, TypeId};
use crate::budget::Budget;
use crate::error::{Failure, Result, fail, listed};
use crate::wire::{put_count, put_long};

impl AvroSchema {
    pub fn encode(&self, value: &Value, output: &mut Vec<u8>) -> Result<()> {
        let encoder = Encoder { schema: self, budget: &Budget::new(), in_default: false };
        let root = &self.types[self.root];
        match root.shape {
            // Confluent's serializers write no length for the schema `"bytes"`.
            Shape::Bytes => encoder.bytes(root, value, 0).map(|bytes| output.extend(bytes)),
            _ => encoder.value(self.root, value, output),
        }
    }

    /// Writes the default of `field`, and returns whether it has a valid one. Registries hold many schemas with invalid
    /// defaults, which Confluent's long accepted, so the parser accepts them too.
    pub(super) fn encode_default(&self, field: &Field, budget: &Budget, output: &mut Vec<u8>) -> Result<bool> {
        let encoder = Encoder { schema: self, budget, in_default: true };
        let valid = field.default.as_ref().is_some_and(|value| encoder.value(field.type_id, value, output).is_ok());
        budget.check().map(|()| valid)
    }
}

struct Encoder<'a> {
    schema: &'a AvroSchema,
    budget: &'a Budget,
    /// A default ignores logical types, and never names the branch of a union.
    in_default: bool,
}

impl Encoder<'_> {
    fn value(&self, id: TypeId, value: &Value, output: &mut Vec<u8>) -> Result<()> {
        let _level = self.budget.descend()?;
        self.budget.spend_on_bytes(value.as_str().map_or(0, str::len))?;
        let declared = &self.schema.types[id];
        let mismatch = || Failure::expected(&declared.name, value);
        match (&declared.shape, value) {
            (Shape::Null, Value::Null) => {}
            (Shape::Boolean, Value::Bool(flag)) => output.push(u8::from(*flag)),
            (Shape::Int, _) => {
                put_long(value.as_i64().filter(|&n| i32::try_from(n).is_ok()).ok_or_else(mismatch)?, output)
            }
            (Shape::Long, _) => put_long(value.as_i64().ok_or_else(mismatch)?, output),
            (Shape::Float, _) => {
                let number = float(value).filter(|&number| (number as f32).is_finite() == number.is_finite());
                output.extend((number.ok_or_else(mismatch)? as f32).to_le_bytes());
            }
            (Shape::Double, _) => output.extend(float(value).ok_or_else(mismatch)?.to_le_bytes()),
            (Shape::Bytes, _) => put_bytes(&self.bytes(declared, value, 0)?, output),
            (Shape::Fixed(size), _) => match self.bytes(declared, value, *size)? {
                bytes if bytes.len() == *size => output.extend(bytes),
                bytes => fail!("expected {size} bytes, found {}", bytes.len()),
            },
            (Shape::String, Value::String(text)) => {
                if matches!(declared.logical, Some(Logical::Uuid)) && !self.in_default && !is_uuid(text) {
                    return Err(Failure::expected("a UUID", value));
                }
                put_bytes(text.as_bytes(), output);
            }
            (Shape::Enum { symbols, .. }, _) => match value.as_str().and_then(|it| symbols.positions.get(it)) {
                Some(&position) => put_count(position, output),
                None => return Err(Failure::expected(format!("one of {}", listed(&symbols.list)), value)),
            },
            (Shape::Array(item), Value::Array(items)) => {
                start_block(items.len(), output);
                for (index, value) in items.iter().enumerate() {
                    self.value(*item, value, output).map_err(|failure| failure.in_item(index))?;
                }
                output.push(0);
            }
            (Shape::Map(item), Value::Object(entries)) => {
                start_block(entries.len(), output);
                for (key, value) in entries {
                    self.budget.spend_on_bytes(key.len())?;
                    put_bytes(key.as_bytes(), output);
                    self.value(*item, value, output).map_err(|failure| failure.in_field(key))?;
                }
                output.push(0);
            }
            (Shape::Record { names, fields }, Value::Object(entries)) => self.record(names, fields, entries, output)?,
            (Shape::Union(branches), _) => self.union(branches, value, output)?,
            _ => return Err(mismatch()),
        }
        Ok(())
    }

    fn record(
        &self,
        names: &Names,
        fields: &[Field],
        entries: &Map<String, Value>,
        output: &mut Vec<u8>,
    ) -> Result<()> {
        self.budget.spend(entries.len())?;
        if let Some(unknown) = entries.keys().find(|key| !self.in_default && !names.positions.contains_key(*key)) {
            return Err(
                Failure::new(format!("unknown field: the schema has {}", listed(&names.list))).in_field(unknown)
            );
        }
        for (name, field) in names.list.iter().zip(fields) {
            match entries.get(name) {
                Some(value) => self.value(field.type_id, value, output).map_err(|failure| failure.in_field(name))?,
                None if self.schema.encode_default(field, self.budget, output)? => {}
                None => return Err(Failure::new("missing, and the schema has no valid default").in_field(name)),
            }
        }
        Ok(())
    }

    /// Tries the branch that `value` names, then those of its JSON type, then the others: a decimal takes a number.
    fn union(&self, branches: &[TypeId], value: &Value, output: &mut Vec<u8>) -> Result<()> {
        self.budget.spend(branches.len() / 4)?;
        let types = &self.schema.types;
        let named = self.schema.named_branch(branches, value).filter(|_| !self.in_default);
        let plain = (0..branches.len()).map(|position| (position, value));
        let (mut likely, others): (Vec<_>, Vec<_>) = plain.partition(|it| types[branches[it.0]].looks_like(value));
        likely.splice(..0, named);
        let start = output.len();
        let mut first_failure = None;
        for &(position, value) in likely.iter().chain(&others) {
            put_count(position, output);
            let Err(failure) = self.value(branches[position], value, output) else { return Ok(()) };
            // The text of a failure costs as much as several values.
            self.budget.spend(8)?;
            first_failure.get_or_insert(failure);
            output.truncate(start);
        }
        Err(first_failure.filter(|_| !likely.is_empty()).unwrap_or_else(|| {
            Failure::expected(format!("one of {}", listed(branches.iter().map(|&id| &types[id].name))), value)
        }))
    }

    /// Avro's JSON encoding has one character for each byte.
    fn bytes(&self, declared: &Type, value: &Value, size: usize) -> Result<Vec<u8>> {
        if let (Some(Logical::Decimal(decimal)), false) = (declared.logical, self.in_default) {
            self.budget.spend_on_bytes(size + decimal.scale)?;
            return decimal.bytes(value, size);
        }
        let bytes = value.as_str().and_then(|text| text.chars().map(|c| u8::try_from(c).ok()).collect());
        bytes.ok_or_else(|| Failure::expected("bytes as a string of the characters \\u0000 to \\u00ff", value))
    }
}

fn start_block(count: usize, output: &mut Vec<u8>) {
    if count > 0 {
        put_count(count, output);
    }
}

fn put_bytes(bytes: &[u8], output: &mut Vec<u8>) {
    put_count(bytes.len(), output);
    output.extend_from_slice(bytes);
}

fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some(text @ ("NaN" | "Infinity" | "-Infinity")) => text.parse().ok(),
        _ => value.as_f64(),
    }
}

fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && text.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
}
