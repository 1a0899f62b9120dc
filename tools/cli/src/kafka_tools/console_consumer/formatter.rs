//! Pure. Record formatting for the console consumer (`org.apache.kafka.tools.consumer.DefaultMessageFormatter`).

use client::consumer::ConsumerRecord;
use protocol::record_batch::{RecordHeader, TimestampType};
use std::io::{self, Write};

/// The deserializer of a key or value (`org.apache.kafka.common.serialization`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deserializer {
    Text,
    Short,
    Integer,
    Long,
    Float,
    Double,
}

/// The formatter properties: which fields of a record are printed, their separators and their deserializers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageFormatter {
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    key_separator: Vec<u8>,
    line_separator: Vec<u8>,
    headers_separator: Vec<u8>,
    null_literal: Vec<u8>,
    key_deserializer: Deserializer,
    value_deserializer: Deserializer,
}

impl Default for MessageFormatter {
    fn default() -> Self {
        Self {
            timestamp: false,
            partition: false,
            offset: false,
            delivery: false,
            epoch: false,
            headers: false,
            key: false,
            value: true,
            key_separator: b"\t".to_vec(),
            line_separator: b"\n".to_vec(),
            headers_separator: b",".to_vec(),
            null_literal: b"null".to_vec(),
            key_deserializer: Deserializer::Text,
            value_deserializer: Deserializer::Text,
        }
    }
}

/// An unknown formatter property or an unsupported value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatterError {
    /// The property is unknown.
    #[error("unknown formatter property {0}")]
    UnknownProperty(String),
    /// The deserializer class is not supported.
    #[error(
        "unsupported deserializer {0}: use StringDeserializer, ByteArrayDeserializer, or the deserializer for \
         Short, Integer, Long, Float or Double"
    )]
    UnsupportedDeserializer(String),
}

impl MessageFormatter {
    /// Sets a formatter property.
    ///
    /// # Errors
    /// The property is unknown, or the deserializer class is not supported.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), FormatterError> {
        let is_true = value.trim().eq_ignore_ascii_case("true");
        let bytes = value.as_bytes().to_vec();
        match key {
            "print.timestamp" => self.timestamp = is_true,
            "print.partition" => self.partition = is_true,
            "print.offset" => self.offset = is_true,
            "print.delivery" => self.delivery = is_true,
            "print.epoch" => self.epoch = is_true,
            "print.headers" => self.headers = is_true,
            "print.key" => self.key = is_true,
            "print.value" => self.value = is_true,
            "key.separator" => self.key_separator = bytes,
            "line.separator" => self.line_separator = bytes,
            "headers.separator" => self.headers_separator = bytes,
            "null.literal" => self.null_literal = bytes,
            "key.deserializer" => self.key_deserializer = deserializer(value)?,
            "value.deserializer" => self.value_deserializer = deserializer(value)?,
            other => return Err(FormatterError::UnknownProperty(other.to_owned())),
        }
        Ok(())
    }

    /// Writes the selected fields of a record to `out`, followed by the line separator.
    ///
    /// # Errors
    /// The write fails.
    pub fn write(&self, record: &ConsumerRecord, delivery_count: Option<i16>, out: &mut impl Write) -> io::Result<()> {
        let mut parts: Vec<Vec<u8>> = Vec::new();
        if self.timestamp {
            let kind = match record.timestamp_type {
                _ if record.timestamp.0 < 0 => None,
                TimestampType::CreateTime => Some("CreateTime"),
                TimestampType::LogAppendTime => Some("LogAppendTime"),
            };
            let text = kind.map_or("NO_TIMESTAMP".to_owned(), |kind| format!("{kind}:{}", record.timestamp));
            parts.push(text.into_bytes());
        }
        let numbers = [
            (self.partition, format!("Partition:{}", record.partition)),
            (self.offset, format!("Offset:{}", record.offset)),
            (self.delivery, delivery_count.map_or("Delivery:NOT_PRESENT".to_owned(), |it| format!("Delivery:{it}"))),
            (self.epoch, format!("Epoch:{}", record.leader_epoch)),
        ];
        parts.extend(numbers.into_iter().filter(|(enabled, _)| *enabled).map(|(_, text)| text.into_bytes()));
        if self.headers {
            parts.push(self.headers(&record.headers));
        }
        for (enabled, bytes, deserializer) in [
            (self.key, record.key.as_deref(), self.key_deserializer),
            (self.value, record.value.as_deref(), self.value_deserializer),
        ] {
            if enabled {
                parts.push(self.deserialize(bytes, deserializer));
            }
        }
        out.write_all(&parts.join(&self.key_separator[..]))?;
        out.write_all(&self.line_separator)
    }

    fn headers(&self, headers: &[RecordHeader]) -> Vec<u8> {
        if headers.is_empty() {
            return b"NO_HEADERS".to_vec();
        }
        let header = |header: &RecordHeader| {
            let value = header.value.as_deref().unwrap_or(&self.null_literal);
            [header.key.as_bytes(), b":", value].concat()
        };
        headers.iter().map(header).collect::<Vec<_>>().join(&self.headers_separator[..])
    }

    /// Deserializes a key or value. Bytes of the wrong length for a numeric type are returned unchanged.
    fn deserialize(&self, bytes: Option<&[u8]>, deserializer: Deserializer) -> Vec<u8> {
        let Some(bytes) = bytes else { return self.null_literal.clone() };
        let number = match deserializer {
            Deserializer::Text => None,
            Deserializer::Short => bytes.try_into().ok().map(|bytes| i16::from_be_bytes(bytes).to_string()),
            Deserializer::Integer => bytes.try_into().ok().map(|bytes| i32::from_be_bytes(bytes).to_string()),
            Deserializer::Long => bytes.try_into().ok().map(|bytes| i64::from_be_bytes(bytes).to_string()),
            Deserializer::Float => bytes.try_into().ok().map(|bytes| format!("{:?}", f32::from_be_bytes(bytes))),
            Deserializer::Double => bytes.try_into().ok().map(|bytes| format!("{:?}", f64::from_be_bytes(bytes))),
        };
        number.map_or_else(|| bytes.to_vec(), String::into_bytes)
    }
}

fn deserializer(class: &str) -> Result<Deserializer, FormatterError> {
    let name = class.trim().strip_prefix("org.apache.kafka.common.serialization.").unwrap_or(class.trim());
    match name {
        "StringDeserializer" | "ByteArrayDeserializer" => Ok(Deserializer::Text),
        "ShortDeserializer" => Ok(Deserializer::Short),
        "IntegerDeserializer" => Ok(Deserializer::Integer),
        "LongDeserializer" => Ok(Deserializer::Long),
        "FloatDeserializer" => Ok(Deserializer::Float),
        "DoubleDeserializer" => Ok(Deserializer::Double),
        _ => Err(FormatterError::UnsupportedDeserializer(class.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId, WallMillis};

    fn printed(properties: &[(&str, &str)], key: Option<&[u8]>, headers: Vec<RecordHeader>) -> String {
        let mut formatter = MessageFormatter::default();
        properties.iter().for_each(|(key, value)| formatter.set(key, value).expect("the property is valid"));
        let record = ConsumerRecord {
            topic: "orders".into(),
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(1),
            offset: Offset(5),
            leader_epoch: LeaderEpoch(2),
            timestamp: WallMillis(123),
            timestamp_type: TimestampType::CreateTime,
            key: key.map(bytes::Bytes::copy_from_slice),
            value: Some("c".into()),
            headers,
        };
        let mut out = Vec::new();
        formatter.write(&record, None, &mut out).expect("in-memory write");
        String::from_utf8(out).expect("valid UTF-8")
    }

    #[test]
    fn formatter_output_matches_default_message_formatter() {
        let enabled = ["timestamp", "partition", "offset", "epoch", "headers", "key"];
        let keys: Vec<String> = enabled.iter().map(|field| format!("print.{field}")).collect();
        let all: Vec<(&str, &str)> = keys.iter().map(|key| (key.as_str(), "true")).collect();
        assert_eq!(printed(&[], None, Vec::new()), "c\n");
        assert_eq!(
            printed(&all, Some(b"k3"), Vec::new()),
            "CreateTime:123\tPartition:1\tOffset:5\tEpoch:2\tNO_HEADERS\tk3\tc\n"
        );
        let headers = vec![
            RecordHeader { key: "a".into(), value: Some("1".into()) },
            RecordHeader { key: "b".into(), value: None },
        ];
        let properties =
            [("print.headers", "true"), ("print.key", "true"), ("null.literal", "-"), ("key.separator", "|")];
        assert_eq!(printed(&properties, None, headers), "a:1,b:-|-|c\n");
    }

    #[test]
    fn formatter_deserializes_long_only_when_length_matches() {
        let long =
            [("print.key", "true"), ("key.deserializer", "org.apache.kafka.common.serialization.LongDeserializer")];
        assert_eq!(printed(&long, Some(&7i64.to_be_bytes()), Vec::new()), "7\tc\n");
        assert_eq!(printed(&long, Some(b"k"), Vec::new()), "k\tc\n");
        assert!(MessageFormatter::default().set("key.deserializer", "AvroDeserializer").is_err());
    }
}
