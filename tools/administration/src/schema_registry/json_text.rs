//! Pure. JSON as one line without spaces between its tokens, or indented.

use regex::Regex;
use serde_json::{Deserializer, Value};
use std::{
    io::{self, Write},
    sync::LazyLock,
};

/// The zero byte and the schema's id, which precede the payload.
pub(super) const PREFIX_BYTES: usize = 5;
/// JSON takes six bytes for a control character, so the size of a record is no useful limit.
const LINE_BYTES_MAX: usize = 32 << 20;
/// Deeper JSON is not indented further, so that the text grows by a bounded factor.
const INDENT_MAX: usize = 12;
/// The length of `\u00e9`.
const UNIT_ESCAPE_BYTES: usize = 6;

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

/// Replaces the `\u` escapes of printable characters outside ASCII, which Python writes, in JSON or a piece of it. The
/// escapes of control, bidirectional and other invisible characters stay, and so does half of a surrogate pair.
pub fn unescape_json(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    let mut rest = json;
    while let Some(start) = rest.find('\\') {
        let (plain, escape) = rest.split_at(start);
        out.push_str(plain);
        if let Some(symbol) = escaped_symbol(escape).filter(|symbol| !symbol.is_ascii() && is_printable(*symbol)) {
            out.push(symbol);
            rest = &escape[UNIT_ESCAPE_BYTES * symbol.len_utf16()..];
        } else {
            // An escaped backslash starts no escape.
            let (kept, after) = escape.split_at(if escape.starts_with(r"\\") { 2 } else { 1 });
            out.push_str(kept);
            rest = after;
        }
    }
    out.push_str(rest);
    out
}

/// Returns the character of the `\u` escape, or of the surrogate pair, at the start of `text`.
fn escaped_symbol(text: &str) -> Option<char> {
    let unit = |index: usize| {
        let digits = text.get(index * UNIT_ESCAPE_BYTES..(index + 1) * UNIT_ESCAPE_BYTES)?.strip_prefix(r"\u")?;
        u16::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))
    };
    char::decode_utf16((0..2).map_while(unit)).next()?.ok()
}

/// Returns false for a character that a reader could not see, and for those that JSON must escape.
fn is_printable(symbol: char) -> bool {
    static PRINTABLE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#"[ [^\p{Other}\p{Separator}"\\]]"#).expect("the pattern is valid"));
    PRINTABLE.is_match(symbol.encode_utf8(&mut [0; 4]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_loses_only_escapes_of_printable_characters() {
        assert_eq!(unescape_json(r#"{"\u4e2d\u6587":"M\u00FCller \ud83d\ude42"}"#), r#"{"中文":"Müller 🙂"}"#);
        assert_eq!(unescape_json(r"\u0939\u0941 \\\u00e9"), "\u{939}\u{941} \\\\é");
        let syntax = [r"\u0022\u005c\n", r"\\u00e9"];
        let invisible = [r"\u001b\u007f\u0085\u00a0\u200b\u2028\ufeff", r"\u061c\u200f\u202e\u2066", r"\udb40\udc41"];
        let malformed = [r"\ud83d", r"\ude42\ud83d", r"\ud83d\u0041", r"\u4e2", r"\u+4e2", r"\u中文", "\\"];
        for kept in syntax.into_iter().chain(invisible).chain(malformed) {
            assert_eq!(unescape_json(kept), kept);
        }
    }

    #[test]
    fn json_is_indented_without_changing_its_tokens() {
        let indented = indent_json(br#" {"a,\"{":12345678901234567890123, "a" : [ ],"b":[1.0]}"#).unwrap();
        assert_eq!(indented, "{\n  \"a,\\\"{\": 12345678901234567890123,\n  \"a\": [],\n  \"b\": [\n    1.0\n  ]\n}");
        assert_eq!((indent_json(b"{\"a\":"), indent_json(b"7")), (None, None));
    }
}
