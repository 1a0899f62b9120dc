//! Protobuf.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::bytes;
use prost_reflect::prost_types::Any;

use super::*;

fn proto3(body: impl Display) -> Schema {
    parse(Format::Protobuf, format!("syntax = 'proto3'; {body}"), &[])
}

const ORDER: &str = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "com.shop";

message Order {
  reserved 9 to 11;

  string order_id = 1 [(confluent.field_meta) = { params: { key: "a", value: "\"" }, params: { key: "b", value: "" } }];
  map<string, Item> items = 2;
  optional google.protobuf.Timestamp at = 3 [json_name = "time"];

  oneof payment {
    int64 card = 4;
    Order other = 5;
  }

  message Item {
    float price = 1;
  }
  message Note {}
}
"#;

#[test]
fn text_and_descriptor_have_one_normalized_text() {
    let schema = parse(Format::Protobuf, ORDER.replace('\n', " // {\n"), &[]);
    assert_eq!(schema.canonical(), ORDER);
    assert_eq!(parse(Format::Protobuf, schema.serialized().unwrap(), &[]).normalized(), schema.normalized());
    let [one, other] =
        ["int32 a = 1; M b = 2;", ".M b = 2; int32 a = 1;"].map(|it| proto3(format!("message M {{ {it} }}")));
    assert_ne!(one.canonical(), other.canonical());
    assert_eq!(one.normalized(), other.normalized());
}

#[test]
fn records_name_their_message_and_sort_their_maps() {
    let schema = parse(Format::Protobuf, ORDER, &[]);
    assert_eq!(schema.encode(7, &json!({"orderId": "a"})).unwrap(), framed(b"\0\x0a\x01a"));
    assert_eq!(schema.with_message("Order.Note").unwrap().encode(7, &json!({})).unwrap(), framed(&[4, 0, 2]));
    assert_eq!(schema.decode(&framed(&[4, 0, 0])).unwrap(), json!({"price": 0.0}));
    let items: Value = ('a'..='z').map(|key| (key, json!({"price": 0.1}))).collect();
    let order = json!({"order_id": "", "items": items, "card": "0"});
    assert_round_trip(&schema, &order);
    assert_eq!(schema.encode(7, &order), schema.encode(7, &order));
    assert_eq!(schema.example().unwrap()["items"], json!({"key": {"price": 1.5}}));
}

const EVENTS: &str = "message Payment { int32 paid = 1; } message Refund { int32 refunded = 1; }";

/// Asserts that a schema, its stored text and its descriptor all read and write a refund with these zigzag indexes.
fn assert_refund_has_indexes(schema: &Schema, name: &str, indexes: &[u8]) {
    let refund = json!({"refunded": 77});
    let record = framed(&[indexes, &[8, 77]].concat());
    let stored = parse(Format::Protobuf, schema.canonical(), &[]);
    let serialized = Schema::parse(Format::Protobuf, schema.serialized().unwrap(), &[]).unwrap();
    let normalized_descriptor = parse(Format::Protobuf, serialized.normalized(), &[]);
    assert_eq!(normalized_descriptor.canonical(), serialized.normalized());
    for schema in [schema, &stored, &serialized, &normalized_descriptor] {
        assert_eq!(schema.decode(&record).unwrap(), refund, "{schema:?}");
        assert_eq!(schema.with_message(name).unwrap().encode(7, &refund).unwrap(), record, "{schema:?}");
    }
}

#[test]
fn map_field_takes_no_position_at_any_level() {
    let map = "map<string, string> labels = 1;";
    let schema = proto3(format!("message M {{ {map} {EVENTS} message N {{ {map} {EVENTS} }} }}"));
    assert_refund_has_indexes(&schema, "M.Refund", &[4, 0, 2]);
    assert_refund_has_indexes(&schema, "M.N.Refund", &[6, 0, 4, 2]);
    assert_error(schema.decode(&framed(&[4, 0, 6])), "index 3");
}

#[test]
fn written_out_map_entry_takes_a_position_unless_normalized() {
    let entry = "message LabelsEntry { option map_entry = true; string key = 1; string value = 2; }";
    let schema =
        proto3(format!("message M {{ repeated LabelsEntry labels = 1; map<int32, M> b = 2; {entry} {EVENTS} }}"));
    assert_refund_has_indexes(&schema, "M.Refund", &[4, 0, 4]);
    assert_round_trip(&schema, &json!({"labels": {"a": "b"}, "b": {}}));
    assert_error(schema.decode(&framed(&[4, 0, 0])), "index 0");
    let normalized = parse(Format::Protobuf, schema.normalized(), &[]);
    assert_refund_has_indexes(&normalized, "M.Refund", &[4, 0, 2]);
    assert_eq!([verdict(&schema, &normalized), verdict(&normalized, &schema)], ["ok"; 2]);
}

/// Returns the schema of the descriptor that a compiler makes of these messages.
fn compiled(messages: &str) -> Schema {
    let file = protox::file::File::from_source("m.proto", &format!("syntax = 'proto3'; {messages}")).unwrap();
    let descriptor = BASE64_STANDARD.encode(file.file_descriptor_proto().encode_to_vec());
    Schema::parse(Format::Protobuf, &descriptor, &[]).unwrap()
}

#[test]
fn descriptor_keeps_the_positions_that_its_compiler_gave() {
    let schema = compiled(&format!("message M {{ map<string, string> labels = 1; {EVENTS} map<int32, M> b = 2; }}"));
    assert_refund_has_indexes(&schema, "M.Refund", &[4, 0, 4]);
    assert_refund_has_indexes(&parse(Format::Protobuf, schema.normalized(), &[]), "M.Refund", &[4, 0, 4]);
}

#[test]
fn descriptor_is_same_schema_as_its_text_when_no_message_follows_a_map() {
    let messages =
        format!("message M {{ {EVENTS} map<string, string> a = 2; map<int32, bool> b = 1; }} message N {{}}");
    let descriptor = compiled(&messages);
    let text = proto3(messages);
    assert_eq!(descriptor.canonical(), text.canonical());
    assert_eq!(descriptor.normalized(), text.normalized());
}

#[test]
fn record_errors_name_the_field() {
    let schema = parse(Format::Protobuf, "message M { repeated N list = 1; } message N { required int32 n = 1; }", &[]);
    assert_error(schema.encode(7, &json!({"list": [{"n": true}]})), "`list[0].n`");
    assert_error(schema.encode(7, &json!({"list": [{}]})), "`list[0].n`: missing");
    assert_error(schema.encode(7, &json!({"lost": []})), "lost");
    assert_error(schema.decode(&framed(b"\0\x0a\x01\x08")), "`list.n`: the record ends early");
    assert_error(schema.decode(&framed(&[2, 4])), "index 2");
}

#[test]
fn compatibility_follows_confluent() {
    for (reader, writer, expected) in [
        ("int64 renamed = 1; string added = 2;", "bool a = 1; M removed = 3;", "ok"),
        ("sint32 a = 1;", "int32 a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("M a = 1;", "bytes a = 1;", "FIELD_KIND_CHANGED"),
        ("N a = 1; message N {}", "M a = 1;", "FIELD_NAMED_TYPE_CHANGED"),
        ("", "message N {}", "MESSAGE_REMOVED"),
        ("map<string, int64> b = 1;", "map<string, int32> a = 1;", "ok"),
        ("map<string, float> a = 1;", "map<string, int32> a = 1;", "FIELD_SCALAR_KIND_CHANGED"),
        ("int32 a = 1;", "repeated int32 a = 1;", "FIELD_NUMERIC_LABEL_CHANGED"),
        ("", "optional int32 a = 1;", "ok"),
        ("oneof o { M a = 1; M b = 2; }", "M a = 1;", "ok"),
        ("oneof o { M a = 1; M b = 2; }", "M a = 1; M b = 2;", "MULTIPLE_FIELDS_MOVED_TO_ONEOF"),
        ("oneof o { M a = 1; M b = 2; }", "oneof o { M a = 1; } M b = 2;", "FIELD_MOVED_TO_EXISTING_ONEOF"),
        ("oneof o { M a = 1; } M b = 2;", "oneof o { M a = 1; M b = 2; }", "ONEOF_FIELD_REMOVED"),
        ("oneof renamed { M a = 1; M b = 2; }", "oneof o { M a = 1; M b = 2; }", "ok"),
        ("oneof o { M a = 1; }", "oneof o { M a = 1; M b = 2; }", "ONEOF_FIELD_REMOVED"),
    ] {
        let [read, written] = [reader, writer].map(|body| proto3(format!("message M {{ {body} }}")));
        assert_eq!(verdict(&read, &written), expected, "{reader} reads {writer}");
    }
    assert_eq!(verdict(&proto3("package a;"), &proto3("package b;")), "PACKAGE_CHANGED");
}

#[test]
fn compatibility_sees_change_in_reference() {
    let [reader, writer] = ["required", "optional"].map(|label| {
        let imported = parse(Format::Protobuf, format!("message N {{ {label} string n = 1; }}"), &[]);
        let references = [reference("n.proto", imported.serialized().unwrap())];
        parse(Format::Protobuf, "import 'n.proto'; message M { optional N n = 1; }", &references)
    });
    assert_eq!(verdict(&reader, &writer), "REQUIRED_FIELD_ADDED");
}

#[test]
fn parse_rejects_what_the_library_cannot_take() {
    let option = "import 'google/protobuf/descriptor.proto'; message M { optional M m = 1; }
                  extend google.protobuf.FileOptions { optional M m = 5000; } option (m)";
    for (text, error) in [
        ("message M {\n int32 }", "line 2:"),
        ("import 'Cargo.toml'; message M { optional N n = 1; }", "add a reference"),
        ("import 'loop';", "imports itself"),
        ("message M { extensions 1, 2 to 3 [a = 1]; }", "one statement for each range"),
        (&format!("extend /**/ {} {{}}", "a".repeat(2000)), "a name has more than"),
        (&format!("{option}{} = {{ m {{ m {{}} }} }};", ".m".repeat(39)), "too deeply"),
        ("enum E {}", "at least one value"),
        ("message M { repeated E e = 1; message E { option map_entry = true; } }", "map entry"),
        ("message M { map<int32, int32> a = 1; } message N { repeated M.AEntry a = 1; }", "entry of a map"),
        ("package google.protobuf; message FileOptions { optional int32 x = 1; } option x = 1;", "Google's"),
        (&format!("{option} = {{ {} {} }};", "m <".repeat(5000), ">".repeat(5000)), "too deeply"),
        (&format!("{option}{} = {{}};", ".m".repeat(5000)), "too deeply"),
    ] {
        assert_error(Schema::parse(Format::Protobuf, text, &[reference("loop", "import 'loop';")]), error);
    }
}

#[test]
fn long_token_does_not_overflow_stack() {
    let long = "é".repeat(100_000);
    proto3(format!("// {long}\n option java_package = '{long}';"));
}

#[test]
fn compatibility_treats_extension_as_field() {
    let extended = |kind| format!("message M {{ extensions 5; }} extend M {{ optional {kind} e = 5; }}");
    let [bytes, string, number, field] =
        [extended("bytes"), extended("string"), extended("int32"), "message M { optional int32 e = 5; }".to_owned()]
            .map(|text| parse(Format::Protobuf, text, &[]));
    assert_eq!([verdict(&bytes, &string), verdict(&field, &number)], ["ok"; 2]);
    for (reader, writer) in [(&number, &string), (&field, &string), (&string, &field)] {
        assert_eq!(verdict(reader, writer), "FIELD_SCALAR_KIND_CHANGED");
    }
}

#[test]
fn depth_of_record_is_limited_through_any() {
    let schema = proto3("import 'google/protobuf/any.proto'; message M { google.protobuf.Any any = 1; M m = 2; }");
    assert_round_trip(&schema, &nest(99, json!({}), |inner| json!({"m": inner})));
    assert_error(schema.encode(7, &nest(100, json!({}), |inner| json!({"m": inner}))), "too deeply");
    let payload = (0..1000).fold(Vec::new(), |value, _| {
        let mut message = Vec::new();
        bytes::encode(1, &Any { type_url: "type.googleapis.com/M".to_owned(), value }.encode_to_vec(), &mut message);
        message
    });
    assert_error(schema.decode(&[framed(&[0]), payload].concat()), "too deeply");
}

#[test]
fn built_in_types_and_options_need_no_import() {
    let schema = proto3(
        "package db; message Row { google.protobuf.Timestamp at = 1; map<string, google.type.Date> days = 2;
           confluent.type.Decimal net = 3 [(confluent.field_meta) = {params: [{key: 'scale', value: '2'}]}]; }",
    );
    assert!(schema.canonical().contains("scale") && !schema.canonical().contains("import"), "{schema:?}");
    assert_round_trip(&schema, &json!({"at": "2020-01-01T00:00:00Z", "days": {}}));

    proto3("package google.type; message Date { google.type.Date own = 1; }");
    assert_error(Schema::parse(Format::Protobuf, "message M { optional google.type.Lost a = 1; }", &[]), "Lost");
}

#[test]
fn option_without_definition_stays_in_text() {
    let schema = proto3(
        "package p; option (my.a) = 'x';
         message M { option (my.b).c = -1; oneof o { option (my.d) = 1.5; int32 n = 1 [(my.e) = {f: [1, 2]}]; } }
         enum E { option (my.g) = true; ZERO = 0 [(my.h) = 7]; }
         service S { option (my.i) = A; rpc Get (M) returns (M) { option (my.j) = {}; } }",
    );
    assert_eq!(schema.canonical().matches("(my.").count(), 8, "{schema:?}");
    assert!(schema.canonical().contains("option (my.b).c = -1;"), "{schema:?}");
    assert_round_trip(&schema, &json!({"n": 1}));
}

#[test]
fn built_in_names_resolve_when_package_has_their_first_part() {
    let text = "syntax = 'proto3'; package io.confluent.google; import 'confluent/meta.proto';
                message M { google.protobuf.Timestamp at = 1 [(confluent.field_meta).tags = 'PII']; }";
    assert!(parse(Format::Protobuf, text, &[]).canonical().contains("PII"));
}

#[test]
fn import_needs_no_reference_when_only_options_use_it() {
    let text = "syntax = 'proto3'; import 'validate/validate.proto'; import public 'google/protobuf/any.proto';
                message M { string id = 1 [(validate.rules).string.uuid = true]; }";
    let schema = parse(Format::Protobuf, text, &[]);
    assert!(schema.canonical().contains("validate/validate.proto"));

    let descriptor = parse(Format::Protobuf, schema.serialized().unwrap(), &[]);
    assert!(descriptor.canonical().contains(r#"import public "google/protobuf/any.proto""#));
}
