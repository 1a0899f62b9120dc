//! The search in records, by a text or by their fields, and the forms in which what it finds is printed.

mod expression;
mod fields;
mod jq;
mod json;
mod json_input;
mod json_node;
mod string_pattern;
mod template;
mod text_search;

pub use fields::{FieldColumn, FieldFilter};
pub use json::write_json;
pub use json_input::read_json;
pub use template::RecordTemplate;
pub use text_search::TextSearch;

use crate::schema_registry::{DecodedRecord, RecordDecoder, RecordPart, UndecodedRecords};

/// Selects the records that have a text, whose fields meet a condition, or both.
#[derive(Clone, Debug)]
pub struct RecordFilter {
    text: Option<TextSearch>,
    fields: Option<FieldFilter>,
}

impl RecordFilter {
    /// Returns `None` if there is nothing to filter by.
    pub fn new(text: Option<TextSearch>, fields: Option<FieldFilter>) -> Option<Self> {
        (text.is_some() || fields.is_some()).then_some(Self { text, fields })
    }

    /// Returns the text that a record must have in its key, its value, or the key or the value of a header.
    pub fn text(&self) -> Option<&TextSearch> {
        self.text.as_ref()
    }

    /// Returns whether a record that `decoder` has decoded is known to match. If that depends on a part that cannot be
    /// decoded, the record is counted in `undecoded`.
    pub fn matches(
        &self,
        record: &DecodedRecord<'_>,
        decoder: &mut RecordDecoder,
        undecoded: &mut UndecodedRecords,
    ) -> bool {
        let by_text = self.text.as_ref().map_or(Some(true), |text| has_text(record, text, decoder));
        if by_text == Some(false) {
            return false;
        }

        let by_fields = self.fields.as_ref().map_or(Some(true), |fields| fields.matches(record));
        match (by_text, by_fields) {
            (Some(true), Some(true)) => true,
            (_, Some(false)) => false,
            _ => {
                undecoded.add(record);
                false
            }
        }
    }
}

/// Returns `None` if the text may be in a part that cannot be decoded.
fn has_text(record: &DecodedRecord<'_>, text: &TextSearch, decoder: &mut RecordDecoder) -> Option<bool> {
    let parts = [RecordPart::Key, RecordPart::Value];
    let [key, value] = parts.map(|part| record.shown(part));
    if text.matches(key.as_deref(), value.as_deref(), &record.stored.headers) {
        return Some(true);
    }

    // The console shows Avro's times as text. That takes a second decoding, so it is done only where it can match.
    if text.mentions_time() {
        let [key, value] = parts.map(|part| decoder.with_times(record, part));
        if text.matches(key.as_deref(), value.as_deref(), &[]) {
            return Some(true);
        }
    }
    record.failure().is_none().then_some(false)
}
