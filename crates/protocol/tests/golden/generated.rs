//! Writes a frame from Kafka's definition of a message, without the codec under test, for an API version that has no
//! golden file. Every number is 1 except for timeouts, every string, byte array and array has one element, and tagged
//! fields are absent.

use protocol::api::Api;
use protocol::guard::schema::{Field, FieldType};

/// Returns a request or a response of this API version, with its header and without its length prefix.
pub fn frame(api: &Api, version: i16, is_request: bool) -> Vec<u8> {
    let correlation_id = 1_i32.to_be_bytes();
    let (schema, mut bytes, has_header_tags) = match is_request {
        true => {
            let null_client_id = (-1_i16).to_be_bytes();
            let header = [&api.key.0.to_be_bytes()[..], &version.to_be_bytes(), &correlation_id, &null_client_id];
            (api.request, header.concat(), api.request_header_version(version) == 2)
        }
        false => (api.response, correlation_id.to_vec(), api.response_header_version(version) == 1),
    };
    bytes.extend(has_header_tags.then_some(0));
    bytes.extend(BodyWriter { version, is_flexible: version >= schema.flexible_since }.fields(schema.fields));
    bytes
}

struct BodyWriter {
    version: i16,
    is_flexible: bool,
}

impl BodyWriter {
    fn fields(&self, fields: &[Field]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for field in fields.iter().filter(|field| field.tag.is_none() && field.is_in(self.version)) {
            let has_presence_byte = matches!(field.kind, FieldType::Struct(_)) && self.version >= field.nullable_since;
            bytes.extend(has_presence_byte.then_some(1));
            let is_timeout = field.name == "timeout_ms";
            bytes.extend(if is_timeout { 5_000_i32.to_be_bytes().to_vec() } else { self.value(&field.kind) });
        }
        // The number of tagged fields.
        bytes.extend(self.is_flexible.then_some(0));
        bytes
    }

    fn value(&self, kind: &FieldType) -> Vec<u8> {
        let one = |width: usize| 1_u128.to_be_bytes()[16 - width..].to_vec();
        // A compact length is the actual length plus one.
        let length = |width| if self.is_flexible { vec![2] } else { one(width) };
        match kind {
            FieldType::Bool | FieldType::Int8 => one(1),
            FieldType::Int16 | FieldType::Uint16 => one(2),
            FieldType::Int32 => one(4),
            FieldType::Int64 => one(8),
            FieldType::Float64 => 1_f64.to_be_bytes().to_vec(),
            FieldType::Uuid => one(16),
            FieldType::String => [length(2), vec![b'a']].concat(),
            FieldType::Bytes => [length(4), vec![1]].concat(),
            FieldType::Array(element) => [length(4), self.value(element)].concat(),
            FieldType::Structs(fields) => [length(4), self.fields(fields)].concat(),
            FieldType::Struct(fields) => self.fields(fields),
        }
    }
}
