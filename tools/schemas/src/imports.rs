//! Pure. The names by which a schema refers to others, for a caller that has yet to find their texts.

use collections::SortedSet;
use serde_json::Value;

use crate::error::Failure;
use crate::{Error, Format, avro, parse_json, protobuf, qualified};

const AVRO_PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// Returns the Avro full names that `text` uses and does not define, its Protobuf imports, or the URLs in its `$ref`s,
/// in the order of their first use. Not each needs a reference of its own: one Avro file may define several types, and
/// a URL may be an `$id` within the text. [`Schema::parse`](crate::Schema::parse) decides.
///
/// # Errors
/// The text has a syntax error.
pub fn imports(format: Format, text: &str) -> Result<Vec<String>, Error> {
    let mut found = Imports::default();
    match format {
        Format::Avro => found.visit_avro(&avro::parse_document(text).map_err(Failure::of_schema)?, ""),
        Format::Json => found.visit_json(&parse_json(text.as_bytes()).map_err(Failure::of_schema)?),
        Format::Protobuf => return protobuf::imports(text).map_err(Failure::of_schema),
    }
    Ok(found.names)
}

/// Returns the full name of the outermost type of an Avro text, whose imports may be unknown.
pub fn avro_name(text: &str) -> Option<String> {
    let document = avro::parse_document(text).ok()?;
    let name = document["name"].as_str()?;
    let (namespace, name) = name.rsplit_once('.').unwrap_or((document["namespace"].as_str().unwrap_or_default(), name));
    Some(qualified(namespace, name))
}

#[derive(Default)]
struct Imports {
    names: Vec<String>,
    /// The names that are listed, or that the text defines.
    known: SortedSet<String>,
}

impl Imports {
    fn add(&mut self, name: String) {
        if self.known.insert(name.clone()) {
            self.names.push(name);
        }
    }

    fn visit_avro(&mut self, json: &Value, namespace: &str) {
        for branch in json.as_array().into_iter().flatten() {
            self.visit_avro(branch, namespace);
        }

        match json.as_str().or(json["type"].as_str()) {
            Some("array") => self.visit_avro(&json["items"], namespace),
            Some("map") => self.visit_avro(&json["values"], namespace),
            Some("record" | "error" | "enum" | "fixed") => self.visit_avro_definition(json, namespace),
            Some(name) if !AVRO_PRIMITIVES.contains(&name) => {
                let (namespace, name) = name.rsplit_once('.').unwrap_or((namespace, name));
                self.add(qualified(namespace, name));
            }
            _ => {}
        }
    }

    fn visit_avro_definition(&mut self, json: &Value, enclosing: &str) {
        let name = json["name"].as_str().unwrap_or_default();
        let namespace = json["namespace"].as_str().unwrap_or(enclosing);
        let (namespace, name) = name.rsplit_once('.').unwrap_or((namespace, name));
        // The parser refuses such a namespace, which each name in it would copy.
        if namespace.len() > crate::NAME_BYTES_MAX {
            return;
        }

        self.known.insert(qualified(namespace, name));
        for field in json["fields"].as_array().into_iter().flatten() {
            self.visit_avro(&field["type"], namespace);
        }
    }

    fn visit_json(&mut self, json: &Value) {
        let reference = json["$ref"].as_str().unwrap_or_default();
        let (address, _) = reference.split_once('#').unwrap_or((reference, ""));
        if !address.is_empty() {
            self.add(address.to_owned());
        }

        for item in json.as_array().into_iter().flatten() {
            self.visit_json(item);
        }
        for (_, value) in json.as_object().into_iter().flatten() {
            self.visit_json(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_omit_what_schema_or_registry_defines() {
        let avro = r#"{"type": "record", "name": "shop.Order", "fields": [
            {"name": "a", "type": ["null", "Order", "Price", {"type": "map", "values": "crm.User"}]}]}"#;
        assert_eq!(imports(Format::Avro, avro).unwrap(), ["shop.Price", "crm.User"]);

        let protobuf = "import 'google/protobuf/any.proto'; import 'confluent/meta.proto'; import 'a/b.proto';";
        assert_eq!(imports(Format::Protobuf, protobuf).unwrap(), ["a/b.proto"]);

        let json = r##"{"anyOf": [{"$ref": "#/a"}, {"$ref": "b.json#/c"}, {"$ref": "b.json"}]}"##;
        assert_eq!(imports(Format::Json, json).unwrap(), ["b.json"]);
    }
}
