//! Pure. Writes a tenant's request and reads its response from the schema of the API, in any version and without the
//! codec that the brokers use. Tagged fields are neither written nor read.

use crate::{access::requests::FieldValue, event::TenantRequest};
use bytes::{Buf, BufMut, BytesMut};
use protocol::{
    api::Api,
    frame::LENGTH_BYTES,
    guard::{
        self, MessageLimits,
        schema::{Field, FieldType},
    },
    ids::TopicId,
    record_batch::varint,
};

/// Returns the fields that a version has on the wire.
fn present(fields: &'static [Field], version: i16) -> impl Iterator<Item = &'static Field> {
    fields.iter().filter(move |field| field.tag.is_none() && field.is_in(version))
}

/// Returns the size of a type in bytes or, if that varies, the size of its length before KIP-482.
fn width(kind: &FieldType) -> usize {
    match kind {
        FieldType::Bool | FieldType::Int8 | FieldType::Struct(_) => 1,
        FieldType::Int16 | FieldType::Uint16 | FieldType::String => 2,
        FieldType::Int32 | FieldType::Bytes | FieldType::Array(_) | FieldType::Structs(_) => 4,
        FieldType::Int64 | FieldType::Float64 => 8,
        FieldType::Uuid => 16,
    }
}

/// Returns the frame of a request, with its length and header.
pub(super) fn encode(request: &TenantRequest, topic_id: TopicId) -> BytesMut {
    let (api, version) = (request.api.api(), request.version);
    let is_flexible = version >= api.request.flexible_since;
    let mut writer = Writer { request, topic_id, is_flexible, out: BytesMut::zeroed(LENGTH_BYTES) };
    writer.out.put_i16(api.key.0);
    writer.out.put_i16(version);
    // The correlation id, which the connection replaces, and a null client id.
    writer.out.put_i32(0);
    writer.out.put_i16(-1);
    writer.no_tagged_fields();
    writer.fields(api.request.fields);
    let length = (writer.out.len() - LENGTH_BYTES) as i32;
    writer.out[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    writer.out
}

struct Writer<'a> {
    request: &'a TenantRequest,
    topic_id: TopicId,
    is_flexible: bool,
    out: BytesMut,
}

impl Writer<'_> {
    fn fields(&mut self, fields: &'static [Field]) {
        let version = self.request.version;
        for field in present(fields, version) {
            let (value, is_nullable) = (self.request.api.value(field.name), version >= field.nullable_since);
            let is_array = matches!(field.kind, FieldType::Array(_) | FieldType::Structs(_));
            match value {
                None | Some(FieldValue::Null) if is_nullable && !is_array => self.length(&field.kind, -1),
                Some(FieldValue::Null) if is_nullable => self.length(&field.kind, -1),
                Some(FieldValue::Null | FieldValue::Empty) => self.length(&field.kind, 0),
                _ => self.value(&field.kind, value),
            }
        }
        self.no_tagged_fields();
    }

    fn no_tagged_fields(&mut self) {
        self.out.extend(self.is_flexible.then_some(0_u8));
    }

    /// Writes a length, in which -1 stands for null.
    fn length(&mut self, kind: &FieldType, length: i64) {
        match self.is_flexible && !matches!(kind, FieldType::Struct(_)) {
            true => varint::put_unsigned(&mut self.out, (length + 1) as u32),
            false => self.out.put_int(length, width(kind)),
        }
    }

    fn value(&mut self, kind: &FieldType, value: Option<FieldValue>) {
        let number = match value {
            Some(FieldValue::Number(number)) => number,
            Some(FieldValue::RequestId) => self.request.id as i64,
            _ => 0,
        };
        match kind {
            FieldType::Float64 => self.out.put_f64(number as f64),
            FieldType::Uuid if value == Some(FieldValue::TopicId) => self.out.put_slice(self.topic_id.0.as_bytes()),
            FieldType::Uuid => self.out.put_u128(0),
            FieldType::String | FieldType::Bytes => {
                let text = match value {
                    Some(FieldValue::Text(text)) => text.to_owned(),
                    Some(FieldValue::NameOf(subject)) => self.request.name_of(subject).to_owned(),
                    Some(FieldValue::RequestId) => number.to_string(),
                    _ => String::new(),
                };
                self.length(kind, text.len() as i64);
                self.out.put_slice(text.as_bytes());
            }
            FieldType::Array(element) => {
                self.length(kind, 1);
                self.value(element, value);
            }
            FieldType::Structs(fields) => {
                self.length(kind, 1);
                self.fields(fields);
            }
            FieldType::Struct(fields) => self.fields(fields),
            _ => self.out.put_int(number, width(kind)),
        }
    }
}

/// A value in a response.
#[derive(Debug)]
pub(super) enum ResponseValue {
    Number(i64),
    /// A string that is neither null nor empty.
    Text(String),
}

/// Returns the numbers and strings of a response at any depth, each with the name of its field, or `None` if the
/// response does not match its schema.
pub(super) fn decode(api: &Api, version: i16, frame: &[u8]) -> Option<Vec<(&'static str, ResponseValue)>> {
    let is_flexible = version >= api.response.flexible_since;
    let mut reader = Reader { version, is_flexible, rest: frame, values: Vec::new() };
    let _correlation_id = reader.rest.try_get_i32().ok()?;
    if api.response_header_version(version) == 1 {
        reader.skip_tagged_fields()?;
    }
    reader.fields(api.response.fields)?;
    reader.rest.is_empty().then_some(reader.values)
}

struct Reader<'a> {
    version: i16,
    is_flexible: bool,
    rest: &'a [u8],
    values: Vec<(&'static str, ResponseValue)>,
}

impl Reader<'_> {
    fn fields(&mut self, fields: &'static [Field]) -> Option<()> {
        for field in present(fields, self.version) {
            let may_be_absent = matches!(field.kind, FieldType::Struct(_)) && self.version >= field.nullable_since;
            if !may_be_absent || self.rest.try_get_i8().ok()? >= 0 {
                self.value(field.name, &field.kind)?;
            }
        }
        self.skip_tagged_fields()
    }

    fn skip_tagged_fields(&mut self) -> Option<()> {
        if self.is_flexible {
            guard::skip_tagged_fields(&mut self.rest, &MessageLimits::RESPONSE).ok()
        } else {
            Some(())
        }
    }

    /// Reads a signed number of the type's width.
    fn number(&mut self, kind: &FieldType) -> Option<i64> {
        let (first, others) = self.rest.split_off(..width(kind))?.split_first()?;
        Some(others.iter().fold(i64::from(*first as i8), |number, byte| number << 8 | i64::from(*byte)))
    }

    /// Reads a length. Null counts as empty.
    fn length(&mut self, kind: &FieldType) -> Option<usize> {
        let length = match self.is_flexible {
            true => i64::from(varint::take_unsigned(&mut self.rest)?) - 1,
            false => self.number(kind)?,
        };
        Some(length.max(0) as usize)
    }

    fn value(&mut self, name: &'static str, kind: &FieldType) -> Option<()> {
        match kind {
            FieldType::Float64 | FieldType::Uuid => self.rest = self.rest.get(width(kind)..)?,
            FieldType::String | FieldType::Bytes => {
                let length = self.length(kind)?;
                let text = String::from_utf8_lossy(self.rest.split_off(..length)?);
                self.values.extend((length > 0).then(|| (name, ResponseValue::Text(text.into_owned()))));
            }
            FieldType::Array(element) => (0..self.length(kind)?).try_for_each(|_| self.value(name, element))?,
            FieldType::Structs(fields) => (0..self.length(kind)?).try_for_each(|_| self.fields(fields))?,
            FieldType::Struct(fields) => self.fields(fields)?,
            _ => {
                let number = self.number(kind)?;
                self.values.push((name, ResponseValue::Number(number)));
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::requests::TENANT_APIS;
    use protocol::{api::Plane, frame::parse_request_head, ids::BrokerId};

    #[test]
    fn every_request_of_tenants_matches_its_schema_in_every_version() {
        for (api, version) in TENANT_APIS.iter().flat_map(|api| api.versions().map(move |version| (api, version))) {
            let [topic, group, transactional_id] = ["orders", "readers", "payments"].map(String::from);
            let broker = BrokerId(1);
            let request = TenantRequest { id: 1, user: "alice", broker, api, version, topic, group, transactional_id };
            let frame = encode(&request, TopicId::ZERO).freeze().slice(LENGTH_BYTES..);
            let body = parse_request_head(frame, Plane::Client).unwrap().body;
            let length = guard::check(api.api().request, version, &body, &MessageLimits::REQUEST);
            assert_eq!(length.ok(), Some(body.len()), "{request}");
        }
    }
}
