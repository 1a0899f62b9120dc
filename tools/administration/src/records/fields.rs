//! Pure. The fields of a record, to filter by and to show as columns.
//!
//! A record is an object with `key`, `value`, `headers`, `topic`, `partition`, `offset` and `timestamp`. A key or a value
//! is JSON if a schema has decoded it, or if it is a JSON object or array. Any other is a string, as a header is.

use super::{
    jq::{self, Program},
    json_node::JsonNode,
};
use crate::schema_registry::{DecodedRecord, Decoding, RecordPart, json_container};

/// What a column has between two values.
const SEPARATOR: &str = ", ";

/// A condition in jq's language, such as `.value.status == "FAILED"`.
#[derive(Clone, Debug)]
pub struct FieldFilter(Program);

impl FieldFilter {
    /// Compiles a condition. It holds if it yields a value that is neither `false` nor `null`.
    ///
    /// # Errors
    /// One line that says what to write instead.
    pub fn parse(code: &str) -> Result<Self, String> {
        jq::compile_condition(code).map(Self).map_err(|reason| format!("invalid filter: {reason}"))
    }

    /// Returns whether the text of a search looks like a condition, which need not be valid.
    pub fn resembles(text: &str) -> bool {
        let reads_record = jq::compile(text).is_ok_and(|program| !program.record_fields.is_empty());
        reads_record || text.trim_start().starts_with('.') && text.contains("==")
    }

    /// Returns `None` if the condition reads a part that cannot be decoded.
    pub(super) fn matches(&self, record: &DecodedRecord<'_>) -> Option<bool> {
        for part in [RecordPart::Key, RecordPart::Value] {
            let is_read = self.0.record_fields.iter().any(|field| field == part.name());
            if is_read && matches!(record.part(part).1, Decoding::Failed(_)) {
                return None;
            }
        }

        let mut holds = false;
        evaluate(&self.0, record, |value| holds |= value.is_true());
        Some(holds)
    }
}

/// A column of a list of records, such as `.value.total`.
#[derive(Clone, Debug)]
pub struct FieldColumn {
    /// The expression as the user has written it.
    pub title: String,
    program: Program,
}

impl FieldColumn {
    /// Compiles expressions in jq's language that have commas between them.
    ///
    /// # Errors
    /// One line that says what to write instead.
    pub fn parse_list(code: &str) -> Result<Vec<Self>, String> {
        let invalid = |reason: String| format!("invalid column: {reason}");
        let mut columns = Vec::new();
        for title in jq::split_list(code).map_err(invalid)? {
            columns.push(Self { title: title.to_owned(), program: jq::compile(title).map_err(invalid)? });
        }
        Ok(columns)
    }

    /// Returns the first `symbols_max` symbols of the column's values in a record, unless all are null. A string has no
    /// quotes.
    pub fn cell(&self, record: &DecodedRecord<'_>, symbols_max: usize) -> Option<String> {
        let mut texts: Vec<String> = Vec::new();
        let mut room = symbols_max;
        evaluate(&self.program, record, |value| {
            if room > 0 && !value.is_null() {
                let text: String = value.text().chars().take(room).collect();
                room = room.saturating_sub(text.chars().count() + SEPARATOR.len());
                texts.push(text);
            }
        });
        (!texts.is_empty()).then(|| texts.join(SEPARATOR))
    }
}

fn evaluate(program: &Program, record: &DecodedRecord<'_>, mut emit: impl FnMut(JsonNode<'_>)) {
    let stored = record.stored;
    let mut headers = Vec::new();
    for header in &stored.headers {
        headers.push((header.key.as_str(), header.value.as_deref().map_or(JsonNode::NULL, JsonNode::Text)));
    }

    let fields = [
        ("key", part_node(record, RecordPart::Key)),
        ("value", part_node(record, RecordPart::Value)),
        ("headers", JsonNode::Object(&headers)),
        ("topic", JsonNode::Text(stored.topic.as_bytes())),
        ("partition", JsonNode::Integer(i64::from(stored.partition.0))),
        ("offset", JsonNode::Integer(stored.offset.0)),
        ("timestamp", JsonNode::Integer(stored.timestamp.0)),
    ];
    program.expression.run(JsonNode::Object(&fields), &mut emit);
}

fn part_node<'a>(record: &'a DecodedRecord<'_>, part: RecordPart) -> JsonNode<'a> {
    match record.part(part) {
        (_, Decoding::Json { text, .. }) => str::from_utf8(text).map_or(JsonNode::Text(text), JsonNode::Json),
        (Some(bytes), _) => json_container(bytes).map_or(JsonNode::Text(bytes), JsonNode::Json),
        (None, _) => JsonNode::NULL,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema_registry::RecordDecoder;
    use client::{
        ConsumerRecord, LeaderEpoch, Offset, PartitionIndex, RecordHeader, TimestampType, TopicId, WallMillis,
    };

    const ORDER: &str = r#" {
        "status" : "FAILED", "total": 12.50, "paid": -3, "id": 9007199254740993, "cents": "1042", "gift": false,
        "note": null, "n\u0061me": "M\u00fcller, \"A\"", "tags": [], "twice": 1, "twice": 2,
        "items": [{"sku": "lamp", "count": 2}, {"sku": "desk", "count": 1}]
    } "#;

    fn record(value: Option<&str>) -> ConsumerRecord {
        ConsumerRecord {
            topic: "orders".into(),
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(2),
            offset: Offset(5),
            leader_epoch: LeaderEpoch(0),
            timestamp: WallMillis(1_000),
            timestamp_type: TimestampType::CreateTime,
            key: Some("17".into()),
            value: value.map(|text| text.to_owned().into()),
            headers: vec![RecordHeader { key: "trace-id".into(), value: Some("T\"9".into()) }],
        }
    }

    fn holds(code: &str, value: Option<&str>) -> bool {
        let stored = record(value);
        FieldFilter::parse(code).unwrap().matches(&RecordDecoder::new(None, None).decode(&stored)).unwrap()
    }

    #[test]
    fn filter_selects_what_jq_selects() {
        for (code, expected) in [
            (r#".value.status == "FAILED""#, true),
            (r#"select(.value.status != "FAILED")"#, false),
            (".value.total == 12.5 and .value.paid < -2", true),
            (".value.paid >= .value.total or .value.gift", false),
            (r#".value.status > "A""#, true),
            (r#".value.name == "Müller, \"A\"""#, true),
            (".value.twice == 2", true),
            (".value.note", false),
            (".value.missing.deeper? == null", true),
            (r#".value | has("note") and (has("missing") | not)"#, true),
            (r#".value.items[].sku == "desk""#, true),
            (r#".value.items[] | .sku == "desk" and .count == 2"#, false),
            (r#".value.items[] | select(.sku == "lamp") | .count == 2"#, true),
            ("2 < .value.items[].count", false),
            ("2 <= .value.items[].count", true),
            ("(.value.items[].count == 1 or false) | not", true),
            (r#".value.items[-1].sku == "desk" and .value.items[2] == null and .value.items[-3] == null"#, true),
            (".value.items | any(.count > 1) and (all(.count > 1) | not)", true),
            ("any(.value.tags[]; true)", false),
            ("(.value.items | length) == 2 and (.value.name | length) == 11", true),
            (r#".value.status | startswith("FA") and endswith("ED") and contains("IL")"#, true),
            (r#".value.status | test("^fail")"#, false),
            (r#".value.status | test("^fail"; "i")"#, true),
            (r#".key == "17" and .headers["trace-id"] == "T\"9" and .topic == "orders""#, true),
            (r#".value.name | test("^M.ller") and test("^müller"; "i")"#, true),
            ("(.value.paid | length) == 3 and (.offset | length) == 5", true),
            ("(.value.missing // 0) < 1 and (.value.gift // 7) == 7 and (.value.paid // 7) == -3", true),
            ("2 == (.value.tags[] // .value.items[].count)", true),
            (".value.status.code? != 1", false),
            (".value.status[0]? == null", false),
            (r#".value.items[0]?.sku? == "lamp" and .value.items[]?.count == 1"#, true),
            (r#".headers."trace-id" != null and .headers.missing == null"#, true),
            (".partition == 2 and .offset == 5 and .timestamp == 1e3", true),
        ] {
            assert_eq!(holds(code, Some(ORDER)), expected, "{code}");
        }
    }

    #[test]
    fn filter_compares_numbers_exactly_also_in_strings_and_orders_no_other_types() {
        for (code, expected) in [
            (".value.id == 9007199254740993", true),
            (".value.id == 9007199254740992", false),
            (".value.cents > 999 and .value.cents < 2000 and .key == 17", true),
            (".value.status > 5 or .value.missing < 5 or .value.items > 5", false),
            (r#".value.note == "null" or .value.gift == "false""#, false),
            (".value.status != 5", true),
        ] {
            assert_eq!(holds(code, Some(ORDER)), expected, "{code}");
        }
    }

    #[test]
    fn filter_compares_arrays_and_objects_by_their_contents() {
        for (before, after, expected) in [
            (r#"{"a":[1,"ü"],"b":12.50}"#, r#"{ "b": 12.5, "a": [1.0, "\u00fc"] }"#, true),
            (r#"{"a":1,"b":2}"#, r#"{"a":2,"b":1}"#, false),
            ("[1,2]", "[2,1]", false),
            ("[1]", r#"["1"]"#, false),
            ("[9007199254740993]", "[9007199254740992]", false),
            ("[]", "{}", false),
        ] {
            let value = format!(r#"{{"before": {before}, "after": {after}}}"#);
            assert_eq!(holds(".value.before == .value.after", Some(&value)), expected, "{value}");
        }
    }

    #[test]
    fn fields_of_value_may_have_names_of_those_of_record() {
        let value = r#"{"attributes": [{"key": "a", "value": 1}]}"#;
        assert!(holds(r#".value.attributes | any(.key == "a" and .value == 1)"#, Some(value)));
        assert!(holds(r#".value.attributes[] | (.key | startswith("a")) and .value == 1"#, Some(value)));
    }

    #[test]
    fn value_that_is_no_json_is_string_without_fields() {
        for value in ["plain", r#"{"status": "FAILED""#] {
            assert!(holds(".value.status == null and .value != null", Some(value)), "{value}");
        }
        assert!(holds(r#".value == "plain""#, Some("plain")));
        assert!(holds(".value == null", None));
        assert!(!holds(r#".value | contains("null")"#, None));
    }

    #[test]
    fn filter_passes_over_deeply_nested_value() {
        let value = format!(r#"{{"a": {}{}, "b": 1}}"#, "[".repeat(100_000), "]".repeat(100_000));
        assert!(holds(".value.b == 1 and .value.a != .value", Some(&value)));
    }

    #[test]
    fn text_resembles_filter_only_if_it_reads_field() {
        for text in [r#".value.status == "FAILED""#, "select(.offset > 5)", r#".status == "FAILED""#] {
            assert!(FieldFilter::resembles(text), "{text}");
        }
        for text in ["", r#""status": "FAILED""#, r#""A-1042""#, "12.5", ".com", "bGFtcA=="] {
            assert!(!FieldFilter::resembles(text), "{text}");
        }
    }

    #[test]
    fn column_joins_its_values_up_to_limit() {
        let stored = record(Some(ORDER));
        let decoded = RecordDecoder::new(None, None).decode(&stored);
        let code = r#".value.total, .value.items[].sku, .value["a,b"], .headers, .value.items,"#;
        let columns = FieldColumn::parse_list(code).unwrap();
        assert_eq!(columns[2].title, r#".value["a,b"]"#);

        let cells: Vec<Option<String>> = columns.iter().map(|column| column.cell(&decoded, 20)).collect();
        let cells: Vec<&str> = cells.iter().map(|cell| cell.as_deref().unwrap_or("none")).collect();
        assert_eq!(cells, ["12.50", "lamp, desk", "none", r#"{"trace-id":"T\"9"}"#, r#"[{"sku": "lamp", "co"#]);
    }
}
