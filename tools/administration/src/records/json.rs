//! The JSON form of a record. It can be seven times as large as the record, so it is only ever written, never built.

use crate::schema_registry::{DecodedRecord, Decoding, RecordPart, SchemaId};
use base64::{display::Base64Display, engine::general_purpose::STANDARD};
use client::RecordHeader;
use collections::SortedMap;
use serde::{Serialize, Serializer};
use std::{fmt, io};

/// Writes a record as one line with a JSON object, in many small writes. A key or a value that is not UTF-8 is also in
/// `key_base64` or `value_base64`. If a header is not, or its key is repeated, `headers_base64` lists all of them as pairs.
/// A value with a schema is JSON instead of text, beside `value_schema_id`, or else has a `value_error`; so is a key.
/// Only a record from a share group has a `delivery_count`.
///
/// # Errors
/// Those of `out`.
pub fn write_json(decoded: &DecodedRecord<'_>, delivery_count: Option<i16>, out: &mut dyn io::Write) -> io::Result<()> {
    let is_binary = |part: Option<&[u8]>| part.is_some_and(|bytes| str::from_utf8(bytes).is_err());
    let record = decoded.stored;
    let parts = [RecordPart::Key, RecordPart::Value].map(|part| (part.name(), decoded.part(part)));
    let headers = LastHeaders::new(&record.headers);
    // A serializer cannot take JSON that is text already.
    out.write_all(br#"{"topic":"#)?;
    serde_json::to_writer(&mut *out, &*record.topic)?;
    write_field(out, "partition", &record.partition.0)?;
    write_field(out, "offset", &record.offset.0)?;
    if let Some(count) = delivery_count {
        write_field(out, "delivery_count", &i32::from(count))?;
    }
    write_field(out, "timestamp", &record.timestamp.0)?;
    for (name, (bytes, decoding)) in parts {
        match decoding {
            Decoding::Json { text, .. } => {
                write_name(out, name)?;
                out.write_all(text)?;
            }
            Decoding::Plain | Decoding::Failed(_) => write_field(out, name, &bytes.map(|it| LossyText(it)))?,
        }
    }
    write_field(out, "headers", &headers)?;
    for (name, (bytes, decoding)) in parts {
        if let Decoding::Json { id, .. } = decoding {
            match id {
                SchemaId::Number(id) => write_field(out, &format!("{name}_schema_id"), id)?,
                SchemaId::Guid(guid) => write_field(out, &format!("{name}_schema_guid"), &guid.to_string())?,
            }
        } else if let Some(bytes) = bytes.filter(|bytes| is_binary(Some(&bytes[..]))) {
            write_field(out, &format!("{name}_base64"), &Base64Text(bytes))?;
        }
        if let Decoding::Failed(why) = decoding {
            write_field(out, &format!("{name}_error"), why)?;
        }
    }
    if headers.0.len() < record.headers.len() || record.headers.iter().any(|it| is_binary(it.value.as_deref())) {
        write_field(out, "headers_base64", &HeaderPairs(&record.headers))?;
    }
    out.write_all(b"}\n")
}

fn write_field(out: &mut dyn io::Write, name: &str, value: &impl Serialize) -> io::Result<()> {
    write_name(out, name)?;
    Ok(serde_json::to_writer(out, value)?)
}

fn write_name(out: &mut dyn io::Write, name: &str) -> io::Result<()> {
    out.write_all(b",\"")?;
    out.write_all(name.as_bytes())?;
    out.write_all(b"\":")
}

/// Bytes as [`String::from_utf8_lossy`] shows them.
pub(super) struct LossyText<'a>(pub(super) &'a [u8]);

impl fmt::Display for LossyText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.utf8_chunks().try_for_each(|chunk| {
            f.write_str(chunk.valid())?;
            f.write_str(if chunk.invalid().is_empty() { "" } else { "\u{fffd}" })
        })
    }
}

impl Serialize for LossyText<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => serializer.collect_str(self),
        }
    }
}

struct Base64Text<'a>(&'a [u8]);

impl Serialize for Base64Text<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&Base64Display::new(self.0, &STANDARD))
    }
}

/// The last header with each key, in the order in which the keys first occur.
pub(super) struct LastHeaders<'a>(Vec<&'a RecordHeader>);

impl<'a> LastHeaders<'a> {
    pub(super) fn new(headers: &'a [RecordHeader]) -> Self {
        let mut last: SortedMap<&str, &RecordHeader> = headers.iter().map(|it| (it.key.as_str(), it)).collect();
        Self(headers.iter().filter_map(|it| last.remove(it.key.as_str())).collect())
    }
}

impl Serialize for LastHeaders<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|it| (&it.key, it.value.as_deref().map(LossyText))))
    }
}

struct HeaderPairs<'a>(&'a [RecordHeader]);

impl Serialize for HeaderPairs<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|it| (&it.key, it.value.as_deref().map(Base64Text))))
    }
}
