//! Makes a client send the *neighbours* of its requests: those that differ from an earlier one in a single field.
//!
//! A broker often asks whether a request is the same as the last one: a retry, or an unchanged partition of a session. If
//! it overlooks one field, only a neighbour shows that. A client that draws each field by itself hardly ever sends one.
//!
//! The new value comes from the request that the client has just drawn. So this code knows no API, and sends no value
//! that the client could not have sent by itself.

use super::inspect::call;
use client::Connection;
use collections::SortedMap;
use protocol::{
    api::{self, Api, ApiKey},
    frame::{LENGTH_BYTES, decode_body, encode_request, parse_request_head},
    guard::{
        MessageLimits,
        schema::{Field, FieldType},
    },
    messages::Request,
    tree::{Format, Struct, Value},
};
use runtime::rand;

/// One in so many requests is replaced by a neighbour of the last one.
const NEIGHBOUR_ONE_IN: u64 = 4;
/// The fields that continue a session. With their last values, a broker would look at no other field.
const SESSION_FIELDS: [&str; 3] = ["session_id", "session_epoch", "share_session_epoch"];
/// The fields that identify an element of an array. To change one alone could name a partition twice.
const KEY_FIELDS: [&str; 6] = ["name", "topic", "topic_id", "partition", "partition_index", "index"];

/// The requests of one sender.
#[derive(Default)]
pub(super) struct LastRequests {
    /// The last request of each API with its version, by the first version that has the same fields.
    by_layout: SortedMap<(ApiKey, i16), (i16, Struct)>,
}

impl LastRequests {
    /// Like [`call`], but at times sends a neighbour of the last request in place of the `drawn` one.
    pub async fn call<R: Request>(&mut self, connection: &Connection, version: i16, drawn: &R) -> Option<R::Response> {
        let choice = (rand::range(0..NEIGHBOUR_ONE_IN) == 0).then(rand::next);
        match self.neighbour(version, drawn, choice) {
            Some((version, neighbour)) => call(connection, version, &neighbour).await,
            None => call(connection, version, drawn).await,
        }
    }

    /// Like [`Self::call`], in the latest version.
    pub async fn ask<R: Request>(&mut self, connection: &Connection, drawn: &R) -> Option<R::Response> {
        self.call(connection, connection.version_of::<R>().ok()?, drawn).await
    }

    /// Returns the last request with one field, or else the version, of the `drawn` one. `choice` selects which. Returns
    /// `None` if the drawn request is to be sent. Either then counts as the last one.
    fn neighbour<R: Request>(&mut self, version: i16, drawn: &R, choice: Option<u64>) -> Option<(i16, R)> {
        let api = api::find(ApiKey(R::KEY)).expect("the API is in the table");
        let drawn = to_tree(api, version, drawn)?;
        let layout = (api.min..=version).find(|other| has_same_fields(api.request.fields, *other, version))?;
        let (Some(choice), Some((last_version, last))) = (choice, self.by_layout.get_mut(&(api.key, layout))) else {
            self.by_layout.insert((api.key, layout), (version, drawn));
            return None;
        };

        let mut differences = Vec::new();
        compare_structs(last, &drawn, &mut differences);
        let count = differences.len() + usize::from(*last_version != version);
        match differences.into_iter().nth(choice as usize % count.max(1)) {
            Some((old, new)) => *old = new.clone(),
            None => *last_version = version,
        }
        Some((*last_version, from_tree(api, *last_version, last)?))
    }
}

fn to_tree<R: Request>(api: &Api, version: i16, request: &R) -> Option<Struct> {
    let frame = encode_request(0, None, version, request).ok()?.freeze();
    let head = parse_request_head(frame.slice(LENGTH_BYTES..), api.planes[0]).ok()?;
    Format::of_request(&head).decode(&head.body, &MessageLimits::RESPONSE)
}

fn from_tree<R: Request>(api: &Api, version: i16, request: &Struct) -> Option<R> {
    let frame = Format::request(api, version).encode_request(0, request);
    decode_body(&parse_request_head(frame.slice(LENGTH_BYTES..), api.planes[0]).ok()?).ok()
}

fn has_same_fields(fields: &[Field], one_version: i16, other_version: i16) -> bool {
    fields.iter().all(|field| match field.kind {
        _ if field.is_in(one_version) != field.is_in(other_version) => false,
        FieldType::Struct(inner) | FieldType::Structs(inner) if field.is_in(one_version) => {
            has_same_fields(inner, one_version, other_version)
        }
        _ => true,
    })
}

/// Each value of the last request that the drawn one does not share, with the drawn value.
type Differences<'a> = Vec<(&'a mut Value, &'a Value)>;

/// Lists the differences of two structs, and continues the session in the `last` one.
fn compare_structs<'a>(last: &'a mut Struct, drawn: &'a Struct, differences: &mut Differences<'a>) {
    for (field, old) in &mut last.fields {
        let Some(new) = drawn.get(&[field.name]) else { continue };
        if SESSION_FIELDS.contains(&field.name) {
            *old = new.clone();
        } else {
            compare_values(old, new, differences);
        }
    }
}

fn compare_values<'a>(old: &'a mut Value, new: &'a Value, differences: &mut Differences<'a>) {
    if !is_same_thing(old, new) {
        differences.push((old, new));
        return;
    }
    match (old, new) {
        (Value::Struct(old), Value::Struct(new)) => compare_structs(old, new, differences),
        (Value::List(old), Value::List(new)) => {
            for (old, new) in old.iter_mut().zip(new) {
                compare_values(old, new, differences);
            }
        }
        _ => {}
    }
}

/// Returns whether two values are equal, apart from those fields of structs that do not identify them.
fn is_same_thing(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Null, Value::Null) => true,
        (Value::Number(one), Value::Number(other)) => one == other,
        (Value::Bytes(one), Value::Bytes(other)) => one == other,
        (Value::List(one), Value::List(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same_thing(one, other))
        }
        (Value::Struct(one), Value::Struct(other)) => {
            one.get(&KEY_FIELDS).zip(other.get(&KEY_FIELDS)).is_none_or(|(one, other)| is_same_thing(one, other))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::{
        EndTxnRequest, FetchRequest,
        fetch_request::{FetchPartition, FetchTopic},
    };

    /// Returns the neighbours of `last` for the first `count` choices.
    fn neighbours<R: Request>(last: (i16, &R), drawn: (i16, &R), count: u64) -> Vec<(i16, R)> {
        let neighbour = |choice| {
            let mut requests = LastRequests::default();
            assert!(requests.neighbour(last.0, last.1, Some(choice)).is_none());
            requests.neighbour(drawn.0, drawn.1, Some(choice))
        };
        (0..count).filter_map(neighbour).collect()
    }

    fn fetch(session_epoch: i32, partition: i32, offset: i64, bytes_max: i32) -> FetchRequest {
        let partition = FetchPartition::default().with_partition(partition).with_fetch_offset(offset);
        let topic = FetchTopic::default().with_partitions(vec![partition.with_partition_max_bytes(bytes_max)]);
        FetchRequest::default().with_session_epoch(session_epoch).with_topics(vec![topic])
    }

    #[test]
    fn neighbour_takes_one_field_or_the_version_from_drawn_request() {
        let end = |epoch, commits| EndTxnRequest::default().with_producer_epoch(epoch).with_committed(commits);
        let found = neighbours((4, &end(1, false)), (5, &end(2, true)), 3);
        assert_eq!(found, [(4, end(2, false)), (4, end(1, true)), (5, end(1, false))]);
    }

    #[test]
    fn neighbour_continues_session_and_changes_one_field_of_same_partition() {
        let found = neighbours((13, &fetch(1, 0, 5, 100)), (13, &fetch(2, 0, 6, 200)), 2);
        assert_eq!(found, [(13, fetch(2, 0, 6, 100)), (13, fetch(2, 0, 5, 200))]);

        let of_other_partition = fetch(2, 1, 6, 200);
        assert_eq!(neighbours((13, &fetch(1, 0, 5, 100)), (13, &of_other_partition), 1), [(13, of_other_partition)]);
    }

    #[test]
    fn request_has_no_neighbour_in_version_with_other_fields() {
        assert_eq!(neighbours((12, &fetch(1, 0, 5, 100)), (13, &fetch(2, 0, 6, 200)), 2), []);
    }
}
