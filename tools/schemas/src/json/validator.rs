//! Pure. Validation with `boon`, which has no limits of its own. It gets a flat document that is made from the graph, so
//! it resolves none of the user's URLs, and it runs only after the budget has paid for all that it can do with a value.

use boon::{Compiler, Draft, ErrorKind, InstanceToken, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError};
use collections::SortedMap;
use serde_json::{Map, Value, json};

use super::parser::{Argument, keyword};
use super::pattern::Pattern;
use super::{NOTHING, Node, NodeId, numbers};
use crate::budget::Budget;
use crate::error::{Failure, Result};

const URL: &str = "schema:///graph";

pub(super) struct Validator {
    schemas: Schemas,
    /// By node.
    indexes: Vec<SchemaIndex>,
    /// By their text in the schema.
    pub patterns: SortedMap<String, Pattern>,
}

impl Validator {
    pub fn new(nodes: &[Node]) -> Result<Validator> {
        let budget = Budget::new();
        let mut patterns = SortedMap::new();
        let mut definitions = Map::new();
        for (id, node) in nodes.iter().enumerate() {
            // `boon` compiles each link as a schema of its own.
            budget.spend(32 * node.children().count())?;
            for text in node.entries("patternProperties").map(|(text, _)| text).chain(node.get("pattern").as_str()) {
                patterns.insert(text.to_owned(), Pattern::new(text, &budget)?);
            }
            definitions.insert(id.to_string(), if id == NOTHING { false.into() } else { definition(node, &patterns) });
        }
        let mut compiler = Compiler::new();
        let mut schemas = Schemas::new();
        // The default loader reads files.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(Draft::V2020_12);
        compiler.add_resource(URL, Value::from_iter([("$defs", definitions)])).map_err(Failure::new)?;
        // Children come first, because the compiler searches its queue for each schema that it adds to it.
        let compile = |id| compiler.compile(&format!("{URL}#/$defs/{id}"), &mut schemas).map_err(Failure::new);
        let mut indexes = (0..nodes.len()).rev().map(compile).collect::<Result<Vec<_>>>()?;
        indexes.reverse();
        Ok(Validator { schemas, indexes, patterns })
    }

    pub fn validate(&self, nodes: &[Node], id: NodeId, value: &Value, budget: &Budget) -> Result<()> {
        self.measure(nodes, id, value, budget)?;
        let Err(error) = self.schemas.validate(value, self.indexes[id]) else { return Ok(()) };
        let Some(cause) = cause(&error) else { return Ok(()) };
        let failure = match &cause.kind {
            ErrorKind::Required { want } => Failure::new("missing, and the schema requires it").in_field(want[0]),
            ErrorKind::FalseSchema => Failure::new("the schema does not allow it"),
            other => Failure::new(other),
        };
        Err(cause.instance_location.tokens.iter().rfold(failure, |failure, token| match token {
            InstanceToken::Prop(name) => failure.in_field(name),
            InstanceToken::Item(index) => failure.in_item(*index),
        }))
    }

    /// Visits each pair of a schema and a value that the validation can visit.
    fn measure(&self, nodes: &[Node], id: NodeId, value: &Value, budget: &Budget) -> Result<()> {
        let _level = budget.descend()?;
        let node = &nodes[id];
        // A visit can leave an error with its path.
        budget.spend(2 + budget.depth() / 4 + node.bytes / 128)?;
        if value.is_object() && !node.allows("object") || value.is_array() && !node.allows("array") {
            return Ok(());
        }
        // The link to a subschema is a level of its own on the stack, unless it is the node's `$ref`.
        let visit = |id, value: &Value| budget.descend().and_then(|_link| self.measure(nodes, id, value, budget));
        if let (Some(target), 1) = (node.child("$ref"), node.in_place().len()) {
            self.measure(nodes, target, value, budget)?;
        } else {
            node.in_place().into_iter().try_for_each(|child| visit(child, value))?;
        }
        match value {
            Value::String(text) => {
                budget.spend_on_bytes(text.len())?;
                node.get("pattern").as_str().map_or(Ok(()), |it| self.patterns[it].spend_on_match(text, budget))?;
            }
            Value::Array(items) => {
                if node.get("uniqueItems") == true {
                    budget.spend_on_value(value)?;
                }
                for (index, item) in items.iter().enumerate() {
                    for &child in
                        [node.item(index)].iter().chain(node.list("contains")).chain(node.list("unevaluatedItems"))
                    {
                        visit(child, item)?;
                    }
                }
            }
            Value::Object(entries) => {
                for (name, item) in entries {
                    budget.spend(1)?;
                    budget.spend_on_bytes(name.len())?;
                    let own = node.entry("properties", name).or(node.child("additionalProperties"));
                    own.or(node.child("unevaluatedProperties")).map_or(Ok(()), |child| visit(child, item))?;
                    node.child("propertyNames").map_or(Ok(()), |child| visit(child, &name.as_str().into()))?;
                    for (pattern, child) in node.entries("patternProperties") {
                        self.patterns[pattern].spend_on_match(name, budget)?;
                        visit(child, item)?;
                    }
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
        Ok(())
    }
}

fn definition(node: &Node, patterns: &SortedMap<String, Pattern>) -> Value {
    let address = |id: NodeId| format!("#/$defs/{id}");
    let link = |id: &NodeId| json!({ "$ref": address(*id) });
    let mut definition: Value = node.assertions.iter().map(|(keyword, value)| (*keyword, value.clone())).collect();
    if let Some(pattern) = node.get("pattern").as_str() {
        definition["pattern"] = patterns[pattern].text.as_str().into();
    }
    for (&name, ids) in &node.lists {
        definition[name] = match keyword(name, Draft::V2020_12) {
            Some((_, Argument::Schemas)) => ids.iter().map(link).collect(),
            _ if name == "$ref" => address(ids[0]).into(),
            _ => link(&ids[0]),
        };
    }
    for (&keyword, children) in &node.maps {
        for (name, id) in children {
            definition[keyword][if keyword == "patternProperties" { &patterns[name].text } else { name }] = link(id);
        }
    }
    definition
}

/// The most specific cause of an error. There is none if the error comes only from rounding in `multipleOf`.
fn cause<'e, 's, 'v>(error: &'e ValidationError<'s, 'v>) -> Option<&'e ValidationError<'s, 'v>> {
    let causes = match &error.kind {
        ErrorKind::MultipleOf { got, want } if numbers::is_multiple(got, want) => return None,
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => error.causes.iter().map(cause).collect::<Option<Vec<_>>>()?,
        ErrorKind::Schema { .. } | ErrorKind::Group | ErrorKind::AllOf | ErrorKind::Reference { .. } => {
            error.causes.iter().filter_map(cause).collect()
        }
        _ => return Some(error),
    };
    if error.causes.is_empty() {
        return Some(error);
    }
    // The location breaks ties, because unevaluated properties come in hash order.
    causes.into_iter().min_by_key(|cause| {
        let location = &cause.instance_location;
        (std::cmp::Reverse(location.tokens.len()), matches!(cause.kind, ErrorKind::Type { .. }), location.to_string())
    })
}
