//! Pure. An example value of a JSON Schema. It builds likely values, and keeps the first that the validator accepts.
//! Finding one is as hard as satisfiability, so the search can fail; the keyword `examples` then supplies the value.

use collections::SortedSet;
use serde_json::{Map, Value};

use super::pattern::PropertyMatcher;
use super::validator::Validator;
use super::{ANYTHING, JsonSchema, NOTHING, Node, NodeId, TYPES, numbers, strings};
use crate::budget::Budget;
use crate::error::{Failure, Result};
use crate::{EXAMPLE_TEXT, EXAMPLE_UUID};

const FORMATS: &[(&str, &str)] = &[
    ("date-time", "2024-01-01T00:00:00Z"),
    ("date", "2024-01-01"),
    ("time", "00:00:00Z"),
    ("duration", "PT1S"),
    ("email", "user@example.com"),
    ("ipv4", "192.0.2.1"),
    ("ipv6", "2001:db8::1"),
    ("uri", "https://example.com/"),
    ("json-pointer", "/example"),
    ("uuid", EXAMPLE_UUID),
];

impl JsonSchema {
    /// Optional parts have values in the first `levels` nested objects and arrays.
    pub fn example(&self, levels: usize, budget: &Budget) -> Result<Value> {
        let validator = self.validator()?;
        let matcher = PropertyMatcher::default();
        let checks = &Budget::new();
        let mut generator =
            Generator { nodes: &self.nodes, validator, matcher, levels, budget, checks, enclosing: Vec::new() };
        let example = generator.value(&[self.root], 0);
        generator.checks.check()?;
        example.ok_or_else(|| Failure::new("add a valid value under the keyword `examples`"))
    }
}

struct Generator<'a> {
    nodes: &'a [Node],
    validator: &'a Validator,
    matcher: PropertyMatcher,
    levels: usize,
    budget: &'a Budget,
    /// For validation, which visits a value again at each level above it.
    checks: &'a Budget,
    /// The schemas of the values that are being built. No value is put inside one with the same schemas.
    enclosing: Vec<Vec<NodeId>>,
}

impl<'a> Generator<'a> {
    /// A value that all of `ids` accept. Different variants tend to be different values.
    fn value(&mut self, ids: &[NodeId], variant: usize) -> Option<Value> {
        if self.enclosing.iter().any(|outer| outer == ids) {
            return None;
        }
        self.enclosing.push(ids.to_vec());
        let value = self.choose(ids.to_vec(), Vec::new(), Vec::new(), variant);
        self.enclosing.pop();
        value
    }

    /// Collects in `chosen` the schemas that apply with `pending`, and tries each branch of the `open` alternatives.
    fn choose(
        &mut self,
        mut pending: Vec<NodeId>,
        mut chosen: Vec<&'a Node>,
        mut open: Vec<Vec<Vec<NodeId>>>,
        variant: usize,
    ) -> Option<Value> {
        // Validation runs on top of this recursion, so they share the depth.
        let _level = self.checks.descend().ok()?;
        self.budget.spend(1).ok()?;
        while let Some(id) = pending.pop() {
            let node = &self.nodes[id];
            self.budget.spend(1 + node.bytes / 128).ok().filter(|()| id != NOTHING)?;
            chosen.push(node);
            pending.extend(node.list("$ref").iter().chain(node.list("allOf")));
            for branches in [node.list("anyOf"), node.list("oneOf")].into_iter().filter(|it| !it.is_empty()) {
                let is_null = |id: &&NodeId| strings(self.nodes[**id].get("type")).eq(["null"]);
                let (last, first): (Vec<_>, Vec<_>) = branches.iter().partition(|id| is_null(id) == self.fills());
                open.push(first.into_iter().chain(last).map(|&id| vec![id]).collect());
            }
            if node.has("if") {
                open.push(vec![[node.list("if"), node.list("then")].concat(), node.list("else").to_vec()]);
            }
        }
        let Some(branches) = open.pop() else { return self.build(&chosen, variant) };
        branches.into_iter().find_map(|branch| {
            self.checks.spend(chosen.len() + open.iter().map(Vec::len).sum::<usize>()).ok()?;
            self.choose(branch, chosen.clone(), open.clone(), variant)
        })
    }

    fn fills(&self) -> bool {
        self.enclosing.len() <= self.levels
    }

    fn accepts(&self, value: &Value) -> bool {
        let mut ids = self.enclosing.last().into_iter().flatten();
        ids.all(|&id| self.validator.validate(self.nodes, id, value, self.checks).is_ok())
    }

    fn build(&mut self, nodes: &[&Node], variant: usize) -> Option<Value> {
        self.checks.spend_on_bytes(nodes.iter().map(|node| node.bytes).sum()).ok()?;
        let mut types: Vec<_> = TYPES.iter().filter(|(name, _)| nodes.iter().all(|node| node.allows(name))).collect();
        types.sort_by_key(|(_, keywords)| !keywords.iter().any(|keyword| nodes.iter().any(|node| node.has(keyword))));
        let choices = nodes.iter().flat_map(|node| node.choices("const").iter().chain(node.choices("enum")));
        let examples = nodes.iter().filter_map(|node| node.annotations.get("examples")?.as_array()).flatten();
        let defaults = nodes.iter().filter_map(|node| node.annotations.get("default"));
        let mut value = self.given(choices, variant);
        // The last attempt prefers the schema's own examples, in case it is the search that exhausts the budget.
        if self.levels == 0 {
            value = value.or_else(|| self.given(examples.clone(), variant));
        }
        value
            .or_else(|| types.iter().find_map(|(name, _)| self.of_type(name, nodes, variant)))
            .or_else(|| self.given(examples.chain(defaults), variant))
    }

    fn given<'v>(&self, values: impl Iterator<Item = &'v Value>, variant: usize) -> Option<Value> {
        let affordable = values.take_while(|value| self.budget.spend_on_value(value).is_ok());
        affordable.filter(|value| self.accepts(value)).take(variant + 1).last().cloned()
    }

    fn of_type(&mut self, name: &str, nodes: &[&Node], variant: usize) -> Option<Value> {
        let candidates = match name {
            "string" => self.texts(nodes, variant)?.into_iter().map(Value::from).collect(),
            "number" => likely_numbers(nodes, variant),
            "boolean" => vec![(variant == 0).into(), (variant != 0).into()],
            "null" => vec![Value::Null],
            _ => {
                let attempts: &[bool] = if self.fills() { &[true, false] } else { &[false] };
                return attempts.iter().find_map(|&fill| {
                    let value = if name == "object" {
                        self.object(nodes, fill, variant)
                    } else {
                        self.array(nodes, fill, variant)
                    };
                    value.filter(|value| self.accepts(value))
                });
            }
        };
        candidates.into_iter().find(|value| self.accepts(value))
    }

    fn texts(&self, nodes: &[&Node], variant: usize) -> Option<Vec<String>> {
        let least = count(nodes, "minLength");
        self.budget.spend_on_bytes(least).ok()?;
        let formats = nodes.iter().filter_map(|node| node.annotations.get("format"));
        let formats = formats.filter_map(|format| FORMATS.iter().find(|known| variant == 0 && format == known.0));
        let mut texts: Vec<_> = formats.map(|(_, text)| (*text).to_owned()).collect();
        let mut plain = if variant == 0 { EXAMPLE_TEXT.to_owned() } else { format!("{variant}{EXAMPLE_TEXT}") };
        plain += &"x".repeat(least.saturating_sub(plain.len()));
        plain.truncate(values(nodes, "maxLength").fold(f64::MAX, f64::min) as usize);
        texts.push(plain);
        for pattern in nodes.iter().filter_map(|node| node.get("pattern").as_str()) {
            let example = |extra| self.validator.patterns[pattern].example(extra, variant, self.budget).ok();
            texts.push(example(least.saturating_sub(example(0)?.chars().count()))?);
        }
        Some(texts)
    }

    fn array(&mut self, nodes: &[&Node], fill: bool, variant: usize) -> Option<Value> {
        let contained: Vec<_> = nodes.iter().filter_map(|node| node.child("contains")).collect();
        let matches = if contained.is_empty() { 0 } else { count(nodes, "minContains").max(1) };
        let prefix = nodes.iter().map(|node| node.list("prefixItems").len()).fold(1, usize::max);
        let is_unique = nodes.iter().any(|node| node.get("uniqueItems") == true);
        let length = count(nodes, "minItems").max(matches).max(if fill { prefix } else { 0 });
        let item = |index| {
            let mut ids: Vec<_> = nodes.iter().map(|node| node.item(index)).collect();
            ids.extend(contained.iter().filter(|_| index < matches));
            self.part(ids, if is_unique { variant + index } else { variant })
        };
        (0..length).map(item).collect()
    }

    fn object(&mut self, nodes: &[&Node], fill: bool, variant: usize) -> Option<Value> {
        let mut entries = Map::new();
        let mut required: Vec<_> = nodes.iter().flat_map(|node| strings(node.get("required"))).collect();
        while let Some(name) = required.pop() {
            if !entries.contains_key(name) {
                entries.insert(name.to_owned(), self.property(nodes, name, variant)?);
                required.extend(nodes.iter().flat_map(|node| strings(&node.get("dependentRequired")[name])));
            }
        }
        let least = count(nodes, "minProperties");
        self.budget.spend(least).ok()?;
        let declared = nodes.iter().flat_map(|node| node.entries("properties")).map(|it| (it.0.to_owned(), fill));
        for (name, wanted) in declared.chain((0..least).map(|index| (format!("key{index}"), false))) {
            if (wanted || entries.len() < least) && !entries.contains_key(&name) {
                entries.extend(self.property(nodes, &name, variant).map(|value| (name, value)));
            }
        }
        entries.sort_keys();
        Some(entries.into())
    }

    fn property(&mut self, nodes: &[&Node], name: &str, variant: usize) -> Option<Value> {
        self.budget.spend_on_bytes(name.len()).ok()?;
        let ids: Result<Vec<_>> = nodes.iter().map(|node| self.matcher.schemas(node, name, self.checks)).collect();
        self.part(ids.ok()?.concat(), variant)
    }

    fn part(&mut self, ids: Vec<NodeId>, variant: usize) -> Option<Value> {
        self.checks.spend(ids.len()).ok()?;
        let ids: SortedSet<_> = ids.into_iter().filter(|&id| id != ANYTHING).collect();
        self.value(&Vec::from_iter(ids), variant)
    }
}

fn values(nodes: &[&Node], keyword: &str) -> impl Iterator<Item = f64> {
    nodes.iter().filter_map(move |node| node.get(keyword).as_f64())
}

/// The strictest of the lower bounds `keyword`.
fn count(nodes: &[&Node], keyword: &str) -> usize {
    values(nodes, keyword).fold(0.0, f64::max) as usize
}

/// A small number, and numbers near the bounds and between them.
fn likely_numbers(nodes: &[&Node], variant: usize) -> Vec<Value> {
    let low = values(nodes, "minimum").chain(values(nodes, "exclusiveMinimum")).reduce(f64::max);
    let high = values(nodes, "maximum").chain(values(nodes, "exclusiveMaximum")).reduce(f64::min);
    let step = values(nodes, "multipleOf").product::<f64>();
    let offset = variant as f64 + 1.0;
    let above = low.map(|low| ((low / step).floor() + offset) * step);
    let below = high.map(|high| ((high / step).ceil() - offset) * step);
    let middle = low.zip(high).map(|(low, high)| low + (high - low) / (offset + 1.0));
    let candidates = [Some(offset * step), above, below, middle, low, high, Some(0.0), Some(1.5)];
    candidates.into_iter().flatten().map(numbers::to_json).collect()
}
