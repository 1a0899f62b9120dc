//! Pure. Splits a record, a response or a row into its words and numbers, and names each after its field.
//!
//! In JSON, a field has a name. In other text, the preceding word takes its place, as in `orderId=17` or `/orders/17`.

use protocol::record_batch::RecordHeader;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::{Uuid, fmt::Hyphenated};

/// The subject of `aggregateId`, and of the `id` in an envelope's payload.
pub(super) const AGGREGATE: &str = "aggregate";
/// The subject of a record's key.
pub(super) const KEY: &str = "key";
/// The fields in which envelopes have their payload.
const ENVELOPES: [&str; 4] = ["after", "data", "payload", "result"];
/// A longer number is unlikely to be anything but the id that it equals, so it counts as a word.
const NUMBER_DIGITS_MAX: usize = 7;
/// The most bytes between a name and its value, as in `\": `.
const GAP_BYTES_MAX: usize = 4;

/// A word or a number in a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedValue {
    /// What its field is about: `order` for `orderId`, `order_id`, `order.id` and `order`. Empty for `id`.
    pub subject: String,
    /// Whether the name of its field says that it is an id.
    pub is_named_id: bool,
    /// A UUID is in lower case, with hyphens.
    pub text: String,
}

impl NamedValue {
    /// Returns whether it is a number so small that only its subject gives it a meaning.
    pub fn is_number(&self) -> bool {
        self.text.len() <= NUMBER_DIGITS_MAX && self.text.bytes().all(|byte| byte.is_ascii_digit())
    }

    pub(super) fn is_uuid(&self) -> bool {
        Uuid::try_parse(&self.text).is_ok()
    }

    /// Returns what two occurrences of one id have in common: the subject if it is a number, and the text.
    pub(super) fn identity(&self) -> (String, String) {
        let subject = if self.is_number() { self.subject.clone() } else { String::new() };
        (subject, self.text.clone())
    }
}

/// What the name of a field says about its value. The default is for a value without a name.
#[derive(Clone, Default)]
struct FieldName {
    subject: String,
    is_id: bool,
}

/// Returns a name in lower case, with only its letters and digits.
pub(super) fn normalized(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|symbol| symbol.to_ascii_lowercase()).collect()
}

/// Returns the subject of the ids in a table, a collection or an object with this name.
pub(super) fn subject_of(name: &str) -> String {
    let name = normalized(name);
    if ENVELOPES.contains(&name.as_str()) { AGGREGATE.into() } else { name.trim_end_matches('s').to_owned() }
}

impl FieldName {
    /// Returns the name of a whole message, which may be nothing but an id.
    fn of_message() -> Self {
        Self { subject: String::new(), is_id: true }
    }

    fn of(name: &str) -> Self {
        let name = normalized(name);
        match ["uuid", "ids", "id"].into_iter().find_map(|suffix| name.strip_suffix(suffix)) {
            Some(subject) => Self { subject: subject_of(subject), is_id: true },
            None => {
                let is_id = ["number", "reference", "ref"].into_iter().any(|suffix| name.ends_with(suffix));
                Self { subject: name, is_id }
            }
        }
    }

    /// Returns the name of a field of the object that has this name.
    fn member(&self, name: &str) -> Self {
        match Self::of(name) {
            own if own.subject.is_empty() => Self { subject: subject_of(&self.subject), ..own },
            own => own,
        }
    }

    fn with_value(&self, text: String) -> NamedValue {
        NamedValue { subject: self.subject.clone(), is_named_id: self.is_id, text }
    }
}

/// Returns the values of a record. `value` must be decoded if it has a schema.
pub fn of_record(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) -> Vec<NamedValue> {
    let mut values = of_message(value.unwrap_or_default());
    add_bytes(&FieldName::of(KEY), key.unwrap_or_default(), &mut values);
    for header in headers {
        // The header `id` is usually that of the event.
        let name = FieldName::of("header").member(&header.key);
        add_bytes(&name, header.value.as_deref().unwrap_or_default(), &mut values);
    }
    values
}

/// Returns the values of a body, a path or a line.
pub fn of_message(bytes: &[u8]) -> Vec<NamedValue> {
    let mut values = Vec::new();
    add_bytes(&FieldName::of_message(), bytes, &mut values);
    values
}

/// The cells of a row, each after the name of its column. That is empty if it is unknown.
pub type Row = Vec<(String, Vec<u8>)>;

/// Returns the values of a row of a table.
pub fn of_row(table: &str, row: &Row) -> Vec<NamedValue> {
    let table = FieldName { subject: table.to_owned(), is_id: false };
    let mut values = Vec::new();
    for (column, cell) in row {
        // The `id` in a JSON document is not that of its column.
        let is_unnamed = column.is_empty() || cell.starts_with(b"{");
        let name = if is_unnamed { FieldName::default() } else { table.member(column) };
        add_bytes(&name, cell, &mut values);
    }
    values
}

fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok_and(|text| text.chars().all(|symbol| !symbol.is_control() || symbol.is_whitespace()))
}

/// Returns the number or the UUID that Kafka's serializers and PostgreSQL's binary format write as these bytes.
fn from_binary(bytes: &[u8]) -> Option<String> {
    let text = match bytes.len() {
        4 => u32::from_be_bytes(bytes.try_into().ok()?).to_string(),
        8 => u64::from_be_bytes(bytes.try_into().ok()?).to_string(),
        16 => Uuid::from_slice(bytes).ok()?.to_string(),
        _ => return None,
    };
    (!is_text(bytes)).then_some(text)
}

fn add_bytes(name: &FieldName, bytes: &[u8], values: &mut Vec<NamedValue>) {
    let may_be_json = matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'['));
    if may_be_json && let Ok(json) = serde_json::from_slice::<Value>(bytes) {
        add_json(name, &json, values);
    } else {
        values.extend(from_binary(bytes).map(|text| name.with_value(text)));
        add_words(name, bytes, values);
    }
}

fn add_json(name: &FieldName, json: &Value, values: &mut Vec<NamedValue>) {
    match json {
        Value::Object(members) => {
            for (key, member) in members {
                add_json(&name.member(key), member, values);
            }
        }
        Value::Array(items) => {
            for item in items {
                add_json(name, item, values);
            }
        }
        Value::String(text) => add_bytes(name, text.as_bytes(), values),
        Value::Number(number) => values.extend(number.as_u64().map(|number| name.with_value(number.to_string()))),
        Value::Null | Value::Bool(_) => {}
    }
}

/// A word of a text, after the bytes that separate it from the previous one.
struct Word<'a> {
    gap: &'a [u8],
    text: &'a str,
}

/// Splits text into words. A time or a decimal is one word, because its parts may equal an id by chance.
fn words(bytes: &[u8]) -> Vec<Word<'_>> {
    let is_digit = |index: usize| bytes.get(index).is_some_and(u8::is_ascii_digit);
    let is_in_word = |index: usize| match bytes[index] {
        b':' | b'.' => index > 0 && is_digit(index - 1) && is_digit(index + 1),
        byte => byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_',
    };

    let mut words = Vec::new();
    let mut previous_end = 0;
    while let Some(start) = (previous_end..bytes.len()).find(|index| is_in_word(*index)) {
        let end = (start..bytes.len()).find(|index| !is_in_word(*index)).unwrap_or(bytes.len());
        let text = str::from_utf8(&bytes[start..end]).expect("a word is ASCII");
        words.push(Word { gap: &bytes[previous_end..start], text });
        previous_end = end;
    }
    words
}

/// Adds the words of a text. They have the name of its field only if there is just one.
fn add_words(name: &FieldName, bytes: &[u8], values: &mut Vec<NamedValue>) {
    let words = words(bytes);
    for (index, word) in words.iter().enumerate() {
        let previous = words[..index].last().filter(|_| word.gap.len() <= GAP_BYTES_MAX && is_text(word.gap));
        let own_name = match previous {
            Some(collection) if word.gap == b"/" => FieldName { subject: subject_of(collection.text), is_id: false },
            Some(previous) if previous.text.starts_with(char::is_alphabetic) => FieldName::of(previous.text),
            None if words.len() == 1 && is_text(bytes) => name.clone(),
            Some(_) | None => FieldName::default(),
        };

        let uuids = uuids_in(word.text);
        if uuids.is_empty() && !word.text.contains([':', '.']) {
            values.push(own_name.with_value(word.text.to_owned()));
        }
        values.extend(uuids.iter().map(|uuid| own_name.with_value(uuid.to_string())));
    }
}

/// Returns the UUID that a word is, with or without hyphens, or else those with hyphens that it contains.
fn uuids_in(word: &str) -> Vec<Uuid> {
    match Uuid::try_parse(word) {
        Ok(uuid) => vec![uuid],
        Err(_) => word.as_bytes().windows(Hyphenated::LENGTH).filter_map(|it| Uuid::try_parse_ascii(it).ok()).collect(),
    }
}
