//! Generates the schemas of `guard::schema` and the re-exports of `messages` from Kafka's message definitions in
//! `messages/`.
//!
//! `FetchRequest.json` and `FetchResponse.json` become the constants `FETCH_REQUEST` and `FETCH_RESPONSE`, and `FETCH`,
//! which pairs them. A definition that a `Schema` cannot express fails the build.

#![allow(clippy::disallowed_methods, reason = "a build script runs on the build host")]

use serde_json::Value;
use std::{env, fs, ops::RangeInclusive, path::Path};

/// The value of `schema::NEVER`, which also ends a range of versions that has no upper bound.
const NEVER: i16 = i16::MAX;

fn main() {
    println!("cargo:rerun-if-changed=messages");
    let mut apis: Vec<String> = fs::read_dir("messages")
        .expect("the directory of definitions is readable")
        .filter_map(|entry| Some(entry.ok()?.file_name().to_str()?.strip_suffix("Request.json")?.to_owned()))
        .collect();
    apis.sort();
    apis.retain(|name| has_stable_version(&definition(&format!("{name}Request"))));
    let out = env::var("OUT_DIR").expect("cargo sets this variable");
    let write = |file: &str, code: String| fs::write(Path::new(&out).join(file), code).expect("OUT_DIR is writable");
    write("schemas.rs", apis.iter().map(|name| schemas(name)).collect());
    write("messages.rs", apis.iter().map(|name| reexports(name)).collect());
}

/// Returns the definition of the message `name`.
fn definition(name: &str) -> Value {
    let text = fs::read_to_string(format!("messages/{name}.json")).unwrap_or_else(|error| panic!("{name}: {error}"));
    // Comments are blanked instead of removed, so that a syntax error has the right line number.
    let lines: Vec<&str> =
        text.lines().map(|line| if line.trim_start().starts_with("//") { "" } else { line }).collect();
    serde_json::from_str(&lines.join("\n")).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// Returns false if Kafka has removed all versions of a request or not yet released one. The `kafka-protocol` crate has
/// no types for such an API.
fn has_stable_version(request: &Value) -> bool {
    let unstable = usize::from(request["latestVersionUnstable"] == true);
    versions(&request["validVersions"]).is_some_and(|valid| valid.count() > unstable)
}

/// Returns the re-export of one API's message types and of the modules with their nested structs.
fn reexports(name: &str) -> String {
    let module = snake_case(name);
    format!(
        "pub use kafka_protocol::messages::{{{name}Request, {name}Response, {module}_request, {module}_response}};\n"
    )
}

/// Returns the schema constants of one API.
fn schemas(name: &str) -> String {
    let request = schema(&definition(&format!("{name}Request")));
    let response = schema(&definition(&format!("{name}Response")));
    let constant = snake_case(name).to_uppercase();
    format!(
        "/// The schema of {name}Request.
pub const {constant}_REQUEST: Schema = {request};
/// The schema of {name}Response.
pub const {constant}_RESPONSE: Schema = {response};
/// The schemas of {name}.
pub const {constant}: ApiSchemas = ApiSchemas::new(&{constant}_REQUEST, &{constant}_RESPONSE);
"
    )
}

/// Returns the `Schema` expression of `message`.
fn schema(message: &Value) -> String {
    let flexible_since = versions(&message["flexibleVersions"]).map_or(NEVER, |flexible| *flexible.start());
    format!("Schema {{ flexible_since: {flexible_since}, fields: {} }}", fields(message, message))
}

/// Returns the `&[Field]` expression of `parent`, which is `message` or a struct in it.
fn fields(message: &Value, parent: &Value) -> String {
    let definitions = parent["fields"].as_array().expect("a struct has fields");
    let fields: String = definitions.iter().map(|definition| field(message, definition) + ",\n").collect();
    format!("&[\n{fields}]")
}

/// Returns the `Field` expression of one field of `message`.
fn field(message: &Value, definition: &Value) -> String {
    let name = definition["name"].as_str().expect("a field has a name");
    let place = format!("{name} in {}", message["name"]);
    assert!(definition["flexibleVersions"].is_null(), "{place} has its own flexible versions");
    let present = versions(&definition["versions"]).expect("a field has versions");
    let name = snake_case(name);
    let kind = field_type(message, definition);
    let mut code = format!("Field::new({name:?}, {kind}).since({}).until({})", present.start(), present.end());

    // A `Field` stays nullable once it is. A bounded range must therefore reach the field's last valid version, or end
    // before the first.
    let valid = versions(&message["validVersions"]).expect("the message has valid versions");
    if let Some(nullable) = versions(&definition["nullableVersions"]).filter(|range| range.end() >= valid.start()) {
        assert!(nullable.end() >= present.end().min(valid.end()), "{place} stops being nullable");
        code += &format!(".nullable_since({})", nullable.start());
    }
    if let Some(tagged) = versions(&definition["taggedVersions"]) {
        assert_eq!(tagged, present, "{place} is tagged in only some of its versions");
        code += &format!(".tagged({})", definition["tag"]);
    }
    if definition["type"] == "records" {
        code += ".records()";
    }
    code
}

/// Returns the `FieldType` expression of one field of `message`.
fn field_type(message: &Value, definition: &Value) -> String {
    let written = definition["type"].as_str().expect("a field has a type");
    let (is_array, name) = written.strip_prefix("[]").map_or((false, written), |element| (true, element));
    if name.starts_with(char::is_uppercase) {
        let common = message["commonStructs"].as_array().into_iter().flatten().find(|common| common["name"] == name);
        let variant = if is_array { "Structs" } else { "Struct" };
        return format!("FieldType::{variant}({})", fields(message, common.unwrap_or(definition)));
    }
    // The guard treats record batches as opaque bytes. Every other primitive type has the variant of its name.
    let name = if name == "records" { "bytes" } else { name };
    let primitive = format!("FieldType::{}{}", name[..1].to_uppercase(), &name[1..]);
    if is_array { format!("FieldType::Array(&{primitive})") } else { primitive }
}

/// Parses a range of versions: `3`, `3-7` or `3+`. Returns `None` if it is `none` or absent.
fn versions(range: &Value) -> Option<RangeInclusive<i16>> {
    let range = range.as_str().filter(|range| *range != "none")?;
    let number = |text: &str| text.parse().unwrap_or_else(|_| panic!("'{range}' is not a range of versions"));
    if let Some(first) = range.strip_suffix('+') {
        return Some(number(first)..=NEVER);
    }
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    Some(number(first)..=number(last))
}

/// Converts `ThrottleTimeMs` to `throttle_time_ms`.
fn snake_case(name: &str) -> String {
    let mut converted = String::new();
    for character in name.chars() {
        if character.is_ascii_uppercase() && !converted.is_empty() {
            converted.push('_');
        }
        converted.push(character.to_ascii_lowercase());
    }
    converted
}
