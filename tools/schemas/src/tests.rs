//! Tests of the public interface. They run unoptimized on the test harness's stack of 2 MB.

mod avro;
mod json;
mod protobuf;

use std::fmt::{Debug, Display};

use serde_json::{Value, json};

use crate::{Error, Format, Reference, SCHEMA_BYTES_MAX, Schema, schema_id};

/// Also checks that a registry can store either text.
#[track_caller]
fn parse(format: Format, text: impl Display, references: &[Reference]) -> Schema {
    let schema = Schema::parse(format, &text.to_string(), references).unwrap();
    for stored in [schema.canonical(), schema.normalized()] {
        let again = Schema::parse(format, stored, references).unwrap();
        assert_eq!((again.canonical(), again.normalized()), (stored, schema.normalized()));
    }
    schema
}

fn reference(name: &str, text: impl Display) -> Reference {
    Reference { name: name.to_owned(), text: text.to_string() }
}

fn framed(payload: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 0, 7], payload].concat()
}

/// The kind of the first reason, `ok` or `undecided`.
fn verdict(reader: &Schema, writer: &Schema) -> &'static str {
    reader.incompatibilities(writer).map_or("undecided", |reasons| reasons.first().map_or("ok", |reason| reason.kind))
}

#[track_caller]
fn assert_error(result: Result<impl Debug, Error>, expected: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(expected) && !error.contains('\n') && error.len() < 1000, "{error}");
}

#[track_caller]
fn assert_round_trip(schema: &Schema, value: &Value) {
    assert_eq!(schema.decode(&schema.encode(7, value).unwrap()).unwrap().to_string(), value.to_string());
}

fn nest(levels: usize, core: Value, wrap: impl Fn(Value) -> Value) -> Value {
    (0..levels).fold(core, |inner, _| wrap(inner))
}

#[test]
fn header_has_magic_byte_and_id() {
    let schema = parse(Format::Json, "{}", &[]);
    assert_eq!(schema.encode(258, &json!(1)).unwrap(), b"\0\0\0\x01\x021");
    assert_eq!([b"\0\0\0\x01\x02".as_slice(), b"\0\0\0\0", b"hello"].map(schema_id), [Some(258), None, None]);
    assert_error(schema.decode(b"{}"), "zero byte");
}

#[test]
fn parse_rejects_empty_huge_and_deep_text_in_every_format() {
    for format in [Format::Avro, Format::Protobuf, Format::Json] {
        assert_error(Schema::parse(format, &" ".repeat(SCHEMA_BYTES_MAX + 1), &[]), "the limit is");
        for text in [String::new(), "[".repeat(10_000), "message A {".repeat(10_000)] {
            assert_error(Schema::parse(format, &text, &[]), "");
        }
    }
}

#[test]
fn formats_are_incompatible_with_each_other() {
    let [avro, json] = [Format::Avro, Format::Json].map(|format| parse(format, json!({"type": "string"}), &[]));
    assert_eq!(verdict(&avro, &json), "SCHEMA_TYPE_CHANGED");
}
