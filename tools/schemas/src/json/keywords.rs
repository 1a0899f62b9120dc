//! Pure. Compares the keywords of a reader and a writer for values of one type.

use collections::SortedSet;

use super::compatibility::Comparison;
use super::{NOTHING, Node, NodeId, numbers, strings};
use crate::comparison::Reasons;
use crate::error::{Result, listed};

/// The type, the keyword, and the reasons if the reader adds the bound and if it tightens it.
const BOUNDS: &[(&str, &str, &str, &str)] = &[
    ("string", "minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    ("string", "maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    ("string", "pattern", "PATTERN_ADDED", "PATTERN_CHANGED"),
    ("number", "minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    ("number", "maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    ("number", "exclusiveMinimum", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
    ("number", "exclusiveMaximum", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    ("number", "multipleOf", "MULTIPLE_OF_ADDED", "MULTIPLE_OF_CHANGED"),
    ("object", "minProperties", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
    ("object", "maxProperties", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
    ("array", "minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    ("array", "maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    ("array", "minContains", "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"),
    ("array", "maxContains", "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"),
    ("array", "uniqueItems", "UNIQUE_ITEMS_ADDED", "UNIQUE_ITEMS_ADDED"),
];
/// The keywords of [`BOUNDS`] that a higher value tightens.
const LOWER_BOUNDS: [&str; 6] =
    ["minLength", "minimum", "exclusiveMinimum", "minProperties", "minItems", "minContains"];

fn bounds(type_name: &str, reader: &Node, writer: &Node) -> Reasons {
    let mut reasons = Reasons::default();
    for &(_, keyword, added, tightened) in BOUNDS.iter().filter(|bound| bound.0 == type_name && reader.has(bound.1)) {
        let read = reader.get(keyword);
        let written = writer.get(keyword);
        let holds = match read.as_number().zip(written.as_number()) {
            Some((read, written)) if keyword == "multipleOf" => numbers::is_multiple(written, read),
            Some((read, written)) if LOWER_BOUNDS.contains(&keyword) => numbers::compare(read, written).is_le(),
            Some((read, written)) => numbers::compare(read, written).is_ge(),
            None => read == written || read == false,
        };
        if !holds && written.is_null() {
            reasons.include(Reasons::differ(added, read, "no such restriction").at(keyword));
        } else if !holds {
            reasons.include(Reasons::differ(tightened, read, written).at(keyword));
        }
    }
    reasons
}

type Rule<C> = fn(&C, &Node, &Node) -> Result<Reasons>;

impl Comparison<'_> {
    pub fn keywords(&self, type_name: &str, reader: &Node, writer: &Node) -> Result<Reasons> {
        let mut reasons = bounds(type_name, reader, writer);
        let rules: &[Rule<Self>] = match type_name {
            "object" => &[Self::required, Self::properties, Self::other_properties, Self::dependencies],
            "array" => &[Self::items, Self::contains],
            _ => &[],
        };
        for rule in rules {
            reasons.include(rule(self, reader, writer)?);
        }
        if type_name == "number" && writer.allows_fractions() && !reader.allows_fractions() {
            reasons.include(Reasons::differ("TYPE_NARROWED", "integer", "number"));
        }
        Ok(reasons)
    }

    fn required(&self, reader: &Node, writer: &Node) -> Result<Reasons> {
        let mut reasons = Reasons::default();
        let present: SortedSet<_> = strings(writer.get("required")).collect();
        for name in strings(reader.get("required")).filter(|name| !present.contains(name)) {
            self.budget.spend(1)?;
            let property = reader.entry("properties", name).map(|id| &self.reader[id]);
            if self.swapped || !property.is_some_and(|property| property.annotations.contains_key("default")) {
                let description = "only the reader requires this property, and it has no default";
                reasons.include(Reasons::one("REQUIRED_ATTRIBUTE_ADDED", description).at(name).at("required"));
            }
        }
        Ok(reasons)
    }

    /// The properties that one of the schemas names.
    fn properties(&self, reader: &Node, writer: &Node) -> Result<Reasons> {
        let mut reasons = Reasons::default();
        let names: SortedSet<_> =
            reader.entries("properties").chain(writer.entries("properties")).map(|it| it.0).collect();
        for name in names {
            let written = self.matcher.schemas(writer, name, self.budget)?;
            for read in self.matcher.schemas(reader, name, self.budget)? {
                let mut found = self.implied(read, &written)?;
                if read == NOTHING {
                    let description = "the reader does not allow this property";
                    found = found.summarized("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", description);
                } else if writer.entry("properties", name).is_none() && self.is_open(written[0])? {
                    let description =
                        "the writer allows any value here, because it lacks `\"additionalProperties\": false`";
                    found = found.summarized("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", description);
                }
                reasons.include(found.at(name).at("properties"));
            }
        }
        Ok(reasons)
    }

    /// A value satisfies all of `written`, so one of them that the reader accepts is enough.
    fn implied(&self, read: NodeId, written: &[NodeId]) -> Result<Reasons> {
        for &other in &written[1..] {
            if self.schemas(read, other)?.is_compatible() {
                return Ok(Reasons::default());
            }
        }
        self.schemas(read, written[0])
    }

    /// The properties that neither schema names. Two different patterns may match one name.
    fn other_properties(&self, reader: &Node, writer: &Node) -> Result<Reasons> {
        const PATTERNS: &str = "patternProperties";
        let [read_rest, written_rest] = [reader, writer].map(|node| node.child_or_anything("additionalProperties"));
        let mut reasons = self.schemas(read_rest, written_rest)?;
        if read_rest == NOTHING {
            reasons = reasons.summarized("ADDITIONAL_PROPERTIES_REMOVED", "only the writer allows other properties");
        }
        reasons = reasons.at("additionalProperties");
        for (pattern, written) in writer.entries(PATTERNS) {
            let read = reader.entry(PATTERNS, pattern).unwrap_or(read_rest);
            reasons.include(self.schemas(read, written)?.at(pattern).at(PATTERNS));
        }
        for (pattern, read) in reader.entries(PATTERNS).filter(|it| writer.entry(PATTERNS, it.0).is_none()) {
            reasons.include(self.schemas(read, written_rest)?.at(pattern).at(PATTERNS));
            for (_, written) in writer.entries(PATTERNS) {
                if !self.schemas(read, written)?.is_compatible() {
                    reasons.include(Reasons::undecided(PATTERNS));
                }
            }
        }
        if let Some(read) = reader.child("propertyNames") {
            reasons.include(self.schemas(read, writer.child_or_anything("propertyNames"))?.at("propertyNames"));
        }
        Ok(reasons)
    }

    fn dependencies(&self, reader: &Node, writer: &Node) -> Result<Reasons> {
        let mut reasons = Reasons::default();
        for (name, needed) in reader.get("dependentRequired").as_object().into_iter().flatten() {
            let present: SortedSet<_> = strings(&writer.get("dependentRequired")[name]).collect();
            let missing: Vec<_> = strings(needed).filter(|needed| !present.contains(needed)).collect();
            if !missing.is_empty() {
                let kind = if present.is_empty() { "DEPENDENCY_ARRAY_ADDED" } else { "DEPENDENCY_ARRAY_EXTENDED" };
                reasons.include(Reasons::one(kind, format!("only the reader requires {}", listed(missing))).at(name));
            }
        }
        for (name, read) in reader.entries("dependentSchemas") {
            reasons.include(match writer.entry("dependentSchemas", name) {
                Some(written) => self.schemas(read, written)?.at(name),
                None => Reasons::one("DEPENDENCY_SCHEMA_ADDED", "only the reader has this dependency").at(name),
            });
        }
        Ok(reasons.at("dependencies"))
    }

    fn items(&self, reader: &Node, writer: &Node) -> Result<Reasons> {
        let prefix = reader.list("prefixItems").len().max(writer.list("prefixItems").len());
        let mut reasons = self.schemas(reader.item(prefix), writer.item(prefix))?;
        for index in 0..prefix {
            reasons.include(self.schemas(reader.item(index), writer.item(index))?.at(index));
        }
        Ok(reasons.at("items"))
    }

    fn contains(&self, reader: &Node, writer: &Node) -> Result<Reasons> {
        let Some(read) = reader.child("contains") else { return Ok(Reasons::default()) };
        match writer.child("contains").filter(|_| writer.get("minContains") != 0 || reader.has("minContains")) {
            None => Ok(Reasons::one("CONTAINS_ADDED", "only the reader requires such an item").at("contains")),
            // A wider schema counts more items.
            Some(written) if reader.has("maxContains") && !self.same(read, written)? => {
                Ok(Reasons::undecided("contains"))
            }
            Some(written) => Ok(self.schemas(read, written)?.at("contains")),
        }
    }
}
