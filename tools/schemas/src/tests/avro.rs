//! Avro.

use super::*;

fn avro(text: impl Display) -> Schema {
    parse(Format::Avro, text, &[])
}

fn record(name: &str, fields: &[(&str, Value)]) -> Value {
    let fields: Vec<_> = fields.iter().map(|(name, declared)| json!({"name": name, "type": declared})).collect();
    json!({"type": "record", "name": name, "fields": fields})
}

fn with(mut schema: Value, pointer: &str, key: &str, value: Value) -> Value {
    schema.pointer_mut(pointer).unwrap()[key] = value;
    schema
}

fn decimal(precision: u32, scale: u32) -> Value {
    json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
}

fn list(item: &str) -> Value {
    record("List", &[("next", json!(["null", "List"])), ("item", json!(item))])
}

#[test]
fn canonical_text_is_that_of_java() {
    let schema = avro(
        r#"{"z": 1, "a": 2, "fields": [{"type": {"type": "int"}, "name": "n"}], "name": "x.R", "type": "record"}"#,
    );
    let start = r#"{"type":"record","name":"R","namespace":"x","fields":[{"name":"n","type":"int"}]"#;
    assert_eq!(schema.canonical(), format!(r#"{start},"z":1,"a":2}}"#));
    assert_eq!(schema.normalized(), format!(r#"{start},"a":2,"z":1}}"#));
    assert_eq!(schema.name(), Some("x.R"));
}

#[test]
fn parse_rejects_invalid_schemas() {
    for (schema, error) in [
        (record("R", &[("a", json!("integer"))]), "at `a`: unknown type `integer`"),
        (record("R", &[("a", json!("int")), ("a", json!("int"))]), "declared twice"),
        (record("R", &[("a", record("R", &[]))]), "defined twice"),
        (record("a.", &[]), "is empty"),
        (json!(["int", "int"]), "twice"),
        (json!({"type": "enum", "name": "E", "symbols": ["A"], "default": "B"}), "`default`"),
        (nest(120, json!("int"), |items| json!({"type": "array", "items": items})), "too deeply"),
    ] {
        assert_error(Schema::parse(Format::Avro, &schema.to_string(), &[]), error);
    }
}

#[test]
fn references_resolve_in_any_order() {
    let references = [reference("x.A", record("x.A", &[("b", json!("B"))])), reference("x.B", record("x.B", &[]))];
    assert_eq!(parse(Format::Avro, json!(["x.A"]), &references).example().unwrap(), json!({"b": {}}));
    assert_error(Schema::parse(Format::Avro, r#""x.A""#, &references[..1]), "unknown type `x.B`");
}

#[test]
fn compatibility_follows_schema_resolution() {
    let one = |name| record("R", &[(name, json!("int"))]);
    let symbols = |symbols: &[&str]| json!({"type": "enum", "name": "E", "symbols": symbols});
    let fixed = |size| json!({"type": "fixed", "name": "F", "size": size});
    let time = |name| json!({"type": "long", "logicalType": name});
    let two = |name| record(name, &[("a", json!("int")), ("b", json!("int"))]);
    for (reader, writer, expected) in [
        (with(two("R"), "/fields/1", "aliases", json!(["a"])), one("a"), "NAME_MISMATCH"),
        (
            json!([one("a"), with(two("S"), "", "aliases", json!(["R"]))]),
            one("a"),
            "READER_FIELD_MISSING_DEFAULT_VALUE",
        ),
        (list("long"), list("int"), "ok"),
        (list("int"), list("long"), "TYPE_MISMATCH"),
        (json!("double"), json!(["int", "float"]), "ok"),
        (json!(["null", "int"]), json!(["int", "string"]), "MISSING_UNION_BRANCH"),
        (one("b"), one("a"), "READER_FIELD_MISSING_DEFAULT_VALUE"),
        (with(one("b"), "/fields/0", "default", json!(1)), one("a"), "ok"),
        (with(one("b"), "/fields/0", "default", json!(null)), one("a"), "READER_FIELD_MISSING_DEFAULT_VALUE"),
        (with(one("b"), "/fields/0", "aliases", json!(["a"])), one("a"), "ok"),
        (record("x.R", &[]), one("a"), "ok"),
        (with(record("S", &[]), "", "aliases", json!(["R"])), one("a"), "ok"),
        (with(record("x.S", &[]), "", "aliases", json!(["R"])), one("a"), "NAME_MISMATCH"),
        (symbols(&["A"]), symbols(&["A", "B"]), "MISSING_ENUM_SYMBOLS"),
        (with(symbols(&["A"]), "", "default", json!("A")), symbols(&["A", "B"]), "ok"),
        (fixed(1), fixed(2), "FIXED_SIZE_MISMATCH"),
        (decimal(9, 2), decimal(5, 2), "ok"),
        (decimal(9, 3), decimal(9, 2), "TYPE_MISMATCH"),
        (time("timestamp-millis"), json!("int"), "ok"),
        (time("timestamp-millis"), time("timestamp-micros"), "TYPE_MISMATCH"),
    ] {
        assert_eq!(verdict(&avro(&reader), &avro(&writer)), expected, "{reader} reads {writer}");
    }
}

#[test]
fn encoding_matches_specification() {
    let longs = json!({"type": "array", "items": "long"});
    for (schema, value, bytes) in [
        (
            record("R", &[("a", json!("long")), ("b", json!("string"))]),
            json!({"a": 27, "b": "foo"}),
            &b"\x36\x06foo"[..],
        ),
        (longs.clone(), json!([3, 27]), b"\x04\x06\x36\0"),
        (json!(["null", "string"]), json!("a"), b"\x02\x02a"),
        (json!(["int", "long"]), json!({"long": -1}), b"\x02\x01"),
        (json!([decimal(4, 2)]), json!("-0.05"), b"\0\x02\xfb"),
        (json!("float"), json!(0.1), b"\xcd\xcc\xcc\x3d"),
        (json!("bytes"), json!("\u{ff}"), b"\xff"),
    ] {
        assert_eq!(avro(&schema).encode(7, &value).unwrap(), framed(bytes));
        assert_round_trip(&avro(schema), &value);
    }
    assert_eq!(avro(longs).decode(&framed(b"\x03\x04\x06\x36\0")).unwrap(), json!([3, 27]));
    assert_round_trip(&avro(json!(["int", {"type": "map", "values": "int"}])), &json!({"map": {"int": 1}}));
}

#[test]
fn record_errors_name_the_field() {
    let item = record("Item", &[("price", decimal(4, 2))]);
    let schema = avro(record("Order", &[("items", json!({"type": "array", "items": ["null", item]}))]));
    assert_error(schema.encode(7, &json!({"items": [null, {"price": 1.005}]})), "`items[1].price`: expected a decimal");
    assert_error(schema.encode(7, &json!({"items": [{}]})), "`items[0].price`: missing");
    assert_error(schema.encode(7, &json!({"item": []})), "`item`: unknown field: the schema has items");
    assert_error(schema.decode(&framed(b"\x02\x02\x08")), "`items[0].price`: the record ends early");
    assert_error(schema.decode(&framed(b"\0\0")), "the value ends after 1");
}

#[test]
fn short_input_cannot_cause_unbounded_work() {
    let mut count = framed(&[]);
    crate::wire::put_long(1 << 60, &mut count);
    assert_error(avro(json!({"type": "array", "items": "null"})).decode(&count), "too large");
    assert_error(avro(list("null")).decode(&framed(&[2; 10_000])), "too deeply");
    assert_eq!(avro(list("int")).example().unwrap(), json!({"next": null, "item": 1}));

    let endless = avro(with(record("R", &[("r", json!("R"))]), "/fields/0", "default", json!({})));
    assert_error(endless.encode(7, &json!({})), "too deeply");
    assert_error(endless.example(), "contains itself");

    let double =
        |inner: Value, level| record(&format!("R{level}"), &[("a", inner.clone()), ("b", inner["name"].clone())]);
    let doubling = avro((0..30).fold(record("R", &[]), double));
    assert_eq!(verdict(&doubling, &doubling), "ok");
    assert_error(doubling.decode(&framed(&[])), "too large");
    assert_error(doubling.example(), "too large");
}

#[test]
fn inlining_defines_nested_type_of_reference_at_its_first_use() {
    let inner = record("Inner", &[]);
    let outer = record("Outer", &[("inner", inner.clone())]);
    let references = [reference("Outer", &outer)];
    let root = |first: Value, second: Value| record("Root", &[("a", first), ("b", second)]);
    for (written, expected) in [
        (root(json!("Outer"), json!("Inner")), root(outer, json!("Inner"))),
        (root(json!("Inner"), json!("Outer")), root(inner, record("Outer", &[("inner", json!("Inner"))]))),
    ] {
        let inlined = Schema::parse_inlined_avro(&written.to_string(), &references).unwrap();
        assert_eq!(inlined.canonical(), avro(expected).canonical());
    }
}

#[test]
fn validation_refuses_names_and_defaults_that_parser_accepts() {
    assert_error(avro(record("a-b", &[])).validate(), "not a valid name");
    assert_error(avro(record("R", &[("größe", json!("int"))])).validate(), "not a valid name");

    for (declared, default, is_valid) in [
        (json!("string"), json!(null), false),
        (json!("int"), json!("0"), false),
        (json!("double"), json!("0.5"), true),
        (json!(["string", "null"]), json!(null), true),
        (json!(["null", "long"]), json!("null"), false),
        (json!({"type": "array", "items": "int"}), json!([1.5]), false),
        (json!({"type": "fixed", "name": "F", "size": 4}), json!(""), true),
        (record("S", &[("b", json!("int"))]), json!({}), false),
        (json!("R"), json!({}), false),
    ] {
        let schema = with(record("R", &[("a", declared)]), "/fields/0", "default", default);
        assert_eq!(avro(&schema).validate().is_ok(), is_valid, "{schema}");
    }
}

#[test]
fn parser_skips_comments_outside_strings() {
    let schema = avro(r#"/* " é */ {"type": "int", "see": "\"http://a"} // end"#);
    assert_eq!(schema.canonical(), r#"{"type":"int","see":"\"http://a"}"#);
    assert_error(Schema::parse(Format::Avro, "/*\n*/ \"int\" /*", &[]), "line 2");
}
