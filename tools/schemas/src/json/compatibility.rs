//! Pure. A reader can read a writer if it accepts every value that the writer accepts. This file takes both schemas apart
//! into conjunctions and alternatives, and `keywords` compares the parts of one type. The names of the reasons are those
//! of Confluent's package `json.diff`, and so are two exceptions: a required property may be missing if it has a default,
//! and the branches of a `oneOf` are assumed not to overlap.

use collections::SortedSet;
use serde_json::Value;

use super::pattern::PropertyMatcher;
use super::{JsonSchema, NOTHING, Node, NodeId, TYPES};
use crate::budget::Budget;
use crate::comparison::{Memo, Reasons};
use crate::error::{Result, listed};

impl JsonSchema {
    pub fn incompatibilities(&self, writer: &JsonSchema) -> Result<Reasons> {
        let budget = &Budget::new();
        let memo = &Memo::new();
        let matcher = &PropertyMatcher::default();
        let comparison =
            Comparison { reader: &self.nodes, writer: &writer.nodes, swapped: false, budget, memo, matcher };
        if comparison.same(self.root, writer.root)? {
            return Ok(Reasons::default());
        }
        comparison.schemas(self.root, writer.root)
    }
}

/// Some of the restrictions of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Facet {
    Whole,
    /// One of the allowed types.
    Types,
    /// One type with its keywords.
    Type(&'static str),
    /// A keyword that applies to values of any type.
    Keyword(&'static str),
}

type Part = (NodeId, Facet);

/// What a part consists of. `true` is a conjunction of nothing, and `false` has no alternatives.
enum Form {
    All(Vec<Part>),
    Any(Vec<Part>),
    Atom,
}

fn form(nodes: &[Node], (id, facet): Part) -> Form {
    let node = &nodes[id];
    let wholes = |keyword| node.list(keyword).iter().map(|&child| (child, Facet::Whole));
    match facet {
        Facet::Whole if id == NOTHING => Form::Any(Vec::new()),
        Facet::Whole => {
            let is_typed = node.has("type") || TYPES.iter().flat_map(|it| it.1).any(|keyword| node.has(keyword));
            let keywords =
                ["const", "enum", "anyOf", "oneOf", "not", "if", "unevaluatedProperties", "unevaluatedItems"];
            let keywords = keywords.into_iter().filter(|keyword| node.has(keyword)).map(Facet::Keyword);
            let own = is_typed.then_some(Facet::Types).into_iter().chain(keywords).map(|facet| (id, facet));
            Form::All(own.chain(wholes("$ref")).chain(wholes("allOf")).collect())
        }
        Facet::Types => {
            Form::Any(TYPES.iter().filter(|it| node.allows(it.0)).map(|it| (id, Facet::Type(it.0))).collect())
        }
        Facet::Keyword(keyword @ ("anyOf" | "oneOf")) => Form::Any(wholes(keyword).collect()),
        Facet::Type(_) | Facet::Keyword(_) => Form::Atom,
    }
}

#[derive(Clone, Copy)]
pub(super) struct Comparison<'a> {
    pub reader: &'a [Node],
    writer: &'a [Node],
    /// Whether the schemas have changed places, as they do under `not`.
    pub swapped: bool,
    pub budget: &'a Budget,
    memo: &'a Memo<(bool, Part, Part)>,
    pub matcher: &'a PropertyMatcher,
}

impl Comparison<'_> {
    pub fn schemas(&self, reader: NodeId, writer: NodeId) -> Result<Reasons> {
        self.parts((reader, Facet::Whole), (writer, Facet::Whole))
    }

    /// Whether the writer's schema restricts nothing.
    pub fn is_open(&self, writer: NodeId) -> Result<bool> {
        Ok(matches!(self.unwrapped(self.writer, (writer, Facet::Whole))?.1, Form::All(parts) if parts.is_empty()))
    }

    /// Skips conjunctions and alternatives of one part, such as a `$ref`.
    fn unwrapped(&self, nodes: &[Node], mut part: Part) -> Result<(Part, Form)> {
        loop {
            let form = form(nodes, part);
            let (Form::All(parts) | Form::Any(parts)) = &form else { return Ok((part, form)) };
            self.budget.spend(1 + parts.len() / 8)?;
            let [only] = parts[..] else { return Ok((part, form)) };
            part = only;
        }
    }

    fn parts(&self, reader: Part, writer: Part) -> Result<Reasons> {
        let (reader, read) = self.unwrapped(self.reader, reader)?;
        let (writer, written) = self.unwrapped(self.writer, writer)?;
        self.memo.compare((self.swapped, reader, writer), self.budget, || match (&read, &written) {
            (Form::All(parts), _) => self.every(parts.iter().map(|&part| (part, writer)).collect()),
            _ if (reader.1, writer.1) == (Facet::Keyword("oneOf"), Facet::Keyword("anyOf")) => {
                Ok(Reasons::differ("COMBINED_TYPE_CHANGED", "`oneOf`", "`anyOf`"))
            }
            (_, Form::Any(branches)) => self.every(branches.iter().map(|&branch| (reader, branch)).collect()),
            (Form::Atom, Form::Atom) => self.atoms(reader, writer),
            _ => {
                let mut pairs = Vec::new();
                if let Form::Any(branches) = &read {
                    pairs.extend(branches.iter().map(|&branch| (branch, writer)));
                }
                if let Form::All(parts) = &written {
                    pairs.extend(parts.iter().map(|&part| (reader, part)));
                }
                Ok(self.some(pairs)?.unwrap_or_else(|| self.unmatched(reader, writer)))
            }
        })
    }

    fn every(&self, pairs: Vec<(Part, Part)>) -> Result<Reasons> {
        let mut reasons = Reasons::default();
        for (reader, writer) in pairs {
            reasons.include(self.parts(reader, writer)?);
        }
        Ok(reasons)
    }

    /// Succeeds if one pair does. Otherwise it has the reasons of a pair whose parts are of one kind, if there is one.
    fn some(&self, pairs: Vec<(Part, Part)>) -> Result<Option<Reasons>> {
        let mut unwrapped = Vec::new();
        for (reader, writer) in pairs {
            unwrapped.push((self.unwrapped(self.reader, reader)?.0, self.unwrapped(self.writer, writer)?.0));
        }
        // An unchanged branch keeps its size and about its place. Trying it first saves comparing all pairs.
        unwrapped.sort_by_key(|(reader, writer)| {
            (self.reader[reader.0].bytes.abs_diff(self.writer[writer.0].bytes), reader.0.abs_diff(writer.0))
        });
        let mut closest = None;
        for (reader, writer) in unwrapped {
            let reasons = self.parts(reader, writer)?;
            if reasons.is_compatible() {
                return Ok(Some(reasons));
            }
            if closest.is_none() && (reader.1 == writer.1 || writer.1 == Facet::Whole) {
                closest = Some(reasons);
            }
        }
        Ok(closest)
    }

    /// The writer has no restriction of the kind of `reader`.
    fn unmatched(&self, reader: Part, writer: Part) -> Reasons {
        let kind = match reader.1 {
            Facet::Keyword(keyword @ ("if" | "unevaluatedProperties" | "unevaluatedItems")) => {
                return Reasons::undecided(keyword);
            }
            Facet::Types | Facet::Keyword("anyOf" | "oneOf") => "SUM_TYPE_NARROWED",
            _ => "TYPE_CHANGED",
        };
        Reasons::differ(kind, describe(self.reader, reader), describe(self.writer, writer))
    }

    fn atoms(&self, reader: Part, writer: Part) -> Result<Reasons> {
        let read = &self.reader[reader.0];
        let written = &self.writer[writer.0];
        self.budget.spend((read.bytes + written.bytes) / 16)?;
        let children = |keyword| (read.child_or_anything(keyword), written.child_or_anything(keyword));
        match (reader.1, writer.1) {
            (Facet::Keyword(allowed @ ("const" | "enum")), Facet::Keyword(used @ ("const" | "enum"))) => {
                let known: SortedSet<_> = read.choices(allowed).iter().map(Value::to_string).collect();
                let missing = listed(written.choices(used).iter().filter(|value| !known.contains(&value.to_string())));
                if missing.is_empty() {
                    return Ok(Reasons::default());
                }
                Ok(Reasons::one("ENUM_ARRAY_NARROWED", format!("the reader does not allow {missing}")).at(allowed))
            }
            (one, other) if one != other => Ok(self.unmatched(reader, writer)),
            (Facet::Type(name), _) => self.keywords(name, read, written),
            (Facet::Keyword("not"), _) => {
                let swapped = Comparison { reader: self.writer, writer: self.reader, swapped: !self.swapped, ..*self };
                let reasons = swapped.schemas(children("not").1, children("not").0)?;
                Ok(reasons.summarized("NOT_TYPE_EXTENDED", "the reader excludes more than the writer").at("not"))
            }
            (Facet::Keyword("if"), _) if self.same(children("if").0, children("if").1)? => {
                let mut reasons = Reasons::default();
                for keyword in ["then", "else"] {
                    reasons.include(self.schemas(children(keyword).0, children(keyword).1)?.at(keyword));
                }
                Ok(reasons)
            }
            _ if self.same(reader.0, writer.0)? => Ok(Reasons::default()),
            _ => Ok(self.unmatched(reader, writer)),
        }
    }

    /// Whether two schemas, with all that they refer to, differ only in annotations.
    pub fn same(&self, reader: NodeId, writer: NodeId) -> Result<bool> {
        let mut pending = vec![(reader, writer)];
        let mut seen = SortedSet::new();
        while let Some((reader, writer)) = pending.pop() {
            let read = &self.reader[reader];
            let written = &self.writer[writer];
            self.budget.spend(1 + read.bytes / 16)?;
            let same_names = read.children().map(|it| (it.0, it.1)).eq(written.children().map(|it| (it.0, it.1)));
            if (reader == NOTHING) != (writer == NOTHING) || read.assertions != written.assertions || !same_names {
                return Ok(false);
            }
            let pairs = read.children().zip(written.children()).map(|(read, written)| (read.2, written.2));
            pending.extend(pairs.filter(|&pair| seen.insert(pair)));
        }
        Ok(true)
    }
}

fn describe(nodes: &[Node], (id, facet): Part) -> String {
    match facet {
        Facet::Type("number") if !nodes[id].allows_fractions() => "integer".to_owned(),
        Facet::Type(name) => name.to_owned(),
        Facet::Keyword(keyword) => format!("`{keyword}`"),
        _ if id == NOTHING => "`false`".to_owned(),
        _ if nodes[id].has("type") => super::strings(nodes[id].get("type")).collect::<Vec<_>>().join(" or "),
        _ => "no `type`".to_owned(),
    }
}
