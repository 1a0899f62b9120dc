//! Pure. The JSON of a key or a value as one line, without spaces between its tokens.

use serde_json::{Deserializer, Value};
use std::io::{self, Write};

/// The zero byte and the schema's id, which precede the payload.
pub(super) const PREFIX_BYTES: usize = 5;
/// JSON takes six bytes for a control character, so the size of a record is no useful limit.
const LINE_BYTES_MAX: usize = 32 << 20;

struct BoundedLine(Vec<u8>);

impl Write for BoundedLine {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > LINE_BYTES_MAX {
            return Err(io::Error::other(format!("its JSON has over {} MiB", LINE_BYTES_MAX >> 20)));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn of_value(value: &Value) -> serde_json::Result<Vec<u8>> {
    let mut line = BoundedLine(Vec::new());
    serde_json::to_writer(&mut line, value)?;
    Ok(line.0)
}

/// Copies valid JSON, whose numbers a `Value` would round. Strings lose needless escapes, which a search would miss.
pub(super) fn of_text(mut json: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut line = Vec::with_capacity(json.len());
    loop {
        let (tokens, rest) = json.split_at(memchr::memchr(b'"', json).unwrap_or(json.len()));
        line.extend(tokens.iter().copied().filter(|byte| !byte.is_ascii_whitespace()));
        let mut strings = Deserializer::from_slice(rest).into_iter::<String>();
        let Some(string) = strings.next().transpose()? else { return Ok(line) };
        serde_json::to_writer(&mut line, &string)?;
        json = &rest[strings.byte_offset()..];
    }
}
