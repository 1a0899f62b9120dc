//! Pure. Reads a record in the JSON form that [`super::write_json`] writes.
//!
//! The topic, the partition and the offset are left to the producer. The form shows binary data twice, as text and in
//! base64. If the two differ, someone has edited one, so the line is refused: either choice could discard the edit.

use super::{
    json::{LastHeaders, LossyText},
    json_node::JsonNode,
};
use crate::schema_registry::{RecordPart, SchemaEncoder};
use base64::{Engine, engine::general_purpose::STANDARD};
use client::{RecordHeader, producer::ProducerRecord};
use collections::SortedMap;
use protocol::ids::WallMillis;
use serde::de::{DeserializeOwned, IgnoredAny};

/// The fields of a key or a value.
#[derive(Default)]
struct PartFields<'a> {
    shown: Option<JsonNode<'a>>,
    base64: Option<JsonNode<'a>>,
    /// The id or the GUID of the schema with which `shown` was decoded.
    schema: Option<JsonNode<'a>>,
}

#[derive(Default)]
struct RecordFields<'a> {
    key: PartFields<'a>,
    value: PartFields<'a>,
    headers: Option<JsonNode<'a>>,
    headers_base64: Option<JsonNode<'a>>,
    timestamp: Option<JsonNode<'a>>,
}

/// Returns the record in a line. A part for which there is an encoder is written with its schema.
///
/// # Errors
/// A clause that says what is wrong with the line.
pub fn read_json(line: &[u8], encoders: &SortedMap<RecordPart, SchemaEncoder>) -> Result<ProducerRecord, String> {
    let text = str::from_utf8(line).map_err(|_| "it is not UTF-8: convert the input, as with iconv")?;
    let fields = RecordFields::of(text)?;
    if fields.value.shown.is_none() && fields.value.base64.is_none() {
        return Err(r#"it has no "value": write one, or "value": null for a tombstone"#.into());
    }

    let key = fields.key.bytes(RecordPart::Key, encoders.get(&RecordPart::Key))?;
    let value = fields.value.bytes(RecordPart::Value, encoders.get(&RecordPart::Value))?;
    let mut headers = fields.headers()?;
    // An encoder names its schema in the bytes, and a reader would prefer the header.
    headers.retain(|header| encoders.keys().all(|part| part.id_header() != header.key));
    let millis = parse::<Option<i64>>(fields.timestamp.unwrap_or(JsonNode::NULL));
    let millis = millis.ok_or(r#""timestamp" is not a whole number: write the milliseconds since 1970"#)?;
    // Kafka shows a missing timestamp as -1.
    let timestamp = millis.filter(|millis| *millis >= 0).map(WallMillis);
    Ok(ProducerRecord { key: key.map(Into::into), value: value.map(Into::into), headers, timestamp })
}

fn parse<T: DeserializeOwned>(node: JsonNode<'_>) -> Option<T> {
    let JsonNode::Json(json) = node else { return None };
    serde_json::from_str(json).ok()
}

/// Returns the contents of a string and the JSON of any other value, or `None` for `null`.
fn contents(node: JsonNode<'_>, name: &str) -> Result<Option<String>, String> {
    if node.is_string() {
        return parse(node).ok_or_else(|| format!("\"{name}\" has half of a surrogate pair, which is no character"));
    }
    Ok((!node.is_null()).then(|| node.text().into_owned()))
}

fn differs(name: &str) -> String {
    format!(r#""{name}" differs from "{name}_base64": remove the one that is out of date"#)
}

impl<'a> RecordFields<'a> {
    fn of(text: &'a str) -> Result<Self, String> {
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| {
            format!("it is not JSON at column {}: write one object in each line, as jq -c does", error.column())
        })?;
        let object = JsonNode::Json(text.trim());
        if !object.is_object() {
            return Err(r#"it is not an object: write {"key": .., "value": ..}"#.into());
        }

        let mut fields = Self::default();
        for (name, node) in object.fields() {
            let field = match &*name {
                "key" => &mut fields.key.shown,
                "key_base64" => &mut fields.key.base64,
                "key_schema_id" | "key_schema_guid" => &mut fields.key.schema,
                "value" => &mut fields.value.shown,
                "value_base64" => &mut fields.value.base64,
                "value_schema_id" | "value_schema_guid" => &mut fields.value.schema,
                "headers" => &mut fields.headers,
                "headers_base64" => &mut fields.headers_base64,
                "timestamp" => &mut fields.timestamp,
                "topic" | "partition" | "offset" | "delivery_count" | "key_error" | "value_error" => continue,
                _ => return Err(format!("a record has no field \"{name}\": write key, value, headers or timestamp")),
            };
            if field.replace(node).is_some() {
                return Err(format!("it has \"{name}\" twice: remove one"));
            }
        }
        Ok(fields)
    }

    fn headers(&self) -> Result<Vec<RecordHeader>, String> {
        let shown = self.headers.filter(|node| !node.is_null()).map(shown_headers).transpose()?;
        let Some(pairs) = self.headers_base64 else { return Ok(shown.unwrap_or_default()) };
        let exact =
            exact_headers(pairs).ok_or(r#""headers_base64" is not a list of pairs, such as [["id", "AQ=="]]"#)?;

        let as_shown = |headers: &[RecordHeader]| serde_json::to_value(LastHeaders::new(headers)).ok();
        if shown.is_some_and(|shown| as_shown(&shown) != as_shown(&exact)) {
            return Err(differs("headers"));
        }
        Ok(exact)
    }
}

fn shown_headers(object: JsonNode<'_>) -> Result<Vec<RecordHeader>, String> {
    if !object.is_object() {
        return Err(r#""headers" is not an object: write {"name": "value"}"#.into());
    }
    let mut headers = Vec::new();
    for (key, node) in object.fields() {
        let value = contents(node, &key)?.map(Into::into);
        headers.push(RecordHeader { key: key.into_owned(), value });
    }
    Ok(headers)
}

fn exact_headers(pairs: JsonNode<'_>) -> Option<Vec<RecordHeader>> {
    let mut headers = Vec::new();
    for (key, base64) in parse::<Vec<(String, Option<String>)>>(pairs)? {
        let value = base64.map(|base64| STANDARD.decode(base64)).transpose().ok()?;
        headers.push(RecordHeader { key, value: value.map(Into::into) });
    }
    Some(headers)
}

impl PartFields<'_> {
    fn bytes(&self, part: RecordPart, encoder: Option<&SchemaEncoder>) -> Result<Option<Vec<u8>>, String> {
        let name = part.name();
        let text = match (self.shown, self.schema) {
            // Which schema the id names depends on the registry, and the JSON does not name its Protobuf message.
            (_, Some(schema)) if encoder.is_none() => {
                return Err(format!(
                    "the {name} was decoded with schema {}: write --{name}-schema to encode it again, or copy its bytes \
                     with `gregor consume --raw`",
                    schema.text()
                ));
            }
            (Some(JsonNode::Json(json)), Some(_)) => Some(json.as_bytes().to_vec()),
            _ => self.plain_bytes(name)?,
        };
        match (text, encoder) {
            (Some(text), Some(encoder)) => encoder.encode(&text).map(Some).map_err(|why| format!("the {name} {why}")),
            (text, _) => Ok(text),
        }
    }

    fn plain_bytes(&self, name: &str) -> Result<Option<Vec<u8>>, String> {
        let shown = self.shown.map(|node| contents(node, name)).transpose()?;
        let Some(base64) = self.base64 else { return Ok(shown.flatten().map(String::into_bytes)) };
        let exact = parse::<String>(base64).and_then(|text| STANDARD.decode(text).ok());
        let exact = exact.ok_or_else(|| format!("\"{name}_base64\" is not a string in base64"))?;

        if shown.is_some_and(|shown| shown != Some(LossyText(&exact).to_string())) {
            return Err(differs(name));
        }
        Ok(Some(exact))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{records::write_json, schema_registry::RecordDecoder};
    use client::{ConsumerRecord, LeaderEpoch, Offset, PartitionIndex, TimestampType, TopicId};
    use proptest::{collection::vec, option, prelude::*, test_runner::RngSeed};

    fn read(line: &str) -> Result<ProducerRecord, String> {
        read_json(line.as_bytes(), &SortedMap::new())
    }

    fn nullable_bytes() -> impl Strategy<Value = Option<Vec<u8>>> {
        option::of(prop_oneof![vec(any::<u8>(), 0..8), "(?s).{0,6}".prop_map(String::into_bytes)])
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn record_survives_its_json_form(
            key in nullable_bytes(),
            value in nullable_bytes(),
            headers in vec(("[ab\"é]{0,2}", nullable_bytes()), 0..4),
            millis in 0..i64::MAX,
        ) {
            let header = |(key, value): (String, Option<Vec<u8>>)| RecordHeader { key, value: value.map(Into::into) };
            let stored = ConsumerRecord {
                key: key.map(Into::into),
                value: value.map(Into::into),
                headers: headers.into_iter().map(header).collect(),
                timestamp: WallMillis(millis),
                topic: "orders".into(),
                topic_id: TopicId::ZERO,
                partition: PartitionIndex(2),
                offset: Offset(5),
                leader_epoch: LeaderEpoch(0),
                timestamp_type: TimestampType::CreateTime,
            };
            let mut line = Vec::new();
            write_json(&RecordDecoder::new(None, None).decode(&stored), Some(1), &mut line).unwrap();

            let ConsumerRecord { key, value, headers, timestamp, .. } = stored;
            let expected = ProducerRecord { key, value, headers, timestamp: Some(timestamp) };
            prop_assert_eq!(read_json(&line, &SortedMap::new()), Ok(expected));
        }
    }

    #[test]
    fn value_that_is_no_string_is_written_as_its_json_with_all_digits() {
        let record = read(r#" {"key": 7, "value": {"n": 123456789012345678901234.50}, "timestamp": -1} "#);
        assert_eq!(record, Ok(ProducerRecord::value(r#"{"n": 123456789012345678901234.50}"#).with_key("7")));
    }

    #[test]
    fn line_that_could_be_misread_is_refused_with_its_cause() {
        for (line, expected) in [
            ("{", "not JSON at column 1"),
            (r#"{"value": "a"} {"value": "b"}"#, "not JSON at column 16"),
            ("[1]", "not an object"),
            (r#"{"key": "a"}"#, "null for a tombstone"),
            (r#"{"payload": "a"}"#, r#"no field "payload""#),
            (r#"{"value": "a", "value": "b"}"#, "twice"),
            (r#"{"value": "\ud800"}"#, "surrogate"),
            (r#"{"value": "edited", "value_base64": "/w=="}"#, r#""value" differs from "value_base64""#),
            (r#"{"value": null, "value_base64": "/w=="}"#, "differs"),
            (r#"{"value_base64": "?"}"#, "not a string in base64"),
            (r#"{"value": "", "headers": {"new": ""}, "headers_base64": [["a", "/w=="]]}"#, r#""headers" differs"#),
            (r#"{"value": "", "headers": ["a", "b"]}"#, r#""headers" is not an object"#),
            (r#"{"value": "", "timestamp": "today"}"#, "milliseconds"),
            (r#"{"value": {"a": 1}, "value_schema_id": 7}"#, "decoded with schema 7: write --value-schema"),
        ] {
            let error = read(line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
