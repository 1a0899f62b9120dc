//! Pure. Values that need no quotes in a scenario file, and numbers with a unit.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, de::Error};
use std::borrow::Cow;

/// A string, a number or a boolean, as text.
pub(crate) struct Scalar(pub String);

impl Scalar {
    /// Returns the text of a value, with commas between the items of a list.
    pub fn text_of(value: &toml::Value) -> Result<String, String> {
        match value {
            toml::Value::String(text) => Ok(text.clone()),
            toml::Value::Integer(_) | toml::Value::Float(_) | toml::Value::Boolean(_) => Ok(value.to_string()),
            toml::Value::Array(items) => Ok(items.iter().map(Self::text_of).collect::<Result<Vec<_>, _>>()?.join(",")),
            toml::Value::Datetime(_) | toml::Value::Table(_) => Err(format!("{value} is not a string or a number")),
        }
    }
}

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::text_of(&toml::Value::deserialize(deserializer)?).map(Self).map_err(D::Error::custom)
    }
}

impl JsonSchema for Scalar {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Scalar".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["string", "integer", "array"] })
    }
}

/// Parses a number that is followed by one of `units`, each with its size in the smallest unit.
pub(crate) fn parse_with_unit(text: &str, units: &[(&str, i64)]) -> Option<i64> {
    let (number, size) = units.iter().find_map(|(unit, size)| Some((text.strip_suffix(unit)?, *size)))?;
    let amount = number.trim().parse::<f64>().ok()? * size as f64;
    amount.is_finite().then(|| amount.round() as i64)
}
