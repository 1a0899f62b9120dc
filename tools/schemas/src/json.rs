//! Pure. JSON Schema. The parser turns the documents of any draft into one graph with the keywords of 2020-12, on which
//! the compatibility check and the examples work. `boon` validates records against that graph.

mod compatibility;
mod example;
mod keywords;
mod numbers;
mod parser;
mod pattern;
mod validator;

use std::sync::OnceLock;

use collections::SortedMap;
use serde_json::Value;

pub(crate) use self::parser::parse;
use self::validator::Validator;
use crate::budget::Budget;
use crate::error::Result;
use crate::parse_json;

/// An index into [`JsonSchema::nodes`].
type NodeId = usize;
/// The schema `true`.
const ANYTHING: NodeId = 0;
/// The schema `false`.
const NOTHING: NodeId = 1;

/// Each type, and the keywords that restrict only its values. An `integer` is a `number`.
const TYPES: [(&str, &[&str]); 6] = [
    ("string", &["minLength", "maxLength", "pattern"]),
    ("number", &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    (
        "object",
        &[
            "properties",
            "patternProperties",
            "additionalProperties",
            "propertyNames",
            "required",
            "dependentRequired",
            "dependentSchemas",
            "minProperties",
            "maxProperties",
        ],
    ),
    (
        "array",
        &["items", "prefixItems", "contains", "minContains", "maxContains", "minItems", "maxItems", "uniqueItems"],
    ),
    ("boolean", &[]),
    ("null", &[]),
];

/// The keywords whose schemas apply to the value itself, not to a part of it.
const IN_PLACE: &[&str] = &["$ref", "allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependentSchemas"];

pub(crate) struct JsonSchema {
    nodes: Vec<Node>,
    root: NodeId,
    /// Compiled at the first record, because a registry does not need it.
    validator: OnceLock<Result<Box<Validator>>>,
}

/// A schema or subschema.
#[derive(Default)]
struct Node {
    /// The keywords that restrict a value without a subschema. Equal values in them have equal texts.
    assertions: SortedMap<&'static str, Value>,
    annotations: SortedMap<&'static str, Value>,
    /// The keywords with one subschema or a list of them.
    lists: SortedMap<&'static str, Vec<NodeId>>,
    /// The keywords with subschemas by name.
    maps: SortedMap<&'static str, SortedMap<String, NodeId>>,
    /// What it costs to look at the node: about the bytes of its assertions and names.
    bytes: usize,
}

impl Node {
    fn has(&self, keyword: &str) -> bool {
        self.assertions.contains_key(keyword) || self.lists.contains_key(keyword) || self.maps.contains_key(keyword)
    }

    /// `null` if the keyword is absent.
    fn get(&self, keyword: &str) -> &Value {
        self.assertions.get(keyword).unwrap_or(&Value::Null)
    }

    fn list(&self, keyword: &str) -> &[NodeId] {
        self.lists.get(keyword).map_or(&[], Vec::as_slice)
    }

    fn child(&self, keyword: &str) -> Option<NodeId> {
        self.list(keyword).first().copied()
    }

    fn child_or_anything(&self, keyword: &str) -> NodeId {
        self.child(keyword).unwrap_or(ANYTHING)
    }

    fn entries(&self, keyword: &'static str) -> impl Iterator<Item = (&str, NodeId)> {
        self.maps.get(keyword).into_iter().flatten().map(|(name, id)| (name.as_str(), *id))
    }

    fn entry(&self, keyword: &str, name: &str) -> Option<NodeId> {
        self.maps.get(keyword)?.get(name).copied()
    }

    fn item(&self, index: usize) -> NodeId {
        self.list("prefixItems").get(index).copied().unwrap_or(self.child_or_anything("items"))
    }

    /// Every subschema with its keyword, and its name if it has one.
    fn children(&self) -> impl Iterator<Item = (&'static str, &str, NodeId)> {
        let listed = self.lists.iter().flat_map(|(&keyword, ids)| ids.iter().map(move |&id| (keyword, "", id)));
        listed.chain(
            self.maps.keys().flat_map(|&keyword| self.entries(keyword).map(move |(name, id)| (keyword, name, id))),
        )
    }

    fn in_place(&self) -> Vec<NodeId> {
        let listed = self.lists.iter().filter(|(keyword, _)| IN_PLACE.contains(keyword)).flat_map(|(_, ids)| ids);
        listed.copied().chain(self.entries("dependentSchemas").map(|(_, id)| id)).collect()
    }

    /// Whether `type` allows some values of one of [`TYPES`].
    fn allows(&self, name: &str) -> bool {
        !self.has("type") || strings(self.get("type")).any(|it| it == name || (it, name) == ("integer", "number"))
    }

    fn allows_fractions(&self) -> bool {
        !self.has("type") || strings(self.get("type")).any(|name| name == "number")
    }

    /// The values of `const` or `enum`.
    fn choices(&self, keyword: &str) -> &[Value] {
        match self.assertions.get(keyword) {
            Some(Value::Array(values)) if keyword == "enum" => values,
            other => other.map_or(&[], std::slice::from_ref),
        }
    }
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

impl JsonSchema {
    pub fn name(&self) -> Option<&str> {
        self.nodes[self.root].annotations.get("title")?.as_str()
    }

    fn validator(&self) -> Result<&Validator> {
        self.validator.get_or_init(|| Validator::new(&self.nodes).map(Box::new)).as_deref().map_err(Clone::clone)
    }

    pub fn encode(&self, value: &Value, output: &mut Vec<u8>) -> Result<()> {
        self.validator()?.validate(&self.nodes, self.root, value, &Budget::new())?;
        output.extend(value.to_string().into_bytes());
        Ok(())
    }

    pub fn decode(&self, payload: &[u8]) -> Result<Value> {
        let budget = Budget::new();
        budget.spend_on_bytes(payload.len())?;
        // Each value but the first follows one of these, so this pays for the values before they are allocated.
        budget.spend(payload.iter().filter(|byte| matches!(byte, b',' | b'[' | b':')).count())?;
        let value = parse_json(payload)?;
        // JSON can be read without its schema, so an unsupported pattern does not hide every record of a topic.
        if let Ok(validator) = self.validator() {
            validator.validate(&self.nodes, self.root, &value, &Budget::new())?;
        }
        Ok(value)
    }
}
