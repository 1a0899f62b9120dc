//! Pure. Parses input lines into records for the console producer (`org.apache.kafka.tools.LineMessageReader`).

use bytes::Bytes;
use client::producer::ProducerRecord;
use protocol::record_batch::RecordHeader;

/// The line reader properties: whether headers and a key are parsed, and the separators between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineReader {
    parse_key: bool,
    parse_headers: bool,
    ignore_error: bool,
    key_separator: String,
    headers_delimiter: String,
    headers_separator: String,
    headers_key_separator: String,
    null_marker: Option<String>,
}

impl Default for LineReader {
    fn default() -> Self {
        Self {
            parse_key: false,
            parse_headers: false,
            ignore_error: false,
            key_separator: "\t".into(),
            headers_delimiter: "\t".into(),
            headers_separator: ",".into(),
            headers_key_separator: ":".into(),
            null_marker: None,
        }
    }
}

/// An input line that cannot be parsed, or an invalid line reader property.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LineReaderError {
    /// The line has no headers delimiter or no key separator.
    #[error("No {name} found on line number {number}: '{line}'")]
    MissingSeparator {
        /// Which of the two is missing, as the error message words it.
        name: &'static str,
        /// The line number, counted from 1.
        number: u64,
        /// The text of the line.
        line: String,
    },
    /// A header has no separator between its key and its value.
    #[error("No header key separator found in pair '{pair}' on line number {number}")]
    MissingHeaderValue {
        /// The text of the header.
        pair: String,
        /// The line number, counted from 1.
        number: u64,
    },
    /// A header key equals the null marker.
    #[error("Header keys should not be equal to the null marker '{marker}' as they can't be null")]
    NullHeaderKey {
        /// The value of `null.marker`.
        marker: String,
    },
    /// The property is unknown, or it sets an empty separator.
    #[error("line reader property '{0}' is unknown or has an empty value")]
    InvalidProperty(String),
}

impl LineReader {
    /// Sets a line reader property.
    ///
    /// # Errors
    /// The property is unknown, or a separator is empty.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), LineReaderError> {
        let is_true = value.trim().eq_ignore_ascii_case("true");
        let is_empty = value.is_empty();
        let text = value.to_owned();
        match key {
            "parse.key" => self.parse_key = is_true,
            "parse.headers" => self.parse_headers = is_true,
            "ignore.error" => self.ignore_error = is_true,
            "null.marker" => self.null_marker = Some(text),
            "key.separator" if !is_empty => self.key_separator = text,
            "headers.delimiter" if !is_empty => self.headers_delimiter = text,
            "headers.separator" if !is_empty => self.headers_separator = text,
            "headers.key.separator" if !is_empty => self.headers_key_separator = text,
            _ => return Err(LineReaderError::InvalidProperty(key.to_owned())),
        }
        Ok(())
    }

    /// Parses `headers<delimiter>key<separator>value` into a record. Headers and key are parsed only if enabled.
    ///
    /// # Errors
    /// A separator is missing and `ignore.error` is not set, or a header key equals the null marker.
    pub fn record(&self, line: &[u8], number: u64) -> Result<ProducerRecord, LineReaderError> {
        let take_field = |enabled: bool, rest: &mut &[u8], separator: &str, name: &'static str| {
            if !enabled {
                return Ok(None);
            }
            match find(rest, separator.as_bytes()) {
                Some(at) => {
                    let piece = rest[..at].to_vec();
                    *rest = &rest[at + separator.len()..];
                    Ok(Some(piece))
                }
                None if self.ignore_error => Ok(None),
                None => Err(LineReaderError::MissingSeparator {
                    name,
                    number,
                    line: String::from_utf8_lossy(line).into_owned(),
                }),
            }
        };
        let mut rest = line;
        let headers = take_field(self.parse_headers, &mut rest, &self.headers_delimiter, "headers delimiter")?;
        let key = take_field(self.parse_key, &mut rest, &self.key_separator, "key separator")?;
        let mut record = ProducerRecord { value: self.unless_null(rest), ..ProducerRecord::default() };
        record.key = key.and_then(|key| self.unless_null(&key));
        if let Some(headers) = headers.filter(|headers| !self.is_null(headers)) {
            record.headers = self.headers(&String::from_utf8_lossy(&headers), number)?;
        }
        Ok(record)
    }

    fn headers(&self, text: &str, number: u64) -> Result<Vec<RecordHeader>, LineReaderError> {
        let header = |pair: &str| match pair.split_once(&self.headers_key_separator) {
            Some((key, _)) if self.is_null(key.as_bytes()) => {
                Err(LineReaderError::NullHeaderKey { marker: key.to_owned() })
            }
            Some((key, value)) => Ok(RecordHeader { key: key.into(), value: self.unless_null(value.as_bytes()) }),
            None if self.ignore_error => Ok(RecordHeader { key: pair.into(), value: None }),
            None => Err(LineReaderError::MissingHeaderValue { pair: pair.to_owned(), number }),
        };
        text.split(&self.headers_separator).map(header).collect()
    }

    fn is_null(&self, text: &[u8]) -> bool {
        self.null_marker.as_ref().is_some_and(|marker| marker.as_bytes() == text)
    }

    fn unless_null(&self, text: &[u8]) -> Option<Bytes> {
        (!self.is_null(text)).then(|| Bytes::copy_from_slice(text))
    }
}

fn find(text: &[u8], needle: &[u8]) -> Option<usize> {
    text.windows(needle.len()).position(|window| window == needle)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(properties: &[(&str, &str)]) -> LineReader {
        let mut reader = LineReader::default();
        properties.iter().for_each(|(key, value)| reader.set(key, value).expect("the property is valid"));
        reader
    }

    fn text(record: &ProducerRecord) -> String {
        let show = |bytes: &Option<Bytes>| {
            bytes.as_ref().map_or("null".to_owned(), |bytes| String::from_utf8_lossy(bytes).into_owned())
        };
        let headers: Vec<String> =
            record.headers.iter().map(|header| format!("{}={}", header.key, show(&header.value))).collect();
        format!("[{}] {} {}", headers.join(" "), show(&record.key), show(&record.value))
    }

    #[test]
    fn line_reader_parses_headers_key_and_null_marker_as_configured() {
        let all = [("parse.key", "true"), ("parse.headers", "true"), ("key.separator", "::"), ("null.marker", "NULL")];
        let read = |properties: &[(&str, &str)], line: &str| {
            text(&reader(properties).record(line.as_bytes(), 1).expect("the line is valid"))
        };
        assert_eq!(read(&[], "k\tv"), "[] null k\tv");
        assert_eq!(read(&[("parse.key", "true")], "k\tv\tw"), "[] k v\tw");
        assert_eq!(read(&all, "a:1,b:NULL\tk::v"), "[a=1 b=null] k v");
        assert_eq!(read(&all, "NULL\tNULL::NULL"), "[] null null");
        assert_eq!(read(&[("parse.key", "true"), ("ignore.error", "true")], "v"), "[] null v");
    }

    #[test]
    fn line_reader_reports_missing_separator_with_line_number() {
        let keyed = reader(&[("parse.key", "true")]);
        let message = keyed.record(b"abc", 4).expect_err("the key separator is missing").to_string();
        assert_eq!(message, "No key separator found on line number 4: 'abc'");
        let with_headers = reader(&[("parse.headers", "true")]);
        let message = with_headers.record(b"a\tv", 2).expect_err("the header has no value").to_string();
        assert_eq!(message, "No header key separator found in pair 'a' on line number 2");
        assert!(LineReader::default().set("parse.keys", "true").is_err());
    }
}
