//! Pure. Picks the values that may be ids from the response to an input, and from a row that has an input.
//!
//! The choice must not depend on chance. A random code may happen to have only digits or only letters, and the outputs of
//! that one input would then seem lost.

use super::values::{self, AGGREGATE, NamedValue, Row};
use crate::{
    http::HttpRequest,
    input::{self, ID_HEADER},
};
use collections::SortedSet;
use serde::{Deserialize, Serialize};

/// A word of this length may be an id even without a digit.
const LONG_WORD_BYTES: usize = 16;
/// The digits of a Unix time in seconds. Its first is 1 until the year 2033.
const TIME_DIGITS_MIN: usize = 10;
/// Bounds the memory of a large response.
const VALUES_MAX: usize = 64;

/// The values that may be the ids of one input. They enter the recording.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LearnedIds {
    /// gregor's id of the input.
    pub input: String,
    /// Empty if the input may have got an id that gregor has not seen.
    pub values: Vec<NamedValue>,
    pub is_from_response: bool,
    /// How many processes of the service had started. The host sets it.
    pub starts: u32,
}

impl LearnedIds {
    fn new(input: &str, mut values: Vec<NamedValue>, is_from_response: bool) -> Option<Self> {
        values.retain(|value| !has_id_of_gregor(value));
        values.truncate(VALUES_MAX);
        (!values.is_empty()).then(|| Self { input: input.to_owned(), values, is_from_response, starts: 0 })
    }

    /// Says that an input may have got an id, and that nothing shows which.
    pub fn unseen(input: &str) -> Self {
        Self { input: input.to_owned(), values: Vec::new(), is_from_response: false, starts: 0 }
    }

    /// Returns the ids in the body and the `Location` of the successful response to an input, the main one first.
    pub fn of_response(request: &HttpRequest, body: &[u8], location: &str) -> Option<Self> {
        let collection = collection_of(&request.path);
        let mut found = values::of_message(body);
        if let [only] = &mut found[..] {
            only.is_named_id |= only.is_number();
        }
        let mut segments = values::of_message(location.split('?').next().unwrap_or_default().as_bytes());
        if let Some(last) = segments.last_mut() {
            last.is_named_id = true;
        }
        found.append(&mut segments);

        for value in &mut found {
            if value.is_named_id && ["", AGGREGATE].contains(&value.subject.as_str()) {
                value.subject.clone_from(&collection);
            }
        }

        let sent = values::of_message(&request.body);
        let may_be_id = |value: &NamedValue| value.is_named_id || (!value.is_number() && looks_made(&value.text));
        found.retain(|value| value.subject == collection || (may_be_id(value) && !sent.contains(value)));
        found.sort_by_key(|value| value.subject != collection);
        Self::new(request.header(ID_HEADER)?, found, true)
    }

    /// Returns the ids in a row of a table. The other cells are data, which must stay out of the recording.
    pub fn of_row(input: &str, table: &str, row: &Row) -> Option<Self> {
        let mut found = values::of_row(table, row);
        found.retain(|value| value.is_uuid() || (value.is_named_id && !value.subject.is_empty()));
        Self::new(input, found, false)
    }
}

fn has_id_of_gregor(value: &NamedValue) -> bool {
    let mut ids = SortedSet::new();
    input::scan(value.text.as_bytes(), &mut ids);
    !ids.is_empty()
}

/// Returns the subject of what a request for this path creates: `order` for `/api/v1/orders/gr-000001?draft=no`.
fn collection_of(path: &str) -> String {
    let segments = path.split('?').next().unwrap_or_default().rsplit('/');
    let names = segments.filter(|segment| !segment.contains(|symbol: char| symbol.is_ascii_digit()));
    names.map(values::subject_of).find(|subject| !subject.is_empty()).unwrap_or_else(|| AGGREGATE.into())
}

/// Returns whether a word is neither an ordinary one nor a time.
fn looks_made(word: &str) -> bool {
    let digits = word.bytes().filter(u8::is_ascii_digit).count();
    let is_time = digits == word.len() && digits >= TIME_DIGITS_MIN && word.starts_with('1');
    !is_time && (digits > 0 || word.len() >= LONG_WORD_BYTES)
}
