//! Turns the lines of standard input, or whole files, into records, on a thread of its own.

use super::retention::RetentionCheck;
use crate::{input_lines, output::CliError};
use administration::{
    records,
    schema_registry::{RecordPart, SchemaEncoder},
};
use bytes::Bytes;
use client::{RecordHeader, producer::ProducerRecord};
use collections::SortedMap;
use protocol::ids::WallMillis;
use runtime::{sync::mpsc, time};
use std::{
    io,
    path::{Path, PathBuf},
    vec,
};

/// The number of chunks that are read ahead of the producer. A chunk has the lines of one read.
const CHUNKS_AHEAD: usize = 2;
/// As much as a pipe holds.
const READ_BYTES: usize = 64 << 10;

/// What a line of the input has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum InputFormat {
    /// The bytes of a value, after a key if there is a separator. A line may end in LF or CRLF
    #[default]
    Text,
    /// A record as `gregor consume -o json` prints it: its key, value, headers and timestamp are kept
    Json,
}

/// The rules by which a line becomes a record.
#[derive(Default)]
pub struct LineFormat {
    pub input_format: InputFormat,
    pub key: Option<Bytes>,
    pub key_separator: Option<String>,
    pub is_empty_null: bool,
    pub resets_timestamps: bool,
    pub headers: Vec<RecordHeader>,
    pub encoders: SortedMap<RecordPart, SchemaEncoder>,
}

impl LineFormat {
    /// Returns `None` for a blank line where it could not be a record.
    fn record(&self, line: Bytes) -> Result<Option<ProducerRecord>, String> {
        let line = if line.ends_with(b"\r") { line.slice(..line.len() - 1) } else { line };
        let is_blank = || line.trim_ascii().is_empty();
        if self.input_format == InputFormat::Json {
            if is_blank() {
                return Ok(None);
            }
            let mut record = records::read_json(&line, &self.encoders)?;
            record.headers.extend_from_slice(&self.headers);
            record.timestamp.take_if(|_| self.resets_timestamps);
            return Ok(Some(record));
        }

        let (key, value) = match self.key_separator.as_deref() {
            Some(separator) => match memchr::memmem::find(&line, separator.as_bytes()) {
                Some(at) => (Some(line.slice(..at)), line.slice(at + separator.len()..)),
                None if is_blank() => return Ok(None),
                None => return Err(format!("no key separator in '{}'", excerpt(&line))),
            },
            None => (self.key.clone(), line),
        };
        let key = key.map(|key| self.encode(RecordPart::Key, key)).transpose()?.flatten();
        let value = match self.encode(RecordPart::Value, value.clone()) {
            Err(_) if self.key_separator.is_none() && value.trim_ascii().is_empty() => return Ok(None),
            encoded => encoded?,
        };
        Ok(Some(ProducerRecord { key, value, headers: self.headers.clone(), timestamp: None }))
    }

    /// Returns the record whose value is a whole file.
    #[allow(clippy::disallowed_methods, reason = "a file of the user's")]
    fn record_of_file(&self, path: &Path) -> Result<ProducerRecord, String> {
        let value = std::fs::read(path).map_err(|error| error.to_string())?;
        let key = self.key.clone().map(|key| self.encode(RecordPart::Key, key)).transpose()?.flatten();
        let value = self.encode(RecordPart::Value, value.into())?;
        Ok(ProducerRecord { key, value, headers: self.headers.clone(), timestamp: None })
    }

    fn encode(&self, part: RecordPart, text: Bytes) -> Result<Option<Bytes>, String> {
        if self.is_empty_null && text.is_empty() {
            return Ok(None);
        }
        let Some(encoder) = self.encoders.get(&part) else { return Ok(Some(text)) };
        encoder.encode(&text).map(|bytes| Some(bytes.into())).map_err(|why| format!("the {} {why}", part.name()))
    }
}

fn excerpt(line: &[u8]) -> String {
    const CHARACTERS_MAX: usize = 80;
    let text = String::from_utf8_lossy(line);
    text.char_indices().nth(CHARACTERS_MAX).map_or_else(|| text.to_string(), |(end, _)| format!("{}...", &text[..end]))
}

/// A record with the number of its line, or the error that ends the input.
type Entry = Result<(u64, ProducerRecord), CliError>;

/// Refuses a record here, because the producer would fail the other records of its transaction with the same error.
fn within(record: ProducerRecord, request_bytes: usize) -> Result<ProducerRecord, String> {
    match record.bytes_max() {
        bytes if bytes > request_bytes => Err(too_large(bytes as u64)),
        _ => Ok(record),
    }
}

fn too_large(bytes: u64) -> String {
    format!("refused: its record takes up to {bytes} bytes: raise --max-request-size")
}

/// Refuses a file that cannot become a record, before any other is written.
#[allow(clippy::disallowed_methods, reason = "a file of the user's")]
fn check_file(path: &Path, overhead: usize, request_bytes: usize) -> Result<(), String> {
    let metadata = std::fs::metadata(path).map_err(|error| error.to_string())?;
    match metadata.len() + overhead as u64 {
        _ if !metadata.is_file() => Err("this is not a regular file".into()),
        bytes if bytes > request_bytes as u64 => Err(too_large(bytes)),
        _ => Ok(()),
    }
}

/// The records of standard input, or of files.
pub struct InputRecords {
    chunks: mpsc::Receiver<Vec<Entry>>,
    chunk: vec::IntoIter<Entry>,
}

impl InputRecords {
    /// Starts to read, on a thread that does not delay the exit of the process.
    pub fn read(format: LineFormat, request_bytes: usize, mut retention: Option<RetentionCheck>) -> io::Result<Self> {
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let read = move || {
            let mut lines =
                input_lines::lines(io::BufReader::with_capacity(READ_BYTES, io::stdin().lock()), request_bytes);
            let mut chunk = Vec::new();
            for number in 1.. {
                let Some(line) = lines.next() else { break };
                let invalid = |why| CliError::new(format!("line {number}: {why}"));
                let mut parse = |line| {
                    let Some(record) = format.record(line)? else { return Ok(None) };
                    if let Some(retention) = &mut retention {
                        retention.admit(&record, WallMillis(time::wall_now()))?;
                    }
                    within(record, request_bytes).map(Some)
                };
                let record = line.map_err(CliError::from).and_then(|line| parse(line).map_err(invalid));
                let has_failed = record.is_err();
                chunk.extend(record.map(|record| Some((number, record?))).transpose());

                // Waking the producer costs more than a record does, but no record may wait for further input.
                let is_complete = has_failed || !lines.has_buffered_line();
                if is_complete && (sender.blocking_send(std::mem::take(&mut chunk)).is_err() || has_failed) {
                    break;
                }
            }
        };
        runtime::task::spawn_detached_thread("stdin", read)?;
        Ok(Self { chunks, chunk: Vec::new().into_iter() })
    }

    /// Like [`Self::read`], with a record for each file. The files are numbered like lines.
    pub fn of_files(format: LineFormat, paths: Vec<PathBuf>, request_bytes: usize) -> Result<Self, CliError> {
        let invalid = |path: &Path, why| CliError::new(format!("{}: {why}", path.display()));
        let empty =
            ProducerRecord { key: format.key.clone(), headers: format.headers.clone(), value: None, timestamp: None };
        for path in &paths {
            check_file(path, empty.bytes_max(), request_bytes).map_err(|why| invalid(path, why))?;
        }

        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let read = move || {
            for (number, path) in (1..).zip(&paths) {
                let entry = format
                    .record_of_file(path)
                    .and_then(|record| within(record, request_bytes))
                    .map(|record| (number, record))
                    .map_err(|why| invalid(path, why));
                let has_failed = entry.is_err();
                if sender.blocking_send(vec![entry]).is_err() || has_failed {
                    break;
                }
            }
        };
        runtime::task::spawn_detached_thread("files", read)?;
        Ok(Self { chunks, chunk: Vec::new().into_iter() })
    }

    /// Returns the next record and the number of its line. No record is lost if the future is dropped.
    pub async fn next(&mut self) -> Option<Entry> {
        loop {
            if let Some(entry) = self.chunk.next() {
                return Some(entry);
            }
            self.chunk = self.chunks.recv().await?.into_iter();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Parts = Option<[Option<&'static str>; 2]>;

    fn assert_records(format: &LineFormat, cases: &[(&'static str, Parts)]) {
        for (line, expected) in cases {
            let record = format.record(Bytes::from(*line)).unwrap().map(|record| [record.key, record.value]);
            assert_eq!(record, expected.map(|parts| parts.map(|part| part.map(Bytes::from))), "{line:?}");
        }
    }

    #[test]
    fn blank_line_is_skipped_only_where_it_cannot_be_a_record() {
        assert_records(&LineFormat::default(), &[("", Some([None, Some("")])), (" \r", Some([None, Some(" ")]))]);

        let keyed = LineFormat { key_separator: Some("\t".into()), ..LineFormat::default() };
        assert_records(&keyed, &[("", None), (" \r", None), ("\t", Some([Some(""), Some("")]))]);
        assert_eq!(keyed.record("é".repeat(81).into()), Err(format!("no key separator in '{}...'", "é".repeat(80))));

        let json = LineFormat { input_format: InputFormat::Json, ..LineFormat::default() };
        assert_records(&json, &[(" \r", None), ("{\"value\": null}\r", Some([None, None]))]);
    }

    #[test]
    fn empty_key_or_value_is_null_with_the_option_for_tombstones() {
        let keyed = LineFormat { key_separator: Some("::".into()), is_empty_null: true, ..LineFormat::default() };
        assert_records(
            &keyed,
            &[("a::\r", Some([Some("a"), None])), ("::b::c", Some([None, Some("b::c")])), ("", None)],
        );

        let fixed = LineFormat { key: Some("a".into()), is_empty_null: true, ..LineFormat::default() };
        assert_records(&fixed, &[("", Some([Some("a"), None])), (" ", Some([Some("a"), Some(" ")]))]);
    }
}
