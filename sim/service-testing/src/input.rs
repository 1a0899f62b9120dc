//! Pure. The input of a service, and the search for its ids in whatever the service writes.
//!
//! An output belongs to each input whose id occurs in its key, its value or a header, as text or inside base64.

mod formats;

pub use formats::serialize;

use crate::record_schemas;
use collections::SortedSet;
use protocol::record_batch::{RecordHeader, murmur2, partition_for_key};
use scenario::{InputValues, ProduceWorkload, RecordFormat, Scenario, ServiceWorkload, TopicInput, json_pointer};
use serde_json::Value;

/// The header in which each input has its id.
pub const ID_HEADER: &str = "gregor-id";

const PREFIX: &str = "gr-";
const DIGITS: usize = 6;
/// A numeric id is this followed by the digits, which fits into 32 bits and is no recent timestamp.
const NUMERIC_PREFIX: &str = "1977";
/// The ids of aborted records follow this one.
const ABORTED_BASE: u32 = 900_000;
/// How much of a value names a record that has no id.
const NAME_CHARS_MAX: usize = 48;

/// One record of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputRecord {
    pub id: String,
    /// Empty if the service reads its input from a file.
    pub topic: String,
    pub partition: i32,
    pub key: Option<String>,
    pub value: String,
    pub key_format: RecordFormat,
    pub value_format: RecordFormat,
    /// The names and values of the user's headers.
    pub headers: Vec<(String, String)>,
    /// The path and the query of its request, if it is sent over HTTP.
    pub path: Option<String>,
    /// The words of the command that submits it, if one does.
    pub command: Vec<String>,
}

/// Returns the id with this number.
pub fn id(number: u32) -> String {
    format!("{PREFIX}{number:0DIGITS$}")
}

/// One input of a service: a topic, or else its file, its requests or its input command.
struct Source<'a> {
    /// Empty unless it is a topic.
    topic: &'a str,
    partitions: i32,
    records: u32,
    keys: u32,
    input: InputValues,
    topic_input: TopicInput,
    /// The service, if it reads no topic.
    service: Option<&'a ServiceWorkload>,
}

impl<'a> Source<'a> {
    fn of_topic(scenario: &Scenario, producer: &'a ProduceWorkload) -> Self {
        // The host refuses a scenario whose schema gives no value.
        let value = producer.input.value.clone().or_else(|| record_schemas::default_value(producer).ok()?);
        Self {
            topic: &producer.topic,
            partitions: scenario.topic(&producer.topic).map_or(1, |topic| topic.partitions),
            records: producer.input_records() as u32,
            keys: producer.traffic.keys.unwrap_or(0),
            input: InputValues { value, ..producer.input.clone() },
            topic_input: producer.topic_input.clone(),
            service: None,
        }
    }

    fn without_topic(service: &'a ServiceWorkload) -> Self {
        Self {
            topic: "",
            partitions: 1,
            records: service.input_records() as u32,
            keys: 0,
            input: service.input.clone(),
            topic_input: TopicInput::default(),
            service: Some(service),
        }
    }

    /// Returns its first `count` records. The id of the first has the number `first`.
    fn generate(&self, count: u32, first: u32) -> Vec<InputRecord> {
        let keys = keys(self.keys.min(count), self.partitions, self.topic_input.key_format);
        (0..count).map(|index| record(self, (index, first + index), &keys)).collect()
    }
}

fn sources(scenario: &Scenario) -> impl Iterator<Item = Source<'_>> {
    let of_topics = scenario.produce_workloads().map(|producer| Source::of_topic(scenario, producer));
    of_topics.chain(scenario.service().filter(|service| service.topic.is_empty()).map(Source::without_topic))
}

/// Returns the records of each workload that describes input, in the order in which they are sent in the first round.
pub fn generate(scenario: &Scenario) -> Vec<Vec<InputRecord>> {
    numbered_from(scenario, 1)
}

/// Returns the number before that of a round's first input. The probe that precedes the round has it.
pub fn number_before(scenario: &Scenario, round: u32) -> u32 {
    (round - 1) * (scenario.input_count() as u32 + 1)
}

/// Like [`generate`], for any round. Only the ids differ.
pub fn of_round(scenario: &Scenario, round: u32) -> Vec<Vec<InputRecord>> {
    numbered_from(scenario, number_before(scenario, round) + 1)
}

/// Like [`generate`], with only the record that has the number `original`. It gets a higher `number`.
pub fn copy(scenario: &Scenario, original: u32, number: u32) -> Vec<Vec<InputRecord>> {
    let wanted = id(number);
    let mut all = numbered_from(scenario, number - original + 1);
    for records in &mut all {
        records.retain(|record| record.id == wanted);
    }
    all
}

fn numbered_from(scenario: &Scenario, mut first: u32) -> Vec<Vec<InputRecord>> {
    let mut all = Vec::new();
    for source in sources(scenario) {
        all.push(source.generate(source.records, first));
        first += source.records;
    }
    all
}

/// Returns a record for each partition of the input topics, to be written in a transaction that is aborted. `earlier`
/// such records exist.
pub fn to_abort(scenario: &Scenario, earlier: u32) -> Vec<InputRecord> {
    let mut records = Vec::new();
    for source in sources(scenario) {
        let first = ABORTED_BASE + earlier + records.len() as u32 + 1;
        records.extend(source.generate(source.partitions as u32, first));
    }
    records
}

/// Returns the partition that Kafka's default partitioner chooses.
fn partition_of(key: &str, format: RecordFormat, partitions: i32) -> i32 {
    // The host refuses a scenario with a key that cannot be serialized.
    partition_for_key(&serialize(key, format).unwrap_or_default(), partitions).0
}

/// Returns keys that go to the partitions in turn.
fn keys(count: u32, partitions: i32, format: RecordFormat) -> Vec<String> {
    let mut names = (1_u64..).map(|number| match format {
        RecordFormat::Text => format!("key-{number}"),
        RecordFormat::Hex => formats::to_hex(&number.to_be_bytes()),
        RecordFormat::Int | RecordFormat::Long | RecordFormat::Double => number.to_string(),
    });
    let mut next = |index: u32| {
        let is_in_turn = |name: &String| partition_of(name, format, partitions) == index as i32 % partitions;
        names.find(is_in_turn).expect("the names do not end")
    };
    (0..count).map(&mut next).collect()
}

fn record(source: &Source<'_>, (index, number): (u32, u32), keys: &[String]) -> InputRecord {
    let Source { input, topic_input, partitions, service, .. } = source;
    let in_turn = |all: &[String]| all.get(index as usize % all.len().max(1)).cloned();
    let default = if input.value_format.is_numeric() { "{number}" } else { "{id}" };
    let template = input.value.clone().or_else(|| in_turn(&input.values)).unwrap_or_else(|| default.into());
    let mut value = formats::expand(&template, number, input.value_format);
    let mut json: Value = serde_json::from_str(&value).unwrap_or_default();
    if let Some(field) = input.id_field.as_ref().and_then(|name| json.pointer_mut(&json_pointer(name))) {
        *field = formats::id_like(field, number);
        value = json.to_string();
    }

    let field = topic_input.key_field.as_ref().and_then(|name| json.pointer(&json_pointer(name)));
    let key = match (field, &topic_input.key) {
        (Some(Value::String(text)), _) => Some(text.clone()),
        (Some(field), _) => Some(field.to_string()),
        (None, Some(template)) => Some(formats::expand(template, number, topic_input.key_format)),
        (None, None) => in_turn(keys),
    };
    let by_key = key.as_ref().map(|key| partition_of(key, topic_input.key_format, *partitions));

    let as_text = |template: &str| formats::expand(template, number, RecordFormat::Text);
    InputRecord {
        id: id(number),
        topic: source.topic.to_owned(),
        partition: by_key.unwrap_or(index as i32 % partitions),
        key,
        value,
        key_format: topic_input.key_format,
        value_format: input.value_format,
        command: service.iter().flat_map(|service| &service.input_command).map(|word| as_text(word)).collect(),
        path: service.and_then(ServiceWorkload::http_input).map(|url| format!("/{}", as_text(url.path))),
        headers: input.header_templates().map(|(name, template)| (name.to_owned(), as_text(template))).collect(),
    }
}

/// Adds everything in `bytes` that has the form of an id, in either case, or that decodes to one as base64.
///
/// Other text decodes to noise. That contains no id in practice: nine given bytes come by chance once in 2^70 places.
pub fn scan(bytes: &[u8], found: &mut SortedSet<String>) {
    scan_text(bytes, found);
    let mut sextets = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() || !sextets.is_empty() {
        let skipped = match (rest, rest.first().and_then(|symbol| sextet(*symbol))) {
            // MIME breaks the lines, and JSON escapes the breaks.
            ([b'\r' | b'\n', ..], _) => 1,
            ([b'\\', b'r' | b'n', ..], _) => 2,
            (_, Some(sextet)) => {
                sextets.push(sextet);
                1
            }
            (_, None) => {
                scan_base64(&sextets, found);
                sextets.clear();
                rest.len().min(1)
            }
        };
        rest = &rest[skipped..];
    }
}

/// Returns the value of a symbol of either alphabet of base64 (RFC 4648, sections 4 and 5).
fn sextet(symbol: u8) -> Option<u8> {
    match symbol {
        b'A'..=b'Z' => Some(symbol - b'A'),
        b'a'..=b'z' => Some(symbol - b'a' + 26),
        b'0'..=b'9' => Some(symbol - b'0' + 52),
        b'+' | b'-' => Some(62),
        b'/' | b'_' => Some(63),
        _ => None,
    }
}

/// Other letters may precede the encoded text, so any of four symbols may be the first of a group.
fn scan_base64(sextets: &[u8], found: &mut SortedSet<String>) {
    for start in (0..4).filter(|start| sextets.len() >= start + (PREFIX.len() + DIGITS) * 4 / 3) {
        let pairs = sextets[start..].windows(2).zip((0..4).cycle()).filter(|(_, place)| *place < 3);
        let decoded = pairs.map(|(pair, place)| (pair[0] << (2 + 2 * place)) | (pair[1] >> (4 - 2 * place)));
        scan_text(&decoded.collect::<Vec<u8>>(), found);
    }
}

fn scan_text(bytes: &[u8], found: &mut SortedSet<String>) {
    formats::scan_uuids(bytes, found);
    let mut start = 0;
    for run in bytes.chunk_by(|one, other| one.is_ascii_digit() == other.is_ascii_digit()) {
        let before = &bytes[start - start.min(PREFIX.len())..start];
        let digits = match before.eq_ignore_ascii_case(PREFIX.as_bytes()) {
            // The next field of a binary format may look like a further digit.
            true => run.get(..DIGITS),
            false => run.strip_prefix(NUMERIC_PREFIX.as_bytes()).filter(|digits| digits.len() == DIGITS),
        };
        found.extend(digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()).map(id));
        start += run.len();
    }
}

/// Returns everything in a record that has the form of an id.
pub fn scan_record(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) -> SortedSet<String> {
    let mut found = SortedSet::new();
    let parts = key.into_iter().chain(value).chain(headers.iter().filter_map(|header| header.value.as_deref()));
    for bytes in parts {
        scan(bytes, &mut found);
        for number in formats::numbers_in(bytes) {
            scan_text(number.as_bytes(), &mut found);
        }
    }
    found
}

/// Returns whether a name is one that gregor has derived from the value of a record, and not an id.
pub fn is_made_up(name: &str) -> bool {
    name.starts_with('\'')
}

/// Returns the name of a record that a service has made up by itself.
pub fn name_of_value(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value).escape_debug().to_string();
    match text.char_indices().nth(NAME_CHARS_MAX).is_some() || str::from_utf8(value).is_err() {
        true => format!("'{}..' ({:08x})", text.chars().take(NAME_CHARS_MAX).collect::<String>(), murmur2(value)),
        false => format!("'{text}'"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scenario::{TopicSpec, Workload};

    fn generated(load: ProduceWorkload) -> Vec<InputRecord> {
        generate(&Scenario {
            topics: vec![TopicSpec::new("in", 3)],
            workloads: vec![Workload::Produce(load)],
            ..Scenario::default()
        })
        .remove(0)
    }

    #[test]
    fn scan_finds_both_forms_of_an_id_but_not_longer_numbers() {
        let mut found = SortedSet::new();
        scan(b"GR-000007,{\"n\":1977000012} 19770000130 21977000014 gr-00015 gr-0000161", &mut found);
        assert_eq!(Vec::from_iter(found), [id(7), id(12), id(16)]);
    }

    #[test]
    fn scan_finds_ids_inside_base64_in_any_position_and_no_others() {
        use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
        for (padding, prefix) in (0..3).flat_map(|padding| ["", "a", "ab", "v1_", "\""].map(|it| (padding, it))) {
            let plain = [&[0xfb; 2][..padding], b"gr-000007 \xff\xfe 19770000130 1977000012"].concat();
            let standard = BASE64_STANDARD.encode(&plain);
            let wrapped = |end| format!("{}{end}{}", &standard[..8], &standard[8..]);
            for text in [BASE64_URL_SAFE_NO_PAD.encode(&plain), wrapped(""), wrapped("\r\n"), wrapped("\\n")] {
                let mut found = SortedSet::new();
                scan(format!("{prefix}{text}").as_bytes(), &mut found);
                assert_eq!(Vec::from_iter(found), [id(7), id(12)], "{prefix}{text}");
            }
        }
    }

    #[test]
    fn keys_spread_evenly_and_agree_with_default_partitioner() {
        let mut load = ProduceWorkload::new("in");
        load.traffic.keys = Some(3);
        for (index, record) in generated(load).iter().enumerate() {
            let by_key = partition_for_key(record.key.as_ref().unwrap().as_bytes(), 3).0;
            assert_eq!((record.partition, by_key), (index as i32 % 3, index as i32 % 3));
        }
    }

    #[test]
    fn later_rounds_and_probes_repeat_the_samples_with_new_ids() {
        let mut load = ProduceWorkload::new("in");
        load.traffic.records = Some(2);
        load.input.values = vec!["a {id}".into(), "b {id}".into()];
        let scenario = Scenario { workloads: vec![Workload::Produce(load)], ..Scenario::default() };
        let values = |sources: Vec<Vec<InputRecord>>| Vec::from_iter(sources.concat().into_iter().map(|it| it.value));

        assert_eq!(values(of_round(&scenario, 1)), ["a gr-000001", "b gr-000002"]);
        assert_eq!(values(copy(&scenario, 2, number_before(&scenario, 2))), ["b gr-000003"]);
        assert_eq!(values(of_round(&scenario, 2)), ["a gr-000004", "b gr-000005"]);
    }

    #[test]
    fn id_field_keeps_its_json_type() {
        let mut load = ProduceWorkload::new("in");
        load.input.values =
            vec![r#"{"order":{"id":5},"user":"ann"}"#.into(), r#"{"order":{"id":"x"},"user":7}"#.into()];
        load.input.id_field = Some("order.id".into());
        load.topic_input.key_field = Some("user".into());
        let records = generated(load);
        let got: Vec<_> = records.iter().map(|record| (record.key.as_deref().unwrap(), &*record.value)).collect();
        let first = r#"{"order":{"id":1977000001},"user":"ann"}"#;
        let second = r#"{"order":{"id":"gr-000002"},"user":7}"#;
        assert_eq!(got, [("ann", first), ("7", second)]);
    }
}
