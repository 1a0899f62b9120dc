use super::*;
use protocol::{
    api::{API_TABLE, Api},
    error_code::ErrorCode,
    frame::LENGTH_BYTES,
    guard::schema::FieldType,
    ids::TopicId,
};
use uuid::Uuid;

const SECRET: &str = "hunter2";

fn decoder() -> CallDecoder {
    let topics = [(TopicId(Uuid::from_u128(7)), "orders".to_owned())].into();
    let members = [("m-1".to_owned(), "consumer 1".to_owned())].into();
    CallDecoder::new(IdNames { topics, members })
}

fn text(text: &'static str) -> Value {
    Value::Bytes(Bytes::from_static(text.as_bytes()))
}

/// Builds a message with these values. Each array has one element, the topic is orders, and opaque bytes are a secret.
fn message(format: Format, values: &[(&str, Value)]) -> Struct {
    format.build(format.schema.fields, &|field, kind| {
        let given = values.iter().find(|(name, _)| *name == field.name).map(|(_, value)| value.clone());
        given.or(match kind {
            FieldType::Uuid => Some(Value::Number(7)),
            FieldType::Bytes => Some(text(SECRET)),
            _ => None,
        })
    })
}

fn request(api: &Api, version: i16, values: &[(&str, Value)]) -> Bytes {
    let format = Format::request(api, version);
    format.encode_request(1, &message(format, values)).slice(LENGTH_BYTES..)
}

fn response(api: &Api, version: i16, values: &[(&str, Value)]) -> Bytes {
    let format = Format::response(api, version);
    format.encode_response(1, &message(format, values))
}

fn line(decoder: &mut CallDecoder, key: ApiKey, asked: &[(&str, Value)], answered: &[(&str, Value)]) -> String {
    let api = api::find(key).unwrap();
    let call = decoder.decode("consumer 2", 1, &request(api, api.max, asked), Some(&response(api, api.max, answered)));
    let (request, response) = call.texts(None);
    format!("{request}: {response}")
}

#[test]
fn incremental_fetch_shows_offsets_of_its_session() {
    let mut decoder = decoder();
    let none = || Value::List(Vec::new());
    let session = || ("session_id", Value::Number(9));
    let full = [("fetch_offset", Value::Number(34)), ("forgotten_topics_data", none())];
    line(&mut decoder, api::FETCH, &full, &[session()]);

    let next = [session(), ("session_epoch", Value::Number(1)), ("topics", none()), ("forgotten_topics_data", none())];
    assert_eq!(
        line(&mut decoder, api::FETCH, &next, &[session(), ("responses", none())]),
        "Fetch orders-0 from 34, epoch 0, last fetched epoch 0: nothing new"
    );
}

#[test]
fn member_is_named_when_another_client_uses_its_id() {
    let asked = [("group_id", text("g\n")), ("member_id", text("m-1")), ("generation_id", Value::Number(3))];
    let answered = [("error_code", Value::Number(ErrorCode::IllegalGeneration.code().into()))];
    assert_eq!(
        line(&mut decoder(), api::HEARTBEAT, &asked, &answered),
        "Heartbeat group g\\n, as consumer 1, generation 3: ILLEGAL_GENERATION"
    );
}

#[test]
fn unlisted_api_shows_partitions_and_errors() {
    let name = || ("name", text("orders"));
    let answered = [name(), ("error_code", Value::Number(ErrorCode::NotLeaderOrFollower.code().into()))];
    assert_eq!(
        line(&mut decoder(), api::DESCRIBE_PRODUCERS, &[name()], &answered),
        "DescribeProducers orders-0: NOT_LEADER_OR_FOLLOWER"
    );
}

#[test]
fn no_api_shows_opaque_bytes_or_panics_when_truncated() {
    for api in API_TABLE {
        for version in [api.min, api.max] {
            let request = request(api, version, &[("value", text(SECRET))]);
            let response = response(api, version, &[("value", text(SECRET))]);
            for length in 0..=request.len() {
                let texts = decoder().decode("producer 1", 1, &request.slice(..length), Some(&response)).texts(None);
                assert!(!format!("{texts:?}").contains(SECRET), "{texts:?}");
            }
        }
    }
}
