//! Pure. Reads JSON Schema documents into one graph: resolves `$ref` among them, and translates older drafts to 2020-12.

use std::sync::OnceLock;

use boon::Draft;
use collections::{SortedMap, SortedSet};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use url::Url;

use super::{ANYTHING, JsonSchema, NOTHING, Node, NodeId, TYPES, pattern};
use crate::budget::Budget;
use crate::error::{Failure, Result, fail};
use crate::{References, Texts, check_name_length, parse_json};

/// `boon` can take quadratic time to compile them.
const SUBSCHEMAS_MAX: usize = 10_000;

/// What a keyword takes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Argument {
    Schema,
    Schemas,
    NamedSchemas,
    Assertion,
    Annotation,
}

/// The keywords by the draft that introduced them. Any other is ignored, as the specification demands.
const KEYWORDS: &[(Draft, Argument, &[&str])] = &[
    (Draft::V4, Argument::Schema, &["not", "items", "additionalProperties"]),
    (Draft::V6, Argument::Schema, &["contains", "propertyNames"]),
    (Draft::V7, Argument::Schema, &["if", "then", "else"]),
    (Draft::V2019_09, Argument::Schema, &["unevaluatedProperties", "unevaluatedItems"]),
    (Draft::V4, Argument::Schemas, &["allOf", "anyOf", "oneOf"]),
    (Draft::V2020_12, Argument::Schemas, &["prefixItems"]),
    (Draft::V4, Argument::NamedSchemas, &["properties", "patternProperties"]),
    (Draft::V2019_09, Argument::NamedSchemas, &["dependentSchemas"]),
    (Draft::V4, Argument::Assertion, &["type", "enum", "required", "pattern", "uniqueItems", "multipleOf"]),
    (Draft::V4, Argument::Assertion, &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"]),
    (Draft::V4, Argument::Assertion, &["minLength", "maxLength", "minItems", "maxItems"]),
    (Draft::V4, Argument::Assertion, &["minProperties", "maxProperties"]),
    (Draft::V6, Argument::Assertion, &["const"]),
    (Draft::V2019_09, Argument::Assertion, &["dependentRequired", "minContains", "maxContains"]),
    (Draft::V4, Argument::Annotation, &["title", "default", "examples", "format"]),
];

pub(super) fn keyword(key: &str, draft: Draft) -> Option<(&'static str, Argument)> {
    let mut known = KEYWORDS.iter().filter(|(since, ..)| *since <= draft);
    known.find_map(|(_, argument, names)| names.iter().find(|name| **name == key).map(|name| (*name, *argument)))
}

pub(crate) fn parse(text: &str, references: &References) -> Result<(JsonSchema, Texts)> {
    let mut document = parse_json(text.as_bytes())?;
    let mut documents = Vec::new();
    for (&name, text) in references {
        documents.push((name, parse_json(text.as_bytes()).map_err(|failure| failure.in_reference(name))?));
    }
    let budget = &Budget::new();
    let mut parser = Parser::default();
    let base = Url::parse("schema:///").expect("this is a URL");
    parser.nodes.resize_with(2, Node::default);
    // Draft 7 is Confluent's default.
    let (root, scope) = parser.document("", &document, &Scope { base, draft: Draft::V7, budget })?;
    for (name, document) in &documents {
        parser.document(name, document, &scope).map_err(|failure| failure.in_reference(name))?;
    }
    let nodes = parser.finish(budget)?;
    let canonical = document.to_string();
    document.sort_all_objects();
    let texts = Texts { canonical, normalized: document.to_string(), serialized: None };
    Ok((JsonSchema { nodes, root, validator: OnceLock::new() }, texts))
}

/// What a subschema inherits.
#[derive(Clone)]
struct Scope<'a> {
    base: Url,
    draft: Draft,
    budget: &'a Budget,
}

impl Scope<'_> {
    /// The absolute URL, and its fragment.
    fn resolve(&self, reference: &str) -> Result<(Url, String)> {
        check_name_length(reference)?;
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        // Nothing is relative to a URN, but a schema with such an id may still have references with plain names.
        let joined = || self.base.join(address).or_else(|_| Url::parse(&format!("schema:///{address}")));
        let url = if address.is_empty() { self.base.clone() } else { joined().map_err(Failure::new)? };
        check_name_length(url.as_str())?;
        Ok((url, percent_decode_str(fragment).decode_utf8_lossy().into_owned()))
    }
}

#[derive(Default)]
struct Parser<'a> {
    nodes: Vec<Node>,
    /// The nodes by the address of their JSON. It is never iterated.
    parsed: SortedMap<*const Value, (NodeId, Scope<'a>)>,
    /// What a `$ref` can name: by URL or name of a reference, and anchor.
    targets: SortedMap<(String, String), &'a Value>,
    dynamic_anchors: SortedSet<&'a str>,
    /// The references that are not resolved yet.
    pending: Vec<(NodeId, &'a str, Scope<'a>)>,
}

impl<'a> Parser<'a> {
    fn document(&mut self, name: &str, json: &'a Value, root: &Scope<'a>) -> Result<(NodeId, Scope<'a>)> {
        let scope = Scope { base: root.resolve(name)?.0, ..root.clone() };
        for address in [name, scope.base.as_str()] {
            self.targets.entry((address.to_owned(), String::new())).or_insert(json);
        }
        Ok((self.node(json, &scope)?, self.scope_of(json, &scope)))
    }

    fn scope_of(&self, json: &Value, otherwise: &Scope<'a>) -> Scope<'a> {
        self.parsed.get(&std::ptr::from_ref(json)).map_or(otherwise, |(_, scope)| scope).clone()
    }

    fn node(&mut self, json: &'a Value, outer: &Scope<'a>) -> Result<NodeId> {
        let _level = outer.budget.descend()?;
        let object = match json {
            Value::Bool(allowed) => return Ok(if *allowed { ANYTHING } else { NOTHING }),
            Value::Object(object) => object,
            other => return Err(Failure::expected("a schema, which is an object or a boolean", other)),
        };
        if let Some((id, _)) = self.parsed.get(&std::ptr::from_ref(json)) {
            return Ok(*id);
        }
        if self.parsed.len() >= SUBSCHEMAS_MAX {
            fail!("too large: the limit is {SUBSCHEMAS_MAX} subschemas");
        }
        let id = self.nodes.len();
        let scope = self.identify(json, outer)?;
        self.nodes.push(Node::default());
        self.parsed.insert(json, (id, scope.clone()));
        for key in object.keys() {
            self.keyword(id, json, key, &scope).map_err(|failure| failure.in_field(key))?;
        }
        if ignores_siblings(json, scope.draft) {
            self.nodes[id] = Node { annotations: std::mem::take(&mut self.nodes[id].annotations), ..Node::default() };
        }
        Ok(id)
    }

    /// Records the id and the anchors of a schema.
    fn identify(&mut self, json: &'a Value, outer: &Scope<'a>) -> Result<Scope<'a>> {
        let draft = json["$schema"].as_str().and_then(Draft::from_url).unwrap_or(outer.draft);
        let mut scope = Scope { draft, ..outer.clone() };
        let mut anchors: Vec<_> =
            ["$anchor", "$dynamicAnchor"].iter().filter_map(|key| json[key].as_str()).map(str::to_owned).collect();
        let is_root = outer.budget.depth() == 1;
        if let Some(id) = json[if draft == Draft::V4 { "id" } else { "$id" }].as_str()
            && (is_root || !ignores_siblings(json, draft))
        {
            let anchor;
            (scope.base, anchor) = outer.resolve(id)?;
            anchors.extend([String::new(), anchor]);
        }
        for anchor in anchors {
            self.targets.entry((scope.base.to_string(), anchor)).or_insert(json);
        }
        // With only one anchor of a name, a dynamic reference is a plain one.
        if let Some(anchor) = json["$dynamicAnchor"].as_str().or((json["$recursiveAnchor"] == true).then_some(""))
            && !self.dynamic_anchors.insert(anchor)
        {
            fail!("overriding a `$dynamicAnchor` or `$recursiveAnchor` is not supported: use `$ref`");
        }
        Ok(scope)
    }

    fn keyword(&mut self, id: NodeId, json: &'a Value, key: &str, scope: &Scope<'a>) -> Result<()> {
        let value = &json[key];
        let (name, argument) = match key {
            "$ref" | "$dynamicRef" | "$recursiveRef" if key == "$ref" || scope.draft >= Draft::V2019_09 => {
                let reference = value.as_str().ok_or_else(|| Failure::expected("a URL", value))?;
                self.pending.push((id, reference, scope.clone()));
                return Ok(());
            }
            "definitions" | "$defs" => return self.named(value, scope).map(drop),
            "dependencies" => return self.dependencies(id, value, scope),
            "items" if value.is_array() => ("prefixItems", Argument::Schemas),
            "additionalItems" if json["items"].is_array() => ("items", Argument::Schema),
            "minimum" if json["exclusiveMinimum"] == true => ("exclusiveMinimum", Argument::Assertion),
            "maximum" if json["exclusiveMaximum"] == true => ("exclusiveMaximum", Argument::Assertion),
            "exclusiveMinimum" | "exclusiveMaximum" if value.is_boolean() => return Ok(()),
            _ => match keyword(key, scope.draft) {
                Some(known) => known,
                None => return Ok(()),
            },
        };
        match argument {
            Argument::Schema => {
                let child = self.node(value, scope)?;
                self.nodes[id].lists.insert(name, vec![child]);
            }
            Argument::Schemas => {
                let items = value.as_array().filter(|items| !items.is_empty() || name == "prefixItems");
                let Some(items) = items else { fail!("expected an array of at least one schema") };
                for (index, item) in items.iter().enumerate() {
                    let child = self.node(item, scope).map_err(|failure| failure.in_item(index))?;
                    self.nodes[id].lists.entry(name).or_default().push(child);
                }
            }
            Argument::NamedSchemas => {
                let children = self.named(value, scope)?;
                if name == "patternProperties" {
                    children.keys().try_for_each(|text| pattern::check_syntax(text))?;
                }
                self.nodes[id].maps.entry(name).or_default().extend(children);
            }
            Argument::Assertion => {
                scope.budget.spend_on_value(value)?;
                self.nodes[id].assertions.insert(name, assertion(name, value)?);
            }
            Argument::Annotation => {
                scope.budget.spend_on_value(value)?;
                self.nodes[id].annotations.insert(name, value.clone());
            }
        }
        Ok(())
    }

    fn named(&mut self, json: &'a Value, scope: &Scope<'a>) -> Result<SortedMap<String, NodeId>> {
        let mut children = SortedMap::new();
        for (name, child) in json.as_object().ok_or_else(|| Failure::expected("an object", json))? {
            children.insert(name.clone(), self.node(child, scope).map_err(|failure| failure.in_field(name))?);
        }
        Ok(children)
    }

    /// Draft 2019-09 split this keyword in two.
    fn dependencies(&mut self, id: NodeId, json: &'a Value, scope: &Scope<'a>) -> Result<()> {
        for (name, value) in json.as_object().ok_or_else(|| Failure::expected("an object", json))? {
            if value.is_array() {
                self.nodes[id].assertions.entry("dependentRequired").or_default()[name] = names(value)?;
            } else {
                let child = self.node(value, scope)?;
                self.nodes[id].maps.entry("dependentSchemas").or_default().insert(name.clone(), child);
            }
        }
        Ok(())
    }

    fn target(&mut self, reference: &str, scope: &Scope<'a>) -> Result<NodeId> {
        let (url, fragment) = scope.resolve(reference)?;
        let find = |address: &str, anchor: &str| self.targets.get(&(address.to_owned(), anchor.to_owned())).copied();
        let Some(document) = find(url.as_str(), "").or_else(|| find(reference.split('#').next()?, "")) else {
            fail!("the `$ref` `{reference}` is unknown, and is never fetched: add a reference with this name");
        };
        let scope = self.scope_of(document, scope);
        match document.pointer(&fragment).or_else(|| find(scope.base.as_str(), &fragment)) {
            Some(target) => self.node(target, &scope).map_err(|failure| failure.in_field(reference)),
            None => fail!("the `$ref` `{reference}` points to nothing"),
        }
    }

    fn finish(mut self, budget: &Budget) -> Result<Vec<Node>> {
        while let Some((id, reference, scope)) = self.pending.pop() {
            let target = self.target(reference, &scope)?;
            let keyword = if self.nodes[id].has("$ref") { "allOf" } else { "$ref" };
            self.nodes[id].lists.entry(keyword).or_default().push(target);
        }
        for node in &mut self.nodes {
            // Where no other schema evaluates the value, "unevaluated" means "additional".
            for (from, to) in [("unevaluatedProperties", "additionalProperties"), ("unevaluatedItems", "items")] {
                if node.has(from) && node.in_place().is_empty() && !node.has("contains") {
                    let child = node.lists.remove(from).unwrap_or_default();
                    node.lists.entry(to).or_insert(child);
                }
            }
            let names: usize = node.children().map(|(keyword, name, _)| keyword.len() + name.len()).sum();
            node.bytes = names + node.assertions.values().map(|value| value.to_string().len()).sum::<usize>();
        }
        let mut finished = vec![None; self.nodes.len()];
        (0..self.nodes.len()).try_for_each(|id| check_cycles(&self.nodes, id, &mut finished, budget))?;
        Ok(self.nodes)
    }
}

fn ignores_siblings(json: &Value, draft: Draft) -> bool {
    draft < Draft::V2019_09 && json.get("$ref").is_some()
}

/// A schema that applies itself to the same value has no meaning (2020-12 core, section 9.4.1).
fn check_cycles(nodes: &[Node], id: NodeId, finished: &mut [Option<bool>], budget: &Budget) -> Result<()> {
    let _level = budget.descend()?;
    match finished[id].replace(false) {
        None => nodes[id].in_place().into_iter().try_for_each(|child| check_cycles(nodes, child, finished, budget))?,
        Some(false) => fail!("a `$ref` leads back to itself: put it inside a property or an item"),
        Some(true) => {}
    }
    finished[id] = Some(true);
    Ok(())
}

/// Checks the value of a keyword, and returns it in one spelling.
fn assertion(keyword: &str, value: &Value) -> Result<Value> {
    let value = respelled(value);
    let (is_valid, expected) = match (keyword, &value) {
        ("type", _) => {
            let types = names(&if value.is_array() { value } else { json!([value]) })?;
            let is_type = |name: &str| name == "integer" || TYPES.iter().any(|(known, _)| *known == name);
            if types[0].is_null() || !super::strings(&types).all(is_type) {
                fail!("expected string, number, integer, object, array, boolean or null, found {types}");
            }
            return Ok(types);
        }
        ("required", _) => return names(&value),
        ("dependentRequired", Value::Object(lists)) => {
            return lists.iter().map(|(key, it)| Ok((key, names(it)?))).collect();
        }
        ("dependentRequired", _) => (false, "an object"),
        ("pattern", Value::String(text)) => return pattern::check_syntax(text).map(|()| value.clone()),
        ("pattern", _) => (false, "a string"),
        ("const", _) => return Ok(value),
        ("enum", _) => (value.is_array(), "an array"),
        ("uniqueItems", _) => (value.is_boolean(), "a boolean"),
        ("multipleOf", _) => (value.as_f64() > Some(0.0), "a positive number"),
        ("minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum", _) => (value.is_number(), "a number"),
        _ => (value.is_u64(), "a count"),
    };
    if is_valid { Ok(value) } else { Err(Failure::expected(expected, &value)) }
}

/// A list of strings, sorted and without repeats.
fn names(list: &Value) -> Result<Value> {
    let names = list.as_array().and_then(|items| items.iter().map(Value::as_str).collect::<Option<SortedSet<_>>>());
    names.map(Value::from_iter).ok_or_else(|| Failure::new("expected an array of strings"))
}

/// The same value with sorted keys, and with `1` for `1.0`.
fn respelled(value: &Value) -> Value {
    match value {
        Value::Number(number) if number.is_f64() => number.as_f64().map_or(Value::Null, super::numbers::to_json),
        Value::Array(items) => items.iter().map(respelled).collect(),
        Value::Object(entries) => {
            Value::from_iter(entries.iter().map(|(key, value)| (key, respelled(value))).collect::<SortedMap<_, _>>())
        }
        other => other.clone(),
    }
}
