//! Pure. Makes each ShareFetch request name all partitions of its share session (KIP-932).
//!
//! A client names a partition once, and a share session cannot be turned down as a fetch session can. With all
//! partitions in each request, a fault can select one, and can take it out of the session until the next request.

use crate::subjects::{self, PARTITION_INDEX, PARTITION_LISTS, TOPIC_ID, TOPIC_LISTS};
use bytes::Bytes;
use collections::{SortedMap, SortedSet};
use protocol::tree::{Format, Struct, Value};

const EPOCH: &str = "share_session_epoch";
const FORGOTTEN: &[&str] = &["forgotten_topics_data"];

/// Topic ids and partition indexes.
type Partitions = SortedSet<(Bytes, i32)>;

/// The partitions of the sessions on one connection, by group and member. A session ends with its connection.
#[derive(Default)]
pub struct ShareSessions(SortedMap<(String, String), Partitions>);

impl ShareSessions {
    /// Adds the partitions that a ShareFetch request leaves out.
    pub fn complete(&mut self, format: Format, request: &mut Struct) {
        let key = (request.text("group_id").to_owned(), request.text("member_id").to_owned());
        let mut session = self.0.remove(&key).filter(|_| request.number(EPOCH) > 0).unwrap_or_default();
        let [named, forgotten] = [TOPIC_LISTS, FORGOTTEN]
            .map(|list| partitions_in(request.get(list).map(Value::elements).unwrap_or_default()));
        session.extend(named);
        session.retain(|partition| !forgotten.contains(partition));
        if request.number(EPOCH) >= 0 {
            // A request that renews locks fetches nothing (KIP-1222).
            if request.number("is_renew_ack") != 1 {
                add(format, request, TOPIC_LISTS, &session);
            }
            self.0.insert(key, session);
        }
    }
}

/// Keeps a ShareFetch request from acquiring records of the `withheld` topics, which would use up their deliveries.
pub fn forget(format: Format, request: &mut Struct, withheld: &[Value]) {
    if request.number(EPOCH) > 0 {
        add(format, request, FORGOTTEN, &partitions_in(withheld));
    }
}

fn id_of(topic: &Value) -> Option<&Bytes> {
    let Value::Struct(topic) = topic else { return None };
    if let Value::Bytes(id) = topic.get(TOPIC_ID)? { Some(id) } else { None }
}

fn partitions_in(topics: &[Value]) -> Partitions {
    let mut all = Partitions::new();
    for topic in topics {
        // A slice would keep the whole request in memory.
        let Some(id) = id_of(topic).map(|id| Bytes::copy_from_slice(id)) else { continue };
        all.extend(subjects::partitions(topic).map(|index| (id.clone(), index)));
    }
    all
}

/// Adds the partitions that a list of topics lacks.
fn add(format: Format, request: &mut Struct, list: &[&str], partitions: &Partitions) {
    let found = request.fields.iter_mut().find(|(field, _)| list.contains(&field.name));
    let Some((field, Value::List(topics))) = found else { return };
    let present = partitions_in(topics);
    for (id, index) in partitions.iter().filter(|partition| !present.contains(*partition)) {
        let position = topics.iter().rposition(|topic| id_of(topic) == Some(id)).unwrap_or_else(|| {
            let mut topic = format.blank(subjects::element_fields(field));
            topic.set(TOPIC_ID, Value::Bytes(id.clone()));
            topics.push(Value::Struct(topic));
            topics.len() - 1
        });
        let Value::Struct(topic) = &mut topics[position] else { continue };
        let found = topic.fields.iter_mut().find(|(field, _)| PARTITION_LISTS.contains(&field.name));
        let Some((field, Value::List(elements))) = found else { continue };
        let index = Value::Number((*index).into());
        elements.push(match subjects::element_fields(field) {
            [] => index,
            fields => {
                let mut partition = format.blank(fields);
                partition.set(PARTITION_INDEX, index);
                Value::Struct(partition)
            }
        });
    }
}
