//! Pure. Puts an error into a response, for any API, where a broker would put it: in the outermost struct that has an
//! error code and concerns only the selected topic and partition. The rest of the request succeeds.
//!
//! A request that must not take effect is answered by the proxy, or forwarded without the selected partitions. One
//! that only reads is forwarded whole, and its response is edited.

use crate::subjects::{
    self, GROUPS, PARTITION_INDEX, PARTITION_LISTS, Subjects, TOPIC_ID, TOPIC_LISTS, TOPIC_NAME, TOPIC_NAME_LISTS,
    TopicNames, element_fields,
};
use protocol::{
    api::{self, Api},
    error_code::ErrorCode,
    guard::schema::Field,
    tree::{Format, Struct, Value},
};

const ERROR_CODE: &[&str] = &["error_code", "partition_error_code"];

/// The other fields that say what a result is about. An error keeps them, or the client could not place it.
const RESULT_KEYS: [&str; 9] = [
    "resource_type",
    "resource_name",
    "transactional_id",
    "user",
    "entity",
    "log_dir",
    "feature",
    "member_id",
    "group_instance_id",
];

/// The part of a request that a fault is about.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The topic, or `None` for all.
    pub topic: Option<String>,
    /// The partition of that topic, or `None` for all.
    pub partition: Option<i32>,
    /// The group, or `None` for all.
    pub group: Option<String>,
}

/// An error, and the part of a request that gets it.
#[derive(Clone, Debug)]
pub struct Rejection {
    /// The error.
    pub code: ErrorCode,
    /// The part that gets it.
    pub selection: Selection,
}

/// A function of a struct that has an error code, and of the fields of its schema.
type ResultVisitor<'a> = dyn FnMut(&'static [Field], &mut Struct) + 'a;

/// Returns whether the requests of an API change nothing that a client could notice. The exception is a Metadata
/// request that names topics, which may create them.
pub fn only_reads(api: &Api) -> bool {
    let others = [api::FETCH, api::METADATA, api::OFFSET_FETCH, api::FIND_COORDINATOR, api::OFFSET_FOR_LEADER_EPOCH];
    api.name.contains("Describe") || api.name.starts_with("List") || others.contains(&api.key)
}

/// Returns whether the proxy can respond with an error to a request that it has not forwarded.
pub fn can_withhold(api: &Api, selects_topic: bool) -> bool {
    let has_topic_list = |fields: &[Field]| {
        fields.iter().any(|field| TOPIC_LISTS.contains(&field.name)) && subjects::topic_fields(fields).is_some()
    };
    let has_own_code = api.response.fields.iter().any(|field| ERROR_CODE.contains(&field.name));
    (has_own_code && !selects_topic) || (has_topic_list(api.request.fields) && has_topic_list(api.response.fields))
}

/// Returns whether a response has error codes for single topics or partitions.
pub fn has_topic_errors(api: &Api) -> bool {
    subjects::topic_fields(api.response.fields).is_some_and(|fields| subjects::has_field(fields, ERROR_CODE))
}

impl Selection {
    /// Returns whether a request that is about `subjects` has the selected part.
    pub fn matches(&self, subjects: &Subjects) -> bool {
        let has_partition = |all: &Vec<i32>| self.partition.is_none_or(|index| all.contains(&index));
        self.group.as_ref().is_none_or(|group| subjects.groups.contains(group))
            && self.topic.as_ref().is_none_or(|topic| subjects.topics.get(topic).is_some_and(has_partition))
    }

    /// Returns whether a broker's response shows that some of the selected part has taken effect.
    pub fn has_succeeded(&self, mut response: Struct, names: &TopicNames) -> bool {
        let code = |result: &Struct| result.get(ERROR_CODE).and_then(Value::number).unwrap_or(0);
        let mut codes = Vec::new();
        self.visit(&mut response, names, self.topic.is_none(), &mut |_, result| codes.push(code(result)));
        code(&response) == 0 && (codes.is_empty() || codes.contains(&0))
    }

    /// Visits the selected results below `parent`. `is_selected` says whether that concerns only the selected topic.
    fn visit(&self, parent: &mut Struct, names: &TopicNames, is_selected: bool, visitor: &mut ResultVisitor<'_>) {
        for (field, value) in &mut parent.fields {
            let Value::List(elements) = value else { continue };
            let is_topic = TOPIC_LISTS.contains(&field.name);
            let is_partition = PARTITION_LISTS.contains(&field.name);
            for element in elements {
                if (is_topic && !self.has_topic(element, names)) || (is_partition && !self.has_partition(element)) {
                    continue;
                }
                let Value::Struct(inner) = element else { continue };
                let group = inner.get(GROUPS).and_then(Value::text);
                if group.zip(self.group.as_deref()).is_some_and(|(own, selected)| own != selected) {
                    continue;
                }
                let is_selected = is_selected || is_topic;
                if is_selected && (is_partition || self.partition.is_none()) && inner.get(ERROR_CODE).is_some() {
                    visitor(element_fields(field), inner);
                } else {
                    self.visit(inner, names, is_selected, visitor);
                }
            }
        }
    }

    fn has_topic(&self, element: &Value, names: &TopicNames) -> bool {
        self.topic.as_deref().is_none_or(|topic| names.of(element) == Some(topic))
    }

    fn has_partition(&self, partition: &Value) -> bool {
        self.partition.is_none_or(|index| subjects::partition_index(partition) == Some(index))
    }
}

impl Rejection {
    /// Replaces the selected results in a broker's response. Returns false if it has none.
    pub fn edit(&self, api: &Api, format: Format, response: &mut Struct, names: &TopicNames) -> bool {
        let mut is_edited = self.is_for_whole(api) && self.fail(format, format.schema.fields, response);
        if !is_edited {
            let mut fail = |fields, result: &mut Struct| is_edited |= self.fail(format, fields, result);
            self.selection.visit(response, names, self.selection.topic.is_none(), &mut fail);
        }
        is_edited
    }

    /// The top-level codes of these APIs are only about the session, the group or the connection.
    fn is_for_whole(&self, api: &Api) -> bool {
        self.selection.topic.is_none()
            && match api.key {
                api::FETCH => self.code.name().contains("FETCH_SESSION"),
                api::SHARE_FETCH | api::SHARE_ACKNOWLEDGE => {
                    ["SHARE_SESSION", "GROUP", "MEMBER"].iter().any(|word| self.code.name().contains(word))
                }
                api::METADATA => self.code == ErrorCode::RebootstrapRequired,
                _ => true,
            }
    }

    /// Leaves nothing of a struct but what it is about and the error. Returns false if it has no error code.
    fn fail(&self, format: Format, fields: &'static [Field], result: &mut Struct) -> bool {
        if result.get(ERROR_CODE).is_none() {
            return false;
        }
        let mut failed = format.blank(fields);
        let keys = [TOPIC_NAME, TOPIC_ID, PARTITION_INDEX, &RESULT_KEYS].concat();
        for (field, value) in &result.fields {
            if keys.contains(&field.name) || (GROUPS.contains(&field.name) && value.text().is_some()) {
                failed.set(&[field.name], value.clone());
            }
        }
        for names in [ERROR_CODE, &["acknowledge_error_code"]] {
            failed.set(names, Value::Number(self.code.code().into()));
        }
        *result = failed;
        true
    }

    /// Returns the response to a whole request, if one error code says it all.
    pub fn whole_response(&self, api: &Api, format: Format) -> Option<Struct> {
        let mut response = format.blank(format.schema.fields);
        (self.is_for_whole(api) && self.fail(format, format.schema.fields, &mut response)).then_some(response)
    }

    /// Removes the selected topics or partitions from a request. Returns them, and whether anything is left to forward.
    pub fn withhold(&self, request: &mut Struct, names: &TopicNames) -> (Vec<Value>, bool) {
        let lists = [TOPIC_LISTS, TOPIC_NAME_LISTS].concat();
        let Some(Value::List(topics)) = request.get_mut(&lists) else { return (Vec::new(), false) };
        let mut withheld = Vec::new();
        topics.retain_mut(|topic| {
            if !self.selection.has_topic(topic, names) {
                return true;
            }
            let mut taken = topic.clone();
            let mut is_left = false;
            if let (Value::Struct(topic), Value::Struct(taken)) = (topic, &mut taken)
                && let Some(Value::List(partitions)) = topic.get_mut(PARTITION_LISTS)
            {
                taken.set(
                    PARTITION_LISTS,
                    Value::List(partitions.extract_if(.., |it| self.selection.has_partition(it)).collect()),
                );
                is_left = !partitions.is_empty();
            }
            withheld.push(taken);
            is_left
        });
        (withheld, !topics.is_empty())
    }

    /// Adds the results for what [`Self::withhold`] has returned.
    pub fn add_results(&self, format: Format, response: &mut Struct, withheld: &[Value], names: &TopicNames) {
        let list = response.fields.iter_mut().find(|(field, _)| TOPIC_LISTS.contains(&field.name));
        let Some((field, Value::List(results))) = list else { return };
        for topic in withheld {
            let mut result = self.topic_result(format, element_fields(field), topic);
            // Clients expect each topic once.
            let is_whole = result.get(ERROR_CODE).is_some();
            results.retain(|other| !is_whole || names.of(other).is_none() || names.of(other) != names.of(topic));
            let same = results.iter_mut().find(|other| names.of(other).is_some() && names.of(other) == names.of(topic));
            if let Some(Value::Struct(same)) = same
                && let (Some(Value::List(all)), Some(Value::List(own))) =
                    (same.get_mut(PARTITION_LISTS), result.get_mut(PARTITION_LISTS))
            {
                all.append(own);
            } else {
                results.push(Value::Struct(result));
            }
        }
    }

    fn topic_result(&self, format: Format, fields: &'static [Field], topic: &Value) -> Struct {
        let mut result = format.blank(fields);
        for names in [TOPIC_NAME, TOPIC_ID] {
            let value = if let Value::Struct(topic) = topic { topic.get(names) } else { None };
            if let Some(value) = value.or((names == TOPIC_NAME && topic.text().is_some()).then_some(topic)) {
                result.set(names, value.clone());
            }
        }
        let list = fields.iter().find(|field| PARTITION_LISTS.contains(&field.name));
        if let (false, Some(fields)) = (self.fail(format, fields, &mut result), list.map(element_fields)) {
            let failed = |index: i32| {
                let mut partition = format.blank(fields);
                partition.set(PARTITION_INDEX, Value::Number(index.into()));
                self.fail(format, fields, &mut partition);
                Value::Struct(partition)
            };
            result.set(PARTITION_LISTS, Value::List(subjects::partitions(topic).map(failed).collect()));
        }
        result
    }
}
