//! JSON Schema.

use super::*;

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn schema(text: impl Display) -> Schema {
    parse(Format::Json, text, &[])
}

fn closed(properties: Value, required: &[&str]) -> Value {
    json!({"type": "object", "properties": properties, "required": required, "additionalProperties": false})
}

/// Definitions that each wrap a reference to the one before.
fn chain(length: usize, first: Value, wrap: impl Fn(Value) -> Value) -> Schema {
    let link = |index: usize| format!("#/definitions/{index}");
    let mut definitions: Value = (1..=length).map(|it| (it.to_string(), wrap(json!({"$ref": link(it - 1)})))).collect();
    definitions["0"] = first;
    schema(json!({"$ref": link(length), "definitions": definitions}))
}

#[test]
fn only_normalization_sorts_keys() {
    let schema = schema(r#"{ "type": "null", "title": "T" }"#);
    assert_eq!(schema.canonical(), r#"{"type":"null","title":"T"}"#);
    assert_eq!(schema.normalized(), r#"{"title":"T","type":"null"}"#);
}

#[test]
fn parse_rejects_invalid_schemas_and_fetches_nothing() {
    for (text, error) in [
        (json!({"properties": {"a": {"type": "int"}}}), "at `properties.a.type`"),
        (json!({"minLength": -1}), "a count"),
        (json!({"pattern": "("}), "unclosed group"),
        (json!({"$ref": "file:///schema.json"}), "never fetched"),
        (json!({"$ref": "http://example.com/schema.json"}), "never fetched"),
        (json!({"$ref": "#/definitions/a"}), "points to nothing"),
        (json!({"anyOf": [{"$ref": "#"}]}), "back to itself"),
        (nest(120, json!({}), |inner| json!({"items": inner})), "too deeply"),
    ] {
        assert_error(Schema::parse(Format::Json, &text.to_string(), &[]), error);
    }
}

#[test]
fn compatibility_needs_reader_to_accept_all_values() {
    let text = json!({"type": "string"});
    let tree = |leaf| closed(json!({"child": {"$ref": "#"}, "leaf": {"type": leaf}}), &[]);
    let sealed = |inner| json!({"$schema": DRAFT_2020, "allOf": [inner], "unevaluatedProperties": false});
    for (reader, writer, expected) in [
        (tree("number"), tree("integer"), "ok"),
        (tree("integer"), tree("number"), "TYPE_NARROWED"),
        (closed(json!({"a": text}), &[]), closed(json!({}), &[]), "ok"),
        (closed(json!({"a": text}), &["a"]), closed(json!({}), &[]), "REQUIRED_ATTRIBUTE_ADDED"),
        (closed(json!({"a": {"default": 1}}), &["a"]), closed(json!({}), &[]), "ok"),
        (closed(json!({}), &[]), closed(json!({"a": text}), &[]), "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        (json!({"properties": {"a": text}}), json!({"type": "object"}), "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        (json!({"patternProperties": {"^a": text}}), closed(json!({"ab": {"type": "null"}}), &[]), "TYPE_CHANGED"),
        (json!({"oneOf": [{"type": "null"}, text]}), text.clone(), "ok"),
        (text.clone(), json!({"type": ["null", "string"]}), "TYPE_CHANGED"),
        (json!({"enum": [1.0, 2]}), json!({"const": 1}), "ok"),
        (json!({"type": "string", "enum": ["a"]}), json!({"type": "string", "enum": ["b"]}), "ENUM_ARRAY_NARROWED"),
        (json!({"multipleOf": 0.01}), json!({"multipleOf": 0.07}), "ok"),
        (json!({"maximum": u64::MAX - 1}), json!({"maximum": u64::MAX}), "MAXIMUM_DECREASED"),
        (json!({"items": [text]}), json!({"items": {"type": "null"}}), "TYPE_CHANGED"),
        (json!({"not": {"type": "number"}}), json!({"not": {"type": "integer"}}), "NOT_TYPE_EXTENDED"),
        (json!({"if": text, "then": {"maxLength": 2}}), json!({"if": text, "then": {"maxLength": 1}}), "ok"),
        (json!({"if": text, "then": false}), json!({}), "undecided"),
        (sealed(json!({})), sealed(json!({"properties": {"a": text}})), "undecided"),
    ] {
        assert_eq!(verdict(&schema(&reader), &schema(&writer)), expected, "{reader} reads {writer}");
    }
}

#[test]
fn compatibility_forgets_what_rests_on_failed_assumption() {
    let [a, b] = ["a", "b"].map(|name| json!({"$ref": format!("#/definitions/{name}")}));
    let [reader, writer] = [("integer", json!({"anyOf": [a, {}]})), ("number", a.clone())].map(|(leaf, first)| {
        let definitions =
            json!({"a": closed(json!({"b": b, "leaf": {"type": leaf}}), &[]), "b": closed(json!({"a": a}), &[])});
        schema(json!({"definitions": definitions, "type": "array", "items": [first, b]}))
    });
    assert_eq!(verdict(&reader, &writer), "TYPE_NARROWED");
}

#[test]
fn compatibility_sees_change_in_reference() {
    let root = json!({"$id": "http://example.com/order.json", "items": {"$ref": "item.json#/definitions/a"}});
    let [reader, writer] = ["string", "null"].map(|name| {
        parse(Format::Json, &root, &[reference("item.json", json!({"definitions": {"a": {"type": name}}}))])
    });
    assert_eq!(verdict(&reader, &writer), "TYPE_CHANGED");
}

#[test]
fn record_errors_name_the_field() {
    let item = closed(json!({"price": {"type": "number", "multipleOf": 0.01}}), &["price"]);
    let schema = schema(closed(json!({"items": {"items": {"oneOf": [{"type": "null"}, item]}}}), &[]));
    assert_round_trip(&schema, &json!({"items": [{"price": 19.99}]}));
    assert_error(schema.encode(7, &json!({"items": [null, {"price": 0.001}]})), "`items[1].price`");
    assert_error(schema.decode(&framed(br#"{"items": [{}]}"#)), "`items[0].price`: missing");
}

#[test]
fn unsupported_pattern_prevents_only_writing() {
    let schema = schema(json!({"pattern": "^(?!a)"}));
    assert_error(schema.encode(7, &json!("b")), "look-around");
    assert_eq!(schema.decode(&framed(b"1")).unwrap(), json!(1));
}

#[test]
fn example_satisfies_restrictions() {
    for (text, expected) in [
        (json!({"pattern": "^[A-Z]{2}-\\d+$", "minLength": 6}), json!("AA-111")),
        (json!({"type": "integer", "exclusiveMinimum": 10, "multipleOf": 5}), json!(15)),
        (json!({"items": {"enum": [4, 5]}, "minItems": 2, "uniqueItems": true}), json!([4, 5])),
        (
            json!({"allOf": [{"required": ["a"]}, {"properties": {"a": {"format": "date"}}}]}),
            json!({"a": "2024-01-01"}),
        ),
        (json!({"oneOf": [{"type": "null"}, {"type": "string"}]}), json!("example")),
        (closed(json!({"next": {"$ref": "#"}}), &[]), json!({"next": {}})),
    ] {
        assert_eq!(schema(text).example().unwrap(), expected);
    }
    assert_error(schema(false).example(), "`examples`");
}

#[test]
fn short_input_cannot_cause_unbounded_work() {
    let doubling = |name| chain(30, json!({"type": name}), |link| json!({"allOf": [link, link]}));
    assert_error(doubling("null").encode(7, &json!(null)), "too large");
    assert_eq!(verdict(&doubling("number"), &doubling("integer")), "ok");
    let long = |name| chain(400, json!({"type": name}), |link| closed(json!({"a": link}), &[]));
    assert_error(long("number").incompatibilities(&long("integer")), "too deeply");
    assert_error(schema(json!({"pattern": "((a{999}){999}){999}"})).encode(7, &json!("")), "too large");
    assert_error(schema(json!({"pattern": r"(?i)\p{Any}".repeat(500)})).encode(7, &json!("")), "too large");
    for (name, keyword) in [("string", "minLength"), ("array", "minItems"), ("object", "minProperties")] {
        assert_error(schema(json!({"type": name, keyword: u64::MAX})).example(), "too large");
    }
    let deep = schema(nest(49, json!({}), |inner| json!({"additionalProperties": inner})));
    assert_round_trip(&deep, &nest(49, json!(1), |inner| json!({"a": inner})));
    let recursive = schema(json!({"items": {"$ref": "#"}}));
    assert_error(recursive.encode(7, &nest(90, json!(1), |inner| json!([inner]))), "too deeply");
}
