//! Pure. Parses an Avro schema, and rewrites it on the way as Java's `Schema.toString` prints it.

use collections::{SortedMap, SortedSet};
use serde_json::{Map, Value, json};

use super::{AvroSchema, Decimal, Field, Logical, Names, Shape, Type, TypeId, parse_document, split_name};
use crate::budget::Budget;
use crate::error::{Failure, Result, fail};
use crate::{References, Texts, check_name_length, qualified};

pub(crate) fn parse(text: &str, references: &References) -> Result<(AvroSchema, Texts)> {
    let document = parse_document(text)?;
    let documents = parse_documents(references)?;
    let (_, normalized) = Parser::new(&Budget::new(), Form::Normalized, &documents).run(&document)?;
    let (schema, canonical) = Parser::new(&Budget::new(), Form::Canonical, &documents).run(&document)?;
    Ok((schema, Texts { canonical, normalized, serialized: None }))
}

/// Returns a text that needs no references.
pub(crate) fn inline(text: &str, references: &References) -> Result<String> {
    let document = parse_document(text)?;
    let documents = parse_documents(references)?;
    let (_, inlined) = Parser::new(&Budget::new(), Form::Inlined, &documents).run(&document)?;
    Ok(inlined)
}

fn parse_documents<'a>(references: &References<'a>) -> Result<SortedMap<&'a str, Value>> {
    let mut documents = SortedMap::new();
    for (&name, text) in references {
        documents.insert(name, parse_document(text).map_err(|failure| failure.in_reference(name))?);
    }
    Ok(documents)
}

/// Which text to print.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Canonical,
    /// Aliases and attributes are sorted, as by Confluent's `AvroSchemaUtils.toNormalizedString`.
    Normalized,
    /// Each type of a reference is defined at its first use.
    Inlined,
}

struct Parser<'a> {
    budget: &'a Budget,
    form: Form,
    references: &'a SortedMap<&'a str, Value>,
    types: Vec<Type>,
    ids: SortedMap<String, TypeId>,
    /// The text of each named type, which another document may repeat.
    definitions: SortedMap<TypeId, &'a Value>,
    /// The named types of the current document.
    local: SortedSet<TypeId>,
    /// References come in any order, so they may use a name before its definition.
    in_reference: bool,
}

impl<'a> Parser<'a> {
    fn new(budget: &'a Budget, form: Form, references: &'a SortedMap<&'a str, Value>) -> Self {
        Self {
            budget,
            form,
            references,
            types: Vec::new(),
            ids: SortedMap::new(),
            definitions: SortedMap::new(),
            local: SortedSet::new(),
            in_reference: true,
        }
    }

    fn run(mut self, document: &'a Value) -> Result<(AvroSchema, String)> {
        for (name, reference) in self.references {
            self.parse(reference, "").map_err(|failure| failure.in_reference(name))?;
            self.local.clear();
        }
        if let Some((name, _)) = self.ids.iter().find(|(_, id)| !self.definitions.contains_key(*id)) {
            fail!("a reference uses the unknown type `{name}`: add a reference to it");
        }
        self.in_reference = false;
        let (root, printed) = self.parse(document, "")?;
        Ok((AvroSchema { types: self.types, root }, printed.to_string()))
    }

    fn parse(&mut self, json: &'a Value, namespace: &str) -> Result<(TypeId, Value)> {
        let _level = self.budget.descend()?;
        let name = match json {
            Value::String(name) => name,
            Value::Array(branches) => return self.union(branches, namespace),
            Value::Object(_) => string(json, "type")?,
            other => return Err(Failure::expected("a type's name, an object or a union", other)),
        };
        let mut printed = json!({ "type": name });
        let shape = match name {
            "record" | "error" | "enum" | "fixed" if json.is_object() => return self.definition(json, namespace),
            "array" | "map" if json.is_object() => {
                let key = if name == "array" { "items" } else { "values" };
                let id;
                (id, printed[key]) = self.parse(&json[key], namespace).map_err(|failure| failure.in_field(key))?;
                if name == "array" { Shape::Array(id) } else { Shape::Map(id) }
            }
            _ => match primitive(name) {
                Some(shape) => shape,
                None => return self.mention(name, namespace),
            },
        };
        self.copy_attributes(json, TYPE_KEYS, &mut printed);
        if printed.as_object().is_some_and(|object| object.len() == 1) {
            printed = name.into();
        }
        let logical = logical(json, &shape);
        Ok((self.push(Type { name: name.to_owned(), shape, logical, ..Type::default() }), printed))
    }

    fn push(&mut self, new: Type) -> TypeId {
        self.types.push(new);
        self.types.len() - 1
    }

    fn id_of(&mut self, name: &str) -> TypeId {
        self.ids.get(name).copied().unwrap_or_else(|| {
            self.ids.insert(name.to_owned(), self.types.len());
            self.push(Type { name: name.to_owned(), ..Type::default() })
        })
    }

    fn full_name(&self, name: &str, namespace: &str) -> Result<String> {
        let (namespace, name) = name.rsplit_once('.').unwrap_or((namespace, name));
        let full = qualified(namespace, name);
        check_name_length(&full)?;
        self.budget.spend_on_bytes(full.len())?;
        Ok(full)
    }

    fn mention(&mut self, name: &str, namespace: &str) -> Result<(TypeId, Value)> {
        let mut full = self.full_name(name, namespace)?;
        let known = |name: &str| self.ids.contains_key(name) || self.in_reference && self.references.contains_key(name);
        let shadowed = known(&qualified(namespace, split_name(name).1));
        if !known(&full) && known(name) {
            full = name.to_owned();
        } else if !known(&full) && !self.in_reference {
            fail!("unknown type `{name}`: define it before its first use, or add a reference to it");
        }
        let id = self.id_of(&full);
        if self.form == Form::Inlined
            && !self.in_reference
            && !self.local.contains(&id)
            && let Some(json) = self.definitions.remove(&id)
        {
            return self.named_definition(full, json, namespace);
        }
        let printed = if shadowed { relative(&full, namespace) } else { full };
        Ok((id, printed.into()))
    }

    fn union(&mut self, branches: &'a [Value], namespace: &str) -> Result<(TypeId, Value)> {
        let mut ids = Vec::new();
        let mut printed = Vec::new();
        let mut names = SortedSet::new();
        for branch in branches {
            if branch.is_array() {
                fail!("a union cannot contain a union: list all branches in one");
            }
            let (id, branch) = self.parse(branch, namespace)?;
            if !names.insert(self.types[id].name.clone()) {
                fail!("the union has `{}` twice", self.types[id].name);
            }
            ids.push(id);
            printed.push(branch);
        }
        Ok((self.push(Type { name: "union".to_owned(), shape: Shape::Union(ids), ..Type::default() }), printed.into()))
    }

    fn definition(&mut self, json: &'a Value, enclosing: &str) -> Result<(TypeId, Value)> {
        let name = self.full_name(string(json, "name")?, json["namespace"].as_str().unwrap_or(enclosing))?;
        // A type that is nested in a reference is defined at its first use too, which may have come before.
        if self.form == Form::Inlined && !self.in_reference && self.ids.contains_key(&name) {
            return self.mention(&relative(&name, enclosing), enclosing);
        }
        self.named_definition(name, json, enclosing)
    }

    fn named_definition(&mut self, name: String, json: &'a Value, enclosing: &str) -> Result<(TypeId, Value)> {
        let (namespace, short) = split_name(&name);
        if short.is_empty() {
            fail!("the `name` of a type is empty");
        }
        let id = self.id_of(&name);
        let earlier = self.definitions.insert(id, json);
        if primitive(&name).is_some() || !self.local.insert(id) {
            fail!("the type `{name}` is defined twice: write only its name the second time");
        }
        let mut printed = json!({ "type": json["type"], "name": short });
        if namespace != enclosing {
            printed["namespace"] = namespace.into();
        }
        copy_string(json, "doc", &mut printed);
        let shape = match string(json, "type")? {
            "enum" => enumeration(json, &mut printed)?,
            "fixed" => {
                printed["size"] = json["size"].clone();
                let size = json["size"].as_u64().filter(|&size| i32::try_from(size).is_ok());
                Shape::Fixed(size.ok_or_else(|| Failure::expected("a `size` in bytes", &json["size"]))? as usize)
            }
            _ => self.record(json, namespace, &mut printed)?,
        };
        self.copy_attributes(json, TYPE_KEYS, &mut printed);
        let aliases = strings(&json["aliases"])?.into_iter().map(|alias| self.full_name(alias, namespace));
        let aliases = self.distinct(aliases.collect::<Result<_>>()?);
        if !aliases.is_empty() {
            printed["aliases"] = aliases.iter().map(|alias| relative(alias, namespace)).collect();
        }
        let logical = logical(json, &shape);
        // The root is stored rewritten, so only the text of a reference is sure to stay equal to another.
        if earlier.is_some_and(|earlier| !self.in_reference || !same_definition(earlier, json)) {
            fail!("a reference defines the type `{name}` too: write only its name");
        }
        self.types[id] = Type { name, aliases: aliases.into_iter().collect(), shape, logical };
        Ok((id, printed))
    }

    fn record(&mut self, json: &'a Value, namespace: &str, printed: &mut Value) -> Result<Shape> {
        let Some(declared) = json["fields"].as_array() else { fail!("a record needs an array `fields`") };
        let mut names = Names::default();
        let mut fields = Vec::new();
        let mut texts = Vec::new();
        for field in declared {
            let name = string(field, "name")?;
            names.push(name)?;
            let (field, text) = self.field(field, namespace).map_err(|failure| failure.in_field(name))?;
            fields.push(field);
            texts.push(text);
        }
        printed["fields"] = texts.into();
        Ok(Shape::Record { names, fields })
    }

    fn field(&mut self, json: &'a Value, namespace: &str) -> Result<(Field, Value)> {
        let Some(declared) = json.get("type") else { fail!("the field needs a `type`") };
        let mut printed = json!({ "name": json["name"] });
        let type_id;
        (type_id, printed["type"]) = self.parse(declared, namespace)?;
        copy_string(json, "doc", &mut printed);
        let mut default = json.get("default").cloned();
        if let Some(default) = &default {
            printed["default"] = self.attribute(default);
        }
        // Java's parser takes such a number in quotes too.
        if matches!(self.types[type_id].shape, Shape::Float | Shape::Double)
            && let Some(Ok(number)) = json["default"].as_str().map(str::parse::<f64>)
            && number.is_finite()
        {
            default = Some(Value::from(number));
        }
        match json.get("order").map(|order| order.as_str().unwrap_or_default().to_lowercase()).as_deref() {
            None | Some("ascending") => {}
            Some(order @ ("descending" | "ignore")) => printed["order"] = order.into(),
            Some(_) => return Err(Failure::expected("the `order` ascending, descending or ignore", &json["order"])),
        }
        let aliases = self.distinct(strings(&json["aliases"])?.into_iter().map(str::to_owned).collect());
        if !aliases.is_empty() {
            printed["aliases"] = aliases.clone().into();
        }
        self.copy_attributes(json, FIELD_KEYS, &mut printed);
        Ok((Field { aliases, type_id, default }, printed))
    }

    fn distinct(&self, mut aliases: Vec<String>) -> Vec<String> {
        let mut seen = SortedSet::new();
        aliases.retain(|alias| seen.insert(alias.clone()));
        if self.form == Form::Normalized { seen.into_iter().collect() } else { aliases }
    }

    fn attribute(&self, value: &Value) -> Value {
        let mut value = value.clone();
        if self.form == Form::Normalized {
            value.sort_all_objects();
        }
        value
    }

    fn copy_attributes(&self, json: &Value, reserved: &[&str], printed: &mut Value) {
        let attributes = json.as_object().into_iter().flatten().filter(|(key, _)| !reserved.contains(&key.as_str()));
        let mut attributes: Map<_, _> = attributes.map(|(key, value)| (key.clone(), self.attribute(value))).collect();
        if self.form == Form::Normalized {
            attributes.sort_keys();
        }
        for (key, value) in attributes {
            printed[key] = value;
        }
    }
}

/// The keys that are not free attributes.
const TYPE_KEYS: &[&str] =
    &["type", "name", "namespace", "doc", "aliases", "fields", "symbols", "items", "values", "size"];
const FIELD_KEYS: &[&str] = &["name", "type", "doc", "default", "order", "aliases"];

impl Names {
    fn push(&mut self, name: &str) -> Result<()> {
        check_name_length(name)?;
        if self.positions.insert(name.to_owned(), self.list.len()).is_some() {
            fail!("the name `{name}` is declared twice");
        }
        self.list.push(name.to_owned());
        Ok(())
    }
}

/// Whether two definitions of one full name agree in all but the way in which they write that name.
fn same_definition(one: &Value, other: &Value) -> bool {
    let keys = [one, other].into_iter().filter_map(Value::as_object).flat_map(Map::keys);
    keys.filter(|key| !matches!(key.as_str(), "name" | "namespace")).all(|key| one[key] == other[key])
}

fn primitive(name: &str) -> Option<Shape> {
    Some(match name {
        "null" => Shape::Null,
        "boolean" => Shape::Boolean,
        "int" => Shape::Int,
        "long" => Shape::Long,
        "float" => Shape::Float,
        "double" => Shape::Double,
        "bytes" => Shape::Bytes,
        "string" => Shape::String,
        _ => return None,
    })
}

fn enumeration(json: &Value, printed: &mut Value) -> Result<Shape> {
    if !json["symbols"].is_array() {
        fail!("an enum needs an array `symbols`");
    }
    let mut symbols = Names::default();
    strings(&json["symbols"])?.into_iter().try_for_each(|symbol| symbols.push(symbol))?;
    let default = json["default"].as_str();
    if default.is_some_and(|default| !symbols.positions.contains_key(default)) {
        return Err(Failure::expected("one of the enum's symbols as its `default`", &json["default"]));
    }
    printed["symbols"] = json["symbols"].clone();
    copy_string(json, "default", printed);
    Ok(Shape::Enum { symbols, has_default: default.is_some() })
}

/// The specification says to ignore a logical type that is unknown or invalid.
fn logical(json: &Value, shape: &Shape) -> Option<Logical> {
    let name = json["logicalType"].as_str()?;
    let times: &[&str] = match shape {
        Shape::Bytes | Shape::Fixed(_) if name == "decimal" => return Decimal::new(json).map(Logical::Decimal),
        Shape::String if name == "uuid" => return Some(Logical::Uuid),
        Shape::Int => &["date", "time-millis"],
        Shape::Long => &["time-micros", "timestamp-millis", "timestamp-micros", "timestamp-nanos"],
        _ => &[],
    };
    // A local timestamp has the unit of the other one.
    times.iter().copied().find(|time| *time == name.trim_start_matches("local-")).map(Logical::Time)
}

/// The shortest way to write a full name within `namespace`.
fn relative(full: &str, namespace: &str) -> String {
    match split_name(full) {
        (own, short) if own == namespace && primitive(short).is_none() => short.to_owned(),
        ("", short) => format!(".{short}"),
        _ => full.to_owned(),
    }
}

fn copy_string(json: &Value, key: &str, printed: &mut Value) {
    if json[key].is_string() {
        printed[key] = json[key].clone();
    }
}

fn string<'a>(json: &'a Value, key: &str) -> Result<&'a str> {
    let Some(value) = json.get(key) else { fail!("`{key}` is missing") };
    value.as_str().ok_or_else(|| Failure::expected(format!("a string as `{key}`"), value))
}

fn strings(list: &Value) -> Result<Vec<&str>> {
    match list {
        Value::Null => Ok(Vec::new()),
        Value::Array(items) => {
            items.iter().map(|it| it.as_str().ok_or_else(|| Failure::expected("a name", it))).collect()
        }
        other => Err(Failure::expected("an array of names", other)),
    }
}
