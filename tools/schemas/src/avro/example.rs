//! Pure. An example value of an Avro schema.

use serde_json::Value;

use super::{AvroSchema, Logical, Shape, TypeId};
use crate::budget::Budget;
use crate::error::{Failure, Result};
use crate::{EXAMPLE_TEXT, EXAMPLE_UUID};

impl AvroSchema {
    /// Optional parts have values in the first `levels` nested records.
    pub fn example(&self, levels: usize, budget: &Budget) -> Result<Value> {
        let example = Generator { schema: self, levels, budget, enclosing: Vec::new() }.value(self.root);
        example.ok_or_else(|| Failure::new("a record always contains itself, or an enum or a union is empty"))
    }
}

struct Generator<'a> {
    schema: &'a AvroSchema,
    levels: usize,
    budget: &'a Budget,
    /// No record is put inside itself.
    enclosing: Vec<TypeId>,
}

impl Generator<'_> {
    fn value(&mut self, id: TypeId) -> Option<Value> {
        let _level = self.budget.descend().ok()?;
        let types = &self.schema.types;
        let fill = self.enclosing.len() <= self.levels;
        Some(match (&types[id].shape, types[id].logical) {
            (_, Some(Logical::Decimal(decimal))) => if decimal.precision > decimal.scale { "1" } else { "0" }.into(),
            (_, Some(Logical::Uuid)) => EXAMPLE_UUID.into(),
            (Shape::Null, _) => Value::Null,
            (Shape::Boolean, _) => true.into(),
            (Shape::Int | Shape::Long, _) => 1.into(),
            (Shape::Float | Shape::Double, _) => 1.5.into(),
            (Shape::Bytes | Shape::String, _) => EXAMPLE_TEXT.into(),
            (Shape::Fixed(size), _) => self.budget.spend_on_bytes(*size).ok().map(|()| "0".repeat(*size))?.into(),
            (Shape::Enum { symbols, .. }, _) => symbols.list.first()?.as_str().into(),
            (Shape::Array(item), _) => fill.then(|| self.value(*item)).flatten().into_iter().collect(),
            (Shape::Map(item), _) => fill.then(|| Some(("key", self.value(*item)?))).flatten().into_iter().collect(),
            (Shape::Union(branches), _) => {
                self.budget.spend(branches.len()).ok()?;
                let mut branches = branches.clone();
                branches.sort_by_key(|&branch| matches!(types[branch].shape, Shape::Null) == fill);
                branches.into_iter().find_map(|branch| self.value(branch))?
            }
            (Shape::Record { .. }, _) if self.enclosing.contains(&id) => return None,
            (Shape::Record { names, fields }, _) => {
                self.enclosing.push(id);
                let entries = names.list.iter().zip(fields).map(|(name, it)| Some((name, self.value(it.type_id)?)));
                let record = entries.collect::<Option<Value>>();
                self.enclosing.pop();
                record?
            }
        })
    }
}
