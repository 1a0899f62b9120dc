//! Pure. How a key or a value names its schema: in its first bytes, or in a header of its record.
//!
//! A header has a zero and an id of 4 bytes, or a one and a GUID of 16. For Protobuf, the message indexes follow. The
//! last header counts, and takes precedence over the first bytes. Source: Confluent's `DualSchemaIdDeserializer`.

use super::{Decoding, RecordPart, json_text::PREFIX_BYTES};
use client::{RecordHeader, Uuid};
use schemas::Format;
use std::{borrow::Cow, fmt};

/// The message indexes of the first message in a Protobuf file.
const FIRST_MESSAGE: &[u8] = &[0];

/// What a record calls its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// The id that the registry has assigned.
    Number(i32),
    /// The identifier that Confluent's serializers write to a header.
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => write!(f, "{id}"),
            Self::Guid(guid) => write!(f, "{guid}"),
        }
    }
}

/// A key or a value that names a schema.
pub(super) struct FramedPart<'a> {
    pub(super) id: SchemaId,
    /// What follows the id, if that is in a header.
    header_indexes: Option<&'a [u8]>,
    bytes: &'a [u8],
}

impl<'a> FramedPart<'a> {
    /// Returns `None` if the part names no schema, and an error if its header is malformed.
    pub(super) fn of(part: RecordPart, bytes: &'a [u8], headers: &'a [RecordHeader]) -> Result<Option<Self>, String> {
        let name = part.id_header();
        let header = headers.iter().rfind(|header| header.key == name);
        let Some(header) = header.and_then(|header| header.value.as_deref()) else {
            let id = Decoding::schema_id(bytes).map(SchemaId::Number);
            return Ok(id.map(|id| Self { id, header_indexes: None, bytes }));
        };

        let (id, indexes) =
            split_header(header).ok_or_else(|| format!("the header {name} has no schema id or GUID"))?;
        Ok(Some(Self { id, header_indexes: Some(indexes), bytes }))
    }

    /// Returns the part with the prefix that [`schemas::Schema::decode`] skips.
    pub(super) fn prefixed(&self, format: Format) -> Cow<'a, [u8]> {
        let Some(indexes) = self.header_indexes else { return Cow::Borrowed(self.bytes) };

        let mut prefixed = vec![0; PREFIX_BYTES];
        if format == Format::Protobuf {
            prefixed.extend_from_slice(if indexes.is_empty() { FIRST_MESSAGE } else { indexes });
        }
        prefixed.extend_from_slice(self.bytes);
        Cow::Owned(prefixed)
    }
}

fn split_header(header: &[u8]) -> Option<(SchemaId, &[u8])> {
    match header {
        [0, rest @ ..] => {
            let (id, indexes) = rest.split_first_chunk::<4>()?;
            Some((SchemaId::Number(i32::from_be_bytes(*id)), indexes))
        }
        [1, rest @ ..] => {
            let (guid, indexes) = rest.split_first_chunk::<16>()?;
            Some((SchemaId::Guid(Uuid::from_bytes(*guid)), indexes))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schemas::Schema;

    fn decode(header: &'static [u8]) -> Decoding {
        let text = "syntax = 'proto3'; message A { int32 a = 1; } message B { int32 b = 1; }";
        let schema = Schema::parse(Format::Protobuf, text, &[]).unwrap();
        let headers = [RecordHeader { key: "__value_schema_id".into(), value: Some(header.into()) }];
        Decoding::of((RecordPart::Value, Some(b"\x08\x05".as_slice())), &headers, |_| Ok(schema))
    }

    #[test]
    fn header_names_schema_and_protobuf_message() {
        let json = |id, text: &'static str| Decoding::Json { id, format: Format::Protobuf, text: text.into() };
        let guid = SchemaId::Guid(Uuid::from_bytes(*b"ghijklmnopqrstuv"));
        assert_eq!(decode(b"\0\0\0\0\x07"), json(SchemaId::Number(7), r#"{"a":5}"#));
        assert_eq!(decode(b"\x01ghijklmnopqrstuv\x02\x02"), json(guid, r#"{"b":5}"#));
        assert_eq!(
            decode(b"\x01ghi"),
            Decoding::Failed("the header __value_schema_id has no schema id or GUID".into())
        );
    }
}
