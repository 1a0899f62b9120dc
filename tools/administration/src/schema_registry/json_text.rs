//! Pure. JSON as one line without spaces between its tokens, or indented.

use serde_json::{Deserializer, Value};
use std::io::{self, Write};

/// The zero byte and the schema's id, which precede the payload.
pub(super) const PREFIX_BYTES: usize = 5;
/// JSON takes six bytes for a control character, so the size of a record is no useful limit.
const LINE_BYTES_MAX: usize = 32 << 20;
/// Deeper JSON is not indented further, so that the text grows by a bounded factor.
const INDENT_MAX: usize = 12;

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

/// Returns a JSON object or array without the white space around it, or `None` for any other bytes.
pub(crate) fn json_container(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?.trim();
    let is_container = text.starts_with(['{', '[']) && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    is_container.then_some(text)
}

/// Indents a JSON object or array. It copies the tokens, because parsing would round numbers and drop repeated keys.
pub fn indent_json(bytes: &[u8]) -> Option<String> {
    let text = json_container(bytes)?;
    let mut out = String::new();
    let mut depth = 0;
    let mut is_quoted = false;
    let mut is_escaped = false;
    let mut previous = ' ';
    for symbol in text.chars() {
        if is_quoted {
            is_quoted = is_escaped || symbol != '"';
            is_escaped = !is_escaped && symbol == '\\';
        } else if symbol.is_ascii_whitespace() {
            continue;
        } else {
            let has_opened = matches!(previous, '{' | '[');
            let closes = matches!(symbol, '}' | ']');
            depth = depth + usize::from(has_opened) - usize::from(closes);
            if previous == ',' || has_opened != closes {
                out += &format!("\n{}", "  ".repeat(depth.min(INDENT_MAX)));
            } else if previous == ':' {
                out.push(' ');
            }
            is_quoted = symbol == '"';
            previous = symbol;
        }
        out.push(symbol);
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_indented_without_changing_its_tokens() {
        let indented = indent_json(br#" {"a,\"{":12345678901234567890123, "a" : [ ],"b":[1.0]}"#).unwrap();
        assert_eq!(indented, "{\n  \"a,\\\"{\": 12345678901234567890123,\n  \"a\": [],\n  \"b\": [\n    1.0\n  ]\n}");
        assert_eq!((indent_json(b"{\"a\":"), indent_json(b"7")), (None, None));
    }
}
