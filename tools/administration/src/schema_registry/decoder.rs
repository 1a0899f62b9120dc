//! Reads keys and values with a schema as JSON, and accounts for those that cannot be read.

use super::{RecordPart, RegistryClient, RegistryError, RegistryLocation, SchemaId, framing::FramedPart, json_text};
use client::{Bytes, ConsumerRecord};
use collections::SortedMap;
use protocol::{record_batch::RecordView, wording::counted};
use runtime::time::{self, Instant};
use schemas::{Format, Schema};
use std::time::Duration;

/// The cache is emptied once its schemas' texts exceed this. Each entry, also a failure, counts at least the minimum.
const CACHE_BYTES_MAX: usize = 8 << 20;
const ENTRY_BYTES_MIN: usize = 1 << 10;
/// After a failure, the registry is not asked for this long, plus a multiple of the time that the failure took.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const RETRY_FACTOR: u32 = 10;
const PARTS: [RecordPart; 2] = [RecordPart::Key, RecordPart::Value];

/// What a key or a value has turned out to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoding {
    /// It is null or names no schema, or the user wants its bytes.
    Plain,
    /// It matches its schema.
    Json {
        /// The schema's id.
        id: SchemaId,
        /// The schema's format.
        format: Format,
        /// The contents, as one line of JSON.
        text: Bytes,
    },
    /// It names a schema, but cannot be decoded, for this reason.
    Failed(String),
}

/// A record with its key and its value decoded.
pub struct DecodedRecord<'a> {
    /// The record as it is stored.
    pub stored: &'a ConsumerRecord,
    key: Decoding,
    value: Decoding,
}

impl DecodedRecord<'_> {
    /// Returns the stored bytes of a part, and their meaning.
    pub fn part(&self, part: RecordPart) -> (Option<&Bytes>, &Decoding) {
        match part {
            RecordPart::Key => (self.stored.key.as_ref(), &self.key),
            RecordPart::Value => (self.stored.value.as_ref(), &self.value),
        }
    }

    /// Returns what is shown and searched of a part: its JSON in one line, or else its bytes.
    pub fn shown(&self, part: RecordPart) -> Option<Bytes> {
        match self.part(part) {
            (_, Decoding::Json { text, .. }) => Some(text.clone()),
            (bytes, Decoding::Plain | Decoding::Failed(_)) => bytes.cloned(),
        }
    }

    /// Says which part cannot be decoded, and why.
    pub fn failure(&self) -> Option<String> {
        let ConsumerRecord { topic, partition, offset, .. } = self.stored;
        PARTS.into_iter().find_map(|part| match self.part(part).1 {
            Decoding::Failed(why) => {
                Some(format!("the {} at offset {offset} of {topic}-{partition}: {why}", part.name()))
            }
            Decoding::Plain | Decoding::Json { .. } => None,
        })
    }
}

/// The records that a search has left out, although they might match if they could be decoded.
#[derive(Debug, Default)]
pub struct UndecodedRecords {
    count: usize,
    first: Option<String>,
}

impl UndecodedRecords {
    pub(crate) fn add(&mut self, record: &DecodedRecord<'_>) {
        self.count += 1;
        if self.first.is_none() {
            self.first = record.failure();
        }
    }

    /// Returns one line about them, if there are any.
    pub fn notice(&self) -> Option<String> {
        let first = self.first.as_ref()?;
        let records = counted(self.count, "record");
        Some(format!("{records} could not be decoded, starting with {first}"))
    }
}

/// Returns whether a text that is not in a record's bytes could be in the decoded record.
pub fn may_have_schema(record: &RecordView<'_>) -> bool {
    [record.key, record.value].into_iter().flatten().any(|bytes| Decoding::schema_id(bytes).is_some())
        || record.headers().any(|(name, _)| PARTS.iter().any(|part| part.id_header().as_bytes() == name))
}

impl Decoding {
    /// Returns the id of the schema that a key or a value names. Ids start at 1, so a small number from Kafka's
    /// `LongSerializer` names none.
    pub fn schema_id(bytes: &[u8]) -> Option<i32> {
        schemas::schema_id(bytes).filter(|id| *id > 0)
    }

    /// Decodes one part of a record with these headers. `schema_of` is asked only if the part names a schema.
    pub fn of(
        (part, bytes): (RecordPart, Option<&[u8]>),
        headers: &[client::RecordHeader],
        schema_of: impl FnOnce(SchemaId) -> Result<Schema, String>,
    ) -> Self {
        let Some(bytes) = bytes else { return Self::Plain };
        let framed = match FramedPart::of(part, bytes, headers) {
            Ok(Some(framed)) => framed,
            Ok(None) => return Self::Plain,
            Err(why) => return Self::Failed(why),
        };

        let id = framed.id;
        let decoded = schema_of(id).and_then(|schema| {
            let bytes = framed.prefixed(schema.format());
            let value = schema.decode(&bytes).map_err(|error| format!("it does not match schema {id}: {error}"))?;
            let text = match schema.format() {
                Format::Json => json_text::of_text(&bytes[json_text::PREFIX_BYTES..]),
                Format::Avro | Format::Protobuf => json_text::of_value(&value),
            };
            Ok(Self::Json { id, format: schema.format(), text: text.map_err(|error| error.to_string())?.into() })
        });
        decoded.unwrap_or_else(Self::Failed)
    }
}

/// A failure, and the time until which it is not tried again.
type Setback = (String, Instant);

/// Decodes the records of one search or consumer. It asks the registry only once a record names a schema.
pub struct RecordDecoder {
    /// `None` if records stay as they are.
    location: Option<RegistryLocation>,
    cluster_id: Option<String>,
    registry: Option<RegistryClient>,
    outage: Option<Setback>,
    cache: SortedMap<SchemaId, Result<Schema, Setback>>,
    cache_bytes: usize,
}

impl RecordDecoder {
    /// Creates a decoder for the Kafka cluster with this id. Without a location, it leaves every record as it is.
    pub fn new(location: Option<RegistryLocation>, cluster_id: Option<String>) -> Self {
        Self { location, cluster_id, registry: None, outage: None, cache: SortedMap::new(), cache_bytes: 0 }
    }

    /// Decodes the key and the value. Blocks while it fetches a schema.
    pub fn decode<'a>(&mut self, stored: &'a ConsumerRecord) -> DecodedRecord<'a> {
        let mut decode = |part, bytes: &Option<Bytes>| match self.location {
            Some(_) => Decoding::of((part, bytes.as_deref()), &stored.headers, |id| self.schema(id)),
            None => Decoding::Plain,
        };
        DecodedRecord {
            stored,
            key: decode(RecordPart::Key, &stored.key),
            value: decode(RecordPart::Value, &stored.value),
        }
    }

    /// Returns the JSON of a decoded part with its dates and times as text, unless that makes no difference.
    pub fn with_times(&mut self, record: &DecodedRecord<'_>, part: RecordPart) -> Option<Vec<u8>> {
        let (Some(bytes), Decoding::Json { format: Format::Avro, text, .. }) = record.part(part) else { return None };
        let framed = FramedPart::of(part, bytes, &record.stored.headers).ok()??;
        let schema = self.schema(framed.id).ok()?;

        let value = schema.decode_with_times(&framed.prefixed(Format::Avro)).ok()?;
        json_text::of_value(&value).ok().filter(|readable| readable[..] != text[..])
    }

    fn schema(&mut self, id: SchemaId) -> Result<Schema, String> {
        match (self.cache.get(&id), &self.outage) {
            (Some(Ok(schema)), _) => return Ok(schema.clone()),
            (Some(Err((why, until))), _) | (_, Some((why, until))) if time::now() < *until => return Err(why.clone()),
            _ => {}
        }
        let started_at = time::now();
        let fetched = self.fetch(id);
        let until = time::now() + RETRY_PAUSE + RETRY_FACTOR * started_at.elapsed();
        if let Err(RegistryError::Unavailable(why)) = &fetched {
            // A local registry may come back at another port.
            self.outage = Some((why.clone(), until));
            self.registry = None;
        }
        if self.cache_bytes > CACHE_BYTES_MAX {
            self.cache = SortedMap::new();
            self.cache_bytes = 0;
        }
        self.cache_bytes += fetched.as_ref().map_or(0, |(_, bytes)| *bytes).max(ENTRY_BYTES_MIN);
        let result = fetched.map(|(schema, _)| schema).map_err(String::from);
        self.cache.insert(id, result.clone().map_err(|why| (why, until)));
        result
    }

    fn fetch(&mut self, id: SchemaId) -> Result<(Schema, usize), RegistryError> {
        let location = self.location.as_ref().unwrap_or(&RegistryLocation::Unknown);
        let registry = self.registry.take().map_or_else(|| location.client(self.cluster_id.as_deref()), Ok)?;
        let registry = self.registry.insert(registry);
        let found = match id {
            SchemaId::Number(id) => registry.by_id(id)?,
            SchemaId::Guid(guid) => registry.by_guid(guid)?,
        };
        registry.resolve(&found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{FieldFilter, RecordFilter, TextSearch};
    use client::{Offset, PartitionIndex, TimestampType, TopicId, WallMillis};
    use protocol::ids::LeaderEpoch;

    fn record(value: &'static [u8]) -> ConsumerRecord {
        ConsumerRecord {
            topic: "orders".into(),
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(0),
            offset: Offset(5),
            leader_epoch: LeaderEpoch(0),
            timestamp: WallMillis(0),
            timestamp_type: TimestampType::CreateTime,
            key: Some(9_i64.to_be_bytes().to_vec().into()),
            value: Some(value.into()),
            headers: Vec::new(),
        }
    }

    #[test]
    fn search_finds_decoded_number_and_counts_each_record_that_it_cannot_decide() {
        let mut decoder = RecordDecoder::new(Some(RegistryLocation::Unknown), None);
        decoder.cache.insert(SchemaId::Number(1), Ok(Schema::parse(Format::Avro, r#""int""#, &[]).unwrap()));
        let filter = RecordFilter::new(Some(TextSearch::new("64", false, false).unwrap()), None).unwrap();
        let mut undecoded = UndecodedRecords::default();
        let mut matches = |value| {
            let stored = record(value);
            let decoded = decoder.decode(&stored);
            (filter.matches(&decoded, &mut decoder, &mut undecoded), undecoded.count)
        };
        assert_eq!(matches(b"\0\0\0\0\x01\x80\x01"), (true, 0));
        assert_eq!(matches(b"\0\0\0\0\x01\x02"), (false, 0));
        assert_eq!(matches(b"\0\0\0\0\x0264"), (true, 0));
        assert_eq!(matches(b"\0\0\0\0\x02\x80\x01"), (false, 1));
        assert_eq!(matches(b"\0\0\0\0\x01\x80"), (false, 2));
        assert!(undecoded.notice().unwrap().contains("the value at offset 5 of orders-0: no schema registry is known"));
    }

    /// Returns whether a record matches, and the number of records that the filter could not decide.
    fn search(value: &'static [u8], text: Option<&str>, fields: Option<&str>) -> (bool, usize) {
        let schema = r#"{"type": "record", "name": "Event", "fields": [
            {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}
        ]}"#;
        let mut decoder = RecordDecoder::new(Some(RegistryLocation::Unknown), None);
        decoder.cache.insert(SchemaId::Number(1), Ok(Schema::parse(Format::Avro, schema, &[]).unwrap()));
        let text = text.map(|text| TextSearch::new(text, false, false).unwrap());
        let fields = fields.map(|code| FieldFilter::parse(code).unwrap());
        let filter = RecordFilter::new(text, fields).unwrap();

        let stored = record(value);
        let decoded = decoder.decode(&stored);
        let mut undecoded = UndecodedRecords::default();
        (filter.matches(&decoded, &mut decoder, &mut undecoded), undecoded.count)
    }

    #[test]
    fn search_finds_time_as_number_and_as_console_shows_it() {
        let event = b"\0\0\0\0\x01\x02";
        assert_eq!(search(event, Some(r#""at": 1"#), None), (true, 0));
        assert_eq!(search(event, Some(r#""at": "1970-01-01 00:00:00.001""#), None), (true, 0));
        assert_eq!(search(event, Some("1970-01-02"), None), (false, 0));
        assert_eq!(search(event, Some("1970-01-01"), Some(".value.at == 1")), (true, 0));
        assert_eq!(search(event, Some("1970-01-01"), Some(".value.at == 2")), (false, 0));
    }

    #[test]
    fn filter_counts_record_only_if_it_depends_on_part_that_cannot_be_decoded() {
        let unknown = b"\0\0\0\0\x02\x02";
        assert_eq!(search(unknown, None, Some(".value.at != 1")), (false, 1));
        assert_eq!(search(unknown, None, Some(".offset == 5")), (true, 0));
        assert_eq!(search(unknown, Some("lamp"), Some(".offset == 5")), (false, 1));
        assert_eq!(search(unknown, Some("lamp"), Some(".offset == 6")), (false, 0));
    }
}
