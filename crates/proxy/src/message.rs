//! Pure. Any of Kafka's messages as a tree of values, decoded by its schema. The proxy so reads and edits every API with
//! the same code. Encoding a decoded message gives the same bytes; tagged fields stay opaque.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::{
    error_code::ErrorCode,
    frame::RequestHead,
    guard::{
        self, MessageLimits,
        schema::{Field, FieldType, Schema},
    },
    record_batch::varint,
};
use std::collections::BTreeSet;

/// The value of a field, or an element of an array.
#[derive(Clone, Debug)]
pub enum Value {
    /// A null string, array or struct.
    Null,
    /// An integer or a boolean.
    Number(i64),
    /// A string, a byte array, a UUID or a floating-point number.
    Bytes(Bytes),
    /// An array.
    List(Vec<Value>),
    /// A nested struct.
    Struct(Struct),
}

/// A message, or a struct in one.
#[derive(Clone, Debug)]
pub struct Struct {
    /// The untagged fields that the version has, in wire order.
    pub fields: Vec<(&'static Field, Value)>,
    /// The encoded tagged fields with their count; empty if there are none.
    tags: Bytes,
}

/// One version of a message.
#[derive(Clone, Copy)]
pub struct Format {
    /// The fields of all versions.
    pub schema: &'static Schema,
    /// The API version.
    pub version: i16,
}

impl Value {
    /// Returns the value of a string.
    pub fn text(&self) -> Option<&str> {
        if let Self::Bytes(bytes) = self { std::str::from_utf8(bytes).ok() } else { None }
    }

    /// Returns the value of an integer or a boolean.
    pub fn number(&self) -> Option<i64> {
        if let Self::Number(number) = self { Some(*number) } else { None }
    }

    /// Returns the elements of an array, and none for any other value.
    pub fn elements(&self) -> &[Self] {
        if let Self::List(elements) = self { elements } else { &[] }
    }
}

impl Struct {
    /// Returns the first field that has one of these names.
    pub fn get(&self, names: &[&str]) -> Option<&Value> {
        self.fields.iter().find(|(field, _)| names.contains(&field.name)).map(|(_, value)| value)
    }

    /// Like [`Self::get`], to change the value.
    pub fn get_mut(&mut self, names: &[&str]) -> Option<&mut Value> {
        self.fields.iter_mut().find(|(field, _)| names.contains(&field.name)).map(|(_, value)| value)
    }

    /// Sets the first field that has one of these names, if there is one.
    pub fn set(&mut self, names: &[&str], value: Value) {
        if let Some(slot) = self.get_mut(names) {
            *slot = value;
        }
    }
}

fn has_tagged_header(head: &RequestHead) -> bool {
    head.api.response_header_version(head.api_version) > 0
}

/// Returns the frame of the response to a request without its header.
pub fn response_body(head: &RequestHead, frame: &Bytes) -> Option<Bytes> {
    let mut body = frame.get(4..)?;
    if has_tagged_header(head) {
        guard::skip_tagged_fields(&mut body, &MessageLimits::RESPONSE).ok()?;
    }
    Some(frame.slice_ref(body))
}

/// Returns the errors in the response to a request, each once.
pub fn response_errors(head: &RequestHead, frame: &Bytes) -> Vec<ErrorCode> {
    let mut codes = BTreeSet::new();
    let body = response_body(head, frame).unwrap_or_default();
    // The client reports a malformed response.
    let _ = guard::visit_error_codes(head.api.response, head.api_version, &body, &mut |code| {
        codes.insert(ErrorCode::from_wire(code));
    });
    codes.into_iter().filter(|code| !code.is_none()).collect()
}

impl Format {
    /// Returns the format of a request's body.
    pub fn of_request(head: &RequestHead) -> Self {
        Self { schema: head.api.request, version: head.api_version }
    }

    /// Returns the format of the response to a request.
    pub fn of_response(head: &RequestHead) -> Self {
        Self { schema: head.api.response, version: head.api_version }
    }

    /// Decodes the frame of the response to a request. Returns `None` if it is malformed.
    pub fn decode_response(self, head: &RequestHead, frame: &Bytes) -> Option<Struct> {
        self.decode(response_body(head, frame)?, MessageLimits::RESPONSE)
    }

    /// Returns the frame of the response to a request, without the length prefix.
    pub fn encode_response(self, head: &RequestHead, response: &Struct) -> Bytes {
        let mut header = head.correlation_id.to_be_bytes().to_vec();
        header.extend(has_tagged_header(head).then_some(0));
        self.encode(&header, response).slice(4..)
    }

    /// Passes each known tagged field at the top of a message to `edit`, which returns whether it has changed it.
    /// Returns whether any has changed, or `None` if there is no such field or one is malformed.
    pub(crate) fn edit_tagged(self, message: &mut Struct, edit: &dyn Fn(&mut Value) -> bool) -> Option<bool> {
        let (mut rest, mut edited, mut is_changed) = (&message.tags[..], BytesMut::new(), false);
        let count = varint::take_unsigned(&mut rest)?;
        varint::put_unsigned(&mut edited, count);
        for _ in 0..count {
            let (tag, length) = (varint::take_unsigned(&mut rest)?, varint::take_unsigned(&mut rest)?);
            let mut bytes = BytesMut::from(rest.split_off(..length as usize)?);
            if let Some(field) = self.schema.fields.iter().find(|field| field.tag == Some(tag)) {
                let mut elements_left = MessageLimits::RESPONSE.total_elements_max;
                let mut value = self.decode_value(field.kind, &mut bytes.split().freeze(), &mut elements_left)?;
                is_changed |= edit(&mut value);
                self.encode_value(field.kind, &value, &mut bytes);
            }
            varint::put_unsigned(&mut edited, tag);
            varint::put_unsigned(&mut edited, bytes.len() as u32);
            edited.put_slice(&bytes);
        }
        message.tags = edited.freeze();
        Some(is_changed)
    }

    fn is_flexible(self) -> bool {
        self.version >= self.schema.flexible_since
    }

    fn present(self, fields: &'static [Field]) -> impl Iterator<Item = &'static Field> {
        fields.iter().filter(move |field| field.is_in(self.version) && field.tag.is_none())
    }

    /// Returns `None` if the message is malformed, or has more array elements than `limits` allow. Like a broker, it
    /// ignores trailing bytes.
    pub fn decode(self, mut bytes: Bytes, limits: MessageLimits) -> Option<Struct> {
        self.decode_struct(self.schema.fields, &mut bytes, &mut { limits.total_elements_max })
    }

    fn decode_struct(self, fields: &'static [Field], bytes: &mut Bytes, elements_left: &mut usize) -> Option<Struct> {
        let mut decoded = Struct { fields: Vec::new(), tags: Bytes::new() };
        for field in self.present(fields) {
            let is_nullable_struct = matches!(field.kind, FieldType::Struct(_)) && self.version >= field.nullable_since;
            let is_null = is_nullable_struct && bytes.try_get_i8().ok()? < 0;
            let value = if is_null { Value::Null } else { self.decode_value(field.kind, bytes, elements_left)? };
            decoded.fields.push((field, value));
        }
        if self.is_flexible() {
            let mut rest = &bytes[..];
            guard::skip_tagged_fields(&mut rest, &MessageLimits::RESPONSE).ok()?;
            decoded.tags = bytes.split_to(bytes.len() - rest.len());
        }
        Some(decoded)
    }

    fn decode_value(self, kind: FieldType, bytes: &mut Bytes, elements_left: &mut usize) -> Option<Value> {
        let take = |bytes: &mut Bytes, length| (length <= bytes.len()).then(|| Value::Bytes(bytes.split_to(length)));
        let element = match kind {
            FieldType::Bool | FieldType::Int8 => return bytes.try_get_i8().ok().map(|it| Value::Number(it.into())),
            FieldType::Int16 | FieldType::Uint16 => return bytes.try_get_i16().ok().map(|it| Value::Number(it.into())),
            FieldType::Int32 => return bytes.try_get_i32().ok().map(|it| Value::Number(it.into())),
            FieldType::Int64 => return bytes.try_get_i64().ok().map(Value::Number),
            FieldType::Float64 => return take(bytes, 8),
            FieldType::Uuid => return take(bytes, 16),
            FieldType::Struct(fields) => return self.decode_struct(fields, bytes, elements_left).map(Value::Struct),
            FieldType::String | FieldType::Bytes => None,
            FieldType::Array(element) => Some(*element),
            FieldType::Structs(fields) => Some(FieldType::Struct(fields)),
        };
        let Ok(length) = usize::try_from(self.decode_length(kind, bytes)?) else { return Some(Value::Null) };
        let Some(element) = element else { return take(bytes, length) };
        *elements_left = elements_left.checked_sub(length)?;
        (0..length).map(|_| self.decode_value(element, bytes, elements_left)).collect::<Option<_>>().map(Value::List)
    }

    /// Returns the length of a string, a byte array or an array; -1 for null.
    fn decode_length(self, kind: FieldType, bytes: &mut Bytes) -> Option<i64> {
        match (self.is_flexible(), kind) {
            (true, _) => {
                let mut rest = &bytes[..];
                let length = varint::take_unsigned(&mut rest)?;
                bytes.advance(bytes.len() - rest.len());
                Some(i64::from(length) - 1)
            }
            (false, FieldType::String) => bytes.try_get_i16().ok().map(i64::from),
            (false, _) => bytes.try_get_i32().ok().map(i64::from),
        }
    }

    /// Returns a whole frame: the length, the `header`, and the message.
    pub fn encode(self, header: &[u8], message: &Struct) -> Bytes {
        let mut frame = BytesMut::zeroed(4);
        frame.put_slice(header);
        self.encode_struct(message, &mut frame);
        let length = frame.len() as u32 - 4;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        frame.freeze()
    }

    fn encode_struct(self, message: &Struct, out: &mut BytesMut) {
        for (field, value) in &message.fields {
            if matches!(field.kind, FieldType::Struct(_)) && self.version >= field.nullable_since {
                out.put_i8(if matches!(value, Value::Null) { -1 } else { 1 });
            }
            self.encode_value(field.kind, value, out);
        }
        if self.is_flexible() {
            out.put_slice(if message.tags.is_empty() { &[0] } else { &message.tags });
        }
    }

    fn encode_value(self, kind: FieldType, value: &Value, out: &mut BytesMut) {
        match (value, kind) {
            (Value::Null, FieldType::Struct(_)) => {}
            (Value::Null, _) => self.encode_length(kind, -1, out),
            (Value::Number(number), FieldType::Bool | FieldType::Int8) => out.put_i8(*number as i8),
            (Value::Number(number), FieldType::Int16 | FieldType::Uint16) => out.put_i16(*number as i16),
            (Value::Number(number), FieldType::Int32) => out.put_i32(*number as i32),
            (Value::Number(number), _) => out.put_i64(*number),
            (Value::Bytes(bytes), _) => {
                if matches!(kind, FieldType::String | FieldType::Bytes) {
                    self.encode_length(kind, bytes.len() as i32, out);
                }
                out.put_slice(bytes);
            }
            (Value::List(elements), _) => {
                self.encode_length(kind, elements.len() as i32, out);
                let element = if let FieldType::Array(element) = kind { *element } else { kind };
                elements.iter().for_each(|value| self.encode_value(element, value, out));
            }
            (Value::Struct(inner), _) => self.encode_struct(inner, out),
        }
    }

    fn encode_length(self, kind: FieldType, length: i32, out: &mut BytesMut) {
        match (self.is_flexible(), kind) {
            (true, _) => varint::put_unsigned(out, (length + 1) as u32),
            (false, FieldType::String) => out.put_i16(length as i16),
            (false, _) => out.put_i32(length),
        }
    }

    /// Returns a struct with the values that Kafka's error responses have: -1 for an offset, an id or an epoch, zero
    /// for a duration, and nothing for the rest.
    pub fn blank(self, fields: &'static [Field]) -> Struct {
        let value = |field: &Field| match field.kind {
            FieldType::String | FieldType::Struct(_) if self.version >= field.nullable_since => Value::Null,
            FieldType::String | FieldType::Bytes => Value::Bytes(Bytes::new()),
            FieldType::Float64 => Value::Bytes(Bytes::from_static(&[0; 8])),
            FieldType::Uuid => Value::Bytes(Bytes::from_static(&[0; 16])),
            FieldType::Array(_) | FieldType::Structs(_) => Value::List(Vec::new()),
            FieldType::Struct(fields) => Value::Struct(self.blank(fields)),
            FieldType::Bool => Value::Number(0),
            _ if ["error_code", "throttle_time_ms", "heartbeat_interval_ms"].contains(&field.name) => Value::Number(0),
            _ => Value::Number(-1),
        };
        Struct { fields: self.present(fields).map(|field| (field, value(field))).collect(), tags: Bytes::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::api::API_TABLE;

    /// Gives each array two elements, and each string and nullable struct a value.
    fn filled(format: Format, fields: &'static [Field]) -> Struct {
        let mut message = format.blank(fields);
        for (field, value) in &mut message.fields {
            let text = Value::Bytes(Bytes::from_static(b"text"));
            *value = match field.kind {
                FieldType::String | FieldType::Bytes => text,
                FieldType::Array(FieldType::String) => Value::List(vec![text; 2]),
                FieldType::Array(FieldType::Int32) => Value::List(vec![Value::Number(7); 2]),
                FieldType::Structs(fields) => Value::List(vec![Value::Struct(filled(format, fields)); 2]),
                FieldType::Struct(fields) => Value::Struct(filled(format, fields)),
                _ => continue,
            };
        }
        message
    }

    #[test]
    fn every_message_passes_guard_and_survives_round_trip() {
        for api in API_TABLE {
            for (schema, version) in (api.min..=api.max).flat_map(|it| [(api.request, it), (api.response, it)]) {
                let format = Format { schema, version };
                for message in [format.blank(schema.fields), filled(format, schema.fields)] {
                    let (body, limits) = (format.encode(&[], &message).slice(4..), MessageLimits::RESPONSE);
                    assert_eq!(guard::check(schema, version, &body, &limits), Ok(body.len()), "{} {version}", api.name);
                    assert_eq!(format.encode(&[], &format.decode(body.clone(), limits).unwrap()).slice(4..), body);
                    let shortened = body.slice(..body.len().saturating_sub(1));
                    assert!(body.is_empty() || format.decode(shortened, limits).is_none(), "{} {version}", api.name);
                }
            }
        }
    }
}
