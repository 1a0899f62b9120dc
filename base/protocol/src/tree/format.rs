//! Pure. Decodes, builds and encodes the tree of a message. The guard reads the bytes; this file collects what it finds.

use super::{Struct, Value};
use crate::api::{Api, ApiKey};
use crate::error_code::ErrorCode;
use crate::frame::{LENGTH_BYTES, RequestHead};
use crate::guard::schema::{Field, FieldType, Schema};
use crate::guard::{self, MessageLimits, Visitor};
use crate::record_batch::varint;
use bytes::{BufMut, Bytes};

/// Returns the value of a field or, if the type differs from the field's, of its element. See [`Format::build`].
type Chooser<'a> = dyn Fn(&'static Field, FieldType) -> Option<Value> + 'a;

/// One version of a request or a response.
#[derive(Clone, Copy)]
pub struct Format {
    /// The fields of all versions.
    pub schema: &'static Schema,
    /// The API version.
    pub version: i16,
    api_key: ApiKey,
    has_tagged_header: bool,
}

/// Returns the errors in the response to a request, each once.
pub fn response_errors(head: &RequestHead, frame: &Bytes) -> Vec<ErrorCode> {
    let format = Format::of_response(head);
    let mut codes = Vec::new();
    let body = format.response_body(frame).unwrap_or_default();
    // The client reports a malformed response.
    let _ = guard::visit_error_codes(format.schema, format.version, &body, &mut |code| {
        let code = ErrorCode::from_wire(code);
        if let (Err(at), false) = (codes.binary_search(&code), code.is_none()) {
            codes.insert(at, code);
        }
    });
    codes
}

impl Format {
    /// Returns the format of an API's request.
    pub fn request(api: &Api, version: i16) -> Self {
        let has_tagged_header = api.request_header_version(version) >= 2;
        Self { schema: api.request, version, api_key: api.key, has_tagged_header }
    }

    /// Returns the format of an API's response.
    pub fn response(api: &Api, version: i16) -> Self {
        let has_tagged_header = api.response_header_version(version) >= 1;
        Self { schema: api.response, version, api_key: api.key, has_tagged_header }
    }

    /// Returns the format of a request's body.
    pub fn of_request(head: &RequestHead) -> Self {
        Self::request(head.api, head.api_version)
    }

    /// Returns the format of the response to a request.
    pub fn of_response(head: &RequestHead) -> Self {
        Self::response(head.api, head.api_version)
    }

    /// Decodes a message without its header. Returns `None` if the guard rejects it. Like a broker, it accepts invalid
    /// UTF-8 and ignores trailing bytes.
    pub fn decode(self, body: &Bytes, limits: &MessageLimits) -> Option<Struct> {
        self.decode_prefix(body, limits).map(|(message, _)| message)
    }

    /// Decodes the frame of a response, without the length prefix. Returns `None` if the guard rejects it, or if it has
    /// trailing bytes.
    pub fn decode_response(self, frame: &Bytes) -> Option<Struct> {
        let body = self.response_body(frame)?;
        let (message, size_bytes) = self.decode_prefix(&body, &MessageLimits::RESPONSE)?;
        (size_bytes == body.len()).then_some(message)
    }

    fn decode_prefix(self, body: &Bytes, limits: &MessageLimits) -> Option<(Struct, usize)> {
        let builder = TreeBuilder { body, values: Vec::new(), open: Vec::new() };
        let (usage, mut builder) = guard::visit(self.schema, self.version, body, limits, builder).ok()?;
        let Value::Struct(message) = builder.values.pop()? else { return None };
        Some((message, usage.size_bytes))
    }

    fn response_body(self, frame: &Bytes) -> Option<Bytes> {
        let mut body = frame.get(size_of::<i32>()..)?;
        if self.has_tagged_header {
            guard::skip_tagged_fields(&mut body, &MessageLimits::RESPONSE).ok()?;
        }
        Some(frame.slice_ref(body))
    }

    /// Returns a whole frame: the length, the `header`, and the message.
    pub fn encode(self, header: &[u8], message: &Struct) -> Bytes {
        let mut frame = [&[0; LENGTH_BYTES], header].concat();
        self.put_struct(message, &mut frame);
        let length = (frame.len() - LENGTH_BYTES) as u32;
        frame[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        frame.into()
    }

    /// Returns the whole frame of a request that has no client id.
    pub fn encode_request(self, correlation_id: i32, request: &Struct) -> Bytes {
        let mut header = Vec::new();
        header.put_i16(self.api_key.0);
        header.put_i16(self.version);
        header.put_i32(correlation_id);
        header.put_i16(-1);
        if self.has_tagged_header {
            header.push(0);
        }
        self.encode(&header, request)
    }

    /// Returns the frame of a response, without the length prefix.
    pub fn encode_response(self, correlation_id: i32, response: &Struct) -> Bytes {
        let mut header = correlation_id.to_be_bytes().to_vec();
        if self.has_tagged_header {
            header.push(0);
        }
        self.encode(&header, response).slice(LENGTH_BYTES..)
    }

    fn is_flexible(self) -> bool {
        self.version >= self.schema.flexible_since
    }

    fn put_struct(self, message: &Struct, out: &mut Vec<u8>) {
        let mut tagged = message.unknown_tags.clone();
        for (field, value) in &message.fields {
            let Some(tag) = field.tag else {
                self.put_field(field, value, out);
                continue;
            };
            let mut bytes = Vec::new();
            self.put_field(field, value, &mut bytes);
            tagged.insert(tagged.partition_point(|(other, _)| *other <= tag), (tag, bytes.into()));
        }
        if self.is_flexible() {
            varint::put_unsigned(out, tagged.len() as u32);
            for (tag, bytes) in tagged {
                varint::put_unsigned(out, tag);
                varint::put_unsigned(out, bytes.len() as u32);
                out.put_slice(&bytes);
            }
        }
    }

    fn put_field(self, field: &Field, value: &Value, out: &mut Vec<u8>) {
        if matches!(field.kind, FieldType::Struct(_)) && self.version >= field.nullable_since {
            out.put_i8(if matches!(value, Value::Null) { -1 } else { 1 });
        }
        self.put_value(field.kind, value, out);
    }

    fn put_value(self, kind: FieldType, value: &Value, out: &mut Vec<u8>) {
        match (value, kind) {
            (Value::Null, FieldType::Struct(_)) => {}
            (Value::Null, _) => self.put_length(kind, -1, out),
            (Value::Number(number), FieldType::Bool | FieldType::Int8) => out.put_i8(*number as i8),
            (Value::Number(number), FieldType::Int16 | FieldType::Uint16) => out.put_i16(*number as i16),
            (Value::Number(number), FieldType::Int32) => out.put_i32(*number as i32),
            (Value::Number(number), FieldType::Float64) => out.put_f64(*number as f64),
            (Value::Number(number), FieldType::Uuid) => out.put_i128((*number).into()),
            (Value::Number(number), _) => out.put_i64(*number),
            (Value::Bytes(bytes), _) => {
                if matches!(kind, FieldType::String | FieldType::Bytes) {
                    self.put_length(kind, bytes.len() as i32, out);
                }
                out.put_slice(bytes);
            }
            (Value::List(elements), _) => {
                self.put_length(kind, elements.len() as i32, out);
                let element = if let FieldType::Array(element) = kind { *element } else { kind };
                for value in elements {
                    self.put_value(element, value, out);
                }
            }
            (Value::Struct(inner), _) => self.put_struct(inner, out),
        }
    }

    fn put_length(self, kind: FieldType, length: i32, out: &mut Vec<u8>) {
        match (self.is_flexible(), kind) {
            (true, _) => varint::put_unsigned(out, (length + 1) as u32),
            (false, FieldType::String) => out.put_i16(length as i16),
            (false, _) => out.put_i32(length),
        }
    }

    /// Returns a struct with the untagged fields of this version, and the values that `choose` gives them. A number is
    /// also a valid choice for a UUID or a floating-point number. Without a choice, an array has one element, a nested
    /// struct is built in the same way, and any other value is zero or empty.
    pub fn build(self, schema: &'static [Field], choose: &Chooser<'_>) -> Struct {
        let present = schema.iter().filter(|field| field.is_in(self.version) && field.tag.is_none());
        let fields = present.map(|field| (field, self.build_value(field, field.kind, choose))).collect();
        Struct { fields, schema, unknown_tags: Vec::new() }
    }

    fn build_value(self, field: &'static Field, kind: FieldType, choose: &Chooser<'_>) -> Value {
        choose(field, kind).unwrap_or_else(|| match kind {
            FieldType::Array(element) => Value::List(vec![self.build_value(field, *element, choose)]),
            FieldType::Structs(schema) => Value::List(vec![Value::Struct(self.build(schema, choose))]),
            FieldType::Struct(schema) => Value::Struct(self.build(schema, choose)),
            FieldType::String | FieldType::Bytes => Value::Bytes(Bytes::new()),
            FieldType::Float64 => Value::Bytes(Bytes::from_static(&[0; 8])),
            FieldType::Uuid => Value::Bytes(Bytes::from_static(&[0; 16])),
            _ => Value::Number(0),
        })
    }

    /// Returns a struct with the values that Kafka's error responses have: -1 for an offset, an id or an epoch, zero
    /// for a duration, and nothing for the rest.
    pub fn blank(self, schema: &'static [Field]) -> Struct {
        self.build(schema, &|field, kind| match kind {
            FieldType::String | FieldType::Struct(_) if self.version >= field.nullable_since => Some(Value::Null),
            FieldType::Array(_) | FieldType::Structs(_) => Some(Value::List(Vec::new())),
            _ if ["error_code", "throttle_time_ms", "heartbeat_interval_ms"].contains(&field.name) => None,
            FieldType::Int8 | FieldType::Int16 | FieldType::Uint16 | FieldType::Int32 | FieldType::Int64 => {
                Some(Value::Number(-1))
            }
            _ => None,
        })
    }
}

/// Builds a tree whose strings and byte arrays are slices of `body`.
struct TreeBuilder<'a> {
    body: &'a Bytes,
    /// The values that belong to no array or struct yet.
    values: Vec<Value>,
    /// The structs that have begun and not ended, outermost first.
    open: Vec<Struct>,
}

impl TreeBuilder<'_> {
    fn current(&mut self) -> &mut Struct {
        self.open.last_mut().expect("a field belongs to a struct")
    }
}

impl Visitor for TreeBuilder<'_> {
    fn null(&mut self) {
        self.values.push(Value::Null);
    }

    fn primitive(&mut self, _: &'static str, kind: &FieldType, bytes: &[u8]) {
        let number = |start: i64| Value::Number(bytes.iter().fold(start, |high, byte| high << 8 | i64::from(*byte)));
        self.values.push(match kind {
            FieldType::String | FieldType::Bytes | FieldType::Float64 | FieldType::Uuid => {
                Value::Bytes(self.body.slice_ref(bytes))
            }
            FieldType::Uint16 => number(0),
            _ => number(if bytes[0] < 0x80 { 0 } else { -1 }),
        });
    }

    fn end_array(&mut self, count: usize) {
        let elements = self.values.drain(self.values.len() - count..).collect();
        self.values.push(Value::List(elements));
    }

    fn begin_struct(&mut self, schema: &'static [Field]) {
        self.open.push(Struct { fields: Vec::with_capacity(schema.len()), schema, unknown_tags: Vec::new() });
    }

    fn end_field(&mut self, field: &'static Field) {
        let value = self.values.pop().expect("a field has a value");
        self.current().fields.push((field, value));
    }

    fn unknown_tag(&mut self, tag: u32, bytes: &[u8]) {
        let bytes = self.body.slice_ref(bytes);
        self.current().unknown_tags.push((tag, bytes));
    }

    fn end_struct(&mut self) {
        self.values.extend(self.open.pop().map(Value::Struct));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::API_TABLE;

    #[test]
    fn every_message_passes_guard_and_survives_round_trip() {
        let versions = API_TABLE.iter().flat_map(|api| (api.min..=api.max).map(move |version| (api, version)));
        for (api, version) in versions {
            for format in [Format::request(api, version), Format::response(api, version)] {
                let schema = format.schema;
                let limits = MessageLimits::RESPONSE;
                for message in [format.blank(schema.fields), format.build(schema.fields, &|_, _| None)] {
                    let body = format.encode(&[], &message).slice(LENGTH_BYTES..);
                    assert_eq!(guard::check(schema, version, &body, &limits), Ok(body.len()), "{} {version}", api.name);
                    assert_eq!(format.encode(&[], &format.decode(&body, &limits).unwrap()).slice(LENGTH_BYTES..), body);
                    let short = body.slice(..body.len().saturating_sub(1));
                    assert!(body.is_empty() || format.decode(&short, &limits).is_none(), "{} {version}", api.name);
                }
            }
        }
    }
}
