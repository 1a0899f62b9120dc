//! Pure. Avro's binary encoding to JSON.

use serde_json::{Map, Value};

use super::{AvroSchema, Logical, Shape, TimeForm, Type, TypeId, time};
use crate::budget::Budget;
use crate::error::{Failure, Result, fail};
use crate::widened;
use crate::wire::{take, take_count, take_long};

impl AvroSchema {
    pub fn decode(&self, payload: &[u8], times: TimeForm) -> Result<Value> {
        let mut decoder = Decoder { schema: self, budget: &Budget::new(), input: payload, times };
        let root = &self.types[self.root];
        let value = match root.shape {
            // Confluent's serializers write no length for the schema `"bytes"`.
            Shape::Bytes => decoder.bytes(root, payload.len())?,
            _ => decoder.value(self.root)?,
        };
        match decoder.input.len() {
            0 => Ok(value),
            left => fail!("the value ends after {} of the record's {} bytes", payload.len() - left, payload.len()),
        }
    }
}

struct Decoder<'a> {
    schema: &'a AvroSchema,
    budget: &'a Budget,
    input: &'a [u8],
    times: TimeForm,
}

impl Decoder<'_> {
    fn value(&mut self, id: TypeId) -> Result<Value> {
        let _level = self.budget.descend()?;
        let declared = &self.schema.types[id];
        Ok(match &declared.shape {
            Shape::Null => Value::Null,
            Shape::Boolean => match self.array()? {
                [byte @ (0 | 1)] => (byte == 1).into(),
                [byte] => fail!("the byte {byte} is not a boolean"),
            },
            Shape::Int => match i32::try_from(take_long(&mut self.input)?) {
                Ok(number) => self.integer(declared, number.into()),
                Err(_) => fail!("the number is too large for an int"),
            },
            Shape::Long => take_long(&mut self.input).map(|number| self.integer(declared, number))?,
            Shape::Float => float(widened(f32::from_le_bytes(self.array()?))),
            Shape::Double => float(f64::from_le_bytes(self.array()?)),
            Shape::Bytes => take_count(&mut self.input).and_then(|length| self.bytes(declared, length))?,
            Shape::Fixed(size) => self.bytes(declared, *size)?,
            Shape::String => self.string()?.into(),
            Shape::Enum { symbols, .. } => self.one_of(&symbols.list).and_then(|symbol| self.text(symbol))?.into(),
            Shape::Union(branches) => self.union(branches)?,
            Shape::Array(item) => {
                let mut items = Vec::new();
                while let count @ 1.. = self.block()? {
                    for _ in 0..count {
                        items.push(self.value(*item).map_err(|failure| failure.in_item(items.len()))?);
                    }
                }
                items.into()
            }
            Shape::Map(item) => {
                let mut entries = Map::new();
                while let count @ 1.. = self.block()? {
                    for _ in 0..count {
                        let key = self.string()?;
                        let value = self.value(*item).map_err(|failure| failure.in_field(&key))?;
                        entries.insert(key, value);
                    }
                }
                entries.into()
            }
            Shape::Record { names, fields } => {
                self.budget.spend(fields.len())?;
                let mut entries = Map::with_capacity(fields.len());
                for (name, field) in names.list.iter().zip(fields) {
                    let value = self.value(field.type_id).map_err(|failure| failure.in_field(name))?;
                    entries.insert(self.text(name)?, value);
                }
                entries.into()
            }
        })
    }

    fn integer(&self, declared: &Type, number: i64) -> Value {
        if self.times == TimeForm::Text
            && let Some(Logical::Time(logical_type)) = declared.logical
            && let Some(text) = time::text(logical_type, number)
        {
            return text.into();
        }
        number.into()
    }

    /// The plain value, unless the encoder could take it for another branch.
    fn union(&mut self, branches: &[TypeId]) -> Result<Value> {
        self.budget.spend(branches.len() / 4)?;
        let branch = *self.one_of(branches)?;
        let value = self.value(branch)?;
        let types = &self.schema.types;
        let ambiguous = branches.iter().any(|&other| other != branch && types[other].looks_like(&value));
        if ambiguous || self.schema.named_branch(branches, &value).is_some() {
            return Ok(Value::from_iter([(self.text(&types[branch].name)?, value)]));
        }
        Ok(value)
    }

    /// The number of items in the next block. A negative one is followed by the size of the block.
    fn block(&mut self) -> Result<usize> {
        let count = take_long(&mut self.input)?;
        if count < 0 {
            take_count(&mut self.input)?;
        }
        let count = count.unsigned_abs() as usize;
        self.budget.spend(count)?;
        Ok(count)
    }

    fn one_of<'c, T>(&mut self, choices: &'c [T]) -> Result<&'c T> {
        let index = take_count(&mut self.input)?;
        choices.get(index).ok_or_else(|| Failure::new(format!("the schema has no branch or symbol {index}")))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        take(&mut self.input, N)?.try_into().map_err(Failure::new)
    }

    fn bytes(&mut self, declared: &Type, length: usize) -> Result<Value> {
        let bytes = take(&mut self.input, length)?;
        self.budget.spend_on_bytes(length)?;
        Ok(Value::String(match declared.logical {
            Some(Logical::Decimal(decimal)) => self.text(&decimal.text(bytes)?)?,
            _ => bytes.iter().copied().map(char::from).collect(),
        }))
    }

    fn string(&mut self) -> Result<String> {
        let length = take_count(&mut self.input)?;
        let Ok(text) = str::from_utf8(take(&mut self.input, length)?) else { fail!("the string is not UTF-8") };
        self.text(text)
    }

    fn text(&self, text: &str) -> Result<String> {
        self.budget.spend_on_bytes(text.len())?;
        Ok(text.to_owned())
    }
}

fn float(number: f64) -> Value {
    match number {
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ if number.is_nan() => "NaN".into(),
        _ => number.into(),
    }
}
