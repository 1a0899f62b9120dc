//! Pure. The rules for names and defaults, which Confluent's registry applies only to a new schema.

use serde_json::Value;

use super::{AvroSchema, Shape, Type, TypeId};
use crate::budget::Budget;
use crate::check_identifier;
use crate::error::{Failure, Result};

impl AvroSchema {
    pub fn validate(&self) -> Result<()> {
        let budget = Budget::new();
        for named in self.types.iter().filter(|declared| declared.is_named()) {
            let outcome = self.validate_type(named, &budget);
            budget.check()?;
            outcome.map_err(|failure| failure.in_field(&named.name))?;
        }
        Ok(())
    }

    fn validate_type(&self, named: &Type, budget: &Budget) -> Result<()> {
        for part in named.name.split('.') {
            check_identifier(part)?;
        }
        if let Shape::Enum { symbols: names, .. } | Shape::Record { names, .. } = &named.shape {
            for name in &names.list {
                check_identifier(name)?;
            }
        }

        let Shape::Record { names, fields } = &named.shape else { return Ok(()) };
        for (name, field) in names.list.iter().zip(fields) {
            if let Some(default) = &field.default
                && !self.admits_default(field.type_id, default, budget)
            {
                return Err(Failure::expected("a `default` of the field's type", default).in_field(name));
            }
        }
        Ok(())
    }

    /// Takes any string for bytes or an enum, and any branch of a union. Source: Java's `Schema.isValidDefault`.
    fn admits_default(&self, id: TypeId, value: &Value, budget: &Budget) -> bool {
        let Ok(_level) = budget.descend() else { return false };
        let admits = |id: TypeId, value: &Value| self.admits_default(id, value, budget);
        match (&self.types[id].shape, value) {
            (Shape::Int, _) => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            (Shape::Long, _) => value.is_i64(),
            (Shape::Float | Shape::Double, Value::String(text)) => {
                matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity")
            }
            (Shape::Array(item), Value::Array(items)) => items.iter().all(|value| admits(*item, value)),
            (Shape::Map(item), Value::Object(entries)) => entries.values().all(|value| admits(*item, value)),
            (Shape::Union(branches), _) => branches.iter().any(|branch| admits(*branch, value)),
            (Shape::Record { names, fields }, Value::Object(entries)) => {
                names.list.iter().zip(fields).all(|(name, field)| {
                    let given = entries.get(name).or(field.default.as_ref());
                    given.is_some_and(|value| admits(field.type_id, value))
                })
            }
            _ => self.types[id].looks_like(value),
        }
    }
}
