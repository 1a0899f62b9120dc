//! Pure. Reduces a message of any API to phrases: some about the whole message, and some about each partition.
//!
//! The schemas show where the topics, the partitions, the groups and the errors are. Of all other fields, only those
//! that [`super::details`] lists are read, so no record, password or token can get into a trace.

use super::details::{Detail, Style};
use collections::{SortedMap, SortedSet};
use protocol::{
    error_code::ErrorCode,
    ids::{TopicId, TopicPartition},
    tree::{Struct, Value},
};
use std::fmt;

/// The most partitions that a line shows of one message.
pub const PARTS_MAX: usize = 4;
/// The most characters of an id or a reason that a client has chosen.
const TEXT_LENGTH_MAX: usize = 60;

/// A topic, or one of its partitions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The name of the topic, or its id if no topic has had that id.
    pub topic: String,
    /// The index of the partition.
    pub index: Option<i64>,
}

impl Subject {
    /// Returns whether this is the partition that is written as `topic-index`, or its topic.
    pub fn covers(&self, partition: &str) -> bool {
        let Some((topic, index)) = partition.rsplit_once('-') else { return false };
        topic == self.topic && self.index.is_none_or(|own| index.parse() == Ok(own))
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&shortened(&self.topic, TEXT_LENGTH_MAX))?;
        self.index.map_or(Ok(()), |index| write!(f, "-{index}"))
    }
}

/// What a message says about one topic or partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The topic or partition.
    pub subject: Subject,
    /// Its error, or else its essential fields.
    pub phrases: Vec<String>,
    /// Whether it has an error.
    pub is_error: bool,
}

/// What a request or a response says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The errors and the essential fields that concern no single partition.
    pub phrases: Vec<String>,
    /// The topics and the partitions, in the order of the message.
    pub parts: Vec<Part>,
    /// Further partitions that it concerns, such as those of an assignment.
    pub mentioned: SortedSet<Subject>,
    /// The groups that it concerns.
    pub groups: SortedSet<String>,
}

impl Summary {
    /// Returns a summary that consists of one phrase.
    pub fn of_phrase(phrase: impl Into<String>) -> Self {
        Self { phrases: vec![phrase.into()], ..Self::default() }
    }

    /// Returns every topic and partition that the message concerns.
    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.parts.iter().map(|part| &part.subject).chain(&self.mentioned)
    }
}

/// The names that stand for ids in messages.
#[derive(Debug, Default)]
pub struct IdNames {
    /// The name of each topic that has existed.
    pub topics: SortedMap<TopicId, String>,
    /// By member id, the name of the client that had it first.
    pub members: SortedMap<String, String>,
}

impl IdNames {
    fn topic(&self, id: TopicId) -> String {
        self.topics.get(&id).cloned().unwrap_or_else(|| id.to_string())
    }

    /// Returns a partition with the name of its topic.
    pub fn partition(&self, tp: TopicPartition) -> Subject {
        Subject { topic: self.topic(tp.topic_id), index: Some(tp.partition.0.into()) }
    }

    /// Returns the name of a member's client, or else its id.
    pub fn member(&self, id: &str) -> String {
        self.members.get(id).cloned().unwrap_or_else(|| format!("member {}", quoted(id)))
    }
}

/// Builds the summary of one message.
pub struct Summarizer<'a> {
    /// The names for the ids in the message.
    pub names: &'a IdNames,
    /// The name of the host that has sent the request.
    pub sender: &'a str,
    /// The summary so far.
    pub summary: Summary,
    details: &'static [Detail],
}

impl<'a> Summarizer<'a> {
    /// Returns the summary of a message, with these of its fields.
    pub fn summarize(message: &Struct, details: &'static [Detail], names: &'a IdNames, sender: &'a str) -> Summary {
        let mut summarizer = Self { names, sender, summary: Summary::default(), details };
        let phrases = summarizer.visit(message, "", None);
        Summary { phrases, ..summarizer.summary }
    }

    /// Adds the parts in a struct, which is in the field `field`. Returns the phrases that belong to no part.
    fn visit(&mut self, fields: &Struct, field: &str, outer_topic: Option<&str>) -> Vec<String> {
        self.note_groups(fields);
        let own_topic = self.topic_of(fields, field);
        let topic = own_topic.as_deref().or(outer_topic);
        let index = fields.find_number(&["partition_index", "partition", "partition_id", "index"]);
        let error = error_of(fields);
        let is_error = error.is_some();

        // The other fields of a struct with an error have only their defaults.
        let mut described = Vec::new();
        let mut phrases = error.unwrap_or_else(|| self.describe(fields, &mut described));
        let parts_before = self.summary.parts.len();
        if !is_error && index.is_none() {
            phrases.extend(self.visit_children(fields, &described, topic));
        }

        let is_part = index.is_some() || (own_topic.is_some() && self.summary.parts.len() == parts_before);
        match topic.filter(|_| is_part) {
            Some(topic) => {
                let subject = Subject { topic: topic.to_owned(), index };
                self.summary.parts.push(Part { subject, phrases, is_error });
                Vec::new()
            }
            None => phrases,
        }
    }

    fn visit_children(&mut self, fields: &Struct, described: &[&str], topic: Option<&str>) -> Vec<String> {
        let mut phrases = Vec::new();
        for (field, value) in fields.fields.iter().filter(|(field, _)| !described.contains(&field.name)) {
            let values = value.one_or_many();
            for value in values {
                match (value, topic) {
                    (Value::Struct(child), _) => {
                        let first_part = self.summary.parts.len();
                        let of_child = self.visit(child, field.name, topic);
                        let parts = &mut self.summary.parts[first_part..];
                        if values.len() == 1 || parts.is_empty() {
                            phrases.extend(of_child);
                            continue;
                        }
                        // Among several transactions or groups, it must be clear to which one a partition belongs.
                        for part in parts {
                            part.phrases.extend(of_child.iter().cloned());
                        }
                    }
                    (Value::Number(index), Some(topic))
                        if ["partitions", "partition_indexes"].contains(&field.name) =>
                    {
                        let subject = Subject { topic: topic.to_owned(), index: Some(*index) };
                        self.summary.parts.push(Part { subject, phrases: Vec::new(), is_error: false });
                    }
                    _ => {}
                }
            }
        }
        phrases
    }

    /// Returns the phrases for the essential fields of a struct, and adds to `described` the fields that need no more.
    fn describe(&mut self, fields: &Struct, described: &mut Vec<&'static str>) -> Vec<String> {
        let mut phrases = Vec::new();
        for &(name, style) in self.details {
            let Some(value) = fields.get(&[name]) else { continue };
            let phrase = style.phrase(value, self);
            if phrase.is_some() || matches!(style, Style::Hidden) {
                described.push(name);
            }
            phrases.extend(phrase);
        }
        phrases
    }

    /// Returns the name of the topic that a struct in the field `field` is about.
    pub fn topic_of(&self, fields: &Struct, field: &str) -> Option<String> {
        // Listeners, configs and assignors have a `name` too.
        let is_topic = field.contains("topic") || fields.has("topic_id") || fields.has("partitions");
        let keys: &[&str] = if is_topic { &["topic", "topic_name", "name"] } else { &["topic", "topic_name"] };
        fields.find_text(keys).map(str::to_owned).or_else(|| Some(self.names.topic(fields.topic_id()?)))
    }

    fn note_groups(&mut self, fields: &Struct) {
        let has_group_keys = fields.has("key_type") && fields.number("key_type") <= 0;
        for (field, value) in &fields.fields {
            let is_key = has_group_keys && ["key", "coordinator_keys"].contains(&field.name);
            if is_key || ["group_id", "group_ids", "groups", "groups_names"].contains(&field.name) {
                self.summary.groups.extend(value.one_or_many().iter().filter_map(Value::text).map(str::to_owned));
            }
        }
    }

    /// Writes a set of partitions as `orders-0,1 payments-2`, and notes that the message concerns them.
    pub fn mention(&mut self, partitions: impl IntoIterator<Item = (String, i64)>) -> String {
        let mut by_topic: SortedMap<String, SortedSet<i64>> = SortedMap::new();
        for (topic, index) in partitions {
            self.summary.mentioned.insert(Subject { topic: topic.clone(), index: Some(index) });
            by_topic.entry(topic).or_default().insert(index);
        }
        if by_topic.is_empty() {
            return "nothing".to_owned();
        }
        let topics = by_topic.iter().map(|(topic, indexes)| format!("{topic}-{}", joined(indexes, ",")));
        joined(topics, " ")
    }
}

/// Returns the error of a struct, with the leader to which it points (KIP-951).
fn error_of(fields: &Struct) -> Option<Vec<String>> {
    let code = fields.find_number(&["error_code", "partition_error_code"]).filter(|code| *code != 0)?;
    let mut phrases = vec![error_name(code)];
    if let Some(Value::Struct(leader)) = fields.get(&["current_leader"])
        && leader.number("leader_id") > 0
    {
        phrases.push(format!("leader {} in epoch {}", leader.number("leader_id"), leader.number("leader_epoch")));
    }
    Some(phrases)
}

/// Returns Kafka's name for an error code.
pub fn error_name(code: i64) -> String {
    ErrorCode::from_code(code as i16).map_or_else(|| format!("error {code}"), |error| error.to_string())
}

/// Writes items with a separator between them.
pub fn joined(items: impl IntoIterator<Item = impl ToString>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// Returns at most `length_max` characters of a text, with its control characters escaped.
pub fn shortened(text: &str, length_max: usize) -> String {
    let mut short = String::new();
    for (count, character) in text.chars().enumerate() {
        if count == length_max {
            short.push('…');
            break;
        }
        if character.is_control() {
            short.extend(character.escape_default());
        } else {
            short.push(character);
        }
    }
    short
}

/// Returns a text that a client has chosen, shortened, and in quotes unless it is one word.
pub fn quoted(text: &str) -> String {
    let short = shortened(text, TEXT_LENGTH_MAX);
    if short.is_empty() || short.contains(' ') { format!("\"{short}\"") } else { short }
}
