//! Pure. Writes a tenant's request and reads its response from the schema of the API, in any version and without the
//! codec that the brokers use. Tagged fields are neither written nor read.

use crate::{
    access::requests::FieldValue,
    event::{NamedPartition, TenantRequest},
};
use bytes::{Bytes, BytesMut};
use protocol::{
    api::Api,
    guard::schema::{Field, FieldType},
    ids::TopicId,
    tree::{Format, Struct, Value},
};

/// Returns the frame of a request, with its length and header. The connection replaces its correlation id.
pub(super) fn encode(request: &TenantRequest, topic_id: TopicId) -> BytesMut {
    let format = Format::request(request.api.api(), request.version);
    let message = format.build(format.schema.fields, &|field, kind| choose(request, topic_id, field, kind));
    format.encode_request(0, &message).into()
}

/// Returns the value of a field, or of its element, unless that is the default of [`Format::build`].
fn choose(request: &TenantRequest, topic_id: TopicId, field: &Field, kind: FieldType) -> Option<Value> {
    let is_nullable = request.version >= field.nullable_since;
    let is_array = matches!(field.kind, FieldType::Array(_) | FieldType::Structs(_));
    let bytes = |bytes: &[u8]| Some(Value::Bytes(Bytes::copy_from_slice(bytes)));
    match (request.api.value(field.name), kind) {
        (None, _) if is_nullable && !is_array => Some(Value::Null),
        (Some(FieldValue::Null), _) if is_nullable => Some(Value::Null),
        (Some(FieldValue::Null | FieldValue::Empty), _) if is_array => Some(Value::List(Vec::new())),
        (Some(FieldValue::TopicId), FieldType::Uuid) => bytes(topic_id.0.as_bytes()),
        (Some(FieldValue::Text(text)), FieldType::String | FieldType::Bytes) => bytes(text.as_bytes()),
        (Some(FieldValue::NameOf(of)), FieldType::String | FieldType::Bytes) => bytes(request.name_of(of).as_bytes()),
        (Some(FieldValue::RequestId), FieldType::String | FieldType::Bytes) => bytes(request.id.to_string().as_bytes()),
        (_, FieldType::Array(_) | FieldType::Structs(_) | FieldType::Struct(_)) => None,
        (_, FieldType::String | FieldType::Bytes | FieldType::Uuid) => None,
        (Some(FieldValue::Number(number)), _) => Some(Value::Number(number)),
        (Some(FieldValue::RequestId), _) => Some(Value::Number(request.id as i64)),
        _ => None,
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
/// response does not match its schema. Where a version has only the id of the topic `known`, that counts as its name.
pub(super) fn decode(
    api: &Api,
    version: i16,
    frame: &Bytes,
    known: &NamedPartition,
) -> Option<Vec<(&'static str, ResponseValue)>> {
    let mut values = Vec::new();
    flatten(&Format::response(api, version).decode_response(frame)?, known, &mut values);
    Some(values)
}

fn flatten(parent: &Struct, known: &NamedPartition, values: &mut Vec<(&'static str, ResponseValue)>) {
    if parent.topic_id() == Some(known.topic_id) && parent.get(&["name"]).is_none() {
        values.push(("name", ResponseValue::Text(known.topic.to_string())));
    }
    for (field, value) in parent.fields.iter().filter(|(field, _)| field.tag.is_none()) {
        let is_text = matches!(field.kind, FieldType::String | FieldType::Bytes | FieldType::Array(FieldType::String));
        for value in value.one_or_many() {
            match value {
                Value::Number(number) => values.push((field.name, ResponseValue::Number(*number))),
                Value::Bytes(bytes) if is_text && !bytes.is_empty() => {
                    values.push((field.name, ResponseValue::Text(String::from_utf8_lossy(bytes).into_owned())));
                }
                Value::Struct(inner) => flatten(inner, known, values),
                Value::Null | Value::Bytes(_) | Value::List(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::requests::TENANT_APIS;
    use protocol::{
        api::Plane,
        frame::{LENGTH_BYTES, parse_request_head},
        guard::{self, MessageLimits},
        ids::BrokerId,
    };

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
