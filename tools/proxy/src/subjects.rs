//! Pure. The topics, partitions and groups that a message is about, found by the names that Kafka's schemas give to
//! their fields.

use collections::SortedMap;
use protocol::guard::schema::{Field, FieldType};
use protocol::tree::{Struct, Value};
use serde::Serialize;

/// The arrays with a struct for each topic, and the fields of such a struct.
pub(crate) const TOPIC_LISTS: &[&str] =
    &["topics", "topic_data", "v3_and_below_topics", "responses", "results", "results_by_topic_v3_and_below"];
pub(crate) const TOPIC_NAME: &[&str] = &["name", "topic", "topic_name"];
pub(crate) const TOPIC_ID: &[&str] = &["topic_id"];
/// The array of DeleteTopics, which has only the names.
pub(crate) const TOPIC_NAME_LISTS: &[&str] = &["topic_names"];
/// The arrays in a topic's struct with a number or a struct for each partition, and the field of such a struct.
pub const PARTITION_LISTS: &[&str] =
    &["partitions", "partition_data", "partition_indexes", "partition_responses", "results_by_partition"];
pub(crate) const PARTITION_INDEX: &[&str] = &["index", "partition", "partition_index"];
/// The fields with a group id, or with an array of them. Those of FindCoordinator may also have transactional ids.
pub const GROUPS: &[&str] = &["group_id", "groups", "group_ids", "groups_names", "key", "coordinator_keys"];
/// The fields with a transactional id.
pub const TRANSACTIONAL_ID: &[&str] = &["transactional_id", "v3_and_below_transactional_id"];

/// After this many topics the names are learned anew.
const TOPIC_NAMES_MAX: usize = 100_000;

/// The names of topic ids. A client learns an id from a response that also has the name, so the proxy has seen it too.
#[derive(Default)]
pub struct TopicNames(SortedMap<Vec<u8>, String>);

impl TopicNames {
    pub(crate) fn learn(&mut self, metadata_response: &Struct) {
        if self.0.len() > TOPIC_NAMES_MAX {
            self.0.clear();
        }
        for topic in structs(metadata_response.get(TOPIC_LISTS)) {
            if let (Some(Value::Bytes(id)), Some(name)) = (topic.get(TOPIC_ID), topic.get(TOPIC_NAME))
                && let Some(name) = name.text().filter(|_| id.iter().any(|byte| *byte != 0))
            {
                self.0.insert(id.to_vec(), name.to_owned());
            }
        }
    }

    /// Returns the name of the topic that an element of a topic list is about.
    pub fn of<'a>(&'a self, element: &'a Value) -> Option<&'a str> {
        let Value::Struct(topic) = element else { return element.text() };
        let by_id = || match topic.get(TOPIC_ID)? {
            Value::Bytes(id) => self.0.get(&id[..]).map(String::as_str),
            _ => None,
        };
        topic.get(TOPIC_NAME).and_then(Value::text).or_else(by_id)
    }
}

/// What a request is about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Subjects {
    /// The partitions of each topic.
    pub topics: SortedMap<String, Vec<i32>>,
    /// The group ids.
    pub groups: Vec<String>,
    /// The transactional id of a producer's request.
    pub transactional_id: Option<String>,
}

impl Subjects {
    pub(crate) fn of(request: &Struct, names: &TopicNames) -> Self {
        let transactional_id = request.get(TRANSACTIONAL_ID).and_then(Value::text).map(str::to_owned);
        let mut subjects = Self { transactional_id, ..Self::default() };
        subjects.collect(request, names);
        // FindCoordinator's other key types.
        if request.get(&["key_type"]).and_then(Value::number).is_some_and(|kind| kind != 0) {
            subjects.groups.clear();
        }
        subjects
    }

    fn collect(&mut self, message: &Struct, names: &TopicNames) {
        for (field, value) in &message.fields {
            if GROUPS.contains(&field.name) {
                let ids = value.one_or_many().iter().filter_map(Value::text);
                self.groups.extend(ids.map(str::to_owned));
            }
            if !TOPIC_LISTS.contains(&field.name) && !TOPIC_NAME_LISTS.contains(&field.name) {
                for inner in structs(Some(value)) {
                    self.collect(inner, names);
                }
                continue;
            }
            for topic in value.elements() {
                let Some(name) = names.of(topic) else { continue };
                self.topics.entry(name.to_owned()).or_default().extend(partitions(topic));
            }
        }
    }
}

/// Returns the topic, the index and the struct of each partition in a message whose topics are at its top.
pub fn partition_structs<'a>(message: &'a Struct, names: &TopicNames) -> Vec<(String, i32, &'a Struct)> {
    let mut found = Vec::new();
    for element in message.get(TOPIC_LISTS).map(Value::elements).unwrap_or_default() {
        let (Value::Struct(topic), Some(name)) = (element, names.of(element)) else { continue };
        for partition in structs(topic.get(PARTITION_LISTS)) {
            let index = partition.get(PARTITION_INDEX).and_then(Value::number);
            found.extend(index.map(|index| (name.to_owned(), index as i32, partition)));
        }
    }
    found
}

/// Returns the elements of an array that are structs.
fn structs(list: Option<&Value>) -> impl Iterator<Item = &Struct> {
    let elements = list.map(Value::elements).unwrap_or_default().iter();
    elements.filter_map(|element| if let Value::Struct(inner) = element { Some(inner) } else { None })
}

/// Returns the partitions in an element of a topic list.
pub(crate) fn partitions(topic: &Value) -> impl Iterator<Item = i32> {
    let list = if let Value::Struct(topic) = topic { topic.get(PARTITION_LISTS) } else { None };
    list.map(Value::elements).unwrap_or_default().iter().filter_map(partition_index)
}

/// Returns the index of an element of a partition list.
pub(crate) fn partition_index(element: &Value) -> Option<i32> {
    let index = if let Value::Struct(partition) = element { partition.get(PARTITION_INDEX)? } else { element };
    index.number()?.try_into().ok()
}

/// Returns the fields of the structs in an array; none for another field.
pub(crate) fn element_fields(field: &Field) -> &'static [Field] {
    if let FieldType::Structs(fields) = field.kind { fields } else { &[] }
}

/// Returns whether a schema has a field with one of these names, at any depth.
pub fn has_field(fields: &[Field], names: &[&str]) -> bool {
    fields.iter().any(|field| names.contains(&field.name) || has_field(element_fields(field), names))
}

/// Returns the fields of the topics' structs in a schema.
pub fn topic_fields(fields: &[Field]) -> Option<&'static [Field]> {
    let is_topic =
        |inner: &&[Field]| inner.iter().any(|field| TOPIC_NAME.contains(&field.name) || TOPIC_ID.contains(&field.name));
    fields.iter().find_map(|field| {
        let inner = element_fields(field);
        Some(inner).filter(|inner| TOPIC_LISTS.contains(&field.name) && is_topic(inner)).or_else(|| topic_fields(inner))
    })
}
