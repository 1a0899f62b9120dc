//! Writes a frame from Kafka's definition of a message, without the codec under test, for an API version that has no
//! golden file. Every number is 1 except for timeouts, every string, byte array and array has one element, and tagged
//! fields are absent.

use protocol::api::Api;
use protocol::frame::LENGTH_BYTES;
use protocol::guard::schema::FieldType;
use protocol::tree::{Format, Value};

/// Returns a request or a response of this API version, with its header and without its length prefix.
pub fn frame(api: &Api, version: i16, is_request: bool) -> Vec<u8> {
    let format = if is_request { Format::request(api, version) } else { Format::response(api, version) };
    let message = format.build(format.schema.fields, &|field, kind| match kind {
        FieldType::Array(_) | FieldType::Structs(_) | FieldType::Struct(_) => None,
        FieldType::String => Some(Value::Bytes("a".into())),
        FieldType::Bytes => Some(Value::Bytes(vec![1].into())),
        _ => Some(Value::Number(if field.name == "timeout_ms" { 5_000 } else { 1 })),
    });
    match is_request {
        true => format.encode_request(1, &message)[LENGTH_BYTES..].to_vec(),
        false => format.encode_response(1, &message).to_vec(),
    }
}
